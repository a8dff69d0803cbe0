//! Tests of offers, recalls and takeovers for a replica that the cluster already has, and of reports to its home.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{DrainOutlook, Refusal};
use codeco_protocol::sources::Needs;

use super::workloads::*;
use super::*;
use crate::sources::testing::need;

const HUB: MemberId = MemberId(8);

fn assigned(number: u64, owner: MemberId, mandate: u64) -> Workload {
    Workload { epoch: Epoch { number, owner }, mandate: MandateId(mandate), ..Workload::of_app(1) }
}

fn is_returned(sent: &[(MemberId, M)]) -> bool {
    any_sent(sent, |message| matches!(message, M::Returned { .. }))
}

#[test]
fn only_a_newer_assignment_of_the_same_epoch_stops_the_running_copy() {
    for (offered, stops) in
        [(assigned(2, HOME, 6), true), (assigned(2, HOME, 4), false), (assigned(1, HOME, 6), false)]
    {
        let mut harness = Harness::with_nodes();
        assigned(2, HOME, 5).run(&mut harness).unwrap();
        let sent = offered.offer(&mut harness);
        assert_eq!((orders_close(&sent), find_reserve(&sent)), (stops, None), "{sent:?}");
    }
}

#[test]
fn returned_assignment_is_followed_only_by_another_one_with_higher_tokens() {
    for (mut offered, is_placed, is_confirmed_as_returned) in [
        (assigned(3, HUB, 6), true, false),
        // The node has closed a token of epoch 2, and would refuse every attempt.
        (assigned(1, HUB, 6), false, false),
        // These homes have adopted from a backup that lacks the return.
        (assigned(3, HUB, 5), false, true),
        (assigned(3, HOME, 5), false, true),
    ] {
        let mut harness = Harness::with_nodes();
        let (node, token) = assigned(2, HOME, 5).run(&mut harness).unwrap();
        assigned(2, HOME, 5).recall(&mut harness);
        harness.send_closed(node, token, ClosedReason::Stopped);
        offered.context.demands.adopt_after = Some(Micros::from_secs(60));
        let sent = offered.offer(&mut harness);
        assert_eq!(find_reserve(&sent).is_some(), is_placed, "{sent:?}");
        assert_eq!(is_returned(&sent), is_confirmed_as_returned, "{sent:?}");
    }
}

#[test]
fn recall_stops_the_current_assignment_and_confirms_only_those_that_have_ended() {
    for (recalled, stops, is_confirmed) in [
        (assigned(2, HOME, 5), true, false),
        (assigned(2, HOME, 4), false, true),
        // The home has raised its epoch since, and would take the answer for one about this assignment.
        (assigned(1, HOME, 5), true, false),
        (assigned(2, HOME, 6), false, false),
        // The previous home must not conclude that the replica has stopped.
        (assigned(1, HUB, 5), false, false),
    ] {
        let mut harness = Harness::with_nodes();
        assigned(2, HOME, 5).run(&mut harness).unwrap();
        let sent = recalled.recall(&mut harness);
        assert_eq!((orders_close(&sent), is_returned(&sent)), (stops, is_confirmed), "{sent:?}");
    }
}

#[test]
fn former_home_learns_that_its_assignment_was_returned_although_a_later_one_runs() {
    let mut harness = Harness::with_nodes();
    assigned(1, HUB, 5).recall(&mut harness);
    assigned(2, HOME, 1_005).run(&mut harness).unwrap();
    let sent = assigned(1, HUB, 5).recall(&mut harness);
    assert!(is_returned(&sent) && !orders_close(&sent), "{sent:?}");
}

#[test]
fn recall_under_the_epoch_of_another_member_is_ignored() {
    let mut harness = Harness::with_nodes();
    Workload::of_app(1).run(&mut harness).unwrap();
    assert_eq!(
        harness.receive(HUB, M::Recall { epoch: EPOCH, mandate: MandateId(1), replica: replica() }),
        []
    );
}

