//! Tests that each trouble has its own cause, words and time.

use super::super::home_watch::repeated_generation;
use super::*;
use ReplicaPhase as P;

/// A member with one application, which it judges after a long wait.
pub(super) struct Case {
    pub(super) member: Member,
    pub(super) lineage: Lineage,
    pub(super) origin: Origin,
    pub(super) is_draining: bool,
    pub(super) waited: Micros,
    hearing: Hearing,
    generation: u64,
    rolled_back: Option<codeco_protocol::api::RolledBack>,
    _folder: tempfile::TempDir,
}

impl Case {
    pub(super) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self {
            member: Member::start(folder.path(), 1),
            lineage: Lineage::default(),
            origin: Origin::OwnHome,
            hearing: Hearing::Led,
            is_draining: false,
            waited: Micros::from_secs(600),
            generation: 1,
            rolled_back: None,
            _folder: folder,
        }
    }

    pub(super) fn judge(&self, at: u64, rows: &[ReplicaView]) -> AppState {
        let view = AppView {
            generation: self.generation,
            rolled_back: self.rolled_back.clone(),
            replicas_ready: rows.iter().any(|row| row.ready).into(),
            replicas_finished: rows.iter().any(|row| row.phase == P::Finished).into(),
            ..view(P::Pending)
        };
        let circumstances = Circumstances {
            now: WallTime(at),
            lineage: &self.lineage,
            origin: self.origin,
            is_draining: &|_| self.is_draining,
            hearing: &|_| self.hearing,
            waited: if self.hearing == Hearing::Led { self.waited } else { Micros::ZERO },
            before: self.member.log.apps.get(&app_key("a", 0)),
        };
        assess_app(&view, rows, &circumstances).0
    }

    pub(super) fn enter(&mut self, at: u64, rows: &[ReplicaView]) -> AppHealth {
        let state = self.judge(at, rows);
        let health = state.health;
        self.member.log.set_app(WallTime(at), &app_key("a", 0), Some(state), Voice::Told, None);
        health
    }

    fn trouble(&mut self, at: Option<u64>) -> codeco_api::feed::Attention {
        self.member.summary_at(at).attention.remove(0)
    }
}

pub(super) fn web(index: u32) -> (codeco_protocol::ids::ServiceName, u32) {
    ("web".parse().unwrap(), index)
}

#[test]
fn rollout_of_a_silent_home_is_not_well_while_old_copies_serve() {
    let mut case = Case::new();
    case.origin = Origin::Backup;
    case.lineage.outdated.insert((web(0).0, 1));
    let old = ReplicaView { generation: Some(1), ..replica(P::Running) };
    let new = ReplicaView { generation: Some(2), ..replica(P::Starting) };
    assert_eq!(case.enter(2, &[new.clone(), old.clone()]), AppHealth::Unknown);
    assert_eq!(case.enter(3, &[ReplicaView { restarts: 3, ..new.clone() }, old.clone()]), AppHealth::Short);
    assert_eq!(case.trouble(None).since, None);
    case.origin = Origin::OtherHome;
    assert_eq!(case.enter(4, &[new, old]), AppHealth::Changing);
}

#[test]
fn past_has_no_words_or_counts_of_a_later_time() {
    let mut case = Case::new();
    case.enter(2, &[replica(P::Pending)]);
    case.enter(9, &[ReplicaView { message: "n is cordoned".to_owned(), ..replica(P::Pending) }]);
    assert!(case.trouble(None).message.ends_with("enough free resources: n is cordoned"));
    assert!(case.trouble(Some(5)).message.ends_with("enough free resources"));
    for (at, count) in [(10, 1), (20, 2)] {
        let lead = Some("n".parse().unwrap());
        let state = ClusterState {
            replicas: count,
            nodes_cordoned: count - 1,
            lead,
            ..cluster(ClusterHealth::Well, at)
        };
        case.member.log.set_cluster(WallTime(at), &cluster_name(0), Some(state), Voice::Told);
    }
    let cells = [Some(15), None].map(|at| case.member.summary_at(at).clusters.remove(0));
    assert_eq!(cells.map(|cell| (cell.replicas, cell.nodes_cordoned)), [(1, None), (2, Some(1))]);
}

#[test]
fn wait_for_data_has_its_own_cause_and_time_and_a_wait_for_a_wave_is_no_trouble() {
    let mut case = Case::new();
    let waiting = |reason| [ReplicaView { reason: Some(reason), ..replica(P::Pending) }];
    assert_eq!(case.enter(2, &waiting(StatusReason::WaitingForWave)), AppHealth::Changing);
    case.enter(3, &[replica(P::Pending)]);
    case.enter(4, &waiting(StatusReason::WaitingForData));
    let trouble = case.trouble(None);
    assert_eq!((trouble.cause, trouble.since), (AttentionCause::AppsAwaitData, Some(WallTime(4))));
    assert!(trouble.next.contains("codeco uncordon"));
}

