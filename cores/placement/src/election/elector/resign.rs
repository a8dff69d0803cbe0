//! The hand-over of the lead from a node that is about to leave, or whose agent stops (Ongaro 2014, §3.10).
//!
//! The lead ends its term first, and then tells its voters. Their votes bind no longer, so the successor is
//! elected within a few round trips, long before any node's lease ends.

use codeco_protocol::extension::Extension;
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::{ControlMessage, Resigned};
use codeco_protocol::units::{BootTime, Micros};

use super::rest::VoterRest;
use super::{Elector, ElectorNote, ElectorOutput, RaftRole, vote_lease};

/// A member that is elected again after a hand-over stays the lead for this many failover times since then.
const PAUSE_FAILOVERS: u64 = 10;

/// The reason for which a lead hands over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandOverCause {
    /// Its node is cordoned or gone.
    NodeLeaves,
    /// Its process ends, as at an upgrade.
    AgentStops,
}

impl Elector {
    /// Gives up any candidacy, and makes a lead look for a successor.
    pub(super) fn prepare_to_stop(&mut self, now: BootTime) {
        self.is_stopping = true;
        if matches!(self.role, RaftRole::PreCandidate(_)) {
            self.withdraw(now);
        }
        self.review_electorate(now);
    }

    /// Stands in for a restart of the process.
    #[cfg(test)]
    pub(crate) fn forget_stop(&mut self) {
        self.is_stopping = false;
    }

    /// Hands the lead over if a successor has all records and no output waits. Returns `true` if it did.
    pub(super) fn resign_if_due(&mut self, now: BootTime, out: &mut Vec<ElectorOutput>) -> bool {
        let RaftRole::Leader(leadership) = &self.role else { return false };
        let last = leadership.quorum.last();
        let mut successors = leadership.successors.iter().copied().filter(|voter| {
            leadership.quorum.stored_by(*voter) == Some(last.sequence)
                && leadership.quorum.granted_until(*voter) > now
        });
        let Some(successor) = successors.next() else { return false };
        if leadership.holds_back() || !leadership.may_act(now) {
            return false;
        }
        let followers: Vec<MemberId> = leadership.followers.keys().copied().collect();
        self.end_term(now);
        // Voters of an earlier release elect the next lead only once their votes have expired.
        self.not_before = now + Micros(vote_lease(&self.config, &self.lead).wait_out().0.saturating_mul(2));
        self.next_resignation =
            now + Micros(self.config.lead.pace().duration.0.saturating_mul(PAUSE_FAILOVERS));
        let cause = if self.is_stopping { HandOverCause::AgentStops } else { HandOverCause::NodeLeaves };
        out.push(ElectorOutput::Note(ElectorNote::HandedOver(last.term, successor, cause)));
        let message = ControlMessage::Extension(Extension::of(&Resigned::new(last.term, successor.member)));
        out.extend(followers.into_iter().map(|to| ElectorOutput::Send { to, message: message.clone() }));
        true
    }

    /// Handles a lead's word that its term is over.
    pub(super) fn handle_resigned(
        &mut self,
        now: BootTime,
        from: MemberId,
        resigned: &Resigned,
        out: &mut Vec<ElectorOutput>,
    ) {
        let Some((term, successor)) = resigned.read(from) else { return };
        if !matches!(self.role, RaftRole::Follower) || !self.voter_state.on_resigned(now, term) {
            return;
        }
        self.rest = VoterRest::default();
        // The others leave the first turn to the successor.
        self.not_before = now + self.lease().duration;
        if successor == self.me().member && self.election_deadline().is_some() {
            self.start_pre_vote(now, out);
        }
    }
}
