//! Keeps a node reachable on its own network when its address changes.
//!
//! An agent that listens on all addresses publishes the one that it has now. While it lacks a direct connection to a
//! neighbour, it broadcasts beacons, and it dials the neighbours whose beacons it receives.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::access::publish_api_address;
use codeco_actors::swm::remembered_peers;
use codeco_fabric::clock::GridTimer;
use codeco_fabric::peers::LinksMessage;
use codeco_fabric::process::{Hubs, Member};
use codeco_fabric::supervision::{ChildRef, ChildSpec, loop_child};
use codeco_protocol::ids::ClusterName;
use codeco_transport::identity::ExpectedPeer;
use codeco_transport::{BeaconTag, is_own_address, source_towards};

use super::AgentConfig;
use crate::guard::likely_addresses;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Lan {
    member: Arc<Member>,
    links: ChildRef<LinksMessage>,
    hubs: Hubs,
    cluster: ClusterName,
    tag: BeaconTag,
    /// The UDP socket's address.
    listen: SocketAddr,
    /// The API's port, if it listens on all addresses and advertises none.
    api_port: Option<u16>,
}

/// Returns the actor `lan`.
pub(super) fn child(
    config: &AgentConfig,
    member: &Arc<Member>,
    links: ChildRef<LinksMessage>,
) -> Option<ChildSpec> {
    let cluster = member.shared_state.own.cluster()?.clone();
    let api = config
        .api
        .filter(|api| api.ip().is_unspecified() && api.port() != 0 && config.api_advertise.is_none());
    let lan = Lan {
        member: Arc::clone(member),
        links,
        hubs: config.hubs.clone(),
        tag: BeaconTag::of(member.shared_state.transport.trust().domain(), &cluster),
        cluster,
        listen: member.shared_state.address()?,
        api_port: api.map(|api| api.port()),
    };
    Some(loop_child("lan", move || {
        let lan = lan.clone();
        async move {
            tokio::join!(lan.announce(), lan.answer_beacons());
        }
    }))
}

/// Resolves once the machine has lost the fixed address that the agent listens on, and has another.
pub(super) async fn address_replaced(listen: IpAddr) {
    let timer = GridTimer::default();
    while is_own_address(listen) || likely_addresses().is_empty() {
        timer.until(Some(GridTimer::next(CHECK_INTERVAL.into()))).await;
    }
}

impl Lan {
    /// Returns the address at which neighbours reach this node. A fleet on loopback has no network.
    fn address(&self) -> Option<SocketAddr> {
        let mut ip = self.listen.ip();
        if ip.is_unspecified() {
            let towards_hub = self.hubs.addresses().into_iter().find_map(|hub| source_towards(hub).ok());
            ip = towards_hub.or_else(|| likely_addresses().first().copied())?;
        }
        (!ip.is_loopback()).then(|| SocketAddr::new(ip, self.listen.port()))
    }

    /// Returns the addresses of the connected neighbours; `None` stands for one that is reached through a relay.
    fn neighbours(&self) -> Vec<Option<IpAddr>> {
        let links = self.member.shared_state.links();
        let connections = links.values().map(|link| &link.connection);
        connections
            .filter(|connection| connection.identity().cluster() == Some(&self.cluster))
            .map(|connection| {
                (!connection.is_relayed()).then(|| connection.remote_addr().ip().to_canonical())
            })
            .collect()
    }

    fn misses_a_neighbour(&self) -> bool {
        let neighbours = self.neighbours();
        if neighbours.is_empty() {
            !remembered_peers(&self.member.state, &[]).is_empty()
        } else {
            neighbours.contains(&None)
        }
    }

    async fn announce(&self) {
        let (timer, mut published) = (GridTimer::default(), None);
        loop {
            if let Some(address) = self.address() {
                if published.replace(address) != Some(address) {
                    self.member.update(|fact| fact.address = Some(address));
                    if let Some(port) = self.api_port {
                        publish_api_address(&self.member, SocketAddr::new(address.ip(), port));
                    }
                }
                if address.is_ipv4()
                    && self.misses_a_neighbour()
                    && let Err(error) = self.tag.broadcast(address)
                {
                    tracing::debug!(%error, "no beacon is sent");
                }
            }
            timer.until(Some(GridTimer::next(CHECK_INTERVAL.into()))).await;
        }
    }

    /// Dials one sender at a time, which bounds the work that forged beacons can cause.
    async fn answer_beacons(&self) {
        let transport = &self.member.shared_state.transport;
        while let Some(beacon) = transport.next_beacon().await {
            if beacon.tag != self.tag
                || is_own_address(beacon.from)
                || self.neighbours().contains(&Some(beacon.from))
            {
                continue;
            }
            let address = SocketAddr::new(beacon.from, self.listen.port());
            if let Ok(connection) =
                transport.connect(address, ExpectedPeer::NodeOf(self.cluster.clone())).await
            {
                // The next beacon makes up for a message that is dropped.
                let _ = self.links.try_send(LinksMessage::Up(Box::new(connection)));
            }
        }
    }
}
