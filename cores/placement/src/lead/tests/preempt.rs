//! Tests of preemption: copies of lower classes (priorities) make room for a replica that fits nowhere. The
//! victim is a best-effort copy of 100 millicores. A number after a node is its free millicores; the two
//! numbers of an offer are the mandate and the generation.

use codeco_protocol::demands::Priority;
use codeco_protocol::messages::{Demand, DrainOutlook};

use super::*;

fn preemptor() -> ReplicaId {
    ReplicaId { app: AppUid(2), ..replica() }
}

/// A home requests a bid for a replica of `class` that needs `wanted` millicores. Returns `true` if there is
/// room.
fn has_room(harness: &mut Harness, class: Priority, wanted: u64) -> bool {
    let M::Offer { context, .. } = harness.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
    let mut context = AppContext { uid: AppUid(2), ..context };
    context.demands.priority = class;
    let (resources, rules) = (size(wanted), Default::default());
    let demand =
        Demand { replica: preemptor(), resources, node_selector: vec![], rules, has_fence_policy: false };
    let sent = harness.receive(HOME, M::BidRequest { request: 1, context, demands: vec![demand] });
    any_sent(&sent, |m| matches!(m, M::Bid { lines, .. } if lines[0].answer.is_ok()))
}

/// Sets up a node filled by one copy, and another replica of `class` that has long been requesting `wanted`
/// millicores. Returns the harness and the copy's token.
fn with_full_node(class: Priority, wanted: u64) -> (Harness, Token) {
    let mut harness = Harness::new();
    harness.join_node(N1, 100);
    let (_, token) = harness.place_replica(PartitionPolicy::Autonomous);
    // Preemption is allowed only from the second search for room on.
    let mut searches = 0;
    for _ in 0..40 {
        harness.now = harness.now + Micros::from_secs(1);
        harness.request_lease(N1, 0, vec![brief(token)]);
        assert!(!has_room(&mut harness, class, wanted));
        if harness.lead.needs_room(harness.now) {
            assert_eq!(harness.lead.preemptions(harness.now, &[preemptor()]), [], "moves are tried first");
            harness.lead.on_room_search(harness.now);
            searches += 1;
        }
        if searches == 2 {
            break;
        }
    }
    assert_eq!(searches, 2);
    (harness, token)
}

#[test]
fn victim_stops_once_its_home_allows_and_its_room_is_set_aside() {
    let (mut harness, token) = with_full_node(Priority::Gold, 80);
    let copies = harness.lead.preemptions(harness.now, &[preemptor()]);
    assert!(matches!(&copies[..], [copy] if copy.token == token), "{copies:?}");
    harness.lead.preempt(harness.now, &copies, &mut vec![]);
    let sent = harness.feed(LeadInput::Tick);
    assert!(
        any_sent(&sent, |m| matches!(m, M::Accepted { leaving: DrainOutlook::MustLeaveCluster, .. })),
        "{sent:?}"
    );
    assert!(!any_sent(&sent, |m| matches!(m, M::Close { .. })), "its home has not been asked");
    assert!(harness.lead.preemptions(harness.now, &[preemptor()]).is_empty(), "no further victim is needed");

    // The home's next offer carries the permission to stop the copy first.
    let sent = harness.send_offer(1, 1, PartitionPolicy::Autonomous);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    // The victim fits nowhere else here, so its home may look for another cluster at once.
    let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
    assert!(any_sent(&sent, |m| matches!(m, M::Declined { .. })), "{sent:?}");
    let finds_room = |harness: &mut Harness| {
        harness.request_lease(N1, 100, vec![]);
        [Priority::BestEffort, Priority::Silver, Priority::Gold].map(|class| has_room(harness, class, 80))
    };
    assert_eq!(finds_room(&mut harness), [false, false, true], "the room is set aside for gold");
    assert_eq!(
        find_reserve(&harness.send_offer(2, 1, PartitionPolicy::Autonomous)),
        None,
        "also against an offer"
    );
    harness.now = harness.now + Micros::from_secs(6);
    assert_eq!(finds_room(&mut harness), [true; 3], "nobody has taken it");
}

#[test]
fn room_of_a_moved_victim_is_set_aside_for_the_preempting_class() {
    let (mut harness, token) = with_full_node(Priority::Gold, 80);
    let copies = harness.lead.preemptions(harness.now, &[preemptor()]);
    harness.join_node(N2, 100);
    harness.lead.preempt(harness.now, &copies, &mut vec![]);
    let (_, next) = find_reserve(&harness.feed(LeadInput::Tick)).expect("goes where there is room");
    harness.receive(N2, M::Reserved { replica: replica(), token: next });
    harness.receive(N2, M::Committed { replica: replica(), token: next });
    harness.receive(
        N2,
        M::Status { replica: replica(), token: next, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    harness.send_closed(N1, token, ClosedReason::Stopped);
    harness.request_lease(N1, 100, vec![]);
    harness.request_lease(N2, 0, vec![brief(next)]);
    assert!(!has_room(&mut harness, Priority::Silver, 80) && has_room(&mut harness, Priority::Gold, 80));
}

#[test]
fn victim_rejected_elsewhere_stays_marked_for_preemption() {
    let (mut harness, token) = with_full_node(Priority::Gold, 80);
    let copies = harness.lead.preemptions(harness.now, &[preemptor()]);
    harness.join_node(N2, 100);
    harness.lead.preempt(harness.now, &copies, &mut vec![]);
    let (node, next) = find_reserve(&harness.feed(LeadInput::Tick)).expect("goes where there is room");
    assert_eq!(node, N2);
    harness.receive(N2, M::Reserved { replica: replica(), token: next });
    harness.receive(N2, M::Committed { replica: replica(), token: next });
    assert!(
        !harness.lead.all_victims_may_stop(harness.now, N1),
        "it has not left before the next one serves"
    );
    harness.send_closed(N2, next, ClosedReason::Rejected("OutOfcpu".into()));
    harness.feed(LeadInput::Tick);
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == token), "{:?}", harness.stage());
    assert!(harness.lead.must_leave_node(&replica()), "the preemptor still needs its room");
}

#[test]
fn no_preemption_for_an_equal_class_or_a_replica_that_still_would_not_fit() {
    for (class, wanted) in [(Priority::BestEffort, 80), (Priority::Gold, 200)] {
        let (harness, _) = with_full_node(class, wanted);
        assert_eq!(harness.lead.preemptions(harness.now, &[preemptor()]), []);
    }
}

#[test]
fn victim_stays_if_its_preemption_expires() {
    let (mut harness, token) = with_full_node(Priority::Gold, 80);
    let copies = harness.lead.preemptions(harness.now, &[preemptor()]);
    harness.lead.preempt(harness.now, &copies, &mut vec![]);
    // Let 25 seconds pass, more than a preemption lasts.
    for _ in 0..25 {
        harness.now = harness.now + Micros::from_secs(1);
        harness.request_lease(N1, 0, vec![brief(token)]);
    }
    let sent = harness.send_offer(1, 1, PartitionPolicy::Autonomous);
    assert!(
        any_sent(&sent, |m| matches!(m, M::Accepted { leaving: DrainOutlook::NotDraining, .. })),
        "{sent:?}"
    );
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == token));
}
