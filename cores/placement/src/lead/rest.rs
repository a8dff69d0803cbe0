//! Resting nodes, as their lead sees them.
//!
//! A node whose copies need no lease gets a grant of zero duration, and then reports seldom. The failure
//! detector vouches for it meanwhile. Once that ends, the lead calls the node with `Fence`, and waits it out
//! unless it answers. So a false suspicion costs one report.

use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::{ControlMessage, HeldBrief, HeldPhase, NodeFacts, RunPhase};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::PartitionPolicy;

use super::{Lead, LeadOutput, Mandate, Member};
use crate::ledger::same_but_for_measurements;
use crate::presence::{Presence, Seen};
use crate::rules::attempt::Stage;
use crate::rules::lease::LeaseConfig;

/// The time for which a member has been silent when the failure detector first suspects it. A lease shorter
/// than this finds a death sooner than the detector, so under such a lease no node rests.
pub(super) const DETECTION: Micros = Micros::from_millis(1_700);
/// A new lead stays awake this long, until its first reminders to homes have left.
const AWAKE_AFTER_ELECTION: Micros = Micros::from_secs(4);

/// The lead's side of one node's rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum NodeRest {
    /// It asks for leases, or is lost.
    #[default]
    Awake,
    /// The failure detector vouches for it while it is alive in `life`.
    Resting {
        life: u64,
        /// The life that its reports name, which also ends when only its ledger restarts.
        ledger_life: u64,
    },
    /// It rested, and must answer.
    Called {
        /// The brake counts it as missing from this time.
        missing_at: BootTime,
        /// It is not lost before this time.
        lost_at: BootTime,
        next_call: BootTime,
    },
}

impl Member {
    /// Returns `true` if the node needs no lease, and the failure detector vouches for it.
    #[must_use]
    pub fn is_resting(&self) -> bool {
        matches!(self.rest, NodeRest::Resting { .. })
    }

    /// Returns the time from which the node may be declared waited out; `None` while it rests.
    pub(super) fn lost_at(&self, lease: &LeaseConfig) -> Option<BootTime> {
        let waited_out = self.lease.waited_out_at(lease);
        match self.rest {
            NodeRest::Awake => Some(waited_out),
            NodeRest::Resting { .. } => None,
            NodeRest::Called { lost_at, .. } => Some(waited_out.max(lost_at)),
        }
    }
}

impl LeadOutput {
    /// Returns `true` for an allowance to rest. It promises nothing, so it needs no majority behind it.
    pub(crate) fn allows_rest(&self) -> bool {
        let Self::Send { message, .. } = self else { return false };
        matches!(message, ControlMessage::LeaseGrant { duration: Micros(0), revoke, .. } if revoke.is_empty())
    }
}

impl Lead {
    pub(crate) fn set_presence(&mut self, presence: Presence) {
        let is_silent = |node: &&NodeId| presence.of(**node) == Some(Seen::Silent);
        let silent: Vec<&NodeId> = self.members.keys().filter(is_silent).collect();
        // Their homes must hear of the copies that stay on such a node until its lease has ended.
        if silent.iter().any(|node| self.presence.of(**node) != Some(Seen::Silent)) {
            self.mandates
                .wake_matching(|m| m.stage.placement().is_some_and(|copy| silent.contains(&&copy.node)));
        }
        self.presence = presence;
    }

    /// Returns `true` if a lease request tells nothing new about the node itself. A node leaves out its facts
    /// only after a grant, so one that begins to rest has been admitted.
    pub(super) fn is_routine(&self, node: NodeId, facts: Option<&NodeFacts>, life: u64) -> bool {
        let Some(facts) = facts else { return true };
        self.members.get(&node).is_some_and(|member| {
            matches!(member.rest, NodeRest::Resting { ledger_life, .. } if ledger_life == life)
                && member.facts.as_ref().is_some_and(|known| same_but_for_measurements(known, facts))
        })
    }

