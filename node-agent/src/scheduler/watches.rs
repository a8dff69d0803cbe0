//! Merges the watches of nodes, pods, namespaces and disruption budgets into one stream.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use codeco_fabric::kubernetes::WatchBackoff;
use codeco_placement::pods::Labels;
use futures::future::FutureExt as _;
use futures::stream::{BoxStream, SelectAll, StreamExt as _};
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Client, ResourceExt};

/// Maximum back-off for re-establishing a watch.
pub(super) const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(4);

/// A change in the cluster.
pub(super) enum ClusterChange {
    /// A node was added or changed.
    Node(Box<Node>),
    /// The node with this name was deleted.
    NodeGone(String),
    /// A pod was added or changed.
    Pod(Box<Pod>),
    /// The pod with this uid was deleted.
    PodGone(String),
    /// Labels of a namespace.
    Namespace(String, Labels),
    /// The current list of all disruption budgets.
    Budgets(Vec<PodDisruptionBudget>),
}

enum WatchEvent {
    Node(Event<Node>),
    Pod(Event<Pod>),
    Namespace(Event<Namespace>),
    Budget(Event<PodDisruptionBudget>),
    Failed(watcher::Error),
}

/// The objects that a watch has reported, for detecting deletions after a relist: the full listing with which
/// a watch restarts.
#[derive(Default)]
struct WatchedKeys {
    // True once the first listing is complete.
    is_listed: bool,
    // The keys of the objects that exist.
    current: BTreeSet<String>,
    // During a relist: the earlier keys that have not been listed again yet.
    unconfirmed: BTreeSet<String>,
}

pub(super) struct Watches {
    events: SelectAll<BoxStream<'static, WatchEvent>>,
    nodes: WatchedKeys,
    pods: WatchedKeys,
    namespaces: WatchedKeys,
    budgets: BTreeMap<String, PodDisruptionBudget>,
    /// Changes that were received but not consumed yet.
    pending: VecDeque<ClusterChange>,
    has_warned: bool,
}

impl Watches {
    pub(super) fn new(client: &Client) -> Self {
        let mut events = SelectAll::new();
        events.push(stream(client, WatchEvent::Node));
        events.push(stream(client, WatchEvent::Pod));
        events.push(stream(client, WatchEvent::Namespace));
        events.push(stream(client, WatchEvent::Budget));
        let (nodes, pods, namespaces) =
            (WatchedKeys::default(), WatchedKeys::default(), WatchedKeys::default());
        let (budgets, pending) = (BTreeMap::new(), VecDeque::new());
        Self { events, nodes, pods, namespaces, budgets, pending, has_warned: false }
    }

    /// Returns `true` once nodes, pods and namespaces have all been listed. No decision may be made before
    /// that.
    pub(super) fn is_synced(&self) -> bool {
        [&self.nodes, &self.pods, &self.namespaces].into_iter().all(|keys| keys.is_listed)
    }

    /// Waits for the next change. Cancel safe.
    pub(super) async fn next(&mut self) -> ClusterChange {
        loop {
            if let Some(change) = self.pending.pop_front() {
                return change;
            }
            match self.events.next().await {
                Some(raw) => self.handle_event(raw),
                // Watch streams never end.
                None => std::future::pending().await,
            }
        }
    }

    /// Returns the next change if one is available without waiting.
    pub(super) fn ready(&mut self) -> Option<ClusterChange> {
        self.next().now_or_never()
    }

