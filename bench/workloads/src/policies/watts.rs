//! Our own policy for energy: pods go where work takes least power, and a few of them move so that nodes can sleep.

use std::collections::BTreeSet;

use super::{Cluster, NodeId, Place, Pod, Policy, PowerModel, State, tightest};

/// What pods use of what they ask for, as a rule.
const USED: f64 = 0.5;
/// What a pod must cost less elsewhere for it to move although its node stays awake.
const WORTH: f64 = 0.1;

/// Pods by number, and where they go.
type Moves = Vec<(usize, Place)>;

/// Power of a node by the share of its processor in use: idle + (full − idle) · load^bend, in watts. Asleep it draws
/// none.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Curve {
    /// Awake without load.
    pub idle: f64,
    /// At full load.
    pub full: f64,
    /// 1 for a straight line; below, power rises early.
    pub bend: f64,
}

impl Curve {
    /// Power at a load from 0 to 1.
    #[must_use]
    pub fn power(&self, load: f64) -> f64 {
        self.idle + (self.full - self.idle) * load.clamp(0.0, 1.0).powf(self.bend)
    }

    /// The same as Peaks knows it: right when idle, at half and at full load.
    #[must_use]
    pub fn model(&self) -> PowerModel {
        let half = self.power(0.5);
        // A line has no exponent; one that is as good as straight does.
        let ratio = (self.full - half) / (half - self.idle);
        let ratio = if (ratio - 1.0).abs() < 1e-3 { 1.001 } else { ratio };
        let k1 = (half - self.idle) / (ratio - 1.0);
        PowerModel { k0: self.idle - k1, k1, k2: ratio.ln() / 50.0 }
    }
}

/// Places a pod on the node that needs least power for its work when it is used as nodes are: what the node draws then,
/// times the share of it that the pod takes. So what it draws when idle is paid by all its pods, not by the one that
/// wakes it, and the best nodes fill first. With a budget of moves it empties nodes that draw more than their pods add
/// elsewhere.
///
/// Peaks, and whoever counts only how much power rises now, takes a bad node that is awake before a good one that
/// sleeps.
#[derive(Debug, Clone)]
pub struct Watts {
    curves: Vec<Curve>,
    moves: bool,
    /// Whether nodes without pods draw what they do when idle.
    are_awake: bool,
}

impl Watts {
    /// With the curve of each node, in the order of their numbers. Nodes without one are not used.
    #[must_use]
    pub const fn new(curves: Vec<Curve>) -> Self {
        Self { curves, moves: false, are_awake: false }
    }

    /// The same, and it moves pods.
    #[must_use]
    pub const fn moving(curves: Vec<Curve>) -> Self {
        Self { curves, moves: true, are_awake: false }
    }

    /// The same where nodes never sleep. What they draw when idle is lost anyway, so a pod is charged with how much power
    /// rises, by the models that Peaks has, and none moves. The curves themselves mislead who places one pod at a time:
    /// where they bend, the first one on a node seems to cost nothing, or very much.
    #[must_use]
    pub const fn awake(mut self) -> Self {
        self.are_awake = true;
        self
    }

    fn power(&self, node: NodeId, state: &State) -> f64 {
        match self.curves.get(node.index()) {
            Some(curve) if state.pods > 0 => curve.power(load(state)),
            _ => 0.0,
        }
    }

    /// Power that a pod is charged with on a node, in watts.
    fn charge(&self, node: NodeId, state: &State, pod: &Pod) -> f64 {
        let share = f64::from(pod.cpu) / f64::from(state.node.cpu.max(1));
        self.curves.get(node.index()).map_or(f64::INFINITY, |curve| {
            if self.are_awake {
                curve.model().rise(100.0 * load(state), 100.0 * (load(state) + share))
            } else {
                curve.power(USED) * share
            }
        })
    }

    /// The cheapest node with room that `may` have the pod, and of equals one that is awake.
    fn cheapest(
        &self,
        cluster: &Cluster,
        pod: &Pod,
        may: impl Fn(NodeId, Rank) -> bool,
    ) -> Option<(Rank, NodeId)> {
        let ranks = cluster.open(pod).map(|(node, state)| {
            (Rank { charge: self.charge(node, state, pod), sleeps: state.pods == 0 }, node)
        });
        let ranks = ranks.filter(|(rank, node)| may(*node, *rank));
        ranks.reduce(|best, next| if next.0 < best.0 { next } else { best })
    }

