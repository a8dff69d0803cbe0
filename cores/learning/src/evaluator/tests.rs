//! Tests of the evaluation of load forecasts, and of the rules for when placement may use them. A model
//! "in shadow" is evaluated but not used. Loads are in
//! thousandths of capacity, and a step is their time unit.

use codeco_protocol::gossip::{LoadSeries, WINDOW};
use proptest::prelude::*;

use super::*;
use crate::forecaster::{OUTPUTS, WEIGHTS};
use crate::input::INPUTS;

const STEP_MS: u32 = 1_000;
const PERIOD: u64 = 12;

/// A load with a period of twelve steps, which is also the number of steps forecast. A model that repeats the
/// value of twelve steps earlier is therefore perfect.
fn wave(step: u64) -> u16 {
    if step % PERIOD < 6 { 200 } else { 700 }
}

fn model_fact(version: u64, values: Vec<f32>) -> ModelFact {
    let (artefact, checksum) = Forecaster::new(values).unwrap().encode().unwrap();
    ModelFact {
        version,
        artefact,
        checksum,
        at: WallTime(0),
        windows: 1,
        nodes: 1,
        step_ms: STEP_MS,
        losses: vec![],
        activity: String::new(),
    }
}

/// Returns weights whose median forecast (P50) for each step is the value twelve steps earlier, with the 95th
/// percentile (P95) just above it.
fn repeating_weights() -> Vec<f32> {
    let mut values = vec![0.0; WEIGHTS];
    for h in 0..HORIZON {
        // The linear weight from the input twelve steps earlier to the P50 of step `h`.
        values[(WINDOW - HORIZON + h) * OUTPUTS + h] = 1.0;
        // The bias of the P95's offset: a very negative value makes the offset small.
        values[INPUTS * OUTPUTS + HORIZON + h] = -4.0;
    }
    values
}

struct Fixture {
    evaluator: ForecastEvaluator,
    step: u64,
    notes: Vec<String>,
}

impl Fixture {
    fn new(learning: Learning) -> Self {
        let evaluator =
            ForecastEvaluator::new(learning, ClusterName::new("edge-1").unwrap(), STEP_MS, WallTime(0));
        Self { evaluator, step: 1_000, notes: Vec::new() }
    }

    fn fact(&self, load: impl Fn(u64) -> u16) -> LoadFact {
        let newest = self.step - 1;
        let window = (newest + 1 - WINDOW as u64..=newest).map(load).collect();
        let cpu = LoadSeries { window, season: vec![], mean: 450, median: 450 };
        let memory = LoadSeries { window: vec![300; WINDOW], season: vec![], mean: 300, median: 300 };
        LoadFact { step_ms: STEP_MS, newest, cpu, memory }
    }

    /// Advances `steps` steps. In each, one node reports `load`, and the hub's latest model is `model`.
    fn run(&mut self, steps: u64, model: Option<&ModelFact>, load: impl Fn(u64) -> u16) {
        for _ in 0..steps {
            self.step += 1;
            let fact = self.fact(&load);
            let summaries = [NodeLoadSummary { node: MemberId(1), name: "n1", fact: &fact }];
            let now = WallTime(self.step * u64::from(STEP_MS) + 7);
            let notes = self.evaluator.observe(now, &summaries, model);
            self.notes.extend(notes.into_iter().map(|(_, text)| text));
        }
    }

    fn now(&self) -> WallTime {
        WallTime(self.step * u64::from(STEP_MS) + 7)
    }

    fn state(&self) -> GateState {
        self.evaluator.fact().state
    }
}

