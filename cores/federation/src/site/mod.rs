//! The learner of one site. It holds the site's examples and two models: the shared one that is best on those
//! examples, and one trained on them alone. The second never leaves the site, and bounds the harm of a poisoned group.
//!
//! Inputs: [`Site::dataset`], [`Site::handle_call`], [`Site::handle_trained`]. After any of them the caller asks
//! for [`Site::poll_job`] and [`Site::poll_choice`].

mod checkpoint;
mod part;

use codeco_learning::dataset::{Dataset, EXAMPLES_MIN, Example, mean_baseline_losses, mean_loss};
use codeco_learning::evaluator::losses;
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::Job;
use codeco_protocol::gossip::LossPpm;
use codeco_protocol::ids::MemberId;

use crate::ROUND_STEPS;
use crate::messages::{Answer, Call, Decline, Terms, Vote};
use crate::model::SharedModel;
use crate::notary::Notary;
use crate::secure::Entropy;
use part::Part;

/// Maximum number of examples on which models are compared.
const JUDGED_MAX: usize = 600;
/// The newest examples, one in this many, are held out when the site trains alone.
const HELD_OUT_ONE_IN: usize = 5;
/// A result whose loss is at most this multiple of the best shared model's still gets the site's vote. Near the
/// optimum each round is a small step in a random direction.
const TOLERATED: f64 = 1.02;
/// Steps between two models for the gate, which needs 26 to judge one.
const CHOICE_STEPS: u64 = 48;

/// The settings of a site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SiteConfig {
    /// The group of clusters with which it learns.
    pub group: String,
    /// Length of a load step, in milliseconds.
    pub step_ms: u32,
}

/// The purpose of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobId {
    /// The update for the round with this id.
    Update(u128),
    /// The model of the site alone.
    Alone,
}

/// The origin of a site's choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// The group has trained it.
    Shared {
        /// See [`SharedModel::rounds`].
        rounds: u32,
        /// See [`SharedModel::sites`].
        sites: u32,
    },
    /// The site has trained it alone.
    Alone,
}

/// The model that a site puts before its gate.
#[derive(Debug, Clone, PartialEq)]
pub struct Choice {
    /// The model.
    pub model: Forecaster,
    /// Its origin.
    pub source: Source,
    /// Its loss and those of the baselines on the site's newest examples; empty if it has none.
    pub losses: Vec<LossPpm>,
}

/// The learner of one site.
#[derive(Debug)]
pub struct Site {
    config: SiteConfig,
    entropy: Entropy,
    dataset: Dataset,
    shared: Option<SharedModel>,
    alone: Option<Forecaster>,
    /// The number of examples ever added when the site last began to train alone.
    added_at_last_training: u64,
    /// Its part in the last round that it has joined.
    part: Option<Part>,
    /// The step of the last choice.
    chosen_at: Option<u64>,
    /// True if a model has changed since then.
    has_news: bool,
}

impl Site {
    /// Creates a site without data. `entropy` MUST be secret and new at each start, because all masks come from it.
    #[must_use]
    pub fn new(config: SiteConfig, entropy: [u8; 32]) -> Self {
        Self {
            entropy: Entropy::new(entropy),
            dataset: Dataset::new(config.step_ms),
            config,
            shared: None,
            alone: None,
            added_at_last_training: 0,
            part: None,
            chosen_at: None,
            has_news: false,
        }
    }

    /// Returns the site's examples, for adding to them.
    pub fn dataset(&mut self) -> &mut Dataset {
        &mut self.dataset
    }

    /// Returns the shared model that is best on the site's data. A lead that sums starts from it.
    #[must_use]
    pub fn shared(&self) -> Option<&SharedModel> {
        self.shared.as_ref()
    }

    /// Returns the model that the site has trained alone.
    #[must_use]
    pub fn alone(&self) -> Option<&Forecaster> {
        self.alone.as_ref()
    }

    /// Answers a call of the summer `from` in the load step `step`.
    pub fn handle_call(&mut self, step: u64, from: MemberId, call: Call, notary: &dyn Notary) -> Answer {
        let answer = match call {
            Call::Invite(terms) => self.join(step, from, terms).map(|()| Answer::Training),
            Call::Step(id, next) => match self.part.as_mut().filter(|part| part.is(from, id)) {
                Some(part) => part.handle(next, &mut self.entropy, notary),
                None => Err(Decline::OutOfTurn),
            },
            Call::Result(terms) => self.judge(from, terms).map(Answer::Vote),
        };
        answer.unwrap_or_else(Answer::Declined)
    }

    fn check(&self, terms: &Terms) -> Result<Forecaster, Decline> {
        if terms.group != self.config.group || terms.step_ms != self.config.step_ms {
            return Err(Decline::OtherGroup);
        }
        terms.model.forecaster().ok_or(Decline::InvalidWeights)
    }

