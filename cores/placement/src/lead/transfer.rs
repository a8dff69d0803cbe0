//! Execution of planned moves, called transfers: a serving copy goes to the node that the planner chose, or
//! stays where it is.
//!
//! Each move starts as soon as there is room for it, in plan order where that matters. A move that is no
//! longer possible is skipped. Plans are not journalled: the next lead continues from the running copies.
//!
//! Copies on a draining node wait briefly for a plan, which considers all of them together. If no plan comes
//! or a move fails, each replica is placed on its own ([`super::replace`]).

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::binding::Choice;
use super::cause_words::{BETTER_PLACE, SLOW_CHANNEL};
use super::constraints::NodeRequest;
use super::outgoing::OutgoingCopy;
use super::placing::weighing;
use super::replace::is_available;
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate};
use crate::ranking::score;
use crate::rules::attempt::{Placement, Stage};

/// Maximum number of moves in a plan.
pub const TRANSFERS_MAX: usize = 1_024;
/// Maximum number of concurrent planned moves to one node, which has to pull images and warm up caches.
const MOVES_PER_NODE_MAX: usize = 8;
/// Maximum number of waiting moves tried in one step.
const TRIES_PER_STEP: usize = 16;
/// A move that has not started within this time is skipped as outdated. A move whose new copy is not ready
/// within this time is rolled back.
pub(super) const MOVE_TIMEOUT: Micros = Micros::from_secs(600);

/// A planned move.
#[derive(Debug, Clone, PartialEq)]
pub struct Transfer {
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's copy at the time of planning.
    pub token: Token,
    /// The destination.
    pub to: NodeId,
    /// The reduction of the cluster's total score. `None` for a move that only makes other moves possible.
    pub gain: Option<f64>,
}

/// A plan that is being carried out.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Transfers {
    /// Moves that have not started.
    waiting: Vec<Transfer>,
    // The time at which the moves that have not started are dropped.
    until: BootTime,
    /// The node to which this plan has moved each replica. It identifies a replica on an intermediate node,
    /// which has a new token there.
    moved_to: BTreeMap<ReplicaId, NodeId>,
    /// A channel that was above its delay limit, for each replica that this plan has moved away from one.
    slow_channels: BTreeMap<ReplicaId, String>,
    /// Nodes being drained, each with the time until which its copies wait for a plan.
    drained: BTreeMap<NodeId, BootTime>,
}

impl Transfers {
    /// Returns `true` if no move waits for its start.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The copies whose planned moves have not begun.
    pub(super) fn copies(&self) -> impl Iterator<Item = Token> {
        self.waiting.iter().map(|transfer| transfer.token)
    }
}

/// The reason a plan is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// This member does not lead, or not every node has reported to it or been waited out yet.
    #[error("this node is not its cluster's leader, or has no report from some nodes yet")]
    NotLeading,
    /// Another plan is being carried out.
    #[error("{0} moves of an earlier plan have not begun yet")]
    Busy(usize),
    /// More than [`TRANSFERS_MAX`].
    #[error("{0} moves: a plan has at most {TRANSFERS_MAX}")]
    Length(usize),
}

impl Mandate {
    /// Returns `true` if the copy is ready and may overlap with another, so it can move without downtime.
    pub(super) fn may_transfer(&self) -> bool {
        matches!(self.stage, Stage::Held(_))
            && self.placed.run == RunPhase::Ready
            && self.spec.partition == PartitionPolicy::Autonomous
            && !self.is_bound_to_its_run()
            && self.change.outgoing.is_none()
            && !self.data.is_on_one_node()
            && !self.has_exclusive_source()
            && !(self.recalled || self.holds.suspended || self.is_outdated())
    }
}

impl Lead {
    /// Describes why a replica is being placed. For a planned move, this includes the old node and the gain.
    pub(super) fn describe_cause(&self, replica: &ReplicaId, m: &Mandate) -> String {
        let Some(outgoing) = m.change.outgoing.as_ref().filter(|_| m.search.cause == Cause::Planned) else {
            return m.search.cause.to_string();
        };
        let gain = if outgoing.gain.is_some_and(|gain| gain > 0.0) {
            "which is better for the cluster as a whole"
        } else {
            "together with other moves"
        };
        let slow = self.transfers.slow_channels.get(replica).map_or("", String::as_str);
        format!("{slow}{BETTER_PLACE}than {} was planned, {gain}", self.name_of(outgoing.placement.node))
    }

