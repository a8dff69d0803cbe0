//! Handling of a replica for which no node is found: it is retried, or its mandate is handed back to its
//! home, which may then try another cluster.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::units::BootTime;

use super::placing::RETRY;
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate};
use crate::ranking::decision::{Decision, FailedFilters};
use crate::ranking::score::{Candidate, Ranking};

/// The inputs to the choice between retrying and handing back.
#[derive(Debug, Clone, Copy)]
struct HandBackInputs {
    cause: Cause,
    /// True if a copy of this specification has been reported to the home.
    accepted: bool,
    /// True if the home has offered the replica recently. A silent home could not give it to another cluster
    /// either.
    offered_recently: bool,
    /// True if an `autonomous` copy was left on a node that has not confirmed its end. It may still be
    /// running, so the mandate must stay here.
    has_owed_autonomous_copy: bool,
    /// True if its data or its range ties the replica to this cluster.
    is_tied: bool,
    /// True if a node that has not reported in this term may still run a copy.
    is_taking_over: bool,
    /// True if the replica has had no node for `hand_back_after`.
    waited_long_enough: bool,
}

impl HandBackInputs {
    /// Returns `true` if the mandate should be handed back. The first matching arm decides.
    fn should_hand_back(self) -> bool {
        match self {
            Self { is_tied: true, .. } | Self { is_taking_over: true, .. } => false,
            // A replica that never ran here goes back at once, so that its home can try another cluster.
            Self { cause: Cause::New, accepted: false, .. } => true,
            Self { offered_recently: false, .. } | Self { has_owed_autonomous_copy: true, .. } => false,
            // A preempted replica has lost its room, so waiting is pointless.
            Self { cause: Cause::Preempted, .. } => true,
            Self { waited_long_enough: waited, .. } => waited,
        }
    }
}

impl Mandate {
    /// Clears the nodes that refused the replica, so that they are asked again.
    ///
    /// One node may stay excluded: the one whose runtime has just rejected the copy. That happens only if
    /// `may_wait` is set and another node may soon take the replica, because it only lacks resources or has
    /// refused before.
    fn reset_refusals(&mut self, ranking: &Ranking, may_wait: bool) {
        let search = &mut self.search;
        // Only after a first rejection; after several, no node is a better bet than another.
        let rejected_by = search.last.map(|p| p.node).filter(|_| search.rejections == 1);
        let may_take_it_soon = |c: &Candidate| {
            Some(c.id) != rejected_by
                && matches!(c.filter_reason, Some(FilterReason::Insufficient(_) | FilterReason::Refused))
        };
        let waits_for_others = may_wait && ranking.candidates.iter().any(may_take_it_soon);
        // Keeps at most the rejecting node.
        search.refused.retain(|node| waits_for_others && Some(*node) == rejected_by);
        if search.cause == Cause::ReserveTimedOut {
            // A timeout is not a refusal, so the replica gets one more round. The caller has already read the
            // old cause; `New` hands the mandate back only if that next round fails too.
            search.cause = Cause::New;
        }
    }
}

impl Lead {
    /// Handles a search that found no node. If the replica has an outgoing copy (one that serves until its
    /// replacement is ready), that copy is kept. Otherwise this schedules a retry or hands the mandate back.
    pub(super) fn cannot_place(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        ranking: Ranking,
        usage: Vec<String>,
        failed_filters: FailedFilters,
        out: &mut Vec<LeadOutput>,
    ) {
        if self.keep_outgoing(now, replica, out) {
            return;
        }
        let (has_owed_autonomous_copy, limit) =
            (self.has_owed_autonomous_copy(replica), self.config.hand_back_after);
        let is_tied = self.mandates.get(replica).is_some_and(|m| self.tie(m).is_some());
        if is_tied {
            self.await_data(replica, out);
        }
        let is_tied = is_tied || self.mandates.get(replica).is_some_and(Mandate::is_spare_of_this_cluster);
        if is_tied {
            self.ask_for_room(now, replica, &ranking);
        }
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.search.next_try = now + RETRY;
        let without_node_for = now.since(*m.search.idle_since.get_or_insert(now));
        let inputs = HandBackInputs {
            cause: m.search.cause,
            accepted: m.reporting.accepted,
            offered_recently: now.since(m.reporting.offered_at) < limit,
            has_owed_autonomous_copy,
            is_tied,
            is_taking_over: !self.ready,
            waited_long_enough: without_node_for >= limit,
        };
        if inputs.waited_long_enough {
            m.release_sources();
        }
        // Other nodes are waited for only during the first half of the time until a hand-back.
        m.reset_refusals(&ranking, without_node_for.0 < limit.0 / 2);
        let is_first_failure = !std::mem::replace(&mut m.search.unplaceable_reported, true);
        if !is_first_failure && !inputs.should_hand_back() {
            return;
        }
        let mut reason = ranking.reasons();
        if let Some(rejection) = &m.search.last_rejection
            && ranking.candidates.iter().any(|it| it.filter_reason == Some(FilterReason::Refused))
        {
            reason = format!("{reason} ({})", rejection.reason);
        }
        if is_first_failure {
            let decision = Decision { usage, failed_filters, ..self.decision(replica, ranking, None, None) };
            out.push(LeadOutput::Decided(Box::new(decision)));
            out.push(LeadOutput::Note(LeadNote::Unplaceable(replica.clone(), reason.clone())));
        }
        if inputs.should_hand_back() && !self.awaits_lease_free(replica, out) {
            self.report_data_left(replica, out);
            self.hand_back(replica, Some(reason.into()), out);
        }
    }
}
