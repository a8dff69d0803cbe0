//! Nodes of the cluster: enrolment, leases, reports, loss and return.
//!
//! - A *report* describes a node's copies in full; a *brief* is the short description of one copy.
//! - The message `Fence` announces a term and asks a node for a report.
//! - A *fenced* copy has the partition policy `fence`, which is unrelated to that message.
//! - An *owed* copy is one that the lead has given up and its node must still close.
//!
//! The leader journals the nodes that it has waited out. A copy of an older term that returns with such a
//! node must not be adopted, because another may have run since.

use std::collections::BTreeSet;

use codeco_protocol::ids::{Incarnation, NodeId, ReplicaId};
use codeco_protocol::messages::{ControlMessage, HeldBrief, HeldPhase, HeldReplica, NodeFacts, ReportOrder};
use codeco_protocol::token::{Term, Token};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::Promises;
use codeco_protocol::workload::PartitionPolicy;

use super::contact::RunPermission;
use super::in_place::Delivery;
use super::{Cause, HISTORY_MAX, Lead, LeadNote, LeadOutput, LeadRecord, Mandate, NODES_MAX};
use crate::rules::attempt::Stage;
use crate::rules::lease::LeadLease;

/// A cluster counts as overloaded for this many leases after a lost node has come back.
const OVERLOAD_LEASES: u64 = 3;
/// Age of a term, in leases, from which it never does. Otherwise one unsteady node would count for good.
const OVERLOAD_LEASES_MAX: u64 = 60;

/// The fields of a node's lease request.
pub(super) struct LeaseRequest {
    pub(super) nonce: u64,
    pub(super) term_seen: Term,
    pub(super) incarnation: Incarnation,
    pub(super) facts: Option<NodeFacts>,
    pub(super) held: Vec<HeldBrief>,
    // The position of this message among the node's messages, to detect reordering.
    pub(super) order: ReportOrder,
    /// The promises of copies that are admitted by use; they count only with `facts`.
    pub(super) promises: Promises,
}

/// A node's full report of its copies, sent for a new term.
pub(super) struct Report {
    pub(super) term: Term,
    pub(super) facts: NodeFacts,
    pub(super) held: Vec<HeldReplica>,
    pub(super) order: ReportOrder,
}

