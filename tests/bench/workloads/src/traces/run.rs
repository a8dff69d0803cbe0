//! Generates pod arrivals from a trace and runs a policy on them.

use super::Trace;
use crate::policies::{Cluster, Mix, Pod, Policy, WHOLE_GPU};

/// A policy's results for all pods up to some point.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct TraceStats {
    /// GPU capacity requested, in thousandths of a GPU.
    pub asked: u64,
    /// The part of `asked` that could not be placed.
    pub unplaced: u64,
    /// Pods that could not be placed, including those without GPUs.
    pub refused: u32,
    /// Number of nodes with pods.
    pub nodes: u32,
    /// Free GPU capacity that a pod of the trace is not expected to be able to use, in thousandths of a GPU
    /// ([`Mix::fragment`]).
    pub fragment: f64,
}

/// Returns the GPU capacity of all nodes, in thousandths of a GPU.
fn capacity(trace: &Trace) -> u64 {
    trace.nodes.iter().map(|node| u64::from(node.gpus) * u64::from(WHOLE_GPU)).sum()
}

/// Returns the pods of a trace in random order, resampled or thinned until they request `load` per cent of
/// all GPUs. This follows Weng et al., «Beware of Fragmentation», USENIX ATC 2023. No pod ever ends.
#[must_use]
pub fn arrivals(trace: &Trace, load: u64, seed: u64) -> Vec<Pod> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut pods = trace.pods.clone();
    random.shuffle(&mut pods);
    let goal = capacity(trace) * load / 100;
    // Without GPU requests, resampling would never reach the goal.
    if trace.pods.iter().all(|pod| pod.gpus == 0) {
        return pods;
    }
    let mut asked: u64 = pods.iter().map(|pod| u64::from(pod.gpu_total())).sum();
    while asked > goal {
        asked -= pods.pop().map_or(asked, |pod| u64::from(pod.gpu_total()));
    }
    while asked < goal {
        let pod = trace.pods[random.usize(..trace.pods.len())];
        asked += u64::from(pod.gpu_total());
        pods.push(pod);
    }
    // Mix the resampled pods in with the others.
    random.shuffle(&mut pods);
    pods
}

/// Offers each pod to a policy. Returns the results at the points where the requests reach each of `loads`,
/// which are ascending percentages of all GPUs.
///
/// # Panics
/// Panics if the policy chooses a place without enough room.
#[must_use]
pub fn run_trace(trace: &Trace, pods: &[Pod], policy: &mut dyn Policy, loads: &[u64]) -> Vec<TraceStats> {
    let mut cluster = Cluster::new(trace.nodes.iter().copied());
    let (mix, capacity) = (Mix::of(&trace.pods), capacity(trace));
    let mut figures = TraceStats::default();
    let mut snapshots = Vec::new();
    for pod in pods {
        let request = u64::from(pod.gpu_total());
        figures.asked += request;
        match policy.choose(&cluster, pod) {
            Some(place) => {
                let placed = cluster.place(pod, place);
                assert!(placed.is_ok(), "{}: {placed:?}", policy.name());
            }
            None => {
                figures.unplaced += request;
                figures.refused += 1;
            }
        }
        // Take a snapshot for each load level that this pod has reached.
        while loads.get(snapshots.len()).is_some_and(|load| figures.asked * 100 >= load * capacity) {
            snapshots.push(TraceStats {
                nodes: cluster.nodes().iter().map(|state| u32::from(state.pods > 0)).sum(),
                fragment: cluster.nodes().iter().map(|state| mix.fragment(state)).sum(),
                ..figures
            });
        }
    }
    snapshots
}
