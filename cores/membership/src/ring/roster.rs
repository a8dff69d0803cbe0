//! The roster maps member ids to dense indices. Ids are long, so per-member state is stored by index.

use std::collections::VecDeque;
use std::sync::Arc;

use codeco_protocol::ids::MemberId;
use codeco_protocol::splitmix::mix;
use parking_lot::Mutex;

use super::graph::{Graph, halves};

/// Number of cached graphs. A few suffice, because members' views differ only briefly.
const GRAPHS_MAX: usize = 16;

/// A bit set of indices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BitSet(Vec<u64>);

impl BitSet {
    /// Creates an empty set with capacity for indices below `len`.
    pub(super) fn with_capacity(len: usize) -> Self {
        Self(vec![0; len.div_ceil(64)])
    }

    pub(super) fn contains(&self, index: usize) -> bool {
        self.0.get(index / 64).is_some_and(|word| word >> (index % 64) & 1 == 1)
    }

    pub(super) fn set(&mut self, index: usize, value: bool) {
        if index / 64 >= self.0.len() {
            self.0.resize(index / 64 + 1, 0);
        }
        let (word, bit) = (&mut self.0[index / 64], 1 << (index % 64));
        *word = if value { *word | bit } else { *word & !bit };
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        let words = self.0.iter().zip(0_u32..).filter(|(word, _)| **word != 0);
        words.flat_map(|(word, word_index)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| 64 * word_index + bit)
        })
    }
}

/// A two-way map between member ids and indices.
#[derive(Debug, Clone)]
pub(super) struct Roster {
    ids: Vec<MemberId>,
    /// Open-addressing hash table with linear probing. A slot holds a member index plus one, or 0 if free. At
    /// least half of the slots are free.
    slots: Vec<u32>,
}

impl Roster {
    /// Assigns indices in the order given.
    pub(super) fn new(ids: Vec<MemberId>) -> Self {
        let mut roster = Self { ids, slots: Vec::new() };
        roster.rebuild_slots();
        roster
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    pub(super) fn id(&self, index: u32) -> MemberId {
        self.ids[index as usize]
    }

    pub(super) fn find(&self, id: MemberId) -> Option<u32> {
        let mut slot = self.first_slot(id);
        loop {
            let index = self.slots[slot].checked_sub(1)?;
            if self.id(index) == id {
                return Some(index);
            }
            // The number of slots is a power of two, so the mask wraps around.
            slot = (slot + 1) & (self.slots.len() - 1);
        }
    }

    pub(super) fn add(&mut self, id: MemberId) -> u32 {
        self.ids.push(id);
        let index = self.last_index();
        if 2 * self.ids.len() > self.slots.len() {
            self.rebuild_slots();
        } else {
            self.insert_slot(index);
        }
        index
    }

    /// Reassigns an index to another member.
    pub(super) fn replace(&mut self, index: u32, id: MemberId) {
        self.ids[index as usize] = id;
        self.rebuild_slots();
    }

    fn last_index(&self) -> u32 {
        u32::try_from(self.ids.len() - 1).unwrap_or(u32::MAX)
    }

    fn first_slot(&self, id: MemberId) -> usize {
        let [high, low] = halves(id);
        #[allow(clippy::cast_possible_truncation)]
        let hash = mix(high ^ mix(low)) as usize;
        hash & (self.slots.len() - 1)
    }

    fn insert_slot(&mut self, index: u32) {
        let mut slot = self.first_slot(self.id(index));
        while self.slots[slot] != 0 {
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        self.slots[slot] = index + 1;
    }

    fn rebuild_slots(&mut self) {
        self.slots = vec![0; (4 * self.ids.len()).next_power_of_two().max(16)];
        for index in 0..=self.last_index() {
            self.insert_slot(index);
        }
    }
}

/// A roster and a cache of monitoring graphs, shared by the failure detectors (`Ring`) of one process. It
/// makes large simulations smaller and faster, and does not change behaviour.
#[derive(Debug)]
pub struct SharedTopology {
    pub(super) roster: Arc<Roster>,
    graphs: Mutex<VecDeque<Arc<Graph>>>,
}

impl SharedTopology {
    /// Creates the shared state for rings of these members.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = MemberId>) -> Self {
        let roster = Arc::new(Roster::new(members.into_iter().collect()));
        Self { roster, graphs: Mutex::default() }
    }

    /// Returns the graph over `living`, building it if it is not cached.
    pub(super) fn graph(&self, living: &BitSet, rings: u64, mesh_max: usize) -> Arc<Graph> {
        let mut graphs = self.graphs.lock();
        if let Some(graph) = graphs.iter().find(|graph| graph.is_built_from(living, rings, mesh_max)) {
            return Arc::clone(graph);
        }
        let graph = Arc::new(Graph::build(&self.roster, living, rings, mesh_max));
        graphs.truncate(GRAPHS_MAX - 1);
        graphs.push_front(Arc::clone(&graph));
        graph
    }
}