impl Lead {
    pub(super) fn handle_lease_request(
        &mut self,
        now: BootTime,
        from: NodeId,
        request: LeaseRequest,
        out: &mut Vec<LeadOutput>,
    ) {
        let LeaseRequest { nonce, term_seen, incarnation, facts, held, order, promises } = request;
        if let Some(facts) = &facts
            && !self.enrol(now, from, facts, out)
        {
            return;
        }
        // A node omits its facts if it has already sent them to this lead. If the lead lacks them, it
        // requests a report below.
        // Those of a late report from the node's previous life do not count.
        let of_this_life = self.members.get(&from).filter(|member| member.order.life == order.life);
        let stored_facts = of_this_life.and_then(|member| member.facts.as_ref());
        let has_facts = facts.is_some()
            || stored_facts.is_some_and(|stored_facts| stored_facts.incarnation == incarnation);
        if !term_seen.is_plausible_report() {
            // Adopting such a high term would leave no term numbers for later leads.
            return;
        }
        if term_seen > self.term {
            // Another lead was elected after this one. Only the voters can decide whether that term has
            // ended.
            self.request_new_term(term_seen, out);
            return;
        }
        let is_routine = self.is_routine(from, facts.as_ref(), order.life);
        let is_late = self.members.get(&from).is_some_and(|member| order.is_before(member.order));
        if facts.is_some() && !is_late {
            self.update_promises(now, from, &held, &promises);
        }
        if has_facts {
            self.update_member(now, from, facts, held, order, out);
        }
        let reported = self.members.get(&from).and_then(|member| member.reported).filter(|_| has_facts);
        if reported != Some(incarnation) || term_seen != self.term || self.has_adoptable_copy(from) {
            // A report is requested, and no lease is granted, if:
            // - this incarnation of the node has not reported its copies in this term;
            // - the node has not seen this term; or
            // - the node lists a copy that the lead wants and may adopt (accept as the replica's current
            //   copy). That takes the copy's generation, which only a report includes.
            if let Some(member) = self.members.get_mut(&from) {
                member.reported = None;
                member.next_fence = now + self.config.resend;
            }
            self.send(from, ControlMessage::Fence { term: self.term }, out);
            return;
        }
        if self.awaits_a_home(now, from) {
            // A copy on this node needs its home's permission, and the answer is pending. A grant would have
            // to extend or revoke the copy, and either could be wrong. The node will ask again; its current
            // lease stays valid meanwhile.
            return;
        }
        let revoke = self.reconcile_node(now, from, out);
        let rest = self.rest_for(from, order.life).filter(|_| is_routine && revoke.is_empty());
        let Some(member) = self.members.get_mut(&from) else { return };
        member.lease.on_grant_sent(now);
        member.rest = rest.unwrap_or_default();
        // The request may have been overtaken by the node's departure, whose grace then begins anew.
        member.has_left = false;
        self.next_loss_check = self.next_loss_check.min(member.lease.waited_out_at(&self.config.lease));
        if std::mem::take(&mut member.lost) {
            member.may_hold_lease = false;
            self.departures.on_joined(from);
            self.last_return = Some(now);
            member.in_place = Delivery::default();
            // A leader that was elected during the absence learns only now that it was planned.
            if std::mem::take(&mut member.is_in_outage) && !member.is_in_maintenance() {
                member.back_from_outage = Some(now);
            }
            out.push(LeadOutput::Note(LeadNote::NodeBack(member.name.clone())));
        }
        self.include_in_brake(from, out);
        let grant = ControlMessage::LeaseGrant {
            nonce,
            term: self.term,
            duration: if rest.is_some() { Micros(0) } else { self.config.lease.duration },
            revoke,
        };
        debug_assert!(self.is_order_current(now, &grant), "the elector would drop every grant to this node");
        self.send(from, grant, out);
        self.send_in_place_updates(now, from, out);
    }

    pub(super) fn handle_report(
        &mut self,
        now: BootTime,
        from: NodeId,
        report: Report,
        out: &mut Vec<LeadOutput>,
    ) {
        let Report { term, facts, held, order } = report;
        if term != self.term || !self.enrol(now, from, &facts, out) {
            return;
        }
        self.first_report_at.get_or_insert(now);
        let incarnation = facts.incarnation;
        let briefs = held.iter().map(|h| h.brief.clone()).collect();
        self.update_member(now, from, Some(facts), briefs, order, out);
        self.update_fenced_copies(from, &held);
        self.update_bound_copies(from, &held);
        self.note_reported_ports(from, &held);
        self.end_unreported_copies(from, &held, now, out);
        for copy in held {
            if let Some(m) = self.mandates.get_mut(&copy.brief.replica) {
                m.note_duplicate(&copy);
            }
            self.adopt_unknown(now, from, incarnation, copy, out);
        }
        if let Some(member) = self.members.get_mut(&from) {
            member.reported = Some(incarnation);
        }
        self.takeover.on_reported(from);
        self.include_in_brake(from, out);
        let revoke = self.reconcile_node(now, from, out);
        for (replica, token) in revoke {
            self.send(from, ControlMessage::Close { term: self.term, replica, token }, out);
        }
    }

    /// Returns `true` if nodes of a young term miss their leases although they live, as they do while many
    /// start on few processors.
    pub(crate) fn seems_overloaded(&self, now: BootTime) -> bool {
        let leases_since = |at: BootTime| now.since(at).0 / self.config.pace().duration.0.max(1);
        self.last_return.is_some_and(|at| leases_since(at) < OVERLOAD_LEASES)
            && leases_since(self.leading_since) < OVERLOAD_LEASES_MAX
    }

