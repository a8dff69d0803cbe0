//! The node's sources, for the rest of its agent.

use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_protocol::sources::NodeSources;
use tokio::sync::watch;

/// The sources that this node has published last.
///
/// It has no class until MDM has started, and each class is blind until its connector has a result. Both mean
/// that the sources are unknown.
#[derive(Debug, Default)]
pub struct OwnSources {
    published: watch::Sender<Arc<NodeSources>>,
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
}
