//! A lead's knowledge of each node and each mandate.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::{PlaceRules, Priority};
use codeco_protocol::ids::{Incarnation, NodeId, NodeName, ReplicaId};
use codeco_protocol::messages::{AppContext, HeldBrief, NodeFacts, Replace, RunPhase, Told};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::{ChannelSpec, WorkloadSpec};

use super::cause::Cause;
use super::handover::Left;
use super::replace;
use crate::attempt::{Placement, Stage};
use crate::lease::LeadLease;

/// A node, as its lead knows it.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its name.
    pub name: NodeName,
    /// Its latest word about itself.
    pub facts: Option<NodeFacts>,
    /// The time of that word.
    pub heard: Option<BootTime>,
    /// Its lease, from this side.
    pub lease: LeadLease,
    /// The incarnation that reported to this term.
    pub reported: Option<Incarnation>,
    /// Its copies when it was last heard.
    pub held: BTreeMap<ReplicaId, HeldBrief>,
    /// The copies of its last report that were started as `fence`, whatever their policy is by now.
    pub(super) fenced: BTreeSet<Token>,
    /// Its free room when it last refused, until it speaks of itself again.
    pub refused_with: Option<Resources>,
    /// Its lease was waited out and it has not answered since.
    pub lost: bool,
    /// The time of that loss.
    pub(super) lost_since: Option<BootTime>,
    /// The place of `held` among its messages.
    pub told: Told,
    pub(super) next_fence: BootTime,
}

/// A mandate of this cluster: the home's order, the stage of its open attempt, and one part for each concern.
#[derive(Debug, Clone, PartialEq)]
pub struct Mandate {
    /// The epoch it was given under: that of the tokens of its copies.
    pub epoch: Epoch,
    /// The right to speak for it; its owner is the home. Above `epoch` once another home has adopted the application.
    pub home: Epoch,
    /// The mandate.
    pub mandate: MandateId,
    /// The workload to run.
    pub spec: WorkloadSpec,
    /// Labels its node must have.
    pub node_selector: Vec<(String, String)>,
    /// The application around it.
    pub context: AppContext,
    /// Further rules for its place.
    pub rules: PlaceRules,
    /// Ports of its node that it needs for itself.
    pub(super) ports: BTreeSet<String>,
    /// Its open attempt.
    pub stage: Stage,
    /// The home wants it back.
    pub recalled: bool,
    /// The checkpoint for its next copy.
    pub(super) left: Option<Left>,
    /// The copy in `stage`.
    pub placed: Placed,
    pub(super) search: Search,
    pub(super) change: Change,
    pub(super) holds: Holds,
    pub(super) talk: Talk,
}

/// The copy that a node was given last.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Placed {
    /// Its generation.
    pub generation: u64,
    /// Its phase, as its node says.
    pub run: RunPhase,
    /// The place of `run` among that node's messages.
    pub(super) run_told: Told,
    /// Until then a copy that served, and of which its node says that it does not yet, may serve after all.
    pub(super) doubt_until: BootTime,
    /// It may run once only, whatever the specification says by now.
    pub(super) fenced: bool,
    pub(super) resources: Resources,
    /// Its channels, which may be reserved on links.
    pub(super) channels: Vec<ChannelSpec>,
    /// The next repeat of the order that its node has not answered.
    pub(super) next_send: BootTime,
}

/// The search for a node.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Search {
    pub(super) cause: Cause,
    pub(super) next_try: BootTime,
    pub(super) refused: BTreeSet<NodeId>,
    /// Rejections by nodes that had promised it, since it last served.
    pub(super) rejections: u32,
    /// The start of the wait for a node that was asked to reserve.
    pub(super) asked: Option<BootTime>,
    pub(super) idle_since: Option<BootTime>,
    pub(super) told_unplaceable: bool,
    /// Its node by a plan, which may be its present one.
    pub(super) destination: Option<NodeId>,
    /// The node whose restart has ended its copy: the next one goes there if it can, where its files are.
    pub(super) returns_to: Option<NodeId>,
    /// The last copy that may have run, as far as this lead knows.
    pub(super) last: Option<Placement>,
}

/// The replacement of one copy by the next.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Change {
    /// The home's permission to replace the present copy.
    pub(super) replace: Replace,
    /// The copy that serves until the one in `stage` is ready.
    pub(super) outgoing: Option<replace::Outgoing>,
    /// Until then it is to give way to a replica of a higher class.
    pub(super) gives_way: Option<BootTime>,
    /// The class of that replica.
    pub(super) makes_room_for: Priority,
}

/// Reasons for which no next copy is placed.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Holds {
    /// It may not run, because its home is silent.
    pub(super) suspended: bool,
    /// Its last copy was left behind on a lost node, or may be on one that has not been heard in this term.
    pub(super) adrift: bool,
    /// An event has said that the brake holds it.
    pub(super) told_held: bool,
    /// See [`super::marks::Doubt::Unconfirmed`].
    pub(super) unconfirmed: bool,
    /// See [`super::marks::Doubt::Unleased`].
    pub(super) unleased: bool,
    /// No node lists its copy: until then an earlier life of one may still run it.
    pub(super) twin_until: BootTime,
    /// A job has had nothing to do since then: see `jobs.rs`.
    pub(super) finished: Option<WallTime>,
}

/// The exchange with its home.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Talk {
    /// Generation of the home's latest specification, which need not be allowed yet.
    pub(super) newest: u64,
    /// The time of the home's last offer.
    pub(super) wanted_at: BootTime,
    pub(super) accepted: bool,
    /// The last report to the home.
    pub(super) told: Option<replace::Told>,
}

/// A mandate that went back to its home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HandedBack {
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    /// The lead's term at the time.
    pub(super) term: Term,
    /// The checkpoint that goes back with it, for a copy in another cluster.
    pub(super) left: Option<Left>,
}

impl Member {
    pub(super) fn new(name: NodeName, now: BootTime) -> Self {
        Self {
            name,
            facts: None,
            heard: None,
            lease: LeadLease::assumed(now),
            reported: None,
            held: BTreeMap::new(),
            fenced: BTreeSet::new(),
            refused_with: None,
            lost: false,
            lost_since: None,
            told: Default::default(),
            next_fence: now,
        }
    }
}

impl Mandate {
    pub(super) fn new(
        epoch: Epoch,
        mandate: MandateId,
        spec: WorkloadSpec,
        node_selector: Vec<(String, String)>,
        context: AppContext,
        rules: PlaceRules,
    ) -> Self {
        Self {
            left: Left::told(&spec),
            ports: spec.host_ports(),
            talk: Talk { newest: spec.generation, ..Talk::default() },
            epoch,
            home: epoch,
            mandate,
            spec,
            node_selector,
            context,
            rules,
            stage: Stage::Idle,
            recalled: false,
            placed: Placed::default(),
            search: Search::default(),
            change: Change::default(),
            holds: Holds::default(),
        }
    }
}
