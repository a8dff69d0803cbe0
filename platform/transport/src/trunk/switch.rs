//! The part of the socket that puts trunks' datagrams on their paths, and answers their pings.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};
use parking_lot::{Mutex, MutexGuard};
use quinn::AsyncUdpSocket;
use quinn::udp::Transmit;
use subtle::ConstantTimeEq as _;

use super::batch::{Batch, Envelope};
use super::frame::{Frame, TrunkId};
use super::paths::{Path, Paths};
use crate::impair::Impairments;
use crate::relay::{self, Relaying, Tag};

/// Maximum number of trunks that peers have begun and not yet authenticated. The oldest makes room.
const STRANGERS_MAX: usize = 256;
/// Pause before a batch is offered again to a socket that was full.
const FULL_SOCKET_PAUSE: Duration = Duration::from_millis(1);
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

#[derive(Debug, Default)]
struct Outbox {
    batch: Batch,
    /// True while a task is going to send the batch.
    has_flusher: bool,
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
    outbox: Mutex<Outbox>,
}

impl Switch {
    pub(crate) fn new(impairments: Arc<Impairments>, relaying: Relaying) -> Arc<Self> {
        Arc::new(Self {
            entries: Mutex::default(),
            socket: OnceLock::new(),
            impairments,
            relaying,
            began: Instant::now(),
            outbox: Mutex::default(),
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
        self.entries.lock()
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
        self.send_at_once(path, &[], &transmit);
    }

    /// Sends quinn's packets for a trunk.
    pub(crate) fn send(self: &Arc<Self>, id: TrunkId, transmit: &Transmit<'_>) -> io::Result<()> {
        let entries = self.entries();
        let Some(entry) = entries.get(&id) else { return Ok(()) };
        if let Some(path) = entry.paths.current() {
            drop(entries);
            return self.send_in_batch(path, &id.packet_header(), transmit);
        }
        let paths = entry.paths.all();
        drop(entries);
        for path in paths {
            self.send_at_once(path, &id.packet_header(), transmit);
        }
        Ok(())
    }

    fn send_at_once(&self, path: Path, header: &[u8], transmit: &Transmit<'_>) {
        let Some((envelope, relay_header)) = self.first_hop(path, transmit) else { return };
        let mut batch = Batch::default();
        batch.add(envelope, [relay_header.as_ref().map_or(&[], |it| it), header], transmit);
        let _ = self.flush(&mut batch);
    }

    /// Adds packets to the batch. It leaves when quinn has no more, at the latest once the runtime's other
    /// tasks have had their turn.
    fn send_in_batch(self: &Arc<Self>, path: Path, header: &[u8], transmit: &Transmit<'_>) -> io::Result<()> {
        let Some((envelope, relay_header)) = self.first_hop(path, transmit) else { return Ok(()) };
        let headers = [relay_header.as_ref().map_or(&[][..], |it| it), header];
        let Outbox { batch, has_flusher } = &mut *self.outbox();
        if !batch.takes(envelope, headers[0].len() + header.len(), transmit) {
            // quinn keeps its packets while the socket is full.
            self.flush(batch)?;
        }
        let is_left = batch.add(envelope, headers, transmit) || self.flush(batch).is_err();
        if is_left && !std::mem::replace(has_flusher, true) {
            let switch = Arc::clone(self);
            tokio::spawn(async move {
                tokio::task::yield_now().await;
                while switch.flush_outbox() {
                    tokio::time::sleep(FULL_SOCKET_PAUSE).await;
                }
            });
        }
        Ok(())
    }

    fn outbox(&self) -> MutexGuard<'_, Outbox> {
        self.outbox.lock()
    }

    /// Returns `true` if it must be tried again.
    fn flush_outbox(&self) -> bool {
        let Outbox { batch, has_flusher } = &mut *self.outbox();
        *has_flusher = self.flush(batch).is_err();
        *has_flusher
    }

    /// Empties a batch, unless the socket is full. Any other failure is a loss.
    fn flush(&self, batch: &mut Batch) -> io::Result<()> {
        if let (Some(socket), Some(transmit)) = (self.socket.get().and_then(Weak::upgrade), batch.transmit())
            && !self.impairments.intercept(&socket, &transmit)
            && let Err(error) = socket.try_send(&transmit)
            && error.kind() == io::ErrorKind::WouldBlock
        {
            return Err(error);
        }
        batch.clear();
        Ok(())
    }

    /// Returns where a path begins, and the header for its relay. `None` if it leads nowhere now.
    fn first_hop(
        &self,
        path: Path,
        transmit: &Transmit<'_>,
    ) -> Option<(Envelope, Option<[u8; relay::HEADER_LEN]>)> {
        match path {
            Path::Direct { to, source } => {
                Some(((self.relaying.to_socket_family(to), source, transmit.ecn), None))
            }
            Path::Relayed { to, .. } if self.impairments.drops_outbound(self.relaying.address_of(to)) => None,
            Path::Relayed { relay, to } => {
                let hop = self.relaying.trunk_hop(relay, to)?;
                Some(((hop.to, hop.source, transmit.ecn), Some(hop.header)))
            }
        }
    }
}
