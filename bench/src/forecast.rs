//! `forecast`: compares our load forecasts with the best simple model, on real series.
//!
//! The series have five-minute steps and come from the Numenta Anomaly Benchmark, read from the folder in
//! `CODECO_DATA` (not in this repository). Each is scaled by the largest value of its training part. The
//! first 60 % are for training, the next 20 % for validation and calibration, and the last 20 % for testing.
//!
//! As on a hub, one model is trained on all series together. Its forecasts pass through the same gate that
//! leads use: the gate opens when the model has proved more accurate than the simple models. While it is
//! closed, the best simple model forecasts instead, chosen per series on the validation part from last value,
//! mean, EWMA, seasonal and ridge autoregression. Errors are mean absolute errors (MAE) of the forecast
//! median (P50) over twelve steps ahead.

mod ridge;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_hub::learner::{CAN_TRAIN, Example, Training, TrainingConfig};
use codeco_learning::baseline::{BASELINES, baselines};
use codeco_learning::forecaster::Forecaster;
use codeco_learning::gate::{GateDecision, Round, TrackRecord};
use codeco_learning::history::SEASON;
use codeco_learning::input::ForecastInput;
use codeco_learning::loss::{loss, quantile};
use codeco_learning::{HORIZON, WINDOW};
use codeco_protocol::text;

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};
use ridge::Ridge;

type Error = Box<dyn std::error::Error>;

/// Ends of the training part and the validation part, as fractions of a series.
const TRAINING_END: f64 = 0.6;
const VALIDATION_END: f64 = 0.8;
/// Number of steps after which a series is expected to repeat.
#[allow(clippy::cast_possible_truncation)]
const SEASON_STEPS: usize = SEASON as usize;

/// Options of `forecast`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of public data, with a folder `series` of CSV files `timestamp,value`.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Training steps.
    #[arg(long, default_value_t = 2_000)]
    steps: u32,
    /// Examples per training step.
    #[arg(long, default_value_t = 64)]
    batch: usize,
    /// Initial learning rate.
    #[arg(long, default_value_t = 0.005)]
    rate: f32,
    /// Weight decay.
    #[arg(long, default_value_t = 0.02)]
    decay: f32,
}

/// The examples of one CSV file, split into its three parts.
struct Series {
    name: String,
    train: Vec<Example>,
    validation: Vec<Example>,
    test: Vec<Example>,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    if !CAN_TRAIN {
        return Err("this benchmark trains a model: build it with its default features".into());
    }
    let series = read_all(data_folder(options.data.as_deref())?)?;
    let train: Vec<Example> =
        series.iter().flat_map(|each_series| each_series.train.iter().copied()).collect();
    let validation: Arc<[Example]> =
        series.iter().flat_map(|each_series| each_series.validation.iter().copied()).collect();
    let (steps, batch, rate, decay) = (options.steps, options.batch, options.rate, options.decay);
    let mut training = Training::new(TrainingConfig { seed, steps, batch, rate, decay }, &train, validation);
    // `run` trains up to 100 steps and returns true when training is finished.
    while !training.run(100) {}
    let model = training.finish().ok_or("training produced no usable weights")?;

