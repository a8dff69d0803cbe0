//! Renders a run as a self-contained HTML page: plots over time, a timeline and the results.

use std::fmt::Write as _;

use super::kpis::KpiResult;
use super::run::Outcome;
use super::scenario::Scenario;
use super::series::Sample;

/// Width and height of a plot, and the left margin for its axis, in pixels.
const SIZE: (f64, f64, f64) = (920.0, 150.0, 60.0);

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:1000px;margin:2em auto;padding:0 1em;color:#222}\
h2{margin-top:1.6em;font-size:1.1em}svg{display:block}table{border-collapse:collapse}td,th{padding:.15em .8em .15em 0;\
text-align:left;vertical-align:top}td.n{text-align:right;font-variant-numeric:tabular-nums}.axis{stroke:#999}\
.fault{stroke:#c33;stroke-opacity:.35}.a{stroke:#06c}.b{stroke:#e80}path{fill:none;stroke-width:1.5}\
text{font-size:12px;fill:#555}.key-a{color:#06c}.key-b{color:#e80}";

/// A line of a plot: its name, and a function that reads its value from a sample.
type Line<'a> = (&'a str, fn(&Sample) -> f64);

/// Returns the HTML page for a run.
#[must_use]
pub fn report(name: &str, seed: u64, scenario: &Scenario, outcome: &Outcome) -> String {
    let mut page = String::new();
    let fleet = &scenario.fleet;
    // Writing to a String does not fail.
    let _ = write!(
        page,
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title><style>{STYLE}</style>\
         <h1>{title}</h1><p>{about}</p><p>{hubs} hubs, {clusters} clusters of {nodes} nodes; seed {seed}; {played:.0} s of \
         virtual time. Faults stopped, and {converged:.1} s later everything was as it should be. Red lines are what \
         happened to the fleet; the table below says what each was.</p>",
        title = escape(&format!("Simulation of {name}")),
        about = escape(&scenario.about),
        hubs = fleet.hubs,
        clusters = fleet.clusters,
        nodes = fleet.nodes,
        played = outcome.simulated_s,
        converged = outcome.settled.all,
    );
    #[allow(clippy::cast_precision_loss)]
    let plots: [(&str, &[Line<'_>]); 6] = [
        (
            "Members: share of live pairs within a cluster in which one sees the other",
            &[("seen", |s| s.seen)],
        ),
        ("Replicas", &[("running and ready", |s| s.ready as f64), ("wanted", |s| s.wanted as f64)]),
        ("Moves to another node, so far", &[("moves", |s| s.moves as f64)]),
        ("Messages refused or undeliverable, so far", &[("messages", |s| s.refusals as f64)]),
        (
            "Traffic per member and second",
            &[("bytes", |s| s.bytes), ("messages × 100", |s| s.messages * 100.0)],
        ),
        ("Power of all nodes that are up", &[("watts", |s| s.power_w)]),
    ];
    for (title, lines) in plots {
        plot(&mut page, title, lines, outcome);
    }
    if !outcome.kpis.is_empty() {
        let _ = write!(page, "<h2>Key performance indicators</h2><table><tr><th>figure<th>value<th>wanted");
        for KpiResult { about, value, unit, bound } in &outcome.kpis {
            let _ = write!(page, "<tr><td>{}<td class=n>{value:.2} {unit}<td>{bound}", escape(about));
        }
        let _ = write!(page, "</table>");
    }
    let _ = write!(page, "<h2>What happened</h2><table><tr><th>at<th>what");
    for (seconds, description) in &outcome.timeline {
        let _ = write!(page, "<tr><td class=n>{seconds:.1} s<td>{}", escape(description));
    }
    let _ = write!(page, "</table><h2>Event counts</h2><table>");
    for (label, count) in outcome.counts.lines() {
        let _ = write!(page, "<tr><td class=n>{count}<td>{}", escape(&label));
    }
    let _ = write!(page, "</table><h2>Traffic</h2><table><tr><th>kind<th>messages<th>bytes");
    for (kind, bytes, messages) in &outcome.traffic {
        let _ = write!(page, "<tr><td>{kind}<td class=n>{messages}<td class=n>{bytes}");
    }
    let _ = write!(
        page,
        "</table><p>Digest of all events: {:016x}. The same seed gives the same run.</p>",
        outcome.digest
    );
    page
}

/// Appends an SVG plot of up to two lines, with a vertical mark for each act (a fault or a command) on the
/// timeline.
fn plot(page: &mut String, title: &str, lines: &[Line<'_>], outcome: &Outcome) {
    let (width, height, left) = SIZE;
    // The tiny minimum here and for `max` avoids a division by zero.
    let end = outcome.simulated_s.max(1e-9);
    let max = outcome
        .samples
        .iter()
        .flat_map(|sample| lines.iter().map(move |(_, value)| value(sample)))
        .fold(1e-9, f64::max);
    // The margins are 10 pixels on the right, 20 below and 15 above.
    let x = |seconds: f64| left + seconds / end * (width - left - 10.0);
    let y = |value: f64| height - 20.0 - value / max * (height - 35.0);
    let _ = write!(page, "<h2>{}</h2><p>", escape(title));
    for (line_index, (name, _)) in lines.iter().enumerate() {
        let _ = write!(
            page,
            "<span class=key-{}>━ {}</span> ",
            // The CSS classes `a` and `b` give the two lines their colours.
            if line_index == 0 { 'a' } else { 'b' },
            escape(name)
        );
    }
    let _ = write!(page, "</p><svg viewBox=\"0 0 {width} {height}\" width=\"100%\">");
    for (seconds, description) in &outcome.timeline {
        let _ = write!(
            page,
            "<line class=fault x1={0:.1} x2={0:.1} y1=5 y2={1:.1}><title>{2:.1} s: {3}</title></line>",
            x(*seconds),
            height - 20.0,
            seconds,
            escape(description)
        );
    }
    let (floor, right) = (height - 20.0, width - 10.0);
    let _ = write!(page, "<line class=axis x1={left} x2={right} y1={floor} y2={floor} />");
    let _ = write!(page, "<text x=2 y=16>{}</text><text x=2 y={floor}>0</text>", number(max));
    let _ = write!(page, "<text x={left} y={height}>0 s</text>");
    let _ = write!(page, "<text x={right} y={height} text-anchor=end>{end:.0} s</text>");
    for (line_index, (_, value)) in lines.iter().enumerate() {
        let _ = write!(page, "<path class={} d=\"", if line_index == 0 { 'a' } else { 'b' });
        for (index, sample) in outcome.samples.iter().enumerate() {
            // In an SVG path, `M` moves to the first point and `L` draws a line to the next.
            let step = if index == 0 { 'M' } else { 'L' };
            let _ = write!(page, "{step}{:.1} {:.1}", x(sample.at_s), y(value(sample)));
        }
        let _ = write!(page, "\"/>");
    }
    let _ = write!(page, "</svg>");
}

fn number(value: f64) -> String {
    if value >= 10.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
