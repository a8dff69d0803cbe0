//! Tests of the small mixed placement problems.

use std::collections::BTreeSet;

use codeco_solver::{Search, check};

use super::*;

/// Searches for `blocks` steps and returns the lowest cost found.
fn best_cost_found(case: &Case, seed: u64, blocks: u32) -> u64 {
    let mut search = Search::new(&case.problem, &case.before, seed).unwrap();
    for block in 0..blocks {
        search.advance(f64::from(block) / f64::from(blocks));
    }
    search.best().1
}

#[test]
fn cases_are_small_and_search_never_beats_their_proven_optimum() {
    assert_eq!(optima().count(), 40);
    for (seed, optimum) in optima() {
        let case = case(seed);
        let problem = &case.problem;
        assert!(problem.replicas.len() <= 60 && problem.nodes.len() <= 10, "{seed}");
        let clusters: BTreeSet<u32> = problem.nodes.iter().map(|node| node.cluster).collect();
        assert!(clusters.len() <= 4, "{seed}");
        // Seed 1, eight search steps.
        let found = best_cost_found(&case, 1, 8);
        assert!(found >= optimum, "{seed}: found {found}, below the proven optimum {optimum}");
    }
}

#[test]
fn search_finds_the_zero_cost_solution_of_planted_problems() {
    for kind in [PlantedSolution::Packing, PlantedSolution::Communities] {
        // Eight nodes at 70 % load, seed 1. A planted problem is built around a placement of zero cost.
        let case = planted(kind, 8, 70, 1);
        // The initial placement is checked against itself, so no moves are charged.
        assert!(check(&case.problem, &case.before, &case.before).unwrap().total() > 0, "{kind:?}");
        // Seed 1, 160 search steps.
        assert_eq!(best_cost_found(&case, 1, 160), 0, "{kind:?}");
    }
}
