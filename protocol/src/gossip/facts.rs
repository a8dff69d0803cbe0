//! The facts that members publish about themselves.

use std::net::SocketAddr;

use bincode::{Decode, Encode};

use super::energy::{AccountsFact, EnergyFact};
use super::learning::{GateFact, LearnerFact, LoadFact, ModelFact};
use super::{ApiTokenFact, AppFact};
use crate::carbon::CarbonForecast;
use crate::demands::ClusterTraits;
use crate::extension::Extensions;
use crate::ids::{AppName, ClusterName, Incarnation, MemberId, Namespace, NodeName, ReplicaId};
use crate::messages::{HeldPhase, NodeFacts, RunPhase};
use crate::resources::Resources;
use crate::serial::Serial;
use crate::token::{Term, Token};
use crate::units::{BitsPerSecond, WallTime};

/// A member's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct MemberFact {
    /// The member's name.
    pub name: String,
    /// Address at which it can be dialled.
    pub address: Option<SocketAddr>,
    /// Version of its software.
    pub version: String,
    /// Start time of its process.
    pub started: WallTime,
    /// Reason for not being ready; `None` if it is ready.
    pub not_ready: Option<String>,
    /// Expiry time of its certificate.
    pub certificate_expires: WallTime,
    /// The lead it follows, if it is a node.
    pub lead: Option<MemberId>,
    /// True if it cannot reach any member of its cluster.
    pub cut_off: bool,
    /// Node details, if it is a node.
    pub node: Option<NodeFacts>,
    /// The term it follows, if it is a node.
    pub term: Term,
    /// Process id.
    pub pid: u32,
}

/// State of a replica on its node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReplicaState {
    /// Phase according to the ledger.
    pub held: HeldPhase,
    /// Phase according to the runtime.
    pub run: RunPhase,
    /// Description of the problem, if there is one.
    pub message: Option<String>,
    /// Process id of its first container, where there is one.
    pub pid: Option<u32>,
    /// Number of container restarts.
    pub restarts: u32,
}

/// A replica on the publishing node.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ReplicaFact {
    /// The replica.
    pub replica: ReplicaId,
    /// Namespace of its application.
    pub namespace: Namespace,
    /// Name of its application.
    pub app: AppName,
    /// Generation of the specification it runs.
    pub generation: u64,
    /// Its fencing token.
    pub token: Token,
    /// Current state.
    pub state: ReplicaState,
    /// Time of the last state change.
    pub since: WallTime,
}

/// A cluster summary, published by its lead.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ClusterFact {
    /// The cluster.
    pub cluster: ClusterName,
    /// The lead's name.
    pub lead: NodeName,
    /// The lead's term.
    pub term: Term,
    /// True if the lead has completed its takeover: every node has reported to it or been waited out.
    pub ready: bool,
    /// Number of nodes that hold a lease.
    pub nodes_ready: u32,
    /// Number of nodes that are enrolled, that is, known to the lead.
    pub nodes: u32,
    /// Names of the nodes enrolled that do not answer.
    pub nodes_lost: Vec<NodeName>,
    /// Total capacity of the nodes that hold a lease.
    pub capacity: Resources,
    /// Total free resources of the nodes that hold a lease.
    pub free: Resources,
    /// Number of the cluster's mandates, but for the parked ones.
    pub mandates: u32,
    /// Labels of the cluster.
    pub labels: Vec<(String, String)>,
    /// Cluster-wide properties declared by the lead.
    pub traits: ClusterTraits,
}

/// Host properties discovered by the agent. Rescanned periodically, and published only on change.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct HostFact {
    /// Discovered properties, by name; at most [`HOST_ITEMS_MAX`].
    pub discovered: Vec<(String, String)>,
    /// Data sources declared by operators, by name.
    pub data_sources: Vec<(String, String)>,
    /// Container images the runtime has; `None` where it keeps none.
    pub images: Option<Vec<String>>,
    /// Scan interval in seconds. A property may be this much older than the member's last sign of life.
    pub scan_interval_seconds: u32,
}

/// Maximum number each of discovered properties, data sources and images of a host.
pub const HOST_ITEMS_MAX: usize = 64;

