//! Tests of the assessment: it keeps every problem, treats missing input as unknown, and ignores all wording.

use super::truths::{Case, web};
use super::*;
use ReplicaPhase as P;
use StatusReason as R;

fn reasons(state: &AppState) -> Vec<StatusReason> {
    state.problems.iter().map(|problem| problem.reason).collect()
}

fn of_generation(generation: u64, phase: ReplicaPhase) -> ReplicaView {
    ReplicaView { generation: Some(generation), ..replica(phase) }
}

#[test]
fn crash_loop_hides_no_failed_job_and_the_worst_decides_the_health() {
    let mut case = Case::new();
    case.lineage.jobs.extend(["backup", "report"].map(|name| name.parse().unwrap()));
    let failed =
        |job: &str| ReplicaView { service: job.parse().unwrap(), since: WallTime(2), ..replica(P::Failed) };
    let rows = [failed("backup"), failed("report"), ReplicaView { restarts: 4, ..replica(P::Starting) }];
    assert_eq!(case.enter(3, &rows), AppHealth::Failed);
    let entries = case.member.summary_at(None).attention;
    let listed: Vec<_> = entries.iter().map(|entry| entry.reason.unwrap()).collect();
    assert_eq!(listed, [R::JobFailed, R::JobFailed, R::CrashLoop]);
    assert_eq!(entries[2].command.as_deref(), Some("codeco logs replica/app-0/web-0 -n a"));
}

#[test]
fn stalled_version_stops_its_rollout_at_once_only_if_it_fails() {
    let mut case = Case::new();
    case.waited = Micros::from_secs(15);
    case.lineage.failed_versions.push(web(0).0);
    case.lineage.outdated.insert((web(0).0, 1));
    let assess = |case: &Case, new| case.judge(2, &[of_generation(1, P::Running), new]);
    let slow = of_generation(2, P::Starting);
    assert_eq!(assess(&case, slow.clone()).health, AppHealth::Changing);
    for origin in [Origin::OwnHome, Origin::OtherHome, Origin::Backup] {
        case.origin = origin;
        let state = assess(&case, ReplicaView { restarts: 1, ..slow.clone() });
        assert_eq!((reasons(&state), state.problems[0].cause), (vec![R::RolloutStopped], Some(R::CrashLoop)));
    }
    case.origin = Origin::OwnHome;
    case.waited = Micros::from_secs(60);
    let probed = ReplicaView { reason: Some(R::NotReady), ..slow.clone() };
    assert_eq!(assess(&case, probed).health, AppHealth::Changing);
    case.waited = Micros::from_secs(600);
    assert_eq!(assess(&case, slow).problems[0].cause, Some(R::NotReady));
}

#[test]
fn new_copy_beside_the_old_one_stops_its_rollout_at_once_only_if_it_fails() {
    let mut case = Case::new();
    case.waited = Micros::from_secs(15);
    case.lineage.failed_versions.push(web(0).0);
    case.lineage.outdated.insert((web(0).0, 1));
    case.lineage.blocked.insert(web(0));
    let assess =
        |reason| case.judge(2, &[ReplicaView { reason: Some(reason), ..of_generation(1, P::Running) }]);
    let slow = assess(R::NextCopyStarting);
    assert_eq!((slow.health, reasons(&slow)), (AppHealth::Changing, vec![]));
    let crashed = assess(R::CrashLoop);
    assert_eq!(reasons(&crashed), [R::RolloutStopped]);
    assert_eq!(crashed.problems[0].replica_with_log(), Some((&web(0).0, 0)));
    for cause in [R::ImageUnavailable, R::CannotStart] {
        let failed = assess(cause);
        assert_eq!((reasons(&failed), failed.problems[0].cause), (vec![R::RolloutStopped], Some(cause)));
    }
}

