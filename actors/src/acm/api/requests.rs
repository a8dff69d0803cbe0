//! What requests carry beside a manifest, and the answer about versions. The command line uses the same types.

use codeco_protocol::ids::{NodeName, Role};
use serde::{Deserialize, Serialize};

use super::guard::ApiRole;

/// Header with the name of the applied file, for messages.
pub const FILE_NAME_HEADER: &str = "x-codeco-file-name";
/// Header of answers with the name of the member that gave them.
pub const MEMBER_HEADER: &str = "x-codeco-member";
/// Shortest life of a join token.
pub const TTL_SECONDS_MIN: u64 = 10;
/// Longest life of a join token: 30 days.
pub const TTL_SECONDS_MAX: u64 = 30 * 24 * 3600;
/// Most panics asked for at once.
pub const TIMES_MAX: u32 = 1_000;

/// Moves of a plan for a cluster when nobody says how many.
pub const MOVES_DEFAULT: u32 = 20;
/// Most moves of a plan.
pub const MOVES_MAX: u32 = 1_000;

/// Asks for a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TokenRequest {
    /// What its bearer becomes.
    pub scope: Role,
    /// How long it can be used.
    pub ttl_seconds: u64,
    /// Whether its first bearer founds the electorate of its cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub founds: bool,
    /// How many members it makes: absent is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<u32>,
}

/// Asks for an API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApiTokenRequest {
    /// Whose it is to be; taken once.
    pub name: String,
    /// What it may do.
    pub role: ApiRole,
}

/// A new API token. The hub keeps a hash only: this is the one time its text is told.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NewApiToken {
    /// Whose it is.
    pub name: String,
    /// What it may do.
    pub role: ApiRole,
    /// The bearer token.
    pub token: String,
}

/// Asks an actor to panic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PanicRequest {
    /// Member in whose process it lives.
    pub member: String,
    /// Name of the actor.
    pub actor: String,
    /// At how many messages in a row.
    pub times: u32,
}

/// How much of a log to read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct TailQuery {
    /// Which container; absent is the first.
    pub container: Option<String>,
    /// At most so many bytes from the end.
    pub tail_bytes: Option<u32>,
    /// Asks for an answer that begins with a line with a mark: the mark of the last answer, or empty for the first.
    pub after: Option<String>,
}

/// The part of an application to restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RestartRequest {
    /// One service; absent is all.
    pub service: Option<codeco_protocol::ids::ServiceName>,
}

/// How far to look for better places.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RebalanceQuery {
    /// Most moves; absent is [`MOVES_DEFAULT`].
    pub moves: Option<u32>,
}

/// What saying that a cluster is lost did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LostView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Replicas that may start elsewhere now.
    pub replicas: u64,
}

/// What releasing the brakes that hold a cluster did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BrakeView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Replicas that its lead places anew; absent where the brake of its lead was not engaged, or it cannot be asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
    /// Whether the home asked lets the cluster count as lost now.
    pub home: bool,
}

/// Better places for what runs in a cluster, by the terms that also place each replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RebalanceView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Replicas that were looked at.
    pub replicas: usize,
    /// In the order in which they can be made.
    pub moves: Vec<MoveView>,
    /// What the total is made of.
    pub terms: Vec<TermView>,
    /// The total now: the sum of all terms. Lower is better.
    pub before: f64,
    /// The total after all moves.
    pub after: f64,
    /// Whether the moves have begun.
    pub applied: bool,
}

/// A replica that goes to another node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MoveView {
    /// Namespace of its application.
    pub namespace: codeco_protocol::ids::Namespace,
    /// Its application.
    pub app: codeco_protocol::ids::AppName,
    /// Its service.
    pub service: codeco_protocol::ids::ServiceName,
    /// Which one of them.
    pub index: u32,
    /// Where it is.
    pub from: NodeName,
    /// Where it would be.
    pub to: NodeName,
    /// By how much the total falls once this move is made after those before it.
    pub gain: f64,
}

/// A term of what placements are judged by, summed over a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TermView {
    /// Its name, as `codeco explain` has it.
    pub name: String,
    /// What it adds to the total now.
    pub before: f64,
    /// What it would add after all moves.
    pub after: f64,
}

/// Versions of the hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionView {
    /// Version of the program.
    pub version: String,
    /// Version of the API.
    pub api: String,
}

/// Asks for a node to vote alone in its cluster, because the majority of the voters is lost for good.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ElectorateRequest {
    /// The node.
    pub with: NodeName,
}

/// What is to become of a node's, or a cluster's, work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum UpkeepWish {
    /// It takes work again.
    Open,
    /// It keeps what it has, and takes nothing new. Nodes only.
    Cordoned,
    /// It takes nothing new, and what it has moves elsewhere.
    Draining,
}

/// Asks for that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct UpkeepRequest {
    /// What is wanted.
    pub upkeep: UpkeepWish,
}

/// From whom a member is cut off, or between which members packets are lost or late.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FaultPeers {
    /// From everybody.
    Everybody,
    /// From all but those of its own cluster.
    OtherClusters,
    /// From these: `CLUSTER/NODE`, or hubs.
    Members(Vec<String>),
}

/// A fault. Each of the network ends by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum FaultWish {
    /// Packets are treated badly.
    Network {
        /// Between the member and whom.
        from: FaultPeers,
        /// Nothing comes in.
        #[serde(default)]
        inbound: bool,
        /// Nothing goes out.
        #[serde(default)]
        outbound: bool,
        /// Of a million packets each way, so many are lost.
        #[serde(default)]
        loss_per_million: u32,
        /// What goes out is late by this, in microseconds.
        #[serde(default)]
        delay_us: u64,
        /// And by up to this more.
        #[serde(default)]
        jitter_us: u64,
        /// For how long.
        seconds: u32,
    },
    /// All bad treatment of packets ends.
    Heal,
    /// The process stops, and goes on after a while.
    Pause {
        /// After so many seconds.
        seconds: u32,
    },
    /// The process dies.
    Kill,
}

/// Asks for a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FaultRequest {
    /// Whose: `CLUSTER/NODE`, or a hub.
    pub member: String,
    /// What.
    pub fault: FaultWish,
}

/// Asks for a node to be removed for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ForgetRequest {
    /// Whether the operator says that nothing of it runs any more.
    pub force: bool,
}

/// What came of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Forgotten {
    /// Who could not be told.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Asks for a revocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RevokeRequest {
    /// A node as `CLUSTER/NODE`, a member's id, or a certificate's serial number.
    pub target: String,
}
