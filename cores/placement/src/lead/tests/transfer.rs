//! Tests of planned moves, called transfers: a copy goes to the planned node or stays where it is. A move's
//! gain is the amount by which it lowers the cluster's total score. A number after a node is its free
//! millicores.

use codeco_protocol::token::Attempt;
use codeco_protocol::workload::ChannelSpec;

use super::*;

const N3: NodeId = MemberId(3);

/// Sets up three nodes, of which `N2` has least room, and a copy that serves on `N1`. Returns the harness and
/// the copy's token.
fn serving(partition: PartitionPolicy) -> (Harness, Token) {
    let mut harness = Harness::with_nodes();
    harness.join_node(N3, 900);
    let (node, token) = harness.place_replica(partition);
    assert_eq!(node, N1);
    harness.receive(N1, ready(token));
    (harness, token)
}

fn ready(token: Token) -> M {
    M::Status { replica: replica(), token, run: RunPhase::Ready, order: ReportOrder::default() }
}

/// Gives the lead a plan with one move, and returns the messages of the next tick.
fn transfer(harness: &mut Harness, token: Token, to: NodeId) -> Result<Vec<(MemberId, M)>, TransferError> {
    harness.lead.transfer(harness.now, vec![Transfer { replica: replica(), token, to, gain: None }])?;
    Ok(harness.feed(LeadInput::Tick))
}

#[test]
fn planned_move_uses_the_planned_node_and_overlaps() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let (node, new) = find_reserve(&transfer(&mut harness, old, N2).unwrap()).expect("begins at once");
    assert_eq!(node, N2, "another node has more room");
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    let closes =
        |sent: &[(MemberId, M)]| any_sent(sent, |m| matches!(m, M::Close { token, .. } if *token == old));
    assert!(!closes(&harness.receive(N2, M::Committed { replica: replica(), token: new })));
    assert!(closes(&harness.receive(N2, ready(new))));
}

#[test]
fn decision_of_a_planned_move_names_the_old_node_and_the_gain() {
    for (gain, expected) in [
        (Some(0.25), "a better place than n1 was planned, which is better for the cluster as a whole"),
        (Some(-0.1), "a better place than n1 was planned, together with other moves"),
        (None, "makes room for others"),
    ] {
        let (mut harness, token) = serving(PartitionPolicy::Autonomous);
        harness
            .lead
            .transfer(harness.now, vec![Transfer { replica: replica(), token, to: N2, gain }])
            .unwrap();
        let mut out = vec![];
        harness.lead.handle(harness.now, LeadInput::Tick, &mut out);
        let causes = out.iter().filter_map(|output| match output {
            LeadOutput::Decided(decision) => Some(decision.cause.as_str()),
            _ => None,
        });
        assert_eq!(causes.collect::<Vec<_>>(), [expected]);
    }
}

#[test]
fn decision_names_a_slow_channel_whichever_end_has_measured_it_first() {
    for (reporter, other) in [(N1, N3), (N3, N1)] {
        let (mut harness, token) = serving(PartitionPolicy::Autonomous);
        let partner = ReplicaId { service: ServiceName::new("t").unwrap(), ..replica() };
        let disk = vec![("disk".to_owned(), "ssd".to_owned())];
        harness.lead.members.get_mut(&N3).unwrap().facts.as_mut().unwrap().labels.clone_from(&disk);
        let mut offer = harness.offer(2, 1, PartitionPolicy::Autonomous);
        if let M::Offer { replica, node_selector, .. } = &mut offer {
            replica.clone_from(&partner);
            *node_selector = disk;
        }
        let (_, partner_token) = find_reserve(&harness.receive(HOME, offer)).unwrap();
        harness.receive(N3, M::Reserved { replica: partner.clone(), token: partner_token });
        harness.receive(N3, M::Committed { replica: partner.clone(), token: partner_token });
        harness.lead.mandates.get_mut(&replica()).unwrap().context.channels = vec![ChannelSpec {
            name: "data".into(),
            from: replica().service,
            to_app: None,
            to: partner.service,
            port: None,
            assured: false,
            bandwidth: None,
            delay_max: Some(Micros::from_millis(20)),
        }];
        for (node, to, millis) in [(reporter, other, 120), (other, reporter, 2)] {
            let facts = harness.lead.members.get_mut(&node).unwrap().facts.as_mut().unwrap();
            facts.round_trips = vec![(to, Micros::from_millis(millis))];
        }
        let plan = vec![Transfer { replica: replica(), token, to: N2, gain: Some(1.0) }];
        harness.lead.transfer(harness.now, plan).unwrap();
        let mut out = vec![];
        harness.lead.handle(harness.now, LeadInput::Tick, &mut out);
        let names_the_channel = |output: &LeadOutput| matches!(output, LeadOutput::Decided(decision) if decision.cause.starts_with("channel data took 60"));
        assert!(out.iter().any(names_the_channel), "{out:?}");
    }
}

