//! A version that nodes reject, as for a missing ConfigMap, has failed like one that never becomes ready.

use codeco_placement::home::RolloutWait;
use codeco_placement::ledger::Maintenance::Draining;

use super::sites::Fleet;

const WAVES: &str = "rollout: {waves: [1], soak: 10s, progressDeadline: 10s}";

/// Returns a fleet in which the update from `v1` has been rejected for a minute.
fn rejected(sites: usize, nodes: usize, placement: &str) -> Fleet {
    let mut fleet = Fleet::new(sites, nodes);
    fleet.apply("v1", placement);
    fleet.run(30);
    fleet.apply("rejected", placement);
    fleet.run(60);
    fleet
}

#[test]
fn home_knows_the_reason_of_a_rejected_first_version() {
    let mut fleet = Fleet::new(1, 2);
    fleet.apply("rejected", "");
    fleet.run(10);
    for _ in 0..30 {
        let rejection = fleet.app().rejection_of(&("web".parse().unwrap(), 0)).unwrap();
        assert!(rejection.reason.contains("no such ConfigMap"), "{rejection:?}");
        fleet.run(2);
    }
    fleet.apply("v1", "");
    fleet.run_until(|fleet| fleet.progress().current == 1);
    assert_eq!(fleet.app().rejection_of(&("web".parse().unwrap(), 0)), None);
}

#[test]
fn fence_replica_returns_to_the_last_good_version_and_stays_there() {
    for placement in ["partitionPolicy: fence", "partitionPolicy: fence, each: cluster"] {
        let mut fleet = rejected(1, 3, placement);
        let starts = fleet.starts.len();
        fleet.run(120);
        assert_eq!((fleet.running("v1").len(), fleet.starts.len()), (1, starts), "{placement}");
        assert_eq!(fleet.waits(), [RolloutWait::Retry]);
        fleet.apply("v2", placement);
        fleet.run_until(|fleet| fleet.running("v2").len() == 1);
    }
}

#[test]
fn drain_moves_the_old_copy_without_a_gap() {
    for rollout in ["", WAVES] {
        let mut fleet = rejected(1, 3, rollout);
        assert!(fleet.app().has_failed_version(&fleet.app().spec.services[0]));
        let node = (0..3).find(|node| fleet.images_on(0, *node).contains(&"v1")).unwrap();
        fleet.maintain(0, node, Draining);
        fleet.run_until(|fleet| {
            assert_eq!(fleet.running("v1").len(), 1, "{rollout}: {:?}", fleet.starts);
            fleet.images_on(0, node).is_empty()
        });
    }
}

#[test]
fn replica_that_must_leave_its_cluster_gets_the_last_good_version() {
    let mut fleet = rejected(2, 1, "");
    let site = fleet.running("v1").pop_first().unwrap();
    fleet.maintain(site, 0, Draining);
    fleet.run(40);
    assert_eq!(Vec::from_iter(fleet.running("v1")), [1 - site]);
}

#[test]
fn old_copy_that_is_lost_with_its_node_is_replaced_in_its_version() {
    for rollout in ["", WAVES] {
        let mut fleet = rejected(1, 3, rollout);
        let node = (0..3).find(|node| fleet.images_on(0, *node).contains(&"v1")).unwrap();
        fleet.switch_node_off(0, node);
        fleet.run_until(|fleet| fleet.running("v1").len() == 1 && fleet.progress().available == 1);
        fleet.apply("v2", rollout);
        fleet.run_until(|fleet| fleet.progress().current == 1);
    }
}

#[test]
fn scaling_down_keeps_a_serving_copy_while_the_rejected_replica_changes_clusters() {
    let mut fleet = Fleet::new(2, 1);
    fleet.uses_host_network = true;
    fleet.apply("v1", "replicas: 2");
    fleet.run(30);
    fleet.apply("rejected", "replicas: 2");
    fleet.run_until(|fleet| !fleet.touched("rejected").is_empty());
    fleet.apply("rejected", "replicas: 1");
    for _ in 0..30 {
        fleet.run(2);
        let copies = (0..2).flat_map(|site| fleet.images_on(site, 0)).filter(|image| *image == "v1").count();
        let starting = fleet.starts.iter().filter(|it| it.image == "v1" && it.second == fleet.second).count();
        assert!(copies > starting, "nothing serves at {}: {:?}", fleet.second, fleet.starts);
    }
}
