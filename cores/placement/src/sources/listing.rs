//! The sources that each node of a cluster can use, by the facts alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_membership::Views;
use codeco_protocol::ids::NodeId;
use codeco_protocol::sources::{ClassReport, NodeSources, Reach, Source, SourceState, WatchState};

/// The facts of one cluster's nodes. A node that is missing has unknown sources.
pub type SourcesByNode = BTreeMap<NodeId, Arc<NodeSources>>;

/// Reads the facts of `nodes`. For decisions these must be the live nodes of one cluster, because the last fact of a
/// silent node says nothing about the present.
#[must_use]
pub fn sources_by_node(views: &Views, nodes: impl IntoIterator<Item = NodeId>) -> SourcesByNode {
    nodes.into_iter().filter_map(|node| Some((node, Arc::new(views.get(node)?.sources()?)))).collect()
}

/// The nodes for which one listing holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scope {
    Node(NodeId),
    /// The nodes of one broker, named by a digest of its address.
    Broker(u64),
}

impl Scope {
    pub(super) fn of(node: NodeId, report: &ClassReport) -> Self {
        match report.reach() {
            Reach::Node => Self::Node(node),
            Reach::Cluster => Self::Broker(digest(&report.broker)),
        }
    }
}

/// Returns the FNV-1a digest of an address.
fn digest(address: &str) -> u64 {
    address
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// A source as one node lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listing<'a> {
    /// Name of the class.
    pub class: &'a str,
    /// The node that lists it.
    pub watcher: NodeId,
    /// That node's report on the class. With [`Reach::Cluster`], each node that has the same broker and is not blind can
    /// use the source.
    pub report: &'a ClassReport,
    /// The source.
    pub source: &'a Source,
    /// Its position in the report.
    pub index: usize,
}

impl Listing<'_> {
    /// Returns the state, which is unknown unless the node watches the class.
    #[must_use]
    pub fn state(&self) -> SourceState {
        if self.report.watch() == WatchState::Watching { self.source.state() } else { SourceState::Unknown }
    }

    pub(super) fn scope(&self) -> Scope {
        Scope::of(self.watcher, self.report)
    }

    /// Returns the rank among the listings of one source by several watchers. Data that any of them gets prove it alive.
    fn rank(&self) -> u8 {
        match self.state() {
            SourceState::Unknown => 0,
            SourceState::Gone => 1,
            SourceState::Stale => 2,
            SourceState::Fresh => 3,
        }
    }
}

/// Returns the sources of one cluster by class and id: one of [`Reach::Node`] for each node that lists it, and one of
/// [`Reach::Cluster`] once for each broker.
#[must_use]
pub fn listings(nodes: &SourcesByNode) -> Vec<Listing<'_>> {
    let mut best: BTreeMap<(&str, &str, Scope), Listing<'_>> = BTreeMap::new();
    for (watcher, fact) in nodes {
        for (class, report) in &fact.classes {
            for (index, source) in report.sources.iter().enumerate() {
                let listing = Listing { class, watcher: *watcher, report, source, index };
                let kept = best.entry((class, &source.id, listing.scope())).or_insert(listing);
                if listing.rank() > kept.rank() {
                    *kept = listing;
                }
            }
        }
    }
    best.into_values().collect()
}
