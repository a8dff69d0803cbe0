//! An authenticated connection to another member.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codeco_protocol::ids::Identity;
use codeco_protocol::path::PathSample;
use quinn::{Connection, ConnectionError, ReadError, RecvStream, SendDatagramError, SendStream};
use rustls::pki_types::CertificateDer;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

use super::close::CloseReason;
use super::endpoint::Shared;
use super::hello::Negotiated;
use super::pulse;
use super::refusal::{Meter, RefusalReason};
use super::relay::Tag;
use super::stream::StreamKind;
use crate::identity::{ChainSummary, ExpectedPeer, SpiffeId, TrustDomain};

/// Label of the TLS exporter (RFC 8446 §7.5) for the binding: a secret that ties other state to this
/// connection.
const BINDING_LABEL: &[u8] = b"EXPORTER-codeco-binding-1";

/// Exporter label for the relay tags. A tag proves that a relayed packet comes from the other end of this
/// connection.
const TAG_LABEL: &[u8] = b"EXPORTER-codeco-relay-1";
/// Exporter label for the ids and keys of pulses.
const PULSE_LABEL: &[u8] = b"EXPORTER-codeco-pulse-1";

/// The way in which a connection ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionEnd {
    /// We closed it.
    #[error("closed by us")]
    ByUs,
    /// The peer closed it.
    #[error("closed by the peer ({reason}): {detail}")]
    ByPeer {
        /// The peer's reason.
        reason: CloseReason,
        /// The peer's message, truncated to 200 characters.
        detail: String,
    },
    /// No sign of life for the idle time-out.
    #[error("no sign of life from the peer")]
    TimedOut,
    /// The peer does not know this connection any more: it has restarted, or closed it a while ago and we
    /// missed that (QUIC stateless reset, RFC 9000 §10.3).
    #[error("the peer does not know this connection any more: it has restarted, or its close was lost")]
    Forgotten,
    /// Anything else.
    #[error("connection failed: {detail}")]
    Failed {
        /// The transport's error message.
        detail: String,
    },
}

impl From<ConnectionError> for ConnectionEnd {
    fn from(error: ConnectionError) -> Self {
        match error {
            ConnectionError::LocallyClosed => Self::ByUs,
            ConnectionError::TimedOut => Self::TimedOut,
            ConnectionError::Reset => Self::Forgotten,
            ConnectionError::ApplicationClosed(close) => Self::ByPeer {
                reason: CloseReason::of_code(close.error_code),
                detail: String::from_utf8_lossy(&close.reason).chars().take(200).collect(),
            },
            other => Self::Failed { detail: other.to_string() },
        }
    }
}

/// Error from opening a stream.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The connection is over.
    #[error("no stream: {0}")]
    Ended(#[from] ConnectionEnd),
    /// The peer allows no more streams at the moment.
    #[error("cannot open a {kind:?} stream within {} ms: the peer has too many open", deadline.as_millis())]
    Deadline {
        /// Kind of stream.
        kind: StreamKind,
        /// The time allowed.
        deadline: Duration,
    },
}

/// Error from sending a datagram.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatagramError {
    /// The connection is over.
    #[error("no datagram: {0}")]
    Ended(#[from] ConnectionEnd),
    /// Longer than fits into a packet on this path.
    #[error("a datagram of {len} bytes does not fit: at most {max} at the moment")]
    TooLong {
        /// Length of the datagram.
        len: usize,
        /// The path's current limit.
        max: usize,
    },
}

/// An authenticated connection with a member. Cheap to clone; when the last clone is dropped, it closes.
#[derive(Clone)]
pub struct PeerConnection {
    inner: Arc<Inner>,
}

struct Inner {
    quic: Connection,
    certificate: PeerCertificate,
    negotiated: Negotiated,
    binding: [u8; 16],
    /// Relay tags of the dialling side and of the accepting side.
    tags: (Tag, Tag),
    pulses: Arc<pulse::Channel>,
    dialled: bool,
    // Time allowed for sending or receiving the byte that names a stream's kind.
    kind_deadline: Duration,
    meter: Arc<Meter>,
    /// A stream whose kind byte has not arrived yet. Stored here to make `accept_bi` cancel safe.
    pending_stream: Mutex<Option<PendingStream>>,
}

struct PendingStream {
    send: SendStream,
    receive: RecvStream,
    deadline: Instant,
}

/// The identity and chain from the peer's certificate.
pub(super) struct PeerCertificate {
    identity: Identity,
    pub(super) chain: ChainSummary,
}

