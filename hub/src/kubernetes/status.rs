//! The status of a `CodecoApp`: the fields of CODECO's published API, and this implementation's extensions.
//!
//! Delivery tools read it through kstatus (`checkGenericProperties` and `Compute` in pkg/kstatus/status of
//! kubernetes-sigs/cli-utils). That compares `observedGeneration`, then takes the first true one of `Reconciling` and
//! `Stalled`, then looks at `Ready`, and counts an object without any of them as done. So `Ready` is always there, and
//! at most one of the other two.

use std::collections::BTreeSet;

use codeco_protocol::api::{
    AppView, ConditionStatus, EnergyView, ReplicaView, SCALING_ACTIVE, SOURCES_AVAILABLE, StatusCondition,
};
use codeco_protocol::services::{OBJECTS_SYNCED, PORTS_OPEN, SERVICES_REACHABLE};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::judge::{Acceptance, Judgement, Reason, Sight, Stage, ready_of_wanted};
use super::signs::rests_on_hearsay;

/// Maximum number of replicas listed, because the size of an object is limited.
const PLACEMENTS_MAX: usize = 256;

// The types of conditions.
const ACCEPTED: &str = "Accepted";
const READY: &str = "Ready";
const HEALTHY: &str = "Healthy";
const RECONCILING: &str = "Reconciling";
pub(super) const STALLED: &str = "Stalled";
pub(super) const COMPLETE: &str = "Complete";
pub(super) const FAILED: &str = "Failed";
pub(super) const ROLLED_BACK: &str = "RolledBack";
pub(super) const BYPASSED: &str = "Bypassed";

/// Overall state of an application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum AppHealth {
    /// All replicas are ready.
    OK,
    /// Some replicas are not ready or not heard, a change is in progress, or another version runs.
    Warning,
    /// The spec was rejected.
    Error,
}

/// Status of a `CodecoApp`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppStatus {
    /// Overall state of the application.
    pub status: AppHealth,
    /// Description of the problem and its remedy.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error_msg: String,
    /// Generation of the object that this status describes; -1 until a hub has seen the object.
    pub observed_generation: i64,
    /// Ready replicas out of the desired number, such as `2/3`.
    #[serde(default)]
    pub ready: String,
    /// Replicas of each service that `spec.placement.replicas` counts, ready or not. Absent without such a service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Label selector of the pods of those services, for autoscalers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Comma-separated list of the clusters that run its replicas.
    #[serde(default)]
    pub clusters: String,
    /// Energy used so far, such as `12.0 kJ`. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub energy: Option<String>,
    /// Carbon dioxide equivalents of that energy, such as `1.10 g`. Absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub carbon: Option<String>,
    /// `Accepted`, `Ready` and `Healthy`, and those of `Reconciling`, `Stalled`, `Complete`, `Failed`, `RolledBack` and `Bypassed`
    /// that hold. An application with needs also has `SourcesAvailable`.
    #[serde(default)]
    pub conditions: Vec<StatusCondition>,
    /// Placement of each replica.
    #[serde(default)]
    pub placements: Vec<Placed>,
}

/// Placement of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placed {
    /// Name of the service.
    pub service_name: String,
    /// Index of the replica, starting at 0.
    pub index: u32,
    /// Name of the cluster.
    pub cluster_name: String,
    /// Name of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Phase of the replica: `Unknown` while its cluster is not heard, and `Scheduled` for a job that waits for its
    /// time.
    pub phase: String,
    /// The sources of the replica, as `CLASS/ID`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<String>,
    /// Id of the decision that placed the replica; `codeco explain` shows the reasons.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<String>,
}