#[test]
fn model_is_promoted_when_it_wins_and_rolled_back_when_the_load_changes() {
    let mut fixture = Fixture::new(Learning::On);
    let model = model_fact(3, repeating_weights());
    fixture.run(10, None, wave);
    assert_eq!(fixture.state(), GateState::NoModel);
    fixture.run(20, Some(&model), wave);
    assert_eq!(fixture.state(), GateState::Shadow, "not yet: {:?}", fixture.notes);
    assert_eq!(fixture.evaluator.peaks(fixture.now()), None);
    fixture.run(10, Some(&model), wave);
    assert_eq!(fixture.state(), GateState::Active, "{:?}", fixture.evaluator.fact());
    assert!(fixture.evaluator.label().contains("load-forecast/3, active"));
    let peak = fixture.evaluator.peaks(fixture.now()).unwrap()[&MemberId(1)];
    assert!((0.65..0.9).contains(&peak.cpu) && (0.28..0.4).contains(&peak.memory), "{peak:?}");

    // The model stays active without the hub.
    fixture.run(30, None, wave);
    assert_eq!(fixture.state(), GateState::Active);

    // A hash of the step: a load that no model can forecast.
    let noise = |step: u64| u16::try_from((step.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40) % 1_000).unwrap();
    fixture.run(40, None, noise);
    assert_eq!(fixture.state(), GateState::Shadow, "{:?}", fixture.evaluator.fact());
    assert_eq!(fixture.evaluator.peaks(fixture.now()), None);
    assert!(fixture.notes.last().unwrap().starts_with("model 3 is rolled back: "), "{:?}", fixture.notes);
}

#[test]
fn invalid_summary_rolls_the_model_back_at_once() {
    let mut fixture = Fixture::new(Learning::On);
    let model = model_fact(1, repeating_weights());
    fixture.run(60, Some(&model), wave);
    assert_eq!(fixture.state(), GateState::Active);
    fixture.run(1, None, |_| 60_000);
    assert_eq!(fixture.state(), GateState::Shadow);
    let notes = fixture.notes.join("\n");
    assert!(
        notes.contains("node n1 is nonsense: cpu: found a load of 60000 ‰, expected 0 to 1000 ‰"),
        "{notes}"
    );
    fixture.run(40, None, |_| 60_000);
    assert_eq!(fixture.state(), GateState::Shadow);
    // One note for the summary and one for the rollback; neither is repeated.
    assert_eq!(
        fixture.notes.iter().filter(|note| note.contains("nonsense")).count(),
        2,
        "{:?}",
        fixture.notes
    );
    fixture.run(60, None, wave);
    assert_eq!(fixture.state(), GateState::Active, "valid again, and promoted again");
}

#[test]
fn losing_model_stays_in_shadow_until_a_better_one_replaces_it() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(80, Some(&model_fact(1, vec![0.0; WEIGHTS])), wave);
    assert_eq!(fixture.state(), GateState::Shadow);
    assert!(fixture.evaluator.fact().reason.contains("does not win"), "{}", fixture.evaluator.fact().reason);
    fixture.run(60, Some(&model_fact(2, repeating_weights())), wave);
    assert_eq!((fixture.state(), fixture.evaluator.fact().version), (GateState::Active, 2));
    // A newer, worse model is evaluated alongside and changes nothing.
    fixture.run(80, Some(&model_fact(3, vec![0.0; WEIGHTS])), wave);
    let fact = fixture.evaluator.fact();
    assert_eq!((fact.state, fact.version, fact.trial), (GateState::Active, 2, Some(3)));
}

#[test]
fn damaged_model_is_refused_once_and_shadow_or_off_gives_no_peaks() {
    let mut broken = model_fact(5, repeating_weights());
    broken.artefact[50] ^= 1;
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(5, Some(&broken), wave);
    assert_eq!(fixture.notes.len(), 1, "{:?}", fixture.notes);
    assert!(fixture.notes[0].starts_with("model 5 is refused: checksum"));
    for learning in [Learning::Shadow, Learning::Off] {
        let mut fixture = Fixture::new(learning);
        fixture.run(100, Some(&model_fact(1, repeating_weights())), wave);
        assert_eq!(fixture.evaluator.peaks(fixture.now()), None);
        let expected = if learning == Learning::Off { GateState::Off } else { GateState::Shadow };
        assert_eq!(fixture.state(), expected);
        assert_eq!(fixture.evaluator.label().is_empty(), learning == Learning::Off);
    }
}

