//! A UDP socket wrapper that counts and drops non-QUIC datagrams before quinn sees them. It also applies
//! injected faults (`Impairments`) and handles relayed packets. To quinn, a relayed peer appears at a virtual
//! address, which exists only in this process.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, ConnectionId, ConnectionIdGenerator, UdpPoller};
use tokio::sync::mpsc;

use super::impair::Impairments;
use super::lan::Beacon;
use super::pulse::{self, Pulses};
use super::refusal::{Meter, RefusalReason};
use super::relay::{self, Convoy, DroppedPacket, HEADER_LEN, Hop, Incoming, RelayDrop, Relaying, Run};
use super::trunk::frame::{self, TrunkId};
use super::trunk::{Path, Switch};

const NONCE_LEN: usize = 5;
const TAG_LEN: usize = 3;
const CID_LEN: usize = NONCE_LEN + TAG_LEN;

/// QUIC version 1 (RFC 9000 §15), and 0 for version negotiation packets.
const KNOWN_VERSIONS: [u32; 2] = [1, 0];

/// Generates connection ids that this endpoint can recognise: a nonce and a keyed hash of it, the tag. The
/// tag is a filter, not authentication.
#[derive(Clone, Copy)]
pub(super) struct CidGenerator {
    key: u128,
}

impl CidGenerator {
    pub(super) fn new() -> Self {
        let mut key = [0; 16];
        fill_random(&mut key);
        Self { key: u128::from_le_bytes(key) }
    }

    fn tag(self, nonce: &[u8]) -> [u8; TAG_LEN] {
        let mut hasher = DefaultHasher::new();
        (self.key, nonce).hash(&mut hasher);
        let [a, b, c, ..] = hasher.finish().to_le_bytes();
        [a, b, c]
    }

    fn is_ours(self, cid: &[u8]) -> bool {
        let (nonce, tag) = cid.split_at(NONCE_LEN.min(cid.len()));
        self.tag(nonce) == *tag
    }
}

impl ConnectionIdGenerator for CidGenerator {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut cid = [0; CID_LEN];
        let (nonce, tag) = cid.split_at_mut(NONCE_LEN);
        fill_random(nonce);
        tag.copy_from_slice(&self.tag(nonce));
        ConnectionId::new(&cid)
    }

    fn cid_len(&self) -> usize {
        CID_LEN
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// Fills `bytes` randomly. Connection ids must be unpredictable (RFC 9000 §5.1) but are not secrets, so a
/// weak generator is an acceptable fallback.
pub(super) fn fill_random(bytes: &mut [u8]) {
    if getrandom::fill(bytes).is_err() {
        fastrand::Rng::new().fill(bytes);
    }
}

/// Classification of a datagram by its first bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DatagramClass {
    /// Looks like a packet for us.
    Good,
    /// Not for one of our connections, or of an unsupported version. It may be a stateless reset, which looks
    /// like a packet of an unknown connection, so quinn decides.
    Unknown,
    /// No QUIC at all.
    Garbage,
}

/// Classifies a datagram according to RFC 9000 §17. The endpoint disables greasing (RFC 9287), so the fixed
/// bit is always set.
fn classify(datagram: &[u8], cid_generator: CidGenerator) -> DatagramClass {
    const LONG_HEADER: u8 = 0x80;
    const FIXED_BIT: u8 = 0x40;
    match datagram {
        // A long header: the version follows the first byte.
        [first, v @ .., _] if first & LONG_HEADER != 0 && v.len() >= 4 => {
            let version = u32::from_be_bytes([v[0], v[1], v[2], v[3]]);
            if version == super::reach::RESERVED_VERSION {
                // A reachability probe, which has this version on purpose. quinn's answer is shorter than the
                // probe, so there is no amplification.
                DatagramClass::Good
            } else if !KNOWN_VERSIONS.contains(&version) {
                DatagramClass::Unknown
            } else if version != 0 && first & FIXED_BIT == 0 {
                DatagramClass::Garbage
            } else {
                DatagramClass::Good
            }
        }
        // A short header: the connection id follows the first byte.
        [first, rest @ ..] if first & (LONG_HEADER | FIXED_BIT) == FIXED_BIT && rest.len() >= CID_LEN => {
            if cid_generator.is_ours(&rest[..CID_LEN]) {
                DatagramClass::Good
            } else {
                DatagramClass::Unknown
            }
        }
        _ => DatagramClass::Garbage,
    }
}

