//! Classes, reports and folders for tests.

use std::collections::BTreeMap;
use std::path::Path;

use codeco_protocol::api::Selector;
use codeco_protocol::sources::{ClassReport, Connector, Source, SourceClass, SourceState, WatchState};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::SourceFolders;
use super::moment::Moment;

pub(super) fn class(name: &str) -> SourceClass {
    SourceClass {
        name: name.to_owned(),
        connector: Connector::Folder,
        nodes: Selector::default(),
        period: Micros::from_secs(10),
        stale_after: Micros::from_secs(30),
        settle: Micros::from_secs(10),
        exclusive: false,
        residency: Vec::new(),
        namespaces: Vec::new(),
        attributes: BTreeMap::new(),
    }
}

/// Returns the report of a connector that finds these fresh sources.
pub(super) fn finding<T: ToString>(ids: impl IntoIterator<Item = T>) -> ClassReport {
    let source = |id: T| Source { id: id.to_string(), state: SourceState::Fresh.into(), ..Source::default() };
    let sources = ids.into_iter().map(source).collect();
    ClassReport { watch: WatchState::Watching.into(), sources, ..ClassReport::default() }
}

/// Returns clocks that agree, `seconds` after a boot.
pub(super) fn at(seconds: u64) -> Moment {
    Moment { boot: BootTime(seconds * 1_000_000), wall: WallTime(1_000_000_000 + seconds * 1_000) }
}

/// Returns the sources of a report as `ID:STATE`.
pub(super) fn states(report: &ClassReport) -> String {
    let states = report.sources.iter().map(|source| format!("{}:{:?}", source.id, source.state()));
    states.collect::<Vec<_>>().join(" ")
}

impl SourceFolders {
    pub(in crate::mdm) fn under(root: &Path) -> Self {
        Self {
            sysfs: root.join("sys"),
            dev: "/dev".into(),
            features: root.join("features"),
            credentials: root.join("credentials"),
        }
    }
}
