//! Handling of a replica for which no node is found: it is retried, or its mandate is handed back.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::Obstacle;
use codeco_protocol::units::BootTime;

use super::placing::RETRY;
use super::{Cause, Lead, LeadNote, LeadOutput, Mandate};
use crate::score::{Candidate, Ranking};

/// The inputs to the choice between retrying and handing back.
#[derive(Debug, Clone, Copy)]
struct Situation {
    cause: Cause,
    /// True if a copy of this specification has been reported to the home.
    accepted: bool,
    /// True if the home has offered the replica recently. A silent home could not give it to another cluster
    /// either.
    wanted: bool,
    /// True if a copy without a lease may still come back.
    leaves_copies: bool,
    /// True if the replica has had no node for `hand_back_after`.
    waited: bool,
}

impl Situation {
    /// Returns `true` if the mandate should be handed back. The first matching arm decides.
    fn goes_back(self) -> bool {
        match self {
            Self { cause: Cause::New, accepted: false, .. } => true,
            Self { wanted: false, .. } | Self { leaves_copies: true, .. } => false,
            Self { cause: Cause::GaveWay, .. } => true,
            Self { waited, .. } => waited,
        }
    }
}

impl Mandate {
    /// Allows nodes that refused the replica to be asked again. While `patient`, a node that has just
    /// rejected it stays excluded if other nodes only lack room, since they may have room soon.
    fn forgive(&mut self, ranking: &Ranking, patient: bool) {
        let search = &mut self.search;
        let rejected_by = search.last.map(|p| p.node).filter(|_| search.rejections == 1);
        let is_full = |c: &Candidate| {
            Some(c.id) != rejected_by && matches!(c.obstacle, Some(Obstacle::Short(_) | Obstacle::Refused))
        };
        let waits = patient && ranking.candidates.iter().any(is_full);
        search.refused.retain(|node| waits && Some(*node) == rejected_by);
        if search.cause == Cause::Silent {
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
        let (leaves_copies, limit) = (self.leaves_autonomous_copies(replica), self.config.hand_back_after);
        let Some(m) = self.mandates.get_mut(replica) else { return };
        m.search.next_try = now + RETRY;
        let idle = now.since(*m.search.idle_since.get_or_insert(now));
        let situation = Situation {
            cause: m.search.cause,
            accepted: m.talk.accepted,
            wanted: now.since(m.talk.wanted_at) < limit,
            leaves_copies,
            waited: idle >= limit,
        };
        m.forgive(&ranking, idle.0 < limit.0 / 2);
        let is_news = !std::mem::replace(&mut m.search.told_unplaceable, true);
        if !is_news && !situation.goes_back() {
            return;
        }
        let reason = ranking.reasons();
        if is_news {
            out.push(LeadOutput::Decided(Box::new(self.decision(replica, ranking, None, None))));
            out.push(LeadOutput::Note(LeadNote::Unplaceable(replica.clone(), reason.clone())));
        }
        if situation.goes_back() {
            self.hand_back(replica, Some(reason), out);
        }
    }
}
