//! A fleet under test, driven through the `codeco` command and the API as a user would.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use codeco_console::local::{Api, EXAMPLE_CLASSES, LocalFleet, LocalOptions, RuntimeKind, plug_examples};
use codeco_protocol::api::{AppView, ClusterView, NodeView, PlanView, ReplicaView, SourceStatus, SourceView};
use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::accounts::{audit, mismatches};
use crate::story::is_story;
use crate::{FleetJournals, Lease, TestError, host, processes_mentioning, until, workloads};

/// Environment variable with the path of the program under test.
pub(crate) const PROGRAM_VARIABLE: &str = "CODECO_PROGRAM";
/// Lines shown from the end of each log on failure.
const LOG_LINES: usize = 12;

/// The command under test: `CODECO_PROGRAM`, or the one that was built with the stories.
///
/// # Panics
/// Outside of a story.
#[must_use]
pub fn program() -> &'static str {
    static PROGRAM: OnceLock<String> = OnceLock::new();
    PROGRAM.get_or_init(|| std::env::var(PROGRAM_VARIABLE).expect("the program under test"))
}

/// Size and lease length of a test fleet.
#[derive(Debug, Clone, Copy)]
pub struct FleetShape {
    /// Number of clusters.
    pub clusters: u32,
    /// Number of nodes per cluster.
    pub nodes: u32,
    /// Length of node leases.
    pub lease: Lease,
}

/// A hub and agents as separate processes, with the runtime `process`. Dropping it ends them and all their
/// workloads.
#[derive(Debug)]
pub struct Fleet {
    /// The processes.
    pub local: LocalFleet,
    api: Api,
    contexts: PathBuf,
    state: PathBuf,
    lease: Duration,
    _folder: TempDir,
}

