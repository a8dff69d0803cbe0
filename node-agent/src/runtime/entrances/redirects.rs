//! Lets a sender dial its receiver's own port. An entrance cannot listen there: the sender, or a receiver on the same
//! node, may want that port on all addresses. So the entrance has a free port, and nftables exchanges the two:
//!
//! ```text
//! chain answers:  ip saddr ADDRESS tcp sport FREE tcp sport set OWN accept
//! chain calls:    ip daddr ADDRESS tcp dport OWN tcp dport set FREE accept
//!                 ip daddr ADDRESS reject
//! ```
//!
//! UDP has the same rules. They keep no state, so they do not switch on the tracking of connections as NAT would.
//! `answers` runs before that tracking and the [call log](crate::runtime::process::call_log), and `calls` after both,
//! which thus see only the dialled port.
//!
//! The rules end with the agent. While it is down, a call reaches any local program that listens on that port
//! on all addresses.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};

use parking_lot::Mutex;

use crate::runtime::process::call_log::netlink::{
    ACCEPT, AT_LEAST, AT_MOST, Command, DROP, EQUAL, IP_HEADER, Netfilter, REGISTER, TCP, TRANSPORT_HEADER,
    UDP, UNEQUAL, attribute, compare, data, expression, message, nested, number, payload, text, verdict,
};

/// The table in a copy's own network.
const COPY_TABLE: &str = "codeco-channels";
/// The entrance of a copy's network that takes all TCP connections to this address and higher ones on loopback.
/// NAT leads them there, and remembers the dialled address (`SO_ORIGINAL_DST`).
pub(crate) const SHARED_ENTRANCE: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 192, 0, 0), 0);

/// The ports of the entrance behind one dialled address, which is on loopback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub(super) dialled: SocketAddrV4,
    pub(super) tcp_port: u16,
    pub(super) udp_port: u16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Chain {
    Answers,
    Calls,
}

impl Chain {
    fn name(self) -> &'static str {
        match self {
            Self::Answers => "answers",
            Self::Calls => "calls",
        }
    }

    fn definition(self, table: &str) -> Vec<u8> {
        let priority: i32 = if self == Self::Answers { -300 } else { 10 };
        // The hook `NF_INET_LOCAL_OUT`.
        let hook = nested(4, &[number(1, 3), number(2, u32::from_ne_bytes(priority.to_ne_bytes()))]);
        message(Command::NewChain, &[text(1, table), text(3, self.name()), hook, text(7, "filter")])
    }

    /// Returns the offset of the entrance's address in the header of IP.
    fn address_offset(self) -> u32 {
        if self == Self::Answers { 12 } else { 16 }
    }

    fn has_address(self, address: Ipv4Addr) -> Vec<u8> {
        [payload(REGISTER, IP_HEADER, self.address_offset(), 4), compare(EQUAL, &address.octets())].concat()
    }

    /// Returns the rule that exchanges the entrance's port in the packets of one protocol.
    fn exchange(self, dialled: SocketAddrV4, protocol: u8, free_port: u16) -> Vec<Vec<u8>> {
        let (port_offset, before, after) = match self {
            Self::Answers => (0, free_port, dialled.port()),
            Self::Calls => (2, dialled.port(), free_port),
        };
        let checksum_offset = if protocol == TCP { 16 } else { 6 };
        // `NFTA_PAYLOAD_SREG` makes it a write, and the checksum is of the type `NFT_PAYLOAD_CSUM_INET`.
        let write = [
            number(5, REGISTER),
            number(2, TRANSPORT_HEADER),
            number(3, port_offset),
            number(4, 2),
            number(6, 1),
            number(7, checksum_offset),
        ];
        vec![
            self.has_address(*dialled.ip()),
            has_protocol(protocol),
            payload(REGISTER, TRANSPORT_HEADER, port_offset, 2),
            compare(EQUAL, &before.to_be_bytes()),
            expression("immediate", &[number(1, REGISTER), data(2, &after.to_be_bytes())]),
            expression("payload", &write),
            verdict(ACCEPT),
        ]
    }

    /// Returns the expressions of each rule.
    fn rules(self, redirects: &[Redirect]) -> Vec<Vec<Vec<u8>>> {
        let first_byte = payload(REGISTER, IP_HEADER, self.address_offset(), 1);
        let mut rules = vec![vec![first_byte, compare(UNEQUAL, &[127]), verdict(ACCEPT)]];
        for redirect in redirects {
            rules.push(self.exchange(redirect.dialled, TCP, redirect.tcp_port));
            rules.push(self.exchange(redirect.dialled, UDP, redirect.udp_port));
        }
        if self == Self::Calls {
            // A call to another port would reach any program that listens on all addresses, and one to the free port
            // would get past the call log. The answer is ICMP's «port unreachable».
            let reject = || expression("reject", &[number(1, 0), attribute(2, &[3])]);
            let addresses: BTreeSet<_> = redirects.iter().map(|redirect| *redirect.dialled.ip()).collect();
            rules.extend(addresses.into_iter().map(|address| vec![self.has_address(address), reject()]));
        }
        rules
    }
}

