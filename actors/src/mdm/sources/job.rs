//! The task of a connector, and the way of its reports.
//!
//! A connector is a future that watches one class. It is dropped when the class changes or no longer selects the
//! node. Its class is blind until its first report, and again once it returns or panics; it then starts anew,
//! after a growing delay. A connector gives each of its calls a deadline, and reports itself blind past it.

use std::path::PathBuf;
use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_protocol::sources::{ClassReport, SourceClass};

/// The folders in which a node's connectors look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceFolders {
    /// The root of sysfs.
    pub sysfs: PathBuf,
    /// The folder of the device files. Every source's `device` is an absolute path under it.
    pub dev: PathBuf,
    /// The folder with feature files and JSON files of sources. It need not exist.
    pub features: PathBuf,
    /// The folder with a folder for each name of credentials. It need not exist.
    pub credentials: PathBuf,
}

/// The task of one connector.
pub(super) struct Job {
    /// The class. If a label names the broker here, `broker` is that label's value already.
    pub(super) class: SourceClass,
    pub(super) member: Arc<Member>,
    pub(super) folders: Arc<SourceFolders>,
    pub(super) reporter: Reporter,
}

/// The way of a connector's results to the node's fact.
pub(super) struct Reporter {
    deliver: Box<dyn Fn(ClassReport) + Send + Sync>,
}

impl Reporter {
    /// Returns a reporter that passes each report to `deliver`.
    pub(super) fn new(deliver: impl Fn(ClassReport) + Send + Sync + 'static) -> Self {
        Self { deliver: Box::new(deliver) }
    }

    /// Replaces all that is known of the class. A repeated report publishes nothing.
    ///
    /// A connector fills in `watch`, `reach`, `sources`, and what it has of `left_out`, `problem` and
    /// `round_trip_us`. The rest is done for it:
    ///
    /// - The class's settings and attributes are added, passwords are hidden, and all bounds are applied.
    /// - A `since_ms` of zero stands for the time at which the state was first reported.
    /// - A source that is no longer listed is gone if its reach is the node, and dropped otherwise.
    /// - A blind report needs no sources: the earlier ones stay, as unknown.
    pub(super) fn report(&self, report: ClassReport) {
        (self.deliver)(report);
    }
}

/// Returns the report of a connector that cannot tell.
pub(super) fn blind(problem: String) -> ClassReport {
    ClassReport { problem, ..ClassReport::default() }
}
