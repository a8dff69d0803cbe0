//! The report of a benchmark: rows in a common schema, printed as a table or JSON and checked against their
//! bars (pass thresholds).

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde::Serialize;

use crate::bars::{Bar, Bars};
use crate::machine;

/// Output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    /// A human-readable table.
    Table,
    /// A JSON array of rows.
    Json,
}

/// The other side of a comparison.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Reference {
    /// Name of the reference.
    pub(crate) name: String,
    /// Its median, in the row's unit.
    pub(crate) value: f64,
    /// True if measured in the same run; false for a published figure.
    pub(crate) same_run: bool,
}

/// One metric of one case.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(crate) struct Row {
    /// Commit measured; `-dirty` when the tree had changes.
    pub(crate) commit: String,
    /// Build profile.
    pub(crate) profile: &'static str,
    /// Kernel, CPU, cores, and the settings of the run.
    pub(crate) machine: String,
    /// Random seed.
    pub(crate) seed: u64,
    /// Name of the benchmark's subcommand.
    pub(crate) bench: &'static str,
    /// The measured case.
    pub(crate) case: String,
    /// Amount of work per sample.
    pub(crate) n: u64,
    /// Name of the metric.
    pub(crate) metric: &'static str,
    /// Unit of the metric.
    pub(crate) unit: &'static str,
    /// Median of the samples.
    pub(crate) median: f64,
    /// Worst of the samples.
    pub(crate) worst: f64,
    /// One value per round.
    pub(crate) samples: Vec<f64>,
    /// The reference that this row is compared with.
    pub(crate) reference: Option<Reference>,
    /// Median of the per-round ratios of sample to reference. For a published reference, the ratio of the
    /// median to it.
    pub(crate) ratio: Option<f64>,
    /// Largest ratio that passes.
    pub(crate) bar: Option<f64>,
    /// Target ratio, stricter than the bar.
    pub(crate) stretch: Option<f64>,
    /// True if the bar is met; absent without a bar.
    pub(crate) pass: Option<bool>,
}

impl Row {
    fn is_held_to(&self, bar: &Bar) -> bool {
        self.bench == bar.bench
            && self.case == bar.case
            && self.metric == bar.metric
            && self.reference.as_ref().is_some_and(|reference| reference.name == bar.reference)
    }
}

/// Collects the rows of one benchmark.
#[derive(Debug)]
pub(crate) struct Report {
    bench: &'static str,
    seed: u64,
    // Amount of work per sample.
    n: u64,
    commit: String,
    machine: String,
    bars: Bars,
    rows: Vec<Row>,
    /// The benchmark's own tables, if it has any.
    tables: String,
    /// The failure that has ended the run after these rows.
    failure: Option<String>,
}

/// Samples of one metric, one per round.
#[derive(Debug, Clone)]
pub(crate) struct Samples {
    /// The measured case.
    pub(crate) case: String,
    /// Name of the metric.
    pub(crate) metric: &'static str,
    /// Unit of the metric.
    pub(crate) unit: &'static str,
    /// One value per round.
    pub(crate) values: Vec<f64>,
}

impl Report {
    /// Creates an empty report for `bench`, with `n` units of work per sample. `setting` describes other
    /// parameters that affect the results; it is shown next to the machine.
    #[must_use]
    pub(crate) fn new(bench: &'static str, seed: u64, n: u64, setting: &str, bars: Bars) -> Self {
        let (commit, machine) = (machine::commit(), format!("{}, {setting}", machine::describe()));
        Self { bench, seed, n, commit, machine, bars, rows: Vec::new(), tables: String::new(), failure: None }
    }

    /// Notes the failure that ends a long run, whose rows so far are still worth printing.
    pub(crate) fn end_early(&mut self, failure: String) {
        self.failure = Some(failure);
    }

    #[must_use]
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Counts all further rows to another benchmark, which has shared this run.
    pub(crate) fn continue_as(&mut self, bench: &'static str) {
        self.bench = bench;
    }

