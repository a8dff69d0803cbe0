//! The addresses that a member listens on when the configured ones are unavailable, as after a change of its DHCP lease.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use codeco_transport::any_address_like;

/// The purpose of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// A hub's UDP port. Agents know no other, so only its address can be replaced.
    Hub,
    /// An agent's UDP port.
    Agent,
    /// The API, which checks a token.
    Api,
    /// Health and metrics. They need no token, so they move to loopback and not to all addresses.
    Health,
}

impl Port {
    fn try_to_bind(self, address: SocketAddr) -> io::Result<SocketAddr> {
        match self {
            Self::Hub | Self::Agent => UdpSocket::bind(address)?.local_addr(),
            Self::Api | Self::Health => TcpListener::bind(address)?.local_addr(),
        }
    }

    /// Replaces `address` if it cannot be bound, and returns a message about that. A member's first start should not do
    /// this: its operator is there to read the error.
    pub fn make_available(self, address: &mut SocketAddr) -> Option<String> {
        let error = self.try_to_bind(*address).err()?;
        let mut other = *address;
        if error.kind() == ErrorKind::AddrNotAvailable {
            other.set_ip(if self == Self::Health {
                Ipv4Addr::LOCALHOST.into()
            } else {
                any_address_like(address.ip())
            });
        }
        if self != Self::Hub && self.try_to_bind(other).is_err() {
            other.set_port(0);
        }
        let other = self.try_to_bind(other).ok()?;
        let configured = std::mem::replace(address, other);
        Some(format!("it listens on {other}, because {configured} is unavailable: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taken_port_is_replaced_except_for_a_hub() {
        let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
        let configured = taken.local_addr().unwrap();
        let mut address = configured;
        assert_eq!((Port::Hub.make_available(&mut address), address), (None, configured));
        assert!(Port::Agent.make_available(&mut address).unwrap().contains(&configured.to_string()));
        assert!(address.ip() == configured.ip() && address.port() != configured.port());
    }

    #[test]
    fn health_port_of_a_missing_address_opens_on_loopback_only() {
        let mut address = "192.0.2.1:0".parse().unwrap();
        assert!(Port::Health.make_available(&mut address).is_some());
        assert!(address.ip().is_loopback());
    }
}
