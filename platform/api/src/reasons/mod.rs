//! The reasons for a replica's place. All of it is computed from views, so the routes and `codeco explain` give the
//! same answers, and the command needs only the lists that older members have.
//!
//! A *record* is a decision as it was made. A *survey* is what home and leads say now.

mod placement;
mod portability;
mod survey;
#[cfg(test)]
mod tests;
mod views;
mod what_if;
mod why_not;

use std::fmt;
use std::str::FromStr;

use codeco_placement::ranking::decision::Absence;
use codeco_protocol::api::{
    BidAnswer, Candidate, DecisionLevel, DecisionView, ReplicaPhase, ReplicaView, Standing,
};
use codeco_protocol::ids::{ClusterName, NodeName};

pub use survey::{ClusterFinding, LeadAnswer, NodeVerdict, NodeVerdicts, Survey};
pub use views::{
    FunnelStep, PlacementStep, PlacementStepName, PlacementView, Refusal, WhatIfQuery, WhatIfView,
    WhyNotQuery, WhyNotView, group_by_reason,
};
pub use why_not::why_not_in;

/// A cluster, or one of its nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The cluster.
    pub cluster: ClusterName,
    /// The node.
    pub node: Option<NodeName>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cluster)?;
        self.node.iter().try_for_each(|node| write!(f, "/{node}"))
    }
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |_| format!("{text:.200} is no place: expected CLUSTER or CLUSTER/NODE");
        let (cluster, node) =
            text.split_once('/').map_or((text, None), |(cluster, node)| (cluster, Some(node)));
        Ok(Self {
            cluster: ClusterName::new(cluster).map_err(wrong)?,
            node: node.map(NodeName::new).transpose().map_err(wrong)?,
        })
    }
}

/// A replica, with the decisions that put its copy where it is, or that found no place for it.
#[derive(Debug, Clone, PartialEq)]
pub struct Choices {
    /// The replica.
    pub replica: ReplicaView,
    /// The home's choice of cluster.
    pub cluster: Option<DecisionView>,
    /// The lead's choice of node.
    pub node: Option<DecisionView>,
}

impl Choices {
    /// Picks the decisions of a replica. One that placed another copy is never taken in place of a missing one.
    #[must_use]
    pub fn of(replica: ReplicaView, decisions: &[DecisionView]) -> Self {
        let at = |level: DecisionLevel| {
            decisions.iter().filter(|it| it.level == level && is_about(it, &replica)).collect::<Vec<_>>()
        };
        let of_copy =
            at(DecisionLevel::Node).into_iter().find(|it| it.token.is_some() && it.token == replica.token);
        let failed = |level| at(level).into_iter().max_by_key(|it| it.at).filter(|it| it.chosen.is_none());
        let cluster = match replica.cluster {
            Some(_) => {
                let chose_it = |it: &&DecisionView| {
                    it.chosen.as_deref() == replica.cluster.as_ref().map(ClusterName::as_str)
                };
                at(DecisionLevel::Cluster).into_iter().filter(chose_it).max_by_key(|it| it.at)
            }
            None => failed(DecisionLevel::Cluster),
        };
        // A replica whose node is silent keeps the reason of its last copy, until its lead looks for another node.
        let node = if is_waiting(&replica) { failed(DecisionLevel::Node).or(of_copy) } else { of_copy };
        Self { cluster: cluster.cloned(), node: node.cloned(), replica }
    }

    /// Returns `true` if the replica needs a node.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        is_waiting(&self.replica)
    }

    /// Returns `true` if the replica has a cluster or a copy whose decision is not among these.
    #[must_use]
    pub fn lacks_a_record(&self) -> bool {
        let has_copy = !self.is_waiting() && self.replica.token.is_some();
        (has_copy && self.node.is_none()) || (self.replica.cluster.is_some() && self.cluster.is_none())
    }

    fn name(&self) -> String {
        format!("{}/{}-{}", self.replica.app, self.replica.service, self.replica.index)
    }
}

fn is_waiting(replica: &ReplicaView) -> bool {
    match replica.phase {
        ReplicaPhase::Pending | ReplicaPhase::Lost => true,
        ReplicaPhase::Reserving => replica.token.is_none(),
        _ => false,
    }
}

fn is_about(decision: &DecisionView, replica: &ReplicaView) -> bool {
    decision.index == replica.index
        && decision.service == replica.service
        && decision.app == replica.app
        && decision.namespace == replica.namespace
}

/// Returns `true` if the replica is where the decision put it. A lost replica counts as not placed, so later
/// decisions apply to it.
#[must_use]
pub fn is_placed_by(replica: &ReplicaView, decision: &DecisionView) -> bool {
    is_about(decision, replica)
        && replica.phase != ReplicaPhase::Lost
        && match decision.level {
            DecisionLevel::Node => replica.token.is_some() && replica.token == decision.token,
            DecisionLevel::Cluster => {
                let cluster = replica.cluster.as_ref().map(ClusterName::as_str);
                cluster.is_some() && cluster == decision.chosen.as_deref()
            }
        }
}

/// Returns the standing of a candidate that has no score. Older members recorded it only in the filter's words.
fn rejected_standing(candidate: &Candidate) -> Standing {
    let is = |absence: Absence| candidate.filtered_by.as_deref() == Some(absence.text());
    match candidate.standing {
        Some(standing) => standing,
        None if is(Absence::NotAsked) => Standing::NotAsked,
        None if is(Absence::Unreachable) => Standing::Silent,
        None if candidate.bid.as_ref().is_some_and(|bid| bid.answer == BidAnswer::Silent) => Standing::Silent,
        None => Standing::Refused,
    }
}

/// Returns the filters that a candidate is recorded to fail.
fn failed_filters(candidate: &Candidate) -> Vec<String> {
    if candidate.failed_filters.is_empty() {
        candidate.filtered_by.iter().cloned().collect()
    } else {
        candidate.failed_filters.clone()
    }
}
