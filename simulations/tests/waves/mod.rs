//! Changes in waves and within maintenance windows, judged by the copies that the nodes start.

mod auto_rollbacks;
mod drains;
mod in_place;
mod overrides;
mod places;
mod rejected;
mod rollbacks;
mod sites;
mod soaks;
mod spread;
mod stopped;

use std::collections::BTreeSet;

use codeco_protocol::api::{GROUP_LABEL, RolloutPhase, SiteState, WINDOW_LABEL};

use sites::Fleet;

const WAVES: &str = "each: cluster, rollout: {waves: [1, 10%, 100%], soak: 10s, progressDeadline: 60s}";
const EMERGENCY: &str =
    "each: cluster, rollout: {waves: [1, 10%, 100%], soak: 10s, progressDeadline: 60s, emergency: leak}";
const DAY: u64 = 24 * 3_600;

/// Returns a fleet that runs `v1` at every site.
fn installed(sites: usize, nodes: usize, placement: &str) -> Fleet {
    let mut fleet = Fleet::new(sites, nodes);
    fleet.apply("v1", placement);
    fleet.run_until(|fleet| fleet.running("v1").len() == sites);
    fleet.run(4);
    fleet
}

/// Asserts that each test fails while its rule is switched off.
#[cfg(debug_assertions)]
fn assert_each_fails_without_its_rule(tests: &[(codeco_placement::rules::Rule, fn())]) {
    for (position, (rule, test)) in tests.iter().enumerate() {
        let outcome = rule.with_disabled(|| std::panic::catch_unwind(*test));
        assert!(outcome.is_err(), "test {position} passes without {rule:?}");
    }
}

fn is_in(phase: RolloutPhase) -> impl Fn(&Fleet) -> bool {
    move |fleet| fleet.status().phase == phase
}

/// Returns the number of sites in each burst of first starts of `image`. A pause of a soak ends a burst.
fn bursts(fleet: &Fleet, image: &str) -> Vec<usize> {
    let (mut bursts, mut last) = (Vec::new(), None);
    for start in fleet.starts.iter().filter(|s| s.image == image && s.before.as_deref() != Some(image)) {
        if last.is_none_or(|last| start.second >= last + 10) {
            bursts.push(0);
        }
        *bursts.last_mut().unwrap() += 1;
        last = Some(start.second);
    }
    bursts
}

/// Half of the sites have a daily window: its label, and its seconds of the day in UTC.
fn window(site: usize) -> Option<(&'static str, std::ops::Range<u64>)> {
    match site % 4 {
        0 => Some(("02:00-04:00", 7_200..14_400)),
        1 => Some(("mon-sun 23:00-01:00 -05:00", 14_400..21_600)),
        _ => None,
    }
}

