//! A test bed: Kubernetes clusters of several real nodes, on which the charts run unchanged.
//!
//! All of it lives in a network of the story's own, which routes between the nodes and holds the control planes.
//! Node `N` has the address 10.99.N.2, and its pods have 10.244.N.0/24. A cluster has DNS only from [`Names`].
//!
//! | file | concept |
//! |---|---|
//! | `mod` | clusters, charts and commands |
//! | `node` | a node in namespaces of its own; `boot.sh` is its first process |
//! | `images` | the images of hub and agent, and a private registry |
//! | `machines` | plain Linux machines, alone or beside the clusters |
//! | `names` | DNS for the short names of Services |
//! | `observers` | threads that watch requests, leads and copies |
//! | `search` | a node's captured traffic, and the search for a secret |
//! | `hold` | a bed that stays open for trials by hand |
//!
//! A node is containerd, a kubelet and kube-proxy. Killing its first process ends all others, like a power
//! failure. Network policies are not enforced.

mod hold;
mod images;
mod machines;
mod names;
mod node;
mod observers;
mod search;

use std::io::Write as _;
use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use codeco_console::kubernetes::{Cluster, Tools};
use serde_json::{Value, json};
use tempfile::TempDir;

pub(crate) use self::hold::is_held;
use self::images::Images;
pub use self::images::Registry;
pub use self::machines::{Machines, Stock};
pub use self::names::Names;
pub use self::node::Node;
pub use self::observers::{LeadWatch, OnceWatch, Requests, copies, request};
pub use self::search::{Capture, Finds};
use crate::netlab::OwnNetwork;
use crate::{ReleasedProgram, TestError, kubernetes, until};

/// The cluster of the hub and of the applications' objects.
pub const MANAGEMENT: &str = "management";
/// The node of the hub. It runs no agent.
pub const HUB_NODE: &str = "management-1";
/// Environment variable with a folder that is tested in the place of `deploy/helm`.
const CHARTS_VARIABLE: &str = "CODECO_CHARTS";
/// Time limit of Helm and kubectl where they wait, sized for a busy machine.
pub const PATIENCE: &str = "--timeout=300s";

/// A hub in the cluster [`MANAGEMENT`], and further clusters with agents. All ends on drop.
#[derive(Debug)]
pub struct Bed {
    // The fields end in this order.
    nodes: Vec<Node>,
    clusters: Vec<Cluster>,
    images: Images,
    /// The folder with the charts that are installed.
    charts: PathBuf,
    tools: Tools,
    /// The hub's UDP address, as other clusters reach it.
    hub: String,
    began: Instant,
    folder: TempDir,
    network: OwnNetwork,
}

