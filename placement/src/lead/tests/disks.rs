//! Tests of a new lead that receives outdated reports: from a rolled-back disk, from a clone, or simply late.

use super::*;

fn copy(token: Token, phase: HeldPhase) -> Vec<HeldReplica> {
    vec![HeldReplica { brief: HeldBrief { phase, ..brief(token) }, spec: spec(1, PartitionPolicy::Fence) }]
}

/// A `fence` replica has gone from `N1` to `N2`, and the end of the earlier copy is proven.
fn moved() -> (Harness, Token, Token) {
    let mut play = Harness::with_nodes();
    let (_, earlier) = play.placed(PartitionPolicy::Fence);
    let (_, later) = reserve(&play.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
    play.receive(N2, M::Reserved { replica: replica(), token: later });
    play.receive(N2, M::Committed { replica: replica(), token: later });
    play.closed(N1, earlier, ClosedReason::Stopped);
    (play, earlier, later)
}

fn goes_elsewhere(sent: &[(MemberId, M)]) -> bool {
    any(sent, |m| matches!(m, M::Reserve { .. } | M::Returned { .. }))
}

#[test]
fn later_fenced_copy_counts_although_an_ended_one_was_reported_first() {
    let phases = [HeldPhase::Committed, HeldPhase::Stopping];
    for (first, second) in phases.into_iter().flat_map(|first| phases.map(|second| (first, second))) {
        let (play, earlier, later) = moved();
        let mut play = Harness::from_journal(play.journal);
        play.reports(N1, 900, copy(earlier, first));
        let sent = play.reports(N2, 700, copy(later, second));
        let is_closed = any(&sent, |m| matches!(m, M::Close { token, .. } if *token == later));
        assert_eq!(is_closed, second == HeldPhase::Stopping, "{first:?} {second:?}");
        assert!(!goes_elsewhere(&play.closed(N1, earlier, ClosedReason::Stopped)));
        assert_eq!(play.stage().placement().map(|p| p.token), Some(later));
    }
}

#[test]
fn recalled_mandate_does_not_go_back_before_all_nodes_have_reported() {
    let (mut play, earlier, later) = moved();
    play.recalled(1);
    let mut play = Harness::from_journal(play.journal);
    play.reports(N1, 900, copy(earlier, HeldPhase::Committed));
    assert!(!goes_elsewhere(&play.closed(N1, earlier, ClosedReason::Stopped)));
    assert!(!goes_elsewhere(&play.reports(N2, 700, copy(later, HeldPhase::Stopping))));
    assert!(goes_elsewhere(&play.closed(N2, later, ClosedReason::Stopped)));
}

#[test]
fn fenced_copy_that_no_node_reports_is_waited_out() {
    for recalled in [false, true] {
        let mut play = Harness::with_nodes();
        play.placed(PartitionPolicy::Fence);
        let mut play = Harness::from_journal(play.journal);
        let mut sent = [N1, N2].map(|node| play.reports(node, 1_000, vec![])).concat();
        assert!(play.lead.is_ready(), "other replicas do not wait");
        if recalled {
            sent.extend(play.recalled(1));
        }
        sent.extend(play.advance(config().lease.duration, N2, &[]));
        assert!(!goes_elsewhere(&sent), "the original of N1 may run it: {sent:?}");
        assert!(goes_elsewhere(&play.advance(Micros::from_secs(1), N2, &[])));
    }
}

#[test]
fn fenced_copy_that_its_node_does_not_know_is_waited_out() {
    for reason in [ClosedReason::OtherIncarnation, ClosedReason::Expired, ClosedReason::AlreadyClosed] {
        let mut play = Harness::with_nodes();
        let (node, token) = play.placed(PartitionPolicy::Fence);
        let mut sent = play.closed(node, token, reason);
        sent.extend(play.advance(config().lease.duration, node, &[]));
        assert!(!goes_elsewhere(&sent), "{sent:?}");
        assert!(
            goes_elsewhere(&play.advance(Micros::from_secs(1), node, &[])),
            "later leases are the clone's"
        );
    }
}

#[test]
fn cloned_site_waits_out_its_original_from_the_first_word_of_the_home() {
    let mut play = Harness::with_nodes();
    play.placed(PartitionPolicy::Fence);
    let mut play = Harness::from_journal(play.journal);
    play.feed(LeadInput::StartTermCold(play.lead.term().next_for(LEAD)));
    play.reports(N1, 1_000, vec![]);
    let mut sent = play.advance(Micros::from_secs(20), N1, &[]);
    sent.extend(play.offered(1, 1, PartitionPolicy::Fence));
    sent.extend(play.advance(config().lease.duration, N1, &[]));
    sent.extend(play.offered(1, 1, PartitionPolicy::Fence));
    assert!(!goes_elsewhere(&sent), "the original may still have a lease: {sent:?}");
    assert!(goes_elsewhere(&play.advance(Micros::from_secs(1), N1, &[])), "later offers add no wait");
}

#[test]
fn fenced_copy_of_a_lost_node_is_not_taken_back_after_a_change_to_autonomous() {
    let mut play = Harness::with_nodes();
    let (_, earlier) = play.placed(PartitionPolicy::Fence);
    let (_, later) = reserve(&play.advance(Micros::from_secs(4), N2, &[])).expect("N1 was waited out");
    play.receive(N2, M::Reserved { replica: replica(), token: later });
    play.receive(N2, M::Committed { replica: replica(), token: later });
    play.offered(1, 2, PartitionPolicy::Autonomous);
    play.closed(N2, later, ClosedReason::Stopped);
    let mut held = copy(earlier, HeldPhase::Committed);
    held[0].brief.run = RunPhase::Waiting;
    let sent = play.reports(N1, 900, held);
    assert!(any(&sent, |m| matches!(m, M::Close { token, .. } if *token == earlier)), "{sent:?}");
    assert_ne!(play.stage().placement().map(|p| p.token), Some(earlier), "a later token has been in use");
}