#[test]
fn node_that_falls_silent_has_no_forecast() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(60, Some(&model_fact(1, repeating_weights())), wave);
    assert_eq!(fixture.evaluator.peaks(fixture.now()).unwrap().len(), 1);
    fixture.step += 5;
    assert_eq!(fixture.evaluator.peaks(fixture.now()).unwrap().len(), 0, "still active, nothing known");
}

#[test]
fn baselines_count_without_a_model_after_a_day_and_never_in_shadow_or_off() {
    for learning in [Learning::On, Learning::Shadow, Learning::Off] {
        let mut fixture = Fixture::new(learning);
        fixture.run(PROVING_ROUNDS, None, wave);
        assert_eq!(fixture.evaluator.peaks(fixture.now()), None, "the last rounds are not due yet");
        fixture.run(20, None, wave);
        let peaks = fixture.evaluator.peaks(fixture.now());
        if learning != Learning::On {
            assert_eq!((peaks, fixture.notes.len()), (None, 0));
            continue;
        }
        let peak = peaks.unwrap()[&MemberId(1)];
        assert!(peak.cpu >= 0.7 && (0.3..0.31).contains(&peak.memory), "{peak:?}");
        assert_eq!(fixture.evaluator.label(), "load-forecast: baselines only, active");
        assert!(matches!(&fixture.notes[..], [note] if note.starts_with("forecasts count without a model")));
        let fact = fixture.evaluator.fact();
        assert_eq!((fact.state, fact.version, fact.rounds), (GateState::Active, 0, 48));
        assert!(fact.reason.contains("the baselines count; weights: "), "{fact:?}");
        assert!(fact.losses.iter().all(|(name, _)| name != "model") && !fact.losses.is_empty(), "{fact:?}");
    }
}

#[test]
fn model_on_trial_is_not_published_as_active_and_gains_weight_once_it_wins() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(PROVING_ROUNDS + 20, None, wave);
    fixture.run(20, Some(&model_fact(1, repeating_weights())), wave);
    let fact = fixture.evaluator.fact();
    assert_eq!((fact.state, fact.version, fact.trial), (GateState::Active, 0, Some(1)));
    assert!(!fact.reason.split_once("weights: ").unwrap().1.contains("model"), "{fact:?}");
    fixture.run(60, None, wave);
    let fact = fixture.evaluator.fact();
    assert_eq!((fact.state, fact.version, fact.trial), (GateState::Active, 1, None));
    assert!(fact.reason.contains("weights: model "), "{fact:?}");
    // The baselines have their own record, so they outlast the model.
    fixture.run(1, None, |_| 60_000);
    assert_eq!((fixture.state(), fixture.evaluator.fact().version), (GateState::Active, 0));
}

#[test]
fn baselines_cease_to_count_while_the_load_outruns_them() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(PROVING_ROUNDS + 20, None, |_| 100);
    assert_eq!(fixture.state(), GateState::Active);
    let start = fixture.step;
    let growing = |step: u64| u16::try_from((100 + step.saturating_sub(start).pow(2) / 2).min(990)).unwrap();
    fixture.run(45, None, growing);
    assert_eq!(fixture.evaluator.peaks(fixture.now()), None, "{:?}", fixture.evaluator.fact());
    assert!(fixture.notes[1].starts_with("forecasts no longer count: only "), "{:?}", fixture.notes);
    fixture.run(80, None, growing);
    assert_eq!((fixture.state(), fixture.notes.len()), (GateState::Active, 3), "{:?}", fixture.notes);
}

#[test]
fn losses_of_all_candidates_fit_into_a_fact() {
    let all = losses(Some(0.1), &[Some(0.2); crate::baseline::BASELINES.len()]);
    assert_eq!(all.len(), CANDIDATES);
    assert_eq!(GateFact { losses: all, ..Fixture::new(Learning::On).evaluator.fact() }.check(), Ok(()));
}

