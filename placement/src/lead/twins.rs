//! A node that does not know a copy proves nothing about it: the node may be a clone, made before the copy was placed or
//! without the journal, whose original still runs it. So a `fence` replica whose end no node has seen is placed again, or
//! handed back, only when the original's lease is over.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::ClosedReason;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::Lead;
use crate::attempt::Stage;
use crate::rules::Rule;

impl Lead {
    /// A new lead waits for every `fence` replica, until a node reports its copy.
    pub(super) fn wait_out_unreported(&mut self) {
        self.mandates.each_awake(|_, m| {
            if m.stage == Stage::Idle
                && m.spec.partition == PartitionPolicy::Fence
                && Rule::UnseenEndIsWaitedOut.holds()
            {
                m.holds.twin_until = self.inherited_leases_end;
            }
        });
    }

    /// A node calls `token` closed: the wait begins, unless the node has seen the end.
    pub(super) fn weigh_end(
        &mut self,
        node: NodeId,
        replica: &ReplicaId,
        token: Token,
        reason: &ClosedReason,
    ) {
        let open = self.mandates.get(replica).and_then(|m| m.stage.placement());
        let is_seen = matches!(reason, ClosedReason::Stopped | ClosedReason::Rejected(_));
        if !is_seen && open.is_some_and(|p| (p.node, p.token) == (node, token)) {
            self.wait_out_twin(replica);
        }
    }

    /// The node of the open attempt does not know it.
    pub(super) fn wait_out_twin(&mut self, replica: &ReplicaId) {
        if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.placed.fenced && m.stage.may_run())
            && let Some(member) = m.stage.placement().and_then(|p| self.members.get(&p.node))
            && Rule::UnseenEndIsWaitedOut.holds()
        {
            let lease_ends = member.lease.waited_out_at(&self.config.lease).max(self.inherited_leases_end);
            m.holds.twin_until = m.holds.twin_until.max(lease_ends);
        }
    }

    /// A home offers a mandate for the first time since a cold start. The whole site may be a clone, whose original grants
    /// its own leases: it stops that only now, when the home's side refuses it.
    pub(super) fn wait_out_original_site(&mut self, now: BootTime, replica: &ReplicaId) {
        let lease_ends = now + self.lease_in_force().wait_out();
        if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.holds.unconfirmed) {
            m.holds.twin_until = m.holds.twin_until.max(lease_ends);
        }
    }

    /// An operator says that nothing of `node` runs. Copies that no node has reported are taken to have been there.
    pub(super) fn forget_twins(&mut self, node: NodeId) {
        self.mandates.each_awake(|_, m| {
            if m.search.last.is_none_or(|p| p.node == node) {
                m.holds.twin_until = BootTime(0);
            }
        });
    }
}