/// Returns the messages that replace all rules of a table.
fn contents(table: &str, redirects: &[Redirect]) -> Vec<Vec<u8>> {
    let mut messages = Vec::new();
    for chain in [Chain::Answers, Chain::Calls] {
        messages.push(chain.definition(table));
        messages.push(message(Command::DeleteRules, &[text(1, table), text(2, chain.name())]));
        for expressions in chain.rules(redirects) {
            let attributes = [text(1, table), text(2, chain.name()), nested(4, &expressions)];
            messages.push(message(Command::NewRule, &attributes));
        }
    }
    messages
}

/// Returns the messages for `ip daddr 127.192.0.0/10 meta l4proto tcp dnat to 127.192.0.0:PORT`.
fn shared_chain(port: u16) -> Vec<Vec<u8>> {
    let address = *SHARED_ENTRANCE.ip();
    let is_shared =
        [load_destination(), compare(AT_LEAST, &address.octets()), compare(AT_MOST, &[127, 255, 255, 255])];
    nat_chain(&[is_shared.concat()], SocketAddrV4::new(address, port))
}

fn load_destination() -> Vec<u8> {
    payload(REGISTER, IP_HEADER, Chain::Calls.address_offset(), 4)
}

fn has_protocol(protocol: u8) -> Vec<u8> {
    // `NFT_META_L4PROTO`.
    [expression("meta", &[number(1, REGISTER), number(2, 16)]), compare(EQUAL, &[protocol])].concat()
}

/// Returns the messages that send TCP connections to `target` if they pass one of `conditions`.
fn nat_chain(conditions: &[Vec<u8>], target: SocketAddrV4) -> Vec<Vec<u8>> {
    let (table, chain) = (text(1, COPY_TABLE), "services");
    // The hook `NF_INET_LOCAL_OUT`, at the priority `NF_IP_PRI_NAT_DST`.
    let hook = nested(4, &[number(1, 3), number(2, (-100_i32).cast_unsigned())]);
    let mut messages = vec![
        message(Command::NewChain, &[table.clone(), text(3, chain), hook, text(7, "nat")]),
        message(Command::DeleteRules, &[table.clone(), text(2, chain)]),
    ];
    for condition in conditions {
        let rule = [
            has_protocol(TCP),
            condition.clone(),
            expression("immediate", &[number(1, REGISTER), data(2, &target.ip().octets())]),
            expression("immediate", &[number(1, REGISTER + 1), data(2, &target.port().to_be_bytes())]),
            // `NFT_NAT_DNAT` for IPv4, with the registers of the address and the port.
            expression("nat", &[number(1, 1), number(2, 2), number(3, REGISTER), number(5, REGISTER + 1)]),
        ];
        messages.push(message(Command::NewRule, &[table.clone(), text(2, chain), nested(4, &rule)]));
    }
    messages
}