impl PeerCertificate {
    /// Reads the certificate that TLS has verified. Returns `None` if the peer presented none.
    ///
    /// The handshake already checked the identity against `expected`. Checking again is cheap, and ensures
    /// that a mistake in a TLS configuration cannot yield a wrong identity.
    pub(super) fn of(
        connection: &Connection,
        trust_domain: &TrustDomain,
        expected: &ExpectedPeer,
    ) -> Option<Result<Self, String>> {
        let presented = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
        let certificate = presented.first()?;
        let read = || {
            let id = SpiffeId::of_certificate(certificate).map_err(|e| e.to_string())?;
            let identity = id.within(trust_domain).map_err(|e| e.to_string())?;
            if !expected.admits(&identity) {
                return Err(format!("the peer is {identity}, but {expected} was expected"));
            }
            let chain = ChainSummary::of(&presented).map_err(|e| e.to_string())?;
            Ok(Self { identity, chain })
        };
        Some(read())
    }
}

impl PeerConnection {
    /// Returns `None` if TLS cannot export keys, which does not happen after a completed handshake.
    pub(super) fn new(
        quic: Connection,
        certificate: PeerCertificate,
        negotiated: Negotiated,
        dialled: bool,
        shared: &Shared,
    ) -> Option<Self> {
        let mut binding = [0; 16];
        quic.export_keying_material(&mut binding, BINDING_LABEL, &[]).ok()?;
        let mut tags = ([0; 8], [0; 8]);
        quic.export_keying_material(&mut tags.0, TAG_LABEL, b"dialler").ok()?;
        quic.export_keying_material(&mut tags.1, TAG_LABEL, b"acceptor").ok()?;
        let secret = |of_dialler: bool| {
            let mut secret: pulse::Secret = [0; _];
            quic.export_keying_material(&mut secret, PULSE_LABEL, &[u8::from(of_dialler)]).ok()?;
            Some(secret)
        };
        let pulses = shared.pulses.open(&secret(dialled)?, &secret(!dialled)?);
        let (kind_deadline, meter) = (shared.limits.handshake_deadline, Arc::clone(&shared.meter));
        let pending_stream = Mutex::new(None);
        let inner = Inner {
            quic,
            certificate,
            negotiated,
            binding,
            tags,
            pulses,
            dialled,
            kind_deadline,
            meter,
            pending_stream,
        };
        Some(Self { inner: Arc::new(inner) })
    }

