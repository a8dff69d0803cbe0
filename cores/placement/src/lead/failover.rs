//! Failover ahead of the lease, for the copies that need none.
//!
//! A long lease lets `fence` copies outlast an update of their agent. If the failover time is shorter, a silent
//! node is given up in two steps. It is *lost* after that time, and its other copies are placed again. It is
//! *waited out* once its lease has ended, and only then are its `fence` copies given up.
//!
//! A new lead does not know the copies of a silent node, and one of an `autonomous` replica may have been
//! started as `fence`. So leads journal the mandates for which that is ruled out, and only those are placed
//! before the takeover is complete.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::units::{BootTime, Micros};

use super::rest::{DETECTION, NodeRest};
use super::{Lead, LeadConfig, LeadNote, LeadOutput, Mandate, Member};
use crate::presence::Seen;
use crate::rules::attempt::Stage;
use crate::rules::lease::LeaseConfig;

impl LeadConfig {
    /// Returns the settings that stand in for the lease in all timers on which no `fence` copy relies.
    pub(crate) fn pace(&self) -> LeaseConfig {
        self.lease.at_most(self.failover)
    }

    /// Returns `true` if a node is lost before its lease has ended.
    pub(crate) fn fails_over_early(&self) -> bool {
        self.pace().duration < self.lease.duration
    }
}

impl Member {
    /// Returns `true` if the node is lost and its lease has certainly ended.
    #[must_use]
    pub fn is_waited_out(&self) -> bool {
        self.lost && !self.may_hold_lease
    }

    /// Returns `true` if an operator may switch the node off. `kubectl drain` leaves no other mark than a cordon.
    pub(super) fn is_in_maintenance(&self) -> bool {
        self.facts.as_ref().is_some_and(NodeFacts::is_leaving)
    }

    /// Marks the node as lost, from `now`.
    pub(super) fn lose(&mut self, now: BootTime, resend: Micros) {
        self.lost = true;
        self.is_in_outage = !self.has_left && !self.is_in_maintenance();
        self.rest = NodeRest::Awake;
        self.lost_since = Some(now);
        self.next_fence = now + resend;
    }

    /// Calls the node if it is late with its request for a lease. It may have another failover time or
    /// release, and so ask more seldom than this lead expects.
    pub(super) fn call_if_late(&mut self, now: BootTime, pace: &LeaseConfig) {
        let patience = Micros(pace.duration.0 / 2);
        let is_expected = self.rest == NodeRest::Awake && !self.lost && self.reported.is_some();
        if is_expected && now.since(self.last_contact()) >= patience {
            let lost_at = now + Micros(pace.wait_out().0 - patience.0);
            self.rest = NodeRest::Called { missing_at: now, lost_at, next_call: now };
        }
    }
}

impl Lead {
    /// Marks as lost the members that have been silent for the failover time, and frees their replicas that
    /// need no lease.
    pub(super) fn lose_silent_nodes(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        if !self.config.fails_over_early() {
            return;
        }
        let silent = self.members.iter().filter(|(node, member)| self.is_overdue(now, **node, member));
        for node in silent.map(|(node, _)| *node).collect::<Vec<_>>() {
            let Some(member) = self.members.get_mut(&node) else { continue };
            member.lose(now, self.config.resend);
            member.may_hold_lease = true;
            out.push(LeadOutput::Note(LeadNote::NodeSilent(member.name.clone())));
            // Their homes must hear of the copies that stay for now.
            self.mandates.wake_matching(|m| m.stage.placement().is_some_and(|copy| copy.node == node));
            self.note_lost_predecessors(node);
            self.abandon_copies_on(now, node, out);
        }
    }

    fn is_overdue(&self, now: BootTime, node: NodeId, member: &Member) -> bool {
        let wait_out = self.config.pace().wait_out();
        // A suspect had been silent for a while when this term began. Half of the wait remains in any case,
        // which is when the brake counts the other silent nodes.
        let was_suspect = !self.takeover.has_reported(node) && self.presence.of(node) == Some(Seen::Silent);
        let served = if was_suspect { DETECTION.0.min(wait_out.0 / 2) } else { 0 };
        let is_excused = match member.rest {
            NodeRest::Awake => false,
            NodeRest::Resting { .. } => true,
            NodeRest::Called { lost_at, .. } => now < lost_at,
        };
        !member.lost && !is_excused && now.since(member.last_contact()).0 >= wait_out.0 - served
    }

    /// Returns `true` if the takeover waits only for the leases of lost nodes.
    pub(super) fn awaits_only_leases(&self) -> bool {
        self.takeover.silent().all(|node| self.members.get(&node).is_none_or(|member| member.lost))
    }

    /// Returns `true` if a copy that may be on an unreported node is no obstacle to the next.
    pub(super) fn may_place(&self, m: &Mandate) -> bool {
        self.ready || (m.is_unfenced && m.runs_without_lease() && !m.recalled)
    }

    /// Wakes the mandates that came to rest during the takeover, for [`Self::journal_unfenced`].
    pub(super) fn wake_unmarked(&mut self) {
        if self.config.fails_over_early() {
            self.mandates.wake_matching(Mandate::is_newly_unfenced);
        }
    }

    /// Journals the mandates that have no `fence` copy. Call it only after the takeover.
    pub(super) fn journal_unfenced(&mut self, out: &mut Vec<LeadOutput>) {
        if !self.config.fails_over_early() {
            return;
        }
        let due = self.mandates.awake().filter(|(_, m)| m.is_newly_unfenced());
        for replica in due.map(|(replica, _)| replica.clone()).collect::<Vec<ReplicaId>>() {
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            m.is_unfenced = true;
            let record = m.record(&replica);
            self.record(record, out);
        }
    }
}

impl Mandate {
    /// Returns `true` if the records do not say yet that a copy without a lease is held. Such a copy starts
    /// only once every earlier `fence` copy has ended.
    fn is_newly_unfenced(&self) -> bool {
        !self.is_unfenced && self.runs_without_lease() && matches!(self.stage, Stage::Held(_))
    }
}
