//! Machine faults other than a crash: a pause, a network outage, a lost disk. Fenced replicas stop with the
//! lease, autonomous ones keep running, other nodes are not disturbed, and the returning node takes part
//! again. The process table is checked continuously, and all journals at the end.
//!
//! Two more faults, a cloned disk and a clock that starts in 1970, are in `identity.rs`.
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::time::{Duration, Instant};

use codeco_protocol::api::{ClusterView, EventView, NodeStatus};
use codeco_tests::accounts::{audit, lost_records};
use codeco_tests::{
    FENCED, Fleet, FleetJournals, FleetShape, Lease, TestError, Watch, WorkloadProcess, app, is_alive,
    is_stopped, never, processes_mentioning, until, workloads,
};
use codeco_tests::{NETWORKS, Story, story};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) const STORIES: &[Story] = &[
    story!(paused_agent_loses_its_fenced_copies_and_recovers, members: 4),
    story!(paused_machine_wakes_with_lower_tokens_and_ends_expired_copies, members: 4),
    story!(node_that_lost_its_disk_rejoins_as_new_and_repeats_no_promise, members: 4),
    story!(offline_node_keeps_autonomous_copies_reports_the_cut_and_recovers, members: 4).needs(&NETWORKS),
];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Short };
/// Replicas of each kind.
const REPLICAS_PER_KIND: u32 = 6;
/// Duration of a pause: many leases long.
const PAUSE: Duration = Duration::from_secs(30);

fn wanted() -> Vec<(String, u32)> {
    vec![("alpha".to_owned(), 2 * REPLICAS_PER_KIND)]
}

fn signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap(), signal).unwrap();
}

fn is_fenced(process: &WorkloadProcess) -> bool {
    process.replica.contains(FENCED)
}

/// A settled fleet and the node to be faulted, which is not the lead and runs both fenced and autonomous
/// replicas.
struct FaultScene {
    fleet: Fleet,
    // Scans the process table for fenced replicas that run twice.
    watch: Watch,
    journals_before: FleetJournals,
    // The index of that node's agent.
    victim: usize,
    name: String,
    /// The workload processes on that node, and on all others.
    on_victim: Vec<WorkloadProcess>,
    elsewhere: Vec<WorkloadProcess>,
}

