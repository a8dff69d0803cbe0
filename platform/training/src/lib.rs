//! Training of models. This is the only crate that uses `burn`, and only for gradients: models are plain vectors
//! of weights, which [`codeco_learning`] evaluates without a tensor library.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod adam;
mod forecaster;
mod scaler;
mod tensors;
mod trainer;

pub use adam::{Adam, cosine_rate, glorot};
pub use forecaster::{Training, TrainingConfig, run_job};
pub use scaler::{ScalerWeights, train_scaler};
pub use trainer::trainer;
