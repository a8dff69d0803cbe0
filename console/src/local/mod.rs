//! A fleet of real processes on this machine's loopback, for `codeco dev`, end-to-end tests and benchmarks.
//!
//! All state is in one folder, so a second start with the same folder resumes the same fleet. Each child
//! holds the read end of a pipe from this process, and shuts down gracefully when this process exits for any
//! reason.

mod api;
mod http;
mod played;
mod ports;
mod process;

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use codeco_hub::api::TokenRequest;
use codeco_hub::process::ADMIN_FILE;
pub use codeco_hub::process::AdminAccess;
pub use codeco_node_agent::agent::RuntimeKind;
use codeco_node_agent::runtime::process::stop_guard;

use crate::client::Client;
use crate::contexts::Context;
pub use api::Api;
pub use http::get;
pub(crate) use played::example_classes;
pub use played::{EXAMPLE_CLASSES, Flow, PlayedNode, plug_examples};
pub(crate) use ports::free_tcp;
use ports::{AgentPorts, HubPorts, Ports};
pub use ports::{PORTS, PORTS_FROM, free_address};
pub use process::describe;
use process::{GivenUp, try_reap, wait_ready};
pub(crate) use process::{Process, stop_all};

/// Timeout for a process to become ready. Long enough for a hundred processes starting on two cores.
const READY_DEADLINE: Duration = Duration::from_secs(90);
/// Timeout for a graceful shutdown.
const STOP_DEADLINE: Duration = Duration::from_secs(15);
/// A log larger than this is rotated at the next start.
const LOG_MAX: u64 = 8 << 20;

/// Configuration of a local fleet.
#[derive(Debug, Clone)]
pub struct LocalOptions {
    /// Program and leading arguments that invoke `codeco`.
    pub program: Vec<OsString>,
    /// Folder for all state and logs.
    pub state: PathBuf,
    /// Number of clusters.
    pub clusters: u32,
    /// Number of nodes per cluster.
    pub nodes: u32,
    /// Runtime that runs the replicas.
    pub runtime: RuntimeKind,
    /// True if fault injection is allowed.
    pub faults: bool,
    /// Extra arguments for every agent.
    pub agent_args: Vec<OsString>,
    /// Extra arguments for the hub.
    pub hub_args: Vec<OsString>,
}

/// An error from running a local fleet.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// An operation on a file or folder failed.
    #[error("{path}: cannot {action}: {source}")]
    File {
        /// Path of the file or folder.
        path: PathBuf,
        /// The operation that failed.
        action: &'static str,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// Another fleet uses the folder.
    #[error(
        "{0} is in use by another `codeco dev`: stop that one first, or name another folder with --state"
    )]
    InUse(PathBuf),
    /// A process exited before it was ready.
    #[error("{name} ended with {status} before it was ready; the end of its log, {log}, says:\n{tail}")]
    Ended {
        /// Name of the process.
        name: String,
        /// Exit status.
        status: ExitStatus,
        /// Path of its log.
        log: PathBuf,
        /// Last lines of the log.
        tail: String,
    },
    /// A process was not ready in time.
    #[error("{name} was not ready within {} s: {why}; see {log}", READY_DEADLINE.as_secs())]
    NotReady {
        /// Name of the process.
        name: String,
        /// Result of the last readiness probe.
        why: String,
        /// Path of its log.
        log: PathBuf,
    },
    /// An actor of a process keeps failing, so waiting would not help.
    #[error("{name} cannot get ready; its log {log} says:\n{cause}")]
    Failing {
        /// Name of the process.
        name: String,
        /// The line of the log that names the cause.
        cause: String,
        /// Path of its log.
        log: PathBuf,
    },
    /// The hub's API did not create a join token.
    #[error("the hub did not make a join token: {0}")]
    Api(String),
    /// No free port.
    #[error("no free port on loopback: {0}")]
    Port(io::Error),
}

/// An agent of the fleet.
#[derive(Debug)]
pub struct LocalAgent {
    /// Name of the agent's cluster.
    pub cluster: String,
    /// Name of the node within the cluster.
    pub name: String,
    /// State folder.
    pub state: PathBuf,
    ports: AgentPorts,
    // The address on which the agent listens.
    host: IpAddr,
    // A command that the agent is started through, such as `ip netns exec NAME`. Empty for none.
    launcher: Vec<OsString>,
    /// Extra arguments for this agent only.
    arguments: Vec<OsString>,
    /// Usual options that this agent does not get.
    omitted_options: Vec<&'static str>,
    process: Option<Process>,
}

