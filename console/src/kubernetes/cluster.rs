//! One local Kubernetes cluster: its processes, its fake nodes (simulated by kwok), and access through
//! `kubectl`.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use codeco_protocol::ids::MemberId;
use codeco_transport::identity::write_private;
use serde::Serialize;

use super::fake_kubelet::FakeKubelet;
use super::{KubernetesError, Tools};
use crate::local::{Process, file, free_tcp, stop_all};

/// The custom resource definitions.
const DEFINITIONS: &str = concat!(
    include_str!("../../../deploy/crds/codecoapps.yaml"),
    "---\n",
    include_str!("../../../deploy/crds/edgeclusters.yaml")
);
/// Timeout for an API server to start. It takes over a minute when several start on two busy cores.
const READY_DEADLINE: Duration = Duration::from_secs(180);
/// Interval between readiness polls. Each poll starts kubectl, which competes with the server for CPU.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Node lease duration in seconds; the kubelet's default.
const LEASE_S: u32 = 40;
/// The cluster's only user, with full permissions.
const USER: &str = "admin";
/// Audit policy: logs the metadata of every request, and also the body of requests that change pods.
const AUDIT_POLICY: &str = "apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- level: Request
  verbs: [create, patch, delete]
  resources: [{group: '', resources: [pods, pods/binding]}]
- level: Metadata
";

/// A kwok stage (lifecycle rule) that the built-in ones lack. Like a kubelet, it marks a pod ready again
/// after the node controller marked it not ready, for example after an API server outage.
const STAGE_READY_AGAIN: &str = r#"apiVersion: kwok.x-k8s.io/v1alpha1
kind: Stage
metadata: {name: pod-ready-again}
spec:
  resourceRef: {apiGroup: v1, kind: Pod}
  selector:
    matchExpressions:
    - {key: .metadata.deletionTimestamp, operator: DoesNotExist}
    - {key: .status.phase, operator: In, values: [Running]}
    - {key: '.status.conditions.[] | select( .type == "Ready" ) | .status', operator: In, values: ['False']}
  delay: {durationMilliseconds: 1000}
  next:
    statusTemplate: |
      conditions:
      - {lastTransitionTime: {{ Now | Quote }}, status: "True", type: Ready}
"#;

/// kubectl output option that prints one line per node: `True` if the node is ready.
const NODES_READY: &str =
    "-o=jsonpath={range .items[*]}{.status.conditions[?(@.type==\"Ready\")].status}{\"\\n\"}{end}";

/// A process of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KubernetesComponent {
    /// The data store.
    Etcd,
    /// The API server.
    ApiServer,
    /// Creates the pods of deployments and collects garbage.
    ControllerManager,
    /// Simulates the kubelets.
    Kwok,
    /// The default Kubernetes scheduler. Started only on request.
    Scheduler,
}

impl KubernetesComponent {
    const fn program(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::ApiServer => "kube-apiserver",
            Self::ControllerManager => "kube-controller-manager",
            Self::Kwok => "kwok",
            Self::Scheduler => "kube-scheduler",
        }
    }
}

/// A fake node, simulated by kwok.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KwokNode {
    /// Name of the node.
    pub name: String,
    /// Labels in addition to the host name.
    pub labels: Vec<(String, String)>,
    /// CPU capacity, as a Kubernetes quantity.
    pub cpu: String,
    /// Memory capacity, as a Kubernetes quantity.
    pub memory: String,
}

/// Loopback ports, fixed for the lifetime of the cluster.
#[derive(Debug, Clone, Copy)]
struct Ports {
    etcd: u16,
    // The port on which etcd listens for its peers.
    peer: u16,
    api: u16,
    kwok: u16,
}

/// A local Kubernetes cluster. Dropping it stops its processes.
#[derive(Debug)]
pub struct Cluster {
    tools: Tools,
    name: String,
    folder: PathBuf,
    ports: Ports,
    /// Node lease duration: seconds for which a fake node counts as alive after a heartbeat.
    lease_s: u32,
    /// Path of a configuration for the API server's admission plugins.
    admission: Option<PathBuf>,
    /// True if pods get their service account's token, and so must wait until the account exists.
    mounts_tokens: bool,
    /// Arguments besides the usual ones.
    further: Vec<(KubernetesComponent, String)>,
    running: Vec<(KubernetesComponent, Process)>,
    fake_kubelet: Option<FakeKubelet>,
}

