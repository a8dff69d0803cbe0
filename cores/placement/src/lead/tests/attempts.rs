//! Tests of placement attempts: reserving, committing and closing, across losses, recalls and new leads.

use super::*;

#[test]
fn lead_offered_a_replica_reserves_commits_and_accepts() {
    let mut harness = Harness::with_nodes();
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    let (node, token) = find_reserve(&sent).expect("asks the emptier node");
    assert_eq!(node, N1);
    let sent = harness.receive(N1, M::Reserved { replica: replica(), token });
    assert!(matches!(&sent[..], [(N1, M::Commit { token: t, .. })] if *t == token), "{sent:?}");
    let sent = harness.receive(N1, M::Committed { replica: replica(), token });
    assert!(matches!(&sent[..], [(HOME, M::Accepted { token: t, generation: 1, .. })] if *t == token));
    assert!(harness.receive(N1, M::Committed { replica: replica(), token }).is_empty(), "reported only once");
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Accepted { .. })]), "and again when asked: {sent:?}");
}

#[test]
fn lead_and_planner_use_the_same_score_scale() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let planner_totals = crate::ranking::score_scale::ClusterTotals::from(&harness.lead.survey(harness.now));
    assert_eq!(harness.lead.score_scale(std::iter::empty()), planner_totals.score_scale());
}

#[test]
fn lead_refused_by_one_node_asks_the_next_and_declines_after_the_last() {
    let mut harness = Harness::with_nodes();
    let (_, first) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    let (node, second) =
        find_reserve(&harness.send_closed(N1, first, ClosedReason::NoRoom("cpu".into()))).expect("next");
    assert_eq!(node, N2);
    assert!(second > first, "under a newer token");
    let sent = harness.send_closed(N2, second, ClosedReason::NoRoom("cpu".into()));
    assert!(matches!(&sent[..], [(HOME, M::Declined { mandate: MandateId(1), .. })]), "{sent:?}");
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Returned { .. })]), "that mandate is gone: {sent:?}");
}

#[test]
fn lead_asks_no_other_node_while_a_commit_is_unanswered() {
    let mut harness = Harness::with_nodes();
    let (_, token) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    harness.receive(N1, M::Reserved { replica: replica(), token });
    let sent = harness.advance(Micros::from_millis(2_500), N2, &[]);
    assert_eq!(find_reserve(&sent), None, "the commit may have arrived");
    assert!(any_sent(&sent, |m| matches!(m, M::Commit { token: t, .. } if *t == token)), "it is repeated");
    assert!(matches!(harness.stage(), Stage::Committing(_)));
}

#[test]
fn lost_nodes_copy_is_waited_out_then_replaced_and_revoked_on_return() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Fence);
    // `N1` falls silent. Its lease is waited out after between three and four seconds.
    assert_eq!(
        find_reserve(&harness.advance(Micros::from_millis(3_000), N2, &[])),
        None,
        "the lease may still hold"
    );
    let (node, new) = find_reserve(&harness.advance(Micros::from_secs(1), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    let sent = harness.request_lease(N1, 900, vec![brief(old)]);
    let revoke = sent.iter().find_map(|(_, m)| match m {
        M::LeaseGrant { revoke, .. } => Some(revoke.clone()),
        _ => None,
    });
    assert_eq!(revoke, Some(vec![(replica(), old)]), "{sent:?}");
    // A copy is owed while the lead waits for its node to confirm closing it.
    assert!(harness.lead.owed.contains_key(&N1), "owed until the node says so");
    harness.send_closed(N1, old, ClosedReason::Stopped);
    assert!(harness.lead.owed.is_empty());
}

#[test]
fn abandoned_reservation_is_revoked_with_the_next_lease() {
    let mut harness = Harness::with_nodes();
    let (_, old) = find_reserve(&harness.send_offer(1, 1, PartitionPolicy::Fence)).unwrap();
    harness.receive(N1, M::Reserved { replica: replica(), token: old });
    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    // The Commit has still not arrived. If the reservation were kept, it would start under the lease granted
    // now.
    let sent = harness.request_lease(N1, 900, vec![HeldBrief { phase: HeldPhase::Reserved, ..brief(old) }]);
    let revokes = |m: &M| matches!(m, M::LeaseGrant { revoke, .. } if *revoke == [(replica(), old)]);
    assert!(any_sent(&sent, revokes), "{sent:?}");
}

#[test]
fn lead_keeps_an_old_autonomous_copy_until_the_new_one_is_ready() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&harness.advance(Micros::from_secs(4), N2, &[])).expect("waited out");
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    let revokes = |sent: &[(MemberId, M)]| {
        any_sent(sent, |m| matches!(m, M::LeaseGrant { revoke, .. } if !revoke.is_empty()))
    };
    assert!(!revokes(&harness.request_lease(N1, 900, vec![brief(old)])), "one copy must always serve");
    harness.receive(
        N2,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    assert!(revokes(&harness.request_lease(N1, 900, vec![brief(old)])));
}

