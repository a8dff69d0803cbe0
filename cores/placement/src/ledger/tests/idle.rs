//! Tests of an idle node, which reports seldom and holds no lease.

use std::collections::BTreeSet;

use codeco_protocol::workload::PartitionPolicy::{Autonomous, Fence};

use super::requests::lease_request;
use super::*;
use crate::presence::{REST_INTERVAL, Seen};

fn leader_is(seen: Seen) -> LedgerInput {
    LedgerInput::Presence(Presence::new(REST_INTERVAL, [(LEAD, seen)]))
}

fn round_trip(millis: u64) -> LedgerInput {
    LedgerInput::RoundTrips(vec![(LEAD, Micros::from_millis(millis))])
}

fn coordinate(height: u32) -> LedgerInput {
    LedgerInput::Coordinate(Coordinate { position: Default::default(), height, error_permille: 0 })
}

impl Node {
    /// Returns an idle node with one ready replica, and a round trip of 20 ms to its leader.
    fn idle() -> Self {
        let mut node = Node::running(spec(100, Autonomous));
        node.observe(RuntimeFact::Ready);
        for input in [leader_is(Seen::Alive(1)), round_trip(20), coordinate(1)] {
            node.feed(input);
        }
        node.allow_idling();
        node
    }

    /// Answers the next lease request with a grant of zero duration. Returns `true` if the request had facts.
    fn allow_idling(&mut self) -> bool {
        self.now = self.ledger.next_tick();
        let (nonce, facts) = lease_request(&self.feed(LedgerInput::Tick)).unwrap();
        let (term, duration) = (self.ledger.term(), Micros(0));
        self.order(ControlMessage::LeaseGrant { nonce, term, duration, revoke: vec![] });
        facts.is_some()
    }

    fn pause(&self) -> Micros {
        self.ledger.next_tick().since(self.now)
    }
}

#[test]
fn node_idles_only_with_a_living_leader_and_ready_autonomous_replicas() {
    for (leader, policy, fact, is_stopping, idles) in [
        (Seen::Alive(1), Autonomous, RuntimeFact::Ready, false, true),
        (Seen::Silent, Autonomous, RuntimeFact::Ready, false, false),
        (Seen::Alive(1), Fence, RuntimeFact::Ready, false, false),
        (Seen::Alive(1), Autonomous, RuntimeFact::Starting, false, false),
        (Seen::Alive(1), Autonomous, RuntimeFact::Ready, true, false),
    ] {
        let mut node = Node::running(spec(100, policy));
        node.feed(leader_is(leader));
        node.observe(fact.clone());
        if is_stopping {
            node.close(0, token(1, 1));
        }
        node.allow_idling();
        assert_eq!(node.pause() > config().lease.duration, idles, "{leader:?} {policy:?} {fact:?}");
    }
}

#[test]
fn idle_node_reports_up_to_a_fifth_of_the_interval_early_at_random() {
    let (mut node, mut seconds) = (Node::idle(), BTreeSet::new());
    for _ in 0..30 {
        node.allow_idling();
        seconds.insert(node.pause().0.div_ceil(1_000_000));
    }
    assert_eq!(seconds, [13, 14, 15].into());
}

#[test]
fn idle_node_reports_at_once_only_what_could_change_a_decision() {
    let close = ControlMessage::Close { term: token(1, 1).term, replica: replica(1), token: token(1, 2) };
    for (input, reports) in [
        (LedgerInput::Message { from: LEAD, message: close }, true),
        (LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact: RuntimeFact::Failed }, true),
        (LedgerInput::MayTrim(true), true),
        (LedgerInput::Labels(vec![("zone".into(), "a".into())]), true),
        (LedgerInput::Labels(vec![]), false),
        (leader_is(Seen::Alive(2)), true),
        (leader_is(Seen::Alive(1)), false),
        (round_trip(26), true),
        (round_trip(24), false),
        (coordinate(2), false),
    ] {
        assert_eq!(lease_request(&Node::idle().feed(input.clone())).is_some(), reports, "{input:?}");
    }
}

#[test]
fn idle_node_sends_slightly_changed_measurements_only_after_three_intervals() {
    let mut node = Node::idle();
    node.feed(round_trip(21));
    assert_eq!([(); 5].map(|()| node.allow_idling()), [false, false, false, true, false]);
}

#[test]
fn idle_node_counts_as_connected_until_a_request_is_unanswered_for_one_lease() {
    let (mut node, ended) = (Node::idle(), LedgerOutput::Note(LedgerNote::LeaseEnded));
    assert_eq!(node.tick_after(5_000), []);
    node.observe(RuntimeFact::Ready);
    assert!(!node.tick_after(2_999).contains(&ended));
    assert!(node.tick_after(1).contains(&ended));
}
