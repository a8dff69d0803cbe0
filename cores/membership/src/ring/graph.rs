//! The monitoring topology: several rings over the members, each in a different pseudo-random order.
//!
//! Ring neighbours observe each other, so a member has about twice as many observers as there are rings,
//! spread over the whole cluster. The result is an expander graph, on which a rumor reaches every member in a
//! few hops (Rapid, Suresh et al. 2018).

use std::collections::BTreeSet;

use codeco_protocol::ids::MemberId;
use codeco_protocol::splitmix::{GAMMA, mix};

use super::roster::{BitSet, Roster};

/// Number of members that the first search of a reachability check visits. The later searches soon run into a
/// region of this size, and stop there.
const INITIAL_SEARCH_SIZE: usize = 256;

/// The neighbours of each member, by its index in the `Roster` of member ids.
#[derive(Debug)]
pub(super) struct Graph {
    rings: u64,
    mesh_max: usize,
    members: BitSet,
    len: usize,
    /// Offset of each member's neighbours in `adjacency`, plus a final end offset.
    starts: Vec<u32>,
    adjacency: Vec<u32>,
    /// Each member's predecessor and successor on the first ring.
    watchers: Vec<[u32; 2]>,
    /// The member at the start of the first ring.
    first: Option<u32>,
}

/// Result of a reachability search from one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Reachability {
    /// Alive members that no path leads to. Sorted.
    pub(super) unreached: Vec<u32>,
    /// Number of members reached, including dead or departed neighbours of a reached member.
    pub(super) reached: usize,
}

impl Graph {
    /// Builds the graph over `members`: a full mesh for up to `mesh_max` members, otherwise `rings` rings.
    /// Equal member sets give equal graphs.
    pub(super) fn build(roster: &Roster, members: &BitSet, rings: u64, mesh_max: usize) -> Self {
        let all: Vec<u32> = members.iter().collect();
        let order_on = |ring: u64| {
            let mut order: Vec<(u64, u32)> =
                all.iter().map(|member| (ring_position(roster.id(*member), ring), *member)).collect();
            // Order by position on the ring; the id breaks ties.
            order.sort_unstable_by(|(a, x), (b, y)| a.cmp(b).then_with(|| roster.id(*x).cmp(&roster.id(*y))));
            // Each member with its successor.
            (0..order.len()).map(move |position| (order[position].1, order[(position + 1) % order.len()].1))
        };
        let mut watchers = vec![[u32::MAX; 2]; roster.len()];
        let mut first = None;
        for (member, next) in order_on(0) {
            first.get_or_insert(member);
            watchers[member as usize][1] = next;
            watchers[next as usize][0] = member;
        }
        // Stays empty for a full mesh.
        let mut ring_neighbours: Vec<Vec<u32>> = Vec::new();
        if all.len() > mesh_max {
            ring_neighbours = vec![Vec::new(); roster.len()];
            for (member, next) in (0..rings).flat_map(order_on) {
                ring_neighbours[member as usize].push(next);
                ring_neighbours[next as usize].push(member);
            }
        }
        let (mut starts, mut adjacency) = (Vec::with_capacity(roster.len() + 1), Vec::new());
        let end = |adjacency: &Vec<u32>| u32::try_from(adjacency.len()).unwrap_or(u32::MAX);
        for index in (0..).take(roster.len()) {
            starts.push(end(&adjacency));
            // `ring_neighbours` has an entry for every index if there are rings, and none for a full mesh.
            if let Some(neighbours) = ring_neighbours.get_mut(index as usize) {
                neighbours.sort_unstable();
                neighbours.dedup();
                adjacency.extend(neighbours.iter().filter(|other| **other != index));
            } else if members.contains(index as usize) {
                adjacency.extend(all.iter().filter(|other| **other != index));
            }
        }
        starts.push(end(&adjacency));
        adjacency.shrink_to_fit();
        Self { rings, mesh_max, members: members.clone(), len: all.len(), starts, adjacency, watchers, first }
    }