impl LocalAgent {
    /// Returns the process id while the agent runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.child.id())
    }

    /// Returns the address that serves /readyz and /metrics.
    #[must_use]
    pub fn http(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.ports.http)
    }

    /// Returns the address of the API.
    #[must_use]
    pub fn api(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.ports.api)
    }

    /// Returns the QUIC address.
    #[must_use]
    pub fn udp(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.ports.udp)
    }

    /// Returns the name as `CLUSTER/NODE`.
    #[must_use]
    pub fn full_name(&self) -> String {
        format!("{}/{}", self.cluster, self.name)
    }
}

/// A process that has exited or was killed.
#[derive(Debug, Clone)]
pub struct ExitedProcess {
    /// Index of the agent, or `None` for the hub.
    pub agent: Option<usize>,
    /// Display name.
    pub name: String,
    /// Exit status.
    pub status: ExitStatus,
}

/// A hub and agents that run as child processes. Dropping the fleet stops them.
#[derive(Debug)]
pub struct LocalFleet {
    options: LocalOptions,
    hub_ports: HubPorts,
    hub_host: IpAddr,
    // A command that the hub is started through. Empty for none.
    hub_launcher: Vec<OsString>,
    hub: Option<Process>,
    agents: Vec<LocalAgent>,
    // Locked while the fleet exists, so that no second fleet uses the folder.
    _lock: File,
}

