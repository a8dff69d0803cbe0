//! Permanent removal of a node at an operator's request.

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::units::{BootTime, Micros};

use super::{Cause, Lead, LeadNote, LeadOutput, LeadRecord};

/// The reason a node cannot be removed. The state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForgetError {
    /// The node is the lead itself.
    #[error("it is the cluster's leader, and cannot remove itself")]
    Itself,
    /// This lead may not decide now.
    #[error("this leader is not in charge now")]
    NotLeading,
    /// The node still requests leases.
    #[error("it still answers: it asked for a lease {0} ago; stop its agent first")]
    StillAlive(Micros),
    /// The node's copies may still be running.
    #[error("its copies may still run: its lease has not been waited out")]
    NotWaitedOut,
}

impl Lead {
    /// Removes `node` permanently. A node that still answers is refused. So is one whose lease has not been
    /// waited out, unless `forced`, by which the operator asserts that none of its copies runs. The call is
    /// idempotent.
    ///
    /// # Errors
    /// [`ForgetError`].
    pub fn forget(
        &mut self,
        now: BootTime,
        node: NodeId,
        forced: bool,
        out: &mut Vec<LeadOutput>,
    ) -> Result<(), ForgetError> {
        if node == self.config.id {
            return Err(ForgetError::Itself);
        }
        if !self.may_act(now) {
            return Err(ForgetError::NotLeading);
        }
        self.detect_lost_nodes(now, out);
        let Some(member) = self.members.get(&node) else { return Ok(()) };
        let name = member.name.clone();
        if !member.is_waited_out() {
            let silence =
                member.last_report.filter(|_| !member.lost).map(|reported_at| now.since(reported_at));
            // A node that rests, or has reported within half a lease, is alive.
            let is_alive = |since: &Micros| member.is_resting() || since.0 < self.config.lease.duration.0 / 2;
            if let Some(since) = silence.filter(is_alive) {
                return Err(ForgetError::StillAlive(since));
            }
            if !forced {
                return Err(ForgetError::NotWaitedOut);
            }
            self.takeover.on_waited_out(node);
            self.cancel_clone_waits(node);
            self.record(LeadRecord::WaitedOut { node, term: self.term }, out);
        }
        self.remove_member(now, node, out);
        out.push(LeadOutput::Note(LeadNote::Forgotten(name)));
        Ok(())
    }

    /// Removes a member that has been waited out.
    pub(super) fn remove_member(&mut self, now: BootTime, node: NodeId, out: &mut Vec<LeadOutput>) {
        self.record(LeadRecord::Forgotten { node }, out);
        // Neither a replica nor the takeover (a new lead's wait for all nodes' reports) waits for this node
        // any more.
        self.takeover.on_reported(node);
        let on_node: Vec<ReplicaId> = self
            .mandates
            .iter()
            .filter(|(_, m)| m.stage.placement().is_some_and(|p| p.node == node))
            .map(|(replica, _)| replica.clone())
            .collect();
        for replica in on_node {
            if let Some(mandate) = self.mandates.get_mut(&replica) {
                mandate.stage.on_waited_out(node);
                mandate.holds.on_missing_node = false;
            }
            self.after_attempt(now, &replica, Cause::NodeForgotten, out);
        }
    }
}
