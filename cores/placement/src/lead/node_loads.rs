//! The expected load of each node: the weeks of its copies, added hour by hour.
//!
//! Adding them for every placement would take time in proportion to all replicas of the cluster. So the sum of a node's
//! copies at rest is cached, until one of them wakes or what is expected of them changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::MilliCpu;
use codeco_protocol::usage::{HourOfWeek, Use};

use super::constraints::{Occupant, copies_of};
use super::{Lead, Member};
use crate::ranking::usage::{Expected, Load};

/// The expected load of one node.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct NodeLoad {
    /// Shared with the cache until a copy is added.
    copies: Arc<Load>,
    /// The sum of the promises to its copies.
    promised: Resources,
    /// The CPU that its copies request beyond their promises.
    pub(super) trimmed: MilliCpu,
    /// The amount set aside for foreign pods, and for copies that the lead has given up. It counts in every hour.
    foreign: Use,
}

impl NodeLoad {
    pub(super) fn add(&mut self, expected: &Expected, requested: &Resources, promised: &Resources) {
        Arc::make_mut(&mut self.copies).add(expected);
        self.promised.cpu += promised.cpu;
        self.promised.memory += promised.memory;
        self.trimmed += requested.cpu.saturating_sub(promised.cpu);
    }

    /// Returns the highest load if `added` came too, and the first hour with the highest load of CPU.
    pub(super) fn peak_with(&self, added: &Load) -> (Use, HourOfWeek) {
        let (peak, hour) = self.copies.peak_with(added);
        let cpu = peak.cpu.saturating_add(self.foreign.cpu);
        (Use { cpu, memory: peak.memory.saturating_add(self.foreign.memory) }, hour)
    }
}

/// The expected load of each node.
pub(super) type NodeLoads = BTreeMap<NodeId, NodeLoad>;

impl Lead {
    /// Returns the expected load of each node, without the current copy of `except`. Returns `None` if there are
    /// no weeks.
    pub(super) fn node_loads(&self, except: Option<&ReplicaId>) -> Option<NodeLoads> {
        if !self.learned.has_weeks() {
            return None;
        }
        let mut awake_by_node: BTreeMap<NodeId, Vec<Occupant<'_>>> = BTreeMap::new();
        for copy in copies_of(self.mandates.awake()) {
            awake_by_node.entry(copy.node).or_default().push(copy);
        }
        // The cache counts a resting copy of `except`.
        let uncached = except.and_then(|replica| self.mandates.resting(replica)?.stage.placement());
        let load_of = |(node, member): (&NodeId, &Member)| {
            let cached =
                self.mandates.load_at_rest(*node).filter(|_| uncached.is_none_or(|p| p.node != *node));
            let fresh = || self.load_at_rest(*node, member, except);
            debug_assert!(
                cached.is_none_or(|cached| *cached == fresh()),
                "the cached load of {node:?} is current"
            );
            let mut load = cached.cloned().unwrap_or_else(fresh);
            let awake = awake_by_node.get(node).map_or(&[][..], Vec::as_slice);
            for copy in awake {
                self.add_copy(&mut load, copy, except);
            }
            let taken = Use::of(&member.facts.as_ref()?.capacity)
                .beyond(Use::of(&self.free_of(member, awake.iter())));
            load.foreign = taken.beyond(Use::of(&load.promised));
            Some((*node, load))
        };
        Some(self.members.iter().filter_map(load_of).collect())
    }

    /// Fills the gaps of the cache. Loads are right without this, but slow.
    pub(super) fn cache_loads(&mut self) {
        if !self.learned.has_weeks() {
            return;
        }
        let missing = self.members.iter().filter(|(node, _)| self.mandates.load_at_rest(**node).is_none());
        let loads: Vec<_> =
            missing.map(|(node, member)| (*node, self.load_at_rest(*node, member, None))).collect();
        self.mandates.keep_loads(loads);
    }

    /// Sums a node's copies at rest. The node lists them all, or they would be awake.
    fn load_at_rest(&self, node: NodeId, member: &Member, except: Option<&ReplicaId>) -> NodeLoad {
        let resting =
            member.held.keys().filter_map(|replica| Some((replica, self.mandates.resting(replica)?)));
        let mut load = NodeLoad::default();
        for copy in copies_of(resting).filter(|copy| copy.node == node) {
            self.add_copy(&mut load, &copy, except);
        }
        load
    }

    fn add_copy(&self, load: &mut NodeLoad, copy: &Occupant<'_>, except: Option<&ReplicaId>) {
        if except == Some(copy.replica) && !copy.outgoing {
            // Its promise must not pass for foreign use.
            load.add(&Expected::flat(Use::default()), copy.resources, copy.resources);
        } else {
            load.add(
                &self.expected(copy.replica, copy.context, copy.requested),
                copy.requested,
                copy.resources,
            );
        }
    }
}
