//! Tests of jobs, and of the version that a copy runs after the loss of its node. The number in `job_offer`
//! is the generation.

use codeco_protocol::run::RunProgress;
use codeco_protocol::sources::{Need, Needs};
use codeco_protocol::units::WallTime;

use super::*;
use crate::presence::{Presence, REST_INTERVAL, Seen};

/// Builds the offer of a job, with an optional schedule.
fn job_offer(harness: &Harness, generation: u64, schedule: Option<&str>) -> M {
    let mut offer = harness.offer(1, generation, PartitionPolicy::Autonomous);
    if let M::Offer { spec, .. } = &mut offer {
        spec.restart = RestartPolicy::OnFailure;
        spec.settings_mut().schedule = schedule.map(|text| text.parse().unwrap());
    }
    offer
}

/// Commits the reserved copy, and reports it as finished.
fn run_to_finish(harness: &mut Harness, (node, token): (NodeId, Token)) {
    harness.receive(node, M::Reserved { replica: replica(), token });
    harness.receive(node, M::Committed { replica: replica(), token });
    harness.receive(
        node,
        M::Status { replica: replica(), token, run: RunPhase::Finished, order: ReportOrder::default() },
    );
}

#[test]
fn finished_job_survives_node_loss_and_reruns_only_when_changed() {
    let mut harness = Harness::with_nodes();
    let first = find_reserve(&harness.receive(HOME, job_offer(&harness, 1, None))).unwrap();
    run_to_finish(&mut harness, first);
    // `N1`, on which the job ran, falls silent and is lost.
    assert_eq!(find_reserve(&harness.advance(Micros::from_secs(30), N2, &[])), None);
    let mut harness = Harness::from_journal(harness.lead.snapshot());
    harness.send_report(N2, 800, vec![]);
    let sent = harness.advance(Micros::from_secs(30), N2, &[]);
    assert!(
        find_reserve(&sent).is_none()
            && any_sent(&sent, |m| matches!(m, M::Accepted { run: RunPhase::Finished, .. })),
        "{sent:?}"
    );
    assert_eq!(find_reserve(&harness.receive(HOME, job_offer(&harness, 2, None))).unwrap().0, N2);
}

#[test]
fn adopter_that_repeats_a_returned_assignment_learns_of_its_run_only_if_the_source_is_the_same() {
    for (source, has_run) in [("1", true), ("2", false)] {
        let for_source = |id: &str| {
            workloads::Workload::of_app(1).with(|it| {
                it.spec.restart = RestartPolicy::OnFailure;
                it.context.demands.adopt_after = Some(Micros::from_secs(60));
                let need =
                    Need { class: "meter".into(), id: Some(id.into()), preferred: true, ..Need::default() };
                it.spec.extensions.set(&Needs { list: vec![need] }).unwrap();
            })
        };
        let mut harness = Harness::with_nodes();
        let (node, token) = find_reserve(&for_source("1").offer(&mut harness)).unwrap();
        run_to_finish(&mut harness, (node, token));
        for_source("1").recall(&mut harness);
        harness.send_closed(node, token, ClosedReason::Stopped);

        let adopted =
            for_source(source).with(|it| it.epoch = Epoch { number: EPOCH.number + 1, owner: MemberId(8) });
        let [(_, returned)] = adopted.offer(&mut harness).try_into().unwrap();
        assert_eq!(returned.into_parts().1.get::<RunProgress>().unwrap().is_some(), has_run);
    }
}