impl FaultScene {
    /// Applies the application and picks the victim: the agent with index `which`, or any suitable one.
    fn new(fleet: Fleet, which: Option<usize>) -> Self {
        let lead = fleet
            .until("three voters and a leader", |fleet| {
                let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|e| e.to_string())?;
                let cluster = clusters.first().ok_or("no cluster is known")?;
                let voters = cluster
                    .electorate
                    .as_ref()
                    .map_or(0, |electorate| electorate.voters.iter().filter(|voter| voter.answers).count());
                match &cluster.lead {
                    Some(lead) if voters == 3 => Ok(lead.to_string()),
                    _ => Err(format!("{cluster:?}")),
                }
            })
            .unwrap();
        let file =
            fleet.write_manifest("alpha", &app("alpha", REPLICAS_PER_KIND, REPLICAS_PER_KIND)).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
        let journals_before = fleet.settle(&wanted()).unwrap();
        let watch = Watch::start(fleet.state());
        let all = workloads(|guard_id| journals_before.node_of(guard_id).is_some());
        // The first process of each copy on an agent's node.
        let copies_on = |agent: usize| -> Vec<WorkloadProcess> {
            let name = &fleet.local.agents()[agent].name;
            let is_on_node = |process: &&WorkloadProcess| {
                journals_before.node_of(&process.guard).is_some_and(|(node, _)| node.ends_with(name.as_str()))
            };
            all.iter().filter(is_on_node).filter(|process| process.pid == process.group).cloned().collect()
        };
        let is_suitable = |at: &usize| {
            let (fenced, free): (Vec<_>, Vec<_>) = copies_on(*at).into_iter().partition(is_fenced);
            fleet.local.agents()[*at].name != lead && !fenced.is_empty() && !free.is_empty()
        };
        let mut candidates =
            (0..fleet.local.agents().len()).filter(|at| which.is_none_or(|which| which == *at));
        let victim = candidates.find(is_suitable).expect("a node that does not lead has work of both kinds");
        let name = fleet.local.agents()[victim].name.clone();
        let on_victim = copies_on(victim);
        let elsewhere: Vec<_> = (0..3).filter(|other| *other != victim).flat_map(copies_on).collect();
        assert!(!elsewhere.is_empty());
        Self { fleet, watch, journals_before, victim, name, on_victim, elsewhere }
    }

    /// The victim's fenced processes for `true`, its autonomous ones for `false`.
    fn of_kind(&self, fenced: bool) -> impl Iterator<Item = &WorkloadProcess> {
        self.on_victim.iter().filter(move |process| is_fenced(process) == fenced)
    }

    fn agent_pid(&self) -> u32 {
        self.fleet.local.agents()[self.victim].pid().unwrap()
    }

    fn guards(&self) -> Vec<u32> {
        let folder = self.fleet.local.agents()[self.victim].state.display().to_string();
        let lines = processes_mentioning(&folder).into_iter().filter(|(_, line)| line.contains("/guard "));
        let guards: Vec<u32> = lines.map(|(pid, _)| pid).collect();
        assert!(!guards.is_empty(), "the node has no guard");
        guards
    }

    /// Waits until no fenced replica runs on the node.
    fn await_fenced_ended(&self) {
        let ended = || {
            let left: Vec<_> = self.of_kind(true).filter(|process| is_alive(process)).collect();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?} run on {}", self.name)) }
        };
        until("what needs a lease has ended with it", ended).unwrap();
    }

    /// Asserts that the node's autonomous replicas still have their original processes.
    fn assert_autonomous_alive(&self) {
        for process in self.of_kind(false) {
            assert!(is_alive(process), "{process:?} of {} was ended", self.name);
        }
    }

    /// Waits until all the node's replicas are ready elsewhere. Returns the processes by replica.
    fn await_replaced(&self) -> BTreeMap<String, WorkloadProcess> {
        let poll = |fleet: &Fleet| {
            let rows = fleet.replicas().map_err(|e| e.to_string())?;
            let ready_elsewhere: BTreeSet<String> = rows
                .iter()
                .filter(|row| row.ready && row.node.as_ref().is_some_and(|node| node.as_str() != self.name))
                .map(|row| format!("{}-{}", row.service, row.index))
                .collect();
            let replica_name =
                |process: &WorkloadProcess| process.replica.rsplit('/').next().unwrap().to_owned();
            let lacking: BTreeSet<String> = self
                .on_victim
                .iter()
                .map(replica_name)
                .filter(|replica| !ready_elsewhere.contains(replica))
                .collect();
            if lacking.is_empty() { Ok(()) } else { Err(format!("not yet elsewhere: {lacking:?}")) }
        };
        self.fleet.until("all that it ran is ready elsewhere", poll).unwrap();
        let victim_guard = &self.on_victim[0].guard;
        let all = workloads(|guard_id| {
            guard_id != victim_guard && self.journals_before.node_of(guard_id).is_some()
        });
        all.into_iter().map(|process| (process.replica.clone(), process)).collect()
    }

    /// Asserts that the processes on the other nodes are still alive.
    fn assert_others_alive(&self) {
        for process in &self.elsewhere {
            assert!(
                is_alive(process),
                "{process:?} of another node was ended while {} was away; events:\n{}",
                self.name,
                self.fleet.codeco(&["get", "events"]).unwrap_or_default()
            );
        }
    }

    /// Waits until the node is ready again, each replica runs once, and the journals match the processes.
    fn await_recovery(&self) -> FleetJournals {
        let ready = |fleet: &Fleet| {
            let nodes = fleet.nodes().map_err(|e| e.to_string())?;
            let node = nodes.iter().find(|node| node.name.as_str() == self.name && node.ready);
            match node {
                Some(node) if node.status == NodeStatus::Ready => Ok(()),
                _ => Err(format!("{nodes:?}")),
            }
        };
        self.fleet.until("the node is ready again", ready).unwrap();
        let journals = self.fleet.settle(&wanted()).unwrap();
        self.assert_others_alive();
        // The fleet must accept new work as before, and leave no stray process on the node.
        let file = self.fleet.write_manifest("beta", &app("beta", 3, 3)).unwrap();
        self.fleet.codeco(&["apply", "-f", &file]).unwrap();
        let with_beta = [wanted(), vec![("beta".to_owned(), 6)]].concat();
        TestError::from_violations(lost_records(&journals, &self.fleet.settle(&with_beta).unwrap())).unwrap();
        journals
    }

    /// Runs the final checks. All earlier journal records must still exist, except those of the node `lost`.
    fn end(mut self, lost: Option<&str>) {
        let (journals, violations) = audit(self.fleet.state()).unwrap();
        TestError::from_violations(violations).unwrap();
        if let Some(lost) = lost {
            self.journals_before.ledgers.retain(|node, _| !node.ends_with(lost));
        }
        TestError::from_violations(lost_records(&self.journals_before, &journals)).unwrap();
        let watched = self.watch.end();
        assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
        never("two copies of what may run once", &watched.doubles);
        assert_eq!(self.fleet.stop().unwrap(), Vec::<String>::new());
    }
}

