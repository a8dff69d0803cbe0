//! A site's side of the sum. It answers each step once, in order, and ends at the first that it declines.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codeco_protocol::ids::ClusterName;

use super::primitives::{Entropy, Secret, hash, open, public_key, seal, shared_key};
use super::vector::{Sign, add_mask};
use super::{COHORT_MAX, shamir, threshold};
use crate::messages::{Answer, Decline, Seat, SignedKeys, Step, encode};
use crate::notary::{Notary, is_signed_by};

/// The shares that a member holds of another's secrets.
struct Held {
    masking_key: Secret,
    own_mask: Secret,
}

/// The last step that a member has answered.
enum Stage {
    Announced,
    Shared,
    Masked,
    Confirmed(BTreeSet<Seat>),
    Ended,
}

/// One site's part in one sum.
pub(crate) struct Membership {
    terms: Secret,
    update: Vec<u32>,
    entropy: Entropy,
    sealing_key: Secret,
    masking_key: Secret,
    own_mask: Secret,
    keys: SignedKeys,
    stage: Stage,
    /// The keys of the cohort, each with the key of its signer's identity.
    roster: Vec<(SignedKeys, Vec<u8>)>,
    roster_digest: Secret,
    seat: Seat,
    held: BTreeMap<Seat, Held>,
}

impl fmt::Debug for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Membership(seat {} of {})", self.seat, self.roster.len())
    }
}

fn keys_text(terms: &Secret, sealing: &[u8; 32], masking: &[u8; 32]) -> Vec<u8> {
    [b"codeco federation keys 1".as_slice(), terms, sealing, masking].concat()
}

/// Returns the cluster that has signed `keys` for these terms, and the key of its identity.
pub(crate) fn signer_of(
    keys: &SignedKeys,
    terms: &Secret,
    notary: &dyn Notary,
) -> Option<(ClusterName, Vec<u8>)> {
    let text = keys_text(terms, &keys.sealing, &keys.masking);
    notary.key_of(&keys.chain).filter(|(_, key)| is_signed_by(key, &text, &keys.signature))
}

pub(super) fn roster_digest(roster: &[SignedKeys]) -> Secret {
    hash(&[b"codeco federation roster 1", &encode(&roster)])
}

/// Returns the sign with which `seat` adds the mask that it shares with `other`.
pub(super) fn pair_sign(seat: Seat, other: Seat) -> Sign {
    if seat < other { Sign::Plus } else { Sign::Minus }
}

impl Membership {
    /// Makes the keys with which `update` will be masked.
    pub(crate) fn new(terms: Secret, update: Vec<u32>, seed: Secret, notary: &dyn Notary) -> Option<Self> {
        let mut entropy = Entropy::new(seed);
        let sealing_key = entropy.secret();
        let masking_key = entropy.secret();
        let own_mask = entropy.secret();
        let sealing = public_key(&sealing_key)?;
        let masking = public_key(&masking_key)?;
        let signature = notary.sign(&keys_text(&terms, &sealing, &masking))?;
        Some(Self {
            terms,
            update,
            entropy,
            sealing_key,
            masking_key,
            own_mask,
            keys: SignedKeys { sealing, masking, chain: notary.chain(), signature },
            stage: Stage::Announced,
            roster: Vec::new(),
            roster_digest: Secret::default(),
            seat: 0,
            held: BTreeMap::new(),
        })
    }

    pub(crate) fn handle(&mut self, step: Step, notary: &dyn Notary) -> Result<Answer, Decline> {
        let (answer, stage) = match (std::mem::replace(&mut self.stage, Stage::Ended), step) {
            (Stage::Announced, Step::Poll) => (Answer::Keys(self.keys.clone()), Stage::Announced),
            (Stage::Announced, Step::Roster(roster)) => {
                self.take_seat(roster, notary)?;
                (Answer::Shares(self.share().ok_or(Decline::Fault)?), Stage::Shared)
            }
            (Stage::Shared, Step::Shares(shares)) => {
                self.hold(shares)?;
                (Answer::Masked(self.masked().ok_or(Decline::Fault)?), Stage::Masked)
            }
            (Stage::Masked, Step::Survivors(seats)) => {
                let survivors = self.check_survivors(seats)?;
                let signature = notary.sign(&self.survivors_text(&survivors)).ok_or(Decline::Fault)?;
                (Answer::Confirmed(signature), Stage::Confirmed(survivors))
            }
            (Stage::Confirmed(survivors), Step::Confirmations(signatures)) => {
                (Answer::Revealed(self.reveal(&survivors, signatures)?), Stage::Ended)
            }
            _ => return Err(Decline::OutOfTurn),
        };
        self.stage = stage;
        Ok(answer)
    }

    fn check_enough(&self, members: usize) -> Result<(), Decline> {
        if members >= threshold(self.roster.len()) { Ok(()) } else { Err(Decline::TooFewSites) }
    }

