//! Whole fleets whose users write drawn manifests, and whose operators give every order.

use std::ops::Range;

use codeco_simulations::fleet::{
    Counts, PlantedDefect, Scenario, SimulationOptions, builtin_by_name, run, run_seeds, shrink,
    with_explicit_acts,
};

fn manifests() -> Scenario {
    builtin_by_name("manifests").unwrap().unwrap()
}

fn assert_invariants_hold(seeds: Range<u64>) -> Counts {
    let batch = run_seeds(&manifests(), seeds, 2, SimulationOptions::default(), &|_| {})
        .unwrap_or_else(|failure| panic!("{failure}"));
    print!("{}", batch.counts);
    batch.counts
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_fleet_with_drawn_manifests_keeps_all_invariants_and_is_replayed_from_its_acts() {
    let options = SimulationOptions::default();
    let drawn = run(&manifests(), 2, options).unwrap_or_else(|failure| panic!("{failure}"));
    assert!(drawn.counts.runs_completed > 0, "{}", drawn.counts);
    assert!(drawn.counts.lines().iter().any(|(label, count)| label == "order Change" && *count > 0));
    let text = with_explicit_acts(&manifests(), 2).to_toml().unwrap();
    let listed = run(&Scenario::parse("listed", &text).unwrap(), 2, options).unwrap();
    assert_eq!(listed.counts.drawn, drawn.counts.drawn);
    assert_eq!(listed.counts.placements, drawn.counts.placements);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_fleets_of_regression_seeds_keep_all_invariants() {
    for seed in [9_300_053, 9_300_199, 9_300_317] {
        run(&manifests(), seed, SimulationOptions::default()).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleets_with_drawn_manifests_keep_all_invariants_for_24_seeds() {
    let counts = assert_invariants_hold(0..24);
    for name in
        ["runs_failed", "scheduled_runs", "copies_with_data", "clock_jumps", "drains_heard", "drains_kept"]
    {
        assert!(counts.called(name) > Some(0), "{name}");
    }
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn failing_fleet_with_drawn_manifests_is_shrunk() {
    let options = SimulationOptions {
        planted: Some(PlantedDefect::LedgerForgetsToSync),
        ..SimulationOptions::default()
    };
    let failure = run_seeds(&manifests(), 0..8, 1, options, &|_| {}).unwrap_err();
    let shrunk = shrink(&manifests(), &failure, options).unwrap().scenario;
    assert!(shrunk.acts.len() * 4 < with_explicit_acts(&manifests(), failure.seed).acts.len(), "{shrunk:?}");
    let reparsed = Scenario::parse("shrunk", &shrunk.to_toml().unwrap()).unwrap();
    let again = run(&reparsed, failure.seed, options).unwrap_err();
    assert_eq!(again.violation.invariant, failure.violation.invariant);
}

#[test]
fn scenario_that_cannot_draw_manifests_or_needs_them_is_refused() {
    for (text, expected) in [
        ("faults.clock_jumps_per_minute = 1.0", "expected users.manifests = true"),
        ("acts = [{ at_s = 1.0, act = { jump-clocks = { lot = 1 } } }]", "expected users.manifests = true"),
        ("users.manifests = true\nfleet.hubs = 0", "found no hub"),
        ("users.manifests = true\n[[clusters]]", "no [[clusters]]"),
    ] {
        let error = Scenario::parse("x", text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}