impl Bed {
    /// Starts the management cluster with one node, installs the hub's chart, and imports its access. The calling
    /// thread stays in the bed's network.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start() -> Result<Self, TestError> {
        Self::empty()?.with_hub()
    }

    /// Like [`Self::start`], with the images and charts of a release.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_released(release: &ReleasedProgram) -> Result<Self, TestError> {
        let mut bed = Self::with_daemons(&release.path())?;
        let archive = bed.folder().join("charts.tar");
        let mut git = Command::new("git");
        run(
            git.current_dir(deploy(".."))
                .args(["archive", release.commit, "deploy/helm", "--output"])
                .arg(&archive),
            "",
        )?;
        run(Command::new("tar").arg("-xf").arg(&archive).current_dir(bed.folder()), "")?;
        bed.charts = bed.folder().join("deploy/helm");
        bed.with_hub()
    }

    /// Has later installations use today's charts.
    pub fn use_todays_charts(&mut self) {
        self.charts = todays_charts();
    }

    /// Gives a node today's program as the image `NAME:TAG`.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn load_image(&self, node: &str, name: &str, tag: &str) -> Result<(), TestError> {
        let archive = self.images.pack_program(&self.images.command(), name, tag)?;
        self.node(node)
            .run(&["ctr", "-n", "k8s.io", "images", "import", &archive.display().to_string()])
            .map(drop)
    }

    /// Gives a cluster a volume of 1 GiB in a folder of one node.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn add_volume(&self, node: &str, name: &str, class: Option<&str>) -> Result<(), TestError> {
        let folder = format!("/var/lib/{name}");
        self.node(node).run(&["mkdir", &folder])?;
        let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [node]});
        let volume = json!({
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": folder},
            "storageClassName": class, "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        });
        self.apply(
            self.node(node).cluster(),
            &json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume}),
        )
    }

    fn with_hub(mut self) -> Result<Self, TestError> {
        self.add_cluster(MANAGEMENT, 1)?;
        self.install_hub()?;
        Ok(self)
    }

    /// Makes a bed without any cluster. The calling thread stays in its network.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn empty() -> Result<Self, TestError> {
        Self::with_daemons(Path::new(&crate::program()))
    }

    fn with_daemons(daemons: &Path) -> Result<Self, TestError> {
        let began = Instant::now();
        let network = OwnNetwork::enter()?;
        network.forward()?;
        let folder = crate::folder("bed-").map_err(TestError::file(&std::env::temp_dir()))?;
        let images = Images::pack(&folder.path().join("images"), daemons)?;
        let (nodes, clusters, hub) = (Vec::new(), Vec::new(), String::new());
        Ok(Self {
            nodes,
            clusters,
            images,
            charts: todays_charts(),
            tools: kubernetes(),
            hub,
            began,
            folder,
            network,
        })
    }

    /// Prints a step of the story, with the seconds since the bed's start.
    pub fn say(&self, step: &str) {
        println!("{:4} s  {step}", self.began.elapsed().as_secs());
    }

    /// The folder of all the bed's files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Starts a cluster with ready nodes, named `NAME-1` and so on. It has no agents yet.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn add_cluster(&mut self, name: &str, nodes: usize) -> Result<(), TestError> {
        self.say(&format!("cluster {name} starts"));
        let arguments = [
            format!("--advertise-address={}", OwnNetwork::ADDRESS),
            // Pods reach the API server through its Service, and it reaches kubelets without DNS.
            "--endpoint-reconciler-type=lease".to_owned(),
            "--kubelet-preferred-address-types=InternalIP".to_owned(),
            "--audit-log-path=".to_owned(),
        ];
        let cluster = Cluster::start_for_kubelets(&self.tools, &self.folder().join(name), name, &arguments);
        let cluster = cluster.map_err(|error| failure(name, &error))?;
        let port = cluster.api_port();
        self.network.route_service(SocketAddrV4::new(OwnNetwork::ADDRESS, port), port)?;
        self.clusters.push(cluster);
        let booted: Vec<String> = (0..nodes).map(|_| self.boot(name)).collect::<Result<_, _>>()?;
        booted.iter().try_for_each(|node| self.wait_ready(node))
    }

    /// Adds a node to a cluster, waits until Kubernetes has it ready, and returns its name.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn add_node(&mut self, cluster: &str) -> Result<String, TestError> {
        let name = self.boot(cluster)?;
        self.wait_ready(&name).map(|()| name)
    }

    fn boot(&mut self, cluster: &str) -> Result<String, TestError> {
        let name =
            format!("{cluster}-{}", self.nodes.iter().filter(|node| node.cluster() == cluster).count() + 1);
        let archives = self.images.archives(name == HUB_NODE);
        let mut node = Node::prepare(self.cluster(cluster), &name, self.nodes.len() + 1, archives)?;
        node.power_on(&self.network, &self.tools)?;
        self.nodes.push(node);
        Ok(name)
    }

    fn wait_ready(&self, name: &str) -> Result<(), TestError> {
        let node = self.node(name);
        // The output is `True` only if the node also has no taints.
        let path = "-o=jsonpath={.status.conditions[?(@.type==\"Ready\")].status}{.spec.taints}";
        until(&format!("node {name} is ready"), || {
            match self.kubectl(node.cluster(), &["get", "node", name, path]) {
                Ok(status) if status == "True" => Ok(()),
                other => Err(format!("{other:?}; its logs are in {}", node.folder().display())),
            }
        })?;
        self.say(&format!("node {name} is ready"));
        Ok(())
    }

    /// Cuts a node's link and kills all its processes. Its disk and its object in Kubernetes stay.
    pub fn power_off(&mut self, name: &str) {
        self.nodes.iter_mut().filter(|node| node.name() == name).for_each(Node::power_off);
        self.say(&format!("node {name} is off"));
    }

    /// Starts a node that is off, with its old disk.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn power_on(&mut self, name: &str) -> Result<(), TestError> {
        let mut nodes = self.nodes.iter_mut().filter(|node| node.name() == name && !node.is_on());
        nodes.try_for_each(|node| node.power_on(&self.network, &self.tools))
    }

    /// Returns the node of that name.
    ///
    /// # Panics
    /// If the bed never had it.
    #[must_use]
    pub fn node(&self, name: &str) -> &Node {
        self.nodes
            .iter()
            .find(|node| node.name() == name)
            .unwrap_or_else(|| panic!("no node is called {name}"))
    }

    /// Returns the names of a cluster's nodes that are on, the oldest first.
    #[must_use]
    pub fn nodes_of(&self, cluster: &str) -> Vec<String> {
        let nodes = self.nodes.iter().filter(|node| node.cluster() == cluster && node.is_on());
        nodes.map(|node| node.name().to_owned()).collect()
    }

    /// Returns the cluster of that name.
    ///
    /// # Panics
    /// If the bed has none.
    #[must_use]
    pub fn cluster(&self, name: &str) -> &Cluster {
        let found = self.clusters.iter().find(|cluster| cluster.name() == name);
        found.unwrap_or_else(|| panic!("no cluster is called {name}"))
    }

    /// Runs kubectl on a cluster.
    ///
    /// # Errors
    /// [`TestError::Tool`] with its error output.
    pub fn kubectl(&self, cluster: &str, arguments: &[&str]) -> Result<String, TestError> {
        self.cluster(cluster).kubectl(arguments, "").map_err(|error| failure(cluster, &error))
    }

    /// Returns what `kubectl get` prints as JSON.
    ///
    /// # Errors
    /// As [`Self::kubectl`].
    pub fn get(&self, cluster: &str, arguments: &[&str]) -> Result<Value, TestError> {
        let text = self.kubectl(cluster, &[&["get", "-o=json"], arguments].concat())?;
        serde_json::from_str(&text).map_err(|error| failure("kubectl get", &error))
    }

    /// Applies an object to a cluster.
    ///
    /// # Errors
    /// As [`Self::kubectl`].
    pub fn apply(&self, cluster: &str, object: &Value) -> Result<(), TestError> {
        let applied = self.cluster(cluster).kubectl(&["apply", "-f", "-"], &object.to_string());
        applied.map(drop).map_err(|error| failure(cluster, &error))
    }

    /// Runs Helm on a cluster.
    ///
    /// # Errors
    /// [`TestError::Tool`] with its error output.
    pub fn helm(&self, cluster: &str, arguments: &[&str]) -> Result<String, TestError> {
        let mut command = Command::new(self.tools.program("helm"));
        command.args(arguments).env("KUBECONFIG", self.cluster(cluster).kubeconfig());
        for variable in ["HELM_CACHE_HOME", "HELM_CONFIG_HOME", "HELM_DATA_HOME"] {
            command.env(variable, self.folder().join("helm"));
        }
        run(&mut command, "")
    }

    /// Runs `codeco` as the fleet's administrator.
    ///
    /// # Errors
    /// [`TestError::Tool`] with its output.
    pub fn codeco(&self, arguments: &[&str]) -> Result<String, TestError> {
        run(&mut self.codeco_command(arguments), "")
    }

    /// Builds such a command, for a caller that sets its streams.
    #[must_use]
    pub fn codeco_command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(self.images.command());
        command.args(arguments).env_remove("CODECO_CONTEXT").env("CODECO_CONFIG", self.contexts());
        command
    }

    fn contexts(&self) -> PathBuf {
        self.folder().join("contexts.yaml")
    }

    /// Installs or upgrades the chart `hub` or `node-agent` with `values`, as for `--set`, and waits for it.
    ///
    /// # Errors
    /// As [`Self::helm`].
    pub fn install(&self, cluster: &str, chart: &str, values: &str) -> Result<(), TestError> {
        let (release, folder) = (format!("codeco-{chart}"), self.charts.join(chart).display().to_string());
        let options =
            ["--namespace=codeco", "--create-namespace", "--reset-then-reuse-values", "--wait", PATIENCE];
        self.helm(
            cluster,
            &[&["upgrade", "--install", &release, &folder, "--set", values], &options[..]].concat(),
        )?;
        self.say(&format!("{cluster} has the chart {chart} with {values}"));
        Ok(())
    }

    fn install_hub(&mut self) -> Result<(), TestError> {
        let node = self.node(HUB_NODE);
        self.add_volume(HUB_NODE, "hub", None)?;
        self.install(MANAGEMENT, "hub", &format!("service.type=NodePort,image.tag={}", images::TAG))?;
        let address = |port: &str| {
            let path = format!("-o=jsonpath={{.spec.ports[?(@.name==\"{port}\")].nodePort}}");
            let port = self.kubectl(MANAGEMENT, &["-n", "codeco", "get", "service", "codeco-hub", &path]);
            port.map(|port| format!("{}:{port}", node.address()))
        };
        let print = ["-n", "codeco", "exec", "codeco-hub-0", "--", "/codeco-hub", "--print-access"];
        let server = format!("https://{}", address("api")?);
        let access = self.kubectl(MANAGEMENT, &print)?;
        until("the hub answers through its Service", || {
            let imported =
                run(&mut self.codeco_command(&["context", "import", "-", "--server", &server]), &access);
            imported.and_then(|_| self.codeco(&["get", "nodes"])).map_err(|error| error.to_string())
        })?;
        self.hub = address("quic")?;
        Ok(())
    }

    /// Gives a cluster a join token and the agents' chart, as docs/install/kubernetes.md does, and waits for
    /// the agents.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn install_agents(&self, cluster: &str, values: &[&str]) -> Result<(), TestError> {
        let token = self.codeco(&["token", "create", "--cluster", cluster, "--nodes", "100", "--founds"])?;
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "codeco"}});
        self.apply(cluster, &namespace)?;
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "codeco-join", "namespace": "codeco"},
            "stringData": {"token": token.trim()},
        });
        self.apply(cluster, &secret)?;
        self.reinstall_agents(cluster, values)
    }

    /// Does the same without a token, for nodes that have joined before.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn reinstall_agents(&self, cluster: &str, values: &[&str]) -> Result<(), TestError> {
        let mut all = vec![format!("hubs={{{}}},image.tag={}", self.hub, images::TAG)];
        if cluster == MANAGEMENT {
            let others = format!("kubernetes.io/hostname!={HUB_NODE}");
            self.kubectl(cluster, &["label", "nodes", "--selector", &others, "agent=wanted"])?;
            all.push("nodeSelector.agent=wanted".to_owned());
        }
        all.extend(values.iter().map(ToString::to_string));
        self.install(cluster, "node-agent", &all.join(","))?;
        self.wait_for_agents(cluster)
    }

    /// Waits until the fleet has an agent ready on each node of a cluster that is on.
    ///
    /// # Errors
    /// [`TestError::Timeout`].
    pub fn wait_for_agents(&self, cluster: &str) -> Result<(), TestError> {
        until(&format!("the agents of {cluster} are ready"), || {
            let listed = self.codeco(&["get", "nodes", "-o", "json"]).map_err(|error| error.to_string())?;
            let listed: Value = serde_json::from_str(&listed).map_err(|error| error.to_string())?;
            let ready = listed["items"].as_array().into_iter().flatten().filter(|node| node["ready"] == true);
            let ready: Vec<&str> = ready.filter_map(|node| node["name"].as_str()).collect();
            let mut lacking = self.nodes_of(cluster);
            lacking.retain(|node| node != HUB_NODE && !ready.contains(&node.as_str()));
            if lacking.is_empty() { Ok(()) } else { Err(format!("not ready: {lacking:?}")) }
        })
    }

    /// Prints the state of the clusters and of the fleet, which explains most failures.
    fn print_state(&self) {
        let print =
            |output: Result<String, TestError>| println!("{}", output.unwrap_or_else(|e| e.to_string()));
        for cluster in &self.clusters {
            print(
                self.kubectl(
                    cluster.name(),
                    &["get", "nodes,pods", "-A", "-o=wide", "--request-timeout=20s"],
                ),
            );
        }
        let conditions = "-o=jsonpath={range .items[*]}{.metadata.name}: {.status.conditions}{\"\\n\"}{end}";
        print(self.kubectl(MANAGEMENT, &["get", "codecoapps", conditions, "--request-timeout=20s"]));
        for kind in ["clusters", "nodes", "replicas", "events"] {
            print(self.codeco(&["get", kind]));
        }
    }
}

impl Drop for Bed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_state();
        }
        if is_held() {
            self.hold();
        }
    }
}

fn todays_charts() -> PathBuf {
    std::env::var_os(CHARTS_VARIABLE).map_or_else(|| deploy("helm"), PathBuf::from)
}

/// Path of a file or folder in `deploy/`.
fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(name)
}

fn failure(command: &str, error: &dyn std::fmt::Display) -> TestError {
    TestError::Tool { command: command.to_owned(), said: error.to_string() }
}

/// Runs a command with `input`. Returns its standard output, or on failure all that it has printed.
fn run(command: &mut Command, input: &str) -> Result<String, TestError> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| failure(&line, &error))?;
    // A command that exits without reading says why itself.
    let _ = child.stdin.take().map(|mut pipe| pipe.write_all(input.as_bytes()));
    let output = child.wait_with_output().map_err(|error| failure(&line, &error))?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(printed);
    }
    Err(failure(&line, &format!("{printed}{}", String::from_utf8_lossy(&output.stderr))))
}