    fn take_seat(&mut self, roster: Vec<SignedKeys>, notary: &dyn Notary) -> Result<(), Decline> {
        if roster.len() > COHORT_MAX {
            return Err(Decline::Forged);
        }
        self.roster_digest = roster_digest(&roster);
        self.seat = (0..).zip(&roster).find(|(_, keys)| **keys == self.keys).ok_or(Decline::Forged)?.0;
        let mut clusters = BTreeSet::new();
        for keys in roster {
            let (cluster, identity) = signer_of(&keys, &self.terms, notary).ok_or(Decline::Forged)?;
            // A lead can certify any number of nodes of its own cluster, so a cluster has one seat.
            if !clusters.insert(cluster) {
                return Err(Decline::Forged);
            }
            self.roster.push((keys, identity));
        }
        self.check_enough(self.roster.len())
    }

    /// Returns the key for the one message from `from` to `to`, of which this member is one.
    fn sealing_key_for(&self, from: Seat, to: Seat) -> Option<Secret> {
        let other = if from == self.seat { to } else { from };
        let purpose = [self.roster_digest.as_slice(), &[from, to]].concat();
        shared_key(&self.sealing_key, &self.roster.get(usize::from(other))?.0.sealing, &purpose)
    }

    fn share(&mut self) -> Option<Vec<(Seat, Vec<u8>)>> {
        let seats = self.roster.len();
        let of_key = shamir::split(&self.masking_key, seats, threshold(seats), &mut self.entropy);
        let of_mask = shamir::split(&self.own_mask, seats, threshold(seats), &mut self.entropy);
        let mut sealed = Vec::new();
        for (seat, (masking_key, own_mask)) in (0..).zip(of_key.into_iter().zip(of_mask)) {
            if seat == self.seat {
                self.held.insert(seat, Held { masking_key, own_mask });
            } else {
                let key = self.sealing_key_for(self.seat, seat)?;
                sealed.push((seat, seal(&key, [masking_key, own_mask].concat())?));
            }
        }
        Some(sealed)
    }

    fn hold(&mut self, shares: Vec<(Seat, Vec<u8>)>) -> Result<(), Decline> {
        for (from, sealed) in shares {
            let text = self.sealing_key_for(from, self.seat).and_then(|key| open(&key, sealed));
            let text = text.ok_or(Decline::Forged)?;
            let ([masking_key, own_mask], []) = text.as_chunks() else { return Err(Decline::Forged) };
            if self.held.insert(from, Held { masking_key: *masking_key, own_mask: *own_mask }).is_some() {
                return Err(Decline::Forged);
            }
        }
        self.check_enough(self.held.len())
    }

    fn masked(&mut self) -> Option<Vec<u32>> {
        let mut vector = std::mem::take(&mut self.update);
        add_mask(&mut vector, Sign::Plus, &self.own_mask)?;
        for other in self.held.keys().filter(|other| **other != self.seat) {
            let theirs = &self.roster.get(usize::from(*other))?.0.masking;
            let seed = shared_key(&self.masking_key, theirs, &self.roster_digest)?;
            add_mask(&mut vector, pair_sign(self.seat, *other), &seed)?;
        }
        Some(vector)
    }

    fn check_survivors(&self, seats: Vec<Seat>) -> Result<BTreeSet<Seat>, Decline> {
        let survivors: BTreeSet<Seat> = seats.into_iter().collect();
        if !survivors.contains(&self.seat) || !survivors.iter().all(|seat| self.held.contains_key(seat)) {
            return Err(Decline::Forged);
        }
        self.check_enough(survivors.len())?;
        Ok(survivors)
    }

    fn survivors_text(&self, survivors: &BTreeSet<Seat>) -> Vec<u8> {
        let seats: Vec<Seat> = survivors.iter().copied().collect();
        [b"codeco federation survivors 1".as_slice(), &self.roster_digest, &seats].concat()
    }

    /// A majority must have signed the same survivors. Each member signs once, so no other list has one.
    fn reveal(
        &self,
        survivors: &BTreeSet<Seat>,
        signatures: Vec<(Seat, Vec<u8>)>,
    ) -> Result<Vec<(Seat, Secret)>, Decline> {
        let text = self.survivors_text(survivors);
        let signatures: BTreeMap<Seat, Vec<u8>> = signatures.into_iter().collect();
        let has_signed = |seat: &&Seat| {
            let signed = self.roster.get(usize::from(**seat)).zip(signatures.get(*seat));
            signed.is_some_and(|((_, identity), signature)| is_signed_by(identity, &text, signature))
        };
        self.check_enough(survivors.iter().filter(has_signed).count())?;
        let share = |(seat, held): (&Seat, &Held)| {
            (*seat, if survivors.contains(seat) { held.own_mask } else { held.masking_key })
        };
        Ok(self.held.iter().map(share).collect())
    }
}
