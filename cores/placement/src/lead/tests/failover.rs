//! Tests of the time after which a silent node's replicas are placed again, and of changes to leases and
//! partition policies. `N1` is the silent node.

use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{DrainOutlook, Rollback};

use super::steps::*;
use super::*;
use crate::presence::{Presence, REST_INTERVAL, Seen};

/// The failover time of 2 s with its share of drift and margin, rounded up to a step of `millis_until`.
const FAILOVER_MS: u64 = 2_600;
/// The lease of 10 s with drift and margin.
const LEASE_MS: u64 = 12_600;

fn long_lease() -> LeadConfig {
    let lease = LeaseConfig {
        duration: Micros::from_secs(10),
        drift_ppm: 10_000,
        margin: Micros::from_millis(2_500),
    };
    LeadConfig { lease, failover: Some(Micros::from_secs(2)), ..config() }
}

/// Returns a leader with a long lease and a copy of `running` on `N1`. `wanted` may not stop that copy.
fn with_long_lease(running: WorkloadSpec, wanted: WorkloadSpec) -> Harness {
    let mut harness = elect(long_lease(), &[]);
    harness.join_node(N1, 1_000);
    harness.join_node(N2, 800);
    let sent = offer_spec(&mut harness, running, ReplacePolicy::Keep);
    let token = commit(&mut harness, &sent);
    harness.request_lease(N1, 900, vec![brief(token)]);
    offer_spec(&mut harness, wanted, ReplacePolicy::Overlap);
    harness
}

fn successor(config: LeadConfig, former: &Harness) -> Harness {
    let mut harness = elect(config, &former.journal);
    harness.join_node(N2, 800);
    harness
}

#[test]
fn only_a_copy_that_was_started_without_a_lease_is_replaced_after_the_failover_time() {
    for (running, wanted, expected) in [
        (autonomous(1), autonomous(1), FAILOVER_MS),
        (fence(1), fence(1), LEASE_MS),
        (fence(1), autonomous(2), LEASE_MS),
    ] {
        let mut harness = with_long_lease(running, wanted);
        let mut next = successor(long_lease(), &harness);
        assert_eq!(millis_until(&mut harness, is_reserving_on_n2), expected);
        assert_eq!(millis_until(&mut next, is_reserving_on_n2), expected, "under a new leader");
    }
}

#[test]
fn new_leader_halves_the_failover_time_of_a_node_that_is_already_suspected() {
    let mut harness = successor(long_lease(), &with_long_lease(autonomous(1), autonomous(1)));
    harness.lead.set_presence(Presence::new(REST_INTERVAL, [(N1, Seen::Silent)]));
    assert_eq!(millis_until(&mut harness, is_reserving_on_n2), FAILOVER_MS / 2);
}

#[test]
fn copy_adopted_from_a_leader_without_a_failover_time_fails_over_early_under_the_next() {
    let (first, token) = serving(autonomous(1));
    let mut second = elect(long_lease(), &first.journal);
    report_copy(&mut second, N1, brief(token), autonomous(1));
    second.send_report(N2, 800, vec![]);
    assert_eq!(millis_until(&mut successor(long_lease(), &second), is_reserving_on_n2), FAILOVER_MS);
}

#[test]
fn longer_lease_of_a_former_leader_is_waited_out_until_it_has_expired() {
    let takeover_ms = |harness: &mut Harness| millis_until(harness, |harness| harness.lead.is_ready());
    let mut second = successor(config(), &with_long_lease(fence(1), fence(1)));
    assert!(takeover_ms(&mut successor(config(), &second)) > 10_000, "the long leases may still run");
    assert!(takeover_ms(&mut second) > 10_000);
    assert!(takeover_ms(&mut successor(config(), &second)) < 4_000);
}

#[test]
fn replica_that_becomes_fence_waits_for_a_lost_node_that_may_run_it() {
    for is_new_leader in [false, true] {
        let mut harness = Harness::with_nodes();
        let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
        if is_new_leader {
            harness = successor(config(), &harness);
        }
        let sent = harness.advance(PAST_LEASE, N2, &[]);
        let current = commit(&mut harness, &sent);
        harness.request_lease(N2, 700, vec![brief(current)]);
        assert_eq!(stopped(&offer_spec(&mut harness, fence(2), ReplacePolicy::StopFirst)), []);

        let mut sent = harness.send_closed(N2, current, ClosedReason::Stopped);
        sent.extend(harness.advance(Micros::from_secs(2), N2, &[]));
        sent.extend(report_copy(&mut harness, N1, brief(old), autonomous(1)));
        assert_eq!((find_reserve(&sent), stopped(&sent)), (None, vec![old]));
        assert_eq!(count_notes(&harness, |note| matches!(note, LeadNote::AwaitsNode(..))), 1);
        assert_eq!(harness.lead.next_tick(harness.now), harness.now + config().resend);
        assert!(find_reserve(&harness.send_closed(N1, old, ClosedReason::Stopped)).is_some());
    }
}

#[test]
fn returning_copy_serves_beside_its_unready_successor_only_if_it_is_of_use() {
    for (run, assignment, is_recalled, is_stopped) in [
        (RunPhase::Ready, 1, false, false),
        (RunPhase::Waiting, 1, false, true),
        (RunPhase::Ready, 0, false, true),
        (RunPhase::Ready, 1, true, true),
    ] {
        let (mut harness, old) = serving(autonomous(1));
        let sent = harness.advance(PAST_LEASE, N2, &[]);
        commit(&mut harness, &sent);
        if is_recalled {
            harness.send_recall(1);
        }
        let token = Token { mandate: MandateId(assignment), ..old };
        let sent = harness.request_lease(N1, 900, vec![HeldBrief { run, ..brief(token) }]);
        assert_eq!(stopped(&sent).contains(&token), is_stopped, "{run:?} {assignment} {is_recalled}");
    }
}

