//! The weights that sites share, and the recipe by which each round changes them.

use bincode::{Decode, Encode};
use codeco_learning::HORIZON;
use codeco_learning::forecaster::{Forecaster, PARTS, WEIGHTS};

/// Number of weights that are trained together. The calibration is left out: no honest update would ever undo a
/// poisoned one, and the gates calibrate anyway.
pub(crate) const SHARED_WEIGHTS: usize = WEIGHTS - HORIZON;
/// Training steps of a site in one round.
pub(crate) const LOCAL_STEPS: u32 = 20;
/// The learning rate falls from the first value to the second in [`SETTLING_ROUNDS`], and stays there.
const RATES: (f32, f32) = (0.01, 0.002);
const SETTLING_ROUNDS: u32 = 20;
/// The longest update, as a share of the length that Adam reaches if all gradients keep their sign.
const CLIP_SHARE: f32 = 0.3;
/// Magnitude of the first weights of the hidden layer, about that of Glorot's initialisation.
const FIRST_WEIGHT_MAX: f32 = 0.3;

/// A model that sites have trained together.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct SharedModel {
    /// Number of rounds behind it. It sets the learning rate and nothing else, because a summer could claim any.
    pub rounds: u32,
    /// Number of sites in the sums of its last round.
    pub sites: u32,
    /// The weights of a [`Forecaster`] without its calibration.
    pub weights: Vec<f32>,
}

impl SharedModel {
    /// Returns the model before any round, which is the moving average.
    #[must_use]
    pub fn first() -> Self {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut weights = vec![0.0; SHARED_WEIGHTS];
        for weight in weights.iter_mut().skip(PARTS[0] + PARTS[1]).take(PARTS[2]) {
            *weight = (rng.f32() * 2.0 - 1.0) * FIRST_WEIGHT_MAX;
        }
        Self { rounds: 0, sites: 0, weights }
    }

    /// Returns the forecaster; `None` if the weights are invalid.
    #[must_use]
    pub fn forecaster(&self) -> Option<Forecaster> {
        Forecaster::new(self.weights.iter().copied().chain([0.0; HORIZON]).collect()).ok()
    }

    /// Returns the learning rate of the next round.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn rate(&self) -> f32 {
        let progress = self.rounds.min(SETTLING_ROUNDS) as f32 / SETTLING_ROUNDS as f32;
        RATES.0 + (RATES.1 - RATES.0) * progress
    }

    /// Returns the Euclidean length to which each update of the next round is clipped.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn clip(&self) -> f32 {
        CLIP_SHARE * self.rate() * LOCAL_STEPS as f32 * (SHARED_WEIGHTS as f32).sqrt()
    }
}
