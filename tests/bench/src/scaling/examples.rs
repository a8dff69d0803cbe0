//! The examples from which the scaler's model learns.

use codeco_learning::scaling::History;
use codeco_learning::scaling::model::{INPUTS, Inputs};

use super::data::Series;

/// Each series is shown at these sizes, in replicas at its P99…
const SIZES: [f64; 3] = [5.0, 20.0, 60.0];
/// …and with these start times, in minutes.
const STARTS: [f64; 4] = [1.0, 3.0, 5.0, 12.0];
/// One minute of this many gives an example.
const STRIDE: usize = 7;

/// The inputs at one minute, and the output that would have been right.
pub(super) type Example = ([f32; INPUTS], f32);

/// Returns examples from the first half of a series. No part of the second half is in any of them.
pub(super) fn of_first_half(series: &Series) -> Vec<Example> {
    let shares = &series.shares[..series.shares.len() / 2];
    let variants = SIZES.iter().flat_map(|size| STARTS.map(|start| (size, start)));
    let mut examples = Vec::new();
    for (variant, (size, start)) in variants.enumerate() {
        let mut history = History::default();
        history.note_start(start);
        for (minute, window) in shares.windows(1 + history.horizon() as usize).enumerate() {
            history.record(series.first + minute as u64, window[0] * size);
            if (minute + variant).is_multiple_of(STRIDE)
                && let Some(inputs) = Inputs::latest(&history)
            {
                let peak = window[1..].iter().copied().fold(0.0, f64::max) * size;
                examples.push((inputs.values, inputs.target(peak)));
            }
        }
    }
    examples
}
