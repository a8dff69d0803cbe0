//! Tests of preemption: copies of lower classes make room for a replica that fits nowhere.

use codeco_protocol::demands::Priority;
use codeco_protocol::messages::{Demand, DrainOutlook};

use super::*;

fn other() -> ReplicaId {
    ReplicaId { app: AppUid(2), ..replica() }
}

/// A home requests a bid for a replica. Returns `true` if there is room.
fn has_room(play: &mut Harness, class: Priority, wanted: u64) -> bool {
    let M::Offer { context, .. } = play.offer(1, 1, PartitionPolicy::Autonomous) else { unreachable!() };
    let mut context = AppContext { uid: AppUid(2), ..context };
    context.demands.priority = class;
    let (resources, rules) = (size(wanted), Default::default());
    let demand = Demand { replica: other(), resources, node_selector: vec![], rules, once: false };
    let sent = play.receive(HOME, M::BidRequest { request: 1, context, demands: vec![demand] });
    any(&sent, |m| matches!(m, M::Bid { lines, .. } if lines[0].answer.is_ok()))
}

/// Sets up a node filled by one copy, and another replica that has long been requesting that room.
fn full(class: Priority, wanted: u64) -> (Harness, Token) {
    let mut play = Harness::new();
    play.joins(N1, 100);
    let (_, token) = play.placed(PartitionPolicy::Autonomous);
    let mut searches = 0;
    for _ in 0..40 {
        play.now = play.now + Micros::from_secs(1);
        play.request_lease(N1, 0, vec![brief(token)]);
        assert!(!has_room(&mut play, class, wanted));
        if play.lead.needs_room(play.now) {
            assert_eq!(play.lead.preemptions(play.now, &[other()]), [], "moves are tried first");
            play.lead.on_room_search(play.now);
            searches += 1;
        }
        if searches == 2 {
            break;
        }
    }
    assert_eq!(searches, 2);
    (play, token)
}

#[test]
fn copy_of_a_lower_class_gives_way_once_its_home_says_so_and_lets_the_other_pass() {
    let (mut play, token) = full(Priority::Gold, 80);
    let copies = play.lead.preemptions(play.now, &[other()]);
    assert!(matches!(&copies[..], [copy] if copy.token == token), "{copies:?}");
    play.lead.preempt(play.now, &copies, &mut vec![]);
    let sent = play.feed(LeadInput::Tick);
    assert!(
        any(&sent, |m| matches!(m, M::Accepted { leaving: DrainOutlook::MustLeaveCluster, .. })),
        "{sent:?}"
    );
    assert!(!any(&sent, |m| matches!(m, M::Close { .. })), "its home has not been asked");
    assert!(play.lead.preemptions(play.now, &[other()]).is_empty(), "nobody else need give way");

    let sent = play.offered(1, 1, PartitionPolicy::Autonomous);
    assert!(any(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    // The victim fits nowhere else here, so its home may look for another cluster at once.
    let sent = play.closed(N1, token, ClosedReason::Stopped);
    assert!(any(&sent, |m| matches!(m, M::Declined { .. })), "{sent:?}");
    let finds_room = |play: &mut Harness| {
        play.request_lease(N1, 100, vec![]);
        [Priority::BestEffort, Priority::Silver, Priority::Gold].map(|class| has_room(play, class, 80))
    };
    assert_eq!(finds_room(&mut play), [false, false, true], "it was made for gold");
    assert_eq!(
        reserve(&play.offered(2, 1, PartitionPolicy::Autonomous)),
        None,
        "also if its home speaks of it"
    );
    play.now = play.now + Micros::from_secs(6);
    assert_eq!(finds_room(&mut play), [true; 3], "nobody has taken it");
}

#[test]
fn copy_that_moves_elsewhere_to_give_way_leaves_its_room_to_whom_it_is_meant_for() {
    let (mut play, token) = full(Priority::Gold, 80);
    let copies = play.lead.preemptions(play.now, &[other()]);
    play.joins(N2, 100);
    play.lead.preempt(play.now, &copies, &mut vec![]);
    let (_, next) = reserve(&play.feed(LeadInput::Tick)).expect("goes where there is room");
    play.receive(N2, M::Reserved { replica: replica(), token: next });
    play.receive(N2, M::Committed { replica: replica(), token: next });
    play.receive(
        N2,
        M::Status { replica: replica(), token: next, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    play.closed(N1, token, ClosedReason::Stopped);
    play.request_lease(N1, 100, vec![]);
    play.request_lease(N2, 0, vec![brief(next)]);
    assert!(!has_room(&mut play, Priority::Silver, 80) && has_room(&mut play, Priority::Gold, 80));
}

#[test]
fn copy_that_is_refused_elsewhere_is_still_in_the_way_and_nobody_stops_beside_it() {
    let (mut play, token) = full(Priority::Gold, 80);
    let copies = play.lead.preemptions(play.now, &[other()]);
    play.joins(N2, 100);
    play.lead.preempt(play.now, &copies, &mut vec![]);
    let (node, next) = reserve(&play.feed(LeadInput::Tick)).expect("goes where there is room");
    assert_eq!(node, N2);
    play.receive(N2, M::Reserved { replica: replica(), token: next });
    play.receive(N2, M::Committed { replica: replica(), token: next });
    assert!(!play.lead.all_victims_may_stop(play.now, N1), "it has not left before the next one serves");
    play.closed(N2, next, ClosedReason::Rejected("OutOfcpu".into()));
    play.feed(LeadInput::Tick);
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == token), "{:?}", play.stage());
    assert!(play.lead.must_leave_node(&replica()), "somebody still needs its room");
}

#[test]
fn nobody_gives_way_to_its_own_class_nor_to_who_would_not_fit_even_then() {
    for (class, wanted) in [(Priority::BestEffort, 80), (Priority::Gold, 200)] {
        let (play, _) = full(class, wanted);
        assert_eq!(play.lead.preemptions(play.now, &[other()]), []);
    }
}

#[test]
fn copy_whose_room_nobody_takes_in_time_stays() {
    let (mut play, token) = full(Priority::Gold, 80);
    let copies = play.lead.preemptions(play.now, &[other()]);
    play.lead.preempt(play.now, &copies, &mut vec![]);
    for _ in 0..25 {
        play.now = play.now + Micros::from_secs(1);
        play.request_lease(N1, 0, vec![brief(token)]);
    }
    let sent = play.offered(1, 1, PartitionPolicy::Autonomous);
    assert!(any(&sent, |m| matches!(m, M::Accepted { leaving: DrainOutlook::NotDraining, .. })), "{sent:?}");
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == token));
}
