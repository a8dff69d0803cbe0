//! Tests of cold starts, and of the reminders (`Holds`) with which a leader asks homes to confirm assignments.

use super::steps::*;
use super::*;

fn start_cold(journal: &[LeadRecord]) -> Harness {
    let mut harness = elect(config(), journal);
    harness.feed(LeadInput::StartTermCold(harness.lead.term().next_for(LEAD)));
    harness
}

/// Returns the seconds, from now on, in which reminders are sent. `N1` lists `copy` meanwhile.
fn reminder_times(harness: &mut Harness, copy: Token, seconds: u64) -> Vec<u64> {
    let is_reminded = |_: &u64| {
        harness.now = harness.now + Micros::from_secs(1);
        any_sent(&harness.request_lease(N1, 900, vec![brief(copy)]), |m| matches!(m, M::Holds { .. }))
    };
    (1..=seconds).filter(is_reminded).collect()
}

#[test]
fn only_a_fence_replica_waits_for_its_home_after_a_cold_start() {
    for (spec, waits) in [(fence(1), true), (autonomous(1), false)] {
        let mut harness = start_cold(&serving(spec.clone()).0.journal);
        harness.join_node(N2, 800);
        assert_eq!(find_reserve(&harness.advance(PAST_LEASE, N2, &[])).is_none(), waits);
        offer_spec(&mut harness, spec, ReplacePolicy::Keep);
        millis_until(&mut harness, is_reserving_on_n2);
    }
}

#[test]
fn copy_that_waited_to_start_after_a_cold_start_returns_to_its_node() {
    for (run, expected) in [(RunPhase::Waiting, N1), (RunPhase::Ready, N2)] {
        let (former, token) = serving(fence(1));
        let mut harness = start_cold(&former.journal);
        report_copy(&mut harness, N1, HeldBrief { run, ..brief(token) }, fence(1));
        harness.send_report(N2, 800, vec![]);
        let reason = ClosedReason::Stopped;
        harness.request_lease(N1, 200, vec![HeldBrief { run, ..brief(token) }]);
        let mut sent = harness.receive(N1, M::Closed { replica: replica(), token, reason, free: size(300) });
        sent.extend(offer_spec(&mut harness, fence(1), ReplacePolicy::Keep));
        for _ in 0..4 {
            harness.now = harness.now + Micros::from_secs(1);
            sent.extend(harness.request_lease(N1, 300, vec![]));
            sent.extend(harness.request_lease(N2, 800, vec![]));
        }
        assert_eq!(find_reserve(&sent).unwrap().0, expected, "{run:?}");
    }
}

#[test]
fn home_that_stops_offering_is_reminded_after_30_s_with_pauses_that_double_up_to_30_s() {
    let (mut harness, token) = serving(autonomous(1));
    assert_eq!(reminder_times(&mut harness, token, 140), [33, 36, 42, 54, 78, 108, 138]);
}

#[test]
fn new_leader_reminds_a_home_every_3_s_until_it_offers() {
    let (former, token) = serving(autonomous(1));
    let mut harness = elect(config(), &former.journal);
    report_copy(&mut harness, N1, brief(token), autonomous(1));
    harness.send_report(N2, 800, vec![]);
    assert_eq!(reminder_times(&mut harness, token, 45), (3..=45).step_by(3).collect::<Vec<_>>());
    offer_spec(&mut harness, autonomous(1), ReplacePolicy::Keep);
    assert!(reminder_times(&mut harness, token, 10).is_empty());
}

#[test]
fn reminders_for_many_assignments_are_sent_in_rounds_that_cover_all() {
    let (former, _) = serving(fence(1));
    let record = |index| mandate(&former).record(&ReplicaId { index, ..replica() });
    let mut harness = start_cold(&(0..512).map(record).collect::<Vec<_>>());
    for expected in [0..256, 256..512, 0..256] {
        let reminded = harness.tick_after(Micros::from_secs(3)).into_iter().filter_map(|(_, m)| match m {
            M::Holds { replica, .. } => Some(replica.index),
            _ => None,
        });
        assert!(reminded.eq(expected.clone()), "{expected:?}");
    }
}
