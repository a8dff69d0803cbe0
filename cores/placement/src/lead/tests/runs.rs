//! Tests of the runs of jobs through changes, drains, lost nodes, wrong clocks and other clusters. Each scenario
//! returns `true` if it ends well, and is played with its rule and without. `HOURLY` jobs are applied at minute 61.

use codeco_protocol::extension::Extensions;
use codeco_protocol::run::{AfterRun, RunOrders, RunProgress};
use codeco_protocol::token::ORIGIN;
use codeco_protocol::units::WallTime;

use super::*;
use crate::rules::Rule;
use crate::testing::assert_needs;

mod ends;
mod ordered;

const HOURLY: Option<&str> = Some("@hourly");
const MINUTE_MS: u64 = 60_000;

type Sent = Vec<(MemberId, M)>;

fn job(generation: u64, schedule: Option<&str>) -> WorkloadSpec {
    let mut job =
        WorkloadSpec { restart: RestartPolicy::Never, ..spec(generation, PartitionPolicy::Autonomous) };
    job.settings_mut().schedule = schedule.map(|text| text.parse().unwrap());
    job
}

/// Returns the job as a restart at `minute` of the home's clock leaves it.
fn restarted(generation: u64, schedule: Option<&str>, minute: u64) -> WorkloadSpec {
    let mut job = job(generation, schedule);
    let restarted_at_ms = minute * MINUTE_MS;
    job.set_run_orders(RunOrders {
        stops_before: generation,
        restarted_in: generation,
        restarted_at_ms,
        ..RunOrders::default()
    });
    job
}

fn closes(sent: &Sent) -> bool {
    any_sent(sent, |m| matches!(m, M::Close { .. }))
}

fn is_quiet(sent: &Sent) -> bool {
    !closes(sent) && find_reserve(sent).is_none()
}

/// A copy as its node has it.
struct NodeCopy {
    node: NodeId,
    token: Token,
    spec: WorkloadSpec,
}

impl NodeCopy {
    fn held(&self, run: RunPhase) -> HeldReplica {
        HeldReplica { brief: HeldBrief { run, ..brief(self.token) }, spec: self.spec.clone() }
    }
}

impl Harness {
    fn at_minute(minute: u64) -> Self {
        let mut harness = Self::with_nodes();
        harness.set_minute(minute);
        harness
    }

    /// Returns a lead with a job at work on `N1`; a scheduled one runs for minute 120.
    fn with_run(schedule: Option<&str>) -> (Self, NodeCopy) {
        let mut harness = Self::at_minute(61);
        let mut sent = harness.offer_job(job(1, schedule));
        sent.extend(harness.set_minute(120));
        let copy = harness.start_copy(&sent).unwrap();
        (harness, copy)
    }

    fn set_minute(&mut self, minute: u64) -> Sent {
        self.feed(LeadInput::Clock(WallTime(minute * MINUTE_MS)))
    }

    fn offer_job(&mut self, job: WorkloadSpec) -> Sent {
        self.offer_job_under(EPOCH, job)
    }

    fn offer_job_under(&mut self, home: Epoch, job: WorkloadSpec) -> Sent {
        let mut offer = self.offer(1, job.generation, job.partition);
        if let M::Offer { epoch, spec, .. } = &mut offer {
            *epoch = home;
            *spec = job;
        }
        let mut sent = self.receive(HOME, offer);
        sent.extend(self.feed(LeadInput::Tick));
        sent
    }

    /// Commits the copy that `sent` reserves, and reports it as ready.
    fn start_copy(&mut self, sent: &Sent) -> Option<NodeCopy> {
        let (node, token) = find_reserve(sent)?;
        let committed = self.receive(node, M::Reserved { replica: replica(), token });
        let spec = committed.into_iter().find_map(|(_, message)| match message {
            M::Commit { spec, .. } => Some(spec),
            _ => None,
        })?;
        self.receive(node, M::Committed { replica: replica(), token });
        let copy = NodeCopy { node, token, spec };
        self.report_run(&copy, RunPhase::Ready);
        Some(copy)
    }

    /// Reports the copy's phase, and lets the lead's pause before it tries a replacement again pass.
    fn report_run(&mut self, copy: &NodeCopy, run: RunPhase) -> Sent {
        let status = M::Status { replica: replica(), token: copy.token, run, order: ReportOrder::default() };
        let mut sent = self.receive(copy.node, status);
        self.now = self.now + Micros::from_secs(1);
        sent.extend(self.feed(LeadInput::Tick));
        sent
    }

