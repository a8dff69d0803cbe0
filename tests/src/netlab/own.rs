//! A network of a story's own, for programs that listen at every address or must not use loopback.

use std::net::{Ipv4Addr, SocketAddrV4};

use super::tools::{NamespaceGuard, PREFIX, ip, load_nft, script};
use crate::TestError;

/// A network namespace that holds the calling thread, and all that it starts, until dropped.
#[derive(Debug)]
pub struct OwnNetwork {
    name: String,
    _guard: NamespaceGuard,
}

impl OwnNetwork {
    /// The first address of a /24 whose addresses are all local.
    pub const LOCAL: Ipv4Addr = Ipv4Addr::new(10, 98, 0, 0);

    /// The namespace's own address, which Kubernetes' programs take for theirs.
    pub const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 97, 0, 2);

    /// Creates the namespace and enters it.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn enter() -> Result<Self, TestError> {
        let name = format!("{PREFIX}{}-own", std::process::id());
        ip(&format!("netns add {name}"))?;
        // Kubernetes' programs take their address from the default route, which leads nowhere.
        let setup = format!(
            "set -e; ip link set lo up; ip route add local {}/24 dev lo
             ip link add out type veth peer name end; ip link set out up; ip link set end up
             ip address add {}/24 dev out; ip route add default via 10.97.0.1",
            Self::LOCAL,
            Self::ADDRESS
        );
        let this = Self { _guard: NamespaceGuard::new(&name)?, name };
        script(&this.name, &setup)?;
        Ok(this)
    }

    /// The name by which `ip netns` knows the namespace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Forwards packets between the namespace's links.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn forward(&self) -> Result<(), TestError> {
        script(&self.name, "echo 1 >/proc/sys/net/ipv4/ip_forward").map(drop)
    }

    /// Sends pods' TCP connections for `service` to a port on loopback, as kube-proxy would, and before it does.
    ///
    /// # Errors
    /// [`TestError::Tool`].
    pub fn route_service(&self, service: SocketAddrV4, port: u16) -> Result<(), TestError> {
        script(&self.name, "echo 1 >/proc/sys/net/ipv4/conf/all/route_localnet")?;
        let rule = format!("ip daddr {} tcp dport {} dnat to 127.0.0.1:{port}", service.ip(), service.port());
        let chain = format!("chain pre {{\ntype nat hook prerouting priority dstnat - 1\n{rule}\n}}");
        load_nft(&self.name, &format!("table ip services {{\n{chain}\n}}\n"))
    }
}

impl Drop for OwnNetwork {
    fn drop(&mut self) {
        let _ = ip(&format!("netns delete {}", self.name));
    }
}
