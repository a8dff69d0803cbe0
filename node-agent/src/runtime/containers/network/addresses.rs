//! The loopback addresses that channels and Services have inside the network of one copy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use codeco_protocol::channels::{FlowKind, Outlet};
use codeco_protocol::ids::ServiceName;
use codeco_protocol::services::{Catalog, HostName, Service};

use crate::runtime::entrances::SHARED_ENTRANCE;

/// The address of a copy's first receiver.
const FIRST_RECEIVER: Ipv4Addr = Ipv4Addr::new(127, 128, 0, 1);
/// Number of addresses for Services. They follow that of the [`SHARED_ENTRANCE`], and end before 127.255.255.255.
const SERVICE_ADDRESSES: u32 = 63 << 16;

/// Returns the address that a copy with these `outlets` dials for one of them. It depends on nothing else, so it holds
/// before any receiver exists, and wherever that moves.
pub(crate) fn entrance_of(outlets: &[Outlet], outlet: &Outlet) -> SocketAddrV4 {
    let position = outlets.iter().position(|other| other.to == outlet.to).unwrap_or_default();
    let address = FIRST_RECEIVER.to_bits() + u32::from(u16::try_from(position).unwrap_or(u16::MAX));
    SocketAddrV4::new(Ipv4Addr::from_bits(address), outlet.port)
}

/// The addresses of the Services that one copy sees. Each is a hash of its name, so it stays the same while other
/// Services come and go. A name that a channel has too keeps the channel's address.
pub(crate) struct AddressPlan<'a> {
    outlets: &'a [Outlet],
    hosts: BTreeMap<Ipv4Addr, (HostName, &'a Service)>,
}

impl<'a> AddressPlan<'a> {
    pub(crate) fn new(caller: &'a ServiceName, outlets: &'a [Outlet], catalog: &'a Catalog) -> Self {
        let mut plan = Self { outlets, hosts: BTreeMap::new() };
        for service in catalog.visible_to(caller) {
            for host in service.hosts() {
                plan.hosts.insert(plan.address_for(&host), (host, service));
            }
        }
        plan
    }

    fn address_for(&self, host: &HostName) -> Ipv4Addr {
        if host.replica.is_none()
            && let Some(outlet) = self.outlets.iter().find(|outlet| outlet.to == host.service)
        {
            return *entrance_of(self.outlets, outlet).ip();
        }
        let mut hash = crc32fast::hash(host.to_string().as_bytes());
        loop {
            let address = Ipv4Addr::from_bits(SHARED_ENTRANCE.ip().to_bits() + 1 + hash % SERVICE_ADDRESSES);
            if !self.hosts.contains_key(&address) {
                return address;
            }
            hash = hash.wrapping_add(1);
        }
    }

    pub(crate) fn host_at(&self, address: Ipv4Addr) -> Option<&HostName> {
        self.hosts.get(&address).map(|(host, _)| host)
    }

    /// Returns the names that no channel has.
    pub(super) fn service_hosts(&self) -> impl Iterator<Item = (Ipv4Addr, &HostName)> {
        self.hosts.range(SHARED_ENTRANCE.ip()..).map(|(address, (host, _))| (*address, host))
    }

    /// Returns the addresses that need sockets. TCP to Services shares one, whatever their number is.
    pub(crate) fn entrances(&self) -> BTreeSet<SocketAddrV4> {
        let mut entrances: BTreeSet<_> =
            self.outlets.iter().map(|it| entrance_of(self.outlets, it)).collect();
        for (address, (_, service)) in &self.hosts {
            for port in &service.ports {
                let is_shared = port.kind == FlowKind::Tcp && address > SHARED_ENTRANCE.ip();
                entrances.insert(if is_shared {
                    SHARED_ENTRANCE
                } else {
                    SocketAddrV4::new(*address, port.number)
                });
            }
        }
        entrances
    }
}
