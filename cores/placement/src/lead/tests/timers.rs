//! Tests of the time of a leader's next tick, and of orders that have expired.

use super::steps::*;
use super::*;

fn sleep(harness: &Harness) -> Micros {
    harness.lead.next_tick(harness.now).since(harness.now)
}

#[test]
fn leader_wakes_for_the_retry_of_a_placement_or_a_replacement() {
    let (mut unplaced, token) = serving(autonomous(1));
    unplaced.request_lease(N1, 0, vec![brief(token)]);
    unplaced.request_lease(N2, 0, vec![]);
    unplaced.send_closed(N1, token, ClosedReason::Stopped);
    let (mut outdated, _) = serving(fence(1));
    offer_spec(&mut outdated, fence(2), ReplacePolicy::Overlap);
    for mut harness in [unplaced, outdated] {
        harness.tick_after(Micros::from_millis(800));
        assert_eq!(sleep(&harness), Micros::from_millis(200));
    }
}

#[test]
fn replica_that_cannot_be_placed_now_or_needs_no_node_sets_no_timer() {
    let taking_over = elect(config(), &serving(autonomous(1)).0.journal);
    let (braked, _) = Harness::with_most_nodes_silent(PartitionPolicy::Autonomous);
    let mut suspended = Harness::with_lost_after();
    suspended.tick_after(Micros::from_secs(60));
    let mut starting = Harness::with_nodes();
    starting.place_replica(PartitionPolicy::Fence);
    let mut scheduled = Harness::with_nodes();
    let mut job = WorkloadSpec { restart: RestartPolicy::Never, ..autonomous(1) };
    job.settings_mut().schedule = Some("@hourly".parse().unwrap());
    offer_spec(&mut scheduled, job, ReplacePolicy::Keep);
    let sleeps = [taking_over, braked, suspended, starting, scheduled].map(|harness| sleep(&harness));
    assert_eq!(sleeps, [config().resend; 5]);
}

#[test]
fn leader_grants_no_lease_from_the_moment_that_its_own_ends() {
    let mut harness = Harness::with_nodes();
    harness.feed(LeadInput::OwnLease(harness.now));
    assert_eq!(harness.request_lease(N1, 900, vec![]), []);
}

#[test]
fn held_back_close_is_sent_only_for_a_copy_that_is_still_to_stop() {
    let is_current = |harness: &Harness, token| {
        let close = M::Close { term: harness.lead.term(), replica: replica(), token };
        harness.lead.is_order_current(harness.now, &close)
    };
    let (harness, token) = serving(fence(1));
    assert!(!is_current(&harness, token));

    // The third version closes the unready second one, so the first is the only one that serves.
    let (mut harness, first) = serving(autonomous(1));
    let sent = offer_spec(&mut harness, autonomous(2), ReplacePolicy::Overlap);
    let second = commit(&mut harness, &sent);
    offer_spec(&mut harness, autonomous(3), ReplacePolicy::Overlap);
    assert_eq!([first, second].map(|token| is_current(&harness, token)), [false, true]);
}