#[test]
fn held_back_orders_become_obsolete_when_the_state_changes() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let reserved = harness.advance(Micros::from_secs(4), N2, &[]);
    let (_, new) = find_reserve(&reserved).expect("waited out");
    let committed = harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    harness.receive(
        N2,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let lease_answer = harness.request_lease(N1, 900, vec![brief(old)]);
    let order = |sent: &[(MemberId, M)], wanted: fn(&M) -> bool| {
        sent.iter().map(|(_, message)| message.clone()).find(wanted).expect("an order")
    };
    let grant = order(&lease_answer, |m| matches!(m, M::LeaseGrant { .. }));
    let commit = order(&committed, |m| matches!(m, M::Commit { .. }));
    assert!(
        harness.lead.is_order_current(harness.now, &grant)
            && harness.lead.is_order_current(harness.now, &commit)
    );
    assert!(
        !harness.lead.is_order_current(harness.now, &order(&reserved, |m| matches!(m, M::Reserve { .. }))),
        "the reservation is already committed"
    );
    // The node of the new copy is lost: the old one may be the last that runs.
    harness.advance(Micros::from_secs(5), N1, &[brief(old)]);
    assert!(!harness.lead.is_order_current(harness.now, &grant), "{:?}", harness.stage());
    assert!(!harness.lead.is_order_current(harness.now, &commit), "{:?}", harness.stage());
}

#[test]
fn recalled_mandate_is_returned_after_its_copy_is_closed() {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    let sent = harness.send_recall(1);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token: t, .. } if *t == token)), "{sent:?}");
    assert!(!any_sent(&sent, |m| matches!(m, M::Returned { .. })), "it may still run");
    let sent = harness.send_closed(N1, token, ClosedReason::Stopped);
    assert!(matches!(sent[..], [(HOME, M::Returned { mandate: MandateId(1), .. })]), "{sent:?}");
    assert!(matches!(harness.send_recall(1)[..], [(HOME, M::Returned { .. })]), "and says so again");
}

#[test]
fn recall_that_overtakes_its_offer_is_final() {
    let mut harness = Harness::with_nodes();
    assert!(matches!(harness.send_recall(1)[..], [(HOME, M::Returned { .. })]));
    let sent = harness.send_offer(1, 1, PartitionPolicy::Fence);
    assert!(matches!(sent[..], [(HOME, M::Returned { .. })]), "the late offer places nothing: {sent:?}");
}

#[test]
fn fence_update_stops_the_old_copy_before_placing_the_new_one() {
    let mut harness = Harness::with_nodes();
    let (_, old) = harness.place_replica(PartitionPolicy::Fence);
    let sent = harness.send_offer(1, 2, PartitionPolicy::Fence);
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == old)), "{sent:?}");
    assert_eq!(find_reserve(&sent), None);
    assert!(find_reserve(&harness.send_closed(N1, old, ClosedReason::Stopped)).is_some());
}

