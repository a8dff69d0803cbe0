//! A fleet's summary, and table rows for changes of state.

use codeco_api::feed::{Attention, ChangeView, SummaryView};
use codeco_protocol::api::{EventType, rfc3339};
use codeco_protocol::units::WallTime;

use super::numbers::since;
use super::{Cell, Column, Row, Tone, clean};

/// Number of changes that a summary shows.
const CHANGES_SHOWN: usize = 10;

/// Returns a change's message with its author.
fn sentence(change: &ChangeView) -> String {
    let by = change.by.as_ref().map_or_default(|by| format!(", by {by}"));
    format!("{}{by}", change.message)
}

impl Row for ChangeView {
    const PATH: &'static str = "changes";
    const COLUMNS: &'static [Column] = &[
        Column::new("AGE").volatile(),
        Column::wide("TIME"),
        Column::new("TYPE"),
        Column::wide("FROM"),
        Column::wide("TO"),
        Column::new("MESSAGE"),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let tone = if self.kind == EventType::Warning { Tone::Busy } else { Tone::Plain };
        vec![
            Cell::new(since(self.at, now)),
            Cell::new(rfc3339(self.at)),
            Cell::toned(format!("{:?}", self.kind), tone),
            Cell::maybe(self.from.as_ref()),
            Cell::new(&self.to),
            Cell::new(sentence(self)),
        ]
    }

    /// Changes have no names.
    fn matches_name(&self, _: &str) -> bool {
        false
    }
}

/// Returns a line such as `Apps  2 of 3 healthy, 1 degraded`. States that nothing has are left out.
fn count_line(title: &str, good: u32, all: u32, state: &str, others: &[(u32, &str)]) -> String {
    let others = others.iter().filter(|(count, _)| *count > 0);
    others.fold(format!("{title:<10}{good} of {all} {state}"), |line, (count, state)| {
        format!("{line}, {count} {state}")
    })
}

fn attention_lines(entry: &Attention, at: WallTime) -> Vec<String> {
    let age = entry.since.map_or_default(|began| format!(" (for {})", since(began, at)));
    let mut lines = vec![format!("  {}{age}", entry.message)];
    if entry.count > 1 {
        let names = entry.subjects.iter().map(|subject| {
            let parts = [
                subject.namespace.as_ref().map(ToString::to_string),
                subject.app.as_ref().map(ToString::to_string),
                subject.cluster.as_ref().map(ToString::to_string),
                subject.node.as_ref().map(ToString::to_string),
                subject.hub.clone(),
            ];
            parts.into_iter().flatten().collect::<Vec<_>>().join("/")
        });
        let more = if entry.subjects.len() < entry.count as usize { ", …" } else { "" };
        lines.push(format!("    {}{more}", names.collect::<Vec<_>>().join(", ")));
    }
    lines.push(format!("    Next: {}", entry.next));
    lines.extend(entry.command.as_ref().map(|command| format!("    Run:  {command}")));
    lines
}

/// Renders a summary. Ages count from its own time, so they need no clock that agrees with the member's.
pub(crate) fn summary(view: &SummaryView) -> String {
    let counts = &view.counts;
    let clusters = [
        (counts.clusters_degraded, "degraded"),
        (counts.clusters_silent, "unreachable"),
        (counts.clusters_unknown, "unknown"),
    ];
    let apps = [
        (counts.apps_changing, "progressing"),
        (counts.apps_short, "degraded"),
        (counts.apps_failed, "failed"),
        (counts.apps_unknown, "unknown"),
    ];
    let is_past = view.cursor.is_empty();
    let mut lines: Vec<String> =
        is_past.then(|| format!("{:<10}{}", "At", rfc3339(view.at))).into_iter().collect();
    lines.extend([
        count_line("Clusters", counts.clusters_well, counts.clusters, "healthy", &clusters),
        count_line("Nodes", counts.nodes_ready, counts.nodes, "ready", &[]),
        count_line("Apps", counts.apps_well, counts.apps, "healthy", &apps),
        count_line("Replicas", counts.replicas_ready, counts.replicas_wanted, "ready", &[]),
        String::new(),
    ]);
    let heading = match (view.attention.is_empty(), view.warnings.is_empty()) {
        (false, _) => "Needs attention",
        (true, true) => "Nothing needs attention.",
        (true, false) => "See the warnings. Nothing else that is known needs attention.",
    };
    lines.push(heading.to_owned());
    lines.extend(view.attention.iter().flat_map(|entry| attention_lines(entry, view.at)));
    if !view.changes.is_empty() {
        lines.extend([String::new(), "Last changes".to_owned()]);
    }
    let shown = || view.changes.iter().take(CHANGES_SHOWN);
    let width = shown().map(|change| since(change.at, view.at).len()).max().unwrap_or(0);
    for change in shown() {
        let when = if is_past { "before" } else { "ago" };
        lines.push(format!("  {:>width$} {when}  {}", since(change.at, view.at), sentence(change)));
    }
    lines.iter().map(|line| clean(line) + "\n").collect()
}
