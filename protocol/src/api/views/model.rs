//! API views of load forecasting models, and of the per-cluster gates that decide if forecasts are used.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::ClusterName;
use crate::units::WallTime;

/// State of a cluster's gate, or `Learner` for the training hub's row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum ModelState {
    /// Learning is disabled in the cluster.
    Off,
    /// There is no model to evaluate yet.
    NoModel,
    /// Forecasts are made and evaluated, but do not affect placement.
    Shadow,
    /// Forecasts contribute to placement scores.
    Active,
    /// The row is about a hub or a lead that trains, or that sums the updates of sites.
    Learner,
}

/// Forecast error: mean pinball loss of P50 and P95, as a fraction of capacity.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LossView {
    /// `model`, or a baseline.
    pub name: String,
    /// The loss.
    pub loss: f64,
}

/// A model, as seen by the hub that trains it or by a cluster that evaluates it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelView {
    /// The cluster, or the hub's name.
    pub place: String,
    /// The cluster, if the row is about a gate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<ClusterName>,
    /// The quantity that the model forecasts.
    pub model: String,
    /// Model version; 0 while there is no model.
    pub version: u64,
    /// Version of a newer model that is being evaluated alongside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<u64>,
    /// Current state.
    pub state: ModelState,
    /// Time of the last state change; for a learner, time of the last publication.
    pub since: WallTime,
    /// Reason for the state, or the learner's current activity.
    pub reason: String,
    /// Number of retained steps whose forecasts could be compared with the actual load. For a lead that federates,
    /// the number of rounds behind its shared model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rounds: Option<u32>,
    /// Share of loads at or below their forecast P95.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coverage: Option<f64>,
    /// Number of windows that the model was trained on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub windows: Option<u32>,
    /// Number of nodes that supplied those windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u32>,
    /// Length of a step, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_ms: Option<u32>,
    /// Loss of the model and of each baseline. A gate measures it on past forecasts, a learner on held-out
    /// windows.
    #[serde(default)]
    pub losses: Vec<LossView>,
    /// Age of this view.
    pub age_ms: u64,
}

impl ModelView {
    /// Returns the loss of the model: its forecast error.
    #[must_use]
    pub fn loss(&self) -> Option<f64> {
        self.losses.iter().find(|loss| loss.name == "model").map(|loss| loss.loss)
    }

    /// Returns the baseline with the lowest loss. A baseline is a reference forecast that the model is
    /// compared with.
    #[must_use]
    pub fn best_baseline(&self) -> Option<&LossView> {
        let baselines = self.losses.iter().filter(|loss| loss.name != "model");
        baselines.min_by(|a, b| a.loss.total_cmp(&b.loss))
    }
}

/// The way in which a model was trained.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ModelOrigin {
    /// On public data. It is part of the program.
    Shipped,
    /// By a hub, on the summaries of nodes.
    Hub,
    /// By a group of sites, in rounds with masked updates.
    Federated,
    /// By one site, on its own data.
    Site,
    /// In a way of a later version.
    #[serde(other)]
    Other,
}

/// One version of a model: its lineage, its data and its figures. Its maker signs it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelCard {
    /// The version.
    pub version: u64,
    /// The way in which it was trained.
    pub origin: ModelOrigin,
    /// The member that has made this version, or the source of a shipped model's data.
    pub maker: String,
    /// SHA-256 of the weights, each as four bytes of IEEE 754 in little-endian order.
    pub digest: String,
    /// The time at which the version was made; 0 for a shipped model.
    pub at: WallTime,
    /// The version that it has replaced, and to which a rollback returns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<u64>,
    /// The version whose weights an operator has ordered back with this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<u64>,
    /// The rounds behind a federated model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub federation: Option<ModelRounds>,
    /// The time of the first load in the maker's examples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_from: Option<WallTime>,
    /// The time of the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_to: Option<WallTime>,
    /// Number of the maker's examples.
    pub windows: u32,
    /// Number of nodes that supplied them.
    pub nodes: u32,
    /// Length of a step, in milliseconds.
    pub step_ms: u32,
    /// Loss of the model and of each baseline on the maker's newest examples.
    #[serde(default)]
    pub losses: Vec<LossView>,
}

/// The rounds behind a federated model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelRounds {
    /// The group of clusters.
    pub group: String,
    /// Number of rounds.
    pub rounds: u32,
    /// Number of sites in the sums of the last.
    pub sites: u32,
}

/// A version of the model that a hub or a lead keeps.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelVersionView {
    /// Its card.
    pub card: ModelCard,
    /// True for the version that the member puts before the gates now.
    pub current: bool,
    /// The identity that has signed the card. A shipped model has none, nor has that of an older hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signed_by: Option<String>,
}

/// A model with all that is needed to use and to verify it elsewhere.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelExport {
    /// Its card.
    pub card: ModelCard,
    /// The parts of its weights, in the order of the digest.
    pub tensors: Vec<ModelTensor>,
    /// The text that was signed, which holds the card.
    pub signed_text: String,
    /// The Ed25519 signature in Base64; empty if there is none.
    pub signature: String,
    /// The signer's certificates in PEM, its own first.
    pub certificates: Vec<String>,
}

/// A matrix of weights.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ModelTensor {
    /// Its name.
    pub name: String,
    /// Number of its columns.
    pub columns: usize,
    /// Its values, row by row.
    pub values: Vec<f32>,
}
