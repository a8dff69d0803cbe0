//! The pure core of the log of changes.
//!
//! Its shell calls [`ChangeLog::resume`], and then offers the state of each object that may have changed. Every
//! change that a reader can see raises the version, and a stream's cursor names one.
//!
//! After a gap the log *catches up*. Members that are not heard yet look like failures, so until the shell ends that
//! phase, a state from before the gap gives way only to one that cannot be due to silence.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_api::feed::ClusterHealth;
use codeco_api::feed::{Gap, SubjectKind};
use codeco_protocol::api::ReplicaView;
use codeco_protocol::ids::{ClusterName, Namespace, NodeName, ServiceName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

use super::health::Hearing;
use super::reading::Overview;
use super::states::{
    AppKey, AppState, ClusterState, Figures, HubState, NodeKey, NodeState, ReplicaKey, ReplicaState,
};
use super::states::{ClusterTrouble, Upkeep};
use super::table::{History, Order, Outcome, Row, State, Table, Turn, Voice};

/// Maximum number of gaps. The log counts as begun at the end of the last one that is dropped.
const GAPS_MAX: usize = 64;
/// Maximum number of removed clusters, and of namespaces with dropped changes, that are remembered for streams.
const REMEMBERED_MAX: usize = if cfg!(test) { 2 } else { 1_024 };
/// The name that sorts before all others.
const FIRST_NAME: &str = "0";

/// The times at which a log was kept.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) begun: Option<WallTime>,
    /// The last time at which it is known to have been kept.
    pub(super) kept_until: WallTime,
    pub(super) gaps: Vec<Gap>,
}

/// The latest loss of a told change that a summary may have listed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Loss {
    /// The version at which it was pushed out.
    pub(super) at_version: u64,
    /// The highest version of the lost changes.
    pub(super) of_version: u64,
}

/// The member that keeps a log.
#[derive(Debug, Clone, Default)]
pub(super) struct Keeper {
    pub(super) name: String,
    pub(super) is_hub: bool,
    /// Differs for each run of the process, so that no cursor of an earlier one is continued.
    pub(super) life: u64,
}

/// The states of a fleet's objects, as one member sees them, and their changes.
#[derive(Debug, Default)]
pub(in crate::acm) struct ChangeLog {
    pub(super) keeper: Keeper,
    pub(in crate::acm) clusters: Table<ClusterState>,
    pub(in crate::acm) nodes: Table<NodeState>,
    pub(in crate::acm) hubs: Table<HubState>,
    pub(in crate::acm) apps: Table<AppState>,
    pub(in crate::acm) replicas: Table<ReplicaState>,
    pub(super) figures: BTreeMap<ClusterName, Figures>,
    pub(super) span: Span,
    pub(super) warnings: Vec<String>,
    pub(super) is_catching_up: bool,
    pub(super) version: u64,
    /// The oldest version that a stream can continue.
    pub(super) floor: u64,
    /// The version at which each cluster's cell has last changed, or gone.
    pub(super) cell_versions: BTreeMap<ClusterName, u64>,
    /// The losses by namespace; `None` stands for clusters, nodes and hubs.
    pub(super) losses: BTreeMap<Option<Namespace>, Loss>,
    /// The overviews of the present version, by the namespaces of their readers.
    pub(super) overviews: BTreeMap<Vec<Namespace>, Overview>,
}

impl ChangeLog {
    pub(super) fn histories(&self) -> [&dyn History; 5] {
        [&self.clusters, &self.nodes, &self.hubs, &self.apps, &self.replicas]
    }

    /// Begins or resumes the log. The time since it was last kept is a gap.
    pub(in crate::acm) fn resume(&mut self, now: WallTime) {
        let last = self.histories().into_iter().filter_map(History::last).max();
        let (version, last_record) = last.unwrap_or_default();
        if self.span.begun.is_some() {
            // A clock that has gone back leaves a gap without length.
            self.span.gaps.push(Gap { from: self.span.kept_until.max(last_record).min(now), to: now });
        }
        self.span.begun.get_or_insert(now);
        if self.span.gaps.len() > GAPS_MAX {
            self.span.begun = Some(self.span.gaps.remove(0).to);
        }
        self.span.kept_until = now;
        self.clusters.doubt();
        self.nodes.doubt();
        self.hubs.doubt();
        self.apps.doubt();
        self.replicas.doubt();
        self.is_catching_up = true;
        self.version = self.version.max(version);
        self.advance();
        self.floor = self.version;
    }

