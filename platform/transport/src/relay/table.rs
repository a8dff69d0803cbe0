//! The relay table: the members allowed to use the relay, and the virtual addresses of relayed peers. A
//! *neighbour* has a direct connection to us, and a *peer* is reached through a relay. A *tag* is a secret of
//! one connection that proves a packet's origin; a *budget* is a neighbour's rate limit.
//!
//! A relayed peer has a *virtual address* in 240.0.0.0/5, which no network routes (RFC 1112 §4). It is
//! derived from the member's id and a per-process key, so it is stable for the life of the process and cannot
//! be guessed. quinn treats it like any other address, so a relayed connection is an ordinary one.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use subtle::ConstantTimeEq;

use super::budget::Budget;
use super::frame::{Frame, HEADER_LEN, Kind, Tag, header};

/// Maximum number of relayed peers.
pub(super) const PEERS_MAX: usize = 1_024;
/// Maximum number of relayed peers that one relay may introduce through incoming packets.
pub(super) const PEERS_PER_RELAY_MAX: usize = 512;
/// Idle time after which a relayed peer is removed. Its connections time out much earlier.
const IDLE_MAX: Micros = Micros::from_secs(60);
/// Interval between sweeps for idle peers.
const SWEEP_EVERY: Micros = Micros::from_secs(1);

/// Maximum number of disconnected members whose budgets are retained.
const RETAINED_BUDGETS_MAX: usize = 1_024;

/// Bytes of trunks that are relayed for one member in a second, unless another rate is set: 100 Mbit/s.
const TRUNK_RATE_DEFAULT: u64 = 12_500_000;
/// Number of members that may use their full rate at once.
const TRUNK_RATES_MAX: u64 = 4;

/// Range of the first byte of virtual addresses.
const VIRTUAL: std::ops::RangeInclusive<u8> = 240..=247;

/// Returns `true` if `address` is the virtual address of a relayed peer.
pub(super) fn is_virtual(address: SocketAddr) -> bool {
    matches!(address.ip().to_canonical(), IpAddr::V4(ip) if VIRTUAL.contains(&ip.octets()[0]))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

macro_rules! drops {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)*) => {
        /// The reason why a relayed packet was dropped. The strings are stable: metrics use them as labels.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum RelayDrop {
            $($(#[$doc])* $name,)*
        }

        impl RelayDrop {
            /// All reasons.
            pub const ALL: &'static [RelayDrop] = &[$(RelayDrop::$name,)*];

            /// Stable text.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(RelayDrop::$name => $text,)*
                }
            }
        }
    };
}

drops! {
    /// The packet cannot be parsed.
    Malformed = "malformed",
    /// The source is not the address of a live authenticated connection.
    UnknownSender = "unknown_sender",
    /// The tag does not match the connection's.
    WrongTag = "wrong_tag",
    /// This member relays nothing.
    NotServing = "not_serving",
    /// The destination has no live connection here.
    UnknownDestination = "unknown_destination",
    /// The sender or the receiver has used up its budget.
    OverBudget = "over_budget",
    /// The packet comes from a member that is not one of our relays.
    NotARelay = "not_a_relay",
    /// The limit of relayed peers is reached.
    TooManyPeers = "too_many_peers",
    /// An outgoing packet has no connected relay.
    NoRelay = "no_relay",
    /// An outgoing packet is too long to be relayed.
    TooLong = "too_long",
    /// The socket did not accept the packet.
    SendFailed = "send_failed",
    /// The receive queue is full.
    QueueFull = "queue_full",
    /// The traffic of channels exceeds the rate that is relayed; its sender slows down.
    OverRate = "over_rate",
}

/// A member with a live, authenticated, direct connection to us.
#[derive(Debug, Clone)]
pub(super) struct Neighbour {
    /// Stable id of the connection.
    pub(super) connection: usize,
    /// The member's current address.
    pub(super) address: SocketAddr,
    /// Our local IP address that the member sends to.
    pub(super) source: Option<IpAddr>,
    /// The tag that we send.
    pub(super) send_tag: Tag,
    /// The tag that the member must send.
    pub(super) receive_tag: Tag,
    /// True if the member may act as our relay.
    pub(super) relays: bool,
}

struct NeighbourEntry {
    neighbour: Neighbour,
    send_budget: Budget,
    receive_budget: Budget,
    /// Made at its first use, which most neighbours never have.
    trunk_budget: Option<Box<Budget>>,
}

