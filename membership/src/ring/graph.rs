//! The monitoring topology: several rings over the members, each in a different pseudo-random order.
//!
//! Ring neighbours observe each other, so a member has about twice as many observers as there are rings,
//! spread over the whole cluster. The result is an expander graph, on which a rumor reaches every member in a
//! few hops (Rapid, Suresh et al. 2018).

use std::collections::BTreeSet;

use codeco_protocol::ids::MemberId;

use super::roster::{BitSet, Roster};

/// Number of members that the first search visits. Later searches soon run into a region of this size.
const INITIAL_SEARCH_SIZE: usize = 256;

/// The neighbours of each member, by member index.
#[derive(Debug)]
pub(super) struct Graph {
    rings: u64,
    mesh_max: usize,
    members: BitSet,
    len: usize,
    /// Offset of each member's neighbours in `adjacency`, plus a final end offset.
    starts: Vec<u32>,
    adjacency: Vec<u32>,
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
    pub(super) fn over(roster: &Roster, members: &BitSet, rings: u64, mesh_max: usize) -> Self {
        let all: Vec<u32> = members.iter().collect();
        let mut next_to: Vec<Vec<u32>> = Vec::new();
        if all.len() > mesh_max {
            next_to = vec![Vec::new(); roster.len()];
            for ring in 0..rings {
                let mut order: Vec<(u64, u32)> =
                    all.iter().map(|at| (ring_position(roster.id(*at), ring), *at)).collect();
                order.sort_unstable_by(|(a, x), (b, y)| {
                    a.cmp(b).then_with(|| roster.id(*x).cmp(&roster.id(*y)))
                });
                for (at, (_, member)) in order.iter().enumerate() {
                    let (_, next) = order[(at + 1) % order.len()];
                    next_to[*member as usize].push(next);
                    next_to[next as usize].push(*member);
                }
            }
        }
        let (mut starts, mut near) = (Vec::with_capacity(roster.len() + 1), Vec::new());
        let end = |near: &Vec<u32>| u32::try_from(near.len()).unwrap_or(u32::MAX);
        for at in (0..).take(roster.len()) {
            starts.push(end(&near));
            if let Some(neighbours) = next_to.get_mut(at as usize) {
                neighbours.sort_unstable();
                neighbours.dedup();
                near.extend(neighbours.iter().filter(|other| **other != at));
            } else if members.contains(at as usize) {
                near.extend(all.iter().filter(|other| **other != at));
            }
        }
        starts.push(end(&near));
        near.shrink_to_fit();
        Self { rings, mesh_max, members: members.clone(), len: all.len(), starts, adjacency: near }
    }

    /// Returns `true` if this graph was built from the same members and parameters.
    pub(super) fn is_over(&self, members: &BitSet, rings: u64, mesh_max: usize) -> bool {
        self.rings == rings && self.mesh_max == mesh_max && self.members == *members
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn contains(&self, at: u32) -> bool {
        self.members.contains(at as usize)
    }

    fn range(&self, at: u32) -> std::ops::Range<usize> {
        let bound = |at: usize| self.starts.get(at).map_or(self.adjacency.len(), |bound| *bound as usize);
        bound(at as usize)..bound(at as usize + 1)
    }

    /// Returns the member's neighbours, sorted; empty if it is not in the graph.
    pub(super) fn neighbours(&self, at: u32) -> &[u32] {
        &self.adjacency[self.range(at)]
    }

    /// Returns the position of the edge from `a` to `b` in `adjacency`.
    fn edge(&self, a: u32, b: u32) -> Option<usize> {
        self.neighbours(a).binary_search(&b).ok().map(|at| self.range(a).start + at)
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
        let mut cut = BitSet::with_capacity(self.adjacency.len());
        let mut borders = Vec::new();
        for (a, b) in broken {
            for (from, to) in [(a, b), (b, a)] {
                if let Some(edge) = self.edge(from, to) {
                    cut.set(edge, true);
                    borders.push(from);
                }
            }
        }
        let mut search =
            Search { graph: self, cut, seen: vec![VisitState::Unvisited; self.starts.len() - 1] };
        for at in absent {
            search.seen[*at as usize] = VisitState::Absent;
            borders.extend(self.neighbours(*at));
        }
        let mut unreached = Vec::new();
        let (ball, end) = search.explore(start, INITIAL_SEARCH_SIZE);
        search.mark(&ball, VisitState::Reached);
        if end == SearchOutcome::Exhausted {
            let rest = self.members.iter().filter(|at| search.seen[*at as usize] == VisitState::Unvisited);
            unreached.extend(rest);
            search.mark(&unreached, VisitState::Unreached);
        }
        for border in borders {
            if search.seen[border as usize] == VisitState::Unvisited {
                let (part, end) = search.explore(border, usize::MAX);
                if end == SearchOutcome::Met {
                    search.mark(&part, VisitState::Reached);
                } else {
                    search.mark(&part, VisitState::Unreached);
                    unreached.extend(part);
                }
            }
        }
        let at_edge = absent.iter().filter(|at| search.touches(**at)).count();
        unreached.sort_unstable();
        let reached = self.len - absent.len() - unreached.len() + at_edge;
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
    Met,
    Exhausted,
    LimitReached,
}

struct Search<'a> {
    graph: &'a Graph,
    cut: BitSet,
    seen: Vec<VisitState>,
}

impl Search<'_> {
    fn explore(&mut self, from: u32, enough: usize) -> (Vec<u32>, SearchOutcome) {
        let mut found = vec![from];
        self.seen[from as usize] = VisitState::Visiting;
        let mut looked_at = 0;
        while let Some(at) = found.get(looked_at).copied() {
            looked_at += 1;
            for edge in self.graph.range(at) {
                if self.cut.contains(edge) {
                    continue;
                }
                let next = self.graph.adjacency[edge];
                match self.seen[next as usize] {
                    VisitState::Reached => return (found, SearchOutcome::Met),
                    VisitState::Unvisited => {
                        self.seen[next as usize] = VisitState::Visiting;
                        found.push(next);
                    }
                    VisitState::Visiting | VisitState::Unreached | VisitState::Absent => {}
                }
            }
            if found.len() >= enough {
                return (found, SearchOutcome::LimitReached);
            }
        }
        (found, SearchOutcome::Exhausted)
    }