#[test]
fn autonomous_update_closes_the_old_copy_once_the_new_one_is_ready() {
    let mut harness = Harness::with_nodes();
    let (node, old) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.receive(
        node,
        M::Status { replica: replica(), token: old, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let sent = harness.send_offer(1, 2, PartitionPolicy::Autonomous);
    let (other, new) = find_reserve(&sent).expect("another copy is placed at once");
    assert_ne!(other, node, "beside the old one");
    let closes =
        |sent: &[(MemberId, M)]| any_sent(sent, |m| matches!(m, M::Close { token, .. } if *token == old));
    let mut sent = harness.receive(other, M::Reserved { replica: replica(), token: new });
    sent.extend(harness.receive(other, M::Committed { replica: replica(), token: new }));
    sent.extend(harness.request_lease(node, 900, vec![brief(old)]));
    assert!(!closes(&sent), "the new one is not ready: {sent:?}");
    let sent = harness.receive(
        other,
        M::Status { replica: replica(), token: new, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    assert!(closes(&sent), "{sent:?}");
    harness.send_closed(node, old, ClosedReason::Stopped);
    let afterwards = harness.request_lease(node, 1_000, vec![]);
    assert!(!closes(&afterwards) && find_reserve(&afterwards).is_none(), "{afterwards:?}");
}

#[test]
fn permission_for_another_copy_does_not_stop_the_current_one() {
    let mut harness = Harness::with_nodes();
    let (node, old) = harness.place_replica(PartitionPolicy::Fence);
    harness.receive(
        node,
        M::Status { replica: replica(), token: old, run: RunPhase::Ready, order: ReportOrder::default() },
    );
    let M::Offer { term, epoch, mandate, replica, node_selector, context, .. } =
        harness.offer(1, 2, PartitionPolicy::Fence)
    else {
        unreachable!()
    };
    let spec = spec(2, PartitionPolicy::Fence);
    // The permission is for a copy that is long gone.
    let (replace, replaces) = (ReplacePolicy::StopFirst, Some(Token::default()));
    let rules = Default::default();
    let late =
        M::Offer { term, epoch, mandate, replica, spec, node_selector, context, replace, replaces, rules };
    let sent = harness.receive(HOME, late);
    assert!(
        matches!(&sent[..], [(HOME, M::Accepted { generation: 1, run: RunPhase::Ready, token, .. })] if *token == old),
        "{sent:?}"
    );
}

#[test]
fn restarted_lead_adopts_running_copies_and_answers_after_all_reports() {
    let mut harness = Harness::with_nodes();
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    let mut harness = Harness::from_journal(harness.journal);
    assert!(harness.lead.term() > token.term);
    assert!(
        harness.send_offer(1, 1, PartitionPolicy::Fence).iter().all(|(_, m)| matches!(m, M::Fence { .. }))
    );
    harness.send_report(N2, 800, vec![]);
    assert!(!harness.lead.is_ready(), "the other has not been heard");
    let held = HeldReplica { brief: brief(token), spec: spec(1, PartitionPolicy::Fence) };
    let sent = harness.send_report(N1, 900, vec![held]);
    assert!(harness.lead.is_ready());
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == token && p.node == N1));
    assert!(any_sent(&sent, |m| matches!(m, M::Accepted { .. })), "{sent:?}");
    assert_eq!(find_reserve(&sent), None, "nothing is placed twice");
}

#[test]
fn lead_after_a_restart_waits_out_a_silent_node_before_it_places_again() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    let mut harness = Harness::from_journal(harness.journal);
    harness.send_report(N2, 800, vec![]);
    assert_eq!(find_reserve(&harness.advance(Micros::from_millis(3_000), N2, &[])), None);
    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(1), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
}

#[test]
fn lead_starts_a_term_above_a_reported_higher_one() {
    let mut harness = Harness::with_nodes();
    let highest = Term { number: 40, owner: N2 };
    harness.receive(N1, M::Stale { highest });
    assert!(harness.lead.term() > highest);
    assert!(!harness.lead.is_ready(), "all nodes must report again");
}

#[test]
fn offer_for_another_term_is_answered_with_the_current_term() {
    let mut harness = Harness::with_nodes();
    let term = harness.lead.term();
    harness.receive(N1, M::Stale { highest: term.next_for(N2) });
    harness.send_report(N1, 1_000, vec![]);
    harness.send_report(N2, 800, vec![]);
    let context = AppContext {
        uid: AppUid(1),
        namespace: Namespace::new("default").unwrap(),
        name: AppName::new("a").unwrap(),
        profile: Profile::Balanced,
        channels: vec![],
        demands: Default::default(),
    };
    let (spec, mandate) = (spec(1, PartitionPolicy::Fence), MandateId(1));
    let offer = M::Offer {
        term,
        epoch: EPOCH,
        mandate,
        replica: replica(),
        spec,
        node_selector: vec![],
        context,
        replace: ReplacePolicy::Keep,
        replaces: None,
        rules: Default::default(),
    };
    let sent = harness.receive(HOME, offer);
    assert!(matches!(sent[..], [(HOME, M::LeadIs { term: t, .. })] if t == harness.lead.term()), "{sent:?}");
}

#[test]
fn late_report_of_another_incarnation_does_not_end_a_current_copy() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    let earlier_incarnation = NodeFacts { incarnation: Incarnation(99), ..facts(node, 1_000) };
    let sent = harness.receive(
        node,
        M::Report {
            term: harness.lead.term(),
            facts: earlier_incarnation,
            held: vec![],
            order: ReportOrder::default(),
        },
    );
    assert_eq!(find_reserve(&sent), None, "the report was overtaken; the copy still runs");
    assert!(harness.stage().may_run(), "{:?}", harness.stage());
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
}

