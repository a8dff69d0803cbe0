//! Tests of rollouts whose version `v2` never becomes ready.

use codeco_protocol::api::{GROUP_LABEL, RolloutPhase};

use super::simulated_fleet::{Fleet, manifest, per_cluster};
use super::*;

fn with_bad_version(clusters: usize, placement: &str) -> Fleet {
    let mut fleet = Fleet::running(clusters as u128, manifest(1, placement));
    fleet.run(12);
    for cluster in 0..clusters {
        fleet.set_phase(cluster, 2, RunPhase::Starting);
    }
    fleet.apply(manifest(2, placement));
    fleet
}

fn is_recalled(fleet: &Fleet, index: u32) -> bool {
    let entry = fleet.app().replica(&replica(0).service, index);
    entry.and_then(|entry| entry.mandate.as_ref()).is_none_or(|held| held.recalling)
}

#[test]
fn rollout_that_loses_all_its_replicas_is_not_complete() {
    let mut fleet = with_bad_version(1, "replicas: 2, rollout: {waves: [1], soak: 10s}");
    let name = fleet.clusters[0].name.clone();
    fleet.disconnect(0);
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    fleet.run(2);
    assert_eq!(fleet.rollout().phase, RolloutPhase::Waiting);
    assert_eq!(fleet.rollout().message, "waiting for replicas to be placed");
}

#[test]
fn first_rollout_is_not_complete_until_a_replica_is_placed() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 0"));
    fleet.full = vec![0];
    fleet.apply(manifest(2, "replicas: 1, rollout: {waves: [1], soak: 10s}"));
    assert_eq!(fleet.rollout().phase, RolloutPhase::Waiting);
    fleet.full.clear();
    fleet.run(15);
    assert_eq!(fleet.rollout().phase, RolloutPhase::Complete);
}

#[test]
fn cluster_that_the_change_spares_proves_nothing_while_another_has_yet_to_get_it() {
    let spared = "replicas: 3, overrides: [{clusters: [edge-1], containers: [{name: c, image: v9}]}]";
    let mut fleet = with_bad_version(3, spared);
    assert_eq!(fleet.versions(), [2, 9, 1]);
    fleet.run(12);
    fleet.full = vec![2];
    let name = fleet.clusters[0].name.clone();
    fleet.call(|home, now, out| home.drain_cluster(now, &name, true, out));
    fleet.run(2);
    assert_eq!((fleet.versions(), fleet.app().last_good_versions().count()), (vec![9, 9, 1], 1));
}

#[test]
fn surplus_replica_covers_a_broken_one_during_its_rollback() {
    let mut fleet = with_bad_version(1, "replicas: 2");
    fleet.apply(manifest(2, "replicas: 1"));
    fleet.mute = vec![0];
    fleet.apply(manifest(1, "replicas: 1"));
    assert!(!is_recalled(&fleet, 1));
    fleet.mute.clear();
    fleet.run(4);
    fleet.set_phase(0, 2, RunPhase::Ready);
    assert!(is_recalled(&fleet, 1));
}

#[test]
fn surplus_replica_covers_one_that_may_yet_start_the_withdrawn_version() {
    let placement = |replicas| format!("replicas: {replicas}, rollout: {{waves: [1], soak: 2s}}");
    let mut fleet = Fleet::running(1, manifest(1, &placement(2)));
    fleet.run(12);
    fleet.mute = vec![0];
    fleet.apply(manifest(2, &placement(2)));
    fleet.apply(manifest(2, &placement(1)));
    fleet.apply(manifest(1, &placement(1)));
    assert!(!is_recalled(&fleet, 1));
    fleet.mute.clear();
    fleet.run(12);
    assert!(is_recalled(&fleet, 1));
}

#[test]
fn surplus_replica_covers_a_broken_one_that_changes_its_node() {
    let placement = |replicas| format!("replicas: {replicas}, disruptionBudget: {{maxUnavailable: 0}}");
    let mut fleet = with_bad_version(1, &placement(2));
    fleet.apply(manifest(2, &placement(1)));
    for phase in [RunPhase::Leaving, RunPhase::Waiting] {
        fleet.set_phase(0, 2, phase);
        fleet.run(2);
        assert!(!is_recalled(&fleet, 1), "{phase:?}");
    }
}

