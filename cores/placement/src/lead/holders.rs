//! The copies that have each source, so that an exclusive one is never given twice.
//!
//! A replica keeps its sources between two of its copies, or a waiting one would take them in every rollout. One that
//! nodes have only rejected keeps nothing, because it may be retried for ever. A copy that was given up on a silent
//! node holds nothing, as its policy `autonomous` allows; it does again once its node answers, until it has stopped.

use std::collections::BTreeMap;

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{HeldBrief, HeldPhase, HeldReplica, RunPhase};
use codeco_protocol::sources::BoundSource;
use codeco_protocol::token::Token;

use super::constraints::NodeRequest;
use super::{Cause, Lead, Mandate, Member};
use crate::rules::attempt::Stage;

/// A replica that has a source, or is about to.
#[derive(Clone, Copy)]
pub(super) struct Holder<'a> {
    pub(super) replica: &'a ReplicaId,
    /// `None` for a replica of the same bid, and for a copy whose mandate is gone.
    pub(super) mandate: Option<&'a Mandate>,
    /// True if it was given the source for itself. The class may have changed since.
    pub(super) is_exclusive: bool,
}

/// The holders of the sources of the classes that one request needs, by class and id.
#[derive(Default)]
pub(super) struct Holders<'a>(BTreeMap<&'a str, BTreeMap<&'a str, Vec<Holder<'a>>>>);

impl<'a> Holders<'a> {
    pub(super) fn of(&self, class: &str, id: &str) -> &[Holder<'a>] {
        self.0.get(class).and_then(|by_id| by_id.get(id)).map_or(&[], Vec::as_slice)
    }

    fn add(&mut self, replica: &'a ReplicaId, mandate: Option<&'a Mandate>, sources: &'a [BoundSource]) {
        for source in sources {
            if let Some(by_id) = self.0.get_mut(source.class.as_str()) {
                let holder = Holder { replica, mandate, is_exclusive: source.exclusive };
                by_id.entry(&source.id).or_default().push(holder);
            }
        }
    }
}

/// Returns `true` if the two lists share a source that one of them has for itself.
fn collide(one: &[BoundSource], other: &[BoundSource]) -> bool {
    one.iter().any(|source| other.iter().any(|it| it.excludes(source)))
}

impl Mandate {
    /// Returns `true` if the copy has a source for itself, so that it must end before the next one starts.
    pub(super) fn has_exclusive_source(&self) -> bool {
        self.placed.sources.iter().any(|source| source.exclusive)
    }

    /// Returns the sources of its present copy, or those that it keeps for the next one.
    fn held_sources(&self) -> &[BoundSource] {
        let is_holding = match self.stage {
            Stage::Idle => {
                let was_only_rejected = self.search.last_rejection.is_some() && !self.search.has_served;
                !(self.search.has_released_sources
                    || was_only_rejected
                    || self.needs_no_copy()
                    || self.search.cause == Cause::Preempted)
            }
            _ => !self.has_spent_copy(),
        };
        if is_holding { &self.placed.sources } else { &[] }
    }

    /// Lets other replicas have the sources that this one has kept in vain.
    pub(super) fn release_sources(&mut self) {
        self.search.has_released_sources = true;
        self.search.source_plan = None;
    }
}

impl Member {
    /// Returns the listed copies that may run and whose sources are known from a report, or from before a silence.
    fn bound_copies(&self) -> impl Iterator<Item = (&HeldBrief, &[BoundSource])> {
        self.bound.iter().filter(|_| !self.lost).filter_map(|(replica, (token, sources))| {
            let copy = self.held.get(replica).filter(|copy| copy.token == *token)?;
            let may_run = copy.phase != HeldPhase::Reserved
                && !matches!(copy.run, RunPhase::Finished | RunPhase::Failed);
            may_run.then_some((copy, sources.as_slice()))
        })
    }
}

