//! Changes of lease duration and partition policy. A copy is waited out under the rules it was started with,
//! not the current ones.

use std::collections::BTreeSet;

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{HeldPhase, HeldReplica, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{PartitionPolicy, WorkloadSpec};

use super::record::{Hold, LeadRecord};
use super::{Lead, LeadNote, LeadOutput, Mandate};
use crate::rules::Rule;
use crate::rules::lease::LeaseConfig;

impl Mandate {
    /// Returns `true` if the current and the next copy may run at the same time.
    pub(super) fn may_overlap(&self) -> bool {
        self.runs_without_lease() && !self.is_bound_to_its_run() && !self.has_exclusive_source()
    }

    /// Returns `true` if neither the current nor the next copy needs a lease.
    pub(super) fn runs_without_lease(&self) -> bool {
        self.spec.partition == PartitionPolicy::Autonomous && !self.placed.fenced
    }
}

/// The longest lease that a node may hold, as [`LeadRecord::LongestLease`] has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct LongestLease {
    pub(super) version: u64,
    pub(super) duration: Micros,
}

impl Lead {
    pub(super) fn update_fenced_copies(&mut self, node: NodeId, held: &[HeldReplica]) {
        let fenced = held.iter().filter(|copy| copy.spec.partition == PartitionPolicy::Fence);
        if let Some(member) = self.members.get_mut(&node) {
            member.fenced = fenced.map(|copy| copy.brief.token).collect();
        }
    }

    /// Returns `true` if the replica is `fence` now, or was when the copy with `token` was started.
    pub(super) fn needs_lease(&self, m: &Mandate, token: Token) -> bool {
        m.spec.partition == PartitionPolicy::Fence
            || self.members.values().any(|member| member.fenced.contains(&token))
    }

    /// Returns `true` if a node lists the copy as committed but not started. Such a copy was placed as
    /// `fence`, regardless of the current policy.
    pub(super) fn waits_for_a_lease(&self, replica: &ReplicaId, token: Token) -> bool {
        let mut briefs = self.members.values().filter_map(|member| member.held.get(replica));
        briefs.any(|brief| {
            (brief.token, brief.phase, brief.run) == (token, HeldPhase::Committed, RunPhase::Waiting)
        })
    }

    /// The longest lease that a node may hold according to the records; zero if no lead has recorded one.
    pub(crate) fn recorded_lease(&self) -> Micros {
        self.longest_lease.duration
    }

    /// Returns this lead's lease settings, or a predecessor's longer lease while nodes may still hold it.
    pub(crate) fn effective_lease(&self) -> LeaseConfig {
        let lease = self.config.lease;
        // Each `Rule` here is on, except in simulations that show why it is needed.
        if Rule::LongestLeaseCounts.is_enabled() { lease.at_least(self.recorded_lease()) } else { lease }
    }

    /// Journals this lead's lease duration: a longer one before the first grant, a shorter one after all
    /// longer leases have expired.
    pub(super) fn record_lease(&mut self, now: BootTime, out: &mut Vec<LeadOutput>) {
        let (recorded, duration) = (self.longest_lease, self.config.lease.duration);
        if duration > recorded.duration || (duration < recorded.duration && now >= self.inherited_leases_end)
        {
            self.record(
                LeadRecord::LongestLease { version: recorded.version.saturating_add(1), duration },
                out,
            );
        }
    }

    /// Holds back the next copy if `next` changes the policy to `fence`, since an earlier copy may still run
    /// without a lease. This sets `holds.unleased`. Call it before `next` becomes the mandate's
    /// specification.
    pub(super) fn on_policy_change(
        &mut self,
        replica: &ReplicaId,
        next: &WorkloadSpec,
        out: &mut Vec<LeadOutput>,
    ) {
        if next.partition == PartitionPolicy::Fence
            && !self.is_fenced(replica)
            && Rule::PolicyOfTheCopyCounts.is_enabled()
        {
            self.record(LeadRecord::Held { replica: replica.clone(), hold: Hold::Unleased }, out);
        }
    }

    /// Returns the nodes that may run a copy other than the one this lead counts as held.
    pub(super) fn nodes_with_possible_copy(&self, replica: &ReplicaId) -> BTreeSet<NodeId> {
        let held = self.mandates.get(replica).and_then(|m| m.stage.placement()).map(|p| p.token);
        // Such a node has not reported in this term, lists another copy, or has an owed one: a copy that the
        // lead has given up and the node must still close.
        let possible_hosts = self.members.iter().filter(|(node, member)| {
            !self.takeover.has_reported(**node)
                || member.copies_of(replica).any(|brief| Some(brief.token) != held)
                || self.owed.get(node).is_some_and(|owed| owed.contains_key(replica))
        });
        possible_hosts.map(|(node, _)| *node).collect()
    }

    /// Allows the first `fence` copy to be placed once all copies without a lease are proven to have ended.
    pub(super) fn settle_unleased(&mut self, out: &mut Vec<LeadOutput>) {
        let waiting = self.mandates.awake().filter(|(_, m)| m.holds.unleased);
        for replica in waiting.map(|(replica, _)| replica.clone()).collect::<Vec<_>>() {
            let nodes = self.nodes_with_possible_copy(&replica);
            let lost_member =
                nodes.iter().filter_map(|node| self.members.get(node)).find(|member| member.lost);
            let lost_name = lost_member.map(|member| member.name.clone());
            let Some(m) = self.mandates.get_mut(&replica) else { continue };
            // The hold ends if the policy is no longer `fence`, or if no earlier copy can be running. If a
            // lost node prevents that, report it once.
            if m.spec.partition != PartitionPolicy::Fence || (nodes.is_empty() && !m.stage.may_run()) {
                self.record(LeadRecord::Released { replica, hold: Hold::Unleased }, out);
            } else if let Some(node) =
                lost_name.filter(|_| !std::mem::replace(&mut m.search.unplaceable_reported, true))
            {
                out.push(LeadOutput::Note(LeadNote::AwaitsNode(replica, node)));
            }
        }
    }
}
