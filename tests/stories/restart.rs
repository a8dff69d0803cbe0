//! The hub, the leads, and then all members at once are killed with SIGKILL. Each returns to the same state,
//! and no workload is restarted unnecessarily.
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use codeco_tests::{FENCED, Fleet, FleetJournals, FleetShape, Lease, Watch, app, never};
use codeco_tests::{Story, story};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) const STORIES: &[Story] = &[
    story!(killed_members_come_back_to_the_same_state, members: 5).on_every_change(),
    story!(agents_restart_their_replicas_when_their_guards_are_killed, members: 5),
];

/// The state that must survive a restart.
#[derive(Debug, Clone, PartialEq, Eq)]
struct State {
    /// Name, uid and generation of each application.
    apps: BTreeSet<(String, String, u64)>,
    /// Cluster, node, mandate and token of each replica.
    replicas: BTreeMap<String, (String, String, u64, String)>,
    /// Process id of each replica.
    pids: BTreeMap<String, Option<u32>>,
    /// The replicas that each node's journal holds.
    held: BTreeMap<String, BTreeSet<String>>,
}

fn state(fleet: &Fleet, journals: &FleetJournals) -> State {
    let apps = fleet.apps().unwrap().into_iter();
    let replicas = fleet.replicas().unwrap();
    let key = |r: &codeco_protocol::api::ReplicaView| format!("{}/{}-{}", r.app, r.service, r.index);
    State {
        apps: apps.map(|app| (app.name.to_string(), app.uid.to_string(), app.generation)).collect(),
        replicas: replicas
            .iter()
            .map(|r| {
                let place = (r.cluster.as_ref().unwrap().to_string(), r.node.as_ref().unwrap().to_string());
                (key(r), (place.0, place.1, r.mandate.unwrap(), r.token.clone().unwrap()))
            })
            .collect(),
        pids: replicas.iter().map(|r| (key(r), r.pid)).collect(),
        held: journals
            .ledgers
            .iter()
            .map(|(node, ledger)| {
                let held = ledger.held.iter().map(|(replica, (token, _))| format!("{replica} under {token}"));
                (node.clone(), held.collect())
            })
            .collect(),
    }
}

/// Starts the hub and agents that are down, and waits until the fleet has settled.
fn come_back(fleet: &mut Fleet) -> State {
    if fleet.local.hub_pid().is_none() {
        fleet.local.start_hub().unwrap();
    }
    for agent in 0..fleet.local.agents().len() {
        if fleet.local.agents()[agent].pid().is_none() {
            fleet.local.start_agent(agent).unwrap();
        }
    }
    settled_state(fleet)
}

/// Waits until all members and replicas are ready, and returns the state.
fn settled_state(fleet: &mut Fleet) -> State {
    fleet.local.wait_hub().unwrap();
    for agent in 0..fleet.local.agents().len() {
        fleet.local.wait_agent(agent).unwrap();
    }
    let journals = fleet.settle(&[("alpha".to_owned(), 6), ("beta".to_owned(), 2)]).unwrap();
    fleet
        .until("every replica's process is known", |fleet| {
            let replicas = fleet.replicas().map_err(|e| e.to_string())?;
            if replicas.iter().all(|r| r.pid.is_some() && r.ready) {
                Ok(())
            } else {
                Err(format!("{replicas:#?}"))
            }
        })
        .unwrap();
    state(fleet, &journals)
}

