//! Fragmentation gradient descent (FGD): places pods where they make the least GPU capacity unusable for
//! other pods. That unusable capacity is the fragmentation.

use std::collections::BTreeMap;

use super::{Cluster, NodeId, Place, Pod, Policy, State};

/// The expected kinds of pods, each with its share of all pods.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Mix {
    kinds: Vec<(Pod, f64)>,
}

impl Mix {
    /// The most frequent kinds are kept until they cover this share of all pods.
    const COVERED_SHARE: f64 = 0.95;

    /// Returns the mix of some pods, without the rarest kinds. Memory is ignored when grouping pods into
    /// kinds.
    #[must_use]
    pub fn of<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Self {
        let mut counts = BTreeMap::<Pod, u32>::new();
        for pod in pods {
            *counts.entry(Pod { memory: 0, ..*pod }).or_default() += 1;
        }
        let total = f64::from(counts.values().sum::<u32>());
        let mut sorted: Vec<_> = counts.into_iter().collect();
        sorted.sort_by_key(|(pod, count)| std::cmp::Reverse((*count, *pod)));
        let mut kinds = Vec::new();
        let mut covered = 0.0;
        for (pod, count) in sorted {
            if covered >= Self::COVERED_SHARE * total {
                break;
            }
            covered += f64::from(count);
            kinds.push((pod, f64::from(count)));
        }
        kinds.iter_mut().for_each(|(_, share)| *share /= covered);
        Self { kinds }
    }

    /// Returns the expected free GPU capacity of a node, in thousandths of a GPU, that a pod of this mix
    /// cannot use. For a pod without GPUs that is all of it.
    #[must_use]
    pub fn fragment(&self, state: &State) -> f64 {
        let free_total = state.gpu_total();
        if free_total == 0 {
            return 0.0;
        }
        let unusable = self
            .kinds
            .iter()
            .map(|(pod, share)| share * f64::from(unusable_capacity(state, pod, free_total)));
        unusable.sum()
    }
}

/// Returns the part of a node's free GPU capacity, `free_total`, that a pod cannot use.
fn unusable_capacity(state: &State, pod: &Pod, free_total: u32) -> u32 {
    if pod.gpus == 0 || state.cpu < pod.cpu {
        return free_total;
    }
    let (mut gpus_with_room, mut usable) = (0, 0);
    for free in state.gpus() {
        if *free >= pod.gpu_share {
            gpus_with_room += 1;
            usable += u32::from(*free);
        }
    }
    if gpus_with_room >= pod.gpus { free_total - usable } else { free_total }
}

/// A node's best GPUs for a kind of pod, and the resulting drop in fragmentation, in thousandths of a GPU.
#[derive(Debug, Clone, Copy)]
struct Gain {
    // The node's revision for which this gain was computed.
    revision: u32,
    gpus: u16,
    gain: f64,
}

/// Fragmentation gradient descent: chooses the node and GPU on which the pod increases the expected
/// fragmentation least (Weng et al., «Beware of fragmentation: scheduling GPU-sharing workloads with
/// fragmentation gradient descent», USENIX ATC 2023).
///
/// As in the paper, the policy knows the mix of pods from the start.
#[derive(Debug, Clone)]
pub struct Fgd {
    mix: Mix,
    // True for the variant that the authors released, which rounds gains to integer scores.
    is_rounded: bool,
    // Cached gains, by kind of pod and by node.
    gains: BTreeMap<Pod, Vec<Option<Gain>>>,
}

impl Fgd {
    /// Creates the policy for an expected mix.
    #[must_use]
    pub const fn new(mix: Mix) -> Self {
        Self { mix, is_rounded: false, gains: BTreeMap::new() }
    }

    /// Creates the policy as its authors released it (`fgd_score.go` in their simulator). Gains are rounded
    /// to integer scores from 0 to 100, so ties are frequent. The first node and its first GPU win a tie.
    #[must_use]
    pub const fn released(mix: Mix) -> Self {
        Self { mix, is_rounded: true, gains: BTreeMap::new() }
    }
}

/// Returns the candidate GPU masks for a pod: one per distinct free share if the pod shares a GPU, otherwise
/// one mask of whole GPUs.
pub(super) fn gpu_choices(state: &State, pod: &Pod) -> impl Iterator<Item = u16> {
    // Only one of the two lists below has entries: `single` for a shared GPU, `whole` otherwise.
    let shares_one = pod.gpus == 1 && pod.gpu_share < super::WHOLE_GPU;
    let whole = if shares_one { None } else { state.tightest_gpus(pod) };
    let gpus = if shares_one { state.gpus() } else { &[] };
    let single = gpus.iter().enumerate().filter_map(move |(gpu, free)| {
        // GPUs with the same free share are equivalent, so only the first is a candidate.
        let is_first = !gpus[..gpu].contains(free);
        (*free >= pod.gpu_share && is_first).then_some(1 << gpu)
    });
    single.chain(whole)
}

/// Converts a gain in thousandths of a GPU to a kube-scheduler score from 0 to 100, through a sigmoid.
fn rounded(gain: f64) -> f64 {
    (100.0 / (1.0 + (-gain / f64::from(super::WHOLE_GPU)).exp())).floor()
}

/// Finds the GPUs of a node on which the pod leaves the least fragmentation.
fn best_gain(mix: &Mix, is_rounded: bool, state: &State, pod: &Pod) -> Gain {
    let before = mix.fragment(state);
    let mut best = Gain { revision: state.revision, gpus: 0, gain: f64::NEG_INFINITY };
    for gpus in gpu_choices(state, pod) {
        let gain = before - mix.fragment(&state.with(pod, gpus));
        let gain = if is_rounded { rounded(gain) } else { gain };
        if gain > best.gain {
            best = Gain { gpus, gain, ..best };
        }
    }
    best
}

impl Policy for Fgd {
    fn name(&self) -> &'static str {
        if self.is_rounded { "FGD, released" } else { "FGD" }
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        let gains = self.gains.entry(*pod).or_default();
        gains.resize(cluster.nodes().len(), None);
        let mut best: Option<(f64, Place)> = None;
        for (node, state) in cluster.feasible(pod) {
            let cached = &mut gains[node.index()];
            let Gain { gpus, gain, .. } = match cached {
                Some(cached) if cached.revision == state.revision => *cached,
                _ => *cached.insert(best_gain(&self.mix, self.is_rounded, state, pod)),
            };
            if best.is_none_or(|(highest, _)| gain > highest) {
                best = Some((gain, Place { node: NodeId(node.0), gpus }));
            }
        }
        best.map(|(_, place)| place)
    }
}
