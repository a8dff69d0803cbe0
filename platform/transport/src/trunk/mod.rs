//! Trunks: the QUIC connections that carry the traffic of channels between two agents.
//!
//! A trunk uses the members' port and certificates, but is a connection of its own, so that bulk data never
//! waits in front of a decision. quinn sees its peer at an address that stands for the trunk. The socket picks
//! the path below that, so a trunk and its streams outlive any path.

mod batch;
mod congestion;
pub(crate) mod frame;
mod paths;
mod switch;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_protocol::ids::Identity;
use codeco_protocol::units::BitsPerSecond;
use quinn::{Connection, Endpoint, Incoming, MtuDiscoveryConfig, VarInt};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use crate::connection::PeerCertificate;
use crate::endpoint::{ConnectError, SERVER_NAME, Shared, client_config, server_config};
use crate::identity::{ChainSummary, ExpectedPeer, member_client_config, member_server_config};
use crate::refusal::RefusalReason;
use congestion::{Bounds, Factory};
use frame::{Frame, TrunkId};
pub use paths::{Path, PathStatus};
pub(crate) use switch::Switch;

/// Application protocol of trunks.
const ALPN: &[u8] = b"codeco-trunk/1";
/// Label of the TLS exporter (RFC 8446 §7.5) for the tags of pings.
const TAG_LABEL: &[u8] = b"EXPORTER-codeco-trunk-1";
/// Deadline of a handshake, long enough for several losses on a satellite link.
const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(20);
/// The longest cut that a trunk survives, in milliseconds.
const IDLE_TIMEOUT_MS: u32 = 120_000;
/// Number of streams that the peer may open at first. Each costs 75 bytes, used or not.
const STREAMS_AT_FIRST: u32 = 64;
/// Unread bytes of one stream, which limits it to 200 Mbit/s at a round trip of 40 ms.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// Unread bytes of all streams.
const RECEIVE_WINDOW_BYTES: u32 = 32 << 20;
/// Unacknowledged bytes of all streams.
const SEND_WINDOW_BYTES: u64 = 4 << 20;
/// Buffer for datagrams, in each direction.
const DATAGRAM_BUFFER_BYTES: usize = 256 << 10;
/// The largest packet: quinn's default for Ethernet, less the headers of trunk and relay.
const PACKET_LEN_MAX: u16 = 1_420;

/// Receives the trunks that peers dial. Unset on a member that takes none.
pub(crate) type Acceptor = OnceLock<mpsc::Sender<Trunk>>;

/// Returns the settings of a trunk's QUIC connection.
#[must_use]
pub fn trunk_settings() -> quinn::TransportConfig {
    let (mut config, mut discovery) = (quinn::TransportConfig::default(), MtuDiscoveryConfig::default());
    discovery.upper_bound(PACKET_LEN_MAX);
    config
        .max_concurrent_bidi_streams(STREAMS_AT_FIRST.into())
        .max_concurrent_uni_streams(0_u32.into())
        .stream_receive_window(STREAM_WINDOW_BYTES.into())
        .receive_window(RECEIVE_WINDOW_BYTES.into())
        .send_window(SEND_WINDOW_BYTES)
        .datagram_receive_buffer_size(Some(DATAGRAM_BUFFER_BYTES))
        .datagram_send_buffer_size(DATAGRAM_BUFFER_BYTES)
        .mtu_discovery_config(Some(discovery))
        .max_idle_timeout(Some(VarInt::from_u32(IDLE_TIMEOUT_MS).into()))
        .keep_alive_interval(Some(Duration::from_secs(10)));
    config
}

/// A trunk's place in the switch.
#[derive(Debug)]
struct Registration {
    id: TrunkId,
    switch: Arc<Switch>,
    bounds: Arc<Bounds>,
}

impl Registration {
    fn new(id: TrunkId, switch: &Arc<Switch>) -> Self {
        Self { id, switch: Arc::clone(switch), bounds: Bounds::new() }
    }

    fn with<T>(&self, change: impl FnOnce(&mut switch::Entry) -> T) -> T {
        change(self.switch.entries().entry(self.id).or_default())
    }

    fn settings(&self) -> Arc<quinn::TransportConfig> {
        let mut settings = trunk_settings();
        settings.congestion_controller_factory(Arc::new(Factory(Arc::clone(&self.bounds))));
        Arc::new(settings)
    }

    fn establish(self, quic: Connection, peer: PeerCertificate) -> Result<Trunk, String> {
        let tag = |is_client: bool| {
            let mut tag = [0; 8];
            let exported = quic.export_keying_material(&mut tag, TAG_LABEL, &[u8::from(is_client)]);
            exported.map(|()| tag).map_err(|_| "TLS exports no keys".to_owned())
        };
        let tags = (tag(quic.side().is_client())?, tag(quic.side().is_server())?);
        self.with(|entry| (entry.tags, entry.stranger_since) = (Some(tags), None));
        Ok(Trunk { quic, peer: peer.chain, registration: self })
    }
}

impl Drop for Registration {
    /// The entry stays as a stranger's until it makes room, because the closing packet has yet to leave.
    fn drop(&mut self) {
        let now = self.switch.now();
        self.with(|entry| (entry.tags, entry.stranger_since) = (None, Some(now)));
        switch::forget_oldest_stranger(&mut self.switch.entries());
    }
}

/// An authenticated trunk. It closes when it and its streams are dropped.
#[derive(Debug)]
pub struct Trunk {
    quic: Connection,
    peer: ChainSummary,
    registration: Registration,
}

impl Trunk {
    /// Returns the connection, for its streams and datagrams.
    #[must_use]
    pub fn quic(&self) -> &Connection {
        &self.quic
    }

