//! A stopped rollout is a safe state: failovers, scaling and drains go on in the last good version.

use codeco_placement::ledger::Maintenance::{Draining, Open};
use codeco_protocol::api::RolloutPhase::{Complete, Stopped};
use codeco_protocol::units::Micros;

use super::sites::Fleet;
use super::{installed, is_in};

const WAVES: &str = "rollout: {waves: [1], soak: 10s, progressDeadline: 10s}";

/// Returns a fleet whose update from `v1` to `hang` has stalled. At a site of one node, that has cost a good copy.
fn stalled(sites: usize, nodes: usize, placement: &str) -> Fleet {
    let mut fleet = Fleet::new(sites, nodes);
    fleet.uses_host_network = true;
    fleet.apply("v1", placement);
    fleet.run(30);
    fleet.apply("hang", placement);
    fleet.run(20);
    assert_eq!(count(&fleet, "hang"), 1);
    fleet
}

/// Returns fleets whose update from `v1` requests more CPU than any node has, each with its description. They differ in
/// their policy, in having waves, and in whether such an update was rolled back before.
fn too_large(sites: usize, nodes: usize, placement: &str) -> Vec<(Fleet, String)> {
    let mut fleets = Vec::new();
    for (policy, rollout) in [("autonomous", ""), ("autonomous", WAVES), ("fence", ""), ("fence", WAVES)] {
        for tries in [1, 2] {
            let placement = format!("{placement}, partitionPolicy: {policy}, {rollout}");
            let mut fleet = Fleet::new(sites, nodes);
            for _ in 0..tries {
                fleet.apply("v1", &placement);
                fleet.run(40);
                fleet.edit(r#""image":"v1""#, r#""image":"v2","resources":{"requests":{"cpu":"999"}}"#);
                fleet.run(40);
            }
            // Several offers of the update reach a copy while it starts.
            fleet.start_takes = Micros::from_secs(14);
            fleets.push((fleet, format!("{placement}, try {tries}")));
        }
    }
    fleets
}

/// Asserts that a fixed version replaces all copies that can be reached.
fn assert_fix_rolls_out(fleet: &mut Fleet) {
    fleet.start_takes = Micros::from_secs(2);
    let json = fleet.app().spec.manifest_json.replace("999", "1").replace(r#""v2""#, r#""v3""#);
    fleet.apply_text(&json, false);
    fleet.run_until(|fleet| fleet.progress().current == fleet.progress().wanted && count(fleet, "v3") > 0);
}

fn count(fleet: &Fleet, image: &str) -> usize {
    fleet.ledger_specs().filter(|spec| spec.containers[0].image == image).count()
}

#[test]
fn failover_gets_the_last_good_version_also_after_a_restart_of_the_home() {
    let mut fleet =
        stalled(3, 1, &format!("replicas: 2, spread: {{maxPerCluster: 1}}, lostAfter: 10s, {WAVES}"));
    let spare = fleet.copies().iter().position(|copies| *copies == 0).unwrap();
    fleet.compact_and_restart_home();
    fleet.run(4);
    fleet.switch_off(&fleet.running("v1"));
    fleet.run_until(|fleet| fleet.copies()[spare] == 1);
    fleet.run(20);
    assert_eq!(fleet.images_on(spare, 0), ["v1"]);
}

#[test]
fn added_replicas_get_the_last_good_version_and_later_the_fix() {
    for rollout in ["", WAVES] {
        let mut fleet = stalled(2, 1, &format!("replicas: 2, {rollout}"));
        fleet.apply("hang", &format!("replicas: 4, {rollout}"));
        fleet.run(20);
        assert_eq!((count(&fleet, "v1"), count(&fleet, "hang")), (3, 1));
        fleet.apply("v2", &format!("replicas: 4, {rollout}"));
        fleet.run_until(|fleet| count(fleet, "v2") == 4 && fleet.app().last_good_versions().next().is_none());
    }
}

#[test]
fn stalled_update_that_shares_its_node_costs_no_good_copy_through_scaling_and_a_drain() {
    let mut fleet = installed(2, 1, "replicas: 2");
    for replicas in [2, 4] {
        fleet.apply("hang", &format!("replicas: {replicas}"));
        fleet.run(30);
        assert_eq!((count(&fleet, "v1"), count(&fleet, "hang")), (replicas, 1));
    }
    let good = 1 - fleet.touched("hang").first().unwrap();
    fleet.maintain_site(good, Draining);
    fleet.run(60);
    assert_eq!((fleet.copies()[good], count(&fleet, "v1"), count(&fleet, "hang")), (0, 4, 1));
    fleet.apply("v2", "replicas: 4");
    fleet.run_until(|fleet| count(fleet, "v2") == 4 && fleet.ledger_specs().count() == 4);
}

#[test]
fn scaling_through_zero_releases_the_failed_version_only_after_a_restart() {
    let mut fleet = stalled(1, 1, "replicas: 3");
    for replicas in [0, 3] {
        fleet.apply("hang", &format!("replicas: {replicas}"));
        fleet.run(20);
    }
    assert_eq!((count(&fleet, "v1"), count(&fleet, "hang")), (3, 0));
    fleet.apply_renewing("hang", "replicas: 3", true);
    fleet.run_until(|fleet| count(fleet, "hang") == 1);
}

#[test]
fn version_that_was_applied_at_zero_replicas_is_the_only_one_to_start() {
    let mut fleet = installed(1, 1, "replicas: 1");
    for replicas in [0, 2] {
        fleet.apply("v2", &format!("replicas: {replicas}"));
        fleet.run(20);
    }
    assert_eq!((fleet.starts.len(), count(&fleet, "v2")), (3, 2));
}

#[test]
fn scaling_up_during_a_soak_brings_the_new_version_to_no_further_cluster() {
    let placement = |replicas| format!("replicas: {replicas}, rollout: {{waves: [1], soak: 60s}}");
    let mut fleet = installed(3, 1, &placement(3));
    for replicas in [3, 9] {
        fleet.apply("v2", &placement(replicas));
        fleet.run(16);
    }
    assert_eq!((fleet.touched("v2").len(), fleet.copies().iter().sum::<usize>()), (1, 9));
    fleet.run_until(is_in(Complete));
    assert_eq!(count(&fleet, "v2"), 9);
}

#[test]
fn scaling_down_keeps_a_serving_copy_until_the_broken_replica_is_fixed() {
    let mut fleet = stalled(1, 1, "replicas: 3");
    fleet.apply("hang", "replicas: 1");
    fleet.run(20);
    fleet.compact_and_restart_home();
    fleet.run(20);
    assert_eq!(fleet.images_on(0, 0), ["hang", "v1"]);
    fleet.apply("v2", "replicas: 1");
    fleet.run_until(|fleet| fleet.images_on(0, 0) == ["v2"]);
}

#[test]
fn any_node_can_be_drained_while_all_good_copies_go_on() {
    for node in 0..3 {
        let mut fleet = stalled(1, 3, "replicas: 3");
        fleet.maintain(0, node, Draining);
        for _ in 0..20 {
            fleet.run(2);
            assert!(count(&fleet, "v1") >= 3 && count(&fleet, "hang") <= 1, "node {node}");
        }
        assert_eq!(fleet.images_on(0, node), [""; 0], "node {node}");
    }
}

#[test]
fn good_copy_beside_a_stalled_update_is_replaced_when_its_node_dies() {
    let mut fleet = stalled(1, 3, "replicas: 1");
    let node = (0..3).find(|node| fleet.images_on(0, *node) == ["v1"]).unwrap();
    fleet.switch_node_off(0, node);
    fleet.run_until(|fleet| (0..3).any(|other| other != node && fleet.images_on(0, other).contains(&"v1")));
    fleet.apply("v2", "replicas: 1");
    fleet.run_until(|fleet| count(fleet, "v2") == 1 && count(fleet, "hang") == 0);
}

#[test]
fn drain_keeps_the_surplus_copy_that_serves_in_place_of_a_broken_one() {
    for policy in ["autonomous", "fence"] {
        for node in 0..3 {
            let placement = |replicas| format!("replicas: {replicas}, partitionPolicy: {policy}");
            let mut fleet = stalled(1, 3, &placement(2));
            fleet.apply("hang", &placement(1));
            fleet.run(10);
            fleet.maintain(0, node, Draining);
            fleet.run(60);
            assert!(count(&fleet, "v1") >= 1, "{policy} on node {node}");
            assert!(fleet.images_on(0, node).is_empty(), "{policy} on node {node}");
        }
    }
}

#[test]
fn broken_fence_replica_is_restored_when_a_drain_needs_the_budget() {
    for node in 0..3 {
        let mut fleet = stalled(1, 4, "replicas: 3, partitionPolicy: fence");
        fleet.maintain(0, node, Draining);
        for _ in 0..30 {
            fleet.run(2);
            assert!(count(&fleet, "v1") >= 2, "node {node}");
        }
        assert_eq!((fleet.images_on(0, node).len(), count(&fleet, "v1")), (0, 3), "node {node}");
    }
}

#[test]
fn cluster_of_a_surplus_copy_can_be_drained() {
    let placement = |replicas| format!("replicas: {replicas}, spread: {{maxPerCluster: 1}}");
    let mut fleet = stalled(3, 1, &placement(2));
    fleet.apply("hang", &placement(1));
    fleet.run(10);
    let good = *fleet.running("v1").first().unwrap();
    fleet.maintain_site(good, Draining);
    fleet.run(60);
    assert_eq!((fleet.copies()[good], count(&fleet, "v1")), (0, 1));
}

#[test]
fn update_that_fits_nowhere_blocks_no_drain_of_a_node() {
    for (mut fleet, case) in too_large(1, 4, "replicas: 3") {
        for node in 0..3 {
            let (starts, moves) = (fleet.starts.len(), fleet.images_on(0, node).len());
            fleet.maintain(0, node, Draining);
            fleet.run(80);
            let seen = (fleet.images_on(0, node).len(), count(&fleet, "v1"), fleet.starts.len() - starts);
            assert_eq!(seen, (0, 3, moves), "{case}, node {node}");
            fleet.maintain(0, node, Open);
        }
        // The drains have passed the update from one replica to another.
        fleet.sites[0].is_cut_off = true;
        (0..4).filter(|node| *node != 2).for_each(|node| {
            fleet.switch_node_off(0, node);
            fleet.run(60);
            assert_eq!(count(&fleet, "v1"), 3, "{case}, without node {node}");
            fleet.switch_node_on(0, node);
            fleet.run(30);
        });
    }
}

#[test]
fn update_that_fits_nowhere_blocks_no_drain_that_empties_a_site() {
    for is_whole_site in [true, false] {
        for (mut fleet, case) in too_large(2, 1, "replicas: 1") {
            let site = *fleet.running("v1").first().unwrap();
            if is_whole_site {
                fleet.maintain_site(site, Draining);
            } else {
                fleet.maintain(site, 0, Draining);
            }
            fleet.run(100);
            let seen = (fleet.copies()[site], count(&fleet, "v1"), fleet.starts.len());
            assert_eq!(seen, (0, 1, 2), "{case}, whole site: {is_whole_site}");
            assert_fix_rolls_out(&mut fleet);
        }
    }
}

#[test]
fn cluster_with_good_copies_can_be_drained() {
    let mut fleet = stalled(2, 1, "replicas: 4");
    let good = 1 - fleet.touched("hang").first().unwrap();
    assert!(fleet.copies()[good] > 0);
    fleet.maintain_site(good, Draining);
    fleet.run(60);
    assert_eq!((fleet.copies()[good], count(&fleet, "v1"), count(&fleet, "hang")), (0, 3, 1));
}

#[test]
fn rollout_stays_stopped_when_its_failed_cluster_is_drained() {
    for (image, replicas) in [("hang", "replicas: 2"), ("crash", "replicas: 2"), ("hang", "each: cluster")] {
        let placement = format!("{replicas}, rollout: {{waves: [1], soak: 30s, progressDeadline: 16s}}");
        let mut fleet = installed(2, 2, &placement);
        fleet.apply(image, &placement);
        fleet.run_until(is_in(Stopped));
        let good = count(&fleet, "v1");
        fleet.maintain_site(0, Draining);
        for _ in 0..30 {
            fleet.run(2);
            assert!(count(&fleet, "v1") >= good || replicas == "each: cluster", "{image}");
        }
        assert_eq!((fleet.status().phase, fleet.copies()[0], fleet.touched(image).len()), (Stopped, 0, 1));
        fleet.apply("v2", &placement);
        fleet.run_until(|fleet| count(fleet, "v1") == 0 && fleet.status().phase == Complete);
    }
}

#[test]
fn drain_that_leaves_no_room_to_overlap_stops_no_good_copy_for_the_failed_version() {
    for (node, rollout) in [(0, ""), (1, ""), (0, WAVES), (1, WAVES)] {
        let mut fleet = stalled(1, 2, &format!("replicas: 2, {rollout}"));
        fleet.maintain(0, node, Draining);
        fleet.run(60);
        assert_eq!((fleet.images_on(0, node).len(), count(&fleet, "v1")), (0, 2), "node {node}, {rollout}");
    }
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    use codeco_placement::rules::Rule::{
        LastGoodVersionStandsIn, StuckUpdateBlocksNoDrain, SurplusCoversBrokenReplicas,
    };
    super::assert_each_fails_without_its_rule(&[
        (LastGoodVersionStandsIn, failover_gets_the_last_good_version_also_after_a_restart_of_the_home),
        (LastGoodVersionStandsIn, added_replicas_get_the_last_good_version_and_later_the_fix),
        (LastGoodVersionStandsIn, scaling_up_during_a_soak_brings_the_new_version_to_no_further_cluster),
        (SurplusCoversBrokenReplicas, scaling_down_keeps_a_serving_copy_until_the_broken_replica_is_fixed),
        (StuckUpdateBlocksNoDrain, any_node_can_be_drained_while_all_good_copies_go_on),
        (StuckUpdateBlocksNoDrain, cluster_with_good_copies_can_be_drained),
    ]);
}

#[test]
fn site_without_its_home_replaces_the_lost_old_copy_in_the_last_good_version() {
    for (image, has_new_leader) in [("hang", false), ("hang", true), ("rejected", false), ("rejected", true)]
    {
        let mut fleet = Fleet::new(1, 3);
        fleet.uses_host_network = true;
        fleet.apply("v1", "");
        fleet.run(30);
        fleet.apply(image, "");
        fleet.run(30);
        fleet.sites[0].is_cut_off = true;
        let node = (0..3).find(|node| fleet.images_on(0, *node) == ["v1"]).unwrap();
        fleet.switch_node_off(0, node);
        if has_new_leader {
            fleet.elect_leader(0);
        }
        fleet.run_until(|fleet| count(fleet, "v1") == 1);

        // The home returns while the copy is still starting.
        fleet.sites[0].is_cut_off = false;
        let starts = |fleet: &Fleet| fleet.starts.iter().filter(|start| start.image == "v1").count();
        fleet.run(60);
        assert_eq!((count(&fleet, "v1"), starts(&fleet)), (1, 2), "{image}, new leader: {has_new_leader}");
        fleet.apply("v2", "");
        fleet.run_until(|fleet| count(fleet, "v2") == 1 && count(fleet, "v1") == 0);
    }
}

#[test]
fn replica_whose_update_fits_nowhere_fails_over_in_the_last_good_version() {
    for (nodes, is_cut_off) in [(3, false), (3, true), (1, true)] {
        for (mut fleet, case) in too_large(1, nodes, "replicas: 1") {
            let case = format!("{case}, {nodes} nodes, cut off: {is_cut_off}");
            fleet.sites[0].is_cut_off = is_cut_off;
            let node = (0..nodes).find(|node| fleet.images_on(0, *node) == ["v1"]).unwrap();
            fleet.switch_node_off(0, node);
            fleet.run(40);
            if nodes == 1 {
                fleet.switch_node_on(0, node);
            }
            fleet.run(30);
            assert_eq!(count(&fleet, "v1"), 1, "{case}");

            fleet.sites[0].is_cut_off = false;
            fleet.run(40);
            assert_eq!((fleet.progress().available, fleet.starts.len()), (1, 2), "{case}");
            assert_fix_rolls_out(&mut fleet);
        }
    }
}

#[test]
fn replica_whose_update_fits_nowhere_leaves_a_lost_site_in_the_last_good_version() {
    for (mut fleet, _) in too_large(2, 1, "replicas: 1, lostAfter: 10s") {
        let lost = fleet.running("v1");
        fleet.switch_off(&lost);
        fleet.run_until(|fleet| !fleet.running("v1").is_subset(&lost));
        assert_fix_rolls_out(&mut fleet);
    }
}

#[test]
fn copy_that_was_stopped_for_a_slow_successor_does_not_come_back() {
    let mut fleet = stalled(1, 1, "replicas: 1");
    fleet.run(60);
    assert_eq!((count(&fleet, "hang"), fleet.starts.len()), (1, 2));
}
