//! A round at its summer. The caller makes all [`Round::calls`], passes the answers that have come to
//! [`Round::handle_answers`], and repeats that until there is an [`Round::outcome`].

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::ClusterName;

use crate::messages::{Answer, Call, SignedKeys, Step, Terms, Vote, encode};
use crate::model::{SHARED_WEIGHTS, SharedModel};
use crate::notary::Notary;
use crate::secure::{COHORT_MAX, Cohort, CohortEnd, MEMBERS_MIN, Secret, hash, signer_of};

/// Maximum number of sites that train in one round, drawn at random. All others get its result.
const INVITED_MAX: usize = 64;
/// Maximum size of a site's keys with its certificates, so that a roster fits into a request of 16 KiB.
const KEYS_BYTES_MAX: usize = 2_000;

/// The reason why a round has left the model as it was.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// Fewer than [`MEMBERS_MIN`] sites had an update.
    #[error("a sum needs the updates of {MEMBERS_MIN} sites, and had {0}")]
    TooFewSites(usize),
    /// No cohort kept enough members.
    #[error("too many sites dropped out")]
    DroppedOut,
    /// The only sums were implausible.
    #[error("the sum was larger than clipped updates allow, so a site is faulty or hostile")]
    Implausible,
    /// The result had no majority.
    #[error("the vote on its result was {0} for and {1} against")]
    VotedDown(usize, usize),
}

/// The end of a round.
#[derive(Debug, Clone, PartialEq)]
pub struct Outcome {
    /// The model from which the next round starts.
    pub result: Result<SharedModel, Failure>,
    /// The members of the cohorts whose sums were implausible. At least one of each cohort is to blame.
    pub suspects: Vec<ClusterName>,
}

#[derive(Debug)]
enum Phase {
    Inviting,
    Training,
    Summing(Vec<Cohort>),
    Voting(SharedModel),
    Spreading(SharedModel),
    Ended(Result<SharedModel, Failure>),
}

/// One round.
#[derive(Debug)]
pub struct Round {
    terms: Terms,
    digest: Secret,
    /// All sites of the group, in random order.
    sites: Vec<ClusterName>,
    training: BTreeSet<ClusterName>,
    /// The sites that have an update.
    ready: BTreeMap<ClusterName, SignedKeys>,
    suspects: Vec<ClusterName>,
    phase: Phase,
}

/// Returns `true` if the lead of `own` sums in this interval while there is no hub. Each interval orders the clusters
/// anew, and a lead sums if it comes before all its neighbours. So leads agree without a message, and take turns.
#[must_use]
pub fn is_summer(interval: u64, own: &ClusterName, neighbours: &[ClusterName]) -> bool {
    let rank = |cluster: &ClusterName| hash(&[&interval.to_le_bytes(), cluster.as_str().as_bytes()]);
    neighbours.iter().all(|neighbour| rank(own) <= rank(neighbour))
}

impl Round {
    /// Begins a round among distinct `sites`. The id of the terms also draws the cohorts.
    #[must_use]
    pub fn new(terms: Terms, mut sites: Vec<ClusterName>) -> Self {
        #[allow(clippy::cast_possible_truncation)]
        fastrand::Rng::with_seed(terms.id as u64).shuffle(&mut sites);
        Self {
            digest: terms.digest(),
            terms,
            sites,
            training: BTreeSet::new(),
            ready: BTreeMap::new(),
            suspects: Vec::new(),
            phase: Phase::Inviting,
        }
    }

