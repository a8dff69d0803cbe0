//! Relaying of opaque QUIC packets, for members that cannot dial each other.
//!
//! A relayed packet is a separate kind of datagram on the same UDP port ([`frame`](self)): a short header
//! followed by a QUIC packet, the *inner* packet. The relay can neither read nor change that packet, because
//! its connection runs end to end between the two members, with their own certificates. To quinn, a relayed
//! peer appears at a *virtual address*, which exists only in this process.
//!
//! A relay accepts a packet only from the address of a live authenticated connection, and only with the tag
//! that both ends derived from that connection's TLS secrets. It forwards only to another member with such a
//! connection, which also keeps that member's NAT mapping open.
//!
//! Spoofing a source address therefore gains nothing. An attacker on the path between a member and its relay
//! can replay a tag. Such packets use up that member's rate limit, and QUIC drops them at the far end. That
//! attacker could drop the member's packets anyway.
//!
//! A relay itself can drop, delay and count packets, and lie about their sender; TLS proves the real sender.
//!
//! Relaying packets instead of nesting streams avoids two competing layers of loss recovery. Relays do not
//! chain, and keep no state per pair of members.

mod budget;
mod convoy;
mod frame;
pub(crate) mod hostile;
mod table;

use std::collections::VecDeque;
use std::fmt;
use std::io::IoSliceMut;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use quinn::udp::{EcnCodepoint, RecvMeta};

pub(super) use convoy::{Convoy, Run};
use frame::INNER_MAX;
pub(super) use frame::{HEADER_LEN, MARKER, Tag};
pub(super) use table::{Hop, Incoming};
pub use table::{RelayDrop, RelayError};

use self::table::{Neighbour, Table};
use super::connection::PeerConnection;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BitsPerSecond, BootTime};

/// Maximum number of inner packets waiting for quinn to read them.
const INBOX_MAX: usize = 2_048;

const DROPS: usize = RelayDrop::ALL.len();

/// Returns `true` if `address` is the virtual address of a relayed peer.
#[must_use]
pub fn is_relayed(address: SocketAddr) -> bool {
    table::is_virtual(address)
}

/// Relay counters since the start of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RelayStats {
    /// Packets forwarded for other members.
    pub forwarded: u64,
    /// Bytes forwarded for other members, headers included.
    pub forwarded_bytes: u64,
    /// Packets given to a relay.
    pub sent: u64,
    /// Packets of relayed peers that have arrived.
    pub delivered: u64,
    /// Relayed peers known.
    pub peers: usize,
    dropped: [u64; DROPS],
}

impl RelayStats {
    /// Packets dropped for `reason`.
    #[must_use]
    pub fn dropped(&self, reason: RelayDrop) -> u64 {
        self.dropped[reason as usize]
    }

    /// All drops, by reason.
    pub fn drops(&self) -> impl Iterator<Item = (RelayDrop, u64)> + '_ {
        RelayDrop::ALL.iter().map(|reason| (*reason, self.dropped(*reason)))
    }
}

/// A dropped incoming packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DroppedPacket {
    pub(super) reason: RelayDrop,
    /// Number of packets dropped for this reason since the start.
    pub(super) so_far: u64,
}

/// An inner packet on its way to quinn.
struct InnerPacket {
    from: SocketAddr,
    ecn: Option<EcnCodepoint>,
    bytes: Vec<u8>,
}

#[derive(Default)]
struct Counters {
    forwarded: AtomicU64,
    forwarded_bytes: AtomicU64,
    sent: AtomicU64,
    delivered: AtomicU64,
    dropped: [AtomicU64; DROPS],
}

/// The relay state of a transport, for both forwarding and relayed peers. Cheap to clone.
#[derive(Clone)]
pub struct Relaying {
    shared: Arc<Shared>,
}

struct Shared {
    table: Mutex<Table>,
    inbox: Mutex<VecDeque<InnerPacket>>,
    counters: Counters,
    began: Instant,
    /// True if quinn's socket uses IPv6 addresses.
    v6: bool,
}

