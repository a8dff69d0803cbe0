//! Automatic rollbacks.

use std::collections::BTreeSet;

use codeco_protocol::api::RolloutPhase;

use super::sites::Fleet;
use super::{installed, is_in};

const AUTO: &str = "rollout: {waves: [1], soak: 10s, progressDeadline: 30s, autoRollback: true}";

fn each() -> String {
    format!("each: cluster, {AUTO}")
}

fn counted(replicas: u32) -> String {
    format!("replicas: {replicas}, {AUTO}")
}

fn events<'a>(fleet: &'a Fleet, wanted: &str) -> Vec<&'a str> {
    fleet.events.iter().filter(|(reason, _)| *reason == wanted).map(|(_, text)| text.as_str()).collect()
}

fn is_rolled_back(fleet: &Fleet) -> bool {
    fleet.app().rolled_back().is_some()
}

/// Returns a site that has gone back from `bad` to two copies of `v1`.
fn rolled_back() -> Fleet {
    let mut fleet = installed(1, 1, &counted(1));
    fleet.apply("bad", &counted(2));
    fleet.run_until(|fleet| fleet.images_on(0, 0) == ["v1", "v1"]);
    fleet.run(10);
    fleet
}

#[test]
fn failed_version_goes_back_at_its_site_and_touches_no_other() {
    // The first version need not ask for rollbacks itself.
    for (first, image) in [("each: cluster".to_owned(), "bad"), (each(), "hang")] {
        let mut fleet = installed(3, 1, &first);
        fleet.apply(image, &each());
        assert_eq!(fleet.status().falls_back_to, Some(1));
        fleet.compact_and_restart_home();
        fleet.run_until(is_rolled_back);
        fleet.run_until(is_in(RolloutPhase::Complete));
        assert_eq!((fleet.running("v1").len(), fleet.starts.len()), (3, 5));
        let event = "generation 2 was rolled back to generation 1: web has failed in site-0000";
        assert_eq!(events(&fleet, "RolledBack"), [event]);
    }
}

#[test]
fn rollback_skips_a_version_that_never_was_complete() {
    let mut fleet = installed(3, 1, &each());
    fleet.apply("v2", &each());
    fleet.run_until(is_in(RolloutPhase::Soaking));
    fleet.apply("bad", &each());
    fleet.run_until(is_rolled_back);
    fleet.run_until(|fleet| fleet.running("v1").len() == 3);
}

#[test]
fn version_is_complete_without_the_sites_that_are_off_and_stays_if_they_fail_later() {
    let mut fleet = installed(3, 1, &each());
    fleet.switch_off(&[2]);
    fleet.apply("v2", &each());
    fleet.run_until(|fleet| fleet.status().falls_back_to.is_none());
    fleet.crash_copies(1);
    fleet.compact_and_restart_home();
    fleet.run(60);
    assert_eq!(fleet.app().generation, 2);
    fleet.apply("bad", &each());
    fleet.run_until(is_rolled_back);
    assert_eq!(fleet.app().rolled_back().unwrap().restored_generation, 2);
}

#[test]
fn new_service_that_fails_is_taken_away_again() {
    let mut fleet = installed(1, 1, &counted(1));
    let service = r#"{"serviceName":"new","podspec":{"containers":[{"name":"c","image":"bad"}]}}"#;
    fleet.edit(r#""codecoapp-msspec":["#, &format!(r#""codecoapp-msspec":[{service},"#));
    fleet.run_until(is_rolled_back);
    fleet.run(10);
    assert_eq!((fleet.images_on(0, 0), fleet.starts.len()), (vec!["v1"], 2));
}

#[test]
fn rollback_that_fails_is_not_rolled_back() {
    let mut fleet = installed(2, 1, &each());
    fleet.apply("bad", &each());
    fleet.run_until(is_rolled_back);
    fleet.run_until(|fleet| fleet.running("v1").len() == 2);
    fleet.crash_copies(0);
    fleet.run(60);
    fleet.compact_and_restart_home();
    fleet.run(60);
    assert_eq!((fleet.app().generation, fleet.status().phase), (3, RolloutPhase::Stopped));
}

#[test]
fn withdrawn_manifest_changes_only_the_count_also_after_a_restart_and_a_scaling() {
    let mut fleet = rolled_back();
    fleet.compact_and_restart_home();
    fleet.apply("bad", &counted(2));
    assert_eq!(fleet.app().generation, 3);
    fleet.edit(r#""replicas":2"#, r#""replicas":4"#);
    fleet.apply("bad", &counted(3));
    fleet.run(30);
    assert_eq!(fleet.images_on(0, 0), ["v1"; 3]);
    assert_eq!(events(&fleet, "RolledBack").len(), 1);
}

#[test]
fn any_other_change_is_tried_and_may_go_back_again() {
    let mut fleet = rolled_back();
    fleet.apply("bad", &counted(2).replace("30s", "40s"));
    assert!(!is_rolled_back(&fleet));
    fleet.run_until(is_rolled_back);
    fleet.run_until(|fleet| fleet.images_on(0, 0) == ["v1", "v1"]);
    fleet.edit("\"image\":\"v1\"", "\"image\":\"v2\"");
    assert!(!is_rolled_back(&fleet), "an edited export is no rollback");
}

#[test]
fn first_version_that_fails_stays_and_an_event_says_why() {
    let mut fleet = Fleet::new(2, 1);
    fleet.apply("bad", &each());
    fleet.run(40);
    assert_eq!(events(&fleet, "NotRolledBack"), ["no other version is known to have been complete"]);
    assert_eq!((fleet.touched("bad"), fleet.status().phase), (BTreeSet::from([0]), RolloutPhase::Stopped));
}

#[test]
fn rollback_does_not_take_a_namespace_beyond_its_quota() {
    let mut fleet = installed(1, 1, &counted(1));
    fleet.edit(r#""image":"v1""#, r#""image":"v2","resources":{"requests":{"cpu":"1"}}"#);
    fleet.run(20);
    fleet.set_rules("namespaces: [{names: [default], podSecurity: privileged, quota: {cpu: '1'}}]");
    fleet.apply("bad", &counted(2));
    fleet.run(40);
    let obstacle = "the fleet's rules refuse the earlier version: it exceeds the quota, with cpu: 2 of 1";
    assert_eq!(events(&fleet, "NotRolledBack"), [obstacle]);
}

#[test]
#[cfg(debug_assertions)]
fn each_rule_is_needed() {
    use codeco_placement::rules::Rule;
    super::assert_each_fails_without_its_rule(&[
        (Rule::FailedRolloutGoesBack, failed_version_goes_back_at_its_site_and_touches_no_other),
        (
            Rule::WithdrawnManifestStaysOut,
            withdrawn_manifest_changes_only_the_count_also_after_a_restart_and_a_scaling,
        ),
    ]);
}