#[test]
fn replica_whose_update_was_declined_gets_the_last_good_version_there() {
    let mut fleet = with_bad_version(1, "replicas: 2");
    fleet.decline(0, 0);
    fleet.run(40);
    assert_eq!(fleet.versions().iter().filter(|version| **version == 2).count(), 1, "{:?}", fleet.versions());
}

#[test]
fn new_copy_in_a_spared_cluster_does_not_let_a_second_replica_take_the_version() {
    let spared = "replicas: 3, overrides: [{clusters: [edge-1], containers: [{name: c, image: v9}]}]";
    let mut fleet = Fleet::running(3, manifest(1, spared));
    fleet.run(12);
    fleet.full = vec![0];
    fleet.apply(manifest(2, spared));
    fleet.change(1, |held| held.generation = 2);
    fleet.set_phase(2, 1, RunPhase::Starting);
    fleet.run(2);
    assert_eq!(fleet.versions(), [1, 9, 1]);
}

const CANARY: &str = "replicas: 2, rollout: {waves: [1, 100%], soak: 10s, progressDeadline: 15s}";

fn drain_first_cluster(fleet: &mut Fleet) {
    let name = fleet.clusters[0].name.clone();
    fleet.call(|home, now, out| home.drain_cluster(now, &name, true, out));
    fleet.run(12);
}

fn wait_for_verdict(fleet: &mut Fleet) {
    fleet.run(30);
    assert_eq!(fleet.rollout().phase, RolloutPhase::Stopped);
}

#[test]
fn old_copy_that_outlives_its_broken_successor_is_not_stopped_for_the_failed_version() {
    let mut fleet =
        with_bad_version(2, "each: cluster, rollout: {waves: [1], soak: 10s, progressDeadline: 15s}");
    wait_for_verdict(&mut fleet);
    // The leader closes the broken copy for a drain, and reports the old one before the home hears of that drain.
    fleet.full = vec![0];
    fleet.change(0, |held| (held.generation, held.version) = (1, 1));
    for _ in 0..60 {
        fleet.run(1);
        assert_ne!(fleet.each(|held| held.offered)[0], (2, ReplacePolicy::StopFirst));
    }
}

#[test]
fn failed_wave_stays_stopped_if_its_cluster_is_drained_after_a_restart_of_the_home() {
    let mut fleet = with_bad_version(2, CANARY);
    wait_for_verdict(&mut fleet);
    fleet.restart_home();
    fleet.run(1);
    drain_first_cluster(&mut fleet);
    assert_eq!((fleet.versions(), fleet.rollout().phase), (vec![1, 1], RolloutPhase::Stopped));
}

#[test]
fn canary_that_is_drained_while_it_crashes_stops_the_rollout() {
    // A restarted container may never again count as ready.
    for (crashes, unready_s) in [(2, 0), (1, 6)] {
        let mut fleet = with_bad_version(2, CANARY);
        for phase in [RunPhase::Ready, RunPhase::Starting].repeat(crashes) {
            fleet.set_phase(0, 2, phase);
            fleet.run(1);
        }
        fleet.run(unready_s);
        drain_first_cluster(&mut fleet);
        assert_eq!((fleet.versions(), fleet.rollout().phase), (vec![1, 1], RolloutPhase::Stopped));
    }
}

#[test]
fn surplus_replica_covers_a_crashing_one_also_after_a_restart_of_the_home() {
    let placement = |replicas| CANARY.replace("replicas: 2", &format!("replicas: {replicas}"));
    let mut fleet = with_bad_version(2, &placement(2));
    for phase in [RunPhase::Ready, RunPhase::Starting] {
        fleet.set_phase(0, 2, phase);
    }
    wait_for_verdict(&mut fleet);
    fleet.apply(manifest(2, &placement(1)));
    fleet.restart_home();
    fleet.run(2);
    assert!(!is_recalled(&fleet, 1));
}