#[test]
fn drain_is_a_problem_only_if_its_replica_cannot_leave() {
    let mut case = Case::new();
    case.is_draining = true;
    case.waited = Micros::from_secs(5);
    let serving = of_generation(1, P::Running);
    let state = case.judge(2, std::slice::from_ref(&serving));
    assert_eq!((state.health, reasons(&state)), (AppHealth::Changing, vec![]));
    case.lineage.blocked.insert(web(0));
    assert_eq!(reasons(&case.judge(2, &[serving.clone(), of_generation(1, P::Starting)])), []);
    assert_eq!(reasons(&case.judge(2, std::slice::from_ref(&serving))), [R::DrainBlocked]);
    case.lineage.blocked.clear();
    case.origin = Origin::Backup;
    assert_eq!(reasons(&case.judge(2, &[serving])), [R::DrainBlocked]);
}

#[test]
fn job_that_waits_on_purpose_is_healthy_and_one_that_fits_nowhere_is_not() {
    let mut case = Case::new();
    case.lineage.may_wait.push(web(0).0);
    let deferred = ReplicaView { reason: Some(R::Deferred), ..replica(P::Pending) };
    assert_eq!(case.judge(2, &[deferred]).health, AppHealth::Well);
    assert_eq!(reasons(&case.judge(2, &[replica(P::Pending)])), [R::InsufficientCapacity]);
}

#[test]
fn ready_replica_whose_source_is_not_known_is_not_healthy() {
    let row = ReplicaView { reason: Some(R::SourceUnknown), ..replica(P::Running) };
    assert_eq!(Case::new().judge(2, &[row]).health, AppHealth::Unknown);
}

#[test]
fn no_message_changes_an_assessment_or_its_advice() {
    let phases = [
        P::Pending,
        P::Reserving,
        P::Starting,
        P::Running,
        P::Stopping,
        P::Finished,
        P::Failed,
        P::Lost,
        P::Unknown,
    ];
    let row_reasons = [
        None,
        Some(R::Scheduling),
        Some(R::ImageUnavailable),
        Some(R::SourceUnavailable),
        Some(R::ReportedByLeader),
        Some(R::ServiceNameTaken),
    ];
    // Earlier releases have decided by each of these.
    let texts = [
        "",
        "asking clusters for bids",
        "a source is held by x: last data ",
        "belongs to application",
        "ErrImagePull; (ImageNotFound)",
        "zzz",
    ];
    let mut case = Case::new();
    let mut rng = fastrand::Rng::with_seed(1);
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..2_000 {
        case.waited = Micros::from_secs([0, 5, 60, 600][rng.usize(..4)]);
        case.origin = [Origin::OwnHome, Origin::OtherHome, Origin::Backup][rng.usize(..3)];
        case.is_draining = rng.u8(..4) == 0;
        case.lineage.jobs = Vec::from_iter((rng.u8(..4) == 0).then(|| web(0).0));
        case.lineage.failed_versions = Vec::from_iter((rng.u8(..4) == 0).then(|| web(0).0));
        let row = |_| ReplicaView {
            index: rng.u32(..2),
            restarts: rng.u32(..2),
            reason: row_reasons[rng.usize(..row_reasons.len())],
            ..of_generation(1, phases[rng.usize(..phases.len())])
        };
        let rows: Vec<_> = (0..2).map(row).collect();
        let outcomes = texts.map(|text| {
            let rows: Vec<_> =
                rows.iter().map(|row| ReplicaView { message: text.to_owned(), ..row.clone() }).collect();
            let state = case.judge(2, &rows);
            let problems = state.advised_problems(&app_key("a", 0), None).into_iter();
            (state.health, problems.map(|it| (it.reason, it.cause, it.next, it.command)).collect::<Vec<_>>())
        });
        assert!(outcomes.iter().all(|outcome| *outcome == outcomes[0]), "{rows:#?} {outcomes:#?}");
        seen.extend(outcomes[0].1.iter().map(|(reason, ..)| *reason));
    }
    assert!(seen.len() >= 12, "{seen:?}");
}

