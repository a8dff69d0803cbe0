//! The state of each kind of object. It has only what is worth a record when it changes.
//!
//! Files and other members read these types as JSON, so a field may be added only with a default.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::sync::Arc;

use codeco_api::feed::{AppHealth, ClusterHealth, Subject, SubjectKind};
use codeco_protocol::api::{NodeStatus, ObjectView, Problem, ReplicaPhase, StatusReason};
use codeco_protocol::ids::{AppName, ClusterName, MemberId, Namespace, NodeName, ServiceName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

use super::advice::advise;
use super::problems::{Problems, unreachable_home};
use super::table::{State, Step};
use super::wording::{self, Telling};

/// The reason why a cluster is degraded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) enum ClusterTrouble {
    /// Its agents have only just started, which needs no operator.
    Starting,
    NoLead,
    Braked,
    /// A node is not ready, or the lead still waits for one.
    Nodes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct ClusterState {
    pub(in crate::acm) health: ClusterHealth,
    pub(in crate::acm) trouble: Option<ClusterTrouble>,
    /// `None` if it has had this health and trouble since before the log began.
    pub(in crate::acm) since: Option<WallTime>,
    pub(in crate::acm) nodes: u32,
    pub(in crate::acm) nodes_ready: u32,
    #[serde(default)]
    pub(in crate::acm) nodes_cordoned: u32,
    /// The replicas that its lead, or else its last one, has counted.
    #[serde(default)]
    pub(in crate::acm) replicas: u32,
    /// Its lead, or else its last one.
    pub(in crate::acm) lead: Option<NodeName>,
    /// The version of that lead's agent.
    pub(in crate::acm) version: Option<Arc<str>>,
    pub(in crate::acm) drained_since: Option<WallTime>,
}

/// The figures of a cluster that drift. Only the present ones are kept.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct Figures {
    pub(in crate::acm) load_percent: Option<u8>,
    pub(in crate::acm) carbon: Option<u16>,
    pub(in crate::acm) labels: Vec<(String, String)>,
}

impl State for ClusterState {
    type Key = ClusterName;
    const KIND: &'static str = "clusters";

    fn subject(key: &ClusterName) -> Subject {
        Subject { cluster: Some(key.clone()), ..Subject::of(SubjectKind::Cluster) }
    }

    fn tell(key: &ClusterName, step: Step<'_, Self>) -> Option<Telling> {
        wording::of_cluster(key, &step)
    }

    fn is_well(&self) -> bool {
        self.health == ClusterHealth::Well
    }

    fn follow(&mut self, before: &Self) {
        if self.health == before.health && self.trouble == before.trouble {
            self.since = before.since;
        }
        if self.lead.is_none() {
            self.replicas = before.replicas;
            self.lead.clone_from(&before.lead);
            self.version.clone_from(&before.version);
        }
        if self.health == ClusterHealth::Silent && before.health == ClusterHealth::Silent {
            self.nodes_ready = before.nodes_ready.min(self.nodes);
        }
        self.drained_since = self.drained_since.map(|now| before.drained_since.unwrap_or(now));
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::acm) struct NodeKey {
    pub(in crate::acm) cluster: ClusterName,
    pub(in crate::acm) name: NodeName,
}

/// An operator's order for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) enum Upkeep {
    Open,
    Cordoned,
    Draining,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct NodeState {
    pub(in crate::acm) status: NodeStatus,
    /// `None` if it has had this status since before the log began.
    pub(in crate::acm) since: Option<WallTime>,
    /// Its own reason for not being ready.
    pub(in crate::acm) reason: Option<Arc<str>>,
    pub(in crate::acm) is_lead: bool,
    /// True while it is not ready because its agent has only just started.
    pub(in crate::acm) is_starting: bool,
    pub(in crate::acm) is_certificate_due: bool,
    /// The message of the first problem that it runs with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::acm) condition: Option<Arc<str>>,
    pub(in crate::acm) upkeep: Upkeep,
    pub(in crate::acm) upkeep_since: WallTime,
    pub(in crate::acm) full_since: Option<WallTime>,
}

impl NodeState {
    /// Returns the state of a node that is not heard, and was last heard at `since` if that is known.
    pub(in crate::acm) fn unheard(before: Option<&Self>, since: Option<WallTime>) -> Self {
        Self {
            status: NodeStatus::Unknown,
            since,
            reason: None,
            is_lead: false,
            is_starting: false,
            is_certificate_due: false,
            condition: None,
            upkeep: before.map_or(Upkeep::Open, |before| before.upkeep),
            upkeep_since: before.map_or_default(|before| before.upkeep_since),
            full_since: before.and_then(|before| before.full_since),
        }
    }
}

impl State for NodeState {
    type Key = NodeKey;
    const KIND: &'static str = "nodes";

    fn subject(key: &NodeKey) -> Subject {
        Subject {
            cluster: Some(key.cluster.clone()),
            node: Some(key.name.clone()),
            ..Subject::of(SubjectKind::Node)
        }
    }

