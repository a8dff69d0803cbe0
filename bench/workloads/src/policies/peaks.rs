//! Peaks, the plugin for kube-scheduler of the Kepler project that places pods where power rises least.

use super::{Cluster, Place, Pod, Policy, tightest};

/// Power of a node as k0 + k1 · e^(k2 · utilisation), with the utilisation in per cent and k0 and k1 in watts.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct PowerModel {
    /// What does not depend on its load. It has no part in any choice.
    pub k0: f64,
    /// How high the part that does is.
    pub k1: f64,
    /// How steep it is.
    pub k2: f64,
}

impl PowerModel {
    /// Power at a utilisation in per cent, in watts.
    #[must_use]
    pub fn power(&self, utilisation: f64) -> f64 {
        self.k0 + self.k1 * (self.k2 * utilisation).exp()
    }

    /// How much more it is at one utilisation than at another.
    #[must_use]
    pub fn rise(&self, from: f64, to: f64) -> f64 {
        self.k1 * ((self.k2 * to).exp() - (self.k2 * from).exp())
    }
}

/// The node whose power rises least by the pod, by the model of each node (`pkg/trimaran/peaks/peaks.go` in Kubernetes'
/// scheduler-plugins, 10d0e80), from the load that was measured to that and what the pod asks for. Where nobody measures,
/// what pods ask for stands for it. It knows no nodes that sleep.
///
/// The plugin rounds its scores to a hundredth of the widest difference, which changes little and is left out.
#[derive(Debug, Clone)]
pub struct Peaks {
    models: Vec<PowerModel>,
    loads: Vec<f64>,
}

impl Peaks {
    /// With a model for each node, in the order of their numbers. Nodes without one seem to draw nothing, as in the
    /// plugin.
    #[must_use]
    pub const fn new(models: Vec<PowerModel>) -> Self {
        Self { models, loads: Vec::new() }
    }
}

impl Policy for Peaks {
    fn name(&self) -> &'static str {
        "Peaks"
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let rises = cluster.open(pod).map(|(node, state)| {
            let load = self.loads.get(node.index()).copied().unwrap_or_else(|| state.in_use()[0]);
            let more = f64::from(pod.cpu) / f64::from(state.node.cpu.max(1));
            let model = self.models.get(node.index()).copied().unwrap_or_default();
            (model.rise(100.0 * load, 100.0 * (load + more)), node)
        });
        // The first among equals.
        let best = rises.min_by(|one, other| one.0.total_cmp(&other.0));
        tightest(cluster, pod, best?.1)
    }

    fn measure(&mut self, loads: &[f64]) {
        self.loads = loads.to_vec();
    }
}
