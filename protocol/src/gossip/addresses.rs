//! The addresses of a Kubernetes node and of its pods. An agent's own address is only that of its pod.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::extension::{Content, numbers};

/// Maximum number of addresses of a node, and of ranges of its pods.
pub const NODE_ADDRESSES_MAX: usize = 8;

/// A range of addresses (RFC 4632 §3.1). The bits after its length are zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Prefix {
    first: IpAddr,
    length: u32,
}

impl Prefix {
    /// Returns the range of `address` alone.
    #[must_use]
    pub fn of(address: IpAddr) -> Self {
        Self { first: address, length: if address.is_ipv4() { Ipv4Addr::BITS } else { Ipv6Addr::BITS } }
    }

    /// Reads `ADDRESS/LENGTH`. A length of zero is refused, because no node has all addresses.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (address, length) = text.split_once('/')?;
        let length: u32 = length.parse().ok()?;
        Self::of(address.parse().ok()?).with_wider().find(|wider| wider.length == length)
    }

    /// Returns its first address.
    #[must_use]
    pub fn first(self) -> IpAddr {
        self.first
    }

    /// Returns this range and all that contain it, the narrowest first, but for that of all addresses.
    pub fn with_wider(self) -> impl Iterator<Item = Self> {
        (1..=self.length).rev().map(move |length| {
            let first = match self.first {
                IpAddr::V4(it) => {
                    Ipv4Addr::from_bits(it.to_bits() & (u32::MAX << (Ipv4Addr::BITS - length))).into()
                }
                IpAddr::V6(it) => {
                    Ipv6Addr::from_bits(it.to_bits() & (u128::MAX << (Ipv6Addr::BITS - length))).into()
                }
            };
            Self { first, length }
        })
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.length)
    }
}

/// The addresses that a Node object names: a field of the fact about the host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeAddresses {
    /// The node's internal and external addresses.
    #[prost(string, repeated, tag = "1")]
    pub own: Vec<String>,
    /// The ranges that Kubernetes has set aside for its pods, each as `ADDRESS/LENGTH`.
    #[prost(string, repeated, tag = "2")]
    pub pod_ranges: Vec<String>,
}

impl Content for NodeAddresses {
    const NUMBER: u16 = numbers::NODE_ADDRESSES;
}

impl NodeAddresses {
    /// Returns the ranges that lie on the node. Some network plugins take pods' addresses from pools of their own.
    /// So the pods' ranges count only if `agent`, the agent's address, is in them or is the node's own.
    #[must_use]
    pub fn prefixes(&self, agent: Option<IpAddr>) -> Vec<Prefix> {
        let own =
            self.own.iter().take(NODE_ADDRESSES_MAX).filter_map(|text| text.parse().ok()).map(Prefix::of);
        let of_pods = self.pod_ranges.iter().take(NODE_ADDRESSES_MAX).filter_map(|text| Prefix::parse(text));
        let all: Vec<Prefix> = own.clone().chain(of_pods).collect();
        let has_agent = agent.is_some_and(|agent| Prefix::of(agent).with_wider().any(|it| all.contains(&it)));
        if has_agent { all } else { own.collect() }
    }
}

/// The UDP address at which other clusters reach an agent, such as a host port of its node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AdvertisedAddress {
    /// The address as `IP:PORT`.
    #[prost(string, tag = "1")]
    pub address: String,
}

impl Content for AdvertisedAddress {
    const NUMBER: u16 = numbers::ADVERTISED_ADDRESS;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_has_one_form_and_a_length_that_fits_its_family() {
        let read = |text| Prefix::parse(text).as_ref().map(Prefix::to_string);
        assert_eq!(read("10.42.1.7/24").as_deref(), Some("10.42.1.0/24"));
        assert_eq!(read("fd00:0:0:1::9/64").as_deref(), Some("fd00:0:0:1::/64"));
        for wrong in ["10.0.0.0/33", "0.0.0.0/0", "::/129", "10.0.0.1", "a/8"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn ranges_of_pods_count_unless_the_agents_pod_is_outside_of_them() {
        let node = NodeAddresses { own: vec!["192.168.0.5".into()], pod_ranges: vec!["10.42.1.0/24".into()] };
        let counts =
            ["10.42.1.9", "192.168.0.5", "172.16.3.4"].map(|agent| node.prefixes(agent.parse().ok()).len());
        assert_eq!(counts, [2, 2, 1]);
    }
}