    fn confirm_end(&mut self, copy: &NodeCopy) -> Sent {
        let reason = ClosedReason::Stopped;
        self.receive(
            copy.node,
            M::Closed { replica: replica(), token: copy.token, reason, free: size(1_000) },
        )
    }

    fn drain_node_of(&mut self, copy: &NodeCopy, run: RunPhase) -> Sent {
        let facts = NodeFacts { cordoned: true, draining: true, ..facts(copy.node, 900) };
        let report = M::Report {
            term: self.lead.term(),
            facts,
            held: vec![copy.held(run)],
            order: ReportOrder::default(),
        };
        self.receive(copy.node, report)
    }

    /// Recalls the mandate, and returns the progress that goes back with it.
    fn recall_job(&mut self, copy: &NodeCopy) -> Option<RunProgress> {
        self.send_recall(1);
        let returned =
            self.confirm_end(copy).into_iter().find(|(_, m)| matches!(m.plain(), M::Returned { .. }));
        returned?.1.into_parts().1.get().unwrap()
    }
}

#[test]
fn run_missed_while_its_node_was_off_is_not_completed_by_the_copy_of_the_last_one() {
    assert_needs(Rule::OnlyItsCopyEndsARun, || {
        let (mut harness, last) = Harness::with_run(HOURLY);
        assert_eq!(last.spec.run_name(), Some(WallTime(120 * MINUTE_MS)));
        harness.report_run(&last, RunPhase::Finished);
        harness.advance(Micros::from_secs(5), N2, &[]);
        // The other node has no room, and the next lead knows the run that is due from the journal alone.
        harness.request_lease(N2, 0, vec![]);
        harness.set_minute(180);
        let mut harness = Harness::from_journal(harness.lead.snapshot());
        harness.set_minute(181);
        harness.send_report(N2, 0, vec![]);
        for _ in 0..5 {
            harness.now = harness.now + Micros::from_secs(1);
            harness.request_lease(N2, 0, vec![]);
        }
        let mut sent = harness.send_report(N1, 1_000, vec![last.held(RunPhase::Finished)]);
        sent.extend(harness.request_lease(N1, 1_000, vec![last.held(RunPhase::Finished).brief]));
        let made_up = harness.confirm_end(&last);
        let name = harness.start_copy(&made_up).and_then(|copy| copy.spec.run_name());
        closes(&sent) && name == Some(WallTime(180 * MINUTE_MS))
    });
}

#[test]
fn scheduled_run_outlasts_a_change_and_the_next_one_has_the_new_version() {
    assert_needs(Rule::RunEndsByItself, || {
        let (mut harness, copy) = Harness::with_run(HOURLY);
        let is_left_alone = is_quiet(&harness.offer_job(job(2, HOURLY)));
        harness.report_run(&copy, RunPhase::Finished);
        let is_not_repeated = is_quiet(&harness.confirm_end(&copy));
        let sent = harness.set_minute(180);
        is_left_alone
            && is_not_repeated
            && harness.start_copy(&sent).is_some_and(|it| it.spec.generation == 2)
    });
}

#[test]
fn changed_job_without_a_schedule_runs_again_after_the_run_under_way() {
    assert_needs(Rule::RunEndsByItself, || {
        let (mut harness, copy) = Harness::with_run(None);
        is_quiet(&harness.offer_job(job(2, None)))
            && closes(&harness.report_run(&copy, RunPhase::Finished))
            && find_reserve(&harness.confirm_end(&copy)).is_some()
    });
}

#[test]
fn change_reaches_a_job_only_after_its_commit_is_answered() {
    let mut harness = Harness::at_minute(61);
    let (node, token) = find_reserve(&harness.offer_job(job(1, None))).unwrap();
    harness.receive(node, M::Reserved { replica: replica(), token });
    harness.offer_job(job(2, None));
    let sent = harness.advance(Micros::from_secs(1), N2, &[]);
    assert!(any_sent(&sent, |m| matches!(m, M::Commit { spec, .. } if spec.generation == 1)), "{sent:?}");
}

