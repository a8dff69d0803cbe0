//! What a connector is given, and how it reports.
//!
//! A connector is a future that watches one class. It is dropped when the class changes or no longer selects the
//! node. Its class is blind until its first report, and again once it returns, panics or misses a deadline that it
//! has set itself; it then starts anew, after a growing delay.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::process::Member;
use codeco_protocol::sources::{ClassReport, SourceClass};
use codeco_protocol::units::BootTime;
use tokio::sync::watch;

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
#[derive(Clone)]
pub(super) struct Reporter {
    deliver: Arc<dyn Fn(ClassReport) + Send + Sync>,
    deadline: watch::Sender<Option<BootTime>>,
}

impl Reporter {
    /// Returns a reporter that passes each report to `deliver`.
    pub(super) fn new(deliver: impl Fn(ClassReport) + Send + Sync + 'static) -> Self {
        Self { deliver: Arc::new(deliver), deadline: watch::Sender::default() }
    }

    /// Replaces all that is known of the class, and lifts the deadline. A repeated report publishes nothing.
    ///
    /// A connector fills in `watch`, `reach`, `sources`, and what it has of `left_out`, `problem` and
    /// `round_trip_us`. The rest is done for it:
    ///
    /// - The class's settings and attributes are added, passwords are hidden, and all bounds are applied.
    /// - A `since_ms` of zero stands for the time at which the state was first reported.
    /// - A source that is no longer listed is gone if its reach is the node, and dropped otherwise.
    /// - A blind report needs no sources: the earlier ones stay, as unknown.
    pub(super) fn report(&self, report: ClassReport) {
        self.deadline.send_if_modified(|deadline| deadline.take().is_some());
        (self.deliver)(report);
    }

    /// Declares that the connector hangs unless it reports, or calls this again, within `span`.
    pub(super) fn expect_within(&self, span: Duration) {
        self.deadline.send_replace(Some(boot_now() + span.into()));
    }
}