impl Fleet {
    /// Starts a fleet of [`program`], and waits until all members are ready.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start(shape: FleetShape) -> Result<Self, TestError> {
        Self::start_with(shape, false)
    }

    /// Like `start`, with fault injection enabled if `faults` is set.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_with(shape: FleetShape, faults: bool) -> Result<Self, TestError> {
        Self::start_placed(shape, faults, |_| {})
    }

    /// Like `start_with`, but `place` may move members off their default loopback address before they start.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn start_placed(
        shape: FleetShape,
        faults: bool,
        place: impl FnOnce(&mut LocalFleet),
    ) -> Result<Self, TestError> {
        let folder = folder("codeco-test-").map_err(TestError::file(Path::new("temporary folder")))?;
        let state = folder.path().join("state");
        let options = LocalOptions {
            program: vec![program().into()],
            state: state.clone(),
            clusters: shape.clusters,
            nodes: shape.nodes,
            runtime: RuntimeKind::Process,
            faults,
            agent_args: Vec::new(),
            hub_args: Vec::new(),
        };
        let mut local = LocalFleet::prepare(options)?;
        local.set_host(host());
        place(&mut local);
        let began = Instant::now();
        local.start_hub()?;
        local.wait_hub()?;
        // The hub's startup time serves as a measure of the machine's speed.
        let lease = shape.lease.scaled(began.elapsed());
        println!("hub ready after {:?}: leases of {lease:?}", began.elapsed());
        for agent in 0..local.agents().len() {
            local.add_agent_args(agent, ["--lease-ms".to_owned(), lease.as_millis().to_string()]);
            local.start_agent(agent)?;
        }
        for agent in 0..local.agents().len() {
            local.wait_agent(agent)?;
        }
        let mut fleet = Self {
            api: api(&local)?,
            lease,
            local,
            contexts: folder.path().join("contexts.yaml"),
            state,
            _folder: folder,
        };
        fleet.write_context()?;
        fleet.wait_voters(shape)?;
        Ok(fleet)
    }

    /// Waits until every cluster has the full number of voters for its size. Until then it need not survive
    /// the loss of a voter.
    fn wait_voters(&self, shape: FleetShape) -> Result<(), TestError> {
        // Clusters of one or two nodes have one voter, those of three to eight have three, and larger ones
        // five.
        let wanted = match shape.nodes {
            0..3 => 1,
            3..9 => 3,
            _ => 5,
        };
        self.until(&format!("every cluster has {wanted} voters"), |fleet| {
            let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|e| e.to_string())?;
            let voters = |cluster: &ClusterView| cluster.electorate.as_ref().map_or(0, |e| e.voters.len());
            let complete = clusters.iter().filter(|cluster| voters(cluster) == wanted).count();
            let counts: Vec<usize> = clusters.iter().map(voters).collect();
            if u32::try_from(complete) == Ok(shape.clusters) { Ok(()) } else { Err(format!("{counts:?}")) }
        })
    }

    /// Points the command and the API client at the fleet, with the hub's current credentials: the hub first,
    /// then all agents.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn write_context(&mut self) -> Result<(), TestError> {
        let access = self.local.access()?;
        self.api = api(&self.local)?;
        let context = serde_json::json!({
            "current": "test",
            "contexts": [{"name": "test", "server": access.server, "ca": access.ca, "token": access.token,
                          "members": self.local.apis()}],
        });
        codeco_transport::identity::write_private(&self.contexts, context.to_string().as_bytes()).map_err(
            |e| TestError::Command { command: "(writing the file of contexts)".into(), said: e.to_string() },
        )
    }

    /// Length of node leases in this fleet.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// The fleet's state folder.
    #[must_use]
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// The file of contexts through which `codeco` reaches the fleet.
    #[must_use]
    pub fn contexts(&self) -> &Path {
        &self.contexts
    }

    /// Builds a `codeco` command without starting it.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(arguments).env("CODECO_CONFIG", &self.contexts).env_remove("CODECO_CONTEXT");
        command
    }

    /// Runs `codeco` and returns its standard output.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn codeco(&self, arguments: &[&str]) -> Result<String, TestError> {
        let failed = |said| TestError::Command { command: arguments.join(" "), said };
        let output =
            self.command(arguments).stdin(Stdio::null()).output().map_err(|e| failed(e.to_string()))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(failed(format!("{}: {said}", output.status)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Runs `codeco` and returns its output, whatever its exit code is.
    ///
    /// # Errors
    /// [`TestError::Command`] if it cannot be started.
    pub fn output_of(&self, arguments: &[&str]) -> Result<String, TestError> {
        let output = self.command(arguments).stdin(Stdio::null()).output();
        let output =
            output.map_err(|e| TestError::Command { command: arguments.join(" "), said: e.to_string() })?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts `codeco` without waiting for it.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn spawn_codeco(&self, arguments: &[&str]) -> Result<Child, TestError> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command.spawn().map_err(|e| TestError::Command { command: arguments.join(" "), said: e.to_string() })
    }

    /// Runs `codeco` as a user who can reach only that agent.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn codeco_at(&self, agent: usize, arguments: &[&str]) -> Result<String, TestError> {
        let api = format!("https://{}", self.local.agents()[agent].api());
        // No hub answers there, so the command falls back to the agent.
        let no_hub = crate::ClosedPort::bind();
        self.codeco_via(&no_hub.url, &[api], arguments)
    }

    /// Runs `codeco` as a user who can reach only the hub, so that no other member answers in its place.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn codeco_at_hub(&self, arguments: &[&str]) -> Result<String, TestError> {
        self.codeco_via(&self.local.access()?.server, &[], arguments)
    }

    /// Runs `codeco` with a context that knows only `server` and `members`.
    fn codeco_via(&self, server: &str, members: &[String], arguments: &[&str]) -> Result<String, TestError> {
        let access = self.local.access()?;
        let context = serde_json::json!({
            "current": "test",
            "contexts": [{"name": "test", "server": server, "ca": access.ca, "token": access.token,
                          "members": members}],
        });
        let failed = |said| TestError::Command { command: arguments.join(" "), said };
        let path = self.contexts.with_file_name("at.yaml");
        codeco_transport::identity::write_private(&path, context.to_string().as_bytes())
            .map_err(|e| failed(e.to_string()))?;
        let mut command = self.command(arguments);
        let output = command.env("CODECO_CONFIG", &path).stdin(Stdio::null()).output();
        let output = output.map_err(|e| failed(e.to_string()))?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(failed(format!("{}: {stderr}", output.status)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Lists the objects of `get KIND` directly from the API, without starting a process.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn get<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, TestError> {
        self.api.list(kind).map_err(|said| TestError::Command { command: format!("get {kind}"), said })
    }

    /// Lists the applications.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn apps(&self) -> Result<Vec<AppView>, TestError> {
        self.get("apps")
    }

    /// Lists the replicas.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn replicas(&self) -> Result<Vec<ReplicaView>, TestError> {
        self.get("replicas")
    }

    /// Returns the ready replicas, once the process id of each is known. A lead may report a replica as ready
    /// before the node's own report has arrived.
    ///
    /// # Errors
    /// [`TestError::Timeout`].
    pub fn running(&self) -> Result<Vec<ReplicaView>, TestError> {
        self.until("every ready replica's process is known", |fleet| {
            let mut replicas = fleet.replicas().map_err(|e| e.to_string())?;
            replicas.retain(|replica| replica.ready);
            let has_all_pids = replicas.iter().all(|replica| replica.pid.is_some());
            if has_all_pids { Ok(replicas) } else { Err(format!("{replicas:#?}")) }
        })
    }

    /// Returns the plan for the single application in `file`, retrying until every cluster has bid in time.
    ///
    /// # Errors
    /// [`TestError::Timeout`].
    pub fn plan(&self, file: &str) -> Result<PlanView, TestError> {
        self.until("a plan with all bids", |fleet| {
            let text = fleet.codeco(&["plan", "-f", file, "-o", "json"]).map_err(|e| e.to_string())?;
            let mut plans: Vec<PlanView> = serde_json::from_str(&text).map_err(|e| format!("{e}: {text}"))?;
            // The output must hold exactly one plan.
            let plan = plans.pop().filter(|_| plans.is_empty()).ok_or("not one plan")?;
            let has_late_bid = plan.warnings.iter().any(|warning| warning.contains("did not answer in time"));
            if has_late_bid { Err(text) } else { Ok(plan) }
        })
    }

    /// Lists the nodes.
    ///
    /// # Errors
    /// [`TestError::Command`].
    pub fn nodes(&self) -> Result<Vec<NodeView>, TestError> {
        self.get("nodes")
    }

    /// Writes a manifest into a file for `apply -f`.
    ///
    /// # Errors
    /// [`TestError::File`].
    pub fn write_manifest(&self, name: &str, text: &str) -> Result<String, TestError> {
        let path = self.state.join(format!("{name}.yaml"));
        fs::write(&path, text).map_err(TestError::file(&path))?;
        Ok(path.display().to_string())
    }

    /// Applies the classes of the examples, plugs in their sources, and waits until all are fresh. The agents must
    /// play sources.
    ///
    /// # Errors
    /// [`TestError`].
    pub fn play_examples(&self) -> Result<(), TestError> {
        self.codeco(&["apply", "-f", &self.write_manifest("classes", EXAMPLE_CLASSES.1)?])?;
        let count = plug_examples(&self.state).map_err(TestError::file(&self.state))?;
        self.until("the sources of the examples are fresh", |fleet| {
            let sources: Vec<SourceView> = fleet.get("sources").map_err(|e| e.to_string())?;
            let fresh = sources.iter().filter(|source| source.state == SourceStatus::Fresh).count();
            if fresh == count { Ok(()) } else { Err(format!("{sources:#?}")) }
        })
    }

    /// Polls until the closure returns `Ok`.
    ///
    /// # Errors
    /// [`TestError::Timeout`], with the tail of every log.
    pub fn until<T>(
        &self,
        what: &str,
        mut poll: impl FnMut(&Self) -> Result<T, String>,
    ) -> Result<T, TestError> {
        until(what, || poll(self)).map_err(|error| match error {
            TestError::Timeout { what, seconds, last, .. } => {
                TestError::Timeout { what, seconds, last, logs: self.logs() }
            }
            other => other,
        })
    }

    /// Waits until the fleet has settled with exactly the `wanted` applications (name and replica count), and
    /// its journals match its processes.
    ///
    /// # Errors
    /// [`TestError::Timeout`] with the remaining mismatches; [`TestError::Accounts`] if a safety invariant is
    /// violated.
    pub fn settle(&self, wanted: &[(String, u32)]) -> Result<FleetJournals, TestError> {
        self.until("every application is ready", |fleet| {
            let apps = fleet.apps().map_err(|e| e.to_string())?;
            let mut ready: Vec<(String, u32)> = apps
                .iter()
                .map(|app| (app.name.to_string(), app.replicas_ready.min(app.replicas_wanted)))
                .collect();
            ready.sort();
            let settled = ready == wanted && apps.iter().all(|a| a.generation == a.observed_generation);
            if settled { Ok(()) } else { Err(format!("{ready:?} ready, expected {wanted:?}")) }
        })?;
        // The outer `Err` means "poll again". The inner one is a safety violation, which ends the wait at
        // once.
        // The accounts balance if journals and processes correspond one to one.
        self.until("the accounts balance", |fleet| {
            let (journals, violations) = audit(fleet.state()).map_err(|e| e.to_string())?;
            if let Err(error) = TestError::from_violations(violations) {
                return Ok(Err(error));
            }
            let processes = workloads(|guard_id| journals.node_of(guard_id).is_some());
            let remaining = mismatches(&journals, &processes);
            if remaining.is_empty() { Ok(Ok(journals)) } else { Err(remaining.join("\n  ")) }
        })?
    }

    /// The tail of every log.
    #[must_use]
    pub fn logs(&self) -> String {
        let folder = self.state.join("logs");
        let mut text = String::new();
        // The two `flatten` calls skip an unreadable folder and unreadable entries.
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let log = fs::read(entry.path()).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let skip = log.lines().count().saturating_sub(LOG_LINES);
            let tail: Vec<&str> = log.lines().skip(skip).collect();
            text.push_str(&format!("--- {}\n{}\n", entry.file_name().to_string_lossy(), tail.join("\n")));
        }
        text
    }

    /// Process ids of this fleet's guards.
    #[must_use]
    pub fn guards(&self) -> Vec<u32> {
        let agents = self.state.join("agents").display().to_string();
        let is_guard = |line: &str| line.contains("/guard ");
        processes_mentioning(&agents)
            .into_iter()
            .filter(|(_, line)| is_guard(line))
            .map(|(pid, _)| pid)
            .collect()
    }

    /// Kills all guards. The kernel then kills their workloads.
    ///
    /// # Errors
    /// [`TestError::Timeout`].
    pub fn kill_guards(&self) -> Result<(), TestError> {
        let guards = self.guards();
        guards.iter().copied().for_each(kill);
        self.until("the guards are gone", |fleet| {
            // An agent that still runs starts a new guard at once.
            let left: Vec<u32> = fleet.guards().into_iter().filter(|pid| guards.contains(pid)).collect();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?} still run")) }
        })
    }

    /// Stops the fleet gracefully and returns any leftover processes of members, guards and workloads.
    ///
    /// # Errors
    /// [`TestError`]: the journals cannot be read.
    pub fn stop(&mut self) -> Result<Vec<String>, TestError> {
        let killed = self.local.stop();
        let journals = FleetJournals::read(&self.state)?;
        let mut leftovers: Vec<String> =
            killed.iter().map(|name| format!("{name} did not stop in time")).collect();
        leftovers.extend(
            processes_mentioning(&self.state.display().to_string()).into_iter().map(|(_, line)| line),
        );
        let workloads = workloads(|guard_id| journals.node_of(guard_id).is_some());
        leftovers.extend(workloads.into_iter().map(|process| format!("{process:?}")));
        Ok(leftovers)
    }
}

