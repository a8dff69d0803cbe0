//! Tests of the log's core and of its files. Rings and other bounds are small in tests, so that they overflow.

use std::collections::BTreeMap;
use std::path::Path;

use codeco_api::feed::{
    AppHealth, AttentionCause, ChangesQuery, ClusterHealth, SubjectKind, SummaryView, UpdateView,
};
use codeco_protocol::api::{AppView, NodeStatus, ReplicaPhase, ReplicaView, StatusReason};
use codeco_protocol::ids::{ClusterName, Namespace};
use codeco_protocol::units::{Micros, WallTime};
use serde_json::json;

use super::log::Keeper;
use super::store::Store;
use super::*;

mod problems;
mod truths;

fn cluster_name(number: u8) -> ClusterName {
    format!("c-{number}").parse().unwrap()
}

fn cluster(health: ClusterHealth, at: u64) -> ClusterState {
    ClusterState {
        health,
        trouble: (health == ClusterHealth::Degraded).then_some(ClusterTrouble::NoLead),
        since: Some(WallTime(at)),
        nodes: 1,
        nodes_ready: u32::from(health == ClusterHealth::Well),
        nodes_cordoned: 0,
        replicas: 0,
        lead: None,
        version: None,
        drained_since: None,
    }
}

fn app_key(namespace: &str, number: u8) -> AppKey {
    AppKey { namespace: namespace.parse().unwrap(), name: format!("app-{number}").parse().unwrap() }
}

fn replica(phase: ReplicaPhase) -> ReplicaView {
    let ready = phase == ReplicaPhase::Running;
    let mut row: ReplicaView = serde_json::from_value(json!({
        "app": "app-0", "namespace": "a", "service": "web", "index": 0, "phase": phase, "ready": ready, "since": 1,
        "restarts": 0, "stale": false, "ageMs": 0,
    }))
    .unwrap();
    if phase == ReplicaPhase::Pending {
        row.reason = Some(StatusReason::InsufficientCapacity);
        row.message = "no node has enough CPU".to_owned();
    } else {
        row.cluster = Some(cluster_name(0));
        row.node = Some("n".parse().unwrap());
    }
    row
}

/// Returns the view of an application with one replica.
fn view(phase: ReplicaPhase) -> AppView {
    serde_json::from_value(json!({
        "namespace": "a", "name": "app-0", "uid": "00000000-0000-4000-8000-000000000001", "generation": 1,
        "observedGeneration": 1, "phase": "Placing", "profile": "Latency", "replicasWanted": 1,
        "replicasReady": u32::from(phase == ReplicaPhase::Running), "clusters": [], "createdAt": 1, "durableOn": 1,
    }))
    .unwrap()
}

/// Judges an application of one replica that has lacked it for some seconds.
fn judged(phase: ReplicaPhase, hearing: Hearing, seconds: u64, at: u64) -> (AppState, Option<Micros>) {
    let circumstances = Circumstances {
        now: WallTime(at),
        lineage: &Lineage::default(),
        origin: Origin::OwnHome,
        is_draining: &|_| false,
        hearing: &|_| hearing,
        waited: Micros::from_secs(seconds),
        before: None,
    };
    assess_app(&view(phase), &[replica(phase)], &circumstances)
}

fn app(phase: ReplicaPhase, at: u64) -> AppState {
    judged(phase, Hearing::Led, 5, at).0
}

/// A member with its files.
struct Member {
    store: Store,
    log: ChangeLog,
}

impl Member {
    /// Starts a process, whose life is its time.
    fn start(folder: &Path, now: u64) -> Self {
        let (mut store, mut log) =
            Store::open(folder, Keeper { name: "hub".to_owned(), is_hub: true, life: now });
        log.resume(WallTime(now));
        store.save_span(&log);
        Self { store, log }
    }

    fn set_cluster(&mut self, at: u64, number: u8, health: ClusterHealth) -> Outcome {
        self.log.set_cluster(WallTime(at), &cluster_name(number), Some(cluster(health, at)), Voice::Told)
    }

    fn summary_at(&mut self, at: Option<u64>) -> SummaryView {
        self.log.summary(WallTime(0), &Reading { namespaces: &[], at: at.map(WallTime), reports: &[] })
    }