impl AppStatus {
    /// Returns the status for a judgement, without any replicas. `now` is in RFC 3339 format.
    pub(super) fn new(generation: i64, judgement: &Judgement, now: &str) -> Self {
        use ConditionStatus::{False, True, Unknown};
        let Judgement { acceptance, stage, reason, message, is_complete } = judgement;
        let condition = |kind: &str, status: ConditionStatus, reason: &str, message: &str| StatusCondition {
            kind: kind.to_owned(),
            status: format!("{status:?}"),
            reason: reason.to_owned(),
            message: message.to_owned(),
            last_transition_time: now.to_owned(),
            observed_generation: generation,
        };
        let word = format!("{reason:?}");
        let accepted = match acceptance {
            Acceptance::Taken => condition(ACCEPTED, True, "Applied", "the fleet has it"),
            Acceptance::Refused => condition(ACCEPTED, False, "Invalid", message),
            Acceptance::Delayed => condition(ACCEPTED, False, &word, message),
        };
        let ready = match stage {
            Stage::Ready => True,
            Stage::Reconciling | Stage::Stalled => False,
            Stage::Unknown => Unknown,
        };
        let mut conditions = vec![accepted, condition(READY, ready, &word, message)];
        conditions.extend(match stage {
            Stage::Reconciling => Some(condition(RECONCILING, True, &word, message)),
            Stage::Stalled => Some(condition(STALLED, True, &word, message)),
            Stage::Ready | Stage::Unknown => None,
        });
        conditions.extend(match reason {
            Reason::JobFailed => Some(condition(FAILED, True, &word, message)),
            Reason::RolledBack => Some(condition(ROLLED_BACK, True, "RolloutFailed", message)),
            Reason::Bypassed => Some(condition(BYPASSED, True, &word, message)),
            _ => None,
        });
        conditions.extend(
            is_complete.then(|| condition(COMPLETE, True, "JobsSucceeded", "all jobs have succeeded")),
        );
        let (status, error_msg) = match (acceptance, stage) {
            (Acceptance::Refused, _) => (AppHealth::Error, message.clone()),
            (_, Stage::Ready) => (AppHealth::OK, String::new()),
            _ => (AppHealth::Warning, message.clone()),
        };
        Self {
            status,
            error_msg,
            observed_generation: generation,
            ready: String::new(),
            replicas: None,
            selector: None,
            clusters: String::new(),
            energy: None,
            carbon: None,
            conditions,
            placements: Vec::new(),
        }
    }

    /// Adds what runs, also the services that travel as `ManifestWork`s, of which the fleet knows nothing.
    pub(super) fn with_replicas(mut self, sight: &Sight<'_>) -> Self {
        let Sight { app, replicas, deliveries, unheard, .. } = *sight;
        self.ready = ready_of_wanted(app, deliveries);
        let clusters = app.clusters.iter().map(codeco_protocol::ids::ClusterName::as_str);
        let clusters: BTreeSet<&str> =
            clusters.chain(deliveries.iter().map(|it| it.cluster.as_str())).collect();
        self.clusters = Vec::from_iter(clusters).join(",");
        let has_energy = !app.energy.used.is_empty() || !app.energy.private_in.is_empty();
        self.energy = has_energy.then(|| round_energy(&app.energy).to_string());
        self.carbon = rounded_carbon(&app.energy);
        let placed = |replica: &ReplicaView| {
            let cluster = replica.cluster.as_ref()?;
            let is_unknown = unheard.contains(cluster) && rests_on_hearsay(replica);
            Some(Placed {
                service_name: replica.service.to_string(),
                index: replica.index,
                cluster_name: cluster.to_string(),
                node_name: replica.node.as_ref().map(ToString::to_string),
                phase: if is_unknown { "Unknown".to_owned() } else { replica.phase_name() },
                sources: replica.sources.clone(),
                decision: replica.decision.map(|decision| decision.to_string()),
            })
        };
        self.placements = replicas.iter().filter_map(placed).take(PLACEMENTS_MAX).collect();
        self.repeat_condition(app, SOURCES_AVAILABLE);
        self.repeat_condition(app, SCALING_ACTIVE);
        self.repeat_condition(app, SERVICES_REACHABLE);
        self.repeat_condition(app, PORTS_OPEN);
        self.repeat_condition(app, OBJECTS_SYNCED);
        self.add_health(app);
        self
    }

