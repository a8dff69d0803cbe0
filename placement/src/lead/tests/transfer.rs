//! Tests of planned moves: a copy goes to the planned node or stays where it is.

use codeco_protocol::token::Attempt;

use super::*;

const N3: NodeId = MemberId(3);

/// Three nodes, of which the second has least room, and a copy that serves on the first.
fn serving(partition: PartitionPolicy) -> (Harness, Token) {
    let mut play = Harness::with_nodes();
    play.joins(N3, 900);
    let (node, token) = play.placed(partition);
    assert_eq!(node, N1);
    play.receive(N1, ready(token));
    (play, token)
}

fn ready(token: Token) -> M {
    M::Status { replica: replica(), token, run: RunPhase::Ready, order: ReportOrder::default() }
}

fn transfer(play: &mut Harness, token: Token, to: NodeId) -> Result<Vec<(MemberId, M)>, TransferError> {
    play.lead.transfer(play.now, vec![Transfer { replica: replica(), token, to, gain: None }])?;
    Ok(play.feed(LeadInput::Tick))
}

#[test]
fn planned_copy_goes_where_it_was_planned_and_the_old_one_serves_until_it_is_ready() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let (node, new) = reserve(&transfer(&mut play, old, N2).unwrap()).expect("begins at once");
    assert_eq!(node, N2, "another node has more room");
    play.receive(N2, M::Reserved { replica: replica(), token: new });
    let closes = |sent: &[(MemberId, M)]| any(sent, |m| matches!(m, M::Close { token, .. } if *token == old));
    assert!(!closes(&play.receive(N2, M::Committed { replica: replica(), token: new })));
    assert!(closes(&play.receive(N2, ready(new))));
}

#[test]
fn decision_of_a_planned_move_names_what_it_leaves_and_what_that_gains() {
    for (gain, told) in [
        (Some(0.25), "a better place than n1 was planned, which lowers the total of the cluster by 0.2500"),
        (Some(-0.1), "a better place than n1 was planned, together with other moves"),
        (None, "makes room for others"),
    ] {
        let (mut play, token) = serving(PartitionPolicy::Autonomous);
        play.lead.transfer(play.now, vec![Transfer { replica: replica(), token, to: N2, gain }]).unwrap();
        let mut out = vec![];
        play.lead.handle(play.now, LeadInput::Tick, &mut out);
        let causes = out.iter().filter_map(|output| match output {
            LeadOutput::Decided(decision) => Some(decision.cause.as_str()),
            _ => None,
        });
        assert_eq!(causes.collect::<Vec<_>>(), [told]);
    }
}

#[test]
fn replica_that_parks_on_its_way_goes_on_to_its_goal() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let goes = |to| Transfer { replica: replica(), token: old, to, gain: None };
    play.lead.transfer(play.now, vec![goes(N2), goes(N3)]).unwrap();
    let (node, new) = reserve(&play.feed(LeadInput::Tick)).unwrap();
    assert_eq!(node, N2);
    play.receive(N2, M::Reserved { replica: replica(), token: new });
    play.receive(N2, M::Committed { replica: replica(), token: new });
    play.receive(N2, ready(new));
    let mut sent = play.closed(N1, old, ClosedReason::Stopped);
    sent.extend(play.feed(LeadInput::Tick));
    assert!(matches!(reserve(&sent), Some((N3, _))), "{sent:?}");
}

#[test]
fn copy_whose_planned_node_refuses_stays_and_no_other_node_is_asked() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = reserve(&transfer(&mut play, old, N2).unwrap()).unwrap();
    let sent = play.closed(N2, new, ClosedReason::NoRoom("cpu".into()));
    assert_eq!(reserve(&sent), None, "{sent:?}");
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == old && p.node == N1), "{:?}", play.stage());
}

#[test]
fn copy_that_moves_is_not_replaced_by_an_earlier_one_that_a_late_report_names() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = reserve(&transfer(&mut play, old, N2).unwrap()).unwrap();
    let earlier = Token { attempt: Attempt(old.attempt.0 - 1), ..old };
    let copy = HeldReplica { brief: brief(earlier), spec: spec(1, PartitionPolicy::Autonomous) };
    let sent = play.reports(N3, 900, vec![copy]);
    assert!(!any(&sent, |m| matches!(m, M::Close { token, .. } if *token == old)), "{sent:?}");
    assert!(matches!(play.stage(), Stage::Reserving(p) if p.token == new), "{:?}", play.stage());
}

