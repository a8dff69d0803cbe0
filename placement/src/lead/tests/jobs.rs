//! Tests of jobs, and of the version that a copy runs after the loss of its node.

use codeco_protocol::units::WallTime;
use codeco_protocol::workload::ContainerSpec;

use super::*;

fn job(play: &Harness, generation: u64, schedule: Option<&str>) -> M {
    let mut offer = play.offer(1, generation, PartitionPolicy::Autonomous);
    if let M::Offer { spec, .. } = &mut offer {
        spec.restart = RestartPolicy::OnFailure;
        spec.containers.push(ContainerSpec {
            name: "c".into(),
            image: String::new(),
            command: vec![],
            args: vec![],
            env: schedule.map(|text| ("CODECO_SCHEDULE".to_owned(), text.to_owned())).into_iter().collect(),
            working_dir: None,
            requests: size(100),
        });
    }
    offer
}

fn finishes(play: &mut Harness, (node, token): (NodeId, Token)) {
    play.receive(node, M::Reserved { replica: replica(), token });
    play.receive(node, M::Committed { replica: replica(), token });
    play.receive(
        node,
        M::Status { replica: replica(), token, run: RunPhase::Finished, order: ReportOrder::default() },
    );
}

#[test]
fn finished_job_is_placed_by_no_lead_after_its_node_is_lost_until_it_is_changed() {
    let mut play = Harness::with_nodes();
    let first = reserve(&play.receive(HOME, job(&play, 1, None))).unwrap();
    finishes(&mut play, first);
    assert_eq!(reserve(&play.advance(Micros::from_secs(30), N2, &[])), None);
    let mut play = Harness::from_journal(play.lead.snapshot());
    play.reports(N2, 800, vec![]);
    let sent = play.advance(Micros::from_secs(30), N2, &[]);
    assert!(
        reserve(&sent).is_none() && any(&sent, |m| matches!(m, M::Accepted { run: RunPhase::Finished, .. })),
        "{sent:?}"
    );
    assert_eq!(reserve(&play.receive(HOME, job(&play, 2, None))).unwrap().0, N2);
}

#[test]
fn scheduled_job_runs_at_its_times_and_once_for_all_that_it_has_missed() {
    let mut play = Harness::with_nodes();
    let minute = |play: &mut Harness, minute: u64| play.feed(LeadInput::Clock(WallTime(minute * 60_000)));
    minute(&mut play, 61);
    assert_eq!(reserve(&play.receive(HOME, job(&play, 1, Some("@hourly")))), None);
    assert_eq!(reserve(&minute(&mut play, 119)), None);
    let (node, token) = reserve(&minute(&mut play, 120)).unwrap();
    finishes(&mut play, (node, token));
    assert!(!any(&minute(&mut play, 179), |m| matches!(m, M::Close { .. })), "it is kept for its log");
    assert!(any(&minute(&mut play, 610), |m| matches!(m, M::Close { .. })));
    let next = reserve(&play.closed(node, token, ClosedReason::Stopped)).unwrap();
    finishes(&mut play, next);
    assert!(!any(&minute(&mut play, 611), |m| matches!(m, M::Close { .. } | M::Reserve { .. })));
}

#[test]
fn copy_that_stands_in_for_a_lost_one_keeps_its_version_until_the_home_allows_the_change() {
    let mut play = Harness::with_nodes();
    let (node, token) = play.placed(PartitionPolicy::Autonomous);
    play.closed(node, token, ClosedReason::Stopped);
    let mut newer = play.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { replace, .. } = &mut newer {
        *replace = ReplacePolicy::Keep;
    }
    play.receive(HOME, newer);
    let p = play.stage().placement().unwrap();
    let sent = play.receive(p.node, M::Reserved { replica: replica(), token: p.token });
    assert!(any(&sent, |m| matches!(m, M::Commit { spec, .. } if spec.generation == 1)), "{sent:?}");
}
