//! Training of models. This is the only crate that uses `burn`, and only for gradients: models are plain vectors
//! of weights, which [`codeco_learning`] evaluates without a tensor library.
//!
//! Without the feature `training` the crate has the same surface, and its weights stay as they are.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod adam;
mod forecaster;
mod scaler;
#[cfg(feature = "training")]
mod tensors;
mod trainer;

pub use adam::{Adam, cosine_rate, glorot};
pub use forecaster::{Training, TrainingConfig, run_job};
pub use scaler::{ScalerWeights, train_scaler};
pub use trainer::trainer;

/// False in a build without burn, which a first start leaves out.
pub const CAN_TRAIN: bool = cfg!(feature = "training");
