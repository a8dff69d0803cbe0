//! The problems of an application as its state stores them, and the sentence for each.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::ops::Deref;

use codeco_protocol::api::{AppHealth, Problem, ReplicaView, RolloutView, StatusReason};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

use super::states::AppKey;
use super::wording::{app_name, counted};

/// Maximum number of problems of one application. The most serious are kept.
const PROBLEMS_MAX: usize = 16;
/// Maximum number of characters of a problem's evidence.
const EVIDENCE_CHARS_MAX: usize = 400;

/// The problems of an application, the most serious first. They have no advice, which is added for each reader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored")]
pub(in crate::acm) struct Problems {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    problems: Vec<Problem>,
}

impl Problems {
    pub(super) fn new(mut problems: Vec<Problem>) -> Self {
        problems.sort_by_key(|problem| problem.reason);
        problems.truncate(PROBLEMS_MAX);
        problems.shrink_to_fit();
        Self { problems }
    }

    /// Gives each problem that goes on the time at which it began. A failed run has its own.
    pub(super) fn keep_times_of(&mut self, before: &Self) {
        for problem in self.problems.iter_mut().filter(|problem| problem.reason != StatusReason::JobFailed) {
            if let Some(earlier) = before.find_same(problem) {
                problem.since = earlier.since;
            }
        }
    }

    /// Drops the times of problems whose beginning this member has not seen.
    pub(super) fn forget_times(&mut self) {
        for problem in self.problems.iter_mut().filter(|problem| problem.reason != StatusReason::JobFailed) {
            problem.since = None;
        }
    }

    /// Returns the problem that has the reason and the service of `other`.
    pub(super) fn find_same(&self, other: &Problem) -> Option<&Problem> {
        self.iter().find(|problem| (problem.reason, &problem.service) == (other.reason, &other.service))
    }

    /// Returns them without their evidence, which changes without a record, so that the past has none.
    pub(super) fn without_details(&self) -> Self {
        Self { problems: self.iter().map(|problem| Problem { detail: None, ..problem.clone() }).collect() }
    }
}

impl Deref for Problems {
    type Target = [Problem];

    fn deref(&self) -> &[Problem] {
        &self.problems
    }
}

/// The fields of a stored state that hold problems. All but `problems` are those of 0.3.0.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Stored {
    problems: Vec<Problem>,
    trouble: Option<OldTrouble>,
    explanation: Option<OldExplanation>,
    failed_run: Option<OldRun>,
    impairment: Option<OldImpairment>,
}

#[derive(Deserialize)]
enum OldTrouble {
    Stopped,
    Lacking,
    Waiting,
    AwaitsData,
    RunFailed,
}

#[derive(Deserialize)]
struct OldExplanation {
    message: String,
    detail: Option<String>,
}

#[derive(Deserialize)]
struct OldRun {
    service: ServiceName,
    index: u32,
    at: Option<WallTime>,
    detail: Option<String>,
}

#[derive(Deserialize)]
struct OldImpairment {
    part: Option<String>,
    explanation: OldExplanation,
    since: Option<WallTime>,
}

impl From<Stored> for Problems {
    fn from(stored: Stored) -> Self {
        let mut problems = stored.problems;
        let explained =
            |reason, old: OldExplanation| Problem { detail: old.detail, ..Problem::new(reason, old.message) };
        let reason = match stored.trouble {
            Some(OldTrouble::Stopped) => Some(StatusReason::RolloutStopped),
            Some(OldTrouble::Lacking) => Some(StatusReason::NotReady),
            Some(OldTrouble::Waiting) => Some(StatusReason::Unschedulable),
            Some(OldTrouble::AwaitsData) => Some(StatusReason::WaitingForData),
            Some(OldTrouble::RunFailed) | None => None,
        };
        problems.extend(reason.zip(stored.explanation).map(|(reason, old)| explained(reason, old)));
        problems.extend(stored.failed_run.map(|run| {
            let message = format!("the last run of {}-{} failed", run.service, run.index);
            let problem = Problem::new(StatusReason::JobFailed, message);
            Problem {
                service: Some(run.service),
                index: Some(run.index),
                detail: run.detail,
                since: run.at,
                ..problem
            }
        }));
        problems.extend(stored.impairment.map(|old| {
            let is_of_services = old.part.as_deref() == Some("Services");
            let reason =
                if is_of_services { StatusReason::ServiceUnreachable } else { StatusReason::ScalingImpaired };
            Problem { since: old.since, ..explained(reason, old.explanation) }
        }));
        Self::new(problems)
    }
}

