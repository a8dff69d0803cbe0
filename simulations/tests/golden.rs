//! Golden results that detect unintended changes of behaviour: the digests (hashes of the event log) of a few
//! runs, and the seeds that find planted (deliberate) defects. After an intended change, run
//!
//! ```sh
//! CODECO_RENEW_GOLDEN=1 cargo test --release -p codeco-simulations --test simulator golden -- --include-ignored
//! ```
//!
//! This rewrites `golden.toml` within minutes.

use std::path::PathBuf;

use codeco_simulations::fleet::{
    PlantedDefect, Scenario, SimulationOptions, builtin_by_name, run, run_seeds,
};
use serde::{Deserialize, Serialize};

const HEAD: &str = "# Written by `CODECO_RENEW_GOLDEN=1 cargo test --release -p codeco-simulations --test simulator golden -- --include-ignored`.\n\n";

/// The runs whose digests are stored, as scenario name and seed.
const RUNS: [(&str, u64); 2] = [("calm", 1), ("chaos", 1)];

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Golden {
    runs: Vec<Run>,
    planted: Vec<DefectSeed>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Run {
    scenario: String,
    seed: u64,
    digest: String,
}

/// The first seed of `chaos` that finds a defect.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct DefectSeed {
    defect: PlantedDefect,
    seed: u64,
}

/// Returns the start of the message of the invariant that a defect violates first.
fn expected_violation(defect: PlantedDefect) -> &'static str {
    match defect {
        PlantedDefect::LedgerForgetsToSync => "journal: what was promised",
        PlantedDefect::LeadSkipsTheWait | PlantedDefect::LeaseFromReceipt => {
            "I2: a fence replica runs on at most one node"
        }
        PlantedDefect::MergeIgnoresTheIncarnation => "views: what is known of a member",
        PlantedDefect::ClosedIsForgotten => "I2: an attempt that its node calls closed",
        PlantedDefect::ReconnectDropsUnlisted => "I6: what runs is stopped only by a newer decision",
        PlantedDefect::BrakeIsOff => "brakes:",
    }
}

fn path() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden.toml")
}

fn scenario(name: &str) -> Scenario {
    builtin_by_name(name).unwrap().unwrap()
}

fn golden_runs() -> Vec<Run> {
    let run_one = |(name, seed): (&str, u64)| {
        let outcome = run(&scenario(name), seed, SimulationOptions::default())
            .unwrap_or_else(|error| panic!("{error}"));
        Run { scenario: name.to_owned(), seed, digest: format!("{:016x}", outcome.digest) }
    };
    RUNS.into_iter().map(run_one).collect()
}

/// Returns the first seed that violates the expected invariant with `defect` and passes without it.
fn find_seed(defect: PlantedDefect) -> DefectSeed {
    let (chaos, options) =
        (scenario("chaos"), SimulationOptions { planted: Some(defect), ..SimulationOptions::default() });
    let mut next = 0;
    while next < 200 {
        // Search the remaining seeds on two threads.
        let Err(failure) = run_seeds(&chaos, next..200, 2, options, &|_| {}) else { break };
        let found = failure.violation.to_string().starts_with(expected_violation(defect));
        if found && run(&chaos, failure.seed, SimulationOptions::default()).is_ok() {
            return DefectSeed { defect, seed: failure.seed };
        }
        next = failure.seed + 1;
    }
    panic!("{defect:?} is not found within 200 seeds");
}

/// Reads `golden.toml`, after rewriting it if `CODECO_RENEW_GOLDEN` is set.
fn golden() -> Golden {
    if std::env::var_os("CODECO_RENEW_GOLDEN").is_some() {
        let golden =
            Golden { runs: golden_runs(), planted: PlantedDefect::ALL.into_iter().map(find_seed).collect() };
        std::fs::write(path(), HEAD.to_owned() + &toml::to_string(&golden).unwrap()).unwrap();
    }
    toml::from_str(&std::fs::read_to_string(path()).unwrap()).unwrap()
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn golden_digests_and_defect_seeds_are_unchanged() {
    let golden = golden();
    assert_eq!(
        golden.runs,
        golden_runs(),
        "behaviour has changed; if it was meant to, renew golden.toml (see the top)"
    );
    let planted: Vec<PlantedDefect> = golden.planted.iter().map(|found| found.defect).collect();
    assert_eq!(planted, PlantedDefect::ALL);
    let chaos = scenario("chaos");
    for DefectSeed { defect, seed } in golden.planted {
        let options = SimulationOptions { planted: Some(defect), ..SimulationOptions::default() };
        let failure = run(&chaos, seed, options).expect_err("a planted defect is found");
        let violation = failure.violation.to_string();
        assert!(violation.starts_with(expected_violation(defect)), "{defect:?}, seed {seed}: {violation}");
    }
}
