//! `plot`: a bar chart in SVG of the rows of reports, each beside its references.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Deserialize;

use crate::testbed::Error;

/// Pixels of a line, which holds a heading or a bar.
const LINE: usize = 24;
/// Pixels around the chart.
const MARGIN: usize = 16;
/// Pixels of a character, on the generous side, because the reader's font is not known.
const CHARACTER: usize = 8;
/// Pixels of the longest bar of a panel.
const LONGEST: u16 = 400;
/// Pixels for the figure after a bar.
const FIGURE: usize = 130;
/// Fills of our bars and of references. They differ in brightness too.
const OURS: &str = "#0b5cad";
const THEIRS: &str = "#a8b1bb";

/// Options of `plot`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Files that benchmarks have written with `--output json`.
    #[arg(required = true)]
    reports: Vec<PathBuf>,
    /// Draw only rows with this metric. May be repeated.
    #[arg(long = "metric", value_name = "METRIC")]
    metrics: Vec<String>,
    /// Draw only rows with this case. May be repeated.
    #[arg(long = "case", value_name = "CASE")]
    cases: Vec<String>,
    /// Heading of the chart.
    #[arg(long)]
    title: Option<String>,
}

/// The fields of a report's row that are drawn.
#[derive(Debug, Deserialize)]
struct Row {
    bench: String,
    case: String,
    metric: String,
    unit: String,
    median: f64,
    reference: Option<Reference>,
}

#[derive(Debug, Deserialize)]
struct Reference {
    name: String,
    value: f64,
    same_run: bool,
}

#[derive(Debug, Clone, PartialEq)]
struct Bar {
    label: String,
    value: f64,
}

/// Bars on one scale.
#[derive(Debug)]
struct Panel {
    heading: String,
    unit: String,
    ours: Vec<Bar>,
    references: Vec<Bar>,
}

impl Panel {
    fn bars(&self) -> impl Iterator<Item = &Bar> {
        self.ours.iter().chain(&self.references)
    }

    fn has(&self, bar: &Bar) -> bool {
        self.bars().any(|it| it == bar)
    }

    /// Adds the bars that are not there yet. A case that is also a reference counts as ours.
    fn add(&mut self, ours: Bar, reference: Option<Bar>) {
        self.references.retain(|it| *it != ours);
        if !self.has(&ours) {
            self.ours.push(ours);
        }
        let reference = reference.filter(|it| !self.has(it));
        self.references.extend(reference);
    }
}

/// Prints the chart.
pub(crate) fn run(options: &Options) -> Result<(), Error> {
    let mut rows: Vec<Row> = Vec::new();
    for path in &options.reports {
        let text = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
        let report: Vec<Row> = serde_json::from_str(&text)
            .map_err(|error| format!("{} is not a report of `--output json`: {error}", path.display()))?;
        rows.extend(report);
    }
    let rows = choose(rows, "metric", &options.metrics, |row| &row.metric)?;
    let rows = choose(rows, "case", &options.cases, |row| &row.case)?;
    if rows.is_empty() {
        return Err("the reports have no rows".into());
    }
    println!("{}", draw(options.title.as_deref(), &panels(rows)));
    Ok(())
}

/// Keeps the rows whose `field` is wanted, or all if nothing is. A name that no row has is refused.
fn choose(
    mut rows: Vec<Row>,
    name: &str,
    wanted: &[String],
    field: fn(&Row) -> &String,
) -> Result<Vec<Row>, Error> {
    let known: BTreeSet<&String> = rows.iter().map(field).collect();
    if let Some(unknown) = wanted.iter().find(|it| !known.contains(it)) {
        return Err(format!("no row has the {name} {unknown:?}; there are {known:?}").into());
    }
    rows.retain(|row| wanted.is_empty() || wanted.contains(field(row)));
    Ok(rows)
}

/// Rows of one metric share a panel if they have a bar in common. Others get their own scale.
fn panels(rows: Vec<Row>) -> Vec<Panel> {
    let mut panels: Vec<Panel> = Vec::new();
    for row in rows {
        let heading = format!("{}: {}", row.bench, row.metric);
        let ours = Bar { label: row.case, value: row.median };
        let reference = row.reference.map(|it| Bar {
            label: if it.same_run { it.name } else { format!("{} (not of this run)", it.name) },
            value: it.value,
        });
        let shared = panels.iter_mut().find(|panel| {
            panel.heading == heading
                && panel.unit == row.unit
                && (panel.has(&ours) || reference.as_ref().is_some_and(|it| panel.has(it)))
        });
        if let Some(panel) = shared {
            panel.add(ours, reference);
        } else {
            panels.push(Panel {
                heading,
                unit: row.unit,
                ours: vec![ours],
                references: Vec::from_iter(reference),
            });
        }
    }
    panels
}

