//! Simulated annealing: takes random steps, and accepts those that increase the cost less often as the
//! temperature falls (Kirkpatrick, Gelatt & Vecchi, «Optimization by Simulated Annealing», 1983).
//!
//! There are six kinds of step:
//!
//! - shift: one replica moves;
//! - swap: two replicas exchange nodes;
//! - make room: a replica moves to a full node, and others leave it;
//! - refill: a replica moves, and others take its place;
//! - group: a few replicas that rules connect move together;
//! - whole node: all replicas of a node move.
//!
//! Shifts and swaps run their cheapest checks first: capacity, load and distance costs, the temperature, and
//! only then the service rules.
//!
//! A replica's *origin* is the node it was on before the search; on any other node it is *displaced*. The
//! *load* cost is that of use above a node's safe capacity. Once loads are nearly optimal the search is
//! *settling*: more steps return replicas to their origin.
//!
//! A *transient* resource, such as disk space, stays in use on the origin too while a replica is displaced.
//!
//! Parallel tempering, constant thermodynamic speed, and several short runs before a long one gain nothing
//! in our benchmarks.
// Replica and node numbers are stored as u32, and used as usize for indexing.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

mod make_room;
mod targets;
mod to_origin;
mod whole_nodes;

use std::sync::Arc;

use fastrand::Rng;

use super::problem::Problem;
use super::state::State;
use super::tables::Tables;
use targets::Targets;
use to_origin::DistanceIndex;

/// Out of 256 steps, the base number of group steps; they are taken only if rules connect services.
const GROUP_STEPS: u8 = 5;
/// Out of 256 steps, the number that make room.
const MAKE_ROOM_STEPS: u8 = 20;
/// Out of 256, the share of group, make-room and shift steps together. The rest are swaps.
const SWAP_THRESHOLD: u8 = 115;
/// Out of 256 make-room steps, the number that become refills if the replica already fits.
const REFILLS: u8 = 64;
/// Boosts group steps in small problems with channels: their number is multiplied by
/// `1 + GROUP_BOOST / replicas`.
const GROUP_BOOST: usize = 256;
/// Maximum number of replicas in a group step.
const GROUP_MAX: usize = 6;
/// Out of 256 steps, the number that pick a replica weighted by size. Those not picked by size or cost are
/// picked uniformly.
const PICK_BY_SIZE: u8 = 64;
/// Out of 256 steps, the number that pick a replica from a costly node.
const PICK_FROM_COSTLY: u8 = 64;
/// Out of 256 displaced replicas, the number sent back to their origin, with and without transient resources.
/// A moved replica's transient resources block its origin until it returns, and a random target is almost
/// never the origin.
const TO_ORIGIN_IF_TRANSIENT: u8 = 251;
const TO_ORIGIN: u8 = 26;
/// Out of 256 displaced replicas, the number sent nearer to their origin once loads are nearly optimal.
const NEARER: u8 = 128;
/// Maximum toll: an extra cost for leaving the origin, as a multiple of the temperature.
///
/// A replica has one origin and many other nodes, so without a toll chance alone would displace many. With
/// transient resources they would then use up the room of the replicas that should move. In that case the
/// toll is the replica's share of an average node's free room, capped at this value. A higher toll would hold
/// the largest replicas, which matter most, at their origin until it is too cold to move them.
const TOLL_MAX: f32 = 1.0;
/// Number of nodes or swap partners sampled to find one with room. Most are full, and checking that is cheap.
const SAMPLES: usize = 8;
/// Average number of entries per replica in the lottery, a table from which replicas are drawn by size.
const TICKETS: usize = 8;
/// Maximum number of lottery entries, to stay in a fast CPU cache. With many replicas only the larger ones
/// are sure to have one.
const TICKETS_MAX: usize = 1 << 14;
/// Size of the precomputed table of acceptance thresholds (logarithms of probabilities).
const THRESHOLD_COUNT: u64 = 1_024;
/// Number of consecutive steps of one kind, which avoids branch mispredictions.
const STEPS_IN_A_ROW: u32 = 8;