    fn health_at(&mut self, at: Option<u64>) -> Vec<ClusterHealth> {
        self.summary_at(at).clusters.iter().map(|cell| cell.health).collect()
    }

    fn messages(&self) -> Vec<String> {
        let changes = self.log.changes(&Reading::present(&[]), &ChangesQuery::default());
        changes.items.into_iter().map(|change| change.message).collect()
    }

    /// Makes one change of any kind.
    fn change(&mut self, rng: &mut fastrand::Rng, at: u64) {
        use ReplicaPhase as P;
        let now = WallTime(at);
        let name = cluster_name(rng.u8(..6));
        let key = app_key(["a", "a", "a", "b", "c"][rng.usize(..5)], rng.u8(..4));
        let phase = [P::Running, P::Starting, P::Pending, P::Lost, P::Failed][rng.usize(..5)];
        let voice = if rng.u8(..8) == 0 { Voice::Quiet } else { Voice::Told };
        let exists = rng.u8(..6) > 0;
        let log = &mut self.log;
        match rng.u8(..12) {
            0 | 1 => {
                let health =
                    [ClusterHealth::Well, ClusterHealth::Degraded, ClusterHealth::Silent][rng.usize(..3)];
                log.set_cluster(now, &name, exists.then(|| cluster(health, at)), voice);
            }
            2 => log.set_figures(&name, Figures { carbon: Some(rng.u16(..3)), ..Figures::default() }),
            3 => {
                let status = [NodeStatus::Ready, NodeStatus::NotReady, NodeStatus::Unknown][rng.usize(..3)];
                let state = NodeState { status, ..NodeState::unheard(None, Some(now)) };
                let key = NodeKey { cluster: name, name: "n".parse().unwrap() };
                log.set_node(now, &key, exists.then_some(state), voice);
            }
            4 => drop(log.set_hub(now, "other", Some(HubState { is_heard: rng.bool(), since: now }))),
            5..=8 => drop(log.set_app(now, &key, exists.then(|| app(phase, at)), voice, None)),
            9 | 10 => {
                let row = replica(P::Running);
                let key = ReplicaKey {
                    app: key,
                    service: row.service,
                    index: 0,
                    cluster: Some(name),
                    node: row.node,
                };
                log.set_replica(now, &key, exists.then(|| ReplicaState::new(phase, 0, now, now)), voice);
            }
            _ => {
                log.set_warnings(
                    exists.then(|| "a cluster gives no answer".to_owned()).into_iter().collect(),
                );
            }
        }
    }
}