    /// Returns `true` if this graph was built from the same members and parameters.
    pub(super) fn is_built_from(&self, members: &BitSet, rings: u64, mesh_max: usize) -> bool {
        self.rings == rings && self.mesh_max == mesh_max && self.members == *members
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn contains(&self, index: u32) -> bool {
        self.members.contains(index as usize)
    }

    /// Returns the range of `adjacency` that holds the member's neighbours.
    fn range(&self, index: u32) -> std::ops::Range<usize> {
        let bound =
            |index: usize| self.starts.get(index).map_or(self.adjacency.len(), |bound| *bound as usize);
        bound(index as usize)..bound(index as usize + 1)
    }

    /// Returns the member's neighbours, sorted; empty if it is not in the graph.
    pub(super) fn neighbours(&self, index: u32) -> &[u32] {
        &self.adjacency[self.range(index)]
    }

    /// Returns the member's neighbours on the first ring.
    pub(super) fn watchers(&self, index: u32) -> &[u32] {
        self.watchers.get(index as usize).map_or(&[], |pair| pair)
    }

    /// Returns `true` if the first ring starts at the member.
    pub(super) fn is_first(&self, index: u32) -> bool {
        self.first == Some(index)
    }

    /// Returns the position of the edge from `a` to `b` in `adjacency`.
    fn edge(&self, a: u32, b: u32) -> Option<usize> {
        self.neighbours(a).binary_search(&b).ok().map(|position| self.range(a).start + position)
    }

    /// Computes reachability from the alive member `start`, through alive members and over edges that are not
    /// `broken`. `absent` holds the graph's dead or departed members.
    ///
    /// Every ring passes through all members, so the intact graph is connected, and any separated part must
    /// border a broken edge or an absent member. It is therefore enough to search from those borders until
    /// the search meets the region around `start` or runs out. With few failures, few members are visited.
    pub(super) fn reachability(
        &self,
        start: u32,
        absent: &BTreeSet<u32>,
        broken: impl Iterator<Item = (u32, u32)>,
    ) -> Reachability {
        let mut broken_edges = BitSet::with_capacity(self.adjacency.len());
        let mut borders = Vec::new();
        for (a, b) in broken {
            for (from, to) in [(a, b), (b, a)] {
                if let Some(edge) = self.edge(from, to) {
                    broken_edges.set(edge, true);
                    borders.push(from);
                }
            }
        }
        let mut search =
            Search { graph: self, broken_edges, states: vec![VisitState::Unvisited; self.starts.len() - 1] };
        for index in absent {
            search.states[*index as usize] = VisitState::Absent;
            borders.extend(self.neighbours(*index));
        }
        let mut unreached = Vec::new();
        let (start_region, outcome) = search.explore(start, INITIAL_SEARCH_SIZE);
        search.mark(&start_region, VisitState::Reached);
        // If this search ran out of members, all that it did not visit are unreached.
        if outcome == SearchOutcome::Exhausted {
            let rest =
                self.members.iter().filter(|index| search.states[*index as usize] == VisitState::Unvisited);
            unreached.extend(rest);
            search.mark(&unreached, VisitState::Unreached);
        }
        for border in borders {
            if search.states[border as usize] == VisitState::Unvisited {
                let (part, outcome) = search.explore(border, usize::MAX);
                if outcome == SearchOutcome::MetReached {
                    search.mark(&part, VisitState::Reached);
                } else {
                    search.mark(&part, VisitState::Unreached);
                    unreached.extend(part);
                }
            }
        }
        let absent_reached = absent.iter().filter(|index| search.borders_reached(**index)).count();
        unreached.sort_unstable();
        let reached = self.len - absent.len() - unreached.len() + absent_reached;
        Reachability { unreached, reached }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VisitState {
    Unvisited,
    /// Visited by the current search.
    Visiting,
    Reached,
    Unreached,
    Absent,
}

/// Outcome of a search: it met a reached member, ran out of members, or hit its size limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SearchOutcome {
    MetReached,
    Exhausted,
    LimitReached,
}

struct Search<'a> {
    graph: &'a Graph,
    broken_edges: BitSet,
    states: Vec<VisitState>,
}

impl Search<'_> {
    /// Searches breadth-first from `from` until `limit` members are found. Returns those members and the
    /// outcome.
    fn explore(&mut self, from: u32, limit: usize) -> (Vec<u32>, SearchOutcome) {
        let mut found = vec![from];
        self.states[from as usize] = VisitState::Visiting;
        let mut expanded = 0;
        while let Some(index) = found.get(expanded).copied() {
            expanded += 1;
            for edge in self.graph.range(index) {
                if self.broken_edges.contains(edge) {
                    continue;
                }
                let next = self.graph.adjacency[edge];
                match self.states[next as usize] {
                    VisitState::Reached => return (found, SearchOutcome::MetReached),
                    VisitState::Unvisited => {
                        self.states[next as usize] = VisitState::Visiting;
                        found.push(next);
                    }
                    VisitState::Visiting | VisitState::Unreached | VisitState::Absent => {}
                }
            }
            if found.len() >= limit {
                return (found, SearchOutcome::LimitReached);
            }
        }
        (found, SearchOutcome::Exhausted)
    }

    fn mark(&mut self, members: &[u32], state: VisitState) {
        for index in members {
            self.states[*index as usize] = state;
        }
    }

    /// Returns `true` if an unbroken edge connects this member to a reached one.
    fn borders_reached(&self, index: u32) -> bool {
        // Every separated part has been marked by now, so an unvisited member is reachable.
        let is_reached = |state| !matches!(state, VisitState::Absent | VisitState::Unreached);
        let mut edges = self.graph.range(index);
        edges.any(|edge| {
            !self.broken_edges.contains(edge) && is_reached(self.states[self.graph.adjacency[edge] as usize])
        })
    }
}