/// Initial temperature, as a share of the mean replica size.
const HOT: f64 = 0.5;
/// Final temperature, as a share of the mean replica size divided by the number of replicas.
const COLD: f64 = 1.0;
/// Cap on the final temperature, as a share of the mean replica size; it applies when there are few replicas.
const COLDEST: f64 = 0.001;
/// Initial and final temperature if there are costs other than loads, as shares of a random step's cost
/// change.
const CHANGE_SHARES: (f64, f64) = (0.3, 0.03);
/// Out of 256 steps, the number that move whole nodes if each node has one replica. With more replicas per
/// node such steps are slower, so they are taken less often.
const NODE_STEPS: usize = 160;
/// Upper limit on that number.
const NODE_STEPS_MAX: usize = 16;

/// A walk through the placements of a problem.
pub(super) trait Walk: Send {
    /// Takes steps at a temperature, in units of cost.
    fn advance(&mut self, steps: u32, temperature: f64);
    /// Returns the best placement seen, and its cost.
    fn best(&self) -> (&[u32], u64);
    /// Returns the cost of the current placement.
    fn cost(&self) -> f64;
    /// Returns `true` once loads are nearly optimal and only move costs remain. From then on more steps lead
    /// back to the origins.
    fn settle(&mut self) -> bool;
    /// Returns the initial and final temperature of a run.
    fn temperatures(&self) -> (f64, f64);
    /// Writes the current placement, indexed by the problem's replica numbers.
    fn write(&self, placement: &mut Vec<u32>);
    /// Continues from another walk's placement of the same problem, or from the initial placement if `None`.
    /// Keeps the best placement seen.
    fn resume(&mut self, placement: Option<&[u32]>);
    /// Turns on or off the penalty that empties some of the nodes with the highest idle cost. Each time
    /// different nodes are chosen.
    fn set_draining(&mut self, is_draining: bool);
}

/// A simulated annealing walk. `W` is the number of resources, padded for SIMD.
pub(super) struct Annealing<const W: usize> {
    state: State<W>,
    rng: Rng,
    /// Replicas in descending order of size, and each replica's position in that order.
    by_size: Vec<u32>,
    ranks: Vec<u32>,
    /// Each replica, repeated in proportion to the square root of its size. The length is a power of two.
    lottery: Vec<u32>,
    /// Negative logarithms of evenly spaced probabilities. A random one, times the temperature, is the cost
    /// increase that a step may cause.
    thresholds: Vec<f32>,
    /// Base-2 logarithm of the number of replicas.
    doublings: u32,
    // Out of 256 displaced replicas, the number sent back to their origin.
    to_origin: u8,
    group_steps: u8,
    /// See [`NODE_STEPS`].
    node_steps: u8,
    /// True if the problem has transient resources.
    has_transient: bool,
    targets: Targets,
    /// Each replica's toll as a multiple of the temperature (see [`TOLL_MAX`]), and the temperature it is
    /// multiplied by.
    tolls: Vec<f32>,
    toll_temperature: f32,
    /// Initial and final temperature of a run.
    temperatures: (f64, f64),
    best: Vec<u32>,
    best_cost: i64,
    /// Undo log of the current step: each moved replica and its previous node.
    moved: Vec<(u32, u32)>,
    /// The nodes with the highest idle cost, the index of the one to empty, and `true` while one is being
    /// emptied.
    costly: Vec<u32>,
    drain_index: usize,
    is_draining: bool,
    /// Nodes whose excess cost, their cost above the best achievable, was above the mean at the last check.
    above_mean: Vec<u32>,
    /// The result of [`Walk::settle`], and the lower bound on load and balance costs.
    is_settling: bool,
    load_lower_bound: i64,
    distance_index: DistanceIndex,
}