#[test]
fn change_replaces_a_copy_that_does_not_get_to_work_and_its_run_stays_owed() {
    let (mut harness, copy) = Harness::with_run(HOURLY);
    harness.report_run(&copy, RunPhase::Starting);
    harness.offer_job(job(2, HOURLY));
    let held = [copy.held(RunPhase::Starting).brief];
    assert!(!closes(&harness.advance(Micros::from_secs(5), N1, &held)));
    assert!(closes(&harness.advance(Micros::from_secs(7), N1, &held)));
    let sent = harness.confirm_end(&copy);
    assert_eq!(harness.start_copy(&sent).unwrap().spec.run_name(), copy.spec.run_name());
}

#[test]
fn drain_lets_a_run_end_on_its_node() {
    for schedule in [None, HOURLY] {
        let (mut harness, copy) = Harness::with_run(schedule);
        assert!(is_quiet(&harness.drain_node_of(&copy, RunPhase::Ready)));
        assert!(is_quiet(&harness.offer_job(job(1, schedule))), "even if the home allows the stop");
        assert!(closes(&harness.report_run(&copy, RunPhase::Finished)));
        assert!(is_quiet(&harness.confirm_end(&copy)));
    }
}

#[test]
fn evicted_run_is_not_overlapped() {
    assert_needs(Rule::JobsNeverMove, || {
        let (mut harness, copy) = Harness::with_run(HOURLY);
        is_quiet(&harness.report_run(&copy, RunPhase::Leaving))
    });
}

#[test]
fn plan_does_not_move_a_running_job() {
    assert_needs(Rule::JobsNeverMove, || {
        let (mut harness, copy) = Harness::with_run(None);
        let plan = vec![Transfer { replica: replica(), token: copy.token, to: N2, gain: None }];
        harness.lead.transfer(harness.now, plan).unwrap();
        is_quiet(&harness.feed(LeadInput::Tick))
    });
}

#[test]
fn clock_that_is_behind_and_then_set_runs_nothing() {
    assert_needs(Rule::ScheduleNeverGoesBack, || {
        let mut harness = Harness::at_minute(6_001);
        harness.offer_job(job(1, HOURLY));
        [1, 61, 6_002].into_iter().all(|minute| is_quiet(&harness.set_minute(minute)))
            && find_reserve(&harness.set_minute(6_060)).is_some()
    });
}

#[test]
fn run_that_ends_under_a_clock_that_is_behind_is_not_repeated() {
    assert_needs(Rule::ScheduleNeverGoesBack, || {
        let (mut harness, copy) = Harness::with_run(HOURLY);
        harness.set_minute(100);
        harness.report_run(&copy, RunPhase::Finished);
        is_quiet(&harness.set_minute(121))
    });
}

#[test]
fn schedule_that_a_clock_has_led_ahead_is_reported_once_and_brought_back_by_a_restart() {
    let mut harness = Harness::at_minute(6_001);
    harness.offer_job(job(1, HOURLY));
    let mut out = vec![];
    for minute in [61, 62] {
        harness.lead.handle(harness.now, LeadInput::Clock(WallTime(minute * MINUTE_MS)), &mut out);
    }
    assert!(matches!(out[..], [LeadOutput::Note(LeadNote::SchedulePaused(..))]), "{out:?}");
    let sent = harness.offer_job(restarted(2, HOURLY, 62));
    let copy = harness.start_copy(&sent).unwrap();
    harness.report_run(&copy, RunPhase::Finished);
    assert!(closes(&harness.set_minute(120)));
}

#[test]
fn restart_runs_a_scheduled_job_now_and_only_once() {
    let mut harness = Harness::at_minute(61);
    harness.offer_job(job(1, HOURLY));
    let sent = harness.offer_job(restarted(2, HOURLY, 61));
    let copy = harness.start_copy(&sent).unwrap();
    harness.report_run(&copy, RunPhase::Finished);
    harness.offer_job(WorkloadSpec { generation: 3, ..restarted(2, HOURLY, 61) });
    assert!(is_quiet(&harness.confirm_end(&copy)), "a later change keeps the orders");
}

#[test]
fn restart_stops_the_run_under_way() {
    for schedule in [None, HOURLY] {
        let (mut harness, copy) = Harness::with_run(schedule);
        let sent = harness.offer_job(restarted(2, schedule, 120));
        assert!(closes(&sent) && find_reserve(&sent).is_none(), "{sent:?}");
        assert!(find_reserve(&harness.confirm_end(&copy)).is_some());
    }
}