#[test]
fn leader_outside_a_stopped_wave_is_not_offered_the_failed_version() {
    let mut fleet = with_bad_version(2, CANARY);
    wait_for_verdict(&mut fleet);
    fleet.set_phase(1, 1, RunPhase::Waiting);
    fleet.run(2);
    assert_eq!(fleet.each(|held| held.offered.0), [2, crate::home::KEEP_VERSION]);
}

#[test]
fn surplus_replica_that_covers_a_broken_one_survives_its_failover() {
    let mut fleet = with_bad_version(2, "replicas: 2");
    fleet.apply(manifest(2, "replicas: 1"));
    for phase in [RunPhase::Waiting, RunPhase::Starting, RunPhase::Ready] {
        fleet.set_phase(1, 1, phase);
        fleet.run(2);
        assert!(!is_recalled(&fleet, 1), "{phase:?}");
    }
}

#[test]
fn serving_replica_is_preferred_as_the_cover_of_a_broken_one() {
    let mut fleet = with_bad_version(3, "replicas: 3");
    fleet.set_phase(1, 1, RunPhase::Starting);
    fleet.apply(manifest(2, "replicas: 1"));
    assert_eq!([1, 2].map(|index| is_recalled(&fleet, index)), [true, false]);
}

#[test]
fn replica_that_was_declined_in_the_last_good_version_does_not_get_the_failed_one() {
    let mut fleet = with_bad_version(1, CANARY);
    wait_for_verdict(&mut fleet);
    fleet.decline(0, 1);
    fleet.run(40);
    assert_eq!(fleet.versions(), [2, 1]);
}

#[test]
fn replica_that_was_declined_in_the_last_good_version_awaits_the_trial_of_the_new_one() {
    let mut fleet = with_bad_version(1, "replicas: 2");
    fleet.decline(0, 1);
    fleet.run(10);
    assert_eq!(fleet.versions(), [2, 1]);
}

#[test]
fn every_cluster_that_has_declined_the_last_good_version_is_offered_the_new_one() {
    let placement = "replicas: 2, rollout: {waves: [1, 100%], soak: 1h}";
    let mut fleet = Fleet::running(3, manifest(1, "replicas: 2"));
    fleet.apply(manifest(2, placement));
    fleet.full = vec![0];
    for (cluster, version) in [(1, 1), (1, 2), (2, 1), (2, 2)] {
        fleet.set_phase(cluster, version, RunPhase::Starting);
    }
    let mut offered = Vec::new();
    for _ in 0..4 {
        let (cluster, version) = fleet.assignment_of(1).unwrap();
        offered.push((cluster, version));
        fleet.decline(cluster, 1);
        fleet.run(12);
    }
    assert_eq!(offered, [(1, 1), (2, 1), (1, 2), (2, 2)]);
}

#[test]
fn cluster_that_has_lost_its_replica_to_an_update_holds_up_the_next() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.full = vec![0];
    fleet.apply(per_cluster(2));
    fleet.decline(0, 0);
    fleet.run(20);
    assert_eq!(fleet.versions(), [1]);
}

#[test]
fn serving_original_is_kept_over_a_newer_replacement_that_is_broken() {
    let placement = "replicas: 1, lostAfter: 5s, onReconnect: keepNewest";
    let mut fleet = Fleet::running(2, manifest(1, placement));
    fleet.set_phase(1, 1, RunPhase::Starting);
    fleet.disconnect(0);
    fleet.run(120);
    assert_eq!(fleet.versions(), [1, 1]);
    fleet.clusters[0].reachable = true;
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.run(30);
    let entry = fleet.app().replica(&replica(0).service, 0).unwrap();
    assert_eq!((&entry.mandate.as_ref().unwrap().cluster, entry.lost.len()), (&fleet.clusters[0].name, 0));
}

