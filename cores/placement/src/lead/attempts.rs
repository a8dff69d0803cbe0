//! A node's answers to a placement attempt: reserved, committed, its copy's status, and closed.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{
    ClosedReason, ControlMessage, LastRejection, Rejection, ReportOrder, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};

use super::contact::RunPermission;
use super::replace::is_available;
use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord, Mandate};
use crate::node_sharing::NodeSharing;
use crate::rules::attempt::Stage;

impl Lead {
    pub(super) fn handle_reserved(
        &mut self,
        now: BootTime,
        from: NodeId,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LeadOutput>,
    ) {
        let resend = self.config.resend;
        if self.mandates.get(replica).is_some_and(|m| self.run_permission(now, m) != RunPermission::Allowed) {
            // Do not commit a replica that may not run. The reservation expires by itself.
            return;
        }
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let Some(p) = m.stage.placement().filter(|p| p.node == from && p.token == token) else { return };
        let is_first_answer = matches!(m.stage, Stage::Reserving(_));
        if !m.stage.on_reserved(token) {
            return;
        }
        m.placed.next_send = now + resend;
        m.search.last = Some(p);
        if is_first_answer {
            let took = m.search.reserve_sent_at.map_or(Micros(0), |sent_at| now.since(sent_at));
            self.adapt_reserve_timeout(took);
            self.before_commit(replica, from, out);
            self.free_from_lease(replica, p, out);
        }
        self.hand_over(replica, token, out);
        let Some(m) = self.mandates.get(replica) else { return };
        let order = ControlMessage::Commit {
            incarnation: p.incarnation,
            replica: replica.clone(),
            token,
            spec: m.spec_for(token),
        };
        self.send(from, order, out);
    }

    pub(super) fn handle_committed(
        &mut self,
        now: BootTime,
        from: NodeId,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LeadOutput>,
    ) {
        let name = self.name_of(from);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if m.stage.placement().is_none_or(|p| p.node != from) || !m.stage.on_committed(token) {
            return;
        }
        // The answer to a repeated Commit is not reported to the home again. It is recognised by three signs:
        // - the home has already been told of a held copy;
        // - no search for a node is under way; and
        // - the cause is still `Placed`, as the first answer left it below.
        let is_recheck =
            m.reporting.accepted && m.search.idle_since.is_none() && m.search.cause == Cause::Placed;
        // After a rejection, the search state is kept until the copy is ready: see `handle_status`.
        if m.search.rejections == 0 {
            m.search.refused.clear();
            m.search.idle_since = None;
        }
        m.search.unplaceable_reported = false;
        m.search.is_node_awaited = false;
        m.holds.on_missing_node = false;
        if !is_recheck {
            m.change.fetch = None;
            m.change.image_holder = None;
        }
        m.search.returns_to = None;
        m.search.destination = None;
        m.search.cause = Cause::Placed;
        if !m.placed.sources.is_empty() {
            self.following.look_soon();
        }
        if !is_recheck {
            out.push(LeadOutput::Note(LeadNote::Placed(replica.clone(), name, token)));
            self.report_to_home(now, replica, out);
        }
        self.close_if_unwanted(now, replica, out);
    }