#[test]
fn late_offer_is_refused_up_to_the_newest_recalled_assignment() {
    let mut harness = Harness::with_nodes();
    for mandate in [1, 3, 2] {
        harness.send_recall(mandate);
    }
    assert_eq!(assigned(1, HOME, 3).run(&mut harness), None);
    assert!(assigned(1, HOME, 4).run(&mut harness).is_some());
}

#[test]
fn recall_during_an_overlap_is_confirmed_only_after_the_old_copy_has_stopped() {
    let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
    let (node, token) = workload.run(&mut harness).unwrap();
    find_reserve(&workload.next_version(ReplacePolicy::Overlap).offer(&mut harness)).unwrap();
    let sent = workload.recall(&mut harness);
    assert!(orders_close(&sent) && !is_returned(&sent), "{sent:?}");
    assert!(is_returned(&harness.send_closed(node, token, ClosedReason::Stopped)));
}

#[test]
fn new_version_needs_permission_to_replace_a_lost_copy_but_not_a_first_reservation() {
    for (has_run, generation) in [(true, 1), (false, 2)] {
        let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
        if has_run {
            let (node, token) = workload.run(&mut harness).unwrap();
            harness.send_closed(node, token, ClosedReason::Stopped);
        }
        workload.offer(&mut harness);
        workload.next_version(ReplacePolicy::Keep).offer(&mut harness);
        assert_eq!(workload.state(&harness).spec.generation, generation);
    }
}

#[test]
fn version_with_other_needs_waits_for_an_unanswered_commit() {
    for (list, generation) in [(vec![need("camera")], 1), (vec![], 2)] {
        let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
        let (node, token) = find_reserve(&workload.offer(&mut harness)).unwrap();
        harness.receive(node, M::Reserved { replica: replica(), token });
        let next = workload.next_version(ReplacePolicy::StopFirst);
        next.with(|it| it.spec.extensions.set(&Needs { list }).unwrap()).offer(&mut harness);
        assert_eq!(workload.state(&harness).spec.generation, generation);
    }
}

/// Returns the number, the phase and the drain outlook of the last report in `sent`.
pub(super) fn last_report(sent: &[(MemberId, M)]) -> (u64, RunPhase, DrainOutlook) {
    let report = sent.iter().rev().find_map(|(_, message)| match message.plain() {
        M::Accepted { number, run, leaving, .. } => Some((*number, *run, *leaving)),
        _ => None,
    });
    report.unwrap()
}

#[test]
fn end_of_a_drained_copy_is_reported_as_waiting_under_a_higher_number() {
    let mut harness = cluster_of(&[1_000]);
    let (node, token) = Workload::of_app(1).run(&mut harness).unwrap();
    let (before, run, leaving) = last_report(&drain(&mut harness, node));
    assert_eq!((run, leaving), (RunPhase::Ready, DrainOutlook::MustLeaveCluster));
    let (after, run, leaving) = last_report(&harness.send_closed(node, token, ClosedReason::Stopped));
    assert_eq!((run, leaving), (RunPhase::Waiting, DrainOutlook::NotDraining));
    assert!(before < after);
}

#[test]
fn rechecked_copy_stays_ready_and_only_a_new_copy_raises_an_event() {
    let (mut harness, workload) = (Harness::with_nodes(), Workload::of_app(1));
    let placed = |harness: &Harness| count_notes(harness, |note| matches!(note, LeadNote::Placed(..)));
    let (node, token) = workload.run(&mut harness).unwrap();
    // The leader repeats the commit of a copy that its node does not list.
    harness.request_lease(node, 900, vec![]);
    assert_eq!(last_report(&workload.offer(&mut harness)).1, RunPhase::Ready);
    harness.receive(node, M::Committed { replica: replica(), token });
    assert_eq!(placed(&harness), 1);

    let sent = harness.send_closed(node, token, ClosedReason::Stopped);
    start_reserved(&mut harness, &sent, RunPhase::Ready);
    assert_eq!(placed(&harness), 2);
}

