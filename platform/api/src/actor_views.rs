//! The requests and answers of the routes about actors.

use codeco_protocol::api::{ActorTrouble, ActorView};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

/// The members whose actors are ranked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct WorstActorsQuery {
    /// Only the nodes of this cluster. Without it, all nodes and hubs.
    pub cluster: Option<ClusterName>,
}

/// The member whose actors are shown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct ActorTreeQuery {
    /// `CLUSTER/NODE`, or the name of a hub. Without it, the member that answers.
    pub member: Option<String>,
}

/// An order to restart an actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RestartActorRequest {
    /// `CLUSTER/NODE`, or the name of a hub.
    pub member: String,
    /// The actor's path, or an end of it that no other path has.
    pub actor: String,
}

/// The actors that have one path, on all members that have answered.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ActorGroupView {
    /// The path.
    pub name: String,
    /// Number of members that have the actor.
    pub members: u32,
    /// The sum of its restarts.
    pub restarts: u64,
    /// The sum of its failures.
    pub failures: u64,
    /// Number of members where it does not run.
    pub unwell: u32,
    /// The highest 99th percentile of the recent wait in a mailbox, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_p99_us: Option<u64>,
    /// The fullest mailbox, from 0 to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fill: Option<f64>,
    /// The member where it fares worst. The remaining fields are that member's.
    pub worst_member: String,
    /// The beginning of the error of its most recent failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Time of that failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure_at: Option<WallTime>,
    /// Its most urgent trouble, as a clause that follows its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<String>,
    /// The kind of that finding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<ActorTrouble>,
}

/// The actors of one member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ActorTreeView {
    /// `CLUSTER/NODE`, or the name of a hub.
    pub member: String,
    /// The time of this view, by that member's clock, as all times in it.
    pub at: WallTime,
    /// The length of a window, in milliseconds.
    pub window_ms: u64,
    /// Each supervisor, directly followed by the actors below it.
    pub actors: Vec<ActorDetailView>,
    /// The parts that this view lacks, as that of a member of an earlier version does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// An actor with its past.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ActorDetailView {
    /// Its present figures.
    pub actor: ActorView,
    /// The last sixteen minutes, oldest first. Windows without work are left out, and the last may be under way.
    pub windows: Vec<ActorWindow>,
    /// Up to sixteen of its latest failures, oldest first, also those of earlier processes.
    pub past_failures: Vec<ActorFailure>,
    /// Its work since the process began, the longest first.
    pub messages: Vec<MessageKindView>,
    /// A few lines of its state.
    pub facts: Vec<ActorFact>,
}

/// An actor's work in one window of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ActorWindow {
    /// The window's start.
    pub at: WallTime,
    /// Messages that it has begun to handle.
    pub handled: u32,
    /// Most messages in the mailbox when one was taken out, with that one.
    pub depth_max: u32,
    /// The longest wait of those messages, in microseconds.
    pub wait_max_us: u64,
    /// Its time at work, in microseconds.
    pub busy_us: u64,
}

/// A failure of an actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ActorFailure {
    /// Its time.
    pub at: WallTime,
    /// The beginning of the panic's or the error's text.
    pub cause: String,
}

/// An actor's work on one kind of message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MessageKindView {
    /// The name of the message's variant. `Start` stands for the actor's starts.
    pub kind: String,
    /// Number of messages.
    pub handled: u64,
    /// The handler's time, in microseconds.
    pub busy_us: u64,
}

/// A line of an actor's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ActorFact {
    /// A word or two, such as `role`.
    pub name: String,
    /// Plain words.
    pub value: String,
}