#[test]
fn lease_request_just_after_the_wait_out_does_not_save_a_fence_copy() {
    let (mut harness, token) = serving(fence(1));
    harness.advance(Micros::from_millis(3_500), N2, &[]);
    harness.now = harness.now + Micros::from_millis(100);
    assert_eq!(stopped(&harness.request_lease(N1, 900, vec![brief(token)])), [token]);
}

#[test]
fn decision_names_the_latest_cause_of_a_placement() {
    let cause = |harness: &Harness| harness.lead.describe_cause(&replica(), mandate(harness));
    let (mut harness, _) = serving(fence(1));
    let (node, token) = find_reserve(&harness.advance(PAST_LEASE, N2, &[])).unwrap();
    assert_eq!(cause(&harness), cause_words::NODE_LOST);
    harness.send_closed(node, token, ClosedReason::NoRoom("cpu".into()));
    assert_eq!(cause(&harness), "node refused");
}

#[test]
fn copy_of_a_returning_node_stays_beside_an_unready_successor_only_if_it_may_serve_sooner() {
    for (generation, run, stays) in
        [(2, RunPhase::Starting, false), (2, RunPhase::Ready, true), (1, RunPhase::Starting, true)]
    {
        let mut harness = Harness::with_nodes();
        let workload = workloads::Workload::of_app(1).with(|it| it.spec.generation = 2);
        let (_, old) = workload.run(&mut harness).unwrap();
        workloads::pass_time(&mut harness, 10_000, &[N1]);
        let token = workload.state(&harness).stage.placement().unwrap().token;
        harness.receive(N2, M::Reserved { replica: replica(), token });
        harness.receive(N2, M::Committed { replica: replica(), token });
        workload.report(&mut harness, RunPhase::Starting);

        let copy = HeldBrief { run, ..brief(old) };
        let spec = spec(generation, PartitionPolicy::Autonomous);
        let mut sent = harness.request_lease(N1, 900, vec![copy.clone()]);
        sent.extend(harness.send_report(N1, 900, vec![HeldReplica { brief: copy.clone(), spec }]));
        sent.extend(harness.request_lease(N1, 900, vec![copy]));
        let is_revoked =
            any_sent(&sent, |it| matches!(it, M::LeaseGrant { revoke, .. } if !revoke.is_empty()));
        assert_eq!(!is_revoked, stays, "{generation} {run:?}");
        assert!(sent.iter().all(|(_, order)| harness.lead.is_order_current(harness.now, order)));
    }
}

#[test]
fn copy_that_a_rollback_returns_to_is_noted_as_unfenced_in_the_same_step() {
    let mut harness = with_long_lease(autonomous(1), autonomous(1));
    let token = harness.stage().placement().unwrap().token;
    let order = ReportOrder::default();
    harness.receive(N1, M::Status { replica: replica(), token, run: RunPhase::Ready, order });
    offer_spec(&mut harness, autonomous(2), ReplacePolicy::Overlap);
    assert!(matches!(harness.stage(), Stage::Reserving(_)));
    // Without room for another copy, the leader keeps the one that it was replacing.
    harness.request_lease(N1, 0, vec![HeldBrief { run: RunPhase::Ready, ..brief(token) }]);
    harness.request_lease(N2, 0, vec![]);
    let rollback = Extensions::of(&Rollback { restored: 1, newest: 3 });
    let offer = offer_of(&harness, autonomous(3), ReplacePolicy::Overlap).with_fields(rollback);
    harness.receive(HOME, offer.clone());
    let journal = harness.journal.clone();
    harness.receive(HOME, offer);
    assert_eq!(harness.journal, journal);
}

#[test]
fn fence_copy_on_a_silent_node_is_reported_as_unavailable_before_its_lease_ends() {
    let mut harness = with_long_lease(fence(1), fence(1));
    let token = harness.stage().placement().unwrap().token;
    let sent = harness.advance(Micros::from_secs(4), N2, &[]);
    assert_eq!(reports(&sent), [(RunPhase::Waiting, DrainOutlook::NotDraining)]);
    let sent = harness.request_lease(N1, 900, vec![brief(token)]);
    assert_eq!(reports(&sent), [(RunPhase::Ready, DrainOutlook::NotDraining)]);
}

#[test]
fn run_that_returns_during_a_takeover_is_adopted_and_not_repeated_beside_itself() {
    let job = WorkloadSpec { restart: RestartPolicy::Never, ..autonomous(1) };
    let mut former = with_long_lease(job.clone(), job.clone());
    let token = former.stage().placement().unwrap().token;
    millis_until(&mut former, is_reserving_on_n2);

    let mut harness = elect(long_lease(), &former.journal);
    let mut sent = Vec::new();
    for _ in 0..30 {
        sent.extend(report_copy(&mut harness, N1, brief(token), job.clone()));
        sent.extend(harness.advance(Micros::from_millis(500), N1, &[brief(token)]));
    }
    assert_eq!(find_reserve(&sent), None);
    assert_eq!(harness.stage().placement().map(|copy| copy.token), Some(token));
}

#[test]
fn fence_copy_on_a_suspected_node_is_reported_as_unavailable_without_a_failover_time() {
    let (mut harness, _) = serving(fence(1));
    for (seen, run) in [(Some(Seen::Silent), RunPhase::Waiting), (None, RunPhase::Ready)] {
        harness.lead.set_presence(Presence::new(REST_INTERVAL, seen.map(|seen| (N1, seen))));
        assert_eq!(reports(&harness.feed(LeadInput::Tick)), [(run, DrainOutlook::NotDraining)]);
    }
}
