//! API views of applications and their replicas.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{AppHealth, Problem, StatusReason};
use crate::api::{DataPolicy, Each, Partition, Profile, RolledBack, RolloutView, ScalingLimits};
use crate::carbon::Consumption;
use crate::gossip::EnergySource;
use crate::ids::{AppName, AppUid, ClusterName, DecisionId, Namespace, NodeName, ServiceName};
use crate::resources::Resources;
use crate::units::{BitsPerSecond, MicroJoules, Micros, WallTime};
use crate::workload::WorkloadSpec;

/// Phase of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum AppPhase {
    /// Nothing decided yet.
    Pending,
    /// Some replicas are being placed, none has failed.
    Placing,
    /// Every replica runs.
    Running,
    /// A replica that should be running is not.
    Degraded,
    /// Being deleted. The record remains until every replica has been released.
    Deleting,
}

/// The type of the condition that says whether the replicas of an application have the sources that they need.
pub const SOURCES_AVAILABLE: &str = "SourcesAvailable";

/// Status of a condition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The status is not known.
    Unknown,
}

/// One condition, as in Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Kind of condition, such as `Ready`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Status of the condition.
    pub status: ConditionStatus,
    /// Machine-readable reason, in one word.
    pub reason: String,
    /// Human-readable explanation.
    pub message: String,
    /// Time of the last status change.
    pub last_transition_time: WallTime,
}

/// An application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppView {
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// Unique id; changes if the application is deleted and created again.
    pub uid: AppUid,
    /// The labels of its manifest.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Generation of the latest specification.
    pub generation: u64,
    /// Generation that has been acted on.
    pub observed_generation: u64,
    /// Current phase, which only counts ready replicas. `health` also covers rollouts, jobs and sources.
    pub phase: AppPhase,
    /// Overall health. Members of 0.3.0 do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<AppHealth>,
    /// Its problems, the most serious first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<Problem>,
    /// Main optimisation goal of placement.
    pub profile: Profile,
    /// Replicas wanted. One that is added for the load counts once it is ready, or has failed.
    pub replicas_wanted: u32,
    /// Replicas ready.
    pub replicas_ready: u32,
    /// Replicas that have completed or are waiting for their next scheduled run. They count as running in
    /// `phase`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replicas_finished: u32,
    /// Those of `replicasFinished` that wait for their next scheduled run, and may never have run.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replicas_scheduled: u32,
    /// Clusters that hold a mandate.
    pub clusters: Vec<ClusterName>,
    /// Time at which the application was first applied.
    pub created_at: WallTime,
    /// The application's home, if it is not the member that served the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// Members that hold the specification on disk.
    pub durable_on: u32,
    /// Conditions.
    #[serde(default)]
    pub conditions: Vec<Condition>,
    /// Services.
    #[serde(default)]
    pub services: Vec<ServiceView>,
    /// Channels.
    #[serde(default)]
    pub channels: Vec<ChannelView>,
    /// Effective intents, with defaults filled in.
    #[serde(default)]
    pub intents: Vec<IntentView>,
    /// Energy used.
    #[serde(default)]
    pub energy: EnergyView,
    /// Rollouts of the services that have waves or wait for a window. Only the home reports them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<RolloutView>,
    /// The automatic rollback that has made the present version, if one has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<RolledBack>,
    /// The Kubernetes object that owns the application. Only a hub that serves its cluster reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object: Option<ObjectView>,
}

/// A `CodecoApp` object in Kubernetes, which is the only writer of its application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObjectView {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// The author, time and reason of a change that has bypassed the object. It stands until the object changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bypass: Option<String>,
}

impl ObjectView {
    /// Returns the commands that change or delete the application, as a clause.
    #[must_use]
    pub fn remedy(&self) -> String {
        let Self { namespace, name, .. } = self;
        format!(
            "change the object or its source, as with `kubectl -n {namespace} edit codecoapp {name}` or \
             `kubectl -n {namespace} delete codecoapp {name}`"
        )
    }
}

impl fmt::Display for ObjectView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the CodecoApp object {}/{} in Kubernetes", self.namespace, self.name)
    }
}

impl AppView {
    /// Returns the state in one word. It is the health, or a more exact word for a healthy or progressing application.
    #[must_use]
    pub fn status(&self) -> String {
        // An application that is scaled to zero has not finished.
        let is_idle = self.replicas_finished >= self.replicas_wanted.max(1);
        let has_schedule = self.services.iter().any(|service| service.job == Some(JobKind::Scheduled));
        match (self.health, self.phase) {
            (Some(health @ (AppHealth::Failed | AppHealth::Short | AppHealth::Unknown)), _)
            | (Some(health @ AppHealth::Changing), AppPhase::Running | AppPhase::Degraded) => {
                health.label().to_owned()
            }
            (_, AppPhase::Running) if is_idle && has_schedule => "Scheduled".to_owned(),
            (_, AppPhase::Running) if is_idle => "Finished".to_owned(),
            (_, phase) => format!("{phase:?}"),
        }
    }

