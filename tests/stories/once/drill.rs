//! A drill is a fleet whose applications detect double runs themselves: each copy locks a file named after
//! its application, and logs its token. A copy that finds the lock taken writes to the file `twice`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use codeco_protocol::api::{ClusterView, EventView, ReplicaView};
use codeco_tests::{Fleet, FleetShape, Lease, never, processes_mentioning, program};
use rustix::process::{Pid, Signal, kill_process};

use crate::stage::workspace;

pub(super) struct Drill {
    pub(super) fleet: Fleet,
    /// Agents started in addition to the fleet's.
    extra_agents: Vec<Child>,
    /// True if the story causes a double run on purpose, by a wrong operator command.
    pub(super) expects_double_run: bool,
}

impl Drill {
    pub(super) fn start(clusters: u32, nodes: u32) -> Self {
        // The `true` enables fault injection.
        let fleet = Fleet::start_with(FleetShape { clusters, nodes, lease: Lease::Short }, true).unwrap();
        Self { fleet, extra_agents: Vec::new(), expects_double_run: false }
    }

    /// A path in the drill's temporary folder.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.fleet.state().with_file_name(name)
    }

    #[track_caller]
    pub(super) fn codeco(&self, command: &str) -> String {
        self.fleet.codeco(&command.split(' ').collect::<Vec<_>>()).unwrap()
    }

    /// Runs a command that must fail, and returns its error.
    #[track_caller]
    pub(super) fn refusal(&self, command: &str) -> String {
        self.fleet.codeco(&command.split(' ').collect::<Vec<_>>()).unwrap_err().to_string()
    }

    /// Writes a manifest with one replica; `placement` holds the other placement fields.
    pub(super) fn manifest(&self, name: &str, placement: &str) -> String {
        let (file, twice) = (self.path(name), self.path("twice"));
        let (file, twice) = (file.display(), twice.display());
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  codecoapp-msspec:
    - serviceName: main
      podspec:
        terminationGracePeriodSeconds: 1
        containers:
          - name: main
            command: [sh, -c]
            args:
              - |
                exec 9>{file}.lock
                flock -n 9 || echo {name} $CODECO_FENCING_TOKEN >>{twice}
                echo $CODECO_FENCING_TOKEN >>{file}.tokens
                sleep 1000; true
            resources: {{requests: {{cpu: 10m, memory: 4Mi}}}}
  placement: {{replicas: 1, {placement}}}
"
        );
        self.fleet.write_manifest(name, &text).unwrap()
    }

    /// Applies an application and waits for its first copy.
    pub(super) fn run_app(&self, name: &str, placement: &str) -> ReplicaView {
        self.codeco(&format!("apply -f {}", self.manifest(name, placement)));
        self.await_copy(name, 1)
    }

    /// Tokens of all copies that have started, in start order.
    pub(super) fn tokens(&self, name: &str) -> Vec<String> {
        let text = fs::read_to_string(self.path(&format!("{name}.tokens"))).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Number of running copies of an application.
    pub(super) fn running_copies(&self, name: &str) -> usize {
        processes_mentioning(&format!("{}.lock", self.path(name).display())).len()
    }

    /// Polls until the closure returns `Some`. A copy that found its lock taken fails the story.
    #[track_caller]
    pub(super) fn until<T>(&self, what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
        let found = self.fleet.until(what, |fleet| {
            let found = poll();
            never(
                "two copies of one application",
                fs::read_to_string(self.path("twice")).ok().filter(|_| !self.expects_double_run),
            );
            found.ok_or_else(|| format!("{:#?}", fleet.replicas()))
        });
        found.unwrap()
    }

    /// Waits until `starts` copies have started, each under a greater token, and the last one is listed as
    /// ready.
    #[track_caller]
    pub(super) fn await_copy(&self, name: &str, starts: usize) -> ReplicaView {
        let (row, mut tokens) = self.until(&format!("copy {starts} of {name} is ready"), || {
            let mut tokens = self.tokens(name);
            // A copy whose lease lapsed briefly is restarted under the same token.
            tokens.dedup();
            let is_last = |row: &ReplicaView| row.ready && row.token.as_ref() == tokens.last();
            let row = self.fleet.replicas().ok()?.into_iter().find(is_last)?;
            (tokens.len() >= starts).then_some((row, tokens))
        });
        let numbers =
            |token: String| token.split('.').map(|part| part.parse().unwrap()).collect::<Vec<u64>>();
        let tokens: Vec<_> = tokens.drain(..).map(numbers).collect();
        never("a later copy under a lower token", (!tokens.is_sorted()).then_some(tokens));
        row
    }

    /// Deletes an application and waits until it is gone.
    pub(super) fn delete(&self, name: &str) {
        self.codeco(&format!("delete app {name}"));
        self.await_gone(name);
    }

    pub(super) fn await_gone(&self, name: &str) {
        self.until(&format!("{name} is gone"), || {
            let listed = self.fleet.apps().ok()?.iter().any(|app| app.name.as_str() == name);
            (!listed && self.running_copies(name) == 0).then_some(())
        });
    }

    #[track_caller]
    pub(super) fn await_event(&self, reason: &str) -> EventView {
        self.until(reason, || {
            self.fleet.get::<EventView>("events").ok()?.into_iter().find(|e| e.reason == reason)
        })
    }

    pub(super) fn agent_of(&self, row: &ReplicaView) -> usize {
        self.agent_index(&format!("{}/{}", row.cluster.as_ref().unwrap(), row.node.as_ref().unwrap()))
    }

    fn agent_index(&self, name: &str) -> usize {
        self.fleet.local.agents().iter().position(|agent| agent.full_name() == name).unwrap()
    }

    pub(super) fn agent_name(&self, agent: usize) -> String {
        self.fleet.local.agents()[agent].full_name()
    }

    pub(super) fn state_folder(&self, agent: usize) -> PathBuf {
        self.fleet.local.agents()[agent].state.clone()
    }

    /// Runs `db` in the first cluster on a node that is not the lead. Returns the lead and that node.
    pub(super) fn run_off_the_lead(&self, placement: &str) -> (usize, usize) {
        let node = self.agent_of(&self.run_app("db", placement));
        // A cordon stops no copy, and the lead leaves that node.
        self.codeco(&format!("cordon {}", self.agent_name(node)));
        let lead = self.until("a leader on another node, whose voters are settled", || {
            let cluster = self.fleet.get::<ClusterView>("clusters").ok()?.remove(0);
            let lead = self.agent_index(&format!("edge-1/{}", cluster.lead?));
            let is_settled = !cluster.electorate?.voters.len().is_multiple_of(2);
            (lead != node && is_settled).then_some(lead)
        });
        self.codeco(&format!("uncordon {}", self.agent_name(node)));
        (lead, node)
    }

    pub(super) fn signal_guard(&self, agent: usize, signal: Signal) {
        let guards = processes_mentioning(&format!("{}/guard ", self.state_folder(agent).display()));
        assert_eq!(guards.len(), 1, "{guards:?}");
        kill_process(Pid::from_raw(guards[0].0.cast_signed()).unwrap(), signal).unwrap();
    }

    pub(super) fn signal_agents(&self, signal: Signal) {
        for agent in self.fleet.local.agents() {
            kill_process(Pid::from_raw(agent.pid().unwrap().cast_signed()).unwrap(), signal).unwrap();
        }
    }

    /// Partitions the first agent, or its replacement. Waits for the fault to start, which happens after the
    /// command returns.
    pub(super) fn cut_off(&self, seconds: u64) {
        self.codeco(&format!("fault partition {} --for {seconds}s", self.agent_name(0)));
        self.until("the cut", || {
            // `other-0` is the log of the first extra agent, the replacement.
            let logs = ["edge-1-node-1", "other-0"].map(|name| self.fleet.local.log_path(name));
            let mut logs = logs.iter().filter_map(|path| fs::read_to_string(path).ok());
            logs.any(|log| log.contains("the bad network is in force")).then_some(())
        });
    }

    /// Kills an agent and its guard, as a power cut would.
    pub(super) fn switch_off(&mut self, agent: usize) {
        self.fleet.local.kill_agent(agent);
        self.signal_guard(agent, Signal::KILL);
    }

    pub(super) fn start_hub(&mut self) {
        self.fleet.local.start_hub().unwrap();
        self.fleet.local.wait_hub().unwrap();
        self.fleet.write_context().unwrap();
    }

    /// The command line of a running agent.
    pub(super) fn command_of(&self, agent: usize) -> Vec<String> {
        let pid = self.fleet.local.agents()[agent].pid().unwrap();
        fs::read_to_string(format!("/proc/{pid}/cmdline"))
            .unwrap()
            .split_terminator('\0')
            .map(str::to_owned)
            .collect()
    }

    /// Starts an agent from such a command line, with some options changed or added.
    pub(super) fn start_like(&mut self, mut command_line: Vec<String>, options: &[(&str, &str)]) {
        for (option, value) in options {
            match command_line.iter().position(|word| word == option) {
                Some(index) => command_line[index + 1] = (*value).to_owned(),
                None => command_line.extend([(*option).to_owned(), (*value).to_owned()]),
            }
        }
        let log = fs::File::create(self.fleet.local.log_path(&format!("other-{}", self.extra_agents.len())))
            .unwrap();
        let mut command = Command::new(&command_line[0]);
        self.extra_agents.push(
            command.args(&command_line[1..]).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap(),
        );
    }

    /// Runs code block number `block` (from 0) under a heading of docs/operations/restore.md. Returns `None`
    /// if a command fails.
    pub(super) fn run_documented_steps(&self, heading: &str, block: usize) -> Option<()> {
        let page = fs::read_to_string(workspace("docs/operations/restore.md")).unwrap();
        let section =
            page.split("\n## ").find(|section| section.starts_with(&format!("{heading}\n"))).unwrap();
        let commands = section.split("```sh\n").nth(block + 1).unwrap().split("```").next().unwrap();
        let status = Command::new("sh")
            .args(["-ec", &format!("codeco() {{ \"$PROGRAM\" \"$@\"; }}\n{commands}")])
            .current_dir(self.path(""))
            .env("PROGRAM", program())
            .env("CODECO_CONFIG", self.path("contexts.yaml"))
            .env_remove("CODECO_CONTEXT")
            .env("HUB_STATE", self.fleet.local.hub_state())
            .status();
        status.unwrap().success().then_some(())
    }
}

impl Drop for Drill {
    fn drop(&mut self) {
        for agent in &mut self.extra_agents {
            let _ = agent.kill().and_then(|()| agent.wait());
        }
    }
}

/// Clones an agent's state folder as another machine would find it: without a guard.
pub(super) fn clone_disk(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        // Errors are expected: folders are skipped, and a temporary file may be gone.
        let _ = fs::copy(entry.path(), to.join(entry.file_name()));
    }
}

pub(super) const FENCE: &str = "partitionPolicy: fence";
pub(super) const FENCE_AT_EDGE_1: &str = "partitionPolicy: fence, clusterSelector: {site: edge-1}";
