//! The services that have replicas in this cluster, and the loop that keeps their Kubernetes objects up to
//! date. The cluster's lead runs it, because only it knows all copies, including those moving between nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codeco_protocol::channels::Outlet;
use codeco_protocol::ids::{AppName, Namespace, ServiceName};
use kube::Client;
use tokio::sync::watch;

use super::{budgets, names};

/// Resync interval, in case an object was changed or deleted externally.
const RESYNC_INTERVAL: Duration = Duration::from_secs(300);
/// Retry delay after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// Pause after a round, in which the changes of a burst collect.
const PAUSE: Duration = Duration::from_millis(250);

/// A service with replicas in this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DesiredService {
    /// Generation of `pod_spec`.
    pub generation: u64,
    /// The pod spec, in JSON.
    pub pod_spec: String,
    /// Number of ready pods that evictions must leave in this cluster.
    pub min_available: u32,
    /// The channels that begin at it.
    pub outlets: Vec<Outlet>,
}

/// All services with replicas in this cluster.
pub type DesiredServices = BTreeMap<(Namespace, AppName, ServiceName), DesiredService>;

/// Reconciles the objects with `wanted` until its sender is dropped. `None` means that this agent is not the
/// lead.
pub(super) async fn maintain(client: Client, mut wanted: watch::Receiver<Option<DesiredServices>>) {
    // The names of the objects about which a warning was already logged.
    let mut warned = BTreeSet::new();
    loop {
        let services = wanted.borrow_and_update().clone();
        let mut wait = Duration::MAX;
        if let Some(services) = services {
            let named = names::reconcile(&client, &services, &mut warned).await;
            let budgeted = budgets::reconcile(&client, &services, &mut warned).await;
            wait = RESYNC_INTERVAL;
            if let Err(error) = named.and(budgeted) {
                tracing::debug!(%error, "not all objects of services are up to date; trying again");
                wait = RETRY;
            }
            tokio::time::sleep(PAUSE).await;
        }
        if let Ok(Err(_)) = tokio::time::timeout(wait, wanted.changed()).await {
            return;
        }
    }
}
