//! Interchangeable policies that choose a node for a pod: those of well-known schedulers, and CODECO's.
//!
//! A [`Policy`] sees the current cluster and one arriving pod, but no future pods. Pods end and nodes come
//! and go through changes to the [`Cluster`]. A policy that caches values per node checks
//! [`State::revision`].
//!
//! Every policy places a pod whenever there is room. None may reject a pod to keep room for a better one.

mod cluster;
mod curve;
mod fgd;
mod kube;
pub mod lead;
mod packing;
mod peaks;
mod sampling;
#[cfg(test)]
mod tests;

pub use cluster::{Cluster, GPUS_MAX, NoRoom, Node, NodeId, Place, Pod, State, WHOLE_GPU};
pub use curve::Curve;
pub use fgd::{Fgd, Mix};
pub use kube::{KubeScheduler, Scorer};
pub use lead::Lead;
pub use packing::{BestFit, DotProduct};
pub use peaks::{Peaks, PowerModel};
pub use sampling::{Nomad, Sparrow, TwoChoices};

/// Chooses nodes for pods, one pod at a time.
pub trait Policy {
    /// Returns the policy's name, for tables.
    fn name(&self) -> &'static str;

    /// Returns the place for an arriving pod, or `None` if no node has room. The caller places the pod.
    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place>;

    /// Receives the last measured CPU utilisation of each node, as a share, in id order. Most policies use
    /// only requests.
    fn measure(&mut self, _loads: &[f64]) {}

    /// Returns at most `budget` moves, each as an index into `running` and the pod's new place. Each move
    /// must fit once the earlier ones are done. Most policies move nothing.
    fn rearrange(
        &mut self,
        _cluster: &Cluster,
        _running: &[(Pod, Place)],
        _budget: usize,
    ) -> Vec<(usize, Place)> {
        Vec::new()
    }
}

/// Returns the feasible node with the highest score, and its best-fitting GPUs. The first node wins a tie.
fn highest_scoring(cluster: &Cluster, pod: &Pod, score: impl Fn(&State) -> f64) -> Option<Place> {
    let mut best: Option<(f64, NodeId)> = None;
    for (node, state) in cluster.feasible(pod) {
        let score = score(state);
        if best.is_none_or(|(highest, _)| score > highest) {
            best = Some((score, node));
        }
    }
    tightest_place(cluster, pod, best?.1)
}

/// Returns the place on a node's GPUs that fit the pod most tightly.
fn tightest_place(cluster: &Cluster, pod: &Pod, node: NodeId) -> Option<Place> {
    let gpus = cluster.nodes().get(node.index())?.tightest_gpus(pod)?;
    Some(Place { node, gpus })
}
