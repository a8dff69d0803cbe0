//! Tests of the replacement of copies. The two numbers of an offer are the mandate and the generation; a
//! number after a node is its free millicores.

use codeco_protocol::api::{API_VERSION, FleetRules};
use codeco_protocol::extension::Extensions;
use codeco_protocol::messages::{DrainOutlook, Rejection};
use codeco_protocol::workload::{ChannelSpec, FallbackVersion};

use super::steps::{
    PAST_LEASE, autonomous, commit, draining, fence, mandate, offer_spec, renew, reports, serving, stopped,
};
use super::*;

#[test]
fn outdated_copy_is_not_stopped_just_because_its_agent_restarted() {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    let (_, token) = harness.place_replica(PartitionPolicy::Autonomous);
    let status = |run| M::Status { replica: replica(), token, run, order: ReportOrder::default() };
    harness.receive(N1, status(RunPhase::Ready));
    let mut newer = harness.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { replace, .. } = &mut newer {
        *replace = ReplacePolicy::Overlap;
    }
    let closes = |sent: &[(MemberId, M)]| any_sent(sent, |m| matches!(m, M::Close { .. }));
    assert!(!closes(&harness.receive(HOME, newer)), "there is no other node");
    harness.now = harness.now + Micros::from_secs(1);
    assert!(!closes(&harness.receive(N1, status(RunPhase::Starting))), "the copy may still be serving");
}

#[test]
fn only_up_to_date_follower_copies_constrain_placement() {
    let mut harness = Harness::with_nodes();
    // A follower is a service whose outdated copies will be placed again near the other end of its channel,
    // here called the leader.
    let (leader, follower) = (replica().service, ServiceName::new("t").unwrap());
    let offer = |harness: &Harness, service: &ServiceName, index, generation, permission| {
        let mut offer = harness.offer(1, generation, PartitionPolicy::Autonomous);
        if let M::Offer { replica, replace, context, rules, .. } = &mut offer {
            *replica = ReplicaId { service: service.clone(), index, ..replica.clone() };
            *replace = permission;
            rules.followers = vec![follower.clone()];
            context.channels = vec![ChannelSpec {
                name: "near".into(),
                from: leader.clone(),
                to_app: None,
                to: follower.clone(),
                port: None,
                assured: true,
                bandwidth: None,
                delay_max: Some(Micros::from_millis(5)),
            }];
        }
        offer
    };
    // Place follower 0 in generation 1, and follower 1 in generation 2.
    for (index, generation) in [(0, 1), (1, 2)] {
        let offer = offer(&harness, &follower, index, generation, ReplacePolicy::Keep);
        let (node, token) = find_reserve(&harness.receive(HOME, offer)).expect("reserves");
        let replica = ReplicaId { service: follower.clone(), index, ..replica() };
        harness.receive(node, M::Reserved { replica: replica.clone(), token });
        harness.receive(node, M::Committed { replica, token });
    }
    // Follower 0 will be updated to generation 2 too, but the home does not allow that yet.
    let later = offer(&harness, &follower, 0, 2, ReplacePolicy::Keep);
    harness.receive(HOME, later);
    let first = offer(&harness, &leader, 0, 1, ReplacePolicy::Keep);
    assert!(find_reserve(&harness.receive(HOME, first)).is_some());
    let (replica, refused) = (replica(), Default::default());
    let site = harness.lead.site(
        harness.now,
        &harness.lead.mandates.get(&replica).unwrap().node_request(&replica, &refused),
        N1,
    );
    let is_binding: Vec<bool> = site.unwrap().partners.iter().map(|partner| partner.assured).collect();
    // Follower 0 is outdated and will follow; follower 1 is up to date, so the delay limit to it is binding.
    assert_eq!(is_binding, [false, true]);
}

