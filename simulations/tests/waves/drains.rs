//! Drains of a whole site.

use codeco_placement::ledger::Maintenance::{Draining, Open};
use codeco_protocol::api::RolloutPhase;

use super::sites::Fleet;

/// Returns two sites. The first runs all replicas, and its drain has just begun.
fn draining(image: &str, placement: &str) -> Fleet {
    let mut fleet = Fleet::new(2, 1);
    fleet.maintain_site(1, Draining);
    fleet.apply(image, placement);
    fleet.run(20);
    fleet.maintain_site(1, Open);
    fleet.maintain_site(0, Draining);
    fleet
}

#[test]
fn autonomous_copies_leave_one_at_a_time_and_each_after_its_successor_serves() {
    for budget in [0, 1] {
        let mut fleet =
            draining("v1", &format!("replicas: 3, disruptionBudget: {{maxUnavailable: {budget}}}"));
        fleet.run_until(|fleet| {
            let ready =
                fleet.starts.iter().filter(|start| start.site == 1 && start.second < fleet.second).count();
            assert!(fleet.copies()[0] + ready >= 3 && fleet.copies()[1] <= ready + 1, "{:?}", fleet.copies());
            fleet.copies() == [0, 3]
        });
        assert_eq!(fleet.starts.len(), 6);
    }
}

#[test]
fn move_goes_on_after_a_restart_of_the_home() {
    let mut fleet = draining("v1", "replicas: 1, disruptionBudget: {maxUnavailable: 0}");
    fleet.run_until(|fleet| fleet.copies() == [1, 1]);
    fleet.compact_and_restart_home();
    fleet.run_until(|fleet| fleet.copies() == [0, 1]);
    assert_eq!(fleet.starts.len(), 2);
}

#[test]
fn fence_copy_stops_first() {
    let mut fleet = draining("v1", "replicas: 1, partitionPolicy: fence");
    fleet.delay_stops();
    fleet.run(10);
    assert_eq!(fleet.copies(), [1, 0]);
    fleet.finish_stops();
    fleet.run_until(|fleet| fleet.copies() == [0, 1]);
}

#[test]
fn change_to_fence_during_a_move_starts_nothing_beside_the_old_copy() {
    let mut fleet = draining("v1", "replicas: 1");
    fleet.run_until(|fleet| fleet.copies() == [1, 1]);
    fleet.apply("v2", "replicas: 1, partitionPolicy: fence");
    fleet.run_until(|fleet| !fleet.running("v2").is_empty());
    assert!(fleet.running("v1").is_empty());
    fleet.run_until(|fleet| fleet.copies() == [0, 1]);
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    use codeco_placement::rules::Rule;
    super::assert_each_fails_without_its_rule(&[
        (
            Rule::SuccessorPrecedesRecall,
            autonomous_copies_leave_one_at_a_time_and_each_after_its_successor_serves,
        ),
        (Rule::FailedSiteKeepsTrying, installation_that_has_stopped_at_a_drained_node_goes_on_after_uncordon),
    ]);
}

#[test]
fn installation_that_has_stopped_at_a_drained_node_goes_on_after_uncordon() {
    let mut fleet = Fleet::new(2, 1);
    fleet.run(5);
    for site in 0..2 {
        fleet.maintain(site, 0, Draining);
    }
    fleet.apply("v1", "each: cluster, rollout: {waves: [1], soak: 2s, progressDeadline: 10s}");
    fleet.run_until(super::is_in(RolloutPhase::Stopped));
    for site in 0..2 {
        fleet.maintain(site, 0, Open);
    }
    fleet.run_until(|fleet| fleet.copies() == [1, 1]);
}

#[test]
fn successor_that_fails_in_a_drain_is_no_stopped_rollout() {
    let is_stalled = |fleet: &Fleet| fleet.app().stalled(&"web".parse().unwrap()).is_some();
    let is_stopped = |fleet: &Fleet| fleet.app().has_stopped_rollout(&fleet.app().spec.services[0]);
    let mut fleet = Fleet::new(1, 2);
    fleet.apply("v1", "partitionPolicy: fence");
    fleet.run(20);
    fleet.drain_node(0);
    fleet.run_until(|fleet| fleet.starts.len() == 2);
    fleet.crash_copies(0);
    fleet.run_until(is_stalled);
    assert!(!is_stopped(&fleet));

    // The first version never served, so there is no last good one to tell of the rollout.
    let mut fleet = Fleet::new(1, 2);
    fleet.apply("hang", "");
    fleet.run(20);
    fleet.apply("bad", "");
    fleet.run_until(is_stalled);
    assert!(is_stopped(&fleet));
}

#[test]
fn server_that_starts_slowly_leaves_a_drained_site() {
    let mut fleet = Fleet::new(2, 1);
    fleet.start_takes = codeco_protocol::units::Micros::from_secs(30);
    fleet.apply("v1", "replicas: 1");
    fleet.run(40);
    let site = *fleet.running("v1").first().unwrap();
    fleet.maintain_site(site, Draining);
    fleet.run(50);
    assert_eq!((fleet.copies()[site], fleet.progress().available, fleet.starts.len()), (0, 1, 2));
}