    /// Returns `true` while sites train. The caller should pause between its calls, and bound the wait.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        matches!(self.phase, Phase::Training)
    }

    /// Goes on without the sites that are still training.
    pub fn stop_waiting(&mut self) {
        if self.is_waiting() {
            self.phase = self.form_cohorts();
        }
    }

    /// Returns the end of the round, once it has one.
    #[must_use]
    pub fn outcome(&self) -> Option<Outcome> {
        let Phase::Ended(result) = &self.phase else { return None };
        Some(Outcome { result: result.clone(), suspects: self.suspects.clone() })
    }

    /// Returns the calls that are due, at most one for each site.
    #[must_use]
    pub fn calls(&self) -> Vec<(ClusterName, Call)> {
        let to_all = |sites: &mut dyn Iterator<Item = &ClusterName>, call: Call| {
            sites.map(|site| (site.clone(), call.clone())).collect()
        };
        let result = |model: &SharedModel| Call::Result(Terms { model: model.clone(), ..self.terms.clone() });
        match &self.phase {
            Phase::Inviting => {
                to_all(&mut self.sites.iter().take(INVITED_MAX), Call::Invite(self.terms.clone()))
            }
            Phase::Training => to_all(&mut self.training.iter(), Call::Step(self.terms.id, Step::Poll)),
            Phase::Summing(cohorts) => {
                let steps = cohorts.iter().flat_map(Cohort::steps);
                steps.map(|(site, step)| (site, Call::Step(self.terms.id, step))).collect()
            }
            Phase::Voting(model) => to_all(&mut self.ready.keys(), result(model)),
            Phase::Spreading(model) => {
                to_all(&mut self.sites.iter().filter(|site| !self.ready.contains_key(*site)), result(model))
            }
            Phase::Ended(_) => Vec::new(),
        }
    }

    /// Takes the answers to the last calls. A site without one has dropped out.
    pub fn handle_answers(&mut self, mut answers: BTreeMap<ClusterName, Answer>, notary: &dyn Notary) {
        self.phase = match std::mem::replace(&mut self.phase, Phase::Training) {
            Phase::Inviting | Phase::Training => {
                self.gather(answers, notary);
                if self.training.is_empty() { self.form_cohorts() } else { Phase::Training }
            }
            Phase::Summing(mut cohorts) => {
                cohorts.iter_mut().for_each(|cohort| cohort.handle_answers(&mut answers));
                if cohorts.iter().all(|cohort| cohort.end().is_some()) {
                    self.combine(&cohorts).map_or_else(|failure| Phase::Ended(Err(failure)), Phase::Voting)
                } else {
                    Phase::Summing(cohorts)
                }
            }
            Phase::Voting(model) => {
                let count = |vote| answers.values().filter(|answer| **answer == Answer::Vote(vote)).count();
                match (count(Vote::For), count(Vote::Against)) {
                    (ayes, noes) if ayes > noes => Phase::Spreading(model),
                    (ayes, noes) => Phase::Ended(Err(Failure::VotedDown(ayes, noes))),
                }
            }
            Phase::Spreading(model) => Phase::Ended(Ok(model)),
            ended @ Phase::Ended(_) => ended,
        };
    }

    fn gather(&mut self, answers: BTreeMap<ClusterName, Answer>, notary: &dyn Notary) {
        self.training.clear();
        for (site, answer) in answers {
            match answer {
                Answer::Training => {
                    self.training.insert(site);
                }
                // The others would refuse a whole roster for one false key.
                Answer::Keys(keys)
                    if encode(&keys).len() <= KEYS_BYTES_MAX
                        && signer_of(&keys, &self.digest, notary)
                            .is_some_and(|(signer, _)| signer == site) =>
                {
                    self.ready.insert(site, keys);
                }
                _ => {}
            }
        }
    }

    /// Deals the sites into as few cohorts as hold them, of sizes that differ by one at most.
    fn form_cohorts(&self) -> Phase {
        if self.ready.len() < MEMBERS_MIN {
            return Phase::Ended(Err(Failure::TooFewSites(self.ready.len())));
        }
        let count = self.ready.len().div_ceil(COHORT_MAX);
        let ready =
            || self.sites.iter().filter_map(|site| Some((site.clone(), self.ready.get(site)?.clone())));
        let cohort =
            |first| Cohort::new(ready().skip(first).step_by(count).collect(), self.terms.model.clip());
        Phase::Summing((0..count).map(cohort).collect())
    }

    /// Adds the median of the cohorts' means to each weight. From three cohorts on, one poisoned mean cannot pull it
    /// beyond the honest ones (Yin et al., «Byzantine-robust distributed learning», 2018).
    fn combine(&mut self, cohorts: &[Cohort]) -> Result<SharedModel, Failure> {
        let mut means = Vec::new();
        let mut sites = 0;
        for cohort in cohorts {
            match cohort.end() {
                Some(CohortEnd::Mean(mean, count)) => {
                    means.push(mean);
                    sites += count;
                }
                Some(CohortEnd::Implausible) => self.suspects.extend_from_slice(cohort.sites()),
                Some(CohortEnd::TooFew) | None => {}
            }
        }
        if means.is_empty() {
            return Err(if self.suspects.is_empty() { Failure::DroppedOut } else { Failure::Implausible });
        }
        let median = |index: usize| {
            let mut values: Vec<f32> = means.iter().map(|mean| mean[index]).collect();
            values.sort_by(f32::total_cmp);
            f32::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
        };
        let base = &self.terms.model;
        let changes = (0..SHARED_WEIGHTS).map(median);
        Ok(SharedModel {
            rounds: base.rounds.saturating_add(1),
            sites: u32::try_from(sites).unwrap_or(u32::MAX),
            weights: base.weights.iter().zip(changes).map(|(weight, change)| weight + change).collect(),
        })
    }
}
