//! Runs a pod's program directly, as the pod specifies: with its environment, its own address and the token
//! of its service account. Images, volumes and limits are not simulated.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use codeco_console::kubernetes::Cluster;
use codeco_console::local::get;
use codeco_tests::{program, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

/// The process that stands in for a pod's last container.
pub(crate) struct Program {
    pub(crate) address: Ipv4Addr,
    pub(crate) environment: Vec<(String, String)>,
    subcommand: &'static str,
    pod: Value,
    log: PathBuf,
    child: Option<Child>,
}

/// Fetches an object from the cluster as JSON.
pub(crate) fn object(cluster: &Cluster, arguments: &[&str]) -> Value {
    let text = cluster.kubectl(&[&["get", "-o", "json"], arguments].concat(), "").unwrap();
    serde_json::from_str(&text).unwrap()
}

/// Writes a kubeconfig that authenticates as a pod: with its service account, and its node in the token.
pub(crate) fn write_kubeconfig(cluster: &Cluster, pod: &Value, folder: &Path) -> PathBuf {
    let [name, namespace, account] = ["/metadata/name", "/metadata/namespace", "/spec/serviceAccountName"]
        .map(|pointer| pod.pointer(pointer).and_then(Value::as_str).unwrap());
    let path = folder.join(format!("{account}.kubeconfig"));
    let create = ["-n", namespace, "create", "token", account, "--duration=2h", "--bound-object-kind=Pod"];
    // A pod that was deleted just now gets no token, and its program is about to be stopped.
    let token =
        cluster.kubectl(&[&create[..], &["--bound-object-name", name]].concat(), "").unwrap_or_default();
    let mut config: Value = serde_json::from_slice(&std::fs::read(cluster.kubeconfig()).unwrap()).unwrap();
    config["users"][0]["user"] = json!({ "token": token.trim() });
    config["contexts"][0]["context"]["namespace"] = namespace.into();
    std::fs::write(&path, config.to_string()).unwrap();
    path
}

fn main_container(pod: &Value) -> &Value {
    pod["spec"]["containers"].as_array().unwrap().last().unwrap()
}

fn read_log(log: &Path) -> String {
    std::fs::read_to_string(log).unwrap_or_default()
}

impl Program {
    /// Prepares the program of a pod's last container: `codeco hub` or `codeco agent`. Its state is kept
    /// below `folder`: per node for an agent, and per volume claim for a hub, so that it follows the pod.
    pub(crate) fn for_pod(
        cluster: &Cluster,
        pod: Value,
        subcommand: &'static str,
        address: Ipv4Addr,
        folder: &Path,
    ) -> Self {
        let text =
            |pointer: &str| pod.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (name, namespace) = (text("/metadata/name"), text("/metadata/namespace"));
        let volumes = pod["spec"]["volumes"].as_array();
        let claim = volumes.and_then(|all| {
            all.iter().find_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
        });
        let folder =
            folder.join(subcommand).join(claim.map_or_else(|| text("/spec/nodeName"), str::to_owned));
        std::fs::create_dir_all(&folder).unwrap();
        let account = write_kubeconfig(cluster, &pod, &folder);
        let mut environment: Vec<(String, String)> = Vec::new();
        // Resolve the variables as the kubelet does: from a field of the pod, a secret, or a literal.
        for variable in main_container(&pod)["env"].as_array().unwrap() {
            // No guard is played, for which the agent would wait.
            if variable["name"] == "CODECO_EXTERNAL_GUARD" {
                continue;
            }
            let source = &variable["valueFrom"];
            let value = if let Some(field) = source["fieldRef"]["fieldPath"].as_str() {
                match field {
                    "status.podIP" | "status.hostIP" => address.to_string(),
                    // A field path such as `spec.nodeName` becomes the JSON pointer `/spec/nodeName`.
                    field => text(&format!("/{}", field.replace('.', "/"))),
                }
            } else if let Some(key) = source["secretKeyRef"]["key"].as_str() {
                let secret = source["secretKeyRef"]["name"].as_str().unwrap();
                let template = format!("go-template={{{{.data.{key} | base64decode}}}}");
                let read = ["-n", &namespace, "get", "secret", secret, "-o", &template];
                match cluster.kubectl(&read, "") {
                    Ok(value) => value,
                    Err(_) if source["secretKeyRef"]["optional"] == true => continue,
                    Err(error) => panic!("{name} would not start: {error}"),
                }
            } else {
                variable["value"].as_str().unwrap_or_default().to_owned()
            };
            // Expand `$(NAME)` references to earlier variables.
            let expanded = environment
                .iter()
                .fold(value, |value, (name, earlier)| value.replace(&format!("$({name})"), earlier));
            // Substitute the pod's own address, state folder and service account for their in-cluster values.
            let expanded = expanded.replace("0.0.0.0", &address.to_string());
            let expanded = expanded.replace("/var/lib/codeco", folder.to_str().unwrap());
            let expanded = expanded.replace("in-cluster", account.to_str().unwrap());
            environment.push((variable["name"].as_str().unwrap().to_owned(), expanded));
        }
        // Defaults for variables that the pod does not set.
        for (name, value) in [
            ("CODECO_KUBECONFIG", account.display().to_string()),
            ("CODECO_API", SocketAddr::from((address, 7402)).to_string()),
        ] {
            if !environment.iter().any(|(existing, _)| existing == name) {
                environment.push((name.to_owned(), value));
            }
        }
        Self { address, environment, subcommand, pod, log: folder.join("log"), child: None }
    }

    /// Starts the program without waiting for it.
    pub(crate) fn start(&mut self) {
        let mut command = Command::new(program());
        command.arg(self.subcommand);
        self.start_with(command);
    }

    /// Starts another program in the pod's place, as a pod with another image would.
    pub(crate) fn start_with(&mut self, mut command: Command) {
        let log = File::options().create(true).append(true).open(&self.log).unwrap();
        command.env_clear().envs(self.environment.iter().map(|(name, value)| (name, value)));
        let child = command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn();
        self.child = Some(child.unwrap());
    }

    /// Waits until all probes of the pod succeed.
    pub(crate) fn wait(&mut self) {
        let container = main_container(&self.pod);
        let child = self.child.as_mut().unwrap();
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            let http_get = &container[probe]["httpGet"];
            let ports = container["ports"].as_array().unwrap();
            // A probe refers to its port by name.
            let port = ports.iter().find(|port| port["name"] == http_get["port"]).unwrap();
            let port = u16::try_from(port["containerPort"].as_u64().unwrap()).unwrap();
            let path = http_get["path"].as_str().unwrap();
            let answered = until(&format!("{} answers its {probe}", self.subcommand), || {
                assert!(matches!(child.try_wait(), Ok(None)), "it has ended: {}", read_log(&self.log));
                match get((self.address, port).into(), path) {
                    Ok((200, _)) => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            });
            answered.unwrap_or_else(|error| panic!("{error}\n{}", read_log(&self.log)));
        }
    }

    /// Stops the program with SIGTERM, as the kubelet does, and waits for it to exit.
    pub(crate) fn stop(&mut self) {
        let Some(mut child) = self.child.take() else { return };
        if let Some(pid) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
            // The process may already have exited.
            let _ = kill_process(pid, Signal::TERM);
        }
        let _ = child.wait();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.stop();
    }
}
