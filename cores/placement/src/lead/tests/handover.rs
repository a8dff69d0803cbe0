//! Tests of checkpoint hand-over between copies. A node delivers a stopped copy's checkpoint with `Left`, and
//! the lead acknowledges it with `Taken`. A checkpoint is fresh if no copy can have run since it was made,
//! and stale otherwise. Offering a higher generation makes the lead stop the current copy. A number after a
//! node is its free millicores.

use codeco_protocol::checkpoint::{Checkpoint, Reference};
use codeco_protocol::messages::Demand;

use super::*;

/// Returns an arbitrary checkpoint reference.
fn reference_seven() -> Reference {
    Reference::read(b"7").unwrap()
}

/// Returns the checkpoint in the Commit that was sent.
fn committed_checkpoint(sent: &[(MemberId, M)]) -> Option<Checkpoint> {
    let spec = sent.iter().find_map(|(_, message)| match message {
        M::Commit { spec, .. } => Some(spec),
        _ => None,
    });
    spec.expect("a commit").checkpoint.clone()
}

impl Harness {
    /// Offers a `fence` replica with a container that can receive a checkpoint.
    fn offer_fenced(&mut self, generation: u64) -> Vec<(MemberId, M)> {
        self.offer_fenced_with(generation, None)
    }

    /// Like `offer_fenced`, with the checkpoint known to the home.
    fn offer_fenced_with(&mut self, generation: u64, checkpoint: Option<&Checkpoint>) -> Vec<(MemberId, M)> {
        let mut offer = self.offer(1, generation, PartitionPolicy::Fence);
        if let M::Offer { spec, .. } = &mut offer {
            spec.checkpoint = checkpoint.cloned();
        }
        self.receive(HOME, offer)
    }

    /// Commits the reserved copy. Returns the checkpoint it is given.
    fn commit_copy(&mut self, node: NodeId, token: Token) -> Option<Checkpoint> {
        let sent = self.receive(node, M::Reserved { replica: replica(), token });
        self.receive(node, M::Committed { replica: replica(), token });
        committed_checkpoint(&sent)
    }
}

#[test]
fn checkpoint_survives_a_takeover_and_is_fresh_only_for_the_next_copy() {
    let mut harness = Harness::with_nodes();
    let (node, first) = find_reserve(&harness.offer_fenced(1)).unwrap();
    assert_eq!(harness.commit_copy(node, first), None);
    assert!(any_sent(&harness.offer_fenced(2), |m| matches!(m, M::Close { token, .. } if *token == first)));
    let checkpoint_message = |token| M::Left { replica: replica(), token, reference: reference_seven() };
    let is_acked =
        |sent: &[(MemberId, M)]| any_sent(sent, |m| matches!(m, M::Taken { token, .. } if *token == first));
    assert!(is_acked(&harness.receive(node, checkpoint_message(first))));
    let journal_len = harness.journal.len();
    assert!(is_acked(&harness.receive(node, checkpoint_message(first))), "the answer was lost");
    assert_eq!(harness.journal.len(), journal_len);

    // This lead dies before it learns that the copy is closed.
    let mut harness = Harness::from_journal(harness.journal);
    assert!(
        !is_acked(&harness.receive(node, checkpoint_message(first))),
        "its node has not reported: the copy may be the last one"
    );
    harness.join_node(N1, 1_000);
    harness.join_node(N2, 800);
    harness.advance(Micros::from_secs(4), N2, &[]);
    harness.request_lease(N1, 1_000, vec![]);
    let second = harness.stage().placement().expect("rescheduled");
    let fresh = Checkpoint { reference: reference_seven(), fresh: true };
    assert_eq!(harness.commit_copy(second.node, second.token), Some(fresh));

    // The second copy is lost without leaving a checkpoint. Further messages about the first copy change
    // nothing.
    let other = if second.node == N1 { N2 } else { N1 };
    let (node, third) = find_reserve(&harness.advance(Micros::from_secs(4), other, &[])).expect("waited out");
    assert!(is_acked(&harness.receive(N1, checkpoint_message(first))));
    let stale = Checkpoint { reference: reference_seven(), fresh: false };
    assert_eq!(harness.commit_copy(node, third), Some(stale.clone()));

    // The checkpoint goes back to the home with the mandate, on every repeated recall.
    harness.send_recall(1);
    let is_hand_back =
        |m: &M| matches!(m, M::HandedBack { declined: None, checkpoint, .. } if *checkpoint == stale);
    assert!(any_sent(&harness.send_closed(node, third, ClosedReason::Stopped), is_hand_back));
    let mut harness = Harness::from_journal(harness.lead.snapshot());
    harness.join_node(N1, 1_000);
    harness.join_node(N2, 800);
    assert!(any_sent(&harness.send_recall(1), is_hand_back));
}