/// Replaces the redirects in the network of the calling thread, which is that of a copy. They end with that network,
/// so a call reaches no other program while the agent is away. This may block.
pub(crate) fn redirect_in_namespace(redirects: &[Redirect]) -> io::Result<()> {
    let (shared, single): (Vec<Redirect>, Vec<Redirect>) =
        redirects.iter().partition(|it| it.dialled == SHARED_ENTRANCE);
    let mut messages = vec![message(Command::NewTable, &[text(1, COPY_TABLE)])];
    messages.extend(contents(COPY_TABLE, &single));
    messages.extend(shared.iter().flat_map(|redirect| shared_chain(redirect.tcp_port)));
    Netfilter::open()?.change(&messages)
}

/// Sets these rules in the network of the calling thread:
///
/// ```text
/// meta l4proto tcp ip daddr != 127.0.0.1 dnat to 127.0.0.1:PORT
/// ip ttl != RELAY_TTL tcp dport != OWN_PORTS dnat to 127.0.0.1:PORT
/// meta l4proto icmp drop
/// ```
///
/// The last one hides "port unreachable" from the sender of a datagram, which the relay forwards.
pub(crate) fn redirect_outgoing(port: u16, own_ports: &[u16], relay_ttl: u8) -> io::Result<()> {
    const ICMP: u8 = 1;
    let target = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
    let is_remote = [load_destination(), compare(UNEQUAL, &target.ip().octets())];
    let mut is_other_port = vec![
        payload(REGISTER, IP_HEADER, 8, 1),
        compare(UNEQUAL, &[relay_ttl]),
        payload(REGISTER, TRANSPORT_HEADER, 2, 2),
    ];
    is_other_port.extend(own_ports.iter().map(|port| compare(UNEQUAL, &port.to_be_bytes())));
    let drop_icmp = nested(4, &[has_protocol(ICMP), verdict(DROP)]);
    let mut messages = vec![
        message(Command::NewTable, &[text(1, COPY_TABLE)]),
        Chain::Calls.definition(COPY_TABLE),
        message(Command::NewRule, &[text(1, COPY_TABLE), text(2, Chain::Calls.name()), drop_icmp]),
    ];
    messages.extend(nat_chain(&[is_remote.concat(), is_other_port.concat()], target));
    Netfilter::open()?.change(&messages)
}

/// A table that the kernel removes when its socket closes.
#[derive(Debug)]
struct OwnedTable {
    name: String,
    owner: Netfilter,
}

impl OwnedTable {
    fn create() -> io::Result<Self> {
        let name = format!("codeco-ports-{}", uuid::Uuid::new_v4());
        let owner = Netfilter::open()?;
        // The flag `NFT_TABLE_F_OWNER`.
        owner.change(&[message(Command::NewTable, &[text(1, &name), number(2, 2)])])?;
        Ok(Self { name, owner })
    }
}

#[derive(Debug, Default)]
struct Written {
    redirects: Vec<Redirect>,
    /// Absent without redirects, and if nftables has refused them.
    table: Option<OwnedTable>,
}

impl Written {
    fn write(&mut self) -> io::Result<()> {
        let table = match self.table.take() {
            Some(table) => table,
            None => OwnedTable::create()?,
        };
        table.owner.change(&contents(&table.name, &self.redirects))?;
        self.table = Some(table);
        Ok(())
    }
}

/// The redirects in the node's own network. They end with the agent, which so leaves nothing behind on the machine.
#[derive(Debug, Default)]
pub(crate) struct NodeRedirects(Mutex<Written>);

impl NodeRedirects {
    /// Replaces all redirects.
    ///
    /// # Errors
    /// The refusal of nftables. No redirect is left, and the same ones are not tried again.
    pub(crate) fn set(&self, redirects: Vec<Redirect>) -> io::Result<()> {
        let mut written = self.0.lock();
        if written.redirects == redirects {
            return Ok(());
        }
        written.redirects = redirects;
        if !written.redirects.is_empty() {
            return written.write();
        }
        // The kernel makes the closing of a table's socket wait.
        let table = written.table.take();
        tokio::task::spawn_blocking(move || drop(table));
        Ok(())
    }

    /// Returns `true` if calls to `address` lead to an entrance.
    pub(crate) fn has(&self, address: Ipv4Addr) -> bool {
        let written = self.0.lock();
        written.table.is_some() && written.redirects.iter().any(|redirect| *redirect.dialled.ip() == address)
    }
}