/// Applies an update as a client does.
fn apply(summary: &mut Option<SummaryView>, update: UpdateView) {
    if update.summary.is_some() {
        *summary = update.summary;
        return;
    }
    let summary = summary.as_mut().unwrap();
    assert_eq!(update.from.as_ref(), Some(&summary.cursor));
    let mut cells: BTreeMap<_, _> =
        summary.clusters.drain(..).chain(update.clusters).map(|cell| (cell.name.clone(), cell)).collect();
    cells.retain(|name, _| !update.clusters_gone.contains(name));
    let new = update.changes.into_iter().filter(|change| change.subject.kind != SubjectKind::Replica);
    summary.changes = new.chain(summary.changes.clone()).take(20).collect();
    summary.clusters = cells.into_values().collect();
    summary.at = update.at;
    summary.cursor = update.cursor;
    summary.counts = update.counts.unwrap();
    summary.attention = update.attention.unwrap();
    summary.warnings = update.warnings.unwrap();
    summary.history_since = update.history_since;
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_summary_and_its_updates_equal_a_fresh_summary_across_resumes_overflow_and_restarts() {
    let mut continued = 0;
    let mut begun_anew = 0;
    for seed in 0..6 {
        let folder = tempfile::tempdir().unwrap();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut member = Member::start(folder.path(), 1);
        let confined: Vec<Namespace> = vec!["b".parse().unwrap()];
        // Each reader has its namespaces, the mean number of changes between its reads, and its summary.
        let mut readers = [(&[][..], 1, None), (&[], 10, None), (&confined, 3, None), (&confined, 150, None)];
        for now in 2..1_000 {
            member.change(&mut rng, now);
            member.store.save_records(&member.log);
            match rng.u16(..300) {
                0 => member = Member::start(folder.path(), now),
                1..20 => member.log.end_catching_up(),
                _ => {}
            }
            for (namespaces, pause, summary) in &mut readers {
                if rng.u32(..*pause) > 0 {
                    continue;
                }
                let after = summary.as_ref().map(|summary: &SummaryView| summary.cursor.clone());
                let update = member.log.update(WallTime(now), namespaces, after.as_deref());
                let reading = Reading::present(namespaces);
                assert!(update.changes.iter().all(|change| reading.sees(change.subject.namespace.as_ref())));
                continued += usize::from(update.summary.is_none());
                begun_anew += usize::from(update.summary.is_some() && after.is_some());
                apply(summary, update);
                member.log.overviews.clear();
                let fresh = member.log.summary(WallTime(now), &reading);
                assert_eq!(summary.as_ref(), Some(&fresh), "seed {seed}, time {now}");
                let mut subjects = fresh.attention.iter().flat_map(|entry| &entry.subjects);
                assert!(subjects.all(|subject| reading.sees(subject.namespace.as_ref())));
            }
        }
    }
    assert!(begun_anew > 50 && continued > 2 * begun_anew, "{continued} continued, {begun_anew} begun anew");
}

#[test]
fn past_equals_what_the_present_was_also_after_a_restart() {
    for seed in 0..20 {
        let folder = tempfile::tempdir().unwrap();
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut member = Member::start(folder.path(), 1);
        let state = |log: &ChangeLog, at| {
            let reading = Reading { namespaces: &[], at, reports: &[] };
            // An explanation may be reworded without a record.
            let apps =
                log.app_rows(&reading, None).0.into_iter().map(|row| (row.name, row.health, row.since));
            (apps.collect::<Vec<_>>(), log.node_rows(&reading).0, log.replica_rows(&reading).0)
        };
        let mut states = Vec::new();
        // So few changes overflow no ring.
        for now in 2..14 {
            member.change(&mut rng, now);
            member.store.save_records(&member.log);
            states.push((now, state(&member.log, None)));
        }
        let member = Member::start(folder.path(), 100);
        for (at, expected) in states {
            assert_eq!(state(&member.log, Some(WallTime(at))), expected, "seed {seed}, time {at}");
        }
    }
}

#[test]
fn restart_is_a_gap_that_logs_no_false_failure_and_keeps_the_time_of_a_true_one() {
    use ClusterHealth::{Silent, Unknown, Well};
    let folder = tempfile::tempdir().unwrap();
    let mut member = Member::start(folder.path(), 10);
    for number in 0..3 {
        member.set_cluster(20, number, Well);
    }
    member.set_cluster(30, 2, Silent);
    member.store.save_records(&member.log);
    let told = member.messages();

    let mut member = Member::start(folder.path(), 100);
    let outcomes = [0, 1, 2].map(|number| member.set_cluster(101, number, Silent));
    assert_eq!(outcomes, [Outcome::Held, Outcome::Held, Outcome::Changed]);
    assert_eq!(member.health_at(None), [Unknown, Unknown, Silent]);
    member.set_cluster(102, 0, Well);
    assert_eq!((member.messages(), member.log.awaited()), (told, 1));

    member.log.end_catching_up();
    member.set_cluster(120, 1, Silent);
    assert_eq!(member.messages()[0], "cluster c-1 is unreachable");
    let summary = member.summary_at(None);
    let since: Vec<_> = summary.clusters.iter().map(|cell| cell.since.unwrap().0).collect();
    assert_eq!(since, [20, 120, 30]);
    assert_eq!((summary.attention[0].cause, summary.attention[0].count), (AttentionCause::ClustersSilent, 2));

    let in_gap = member.summary_at(Some(50));
    assert_eq!(in_gap.gap.map(|gap| (gap.from.0, gap.to.0)), Some((30, 100)));
    assert_eq!(member.health_at(Some(50)), [Well, Well, Silent]);
    assert_eq!(member.health_at(Some(25)), [Well, Well, Well]);
    assert_eq!(member.summary_at(Some(5)).warnings, ["the log of hub begins after that time"]);
}

#[test]
fn burst_of_applications_pushes_out_no_change_of_a_cluster_and_says_what_it_has_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let mut member = Member::start(folder.path(), 10);
    member.set_cluster(20, 0, ClusterHealth::Silent);
    for number in 0..100 {
        let at = 30 + u64::from(number);
        member.log.set_app(
            WallTime(at),
            &app_key("a", number),
            Some(app(ReplicaPhase::Running, at)),
            Voice::Told,
            None,
        );
        member.store.save_records(&member.log);
    }
    let mut member = Member::start(folder.path(), 200);
    assert_eq!(member.summary_at(None).counts.apps, 100);
    assert_eq!(member.messages().last().unwrap(), "cluster c-0 is unreachable");
    let past = member.summary_at(Some(25));
    assert_eq!(past.history_since, Some(WallTime(10)));
    assert!(past.warnings[0].starts_with("the log of apps no longer reaches back"), "{:?}", past.warnings);
}