#[test]
fn failed_job_stays_failed_through_a_drain_and_a_new_lead_until_it_is_changed() {
    assert_needs(Rule::FailedRunIsKept, || {
        let (mut harness, copy) = Harness::with_run(None);
        harness.report_run(&copy, RunPhase::Failed);
        let leaves_its_node = closes(&harness.drain_node_of(&copy, RunPhase::Failed));
        harness.confirm_end(&copy);
        let mut harness = Harness::from_journal(harness.journal);
        let mut sent = harness.send_report(N1, 1_000, vec![]);
        sent.extend(harness.send_report(N2, 800, vec![]));
        leaves_its_node
            && is_quiet(&sent)
            && any_sent(&sent, |m| matches!(m, M::Accepted { run: RunPhase::Failed, .. }))
            && find_reserve(&harness.offer_job(job(2, None))).is_some()
    });
}

#[test]
fn next_cluster_makes_up_an_owed_run_and_repeats_none_that_has_ended() {
    let runs_in_next_cluster = |schedule, phase| {
        let (mut harness, copy) = Harness::with_run(schedule);
        harness.report_run(&copy, phase);
        let mut offered = job(1, schedule);
        offered.set_run_progress(harness.recall_job(&copy).as_ref());
        find_reserve(&Harness::at_minute(121).offer_job(offered)).is_some()
    };
    assert_needs(Rule::RunTravelsWithMandate, || runs_in_next_cluster(HOURLY, RunPhase::Ready));
    assert_needs(Rule::RunTravelsWithMandate, || !runs_in_next_cluster(None, RunPhase::Failed));
    assert!(!runs_in_next_cluster(HOURLY, RunPhase::Finished));
}

#[test]
fn job_waits_for_its_time_if_the_last_lead_has_journalled_only_its_mandate() {
    let mut harness = Harness::at_minute(61);
    harness.offer_job(job(1, HOURLY));
    assert!(matches!(harness.journal.pop(), Some(LeadRecord::JobFinished { .. })));
    let mut harness = Harness::from_journal(harness.journal);
    harness.set_minute(62);
    harness.send_report(N1, 1_000, vec![]);
    assert!(is_quiet(&harness.send_report(N2, 800, vec![])));
    assert!(find_reserve(&harness.set_minute(120)).is_some());
}

#[test]
fn runs_need_no_record_that_0_2_0_cannot_read() {
    for schedule in [None, HOURLY] {
        let (mut harness, copy) = Harness::with_run(schedule);
        harness.report_run(&copy, RunPhase::Failed);
        assert!(!harness.journal.iter().any(|record| matches!(record, LeadRecord::Extended { .. })));
        assert_eq!(Lead::recover(config(), &harness.journal).snapshot(), harness.lead.snapshot());
    }
}

#[test]
fn recall_that_only_moves_a_job_waits_for_its_run_unless_it_was_restarted() {
    let recall = |stops_before| {
        let recall = M::Recall { epoch: EPOCH, mandate: MandateId(1), replica: replica() };
        recall.with_fields(Extensions::of(&AfterRun { stops_before }))
    };
    let (mut harness, copy) = Harness::with_run(HOURLY);
    assert!(is_quiet(&harness.receive(HOME, recall(0))));
    harness.report_run(&copy, RunPhase::Finished);
    assert!(closes(&harness.receive(HOME, recall(0))));
    assert!(closes(&Harness::with_run(HOURLY).0.receive(HOME, recall(2))), "restarted in generation 2");
    assert!(closes(&Harness::with_run(HOURLY).0.send_recall(1)), "a deletion does not wait");
}

#[test]
fn first_recall_of_an_adopter_waits_for_the_run_too() {
    let (mut harness, copy) = Harness::with_run(HOURLY);
    let mut offer = harness.offer(1, 1, PartitionPolicy::Autonomous);
    if let M::Offer { context, spec, .. } = &mut offer {
        context.demands.adopt_after = Some(Micros::from_secs(10));
        *spec = job(1, HOURLY);
    }
    harness.receive(HOME, offer);
    let adopter = Epoch { number: EPOCH.number + 1, owner: MemberId(8) };
    let recall = M::Recall { epoch: adopter, mandate: MandateId(1), replica: replica() }
        .with_fields(Extensions::of(&AfterRun { stops_before: 0 }));
    assert!(is_quiet(&harness.receive(adopter.owner, recall.clone())));
    harness.report_run(&copy, RunPhase::Finished);
    assert!(closes(&harness.receive(adopter.owner, recall)));
}

