//! Policies that look at a few nodes only, taken at random.

use super::{Cluster, NodeId, Place, Pod, Policy, State, tightest};

/// Up to `count` nodes with room, at random and in random order.
fn sample(cluster: &Cluster, pod: &Pod, count: usize, random: &mut fastrand::Rng) -> Vec<NodeId> {
    let mut open: Vec<_> = cluster.open(pod).map(|(node, _)| node).collect();
    let count = count.min(open.len());
    for at in 0..count {
        let other = random.usize(at..open.len());
        open.swap(at, other);
    }
    open.truncate(count);
    open
}

/// How full a node is: the largest share in use of any of its resources.
fn load(state: &State) -> f64 {
    state.in_use().into_iter().fold(0.0, f64::max)
}

/// The least loaded of some nodes; the first among equals.
fn least_loaded(cluster: &Cluster, nodes: impl IntoIterator<Item = NodeId>) -> Option<NodeId> {
    let loads = nodes.into_iter().map(|node| (load(&cluster.nodes()[node.index()]), node));
    loads.min_by(|one, other| one.0.total_cmp(&other.0)).map(|(_, node)| node)
}

/// The power of two choices: asks two nodes how loaded they are, and takes the better one (Mitzenmacher, «The power of
/// two choices in randomized load balancing», IEEE TPDS 2001). Nodes without room are not asked.
#[derive(Debug, Clone)]
pub struct TwoChoices {
    random: fastrand::Rng,
}

impl TwoChoices {
    /// With a seed for the choice of nodes.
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

/// Batch sampling: the tasks of a job share their probes, twice as many as there are tasks, and go to the least loaded
/// of these nodes, one to each (Ousterhout et al., «Sparrow: distributed, low latency scheduling», SOSP 2013;
/// `UnconstrainedTaskPlacer.java` in radlab/sparrow, 0fe29e1).
///
/// As many pods that follow each other are a job. There are no queues: if no node that was asked has room, two others
/// are asked that have.
#[derive(Debug, Clone)]
pub struct Sparrow {
    random: fastrand::Rng,
    tasks: usize,
    left: usize,
    /// Nodes that were asked and have no task of the job yet.
    probed: Vec<NodeId>,
}

impl Sparrow {
    /// Probes for each task.
    const RATIO: usize = 2;

    /// With jobs of so many `tasks`, and a seed for the choice of nodes.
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

/// Nomad's bin packing: of a few random nodes with room, the one with the highest 20 − (10^free processor + 10^free
/// memory), both as shares of the node with the pod on it (`ScoreFitBinPack` in `nomad/structs/funcs.go`, after
/// Google's best fit v3; `scheduler/feasible/stack.go`, 03d1848). Nomad also keeps copies of a service apart, of which
/// nothing is known here.
#[derive(Debug, Clone)]
pub struct Nomad {
    random: fastrand::Rng,
    is_batch: bool,
}

impl Nomad {
    /// For batch jobs, where it looks at two nodes.
    #[must_use]
    pub fn batch(seed: u64) -> Self {
        Self { random: fastrand::Rng::with_seed(seed), is_batch: true }
    }

    /// For services, where it looks at as many as the binary logarithm of all nodes, and two at least.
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
        // The first among equals, as all its iterators do.
        let best = scores.reduce(|best, next| if next.0 > best.0 { next } else { best });
        tightest(cluster, pod, best?.1)
    }
}
