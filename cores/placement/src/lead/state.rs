//! The lead's state for each node and each mandate.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::{PlaceRules, Priority};
use codeco_protocol::ids::{Incarnation, NodeId, NodeName, ReplicaId};
use codeco_protocol::lease_free::LeaseFreeCopy;
use codeco_protocol::messages::{
    AppContext, HeldBrief, LastRejection, NodeFacts, ReplacePolicy, ReportOrder, Rollback, RunPhase,
};
use codeco_protocol::resources::Resources;
use codeco_protocol::scaling::RangeState;
use codeco_protocol::sources::{BoundSource, Need, WithoutSource};
use codeco_protocol::token::{Epoch, MandateId, Term, Token};
use codeco_protocol::units::{BootTime, Micros, WallTime};
use codeco_protocol::workload::{ChannelSpec, WorkloadSpec};

use super::cause::Cause;
use super::data::ReplicaData;
use super::following::SourcePlan;
use super::handover::StoredCheckpoint;
use super::image_search::{Holder, ImageSearch};
use super::images::Fetch;
use super::in_place::Delivery;
use super::jobs::PlacedRun;
use super::learned::UsageTerms;
use super::ports::Ports;
use super::replace;
use super::rest::NodeRest;
use super::waits::WaitReason;
use crate::extensions::JournalledExtensions;
use crate::node_sharing::NodeSharing;
use crate::rules::attempt::{Placement, Stage};
use crate::rules::lease::LeadLease;

/// A node, as its lead knows it.
#[derive(Debug, Clone, PartialEq)]
pub struct Member {
    /// Its name.
    pub name: NodeName,
    /// The facts it last reported.
    pub facts: Option<NodeFacts>,
    /// The time of its last report or lease request.
    pub last_report: Option<BootTime>,
    /// The lead's side of its lease.
    pub lease: LeadLease,
    /// The incarnation that has reported its copies in this term; `None` until then.
    pub reported: Option<Incarnation>,
    /// The copies it last listed.
    pub held: BTreeMap<ReplicaId, HeldBrief>,
    /// The old copies that it listed beside their successors in `held`.
    pub(super) predecessors: BTreeMap<ReplicaId, HeldBrief>,
    /// The copies in its last report that were started as `fence`, regardless of their current policy.
    pub(super) fenced: BTreeSet<Token>,
    /// The sources of the copies in its last report, and of those that were given up on it since.
    pub(super) bound: BTreeMap<ReplicaId, (Token, Vec<BoundSource>)>,
    /// The ports of the copies in its last report, and of those that were given up on it since.
    pub(super) ports: BTreeMap<Token, Ports>,
    /// The free resources it stated in its last refusal. Cleared by its next report or lease request.
    pub free_at_refusal: Option<Resources>,
    /// It was silent for the failover time and has not answered since.
    pub lost: bool,
    /// True while it is lost and its lease has not been waited out.
    pub(super) may_hold_lease: bool,
    /// The time of that loss.
    pub(super) lost_since: Option<BootTime>,
    /// True if its departure has been noted in this term, so that its grace begins only once.
    pub(super) has_left: bool,
    /// The sequence position of the message that `held` came from, so that older messages are ignored.
    pub order: ReportOrder,
    // The time at which `Fence`, the request for a report, is next sent.
    pub(super) next_fence: BootTime,
    pub(super) rest: NodeRest,
    /// True if it is lost without having announced a stop or being in maintenance.
    pub(super) is_in_outage: bool,
    /// The end of its last such outage.
    pub(super) back_from_outage: Option<BootTime>,
    /// True if it takes copies that are promised less than they request.
    pub(super) may_trim: bool,
    pub(super) in_place: Delivery,
}

