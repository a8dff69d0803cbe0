//! API views of replicas.
//!
//! A replica has a main row, and one more row for each further copy. A token is a fencing token.

use std::collections::BTreeSet;

use codeco_fabric::clock::wall_now;
use codeco_fabric::peers::SharedState;
use codeco_membership::{Liveness, View};
use codeco_placement::home::{App, HomeReplica, RolloutWait};
use codeco_protocol::api::{ReplicaPhase, ReplicaView, SourceStatus, StatusReason, rfc3339};
use codeco_protocol::compat::sentences::{start_failure_in, tracking_failure};
use codeco_protocol::gossip::ReplicaFact;
use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::{HeldPhase, LastRejection, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::SourceTie;
use codeco_protocol::units::{BootTime, WallTime};

use super::copies::{Copies, Copy};
use super::node_views::liveness;
use super::parked::{is_parked, is_scaling_up};
use super::views::AppSnapshot;
use crate::acm::changes::Origin;

/// A view older than this is stale: its owner's heartbeat is late.
const STALE_MS: u64 = 3_500;
/// Difference between the clocks of two members that is not worth a word.
const CLOCK_SKEW_MS: u64 = 10_000;
/// Time after which a copy that is starting is no longer expected to be rejected like the last one.
const REJECTION_MS: u64 = 10_000;

/// Returns the rows of an application's replicas: one for each replica that is wanted or still has a mandate,
/// unless it is parked, and one for every further copy.
pub(super) fn replica_views(snapshot: &AppSnapshot, copies: &Copies) -> Vec<ReplicaView> {
    let mut rows = Vec::new();
    for (key @ (service, index), replica) in &snapshot.app.replicas {
        let is_gone = replica.mandate.is_none() && !snapshot.app.wants(service, *index);
        if is_gone || is_parked(snapshot, copies, key, replica) {
            continue;
        }
        let id = ReplicaId { app: snapshot.uid, service: service.clone(), index: *index };
        let no_copies = Vec::new();
        let replica_copies = copies.by_replica.get(&id).unwrap_or(&no_copies);
        // A mandate is accepted once a node has promised to run it; the tuple is the generation, node and
        // token.
        let accepted = replica.mandate.as_ref().and_then(|mandate| mandate.accepted.as_ref());
        // The main row shows the copy that the home has accepted, or else the newest one.
        let main = replica_copies
            .iter()
            .find(|copy| accepted.is_some_and(|(.., token)| copy.fact.token == *token))
            .or_else(|| replica_copies.first());
        let mut row = main_row(snapshot, service, *index, replica, main);
        mark_finished(&snapshot.app, replica, main.is_some(), &mut row);
        mark_next_run_after_failure(&snapshot.app, &mut row);
        if let Some(copy) = main.filter(|_| row.next_run_at.is_some()) {
            row.message.extend(pause_by_clock(copy.fact.since, wall_now()));
        }
        if main.is_none() {
            mark_failed_without_copy(&snapshot.app, replica, &mut row);
        }
        let progress = snapshot.changes.iter().find(|(name, _)| name == service);
        let rollout_wait = progress.and_then(|(_, progress)| progress.waits.get(index));
        // A home that may not stop the copy asks for no bids, so only the leader knows what is lacking.
        let leader_knows_more = rollout_wait == Some(&RolloutWait::Room)
            && replica.waiting.is_none()
            && replica.mandate.as_ref().is_some_and(|held| !held.recalling && held.waits_for.is_some());
        let rollout_wait = if leader_knows_more { None } else { rollout_wait };
        if let Some(reason) = rollout_wait {
            let cause = replica.waiting.as_ref().filter(|_| *reason == RolloutWait::Room);
            let cause = cause.map_or_default(|it| format!(" ({})", it.message));
            let wait = format!("its replacement waits {reason}{cause}");
            row.message = if row.message.is_empty() { wait } else { join(&row.message, &wait) };
        }
        // For a serving copy that the home holds back, the lead would only repeat that.
        if rollout_wait.is_none() || !row.ready {
            mark_waiting(replica, &mut row);
        }
        if let Some(rejection) = snapshot.app.rejection_of(key) {
            // A copy that its runtime has not begun has no time.
            let started = main.map(|copy| copy.fact.since).filter(|since| *since != WallTime(0));
            mark_rejected(
                rejection,
                started.map_or(0, |since| wall_now().0.saturating_sub(since.0)),
                &mut row,
            );
        }
        if main.is_none() {
            mark_outdated_report(&snapshot.unreachable, &mut row);
            mark_unknown_cluster(copies, &mut row);
        } else if row.phase == ReplicaPhase::Lost
            && row.cluster.as_ref().is_some_and(|cluster| copies.unknown_clusters.contains(cluster))
        {
            row.reason = Some(StatusReason::ClusterUnreachable);
        }
        mark_sources(snapshot, replica, &mut row);
        if let Some(copy) = main.filter(|_| row.ready && snapshot.lacks_source_reports()) {
            mark_source_states(&snapshot.app, copy, &mut row);
        }
        row.scaling_up = is_scaling_up(snapshot, replica, &row);
        rows.push(row);
        for copy in
            replica_copies.iter().filter(|copy| main.is_none_or(|main| main.fact.token != copy.fact.token))
        {
            let mut row = copy_row(snapshot, service, *index, copy);
            if copy.liveness != Liveness::Alive && row.ready {
                // The copy was running when its node last reported. It has been replaced and must not look
                // like a second running copy.
                row.ready = false;
                row.phase = ReplicaPhase::Unknown;
            }
            row.extra_copy = true;
            let is_older = main.is_some_and(|main| copy.fact.token < main.fact.token);
            let role =
                if is_older { "old copy that is being replaced" } else { "new copy that will replace it" };
            // A copy with a successor on its own node says so itself.
            if copy.next.is_none() {
                row.message = join(role, &row.message);
            }
            rows.push(row);
        }
    }
    rows
}

/// Keeps the blame from a replica's selectors while a cluster that they might match cannot bid.
fn mark_unasked_cluster(unasked: Option<&ClusterName>, row: &mut ReplicaView) {
    if let Some(cluster) = unasked
        && matches!(row.reason, Some(StatusReason::NoMatchingNode | StatusReason::Unschedulable))
    {
        row.reason = Some(StatusReason::Unschedulable);
        row.message += &format!("; cluster {cluster} might suit it, but has no reachable leader");
    }
}

/// Marks a row that is ready only by the last report of a leader that has become unreachable.
fn mark_outdated_report(unreachable: &BTreeSet<ClusterName>, row: &mut ReplicaView) {
    if let Some(cluster) = &row.cluster
        && row.ready
        && unreachable.contains(cluster)
    {
        row.message = format!("its node does not report it, and the leader of {cluster} is unreachable");
        row.reason = Some(StatusReason::NotReported);
        row.phase = ReplicaPhase::Unknown;
        row.ready = false;
        row.stale = true;
    }
}

/// Marks a row without a copy if its cluster could not be asked. An ended job stays as its home has it.
fn mark_unknown_cluster(copies: &Copies, row: &mut ReplicaView) {
    let Some(cluster) = row.cluster.as_ref().filter(|cluster| copies.unknown_clusters.contains(*cluster))
    else {
        return;
    };
    if !matches!(row.phase, ReplicaPhase::Finished | ReplicaPhase::Failed) {
        row.message = format!("cluster {cluster} could not be asked without a hub; it may be running there");
        row.reason = Some(StatusReason::ClusterUnreachable);
        row.phase = ReplicaPhase::Unknown;
        row.ready = false;
        row.stale = true;
    }
}

/// Adds the source that a replica is for, and the reason why it lacks one.
fn mark_sources(snapshot: &AppSnapshot, replica: &HomeReplica, row: &mut ReplicaView) {
    let key = (row.service.clone(), row.index);
    if row.sources.is_empty() {
        row.sources.extend(snapshot.app.source_of(&key).map(SourceTie::name));
    }
    if let Some(reason) = snapshot.without_source.get(&key) {
        if !row.message.contains(reason) {
            row.message = join(reason, &row.message);
        }
        row.without_source = Some(reason.clone());
        row.reason.get_or_insert(StatusReason::SourceLost);
    } else if replica.waits_for_a_source() {
        row.without_source = Some(row.message.clone());
    }
}

/// Marks a running copy whose required source is not known to be fresh.
fn mark_source_states(app: &App, copy: &Copy, row: &mut ReplicaView) {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let needs = service.map_or_default(|service| service.spec.needs());
    let is_required = |name: &&String| {
        needs.iter().any(|need| !need.preferred && name.split('/').next() == Some(&need.class))
    };
    for name in copy.sources.iter().filter(is_required) {
        match copy.source_states.get(name).unwrap_or(&SourceStatus::Unknown) {
            SourceStatus::Fresh => {}
            SourceStatus::Stale => row.without_source = Some(format!("{name} is stale")),
            SourceStatus::Gone => row.without_source = Some(format!("{name} is gone")),
            SourceStatus::Unknown => row.reason = Some(StatusReason::SourceUnknown),
        }
    }
    if let Some(loss) = &row.without_source {
        row.reason = Some(StatusReason::SourceLost);
        row.message = join(loss, &row.message);
    }
}

/// Adds the leader's reason for neither starting nor replacing the replica's copy.
fn mark_waiting(replica: &HomeReplica, row: &mut ReplicaView) {
    let held = replica.mandate.as_ref().filter(|held| !held.recalling);
    let Some(wait) = held.and_then(|held| held.waits_for.as_ref()) else { return };
    // The leader passes on a node's failure to pull the image of the next copy.
    let start_failure = start_failure_in(&wait.reason);
    if row.token.is_some() {
        row.reason = row.reason.or(start_failure);
        row.message = join(&wait.reason, &row.message);
    } else {
        let otherwise =
            if wait.awaits_data { StatusReason::WaitingForData } else { StatusReason::Unschedulable };
        row.phase = ReplicaPhase::Pending;
        row.reason = Some(start_failure.unwrap_or(otherwise));
        row.message.clone_from(&wait.reason);
    }
}

/// Gives a replica that nodes reject one steady reason, although it goes through the same few phases again and again.
fn mark_rejected(rejection: &LastRejection, copy_age_ms: u64, row: &mut ReplicaView) {
    use {ReplicaPhase as P, StatusReason as R};
    let has_own_state = match row.phase {
        // An old copy that serves reports the new one.
        P::Running => row.generation >= Some(rejection.generation),
        P::Starting if row.reason == Some(R::ReportedByLeader) => false,
        P::Starting => row.restarts > 0 || copy_age_ms > REJECTION_MS,
        P::Pending => matches!(row.reason, Some(R::InsufficientCapacity | R::NodeCordoned)),
        P::Reserving | P::Unknown => false,
        P::Stopping | P::Finished | P::Failed | P::Lost => true,
    };
    if !has_own_state {
        row.reason = Some(R::CannotStart);
        row.message.clone_from(&rejection.reason);
    }
}

/// Marks the row of a finished job, which stays finished whatever happens to its node. A scheduled job shows
/// its next run.
fn mark_finished(app: &App, replica: &HomeReplica, has_copy: bool, row: &mut ReplicaView) {
    // `recalling` means that the home has asked the cluster to give the mandate back.
    let is_finished = replica
        .mandate
        .as_ref()
        .is_some_and(|held| held.phase == Some(RunPhase::Finished) && !held.recalling);
    // Only a finished job can have a next run to show.
    let service =
        app.spec.services.iter().find(|service| service.name == row.service).filter(|_| is_finished);
    let next_run = service.and_then(|service| service.spec.schedule()?.next_after(wall_now()));
    let may_wait = service.is_some_and(|service| service.spec.start_within().is_some());
    let delay = if may_wait { "; a run that is due may wait for cleaner electricity" } else { "" };
    if !app.deleting && !row.ready && (next_run.is_some() || app.has_finished(&row.service, row.index)) {
        row.phase = ReplicaPhase::Finished;
        row.reason = None;
        row.stale = false;
        // A drained node no longer holds the finished copy.
        row.node = row.node.take().filter(|_| has_copy);
        row.next_run_at = next_run;
        row.message = next_run.map_or_else(
            || "it has finished its work".to_owned(),
            |next_run| format!("its next run is at {}{delay}", rfc3339(next_run)),
        );
    }
}

/// Returns a caveat for the time of the next run if the `last` one is dated after `now`. A schedule never goes back,
/// and only its lead knows which clock is wrong.
fn pause_by_clock(last: WallTime, now: WallTime) -> Option<String> {
    (last.0.saturating_sub(now.0) > CLOCK_SKEW_MS).then(|| {
        format!(
            "; its last run is dated {}, so nothing runs before then if a clock was set back",
            rfc3339(last)
        )
    })
}

/// Adds the next time to the row of a scheduled job whose last run has failed.
fn mark_next_run_after_failure(app: &App, row: &mut ReplicaView) {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let service = service.filter(|_| row.phase == ReplicaPhase::Failed && !app.deleting);
    if let Some(next_run) = service.and_then(|service| service.spec.schedule()?.next_after(wall_now())) {
        row.next_run_at = Some(next_run);
    }
}

/// Marks the row of a failed job whose copy is gone, as after a drain of its node.
fn mark_failed_without_copy(app: &App, replica: &HomeReplica, row: &mut ReplicaView) {
    let service = app.spec.services.iter().find(|service| service.name == row.service);
    let held = replica.mandate.as_ref().filter(|held| !held.recalling);
    if service.zip(held).is_some_and(|(service, held)| service.has_failed(held)) {
        row.node = None;
        row.message = "it has failed, and runs again only after a change or `codeco run`".to_owned();
    }
}

/// Returns the reason why a replica is not ready. Its node reports none unless something has failed.
pub(super) fn reason_of(row: &ReplicaView) -> &str {
    if row.message.is_empty() {
        "it has not started yet, or its probes have not passed"
    } else {
        &row.message
    }
}

/// Joins two messages; the second may be empty.
fn join(first: &str, second: &str) -> String {
    if second.is_empty() { first.to_owned() } else { format!("{first}; {second}") }
}

/// Builds a replica's first row from its copy, or from the home's mandate if no node reports a copy.
fn main_row(
    snapshot: &AppSnapshot,
    service: &ServiceName,
    index: u32,
    replica: &HomeReplica,
    copy: Option<&Copy>,
) -> ReplicaView {
    if let Some(copy) = copy {
        let mut row = copy_row(snapshot, service, index, copy);
        row.mandate = replica.mandate.as_ref().map(|mandate| mandate.id.0);
        return row;
    }
    let mut row = empty_row(snapshot, service, index);
    let Some(mandate) = &replica.mandate else {
        let waiting = replica.waiting.as_ref();
        row.reason = Some(waiting.map_or(StatusReason::Scheduling, |it| it.reason));
        row.message = waiting.map_or("choosing a cluster", |it| &it.message).to_owned();
        mark_unasked_cluster(snapshot.unasked.get(service), &mut row);
        return row;
    };
    row.mandate = Some(mandate.id.0);
    row.cluster = Some(mandate.cluster.clone());
    if mandate.recalling {
        row.phase = ReplicaPhase::Stopping;
        row.message = format!("waiting for cluster {} to stop it", mandate.cluster);
        if snapshot.unreachable.contains(&mandate.cluster) {
            row.reason = Some(StatusReason::ClusterUnreachable);
        }
    } else if let Some((generation, node, token)) = &mandate.accepted {
        row.generation = mandate.node().map(|_| *generation);
        row.resources = row
            .generation
            .and_then(|generation| promise_of(&snapshot.app, service, &mandate.cluster, generation));
        row.node = mandate.node().cloned();
        row.token = mandate.node().map(|_| token.to_string());
        match mandate.phase {
            Some(run) => {
                row.phase = phase_of_run(run);
                row.ready = row.phase == ReplicaPhase::Running;
                row.reason = Some(StatusReason::ReportedByLeader);
                row.message = format!("reported by the leader of {}, not yet by its node", mandate.cluster);
            }
            None => {
                row.phase = ReplicaPhase::Unknown;
                row.reason = Some(StatusReason::NotReported);
                row.message = format!("it is assigned to node {node}, which has not reported it yet");
            }
        }
    } else {
        row.phase = ReplicaPhase::Reserving;
        row.reason = Some(StatusReason::Scheduling);
        row.message = if snapshot.origin == Origin::Backup || snapshot.unreachable.contains(&mandate.cluster)
        {
            format!("it is assigned to cluster {}, but no node reports it", mandate.cluster)
        } else {
            format!("choosing a node in cluster {}", mandate.cluster)
        };
    }
    row
}

fn phase_of_run(run: RunPhase) -> ReplicaPhase {
    match run {
        RunPhase::Waiting | RunPhase::Starting => ReplicaPhase::Starting,
        RunPhase::Ready => ReplicaPhase::Running,
        RunPhase::Finished => ReplicaPhase::Finished,
        RunPhase::Failed => ReplicaPhase::Failed,
        RunPhase::Leaving => ReplicaPhase::Stopping,
    }
}

fn empty_row(snapshot: &AppSnapshot, service: &ServiceName, index: u32) -> ReplicaView {
    let context = &snapshot.app.spec.context;
    ReplicaView {
        app: context.name.clone(),
        namespace: context.namespace.clone(),
        service: service.clone(),
        index,
        cluster: None,
        node: None,
        phase: ReplicaPhase::Pending,
        ready: false,
        scaling_up: false,
        extra_copy: false,
        token: None,
        decision: None,
        since: snapshot.app.created,
        restarts: 0,
        reason: None,
        message: String::new(),
        pid: None,
        next_run_at: None,
        mandate: None,
        generation: None,
        resources: None,
        sources: Vec::new(),
        without_source: None,
        stale: false,
        age_ms: 0,
    }
}

/// Returns the promise of a copy of `generation`, if it is known to be the present request.
fn promise_of(app: &App, service: &ServiceName, cluster: &ClusterName, generation: u64) -> Option<Resources> {
    let service = app.spec.services.iter().find(|it| it.name == *service)?;
    let is_request =
        app.is_up_to_date_in(service, cluster, generation) && !service.spec.admission().allows_trimming();
    is_request.then(|| app.requests_in(service, cluster.as_str()).clone())
}

fn is_silent(liveness: Liveness, age_ms: u64) -> bool {
    matches!(liveness, Liveness::Dead | Liveness::Left) || age_ms > STALE_MS
}

/// Returns the phase of all copies on a node whose reports do not count.
fn phase_by_node(liveness: Liveness, age_ms: u64, tracking_failure: Option<&str>) -> Option<ReplicaPhase> {
    if is_silent(liveness, age_ms) {
        Some(ReplicaPhase::Lost)
    } else {
        tracking_failure.map(|_| ReplicaPhase::Unknown)
    }
}

fn reported_phase(fact: &ReplicaFact) -> ReplicaPhase {
    // `held` is the state of the node's promise, and `run` is the state of the copy itself.
    match fact.state.held {
        HeldPhase::Stopping => ReplicaPhase::Stopping,
        HeldPhase::Reserved => ReplicaPhase::Reserving,
        HeldPhase::Committed => phase_of_run(fact.state.run),
    }
}

/// Returns the copies on one node, each with the phase of its row.
pub(super) fn phases_on<'a>(
    shared_state: &SharedState,
    view: &'a View,
    now: BootTime,
) -> Vec<(&'a ReplicaFact, ReplicaPhase)> {
    let liveness = liveness(shared_state, view).unwrap_or(Liveness::Dead);
    let failure = view.member().and_then(|member| tracking_failure(member.not_ready.as_deref()?));
    let of_all = phase_by_node(liveness, view.age(now).0 / 1_000, failure.as_deref());
    view.replicas().map(|fact| (fact, of_all.unwrap_or_else(|| reported_phase(fact)))).collect()
}

