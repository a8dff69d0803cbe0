//! A container's log, read page by page.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::output::{from_base64, to_base64};
use crate::units::WallTime;

/// The part of a log to read. Of several beginnings the latest counts, and without any the whole log is read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct LogSelection {
    /// Name of the container. Defaults to the first.
    pub container: Option<String>,
    /// The node to ask, as `CLUSTER/NODE`. Defaults to the one that runs the replica.
    pub node: Option<String>,
    /// True for the last run that another has followed, or on a node that the replica has left, its last run there.
    pub previous: bool,
    /// Begins this many seconds ago.
    pub since_seconds: Option<u64>,
    /// Begins this many lines before the end.
    pub tail_lines: Option<u32>,
    /// Begins this many bytes before the end.
    pub tail_bytes: Option<u32>,
    /// True to leave out a line that `tailBytes` would cut.
    pub whole_lines: bool,
    /// True to put its time before each line.
    pub timestamps: bool,
    /// The `next` of the page before. It replaces the beginnings above.
    pub after: Option<String>,
    /// Ends at this time. With the `at` of the first page, a reader comes to an end however fast the log grows.
    pub until: Option<u64>,
}

/// A piece of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LogPage {
    /// Name of the container.
    pub container: String,
    /// The output, in Base64. A page may end within a line.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    #[schemars(with = "String", extend("contentEncoding" = "base64"))]
    pub text: Vec<u8>,
    /// The `after` for the next page.
    pub next: String,
    /// True if the next page is there already.
    pub more: bool,
    /// The time on the node.
    pub at: WallTime,
    /// With `previous`: the run that the page is of. Absent if the node has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<PreviousRun>,
    /// Remarks for the reader, such as on output that was discarded before it was read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// A run of a container that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PreviousRun {
    /// True for a run of the present copy, and false for one of a copy that was replaced.
    pub same_copy: bool,
}
