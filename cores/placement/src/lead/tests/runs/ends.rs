//! Tests of what follows from the end of a run: reports, replacements and the progress that goes to the home.

use codeco_protocol::messages::DrainOutlook;

use super::ordered::ordered;
use super::*;
use crate::lead::tests::steps::{autonomous, elect, mandate, offer_spec, reports, serving};

#[test]
fn finished_or_restarted_run_is_closed_at_once_without_permission_to_stop_first() {
    let (mut harness, _) = Harness::with_run(None);
    assert!(closes(&offer_spec(&mut harness, restarted(2, None, 120), ReplacePolicy::Overlap)));

    let (mut harness, copy) = Harness::with_run(None);
    harness.report_run(&copy, RunPhase::Finished);
    assert!(closes(&offer_spec(&mut harness, autonomous(2), ReplacePolicy::Overlap)));

    let (mut harness, copy) = Harness::with_run(None);
    assert!(is_quiet(&offer_spec(&mut harness, job(2, None), ReplacePolicy::Overlap)));
    assert!(closes(&harness.request_lease(N1, 900, vec![copy.held(RunPhase::Finished).brief])));
}

#[test]
fn failed_copy_frees_its_resources_only_if_it_is_not_retried() {
    for (restart, run, is_recalled, is_spent) in [
        (RestartPolicy::Never, RunPhase::Failed, false, true),
        (RestartPolicy::OnFailure, RunPhase::Failed, false, false),
        (RestartPolicy::OnFailure, RunPhase::Failed, true, false),
        (RestartPolicy::OnFailure, RunPhase::Ready, true, false),
    ] {
        let (mut harness, token) = serving(WorkloadSpec { restart, ..job(1, None) });
        harness.request_lease(N1, 900, vec![HeldBrief { run, ..brief(token) }]);
        if is_recalled {
            harness.send_recall(1);
        }
        assert_eq!(mandate(&harness).has_spent_copy(), is_spent, "{restart:?} {run:?} {is_recalled}");
    }
}

#[test]
fn job_is_idle_unless_it_waits_for_its_schedule() {
    for (schedule, run, is_idle) in [
        (None, RunPhase::Finished, true),
        (HOURLY, RunPhase::Ready, true),
        (HOURLY, RunPhase::Finished, false),
    ] {
        let (mut harness, copy) = Harness::with_run(schedule);
        harness.request_lease(N1, 900, vec![copy.held(run).brief]);
        assert_eq!(!harness.lead.mandates.is_awake(&replica()), is_idle, "{schedule:?} {run:?}");
    }
}

#[test]
fn ended_run_on_a_draining_node_is_not_reported_as_leaving_or_as_lost() {
    for run in [RunPhase::Finished, RunPhase::Failed] {
        let (mut former, copy) = Harness::with_run(None);
        former.report_run(&copy, run);
        let mut harness = elect(config(), &former.journal);
        assert_eq!(reports(&harness.drain_node_of(&copy, run)), [(run, DrainOutlook::NotDraining)]);
        let sent = harness.send_report(N2, 800, vec![]);
        assert!(closes(&sent) && reports(&sent).is_empty(), "{sent:?}");
    }
}

#[test]
fn new_leader_reports_a_finished_job_under_its_assignment_and_runs_a_changed_one() {
    let take_over = |former: &Harness| {
        let mut harness = elect(config(), &former.journal);
        harness.send_report(N1, 1_000, vec![]);
        harness.send_report(N2, 800, vec![])
    };
    let (mut harness, copy) = Harness::with_run(None);
    harness.report_run(&copy, RunPhase::Finished);
    let sent = take_over(&harness);
    let [(HOME, M::Accepted { token, .. })] = sent[..] else { panic!("{sent:?}") };
    assert_eq!((token.epoch, token.mandate), (EPOCH, MandateId(1)));
    harness.offer_job(job(2, None));
    assert!(find_reserve(&take_over(&harness)).is_some());
}

#[test]
fn adopted_run_that_is_seen_to_outlast_its_next_time_is_not_made_up() {
    let (former, copy) = Harness::with_run(HOURLY);
    let mut harness = elect(config(), &former.journal);
    harness.set_minute(190);
    harness.send_report(N2, 800, vec![]);
    harness.send_report(N1, 900, vec![copy.held(RunPhase::Ready)]);
    assert!(is_quiet(&harness.report_run(&copy, RunPhase::Finished)));
}

#[test]
fn run_that_ends_between_two_terms_of_one_leader_does_not_stand_for_a_later_time() {
    let (mut harness, copy) = Harness::with_run(HOURLY);
    harness.feed(LeadInput::StartTerm(harness.lead.term().next_for(LEAD)));
    harness.set_minute(190);
    harness.send_report(N2, 800, vec![]);
    let mut sent = harness.send_report(N1, 1_000, vec![copy.held(RunPhase::Finished)]);
    sent.extend(harness.feed(LeadInput::Tick));
    assert!(closes(&sent), "the run of minute 180 is made up: {sent:?}");
}

#[test]
fn run_does_not_delay_the_recall_of_an_earlier_assignment() {
    let recall = M::Recall { epoch: EPOCH, mandate: MandateId(0), replica: replica() };
    let recall = recall.with_fields(Extensions::of(&AfterRun { stops_before: 0 }));
    assert!(any_sent(&Harness::with_run(HOURLY).0.receive(HOME, recall), |m| matches!(
        m,
        M::Returned { .. }
    )));
}

#[test]
fn progress_tells_the_home_of_success_and_of_the_order_that_a_run_serves() {
    for (schedule, run) in [(None, RunPhase::Finished), (HOURLY, RunPhase::Ready)] {
        let mut harness = Harness::at_minute(61);
        harness.offer_job(job(1, schedule));
        let sent = harness.offer_job(ordered(2, schedule));
        let copy = harness.start_copy(&sent).unwrap();
        harness.report_run(&copy, run);
        let progress = harness.recall_job(&copy).unwrap();
        assert_eq!((progress.served_order, progress.schedule.as_str()), (2, schedule.unwrap_or_default()));
        assert_eq!((progress.has_succeeded, progress.is_ordered), (schedule.is_none(), schedule.is_some()));
    }
}

#[test]
fn restart_names_its_run_by_the_clock_but_after_earlier_runs_and_a_change_keeps_that_run() {
    // The schedule has reached minute 120, which a clock that is behind by a minute does not undo.
    for (minute, name_ms) in [(130, 130 * MINUTE_MS), (119, 120 * MINUTE_MS + 1)] {
        let (mut harness, _) = Harness::with_run(HOURLY);
        harness.set_minute(minute);
        for generation in [2, 3] {
            harness.offer_job(WorkloadSpec { generation, ..restarted(2, HOURLY, minute) });
            let spec = &mandate(&harness).spec;
            assert_eq!(spec.generation, generation);
            assert_eq!(
                (spec.run().name_ms, spec.run().served_order, spec.run().is_ordered),
                (name_ms, 2, true)
            );
        }
    }
}
