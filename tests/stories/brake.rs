//! The brake: most nodes of a cluster go missing at once. The lead moves no replica until they return, or
//! until an operator releases the brake.
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{ClusterView, Condition, EventView};
use codeco_tests::{FENCED, Fleet, FleetShape, Lease, Watch, app, never};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(brake_holds_until_the_nodes_return_or_an_operator_releases_it, members: 8)];

const NODES: u32 = 7;

fn cluster(fleet: &Fleet) -> Result<ClusterView, String> {
    let clusters: Vec<ClusterView> = fleet.get("clusters").map_err(|e| e.to_string())?;
    clusters.into_iter().next().ok_or_else(|| "no cluster is known".to_owned())
}

/// Waits until the brake is engaged or released, as `engaged` says. Returns the `Braked` condition, if any.
fn wait_for_brake(fleet: &Fleet, engaged: bool) -> Option<Condition> {
    let poll = |fleet: &Fleet| {
        let cluster = cluster(fleet)?;
        let found = cluster.conditions.iter().find(|condition| condition.kind == "Braked").cloned();
        if found.is_some() == engaged { Ok(found) } else { Err(format!("{cluster:?}")) }
    };
    fleet.until(if engaged { "the brake" } else { "the end of the brake" }, poll).unwrap()
}

fn events(fleet: &Fleet, reason: &str) -> Vec<EventView> {
    let events: Vec<EventView> = fleet.get("events").unwrap();
    events.into_iter().filter(|event| event.reason == reason).collect()
}

/// Node and process id of each replica that needs no lease.
fn autonomous(fleet: &Fleet) -> BTreeMap<String, (String, u32)> {
    let replicas = fleet.running().unwrap().into_iter().filter(|r| !r.service.as_str().contains(FENCED));
    replicas
        .filter_map(|r| Some((format!("{}-{}", r.service, r.index), (r.node?.to_string(), r.pid?))))
        .collect()
}

/// The index and name of the four nodes, out of seven, that are not voters. Killing them does not affect the
/// lead.
fn victims(fleet: &Fleet) -> Vec<(usize, String)> {
    let voters = fleet
        .until("three voters", |fleet| {
            let cluster = cluster(fleet)?;
            let voters = cluster.electorate.iter().flat_map(|electorate| &electorate.voters);
            let voters: BTreeSet<String> = voters.filter(|v| v.answers).map(|v| v.node.clone()).collect();
            if voters.len() == 3 { Ok(voters) } else { Err(format!("{cluster:?}")) }
        })
        .unwrap();
    let agents = fleet.local.agents().iter().enumerate();
    let found: Vec<_> =
        agents.filter(|(_, a)| !voters.contains(&a.name)).map(|(index, a)| (index, a.name.clone())).collect();
    assert_eq!(found.len(), 4, "{voters:?}");
    found
}

fn brake_holds_until_the_nodes_return_or_an_operator_releases_it() {
    // The brake lasts a little longer than a lease; four agents must restart within that time.
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: NODES, lease: Lease::Short }).unwrap();
    let victims = victims(&fleet);
    // Three fenced replicas and seven autonomous ones.
    let file = fleet.write_manifest("alpha", &app("alpha", 3, 7)).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    fleet.settle(&[("alpha".to_owned(), 10)]).unwrap();
    // The watch scans the process table for fenced replicas that run twice.
    let watch = Watch::start(fleet.state());
    let before = autonomous(&fleet);
    let on_victims: BTreeSet<&String> = before
        .iter()
        .filter(|(_, (node, _))| victims.iter().any(|(_, name)| name == node))
        .map(|(replica, _)| replica)
        .collect();
    assert!(!on_victims.is_empty(), "{before:?} on none of {victims:?}");

    for (index, _) in &victims {
        fleet.local.kill_agent(*index);
    }
    let condition = wait_for_brake(&fleet, true).unwrap();
    assert!(condition.message.contains("4 of 7 nodes"), "{condition:?}");
    let name = cluster(&fleet).unwrap().name.to_string();
    let table = fleet.codeco(&["get", "clusters"]).unwrap();
    assert!(table.contains("Degraded,Braked"), "{table}");
    let described = fleet.codeco(&["describe", "cluster", &name]).unwrap();
    assert!(described.contains("Braked=True") && described.contains("BrakeEngaged"), "{described}");
    let brake_explanation = fleet
        .until("`explain` mentions the brake", |fleet| {
            let explanation = fleet.codeco(&["explain", "app/alpha"]).map_err(|e| e.to_string())?;
            if explanation.contains("the circuit breaker is open") {
                Ok(explanation)
            } else {
                Err(explanation)
            }
        })
        .unwrap();
    assert!(brake_explanation.contains(&format!("codeco brake release {name}")), "{brake_explanation}");

    for (index, _) in &victims {
        fleet.local.start_agent(*index).unwrap();
    }
    for (index, _) in &victims {
        fleet.local.wait_agent(*index).unwrap();
    }
    wait_for_brake(&fleet, false);
    fleet.settle(&[("alpha".to_owned(), 10)]).unwrap();
    assert_eq!(autonomous(&fleet), before, "autonomous copies were not restarted or moved");
    let released = events(&fleet, "BrakeReleased");
    assert!(released.iter().any(|event| event.message.contains("enough nodes are back")), "{released:?}");

    // This time the operator considers the nodes permanently gone, and releases the brake at a member that is
    // not the lead.
    for (index, _) in &victims {
        fleet.local.kill_agent(*index);
    }
    wait_for_brake(&fleet, true);
    let lead = cluster(&fleet).unwrap().lead.unwrap().to_string();
    let other = fleet
        .local
        .agents()
        .iter()
        .position(|agent| agent.name != lead && victims.iter().all(|(_, name)| *name != agent.name));
    let printed = fleet.codeco_at(other.unwrap(), &["brake", "release", &name]).unwrap();
    assert!(printed.contains("circuit breaker closed"), "{printed}");
    wait_for_brake(&fleet, false);
    fleet
        .until("all replicas are ready on the nodes that are left", |fleet| {
            let replicas = fleet.replicas().map_err(|e| e.to_string())?;
            let is_survivor = |node: &str| victims.iter().all(|(_, name)| name != node);
            let ready = |r: &&codeco_protocol::api::ReplicaView| {
                r.ready && r.node.as_ref().is_some_and(|node| is_survivor(node.as_str()))
            };
            let count = replicas.iter().filter(ready).count();
            if count == 10 { Ok(()) } else { Err(format!("{count} of 10: {replicas:?}")) }
        })
        .unwrap();
    let second_release = fleet.codeco(&["brake", "release", &name]).unwrap_err().to_string();
    assert!(second_release.contains("brake-not-engaged"), "{second_release}");

    for (index, _) in &victims {
        fleet.local.start_agent(*index).unwrap();
    }
    fleet.settle(&[("alpha".to_owned(), 10)]).unwrap();
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