#[test]
fn failed_run_stands_until_one_succeeds_or_the_application_changes() {
    let mut case = Case::new();
    case.lineage.jobs.push(web(0).0);
    let at = |phase, since| ReplicaView { since: WallTime(since), ..replica(phase) };
    let moved = [ReplicaView { node: None, ..replica(P::Finished) }];
    assert_eq!(case.enter(3, &[at(P::Failed, 2)]), AppHealth::Failed);
    assert_eq!(case.enter(4, &moved), AppHealth::Failed);
    assert_eq!(case.enter(5, &[at(P::Starting, 5)]), AppHealth::Failed);
    let trouble = case.trouble(None);
    assert_eq!((trouble.cause, trouble.since), (AttentionCause::RunFailed, Some(WallTime(2))));
    assert_eq!(trouble.message, "the last run of job a/app-0/web-0 failed");
    assert_eq!(case.member.summary_at(None).counts.apps_failed, 1);
    assert_eq!(case.enter(6, &[at(P::Finished, 6)]), AppHealth::Well);
    assert_eq!(case.enter(7, &[at(P::Failed, 7)]), AppHealth::Failed);
    case.generation = 2;
    assert_eq!(case.enter(8, &moved), AppHealth::Well);
}

#[test]
fn trouble_has_the_time_of_its_cause_or_none() {
    let mut case = Case::new();
    for (at, trouble) in [(2, ClusterTrouble::Nodes), (9, ClusterTrouble::NoLead)] {
        let state = ClusterState { trouble: Some(trouble), ..cluster(ClusterHealth::Degraded, at) };
        case.member.log.set_cluster(WallTime(at), &cluster_name(0), Some(state), Voice::Told);
    }
    assert_eq!(case.trouble(None).since, Some(WallTime(9)));
    let mut found = case.judge(10, &[replica(P::Pending)]);
    found.mark_found();
    case.member.log.set_app(WallTime(10), &app_key("a", 0), Some(found), Voice::Quiet, None);
    case.enter(11, &[replica(P::Pending)]);
    let trouble = case.trouble(None);
    assert_eq!((trouble.cause, trouble.since), (AttentionCause::AppsWaiting, None));
}

#[test]
fn cluster_without_a_lead_is_not_called_unheard() {
    let mut case = Case::new();
    case.hearing = Hearing::Leaderless;
    case.enter(2, &[replica(P::Lost)]);
    let row = case.member.log.app_rows(&Reading::present(&[]), None).0.remove(0);
    assert_eq!(
        row.message.unwrap(),
        "replica a/app-0/web-0 may still be running, but cluster c-0 has no reachable leader"
    );
}

#[test]
fn fence_replica_without_a_leader_is_not_blamed_on_its_version() {
    for (policy, cause) in [("fence", Some(StatusReason::NoLeader)), ("autonomous", None)] {
        let service = json!({
            "name": "web", "replicasWanted": 1, "replicasReady": 0, "resources": replica(P::Starting).resources.unwrap_or_default(),
            "partitionPolicy": policy,
        });
        let view = AppView { services: vec![serde_json::from_value(service).unwrap()], ..view(P::Starting) };
        let circumstances = Circumstances {
            now: WallTime(2),
            lineage: &Lineage::default(),
            origin: Origin::OwnHome,
            is_draining: &|_| false,
            hearing: &|_| Hearing::Leaderless,
            waited: Micros::from_secs(600),
            before: None,
        };
        let (state, _) = assess_app(&view, &[replica(P::Starting)], &circumstances);
        assert_eq!((state.problems[0].reason, state.problems[0].cause), (StatusReason::NotReady, cause));
    }
}

#[test]
fn replica_without_a_cluster_is_unknown_while_its_home_is_not_heard() {
    let mut case = Case::new();
    let rows = [ReplicaView { cluster: None, ..replica(P::Pending) }];
    assert_eq!(case.judge(2, &rows).health, AppHealth::Short);
    case.origin = Origin::Backup;
    assert_eq!(case.enter(2, &rows), AppHealth::Unknown);
    let row = case.member.log.app_rows(&Reading::present(&[]), None).0.remove(0);
    assert_eq!(
        row.message.unwrap(),
        "replica a/app-0/web-0 is not known to run anywhere, and the hub or agent that places it is unreachable"
    );
}

#[test]
fn cluster_that_an_agent_has_asked_in_vain_needs_attention() {
    let mut case = Case::new();
    case.member.log.lose_sight(WallTime(2), &cluster_name(0), &[], Voice::Told);
    assert_eq!(case.trouble(None).message, "cluster c-0 is unreachable from here");
}