fn copy_row(snapshot: &AppSnapshot, service: &ServiceName, index: u32, copy: &Copy) -> ReplicaView {
    let mut row = empty_row(snapshot, service, index);
    let state = &copy.fact.state;
    row.cluster = Some(copy.cluster.clone());
    row.node.clone_from(&copy.node);
    row.token = Some(copy.fact.token.to_string());
    row.generation = Some(copy.fact.generation);
    row.resources = promise_of(&snapshot.app, service, &copy.cluster, copy.fact.generation);
    row.sources.clone_from(&copy.sources);
    row.restarts = state.restarts;
    row.pid = state.pid;
    row.age_ms = copy.age_ms;
    row.stale = copy.age_ms > STALE_MS || copy.tracking_failure.is_some();
    // Zero means that the node reported no time.
    if copy.fact.since != WallTime(0) {
        row.since = copy.fact.since;
    }
    row.message = state.message.clone().unwrap_or_default();
    let silent = is_silent(copy.liveness, copy.age_ms);
    row.phase = phase_by_node(copy.liveness, copy.age_ms, copy.tracking_failure.as_deref())
        .unwrap_or_else(|| reported_phase(&copy.fact));
    row.ready = row.phase == ReplicaPhase::Running;
    row.reason = match row.phase {
        ReplicaPhase::Lost => Some(StatusReason::NodeUnreachable),
        ReplicaPhase::Unknown => Some(StatusReason::NotReported),
        ReplicaPhase::Starting if row.restarts > 0 => {
            start_failure_in(&row.message).or(Some(StatusReason::CrashLoop))
        }
        // A node adds a message only if something holds the start up.
        ReplicaPhase::Starting if state.message.is_some() => {
            start_failure_in(&row.message).or(Some(StatusReason::NotReady))
        }
        _ => start_failure_in(&row.message).or(copy.next.map(|next| {
            if next.restarts > 0 { StatusReason::CrashLoop } else { StatusReason::NextCopyStarting }
        })),
    };
    if let (false, Some(why)) = (silent, &copy.tracking_failure) {
        row.message = join(&format!("its node cannot track its state: {why}"), &row.message);
    }
    if silent {
        let node = copy.node.as_ref().map_or_else(|| "its node".to_owned(), |node| format!("node {node}"));
        row.message =
            join(&format!("{node} has been unreachable for {} s", copy.age_ms / 1_000), &row.message);
    }
    row
}

