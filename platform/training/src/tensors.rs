//! Gradients from `burn`. No part of a step's graph outlives it, so memory does not grow during long training.

use std::ops::{Add, Neg, Range, Sub};

use burn_autodiff::Autodiff;
use burn_backend::ops::{ActivationOps as _, FloatTensorOps as _};
use burn_backend::tensor::FloatTensor;
use burn_backend::{AutodiffBackend as _, Slice, TensorData, read_sync};
use burn_flex::{Flex, FlexDevice};

type Backend = Autodiff<Flex>;

/// A tensor that records the operations on it, so that they can be differentiated. It calls the backend
/// directly, because burn's own `Tensor` compiles every operation, which slows the first build.
#[derive(Clone)]
pub(crate) struct Tensor(FloatTensor<Backend>);

impl Tensor {
    /// Returns a matrix whose values are given row by row.
    pub(crate) fn matrix(values: Vec<f32>, shape: [usize; 2]) -> Self {
        Self(Backend::float_from_data(TensorData::new(values, shape), &FlexDevice))
    }

    pub(crate) fn matmul(self, other: Self) -> Self {
        Self(Backend::float_matmul(self.0, other.0))
    }

    pub(crate) fn slice(self, rows: Range<usize>, columns: Range<usize>) -> Self {
        Self(Backend::float_slice(self.0, &[Slice::from(rows), Slice::from(columns)]))
    }

    pub(crate) fn relu(self) -> Self {
        Self(Backend::relu(self.0))
    }

    /// Returns `ln(1 + exp(x))`, in a form that does not overflow.
    pub(crate) fn softplus(self) -> Self {
        -Self(Backend::log_sigmoid((-self).0))
    }

    fn scale(self, factor: f32) -> Self {
        Self(Backend::float_mul_scalar(self.0, factor.into()))
    }

    fn mean(self) -> Self {
        Self(Backend::float_mean(self.0))
    }
}

impl Add for Tensor {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self(Backend::float_add(self.0, other.0))
    }
}

impl Sub for Tensor {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self(Backend::float_sub(self.0, other.0))
    }
}

impl Neg for Tensor {
    type Output = Self;

    fn neg(self) -> Self {
        Self(Backend::float_neg(self.0))
    }
}

/// Returns the gradient of `loss` for each part of the weights. `loss` gets the parts as matrices.
pub(crate) fn gradients_of<const PARTS: usize>(
    weights: &[Vec<f32>; PARTS],
    shapes: &[[usize; 2]; PARTS],
    loss: impl FnOnce([Tensor; PARTS]) -> Tensor,
) -> [Option<Vec<f32>>; PARTS] {
    let parts: [Tensor; PARTS] = std::array::from_fn(|part| {
        let matrix = Tensor::matrix(weights[part].clone(), shapes[part]);
        Tensor(Backend::float_set_require_grad(matrix.0, true))
    });
    let gradients = Backend::backward(loss(parts.clone()).0);
    parts.map(|part| {
        let gradient = Backend::grad(&part.0, &gradients)?;
        read_sync(Flex::float_into_data(gradient)).ok()?.try_to_vec::<f32>().ok()
    })
}

/// Returns the pinball loss of the quantile `q`: a forecast that is too low costs `q` per unit, one that is
/// too high `1 - q`.
pub(crate) fn pinball(q: f32, actual: Tensor, forecast: Tensor) -> Tensor {
    let above = actual - forecast;
    (above.clone().relu().scale(q) + (-above).relu().scale(1.0 - q)).mean()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_close(found: Option<&[f32]>, expected: &[f32]) {
        let found = found.unwrap();
        assert_eq!(found.len(), expected.len());
        assert!(found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-6), "{found:?}");
    }

    #[test]
    fn gradient_of_softplus_is_the_sigmoid_even_for_extreme_inputs() {
        let inputs = [vec![-1e4, 0.0, 3.0_f32.ln(), 1e4]];
        let [gradient] = gradients_of(&inputs, &[[1, 4]], |[x]| x.softplus().mean().scale(4.0));
        assert_close(gradient.as_deref(), &[0.0, 0.5, 0.75, 1.0]);
    }

    #[test]
    fn gradients_of_a_linear_model_follow_the_pinball_loss_of_the_selected_column() {
        let weights = [vec![1.0, 1.0], vec![0.0, 0.0]];
        let [slopes, biases] = gradients_of(&weights, &[[1, 2]; 2], |[slopes, biases]| {
            let forecasts = Tensor::matrix(vec![2.0, 4.0], [2, 1]).matmul(slopes) + biases;
            // The first forecast is too low, and the second too high.
            pinball(0.75, Tensor::matrix(vec![3.0, 3.0], [2, 1]), forecasts.slice(0..2, 1..2))
        });
        assert_close(slopes.as_deref(), &[0.0, -0.25]);
        assert_close(biases.as_deref(), &[0.0, -0.25]);
    }
}
