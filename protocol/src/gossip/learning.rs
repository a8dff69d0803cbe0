//! Facts for load forecasting. Nodes publish load summaries, with one value per step, a fixed interval. The
//! hub's learner publishes the model that it trains on them. Each lead publishes its gate, which decides if
//! forecasts are used, by comparing the model's error with that of reference forecasts, the baselines.
//!
//! All of these are untrusted wire input, and must be checked before use.

use bincode::{Decode, Encode};

use crate::ids::ClusterName;
use crate::units::WallTime;
use crate::wire::WireMessage;

/// Number of past steps in one summary.
pub const WINDOW: usize = 24;
/// Number of future steps that are forecast.
pub const HORIZON: usize = 12;
/// 100 % load. Loads are given in thousandths and clipped to this value.
pub const FULL_LOAD: u16 = 1_000;
/// Maximum size of a model's artefact, its encoded weights, in bytes.
pub const ARTEFACT_MAX: usize = 48 << 10;
/// Maximum length of a text field in these facts, in bytes.
const TEXT_MAX: usize = 300;
/// Maximum number of loss values in one fact.
const LOSSES_MAX: usize = 8;

/// Validation error for a learning fact.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: found {found}, expected {expected}")]
pub struct LearningError {
    /// The invalid field.
    pub field: &'static str,
    /// The value found.
    pub found: String,
    /// Description of a valid value.
    pub expected: String,
}

// Most arguments are numbers and literals.
#[allow(clippy::needless_pass_by_value)]
fn invalid_field(field: &'static str, found: impl ToString, expected: impl ToString) -> LearningError {
    LearningError { field, found: found.to_string(), expected: expected.to_string() }
}

/// The load of one resource of a node, as shares of its capacity in thousandths.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct LoadSeries {
    /// The last [`WINDOW`] steps, oldest first.
    pub window: Vec<u16>,
    /// The loads of the next [`HORIZON`] steps as they were one season ago; empty if unknown. A season is one
    /// period of the load's cycle.
    pub season: Vec<u16>,
    /// Mean over the node's whole retained history.
    pub mean: u16,
    /// Median over the same history.
    pub median: u16,
}

impl LoadSeries {
    fn check(&self, field: &'static str) -> Result<(), LearningError> {
        if self.window.len() != WINDOW {
            return Err(invalid_field(
                field,
                format!("{} steps", self.window.len()),
                format!("{WINDOW} steps"),
            ));
        }
        if !self.season.is_empty() && self.season.len() != HORIZON {
            let found = format!("{} steps of a season", self.season.len());
            return Err(invalid_field(field, found, format!("{HORIZON} or none")));
        }
        let all = self.window.iter().chain(&self.season).chain([&self.mean, &self.median]);
        match all.into_iter().find(|share| **share > FULL_LOAD) {
            Some(share) => {
                Err(invalid_field(field, format!("a load of {share} ‰"), format!("0 to {FULL_LOAD} ‰")))
            }
            None => Ok(()),
        }
    }
}

/// A node's load summary.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct LoadFact {
    /// Length of a step, in milliseconds.
    pub step_ms: u32,
    /// Number of the last step in the windows: its start on the wall clock, divided by the step.
    pub newest: u64,
    /// CPU.
    pub cpu: LoadSeries,
    /// Memory.
    pub memory: LoadSeries,
}

impl LoadFact {
    /// Checks lengths and ranges.
    ///
    /// # Errors
    /// [`LearningError`] names the field.
    pub fn check(&self) -> Result<(), LearningError> {
        if self.step_ms == 0 {
            return Err(invalid_field("step", 0, "at least 1 ms"));
        }
        self.cpu.check("cpu")?;
        self.memory.check("memory")
    }
}

/// The name of a model or baseline, and its forecast error: the mean pinball loss, in millionths of capacity.
pub type LossPpm = (String, u32);

fn check_texts(text: &str, losses: &[LossPpm]) -> Result<(), LearningError> {
    if text.len() > TEXT_MAX {
        return Err(invalid_field("text", format!("{} bytes", text.len()), format!("at most {TEXT_MAX}")));
    }
    if losses.len() > LOSSES_MAX || losses.iter().any(|(name, _)| name.len() > 32) {
        return Err(invalid_field(
            "losses",
            format!("{} entries", losses.len()),
            "at most 8 with short names",
        ));
    }
    Ok(())
}

/// The weights of a model, in their wire and disk format.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Weights {
    /// Inputs.
    pub inputs: u16,
    /// Hidden units.
    pub hidden: u16,
    /// Steps ahead.
    pub horizon: u16,
    /// Matrices and vectors, row by row.
    pub values: Vec<f32>,
}

impl WireMessage for Weights {
    const KIND: u16 = 80;
    const MAX_LEN: usize = ARTEFACT_MAX;
    crate::codec!();
}

/// A model, published by the hub that trained it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ModelFact {
    /// Incremented for each published model; 0 while there is none.
    pub version: u64,
    /// An encoded [`Weights`]; empty while there is none.
    pub artefact: Vec<u8>,
    /// CRC-32 of the artefact.
    pub checksum: u32,
    /// Time of publication.
    pub at: WallTime,
    /// Number of windows that the model was trained on.
    pub windows: u32,
    /// Number of nodes that supplied those windows.
    pub nodes: u32,
    /// Length of a step, in milliseconds.
    pub step_ms: u32,
    /// Loss of the model and of each baseline, on held-out windows.
    pub losses: Vec<LossPpm>,
    /// Empty. Released versions send and store the field; see [`LearnerFact::activity`].
    pub activity: String,
}