#[test]
fn replacement_in_progress_ignores_a_newer_spec_without_permission() {
    let mut harness = Harness::with_nodes();
    let (node, old) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.request_lease(node, 900, vec![brief(old)]);
    find_reserve(&harness.send_offer(1, 2, PartitionPolicy::Autonomous)).expect("another copy beside it");
    let before = (harness.stage(), harness.journal.len());
    let mut offer = harness.offer(1, 3, PartitionPolicy::Fence);
    if let M::Offer { replace, .. } = &mut offer {
        *replace = ReplacePolicy::Keep;
    }
    harness.receive(HOME, offer);
    assert_eq!((harness.stage(), harness.journal.len()), before);
}

#[test]
fn lead_tells_the_home_what_a_replacement_waits_for() {
    for (cpu, permission, expected) in [
        (
            5_000,
            ReplacePolicy::StopFirst,
            "no node of its cluster can run the new version (its own node: not enough cpu: wants 5, 1 free)",
        ),
        (100, ReplacePolicy::Overlap, "this copy must stop first, which `maxUnavailable` does not allow now"),
    ] {
        let mut harness = Harness::with_nodes();
        let (node, token) = harness.place_replica(PartitionPolicy::Fence);
        harness.request_lease(node, 900, vec![brief(token)]);
        assert_eq!(reported_wait(&harness.send_offer(1, 1, PartitionPolicy::Fence)), None);
        let mut offer = harness.offer(1, 2, PartitionPolicy::Fence);
        if let M::Offer { spec, replace, .. } = &mut offer {
            spec.resources = size(cpu);
            *replace = permission;
        }
        harness.receive(HOME, offer.clone());
        let reason = reported_wait(&harness.receive(HOME, offer));
        assert_eq!(reason, Some(format!("its replacement waits: {expected}")));
    }
}

impl Harness {
    /// Delivers an offer that lets a new copy start beside the current one, and stops none.
    fn offer_overlap(&mut self, generation: u64, partition: PartitionPolicy) -> Vec<(MemberId, M)> {
        let mut offer = self.offer(1, generation, partition);
        let M::Offer { replace, .. } = &mut offer else { unreachable!() };
        *replace = ReplacePolicy::Overlap;
        self.receive(HOME, offer)
    }
}

#[test]
fn outgoing_copy_is_current_in_the_pause_after_rejections_and_a_later_version_is_taken() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let next_second = |harness: &mut Harness| {
        harness.request_lease(N2, 800, vec![]);
        harness.advance(Micros::from_secs(1), N1, &[brief(old)])
    };
    let reject = |harness: &mut Harness, sent: Vec<(MemberId, M)>| {
        let (node, token) = find_reserve(&sent).expect("a successor");
        harness.receive(node, M::Reserved { replica: replica(), token });
        harness.receive(node, M::Committed { replica: replica(), token });
        harness.send_closed(node, token, ClosedReason::Rejected(Rejection::Other("no image".into())));
    };
    next_second(&mut harness);
    let sent = harness.send_offer(1, 2, PartitionPolicy::Autonomous);
    reject(&mut harness, sent);
    harness.send_offer(1, 2, PartitionPolicy::Autonomous);
    let sent = next_second(&mut harness);
    reject(&mut harness, sent);
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == old), "{:?}", harness.stage());
    assert_eq!(find_reserve(&next_second(&mut harness)), None, "the pause has grown");
    let sent = harness.offer_overlap(2, PartitionPolicy::Autonomous);
    assert_eq!(find_reserve(&sent), None, "another permission does not end it");
    let (node, token) = find_reserve(&harness.send_offer(1, 3, PartitionPolicy::Autonomous)).unwrap();
    let sent = harness.receive(node, M::Reserved { replica: replica(), token });
    assert!(any_sent(&sent, |m| matches!(m, M::Commit { spec, .. } if spec.generation == 3)), "{sent:?}");
}

#[test]
fn permission_for_a_move_does_not_replace_an_outdated_copy() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    harness.request_lease(node, 900, vec![brief(token)]);
    harness.offer_overlap(2, PartitionPolicy::Fence);
    let mut is_stopped_by = |generation| {
        let mut sent = harness.send_offer(1, generation, PartitionPolicy::Fence);
        sent.extend(harness.feed(LeadInput::Tick));
        any_sent(&sent, |m| matches!(m, M::Close { .. }))
    };
    // The home offers generation 0 to move a copy without updating it.
    assert!(!is_stopped_by(0));
    assert!(is_stopped_by(2));
}

