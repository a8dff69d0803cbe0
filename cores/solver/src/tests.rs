//! Tests on small random problems: the search's costs agree with the checker's, and it finds the optimum
//! where all placements can be enumerated.

#![allow(clippy::cast_possible_truncation)]

use fastrand::Rng;

use super::*;

/// Returns a small problem with every constraint and cost, and an initial placement. Each service has two
/// consecutive replicas. The placement is valid because the constraints are derived from it.
pub(super) fn problem(seed: u64, nodes: usize, replicas: usize) -> (Arc<Problem>, Vec<u32>) {
    let mut rng = Rng::with_seed(seed);
    let kinds = rng.usize(1..=5);
    let services = replicas.div_ceil(2);
    let mut problem = Problem {
        resources: (0..kinds)
            .map(|kind| Resource { transient: kind % 2 == 1, weight: rng.u32(0..20) })
            .collect(),
        // The diagonal of the matrix is zero.
        distances: (0..nodes * nodes)
            .map(|index| if index % (nodes + 1) == 0 { 0 } else { rng.u32(0..30) })
            .collect(),
        replica_weight: rng.u32(0..3),
        service_weight: rng.u32(0..50),
        distance_weight: rng.u32(0..3),
        ..Problem::default()
    };
    let mut before = Vec::new();
    for index in 0..replicas {
        let (service, demand) = (index / 2, (0..kinds).map(|_| rng.u32(1..100)).collect());
        problem.replicas.push(Replica {
            service: service as u32,
            demand,
            move_cost: rng.u32(0..20),
            // One replica in sixteen is pinned.
            pinned: rng.u8(..) < 16,
        });
        // Two replicas of a service never start on the same node.
        before.push(((service + index % 2 * (1 + rng.usize(0..nodes - 1))) % nodes) as u32);
    }
    for node in 0..nodes {
        let used = |kind: usize| -> u32 {
            let on_node = problem.replicas.iter().zip(&before).filter(|(_, index)| **index as usize == node);
            on_node.map(|(replica, _)| replica.demand[kind]).sum()
        };
        let capacity: Vec<u32> = (0..kinds).map(|kind| used(kind) + rng.u32(20..150)).collect();
        let safe = capacity.iter().map(|has| rng.u32(0..=*has)).collect();
        problem.nodes.push(Node {
            cluster: node as u32 % 2,
            zone: node as u32 % 3,
            capacity,
            safe,
            idle: rng.u32(0..500),
            draw: rng.u32(0..5),
            price: rng.u32(0..5),
        });
    }
    let places_of = |service: usize, place: &dyn Fn(&Node) -> u32| {
        let own_replicas =
            problem.replicas.iter().zip(&before).filter(|(one, _)| one.service as usize == service);
        own_replicas
            .map(|(_, index)| place(&problem.nodes[*index as usize]))
            .collect::<std::collections::BTreeSet<_>>()
    };
    let rules = |service: usize| {
        let other = (service + 1) % services;
        let is_colocated =
            places_of(service, &|node| node.cluster).is_subset(&places_of(other, &|node| node.cluster));
        Service {
            zones_min: places_of(service, &|node| node.zone).len() as u32,
            needs: if is_colocated && other != service { vec![other as u32] } else { vec![] },
            ..Service::default()
        }
    };
    let services: Vec<Service> = (0..services).map(rules).collect();
    problem.services = services;
    let mut rng = rng.fork();
    for (service, rules) in problem.services.iter_mut().enumerate() {
        // The initial nodes of the service's replicas, which must stay allowed.
        let index: Vec<u32> = before[service * 2..replicas.min(service * 2 + 2)].to_vec();
        rules.siblings_max = rng.u32(0..2);
        rules.sharing_cost = rng.u32(0..100);
        rules.per_zone = rng.bool().then_some(2);
        // One service in four is restricted to some nodes.
        if rng.u8(..) < 64 {
            rules.nodes = (0..nodes as u32).map(|node| index.contains(&node) || rng.bool()).collect();
        }
    }
    problem.delays = vec![0; nodes * nodes];
    for one in 0..nodes {
        for other in 0..one {
            let delay = rng.u32(1..50);
            problem.delays[one * nodes + other] = delay;
            problem.delays[other * nodes + one] = delay;
        }
    }
    // Every third seed gives a problem without channels.
    for service in (0..problem.services.len() - 1).filter(|_| !seed.is_multiple_of(3)) {
        let (one, other) = (service as u32, rng.u32(service as u32 + 1..problem.services.len() as u32));
        let nodes_of = |service_number: u32| {
            before[service_number as usize * 2..replicas.min(service_number as usize * 2 + 2)].to_vec()
        };
        let pairs = nodes_of(one).into_iter().flat_map(|a| nodes_of(other).into_iter().map(move |b| (a, b)));
        let farthest = pairs.map(|(a, b)| problem.delay(a, b)).max().unwrap_or(0);
        let delay_max = rng.bool().then(|| farthest + rng.u32(0..20));
        let late = rng.bool().then(|| (rng.u32(0..50), rng.u32(0..5)));
        problem.channels.push(Channel { one, other, delay_max, weight: rng.u32(0..5), soft_limit: late });
    }
    problem.power_weight = rng.u32(0..2);
    problem.price_weight = rng.u32(0..5);
    if kinds > 1 {
        problem.balances.push(Balance {
            resource: 0,
            other: 1,
            target: rng.u32(1..4),
            weight: rng.u32(0..10),
        });
    }
    (Arc::new(problem), before)
}

/// Returns the best placement and its cost after `blocks` calls of `Search::advance`.
pub(super) fn searched(problem: &Arc<Problem>, before: &[u32], seed: u64, blocks: u32) -> (Vec<u32>, u64) {
    let mut search = Search::new(problem, before, seed).unwrap();
    for block in 0..blocks {
        search.advance(f64::from(block) / f64::from(blocks));
    }
    let (placement, cost) = search.best();
    (placement.to_vec(), cost)
}