/// Sets up a copy on the first node. Returns the harness, the copy's token, and the checkpoint message that
/// its silent node will deliver late.
fn with_late_checkpoint() -> (Harness, Token, M) {
    let mut harness = Harness::with_nodes();
    let (node, first) = find_reserve(&harness.offer_fenced(1)).unwrap();
    assert_eq!((node, harness.commit_copy(node, first)), (N1, None));
    (harness, first, M::Left { replica: replica(), token: first, reference: reference_seven() })
}

#[test]
fn late_checkpoint_is_passed_on_as_stale_unless_a_newer_one_exists() {
    let (mut harness, first, late_message) = with_late_checkpoint();
    harness.offer_fenced(2);
    let (node, second) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    assert_eq!(harness.commit_copy(node, second), None);
    assert!(any_sent(
        &harness.receive(N1, late_message.clone()),
        |m| matches!(m, M::Taken { token, .. } if *token == first)
    ));
    let journal_len = harness.journal.len();
    harness.receive(N1, late_message.clone());
    harness.receive(N2, late_message.clone());
    assert_eq!(harness.journal.len(), journal_len, "said twice, and by a node that never had it");

    let mut recovered = Harness::from_journal(harness.journal.clone());
    for harness in [&mut harness, &mut recovered] {
        let stored = harness
            .lead
            .snapshot()
            .into_iter()
            .find(|record| matches!(record, LeadRecord::Checkpoint { .. }));
        assert!(
            matches!(stored, Some(LeadRecord::Checkpoint { given_to: Some(recipient), .. }) if recipient == first),
            "{stored:?}"
        );
    }
    let stopped =
        |token| M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(800) };
    harness.offer_fenced(3);
    let (node, third) = find_reserve(&harness.receive(N2, stopped(second))).expect("rescheduled");
    let stale = Checkpoint { reference: reference_seven(), fresh: false };
    assert_eq!(harness.commit_copy(node, third), Some(stale));

    let eight = Reference::read(b"8").unwrap();
    harness.offer_fenced(4);
    harness.receive(node, M::Left { replica: replica(), token: third, reference: eight.clone() });
    harness.receive(N1, late_message);
    let (node, fourth) = find_reserve(&harness.receive(node, stopped(third))).expect("rescheduled");
    assert_eq!(harness.commit_copy(node, fourth), Some(Checkpoint { reference: eight, fresh: true }));
}

#[test]
fn checkpoint_arriving_after_the_hand_back_is_sent_to_the_home() {
    let (mut harness, _, late_message) = with_late_checkpoint();
    harness.send_recall(1);
    let sent = harness.advance(Micros::from_secs(4), N2, &[]);
    assert!(any_sent(&sent, |m| matches!(m, M::Returned { .. })), "waited out: {sent:?}");
    let stale = Checkpoint { reference: reference_seven(), fresh: false };
    let is_hand_back = |m: &M| matches!(m, M::HandedBack { checkpoint, .. } if *checkpoint == stale);
    assert!(any_sent(&harness.receive(N1, late_message), is_hand_back));
    assert!(any_sent(&harness.send_recall(1), is_hand_back), "and whenever it asks");
}

#[test]
fn new_lead_forwards_a_late_checkpoint_once_the_node_has_reported() {
    let (mut harness, first, late_message) = with_late_checkpoint();
    harness.send_recall(1);
    let mut harness = Harness::from_journal(harness.journal);
    harness.join_node(N2, 800);
    let sent = harness.advance(Micros::from_secs(4), N2, &[]);
    assert!(any_sent(&sent, |m| matches!(m, M::Returned { .. })), "waited out: {sent:?}");
    assert!(harness.receive(N1, late_message.clone()).is_empty(), "the node resends it after its report");
    let brief = HeldBrief { phase: HeldPhase::Stopping, ..brief(first) };
    harness.request_lease(N1, 900, vec![brief.clone()]);
    harness.send_report(N1, 900, vec![HeldReplica { brief, spec: spec(1, PartitionPolicy::Fence) }]);
    let stale = Checkpoint { reference: reference_seven(), fresh: false };
    let is_hand_back = |m: &M| matches!(m, M::HandedBack { checkpoint, .. } if *checkpoint == stale);
    assert!(any_sent(&harness.receive(N1, late_message), is_hand_back));
}