    /// Adds the fleet's assessment. A problem such as the failed run of a scheduled job holds up no change, as with a
    /// `CronJob`, but it deserves a warning.
    fn add_health(&mut self, app: &AppView) {
        use codeco_protocol::api::AppHealth as Health;
        let Some((health, other)) = app.health.zip(self.conditions.first().cloned()) else { return };
        let status = match health {
            Health::Well => ConditionStatus::True,
            Health::Changing | Health::Short | Health::Failed => ConditionStatus::False,
            Health::Unknown => ConditionStatus::Unknown,
        };
        let message = app.problems.first().map_or_default(ToString::to_string);
        if self.status == AppHealth::OK && health != Health::Well && !message.is_empty() {
            self.status = AppHealth::Warning;
            self.error_msg.clone_from(&message);
        }
        let reason = health.label().to_owned();
        self.conditions.push(StatusCondition {
            kind: HEALTHY.to_owned(),
            status: format!("{status:?}"),
            reason,
            message,
            ..other
        });
    }

    /// Repeats a condition of the application. One that is false leaves it ready, but deserves a warning.
    fn repeat_condition(&mut self, app: &AppView, kind: &str) {
        let repeated = app.conditions.iter().find(|condition| condition.kind == kind);
        // All conditions of a status have the same time and generation.
        let Some((repeated, other)) = repeated.zip(self.conditions.first().cloned()) else { return };
        if repeated.status == ConditionStatus::False && self.status == AppHealth::OK {
            self.status = AppHealth::Warning;
            self.error_msg.clone_from(&repeated.message);
        }
        self.conditions.push(StatusCondition {
            kind: kind.to_owned(),
            status: format!("{:?}", repeated.status),
            reason: repeated.reason.clone(),
            message: repeated.message.clone(),
            ..other
        });
    }

    /// Returns the condition of this type, if it is true.
    pub(super) fn holding(&self, kind: &str) -> Option<&StatusCondition> {
        self.conditions.iter().find(|condition| condition.kind == kind && condition.status == "True")
    }

    /// Returns `true` if this status says that the fleet has taken the spec of `generation`.
    pub(super) fn accepts(&self, generation: i64) -> bool {
        self.observed_generation == generation && self.holding(ACCEPTED).is_some()
    }

    pub(super) fn is_ready(&self) -> bool {
        self.holding(READY).is_some()
    }

    /// Returns the status of an application that was changed or deleted while its hub is unreachable.
    pub(super) fn waiting(before: Option<&Self>, generation: i64, message: &str, now: &str) -> Self {
        Self::new(generation, &Judgement::delayed(Reason::HubNotHeard, message.to_owned()), now).over(before)
    }

    /// Returns `before` with the verdict of this status. All else keeps its value, also the generation.
    pub(super) fn over(self, before: Option<&Self>) -> Self {
        match before.cloned() {
            Some(before) => {
                Self { status: self.status, error_msg: self.error_msg, conditions: self.conditions, ..before }
            }
            None => Self { observed_generation: 0, ..self },
        }
    }

    /// Returns this status without the digits in its messages, for comparison: ages and amounts change all
    /// the time.
    pub(super) fn without_numbers(&self) -> Self {
        let mut stripped = self.clone();
        let conditions = stripped.conditions.iter_mut().map(|condition| &mut condition.message);
        for message in conditions.chain([&mut stripped.error_msg]) {
            message.retain(|c| !c.is_ascii_digit());
        }
        stripped
    }

    /// Keeps the transition time of each condition that has not changed since `before`.
    pub(super) fn with_transition_times(mut self, before: Option<&Self>) -> Self {
        for condition in &mut self.conditions {
            let previous = before
                .into_iter()
                .flat_map(|before| &before.conditions)
                .find(|previous| previous.kind == condition.kind);
            if let Some(previous) = previous.filter(|previous| previous.status == condition.status) {
                condition.last_transition_time.clone_from(&previous.last_transition_time);
            }
        }
        self
    }
}

/// Rounds down to two significant digits, because every change causes a write to the API server.
fn round(amount: &mut u64) {
    // The place value of the second digit: 100 for 1,234.
    *amount -= *amount % 10_u64.pow(amount.checked_ilog10().unwrap_or(0).saturating_sub(1));
}

fn round_energy(energy: &EnergyView) -> EnergyView {
    let mut rounded = energy.clone();
    rounded.used.iter_mut().for_each(|used| round(&mut used.microjoules.0));
    rounded
}

fn rounded_carbon(energy: &EnergyView) -> Option<String> {
    let mut total = energy.total();
    round(&mut total.micrograms.0);
    total.carbon().map(|_| total.carbon_text())
}