    let setting = format!("one model of {} windows, {steps} steps", train.len());
    let mut report = Report::new("forecast", seed, train.len() as u64, &setting, bars);
    let (mut gated_ratios, mut ungated_ratios, mut coverage_errors, mut coverages) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for each_series in &series {
        let scores = evaluate(each_series, &model);
        report.compare(&scores.ours, &scores.simple);
        gated_ratios.push(scores.ours.values[0] / scores.simple.values[0]);
        ungated_ratios.push(scores.ungated / scores.simple.values[0]);
        coverage_errors.push((scores.coverage - 0.95).abs());
        coverages.push(scores.coverage);
        report.add(&Samples {
            case: format!("{}, without gate", each_series.name),
            metric: "MAE",
            unit: "‰",
            values: vec![scores.ungated],
        });
    }
    let summary_row =
        |metric, unit, values: Vec<f64>| Samples { case: "all series".into(), metric, unit, values };
    let worst = |values: &[f64]| vec![values.iter().copied().fold(f64::NEG_INFINITY, f64::max)];
    let simple = "best simple model";
    report.against(&summary_row("MAE with gate, median", "ratio", gated_ratios.clone()), simple, 1.0);
    report.against(&summary_row("MAE with gate, worst", "ratio", worst(&gated_ratios)), simple, 1.0);
    report.against(&summary_row("MAE without gate, median", "ratio", ungated_ratios.clone()), simple, 1.0);
    report.against(&summary_row("MAE without gate, worst", "ratio", worst(&ungated_ratios)), simple, 1.0);
    report.add(&summary_row("coverage of the P95", "share", coverages));
    report.against(
        &summary_row("coverage off 95 %, median", "share", coverage_errors.clone()),
        "allowed: 2 %",
        0.02,
    );
    report.against(
        &summary_row("coverage off 95 %, worst", "share", worst(&coverage_errors)),
        "allowed: 2 %",
        0.02,
    );
    Ok(report)
}

/// Errors on the test part of one series, in thousandths.
struct SeriesScores {
    // Our model behind the gate.
    ours: Samples,
    simple: Samples,
    // Our model without the gate.
    ungated: f64,
    // Fraction of the actual values that did not exceed the forecast P95.
    coverage: f64,
}

/// Picks the best simple model on the validation part, and scores it and our model on the test part.
fn evaluate(series: &Series, model: &Forecaster) -> SeriesScores {
    let ridge = Ridge::fit_best(&series.train, &series.validation);
    // Forecasts with the simple model of that name. Ridge is the only one that is not in `BASELINES`.
    let simple = |name: &'static str, past: &ForecastInput| match BASELINES
        .iter()
        .position(|baseline| *baseline == name)
    {
        Some(index) => baselines(past)[index].map(|forecast| forecast.p50),
        None => Some(ridge.forecast(past)),
    };
    let ours = |past: &ForecastInput| model.forecast(past).map(|forecast| forecast.p50);
    let names = BASELINES.iter().copied().chain(["ridge"]);
    let picked = names
        .map(|name| (name, error(&series.validation, |past| simple(name, past))))
        .min_by(|a, b| a.1.total_cmp(&b.1));
    let name = picked.map_or("last", |(name, _)| name);
    let ungated = error(&series.test, ours);
    let simple_error = error(&series.test, |past| simple(name, past));
    let (open_share, gated) = through_gate(series, model, |past| simple(name, past));
    let (mut covered, mut total) = (0.0, 0.0);
    for example in &series.test {
        for (p95, actual) in
            model.forecast(&example.past).iter().flat_map(|f| f.p95.iter().zip(&example.actual))
        {
            covered += f64::from(u8::from(actual <= p95));
            total += 1.0;
        }
    }
    let figure = |case: String, value| Samples { case, metric: "MAE", unit: "‰", values: vec![value] };
    SeriesScores {
        ours: figure(format!("{}, gate open {:.0} %", series.name, 100.0 * open_share), gated),
        simple: figure(name.to_owned(), simple_error),
        ungated,
        coverage: covered / f64::max(total, 1.0),
    }
}