/// Returns a member's position on a ring: a SplitMix64 hash of its id and the ring's number, so that the
/// rings' orders are independent.
fn ring_position(member: MemberId, ring: u64) -> u64 {
    let [high, low] = halves(member);
    mix(mix(low ^ ring.wrapping_mul(GAMMA)) ^ high)
}

#[allow(clippy::cast_possible_truncation)]
pub(super) fn halves(member: MemberId) -> [u64; 2] {
    [(member.0 >> 64) as u64, member.0 as u64]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a roster of `count` members with arbitrary ids, and the set of all their indices.
    fn members(count: u128) -> (Roster, BitSet) {
        let roster = Roster::new((0..count).map(|at| MemberId(at * 7_919 + 1)).collect());
        let mut all = BitSet::with_capacity(roster.len());
        (0..roster.len()).for_each(|at| all.set(at, true));
        (roster, all)
    }

    /// Builds a graph of four rings, or a full mesh for up to 16 members.
    fn graph(count: u128) -> Graph {
        let (roster, all) = members(count);
        Graph::build(&roster, &all, 4, 16)
    }

    /// Reference implementation: a plain search over the whole graph.
    fn reference_reachability(
        graph: &Graph,
        start: u32,
        absent: &BTreeSet<u32>,
        broken: &BTreeSet<(u32, u32)>,
    ) -> Reachability {
        let (mut reached, mut queue) = (BTreeSet::from([start]), vec![start]);
        while let Some(index) = queue.pop() {
            if absent.contains(&index) {
                continue;
            }
            for next in graph.neighbours(index) {
                let edge = (index.min(*next), index.max(*next));
                if !broken.contains(&edge) && reached.insert(*next) {
                    queue.push(*next);
                }
            }
        }
        let unreached =
            graph.members.iter().filter(|index| !absent.contains(index) && !reached.contains(index));
        Reachability { unreached: unreached.collect(), reached: reached.len() }
    }

    #[test]
    fn small_clusters_are_full_meshes_and_large_ones_are_sparse() {
        let small = graph(16);
        assert!((0..16).all(|at| small.neighbours(at).len() == 15));
        let large = graph(500);
        assert!((0..500).all(|at| (4..=8).contains(&large.neighbours(at).len())));
        let mean = (0..500).map(|at| large.neighbours(at).len()).sum::<usize>() / large.len();
        assert!(mean >= 7, "{mean}");
    }

    #[test]
    fn all_members_are_reached_until_edges_break() {
        let large = graph(500);
        assert!(large.reachability(0, &BTreeSet::new(), std::iter::empty()).unreached.is_empty());
        let victim = 499;
        let broken = large.neighbours(victim).iter().map(|other| (*other, victim));
        let reach = large.reachability(0, &BTreeSet::new(), broken);
        assert_eq!(reach, Reachability { unreached: vec![victim], reached: 499 });
    }

    #[test]
    fn reachability_matches_the_reference_search() {
        let mut rng = fastrand::Rng::with_seed(5);
        let mut separated = 0;
        for round in 0..600 {
            let count = [3, 12, 60, 700][round % 4];
            let graph = graph(count);
            let count = u32::try_from(count).unwrap();
            let start = rng.u32(..count);
            let broken_share = [0.0, 0.02, 0.3, 0.6, 0.9][rng.usize(..5)];
            let absent_share = [0.0, 0.02, 0.3, 0.6, 0.9][rng.usize(..5)];
            let is_split = rng.bool();
            let absent: BTreeSet<u32> =
                (0..count).filter(|index| *index != start && rng.f64() < absent_share).collect();
            let mut broken = BTreeSet::new();
            for index in 0..count {
                for other in graph.neighbours(index) {
                    let across = (index < count / 2) != (*other < count / 2);
                    if index < *other && ((is_split && across) || rng.f64() < broken_share) {
                        broken.insert((index, *other));
                    }
                }
            }
            let reach = graph.reachability(start, &absent, broken.iter().copied());
            assert_eq!(reach, reference_reachability(&graph, start, &absent, &broken), "round {round}");
            separated += usize::from(!reach.unreached.is_empty());
        }
        // The rounds must cover both outcomes: graphs that fall apart, and graphs that do not.
        assert!((100..550).contains(&separated), "{separated}");
    }

    #[test]
    fn added_member_changes_few_neighbours() {
        let (roster, mut all) = members(201);
        // The graphs have four rings, so member 100 has at most eight neighbours.
        let after = Graph::build(&roster, &all, 4, 16);
        all.set(100, false);
        let before = Graph::build(&roster, &all, 4, 16);
        let changed =
            (0..201).filter(|at| *at != 100 && before.neighbours(*at) != after.neighbours(*at)).count();
        assert!((1..=8).contains(&changed), "{changed}");
    }
}