    /// Enrols a node if it is new. Returns `false` if the cluster is full.
    fn enrol(&mut self, now: BootTime, node: NodeId, facts: &NodeFacts, out: &mut Vec<LeadOutput>) -> bool {
        if self.members.contains_key(&node) {
            return true;
        }
        if self.members.len() >= NODES_MAX {
            out.push(LeadOutput::Note(LeadNote::Ignored(format!(
                "node {} would be more than {NODES_MAX} nodes in this cluster",
                facts.name
            ))));
            return false;
        }
        self.record(LeadRecord::Enrolled { node, name: facts.name.clone() }, out);
        if let Some(member) = self.members.get_mut(&node) {
            member.lease = LeadLease::assumed(now);
            member.next_fence = now + self.config.resend;
        }
        out.push(LeadOutput::Note(LeadNote::Enrolled(facts.name.clone())));
        true
    }

    /// Updates a node's state from its lease request or report. `facts` is `None` if they are unchanged.
    fn update_member(
        &mut self,
        now: BootTime,
        node: NodeId,
        facts: Option<NodeFacts>,
        held: Vec<HeldBrief>,
        order: ReportOrder,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(member) = self.members.get_mut(&node) else { return };
        let copies_unchanged = held.len() == member.held.len() + member.predecessors.len()
            && held.iter().all(|brief| member.copy(&brief.replica, brief.token) == Some(brief));
        // A reconcile pass is needed if the facts or copies have changed, the node has refused a copy since
        // its last message, or it was lost.
        self.needs_reconcile |=
            facts.is_some() || !copies_unchanged || member.free_at_refusal.is_some() || member.lost;
        if order.is_before(member.order) {
            // A newer message from this node has already been handled.
            member.last_report = Some(now);
            return;
        }
        // The node was renamed. `record` journals `Enrolled` and also applies it, which resets the member. So
        // the member is saved first, and restored with its new name.
        if let Some(facts) = facts.as_ref().filter(|facts| facts.name != member.name) {
            let (node, name) = (node, facts.name.clone());
            let saved = member.clone();
            self.record(LeadRecord::Enrolled { node, name: name.clone() }, out);
            self.members.insert(node, super::Member { name, ..saved });
        }
        let Some(member) = self.members.get_mut(&node) else { return };
        if facts.as_ref().is_some_and(|facts| facts.draining != member.is_draining()) {
            let is_on_node = |m: &Mandate| m.stage.placement().is_some_and(|p| p.node == node);
            self.mandates.wake_matching(is_on_node);
        }
        member.facts = facts.or(member.facts.take());
        if member.order.life != order.life {
            member.in_place = Delivery::default();
        }
        member.order = order;
        member.last_report = Some(now);
        member.free_at_refusal = None;
        if !copies_unchanged {
            let before = [std::mem::take(&mut member.held), std::mem::take(&mut member.predecessors)];
            member.set_listed(held);
            // Wake the mandates whose copies have vanished from the list, so that the next pass looks at
            // them.
            before
                .iter()
                .flat_map(std::collections::BTreeMap::values)
                .filter(|previous| member.copy(&previous.replica, previous.token).is_none())
                .for_each(|previous| self.mandates.wake(&previous.replica));
        }
        for brief in member.listed() {
            self.mandates.update_in_place(&brief.replica, |mandate| {
                if mandate.stage.placement().is_some_and(|p| p.token == brief.token) {
                    mandate.update_run_phase(now, brief.run, order);
                }
            });
        }
    }

