//! Generates small random fleets: clusters at various distances, servers and small boards, and communicating
//! services.
// All numbers are far below 2^32.
#![allow(clippy::cast_possible_truncation)]

use std::sync::Arc;

use codeco_solver::{Balance, Channel, Node, Problem, Replica, Resource, Service, check};
use fastrand::Rng;

use super::Case;

/// Kinds of nodes, each as `([CPU, memory], idle power, power per unit of CPU, price per unit of CPU)`. The
/// units are a tenth of a core, 256 MiB, and a tenth of a watt.
const KINDS: [([u32; 2], u32, u32, u32); 3] =
    [([320, 512], 900, 6, 5), ([80, 128], 150, 7, 3), ([40, 32], 27, 1, 1)];

/// Returns the case for a seed: at most 60 replicas on at most 10 nodes in at most 4 clusters.
///
/// Replicas of a service are identical, and a communicating service has at most one per node. Replicas
/// therefore differ only by their node, which keeps the integer programs small.
#[must_use]
pub fn case(seed: u64) -> Case {
    // The constant spells `mixed`; it keeps these random numbers apart from others of the same seed.
    let mut rng = Rng::with_seed(seed ^ 0x6d69_7865_6400);
    loop {
        let (problem, initial) = draw(&mut rng);
        // The initial placement puts each replica on any node with room. If it breaks a rule, the case is
        // drawn again.
        if let Some(before) = initial.filter(|before| check(&problem, before, before).is_ok()) {
            return Case { problem: Arc::new(problem), before };
        }
    }
}

/// Draws a problem and, if every replica finds a node, an initial placement.
fn draw(rng: &mut Rng) -> (Problem, Option<Vec<u32>>) {
    let mut problem = Problem {
        // CPU and memory. A transient resource stays in use on the old node of a replica that moves.
        resources: vec![Resource { transient: false, weight: 20 }, Resource { transient: true, weight: 10 }],
        balances: vec![Balance { resource: 0, other: 1, target: 1, weight: 1 }],
        replica_weight: 1,
        service_weight: 10,
        distance_weight: 1,
        power_weight: 1,
        price_weight: 2,
        ..Problem::default()
    };
    let clusters = rng.u32(1..=4);
    let nodes = rng.usize(4..=10);
    for node in 0..nodes {
        let cluster = node as u32 % clusters;
        let ([cpu, memory], idle, draw, price) = KINDS[rng.usize(..KINDS.len())];
        problem.nodes.push(Node {
            cluster,
            zone: cluster * 2 + u32::from(rng.bool()),
            capacity: vec![cpu, memory],
            // The safe capacity is the amount that can be used without a load cost.
            safe: vec![cpu * 4 / 5, memory * 4 / 5],
            idle,
            draw,
            price,
        });
    }
    draw_network(&mut problem, clusters, rng);
    draw_services(&mut problem, rng);
    let before = place_at_random(&problem, rng);
    (problem, before)
}

/// Draws the delays and move distances within and between clusters.
fn draw_network(problem: &mut Problem, clusters: u32, rng: &mut Rng) {
    let cluster_delays: Vec<u32> = (0..clusters * clusters).map(|_| rng.u32(10..60)).collect();
    let nodes = problem.nodes.len();
    problem.delays = vec![0; nodes * nodes];
    problem.distances = vec![0; nodes * nodes];
    for one in 0..nodes {
        for other in 0..one {
            let (a, b) = (problem.nodes[one].cluster, problem.nodes[other].cluster);
            let delay = if a == b {
                rng.u32(1..4)
            } else {
                cluster_delays[(a.min(b) * clusters + a.max(b)) as usize]
            };
            for cell in [one * nodes + other, other * nodes + one] {
                problem.delays[cell] = delay;
                problem.distances[cell] = delay / 4;
            }
        }
    }
}

/// Draws services, with their replicas, channels and rules, until they fill 30 to 75 % of the CPU or the
/// replica limit is near.
fn draw_services(problem: &mut Problem, rng: &mut Rng) {
    let capacity: u32 = problem.nodes.iter().map(|node| node.capacity[0]).sum();
    let (load, nodes) = (rng.u32(30..75), problem.nodes.len());
    let mut used = 0;
    // A service adds at most four replicas, so the total stays below 60.
    while problem.replicas.len() < 54 && used * 100 < capacity * load {
        let service = problem.services.len() as u32;
        let replicas = rng.u32(1..=4.min(nodes as u32 - 1));
        let demand = vec![rng.u32(2..30), rng.u32(2..30)];
        used += demand[0] * replicas;
        // Here and below, `rng.u8(..) < n` is true with probability `n / 256`.
        let has_channel = service > 0 && rng.u8(..) < 150;
        if has_channel {
            let delay_max = (rng.u8(..) < 60).then(|| rng.u32(20..80));
            problem.channels.push(Channel {
                one: rng.u32(..service),
                other: service,
                delay_max,
                weight: rng.u32(1..10),
                soft_limit: None,
            });
        }
        problem.services.push(Service {
            zones_min: if replicas > 1 && rng.u8(..) < 80 { 2 } else { 0 },
            needs: vec![],
            // `siblings_max` limits the other replicas of the service on a replica's node. The loop below
            // resets it to 0 for communicating services, once all channels are known (see `case`).
            siblings_max: rng.u32(0..3),
            sharing_cost: rng.u32(0..60),
            per_zone: (rng.u8(..) < 40).then_some(2),
            nodes: if rng.u8(..) < 50 { (0..nodes).map(|_| rng.u8(..) < 180).collect() } else { vec![] },
        });
        let move_cost = rng.u32(5..40);
        problem.replicas.extend((0..replicas).map(|_| Replica {
            service,
            demand: demand.clone(),
            move_cost,
            pinned: false,
        }));
    }
    for channel in problem.channels.clone() {
        for end in [channel.one, channel.other] {
            problem.services[end as usize].siblings_max = 0;
        }
    }
    // In half of the larger cases, one service depends on an earlier one.
    if problem.services.len() > 3 && rng.bool() {
        let service = rng.usize(1..problem.services.len());
        problem.services[service].needs = vec![rng.u32(..service as u32)];
    }
}

/// Puts each replica on a random node that has room and satisfies the rules, ignoring the objective.
fn place_at_random(problem: &Problem, rng: &mut Rng) -> Option<Vec<u32>> {
    let mut before: Vec<u32> = Vec::new();
    // The problem with only the replicas placed so far.
    let mut partial = Problem { replicas: vec![], ..problem.clone() };
    // Rules that apply to a whole service are checked at the end.
    for service in &mut partial.services {
        (service.zones_min, service.needs) = (0, vec![]);
    }
    for replica in &problem.replicas {
        partial.replicas.push(replica.clone());
        let mut nodes: Vec<u32> = (0..).take(problem.nodes.len()).collect();
        rng.shuffle(&mut nodes);
        let allowed = &problem.services[replica.service as usize].nodes;
        let fits = |node: &u32| {
            let placed: Vec<u32> = before.iter().copied().chain([*node]).collect();
            // An empty list `allowed` permits every node.
            allowed.get(*node as usize) != Some(&false) && check(&partial, &placed, &placed).is_ok()
        };
        before.push(nodes.into_iter().find(fits)?);
    }
    Some(before)
}