#[test]
fn scheduled_job_runs_on_time_and_makes_up_missed_runs_once() {
    let mut harness = Harness::with_nodes();
    // Sets the wall clock to the given minute.
    let set_minute =
        |harness: &mut Harness, minute: u64| harness.feed(LeadInput::Clock(WallTime(minute * 60_000)));
    set_minute(&mut harness, 61);
    // The hourly job is first due at minute 120.
    assert_eq!(find_reserve(&harness.receive(HOME, job_offer(&harness, 1, Some("@hourly")))), None);
    assert_eq!(find_reserve(&set_minute(&mut harness, 119)), None);
    let (node, token) = find_reserve(&set_minute(&mut harness, 120)).unwrap();
    run_to_finish(&mut harness, (node, token));
    assert!(
        !any_sent(&set_minute(&mut harness, 179), |m| matches!(m, M::Close { .. })),
        "it is kept for its log"
    );
    // Eight runs are due by minute 610; a single one makes up for them.
    assert!(any_sent(&set_minute(&mut harness, 610), |m| matches!(m, M::Close { .. })));
    let next = find_reserve(&harness.send_closed(node, token, ClosedReason::Stopped)).unwrap();
    run_to_finish(&mut harness, next);
    assert!(!any_sent(&set_minute(&mut harness, 611), |m| matches!(m, M::Close { .. } | M::Reserve { .. })));
}

#[test]
fn scheduled_job_waits_for_cleaner_electricity_until_its_deadline() {
    let mut harness = Harness::with_nodes();
    let set_hour =
        |harness: &mut Harness, hour: u64| harness.feed(LeadInput::Clock(WallTime(hour * 3_600_000)));
    set_hour(&mut harness, 0);
    let mut offer = job_offer(&harness, 1, Some("0 1 * * *"));
    if let M::Offer { spec, .. } = &mut offer {
        spec.settings_mut().start_within = Some(Micros::from_secs(2 * 3_600));
    }
    harness.receive(HOME, offer);
    let values = vec![500, 500, 400, 300, 100];
    let forecast = codeco_protocol::carbon::CarbonForecast {
        start: WallTime(0),
        step_ms: 3_600_000,
        values,
        error: None,
    };
    harness.feed(LeadInput::Carbon(forecast));
    let starts = [1, 2, 3].map(|hour| find_reserve(&set_hour(&mut harness, hour)).is_some());
    assert_eq!(starts, [false, false, true]);
}

#[test]
fn successor_of_a_lost_copy_keeps_its_version_until_the_home_allows_an_update() {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Autonomous);
    harness.send_closed(node, token, ClosedReason::Stopped);
    // Mandate 1, generation 2, without permission to replace the copy.
    let mut newer = harness.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { replace, .. } = &mut newer {
        *replace = ReplacePolicy::Keep;
    }
    harness.receive(HOME, newer);
    let p = harness.stage().placement().unwrap();
    let sent = harness.receive(p.node, M::Reserved { replica: replica(), token: p.token });
    assert!(any_sent(&sent, |m| matches!(m, M::Commit { spec, .. } if spec.generation == 1)), "{sent:?}");
}

#[test]
fn leader_with_a_finished_job_on_a_lost_node_goes_idle_unless_the_job_has_a_schedule() {
    for (schedule, is_idle) in [(None, true), (Some("@hourly"), false)] {
        let mut harness = Harness::with_nodes();
        harness.feed(LeadInput::Clock(WallTime(61 * 60_000)));
        let mut sent = harness.receive(HOME, job_offer(&harness, 1, schedule));
        sent.extend(harness.feed(LeadInput::Clock(WallTime(120 * 60_000))));
        run_to_finish(&mut harness, find_reserve(&sent).unwrap());
        harness.advance(Micros::from_secs(30), N2, &[]);
        harness.lead.set_presence(Presence::new(REST_INTERVAL, [LEAD, N2].map(|id| (id, Seen::Alive(1)))));
        assert!(!harness.lead.is_calm(harness.now), "the remaining node still renews its lease");

        // A request without new facts lets the node go idle.
        let request = M::LeaseRequest {
            nonce: harness.nonce + 1,
            term_seen: harness.lead.term(),
            incarnation: Incarnation(N2.0),
            facts: None,
            held: vec![],
            order: ReportOrder::default(),
        };
        harness.receive(N2, request);
        assert_eq!(harness.lead.is_calm(harness.now), is_idle, "schedule {schedule:?}");
    }
}