    fn join(&mut self, step: u64, from: MemberId, terms: Terms) -> Result<(), Decline> {
        let base = self.check(&terms)?;
        if self.dataset.len() < EXAMPLES_MIN {
            return Err(Decline::TooLittleData);
        }
        // Many sums with the same site in other company would tell a summer more about it. Half an interval allows
        // for clocks that differ.
        if self.part.as_ref().is_some_and(|part| part.joined_at().abs_diff(step) < ROUND_STEPS / 2) {
            return Err(Decline::TooSoon);
        }
        self.part = Some(Part::new(step, from, terms, base));
        Ok(())
    }

    /// Keeps a result that is better on the site's data. So halves of a fleet that meet again need no rule for whose
    /// model counts, and weights that are bad here are not kept, whatever a summer claims.
    fn judge(&mut self, from: MemberId, terms: Terms) -> Result<Vote, Decline> {
        let model = self.check(&terms)?;
        if self.dataset.len() < EXAMPLES_MIN {
            // Its few examples cannot rank models. Its gate still stands before placement.
            self.keep(terms.model);
            return Ok(Vote::Abstains);
        }
        let examples = self.dataset.sample(0, JUDGED_MAX);
        let loss = mean_loss(&model, &examples);
        let held = self.shared.as_ref().and_then(SharedModel::forecaster);
        let best = held.or_else(|| SharedModel::first().forecaster());
        let best_loss = best.map_or(f64::INFINITY, |best| mean_loss(&best, &examples));
        let vote = match self.part.as_ref().filter(|part| part.is(from, terms.id)) {
            None => Vote::Abstains,
            // The second case lets a summer that starts from poor weights catch up.
            Some(part) if loss <= best_loss * TOLERATED || loss < mean_loss(part.base(), &examples) => {
                Vote::For
            }
            Some(_) => Vote::Against,
        };
        if loss < best_loss {
            self.keep(terms.model);
        }
        Ok(vote)
    }

    fn keep(&mut self, model: SharedModel) {
        self.shared = Some(model);
        self.has_news = true;
    }

    /// Returns the next training to run, once. An update comes first, because a round waits for it.
    pub fn poll_job(&mut self) -> Option<(JobId, Job)> {
        if let Some(job) = self.part.as_mut().and_then(|part| part.poll_job(&self.dataset, &mut self.entropy))
        {
            return Some(job);
        }
        if !self.dataset.is_worth_training(self.added_at_last_training) {
            return None;
        }
        self.added_at_last_training = self.dataset.total_added();
        let (train, validation) = self.dataset.split(HELD_OUT_ONE_IN);
        Some((JobId::Alone, Job::Anew { train, validation, seed: self.entropy.number() }))
    }

    /// Takes the model of a job, or `None` if the job has failed.
    pub fn handle_trained(&mut self, job: JobId, trained: Option<Forecaster>) {
        match (job, trained) {
            (JobId::Update(id), trained) => {
                self.part.iter_mut().for_each(|part| part.handle_trained(id, trained.as_ref()));
            }
            (JobId::Alone, Some(model)) => {
                let examples = self.held_out();
                let loss = mean_loss(&model, &examples);
                if self.alone.as_ref().is_none_or(|earlier| loss < mean_loss(earlier, &examples)) {
                    self.alone = Some(model);
                    self.has_news = true;
                }
            }
            (JobId::Alone, None) => {}
        }
    }

    fn held_out(&self) -> Vec<Example> {
        self.dataset.sample(self.dataset.len() - self.dataset.len() / HELD_OUT_ONE_IN, JUDGED_MAX)
    }

    /// Returns the better of its two models on its newest examples.
    #[must_use]
    pub fn choice(&self) -> Option<Choice> {
        let shared = self.shared.as_ref().and_then(|shared| {
            Some((shared.forecaster()?, Source::Shared { rounds: shared.rounds, sites: shared.sites }))
        });
        let alone = self.alone.clone().map(|model| (model, Source::Alone));
        let examples = self.held_out();
        let judged = shared.into_iter().chain(alone).map(|it| (mean_loss(&it.0, &examples), it));
        let (loss, (model, source)) = judged.min_by(|left, right| left.0.total_cmp(&right.0))?;
        let losses = if examples.is_empty() {
            Vec::new()
        } else {
            losses(Some(loss), &mean_baseline_losses(&examples))
        };
        Some(Choice { model, source, losses })
    }

    /// Returns the choice if a model has changed, and the gate has had time for the last.
    pub fn poll_choice(&mut self, step: u64) -> Option<Choice> {
        if !self.has_news || self.chosen_at.is_some_and(|chosen_at| chosen_at.abs_diff(step) < CHOICE_STEPS) {
            return None;
        }
        self.has_news = false;
        self.chosen_at = Some(step);
        self.choice()
    }
}
