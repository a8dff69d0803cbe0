//! Tests of the small mixed placement problems.

use std::collections::BTreeSet;

use codeco_solver::{Search, check};

use super::*;

fn best_cost_found(case: &Case, seed: u64, blocks: u32) -> u64 {
    let mut search = Search::new(&case.problem, &case.before, seed).unwrap();
    for block in 0..blocks {
        search.advance(f64::from(block) / f64::from(blocks));
    }
    search.best().1
}

#[test]
fn case_of_any_seed_is_small_allowed_and_never_beaten_below_its_proven_optimum() {
    assert_eq!(optima().count(), 40);
    for (seed, optimum) in optima() {
        let case = case(seed);
        let problem = &case.problem;
        assert!(problem.replicas.len() <= 60 && problem.nodes.len() <= 10, "{seed}");
        let clusters: BTreeSet<u32> = problem.nodes.iter().map(|node| node.cluster).collect();
        assert!(clusters.len() <= 4, "{seed}");
        let found = best_cost_found(&case, 1, 8);
        assert!(found >= optimum, "{seed}: found {found}, below the proven optimum {optimum}");
    }
}

#[test]
fn planted_problem_starts_at_a_cost_and_can_be_solved_at_none() {
    for kind in [PlantedSolution::Packing, PlantedSolution::Communities] {
        let case = planted(kind, 8, 70, 1);
        assert!(check(&case.problem, &case.before, &case.before).unwrap().total() > 0, "{kind:?}");
        assert_eq!(best_cost_found(&case, 1, 160), 0, "{kind:?}");
    }
}