    /// Returns the problem of a rollout that has stopped, if one has.
    #[must_use]
    pub fn stopped_rollout(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.reason == StatusReason::RolloutStopped)
    }

    /// Returns the numbers of ready and of wanted replicas, as people are shown them. Jobs at rest count only in an
    /// application that has nothing else, whose status says so.
    #[must_use]
    pub fn ready_of_wanted(&self) -> (u32, u32) {
        match self.replicas_wanted.saturating_sub(self.replicas_finished) {
            0 => (self.replicas_wanted, self.replicas_wanted),
            wanted => (self.replicas_ready, wanted),
        }
    }

    /// Returns the kind of job that a service is, if it is one.
    #[must_use]
    pub fn job_kind(&self, service: &ServiceName) -> Option<JobKind> {
        self.services.iter().find(|it| it.name == *service)?.job
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(super) fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// Energy used by an application since it was first applied, on all nodes it has run on.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EnergyView {
    /// Energy per measurement source. Empty means unknown, not zero.
    #[serde(default)]
    pub used: Vec<UsedEnergy>,
    /// Nodes that run the application but cannot measure its energy. If there are any, the total is a lower
    /// bound.
    #[serde(default)]
    pub unknown_on: Vec<String>,
    /// Private clusters that run the application. If there are any, the total is a lower bound.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub private_in: Vec<ClusterName>,
    /// Energy and carbon by service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, Consumption>,
    /// Energy and carbon of the last 24 hours, if the hub reads a Prometheus.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_day: Option<Consumption>,
}

impl EnergyView {
    /// Returns the sum over all services. Energy of nodes that report no carbon has no intensity.
    #[must_use]
    pub fn total(&self) -> Consumption {
        let accounted: Consumption = self.services.values().copied().sum();
        let used: MicroJoules = self.used.iter().map(|used| used.microjoules).sum();
        accounted + Consumption::of(used.saturating_sub(accounted.microjoules), None)
    }
}

/// Energy according to one measurement source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UsedEnergy {
    /// Source of the measurement.
    pub source: EnergySource,
    /// Energy in microjoules.
    pub microjoules: MicroJoules,
}

impl fmt::Display for EnergyView {
    /// Formats as `12.3 kJ`, as `at least 12.3 kJ` if some node has no measurement, as `private`, or as `unknown`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.used.is_empty() {
            return f.write_str(if self.private_in.is_empty() { "unknown" } else { "private" });
        }
        let is_whole = self.unknown_on.is_empty() && self.private_in.is_empty();
        let all: MicroJoules = self.used.iter().map(|used| used.microjoules).sum();
        write!(f, "{}{all}", if is_whole { "" } else { "at least " })
    }
}

/// The last part of the [`IntentView::field`] of the regions that a service inherits. No manifest has it.
pub const RESIDENCY_INHERITED: &str = "inheritedResidency";

/// One effective intent of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct IntentView {
    /// Manifest field, relative to `spec`. Per-service rules include the service name.
    pub field: String,
    /// Value of the field, or its default.
    pub value: String,
    /// Effect of the value.
    pub effect: String,
}

/// A service of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceView {
    /// Name.
    pub name: ServiceName,
    /// The labels of its pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Replicas wanted.
    pub replicas_wanted: u32,
    /// Replicas ready.
    pub replicas_ready: u32,
    /// Requests of one replica: CPU in millicores, memory in bytes.
    pub resources: Resources,
    /// Behaviour of a copy while its node is cut off.
    pub partition_policy: Partition,
    /// The kind of job; absent for a service that is not meant to end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobKind>,
    /// The data that each replica keeps on its node, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<DataView>,
    /// The kind of place that gets one replica each; absent for a service with a number of replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<Each>,
    /// The limits between which the number of replicas follows the load; with `each`, those of each cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<ScalingLimits>,
    /// The classes of which each copy needs or prefers a source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source_classes: Vec<String>,
    /// The regions that it has inherited from sources, by its own needs or over channels.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bound_regions: Vec<String>,
}

/// The data that a replica keeps on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DataView {
    /// The claims and host paths, in words.
    pub volumes: String,
    /// Behaviour of the replica when its node cannot run it.
    pub policy: DataPolicy,
    /// True if each replica belongs to one cluster (`each: cluster`), and so never starts in another.
    #[serde(default)]
    pub pinned: bool,
}

/// The times at which a job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum JobKind {
    /// Once for each change or restart.
    Once,
    /// At the times of its schedule.
    Scheduled,
}

