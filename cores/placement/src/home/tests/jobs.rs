//! Tests of jobs whose cluster is drained or lost, and of restarts. Each job has one replica, at first in the east.

use codeco_protocol::extension::Extensions;
use codeco_protocol::run::{AfterRun, RunProgress};

use super::*;
use crate::rules::Rule;
use crate::testing::assert_needs;

type Sent = Vec<(MemberId, M)>;

const HOURLY: Option<&str> = Some("@hourly");

fn job(schedule: Option<&str>) -> AppSpec {
    let mut job = app(1, 100);
    job.services[0].spec.restart = RestartPolicy::Never;
    job.services[0].spec.settings_mut().schedule = schedule.map(|text| text.parse().unwrap());
    job
}

/// Returns the specification of the first offer.
fn offered(sent: Sent) -> Option<WorkloadSpec> {
    sent.into_iter().find_map(|(_, message)| match message {
        M::Offer { spec, .. } => Some(spec),
        _ => None,
    })
}

impl Fixture {
    fn with_job(spec: AppSpec, phase: RunPhase) -> Self {
        let mut fixture = Self::new();
        let asked = fixture.apply(spec);
        fixture.answer_bids(&asked, EAST);
        fixture.report_accepted_as(EAST, 0, 1, phase);
        fixture
    }

    pub(super) fn begin_to_drain_east(&mut self) -> Sent {
        let mut out = vec![];
        self.home.drain_cluster(self.now, &cluster(EAST), true, &mut out);
        self.carry_out(out)
    }

    fn restart_job(&mut self, spec: AppSpec) -> Sent {
        let mut out = vec![];
        self.home.apply_renewing(self.now, WallTime(5), spec, &[replica(0).service], &mut out).unwrap();
        self.carry_out(out)
    }

    /// Lets time pass and answers all bids, the west's being lower. Returns all messages sent.
    fn go_on(&mut self, mut asked: Sent) -> Sent {
        let mut sent = vec![];
        for _ in 0..3 {
            sent.extend(self.answer_bids(&asked, WEST));
            sent.extend(asked);
            asked = self.advance(Micros::from_secs(1));
        }
        sent
    }

    fn return_job(&mut self, progress: &RunProgress) -> Sent {
        let epoch = Epoch { number: 1, owner: HOME };
        let returned = M::Returned { term: term(1, EAST), epoch, mandate: MandateId(1), replica: replica(0) };
        self.receive(EAST, returned.with_fields(Extensions::of(progress)))
    }
}

#[test]
fn drain_of_a_cluster_recalls_a_job_after_its_run_and_passes_its_progress_on() {
    assert_needs(Rule::RunEndsByItself, || {
        let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Ready);
        let asked = fixture.begin_to_drain_east();
        if !recalls(&fixture.go_on(asked)).is_empty() {
            return false;
        }
        assert_eq!(fixture.home.progress(AppUid(1), &replica(0).service).waits[&0], RolloutWait::Run);
        let asked = fixture.report_accepted_as(EAST, 0, 1, RunPhase::Finished);
        assert!(recalls(&fixture.go_on(asked)).contains(&0));
        let progress = RunProgress { generation: 1, owed_ms: Some(7), ..RunProgress::default() };
        let asked = fixture.return_job(&progress);
        offered(fixture.go_on(asked)).unwrap().take_run_progress() == Some(progress)
    });
}

#[test]
fn run_that_a_returned_job_owes_outlasts_a_restart_of_the_home() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Waiting);
    fixture.return_job(&RunProgress { generation: 1, owed_ms: Some(3_600_000), ..RunProgress::default() });
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let entry = restarted.home.replica_mut(&replica(0)).unwrap();
    let owed = |mandate| entry.progress_for(MandateId(mandate), &job(HOURLY).services[0].spec)?.owed_ms;
    assert_eq!(owed(2), Some(3_600_000));
    assert_eq!(owed(3), None, "the second mandate may have had that run");
}

#[test]
fn owed_run_outlasts_a_restart_also_if_a_later_assignment_was_dropped_before_the_return() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Waiting);
    fixture.home.replica_mut(&replica(0)).unwrap().next_mandate = 3;
    fixture.return_job(&RunProgress { generation: 1, owed_ms: Some(3_600_000), ..RunProgress::default() });
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let entry = restarted.home.replica_mut(&replica(0)).unwrap();
    let progress = entry.progress_for(MandateId(3), &job(HOURLY).services[0].spec);
    assert_eq!(progress.and_then(|it| it.owed_ms), Some(3_600_000));
}