    /// Describes a channel of a replica on `node` that is above its delay limit.
    fn slow_channel(&self, request: &NodeRequest<'_>, node: NodeId) -> Option<String> {
        let member = self.members.get(&node)?;
        let ends = self.occupants(request).ends;
        ends.iter().find_map(|end| {
            let score::Partner { delay, limit, channel, other, .. } = end.slowest_partner_from(node, member);
            let (delay, limit) = (delay?.one_way, limit?);
            (delay > limit).then(|| {
                format!("{SLOW_CHANNEL}{channel} took {delay} to {other}, above its limit of {limit}; ")
            })
        })
    }

    /// Begins to carry out a plan.
    ///
    /// # Errors
    /// [`TransferError`]. The state is unchanged on error.
    pub fn transfer(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        match self.transfers.waiting.len() {
            0 => self.start_plan(now, plan),
            remaining => Err(TransferError::Busy(remaining)),
        }
    }

    /// Starts a plan for the copies on draining nodes. Any earlier plan is dropped, since it did not consider
    /// the drain.
    ///
    /// # Errors
    /// [`TransferError`]. The state is unchanged on error.
    pub fn evacuate(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        self.start_plan(now, plan)?;
        // The plan has come, so no copy waits for one any longer.
        self.transfers.drained.values_mut().for_each(|waits_until| *waits_until = now);
        Ok(())
    }

    fn start_plan(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        if !(self.may_act(now) && self.ready) {
            return Err(TransferError::NotLeading);
        }
        if plan.len() > TRANSFERS_MAX {
            return Err(TransferError::Length(plan.len()));
        }
        (self.transfers.waiting, self.transfers.until) = (plan, now + MOVE_TIMEOUT);
        self.transfers.moved_to.clear();
        Ok(())
    }

    /// Returns `true` if replicas on draining nodes are waiting for a plan.
    #[must_use]
    pub fn needs_drain_plan(&self, now: BootTime) -> bool {
        self.ready && self.transfers.drained.values().any(|waits_until| now < *waits_until)
    }

    /// Returns `true` if some replicas fit nowhere unless others move. After a search for room, they are not
    /// counted until their retry is due.
    #[must_use]
    pub fn needs_room(&self, now: BootTime) -> bool {
        self.ready && self.transfers.waiting.is_empty() && self.unmet.due(now).next().is_some()
    }

    /// Records that the planner is searching for room for the replicas that fit nowhere.
    pub fn on_room_search(&mut self, now: BootTime) {
        // An offset of 0 to 14 s, derived from the name, keeps clusters from retrying at the same time.
        let name_hash: u64 = self.config.cluster.as_str().bytes().map(u64::from).sum();
        self.unmet.mark_tried(now, Micros::from_secs(name_hash % 8 * 2));
    }

    /// Returns `true` if `node` is being drained and its copies should still wait for a plan.
    pub(super) fn awaits_plan(&self, now: BootTime, node: NodeId) -> bool {
        self.transfers.drained.get(&node).is_some_and(|waits_until| now < *waits_until)
    }

    /// Starts the planned moves that are possible now.
    pub(super) fn advance_transfers(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.roll_back_stalled_moves(now, out);
        if now >= self.transfers.until {
            self.transfers.waiting.clear();
        }
        if self.transfers.waiting.is_empty() {
            return;
        }
        let service = |replica: &ReplicaId| (replica.app, replica.service.clone());
        // The services that have a move in progress. Its old copy, which still serves, is called outgoing.
        let moves = self.mandates.awake().filter(|(_, m)| m.moving_copy().is_some());
        let mut moving: BTreeSet<_> = moves.map(|(replica, _)| service(replica)).collect();
        let (mut tries, mut deferred) = (0, Vec::new());
        for transfer in std::mem::take(&mut self.transfers.waiting) {
            // Move only one copy of a service at a time.
            if tries >= TRIES_PER_STEP || moving.contains(&service(&transfer.replica)) {
                self.transfers.waiting.push(transfer);
                continue;
            }
            tries += 1;
            let Err(why) = self.begin_transfer(now, &transfer, out) else {
                moving.insert(service(&transfer.replica));
                continue;
            };
            if !moving.is_empty() {
                // A move in progress may be blocking this one. Retry it after the moves that were not tried
                // yet.
                deferred.push(transfer);
            } else {
                let to = self.name_of(transfer.to);
                out.push(LeadOutput::Note(LeadNote::MoveSkipped(transfer.replica, to, why)));
            }
        }
        self.transfers.waiting.append(&mut deferred);
    }

