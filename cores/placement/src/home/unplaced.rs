//! The reason why a replica has no cluster.

use codeco_protocol::api::StatusReason;
use codeco_protocol::demands::CLUSTER_LABEL;
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::messages::{FilterReason, LastRejection, Refusal, WaitsFor};

use super::{App, Home, HomeReplica, ServiceSpec};
use crate::ranking::feasibility::main_obstacle;

/// The reason why a replica is not placed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Unplaced {
    /// The kind of obstacle, by which views assess the replica and choose their advice.
    pub reason: StatusReason,
    /// The evidence, which is only shown to users.
    pub message: String,
}

impl Unplaced {
    /// Returns a reason with its evidence.
    #[must_use]
    pub fn new(reason: StatusReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// Returns a reason that has no kind of its own.
    pub(super) fn other(message: impl Into<String>) -> Self {
        Self::new(StatusReason::Unschedulable, message)
    }

    /// Returns the reason of a replica that a cluster has just declined.
    pub(super) fn declined(refusal: &Refusal, message: String) -> Self {
        match refusal {
            Refusal::ServiceNameTaken(_) => Self::new(StatusReason::ServiceNameTaken, message),
            Refusal::NameTaken(_) | Refusal::HeldHere | Refusal::Other(_) => Self::other(message),
        }
    }
}

impl App {
    /// Returns the last rejection of a replica by a node, unless a change has since replaced the rejected version.
    #[must_use]
    pub fn rejection_of(&self, key: &(ServiceName, u32)) -> Option<&LastRejection> {
        let rejection = self.replicas.get(key)?.rejection.as_deref()?;
        self.is_up_to_date(self.service(&key.0)?, rejection.generation).then_some(rejection)
    }

    /// Returns the wait of a replica that must stop for its replacement, if its service never allows that.
    #[must_use]
    pub fn forbidden_stop(&self, key: &(ServiceName, u32)) -> Option<&WaitsFor> {
        let held = self.replicas.get(key)?.mandate.as_ref()?;
        let is_forbidden = held.rolling.is_some() && self.service(&key.0)?.max_unavailable == 0;
        held.waits_for.as_ref().filter(|wait| wait.must_stop_first && is_forbidden)
    }
}

impl Home {
    /// Returns a cluster that might take a service but could not bid, if its selectors seem to be what keeps it waiting.
    /// A cluster without a leader is not even listed, and only its name is known.
    #[must_use]
    pub fn unasked_cluster(&self, app: &App, service: &ServiceSpec) -> Option<ClusterName> {
        let waiting = app.entries(&service.name).find_map(|(_, entry)| entry.waiting.as_ref())?;
        let blames_selectors = match waiting.reason {
            StatusReason::NoMatchingNode => true,
            StatusReason::Unschedulable => !self.clusters.values().any(|facts| facts.suits(service)),
            _ => false,
        };
        if !blames_selectors {
            return None;
        }
        let named = service.cluster_selector.iter().find(|(key, _)| key == CLUSTER_LABEL);
        let is_unasked = |cluster: &&ClusterName| match self.clusters.get(*cluster) {
            Some(facts) => !facts.reachable && facts.suits(service),
            None => named.is_none_or(|(_, name)| name == cluster.as_str()),
        };
        let assigned = app.replicas.values().filter_map(|entry| Some(&entry.mandate.as_ref()?.cluster));
        assigned.chain(&self.founded).find(is_unasked).cloned()
    }
}

/// Returns the kind of obstacle after a round of bids in which every candidate was ruled out for `reasons`.
pub(super) fn obstacle_of(
    replica: &HomeReplica,
    reasons: &[(String, FilterReason)],
    was_refused_with_needs: bool,
) -> StatusReason {
    if replica.is_sourceless {
        StatusReason::SourceUnavailable
    } else if replica.declined.values().any(|decline| matches!(decline.reason, Refusal::ServiceNameTaken(_)))
    {
        main_obstacle(reasons, Some(StatusReason::ServiceNameTaken))
    } else if was_refused_with_needs {
        main_obstacle(reasons, Some(StatusReason::SourceUnavailable))
    } else {
        main_obstacle(reasons, None)
    }
}