/// A mandate of this cluster: the home's offer, the stage of the open attempt, and the lead's working state
/// for it.
#[derive(Debug, Clone, PartialEq)]
pub struct Mandate {
    /// The epoch under which it was given. The tokens of its copies carry this epoch.
    pub epoch: Epoch,
    /// The epoch of its current home, which is the epoch's owner. Greater than `epoch` once another home has
    /// adopted the application.
    pub home: Epoch,
    /// The mandate.
    pub mandate: MandateId,
    /// The workload to run.
    pub spec: WorkloadSpec,
    /// Labels its node must have.
    pub node_selector: Vec<(String, String)>,
    /// The application it belongs to.
    pub context: AppContext,
    /// Further placement rules.
    pub rules: PlaceRules,
    /// The host ports it needs exclusively.
    pub(super) ports: Ports,
    pub(super) sharing: NodeSharing,
    /// The claims that its node must have.
    pub(super) claims: Vec<String>,
    /// The claims from templates. Its node must have those that exist in the cluster.
    pub(super) own_claims: Vec<String>,
    /// The sources that each copy needs.
    pub(super) needs: Vec<Need>,
    pub(super) terms: UsageTerms,
    /// The stage of its current placement attempt, if there is one.
    pub stage: Stage,
    /// True if the home has recalled it.
    pub recalled: bool,
    /// True if the records say that no `fence` copy of an earlier version is left: see `failover.rs`.
    pub(super) is_unfenced: bool,
    /// Its `fence` copy that may run without a lease: see `lease_free.rs`.
    pub(super) lease_free: Option<LeaseFreeCopy>,
    /// Its part in the range of a scaled service: see `ranges.rs`.
    pub(super) range: Option<Box<RangeState>>,
    /// The checkpoint for its next copy.
    pub(super) checkpoint: Option<StoredCheckpoint>,
    /// Details of the copy in `stage`.
    pub placed: PlacedCopy,
    pub(super) data: ReplicaData,
    pub(super) search: NodeSearch,
    pub(super) change: Replacement,
    pub(super) holds: PlacementHolds,
    pub(super) reporting: HomeExchange,
    pub(super) extensions: JournalledExtensions,
}

/// The copy most recently assigned to a node.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct PlacedCopy {
    /// Its generation.
    pub generation: u64,
    /// Its phase, as reported by its node.
    pub run: RunPhase,
    /// The sequence position of the message that `run` came from, so that older messages are ignored.
    pub(super) run_order: ReportOrder,
    /// Grace period: a copy that was ready and is now reported as not yet ready may still be serving until
    /// this time.
    pub(super) ready_grace_until: BootTime,
    /// True if it was placed as `fence`, regardless of the current specification.
    pub(super) fenced: bool,
    /// The limit on its home's silence that it was placed with.
    pub(super) lost_after: Option<Micros>,
    /// Its run, if it was placed as a job, regardless of the current specification.
    pub(super) job: Option<PlacedRun>,
    /// Its token, if its own specification keeps data on the node.
    pub(super) with_data: Option<Token>,
    /// Its node's promise to it.
    pub resources: Resources,
    /// Its request; more than `resources` if it is trimmed.
    pub(super) requested: Resources,
    /// Its channels, which may be reserved on links.
    pub(super) channels: Vec<ChannelSpec>,
    pub(super) ports: Ports,
    pub(super) sharing: NodeSharing,
    /// The sources that it is bound to.
    pub(super) sources: Vec<BoundSource>,
    /// The reason why it stays without one of them.
    pub(super) without_source: Option<WithoutSource>,
    /// The time of the last event about that.
    pub(super) loss_announced_at: Option<BootTime>,
    /// The time at which an unanswered order is next resent.
    pub(super) next_send: BootTime,
}

/// The state of the search for a node.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct NodeSearch {
    pub(super) cause: Cause,
    pub(super) next_try: BootTime,
    // Nodes that refused the replica or did not answer, and are skipped for now.
    pub(super) refused: BTreeSet<NodeId>,
    /// Number of nodes that committed and then rejected the replica since it was last ready.
    pub(super) rejections: u32,
    /// The last of those rejections, for the home.
    pub(super) last_rejection: Option<Box<LastRejection>>,
    /// The start of the wait for the answer to a reservation.
    pub(super) reserve_sent_at: Option<BootTime>,
    // The time since which no node has been found.
    pub(super) idle_since: Option<BootTime>,
    // True once an event has reported that the replica cannot be placed.
    pub(super) unplaceable_reported: bool,
    /// True once an event has said that it waits for the node of a lease-free copy.
    pub(super) is_node_awaited: bool,
    /// The node chosen by a plan (a set of moves for the whole cluster), which may be the current node.
    pub(super) destination: Option<NodeId>,
    /// The node whose restart ended the last copy. The next copy prefers that node, because its files are
    /// there.
    pub(super) returns_to: Option<NodeId>,
    /// The last copy that may have run, as far as this lead knows.
    pub(super) last: Option<Placement>,
    /// The place that the next copy was found, when the last one left its source.
    pub(super) source_plan: Option<SourcePlan>,
    /// True if the sources of the last copy are no longer kept for the next one.
    pub(super) has_released_sources: bool,
    /// True once this leader has seen one of the replica's copies available.
    pub(super) has_served: bool,
}