    /// Updates the set of draining nodes. A new one starts its wait for a plan; the others keep their
    /// deadlines.
    pub(super) fn track_draining_nodes(&mut self, now: BootTime) {
        let previous = std::mem::take(&mut self.transfers.drained);
        let drained = self.members.iter().filter(|(_, member)| member.is_draining());
        let waits_until = |node| previous.get(node).copied().unwrap_or(now + self.config.plan_within);
        self.transfers.drained = drained.map(|(node, _)| (*node, waits_until(node))).collect();
    }

    /// Rolls back planned moves whose new copy did not become ready in time. The old copy stays.
    fn roll_back_stalled_moves(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mut failed = Vec::new();
        self.mandates.for_each_awake(|replica, m| {
            let is_late = |outgoing: &&mut OutgoingCopy| outgoing.deadline.is_some_and(|until| now >= until);
            let Some(outgoing) = m.change.outgoing.as_mut().filter(is_late) else { return };
            // Close the new copy if it is not ready. `close` returns `false` for a mere reservation, which it
            // just drops.
            let new_copy = m.stage.placement().filter(|_| !is_available(m.placed.run));
            let Some(new_copy) = new_copy.filter(|_| m.stage.close()) else { return };
            outgoing.deadline = None;
            // Set the old copy's node as the destination, so that no other node is tried.
            m.search.destination = Some(outgoing.placement.node);
            m.placed.next_send = now;
            failed.push((replica.clone(), new_copy.node));
        });
        for (replica, node) in failed {
            let why = format!("its new copy there was not ready within {} s", MOVE_TIMEOUT.0 / 1_000_000);
            out.push(LeadOutput::Note(LeadNote::MoveSkipped(replica, self.name_of(node), why)));
        }
    }

    /// Starts one planned move. The error is the reason why it cannot start now.
    pub(super) fn begin_transfer(
        &mut self,
        now: BootTime,
        transfer: &Transfer,
        out: &mut Vec<LeadOutput>,
    ) -> Result<(), String> {
        let Transfer { replica, token, to, gain } = transfer;
        let m = self.mandates.get(replica).filter(|m| m.may_transfer());
        // The plan means this copy if it has the planned token, or if an earlier move of the same plan has
        // brought it to its node.
        let is_planned_copy = |p: Placement| {
            p.token == *token || self.transfers.moved_to.get(replica).is_some_and(|node| *node == p.node)
        };
        let current = m.and_then(|m| Some((m, m.stage.placement()?))).filter(|(_, p)| is_planned_copy(*p));
        let Some((m, p)) = current else { return Err("it has changed since the plan was made".into()) };
        if p.node == *to {
            return Err("it is there already".into());
        }
        let is_heading_there = |m: &&Mandate| {
            let node = m.search.destination.or_else(|| m.stage.placement().map(|p| p.node));
            m.change.outgoing.is_some() && node == Some(*to)
        };
        if self.mandates.awake().map(|(_, m)| m).filter(is_heading_there).count() >= MOVES_PER_NODE_MAX {
            return Err("too many copies are moving to that node".into());
        }
        let refused = BTreeSet::new();
        let request =
            NodeRequest { overlaps: true, ..m.node_request(replica, &refused) }.choosing(Choice::Kept);
        let sites: Vec<score::Site> = self.site(now, &request, *to).into_iter().collect();
        let ranking = score::rank(&sites, &m.spec.resources, &m.node_selector, weighing(&m.context));
        if ranking.best().is_none() {
            return Err(ranking.reasons());
        }
        let cause = match gain {
            _ if self.must_leave_node(replica) => Cause::Drained,
            Some(_) => Cause::Planned,
            None => Cause::MakesRoom,
        };
        let slow = self.slow_channel(&request, p.node);
        match slow {
            Some(slow) => self.transfers.slow_channels.insert(replica.clone(), slow),
            None => self.transfers.slow_channels.remove(replica),
        };
        self.overlap(now, replica, p, cause, out);
        if let Some(m) = self.mandates.get_mut(replica) {
            m.search.destination = Some(*to);
            m.change
                .outgoing
                .iter_mut()
                .for_each(|outgoing| (outgoing.deadline, outgoing.gain) = (Some(now + MOVE_TIMEOUT), *gain));
        }
        self.transfers.moved_to.insert(replica.clone(), *to);
        Ok(())
    }
}
