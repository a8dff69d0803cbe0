//! Request and response types of the API, other than manifests. The command line uses the same types.

use codeco_protocol::api::{ApiRole, listed_namespaces};
use codeco_protocol::ids::{NodeName, Role};
use serde::{Deserialize, Serialize};

/// Header with the name of the applied file, for messages.
pub const FILE_NAME_HEADER: &str = "x-codeco-file-name";
/// Header with the generation that an applied manifest was derived from. The apply fails if there is a later one.
pub const IF_GENERATION_HEADER: &str = "x-codeco-if-generation";
/// Response header with the name of the member that answered.
pub const MEMBER_HEADER: &str = "x-codeco-member";
/// Minimum lifetime of a join token.
pub const TTL_SECONDS_MIN: u64 = 10;
/// Maximum lifetime of a join token: 30 days.
pub const TTL_SECONDS_MAX: u64 = 30 * 24 * 3600;
/// Maximum of `times` in a request that makes an actor panic.
pub const TIMES_MAX: u32 = 1_000;

/// Default limit on the moves of a rebalancing plan.
pub const MOVES_DEFAULT: u32 = 20;
/// Highest allowed limit on the moves of a rebalancing plan.
pub const MOVES_MAX: u32 = 1_000;

/// Request for a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TokenRequest {
    /// Role of the members that join with the token.
    pub scope: Role,
    /// Lifetime of the token in seconds.
    pub ttl_seconds: u64,
    /// If true, the first member that joins with the token founds the electorate of its cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub founds: bool,
    /// Number of members that may join with the token. Defaults to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<u32>,
}

/// Request for an API token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApiTokenRequest {
    /// Name of the token; must be unique.
    pub name: String,
    /// Role of the token.
    pub role: ApiRole,
    /// Lifetime; without one the token does not end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
    /// Namespaces to which the token is confined. Left out for the whole fleet; an empty list is refused.
    #[serde(default, deserialize_with = "listed_namespaces", skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<codeco_protocol::ids::Namespace>,
    /// Level of its applications: by default `baseline` with namespaces, else `privileged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_security: Option<PodSecurity>,
}

/// A level of Kubernetes' pod security standards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum PodSecurity {
    /// Nothing that gives access to the node.
    Baseline,
    /// Everything.
    Privileged,
}

/// An API token or an open join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TokenView {
    /// Name of an API token, or id of a join token.
    pub name: String,
    /// `api` or `join`.
    pub kind: String,
    /// The role of an API token. For a join token `hub`, or `cluster/NAME`.
    pub role: String,
    /// Its limits.
    pub scope: super::TokenScope,
}

/// An agent whose API can be reached from other machines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct EndpointView {
    /// Its cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Its id.
    pub id: codeco_protocol::ids::MemberId,
    /// `https://ADDRESS:PORT`.
    pub server: String,
}

/// A new API token. The hub stores only a hash, so the token is shown only this once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct NewApiToken {
    /// Name of the token.
    pub name: String,
    /// Role of the token.
    pub role: ApiRole,
    /// Its limits.
    #[serde(default)]
    pub scope: super::TokenScope,
    /// The bearer token.
    pub token: String,
    /// Warnings about limits that do not hold everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Request to make an actor panic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PanicRequest {
    /// Member that runs the actor.
    pub member: String,
    /// Name of the actor.
    pub actor: String,
    /// Number of consecutive messages on which the actor panics.
    pub times: u32,
}

/// Query parameters for reading a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct TailQuery {
    /// Name of the container. Defaults to the first.
    pub container: Option<String>,
    /// Maximum number of bytes from the end of the log.
    pub tail_bytes: Option<u32>,
    /// Maximum number of lines from the end of the log, in place of `tailBytes`.
    pub tail_lines: Option<u32>,
    /// Follows the log from a mark, which is a position in it: the one from the previous response, or empty
    /// for the first request. The response then begins with a line that holds the next mark.
    pub after: Option<String>,
}

/// The part of an application to restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RestartRequest {
    /// The service to restart. Defaults to all services.
    pub service: Option<codeco_protocol::ids::ServiceName>,
}

/// The tags of an application to look up again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RepinRequest {
    /// The images, as the manifest writes them. Defaults to all that it names by a tag.
    pub images: Vec<String>,
}

/// The jobs of an application to run once more.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RunRequest {
    /// The job to run. Defaults to all jobs.
    pub service: Option<codeco_protocol::ids::ServiceName>,
}

/// Query parameters for rebalancing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct RebalanceQuery {
    /// Maximum number of moves. Defaults to 20.
    pub moves: Option<u32>,
}

