//! `fence` copies that run without a lease, because their replicas can start on no other node.
//!
//! A lease would stop such a copy whenever its agent or leader is away, although nothing could take its place. The price
//! is that no wait ends it: see [`crate::rules::lease_free`].

use codeco_protocol::api::DataPolicy;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::lease_free::LeaseFreeCopy;
use codeco_protocol::resources::PODS;
use codeco_protocol::token::Token;
use codeco_protocol::workload::PartitionPolicy;

use super::{Lead, LeadNote, LeadOutput, Mandate};
use crate::rules::Rule;
use crate::rules::attempt::Placement;
use crate::rules::lease_free::{Evidence, has_ended};

impl Mandate {
    /// Returns `true` if the replica can start only on `node`. One with `each: node` can also start on another machine
    /// of the same name.
    pub(super) fn is_bound_to(&self, node: NodeId) -> bool {
        self.data.on_one_node().is_some_and(|data| data.policy == DataPolicy::Stay)
            && self.data_node().is_some_and(|data| data.id == node)
    }

    /// Returns `true` if nothing but an order may stop a copy on `node`.
    fn may_run_lease_free(&self, node: NodeId) -> bool {
        // Silence ends a copy with `lostAfter`, and frees an exclusive source for another replica. A job or a scaled
        // replica that restarted by itself could run after its turn.
        let follows_others = self.spec.lost_after.is_some()
            || self.has_exclusive_source()
            || self.spec.is_job()
            || self.range.is_some();
        self.spec.partition == PartitionPolicy::Fence && self.is_bound_to(node) && !follows_others
    }

    pub(super) fn is_lease_free(&self, token: Token) -> bool {
        self.lease_free.is_some_and(|copy| copy.token == token)
    }

    /// Returns the lease-free copy if it may still run although it is not the open attempt.
    pub(super) fn unsettled_copy(&self) -> Option<LeaseFreeCopy> {
        let is_open =
            |copy: &LeaseFreeCopy| self.stage.placement().is_some_and(|open| open.token == copy.token);
        self.lease_free.filter(|copy| !is_open(copy) && Rule::LeaseFreeCopyIsNotWaitedOut.is_enabled())
    }
}

impl Lead {
    /// Returns the replicas, as `NAMESPACE/APP/SERVICE-INDEX`, that may run on `node` without a lease.
    #[must_use]
    pub fn lease_free_replicas_on(&self, node: NodeId) -> Vec<String> {
        let on_node = self.mandates().filter(|(_, m)| m.lease_free.is_some_and(|copy| copy.node == node));
        on_node
            .map(|(id, m)| format!("{}/{}/{}-{}", m.spec.namespace, m.spec.app, id.service, id.index))
            .collect()
    }

    /// Journals the copy of an attempt as lease-free, if it may be. Call it before the first Commit.
    pub(super) fn free_from_lease(
        &mut self,
        replica: &ReplicaId,
        attempt: Placement,
        out: &mut Vec<LeadOutput>,
    ) {
        let facts = self.members.get(&attempt.node).and_then(|member| member.facts.as_ref());
        // Only a kubelet limits the number of pods. Its volumes may be shared, and its guard knows no such copies.
        let is_linux = facts.is_some_and(|facts| !facts.capacity.extended.contains_key(PODS));
        if is_linux && self.mandates.get(replica).is_some_and(|m| m.may_run_lease_free(attempt.node)) {
            self.record_lease_free(
                replica,
                Some(LeaseFreeCopy { node: attempt.node, token: attempt.token }),
                out,
            );
        }
    }

    pub(super) fn record_lease_free(
        &mut self,
        replica: &ReplicaId,
        copy: Option<LeaseFreeCopy>,
        out: &mut Vec<LeadOutput>,
    ) {
        let Some(m) = self.mandates.get_mut(replica).filter(|m| m.lease_free != copy) else { return };
        m.lease_free = copy;
        let record = m.record(replica);
        self.record(record, out);
    }

    /// Journals the end of the lease-free copies that are proven to have ended.
    pub(super) fn settle_lease_free(&mut self, out: &mut Vec<LeadOutput>) {
        let settled = self.mandates.awake().filter(|(replica, m)| self.has_lease_free_ended(replica, m));
        let settled: Vec<ReplicaId> = settled.map(|(replica, _)| replica.clone()).collect();
        for replica in settled {
            self.record_lease_free(&replica, None, out);
        }
    }

    fn has_lease_free_ended(&self, replica: &ReplicaId, m: &Mandate) -> bool {
        m.lease_free.is_some_and(|copy| has_ended(copy, m.stage, self.evidence_of(replica, copy)))
    }

    fn evidence_of(&self, replica: &ReplicaId, copy: LeaseFreeCopy) -> Evidence {
        match self.members.get(&copy.node) {
            None => Evidence::Forgotten,
            Some(member) if member.reported.is_none() => Evidence::Unreported,
            Some(member) if member.copy(replica, copy.token).is_some() => Evidence::Listed,
            Some(_) if self.is_owed(copy.node, replica, copy.token) => Evidence::Owed,
            Some(_) => Evidence::Absent,
        }
    }

    /// Returns `true` if a lease-free copy keeps the replica from another node or cluster, and reports that once.
    pub(super) fn awaits_lease_free(&mut self, replica: &ReplicaId, out: &mut Vec<LeadOutput>) -> bool {
        if self.mandates.get(replica).is_some_and(|m| self.has_lease_free_ended(replica, m)) {
            self.record_lease_free(replica, None, out);
        }
        let Some(m) = self.mandates.get_mut(replica) else { return false };
        let Some(copy) = m.unsettled_copy() else { return false };
        if let Some(member) = self.members.get(&copy.node).filter(|member| member.lost)
            && !std::mem::replace(&mut m.search.is_node_awaited, true)
        {
            out.push(LeadOutput::Note(LeadNote::AwaitsNode(replica.clone(), member.name.clone())));
        }
        true
    }
}
