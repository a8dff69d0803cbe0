//! Fleet simulation tests: invariants hold under faults, the same seed gives the same run, and planted
//! (deliberate) defects are found.
//!
//! The arguments of `run_seeds` after the scenario are the seeds, the number of threads, the options and a
//! progress callback. To shrink a failure is to find a smaller scenario that fails in the same way.

use std::ops::Range;
use std::process::Command;

use codeco_simulations::fleet::{
    Batch, PlantedDefect, Scenario, SimulationOptions, builtin_by_name, record, run, run_seeds, shrink,
    with_explicit_acts,
};

fn scenario(name: &str) -> Scenario {
    builtin_by_name(name).unwrap().unwrap()
}

fn assert_invariants_hold(scenario: &Scenario, seeds: Range<u64>) -> Batch {
    let batch = run_seeds(scenario, seeds, 2, SimulationOptions::default(), &|_| {})
        .unwrap_or_else(|failure| panic!("{failure}"));
    print!("{}", batch.counts);
    batch
}

#[test]
fn fleets_under_chaos_keep_all_invariants() {
    let counts = assert_invariants_hold(&scenario("chaos"), 0..2).counts;
    assert!(counts.moves > 0 && counts.takeovers > 0);
}

/// Cuts each cluster off for longer than `lostAfter`, so that a second copy starts. The `chaos` scenario
/// draws such a cut too seldom to rely on.
#[test]
fn duplicate_copies_are_reconciled_after_a_cut_beyond_lost_after() {
    let text = "
        fleet = { clusters = 2, nodes = 2 }
        acts = [
            { at_s = 6.0, act = { cut-clusters = { clusters = [0], for_s = 12.0 } } },
            { at_s = 26.0, act = { cut-clusters = { clusters = [1], for_s = 12.0 } } },
        ]
        faults = { last_s = [36.0, 36.0] }

        [users]
        apps = 2
        cpu = [100, 100]
        fenced_percent = 0
        lost_after_percent = 100
        at_agents_percent = 0
        requests_per_minute = 0.0
    ";
    let cuts = Scenario::parse("cuts", text).unwrap();
    for seed in 0..2 {
        let counts = assert_invariants_hold(&cuts, seed..seed + 1).counts;
        assert!(counts.clusters_lost > 0 && counts.reconciled > 0, "seed {seed}");
    }
}

