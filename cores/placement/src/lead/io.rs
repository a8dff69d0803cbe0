//! The lead's interface to its shell: configuration, inputs and outputs.

use std::collections::BTreeSet;

use codeco_protocol::ids::{ClusterName, MemberId, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::sources::WithoutSource;
use codeco_protocol::token::{Epoch, Term, Token};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros, WallTime};
use codeco_protocol::usage::Use;

use super::{DataOnNode, LeadRecord, MOVES_PER_SECOND, SourceMove};
use crate::ranking::advice::Advice;
use crate::ranking::decision::Decision;
use crate::rules::brake::Missing;
use crate::rules::lease::LeaseConfig;
use crate::sources::SourceBrake;

/// Settings that do not change while the process lives.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeadConfig {
    /// The wall-clock time at which the machine booted, for job schedules.
    pub booted: WallTime,
    /// The lead's member id.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterName,
    /// The region that this agent declares for its cluster.
    pub region: Option<String>,
    /// The length of leases, and their margins.
    pub lease: LeaseConfig,
    /// The base of the timers that no `fence` copy relies on; `None` for the lease.
    pub failover: Option<Micros>,
    /// The initial and minimum timeout for a reservation. The timeout grows if nodes answer late.
    pub reserve_timeout_min: Micros,
    /// Time between repeats of an unanswered order.
    pub resend: Micros,
    /// The time an accepted replica may stay without a node before its mandate is handed back, provided that
    /// the home still offers it.
    pub hand_back_after: Micros,
    /// Capacity of the cluster's uplink, if declared.
    pub uplink: Option<BitsPerSecond>,
    /// Maximum number of replicas moved off lost nodes in any second.
    pub moves_per_second: u64,
    /// The time that replicas on a drained node wait for a plan, a set of moves computed for the whole
    /// cluster; zero without a planner.
    pub plan_within: Micros,
    /// The time for which a node is awaited after its agent has announced that it stops, as for an update.
    pub restart_grace: Micros,
    /// True on Kubernetes, where the applications of a namespace share the names of Services.
    pub shares_service_names: bool,
    /// True if the shell asks an autoscaler for nodes; see [`super::Lead::awaited_room`].
    pub may_grow: bool,
}

impl LeadConfig {
    /// Defaults for a small cluster on a local network.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterName, lease: LeaseConfig) -> Self {
        Self {
            booted: WallTime(0),
            id,
            cluster,
            region: None,
            lease,
            failover: None,
            reserve_timeout_min: Micros(Micros::from_secs(1).0.min(lease.duration.0)),
            resend: Micros::from_millis(300),
            hand_back_after: Micros::from_secs(5),
            uplink: None,
            moves_per_second: MOVES_PER_SECOND,
            plan_within: Micros(0),
            restart_grace: Micros(0),
            shares_service_names: false,
            may_grow: false,
        }
    }

    /// Derives the time of boot from the wall clock (milliseconds) and `now` (microseconds).
    pub(crate) fn set_clock(&mut self, now: BootTime, wall: WallTime) {
        self.booted = WallTime(wall.0.saturating_sub(now.0 / 1_000));
    }
}

/// An input of a lead.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadInput {
    /// Starts leading in a term that was won. A term that is not above all known terms is ignored.
    StartTerm(Term),
    /// Like `StartTerm`, for a member that has seen no term since it started: the whole cluster may have been
    /// off.
    StartTermCold(Term),
    /// The end of the lead's own lease, as granted by the voters.
    OwnLease(BootTime),
    /// A control message of an authenticated member: a node of this cluster, or a home.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// Forecasts. They are only advice and are not persisted.
    Advice(Advice),
    /// The expected carbon intensity, for jobs that may wait. It is not persisted.
    Carbon(codeco_protocol::carbon::CarbonForecast),
    /// The wall clock, for schedules.
    Clock(WallTime),
    /// All lost members whose Nodes are known to be deleted in Kubernetes. It holds for this term only.
    DeletedNodes(BTreeSet<NodeId>),
    /// Time has passed.
    Tick,
}

