use codeco_protocol::api::StatusReason;
use serde_json::{Value, json};

use super::*;
use crate::kubernetes::AppStatus;

/// An application in the fleet's generation 2, whose service `web` has one replica.
struct Case {
    app: AppView,
    unheard: BTreeSet<ClusterName>,
    terms: Terms,
    judge: Judge,
}

fn row(phase: ReplicaPhase, generation: u64, message: &str) -> ReplicaView {
    serde_json::from_value(json!({
        "app": "shop", "namespace": "default", "service": "web", "index": 0, "cluster": "east", "node": "a",
        "phase": phase, "ready": phase == ReplicaPhase::Running, "token": "1.1.1.1", "mandate": 1, "since": 1,
        "generation": generation, "restarts": 0, "stale": false, "ageMs": 0, "message": message,
    }))
    .unwrap()
}

fn running(generation: u64) -> ReplicaView {
    row(ReplicaPhase::Running, generation, "")
}

fn reported_by_leader(phase: ReplicaPhase) -> ReplicaView {
    ReplicaView { reason: Some(StatusReason::ReportedByLeader), ..row(phase, 2, "") }
}

fn unpullable() -> ReplicaView {
    ReplicaView {
        mandate: None,
        reason: Some(StatusReason::ImageUnavailable),
        ..row(ReplicaPhase::Starting, 2, "container main waits: ErrImagePull: not found")
    }
}

fn rollout(phase: RolloutPhase) -> Value {
    json!([{
        "service": "web", "generation": 2, "phase": phase, "wave": 1, "waves": 2, "clusters": 2, "clustersUpdated": 1,
        "message": "it is in east",
    }])
}

fn rejection(message: &str) -> EventView {
    serde_json::from_value(json!({
        "at": 1, "type": "Warning", "reason": "Rejected", "object": { "kind": "Replica", "name": "shop/web-0" },
        "member": "east/a", "message": message, "count": 1, "firstAt": 1,
    }))
    .unwrap()
}

fn at(second: u64) -> BootTime {
    BootTime(0) + Micros::from_secs(second)
}

impl Case {
    fn settled() -> Self {
        let app = json!({
            "namespace": "default", "name": "shop", "uid": "00000000-0000-4000-8000-000000000001", "generation": 2,
            "observedGeneration": 2, "phase": "Running", "profile": "Latency", "replicasWanted": 1, "replicasReady": 1,
            "clusters": ["east"], "createdAt": 1, "durableOn": 1,
            "services": [{
                "name": "web", "replicasWanted": 1, "replicasReady": 1, "resources": { "cpu": 1, "memory": 1 },
                "partitionPolicy": "autonomous",
            }],
        });
        let app = serde_json::from_value(app).unwrap();
        Self { app, unheard: BTreeSet::new(), terms: Terms::default(), judge: Judge::new(at(0)) }
    }

    fn changing() -> Self {
        let mut case = Self::settled();
        case.app.observed_generation = 1;
        case
    }

    fn job(kind: JobKind) -> Self {
        let mut case = Self::settled();
        case.app.services[0].job = Some(kind);
        case
    }

    fn status(&mut self, second: u64, replicas: &[ReplicaView]) -> AppStatus {
        let sight = Sight {
            app: &self.app,
            replicas,
            deliveries: &[],
            are_deliveries_stale: self.terms.may_be_delivered,
            unheard: &self.unheard,
            generation: 2,
            terms: self.terms,
        };
        AppStatus::new(7, &self.judge.judge(at(second), &sight), "").with_replicas(&sight)
    }

    fn conditions(&mut self, second: u64, replicas: &[ReplicaView]) -> String {
        words(&self.status(second, replicas))
    }
}

/// Returns the conditions after `Accepted` in one line.
fn words(status: &AppStatus) -> String {
    let word = |it: &codeco_protocol::api::StatusCondition| format!("{}={}", it.kind, it.status);
    status.conditions[1..].iter().map(word).collect::<Vec<_>>().join(" ")
}

