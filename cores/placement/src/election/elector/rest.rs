//! Rest of the election: a calm lead stops renewing its lease, and its voters do not run against it.
//!
//! The lead proposes rest with a renewal, and rests once every voter that is alive has agreed. It goes on
//! deciding, but its outputs stay held back until a majority has renewed the lease in the same term. That
//! proves that no other lead was elected meanwhile. A voter keeps its agreement while the failure detector
//! sees the lead alive in the same life, and for a bounded time.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::election::ElectionMessage;
use codeco_protocol::ids::MemberId;
use codeco_protocol::token::Term;
use codeco_protocol::units::BootTime;

use super::super::electorate::Voter;
use super::leadership::Leadership;
use super::{Elector, ElectorOutput, RaftRole};
use crate::presence::Presence;

/// The lead's side of rest.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct LeadRest {
    /// The time of the next renewal, while the lead rests.
    pub(super) until: Option<BootTime>,
    /// The lead decides without a lease until this time, by which its voters should have answered.
    excused_until: BootTime,
    /// The nonce of the latest proposal to each follower, and `true` once it has agreed.
    proposals: BTreeMap<MemberId, (u64, bool)>,
    proposed_at: BootTime,
    /// The members that took part in the latest rest, this one included.
    rested: BTreeSet<MemberId>,
}

/// A voter's side of rest.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct VoterRest {
    /// The term and nonce of the latest renewal granted.
    renewal: Option<(Term, u64)>,
    /// The lead's life when this voter agreed to rest, and the end of that agreement.
    agreed: Option<(u64, BootTime)>,
}

impl VoterRest {
    /// Notes a granted request. Any but a repeat of the latest ends the agreement.
    pub(super) fn on_granted(&mut self, term: Term, nonce: u64) {
        if self.renewal.replace((term, nonce)) != Some((term, nonce)) {
            self.agreed = None;
        }
    }

    /// Returns the time before which this voter does not run for election.
    pub(super) fn until(&self) -> BootTime {
        self.agreed.map_or(BootTime(0), |(_, until)| until)
    }
}

impl Leadership {
    /// Returns the time until which the lead decides: the end of its lease, or of its excuse after a rest.
    pub(super) fn decides_until(&self) -> BootTime {
        self.quorum.lease_until().max(self.rest.excused_until)
    }

    fn is_excused(&self, now: BootTime) -> bool {
        self.rest.until.is_some() || now < self.rest.excused_until
    }

    /// Ends the rest, so that the voters must agree again.
    fn wake(&mut self) {
        self.rest.until = None;
        self.rest.proposals.clear();
    }
}

impl Elector {
    /// Returns `true` if this member leads and does not renew its lease.
    #[must_use]
    pub fn is_resting(&self) -> bool {
        matches!(&self.role, RaftRole::Leader(leadership) if leadership.rest.until.is_some())
    }

    /// Returns `true` if this member leads, with a lease or at rest. Unlike [`Elector::is_leading`], this may
    /// hold for a lead that has a successor and does not know yet.
    #[must_use]
    pub fn is_in_charge(&self, now: BootTime) -> bool {
        self.is_leading(now)
            || matches!(&self.role, RaftRole::Leader(leadership) if leadership.is_excused(now))
    }

    /// Returns `true` if `voter` has granted this member a lease that is valid, or rests with it.
    #[must_use]
    pub fn is_supported_by(&self, voter: Voter, now: BootTime) -> bool {
        self.granted_until(voter) > now
            || matches!(&self.role, RaftRole::Leader(leadership)
                if leadership.is_excused(now) && leadership.rest.rested.contains(&voter.member))
    }

    /// Keeps the silence of a rest from counting against the lead or its voters. Call it before each step.
    pub(super) fn excuse_rest(&mut self, now: BootTime) {
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let Leadership { rest, followers, .. } = &mut **leadership;
        if rest.until.is_some() {
            rest.excused_until = now + self.config.lease.duration;
            for (_, follower) in followers.iter_mut().filter(|(member, _)| rest.rested.contains(member)) {
                follower.last_contact = now;
            }
        }
    }

    pub(super) fn set_presence(&mut self, now: BootTime, presence: Presence) {
        if let RaftRole::Leader(leadership) = &mut self.role
            && leadership.followers.keys().any(|member| presence.of(*member) != self.presence.of(*member))
        {
            leadership.wake();
        }
        let lead_life = presence.life_of(self.voter_state.promised().owner);
        if self.rest.agreed.take_if(|(life, _)| lead_life != Some(*life)).is_some() {
            // The random delay counts from here, so that the voters do not all run at once.
            self.not_before = self.not_before.max(now);
        }
        self.presence = presence;
    }

