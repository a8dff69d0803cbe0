//! Policies that consider only a small random sample of nodes. To probe a node means here to look at its
//! load.

use super::{Cluster, NodeId, Place, Pod, Policy, State, tightest_place};

/// Returns up to `count` random nodes with room, in random order.
fn sample(cluster: &Cluster, pod: &Pod, count: usize, random: &mut fastrand::Rng) -> Vec<NodeId> {
    let mut candidates: Vec<_> = cluster.feasible(pod).map(|(node, _)| node).collect();
    let count = count.min(candidates.len());
    // A partial Fisher-Yates shuffle of the first `count` entries.
    for index in 0..count {
        let other = random.usize(index..candidates.len());
        candidates.swap(index, other);
    }
    candidates.truncate(count);
    candidates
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
        tightest_place(cluster, pod, least_loaded(cluster, nodes)?)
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
    tasks_per_job: usize,
    tasks_left: usize,
    /// Probed nodes that have no task of the current job yet.
    probed: Vec<NodeId>,
}

impl Sparrow {
    /// Probes per task.
    const PROBES_PER_TASK: usize = 2;

    /// Creates the policy for jobs of `tasks` pods, with a seed for the choice of nodes.
    #[must_use]
    pub fn new(tasks: usize, seed: u64) -> Self {
        Self {
            random: fastrand::Rng::with_seed(seed),
            tasks_per_job: tasks.max(1),
            tasks_left: 0,
            probed: Vec::new(),
        }
    }
}

impl Policy for Sparrow {
    fn name(&self) -> &'static str {
        "Sparrow"
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        if self.tasks_left == 0 {
            self.tasks_left = self.tasks_per_job;
            // An empty pod fits everywhere, so the probes go to any nodes.
            self.probed = sample(
                cluster,
                &Pod::default(),
                Self::PROBES_PER_TASK * self.tasks_per_job,
                &mut self.random,
            );
        }
        self.tasks_left -= 1;
        let with_room = self.probed.iter().copied().filter(|node| cluster.nodes()[node.index()].fits(pod));
        let node = least_loaded(cluster, with_room).or_else(|| {
            let others = sample(cluster, pod, Self::PROBES_PER_TASK, &mut self.random);
            least_loaded(cluster, others)
        })?;
        self.probed.retain(|probed| *probed != node);
        tightest_place(cluster, pod, node)
    }
}

/// Nomad's bin packing: among a few random nodes with room, chooses the highest `20 - (10^cpu + 10^memory)`,
/// where `cpu` and `memory` are the shares left free after placing the pod (`ScoreFitBinPack` in
/// `nomad/structs/funcs.go`, after Google's best fit v3; `scheduler/feasible/stack.go`, 03d1848). Nomad's
/// anti-affinity between replicas of a service is not modelled.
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

    /// Returns a node's score, from 0 (empty) to 18 (full). The pod must fit.
    pub(super) fn score(state: &State, pod: &Pod) -> f64 {
        let free =
            |free: u32, asked: u32, capacity: u32| f64::from(free - asked) / f64::from(capacity.max(1));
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
        let node_count = cluster.nodes().iter().filter(|state| state.is_up).count().max(1);
        let sample_size =
            if self.is_batch { 2 } else { (node_count.next_power_of_two().ilog2() as usize).max(2) };
        let nodes = sample(cluster, pod, sample_size, &mut self.random).into_iter();
        let scores = nodes.map(|node| (Self::score(&cluster.nodes()[node.index()], pod), node));
        // The first node wins a tie, as in all of Nomad's iterators.
        let best = scores.reduce(|best, next| if next.0 > best.0 { next } else { best });
        tightest_place(cluster, pod, best?.1)
    }
}