#[derive(Debug, Clone, Copy)]
struct Peer {
    member: MemberId,
    relay: MemberId,
    last_used: BootTime,
}

/// The next hop of a packet, and the header to put before its inner part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) struct Hop {
    pub(in super::super) to: SocketAddr,
    pub(in super::super) source: Option<IpAddr>,
    pub(in super::super) header: [u8; HEADER_LEN],
}

/// The action for an incoming packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Incoming {
    /// Forward it to another member. The new header has the same length as the old one.
    Forward(Hop),
    /// Deliver its inner part locally, as coming from this virtual address.
    Deliver(SocketAddr),
    /// Its inner part is a datagram of a trunk.
    Trunk { relay: MemberId, from: MemberId },
}

/// The reason why a member cannot be dialled through a relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RelayError {
    /// There is no direct connection to the relay.
    #[error("there is no direct connection to that relay")]
    NotConnected,
    /// That member is not one of our relays.
    #[error("that member is not a relay")]
    NotARelay,
    /// The destination is the relay or this member.
    #[error("relay and destination are the same member, or the destination is this one")]
    Itself,
    /// The table is full, or two members have the same virtual address by chance.
    #[error("too many members are reached through relays")]
    TooManyPeers,
}

/// The relay table. See the module documentation.
pub(super) struct Table {
    own: MemberId,
    // The secret from which virtual addresses are derived.
    key: u128,
    // True if this member relays for others.
    serves: bool,
    neighbours: BTreeMap<MemberId, NeighbourEntry>,
    /// Neighbours by canonical address.
    sources: BTreeMap<SocketAddr, MemberId>,
    peers: BTreeMap<SocketAddr, Peer>,
    /// Remaining budgets of disconnected members, so that reconnecting does not refill them.
    retained_budgets: BTreeMap<MemberId, (Budget, Budget)>,
    next_sweep: BootTime,
    /// Bytes of trunks that are relayed for one member in a second.
    trunk_rate: u64,
    /// The budget of all trunks together.
    trunks_budget: Option<Budget>,
}

impl Table {
    pub(super) fn new(own: MemberId, key: u128) -> Self {
        Self {
            own,
            key,
            serves: false,
            neighbours: BTreeMap::new(),
            sources: BTreeMap::new(),
            peers: BTreeMap::new(),
            retained_budgets: BTreeMap::new(),
            next_sweep: BootTime(0),
            trunk_rate: TRUNK_RATE_DEFAULT,
            trunks_budget: None,
        }
    }

    pub(super) fn set_serves(&mut self, serves: bool) {
        self.serves = serves;
    }

    pub(super) fn set_trunk_rate(&mut self, bytes_per_second: u64) {
        self.trunk_rate = bytes_per_second;
    }

    pub(super) fn peers(&self) -> usize {
        self.peers.len()
    }

    /// Adds or updates a neighbour after it connects, moves or becomes a relay. Its budgets are preserved.
    pub(super) fn admit(&mut self, member: MemberId, neighbour: Neighbour) {
        if member == self.own || is_virtual(neighbour.address) {
            return;
        }
        let address = canonical(neighbour.address);
        if let Some(old) = self.neighbours.get(&member) {
            let old_address = canonical(old.neighbour.address);
            if old_address != address && self.sources.get(&old_address) == Some(&member) {
                self.sources.remove(&old_address);
            }
        }
        self.sources.insert(address, member);
        match self.neighbours.get_mut(&member) {
            Some(entry) => entry.neighbour = neighbour,
            None => {
                let retained = self.retained_budgets.remove(&member);
                let (send_budget, receive_budget) =
                    retained.unwrap_or_else(|| (Budget::new(), Budget::new()));
                let entry = NeighbourEntry { neighbour, send_budget, receive_budget, trunk_budget: None };
                self.neighbours.insert(member, entry);
            }
        }
    }

    /// Removes a neighbour whose connection has ended, unless it has a newer one.
    pub(super) fn withdraw(&mut self, member: MemberId, connection: usize) {
        if self.neighbours.get(&member).is_none_or(|entry| entry.neighbour.connection != connection) {
            return;
        }
        if let Some(entry) = self.neighbours.remove(&member) {
            let address = canonical(entry.neighbour.address);
            if self.sources.get(&address) == Some(&member) {
                self.sources.remove(&address);
            }
            if self.retained_budgets.len() >= RETAINED_BUDGETS_MAX {
                self.retained_budgets.pop_first();
            }
            self.retained_budgets.insert(member, (entry.send_budget, entry.receive_budget));
        }
    }