#[test]
fn broken_replica_that_must_move_gets_the_last_good_version_and_holds_up_no_earlier_wave() {
    let waves = |first| {
        format!(
            "replicas: 2, rollout: {{waves: [{{group: {first}}}, 100%], soak: 10s, progressDeadline: 15s}}"
        )
    };
    let mut fleet = Fleet::running(2, manifest(1, &waves("red")));
    fleet.set_label(0, GROUP_LABEL, "red");
    fleet.set_label(1, GROUP_LABEL, "blue");
    fleet.run(12);
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(manifest(2, &waves("red")));
    fleet.run(120);
    fleet.mute = vec![0, 1];
    fleet.apply(manifest(3, &waves("blue")));
    fleet.change(0, |held| held.leaving = DrainOutlook::MovableInCluster);
    fleet.mute.clear();
    fleet.run(5);
    assert_eq!(fleet.each(|held| held.offered.0), [1, 3]);
    assert_eq!(fleet.versions()[1], 3);
}

#[test]
fn of_two_broken_copies_only_one_stays_once_there_is_a_newer_version() {
    let placement = "replicas: 1, lostAfter: 5s";
    let mut fleet = Fleet::running(2, manifest(1, placement));
    fleet.set_phase(0, 1, RunPhase::Starting);
    fleet.set_phase(1, 1, RunPhase::Starting);
    fleet.disconnect(0);
    fleet.run(120);
    fleet.clusters[0].reachable = true;
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.run(120);
    assert_eq!(fleet.versions(), [1, 1]);
    // The cluster of the original may be the only one with room for the new version.
    fleet.full = vec![1];
    fleet.apply(manifest(2, placement));
    fleet.run(30);
    assert_eq!(fleet.versions().len(), 1);
}

#[test]
fn replica_that_starts_in_the_last_good_version_is_updated_only_once_it_serves() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 1"));
    fleet.set_phase(0, 1, RunPhase::Starting);
    // The same copy has crashed, and may go on doing so.
    fleet.apply(manifest(2, "replicas: 1"));
    assert_eq!(fleet.versions(), [2]);

    let mut fleet = Fleet::running(2, manifest(1, "replicas: 1"));
    fleet.set_phase(1, 1, RunPhase::Starting);
    fleet.full = vec![0];
    fleet.apply(manifest(1, "replicas: 2"));
    fleet.apply(manifest(2, "replicas: 2, disruptionBudget: {maxUnavailable: 2}"));
    assert_eq!(fleet.versions(), [1, 1]);
    assert!(fleet.waits().contains(&(1, RolloutWait::Start)));
    fleet.set_phase(1, 1, RunPhase::Ready);
    fleet.run(1);
    assert_eq!(fleet.versions(), [1, 2]);
}

#[test]
fn replica_that_an_earlier_update_has_left_without_a_node_is_repaired_before_its_wave() {
    let placement = |first| {
        format!(
            "replicas: 2, partitionPolicy: fence, rollout: {{waves: [{{group: {first}}}, 100%], soak: 10s}}"
        )
    };
    let mut fleet = Fleet::running(2, manifest(1, &placement("red")));
    fleet.set_label(0, GROUP_LABEL, "red");
    fleet.set_label(1, GROUP_LABEL, "blue");
    fleet.run(12);
    fleet.set_phase(0, 2, RunPhase::Waiting);
    fleet.apply(manifest(2, &placement("red")));
    fleet.apply(manifest(3, &placement("blue")));
    fleet.run(60);
    assert_eq!(fleet.versions(), [3, 3]);
}

#[test]
fn loss_of_the_only_cluster_that_a_change_concerns_does_not_finish_its_rollout() {
    let placement =
        "replicas: 2, lostAfter: 5s, overrides: [{clusters: [edge-0], containers: [{name: c, image: v1}]}]";
    let mut fleet = Fleet::running(2, manifest(1, placement));
    fleet.run(12);
    fleet.full = vec![0, 1];
    fleet.apply(manifest(2, placement));
    fleet.disconnect(1);
    fleet.run(120);
    assert_eq!(fleet.app().last_good_versions().count(), 1);
}