/// Sleeps for the rest of `PAUSE`.
fn rest_of_the_pause(began: Instant) {
    std::thread::sleep(PAUSE.saturating_sub(began.elapsed()));
}

fn paused_agent_loses_its_fenced_copies_and_recovers() {
    let scene = FaultScene::new(Fleet::start(SHAPE).unwrap(), None);
    let began = Instant::now();
    signal(scene.agent_pid(), Signal::STOP);
    scene.await_fenced_ended();
    scene.assert_autonomous_alive();
    scene.await_replaced();
    rest_of_the_pause(began);
    scene.await_fenced_ended();
    scene.assert_autonomous_alive();
    scene.assert_others_alive();
    signal(scene.agent_pid(), Signal::CONT);
    scene.await_recovery();
    scene.end(None);
}

/// A fully paused machine cannot stop its workloads, which is why fencing tokens exist. After it wakes, they
/// may run briefly under the lower token, until the guard notices that the lease has expired.
fn paused_machine_wakes_with_lower_tokens_and_ends_expired_copies() {
    let mut scene = FaultScene::new(Fleet::start(SHAPE).unwrap(), None);
    let began = Instant::now();
    let victim_guard = scene.on_victim[0].guard.clone();
    // Pause the agent, its guard and the guard's children.
    let mut paused: Vec<u32> = std::iter::once(scene.agent_pid()).chain(scene.guards()).collect();
    paused.extend(scene.guards().into_iter().flat_map(codeco_tests::children));
    paused.iter().for_each(|pid| signal(*pid, Signal::STOP));
    // Repeat, because the scripts may start a new `sleep` while they are being stopped.
    loop {
        let work = workloads(|guard_id| guard_id == victim_guard);
        let awake: Vec<u32> = work.iter().filter(|process| !is_stopped(process)).map(|p| p.pid).collect();
        if awake.is_empty() {
            break;
        }
        for pid in &awake {
            let _ = kill_process(Pid::from_raw(i32::try_from(*pid).unwrap()).unwrap(), Signal::STOP);
        }
        paused.extend(awake);
    }
    let successors = scene.await_replaced();
    rest_of_the_pause(began);
    scene.assert_others_alive();
    for old in scene.of_kind(true) {
        assert!(is_alive(old), "a stopped guard ends nothing: {old:?}");
        let new = &successors[&old.replica];
        let is_fenced_off = token_parts(&new.token) > token_parts(&old.token);
        never("a successor whose token is not greater", (!is_fenced_off).then_some((&old.token, &new.token)));
    }
    // No replica has run twice so far. The check resumes once the woken machine has stopped its expired
    // copies.
    let watched = std::mem::replace(&mut scene.watch, Watch::start(scene.fleet.state())).end();
    never("two copies of what may run once", &watched.doubles);
    assert!(watched.seen > 0, "{watched:?}");
    drop(std::mem::replace(&mut scene.watch, Watch::start(scene.fleet.state())));
    let woken = Instant::now();
    for pid in &paused {
        let _ = kill_process(Pid::from_raw(i32::try_from(*pid).unwrap()).unwrap(), Signal::CONT);
    }
    scene.await_fenced_ended();
    println!("the fenced copies had ended {:?} after the machine woke", woken.elapsed());
    // Discard the watch that covered the wake-up, during which two copies may briefly have run.
    drop(std::mem::replace(&mut scene.watch, Watch::start(scene.fleet.state())));
    scene.await_recovery();
    scene.end(None);
}

/// Parses a token into numbers that compare left to right, as a workload compares them.
fn token_parts(token: &str) -> Vec<u64> {
    token.split('.').map(|part| part.parse().unwrap()).collect()
}

