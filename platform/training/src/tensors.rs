//! Gradients from `burn`. No part of a step's graph outlives it, so memory does not grow during long training.

use burn_tensor::activation::relu;
use burn_tensor::{Device, Tensor, TensorData};

/// Returns the gradient of `loss` for each part of the weights. `loss` gets the parts as matrices.
pub(crate) fn gradients_of<const PARTS: usize>(
    weights: &[Vec<f32>; PARTS],
    shapes: &[[usize; 2]; PARTS],
    loss: impl FnOnce([Tensor<2>; PARTS], &Device) -> Tensor<1>,
) -> [Option<Vec<f32>>; PARTS] {
    let device = Device::flex().autodiff();
    let parts: [Tensor<2>; PARTS] =
        std::array::from_fn(|part| matrix(weights[part].clone(), shapes[part], &device).require_grad());
    let gradients = loss(parts.clone(), &device).backward();
    parts.map(|part| part.grad(&gradients)?.into_data().try_to_vec::<f32>().ok())
}

/// Returns a matrix whose values are given row by row.
pub(crate) fn matrix(values: Vec<f32>, shape: [usize; 2], device: &Device) -> Tensor<2> {
    Tensor::from_data(TensorData::new(values, shape), device)
}

/// Returns the pinball loss of the quantile `q`: a forecast that is too low costs `q` per unit, one that is
/// too high `1 - q`.
pub(crate) fn pinball(q: f32, actual: Tensor<2>, forecast: Tensor<2>) -> Tensor<1> {
    let above = actual - forecast;
    (relu(above.clone()).mul_scalar(q) + relu(-above).mul_scalar(1.0 - q)).mean()
}
