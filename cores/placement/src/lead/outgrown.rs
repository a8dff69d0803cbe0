//! The promises that nodes report, and moves of the copies that have outgrown their nodes.
//!
//! Such a copy serves until its successor is ready, so the move needs no home. One that cannot move stays: its weight
//! protects the neighbours' CPU, and its node evicts it before memory runs out.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::HeldBrief;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::{Promises, Use};

use super::binding::Choice;
use super::cause::Cause;
use super::constraints::NodeRequest;
use super::placing::{RETRY, weighing};
use super::{Lead, LeadNote, LeadOutput, MANDATES_MAX, Transfer};
use crate::ranking::score;

/// The time for which a replica counts with the need that its node has reported. By then its profile shows it.
const NEED_KEPT_FOR: Micros = Micros::from_secs(600);
/// The least time between two such moves of one replica.
const MOVE_PAUSE: Micros = Micros::from_secs(30);
/// Maximum number of nodes searched for in one step.
const SEARCHES_PER_STEP: usize = 8;

/// The replicas that have lately outgrown a node.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Outgrown(BTreeMap<ReplicaId, Growth>);

#[derive(Debug, Clone, PartialEq)]
struct Growth {
    /// The copy whose node still wants it moved.
    copy: Option<Token>,
    needs: Use,
    reported_at: BootTime,
    next_try: BootTime,
}

impl Outgrown {
    /// Returns the least that a replica is known to need now; zero for most.
    pub(super) fn needs_of(&self, replica: &ReplicaId) -> Use {
        self.0.get(replica).map_or_default(|growth| growth.needs)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.0.values().all(|growth| growth.copy.is_none())
    }

    fn report(&mut self, now: BootTime, replica: &ReplicaId, token: Token, needs: Option<Use>) {
        let next_try = self.0.get(replica).map_or(now, |growth| growth.next_try);
        match (needs, self.0.get_mut(replica)) {
            (Some(needs), _) => {
                self.0
                    .insert(replica.clone(), Growth { copy: Some(token), needs, reported_at: now, next_try });
            }
            (None, Some(growth)) => growth.copy = growth.copy.filter(|copy| *copy != token),
            (None, None) => {}
        }
    }
}

impl Lead {
    /// Takes the promises of a node's latest lease request, which lists `held`.
    pub(super) fn update_promises(
        &mut self,
        now: BootTime,
        node: NodeId,
        held: &[HeldBrief],
        promises: &Promises,
    ) {
        if let Some(member) = self.members.get_mut(&node) {
            member.may_trim = promises.may_trim;
        }
        if !promises.copies.is_empty() {
            self.mandates.forget_load(node);
        }
        for copy in &promises.copies {
            let Some(HeldBrief { replica, token, .. }) = held.get(copy.position as usize) else { continue };
            let promised = Use::from(copy.promised);
            let mut is_current = false;
            self.mandates.update_in_place(replica, |m| {
                is_current = m.stage.placement().is_some_and(|p| p.node == node && p.token == *token);
                let outgoing = m.change.outgoing.as_mut().filter(|it| it.placement.token == *token);
                if is_current {
                    m.placed.resources = promised.within(&m.placed.resources);
                } else if let Some(outgoing) = outgoing {
                    outgoing.resources = promised.within(&outgoing.resources);
                }
            });
            if is_current {
                self.outgrown.report(now, replica, *token, copy.needs.map(Use::from));
            }
        }
    }

    /// Starts the moves of outgrown copies that are possible now.
    pub(super) fn move_outgrown(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mandates = &self.mandates;
        let count = self.outgrown.0.len();
        let has_room = count <= MANDATES_MAX;
        self.outgrown.0.retain(|replica, growth| {
            let is_recent = now.since(growth.reported_at) < NEED_KEPT_FOR;
            let Some(m) = mandates.get(replica) else {
                // An evicted replica that was handed back may be offered again. Without its need it would get the
                // same promise, and be evicted again and again.
                growth.copy = None;
                return is_recent && has_room;
            };
            let outgoing = m.change.outgoing.as_ref().map(|outgoing| outgoing.placement);
            let exists =
                |token: &Token| m.stage.placement().into_iter().chain(outgoing).any(|p| p.token == *token);
            growth.copy = growth.copy.filter(exists);
            growth.copy.is_some() || is_recent
        });
        if self.outgrown.0.len() < count {
            self.mandates.forget_loads();
        }
        let due = self.outgrown.0.iter().filter(|(_, growth)| growth.next_try <= now);
        let due = due.filter_map(|(replica, growth)| Some((replica.clone(), growth.copy?, growth.needs)));
        let due: Vec<_> = due.take(SEARCHES_PER_STEP).collect();
        for (replica, token, needs) in due {
            let moved_from = self.begin_move(now, &replica, token, out);
            if let Some(growth) = self.outgrown.0.get_mut(&replica) {
                growth.next_try = now + if moved_from.is_some() { MOVE_PAUSE } else { RETRY };
            }
            if let Some(node) = moved_from {
                out.push(LeadOutput::Note(LeadNote::Outgrown(replica, self.name_of(node), needs)));
            }
        }
    }

    /// Moves a copy to the best other node, if there is one. Returns the node that it leaves.
    fn begin_move(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LeadOutput>,
    ) -> Option<NodeId> {
        let m = self.mandates.get(replica).filter(|m| m.may_transfer())?;
        let from = m.stage.placement().filter(|p| p.token == token)?.node;
        if self.brake().is_some() || self.moves_in_progress(now, replica) > 0 {
            return None;
        }
        let mut refused: BTreeSet<NodeId> = m.excluded_nodes(&self.earmarked_nodes(now));
        refused.insert(from);
        let request = NodeRequest { overlaps: true, ..m.node_request(replica, &refused) };
        let sites = self.sites(now, &request.choosing(Choice::Kept));
        let scale = self.score_scale(std::iter::empty());
        let ranking =
            score::rank_nodes(&sites, &m.spec.resources, &m.node_selector, weighing(&m.context), &scale);
        let transfer = Transfer { replica: replica.clone(), token, to: ranking.best()?.id, gain: None };
        self.begin_transfer(now, &transfer, out).ok()?;
        self.mandates.get_mut(replica)?.search.cause = Cause::Outgrown;
        Some(from)
    }
}
