//! Tests of waiting for a source, and of following one to another cluster. A source settles in ten seconds.

use codeco_protocol::sources::SourceState::{Fresh, Gone, Stale, Unknown};
use codeco_protocol::sources::{Need, SourceHold};

use super::sourced_sites::{CLASS, Sites, reader, with_need};
use super::*;
use crate::rules::Rule;
use crate::sources::testing::need;
use crate::testing::{CLAIM, assert_needs, pod_with};

/// Returns sites whose one reader runs in the east, on the source `e`.
fn reading_in_the_east(spec: AppSpec) -> Sites {
    let mut sites = Sites::with(&[(EAST, "e")]);
    sites.apply(spec);
    sites.run(1);
    assert_eq!(sites.places(), [(0, EAST, "e")]);
    sites
}

#[test]
fn replica_without_a_source_asks_nobody_until_one_appears() {
    let mut sites = Sites::with(&[]);
    sites.apply(reader(1));
    sites.run(50);
    assert_eq!(sites.bid_requests, 3, "one round has given it a reason");
    let entry = sites.app().replica(&replica(0).service, 0).unwrap();
    assert!(entry.waits_for_a_source() && entry.waiting.as_ref().unwrap().contains("no source"));
    sites.set(NORTH, "n", Fresh);
    sites.run(1);
    assert_eq!(sites.places(), [(0, NORTH, "n")]);
}

#[test]
fn cluster_with_the_source_is_asked_whatever_the_sample() {
    for lead in [EAST, WEST, NORTH] {
        let mut sites = Sites::with(&[(lead, "x")]);
        sites.fixture.home.config.bidders_max = 1;
        sites.apply(reader(1));
        assert_eq!(sites.places(), [(0, lead, "x")]);
    }
}

#[test]
fn preferred_source_decides_between_equal_clusters_and_rules_none_out() {
    let preferring = || with_need(app(1, 10), Need { preferred: true, ..need(CLASS) });
    for lead in [EAST, WEST, NORTH] {
        let mut sites = Sites::with(&[(lead, "x")]);
        sites.apply(preferring());
        assert_eq!(sites.places(), [(0, lead, "x")]);
    }
    let mut sites = Sites::with(&[]);
    sites.apply(preferring());
    assert_eq!(sites.copies.len(), 1);
}

#[test]
fn reader_of_a_stream_that_stops_moves_to_the_cluster_that_has_it() {
    let mut sites = reading_in_the_east(reader(1));
    sites.set(WEST, "w", Fresh);
    sites.run(20);
    sites.set(EAST, "e", Stale);
    sites.run(9);
    assert_eq!(sites.recalls, 0);
    sites.run(2);
    assert_eq!(sites.places(), [(0, WEST, "w")]);
    let is_the_move = |note: &HomeNote| matches!(note, HomeNote::FollowsSource(.., lack) if lack.starts_with("press/e on n: last data"));
    assert!(sites.fixture.notes.iter().any(is_the_move), "{:?}", sites.fixture.notes);
}

#[test]
fn copy_stays_until_another_cluster_has_had_a_source_for_the_settling_time() {
    assert_needs(Rule::HomeAwaitsSettling, || {
        let mut sites = reading_in_the_east(reader(1));
        sites.set(EAST, "e", Gone);
        sites.run(30);
        assert_eq!(
            sites.lack_of(0),
            "press/e on n: gone; it stays, because no other place has a fresh source for it"
        );
        assert_eq!(sites.bid_requests, 3, "nobody is asked in vain");
        for state in [Fresh, Gone, Fresh, Unknown, Fresh, Stale, Fresh] {
            sites.set(WEST, "w", state);
            sites.run(9);
        }
        let has_stayed = sites.recalls == 0;
        sites.run(3);
        has_stayed && sites.places() == [(0, WEST, "w")]
    });
}

#[test]
fn copy_stays_if_the_home_sees_its_source_as_unknown_or_its_lead_has_a_reason() {
    for (state, hold, lack) in [(Unknown, SourceHold::NoPlace, "confirms"), (Gone, SourceHold::Brake, "held")]
    {
        let mut sites = reading_in_the_east(reader(1));
        sites.hold = hold;
        sites.set(WEST, "w", Fresh);
        sites.set(EAST, "e", state);
        sites.run(60);
        assert_eq!(sites.recalls, 0);
        assert!(sites.lack_of(0).contains(lack), "{}", sites.lack_of(0));
    }
}

#[test]
fn old_report_of_a_lead_moves_nothing() {
    let mut sites = reading_in_the_east(reader(1));
    sites.set(EAST, "e", Gone);
    sites.run(15);
    sites.mute = vec![EAST];
    sites.set(WEST, "w", Fresh);
    sites.run(30);
    assert!(!sites.app().replicas.values().any(|entry| entry.mandate.as_ref().unwrap().recalling));
    sites.mute.clear();
    sites.run(3);
    assert_eq!(sites.places(), [(0, WEST, "w")]);
}

#[test]
fn copy_stays_with_its_data() {
    let mut spec = reader(1);
    spec.services[0].spec.pod_spec_json = pod_with(CLAIM);
    let mut sites = reading_in_the_east(spec);
    sites.set(WEST, "w", Fresh);
    sites.set(EAST, "e", Gone);
    sites.run(60);
    assert_eq!(sites.recalls, 0);
    assert!(sites.lack_of(0).contains("stays with its data"), "{}", sites.lack_of(0));
}

#[test]
fn source_that_keeps_changing_clusters_is_followed_ever_more_slowly() {
    let mut sites = reading_in_the_east(reader(1));
    for turn in 0..40 {
        let (from, to) = if turn % 2 == 0 { (EAST, WEST) } else { (WEST, EAST) };
        sites.set(from, "e", Gone);
        sites.set(to, "e", Fresh);
        sites.run(15);
    }
    // The pauses are 30, 60, 120, 240 and 480 s.
    assert_eq!(sites.recalls, 5);
}

#[test]
fn copies_that_lose_their_sources_together_do_not_crowd_on_the_last() {
    let mut spec = reader(2);
    spec.context.demands.apart = codeco_protocol::demands::SpreadPreference::Clusters;
    let mut sites = Sites::with(&[(EAST, "e"), (WEST, "w")]);
    sites.apply(spec);
    sites.run(1);
    assert_ne!(sites.copies[&0].lead, sites.copies[&1].lead);
    sites.set(EAST, "e", Gone);
    sites.set(WEST, "w", Gone);
    sites.run(5);
    sites.set(NORTH, "n", Fresh);
    sites.run(290);
    assert_eq!(sites.recalls, 0);
    assert!(sites.lack_of(0).contains("at once"), "{}", sites.lack_of(0));
    sites.run(20);
    assert_eq!(sites.places(), [(0, NORTH, "n"), (1, NORTH, "n")]);
}

#[test]
fn agent_that_sees_no_other_cluster_follows_by_their_bids() {
    let mut sites = Sites::with(&[(EAST, "e")]);
    sites.in_sight = vec![NORTH];
    sites.apply(reader(1));
    sites.set(EAST, "e", Gone);
    sites.run(20);
    sites.set(WEST, "w", Fresh);
    sites.run(9);
    assert_eq!(sites.places(), [(0, EAST, "e")]);
    sites.run(4);
    assert_eq!(sites.places(), [(0, WEST, "w")]);
}
