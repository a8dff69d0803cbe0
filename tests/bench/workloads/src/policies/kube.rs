//! The scores of kube-scheduler's plugins `NodeResourcesFit` and `NodeResourcesBalancedAllocation`.

use super::{Cluster, NodeId, Place, Pod, Policy, State, WHOLE_GPU, tightest_place};

/// Highest score of a node.
const SCORE_MAX: u64 = 100;

/// A kube-scheduler scoring strategy, applied to a node with the pod on it. Each variant names its source
/// file in `pkg/scheduler/framework/plugins/noderesources`, and the revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scorer {
    /// The mean free share (`least_allocated.go`, 046d201). This is the default, and it spreads pods.
    LeastAllocated,
    /// The mean used share (`most_allocated.go`, 81810de). This packs pods.
    MostAllocated,
    /// The balance of the used shares (`balanced_allocation.go`, 02d7708): 1 minus their standard deviation.
    BalancedAllocation,
}

/// kube-scheduler with a single scorer and `percentageOfNodesToScore: 100`; by default it scores only a
/// subset of clusters with a hundred nodes or more. Ties are broken at random, as upstream.
#[derive(Debug, Clone)]
pub struct KubeScheduler {
    scorer: Scorer,
    counts_gpus: bool,
    random: fastrand::Rng,
}

impl KubeScheduler {
    /// Creates a scheduler that scores CPU and memory, as the default configuration does.
    #[must_use]
    pub fn new(scorer: Scorer, seed: u64) -> Self {
        Self { scorer, counts_gpus: false, random: fastrand::Rng::with_seed(seed) }
    }

    /// Creates a scheduler that also scores GPUs, with equal weights for all resources.
    #[must_use]
    pub fn with_gpus(scorer: Scorer, seed: u64) -> Self {
        Self { counts_gpus: true, ..Self::new(scorer, seed) }
    }

    /// Chooses the node with the highest sum of this scorer's score and the scores of other plugins.
    pub(crate) fn choose_with(
        &mut self,
        cluster: &Cluster,
        pod: &Pod,
        other_scores: impl Fn(NodeId, &State) -> u64,
    ) -> Option<Place> {
        let mut best: Option<(u64, NodeId)> = None;
        let mut ties = 0;
        for (node, state) in cluster.feasible(pod) {
            let score = self.score(state, pod) + other_scores(node, state);
            match best {
                Some((highest, _)) if score < highest => continue,
                Some((highest, _)) if score == highest => ties += 1,
                _ => ties = 1,
            }
            // The n-th tied node replaces the best with probability 1/n, so that all are equally likely to
            // win.
            if self.random.u32(..ties) == 0 {
                best = Some((score, node));
            }
        }
        tightest_place(cluster, pod, best?.1)
    }

    /// Returns a node's score, from 0 to 100.
    pub(crate) fn score(&self, state: &State, pod: &Pod) -> u64 {
        let gpus = u32::from(state.node.gpus) * u32::from(WHOLE_GPU);
        // For each resource: the amount left after placing the pod, and the capacity.
        let resources = [
            (state.cpu - pod.cpu, state.node.cpu),
            (state.memory - pod.memory, state.node.memory),
            // Only the total GPU capacity counts, and only for pods that request GPUs.
            (state.gpu_total() - pod.gpu_total(), if self.counts_gpus && pod.gpus > 0 { gpus } else { 0 }),
        ];
        // Resources that the node lacks are ignored.
        let present = resources.into_iter().filter(|(_, capacity)| *capacity > 0);
        let present = present.map(|(free, capacity)| (u64::from(free), u64::from(capacity)));
        match self.scorer {
            Scorer::LeastAllocated => mean(present.map(|(free, capacity)| free * SCORE_MAX / capacity)),
            Scorer::MostAllocated => {
                mean(present.map(|(free, capacity)| (capacity - free) * SCORE_MAX / capacity))
            }
            Scorer::BalancedAllocation => balance(present),
        }
    }
}

/// Returns the integer mean of the per-resource scores.
fn mean(scores: impl Iterator<Item = u64>) -> u64 {
    let (sum, count) = scores.fold((0, 0), |(sum, count), score| (sum + score, count + 1));
    sum.checked_div(count).unwrap_or_default()
}

/// Returns the `BalancedAllocation` score, from the free amount and capacity of each resource.
#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn balance(resources: impl Iterator<Item = (u64, u64)>) -> u64 {
    let used: Vec<f64> =
        resources.map(|(free, capacity)| (capacity - free) as f64 / capacity as f64).collect();
    let count = used.len().max(1) as f64;
    let mean = used.iter().sum::<f64>() / count;
    let deviation = (used.iter().map(|share| (share - mean).powi(2)).sum::<f64>() / count).sqrt();
    ((1.0 - deviation) * SCORE_MAX as f64) as u64
}

impl Policy for KubeScheduler {
    fn name(&self) -> &'static str {
        match (self.scorer, self.counts_gpus) {
            (Scorer::LeastAllocated, false) => "LeastAllocated",
            (Scorer::MostAllocated, false) => "MostAllocated",
            (Scorer::BalancedAllocation, false) => "BalancedAllocation",
            (Scorer::LeastAllocated, true) => "LeastAllocated with GPUs",
            (Scorer::MostAllocated, true) => "MostAllocated with GPUs",
            (Scorer::BalancedAllocation, true) => "BalancedAllocation with GPUs",
        }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        self.choose_with(cluster, pod, |_, _| 0)
    }
}