    /// Returns the peer's identity, from its certificate.
    #[must_use]
    pub fn peer(&self) -> &Identity {
        &self.peer.id.identity
    }

    /// Returns the certificates that the peer has presented.
    #[must_use]
    pub fn chain(&self) -> &ChainSummary {
        &self.peer
    }

    /// Sets the paths to try, besides those on which the peer sends.
    pub fn offer(&self, paths: &[Path]) {
        self.registration.with(|entry| entry.paths.offer(paths));
    }

    /// Pings the peer. A path is given up at the fourth call without an answer.
    pub fn probe(&self) {
        let Registration { id, switch, .. } = &self.registration;
        let now = switch.now();
        let (paths, tags) = self.registration.with(|entry| (entry.paths.probe(now), entry.tags));
        let ping = Frame::Ping(tags.unwrap_or_default().0, now).write(*id);
        paths.into_iter().for_each(|path| switch.send_frame(path, &ping));
    }

    /// Returns the state of the paths.
    #[must_use]
    pub fn status(&self) -> PathStatus {
        let now = self.registration.switch.now();
        self.registration.with(|entry| entry.paths.status(now))
    }

    /// Bounds the bytes in flight.
    pub fn bound_window(&self, least: u64, most: u64) {
        self.registration.bounds.set(least, most);
    }

    /// Lets the next packet leave even if the window is full of lost ones.
    pub fn open_window(&self) {
        self.registration.bounds.open();
    }

    /// Sends datagrams of 1,200 bytes without a pause. The slowest link spreads them out.
    pub fn send_train(&self, count: usize) {
        let (path, tags) = self.registration.with(|entry| (entry.paths.current(), entry.tags));
        let datagram = Frame::Train(tags.unwrap_or_default().0).write(self.registration.id);
        for path in path.into_iter().cycle().take(count) {
            self.registration.switch.send_frame(path, &datagram);
        }
    }

    /// Returns the rate at which the peer's train has arrived, and awaits a new one.
    #[must_use]
    pub fn take_train(&self) -> Option<BitsPerSecond> {
        self.registration.with(|entry| entry.train.take())?.rate()
    }
}

/// Dials `peer` on all `paths` at once.
pub(crate) async fn dial(
    endpoint: &Endpoint,
    shared: &Shared,
    peer: Identity,
    paths: &[Path],
) -> Result<Trunk, ConnectError> {
    let mut random = [0; 5];
    crate::socket::fill_random(&mut random);
    let registration = Registration::new(TrunkId::new(random), &shared.switch);
    registration.with(|entry| entry.paths.offer(paths));
    let (addr, expected) = (registration.id.address(), ExpectedPeer::Id(peer));
    let local = |detail: String| ConnectError::Local { addr, detail };
    let (slot, trust, clock) = (shared.slot.clone(), shared.trust.clone(), shared.clock.clone());
    let config = member_client_config(slot, trust, clock, expected.clone(), ALPN)
        .and_then(|tls| client_config(tls, registration.settings()))
        .map_err(|e| local(e.to_string()))?;
    let connecting = endpoint.connect_with(config, addr, SERVER_NAME).map_err(|e| local(e.to_string()))?;
    let quic = timeout(HANDSHAKE_DEADLINE, connecting)
        .await
        .map_err(|_| ConnectError::Timeout { addr, deadline: HANDSHAKE_DEADLINE })?
        .map_err(|e| ConnectError::classify(addr, &e))?;
    let certificate = PeerCertificate::of(&quic, shared.trust.domain(), &expected);
    let certificate = certificate.unwrap_or_else(|| Err("no certificate".to_owned())).map_err(local)?;
    registration.establish(quic, certificate).map_err(local)
}

/// Answers the handshake of a trunk, and delivers it. `_permit` counts the handshake.
pub(crate) async fn serve(
    incoming: Incoming,
    id: TrunkId,
    shared: Arc<Shared>,
    _permit: OwnedSemaphorePermit,
) {
    // An id is no secret, so a second handshake must not take the paths of a trunk that has it.
    let is_free = shared.switch.entries().get(&id).is_some_and(|entry| entry.stranger_since.is_some());
    let Some(deliver) = shared.trunks.get().filter(|_| is_free) else { return incoming.ignore() };
    let registration = Registration::new(id, &shared.switch);
    let failed = |detail: String| (RefusalReason::HandshakeFailed, detail);
    let accept = async {
        let (slot, trust, clock) = (shared.slot.clone(), shared.trust.clone(), shared.clock.clone());
        let config = member_server_config(slot, trust, clock, shared.admits.clone())
            .and_then(|mut tls| {
                tls.alpn_protocols = vec![ALPN.to_vec()];
                server_config(tls, &shared.limits, registration.settings())
            })
            .map_err(|e| failed(e.to_string()))?;
        let refused = |e: quinn::ConnectionError| (RefusalReason::of_handshake(&e), e.to_string());
        let quic = incoming.accept_with(Arc::new(config)).map_err(refused)?.await.map_err(refused)?;
        let certificate = crate::accept::valid_certificate(&quic, &shared)?;
        let trunk = registration.establish(quic, certificate).map_err(failed)?;
        deliver.try_send(trunk).map_err(|_| (RefusalReason::TooManyConnections, "too many trunks".to_owned()))
    };
    // A handshake without an end is the usual fate of a trunk whose paths were cut.
    if let Ok(Err((reason, detail))) = timeout(HANDSHAKE_DEADLINE, accept).await {
        shared.meter.refuse(id.address(), reason, format!("a trunk for channels: {detail}"));
    }
}
