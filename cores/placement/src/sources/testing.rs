//! Facts and needs for tests.

use std::sync::Arc;

use codeco_protocol::ids::MemberId;
use codeco_protocol::sources::{ClassReport, Need, NodeSources, Reach, Source, SourceState, WatchState};
use codeco_protocol::units::Micros;

use super::SourcesByNode;

pub(crate) const SETTLE: Micros = Micros::from_secs(10);
pub(crate) const STALE_AFTER: Micros = Micros::from_secs(30);

/// Returns the report of a node that watches these sources, given by id and state.
pub(crate) fn report(reach: Reach, sources: &[(&str, SourceState)]) -> ClassReport {
    let source = |(id, state): &(&str, SourceState)| Source {
        id: (*id).to_owned(),
        state: (*state).into(),
        ..Source::default()
    };
    ClassReport {
        watch: WatchState::Watching.into(),
        reach: reach.into(),
        sources: sources.iter().map(source).collect(),
        stale_after_us: STALE_AFTER.0,
        settle_us: SETTLE.0,
        ..ClassReport::default()
    }
}

/// Returns the facts of nodes that each have one report, on `class`.
pub(crate) fn facts(
    class: &str,
    reports: impl IntoIterator<Item = (MemberId, ClassReport)>,
) -> SourcesByNode {
    let fact = |report| Arc::new(NodeSources { classes: [(class.to_owned(), report)].into() });
    reports.into_iter().map(|(node, report)| (node, fact(report))).collect()
}

pub(crate) fn need(class: &str) -> Need {
    Need { class: class.to_owned(), ..Need::default() }
}
