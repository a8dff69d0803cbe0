//! Tests of ordered runs, and of schedules in a time zone.

use super::*;

/// Returns the job as `codeco run` leaves it, if all generations since the first were such orders.
pub(super) fn ordered(generation: u64, schedule: Option<&str>) -> WorkloadSpec {
    let mut job = job(generation, schedule);
    job.set_run_orders(RunOrders { ordered_in: generation, unchanged_since: 1, ..RunOrders::default() });
    job
}

#[test]
fn order_runs_a_scheduled_job_once_and_its_schedule_goes_on() {
    assert_needs(Rule::OrderedRunIsOwed, || {
        let mut harness = Harness::at_minute(61);
        harness.offer_job(job(1, HOURLY));
        let sent = harness.offer_job(ordered(2, HOURLY));
        let Some(copy) = harness.start_copy(&sent) else { return false };
        assert_eq!(copy.spec.run_label(), "g2");
        assert!(is_quiet(&harness.report_run(&copy, RunPhase::Finished)));
        assert!(closes(&harness.set_minute(120)));
        let sent = harness.confirm_end(&copy);
        let next = harness.start_copy(&sent).unwrap();
        assert_eq!(next.spec.run_label(), "19700101T020000Z");
        is_quiet(&harness.report_run(&next, RunPhase::Finished))
    });
}

#[test]
fn orders_during_a_run_are_served_by_one_run_after_it() {
    for schedule in [None, HOURLY] {
        let (mut harness, copy) = Harness::with_run(schedule);
        assert!(is_quiet(&harness.offer_job(ordered(2, schedule))));
        assert!(is_quiet(&harness.offer_job(ordered(3, schedule))));
        assert!(closes(&harness.report_run(&copy, RunPhase::Finished)));
        let sent = harness.confirm_end(&copy);
        let next = harness.start_copy(&sent).unwrap();
        assert_eq!(next.spec.run_label(), "g3");
        assert!(is_quiet(&harness.report_run(&next, RunPhase::Finished)));
    }
}

#[test]
fn order_needs_no_permission_to_replace_the_copy() {
    let (mut harness, copy) = Harness::with_run(None);
    harness.report_run(&copy, RunPhase::Failed);
    let mut offer = harness.offer(1, 2, PartitionPolicy::Autonomous);
    if let M::Offer { spec, replace, .. } = &mut offer {
        *spec = ordered(2, None);
        *replace = ReplacePolicy::Keep;
    }
    let mut sent = harness.receive(HOME, offer);
    sent.extend(harness.feed(LeadInput::Tick));
    assert!(closes(&sent), "{sent:?}");
}

#[test]
fn order_stops_no_run_that_is_being_retried() {
    for schedule in [None, HOURLY] {
        assert_needs(Rule::OrderStopsNoRun, || {
            let (mut harness, copy) = Harness::with_run(schedule);
            harness.report_run(&copy, RunPhase::Starting);
            harness.offer_job(ordered(2, schedule));
            !closes(&harness.advance(Micros::from_secs(12), N1, &[copy.held(RunPhase::Starting).brief]))
        });
    }
}

#[test]
fn next_cluster_serves_an_order_only_if_the_last_one_has_not() {
    let (mut harness, copy) = Harness::with_run(HOURLY);
    harness.report_run(&copy, RunPhase::Finished);
    let progress = harness.recall_job(&copy).unwrap();
    for (served_order, runs) in [(0, true), (2, false)] {
        let mut offered = ordered(2, HOURLY);
        offered.set_run_progress(Some(&RunProgress { served_order, ..progress.clone() }));
        assert_eq!(find_reserve(&Harness::at_minute(121).offer_job(offered)).is_some(), runs);
    }
}

#[test]
fn new_zone_counts_from_now_and_decides_the_hour() {
    let at_noon = Some("0 12 * * *");
    let mut harness = Harness::at_minute(61);
    harness.offer_job(job(1, at_noon));
    // Noon in Tokyo is 03:00 UTC, which has passed today.
    harness.set_minute(240);
    let mut in_tokyo = job(2, at_noon);
    in_tokyo.set_time_zone("Asia/Tokyo".parse().unwrap()).unwrap();
    assert!(is_quiet(&harness.offer_job(in_tokyo)));
    assert!(is_quiet(&harness.set_minute(12 * 60)));
    assert!(find_reserve(&harness.set_minute(27 * 60)).is_some());
}
