//! Control messages between nodes, leads and homes. Small, idempotent, safe to lose, repeat and reorder.
//!
//! They travel in a [`ControlBatch`] over an actor session; the sender's identity is the session's, never a
//! field.

mod extended;
mod filter_reasons;
mod name_conflicts;
mod refusals;
mod rollback;
mod routing;
mod succession;
mod successor;
mod waits;

use bincode::{Decode, Encode};

use crate::checkpoint::{Checkpoint, Reference};
use crate::coordinate::Coordinate;
use crate::demands::{Demands, NodeTraits, PlaceRules};
use crate::election::ElectionMessage;
use crate::extension::Extension;
use crate::ids::{AppName, AppUid, ClusterName, Incarnation, MemberId, Namespace, NodeName, ReplicaId};
use crate::resources::Resources;
use crate::taints::Taint;
use crate::token::{Epoch, MandateId, Term, Token};
use crate::units::{BitsPerSecond, Micros, MilliWatts};
use crate::wire::Opaque;
use crate::workload::{ChannelSpec, WorkloadSpec};

pub use extended::Extended;
pub use filter_reasons::{FilterReason, Shortage, watts};
pub use name_conflicts::{NameKept, NameOffered, Namesakes};
pub use refusals::{Refusal, Rejection};
pub use rollback::Rollback;
pub use routing::Addressee;
pub use succession::{Resigned, VoteSpan};
pub use successor::Successor;
pub use waits::{LastRejection, WaitsFor};

/// Maximum number of messages in one batch.
pub const BATCH_MAX: usize = 512;

/// Phase of a replica in its node's ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum HeldPhase {
    /// Resources are reserved for a limited time; nothing runs.
    Reserved,
    /// Committed: the copy runs, or will start as soon as it is allowed to.
    Committed,
    /// Asked to stop; resources are still taken.
    Stopping,
}

/// Phase of a committed replica according to the runtime.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
pub enum RunPhase {
    /// Not started: waits for a lease, or for the runtime.
    #[default]
    Waiting,
    /// Started, not ready.
    Starting,
    /// Running and ready.
    Ready,
    /// Exited, and its restart policy does not restart it.
    Finished,
    /// Cannot run; the runtime tries again or has given up.
    Failed,
    /// Being terminated by a third party. The node will not run it again, so it must move elsewhere.
    Leaving,
}

/// Orders a node's reports, because batches can be reordered in transit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct ReportOrder {
    /// Identifies the process's life; unique per run.
    pub life: u64,
    /// Incremented with every report.
    pub number: u64,
}

impl ReportOrder {
    /// Returns `true` if this report precedes `other` within one life. Lives are not ordered: the one heard
    /// from last counts as current. A late report of an earlier life is therefore accepted, until the next
    /// report corrects it.
    #[must_use]
    pub fn is_before(self, other: Self) -> bool {
        self.life == other.life && self.number < other.number
    }
}

/// A replica a node holds, without its specification.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct HeldBrief {
    /// The replica.
    pub replica: ReplicaId,
    /// Its fencing token.
    pub token: Token,
    /// Phase in the ledger.
    pub phase: HeldPhase,
    /// Phase according to the runtime.
    pub run: RunPhase,
}

/// A replica that a node holds, with everything a new lead needs to take it over.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct HeldReplica {
    /// Replica, token and phases.
    pub brief: HeldBrief,
    /// The workload.
    pub spec: WorkloadSpec,
}

/// A node's report about itself, current at the time of sending.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct NodeFacts {
    /// Name within the cluster.
    pub name: NodeName,
    /// Id of its journal.
    pub incarnation: Incarnation,
    /// Total resources.
    pub capacity: Resources,
    /// Resources that are neither reserved nor used by foreign pods.
    pub free: Resources,
    /// Labels, declared and discovered.
    pub labels: Vec<(String, String)>,
    /// Power when idle and at full load, where known.
    pub power: Option<(MilliWatts, MilliWatts)>,
    /// True if the node accepts no new replicas.
    pub cordoned: bool,
    /// Measured round-trip times to other members. A missing member is unknown, not near.
    pub round_trips: Vec<(MemberId, Micros)>,
    /// True if the node's replicas should move elsewhere. A draining node is also cordoned.
    pub draining: bool,
    /// Network coordinate, for estimating round trips that were never measured.
    pub coordinate: Option<Coordinate>,
    /// Declared properties.
    pub traits: NodeTraits,
    /// Taints that repel replicas without a matching toleration.
    pub taints: Vec<Taint>,
}