/// Returns `true` if the row shows a copy other than the replica's main one, or has no mandate and has not
/// finished.
pub(super) fn is_extra_copy(row: &ReplicaView) -> bool {
    row.extra_copy || (row.mandate.is_none() && row.phase != ReplicaPhase::Finished)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row_in(phase: ReplicaPhase) -> ReplicaView {
        serde_json::from_value(serde_json::json!({
            "app": "a", "namespace": "a", "service": "web", "index": 0, "phase": phase,
            "ready": phase == ReplicaPhase::Running, "since": 1, "restarts": 0, "stale": false, "ageMs": 0,
        }))
        .unwrap()
    }

    #[test]
    fn rejection_is_the_reason_in_every_phase_of_a_retry_but_not_of_a_copy_that_stays() {
        use ReplicaPhase as P;
        for (phase, generation, age_ms, is_shown) in [
            (P::Pending, None, 60_000, true),
            (P::Reserving, None, 60_000, true),
            (P::Starting, Some(2), 1_000, true),
            (P::Running, Some(1), 60_000, true),
            (P::Starting, Some(2), 60_000, false),
            (P::Running, Some(2), 1_000, false),
            (P::Lost, Some(2), 1_000, false),
        ] {
            let mut row = ReplicaView { generation, ..row_in(phase) };
            mark_rejected(&LastRejection::new("no such Secret", 2), age_ms, &mut row);
            assert_eq!(row.reason == Some(StatusReason::CannotStart), is_shown, "{phase:?}, {age_ms} ms");
        }
    }

    #[test]
    fn last_report_of_an_unreachable_leader_makes_no_replica_ready() {
        let unreachable = BTreeSet::from(["cut-off".parse().unwrap()]);
        for (cluster, phase) in [("cut-off", ReplicaPhase::Unknown), ("connected", ReplicaPhase::Running)] {
            let mut row = ReplicaView { cluster: cluster.parse().ok(), ..row_in(ReplicaPhase::Running) };
            mark_outdated_report(&unreachable, &mut row);
            assert_eq!((row.phase, row.ready), (phase, phase == ReplicaPhase::Running));
        }
    }

    #[test]
    fn selectors_are_blamed_only_while_every_cluster_of_the_app_can_bid() {
        let cut_off = "cut-off".parse().ok();
        for (unasked, reason) in
            [(cut_off, StatusReason::Unschedulable), (None, StatusReason::NoMatchingNode)]
        {
            let mut row =
                ReplicaView { reason: Some(StatusReason::NoMatchingNode), ..row_in(ReplicaPhase::Pending) };
            mark_unasked_cluster(unasked.as_ref(), &mut row);
            assert_eq!(row.reason, Some(reason));
        }
    }

    #[test]
    fn next_run_has_a_caveat_only_if_the_last_one_lies_in_the_future() {
        let caveat = |now_ms| pause_by_clock(WallTime(600_000), WallTime(now_ms)).unwrap_or_default();
        assert!(caveat(300_000).contains("is dated 1970-01-01T00:10:00"), "{}", caveat(300_000));
        assert_eq!([599_000, 900_000].map(caveat), ["", ""]);
    }
}
