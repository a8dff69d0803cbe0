//! Plans, rollouts and drains on real processes. Each workload logs when it starts and when it is asked to
//! stop, and the stories check that history as a whole.
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::PlannedAction;
use codeco_tests::history::{app, extremes, history};
use codeco_tests::{Fleet, FleetShape, Lease, Watch, never};
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] = &[
    story!(rollout_and_drain_respect_the_disruption_budget, members: 4).on_every_change(),
    story!(unplaceable_application_gets_a_reason_and_a_remedy, members: 4),
];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Long };

/// Waits until the fleet has settled. Returns the cluster and node of each replica, by service and index.
fn settled(fleet: &Fleet) -> BTreeMap<(String, u32), (String, String)> {
    // The application `rolled` has six replicas: three in each of its two services.
    fleet.settle(&[("rolled".to_owned(), 6)]).unwrap();
    let place = |r: codeco_protocol::api::ReplicaView| {
        let place = (r.cluster.unwrap().to_string(), r.node.unwrap().to_string());
        ((r.service.to_string(), r.index), place)
    };
    fleet.replicas().unwrap().into_iter().map(place).collect()
}

fn rollout_and_drain_respect_the_disruption_budget() {
    let mut fleet = Fleet::start(SHAPE).unwrap();
    let watch = Watch::start(fleet.state());
    let history_file = fleet.state().join("history");
    // Version 1 of the application `rolled`: three replicas each of `single` (fenced) and `free`
    // (autonomous).
    let first = fleet.write_manifest("first", &app(&history_file, 1)).unwrap();
    let planned = fleet.plan(&first).unwrap();
    assert!(planned.changes);
    assert!(planned.replicas.iter().all(|r| r.action == PlannedAction::Create), "{planned:#?}");
    assert!(fleet.apps().unwrap().is_empty(), "a plan changes nothing");
    fleet.codeco(&["apply", "-f", &first]).unwrap();
    let placed = settled(&fleet);
    let clusters: BTreeSet<_> =
        planned.replicas.iter().map(|r| r.cluster.as_ref().unwrap().to_string()).collect();
    assert_eq!(clusters, placed.values().map(|(cluster, _)| cluster.clone()).collect());
    let count_by_node = |nodes: &mut dyn Iterator<Item = String>| {
        nodes.fold(BTreeMap::<String, u32>::new(), |mut counts, node| {
            *counts.entry(node).or_default() += 1;
            counts
        })
    };
    assert_eq!(
        count_by_node(&mut planned.replicas.iter().map(|r| r.node.as_ref().unwrap().to_string())),
        count_by_node(&mut placed.values().map(|(_, node)| node.clone())),
        "as many on each node as planned"
    );
    assert!(!fleet.plan(&first).unwrap().changes, "applied, so nothing is left to do");

    let second = fleet.write_manifest("second", &app(&history_file, 2)).unwrap();
    let planned = fleet.plan(&second).unwrap();
    assert!(
        planned.changes && planned.replicas.iter().all(|r| r.action == PlannedAction::Change),
        "{planned:#?}"
    );
    fleet.codeco(&["apply", "-f", &second]).unwrap();
    fleet
        .until("every copy is of the second version", |_| {
            let lines = history(&history_file).unwrap();
            let new = lines
                .iter()
                .filter(|line| line.is_start && line.version == 2)
                .map(|line| (&line.service, line.index));
            let new: BTreeSet<_> = new.collect();
            if new.len() == 6 { Ok(()) } else { Err(format!("{new:?}")) }
        })
        .unwrap();
    let placed = settled(&fleet);

    // Drain the node of `free-0`. `node` is its bare name. Its entry in the list of nodes gives `name`, the
    // `CLUSTER/NODE` form for the commands.
    let node = placed[&("free".to_owned(), 0)].1.clone();
    let name = fleet.nodes().unwrap().into_iter().find(|n| n.name.as_str() == node).unwrap();
    let name = format!("{}/{}", name.cluster, name.name);
    let printed = fleet.codeco(&["drain", &name, "--timeout", "60"]).unwrap();
    assert!(printed.trim_end().ends_with(&format!("node/{name} drained")), "{printed}");
    let after = settled(&fleet);
    assert!(after.values().all(|(_, replica_node)| *replica_node != node), "{after:?}");
    fleet.codeco(&["uncordon", &name]).unwrap();

    // Asserts that the watch found no fenced replica running twice.
    never("two copies of what may run once", &watch.end().doubles);
    let lines = history(&history_file).unwrap();
    for service in ["single", "free"] {
        // The fewest replicas that ran at once, and the most copies of one replica.
        let (fewest, most) = extremes(&lines, service);
        assert!(fewest >= 2, "{service}: {fewest} of 3 at one time, the budget is 1: {lines:#?}");
        if service == "single" {
            assert_eq!(most, 1, "a fence service never runs twice: {lines:#?}");
        } else {
            assert_eq!(
                fewest, 3,
                "the next copy of an autonomous service is there before the last one ends: {lines:#?}"
            );
        }
    }
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

fn unplaceable_application_gets_a_reason_and_a_remedy() {
    let mut fleet = Fleet::start(SHAPE).unwrap();
    let text = app(&fleet.state().join("history"), 1);
    let large = text.replace("cpu: 10m", "cpu: 4000");
    let file = fleet.write_manifest("large", &large).unwrap();
    let planned = fleet.plan(&file).unwrap();
    assert!(planned.replicas.iter().all(|r| r.action == PlannedAction::Wait), "{planned:#?}");
    let reason = &planned.replicas[0].reason;
    assert!(reason.starts_with("3 candidates: 3 have less than 4000 cpu free (largest free: "), "{reason}");
    assert!(reason.contains("; it would fit with cpu: "), "{reason}");
    let labelled = text.replace("replicas: 3\n", "replicas: 3\n    nodeSelector: {disk: nvme}\n");
    let file = fleet.write_manifest("labelled", &labelled).unwrap();
    let reason = &fleet.plan(&file).unwrap().replicas[0].reason;
    let expected =
        "3 candidates: 3 lack label disk=nvme; it would fit on another node with label disk=nvme and ";
    assert!(reason.starts_with(expected), "{reason}");
    // Retry, because `apply` warns about a late bid instead if a cluster answers slowly.
    let warned = fleet.until("`apply` to warn why the replica waits", |fleet| {
        let applied = fleet.spawn_codeco(&["apply", "-f", &file]).map_err(|e| e.to_string())?;
        let applied = applied.wait_with_output().map_err(|e| e.to_string())?;
        let warned = String::from_utf8_lossy(&applied.stderr).into_owned();
        let expected = "no node can take it now: 3 candidates: 3 lack label disk=nvme";
        if warned.contains(expected) { Ok(()) } else { Err(warned) }
    });
    warned.unwrap();
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