impl<const W: usize> Annealing<W> {
    pub(super) fn new(problem: &Arc<Problem>, before: &[u32], seed: u64) -> Self {
        let tables = Arc::new(Tables::<W>::new(Arc::clone(problem), before));
        let weigh = |demand: &[i32; W]| -> f64 {
            demand.iter().zip(&tables.load_weights).map(|(a, w)| f64::from(*a) * f64::from(*w)).sum()
        };
        let sizes: Vec<f64> = tables.replicas.iter().map(|replica| weigh(&replica.demand)).collect();
        let mut by_size: Vec<u32> = (0..).take(sizes.len()).collect();
        by_size.sort_by(|a, b| sizes[*b as usize].total_cmp(&sizes[*a as usize]));
        let mut ranks = vec![0; sizes.len()];
        for (rank, replica) in (0..).zip(&by_size) {
            ranks[*replica as usize] = rank;
        }
        let has_transient = problem.resources.iter().any(|resource| resource.transient);
        let has_rules =
            problem.services.iter().any(|service| service.zones_min > 1 || !service.needs.is_empty());
        // A group step overfills nodes temporarily, and those amounts must not overflow.
        let capacity_max =
            problem.nodes.iter().flat_map(|node| &node.capacity).max().copied().unwrap_or(0) as usize;
        let can_overfill = capacity_max * (GROUP_MAX + 2) <= i32::MAX as usize;
        let state = State::new(tables);
        // A problem without replicas has no steps either.
        let (size, change) = (sizes.iter().sum::<f64>() / sizes.len().max(1) as f64, mean_change(&state));
        let temperatures = if state.has_more_than_loads() {
            (CHANGE_SHARES.0 * size.max(change), CHANGE_SHARES.1 * size.max(change))
        } else {
            (HOT * size, size * COLDEST.min(COLD / sizes.len().max(1) as f64))
        };
        let costly = whole_nodes::costly(&state);
        Self {
            rng: Rng::with_seed(seed),
            by_size,
            ranks,
            temperatures: (temperatures.0.max(1.0), temperatures.1.max(COLDEST)),
            lottery: lottery(&sizes),
            doublings: sizes.len().max(2).ilog2(),
            thresholds: (0..THRESHOLD_COUNT)
                .map(|at| -((at as f32 + 0.5) / THRESHOLD_COUNT as f32).ln())
                .collect(),
            to_origin: if has_transient { TO_ORIGIN_IF_TRANSIENT } else { TO_ORIGIN },
            // With few replicas on full nodes, several must often move at once, so smaller problems get more
            // group steps. The cases: overfilling could overflow; there are channels; there are only rules;
            // there are neither.
            group_steps: match (has_rules, problem.channels.is_empty()) {
                _ if !can_overfill => 0,
                (_, false) => GROUP_STEPS * (1 + GROUP_BOOST / sizes.len().max(64)) as u8,
                (true, true) => (GROUP_STEPS as usize * 128 / sizes.len().max(14)).max(1) as u8,
                (false, true) => 0,
            },
            node_steps: if state.has_idle_costs() {
                (NODE_STEPS * state.nodes() / sizes.len().max(1)).clamp(1, NODE_STEPS_MAX) as u8
            } else {
                0
            },
            has_transient,
            targets: Targets::new(&state),
            tolls: if has_transient {
                state.transient_shares().map(|volume| volume.min(TOLL_MAX)).collect()
            } else {
                vec![TOLL_MAX; state.replicas()]
            },
            toll_temperature: 0.0,
            best: before.to_vec(),
            best_cost: state.cost(),
            moved: Vec::new(),
            drain_index: seed as usize % costly.len().max(1),
            costly,
            is_draining: false,
            above_mean: Vec::new(),
            is_settling: false,
            load_lower_bound: problem.least_load(),
            distance_index: DistanceIndex::default(),
            state,
        }
    }

    #[inline(always)]
    fn steps(&mut self, steps: u32, temperature: f64) {
        for _ in 0..steps / STEPS_IN_A_ROW {
            let bits = RandomBits(self.rng.u64(..));
            let (kind, choice, moves_nodes) = (bits.byte(0), bits.byte(1), bits.byte(2) < self.node_steps);
            for _ in 0..STEPS_IN_A_ROW {
                let replica = if self.is_settling && choice >= NEARER {
                    self.any_displaced()
                } else {
                    self.pick(choice)
                };
                let bits = RandomBits(self.rng.u64(..));
                // The Metropolis rule: the step is kept if it raises the cost by no more than `limit`.
                let limit = (temperature * f64::from(self.thresholds[bits.threshold_index()])) as i64;
                if moves_nodes {
                    self.move_nodes(limit);
                } else {
                    self.step(kind, replica, bits, limit);
                }
            }
        }
    }