fn bad_version_stops_and_good_one_arrives(sites: usize) {
    let mut fleet = installed(sites, 1, WAVES);
    assert_eq!(bursts(&fleet, "v1"), [1, sites / 10 - 1, sites - sites / 10], "the installation has waves");
    for (site, (label, _)) in (0..sites).filter_map(|site| Some((site, window(site)?))) {
        fleet.sites[site].labels.insert(WINDOW_LABEL.to_owned(), label.to_owned());
    }
    // The sites that are off have all kinds of windows, and include the first that has none.
    let (off, on): (BTreeSet<usize>, BTreeSet<usize>) =
        (0..sites).partition(|s| [2, 5, 8, 11].contains(&(s % 40)));
    fleet.switch_off(&off);

    fleet.apply("bad", WAVES);
    let until_stopped = fleet.run_until(is_in(RolloutPhase::Stopped));
    fleet.run(20);
    fleet.restart_home();
    fleet.run(30);
    assert_eq!(fleet.touched("bad"), BTreeSet::from([3]));
    assert_eq!(fleet.status().message, "it has failed in site-0003");
    assert!(
        fleet.events.iter().any(|(reason, text)| *reason == "RolloutStopped" && text.contains("wave 1 of 3"))
    );

    let starts = fleet.starts.len();
    fleet.apply("v1", WAVES);
    let until_back = fleet.run_until(|fleet| fleet.running("v1") == on);
    fleet.run(20);
    assert_eq!(fleet.starts.len(), starts + 1, "a rollback touches only the site with the bad version");

    fleet.apply("v2", WAVES);
    let mut until_open =
        fleet.run_until(|fleet| fleet.status().wave == 2 && is_in(RolloutPhase::Soaking)(fleet));
    fleet.restart_home();
    let unrestricted: BTreeSet<usize> = on.iter().copied().filter(|site| window(*site).is_none()).collect();
    until_open += fleet.run_until(|fleet| fleet.running("v2") == unrestricted);
    assert_eq!(bursts(&fleet, "v2"), [1, sites / 10 - 1, unrestricted.len() - sites / 10]);
    let status = fleet.status();
    let waiting = |state| status.sites.iter().filter(move |site| site.state == state);
    assert_eq!(waiting(SiteState::Off).count(), off.len());
    assert_eq!(waiting(SiteState::Closed).count(), on.len() - unrestricted.len());
    assert_eq!(
        waiting(SiteState::Closed).next().unwrap().message,
        "its window opens at 2027-01-01T02:00:00.000Z"
    );

    // The wall clock jumps to shortly before each window.
    let pass_windows = |fleet: &mut Fleet, day: u64| {
        for opening in [7_200, 14_400] {
            fleet.second = day * DAY + opening - 4;
            fleet.run(14);
        }
        fleet.second = day * DAY + 43_200;
    };
    pass_windows(&mut fleet, 0);
    assert_eq!(fleet.running("v2"), on);
    off.iter().for_each(|site| fleet.switch_on(*site));
    let until_caught_up = fleet.run_until(|fleet| fleet.running("v2").len() == on.len() + off.len() / 2);
    fleet.run(10);
    pass_windows(&mut fleet, 1);
    fleet.run(10);
    assert_eq!((fleet.running("v2").len(), fleet.status().phase), (sites, RolloutPhase::Complete));

    fleet.apply("v3", EMERGENCY);
    let until_patched = fleet.run_until(|fleet| fleet.running("v3").len() == sites);
    assert_eq!(bursts(&fleet, "v3"), [1, sites / 10 - 1, sites - sites / 10], "an emergency keeps the waves");
    // The emergency is still in the manifest, but does not cover this change.
    fleet.apply("v4", EMERGENCY);
    fleet.run_until(|fleet| fleet.running("v4").len() >= sites / 2);
    fleet.run(10);

    let updates = fleet.starts.iter().filter(|s| s.before.as_ref().is_some_and(|before| *before != s.image));
    for update in updates.clone().filter(|update| update.image != "v3") {
        let is_allowed = window(update.site).is_none_or(|(_, open)| open.contains(&(update.second % DAY)));
        assert!(is_allowed, "outside its window: {update:?}");
    }
    assert_eq!(fleet.touched("bad").len(), 1);
    println!(
        "{sites} sites, {} off, {} updates, none outside a window. Virtual seconds: bad version stopped at \
         1 site {until_stopped}, rolled back {until_back}, good version at all open sites {until_open}, \
         returned sites caught up {until_caught_up}, emergency everywhere {until_patched}",
        off.len(),
        updates.count()
    );
}