/// Result of declaring a cluster lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct LostView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Replicas that may start elsewhere now.
    pub replicas: u64,
    /// A warning for each home that the order has not reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Result of draining a cluster, or of opening it again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceView {
    /// A warning for each home that the order has not reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Result of releasing the brakes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BrakeView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Number of replicas that the lead places again. Absent if the lead's brake was not engaged or the lead
    /// is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
    /// True if any home released its brake, so that the cluster can now count as lost.
    pub home: bool,
    /// A warning for each home that the order has not reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A rebalancing plan for a cluster, scored by the same score components ("terms") as the placement of each
/// replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RebalanceView {
    /// The cluster.
    pub cluster: codeco_protocol::ids::ClusterName,
    /// Number of replicas considered.
    pub replicas: usize,
    /// The moves, in the order in which they can be made.
    pub moves: Vec<MoveView>,
    /// The replicas that are never moved, because their data would stay behind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub staying: Vec<StayView>,
    /// The terms that make up the total.
    pub terms: Vec<TermView>,
    /// The total now: the sum of all terms. Lower is better.
    pub before: f64,
    /// The total after all moves.
    pub after: f64,
    /// True if the moves have begun.
    pub applied: bool,
}

/// A replica that goes to another node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MoveView {
    /// Namespace of its application.
    pub namespace: codeco_protocol::ids::Namespace,
    /// Its application.
    pub app: codeco_protocol::ids::AppName,
    /// Its service.
    pub service: codeco_protocol::ids::ServiceName,
    /// Index of the replica.
    pub index: u32,
    /// The node that runs the replica now.
    pub from: NodeName,
    /// The node that it would move to.
    pub to: NodeName,
    /// Decrease of the total when this move is made after the previous ones.
    pub gain: f64,
}

/// A replica that stays with its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct StayView {
    /// Namespace of its application.
    pub namespace: codeco_protocol::ids::Namespace,
    /// Its application.
    pub app: codeco_protocol::ids::AppName,
    /// Its service.
    pub service: codeco_protocol::ids::ServiceName,
    /// Index of the replica.
    pub index: u32,
    /// The node that has the data.
    pub node: NodeName,
    /// The claims and host paths, in words.
    pub volumes: String,
}

/// One term of the placement score, summed over a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct TermView {
    /// Name of the term, as in `codeco explain`.
    pub name: String,
    /// Its contribution to the total now.
    pub before: f64,
    /// Its contribution after all moves.
    pub after: f64,
}

/// Versions of the hub.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct VersionView {
    /// Version of the program.
    pub version: String,
    /// Version of the API.
    pub api: String,
}

/// Request to make one node the only voter of its cluster, after a majority of the voters is permanently
/// lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ElectorateRequest {
    /// The node.
    pub with: NodeName,
}

/// The requested maintenance mode of a node or cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum MaintenanceMode {
    /// Accepts new work again.
    Open,
    /// Keeps its copies but accepts no new ones. Nodes only.
    Cordoned,
    /// Accepts no new copies, and moves its copies elsewhere.
    Draining,
}

/// Request to change the maintenance mode of a node or cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct MaintenanceRequest {
    /// The new mode.
    pub upkeep: MaintenanceMode,
}

/// The peers whose traffic with the member a network fault affects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub enum FaultPeers {
    /// All peers.
    Everybody,
    /// All peers outside the member's own cluster.
    OtherClusters,
    /// The named peers: `CLUSTER/NODE`, or the name of a hub.
    Members(Vec<String>),
}

/// A fault to inject. Network faults expire by themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum FaultSpec {
    /// Drops or delays packets.
    Network {
        /// The affected peers.
        from: FaultPeers,
        /// Drop all incoming packets.
        #[serde(default)]
        inbound: bool,
        /// Drop all outgoing packets.
        #[serde(default)]
        outbound: bool,
        /// Packets lost per million, in each direction.
        #[serde(default)]
        loss_per_million: u32,
        /// Delay of outgoing packets, in microseconds.
        #[serde(default)]
        delay_us: u64,
        /// Maximum additional random delay, in microseconds.
        #[serde(default)]
        jitter_us: u64,
        /// Duration of the fault.
        seconds: u32,
    },
    /// Ends all network faults.
    Heal,
    /// Suspends the process for a while.
    Pause {
        /// Duration of the pause.
        seconds: u32,
    },
    /// Kills the process.
    Kill,
}

/// Request to inject a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FaultRequest {
    /// The target: `CLUSTER/NODE`, or the name of a hub.
    pub member: String,
    /// The fault.
    pub fault: FaultSpec,
}

/// Request to remove a node permanently.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ForgetRequest {
    /// If true, the operator asserts that none of the node's copies still runs.
    pub force: bool,
}

/// Result of removing a node or cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ForgetResponse {
    /// A warning for each member that could not be notified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Request to revoke a member, a certificate or a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RevokeRequest {
    /// A node as `CLUSTER/NODE`, a member's id, or a certificate's serial number. For a token, its name or id.
    pub target: String,
}

/// Request to measure the bandwidth between two nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct MeasureRequest {
    /// The node that measures.
    pub from: String,
    /// The other node.
    pub to: String,
}