/// The reason why a token is closed. The node does not run a closed token and never will.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum ClosedReason {
    /// Not enough of a resource; the text names it.
    NoRoom(String),
    /// Another token of the same replica is held.
    Occupied,
    /// It was closed before.
    AlreadyClosed,
    /// The order was addressed to an earlier incarnation of the node's journal.
    OtherIncarnation,
    /// The reservation ran out before the commit.
    Expired,
    /// Stopped as ordered, and confirmed by the runtime.
    Stopped,
    /// The node refuses new work.
    Cordoned,
    /// The container runtime has permanently refused or terminated it.
    Rejected(Rejection),
}

/// The requirements of one replica in a bid request.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Demand {
    /// The replica.
    pub replica: ReplicaId,
    /// Requested resources.
    pub resources: Resources,
    /// Labels its node must have.
    pub node_selector: Vec<(String, String)>,
    /// Further placement rules.
    pub rules: PlaceRules,
    /// True if at most one copy may run at a time.
    pub has_fence_policy: bool,
}

/// The profile a user picks: how the parts of a score are weighted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
pub enum Profile {
    /// Least energy.
    Greenness,
    /// Least chance of too few replicas.
    Resilience,
    /// Least delay on channels.
    Latency,
    /// Least cost.
    Cost,
    /// A little of each.
    #[default]
    Balanced,
}

/// The application-level inputs for placing a replica.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct AppContext {
    /// Uid.
    pub uid: AppUid,
    /// Namespace.
    pub namespace: Namespace,
    /// Name.
    pub name: AppName,
    /// Profile that weights the score.
    pub profile: Profile,
    /// Traffic between its services.
    pub channels: Vec<ChannelSpec>,
    /// Application-wide placement requirements.
    pub demands: Demands,
}

/// The lead's permission to replace a copy that is older than the offer, or whose node is draining.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
pub enum ReplacePolicy {
    /// Do not replace the copy; only report it.
    #[default]
    Keep,
    /// Replace the copy, but stop a serving copy only once its replacement is ready.
    Overlap,
    /// Replace the copy; if there is no room for two, stop the old one first.
    StopFirst,
}

/// The drain state of a copy's node, and the options for moving the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
pub enum DrainOutlook {
    /// The node is not draining.
    #[default]
    NotDraining,
    /// The node is draining, and another node of the cluster can take the copy.
    MovableInCluster,
    /// The node is draining, and no other node of the cluster can take the copy.
    MustLeaveCluster,
}

/// Maximum number of filter reasons in one bid.
pub const FILTER_REASONS_MAX: usize = 512;

/// A cluster's answer for one replica of a bid.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct BidLine {
    /// The replica.
    pub replica: ReplicaId,
    /// The best node with its weighted score (lower is better), or the reason why no node fits.
    pub answer: Result<(f64, NodeName), Refusal>,
    /// The reason why each node was rejected, if none fits; at most [`FILTER_REASONS_MAX`] in a whole bid.
    pub filter_reasons: Vec<(NodeName, FilterReason)>,
    /// Estimated power draw of the replica on that node, if known.
    pub power: Option<MilliWatts>,
    /// Hourly cost on that node, in thousandths of the operator's currency unit, if known.
    pub cost: Option<u64>,
}

