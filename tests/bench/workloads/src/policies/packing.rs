//! Packing policies based on a node's remaining resources: best fit and dot product. Each also has a
//! «released» variant, as in the simulator that Weng et al. released with «Beware of Fragmentation» (USENIX
//! ATC 2023).

use super::{Cluster, Place, Pod, Policy, State, WHOLE_GPU, highest_scoring};

/// Amounts of CPU, memory and GPUs. Scores convert them to shares; otherwise the resource with the largest
/// numbers would dominate.
type Amounts = [f64; 3];

fn free(state: &State) -> Amounts {
    [state.cpu, state.memory, state.gpu_total()].map(f64::from)
}

fn requests(pod: &Pod) -> Amounts {
    [pod.cpu, pod.memory, pod.gpu_total()].map(f64::from)
}

/// Returns a node's capacity.
fn capacity(state: &State) -> Amounts {
    [state.node.cpu, state.node.memory, u32::from(state.node.gpus) * u32::from(WHOLE_GPU)].map(f64::from)
}

/// Returns the largest capacity of any node, for each resource.
fn largest(cluster: &Cluster) -> Amounts {
    cluster
        .nodes()
        .iter()
        .map(capacity)
        .fold([0.0; 3], |max, amounts| std::array::from_fn(|resource| amounts[resource].max(max[resource])))
}

/// Returns `amounts` as shares of `whole`; 0 for an absent resource.
fn shares(amounts: Amounts, whole: Amounts) -> Amounts {
    std::array::from_fn(
        |resource| if whole[resource] > 0.0 { amounts[resource] / whole[resource] } else { 0.0 },
    )
}

/// Returns the score used in the simulator that Weng et al. released, from the shares of CPU and GPUs; memory
/// is ignored. It is a kube-scheduler score, an integer from 0 to 100, and is higher for lower shares.
fn released_score(sums: Amounts) -> f64 {
    (100.0 * (1.0 - (sums[0] + sums[2]) / 2.0)).floor()
}

/// Best fit: chooses the node with the least left free after placing the pod, summed over all resources as
/// shares of the largest node's capacity.
#[derive(Debug, Clone, Copy, Default)]
pub struct BestFit {
    // True for the variant in the simulator that Weng et al. released.
    is_released: bool,
}

impl BestFit {
    /// Creates the variant that Weng et al. compared with («Beware of Fragmentation», USENIX ATC 2023;
    /// `best_fit_score.go` in hkust-adsl/kubernetes-scheduler-simulator, 5b6b304). Memory is ignored, scores
    /// are integers, and the first node wins the frequent ties.
    #[must_use]
    pub const fn released() -> Self {
        Self { is_released: true }
    }
}

impl Policy for BestFit {
    fn name(&self) -> &'static str {
        if self.is_released { "best fit, released" } else { "best fit" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let (largest, asked) = (largest(cluster), requests(pod));
        highest_scoring(cluster, pod, |state| {
            let free = free(state);
            let left = shares(std::array::from_fn(|resource| free[resource] - asked[resource]), largest);
            if self.is_released { released_score(left) } else { -left.iter().sum::<f64>() }
        })
    }
}

/// Dot product: chooses the node whose free resources best align with the pod's requests, both as shares of
/// the node's capacity (Panigrahy et al., «Heuristics for vector bin packing», 2011; Tetris: Grandl et al.,
/// «Multi-resource packing for cluster schedulers», SIGCOMM 2014). Tetris also chooses the next task; here
/// the order is fixed.
#[derive(Debug, Clone, Copy, Default)]
pub struct DotProduct {
    // True for the variant in the simulator that Weng et al. released.
    is_released: bool,
}

impl DotProduct {
    /// Creates the variant that Weng et al. compared with (`dot_product_score.go`, 29a1e4c, as run by
    /// `generate_run_scripts.py`). The lowest product wins, which prefers full nodes. Shares are relative to
    /// the largest node, and the rest is as in [`BestFit::released`].
    #[must_use]
    pub const fn released() -> Self {
        Self { is_released: true }
    }
}

impl Policy for DotProduct {
    fn name(&self) -> &'static str {
        if self.is_released { "dot product, released" } else { "dot product" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let (largest, asked) = (largest(cluster), requests(pod));
        highest_scoring(cluster, pod, |state| {
            let whole = if self.is_released { largest } else { capacity(state) };
            let (free, asked) = (shares(free(state), whole), shares(asked, whole));
            let products = std::array::from_fn(|resource| free[resource] * asked[resource]);
            if self.is_released { released_score(products) } else { products.iter().sum() }
        })
    }
}