#[test]
fn late_report_of_a_nodes_earlier_life_leaves_no_stale_facts() {
    let mut harness = Harness::with_nodes();
    let term = harness.lead.term();
    let report = |life, free| M::Report {
        term,
        facts: facts(N1, free),
        held: vec![],
        order: ReportOrder { life, number: 1 },
    };
    let request_without_facts = |number| M::LeaseRequest {
        nonce: number,
        term_seen: term,
        incarnation: facts(N1, 0).incarnation,
        facts: None,
        held: vec![],
        order: ReportOrder { life: 8, number },
    };
    harness.receive(N1, report(8, 1_000));
    harness.receive(N1, report(7, 0));
    let sent = harness.receive(N1, request_without_facts(2));
    assert!(matches!(sent[..], [(N1, M::Fence { .. })]), "a report is requested: {sent:?}");
    harness.receive(N1, report(8, 1_000));
    assert!(any_sent(&harness.receive(N1, request_without_facts(3)), |m| matches!(m, M::LeaseGrant { .. })));
}

#[test]
fn lead_ignores_run_phases_from_overtaken_messages() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    let nth = |number| ReportOrder { life: 7, number };
    let status = |run, order| M::Status { replica: replica(), token, run, order };
    harness.receive(node, status(RunPhase::Ready, nth(3)));
    harness.receive(node, status(RunPhase::Starting, nth(2)));
    let run = |harness: &Harness| harness.lead.mandates().map(|(_, m)| m.placed.run).next();
    assert_eq!(run(&harness), Some(RunPhase::Ready), "the other was overtaken");
    let brief = HeldBrief { replica: replica(), token, phase: HeldPhase::Committed, run: RunPhase::Starting };
    let request = |order| M::LeaseRequest {
        nonce: 99,
        term_seen: harness.lead.term(),
        incarnation: facts(node, 900).incarnation,
        facts: Some(facts(node, 900)),
        held: vec![brief.clone()],
        order,
    };
    let (before, after) = (request(nth(1)), request(nth(4)));
    harness.receive(node, before);
    assert_eq!(run(&harness), Some(RunPhase::Ready), "so was this");
    harness.receive(node, after);
    assert_eq!(run(&harness), Some(RunPhase::Starting), "but not this");
    harness.receive(node, status(RunPhase::Ready, ReportOrder { life: 8, number: 1 }));
    assert_eq!(run(&harness), Some(RunPhase::Ready), "a new life counts afresh");
}

