//! Moves that were planned: a copy that serves goes to a node of the planner's choice, or stays where it is.
//!
//! Each is begun as soon as there is room for it, in their order as far as that matters, and one that is no longer possible is
//! left out. Nothing of a plan is written down: whoever leads next goes on with what runs.
//!
//! What runs on a drained node waits a moment for a plan, which looks at all of it together. Where none comes, or one of its
//! moves cannot be made, each replica finds a node of its own ([`super::replace`]).

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::constraints::Wanted;
use super::placing::weighing;
use super::replace::{Outgoing, is_available};
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate};
use crate::attempt::{Placement, Stage};
use crate::score;

/// Most moves of a plan.
pub const TRANSFERS_MAX: usize = 1_024;
/// Planned moves to one node that are under way at the same time: it pulls images, and warms up caches.
const AT_ONCE: usize = 8;
/// Moves looked at in one step to find some that can begin.
const LOOKS: usize = 16;
/// A move that has not begun by then is left out: the plan is old. One whose next copy does not serve by then is taken back.
pub(super) const PATIENCE: Micros = Micros::from_secs(600);

/// A move that somebody has planned.
#[derive(Debug, Clone, PartialEq)]
pub struct Transfer {
    /// The replica.
    pub replica: ReplicaId,
    /// The copy that was there when it was planned.
    pub token: Token,
    /// Where it is to go.
    pub to: NodeId,
    /// What the total of the cluster is lower by then, if it moves for that: some moves only make others possible.
    pub gain: Option<f64>,
}

/// A plan that is being carried out.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Transfers {
    /// What has not begun.
    waiting: Vec<Transfer>,
    until: BootTime,
    /// Where it has brought replicas: one that parks goes on under another token.
    brought: BTreeMap<ReplicaId, NodeId>,
    /// Nodes that are being drained: until when what runs there waits for a plan.
    drained: BTreeMap<NodeId, BootTime>,
}

impl Transfers {
    /// The copies whose planned moves have not begun.
    pub(super) fn copies(&self) -> impl Iterator<Item = Token> {
        self.waiting.iter().map(|transfer| transfer.token)
    }
}

/// Why a plan is not carried out.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    /// It does not decide here, or not yet.
    #[error("this node does not lead its cluster, or has not heard of all its nodes yet")]
    NoOffice,
    /// Another plan is being carried out.
    #[error("{0} moves of an earlier plan have not begun yet")]
    Busy(usize),
    /// More than [`TRANSFERS_MAX`].
    #[error("{0} moves: a plan has at most {TRANSFERS_MAX}")]
    Length(usize),
}

impl Mandate {
    /// Whether its copy serves and another may run beside it: then it can go elsewhere, and nobody notices.
    pub(super) fn may_transfer(&self) -> bool {
        matches!(self.stage, Stage::Held(_))
            // What has finished would be done again elsewhere.
            && self.placed.run == RunPhase::Ready
            && self.spec.partition == PartitionPolicy::Autonomous
            && self.change.outgoing.is_none()
            && !(self.recalled || self.holds.suspended || self.is_outdated())
    }
}

impl Lead {
    /// Why a replica is placed, as people read it: of a planned move, also what it leaves, and what that gains.
    pub(super) fn cause_told(&self, m: &Mandate) -> String {
        let Some(outgoing) = m.change.outgoing.as_ref().filter(|_| m.search.cause == Cause::Planned) else {
            return m.search.cause.to_string();
        };
        let gain = outgoing.gain.filter(|gain| *gain > 0.0);
        let gain = gain.map_or_else(
            || "together with other moves".to_owned(),
            |gain| format!("which lowers the total of the cluster by {gain:.4}"),
        );
        format!("a better place than {} was planned, {gain}", self.name_of(outgoing.placement.node))
    }

    /// Begins to carry out a plan.
    ///
    /// # Errors
    /// [`TransferError`]; nothing has changed then.
    pub fn transfer(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        match self.transfers.waiting.len() {
            0 => self.begin(now, plan),
            left => Err(TransferError::Busy(left)),
        }
    }

    /// Begins to carry out a plan for what runs on drained nodes. What else was planned is given up: it knew nothing of that.
    ///
    /// # Errors
    /// [`TransferError`]; nothing has changed then.
    pub fn evacuate(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        self.begin(now, plan)?;
        self.transfers.drained.values_mut().for_each(|waits_until| *waits_until = now);
        Ok(())
    }

    fn begin(&mut self, now: BootTime, plan: Vec<Transfer>) -> Result<(), TransferError> {
        if !(self.may_act(now) && self.ready) {
            return Err(TransferError::NoOffice);
        }
        if plan.len() > TRANSFERS_MAX {
            return Err(TransferError::Length(plan.len()));
        }
        (self.transfers.waiting, self.transfers.until) = (plan, now + PATIENCE);
        self.transfers.brought.clear();
        Ok(())
    }

    /// Whether there are replicas on drained nodes that wait for a plan.
    #[must_use]
    pub fn asks_for_plan(&self, now: BootTime) -> bool {
        self.ready && self.transfers.drained.values().any(|waits_until| now < *waits_until)
    }

    /// Whether there are replicas that fit nowhere unless others move. Once a survey has been made for them, they wait until
    /// it is worth another try.
    #[must_use]
    pub fn asks_for_room(&self, now: BootTime) -> bool {
        self.ready && self.transfers.waiting.is_empty() && self.unmet.due(now).next().is_some()
    }