/// The facts that are no labels. They change by themselves, the sizes a little with each boot, and a changed label
/// is gossiped and may end a replica.
pub const VOLATILE_FACTS: [&str; 4] = ["boot-id", "disk", "disk-free", "memory"];

/// A voter, as reported by the lead.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct VoterFact {
    /// The member.
    pub member: MemberId,
    /// Incarnation of the journal with which it votes; not the life of its process.
    pub life: Incarnation,
    /// True if it only votes and never leads.
    pub witness: bool,
    /// True if it has answered within the last lease.
    pub answers: bool,
}

/// A cluster's electorate, published by its lead.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ElectorateFact {
    /// The lead's term.
    pub term: Term,
    /// Incremented on every change.
    pub version: u64,
    /// The voters.
    pub voters: Vec<VoterFact>,
}

/// An engaged brake, published by a lead that has lost contact with most of its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct BrakeFact {
    /// The lead's term.
    pub term: Term,
    /// Nodes that are missing.
    pub missing: u32,
    /// Total number of nodes counted.
    pub total: u32,
    /// Replicas that wait for their nodes.
    pub held: u32,
    /// Time at which the brake engaged.
    pub since: WallTime,
}

/// A member's certificate and its renewal status.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct CertificateFact {
    /// The DER certificate chain: the member's, the cluster issuer's (if that signed it), and the
    /// authority's.
    pub chain: Vec<Vec<u8>>,
    /// Number of renewals since the process started.
    pub renewals: u32,
    /// Time of the last renewal.
    pub renewed: Option<WallTime>,
    /// Serial and expiry of the certificate that lets the member issue certificates for its cluster, if it
    /// has one.
    pub issuer: Option<(Serial, WallTime)>,
    /// True if the wall clock cannot be trusted, because it shows a time before the last recorded one.
    pub clock_unknown: bool,
    /// Version of the trust list (authorities and revocations) in use.
    pub trust: u64,
}

/// A node's use of its cluster's uplink for channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UplinkFact {
    /// Sum of the reservations that are in use.
    pub reserved: BitsPerSecond,
    /// True if the node has traffic beyond its reservations, and so wants a share of the rest.
    pub is_busy: bool,
}

/// One fact. Its bytes are those of 0.2.0 ([`compat`](crate::compat)), so the list of kinds is closed: new
/// kinds and fields are [`Extensions`](Self::Extensions).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fact {
    /// The member itself.
    Member(Box<MemberFact>),
    /// A replica it holds.
    Replica(Box<ReplicaFact>),
    /// Its cluster, if it is the lead.
    Cluster(Box<ClusterFact>),
    /// The host it runs on, if it is a node.
    Host(Box<HostFact>),
    /// Its cluster's electorate, if it is the lead.
    Electorate(Box<ElectorateFact>),
    /// Its certificate.
    Certificate(Box<CertificateFact>),
    /// A node's load.
    Load(Box<LoadFact>),
    /// A hub's model for load forecasts.
    Model(Box<ModelFact>),
    /// Its cluster's gate, which decides if forecasts are used, if it is the lead.
    Gate(Box<GateFact>),
    /// An application for which it is the home or a keeper.
    App(Box<AppFact>),
    /// Address of its HTTP API.
    Api(SocketAddr),
    /// API tokens it has issued, if it is a hub.
    ApiTokens(Vec<ApiTokenFact>),
    /// True if members of other clusters can dial it. Assumed true if the fact is absent.
    Dialable(bool),
    /// The brake of its cluster, if it is the lead and the brake is engaged.
    Brake(Box<BrakeFact>),
    /// Energy used by a node and its applications.
    Energy(Box<EnergyFact>),
    /// It may rest, and lets its peers rest.
    Frugal,
    /// Version of the fleet's rules that it enforces.
    RulesVersion(u64),
    /// A node's use of its cluster's uplink.
    Uplink(UplinkFact),
    /// A node's accounts of energy and carbon.
    Accounts(Box<AccountsFact>),
    /// The carbon intensity that it expects for its cluster, if it is the lead.
    Carbon(Box<CarbonForecast>),
    /// Status of a hub's learner.
    Learner(Box<LearnerFact>),
    /// A kind that was added after 0.2.0, or the added fields of another fact. Members of every version
    /// store and forward them.
    Extensions(Extensions),
}