#[test]
fn lead_forgets_a_silent_node_only_if_waited_out_or_forced() {
    let mut harness = Harness::with_nodes();
    harness.place_replica(PartitionPolicy::Fence);
    // The last argument is `forced`.
    assert!(matches!(forget_node(&mut harness, N1, false), Err(ForgetError::StillAlive(_))));
    assert!(
        matches!(forget_node(&mut harness, N1, true), Err(ForgetError::StillAlive(_))),
        "force does not kill"
    );
    assert_eq!(forget_node(&mut harness, LEAD, true), Err(ForgetError::Itself));
    harness.advance(Micros::from_millis(2_500), N2, &[]);
    let before = harness.journal.len();
    assert_eq!(forget_node(&mut harness, N1, false), Err(ForgetError::NotWaitedOut));
    assert_eq!(harness.journal.len(), before);

    let mut forced = Harness::from_journal(harness.journal.clone());
    forced.join_node(N2, 800);
    forced.now = forced.now + Micros::from_millis(2_500);
    assert_eq!(forget_node(&mut forced, N1, true), Ok(()));

    let (node, _) = find_reserve(&harness.advance(Micros::from_secs(2), N2, &[])).expect("waited out");
    assert_eq!(node, N2);
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()));
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()), "forgetting is idempotent");
    assert!(harness.lead.owed.is_empty() && harness.lead.members().all(|(node, _)| node != N1));
    // The node stays forgotten for a lead recovered from the journal or from its snapshot.
    let again = Harness::from_journal(harness.journal.clone());
    assert!(again.lead.members().all(|(node, _)| node != N1));
    let compacted = Lead::recover(config(), &harness.lead.snapshot());
    assert!(compacted.members().all(|(node, _)| node != N1));
}

#[test]
fn new_lead_does_not_wait_for_a_forgotten_node() {
    let mut harness = Harness::with_nodes();
    harness.advance(Micros::from_secs(5), N2, &[]);
    assert_eq!(forget_node(&mut harness, N1, false), Ok(()));
    let mut next = Harness::from_journal(harness.journal.clone());
    next.join_node(N2, 800);
    assert!(next.lead.is_ready(), "all enrolled nodes have reported");
}

#[test]
fn recall_by_another_member_does_not_affect_the_homes_mandate() {
    let mut harness = Harness::with_nodes();
    let stranger = MemberId(0xbad);
    let forged_recall = M::Recall {
        epoch: Epoch { number: u64::MAX, owner: stranger },
        mandate: MandateId(u64::MAX),
        replica: replica(),
    };
    harness.receive(stranger, forged_recall.clone());
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    harness.receive(stranger, forged_recall);
    assert_eq!(harness.stage().placement().map(|p| p.token), Some(token));
    harness.send_recall(2);
    assert_eq!(
        harness.stage().placement().map(|p| p.token),
        Some(token),
        "a recall of another mandate stops nothing"
    );
}

#[test]
fn copy_that_stopped_first_on_a_full_node_leaves_its_room_to_its_successor_at_once() {
    let mut harness = Harness::new();
    harness.join_node(N1, 100);
    let (_, token) = harness.place_replica(PartitionPolicy::Fence);
    harness.request_lease(N1, 0, vec![brief(token)]);
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    let closed = M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(100) };
    assert!(find_reserve(&harness.receive(N1, closed)).is_some());
}