/// An effect for the shell to carry out, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadOutput {
    /// A record that must be persisted before any later output is carried out.
    Journal(LeadRecord),
    /// A message to a member.
    Send {
        /// The receiver.
        to: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// A decision record to keep.
    Decided(Box<Decision>),
    /// An event for operators.
    Note(LeadNote),
    /// The lead has stopped deciding. It needs a term above this one to continue.
    NeedsTerm(Term),
}

/// An event for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeadNote {
    /// A term has begun.
    TermStarted(Term),
    /// Every member has reported or was waited out, so the lead makes decisions again.
    Ready(Term),
    /// A node enrolled for the first time.
    Enrolled(NodeName),
    /// A node has been silent for the failover time. Its `fence` copies are left until [`Self::NodeLost`].
    NodeSilent(NodeName),
    /// A node's lease has been waited out, so its `fence` copies no longer run.
    NodeLost(NodeName),
    /// An operator has removed a node permanently.
    Forgotten(NodeName),
    /// A node was removed, because its Node is deleted and its lease has been waited out.
    NodeDeleted(NodeName),
    /// A node stays enrolled although its Node is deleted, because the replica waits for it.
    DeletedNodeKept(NodeName, ReplicaId),
    /// A lost node answers again.
    NodeBack(NodeName),
    /// No node can take a replica for now, for the given reason.
    Unplaceable(ReplicaId, String),
    /// A node has committed to run a replica.
    Placed(ReplicaId, NodeName, Token),
    /// A replaced copy is being stopped.
    Revoked(ReplicaId, NodeName, Token),
    /// A copy keeps serving while its replacement is placed.
    Overlaps(ReplicaId, NodeName, Token),
    /// A copy is being preempted for the named replica of a higher class.
    Preempted(ReplicaId, NodeName, String),
    /// A copy moves away from the named node, which cannot give it the amount that it needs.
    Outgrown(ReplicaId, NodeName, Use),
    /// A planned move to a node is skipped, for the given reason.
    MoveSkipped(ReplicaId, NodeName, String),
    /// A copy unknown to this lead was found and adopted.
    Adopted(ReplicaId, NodeName, Token),
    /// A replica has a new home. Its running copy is not affected.
    Rehomed(ReplicaId, Epoch),
    /// A mandate went back to its home, for the given reason.
    HandedBack(ReplicaId, String),
    /// A mandate went back because its home had recalled it.
    Recalled(ReplicaId),
    /// An adopted copy keeps running without the bandwidth that its channels guarantee, because the named
    /// link is full.
    Unassured(ReplicaId, String),
    /// A replica keeps its version, because the new one breaks the given rule of the fleet.
    ChangeRefused(ReplicaId, String),
    /// A message of an older lead or an older epoch was ignored.
    Ignored(String),
    /// A copy is stopped because its home has been silent beyond its limit.
    HomeLost(ReplicaId),
    /// A replica waits for its home to confirm its mandate, after the whole cluster may have been off.
    AwaitsHome(ReplicaId),
    /// A replica that has become `fence` waits for a lost node, which may run it without a lease.
    AwaitsNode(ReplicaId, NodeName),
    /// A replica waits, because no node that reaches its data can run it.
    AwaitsData(ReplicaId, DataOnNode),
    /// A replica leaves its data behind: for the named node, or else for another cluster.
    DataLeft(ReplicaId, DataOnNode, Option<NodeName>),
    /// A copy leaves a source that is gone or stale.
    FollowsSource(ReplicaId, SourceMove),
    /// A copy is stopped without a move, for the given reason about its source.
    StoppedForSource(ReplicaId, NodeName, Token, String),
    /// A copy stays although its source is gone or stale.
    WithoutSource(ReplicaId, WithoutSource),
    /// Most sources of the named class were lost at once. Their copies wait for them.
    SourceBrakeEngaged(String, SourceBrake),
    /// Those sources are back, or have been awaited for long enough.
    SourceBrakeReleased(String),
    /// A schedule has reached the given time, and waits because the lead's clock is behind that.
    SchedulePaused(ReplicaId, WallTime),
    /// The home answers again, so the replica may run.
    HomeBack(ReplicaId),
    /// Most nodes went missing at once. Their replicas wait for them and are not moved.
    BrakeEngaged(Missing),
    /// The brake was released.
    BrakeReleased {
        /// True if an operator released it; false if enough nodes came back.
        by_operator: bool,
    },
}