    fn tell(key: &NodeKey, step: Step<'_, Self>) -> Option<Telling> {
        wording::of_node(key, &step)
    }

    fn is_well(&self) -> bool {
        self.status == NodeStatus::Ready
    }

    fn follow(&mut self, before: &Self) {
        if self.status == before.status {
            self.since = before.since;
        }
        if self.upkeep == before.upkeep {
            self.upkeep_since = before.upkeep_since;
        }
        self.full_since = self.full_since.map(|now| before.full_since.unwrap_or(now));
    }

    fn is_reworded(&self, before: &Self) -> bool {
        Self { reason: before.reason.clone(), ..self.clone() } == *before
    }
}

/// The state of another member that is a hub. Its key is its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct HubState {
    pub(in crate::acm) is_heard: bool,
    pub(in crate::acm) since: WallTime,
}

impl State for HubState {
    type Key = String;
    const KIND: &'static str = "hubs";

    fn subject(key: &String) -> Subject {
        Subject { hub: Some(key.clone()), ..Subject::of(SubjectKind::Hub) }
    }

    fn tell(key: &String, step: Step<'_, Self>) -> Option<Telling> {
        wording::of_hub(key, &step)
    }

    fn is_well(&self) -> bool {
        self.is_heard
    }

    fn follow(&mut self, before: &Self) {
        if self.is_heard == before.is_heard {
            self.since = before.since;
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::acm) struct AppKey {
    pub(in crate::acm) namespace: Namespace,
    pub(in crate::acm) name: AppName,
}

/// The time that an answer describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tense {
    Present,
    Past,
}

/// The rollback that has made an application's present generation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct Rollback {
    pub(super) restored: u64,
    /// The failure for which the home has done it by itself.
    pub(super) failure: Option<String>,
    /// `None` if it was done before this member looked.
    pub(in crate::acm) at: Option<WallTime>,
}

/// The status of one of an application's conditions, and the time since which it has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct Dated(pub(in crate::acm) bool, pub(in crate::acm) WallTime);

impl Dated {
    fn follow(&mut self, before: Self) {
        if self.0 == before.0 {
            *self = before;
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct AppState {
    pub(in crate::acm) health: AppHealth,
    pub(in crate::acm) since: WallTime,
    /// True if `since` is only the time at which this member has found it so.
    #[serde(default)]
    pub(super) is_found: bool,
    pub(in crate::acm) generation: u64,
    /// The replicas that its manifest asks for.
    pub(super) declared: u32,
    /// Those of them that should run now.
    pub(super) wanted: u32,
    pub(super) ready: u32,
    pub(in crate::acm) is_deleting: bool,
    /// True if its generation has changed no workload. Only its home knows that.
    pub(super) keeps_workloads: bool,
    /// True while it changes after an order or a trouble. Only then is it news that it is well.
    pub(super) is_outcome_awaited: bool,
    pub(in crate::acm) all_ready: Dated,
    pub(in crate::acm) all_placed: Dated,
    pub(in crate::acm) progressing: Dated,
    #[serde(flatten)]
    pub(super) problems: Problems,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::acm) rollback: Option<Arc<Rollback>>,
    /// Its home, if that is another member. It is boxed because few applications have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::acm) home: Option<Box<MemberId>>,
}

impl AppState {
    /// Returns the time since which it has its health for its present reason, if that is known.
    pub(in crate::acm) fn known_since(&self) -> Option<WallTime> {
        let failed_run = self.problems.first().filter(|problem| problem.reason == StatusReason::JobFailed);
        failed_run.and_then(|run| run.since).or((!self.is_found).then_some(self.since))
    }

    /// Returns the problem that decides its health, if one does.
    pub(super) fn worst_problem(&self) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.reason.health().is_some())
    }

    /// Returns its problems with their next steps. `object` is the Kubernetes object that owns it.
    pub(in crate::acm) fn advised_problems(&self, key: &AppKey, object: Option<&ObjectView>) -> Vec<Problem> {
        self.problems.iter().map(|problem| advise(problem, key, self, object)).collect()
    }

    /// Notes that this member has not seen how this state came about.
    pub(in crate::acm) fn mark_found(&mut self) {
        self.is_found = self.health != AppHealth::Well;
        self.problems.forget_times();
        if let Some(rollback) = &mut self.rollback {
            Arc::make_mut(rollback).at = None;
        }
    }

    /// Gives the problems that it had `before` their earlier times.
    pub(in crate::acm) fn keep_times_of(&mut self, before: &Self) {
        self.problems.keep_times_of(&before.problems);
    }

