//! The node's sources, for the actors of MDM and the rest of its agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_placement::ledger::Ledger;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::resources::Resources;
use codeco_protocol::sources::NodeSources;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::book::{Assignment, Book, InUse};

/// The sources that this node has published last.
///
/// It has no class until MDM has started, and each class is blind until its connector has a result. Both mean
/// that the sources are unknown.
#[derive(Debug, Default)]
pub struct OwnSources {
    published: watch::Sender<Arc<NodeSources>>,
    /// It outlasts the restart of any actor.
    pub(super) book: Mutex<Book>,
    /// Wakes the actor `fact` after a change of the book.
    pub(super) news: Notify,
    pub(super) assignments: watch::Sender<Vec<Assignment>>,
    /// The node's extended resources; `None` until its runtime has told them.
    pub(super) resources: watch::Sender<Option<BTreeMap<String, u64>>>,
}

impl OwnSources {
    /// Returns those of `member`.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Returns the present sources.
    #[must_use]
    pub fn get(&self) -> Arc<NodeSources> {
        Arc::clone(&self.published.borrow())
    }

    /// Returns a receiver that wakes with each change.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<NodeSources>> {
        self.published.subscribe()
    }

    /// Replaces the sources. Only MDM and tests call this.
    pub fn set(&self, sources: NodeSources) {
        self.published.send_replace(Arc::new(sources));
    }

    /// Tells the classes with `resource` what the node has.
    pub fn set_capacity(&self, capacity: &Resources) {
        self.resources.send_if_modified(|known| {
            known.replace(capacity.extended.clone()).as_ref() != Some(&capacity.extended)
        });
    }

    /// Keeps the sources of the ledger's copies in the fact, however many others there are.
    pub(crate) fn observe_copies(&self, ledger: &Ledger, changed: &[&ReplicaId]) {
        let mut changed_specs = changed.iter().filter_map(|replica| ledger.entry(replica)?.spec.as_ref());
        if !self.book.lock().has_any_in_use() && changed_specs.all(|spec| spec.bound_sources().is_empty()) {
            return;
        }
        let mut in_use = InUse::new();
        let specs = ledger.entries().filter_map(|(_, entry)| entry.spec.as_ref());
        for bound in specs.flat_map(codeco_protocol::workload::WorkloadSpec::bound_sources) {
            in_use.entry(bound.class).or_default().insert(bound.id);
        }
        if self.book.lock().set_in_use(in_use) {
            self.news.notify_one();
        }
    }
}
