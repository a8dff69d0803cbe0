//! CODECO's policy for GPUs. It looks ahead to the GPU capacity that will end up unused (the leftover), and
//! spares the nodes that have room for pods which fit in few places.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::fgd::gpu_choices;
use super::{Cluster, GPUS_MAX, NodeId, Place, Pod, Policy, State, WHOLE_GPU};

/// Number and length of the pod sequences that are offered to a node to estimate its leftover.
const SEQUENCES: usize = 16;
const SEQUENCE_LENGTH: usize = 100;
/// Size of the sample of past pods.
const SAMPLE_SIZE: usize = 4096;
/// Prices (the cost of using up room for a kind of pod) are recomputed after this many pods.
const PRICED_EVERY: u64 = 100;
/// The saving required to open an empty node, in thousandths of a GPU. At zero, empty nodes are opened for
/// differences that are only noise. At a whole GPU, packing is as bad as without foresight.
const OPENING_COST: f64 = 100.0;

/// The cache key for a node's value: free CPU, and the sorted free GPU shares.
type Key = (u32, [u16; GPUS_MAX]);

/// The cached best GPUs and cost of a node for one kind of pod.
#[derive(Debug, Clone, Copy)]
struct CachedCost {
    revision: u32,
    gpus: u16,
    cost: f64,
}

/// Places a pod where it least reduces the cluster's remaining usable capacity. The cost has two terms, in
/// thousandths of a GPU:
///
/// - **Leftover.** Pods sampled from past arrivals are offered to the node until it is practically full, with
///   and without the new pod. The cost is the extra capacity left unused. Fragmentation gradient descent
///   (Weng et al., USENIX ATC 2023) looks ahead by only one pod.
/// - **Scarcity.** Room for a kind of pod costs that pod's request times the probability that more such pods
///   arrive than there is room for. This is Littlewood's rule («Forecasting and control of passenger
///   bookings», AGIFORS 1972), which airlines use to hold back seats. So the few nodes that fit the largest
///   pods are used last.
///
/// The policy has no knowledge of future pods and learns their mix as they arrive.
#[derive(Debug, Clone)]
pub struct Foresight {
    random: fastrand::Rng,
    // Number of pods seen so far.
    seen: u64,
    /// A random sample of all pods seen.
    sample: Vec<Pod>,
    // The value of `seen` at which the sequences are drawn again.
    redraw_at: u64,
    // Random sequences of sampled pods, for estimating leftovers.
    sequences: Vec<Vec<Pod>>,
    /// The cost of removing room for one pod of each kind, in thousandths of a GPU. Kinds that cost nothing
    /// are omitted.
    prices: Vec<(Pod, f64)>,
    // Cached leftovers; valid until the sequences are drawn again.
    leftovers: HashMap<Key, f64>,
    // Cached values of a node's room; valid until the prices change.
    room_values: HashMap<Key, f64>,
    // Cached costs, by kind of pod and by node.
    cache: BTreeMap<Pod, Vec<Option<CachedCost>>>,
}