#[test]
fn cluster_converges_with_a_voter_that_never_returns() {
    let text = r#"
        fleet = { clusters = 1, nodes = 3 }
        users = { apps = 0, requests_per_minute = 0.0 }
        acts = [
            { at_s = 5.0, act = { fail-nodes = { percent = 34.0, lot = 0 } } },
            { at_s = 15.0, act = "converged" },
        ]
    "#;
    assert_invariants_hold(&Scenario::parse("dead-voter", text).unwrap(), 1..2);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleets_under_chaos_keep_all_invariants_for_24_seeds() {
    let counts = assert_invariants_hold(&scenario("chaos"), 0..24).counts;
    assert!(counts.moves > 0 && counts.takeovers > 0 && counts.reconciled > 0);
}

/// Runs `seeds` twice and compares the results. Also runs `recorded_seed` with and without recording.
fn assert_deterministic(seeds: Range<u64>, recorded_seed: u64) {
    let chaos = scenario("chaos");
    let one_thread = run_seeds(&chaos, seeds.clone(), 1, SimulationOptions::default(), &|_| {}).unwrap();
    let three_threads = run_seeds(&chaos, seeds, 3, SimulationOptions::default(), &|_| {}).unwrap();
    assert_eq!((one_thread.digest, &one_thread.counts), (three_threads.digest, &three_threads.counts));
    let plain = run(&chaos, recorded_seed, SimulationOptions::default()).unwrap();
    let (recorded, _) = record(&chaos, recorded_seed, SimulationOptions::default());
    assert_eq!(recorded.unwrap(), plain, "recording does not affect the run");
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleet_run_is_identical_for_any_thread_count() {
    assert_deterministic(5..6, 5);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleet_runs_are_identical_for_several_seeds() {
    assert_deterministic(3..7, 5);
}

/// Environment variables that a run must not depend on.
const ENVIRONMENT: [(&str, &str); 4] =
    [("LANG", "tr_TR.UTF-8"), ("TZ", "Pacific/Apia"), ("RAYON_NUM_THREADS", "1"), ("HOME", "/")];

/// The variable with the seed whose digest a process started by [`assert_same_digest_in`] prints.
const DIGEST_OF: &str = "CODECO_FLEET_DIGEST_OF";

/// Runs a seed here and in a child process that has only the given environment, and compares the digests.
fn assert_same_digest_in(environment: &[(&str, &str)]) {
    let here = run(&scenario("chaos"), 2, SimulationOptions::default()).unwrap().digest;
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "fleet::fleet_is_the_same_in_other_surroundings", "--ignored", "--nocapture"]);
    command.env_clear().env(DIGEST_OF, "2").envs(environment.iter().copied());
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.contains(&format!("digest {here:016x}")), "{environment:?}: {text}");
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleet_is_the_same_in_other_surroundings() {
    // In the child process that `assert_same_digest_in` starts, only print the digest.
    if let Ok(seed) = std::env::var(DIGEST_OF) {
        let outcome = run(&scenario("chaos"), seed.parse().unwrap(), SimulationOptions::default()).unwrap();
        println!("digest {:016x}", outcome.digest);
        return;
    }
    assert_same_digest_in(&ENVIRONMENT);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn fleet_run_is_independent_of_each_environment_variable() {
    for variable in ENVIRONMENT {
        assert_same_digest_in(&[variable]);
    }
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn planted_sync_defect_is_found_and_shrunk() {
    let options = SimulationOptions {
        planted: Some(PlantedDefect::LedgerForgetsToSync),
        ..SimulationOptions::default()
    };
    let chaos = scenario("chaos");
    let failure = run_seeds(&chaos, 0..4, 1, options, &|_| {}).unwrap_err();
    assert!(failure.violation.to_string().starts_with("journal: what was promised"), "{failure}");
    let shrunk = shrink(&chaos, &failure, options).unwrap();
    let before = with_explicit_acts(&chaos, failure.seed);
    // Fewer than a quarter of the acts (faults and requests) remain.
    assert!(shrunk.scenario.acts.len() * 4 < before.acts.len(), "{:?}", shrunk.scenario.acts);
    // The shrunk scenario can be read back from TOML and fails in the same way.
    let reparsed = Scenario::parse("shrunk", &shrunk.scenario.to_toml().unwrap()).unwrap();
    assert_eq!(reparsed, shrunk.scenario);
    let again = run(&reparsed, failure.seed, options).unwrap_err();
    assert_eq!(again.violation.invariant, failure.violation.invariant);
    assert!(
        run(&reparsed, failure.seed, SimulationOptions::default()).is_ok(),
        "without the defect it holds"
    );
}

/// Run with `-- --include-ignored --nocapture` to print the findings.
#[test]
#[ignore = "long tier: .ci/run full"]
fn long_planted_defects_are_each_found_within_two_hundred_seeds_and_shrunk() {
    let chaos = scenario("chaos");
    let mut missed = Vec::new();
    for planted in PlantedDefect::ALL {
        let options = SimulationOptions { planted: Some(planted), ..SimulationOptions::default() };
        let Err(failure) = run_seeds(&chaos, 0..200, 2, options, &|_| {}) else {
            missed.push(planted);
            continue;
        };
        let violation = failure.violation.to_string();
        let summary: String =
            violation.lines().take(2).collect::<Vec<_>>().join(" / ").chars().take(240).collect();
        let passes_without_defect = run(&chaos, failure.seed, SimulationOptions::default()).is_ok();
        let shrunk = shrink(&chaos, &failure, options).map(|s| {
            let fleet = &s.scenario.fleet;
            (s.scenario.acts.len(), fleet.clusters, fleet.nodes, s.tries)
        });
        println!(
            "{planted:?}: seed {} (holds without: {passes_without_defect}), shrunk to {shrunk:?} (acts, clusters, nodes, tries)",
            failure.seed
        );
        println!("    {summary}");
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn channels_without_declared_links_violate_no_invariant() {
    let scenario = Scenario::parse("bare", "[[clusters]]\n").unwrap();
    assert_invariants_hold(&scenario, 1..4);
}

#[test]
fn latin_1_topology_and_utf_16_scenario_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let map = include_str!("../scenarios/alpine.graphml").split_once("?>").unwrap().1;
    let map = format!(
        "<?xml version='1.0' encoding='iso-8859-1'?><!DOCTYPE graphml SYSTEM 'graphml.dtd'>{map}<!-- é -->"
    );
    let latin: Vec<u8> = map.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect();
    std::fs::write(folder.path().join("map.graphml"), &latin).unwrap();
    let scenario =
        "\u{feff}[network]\r\ntopology = 'map.graphml'\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    let path = folder.path().join("scenario.toml");
    std::fs::write(&path, scenario.collect::<Vec<u8>>()).unwrap();
    assert!(Scenario::read(&path).unwrap().network.map.is_some());
    // `\xe9` is Latin-1, but this file does not declare that encoding.
    std::fs::write(folder.path().join("map.graphml"), b"<graphml>\n\xe9").unwrap();
    let refused = Scenario::read(&path).unwrap_err().to_string();
    assert!(refused.contains("map.graphml: line 2 is not UTF-8"), "{refused}");
}

/// In this seed a move is ordered, the order is lost, the brake engages, and the new node comes back without
/// the replica.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn slow_brake_does_not_hold_a_replica_that_already_left_its_node() {
    assert_invariants_hold(&scenario("chaos"), 1_798_274_075_005_965..1_798_274_075_005_966);
}
