//! `carbon-forecast`: the forecast of the carbon intensity on real hourly values, against yesterday's values.
//!
//! Each hour a job of one hour is due, and may wait. As at a home, it is judged anew with each value. The
//! forecast and the rule for waiting are the product's own. Given only the last two days, that forecast repeats
//! yesterday.

use std::path::{Path, PathBuf};

use codeco_actors::mdm::energy::{Intensity, TableOptions, read_table};
use codeco_placement::ranking::carbon::cleaner_start;
use codeco_protocol::carbon::CarbonForecast;
use codeco_protocol::text;
use codeco_protocol::units::{Micros, WallTime};

use crate::bars::Bars;
use crate::public_data::{data_folder, files};
use crate::report::{Report, Samples};
use crate::testbed::Error;

const HOUR_MS: u64 = 3_600_000;
/// Hours of history of a lead, and of a forecast that can only repeat yesterday.
const WEEK_HOURS: usize = 8 * 24;
const YESTERDAY_HOURS: usize = 2 * 24;
const YESTERDAY: &str = "yesterday's values";
const FILE_BYTES_MAX: usize = 64 << 20;

/// Options of `carbon-forecast`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder with a table of hourly intensities for each zone, `carbon/ZONE.csv` or `learning/carbon/ZONE.csv`,
    /// as for an agent's --carbon-file.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Hours for which a job may wait.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=24))]
    wait_hours: u8,
}

/// The result of one way to forecast, as means over all jobs.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
struct Outcome {
    /// Absolute error over the hours for which a job may wait, in g/kWh.
    error: f64,
    /// Intensity at the start of a job, in g/kWh.
    intensity: f64,
    /// The same if each job started at the cleanest hour of its first forecast, however small the saving.
    intensity_without_margin: f64,
    /// Per cent of the jobs that start at a dirtier hour than they were due in.
    harmed: f64,
}

fn time_of(hour: usize) -> WallTime {
    WallTime(hour as u64 * HOUR_MS)
}

/// Reads the intensity of each hour.
fn read_hours(path: &Path) -> Result<Vec<u16>, String> {
    let table = text::read_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let table = read_table(table.as_bytes(), &TableOptions::default()).map_err(|error| error.to_string())?;
    let Intensity::Timed { points, .. } = table.intensity else {
        return Err("it has no times".into());
    };
    if points.len() < 2 * WEEK_HOURS || points.windows(2).any(|pair| pair[1].0.0 - pair[0].0.0 != HOUR_MS) {
        return Err(format!("expected a value for each of at least {} hours in a row", 2 * WEEK_HOURS));
    }
    Ok(points.into_iter().map(|(_, value)| value).collect())
}

/// Replays the jobs. The source of each hour's forecast has the values of the hours that `known` gives for it.
#[allow(clippy::cast_precision_loss)]
fn replay(values: &[u16], wait_hours: u8, known: impl Fn(usize) -> [usize; 2]) -> Option<Outcome> {
    let forecast = |hour: usize| {
        let [first, last] = known(hour);
        let points = (first..=last.min(values.len() - 1)).map(|hour| (time_of(hour), values[hour]));
        Intensity::timed(points.collect())?.forecast(time_of(hour))
    };
    let forecasts: Vec<CarbonForecast> = (WEEK_HOURS..values.len()).map(forecast).collect::<Option<_>>()?;
    let wait = usize::from(wait_hours);
    let within = Micros::from_millis(u64::from(wait_hours) * HOUR_MS);
    let jobs = WEEK_HOURS..values.len() - wait;
    let share = 1.0 / jobs.len() as f64;
    let mut outcome = Outcome::default();
    for due in jobs {
        let starts = |hour: &usize| {
            let forecast = &forecasts[hour - WEEK_HOURS];
            cleaner_start(&[forecast], |_| true, time_of(*hour), (time_of(due), within)).is_none()
        };
        let start = (due..=due + wait).find(starts)?;
        outcome.intensity += share * f64::from(values[start]);
        outcome.harmed += if values[start] > values[due] { 100.0 * share } else { 0.0 };
        let expected = |hour: usize| forecasts[due - WEEK_HOURS].at(time_of(hour));
        let miss = |hour: usize| Some(f64::from(expected(hour)?.abs_diff(values[hour])));
        let misses = (due + 1..=due + wait).map(miss).sum::<Option<f64>>()?;
        outcome.error += share * misses / f64::from(wait_hours);
        let cleanest = (due..=due + wait).min_by_key(|hour| expected(*hour))?;
        outcome.intensity_without_margin += share * f64::from(values[cleanest]);
    }
    Some(outcome)
}

/// Replays each zone.
///
/// # Errors
/// The data cannot be read.
#[allow(clippy::cast_precision_loss)]
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let data = data_folder(options.data.as_deref())?;
    let paths = ["carbon", "learning/carbon"].map(|folder| files(&data.join(folder), ".csv")).concat();
    if paths.is_empty() {
        return Err(format!("{}: found no file carbon/ZONE.csv", data.display()).into());
    }
    let wait = options.wait_hours;
    let setting = format!("a job may wait {wait} hours");
    let mut report = Report::new("carbon-forecast", seed, paths.len() as u64, &setting, bars);
    let mut highest_ratio = 0.0_f64;
    for path in &paths {
        let values = read_hours(path).map_err(|why| format!("{}: {why}", path.display()))?;
        let zone = path.file_stem().unwrap_or_default().to_string_lossy();
        let missing = "a forecast is missing";
        let week = replay(&values, wait, |hour| [hour - WEEK_HOURS, hour]).ok_or(missing)?;
        let yesterday = replay(&values, wait, |hour| [hour - YESTERDAY_HOURS, hour]).ok_or(missing)?;
        let truth = replay(&values, wait, |hour| [hour, hour + 24]).ok_or(missing)?;
        let due = &values[WEEK_HOURS..values.len() - usize::from(wait)];
        let at_once = due.iter().copied().map(f64::from).sum::<f64>() / due.len() as f64;
        for (name, outcome) in
            [("the week's course", week), (YESTERDAY, yesterday), ("the true values", truth)]
        {
            let row = |metric, unit, value| Samples {
                case: format!("{zone}, {name}"),
                metric,
                unit,
                values: vec![value],
            };
            report.add(&row("error", "g/kWh", outcome.error));
            let saved = |intensity: f64| 100.0 * (1.0 - intensity / at_once);
            report.add(&row("carbon saved", "%", saved(outcome.intensity)));
            report.add(&row(
                "carbon saved at the cleanest hour",
                "%",
                saved(outcome.intensity_without_margin),
            ));
            report.add(&row("jobs that lose by waiting", "%", outcome.harmed));
        }
        highest_ratio = highest_ratio.max(week.error / yesterday.error);
    }
    let worst = Samples {
        case: "all zones".into(),
        metric: "error, worst",
        unit: "ratio",
        values: vec![highest_ratio],
    };
    report.against(&worst, YESTERDAY, 1.0);
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_waits_for_a_clean_hour_that_comes_every_day() {
        let values: Vec<u16> =
            (0..WEEK_HOURS + 32).map(|hour| if hour % 24 == 12 { 60 } else { 300 }).collect();
        let outcome = replay(&values, 8, |hour| [hour - WEEK_HOURS, hour]).unwrap();
        // Nine of 24 jobs can reach noon.
        assert!((outcome.intensity - 210.0).abs() < 1e-6, "{outcome:?}");
        assert_eq!((outcome.error, outcome.harmed), (0.0, 0.0));
    }
}
