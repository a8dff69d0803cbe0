//! Rollbacks of a change that a lead has taken and could not start.

use codeco_placement::home::RolloutWait;
use codeco_protocol::api::RolloutPhase;

use super::sites::Fleet;
use super::{WAVES, installed, is_in};

const NEVER_STOP_FIRST: &str = "disruptionBudget: {maxUnavailable: 0}, rollout: {waves: [1], soak: 2s}";
const FENCED: &str = "partitionPolicy: fence, lostAfter: 10s, rollout: {waves: [1], soak: 2s}";

/// Returns two sites and the one with a `fence` copy, whose change to `autonomous` waits.
fn with_waiting_change_of_policy(lost_after: &str) -> (Fleet, usize) {
    let mut fleet = Fleet::new(2, 1);
    fleet.apply("v1", FENCED);
    fleet.run(20);
    fleet.apply("v1", &format!("partitionPolicy: autonomous, {lost_after} {NEVER_STOP_FIRST}"));
    fleet.run(20);
    assert_eq!((fleet.starts.len(), fleet.waits()), (1, vec![RolloutWait::NoBudget]));
    let site = fleet.starts[0].site;
    (fleet, site)
}

/// Returns a site whose second node is off, and whose change from `v1` to `v2` waits for that node.
fn with_change_that_waits_for_a_node() -> Fleet {
    let mut fleet = Fleet::new(1, 2);
    fleet.uses_host_network = true;
    fleet.switch_node_off(0, 1);
    fleet.run(40);
    fleet.apply("v1", NEVER_STOP_FIRST);
    fleet.run(20);
    fleet.apply("v2", NEVER_STOP_FIRST);
    fleet.run(20);
    assert_eq!(fleet.starts.len(), 1);
    fleet
}

#[test]
fn fence_copy_stops_before_its_successor_starts_after_a_rollback() {
    for lost_after in ["lostAfter: 10s,", ""] {
        let (mut fleet, site) = with_waiting_change_of_policy(lost_after);
        fleet.apply("v1", FENCED);
        fleet.run(10);
        assert_eq!((fleet.starts.len(), fleet.progress().is_under_way()), (1, false));
        fleet.sites[site].is_cut_off = true;
        fleet.run_until(|fleet| fleet.starts.len() == 2);
        assert_eq!((fleet.copies()[site], fleet.copies()[1 - site]), (0, 1));
    }
}

#[test]
fn home_moves_no_fence_replica_whose_lead_has_missed_the_rollback() {
    let (mut fleet, site) = with_waiting_change_of_policy("lostAfter: 10s,");
    fleet.sites[site].is_cut_off = true;
    fleet.apply("v1", FENCED);
    fleet.run(200);
    assert_eq!(fleet.copies()[1 - site], 0);
}

#[test]
fn fence_copy_stops_at_its_own_limit_while_a_change_waits() {
    let (mut fleet, site) = with_waiting_change_of_policy("");
    fleet.delay_stops();
    fleet.sites[site].is_cut_off = true;
    fleet.run(16);
    fleet.finish_stops();
    assert_eq!(fleet.copies(), [0, 0]);
}

#[test]
fn withdrawn_version_never_starts_also_under_a_new_lead_without_the_home() {
    let mut fleet = with_change_that_waits_for_a_node();
    fleet.apply("v1", NEVER_STOP_FIRST);
    assert!(fleet.progress().is_under_way(), "the lead has not confirmed it");
    fleet.run_until(|fleet| !fleet.progress().is_under_way());
    fleet.sites[0].is_cut_off = true;
    fleet.switch_node_on(0, 1);
    fleet.run(40);
    assert_eq!(fleet.starts.len(), 1);
    fleet.switch_off(&[0]);
    fleet.switch_on(0);
    fleet.run(60);
    assert_eq!((fleet.touched("v2").len(), fleet.running("v1").len()), (0, 1));
}

#[test]
fn lead_that_does_not_know_rollbacks_replaces_the_copy_with_the_restored_version() {
    let mut fleet = with_change_that_waits_for_a_node();
    fleet.sites[0].is_released = true;
    fleet.apply("v1", NEVER_STOP_FIRST);
    fleet.run(10);
    assert_eq!(fleet.waits(), [RolloutWait::Confirmation]);
    fleet.switch_node_on(0, 1);
    fleet.run_until(|fleet| !fleet.progress().is_under_way());
    assert_eq!((fleet.touched("v2").len(), fleet.images_on(0, 1)), (0, vec!["v1"]));
}

#[test]
fn change_after_a_rollback_reaches_the_lead() {
    let mut fleet = with_change_that_waits_for_a_node();
    fleet.apply("v1", NEVER_STOP_FIRST);
    fleet.run(10);
    fleet.switch_node_on(0, 1);
    fleet.apply("v2", NEVER_STOP_FIRST);
    fleet.run_until(|fleet| fleet.running("v1").is_empty());
    assert_eq!(fleet.images_on(0, 1), ["v2"]);
}

#[test]
fn rollback_without_waves_replaces_only_the_copy_that_has_left_the_version() {
    for placement in ["replicas: 3", "each: cluster", "replicas: 3, partitionPolicy: fence"] {
        let mut fleet = Fleet::new(3, 1);
        fleet.apply("v1", placement);
        fleet.run(20);
        fleet.apply("bad", placement);
        fleet.run(20);
        assert_eq!(fleet.starts.len(), 4, "{placement}");
        fleet.apply("v1", placement);
        fleet.run(10);
        fleet.compact_and_restart_home();
        fleet.run(40);
        assert_eq!((fleet.starts.len(), fleet.progress().current), (5, 3), "{placement}");
    }
}

#[test]
fn settings_replace_no_copy_that_a_rollback_has_left_alone() {
    let mut fleet = installed(3, 1, WAVES);
    fleet.apply("bad", WAVES);
    fleet.run_until(is_in(RolloutPhase::Stopped));
    fleet.apply("v1", WAVES);
    fleet.run_until(is_in(RolloutPhase::Complete));
    let starts = fleet.starts.len();
    for soak in 1..=11 {
        fleet.apply("v1", &format!("each: cluster, rollout: {{waves: [1], soak: {soak}s}}"));
    }
    fleet.run(20);
    fleet.apply("v1", "each: cluster");
    fleet.compact_and_restart_home();
    fleet.run(30);
    assert_eq!((fleet.starts.len(), fleet.progress().current), (starts, 3));
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    use codeco_placement::rules::Rule;
    super::assert_each_fails_without_its_rule(&[
        (Rule::RollbackReachesLead, fence_copy_stops_before_its_successor_starts_after_a_rollback),
        (Rule::RollbackReachesLead, withdrawn_version_never_starts_also_under_a_new_lead_without_the_home),
        (Rule::CopyKeepsItsSilenceLimit, fence_copy_stops_at_its_own_limit_while_a_change_waits),
        (Rule::RollbackIsJournalled, settings_replace_no_copy_that_a_rollback_has_left_alone),
    ]);
}