const READY: &str = "Ready=True";
const RECONCILING: &str = "Ready=False Reconciling=True";
const STALLED: &str = "Ready=False Stalled=True";
const UNKNOWN: &str = "Ready=Unknown";

#[test]
fn change_is_ready_only_when_the_views_show_it_everywhere() {
    assert_eq!(Case::settled().conditions(0, &[running(2)]), READY);
    assert_eq!(Case::changing().conditions(0, &[running(1)]), RECONCILING);
    assert_eq!(Case::settled().conditions(0, &[row(ReplicaPhase::Starting, 2, "")]), RECONCILING);
    assert_eq!(Case::settled().conditions(0, &[]), RECONCILING);

    let mut stale = Case::changing();
    stale.app.generation = 1;
    assert_eq!(stale.conditions(0, &[running(1)]), RECONCILING, "the view is older than the apply");

    let mut undelivered = Case::settled();
    undelivered.terms.may_be_delivered = true;
    assert_eq!(undelivered.conditions(0, &[running(2)]), RECONCILING);
}

#[test]
fn bad_image_stalls_after_a_minute_in_the_kubelets_words() {
    let mut case = Case::changing();
    let rows = [running(1), unpullable()];
    assert_eq!([0, 59].map(|second| case.conditions(second, &rows)), [RECONCILING; 2]);
    let status = case.status(60, &rows);
    assert_eq!(words(&status), STALLED);
    assert!(status.error_msg.ends_with("ErrImagePull: not found"), "{status:?}");
    case.app.observed_generation = 2;
    assert_eq!(case.conditions(61, &[running(2)]), READY);
}

#[test]
fn passing_failure_and_slow_start_stall_only_at_the_deadline() {
    let mut case = Case::settled();
    let slow =
        [ReplicaView { restarts: 1, ..row(ReplicaPhase::Starting, 2, "Unhealthy: Readiness probe failed") }];
    assert_eq!(
        [0, 50].map(|second| case.conditions(second, &[unpullable(), slow[0].clone()])),
        [RECONCILING; 2]
    );
    assert_eq!([60, 80, 599].map(|second| case.conditions(second, &slow)), [RECONCILING; 3]);
    let status = case.status(600, &slow);
    assert_eq!(status.holding("Stalled").unwrap().reason, "ProgressDeadlineExceeded");
    assert!(status.error_msg.contains("Readiness probe failed"), "{status:?}");
}

#[test]
fn copy_that_keeps_ending_stalls_by_the_deadline_of_its_spec() {
    let mut case = Case::settled();
    case.terms.progress_deadline = Some(Micros::from_secs(90));
    let rows = [ReplicaView { restarts: 3, ..row(ReplicaPhase::Starting, 2, "") }];
    assert_eq!([0, 89, 90].map(|second| case.conditions(second, &rows)), [RECONCILING, RECONCILING, STALLED]);
}

#[test]
fn copy_that_keeps_ending_stalls_after_a_minute_though_it_moves_or_is_ready_for_a_moment() {
    let crashing = |restarts| ReplicaView { restarts, ..row(ReplicaPhase::Starting, 2, "") };
    let moved = ReplicaView { token: Some("1.1.1.2".to_owned()), ..crashing(1) };
    for (between, last) in [(row(ReplicaPhase::Lost, 2, ""), moved), (running(2), crashing(4))] {
        let mut case = Case::changing();
        assert_eq!([0, 20].map(|second| case.conditions(second, &[crashing(3)])), [RECONCILING; 2]);
        let second = if between.ready { 30 } else { 55 };
        assert_eq!(case.conditions(second, &[between]), RECONCILING);
        assert_eq!(case.conditions(60, &[last]), STALLED);
    }
}

#[test]
fn replica_that_overcomes_its_crashes_leaves_the_next_a_whole_minute() {
    let crashing = |index| ReplicaView { index, restarts: 3, ..row(ReplicaPhase::Starting, 2, "") };
    let mut case = Case::changing();
    case.conditions(0, &[crashing(0)]);
    let rows = [running(2), crashing(1)];
    assert_eq!(
        [50, 109, 110].map(|second| case.conditions(second, &rows)),
        [RECONCILING, RECONCILING, STALLED]
    );
}

