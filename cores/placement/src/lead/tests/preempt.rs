//! Tests of preemption: copies of lower classes (priorities) make room for a replica that fits nowhere. The
//! victim is a best-effort copy of 100 millicores. A number after a node is its free millicores; the two
//! numbers of an offer are the mandate and the generation.

use codeco_protocol::demands::Priority;
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{Demand, DrainOutlook};

use super::workloads::*;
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

fn of_class(app: u128, class: Priority) -> Workload {
    Workload::of_app(app).with(|it| it.context.demands.priority = class)
}

/// Lets replicas of one application ask until they may preempt, and returns their victims.
fn victims_of(harness: &mut Harness, waiting: &[Workload]) -> Vec<ReplicaId> {
    for _ in 0..8 {
        keep_asking(harness, waiting, &Extensions::NONE);
        harness.lead.on_room_search(harness.now);
    }
    let waiting: Vec<_> = waiting.iter().map(|it| it.replica.clone()).collect();
    harness.lead.preemptions(harness.now, &waiting).into_iter().map(|victim| victim.replica).collect()
}

fn preemption_of(harness: &Harness, victim: &Workload) -> Preemption {
    let token = victim.state(harness).stage.placement().unwrap().token;
    Preemption { replica: victim.replica.clone(), token, in_favour_of: "gold".into(), class: Priority::Gold }
}

/// Marks the current copy of `victim` for preemption.
pub(super) fn mark(harness: &mut Harness, victim: &Workload) -> Sent {
    let preemption = preemption_of(harness, victim);
    harness.lead.preempt(harness.now, &[preemption], &mut vec![]);
    harness.feed(LeadInput::Tick)
}

#[test]
fn each_preemptor_takes_another_node_beginning_with_the_lowest_priority() {
    for (class, victims) in
        [(Priority::Gold, vec![AppUid(2), AppUid(1)]), (Priority::Silver, vec![AppUid(2)])]
    {
        let mut harness = cluster_of(&[100, 100]);
        assert_eq!(of_class(1, Priority::Silver).run(&mut harness).unwrap().0, N1);
        of_class(2, Priority::BestEffort).run(&mut harness).unwrap();
        let waiting = [0, 1].map(|index| of_class(3, class).sibling("s", index));
        assert_eq!(victims_of(&mut harness, &waiting).iter().map(|it| it.app).collect::<Vec<_>>(), victims);
    }
}

#[test]
fn preemption_takes_at_most_one_replica_of_a_service() {
    let mut harness = cluster_of(&[300]);
    let running =
        [("s", 0), ("s", 1), ("t", 0)].map(|(service, index)| Workload::of_app(1).sibling(service, index));
    assert!(running.iter().all(|it| it.run(&mut harness).is_some()));
    let large = of_class(2, Priority::Gold).with(|it| it.spec.resources = size(200));
    assert_eq!(victims_of(&mut harness, &[large]), [running[0].replica.clone(), running[2].replica.clone()]);
}

#[test]
fn copy_is_marked_once_and_only_by_its_token_and_under_a_valid_lease() {
    let (mut harness, victim) = (cluster_of(&[100]), Workload::of_app(1));
    victim.run(&mut harness).unwrap();
    let current = preemption_of(&harness, &victim);
    let stale = Preemption { token: Token::default(), ..current.clone() };
    let (valid, expired) = (BootTime(u64::MAX), harness.now);
    for (preemption, lease, events) in
        [(&stale, valid, 0), (&current, expired, 0), (&current, valid, 1), (&current, valid, 0)]
    {
        let mut out = vec![];
        harness.feed(LeadInput::OwnLease(lease));
        harness.lead.preempt(harness.now, std::slice::from_ref(preemption), &mut out);
        assert_eq!(out.len(), events);
    }
}

#[test]
fn victims_stop_once_all_on_their_own_node_may() {
    let mut harness = cluster_of(&[200]);
    let [first, second, elsewhere] = [1, 2, 3].map(Workload::of_app);
    first.run(&mut harness).unwrap();
    second.run(&mut harness).unwrap();
    harness.join_node(N2, 100);
    elsewhere.run(&mut harness).unwrap();
    for victim in [&first, &second, &elsewhere] {
        mark(&mut harness, victim);
    }
    for (victim, stops) in [(first, false), (second, true)] {
        let sent = Workload { replace: ReplacePolicy::StopFirst, ..victim }.offer(&mut harness);
        assert_eq!(orders_close(&sent), stops);
    }
}

#[test]
fn freed_capacity_is_set_aside_for_three_seconds_from_the_nodes_next_report() {
    let (mut harness, victim) = (cluster_of(&[100]), Workload::of_app(1));
    let (_, token) = victim.run(&mut harness).unwrap();
    mark(&mut harness, &victim);
    Workload { replace: ReplacePolicy::StopFirst, ..victim }.offer(&mut harness);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    // A node reports each second.
    facts_of(&mut harness, N1).free = size(100);
    for (millis, is_open) in [(3_500, false), (1_000, true)] {
        pass_time(&mut harness, millis, &[]);
        assert_eq!(has_room(&mut harness, Priority::Silver, 80), is_open);
    }
}
