//! Tests of waiting for a source, and of following one to another cluster. A source settles in ten seconds.

use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::SourceState::{Fresh, Gone, Stale, Unknown};
use codeco_protocol::sources::{Need, NeededSources, SourceHold};

use super::bid_rounds::{bid_where, next_round};
use super::source_ties::per_source;
use super::sourced_sites::{CLASS, Sites, reader, with_need};
use super::*;
use crate::lead::cause_words;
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
    assert!(entry.waits_for_a_source() && entry.waiting.as_ref().unwrap().message.contains("no source"));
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
            "press/e on n: gone; the replica stays, because no other node has a working one"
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

#[test]
fn cluster_with_a_preferred_source_is_asked_whatever_the_sample() {
    for lead in [EAST, WEST, NORTH] {
        let mut sites = Sites::with(&[(lead, "x")]);
        sites.fixture.home.config.bidders_max = 1;
        sites.apply(with_need(app(1, 10), Need { preferred: true, ..need(CLASS) }));
        assert_eq!(sites.places(), [(0, lead, "x")]);
    }
}

/// Returns sites whose reader has lost its source in the east, and a round of bids for its move to the west.
fn about_to_move(spec: AppSpec) -> (Sites, Vec<(MemberId, M)>) {
    let mut sites = reading_in_the_east(spec);
    sites.mute = vec![WEST];
    sites.set(WEST, "w", Fresh);
    sites.set(EAST, "e", Gone);
    sites.run(11);
    let asked = next_round(&mut sites.fixture);
    (sites, asked)
}

#[test]
fn decisions_of_a_move_name_the_lost_source() {
    let (Sites { mut fixture, .. }, asked) = about_to_move(reader(1));
    let leaving = bid_where(&mut fixture, &asked, |lead, _| lead == WEST).decisions.remove(0);
    let east = leaving.ranking.candidates.into_iter().find(|it| it.name == "east").unwrap();
    assert_eq!(
        east.filter_reason,
        Some(FilterReason::Other("its source here is lost, and no other would do".into()))
    );
    let asked = fixture.return_mandate(EAST, 0);
    let arriving = bid_where(&mut fixture, &asked, |lead, _| lead == WEST).decisions.remove(0);
    assert_eq!([leaving.cause, arriving.cause], [cause_words::SOURCE_ELSEWHERE; 2]);
    let left = format!("{}press/e on n: gone", cause_words::LEFT_SOURCE);
    assert_eq!(arriving.intents, ["needs: only nodes that reach a source of the class press", &left]);
    assert_eq!(fixture.home.replica_mut(&replica(0)).unwrap().left_source(), None, "the move has ended");
}

#[test]
fn accepted_silence_counts_for_a_first_placement_but_not_for_a_move() {
    let max_age = |mut asked: Vec<(MemberId, M)>| {
        let needed: NeededSources = asked.remove(0).1.into_parts().1.get().unwrap().unwrap();
        needed.by_service["s"].list[0].max_age_us
    };
    let patient = with_need(app(1, 10), Need { max_age_us: Some(90_000_000), ..need(CLASS) });
    assert_eq!(max_age(Fixture::new().apply(patient.clone())), Some(90_000_000));
    assert_eq!(max_age(about_to_move(patient).1), None);
}

fn updated(mut spec: AppSpec) -> AppSpec {
    spec.services[0].spec.resources.cpu = MilliCpu(20);
    spec
}

#[test]
fn update_moves_a_replica_without_its_source_before_the_settling_time() {
    let mut sites = reading_in_the_east(reader(1));
    sites.set(EAST, "e", Gone);
    sites.set(WEST, "w", Fresh);
    sites.apply(updated(reader(1)));
    sites.run(3);
    assert_eq!(sites.places(), [(0, WEST, "w")]);
}

#[test]
fn update_waits_for_the_source_of_a_replica_that_cannot_move() {
    let mut with_data = reader(1);
    with_data.services[0].spec.pod_spec_json = pod_with(CLAIM);
    // A replica with its own source needs no report of the loss from its leader.
    for (spec, seconds) in [(with_data, 15), (per_source(), 1)] {
        let mut sites = reading_in_the_east(spec.clone());
        sites.set(EAST, "e", Gone);
        sites.set(WEST, "w", Fresh);
        sites.run(seconds);
        sites.apply(updated(spec));
        sites.run(1);
        let waits = sites.fixture.home.progress(AppUid(1), &replica(0).service).waits;
        assert_eq!(waits, [(0, RolloutWait::Source)].into());
    }
}

#[test]
fn permission_that_a_lost_source_withdraws_uses_the_budget_until_the_leader_reports() {
    let mut sites = Sites::with(&[(EAST, "e"), (WEST, "w")]);
    sites.apply(per_source());
    sites.run(1);
    sites.mute = vec![EAST, WEST];
    let may_stop = |sites: &Sites| {
        let held = |index| sites.app().replica(&replica(0).service, index).unwrap().mandate.as_ref().unwrap();
        [0, 1].map(|index| held(index).rolling.is_some_and(|pick| pick.stop_first))
    };
    sites.apply(updated(per_source()));
    assert_eq!(may_stop(&sites), [true, false]);
    sites.set(EAST, "e", Stale);
    sites.run(3);
    assert_eq!(may_stop(&sites), [false, false]);
    sites.mute = vec![WEST];
    sites.run(3);
    assert_eq!(may_stop(&sites), [false, true]);
}

#[test]
fn circuit_breaker_holds_replicas_only_if_more_than_half_have_lost_their_sources() {
    for (replicas, moves) in [(4, 2), (6, 0)] {
        let mut sites = Sites::with(&[(NORTH, "n")]);
        sites.apply(reader(2));
        sites.set(EAST, "e", Fresh);
        sites.set(WEST, "w", Fresh);
        sites.apply(reader(replicas));
        assert_eq!(sites.copies.values().filter(|copy| copy.lead == NORTH).count(), 2);
        sites.set(EAST, "e", Gone);
        sites.set(WEST, "w", Gone);
        // No replica may move before all losses are reported.
        sites.mute = vec![NORTH];
        sites.run(12);
        sites.mute.clear();
        sites.run(3);
        assert_eq!(sites.recalls, moves, "{replicas}");
    }
}