    /// Ends the catching up. The shell must then offer every object again.
    pub(in crate::acm) fn end_catching_up(&mut self) {
        self.is_catching_up = false;
        self.advance();
    }

    pub(in crate::acm) fn is_catching_up(&self) -> bool {
        self.is_catching_up
    }

    /// Returns the number of objects that were well before the last gap, and have not been heard since.
    pub(in crate::acm) fn awaited(&self) -> usize {
        self.clusters.awaited() + self.nodes.awaited() + self.hubs.awaited() + self.apps.awaited()
    }

    pub(in crate::acm) fn begun(&self) -> WallTime {
        self.span.begun.unwrap_or_default()
    }

    pub(in crate::acm) fn has_gaps(&self) -> bool {
        !self.span.gaps.is_empty()
    }

    /// Returns the beginning of the last gap: the last time at which anything that is not heard since was heard.
    pub(in crate::acm) fn last_gap_from(&self) -> Option<WallTime> {
        self.span.gaps.last().map(|gap| gap.from)
    }

    /// Returns this member's contact with a cluster.
    pub(in crate::acm) fn hearing(&self, cluster: &ClusterName) -> Hearing {
        match self.clusters.confirmed(cluster).map(|state| (state.health, state.trouble)) {
            None | Some((ClusterHealth::Silent | ClusterHealth::Unknown, _)) => Hearing::Silent,
            Some((_, Some(ClusterTrouble::NoLead))) => Hearing::Leaderless,
            Some(_) => Hearing::Led,
        }
    }

    /// Returns `true` if a copy's node or cluster is being drained.
    pub(in crate::acm) fn is_draining(&self, row: &ReplicaView) -> bool {
        let Some(cluster) = &row.cluster else { return false };
        let node =
            row.node.clone().and_then(|name| self.nodes.get(&NodeKey { cluster: cluster.clone(), name }));
        self.clusters.get(cluster).is_some_and(|state| state.drained_since.is_some())
            || node.is_some_and(|state| state.upkeep == Upkeep::Draining)
    }

    fn advance(&mut self) {
        self.version += 1;
        self.overviews.clear();
    }

    fn offer<S: State>(
        &mut self,
        table: fn(&mut Self) -> &mut Table<S>,
        key: &S::Key,
        state: Option<S>,
        turn: Turn,
    ) -> Outcome {
        let outcome = table(self).offer(key, state, turn);
        if outcome == Outcome::Changed {
            self.advance();
        }
        if let Some((subject, of_version)) = table(self).pushed_out.take() {
            self.floor = self.floor.max(of_version);
            if subject.kind != SubjectKind::Replica {
                self.note_loss(subject.namespace, of_version);
            }
        }
        outcome
    }

    fn turn(&self, at: WallTime, voice: Voice) -> Turn {
        Turn { version: self.version + 1, at, voice, order: None, is_catching_up: self.is_catching_up }
    }

    fn note_loss(&mut self, namespace: Option<Namespace>, of_version: u64) {
        let earlier = self.losses.get(&namespace).map_or(0, |loss| loss.of_version);
        self.losses.insert(namespace, Loss { at_version: self.version, of_version: of_version.max(earlier) });
        if self.losses.len() > REMEMBERED_MAX {
            self.losses.clear();
            self.floor = self.version;
        }
    }

    pub(in crate::acm) fn set_cluster(
        &mut self,
        now: WallTime,
        name: &ClusterName,
        state: Option<ClusterState>,
        voice: Voice,
    ) -> Outcome {
        let is_removal = state.is_none();
        let outcome = self.offer(|log| &mut log.clusters, name, state, self.turn(now, voice));
        if outcome == Outcome::Changed {
            self.cell_versions.insert(name.clone(), self.version);
            if is_removal {
                self.forget_cell(name);
            }
        }
        outcome
    }

