//! Tests of staged rollouts. Replica `n` runs in the cluster `edge-n`.

use codeco_protocol::api::GROUP_LABEL;
use codeco_protocol::api::RolloutPhase::{Complete, Soaking, Stopped, Updating, Waiting};

use super::simulated_fleet::{Fleet, manifest, per_cluster, staged};
use super::*;

fn event_reasons(fleet: &Fleet) -> Vec<&'static str> {
    let reason = |note: &HomeNote| match note {
        HomeNote::Wave(note) => Some(note.event().1),
        _ => None,
    };
    fleet.notes.iter().filter_map(reason).collect()
}

#[test]
fn waves_are_cumulative_and_each_soaks_before_the_next() {
    let mut fleet = Fleet::running(4, per_cluster(1));
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(staged(2, "waves: [1, 75%]"));
    assert_eq!(fleet.status(), (Updating, 1, vec![0]));
    assert_eq!(fleet.waits(), [1, 2, 3].map(|index| (index, RolloutWait::Wave)));
    fleet.set_phase(0, 2, RunPhase::Ready);
    fleet.run(9);
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Soaking, vec![2, 1, 1, 1]));
    assert!(fleet.rollout().message.contains(&Micros::from_secs(10).to_string()));
    fleet.run(3);
    assert_eq!((fleet.rollout().clusters_updated, fleet.versions()), (3, vec![2, 2, 2, 1]));
    assert!(fleet.app().is_in_waves());
    fleet.run(10);
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Soaking, vec![2; 4]));
    fleet.run(10);
    assert_eq!(fleet.rollout().phase, Complete);
    assert!(!fleet.app().is_in_waves());
    assert_eq!(event_reasons(&fleet), ["WaveStarted", "WaveStarted", "WaveStarted", "RolloutComplete"]);
}

#[test]
fn cluster_without_progress_stops_the_rollout_at_the_deadline_until_it_recovers() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(staged(2, "waves: [1]"));
    fleet.run(37);
    assert_eq!(fleet.rollout().phase, Updating);
    fleet.run(5);
    assert_eq!(fleet.status(), (Stopped, 1, vec![0]));
    assert_eq!(fleet.waits(), [(1, RolloutWait::Halt)]);
    fleet.set_phase(0, 2, RunPhase::Ready);
    fleet.run(22);
    assert_eq!(event_reasons(&fleet), ["WaveStarted", "RolloutStopped", "WaveStarted", "RolloutComplete"]);
}

#[test]
fn rollout_stops_if_more_clusters_fail_than_max_failures_or_a_whole_wave_does() {
    for (rollout, failing, phase, versions) in [
        ("waves: [2, 3]", vec![0], Stopped, [2, 2, 1, 1]),
        ("waves: [2, 3], maxFailures: 1", vec![0], Waiting, [2, 2, 2, 2]),
        ("waves: [2, 3], maxFailures: 1", vec![0, 2], Stopped, [2, 2, 2, 1]),
        ("waves: [2, 3], maxFailures: 3", vec![0, 1], Stopped, [2, 2, 1, 1]),
        ("waves: [1, 2], maxFailures: 3", vec![1, 2], Waiting, [2, 2, 2, 2]),
    ] {
        let mut fleet = Fleet::running(4, per_cluster(1));
        for cluster in &failing {
            fleet.set_phase(*cluster, 2, RunPhase::Failed);
        }
        fleet.apply(staged(2, rollout));
        fleet.run(32);
        assert_eq!(
            (fleet.rollout().phase, fleet.versions()),
            (phase, versions.to_vec()),
            "{rollout}, {failing:?}"
        );
    }
}

#[test]
fn canary_that_is_briefly_unreachable_keeps_its_place_in_the_wave() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.apply(staged(2, "waves: [1]"));
    fleet.disconnect(0);
    fleet.run(20);
    assert_eq!(fleet.versions(), [2, 1, 1]);
    fleet.run(12);
    assert_eq!(fleet.versions(), [2, 2, 1]);
}

#[test]
fn parked_replica_that_is_woken_does_not_restart_the_soak() {
    let mut fleet = Fleet::running(2, staged(1, "waves: [1]"));
    fleet.run(12);
    fleet.apply(staged(2, "waves: [1]"));
    for phase in [RunPhase::Finished, RunPhase::Waiting, RunPhase::Starting, RunPhase::Ready] {
        fleet.set_phase(0, 2, phase);
        fleet.run(1);
        assert_eq!(fleet.rollout().phase, Soaking, "{phase:?}");
    }
}

