//! Fragmentation gradient descent: places pods where they make the fewest GPUs useless for others.

use std::collections::BTreeMap;

use super::{Cluster, NodeId, Place, Pod, Policy, State};

/// Kinds of pods that are expected, each with its share of all.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Mix {
    kinds: Vec<(Pod, f64)>,
}

impl Mix {
    /// Share of all pods that the kinds which count must make up, the most frequent ones first.
    const POPULAR: f64 = 0.95;

    /// The mix of some pods, without the rarest kinds. Memory does not tell kinds apart.
    #[must_use]
    pub fn of<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Self {
        let mut counts = BTreeMap::<Pod, u32>::new();
        for pod in pods {
            *counts.entry(Pod { memory: 0, ..*pod }).or_default() += 1;
        }
        let all = f64::from(counts.values().sum::<u32>());
        let mut sorted: Vec<_> = counts.into_iter().collect();
        sorted.sort_by_key(|(pod, count)| std::cmp::Reverse((*count, *pod)));
        let mut kinds = Vec::new();
        let mut sum = 0.0;
        for (pod, count) in sorted {
            if sum >= Self::POPULAR * all {
                break;
            }
            sum += f64::from(count);
            kinds.push((pod, f64::from(count)));
        }
        kinds.iter_mut().for_each(|(_, share)| *share /= sum);
        Self { kinds }
    }

    /// How much of a node's free GPUs, in thousandths of one, a pod of this mix cannot be expected to use. For a pod
    /// without GPUs that is all of it.
    #[must_use]
    pub fn fragment(&self, state: &State) -> f64 {
        let all = state.gpu_total();
        if all == 0 {
            return 0.0;
        }
        let useless = self.kinds.iter().map(|(pod, share)| share * f64::from(useless(state, pod, all)));
        useless.sum()
    }
}

/// What a pod cannot use of the free GPUs of a node, which are `all` together.
fn useless(state: &State, pod: &Pod, all: u32) -> u32 {
    if pod.gpus == 0 || state.cpu < pod.cpu {
        return all;
    }
    let (mut open, mut sum) = (0, 0);
    for free in state.gpus() {
        if *free >= pod.gpu_share {
            open += 1;
            sum += u32::from(*free);
        }
    }
    if open >= pod.gpus { all - sum } else { all }
}

/// A node's best GPUs for a kind of pods, and how many fewer thousandths of GPUs are fragments with it.
#[derive(Debug, Clone, Copy)]
struct Gain {
    revision: u32,
    gpus: u16,
    gain: f64,
}

/// Fragmentation gradient descent: the node, and there the GPU, where the expected fragment grows least by the pod
/// (Weng et al., «Beware of fragmentation: scheduling GPU-sharing workloads with fragmentation gradient descent»,
/// USENIX ATC 2023).
///
/// It knows the mix of pods from the start, as in the paper.
#[derive(Debug, Clone)]
pub struct Fgd {
    mix: Mix,
    is_rounded: bool,
    gains: BTreeMap<Pod, Vec<Option<Gain>>>,
}

impl Fgd {
    /// With the mix that it expects.
    #[must_use]
    pub const fn new(mix: Mix) -> Self {
        Self { mix, is_rounded: false, gains: BTreeMap::new() }
    }

    /// As its authors have released it (`fgd_score.go` in their simulator): gains are scores in whole numbers from 0 to
    /// 100, so that many are equal, and of these the first node, and the first GPU there, is taken.
    #[must_use]
    pub const fn released(mix: Mix) -> Self {
        Self { mix, is_rounded: true, gains: BTreeMap::new() }
    }
}

/// The GPUs among which a pod's may be chosen, each a mask: one for each amount that is free if it shares one, else
/// whole ones.
pub(super) fn choices(state: &State, pod: &Pod) -> impl Iterator<Item = u16> {
    let shares_one = pod.gpus == 1 && pod.gpu_share < super::WHOLE_GPU;
    let whole = if shares_one { None } else { state.tightest_gpus(pod) };
    let gpus = if shares_one { state.gpus() } else { &[] };
    let single = gpus.iter().enumerate().filter_map(move |(gpu, free)| {
        let is_first = !gpus[..gpu].contains(free);
        (*free >= pod.gpu_share && is_first).then_some(1 << gpu)
    });
    single.chain(whole)
}

/// A gain in thousandths of a GPU as kube-scheduler wants its scores.
fn rounded(gain: f64) -> f64 {
    (100.0 / (1.0 + (-gain / f64::from(super::WHOLE_GPU)).exp())).floor()
}

fn gain(mix: &Mix, is_rounded: bool, state: &State, pod: &Pod) -> Gain {
    let before = mix.fragment(state);
    let mut best = Gain { revision: state.revision, gpus: 0, gain: f64::NEG_INFINITY };
    for gpus in choices(state, pod) {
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
        for (node, state) in cluster.open(pod) {
            let known = &mut gains[node.index()];
            let Gain { gpus, gain, .. } = match known {
                Some(known) if known.revision == state.revision => *known,
                _ => *known.insert(gain(&self.mix, self.is_rounded, state, pod)),
            };
            if best.is_none_or(|(highest, _)| gain > highest) {
                best = Some((gain, Place { node: NodeId(node.0), gpus }));
            }
        }
        best.map(|(_, place)| place)
    }
}
