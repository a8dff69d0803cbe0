//! Tests of manual and automatic rollbacks.

use codeco_protocol::api::{API_VERSION, FleetRules};
use codeco_protocol::workload::FallbackManifest;

use super::simulated_fleet::{Fleet, manifest, per_cluster, staged};
use super::*;
use crate::home::validation::NUMBER_MAX;

const AUTOMATIC: &str = "waves: [1], autoRollback: true";

/// Applies a version that fails in the first cluster. Returns the generation that the home goes back to.
fn fail_with(fleet: &mut Fleet, spec: AppSpec) -> Result<u64, RollbackObstacle> {
    fleet.set_phase(0, 9, RunPhase::Failed);
    fleet.apply(spec);
    let outcomes = fleet.notes.iter().filter_map(|note| match note {
        HomeNote::RolledBack(.., rollback) => Some(Ok(rollback.restored_generation)),
        HomeNote::NotRolledBack(.., obstacle) => Some(Err(obstacle.clone())),
        _ => None,
    });
    let [outcome] = Vec::from_iter(outcomes).try_into().unwrap();
    outcome
}

#[test]
fn rollback_replaces_only_the_replicas_that_received_the_change() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.set_phase(0, 2, RunPhase::Failed);
    fleet.apply(per_cluster(2));
    fleet.apply(per_cluster(1));
    fleet.restart_home();
    fleet.run(12);
    assert_eq!((fleet.generations(), fleet.progress().current), (vec![3, 1, 1], 3));
    assert_eq!(
        fleet.each(|held| held.offered.0),
        [3, 1, 1],
        "a leader is offered the generation that it runs"
    );
    let service = &fleet.app().spec.services[0];
    assert_eq!([1, 2, 3].map(|it| fleet.app().is_up_to_date(service, it)), [true, false, true]);
    fleet.restart_replicas();
    assert_eq!(fleet.generations(), [4; 3]);
}

#[test]
fn staged_rollback_skips_the_waves_that_untouched_clusters_fill() {
    let mut fleet = Fleet::running(4, per_cluster(1));
    fleet.apply(staged(2, "waves: [2]"));
    fleet.apply(staged(1, "waves: [1, 2, 3]"));
    assert_eq!((fleet.rollout().wave, fleet.generations()), (3, vec![3, 2, 1, 1]));
}

#[test]
fn rollback_waits_until_a_leader_that_could_replace_its_replica_confirms() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.mute = vec![0];
    fleet.apply(per_cluster(2));
    fleet.apply(per_cluster(1));
    assert_eq!(fleet.waits(), [(0, RolloutWait::Confirmation)]);
    fleet.mute.clear();
    fleet.run(2);
    assert_eq!(fleet.each(|held| held.rollback), [Some(Rollback { restored: 1, newest: 3 }); 2]);
    assert_eq!((fleet.generations(), fleet.progress().is_under_way()), (vec![1, 1], false));
}

#[test]
fn next_generation_exceeds_a_plausible_rollback_that_only_a_leader_knows() {
    for (newest, next) in [(5, 6), (NUMBER_MAX, 2), (u64::MAX, 2)] {
        let mut fleet = Fleet::running(1, per_cluster(1));
        fleet.change(0, |held| held.rollback = Some(Rollback { restored: 1, newest }));
        fleet.apply(per_cluster(2));
        assert_eq!(fleet.generations(), [next]);
    }
}

#[test]
fn failed_rollout_goes_back_to_the_last_version_that_passed_all_waves() {
    for (seconds, restored) in [(0, 1), (10, 1), (20, 2)] {
        let mut fleet = Fleet::running(2, per_cluster(1));
        fleet.apply(staged(2, AUTOMATIC));
        fleet.run(seconds);
        assert_eq!(fail_with(&mut fleet, staged(9, AUTOMATIC)), Ok(restored.into()));
        fleet.run(12);
        assert_eq!(fleet.versions(), [restored; 2]);
        assert!(fleet.app().rolled_back().unwrap().reason.contains("edge-0"));
    }
}

#[test]
fn version_is_complete_without_an_unreachable_cluster_but_not_without_a_starting_one() {
    for (is_reachable, fallback) in [(false, None), (true, Some(1))] {
        let mut fleet = Fleet::running(3, per_cluster(1));
        fleet.set_phase(2, 2, RunPhase::Starting);
        fleet.apply(staged(2, AUTOMATIC));
        if !is_reachable {
            fleet.disconnect(2);
        }
        assert_eq!(fleet.rollout().falls_back_to, Some(1));
        fleet.run(22);
        assert_eq!(fleet.rollout().falls_back_to, fallback);
    }
}