    /// Takes one step; `kind` selects a group, make-room, shift or swap step, in that order of ranges.
    #[inline(always)]
    fn step(&mut self, kind: u8, replica: usize, bits: RandomBits, limit: i64) {
        let (here, origin) = (self.state.node_of(replica), self.state.origin(replica));
        let is_returning = here != origin && bits.byte(0) < self.to_origin;
        let is_nearer = self.is_settling && here != origin && bits.byte(1) < NEARER;
        if kind < self.group_steps {
            self.move_group(replica, limit);
        } else if kind < self.group_steps + MAKE_ROOM_STEPS {
            let to = if is_returning { origin } else { self.target(replica) };
            if to != here && bits.byte(3) < REFILLS && self.state.fits(replica, to) {
                self.refill(replica, to, limit);
            } else if to != here {
                self.make_room(replica, to, limit);
            }
        } else if kind < SWAP_THRESHOLD {
            let to = match (is_returning, is_nearer) {
                (true, _) => Some(origin),
                (false, true) => self.nearer_with_room(replica),
                (false, false) => self.target_with_room(replica),
            };
            if let Some(to) = to {
                self.state.try_shift(replica, to, limit - self.toll(replica, here, to));
            }
        } else {
            // A swap. With transient resources, half of the returning replicas look for a partner on their
            // origin.
            let wants_partner_at_origin = is_returning && self.has_transient && bits.byte(2) < 128;
            for _ in 0..SAMPLES {
                let other = if is_nearer {
                    self.nearer_partner(replica)
                } else {
                    self.partner(replica, wants_partner_at_origin)
                };
                let other = other.filter(|other| self.state.node_of(*other) != here);
                let Some(other) = other.filter(|other| self.state.swap_fits(replica, *other)) else {
                    continue;
                };
                let there = self.state.node_of(other);
                let toll = self.toll(replica, here, there) + self.toll(other, there, here);
                self.state.try_swap(replica, other, limit - toll);
                return;
            }
        }
    }

    fn note_nodes_above_mean(&mut self) {
        let (state, nodes) = (&self.state, self.state.nodes());
        let mean = (0..nodes).map(|node| state.excess(node)).sum::<i64>() / nodes.max(1) as i64;
        self.above_mean.clear();
        self.above_mean.extend((0..nodes as u32).filter(|node| state.excess(*node as usize) > mean));
    }

    /// Returns the toll for a move: positive when a replica leaves its origin, and refunded when it returns.
    #[inline(always)]
    fn toll(&self, replica: usize, from: usize, to: usize) -> i64 {
        let origin = self.state.origin(replica);
        (self.toll_temperature * self.tolls[replica]) as i64
            * (i64::from(to != origin) - i64::from(from != origin))
    }

    /// Returns a random node that could hold the replica.
    #[inline(always)]
    fn target(&mut self, replica: usize) -> usize {
        // An empty list means that any node may do.
        let listed = self.targets.of(replica).len();
        let index = self.below(if listed == 0 { self.state.nodes() } else { listed });
        if listed == 0 { index } else { self.targets.of(replica)[index] as usize }
    }

    /// Returns a random node that has room for the replica now, if sampling finds one.
    #[inline(always)]
    fn target_with_room(&mut self, replica: usize) -> Option<usize> {
        (0..SAMPLES).find_map(|_| {
            let to = self.target(replica);
            (to != self.state.node_of(replica) && self.state.fits(replica, to)).then_some(to)
        })
    }

    // Returns a random number below `end`.
    #[inline(always)]
    fn below(&mut self, end: usize) -> usize {
        ((u64::from(self.rng.u32(..)) * end as u64) >> 32) as usize
    }

    /// Picks a replica: by size, from a costly node, or uniformly, depending on `choice`.
    #[inline(always)]
    fn pick(&mut self, choice: u8) -> usize {
        if choice < PICK_BY_SIZE {
            return self.lottery[self.rng.u64(..) as usize & (self.lottery.len() - 1)] as usize;
        }
        if choice < PICK_BY_SIZE + PICK_FROM_COSTLY {
            // The lowest bit of `choice` selects one of the two ways to find a costly node.
            let node = self.costly_node(choice & 1 == 0);
            if let Some(replica) = self.any_on(node) {
                return replica;
            }
        }
        // Any replica; `ranks` has one entry for each.
        self.below(self.ranks.len())
    }

