//! Tests that the six use cases meet their key performance indicators (KPIs), each with its example manifest
//! and its typical faults. If a KPI cannot be met, the run fails and names it.

use std::ops::Range;

use codeco_simulations::fleet::{
    Scenario, SimulationOptions, builtin_by_name, run, run_seeds, with_explicit_acts,
};

const USE_CASES: [&str; 6] = [
    "agv-control",
    "decentralised-grids",
    "infrastructure-monitoring",
    "media-streaming",
    "smart-buildings",
    "vehicular-digital-twin",
];

fn scenario(name: &str) -> Scenario {
    builtin_by_name(name).unwrap().unwrap()
}

fn assert_all_meet_kpis(seeds: Range<u64>) {
    std::thread::scope(|scope| {
        for name in USE_CASES {
            let seeds = seeds.clone();
            scope.spawn(move || assert_meets_kpis(name, seeds));
        }
    });
}

fn assert_meets_kpis(name: &str, seeds: Range<u64>) {
    let scenario = scenario(name);
    let batch = run_seeds(&scenario, seeds, 1, SimulationOptions::default(), &|_| {});
    let batch = batch.unwrap_or_else(|failure| panic!("{name}: {failure}"));
    assert_eq!(batch.kpis.len(), scenario.kpis.len(), "{name}");
    for (kpi, values) in &batch.kpis {
        println!("{name}: {}: {values:?} {}, wanted {}", kpi.about, kpi.unit, kpi.bound);
    }
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn use_cases_are_within_their_kpis() {
    assert_all_meet_kpis(0..1);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn use_cases_of_more_seeds_are_within_their_kpis() {
    assert_all_meet_kpis(0..2);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn use_case_exported_as_toml_gives_the_same_run() {
    let scenario = scenario("media-streaming");
    // List the random faults and requests of seed 3 explicitly.
    let text = with_explicit_acts(&scenario, 3).to_toml().unwrap();
    let reparsed = Scenario::parse("written", &text).unwrap();
    let options = SimulationOptions::default();
    assert_eq!(run(&reparsed, 3, options).unwrap().digest, run(&scenario, 3, options).unwrap().digest);
}

#[test]
#[ignore = "full tier: .ci/run full"]
fn use_case_with_a_kpi_that_cannot_be_met_fails_and_names_it() {
    for name in USE_CASES {
        for index in 0..scenario(name).kpis.len() {
            let mut impossible = scenario(name);
            let kpi = &mut impossible.kpis[index];
            // No value is below zero, and no percentage is above 100.
            (kpi.at_most, kpi.at_least) =
                if kpi.at_most.is_some() { (Some(-1.0), None) } else { (None, Some(100.1)) };
            let about = kpi.about.clone();
            // Keep the run short, but let users still move within it.
            impossible.faults.last_s = (5.0, 5.0);
            impossible.acts.clear();
            if let Some(route) = impossible.apps.iter_mut().find_map(|app| app.route.as_mut()) {
                route.every_s = (2.0, 4.0);
            }
            let failure = run(&impossible, 1, SimulationOptions::default()).unwrap_err();
            let message = failure.violation.to_string();
            assert!(message.starts_with("KPI: ") && message.contains(&about), "{name}: {message}");
        }
    }
}
