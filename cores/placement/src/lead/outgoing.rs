//! The old copy of a replica that is replaced by overlap. It serves until its successor is ready, and becomes the
//! current copy again if the replacement ends before that. `replace.rs` decides when to overlap.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{ControlMessage, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::BoundSource;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::ChannelSpec;

use super::placing::RETRY;
use super::ports::Ports;
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, Mandate, is_available};
use crate::node_sharing::NodeSharing;
use crate::rules::attempt::{Placement, Stage};

/// A copy that keeps serving until its replacement is ready.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct OutgoingCopy {
    pub(super) placement: Placement,
    /// Generation it runs.
    pub(super) generation: u64,
    /// Its phase when the replacement began.
    run: RunPhase,
    /// Its node's promise to it.
    pub(super) resources: Resources,
    pub(super) requested: Resources,
    /// The channels it was placed with.
    channels: Vec<ChannelSpec>,
    pub(super) ports: Ports,
    pub(super) sharing: NodeSharing,
    /// True if no other node could take the new version, which may therefore start on this one.
    pub(super) offers_its_node: bool,
    pub(super) sources: Vec<BoundSource>,
    /// The time at which Close is next sent to its node.
    next_close: BootTime,
    /// The start of the replacement.
    pub(super) since: BootTime,
    /// For a planned move: the deadline for the new copy to become ready. After that, this copy stays.
    pub(super) deadline: Option<BootTime>,
    /// The score gain of the planned move.
    pub(super) gain: Option<f64>,
    /// The copy is marked for preemption until this time, whether or not its replacement becomes ready
    /// elsewhere.
    pub(super) preempt_until: Option<BootTime>,
}

impl OutgoingCopy {
    pub(super) fn channels(&self) -> &[ChannelSpec] {
        &self.channels
    }

    pub(super) fn was_told_to_stop(&self) -> bool {
        self.next_close > self.since
    }
}

impl Lead {
    /// Leaves a copy running and starts placing its replacement.
    pub(super) fn overlap(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        p: Placement,
        cause: Cause,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let (generation, run) = (m.placed.generation, m.placed.run);
        m.search.cause = cause;
        m.stage = Stage::Idle;
        m.placed.run = RunPhase::Waiting;
        m.search.next_try = now;
        m.search.destination = None;
        m.change.outgoing = Some(OutgoingCopy {
            placement: p,
            generation,
            run,
            resources: m.placed.resources.clone(),
            requested: m.placed.requested.clone(),
            channels: m.placed.channels.clone(),
            ports: m.placed.ports.clone(),
            sharing: m.placed.sharing,
            offers_its_node: false,
            sources: m.placed.sources.clone(),
            next_close: now,
            since: now,
            deadline: None,
            gain: None,
            preempt_until: m.change.preempt_until.take(),
        });
        let (node, replica, token) = (p.node, replica.clone(), p.token);
        out.push(LeadOutput::Note(LeadNote::Overlaps(replica.clone(), self.name_of(node), token)));
        // `Owed` records that this copy must still be closed.
        self.record(LeadRecord::Owed { node, replica, token }, out);
    }

    /// Cancels a replacement for which no other node had room, and keeps the outgoing copy. Returns `true` if
    /// there was one.
    pub(super) fn keep_outgoing(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        out: &mut Vec<LeadOutput>,
    ) -> bool {
        let Some(m) = self.mandates.get_mut(replica) else { return false };
        let Some(outgoing) = m.change.outgoing.clone().filter(|_| !m.stage.may_run()) else { return false };
        if !m.stage.adopt(outgoing.placement) {
            return false;
        }
        m.change.outgoing = None;
        m.change.preempt_until = outgoing.preempt_until.filter(|until| now < *until);
        m.search.last = Some(outgoing.placement);
        m.search.cause = Cause::Placed;
        m.search.destination = None;
        m.holds.on_missing_node = false;
        let Placement { node, token, .. } = outgoing.placement;
        let last_run = outgoing.run;
        m.restore_placed(outgoing);
        if !m.placed.sources.is_empty() {
            self.following.look_soon();
        }
        m.search.idle_since = None;
        m.search.refused.clear();
        m.search.next_try = now + RETRY.max(m.pause_after_rejections());
        // A copy that has just started is in no list of its node yet. It would be stopped if it seemed unready.
        m.placed.run = self
            .members
            .get(&node)
            .and_then(|member| member.copy(replica, token))
            .map_or(last_run, |brief| brief.run);
        self.record(LeadRecord::Settled { node, replica: replica.clone() }, out);
        true
    }

