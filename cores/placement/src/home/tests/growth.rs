//! The choice of the cluster that adds a node for a replica that fits nowhere.

use codeco_protocol::demands::HOSTNAME_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, MayGrow};
use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::Need;

use super::bid_rounds::{bidders, next_round};
use super::sourced_sites::{CLASS, reader, with_need};
use super::*;
use crate::sources::testing::need;

/// Lets every cluster refuse the replica for `reason` for `seconds`; the leads in `able` can ask for nodes. Returns
/// the leads that were told to, in the order of their turns.
fn turns(seconds: u64, able: &[MemberId], reason: &FilterReason) -> Vec<MemberId> {
    turns_for(app(1, 100), seconds, able, reason).0
}

/// Like [`turns`], for the last replica of `spec`. Also returns the reason why it waits.
fn turns_for(
    spec: AppSpec,
    seconds: u64,
    able: &[MemberId],
    reason: &FilterReason,
) -> (Vec<MemberId>, String) {
    turns_in(Fixture::new(), spec, seconds, able, reason)
}

/// Like [`turns_for`], at a home that has placed all other replicas of `spec`.
fn turns_in(
    mut fixture: Fixture,
    spec: AppSpec,
    seconds: u64,
    able: &[MemberId],
    reason: &FilterReason,
) -> (Vec<MemberId>, String) {
    let waiting = replica(spec.services[0].replicas - 1);
    let mut sent = fixture.apply(spec);
    let mut turns = Vec::new();
    for _ in 0..seconds {
        let mut next = Vec::new();
        for (lead, message) in sent {
            let (M::BidRequest { request, .. }, fields) = message.into_parts() else { continue };
            turns.extend(fields.get::<GrowFor>().unwrap().filter(|it| it.names(&waiting)).map(|_| lead));
            let line = BidLine {
                replica: waiting.clone(),
                answer: Err("no".into()),
                filter_reasons: vec![(NodeName::new("n").unwrap(), reason.clone())],
                power: None,
                cost: None,
            };
            let bid = M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines: vec![line] };
            let fields = if able.contains(&lead) { Extensions::of(&MayGrow {}) } else { Extensions::NONE };
            next.extend(fixture.receive(lead, bid.with_fields(fields)));
        }
        next.extend(fixture.advance(Micros::from_secs(1)));
        sent = next;
    }
    turns.dedup();
    let entry = fixture.home.app(AppUid(1)).unwrap().replica(&waiting.service, waiting.index).unwrap();
    (turns, entry.waiting.clone().map_or_default(|it| it.message))
}

#[test]
fn one_cluster_at_a_time_grows_for_a_replica_that_a_node_would_help() {
    let full = FilterReason::Insufficient(vec![]);
    assert_eq!(turns(3, &[EAST, WEST], &full), [], "room may still come by itself");
    assert_eq!(turns(590, &[EAST, WEST], &full), [EAST]);
    assert_eq!(turns(700, &[EAST, WEST], &full), [EAST, WEST]);
    assert_eq!(turns(700, &[WEST], &full), [WEST]);
    assert_eq!(turns(20, &[EAST, WEST], &FilterReason::Unfenced), []);
}

#[test]
fn no_cluster_grows_for_a_replica_that_needs_a_source_or_a_label_of_agents() {
    let full = FilterReason::Insufficient(vec![]);
    let mut selective = app(1, 100);
    selective.services[0].node_selector = vec![("fact/cores".into(), "64".into())];
    for (spec, why) in [
        (reader(1), "a new node brings no source of the class press"),
        (selective, "only agents know the label fact/cores"),
    ] {
        let (turns, reason) = turns_for(spec, 20, &[EAST, WEST], &full);
        assert_eq!(turns, []);
        assert!(reason.ends_with(why) && !reason.contains("placeholder"), "{reason}");
    }
    let preferring = with_need(app(1, 100), Need { preferred: true, ..need(CLASS) });
    assert_eq!(turns_for(preferring, 20, &[EAST, WEST], &full).0, [EAST]);
}

#[test]
fn cluster_grows_only_while_it_is_below_the_replica_limit_per_cluster() {
    let full = FilterReason::Insufficient(vec![]);
    // The east has one replica already, and would have the first turn.
    for (limit, growing) in [(2, EAST), (1, WEST)] {
        let mut spec = app(2, 100);
        spec.services[0].spread.per_cluster = Some(limit);
        let (turns, _) = turns_in(Fixture::placed(1), spec, 10, &[EAST, WEST], &full);
        assert_eq!(turns, [growing], "limit {limit}");
    }
}

#[test]
fn cluster_grows_for_a_spread_limit_only_if_it_is_one_replica_per_node() {
    for (place, max, expected) in [("node", 1, vec![EAST]), ("node", 2, vec![]), ("zone a", 1, vec![])] {
        let reason = FilterReason::Spread { place: place.into(), present: max, max };
        assert_eq!(turns(10, &[EAST, WEST], &reason), expected, "{reason:?}");
    }
}

#[test]
fn no_cluster_grows_for_a_replica_that_names_its_node() {
    for (label, expected) in [("disk", vec![EAST]), (HOSTNAME_LABEL, vec![])] {
        let mut spec = app(1, 100);
        spec.services[0].node_selector = vec![(label.into(), "x".into())];
        assert_eq!(turns_for(spec, 10, &[EAST, WEST], &FilterReason::Insufficient(vec![])).0, expected);
    }
}

#[test]
fn growing_cluster_is_asked_in_every_round_and_keeps_its_turn_after_a_late_bid() {
    let mut fixture = Fixture::new();
    fixture.apply(app(1, 100));
    let mut round = |silent: &[MemberId], reason: FilterReason, bidders_max| {
        fixture.home.config.bidders_max = bidders_max;
        let asked = next_round(&mut fixture);
        assert!(bidders(&asked).contains(&EAST));
        for (lead, message) in asked.into_iter().filter(|(lead, _)| !silent.contains(lead)) {
            let M::BidRequest { request, demands, .. } = message.into_parts().0 else { continue };
            let filter_reasons = vec![(NodeName::new("n").unwrap(), reason.clone())];
            let lines = vec![BidLine { filter_reasons, ..no_room(&demands[0]) }];
            let bid = M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines };
            fixture.receive(lead, bid.with_fields(Extensions::of(&MayGrow {})));
        }
        fixture.home.replica_mut(&replica(0)).unwrap().chosen_to_grow().cloned()
    };
    let (full, east) = (FilterReason::Insufficient(vec![]), Some(cluster(EAST)));
    assert_eq!(round(&[], full.clone(), 2), east);
    round(&[EAST], full.clone(), 2);
    for _ in 0..8 {
        assert_eq!(round(&[], full.clone(), 1), east);
    }
    assert_eq!(round(&[], FilterReason::Unfenced, 2), None, "a new node would no longer help");
}
