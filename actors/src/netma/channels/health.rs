//! Publishes the addresses whose calls fail on this node, the node ports that it cannot open and the Kubernetes objects
//! that it cannot write, so that the application's status shows them. Only real calls count: probing every Service would
//! cost traffic while the fleet is idle.
//!
//! Calls between pods of one cluster bypass the agents and are not seen. A private cluster reports no calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::Member;
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::services::{Unreachable, UnreachableFact};
use codeco_protocol::units::{BootTime, Micros};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::Route;

/// Time after its latest failed call for which an address is reported, unless a call succeeds.
const REPORTED_FOR: Micros = Micros::from_secs(60);
/// Minimum interval between two changes of the fact, which every member of the cluster receives.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of remembered failures.
const FAILURES_MAX: usize = 1_024;
/// Maximum number of characters of a cause.
const CAUSE_LEN_MAX: usize = 200;

struct Failure {
    first: Unreachable,
    latest: BootTime,
}

/// The failing addresses of a node.
#[derive(Default)]
pub struct Health {
    /// By caller and address.
    failures: Mutex<BTreeMap<(ServiceKey, String), Failure>>,
    /// The Services that this node cannot offer at all, so that it sees no call to them.
    unavailable: Mutex<Vec<Unreachable>>,
    closed_ports: Mutex<Vec<Unreachable>>,
    unsynced_objects: Mutex<Vec<Unreachable>>,
    changed: Notify,
}

impl Health {
    /// Returns that of a member.
    #[must_use]
    pub fn of(member: &Member) -> Arc<Self> {
        member.components.get::<Self>()
    }

    /// Replaces the reasons why objects differ from their manifests. One that lasts keeps its time.
    pub fn set_unsynced_objects(&self, causes: &BTreeMap<(Namespace, AppName), String>) {
        let known = self.unsynced_objects.lock().clone();
        let entry = |((namespace, app), cause): (&(Namespace, AppName), &String)| {
            let earlier =
                known.iter().find(|it| it.namespace == namespace.as_str() && it.app == app.as_str());
            Unreachable {
                namespace: namespace.to_string(),
                app: app.to_string(),
                address: String::new(),
                cause: cause.chars().take(CAUSE_LEN_MAX).collect(),
                since: earlier.map_or(wall_now().0, |it| it.since),
            }
        };
        self.replace(&self.unsynced_objects, first_of_each_app(causes.iter().map(entry).collect()));
    }

    /// Replaces the Services that this node cannot offer to its replicas.
    pub fn set_unavailable(&self, services: Vec<Unreachable>) {
        self.replace(&self.unavailable, services);
    }

    /// Replaces the node ports that this node cannot open.
    pub fn set_closed_ports(&self, ports: Vec<Unreachable>) {
        self.replace(&self.closed_ports, ports);
    }

    fn replace(&self, known: &Mutex<Vec<Unreachable>>, current: Vec<Unreachable>) {
        let mut known = known.lock();
        if *known != current {
            *known = current;
            self.changed.notify_one();
        }
    }

    pub(super) fn note_failure(&self, route: &Route, cause: &str) {
        // Any client can make an exposed port fail, for example one that residency keeps out.
        if route.address.is_none() && route.from.receiver(&route.outlet) == route.from {
            return;
        }
        let mut failures = self.failures.lock();
        if failures.len() >= FAILURES_MAX {
            return;
        }
        let first = Unreachable {
            namespace: route.from.namespace.to_string(),
            app: route.from.app.to_string(),
            address: route.dialled(),
            cause: cause.chars().take(CAUSE_LEN_MAX).collect(),
            since: wall_now().0,
        };
        let latest = boot_now();
        failures.entry((route.from.clone(), route.dialled())).or_insert(Failure { first, latest }).latest =
            latest;
        self.changed.notify_one();
    }

    pub(super) fn note_success(&self, route: &Route) {
        let mut failures = self.failures.lock();
        if !failures.is_empty() {
            failures.remove(&(route.from.clone(), route.dialled()));
        }
    }

    /// Keeps the node's fact up to date. Never returns.
    pub(super) async fn publish(&self, shared_state: &SharedState) {
        loop {
            let mut entries = self.unavailable.lock().clone();
            let has_failures = {
                let mut failures = self.failures.lock();
                failures.retain(|_, failure| boot_now().since(failure.latest) < REPORTED_FOR);
                // The times of calls are measurements, which a private cluster keeps inside.
                if !shared_state.privacy().is_closed() {
                    entries.extend(failures.values().map(|failure| failure.first.clone()));
                }
                !failures.is_empty()
            };
            let closed_ports = first_of_each_app(self.closed_ports.lock().clone());
            let unsynced_objects = self.unsynced_objects.lock().clone();
            let fact =
                UnreachableFact { entries: first_of_each_app(entries), closed_ports, unsynced_objects };
            let fact = (fact != UnreachableFact::default()).then(|| Fact::Extensions(Extensions::of(&fact)));
            shared_state.replace_fact(&FactKey::Unreachable, fact);
            if has_failures {
                tokio::time::sleep(PUBLISH_INTERVAL).await;
            } else {
                self.changed.notified().await;
            }
        }
    }
}

fn first_of_each_app(mut entries: Vec<Unreachable>) -> Vec<Unreachable> {
    entries.sort();
    entries.dedup_by(|next, first| next.namespace == first.namespace && next.app == first.app);
    entries.truncate(UnreachableFact::ENTRIES_MAX);
    entries
}
