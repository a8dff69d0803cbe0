//! A site's part in one round: it trains, and then masks the change of the weights.

use codeco_learning::dataset::Dataset;
use codeco_learning::forecaster::Forecaster;
use codeco_learning::job::{BATCH, Job};
use codeco_protocol::ids::MemberId;

use super::JobId;
use crate::messages::{Answer, Decline, Step, Terms};
use crate::model::LOCAL_STEPS;
use crate::notary::Notary;
use crate::secure::{Entropy, Membership, quantise};

#[derive(Debug)]
enum Stage {
    Invited,
    Training,
    /// The update, clipped and quantised.
    Trained(Vec<u32>),
    Summing(Box<Membership>),
    Failed,
}

#[derive(Debug)]
pub(super) struct Part {
    joined_at: u64,
    summer: MemberId,
    terms: Terms,
    base: Forecaster,
    stage: Stage,
}

impl Part {
    pub(super) fn new(joined_at: u64, summer: MemberId, terms: Terms, base: Forecaster) -> Self {
        Self { joined_at, summer, terms, base, stage: Stage::Invited }
    }

    pub(super) fn is(&self, summer: MemberId, id: u128) -> bool {
        self.summer == summer && self.terms.id == id
    }

    pub(super) fn joined_at(&self) -> u64 {
        self.joined_at
    }

    pub(super) fn base(&self) -> &Forecaster {
        &self.base
    }

    pub(super) fn poll_job(&mut self, dataset: &Dataset, entropy: &mut Entropy) -> Option<(JobId, Job)> {
        let Stage::Invited = self.stage else { return None };
        self.stage = Stage::Training;
        let job = Job::Continue {
            weights: self.base.values().to_vec(),
            examples: dataset.draw(LOCAL_STEPS as usize * BATCH, entropy.number()),
            rate: self.terms.model.rate(),
        };
        Some((JobId::Update(self.terms.id), job))
    }

    pub(super) fn handle_trained(&mut self, id: u128, trained: Option<&Forecaster>) {
        if id != self.terms.id || !matches!(self.stage, Stage::Training) {
            return;
        }
        let base = &self.terms.model;
        self.stage = trained.map_or(Stage::Failed, |trained| {
            let changes = trained.values().iter().zip(&base.weights).map(|(after, before)| after - before);
            Stage::Trained(quantise(&changes.collect::<Vec<_>>(), base.clip()))
        });
    }

    pub(super) fn handle(
        &mut self,
        step: Step,
        entropy: &mut Entropy,
        notary: &dyn Notary,
    ) -> Result<Answer, Decline> {
        if let Stage::Trained(update) = &mut self.stage {
            let membership =
                Membership::new(self.terms.digest(), std::mem::take(update), entropy.secret(), notary);
            self.stage = membership.map_or(Stage::Failed, |membership| Stage::Summing(Box::new(membership)));
        }
        match (&mut self.stage, step) {
            (Stage::Invited | Stage::Training, Step::Poll) => Ok(Answer::Training),
            (Stage::Summing(membership), step) => membership.handle(step, notary),
            _ => Err(Decline::OutOfTurn),
        }
    }
}
