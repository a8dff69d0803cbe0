//! The labels of this node. They have several origins, each of which may change while the agent runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::demands::{ARCH_LABEL, HOSTNAME_LABEL, architecture};
use codeco_protocol::gossip::{HostFact, VOLATILE_FACTS};
use codeco_protocol::sources::SOURCES_LABEL;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::swm::LedgerRef;

/// Labels, by their keys.
pub type Labels = BTreeMap<String, String>;

/// The origin of labels. A later one overrides an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    /// Name, operating system and architecture.
    Standard,
    /// The host's facts and data sources.
    Host,
    /// The feature files.
    Folder,
    /// The runtime, or the Node of Kubernetes.
    Runtime,
    /// The agent's options.
    Configured,
    /// The abilities of this version, which no option can change.
    Agent,
}

/// The present labels of a node.
#[derive(Debug, Default)]
pub(crate) struct OwnLabels {
    by_origin: Mutex<BTreeMap<Origin, Labels>>,
    merged: watch::Sender<Arc<Labels>>,
}

impl OwnLabels {
    pub(crate) fn of(member: &Member) -> Arc<Self> {
        member.components.get()
    }

    /// Returns the labels in the form of a node's facts.
    pub(crate) fn pairs(&self) -> Vec<(String, String)> {
        Labels::clone(&self.merged.borrow()).into_iter().collect()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<Labels>> {
        self.merged.subscribe()
    }

    /// Replaces the labels of one origin.
    pub(super) fn set(&self, origin: Origin, labels: Labels) {
        self.change(origin, |present| *present = labels);
    }

    /// Sets the labels that every node has.
    pub(super) fn set_standard(&self, node: &str) {
        let standard = [
            (HOSTNAME_LABEL, node),
            ("kubernetes.io/os", std::env::consts::OS),
            (ARCH_LABEL, architecture(std::env::consts::ARCH)),
        ];
        self.set(Origin::Standard, standard.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
        self.set(Origin::Agent, [(SOURCES_LABEL.to_owned(), "true".to_owned())].into());
    }

    /// Adds the labels of a scan of the host. A fact that it lacks could not be read, so its label stays.
    pub(super) fn add_host(&self, host: &HostFact) {
        let steady = host.discovered.iter().filter(|(name, _)| !VOLATILE_FACTS.contains(&name.as_str()));
        let facts = steady.map(|(name, value)| (format!("fact/{name}"), value.clone()));
        let declared =
            host.data_sources.iter().map(|(name, value)| (format!("data-source/{name}"), value.clone()));
        self.change(Origin::Host, |present| present.extend(facts.chain(declared)));
    }

    fn change(&self, origin: Origin, change: impl FnOnce(&mut Labels)) {
        let mut by_origin = self.by_origin.lock();
        change(by_origin.entry(origin).or_default());
        let mut merged = Labels::new();
        for labels in by_origin.values() {
            merged.extend(labels.clone());
        }
        self.merged.send_if_modified(|present| {
            let is_changed = **present != merged;
            *present = Arc::new(merged);
            is_changed
        });
    }
}

/// Returns the actor `labels`, which follows those of the runtime and tells the ledger of each change.
pub(super) fn child(
    own: Arc<OwnLabels>,
    of_runtime: watch::Receiver<Labels>,
    ledger: LedgerRef,
) -> ChildSpec {
    loop_child("labels", move || forward(Arc::clone(&own), of_runtime.clone(), ledger.clone()))
}

async fn forward(own: Arc<OwnLabels>, mut of_runtime: watch::Receiver<Labels>, ledger: LedgerRef) {
    let mut merged = own.subscribe();
    loop {
        own.set(Origin::Runtime, of_runtime.borrow_and_update().clone());
        let Some(running) = ledger.running().await else { return };
        merged.mark_unchanged();
        // If the ledger fails now, it reads the present labels when it restarts.
        let _ = running.send(CoreMessage::Input(LedgerInput::Labels(own.pairs())));
        tokio::select! {
            _ = merged.changed() => {}
            // A runtime whose labels never change has dropped its sender.
            Ok(()) = of_runtime.changed() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn host(discovered: &[(&str, &str)]) -> HostFact {
        let data_sources = pairs(&[("camera-1", "rtsp://c")]);
        HostFact { discovered: pairs(discovered), data_sources, images: None, scan_interval_seconds: 60 }
    }

    #[test]
    fn later_origin_wins_and_the_earlier_value_returns_after_it() {
        let own = OwnLabels::default();
        let value = |key: &str| own.subscribe().borrow().get(key).cloned().unwrap_or_default();
        own.set_standard("node-1");
        own.set(
            Origin::Configured,
            pairs(&[("zone", "option"), (SOURCES_LABEL, "false")]).into_iter().collect(),
        );
        own.set(Origin::Runtime, pairs(&[("zone", "node")]).into_iter().collect());
        assert_eq!(
            [value("zone"), value(SOURCES_LABEL), value(HOSTNAME_LABEL)],
            ["option", "true", "node-1"]
        );
        own.set(Origin::Configured, Labels::new());
        assert_eq!(value("zone"), "node");
    }

    #[test]
    fn steady_facts_are_labels_and_a_poorer_scan_changes_none() {
        let own = OwnLabels::default();
        own.add_host(&host(&[("os", "Debian"), ("boot-id", "a"), ("disk-free", "49%")]));
        assert_eq!(own.pairs(), pairs(&[("data-source/camera-1", "rtsp://c"), ("fact/os", "Debian")]));
        let changes = own.subscribe();
        own.add_host(&host(&[("disk-free", "40%")]));
        assert!(!changes.has_changed().unwrap());
    }
}