#[test]
fn start_is_no_trouble_until_it_lasts_and_silence_is_no_failure() {
    use AppHealth::{Changing, Short, Unknown, Well};
    use Hearing::{Leaderless, Led, Silent};
    use ReplicaPhase as P;
    for (phase, hearing, seconds, health) in [
        (P::Running, Led, 0, Well),
        (P::Reserving, Led, 5, Changing),
        (P::Starting, Led, 60, Changing),
        (P::Starting, Led, 600, Short),
        (P::Pending, Led, 0, Changing),
        (P::Pending, Led, 5, Short),
        (P::Failed, Led, 0, Short),
        (P::Lost, Led, 0, Short),
        (P::Lost, Leaderless, 0, Unknown),
        (P::Lost, Leaderless, 60, Short),
        (P::Lost, Silent, 600, Unknown),
    ] {
        let (state, patience) = judged(phase, hearing, seconds, 1);
        assert_eq!(state.health, health, "{phase:?} in a cluster that is {hearing:?}, after {seconds} s");
        assert_eq!(state.problems.is_empty(), matches!(health, Well | Changing));
        assert!(health != Changing || patience.is_some(), "{phase:?} would stay passing for ever");
    }
}

#[test]
fn ordinary_start_is_two_changes_and_a_job_that_runs_again_is_none() {
    use ReplicaPhase as P;
    let folder = tempfile::tempdir().unwrap();
    let mut member = Member::start(folder.path(), 1);
    for (at, phase) in (2..).zip([P::Reserving, P::Starting, P::Running, P::Starting, P::Running]) {
        member.log.set_app(WallTime(at), &app_key("a", 0), Some(app(phase, at)), Voice::Told, None);
    }
    assert_eq!(
        member.messages(),
        ["app a/app-0 is healthy, with 1 of 1 replica ready", "app a/app-0 is created"]
    );
}

#[test]
fn stopped_rollout_outranks_a_silent_site_and_names_the_way_back() {
    let rollout = json!({
        "service": "web", "generation": 1, "phase": "Stopped", "wave": 1, "waves": 2, "clusters": 2,
        "clustersUpdated": 0, "message": "it has failed in c-1",
    });
    let view = AppView {
        rollouts: vec![serde_json::from_value(rollout).unwrap()],
        generation: 2,
        ..view(ReplicaPhase::Lost)
    };
    let circumstances = Circumstances {
        now: WallTime(2),
        lineage: &Lineage::default(),
        origin: Origin::OwnHome,
        is_draining: &|_| false,
        hearing: &|_| Hearing::Silent,
        waited: Micros::ZERO,
        before: None,
    };
    let (state, _) = assess_app(&view, &[replica(ReplicaPhase::Lost)], &circumstances);
    let folder = tempfile::tempdir().unwrap();
    let mut member = Member::start(folder.path(), 1);
    member.log.set_app(WallTime(2), &app_key("a", 0), Some(state), Voice::Told, None);
    let row = member.log.app_rows(&Reading::present(&[]), None).0.remove(0);
    assert_eq!(row.health, AppHealth::Failed);
    let message = row.message.unwrap();
    assert!(message.starts_with("the rollout of app a/app-0 has stopped in wave 1 of 2"), "{message}");
    assert!(message.ends_with(": it has failed in c-1"), "{message}");
    let entry = member.summary_at(None).attention.remove(0);
    assert_eq!(entry.cause, AttentionCause::RolloutStopped);
    assert!(entry.next.contains("`codeco rollback app/app-0 -n a`"), "{}", entry.next);
}
