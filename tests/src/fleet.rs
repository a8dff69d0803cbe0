//! A fleet under test, spoken to as people do.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use codeco_console::local::{Api, LocalFleet, LocalOptions, RuntimeKind};
use codeco_protocol::api::{AppView, ClusterView, NodeView, PlanView, ReplicaView};
use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::accounts::{audit, balance};
use crate::story::is_story;
use crate::{Books, Lease, Trouble, host, mentioning, until, workloads};

/// Names the program under test.
pub(crate) const PROGRAM_VARIABLE: &str = "CODECO_PROGRAM";
/// Lines of each log that a failure shows.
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

/// What fleet to run.
#[derive(Debug, Clone, Copy)]
pub struct Shape {
    /// Number of clusters.
    pub clusters: u32,
    /// Number of nodes in each.
    pub nodes: u32,
    /// Length of the leases of nodes.
    pub lease: Lease,
}

/// A hub and agents as processes of their own, with the runtime `process`. They and all they run end with this.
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
    /// [`Trouble`].
    pub fn start(shape: Shape) -> Result<Self, Trouble> {
        Self::start_with(shape, false)
    }

    /// The same, where `faults` may be injected.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn start_with(shape: Shape, faults: bool) -> Result<Self, Trouble> {
        Self::start_placed(shape, faults, |_| {})
    }

    /// The same, with members somewhere else than on an address of their own on loopback: `place` says where.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn start_placed(
        shape: Shape,
        faults: bool,
        place: impl FnOnce(&mut LocalFleet),
    ) -> Result<Self, Trouble> {
        let folder = folder("codeco-test-").map_err(Trouble::file(Path::new("temporary folder")))?;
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
        local.host_at(host());
        place(&mut local);
        let began = Instant::now();
        local.start_hub()?;
        local.wait_hub()?;
        let lease = shape.lease.at_pace(began.elapsed());
        println!("hub ready after {:?}: leases of {lease:?}", began.elapsed());
        for at in 0..local.agents().len() {
            local.tell_agent(at, ["--lease-ms".to_owned(), lease.as_millis().to_string()]);
            local.start_agent(at)?;
        }
        for at in 0..local.agents().len() {
            local.wait_agent(at)?;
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

    /// Waits until every cluster has all the voters that its size is worth: before that, the loss of one is more than
    /// it promises to bear.
    fn wait_voters(&self, shape: Shape) -> Result<(), Trouble> {
        let wanted = match shape.nodes {
            0..3 => 1,
            3..9 => 3,
            _ => 5,
        };
        self.until(&format!("every cluster has {wanted} voters"), |fleet| {
            let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|e| e.to_string())?;
            let voters = |cluster: &ClusterView| cluster.electorate.as_ref().map_or(0, |e| e.voters.len());
            let all = clusters.iter().filter(|cluster| voters(cluster) == wanted).count();
            let counts: Vec<usize> = clusters.iter().map(voters).collect();
            if u32::try_from(all) == Ok(shape.clusters) { Ok(()) } else { Err(format!("{counts:?}")) }
        })
    }

    /// Has the command and this program ask the fleet as its hub wants it now: the hub first, then all agents.
    ///
    /// # Errors
    /// [`Trouble`].
    pub fn write_context(&mut self) -> Result<(), Trouble> {
        let access = self.local.access()?;
        self.api = api(&self.local)?;
        let context = serde_json::json!({
            "current": "test",
            "contexts": [{"name": "test", "server": access.server, "ca": access.ca, "token": access.token,
                          "members": self.local.apis()}],
        });
        codeco_transport::identity::write_private(&self.contexts, context.to_string().as_bytes()).map_err(
            |e| Trouble::Command { command: "(writing the file of contexts)".into(), said: e.to_string() },
        )
    }

    /// Length of the leases of nodes here.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// The folder with everything.
    #[must_use]
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// The command with these arguments, not started yet.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(program());
        command.args(arguments).env("CODECO_CONFIG", &self.contexts).env_remove("CODECO_CONTEXT");
        command
    }

    /// Runs the command; returns what it prints.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn codeco(&self, arguments: &[&str]) -> Result<String, Trouble> {
        let failed = |said| Trouble::Command { command: arguments.join(" "), said };
        let output =
            self.command(arguments).stdin(Stdio::null()).output().map_err(|e| failed(e.to_string()))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(failed(format!("{}: {said}", output.status)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts the command and does not wait.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn begin(&self, arguments: &[&str]) -> Result<Child, Trouble> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command.spawn().map_err(|e| Trouble::Command { command: arguments.join(" "), said: e.to_string() })
    }

    /// Runs the command as somebody who reaches that agent alone.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn codeco_at(&self, agent: usize, arguments: &[&str]) -> Result<String, Trouble> {
        let api = format!("https://{}", self.local.agents()[agent].api());
        self.ask("https://127.0.0.1:9", &[api], arguments)
    }

    /// Runs the command as somebody who reaches the hub alone: no other member answers in its place.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn codeco_at_hub(&self, arguments: &[&str]) -> Result<String, Trouble> {
        self.ask(&self.local.access()?.server, &[], arguments)
    }

    fn ask(&self, server: &str, members: &[String], arguments: &[&str]) -> Result<String, Trouble> {
        let access = self.local.access()?;
        let context = serde_json::json!({
            "current": "test",
            "contexts": [{"name": "test", "server": server, "ca": access.ca, "token": access.token,
                          "members": members}],
        });
        let failed = |said| Trouble::Command { command: arguments.join(" "), said };
        let path = self.contexts.with_file_name("at.yaml");
        codeco_transport::identity::write_private(&path, context.to_string().as_bytes())
            .map_err(|e| failed(e.to_string()))?;
        let mut command = self.command(arguments);
        let output = command.env("CODECO_CONFIG", &path).stdin(Stdio::null()).output();
        let output = output.map_err(|e| failed(e.to_string()))?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(failed(format!("{}: {said}", output.status)));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The objects that `get KIND` lists, without starting a process for it.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn get<T: DeserializeOwned>(&self, kind: &str) -> Result<Vec<T>, Trouble> {
        self.api.list(kind).map_err(|said| Trouble::Command { command: format!("get {kind}"), said })
    }

    /// The applications.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn apps(&self) -> Result<Vec<AppView>, Trouble> {
        self.get("apps")
    }

    /// The replicas.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn replicas(&self) -> Result<Vec<ReplicaView>, Trouble> {
        self.get("replicas")
    }

    /// The ready replicas, once the process of each is known: a lead says that one is ready before its node's own word of
    /// it has come.
    ///
    /// # Errors
    /// [`Trouble::InVain`].
    pub fn running(&self) -> Result<Vec<ReplicaView>, Trouble> {
        self.until("every ready replica's process is known", |fleet| {
            let mut replicas = fleet.replicas().map_err(|e| e.to_string())?;
            replicas.retain(|replica| replica.ready);
            let known = replicas.iter().all(|replica| replica.pid.is_some());
            if known { Ok(replicas) } else { Err(format!("{replicas:#?}")) }
        })
    }

    /// What applying the one application in `file` would do, once every cluster that is asked has answered in time.
    ///
    /// # Errors
    /// [`Trouble::InVain`].
    pub fn plan(&self, file: &str) -> Result<PlanView, Trouble> {
        self.until("a plan with all bids", |fleet| {
            let text = fleet.codeco(&["plan", "-f", file, "-o", "json"]).map_err(|e| e.to_string())?;
            let mut plans: Vec<PlanView> = serde_json::from_str(&text).map_err(|e| format!("{e}: {text}"))?;
            let plan = plans.pop().filter(|_| plans.is_empty()).ok_or("not one plan")?;
            let late = plan.warnings.iter().any(|warning| warning.contains("did not bid in time"));
            if late { Err(text) } else { Ok(plan) }
        })
    }

    /// The nodes.
    ///
    /// # Errors
    /// [`Trouble::Command`].
    pub fn nodes(&self) -> Result<Vec<NodeView>, Trouble> {
        self.get("nodes")
    }

    /// Writes a manifest into a file for `apply -f`.
    ///
    /// # Errors
    /// [`Trouble::File`].
    pub fn write_manifest(&self, name: &str, text: &str) -> Result<String, Trouble> {
        let path = self.state.join(format!("{name}.yaml"));
        fs::write(&path, text).map_err(Trouble::file(&path))?;
        Ok(path.display().to_string())
    }

    /// Waits until `look` says so.
    ///
    /// # Errors
    /// [`Trouble::InVain`] with the ends of all logs.
    pub fn until<T>(
        &self,
        what: &str,
        mut look: impl FnMut(&Self) -> Result<T, String>,
    ) -> Result<T, Trouble> {
        until(what, || look(self)).map_err(|trouble| match trouble {
            Trouble::InVain { what, seconds, last, .. } => {
                Trouble::InVain { what, seconds, last, logs: self.logs() }
            }
            other => other,
        })
    }

    /// Waits until the fleet is at rest with exactly these applications, and its accounts balance: name and number of
    /// replicas of each.
    ///
    /// # Errors
    /// [`Trouble::InVain`], with what is still wrong; [`Trouble::Accounts`] for what must never be.
    pub fn settle(&self, wanted: &[(String, u32)]) -> Result<Books, Trouble> {
        self.until("every application is ready", |fleet| {
            let apps = fleet.apps().map_err(|e| e.to_string())?;
            let mut found: Vec<(String, u32)> = apps
                .iter()
                .map(|app| (app.name.to_string(), app.replicas_ready.min(app.replicas_wanted)))
                .collect();
            found.sort();
            let settled = found == wanted && apps.iter().all(|a| a.generation == a.observed_generation);
            if settled { Ok(()) } else { Err(format!("{found:?} ready, expected {wanted:?}")) }
        })?;
        self.until("the accounts balance", |fleet| {
            let (books, found) = audit(fleet.state()).map_err(|e| e.to_string())?;
            if let Err(trouble) = Trouble::unless_empty(found) {
                return Ok(Err(trouble));
            }
            let processes = workloads(|mark| books.node_of(mark).is_some());
            let found = balance(&books, &processes);
            if found.is_empty() { Ok(Ok(books)) } else { Err(found.join("\n  ")) }
        })?
    }

    /// The ends of all logs.
    #[must_use]
    pub fn logs(&self) -> String {
        let folder = self.state.join("logs");
        let mut text = String::new();
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let log = fs::read(entry.path()).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let skip = log.lines().count().saturating_sub(LOG_LINES);
            let tail: Vec<&str> = log.lines().skip(skip).collect();
            text.push_str(&format!("--- {}\n{}\n", entry.file_name().to_string_lossy(), tail.join("\n")));
        }
        text
    }

    /// Guards of this fleet.
    #[must_use]
    pub fn guards(&self) -> Vec<u32> {
        let agents = self.state.join("agents").display().to_string();
        let of_guard = |line: &str| line.contains("/guard ");
        mentioning(&agents).into_iter().filter(|(_, line)| of_guard(line)).map(|(pid, _)| pid).collect()
    }

    /// Kills all guards; what they run dies with them, by the kernel's hand.
    ///
    /// # Errors
    /// [`Trouble::InVain`].
    pub fn kill_guards(&self) -> Result<(), Trouble> {
        let guards = self.guards();
        guards.iter().copied().for_each(kill);
        self.until("the guards are gone", |fleet| {
            let left = fleet.guards();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?} are there")) }
        })
    }

    /// Stops the fleet in order; returns what is left of it: processes of members, guards and workloads.
    ///
    /// # Errors
    /// [`Trouble`]: the books cannot be read.
    pub fn stop(&mut self) -> Result<Vec<String>, Trouble> {
        let killed = self.local.stop();
        let books = Books::read(&self.state)?;
        let mut left: Vec<String> =
            killed.iter().map(|name| format!("{name} did not stop in time")).collect();
        left.extend(mentioning(&self.state.display().to_string()).into_iter().map(|(_, line)| line));
        let workloads = workloads(|mark| books.node_of(mark).is_some());
        left.extend(workloads.into_iter().map(|process| format!("{process:?}")));
        Ok(left)
    }
}

impl Drop for Fleet {
    /// A guard whose agent was killed keeps what may run without one: here nothing may.
    fn drop(&mut self) {
        self.local.stop();
        let marks = Books::read(&self.state).map(|books| {
            let marks = books.ledgers.into_values().map(|book| book.mark);
            marks.collect::<Vec<_>>()
        });
        for pid in self.guards() {
            kill(pid);
        }
        for process in workloads(|mark| marks.as_ref().is_ok_and(|marks| marks.iter().any(|m| m == mark))) {
            kill(process.pid);
        }
    }
}

fn api(local: &LocalFleet) -> Result<Api, Trouble> {
    Api::new(&local.access()?, local.apis())
        .map_err(|said| Trouble::Command { command: "(access to the API)".into(), said })
}

/// A folder for files and logs. Within a story it stays: the story's runner removes all of them, unless the story fails.
///
/// # Errors
/// The system's.
pub fn folder(prefix: &str) -> std::io::Result<TempDir> {
    tempfile::Builder::new().prefix(prefix).disable_cleanup(is_story()).tempdir()
}

/// Kills one process; it may have ended by itself.
pub(crate) fn kill(pid: u32) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, Signal::KILL);
    }
}