/// Replays the series step by step as a lead does. The gate scores each forecast after twelve steps, and the
/// model's forecast is used only while the gate is open. Returns the fraction of steps with an open gate, and
/// the error in thousandths.
fn through_gate(
    series: &Series,
    model: &Forecaster,
    simple: impl Fn(&ForecastInput) -> Option<[f32; HORIZON]>,
) -> (f64, f64) {
    let steps: Vec<&Example> = series.validation.iter().chain(&series.test).collect();
    let (mut record, mut is_open, mut open_steps, mut error_sum) = (TrackRecord::default(), false, 0.0, 0.0);
    for (index, example) in steps.iter().enumerate() {
        // Score the earlier forecast whose actual values are all known by now.
        if let Some(due) = index.checked_sub(HORIZON + 1).map(|due| steps[due]) {
            record.push(score_round(model, due));
            match record.evaluate(is_open) {
                GateDecision::Wins(_) => is_open = true,
                GateDecision::Loses(_) if is_open => {
                    is_open = false;
                    record.clear();
                }
                GateDecision::Loses(_) | GateDecision::Inconclusive(_) => {}
            }
        }
        // The validation part only warms up the gate; errors are counted on the test part.
        if index < series.validation.len() {
            continue;
        }
        let ours = if is_open { model.forecast(&example.past).map(|forecast| forecast.p50) } else { None };
        open_steps += f64::from(u8::from(is_open));
        let p50 = ours.or_else(|| simple(&example.past)).unwrap_or([f32::INFINITY; HORIZON]);
        let errors =
            p50.iter().zip(&example.actual).map(|(p50, actual)| f64::from((p50.max(0.0) - actual).abs()));
        #[allow(clippy::cast_precision_loss)]
        let horizon = HORIZON as f64;
        error_sum += errors.sum::<f64>() / horizon;
    }
    #[allow(clippy::cast_precision_loss)]
    let count = series.test.len().max(1) as f64;
    (open_steps / count, 1_000.0 * error_sum / count)
}

/// Scores the model and the baselines on one example whose actual values are known, as input for the gate.
fn score_round(model: &Forecaster, due: &Example) -> Round {
    // `loss` returns the loss, and the number of values that the P95 covered.
    let ours = model.forecast(&due.past).map_or((f64::NAN, 0), |forecast| loss(&forecast, &due.actual));
    Round {
        model: ours.0,
        baselines: baselines(&due.past).map(|forecast| forecast.map(|f| loss(&f, &due.actual).0)),
        covered: ours.1,
        values: u32::try_from(HORIZON).unwrap_or(u32::MAX),
        forecasts: 1,
    }
}

/// Mean absolute error in thousandths; infinite where there is no forecast.
fn error(examples: &[Example], forecast: impl Fn(&ForecastInput) -> Option<[f32; HORIZON]>) -> f64 {
    let (mut sum, mut count) = (0.0, 0.0);
    for example in examples {
        let Some(p50) = forecast(&example.past) else { return f64::INFINITY };
        for (p50, actual) in p50.iter().zip(&example.actual) {
            sum += f64::from((p50.max(0.0) - actual).abs());
            count += 1.0;
        }
    }
    1_000.0 * sum / f64::max(count, 1.0)
}

const SERIES_BYTES_MAX: usize = 256 << 20;

/// Reads all CSV files in the folder `series`, in order of their names.
fn read_all(data: &Path) -> Result<Vec<Series>, Error> {
    let folder = data.join("series");
    let folder_error = |e: std::io::Error| {
        format!(
            "{}: {e}; set CODECO_DATA to the folder of public data that has a folder `series`",
            folder.display()
        )
    };
    let mut paths: Vec<PathBuf> = std::fs::read_dir(&folder)
        .map_err(folder_error)?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "csv"))
        .collect();
    paths.sort();
    if paths.is_empty() {
        return Err(
            format!("{}: found no CSV file, expected series `timestamp,value`", folder.display()).into()
        );
    }
    paths.iter().map(|path| read(path)).collect()
}

/// Reads one series, scales it, and splits it into the examples of its three parts.
fn read(path: &Path) -> Result<Series, Error> {
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let text = text::read_file(path, SERIES_BYTES_MAX).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut values = values_of(&text).map_err(|why| format!("{}:{why}", path.display()))?;
    #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let index_at = |share: f64| (values.len() as f64 * share) as usize;
    let (train_end, validation_end) = (index_at(TRAINING_END), index_at(VALIDATION_END));
    let largest = values[..train_end].iter().copied().fold(f32::MIN_POSITIVE, f32::max);
    values.iter_mut().for_each(|value| *value /= largest);
    // Targets lie wholly within their part, so that no example leaks values of the next part.
    let examples = |from: usize, to: usize| -> Vec<Example> {
        (from.max(WINDOW)..to.saturating_sub(HORIZON)).map(|at| example(&values, at)).collect()
    };
    let (train, validation) = (examples(0, train_end), examples(train_end, validation_end));
    Ok(Series { name, train, validation, test: examples(validation_end, values.len()) })
}