    /// Watts saved by moving all pods of a node to others that are awake, and where they go. Nothing if they do not
    /// fit.
    fn empty(
        &self,
        cluster: &Cluster,
        from: NodeId,
        pods: &[(usize, Pod, Place)],
    ) -> Option<(f64, Vec<(usize, Place)>)> {
        let mut cluster = cluster.clone();
        let mut saved = self.power(from, &cluster.nodes()[from.index()]);
        let mut moves = Vec::new();
        for (number, pod, _) in pods {
            let may = |node: NodeId, rank: Rank| node != from && !rank.sleeps;
            let (_, node) = self.cheapest(&cluster, pod, may)?;
            let place = tightest(&cluster, pod, node)?;
            let before = self.power(node, &cluster.nodes()[node.index()]);
            cluster.place(pod, place).ok()?;
            saved -= self.power(node, &cluster.nodes()[node.index()]) - before;
            moves.push((*number, place));
        }
        Some((saved, moves))
    }

    /// Moves single pods to much better nodes that are awake, those first that gain most, as long as the budget lasts.
    fn improve(
        &self,
        cluster: &mut Cluster,
        running: &[(Pod, Place)],
        budget: usize,
        all: &mut Vec<(usize, Place)>,
    ) {
        let moved: BTreeSet<usize> = all.iter().map(|(number, _)| *number).collect();
        let better = |cluster: &Cluster, pod: &Pod, place: &Place| {
            let now = self.charge(place.node, &cluster.nodes()[place.node.index()], pod);
            let may = |node: NodeId, rank: Rank| node != place.node && !rank.sleeps;
            let (rank, node) = self.cheapest(cluster, pod, may)?;
            (rank.charge < (1.0 - WORTH) * now).then_some((now - rank.charge, node))
        };
        let gains = running.iter().enumerate().filter(|(number, _)| !moved.contains(number));
        let mut gains: Vec<(f64, usize)> = gains
            .filter_map(|(number, (pod, place))| Some((better(cluster, pod, place)?.0, number)))
            .collect();
        gains.sort_by(|one, other| other.0.total_cmp(&one.0));
        for (_, number) in gains {
            if all.len() >= budget {
                return;
            }
            let (pod, old) = running[number];
            // Others may have taken the room since.
            let Some((_, node)) = better(cluster, &pod, &old) else { continue };
            let Some(place) = tightest(cluster, &pod, node) else { continue };
            cluster.remove(&pod, old);
            if cluster.place(&pod, place).is_err() {
                return;
            }
            all.push((number, place));
        }
    }
}

/// What speaks against a node: the first of these that differs decides.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
struct Rank {
    charge: f64,
    sleeps: bool,
}

/// Share of a node's processor that is asked for.
fn load(state: &State) -> f64 {
    state.in_use()[0]
}

impl Policy for Watts {
    fn name(&self) -> &'static str {
        if self.moves { "watts, with moves" } else { "watts" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let (_, node) = self.cheapest(cluster, pod, |_, _| true)?;
        tightest(cluster, pod, node)
    }

    fn rearrange(&mut self, cluster: &Cluster, running: &[(Pod, Place)], budget: usize) -> Moves {
        if !self.moves || self.are_awake {
            return Vec::new();
        }
        let (mut cluster, mut all) = (cluster.clone(), Vec::new());
        // Each node at most once: what has been emptied stays so, and no pod moves twice.
        let mut touched = BTreeSet::new();
        while all.len() < budget {
            let mut best: Option<(f64, NodeId, Moves)> = None;
            for (node, state) in (0..).map(NodeId).zip(cluster.nodes()) {
                let count = state.pods as usize;
                if count == 0 || count > budget - all.len() || touched.contains(&node.0) {
                    continue;
                }
                let here = running.iter().enumerate().filter(|(_, (_, place))| place.node == node);
                let mut pods: Vec<_> = here.map(|(number, (pod, place))| (number, *pod, *place)).collect();
                pods.sort_by_key(|(number, pod, _)| (std::cmp::Reverse(pod.cpu), *number));
                let Some((saved, moves)) = self.empty(&cluster, node, &pods) else { continue };
                #[allow(clippy::cast_precision_loss)]
                let each = saved / count as f64;
                if saved > 0.0 && best.as_ref().is_none_or(|(most, _, _)| each > *most) {
                    best = Some((each, node, moves));
                }
            }
            let Some((_, from, moves)) = best else { break };
            touched.insert(from.0);
            for (number, place) in moves {
                let (pod, old) = running[number];
                cluster.remove(&pod, old);
                if cluster.place(&pod, place).is_err() {
                    return all;
                }
                touched.insert(place.node.0);
                all.push((number, place));
            }
        }
        self.improve(&mut cluster, running, budget, &mut all);
        all
    }
}