impl Relaying {
    /// Creates the state. `key` is the secret from which virtual addresses are derived.
    pub(super) fn new(own: MemberId, key: u128, v6: bool) -> Self {
        Self {
            shared: Arc::new(Shared {
                table: Mutex::new(Table::new(own, key)),
                inbox: Mutex::default(),
                counters: Counters::default(),
                began: Instant::now(),
                v6,
            }),
        }
    }

    /// Locks the table. Never take a quinn lock while holding it: quinn calls this module with its own locks
    /// held.
    fn table(&self) -> MutexGuard<'_, Table> {
        self.shared.table.lock()
    }

    fn inbox(&self) -> MutexGuard<'_, VecDeque<InnerPacket>> {
        self.shared.inbox.lock()
    }

    fn now(&self) -> BootTime {
        BootTime(u64::try_from(self.shared.began.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Converts an address to the family that quinn's socket uses.
    pub(super) fn to_socket_family(&self, address: SocketAddr) -> SocketAddr {
        match address.ip() {
            IpAddr::V4(ip) if self.shared.v6 => SocketAddr::from((ip.to_ipv6_mapped(), address.port())),
            _ => address,
        }
    }

    /// Allows the connection's peer to use this member as a relay, if relaying is enabled. If `relays` is
    /// true, the peer may also act as our relay. Call it repeatedly, because the peer's address may change.
    pub fn admit(&self, connection: &PeerConnection, relays: bool) {
        let (send_tag, receive_tag) = connection.relay_tags();
        let neighbour = Neighbour {
            connection: connection.stable_id(),
            address: connection.remote_addr(),
            source: connection.local_ip(),
            send_tag,
            receive_tag,
            relays,
        };
        self.table().admit(connection.identity().id, neighbour);
    }

    /// Removes an admitted connection that has ended.
    pub fn withdraw(&self, member: MemberId, stable_id: usize) {
        self.table().withdraw(member, stable_id);
    }

    /// Enables or disables relaying for other members.
    pub fn set_serves(&self, serves: bool) {
        self.table().set_serves(serves);
    }

    /// Sets the rate at which one member's trunks are relayed. Call it before any is.
    pub fn set_trunk_rate(&self, rate: BitsPerSecond) {
        self.table().set_trunk_rate(rate.0 / 8);
    }

    pub(super) fn trunk_hop(&self, relay: MemberId, member: MemberId) -> Option<Hop> {
        self.table().trunk_hop(relay, member)
    }

    /// Returns the virtual address of a relayed member. It is meaningful only in this process.
    #[must_use]
    pub fn address_of(&self, member: MemberId) -> SocketAddr {
        self.table().address_of(member)
    }

    /// Routes packets for `member` through `relay`, and returns the virtual address to dial.
    ///
    /// # Errors
    /// [`RelayError`].
    pub fn open(&self, member: MemberId, relay: MemberId) -> Result<SocketAddr, RelayError> {
        let now = self.now();
        self.table().open(now, member, relay)
    }

    /// Returns the relay through which the peer at a virtual address is reached.
    #[must_use]
    pub fn via(&self, address: SocketAddr) -> Option<MemberId> {
        self.table().via(address).map(|(_, relay)| relay)
    }

    /// Returns the relay counters.
    #[must_use]
    pub fn stats(&self) -> RelayStats {
        let counters = &self.shared.counters;
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        RelayStats {
            forwarded: get(&counters.forwarded),
            forwarded_bytes: get(&counters.forwarded_bytes),
            sent: get(&counters.sent),
            delivered: get(&counters.delivered),
            peers: self.table().peers(),
            dropped: std::array::from_fn(|index| get(&counters.dropped[index])),
        }
    }

    /// Routes an incoming relayed packet. Drops are counted.
    pub(super) fn incoming(&self, from: SocketAddr, datagram: &[u8]) -> Result<Incoming, DroppedPacket> {
        let now = self.now();
        let route = self.table().incoming(now, from, datagram);
        route.map_err(|reason| DroppedPacket { reason, so_far: self.count_drop(reason) })
    }

    /// Returns the relay and the sender of a trunk's datagram that a relay has passed to this member. It counts and
    /// charges nothing, so any other datagram can still be [routed](Self::incoming).
    pub(super) fn trunk_sender(&self, from: SocketAddr, datagram: &[u8]) -> Option<(MemberId, MemberId)> {
        frame::Frame::read(datagram).filter(|frame| frame.kind == frame::Kind::TrunkFrom)?;
        let now = self.now();
        match self.table().incoming(now, from, datagram) {
            Ok(Incoming::Trunk { relay, from }) => Some((relay, from)),
            Ok(Incoming::Forward(_) | Incoming::Deliver(_)) | Err(_) => None,
        }
    }

    /// Routes a packet addressed to a virtual address. Drops are counted.
    pub(super) fn outgoing(&self, to: SocketAddr, len: usize) -> Option<Hop> {
        if len > INNER_MAX {
            self.count_drop(RelayDrop::TooLong);
            return None;
        }
        let now = self.now();
        let route = self.table().outgoing(now, to);
        if let Err(reason) = route {
            self.count_drop(reason);
        }
        route.ok()
    }

    /// Counts a dropped packet and returns the new total for `reason`.
    pub(super) fn count_drop(&self, reason: RelayDrop) -> u64 {
        self.shared.counters.dropped[reason as usize].fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn record_forwarded(&self, packets: usize, len: usize) {
        self.shared.counters.forwarded.fetch_add(packets as u64, Ordering::Relaxed);
        self.shared.counters.forwarded_bytes.fetch_add(len as u64, Ordering::Relaxed);
    }

    pub(super) fn record_sent(&self) {
        self.shared.counters.sent.fetch_add(1, Ordering::Relaxed);
    }

    /// Queues and counts the inner packet of a relayed peer.
    pub(super) fn deliver(&self, from: SocketAddr, ecn: Option<EcnCodepoint>, inner: &[u8]) {
        if self.enqueue(from, ecn, inner) {
            self.shared.counters.delivered.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Queues a packet for quinn, if there is room. Each is queued on its own: the kernel may batch packets of
    /// different senders that came through one relay, but quinn expects one sender per batch.
    pub(super) fn enqueue(&self, from: SocketAddr, ecn: Option<EcnCodepoint>, inner: &[u8]) -> bool {
        let mut inbox = self.inbox();
        if inbox.len() >= INBOX_MAX {
            drop(inbox);
            self.count_drop(RelayDrop::QueueFull);
            return false;
        }
        inbox.push_back(InnerPacket { from: self.to_socket_family(from), ecn, bytes: inner.to_vec() });
        true
    }

    /// Moves queued inner packets into quinn's buffers, as many as fit. Returns their number.
    pub(super) fn drain_inbox(&self, bufs: &mut [IoSliceMut<'_>], meta: &mut [RecvMeta]) -> usize {
        let mut inbox = self.inbox();
        let mut count = 0;
        for (buffer, meta) in bufs.iter_mut().zip(meta.iter_mut()) {
            let Some(InnerPacket { from, ecn, bytes }) = inbox.pop_front() else { break };
            let len = bytes.len().min(buffer.len());
            buffer[..len].copy_from_slice(&bytes[..len]);
            *meta = RecvMeta { addr: from, len, stride: len, ecn, dst_ip: None };
            count += 1;
        }
        count
    }
}

impl fmt::Debug for Relaying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Relaying({:?})", self.stats())
    }
}

#[cfg(test)]
impl Relaying {
    /// Admits a relay at `address`, and returns the header with which it passes on a trunk's datagram of `sender`.
    pub(crate) fn admit_relay_for(&self, sender: MemberId, address: SocketAddr) -> [u8; HEADER_LEN] {
        let tag = [9; 8];
        let relay =
            Neighbour { connection: 0, address, source: None, send_tag: tag, receive_tag: tag, relays: true };
        self.table().admit(MemberId::random(), relay);
        frame::header(frame::Kind::TrunkFrom, tag, sender)
    }
}