#[test]
fn bad_version_stops_and_good_one_reaches_forty_sites() {
    bad_version_stops_and_good_one_arrives(40);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn bad_version_stops_and_good_one_reaches_a_thousand_sites() {
    bad_version_stops_and_good_one_arrives(1_000);
}

#[test]
fn bad_first_installation_stops_at_one_site_also_if_failures_are_tolerated() {
    let (mut fleet, placement) =
        (Fleet::new(5, 1), "each: cluster, rollout: {waves: [1], soak: 0s, maxFailures: 2}");
    fleet.apply("bad", placement);
    fleet.run(40);
    assert_eq!((fleet.touched("bad").len(), fleet.status().phase), (1, RolloutPhase::Stopped));
    fleet.apply("v1", placement);
    fleet.run_until(|fleet| fleet.running("v1").len() == 5);
}

#[test]
fn version_that_never_gets_ready_stops_at_the_deadline() {
    let mut fleet = installed(5, 1, WAVES);
    fleet.apply("hang", WAVES);
    assert!(fleet.run_until(is_in(RolloutPhase::Stopped)) >= 60);
    assert_eq!(fleet.touched("hang").len(), 1);
}

#[test]
fn failure_during_the_soak_is_remembered_while_its_site_is_off_and_the_home_restarts() {
    let mut fleet = installed(5, 1, WAVES);
    fleet.apply("v2", WAVES);
    fleet.run_until(is_in(RolloutPhase::Soaking));
    fleet.crash_copies(0);
    fleet.run_until(is_in(RolloutPhase::Stopped));
    fleet.switch_off(&[0]);
    fleet.run(30);
    fleet.restart_home();
    fleet.run(100);
    assert_eq!(fleet.touched("v2"), BTreeSet::from([0]), "{:?}", fleet.status());
}

#[test]
fn site_that_goes_off_after_its_pick_is_replaced_and_returns_to_a_closed_window() {
    let mut fleet = installed(5, 1, WAVES);
    fleet.apply("v2", WAVES);
    fleet.switch_off(&[0]);
    fleet.run(2);
    fleet.restart_home();
    fleet.run_until(|fleet| fleet.running("v2").len() == 4);
    fleet.label(0, WINDOW_LABEL, "02:00-04:00");
    fleet.switch_on(0);
    fleet.run(60);
    assert_eq!(fleet.running("v1"), BTreeSet::from([0]));
}

#[test]
fn version_that_cuts_sites_off_stops_after_one_replacement() {
    let mut fleet = installed(5, 1, WAVES);
    fleet.apply("v2", WAVES);
    for _ in 0..30 {
        fleet.run(2);
        fleet.switch_off(&fleet.running("v2"));
    }
    assert_eq!(fleet.status().message, "site-0000, site-0001 became unreachable after receiving it");
    assert_eq!(fleet.touched("v2").len(), 2);
}

#[test]
fn tolerated_failure_does_not_stop_later_waves() {
    let placement = "each: cluster, rollout: {waves: [2, 4], soak: 10s, maxFailures: 1}";
    let mut fleet = installed(6, 1, placement);
    fleet.apply("v2", placement);
    fleet.run_until(is_in(RolloutPhase::Soaking));
    fleet.crash_copies(0);
    fleet.run_until(|fleet| fleet.touched("v2").len() == 6);
    assert_eq!(bursts(&fleet, "v2"), [2, 2, 2]);
}

#[test]
fn group_goes_first_and_an_empty_group_holds_the_rollout() {
    let mut fleet = installed(5, 1, WAVES);
    fleet.apply("v2", "each: cluster, rollout: {waves: [{group: canary}], soak: 10s}");
    fleet.run(40);
    assert!(fleet.touched("v2").is_empty());
    assert!(fleet.status().message.contains("group=canary can be updated now"));
    fleet.label(1, WINDOW_LABEL, "never");
    [1, 3, 4].into_iter().for_each(|site| fleet.label(site, GROUP_LABEL, "canary"));
    fleet.run_until(is_in(RolloutPhase::Soaking));
    assert_eq!(fleet.touched("v2"), BTreeSet::from([3, 4]));
    fleet.run_until(|fleet| fleet.running("v2").len() == 4);
}

#[test]
fn new_settings_replace_no_copy_and_a_restart_replaces_all_also_after_a_rollback() {
    let mut fleet = installed(4, 1, "each: cluster");
    fleet.apply("v1", WAVES);
    fleet.apply("v1", EMERGENCY);
    fleet.run(30);
    assert_eq!((fleet.starts.len(), fleet.status().phase), (4, RolloutPhase::Complete));
    fleet.apply("bad", WAVES);
    fleet.run_until(is_in(RolloutPhase::Stopped));
    fleet.apply("v1", WAVES);
    fleet.run_until(is_in(RolloutPhase::Complete));
    assert_eq!(fleet.starts.len(), 6);
    fleet.apply_renewing("v1", WAVES, true);
    fleet.run_until(is_in(RolloutPhase::Complete));
    assert_eq!(fleet.starts.len(), 10);
}

#[test]
fn broken_site_is_rolled_back_although_its_window_has_closed() {
    for image in ["bad", "hang"] {
        let mut fleet = installed(3, 1, WAVES);
        fleet.apply(image, WAVES);
        fleet.run_until(is_in(RolloutPhase::Stopped));
        fleet.label(0, WINDOW_LABEL, "never");
        fleet.apply("v1", WAVES);
        fleet.run_until(|fleet| fleet.running("v1").len() == 3);
    }
}

#[test]
fn replicas_on_each_node_go_one_at_a_time_in_a_site_and_in_parallel_between_sites() {
    let placement = "each: node, rollout: {waves: [2], soak: 10s}";
    let mut fleet = installed(4, 3, placement);
    fleet.run_until(is_in(RolloutPhase::Complete));
    let starts = fleet.starts.len();
    fleet.apply("v2", placement);
    fleet.run_until(is_in(RolloutPhase::Soaking));
    let seconds =
        |site| Vec::from_iter(fleet.starts[starts..].iter().filter(|s| s.site == site).map(|s| s.second));
    assert_eq!((seconds(0), BTreeSet::from_iter(seconds(0)).len()), (seconds(1), 3));
    assert_eq!(fleet.touched("v2").len(), 2);
    fleet.run_until(is_in(RolloutPhase::Complete));
    fleet.crash_copies(0);
    fleet.run(10);
    assert_eq!(fleet.status().phase, RolloutPhase::Complete, "a later failure is not the rollout's");
}

#[test]
fn wrong_window_is_reported_and_holds_an_update_without_waves_but_no_drain() {
    for placement in ["partitionPolicy: fence", "partitionPolicy: autonomous"] {
        let mut fleet = installed(1, 2, placement);
        fleet.label(0, WINDOW_LABEL, "nightly");
        fleet.apply("v2", placement);
        fleet.run(20);
        let site = fleet.status().sites.remove(0);
        assert!(site.state == SiteState::WrongWindow && site.message.contains("\"nightly\""), "{site:?}");
        let drained = fleet.drain_node(0);
        fleet.run(40);
        assert_eq!([drained, 1 - drained].map(|node| fleet.images_on(0, node)), [vec![], vec!["v1"]]);
        fleet.apply("v2", &format!("{placement}, rollout: {{emergency: leak}}"));
        fleet.run(20);
        assert_eq!(fleet.running("v2").len(), 1);
    }
}

#[test]
fn counted_replicas_go_in_waves_within_their_budget() {
    let placement = "replicas: 6, spread: {maxPerCluster: 2}, rollout: {waves: [1], soak: 20s}";
    let mut fleet = installed(3, 1, placement);
    let starts = fleet.starts.len();
    fleet.apply("v2", placement);
    fleet.run_until(is_in(RolloutPhase::Soaking));
    assert_eq!((fleet.touched("v2").len(), fleet.images_on(0, 0)), (1, vec!["v2"; 2]));
    fleet.run_until(is_in(RolloutPhase::Complete));
    let seconds: BTreeSet<u64> = fleet.starts[starts..].iter().map(|start| start.second).collect();
    assert_eq!(seconds.len(), 6, "one at a time");
}

#[test]
fn group_limits_placement_and_relabelling_moves_no_running_copy() {
    let mut fleet = Fleet::new(3, 1);
    fleet.label(2, GROUP_LABEL, "north");
    fleet.apply("v1", &format!("replicas: 2, clusterSelector: {{{GROUP_LABEL}: north}}"));
    fleet.run(20);
    assert_eq!(fleet.running("v1"), BTreeSet::from([2]));
    fleet.label(2, GROUP_LABEL, "south");
    fleet.label(0, GROUP_LABEL, "north");
    fleet.run(60);
    assert_eq!((fleet.running("v1"), fleet.starts.len()), (BTreeSet::from([2]), 2));
}
