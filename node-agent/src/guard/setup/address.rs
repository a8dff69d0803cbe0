//! The node's address, which a process gets as `status.podIP` and `status.hostIP`.
//!
//! It is the address on which the agent listens. If that is every address, each start of a container reads the
//! kernel's tables anew, because DHCP may have changed them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::{fs, io};

use codeco_protocol::api::{ADDRESS_FIELDS, all_containers};
use codeco_protocol::atomic_file::{self, Durability};
use serde_json::Value;

use super::items;

/// The file in the agent's state with the address on which it listens. It is missing if that is every address.
const FILE: &str = "address";

/// Notes for inits the address on which the agent listens.
pub(crate) fn note_address(node_folder: &Path, listen: IpAddr) -> io::Result<()> {
    let wanted = Some(listen).filter(|address| !address.is_unspecified());
    let file = node_folder.join(FILE);
    match wanted {
        _ if wanted == noted(node_folder) => Ok(()),
        None => fs::remove_file(file),
        Some(address) => Ok(atomic_file::replace(
            &file,
            address.to_string().as_bytes(),
            atomic_file::PRIVATE,
            Durability::Synced,
        )?),
    }
}

fn noted(node_folder: &Path) -> Option<IpAddr> {
    fs::read_to_string(node_folder.join(FILE)).ok()?.parse().ok()
}

/// Returns the node's address, if it has one and a container of `pod` asks for it.
pub(super) fn if_asked_for(pod: &Value, node_folder: &Path) -> Option<IpAddr> {
    let mut variables = all_containers(pod).flat_map(|(_, container)| items(container, "env"));
    variables.find(|(_, variable)| {
        let field = variable["valueFrom"]["fieldRef"]["fieldPath"].as_str();
        field.is_some_and(|field| ADDRESS_FIELDS.contains(&field))
    })?;
    noted(node_folder).or_else(|| likely_addresses().first().copied())
}

/// Returns the node's address with each port that `container` declares.
pub(super) fn of_ports(container: &Value, node_folder: &Path) -> Vec<SocketAddr> {
    let node = noted(node_folder).unwrap_or(Ipv4Addr::LOCALHOST.into());
    let ports =
        items(container, "ports").filter_map(|(_, port)| port["containerPort"].as_u64()?.try_into().ok());
    ports.map(|port| SocketAddr::new(node, port)).collect()
}

/// Returns the machine's address on the interface of its default route, or without such a route all of them. An IPv6
/// address counts only where there is none of IPv4.
#[must_use]
pub fn likely_addresses() -> Vec<IpAddr> {
    let table = |name: &str| fs::read_to_string(Path::new("/proc/net").join(name)).unwrap_or_default();
    let found = candidates_v4(&table("route"), &table("fib_trie"));
    if found.is_empty() {
        return choose_v6(&table("if_inet6")).map(IpAddr::V6).into_iter().collect();
    }
    found.into_iter().map(IpAddr::V4).collect()
}

/// A line of /proc/net/route (`fib_route_seq_show` in Linux's net/ipv4/fib_trie.c).
struct Route<'a> {
    interface: &'a str,
    destination: Ipv4Addr,
    mask: Ipv4Addr,
}

impl<'a> Route<'a> {
    fn read(line: &'a str) -> Option<Self> {
        let columns: Vec<&str> = line.split_ascii_whitespace().collect();
        let address = |column: usize| {
            let number = u32::from_str_radix(columns.get(column)?, 16).ok()?;
            Some(Ipv4Addr::from(number.to_ne_bytes()))
        };
        Some(Self { interface: columns.first().copied()?, destination: address(1)?, mask: address(7)? })
    }
}

/// Returns the own address in a network of the default route's interface, or else all.
fn candidates_v4(routes: &str, trie: &str) -> Vec<Ipv4Addr> {
    // In the trie, a line with an address is followed by those that tell its kinds.
    let mut own: Vec<Ipv4Addr> = Vec::new();
    let mut leaf: Option<Ipv4Addr> = None;
    for line in trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            leaf = address.parse().ok();
        } else if line == "/32 host LOCAL" {
            // Several tables may list one address.
            let new = leaf.filter(|address| !address.is_loopback() && !own.contains(address));
            own.extend(new);
        }
    }
    let routes: Vec<Route<'_>> = routes.lines().filter_map(Route::read).collect();
    let uplink = routes.iter().find(|route| route.mask.is_unspecified()).map(|route| route.interface);
    let is_on_uplink = |address: &Ipv4Addr| {
        let mut networks =
            routes.iter().filter(|route| Some(route.interface) == uplink && !route.mask.is_unspecified());
        networks.any(|route| (*address & route.mask) == route.destination)
    };
    let on_uplink = own.iter().copied().find(is_on_uplink);
    on_uplink.map_or(own, |address| vec![address])
}

/// Returns the first address of global scope (`if6_seq_show` in Linux's net/ipv6/addrconf.c).
fn choose_v6(addresses: &str) -> Option<Ipv6Addr> {
    addresses.lines().find_map(|line| {
        let mut columns = line.split_ascii_whitespace();
        let address = u128::from_str_radix(columns.next()?, 16).ok()?;
        (columns.nth(2)? == "00").then(|| Ipv6Addr::from(address))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose_v4(routes: &str, trie: &str) -> Option<Ipv4Addr> {
        candidates_v4(routes, trie).first().copied()
    }

    fn route(interface: &str, destination: [u8; 4], mask: [u8; 4]) -> String {
        let [destination, mask] = [destination, mask].map(u32::from_ne_bytes);
        format!("{interface}\t{destination:08X}\t00000000\t0001\t0\t0\t0\t{mask:08X}\t0\t0\t0\n")
    }

    #[test]
    fn address_of_the_uplink_goes_before_that_of_a_bridge() {
        let own = |address: &str| format!("   |-- {address}\n      /32 host LOCAL\n");
        let broadcast = "   |-- 10.0.255.255\n      /32 link BROADCAST\n".to_owned();
        let trie = [broadcast, own("127.0.0.1"), own("172.17.0.1"), own("192.168.1.7")].concat();
        let networks = [
            "Iface\tDestination\n".to_owned(),
            route("docker0", [172, 17, 0, 0], [255, 255, 0, 0]),
            route("eth0", [192, 168, 1, 0], [255, 255, 255, 0]),
        ]
        .concat();
        let with_default = [networks.clone(), route("eth0", [0; 4], [0; 4])].concat();
        assert_eq!(choose_v4(&with_default, &trie), Some([192, 168, 1, 7].into()));
        assert_eq!(choose_v4(&networks, &trie), Some([172, 17, 0, 1].into()));
        assert_eq!(choose_v4("", &own("127.0.0.1")), None);
    }

    #[test]
    fn address_of_version_6_has_global_scope() {
        let table = "00000000000000000000000000000001 01 80 10 80 lo\n\
                     fe800000000000000000000000000009 02 40 20 80 eth0\n\
                     20010db8000000000000000000000009 02 40 00 80 eth0\n";
        assert_eq!(choose_v6(table), "2001:db8::9".parse().ok());
    }

    #[test]
    fn note_follows_the_agents_option() {
        let state = tempfile::tempdir().unwrap();
        for (listen, expected) in
            [("0.0.0.0", None), ("127.0.0.2", Some([127, 0, 0, 2].into())), ("::", None)]
        {
            note_address(state.path(), listen.parse().unwrap()).unwrap();
            assert_eq!(noted(state.path()), expected);
        }
    }
}
