//! The summer's side of one sum. A member that does not give the expected answer has dropped out.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::ClusterName;

use super::member::{pair_sign, roster_digest};
use super::primitives::{Secret, shared_key};
use super::vector::{Sign, add, add_mask, plausible_mean};
use super::{shamir, threshold};
use crate::messages::{Answer, Seat, SignedKeys, Step};
use crate::model::SHARED_WEIGHTS;

/// Length of two sealed shares, with the tag of GCM.
const SEALED_LEN: usize = 2 * 32 + 16;
/// Length of an Ed25519 signature.
const SIGNATURE_LEN: usize = 64;

/// The end of a sum.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum CohortEnd {
    /// The mean of the updates of this many sites.
    Mean(Vec<f32>, usize),
    /// Too many members have dropped out.
    TooFew,
    /// A member has sent what no clipped update gives, or false shares.
    Implausible,
}

/// The next step, with what it carries.
#[derive(Debug)]
enum Stage {
    Roster,
    /// By sender, then by receiver.
    Shares(BTreeMap<Seat, BTreeMap<Seat, Vec<u8>>>),
    Survivors,
    Confirmations(Vec<(Seat, Vec<u8>)>),
    Ended(CohortEnd),
}

/// One sum in progress.
#[derive(Debug)]
pub(crate) struct Cohort {
    sites: Vec<ClusterName>,
    roster: Vec<SignedKeys>,
    clip: f32,
    stage: Stage,
    /// The seats that have answered every step so far.
    present: BTreeSet<Seat>,
    /// The seats whose pairwise masks are in the updates.
    sharers: BTreeSet<Seat>,
    /// The seats whose updates are in the sum.
    survivors: BTreeSet<Seat>,
    sum: Vec<u32>,
}

impl Cohort {
    pub(crate) fn new(members: Vec<(ClusterName, SignedKeys)>, clip: f32) -> Self {
        let present = (0..).take(members.len()).collect();
        let (sites, roster) = members.into_iter().unzip();
        Self {
            sites,
            roster,
            clip,
            stage: Stage::Roster,
            present,
            sharers: BTreeSet::new(),
            survivors: BTreeSet::new(),
            sum: vec![0; SHARED_WEIGHTS],
        }
    }

    pub(crate) fn sites(&self) -> &[ClusterName] {
        &self.sites
    }

    pub(crate) fn end(&self) -> Option<&CohortEnd> {
        if let Stage::Ended(end) = &self.stage { Some(end) } else { None }
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = (ClusterName, Step)> {
        self.present.iter().filter_map(|seat| {
            let step = match &self.stage {
                Stage::Roster => Step::Roster(self.roster.clone()),
                Stage::Shares(all) => {
                    let own =
                        all.iter().filter_map(|(from, sealed)| Some((*from, sealed.get(seat)?.clone())));
                    Step::Shares(own.collect())
                }
                Stage::Survivors => Step::Survivors(self.survivors.iter().copied().collect()),
                Stage::Confirmations(signatures) => Step::Confirmations(signatures.clone()),
                Stage::Ended(_) => return None,
            };
            Some((self.sites[usize::from(*seat)].clone(), step))
        })
    }

    /// Takes its members' answers out of `answers`.
    pub(crate) fn handle_answers(&mut self, answers: &mut BTreeMap<ClusterName, Answer>) {
        let next = match self.stage {
            Stage::Roster => {
                let seats = self.roster.len();
                let shares = self.collect(answers, |seat, answer| complete_shares(seat, seats, answer));
                self.sharers.clone_from(&self.present);
                Stage::Shares(shares)
            }
            Stage::Shares(_) => {
                let masked = self.collect(answers, |_, answer| match answer {
                    Answer::Masked(vector) if vector.len() == SHARED_WEIGHTS => Some(vector),
                    _ => None,
                });
                masked.values().for_each(|vector| add(&mut self.sum, Sign::Plus, vector));
                self.survivors.clone_from(&self.present);
                Stage::Survivors
            }
            Stage::Survivors => {
                let signatures = self.collect(answers, |_, answer| match answer {
                    Answer::Confirmed(signature) if signature.len() == SIGNATURE_LEN => Some(signature),
                    _ => None,
                });
                Stage::Confirmations(signatures.into_iter().collect())
            }
            Stage::Confirmations(_) => {
                let sharers = self.sharers.clone();
                let revealed = self.collect(answers, |_, answer| match answer {
                    Answer::Revealed(shares) => Some(shares.into_iter().collect::<BTreeMap<_, _>>())
                        .filter(|shares| shares.keys().eq(&sharers)),
                    _ => None,
                });
                let count = self.survivors.len();
                let mean = self.unmask(&revealed).and_then(|sum| plausible_mean(&sum, count, self.clip));
                Stage::Ended(mean.map_or(CohortEnd::Implausible, |mean| CohortEnd::Mean(mean, count)))
            }
            Stage::Ended(_) => return,
        };
        let is_enough = self.present.len() >= threshold(self.roster.len());
        self.stage = if is_enough { next } else { Stage::Ended(CohortEnd::TooFew) };
    }

    /// Reads the answers of the members that are present, and drops those without a fitting one.
    fn collect<T>(
        &mut self,
        answers: &mut BTreeMap<ClusterName, Answer>,
        read: impl Fn(Seat, Answer) -> Option<T>,
    ) -> BTreeMap<Seat, T> {
        let of = |seat: &Seat| Some((*seat, read(*seat, answers.remove(&self.sites[usize::from(*seat)])?)?));
        let collected: BTreeMap<Seat, T> = self.present.iter().filter_map(of).collect();
        self.present = collected.keys().copied().collect();
        collected
    }

    /// Removes the survivors' own masks, and adds the halves of the pairwise masks that drop-outs have not sent.
    fn unmask(&self, revealed: &BTreeMap<Seat, BTreeMap<Seat, Secret>>) -> Option<Vec<u32>> {
        let mut sum = self.sum.clone();
        let digest = roster_digest(&self.roster);
        for seat in &self.sharers {
            let shares = revealed.iter().filter_map(|(holder, shares)| Some((*holder, *shares.get(seat)?)));
            let secret = shamir::join(&shares.collect::<Vec<_>>());
            if self.survivors.contains(seat) {
                add_mask(&mut sum, Sign::Minus, &secret)?;
                continue;
            }
            for survivor in &self.survivors {
                let seed = shared_key(&secret, &self.roster[usize::from(*survivor)].masking, &digest)?;
                add_mask(&mut sum, pair_sign(*seat, *survivor), &seed)?;
            }
        }
        Some(sum)
    }
}

/// Returns the shares of `seat` if it has sealed one for every other. Else masks would not cancel.
fn complete_shares(seat: Seat, seats: usize, answer: Answer) -> Option<BTreeMap<Seat, Vec<u8>>> {
    let Answer::Shares(shares) = answer else { return None };
    let shares: BTreeMap<Seat, Vec<u8>> = shares.into_iter().collect();
    let others = (0..).take(seats).filter(|other| *other != seat);
    let is_complete = shares.keys().copied().eq(others) && shares.values().all(|it| it.len() == SEALED_LEN);
    is_complete.then_some(shares)
}