fn node_that_lost_its_disk_rejoins_as_new_and_repeats_no_promise() {
    let mut scene = FaultScene::new(Fleet::start(SHAPE).unwrap(), None);
    let guards = scene.guards();
    scene.fleet.local.kill_agent(scene.victim);
    // The machine is switched off, so none of its processes survives.
    guards.iter().for_each(|guard| signal(*guard, Signal::KILL));
    let gone = || {
        let left: Vec<_> = scene.on_victim.iter().filter(|process| is_alive(process)).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    };
    until("nothing of the machine runs", gone).unwrap();
    let state = scene.fleet.local.agents()[scene.victim].state.clone();
    fs::remove_dir_all(&state).unwrap();
    scene.fleet.local.start_agent(scene.victim).unwrap();
    scene.fleet.local.wait_agent(scene.victim).unwrap();
    let journals = scene.await_recovery();
    let promises_of_node = |journals: &FleetJournals| {
        let (_, ledger) = journals.ledgers.iter().find(|(node, _)| node.ends_with(&scene.name)).unwrap();
        ledger.committed()
    };
    let twice: Vec<_> = promises_of_node(&scene.journals_before)
        .intersection(&promises_of_node(&journals))
        .cloned()
        .collect();
    never("promised again", twice);
    let name = scene.name.clone();
    scene.end(Some(&name));
}

/// A network namespace, joined to ours by a veth pair. Both are removed on drop.
struct VethNamespace {
    name: String,
    inside: IpAddr,
    outside: IpAddr,
}

impl VethNamespace {
    fn new() -> Self {
        let pid = std::process::id();
        let [.., high, low] = pid.to_be_bytes();
        // Two addresses from the benchmarking range (RFC 2544), which is unlikely to be in use.
        let address = |last: u8| IpAddr::V4(Ipv4Addr::new(198, 18 + (high & 1), low, last));
        let wire = Self { name: format!("codeco{pid}"), inside: address(2), outside: address(1) };
        let (name, outer_end) = (wire.name.as_str(), format!("cd{pid}"));
        ip(&["netns", "add", name]);
        ip(&["link", "add", &outer_end, "type", "veth", "peer", "name", "uplink", "netns", name]);
        ip(&["address", "add", &format!("{}/30", wire.outside), "dev", &outer_end]);
        ip(&["link", "set", &outer_end, "up"]);
        wire.ip_inside(&["address", "add", &format!("{}/30", wire.inside), "dev", "uplink"]);
        wire.ip_inside(&["link", "set", "lo", "up"]);
        wire.set_link("up");
        wire
    }

    /// Runs `ip` inside the namespace.
    fn ip_inside(&self, arguments: &[&str]) {
        ip(&[&["-n", self.name.as_str()], arguments].concat());
    }

    fn set_link(&self, state: &str) {
        self.ip_inside(&["link", "set", "uplink", state]);
    }

    /// Command prefix that runs a program in the namespace.
    fn launcher(&self) -> Vec<OsString> {
        ["ip", "netns", "exec", &self.name].map(OsString::from).to_vec()
    }
}

impl Drop for VethNamespace {
    fn drop(&mut self) {
        // The interfaces disappear with the namespace, once its last process has exited.
        let _ = Command::new("ip").args(["netns", "delete", &self.name]).output();
    }
}

fn ip(arguments: &[&str]) {
    let output = Command::new("ip").args(arguments).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "ip {}: {printed}", arguments.join(" "));
}

fn offline_node_keeps_autonomous_copies_reports_the_cut_and_recovers() {
    let wire = VethNamespace::new();
    // The index of the agent that runs in the namespace.
    let last = 2;
    let fleet = Fleet::start_placed(SHAPE, false, |local| {
        local.set_host(wire.outside);
        local.set_agent_launcher(last, wire.launcher(), wire.inside);
    });
    let scene = FaultScene::new(fleet.unwrap(), Some(last));
    let agent = scene.agent_pid();
    wire.set_link("down");
    scene.await_fenced_ended();
    scene.assert_autonomous_alive();
    scene.await_replaced();
    scene.assert_autonomous_alive();
    scene.assert_others_alive();
    assert_eq!(scene.agent_pid(), agent);
    wire.set_link("up");
    scene.await_recovery();
    // The agent is still the same process.
    assert!(
        processes_mentioning(&scene.fleet.local.agents()[last].state.display().to_string())
            .iter()
            .any(|p| p.0 == agent)
    );
    let cut_off = scene.fleet.until("the node reports that it was cut off", |fleet| {
        let events: Vec<EventView> = fleet.get("events").map_err(|e| e.to_string())?;
        let is_cut_off_event =
            |event: &&EventView| event.member.ends_with(&scene.name) && event.reason == "CutOff";
        let messages: Vec<String> =
            events.iter().filter(is_cut_off_event).map(|event| event.message.clone()).collect();
        if messages.is_empty() { Err(format!("{} other events", events.len())) } else { Ok(messages) }
    });
    assert!(cut_off.unwrap().iter().any(|message| message.contains("cannot reach any other member")));
    scene.end(None);
}
