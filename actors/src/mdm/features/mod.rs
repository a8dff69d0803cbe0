//! The files in which operators and other programs describe this node, and the actor `features`, which reads them.
//!
//! | file | concept |
//! |---|---|
//! | `folder` | reads the folder of features |
//! | `nfd` | the feature files of Node Feature Discovery, which give labels |
//! | `reader` | one reading of the folder and the configuration file |
//! | `records` | the JSON files, which give sources |
//! | `settling` | delays the loss of a label |

mod folder;
mod nfd;
mod reader;
mod records;
mod settling;

use std::sync::Arc;

use codeco_fabric::clock::{GridTimer, boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, task_child};
use codeco_protocol::api::EventType;
use codeco_protocol::text::one_line;
use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::Micros;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::labels::{Origin, OwnLabels};
use super::sources::SourceFolders;
use super::watching::{FAST_SCAN, FileWatch, GATHER, SLOW_SCAN, scan_patiently};
#[cfg(test)]
pub(super) use folder::FileState;
pub(super) use folder::SourceFiles;
pub use nfd::FeatureFile;
pub use reader::{ConfiguredLabels, LabelFile};
use reader::{Reader, Reading};
pub use records::{Record, read_records};

/// Interval between looks for a folder that does not exist. The actor `host` wakes the process then anyway.
const LOOK_INTERVAL: Micros = Micros::from_secs(10);
/// The rate of events about mistakes in files.
const EVENTS: Rate = Rate::every(Micros::from_secs(60), 10);

/// A mistake in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineError {
    /// Number of the line, from 1.
    pub line: usize,
    /// The mistake, for users.
    pub message: String,
}

impl LineError {
    fn in_file(&self, name: &str) -> String {
        format!("{name}:{}: {}", self.line, self.message)
    }
}

/// The knowledge of the folder's JSON files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Listing {
    /// The actor that reads them is starting.
    #[default]
    Unread,
    /// The folder cannot be read, for this reason.
    Failed(String),
    Read(Arc<SourceFiles>),
}

/// The results of the last reading, other than labels.
#[derive(Debug, Default)]
pub(super) struct Features {
    listing: watch::Sender<Listing>,
    label_problems: Mutex<Vec<String>>,
    wanted: Notify,
}

impl Features {
    pub(super) fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Returns a receiver of the JSON files. While there is one, even the folder's creation is noticed at once.
    pub(super) fn subscribe(&self) -> watch::Receiver<Listing> {
        let receiver = self.listing.subscribe();
        self.wanted.notify_one();
        receiver
    }

    pub(super) fn listing(&self) -> Listing {
        self.listing.borrow().clone()
    }

    pub(super) fn label_problems(&self) -> Vec<String> {
        self.label_problems.lock().clone()
    }

    fn set_listing(&self, listing: Listing) {
        self.listing.send_if_modified(|present| {
            let is_changed = *present != listing;
            *present = listing;
            is_changed
        });
    }
}

/// Reads the files once, so that the node never shows without their labels, and returns the actor `features`.
pub(super) fn open(
    member: &Arc<Member>,
    folders: &Arc<SourceFolders>,
    configured: ConfiguredLabels,
) -> ChildSpec {
    let actor = Arc::new(Actor {
        has_label_file: configured.file.is_some(),
        reader: Arc::new(Mutex::new(Reader::open(&member.state, Arc::clone(folders), configured))),
        folders: Arc::clone(folders),
        features: Features::of(member),
        member: Arc::clone(member),
        events: Mutex::default(),
    });
    let first = actor.reader.lock().read(boot_now(), wall_now(), &FileWatch::default());
    actor.take(first);
    task_child("features", Policy::default(), move || Arc::clone(&actor).follow())
}

/// The state of the actor. It outlasts a restart, so that no label is lost with it.
struct Actor {
    member: Arc<Member>,
    features: Arc<Features>,
    folders: Arc<SourceFolders>,
    has_label_file: bool,
    reader: Arc<Mutex<Reader>>,
    events: Mutex<TokenBucket>,
}

impl Actor {
    async fn follow(self: Arc<Self>) -> Result<(), String> {
        let _unread = scopeguard::guard((), |()| self.features.set_listing(Listing::Unread));
        let timer = GridTimer::default();
        let mut files = Arc::new(FileWatch::default());
        loop {
            let has_work = self.has_work();
            // A user has 128 instances of inotify by default, and a machine may run hundreds of agents.
            if has_work && !files.is_open() {
                files = Arc::new(FileWatch::open());
            }
            let reading = self.read(&files).await?;
            let due = reading.due;
            self.take(reading);
            let interval = match (files.end_round(), self.has_connectors()) {
                (true, _) => SLOW_SCAN,
                (false, true) => FAST_SCAN,
                (false, false) => LOOK_INTERVAL,
            };
            loop {
                let next_scan = GridTimer::next(interval);
                tokio::select! {
                    () = timer.until(Some(due.map_or(next_scan, |due| due.min(next_scan)))) => {}
                    () = self.features.wanted.notified() => {}
                    () = files.changed() => {
                        tokio::time::sleep(GATHER).await;
                        files.take_notices();
                    }
                }
                if has_work || due.is_some() || self.has_work() {
                    break;
                }
            }
        }
    }

    fn has_connectors(&self) -> bool {
        self.features.listing.receiver_count() > 0
    }

    fn has_work(&self) -> bool {
        self.has_label_file || self.has_connectors() || self.folders.features.exists()
    }

    async fn read(&self, files: &Arc<FileWatch>) -> Result<Reading, String> {
        let reader = Arc::clone(&self.reader);
        let files = Arc::clone(files);
        let on_late = || {
            let problem = format!("reading {} hangs", self.folders.features.display());
            self.features.set_listing(Listing::Failed(problem));
        };
        scan_patiently(move || reader.lock().read(boot_now(), wall_now(), &files), on_late).await
    }

    fn take(&self, reading: Reading) {
        let labels = OwnLabels::of(&self.member);
        labels.set(Origin::Folder, reading.folder_labels);
        labels.set(Origin::Configured, reading.configured_labels);
        let listing = reading.sources.map_or_else(Listing::Failed, |files| Listing::Read(Arc::new(files)));
        self.features.set_listing(listing);
        let earlier = std::mem::replace(&mut *self.features.label_problems.lock(), reading.problems.clone());
        for problem in reading.problems.iter().filter(|problem| !earlier.contains(problem)) {
            if self.events.lock().try_take(boot_now(), EVENTS, 1) {
                self.member.events.record(NewEvent {
                    kind: EventType::Warning,
                    reason: "LabelsRefused",
                    object_kind: "Node",
                    object: self.member.name.clone(),
                    message: one_line(format_args!("{problem}")),
                });
            }
        }
    }
}
