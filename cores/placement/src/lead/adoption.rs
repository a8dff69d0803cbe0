//! Adoption of copies that a node reports and the lead does not count as held (as its current, committed
//! copy); unrelated to a keeper's adoption of an application. Running copies are kept if possible; of two,
//! the later one is kept. The takeover is the start of a term, until every node has reported or was waited
//! out; then the lead is `ready`. A copy is owed if the lead has given it up and its node must still close
//! it.

use codeco_protocol::extension::numbers;
use codeco_protocol::ids::{Incarnation, NodeId, ReplicaId};
use codeco_protocol::messages::{
    AppContext, HeldBrief, HeldPhase, HeldReplica, Profile, ReplacePolicy, RunPhase,
};
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::jobs::PlacedRun;
use super::ports::Ports;
use super::{Lead, LeadNote, LeadOutput, LeadRecord, MANDATES_MAX, Mandate};
use crate::node_sharing::NodeSharing;
use crate::rules::attempt::{Placement, Stage};

impl Mandate {
    /// Notes the earlier of two copies with the same version, one of which a node has just reported.
    pub(super) fn note_duplicate(&mut self, reported: &HeldReplica) {
        let held = self.stage.placement().filter(|held| held.token != reported.brief.token);
        if let Some(held) = held.filter(|_| self.placed.generation == reported.spec.generation) {
            self.change.duplicate = Some(held.token.min(reported.brief.token));
        }
    }
}

impl Lead {
    /// Returns `true` for a copy that cannot serve in place of its successor. If their version is broken, it would hold
    /// its node's ports and resources for ever.
    pub(super) fn is_unready_duplicate(&self, replica: &ReplicaId, m: &Mandate, token: Token) -> bool {
        let mut listed = self.members.values().filter_map(|member| member.copy(replica, token));
        m.change.duplicate == Some(token)
            && matches!(m.stage, Stage::Held(held) if held.token > token)
            && m.change.outgoing.as_ref().is_none_or(|old| old.placement.token != token)
            && listed.any(|copy| matches!(copy.run, RunPhase::Starting | RunPhase::Failed))
    }

