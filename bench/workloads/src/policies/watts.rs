//! CODECO's policy for energy: places pods where their work takes the least power, and moves a few so that
//! nodes can sleep.

use std::collections::BTreeSet;

use super::{Cluster, NodeId, Place, Pod, Policy, PowerModel, State, tightest_place};

/// The typical CPU load of a node, as a share of its capacity.
const TYPICAL_LOAD: f64 = 0.5;
/// The relative saving required to move a pod whose node stays awake.
const SAVING_MIN: f64 = 0.1;

/// Moves, each as the index of a pod and its new place.
type Moves = Vec<(usize, Place)>;

/// The power of a node by CPU load: idle + (full − idle) · load^bend, in watts. A sleeping node draws
/// nothing.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Curve {
    /// Power when awake without load.
    pub idle: f64,
    /// Power at full load.
    pub full: f64,
    /// The exponent: 1 for a straight line; below 1, power rises early.
    pub bend: f64,
}

impl Curve {
    /// Returns the power at a load from 0 to 1.
    #[must_use]
    pub fn power(&self, load: f64) -> f64 {
        self.idle + (self.full - self.idle) * load.clamp(0.0, 1.0).powf(self.bend)
    }

    /// Fits the exponential model of Peaks, a rival scheduler plugin, to the curve. It is exact at idle, half
    /// load and full load.
    #[must_use]
    pub fn model(&self) -> PowerModel {
        let half = self.power(0.5);
        // `ratio` compares the rise in the second half of the load with that in the first. An exponential
        // cannot fit a straight line (ratio 1), so a nearly straight curve is used then.
        let ratio = (self.full - half) / (half - self.idle);
        let ratio = if (ratio - 1.0).abs() < 1e-3 { 1.001 } else { ratio };
        let k1 = (half - self.idle) / (ratio - 1.0);
        PowerModel { k0: self.idle - k1, k1, k2: ratio.ln() / 50.0 }
    }
}

/// Places a pod on the node that needs the least power for its work at typical load: the node's power at that
/// load, times the pod's share of the node. Idle power is thus shared among all pods instead of being charged
/// to the one that wakes the node, and the most efficient nodes fill first. With a budget of moves, the
/// policy also empties nodes that draw more than their pods would add elsewhere.
///
/// In contrast, Peaks and other policies that count only the immediate rise in power prefer an inefficient
/// node that is awake to an efficient one that sleeps.
#[derive(Debug, Clone)]
pub struct Watts {
    curves: Vec<Curve>,
    moves_pods: bool,
    /// True if nodes without pods draw their idle power.
    never_sleeps: bool,
}

impl Watts {
    /// Creates the policy with the curve of each node, in id order. Nodes without a curve are not used.
    #[must_use]
    pub const fn new(curves: Vec<Curve>) -> Self {
        Self { curves, moves_pods: false, never_sleeps: false }
    }

    /// Like `new`, but the policy also moves pods.
    #[must_use]
    pub const fn moving(curves: Vec<Curve>) -> Self {
        Self { curves, moves_pods: true, never_sleeps: false }
    }

    /// Adapts the policy to nodes that never sleep. Idle power is then spent anyway, so a pod is charged only
    /// the rise in power, and no pod moves. The rise comes from the fitted Peaks model: on a strongly bent
    /// raw curve, a node's first pod would look either free or very expensive, which misleads a greedy
    /// policy.
    #[must_use]
    pub const fn always_on(mut self) -> Self {
        self.never_sleeps = true;
        self
    }

    /// Returns a node's current power in watts; 0 if it is empty and so asleep.
    fn power(&self, node: NodeId, state: &State) -> f64 {
        match self.curves.get(node.index()) {
            Some(curve) if state.pods > 0 => curve.power(load(state)),
            _ => 0.0,
        }
    }

    /// Returns the power that a pod is charged on a node, in watts.
    fn charge(&self, node: NodeId, state: &State, pod: &Pod) -> f64 {
        let share = f64::from(pod.cpu) / f64::from(state.node.cpu.max(1));
        self.curves.get(node.index()).map_or(f64::INFINITY, |curve| {
            if self.never_sleeps {
                curve.model().rise(100.0 * load(state), 100.0 * (load(state) + share))
            } else {
                curve.power(TYPICAL_LOAD) * share
            }
        })
    }

    /// Returns the cheapest node with room that passes `is_allowed`. On a tie, a node that is awake wins.
    fn cheapest(
        &self,
        cluster: &Cluster,
        pod: &Pod,
        is_allowed: impl Fn(NodeId, Rank) -> bool,
    ) -> Option<(Rank, NodeId)> {
        let ranks = cluster.feasible(pod).map(|(node, state)| {
            (Rank { charge: self.charge(node, state, pod), sleeps: state.pods == 0 }, node)
        });
        let ranks = ranks.filter(|(rank, node)| is_allowed(*node, *rank));
        ranks.reduce(|best, next| if next.0 < best.0 { next } else { best })
    }