#[test]
fn nodes_beyond_the_limit_get_a_forecast_but_no_gates_of_their_own() {
    let mut fixture = Fixture::new(Learning::On);
    let fact = fixture.fact(wave);
    let summary = |node| NodeLoadSummary { node: MemberId(node), name: "n", fact: &fact };
    let summaries: Vec<_> = (0..).map(summary).take(EVALUATED_NODES_MAX + 2).collect();
    fixture.evaluator.observe(fixture.now(), &summaries, None);
    let nodes = || fixture.evaluator.nodes.values();
    assert!(nodes().all(|node| node.latest.is_some()));
    assert_eq!(nodes().filter(|node| node.gates.is_some()).count(), EVALUATED_NODES_MAX);
}

#[test]
fn summary_gives_a_forecast_only_within_two_steps_of_now_and_with_the_same_step_length() {
    // The present step is 1,000.
    for (newest, step_ms, peaks, is_invalid) in [
        (997, STEP_MS, 0, false),
        (998, STEP_MS, 1, false),
        (1_002, STEP_MS, 1, false),
        (1_003, STEP_MS, 0, true),
        (999, 2 * STEP_MS, 0, true),
    ] {
        let mut fixture = Fixture::new(Learning::On);
        fixture.evaluator.is_proven = true;
        let fact = LoadFact { newest, step_ms, ..fixture.fact(wave) };
        let summaries = [NodeLoadSummary { node: MemberId(1), name: "n1", fact: &fact }];
        let notes = fixture.evaluator.observe(fixture.now(), &summaries, None);
        assert_eq!(matches!(notes[..], [(EvaluatorNote::InvalidSummary, _)]), is_invalid, "{newest}");
        assert_eq!(fixture.evaluator.peaks(fixture.now()).unwrap().len(), peaks, "{newest}");
    }
}

#[test]
fn newer_model_waits_until_the_one_on_trial_has_twelve_rounds() {
    let [first, second] = [1, 2].map(|version| model_fact(version, vec![0.0; WEIGHTS]));
    let mut fixture = Fixture::new(Learning::Shadow);
    fixture.run(1, Some(&first), wave);
    // A round is complete after the horizon of 12 steps and a grace period of 2.
    for (steps, expected) in [(14, (1, 0)), (12, (1, 12)), (1, (2, 0))] {
        fixture.run(steps, Some(&second), wave);
        let fact = fixture.evaluator.fact();
        assert_eq!((fact.version, fact.rounds), expected);
    }
}

#[test]
fn winning_model_replaces_the_active_one_only_with_a_lower_loss() {
    // Both have an exact P50, so the narrower P95 has the lower loss. The active model's bias is -4.
    for (p95_bias, active) in [(-3.0, 1), (-4.0, 1), (-5.0, 2)] {
        let mut fixture = Fixture::new(Learning::On);
        fixture.evaluator.expect_model(1, Entrance::Order);
        fixture.run(1, Some(&model_fact(1, repeating_weights())), wave);
        let mut weights = repeating_weights();
        weights[INPUTS * OUTPUTS + HORIZON..][..HORIZON].fill(p95_bias);
        fixture.run(27, Some(&model_fact(2, weights)), wave);
        assert_eq!(fixture.evaluator.fact().version, active, "{p95_bias}");
    }
}

#[test]
fn fact_for_a_constant_load_has_full_coverage_and_the_weights_and_losses_of_the_baselines() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(14, None, |_| 250);
    let fact = fixture.evaluator.fact();
    assert_eq!((fact.rounds, fact.coverage), (1, 1_000));
    // Three baselines are exact for CPU and five for memory: (1/3 + 1/5) / 2.
    assert!(fact.reason.ends_with("1 so far; weights: last 27 %, ewma 27 %, median 27 %"), "{fact:?}");
    // The mean is 0.2 too high for one of two resources: 0.2 × (0.5 + 0.05) / 2 / 2.
    assert_eq!(fact.losses[..2], [("last".into(), 0), ("mean".into(), 27_500)]);
}

