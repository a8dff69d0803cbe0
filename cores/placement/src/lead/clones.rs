//! Protection against cloned nodes.
//!
//! A node that does not know a copy does not prove that the copy has ended. The node may be a clone of
//! another machine, the original, made before the copy was placed or without the journal. The original may
//! still run the copy. So if no node has observed the end of a `fence` copy, the replica is placed again, or
//! handed back to its home, only after the original's lease has expired.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::ClosedReason;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;
use codeco_protocol::workload::PartitionPolicy;

use super::Lead;
use super::state::PlacementHolds;
use crate::rules::Rule;
use crate::rules::attempt::Stage;

impl PlacementHolds {
    fn wait_for_clone(&mut self, until: BootTime) {
        (self.clone_wait_until, self.unobserved) = (self.clone_wait_until.max(until), None);
    }
}

impl Lead {
    /// Makes a new lead wait out earlier leases for every `fence` replica, unless a node reports its copy.
    /// Each `Rule` here is on, except in simulations that show why it is needed.
    pub(super) fn wait_out_unreported(&mut self) {
        self.mandates.for_each_awake(|_, m| {
            if m.stage == Stage::Idle
                && m.spec.partition == PartitionPolicy::Fence
                && Rule::UnseenEndIsWaitedOut.is_enabled()
            {
                (m.holds.clone_wait_until, m.holds.unobserved) = (self.inherited_leases_end, None);
            }
        });
    }

    /// Handles a node's answer that `token` is closed. Starts the wait unless the node observed the copy's
    /// end. The answer to a repeated order can overtake the one that says so, which then ends the wait.
    pub(super) fn wait_out_unobserved_end(
        &mut self,
        node: NodeId,
        replica: &ReplicaId,
        token: Token,
        reason: &ClosedReason,
    ) {
        let open_attempt = self.mandates.get(replica).and_then(|m| m.stage.placement());
        let end_was_observed = matches!(reason, ClosedReason::Stopped | ClosedReason::Rejected(_));
        if !end_was_observed && open_attempt.is_some_and(|p| (p.node, p.token) == (node, token)) {
            let before = self.mandates.get(replica).map(|m| m.holds.clone_wait_until);
            self.wait_out_original_node(replica);
            if let Some((m, before)) = self.mandates.get_mut(replica).zip(before) {
                m.holds.unobserved = Some((token, before));
            }
        } else if *reason == ClosedReason::Stopped
            && let Some(m) = self.mandates.get_mut(replica)
            && m.search.last.is_some_and(|p| (p.node, p.token) == (node, token))
            && let Some((_, before)) = m.holds.unobserved.take_if(|(unobserved, _)| *unobserved == token)
        {
            m.holds.clone_wait_until = m.holds.clone_wait_until.min(before);
        }
    }

    /// Starts the wait for a possible original, because the node on which the replica is currently placed
    /// does not know the copy.
    pub(super) fn wait_out_original_node(&mut self, replica: &ReplicaId) {
        if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.placed.fenced && m.stage.may_run())
            && let Some(member) = m.stage.placement().and_then(|p| self.members.get(&p.node))
            && Rule::UnseenEndIsWaitedOut.is_enabled()
        {
            let lease_ends = member.lease.waited_out_at(&self.config.lease).max(self.inherited_leases_end);
            m.holds.wait_for_clone(lease_ends);
        }
    }

    /// Starts the wait when a home first offers a mandate after a cold start, in which the whole cluster may
    /// have been off. The whole site may be a clone, and the original site grants its own leases. It stops
    /// granting them only now, when the home's side starts to refuse it.
    pub(super) fn wait_out_original_site(&mut self, now: BootTime, replica: &ReplicaId) {
        let lease_ends = now + self.effective_lease().wait_out();
        if let Some(m) = self.mandates.get_mut(replica).filter(|m| m.holds.unconfirmed) {
            m.holds.wait_for_clone(lease_ends);
        }
    }

    /// Ends the waits for `node` after an operator has declared that it runs nothing. Copies that no node has
    /// reported are assumed to have been there.
    pub(super) fn cancel_clone_waits(&mut self, node: NodeId) {
        self.mandates.for_each_awake(|_, m| {
            if m.search.last.is_none_or(|p| p.node == node) {
                m.holds.clone_wait_until = BootTime(0);
            }
        });
    }
}