impl Drop for Fleet {
    /// Also kills guards and workloads, because a guard whose agent was killed keeps autonomous copies
    /// running.
    fn drop(&mut self) {
        self.local.stop();
        let guard_ids = FleetJournals::read(&self.state).map(|journals| {
            let guard_ids = journals.ledgers.into_values().map(|ledger| ledger.guard_id);
            guard_ids.collect::<Vec<_>>()
        });
        for pid in self.guards() {
            kill(pid);
        }
        for process in workloads(|guard_id| {
            guard_ids.as_ref().is_ok_and(|guard_ids| guard_ids.iter().any(|m| m == guard_id))
        }) {
            kill(process.pid);
        }
    }
}

fn api(local: &LocalFleet) -> Result<Api, TestError> {
    Api::new(&local.access()?, local.apis())
        .map_err(|said| TestError::Command { command: "(access to the API)".into(), said })
}

/// Creates a temporary folder for files and logs. Within a story it is not removed on drop: the runner
/// removes it, unless the story fails.
///
/// # Errors
/// If the folder cannot be created.
pub fn folder(prefix: &str) -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix(prefix).disable_cleanup(is_story()).tempdir()
}

/// Kills a process, which may already have exited.
pub(crate) fn kill(pid: u32) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, Signal::KILL);
    }
}