    /// Returns this state for a time in which the application's home, another member, gives no answer.
    pub(in crate::acm) fn out_of_reach(&self, key: &AppKey, now: WallTime) -> Self {
        // A failed run stays, because no row may show it when the home answers again.
        let failed_runs = self.problems.iter().filter(|problem| problem.reason == StatusReason::JobFailed);
        let problems = Problems::new(failed_runs.cloned().chain([unreachable_home(key, None)]).collect());
        let health =
            problems.iter().find_map(|problem| problem.reason.health()).unwrap_or(AppHealth::Unknown);
        Self { health, since: now, is_found: false, ready: 0, problems, ..self.clone() }
    }
}

impl State for AppState {
    type Key = AppKey;
    const KIND: &'static str = "apps";

    fn subject(key: &AppKey) -> Subject {
        Subject {
            namespace: Some(key.namespace.clone()),
            app: Some(key.name.clone()),
            ..Subject::of(SubjectKind::App)
        }
    }

    fn tell(key: &AppKey, step: Step<'_, Self>) -> Option<Telling> {
        wording::of_app(key, &step)
    }

    fn is_well(&self) -> bool {
        self.health == AppHealth::Well
    }

    fn follow(&mut self, before: &Self) {
        let is_new_rollout = self.health == AppHealth::Changing && self.generation != before.generation;
        let reason = |state: &Self| state.worst_problem().map(|problem| problem.reason);
        let is_same_spell = self.health == before.health && reason(self) == reason(before);
        if is_same_spell && !is_new_rollout {
            self.since = before.since;
            self.is_found = before.is_found;
        } else if matches!(self.health, AppHealth::Short | AppHealth::Failed)
            && self.generation == before.generation
        {
            // The problem may have begun at any time while another home's application was out of sight.
            if before.is_found || (before.health == AppHealth::Unknown && before.home.is_some()) {
                self.is_found = true;
                self.problems.forget_times();
            }
        }
        self.keep_times_of(before);
        let was_quiet =
            before.is_well() || (before.health == AppHealth::Changing && !before.is_outcome_awaited);
        self.is_outcome_awaited &= is_new_rollout || !was_quiet;
        self.all_ready.follow(before.all_ready);
        self.all_placed.follow(before.all_placed);
        self.progressing.follow(before.progressing);
        let is_same_rollback = |(new, old): (&Arc<Rollback>, &Arc<Rollback>)| {
            new.restored == old.restored && new.failure == old.failure
        };
        if self.rollback.as_ref().zip(before.rollback.as_ref()).is_some_and(is_same_rollback) {
            self.rollback.clone_from(&before.rollback);
        }
    }

    fn is_reworded(&self, before: &Self) -> bool {
        self.problems.without_details() == before.problems.without_details()
            && Self { problems: before.problems.clone(), ..self.clone() } == *before
    }

    fn is_ordered(&self, before: &Self) -> bool {
        self.generation != before.generation || self.is_deleting != before.is_deleting
    }
}

/// One copy of a replica, or a replica without a copy: a row of `codeco get replicas`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::acm) struct ReplicaKey {
    pub(in crate::acm) app: AppKey,
    pub(in crate::acm) service: ServiceName,
    pub(in crate::acm) index: u32,
    pub(in crate::acm) cluster: Option<ClusterName>,
    pub(in crate::acm) node: Option<NodeName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct ReplicaState {
    pub(in crate::acm) phase: ReplicaPhase,
    /// True if it is `Starting` after a crash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_restarting: bool,
    pub(in crate::acm) since: WallTime,
}

impl ReplicaState {
    /// Returns the state of a copy whose node has dated its last change as `reported`. That counts only for the
    /// phases that a node brings about.
    pub(in crate::acm) fn new(phase: ReplicaPhase, restarts: u32, reported: WallTime, now: WallTime) -> Self {
        let is_reported =
            matches!(phase, ReplicaPhase::Running | ReplicaPhase::Finished | ReplicaPhase::Failed);
        let since = if is_reported && reported.0 > 0 { reported.min(now) } else { now };
        Self { phase, is_restarting: phase == ReplicaPhase::Starting && restarts > 0, since }
    }

    pub(in crate::acm) fn unknown(now: WallTime) -> Self {
        Self { phase: ReplicaPhase::Unknown, is_restarting: false, since: now }
    }
}

impl State for ReplicaState {
    type Key = ReplicaKey;
    const KIND: &'static str = "replicas";

    fn subject(key: &ReplicaKey) -> Subject {
        Subject {
            kind: SubjectKind::Replica,
            cluster: key.cluster.clone(),
            node: key.node.clone(),
            service: Some(key.service.clone()),
            index: Some(key.index),
            ..AppState::subject(&key.app)
        }
    }

    fn tell(key: &ReplicaKey, step: Step<'_, Self>) -> Option<Telling> {
        wording::of_replica(key, &step)
    }

    fn is_well(&self) -> bool {
        matches!(self.phase, ReplicaPhase::Running | ReplicaPhase::Finished)
    }

    fn follow(&mut self, before: &Self) {
        if self.phase == before.phase {
            self.since = before.since;
        }
    }
}