#[test]
fn newer_version_stops_a_successor_only_if_it_is_not_ready() {
    for (run, is_stopped) in [(RunPhase::Starting, true), (RunPhase::Ready, false)] {
        let (mut harness, first) = serving(autonomous(1));
        let sent = harness.offer_overlap(2, PartitionPolicy::Autonomous);
        let second = commit(&mut harness, &sent);
        assert_eq!(stopped(&harness.request_lease(N1, 900, vec![brief(first)])), []);
        harness.request_lease(N2, 700, vec![HeldBrief { run, ..brief(second) }]);
        let sent = harness.offer_overlap(3, PartitionPolicy::Autonomous);
        assert_eq!(stopped(&sent).contains(&second), is_stopped, "{run:?}");
    }
}

#[test]
fn old_copy_that_has_just_moved_does_not_count_as_lost() {
    let (mut harness, first) = serving(autonomous(1));
    let mut sent = renew(&mut harness, N1, draining(N1), vec![brief(first)]);
    sent.extend(harness.offer_overlap(1, PartitionPolicy::Autonomous));
    let second = commit(&mut harness, &sent);
    assert_eq!(stopped(&harness.request_lease(N2, 700, vec![brief(second)])), [first]);

    let fallback = Extensions::of(&FallbackVersion::new(2, autonomous(1), &[]));
    let mut offer = harness.offer(1, 2, PartitionPolicy::Autonomous);
    let M::Offer { replace, .. } = &mut offer else { unreachable!() };
    *replace = ReplacePolicy::Overlap;
    harness.receive(HOME, offer.with_fields(fallback));
    assert_eq!(mandate(&harness).spec.generation, 2);
    assert!(mandate(&harness).extensions.get::<FallbackVersion>("").is_some());
}

#[test]
fn fallback_that_the_rules_forbid_is_not_journalled_again_with_every_offer() {
    let (mut harness, token) = serving(autonomous(1));
    let too_large = WorkloadSpec { resources: size(64_000), ..autonomous(2) };
    offer_spec(&mut harness, too_large, ReplacePolicy::StopFirst);
    let rules = "kind: FleetRules\nnamespaces: [{names: [default], clusters: [other]}]";
    let rules = FleetRules::parse(&format!("apiVersion: {API_VERSION}\n{rules}"));
    harness.lead.set_fleet_rules(Some(rules.unwrap().into()));
    renew(&mut harness, N1, draining(N1), vec![brief(token)]);
    let fallback = Extensions::of(&FallbackVersion::new(2, autonomous(1), &[]).awaiting_room());
    let offer = harness.offer(1, 2, PartitionPolicy::Autonomous).with_fields(fallback);
    harness.receive(HOME, offer.clone());
    let journal = harness.journal.clone();
    harness.receive(HOME, offer);
    assert_eq!((mandate(&harness).spec.generation, harness.journal.len()), (2, journal.len()));
}

#[test]
fn unready_copy_of_the_last_good_version_takes_an_update_that_has_not_failed() {
    let (mut harness, token) = serving(autonomous(1));
    harness.request_lease(N1, 900, vec![HeldBrief { run: RunPhase::Starting, ..brief(token) }]);
    let fallback = FallbackVersion::new(2, autonomous(1), &[]).awaiting_room();
    let offer = harness.offer(1, 2, PartitionPolicy::Autonomous);
    harness.receive(HOME, offer.with_fields(Extensions::of(&fallback)));
    assert_eq!(mandate(&harness).spec.generation, 2);
}