#[test]
fn failover_to_a_spared_cluster_proves_nothing_about_a_version() {
    let spared = "replicas: 2, overrides: [{clusters: [edge-0], containers: [{name: c, image: v1}]}]";
    let mut fleet = with_bad_version(3, spared);
    assert_eq!(fleet.versions(), [1, 2]);
    for (lost, full) in [(1, vec![1, 2]), (0, vec![0, 1])] {
        fleet.full = full;
        fleet.disconnect(lost);
        let name = fleet.clusters[lost].name.clone();
        fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
        fleet.run(2);
    }
    // The lost clusters still have their assignments. Each replica's last one is in `edge-2`.
    assert_eq!(fleet.versions(), [1, 2, 2, 1, 1]);
}

#[test]
fn copy_in_a_spared_cluster_does_not_let_a_stalled_version_stop_a_serving_one() {
    let spared = "replicas: 2, partitionPolicy: fence, overrides: [{clusters: [edge-0], containers: [{name: c, image: v1}]}]";
    let mut fleet = with_bad_version(3, spared);
    fleet.run(12);
    fleet.full = vec![0];
    fleet.disconnect(1);
    let name = fleet.clusters[1].name.clone();
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    fleet.run(20);
    assert_eq!(fleet.versions(), [1, 2, 1]);
}

#[test]
fn new_copy_in_a_spared_cluster_does_not_pass_a_wave() {
    let placement = |replicas| {
        format!(
            "replicas: {replicas}, rollout: {{waves: [1], soak: 10s, progressDeadline: 15s, maxFailures: 1}}, \
             overrides: [{{clusters: [edge-0], containers: [{{name: c, image: v1}}]}}]"
        )
    };
    let mut fleet = with_bad_version(2, &placement(2));
    fleet.full = vec![1];
    fleet.apply(manifest(2, &placement(3)));
    fleet.run(60);
    assert_eq!((fleet.generations(), fleet.rollout().phase), (vec![1, 2, 2], RolloutPhase::Stopped));
}

#[test]
fn change_that_spares_every_replica_keeps_no_earlier_version() {
    let spared = "replicas: 2, overrides: [{clusters: [edge-0], containers: [{name: c, image: v1}]}]";
    assert_eq!(with_bad_version(1, spared).app().last_good_versions().count(), 0);
}

#[test]
fn change_of_each_takes_replicas_from_a_cluster_only_in_its_wave() {
    let rollout = "rollout: {waves: [1, 100%], soak: 10s, progressDeadline: 15s}";
    for (phase, versions) in [(RunPhase::Starting, vec![1, 1, 2]), (RunPhase::Ready, vec![2, 2])] {
        let mut fleet = Fleet::running(2, manifest(1, &format!("replicas: 4, {rollout}")));
        fleet.run(12);
        fleet.set_phase(0, 2, phase);
        fleet.apply(manifest(2, &format!("each: cluster, {rollout}")));
        fleet.run(60);
        let mut running = fleet.versions();
        running.sort_unstable();
        assert_eq!(running, versions);
    }
}

#[test]
fn surplus_replica_that_awaits_its_wave_keeps_one_copy_after_its_cluster_returns() {
    let rollout = "rollout: {waves: [1, 100%], soak: 10s, progressDeadline: 15s}";
    let mut fleet = Fleet::running(3, manifest(1, &format!("replicas: 9, {rollout}")));
    fleet.run(12);
    assert_eq!(fleet.assignment_of(8), Some((2, 1)));
    fleet.disconnect(2);
    fleet.home.replay(&HomeRecord::Lost { replica: replica(8), mandate: MandateId(1), recalled: false });
    let cluster = fleet.clusters[1].name.clone();
    fleet.home.replay(&HomeRecord::Mandated { replica: replica(8), mandate: MandateId(2), cluster });
    fleet.home.agenda.wake(AppUid(1));
    fleet.run(5);
    assert_eq!(fleet.versions().len(), 10);

    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(manifest(2, &format!("each: cluster, {rollout}")));
    fleet.clusters[2].reachable = true;
    fleet.feed(HomeInput::Clusters(fleet.clusters.clone()));
    fleet.run(60);
    assert_eq!(fleet.rollout().phase, RolloutPhase::Stopped);
    let entry = fleet.app().replica(&replica(8).service, 8).unwrap();
    assert_eq!((entry.mandate.is_some(), entry.lost.len()), (true, 0));
}