impl ModelFact {
    /// The fact of a hub that has no model.
    pub const NONE: Self = Self {
        version: 0,
        artefact: Vec::new(),
        checksum: 0,
        at: WallTime(0),
        windows: 0,
        nodes: 0,
        step_ms: 0,
        losses: Vec::new(),
        activity: String::new(),
    };

    /// Checks all but the weights themselves.
    ///
    /// # Errors
    /// [`LearningError`] names the field.
    pub fn check(&self) -> Result<(), LearningError> {
        if self.artefact.len() > ARTEFACT_MAX {
            let found = format!("{} bytes", self.artefact.len());
            return Err(invalid_field("artefact", found, format!("at most {ARTEFACT_MAX}")));
        }
        check_texts(&self.activity, &self.losses)
    }
}

impl WireMessage for ModelFact {
    const KIND: u16 = 81;
    const MAX_LEN: usize = 64 << 10;
    crate::codec!();
}

/// Status of a hub's learner, with the figures of the model that it has published last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearnerFact {
    /// Version of that model; 0 while there is none.
    pub version: u64,
    /// Time of its publication.
    pub at: WallTime,
    /// Number of windows that it was trained on.
    pub windows: u32,
    /// Number of nodes that supplied those windows.
    pub nodes: u32,
    /// Length of a step, in milliseconds.
    pub step_ms: u32,
    /// Loss of the model and of each baseline, on held-out windows.
    pub losses: Vec<LossPpm>,
    /// The learner's current activity.
    pub activity: String,
}

impl LearnerFact {
    /// Describes a learner whose last model is `model`.
    #[must_use]
    pub fn new(model: &ModelFact, activity: String) -> Self {
        let ModelFact { version, at, windows, nodes, step_ms, .. } = *model;
        Self { version, at, windows, nodes, step_ms, losses: model.losses.clone(), activity }
    }

    /// Checks the lengths of a received fact.
    ///
    /// # Errors
    /// [`LearningError`] names the field.
    pub fn check(&self) -> Result<(), LearningError> {
        check_texts(&self.activity, &self.losses)
    }
}

/// State of the gate that decides if a lead uses forecasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum GateState {
    /// Learning is disabled in this cluster.
    Off,
    /// There is no model to evaluate.
    NoModel,
    /// Forecasts are made and evaluated, but do not affect placement.
    Shadow,
    /// Forecasts contribute to placement scores.
    Active,
}

/// A cluster's gate, published by its lead.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct GateFact {
    /// The cluster.
    pub cluster: ClusterName,
    /// Current state.
    pub state: GateState,
    /// Version of the active model, or of the model under evaluation if none is active.
    pub version: u64,
    /// Version of a newer model that is evaluated alongside the active one.
    pub trial: Option<u64>,
    /// Time of the last state change.
    pub since: WallTime,
    /// Reason for the state.
    pub reason: String,
    /// Number of retained forecast rounds that could be compared with the actual load.
    pub rounds: u32,
    /// Loss of the model and of each baseline over those rounds.
    pub losses: Vec<LossPpm>,
    /// Share of loads at or below their forecast P95, in thousandths.
    pub coverage: u16,
}

impl GateFact {
    /// Checks lengths.
    ///
    /// # Errors
    /// [`LearningError`] names the field.
    pub fn check(&self) -> Result<(), LearningError> {
        check_texts(&self.reason, &self.losses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    fn fact() -> LoadFact {
        let series = LoadSeries { window: vec![1_000; WINDOW], season: vec![], mean: 0, median: 10 };
        LoadFact { step_ms: 300_000, newest: 7, cpu: series.clone(), memory: series }
    }

    #[test]
    fn invalid_summary_is_refused_with_its_field() {
        assert_eq!(fact().check(), Ok(()));
        let mut out_of_range = fact();
        out_of_range.memory.window[3] = 1_001;
        let error = out_of_range.check().unwrap_err().to_string();
        assert_eq!(error, "memory: found a load of 1001 ‰, expected 0 to 1000 ‰");
        let mut short = fact();
        short.cpu.window.pop();
        assert!(short.check().unwrap_err().to_string().starts_with("cpu: found 23 steps"));
        let mut season = fact();
        season.cpu.season = vec![1; 3];
        assert!(season.check().is_err());
        assert!(LoadFact { step_ms: 0, ..fact() }.check().is_err());
    }

    #[test]
    fn weights_match_the_golden_bytes_and_reject_a_false_length() {
        let weights = Weights { inputs: 1, hidden: 2, horizon: 3, values: vec![1.0, -2.0] };
        let frame = wire::encode(&weights).unwrap();
        // The bytes are: kind 80, flags, length 12; the three sizes; the count of values, and two `f32`.
        let golden = [80, 0, 0, 0, 12, 0, 0, 0, 1, 2, 3, 2, 0, 0, 0x80, 0x3f, 0, 0, 0, 0xc0];
        assert_eq!(frame, golden);
        assert_eq!(wire::decode::<Weights>(&golden).unwrap(), weights);
        let mut false_length = golden;
        // Byte 11 is the length of `values`.
        false_length[11] = 250;
        assert!(wire::decode::<Weights>(&false_length).is_err());
    }
}
