//! The learner (PDLC in CODECO's architecture): trains a load forecaster from the summaries of nodes, and
//! publishes it.
//!
//! [`Dataset`] turns summaries into examples, and [`Training`] is a hand-written loop over `burn` tensors.
//! [`Learner`] owns both and does one slice of work, a few training steps, at a time; [`learner_child`] is
//! its actor.

mod actor;
mod past;

use std::sync::Arc;

use codeco_learning::dataset::{mean_baseline_losses, mean_loss};
use codeco_learning::evaluator::losses;
use codeco_learning::forecaster::Forecaster;
use codeco_protocol::gossip::{LearnerFact, ModelFact};
use codeco_protocol::units::WallTime;

pub use actor::{LearnerMessage, learner_child};
pub use codeco_learning::dataset::{Dataset, EXAMPLES_MAX, EXAMPLES_MIN, Example};
pub use codeco_training::{Training, TrainingConfig};
pub use past::{PastLoad, read_past_load};

/// The newest examples, one in this many, are held out for validation.
const VALIDATION_ONE_IN: usize = 5;
/// Training steps in one slice of work. The actor checks its mailbox between slices.
const STEPS_PER_SLICE: u32 = 10;

/// Configuration of a learner.
#[derive(Debug, Clone)]
pub struct LearnerConfig {
    /// Interval that one value of a load summary covers, in milliseconds.
    pub step_ms: u32,
    /// Parameters of the training loop.
    pub training: TrainingConfig,
}

/// Collects examples and trains the forecaster, one slice of work at a time.
#[derive(Debug)]
pub struct Learner {
    config: LearnerConfig,
    dataset: Dataset,
    current_run: Option<TrainingRun>,
    published: Option<ModelFact>,
    /// Total number of examples ever added when the last training began.
    added_at_last_run: u64,
    data_of_last_run: Option<(WallTime, WallTime)>,
    runs: u64,
    // A description of the learner's current work, for its status.
    activity: String,
}

#[derive(Debug)]
struct TrainingRun {
    training: Training,
    validation: Arc<[Example]>,
    // Number of training examples; each holds one window of past load.
    windows: usize,
    nodes: usize,
}

impl Learner {
    /// Creates a learner without examples. `published` is the model that an earlier life of the hub
    /// published.
    #[must_use]
    pub fn new(config: LearnerConfig, published: Option<ModelFact>) -> Self {
        let dataset = Dataset::new(config.step_ms);
        let activity = String::from("waits for the first summaries");
        Self {
            config,
            dataset,
            current_run: None,
            published,
            added_at_last_run: 0,
            data_of_last_run: None,
            runs: 0,
            activity,
        }
    }

    /// Returns the examples collected from the nodes.
    pub fn dataset(&mut self) -> &mut Dataset {
        &mut self.dataset
    }

    /// Tells the learner of the model that the hub publishes now, which the next must beat.
    pub fn set_published(&mut self, fact: &ModelFact) {
        if self.published.as_ref() != Some(fact) {
            self.published = Some(fact.clone());
        }
    }

    /// Returns the times of the first and the last load on which the last training began.
    #[must_use]
    pub fn data_of_last_run(&self) -> Option<(WallTime, WallTime)> {
        self.data_of_last_run
    }

    /// Does a slice of work. Returns a new model if one is worth publishing; its version is above
    /// `versions_seen`.
    pub fn work(&mut self, now: WallTime, versions_seen: u64) -> Option<ModelFact> {
        if self.current_run.is_none() {
            self.begin();
        }
        let TrainingRun { training, .. } = self.current_run.as_mut()?;
        if !training.run(STEPS_PER_SLICE) {
            return None;
        }
        let finished_run = self.current_run.take()?;
        let version = self.published.as_ref().map_or(0, |fact| fact.version).max(versions_seen) + 1;
        let fact = self.conclude(now, version, finished_run)?;
        self.published = Some(fact.clone());
        Some(fact)
    }

    /// Starts a training run if there are enough new examples.
    fn begin(&mut self) {
        let (stored, total_added) = (self.dataset.len(), self.dataset.total_added());
        if stored < EXAMPLES_MIN {
            // Round the count, so that the status is not gossiped again for every example.
            let rounded = (stored / 50 + 1) * 50;
            self.activity = format!("collects: fewer than {rounded} of {EXAMPLES_MIN} examples");
            return;
        }
        if !self.dataset.is_worth_training(self.added_at_last_run) {
            return;
        }
        self.added_at_last_run = total_added;
        self.data_of_last_run = self.dataset.window();
        self.runs += 1;
        let (train, validation) = self.dataset.split(VALIDATION_ONE_IN);
        self.activity = format!("trains on {} examples of {} nodes", train.len(), self.dataset.nodes());
        let mut config = self.config.training.clone();
        config.seed = config.seed.wrapping_add(self.runs);
        let validation: Arc<[Example]> = validation.into();
        let training = Training::new(config, &train, Arc::clone(&validation));
        let (windows, nodes) = (train.len(), self.dataset.nodes());
        self.current_run = Some(TrainingRun { training, validation, windows, nodes });
    }

    /// Finishes a training run. Returns its model only if that beats the published one on the same examples.
    fn conclude(&mut self, now: WallTime, version: u64, run: TrainingRun) -> Option<ModelFact> {
        let TrainingRun { training, validation, windows, nodes } = run;
        let Some(model) = training.finish() else {
            self.activity = "the last training gave no valid weights; waits for more examples".into();
            return None;
        };
        let model_loss = mean_loss(&model, &validation);
        let previous = self.published.as_ref().and_then(|fact| Forecaster::decode(fact).ok());
        // A model for another step length is not comparable.
        if let Some(previous) =
            previous.filter(|_| self.published.as_ref().is_some_and(|f| f.step_ms == self.config.step_ms))
        {
            let previous_loss = mean_loss(&previous, &validation);
            if previous_loss <= model_loss {
                self.activity = "the last training gave nothing better; waits for more examples".into();
                return None;
            }
        }
        let (artefact, checksum) = model.encode().ok()?;
        self.activity = "waits for more examples".into();
        Some(ModelFact {
            version,
            artefact,
            checksum,
            at: now,
            windows: u32::try_from(windows).unwrap_or(u32::MAX),
            nodes: u32::try_from(nodes).unwrap_or(u32::MAX),
            step_ms: self.config.step_ms,
            losses: losses(Some(model_loss), &mean_baseline_losses(&validation)),
            activity: String::new(),
        })
    }

    /// Returns the learner's current status.
    #[must_use]
    pub fn status(&self) -> LearnerFact {
        let no_model = ModelFact { step_ms: self.config.step_ms, ..ModelFact::NONE };
        LearnerFact::new(self.published.as_ref().unwrap_or(&no_model), self.activity.clone())
    }
}
