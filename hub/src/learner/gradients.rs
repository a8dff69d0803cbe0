//! The forecaster as tensors of `burn`, which gives the gradients of its loss.

use burn_tensor::activation::{relu, softplus};
use burn_tensor::{Device, Tensor, TensorData};
use codeco_learning::forecaster::OUTPUTS;
use codeco_learning::input::INPUTS;
use codeco_protocol::gossip::HORIZON;

use super::training::SHAPES;

/// Returns the gradient of each part of the weights for one batch, whose inputs and targets are given row by row.
pub(super) fn gradients(
    weights: &[Vec<f32>; 5],
    inputs: Vec<f32>,
    targets: Vec<f32>,
) -> [Option<Vec<f32>>; 5] {
    let device = Device::flex().autodiff();
    let batch = targets.len() / HORIZON;
    let x = tensor(inputs, [batch, INPUTS], &device);
    let y = tensor(targets, [batch, HORIZON], &device);
    let parts: [Tensor<2>; 5] =
        std::array::from_fn(|part| tensor(weights[part].clone(), SHAPES[part], &device).require_grad());
    let [linear, bias, hidden, hidden_bias, output] = parts.clone();
    let units = relu(x.clone().matmul(hidden) + hidden_bias);
    let out = x.matmul(linear) + bias + units.matmul(output);
    let p50 = out.clone().slice([0..batch, 0..HORIZON]);
    // The second half of the outputs is a positive margin, so the P95 is never below the median.
    let p95 = p50.clone() + softplus(out.slice([0..batch, HORIZON..OUTPUTS]), 1.0);
    let loss = pinball(0.5, y.clone(), p50) + pinball(0.95, y, p95);
    let gradients = loss.backward();
    parts.map(|part| part.grad(&gradients)?.into_data().try_to_vec::<f32>().ok())
}

fn tensor(values: Vec<f32>, shape: [usize; 2], device: &Device) -> Tensor<2> {
    Tensor::from_data(TensorData::new(values, shape), device)
}

/// Returns the pinball loss of the quantile `q`: a forecast that is too low costs `q` per unit, one that is
/// too high `1 - q`.
fn pinball(q: f32, actual: Tensor<2>, forecast: Tensor<2>) -> Tensor<1> {
    let above = actual - forecast;
    (relu(above.clone()).mul_scalar(q) + relu(-above).mul_scalar(1.0 - q)).mean()
}
