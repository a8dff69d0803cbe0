//! Tests of the placement policies that benchmarks compare.

use codeco_protocol::messages::Profile;

use super::*;

/// A node with 4 GiB per core.
fn node(cores: u32, gpus: u8) -> Node {
    Node { cpu: cores * 1000, memory: cores * 4096, gpus }
}

/// A pod with 1 GiB per core, and `gpus` GPUs. `gpu_share` is in thousandths of each GPU.
fn pod(cores: u32, gpus: u8, gpu_share: u16) -> Pod {
    Pod { cpu: cores * 1000, memory: cores * 1024, gpus, gpu_share }
}

/// Returns one of each policy, with seed 1 where one is needed. `pods` is the mix that `Fgd` knows in
/// advance.
fn all_policies(pods: &[Pod]) -> Vec<Box<dyn Policy>> {
    let model = PowerModel { k0: 50.0, k1: 100.0, k2: 0.01 };
    vec![
        Box::new(KubeScheduler::new(Scorer::LeastAllocated, 1)),
        Box::new(KubeScheduler::new(Scorer::MostAllocated, 1)),
        Box::new(KubeScheduler::with_gpus(Scorer::BalancedAllocation, 1)),
        Box::new(BestFit::default()),
        Box::new(BestFit::released()),
        Box::new(DotProduct::default()),
        Box::new(DotProduct::released()),
        Box::new(TwoChoices::new(1)),
        Box::new(Sparrow::new(10, 1)),
        Box::new(Nomad::batch(1)),
        Box::new(Nomad::service(1)),
        Box::new(Peaks::new(vec![model; 30])),
        Box::new(Fgd::new(Mix::of(pods))),
        Box::new(Fgd::released(Mix::of(pods))),
        Box::new(Lead::new(Profile::Balanced, &[])),
    ]
}

/// Returns random pods of all sizes for a seed.
fn pods(count: usize, seed: u64) -> Vec<Pod> {
    let mut random = fastrand::Rng::with_seed(seed);
    let kinds = [pod(4, 0, 0), pod(8, 1, 300), pod(4, 1, 500), pod(8, 1, 1000), pod(32, 4, 1000)];
    (0..count).map(|_| kinds[random.usize(..kinds.len())]).collect()
}

#[test]
fn every_policy_places_a_pod_exactly_when_there_is_room() {
    let pods = pods(600, 3);
    for mut policy in all_policies(&pods) {
        // Thirty nodes of 64 cores, with 0, 2 and 8 GPUs in turn.
        let mut cluster = Cluster::new((0..30).map(|index| node(64, [0, 2, 8][index % 3])));
        let mut running = Vec::new();
        let mut refused = 0;
        for (index, pod) in pods.iter().enumerate() {
            let place = policy.choose(&cluster, pod);
            assert_eq!(place.is_some(), cluster.feasible(pod).next().is_some(), "{}", policy.name());
            match place {
                Some(place) => {
                    cluster.place(pod, place).unwrap();
                    running.push((*pod, place));
                }
                None => refused += 1,
            }
            // Change the cluster midway, so that stale cached values would show.
            if index == 400 {
                for (pod, place) in running.drain(..).step_by(2) {
                    cluster.remove(&pod, place);
                }
                cluster.leave(NodeId(5));
                cluster.join(node(64, 8));
            }
        }
        assert!(refused > 0, "{} was never short of room", policy.name());
    }
}

#[test]
fn removing_a_pod_restores_its_node_except_the_revision() {
    let mut cluster = Cluster::new([node(64, 4)]);
    let mut before = cluster.nodes()[0];
    let place = Place { node: NodeId(0), gpus: 0b0110 };
    cluster.place(&pod(8, 2, 1000), place).unwrap();
    assert_eq!(cluster.nodes()[0].gpus(), [1000, 0, 0, 1000]);
    cluster.remove(&pod(8, 2, 1000), place);
    // Placing and removing have each raised the node's change counter.
    before.revision = 2;
    assert_eq!(cluster.nodes()[0], before);
}

#[test]
fn place_without_room_is_refused() {
    let mut cluster = Cluster::new([node(64, 2)]);
    let mut place = |pod, gpus| cluster.place(&pod, Place { node: NodeId(0), gpus }).is_ok();
    assert!(place(pod(1, 1, 600), 0b01));
    assert!(!place(pod(1, 1, 600), 0b01), "that GPU has 400 left");
    assert!(!place(pod(1, 1, 600), 0b100), "there is no third GPU");
    assert!(!place(pod(1, 1, 600), 0b00), "the mask names no GPU");
    assert!(!place(pod(65, 0, 0), 0));
    assert!(place(pod(1, 1, 600), 0b10));
}

