//! Tests of the hub's learner.
#![allow(clippy::unwrap_used)]

use codeco_hub::learner::{Dataset, EXAMPLES_MAX, Learner, LearnerConfig, Training, TrainingConfig};
use codeco_learning::forecaster::Forecaster;
use codeco_protocol::gossip::{HORIZON, LoadFact, LoadSeries, ModelFact, WINDOW};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;

const STEP_MS: u32 = 1_000;

/// Returns a load in thousandths: a sine wave with a period of sixteen steps, shifted for each node, plus
/// noise.
fn load(node: u64, step: u64) -> u16 {
    let phase = ((step + 5 * node) % 16) as f64 / 16.0;
    // The top six bits of a hash: 0 to 63.
    let noise = (step.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ node.wrapping_mul(0xD6E8_FEB8_6659_FD93)) >> 58;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let wave = (450.0 + 300.0 * (phase * std::f64::consts::TAU).sin()) as u16;
    wave + u16::try_from(noise).unwrap()
}

/// Returns a node's load summary, whose window ends at step `newest`.
fn fact(node: u64, newest: u64) -> LoadFact {
    let window = (newest + 1 - WINDOW as u64..=newest).map(|step| load(node, step)).collect();
    let series = LoadSeries { window, season: vec![], mean: 480, median: 480 };
    LoadFact { step_ms: STEP_MS, newest, cpu: series.clone(), memory: series }
}

fn learner(seed: u64) -> Learner {
    let training = TrainingConfig { seed, steps: 240, batch: 32, ..TrainingConfig::default() };
    Learner::new(LearnerConfig { step_ms: STEP_MS, training }, None)
}

/// Feeds load from step `from` on, until the learner publishes a model.
fn train_until_published(learner: &mut Learner, from: u64, versions_seen: u64) -> ModelFact {
    for newest in from..from + 400 {
        for node in 0..3 {
            learner.dataset().add_summary(MemberId(node.into()), &fact(node, newest));
        }
        for _ in 0..40 {
            if let Some(fact) = learner.work(WallTime(newest), versions_seen) {
                return fact;
            }
        }
    }
    panic!("nothing was published: {}", learner.status().activity);
}

#[test]
fn learner_beats_the_baselines_on_periodic_load_and_is_deterministic() {
    let mut first = learner(7);
    // Feed load from step 1,000 on; the highest model version seen so far is 4.
    let fact = train_until_published(&mut first, 1_000, 4);
    assert_eq!(fact.version, 5, "one above the highest version seen");
    let loss = |name: &str| fact.losses.iter().find(|(n, _)| n == name).map(|(_, loss)| *loss);
    let model_loss = loss("model").unwrap();
    for baseline in ["last", "mean", "ewma"] {
        assert!(model_loss * 2 < loss(baseline).unwrap(), "{:?}", fact.losses);
    }
    assert_eq!(loss("seasonal"), None, "no season is known");
    assert!(Forecaster::decode(&fact).is_ok());
    // The same seed gives the same weights, and another seed different ones.
    assert_eq!(train_until_published(&mut learner(7), 1_000, 4).checksum, fact.checksum);
    assert_ne!(train_until_published(&mut learner(8), 1_000, 4).checksum, fact.checksum);
}

#[test]
fn dataset_ignores_repeated_and_invalid_summaries_and_stays_bounded() {
    let mut dataset = Dataset::new(STEP_MS);
    for newest in 1_000..1_030 {
        // Node 1 sends each summary twice, node 2 has the wrong step length, and node 3 reports more than
        // full load (1,000).
        dataset.add_summary(MemberId(1), &fact(1, newest));
        dataset.add_summary(MemberId(1), &fact(1, newest));
        dataset.add_summary(MemberId(2), &LoadFact { step_ms: 7, ..fact(2, newest) });
        let mut out_of_range = fact(3, newest);
        out_of_range.cpu.window[0] = 1_001;
        dataset.add_summary(MemberId(3), &out_of_range);
    }
    // Only node 1 counts. Each of its windows but the last `HORIZON` gives two examples: CPU and memory.
    assert_eq!((dataset.len(), dataset.nodes()), (2 * (30 - HORIZON), 1));
    // A gap longer than the window produces no examples.
    let before = dataset.len();
    dataset.add_summary(MemberId(1), &fact(1, 1_100));
    assert_eq!(dataset.len(), before);
    for newest in 2_000..2_000 + EXAMPLES_MAX as u64 {
        dataset.add_summary(MemberId(1), &fact(1, newest));
    }
    assert_eq!(dataset.len(), EXAMPLES_MAX);
}

#[test]
fn training_does_not_grow_in_memory() {
    let resident = || {
        let status = std::fs::read_to_string("/proc/self/statm").unwrap();
        // The second field counts resident pages of 4,096 bytes.
        status.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4_096
    };
    let mut dataset = Dataset::new(STEP_MS);
    for newest in 1_000..1_200 {
        dataset.add_summary(MemberId(1), &fact(1, newest));
    }
    let (train, validation) = dataset.split(5);
    let config = TrainingConfig { steps: 2_000, batch: 16, ..TrainingConfig::default() };
    let mut training = Training::new(config, &train, validation.into());
    // Warm up before measuring.
    training.run(300);
    let before = resident();
    training.run(1_000);
    let grown = resident().saturating_sub(before);
    println!("resident memory after 1,000 further steps: {} KiB more", grown / 1_024);
    assert!(grown < 8 << 20, "{grown} bytes more");
}
