//! Handling of a replica for which no node is found: it is retried, or its mandate is handed back.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::units::BootTime;

use super::placing::RETRY;
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate};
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
    /// True if a copy without a lease may still come back.
    has_owed_copy: bool,
    /// True if the replica has had no node for `hand_back_after`.
    waited: bool,
}

impl HandBackInputs {
    /// Returns `true` if the mandate should be handed back. The first matching arm decides.
    fn should_hand_back(self) -> bool {
        match self {
            Self { cause: Cause::New, accepted: false, .. } => true,
            Self { offered_recently: false, .. } | Self { has_owed_copy: true, .. } => false,
            Self { cause: Cause::Preempted, .. } => true,
            Self { waited, .. } => waited,
        }
    }
}

impl Mandate {
    /// Allows nodes that refused the replica to be asked again. While `patient`, a node that has just
    /// rejected it stays excluded if other nodes only lack room, since they may have room soon.
    fn reset_refusals(&mut self, ranking: &Ranking, patient: bool) {
        let search = &mut self.search;
        let rejected_by = search.last.map(|p| p.node).filter(|_| search.rejections == 1);
        let is_full = |c: &Candidate| {
            Some(c.id) != rejected_by
                && matches!(c.filter_reason, Some(FilterReason::Insufficient(_) | FilterReason::Refused))
        };
        let waits = patient && ranking.candidates.iter().any(is_full);
        search.refused.retain(|node| waits && Some(*node) == rejected_by);
        if search.cause == Cause::ReserveTimedOut {
            // A timeout is not a refusal, so the replica gets one more round before it is handed back.
            search.cause = Cause::New;
        }
    }
}

impl Lead {
    pub(super) fn cannot_place(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        ranking: Ranking,
        out: &mut Vec<LeadOutput>,
    ) {
        if self.keep_outgoing(now, replica, out) {
            return;
        }
        let (leaves_copies, limit) = (self.has_owed_autonomous_copy(replica), self.config.hand_back_after);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.search.next_try = now + RETRY;
        let idle = now.since(*m.search.idle_since.get_or_insert(now));
        let situation = HandBackInputs {
            cause: m.search.cause,
            accepted: m.reporting.accepted,
            offered_recently: now.since(m.reporting.offered_at) < limit,
            has_owed_copy: leaves_copies,
            waited: idle >= limit,
        };
        m.reset_refusals(&ranking, idle.0 < limit.0 / 2);
        let is_news = !std::mem::replace(&mut m.search.unplaceable_reported, true);
        if !is_news && !situation.should_hand_back() {
            return;
        }
        let reason = ranking.reasons();
        if is_news {
            out.push(LeadOutput::Decided(Box::new(self.decision(replica, ranking, None, None))));
            out.push(LeadOutput::Note(LeadNote::Unplaceable(replica.clone(), reason.clone())));
        }
        if situation.should_hand_back() {
            self.hand_back(replica, Some(reason), out);
        }
    }
}