/// Returns the node that a policy chooses out of two, of which the second is already in use.
fn chosen_node(policy: &mut dyn Policy, pod: &Pod) -> u32 {
    let mut cluster = Cluster::new([node(64, 4), node(64, 4)]);
    let running = Pod { cpu: 32_000, memory: 64_000, gpus: 2, gpu_share: 1000 };
    cluster.place(&running, Place { node: NodeId(1), gpus: 0b11 }).unwrap();
    policy.choose(&cluster, pod).unwrap().node.0
}

#[test]
fn some_policies_spread_and_some_pack() {
    let pod = pod(8, 1, 1000);
    assert_eq!(chosen_node(&mut KubeScheduler::new(Scorer::LeastAllocated, 1), &pod), 0);
    assert_eq!(chosen_node(&mut KubeScheduler::new(Scorer::MostAllocated, 1), &pod), 1);
    assert_eq!(chosen_node(&mut BestFit::default(), &pod), 1);
    assert_eq!(chosen_node(&mut DotProduct::default(), &pod), 0);
    assert_eq!(chosen_node(&mut DotProduct::released(), &pod), 1);
    assert_eq!(chosen_node(&mut Nomad::batch(1), &pod), 1);
    assert_eq!(chosen_node(&mut TwoChoices::new(1), &pod), 0);
    assert_eq!(chosen_node(&mut Sparrow::new(1, 1), &pod), 0);
}

#[test]
fn balanced_allocation_evens_out_cpu_and_memory() {
    let mut cluster = Cluster::new([node(64, 0), node(64, 0)]);
    let place = |node| Place { node: NodeId(node), gpus: 0 };
    cluster.place(&Pod { cpu: 32_000, ..Pod::default() }, place(0)).unwrap();
    cluster.place(&Pod { memory: 128 * 1024, ..Pod::default() }, place(1)).unwrap();
    let mut policy = KubeScheduler::new(Scorer::BalancedAllocation, 1);
    let memory_only = Pod { memory: 64 * 1024, ..Pod::default() };
    assert_eq!(policy.choose(&cluster, &memory_only), Some(place(0)));
}

#[test]
fn kube_scheduler_scores_are_integers_and_ignore_unrequested_gpus() {
    let state = State::new(Node { cpu: 1000, memory: 1000, gpus: 1 });
    let requesting = |cpu, memory| Pod { cpu, memory, ..Pod::default() };
    let least = KubeScheduler::with_gpus(Scorer::LeastAllocated, 1);
    // 33.6 % and 50.6 % are free, so the score is (33 + 50) / 2, not 42.1. The GPU that the pod does not
    // request is ignored.
    assert_eq!(least.score(&state, &requesting(664, 494)), 41);
    assert_eq!(least.score(&state, &Pod { gpus: 1, gpu_share: 1000, ..requesting(664, 494) }), 27);
    let balanced = KubeScheduler::new(Scorer::BalancedAllocation, 1);
    assert_eq!(balanced.score(&state, &requesting(500, 250)), 87);
}

#[test]
fn packing_considers_memory() {
    let mut cluster = Cluster::new([node(64, 0), node(64, 0)]);
    let second = Place { node: NodeId(1), gpus: 0 };
    cluster.place(&Pod { memory: 128 * 1024, ..Pod::default() }, second).unwrap();
    let memory_only = Pod { memory: 64 * 1024, ..Pod::default() };
    assert_eq!(BestFit::default().choose(&cluster, &memory_only), Some(second));
    assert_eq!(
        DotProduct::default().choose(&cluster, &memory_only),
        Some(Place { node: NodeId(0), gpus: 0 })
    );
}