impl LocalFleet {
    /// Creates the folder and chooses addresses. No process is started yet.
    ///
    /// # Errors
    /// [`LocalError`].
    pub fn prepare(options: LocalOptions) -> Result<Self, LocalError> {
        let logs = options.state.join("logs");
        std::fs::create_dir_all(&logs).map_err(file(&logs, "make the folder"))?;
        let lock_path = options.state.join("lock");
        let lock = File::create(&lock_path).map_err(file(&lock_path, "create"))?;
        rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| LocalError::InUse(options.state.clone()))?;
        let ports_path = options.state.join("ports.json");
        // Reuse the ports of the last start if they are still free.
        let saved: Ports = std::fs::read(&ports_path)
            .ok()
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default();
        let hub_ports = saved.hub.filter(HubPorts::are_free).map_or_else(HubPorts::choose, Ok)?;
        let mut agents = Vec::new();
        for cluster in 1..=options.clusters {
            for node in 1..=options.nodes {
                let saved_ports = saved.agents.get(agents.len()).copied().filter(AgentPorts::are_free);
                let (cluster, name) = (format!("edge-{cluster}"), format!("node-{node}"));
                agents.push(LocalAgent {
                    state: options.state.join("agents").join(format!("{cluster}-{name}")),
                    cluster,
                    name,
                    ports: saved_ports.map_or_else(AgentPorts::choose, Ok)?,
                    host: IpAddr::V4(Ipv4Addr::LOCALHOST),
                    launcher: Vec::new(),
                    arguments: Vec::new(),
                    omitted_options: Vec::new(),
                    process: None,
                });
            }
        }
        let ports = Ports { hub: Some(hub_ports), agents: agents.iter().map(|agent| agent.ports).collect() };
        let text = serde_json::to_vec_pretty(&ports).unwrap_or_default();
        std::fs::write(&ports_path, text).map_err(file(&ports_path, "write"))?;
        let hub_host = IpAddr::V4(Ipv4Addr::LOCALHOST);
        Ok(Self { options, hub_ports, hub_host, hub_launcher: Vec::new(), hub: None, agents, _lock: lock })
    }

    /// Makes all members listen on another local address instead of loopback. Call before starting any
    /// process.
    pub fn set_host(&mut self, host: IpAddr) {
        self.hub_host = host;
        self.agents.iter_mut().for_each(|agent| agent.host = host);
    }

    /// Makes the agents of a cluster run pods on the Kubernetes nodes with the same names. Call for each
    /// cluster, before starting any process.
    pub fn run_pods(&mut self, cluster: &str, kubeconfig: &Path) {
        self.options.runtime = RuntimeKind::Kubernetes;
        for agent in self.agents.iter_mut().filter(|agent| agent.cluster == cluster) {
            agent.arguments = vec!["--kubeconfig".into(), kubeconfig.into()];
        }
    }

    /// Has all agents look for sources in folders of their own, which [`PlayedNode`] fills. Call before starting any
    /// agent, and after [`Self::run_pods`].
    ///
    /// # Errors
    /// [`LocalError::File`].
    pub fn play_sources(&mut self) -> Result<(), LocalError> {
        for agent in &mut self.agents {
            let options = PlayedNode::prepare(&agent.state).map_err(file(&agent.state, "prepare"))?;
            agent.arguments.extend(options);
        }
        Ok(())
    }

    /// Adds arguments for one agent. Call before starting the agent.
    pub fn add_agent_args(&mut self, index: usize, arguments: impl IntoIterator<Item: Into<OsString>>) {
        self.agents[index].arguments.extend(arguments.into_iter().map(Into::into));
    }

    /// Leaves out one of the options that every local agent gets, from this agent's next start on.
    pub fn omit_agent_option(&mut self, index: usize, option: &'static str) {
        self.agents[index].omitted_options.push(option);
    }

    /// Adds an argument for the hub. Call before starting the hub.
    pub fn add_hub_arg(&mut self, argument: OsString) {
        self.options.hub_args.push(argument);
    }

    /// Sets a launcher for the hub. It must exec the hub, not fork it.
    pub fn set_hub_launcher(&mut self, launcher: Vec<OsString>) {
        self.hub_launcher = launcher;
    }

    /// Sets a launcher for one agent, such as `ip netns exec NAME`, and the agent's address `host` in that
    /// environment. The launcher must exec the agent, not fork it.
    pub fn set_agent_launcher(&mut self, index: usize, launcher: Vec<OsString>, host: IpAddr) {
        (self.agents[index].launcher, self.agents[index].host) = (launcher, host);
    }

    /// Starts the hub and the agents, and waits until all are ready. Returns the time taken.
    ///
    /// # Errors
    /// [`LocalError`]. Processes that were already started are stopped when the fleet is dropped.
    pub fn start(&mut self) -> Result<Duration, LocalError> {
        let began = Instant::now();
        self.start_hub()?;
        self.await_hub(GivenUp::Fails)?;
        for index in 0..self.agents.len() {
            self.start_agent(index)?;
        }
        for index in 0..self.agents.len() {
            self.await_agent(index, GivenUp::Fails)?;
        }
        Ok(began.elapsed())
    }

    /// Starts the hub. Does not wait.
    ///
    /// # Errors
    /// [`LocalError`].
    pub fn start_hub(&mut self) -> Result<(), LocalError> {
        let ports = self.hub_ports;
        // Certificates last 90 days.
        let mut arguments: Vec<OsString> =
            ["hub", "--name", "hub", "--certificate-hours", "2160"].map(Into::into).into();
        for (flag, port) in [("--listen", ports.udp), ("--api", ports.api), ("--http", ports.http)] {
            arguments.extend([flag.into(), SocketAddr::new(self.hub_host, port).to_string().into()]);
        }
        arguments.extend(["--state".into(), self.options.state.join("hub").into()]);
        if self.options.faults {
            arguments.push("--faults".into());
        }
        arguments.extend(self.options.hub_args.iter().cloned());
        self.hub = Some(self.spawn("hub", &self.hub_launcher, &arguments, None)?);
        Ok(())
    }

    /// Waits until the hub is ready.
    ///
    /// # Errors
    /// [`LocalError`].
    pub fn wait_hub(&mut self) -> Result<(), LocalError> {
        self.await_hub(GivenUp::Waits)
    }

    fn await_hub(&mut self, given_up: GivenUp) -> Result<(), LocalError> {
        let log = self.log_path("hub");
        let http = self.hub_http();
        wait_ready("hub", http, &log, self.hub.as_mut(), given_up)
    }

    /// Starts one agent, with a join token if it has no certificate yet. Does not wait.
    ///
    /// # Errors
    /// [`LocalError`].
    pub fn start_agent(&mut self, index: usize) -> Result<(), LocalError> {
        let agent = &self.agents[index];
        // `member.pem` is the agent's certificate.
        let token = if agent.state.join("member.pem").exists() {
            None
        } else {
            Some(self.join_token(&agent.cluster, self.is_founder(index))?)
        };
        let mut arguments: Vec<OsString> = Vec::new();
        let in_cloud = is_cloud(&agent.cluster, self.options.clusters);
        let pairs: [(&str, OsString); 16] = [
            ("--api", agent.api().to_string().into()),
            ("--state", agent.state.clone().into()),
            ("--name", agent.name.clone().into()),
            ("--listen", agent.udp().to_string().into()),
            ("--http", agent.http().to_string().into()),
            ("--hub", self.hub_udp().to_string().into()),
            (
                "--runtime",
                match self.options.runtime {
                    RuntimeKind::Simulated => "simulated".into(),
                    RuntimeKind::Process => "process".into(),
                    RuntimeKind::Containers => "containers".into(),
                    RuntimeKind::Kubernetes => "kubernetes".into(),
                },
            ),
            ("--cpu", "4".into()),
            ("--memory", "4Gi".into()),
            ("--power-watts", power_of(index, in_cloud).into()),
            // RAPL is the CPU's energy counter. All agents would read the same one of this machine.
            ("--rapl", "none".into()),
            // In an edge cluster, the first node represents a machine in a locked room.
            ("--security", if in_cloud || agent.name == "node-1" { "High" } else { "Good" }.into()),
            ("--compliance", if in_cloud { "Medium" } else { "High" }.into()),
            ("--cost", if in_cloud { "0.02" } else { "0.08" }.into()),
            ("--link", "1G".into()),
            ("--uplink", if in_cloud { "1G" } else { "100M" }.into()),
        ];
        arguments.push("agent".into());
        // An agent's own arguments replace these, except that hubs add up.
        let is_replaced = |flag: &str| flag != "--hub" && agent.arguments.iter().any(|own| own == flag);
        let is_wanted = |flag: &str| !is_replaced(flag) && !agent.omitted_options.contains(&flag);
        for (flag, value) in pairs.into_iter().filter(|(flag, _)| is_wanted(flag)) {
            arguments.extend([flag.into(), value]);
        }
        for label in cluster_labels(&agent.cluster, in_cloud) {
            arguments.extend(["--cluster-label".into(), label.into()]);
        }
        let has_labels = !agent.omitted_options.contains(&"--label");
        for label in node_labels(&agent.cluster, &agent.name, in_cloud).into_iter().filter(|_| has_labels) {
            arguments.extend(["--label".into(), label.into()]);
        }
        arguments.extend(Some("--stop-workloads-on-exit").filter(|flag| is_wanted(flag)).map(Into::into));
        if self.options.faults {
            arguments.push("--faults".into());
        }
        arguments.extend(self.options.agent_args.iter().chain(&agent.arguments).cloned());
        let name = format!("{}-{}", agent.cluster, agent.name);
        let process = self.spawn(&name, &agent.launcher, &arguments, token)?;
        self.agents[index].process = Some(process);
        Ok(())
    }

    /// Waits until an agent is ready.
    ///
    /// # Errors
    /// [`LocalError`].
    pub fn wait_agent(&mut self, index: usize) -> Result<(), LocalError> {
        self.await_agent(index, GivenUp::Waits)
    }

    fn await_agent(&mut self, index: usize, given_up: GivenUp) -> Result<(), LocalError> {
        let agent = &mut self.agents[index];
        let name = format!("{}-{}", agent.cluster, agent.name);
        let log = self.options.state.join("logs").join(format!("{name}.log"));
        wait_ready(&name, agent.http(), &log, agent.process.as_mut(), given_up)
    }

    /// Returns `true` if the agent founds its cluster's electorate: it is the cluster's first agent, and no
    /// agent of the cluster has a certificate (`member.pem`) yet.
    fn is_founder(&self, index: usize) -> bool {
        let cluster = &self.agents[index].cluster;
        let mut cluster_agents =
            self.agents.iter().enumerate().filter(|(_, agent)| agent.cluster == *cluster);
        let first = cluster_agents.clone().next().map(|(first, _)| first);
        first == Some(index) && !cluster_agents.any(|(_, agent)| agent.state.join("member.pem").exists())
    }

    /// Asks the hub for a join token. With `founds`, the token lets its node found the cluster's electorate.
    fn join_token(&self, cluster: &str, founds: bool) -> Result<String, LocalError> {
        let access = self.access()?;
        let context = Context {
            name: "dev".into(),
            server: access.server,
            ca: access.ca,
            token: access.token,
            members: Vec::new(),
        };
        let client = Client::new(&context).map_err(|e| LocalError::Api(e.to_text()))?;
        let cluster = cluster.parse().map_err(|e| LocalError::Api(format!("{e}")))?;
        let scope = codeco_protocol::ids::Role::Node(cluster);
        let request = TokenRequest { scope, ttl_seconds: 300, founds, members: None };
        client.create_token(&request).map(|created| created.token).map_err(|e| LocalError::Api(e.to_text()))
    }

    /// Returns the administrator's API credentials.
    ///
    /// # Errors
    /// [`LocalError::File`] before the hub has first run.
    pub fn access(&self) -> Result<AdminAccess, LocalError> {
        let path = self.options.state.join("hub").join(ADMIN_FILE);
        let bytes = std::fs::read(&path).map_err(file(&path, "read"))?;
        serde_json::from_slice(&bytes).map_err(|e| file(&path, "understand")(io::Error::other(e)))
    }

    /// Starts `codeco` with `arguments`, through `launcher` if it is not empty. `token` is a join token.
    fn spawn(
        &self,
        name: &str,
        launcher: &[OsString],
        arguments: &[OsString],
        token: Option<String>,
    ) -> Result<Process, LocalError> {
        let log_path = self.log_path(name);
        if std::fs::metadata(&log_path).is_ok_and(|metadata| metadata.len() > LOG_MAX) {
            let old = log_path.with_extension("log.old");
            std::fs::rename(&log_path, &old).map_err(file(&log_path, "rename the old log"))?;
        }
        let log =
            File::options().create(true).append(true).open(&log_path).map_err(file(&log_path, "open"))?;
        let command_line: Vec<&OsString> = launcher.iter().chain(&self.options.program).collect();
        let (program, leading_args) = command_line
            .split_first()
            .ok_or_else(|| file(Path::new("codeco"), "start")(io::Error::other("no program was given")))?;
        let mut command = Command::new(program);
        command
            .args(leading_args)
            .args(arguments)
            .env("CODECO_EXIT_WITH_STDIN", "true")
            // As in the images; see `deploy/images/Containerfile`.
            .env("MALLOC_ARENA_MAX", "1")
            .env_remove("CODECO_JOIN")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            // A separate process group keeps Ctrl-C from the children, so that this process can stop them in
            // order.
            .process_group(0);
        if let Some(token) = token {
            command.env("CODECO_JOIN", token);
        }
        let mut child = command.spawn().map_err(file(Path::new(program), "start"))?;
        let stdin_pipe = child.stdin.take();
        Ok(Process { child, _alive: stdin_pipe })
    }

    /// The agents.
    #[must_use]
    pub fn agents(&self) -> &[LocalAgent] {
        &self.agents
    }

    /// Returns the agents' API URLs: the first node of every cluster, then the second of every cluster, and
    /// so on.
    #[must_use]
    pub fn apis(&self) -> Vec<String> {
        let mut agents: Vec<&LocalAgent> = self.agents.iter().collect();
        agents.sort_by(|a, b| (&a.name, &a.cluster).cmp(&(&b.name, &b.cluster)));
        agents.into_iter().map(|agent| format!("https://{}", agent.api())).collect()
    }

    /// Process id of the hub while it runs.
    #[must_use]
    pub fn hub_pid(&self) -> Option<u32> {
        self.hub.as_ref().map(|process| process.child.id())
    }

    /// Returns the hub's address for /readyz and /metrics.
    #[must_use]
    pub fn hub_http(&self) -> SocketAddr {
        SocketAddr::new(self.hub_host, self.hub_ports.http)
    }

    /// Returns the hub's QUIC address.
    #[must_use]
    pub fn hub_udp(&self) -> SocketAddr {
        SocketAddr::new(self.hub_host, self.hub_ports.udp)
    }

    /// Returns the hub's state folder.
    #[must_use]
    pub fn hub_state(&self) -> PathBuf {
        self.options.state.join("hub")
    }

    /// Returns the log path of a process; `name` is `hub` or `CLUSTER-NODE`.
    #[must_use]
    pub fn log_path(&self, name: &str) -> PathBuf {
        self.options.state.join("logs").join(format!("{name}.log"))
    }

    /// Kills an agent (or the hub, for `None`) with SIGKILL, as in a crash, and waits for it to exit.
    pub fn kill(&mut self, agent: Option<usize>) {
        let process = match agent {
            Some(index) => self.agents[index].process.take(),
            None => self.hub.take(),
        };
        if let Some(mut process) = process {
            // The process may already have exited.
            let _ = process.child.kill();
            let _ = process.child.wait();
        }
    }

    /// Kills the hub with SIGKILL, and waits for it to exit.
    pub fn kill_hub(&mut self) {
        self.kill(None);
    }

    /// Kills the agent with this index with SIGKILL, and waits for it to exit.
    pub fn kill_agent(&mut self, agent: usize) {
        self.kill(Some(agent));
    }

    /// Returns the processes that have exited since the last call, except those stopped through this fleet.
    pub fn reap(&mut self) -> Vec<ExitedProcess> {
        let mut died = Vec::new();
        if let Some(status) = try_reap(&mut self.hub) {
            died.push(ExitedProcess { agent: None, name: "hub".into(), status });
        }
        for (index, agent) in self.agents.iter_mut().enumerate() {
            if let Some(status) = try_reap(&mut agent.process) {
                died.push(ExitedProcess { agent: Some(index), name: agent.full_name(), status });
            }
        }
        died
    }

    /// Stops the guards of agents that died, and with them the `autonomous` replicas that they still run.
    /// Adds the guards that fail to stop to `killed`.
    fn stop_guards(&self, killed: &mut Vec<String>) {
        if !matches!(self.options.runtime, RuntimeKind::Process | RuntimeKind::Containers) {
            return;
        }
        // Use a separate thread: the caller may be inside an async runtime, and runtimes cannot be nested.
        let still_running = std::thread::scope(|scope| {
            let stopper = scope.spawn(|| {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
                let folders = self.agents.iter().map(|agent| (agent, agent.state.join("guard")));
                let failed = folders.filter(|(_, folder)| {
                    let stopping = stop_guard(folder, STOP_DEADLINE);
                    runtime.block_on(stopping).is_err()
                });
                Some(failed.map(|(agent, _)| format!("guard of {}", agent.full_name())).collect::<Vec<_>>())
            });
            stopper.join().ok().flatten()
        });
        // `None` means that the thread failed, so any guard may still run.
        killed.extend(still_running.unwrap_or_else(|| vec!["guards".into()]));
    }

    /// Stops the agents and then the hub gracefully, and kills any process that does not exit in time.
    /// Returns the names of the killed processes, and of guards that are still stopping their replicas.
    pub fn stop(&mut self) -> Vec<String> {
        let mut killed = Vec::new();
        let mut agents: Vec<(String, Process)> = self
            .agents
            .iter_mut()
            .filter_map(|agent| Some((agent.full_name(), agent.process.take()?)))
            .collect();
        stop_all(&mut agents, &mut killed);
        self.stop_guards(&mut killed);
        let mut hub: Vec<(String, Process)> =
            self.hub.take().into_iter().map(|hub| ("hub".to_owned(), hub)).collect();
        stop_all(&mut hub, &mut killed);
        killed
    }
}

