//! Tests of a new lead that receives outdated reports: from a rolled-back disk, from a clone, or simply late.
//! A clone is a duplicate of a machine or site, whose original may still run. A number after a node is its
//! free millicores; the two numbers of an offer are the mandate and the generation.

use super::*;

/// Returns a node's report of one `fence` copy.
fn reported_copy(token: Token, phase: HeldPhase) -> Vec<HeldReplica> {
    vec![HeldReplica { brief: HeldBrief { phase, ..brief(token) }, spec: spec(1, PartitionPolicy::Fence) }]
}

/// Returns a lead whose `fence` replica has gone from `N1` to `N2`, with the tokens of the earlier and the
/// later copy. The end of the earlier copy is proven.
fn with_moved_replica() -> (Harness, Token, Token) {
    let mut harness = Harness::with_nodes();
    let (_, earlier) = harness.place_replica(PartitionPolicy::Fence);
    let (_, later) =
        find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
    harness.receive(N2, M::Reserved { replica: replica(), token: later });
    harness.receive(N2, M::Committed { replica: replica(), token: later });
    harness.send_closed(N1, earlier, ClosedReason::Stopped);
    (harness, earlier, later)
}

/// Returns `true` if the lead places the replica again or returns its mandate.
fn goes_elsewhere(sent: &[(MemberId, M)]) -> bool {
    any_sent(sent, |m| matches!(m, M::Reserve { .. } | M::Returned { .. }))
}

#[test]
fn later_fenced_copy_wins_over_an_ended_one_reported_first() {
    let phases = [HeldPhase::Committed, HeldPhase::Stopping];
    // `first` is the phase that `N1` reports for the earlier copy, `second` the one that `N2` reports for the
    // later copy.
    for (first, second) in phases.into_iter().flat_map(|first| phases.map(|second| (first, second))) {
        let (harness, earlier, later) = with_moved_replica();
        let mut harness = Harness::from_journal(harness.journal);
        harness.send_report(N1, 900, reported_copy(earlier, first));
        let sent = harness.send_report(N2, 700, reported_copy(later, second));
        let is_closed = any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == later));
        assert_eq!(is_closed, second == HeldPhase::Stopping, "{first:?} {second:?}");
        assert!(!goes_elsewhere(&harness.send_closed(N1, earlier, ClosedReason::Stopped)));
        assert_eq!(harness.stage().placement().map(|p| p.token), Some(later));
    }
}

#[test]
fn recalled_mandate_does_not_go_back_before_all_nodes_have_reported() {
    let (mut harness, earlier, later) = with_moved_replica();
    harness.send_recall(1);
    let mut harness = Harness::from_journal(harness.journal);
    harness.send_report(N1, 900, reported_copy(earlier, HeldPhase::Committed));
    assert!(!goes_elsewhere(&harness.send_closed(N1, earlier, ClosedReason::Stopped)));
    assert!(!goes_elsewhere(&harness.send_report(N2, 700, reported_copy(later, HeldPhase::Stopping))));
    assert!(goes_elsewhere(&harness.send_closed(N2, later, ClosedReason::Stopped)));
}

#[test]
fn fenced_copy_that_no_node_reports_is_waited_out() {
    for recalled in [false, true] {
        let mut harness = Harness::with_nodes();
        harness.place_replica(PartitionPolicy::Fence);
        let mut harness = Harness::from_journal(harness.journal);
        let mut sent = [N1, N2].map(|node| harness.send_report(node, 1_000, vec![])).concat();
        assert!(harness.lead.is_ready(), "other replicas do not wait");
        if recalled {
            sent.extend(harness.send_recall(1));
        }
        sent.extend(harness.advance(config().lease.duration, N2, &[]));
        assert!(!goes_elsewhere(&sent), "the original of N1 may run it: {sent:?}");
        assert!(goes_elsewhere(&harness.advance(Micros::from_secs(1), N2, &[])));
    }
}

#[test]
fn fenced_copy_that_its_node_does_not_know_is_waited_out() {
    for reason in [ClosedReason::OtherIncarnation, ClosedReason::Expired, ClosedReason::AlreadyClosed] {
        let mut harness = Harness::with_nodes();
        let (node, token) = harness.place_replica(PartitionPolicy::Fence);
        let mut sent = harness.send_closed(node, token, reason);
        sent.extend(harness.advance(config().lease.duration, node, &[]));
        assert!(!goes_elsewhere(&sent), "{sent:?}");
        assert!(
            goes_elsewhere(&harness.advance(Micros::from_secs(1), node, &[])),
            "later leases are the clone's"
        );
    }
}

#[test]
fn observed_end_that_was_overtaken_ends_the_wait_for_that_copy_only() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    let mut sent = harness.send_closed(node, token, ClosedReason::AlreadyClosed);
    sent.extend(harness.send_closed(if node == N1 { N2 } else { N1 }, token, ClosedReason::Stopped));
    sent.extend(harness.advance(Micros::from_millis(100), node, &[]));
    assert!(!goes_elsewhere(&sent), "another node proves nothing: {sent:?}");
    sent.extend(harness.send_closed(node, token, ClosedReason::Stopped));
    sent.extend(harness.advance(Micros::from_millis(100), node, &[]));
    assert!(goes_elsewhere(&sent), "{sent:?}");
}

#[test]
fn cloned_site_waits_out_its_original_from_the_homes_first_offer() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let mut harness = Harness::from_journal(harness.journal);
    // A cold start: the whole site may have been off, or be a clone.
    harness.feed(LeadInput::StartTermCold(harness.lead.term().next_for(LEAD)));
    harness.send_report(N1, 1_000, vec![]);
    let mut sent = harness.advance(Micros::from_secs(20), N1, &[]);
    sent.extend(harness.send_offer(1, 1, PartitionPolicy::Fence));
    sent.extend(harness.advance(config().lease.duration, N1, &[]));
    sent.extend(harness.send_offer(1, 1, PartitionPolicy::Fence));
    assert!(!goes_elsewhere(&sent), "the original may still have a lease: {sent:?}");
    assert!(goes_elsewhere(&harness.advance(Micros::from_secs(1), N1, &[])), "later offers add no wait");
}

#[test]
fn fenced_copy_of_a_lost_node_is_not_taken_back_after_a_change_to_autonomous() {
    let mut harness = Harness::with_nodes();
    let (_, earlier) = harness.place_replica(PartitionPolicy::Fence);
    let (_, later) =
        find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
    harness.receive(N2, M::Reserved { replica: replica(), token: later });
    harness.receive(N2, M::Committed { replica: replica(), token: later });
    harness.send_offer(1, 2, PartitionPolicy::Autonomous);
    harness.send_closed(N2, later, ClosedReason::Stopped);
    let mut held = reported_copy(earlier, HeldPhase::Committed);
    held[0].brief.run = RunPhase::Waiting;
    let sent = harness.send_report(N1, 900, held);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == earlier)), "{sent:?}");
    assert_ne!(harness.stage().placement().map(|p| p.token), Some(earlier), "a later token has been in use");
}