#[test]
fn replica_that_has_fallen_back_and_lacks_a_node_takes_no_version_without_room() {
    let (mut harness, token) = serving(autonomous(1));
    renew(&mut harness, N2, draining(N2), vec![]);
    renew(&mut harness, N1, draining(N1), vec![brief(token)]);
    harness.send_closed(N1, token, ClosedReason::Stopped);
    let rollback = codeco_protocol::messages::Rollback { restored: 1, newest: 2 };
    harness.lead.mandates.get_mut(&replica()).unwrap().reporting.rollback = Some(rollback);
    assert_eq!(harness.stage(), Stage::Idle);
    for (generation, taken) in [(2, 1), (3, 3)] {
        offer_spec(&mut harness, autonomous(generation), ReplacePolicy::Keep);
        assert_eq!(mandate(&harness).spec.generation, taken);
    }
}

#[test]
fn unready_copy_of_the_last_good_version_is_not_stopped_for_a_failed_one() {
    let (mut harness, token) = serving(fence(1));
    let fallback = Extensions::of(&FallbackVersion::new(2, fence(1), &[]));
    let mut offer = harness.offer(1, 2, PartitionPolicy::Fence);
    let M::Offer { replace, .. } = &mut offer else { unreachable!() };
    *replace = ReplacePolicy::Overlap;
    harness.receive(HOME, offer.with_fields(fallback));
    assert_eq!(mandate(&harness).spec.generation, 2);
    let unready = [HeldBrief { run: RunPhase::Starting, ..brief(token) }];
    assert_eq!(stopped(&harness.advance(Micros::from_secs(10), N1, &unready)), []);
}

#[test]
fn outdated_copy_counts_on_its_node_with_its_own_requests() {
    let (mut harness, _) = serving(autonomous(1));
    offer_spec(
        &mut harness,
        WorkloadSpec { resources: size(64_000), ..autonomous(2) },
        ReplacePolicy::StopFirst,
    );
    let own = autonomous(1).resources;
    assert_eq!(
        (mandate(&harness).spec.generation, mandate(&harness).promise_and_request()),
        (2, (&own, &own))
    );
}

#[test]
fn update_of_a_fence_replica_does_not_wait_for_its_former_node() {
    let (mut harness, _) = serving(fence(1));
    let sent = harness.advance(PAST_LEASE, N2, &[]);
    let token = commit(&mut harness, &sent);
    harness.request_lease(N2, 700, vec![brief(token)]);
    let sent = offer_spec(&mut harness, fence(2), ReplacePolicy::StopFirst);
    assert_eq!(stopped(&sent), [token]);
    assert_eq!(reports(&sent), [(RunPhase::Waiting, DrainOutlook::NotDraining)]);
    assert_eq!(reports(&harness.feed(LeadInput::Tick)), []);
}

#[test]
fn old_copy_still_counts_as_ready_after_its_successor_is_refused() {
    let (mut harness, _) = serving(autonomous(1));
    let (node, token) = find_reserve(&harness.offer_overlap(2, PartitionPolicy::Autonomous)).unwrap();
    let sent = harness.send_closed(node, token, ClosedReason::NoRoom("cpu".into()));
    assert_eq!(reports(&sent), [(RunPhase::Ready, DrainOutlook::NotDraining)]);
}

#[test]
fn replica_takes_a_new_version_without_permission_only_after_a_second_rejection() {
    let (mut harness, token) = serving(fence(1));
    let sent = harness.send_closed(N1, token, ClosedReason::Rejected("evicted".into()));
    offer_spec(&mut harness, fence(2), ReplacePolicy::Keep);
    assert_eq!(mandate(&harness).spec.generation, 1);
    let token = commit(&mut harness, &sent);
    harness.send_closed(N2, token, ClosedReason::Rejected(Rejection::Other("no image".into())));
    offer_spec(&mut harness, fence(2), ReplacePolicy::Keep);
    assert_eq!(mandate(&harness).spec.generation, 2);
}

#[test]
fn start_and_end_of_a_drain_are_each_reported_once() {
    let (mut harness, token) = serving(fence(1));
    for (facts, outlook) in
        [(draining(N1), DrainOutlook::MovableInCluster), (Some(facts(N1, 900)), DrainOutlook::NotDraining)]
    {
        assert_eq!(
            reports(&renew(&mut harness, N1, facts, vec![brief(token)])),
            [(RunPhase::Ready, outlook)]
        );
        assert_eq!(reports(&harness.feed(LeadInput::Tick)), []);
    }
}

