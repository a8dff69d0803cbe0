//! What a `CodecoApp` says of itself: the published fields, and ours.

use codeco_protocol::api::StatusCondition;
use codeco_protocol::api::{AppPhase, AppView, EnergyView, ReplicaView};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Replicas listed at most: what an object may hold is bounded.
const PLACEMENTS_MAX: usize = 256;

/// How an application stands, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Standing {
    /// All replicas are ready.
    OK,
    /// Not all are, or it is being changed.
    Warning,
    /// It is not accepted as it is written.
    Error,
}

/// Status of a `CodecoApp`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppStatus {
    /// How it stands, in one word.
    pub status: Standing,
    /// What is wrong, and what to do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error_msg: String,
    /// Generation of the object that this is about.
    pub observed_generation: i64,
    /// Replicas ready, of those wanted: `2/3`.
    #[serde(default)]
    pub ready: String,
    /// Clusters in which it has replicas, for people.
    #[serde(default)]
    pub clusters: String,
    /// What it has used, for people: `12.0 kJ`. Not there where nobody knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub energy: Option<String>,
    /// Conditions as Kubernetes has them.
    #[serde(default)]
    pub conditions: Vec<StatusCondition>,
    /// Where each replica is.
    #[serde(default)]
    pub placements: Vec<Placed>,
}

/// Where a replica is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placed {
    /// Service.
    pub service_name: String,
    /// Number of the copy, from 0.
    pub index: u32,
    /// Cluster.
    pub cluster_name: String,
    /// Node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// How it stands.
    pub phase: String,
    /// The decision that put it there: `codeco explain` tells why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<String>,
}

impl AppStatus {
    /// Of an application that the fleet has taken. `now`: RFC 3339.
    pub(super) fn of(generation: i64, app: &AppView, replicas: &[ReplicaView], now: &str) -> Self {
        let is_ready = app.phase == AppPhase::Running;
        let ready = format!("{}/{}", app.replicas_ready + app.replicas_finished, app.replicas_wanted);
        let clusters: Vec<&str> =
            app.clusters.iter().map(codeco_protocol::ids::ClusterName::as_str).collect();
        let waiting = replicas.iter().find(|replica| {
            !replica.ready
                && replica.phase != codeco_protocol::api::ReplicaPhase::Finished
                && !replica.message.is_empty()
        });
        let message = match waiting {
            Some(replica) => format!(
                "{ready} replicas are ready; {}-{}: {}",
                replica.service, replica.index, replica.message
            ),
            None => format!("{ready} replicas are ready"),
        };
        let reason = if is_ready { "AllReplicasReady" } else { "ReplicasNotReady" };
        let placed = replicas.iter().filter_map(|replica| {
            Some(Placed {
                service_name: replica.service.to_string(),
                index: replica.index,
                cluster_name: replica.cluster.as_ref()?.to_string(),
                node_name: replica.node.as_ref().map(ToString::to_string),
                phase: word(&replica.phase),
                decision: replica.decision.map(|decision| decision.to_string()),
            })
        });
        Self {
            status: if is_ready { Standing::OK } else { Standing::Warning },
            error_msg: if is_ready { String::new() } else { message.clone() },
            observed_generation: generation,
            ready,
            clusters: clusters.join(","),
            energy: (!app.energy.used.is_empty()).then(|| coarse(&app.energy).to_string()),
            conditions: vec![
                condition("Accepted", true, "Applied", "the fleet has it", generation, now),
                condition("Ready", is_ready, reason, &message, generation, now),
            ],
            placements: placed.take(PLACEMENTS_MAX).collect(),
        }
    }

    /// Of one that is not taken as it is written.
    pub(super) fn refused(generation: i64, message: &str, now: &str) -> Self {
        Self {
            status: Standing::Error,
            error_msg: message.to_owned(),
            observed_generation: generation,
            ready: String::new(),
            clusters: String::new(),
            energy: None,
            conditions: vec![condition("Accepted", false, "Invalid", message, generation, now)],
            placements: Vec::new(),
        }
    }

    /// Of one that was changed, or is to end, while the hub that serves it is not heard. The rest is as it was.
    pub(super) fn waiting(before: Option<&Self>, generation: i64, message: &str, now: &str) -> Self {
        let accepted = condition("Accepted", false, "HubNotHeard", message, generation, now);
        let mut status = before.cloned().unwrap_or_else(|| Self::refused(0, message, now));
        (status.status, status.error_msg) = (Standing::Warning, message.to_owned());
        status.conditions.retain(|known| known.kind != accepted.kind);
        status.conditions.insert(0, accepted);
        status
    }

    /// Without the figures in what it tells people: ages and amounts change all the time.
    pub(super) fn gist(&self) -> Self {
        let mut gist = self.clone();
        let conditions = gist.conditions.iter_mut().map(|condition| &mut condition.message);
        for message in conditions.chain([&mut gist.error_msg]) {
            message.retain(|letter| !letter.is_ascii_digit());
        }
        gist
    }

    /// Conditions that have not changed keep the time since when they are so.
    pub(super) fn since(mut self, before: Option<&Self>) -> Self {
        for condition in &mut self.conditions {
            let known = before
                .into_iter()
                .flat_map(|before| &before.conditions)
                .find(|known| known.kind == condition.kind);
            if let Some(known) = known.filter(|known| known.status == condition.status) {
                condition.last_transition_time.clone_from(&known.last_transition_time);
            }
        }
        self
    }
}

/// To two digits: every change is a write to the API server.
fn coarse(energy: &EnergyView) -> EnergyView {
    let mut coarse = energy.clone();
    for used in &mut coarse.used {
        let step = 10_u64.pow(used.microjoules.0.checked_ilog10().unwrap_or(0).saturating_sub(1));
        used.microjoules.0 -= used.microjoules.0 % step;
    }
    coarse
}

/// The word that people read for a phase.
fn word(phase: &impl Serialize) -> String {
    serde_json::to_value(phase).ok().and_then(|word| Some(word.as_str()?.to_owned())).unwrap_or_default()
}

fn condition(
    kind: &str,
    holds: bool,
    reason: &str,
    message: &str,
    generation: i64,
    now: &str,
) -> StatusCondition {
    StatusCondition {
        kind: kind.to_owned(),
        status: if holds { "True" } else { "False" }.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_transition_time: now.to_owned(),
        observed_generation: generation,
    }
}
