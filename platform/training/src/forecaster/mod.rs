//! The training loop of the load forecaster, which predicts the median (P50) and the 95th percentile (P95).
//! It minimises their pinball loss.

mod gradients;

use std::sync::Arc;

use codeco_learning::dataset::{Example, mean_loss};
use codeco_learning::forecaster::{self, Forecaster, HIDDEN, OUTPUTS, PARTS};
use codeco_learning::input::INPUTS;
use codeco_learning::job::{BATCH, Job};
use codeco_learning::loss::quantile;
use codeco_protocol::gossip::HORIZON;

use crate::adam::{Adam, cosine_rate, glorot};
use gradients::gradients;

/// Shapes of the trained parts, in the order of [`PARTS`]: linear layer, its bias, hidden layer, its bias,
/// output layer. The sixth part, the calibration, holds offsets of the P95 that `finish` computes.
const SHAPES: [[usize; 2]; 5] =
    [[INPUTS, OUTPUTS], [1, OUTPUTS], [INPUTS, HIDDEN], [1, HIDDEN], [HIDDEN, OUTPUTS]];
/// Maximum number of examples on which progress is measured.
const VALIDATION_SAMPLE_MAX: usize = 600;
/// Number of validations during one training run.
const VALIDATIONS: u32 = 12;

/// Hyperparameters of training.
#[derive(Debug, Clone)]
pub struct TrainingConfig {
    /// Seed of initial weights and of batches.
    pub seed: u64,
    /// Total number of steps.
    pub steps: u32,
    /// Examples per step.
    pub batch: usize,
    /// Initial learning rate; it falls to a tenth along a cosine.
    pub rate: f32,
    /// Weight decay, which makes the linear part a ridge regression.
    pub decay: f32,
}

impl Default for TrainingConfig {
    fn default() -> Self {
        Self { seed: 1, steps: 600, batch: BATCH, rate: 0.005, decay: 0.02 }
    }
}

/// A training run in progress.
#[derive(Debug)]
pub struct Training {
    config: TrainingConfig,
    rng: fastrand::Rng,
    inputs: Vec<[f32; INPUTS]>,
    targets: Vec<[f32; HORIZON]>,
    validation: Arc<[Example]>,
    // The weights: linear layer, its bias, hidden layer, its bias, output layer.
    parts: [Vec<f32>; 5],
    adam: Adam,
    steps_done: u32,
    // The lowest validation loss so far, with its weights.
    best: Option<(f64, [Vec<f32>; 5])>,
}

impl Training {
    /// Starts training on `train`. `validation` is used to pick the best weights and to calibrate the P95.
    #[must_use]
    pub fn new(config: TrainingConfig, train: &[Example], validation: Arc<[Example]>) -> Self {
        let mut rng = fastrand::Rng::with_seed(config.seed);
        let lens: [usize; 5] = std::array::from_fn(|part| PARTS[part]);
        let mut parts = lens.map(|len| vec![0.0; len]);
        // Only the hidden layer, part 2, starts with random weights. All others are zero,
        // so the untrained model is the moving average.
        parts[2] = glorot(SHAPES[2], &mut rng);
        Self {
            inputs: train.iter().map(|example| example.past.inputs()).collect(),
            targets: train.iter().map(target).collect(),
            validation,
            parts,
            adam: Adam::new(&SHAPES, config.decay),
            steps_done: 0,
            best: None,
            rng,
            config,
        }
    }

    /// Runs up to `steps` steps. Returns `true` if training is complete.
    pub fn run(&mut self, steps: u32) -> bool {
        let validate_every = (self.config.steps / VALIDATIONS).max(1);
        for _ in 0..steps {
            if self.is_done() {
                break;
            }
            self.step();
            self.steps_done += 1;
            if self.steps_done.is_multiple_of(validate_every) || self.is_done() {
                self.validate();
            }
        }
        self.is_done()
    }

    fn is_done(&self) -> bool {
        self.steps_done >= self.config.steps || self.inputs.is_empty()
    }

