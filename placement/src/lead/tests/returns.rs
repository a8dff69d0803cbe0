//! Tests of copies on lost nodes that come back.

use codeco_protocol::token::Attempt;

use super::*;

fn copy(token: Token) -> HeldReplica {
    HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) }
}

impl Harness {
    /// A node requests its lease with its copy, and sends a full report if asked. Returns the tokens it must
    /// stop.
    fn comes_back(&mut self, node: NodeId, free: u64, held: Token) -> Vec<Token> {
        let mut sent = self.request_lease(node, free, vec![brief(held)]);
        if any(&sent, |m| matches!(m, M::Fence { .. })) {
            self.reports(node, free, vec![copy(held)]);
            sent = self.request_lease(node, free, vec![brief(held)]);
        }
        let revoked = sent.into_iter().filter_map(|(_, message)| match message {
            M::LeaseGrant { revoke, .. } => Some(revoke.into_iter().map(|(_, token)| token)),
            _ => None,
        });
        revoked.flatten().collect()
    }

    fn holds(&self) -> Option<Token> {
        match self.stage() {
            Stage::Held(p) => Some(p.token),
            _ => None,
        }
    }
}

#[test]
fn lead_of_two_copies_whose_nodes_were_lost_keeps_the_one_placed_last_whichever_comes_back_first() {
    for earlier_first in [true, false] {
        let mut play = Harness::with_nodes();
        let (_, earlier) = play.placed(PartitionPolicy::Autonomous);
        let (_, later) = reserve(&play.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
        play.receive(N2, M::Reserved { replica: replica(), token: later });
        play.receive(N2, M::Committed { replica: replica(), token: later });
        play.now = play.now + Micros::from_secs(4);
        play.feed(LeadInput::Tick);
        assert!(!play.stage().may_run(), "both are silent");
        if earlier_first {
            assert_eq!(play.comes_back(N1, 1_000, earlier), []);
            assert_eq!(play.holds(), Some(earlier), "the only one that is there is good work");
        }
        assert_eq!(play.comes_back(N2, 800, later), []);
        assert_eq!(play.holds(), Some(later));
        assert_eq!(play.comes_back(N1, 1_000, earlier), [earlier]);
        assert_eq!(play.holds(), Some(later));
    }
}

#[test]
fn lead_that_takes_office_keeps_the_copy_placed_last_whichever_it_hears_of_first() {
    let mut play = Harness::with_nodes();
    let (_, earlier) = play.placed(PartitionPolicy::Autonomous);
    let later = Token { attempt: Attempt(earlier.attempt.0 + 1), ..earlier };
    let left = LeadRecord::Owed { node: N2, replica: replica(), token: later };
    for known in [vec![], vec![left]] {
        let mut next = Harness::from_journal([play.journal.clone(), known].concat());
        next.comes_back(N1, 1_000, earlier);
        next.comes_back(N2, 800, later);
        assert!(next.lead.is_ready());
        assert_eq!(next.holds(), Some(later));
        assert_eq!(next.comes_back(N1, 1_000, earlier), [earlier]);
    }
}

#[test]
fn lead_that_takes_office_again_waits_out_a_node_that_was_lost_before_and_then_decides() {
    let mut play = Harness::with_nodes();
    play.advance(Micros::from_secs(4), N2, &[]);
    play.receive(N2, M::Stale { highest: play.lead.term().next_for(N2) });
    play.reports(N2, 800, vec![]);
    assert!(!play.lead.is_ready(), "another lead may have heard of it");
    play.advance(Micros::from_secs(4), N2, &[]);
    assert!(play.lead.is_ready());
}

#[test]
fn lead_whose_home_is_silent_keeps_what_fits_nowhere_until_its_node_is_back() {
    let mut play = Harness::with_nodes();
    let mut offer = play.offer(1, 1, PartitionPolicy::Fence);
    if let M::Offer { spec, .. } = &mut offer {
        spec.resources = size(900);
    }
    let (node, token) = reserve(&play.receive(HOME, offer)).unwrap();
    play.receive(node, M::Reserved { replica: replica(), token });
    play.receive(node, M::Committed { replica: replica(), token });
    let sent = play.advance(Micros::from_secs(30), N2, &[]);
    assert!(!any(&sent, |m| matches!(m, M::Declined { .. })), "nobody would hear that");
    play.request_lease(node, 1_000, vec![]);
    play.now = play.now + Micros::from_secs(1);
    assert_eq!(reserve(&play.request_lease(node, 1_000, vec![])).map(|(node, _)| node), Some(node));
}
