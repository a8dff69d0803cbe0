//! Tests of copies on lost nodes that come back. A number after a node is its free millicores. Four seconds
//! of silence are enough for a node to be waited out.

use codeco_protocol::token::Attempt;

use super::*;

fn copy(token: Token) -> HeldReplica {
    HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) }
}

impl Harness {
    /// A node requests its lease with its copy, and sends a full report if asked. Returns the tokens it must
    /// stop.
    fn return_node(&mut self, node: NodeId, free: u64, held: Token) -> Vec<Token> {
        let mut sent = self.request_lease(node, free, vec![brief(held)]);
        // `Fence` is the lead's request for a report.
        if any_sent(&sent, |m| matches!(m, M::Fence { .. })) {
            self.send_report(node, free, vec![copy(held)]);
            sent = self.request_lease(node, free, vec![brief(held)]);
        }
        let revoked = sent.into_iter().filter_map(|(_, message)| match message {
            M::LeaseGrant { revoke, .. } => Some(revoke.into_iter().map(|(_, token)| token)),
            _ => None,
        });
        revoked.flatten().collect()
    }

    fn held_token(&self) -> Option<Token> {
        match self.stage() {
            Stage::Held(p) => Some(p.token),
            _ => None,
        }
    }
}

#[test]
fn later_copy_wins_whichever_lost_node_returns_first() {
    for earlier_first in [true, false] {
        let mut harness = Harness::with_nodes();
        let (_, earlier) = harness.place_replica(PartitionPolicy::Autonomous);
        let (_, later) =
            find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
        harness.receive(N2, M::Reserved { replica: replica(), token: later });
        harness.receive(N2, M::Committed { replica: replica(), token: later });
        harness.now = harness.now + Micros::from_secs(4);
        harness.feed(LeadInput::Tick);
        assert!(!harness.stage().may_run(), "both are silent");
        if earlier_first {
            assert_eq!(harness.return_node(N1, 1_000, earlier), []);
            assert_eq!(harness.held_token(), Some(earlier), "the only one that is there is good work");
        }
        assert_eq!(harness.return_node(N2, 800, later), []);
        assert_eq!(harness.held_token(), Some(later));
        assert_eq!(harness.return_node(N1, 1_000, earlier), [earlier]);
        assert_eq!(harness.held_token(), Some(later));
    }
}

#[test]
fn new_lead_keeps_the_later_copy_even_if_the_earlier_is_reported_first() {
    let mut harness = Harness::with_nodes();
    let (_, earlier) = harness.place_replica(PartitionPolicy::Autonomous);
    let later = Token { attempt: Attempt(earlier.attempt.0 + 1), ..earlier };
    // The second case also has a record that the later copy was left on a lost node.
    let owed = LeadRecord::Owed { node: N2, replica: replica(), token: later };
    for extra_records in [vec![], vec![owed]] {
        let mut next = Harness::from_journal([harness.journal.clone(), extra_records].concat());
        next.return_node(N1, 1_000, earlier);
        next.return_node(N2, 800, later);
        assert!(next.lead.is_ready());
        assert_eq!(next.held_token(), Some(later));
        assert_eq!(next.return_node(N1, 1_000, earlier), [earlier]);
    }
}

#[test]
fn new_term_waits_out_an_already_lost_node_again() {
    let mut harness = Harness::with_nodes();
    harness.advance(Micros::from_secs(4), N2, &[]);
    // A node reports a higher term, which makes the lead start a new one.
    harness.receive(N2, M::Stale { highest: harness.lead.term().next_for(N2) });
    harness.send_report(N2, 800, vec![]);
    assert!(!harness.lead.is_ready(), "another leader may have heard of it");
    harness.advance(Micros::from_secs(4), N2, &[]);
    assert!(harness.lead.is_ready());
}

#[test]
fn unplaceable_replica_of_a_silent_home_is_kept_until_its_node_returns() {
    let mut harness = Harness::with_nodes();
    let mut offer = harness.offer(1, 1, PartitionPolicy::Fence);
    if let M::Offer { spec, .. } = &mut offer {
        // The replica needs 900 millicores, so it fits only on `N1`.
        spec.resources = size(900);
    }
    let (node, token) = find_reserve(&harness.receive(HOME, offer)).unwrap();
    harness.receive(node, M::Reserved { replica: replica(), token });
    harness.receive(node, M::Committed { replica: replica(), token });
    let sent = harness.advance(Micros::from_secs(30), N2, &[]);
    assert!(!any_sent(&sent, |m| matches!(m, M::Declined { .. })), "the home is silent");
    harness.request_lease(node, 1_000, vec![]);
    harness.now = harness.now + Micros::from_secs(1);
    assert_eq!(find_reserve(&harness.request_lease(node, 1_000, vec![])).map(|(node, _)| node), Some(node));
}