/// Parses the column named `value`, or the second of two columns. Lines above the header are skipped as
/// titles.
#[allow(clippy::cast_possible_truncation)]
fn values_of(table: &str) -> Result<Vec<f32>, String> {
    // The non-empty rows, each with its line number.
    let rows = (1..)
        .zip(table.lines().map(text::cells))
        .filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty()));
    let rows: Vec<(usize, Vec<&str>)> = rows.collect();
    // Both closures return the index of the header row and of the value column.
    let named_column = |(row_index, (_, cells)): (usize, &(usize, Vec<&str>))| {
        Some((row_index, cells.iter().position(|cell| cell.eq_ignore_ascii_case("value"))?))
    };
    let second_of_two = || rows.first().filter(|(_, cells)| cells.len() == 2).map(|_| (0, 1));
    let (header, column) = rows
        .iter()
        .enumerate()
        .find_map(named_column)
        .or_else(second_of_two)
        .ok_or("1: expected a column called value")?;
    let width = rows[header].1.len();
    let value = |(line, cells): &(usize, Vec<&str>)| {
        let value = cells.get(column).filter(|_| cells.len() == width).and_then(|cell| text::decimal(cell));
        value
            .map(|value| value as f32)
            .ok_or_else(|| format!("{line}: found {cells:?}, expected {width} cells with a number as value"))
    };
    rows[header + 1..].iter().map(value).collect()
}

/// Builds the example whose first forecast step is `at`.
fn example(values: &[f32], at: usize) -> Example {
    let history = &values[at.saturating_sub(SEASON_STEPS)..at];
    #[allow(clippy::cast_precision_loss)]
    let mean = history.iter().sum::<f32>() / history.len() as f32;
    let horizon_from = |from: usize| std::array::from_fn(|step| values[from + step]);
    Example {
        past: ForecastInput {
            window: std::array::from_fn(|step| values[at - WINDOW + step]),
            season: at.checked_sub(SEASON_STEPS).map(horizon_from),
            mean,
            median: quantile(history, 0.5),
        },
        actual: horizon_from(at),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_data_error_names_the_folder_and_variable() {
        let folder = tempfile::tempdir().unwrap();
        let Err(error) = read_all(folder.path()) else { panic!("there are no series") };
        let message = error.to_string();
        assert!(message.contains("series") && message.contains("CODECO_DATA"), "{message}");
    }

    #[test]
    fn targets_do_not_cross_into_the_next_part() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("s.csv");
        let lines: String = (0..1_000).map(|i| format!("2014-01-01 00:00:00,{i}\n")).collect();
        std::fs::write(&path, format!("timestamp,value\n{lines}")).unwrap();
        let series = read(&path).unwrap();
        // Values are scaled by 599, the largest of the training part; multiplying restores the step number.
        let last = |part: &[Example]| part.last().unwrap().actual[HORIZON - 1] * 599.0;
        assert!((last(&series.train) - 598.0).abs() < 0.01, "{}", last(&series.train));
        assert!((last(&series.validation) - 798.0).abs() < 0.01);
        assert!((series.test[0].past.window[WINDOW - 1] * 599.0 - 799.0).abs() < 0.01);
        std::fs::write(&path, "timestamp,value\n2014,much\n").unwrap();
        assert!(read(&path).err().unwrap().to_string().contains("s.csv:2"));
    }

    #[test]
    fn spreadsheet_dialects_parse_alike_and_errors_name_the_line() {
        for table in ["t,v\n1,51.5\n", "Load\n\ntime;Value\r\n1;51,5\r\n;\r\n", "t,value,workday\n1,51.5,1\n"]
        {
            assert_eq!(values_of(table), Ok(vec![51.5]), "{table}");
        }
        // The comma splits `51,5` into two cells, so line 2 has one too many.
        assert!(values_of("t,value\n1,51,5\n").is_err_and(|why| why.starts_with("2: found")));
        // Three columns, none of which is named `value`.
        assert!(values_of("t,a,b\n1,2,3\n").is_err());
    }
}
