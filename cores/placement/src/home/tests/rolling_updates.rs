//! Tests of rolling updates without waves: the disruption budget, and the reasons why replicas wait.

use super::apply::{channel, two_services};
use super::simulated_fleet::{Fleet, manifest, per_cluster};
use super::*;

#[test]
fn update_waits_for_a_starting_replica_and_for_one_that_is_no_longer_ready() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.set_phase(1, 2, RunPhase::Starting);
    fleet.apply(per_cluster(2));
    let waits = BTreeMap::from([(2, RolloutWait::Slot)]);
    let expected = Progress {
        wanted: 3,
        current: 1,
        available: 2,
        moving: vec![1],
        waiting: vec![2],
        waits,
        ..Progress::default()
    };
    assert_eq!(fleet.progress(), expected);
    fleet.set_phase(0, 2, RunPhase::Failed);
    fleet.set_phase(1, 2, RunPhase::Ready);
    assert_eq!(fleet.waits(), [(2, RolloutWait::Relapse)]);
    fleet.run(11);
    assert_eq!(fleet.app().stalled(&replica(0).service), Some(0));
}

#[test]
fn stall_is_reported_ten_seconds_after_min_ready() {
    let mut fleet = Fleet::running(1, per_cluster(1));
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(manifest(2, "each: cluster, minReady: 20s"));
    for (seconds, stalled) in [(26, None), (4, Some(0))] {
        fleet.run(seconds);
        assert_eq!(fleet.app().stalled(&replica(0).service), stalled);
    }
}

#[test]
fn pending_replica_uses_up_the_disruption_budget() {
    for (policy, reason) in [("fence", RolloutWait::Budget), ("autonomous", RolloutWait::Successor)] {
        let mut fleet = Fleet::running(1, manifest(1, &format!("partitionPolicy: {policy}")));
        fleet.full = vec![0];
        fleet.apply(manifest(2, &format!("partitionPolicy: {policy}, replicas: 2")));
        assert_eq!(fleet.waits(), [(0, reason)]);
    }
}

#[test]
fn update_that_must_stop_first_without_any_budget_is_reported_as_such() {
    let rules = "disruptionBudget: {maxUnavailable: 0}";
    for (must_stop_first, reason) in [(false, RolloutWait::Successor), (true, RolloutWait::NoBudget)] {
        let mut fleet = Fleet::running(1, manifest(1, rules));
        fleet.mute = vec![0];
        fleet.apply(manifest(2, rules));
        fleet.call(|home, _, _| {
            let held = home.replica_mut(&replica(0)).unwrap().mandate.as_mut().unwrap();
            held.waits_for = Some(WaitsFor { must_stop_first, ..WaitsFor::default() });
        });
        assert_eq!(fleet.waits(), [(0, reason)]);
    }
}

#[test]
fn failed_replicas_are_replaced_together_only_once_the_new_version_serves() {
    let overridden = "each: cluster, overrides: [{clusters: [edge-1, edge-2, edge-3], containers: [{name: c, image: v2}]}]";
    for spec in [per_cluster(2), manifest(1, overridden)] {
        let mut fleet = Fleet::running(4, per_cluster(1));
        for cluster in 1..4 {
            fleet.set_phase(cluster, 1, RunPhase::Failed);
            fleet.set_phase(cluster, 2, RunPhase::Starting);
        }
        fleet.apply(spec);
        assert_eq!(fleet.versions(), [1, 2, 1, 1]);
        fleet.set_phase(1, 2, RunPhase::Ready);
        fleet.run(2);
        assert_eq!(fleet.versions(), [1, 2, 2, 2]);
    }
}

#[test]
fn deselected_clusters_lose_their_replicas_one_at_a_time() {
    let mut fleet = Fleet::running(4, per_cluster(1));
    fleet.set_label(0, "tier", "core");
    fleet.disconnect(1);
    fleet.mute = vec![2];
    fleet.apply(manifest(2, "each: cluster, clusterSelector: {tier: core}"));
    assert_eq!(fleet.waits(), [(1, RolloutWait::Cluster), (3, RolloutWait::Slot)]);
    fleet.mute.clear();
    fleet.run(3);
    assert_eq!(fleet.versions(), [2, 1]);
}

#[test]
fn follower_is_updated_after_the_service_that_it_follows() {
    let connected = |version| {
        let mut spec = two_services(manifest(version, "replicas: 1"));
        spec.services[1].node_selector = vec![("camera".into(), "yes".into())];
        spec.context.channels = vec![channel("s", "t", true)];
        spec.context.channels[0].delay_max = Some(Micros::from_millis(20));
        spec
    };
    let mut fleet = Fleet::running(1, connected(1));
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(connected(2));
    assert_eq!((fleet.versions(), fleet.waits()), (vec![1, 2], vec![(0, RolloutWait::Leader)]));
    fleet.set_phase(0, 2, RunPhase::Ready);
    fleet.run(2);
    assert_eq!(fleet.versions(), [2, 2]);
}

#[test]
fn replica_that_must_change_its_cluster_is_not_replaced_where_it_is() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 1"));
    fleet.apply(manifest(2, "clusterSelector: {tier: core}"));
    assert_eq!((fleet.progress().moving, fleet.versions()), (vec![0], vec![1]));
}

#[test]
fn move_that_no_cluster_takes_gives_way_to_one_within_a_cluster_and_then_goes_on() {
    for policy in ["fence", "autonomous"] {
        let placement = format!("replicas: 2, spread: {{maxPerCluster: 1}}, partitionPolicy: {policy}");
        let mut fleet = Fleet::running(3, manifest(1, &placement));
        let [blocked, movable] = [0, 1].map(|index| fleet.assignment_of(index).unwrap().0);
        fleet.full = vec![0, 1, 2];
        fleet.change(blocked, |held| held.leaving = DrainOutlook::MustLeaveCluster);
        fleet.run(5);
        fleet.change(movable, |held| held.leaving = DrainOutlook::MovableInCluster);
        fleet.run(5);
        assert_eq!(fleet.each(|held| held.offered.1), [ReplacePolicy::Keep, ReplacePolicy::StopFirst]);

        fleet.change(movable, |held| held.leaving = DrainOutlook::NotDraining);
        fleet.full = vec![blocked];
        fleet.run(60);
        assert_eq!(fleet.assignment_of(0), Some((3 - blocked - movable, 1)), "{policy}");
    }
}

#[test]
fn replica_that_has_left_its_node_and_finds_no_other_is_offered_the_new_version() {
    let placement = "each: cluster, disruptionBudget: {maxUnavailable: 0}";
    let mut fleet = Fleet::running(2, manifest(1, placement));
    fleet.full = vec![0];
    fleet.apply(manifest(2, placement));
    fleet.mute = vec![1];
    fleet.set_phase(1, 1, RunPhase::Leaving);
    fleet.change(1, |held| held.leaving = DrainOutlook::MovableInCluster);
    fleet.set_phase(1, 1, RunPhase::Waiting);
    fleet.change(1, |held| held.leaving = DrainOutlook::NotDraining);
    fleet.mute.clear();
    fleet.run(2);
    assert_eq!(fleet.each(|held| held.offered.0), [2, KEEP_VERSION]);
    fleet.run(20);
    assert_eq!(fleet.each(|held| held.offered)[1], (2, ReplacePolicy::Keep));
}