#[test]
fn replica_that_is_no_longer_ready_cancels_the_soak() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.apply(staged(2, "waves: [2]"));
    fleet.set_phase(1, 2, RunPhase::Starting);
    fleet.run(12);
    assert_eq!(fleet.status(), (Waiting, 1, vec![1]));
    fleet.set_phase(1, 2, RunPhase::Ready);
    fleet.run(9);
    assert_eq!(fleet.versions(), [2, 2, 1]);
}

#[test]
fn failure_after_completion_does_not_reopen_the_rollout() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.apply(staged(2, "waves: [100%]"));
    fleet.run(10);
    let completed = fleet.rollout().message;
    fleet.set_phase(0, 2, RunPhase::Failed);
    fleet.run(2);
    assert_eq!((fleet.rollout().phase, fleet.rollout().message), (Complete, completed));
    assert!(!fleet.progress().is_under_way());
}

#[test]
fn group_wave_takes_the_clusters_with_its_label_and_waits_if_there_is_none() {
    let mut fleet = Fleet::running(4, per_cluster(1));
    fleet.set_label(0, GROUP_LABEL, "late");
    fleet.apply(staged(2, "waves: [{group: canary}, 3]"));
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Waiting, vec![1; 4]));
    assert!(fleet.rollout().message.contains("canary"));
    fleet.set_label(2, GROUP_LABEL, "canary");
    fleet.set_label(3, GROUP_LABEL, "canary");
    fleet.run(2);
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Soaking, vec![1, 1, 2, 2]));
    fleet.run(10);
    assert_eq!(fleet.versions(), [2, 1, 2, 2]);
    assert_eq!(event_reasons(&fleet), ["WaveStarted"; 2]);
}

#[test]
fn clusters_that_a_change_does_not_affect_fill_no_wave() {
    let placement = "each: cluster, rollout: {waves: [{group: canary}, 1]}, \
                     overrides: [{clusters: [edge-2, edge-3], containers: [{name: c, image: v2}]}]";
    for (canaries, wave, versions) in [([0, 1], 2, [1, 1, 2, 1]), ([0, 3], 1, [1, 1, 1, 2])] {
        let mut fleet = Fleet::running(4, per_cluster(1));
        for cluster in canaries {
            fleet.set_label(cluster, GROUP_LABEL, "canary");
        }
        fleet.apply(manifest(1, placement));
        assert_eq!((fleet.rollout().wave, fleet.rollout().clusters), (wave, 2));
        assert_eq!(fleet.versions(), versions);
    }
}

#[test]
fn soak_goes_on_while_only_a_minority_of_the_wave_is_unreachable() {
    for (waves, wave, versions) in [("waves: [3]", 2, [2; 4]), ("waves: [2]", 1, [2, 2, 1, 1])] {
        let mut fleet = Fleet::running(4, per_cluster(1));
        fleet.apply(staged(2, waves));
        fleet.run(4);
        fleet.disconnect(0);
        assert_eq!(fleet.rollout().wave, 1);
        fleet.run(5);
        assert_eq!((fleet.rollout().wave, fleet.versions()), (wave, versions.to_vec()), "{waves}");
    }
}

#[test]
fn failed_cluster_halts_the_rollout_while_it_is_unreachable_also_after_a_restart_of_the_home() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.apply(staged(2, "waves: [1]"));
    fleet.set_phase(0, 2, RunPhase::Failed);
    fleet.disconnect(0);
    assert_eq!(fleet.status(), (Stopped, 1, vec![0]));
    fleet.restart_home();
    fleet.run(12);
    assert_eq!((fleet.status(), fleet.versions()), ((Stopped, 1, vec![0]), vec![2, 1, 1]));
}

#[test]
fn restarted_home_resumes_at_the_last_full_wave_and_awaits_all_reports() {
    let mut fleet = Fleet::running(4, per_cluster(1));
    fleet.apply(staged(2, "waves: [1, 2, 3]"));
    fleet.run(15);
    fleet.mute = vec![3];
    fleet.restart_home();
    fleet.run(15);
    assert_eq!((fleet.status(), fleet.versions()), ((Soaking, 2, vec![3]), vec![2, 2, 1, 1]));
    fleet.mute.clear();
    fleet.run(3);
    assert_eq!(fleet.versions(), [2, 2, 2, 1]);
}

#[test]
fn change_of_the_settings_alone_continues_the_rollout() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.apply(staged(2, "waves: [1]"));
    fleet.run(4);
    fleet.apply(staged(2, "waves: [1], maxFailures: 1"));
    fleet.run(4);
    assert_eq!(fleet.generations(), [2; 3], "the soak did not start over");
}