impl Cluster {
    /// Starts a cluster that keeps all its files in `folder`, and waits until its API server is ready.
    ///
    /// # Errors
    /// [`KubernetesError`]. Processes that were already started are stopped.
    pub fn start(tools: &Tools, folder: &Path, name: &str) -> Result<Self, KubernetesError> {
        Self::start_with_admission(tools, folder, name, None)
    }

    /// Like [`Self::start`], with a file that configures the API server's admission plugins.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_admission(
        tools: &Tools,
        folder: &Path,
        name: &str,
        admission: Option<&Path>,
    ) -> Result<Self, KubernetesError> {
        let mut cluster = Self::prepare(tools, folder, name)?;
        cluster.admission = admission.map(Path::to_owned);
        cluster.start_control_plane()?;
        cluster.start_component(KubernetesComponent::Kwok)?;
        Ok(cluster)
    }

    /// Like [`Self::start`], with a built-in stand-in for kwok.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_without_kwok(tools: &Tools, folder: &Path, name: &str) -> Result<Self, KubernetesError> {
        let mut cluster = Self::prepare(tools, folder, name)?;
        cluster.start_control_plane()?;
        let kubeconfig = cluster.kubeconfig();
        cluster.fake_kubelet = Some(FakeKubelet::start(&kubeconfig).map_err(file(&kubeconfig, "use"))?);
        Ok(cluster)
    }

    fn start_control_plane(&mut self) -> Result<(), KubernetesError> {
        for component in [KubernetesComponent::Etcd, KubernetesComponent::ApiServer] {
            self.start_component(component)?;
        }
        self.wait_ready()?;
        self.start_component(KubernetesComponent::ControllerManager)
    }

    /// Starts a cluster for real kubelets: with the scheduler, with tokens in pods, and without kwok. The API
    /// server gets `arguments` after the usual ones, which they override.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_for_kubelets(
        tools: &Tools,
        folder: &Path,
        name: &str,
        arguments: &[String],
    ) -> Result<Self, KubernetesError> {
        let mut cluster = Self::prepare(tools, folder, name)?;
        cluster.mounts_tokens = true;
        cluster.start_component(KubernetesComponent::Etcd)?;
        cluster.restart_with(KubernetesComponent::ApiServer, arguments)?;
        for component in [KubernetesComponent::ControllerManager, KubernetesComponent::Scheduler] {
            cluster.start_component(component)?;
        }
        Ok(cluster)
    }

    /// Picks the ports and writes the keys and configuration files. Starts no process.
    fn prepare(tools: &Tools, folder: &Path, name: &str) -> Result<Self, KubernetesError> {
        // `file(path, action)` turns an I/O error into "`path`: cannot `action`".
        std::fs::create_dir_all(folder).map_err(file(folder, "make the folder"))?;
        let folder = folder.canonicalize().map_err(file(folder, "find"))?;
        kill_orphans(&folder);
        let ports = Ports { etcd: free_tcp()?, peer: free_tcp()?, api: free_tcp()?, kwok: free_tcp()? };
        let cluster = Self {
            tools: tools.clone(),
            name: name.to_owned(),
            folder,
            ports,
            lease_s: LEASE_S,
            admission: None,
            mounts_tokens: false,
            further: Vec::new(),
            running: Vec::new(),
            fake_kubelet: None,
        };
        let accounts_key = cluster.folder.join("accounts.key");
        if !accounts_key.exists() {
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
                .map_err(|error| file(&accounts_key, "make")(std::io::Error::other(error)))?;
            cluster.write("accounts.pub", &key.public_key_pem())?;
            cluster.write("accounts.key", &key.serialize_pem())?;
        }
        // A random id serves as the administrator's token.
        let secret = MemberId::random().0;
        // The columns are token, user name, user id and group.
        cluster.write("tokens.csv", &format!("{secret:032x},{USER},{USER},\"system:masters\"\n"))?;
        cluster.write("audit.yaml", AUDIT_POLICY)?;
        cluster.write("stages.yaml", STAGE_READY_AGAIN)?;
        let config = cluster.admin_kubeconfig(&format!("{secret:032x}"));
        cluster.write("kubeconfig", &serde_json::to_string_pretty(&config).unwrap_or_default())?;
        Ok(cluster)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), KubernetesError> {
        write_secret(&self.folder.join(name), text)
    }

    /// Builds the administrator's kubeconfig, with `secret` as its token.
    fn admin_kubeconfig(&self, secret: &str) -> Kubeconfig {
        // The API server creates this file on first start. It also contains the signing certificate.
        let authority = self.folder.join("certificates").join("apiserver.crt");
        let server = format!("https://127.0.0.1:{}", self.ports.api);
        let name = self.name.clone();
        Kubeconfig {
            api_version: "v1",
            kind: "Config",
            current_context: name.clone(),
            clusters: vec![serde_json::json!({
                "name": name, "cluster": { "server": server, "certificate-authority": authority },
            })],
            users: vec![serde_json::json!({ "name": name, "user": { "token": secret } })],
            contexts: vec![serde_json::json!({ "name": name, "context": { "cluster": name, "user": name } })],
        }
    }

    fn arguments(&self, component: KubernetesComponent) -> Vec<String> {
        let path = |name: &str| self.folder.join(name).display().to_string();
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let Ports { etcd, peer, api, kwok } = self.ports;
        let pairs: Vec<(&str, String)> = match component {
            KubernetesComponent::Etcd => vec![
                ("data-dir", path("etcd")),
                ("listen-client-urls", url(etcd)),
                ("advertise-client-urls", url(etcd)),
                ("listen-peer-urls", url(peer)),
                ("initial-advertise-peer-urls", url(peer)),
                ("initial-cluster", format!("default={}", url(peer))),
                ("logger", "zap".into()),
                // The cluster is only for testing.
                ("unsafe-no-fsync", "true".into()),
            ],
            KubernetesComponent::ApiServer => vec![
                ("etcd-servers", url(etcd)),
                ("bind-address", "127.0.0.1".into()),
                ("secure-port", api.to_string()),
                ("cert-dir", path("certificates")),
                ("token-auth-file", path("tokens.csv")),
                ("authorization-mode", "RBAC".into()),
                ("service-account-issuer", "https://kubernetes.default.svc".into()),
                ("service-account-key-file", path("accounts.pub")),
                ("service-account-signing-key-file", path("accounts.key")),
                ("service-cluster-ip-range", "10.96.0.0/16".into()),
                // No client reaches the API server at an in-cluster address.
                ("endpoint-reconciler-type", "none".into()),
                (
                    if self.mounts_tokens { "enable-admission-plugins" } else { "disable-admission-plugins" },
                    "ServiceAccount".into(),
                ),
                // Debian's etcd is too old for WatchList; with it, kwok sees changes up to 30 seconds late.
                ("feature-gates", "WatchList=false".into()),
                ("audit-policy-file", path("audit.yaml")),
                ("audit-log-path", path("audit.log")),
                ("audit-log-maxsize", "256".into()),
                ("audit-log-maxbackup", "1".into()),
            ],
            KubernetesComponent::ControllerManager => vec![
                ("kubeconfig", path("kubeconfig")),
                ("service-account-private-key-file", path("accounts.key")),
                ("root-ca-file", path("certificates/apiserver.crt")),
                ("leader-elect", "false".into()),
                ("secure-port", "0".into()),
                ("flex-volume-plugin-dir", path("volumes")),
                ("node-monitor-grace-period", format!("{}s", self.lease_s + 10)),
            ],
            KubernetesComponent::Kwok => vec![
                ("kubeconfig", path("kubeconfig")),
                ("config", self.tools.stages().display().to_string()),
                ("config", path("stages.yaml")),
                // Without heartbeats, the nodes are marked as lost after a minute.
                ("node-lease-duration-seconds", self.lease_s.to_string()),
                ("manage-all-nodes", "true".into()),
                ("server-address", format!("127.0.0.1:{kwok}")),
            ],
            KubernetesComponent::Scheduler => vec![
                ("kubeconfig", path("kubeconfig")),
                ("leader-elect", "false".into()),
                ("secure-port", "0".into()),
                // The default rate limits are meant for API servers that are shared with other clients.
                ("kube-api-qps", "5000".into()),
                ("kube-api-burst", "10000".into()),
            ],
        };
        let admission = self.admission.iter().filter(|_| component == KubernetesComponent::ApiServer);
        let admission = admission.map(|file| ("admission-control-config-file", file.display().to_string()));
        pairs.into_iter().chain(admission).map(|(flag, value)| format!("--{flag}={value}")).collect()
    }

    /// Starts a process of the cluster. Does not wait until it is ready.
    ///
    /// # Errors
    /// [`KubernetesError::Local`].
    pub fn start_component(&mut self, component: KubernetesComponent) -> Result<(), KubernetesError> {
        let log_path = self.log_path(component);
        let log =
            File::options().create(true).append(true).open(&log_path).map_err(file(&log_path, "open"))?;
        let errors = log.try_clone().map_err(file(&log_path, "open"))?;
        let program = self.tools.program(component.program());
        // The child stays in this process group, so Ctrl-C at a terminal stops all components.
        let child = Command::new(&program)
            .args(self.arguments(component))
            .args(self.further.iter().filter(|(of, _)| *of == component).map(|(_, argument)| argument))
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .map_err(file(&program, "start"))?;
        // `_alive` is a pipe whose closing ends a CODECO process. These programs watch none.
        self.running.push((component, Process { child, _alive: None }));
        Ok(())
    }

    /// Kills a process of the cluster, as in a crash, and waits for it to exit.
    pub fn kill(&mut self, component: KubernetesComponent) {
        for (_, mut process) in self.running.extract_if(.., |(candidate, _)| *candidate == component) {
            // The process may already have exited.
            let _ = process.child.kill();
            let _ = process.child.wait();
        }
    }

    /// Restarts the API server so that pods get their service account's token, and returns its port.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn mount_tokens(&mut self) -> Result<u16, KubernetesError> {
        self.mounts_tokens = true;
        self.kill(KubernetesComponent::ApiServer);
        self.start_component(KubernetesComponent::ApiServer)?;
        self.wait_ready()?;
        // A controller manager that was still starting gives up after ten seconds without its API server.
        self.kill(KubernetesComponent::ControllerManager);
        self.start_component(KubernetesComponent::ControllerManager)?;
        Ok(self.ports.api)
    }

    /// Restarts a component with further arguments, and waits for the API server.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn restart_with(
        &mut self,
        component: KubernetesComponent,
        arguments: &[String],
    ) -> Result<(), KubernetesError> {
        self.further.extend(arguments.iter().map(|argument| (component, argument.clone())));
        self.kill(component);
        self.start_component(component)?;
        self.wait_ready()
    }

    /// Sets the node lease duration. A longer lease means fewer heartbeats, so that thousands of fake nodes
    /// do not overload the API server.
    ///
    /// # Errors
    /// [`KubernetesError::Local`].
    pub fn set_lease(&mut self, seconds: u32) -> Result<(), KubernetesError> {
        self.lease_s = seconds;
        for component in [KubernetesComponent::ControllerManager, KubernetesComponent::Kwok] {
            self.kill(component);
            self.start_component(component)?;
        }
        Ok(())
    }

    /// Suspends or resumes a process of the cluster. Requests to a suspended process block.
    pub fn set_suspended(&self, component: KubernetesComponent, suspended: bool) {
        use rustix::process::{Pid, Signal, kill_process};
        let signal = if suspended { Signal::STOP } else { Signal::CONT };
        for (_, process) in self.running.iter().filter(|(candidate, _)| *candidate == component) {
            let pid = i32::try_from(process.child.id()).ok().and_then(Pid::from_raw);
            // The process may already have exited.
            let _ = pid.map(|pid| kill_process(pid, signal));
        }
    }

    /// Returns the loopback port of the API server.
    #[must_use]
    pub fn api_port(&self) -> u16 {
        self.ports.api
    }

    /// Returns the process id of a component.
    #[must_use]
    pub fn pid(&self, component: KubernetesComponent) -> Option<u32> {
        self.running
            .iter()
            .find(|(candidate, _)| *candidate == component)
            .map(|(_, process)| process.child.id())
    }

    /// Waits until the API server is ready.
    ///
    /// # Errors
    /// [`KubernetesError::NotReady`].
    pub fn wait_ready(&mut self) -> Result<(), KubernetesError> {
        let deadline = Instant::now() + READY_DEADLINE;
        loop {
            // The server makes its own Service after it is ready. One that is killed halfway keeps the address
            // taken for minutes, and pods then start without the variables that lead to it.
            let own_service =
                |_| self.kubectl(&["get", "--raw=/api/v1/namespaces/default/services/kubernetes"], "");
            let said = match self.kubectl(&["get", "--raw=/readyz"], "").and_then(own_service) {
                Ok(_) => return Ok(()),
                Err(KubernetesError::Refused { said, .. }) => said,
                Err(other) => return Err(other),
            };
            let server = self.running.iter_mut().find(|(part, _)| *part == KubernetesComponent::ApiServer);
            // `try_wait` returns `Ok(None)` while the process runs.
            let has_ended = server.is_none_or(|(_, server)| !matches!(server.child.try_wait(), Ok(None)));
            if has_ended || Instant::now() > deadline {
                let log = self.log_path(KubernetesComponent::ApiServer);
                return Err(KubernetesError::NotReady { cluster: self.name.clone(), said, log });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the path of a component's log.
    #[must_use]
    pub fn log_path(&self, component: KubernetesComponent) -> PathBuf {
        self.folder.join(format!("{}.log", component.program()))
    }

    /// Returns the path of the audit log, which has one JSON line per answered request.
    #[must_use]
    pub fn audit_log(&self) -> PathBuf {
        self.folder.join("audit.log")
    }

    /// Returns the path of the administrator's kubeconfig.
    #[must_use]
    pub fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// Returns the name of the cluster, which is also the name of its kubeconfig context.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs kubectl with `input` on standard input, and returns its standard output.
    ///
    /// # Errors
    /// [`KubernetesError::Refused`] with kubectl's error output.
    pub fn kubectl(&self, arguments: &[&str], input: &str) -> Result<String, KubernetesError> {
        let program = self.tools.program("kubectl");
        let mut child = Command::new(&program)
            .arg("--kubeconfig")
            .arg(self.kubeconfig())
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(file(&program, "start"))?;
        if let Some(mut pipe) = child.stdin.take() {
            // If kubectl exits without reading all input, its error output gives the reason.
            let _ = pipe.write_all(input.as_bytes());
        }
        // A failure to collect the output is reported as "cannot hear".
        let output = child.wait_with_output().map_err(file(&program, "hear"))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(KubernetesError::Refused { arguments: arguments.join(" "), said })
    }

    /// Returns the path of the `kubectl` binary.
    #[must_use]
    pub fn kubectl_path(&self) -> PathBuf {
        self.tools.program("kubectl")
    }

    /// Installs the `CodecoApp` and `EdgeCluster` CRDs, and waits until they are established.
    ///
    /// # Errors
    /// [`KubernetesError::Refused`].
    pub fn install_crds(&self) -> Result<(), KubernetesError> {
        self.kubectl(&["apply", "--server-side", "-f", "-"], DEFINITIONS)?;
        let wait = ["wait", "--for=condition=Established", "--timeout=30s", "-f", "-"];
        let deadline = Instant::now() + READY_DEADLINE;
        loop {
            match self.kubectl(&wait, DEFINITIONS) {
                // kubectl fails at once on a definition that has no conditions yet (kubernetes/kubernetes#66439).
                Err(KubernetesError::Refused { said, .. })
                    if said.contains("accessor error") && Instant::now() < deadline =>
                {
                    std::thread::sleep(POLL_INTERVAL);
                }
                outcome => return outcome.map(drop),
            }
        }
    }

    /// Adds nodes, and waits until they are ready.
    ///
    /// # Errors
    /// [`KubernetesError::Refused`].
    pub fn add_nodes(&self, nodes: &[KwokNode]) -> Result<(), KubernetesError> {
        let items: Vec<serde_json::Value> = nodes.iter().map(KwokNode::object).collect();
        let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": items });
        // Use `apply`, because nodes from an earlier start may already exist.
        self.kubectl(&["apply", "-f", "-"], &list.to_string())?;
        // The deadline restarts whenever more nodes become ready.
        let (mut fewest_waiting, mut last_progress) = (usize::MAX, Instant::now());
        loop {
            // `kubectl wait` checks nodes one by one, which takes a minute for a few hundred.
            let found = self.kubectl(&["get", "nodes", NODES_READY], "")?;
            let waiting = found.lines().filter(|ready| *ready != "True").count();
            if waiting == 0 {
                return Ok(());
            }
            if waiting < fewest_waiting {
                (fewest_waiting, last_progress) = (waiting, Instant::now());
            } else if last_progress.elapsed() > READY_DEADLINE {
                let arguments = "get nodes".to_owned();
                return Err(KubernetesError::Refused {
                    arguments,
                    said: format!("{waiting} nodes did not become ready"),
                });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Only etcd has state to save; the other components can be killed.
        for component in [
            KubernetesComponent::Scheduler,
            KubernetesComponent::Kwok,
            KubernetesComponent::ControllerManager,
            KubernetesComponent::ApiServer,
        ] {
            self.kill(component);
        }
        // Only etcd is left. `stop_all` takes a list of named processes, and a list for the names of those
        // that it had to kill, which is not needed here.
        let mut etcd = self.running.drain(..).map(|(_, etcd)| ("etcd".to_owned(), etcd)).collect();
        stop_all(&mut etcd, &mut Vec::new());
    }
}

impl KwokNode {
    /// Builds the Kubernetes `Node` object.
    fn object(&self) -> serde_json::Value {
        let standard = [("kubernetes.io/hostname", self.name.as_str()), ("kubernetes.io/os", "linux")];
        let custom = self.labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let labels: serde_json::Map<String, serde_json::Value> =
            standard.into_iter().chain(custom).map(|(key, value)| (key.to_owned(), value.into())).collect();
        let resources = serde_json::json!({ "cpu": self.cpu, "memory": self.memory, "pods": "110" });
        serde_json::json!({
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": { "name": self.name, "labels": labels },
            "status": { "allocatable": resources, "capacity": resources },
        })
    }
}

/// A kubeconfig file. It is written as JSON, which is valid YAML.
#[derive(Debug, Serialize)]
struct Kubeconfig {
    #[serde(rename = "apiVersion")]
    api_version: &'static str,
    kind: &'static str,
    #[serde(rename = "current-context")]
    current_context: String,
    clusters: Vec<serde_json::Value>,
    users: Vec<serde_json::Value>,
    contexts: Vec<serde_json::Value>,
}

/// Kills the processes of an earlier cluster in the same folder. They are left over if their parent was
/// killed.
fn kill_orphans(folder: &Path) {
    // A process belongs to the cluster if one of its flags has one of these paths as its value.
    let paths = [folder.join("etcd"), folder.join("certificates"), folder.join("kubeconfig")];
    let suffixes = paths.map(|path| format!("={}", path.display()));
    let Ok(processes) = std::fs::read_dir("/proc") else { return };
    for process in processes.flatten() {
        let Some(pid) = process.file_name().to_str().and_then(|name| name.parse::<i32>().ok()) else {
            continue;
        };
        let cmdline = std::fs::read(process.path().join("cmdline")).unwrap_or_default();
        let cmdline = String::from_utf8_lossy(&cmdline);
        let is_orphan =
            cmdline.split('\0').any(|argument| suffixes.iter().any(|suffix| argument.ends_with(suffix)));
        if let Some(pid) = rustix::process::Pid::from_raw(pid).filter(|_| is_orphan) {
            // The process may already have exited.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }
}

/// Writes one kubeconfig with the contexts of several clusters. The first is the current context.
///
/// # Errors
/// [`KubernetesError::Local`].
pub fn merged_kubeconfig(clusters: &[Cluster], path: &Path) -> Result<(), KubernetesError> {
    let mut merged: Option<serde_json::Value> = None;
    for cluster in clusters {
        let source = cluster.kubeconfig();
        let text = std::fs::read(&source).map_err(file(&source, "read"))?;
        let one: serde_json::Value = serde_json::from_slice(&text)
            .map_err(|error| file(&source, "read")(std::io::Error::other(error)))?;
        let Some(all) = &mut merged else {
            merged = Some(one);
            continue;
        };
        for list in ["clusters", "users", "contexts"] {
            if let (Some(all), Some(one)) = (all[list].as_array_mut(), one[list].as_array()) {
                all.extend(one.iter().cloned());
            }
        }
    }
    let text = merged.map_or_default(|merged| format!("{merged:#}"));
    write_secret(path, &text)
}

/// Writes a file that only this user can read, because it grants administrator access to the cluster.
fn write_secret(path: &Path, text: &str) -> Result<(), KubernetesError> {
    let failed = |error| file(path, "write")(std::io::Error::other(error));
    Ok(write_private(path, text.as_bytes()).map_err(failed)?)
}