    /// Returns the peer's identity, from its certificate.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.inner.certificate.identity
    }

    /// Returns a summary of the chain that the peer presented in the handshake.
    #[must_use]
    pub fn chain(&self) -> &ChainSummary {
        &self.inner.certificate.chain
    }

    /// Returns the peer's current address, which changes if the peer migrates.
    #[must_use]
    pub fn remote_addr(&self) -> SocketAddr {
        self.inner.quic.remote_address()
    }

    /// Returns `true` if the peer is reached through a relay. [`remote_addr`](Self::remote_addr) is then a
    /// virtual address, meaningful only in this process.
    #[must_use]
    pub fn is_relayed(&self) -> bool {
        super::relay::is_relayed(self.remote_addr())
    }

    /// Returns our tag and the peer's tag for relayed packets.
    pub(super) fn relay_tags(&self) -> (Tag, Tag) {
        let (dialler, acceptor) = self.inner.tags;
        if self.inner.dialled { (dialler, acceptor) } else { (acceptor, dialler) }
    }

    /// Returns the local IP address that the peer sends to, if the system reports it.
    #[must_use]
    pub fn local_ip(&self) -> Option<std::net::IpAddr> {
        self.inner.quic.local_ip()
    }

    /// Returns the negotiated protocol version.
    #[must_use]
    pub fn protocol(&self) -> u16 {
        self.inner.negotiated.protocol
    }

    /// Returns the start of the peer's life, by its own report. If two processes have one identity, the one
    /// that started later counts as the member.
    #[must_use]
    pub fn life(&self) -> u64 {
        self.inner.negotiated.life
    }

    /// Returns `true` if this side dialled.
    #[must_use]
    pub fn is_dialled(&self) -> bool {
        self.inner.dialled
    }

    /// Returns an id that is unique among this process's existing connections.
    #[must_use]
    pub fn stable_id(&self) -> usize {
        self.inner.quic.stable_id()
    }

    /// Returns a 16-byte secret known only to both ends. It binds other state, such as an actor session, to
    /// this connection (similar to RFC 9266).
    #[must_use]
    pub fn binding(&self) -> [u8; 16] {
        self.inner.binding
    }

    /// Derives further secret bytes, equal at both ends, from `label` and `context` (RFC 8446 §7.5).
    ///
    /// # Errors
    /// [`ConnectionEnd::Failed`] if `output` is longer than TLS can export (8 KiB).
    pub fn export_keying_material(
        &self,
        output: &mut [u8],
        label: &[u8],
        context: &[u8],
    ) -> Result<(), ConnectionEnd> {
        self.inner
            .quic
            .export_keying_material(output, label, context)
            .map_err(|e| ConnectionEnd::Failed { detail: format!("cannot export keys: {e:?}") })
    }

    /// Smoothed round-trip time.
    #[must_use]
    pub fn rtt(&self) -> Duration {
        self.inner.quic.rtt()
    }

    /// Returns the path statistics.
    #[must_use]
    pub fn path(&self) -> PathSample {
        let stats = self.inner.quic.stats();
        // An idle connection carries little but pulses, so their loss counts too.
        let (pulses, pulses_lost) = self.inner.pulses.counts();
        PathSample {
            connection: self.stable_id(),
            smoothed: stats.path.rtt,
            acks: stats.frame_rx.acks,
            sent: stats.path.sent_packets + pulses,
            lost: stats.path.lost_packets + pulses_lost,
            mtu: stats.path.current_mtu,
        }
    }

    /// Returns the number of datagrams that have arrived from the peer, pulses included.
    #[must_use]
    pub fn datagrams_received(&self) -> u64 {
        let (pulses, pulses_lost) = self.inner.pulses.counts();
        self.inner.quic.stats().udp_rx.datagrams + pulses.saturating_sub(pulses_lost)
    }

    /// Opens a stream of `kind`. The peer sees it at once.
    ///
    /// # Errors
    /// [`StreamError`].
    pub async fn open_bi(&self, kind: StreamKind) -> Result<(SendStream, RecvStream), StreamError> {
        let deadline = self.inner.kind_deadline;
        let open = async {
            let (mut send, receive) = self.inner.quic.open_bi().await?;
            if let Err(quinn::WriteError::ConnectionLost(e)) = send.write_all(&[kind.byte()]).await {
                return Err(e);
            }
            Ok((send, receive))
        };
        match timeout(deadline, open).await {
            Err(_) => Err(StreamError::Deadline { kind, deadline }),
            Ok(result) => result.map_err(|e| ConnectionEnd::from(e).into()),
        }
    }

    /// Returns the next stream that the peer opens. Streams of unknown kind are reset, counted and skipped.
    ///
    /// Cancel safe. Several callers take turns.
    ///
    /// # Errors
    /// [`ConnectionEnd`].
    pub async fn accept_bi(&self) -> Result<(StreamKind, SendStream, RecvStream), ConnectionEnd> {
        let mut slot = self.inner.pending_stream.lock().await;
        loop {
            if slot.is_none() {
                let (send, receive) = self.inner.quic.accept_bi().await?;
                let deadline = Instant::now() + self.inner.kind_deadline;
                *slot = Some(PendingStream { send, receive, deadline });
            }
            let Some(pending) = slot.as_mut() else { continue };
            let mut kind_byte = [0; 1];
            let read = timeout_at(pending.deadline, pending.receive.read(&mut kind_byte)).await;
            let Some(PendingStream { send, receive, .. }) = slot.take() else { continue };
            let problem = match read {
                // `Some(1)`: the one byte was read.
                Ok(Ok(Some(1))) => match StreamKind::of_byte(kind_byte[0]) {
                    // Joins and renewals use connections of their own.
                    Some(kind) if !matches!(kind, StreamKind::Join | StreamKind::Renew) => {
                        return Ok((kind, send, receive));
                    }
                    _ => format!(
                        "a stream starts with {}, which is not a valid stream kind here",
                        kind_byte[0]
                    ),
                },
                Ok(Ok(_)) => "a stream ended before it sent its kind".to_owned(),
                Ok(Err(ReadError::ConnectionLost(e))) => return Err(e.into()),
                // The peer reset the stream itself.
                Ok(Err(_)) => continue,
                Err(_) => "a stream did not send its kind in time".to_owned(),
            };
            self.refuse_stream(send, receive, RefusalReason::UnknownStreamKind, &problem);
        }
    }

    /// Resets an unacceptable stream from the peer, and counts and reports the refusal. The connection stays
    /// open.
    pub fn refuse_stream(
        &self,
        mut send: SendStream,
        mut receive: RecvStream,
        reason: RefusalReason,
        problem: &str,
    ) {
        let code = CloseReason::Refused(reason).code();
        // An error means that the stream has already ended.
        let _ = send.reset(code);
        let _ = receive.stop(code);
        self.record_refusal(reason, problem);
    }

    /// Closes the connection because of bad input from the peer, and counts and reports the refusal.
    pub fn refuse(&self, reason: RefusalReason, problem: &str) {
        self.record_refusal(reason, problem);
        self.close_if_open(CloseReason::Refused(reason), problem);
    }

    /// Counts and reports rejected input from the peer. The stream and the connection stay open.
    pub fn record_refusal(&self, reason: RefusalReason, problem: &str) {
        self.inner.meter.refuse(self.remote_addr(), reason, format!("{}: {problem}", self.identity()));
    }

    /// Sends an unreliable datagram. When the buffer is full, the oldest unsent one is dropped.
    ///
    /// # Errors
    /// [`DatagramError`].
    pub fn send_datagram(&self, datagram: Bytes) -> Result<(), DatagramError> {
        let len = datagram.len();
        self.inner.quic.send_datagram(datagram).map_err(|e| self.datagram_error(e, len))
    }

    /// Sends an unreliable datagram, waiting for room in the buffer instead of dropping older ones.
    ///
    /// # Errors
    /// [`DatagramError`].
    pub async fn send_datagram_wait(&self, datagram: Bytes) -> Result<(), DatagramError> {
        let len = datagram.len();
        self.inner.quic.send_datagram_wait(datagram).await.map_err(|e| self.datagram_error(e, len))
    }

    fn datagram_error(&self, error: SendDatagramError, len: usize) -> DatagramError {
        match error {
            SendDatagramError::ConnectionLost(e) => DatagramError::Ended(e.into()),
            SendDatagramError::TooLarge
            | SendDatagramError::UnsupportedByPeer
            | SendDatagramError::Disabled => DatagramError::TooLong { len, max: self.datagram_len_max() },
        }
    }

    /// Longest datagram that fits at the moment, in bytes; 0 if the peer takes none.
    #[must_use]
    pub fn datagram_len_max(&self) -> usize {
        self.inner.quic.max_datagram_size().unwrap_or(0)
    }

    /// The next datagram from the peer. Cancel safe.
    ///
    /// # Errors
    /// [`ConnectionEnd`].
    pub async fn read_datagram(&self) -> Result<Bytes, ConnectionEnd> {
        Ok(self.inner.quic.read_datagram().await?)
    }

    /// Sends a few bytes as a pulse: authenticated, but neither encrypted nor acknowledged. Returns `false` if
    /// they did not leave, as for a relayed peer.
    #[must_use]
    pub fn send_pulse(&self, payload: &[u8]) -> bool {
        let is_possible = !self.is_relayed() && self.inner.quic.close_reason().is_none();
        is_possible && self.inner.pulses.send(self.remote_addr(), self.local_ip(), payload)
    }

    /// The next pulse from the peer. Cancel safe. It does not return when the connection ends.
    pub async fn read_pulse(&self) -> Vec<u8> {
        self.inner.pulses.read().await
    }

    /// Closes the connection now and sends the reason. Unacknowledged data may be lost. A peer that is paused
    /// at that moment may see [`ConnectionEnd::Forgotten`] instead of the reason.
    pub fn close(&self, reason: CloseReason) {
        self.close_if_open(reason, &reason.to_string());
    }

    /// A connection that has ended keeps its reason, which quinn would replace (`State::close` in its connection.rs).
    /// A peer that has announced its stop would then count as lost.
    fn close_if_open(&self, reason: CloseReason, detail: &str) {
        if self.inner.quic.close_reason().is_none() {
            self.inner.quic.close(reason.code(), detail.as_bytes());
        }
    }

    /// Waits until the connection is over.
    pub async fn closed(&self) -> ConnectionEnd {
        self.inner.quic.closed().await.into()
    }

    /// Returns the reason why the connection ended, or `None` if it is open.
    #[must_use]
    pub fn end(&self) -> Option<ConnectionEnd> {
        self.inner.quic.close_reason().map(ConnectionEnd::from)
    }
}

impl fmt::Debug for PeerConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerConnection({} at {}, #{})", self.identity(), self.remote_addr(), self.stable_id())
    }
}