#[test]
fn refused_pod_stalls_through_its_tries_unless_another_node_takes_it() {
    let refused = || {
        let mut case = Case::changing();
        case.judge.handle_warnings(&[rejection("an earlier reason"), rejection("exceeded quota: small")]);
        assert_eq!(case.conditions(0, &[running(1)]), RECONCILING);
        case
    };
    let trying = [running(1), row(ReplicaPhase::Starting, 2, "")];

    let mut case = refused();
    case.conditions(10, &trying);
    let status = case.status(60, &[reported_by_leader(ReplicaPhase::Starting)]);
    assert_eq!(words(&status), STALLED);
    assert!(status.error_msg.ends_with("web-0 is rejected: exceeded quota: small"), "{status:?}");
    assert_eq!(case.conditions(61, &trying), STALLED);

    let mut case = refused();
    assert_eq!([10, 60, 120].map(|second| case.conditions(second, &trying)), [RECONCILING; 3]);
}

#[test]
fn long_rollout_does_not_stall_while_it_advances_or_waits_as_asked() {
    let mut case = Case::changing();
    for step in 0..4 {
        let rows = [0, 1, 2, 3].map(|index| ReplicaView { index, ..running(1 + u64::from(index < step)) });
        assert_eq!(case.conditions(u64::from(step) * 500, &rows), RECONCILING);
    }
    for phase in [RolloutPhase::Soaking, RolloutPhase::Waiting] {
        let mut case = Case::changing();
        case.app.rollouts = serde_json::from_value(rollout(phase)).unwrap();
        // The change mends this copy when its wave comes.
        let broken = [ReplicaView { generation: Some(1), mandate: Some(1), ..unpullable() }];
        assert_eq!([0, 86_400].map(|second| case.conditions(second, &broken)), [RECONCILING; 2]);
    }
}

#[test]
fn stopped_rollout_stalls() {
    let mut case = Case::changing();
    case.app.rollouts = serde_json::from_value(rollout(RolloutPhase::Stopped)).unwrap();
    assert_eq!([0, 60].map(|second| case.conditions(second, &[running(1)])), [RECONCILING, STALLED]);
}

#[test]
fn replica_that_is_not_heard_is_unknown_for_any_time() {
    for silent in [
        row(ReplicaPhase::Lost, 2, ""),
        row(ReplicaPhase::Reserving, 2, ""),
        reported_by_leader(ReplicaPhase::Running),
    ] {
        let mut case = Case::settled();
        case.unheard.insert(ClusterName::new("east").unwrap());
        let rows = [silent];
        assert_eq!([0, 86_400].map(|second| case.conditions(second, &rows)), [UNKNOWN; 2]);
        assert_eq!(case.status(86_400, &rows).placements[0].phase, "Unknown");
    }
    let lacking = ReplicaView { index: 1, ..row(ReplicaPhase::Starting, 2, "") };
    assert_eq!(Case::settled().conditions(0, &[row(ReplicaPhase::Lost, 2, ""), lacking]), RECONCILING);
}

#[test]
fn replica_that_waits_for_its_data_names_the_way_out() {
    let mut case = Case::settled();
    let awaits = EventView { reason: "AwaitsData".to_owned(), ..rejection("forget the node") };
    case.judge.handle_warnings(&[awaits]);
    let status = case.status(0, &[row(ReplicaPhase::Lost, 2, "")]);
    assert_eq!(words(&status), UNKNOWN);
    assert!(status.conditions[1].message.ends_with("may still be running; forget the node"), "{status:?}");
}

