//! This machine's own addresses, and the beacon by which nodes on one network find each other.
//!
//! After a power cut a router may give every node of a site a new address, while no hub can be asked. A beacon is an
//! IPv4 broadcast to the agents' port. It proves nothing: its receiver dials the sender, and certificates decide.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use codeco_protocol::ids::ClusterName;
use quinn::udp::RecvMeta;
use sha2::{Digest as _, Sha256};

use crate::identity::TrustDomain;

/// First byte of a beacon. It lacks QUIC's fixed bit.
const MARKER: u8 = 0x05;
const TAG_LEN: usize = 8;

/// Returns `true` if an interface of this machine has the address.
#[must_use]
pub fn is_own_address(address: IpAddr) -> bool {
    UdpSocket::bind((address.to_canonical(), 0)).is_ok()
}

/// Returns the unspecified address of the same family.
#[must_use]
pub fn any_address_like(address: IpAddr) -> IpAddr {
    if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

/// Returns the address from which this machine sends to `target`. No packet is sent.
///
/// # Errors
/// There is no route.
pub fn source_towards(target: SocketAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind((any_address_like(target.ip()), 0))?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip())
}

/// A node's announcement that it is on this network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Beacon {
    /// The node's address.
    pub from: IpAddr,
    /// Its fleet and cluster.
    pub tag: BeaconTag,
}

/// A digest of the names of a fleet and a cluster, so that clusters on one network ignore each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BeaconTag([u8; TAG_LEN]);

impl BeaconTag {
    /// Returns the tag of a cluster.
    #[must_use]
    pub fn of(fleet: &TrustDomain, cluster: &ClusterName) -> Self {
        let digest = Sha256::digest(format!("{fleet}/{cluster}"));
        Self(std::array::from_fn(|index| digest[index]))
    }

    /// Broadcasts a beacon from the interface of `own`, to the same port on all machines.
    ///
    /// # Errors
    /// The interface cannot broadcast.
    pub fn broadcast(self, own: SocketAddr) -> io::Result<()> {
        let socket = UdpSocket::bind((own.ip(), 0))?;
        socket.set_broadcast(true)?;
        socket.set_nonblocking(true)?;
        socket.send_to(&[&[MARKER], &self.0[..]].concat(), (Ipv4Addr::BROADCAST, own.port())).map(drop)
    }
}

impl Beacon {
    /// Reads a beacon. Only broadcasts count, because no router forwards them (RFC 1812 §5.3.5.1).
    pub(super) fn read(datagram: &[u8], meta: &RecvMeta) -> Option<Self> {
        let tag = BeaconTag(datagram.strip_prefix(&[MARKER])?.try_into().ok()?);
        let is_broadcast = meta.dst_ip?.to_canonical() == Ipv4Addr::BROADCAST;
        is_broadcast.then(|| Self { from: meta.addr.ip().to_canonical(), tag })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broadcast_of_the_right_length_is_a_beacon() {
        let read = |datagram: &[u8], to: Ipv4Addr| {
            let addr = ([192, 0, 2, 7], 9).into();
            Beacon::read(datagram, &RecvMeta { addr, dst_ip: Some(to.into()), ..RecvMeta::default() })
        };
        let beacon = Beacon { from: [192, 0, 2, 7].into(), tag: BeaconTag([MARKER; TAG_LEN]) };
        assert_eq!(read(&[MARKER; 9], Ipv4Addr::BROADCAST), Some(beacon));
        assert_eq!(read(&[MARKER; 9], Ipv4Addr::new(192, 0, 2, 8)), None);
        assert_eq!(read(&[MARKER; 10], Ipv4Addr::BROADCAST), None);
    }
}
