//! The reasons for which a lead does not replace a copy yet. It reports them to the home, which shows them to
//! users.
//!
//! The reason is a field of the report, so the next report clears it. A log entry would outlast the wait.

use std::fmt;

use codeco_protocol::api::Each;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{NodeName, ReplicaId};
use codeco_protocol::messages::WaitsFor;
use codeco_protocol::sources::ServedSource;

use super::Lead;
use crate::rules::attempt::Stage;

/// The reason why a copy that is outdated, or must leave its node, stays as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// The copy is a job at work, which is left to end by itself.
    RunIsUnderWay,
    /// A third party is ending the copy, and no other may start beside it.
    CopyIsEnding,
    /// A repeated Commit is checking that the copy still exists.
    CopyIsRechecked,
    /// The next copy would have to wait for the nodes that may run one without a lease.
    UnleasedCopyMayRun,
    /// The copy is itself a replacement, and its predecessor has not ended.
    PredecessorRuns,
    /// Its agent has just restarted, and does not know yet whether the copy is ready.
    ReadinessUnknown,
    /// Another copy of the service is being moved off a drained node.
    OtherCopyMoves,
    /// A replaced copy of the service is about to free its node, where the next copy may then start.
    OtherCopyEnds,
    /// No node of the cluster can take the next copy.
    NoRoomForSuccessor,
    /// No node of the cluster can take the new version. `obstacle` is the filter reason of the copy's own node.
    NoRoomForUpdate { obstacle: String },
    /// The only node that may run the next copy cannot take it, for the filter reason in `obstacle`.
    NoRoomAtData { node: NodeName, obstacle: String },
    /// Stopping this victim of a preemption is useless until the others may stop.
    OtherVictimsStay,
    /// The home has taken back its permission for an update that has not succeeded.
    UpdateNotAllowed,
    /// The copy would have to stop first, and the home has not allowed that.
    StopNotAllowed,
    /// The node of the next copy does not have its images yet. `lack` has its words, once it has answered.
    Images { node: NodeName, lack: Option<String> },
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::RunIsUnderWay => "its run has not ended; `codeco restart` stops the run",
            Self::CopyIsEnding => "this copy is ending, and the next one cannot start beside it",
            Self::CopyIsRechecked => "its node has yet to confirm that this copy still exists",
            Self::UnleasedCopyMayRun => "another node may still run a copy that needs no lease",
            Self::PredecessorRuns => "the copy before this one has not ended",
            Self::ReadinessUnknown => "its node does not know yet whether this copy is ready",
            Self::OtherCopyMoves => "another copy of the service is being moved",
            Self::OtherCopyEnds => "the old copy of another replica is stopping",
            Self::NoRoomForSuccessor => "no node of its cluster can take the next copy",
            Self::NoRoomForUpdate { obstacle } => {
                return write!(
                    f,
                    "no node of its cluster can run the new version (its own node: {obstacle})"
                );
            }
            Self::NoRoomAtData { node, obstacle } => {
                return write!(f, "its data is on node {node}, which cannot take the next copy: {obstacle}");
            }
            Self::Images { node, lack } => {
                return write!(
                    f,
                    "node {node} {}",
                    lack.as_deref().unwrap_or("is asked for the next copy's images")
                );
            }
            Self::OtherVictimsStay => "other copies that must give way on its node may not stop yet",
            Self::UpdateNotAllowed => "it is not its turn in the rollout",
            Self::StopNotAllowed => "this copy must stop first, which `maxUnavailable` does not allow now",
        })
    }
}

impl Lead {
    /// Adds to the fields of a report what the replica waits for, if it waits.
    pub(super) fn with_wait(&self, replica: &ReplicaId, mut fields: Extensions) -> Extensions {
        let Some(m) = self.mandates.get(replica) else { return fields };
        // The last reason is left over once the copy has no cause to be replaced.
        let is_due = matches!(m.stage, Stage::Held(_)) && (m.is_outdated() || self.must_leave_node(replica));
        let of_replacement = m.change.waits_for.as_ref().filter(|_| is_due);
        let awaited_data = m.awaited_data();
        let reason = match &awaited_data {
            Some(data) => Some(format!("it waits for its data ({}) on node {}", data.volumes, data.node)),
            None => of_replacement.map(|reason| format!("its replacement waits: {reason}")),
        };
        if let Some(reason) = reason {
            // A report has far fewer fields than a list can hold.
            let _ = fields.set(&WaitsFor {
                reason,
                awaits_data: awaited_data.is_some(),
                must_stop_first: of_replacement == Some(&WaitReason::StopNotAllowed),
                must_leave_node: self.must_leave_node(replica),
            });
        }
        if let Some(rejection) = m.search.last_rejection.as_deref() {
            let _ = fields.set(rejection);
        }
        if let Some(version) = m.spec.in_place_version() {
            let _ = fields.set(&version);
        }
        if let Some(digest) = m.spec.in_place_parts().digest() {
            let _ = fields.set(&digest);
        }
        if let Some(report) = m.range_report() {
            let _ = fields.set(&report);
        }
        if let Some(without) = m.without_source() {
            let _ = fields.set(without);
        }
        if m.spec.each() == Some(Each::Source) && m.stage.may_run() && !m.is_outdated() {
            let first_need = m.spec.needs().into_iter().next().unwrap_or_default();
            if let Some(source) = m.placed.sources.iter().find(|source| source.class == first_need.class) {
                let _ = fields.set(&ServedSource { id: source.id.clone() });
            }
        }
        fields
    }
}