    /// The virtual address of a member.
    pub(super) fn address_of(&self, member: MemberId) -> SocketAddr {
        let mut hasher = DefaultHasher::new();
        (self.key, member.0).hash(&mut hasher);
        let [a, b, c, d, e, f, ..] = hasher.finish().to_le_bytes();
        // Three hash bits select the first byte within `VIRTUAL`; port 0 cannot be dialled.
        let ip = Ipv4Addr::new(*VIRTUAL.start() | (a & 7), b, c, d);
        SocketAddr::from((ip, u16::from_le_bytes([e, f]).max(1)))
    }

    /// Sets or changes the relay for `member`, and returns the member's virtual address.
    pub(super) fn open(
        &mut self,
        now: BootTime,
        member: MemberId,
        relay: MemberId,
    ) -> Result<SocketAddr, RelayError> {
        if member == relay || member == self.own {
            return Err(RelayError::Itself);
        }
        let entry = self.neighbours.get(&relay).ok_or(RelayError::NotConnected)?;
        if !entry.neighbour.relays {
            return Err(RelayError::NotARelay);
        }
        self.set_route(now, member, relay, PEERS_MAX).ok_or(RelayError::TooManyPeers)
    }

    /// Routes `member` through `relay` and returns its virtual address. Returns `None` if a limit is reached
    /// or another member has that address.
    fn set_route(
        &mut self,
        now: BootTime,
        member: MemberId,
        relay: MemberId,
        per_relay_max: usize,
    ) -> Option<SocketAddr> {
        let address = self.address_of(member);
        if let Some(peer) = self.peers.get_mut(&address) {
            if peer.member != member {
                return None;
            }
            (peer.relay, peer.last_used) = (relay, now);
            return Some(address);
        }
        self.sweep(now);
        let peers_of_relay = self.peers.values().filter(|peer| peer.relay == relay).count();
        if self.peers.len() >= PEERS_MAX || peers_of_relay >= per_relay_max {
            return None;
        }
        self.peers.insert(address, Peer { member, relay, last_used: now });
        Some(address)
    }

