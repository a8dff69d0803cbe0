//! Restores the objects of this node's copies after a revision has gone. A version that is withdrawn before it has
//! replaced any copy leaves its content in the listed objects, and only the nodes of the old copies have theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::kubernetes::WatchBackoff;
use codeco_protocol::extension::numbers;
use codeco_protocol::workload::Workload;
use futures::StreamExt as _;
use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::ResourceExt as _;
use kube::api::Api;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use tokio::time::Instant;

use super::Shared;
use super::create::NotCreated;
use super::pod_watch::PodRun;
use super::revisions::CARRIED;

/// Time for which the garbage collector may act on a deletion first, and further deletions collect.
const SETTLE: Duration = Duration::from_secs(1);
/// Delay before objects are written again after a failure, and the longest one before a watch is.
const RETRY: Duration = Duration::from_secs(10);

/// Returns `true` for a run whose pod exists, stays, and has objects that travel.
fn needs_objects(run: &PodRun) -> bool {
    let has_objects = run.replica.workload.spec.extensions.iter().any(|it| it.number == numbers::CARRIED);
    has_objects && run.pod_confirmed && !run.stopping
}

impl Shared {
    /// Watches the revisions while this node has copies with objects, and only then.
    pub(super) async fn restore_objects(self: Arc<Self>) {
        let mut pod_events = self.watch_events.subscribe();
        loop {
            // `Shared` holds the sender, so the waits cannot fail.
            while !self.has_copies_with_objects() {
                let _ = pod_events.changed().await;
            }
            let no_copy_left = async {
                while self.has_copies_with_objects() {
                    let _ = pod_events.changed().await;
                }
            };
            tokio::select! {
                () = no_copy_left => {}
                () = self.follow_revisions() => return,
            }
        }
    }

    fn has_copies_with_objects(&self) -> bool {
        self.state().runs.values().any(needs_objects)
    }

    /// Returns one workload for each revision that has a copy on this node.
    fn workloads_with_objects(&self) -> Vec<Workload> {
        let state = self.state();
        let workloads = state.runs.values().filter(|run| needs_objects(run)).map(|run| &run.replica.workload);
        let distinct: BTreeMap<_, _> =
            workloads.map(|it| ((it.replica.app, &it.replica.service, it.spec.generation), it)).collect();
        distinct.into_values().cloned().collect()
    }

    async fn follow_revisions(&self) {
        let all = Api::<ControllerRevision>::all(self.client.clone());
        let events =
            watcher(all, watcher::Config::default().labels(CARRIED)).backoff(WatchBackoff::within(RETRY));
        let mut events = std::pin::pin!(events);
        // The namespaces whose objects are to be checked, and the time for that.
        let (mut namespaces, mut due) = (BTreeSet::new(), None);
        loop {
            tokio::select! {
                event = events.next() => match event {
                    Some(Ok(Event::Delete(revision))) => namespaces.extend(revision.namespace()),
                    // Any revision may have gone before this listing.
                    Some(Ok(Event::InitDone)) => {
                        namespaces.extend(self.workloads_with_objects().iter().map(|it| it.spec.namespace.to_string()));
                    }
                    Some(Ok(_)) => {}
                    Some(Err(error)) => tracing::debug!(%error, "revisions cannot be watched; trying again"),
                    None => return,
                },
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    namespaces = self.restore_in(&namespaces).await;
                    due = (!namespaces.is_empty()).then(|| Instant::now() + RETRY);
                }
            }
            if due.is_none() && !namespaces.is_empty() {
                due = Some(Instant::now() + SETTLE);
            }
        }
    }

    /// Provides the objects of the copies in `namespaces` again. Returns those in which a later try may do more.
    async fn restore_in(&self, namespaces: &BTreeSet<String>) -> BTreeSet<String> {
        let mut left = BTreeSet::new();
        for workload in self.workloads_with_objects() {
            let (replica, namespace) = (&workload.replica, workload.spec.namespace.as_str());
            if !namespaces.contains(namespace) {
                continue;
            }
            match self.provide_objects(&workload).await {
                Ok(_) => {}
                Err(NotCreated::Later(reason)) => {
                    tracing::debug!(%replica, reason, "its objects are not restored yet");
                    left.insert(namespace.to_owned());
                }
                Err(NotCreated::Rejected(reason)) => {
                    tracing::warn!(%replica, %reason, "its objects are not restored");
                }
            }
        }
        left
    }
}
