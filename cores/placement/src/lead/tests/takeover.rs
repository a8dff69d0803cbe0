//! Tests of the copies that nodes report to a new leader.

use codeco_protocol::token::Attempt;

use super::steps::*;
use super::*;

#[test]
fn new_leader_adopts_a_committed_copy_closes_a_stopping_one_and_ignores_a_reservation() {
    let (former, token) = serving(autonomous(1));
    let placement = former.stage().placement().unwrap();
    for (phase, expected) in [
        (HeldPhase::Committed, Stage::Held(placement)),
        (HeldPhase::Stopping, Stage::Closing(placement)),
        (HeldPhase::Reserved, Stage::Idle),
    ] {
        let mut harness = elect(config(), &former.journal);
        report_copy(&mut harness, N1, HeldBrief { phase, ..brief(token) }, autonomous(1));
        assert_eq!(harness.stage(), expected);
        assert!(!harness.notes.contains(&LeadNote::HomeLost(replica())));
    }
}

#[test]
fn copy_that_was_told_to_stop_before_its_node_was_lost_does_not_count_as_serving_again() {
    let (mut harness, token) = serving(autonomous(1));
    assert_eq!(stopped(&offer_spec(&mut harness, fence(2), ReplacePolicy::StopFirst)), [token]);
    offer_spec(&mut harness, autonomous(3), ReplacePolicy::StopFirst);
    harness.advance(PAST_LEASE, N2, &[]);
    assert!(harness.lead.is_owed(N1, &replica(), token));
    // The node has sent this report before it got the order.
    let sent = report_copy(&mut harness, N1, brief(token), autonomous(1));
    assert!(reports(&sent).iter().all(|(phase, _)| *phase != RunPhase::Ready), "{sent:?}");
    assert!(matches!(harness.stage(), Stage::Closing(copy) if copy.token == token));
}

#[test]
fn copy_of_a_returned_assignment_is_stopped_and_one_of_a_later_assignment_is_adopted() {
    let (mut harness, token) = serving(autonomous(1));
    harness.send_recall(1);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    assert_eq!(stopped(&report_copy(&mut harness, N1, brief(token), autonomous(1))), [token]);
    assert_eq!(harness.lead.mandate_id(&replica()), None);

    let later = Token { mandate: MandateId(2), ..token };
    assert_eq!(stopped(&report_copy(&mut harness, N1, brief(later), autonomous(1))), []);
    assert_eq!(harness.lead.mandate_id(&replica()), Some(MandateId(2)));
}

#[test]
fn fence_copy_is_adopted_unless_its_node_was_waited_out_in_a_later_term() {
    // The node's first outage is in the copy's own term, before the copy was placed.
    let mut first = Harness::with_nodes();
    first.advance(PAST_LEASE, N2, &[]);
    first.request_lease(N1, 1_000, vec![]);
    let (_, token) = first.place_replica(PartitionPolicy::Fence);
    let mut second = elect(config(), &first.journal);
    second.join_node(N2, 800);
    second.advance(PAST_LEASE, N2, &[]);

    for (journal, is_adopted) in [(first.journal, true), (second.journal, false)] {
        let mut harness = elect(config(), &journal);
        let sent = report_copy(&mut harness, N1, brief(token), fence(1));
        assert_eq!((harness.stage().may_run(), stopped(&sent).is_empty()), (is_adopted, is_adopted));
    }
}

#[test]
fn adopted_fence_copy_survives_a_repeated_report_and_a_report_of_an_earlier_copy() {
    let (mut former, earlier) = serving(fence(1));
    former.join_node(MemberId(3), 100);
    let later = Token { attempt: Attempt(2), ..earlier };
    let mut harness = elect(config(), &former.journal);
    report_copy(&mut harness, N2, brief(later), fence(1));
    let journal = harness.journal.clone();
    assert_eq!(stopped(&report_copy(&mut harness, N2, brief(later), fence(1))), []);
    assert_eq!(stopped(&report_copy(&mut harness, N1, brief(earlier), fence(1))), [earlier]);
    assert_eq!(harness.journal, journal);
}

#[test]
fn report_for_an_earlier_term_does_not_complete_the_takeover() {
    let former = Harness::with_nodes();
    let mut harness = elect(config(), &former.journal);
    harness.send_report(N2, 800, vec![]);
    let (term, order) = (former.lead.term(), ReportOrder::default());
    harness.receive(N1, M::Report { term, facts: facts(N1, 900), held: vec![], order });
    assert!(!harness.lead.is_ready());
}

#[test]
fn adopted_copy_that_its_node_no_longer_lists_is_replaced_after_a_report() {
    let (former, token) = serving(autonomous(1));
    let mut harness = elect(config(), &former.journal);
    report_copy(&mut harness, N1, brief(token), autonomous(1));
    harness.send_report(N2, 800, vec![]);
    let sent = harness.request_lease(N1, 1_000, vec![]);
    assert!(matches!(sent[..], [(N1, M::LeaseGrant { .. }), (N1, M::Fence { .. })]), "{sent:?}");
    assert!(find_reserve(&harness.send_report(N1, 1_000, vec![])).is_some());
}

#[test]
fn abandoned_copy_is_closed_until_a_report_in_a_later_term_omits_it() {
    for (is_later_term, is_listed, is_closed) in
        [(false, false, true), (true, true, true), (true, false, false)]
    {
        let (mut harness, token) = serving(fence(1));
        harness.advance(PAST_LEASE, N2, &[]);
        if is_later_term {
            harness = elect(config(), &harness.journal);
        }
        let held = if is_listed { vec![HeldReplica { brief: brief(token), spec: fence(1) }] } else { vec![] };
        let sent = harness.send_report(N1, 900, held);
        let is_owed = harness.lead.is_owed(N1, &replica(), token);
        assert_eq!(
            (stopped(&sent) == [token], is_owed),
            (is_closed, is_closed),
            "{is_later_term} {is_listed}"
        );
    }
}