    /// Handles a node's answer that `token` is closed: a refused reservation, a rejected copy, or a stopped
    /// one. `free` is the node's free resources at that time.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn handle_closed(
        &mut self,
        now: BootTime,
        from: NodeId,
        replica: &ReplicaId,
        token: Token,
        reason: &ClosedReason,
        free: Resources,
        out: &mut Vec<LeadOutput>,
    ) {
        self.wait_out_unobserved_end(from, replica, token, reason);
        let current =
            self.mandates.get(replica).filter(|m| m.stage.placement().is_some_and(|p| p.token == token));
        // The end of the current copy is put down to a restart of its node, which the next copy then prefers,
        // if:
        // - the replica was already marked to return to this node; or
        // - the copy was committed and still waited to start.
        let restarted = matches!(reason, ClosedReason::Stopped | ClosedReason::AlreadyClosed)
            && current.is_some_and(|m| {
                m.search.returns_to == Some(from)
                    || (matches!(m.stage, Stage::Held(_)) && m.placed.run == RunPhase::Waiting)
            });
        let returns_to_data = current.and_then(Mandate::data_node).is_some_and(|node| node.id == from);
        // Other replicas would take the room while the successor waited for the next report.
        let needs_its_room =
            current.is_some_and(|m| m.has_stopped_for_update() || m.search.source_plan.is_some());
        let has_recent_refusal =
            self.members.get(&from).is_some_and(|member| member.free_at_refusal.is_some());
        // `free` becomes `Some` if it must override the node's last report, which is out of date after:
        // - an earlier refusal, whose figure this answer updates;
        // - a restart, or the end of a copy whose successor belongs on this node, because the report may still
        //   count the ended copy; or
        // - a refusal for lack of room that the report showed as free.
        // `free_at_refusal` stores the figure in all three cases.
        let free = (has_recent_refusal
            || restarted
            || returns_to_data
            || needs_its_room
            || matches!(reason, ClosedReason::NoRoom(_)))
        .then(|| self.free_before_unlisted(from, free, token));
        if let Some(member) = self.members.get_mut(&from) {
            member.free_at_refusal = free.or(member.free_at_refusal.take());
            member.unlist(replica, token);
        }
        // The lead had given up this copy (it was owed), and its end is now confirmed.
        if self.owed.get(&from).and_then(|list| list.get(replica)) == Some(&token) {
            // A preempted copy that served until its replacement was ready frees its room only now.
            let preempted = self.mandates.get(replica).filter(|m| m.has_moved_away(token));
            if let Some(class) = preempted.map(|m| m.change.preemptor_class) {
                self.on_room_freed(now, from, class);
            }
            self.record(LeadRecord::Settled { node: from, replica: replica.clone() }, out);
        }
        let name = self.name_of(from);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let Some(p) = m.stage.placement().filter(|p| p.node == from && p.token == token) else { return };
        // The eviction of a copy that has run says nothing against its version.
        if let ClosedReason::Rejected(why) = reason
            && matches!(m.placed.run, RunPhase::Waiting | RunPhase::Starting)
        {
            let reason = format!("node {}/{name} rejected it: {why}", self.config.cluster);
            m.search.last_rejection = Some(Box::new(LastRejection::new(&reason, m.placed.generation)));
        }
        // The node knows better than the specifications, or is of 0.3.0. The old copy must stop first.
        if *reason == ClosedReason::Occupied
            && let Some(old) = m.change.outgoing.as_mut().filter(|old| old.placement.node == from)
        {
            old.sharing = NodeSharing::Never;
        }
        let rejected = matches!(reason, ClosedReason::Rejected(_));
        // A node without the replica's volume or objects has made no pod, so the others are asked without a pause.
        // Only the first such answer of a round counts as a rejection, which makes the rounds back off.
        let is_search_for_volume = !m.search.refused.is_empty()
            && matches!(reason, ClosedReason::Rejected(Rejection::NoVolume(_) | Rejection::NoObject(_)));
        // The node did not accept this attempt, so try other nodes first.
        if rejected || matches!(m.stage, Stage::Reserving(_) | Stage::Committing(_)) {
            m.search.refused.insert(p.node);
        }
        m.search.returns_to = restarted.then_some(from);
        let cause = match m.search.cause {
            _ if restarted => Cause::NodeRestarted,
            _ if rejected => Cause::Rejected,
            // A replica that has never been on a node stays new.
            cause if cause.is_new() => cause,
            _ => Cause::NodeRefused,
        };
        if rejected {
            self.on_rejected(replica, from, out);
        }
        self.on_attempt_ended(now, replica, token, cause, out);
        if let Some(m) = self.mandates.get_mut(replica).filter(|_| rejected && !is_search_for_volume) {
            // The first retry is immediate, since a rejection by one node says nothing about the next.
            // An outgoing copy becomes the current one again first, so that its home sees it and may replace it.
            if m.change.outgoing.is_none() {
                m.search.next_try = now + m.pause_after_rejections();
            }
            m.search.rejections += 1;
        }
    }

    /// Handles proof that `token` is not running and never will.
    pub(super) fn on_attempt_ended(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        cause: Cause,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if m.stage.on_closed(token) {
            self.after_attempt(now, replica, cause, out);
        }
    }

    /// Continues after a replica's attempt has ended: hands the mandate back if it was recalled, or places
    /// the replica again at once.
    pub(super) fn after_attempt(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        cause: Cause,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica) else { return };
        if m.stage.may_run() {
            return;
        }
        m.placed.run = RunPhase::Waiting;
        m.search.next_try = now;
        // `preempt_until` is set only on a copy marked for preemption, and `take` clears that mark. The room
        // of such a copy, on its last node, is set aside for the preempting class.
        let freed_room =
            m.change.preempt_until.take().and(m.search.last).map(|p| (p.node, m.change.preemptor_class));
        if !m.search.cause.is_deliberate_stop() {
            m.search.cause = cause;
        }
        if let Some((node, class)) = freed_room {
            self.on_room_freed(now, node, class);
        }
        self.close_if_unwanted(now, replica, out);
    }

    pub(super) fn handle_status(
        &mut self,
        now: BootTime,
        from: NodeId,
        replica: &ReplicaId,
        token: Token,
        run: RunPhase,
        order: ReportOrder,
    ) {
        // A copy that has become available ends a series of rejections.
        if let Some(m) = self.mandates.get_mut(replica)
            && m.stage.placement().is_some_and(|p| p.node == from && p.token == token)
            && m.update_run_phase(now, run, order)
            && is_available(run)
            && m.search.rejections > 0
        {
            m.search.rejections = 0;
            m.search.idle_since = None;
            m.search.refused.clear();
        }
        let Some(member) = self.members.get_mut(&from).filter(|member| !order.is_before(member.order)) else {
            return;
        };
        let mut copies = member.predecessors.get_mut(replica).into_iter().chain(member.held.get_mut(replica));
        if let Some(brief) = copies.find(|brief| brief.token == token) {
            brief.run = run;
        }
    }
}
