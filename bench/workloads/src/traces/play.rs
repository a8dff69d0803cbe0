//! Plays arrivals to a policy.

use super::Trace;
use crate::policies::{Cluster, Mix, Pod, Policy, WHOLE_GPU};

/// What a policy has made of all pods up to some point.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Figures {
    /// GPUs asked for, in thousandths of one.
    pub asked: u64,
    /// Of these, what could not be placed.
    pub unplaced: u64,
    /// Pods that could not be placed, those without GPUs among them.
    pub refused: u32,
    /// Nodes with pods.
    pub nodes: u32,
    /// Free GPUs that a pod of the trace cannot be expected to use, in thousandths of one ([`Mix::fragment`]).
    pub fragment: f64,
}

/// GPUs of all nodes, in thousandths of one.
fn capacity(trace: &Trace) -> u64 {
    trace.nodes.iter().map(|node| u64::from(node.gpus) * u64::from(WHOLE_GPU)).sum()
}

/// The pods of a trace in random order, with some of them drawn again, or left out, until they ask for `load` per cent
/// of all GPUs: so Weng et al., «Beware of Fragmentation», USENIX ATC 2023, play them. None of them ends.
#[must_use]
pub fn arrivals(trace: &Trace, load: u64, seed: u64) -> Vec<Pod> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut pods = trace.pods.clone();
    random.shuffle(&mut pods);
    let goal = capacity(trace) * load / 100;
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
    // Those drawn again come among the others.
    random.shuffle(&mut pods);
    pods
}

/// Gives each pod to a policy, and tells how things stand when `loads` per cent of all GPUs have been asked for, which
/// rise.
///
/// # Panics
/// If the policy chooses a place where there is no room.
#[must_use]
pub fn play(trace: &Trace, pods: &[Pod], policy: &mut dyn Policy, loads: &[u64]) -> Vec<Figures> {
    let mut cluster = Cluster::new(trace.nodes.iter().copied());
    let (mix, capacity) = (Mix::of(&trace.pods), capacity(trace));
    let mut figures = Figures::default();
    let mut told = Vec::new();
    for pod in pods {
        let asks = u64::from(pod.gpu_total());
        figures.asked += asks;
        match policy.choose(&cluster, pod) {
            Some(place) => {
                let placed = cluster.place(pod, place);
                assert!(placed.is_ok(), "{}: {placed:?}", policy.name());
            }
            None => {
                figures.unplaced += asks;
                figures.refused += 1;
            }
        }
        while loads.get(told.len()).is_some_and(|load| figures.asked * 100 >= load * capacity) {
            told.push(Figures {
                nodes: cluster.nodes().iter().map(|state| u32::from(state.pods > 0)).sum(),
                fragment: cluster.nodes().iter().map(|state| mix.fragment(state)).sum(),
                ..figures
            });
        }
    }
    told
}
