//! Classes of sources, checked and with their defaults, as connectors and cores use them.

use std::collections::BTreeMap;

use crate::api::Selector;
use crate::ids::Namespace;
use crate::units::Micros;

/// The classes of a fleet, by name.
pub type SourceClasses = BTreeMap<String, SourceClass>;

/// A kind of source, and the way to find its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceClass {
    /// Name in the fleet, a DNS label.
    pub name: String,
    /// The way in which nodes find the sources.
    pub connector: Connector,
    /// The nodes that look for them, by their own labels and those of their cluster.
    pub nodes: Selector,
    /// Usual time between two data of a source; also the time between two probes.
    pub period: Micros,
    /// Silence after which a source is stale. Longer than `period`, so that jitter changes no fact.
    pub stale_after: Micros,
    /// Time for which a change must last before work follows it.
    pub settle: Micros,
    /// True if a source serves one copy at a time.
    pub exclusive: bool,
    /// The regions that the data must not leave; empty means any.
    pub residency: Vec<String>,
    /// The namespaces that may need the class, each of which may end in `*`; empty means all.
    pub namespaces: Vec<String>,
    /// Attributes that every source of the class gets.
    pub attributes: BTreeMap<String, String>,
}

impl SourceClass {
    /// Returns `true` if the applications of a namespace may need the class.
    #[must_use]
    pub fn allows(&self, namespace: &Namespace) -> bool {
        let name = namespace.as_str();
        let matches =
            |own: &String| own.strip_suffix('*').map_or(own == name, |prefix| name.starts_with(prefix));
        self.namespaces.is_empty() || self.namespaces.iter().any(matches)
    }
}

/// A way to find sources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Connector {
    /// Devices that the kernel lists.
    Sysfs(Sysfs),
    /// JSON files that other programs write into the node's folder of features.
    Folder,
    /// Topics of a broker.
    Mqtt(Mqtt),
    /// One source that answers a probe.
    Probe(Probe),
    /// The units of the node's extended resource with this name, as a device plugin of Kubernetes offers them.
    Resource(String),
    /// One source on each node whose labels match.
    Labels(Selector),
}

/// The part of sysfs that is searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subsystem {
    /// `bus/usb`.
    Usb,
    /// `bus/pci`.
    Pci,
    /// `class/tty`.
    Serial,
    /// `class/video4linux`.
    Video,
}

/// A match on devices. Codes are hexadecimal, in lower case and without `0x`; a missing one matches all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sysfs {
    /// The part of sysfs to search.
    pub subsystem: Subsystem,
    /// Id of the vendor.
    pub vendor: Option<String>,
    /// Id of the product.
    pub product: Option<String>,
    /// Beginning of the class code of the device, or of one of its interfaces.
    pub class: Option<String>,
}

/// Topics of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mqtt {
    /// `HOST:PORT`. Each site may resolve the name to a broker of its own.
    pub broker: String,
    /// Label of the node or its cluster whose value replaces `broker` there.
    pub broker_label: Option<String>,
    /// A topic filter. What its wildcards match is the id of a source.
    pub topic: String,
    /// True if births and deaths of Sparkplug B decide, and silence does not.
    pub sparkplug: bool,
    /// True if the broker speaks TLS.
    pub tls: bool,
    /// Name of the folder, in the node's folder of credentials, with `username`, `password` and `ca.crt`. So no
    /// password is part of a class.
    pub credentials: Option<String>,
}

/// A probe of one source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The thing that is asked.
    pub target: ProbeTarget,
    /// As [`Mqtt::credentials`]; the folder may hold a `token` instead.
    pub credentials: Option<String>,
}

/// The target of a probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeTarget {
    /// `HOST:PORT` accepts a connection.
    Tcp(String),
    /// A URL answers with success.
    Http(String),
    /// A file keeps changing.
    File(String),
    /// A query has a result.
    Prometheus {
        /// URL of the server.
        url: String,
        /// The query, in PromQL.
        query: String,
    },
}
