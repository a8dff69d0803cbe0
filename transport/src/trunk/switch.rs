//! The part of the socket that puts trunks' datagrams on their paths, and answers their pings.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};
use quinn::AsyncUdpSocket;
use quinn::udp::Transmit;
use subtle::ConstantTimeEq as _;

use super::frame::{Frame, TrunkId};
use super::paths::{Path, Paths};
use crate::impair::Impairments;
use crate::relay::{Relaying, Tag};

/// Maximum number of trunks that peers have begun and not yet authenticated. The oldest makes room.
const STRANGERS_MAX: usize = 256;
/// Bytes of the IPv4 and UDP headers, which a link carries too.
const IP_OVERHEAD: usize = 28;

/// The arrival of a train.
#[derive(Debug, Clone, Copy)]
pub(super) struct Arrival {
    first: BootTime,
    last: BootTime,
    /// The bytes after the first datagram, which only starts the clock.
    bytes: u64,
}

impl Arrival {
    pub(super) fn rate(self) -> Option<BitsPerSecond> {
        (self.bytes * 8_000_000).checked_div(self.last.since(self.first).0).map(BitsPerSecond)
    }
}

#[derive(Debug, Default)]
pub(super) struct Entry {
    pub(super) paths: Paths,
    /// This side's tag and the peer's, once the handshake has ended.
    pub(super) tags: Option<(Tag, Tag)>,
    pub(super) train: Option<Arrival>,
    /// The arrival of the first packet, for a trunk that a peer has begun and not yet authenticated.
    pub(super) stranger_since: Option<BootTime>,
}

/// Makes room for one more stranger.
pub(super) fn forget_oldest_stranger(entries: &mut BTreeMap<TrunkId, Entry>) {
    let strangers = entries.iter().filter_map(|(id, entry)| Some((entry.stranger_since?, *id)));
    if let Some((_, oldest)) = strangers.clone().min().filter(|_| strangers.count() >= STRANGERS_MAX) {
        entries.remove(&oldest);
    }
}

/// The paths of all trunks of an endpoint.
#[derive(Debug)]
pub(crate) struct Switch {
    entries: Mutex<BTreeMap<TrunkId, Entry>>,
    /// Weak, so that the port is free once the endpoint is gone.
    socket: OnceLock<Weak<dyn AsyncUdpSocket>>,
    impairments: Arc<Impairments>,
    relaying: Relaying,
    began: Instant,
    /// Space in which packets get their headers.
    scratch: Mutex<Vec<u8>>,
}

impl Switch {
    pub(crate) fn new(impairments: Arc<Impairments>, relaying: Relaying) -> Arc<Self> {
        Arc::new(Self {
            entries: Mutex::default(),
            socket: OnceLock::new(),
            impairments,
            relaying,
            began: Instant::now(),
            scratch: Mutex::default(),
        })
    }

    pub(crate) fn set_socket(&self, socket: &Arc<dyn AsyncUdpSocket>) {
        self.socket.get_or_init(|| Arc::downgrade(socket));
    }

    pub(super) fn now(&self) -> BootTime {
        BootTime(Micros::from(self.began.elapsed()).0)
    }

    /// Locks the entries. quinn calls this module with its own locks held, so none is taken meanwhile.
    pub(super) fn entries(&self) -> MutexGuard<'_, BTreeMap<TrunkId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that packets of a trunk have arrived. Before its handshake has ended, they are answered on their path.
    pub(crate) fn on_packets(&self, id: TrunkId, path: Path) {
        let mut entries = self.entries();
        if !entries.contains_key(&id) {
            forget_oldest_stranger(&mut entries);
            entries.insert(id, Entry { stranger_since: Some(self.now()), ..Entry::default() });
        }
        if let Some(entry) = entries.get_mut(&id).filter(|entry| entry.stranger_since.is_some()) {
            entry.paths.learn(path);
        }
    }

    /// Handles one datagram. Returns its trunk if it holds a QUIC packet.
    pub(crate) fn receive(&self, path: Path, datagram: &[u8]) -> Option<TrunkId> {
        let (id, frame) = Frame::read(datagram)?;
        let (Frame::Ping(tag, _) | Frame::Pong(tag, _) | Frame::Train(tag)) = frame else {
            self.on_packets(id, path);
            return Some(id);
        };
        let (now, mut entries) = (self.now(), self.entries());
        let entry = entries.get_mut(&id)?;
        let (own_tag, _) = entry.tags.filter(|(_, peers)| bool::from(peers.ct_eq(&tag)))?;
        match (frame, &mut entry.train) {
            (Frame::Ping(_, sent), _) => {
                entry.paths.learn(path);
                drop(entries);
                self.send_frame(path, &Frame::Pong(own_tag, sent).write(id));
            }
            (Frame::Pong(_, sent), _) => entry.paths.on_pong(now, path, sent),
            (_, Some(train)) => {
                (train.last, train.bytes) = (now, train.bytes + (datagram.len() + IP_OVERHEAD) as u64);
            }
            (_, None) => entry.train = Some(Arrival { first: now, last: now, bytes: 0 }),
        }
        None
    }

    /// Sends a probe. One that is lost here is lost like any other.
    pub(super) fn send_frame(&self, path: Path, frame: &[u8]) {
        let destination = std::net::SocketAddr::from(([0; 4], 0));
        let transmit = Transmit { destination, ecn: None, contents: frame, segment_size: None, src_ip: None };
        let _ = self.send_on(path, &[], &transmit);
    }

    /// Sends quinn's packets for a trunk.
    pub(crate) fn send(&self, id: TrunkId, transmit: &Transmit<'_>) -> io::Result<()> {
        let entries = self.entries();
        let Some(entry) = entries.get(&id) else { return Ok(()) };
        if let Some(path) = entry.paths.current() {
            drop(entries);
            return self.send_on(path, &id.packet_header(), transmit);
        }
        let paths = entry.paths.all();
        drop(entries);
        for path in paths {
            let _ = self.send_on(path, &id.packet_header(), transmit);
        }
        Ok(())
    }

    /// Sends each datagram of `transmit` behind `header`.
    fn send_on(&self, path: Path, header: &[u8], transmit: &Transmit<'_>) -> io::Result<()> {
        let Some(socket) = self.socket.get().and_then(Weak::upgrade) else { return Ok(()) };
        let (destination, src_ip, relay_header) = match path {
            Path::Direct { to, source } => (self.relaying.to_socket_family(to), source, None),
            Path::Relayed { to, .. } if self.impairments.drops_outbound(self.relaying.address_of(to)) => {
                return Ok(());
            }
            Path::Relayed { relay, to } => match self.relaying.trunk_hop(relay, to) {
                Some(hop) => (hop.to, hop.source, Some(hop.header)),
                None => return Ok(()),
            },
        };
        let relay_header = relay_header.as_ref().map_or(&[][..], |header| header);
        let mut contents = self.scratch.lock().unwrap_or_else(PoisonError::into_inner);
        contents.clear();
        for packet in transmit.contents.chunks(transmit.segment_size.unwrap_or(usize::MAX).max(1)) {
            for part in [relay_header, header, packet] {
                contents.extend_from_slice(part);
            }
        }
        let segment_size = transmit.segment_size.map(|size| size + relay_header.len() + header.len());
        let framed = Transmit { destination, ecn: transmit.ecn, contents: &contents, segment_size, src_ip };
        if self.impairments.intercept(&socket, &framed) { Ok(()) } else { socket.try_send(&framed) }
    }
}
