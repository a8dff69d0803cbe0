//! Policies that choose a node for a pod, which can take each other's place: those of known schedulers, and our own.
//!
//! A [`Policy`] sees the cluster as it is now and one pod that arrives. It does not know what comes later. Pods end and
//! nodes come and go by changes of the [`Cluster`]; a policy that keeps figures of nodes looks at their
//! [`State::revision`].
//!
//! All place a pod whenever there is room: none may turn one away to keep room for a better one.

mod cluster;
mod fgd;
mod foresight;
mod kube;
mod packing;
mod peaks;
mod sampling;
#[cfg(test)]
mod tests;
mod watts;

pub use cluster::{Cluster, GPUS_MAX, NoRoom, Node, NodeId, Place, Pod, State, WHOLE_GPU};
pub use fgd::{Fgd, Mix};
pub use foresight::Foresight;
pub use kube::{KubeScheduler, Scorer};
pub use packing::{BestFit, DotProduct};
pub use peaks::{Peaks, PowerModel};
pub use sampling::{Nomad, Sparrow, TwoChoices};
pub use watts::{Curve, Watts};

/// Chooses nodes for pods, one pod at a time.
pub trait Policy {
    /// What it is called in tables.
    fn name(&self) -> &'static str;

    /// Where a pod that arrives should run, or nothing if no node has room for it. The caller puts it there.
    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place>;

    /// What each node used of its processor when that was last measured, as a share, in the order of their numbers. Most
    /// policies go by what pods ask for.
    fn measure(&mut self, _loads: &[f64]) {}

    /// Which of the running pods should move, `budget` of them at most, and where to. There is room for each once those
    /// before it have moved. Most policies move none.
    fn rearrange(
        &mut self,
        _cluster: &Cluster,
        _running: &[(Pod, Place)],
        _budget: usize,
    ) -> Vec<(usize, Place)> {
        Vec::new()
    }
}

/// The node with the highest score among those with room, and its GPUs that the pod fits best; the first among equals.
fn highest(cluster: &Cluster, pod: &Pod, score: impl Fn(&State) -> f64) -> Option<Place> {
    let mut best: Option<(f64, NodeId)> = None;
    for (node, state) in cluster.open(pod) {
        let score = score(state);
        if best.is_none_or(|(highest, _)| score > highest) {
            best = Some((score, node));
        }
    }
    tightest(cluster, pod, best?.1)
}

/// A place on a node, on the GPUs that the pod leaves least free of.
fn tightest(cluster: &Cluster, pod: &Pod, node: NodeId) -> Option<Place> {
    let gpus = cluster.nodes().get(node.index())?.tightest_gpus(pod)?;
    Some(Place { node, gpus })
}