impl Foresight {
    /// Creates the policy with a seed for its sampling.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            random: fastrand::Rng::with_seed(seed),
            seen: 0,
            sample: Vec::new(),
            redraw_at: 1,
            sequences: Vec::new(),
            prices: Vec::new(),
            leftovers: HashMap::new(),
            room_values: HashMap::new(),
            cache: BTreeMap::new(),
        }
    }

    /// Adds a pod to the sample, so that every pod seen is equally likely to be in it (Vitter, «Random
    /// sampling with a reservoir», 1985).
    fn add_to_sample(&mut self, pod: Pod) {
        self.seen += 1;
        if self.sample.len() < SAMPLE_SIZE {
            self.sample.push(pod);
        } else if let Ok(index) = usize::try_from(self.random.u64(..self.seen))
            && let Some(old) = self.sample.get_mut(index)
        {
            *old = pod;
        }
    }

    /// Draws new pod sequences from the sample.
    fn draw_sequences(&mut self) {
        let (sample, random) = (&self.sample, &mut self.random);
        let mut draw_one = || {
            let pods = (0..SEQUENCE_LENGTH).map(|_| sample[random.usize(..sample.len())]);
            pods.filter(|pod| pod.gpus > 0).collect()
        };
        self.sequences = (0..SEQUENCES).map(|_| draw_one()).collect();
        self.leftovers.clear();
    }

    /// Sets prices from the available room, expecting as many future pods as the free GPUs can hold.
    ///
    /// A pod that fills a whole node is assumed to have been seen once for each node size. Otherwise the
    /// first such pod to arrive would find no empty node.
    fn update_prices(&mut self, cluster: &Cluster) {
        let gpu_nodes = cluster.nodes().iter().filter(|state| state.is_up && state.node.gpus > 0);
        let node_filling_pods: BTreeSet<Pod> = gpu_nodes
            .map(|State { node, .. }| Pod { cpu: node.cpu, memory: 0, gpus: node.gpus, gpu_share: WHOLE_GPU })
            .collect();
        let mut counts = BTreeMap::<Pod, u32>::new();
        for pod in self.sample.iter().filter(|pod| pod.gpus > 0).chain(&node_filling_pods) {
            *counts.entry(*pod).or_default() += 1;
        }
        let sample_gpus: f64 = self.sample.iter().map(|pod| f64::from(pod.gpu_total())).sum();
        let free: f64 = cluster.nodes().iter().map(|state| f64::from(state.gpu_total())).sum();
        let price = |(pod, count): (&Pod, &u32)| {
            // Nodes with several free GPUs are rare, and all pods that ask for the same number of whole GPUs
            // compete for them. So pods that need more CPU count as demand for this room too.
            let rivals = counts.iter().filter(|(other, _)| {
                let same_gpus = (other.gpus, other.gpu_share) == (pod.gpus, WHOLE_GPU);
                same_gpus && pod.gpu_share == WHOLE_GPU && other.cpu > pod.cpu
            });
            let count = count + rivals.map(|(_, count)| count).sum::<u32>();
            let slots = cluster.nodes().iter().map(|state| room(state, pod)).sum();
            // The probability that enough such pods arrive to take every slot.
            let shortage_probability = poisson_tail(slots, f64::from(count) * free / sample_gpus.max(1.0));
            let price = f64::from(pod.gpu_total()) * shortage_probability;
            (slots > 0 && price > 0.0).then_some((*pod, price))
        };
        self.prices = counts.iter().filter_map(price).collect();
        self.room_values.clear();
        self.cache.clear();
    }

    /// Returns a node's value: its room at current prices, minus its expected leftover.
    fn value(&mut self, state: &State) -> f64 {
        let mut gpus = [0; GPUS_MAX];
        gpus[..state.gpus().len()].copy_from_slice(state.gpus());
        gpus.sort_unstable_by(|one, other| other.cmp(one));
        let key = (state.cpu, gpus);
        let (prices, sequences) = (&self.prices, &self.sequences);
        let room = *self
            .room_values
            .entry(key)
            .or_insert_with(|| prices.iter().map(|(pod, price)| price * f64::from(room(state, pod))).sum());
        let leftover = *self.leftovers.entry(key).or_insert_with(|| leftover(state, sequences));
        room - leftover
    }

    /// Finds the GPUs of a node on which the pod reduces the node's value least.
    fn evaluate(&mut self, state: &State, pod: &Pod) -> CachedCost {
        let before = self.value(state) + if state.pods == 0 { OPENING_COST } else { 0.0 };
        let mut best = CachedCost { revision: state.revision, gpus: 0, cost: f64::INFINITY };
        for gpus in gpu_choices(state, pod) {
            let cost = before - self.value(&state.with(pod, gpus));
            if cost < best.cost {
                best = CachedCost { gpus, cost, ..best };
            }
        }
        best
    }
}

/// Returns the number of pods of a kind that fit on a node.
fn room(state: &State, pod: &Pod) -> u32 {
    let by_cpu = state.cpu.checked_div(pod.cpu).unwrap_or(u32::MAX);
    if by_cpu == 0 || !state.is_up {
        return 0;
    }
    let pods_per_gpu = |free: &u16| u32::from(free.checked_div(pod.gpu_share).unwrap_or_default());
    let gpus: u32 = state.gpus().iter().map(pods_per_gpu).sum();
    by_cpu.min(gpus / u32::from(pod.gpus).max(1))
}

/// Returns the mean GPU capacity left free after a node is offered each pod sequence, in thousandths of a
/// GPU. Memory is ignored.
fn leftover(state: &State, sequences: &[Vec<Pod>]) -> f64 {
    let mut sum = 0;
    for sequence in sequences {
        let (mut cpu, mut gpus, mut free_total) = (state.cpu, [0; GPUS_MAX], state.gpu_total());
        let gpus = &mut gpus[..state.gpus().len()];
        gpus.copy_from_slice(state.gpus());
        for pod in sequence {
            if free_total == 0 {
                break;
            }
            if pod.cpu <= cpu && pod.gpu_total() <= free_total && allocate(gpus, pod) {
                cpu -= pod.cpu;
                free_total -= pod.gpu_total();
            }
        }
        sum += free_total;
    }
    #[allow(clippy::cast_precision_loss)]
    let count = sequences.len().max(1) as f64;
    f64::from(sum) / count
}

/// Allocates the tightest-fitting GPUs to a pod. Returns `false` if there are too few.
fn allocate(gpus: &mut [u16], pod: &Pod) -> bool {
    let with_room = gpus.iter_mut().filter(|free| **free >= pod.gpu_share);
    if pod.gpus == 1 {
        let tightest = with_room.min_by_key(|free| **free);
        return tightest.map(|free| *free -= pod.gpu_share).is_some();
    }
    // Pods that ask for several GPUs ask for whole ones, which are interchangeable.
    if with_room.count() < usize::from(pod.gpus) {
        return false;
    }
    let with_room = gpus.iter_mut().filter(|free| **free >= pod.gpu_share);
    with_room.take(usize::from(pod.gpus)).for_each(|free| *free -= pod.gpu_share);
    true
}