    /// Returns the costlier of two random nodes. With `above_mean`, returns any node above the mean, so that
    /// a single bad node is not missed.
    #[inline(always)]
    fn costly_node(&mut self, above_mean: bool) -> usize {
        if above_mean && !self.above_mean.is_empty() {
            let index = self.below(self.above_mean.len());
            return self.above_mean[index] as usize;
        }
        let (one, other) = (self.below(self.state.nodes()), self.below(self.state.nodes()));
        if self.state.cost_on(one) > self.state.cost_on(other) { one } else { other }
    }

    #[inline(always)]
    fn any_on(&mut self, node: usize) -> Option<usize> {
        let count = self.state.replicas_on(node).len();
        let index = self.below(count);
        self.state.replicas_on(node).get(index).map(|replica| *replica as usize)
    }

    /// Picks a swap partner: a replica on this one's origin, on one of its few possible targets, or of
    /// similar size.
    #[inline(always)]
    fn partner(&mut self, replica: usize, at_origin: bool) -> Option<usize> {
        if at_origin {
            return self.any_on(self.state.origin(replica));
        }
        if !self.targets.of(replica).is_empty() {
            let there = self.target(replica);
            return self.any_on(there);
        }
        // Pick a replica of similar size: its distance in `by_size` is log-uniform between one and the number
        // of replicas. The high bits choose a power of two, the middle ones an offset below it, and the
        // lowest the direction.
        let bits = self.rng.u64(..);
        let doubling = ((bits >> 32) * u64::from(self.doublings)) >> 32;
        let distance = (1 << doubling) + (bits as usize >> 1 & ((1 << doubling) - 1));
        let rank = self.ranks[replica] as usize;
        let other = if bits & 1 == 0 { rank.checked_sub(distance)? } else { rank + distance };
        self.by_size.get(other).map(|other| *other as usize)
    }

    /// Moves a few replicas that cannot move alone, because rules connect them or one must make room for
    /// another.
    fn move_group(&mut self, replica: usize, limit: i64) {
        let before = self.state.cost();
        self.moved.clear();
        let mut next = replica;
        // A group has 2 to `GROUP_MAX` moves.
        for _ in 0..2 + self.below(GROUP_MAX - 1) {
            let (from, to, bits) = (self.state.node_of(next), self.anywhere(next), self.rng.u64(..));
            if from != to {
                self.moved.push((next as u32, from as u32));
                self.state.apply(next, to);
            }
            // Continue with a replica on the target, to make room, or with one that rules connect to this
            // one.
            next = if bits & 1 == 0 {
                self.any_on(to).unwrap_or(next)
            } else {
                self.state.random_related(next, bits)
            };
        }
        let state = &self.state;
        let is_possible = self.moved.iter().all(|(moved, _)| state.is_possible(*moved as usize));
        self.commit_or_undo(is_possible, before, limit);
    }

    /// Returns a target for a replica that must move: its origin or a random node.
    fn anywhere(&mut self, replica: usize) -> usize {
        let origin = self.state.origin(replica);
        let is_returning = origin != self.state.node_of(replica) && self.rng.u8(..) < self.to_origin;
        if is_returning { origin } else { self.target(replica) }
    }

    /// Moves a replica as part of a larger step, if it fits and is allowed. Returns `true` if it moved.
    fn try_apply(&mut self, replica: usize, to: usize) -> bool {
        let is_possible = self.state.fits(replica, to) && !self.state.is_barred(replica, to);
        if is_possible {
            self.moved.push((replica as u32, self.state.node_of(replica) as u32));
            self.state.apply(replica, to);
        }
        is_possible
    }

    /// Keeps the moves of a step if it is complete, valid and within `limit`; otherwise undoes them.
    fn commit_or_undo(&mut self, is_done: bool, before: i64, limit: i64) {
        let state = &self.state;
        let keeps_rules = |(moved, from): &(u32, u32)| state.keeps_rules(*moved as usize, *from as usize);
        let toll = |(moved, from): &(u32, u32)| {
            self.toll(*moved as usize, *from as usize, state.node_of(*moved as usize))
        };
        let limit = limit - self.moved.iter().map(toll).sum::<i64>();
        if is_done && state.cost() - before <= limit && self.moved.iter().all(keeps_rules) {
            return;
        }
        while let Some((moved, from)) = self.moved.pop() {
            self.state.apply(moved as usize, from as usize);
        }
    }
}