#[test]
fn model_in_shadow_is_reported_as_on_trial_until_it_has_enough_rounds() {
    let mut fixture = Fixture::new(Learning::Shadow);
    fixture.run(20, Some(&model_fact(1, vec![0.0; WEIGHTS])), wave);
    let reason = fixture.evaluator.fact().reason;
    assert!(reason.starts_with("model 1 is on trial; no forecast counts in shadow"), "{reason}");
}

#[test]
fn rolled_back_model_earns_no_rounds_from_earlier_forecasts() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.evaluator.expect_model(1, Entrance::Order);
    fixture.run(14, Some(&model_fact(1, repeating_weights())), wave);
    fixture.evaluator.roll_back(fixture.now(), "a test", &mut Vec::new());
    fixture.run(14, None, wave);
    assert_eq!((fixture.state(), fixture.evaluator.fact().rounds), (GateState::Shadow, 0));
}

#[test]
fn baselines_that_miss_the_load_in_their_first_day_are_reported_as_not_yet_proven() {
    let mut fixture = Fixture::new(Learning::On);
    let start = fixture.step;
    fixture.run(30, None, |step| u16::try_from(step.saturating_sub(start).pow(2)).unwrap());
    let fact = fixture.evaluator.fact();
    assert!(fact.coverage < 700 && fact.reason.contains("the baselines count after"), "{fact:?}");
}

proptest! {
    #[test]
    fn evaluator_stays_bounded_and_finite_on_any_summaries(
        facts in proptest::collection::vec((0_u64..200, 0_u64..3, 0_u16..1_200, any::<bool>()), 1..120),
    ) {
        let mut fixture = Fixture::new(Learning::On);
        let model = model_fact(1, repeating_weights());
        // Each summary is dated from 100 steps behind to 100 ahead, may exceed the full load, and has a
        // window that is too short unless `whole` is set.
        for (ahead, node, load, whole) in facts {
            let mut fact = fixture.fact(|step| (wave(step) + load) % 1_100);
            fact.newest = fact.newest.wrapping_add(ahead).wrapping_sub(100);
            if !whole {
                fact.memory.window.pop();
            }
            fixture.step += 1;
            let seen = [NodeLoadSummary { node: MemberId(node.into()), name: "n", fact: &fact }];
            fixture.evaluator.observe(fixture.now(), &seen, Some(&model));
            let mut gates = fixture.evaluator.nodes.values().filter_map(|node| node.gates.as_ref());
            prop_assert!(gates.all(|gates| gates.pending.len() <= HORIZON));
            prop_assert!(fixture.evaluator.fact().check().is_ok());
            for peak in fixture.evaluator.peaks(fixture.now()).into_iter().flatten() {
                prop_assert!(peak.1.cpu.is_finite() && peak.1.memory.is_finite());
            }
        }
    }
}

#[test]
fn ordered_model_is_active_at_once_whatever_its_version_and_is_rolled_back_if_it_fails() {
    let mut fixture = Fixture::new(Learning::On);
    fixture.run(40, Some(&model_fact(9, repeating_weights())), wave);
    assert!(fixture.evaluator.label().contains("load-forecast/9, active"));
    let mut too_high = vec![0.0; WEIGHTS];
    too_high[INPUTS * OUTPUTS..][..HORIZON].fill(50.0);
    let poor = model_fact(4, too_high);
    fixture.evaluator.expect_model(4, Entrance::Order);
    fixture.run(1, Some(&poor), wave);
    assert!(fixture.evaluator.label().contains("load-forecast/4, active"));
    fixture.run(20, Some(&poor), wave);
    assert_eq!(fixture.state(), GateState::Active, "its first rounds do not condemn it");
    fixture.run(20, Some(&poor), wave);
    assert!(fixture.notes.last().unwrap().starts_with("model 4 is rolled back"), "{:?}", fixture.notes);

    let mut shadow = Fixture::new(Learning::Shadow);
    shadow.evaluator.expect_model(4, Entrance::Order);
    shadow.run(1, Some(&poor), wave);
    assert_eq!(shadow.state(), GateState::Shadow);
}
