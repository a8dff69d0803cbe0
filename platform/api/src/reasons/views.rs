//! The queries and answers of the routes under `/placements`.

use codeco_protocol::api::{Candidate, DecisionLevel, DecisionView, Profile, Standing};
use codeco_protocol::ids::{ClusterName, NodeName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

/// Maximum number of places that one line of reasons names.
const NAMED_MAX: usize = 8;

/// The choices that put a replica where it is, or the reasons why it waits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PlacementView {
    /// The replica's place and the main reason for it.
    pub sentence: String,
    /// The choice of its cluster; for a waiting replica without one, the latest search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<DecisionView>,
    /// The choice of its node; for a waiting replica, the latest search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<DecisionView>,
    /// The numbers of clusters: all, allowed, asked and fit. Empty if they are unknown.
    pub cluster_funnel: Vec<FunnelStep>,
    /// The numbers of nodes: all and fit. Empty if they are unknown.
    pub node_funnel: Vec<FunnelStep>,
    /// The places that were not scored. For a waiting replica: the places as they stand now, if they answer.
    pub refusals: Vec<Refusal>,
    /// The times that are known. Each is by its member's clock.
    pub steps: Vec<PlacementStep>,
    /// Records that are missing, and places that are left out.
    pub warnings: Vec<String>,
}

/// The number of places that reached one stage of a decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FunnelStep {
    /// `clusters`, `nodes`, `allowed`, `asked` or `fit`.
    pub label: String,
    /// The number.
    pub count: u32,
}

/// A place that did not get the replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Refusal {
    /// The cluster. In a large fleet it may sum up many, as in `12 other clusters`.
    pub cluster: String,
    /// The node, if this is not about the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The outcome for this place.
    pub standing: Standing,
    /// Every filter that it fails, or the reason why it has not answered.
    pub reasons: Vec<String>,
}

/// Returns a line for each reason, with the places that share it: `label gpu=yes is missing: edge-1/a, edge-1/b`.
#[must_use]
pub fn group_by_reason(refusals: &[Refusal]) -> Vec<String> {
    let mut groups: Vec<(&str, Vec<String>)> = Vec::new();
    for refusal in refusals {
        let cluster = &refusal.cluster;
        let name = refusal.node.as_ref().map_or_else(|| cluster.clone(), |node| format!("{cluster}/{node}"));
        let passes = refusal.reasons.is_empty().then_some("passes every filter");
        for reason in refusal.reasons.iter().map(String::as_str).chain(passes) {
            match groups.iter_mut().find(|(known, _)| *known == reason) {
                Some((_, names)) => names.push(name.clone()),
                None => groups.push((reason, vec![name.clone()])),
            }
        }
    }
    groups.sort_by_key(|(_, names)| std::cmp::Reverse(names.len()));
    let line = |(reason, names): (&str, Vec<String>)| match names.split_at_checked(NAMED_MAX) {
        Some((named, others @ [_, ..])) => {
            format!("{reason}: {} and {} more", named.join(", "), others.len())
        }
        _ => format!("{reason}: {}", names.join(", ")),
    };
    groups.into_iter().map(line).collect()
}

/// A moment of a placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum PlacementStepName {
    /// The home asked clusters for bids.
    Bid,
    /// The home chose the cluster, and offered it the replica.
    Offer,
    /// The lead chose the node, and asked it to reserve.
    Reserve,
    /// The node committed to the copy.
    Commit,
    /// The copy was first ready.
    Ready,
}

/// The time of one moment of a placement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PlacementStep {
    /// The moment.
    pub name: PlacementStepName,
    /// Its time.
    pub at: WallTime,
    /// The member that acted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

/// The place that a question is about.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct WhyNotQuery {
    /// The cluster. Beside a node it defaults to that of the replica.
    pub cluster: Option<ClusterName>,
    /// One node of the cluster.
    pub node: Option<NodeName>,
    /// Ask instead whether any other place could take the replica now, as a drain of this place would.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elsewhere: Option<bool>,
}

/// The reason why a replica is not in one place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WhyNotView {
    /// The outcome for this place.
    pub standing: Standing,
    /// The answer in one sentence.
    pub sentence: String,
    /// The filters that it fails, or the respects in which it is worse. One that begins with `now:` is about the
    /// present, and the others of a placed replica are about the time of the decision.
    pub reasons: Vec<String>,
}

/// The assumptions under which a choice is repeated.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct WhatIfQuery {
    /// Another `performanceProfile`.
    pub profile: Option<Profile>,
    /// A place to leave out: `CLUSTER` or `CLUSTER/NODE`.
    pub without: Option<String>,
}

/// A recorded choice, repeated under other assumptions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct WhatIfView {
    /// The result in one sentence.
    pub sentence: String,
    /// The choice that was repeated: of the cluster, or of the node.
    pub level: DecisionLevel,
    /// The place that would win.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen: Option<String>,
    /// The candidates with their new scores, best first.
    pub candidates: Vec<Candidate>,
}