/// Applies the moves one by one, verifying each with the checker. Returns the cost of each placement.
pub(crate) fn replay(problem: &Problem, before: &[u32], moves: &[Move]) -> Vec<u64> {
    let mut now = before.to_vec();
    let mut costs = vec![check(problem, before, before).unwrap().total()];
    for step in moves {
        let mut next = now.clone();
        assert_eq!(std::mem::replace(&mut next[step.replica as usize], step.to), step.from);
        check(problem, &now, &next).unwrap();
        costs.push(check(problem, before, &next).unwrap().total());
        now = next;
    }
    costs
}

#[test]
fn search_keeps_all_rules_and_agrees_with_the_checker() {
    for seed in 0..20 {
        let (problem, before) = problem(seed, 3 + seed as usize % 9, 40);
        let (placement, cost) = searched(&problem, &before, seed, 16);
        let checked =
            check(&problem, &before, &placement).unwrap_or_else(|violation| panic!("{seed}: {violation}"));
        assert_eq!(checked.total(), cost, "{seed}: {checked:?}");
        assert!(cost <= check(&problem, &before, &before).unwrap().total(), "{seed}");
    }
}

#[test]
fn search_of_few_replicas_finds_the_best_of_all_placements() {
    let is_best = |seed: &u64| {
        let (problem, before) = problem(*seed, 4, 6);
        // Each of the 4^6 placements of six replicas on four nodes is a number in base 4.
        let all = (0..4_u32.pow(6)).filter_map(|number| {
            let placement: Vec<u32> = (0..6).map(|replica| number / 4_u32.pow(replica) % 4).collect();
            check(&problem, &before, &placement).ok().map(|costs| costs.total())
        });
        searched(&problem, &before, *seed, 300).1 == all.min().unwrap()
    };
    // If the rules only let all six replicas move at once, that step is almost never drawn.
    let missed: Vec<u64> = (0..12).filter(|seed| !is_best(seed)).collect();
    assert!(missed.len() <= 2, "{missed:?}");
}

#[test]
fn search_with_the_same_seed_finds_the_same() {
    let (problem, before) = problem(1, 8, 60);
    assert_eq!(searched(&problem, &before, 7, 20), searched(&problem, &before, 7, 20));
    assert_ne!(searched(&problem, &before, 7, 20).0, searched(&problem, &before, 8, 20).0);
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn search_that_joins_another_continues_from_its_placement() {
    // Enough replicas that there is time for only one run.
    let (problem, before) = problem(2, 30, 300);
    let mut searches = [7, 8].map(|seed| Search::new(&problem, &before, seed).unwrap());
    searches.iter_mut().for_each(|search| (0..10).for_each(|block| search.advance(f64::from(block) / 20.0)));
    let joined = searches[0].current();
    assert_ne!(searches[1].current(), joined);
    searches[1].join(&joined.0);
    assert_eq!(searches[1].current(), joined);
    (10..20).for_each(|block| searches[1].advance(f64::from(block) / 20.0));
    let (placement, cost) = searches[1].best();
    assert_eq!(check(&problem, &before, placement).unwrap().total(), cost);
    assert!(cost <= joined.1);
}

#[test]
fn search_from_a_placement_that_is_not_allowed_is_refused() {
    let (problem, mut before) = problem(1, 8, 60);
    before[0] = before[1];
    assert!(matches!(Search::new(&problem, &before, 1), Err(InvalidProblem::Violation(_))));
}

/// Returns two nodes with 10 of one resource, and one service with a replica that requests 5.
fn small() -> Problem {
    let node = Node { capacity: vec![10], safe: vec![10], ..Node::default() };
    Problem {
        resources: vec![Resource { transient: false, weight: 1 }],
        nodes: vec![node; 2],
        services: vec![Service::default()],
        replicas: vec![Replica { service: 0, demand: vec![5], move_cost: 0, pinned: false }],
        ..Problem::default()
    }
}

#[test]
fn replica_may_stay_on_a_disallowed_node_but_not_move_to_one() {
    let mut problem = small();
    problem.nodes[0].safe = vec![0];
    problem.services[0].nodes = vec![true, false];
    assert_eq!(check(&problem, &[0], &[1]), Err(ConstraintViolation::Barred { service: 0, node: 1 }));
    assert!(check(&problem, &[1], &[1]).is_ok());
    let problem = Arc::new(problem);
    assert_eq!(searched(&problem, &[0], 1, 4).0, [0]);
    assert_eq!(searched(&problem, &[1], 1, 4).0, [1]);
}

#[test]
fn checker_ignores_empty_services_and_treats_missing_capacity_as_zero() {
    let mut problem = small();
    problem.services.push(Service { zones_min: 1, ..Service::default() });
    assert!(check(&problem, &[0], &[0]).is_ok());
    problem.nodes[1].capacity.clear();
    assert!(matches!(
        check(&problem, &[0], &[1]),
        Err(ConstraintViolation::Capacity { node: 1, capacity: 0, .. })
    ));
}

#[test]
fn problem_whose_costs_could_overflow_is_refused_and_has_no_moves() {
    let mut problem = small();
    problem.nodes.push(Node { capacity: vec![0], safe: vec![0], draw: u32::MAX, ..Node::default() });
    problem.power_weight = u32::MAX;
    let problem = Arc::new(problem);
    assert_eq!(Search::new(&problem, &[0], 1).err(), Some(InvalidProblem::Costs));
    assert_eq!((moves(&problem, &[0], &[1], 9), repair(&problem, &[0], &[0])), (vec![], vec![]));
}