/// A UDP socket that counts unexpected datagrams and keeps garbage from quinn.
pub(super) struct FilteredSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    cid_generator: CidGenerator,
    meter: Arc<Meter>,
    impairments: Arc<Impairments>,
    relaying: Relaying,
    pulses: Arc<Pulses>,
    switch: Arc<Switch>,
    beacons: Option<mpsc::Sender<Beacon>>,
}

impl FilteredSocket {
    pub(super) fn new(
        inner: Arc<dyn AsyncUdpSocket>,
        cid_generator: CidGenerator,
        meter: Arc<Meter>,
        impairments: Arc<Impairments>,
        relaying: Relaying,
        pulses: Arc<Pulses>,
        switch: Arc<Switch>,
    ) -> Self {
        Self { inner, cid_generator, meter, impairments, relaying, pulses, switch, beacons: None }
    }

    pub(super) fn with_beacons(self, beacons: mpsc::Sender<Beacon>) -> Self {
        Self { beacons: Some(beacons), ..self }
    }

    /// Filters one receive entry, which may hold several datagrams of one sender coalesced by the kernel. The
    /// entry is emptied only if all of them are garbage; otherwise quinn drops the bad ones itself.
    fn filter_entry(&self, buffer: &mut [u8], meta: &mut RecvMeta) {
        if self.impairments.drops_inbound(meta.addr) {
            meta.len = 0;
            return;
        }
        if relay::is_relayed(meta.addr) || TrunkId::at(meta.addr).is_some() {
            // Only this process creates packets with virtual source addresses, so this one is spoofed.
            self.meter.record_garbage(meta.addr);
            meta.len = 0;
            return;
        }
        let direct = Path::Direct { to: meta.addr, source: meta.dst_ip };
        let batch = &mut buffer[..meta.len];
        // The usual cases of bulk data need no queue.
        if let Some(id) = frame::common_trunk(batch, meta.stride, 0) {
            return self.pass_to_trunk(id, direct, 0, batch, meta);
        }
        if let Some(id) = frame::common_trunk(batch, meta.stride, HEADER_LEN)
            && let Some((relay, from)) =
                self.relaying.trunk_sender(meta.addr, &batch[..meta.stride.min(meta.len)])
        {
            if self.impairments.drops_inbound(self.relaying.address_of(from)) {
                meta.len = 0;
                return;
            }
            return self.pass_to_trunk(id, Path::Relayed { relay, to: from }, HEADER_LEN, batch, meta);
        }
        let mut has_quic = false;
        let mut convoy = Convoy::new(meta.stride, self.max_transmit_segments());
        for start in (0..batch.len()).step_by(meta.stride.max(1)) {
            let place = start..batch.len().min(start + meta.stride.max(1));
            let datagram = &mut batch[place.clone()];
            if frame::is_frame(datagram) {
                self.receive_of_trunk(direct, datagram, meta);
                continue;
            }
            if datagram.first() == Some(&relay::MARKER) {
                // If the entry is passed on for its other datagrams, quinn drops this one because it lacks
                // the fixed bit.
                if let Some(hop) = self.receive_relayed(datagram, meta) {
                    datagram[..HEADER_LEN].copy_from_slice(&hop.header);
                    self.forward(convoy.add(hop, place), batch, meta);
                }
                continue;
            }
            if datagram.first() == Some(&pulse::MARKER) {
                if !self.pulses.receive(datagram) {
                    self.meter.record_garbage(meta.addr);
                }
                continue;
            }
            if let Some(beacon) = Beacon::read(datagram, meta) {
                if let Some(beacons) = &self.beacons {
                    let _ = beacons.try_send(beacon);
                }
                continue;
            }
            let class = classify(datagram, self.cid_generator);
            has_quic |= class != DatagramClass::Garbage;
            if class != DatagramClass::Good {
                self.meter.record_garbage(meta.addr);
            }
        }
        self.forward(convoy.finish(), batch, meta);
        if !has_quic {
            meta.len = 0;
        }
    }

    /// Turns a batch of one trunk's packets, each behind `outer_len` bytes, into the entry that quinn reads.
    fn pass_to_trunk(
        &self,
        id: TrunkId,
        path: Path,
        outer_len: usize,
        batch: &mut [u8],
        meta: &mut RecvMeta,
    ) {
        self.switch.on_packets(id, path);
        meta.len = frame::strip_headers(batch, meta.stride, outer_len);
        meta.stride -= outer_len + frame::HEADER_LEN;
        meta.addr = self.relaying.to_socket_family(id.address());
        meta.dst_ip = None;
    }

