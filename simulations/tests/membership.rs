//! Checks the guarantees of the membership protocol for several seeds and cluster sizes.

use codeco_membership::RingConfig;
use codeco_simulations::membership::{CHURN, Effort, Row, run, run_each};

/// For longer runs: `cargo run --release -p codeco-simulations --bin membership -- --nodes 10,100,1000`.
const EFFORT: Effort = Effort { kills: 4, minutes: 1 };

/// Returns the seconds within which every kill must be detected: the protocol's period, window and grace
/// time, plus a second for dissemination.
fn detection_bound(config: RingConfig) -> f64 {
    let micros = config.period.0 + config.window.0 + config.grace.0;
    #[allow(clippy::cast_precision_loss)]
    let seconds = micros as f64 / 1e6;
    seconds + 1.0
}

/// Runs all scenarios with `nodes` members, and asserts timely detection and that no live member is declared
/// dead.
fn check(nodes: usize, config: RingConfig, seed: u64) {
    for row in run(nodes, config, seed, EFFORT) {
        let Row { scenario, seconds, false_deaths, .. } = &row;
        let setting = format!("{scenario}, {nodes} members, seed {seed}: {seconds:?}");
        assert_eq!(*false_deaths, 0, "{setting}");
        if scenario.starts_with("kill") {
            assert_eq!(seconds.len(), EFFORT.kills, "every kill is noticed by all: {setting}");
            // Quantile 1 is the slowest detection.
            assert!(row.quantile(1.0) <= Some(detection_bound(config)), "{setting}");
        }
        if *scenario == "churn" {
            assert_eq!(seconds.len(), EFFORT.kills * CHURN, "every kill is noticed by all: {setting}");
            assert!(row.quantile(1.0) <= Some(detection_bound(config)), "{setting}");
        }
        if scenario.starts_with("join") || scenario.starts_with("halves") {
            assert_eq!(seconds.len(), 1, "the cluster converges: {setting}");
        }
    }
}

#[test]
fn membership_detects_kills_without_false_deaths_on_lan() {
    for seed in 1..=2 {
        check(10, RingConfig::lan(), seed);
    }
    check(24, RingConfig::lan(), 3);
}

#[test]
fn membership_detects_kills_without_false_deaths_when_metered() {
    check(10, RingConfig::metered(), 1);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn membership_declares_none_of_a_hundred_dead_while_they_pause() {
    let (effort, mut false_deaths) = (Effort { kills: 0, minutes: 10 }, Vec::new());
    run_each(100, RingConfig::lan(), 1, effort, Some("pauses"), &mut |row| {
        false_deaths.push(row.false_deaths);
    });
    assert_eq!(false_deaths, [0]);
}

#[test]
fn membership_is_the_same_for_a_seed() {
    // Two runs with five members and seed 9.
    assert_eq!(run(5, RingConfig::lan(), 9, EFFORT), run(5, RingConfig::lan(), 9, EFFORT));
}