    /// Ends the attempts of older terms that a report omits. A report made in this term proves their end on
    /// this node, because it now rejects orders of older terms. It proves nothing about this term's copies,
    /// even if it comes from another incarnation, since it may have been delayed.
    fn end_unreported_copies(
        &mut self,
        node: NodeId,
        held: &[HeldReplica],
        now: BootTime,
        out: &mut Vec<LeadOutput>,
    ) {
        let listed: BTreeSet<Token> = held.iter().map(|h| h.brief.token).collect();
        let is_listed = |token: Token| listed.contains(&token);
        let gone: Vec<(ReplicaId, Token)> = self
            .mandates
            .iter()
            .filter_map(|(replica, m)| {
                let p = m.stage.placement()?;
                (p.node == node && p.token.term < self.term && !is_listed(p.token))
                    .then(|| (replica.clone(), p.token))
            })
            .collect();
        for (replica, token) in gone {
            // The node may be a clone of another machine, the original, which may still run the copy.
            self.wait_out_original_node(&replica);
            self.on_attempt_ended(now, &replica, token, Cause::CopyLost, out);
        }
        let settled: Vec<ReplicaId> = self
            .owed
            .get(&node)
            .into_iter()
            .flatten()
            .filter(|(_, token)| token.term < self.term && !is_listed(**token))
            .map(|(replica, _)| replica.clone())
            .collect();
        for replica in settled {
            self.record(LeadRecord::Settled { node, replica }, out);
        }
    }

    /// Returns `true` if a copy that is being or has been replaced should stop now. A `fence` copy stops at
    /// once. Any other stops when its replacement is ready, so that one copy always serves.
    pub(super) fn should_stop(&self, replica: &ReplicaId, token: Token) -> bool {
        // A copy without a mandate stops. Any other stops if:
        // - it needs a lease;
        // - its mandate is recalled or parked;
        // - its replacement is ready, or was and now serves as the outgoing copy;
        // - it is the outgoing copy of what has become a job, and that needs no copy now;
        // - it has the version of its replacement, and is no more ready;
        // - it belongs to another mandate;
        // - another copy has been given its exclusive source; or
        // - it has not started yet, and another copy may exist: the lead's takeover is incomplete
        //   (`!self.ready`), or the replica has an open attempt.
        self.mandates.get(replica).is_none_or(|m| {
            self.needs_lease(m, token)
                || m.recalled
                || m.is_parked()
                || m.change.outgoing.as_ref().is_some_and(|it| it.placement.token > token)
                || (matches!(m.stage, Stage::Held(_)) && super::is_available(m.placed.run))
                || (m.has_ended() && m.change.outgoing.as_ref().is_some_and(|it| it.placement.token == token))
                || self.is_unready_duplicate(replica, m, token)
                || (m.epoch, m.mandate) != (token.epoch, token.mandate)
                || self.shares_exclusive_source(replica, token)
                || ((!self.ready || m.stage.placement().is_some()) && self.waits_for_a_lease(replica, token))
        })
    }

    /// Compares a node's copies with the desired state. Returns the tokens to stop on that node.
    fn reconcile_node(
        &mut self,
        now: BootTime,
        node: NodeId,
        out: &mut Vec<LeadOutput>,
    ) -> Vec<(ReplicaId, Token)> {
        let Some(member) = self.members.get(&node) else { return Vec::new() };
        let held: Vec<HeldBrief> = member.listed().cloned().collect();
        self.recheck_unlisted(now, node);
        let mut revoke = self.owed_and_unlisted(node);
        for brief in held {
            let (replica, token) = (brief.replica, brief.token);
            let is_owed = self.is_owed(node, &replica, token);
            if brief.phase == HeldPhase::Reserved && is_owed && self.should_stop(&replica, token) {
                // This attempt was abandoned while its Commit was in flight. It must be closed before the
                // Commit arrives, or it would start under the lease being granted now.
                revoke.push((replica, token));
                continue;
            }
            if brief.phase != HeldPhase::Committed {
                continue;
            }
            let Some(mandate) = self.mandates.get(&replica) else {
                // Without a mandate, stop only a copy that is known to be unwanted. Any other may still be
                // adopted.
                if is_owed || self.was_handed_back(&replica, token) {
                    revoke.push((replica, token));
                }
                continue;
            };
            if self.run_permission(now, mandate) == RunPermission::Expired {
                revoke.push((replica, token));
                continue;
            }
            if mandate.stage.placement().is_none_or(|p| p.token != token) && self.should_stop(&replica, token)
            {
                let name = self.name_of(node);
                out.push(LeadOutput::Note(LeadNote::Revoked(replica.clone(), name, token)));
                revoke.push((replica, token));
            }
        }
        revoke
    }

