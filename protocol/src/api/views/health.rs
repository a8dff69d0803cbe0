//! The health of an application, and the reasons for it. Every view prints this one assessment.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{ClusterName, NodeName, ServiceName};
use crate::units::WallTime;

/// The health of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AppHealth {
    /// Healthy: every replica is ready, has finished, or waits on purpose.
    Well,
    /// Progressing: it is starting, being updated, moving or being deleted.
    Changing,
    /// Degraded: a replica has failed, is lost, cannot be placed, or lacks something that it needs.
    Short,
    /// Its rollout has stopped, or the last run of a job failed.
    Failed,
    /// A cluster, home or source that the assessment needs is unreachable.
    Unknown,
}

impl AppHealth {
    /// All values.
    pub const ALL: [Self; 5] = [Self::Well, Self::Changing, Self::Short, Self::Failed, Self::Unknown];

    /// Returns the name that users see. JSON keeps the released names.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Well => "Healthy",
            Self::Changing => "Progressing",
            Self::Short => "Degraded",
            Self::Failed => "Failed",
            Self::Unknown => "Unknown",
        }
    }
}

/// The reason for the state of a replica or an application. The most serious sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum StatusReason {
    /// A new version has failed, and its rollout does not continue.
    RolloutStopped,
    /// The last run of a job failed.
    JobFailed,
    /// A container has exited and is being restarted. For a ready replica: one of the new copy beside it.
    CrashLoop,
    /// The replica has failed and will not be restarted.
    ReplicaFailed,
    /// An image cannot be pulled.
    ImageUnavailable,
    /// The runtime cannot create or start a container.
    CannotStart,
    /// The replica's node is unreachable.
    NodeUnreachable,
    /// The replica's node is reachable, but does not report it.
    NotReported,
    /// The replica has started, but does not become ready.
    NotReady,
    /// The replica does not finish stopping.
    StillStopping,
    /// The node that has the replica's data cannot run it.
    WaitingForData,
    /// Another application has a Service of the same name.
    ServiceNameTaken,
    /// No node has a free and fresh source that the replica needs.
    SourceUnavailable,
    /// No node has enough free resources.
    InsufficientCapacity,
    /// No link has enough bandwidth for an `ASSURED` channel.
    LinkFull,
    /// A node that might run the replica is cordoned.
    NodeCordoned,
    /// No node matches the replica's selectors.
    NoMatchingNode,
    /// The replica cannot be placed, for another reason.
    Unschedulable,
    /// The replica runs, but its source is gone or stale.
    SourceLost,
    /// Calls to a Service fail.
    ServiceUnreachable,
    /// A node cannot open a node port of the application.
    PortNotOpened,
    /// A Kubernetes object of the application differs from its manifest, and cannot be written.
    ObjectNotSynced,
    /// The replica's cluster is unreachable. It may still be running.
    ClusterUnreachable,
    /// The replica's cluster has no leader.
    NoLeader,
    /// The application's home is unreachable.
    HomeUnreachable,
    /// The state of the replica's source is not known.
    SourceUnknown,
    /// The replica cannot leave a node or cluster that is being drained.
    DrainBlocked,
    /// The replica must be replaced, and its replacement cannot be placed.
    ReplacementBlocked,
    /// A cluster follows another home of the application, and ignores the changes made at this one.
    TwoHomes,
    /// A failed version was rolled back automatically.
    RolledBack,
    /// A service cannot be autoscaled.
    ScalingImpaired,
    /// A cluster or node is being chosen. This is no problem.
    Scheduling,
    /// The replica waits for its cluster's wave. This is no problem.
    WaitingForWave,
    /// The job waits for cleaner electricity. This is no problem.
    Deferred,
    /// A new copy is starting beside this one on its node. This is no problem.
    NextCopyStarting,
    /// Only the cluster's leader has reported the replica's phase, not yet its node.
    ReportedByLeader,
    /// A reason that a later release has added.
    #[serde(other)]
    Other,
}

impl StatusReason {
    /// Returns the health of an application with this problem, or `None` if the problem leaves it unchanged.
    #[must_use]
    pub fn health(self) -> Option<AppHealth> {
        match self {
            Self::RolloutStopped | Self::JobFailed => Some(AppHealth::Failed),
            Self::CrashLoop
            | Self::ReplicaFailed
            | Self::ImageUnavailable
            | Self::CannotStart
            | Self::NodeUnreachable
            | Self::NotReported
            | Self::NotReady
            | Self::StillStopping
            | Self::WaitingForData
            | Self::ServiceNameTaken
            | Self::SourceUnavailable
            | Self::InsufficientCapacity
            | Self::LinkFull
            | Self::NodeCordoned
            | Self::NoMatchingNode
            | Self::Unschedulable
            | Self::SourceLost
            | Self::ServiceUnreachable
            | Self::PortNotOpened
            | Self::ObjectNotSynced => Some(AppHealth::Short),
            Self::ClusterUnreachable | Self::NoLeader | Self::HomeUnreachable | Self::SourceUnknown => {
                Some(AppHealth::Unknown)
            }
            Self::DrainBlocked | Self::ReplacementBlocked | Self::TwoHomes => Some(AppHealth::Changing),
            Self::RolledBack
            | Self::ScalingImpaired
            | Self::Scheduling
            | Self::WaitingForWave
            | Self::Deferred
            | Self::NextCopyStarting
            | Self::ReportedByLeader
            | Self::Other => None,
        }
    }
}

impl fmt::Display for StatusReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A problem of an application. One entry stands for all replicas of a service that have the same reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// The kind of problem.
    pub reason: StatusReason,
    /// The reason behind this one, such as the failure of a stopped rollout's new version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<StatusReason>,
    /// The affected service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceName>,
    /// Index of the first affected replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// That replica's cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// That replica's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// A sentence that names the problem and its object.
    pub message: String,
    /// The evidence, as a node or the home reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The time at which it began, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<WallTime>,
    /// The next step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The command with which that step begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

impl Problem {
    /// Returns a problem of a whole application.
    #[must_use]
    pub fn new(reason: StatusReason, message: String) -> Self {
        Self {
            reason,
            cause: None,
            service: None,
            index: None,
            cluster: None,
            node: None,
            message,
            detail: None,
            since: None,
            next: None,
            command: None,
        }
    }

    /// Returns the service and index of the replica whose log may explain the problem.
    #[must_use]
    pub fn replica_with_log(&self) -> Option<(&ServiceName, u32)> {
        use StatusReason::{CrashLoop, JobFailed, NotReady, ReplicaFailed};
        self.node.as_ref()?;
        match self.cause.unwrap_or(self.reason) {
            CrashLoop | JobFailed | NotReady | ReplicaFailed => self.service.as_ref().zip(self.index),
            _ => None,
        }
    }
}

/// The message with its evidence.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) => write!(f, "{}: {detail}", self.message),
            None => f.write_str(&self.message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_of_a_later_release_is_read_as_other() {
        assert_eq!(serde_json::from_str::<StatusReason>("\"Meltdown\"").unwrap(), StatusReason::Other);
    }
}
