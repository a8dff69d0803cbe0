//! The choice of the cluster that adds a node for a replica that fits nowhere.

use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, MayGrow};
use codeco_protocol::messages::FilterReason;
use codeco_protocol::sources::Need;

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
    (turns, entry.waiting.clone().unwrap_or_default())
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