    /// Returns the owed copies that the node no longer lists. They are closed anyway, because the node's
    /// answer settles the record.
    fn owed_and_unlisted(&self, node: NodeId) -> Vec<(ReplicaId, Token)> {
        let (Some(member), Some(owed)) = (self.members.get(&node), self.owed.get(&node)) else {
            return Vec::new();
        };
        let is_listed = |replica, token| member.copy(replica, token).is_some();
        let unlisted = owed
            .iter()
            .filter(|(replica, token)| !is_listed(*replica, **token) && self.should_stop(replica, **token));
        unlisted.map(|(replica, token)| (replica.clone(), *token)).collect()
    }

    /// Rechecks held copies that their node does not list. Such a copy was committed after the list was sent,
    /// or may be gone. The node's answer to a repeated Commit decides this, as does a new report.
    fn recheck_unlisted(&mut self, now: BootTime, node: NodeId) {
        let Some(member) = self.members.get_mut(&node) else { return };
        // Mandates at rest can be skipped: `update_member` wakes one whose copy vanishes from the list.
        self.mandates.for_each_awake(|replica, mandate| {
            if let Stage::Held(p) = mandate.stage
                && p.node == node
                && member.copy(replica, p.token).is_none()
            {
                if p.token.term < self.term {
                    // A Commit of an older term would be answered with `Stale`, which proves nothing, so
                    // request a report.
                    member.reported = None;
                    member.next_fence = now;
                } else {
                    mandate.stage = Stage::Committing(p);
                    mandate.placed.next_send = now;
                }
            }
        });
    }

    /// Resends `Fence`, which announces this term and requests a report, to the members that have not
    /// reported in it.
    pub(super) fn fence_unreported(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let due: Vec<NodeId> = self
            .members
            .iter()
            .filter(|(_, member)| member.reported.is_none() && member.next_fence <= now)
            // A lost node that the failure detector misses too asks by itself when it is back.
            .filter(|(node, member)| !(member.lost && self.presence.is_gone(**node)))
            .map(|(node, _)| *node)
            .collect();
        for node in due {
            if let Some(member) = self.members.get_mut(&node) {
                member.next_fence = now + self.config.resend;
            }
            self.send(node, ControlMessage::Fence { term: self.term }, out);
        }
    }

