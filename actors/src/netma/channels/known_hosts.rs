//! The nodes in other clusters that hubs have last named for each service. Without a hub a lead hears only of its
//! neighbours on the ring of sites, so the ends of a channel between other clusters find each other here.

use std::collections::VecDeque;
use std::net::SocketAddr;

use codeco_protocol::channels::{Agent, Host, NODES_LISTED_MAX, ServiceKey, Serving};
use codeco_protocol::ids::{AppName, Identity, Namespace, ServiceName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

/// Maximum number of nodes in all lists together. The lists that were named longest ago make room.
const NODES_MAX: usize = 2 * NODES_LISTED_MAX;

/// The nodes of one service, as they are saved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KnownService {
    namespace: Namespace,
    app: AppName,
    service: ServiceName,
    nodes: Vec<KnownNode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct KnownNode {
    identity: Identity,
    name: String,
    address: Option<SocketAddr>,
    is_public: bool,
}

impl KnownService {
    fn is(&self, key: &ServiceKey) -> bool {
        self.namespace == key.namespace && self.app == key.app && self.service == key.service
    }
}

/// The lists, the one that was named last at the back.
#[derive(Debug, Default)]
pub(crate) struct KnownHosts {
    services: Mutex<VecDeque<KnownService>>,
    changes: Notify,
}

impl KnownHosts {
    /// Notes a hub's answer to the node `own`.
    pub(super) fn note(&self, own: &Identity, key: &ServiceKey, hosts: &[Host]) {
        // A hub that has just restarted knows no node yet.
        if hosts.is_empty() {
            return;
        }
        let node = |host: &Host| {
            let Agent { identity, name, address, is_public } = host.agent.clone();
            KnownNode { identity, name, address, is_public }
        };
        let foreign = hosts.iter().filter(|host| host.agent.identity.cluster() != own.cluster());
        let nodes: Vec<KnownNode> = foreign.take(NODES_LISTED_MAX).map(node).collect();
        let mut services = self.services.lock();
        let before = services.iter().position(|it| it.is(key)).and_then(|index| services.remove(index));
        if before.map_or_default(|it| it.nodes) != nodes {
            self.changes.notify_one();
        }
        if !nodes.is_empty() {
            let ServiceKey { namespace, app, service } = key.clone();
            services.push_back(KnownService { namespace, app, service, nodes });
        }
        let mut count: usize = services.iter().map(|it| it.nodes.len()).sum();
        while count > NODES_MAX
            && let Some(oldest) = services.pop_front()
        {
            count -= oldest.nodes.len();
        }
    }

    /// Returns the known hosts of a service. Nobody has heard them since.
    pub(super) fn of(&self, key: &ServiceKey) -> Vec<Host> {
        let host = |KnownNode { identity, name, address, is_public }| Host {
            agent: Agent { identity, name, address, is_public },
            serving: Serving::Unheard,
        };
        let services = self.services.lock();
        let nodes = services.iter().find(|it| it.is(key)).map(|it| it.nodes.clone());
        nodes.into_iter().flatten().map(host).collect()
    }

    /// Adds the lists of an earlier process, unless a hub has answered already.
    pub(crate) fn restore(&self, saved: Vec<KnownService>) {
        let mut services = self.services.lock();
        if services.is_empty() {
            *services = saved.into();
        }
    }

    /// Returns all lists.
    pub(crate) fn services(&self) -> Vec<KnownService> {
        self.services.lock().iter().cloned().collect()
    }

    /// Returns once a list has other nodes than at the last call.
    pub(crate) async fn changed(&self) {
        self.changes.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use super::super::finder::tests::{host, key, node};
    use super::*;

    #[test]
    fn list_has_the_nodes_of_other_clusters_and_outlasts_an_empty_answer() {
        let (known, own) = (KnownHosts::default(), node("a", 1));
        known.note(&own, &key("db"), &[host("a", 2, Serving::Ready), host("b", 3, Serving::Ready)]);
        known.note(&own, &key("db"), &[]);
        assert_eq!(known.of(&key("db")), [host("b", 3, Serving::Unheard)]);
        known.note(&own, &key("db"), &[host("a", 2, Serving::Ready)]);
        assert_eq!(known.services(), []);
    }

    #[test]
    fn list_that_was_named_longest_ago_makes_room() {
        let (known, own) = (KnownHosts::default(), node("a", 1));
        let hosts: Vec<Host> =
            (0..NODES_LISTED_MAX as u128).map(|id| host("b", id, Serving::Ready)).collect();
        for service in ["first", "second", "first", "third"] {
            known.note(&own, &key(service), &hosts);
        }
        let counts = ["first", "second", "third"].map(|service| known.of(&key(service)).len());
        assert_eq!(counts, [NODES_LISTED_MAX, 0, NODES_LISTED_MAX]);
    }
}