    /// Sends datagrams of `batch` on in one call. ECN marks from the path to the relay are preserved for the receiver.
    fn forward(&self, run: Option<Run>, batch: &[u8], meta: &RecvMeta) {
        let Some(Run { hop, bytes, count }) = run else { return };
        let forwarded = Transmit {
            destination: hop.to,
            ecn: meta.ecn,
            contents: &batch[bytes],
            segment_size: (count > 1).then_some(meta.stride),
            src_ip: hop.source,
        };
        if self.send(&forwarded).is_ok() {
            self.relaying.record_forwarded(count, forwarded.contents.len());
            return;
        }
        // If the socket is full, drop the packets as a router would.
        for _ in 0..count {
            self.relaying.count_drop(RelayDrop::SendFailed);
        }
    }

    fn receive_of_trunk(&self, path: Path, datagram: &[u8], meta: &RecvMeta) {
        if let Some(id) = self.switch.receive(path, datagram) {
            self.relaying.enqueue(id.address(), meta.ecn, &datagram[frame::HEADER_LEN..]);
        }
    }

    /// Queues the inner part of a relayed packet for quinn, or returns the hop on which the packet goes on.
    fn receive_relayed(&self, datagram: &[u8], meta: &RecvMeta) -> Option<Hop> {
        match self.relaying.incoming(meta.addr, datagram) {
            Err(DroppedPacket { reason: RelayDrop::Malformed | RelayDrop::UnknownSender, .. }) => {
                self.meter.record_garbage(meta.addr);
            }
            Err(DroppedPacket { reason: RelayDrop::OverBudget, so_far }) if so_far.is_power_of_two() => {
                // Keep the text constant, so that the reports are aggregated into one event.
                let detail = "more packets than are relayed for one member (reported at every doubling)";
                self.meter.refuse(meta.addr, RefusalReason::Flood, detail);
            }
            Err(_) => {}
            Ok(Incoming::Deliver(from)) => {
                let inner = &datagram[HEADER_LEN..];
                if classify(inner, self.cid_generator) == DatagramClass::Garbage {
                    self.meter.record_garbage(meta.addr);
                } else if !self.impairments.drops_inbound(from) {
                    self.relaying.deliver(from, meta.ecn, inner);
                }
            }
            Ok(Incoming::Trunk { relay, from }) => {
                if !self.impairments.drops_inbound(self.relaying.address_of(from)) {
                    self.receive_of_trunk(Path::Relayed { relay, to: from }, &datagram[HEADER_LEN..], meta);
                }
            }
            Ok(Incoming::Forward(hop)) => return Some(hop),
        }
        None
    }

    /// Sends packets for a relayed peer to its relay. Each is sent separately, because the header makes it
    /// longer than the segment size.
    fn send_relayed(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if self.impairments.drops_outbound(transmit.destination) {
            return Ok(());
        }
        let size = transmit.segment_size.unwrap_or(transmit.contents.len()).max(1);
        for (index, inner) in transmit.contents.chunks(size).enumerate() {
            let Some(hop) = self.relaying.outgoing(transmit.destination, inner.len()) else { continue };
            let packet = [&hop.header[..], inner].concat();
            let outer = Transmit {
                destination: hop.to,
                ecn: transmit.ecn,
                contents: &packet,
                segment_size: None,
                src_ip: hop.source,
            };
            match self.send(&outer) {
                Ok(()) => self.relaying.record_sent(),
                // Nothing has been sent yet, so quinn can retry the whole batch.
                Err(error) if index == 0 && error.kind() == io::ErrorKind::WouldBlock => return Err(error),
                Err(_) => {
                    self.relaying.count_drop(RelayDrop::SendFailed);
                }
            }
        }
        Ok(())
    }

    fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if self.impairments.intercept(&self.inner, transmit) { Ok(()) } else { self.inner.try_send(transmit) }
    }
}

impl fmt::Debug for FilteredSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FilteredSocket({:?})", self.inner)
    }
}

