//! All that a site needs to go on after a restart. It holds no secret of a round: a restarted site has dropped out.

use bincode::{Decode, Encode};
use codeco_learning::dataset::Example;
use codeco_learning::forecaster::Forecaster;

use super::Site;
use crate::messages::{MessageError, decode, encode};
use crate::model::SharedModel;
use crate::secure::hash;

/// Names the layout, and is part of the checksum.
const LAYOUT: &[u8] = b"codeco site checkpoint 1";
/// Maximum number of examples, spread over all that the site has. More would wear flash memory.
const EXAMPLES_KEPT_MAX: usize = 1_200;

#[derive(Encode, Decode)]
struct Checkpoint {
    group: String,
    step_ms: u32,
    shared: Option<SharedModel>,
    alone: Option<Vec<f32>>,
    /// Oldest first, each with its step.
    examples: Vec<(u64, Example)>,
}

impl Site {
    /// Maximum size of a checkpoint, in bytes.
    pub const CHECKPOINT_BYTES_MAX: usize = 512 << 10;

    /// Returns a checkpoint.
    #[must_use]
    pub fn checkpoint(&self) -> Vec<u8> {
        let body = encode(&Checkpoint {
            group: self.config.group.clone(),
            step_ms: self.config.step_ms,
            shared: self.shared.clone(),
            alone: self.alone.as_ref().map(|model| model.values().to_vec()),
            examples: self.dataset.dated_sample(0, EXAMPLES_KEPT_MAX).collect(),
        });
        [hash(&[LAYOUT, &body]).as_slice(), &body].concat()
    }

    /// Gives a new site the content of a checkpoint. The shared model of another group is left out.
    ///
    /// # Errors
    /// [`MessageError`] if the bytes are damaged, or stem from another load step.
    pub fn restore(&mut self, bytes: &[u8]) -> Result<(), MessageError> {
        let parts = bytes.split_first_chunk().filter(|(sum, body)| **sum == hash(&[LAYOUT, body]));
        let (_, body) = parts.ok_or_else(|| MessageError("its checksum is wrong".to_owned()))?;
        let saved: Checkpoint = decode::<_, { Self::CHECKPOINT_BYTES_MAX }>(body)?;
        if saved.step_ms != self.config.step_ms {
            return Err(MessageError(format!("it has steps of {} ms", saved.step_ms)));
        }
        saved.examples.into_iter().for_each(|(step, example)| self.dataset.add(step, example));
        self.shared = saved.shared.filter(|it| saved.group == self.config.group && it.forecaster().is_some());
        self.alone = saved.alone.and_then(|weights| Forecaster::new(weights).ok());
        if self.alone.is_some() {
            self.added_at_last_training = self.dataset.total_added();
        }
        self.has_news = self.shared.is_some() || self.alone.is_some();
        Ok(())
    }
}
