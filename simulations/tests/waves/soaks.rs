//! Soaking: every wave must stay healthy for a while, and a crash loop fails it.

use std::collections::BTreeSet;

use codeco_protocol::api::RolloutPhase::{Complete, Soaking, Stopped};

use super::{installed, is_in};

fn staged(replicas: &str, rollout: &str) -> String {
    format!("{replicas}, rollout: {{soak: 30s, progressDeadline: 16s, {rollout}}}")
}

#[test]
fn crash_loop_in_the_only_wave_is_rolled_back() {
    let mut fleet = installed(2, 1, "each: cluster");
    fleet.apply("crash", &staged("each: cluster", "waves: [100%], autoRollback: true"));
    fleet.run_until(|fleet| fleet.touched("crash").len() == 2);
    fleet.run_until(|fleet| fleet.app().rolled_back().is_some() && fleet.running("v1").len() == 2);
}

#[test]
fn crash_looping_canary_stops_the_rollout_once_and_touches_no_other_site() {
    let mut fleet = installed(3, 1, "each: cluster");
    fleet.apply("crash", &staged("each: cluster", "waves: [1]"));
    fleet.run_until(is_in(Stopped));
    for _ in 0..40 {
        fleet.run(2);
        assert_eq!(fleet.status().phase, Stopped, "also between two crashes");
    }
    assert_eq!(fleet.touched("crash"), BTreeSet::from([0]));
}

#[test]
fn single_restart_begins_the_soak_anew_and_fails_nothing() {
    let mut fleet = installed(1, 1, "each: cluster");
    fleet.apply("v2", &staged("each: cluster", "waves: [1], autoRollback: true"));
    fleet.run_until(is_in(Soaking));
    fleet.run(20);
    fleet.restart_copies(0);
    assert!(fleet.run_until(is_in(Complete)) >= 30);
    assert_eq!((fleet.images_on(0, 0), fleet.app().generation), (vec!["v2"], 2));
}

#[test]
fn site_that_stops_crashing_resumes_the_rollout_after_a_soak() {
    let mut fleet = installed(2, 1, "each: cluster");
    fleet.apply("v2", &staged("each: cluster", "waves: [1]"));
    fleet.run_until(is_in(Soaking));
    for _ in 0..3 {
        fleet.run(10);
        fleet.restart_copies(0);
    }
    fleet.run_until(is_in(Stopped));
    assert!(fleet.run_until(|fleet| fleet.touched("v2").len() == 2) >= 30);
}

#[test]
fn change_is_under_way_until_its_last_soak_ends_and_a_restarted_home_repeats_none() {
    let mut fleet = installed(2, 1, "each: cluster");
    fleet.apply("v2", &staged("each: cluster", "waves: [100%]"));
    fleet.run_until(|fleet| fleet.status().clusters_updated == 2);
    assert!(fleet.run_until(|fleet| !fleet.progress().is_under_way()) >= 30);
    fleet.compact_and_restart_home();
    fleet.run(6);
    assert_eq!(fleet.status().phase, Complete);
}

#[test]
fn rollback_to_a_complete_version_has_no_last_soak() {
    let placement = staged("each: cluster", "waves: [100%]");
    let mut fleet = installed(1, 1, &placement);
    fleet.run_until(is_in(Complete));
    fleet.apply("bad", &placement);
    fleet.run_until(is_in(Stopped));
    fleet.apply("v1", &placement);
    assert!(fleet.run_until(is_in(Complete)) < 30);
}

#[test]
fn scaling_up_does_not_restart_the_soak() {
    let placement = |count: u32| staged(&format!("replicas: {count}"), "waves: [1]");
    let mut fleet = installed(1, 1, "replicas: 1");
    fleet.apply("v2", &placement(1));
    fleet.run_until(is_in(Soaking));
    for count in 2..=5 {
        fleet.apply("v2", &placement(count));
        fleet.run(10);
    }
    assert_eq!((fleet.status().phase, fleet.copies()), (Complete, vec![5]));
}