    fn forget_cell(&mut self, name: &ClusterName) {
        self.figures.remove(name);
        let is_gone = |name: &&ClusterName| self.clusters.get(name).is_none();
        if self.cell_versions.keys().filter(is_gone).count() > REMEMBERED_MAX {
            self.cell_versions.clear();
            self.floor = self.version;
        }
    }

    /// Sets the figures of a cluster that has a state.
    pub(in crate::acm) fn set_figures(&mut self, name: &ClusterName, figures: Figures) {
        if self.clusters.get(name).is_some() && self.figures.get(name) != Some(&figures) {
            self.figures.insert(name.clone(), figures);
            self.advance();
            self.cell_versions.insert(name.clone(), self.version);
        }
    }

    pub(in crate::acm) fn set_node(
        &mut self,
        now: WallTime,
        key: &NodeKey,
        state: Option<NodeState>,
        voice: Voice,
    ) -> Outcome {
        self.offer(|log| &mut log.nodes, key, state, self.turn(now, voice))
    }

    pub(in crate::acm) fn set_hub(&mut self, now: WallTime, name: &str, state: Option<HubState>) -> Outcome {
        self.offer(|log| &mut log.hubs, &name.to_owned(), state, self.turn(now, Voice::Told))
    }

    pub(in crate::acm) fn set_app(
        &mut self,
        now: WallTime,
        key: &AppKey,
        state: Option<AppState>,
        voice: Voice,
        order: Option<Order>,
    ) -> Outcome {
        self.offer(|log| &mut log.apps, key, state, Turn { order, ..self.turn(now, voice) })
    }

    pub(in crate::acm) fn set_replica(
        &mut self,
        now: WallTime,
        key: &ReplicaKey,
        state: Option<ReplicaState>,
        voice: Voice,
    ) -> Outcome {
        self.offer(|log| &mut log.replicas, key, state, self.turn(now, voice))
    }

    /// Replaces the replicas `old` by `new`.
    pub(in crate::acm) fn replace_replicas(
        &mut self,
        now: WallTime,
        old: &[ReplicaKey],
        new: &BTreeMap<ReplicaKey, ReplicaState>,
        voice: Voice,
    ) {
        for key in old.iter().filter(|key| !new.contains_key(key)) {
            self.set_replica(now, key, None, voice);
        }
        for (key, state) in new {
            self.set_replica(now, key, Some(state.clone()), voice);
        }
    }

    /// Sets the reasons why the present states are incomplete. They MUST name nothing of a namespace.
    pub(in crate::acm) fn set_warnings(&mut self, warnings: Vec<String>) {
        if self.warnings != warnings {
            self.warnings = warnings;
            self.advance();
        }
    }

    pub(in crate::acm) fn nodes_of(&self, cluster: &ClusterName) -> Vec<Row<'_, NodeState>> {
        let Ok(name) = NodeName::new(FIRST_NAME) else { return Vec::new() };
        let from = self.nodes.iter_from(NodeKey { cluster: cluster.clone(), name });
        from.take_while(|row| row.key.cluster == *cluster).collect()
    }

    pub(in crate::acm) fn replicas_of(&self, app: &AppKey) -> Vec<ReplicaKey> {
        let Ok(service) = ServiceName::new(FIRST_NAME) else { return Vec::new() };
        let first = ReplicaKey { app: app.clone(), service, index: 0, cluster: None, node: None };
        self.replicas
            .iter_from(first)
            .take_while(|row| row.key.app == *app)
            .map(|row| row.key.clone())
            .collect()
    }

    /// Removes a cluster with its nodes.
    pub(in crate::acm) fn remove_cluster(&mut self, now: WallTime, name: &ClusterName) {
        let nodes: Vec<NodeKey> = self.nodes_of(name).iter().map(|row| row.key.clone()).collect();
        for key in &nodes {
            self.set_node(now, key, None, Voice::Quiet);
        }
        self.set_cluster(now, name, None, Voice::Told);
    }
}