    /// Returns `true` if the lead is calm and the electorate is not changing. A voter that cannot rest would
    /// take the silence for death, so each must be able to, or be gone.
    fn may_rest(&self, now: BootTime) -> bool {
        let RaftRole::Leader(leadership) = &self.role else { return false };
        let electorate = leadership.quorum.electorate();
        leadership.elected
            && !leadership.is_moving
            && !electorate.size().is_multiple_of(2)
            && leadership.followers.iter().all(|(member, follower)| {
                self.presence.of(*member).is_some()
                    && follower
                        .incarnation
                        .is_some_and(|life| electorate.contains(Self::as_voter(*member, life)))
            })
            && self.lead.is_calm(now)
    }

    /// Proposes rest along with the renewals that have these receivers and nonces, if the lead is calm.
    pub(super) fn propose_rest(
        &mut self,
        now: BootTime,
        renewals: Vec<(MemberId, u64)>,
        out: &mut Vec<ElectorOutput>,
    ) {
        let may_rest = self.may_rest(now);
        let RaftRole::Leader(leadership) = &mut self.role else { return };
        let term = leadership.quorum.term();
        let proposals: BTreeMap<_, _> = renewals
            .into_iter()
            .filter(|(member, _)| may_rest && self.presence.life_of(*member).is_some())
            .map(|(member, nonce)| (member, (nonce, false)))
            .collect();
        leadership.rest.proposals.clone_from(&proposals);
        leadership.rest.proposed_at = now;
        for (member, (nonce, _)) in proposals {
            self.send(member, ElectionMessage::Rest { nonce, term }, out);
        }
    }

    /// Handles the lead's proposal, on the voter's side.
    pub(super) fn handle_rest(
        &mut self,
        now: BootTime,
        from: MemberId,
        (term, nonce): (Term, u64),
        out: &mut Vec<ElectorOutput>,
    ) {
        if let Some(life) = self.presence.life_of(from)
            && term.owner == from
            && term == self.voter_state.promised()
            && self.rest.renewal == Some((term, nonce))
        {
            self.rest.agreed = Some((life, now + self.presence.silence_max()));
            if matches!(self.role, RaftRole::PreCandidate(_)) {
                self.withdraw(now);
            }
            self.send(from, ElectionMessage::Resting { nonce, term }, out);
        }
    }

    /// Handles a voter's agreement.
    pub(super) fn handle_resting(&mut self, from: MemberId, (term, nonce): (Term, u64)) {
        if let RaftRole::Leader(leadership) = &mut self.role
            && leadership.quorum.term() == term
            && let Some((proposed, has_agreed)) = leadership.rest.proposals.get_mut(&from)
        {
            *has_agreed |= *proposed == nonce;
        }
    }

    /// Returns `true` if a pre-vote for `candidate` must be refused, as it would be under a lease. A resting
    /// lead also wakes, so that its next renewal binds the candidate.
    pub(super) fn defends_rest(&mut self, now: BootTime, candidate: MemberId) -> bool {
        if let RaftRole::Leader(leadership) = &mut self.role {
            leadership.wake();
            return leadership.is_excused(now);
        }
        // A lead that runs for election has left its term.
        if candidate == self.voter_state.promised().owner && self.rest.agreed.take().is_some() {
            self.not_before = self.not_before.max(now);
        }
        now < self.rest.until()
    }

    /// Starts, continues or ends the lead's rest. Returns `true` if it rests.
    pub(super) fn update_rest(&mut self, now: BootTime) -> bool {
        let may_rest = self.may_rest(now);
        let RaftRole::Leader(leadership) = &mut self.role else { return false };
        let (last, rest) = (leadership.quorum.last(), &leadership.rest);
        let next_renewal = rest.proposed_at + self.presence.interval();
        let alive = || leadership.followers.iter().filter(|(member, _)| !self.presence.is_gone(**member));
        let rests = may_rest
            && now < next_renewal
            && !leadership.holds_back()
            && leadership.quorum.committed() == Some(last.sequence)
            && (rest.until.is_some() || leadership.may_act(now))
            && alive().all(|(member, follower)| {
                follower.last == Some(last) && rest.proposals.get(member).is_some_and(|(_, agreed)| *agreed)
            });
        // Voters that answer but count as gone have not agreed, so they make no majority for a rest.
        let rests = rests && alive().count() + 1 >= leadership.quorum.electorate().majority();
        if rests && rest.until.is_none() {
            let rested = alive().map(|(member, _)| *member).chain([last.term.owner]).collect();
            leadership.rest.rested = rested;
        }
        leadership.rest.until = rests.then_some(next_renewal);
        rests
    }
}