#[test]
fn sparrow_gives_each_probed_node_at_most_one_task_per_job() {
    let mut cluster = Cluster::new([node(64, 0); 10]);
    // All nodes but the first two are nearly full. A policy that used only loads would pick the first two
    // every time.
    for index in 2..10 {
        cluster.place(&pod(60, 0, 0), Place { node: NodeId(index), gpus: 0 }).unwrap();
    }
    // Jobs of five tasks, which probe all ten nodes; seed 1.
    let mut policy = Sparrow::new(5, 1);
    let mut nodes = std::collections::BTreeSet::new();
    for _ in 0..5 {
        let place = policy.choose(&cluster, &pod(1, 0, 0)).unwrap();
        cluster.place(&pod(1, 0, 0), place).unwrap();
        nodes.insert(place.node);
    }
    assert_eq!(nodes.len(), 5);
}

#[test]
fn nomad_scores_match_the_upstream_formula() {
    let state = State::new(node(10, 0));
    // Half of both is free: 20 − 2 · √10. A full node has 18, an empty one 0.
    let half = Nomad::score(&state, &Pod { cpu: 5_000, memory: 20_480, ..Pod::default() });
    assert!((half - (20.0 - 2.0 * 10_f64.sqrt())).abs() < 1e-9);
    assert!(
        (Nomad::score(&state, &Pod { cpu: 10_000, memory: 40_960, ..Pod::default() }) - 18.0).abs() < 1e-9
    );
}

#[test]
fn peaks_takes_the_node_whose_power_rises_least() {
    let pod = pod(8, 0, 0);
    let steep = PowerModel { k0: 0.0, k1: 100.0, k2: 0.02 };
    let flat = PowerModel { k1: 10.0, ..steep };
    let cluster = Cluster::new([node(64, 0), node(64, 0)]);
    let chosen = Peaks::new(vec![steep, flat]).choose(&cluster, &pod).unwrap();
    assert_eq!(chosen.node, NodeId(1));
    // A flattening curve, as Kepler has measured, attracts pods to nodes in use.
    let flattening = PowerModel { k0: 300.0, k1: -200.0, k2: -0.03 };
    assert_eq!(chosen_node(&mut Peaks::new(vec![flattening; 2]), &pod), 1);
    // If the running pods use less than they request, the nodes are equal and the first one wins.
    let mut with_measurements = Peaks::new(vec![flattening; 2]);
    with_measurements.measure(&[0.1, 0.1]);
    assert_eq!(chosen_node(&mut with_measurements, &pod), 0);
    assert!((flattening.rise(0.0, 50.0) - (flattening.power(50.0) - flattening.power(0.0))).abs() < 1e-9);
}

#[test]
fn fragment_is_the_capacity_that_expected_pods_cannot_use() {
    // Two equally frequent kinds of pods: half a GPU, and a whole one.
    let mix = Mix::of(&[pod(8, 1, 500), pod(8, 1, 1000)]);
    let state = State::new(node(16, 2)).with(&pod(4, 1, 600), 0b01);
    // 400 and 1000 are free. Both kinds can use only the second GPU.
    assert!((mix.fragment(&state) - 400.0).abs() < 1e-9);
    // Now 400 and 500 are free. The first kind can use the 500, and the second kind nothing.
    let state = state.with(&pod(4, 1, 500), 0b10);
    assert!((mix.fragment(&state) - (400.0 + 900.0) / 2.0).abs() < 1e-9);
    // With no CPU left, all free GPU capacity is fragmented.
    assert!((mix.fragment(&state.with(&pod(4, 0, 0), 0)) - 900.0).abs() < 1e-9);
}

#[test]
fn fgd_prefers_a_partly_used_gpu() {
    let mix = Mix::of(&[pod(1, 1, 400), pod(1, 1, 1000)]);
    let mut cluster = Cluster::new([node(64, 2), node(64, 2)]);
    let mut policy = Fgd::new(mix);
    let first = policy.choose(&cluster, &pod(1, 1, 400)).unwrap();
    cluster.place(&pod(1, 1, 400), first).unwrap();
    assert_eq!(policy.choose(&cluster, &pod(1, 1, 400)), Some(first));
}

#[test]
fn greenness_prefers_an_efficient_sleeping_node_to_an_inefficient_awake_one() {
    let curve = |idle, full| Curve { idle, full, bend: 1.0 };
    let (bad, good) = (curve(100.0, 400.0), curve(50.0, 150.0));
    let chosen = |curves: [Curve; 2]| chosen_node(&mut Lead::new(Profile::Greenness, &curves), &pod(8, 0, 0));
    // Among equal nodes, the one that is awake wins.
    assert_eq!([[good, bad], [bad, good], [good, good]].map(chosen), [0, 1, 1]);
}