#[test]
fn restart_under_an_unset_clock_adds_no_run_when_the_clock_is_set() {
    // The application was created one minute past a full hour.
    let created = ORIGIN.0 / MINUTE_MS + 6_001;
    let epoch = Epoch::first(WallTime(created * MINUTE_MS), HOME);
    let mut harness = Harness::at_minute(61);
    harness.offer_job_under(epoch, job(1, HOURLY));
    let sent = harness.offer_job_under(epoch, restarted(2, HOURLY, 61));
    let copy = harness.start_copy(&sent).unwrap();
    harness.report_run(&copy, RunPhase::Finished);
    assert!(is_quiet(&harness.set_minute(created + 1)));
    assert!(closes(&harness.set_minute(created + 59)));
}

#[test]
fn ended_job_that_is_read_from_a_disk_does_not_confirm_a_cold_start() {
    for (phase, confirms) in [(RunPhase::Ready, true), (RunPhase::Finished, false), (RunPhase::Failed, false)]
    {
        let mut harness = Harness::at_minute(61);
        let sent = harness.offer_job(WorkloadSpec { partition: PartitionPolicy::Fence, ..job(1, None) });
        let copy = harness.start_copy(&sent).unwrap();
        let mut harness = Harness::from_journal(harness.journal);
        harness.feed(LeadInput::StartTermCold(harness.lead.term().next_for(LEAD)));
        harness.send_report(copy.node, 900, vec![copy.held(phase)]);
        assert_eq!(!harness.lead.mandates.get(&replica()).unwrap().holds.unconfirmed, confirms, "{phase:?}");
    }
}

#[test]
fn run_whose_end_no_lead_has_seen_does_not_stand_for_a_later_time() {
    let (harness, copy) = Harness::with_run(HOURLY);
    let mut harness = Harness::from_journal(harness.journal);
    harness.set_minute(181);
    harness.send_report(N2, 800, vec![]);
    let mut sent = harness.send_report(N1, 1_000, vec![copy.held(RunPhase::Finished)]);
    sent.extend(harness.feed(LeadInput::Tick));
    assert!(closes(&sent), "the run of minute 180 is made up: {sent:?}");
}

#[test]
fn end_of_an_adopted_run_is_journalled_before_it_is_reported() {
    let (harness, copy) = Harness::with_run(None);
    let mut harness = Harness::from_journal(harness.journal);
    harness.send_report(N2, 800, vec![]);
    let held = vec![copy.held(RunPhase::Finished)];
    let message =
        M::Report { term: harness.lead.term(), facts: facts(N1, 900), held, order: ReportOrder::default() };
    let mut out = vec![];
    harness.lead.handle(harness.now, LeadInput::Message { from: N1, message }, &mut out);
    let journalled =
        out.iter().position(|it| matches!(it, LeadOutput::Journal(LeadRecord::JobFinished { .. })));
    let reported = out.iter().position(|it| matches!(it, LeadOutput::Send { to: HOME, .. }));
    assert!(journalled.unwrap() < reported.unwrap(), "{out:?}");
}

#[test]
fn outgoing_server_is_closed_once_the_service_is_a_job_that_waits_for_its_time() {
    let mut harness = Harness::at_minute(61);
    let (node, old) = harness.place_replica(PartitionPolicy::Autonomous);
    let order = ReportOrder::default();
    harness.receive(node, M::Status { replica: replica(), token: old, run: RunPhase::Ready, order });
    let (next, token) = find_reserve(&harness.send_offer(1, 2, PartitionPolicy::Autonomous)).unwrap();
    harness.receive(next, M::Reserved { replica: replica(), token });
    harness.receive(next, M::Committed { replica: replica(), token });
    let mut sent = harness.offer_job(job(3, HOURLY));
    sent.extend(harness.send_closed(next, token, ClosedReason::Stopped));
    assert!(any_sent(&sent, |m| matches!(m, M::Close { token, .. } if *token == old)), "{sent:?}");
}