    /// Returns the watts saved by moving all pods of a node to other awake nodes, and the moves. Returns
    /// `None` if the pods do not fit. Each entry of `pods` starts with the pod's index among the running
    /// pods.
    fn plan_emptying(
        &self,
        cluster: &Cluster,
        from: NodeId,
        pods: &[(usize, Pod, Place)],
    ) -> Option<(f64, Vec<(usize, Place)>)> {
        let mut cluster = cluster.clone();
        let mut saved = self.power(from, &cluster.nodes()[from.index()]);
        let mut moves = Vec::new();
        for (index, pod, _) in pods {
            let is_allowed = |node: NodeId, rank: Rank| node != from && !rank.sleeps;
            let (_, node) = self.cheapest(&cluster, pod, is_allowed)?;
            let place = tightest_place(&cluster, pod, node)?;
            let before = self.power(node, &cluster.nodes()[node.index()]);
            cluster.place(pod, place).ok()?;
            saved -= self.power(node, &cluster.nodes()[node.index()]) - before;
            moves.push((*index, place));
        }
        Some((saved, moves))
    }

    /// Adds moves of single pods to much cheaper awake nodes, largest gain first, until `planned` has
    /// `budget` moves.
    fn move_single_pods(
        &self,
        cluster: &mut Cluster,
        running: &[(Pod, Place)],
        budget: usize,
        planned: &mut Vec<(usize, Place)>,
    ) {
        let moved: BTreeSet<usize> = planned.iter().map(|(index, _)| *index).collect();
        // The saving in watts and the target node, if the pod has a much cheaper one.
        let better = |cluster: &Cluster, pod: &Pod, place: &Place| {
            let current_charge = self.charge(place.node, &cluster.nodes()[place.node.index()], pod);
            let is_allowed = |node: NodeId, rank: Rank| node != place.node && !rank.sleeps;
            let (rank, node) = self.cheapest(cluster, pod, is_allowed)?;
            (rank.charge < (1.0 - SAVING_MIN) * current_charge)
                .then_some((current_charge - rank.charge, node))
        };
        let gains = running.iter().enumerate().filter(|(index, _)| !moved.contains(index));
        let mut gains: Vec<(f64, usize)> =
            gains.filter_map(|(index, (pod, place))| Some((better(cluster, pod, place)?.0, index))).collect();
        gains.sort_by(|one, other| other.0.total_cmp(&one.0));
        for (_, index) in gains {
            if planned.len() >= budget {
                return;
            }
            let (pod, old) = running[index];
            // Earlier moves may have taken the room.
            let Some((_, node)) = better(cluster, &pod, &old) else { continue };
            let Some(place) = tightest_place(cluster, &pod, node) else { continue };
            cluster.remove(&pod, old);
            if cluster.place(&pod, place).is_err() {
                return;
            }
            planned.push((index, place));
        }
    }
}

/// The sort key of a node, compared field by field. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
struct Rank {
    // The power that the pod is charged there, in watts.
    charge: f64,
    sleeps: bool,
}

/// Returns the requested share of a node's CPU.
fn load(state: &State) -> f64 {
    state.in_use()[0]
}

impl Policy for Watts {
    fn name(&self) -> &'static str {
        if self.moves_pods { "watts, with moves" } else { "watts" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let (_, node) = self.cheapest(cluster, pod, |_, _| true)?;
        tightest_place(cluster, pod, node)
    }

    fn rearrange(&mut self, cluster: &Cluster, running: &[(Pod, Place)], budget: usize) -> Moves {
        if !self.moves_pods || self.never_sleeps {
            return Vec::new();
        }
        let (mut cluster, mut planned) = (cluster.clone(), Vec::new());
        // Touch each node at most once, so that an emptied node stays empty and no pod moves twice.
        let mut touched = BTreeSet::new();
        // Empty one node per round: the one that saves the most watts per move.
        while planned.len() < budget {
            let mut best: Option<(f64, NodeId, Moves)> = None;
            for (node, state) in (0..).map(NodeId).zip(cluster.nodes()) {
                let count = state.pods as usize;
                // Skip nodes that are empty, need more moves than are left, or took part in an earlier round.
                if count == 0 || count > budget - planned.len() || touched.contains(&node.0) {
                    continue;
                }
                let on_node = running.iter().enumerate().filter(|(_, (_, place))| place.node == node);
                let mut pods: Vec<_> = on_node.map(|(index, (pod, place))| (index, *pod, *place)).collect();
                // Largest pods first, while there is the most room.
                pods.sort_by_key(|(index, pod, _)| (std::cmp::Reverse(pod.cpu), *index));
                let Some((saved, moves)) = self.plan_emptying(&cluster, node, &pods) else { continue };
                #[allow(clippy::cast_precision_loss)]
                let saved_per_move = saved / count as f64;
                if saved > 0.0 && best.as_ref().is_none_or(|(highest, _, _)| saved_per_move > *highest) {
                    best = Some((saved_per_move, node, moves));
                }
            }
            let Some((_, from, moves)) = best else { break };
            touched.insert(from.0);
            for (index, place) in moves {
                let (pod, old) = running[index];
                cluster.remove(&pod, old);
                if cluster.place(&pod, place).is_err() {
                    return planned;
                }
                touched.insert(place.node.0);
                planned.push((index, place));
            }
        }
        self.move_single_pods(&mut cluster, running, budget, &mut planned);
        planned
    }
}
