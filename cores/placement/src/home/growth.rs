//! Chooses the one cluster that is to add a node for a replica that fits nowhere. The choice is not journalled: a
//! lead forgets it unless the home repeats it.

use std::fmt;

use codeco_protocol::demands::HOSTNAME_LABEL;
use codeco_protocol::extension::Extensions;
use codeco_protocol::growth::{GrowFor, PLACEHOLDERS_MAX, WaitingReplica};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::messages::{Demand, FilterReason};
use codeco_protocol::units::{BootTime, Micros};

use super::bidding::{Bidding, RETRY_MAX};
use super::{App, Home, HomeReplica};
use crate::agent_labels::label_against_growth;

/// Time for which a replica waits before a cluster grows for it. Room often comes by itself, as in a rollout.
const PATIENCE: Micros = Micros::from_secs(5);
/// Time after which the next cluster is asked, because this one may have no autoscaler or have reached its limit.
const TURN: Micros = Micros::from_secs(600);
/// Number of rounds that may be lost or late before a lead stops asking for a node.
const ROUNDS_VALID: u64 = 4;
/// Further time for that, which covers the wait for bids.
const VALID_SLACK: Micros = Micros::from_secs(6);

/// The cluster that is to grow for a replica.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Growth {
    cluster: ClusterName,
    since: BootTime,
}

/// The reason why no cluster grows for a replica, whatever its nodes lack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum GrowthObstacle {
    /// It cannot run without a source of this class.
    Source(String),
    /// Its selectors depend on this label, which only agents know.
    AgentLabel(String),
}

impl fmt::Display for GrowthObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source(class) => write!(f, "a new node brings no source of the class {class}"),
            Self::AgentLabel(key) => write!(f, "only agents know the label {key}"),
        }
    }
}

impl App {
    pub(super) fn growth_obstacle(&self, demand: &Demand) -> Option<GrowthObstacle> {
        let key = (demand.replica.service.clone(), demand.replica.index);
        let source =
            self.required_needs_of(&key).into_iter().next().map(|need| GrowthObstacle::Source(need.class));
        source.or_else(|| label_against_growth(&demand.node_selector).map(GrowthObstacle::AgentLabel))
    }
}

impl HomeReplica {
    /// Returns the cluster that is chosen to grow for the replica. Every round asks it.
    pub(super) fn chosen_to_grow(&self) -> Option<&ClusterName> {
        self.growth.as_ref().map(|growth| &growth.cluster)
    }

    /// Returns that cluster once the replica has waited long enough.
    pub(super) fn growing_cluster(&self, now: BootTime) -> Option<&ClusterName> {
        self.growth
            .as_ref()
            .filter(|growth| now.since(growth.since) >= PATIENCE)
            .map(|growth| &growth.cluster)
    }
}

/// Returns `true` if a new node could be free of this obstacle.
fn is_cured_by_a_node(reason: &FilterReason) -> bool {
    match reason {
        FilterReason::Insufficient(_) | FilterReason::Label { .. } => true,
        FilterReason::Spread { place, max, .. } => place == "node" && *max == 1,
        _ => false,
    }
}

impl Home {
    /// Returns the cluster that is to grow after a round in which none took the replica.
    pub(super) fn next_growth(
        &self,
        now: BootTime,
        app: &App,
        demand: &Demand,
        bidding: &Bidding,
    ) -> Option<Growth> {
        let replica = &demand.replica;
        let entry = app.replica(&replica.service, replica.index)?;
        let present = entry.growth.as_deref();
        if (bidding.may_grow.is_empty() && present.is_none())
            || demand.node_selector.iter().any(|(key, _)| key == HOSTNAME_LABEL)
            || app.growth_obstacle(demand).is_some()
            || self.veto(now, app, replica, bidding).is_some()
        {
            return None;
        }
        let service = app.service(&replica.service)?;
        let key = (replica.service.clone(), replica.index);
        let would_help = |cluster: &&ClusterName| {
            let lines = bidding.answers.get(*cluster).into_iter().flatten();
            let mut reasons =
                lines.filter(|line| line.replica == *replica).flat_map(|line| &line.filter_reasons);
            !self.drained.contains(*cluster)
                && app.cluster_limit_filter(&key, service, cluster).is_none()
                && reasons.any(|(_, reason)| is_cured_by_a_node(reason))
        };
        let candidates: Vec<&ClusterName> = bidding.may_grow.iter().filter(would_help).collect();
        let Some(present) = present else {
            return candidates.first().map(|cluster| Growth { cluster: (*cluster).clone(), since: now });
        };
        // One late bid must not start a second cluster.
        let is_late =
            bidding.asked.contains(&present.cluster) && !bidding.answers.contains_key(&present.cluster);
        let may_stay = is_late || candidates.contains(&&present.cluster);
        if may_stay && (now.since(present.since) < TURN || candidates == [&present.cluster]) {
            return Some(present.clone());
        }
        let next = candidates.iter().find(|cluster| ***cluster > present.cluster).or(candidates.first())?;
        Some(Growth { cluster: (*next).clone(), since: now })
    }

    /// Adds to the fields of a bid request the replicas among `keys` for which `cluster` is to grow.
    pub(super) fn with_growth(
        &self,
        now: BootTime,
        app: &App,
        keys: &[(ServiceName, u32)],
        cluster: &ClusterName,
        mut fields: Extensions,
    ) -> Extensions {
        let is_its_turn = |key: &&(ServiceName, u32)| {
            app.replicas.get(*key).is_some_and(|entry| entry.growing_cluster(now) == Some(cluster))
        };
        let named = keys.iter().filter(is_its_turn).take(PLACEHOLDERS_MAX);
        let replicas: Vec<_> = named
            .map(|(service, index)| WaitingReplica { service: service.to_string(), index: *index })
            .collect();
        if !replicas.is_empty() {
            let valid_for_us = self.stretched(RETRY_MAX).0 * ROUNDS_VALID + VALID_SLACK.0;
            // A request has far fewer fields than a list can hold.
            let _ = fields.set(&GrowFor { replicas, valid_for_us });
        }
        fields
    }
}