    /// Somebody looks for room for them.
    pub fn room_is_looked_for(&mut self, now: BootTime) {
        let sum: u64 = self.config.cluster.as_str().bytes().map(u64::from).sum();
        self.unmet.tried(now, Micros::from_secs(sum % 8 * 2));
    }

    /// Whether a node is drained, and what runs there is to wait for a plan.
    pub(super) fn awaits_plan(&self, now: BootTime, node: NodeId) -> bool {
        self.transfers.drained.get(&node).is_some_and(|waits_until| now < *waits_until)
    }

    /// Begins what is next, as far as that is possible now.
    pub(super) fn go_on_with_transfers(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.take_back_what_does_not_serve(now, out);
        if now >= self.transfers.until {
            self.transfers.waiting.clear();
        }
        if self.transfers.waiting.is_empty() {
            return;
        }
        let service = |replica: &ReplicaId| (replica.app, replica.service.clone());
        let moves = self.mandates.awake().filter(|(_, m)| m.change.outgoing.is_some());
        let mut moving: BTreeSet<_> = moves.map(|(replica, _)| service(replica)).collect();
        let (mut looks, mut again) = (0, Vec::new());
        for transfer in std::mem::take(&mut self.transfers.waiting) {
            // One copy of a service after the other.
            if looks >= LOOKS || moving.contains(&service(&transfer.replica)) {
                self.transfers.waiting.push(transfer);
                continue;
            }
            looks += 1;
            let Err(why) = self.begin_transfer(now, &transfer, out) else {
                moving.insert(service(&transfer.replica));
                continue;
            };
            if !moving.is_empty() {
                // What is on its way may be what stands against it. Those that were not looked at come first then.
                again.push(transfer);
            } else {
                let to = self.name_of(transfer.to);
                out.push(LeadOutput::Note(LeadNote::Stays(transfer.replica, to, why)));
            }
        }
        self.transfers.waiting.append(&mut again);
    }

    pub(super) fn note_drained(&mut self, now: BootTime) {
        let known = std::mem::take(&mut self.transfers.drained);
        let drained = self.members.iter().filter(|(_, member)| member.is_draining());
        let waits_until = |node| known.get(node).copied().unwrap_or(now + self.config.plan_within);
        self.transfers.drained = drained.map(|(node, _)| (*node, waits_until(node))).collect();
    }

    /// A copy whose planned successor never serves keeps its place.
    fn take_back_what_does_not_serve(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let mut failed = Vec::new();
        self.mandates.each_awake(|replica, m| {
            let is_late = |outgoing: &&mut Outgoing| outgoing.until.is_some_and(|until| now >= until);
            let Some(outgoing) = m.change.outgoing.as_mut().filter(is_late) else { return };
            let next = m.stage.placement().filter(|_| !is_available(m.placed.run));
            let Some(next) = next.filter(|_| m.stage.close()) else { return };
            outgoing.until = None;
            // There it is already, so that no other node is asked.
            m.search.destination = Some(outgoing.placement.node);
            m.placed.next_send = now;
            failed.push((replica.clone(), next.node));
        });
        for (replica, node) in failed {
            let why = format!("its next copy there did not serve within {} s", PATIENCE.0 / 1_000_000);
            out.push(LeadOutput::Note(LeadNote::Stays(replica, self.name_of(node), why)));
        }
    }

    fn begin_transfer(
        &mut self,
        now: BootTime,
        transfer: &Transfer,
        out: &mut Vec<LeadOutput>,
    ) -> Result<(), String> {
        let Transfer { replica, token, to, gain } = transfer;
        let m = self.mandates.get(replica).filter(|m| m.may_transfer());
        let is_known = |p: Placement| {
            p.token == *token || self.transfers.brought.get(replica).is_some_and(|node| *node == p.node)
        };
        let present = m.and_then(|m| Some((m, m.stage.placement()?))).filter(|(_, p)| is_known(*p));
        let Some((m, p)) = present else { return Err("it has changed since the plan was made".into()) };
        if p.node == *to {
            return Err("it is there already".into());
        }
        let comes = |m: &&Mandate| {
            let node = m.search.destination.or_else(|| m.stage.placement().map(|p| p.node));
            m.change.outgoing.is_some() && node == Some(*to)
        };
        if self.mandates.awake().map(|(_, m)| m).filter(comes).count() >= AT_ONCE {
            return Err("enough others are on their way there".into());
        }
        let refused = BTreeSet::new();
        let wanted = Wanted { beside: true, ..m.wanted(replica, &refused) };
        let sites: Vec<score::Site> = self.site(now, &wanted, *to).into_iter().collect();
        let ranking = score::rank(&sites, &m.spec.resources, &m.node_selector, weighing(&m.context));
        if ranking.best().is_none() {
            return Err(ranking.reasons());
        }
        let cause = match gain {
            _ if self.leaving(replica) => Cause::Drained,
            Some(_) => Cause::Planned,
            None => Cause::MakesRoom,
        };
        self.overlap(now, replica, p, cause, out);
        if let Some(m) = self.mandates.get_mut(replica) {
            m.search.destination = Some(*to);
            m.change
                .outgoing
                .iter_mut()
                .for_each(|outgoing| (outgoing.until, outgoing.gain) = (Some(now + PATIENCE), *gain));
        }
        self.transfers.brought.insert(replica.clone(), *to);
        Ok(())
    }
}