impl JobKind {
    /// Returns the kind of a workload, if it is a job.
    #[must_use]
    pub fn of(spec: &WorkloadSpec) -> Option<Self> {
        spec.is_job().then(|| if spec.schedule().is_some() { Self::Scheduled } else { Self::Once })
    }
}

/// A channel of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChannelView {
    /// Name.
    pub name: String,
    /// Sending service.
    pub from: ServiceName,
    /// Receiving application, if it is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_app: Option<AppName>,
    /// Receiving service.
    pub to: ServiceName,
    /// True if bandwidth is reserved.
    pub assured: bool,
    /// Minimum bandwidth in bit/s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<BitsPerSecond>,
    /// Maximum one-way delay in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_max: Option<Micros>,
    /// True if the fleet's rules let it lead out of the regions of sources.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

/// Phase of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ReplicaPhase {
    /// No node is chosen.
    Pending,
    /// A node was asked to reserve resources.
    Reserving,
    /// Its processes are being started.
    Starting,
    /// Its processes run.
    Running,
    /// Its processes were asked to stop.
    Stopping,
    /// It exited and will not be restarted. With `nextRunAt`: it is a job that waits for its time.
    Finished,
    /// It failed and will not be restarted for now.
    Failed,
    /// Its node is considered lost.
    Lost,
    /// There is no recent report of it.
    Unknown,
}

/// One replica of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaView {
    /// Application.
    pub app: AppName,
    /// Namespace.
    pub namespace: Namespace,
    /// Service.
    pub service: ServiceName,
    /// Replica index, from 0.
    pub index: u32,
    /// Cluster that holds the mandate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// Node that runs the replica or has been asked to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Current phase.
    pub phase: ReplicaPhase,
    /// True if the replica is ready.
    pub ready: bool,
    /// True while it is being added for the load. Its application is ready without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scaling_up: bool,
    /// True for a second copy of the replica, as during an update or a move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub extra_copy: bool,
    /// Fencing token, `epoch.mandate.term.attempt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Id of the decision that placed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<DecisionId>,
    /// Time at which it entered this phase.
    pub since: WallTime,
    /// Number of restarts of its processes.
    pub restarts: u32,
    /// The reason for the phase, if there is a specific one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<StatusReason>,
    /// Details about the phase.
    #[serde(default)]
    pub message: String,
    /// Id of its first process, if it runs as a process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
    /// The next time of a scheduled job that is not running. With the phase `Finished`, the job waits for that
    /// time and may never have run; it is then shown as `Scheduled`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_at: Option<WallTime>,
    /// Number of the mandate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mandate: Option<u64>,
    /// Generation of the specification that its copy runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<u64>,
    /// The resources that its node has promised to the copy. Absent for a copy of an earlier version, and for one
    /// that is admitted by use: only the list of use has those amounts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// The sources of its copy, as `CLASS/ID`. With `each: source`, a replica without a copy names its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// The reason why it runs or waits without a source that it needs. Only its home reports that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_source: Option<String>,
    /// True if this view is older than the heartbeat limit and may be out of date.
    pub stale: bool,
    /// Age of this view.
    pub age_ms: u64,
}

impl ReplicaView {
    /// Returns `true` for a job that waits for its time. Its phase is `Finished`, because older clients can read no
    /// further one.
    #[must_use]
    pub fn is_scheduled(&self) -> bool {
        self.phase == ReplicaPhase::Finished && self.next_run_at.is_some()
    }

    /// Returns the state in one word for people: the [phase's name](Self::phase_name), or `Restarting` for a copy
    /// that has ended and is not ready again.
    #[must_use]
    pub fn status(&self) -> String {
        let is_restarting = self.phase == ReplicaPhase::Starting && self.restarts > 0;
        if is_restarting { "Restarting".to_owned() } else { self.phase_name() }
    }

    /// Returns the phase as custom resources show it: its name, or `Scheduled`.
    #[must_use]
    pub fn phase_name(&self) -> String {
        if self.is_scheduled() { "Scheduled".to_owned() } else { format!("{:?}", self.phase) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_loop_is_shown_as_restarting_and_keeps_its_phase() {
        let shown = |phase: &str, restarts: u32| {
            let row = serde_json::json!({
                "app": "shop", "namespace": "default", "service": "web", "index": 0, "phase": phase,
                "ready": false, "since": 10, "restarts": restarts, "stale": false, "ageMs": 0,
            });
            let row: ReplicaView = serde_json::from_value(row).unwrap();
            [row.status(), row.phase_name()]
        };
        assert_eq!(shown("Starting", 0), ["Starting", "Starting"]);
        assert_eq!(shown("Starting", 3), ["Restarting", "Starting"]);
        assert_eq!(shown("Running", 3), ["Running", "Running"]);
    }
}