    /// Adds a row of which more is better, so that its worst sample is the lowest.
    pub(crate) fn add_rate(&mut self, samples: &Samples) {
        let worst = samples.values.iter().copied().fold(f64::INFINITY, f64::min);
        self.rows.push(Row { worst, ..self.row(samples) });
    }

    /// Adds a row without a reference.
    pub(crate) fn add(&mut self, samples: &Samples) {
        let row = self.row(samples);
        self.rows.push(row);
    }

    /// Adds a table of the benchmark's own. Such tables take the place of the rows without a bar, except in JSON.
    pub(crate) fn add_table(&mut self, table: &str) {
        self.tables.push('\n');
        self.tables.push_str(table);
    }

    /// Adds a row that compares our samples with another side's from the same rounds.
    pub(crate) fn compare(&mut self, ours: &Samples, theirs: &Samples) {
        let pairs = ours.values.iter().zip(&theirs.values);
        let ratio = median(&pairs.map(|(ours, theirs)| ours / theirs).collect::<Vec<_>>());
        let mut row = self.row(ours);
        if let Some(bar) = self.bars.find(self.bench, &ours.case, ours.metric, &theirs.case) {
            row.bar = Some(bar.ratio_max);
            row.stretch = bar.stretch;
            row.pass = Some(ratio <= bar.ratio_max);
        }
        row.reference =
            Some(Reference { name: theirs.case.clone(), value: median(&theirs.values), same_run: true });
        row.ratio = Some(ratio);
        self.rows.push(row);
    }

    /// Adds a row that compares our samples with a fixed value, published or configured.
    pub(crate) fn against(&mut self, ours: &Samples, name: &str, value: f64) {
        let mut row = self.row(ours);
        let ratio = row.median / value;
        if let Some(bar) = self.bars.find(self.bench, &ours.case, ours.metric, name) {
            row.bar = Some(bar.ratio_max);
            row.stretch = bar.stretch;
            row.pass = Some(ratio <= bar.ratio_max);
        }
        row.reference = Some(Reference { name: name.to_owned(), value, same_run: false });
        row.ratio = Some(ratio);
        self.rows.push(row);
    }

    /// Describes each bar of this report's benchmarks that was missed or not measured.
    #[must_use]
    pub(crate) fn misses(&self) -> Vec<String> {
        let benches: BTreeSet<&str> = self.rows.iter().map(|row| row.bench).chain([self.bench]).collect();
        let bars = benches.into_iter().flat_map(|bench| self.bars.of(bench));
        bars.filter_map(|bar| self.miss_of(bar)).collect()
    }

    fn miss_of(&self, bar: &Bar) -> Option<String> {
        let rows: Vec<&Row> = self.rows.iter().filter(|row| row.is_held_to(bar)).collect();
        if rows.is_empty() {
            return Some(format!("not measured with these options: {bar}"));
        }
        let ratio = rows.into_iter().find(|row| row.pass == Some(false))?.ratio.unwrap_or(f64::NAN);
        Some(format!("missed: {bar}: the ratio is {ratio:.3}, and the bar {}", bar.ratio_max))
    }

    /// Renders the report as text.
    ///
    /// # Errors
    /// Never in practice: the rows are plain data.
    pub(crate) fn render(&self, output: Output) -> Result<String, serde_json::Error> {
        match output {
            Output::Json => serde_json::to_string_pretty(&self.rows),
            Output::Table => Ok(self.table()),
        }
    }

    /// Builds a row without a reference or a bar.
    fn row(&self, samples: &Samples) -> Row {
        Row {
            commit: self.commit.clone(),
            profile: if cfg!(debug_assertions) { "debug" } else { "release" },
            machine: self.machine.clone(),
            seed: self.seed,
            bench: self.bench,
            case: samples.case.clone(),
            n: self.n,
            metric: samples.metric,
            unit: samples.unit,
            median: median(&samples.values),
            worst: samples.values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            samples: samples.values.clone(),
            reference: None,
            ratio: None,
            bar: None,
            stretch: None,
            pass: None,
        }
    }