#[test]
fn planned_move_continues_from_an_intermediate_node() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let move_to = |to| Transfer { replica: replica(), token: old, to, gain: None };
    harness.lead.transfer(harness.now, vec![move_to(N2), move_to(N3)]).unwrap();
    let (node, new) = find_reserve(&harness.feed(LeadInput::Tick)).unwrap();
    assert_eq!(node, N2);
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    harness.receive(N2, ready(new));
    let mut sent = harness.send_closed(N1, old, ClosedReason::Stopped);
    sent.extend(harness.feed(LeadInput::Tick));
    assert!(matches!(find_reserve(&sent), Some((N3, _))), "{sent:?}");
}

#[test]
fn copy_whose_planned_node_refuses_stays_and_no_other_node_is_asked() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&transfer(&mut harness, old, N2).unwrap()).unwrap();
    let sent = harness.send_closed(N2, new, ClosedReason::NoRoom("cpu".into()));
    assert_eq!(find_reserve(&sent), None, "{sent:?}");
    assert!(
        matches!(harness.stage(), Stage::Held(p) if p.token == old && p.node == N1),
        "{:?}",
        harness.stage()
    );
}

#[test]
fn late_report_of_an_earlier_copy_does_not_disturb_a_move() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&transfer(&mut harness, old, N2).unwrap()).unwrap();
    let earlier = Token { attempt: Attempt(old.attempt.0 - 1), ..old };
    let copy = HeldReplica { brief: brief(earlier), spec: spec(1, PartitionPolicy::Autonomous) };
    let sent = harness.send_report(N3, 900, vec![copy]);
    assert!(!any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == old)), "{sent:?}");
    assert!(matches!(harness.stage(), Stage::Reserving(p) if p.token == new), "{:?}", harness.stage());
}

#[test]
fn planned_moves_of_fence_or_changed_copies_are_skipped() {
    let (mut harness, old) = serving(PartitionPolicy::Fence);
    assert_eq!(find_reserve(&transfer(&mut harness, old, N2).unwrap()), None, "two must never run");
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let other = Token { attempt: Attempt(old.attempt.0 + 1), ..old };
    assert_eq!(
        find_reserve(&transfer(&mut harness, other, N2).unwrap()),
        None,
        "another copy was planned for"
    );
    assert_eq!(find_reserve(&transfer(&mut harness, old, N1).unwrap()), None, "it is there");
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == old));
}

#[test]
fn plan_is_refused_if_too_long_or_not_leading() {
    let (mut harness, token) = serving(PartitionPolicy::Autonomous);
    let transfer = Transfer { replica: replica(), token, to: N2, gain: None };
    let plan = vec![transfer.clone(); TRANSFERS_MAX + 1];
    assert_eq!(harness.lead.transfer(harness.now, plan), Err(TransferError::Length(TRANSFERS_MAX + 1)));
    harness.lead.step_down();
    assert_eq!(harness.lead.transfer(harness.now, vec![transfer]), Err(TransferError::NotLeading));
}

/// The first node reports that it is being drained and still runs the copy.
fn report_draining(harness: &mut Harness, token: Token) -> Vec<(MemberId, M)> {
    harness.nonce += 1;
    let facts = NodeFacts { cordoned: true, draining: true, ..facts(N1, 900) };
    let message = M::LeaseRequest {
        nonce: harness.nonce,
        term_seen: harness.lead.term(),
        incarnation: facts.incarnation,
        facts: Some(facts),
        held: vec![brief(token)],
        order: ReportOrder::default(),
    };
    harness.receive(N1, message)
}

