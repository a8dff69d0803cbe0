//! Tests of the copies that hold an exclusive source, here the camera `A1`.

use codeco_protocol::demands::Priority;
use codeco_protocol::sources::{ClassReport, Reach};
use codeco_protocol::token::Attempt;

use super::sources::{bid, exclusive, needs, place_reader, plug};
use super::steps::*;
use super::*;
use crate::sources::testing::report;

/// Returns a leader with a copy on `N1` that reads `A1`. `N2` reaches the cameras `on_n2`.
fn with_reader(class: &ClassReport, on_n2: &[&str]) -> (Harness, HeldReplica) {
    let mut harness = Harness::with_nodes();
    plug(&mut harness, class, &["A1"], on_n2);
    let (node, copy) = place_reader(&mut harness, "");
    assert_eq!(node, N1);
    (harness, copy)
}

fn is_camera_free(harness: &mut Harness) -> bool {
    bid(harness, "default", Priority::BestEffort, 1)[0].answer.is_ok()
}

#[test]
fn replica_without_a_node_keeps_its_source_for_five_seconds() {
    let (mut harness, copy) = with_reader(&exclusive(Reach::Node), &[]);
    // 50 millicores are enough for the bid, but not for the next copy.
    harness.request_lease(N1, 50, vec![copy.brief.clone()]);
    harness.send_closed(N1, copy.brief.token, ClosedReason::Stopped);
    let is_free = [2, 2, 2].map(|seconds| {
        harness.now = harness.now + Micros::from_secs(seconds);
        harness.request_lease(N1, 50, vec![]);
        is_camera_free(&mut harness)
    });
    assert_eq!(is_free, [false, false, true]);
}

#[test]
fn rejected_replica_keeps_its_source_only_if_it_has_served() {
    for has_served in [true, false] {
        let mut harness = Harness::with_nodes();
        plug(&mut harness, &exclusive(Reach::Node), &["A1"], &[]);
        let mut spec = autonomous(1);
        spec.extensions.set(&needs()).unwrap();
        let sent = offer_spec(&mut harness, spec, ReplacePolicy::Keep);
        let mut token = commit(&mut harness, &sent);
        if has_served {
            harness.request_lease(N1, 900, vec![brief(token)]);
            let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
            token = commit(&mut harness, &sent);
        }
        harness.send_closed(N1, token, ClosedReason::Rejected("no such program".into()));
        assert_eq!(is_camera_free(&mut harness), !has_served);
    }
}

#[test]
fn copy_without_an_assignment_holds_its_source_while_it_may_run() {
    let (mut harness, copy) = with_reader(&exclusive(Reach::Node), &[]);
    harness.send_recall(1);
    harness.send_closed(N1, copy.brief.token, ClosedReason::Stopped);
    for (phase, run, is_free) in [
        (HeldPhase::Committed, RunPhase::Ready, false),
        (HeldPhase::Committed, RunPhase::Finished, true),
        (HeldPhase::Reserved, RunPhase::Waiting, true),
    ] {
        report_copy(&mut harness, N1, HeldBrief { phase, run, ..copy.brief.clone() }, copy.spec.clone());
        assert_eq!(is_camera_free(&mut harness), is_free, "{phase:?} {run:?}");
    }
}

#[test]
fn returning_copy_stops_at_once_if_its_successor_has_its_exclusive_source() {
    for (class, is_stopped) in [(exclusive(Reach::Cluster), true), (report(Reach::Cluster, &[]), false)] {
        let (mut harness, copy) = with_reader(&class, &["A1"]);
        let sent = harness.advance(PAST_LEASE, N2, &[]);
        commit(&mut harness, &sent);
        let sent = harness.request_lease(N1, 900, vec![copy.brief.clone()]);
        assert_eq!(stopped(&sent) == [copy.brief.token], is_stopped, "{sent:?}");
    }
}

#[test]
fn earlier_of_two_adopted_copies_with_one_exclusive_source_is_stopped() {
    let (_, earlier) = with_reader(&exclusive(Reach::Cluster), &["A1"]);
    let token = Token { attempt: Attempt(2), ..earlier.brief.token };
    let later = HeldBrief { replica: ReplicaId { index: 1, ..replica() }, ..brief(token) };
    let mut harness = Harness::with_nodes();
    report_copy(&mut harness, N2, later, earlier.spec.clone());
    assert_eq!(
        stopped(&report_copy(&mut harness, N1, earlier.brief.clone(), earlier.spec)),
        [earlier.brief.token]
    );
}

#[test]
fn update_stops_first_if_that_is_allowed_and_only_its_own_node_has_the_source() {
    for (reach, on_n2, permission, stops_first) in [
        (Reach::Node, "B2", ReplacePolicy::StopFirst, true),
        (Reach::Node, "B2", ReplacePolicy::Overlap, false),
        (Reach::Cluster, "A1", ReplacePolicy::StopFirst, false),
    ] {
        let (mut harness, copy) = with_reader(&report(reach, &[]), &[on_n2]);
        // The next copy fits on `N1` only in the place of this one.
        harness.request_lease(N1, 0, vec![copy.brief]);
        let mut next = autonomous(2);
        next.extensions.set(&needs()).unwrap();
        let sent = offer_spec(&mut harness, next, permission);
        let outcome = (!stopped(&sent).is_empty(), find_reserve(&sent).is_none());
        assert_eq!(outcome, (stops_first, stops_first), "{reach:?} {permission:?}");
    }
}