/// The state of replacing one copy by the next.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Replacement {
    /// The home's permission to replace the current copy.
    pub(super) replace: ReplacePolicy,
    /// The copy that serves until the one in `stage` is ready.
    pub(super) outgoing: Option<super::outgoing::OutgoingCopy>,
    /// The earlier of two copies with the same version, as after the return of a lost node.
    pub(super) duplicate: Option<Token>,
    /// The copy that was told to stop before its node was lost. That order may still arrive.
    pub(super) told_to_stop: Option<Token>,
    /// The copy whose predecessor was lost with its node while it still served in that copy's place.
    pub(super) lost_predecessor_of: Option<Token>,
    /// The copy is marked for preemption by a replica of a higher class (priority) until this time.
    pub(super) preempt_until: Option<BootTime>,
    /// The class of the preempting replica.
    pub(super) preemptor_class: Priority,
    /// The reason why the last look at the copy did not replace it.
    pub(super) waits_for: Option<WaitReason>,
    /// The request for the images of the next copy, if this one must stop first.
    pub(super) fetch: Option<Box<Fetch>>,
    /// The questions about images for which the copy, or the next one, waits.
    pub(super) image_search: Option<Box<ImageSearch>>,
    /// The node that has those images, if the registry is unreachable.
    pub(super) image_holder: Option<Box<Holder>>,
}

/// Conditions that hold back the placement of the next copy.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct PlacementHolds {
    /// True if the replica may not run because its home is silent.
    pub(super) suspended: bool,
    /// The time at which the assignment last passed to another home in this term.
    pub(super) rehomed_at: BootTime,
    /// Set once the home has said that the replica has another one. Its later answers permit nothing.
    pub(super) disowned: Option<super::contact::Disowned>,
    /// True if its last copy was left on a lost node, or may be on a node that has not reported in this term.
    pub(super) on_missing_node: bool,
    /// True once an event has reported that the brake holds this replica.
    pub(super) brake_reported: bool,
    /// True if the whole cluster may have been off, and the home has not confirmed the mandate since: see
    /// `Hold::Unconfirmed`.
    pub(super) unconfirmed: bool,
    /// True if an earlier copy may still run without a lease: see `Hold::Unleased`.
    pub(super) unleased: bool,
    /// No node lists its copy, but the original of a cloned node may still run it until this time.
    pub(super) clone_wait_until: BootTime,
    /// The copy whose unobserved end alone has raised `clone_wait_until`, and the value before that.
    pub(super) unobserved: Option<(Token, BootTime)>,
    /// The time since which a job has been finished or waiting for its schedule: see `jobs.rs`.
    pub(super) finished: Option<WallTime>,
    /// The value of `finished` for which an event has reported that the clock is behind.
    pub(super) clock_reported_for: Option<WallTime>,
}

/// The state of the exchange with a mandate's home.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct HomeExchange {
    /// Generation of the home's latest specification, which the home may not have allowed to roll out yet.
    pub(super) newest_generation: u64,
    /// Unlike `newest_generation`, this includes the versions that the leader has refused, and expires.
    pub(super) offers: super::offer_order::OfferOrder,
    /// The time of the home's last offer.
    pub(super) offered_at: BootTime,
    // True once the home has been sent a report of a held copy of the current specification.
    pub(super) accepted: bool,
    /// The last report to the home.
    pub(super) last_report: Option<replace::HomeReport>,
    /// The latest rollback that this lead has followed.
    pub(super) rollback: Option<Rollback>,
    /// True if the last offer permitted an update, which was not taken because it fits on no node.
    pub(super) lacks_room_for_update: bool,
    /// True if its reports ask for more spares for its range. It is not journalled, because the scaler repeats its order.
    pub(super) asks_for_spares: bool,
}