#[test]
fn checkpoint_offered_after_a_copy_has_run_here_is_stale() {
    let mut harness = Harness::with_nodes();
    let (node, first) = find_reserve(&harness.offer_fenced(1)).unwrap();
    assert_eq!(harness.commit_copy(node, first), None);
    // A lost cluster has returned and handed back the checkpoint of an earlier copy.
    let offered = Checkpoint { reference: reference_seven(), fresh: true };
    harness.offer_fenced_with(2, Some(&offered));
    let (node, second) = find_reserve(&harness.send_closed(node, first, ClosedReason::Stopped)).unwrap();
    assert_eq!(harness.commit_copy(node, second), Some(Checkpoint { fresh: false, ..offered }));
}

#[test]
fn lead_accepts_the_latest_checkpoint_from_a_waited_out_node() {
    let mut harness = Harness::with_nodes();
    let (node, first) = find_reserve(&harness.offer_fenced(1)).unwrap();
    harness.commit_copy(node, first);
    harness.offer_fenced(2);
    let (next, second) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    harness.receive(node, M::Left { replica: replica(), token: first, reference: reference_seven() });
    assert_eq!(
        harness.commit_copy(next, second),
        Some(Checkpoint { reference: reference_seven(), fresh: true })
    );
}

#[test]
fn late_checkpoint_replaces_the_one_that_its_copy_was_given() {
    let mut harness = Harness::with_nodes();
    let offered = Checkpoint { reference: Reference::read(b"6").unwrap(), fresh: true };
    let (node, first) = find_reserve(&harness.offer_fenced_with(1, Some(&offered))).unwrap();
    assert_eq!(harness.commit_copy(node, first), Some(offered));
    let (node, second) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).unwrap();
    harness.commit_copy(node, second);
    harness.request_lease(N1, 1_000, vec![]);
    harness.receive(N1, M::Left { replica: replica(), token: first, reference: reference_seven() });
    let (node, third) = find_reserve(&harness.send_closed(node, second, ClosedReason::Stopped)).unwrap();
    assert_eq!(
        harness.commit_copy(node, third),
        Some(Checkpoint { reference: reference_seven(), fresh: false })
    );
}

#[test]
fn hub_that_takes_over_gets_the_checkpoint_of_a_replica_without_a_cluster() {
    const HUB: MemberId = MemberId(77);
    let (mut harness, token, left) = with_late_checkpoint();
    harness.send_recall(1);
    harness.receive(N1, left);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    let epoch = Epoch { number: 9, owner: HUB };
    let sent = harness.receive(HUB, M::TakeOver { app: replica().app, epoch });
    let is_hand_back =
        |m: &M| matches!(m, M::HandedBack { checkpoint, .. } if checkpoint.reference == reference_seven());
    assert!(sent.iter().any(|(to, message)| *to == HUB && is_hand_back(message)), "{sent:?}");
}

#[test]
fn assignment_of_a_later_home_inherits_the_checkpoint_that_the_former_one_got() {
    const HUB: MemberId = MemberId(77);
    let (mut harness, token, left) = with_late_checkpoint();
    harness.send_recall(1);
    harness.receive(N1, left);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    let mut offer = harness.offer(2, 1, PartitionPolicy::Fence);
    let M::Offer { epoch, .. } = &mut offer else { unreachable!() };
    *epoch = Epoch { number: 9, owner: HUB };
    let (node, token) = find_reserve(&harness.receive(HUB, offer)).unwrap();
    let sent = harness.receive(node, M::Reserved { replica: replica(), token });
    assert_eq!(committed_checkpoint(&sent), Some(Checkpoint { reference: reference_seven(), fresh: false }));
}

#[test]
fn adopter_that_asks_for_a_bid_gets_the_checkpoint_that_the_former_home_got() {
    const ADOPTER: MemberId = MemberId(77);
    let (mut harness, token, left) = with_late_checkpoint();
    harness.send_recall(1);
    harness.receive(N1, left);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    let M::Offer { context, rules, .. } = harness.offer(2, 1, PartitionPolicy::Fence) else { panic!() };
    let demand = Demand {
        replica: replica(),
        resources: size(1),
        node_selector: vec![],
        rules,
        has_fence_policy: true,
    };
    for (asker, expected) in [(ADOPTER, true), (HOME, false)] {
        let request = M::BidRequest { request: 1, context: context.clone(), demands: vec![demand.clone()] };
        let sent = harness.receive(asker, request);
        assert_eq!(matches!(sent[0].1, M::HandedBack { .. }), expected, "{sent:?}");
    }
}
