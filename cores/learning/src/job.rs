//! A training that an agent hands to another process, so that it holds no tensor library and none of its memory.
//!
//! The trainer reads one job from its standard input, and writes the model to its standard output.

use bincode::config::{Config, standard};
use bincode::{Decode, Encode};

use crate::dataset::Example;
use crate::forecaster::Forecaster;

/// Examples in one training step.
pub const BATCH: usize = 64;
/// Maximum size of an encoded job: a full dataset fits.
pub const JOB_BYTES_MAX: usize = 8 << 20;

/// A training of the load forecaster.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Job {
    /// Train a model from nothing, as a hub does.
    Anew {
        /// The examples to learn from.
        train: Vec<Example>,
        /// The examples that pick the best weights and calibrate the P95.
        validation: Vec<Example>,
        /// Seed of the first weights and of the batches.
        seed: u64,
    },
    /// Train given weights further.
    Continue {
        /// The [`Forecaster::values`] to start from.
        weights: Vec<f32>,
        /// Each [`BATCH`] of them makes one step.
        examples: Vec<Example>,
        /// The learning rate.
        rate: f32,
    },
}

fn config() -> impl Config {
    standard().with_limit::<JOB_BYTES_MAX>()
}

impl Job {
    /// Encodes the job.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        // Encoding into memory does not fail, and the trainer would refuse an empty job.
        bincode::encode_to_vec(self, config()).unwrap_or_default()
    }

    /// Decodes a job.
    ///
    /// # Errors
    /// The decoder's message.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        bincode::decode_from_slice(bytes, config()).map(|(job, _)| job).map_err(|error| error.to_string())
    }
}

/// Encodes the trainer's answer.
#[must_use]
pub fn model_to_bytes(model: &Forecaster) -> Vec<u8> {
    model.values().iter().flat_map(|weight| weight.to_le_bytes()).collect()
}

/// Decodes the trainer's answer.
///
/// # Errors
/// The reason why it is no valid model.
pub fn model_from_bytes(bytes: &[u8]) -> Result<Forecaster, String> {
    let weights = bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes);
    Forecaster::new(weights.collect()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::forecaster::WEIGHTS;

    #[test]
    fn job_and_model_round_trip_unless_they_are_cut_short() {
        let model = Forecaster::new(vec![0.25; WEIGHTS]).unwrap();
        let answer = model_to_bytes(&model);
        assert!(model_from_bytes(&answer[..answer.len() - 1]).is_err());
        assert_eq!(model_from_bytes(&answer).as_ref(), Ok(&model));

        let job = Job::Continue { weights: model.values().to_vec(), examples: Vec::new(), rate: 0.5 };
        let request = job.to_bytes();
        assert!(Job::from_bytes(&request[..request.len() - 1]).is_err());
        assert_eq!(Job::from_bytes(&request), Ok(job));
    }
}