    fn mark(&mut self, all: &[u32], seen: VisitState) {
        for at in all {
            self.seen[*at as usize] = seen;
        }
    }

    /// Returns `true` if an unbroken edge connects this member to a reached one.
    fn touches(&self, at: u32) -> bool {
        let lives = |seen| !matches!(seen, VisitState::Absent | VisitState::Unreached);
        let mut edges = self.graph.range(at);
        edges.any(|edge| !self.cut.contains(edge) && lives(self.seen[self.graph.adjacency[edge] as usize]))
    }
}

/// Returns a member's position on a ring: a hash of both (SplitMix64), so that the rings' orders are
/// independent.
fn ring_position(member: MemberId, ring: u64) -> u64 {
    let [high, low] = halves(member);
    mix(mix(low ^ ring.wrapping_mul(0x9e37_79b9_7f4a_7c15)) ^ high)
}

#[allow(clippy::cast_possible_truncation)]
pub(super) fn halves(member: MemberId) -> [u64; 2] {
    [(member.0 >> 64) as u64, member.0 as u64]
}

pub(super) fn mix(value: u64) -> u64 {
    let mut z = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u128) -> (Roster, BitSet) {
        let roster = Roster::new((0..count).map(|at| MemberId(at * 7_919 + 1)).collect());
        let mut all = BitSet::with_capacity(roster.len());
        (0..roster.len()).for_each(|at| all.set(at, true));
        (roster, all)
    }

    fn graph(count: u128) -> Graph {
        let (roster, all) = members(count);
        Graph::over(&roster, &all, 4, 16)
    }

    /// Reference implementation: a plain search over the whole graph.
    fn plain(
        graph: &Graph,
        start: u32,
        absent: &BTreeSet<u32>,
        broken: &BTreeSet<(u32, u32)>,
    ) -> Reachability {
        let (mut reached, mut queue) = (BTreeSet::from([start]), vec![start]);
        while let Some(at) = queue.pop() {
            if absent.contains(&at) {
                continue;
            }
            for next in graph.neighbours(at) {
                let edge = (at.min(*next), at.max(*next));
                if !broken.contains(&edge) && reached.insert(*next) {
                    queue.push(*next);
                }
            }
        }
        let unreached = graph.members.iter().filter(|at| !absent.contains(at) && !reached.contains(at));
        Reachability { unreached: unreached.collect(), reached: reached.len() }
    }

    #[test]
    fn small_clusters_are_full_meshes_and_large_ones_have_few_edges_each() {
        let small = graph(16);
        assert!((0..16).all(|at| small.neighbours(at).len() == 15));
        let large = graph(500);
        assert!((0..500).all(|at| (4..=8).contains(&large.neighbours(at).len())));
        let mean = (0..500).map(|at| large.neighbours(at).len()).sum::<usize>() / large.len();
        assert!(mean >= 7, "{mean}");
    }

    #[test]
    fn everybody_is_reached_until_edges_break() {
        let large = graph(500);
        assert!(large.reachability(0, &BTreeSet::new(), std::iter::empty()).unreached.is_empty());
        let victim = 499;
        let broken = large.neighbours(victim).iter().map(|other| (*other, victim));
        let reach = large.reachability(0, &BTreeSet::new(), broken);
        assert_eq!(reach, Reachability { unreached: vec![victim], reached: 499 });
    }

    #[test]
    fn reach_is_that_of_a_search_over_everything_whatever_is_broken_or_absent() {
        let mut rng = fastrand::Rng::with_seed(5);
        let mut separated = 0;
        for round in 0..600 {
            let count = [3, 12, 60, 700][round % 4];
            let graph = graph(count);
            let count = u32::try_from(count).unwrap();
            let start = rng.u32(..count);
            let share = [0.0, 0.02, 0.3, 0.6, 0.9][rng.usize(..5)];
            let gone = [0.0, 0.02, 0.3, 0.6, 0.9][rng.usize(..5)];
            let half = rng.bool();
            let absent: BTreeSet<u32> = (0..count).filter(|at| *at != start && rng.f64() < gone).collect();
            let mut broken = BTreeSet::new();
            for at in 0..count {
                for other in graph.neighbours(at) {
                    let across = (at < count / 2) != (*other < count / 2);
                    if at < *other && ((half && across) || rng.f64() < share) {
                        broken.insert((at, *other));
                    }
                }
            }
            let reach = graph.reachability(start, &absent, broken.iter().copied());
            assert_eq!(reach, plain(&graph, start, &absent, &broken), "round {round}");
            separated += usize::from(!reach.unreached.is_empty());
        }
        assert!((100..550).contains(&separated), "{separated}");
    }

    #[test]
    fn one_member_more_changes_few_neighbours() {
        let (roster, mut all) = members(201);
        let after = Graph::over(&roster, &all, 4, 16);
        all.set(100, false);
        let before = Graph::over(&roster, &all, 4, 16);
        let changed =
            (0..201).filter(|at| *at != 100 && before.neighbours(*at) != after.neighbours(*at)).count();
        assert!((1..=8).contains(&changed), "{changed}");
    }
}
