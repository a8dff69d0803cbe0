//! The files of the log, in the folder `changes` of the member's state.
//!
//! Each table has a ring of files for each of its two rings, and a checkpoint with all its states. As with events,
//! nothing is synced and nothing depends on it: a damaged file only loses history.

use std::io::{BufReader, BufWriter, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use codeco_fabric::evidence::RingFile;
use codeco_protocol::api::JsonLine;
use codeco_protocol::atomic_file::{Durability, PRIVATE, replace_with};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::log::{ChangeLog, Keeper};
use super::table::{Record, Ring, State, Table};

/// Bytes of one segment of a ring.
const SEGMENT_BYTES: u64 = 1 << 20;
/// Number of records after which a table gets a new checkpoint. A segment has room for as many of 1 KiB, which is
/// more than most take, so the rings reach back to it.
const RECORDS_PER_CHECKPOINT: u64 = if cfg!(test) { 8 } else { 1_024 };
const SPAN_FILE: &str = "span.json";
const FIGURES_FILE: &str = "figures.json";

struct Line<'a, S: State>(&'a Record<S>);

impl<S: State> JsonLine for Line<'_, S> {
    fn to_line(&self) -> Option<Vec<u8>> {
        let mut line = serde_json::to_vec(self.0).ok()?;
        line.push(b'\n');
        Some(line)
    }
}

/// Reads a file. One that is missing or damaged gives the default.
fn read<T: DeserializeOwned + Default>(path: &Path) -> T {
    let Ok(file) = std::fs::File::open(path) else { return T::default() };
    serde_json::from_reader(BufReader::new(file)).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "a part of the log of changes is lost");
        T::default()
    })
}

fn write(path: &Path, value: &impl Serialize) {
    let written = replace_with(path, PRIVATE, Durability::Unsynced, |file| {
        let mut writer = BufWriter::new(file);
        serde_json::to_writer(&mut writer, value)?;
        writer.flush()
    });
    if let Err(error) = written {
        tracing::debug!(%error, "a part of the log of changes is not saved");
    }
}

/// The files of one table.
#[derive(Debug)]
struct TableFiles {
    told: RingFile,
    quiet: RingFile,
    checkpoint: PathBuf,
    /// The version of the log up to which its records are written.
    saved: u64,
    /// The number of its records at its last checkpoint; `None` until this process has written one.
    checkpointed: Option<u64>,
}

impl TableFiles {
    /// Returns the files, the table, and the version of its checkpoint.
    fn open<S: State>(folder: &Path) -> (Self, Table<S>, u64) {
        let path = |ending: &str| folder.join(format!("{}{ending}", S::KIND));
        let checkpoint = path(".json");
        let (version, states): (u64, Vec<(S::Key, S)>) = read(&checkpoint);
        let (told, told_records) = RingFile::open(&path(".jsonl"), SEGMENT_BYTES);
        let (quiet, quiet_records) = RingFile::open(&path("-quiet.jsonl"), SEGMENT_BYTES);
        let table = Table::<S>::restore(version, states, told_records, quiet_records);
        let last = table.told.records.back().into_iter().chain(table.quiet.records.back());
        let saved = last.map(|record| record.version).max().unwrap_or(0);
        (Self { told, quiet, checkpoint, saved, checkpointed: None }, table, version)
    }

    fn save<S: State>(&mut self, table: &Table<S>, version: u64) {
        let saved = std::mem::replace(&mut self.saved, version);
        let append = |file: &mut RingFile, ring: &Ring<S>| {
            let first = ring.records.partition_point(|record| record.version <= saved);
            file.push_lines(ring.records.range(first..).filter_map(|record| Line(record).to_line()));
            ring.records.len() - first
        };
        let appended = append(&mut self.told, &table.told) + append(&mut self.quiet, &table.quiet);
        let count = table.told.count() + table.quiet.count();
        // The first records of each process bring a checkpoint, or one that restarts often would never write any.
        if appended > 0 && self.checkpointed.is_none_or(|earlier| count - earlier >= RECORDS_PER_CHECKPOINT) {
            self.checkpointed = Some(count);
            let states: Vec<_> = table.iter().map(|row| (row.key, row.state)).collect();
            write(&self.checkpoint, &(version, states));
        }
    }
}

/// The files of a log.
#[derive(Debug)]
pub(super) struct Store {
    folder: PathBuf,
    /// Those of clusters, nodes, hubs, applications and replicas.
    tables: [TableFiles; 5],
    /// The version of the log when its figures were last written.
    figures_saved: u64,
}

impl Store {
    /// Opens the log in `folder`, or an empty one.
    pub(super) fn open(folder: &Path, keeper: Keeper) -> (Self, ChangeLog) {
        if let Err(error) = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder) {
            tracing::warn!(path = %folder.display(), %error, "the log of changes is not kept on disk");
        }
        let (cluster_files, clusters, clusters_version) = TableFiles::open(folder);
        let (node_files, nodes, nodes_version) = TableFiles::open(folder);
        let (hub_files, hubs, hubs_version) = TableFiles::open(folder);
        let (app_files, apps, apps_version) = TableFiles::open(folder);
        let (replica_files, replicas, replicas_version) = TableFiles::open(folder);
        let log = ChangeLog {
            keeper,
            clusters,
            nodes,
            hubs,
            apps,
            replicas,
            figures: read(&folder.join(FIGURES_FILE)),
            span: read(&folder.join(SPAN_FILE)),
            // A record of a lower version than a checkpoint would not be replayed.
            version: clusters_version
                .max(nodes_version)
                .max(hubs_version)
                .max(apps_version)
                .max(replicas_version),
            ..ChangeLog::default()
        };
        let tables = [cluster_files, node_files, hub_files, app_files, replica_files];
        (Self { folder: folder.to_owned(), tables, figures_saved: 0 }, log)
    }

    /// Writes the records that are new.
    pub(super) fn save_records(&mut self, log: &ChangeLog) {
        let [clusters, nodes, hubs, apps, replicas] = &mut self.tables;
        clusters.save(&log.clusters, log.version);
        nodes.save(&log.nodes, log.version);
        hubs.save(&log.hubs, log.version);
        apps.save(&log.apps, log.version);
        replicas.save(&log.replicas, log.version);
    }

    /// Writes the times at which the log was kept, and the figures if a cluster has changed.
    pub(super) fn save_span(&mut self, log: &ChangeLog) {
        write(&self.folder.join(SPAN_FILE), &log.span);
        let saved = std::mem::replace(&mut self.figures_saved, log.version);
        if log.cell_versions.values().any(|version| *version > saved) {
            write(&self.folder.join(FIGURES_FILE), &log.figures);
        }
    }
}
