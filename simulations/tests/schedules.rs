//! Runs some fault schedules (seeded runs with random faults) for every change. The `schedules` binary runs
//! many more.
//!
//! The second argument of `run_seeds` is the number of threads, and that of `run` turns tracing on.

use std::path::Path;

use codeco_simulations::schedules::Draw;

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_of_100_seeds_keep_invariants_and_cover_every_event() {
    let batch = Draw::Workloads.run_seeds(0..100, 2, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(batch.counts.missing(), Vec::<&str>::new(), "nothing is proven about what never happened");
}

/// Every third seed learns. They are played until each effect of learning has occurred.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_with_wrong_profiles_keep_invariants_and_trim_resize_move_and_evict() {
    let mut unseen = vec![
        "seen PlacedTrimmed",
        "seen PlacedBeyondRequests",
        "seen PromiseLowered",
        "seen PromiseRaised",
        "seen OutgrownCopyMoved",
        "seen EvictedBySteward",
    ];
    for seed in (2..300).step_by(3) {
        let outcome = Draw::Manifests.search(seed).unwrap_or_else(|failure| panic!("{failure}"));
        let counts = outcome.drawn.lines();
        unseen.retain(|label| !counts.iter().any(|(other, count)| other == label && *count > 0));
        if unseen.is_empty() {
            println!("the last was seen with seed {seed}");
            return;
        }
    }
    panic!("nothing is proven about what never happened: {unseen:?}");
}

/// Every eleventh seed has classes with a residency. They are played until I9 has met each of its cases.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_with_bound_sources_keep_their_bytes_in_their_regions() {
    let is_of_residency = |label: &str| {
        ["seen BoundBytes", "seen Channel", "seen RefusedForResidency", "seen OtherAppRebound"]
            .iter()
            .any(|beginning| label.starts_with(beginning))
    };
    let (mut drawn, mut unseen) = (codeco_simulations::Drawn::default(), Vec::new());
    for seed in (0..1_100).step_by(11) {
        drawn.add(&Draw::Manifests.search(seed).unwrap_or_else(|failure| panic!("{failure}")).drawn);
        unseen = drawn.missing();
        unseen.retain(|label| is_of_residency(label));
        if unseen.is_empty() {
            println!("the last was seen with seed {seed}");
            return;
        }
    }
    panic!("nothing is proven about what never happened: {unseen:?}");
}

/// Every thirteenth seed scales. They are played until each effect of scaling has occurred.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_that_scale_keep_invariants_and_park_wake_update_and_move_spares() {
    let is_of_scaling = |label: &str| {
        ["seen ReplicaParked", "seen Scal", "seen Spare"].iter().any(|it| label.starts_with(it))
    };
    let mut drawn = codeco_simulations::Drawn::default();
    for seed in (9..1_300).step_by(13) {
        drawn.add(&Draw::Manifests.search(seed).unwrap_or_else(|failure| panic!("{failure}")).drawn);
        if !drawn.missing().iter().any(|label| is_of_scaling(label)) {
            println!("the last was seen with seed {seed}");
            return;
        }
    }
    panic!("nothing is proven about what never happened: {:?}", drawn.missing());
}

/// The nodes of every seventeenth seed pull images.
#[test]
fn schedules_with_pulls_keep_a_copy_until_the_images_of_the_next_are_there() {
    let has_waited = |seed| {
        let drawn = Draw::Manifests.search(seed).unwrap_or_else(|failure| panic!("{failure}")).drawn;
        !drawn.missing().contains(&"seen CopyOutlastedPull".to_owned())
    };
    assert!((5..850).step_by(17).any(has_waited), "nothing is proven about what never happened");
}

/// Each of these seeds has exposed a bug that shows in fewer than one schedule in a thousand.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_of_regression_seeds_keep_invariants() {
    for seed in [
        323,
        361,
        1_545,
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
        Draw::Workloads.run(seed, false).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

/// Like the test above, for drawn manifests.
#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_with_manifests_of_regression_seeds_keep_invariants() {
    for seed in [
        284,
        349,
        1_185,
        1_332,
        1_708,
        1_780,
        3_140,
        3_252,
        3_901,
        5_670,
        6_003_285,
        6_005_972,
        7_007_501,
        8_001_554,
        8_004_479,
        9_401_128,
        9_403_181,
        17_574_285,
        17_591_046,
        17_598_200,
        17_626_813,
        83_000_771,
        84_001_017,
        84_002_332,
        84_002_448,
        84_002_980,
        84_002_985,
        90_000_716,
        90_001_571,
        91_000_023,
        91_000_683,
        91_000_716,
        91_001_243,
        93_001_128,
        1_798_976_398_006_340,
        1_799_042_980_000_355,
        1_799_042_980_002_507,
        1_799_042_980_002_587,
        1_799_042_980_004_591,
        1_799_042_980_004_768,
        1_799_042_980_006_246,
        1_799_042_980_006_502,
        1_799_071_478_004_403,
        1_799_071_478_004_584,
    ] {
        Draw::Manifests.search(seed).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_are_identical_for_any_thread_count() {
    let one_thread =
        Draw::Workloads.run_seeds(200..204, 1, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    let three_threads =
        Draw::Workloads.run_seeds(200..204, 3, &|_| {}).unwrap_or_else(|failure| panic!("{failure}"));
    assert_eq!(one_thread, three_threads);
}

#[test]
#[ignore = "slow; `.ci/run` runs it for every change"]
fn schedules_of_different_seeds_differ() {
    let digest = |seed| Draw::Workloads.run(seed, false).unwrap_or_else(|failure| panic!("{failure}")).digest;
    assert_eq!(digest(1), digest(1));
    assert_ne!(digest(1), digest(2));
}

/// Returns the text of the Rust files under a folder of the workspace, without their tests.
fn sources(folder: &Path) -> String {
    let mut text = String::new();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        text += &if path.is_dir() { sources(&path) } else { std::fs::read_to_string(path).expect("text") };
    }
    text
}

/// An order reaches a core as a public method that changes it and has outputs.
#[test]
fn schedules_call_every_command_of_the_cores() {
    let schedules =
        ["src/schedules", "src/operations", "src/ranges"].map(|it| sources(Path::new(it))).concat();
    let cores = ["home", "lead", "ledger", "election"]
        .map(|core| sources(&Path::new("../cores/placement/src").join(core)));
    let mut commands = Vec::new();
    for function in cores.iter().flat_map(|text| text.split(" pub fn ").skip(1)) {
        let signature = function.split('{').next().unwrap_or_default();
        if signature.contains("&mut self") && signature.contains("Output>") {
            commands.extend(signature.split(['(', '<']).next());
        }
    }
    assert!(commands.contains(&"drain_cluster"), "{commands:?}");
    commands.retain(|name| {
        !schedules.contains(&format!(".{name}(")) && !schedules.contains(&format!("Lead::{name})"))
    });
    assert_eq!(commands, Vec::<&str>::new(), "give each an `Order` in src/generator/orders.rs");
}