#[test]
fn what_may_run_once_only_and_what_has_changed_since_are_left_alone() {
    let (mut play, old) = serving(PartitionPolicy::Fence);
    assert_eq!(reserve(&transfer(&mut play, old, N2).unwrap()), None, "two must never run");
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let other = Token { attempt: Attempt(old.attempt.0 + 1), ..old };
    assert_eq!(reserve(&transfer(&mut play, other, N2).unwrap()), None, "another copy was planned for");
    assert_eq!(reserve(&transfer(&mut play, old, N1).unwrap()), None, "it is there");
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == old));
}

#[test]
fn plan_that_is_too_long_or_comes_to_no_lead_is_refused() {
    let (mut play, token) = serving(PartitionPolicy::Autonomous);
    let transfer = Transfer { replica: replica(), token, to: N2, gain: None };
    let plan = vec![transfer.clone(); TRANSFERS_MAX + 1];
    assert_eq!(play.lead.transfer(play.now, plan), Err(TransferError::Length(TRANSFERS_MAX + 1)));
    play.lead.step_down();
    assert_eq!(play.lead.transfer(play.now, vec![transfer]), Err(TransferError::NotLeading));
}

/// The first node reports that it is being drained and still runs the copy.
fn drains(play: &mut Harness, token: Token) -> Vec<(MemberId, M)> {
    play.nonce += 1;
    let facts = NodeFacts { cordoned: true, draining: true, ..facts(N1, 900) };
    let message = M::LeaseRequest {
        nonce: play.nonce,
        term_seen: play.lead.term(),
        incarnation: facts.incarnation,
        facts: Some(facts),
        held: vec![brief(token)],
        order: ReportOrder::default(),
    };
    play.receive(N1, message)
}

#[test]
fn what_runs_on_a_drained_node_waits_for_a_plan_and_without_one_finds_a_place_of_its_own() {
    let plan_within = Micros::from_secs(1);
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    play.lead.config.plan_within = plan_within;
    assert_eq!(reserve(&drains(&mut play, old)), None);
    assert!(play.lead.needs_drain_plan(play.now));
    play.lead
        .evacuate(play.now, vec![Transfer { replica: replica(), token: old, to: N2, gain: None }])
        .unwrap();
    assert!(!play.lead.needs_drain_plan(play.now));
    assert_eq!(reserve(&play.feed(LeadInput::Tick)).map(|(node, _)| node), Some(N2), "as planned");

    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    play.lead.config.plan_within = plan_within;
    assert_eq!(reserve(&drains(&mut play, old)), None);
    play.now = play.now + plan_within;
    assert_eq!(reserve(&play.feed(LeadInput::Tick)).map(|(node, _)| node), Some(N3), "where most room is");
}

#[test]
fn copy_whose_successor_never_serves_keeps_its_place() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = reserve(&transfer(&mut play, old, N2).unwrap()).unwrap();
    play.receive(N2, M::Reserved { replica: replica(), token: new });
    play.receive(N2, M::Committed { replica: replica(), token: new });
    let closes =
        |sent: &[(MemberId, M)], which| any(sent, |m| matches!(m, M::Close { token, .. } if *token == which));
    let mut sent = Vec::new();
    for _ in 0..601 {
        assert!(!closes(&sent, new) && !closes(&sent, old));
        play.now = play.now + Micros::from_secs(1);
        sent = play.request_lease(N1, 900, vec![brief(old)]);
        sent.extend(play.request_lease(N2, 800, vec![HeldBrief { run: RunPhase::Waiting, ..brief(new) }]));
        sent.extend(play.request_lease(N3, 900, vec![]));
        if closes(&sent, new) {
            break;
        }
    }
    assert!(closes(&sent, new), "after ten minutes");
    assert_eq!(reserve(&play.closed(N2, new, ClosedReason::Stopped)), None, "no other node is asked");
    assert!(matches!(play.stage(), Stage::Held(p) if p.token == old), "{:?}", play.stage());
}

#[test]
fn copy_whose_node_is_lost_while_it_moves_goes_anywhere_if_the_planned_node_refuses() {
    let (mut play, old) = serving(PartitionPolicy::Autonomous);
    let (_, new) = reserve(&transfer(&mut play, old, N2).unwrap()).unwrap();
    play.receive(N2, M::Reserved { replica: replica(), token: new });
    for _ in 0..8 {
        play.now = play.now + Micros::from_millis(500);
        play.request_lease(N2, 800, vec![]);
        play.request_lease(N3, 900, vec![]);
    }
    let sent = play.closed(N2, new, ClosedReason::Expired);
    assert_eq!(reserve(&sent).map(|(node, _)| node), Some(N3), "{sent:?}");
}