impl AsyncUdpSocket for FilteredSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        self.inner.clone().create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if let Some(id) = TrunkId::at(transmit.destination) {
            self.switch.send(id, transmit)
        } else if relay::is_relayed(transmit.destination) {
            self.send_relayed(transmit)
        } else {
            self.send(transmit)
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        let direct = self.inner.poll_recv(cx, bufs, meta);
        let direct_is_pending = direct.is_pending();
        let mut count = match direct {
            Poll::Ready(Ok(count)) => count,
            Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
            Poll::Pending => 0,
        };
        for (buffer, meta) in bufs.iter_mut().zip(meta.iter_mut()).take(count) {
            self.filter_entry(buffer, meta);
        }
        count += self.relaying.drain_inbox(&mut bufs[count..], &mut meta[count..]);
        // quinn polls again after every `Ready`, so no queued packet is left behind.
        if count == 0 && direct_is_pending { Poll::Pending } else { Poll::Ready(Ok(count)) }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        // Send one packet at a time, so that fault injection can drop each individually.
        if self.impairments.enabled() { 1 } else { self.inner.max_transmit_segments() }
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;
    use quinn::Runtime as _;

    use super::*;
    use crate::impair::{Impairment, Peers, RULE_LIFE_MAX};

    #[test]
    fn connection_id_is_recognised_only_by_its_generator() {
        let (mut ours, theirs) = (CidGenerator { key: 1 }, CidGenerator { key: 2 });
        for _ in 0..100 {
            let cid = ours.generate_cid();
            assert!(ours.is_ours(&cid));
            assert!(!theirs.is_ours(&cid));
        }
        assert!(!ours.is_ours(&[]));
    }

    #[test]
    fn datagrams_are_classified_by_their_first_bytes() {
        let mut cid_generator = CidGenerator { key: 1 };
        // A first byte of 0x40 starts a short header; 0xc0 starts a long one, followed by the version.
        let short = [&[0x40][..], &cid_generator.generate_cid(), &[7; 20]].concat();
        let initial = [&[0xc0, 0, 0, 0, 1][..], &[7; 40]].concat();
        assert_eq!(classify(&short, cid_generator), DatagramClass::Good);
        assert_eq!(classify(&initial, cid_generator), DatagramClass::Good);

        let of_another_life = [&[0x40][..], &[9; 30]].concat();
        let of_another_version = [&[0xc0, 0xba, 0xba, 0, 1][..], &[7; 40]].concat();
        assert_eq!(classify(&of_another_life, cid_generator), DatagramClass::Unknown);
        assert_eq!(classify(&of_another_version, cid_generator), DatagramClass::Unknown);

        let without_fixed_bit = [&[0x00][..], &short[1..]].concat();
        for garbage in [&[][..], &[0x40], &[0xff; 5], b"\x16\x03\x01 not QUIC", &without_fixed_bit] {
            assert_eq!(classify(garbage, cid_generator), DatagramClass::Garbage, "{garbage:?}");
        }
    }

    #[tokio::test]
    async fn injected_loss_is_drawn_once_for_a_relayed_packet_of_a_trunk() {
        let sender = MemberId(2);
        let relay = SocketAddr::from(([192, 0, 2, 1], 7_400));
        let relaying = Relaying::new(MemberId(1), 1, false);
        let impairments = Impairments::new(true, 1);
        let half = Impairment { loss_per_million: 500_000, ..Impairment::default() };
        impairments.add(Peers::Only(vec![relaying.address_of(sender)]), half, RULE_LIFE_MAX).unwrap();
        let trunk = TrunkId::at(SocketAddr::from(([248, 0, 0, 1], 1))).unwrap();
        let packet =
            [&relaying.admit_relay_for(sender, relay)[..], &trunk.packet_header(), &[0x40; 40]].concat();
        let inner =
            quinn::TokioRuntime.wrap_udp_socket(std::net::UdpSocket::bind("127.0.0.1:0").unwrap()).unwrap();
        let switch = Switch::new(Arc::clone(&impairments), relaying.clone());
        let socket = FilteredSocket::new(
            inner,
            CidGenerator::new(),
            Arc::default(),
            impairments,
            relaying,
            Arc::default(),
            switch,
        );
        let arrives = |_: &u32| {
            let mut buffer = packet.clone();
            let mut meta =
                RecvMeta { addr: relay, len: buffer.len(), stride: buffer.len(), ..RecvMeta::default() };
            socket.filter_entry(&mut buffer, &mut meta);
            let mut context = Context::from_waker(std::task::Waker::noop());
            meta.len > 0
                || socket.poll_recv(&mut context, &mut [IoSliceMut::new(&mut buffer)], &mut [meta]).is_ready()
        };
        let arrived = (0..1_000).filter(arrives).count();
        assert!((450..550).contains(&arrived), "{arrived} of 1,000");
    }
}