#[test]
fn taken_name_of_a_service_is_not_cured_by_lower_requests() {
    let mut case = Case::new();
    let refused = |reason| [ReplicaView { reason: Some(reason), ..replica(P::Pending) }];
    case.enter(2, &refused(StatusReason::ServiceNameTaken));
    let next = case.trouble(None).next;
    assert!(next.contains("another name") && !next.contains("requests"), "{next}");
    case.generation = 2;
    case.enter(3, &refused(StatusReason::InsufficientCapacity));
    assert!(case.trouble(None).next.contains("lower its requests"));
}

#[test]
fn first_version_gets_no_advice_to_roll_back() {
    let mut case = Case::new();
    case.lineage.failed_versions.push(web(0).0);
    case.enter(2, &[replica(P::Failed)]);
    let trouble = case.trouble(None);
    assert_eq!(trouble.reason, Some(StatusReason::RolloutStopped));
    assert!(!trouble.next.contains("codeco rollback"), "{}", trouble.next);
}

#[test]
fn stopped_rollback_is_not_cured_by_another() {
    let mut case = Case::new();
    case.generation = 3;
    let rollback = super::super::states::Rollback { restored: 1, failure: None, at: None };
    case.lineage.failed_versions.push(web(0).0);
    let state = AppState { rollback: Some(rollback.into()), ..case.judge(2, &[replica(P::Failed)]) };
    case.member.log.set_app(WallTime(2), &app_key("a", 0), Some(state), Voice::Told, None);
    let next = case.trouble(None).next;
    assert!(next.contains("`codeco history app/app-0 -n a`") && !next.contains("codeco rollback"), "{next}");
}

#[test]
fn member_that_is_not_the_home_says_that_a_rollback_needs_it() {
    let mut case = Case::new();
    case.lineage.failed_versions.push(web(0).0);
    for home in [None, Some(Box::new(codeco_protocol::ids::MemberId(7)))] {
        let is_elsewhere = home.is_some();
        let state = AppState { home, ..case.judge(2, &[replica(P::Failed)]) };
        case.member.log.set_app(WallTime(2), &app_key("a", 0), Some(state), Voice::Told, None);
        assert_eq!(case.trouble(None).next.contains("that manages the app"), is_elsewhere);
    }
}

#[test]
fn silent_hub_comes_first_and_an_agent_says_whose_changes_it_lists() {
    let mut case = Case::new();
    case.member.log.keeper.is_hub = false;
    case.enter(2, &[replica(P::Lost)]);
    case.member.log.set_hub(WallTime(3), "hub", Some(HubState { is_heard: true, since: WallTime(3) }));
    assert!(case.member.summary_at(None).warnings.is_empty());
    case.member.log.set_hub(WallTime(4), "hub", Some(HubState { is_heard: false, since: WallTime(4) }));
    assert_eq!(case.trouble(None).cause, AttentionCause::HubSilent);
    assert!(case.member.summary_at(None).warnings[0].starts_with("no hub is reachable"));
}

#[test]
fn return_to_a_version_is_recognised_with_another_number_of_replicas() {
    let manifest = |image: &str, replicas: u32| {
        let service =
            json!({"serviceName": "web", "podspec": {"containers": [{"name": "c", "image": image}]}});
        serde_json::to_vec(&json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": "shop"},
            "spec": {"codecoapp-msspec": [service], "placement": {"replicas": replicas}},
        }))
        .unwrap()
    };
    let texts = [manifest("a", 1), manifest("b", 1), manifest("b", 3), manifest("a", 3), manifest("b", 1)];
    let versions: Vec<_> = (1..).zip(texts.iter().map(Vec::as_slice)).collect();
    let repeated = [2, 3, 4, 5].map(|count| repeated_generation(&versions[..count]));
    assert_eq!(repeated, [None, None, Some(1), Some(3)]);
}

#[test]
fn lack_of_a_source_needs_attention_although_every_replica_is_ready() {
    let mut case = Case::new();
    let judge = |reason: &str, seconds| {
        let condition = json!({
            "type": "SourcesAvailable", "status": "False", "reason": reason, "message": "press/2 is stale",
            "lastTransitionTime": 1,
        });
        let view =
            AppView { conditions: vec![serde_json::from_value(condition).unwrap()], ..view(P::Running) };
        let circumstances = Circumstances {
            now: WallTime(2),
            lineage: &Lineage::default(),
            origin: Origin::OwnHome,
            is_draining: &|_| false,
            hearing: &|_| Hearing::Led,
            waited: Micros::from_secs(seconds),
            before: None,
        };
        let without_source = (reason == "SourceMissing").then(|| "press/2 is stale".to_owned());
        assess_app(&view, &[ReplicaView { without_source, ..replica(P::Running) }], &circumstances)
    };
    let (searching, patience) = judge("NoSource", 4);
    assert_eq!((searching.health, patience), (AppHealth::Changing, Some(Micros::from_secs(6))));
    assert_eq!(judge("NoSource", 10).0.health, AppHealth::Short);
    let state = judge("SourceMissing", 0).0;
    case.member.log.set_app(WallTime(2), &app_key("a", 0), Some(state), Voice::Told, None);
    assert_eq!(
        case.trouble(None).message,
        "replica a/app-0/web-0 is running without the device or stream that it needs: press/2 is stale"
    );
}

