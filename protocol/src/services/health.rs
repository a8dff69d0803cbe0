//! The fact by which a node reports Services that its replicas fail to reach, node ports that it cannot open, and
//! Kubernetes objects that it cannot write. A healthy node publishes none.

use crate::extension::{Content, numbers};

/// The condition of an application that is `False` while calls to one of its Services fail.
pub const SERVICES_REACHABLE: &str = "ServicesReachable";
/// The condition of an application that is `False` while a node cannot open one of its node ports.
pub const PORTS_OPEN: &str = "PortsOpen";
/// The condition of an application that is `False` while one of its Kubernetes objects differs from its manifest.
pub const OBJECTS_SYNCED: &str = "ObjectsSynced";

/// The Services that a node cannot reach.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct UnreachableFact {
    /// The first failure of each application.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Unreachable>,
    /// The first closed node port of each application. Its `address` is `PORT/PROTOCOL`.
    #[prost(message, repeated, tag = "2")]
    pub closed_ports: Vec<Unreachable>,
    /// The first object of each application that a leader cannot write. Its `cause` names the object.
    #[prost(message, repeated, tag = "3")]
    pub unsynced_objects: Vec<Unreachable>,
}

impl UnreachableFact {
    /// Maximum number of entries in each list.
    pub const ENTRIES_MAX: usize = 16;
}

impl Content for UnreachableFact {
    const NUMBER: u16 = numbers::UNREACHABLE_SERVICES;
}

/// A Service whose calls fail.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Unreachable {
    /// The namespace of the caller.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// The application of the caller.
    #[prost(string, tag = "2")]
    pub app: String,
    /// The address, as `NAME:PORT`.
    #[prost(string, tag = "3")]
    pub address: String,
    /// The cause of the first failure, for people.
    #[prost(string, tag = "4")]
    pub cause: String,
    /// The time of the first failure, as a `WallTime`.
    #[prost(uint64, tag = "5")]
    pub since: u64,
}