/// One control message. Variants and their fields never change, because a receiver loses a whole batch that
/// it cannot decode. New kinds are an [`Extension`](Self::Extension), and new fields make a message
/// [`Extended`](Self::Extended).
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum ControlMessage {
    /// Node → lead: requests a lease and reports the node's state.
    LeaseRequest {
        /// Matches the answer to the time of the request.
        nonce: u64,
        /// Highest term this node has obeyed.
        term_seen: Term,
        /// Id of the node's journal.
        incarnation: Incarnation,
        /// The node's facts. Omitted if unchanged since this lead last granted a lease on them in this term.
        facts: Option<NodeFacts>,
        /// Replicas that the node holds.
        held: Vec<HeldBrief>,
        /// Order of this report among the node's reports.
        order: ReportOrder,
    },
    /// Lead → node: grants a lease, counted from the time of the request.
    LeaseGrant {
        /// Nonce of the request.
        nonce: u64,
        /// The lead's term.
        term: Term,
        /// Lease duration, counted by the node from its request. Zero tells a frugal node that it may rest.
        duration: Micros,
        /// Tokens that the lease does not cover. The node must stop and close them before the lease takes
        /// effect.
        revoke: Vec<(ReplicaId, Token)>,
    },
    /// Lead → node: announces a new term; orders from older terms are void.
    Fence {
        /// The new term.
        term: Term,
    },
    /// Node → lead: acknowledges the term and reports the replicas it holds.
    Report {
        /// The acknowledged term.
        term: Term,
        /// The node's facts.
        facts: NodeFacts,
        /// Replicas that the node holds, with their specifications.
        held: Vec<HeldReplica>,
        /// Order of this report among the node's reports.
        order: ReportOrder,
    },
    /// Lead → node: reserve resources for a replica.
    Reserve {
        /// Incarnation of the addressed node's journal.
        incarnation: Incarnation,
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
        /// Resources to reserve.
        resources: Resources,
        /// Lifetime of the reservation; at most one lease.
        ttl: Micros,
    },
    /// Node → lead: the resources are reserved.
    Reserved {
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
    },
    /// Lead → node: run the reserved replica.
    Commit {
        /// Incarnation of the addressed node's journal.
        incarnation: Incarnation,
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
        /// The workload to run.
        spec: WorkloadSpec,
    },
    /// Node → lead: the commit is journalled.
    Committed {
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
    },
    /// Lead → node: stop this copy and never run its token again.
    Close {
        /// The term of the lead that orders it (the token may be an older lead's).
        term: Term,
        /// The replica.
        replica: ReplicaId,
        /// The token to close.
        token: Token,
    },
    /// Node → lead: the node does not run this token and never will.
    Closed {
        /// The replica.
        replica: ReplicaId,
        /// The closed token.
        token: Token,
        /// The reason.
        reason: ClosedReason,
        /// The node's current free resources.
        free: Resources,
    },
    /// Node → lead: the lead's term is out of date. Proves nothing about any replica.
    Stale {
        /// The highest term known.
        highest: Term,
    },
    /// Node → lead: the status of a committed replica.
    Status {
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
        /// Phase according to the runtime.
        run: RunPhase,
        /// Order of this report among the node's reports.
        order: ReportOrder,
    },
    /// Home → lead: requests a bid for running these replicas.
    BidRequest {
        /// Matches the bid to this request.
        request: u64,
        /// The application.
        context: AppContext,
        /// The replicas.
        demands: Vec<Demand>,
    },
    /// Lead → home: the answer to a `BidRequest`.
    Bid {
        /// Id of the request.
        request: u64,
        /// The lead's term.
        term: Term,
        /// The cluster.
        cluster: ClusterName,
        /// An answer for each replica.
        lines: Vec<BidLine>,
    },
    /// Home → lead: a mandate for one replica.
    Offer {
        /// The term it is offered to: only that lead may answer.
        term: Term,
        /// The home's epoch.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
        /// The workload to run.
        spec: WorkloadSpec,
        /// Labels its node must have.
        node_selector: Vec<(String, String)>,
        /// The application.
        context: AppContext,
        /// Permission to replace the copy that the lead already has.
        replace: ReplacePolicy,
        /// The copy that `replace` refers to, as last reported to the home. It does not apply to any other
        /// copy.
        replaces: Option<Token>,
        /// Further placement rules.
        rules: PlaceRules,
    },
    /// Lead → home: a node has committed the replica.
    Accepted {
        /// The lead's term.
        term: Term,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
        /// Generation of the committed specification.
        generation: u64,
        /// The node.
        node: NodeName,
        /// The fencing token.
        token: Token,
        /// Phase reported by the node.
        run: RunPhase,
        /// Drain state of the node.
        leaving: DrainOutlook,
        /// Sequence number within this lead's term, because batches can be reordered.
        number: u64,
        /// Bandwidth reserved for the replica on the cluster's uplink.
        uplink: BitsPerSecond,
    },
    /// Lead → home: every attempt is closed, and the mandate returns to the home.
    Declined {
        /// The lead's term.
        term: Term,
        /// The epoch it was offered under.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
        /// The reason.
        reason: Refusal,
    },
    /// Home → lead: give the mandate back.
    Recall {
        /// The home's epoch.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Lead → home: the replica is stopped everywhere, and the mandate returns to the home.
    Returned {
        /// The lead's term.
        term: Term,
        /// The epoch it was given under.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Lead → home: the offer was addressed to another term; reports the current one.
    LeadIs {
        /// The lead's term.
        term: Term,
        /// Its cluster.
        cluster: ClusterName,
    },
    /// Between the members of a cluster that elect its lead.
    Election(ElectionMessage),
    /// Home → any member: store a backup of an application.
    StoreBackup {
        /// The application.
        app: AppUid,
        /// The home's epoch.
        epoch: Epoch,
        /// Incremented on every change; older revisions are ignored.
        revision: u64,
        /// The application's records, opaque here.
        records: Opaque,
    },
    /// Keeper → home: the backup is persisted.
    BackupStored {
        /// The application.
        app: AppUid,
        /// The home's epoch.
        epoch: Epoch,
        /// The newest revision stored.
        revision: u64,
    },
    /// Lead → home: checks that the home is reachable. Sent for replicas with `lostAfter`, the time for which
    /// a cluster may run them without reaching the home.
    Watch {
        /// Matches the answer to the time of the request.
        nonce: u64,
        /// The lead's term.
        term: Term,
        /// Time for which copies may keep running after the lead itself has timed out: the length of its
        /// nodes' leases.
        allowance: Micros,
    },
    /// Home → lead: the answer to a `Watch`, with the cluster's mandates that were reassigned.
    Watched {
        /// Nonce of the request.
        nonce: u64,
        /// Term of the request.
        term: Term,
        /// The cluster's void mandates. Each is repeated until the cluster has returned it.
        lost: Vec<(ReplicaId, MandateId)>,
    },
    /// Home → keeper: the application is deleted, so the backup can be dropped.
    DropBackup {
        /// The application.
        app: AppUid,
        /// The home's epoch.
        epoch: Epoch,
    },
    /// Node → lead: the copy stopped as ordered and left a checkpoint. `Closed` follows once the lead
    /// acknowledges it.
    Left {
        /// The replica.
        replica: ReplicaId,
        /// The fencing token.
        token: Token,
        /// The checkpoint reference.
        reference: Reference,
    },
    /// Lead → node: the checkpoint is persisted. Otherwise the same as `Close`.
    Taken {
        /// The term of the lead.
        term: Term,
        /// The replica.
        replica: ReplicaId,
        /// The token to close.
        token: Token,
    },
    /// Lead → home: like `Returned`, or like `Declined` if `declined` is set, with a checkpoint for the next
    /// copy.
    HandedBack {
        /// The lead's term.
        term: Term,
        /// The epoch it was given under.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
        /// The reason, if the mandate was declined.
        declined: Option<Refusal>,
        /// The checkpoint that a copy left.
        checkpoint: Checkpoint,
    },
    /// Lead → home: this cluster holds a mandate that the home has not asked about.
    Holds {
        /// The lead's term.
        term: Term,
        /// The home epoch that the lead follows for this application.
        epoch: Epoch,
        /// The mandate.
        mandate: MandateId,
        /// The replica.
        replica: ReplicaId,
    },
    /// Home → keeper: requests the backup, because it may be newer than the home's own journal.
    RequestBackup {
        /// The application.
        app: AppUid,
    },
    /// Keeper → home: the answer to `RequestBackup`.
    BackupReply {
        /// The application.
        app: AppUid,
        /// The state of the keeper's backup.
        answer: BackupAnswer,
    },
    /// Hub → lead: an operator has made this hub the application's home.
    TakeOver {
        /// The application.
        app: AppUid,
        /// The hub's epoch.
        epoch: Epoch,
    },
    /// A kind that was added after 0.2.0.
    Extension(Extension),
    /// One of the kinds before `Extension`, with fields that were added after 0.2.0.
    Extended(Extended),
}

/// The state of a keeper's backup of an application.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum BackupAnswer {
    /// The keeper has no backup for the requesting home.
    Unknown,
    /// The most recently stored records.
    Stored(Opaque),
    /// The backup was dropped at the request of the home of this epoch.
    Deleted(Epoch),
}

/// Messages from one member to another, in order.
#[derive(Debug, Clone, PartialEq, Default, Encode, Decode)]
pub struct ControlBatch {
    /// At most [`BATCH_MAX`].
    pub messages: Vec<ControlMessage>,
}

impl crate::wire::WireMessage for ControlBatch {
    const KIND: u16 = 16;
    const MAX_LEN: usize = 1 << 20;
    crate::codec!();
}