#[test]
fn waves_are_not_complete_when_the_only_cluster_that_a_change_concerns_is_lost() {
    let spared = "overrides: [{clusters: [edge-0], containers: [{name: c, image: v1}]}]";
    let mut fleet = with_bad_version(2, &format!("{CANARY}, {spared}"));
    fleet.full = vec![0];
    fleet.disconnect(1);
    let name = fleet.clusters[1].name.clone();
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    fleet.run(30);
    assert_ne!(fleet.rollout().phase, RolloutPhase::Complete);
}

#[test]
fn surplus_replica_that_is_being_updated_is_the_cover_of_last_resort() {
    let placement = |replicas| format!("replicas: {replicas}, disruptionBudget: {{maxUnavailable: 2}}");
    let mut fleet = with_bad_version(1, &placement(2));
    fleet.apply(manifest(2, &placement(1)));
    // Its old copy may still serve beside the new one.
    assert!(!is_recalled(&fleet, 1));
    fleet.apply(manifest(3, &placement(1)));
    assert!(is_recalled(&fleet, 1));
}

#[test]
fn surplus_replica_that_is_being_updated_stays_the_cover_during_a_rollback() {
    let placement = |replicas| format!("replicas: {replicas}, disruptionBudget: {{maxUnavailable: 2}}");
    let mut fleet = with_bad_version(1, &placement(2));
    fleet.apply(manifest(2, &placement(1)));
    fleet.mute = vec![0];
    fleet.apply(manifest(1, &placement(1)));
    assert!(!is_recalled(&fleet, 1));
    fleet.mute.clear();
    fleet.run(4);
    assert!(is_recalled(&fleet, 1));
}

#[test]
fn lost_replica_gets_the_last_good_version_although_the_failed_one_fits_nowhere() {
    let rollout = "replicas: 3, rollout: {waves: [1], soak: 10s, progressDeadline: 20s}";
    let mut fleet = Fleet::running(3, manifest(1, rollout));
    fleet.run(12);
    (0..3).for_each(|cluster| fleet.set_phase(cluster, 2, RunPhase::Starting));
    fleet.apply(manifest(2, &format!("{rollout}, nodeSelector: {{unknown: label}}")));
    fleet.run(40);
    assert_eq!(fleet.rollout().phase, RolloutPhase::Stopped);
    let name = fleet.clusters[2].name.clone();
    fleet.disconnect(2);
    fleet.call(|home, now, out| home.cluster_lost(now, &name, out));
    fleet.run(10);
    let held = fleet.app().replicas.values().filter_map(|entry| entry.mandate.as_ref());
    assert_eq!(Vec::from_iter(held.map(HomeMandate::reported_generation)), [Some(2), Some(1), Some(1)]);
}

#[test]
fn update_that_must_move_does_not_keep_the_new_version_from_the_replica_that_uses_up_its_budget() {
    let mut fleet = Fleet::running(2, manifest(1, "replicas: 2, spread: {maxPerCluster: 1}"));
    fleet.run(12);
    assert_eq!([0, 1].map(|index| fleet.assignment_of(index)), [Some((0, 1)), Some((1, 1))]);
    fleet.full = vec![0, 1];
    fleet.decline(1, 1);
    fleet.set_label(1, "tier", "edge");
    fleet.apply(manifest(2, "replicas: 2, clusterSelector: {tier: edge}"));
    assert_eq!(fleet.waits(), [(0, RolloutWait::Successor)]);
    fleet.full = vec![0];
    fleet.set_phase(1, 2, RunPhase::Starting);
    fleet.run(40);
    assert_eq!([0, 1].map(|index| fleet.assignment_of(index)), [Some((0, 1)), Some((1, 2))]);
}
