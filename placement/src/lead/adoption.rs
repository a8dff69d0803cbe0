//! Copies that a node reports and the lead does not count as held: good work is kept, and of two the later one.

use codeco_protocol::ids::{Incarnation, NodeId, ReplicaId};
use codeco_protocol::messages::{AppContext, Held, HeldBrief, HeldPhase, Profile, Replace, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::{Lead, LeadNote, LeadOutput, LeadRecord, MANDATES_MAX};
use crate::attempt::{Placement, Stage};

impl Lead {
    /// Takes over a copy that this lead's own records do not know.
    pub(super) fn adopt_unknown(
        &mut self,
        now: BootTime,
        node: NodeId,
        incarnation: Incarnation,
        copy: Held,
        out: &mut Vec<LeadOutput>,
    ) {
        let HeldBrief { replica, token, phase, run } = copy.brief;
        // A copy that is stopping needs no lead, but if it is the only copy, no other may be placed before its end.
        if phase == HeldPhase::Reserved
            || (phase == HeldPhase::Stopping && self.was_waited_out(node, token))
            || self.went_back(&replica, token)
            || !self.may_take_back(node, &replica, token)
        {
            return;
        }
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
            // The copy itself is what runs after the checkpoint it was told of.
            spec.outlive_checkpoint();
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
            // A promise that only a node's disk knows of may be a snapshot's.
            self.doubt(&replica, out);
        }
        let unleased = self.earlier_than(&replica, token).filter(|_| phase == HeldPhase::Committed);
        if let Some(earlier) = unleased.or_else(|| self.ended_before(&replica, token)) {
            self.make_way_for_later(&replica, earlier, out);
        }
        let Some(mandate) = self.mandates.get_mut(&replica) else { return };
        let same = (mandate.epoch, mandate.mandate) == (token.epoch, token.mandate);
        let known = mandate.stage.placement().is_some_and(|p| p.token == token);
        if same && mandate.stage.adopt(Placement { token, node, incarnation }) && !known {
            mandate.placed.generation = copy.spec.generation;
            mandate.placed.fenced = copy.spec.partition == PartitionPolicy::Fence;
            mandate.placed.resources = copy.spec.resources.clone();
            self.reserve_for_adopted(&replica, out);
            let Some(mandate) = self.mandates.get_mut(&replica) else { return };
            mandate.placed.run = run;
            // Permissions for another copy do not hold for this one.
            (mandate.change.replace, mandate.change.gives_way) = (Replace::Keep, None);
            mandate.search.idle_since = None;
            mandate.holds.twin_until = BootTime(0);
            mandate.holds.adrift = false;
            mandate.search.last = Some(Placement { token, node, incarnation });
            if run == RunPhase::Waiting && mandate.holds.unconfirmed {
                mandate.search.returns_to = Some(node);
            }
            if phase == HeldPhase::Stopping {
                // It may run until the node has proven its end; until then it goes nowhere else.
                mandate.stage.close();
                mandate.placed.next_send = now;
            }
            if run != RunPhase::Waiting && copy.spec.partition == PartitionPolicy::Fence {
                self.confirm(now, &replica, out);
            }
            if self.is_owed(node, &replica, token) {
                self.record(LeadRecord::Settled { node, replica: replica.clone() }, out);
            }
            let name = self.name_of(node);
            out.push(LeadOutput::Note(LeadNote::Adopted(replica.clone(), name, token)));
            self.tell_home(now, &replica, out);
        }
        self.close_if_unwanted(now, &replica, out);
    }

    /// The copy that counts, if `token` was placed later: that one was taken back while the node of the later one was silent.
    /// Of two copies that run without a lease the one placed last stays.
    fn earlier_than(&self, replica: &ReplicaId, token: Token) -> Option<Placement> {
        let m = self.mandates.get(replica).filter(|m| m.spec.partition == PartitionPolicy::Autonomous)?;
        let same = (m.epoch, m.mandate) == (token.epoch, token.mandate);
        match m.stage {
            Stage::Held(p) if same && !m.recalled && p.token < token => Some(p),
            _ => None,
        }
    }

    /// The copy that counts, if it needs a lease and `token` was placed later. That proves its end: it was adopted from a
    /// report that came late, or from a disk that has gone back.
    fn ended_before(&self, replica: &ReplicaId, token: Token) -> Option<Placement> {
        let m = self.mandates.get(replica).filter(|m| m.placed.fenced && !self.ready)?;
        let same = (m.epoch, m.mandate) == (token.epoch, token.mandate);
        m.stage.placement().filter(|p| same && p.token < token)
    }

    /// An earlier copy becomes a debt: it serves until the later one is known to.
    fn make_way_for_later(&mut self, replica: &ReplicaId, earlier: Placement, out: &mut Vec<LeadOutput>) {
        let (node, left) = (earlier.node, replica.clone());
        self.record(LeadRecord::Owed { node, replica: left, token: earlier.token }, out);
        if let Some(mandate) = self.mandates.get_mut(replica) {
            mandate.stage = Stage::Idle;
        }
    }

    pub(super) fn is_owed(&self, node: NodeId, replica: &ReplicaId, token: Token) -> bool {
        self.owed.get(&node).and_then(|list| list.get(replica)) == Some(&token)
    }

    /// A node holds a promise that this lead wants, has nowhere else, and does not count as held.
    pub(super) fn holds_what_may_be_adopted(&self, node: NodeId) -> bool {
        self.members.get(&node).into_iter().flat_map(|member| member.held.values()).any(|brief| {
            brief.phase == HeldPhase::Committed
                && self.mandates.get(&brief.replica).is_some_and(|m| {
                    let same = (m.epoch, m.mandate) == (brief.token.epoch, brief.token.mandate);
                    let later = self.earlier_than(&brief.replica, brief.token).is_some();
                    same && !m.recalled && (later || matches!(m.stage, Stage::Idle | Stage::Reserving(_)))
                })
                && self.may_take_back(node, &brief.replica, brief.token)
        })
    }

    /// A copy that this lead does not count as held may be adopted.
    ///
    /// One that was left behind may have been replaced: not before all have reported is it known by what. After that,
    /// a node that comes has been waited out: a copy that needs a lease is dead there, and its token may be older than one that
    /// ran since, so it is placed anew.
    fn may_take_back(&self, node: NodeId, replica: &ReplicaId, token: Token) -> bool {
        match self.mandates.get(replica) {
            None => true,
            // The copy that is being replaced would be stopped for itself, or for an earlier one that may have ended since.
            Some(m)
                if m.change.outgoing.as_ref().is_some_and(|outgoing| token <= outgoing.placement.token) =>
            {
                false
            }
            Some(m) if self.ready => !self.needs_lease(m, token),
            // Any other copy that has replaced it is later still, and takes its place in turn.
            Some(_) if self.earlier_than(replica, token).is_some() => true,
            Some(m) => {
                let dead = self.was_waited_out(node, token) && self.needs_lease(m, token);
                !dead && !self.is_owed(node, replica, token)
            }
        }
    }

    /// `node` was waited out in a later term than that of `token`, so that another copy may have been placed.
    fn was_waited_out(&self, node: NodeId, token: Token) -> bool {
        self.waited_out.get(&node).is_some_and(|term| token.term < *term)
    }
}