/// Returns a leader whose only node has `count` ready replicas of one service, and that node's list.
fn with_replicas_on_one_node(count: u32) -> (Harness, Vec<HeldBrief>) {
    let mut harness = Harness::new();
    harness.join_node(N1, 5_000);
    let place = |index| {
        let replica = ReplicaId { index, ..replica() };
        let (_, token) = harness.place_ready(&replica);
        HeldBrief { replica, ..brief(token) }
    };
    let held = (0..count).map(place).collect();
    (harness, held)
}

#[test]
fn drain_moves_one_replica_of_a_service_at_a_time() {
    let (mut harness, held) = with_replicas_on_one_node(2);
    harness.join_node(N2, 800);
    let sent = renew(&mut harness, N1, draining(N1), held);
    assert_eq!(sent.iter().filter(|(_, m)| matches!(m, M::Reserve { .. })).count(), 1);
}

#[test]
fn only_reports_about_a_drain_are_spread_over_passes() {
    let (mut harness, mut held) = with_replicas_on_one_node(34);
    held.iter_mut().for_each(|copy| copy.run = RunPhase::Starting);
    assert_eq!(reports(&harness.request_lease(N1, 900, held.clone())).len(), 34);
    assert_eq!(reports(&renew(&mut harness, N1, draining(N1), held)).len(), 32);
    assert_eq!(reports(&harness.feed(LeadInput::Tick)).len(), 2);
}

#[test]
fn new_leader_keeps_the_version_of_a_copy_that_was_about_to_move() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.journal.push(LeadRecord::Owed { node, replica: replica(), token });
    let mut harness = Harness::from_journal(harness.journal);
    let copy = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Autonomous) };
    harness.send_report(node, 0, vec![copy]);
    harness.send_report(N2, 0, vec![]);
    harness.feed(LeadInput::Tick);
    let mut offer = harness.offer(1, 2, PartitionPolicy::Fence);
    let M::Offer { replace, .. } = &mut offer else { unreachable!() };
    *replace = ReplacePolicy::Keep;
    harness.lead.mandates.get_mut(&replica()).unwrap().search.unplaceable_reported = true;
    harness.receive(HOME, offer);
    assert_eq!(harness.lead.mandates.get(&replica()).unwrap().spec.generation, 1);
}

#[test]
fn rejected_update_is_tried_again_only_while_the_home_permits_it() {
    for (replace, is_retried) in [(ReplacePolicy::Overlap, true), (ReplacePolicy::Keep, false)] {
        let (mut harness, first) = (Harness::with_nodes(), workloads::Workload::of_app(1));
        first.run(&mut harness);
        let mut sent = first.next_version(ReplacePolicy::Overlap).offer(&mut harness);
        while let Some((node, token)) = find_reserve(&sent) {
            sent = harness.send_closed(node, token, ClosedReason::Rejected("evicted".into()));
        }
        first.next_version(replace).offer(&mut harness);
        let sent = workloads::pass_time(&mut harness, 20_000, &[]);
        assert_eq!(find_reserve(&sent).is_some(), is_retried);
    }
}

#[test]
fn outdated_copy_is_assumed_to_serve_after_its_first_relapse_but_not_in_a_crash_loop() {
    for (relapses, is_stopped) in [(1, false), (2, true)] {
        let mut harness = Harness::with_nodes();
        let first = workloads::Workload::of_app(1).with(|it| it.spec.partition = PartitionPolicy::Fence);
        first.run(&mut harness);
        for _ in 0..relapses {
            first.report(&mut harness, RunPhase::Ready);
            workloads::pass_time(&mut harness, 6_000, &[]);
            first.report(&mut harness, RunPhase::Starting);
        }
        let sent = first.next_version(ReplacePolicy::Overlap).offer(&mut harness);
        assert_eq!(workloads::orders_close(&sent), is_stopped, "{relapses}");
    }
}
