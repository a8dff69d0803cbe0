//! Packing by what is left on a node: best fit and dot product.

use super::{Cluster, Place, Pod, Policy, State, WHOLE_GPU, highest};

/// Processor, memory and GPUs. Each is counted as a share of something, or the larger number would decide.
type Amounts = [f64; 3];

fn free(state: &State) -> Amounts {
    [state.cpu, state.memory, state.gpu_total()].map(f64::from)
}

fn asked(pod: &Pod) -> Amounts {
    [pod.cpu, pod.memory, pod.gpu_total()].map(f64::from)
}

/// What a node has.
fn has(state: &State) -> Amounts {
    [state.node.cpu, state.node.memory, u32::from(state.node.gpus) * u32::from(WHOLE_GPU)].map(f64::from)
}

/// The most that any node has of each.
fn largest(cluster: &Cluster) -> Amounts {
    cluster
        .nodes()
        .iter()
        .map(has)
        .fold([0.0; 3], |most, has| std::array::from_fn(|of| has[of].max(most[of])))
}

/// Shares of `whole`; none of what there is not.
fn shares(amounts: Amounts, whole: Amounts) -> Amounts {
    std::array::from_fn(|of| if whole[of] > 0.0 { amounts[of] / whole[of] } else { 0.0 })
}

/// The sum that the simulator of Weng et al. scores by, which knows no memory, as kube-scheduler wants its scores: in
/// whole numbers from 0 to 100, of which lower sums get higher ones.
fn released(sums: Amounts) -> f64 {
    (100.0 * (1.0 - (sums[0] + sums[2]) / 2.0)).floor()
}

/// Best fit: the node that the pod leaves least free on, as the sum over all resources, each as a share of the largest
/// node's.
#[derive(Debug, Clone, Copy, Default)]
pub struct BestFit {
    is_released: bool,
}

impl BestFit {
    /// As Weng et al. have compared with («Beware of Fragmentation», USENIX ATC 2023; `best_fit_score.go` in
    /// hkust-adsl/kubernetes-scheduler-simulator, 5b6b304): memory does not count, and of the many nodes that are equal
    /// when scores are whole numbers the first is taken.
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
        let (largest, asked) = (largest(cluster), asked(pod));
        highest(cluster, pod, |state| {
            let free = free(state);
            let left = shares(std::array::from_fn(|of| free[of] - asked[of]), largest);
            if self.is_released { released(left) } else { -left.iter().sum::<f64>() }
        })
    }
}

/// Dot product: the node whose free resources go best with what the pod asks for, both as shares of what the node has
/// (Panigrahy et al., «Heuristics for vector bin packing», 2011; Grandl et al., «Multi-resource packing for cluster
/// schedulers», which is Tetris, SIGCOMM 2014). Tetris also chooses which task comes next; here they come in an order.
#[derive(Debug, Clone, Copy, Default)]
pub struct DotProduct {
    is_released: bool,
}

impl DotProduct {
    /// As Weng et al. have compared with (`dot_product_score.go`, 29a1e4c, as `generate_run_scripts.py` runs it): the
    /// lowest product wins, which prefers full nodes; shares are of the largest node's, and the rest is as in
    /// [`BestFit::released`].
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
        let (largest, asked) = (largest(cluster), asked(pod));
        highest(cluster, pod, |state| {
            let whole = if self.is_released { largest } else { has(state) };
            let (free, asked) = (shares(free(state), whole), shares(asked, whole));
            let products = std::array::from_fn(|of| free[of] * asked[of]);
            if self.is_released { released(products) } else { products.iter().sum() }
        })
    }
}
