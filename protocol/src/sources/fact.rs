//! The fact in which a node lists its sources. It holds states and no ages, so steady sources never change it.

use std::collections::BTreeMap;

use crate::extension::{Content, numbers};

/// Maximum number of sources in a node's fact.
pub const NODE_SOURCES_MAX: usize = 256;
/// Maximum number of attributes of a source.
pub const ATTRIBUTES_MAX: usize = 16;
/// Longest id, address, path, or attribute's name or value, in bytes.
pub const SOURCE_TEXT_MAX: usize = 253;

/// The state of a source, as its watcher knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum SourceState {
    /// The watcher cannot tell. A state of a later version reads as this one.
    Unknown = 0,
    /// It is present, or its data arrive.
    Fresh = 1,
    /// It has been silent for longer than its class allows.
    Stale = 2,
    /// It was unplugged, or has declared its end.
    Gone = 3,
}

/// A node's part in watching a class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum WatchState {
    /// Its connector has no result yet, or has failed. All its sources are unknown.
    Blind = 0,
    /// It lists the sources itself.
    Watching = 1,
    /// It reaches the broker, and leaves the subscription to another node of its cluster.
    Reaching = 2,
}

/// The nodes that can use a listed source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
pub enum Reach {
    /// Only the node that lists it. A source that a watching node does not list is gone from there.
    Node = 0,
    /// Each node of the cluster that watches or reaches the class. A source that nobody lists is unknown.
    Cluster = 1,
}

/// A device or a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Source {
    /// Id within its class. It is the same on every node, and after a reboot.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its [`SourceState`].
    #[prost(enumeration = "SourceState", tag = "2")]
    pub state: i32,
    /// The watcher's wall time of the last change of state, in milliseconds; of the last data, if it is stale.
    /// A new value tells a reader that it has missed a change.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// Its properties, such as `vendor`.
    #[prost(btree_map = "string, string", tag = "4")]
    pub attributes: BTreeMap<String, String>,
    /// Its address in the network, without a password; may be empty.
    #[prost(string, tag = "5")]
    pub address: String,
    /// Its device file on the node; may be empty.
    #[prost(string, tag = "6")]
    pub device: String,
}

/// A node's sources of one class. It repeats the settings that cores need, so they decide without the classes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassReport {
    /// The node's [`WatchState`].
    #[prost(enumeration = "WatchState", tag = "1")]
    pub watch: i32,
    /// The [`Reach`] of the sources.
    #[prost(enumeration = "Reach", tag = "2")]
    pub reach: i32,
    /// The sources, by ascending id.
    #[prost(message, repeated, tag = "3")]
    pub sources: Vec<Source>,
    /// Number of sources beyond [`NODE_SOURCES_MAX`] or unreadable. If there are any, one that is not listed is unknown.
    #[prost(uint32, tag = "4")]
    pub left_out: u32,
    /// The reason why the connector is blind, or what it could not read; may be empty.
    #[prost(string, tag = "5")]
    pub problem: String,
    /// Round trip from the node to the broker or the probed address, in microseconds. It is renewed only after a
    /// large change. `None` for a device of the node itself.
    #[prost(uint64, optional, tag = "6")]
    pub round_trip_us: Option<u64>,
    /// The class's `exclusive`.
    #[prost(bool, tag = "7")]
    pub exclusive: bool,
    /// The class's `stale_after`, in microseconds: the least age of a stale source.
    #[prost(uint64, tag = "8")]
    pub stale_after_us: u64,
    /// The class's `settle`, in microseconds.
    #[prost(uint64, tag = "9")]
    pub settle_us: u64,
    /// `HOST:PORT` of the node's broker; empty for other connectors. Only nodes of one broker share a subscription.
    #[prost(string, tag = "15")]
    pub broker: String,
    /// True if the reader has dropped the attributes of the sources from its copy, to save memory.
    #[prost(bool, tag = "16")]
    pub attributes_left_out: bool,
}

/// The sources of a node. A class that it does not look for has no entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeSources {
    /// The reports, by the name of the class.
    #[prost(btree_map = "string, message", tag = "1")]
    pub classes: BTreeMap<String, ClassReport>,
}

impl Content for NodeSources {
    const NUMBER: u16 = numbers::NODE_SOURCES;
}
