//! Tests of a node's answers to its leader's requests.

use codeco_protocol::workload::PartitionPolicy::Autonomous;

use super::*;

impl Node {
    pub(super) fn with_lease() -> Self {
        let mut node = Node::new();
        node.obtain_lease();
        node
    }

    /// Returns a node with a lease, on which replica 0 is committed under `token(1, 1)`.
    pub(super) fn running(spec: WorkloadSpec) -> Self {
        let mut node = Node::with_lease();
        node.reserve(0, token(1, 1), spec.resources.cpu.0);
        node.commit(0, token(1, 1), spec);
        node
    }

    pub(super) fn close(&mut self, index: u32, token: Token) -> Vec<LedgerOutput> {
        self.order(ControlMessage::Close { term: token.term, replica: replica(index), token })
    }

    /// Feeds the runtime's report about replica 0 under `token(1, 1)`.
    pub(super) fn observe(&mut self, fact: RuntimeFact) -> Vec<LedgerOutput> {
        self.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact })
    }

    pub(super) fn tick_after(&mut self, millis: u64) -> Vec<LedgerOutput> {
        self.now = self.now + Micros::from_millis(millis);
        self.feed(LedgerInput::Tick)
    }
}

/// Returns the nonce and the facts of the lease request among the outputs.
pub(super) fn lease_request(out: &[LedgerOutput]) -> Option<(u64, Option<NodeFacts>)> {
    answers(out).into_iter().find_map(|message| match message.plain() {
        ControlMessage::LeaseRequest { nonce, facts, .. } => Some((*nonce, facts.clone())),
        _ => None,
    })
}

fn closed_reason(out: &[LedgerOutput]) -> Option<ClosedReason> {
    answers(out).into_iter().find_map(|message| match message {
        ControlMessage::Closed { reason, .. } => Some(reason.clone()),
        _ => None,
    })
}

#[test]
fn token_that_was_refused_closed_expired_or_stopped_is_never_reserved_again() {
    let (mut node, token) = (Node::running(spec(100, Autonomous)), token(1, 1));
    node.close(0, token);
    node.observe(RuntimeFact::Stopped);
    node.reserve(1, token, 2_000);
    node.reserve(2, token, 100);
    assert_eq!(closed_reason(&node.close(2, token)), Some(ClosedReason::Stopped));
    node.reserve(3, token, 100);
    node.tick_after(999);
    assert_eq!(node.ledger.allocated().cpu, MilliCpu(100), "the reservation lasts one second");
    node.tick_after(1);
    for index in 0..4 {
        let reason = closed_reason(&node.reserve(index, token, 100));
        assert_eq!(reason, Some(ClosedReason::AlreadyClosed), "{index}");
    }
}

#[test]
fn restart_closes_open_reservations_and_keeps_refused_tokens_closed() {
    let mut node = Node::running(spec(100, Autonomous));
    assert_eq!(closed_reason(&node.reserve(0, token(1, 2), 100)), Some(ClosedReason::Occupied));
    node.close(0, token(1, 1));
    node.observe(RuntimeFact::Stopped);
    node.reserve(1, token(1, 2), 100);
    node.restart();
    assert_eq!(node.ledger.held_briefs(), []);
    for index in [0, 1] {
        assert_eq!(closed_reason(&node.reserve(index, token(1, 2), 100)), Some(ClosedReason::AlreadyClosed));
    }
}

#[test]
fn cordoned_node_refuses_reservations_also_after_compaction() {
    let mut node = Node::with_lease();
    node.feed(LedgerInput::Maintenance(Maintenance::Cordoned));
    node.journal = node.ledger.snapshot();
    node.restart();
    assert_eq!(node.ledger.maintenance(), Maintenance::Cordoned);
    assert_eq!(closed_reason(&node.reserve(0, token(1, 1), 100)), Some(ClosedReason::Cordoned));
}

#[test]
fn close_stops_only_the_copy_with_its_token_and_does_so_each_time() {
    let mut node = Node::running(spec(100, Autonomous));
    for attempt in [2, 3] {
        assert_eq!(closed_reason(&node.close(0, token(1, attempt))), Some(ClosedReason::AlreadyClosed));
        assert_eq!(
            node.close(0, token(1, 1)),
            [LedgerOutput::Stop { replica: replica(0), token: token(1, 1) }]
        );
    }
}

