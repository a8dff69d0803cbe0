//! `forecast`: runs the gate of a lead on real loads, against the best simple forecast of each series.
//!
//! As on a hub, one model is trained on all series of a set together, here on their first halves. The gate sees
//! each series step by step, and its second half judges. The reference is the baseline that was best on the
//! first half. Errors are mean absolute errors of the forecast median (P50) over twelve steps ahead.
//!

pub(crate) mod data;
pub(crate) mod replay;
mod ridge;

use std::path::PathBuf;

use codeco_learning::dataset::EXAMPLES_MAX;
use codeco_learning::forecaster::Forecaster;
use codeco_training::{Training, TrainingConfig};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples, median};
use crate::testbed::Error;
use data::{Kind, Set};
use replay::{Case, Replay, Score, example, first_half};

const REFERENCE: &str = "best simple forecast";
/// Coverage that the P95 should have, in per cent.
const COVERAGE: f64 = 95.0;

/// Options of `forecast`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder with traces `NAME-cpu.csv` (`minute`, then a column for each service, in steps of five minutes).
    /// They may also be in `usage` or `learning/usage` below it. A folder `series` of files `timestamp,value` is
    /// measured too, without bars.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Use only this many series of each set.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    series: Option<u16>,
    /// Training steps.
    #[arg(long, default_value_t = TrainingConfig::default().steps)]
    steps: u32,
    /// Examples per training step.
    #[arg(long, default_value_t = TrainingConfig::default().batch)]
    batch: usize,
    /// Initial learning rate.
    #[arg(long, default_value_t = TrainingConfig::default().rate)]
    rate: f32,
    /// Weight decay.
    #[arg(long, default_value_t = TrainingConfig::default().decay)]
    decay: f32,
}

/// The scores of one case on each series of a set.
struct Results {
    kind: Kind,
    case: Case,
    scores: Vec<Score>,
}

impl Results {
    fn errors(&self) -> Vec<f64> {
        self.scores.iter().map(|score| score.error).collect()
    }

    fn coverages(&self) -> Vec<f64> {
        self.scores.iter().filter_map(|score| score.coverage).collect()
    }
}

fn largest(values: impl IntoIterator<Item = f64>) -> f64 {
    values.into_iter().fold(f64::NEG_INFINITY, f64::max)
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let mut sets = data::read_sets(data_folder(options.data.as_deref())?, seed)?;
    for set in &mut sets {
        set.series.truncate(options.series.map_or(usize::MAX, usize::from));
    }
    let Options { steps, batch, rate, decay, .. } = *options;
    let config = TrainingConfig { seed, steps, batch, rate, decay };
    let setting = format!("{steps} training steps");
    let count: usize = sets.iter().map(|set| set.series.len()).sum();
    let mut report = Report::new("forecast", seed, count as u64, &setting, bars);
    let mut all = Vec::new();
    for set in &sets {
        let model = train(set, config.clone())?;
        for results in measure(set, Some(&model)) {
            add_rows(&mut report, &set.name, &results);
            all.push(results);
        }
    }
    add_bars(&mut report, &all);
    Ok(report)
}

/// Trains as a hub does: on at most as many examples as it keeps, of which the newest fifth validates.
fn train(set: &Set, config: TrainingConfig) -> Result<Forecaster, Error> {
    let total: usize = set.series.iter().map(|values| first_half(values).len()).sum();
    // An odd stride meets all times of the day.
    let stride = total.div_ceil(EXAMPLES_MAX) | 1;
    let mut older = Vec::new();
    let mut newest = Vec::new();
    for values in &set.series {
        let mut examples: Vec<_> = first_half(values).step_by(stride).map(|at| example(values, at)).collect();
        newest.extend(examples.split_off(examples.len() * 4 / 5));
        older.extend(examples);
    }
    let mut training = Training::new(config, &older, newest.into());
    // `run` trains up to 100 steps and returns true when training is finished.
    while !training.run(100) {}
    Ok(training.finish().ok_or("training produced no usable weights")?)
}

fn measure(set: &Set, model: Option<&Forecaster>) -> Vec<Results> {
    let cases = Case::ALL.into_iter().filter(|case| model.is_some() || !case.needs_model());
    let mut all: Vec<_> = cases.map(|case| Results { kind: set.kind, case, scores: Vec::new() }).collect();
    for values in &set.series {
        let replay = Replay::new(values, model);
        all.iter_mut().for_each(|results| results.scores.push(replay.score(results.case)));
    }
    all
}

fn add_rows(report: &mut Report, set: &str, results: &Results) {
    let row = |metric, unit, values| Samples {
        case: format!("{set}, {}", results.case.name()),
        metric,
        unit,
        values,
    };
    report.against(&row("error, median", "ratio", results.errors()), REFERENCE, 1.0);
    report.against(&row("error, worst", "ratio", vec![largest(results.errors())]), REFERENCE, 1.0);
    let coverages = results.coverages();
    if let Some(lowest) = coverages.iter().copied().reduce(f64::min) {
        report.add(&row("P95 covers, lowest", "%", vec![lowest]));
        report.add(&row("P95 covers, highest", "%", vec![largest(coverages)]));
    }
}

/// Adds the rows that have bars. Each is the worst over all traces, so the bars also fit other data.
fn add_bars(report: &mut Report, all: &[Results]) {
    for (name, cases) in [
        ("gate", &[Case::Gate][..]),
        ("gate without a model", &[Case::GateWithoutModel]),
        ("gate with a spoiled model", &[Case::ModelTooHigh, Case::ModelHalved]),
    ] {
        let chosen =
            || all.iter().filter(|results| results.kind == Kind::Trace && cases.contains(&results.case));
        if chosen().next().is_none() {
            continue;
        }
        let row = |metric, unit, value| Samples {
            case: format!("all traces, {name}"),
            metric,
            unit,
            values: vec![value],
        };
        let highest_median = largest(chosen().map(|results| median(&results.errors())));
        report.against(&row("error, highest median", "ratio", highest_median), REFERENCE, 1.0);
        report.against(
            &row("error, worst", "ratio", largest(chosen().flat_map(Results::errors))),
            REFERENCE,
            1.0,
        );
        let off = largest(chosen().flat_map(Results::coverages).map(|coverage| (coverage - COVERAGE).abs()));
        report.against(&row("coverage off 95 %, worst", "points", off), "allowed: 2.5 points", 2.5);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bar_has_its_row_and_one_bad_series_fails_the_check() {
        let passes = |spoiled_error| {
            let results = Case::ALL.map(|case| {
                let last = if case == Case::ModelHalved { spoiled_error } else { 1.0 };
                let scores = [0.9, 0.9, last].map(|error| Score { error, coverage: Some(94.0) }).to_vec();
                Results { kind: Kind::Trace, case, scores }
            });
            let mut report = Report::new("forecast", 1, 1, "", Bars::built_in().unwrap());
            add_bars(&mut report, &results);
            report.misses().is_empty()
        };
        assert_eq!([1.06, 1.08].map(passes), [true, false]);
    }
}