#[test]
fn owed_run_outlasts_a_restart_also_if_the_next_cluster_never_took_the_job() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Waiting);
    let progress = RunProgress { generation: 1, owed_ms: Some(3_600_000), ..RunProgress::default() };
    let asked = fixture.return_job(&progress);
    fixture.go_on(asked);
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let (epoch, mandate) = (Epoch { number: 1, owner: HOME }, MandateId(2));
    let asked =
        restarted.receive(WEST, M::Returned { term: term(1, WEST), epoch, mandate, replica: replica(0) });
    let progress = offered(restarted.go_on(asked)).unwrap().take_run_progress();
    assert_eq!(progress.and_then(|it| it.owed_ms), Some(3_600_000));
}

#[test]
fn job_of_each_cluster_leaves_a_drained_one_after_its_run() {
    assert_needs(Rule::RunEndsByItself, || {
        let mut spec = job(None);
        spec.services[0].replicas = 0;
        spec.services[0].spec.settings_mut().each = Some(codeco_protocol::api::Each::Cluster);
        let mut fixture = Fixture::with_job(spec, RunPhase::Ready);
        assert_eq!(fixture.holder(0), EAST);
        let asked = fixture.begin_to_drain_east();
        let is_left_alone = recalls(&fixture.go_on(asked)).is_empty();
        let asked = fixture.report_accepted_as(EAST, 0, 1, RunPhase::Finished);
        is_left_alone && recalls(&fixture.go_on(asked)).contains(&0)
    });
}

#[test]
fn job_that_succeeds_while_it_is_recalled_gets_no_further_mandate() {
    let mut fixture = Fixture::with_job(job(None), RunPhase::Waiting);
    let asked =
        fixture.return_job(&RunProgress { generation: 1, has_succeeded: true, ..RunProgress::default() });
    assert_eq!(offers(&fixture.go_on(asked)), []);
}

#[test]
fn next_cluster_learns_that_a_job_has_failed_in_a_lost_one() {
    assert_needs(Rule::FailedRunIsKept, || {
        let mut fixture = Fixture::with_job(job(None), RunPhase::Failed);
        fixture.terms.remove(&EAST);
        fixture.feed_clusters();
        let mut out = vec![];
        fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut out);
        let asked = fixture.carry_out(out);
        offered(fixture.go_on(asked)).unwrap().take_run_progress().is_some_and(|progress| progress.has_failed)
    });
}

#[test]
fn restart_orders_a_run_and_the_same_manifest_then_changes_nothing() {
    assert_needs(Rule::RestartRunsNow, || {
        let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Finished);
        let asked = fixture.restart_job(job(HOURLY));
        let orders = offered(fixture.go_on(asked)).unwrap().run_orders();
        assert!(!fixture.home.apply(fixture.now, WallTime(9), job(HOURLY), &mut vec![]).unwrap().changed);
        orders.restarted_in == 2
    });
}

#[test]
fn restart_of_a_scheduled_job_without_a_cluster_is_owed_to_the_first_one() {
    let mut fixture = Fixture::new();
    let mut asked = fixture.apply(job(HOURLY));
    asked.extend(fixture.restart_job(job(HOURLY)));
    let mut spec = offered(fixture.go_on(asked)).unwrap();
    assert!(spec.take_run_progress().unwrap().restarted_in < spec.run_orders().restarted_in);
}

#[test]
fn order_renews_only_the_jobs_and_stops_none() {
    let mut spec = job(HOURLY);
    let server = ServiceName::new("server").unwrap();
    spec.services.push(ServiceSpec { name: server.clone(), ..app(1, 100).services.remove(0) });
    let mut fixture = Fixture::new();
    fixture.apply(spec.clone());
    let mut order =
        |service| fixture.home.order_runs(fixture.now, WallTime(5), AppUid(1), service, &mut vec![]);
    assert_eq!(order(Some(&server)), Err(RunOrderError::NoJob));
    assert_eq!(order(None).unwrap().generation, 2);
    assert_eq!(order(None).unwrap().generation, 3);
    assert!(!fixture.home.apply(fixture.now, WallTime(9), spec, &mut vec![]).unwrap().changed);
    let services = &fixture.home.app(AppUid(1)).unwrap().spec.services;
    let orders = services[0].spec.run_orders();
    assert_eq!((orders.ordered_in, orders.unchanged_since, orders.stops_before), (3, 1, 0));
    assert_eq!(services[1].spec.generation, 1);
}