fn killed_members_come_back_to_the_same_state() {
    let mut fleet = Fleet::start(FleetShape { clusters: 2, nodes: 2, lease: Lease::Long }).unwrap();
    // Each size is the number of fenced and of autonomous replicas. `alpha` is applied twice, to reach
    // generation 2.
    for (name, size) in [("alpha", (2, 2)), ("alpha", (3, 3)), ("beta", (1, 1))] {
        let file = fleet.write_manifest(name, &app(name, size.0, size.1)).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
    }
    let before = settled_state(&mut fleet);
    assert!(
        before.apps.iter().any(|(name, _, generation)| name == "alpha" && *generation == 2),
        "{before:?}"
    );
    assert!(before.replicas.keys().any(|name| name.contains(FENCED)), "{before:?}");
    // The watch scans the process table for fenced replicas that run twice.
    let watch = Watch::start(fleet.state());

    // `None` is the hub.
    fleet.local.kill_hub();
    assert_eq!(come_back(&mut fleet), before, "after the hub was killed");

    let leads: Vec<usize> = (0..fleet.local.agents().len())
        .filter(|agent| fleet.local.agents()[*agent].name == "node-1")
        .collect();
    for lead in &leads {
        fleet.local.kill_agent(*lead);
    }
    assert_eq!(come_back(&mut fleet), before, "after the leaders were killed");

    let others: Vec<usize> = (0..fleet.local.agents().len()).filter(|agent| !leads.contains(agent)).collect();
    for other in others {
        fleet.local.kill_agent(other);
    }
    assert_eq!(come_back(&mut fleet), before, "after the other agents were killed");

    kill_all_members(&mut fleet);
    assert_eq!(come_back(&mut fleet), before, "after all were killed, except the guards");

    kill_all_members(&mut fleet);
    fleet.kill_guards().unwrap();
    let after = come_back(&mut fleet);
    assert_eq!((&after.apps, after.replicas.len()), (&before.apps, before.replicas.len()));
    let numbers = |token: &str| token.split('.').map(|part| part.parse().unwrap()).collect::<Vec<u64>>();
    for (replica, (cluster, node, mandate, token)) in &after.replicas {
        // Cluster, node, mandate and token before the kills.
        let old = &before.replicas[replica];
        assert_eq!(
            (cluster, node, mandate),
            (&old.0, &old.1, &old.2),
            "{replica} after the guards were killed too"
        );
        // A fenced replica gets a greater token. With agent and guard both gone, the node cannot tell a
        // reboot from a start on a cloned disk, whose original may still run the old copy.
        let order = if replica.contains(FENCED) { Ordering::Greater } else { Ordering::Equal };
        assert_eq!(numbers(token).cmp(&numbers(&old.3)), order, "{replica}");
    }
    for (replica, pid) in &after.pids {
        assert_ne!(before.pids.get(replica), Some(pid), "{replica} died with its guard");
    }

    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new(), "left over after the fleet has stopped");
}

/// A guard that dies under a live agent takes all the node's workloads with it. They are still promised, so
/// the node must restart them by itself, under the same tokens.
fn agents_restart_their_replicas_when_their_guards_are_killed() {
    let mut fleet = Fleet::start(FleetShape { clusters: 2, nodes: 2, lease: Lease::Long }).unwrap();
    for (name, per_kind) in [("alpha", 3), ("beta", 1)] {
        let file = fleet.write_manifest(name, &app(name, per_kind, per_kind)).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
    }
    let before = settled_state(&mut fleet);
    let watch = Watch::start(fleet.state());
    for guard in fleet.guards() {
        kill_process(Pid::from_raw(i32::try_from(guard).unwrap()).unwrap(), Signal::KILL).unwrap();
    }
    let came_back = fleet.until("every replica runs again", |fleet| {
        let replicas = fleet.replicas().map_err(|e| e.to_string())?;
        let old: BTreeSet<u32> = before.pids.values().copied().flatten().collect();
        let restarted =
            replicas.iter().filter(|r| r.ready && r.pid.is_some_and(|pid| !old.contains(&pid))).count();
        if restarted == before.pids.len() { Ok(()) } else { Err(format!("{restarted} in {replicas:#?}")) }
    });
    came_back.unwrap();
    let after = settled_state(&mut fleet);
    assert_eq!(
        State { pids: before.pids.clone(), ..after },
        before,
        "under the same tokens, on the same nodes"
    );
    let watched = watch.end();
    assert!(watched.seen > 0);
    never("two copies of what may run once", &watched.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn kill_all_members(fleet: &mut Fleet) {
    fleet.local.kill_hub();
    for agent in 0..fleet.local.agents().len() {
        fleet.local.kill_agent(agent);
    }
}