#[test]
fn state_that_0_3_0_has_stored_keeps_its_problems() {
    let stored = json!({
        "health": "Short", "trouble": "Waiting", "since": 5, "is_found": false, "generation": 2, "declared": 2, "wanted": 2,
        "ready": 0, "is_deleting": false, "keeps_workloads": false, "is_outcome_awaited": false, "all_ready": [false, 5],
        "all_placed": [false, 5], "progressing": [false, 1],
        "explanation": {"message": "web-0 has no place", "detail": "no gpu", "replica": null},
        "failed_run": {"service": "backup", "index": 0, "at": 3, "detail": "exit code 3"},
        "impairment": {"part": "Scaling", "explanation": {"message": "SignalMissing", "replica": null}, "since": 4},
        "home": codeco_protocol::ids::MemberId(7),
    });
    let state: AppState = serde_json::from_value(stored).unwrap();
    let problems: Vec<_> = state.problems.iter().map(|it| (it.reason, it.to_string(), it.since)).collect();
    assert_eq!(
        problems,
        [
            (R::JobFailed, "the last run of backup-0 failed: exit code 3".to_owned(), Some(WallTime(3))),
            (R::Unschedulable, "web-0 has no place: no gpu".to_owned(), None),
            (R::ScalingImpaired, "SignalMissing".to_owned(), Some(WallTime(4))),
        ]
    );
    assert_eq!(serde_json::from_str::<AppState>(&serde_json::to_string(&state).unwrap()).unwrap(), state);
}

#[test]
fn rollout_that_stops_for_lack_of_capacity_does_not_blame_the_version() {
    let mut case = Case::new();
    case.lineage.failed_versions.push(web(0).0);
    case.lineage.outdated.insert((web(0).0, 1));
    case.lineage.unplaceable.insert(web(0));
    let state = case.judge(2, &[of_generation(1, P::Running)]);
    assert_eq!((reasons(&state), state.problems[0].cause), (vec![R::RolloutStopped], Some(R::Unschedulable)));
}

#[test]
fn stopped_rollout_reports_an_outage_only_if_it_is_known() {
    let mut case = Case::new();
    case.lineage.failed_versions.push(web(0).0);
    let unasked = ReplicaView { reason: Some(R::ClusterUnreachable), ..replica(P::Unknown) };
    for (row, is_down) in [(replica(P::Failed), true), (replica(P::Running), false), (unasked, false)] {
        let message = &case.judge(2, &[row]).problems[0].message;
        assert_eq!(message.contains("no replica is ready"), is_down, "{message}");
    }
}

#[test]
fn crash_loop_lasts_while_its_replica_is_ready_between_crashes() {
    for (restarts, expected) in [(1, AppHealth::Well), (2, AppHealth::Short)] {
        let mut case = Case::new();
        case.waited = Micros::from_secs(1);
        case.enter(2, &[ReplicaView { restarts, ..replica(P::Starting) }]);
        let ready = [ReplicaView { restarts, ..replica(P::Running) }];
        assert_eq!(case.enter(3, &ready), expected);
        case.waited = Micros::from_secs(31);
        assert_eq!(case.enter(4, &ready), AppHealth::Well);
    }
}

#[test]
fn stopped_rollout_keeps_its_evidence_after_the_broken_copy_is_gone() {
    let mut case = Case::new();
    case.lineage.failed_versions.push(web(0).0);
    case.lineage.outdated.insert((web(0).0, 1));
    let broken =
        ReplicaView { restarts: 3, message: "exit code 3".to_owned(), ..of_generation(2, P::Starting) };
    case.enter(2, &[of_generation(1, P::Running), broken]);
    case.enter(3, &[of_generation(1, P::Running)]);
    let problem = &case.judge(4, &[of_generation(1, P::Running)]).problems[0];
    assert_eq!((problem.cause, problem.detail.as_deref()), (Some(R::CrashLoop), Some("exit code 3")));
    assert_eq!(problem.replica_with_log(), None, "that would be the log of the old copy");
}

#[test]
fn blocked_update_is_advised_to_raise_its_budget_only_if_that_helps() {
    let mut case = Case::new();
    case.lineage.blocked.insert(web(0));
    let names_budget = |case: &Case| {
        let problems = case.judge(2, &[replica(P::Running)]).advised_problems(&app_key("a", 0), None);
        problems[0].next.as_ref().unwrap().contains("maxUnavailable")
    };
    assert!(!names_budget(&case));
    case.lineage.must_stop_first.insert(web(0));
    assert!(names_budget(&case));
}