#[test]
fn server_that_becomes_a_job_is_not_awaited() {
    let mut fixture = Fixture::with_job(app(1, 100), RunPhase::Ready);
    let mut asked = fixture.apply(job(None));
    asked.extend(fixture.begin_to_drain_east());
    assert!(recalls(&fixture.go_on(asked)).contains(&0));
}

#[test]
fn only_a_job_that_has_finished_or_waits_for_its_time_counts_as_idle() {
    for schedule in [None, HOURLY] {
        for (phase, idle) in [(RunPhase::Finished, 1), (RunPhase::Ready, 0), (RunPhase::Failed, 0)] {
            let fixture = Fixture::with_job(job(schedule), phase);
            assert_eq!(fixture.home.apps().next().unwrap().1.count_idle_jobs(), idle, "{phase:?}");
        }
    }
}

#[test]
fn failure_of_a_job_outlasts_a_restart_of_the_home() {
    let mut reported = Fixture::with_job(job(None), RunPhase::Failed);
    reported.return_mandate(EAST, 0);
    let mut returned = Fixture::with_job(job(None), RunPhase::Ready);
    returned.return_job(&RunProgress { generation: 1, has_failed: true, ..RunProgress::default() });
    for journal in [reported.home.snapshot(), reported.journal, returned.journal] {
        let mut restarted = Fixture::from_journal(journal);
        let asked = restarted.advance(Micros::from_secs(1));
        let progress = offered(restarted.go_on(asked)).unwrap().take_run_progress();
        assert!(progress.is_some_and(|progress| progress.has_failed));
    }
}

#[test]
fn recall_lets_a_run_end_unless_the_job_is_restarted_or_deleted() {
    let last_recall = |sent: Sent| -> Option<AfterRun> {
        let (_, recall) = sent.into_iter().rfind(|(_, m)| matches!(m.plain(), M::Recall { .. })).unwrap();
        recall.into_parts().1.get().unwrap()
    };
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Finished);
    let asked = fixture.begin_to_drain_east();
    assert_eq!(last_recall(fixture.go_on(asked)), Some(AfterRun { stops_before: 0 }));
    fixture.restart_job(job(HOURLY));
    assert_eq!(last_recall(fixture.go_on(vec![])), Some(AfterRun { stops_before: 2 }));
    fixture.delete();
    assert_eq!(last_recall(fixture.go_on(vec![])), None);
}

#[test]
fn lost_mandate_of_a_finished_job_is_recalled_when_its_cluster_returns() {
    let mut spec = job(None);
    spec.services[0].spec.partition = PartitionPolicy::Autonomous;
    let mut fixture = Fixture::with_job(spec, RunPhase::Finished);
    fixture.terms.remove(&EAST);
    fixture.feed_clusters();
    fixture.home.cluster_lost(fixture.now, &cluster(EAST), &mut vec![]);
    fixture.terms.insert(EAST, 2);
    let asked = fixture.feed_clusters();
    assert!(recalls(&fixture.go_on(asked)).contains(&0));
}

#[test]
fn ended_job_leaves_a_drained_cluster_although_no_copy_may_be_unavailable() {
    for (schedule, phase) in [(HOURLY, RunPhase::Finished), (None, RunPhase::Failed)] {
        let mut spec = job(schedule);
        spec.services[0].max_unavailable = 0;
        let mut fixture = Fixture::with_job(spec, phase);
        let asked = fixture.begin_to_drain_east();
        assert!(recalls(&fixture.go_on(asked)).contains(&0), "{phase:?}");
    }
}

