//! One cluster's part of a log. An agent hears only its own cluster, and asks the leads of the others for theirs.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_api::feed::{ChangeView, ChangesQuery, ClusterHealth};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

use super::log::ChangeLog;
use super::states::{AppKey, ClusterState, Figures, NodeKey, NodeState, ReplicaKey, ReplicaState};
use super::table::Voice;

/// A question to a lead, which travels as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::acm) enum ClusterQuery {
    /// The states at a time, or the present ones.
    States(Option<WallTime>),
    Changes(ChangesQuery),
}

/// A lead's answer, which travels as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::acm) struct ClusterReport {
    pub(in crate::acm) cluster: ClusterName,
    /// False if the lead kept no log at the time in question.
    pub(in crate::acm) is_covered: bool,
    /// True if changes, replicas or nodes are left out, because they are too many.
    pub(in crate::acm) is_cut: bool,
    pub(super) state: Option<ClusterState>,
    pub(super) figures: Option<Figures>,
    pub(super) nodes: Vec<(NodeKey, NodeState)>,
    pub(super) replicas: Vec<(ReplicaKey, ReplicaState)>,
    pub(super) changes: Vec<ChangeView>,
}

impl ClusterReport {
    /// Drops a quarter of its changes, or else of its replicas or nodes. Returns `false` if it has none.
    pub(in crate::acm) fn shorten(&mut self) -> bool {
        self.is_cut = true;
        let has_any = !(self.changes.is_empty() && self.replicas.is_empty() && self.nodes.is_empty());
        if !self.changes.is_empty() {
            self.changes.truncate(self.changes.len() * 3 / 4);
        } else if !self.replicas.is_empty() {
            self.replicas.truncate(self.replicas.len() * 3 / 4);
        } else {
            self.nodes.truncate(self.nodes.len() * 3 / 4);
        }
        has_any
    }

    /// Drops all that is not about the report's own cluster.
    pub(in crate::acm) fn confine(&mut self) {
        let cluster = Some(&self.cluster);
        self.nodes.retain(|(key, _)| Some(&key.cluster) == cluster);
        self.replicas.retain(|(key, _)| key.cluster.as_ref() == cluster && key.node.is_some());
        self.changes.retain(|change| change.subject.cluster.as_ref() == cluster);
    }
}

impl ChangeLog {
    /// Answers a question about this member's own `cluster`.
    pub(in crate::acm) fn report(&self, cluster: &ClusterName, query: &ClusterQuery) -> ClusterReport {
        let mut report = ClusterReport {
            cluster: cluster.clone(),
            is_covered: true,
            is_cut: false,
            state: None,
            figures: None,
            nodes: Vec::new(),
            replicas: Vec::new(),
            changes: Vec::new(),
        };
        let at = match query {
            ClusterQuery::States(at) => *at,
            ClusterQuery::Changes(query) => {
                return ClusterReport { changes: self.changes_in(cluster, query), ..report };
            }
        };
        let own = self.clusters.rows_at(at).into_iter().find(|row| row.key == cluster);
        report.is_covered =
            at.is_none_or(|at| self.covers(at)) && own.as_ref().is_some_and(|row| row.is_confirmed);
        report.state = own.map(|row| row.state.clone());
        report.figures = self.figures.get(cluster).cloned();
        let nodes = self.nodes.rows_at(at).into_iter().filter(|row| row.key.cluster == *cluster);
        report.nodes = nodes.map(|row| (row.key.clone(), row.state.clone())).collect();
        let replicas =
            self.replicas.rows_at(at).into_iter().filter(|row| row.key.cluster.as_ref() == Some(cluster));
        report.replicas = replicas.map(|row| (row.key.clone(), row.state.clone())).collect();
        report
    }

    /// Returns `true` for an application of this member's own home, which knows its replicas in every cluster.
    fn is_own(&self, app: &AppKey) -> bool {
        self.apps.get(app).is_some_and(|state| state.home.is_none())
    }

    /// Returns the copies on the nodes of each cluster, except those of this member's own applications.
    pub(in crate::acm) fn copies_by_cluster(&self) -> BTreeMap<ClusterName, Vec<ReplicaKey>> {
        let mut copies: BTreeMap<ClusterName, Vec<ReplicaKey>> = BTreeMap::new();
        for row in self.replicas.iter().filter(|row| row.key.node.is_some() && !self.is_own(&row.key.app)) {
            if let Some(cluster) = &row.key.cluster {
                copies.entry(cluster.clone()).or_default().push(row.key.clone());
            }
        }
        copies
    }

    /// Takes over the present states of another cluster. `copies` are those that the log has there.
    pub(in crate::acm) fn adopt(
        &mut self,
        now: WallTime,
        report: ClusterReport,
        copies: &[ReplicaKey],
        voice: Voice,
    ) {
        let name = report.cluster;
        // The times of nodes that were out of sight are this member's own, and must not outlast the true ones.
        let was_in_sight =
            self.clusters.get(&name).is_some_and(|state| state.health != ClusterHealth::Unknown);
        self.set_cluster(now, &name, report.state, voice);
        self.set_figures(&name, report.figures.unwrap_or_default());
        let nodes: BTreeMap<_, _> = report.nodes.into_iter().collect();
        let known = self.nodes_of(&name);
        let gone: Vec<_> = known
            .iter()
            .map(|row| row.key.clone())
            .filter(|key| !was_in_sight || !nodes.contains_key(key))
            .collect();
        for key in &gone {
            self.set_node(now, key, None, voice);
        }
        for (key, state) in nodes {
            self.set_node(now, &key, Some(state), voice);
        }
        let replicas = report.replicas.into_iter().filter(|(key, _)| !self.is_own(&key.app)).collect();
        self.replace_replicas(now, copies, &replicas, voice);
    }

    /// Marks another cluster, its nodes and the `copies` there as unknown.
    pub(in crate::acm) fn lose_sight(
        &mut self,
        now: WallTime,
        name: &ClusterName,
        copies: &[ReplicaKey],
        voice: Voice,
    ) {
        let before = self.clusters.get(name);
        // A cluster that a first look finds so may have been silent for long.
        let since = (voice == Voice::Told).then_some(now);
        let state = ClusterState {
            health: ClusterHealth::Unknown,
            trouble: None,
            since,
            nodes: before.map_or(0, |before| before.nodes),
            nodes_ready: 0,
            nodes_cordoned: before.map_or(0, |before| before.nodes_cordoned),
            replicas: 0,
            lead: None,
            version: None,
            drained_since: before.and_then(|before| before.drained_since),
        };
        self.set_cluster(now, name, Some(state), voice);
        let known = self.nodes_of(name);
        let nodes: Vec<_> =
            known.iter().map(|row| (row.key.clone(), NodeState::unheard(Some(row.state), since))).collect();
        for (key, state) in nodes {
            self.set_node(now, &key, Some(state), Voice::Quiet);
        }
        for key in copies {
            let state = ReplicaState::unknown(now);
            self.set_replica(now, key, Some(state), Voice::Quiet);
        }
    }
}
