//! Tests of maintenance windows.

use codeco_protocol::api::{SiteState, WINDOW_LABEL};

use super::simulated_fleet::{Fleet, manifest, per_cluster, staged};
use super::*;

const TWO_O_CLOCK: WallTime = WallTime(2 * 3_600_000);

/// Returns two clusters at midnight. The window of the first opens at two o'clock.
fn before_the_window() -> Fleet {
    let mut fleet = Fleet::running(2, per_cluster(1));
    fleet.set_label(0, WINDOW_LABEL, "02:00-03:00");
    fleet.feed(HomeInput::Wall(WallTime(0)));
    fleet
}

#[test]
fn closed_window_delays_an_update_with_or_without_waves_as_the_plan_says() {
    for spec in [per_cluster(2), staged(2, "waves: [100%]")] {
        let mut fleet = before_the_window();
        let closed = fleet.plan(spec.clone()).closed;
        assert_eq!(Vec::from_iter(closed.iter().map(|site| site.opens_at)), [Some(TWO_O_CLOCK)]);
        fleet.apply(spec);
        assert_eq!((fleet.versions(), fleet.waits()), (vec![1, 2], vec![(0, RolloutWait::Window)]));
        assert_eq!(fleet.rollout().sites, closed);
        fleet.feed(HomeInput::Wall(TWO_O_CLOCK));
        fleet.run(2);
        assert_eq!(fleet.versions(), [2, 2]);
    }
}

#[test]
fn unreadable_window_counts_as_closed() {
    let mut fleet = before_the_window();
    fleet.set_label(0, WINDOW_LABEL, "at night");
    fleet.apply(per_cluster(2));
    assert_eq!((fleet.versions(), fleet.states()), (vec![1, 2], vec![SiteState::WrongWindow]));
}

#[test]
fn emergency_overrides_windows_only_for_the_change_that_introduces_it() {
    let mut fleet = before_the_window();
    fleet.apply(staged(2, "waves: [1], emergency: leak"));
    assert_eq!((fleet.versions(), fleet.rollout().emergency), (vec![2, 1], Some("leak".into())));
    fleet.apply(staged(3, "waves: [1], emergency: leak"));
    assert_eq!((fleet.versions(), fleet.rollout().emergency), (vec![2, 3], None));
    fleet.apply(manifest(4, "each: cluster, rollout: {emergency: fire}"));
    assert_eq!(fleet.versions(), [4, 4]);
}

#[test]
fn closed_window_does_not_protect_a_version_that_a_rollout_has_broken() {
    // A replica that is only starting gets 30 s.
    for (phase, at_once, later) in
        [(RunPhase::Failed, 3, 3), (RunPhase::Starting, 2, 3), (RunPhase::Ready, 2, 2)]
    {
        let mut fleet = Fleet::running(1, per_cluster(1));
        fleet.set_phase(0, 2, phase);
        fleet.apply(per_cluster(2));
        fleet.set_label(0, WINDOW_LABEL, "never");
        fleet.apply(per_cluster(3));
        assert_eq!(fleet.versions(), [at_once], "{phase:?}");
        fleet.run(30);
        assert_eq!(fleet.versions(), [later], "{phase:?}");
    }
}

#[test]
fn closed_window_does_not_keep_a_broken_version_that_holds_up_a_drain() {
    let mut fleet = Fleet::running(1, manifest(1, "replicas: 1"));
    fleet.set_phase(0, 2, RunPhase::Starting);
    fleet.apply(manifest(2, "replicas: 1"));
    fleet.set_label(0, WINDOW_LABEL, "never");
    fleet.apply(manifest(1, "replicas: 1"));
    fleet.change(0, |held| held.leaving = DrainOutlook::MovableInCluster);
    fleet.run(120);
    assert_eq!(fleet.versions(), [1]);
}

#[test]
fn update_that_has_begun_as_its_window_closes_keeps_its_share_of_the_budget() {
    let fenced = |version| manifest(version, "each: cluster, partitionPolicy: fence");
    let mut fleet = Fleet::running(2, fenced(1));
    fleet.feed(HomeInput::Wall(WallTime(0)));
    fleet.mute = vec![0];
    fleet.apply(fenced(2));
    fleet.set_label(0, WINDOW_LABEL, "02:00-03:00");
    fleet.run(2);
    for _ in 0..3 {
        fleet.set_phase(0, 1, RunPhase::Waiting);
        fleet.run(2);
    }
    assert_eq!(fleet.versions(), [1, 1]);
    fleet.mute.clear();
    fleet.run(5);
    assert_eq!(fleet.versions(), [2, 2]);
}
