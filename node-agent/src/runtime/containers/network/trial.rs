//! A trial of the node's packet forwarding, which the owner's firewall may have closed.
//!
//! One namespace is set up like a container's. The link of a second is not in the containers' interface group, so the
//! rules take it for another machine. No packet leaves the node.

use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use super::plugins::{Link, Plugins};
use super::record::namespace_of;
use super::{Subnet, blocking, firewall, namespace};

/// Only a dropped packet takes this long.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(1);

/// The result of a trial that could be set up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Forwarding {
    Open,
    Closed,
}

/// Connects from a container's network to another, and removes both again.
pub(super) async fn forwarding(plugins: &Plugins, subnet: Subnet) -> Result<Forwarding, String> {
    let subnet = subnet.to_string();
    let [container, outside] = [(); 2].map(|()| uuid::Uuid::new_v4().to_string());
    let outcome = connect(plugins, &subnet, &container, &outside).await;
    for id in [container, outside] {
        let disconnected = plugins.disconnect(&id, &subnet).await;
        let removed = blocking("its namespace stays", move || namespace::remove(&namespace_of(&id))).await;
        if let Err(why) = disconnected.and(removed) {
            tracing::debug!(why, "a trial network was not removed");
        }
    }
    outcome
}

async fn connect(
    plugins: &Plugins,
    subnet: &str,
    container: &str,
    outside: &str,
) -> Result<Forwarding, String> {
    let (from, to) = futures::join!(create(plugins, subnet, container), create(plugins, subnet, outside));
    let (from, to) = (from?, to?);
    let (container, outside) = (namespace_of(container), namespace_of(outside));
    let attempt = move || {
        namespace::guard_link(&from.interface, firewall::GROUP)?;
        let listener = namespace::inside(&outside, || TcpListener::bind((to.address, 0)))?;
        let target = listener.local_addr()?;
        namespace::inside(&container, || match TcpStream::connect_timeout(&target, CONNECT_TIME_MAX) {
            Ok(_) => Ok(Forwarding::Open),
            Err(_) => Ok(Forwarding::Closed),
        })
    };
    blocking("the trial connection cannot be made", attempt).await
}

async fn create(plugins: &Plugins, subnet: &str, id: &str) -> Result<Link, String> {
    let path = namespace_of(id);
    blocking("a network namespace cannot be made", move || namespace::create(&path)).await?;
    plugins.connect(id, subnet).await
}
