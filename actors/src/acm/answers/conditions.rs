//! The conditions of an application, from the rows of its replicas.

use codeco_fabric::clock::wall_now;
use codeco_placement::home::{App, Progress, RolloutWait};
use codeco_protocol::api::{Condition, ConditionStatus, ReplicaPhase, ReplicaView, RolledBack, RolloutPhase};
use codeco_protocol::ids::ServiceName;

use super::replica_views::{is_extra_copy, reason_of};

pub(super) fn rolled_back_condition(rollback: &RolledBack, rows: &[ReplicaView]) -> Condition {
    Condition {
        kind: "RolledBack".into(),
        status: ConditionStatus::True,
        reason: "RolloutFailed".into(),
        message: rollback.to_string(),
        last_transition_time: rows.iter().map(|row| row.since).max().unwrap_or_else(wall_now),
    }
}

/// Returns the condition `Progressing`: the services being rolled out or drained, and the replicas they wait
/// for.
pub(super) fn progressing_condition(
    app: &App,
    changes: &[(ServiceName, Progress)],
    rows: &[ReplicaView],
) -> Option<Condition> {
    let stalled_row = |service: &ServiceName| {
        rows.iter().find(|row| {
            row.service == *service && Some(row.index) == app.stalled(service) && !is_extra_copy(row)
        })
    };
    let messages: Vec<String> = changes
        .iter()
        .filter(|(_, progress)| progress.is_under_way())
        .map(|(service, progress)| {
            let list = |indices: &[u32]| {
                indices.iter().map(|index| format!("{service}-{index}")).collect::<Vec<_>>().join(", ")
            };
            let mut text = format!("{service}: {} of {} are up to date", progress.current, progress.wanted);
            if !progress.moving.is_empty() {
                text += &format!("; being replaced: {}", list(&progress.moving));
            }
            // The message of a complete rollout would repeat the waits.
            if let Some(rollout) = progress.rollout.as_ref().filter(|it| it.phase != RolloutPhase::Complete) {
                text += &format!("; {}", rollout.message);
            }
            for wait in progress.describe_waits(service) {
                text += &format!("; {wait}");
            }
            if let Some(clause) = awaited_source(service, progress, rows) {
                text += &format!("; {clause}");
            }
            if let Some(row) = stalled_row(service) {
                text += &format!(
                    "; waiting for the new copy of {service}-{} to become ready: {}",
                    row.index,
                    reason_of(row)
                );
            }
            text
        })
        .collect();
    (!messages.is_empty()).then(|| Condition {
        kind: "Progressing".into(),
        status: ConditionStatus::True,
        reason: if changes.iter().any(|(service, _)| stalled_row(service).is_some()) {
            "Stalled"
        } else if changes.iter().all(|(_, it)| !it.is_under_way() || it.has_only_blocked_moves) {
            "MoveBlocked"
        } else if changes.iter().all(|(_, it)| !it.is_under_way() || awaits_only_sources(it)) {
            "AwaitsSource"
        } else {
            "Replacing"
        }
        .into(),
        message: messages.join("; "),
        last_transition_time: rows.iter().map(|row| row.since).max().unwrap_or_else(wall_now),
    })
}

/// Names the sources of the first replica whose replacement they may hold up.
fn awaited_source(service: &ServiceName, progress: &Progress, rows: &[ReplicaView]) -> Option<String> {
    let row = rows.iter().find(|row| {
        row.service == *service
            && !row.sources.is_empty()
            && matches!(progress.waits.get(&row.index), Some(RolloutWait::Source | RolloutWait::Room))
    })?;
    Some(format!("{service}-{} uses {}", row.index, row.sources.join(", ")))
}

fn awaits_only_sources(progress: &Progress) -> bool {
    let mut unsettled = progress.moving.iter().chain(&progress.waiting);
    unsettled.all(|index| progress.waits.get(index) == Some(&RolloutWait::Source))
}

/// Returns the clauses about jobs at rest. `scheduled` of the `finished` wait for their time, and may never have run.
fn resting_jobs(finished: u32, scheduled: u32) -> String {
    let clause = |count: u32, one: &str, many: &str| match count {
        0 => String::new(),
        1 => format!(", 1 {one}"),
        _ => format!(", {count} {many}"),
    };
    clause(finished.saturating_sub(scheduled), "has finished", "have finished")
        + &clause(scheduled, "waits for its next run", "wait for their next run")
}

/// Returns the conditions `Placed` and `Ready`.
pub(super) fn conditions(
    rows: &[ReplicaView],
    wanted: u32,
    ready: u32,
    finished: u32,
    scheduled: u32,
) -> Vec<Condition> {
    let unfinished = || rows.iter().filter(|row| row.phase != ReplicaPhase::Finished);
    let unplaced: Vec<&ReplicaView> = unfinished().filter(|row| row.token.is_none()).collect();
    let since = |rows: &[&ReplicaView]| rows.iter().map(|row| row.since).max().unwrap_or_else(wall_now);
    let all: Vec<&ReplicaView> = rows.iter().collect();
    let placed = Condition {
        kind: "Placed".into(),
        status: if unplaced.is_empty() { ConditionStatus::True } else { ConditionStatus::False },
        reason: if unplaced.is_empty() { "AllPlaced".into() } else { "ReplicasUnplaced".into() },
        message: match unplaced.first() {
            None if scheduled > 0 => "every replica has a node, or gets one for its next run".into(),
            None => "every replica has a node".into(),
            Some(row) => format!(
                "{} of {wanted} replicas have no node: {}-{}: {}",
                unplaced.len(),
                row.service,
                row.index,
                row.message
            ),
        },
        last_transition_time: since(&all),
    };
    let wanted = wanted.saturating_sub(finished);
    let missing = unfinished().find(|row| !row.ready && !is_extra_copy(row));
    let ready_condition = Condition {
        kind: "Ready".into(),
        status: if ready >= wanted { ConditionStatus::True } else { ConditionStatus::False },
        reason: if ready >= wanted { "AllReady".into() } else { "ReplicasNotReady".into() },
        message: match missing {
            Some(row) if ready < wanted => {
                format!(
                    "{ready} of {wanted} replicas are ready; {}-{} is {:?}: {}",
                    row.service,
                    row.index,
                    row.phase,
                    reason_of(row)
                )
            }
            _ => format!("{ready} of {wanted} replicas are ready{}", resting_jobs(finished, scheduled)),
        },
        last_transition_time: since(&all),
    };
    vec![placed, ready_condition]
}