    /// Adopts a reported copy that is missing from this lead's records.
    pub(super) fn adopt_unknown(
        &mut self,
        now: BootTime,
        node: NodeId,
        incarnation: Incarnation,
        copy: HeldReplica,
        out: &mut Vec<LeadOutput>,
    ) {
        let HeldBrief { replica, token, phase, run } = copy.brief;
        // Four kinds of copy are not adopted. A reservation runs nothing. A stopping copy matters only until
        // it has ended, which is certain if its node was waited out. The mandate may have been handed back to
        // its home. And `may_adopt` may refuse.
        if phase == HeldPhase::Reserved
            || (phase == HeldPhase::Stopping
                && self.was_waited_out(node, token)
                && !copy.spec.is_lease_free(token))
            || self.was_handed_back(&replica, token)
            || !self.may_adopt(node, &replica, token)
        {
            return;
        }
        // The lead knows no mandate for this replica: rebuild one from the copy.
        if !self.mandates.contains_key(&replica) {
            if self.mandates.len() >= MANDATES_MAX {
                return;
            }
            let context = AppContext {
                uid: replica.app,
                namespace: copy.spec.namespace.clone(),
                name: copy.spec.app.clone(),
                profile: Profile::default(),
                channels: Vec::new(),
                demands: Default::default(),
            };
            let mut spec = copy.spec.clone();
            // This copy has already run since the checkpoint it was given, so the checkpoint is no longer
            // fresh.
            spec.mark_checkpoint_stale();
            spec.restore_request();
            spec.extensions.remove(numbers::BOUND_SOURCES);
            // A lead that knows no ranges passes their state on to its copies.
            spec.take_range_state();
            self.record(
                LeadRecord::Mandated {
                    replica: replica.clone(),
                    epoch: token.epoch,
                    mandate: token.mandate,
                    spec,
                    node_selector: Vec::new(),
                    context,
                    rules: Default::default(),
                },
                out,
            );
            // This mandate is known only from a node's disk, which may be a restored snapshot.
            self.mark_unconfirmed(&replica, out);
        }
        let earlier_autonomous =
            self.earlier_autonomous_copy(&replica, token).filter(|_| phase == HeldPhase::Committed);
        if let Some(earlier) = earlier_autonomous.or_else(|| self.superseded_fenced_copy(&replica, token)) {
            self.supersede_copy(&replica, earlier, out);
        }
        let Some(mandate) = self.mandates.get_mut(&replica) else { return };
        let is_same_mandate = (mandate.epoch, mandate.mandate) == (token.epoch, token.mandate);
        let is_current_attempt = mandate.stage.placement().is_some_and(|p| p.token == token);
        // `adopt` changes the stage, and refuses if another attempt prevents it. The rest is needed only for
        // a copy that is new to this lead.
        if is_same_mandate
            && mandate.stage.adopt(Placement { token, node, incarnation })
            && !is_current_attempt
        {
            mandate.placed.generation = copy.spec.generation;
            mandate.placed.fenced = copy.spec.partition == PartitionPolicy::Fence;
            mandate.placed.lost_after = copy.spec.lost_after;
            mandate.placed.job = PlacedRun::adopted(&copy.spec);
            mandate.placed.run = run;
            mandate.placed.with_data = copy.spec.local_data().map(|_| token);
            mandate.placed.resources = copy.spec.resources.clone();
            mandate.placed.requested = copy.spec.requested();
            mandate.placed.ports = Ports::of(&copy.spec);
            mandate.placed.sharing = NodeSharing::of(&copy.spec);
            mandate.set_sources(copy.spec.bound_sources());
            if !mandate.placed.sources.is_empty() {
                self.following.look_soon();
            }
            self.reserve_for_adopted(&replica, out);
            let Some(mandate) = self.mandates.get_mut(&replica) else { return };
            // The home's permissions to replace and to preempt applied to another copy, not to this one.
            (mandate.change.replace, mandate.change.preempt_until) = (ReplacePolicy::Keep, None);
            mandate.search.idle_since = None;
            mandate.end_wait_for_data();
            mandate.holds.clone_wait_until = BootTime(0);
            mandate.holds.on_missing_node = false;
            mandate.search.last = Some(Placement { token, node, incarnation });
            // The copy waits to start, and the home has not confirmed the mandate. If it must be placed
            // again, it returns to this node.
            if run == RunPhase::Waiting && mandate.holds.unconfirmed {
                mandate.search.returns_to = Some(node);
            }
            if phase == HeldPhase::Stopping || mandate.change.told_to_stop == Some(token) {
                // The copy may run until the node confirms its end, so the replica is not placed elsewhere
                // before then.
                mandate.stage.close();
                mandate.placed.next_send = now;
            }
            // A copy that runs under a lease needs no confirmation from the home: see `cold_start`. The end of a job is
            // read from the node's disk, and so does not show that the site was never off.
            let is_from_disk = run == RunPhase::Waiting
                || (copy.spec.is_job() && matches!(run, RunPhase::Finished | RunPhase::Failed));
            if !is_from_disk && copy.spec.needs_lease(token) {
                self.confirm(now, &replica, out);
            }
            // A leader of 0.3.0 may have dropped the record.
            if copy.spec.is_lease_free(token) {
                self.record_lease_free(&replica, copy.spec.lease_free(), out);
            }
            // The copy is wanted again, so it is no longer to be closed.
            if self.is_owed(node, &replica, token) {
                self.record(LeadRecord::Settled { node, replica: replica.clone() }, out);
            }
            let name = self.name_of(node);
            out.push(LeadOutput::Note(LeadNote::Adopted(replica.clone(), name, token)));
            // The suspension had no copy to stop, and so no event. Now this one is stopped.
            if self.mandates.get(&replica).is_some_and(|m| m.holds.suspended && !m.holds.unconfirmed) {
                out.push(LeadOutput::Note(LeadNote::HomeLost(replica.clone())));
            }
            self.report_to_home(now, &replica, out);
        }
        self.close_if_unwanted(now, &replica, out);
    }

    /// Returns the held `autonomous` copy if it was placed before `token`. This happens if it was adopted
    /// while the later copy's node was silent. Of two copies that run without a lease, the one placed last
    /// stays, unless the other is with the replica's data.
    fn earlier_autonomous_copy(&self, replica: &ReplicaId, token: Token) -> Option<Placement> {
        let m = self.mandates.get(replica).filter(|m| m.spec.partition == PartitionPolicy::Autonomous)?;
        let is_same_mandate = (m.epoch, m.mandate) == (token.epoch, token.mandate);
        match m.stage {
            Stage::Held(p) if self.tied_node(replica).is_some_and(|data| data.id == p.node) => None,
            Stage::Held(p) if is_same_mandate && !m.recalled && p.token < token => Some(p),
            _ => None,
        }
    }

    /// Returns the current `fence` copy if it was placed before `token`, during a takeover only. The later
    /// token proves that the current copy has ended, and was adopted from a late report or from a rolled-back
    /// disk.
    fn superseded_fenced_copy(&self, replica: &ReplicaId, token: Token) -> Option<Placement> {
        let m = self.mandates.get(replica).filter(|m| m.placed.fenced && !self.ready)?;
        let is_same_mandate = (m.epoch, m.mandate) == (token.epoch, token.mandate);
        m.stage.placement().filter(|p| is_same_mandate && p.token < token)
    }

    /// Records the earlier copy as owed. It keeps serving until the later one is ready.
    fn supersede_copy(&mut self, replica: &ReplicaId, earlier: Placement, out: &mut Vec<LeadOutput>) {
        let (node, owed_replica) = (earlier.node, replica.clone());
        self.record(LeadRecord::Owed { node, replica: owed_replica, token: earlier.token }, out);
        if let Some(mandate) = self.mandates.get_mut(replica) {
            mandate.stage = Stage::Idle;
        }
    }