    /// Closes the outgoing copies whose replacements are ready.
    pub(super) fn close_outgoing(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let resend = self.config.resend;
        let mut orders = Vec::new();
        self.mandates.for_each_awake(|replica, m| {
            // A job that waits for its time, or has failed, will have no ready copy to wait for.
            let is_due = m.is_handing_over() || m.recalled || m.needs_no_copy();
            let Some(outgoing) = &mut m.change.outgoing else { return };
            if is_due && outgoing.next_close <= now {
                outgoing.next_close = now + resend;
                orders.push((replica.clone(), outgoing.placement));
            }
        });
        for (replica, p) in orders {
            let name = self.name_of(p.node);
            out.push(LeadOutput::Note(LeadNote::Revoked(replica.clone(), name, p.token)));
            let order = ControlMessage::Close { term: self.term, replica, token: p.token };
            self.send(p.node, order, out);
        }
    }

    /// Returns the node of the replica's outgoing copy, unless the next copy may start there too.
    pub(super) fn outgoing_node(&self, replica: &ReplicaId) -> Option<NodeId> {
        let m = self.mandates.get(replica)?;
        let old = m.change.outgoing.as_ref()?;
        let is_shared = old.offers_its_node
            && old.generation < m.spec.generation
            && self.may_share_node(old.placement.node, [old.sharing, m.sharing]);
        (!is_shared).then_some(old.placement.node)
    }
}

impl Mandate {
    /// Returns `true` if the replacement is ready, and the outgoing copy has yet to end.
    pub(super) fn is_handing_over(&self) -> bool {
        self.change.outgoing.is_some()
            && matches!(self.stage, Stage::Held(_))
            && is_available(self.placed.run)
    }

    /// Describes the outgoing copy as the current one again, so that it keeps its ports, sources and resources.
    fn restore_placed(&mut self, outgoing: OutgoingCopy) {
        self.placed.generation = outgoing.generation;
        // Only servers without a lease overlap.
        self.placed.fenced = false;
        self.placed.job = None;
        self.placed.resources = outgoing.resources;
        self.placed.requested = outgoing.requested;
        self.placed.channels = outgoing.channels;
        self.placed.ports = outgoing.ports;
        self.placed.sharing = outgoing.sharing;
        self.set_sources(outgoing.sources);
    }

    /// Makes the outgoing copy the current one if no other may run, so that closing the stage stops it.
    pub(super) fn return_to_outgoing_to_stop(&mut self) {
        if !self.stage.may_run()
            && let Some(outgoing) = self.change.outgoing.take()
        {
            self.stage.close();
            if self.stage.adopt(outgoing.placement) {
                self.restore_placed(outgoing);
            }
        }
    }

    /// Returns the node planned for the next copy. The plan applies only while the outgoing copy serves;
    /// without that copy, any node will do.
    pub(super) fn planned_node(&self) -> Option<NodeId> {
        self.search.destination.filter(|_| self.change.outgoing.is_some())
    }

    /// Returns the current copy or open attempt, or otherwise the outgoing copy.
    pub(super) fn current_copy(&self) -> Option<Placement> {
        self.stage.placement().or_else(|| self.change.outgoing.as_ref().map(|outgoing| outgoing.placement))
    }

    /// Returns the old copy of a move. That of an update is left out, because a bad version would hold up all moves.
    pub(super) fn moving_copy(&self) -> Option<&OutgoingCopy> {
        self.change.outgoing.as_ref().filter(|old| old.generation >= self.spec.generation)
    }
}
