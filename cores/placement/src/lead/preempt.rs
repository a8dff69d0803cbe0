//! Preemption: if a replica fits nowhere and no moves can make room, copies of lower classes (priorities) are
//! stopped or moved.
//!
//! The victims are as few as possible, of the lowest classes, and all on one node that otherwise suits the
//! replica. As in a drain, their homes decide when each may stop, so no service has more copies down than it
//! allows. Victims that fit elsewhere move there. Preemptions are not journalled: a home that still finds no
//! place asks again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::Priority;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{ReplacePolicy, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros, MilliCpu};

use super::binding::Choice;
use super::placing::weighing;
use super::unmet::UnmetDemand;
use super::{Cause, Lead, LeadConfig, LeadNote, LeadOutput, Mandate};
use crate::ranking::score;
use crate::ranking::score::Site;
use crate::rules::attempt::Stage;

/// The time a copy stays marked for preemption. By then the preempting replica has the room, has found
/// another place, or is requested again.
const PREEMPTION_TTL: Micros = Micros::from_secs(20);
/// The time that freed room stays reserved for the preempting replica, whose home asks once per second.
const FREED_ROOM_HOLD: Micros = Micros::from_secs(3);
/// Maximum number of replicas that preempt others at the same time.
const PREEMPTORS_MAX: usize = 8;

/// A copy chosen for preemption.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Preemption {
    /// The replica.
    pub replica: ReplicaId,
    /// Its copy.
    pub token: Token,
    /// The name of the replica that needs the room, for display.
    pub in_favour_of: String,
    /// The class of the replica that needs the room.
    pub class: Priority,
}

/// The cost of preempting on a node: the victims' highest class, their number, and their total CPU.
type PreemptionCost = (Option<Priority>, usize, MilliCpu);
/// A copy that may be preempted: its replica, mandate and token.
type Victim<'a> = (&'a ReplicaId, &'a Mandate, Token);

/// Nodes on which room was freed, each with the lowest class that may use it and the end of that restriction.
pub(super) type FreedRoom = BTreeMap<NodeId, (Priority, BootTime)>;

/// Nodes whose room is set aside for a preempting replica, each with that replica's class.
pub(super) struct EarmarkedNodes(BTreeMap<NodeId, Priority>);

impl EarmarkedNodes {
    /// Returns the nodes that are set aside for a class above `class`.
    pub(super) fn closed_to(&self, class: Priority) -> impl Iterator<Item = NodeId> {
        self.0.iter().filter(move |(_, meant_for)| **meant_for > class).map(|(node, _)| *node)
    }
}

impl Lead {
    /// Chooses the copies to preempt for the `waiting` replicas that fit nowhere, serving the highest classes
    /// first.
    #[must_use]
    pub fn preemptions(&self, now: BootTime, waiting: &[ReplicaId]) -> Vec<Preemption> {
        let mut demands: Vec<&UnmetDemand> =
            waiting.iter().filter_map(|replica| self.unmet.eligible_for_preemption(now, replica)).collect();
        demands.sort_by_key(|unmet| Reverse(unmet.context.demands.priority));
        demands.truncate(PREEMPTORS_MAX);
        // A node that is already being vacated is meant for one of these replicas.
        let mut taken: BTreeSet<NodeId> = self.nodes_vacated(now).collect();
        let mut preemptions = Vec::new();
        for unmet in demands {
            let Some((node, copies)) = self.cheapest_preemption(now, unmet, &taken) else { continue };
            taken.insert(node);
            let (app, preemptor) = (&unmet.context, &unmet.demand.replica);
            let in_favour_of =
                format!("{}/{}/{}-{}", app.namespace, app.name, preemptor.service, preemptor.index);
            preemptions.extend(copies.into_iter().map(|(replica, _, token)| Preemption {
                replica: replica.clone(),
                token,
                in_favour_of: in_favour_of.clone(),
                class: app.demands.priority,
            }));
        }
        preemptions
    }

    /// Marks copies for preemption. Copies that have changed since they were chosen are skipped.
    pub fn preempt(&mut self, now: BootTime, copies: &[Preemption], out: &mut Vec<LeadOutput>) {
        if !(self.may_act(now) && self.ready) {
            return;
        }
        for Preemption { replica, token, in_favour_of, class } in copies {
            let Some(m) = self.mandates.get_mut(replica) else { continue };
            let Some(p) = m.stage.placement().filter(|p| p.token == *token && m.is_preemptible()) else {
                continue;
            };
            // Any earlier permission from the home was for another purpose.
            (m.change.preempt_until, m.change.preemptor_class, m.change.replace) =
                (Some(now + PREEMPTION_TTL), *class, ReplacePolicy::Keep);
            let node = self.name_of(p.node);
            out.push(LeadOutput::Note(LeadNote::Preempted(replica.clone(), node, in_favour_of.clone())));
        }
    }