impl<const W: usize> Walk for Annealing<W> {
    fn advance(&mut self, steps: u32, temperature: f64) {
        if self.ranks.is_empty() {
            return;
        }
        // No toll if there are costs other than loads: far fewer replicas are displaced needlessly, and whole
        // nodes must be able to move.
        let has_toll = !self.state.has_more_than_loads();
        self.toll_temperature = if has_toll { temperature as f32 } else { 0.0 };
        self.note_nodes_above_mean();
        // Use the SIMD instructions of this CPU.
        pulp::Arch::new().dispatch(|| self.steps(steps, temperature));
        if !self.is_draining && self.state.cost() < self.best_cost {
            self.best_cost = self.state.cost();
            self.state.write(&mut self.best);
        }
    }

    fn best(&self) -> (&[u32], u64) {
        (&self.best, self.best_cost.unsigned_abs())
    }

    fn cost(&self) -> f64 {
        self.state.cost() as f64
    }

    fn settle(&mut self) -> bool {
        if !self.is_settling && self.has_nearly_optimal_loads() {
            (self.is_settling, self.distance_index) = (true, DistanceIndex::new(self.state.problem()));
        }
        self.is_settling
    }

    fn temperatures(&self) -> (f64, f64) {
        self.temperatures
    }

    fn write(&self, placement: &mut Vec<u32>) {
        self.state.write(placement);
    }

    fn set_draining(&mut self, is_draining: bool) {
        let is_draining = is_draining && !self.costly.is_empty();
        if std::mem::replace(&mut self.is_draining, is_draining) != is_draining {
            self.update_penalties();
        }
    }

    fn resume(&mut self, placement: Option<&[u32]>) {
        for replica in 0..self.state.replicas() {
            let to = placement.map_or(self.state.origin(replica), |there| self.state.read(there, replica));
            if self.state.node_of(replica) != to {
                self.state.apply(replica, to);
            }
        }
    }
}

/// Returns the mean cost change of a random shift, if there are costs other than loads. A temperature based
/// only on replica sizes would ignore delays and power.
fn mean_change<const W: usize>(state: &State<W>) -> f64 {
    const PROBES: usize = 256;
    if !state.has_more_than_loads() || state.replicas() == 0 {
        return 0.0;
    }
    let mut rng = Rng::with_seed(PROBES as u64);
    let change = |_| {
        let (replica, to) = (rng.usize(..state.replicas()), rng.usize(..state.nodes()));
        if to == state.node_of(replica) { 0.0 } else { state.shift_cost(replica, to).unsigned_abs() as f64 }
    };
    (0..PROBES).map(change).sum::<f64>() / PROBES as f64
}

/// Random bits for one step; each decision uses its own part.
#[derive(Clone, Copy)]
struct RandomBits(u64);

impl RandomBits {
    #[inline(always)]
    fn byte(self, index: u32) -> u8 {
        (self.0 >> (8 * index)) as u8
    }

    /// Returns the top ten bits, an index into the acceptance thresholds.
    #[inline(always)]
    fn threshold_index(self) -> usize {
        (self.0 >> 54) as usize
    }
}

/// Returns a table in which each index appears in proportion to the square root of its size.
fn lottery(sizes: &[f64]) -> Vec<u32> {
    let tickets = (sizes.len() * TICKETS).next_power_of_two().min(TICKETS_MAX);
    let total: f64 = sizes.iter().map(|size| size.sqrt()).sum();
    let (mut replica, mut cumulative) = (0, 0.0);
    let draw = |ticket: usize| {
        let position = (ticket as f64 + 0.5) / tickets as f64 * total;
        while replica + 1 < sizes.len() && cumulative + sizes[replica].sqrt() < position {
            cumulative += sizes[replica].sqrt();
            replica += 1;
        }
        replica as u32
    };
    (0..tickets).map(draw).collect()
}