pub(super) fn evidence(text: &str) -> Option<String> {
    match text.char_indices().nth(EVIDENCE_CHARS_MAX) {
        Some((end, _)) => Some(format!("{}…", &text[..end])),
        None if text.is_empty() => None,
        None => Some(text.to_owned()),
    }
}

fn replica_name(key: &AppKey, row: &ReplicaView) -> String {
    format!("{}/{}-{}", app_name(key), row.service, row.index)
}

fn about(row: &ReplicaView, reason: StatusReason, message: String) -> Problem {
    Problem {
        service: Some(row.service.clone()),
        index: Some(row.index),
        cluster: row.cluster.clone(),
        node: row.node.clone(),
        detail: evidence(&row.message),
        ..Problem::new(reason, message)
    }
}

/// Returns the words that follow the name of a replica with a problem.
fn predicate(reason: StatusReason, row: &ReplicaView) -> String {
    use StatusReason as R;
    let cluster =
        row.cluster.as_ref().map_or_else(|| "its cluster".to_owned(), |name| format!("cluster {name}"));
    let node = row.cluster.as_ref().zip(row.node.as_ref());
    let node = node.map_or_else(|| "its node".to_owned(), |(cluster, node)| format!("node {cluster}/{node}"));
    match reason {
        R::CrashLoop => "is crash-looping".into(),
        R::ReplicaFailed => "has failed and will not be restarted".into(),
        R::ImageUnavailable if row.ready => {
            "cannot be updated, because the new image cannot be pulled".into()
        }
        R::ImageUnavailable => "cannot pull its image".into(),
        R::CannotStart => "cannot start".into(),
        R::NodeUnreachable => format!("was on {node}, which is unreachable"),
        R::NotReported => format!("may not be running, because {node} has sent no status for it"),
        R::StillStopping => "is taking too long to stop".into(),
        R::WaitingForData => "can only start on the node that has its data".into(),
        R::ServiceNameTaken => "cannot be placed, because another app has a Service of the same name".into(),
        R::SourceUnavailable => "cannot be placed, because no node has a source for it".into(),
        R::InsufficientCapacity => "cannot be placed, because no node has enough free resources".into(),
        R::LinkFull => "cannot be placed, because no link has enough free bandwidth".into(),
        R::NodeCordoned => "cannot be placed, because every node is either cordoned or unsuitable".into(),
        R::NoMatchingNode => "cannot be placed, because no node matches its requirements".into(),
        R::Unschedulable => "cannot be placed".into(),
        R::SourceLost => "is running without the device or stream that it needs".into(),
        R::ClusterUnreachable => format!("may still be running, but {cluster} is unreachable"),
        R::NoLeader => format!("may still be running, but {cluster} has no reachable leader"),
        R::HomeUnreachable => {
            "is not known to run anywhere, and the hub or agent that places it is unreachable".into()
        }
        R::SourceUnknown => "is running, but the state of its source is not known".into(),
        R::DrainBlocked => format!("blocks a drain, because no other node can take it over from {node}"),
        R::ReplacementBlocked => "cannot be replaced".into(),
        _ => "is not ready".into(),
    }
}

/// Returns the problem of the replicas of one service that have the same reason.
pub(super) fn of_replicas(key: &AppKey, reason: StatusReason, rows: &[&ReplicaView]) -> Option<Problem> {
    let (first, others) = rows.split_first()?;
    let mut message = format!("replica {} {}", replica_name(key, first), predicate(reason, first));
    if !others.is_empty() {
        message +=
            &format!(" ({} affected)", counted(u32::try_from(rows.len()).unwrap_or(u32::MAX), "replica"));
    }
    let problem = about(first, reason, message);
    Some(match reason {
        StatusReason::SourceLost => {
            Problem { detail: first.without_source.as_deref().and_then(evidence), ..problem }
        }
        // The row's message would repeat the sentence, with an age that is soon outdated.
        _ if matches!(reason, StatusReason::NodeUnreachable | StatusReason::NotReported)
            || reason.health() == Some(AppHealth::Unknown) =>
        {
            Problem { detail: None, ..problem }
        }
        _ => problem,
    })
}

