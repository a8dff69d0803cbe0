//! The state of each kind of object. It has only what is worth a record when it changes.
//!
//! Files and other members read these types as JSON, so a field may be added only with a default.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::sync::Arc;

use codeco_api::feed::{AppHealth, ClusterHealth, Subject, SubjectKind};
use codeco_protocol::api::{NodeStatus, ReplicaPhase};
use codeco_protocol::ids::{AppName, ClusterName, MemberId, Namespace, NodeName, ServiceName};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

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
            upkeep: before.map_or(Upkeep::Open, |before| before.upkeep),
            upkeep_since: before.map(|before| before.upkeep_since).unwrap_or_default(),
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

/// The reason why an application needs an operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) enum AppTrouble {
    /// Its rollout has stopped.
    Stopped,
    /// A replica has failed, is lost, or does not become ready.
    Lacking,
    /// A replica finds no place.
    Waiting,
    /// A replica waits for the node that has its data.
    AwaitsData,
    /// The last run of a job has failed.
    RunFailed,
}

/// A job's last run, which has failed. It is kept because the job's rows forget it at the next run, or after a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct FailedRun {
    pub(super) service: ServiceName,
    pub(super) index: u32,
    /// The time of the failure, if a node has reported it.
    pub(super) at: Option<WallTime>,
    pub(super) detail: Option<String>,
}

/// The explanation of a health other than `Well`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct Explanation {
    pub(super) message: String,
    /// The words of a node or a home. They change without a record, so the past has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) detail: Option<String>,
    /// The replica whose log may say more, as `SERVICE-INDEX`.
    pub(super) replica: Option<String>,
}

/// The time that an answer describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tense {
    Present,
    Past,
}

impl Explanation {
    pub(super) fn text(&self, tense: Tense) -> String {
        match self.detail.as_ref().filter(|_| tense == Tense::Present) {
            Some(detail) => format!("{}: {detail}", self.message),
            None => self.message.clone(),
        }
    }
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

/// The part of an application that is impaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(in crate::acm) enum Impaired {
    #[default]
    Scaling,
    Services,
}

/// A problem that an application can have while all its replicas are ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::acm) struct Impairment {
    #[serde(default)]
    pub(super) part: Impaired,
    /// The reason of the condition that is false, with its message as the detail.
    pub(super) explanation: Explanation,
    /// `None` if it has begun before this member looked.
    pub(super) since: Option<WallTime>,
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) trouble: Option<AppTrouble>,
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) explanation: Option<Arc<Explanation>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::acm) rollback: Option<Arc<Rollback>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) failed_run: Option<Arc<FailedRun>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) impairment: Option<Arc<Impairment>>,
    /// Its home, if that is another member. It is boxed because few applications have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::acm) home: Option<Box<MemberId>>,
}

impl AppState {
    /// Returns the time since which it has its health for its present reason, if that is known.
    pub(in crate::acm) fn known_since(&self) -> Option<WallTime> {
        let failed_run = self.failed_run.as_ref().filter(|_| self.trouble == Some(AppTrouble::RunFailed));
        failed_run.and_then(|run| run.at).or((!self.is_found).then_some(self.since))
    }

    /// Notes that this member has not seen how this state came about.
    pub(in crate::acm) fn mark_found(&mut self) {
        self.is_found = self.health != AppHealth::Well;
        if let Some(rollback) = &mut self.rollback {
            Arc::make_mut(rollback).at = None;
        }
        if let Some(impairment) = &mut self.impairment {
            Arc::make_mut(impairment).since = None;
        }
    }

    /// Returns this state for a time in which the application's home, another member, gives no answer.
    pub(in crate::acm) fn out_of_reach(&self, now: WallTime) -> Self {
        let explanation =
            Explanation { message: "its home gives no answer".to_owned(), detail: None, replica: None };
        Self {
            health: AppHealth::Unknown,
            trouble: None,
            since: now,
            is_found: false,
            ready: 0,
            explanation: Some(Arc::new(explanation)),
            impairment: None,
            ..self.clone()
        }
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
        self.health == AppHealth::Well && self.trouble.is_none()
    }

    fn follow(&mut self, before: &Self) {
        let is_new_rollout = self.health == AppHealth::Changing && self.generation != before.generation;
        let is_same_spell = self.health == before.health && self.trouble == before.trouble;
        if is_same_spell && !is_new_rollout {
            self.since = before.since;
            self.is_found = before.is_found;
        } else if self.trouble.is_some() && self.generation == before.generation {
            // The trouble may have begun at any time while another home's application was out of sight.
            self.is_found |=
                before.is_found || (before.health == AppHealth::Unknown && before.home.is_some());
        }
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
        if let Some((new, old)) = self.impairment.as_mut().zip(before.impairment.as_ref()) {
            Arc::make_mut(new).since = old.since;
        }
    }

    fn is_reworded(&self, before: &Self) -> bool {
        let is_same_but_for_detail = |(new, old): (&Arc<Explanation>, &Arc<Explanation>)| {
            new.message == old.message && new.replica == old.replica
        };
        let has_same_reason = |(new, old): (&Arc<Impairment>, &Arc<Impairment>)| {
            new.explanation.message == old.explanation.message
        };
        let mut as_before = self.clone();
        if self.explanation.as_ref().zip(before.explanation.as_ref()).is_some_and(is_same_but_for_detail) {
            as_before.explanation.clone_from(&before.explanation);
        }
        if self.impairment.as_ref().zip(before.impairment.as_ref()).is_some_and(has_same_reason) {
            as_before.impairment.clone_from(&before.impairment);
        }
        as_before == *before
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
    pub(in crate::acm) since: WallTime,
}

impl ReplicaState {
    /// Returns the state of a copy whose node has dated its last change as `reported`. That counts only for the
    /// phases that a node brings about.
    pub(in crate::acm) fn new(phase: ReplicaPhase, reported: WallTime, now: WallTime) -> Self {
        let is_reported =
            matches!(phase, ReplicaPhase::Running | ReplicaPhase::Finished | ReplicaPhase::Failed);
        Self { phase, since: if is_reported && reported.0 > 0 { reported.min(now) } else { now } }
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
