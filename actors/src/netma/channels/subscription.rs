//! Both ends of a subscription to the hosts of services, on one stream of a connection between members.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::peers::SharedState;
use codeco_fabric::supervision::{TaskGroup, spawn_bounded};
use codeco_protocol::channels::{HostList, SERVICES_WATCHED_MAX, ServiceKey, Subscription};
use codeco_transport::{PeerConnection, RecvStream, SendStream, StreamKind, read_frame, write_frame};
use tokio::sync::{Mutex, watch};

use super::finder::{Finder, Hosts, Reach, watch_hosts};
use super::known_hosts::KnownHosts;

/// Deadline for writing one message.
const WRITE_DEADLINE: Duration = Duration::from_secs(30);
/// Deadline for the next message. A subscription is silent at rest, and the connection notices a dead peer.
const SILENCE_MAX: Duration = Duration::from_secs(400 * 86_400);
/// Pause before a subscription that has failed is made again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Subscribes to the `wanted` services at `source`, and passes its answers to the finder.
pub(super) async fn subscribe(
    shared_state: Arc<SharedState>,
    source: Arc<PeerConnection>,
    mut wanted: watch::Receiver<BTreeSet<ServiceKey>>,
) {
    if let Ok((mut send, mut receive)) = source.open_bi(StreamKind::Copies).await {
        let ask = async {
            loop {
                let keys = wanted.borrow_and_update().iter().take(SERVICES_WATCHED_MAX).cloned().collect();
                write_frame(&mut send, &Subscription(keys), WRITE_DEADLINE).await.ok()?;
                wanted.changed().await.ok()?;
            }
        };
        let listen = async {
            while let Ok(HostList(key, hosts)) = read_frame(&mut receive, SILENCE_MAX).await {
                if source.identity().is_hub() {
                    shared_state.components.get::<KnownHosts>().note(&shared_state.own, &key, &hosts);
                }
                shared_state.components.get::<Finder>().on_answer(source.identity(), key, hosts);
                shared_state.copy_changes.notify_one();
            }
            None
        };
        let _: Option<Infallible> = tokio::select! { ended = ask => ended, ended = listen => ended };
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    shared_state.copy_changes.notify_one();
}

/// Serves the subscription of a peer.
pub(super) async fn serve(
    shared_state: &Arc<SharedState>,
    peer: &PeerConnection,
    send: SendStream,
    mut receive: RecvStream,
) {
    let is_of_cluster = !shared_state.own.is_hub() && peer.identity().cluster() == shared_state.own.cluster();
    let reach = if is_of_cluster { Reach::Fleet } else { Reach::Views };
    let send = Arc::new(Mutex::new(send));
    let group = TaskGroup::default();
    let follow = async {
        let mut tasks = BTreeMap::new();
        while let Ok(Subscription(keys)) = read_frame(&mut receive, SILENCE_MAX).await {
            tasks.retain(|key, _| keys.contains(key));
            for key in keys.into_iter().take(SERVICES_WATCHED_MAX) {
                tasks.entry(key.clone()).or_insert_with(|| {
                    let hosts = watch_hosts(shared_state, key.clone(), reach);
                    group.spawn_scoped(send_lists(key, hosts, Arc::clone(&send)))
                });
            }
        }
    };
    // The stream closes either way, and the peer then subscribes again.
    if let Err(panic) = group.own(follow).await {
        tracing::error!(peer = %peer.identity(), panic, "a subscription failed");
    }
}

/// Sends the hosts of a service, and again after each change.
async fn send_lists(key: ServiceKey, mut hosts: Hosts, send: Arc<Mutex<SendStream>>) {
    hosts.mark_changed();
    while hosts.changed().await.is_ok() {
        let mut send = Arc::clone(&send).lock_owned().await;
        let Some(list) = hosts.borrow_and_update().clone() else { continue };
        let list = HostList(key.clone(), list.to_vec());
        // A task of its own finishes the message, even if this service is dropped meanwhile.
        spawn_bounded(2 * WRITE_DEADLINE, async move {
            if write_frame(&mut send, &list, WRITE_DEADLINE).await.is_err() {
                let _ = send.reset(0_u32.into());
            }
        });
    }
}
