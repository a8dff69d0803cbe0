//! Tests that the ledger keeps a copy's checkpoint until the lead has acknowledged it.

use codeco_protocol::checkpoint::Checkpoint;
use codeco_protocol::workload::ContainerSpec;

use super::*;

#[test]
fn ledger_calls_what_has_left_something_closed_only_once_its_lead_has_that_and_no_crash_loses_it() {
    let mut node = Node::new();
    node.lease();
    node.reserve(0, token(1, 1), 600);
    node.commit(0, token(1, 1), spec(600, PartitionPolicy::Fence));
    let (term, replica, token) = (Term { number: 1, owner: LEAD }, replica(0), token(1, 1));
    let close = || ControlMessage::Close { term, replica: replica.clone(), token };
    assert!(matches!(node.order(close())[..], [LedgerOutput::Stop { .. }]));
    let left = RuntimeFact::Checkpointed(Reference::read(b"7").unwrap());
    let told = node.feed(LedgerInput::Runtime { replica: replica.clone(), token, fact: left });
    assert!(matches!(answers(&told)[..], [ControlMessage::Left { .. }]), "{told:?}");
    let stopped = RuntimeFact::Stopped;
    assert!(node.feed(LedgerInput::Runtime { replica: replica.clone(), token, fact: stopped }).is_empty());

    let again = node.restart();
    assert!(!again.iter().any(|o| matches!(o, LedgerOutput::Stop { .. })), "it has ended: {again:?}");
    let mut told = node.feed(LedgerInput::LeadIs(LEAD));
    told.extend(node.order(close()));
    let left = answers(&told).into_iter().filter(|m| matches!(m, ControlMessage::Left { .. }));
    assert_eq!(left.count(), 2, "with each request for a lease, and whenever it is asked: {told:?}");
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
fn ledger_reports_what_a_waiting_copy_was_told_as_no_longer_fresh_for_the_next_one() {
    let mut node = Node::new();
    node.lease();
    let mut heir = spec(100, PartitionPolicy::Fence);
    heir.containers = vec![ContainerSpec {
        name: "c".into(),
        image: String::new(),
        command: vec![],
        args: vec![],
        env: vec![],
        working_dir: None,
        requests: Default::default(),
    }];
    let checkpoint = Checkpoint { reference: Reference::read(b"7").unwrap(), fresh: true };
    heir.set_checkpoint(&checkpoint);
    node.reserve(0, token(1, 1), 100);
    node.now = node.now + Micros::from_millis(3_100);
    assert_eq!(starts(&node.commit(0, token(1, 1), heir)), 0, "it waits for a lease");
    // A lead without records adopts the copy from this report, and may never get another message about it.
    let outputs = node.order(ControlMessage::Fence { term: Term { number: 2, owner: LEAD } });
    let held = answers(&outputs).into_iter().find_map(|message| match message {
        ControlMessage::Report { held, .. } => held[0].spec.checkpoint(),
        _ => None,
    });
    assert_eq!(held, Some(Checkpoint { fresh: false, ..checkpoint.clone() }));
    let granted = node.lease_of(2);
    let started = granted.iter().find_map(|output| match output {
        LedgerOutput::Start(workload) => workload.spec.checkpoint(),
        _ => None,
    });
    assert_eq!(started, Some(checkpoint), "for itself it is");
}

#[test]
fn ledger_told_at_its_start_what_a_copy_has_left_does_not_start_that_copy_again() {
    let mut node = Node::new();
    node.lease();
    node.reserve(0, token(1, 1), 100);
    node.commit(0, token(1, 1), spec(100, PartitionPolicy::Fence));
    node.restart();
    let left = RuntimeFact::Checkpointed(Reference::read(b"7").unwrap());
    node.feed(LedgerInput::Runtime { replica: replica(0), token: token(1, 1), fact: left });
    let mut told = node.lease();
    assert_eq!(starts(&told), 0);
    node.now = node.ledger.next_tick();
    told.extend(node.feed(LedgerInput::Tick));
    assert!(answers(&told).iter().any(|m| matches!(m, ControlMessage::Left { .. })), "{told:?}");
}