/// A mandate that was handed back to its home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HandedBack {
    pub(super) epoch: Epoch,
    pub(super) mandate: MandateId,
    /// The lead's term at the time.
    pub(super) term: Term,
    /// The checkpoint that goes back with it, for a copy in another cluster.
    pub(super) checkpoint: Option<StoredCheckpoint>,
}

impl Member {
    /// Returns all copies that it last listed.
    pub(super) fn listed(&self) -> impl Iterator<Item = &HeldBrief> {
        self.predecessors.values().chain(self.held.values())
    }

    pub(super) fn copies_of(&self, replica: &ReplicaId) -> impl Iterator<Item = &HeldBrief> {
        self.predecessors.get(replica).into_iter().chain(self.held.get(replica))
    }

    pub(super) fn copy(&self, replica: &ReplicaId, token: Token) -> Option<&HeldBrief> {
        self.copies_of(replica).find(|copy| copy.token == token)
    }

    /// Replaces its list of copies. A node lists an old copy before its successor.
    pub(super) fn set_listed(&mut self, copies: Vec<HeldBrief>) {
        self.held.clear();
        self.predecessors.clear();
        for copy in copies {
            if let Some(old) = self.held.insert(copy.replica.clone(), copy) {
                self.predecessors.insert(old.replica.clone(), old);
            }
        }
    }

    pub(super) fn unlist(&mut self, replica: &ReplicaId, token: Token) {
        if self.copy(replica, token).is_some() {
            let copies =
                self.predecessors.remove_entry(replica).into_iter().chain(self.held.remove_entry(replica));
            self.held.extend(copies.filter(|(_, copy)| copy.token != token));
        }
    }

    pub(super) fn new(name: NodeName, now: BootTime) -> Self {
        Self {
            name,
            facts: None,
            last_report: None,
            lease: LeadLease::assumed(now),
            reported: None,
            held: BTreeMap::new(),
            predecessors: BTreeMap::new(),
            fenced: BTreeSet::new(),
            bound: BTreeMap::new(),
            ports: BTreeMap::new(),
            free_at_refusal: None,
            lost: false,
            may_hold_lease: false,
            lost_since: None,
            has_left: false,
            order: Default::default(),
            next_fence: now,
            rest: NodeRest::Awake,
            is_in_outage: false,
            back_from_outage: None,
            may_trim: false,
            in_place: Delivery::default(),
        }
    }
}

impl Mandate {
    /// Returns the generations of its copies: the present one, and the one that serves until that is ready.
    pub fn generations_of_copies(&self) -> impl Iterator<Item = u64> {
        let present = self.stage.placement().map(|_| self.placed.generation);
        present.into_iter().chain(self.change.outgoing.as_ref().map(|copy| copy.generation))
    }

    /// Returns `true` if `token` is its present copy, or the one that serves until that is ready.
    pub(super) fn has_copy(&self, token: Token) -> bool {
        let outgoing = self.change.outgoing.as_ref().map(|copy| copy.placement);
        self.stage.placement().into_iter().chain(outgoing).any(|p| p.token == token)
    }

    pub(super) fn new(
        epoch: Epoch,
        mandate: MandateId,
        mut spec: WorkloadSpec,
        node_selector: Vec<(String, String)>,
        context: AppContext,
        rules: PlaceRules,
    ) -> Self {
        Self {
            is_unfenced: spec.take_unfenced(),
            lease_free: spec.take_lease_free(),
            range: spec.take_range_state().map(Box::new),
            data: ReplicaData::take_from(&mut spec),
            checkpoint: StoredCheckpoint::from_spec(&spec),
            ports: Ports::of(&spec),
            sharing: NodeSharing::of(&spec),
            claims: spec.needed_claims(),
            own_claims: super::claims::own_claims_of(&spec),
            needs: spec.needs(),
            terms: UsageTerms::of(&spec),
            reporting: HomeExchange { newest_generation: spec.generation, ..HomeExchange::default() },
            epoch,
            home: epoch,
            mandate,
            spec,
            node_selector,
            context,
            rules,
            stage: Stage::Idle,
            recalled: false,
            placed: PlacedCopy::default(),
            search: NodeSearch::default(),
            change: Replacement::default(),
            holds: PlacementHolds::default(),
            extensions: JournalledExtensions::default(),
        }
    }
}
