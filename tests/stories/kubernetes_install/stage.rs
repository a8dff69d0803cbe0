//! A real cluster with nodes simulated by the tool kwok, and helpers that run the installation commands.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode, Tools};
use codeco_tests::{kubernetes, program};
use tempfile::TempDir;

/// A volume for the hub, because the cluster has no provisioner.
pub(crate) const DISK: &str = "
apiVersion: v1
kind: PersistentVolume
metadata: {name: disk}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  hostPath: {path: /nowhere}
";

pub(crate) struct Stage {
    pub(crate) cluster: Cluster,
    pub(crate) tools: Tools,
    pub(crate) folder: TempDir,
    pub(crate) addresses: Addresses,
}

/// Gives each pod of each test its own address, by default on loopback, so that all can use the same ports.
/// The field is the address before the first pod's.
pub(crate) struct Addresses(pub(crate) Ipv4Addr);

/// Maximum running pods per test.
const PODS_MAX: u8 = 8;

impl Default for Addresses {
    fn default() -> Self {
        static TESTS: AtomicU8 = AtomicU8::new(0);
        // The middle bytes come from the process id, so that parallel stories get different addresses.
        let pid_bytes = std::process::id().to_be_bytes();
        let test = TESTS.fetch_add(1, Ordering::Relaxed);
        Self(Ipv4Addr::new(127, 64 | (pid_bytes[2] & 63), pid_bytes[3], test * PODS_MAX))
    }
}

impl Addresses {
    pub(crate) fn for_pod(&self, pod: u8) -> Ipv4Addr {
        assert!(pod < PODS_MAX);
        Ipv4Addr::from_bits(self.0.to_bits() + u32::from(pod) + 1)
    }
}

/// Path of a file or folder in `deploy/`.
pub(crate) fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").canonicalize().unwrap().join(name)
}

impl Stage {
    pub(crate) fn start(nodes: u32) -> Self {
        let tools = kubernetes();
        let folder = codeco_tests::folder("codeco-install-").unwrap();
        let mut cluster = Cluster::start(&tools, &folder.path().join("cluster"), "test").unwrap();
        if nodes > 0 {
            // The pods of DaemonSets and StatefulSets need kube-scheduler.
            cluster.start_component(KubernetesComponent::Scheduler).unwrap();
            cluster.add_nodes(&(1..=nodes).map(node).collect::<Vec<_>>()).unwrap();
        }
        Self { cluster, tools, folder, addresses: Addresses::default() }
    }

    /// A volume for one hub.
    pub(crate) fn add_disk(&self) {
        self.cluster.kubectl(&["apply", "-f", "-"], DISK).unwrap();
    }

    /// See [`helm`].
    pub(crate) fn helm(&self, arguments: &[&str]) -> Result<String, String> {
        helm(&self.tools, &self.cluster, self.folder.path(), arguments)
    }

    /// Renders a chart with `values`, as for `--set`. The hub's address is a placeholder.
    pub(crate) fn render(&self, chart: &str, values: &str) -> String {
        let (name, folder) = (format!("codeco-{chart}"), deploy("helm").join(chart));
        let placeholder: &[&str] = if chart == "hub" { &[] } else { &["--set", "hubs={192.0.2.1:7300}"] };
        let arguments =
            ["template", &name, folder.to_str().unwrap(), "--namespace", "codeco", "--set", values];
        self.helm(&[&arguments[..], placeholder].concat()).unwrap()
    }

    /// Runs `codeco` with this test's own contexts file.
    pub(crate) fn codeco(&self, arguments: &[&str]) -> Result<String, String> {
        output_of(&mut self.command(arguments))
    }

    /// Runs `kubectl codeco …`, with the plugin on the PATH.
    pub(crate) fn plugin(&self, arguments: &[&str]) -> Result<String, String> {
        let folder = self.folder.path().join("plugins");
        let plugin = folder.join("kubectl-codeco");
        if !plugin.exists() {
            std::fs::create_dir_all(&folder).unwrap();
            std::os::unix::fs::symlink(program(), &plugin).unwrap();
        }
        let mut command = Command::new(self.tools.program("kubectl"));
        command.arg("codeco").args(arguments).env("PATH", &folder).env_remove("CODECO_CONTEXT");
        output_of(command.env("CODECO_CONFIG", self.contexts()))
    }

    fn contexts(&self) -> PathBuf {
        self.folder.path().join("contexts.yaml")
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(arguments).env_remove("CODECO_CONTEXT");
        command.env("CODECO_CONFIG", self.contexts());
        command
    }
}

/// Runs Helm with its cache and configuration in `folder`. Returns its standard output, or its error output
/// on failure.
pub(crate) fn helm(
    tools: &Tools,
    cluster: &Cluster,
    folder: &Path,
    arguments: &[&str],
) -> Result<String, String> {
    let mut command = Command::new(tools.program("helm"));
    command.arg("--kubeconfig").arg(cluster.kubeconfig()).args(arguments);
    for (variable, name) in
        [("HELM_CACHE_HOME", "cache"), ("HELM_CONFIG_HOME", "config"), ("HELM_DATA_HOME", "data")]
    {
        command.env(variable, folder.join(name));
    }
    output_of(&mut command)
}

fn output_of(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(std::process::Stdio::null()).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

pub(crate) fn node(number: u32) -> KwokNode {
    let (cpu, memory) = ("4".into(), "8Gi".into());
    // Use fully qualified node names, as some providers do.
    KwokNode { name: format!("node-{number}.edge.internal"), labels: Vec::new(), cpu, memory }
}