/// Returns the Poisson probability of at least `count` events when `mean` are expected.
fn poisson_tail(count: u32, mean: f64) -> f64 {
    let (count, deviation) = (f64::from(count), mean.sqrt());
    // Far from the mean, the tail is practically 0 or 1.
    if count > mean + 8.0 * deviation + 10.0 {
        return 0.0;
    }
    if count < mean - 6.0 * deviation {
        return 1.0;
    }
    // Sum the probabilities of fewer events. Each term is kept as a logarithm, because `exp(-mean)` can
    // underflow.
    let (mut logarithm, mut fewer, mut events) = (-mean, 0.0, 0.0);
    while events < count {
        fewer += f64::exp(logarithm);
        events += 1.0;
        logarithm += f64::ln(mean / events);
    }
    (1.0 - fewer).max(0.0)
}

impl Policy for Foresight {
    fn name(&self) -> &'static str {
        "foresight"
    }

    fn choose(&mut self, cluster: &Cluster, pod: &Pod) -> Option<Place> {
        // Pods that differ only in memory are of one kind.
        let kind = Pod { memory: 0, ..*pod };
        self.add_to_sample(kind);
        let must_redraw = self.seen >= self.redraw_at;
        if must_redraw {
            // Redraw whenever the number of pods seen has doubled.
            self.redraw_at = self.seen * 2;
            self.draw_sequences();
        }
        if must_redraw || self.seen.is_multiple_of(PRICED_EVERY) {
            self.update_prices(cluster);
        }
        let mut costs = self.cache.remove(&kind).unwrap_or_default();
        costs.resize(cluster.nodes().len(), None);
        let mut best: Option<(f64, Place)> = None;
        for (node, state) in cluster.feasible(pod) {
            let CachedCost { gpus, cost, .. } = match costs[node.index()] {
                Some(cached) if cached.revision == state.revision => cached,
                _ => *costs[node.index()].insert(self.evaluate(state, &kind)),
            };
            if best.is_none_or(|(lowest, _)| cost < lowest) {
                best = Some((cost, Place { node: NodeId(node.0), gpus }));
            }
        }
        self.cache.insert(kind, costs);
        best.map(|(_, place)| place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policies::Node;

    #[test]
    fn poisson_tail_is_correct_near_and_far_from_the_mean() {
        assert!((poisson_tail(1, 2.0) - (1.0 - f64::exp(-2.0))).abs() < 1e-12);
        assert!((poisson_tail(100, 100.0) - 0.513).abs() < 1e-3);
        assert!(poisson_tail(1000, 100.0) < 1e-12 && poisson_tail(10, 100.0) > 0.999_999);
        assert!(poisson_tail(3, 0.0) < 1e-12);
    }

    #[test]
    fn leftover_is_the_capacity_that_no_offered_pod_can_use() {
        let pod = Pod { cpu: 1000, memory: 0, gpus: 1, gpu_share: 400 };
        let state = State::new(Node { cpu: 3000, memory: 1, gpus: 2 });
        // Two pods fit on one GPU and one on the other; then the CPU is used up.
        // Of the 2,000 thousandths, three pods take 1,200.
        assert!((leftover(&state, &[vec![pod; 9]]) - 800.0).abs() < 1e-9);
        // The node has room for three such pods (limited by CPU), or for one that takes both GPUs.
        assert_eq!((room(&state, &pod), room(&state, &Pod { gpus: 2, gpu_share: WHOLE_GPU, ..pod })), (3, 1));
    }

    #[test]
    fn room_is_expensive_if_many_rare_pod_kinds_compete_for_it() {
        let cluster = Cluster::new([Node { cpu: 16_000, memory: 9, gpus: 2 }; 4]);
        let pod = |cpu| Pod { cpu, memory: 0, gpus: 2, gpu_share: WHOLE_GPU };
        let mut policy = Foresight::new(1);
        policy.sample = (9..16).map(|cores| pod(cores * 1000)).collect();
        policy.update_prices(&cluster);
        let price =
            policy.prices.iter().find(|(kind, _)| *kind == pod(9000)).map_or(0.0, |(_, price)| *price);
        assert!(price > 1000.0, "{price}");
    }

    #[test]
    fn large_nodes_are_saved_for_large_pods() {
        let (small, large) =
            (Node { cpu: 8000, memory: 9, gpus: 2 }, Node { cpu: 16_000, memory: 9, gpus: 2 });
        let cluster = Cluster::new([large, small]);
        let pod = |cpu| Pod { cpu, memory: 0, gpus: 2, gpu_share: WHOLE_GPU };
        let mut policy = Foresight::new(1);
        policy.sample = vec![pod(8000), pod(16_000)];
        let place = policy.choose(&cluster, &pod(8000));
        assert_eq!(place.map(|place| place.node), Some(NodeId(1)));
    }
}