    /// Cancels preemptions that have timed out. Freed room stays set aside at least until all victims on that
    /// node have left.
    pub(super) fn expire_preemptions(&mut self, now: BootTime) {
        let is_over = |m: &Mandate| m.change.preempt_until.is_some_and(|until| now >= until);
        self.mandates.for_each_awake(|_, m| {
            if is_over(m) && !matches!(m.stage, Stage::Closing(_)) {
                m.change.preempt_until = None;
            }
        });
        let being_vacated: BTreeSet<NodeId> = self.nodes_vacated(now).collect();
        let extended_until = now + self.config.freed_room_hold();
        self.made_room.retain(|node, (_, until)| {
            if being_vacated.contains(node) {
                *until = extended_until;
            }
            now < *until
        });
    }

    /// Records that a copy has left `node` to make room for a replica of `class`.
    pub(super) fn on_room_freed(&mut self, now: BootTime, node: NodeId, class: Priority) {
        let until = now + self.config.freed_room_hold();
        let entry = self.made_room.entry(node).or_insert((class, until));
        // Keep the higher class, and restart the time.
        *entry = (entry.0.max(class), until);
    }

    /// Returns `true` if all victims on `node` may stop, since stopping only some would be useless. A victim
    /// that is still moving elsewhere may have to stay.
    pub(super) fn all_victims_may_stop(&self, now: BootTime, node: NodeId) -> bool {
        let awake = || self.mandates.awake().map(|(_, m)| m);
        let is_victim_on_node = |m: &&Mandate| {
            m.change.preempt_until.is_some() && m.stage.placement().is_some_and(|p| p.node == node)
        };
        let may_stop = |m: &Mandate| {
            m.change.replace == ReplacePolicy::StopFirst || matches!(m.stage, Stage::Closing(_))
        };
        let is_moving_away = |m: &Mandate| m.change.outgoing.is_some() && m.vacates(now) == Some(node);
        awake().filter(is_victim_on_node).all(may_stop) && !awake().any(is_moving_away)
    }

    /// Returns the nodes that preempted copies are to leave.
    fn nodes_vacated(&self, now: BootTime) -> impl Iterator<Item = NodeId> {
        self.mandates.awake().filter_map(move |(_, m)| m.vacates(now))
    }

    /// Returns the nodes on which preemption is freeing room or has freed it.
    pub(super) fn earmarked_nodes(&self, now: BootTime) -> EarmarkedNodes {
        let freed = self.made_room.iter().filter(|(_, (_, until))| now < *until);
        let mut classes: BTreeMap<NodeId, Priority> =
            freed.map(|(node, (class, _))| (*node, *class)).collect();
        for m in self.mandates.awake().map(|(_, m)| m) {
            if let Some(node) = m.vacates(now) {
                let class = classes.entry(node).or_insert(m.change.preemptor_class);
                *class = m.change.preemptor_class.max(*class);
            }
        }
        EarmarkedNodes(classes)
    }

    /// Returns the node with the lowest preemption cost, and the victims on it.
    fn cheapest_preemption(
        &self,
        now: BootTime,
        demand: &UnmetDemand,
        taken: &BTreeSet<NodeId>,
    ) -> Option<(NodeId, Vec<Victim<'_>>)> {
        let refused = BTreeSet::new();
        let class = demand.context.demands.priority;
        let request = demand.node_request(&refused).choosing(Choice::Preempting(class));
        let victims_by_node = self.victims_below(class);
        let occupants = self.occupants(&request);
        let binder = self.binder(now, &request, &occupants.holders);
        let options = self.sites_among(now, &request, &occupants).into_iter().filter_map(|site| {
            if site.ruled_out.is_some() || taken.contains(&site.id) {
                return None;
            }
            let candidates = victims_by_node.get(&site.id).map_or(&[][..], Vec::as_slice);
            // The holders of its devices give way in any case, and their room counts first.
            let holders = binder.victims(site.id);
            let (mut copies, others): (Vec<Victim<'_>>, Vec<Victim<'_>>) =
                candidates.iter().partition(|(replica, ..)| holders.contains(replica));
            let free =
                copies.iter().fold(site.free.clone(), |free, (_, m, _)| free.plus(&m.placed.resources));
            let (for_room, free) = pick_victims(&others, &free, request.resources)?;
            copies.extend(for_room);
            let site = Site { free, ..site };
            let id = site.id;
            // With the victims gone, the node must pass the remaining filters too.
            score::rank(&[site], request.resources, request.selector, weighing(request.context)).best()?;
            Some((preemption_cost(&copies), id, copies))
        });
        let (_, node, copies) = options.min_by_key(|(cost, node, _)| (*cost, *node))?;
        Some((node, copies))
    }

