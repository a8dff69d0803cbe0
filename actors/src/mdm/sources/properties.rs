//! The connectors for what the node has already: its extended resources and its labels.

use std::collections::BTreeMap;

use codeco_protocol::api::Selector;
use codeco_protocol::sources::{ClassReport, NODE_SOURCES_MAX, Source, SourceState, WatchState};

use super::OwnSources;
use super::job::{Job, blind};
use crate::mdm::labels::OwnLabels;

/// Reports one source for each unit of the resource.
pub(super) async fn watch_resource(job: &Job, resource: &str) -> Result<(), String> {
    let node = job.member.full_name();
    let mut resources = OwnSources::of(&job.member).resources.subscribe();
    loop {
        let report = resources.borrow_and_update().as_ref().map(|all| units(&node, resource, all));
        job.reporter.report(report.unwrap_or_default());
        resources.changed().await.map_err(|error| error.to_string())?;
    }
}

/// Reports the node itself as a source, while its own labels match.
pub(super) async fn watch_labels(job: &Job, selector: &Selector) -> Result<(), String> {
    let mut changes = OwnLabels::of(&job.member).subscribe();
    loop {
        let labels = changes.borrow_and_update().clone();
        let matches = selector.matches(|key| labels.get(key).map(String::as_str));
        job.reporter.report(watching(matches.then(|| job.member.full_name())));
        changes.changed().await.map_err(|error| error.to_string())?;
    }
}

fn units(node: &str, resource: &str, all: &BTreeMap<String, u64>) -> ClassReport {
    match all.get(resource) {
        None => watching([]),
        // A kubelet keeps the resource of a plugin that is away, with no allocatable unit (`GetCapacity` in its
        // pkg/kubelet/cm/devicemanager/manager.go). The devices are still there then.
        Some(0) => {
            blind(format!("the node has no unit of {resource} now, as while its device plugin restarts"))
        }
        Some(count) => {
            let report = watching((0..*count).take(NODE_SOURCES_MAX).map(|unit| format!("{node}/{unit}")));
            let left_out = u32::try_from(count - report.sources.len() as u64).unwrap_or(u32::MAX);
            ClassReport { left_out, ..report }
        }
    }
}

fn watching(ids: impl IntoIterator<Item = String>) -> ClassReport {
    let source = |id| Source { id, state: SourceState::Fresh.into(), ..Source::default() };
    let sources = ids.into_iter().map(source).collect();
    ClassReport { watch: WatchState::Watching.into(), sources, ..ClassReport::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mdm::sources::samples::states;

    #[test]
    fn units_are_sources_and_an_absent_plugin_takes_none_away() {
        let with = |count| units("c/n", "a.io/gpu", &[("a.io/gpu".to_owned(), count)].into());
        assert_eq!(states(&with(2)), "c/n/0:Fresh c/n/1:Fresh");
        assert_eq!((with(1_000).sources.len(), with(1_000).left_out), (256, 744));
        assert_eq!(with(0).watch(), WatchState::Blind);
        assert_eq!(units("c/n", "a.io/gpu", &BTreeMap::new()), watching([]));
    }
}