#[test]
fn complete_version_remains_the_fallback_after_a_restart_of_its_replicas() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.apply(staged(2, AUTOMATIC));
    fleet.run(20);
    fleet.restart_replicas();
    assert_eq!(fail_with(&mut fleet, staged(9, AUTOMATIC)), Ok(3));
}

#[test]
fn earlier_version_counts_as_complete_if_every_reachable_cluster_serves_it() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.set_phase(1, 1, RunPhase::Starting);
    fleet.disconnect(1);
    assert_eq!(fail_with(&mut fleet, staged(9, AUTOMATIC)), Ok(1));
}

#[test]
fn home_that_starts_from_a_backup_can_roll_back_an_adoptable_application() {
    let version = |number| {
        manifest(number, &format!("each: cluster, adoptAfter: 10s, rollout: {{soak: 10s, {AUTOMATIC}}}"))
    };
    let mut fleet = Fleet::running(2, version(1));
    fleet.run(25);
    fleet.apply(version(2));
    fleet.apply(version(3));
    let records = fleet.app().records(AppUid(1));
    fleet.home = Home::recover(HomeConfig::new(HOME, 1), &records);
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.set_phase(0, 3, RunPhase::Failed);
    fleet.run(60);
    assert_eq!(fleet.versions(), [1, 1], "{:?}", fleet.notes.last());
    assert_eq!(fleet.generations(), [4, 1], "the second replica never had the change");
    assert_eq!(fleet.app().extensions.get::<FallbackManifest>(""), None);
}

#[test]
fn automatic_rollback_must_fit_the_quota_of_its_namespace() {
    let larger = "each: node, overrides: [{clusters: [edge-0], containers: [{name: c, resources: {requests: {cpu: 300m}}}]}]";
    // The earlier version requests 2 × 300 + 100 millicores, and the neighbour 100.
    for (namespace, quota, fits) in [("default", 800, true), ("default", 799, false), ("other", 700, true)] {
        let mut fleet = Fleet::running(2, manifest(1, larger));
        fleet.feed(HomeInput::Nodes(vec![
            fleet.node(0, "m", 1),
            fleet.node(0, "n", 2),
            fleet.node(1, "n", 3),
        ]));
        let mut neighbour = manifest(1, "clusterSelector: {tier: none}");
        neighbour.context.uid = AppUid(2);
        neighbour.context.name = AppName::new("b").unwrap();
        neighbour.context.namespace = Namespace::new(namespace).unwrap();
        fleet.apply(neighbour);
        let rules = format!(
            "apiVersion: {API_VERSION}\nkind: FleetRules\nnamespaces: [{{names: [default], quota: {{cpu: {quota}m}}}}]"
        );
        fleet.home.set_fleet_rules(Some(FleetRules::parse(&rules).unwrap().into()));
        let outcome = fail_with(&mut fleet, manifest(9, &format!("each: node, rollout: {{{AUTOMATIC}}}")));
        assert_eq!(
            outcome.map_err(|it| matches!(it, RollbackObstacle::Rules(_))),
            if fits { Ok(1) } else { Err(true) },
            "{namespace}, {quota}"
        );
    }
}

#[test]
fn home_that_has_met_another_has_its_rollback_confirmed_again() {
    let mut fleet = Fleet::running(1, manifest(1, "adoptAfter: 10s"));
    fleet.full = vec![0];
    fleet.apply(manifest(2, "adoptAfter: 10s"));
    let backup = AppRecords(fleet.app().records(AppUid(1))).into_backup().unwrap();
    fleet.apply(manifest(1, "adoptAfter: 10s"));
    let confirmed = [Some(Rollback { restored: 1, newest: 3 })];
    assert_eq!(fleet.each(|held| held.rollback), confirmed);

    // A new leader, which has forgotten the rollback, takes version 2 from an adopter.
    fleet.change(0, |held| held.rollback = None);
    let adopter = Epoch { number: fleet.app().epoch.number + 1, owner: MemberId(77) };
    fleet.home.apps.get_mut(&AppUid(1)).unwrap().possible_adopters.insert(adopter.owner, adopter);
    fleet.call(|home, _, out| home.meet_other_home(AppUid(1), adopter, &backup, out));
    fleet.run(12);
    assert_eq!(fleet.each(|held| held.rollback), confirmed);
}

#[test]
fn drain_does_not_update_a_replica_that_a_rollback_has_left_alone() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 1"));
    fleet.full = vec![0];
    fleet.apply(manifest(2, "replicas: 1"));
    fleet.apply(manifest(1, "replicas: 1"));
    fleet.change(0, |held| held.leaving = DrainOutlook::MovableInCluster);
    fleet.run(1);
    // A newer generation would replace the copy even if the drain had ended by the time that this offer arrives.
    assert_eq!(fleet.each(|held| held.offered), [(1, ReplacePolicy::StopFirst)]);
}
