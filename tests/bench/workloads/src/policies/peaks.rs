//! Peaks, the Kepler project's plugin for kube-scheduler, which places pods where power rises least.

use super::{Cluster, Place, Pod, Policy, tightest_place};

/// Power of a node as k0 + k1 · e^(k2 · utilisation), with the utilisation in per cent and k0 and k1 in
/// watts.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct PowerModel {
    /// The constant term. It does not affect any choice.
    pub k0: f64,
    /// The scale of the load-dependent term.
    pub k1: f64,
    /// The steepness of the load-dependent term.
    pub k2: f64,
}

impl PowerModel {
    /// Returns the power in watts at a utilisation in per cent.
    #[must_use]
    pub fn power(&self, utilisation: f64) -> f64 {
        self.k0 + self.k1 * (self.k2 * utilisation).exp()
    }

    /// Returns the increase in power from one utilisation to another.
    #[must_use]
    pub fn rise(&self, from: f64, to: f64) -> f64 {
        self.k1 * ((self.k2 * to).exp() - (self.k2 * from).exp())
    }
}

/// Chooses the node whose modelled power rises least when the pod's request is added to its measured load
/// (`pkg/trimaran/peaks/peaks.go` in Kubernetes' scheduler-plugins, 10d0e80). Without measurements, requests
/// are used as the load. Sleeping nodes are not modelled.
///
/// The plugin rounds scores to a hundredth of the widest difference. That changes little and is omitted here.
#[derive(Debug, Clone)]
pub struct Peaks {
    models: Vec<PowerModel>,
    // The last measured CPU utilisation of each node.
    loads: Vec<f64>,
}

impl Peaks {
    /// Creates the policy with a model for each node, in id order. As in the plugin, nodes without a model
    /// appear to draw no power.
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
        let rises = cluster.feasible(pod).map(|(node, state)| {
            // Without a measurement, the load is the requested share of CPU (entry 0).
            let load = self.loads.get(node.index()).copied().unwrap_or_else(|| state.in_use()[0]);
            let added_load = f64::from(pod.cpu) / f64::from(state.node.cpu.max(1));
            let model = self.models.get(node.index()).copied().unwrap_or_default();
            (model.rise(100.0 * load, 100.0 * (load + added_load)), node)
        });
        // The first node wins a tie.
        let best = rises.min_by(|one, other| one.0.total_cmp(&other.0));
        tightest_place(cluster, pod, best?.1)
    }

    fn measure(&mut self, loads: &[f64]) {
        self.loads = loads.to_vec();
    }
}
