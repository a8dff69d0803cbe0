//! The scores of kube-scheduler's plugins `NodeResourcesFit` and `NodeResourcesBalancedAllocation`.

use super::{Cluster, NodeId, Place, Pod, Policy, State, WHOLE_GPU, tightest};

/// Highest score of a node.
const SCORE_MAX: u64 = 100;

/// How kube-scheduler scores a node with the pod on it (`pkg/scheduler/framework/plugins/noderesources`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scorer {
    /// The mean share that is free (`least_allocated.go`, 046d201): its default, which spreads pods.
    LeastAllocated,
    /// The mean share that is in use (`most_allocated.go`, 81810de), which packs them.
    MostAllocated,
    /// How near the shares in use are to each other (`balanced_allocation.go`, 02d7708): 1 less their standard
    /// deviation.
    BalancedAllocation,
}

/// kube-scheduler with one of its scores alone, and `percentageOfNodesToScore: 100`: in clusters of a hundred nodes and
/// more it would else look at some of them only. Among nodes with the same score it takes one at random, as it does.
#[derive(Debug, Clone)]
pub struct KubeScheduler {
    scorer: Scorer,
    counts_gpus: bool,
    random: fastrand::Rng,
}

impl KubeScheduler {
    /// With processor and memory as its resources, as it is configured if nobody says otherwise.
    #[must_use]
    pub fn new(scorer: Scorer, seed: u64) -> Self {
        Self { scorer, counts_gpus: false, random: fastrand::Rng::with_seed(seed) }
    }

    /// With GPUs among its resources, each of the same weight.
    #[must_use]
    pub fn with_gpus(scorer: Scorer, seed: u64) -> Self {
        Self { counts_gpus: true, ..Self::new(scorer, seed) }
    }

    /// Chooses by the sum of its own score of each node and of what other plugins add to it.
    pub(crate) fn choose_with(
        &mut self,
        cluster: &Cluster,
        pod: &Pod,
        others: impl Fn(NodeId, &State) -> u64,
    ) -> Option<Place> {
        let mut best: Option<(u64, NodeId)> = None;
        let mut equals = 0;
        for (node, state) in cluster.open(pod) {
            let score = self.score(state, pod) + others(node, state);
            match best {
                Some((highest, _)) if score < highest => continue,
                Some((highest, _)) if score == highest => equals += 1,
                _ => equals = 1,
            }
            if self.random.u32(..equals) == 0 {
                best = Some((score, node));
            }
        }
        tightest(cluster, pod, best?.1)
    }

    /// From 0 to 100.
    pub(crate) fn score(&self, state: &State, pod: &Pod) -> u64 {
        let gpus = u32::from(state.node.gpus) * u32::from(WHOLE_GPU);
        let all = [
            (state.cpu - pod.cpu, state.node.cpu),
            (state.memory - pod.memory, state.node.memory),
            // Only the sum of its GPUs counts, not which they are; and only for pods that ask for some.
            (state.gpu_total() - pod.gpu_total(), if self.counts_gpus && pod.gpus > 0 { gpus } else { 0 }),
        ];
        // What a node does not have does not count.
        let known = all.into_iter().filter(|(_, has)| *has > 0);
        let known = known.map(|(free, has)| (u64::from(free), u64::from(has)));
        match self.scorer {
            Scorer::LeastAllocated => mean(known.map(|(free, has)| free * SCORE_MAX / has)),
            Scorer::MostAllocated => mean(known.map(|(free, has)| (has - free) * SCORE_MAX / has)),
            Scorer::BalancedAllocation => balance(known),
        }
    }
}

/// The mean in whole numbers, as of the scores of all resources.
fn mean(scores: impl Iterator<Item = u64>) -> u64 {
    let (sum, count) = scores.fold((0, 0), |(sum, count), score| (sum + score, count + 1));
    sum.checked_div(count).unwrap_or_default()
}

#[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn balance(known: impl Iterator<Item = (u64, u64)>) -> u64 {
    let used: Vec<f64> = known.map(|(free, has)| (has - free) as f64 / has as f64).collect();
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