#[test]
fn ordered_run_that_is_owed_stays_an_ordered_one_after_a_restart_of_the_home() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Waiting);
    fixture.return_job(&RunProgress {
        generation: 1,
        owed_ms: Some(7),
        is_ordered: true,
        ..RunProgress::default()
    });
    let stored = codeco_protocol::wire::encode(&AppRecords(fixture.home.snapshot())).unwrap();
    let AppRecords(records) = codeco_protocol::wire::decode(&stored).unwrap();
    let mut restarted = Fixture::from_journal(records);
    let entry = restarted.home.replica_mut(&replica(0)).unwrap();
    let progress = entry.progress_for(MandateId(2), &job(HOURLY).services[0].spec).unwrap();
    assert_eq!((progress.owed_ms, progress.is_ordered), (Some(7), true));
}

#[test]
fn order_that_a_returned_mandate_never_got_is_owed_to_the_next() {
    let mut fixture = Fixture::with_job(app(1, 100), RunPhase::Ready);
    fixture.apply(job(HOURLY));
    fixture.home.order_runs(fixture.now, WallTime(5), AppUid(1), None, &mut vec![]).unwrap();
    let asked = fixture.return_mandate(EAST, 0);
    let mut spec = offered(fixture.go_on(asked)).unwrap();
    assert!(spec.take_run_progress().unwrap().served_order < spec.run_orders().ordered_in);
}

#[test]
fn job_that_ends_its_run_in_a_drained_cluster_gets_no_new_version_there() {
    let mut spec = job(None);
    spec.services[0].replicas = 0;
    spec.services[0].spec.settings_mut().each = Some(codeco_protocol::api::Each::Cluster);
    let mut fixture = Fixture::with_job(spec.clone(), RunPhase::Ready);
    fixture.begin_to_drain_east();
    spec.services[0].spec.stop_grace = Micros::from_secs(7);
    fixture.apply(spec);
    let mut sent = fixture.advance(Micros::from_secs(11));
    sent.retain(|(to, _)| *to == EAST);
    assert_eq!(offered(sent).unwrap().generation, crate::home::KEEP_VERSION);
}

#[test]
fn job_that_is_stuck_starting_leaves_a_drained_cluster_only_if_it_is_retried_or_changed() {
    for (restart, cpu, seconds, is_recalled) in [
        (RestartPolicy::OnFailure, 100, 0, false),
        (RestartPolicy::OnFailure, 100, 60, true),
        (RestartPolicy::Never, 100, 60, false),
        (RestartPolicy::Never, 200, 60, true),
    ] {
        let mut spec = job(None);
        spec.services[0].spec.restart = restart;
        let mut fixture = Fixture::with_job(spec.clone(), RunPhase::Starting);
        fixture.advance(Micros::from_secs(seconds));
        fixture.report_accepted_as(EAST, 0, 1, RunPhase::Starting);
        spec.services[0].spec.resources.cpu = MilliCpu(cpu);
        let asked = [fixture.apply(spec), fixture.begin_to_drain_east()].concat();
        assert_eq!(recalls(&fixture.go_on(asked)).contains(&0), is_recalled, "{restart:?}, {cpu}, {seconds}");
    }
}

#[test]
fn order_at_a_restarted_home_keeps_the_time_that_the_schedule_has_reached() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Finished);
    fixture.return_job(&RunProgress { generation: 1, waits_since_ms: Some(7), ..RunProgress::default() });
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let asked = restarted.restart_job(job(HOURLY));
    let progress = offered(restarted.go_on(asked)).unwrap().take_run_progress().unwrap();
    assert_eq!((progress.waits_since_ms, progress.restarted_in), (Some(7), 0));
}

#[test]
fn restarted_home_passes_on_the_schedule_without_repeating_a_restart_or_an_order() {
    let mut fixture = Fixture::with_job(job(HOURLY), RunPhase::Finished);
    fixture.restart_job(job(HOURLY));
    fixture.home.order_runs(fixture.now, WallTime(6), AppUid(1), None, &mut vec![]).unwrap();
    let progress = RunProgress {
        generation: 3,
        restarted_in: 2,
        served_order: 3,
        schedule: job(HOURLY).services[0].spec.schedule_text().unwrap(),
        waits_since_ms: Some(7),
        ..RunProgress::default()
    };
    fixture.return_job(&progress);
    let mut restarted = Fixture::from_journal(fixture.home.snapshot());
    let asked = restarted.advance(Micros::from_secs(1));
    let mut spec = offered(restarted.go_on(asked)).unwrap();
    assert_eq!((spec.take_run_progress(), spec.run_orders().restarted_at_ms), (Some(progress), 5));
}