#[test]
fn app_that_cannot_follow_its_load_is_well_and_needs_attention_since_its_first_problem() {
    let mut case = Case::new();
    let mut enter = |at, status: &str, reason: &str| {
        let condition = serde_json::json!({
            "type": "ScalingActive", "status": status, "reason": reason, "message": "web in east: no series",
            "lastTransitionTime": 1,
        });
        let view =
            AppView { conditions: vec![serde_json::from_value(condition).unwrap()], ..view(P::Running) };
        let circumstances = Circumstances {
            now: WallTime(at),
            lineage: &Lineage::default(),
            origin: Origin::OwnHome,
            is_draining: &|_| false,
            hearing: &|_| Hearing::Led,
            waited: Micros(0),
            before: None,
        };
        let (state, _) = assess_app(&view, &[replica(P::Running)], &circumstances);
        assert_eq!(state.health, AppHealth::Well);
        case.member.log.set_app(WallTime(at), &app_key("a", 0), Some(state), Voice::Told, None);
        case.member.summary_at(None).attention
    };
    assert_eq!(enter(2, "True", "NoProblem"), []);
    enter(3, "False", "SignalPartial");
    let trouble = enter(4, "False", "SignalMissing").remove(0);
    assert_eq!((trouble.cause, trouble.since), (AttentionCause::ScalingImpaired, Some(WallTime(3))));
    assert_eq!(trouble.message, "app a/app-0 cannot be autoscaled: web in east: no series");
    assert_eq!(enter(5, "True", "NoProblem"), []);
}

#[test]
fn last_soak_of_another_home_is_progressing() {
    let mut case = Case::new();
    case.origin = Origin::OtherHome;
    case.lineage.has_unfinished_waves = true;
    assert_eq!(case.enter(2, &[replica(P::Running)]), AppHealth::Changing);
    case.lineage.has_unfinished_waves = false;
    assert_eq!(case.enter(3, &[replica(P::Running)]), AppHealth::Well);
}

#[test]
fn home_that_a_cluster_ignores_says_so_once_the_other_home_has_had_time_to_connect() {
    let mut case = Case::new();
    case.lineage.other_home = Some((cluster_name(0), Some("east/n1".into())));
    case.waited = Micros::from_secs(1);
    assert!(case.judge(2, &[replica(P::Running)]).problems.is_empty());
    case.waited = Micros::from_secs(10);
    assert_eq!(case.enter(3, &[replica(P::Running)]), AppHealth::Changing);
    assert!(case.trouble(None).message.contains("east/n1 took over"));
}

#[test]
fn automatic_rollback_keeps_the_evidence_against_the_failed_version() {
    let mut case = Case::new();
    case.generation = 2;
    case.enter(2, &[ReplicaView { restarts: 3, message: "exit status 3".into(), ..replica(P::Starting) }]);
    case.generation = 3;
    case.rolled_back = Some(codeco_protocol::api::RolledBack {
        failed_generation: 2,
        restored_generation: 1,
        reason: "web has failed".into(),
        failed_manifest: String::new(),
    });
    for at in [3, 4] {
        case.enter(at, &[replica(P::Running)]);
        assert!(case.trouble(None).message.ends_with("web has failed: exit status 3"));
    }
}

#[test]
fn new_leader_does_not_call_nodes_unready_before_they_report() {
    let folder = tempfile::tempdir().unwrap();
    let mut member = Member::start(folder.path(), 1);
    let well = ClusterState { lead: Some("a".parse().unwrap()), ..cluster(ClusterHealth::Well, 2) };
    let after_election = ClusterState {
        lead: Some("b".parse().unwrap()),
        trouble: Some(ClusterTrouble::Nodes),
        ..cluster(ClusterHealth::Degraded, 3)
    };
    for (at, state) in [(2, well), (3, after_election)] {
        member.log.set_cluster(WallTime(at), &cluster_name(0), Some(state), Voice::Told);
    }
    let messages = member.messages().join("; ");
    assert!(messages.contains("yet to report") && !messages.contains("0 of 1"), "{messages}");
}
