//! The training of the scaler's model, which forecasts quantiles of the highest load while a replica starts.

use codeco_learning::scaling::model::{INPUTS, OUTPUTS, QUANTILES, UNITS};

use crate::adam::{Adam, cosine_rate, glorot};
use crate::tensors::{Tensor, gradients_of, pinball};

/// Shapes of the parts, in the order of [`ScalerWeights`].
const SHAPES: [[usize; 2]; 5] =
    [[INPUTS, OUTPUTS], [1, OUTPUTS], [INPUTS, UNITS], [1, UNITS], [UNITS, OUTPUTS]];
const BATCH: usize = 256;
const RATE: f32 = 0.01;
const DECAY: f32 = 0.02;

/// The weights of the scaler's model. Matrices are given row by row, with a row for each of their inputs.
#[derive(Debug, Clone, PartialEq)]
pub struct ScalerWeights {
    /// From the inputs to the outputs.
    pub linear: Vec<f32>,
    /// Added to the outputs.
    pub bias: Vec<f32>,
    /// From the inputs to the hidden units.
    pub hidden: Vec<f32>,
    /// Added to the hidden units.
    pub hidden_bias: Vec<f32>,
    /// From the hidden units to the outputs.
    pub output: Vec<f32>,
}

/// Minimises the pinball loss on pairs of inputs and the right output. Returns `None` without examples, or if a weight
/// is not finite.
#[must_use]
pub fn train_scaler(examples: &[([f32; INPUTS], f32)], steps: u32, seed: u64) -> Option<ScalerWeights> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut parts = SHAPES.map(|[rows, columns]| vec![0.0; rows * columns]);
    // Only the hidden layer starts with random weights, so the untrained model expects the present level.
    parts[2] = glorot(SHAPES[2], &mut rng);
    let mut adam = Adam::new(&SHAPES, DECAY);
    for step in 0..steps {
        let batch: Vec<_> = (0..BATCH).map(|_| rng.choice(examples)).collect::<Option<_>>()?;
        let inputs = batch.iter().flat_map(|(inputs, _)| *inputs).collect();
        let targets = batch.iter().map(|(_, target)| *target).collect();
        let gradients = gradients(&parts, inputs, targets);
        adam.step(&mut parts, &gradients, cosine_rate(RATE, step, steps));
    }
    let is_finite = parts.iter().flatten().all(|weight| weight.is_finite());
    let [linear, bias, hidden, hidden_bias, output] = parts;
    is_finite.then_some(ScalerWeights { linear, bias, hidden, hidden_bias, output })
}

fn gradients(weights: &[Vec<f32>; 5], inputs: Vec<f32>, targets: Vec<f32>) -> [Option<Vec<f32>>; 5] {
    gradients_of(weights, &SHAPES, |[linear, bias, hidden, hidden_bias, output]| {
        let x = Tensor::matrix(inputs, [BATCH, INPUTS]);
        let y = Tensor::matrix(targets, [BATCH, 1]);
        let units = (x.clone().matmul(hidden) + hidden_bias).relu();
        let out = x.matmul(linear) + bias + units.matmul(output);
        let loss = |at: usize| pinball(QUANTILES[at], y.clone(), out.clone().slice(0..BATCH, at..at + 1));
        (1..OUTPUTS).fold(loss(0), |sum, at| sum + loss(at))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outputs_become_the_quantiles_of_the_targets() {
        let examples: Vec<_> = (0..=100_u8).map(|rank| ([0.0; INPUTS], f32::from(rank) / 200.0)).collect();
        let weights = train_scaler(&examples, 150, 1).unwrap();
        for (bias, quantile) in weights.bias.iter().zip(QUANTILES) {
            assert!((bias - quantile / 2.0).abs() < 0.06, "{:?}", weights.bias);
        }
        assert_eq!(train_scaler(&[], 1, 1), None);
    }
}
