//! `scaling`: plays real demand to the product's scaler, against Kubernetes' autoscaler (HPA) and simple holds.
//!
//! Every rule sees a whole series minute by minute, and the second half judges. The target of each rule is varied, so
//! that rules are compared at equal cost, and at equal shortage.
//!
//! The model is trained on the first halves of the Crane series, and the constants were tuned on the first
//! halves of all series. Under-provisioning does not lower the replayed load. Most of the gain comes from
//! choosing a stabilization window, and the bursty `crane10` weighs heavily in the means.

mod curve;
mod data;
mod examples;
pub(crate) mod model;
mod replay;
mod tables;

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use codeco_learning::scaling::{History, Offer, Scaler};

use crate::bars::Bars;
use crate::public_data::data_folder;
use crate::report::{Report, Samples};
use crate::testbed::Error;
use curve::{Curves, Figures};
use data::Series;
use replay::{Case, Outcome, Rule};

const SCALER: Rule = Rule::Scaler(Offer::All);
const WITHOUT_MODEL: Rule = Rule::Scaler(Offer::WithoutModel);
const HPA_WITHOUT_TOLERANCE: Rule = Rule::Hold(5);
const RULES: [Rule; 8] = [
    Rule::Hpa,
    HPA_WITHOUT_TOLERANCE,
    Rule::Hold(15),
    Rule::Hold(60),
    Rule::Hold(240),
    Rule::Scaler(Offer::Holds),
    WITHOUT_MODEL,
    SCALER,
];

/// Options of `scaling`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// A CSV file of demand, or a folder of them, which may be `demand` or `learning/demand` below this one. A row has a
    /// time (a minute, Unix seconds or milliseconds, or a date such as 2026-03-01 14:30:00) and a value in any unit. A
    /// series needs four days.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Replicas that the P99 of each series needs.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    replicas: u16,
    /// Minutes from the order of a replica until it serves. The bars need 5 and 1.
    #[arg(long, value_delimiter = ',', default_value = "5,1", value_parser = clap::value_parser!(u8).range(0..=60))]
    start: Vec<u8>,
}

/// The results of one series with one start time.
#[derive(Debug, Clone)]
struct Measured {
    series: String,
    /// The figures of each of [`RULES`] against the HPA.
    rules: [Figures; RULES.len()],
    fixed: Figures,
    /// The tolerance saves changes and costs short minutes, so the scaler must also beat an HPA without it.
    against_intolerant: Pair<Figures>,
    at_80_percent: Pair<Outcome>,
}

/// The scaler's result beside that of a reference.
#[derive(Debug, Clone, Copy)]
struct Pair<T> {
    ours: T,
    theirs: T,
}

impl Measured {
    fn of(series: &Series, case: &Case) -> Self {
        let mut curves = Curves::new(case);
        Self {
            series: series.name.clone(),
            rules: RULES.map(|rule| curves.figures(rule, Rule::Hpa)),
            fixed: curves.fixed(Rule::Hpa),
            against_intolerant: Pair {
                ours: curves.figures(SCALER, HPA_WITHOUT_TOLERANCE),
                theirs: curves.figures(HPA_WITHOUT_TOLERANCE, HPA_WITHOUT_TOLERANCE),
            },
            at_80_percent: Pair {
                ours: curves.at_80_percent(SCALER),
                theirs: curves.at_80_percent(Rule::Hpa),
            },
        }
    }

    fn figures(&self, rule: Rule) -> Figures {
        self.rules[RULES.iter().position(|listed| *listed == rule).unwrap_or(0)]
    }
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let all = data::read_all(data_folder(options.data.as_deref())?)?;
    for series in all.iter().filter(|series| series.filled > 0) {
        let (filled, minutes) = (series.filled, series.shares.len());
        eprintln!("{}: {filled} of {minutes} minutes have no value, and repeat the one before", series.name);
    }
    let case = |series: &Series, start_minutes| {
        let loads = series.shares.iter().map(|share| share * f64::from(options.replicas)).collect();
        Case { first: series.first, loads, start_minutes }
    };
    let setting = format!("{} series, {} replicas at the P99", all.len(), options.replicas);
    let mut report = Report::new("scaling", seed, all.len() as u64, &setting, bars);
    for &start in &options.start {
        let measured = in_parallel(&all, |series| {
            let measured = Measured::of(series, &case(series, start));
            eprintln!("scaling: start of {start} min: {} is done", series.name);
            measured
        });
        tables::add(&mut report, start, &measured);
        add_bars(&mut report, start, &measured);
    }
    add_costs(&mut report, all.iter().map(|series| case(series, 5)))?;
    Ok(report)
}

