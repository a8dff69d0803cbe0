//! Policies that consider only a small random sample of nodes.

use super::{Cluster, NodeId, Place, Pod, Policy, State, tightest};

/// Returns up to `count` random nodes with room, in random order.
fn sample(cluster: &Cluster, pod: &Pod, count: usize, random: &mut fastrand::Rng) -> Vec<NodeId> {
    let mut open: Vec<_> = cluster.feasible(pod).map(|(node, _)| node).collect();
    let count = count.min(open.len());
    for at in 0..count {
        let other = random.usize(at..open.len());
        open.swap(at, other);
    }
    open.truncate(count);
    open
}

/// Returns a node's load: the largest used share of any resource.
fn load(state: &State) -> f64 {
    state.in_use().into_iter().fold(0.0, f64::max)
}

/// Returns the least loaded of some nodes. The first wins a tie.
fn least_loaded(cluster: &Cluster, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    let loads = nodes.into_iter().map(|node| (load(&cluster.nodes()[node.index()]), node));
    loads.min_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, node)| node)
}

/// The power of two choices: probes two nodes and takes the less loaded one (Mitzenmacher, «The power of two
/// choices in randomized load balancing», IEEE TPDS 2001). Nodes without room are not probed.
#[derive(Debug, Clone)]
pub struct TwoChoices {
    random: fastrand::Rng,
}

impl TwoChoices {
    /// Creates the policy with a seed for the choice of nodes.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed) }
    }
}

impl Policy for TwoChoices {
    fn name(&self) -> &'static str {
        "two choices"
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let nodes = sample(cluster, pod, 2, &mut self.random);
        tightest(cluster, pod, least_loaded(cluster, nodes)?)
    }
}

/// Batch sampling: a job probes twice as many nodes as it has tasks, and its tasks go to the least loaded of
/// them, one to each (Ousterhout et al., «Sparrow: distributed, low latency scheduling», SOSP 2013;
/// `UnconstrainedTaskPlacer.java` in radlab/sparrow, 0fe29e1).
///
/// A job is a fixed number of consecutive pods. There are no queues: if no probed node has room, two other
/// nodes with room are probed.
#[derive(Debug, Clone)]
pub struct Sparrow {
    random: fastrand::Rng,
    tasks: usize,
    left: usize,
    /// Probed nodes that have no task of the current job yet.
    probed: Vec<NodeId>,
}

impl Sparrow {
    /// Probes per task.
    const RATIO: usize = 2;

    /// Creates the policy for jobs of `tasks` pods, with a seed for the choice of nodes.
    #[must_use]
    pub fn new(tasks: usize, seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed), tasks: tasks.max(1), left: 0, probed: Vec::new() }
    }
}

impl Policy for Sparrow {
    fn name(&self) -> &'static str {
        "Sparrow"
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        if self.left == 0 {
            self.left = self.tasks;
            self.probed = sample(cluster, &Pod::default(), Self::RATIO * self.tasks, &mut self.random);
        }
        self.left -= 1;
        let open = self.probed.iter().copied().filter(|node| cluster.nodes()[node.index()].fits(pod));
        let node = least_loaded(cluster, open).or_else(|| {
            let others = sample(cluster, pod, Self::RATIO, &mut self.random);
            least_loaded(cluster, others)
        })?;
        self.probed.retain(|probed| *probed != node);
        tightest(cluster, pod, node)
    }
}

/// Nomad's bin packing: among a few random nodes with room, chooses the highest 20 − (10^free CPU + 10^free
/// memory), both as shares of the node after placing the pod (`ScoreFitBinPack` in `nomad/structs/funcs.go`,
/// after Google's best fit v3; `scheduler/feasible/stack.go`, 03d1848). Nomad's anti-affinity between copies
/// of a service is not modelled.
#[derive(Debug, Clone)]
pub struct Nomad {
    random: fastrand::Rng,
    is_batch: bool,
}

impl Nomad {
    /// Creates the batch scheduler, which scores two nodes.
    #[must_use]
    pub fn batch(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed), is_batch: true }
    }

    /// Creates the service scheduler, which scores log2 of the number of nodes, and at least two.
    #[must_use]
    pub fn service(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed), is_batch: false }
    }

    pub(super) fn score(state: &State, pod: &Pod) -> f64 {
        let free = |free: u32, asked: u32, has: u32| f64::from(free - asked) / f64::from(has.max(1));
        let total = 10_f64.powf(free(state.cpu, pod.cpu, state.node.cpu))
            + 10_f64.powf(free(state.memory, pod.memory, state.node.memory));
        (20.0 - total).clamp(0.0, 18.0)
    }
}

impl Policy for Nomad {
    fn name(&self) -> &'static str {
        if self.is_batch { "Nomad, batch" } else { "Nomad, service" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let all = cluster.nodes().iter().filter(|state| state.is_up).count().max(1);
        let looks = if self.is_batch { 2 } else { (all.next_power_of_two().ilog2() as usize).max(2) };
        let nodes = sample(cluster, pod, looks, &mut self.random).into_iter();
        let scores = nodes.map(|node| (Self::score(&cluster.nodes()[node.index()], pod), node));
        // The first node wins a tie, as in all of Nomad's iterators.
        let best = scores.reduce(|best, next| if next.0 > best.0 { next } else { best });
        tightest(cluster, pod, best?.1)
    }
}