    fn table(&self) -> String {
        let rounds = self.rows.first().map_or(0, |row| row.samples.len());
        let origin = format!("commit {}, {}", self.commit, self.machine);
        let bench = self.rows.first().map_or(self.bench, |row| row.bench);
        let mut text = match self.tables.as_str() {
            "" => format!("{bench}: {rounds} rounds of {}, {origin}\n", self.n),
            tables => format!("{bench}: {origin}\n{tables}\n"),
        };
        let shown = self.rows.iter().filter(|row| self.tables.is_empty() || row.bar.is_some());
        let header =
            ["CASE", "METRIC", "MEDIAN", "WORST", "UNIT", "AGAINST", "RATIO", "BAR", ""].map(str::to_owned);
        let lines: Vec<[String; 9]> = std::iter::once(header).chain(shown.map(cells)).collect();
        let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
        let widths: [usize; 9] = std::array::from_fn(width);
        for line in &lines {
            let mut row = String::new();
            for (column, (cell, width)) in line.iter().zip(widths).enumerate() {
                // `MEDIAN`, `WORST`, `RATIO` and `BAR` are aligned to the right.
                let is_numeric = matches!(column, 2 | 3 | 6 | 7);
                // Writing to a String cannot fail.
                let _ = if is_numeric {
                    write!(row, "{cell:>width$}  ")
                } else {
                    write!(row, "{cell:<width$}  ")
                };
            }
            text.push_str(row.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Formats a row as the cells of the table.
fn cells(row: &Row) -> [String; 9] {
    let verdict = match (row.pass, row.stretch) {
        (Some(true), Some(stretch)) if row.ratio <= Some(stretch) => "pass, stretch too",
        (Some(true), _) => "pass",
        (Some(false), _) => "FAIL",
        (None, _) => "",
    };
    // Small values get two decimal places.
    let figure = |value: f64| if value.abs() < 10.0 { format!("{value:.2}") } else { format!("{value:.1}") };
    [
        row.case.clone(),
        row.metric.to_owned(),
        figure(row.median),
        figure(row.worst),
        row.unit.to_owned(),
        row.reference.as_ref().map_or_else(String::new, |reference| reference.name.clone()),
        row.ratio.map_or_else(String::new, |ratio| format!("{ratio:.3}")),
        row.bar.map_or_else(String::new, |bar| format!("{bar:.2}")),
        verdict.to_owned(),
    ]
}

/// The middle value, or the mean of the two middle ones; 0 without values.
#[must_use]
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    match sorted.len() {
        0 => 0.0,
        length if length % 2 == 1 => sorted[middle],
        _ => f64::midpoint(sorted[middle - 1], sorted[middle]),
    }
}

/// Returns the mean and the half-width of its 95 % confidence interval (Student's t). The half-width is
/// infinite with fewer than two values.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub(crate) fn confidence(values: &[f64]) -> (f64, f64) {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count.max(1.0);
    if values.len() < 2 {
        return (mean, f64::INFINITY);
    }
    let degrees_of_freedom = count - 1.0;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / degrees_of_freedom;
    // Series expansion of the t quantile around the normal quantile `z` (Abramowitz and Stegun, 26.7.5). The
    // error is 0.1 % at nine degrees of freedom, and less above.
    let z = 1.959_964_f64;
    let first = (z.powi(3) + z) / 4.0;
    let second = (5.0 * z.powi(5) + 16.0 * z.powi(3) + 3.0 * z) / 96.0;
    let quantile = z + first / degrees_of_freedom + second / degrees_of_freedom.powi(2);
    (mean, quantile * (variance / count).sqrt())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(case: &'static str, values: &[f64]) -> Samples {
        Samples { case: case.into(), metric: "p50", unit: "µs", values: values.to_vec() }
    }

    /// An empty report with one bar, on the ratio of `ours` to `theirs`.
    fn report(ratio_max: f64) -> Report {
        let bars = format!(
            "[[bar]]\nbench = \"b\"\ncase = \"ours\"\nmetric = \"p50\"\nreference = \"theirs\"\n\
             ratio_max = {ratio_max:?}"
        );
        // Seed 1, ten units of work per sample, and the setting `quiet`.
        Report::new("b", 1, 10, "quiet", bars.parse().unwrap())
    }

    #[test]
    fn confidence_interval_follows_students_t() {
        // Mean 3, deviation √2.5, and t = 2.776 with four degrees of freedom.
        let (mean, error) = confidence(&[1.0, 2.0, 3.0, 4.0, 5.0]);
        assert!((mean - 3.0).abs() < 1e-9 && (error - 1.963).abs() < 0.04, "{mean} {error}");
        assert_eq!(confidence(&[1.0]), (1.0, f64::INFINITY));
    }

    #[test]
    fn median_of_odd_and_even_counts() {
        assert!((median(&[3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median(&[4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < 1e-9);
    }

    #[test]
    fn ratio_compares_rounds_pair_by_pair() {
        let mut report = report(1.2);
        // The second round was slow for both sides, which must not affect the ratio.
        report.compare(&samples("ours", &[11.0, 110.0, 11.0]), &samples("theirs", &[10.0, 100.0, 10.0]));
        let row = &report.rows[0];
        assert!((row.ratio.unwrap() - 1.1).abs() < 1e-9);
        assert_eq!((row.bar, row.pass), (Some(1.2), Some(true)));
        assert!(report.misses().is_empty());
    }

    #[test]
    fn report_fails_if_a_bar_is_unmeasured_or_exceeded() {
        let mut report = report(1.05);
        assert_eq!(report.misses(), [r#"not measured with these options: b: ours: p50, against "theirs""#]);
        report.compare(&samples("ours", &[11.0]), &samples("theirs", &[10.0]));
        assert_eq!(
            report.misses(),
            [r#"missed: b: ours: p50, against "theirs": the ratio is 1.100, and the bar 1.05"#]
        );
        assert!(report.render(Output::Table).unwrap().contains("FAIL"));
    }

    #[test]
    fn fixed_reference_is_marked_and_checked_against_its_bar() {
        let mut report = report(1.0);
        report.against(&samples("ours", &[1.0, 5.0, 2.0]), "theirs", 4.0);
        let row = &report.rows[0];
        assert_eq!((row.ratio, row.pass), (Some(0.5), Some(true)));
        assert!(row.reference.as_ref().is_some_and(|reference| !reference.same_run));
        report.against(&samples("ours", &[5.0]), "theirs", 4.0);
        assert_eq!(report.misses().len(), 1);
    }

    #[test]
    fn json_has_every_field_of_the_schema() {
        let mut report = report(2.0);
        report.add(&samples("theirs", &[10.0]));
        report.compare(&samples("ours", &[11.0]), &samples("theirs", &[10.0]));
        let rows: serde_json::Value = serde_json::from_str(&report.render(Output::Json).unwrap()).unwrap();
        for field in [
            "commit",
            "profile",
            "machine",
            "seed",
            "bench",
            "case",
            "n",
            "metric",
            "unit",
            "median",
            "worst",
            "samples",
            "reference",
            "ratio",
            "bar",
            "pass",
        ] {
            assert!(rows[1].get(field).is_some(), "{field}");
        }
        assert_eq!(rows[1]["reference"]["same_run"], true);
        assert!(rows[0]["reference"].is_null());
    }

    #[test]
    fn worst_of_a_rate_is_its_lowest_sample() {
        let mut report = report(1.0);
        report.add_rate(&samples("ours", &[2.0, 1.0, 3.0]));
        assert!((report.rows[0].worst - 1.0).abs() < 1e-9);
    }
}