#[test]
fn drained_copy_waits_for_a_plan_then_moves_without_one() {
    let plan_within = Micros::from_secs(1);
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    harness.lead.config.plan_within = plan_within;
    assert_eq!(find_reserve(&report_draining(&mut harness, old)), None);
    assert!(harness.lead.needs_drain_plan(harness.now));
    harness
        .lead
        .evacuate(harness.now, vec![Transfer { replica: replica(), token: old, to: N2, gain: None }])
        .unwrap();
    assert!(!harness.lead.needs_drain_plan(harness.now));
    assert_eq!(find_reserve(&harness.feed(LeadInput::Tick)).map(|(node, _)| node), Some(N2), "as planned");

    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    harness.lead.config.plan_within = plan_within;
    assert_eq!(find_reserve(&report_draining(&mut harness, old)), None);
    harness.now = harness.now + plan_within;
    assert_eq!(
        find_reserve(&harness.feed(LeadInput::Tick)).map(|(node, _)| node),
        Some(N3),
        "where most room is"
    );
}

#[test]
fn copy_whose_successor_never_serves_keeps_its_place() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&transfer(&mut harness, old, N2).unwrap()).unwrap();
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    harness.receive(N2, M::Committed { replica: replica(), token: new });
    let closes = |sent: &[(MemberId, M)], copy_token| {
        any_sent(sent, |m| matches!(m, M::Close { token, .. } if *token == copy_token))
    };
    let mut sent = Vec::new();
    // A move times out after 600 seconds.
    for _ in 0..601 {
        assert!(!closes(&sent, new) && !closes(&sent, old));
        harness.now = harness.now + Micros::from_secs(1);
        sent = harness.request_lease(N1, 900, vec![brief(old)]);
        sent.extend(harness.request_lease(N2, 800, vec![HeldBrief { run: RunPhase::Waiting, ..brief(new) }]));
        sent.extend(harness.request_lease(N3, 900, vec![]));
        if closes(&sent, new) {
            break;
        }
    }
    assert!(closes(&sent, new), "after ten minutes");
    assert_eq!(
        find_reserve(&harness.send_closed(N2, new, ClosedReason::Stopped)),
        None,
        "no other node is asked"
    );
    assert!(matches!(harness.stage(), Stage::Held(p) if p.token == old), "{:?}", harness.stage());
}

#[test]
fn copy_whose_node_is_lost_while_it_moves_goes_anywhere_if_the_planned_node_refuses() {
    let (mut harness, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = find_reserve(&transfer(&mut harness, old, N2).unwrap()).unwrap();
    harness.receive(N2, M::Reserved { replica: replica(), token: new });
    // `N1` is silent for four seconds, and is waited out.
    for _ in 0..8 {
        harness.now = harness.now + Micros::from_millis(500);
        harness.request_lease(N2, 800, vec![]);
        harness.request_lease(N3, 900, vec![]);
    }
    let sent = harness.send_closed(N2, new, ClosedReason::Expired);
    assert_eq!(find_reserve(&sent).map(|(node, _)| node), Some(N3), "{sent:?}");
}

#[test]
fn at_most_eight_planned_moves_go_to_one_node_at_a_time() {
    let mut harness = Harness::new();
    harness.join_node(N1, 1_000);
    let plan_move = |number| {
        let replica = ReplicaId { service: ServiceName::new(format!("s{number}")).unwrap(), ..replica() };
        let (_, token) = harness.place_ready(&replica);
        Transfer { replica, token, to: if number < 9 { N2 } else { N3 }, gain: None }
    };
    let plan = (0..10).map(plan_move).collect();
    harness.join_node(N2, 1_000);
    harness.join_node(N3, 1_000);
    harness.lead.transfer(harness.now, plan).unwrap();
    let sent = harness.feed(LeadInput::Tick);
    let reservations =
        |node| sent.iter().filter(|(to, m)| *to == node && matches!(m, M::Reserve { .. })).count();
    assert_eq!([N2, N3].map(reservations), [8, 1]);
    assert!(!harness.lead.transfers.is_idle(), "the ninth move waits");
}