impl Lead {
    /// Collects the holders that the requested replica must respect. Its own copy is one only if it keeps running.
    pub(super) fn holders<'a>(&'a self, request: &NodeRequest<'a>) -> Holders<'a> {
        let needs = request.sources.needs;
        let mut holders = Holders(needs.iter().map(|need| (need.class.as_str(), BTreeMap::new())).collect());
        if needs.is_empty() {
            return holders;
        }
        for (replica, m) in self.mandates.iter() {
            if replica != request.replica || request.overlaps {
                holders.add(replica, Some(m), m.held_sources());
            }
            if let Some(plan) = m.search.source_plan.as_ref().filter(|_| replica != request.replica) {
                holders.add(replica, Some(m), &plan.sources);
            }
            if let Some(outgoing) = &m.change.outgoing {
                holders.add(replica, Some(m), &outgoing.sources);
            }
        }
        for (copy, sources) in self.members.values().flat_map(Member::bound_copies) {
            let mandate = self.mandates.get(&copy.replica);
            if mandate.is_none_or(|m| !m.has_copy(copy.token)) {
                holders.add(&copy.replica, mandate, sources);
            }
        }
        for copy in request.tentative.iter().filter(|copy| copy.replica != request.replica) {
            holders.add(copy.replica, None, copy.sources);
        }
        holders
    }

    /// Notes the sources of the copies in a node's report.
    pub(super) fn update_bound_copies(&mut self, node: NodeId, held: &[HeldReplica]) {
        let bound = held.iter().filter_map(|copy| {
            let sources = copy.spec.bound_sources();
            (!sources.is_empty()).then(|| (copy.brief.replica.clone(), (copy.brief.token, sources)))
        });
        if let Some(member) = self.members.get_mut(&node) {
            member.bound = bound.collect();
        }
    }

    /// Notes the sources of a copy that is given up on a silent node, for the node's return.
    pub(super) fn keep_sources_of_lost_copy(&mut self, node: NodeId, replica: &ReplicaId, token: Token) {
        let Some(m) = self.mandates.get(replica).filter(|m| !m.placed.sources.is_empty()) else { return };
        if let Some(member) = self.members.get_mut(&node) {
            member.bound.retain(|replica, _| member.held.contains_key(replica));
            member.bound.insert(replica.clone(), (token, m.placed.sources.clone()));
        }
    }

    /// Returns `true` if the copy with `token` is known from its node to have a source that a current copy has too,
    /// although one of them has it for itself.
    pub(super) fn shares_exclusive_source(&self, replica: &ReplicaId, token: Token) -> bool {
        let known = self.members.values().filter_map(|member| member.bound.get(replica));
        known.filter(|(bound_token, _)| *bound_token == token).any(|(_, sources)| {
            let mut current = self.mandates.iter().filter(|(_, m)| m.stage.may_run() && !m.has_copy(token));
            current.any(|(_, m)| collide(sources, m.held_sources()))
        })
    }

    /// Returns the replicas that must give up an exclusive source, because their copy has come back with a silent node
    /// and a later copy has it now.
    pub(super) fn displaced_holders(&self) -> Vec<ReplicaId> {
        let mut by_source: BTreeMap<(&str, &str), Vec<(Token, &ReplicaId)>> = BTreeMap::new();
        for (replica, m) in self.mandates.iter() {
            let (Stage::Held(p) | Stage::Committing(p)) = m.stage else { continue };
            for source in m.held_sources().iter().filter(|source| source.exclusive) {
                by_source.entry((&source.class, &source.id)).or_default().push((p.token, replica));
            }
        }
        let earlier = by_source.into_values().flat_map(|mut holders| {
            // Epochs and mandates of different replicas say nothing about the order of their copies.
            holders.sort_by_key(|(token, _)| (token.term, token.attempt));
            holders.pop();
            holders
        });
        earlier.map(|(_, replica)| replica.clone()).collect()
    }
}
