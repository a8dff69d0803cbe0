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
    /// The row is about the hub that trains.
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
    /// Number of retained steps whose forecasts could be compared with the actual load.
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