#[test]
fn wait_reason_is_no_longer_reported_once_the_drain_is_cancelled() {
    let (mut harness, workload) = (cluster_of(&[1_000]), Workload::of_app(1));
    let (node, token) = workload.run(&mut harness).unwrap();
    assert!(reported_wait(&drain(&mut harness, node)).is_some());
    assert_eq!(reported_wait(&harness.request_lease(node, 900, vec![brief(token)])), None);
}

#[test]
fn takeover_needs_a_higher_epoch_of_the_sender() {
    for (from, number, takes_over) in [(HUB, 3, true), (HUB, 1, false), (N2, 3, false)] {
        let (mut harness, workload) = (Harness::with_nodes(), assigned(2, HOME, 1));
        workload.run(&mut harness).unwrap();
        let epoch = Epoch { number, owner: HUB };
        // A repeated request is answered again, but raises no second event.
        for _ in 0..2 {
            let sent = harness.receive(from, M::TakeOver { app: AppUid(1), epoch });
            assert_eq!(any_sent(&sent, |message| matches!(message, M::Holds { .. })), takes_over);
        }
        assert_eq!(workload.state(&harness).home == epoch, takes_over);
        assert_eq!(
            count_notes(&harness, |note| matches!(note, LeadNote::Rehomed(..))),
            usize::from(takes_over)
        );
    }
}

#[test]
fn update_by_a_new_home_keeps_the_epoch_of_the_tokens() {
    let (mut harness, adopted) = (Harness::with_nodes(), assigned(2, HUB, 1));
    Workload::of_app(1).run(&mut harness).unwrap();
    harness.receive(HUB, M::TakeOver { app: AppUid(1), epoch: adopted.epoch });
    let (_, token) = adopted.next_version(ReplacePolicy::Overlap).run(&mut harness).unwrap();
    assert_eq!((token.epoch, adopted.state(&harness).home), (EPOCH, adopted.epoch));
}

fn named_shop(app: u128, partition: PartitionPolicy) -> Workload {
    Workload::of_app(app).with(|it| {
        it.context.name = AppName::new("shop").unwrap();
        it.spec.app = it.context.name.clone();
        it.spec.partition = partition;
    })
}

#[test]
fn second_application_of_a_name_is_refused_if_either_is_fence() {
    use PartitionPolicy::{Autonomous, Fence};
    for (first, second, is_taken) in
        [(Fence, Autonomous, true), (Autonomous, Fence, true), (Autonomous, Autonomous, false)]
    {
        let mut harness = Harness::with_nodes();
        named_shop(1, first).run(&mut harness).unwrap();
        let line = bid_for(&mut harness, &[named_shop(2, second)], Extensions::NONE).remove(0);
        assert_eq!(matches!(line.answer, Err(Refusal::NameTaken(_))), is_taken);
        let sent = named_shop(2, second).offer(&mut harness);
        assert_eq!(any_sent(&sent, |message| matches!(message, M::Declined { .. })), is_taken);
    }
}

#[test]
fn replica_that_becomes_fence_gets_no_node_while_its_namesake_runs() {
    for (other, is_placed) in
        [(named_shop(2, PartitionPolicy::Autonomous), false), (Workload::of_app(2), true)]
    {
        let mut harness = Harness::with_nodes();
        other.run(&mut harness).unwrap();
        let (node, token) = named_shop(1, PartitionPolicy::Autonomous).run(&mut harness).unwrap();
        named_shop(1, PartitionPolicy::Fence).next_version(ReplacePolicy::StopFirst).offer(&mut harness);
        let mut sent = harness.send_closed(node, token, ClosedReason::Stopped);
        sent.extend(pass_time(&mut harness, 2_000, &[]));
        assert_eq!(find_reserve(&sent).is_some(), is_placed);
    }
}