/// Returns the problem of a stopped rollout. `copy` is a copy of the new version that is not ready, with its reason.
/// `is_down` is true if the service is known to have no ready copy.
pub(super) fn stopped_rollout(
    key: &AppKey,
    service: &ServiceName,
    waves: Option<&RolloutView>,
    copy: Option<(&ReplicaView, StatusReason)>,
    is_down: bool,
) -> Problem {
    let wave = waves.map_or_default(|rollout| format!(" in wave {} of {}", rollout.wave, rollout.waves));
    let outage = if is_down { " and no replica is ready" } else { "" };
    let stopped = format!("the rollout of app {} has stopped{wave}{outage}", app_name(key));
    let of_waves = waves.and_then(|rollout| evidence(&rollout.message));
    let Some((row, cause)) = copy else {
        let message = format!("{stopped}, because the new version of service {service} did not become ready");
        let problem = Problem::new(StatusReason::RolloutStopped, message);
        return Problem { service: Some(service.clone()), detail: of_waves, ..problem };
    };
    // The row may be that of the old copy, which reports the new one beside it.
    let failure = predicate(cause, &ReplicaView { ready: false, ..row.clone() });
    let message = format!("{stopped}, because the new version of {service}-{} {failure}", row.index);
    let problem = about(row, StatusReason::RolloutStopped, message);
    Problem { cause: Some(cause), detail: problem.detail.clone().or(of_waves), ..problem }
}

pub(super) fn failed_run(key: &AppKey, row: &ReplicaView) -> Problem {
    about(row, StatusReason::JobFailed, format!("the last run of job {} failed", replica_name(key, row)))
}

pub(super) fn unreachable_at_zero(key: &AppKey, service: &ServiceName, cluster: &ClusterName) -> Problem {
    let message = format!(
        "the state of service {service} of app {} is not known, because cluster {cluster} is unreachable; it was last \
         scaled to zero",
        app_name(key)
    );
    Problem {
        service: Some(service.clone()),
        cluster: Some(cluster.clone()),
        ..Problem::new(StatusReason::ClusterUnreachable, message)
    }
}

/// `home` is the field of the application's view, in which the standby that has answered follows the home's name.
pub(super) fn unreachable_home(key: &AppKey, home: Option<&str>) -> Problem {
    let home = match home.and_then(|home| home.split(' ').next()) {
        Some("hub") => "the hub",
        Some(name) => name,
        None => "the hub or agent",
    };
    let message = format!(
        "the state of app {} is not known, because {home}, which manages it, is unreachable",
        app_name(key)
    );
    Problem::new(StatusReason::HomeUnreachable, message)
}

pub(super) fn other_home(key: &AppKey, cluster: &ClusterName, home: Option<&str>) -> Problem {
    let message = format!(
        "changes to app {} are on hold: {} took over managing it during an outage and cannot be reached from here, \
         and cluster {cluster} now takes changes only from there",
        app_name(key),
        home.unwrap_or("another machine")
    );
    Problem { cluster: Some(cluster.clone()), ..Problem::new(StatusReason::TwoHomes, message) }
}

/// Returns a problem that no single replica has.
pub(super) fn of_app(key: &AppKey, reason: StatusReason, detail: &str) -> Problem {
    let predicate = match reason {
        StatusReason::ServiceUnreachable => "cannot reach a Service that it calls",
        StatusReason::PortNotOpened => "has a node port that clients cannot reach",
        StatusReason::ObjectNotSynced => {
            "has a Kubernetes object that cannot be written as its manifest says"
        }
        StatusReason::ScalingImpaired => "cannot be autoscaled",
        StatusReason::RolledBack => "was rolled back automatically, because its new version failed",
        _ => "lacks sources",
    };
    Problem { detail: evidence(detail), ..Problem::new(reason, format!("app {} {predicate}", app_name(key))) }
}