#[test]
fn new_journal_confirms_no_close_until_a_grant_of_its_own_leader_and_term_admits_it() {
    let (mut node, term) = (Node::new(), token(1, 1).term);
    node.feed(LedgerInput::LeadIs(LEAD));
    let (nonce, _) = lease_request(&node.order(ControlMessage::Fence { term })).unwrap();
    for (from, term, admits) in
        [(MemberId(8), term, false), (LEAD, token(2, 1).term, false), (LEAD, term, true)]
    {
        let message = ControlMessage::LeaseGrant { nonce, term, duration: Micros(1_000), revoke: vec![] };
        node.feed(LedgerInput::Message { from, message });
        assert_eq!(node.ledger.is_admitted(), admits);
        assert_eq!(closed_reason(&node.close(0, token(1, 1))).is_some(), admits);
    }
}

#[test]
fn repeated_announcement_of_a_term_gets_a_later_report_and_journals_nothing() {
    let mut node = Node::with_lease();
    node.reserve(0, token(1, 1), 100);
    let journal_len = node.journal.len();
    let [first, second] = [(); 2].map(|()| {
        let out = node.order(ControlMessage::Fence { term: token(1, 1).term });
        let ControlMessage::Report { order, .. } = answers(&out)[0] else { panic!("{out:?}") };
        *order
    });
    assert!(first.is_before(second));
    assert_eq!(node.journal.len(), journal_len);
}

#[test]
fn new_term_forgets_only_the_closed_tokens_of_older_terms() {
    let mut node = Node::running(spec(100, Autonomous));
    node.close(0, token(1, 2));
    let mut closed_after = |index, token: Token| {
        node.close(index, token);
        node.order(ControlMessage::Fence { term: Term { number: 2, owner: LEAD } });
        node.ledger.entries().map(|(replica, entry)| (replica.index, entry.slot.closed)).collect::<Vec<_>>()
    };
    assert_eq!(closed_after(0, token(1, 2)), [(0, None)]);
    let current = token(2, 1);
    assert_eq!(closed_after(1, current), [(0, None), (1, Some(current))]);
    node.order(ControlMessage::Close { term: current.term, replica: replica(2), token: token(1, 1) });
    node.order(ControlMessage::Fence { term: current.term });
    assert_eq!(node.ledger.entry(&replica(1)).unwrap().slot.closed, Some(current));
    assert_eq!(node.ledger.entry(&replica(2)), None);
}

#[test]
fn full_ledger_answers_only_for_the_replicas_that_it_knows() {
    let (mut node, full) = (Node::with_lease(), u32::try_from(SLOTS_MAX).unwrap());
    let closed = |index| LedgerRecord::Closed { replica: replica(index), token: token(1, 1) };
    node.journal.extend((0..full).map(closed));
    node.restart();
    for out in [node.reserve(full, token(1, 2), 100), node.close(full, token(1, 2))] {
        assert_eq!(out, [LedgerOutput::Note(LedgerNote::SlotsExhausted)]);
    }
    assert!(matches!(answers(&node.reserve(0, token(1, 2), 100))[..], [ControlMessage::Reserved { .. }]));
    assert_eq!(closed_reason(&node.close(0, token(1, 2))), Some(ClosedReason::Stopped));
}

#[test]
fn acknowledged_checkpoint_closes_a_copy_that_was_stopped_from_outside() {
    let mut node = Node::running(spec(100, Autonomous));
    node.observe(RuntimeFact::Checkpointed(Reference::read(b"7").unwrap()));
    let out =
        node.order(ControlMessage::Taken { term: token(1, 1).term, replica: replica(0), token: token(1, 1) });
    assert_eq!((closed_reason(&out), node.ledger.held_briefs()), (Some(ClosedReason::Stopped), vec![]));
}

#[test]
fn acknowledgement_without_a_checkpoint_acts_as_a_close_unless_the_term_refuses_the_token() {
    let mut node = Node::running(spec(100, Autonomous));
    node.obtain_lease_in(2);
    // Only replica 0 is held.
    for (index, taken, stops, records) in
        [(0, token(1, 1), true, 1), (1, token(2, 1), false, 1), (2, token(1, 1), false, 0)]
    {
        let (term, journal_len) = (node.ledger.term(), node.journal.len());
        let out = node.order(ControlMessage::Taken { term, replica: replica(index), token: taken });
        assert_eq!((has_stop(&out), closed_reason(&out).is_none()), (stops, stops), "{index}");
        assert_eq!(node.journal.len() - journal_len, records, "{index}");
    }
}