#[test]
fn first_wave_takes_the_cluster_that_an_earlier_change_broke() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    fleet.set_phase(2, 2, RunPhase::Failed);
    fleet.apply(staged(2, "waves: [100%]"));
    fleet.apply(staged(3, "waves: [1]"));
    assert_eq!(fleet.versions(), [2, 2, 3]);
}

#[test]
fn new_replicas_wait_for_their_wave_and_a_full_cluster_keeps_trying_after_its_deadline() {
    let mut fleet = Fleet::running(3, manifest(1, "replicas: 0"));
    fleet.full = vec![0];
    fleet.apply(staged(1, "waves: [2]"));
    let reason = fleet.app().replica(&replica(2).service, 2).unwrap().waiting.clone().map(|it| it.message);
    assert!(reason.unwrap().contains("wave"));
    fleet.run(42);
    assert_eq!((fleet.status(), fleet.versions()), ((Stopped, 1, vec![0]), vec![1]));
    fleet.full.clear();
    fleet.run(5);
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Soaking, vec![1, 1]));
    fleet.run(10);
    assert_eq!(fleet.versions(), [1; 3]);
}

#[test]
fn deselected_clusters_lose_their_replicas_in_waves_once_the_new_version_serves() {
    let mut fleet = Fleet::running(3, per_cluster(1));
    let mut narrowed = staged(2, "waves: [1, 2]");
    narrowed.services[0].cluster_selector = vec![("tier".into(), "core".into())];
    fleet.apply(narrowed);
    assert_eq!(fleet.waits(), [0, 1, 2].map(|index| (index, RolloutWait::Proof)));
    assert!(fleet.rollout().message.contains("selectors"));
    fleet.set_label(2, "tier", "core");
    fleet.run(2);
    assert_eq!(fleet.waits(), [0, 1].map(|index| (index, RolloutWait::Wave)));
    for versions in [vec![1, 2], vec![2]] {
        fleet.run(11);
        assert_eq!(fleet.versions(), versions);
    }
    fleet.run(10);
    assert_eq!((fleet.rollout().phase, fleet.rollout().clusters_updated), (Complete, 3));
}

#[test]
fn node_drain_in_a_later_wave_moves_the_replica_without_updating_it() {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.apply(staged(2, "waves: [1]"));
    fleet.change(1, |held| held.leaving = DrainOutlook::MovableInCluster);
    fleet.run(2);
    assert_eq!(fleet.each(|held| held.offered)[1], (KEEP_VERSION, ReplacePolicy::StopFirst));
    assert_eq!(fleet.waits(), []);
}

#[test]
fn staged_rollout_completes_without_the_replica_of_a_cordoned_node() {
    let mut fleet = Fleet::running(1, manifest(1, "each: node"));
    let mut nodes = vec![fleet.node(0, "m", 1), fleet.node(0, "n", 2)];
    fleet.feed(HomeInput::Nodes(nodes.clone()));
    nodes[0].facts.cordoned = true;
    fleet.feed(HomeInput::Nodes(nodes));
    fleet.apply(manifest(2, "each: node, rollout: {waves: [100%]}"));
    fleet.run(60);
    assert_eq!((fleet.rollout().phase, fleet.versions()), (Complete, vec![1, 2]));
    assert_eq!(fleet.waits(), [(0, RolloutWait::Cordon)]);
}

#[test]
fn change_to_one_replica_per_source_is_refused_only_if_it_would_skip_waves() {
    for (clusters, rollout, is_refused) in
        [(2, "{waves: [1]}", true), (1, "{waves: [1]}", false), (2, "{}", false)]
    {
        let mut fleet = Fleet::running(clusters, per_cluster(1));
        let spec = manifest(2, &format!("each: source, needs: [{{source: camera}}], rollout: {rollout}"));
        let outcome = fleet.call(|home, now, out| home.apply(now, WallTime(0), spec, out));
        assert_eq!(matches!(outcome, Err(ApplyError::SkipsWaves { .. })), is_refused, "{outcome:?}");
    }
}

#[test]
fn copy_of_a_former_homes_later_version_does_not_prove_the_present_one() {
    for (reported, is_proven) in [(1, true), (5, false)] {
        let mut fixture = Fixture::placed(1);
        fixture.report_accepted(fixture.holder(0), 0, reported);
        fixture.apply(AppSpec { manifest_json: staged(2, "waves: [1]").manifest_json, ..app(1, 200) });
        let app = fixture.home.apps().next().unwrap().1;
        assert_eq!(
            (app.last_complete.is_some(), app.last_good_versions().count() == 1),
            (is_proven, is_proven)
        );
    }
}
