//! A copy is waited out by the rules under which it was started, not by today's lease or today's policy.

use std::collections::BTreeSet;

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{Held, HeldPhase, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::marks::{Doubt, LongestLease};
use super::{Lead, LeadNote, LeadOutput, Mandate};
use crate::lease::LeaseConfig;
use crate::rules::Rule;

impl Mandate {
    /// Neither the present copy nor the next one must be alone.
    pub(super) fn may_overlap(&self) -> bool {
        self.spec.partition == PartitionPolicy::Autonomous && !self.placed.fenced
    }
}

impl Lead {
    pub(super) fn note_fenced(&mut self, node: NodeId, held: &[Held]) {
        let fenced = held.iter().filter(|copy| copy.spec.partition == PartitionPolicy::Fence);
        if let Some(member) = self.members.get_mut(&node) {
            member.fenced = fenced.map(|copy| copy.brief.token).collect();
        }
    }

    /// The replica is `fence` now, or was when that copy was started.
    pub(super) fn needs_lease(&self, m: &Mandate, token: Token) -> bool {
        m.spec.partition == PartitionPolicy::Fence
            || self.members.values().any(|member| member.fenced.contains(&token))
    }

    /// A node lists that copy as promised and not started: it was placed as `fence`, whatever the policy is now.
    pub(super) fn waits_for_a_lease(&self, replica: &ReplicaId, token: Token) -> bool {
        let mut listed = self.members.values().filter_map(|member| member.held.get(replica));
        listed.any(|brief| {
            (brief.token, brief.phase, brief.run) == (token, HeldPhase::Committed, RunPhase::Waiting)
        })
    }

    /// The longest lease that a node may hold, as the records say; zero if no lead has written it down.
    pub(crate) fn recorded_lease(&self) -> Micros {
        self.longest_lease.duration
    }

    /// This lead's lease, or a predecessor's while that is longer and may be out.
    pub(super) fn lease_in_force(&self) -> LeaseConfig {
        let lease = self.config.lease;
        if Rule::LongestLeaseCounts.holds() { lease.at_least(self.recorded_lease()) } else { lease }
    }

    /// Writes this lead's lease down: a longer one before its first grant, a shorter one when the longer ones have ended.
    pub(super) fn record_lease(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let (known, duration) = (self.longest_lease, self.config.lease.duration);
        if duration > known.duration || (duration < known.duration && now >= self.inherited_leases_end) {
            self.record(LongestLease { version: known.version.saturating_add(1), duration }.record(), out);
        }
    }

    /// Called before `next` becomes a mandate's specification.
    pub(super) fn note_policy(
        &mut self,
        replica: &ReplicaId,
        next: &WorkloadSpec,
        out: &mut Vec<LeadOutput>,
    ) {
        if next.partition == PartitionPolicy::Fence
            && !self.is_fenced(replica)
            && Rule::PolicyOfTheCopyCounts.holds()
        {
            self.record(Doubt::Unleased.raised(replica), out);
        }
    }

    /// Nodes on which a copy may run beside the one that this lead counts as held.
    pub(super) fn may_have_a_copy(&self, replica: &ReplicaId) -> BTreeSet<NodeId> {
        let held = self.mandates.get(replica).and_then(|m| m.stage.placement()).map(|p| p.token);
        let may = self.members.iter().filter(|(node, member)| {
            !self.takeover.has_reported(**node)
                || member.held.get(replica).is_some_and(|brief| Some(brief.token) != held)
                || self.owed.get(node).is_some_and(|debts| debts.contains_key(replica))
        });
        may.map(|(node, _)| *node).collect()
    }

    /// Lets the first copy with a lease be placed once the end of all those without one is proven.
    pub(super) fn settle_unleased(&mut self, out: &mut Vec<LeadOutput>) {
        let waiting = self.mandates.awake().filter(|(_, m)| m.holds.unleased);
        for replica in waiting.map(|(replica, _)| replica.clone()).collect::<Vec<_>>() {
            let nodes = self.may_have_a_copy(&replica);
            let lost = nodes.iter().filter_map(|node| self.members.get(node)).find(|member| member.lost);
            let lost = lost.map(|member| member.name.clone());
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            if m.spec.partition != PartitionPolicy::Fence || (nodes.is_empty() && !m.stage.may_run()) {
                self.record(Doubt::Unleased.settled(&replica), out);
            } else if let Some(node) =
                lost.filter(|_| !std::mem::replace(&mut m.search.told_unplaceable, true))
            {
                out.push(LeadOutput::Note(LeadNote::AwaitsNode(replica, node)));
            }
        }
    }
}
