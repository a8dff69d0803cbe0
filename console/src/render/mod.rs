//! Human-readable output: pure functions from API views to text.

pub(crate) mod actor_detail;
pub(crate) mod actors;
pub(crate) mod apps;
mod certs;
mod checks;
mod classes;
pub(crate) mod clusters;
pub(crate) mod columns;
mod decisions;
pub(crate) mod differences;
mod endpoints;
mod events;
pub(crate) mod explain;
mod fields;
mod footprints;
pub(crate) mod graph;
mod links;
pub(crate) mod model_versions;
mod models;
pub(crate) mod nodes;
pub(crate) mod numbers;
pub(crate) mod present;
pub(crate) mod queries;
pub(crate) mod rebalance;
pub(crate) mod recommendations;
pub(crate) mod replicas;
pub(crate) mod rollout;
pub(crate) mod runs;
pub(crate) mod scalers;
mod shadow;
pub(crate) mod sources;
mod summary;
mod table;
mod traffic;
pub(crate) mod usage;
pub(crate) mod values;
pub(crate) mod weeks;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use codeco_protocol::units::WallTime;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use fields::Fields;
pub(crate) use shadow::shadow;
pub(crate) use summary::summary;
pub(crate) use table::{Cell, Column, Table, TableOptions, Tone};
pub(crate) use traffic::bandwidth;

/// An application, or one of its services.
pub(crate) type Workload = (Namespace, AppName, Option<ServiceName>);

/// An API view that can be shown as a table row.
pub(crate) trait Row: Serialize + DeserializeOwned {
    /// Last path segment of the API route that lists this view.
    const PATH: &'static str;
    /// The table's columns.
    const COLUMNS: &'static [Column];
    /// Returns one cell per column.
    fn cells(&self, now: WallTime) -> Vec<Cell>;
    /// Returns `true` if `name`, as given on the command line, refers to this object.
    fn matches_name(&self, name: &str) -> bool;
    /// Returns the name that other commands accept, if objects of this kind have one.
    fn full_name(&self) -> Option<String> {
        None
    }
    /// Returns the application or service whose labels this object has, for `--selector`.
    fn workload(&self) -> Option<Workload> {
        None
    }
    /// Sorts a list that the API returns in the order of uids.
    fn sort(_: &mut [Self]) {}
    /// Removes the objects whose name has passed to another one.
    fn drop_superseded(_: &mut Vec<Self>) {}
    /// Returns `true` if the default table leaves this object out.
    fn is_hidden_by_default(&self) -> bool {
        false
    }
    /// Identifies a record of the past, such as an event. Objects with a current state return `None`.
    fn record(&self) -> Option<Record> {
        None
    }
}

/// The identity of an event or a decision, and its last occurrence.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Record {
    pub(crate) id: u64,
    pub(crate) at: WallTime,
    pub(crate) count: u64,
}

impl Record {
    fn new(identity: impl Hash, at: WallTime, count: u64) -> Self {
        Self { id: BuildHasherDefault::<DefaultHasher>::new().hash_one(identity), at, count }
    }
}

/// Builds a table from `rows`.
pub(crate) fn table<R: Row>(rows: &[R], now: WallTime) -> Table {
    Table { columns: R::COLUMNS, rows: rows.iter().map(|row| row.cells(now)).collect() }
}

/// Replaces control characters, including newlines, with spaces, so that names and messages cannot inject
/// terminal escape sequences.
pub(crate) fn clean(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Like [`clean`], but keeps newlines, tabs and sequences that only set colours.
pub(crate) fn clean_output(text: &str) -> String {
    let sets_colours = |rest: &str| {
        let parameters = rest.strip_prefix("\x1b[");
        parameters.is_some_and(|rest| {
            rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').starts_with('m')
        })
    };
    let is_kept =
        |index: usize, c: char| !c.is_control() || c == '\n' || c == '\t' || sets_colours(&text[index..]);
    text.char_indices().map(|(index, c)| if is_kept(index, c) { c } else { ' ' }).collect()
}

/// Like [`clean`], but keeps newlines.
pub(crate) fn clean_lines(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect()
}