#[test]
fn job_is_complete_or_failed_and_a_scheduled_one_holds_nothing_up() {
    let after = |kind, phase| {
        let mut case = Case::job(kind);
        case.conditions(0, &[running(2)]);
        case.conditions(86_400, &[row(phase, 2, "")])
    };
    assert_eq!(after(JobKind::Once, ReplicaPhase::Running), RECONCILING);
    assert_eq!(after(JobKind::Once, ReplicaPhase::Finished), "Ready=True Complete=True");
    assert_eq!(after(JobKind::Once, ReplicaPhase::Failed), "Ready=False Stalled=True Failed=True");
    for phase in [ReplicaPhase::Running, ReplicaPhase::Finished, ReplicaPhase::Failed] {
        assert_eq!(after(JobKind::Scheduled, phase), READY);
    }
    // The result of the version before says nothing about this one.
    for phase in [ReplicaPhase::Finished, ReplicaPhase::Failed] {
        let mut case = Case::job(JobKind::Once);
        case.app.observed_generation = 1;
        assert_eq!(case.conditions(0, &[row(phase, 1, "")]), RECONCILING);
    }
}

#[test]
fn refusal_that_may_pass_stalls_after_a_minute() {
    let after = |second| {
        let judgement =
            Judge::new(at(0)).judge_passing_refusal(at(second), Terms::default(), "full".to_owned());
        let status = AppStatus::new(7, &judgement, "");
        assert!(!status.accepts(7));
        words(&status)
    };
    assert_eq!([59, 60].map(after), [RECONCILING, STALLED]);
}

#[test]
fn change_that_waits_for_its_hub_is_not_ready_by_the_status_before() {
    let before = Case::settled().status(0, &[running(2)]);
    let waiting = AppStatus::waiting(Some(&before), 8, "not heard", "");
    assert_eq!((words(&waiting).as_str(), waiting.observed_generation), (UNKNOWN, 7));
}

#[test]
fn ready_copy_without_its_source_is_a_warning_with_the_fleets_condition() {
    let mut case = Case::settled();
    let condition = json!({
        "type": "SourcesAvailable", "status": "False", "reason": "SourceMissing", "message": "press/7 is gone",
        "lastTransitionTime": 1,
    });
    case.app.conditions.push(serde_json::from_value(condition).unwrap());
    let status = case.status(0, &[ReplicaView { sources: vec!["press/7".to_owned()], ..running(2) }]);
    let repeated = status.conditions.last().unwrap();
    assert_eq!((repeated.kind.as_str(), repeated.status.as_str()), ("SourcesAvailable", "False"));
    assert_eq!((status.is_ready(), status.error_msg.as_str()), (true, "press/7 is gone"));
    assert_eq!(status.placements[0].sources, ["press/7"]);
}

#[test]
fn no_message_changes_a_condition() {
    let slow = row(ReplicaPhase::Starting, 2, "");
    for replica in
        [unpullable(), slow, reported_by_leader(ReplicaPhase::Running), row(ReplicaPhase::Failed, 2, "")]
    {
        // Earlier releases have decided by each of these.
        let verdicts = ["", "zzz", "ErrImagePull", "its node has not been heard on it"].map(|message| {
            let mut case = Case::settled();
            case.unheard.extend(replica.ready.then(|| ClusterName::new("east").unwrap()));
            let rows = [ReplicaView { message: message.to_owned(), ..replica.clone() }];
            [0, 60, 600].map(|second| {
                let conditions = case.status(second, &rows).conditions.into_iter();
                conditions.map(|it| (it.kind, it.status, it.reason)).collect::<Vec<_>>()
            })
        });
        assert!(verdicts.iter().all(|verdict| *verdict == verdicts[0]), "{replica:?}: {verdicts:#?}");
    }
}

#[test]
fn problem_of_a_ready_application_is_a_warning_and_holds_up_no_change() {
    let mut case = Case::job(JobKind::Scheduled);
    case.app.health = Some(codeco_protocol::api::AppHealth::Failed);
    case.app
        .problems
        .push(codeco_protocol::api::Problem::new(StatusReason::JobFailed, "it failed".to_owned()));
    let status = case.status(0, &[row(ReplicaPhase::Failed, 2, "")]);
    assert_eq!(words(&status), "Ready=True Healthy=False");
    assert_eq!((status.conditions[2].reason.as_str(), status.error_msg.as_str()), ("Failed", "it failed"));
}
