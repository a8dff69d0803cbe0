//! The records that a node journals before it answers.

use bincode::{Decode, Encode};
use codeco_protocol::checkpoint::Reference;
use codeco_protocol::ids::{Incarnation, NodeId, ReplicaId};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Term, Token};
use codeco_protocol::workload::WorkloadSpec;

use crate::extensions::ExtensionChange;

/// One record of a node's journal. Its variants and their fields are fixed; new state goes into `Extended`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum LedgerRecord {
    /// Starts a new incarnation of the journal.
    Opened {
        /// The node.
        node: NodeId,
        /// Its new incarnation.
        incarnation: Incarnation,
    },
    /// A lead with a valid lease has announced its term to this incarnation, which may now accept
    /// reservations.
    Admitted,
    /// A newer term is obeyed.
    Term(Term),
    /// Resources are set aside.
    Reserved {
        /// The replica.
        replica: ReplicaId,
        /// The attempt's token.
        token: Token,
        /// The reserved resources.
        resources: Resources,
    },
    /// The node has committed to run a copy. The record is repeated when the run of a job fails: see `jobs.rs`.
    Committed {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
        /// The workload to run.
        spec: WorkloadSpec,
    },
    /// A copy is being stopped.
    Stopping {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
    },
    /// A token is not held and will never run.
    Closed {
        /// The replica.
        replica: ReplicaId,
        /// The closed token.
        token: Token,
    },
    /// An operator has cordoned, drained or uncordoned the node.
    Maintenance(Maintenance),
    /// A copy has stopped and left a checkpoint. It is not closed until the lead has acknowledged the
    /// checkpoint.
    Checkpoint {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
        /// The checkpoint reference.
        reference: Reference,
    },
    /// A copy has finished its work and is not run again after a restart. A later `Committed` cancels this.
    Finished {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
    },
    /// A field or a kind of record of a later version; see [`crate::extensions`].
    Extended {
        /// The held copy that it ends with; `None` for the whole node.
        copy: Option<(ReplicaId, Token)>,
        /// The change.
        change: ExtensionChange,
    },
}

/// A node's maintenance state, set by an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
pub enum Maintenance {
    /// The node accepts new replicas.
    #[default]
    Open,
    /// The node keeps its copies and accepts no new ones.
    Cordoned,
    /// The node accepts no new copies, and its copies are to be moved away.
    Draining,
}