    /// Returns `true` if this lead has given up this copy, and `node` has not yet confirmed closing it.
    pub(super) fn is_owed(&self, node: NodeId, replica: &ReplicaId, token: Token) -> bool {
        self.owed.get(&node).and_then(|list| list.get(replica)) == Some(&token)
    }

    /// Returns `true` if a live node runs a copy that has been given up. A leader that did not begin its replacement
    /// knows it only in this way, and may yet adopt it.
    pub(super) fn has_running_owed_copy(&self, replica: &ReplicaId) -> bool {
        self.owed.iter().any(|(node, copies)| {
            let member = self.members.get(node).filter(|member| !member.lost);
            let copy =
                member.zip(copies.get(replica)).and_then(|(member, token)| member.copy(replica, *token));
            copy.is_some_and(|copy| copy.phase == HeldPhase::Committed && copy.run == RunPhase::Ready)
        })
    }

    /// Returns `true` if a node has returned with a job's run that was given up, and that may yet be adopted. Another
    /// run must not start beside it.
    pub(super) fn has_run_to_adopt(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        let is_adoptable = |node: NodeId, token: Token| {
            let copy = self.members.get(&node).filter(|it| !it.lost).and_then(|it| it.copy(replica, token));
            copy.is_some_and(|copy| copy.phase == HeldPhase::Committed)
                && (m.epoch, m.mandate) == (token.epoch, token.mandate)
                && (!self.ready || self.may_adopt(node, replica, token))
        };
        let mut owed = self.owed.iter().filter_map(|(node, copies)| Some((*node, *copies.get(replica)?)));
        m.spec.is_job() && owed.any(|(node, token)| is_adoptable(node, token))
    }

    /// Returns `true` if `node` has a committed copy that this lead wants but does not count as held, and
    /// that may be adopted.
    pub(super) fn has_adoptable_copy(&self, node: NodeId) -> bool {
        self.members.get(&node).into_iter().flat_map(super::Member::listed).any(|brief| {
            brief.phase == HeldPhase::Committed
                && self.mandates.get(&brief.replica).is_some_and(|m| {
                    let is_same_mandate = (m.epoch, m.mandate) == (brief.token.epoch, brief.token.mandate);
                    let supersedes_held_copy =
                        self.earlier_autonomous_copy(&brief.replica, brief.token).is_some();
                    is_same_mandate
                        && !m.recalled
                        && (supersedes_held_copy || matches!(m.stage, Stage::Idle | Stage::Reserving(_)))
                })
                && self.may_adopt(node, &brief.replica, brief.token)
        })
    }

    /// Returns `true` if a copy that this lead does not count as held may be adopted.
    ///
    /// During a takeover, a copy left on a lost node may have been replaced, and the replacement is known
    /// only once all nodes have reported. After the takeover, a node that reports for the first time has
    /// already been waited out. Its `fence` copy is therefore dead, and its token may be older than one that
    /// has run since, so the replica is placed again.
    fn may_adopt(&self, node: NodeId, replica: &ReplicaId, token: Token) -> bool {
        match self.mandates.get(replica) {
            None => true,
            // No other copy has been placed since.
            Some(m) if m.is_lease_free(token) => true,
            // A replacement is under way, and the outgoing copy serves until it is ready. Adopting that copy,
            // or an earlier one that may have ended since, would stop the outgoing copy with no true
            // successor.
            Some(m)
                if m.change.outgoing.as_ref().is_some_and(|outgoing| token <= outgoing.placement.token) =>
            {
                false
            }
            // Another copy has served since this one was given up, and has the newer data. A node owes nothing if it
            // was forgotten, or waited out by a leader that never knew the copy.
            Some(m)
                if (self.is_owed(node, replica, token)
                    || self.was_waited_out(node, token)
                    || m.search.last.is_some_and(|last| token < last.token))
                    && self.tied_node(replica).is_some_and(|it| it.id != node) =>
            {
                false
            }
            // After the takeover, only copies that run without a lease can still be alive.
            Some(m) if self.ready => !self.needs_lease(m, token),
            // If yet another copy has replaced this one, that copy is later still and will supersede it in
            // turn.
            Some(_) if self.earlier_autonomous_copy(replica, token).is_some() => true,
            Some(m) => {
                let is_dead = self.was_waited_out(node, token) && self.needs_lease(m, token);
                !is_dead && !self.is_owed(node, replica, token)
            }
        }
    }

    /// Returns `true` if `node` was waited out in a later term than that of `token`, so another copy may have
    /// been placed.
    fn was_waited_out(&self, node: NodeId, token: Token) -> bool {
        self.waited_out.get(&node).is_some_and(|term| token.term < *term)
    }
}