    fn step(&mut self) {
        let picked: Vec<usize> =
            (0..self.config.batch).map(|_| self.rng.usize(..self.inputs.len())).collect();
        let inputs = picked.iter().flat_map(|index| self.inputs[*index]).collect();
        let targets = picked.iter().flat_map(|index| self.targets[*index]).collect();
        let rate = cosine_rate(self.config.rate, self.steps_done, self.config.steps);
        let gradients = gradients(&self.parts, inputs, targets);
        self.adam.step(&mut self.parts, &gradients, rate);
    }

    /// Evaluates the current weights on the validation set, and keeps them if they are the best so far.
    fn validate(&mut self) {
        let Some(model) = model(&self.parts, &[0.0; HORIZON]) else { return };
        let stride = self.validation.len().div_ceil(VALIDATION_SAMPLE_MAX).max(1);
        let sample: Vec<Example> = self.validation.iter().step_by(stride).copied().collect();
        let loss = mean_loss(&model, &sample);
        if loss.is_finite() && self.best.as_ref().is_none_or(|(best, _)| loss < *best) {
            self.best = Some((loss, self.parts.clone()));
        }
    }

    /// Returns the model with the best weights, its P95 calibrated to cover 95 % of the validation set.
    /// `None` if no weights were valid.
    #[must_use]
    pub fn finish(self) -> Option<Forecaster> {
        let (_, parts) = self.best?;
        let raw = model(&parts, &[0.0; HORIZON])?;
        // For each forecast step: how far the actual load exceeded the uncalibrated P95, per example.
        let mut residuals: [Vec<f32>; HORIZON] =
            std::array::from_fn(|_| Vec::with_capacity(self.validation.len()));
        for example in self.validation.iter() {
            let (forecast, scale) = (raw.forecast(&example.past)?, example.past.scale());
            for (step, list) in residuals.iter_mut().enumerate() {
                list.push((example.actual[step] - forecast.p95[step]) / scale);
            }
        }
        // Use one rank above the sample quantile, so that a small sample does not make the P95 too
        // optimistic.
        #[allow(clippy::cast_precision_loss)]
        let rank = |list: &Vec<f32>| 0.95 * (1.0 + 1.0 / list.len().max(1) as f32);
        model(&parts, &residuals.map(|list| quantile(&list, rank(&list))))
    }
}

/// Runs a job to its end. Returns `None` if it gives no valid weights.
#[must_use]
pub fn run_job(job: Job) -> Option<Forecaster> {
    match job {
        Job::Anew { train, validation, seed } => {
            let config = TrainingConfig { seed, ..TrainingConfig::default() };
            let mut training = Training::new(config, &train, validation.into());
            training.run(u32::MAX);
            training.finish()
        }
        Job::Continue { weights, examples, rate } => {
            let start = Forecaster::new(weights).ok()?;
            let mut values = start.values().iter().copied();
            let mut parts = SHAPES.map(|[rows, columns]| values.by_ref().take(rows * columns).collect());
            let mut adam = Adam::new(&SHAPES, TrainingConfig::default().decay);
            for batch in examples.chunks(BATCH) {
                let inputs = batch.iter().flat_map(|example| example.past.inputs()).collect();
                let gradients = gradients(&parts, inputs, batch.iter().flat_map(target).collect());
                adam.step(&mut parts, &gradients, rate);
            }
            model(&parts, &[0.0; HORIZON])
        }
    }
}

/// Returns the training target: the actual load minus the moving average of the past load, divided by its
/// scale.
fn target(example: &Example) -> [f32; HORIZON] {
    let (level, scale) = (example.past.ewma(), example.past.scale());
    example.actual.map(|value| (value - level) / scale)
}

/// Builds a forecaster from weights and the P95's offset per step. `None` if they are invalid.
fn model(parts: &[Vec<f32>; 5], calibration: &[f32; HORIZON]) -> Option<Forecaster> {
    let values: Vec<f32> = parts.iter().flatten().chain(calibration).copied().collect();
    debug_assert_eq!(values.len(), forecaster::WEIGHTS);
    Forecaster::new(values).ok()
}