    /// Marks as lost the members whose lease has certainly expired.
    pub(super) fn detect_lost_nodes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        self.call_resting_nodes(now, out);
        self.lose_silent_nodes(now, out);
        let lost: Vec<NodeId> = self
            .members
            .iter()
            .filter(|_| now >= self.inherited_leases_end)
            .filter(|(_, member)| {
                !member.is_waited_out() && member.lease.is_waited_out(now, &self.config.lease)
            })
            .filter(|(_, member)| member.lost_at(&self.config.lease).is_some_and(|at| at <= now))
            // A node that has just reported is alive and about to request a lease.
            .filter(|(_, member)| {
                let silence = member.last_report.map(|reported_at| now.since(reported_at));
                member.reported.is_none()
                    || silence.is_none_or(|silence| silence >= self.config.lease.wait_out())
            })
            .map(|(node, _)| *node)
            .collect();
        for node in lost {
            self.takeover.on_waited_out(node);
            if self.waited_out.get(&node).is_none_or(|recorded_term| *recorded_term < self.term) {
                self.record(LeadRecord::WaitedOut { node, term: self.term }, out);
            }
            let Some(member) = self.members.get_mut(&node) else { continue };
            out.push(LeadOutput::Note(LeadNote::NodeLost(member.name.clone())));
            if !std::mem::take(&mut member.may_hold_lease) {
                member.lose(now, self.config.resend);
                self.note_lost_predecessors(node);
            }
            self.abandon_copies_on(now, node, out);
        }
        let config = self.config.lease;
        let present = self.members.values().filter(|member| !member.is_waited_out());
        let next = present.filter_map(|member| member.lost_at(&config)).min();
        self.next_loss_check = next.unwrap_or(now + config.wait_out()).max(self.inherited_leases_end);
        self.update_brake(now, out);
    }

    /// Records the copies on a lost node as owed, and frees their replicas to be placed again. Those that need a
    /// lease are left until the node is waited out.
    pub(super) fn abandon_copies_on(&mut self, now: BootTime, node: NodeId, out: &mut Vec<LeadOutput>) {
        let is_waited_out = self.members.get(&node).is_some_and(super::Member::is_waited_out);
        // The flag is `true` if the copy may be running, and `false` for a mere reservation.
        let copies: Vec<(ReplicaId, Token, bool)> = self
            .mandates
            .iter()
            .filter_map(|(replica, m)| {
                let p = m.stage.placement().filter(|p| p.node == node)?;
                // An `autonomous` copy may keep running while its node is away, so a recall waits for it.
                let recall_waits =
                    m.recalled && m.spec.partition == PartitionPolicy::Autonomous && m.stage.may_run();
                let may_be_leased = !is_waited_out && (m.placed.fenced || self.needs_lease(m, p.token));
                (!recall_waits && !may_be_leased).then(|| (replica.clone(), p.token, m.stage.may_run()))
            })
            .collect();
        // Only awake mandates can have an outgoing copy.
        self.mandates.for_each_awake(|_, mandate| {
            // An outgoing copy (one that serves until its replacement is ready) on this node is now an
            // ordinary owed copy, which may be adopted when the node returns.
            mandate.change.outgoing =
                mandate.change.outgoing.take().filter(|outgoing| outgoing.placement.node != node);
        });
        for (replica, token, may_run) in copies {
            if may_run {
                self.keep_sources_of_lost_copy(node, &replica, token);
                self.keep_ports_of_lost_copy(node, &replica, token);
                self.record(LeadRecord::Owed { node, replica: replica.clone(), token }, out);
            }
            if let Some(mandate) = self.mandates.get_mut(&replica) {
                if matches!(mandate.stage, Stage::Closing(_)) {
                    mandate.change.told_to_stop = Some(token);
                }
                mandate.stage.on_waited_out(node);
                // `holds` are the reasons to delay the next placement; they are unrelated to `Stage::Held`.
                mandate.holds.on_missing_node |= may_run;
                mandate.holds.brake_reported = false;
            }
            self.after_attempt(now, &replica, Cause::NodeLost, out);
        }
    }

    /// Prunes an oversized history of handed-back mandates. Once every member has reported in this term,
    /// entries of older terms are obsolete: their copies are gone, and late offers carry an old term. If all
    /// entries are of this term, a new term is requested.
    pub(super) fn prune_history(&mut self, out: &mut Vec<LeadOutput>) {
        if self.handed_back.len() <= HISTORY_MAX || !self.ready || !self.takeover.all_reported() {
            return;
        }
        if self.handed_back.values().any(|entry| entry.term < self.term) {
            self.record(LeadRecord::HistoryForgotten, out);
        } else {
            self.request_new_term(self.term, out);
        }
    }

    /// Returns `true` if the mandate of `token`, or a newer one for the replica, has been handed back.
    pub(super) fn was_handed_back(&self, replica: &ReplicaId, token: Token) -> bool {
        self.handed_back
            .get(&(replica.clone(), token.epoch.owner))
            .is_some_and(|entry| (entry.epoch, entry.mandate) >= (token.epoch, token.mandate))
    }
}
