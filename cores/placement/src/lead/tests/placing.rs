//! Tests of the choice of the next node after a copy has ended or its node has become unreachable.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::LastRejection;
use codeco_protocol::usage::{CopyPromise, Promises, Use};

use super::workloads::*;
use super::*;

#[test]
fn answers_count_only_from_the_node_of_the_attempt_and_with_its_token() {
    let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
    let sent = workload.offer(&mut harness);
    let (_, token) = find_reserve(&sent).unwrap();
    assert_eq!(harness.receive(N2, M::Reserved { replica: replica(), token }), []);
    start_reserved(&mut harness, &sent, RunPhase::Starting);
    assert_eq!(harness.send_closed(N2, token, ClosedReason::Stopped), []);

    workload.report(&mut harness, RunPhase::Ready);
    let (token, run) = (Token { mandate: MandateId(0), ..token }, RunPhase::Failed);
    assert_eq!(
        harness.receive(N1, M::Status { replica: replica(), token, run, order: ReportOrder::default() }),
        []
    );
    assert_eq!(harness.lead.members[&N1].held[&replica()].run, RunPhase::Ready);
}

#[test]
fn only_a_copy_that_ended_before_it_started_returns_to_its_restarted_node() {
    for (run, reason, next, cause) in [
        (RunPhase::Waiting, ClosedReason::Stopped, N1, Cause::NodeRestarted),
        (RunPhase::Ready, ClosedReason::Stopped, N2, Cause::NodeRefused),
        (RunPhase::Waiting, ClosedReason::Rejected("OutOfcpu".into()), N2, Cause::Rejected),
    ] {
        let (mut harness, workload) = (cluster_of(&[100]), Workload::of_app(1));
        let (_, token) = workload.run(&mut harness).unwrap();
        harness.join_node(N2, 1_000);
        workload.report(&mut harness, run);
        let sent = harness.receive(N1, M::Closed { replica: replica(), token, reason, free: size(100) });
        assert_eq!((find_reserve(&sent).unwrap().0, workload.state(&harness).search.cause), (next, cause));
    }
}

#[test]
fn ready_copy_resets_the_back_off_after_rejections() {
    for (run, retries_at_once) in [(RunPhase::Ready, true), (RunPhase::Starting, false)] {
        let (mut harness, workload) = (cluster_of(&[1_000; 3]), Workload::of_app(1));
        let mut sent = workload.offer(&mut harness);
        for run in [RunPhase::Starting, run] {
            let (node, token) = find_reserve(&sent).unwrap();
            start_reserved(&mut harness, &sent, RunPhase::Waiting);
            workload.report(&mut harness, run);
            sent = harness.send_closed(node, token, ClosedReason::Rejected("OutOfcpu".into()));
        }
        assert_eq!(find_reserve(&sent).is_some(), retries_at_once);
    }
}

#[test]
fn reports_name_the_last_rejection_until_a_copy_is_ready() {
    let (mut harness, workload) = (cluster_of(&[1_000; 2]), Workload::of_app(1));
    let sent = workload.offer(&mut harness);
    let (node, token) = find_reserve(&sent).unwrap();
    start_reserved(&mut harness, &sent, RunPhase::Waiting);
    let sent = harness.send_closed(node, token, ClosedReason::Rejected("no such Secret".into()));
    start_reserved(&mut harness, &sent, RunPhase::Waiting);
    let reported =
        |harness: &Harness| LastRejection::find(&harness.lead.with_wait(&replica(), Extensions::NONE));
    let rejection = reported(&harness).unwrap();
    assert!(rejection.reason.ends_with("rejected it: no such Secret") && rejection.generation == 1);

    workload.report(&mut harness, RunPhase::Ready);
    assert_eq!(reported(&harness), None);
}

#[test]
fn replica_with_a_node_selector_fails_over_first() {
    let mut harness = cluster_of(&[1_000]);
    facts_of(&mut harness, N1).labels = label("disk", "ssd");
    let selective = Workload::of_app(2).with(|it| it.node_selector = label("disk", "ssd"));
    Workload::of_app(1).run(&mut harness).unwrap();
    selective.run(&mut harness).unwrap();
    harness.join_node(N2, 100);
    facts_of(&mut harness, N2).labels = label("disk", "ssd");
    pass_time(&mut harness, 4_000, &[N1]);
    assert_eq!(selective.state(&harness).stage.placement().map(|copy| copy.node), Some(N2));
}

#[test]
fn failover_keeps_to_the_rate_limit_and_still_moves_every_replica() {
    let mut harness = cluster_of(&[1_000]);
    harness.lead.config.moves_per_second = 4;
    (1..=6).for_each(|app| assert!(Workload::of_app(app).run(&mut harness).is_some()));
    harness.join_node(N2, 1_000);
    let mut moves = Vec::new();
    for _ in 0..14 {
        let sent = pass_time(&mut harness, 500, &[N1]);
        start_reserved(&mut harness, &sent, RunPhase::Ready);
        moves.push(sent.iter().filter(|(_, message)| matches!(message, M::Reserve { .. })).count());
    }
    assert!(moves.windows(2).all(|second| second[0] + second[1] <= 4), "{moves:?}");
    assert_eq!(moves.iter().sum::<usize>(), 6, "{moves:?}");
}

#[test]
fn unplaceable_replica_is_not_handed_back_while_an_autonomous_copy_may_run() {
    for (partition, is_handed_back) in [(PartitionPolicy::Autonomous, false), (PartitionPolicy::Fence, true)]
    {
        let mut harness = cluster_of(&[1_000, 0]);
        let workload = Workload::of_app(1).with(|it| it.spec.partition = partition);
        workload.run(&mut harness).unwrap();
        for _ in 0..12 {
            pass_time(&mut harness, 1_000, &[N1]);
            workload.offer(&mut harness);
        }
        assert_eq!(harness.lead.mandates().next().is_none(), is_handed_back);
        assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::Unplaceable(..))), 1);
    }
}

/// Lets `N1` report this need for each of its two copies.
fn report_need(harness: &mut Harness, need: Option<u64>) {
    let amount = |millicores| Use::of(&size(millicores)).into();
    let copy = |position| CopyPromise { position, promised: amount(50), needs: need.map(amount) };
    let promises = Promises { may_trim: true, copies: vec![copy(0), copy(1)] };
    let request = renewal(harness, N1, facts(N1, 0)).with_fields(Extensions::of(&promises));
    harness.receive(N1, request);
}

#[test]
fn outgrown_copies_of_a_service_move_one_at_a_time_and_only_while_their_node_asks() {
    for (later_need, moves) in [(Some(100), 1), (None, 0)] {
        let mut harness = cluster_of(&[1_000]);
        (0..2).for_each(|index| assert!(Workload::of_app(1).sibling("s", index).run(&mut harness).is_some()));
        report_need(&mut harness, Some(100));
        report_need(&mut harness, later_need);
        harness.join_node(N2, 1_000);
        pass_time(&mut harness, 1_000, &[]);
        assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::Outgrown(..))), moves);
    }
}
