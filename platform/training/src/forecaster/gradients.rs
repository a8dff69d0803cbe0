//! The forecaster as tensors of `burn`, which gives the gradients of its loss.

use codeco_learning::forecaster::OUTPUTS;
use codeco_learning::input::INPUTS;
use codeco_protocol::gossip::HORIZON;

use super::SHAPES;
use crate::tensors::{Tensor, gradients_of, pinball};

/// Returns the gradient of each part of the weights for one batch, whose inputs and targets are given row by row.
pub(super) fn gradients(
    weights: &[Vec<f32>; 5],
    inputs: Vec<f32>,
    targets: Vec<f32>,
) -> [Option<Vec<f32>>; 5] {
    gradients_of(weights, &SHAPES, |[linear, bias, hidden, hidden_bias, output]| {
        let batch = targets.len() / HORIZON;
        let x = Tensor::matrix(inputs, [batch, INPUTS]);
        let y = Tensor::matrix(targets, [batch, HORIZON]);
        let units = (x.clone().matmul(hidden) + hidden_bias).relu();
        let out = x.matmul(linear) + bias + units.matmul(output);
        let p50 = out.clone().slice(0..batch, 0..HORIZON);
        // The second half of the outputs is a positive margin, so the P95 is never below the median.
        let p95 = p50.clone() + out.slice(0..batch, HORIZON..OUTPUTS).softplus();
        pinball(0.5, y.clone(), p50) + pinball(0.95, y, p95)
    })
}
