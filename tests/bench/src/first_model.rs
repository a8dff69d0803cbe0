//! `first-model`: trains the load forecaster that ships with the program, and measures it on the traces, which it
//! has not seen. It learns only from the folder `series`, whose licence allows that.

use std::path::PathBuf;

use codeco_learning::dataset::{mean_baseline_losses, mean_loss};
use codeco_learning::evaluator::losses;
use codeco_learning::{HORIZON, LOAD_STEP_MS_DEFAULT, WINDOW};
use codeco_protocol::gossip::ModelFact;
use codeco_protocol::wire;
use codeco_training::{Training, TrainingConfig};

use crate::bars::Bars;
use crate::forecast::data::{Kind, read_sets};
use crate::forecast::replay::example;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};
use crate::testbed::Error;

const STEPS: u32 = 2_000;
/// The first day of a series has no yesterday, so the losses of the baselines would be incomplete.
const JUDGED_FROM: usize = 288;

/// Options of `first-model`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder with a folder `series` of files `timestamp,value`, and with traces as for `forecast`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Write the model to this file. The program has `cores/learning/models/load-forecast.bin`.
    #[arg(long, value_name = "FILE")]
    write: Option<PathBuf>,
}

/// Runs the training.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let sets = read_sets(data_folder(options.data.as_deref())?, seed)?;
    let series = &sets.iter().find(|set| set.kind == Kind::Series).ok_or("found no folder `series`")?.series;
    let examples = |values: &[f32], from: usize| -> Vec<_> {
        (from..=values.len() - HORIZON).map(|at| example(values, at)).collect()
    };
    let mut train = Vec::new();
    let mut validation = Vec::new();
    for values in series {
        let mut all = examples(values, WINDOW);
        validation.extend(all.split_off(all.len() * 4 / 5));
        train.extend(all);
    }
    let config = TrainingConfig { seed, steps: STEPS, ..TrainingConfig::default() };
    let mut training = Training::new(config, &train, validation.as_slice().into());
    training.run(STEPS);
    let model = training.finish().ok_or("training produced no usable weights")?;
    if let Some(path) = &options.write {
        let (artefact, checksum) = model.encode()?;
        let fact = ModelFact {
            version: 1,
            artefact,
            checksum,
            windows: u32::try_from(train.len())?,
            nodes: u32::try_from(series.len())?,
            step_ms: LOAD_STEP_MS_DEFAULT,
            losses: losses(Some(mean_loss(&model, &validation)), &mean_baseline_losses(&validation)),
            ..ModelFact::NONE
        };
        std::fs::write(path, wire::encode(&fact)?).map_err(|error| format!("{}: {error}", path.display()))?;
    }
    let mut report = Report::new("first-model", seed, train.len() as u64, &format!("{STEPS} steps"), bars);
    for set in sets.iter().filter(|set| set.kind == Kind::Trace) {
        let ratio = |values: &Vec<f32>| {
            let examples = examples(values, JUDGED_FROM);
            let best = mean_baseline_losses(&examples).into_iter().flatten().fold(f64::INFINITY, f64::min);
            mean_loss(&model, &examples) / best
        };
        let values = set.series.iter().map(ratio).collect();
        let row = Samples { case: set.name.clone(), metric: "loss", unit: "ratio", values };
        report.against(&row, "best baseline of each node", 1.0);
    }
    Ok(report)
}