impl Drop for LocalFleet {
    fn drop(&mut self) {
        self.stop();
    }
}

/// With three or more clusters, the last one represents a cloud: cheap, power-hungry, less compliant and in
/// another region.
fn is_cloud(cluster: &str, clusters: u32) -> bool {
    clusters >= 3 && cluster == format!("edge-{clusters}")
}

/// Returns `IDLE,PEAK` power in watts, for `--power-watts`. Edge nodes cycle through three sizes: 30 to 120,
/// 40 to 160 and 50 to 200.
fn power_of(index: usize, cloud: bool) -> String {
    if cloud { "100,400".into() } else { format!("{},{}", 30 + 10 * (index % 3), 120 + 40 * (index % 3)) }
}

fn cluster_labels(cluster: &str, cloud: bool) -> [String; 3] {
    let region = if cloud { "eu-cloud" } else { "eu-edge" };
    [
        format!("site={cluster}"),
        format!("tier={}", if cloud { "cloud" } else { "edge" }),
        format!("topology.kubernetes.io/region={region}"),
    ]
}

/// Returns a node's labels. Nodes are numbered along a road, and each edge node covers one stretch with a
/// camera.
fn node_labels(cluster: &str, node: &str, cloud: bool) -> Vec<String> {
    let number = node.rsplit('-').next().unwrap_or_default();
    let mut labels = vec![format!("topology.kubernetes.io/zone={cluster}-{number}")];
    if !cloud {
        labels.push(format!("codeco.he-codeco.eu/position=stretch-{number}"));
        labels.push("camera=true".to_owned());
    }
    labels
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Returns a `map_err` adapter that turns an I/O error into "`path`: cannot `action`: …".
pub(crate) fn file<'a>(path: &'a Path, action: &'static str) -> impl FnOnce(io::Error) -> LocalError + 'a {
    move |source| LocalError::File { path: path.to_owned(), action, source }
}
