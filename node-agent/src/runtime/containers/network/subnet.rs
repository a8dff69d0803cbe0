//! The addresses of a node's copies.

use std::fmt;
use std::net::Ipv4Addr;

/// A range of IPv4 addresses. It is hidden behind the node's address, so all nodes may have the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subnet {
    first: Ipv4Addr,
    prefix_len: u32,
}

impl Default for Subnet {
    /// A range apart from the defaults of Docker, Podman, k3s and kubeadm.
    fn default() -> Self {
        Self { first: Ipv4Addr::new(10, 227, 128, 0), prefix_len: 20 }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix_len)
    }
}

impl Subnet {
    /// The form that [`Self::parse`] takes, for an error.
    pub(crate) const EXPECTED: &str = "a network of IPv4 from /12 to /28, such as 10.227.128.0/20";

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (first, prefix_len) = text.split_once('/')?;
        let first: Ipv4Addr = first.parse().ok()?;
        let prefix_len = prefix_len.parse().ok().filter(|len| (12..=28).contains(len))?;
        let is_unicast = matches!(first.octets()[0], 1..=126 | 128..=223);
        (is_unicast && first.to_bits() << prefix_len == 0).then_some(Self { first, prefix_len })
    }

    fn overlaps(self, other: Self) -> bool {
        let shared_len = (self.first.to_bits() ^ other.first.to_bits()).leading_zeros();
        shared_len >= self.prefix_len.min(other.prefix_len)
    }

    /// Returns a network of the node that this one would hide, with its interface. `routes` is the text of
    /// /proc/net/route. A route as wide as 10.0.0.0/8 does not count: it stands for no network in particular.
    pub(super) fn conflict_in(self, routes: &str) -> Option<String> {
        routes.lines().find_map(|line| {
            let columns: Vec<&str> = line.split_ascii_whitespace().collect();
            let address = |column: usize| {
                let number = u32::from_str_radix(columns.get(column)?, 16).ok()?;
                Some(Ipv4Addr::from(number.to_ne_bytes()))
            };
            let route = Self { first: address(1)?, prefix_len: address(7)?.to_bits().leading_ones() };
            let interface = columns.first()?;
            let leads_to_a_copy = route.prefix_len == 32 && interface.starts_with("veth");
            let is_conflict = route.prefix_len > 8 && !leads_to_a_copy && self.overlaps(route);
            is_conflict.then(|| format!("{route} on {interface}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_network_of_a_usable_size_is_taken() {
        assert_eq!(Subnet::parse("10.227.128.0/20"), Some(Subnet::default()));
        for wrong in ["", "10.0.0.0", "10.0.0.1/24", "10.0.0.0/8", "10.0.0.0/32", "127.0.0.0/16", "fd00::/16"]
        {
            assert_eq!(Subnet::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn network_of_the_node_conflicts_and_the_route_to_a_copy_does_not() {
        let conflict = |interface: &str, destination: [u8; 4], mask: [u8; 4]| {
            let [destination, mask] = [destination, mask].map(u32::from_ne_bytes);
            let routes =
                format!("Iface\tDestination\n{interface}\t{destination:08X}\t0\t1\t0\t0\t0\t{mask:08X}\n");
            Subnet::default().conflict_in(&routes)
        };
        assert_eq!(
            conflict("eth0", [10, 227, 130, 0], [255, 255, 255, 0]).unwrap(),
            "10.227.130.0/24 on eth0"
        );
        assert!(conflict("eth0", [10, 227, 0, 0], [255, 255, 0, 0]).is_some());
        assert_eq!(conflict("eth0", [10, 227, 144, 0], [255, 255, 255, 0]), None);
        assert_eq!(conflict("eth0", [0; 4], [0; 4]), None);
        assert_eq!(conflict("veth97a7e05e", [10, 227, 128, 2], [255; 4]), None);
    }
}