    fn handle_event(&mut self, raw: WatchEvent) {
        if let WatchEvent::Failed(error) = raw {
            if !std::mem::replace(&mut self.has_warned, true) {
                let error = codeco_fabric::kubernetes::with_causes(&error);
                tracing::warn!(
                    error,
                    "the cluster cannot be watched; trying again, no pod gets a node meanwhile"
                );
            }
            return;
        }
        self.has_warned = false;
        let pending = &mut self.pending;
        match raw {
            WatchEvent::Node(event) => self.nodes.apply(event, ResourceExt::name_any, |change| {
                pending.push_back(match change {
                    Ok(node) => ClusterChange::Node(Box::new(node)),
                    Err(name) => ClusterChange::NodeGone(name),
                });
            }),
            WatchEvent::Pod(event) => self.pods.apply(
                event,
                |pod: &Pod| pod.uid().unwrap_or_default(),
                |change| {
                    pending.push_back(match change {
                        Ok(pod) => ClusterChange::Pod(Box::new(pod)),
                        Err(uid) => ClusterChange::PodGone(uid),
                    });
                },
            ),
            WatchEvent::Namespace(event) => self.namespaces.apply(event, ResourceExt::name_any, |change| {
                pending.push_back(match change {
                    Ok(namespace) => {
                        ClusterChange::Namespace(namespace.name_any(), namespace.labels().clone())
                    }
                    // A deleted namespace is reported as one without labels.
                    Err(name) => ClusterChange::Namespace(name, Labels::new()),
                });
            }),
            WatchEvent::Budget(event) => self.handle_budget_event(event),
            WatchEvent::Failed(_) => {}
        }
    }

    fn handle_budget_event(&mut self, event: Event<PodDisruptionBudget>) {
        match event {
            Event::Init => return self.budgets.clear(),
            // Half a list would let a preemption overlook a budget, so the last whole one stays in force.
            Event::InitApply(budget) => {
                self.budgets.insert(budget.uid().unwrap_or_default(), budget);
                return;
            }
            Event::Apply(budget) => {
                self.budgets.insert(budget.uid().unwrap_or_default(), budget);
            }
            Event::Delete(budget) => {
                self.budgets.remove(&budget.uid().unwrap_or_default());
            }
            Event::InitDone => {}
        }
        self.pending.push_back(ClusterChange::Budgets(self.budgets.values().cloned().collect()));
    }
}

fn stream<K>(client: &Client, kind: fn(Event<K>) -> WatchEvent) -> BoxStream<'static, WatchEvent>
where
    K: kube::Resource<DynamicType = ()>
        + Clone
        + std::fmt::Debug
        + Send
        + serde::de::DeserializeOwned
        + 'static,
{
    let events = watcher(Api::<K>::all(client.clone()), watcher::Config::default())
        .backoff(WatchBackoff::within(WATCH_BACKOFF_MAX));
    events.map(move |event| event.map_or_else(WatchEvent::Failed, kind)).boxed()
}

impl WatchedKeys {
    /// Applies a watch event. Calls `emit` with `Ok(object)` for an added or changed object, and `Err(key)`
    /// for a deleted one.
    fn apply<K>(&mut self, event: Event<K>, name: fn(&K) -> String, mut emit: impl FnMut(Result<K, String>)) {
        match event {
            // The watcher sends `Init` before every try to list, so keys may be left from a try that failed.
            Event::Init => self.unconfirmed.append(&mut self.current),
            Event::InitApply(object) | Event::Apply(object) => {
                let name = name(&object);
                self.unconfirmed.remove(&name);
                self.current.insert(name);
                emit(Ok(object));
            }
            Event::Delete(object) => {
                self.current.remove(&name(&object));
                emit(Err(name(&object)));
            }
            Event::InitDone => {
                self.is_listed = true;
                std::mem::take(&mut self.unconfirmed).into_iter().for_each(|name| emit(Err(name)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_during_an_outage_is_noticed_after_lists_that_failed() {
        let first_list = [Event::Init, Event::InitApply("kept"), Event::InitApply("gone"), Event::InitDone];
        let failed_lists = [Event::Init, Event::Init, Event::InitApply("brief")];
        let last_list = [Event::Init, Event::InitApply("kept"), Event::InitDone];
        let mut keys = WatchedKeys::default();
        let mut deleted = Vec::new();
        for event in first_list.into_iter().chain(failed_lists).chain(last_list) {
            keys.apply(event, |name| (*name).to_owned(), |change| deleted.extend(change.err()));
        }
        assert_eq!(deleted, ["brief", "gone"]);
    }
}
