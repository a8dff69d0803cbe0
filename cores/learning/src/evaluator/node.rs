//! The forecasts of one node at its lead: a gate for CPU and one for memory, and the forecasts that wait for
//! their outcome.

use std::collections::VecDeque;

use codeco_protocol::gossip::{HORIZON, WINDOW};

use crate::baseline::baseline_losses;
use crate::forecaster::Forecaster;
use crate::gate::{Gate, Mixture};
use crate::input::ForecastInput;
use crate::loss::Forecast;
use crate::record::Outcome;

/// The forecasts of one step, for CPU and memory.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pending {
    made_at: u64,
    inputs: [ForecastInput; 2],
    forecasts: [Forecast; 2],
}

/// A forecast whose whole horizon has been observed.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) input: ForecastInput,
    /// The forecast of the gate.
    pub(super) forecast: Forecast,
    pub(super) outcome: Outcome,
}

/// All that a lead has learned about the forecasts of a node. It takes 18 KB.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct NodeGates {
    gates: [Gate; 2],
    /// Oldest first; at most [`HORIZON`].
    pub(super) pending: VecDeque<Pending>,
}

impl NodeGates {
    /// Takes out the forecasts that are due with the inputs of step `newest`.
    pub(super) fn take_due(&mut self, newest: u64, current: &[ForecastInput; 2]) -> Vec<Due> {
        let mut due = Vec::new();
        let is_due = |pending: &&Pending| pending.made_at + HORIZON as u64 <= newest;
        for Pending { made_at, inputs, forecasts } in self.pending.iter().filter(is_due) {
            for ((input, forecast), current) in inputs.iter().zip(forecasts).zip(current) {
                let Some(actual) = actual_load(current, *made_at, newest) else { continue };
                let outcome =
                    Outcome { made_at: *made_at, actual, baselines: baseline_losses(input, &actual) };
                due.push(Due { input: *input, forecast: *forecast, outcome });
            }
        }
        // Forecasts of this step or a later one stem from a clock that has been set back.
        self.pending.retain(|pending| pending.made_at < newest && !is_due(&pending));
        due
    }

    /// Forecasts CPU and memory from the inputs of step `newest`. Call [`Self::take_due`] first.
    pub(super) fn forecast(
        &mut self,
        newest: u64,
        inputs: [ForecastInput; 2],
        model: Option<&Forecaster>,
    ) -> [Mixture; 2] {
        let mixtures: [Mixture; 2] = std::array::from_fn(|resource| {
            let input = &inputs[resource];
            self.gates[resource].handle_step(newest, input, model.and_then(|model| model.forecast(input)))
        });
        let forecasts = mixtures.map(|mixture| mixture.forecast);
        self.pending.push_back(Pending { made_at: newest, inputs, forecasts });
        mixtures
    }
}

/// Returns the actual load in the [`HORIZON`] steps after `made_at`, if the window ending at `newest` covers
/// them all.
fn actual_load(current: &ForecastInput, made_at: u64, newest: u64) -> Option<[f32; HORIZON]> {
    let steps_back = usize::try_from(newest.checked_sub(made_at + 1)?).ok()?;
    let first = (WINDOW - 1).checked_sub(steps_back)?;
    current.window.get(first..first + HORIZON)?.try_into().ok()
}
