//! API views of the runs of jobs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::{AppName, AppUid, Namespace, ServiceName};
use crate::units::WallTime;

/// The cause of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum RunTrigger {
    /// A time of its schedule.
    Schedule,
    /// A new or changed manifest.
    Apply,
    /// `codeco restart`.
    Restart,
    /// `codeco run`.
    Run,
}

/// The result of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum RunResult {
    /// It is under way, or waits for a retry.
    Running,
    /// All its containers have exited with status 0.
    Succeeded,
    /// It has failed, and had no retries.
    Failed,
    /// It has not ended within its `activeDeadlineSeconds`.
    DeadlineExceeded,
    /// It has failed in every try that its `backoffLimit` allows.
    BackoffLimitExceeded,
    /// It was cut off. It begins anew, unless the replica is no longer wanted.
    Stopped,
}

impl RunResult {
    /// The results with which a run ends.
    pub const ENDS: [Self; 5] =
        [Self::Succeeded, Self::Failed, Self::DeadlineExceeded, Self::BackoffLimitExceeded, Self::Stopped];

    /// Returns `true` if the run has failed for good.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failed | Self::DeadlineExceeded | Self::BackoffLimitExceeded)
    }
}

/// The reason why a run was cut off.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum StopCause {
    /// Its lead has ordered it: for a preemption, because the replica was taken away, or because the copy did not
    /// get to work before a change or a drain.
    Ordered,
    /// Its lead has ordered it, and the next run is that of a `codeco restart`.
    Restart,
    /// Its node's lease has ended.
    LeaseExpired,
    /// Its node has evicted or refused it.
    Evicted,
    /// Its processes or its pod were lost, as in a reboot.
    Lost,
}

/// One run of a replica on one node. A run that begins anew on another node is listed again, under the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RunView {
    /// Its name, which the containers have as `CODECO_RUN`: the scheduled time, or `g` and a generation.
    pub name: String,
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Unique id of the application.
    pub uid: AppUid,
    /// Service.
    pub service: ServiceName,
    /// Replica index, from 0.
    pub index: u32,
    /// Its cause.
    pub trigger: RunTrigger,
    /// The time for which it was due, if its cause is the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<WallTime>,
    /// The generation that asked for it, if it has another cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ordered_in: Option<u64>,
    /// Generation of the specification that ran.
    pub generation: u64,
    /// Its node, as `CLUSTER/NODE`.
    #[serde(default)]
    pub node: String,
    /// Fencing token of its copy.
    pub token: String,
    /// Time of its start, by its node's clock.
    pub started_at: WallTime,
    /// Time of its end. Absent while it runs, and if it ended while its node's agent was not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<WallTime>,
    /// Number of its starts on this node, the first included.
    pub tries: u32,
    /// The number of tries that its `backoffLimit` allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tries_max: Option<u32>,
    /// Its result.
    pub result: RunResult,
    /// Status of the last container that failed; 128 and the number of a signal that ended it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    /// The reason for the result `Stopped`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
    /// The runtime's words on a failure.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}