/// Returns the SVG. It has a background of its own, so it reads the same on light and dark pages.
fn draw(title: Option<&str>, panels: &[Panel]) -> String {
    let pixels = |text: &str| text.chars().count() * CHARACTER;
    let labels = panels.iter().flat_map(Panel::bars).map(|bar| pixels(&bar.label)).max().unwrap_or(0);
    let left = MARGIN + labels + CHARACTER;
    let mut right = left + usize::from(LONGEST) + FIGURE;
    let mut elements = Vec::new();
    let mut y = MARGIN / 2;
    if let Some(title) = title {
        y += LINE;
        right = right.max(MARGIN + pixels(title) * 5 / 4);
        let title = escape(title);
        elements.push(format!("<title>{title}</title>"));
        elements
            .push(format!(r#"<text x="{MARGIN}" y="{y}" font-size="16" font-weight="bold">{title}</text>"#));
        y += LINE / 2;
    }
    for panel in panels {
        y += LINE;
        right = right.max(MARGIN + pixels(&panel.heading));
        elements.push(format!(
            r#"<text x="{MARGIN}" y="{y}" font-weight="bold">{}</text>"#,
            escape(&panel.heading)
        ));
        let largest = panel.bars().map(|bar| bar.value).fold(f64::MIN_POSITIVE, f64::max);
        for (index, bar) in panel.bars().enumerate() {
            y += LINE;
            let fill = if index < panel.ours.len() { OURS } else { THEIRS };
            let length = bar.value.max(0.0) / largest * f64::from(LONGEST);
            let label = escape(&bar.label);
            let figure = figure(bar.value);
            let unit = escape(&panel.unit);
            elements.extend([
                format!(r#"<text x="{}" y="{y}" text-anchor="end">{label}</text>"#, left - CHARACTER),
                format!(r#"<rect x="{left}" y="{}" width="{length:.1}" height="16" fill="{fill}"/>"#, y - 13),
                format!(r#"<text x="{left}" dx="{:.1}" y="{y}">{figure} {unit}</text>"#, length + 6.0),
            ]);
        }
        y += LINE / 2;
    }
    let width = right + MARGIN;
    let height = y + MARGIN / 2;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" \
         viewBox=\"0 0 {width} {height}\" font-family=\"sans-serif\" font-size=\"13\" fill=\"#1f2328\">\n\
         <rect width=\"{width}\" height=\"{height}\" rx=\"6\" fill=\"#ffffff\"/>\n{}\n</svg>",
        elements.join("\n")
    )
}

/// Formats a value with about three significant digits.
fn figure(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0, 0.1, 0.01].into_iter().filter(|limit| value.abs() < *limit).count();
    if value.is_normal() { format!("{value:.decimals$}") } else { "0".to_owned() }
}

/// Escapes the text of an element. XML has no way to write most control characters.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bars::Bars;
    use crate::report::{Output, Report, Samples};

    /// Rows as a benchmark writes them: three that are linked by their bars, and one that is not.
    fn rows() -> Vec<Row> {
        let side =
            |case: &str, value| Samples { case: case.into(), metric: "time", unit: "s", values: vec![value] };
        let mut report = Report::new("b", 1, 1, "quiet", Bars::built_in().unwrap());
        report.compare(&side("direct", 2.0), &side("<a> & b", 1.0));
        report.compare(&side("relayed", 4.0), &side("<a> & b", 1.0));
        report.compare(&side("relayed", 4.0), &side("direct", 2.0));
        report.against(&side("idle", 0.0), "promise", 250.0);
        serde_json::from_str(&report.render(Output::Json).unwrap()).unwrap()
    }

    #[test]
    fn each_side_is_drawn_once_to_the_scale_of_its_panel() {
        let svg = draw(Some("x < y"), &panels(rows()));
        let bars: Vec<&str> = svg
            .lines()
            .filter(|line| line.starts_with("<rect x="))
            .filter_map(|line| line.split_once("width=").map(|(_, rest)| rest))
            .collect();
        let expected = [(200, OURS), (400, OURS), (100, THEIRS), (0, OURS), (400, THEIRS)]
            .map(|(length, fill)| format!(r#""{length}.0" height="16" fill="{fill}"/>"#));
        assert_eq!(bars, expected);
        for text in ["&lt;a&gt; &amp; b", "x &lt; y", "promise (not of this run)", "4.00 s", "250 s", "0 s"] {
            assert!(svg.contains(&format!(">{text}</text>")), "{text} in {svg}");
        }
    }

    #[test]
    fn rows_are_chosen_by_name_and_an_unknown_name_is_refused() {
        let cases = |name: &str| choose(rows(), "case", &[name.to_owned()], |row| &row.case);
        assert_eq!(cases("relayed").unwrap().len(), 2);
        let refusal = cases("relay").unwrap_err().to_string();
        assert!(refusal.contains("\"relay\"") && refusal.contains("\"relayed\""), "{refusal}");
    }
}
