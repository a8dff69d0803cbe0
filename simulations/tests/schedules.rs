//! Runs some fault schedules in every test run. The `schedules` binary runs many more.

use codeco_simulations::schedules::{run, run_seeds};

#[test]
fn schedules_of_a_hundred_seeds_break_no_invariant_and_meet_every_fault() {
    let batch = run_seeds(0..100, 2, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(batch.counts.missing(), Vec::<&str>::new(), "nothing is proven about what never happened");
}

/// Each of these seeds has exposed a bug that shows in fewer than one schedule in a thousand.
#[test]
fn schedules_with_rare_meetings_of_chores_and_faults_break_no_invariant() {
    for seed in [
        323,
        6_005_844,
        6_013_783,
        7_003_538,
        7_024_944,
        7_026_933,
        7_028_386,
        7_031_888,
        8_001_250,
        7_050_176,
        8_000_007,
        8_015_344,
        9_008_305,
        9_019_253,
        10_040_800,
        10_043_810,
        13_028_424,
        13_080_800,
        13_084_524,
        1_798_272_353_110_212,
        1_798_272_353_141_013,
        1_798_288_149_000_099,
    ] {
        run(seed, false).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
fn schedules_of_the_same_seeds_are_the_same_whatever_the_number_of_threads() {
    let alone = run_seeds(200..204, 1, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    let shared = run_seeds(200..204, 3, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(alone, shared);
}

#[test]
fn schedules_of_different_seeds_differ() {
    let digest = |seed| run(seed, false).unwrap_or_else(|failure| panic!("{failure}")).digest;
    assert_eq!(digest(1), digest(1));
    assert_ne!(digest(1), digest(2));
}