fn in_parallel(all: &[Series], measure: impl Fn(&Series) -> Measured + Sync) -> Vec<Measured> {
    let next = AtomicUsize::new(0);
    let (results, received) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(series) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
                    // The receiver outlives all threads.
                    let _ = results.send(measure(series));
                }
            });
        }
    });
    let mut measured: Vec<_> = received.try_iter().collect();
    measured.sort_by(|a, b| a.series.cmp(&b.series));
    measured
}

fn add_bars(report: &mut Report, start: u8, all: &[Measured]) {
    let against_hpa = |it: &Measured| Pair { ours: it.figures(SCALER), theirs: it.figures(Rule::Hpa) };
    for (reference, pairs) in [
        (Rule::Hpa, all.iter().map(against_hpa).collect::<Vec<_>>()),
        (HPA_WITHOUT_TOLERANCE, all.iter().map(|it| it.against_intolerant).collect()),
    ] {
        let ours = tables::Summary::of(pairs.iter().map(|pair| pair.ours));
        let theirs = tables::Summary::of(pairs.iter().map(|pair| pair.theirs));
        for (metric, value) in [
            ("short minutes", tables::ratio(ours.short, theirs.short)),
            ("replica-hours, mean", ours.cost),
            ("replica-hours, worst", ours.cost_worst),
            ("changes", tables::ratio(ours.changes, theirs.changes)),
        ] {
            let row =
                Samples { case: format!("start {start} min"), metric, unit: "ratio", values: vec![value] };
            report.against(&row, &reference.to_string(), 1.0);
        }
    }
}

/// Measures the stored form of each series' last two weeks, and the time in which a new lead replays it.
fn add_costs(report: &mut Report, cases: impl Iterator<Item = Case>) -> Result<(), Error> {
    let (mut kilobytes, mut rebuild_ms, mut step_us) = (Vec::new(), Vec::new(), Vec::new());
    for case in cases {
        let mut history = History::default();
        history.note_start(case.start_minutes.into());
        (case.first..).zip(&case.loads).for_each(|(step, load)| history.record(step, *load));
        let bytes = history.to_bytes();
        let began = Instant::now();
        std::hint::black_box(Scaler::from_history(&History::from_bytes(&bytes)?, &replay::beginning(0.8)));
        let taken_ms = began.elapsed().as_secs_f64() * 1e3;
        kilobytes.push(bytes.len() as f64 / 1e3);
        rebuild_ms.push(taken_ms);
        step_us.push(taken_ms * 1e3 / history.steps_known() as f64);
    }
    let mut lines = String::from("One scaler, median and worst series\n");
    for (metric, unit, values) in [
        ("stored history", "kB", kilobytes),
        ("rebuilding from it", "ms", rebuild_ms),
        ("one step", "µs", step_us),
    ] {
        let (median, worst) = (crate::report::median(&values), values.iter().copied().fold(0.0, f64::max));
        lines += &format!("{metric:20}{median:7.1}{worst:7.1} {unit}\n");
        report.add(&Samples { case: "one scaler".into(), metric, unit, values });
    }
    report.add_table(&lines);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bar_has_its_row_and_one_costly_series_fails_the_check() {
        let passes = |last_cost| {
            let measured = [0.7, 0.7, last_cost].map(|cost| {
                let ours = Figures { short: 6.0, changes: 2.0, cost };
                let theirs = Figures { short: 10.0, changes: 4.0, cost: 1.0 };
                let outcome = Outcome { replicas: 1.0, short: 0.0, changes: 0.0 };
                Measured {
                    series: "web".into(),
                    rules: RULES.map(|rule| if rule == SCALER { ours } else { theirs }),
                    fixed: theirs,
                    against_intolerant: Pair { ours, theirs },
                    at_80_percent: Pair { ours: outcome, theirs: outcome },
                }
            });
            let mut report = Report::new("scaling", 1, 1, "", Bars::built_in().unwrap());
            [5, 1].into_iter().for_each(|start| add_bars(&mut report, start, &measured));
            report.misses().is_empty()
        };
        assert_eq!([1.04, 1.06].map(passes), [true, false]);
    }
}