    /// Returns the node's state of rest, if nothing on it needs a lease or is about to.
    pub(super) fn rest_for(&self, node: NodeId, ledger_life: u64) -> Option<NodeRest> {
        let (life, member) = (self.presence.life_of(node)?, self.members.get(&node)?);
        let needs_no_lease = |brief: &HeldBrief| {
            brief.phase == HeldPhase::Committed
                && matches!(brief.run, RunPhase::Ready | RunPhase::Finished)
                && !member.fenced.contains(&brief.token)
                && self.mandates.get(&brief.replica).is_some_and(|m| {
                    m.runs_without_lease() && matches!(m.stage, Stage::Held(p) if p.token == brief.token)
                })
        };
        let is_under_way = |m: &Mandate| {
            m.stage.placement().is_some_and(|p| p.node == node)
                && (!matches!(m.stage, Stage::Held(_)) || m.spec.partition == PartitionPolicy::Fence)
        };
        let may_rest = self.ready
            && self.config.pace().duration >= DETECTION
            && !member.lost
            && member.held.values().all(needs_no_lease)
            && !self.mandates.awake().any(|(_, m)| is_under_way(m));
        may_rest.then_some(NodeRest::Resting { life, ledger_life })
    }

    /// Calls the resting nodes for which the failure detector has stopped vouching, until they answer.
    ///
    /// The detector finds many deaths one after the other, but the brake must know of all before the first
    /// node is lost. So when one node falls silent, all are called.
    pub(super) fn call_resting_nodes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let pace = self.config.pace();
        let wait_out = pace.wait_out();
        // A suspect has served part of its wait already. A third remains for it to answer.
        let suspect_wait = Micros(wait_out.0.saturating_sub(DETECTION.0).max(wait_out.0 / 3));
        let presence = &self.presence;
        let silence = |member: &Member| now.since(member.lease.last_answer());
        let is_silent = |node: NodeId, member: &Member| {
            presence.of(node) == Some(Seen::Silent) || silence(member) >= presence.silence_max()
        };
        let calls_all = self.members.iter().any(|(node, m)| m.is_resting() && is_silent(*node, m));
        let mut due = Vec::new();
        for (node, member) in &mut self.members {
            // An agent that stops in order usually returns, and its copies run on meanwhile.
            let has_left = presence.of(*node) == Some(Seen::Left);
            let has_just_left = !std::mem::replace(&mut member.has_left, has_left) && has_left;
            if has_just_left && !member.lost && self.config.restart_grace > wait_out {
                let lost_at = now + self.config.restart_grace;
                member.rest = NodeRest::Called { missing_at: lost_at, lost_at, next_call: now };
            }
            if let NodeRest::Resting { life, .. } = member.rest
                && (presence.life_of(*node) != Some(life)
                    || is_silent(*node, member)
                    || (calls_all && silence(member) >= self.config.resend))
            {
                let wait = if presence.of(*node) == Some(Seen::Silent) { suspect_wait } else { wait_out };
                let missing_at = now + Micros(suspect_wait.0 / 2);
                member.rest = NodeRest::Called { missing_at, lost_at: now + wait, next_call: now };
            }
            if self.config.fails_over_early() {
                member.call_if_late(now, &pace);
            }
            if let NodeRest::Called { next_call, .. } = &mut member.rest
                && *next_call <= now
            {
                *next_call = now + self.config.resend;
                due.push(*node);
            }
        }
        for node in due {
            self.send(node, ControlMessage::Fence { term: self.term }, out);
        }
    }

    /// Returns `true` if no node needs a lease and nothing is under way, so that no timer is near.
    pub(crate) fn is_calm(&self, now: BootTime) -> bool {
        let is_finished_for_good = |m: &Mandate| {
            m.stage == Stage::Idle
                && m.has_ended()
                && m.spec.schedule().is_none()
                && m.spec.lost_after.is_none()
                && !m.recalled
        };
        self.is_leader
            && self.ready
            && self.presence.life_of(self.config.id).is_some()
            && now >= self.leading_since + AWAKE_AFTER_ELECTION
            && !self.brake.is_engaged()
            && self.transfers.is_idle()
            && self.outgrown.is_settled()
            && !self.members.values().any(|member| member.in_place.has_timer())
            && self.members.values().all(|m| m.is_waited_out() || (m.is_resting() && m.reported.is_some()))
            && self.mandates.awake().all(|(_, m)| is_finished_for_good(m))
    }
}
