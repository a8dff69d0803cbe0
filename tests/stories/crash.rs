//! Agents are killed with SIGKILL at random moments, including during placement. No promise (a node's
//! commitment to run a replica) may be lost, no fenced replica may run twice, every process must be accounted
//! for, and all replicas must run again.
use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::api::EventView;
use codeco_tests::accounts::{audit, lost_records, resurrected, unexplained_closes};
use codeco_tests::{
    FENCED, Fleet, FleetJournals, FleetShape, Lease, TestError, Watch, app, is_alive, never,
    processes_mentioning, workloads,
};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] = &[
    story!(fifty_kills_during_placement_neither_lose_nor_duplicate_a_promise, members: 7),
    story!(replicas_of_a_dead_agent_restart_elsewhere, members: 4),
    story!(fleet_stopped_while_an_agent_is_dead_leaves_nothing_behind, members: 3),
    story!(audit_detects_stray_processes_and_forged_journals, members: 2).on_every_change(),
];

const KILLS: u32 = 50;
/// Kills between two pauses in which the fleet settles.
const KILLS_PER_ROUND: u32 = 10;
const APPS: [&str; 3] = ["alpha", "beta", "gamma"];

fn seed() -> u64 {
    std::env::var("CODECO_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// A fleet whose agents are killed at random.
struct ChaosFleet {
    fleet: Fleet,
    // Scans the process table for fenced replicas that run twice.
    watch: Watch,
    rng: fastrand::Rng,
    /// Applications that must exist at the end, with their fenced and autonomous replica counts.
    wanted: BTreeMap<&'static str, (u32, u32)>,
    /// Agents that are down, with their restart times.
    down: BTreeMap<usize, Instant>,
    /// The journals as last read.
    last_journals: Option<FleetJournals>,
}

impl ChaosFleet {
    /// Issues a command and kills an agent before, during or after its execution.
    fn kill_while_placing(&mut self) -> Result<(), TestError> {
        let name = *self.rng.choice(&APPS).unwrap();
        // Delete the application, apply it with new numbers of fenced and autonomous replicas (`size`), or
        // issue no command.
        let command = match self.rng.u32(0..6) {
            0 if self.wanted.contains_key(name) => {
                Some((None, self.fleet.spawn_codeco(&["delete", "app", name])?))
            }
            1..=4 => {
                let size = (self.rng.u32(1..=4), self.rng.u32(1..=3));
                let file = self.fleet.write_manifest(name, &app(name, size.0, size.1))?;
                Some((Some(size), self.fleet.spawn_codeco(&["apply", "-f", &file, "--timeout", "1s"])?))
            }
            _ => None,
        };
        std::thread::sleep(Duration::from_millis(self.rng.u64(0..250)));
        let up: Vec<usize> =
            (0..self.fleet.local.agents().len()).filter(|agent| !self.down.contains_key(agent)).collect();
        let victim = *self.rng.choice(&up).unwrap();
        self.fleet.local.kill_agent(victim);
        // The victim returns either before its lease expires, or after the lead has waited it out.
        let pause = if self.rng.bool() {
            Duration::from_millis(self.rng.u64(0..500))
        } else {
            self.fleet.lease() + Duration::from_millis(self.rng.u64(600..2_000))
        };
        self.down.insert(victim, Instant::now() + pause);
        if let Some((size, command)) = command {
            self.record_result(name, size, &command.wait_with_output().unwrap());
        }
        never("two copies of what may run once", &self.watch.so_far().doubles);
        let (journals, violations) = audit(self.fleet.state())?;
        TestError::from_violations(violations)?;
        if let Some(earlier) = &self.last_journals {
            TestError::from_violations(lost_records(earlier, &journals))?;
        }
        self.last_journals = Some(journals);
        Ok(())
    }

    /// Records a command's result. The hub is never killed, so it accepts every command, except reapplying an
    /// application that is still being deleted.
    fn record_result(&mut self, name: &'static str, size: Option<(u32, u32)>, output: &Output) {
        let stderr = String::from_utf8_lossy(&output.stderr);
        match size {
            Some(size) if output.status.success() => self.wanted.insert(name, size),
            None if output.status.success() => self.wanted.remove(name),
            _ => {
                assert!(stderr.contains("is being deleted; replicas left"), "{name}: {stderr}");
                None
            }
        };
    }

    /// Restarts the agents that are due. Waits for further ones until at most half are down, or with `all`
    /// until none is.
    fn restart_due(&mut self, all: bool) -> Result<(), TestError> {
        let half = self.fleet.local.agents().len() / 2;
        while let Some((agent, due)) =
            self.down.iter().min_by_key(|(_, due)| **due).map(|(agent, due)| (*agent, *due))
        {
            if !all && self.down.len() <= half && due > Instant::now() {
                break;
            }
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            self.fleet.local.start_agent(agent)?;
            self.down.remove(&agent);
        }
        Ok(())
    }

    /// Restarts all agents, waits until the fleet has settled, and checks that no journal has lost records.
    fn settle(&mut self) -> Result<(), TestError> {
        self.restart_due(true)?;
        for agent in 0..self.fleet.local.agents().len() {
            self.fleet.local.wait_agent(agent)?;
        }
        let wanted = self.wanted.iter().map(|(name, (fenced, free))| ((*name).to_owned(), fenced + free));
        let journals = self.fleet.settle(&wanted.collect::<Vec<_>>())?;
        if let Some(earlier) = &self.last_journals {
            TestError::from_violations(lost_records(earlier, &journals))?;
        }
        self.last_journals = Some(journals);
        Ok(())
    }
}

fn fifty_kills_during_placement_neither_lose_nor_duplicate_a_promise() {
    let seed = seed();
    println!("seed {seed}; another one: CODECO_TEST_SEED=N");
    let fleet = Fleet::start(FleetShape { clusters: 2, nodes: 3, lease: Lease::Short }).unwrap();
    let watch = Watch::start(fleet.state());
    let rng = fastrand::Rng::with_seed(seed);
    let mut chaos =
        ChaosFleet { fleet, watch, rng, wanted: BTreeMap::new(), down: BTreeMap::new(), last_journals: None };
    let began = Instant::now();
    for kill in 1..=KILLS {
        chaos.kill_while_placing().unwrap();
        // The `false` lets up to half of the agents stay down.
        chaos.restart_due(false).unwrap();
        if kill % KILLS_PER_ROUND == 0 {
            let (settle_start, elapsed) = (Instant::now(), began.elapsed());
            chaos.settle().unwrap();
            println!(
                "{kill} kills in {:.1} s; at rest after {:.1} s with {:?}",
                elapsed.as_secs_f64(),
                settle_start.elapsed().as_secs_f64(),
                chaos.wanted
            );
        }
    }
    let watched = chaos.watch.so_far();
    println!("{} scans of the process table saw {} fenced processes", watched.scans, watched.seen);
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
    let journals = chaos.last_journals.take().unwrap();
    let promises: usize = journals.ledgers.values().map(|ledger| ledger.committed().len()).sum();
    println!("{promises} promises were made, {} are held", journals.home.replicas.len());
    assert_eq!(chaos.fleet.stop().unwrap(), Vec::<String>::new(), "left over after the fleet has stopped");
}

fn replicas_of_a_dead_agent_restart_elsewhere() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 3, lease: Lease::Short }).unwrap();
    let watch = Watch::start(fleet.state());
    // Six fenced replicas and three autonomous ones.
    let file = fleet.write_manifest("alpha", &app("alpha", 6, 3)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    fleet.settle(&[("alpha".to_owned(), 9)]).unwrap();
    let before = fleet.replicas().unwrap();
    let node_name = |agent: usize, fleet: &Fleet| fleet.local.agents()[agent].name.clone();
    let count =
        |name: &str| before.iter().filter(|r| r.node.as_ref().is_some_and(|n| n.as_str() == name)).count();
    // Spare the first agent, which is the lead; another story covers its death.
    let victim = (1..3).max_by_key(|agent| count(&node_name(*agent, &fleet))).unwrap();
    let name = node_name(victim, &fleet);
    let moving = count(&name);
    assert!(moving > 0, "{before:?}");
    let (killed, killed_at) = (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH).unwrap());
    fleet.local.kill_agent(victim);
    let recovery_time = fleet.until("all replicas are ready on other nodes", |fleet| {
        let replicas = fleet.replicas().map_err(|e| e.to_string())?;
        let ready_elsewhere = replicas
            .iter()
            .filter(|r| r.ready && r.node.as_ref().is_some_and(|n| n.as_str() != name))
            .count();
        if ready_elsewhere == 9 {
            Ok(killed.elapsed())
        } else {
            Err(format!("{ready_elsewhere} of 9 in {replicas:#?}"))
        }
    });
    let recovery_time = recovery_time.unwrap();
    let lost = fleet.until("the node is declared lost", |fleet| {
        let events: Vec<EventView> = fleet.get("events").map_err(|e| e.to_string())?;
        let lost =
            events.iter().find(|event| event.reason == "NodeLost" && event.object.name.ends_with(&name));
        lost.map(|event| Duration::from_millis(event.at.0)).ok_or(format!("{events:#?}"))
    });
    println!(
        "{moving} replicas of {name}: declared lost after {:.2} s, ready elsewhere after {:.2} s",
        lost.unwrap().saturating_sub(killed_at).as_secs_f64(),
        recovery_time.as_secs_f64()
    );
    // The old autonomous copies still run under their guard. They are stopped once their agent is back.
    fleet.local.start_agent(victim).unwrap();
    fleet.local.wait_agent(victim).unwrap();
    fleet.settle(&[("alpha".to_owned(), 9)]).unwrap();
    let watched = watch.end();
    assert!(watched.seen > 0);
    never("two copies of what may run once", &watched.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn fleet_stopped_while_an_agent_is_dead_leaves_nothing_behind() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 2, lease: Lease::Short }).unwrap();
    let file = fleet.write_manifest("alpha", &app("alpha", 2, 6)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    let journals = fleet.settle(&[("alpha".to_owned(), 8)]).unwrap();
    // The victim is an agent that holds an autonomous replica.
    let victim = fleet.local.agents().iter().position(|agent| {
        let name = format!("{}-{}", agent.cluster, agent.name);
        journals
            .ledgers
            .get(&name)
            .is_some_and(|ledger| ledger.held.keys().any(|replica| !replica.contains(FENCED)))
    });
    fleet.local.kill(victim);
    let guards = fleet.guards();
    assert_eq!(guards.len(), 2, "a guard with autonomous copies outlives its agent");
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

/// Tests the checks themselves: they must detect real violations.
fn audit_detects_stray_processes_and_forged_journals() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 1, lease: Lease::Short }).unwrap();
    let file = fleet.write_manifest("alpha", &app("alpha", 1, 1)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    let journals = fleet.settle(&[("alpha".to_owned(), 2)]).unwrap();
    let fenced = workloads(|guard_id| journals.node_of(guard_id).is_some());
    let fenced = fenced.into_iter().find(|process| process.replica.contains(FENCED)).unwrap();

    let watch = Watch::start(fleet.state());
    // A stray process poses as a second copy of the fenced replica.
    let mut stray = Command::new("sleep")
        .arg("60")
        .env("CODECO_GUARD", &fenced.guard)
        .env("CODECO_REPLICA", &fenced.replica)
        .env("CODECO_FENCING_TOKEN", "9.9.9.9")
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let seen = |_: &Fleet| watch.so_far().doubles.pop_first().ok_or_else(|| "no double".to_owned());
    fleet.until("the watch has seen the stray process", seen).unwrap();
    let doubles = watch.end().doubles;
    let (_, found) = audit(fleet.state()).unwrap();
    assert!(
        found.iter().any(|line| line.contains("9.9.9.9") && line.contains("never promised")),
        "{found:?}"
    );
    let processes = workloads(|guard_id| journals.node_of(guard_id).is_some());
    let found = codeco_tests::accounts::mismatches(&journals, &processes);
    assert!(found.iter().any(|line| line.contains("9.9.9.9")), "{found:?}");
    assert!(is_alive(&fenced), "the real copy still runs");
    assert!(doubles.iter().any(|line| line.contains("9.9.9.9")), "{doubles:?}");
    stray.kill().unwrap();
    stray.wait().unwrap();

    let processes = workloads(|guard_id| journals.node_of(guard_id).is_some());
    // Forges a clone of the journals and returns the violations that the checks find.
    let violations_after = |change: &dyn Fn(&mut FleetJournals)| {
        let mut forged = journals.clone();
        change(&mut forged);
        let mut found = codeco_tests::accounts::mismatches(&forged, &processes);
        found.extend(codeco_tests::accounts::duplicate_promises(&forged));
        found.extend(codeco_tests::accounts::unpromised_processes(&processes, &forged, &forged));
        found.extend(lost_records(&journals, &forged));
        found.join("; ")
    };
    assert_eq!(violations_after(&|_| ()), "");
    let each_ledger = |journals: &mut FleetJournals, change: &dyn Fn(&mut codeco_tests::LedgerJournal)| {
        journals.ledgers.values_mut().for_each(change);
    };
    let lost =
        violations_after(&|journals| each_ledger(journals, &|node_ledger| drop(node_ledger.records.pop())));
    assert!(lost.contains("has lost some of its"), "{lost}");
    let forgotten =
        violations_after(&|journals| each_ledger(journals, &|node_ledger| node_ledger.held.clear()));
    assert!(forgotten.contains("belongs to nothing that is promised"), "{forgotten}");
    let doubled = violations_after(&|journals| {
        let clone = journals.ledgers.values().next().unwrap().clone();
        journals.ledgers.insert(
            "edge-1-node-2".into(),
            codeco_tests::LedgerJournal { guard_id: "other".into(), ..clone },
        );
    });
    assert!(doubled.contains("both promised") && doubled.contains("expected by one node"), "{doubled}");
    let unknown = violations_after(&|journals| journals.leads.clear());
    assert!(unknown.contains("does not know mandate"), "{unknown}");
    let unwanted = violations_after(&|journals| journals.home.replicas.clear());
    assert!(unwanted.contains("the home does not want it"), "{unwanted}");

    // Forges every ledger and returns the unexplained closes.
    let unexplained_after = |change: &dyn Fn(&mut codeco_tests::LedgerJournal)| {
        let mut forged = journals.clone();
        forged.ledgers.values_mut().for_each(change);
        unexplained_closes(&forged).join("; ")
    };
    // Appends a close record for every commit.
    let close_all = |node_ledger: &mut codeco_tests::LedgerJournal| {
        let closed = node_ledger.records.iter().filter_map(|record| match record {
            LedgerRecord::Committed { replica, token, .. } => {
                Some(LedgerRecord::Closed { replica: replica.clone(), token: *token })
            }
            _ => None,
        });
        let closed: Vec<_> = closed.collect();
        node_ledger.records.extend(closed);
    };
    assert_eq!(unexplained_after(&|_| ()), "");
    let without_successor = unexplained_after(&|node_ledger| {
        close_all(node_ledger);
        node_ledger.held.clear();
    });
    assert!(without_successor.contains("nothing newer is kept"), "{without_successor}");
    let with_successor = unexplained_after(&|node_ledger| {
        close_all(node_ledger);
        node_ledger.held.values_mut().for_each(|(token, _)| token.attempt.0 += 1);
    });
    assert_eq!(with_successor, "", "a close is explained if the replica is held under a newer token");

    // An application counts as resurrected if it appears in the second set of journals, although it was
    // deleted in the first.
    let uid = fenced.replica.split_once('/').unwrap().0;
    let empty = FleetJournals { ledgers: BTreeMap::new(), leads: BTreeMap::new(), home: Default::default() };
    assert_eq!(resurrected(&journals, &empty, uid), Vec::<String>::new());
    let returned = resurrected(&empty, &journals, uid).join("; ");
    for expected in ["promised", "keeps", "the leader of edge-1 keeps", "the home wants"] {
        assert!(returned.contains(expected), "{returned}");
    }
    assert_eq!(resurrected(&empty, &journals, "another"), Vec::<String>::new());

    let folder = fleet.state().display().to_string();
    assert!(!processes_mentioning(&folder).is_empty(), "hub, agent and guard run now");
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
