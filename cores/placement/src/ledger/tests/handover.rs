//! Tests that the ledger keeps a copy's checkpoint until the lead has acknowledged it. The node sends the
//! checkpoint with `Left`, and the lead acknowledges it with `Taken`. In `reserve(0, token(1, 1), 600)`, the
//! numbers are the replica's index, the token's term and attempt, and millicores out of 1,000.

use codeco_protocol::checkpoint::Checkpoint;

use super::*;

#[test]
fn copy_with_a_checkpoint_closes_only_after_the_ack_even_across_a_restart() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 600);
    node.commit(0, token(1, 1), spec(600, PartitionPolicy::Fence));
    let (term, replica, token) = (Term { number: 1, owner: LEAD }, replica(0), token(1, 1));
    let close = || ControlMessage::Close { term, replica: replica.clone(), token };
    assert!(matches!(node.order(close())[..], [LedgerOutput::Stop { .. }]));
    let checkpointed = RuntimeFact::Checkpointed(Reference::read(b"7").unwrap());
    let outputs = node.feed(LedgerInput::Runtime { replica: replica.clone(), token, fact: checkpointed });
    assert!(matches!(answers(&outputs)[..], [ControlMessage::Left { .. }]), "{outputs:?}");
    let stopped = RuntimeFact::Stopped;
    assert!(node.feed(LedgerInput::Runtime { replica: replica.clone(), token, fact: stopped }).is_empty());

    let again = node.restart();
    assert!(!again.iter().any(|o| matches!(o, LedgerOutput::Stop { .. })), "it has ended: {again:?}");
    let mut outputs = node.feed(LedgerInput::LeadIs(LEAD));
    outputs.extend(node.order(close()));
    let checkpoint_messages =
        answers(&outputs).into_iter().filter(|m| matches!(m, ControlMessage::Left { .. }));
    assert_eq!(
        checkpoint_messages.count(),
        2,
        "with each request for a lease, and whenever it is asked: {outputs:?}"
    );
    assert_eq!(node.ledger.free().cpu, MilliCpu(400));

    let old = Term { number: 0, owner: LEAD };
    let taken = |term| ControlMessage::Taken { term, replica: replica.clone(), token };
    assert!(matches!(answers(&node.order(taken(old)))[..], [ControlMessage::Stale { .. }]));
    let closed = |out: &[LedgerOutput], expected| matches!(&answers(out)[..], [ControlMessage::Closed { reason, .. }] if *reason == expected);
    let next = Term { number: 2, owner: LEAD };
    assert!(closed(&node.order(taken(next)), ClosedReason::Stopped));
    let again = node.order(taken(next));
    assert!(closed(&again, ClosedReason::AlreadyClosed), "also if the answer was lost");
    assert!(closed(
        &node.order(ControlMessage::Close { term: next, replica: replica.clone(), token }),
        ClosedReason::AlreadyClosed
    ));
    assert!(!again.iter().any(|output| matches!(output, LedgerOutput::Journal(_))), "{again:?}");
    assert_eq!(node.ledger.free().cpu, MilliCpu(1_000));
}

#[test]
fn waiting_copys_checkpoint_is_reported_stale_but_starts_fresh() {
    let mut node = Node::new();
    node.obtain_lease();
    let mut successor = spec(100, PartitionPolicy::Fence);
    // A checkpoint is fresh if no copy can have run since it was made.
    let checkpoint = Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true };
    successor.checkpoint = Some(checkpoint.clone());
    node.reserve(0, token(1, 1), 100);
    // Let the lease of three seconds expire.
    node.now = node.now + Micros::from_millis(3_100);
    assert_eq!(count_starts(&node.commit(0, token(1, 1), successor)), 0, "it waits for a lease");
    // A lead without records adopts the copy from this report, and may never get another message about it.
    let outputs = node.order(ControlMessage::Fence { term: Term { number: 2, owner: LEAD } });
    let held = answers(&outputs).into_iter().find_map(|message| match message {
        ControlMessage::Report { held, .. } => held[0].spec.checkpoint.clone(),
        _ => None,
    });
    assert_eq!(held, Some(Checkpoint { fresh: false, ..checkpoint.clone() }));
    let granted = node.obtain_lease_in(2);
    let started = granted.iter().find_map(|output| match output {
        LedgerOutput::Start(workload) => workload.spec.checkpoint.clone(),
        _ => None,
    });
    assert_eq!(started, Some(checkpoint), "fresh for the copy itself");
}

#[test]
fn copy_found_checkpointed_at_startup_is_not_started_again() {
    let mut node = Node::new();
    node.obtain_lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node.restart();
    let checkpointed = RuntimeFact::Checkpointed(Reference::read(b"7").unwrap());
    node.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact: checkpointed });
    let mut outputs = node.obtain_lease();
    assert_eq!(count_starts(&outputs), 0);
    node.now = node.ledger.next_tick();
    outputs.extend(node.feed(LedgerInput::Tick));
    assert!(answers(&outputs).iter().any(|m| matches!(m, ControlMessage::Left { .. })), "{outputs:?}");
}
