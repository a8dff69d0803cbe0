//! A lead as its shell sees it: configuration, inputs and outputs.

use codeco_protocol::ids::{ClusterName, MemberId, NodeName, ReplicaId};
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::token::{Epoch, Term, Token};
use codeco_protocol::units::{BitsPerSecond, BootTime, Micros, WallTime};

use super::{LeadRecord, MOVES_PER_SECOND};
use crate::advice::Advice;
use crate::brake::Missing;
use crate::decision::Decision;
use crate::lease::LeaseConfig;

/// Settings that do not change while the process lives.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LeadConfig {
    /// The wall clock when the machine booted, for schedules.
    pub booted: WallTime,
    /// The lead itself.
    pub id: MemberId,
    /// Its cluster.
    pub cluster: ClusterName,
    /// The length of leases, and their margins.
    pub lease: LeaseConfig,
    /// The wait for the answer to a reservation, while nodes answer in time.
    pub answer_within: Micros,
    /// Time between repeats of an unanswered order.
    pub resend: Micros,
    /// The time that an accepted replica without a node is kept before its mandate is handed back to a home that asks for it.
    pub hand_back_after: Micros,
    /// Capacity of the cluster's uplink, where it is declared.
    pub uplink: Option<BitsPerSecond>,
    /// Of the copies that nodes have left behind, at most so many are placed anew in any second.
    pub moves_per_second: u64,
    /// The time that replicas on a drained node wait for a plan; zero without a planner.
    pub plan_within: Micros,
}

impl LeadConfig {
    /// Defaults for a small cluster on a local network.
    #[must_use]
    pub fn new(id: MemberId, cluster: ClusterName, lease: LeaseConfig) -> Self {
        Self {
            booted: WallTime(0),
            id,
            cluster,
            lease,
            answer_within: Micros(Micros::from_secs(1).0.min(lease.duration.0)),
            resend: Micros::from_millis(300),
            hand_back_after: Micros::from_secs(5),
            uplink: None,
            moves_per_second: MOVES_PER_SECOND,
            plan_within: Micros(0),
        }
    }
}

/// An input of a lead.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadInput {
    /// Begin (again) under a term that was won; one that is not above every known one is ignored.
    TakeOffice(Term),
    /// The same for a member that has seen no term since it started: the whole cluster may have been off.
    TakeOfficeCold(Term),
    /// The lead's own right to act, as the election grants it.
    OwnLease(BootTime),
    /// A control message of an authenticated member: a node of this cluster, or a home.
    Message {
        /// The sender, as its certificate says.
        from: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// Forecasts. Forgotten at the next start: it is only advice.
    Advice(Advice),
    /// The wall clock, for schedules.
    Clock(WallTime),
    /// Time has passed.
    Tick,
}

/// An effect for the shell to carry out, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum LeadOutput {
    /// On disk before anything that follows.
    Journal(LeadRecord),
    /// To a member.
    Send {
        /// The receiver.
        to: MemberId,
        /// The message.
        message: ControlMessage,
    },
    /// Evidence to keep.
    Decided(Box<Decision>),
    /// Something people should see.
    Note(LeadNote),
    /// Out of office from now on: only a term above this one can decide here.
    NeedsTerm(Term),
}

/// Something people should see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeadNote {
    /// A term has begun.
    TookOffice(Term),
    /// Every member has reported or was waited out: decisions are made again.
    Ready(Term),
    /// A node enrolled for the first time.
    Enrolled(NodeName),
    /// A node's lease has been waited out: what needs one no longer runs there.
    NodeLost(NodeName),
    /// An operator has removed a node for good.
    Forgotten(NodeName),
    /// A lost node answers again.
    NodeBack(NodeName),
    /// A replica runs nowhere for now.
    Unplaceable(ReplicaId, String),
    /// A replica was promised by a node.
    Placed(ReplicaId, NodeName, Token),
    /// A copy that another has replaced is being stopped.
    Revoked(ReplicaId, NodeName, Token),
    /// A copy serves on while the one that is to replace it is placed.
    Overlaps(ReplicaId, NodeName, Token),
    /// A copy is to give way to a replica of a higher class: which.
    Preempted(ReplicaId, NodeName, String),
    /// A planned move to a node is left out: why.
    Stays(ReplicaId, NodeName, String),
    /// A copy unknown to this lead was found and taken over.
    Adopted(ReplicaId, NodeName, Token),
    /// Another home speaks for a replica from now on; what runs is left alone.
    Rehomed(ReplicaId, Epoch),
    /// A mandate went back to its home.
    HandedBack(ReplicaId, String),
    /// A copy that was found runs on without the bandwidth of its ASSURED channels: a link has no room for it.
    Unassured(ReplicaId, String),
    /// A message of an older lead or an older epoch was ignored.
    Ignored(String),
    /// A copy is stopped because its home has been silent for as long as it may be.
    HomeLost(ReplicaId),
    /// After a cold start a replica waits for its home.
    AwaitsHome(ReplicaId),
    /// A replica that has become `fence` waits for a lost node, which may run it without a lease.
    AwaitsNode(ReplicaId, NodeName),
    /// The home is heard again: the replica may run.
    HomeHeard(ReplicaId),
    /// Most nodes went missing at once: what was left behind there waits for them.
    BrakeEngaged(Missing),
    /// That is over.
    BrakeReleased {
        /// An operator has said so; otherwise enough have come back.
        by_operator: bool,
    },
}