    fn sweep(&mut self, now: BootTime) {
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_EVERY;
            self.peers.retain(|_, peer| now.since(peer.last_used) < IDLE_MAX);
        }
    }

    /// Returns the member behind a virtual address, and its relay.
    pub(super) fn via(&self, address: SocketAddr) -> Option<(MemberId, MemberId)> {
        self.peers.get(&canonical(address)).map(|peer| (peer.member, peer.relay))
    }

    /// Routes a packet addressed to a virtual address. If the peer's relay is gone, switches to another of
    /// our relays.
    pub(super) fn outgoing(&mut self, now: BootTime, to: SocketAddr) -> Result<Hop, RelayDrop> {
        let peer = self.peers.get_mut(&canonical(to)).ok_or(RelayDrop::NoRelay)?;
        let usable_relay = |id: &MemberId| self.neighbours.get(id).filter(|entry| entry.neighbour.relays);
        let relay = match usable_relay(&peer.relay) {
            Some(entry) => entry,
            None => {
                let mut others = self.neighbours.iter();
                let other = others.find(|(id, entry)| entry.neighbour.relays && **id != peer.member);
                let (id, entry) = other.ok_or(RelayDrop::NoRelay)?;
                peer.relay = *id;
                entry
            }
        };
        peer.last_used = now;
        let Neighbour { address, source, send_tag, .. } = relay.neighbour;
        Ok(Hop { to: address, source, header: header(Kind::To, send_tag, peer.member) })
    }

    /// Routes a datagram of a trunk to `member` through `relay`, if that is connected and one of our relays.
    pub(super) fn trunk_hop(&self, relay: MemberId, member: MemberId) -> Option<Hop> {
        let Neighbour { address, source, send_tag, relays, .. } = self.neighbours.get(&relay)?.neighbour;
        relays.then(|| Hop { to: address, source, header: header(Kind::TrunkTo, send_tag, member) })
    }

    /// Routes a packet received from `from`.
    pub(super) fn incoming(
        &mut self,
        now: BootTime,
        from: SocketAddr,
        datagram: &[u8],
    ) -> Result<Incoming, RelayDrop> {
        let frame = Frame::read(datagram).ok_or(RelayDrop::Malformed)?;
        let sender = *self.sources.get(&canonical(from)).ok_or(RelayDrop::UnknownSender)?;
        let sender_entry = self.neighbours.get_mut(&sender).ok_or(RelayDrop::UnknownSender)?;
        if !bool::from(sender_entry.neighbour.receive_tag.ct_eq(&frame.tag)) {
            return Err(RelayDrop::WrongTag);
        }
        // `From`: a relay passes us a packet of `frame.member`. `To`: a neighbour asks us to forward one to
        // it.
        match frame.kind {
            Kind::From | Kind::TrunkFrom if !sender_entry.neighbour.relays => Err(RelayDrop::NotARelay),
            Kind::From if frame.member == self.own || frame.member == sender => Err(RelayDrop::Malformed),
            Kind::From => {
                let address = self.set_route(now, frame.member, sender, PEERS_PER_RELAY_MAX);
                address.map(Incoming::Deliver).ok_or(RelayDrop::TooManyPeers)
            }
            Kind::TrunkFrom => Ok(Incoming::Trunk { relay: sender, from: frame.member }),
            Kind::To | Kind::TrunkTo if !self.serves => Err(RelayDrop::NotServing),
            Kind::TrunkTo => {
                let (rate, len) = (self.trunk_rate, datagram.len());
                let own = sender_entry.trunk_budget.get_or_insert_with(|| Budget::for_trunks(rate).into());
                let rate_of_all = rate.saturating_mul(TRUNK_RATES_MAX);
                let all = self.trunks_budget.get_or_insert_with(|| Budget::for_trunks(rate_of_all));
                if !own.allows(now, len) || !all.allows(now, len) {
                    return Err(RelayDrop::OverRate);
                }
                own.charge(now, len);
                all.charge(now, len);
                let receiver = self.neighbours.get(&frame.member).filter(|_| frame.member != sender);
                let Neighbour { address, source, send_tag, .. } =
                    receiver.ok_or(RelayDrop::UnknownDestination)?.neighbour;
                let header = header(Kind::TrunkFrom, send_tag, sender);
                Ok(Incoming::Forward(Hop { to: address, source, header }))
            }
            Kind::To => {
                if !sender_entry.send_budget.allows(now, datagram.len()) {
                    return Err(RelayDrop::OverBudget);
                }
                // Charge the sender even if the packet cannot be forwarded.
                sender_entry.send_budget.charge(now, datagram.len());
                if frame.member == sender {
                    return Err(RelayDrop::UnknownDestination);
                }
                let receiver_entry =
                    self.neighbours.get_mut(&frame.member).ok_or(RelayDrop::UnknownDestination)?;
                if !receiver_entry.receive_budget.allows(now, datagram.len()) {
                    return Err(RelayDrop::OverBudget);
                }
                receiver_entry.receive_budget.charge(now, datagram.len());
                let Neighbour { address, source, send_tag, .. } = receiver_entry.neighbour;
                Ok(Incoming::Forward(Hop {
                    to: address,
                    source,
                    header: header(Kind::From, send_tag, sender),
                }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::budget::{BURST_SECONDS, PACKETS_PER_SECOND};
    use super::super::frame::MARKER;
    use super::*;

    const RELAY: MemberId = MemberId(1);
    const A: MemberId = MemberId(2);
    const B: MemberId = MemberId(3);
    const NOW: BootTime = BootTime(1_000_000);
    const INNER: [u8; 40] = [0x40; 40];

    fn address_of(member: MemberId) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, u8::try_from(member.0).unwrap()], 7_400))
    }

    fn tag(from: MemberId, to: MemberId) -> Tag {
        let (from, to) = (u8::try_from(from.0).unwrap(), u8::try_from(to.0).unwrap());
        [from, to, 9, 9, 9, 9, 9, 9]
    }

    fn neighbour(own: MemberId, other: MemberId) -> Neighbour {
        Neighbour {
            connection: 7,
            address: address_of(other),
            source: None,
            send_tag: tag(own, other),
            receive_tag: tag(other, own),
            relays: other == RELAY,
        }
    }

    /// Returns the table of a member that uses `RELAY`.
    fn client_table(own: MemberId) -> Table {
        let mut table = Table::new(own, own.0);
        table.admit(RELAY, neighbour(own, RELAY));
        table
    }

    fn relay() -> Table {
        let mut table = Table::new(RELAY, 1);
        table.set_serves(true);
        for member in [A, B] {
            table.admit(member, neighbour(RELAY, member));
        }
        table
    }

    fn packet(header: &[u8]) -> Vec<u8> {
        [header, &INNER].concat()
    }

    #[test]
    fn relay_forwards_a_packet_with_its_senders_id() {
        let (mut a, mut relay, mut b) = (client_table(A), relay(), client_table(B));
        let address = a.open(NOW, B, RELAY).unwrap();
        assert!(is_virtual(address) && !is_virtual(address_of(B)));
        let first = a.outgoing(NOW, address).unwrap();
        assert_eq!(first.to, address_of(RELAY));
        let Incoming::Forward(second) = relay.incoming(NOW, address_of(A), &packet(&first.header)).unwrap()
        else {
            panic!("for the relay itself")
        };
        assert_eq!(second.to, address_of(B));
        let arrived = b.incoming(NOW, address_of(RELAY), &packet(&second.header)).unwrap();
        assert_eq!(arrived, Incoming::Deliver(b.address_of(A)));
        assert_eq!(b.via(b.address_of(A)), Some((A, RELAY)), "the answer goes back the same way");
        assert_eq!(b.outgoing(NOW, b.address_of(A)).unwrap().to, address_of(RELAY));
    }

    #[test]
    fn packet_without_a_live_connection_or_its_tag_is_dropped() {
        let mut relay = relay();
        let good = packet(&header(Kind::To, tag(A, RELAY), B));
        assert!(relay.incoming(NOW, address_of(A), &good).is_ok());
        let from_b = relay.incoming(NOW, address_of(B), &good);
        assert_eq!(from_b, Err(RelayDrop::WrongTag), "somebody who has seen a packet of another one");
        let stranger = SocketAddr::from(([198, 51, 100, 1], 7_400));
        assert_eq!(relay.incoming(NOW, stranger, &good), Err(RelayDrop::UnknownSender));
        let spoofed = packet(&header(Kind::To, [0; 8], B));
        assert_eq!(relay.incoming(NOW, address_of(A), &spoofed), Err(RelayDrop::WrongTag), "a forged source");
        let nowhere = packet(&header(Kind::To, tag(A, RELAY), MemberId(99)));
        assert_eq!(relay.incoming(NOW, address_of(A), &nowhere), Err(RelayDrop::UnknownDestination));
        let to_itself = packet(&header(Kind::To, tag(A, RELAY), A));
        assert_eq!(relay.incoming(NOW, address_of(A), &to_itself), Err(RelayDrop::UnknownDestination));
        // All test connections have the id 7, so 6 is another one.
        relay.withdraw(A, 6);
        assert!(relay.incoming(NOW, address_of(A), &good).is_ok(), "another connection has ended");
        relay.withdraw(A, 7);
        assert_eq!(relay.incoming(NOW, address_of(A), &good), Err(RelayDrop::UnknownSender));
        relay.set_serves(false);
        let of_b = packet(&header(Kind::To, tag(B, RELAY), A));
        assert_eq!(relay.incoming(NOW, address_of(B), &of_b), Err(RelayDrop::NotServing));
    }

    #[test]
    fn member_that_moves_is_known_at_its_new_address_only() {
        let mut relay = relay();
        let moved = SocketAddr::from(([203, 0, 113, 5], 1));
        relay.admit(A, Neighbour { address: moved, ..neighbour(RELAY, A) });
        let good = packet(&header(Kind::To, tag(A, RELAY), B));
        assert_eq!(relay.incoming(NOW, address_of(A), &good), Err(RelayDrop::UnknownSender));
        assert!(relay.incoming(NOW, moved, &good).is_ok());
    }

    #[test]
    fn budgets_are_per_member_and_survive_reconnects() {
        let mut relay = relay();
        relay.admit(MemberId(4), neighbour(RELAY, MemberId(4)));
        let packet_from = |from, to| packet(&header(Kind::To, tag(from, RELAY), to));
        let passed =
            (0..100_000).filter(|_| relay.incoming(NOW, address_of(A), &packet_from(A, B)).is_ok()).count();
        assert_eq!(passed as u64, PACKETS_PER_SECOND * BURST_SECONDS);
        assert_eq!(
            relay.incoming(NOW, address_of(A), &packet_from(A, MemberId(4))),
            Err(RelayDrop::OverBudget)
        );
        let c = MemberId(4);
        assert_eq!(
            relay.incoming(NOW, address_of(c), &packet_from(c, B)),
            Err(RelayDrop::OverBudget),
            "B gets no more"
        );
        assert!(
            relay.incoming(NOW, address_of(c), &packet_from(c, A)).is_ok(),
            "A gets what is its own share"
        );
        relay.withdraw(A, 7);
        relay.admit(A, neighbour(RELAY, A));
        assert_eq!(
            relay.incoming(NOW, address_of(A), &packet_from(A, B)),
            Err(RelayDrop::OverBudget),
            "connecting anew is no way out"
        );
    }

    #[test]
    fn relayed_peers_need_a_relay_are_bounded_and_expire() {
        let mut b = client_table(B);
        b.admit(A, neighbour(B, A));
        let from = |relay, member| packet(&header(Kind::From, tag(relay, B), member));
        assert_eq!(b.incoming(NOW, address_of(A), &from(A, MemberId(50))), Err(RelayDrop::NotARelay));
        assert_eq!(b.open(NOW, MemberId(50), A), Err(RelayError::NotARelay));
        assert_eq!(b.open(NOW, MemberId(50), MemberId(77)), Err(RelayError::NotConnected));
        assert_eq!(b.open(NOW, RELAY, RELAY), Err(RelayError::Itself));
        for own in [B, RELAY] {
            assert_eq!(b.incoming(NOW, address_of(RELAY), &from(RELAY, own)), Err(RelayDrop::Malformed));
        }
        // Lets the relay introduce 5,000 peers, and returns the number accepted.
        let introduce_peers = |b: &mut Table, now, first: u128| {
            (first..first + 5_000)
                .filter(|n| b.incoming(now, address_of(RELAY), &from(RELAY, MemberId(*n))).is_ok())
                .count()
        };
        assert_eq!(introduce_peers(&mut b, NOW, 1_000), PEERS_PER_RELAY_MAX, "one relay cannot fill it");
        assert!(b.open(NOW, MemberId(50), RELAY).is_ok(), "whom we dial has room");
        assert_eq!(b.peers(), PEERS_PER_RELAY_MAX + 1);
        let later = NOW + IDLE_MAX;
        assert_eq!(introduce_peers(&mut b, later, 50_000), PEERS_PER_RELAY_MAX);
        assert_eq!(b.via(b.address_of(MemberId(1_000))), None);
    }

    #[test]
    fn route_fails_over_to_another_relay() {
        let mut a = client_table(A);
        let second = MemberId(5);
        a.admit(second, Neighbour { relays: true, ..neighbour(A, second) });
        let address = a.open(NOW, B, RELAY).unwrap();
        a.withdraw(RELAY, 7);
        assert_eq!(a.outgoing(NOW, address).unwrap().to, address_of(second));
        assert_eq!(a.via(address), Some((B, second)));
        a.withdraw(second, 7);
        assert_eq!(a.outgoing(NOW, address), Err(RelayDrop::NoRelay));
    }

    #[test]
    fn virtual_addresses_are_distinct_and_recognised_as_v4_or_v6() {
        let table = Table::new(A, 42);
        let all: std::collections::BTreeSet<_> = (0..10_000).map(|n| table.address_of(MemberId(n))).collect();
        assert_eq!(all.len(), 10_000);
        for address in all {
            let IpAddr::V4(ip) = address.ip() else { panic!("{address}") };
            let mapped = SocketAddr::from((ip.to_ipv6_mapped(), address.port()));
            assert!(is_virtual(address) && is_virtual(mapped) && address.port() != 0);
        }
        assert_ne!(table.address_of(B), Table::new(A, 43).address_of(B), "nobody else can guess it");
        assert!(!is_virtual(SocketAddr::from(([255, 255, 255, 255], 1))));
    }

    #[test]
    fn hostile_packets_leave_the_table_unchanged() {
        let (mut table, mut random) = (relay(), fastrand::Rng::with_seed(3));
        table.admit(MemberId(4), Neighbour { relays: true, ..neighbour(RELAY, MemberId(4)) });
        for _ in 0..200_000 {
            let len = random.usize(..80);
            let mut bytes: Vec<u8> = std::iter::repeat_with(|| random.u8(..)).take(len).collect();
            if let [first, version_and_kind, ..] = &mut bytes[..] {
                // 0x11 and 0x12 are version 1 with the kinds `To` and `From`.
                (*first, *version_and_kind) = (MARKER, [0x11, 0x12, random.u8(..)][random.usize(..3)]);
            }
            let from = address_of(MemberId(random.u128(1..6)));
            assert!(table.incoming(NOW, from, &bytes).is_err(), "the tag cannot be guessed");
        }
        assert_eq!((table.peers(), table.neighbours.len(), table.sources.len()), (0, 3, 3));
    }
}