    /// Returns the preemptible copies below `class` on each node: lowest class first, and largest first
    /// within a class.
    fn victims_below(&self, class: Priority) -> BTreeMap<NodeId, Vec<Victim<'_>>> {
        let mut by_node: BTreeMap<NodeId, Vec<Victim<'_>>> = BTreeMap::new();
        for (replica, m) in self.mandates.iter().filter(|(_, m)| m.class() < class && m.is_preemptible()) {
            if let Some(p) = m.stage.placement() {
                by_node.entry(p.node).or_default().push((replica, m, p.token));
            }
        }
        let size = |m: &Mandate| (m.placed.resources.cpu, m.placed.resources.memory);
        by_node
            .values_mut()
            .for_each(|victims| victims.sort_by_key(|(_, m, _)| (m.class(), Reverse(size(m)))));
        by_node
    }
}

impl LeadConfig {
    /// Returns [`FREED_ROOM_HOLD`] plus a third of the failover time, the interval at which a node reports its free
    /// resources.
    pub(super) fn freed_room_hold(&self) -> Micros {
        FREED_ROOM_HOLD + Micros(self.pace().duration.0 / 3)
    }
}

impl Mandate {
    pub(super) fn class(&self) -> Priority {
        self.context.demands.priority
    }

    pub(super) fn is_preemptible(&self) -> bool {
        matches!(self.stage, Stage::Held(_))
            && self.change.outgoing.is_none()
            && self.change.preempt_until.is_none()
            // A finished job would run again.
            && self.placed.run != RunPhase::Finished
            && !(self.recalled || self.holds.suspended)
    }

    /// Returns the node that this replica must leave because it is preempted.
    fn vacates(&self, now: BootTime) -> Option<NodeId> {
        // A victim is either the outgoing copy, which serves while its replacement starts elsewhere, or the
        // current one.
        let moving = self
            .change
            .outgoing
            .as_ref()
            .filter(|outgoing| outgoing.preempt_until.is_some_and(|until| now < until));
        let current = || self.stage.placement().filter(|_| self.change.preempt_until.is_some());
        moving.map(|outgoing| outgoing.placement).or_else(current).map(|p| p.node)
    }

    /// Returns `true` if `token` is a preempted copy that kept serving until its replacement was ready
    /// elsewhere.
    pub(super) fn has_moved_away(&self, token: Token) -> bool {
        self.change
            .outgoing
            .as_ref()
            .is_some_and(|outgoing| outgoing.placement.token == token && outgoing.preempt_until.is_some())
    }

    /// Returns the nodes that this replica must avoid: those that refused it, and those set aside for higher
    /// classes. Unless it was preempted, it may return to its last node, for example after being stopped for
    /// an update.
    pub(super) fn excluded_nodes(&self, earmarked: &EarmarkedNodes) -> BTreeSet<NodeId> {
        let last_node = self.search.last.map(|p| p.node).filter(|_| self.search.cause != Cause::Preempted);
        let set_aside = earmarked.closed_to(self.class()).filter(|node| Some(*node) != last_node);
        self.search.refused.iter().copied().chain(set_aside).collect()
    }
}

/// Picks victims from `candidates`, in order, until `wanted` fits, then drops those that turn out to be
/// unnecessary. Returns them and the resulting free resources. At most one copy per service is picked, since
/// most homes allow no more to stop at a time.
fn pick_victims<'a>(
    candidates: &[Victim<'a>],
    free: &Resources,
    wanted: &Resources,
) -> Option<(Vec<Victim<'a>>, Resources)> {
    let (mut free, mut copies) = (free.clone(), Vec::new());
    for copy in candidates {
        if wanted.fits_in(&free) {
            break;
        }
        // A `Victim` is a tuple: `.0` is its replica and `.1` its mandate.
        let is_same_service =
            |(other, ..): &Victim<'_>| (other.app, &other.service) == (copy.0.app, &copy.0.service);
        if copies.iter().any(is_same_service) {
            continue;
        }
        free = free.plus(&copy.1.placed.resources);
        copies.push(*copy);
    }
    if !wanted.fits_in(&free) {
        return None;
    }
    // Try to spare each victim, starting with the last one picked.
    for index in (0..copies.len()).rev() {
        let without = free.minus(&copies[index].1.placed.resources);
        if wanted.fits_in(&without) {
            free = without;
            copies.remove(index);
        }
    }
    Some((copies, free))
}

fn preemption_cost(copies: &[Victim<'_>]) -> PreemptionCost {
    let cpu = copies.iter().map(|(_, m, _)| m.placed.resources.cpu.0).sum();
    (copies.iter().map(|(_, m, _)| m.class()).max(), copies.len(), MilliCpu(cpu))
}
