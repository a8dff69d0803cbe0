//! The endpoint of a process: bind, dial, close.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_lc_rs::hmac;
use codeco_protocol::ids::Identity;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use quinn::{AsyncUdpSocket, ConnectionError, Endpoint, EndpointConfig, Runtime, TokioRuntime};
use tokio::sync::{Mutex, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::accept;
use super::close::CloseReason;
use super::config::{Limits, TransportConfig};
use super::connection::{PeerCertificate, PeerConnection};
use super::hello::{self, Negotiated};
use super::impair::{ImpairError, Impairment, Impairments, Peers};
use super::lan::{Beacon, is_own_address};
use super::pulse::Pulses;
use super::refusal::{Meter, RefusalReason, TransportStats};
use super::relay::Relaying;
use super::renew::{self, RenewError};
use super::socket::{CidGenerator, FilteredSocket, fill_random};
use super::trunk::{self, Acceptor, Path, Switch, Trunk};
use crate::identity::{
    ALPN_MEMBER, ALPN_RENEW, Credentials, CredentialsSlot, ExpectedPeer, JoinHandler, RenewGrant,
    RenewHandler, RenewRequest, TlsError, Trust, TrustClock, Witness, member_client_config,
    member_server_config,
};

/// Receive buffer of the socket. The usual 208 KiB hold fewer packets than a hub gets in one burst of replies.
/// Linux caps it at `net.core.rmem_max` without an error, and takes memory only for queued packets (socket(7)).
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Maximum number of beacons that wait. Their senders repeat those that are dropped.
const BEACONS_MAX: usize = 8;
/// Placeholder for the server name that TLS requires. Never sent or checked.
pub(super) const SERVER_NAME: &str = "codeco";

/// Error from binding an endpoint.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Binding the socket failed.
    #[error("cannot listen on UDP {addr}: {source}")]
    Socket {
        /// The requested address.
        addr: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The TLS configuration failed.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A limit QUIC cannot express.
    #[error("the transport limit {name} cannot be used")]
    Limit {
        /// Name of the limit.
        name: &'static str,
    },
}

/// Error from dialling. No state is left behind; dial again after a back-off.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The address cannot be dialled at all.
    #[error("cannot dial {addr}: {detail}")]
    Local {
        /// Address dialled.
        addr: SocketAddr,
        /// Description of the problem.
        detail: String,
    },
    /// No answer arrived in time.
    #[error("{addr} did not answer within {} ms", deadline.as_millis())]
    Timeout {
        /// Address dialled.
        addr: SocketAddr,
        /// The time allowed.
        deadline: Duration,
    },
    /// The peer is not trusted, or is not the expected member.
    #[error("{addr} is not trusted ({reason}): {detail}")]
    NotTrusted {
        /// Address dialled.
        addr: SocketAddr,
        /// The reason.
        reason: RefusalReason,
        /// Human-readable details.
        detail: String,
    },
    /// The peer refused the connection.
    #[error("{addr} refused us ({reason}): {detail}")]
    Refused {
        /// Address dialled.
        addr: SocketAddr,
        /// The reason given by the peer.
        reason: RefusalReason,
        /// Human-readable details.
        detail: String,
    },
    /// The connection broke before it was established.
    #[error("the connection to {addr} broke: {detail}")]
    Broken {
        /// Address dialled.
        addr: SocketAddr,
        /// Description of the failure.
        detail: String,
    },
}

impl ConnectError {
    /// Classifies an error during or just after the handshake, for the dialling side.
    pub(super) fn classify(addr: SocketAddr, error: &ConnectionError) -> Self {
        let mut detail = error.to_string();
        if let Some(reason) = RefusalReason::of_peers_close(error) {
            // An old peer's refusal names only protocol numbers.
            if reason == RefusalReason::NoCommonProtocol {
                detail = format!("{detail}; {}", hello::UPGRADE_ADVICE);
            }
            return Self::Refused { addr, reason, detail };
        }
        match error {
            ConnectionError::TransportError(_) => {
                Self::NotTrusted { addr, reason: RefusalReason::of_handshake(error), detail }
            }
            _ => Self::Broken { addr, detail },
        }
    }
}

/// State shared by the accept and dial paths. Most fields come from `TransportConfig`.
#[derive(Debug)]
pub(super) struct Shared {
    // The credentials in use, which a renewal replaces.
    pub(super) slot: Arc<CredentialsSlot>,
    pub(super) life: u64,
    pub(super) clock: TrustClock,
    pub(super) admits: ExpectedPeer,
    pub(super) limits: Limits,
    pub(super) join: Option<Arc<dyn JoinHandler>>,
    pub(super) renew: Option<Arc<dyn RenewHandler>>,
    pub(super) trust: Trust,
    // Counts connections and refusals.
    pub(super) meter: Arc<Meter>,
    pub(super) quic: Arc<quinn::TransportConfig>,
    // The rules of fault injection.
    pub(super) impairments: Arc<Impairments>,
    pub(super) relaying: Relaying,
    pub(super) pulses: Arc<Pulses>,
    pub(super) switch: Arc<Switch>,
    pub(super) trunks: Acceptor,
    /// One permit per handshake under way.
    pub(super) handshakes: Arc<Semaphore>,
    /// One permit per join under way.
    pub(super) joins: Arc<Semaphore>,
    /// True once a peer has refused the current certificate as expired.
    is_refused_as_expired: AtomicBool,
}

impl Shared {
    /// Tells the clock the time of a peer. Nodes of one site often have the same wrong time, so they do not count for
    /// each other.
    pub(super) fn compare_clocks(&self, peer: &Identity, connection: &quinn::Connection, hello: &Negotiated) {
        let Some(wall) = hello.wall.filter(|_| peer.is_hub() != self.slot.get().identity().is_hub()) else {
            return;
        };
        let is_local = is_own_address(connection.remote_address().ip());
        self.clock.compare(wall, if is_local { Witness::SameMachine } else { Witness::OtherMachine });
    }
}

struct Inner {
    endpoint: Endpoint,
    shared: Arc<Shared>,
    accepted: Mutex<mpsc::Receiver<PeerConnection>>,
    beacons: Mutex<mpsc::Receiver<Beacon>>,
    accept_task: AbortHandle,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.accept_task.abort();
        let reason = CloseReason::Dropped;
        self.endpoint.close(reason.code(), reason.to_string().as_bytes());
    }
}

/// The one endpoint of a process. Cheap to clone; when the last clone is dropped, everything closes.
#[derive(Clone)]
pub struct Transport {
    inner: Arc<Inner>,
}

impl Transport {
    /// Binds the socket and starts to accept. Call it inside a tokio runtime.
    ///
    /// # Errors
    /// [`BindError`].
    pub fn bind(config: TransportConfig, credentials: &Credentials) -> Result<Self, BindError> {
        let TransportConfig { listen, life, clock, admits, limits, join, renew, trust, refusals, faults } =
            config;
        let trust = match trust {
            Some(trust) => trust,
            None => Trust::of(credentials)?,
        };
        // The port seeds the random packet loss of fault injection.
        let impairments = Impairments::new(faults, u64::from(listen.port()));
        let quic = limits.quic().map_err(|name| BindError::Limit { name })?;
        let slot = CredentialsSlot::new(credentials.clone());
        let meter = Arc::new(Meter::new(refusals));
        let tls = member_server_config(slot.clone(), trust.clone(), clock.clone(), admits.clone())?;
        let reset_key = credentials.reset_key();
        let server = server_config(tls, &limits, quic.clone())?;
        let mut relay_key = [0; 16];
        fill_random(&mut relay_key);
        let own_id = credentials.identity().id;
        let relaying = Relaying::new(own_id, u128::from_le_bytes(relay_key), listen.is_ipv6());
        let pulses = Arc::new(Pulses::default());
        let switch = Switch::new(Arc::clone(&impairments), relaying.clone());
        let (beacon_sender, beacons) = mpsc::channel(BEACONS_MAX);
        let filter = |socket, cid_generator| {
            switch.set_socket(&socket);
            let socket: Arc<dyn AsyncUdpSocket> = Arc::new(
                FilteredSocket::new(
                    socket,
                    cid_generator,
                    meter.clone(),
                    Arc::clone(&impairments),
                    relaying.clone(),
                    Arc::clone(&pulses),
                    Arc::clone(&switch),
                )
                .with_beacons(beacon_sender),
            );
            pulses.set_socket(&socket);
            socket
        };
        let endpoint = open(listen, server, reset_key, filter)
            .map_err(|source| BindError::Socket { addr: listen, source })?;
        let handshakes = Arc::new(Semaphore::new(limits.handshakes_max));
        let joins = Arc::new(Semaphore::new(limits.joins_max));
        let (deliver, accepted) = mpsc::channel(limits.accept_queue_max.max(1));
        let shared = Arc::new(Shared {
            slot,
            life,
            clock,
            admits,
            limits,
            join,
            renew,
            trust,
            meter,
            quic,
            impairments,
            relaying,
            pulses,
            switch,
            trunks: Acceptor::new(),
            handshakes,
            joins,
            is_refused_as_expired: AtomicBool::new(false),
        });
        let accept_task = tokio::spawn(accept::run(endpoint.clone(), shared.clone(), deliver)).abort_handle();
        let inner = Inner {
            endpoint,
            shared,
            accepted: Mutex::new(accepted),
            beacons: Mutex::new(beacons),
            accept_task,
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Dials `addr`, verifies that the peer matches `expected`, and waits until it has accepted us.
    ///
    /// # Errors
    /// [`ConnectError`]. An untrusted peer is also counted and reported as a refusal.
    pub async fn connect(
        &self,
        addr: SocketAddr,
        expected: ExpectedPeer,
    ) -> Result<PeerConnection, ConnectError> {
        let shared = &self.inner.shared;
        let deadline = shared.limits.handshake_deadline;
        let result = match timeout(deadline, self.dial(addr, expected)).await {
            Err(_) => Err(ConnectError::Timeout { addr, deadline }),
            Ok(result) => result,
        };
        match &result {
            Ok(_) => {
                shared.meter.dialled.fetch_add(1, Ordering::Relaxed);
            }
            Err(ConnectError::NotTrusted { reason, detail, .. }) => {
                shared.meter.refuse(addr, *reason, detail.as_str());
            }
            Err(ConnectError::Refused { reason: RefusalReason::CertificateExpired, .. }) => {
                shared.is_refused_as_expired.store(true, Ordering::Relaxed);
            }
            Err(_) => {}
        }
        result
    }

    /// Requests a new certificate from `addr`, which must match `expected`. Also works if our certificate has
    /// expired.
    ///
    /// # Errors
    /// [`RenewError`].
    pub async fn renew_at(
        &self,
        addr: SocketAddr,
        expected: ExpectedPeer,
        request: &RenewRequest,
    ) -> Result<RenewGrant, RenewError> {
        let shared = &self.inner.shared;
        let deadline = shared.limits.handshake_deadline;
        let exchange = async {
            let (connection, _) = self.handshake(addr, &expected, ALPN_RENEW).await?;
            renew::request_certificate(&connection, addr, shared, request).await
        };
        match timeout(deadline, exchange).await {
            Err(_) => Err(ConnectError::Timeout { addr, deadline }.into()),
            Ok(result) => result,
        }
    }

    async fn handshake(
        &self,
        addr: SocketAddr,
        expected: &ExpectedPeer,
        alpn: &[u8],
    ) -> Result<(quinn::Connection, PeerCertificate), ConnectError> {
        let shared = &self.inner.shared;
        let local_error = |detail: String| ConnectError::Local { addr, detail };
        let (slot, trust, clock) = (shared.slot.clone(), shared.trust.clone(), shared.clock.clone());
        let tls = member_client_config(slot, trust, clock, expected.clone(), alpn)
            .map_err(|e| local_error(e.to_string()))?;
        let config = client_config(tls, shared.quic.clone()).map_err(|e| local_error(e.to_string()))?;
        let connecting = self
            .inner
            .endpoint
            .connect_with(config, addr, SERVER_NAME)
            .map_err(|e| local_error(e.to_string()))?;
        let quic = connecting.await.map_err(|e| ConnectError::classify(addr, &e))?;

        let trust_domain = shared.slot.get().trust_domain().clone();
        match PeerCertificate::of(&quic, &trust_domain, expected) {
            Some(Ok(certificate)) => Ok((quic, certificate)),
            other => {
                let reason = RefusalReason::WrongIdentity;
                quic.close(CloseReason::Refused(reason).code(), b"");
                let detail = other.and_then(Result::err).unwrap_or_else(|| "no certificate".to_owned());
                Err(ConnectError::NotTrusted { addr, reason, detail })
            }
        }
    }

    async fn dial(&self, addr: SocketAddr, expected: ExpectedPeer) -> Result<PeerConnection, ConnectError> {
        let shared = &self.inner.shared;
        let local_error = |detail: String| ConnectError::Local { addr, detail };
        let (quic, certificate) = self.handshake(addr, &expected, ALPN_MEMBER).await?;
        // The hello is the first exchange of a connection. If it fails because the connection was closed,
        // report that reason; otherwise we refuse the peer.
        let negotiated = hello::initiate(&quic, shared).await.map_err(|e| match quic.close_reason() {
            Some(closed) => ConnectError::classify(addr, &closed),
            None => {
                quic.close(CloseReason::Refused(e.reason()).code(), e.to_string().as_bytes());
                ConnectError::NotTrusted { addr, reason: e.reason(), detail: e.to_string() }
            }
        })?;
        shared.compare_clocks(&certificate.chain.id.identity, &quic, &negotiated);
        // `true`: this side dialled.
        PeerConnection::new(quic, certificate, negotiated, true, shared)
            .ok_or_else(|| local_error("TLS exports no keys".to_owned()))
    }

    /// Dials a trunk to `peer`, on all `paths` at once.
    ///
    /// # Errors
    /// [`ConnectError`].
    pub async fn dial_trunk(&self, peer: Identity, paths: &[Path]) -> Result<Trunk, ConnectError> {
        trunk::dial(&self.inner.endpoint, &self.inner.shared, peer, paths).await
    }

    /// Begins to accept trunks. Only the receiver of the first call gets any.
    #[must_use]
    pub fn accept_trunks(&self) -> mpsc::Receiver<Trunk> {
        let (sender, receiver) = mpsc::channel(self.inner.shared.limits.accept_queue_max.max(1));
        self.inner.shared.trunks.get_or_init(|| sender);
        receiver
    }

    /// The next member that dialled us; `None` once the transport is closed. Cancel safe.
    pub async fn accept(&self) -> Option<PeerConnection> {
        self.inner.accepted.lock().await.recv().await
    }

    /// Uses `credentials` for new connections; existing connections are unaffected. The trust domain must not
    /// change.
    pub fn renew(&self, credentials: Credentials) {
        debug_assert_eq!(
            self.inner.shared.trust.domain(),
            credentials.trust_domain(),
            "the trust domain must not change"
        );
        self.inner.shared.slot.set(credentials);
        self.inner.shared.is_refused_as_expired.store(false, Ordering::Relaxed);
    }

    /// Returns `true` if a peer has refused the current certificate as expired. A slow clock does not show that.
    #[must_use]
    pub fn is_refused_as_expired(&self) -> bool {
        self.inner.shared.is_refused_as_expired.load(Ordering::Relaxed)
    }

    /// Waits for the next beacon on this machine's network. Cancel safe.
    pub async fn next_beacon(&self) -> Option<Beacon> {
        self.inner.beacons.lock().await.recv().await
    }

    /// The credentials in use.
    #[must_use]
    pub fn credentials(&self) -> Credentials {
        self.inner.shared.slot.get()
    }

    /// Returns the authorities and revocations that this endpoint uses.
    #[must_use]
    pub fn trust(&self) -> &Trust {
        &self.inner.shared.trust
    }

    /// Returns the clock used to validate certificates.
    #[must_use]
    pub fn clock(&self) -> &TrustClock {
        &self.inner.shared.clock
    }

    /// Returns the slot with the credentials for new connections, which each renewal updates.
    #[must_use]
    pub fn credentials_slot(&self) -> Arc<CredentialsSlot> {
        Arc::clone(&self.inner.shared.slot)
    }

    /// Injects faults into packets to and from `peers`, for `duration` or until `heal` is called.
    ///
    /// # Errors
    /// [`ImpairError`], also if faults are not enabled.
    pub fn impair(
        &self,
        peers: Peers,
        impairment: Impairment,
        duration: Duration,
    ) -> Result<(), ImpairError> {
        self.inner.shared.impairments.add(peers, impairment, duration)
    }

    /// Removes all fault rules and returns their number.
    pub fn heal(&self) -> usize {
        self.inner.shared.impairments.heal()
    }

    /// Returns the relay state of this endpoint.
    #[must_use]
    pub fn relaying(&self) -> &Relaying {
        &self.inner.shared.relaying
    }

    /// Returns this member's identity.
    #[must_use]
    pub fn identity(&self) -> Identity {
        self.inner.shared.slot.get().identity().clone()
    }

    /// The address we listen on, with the real port.
    ///
    /// # Errors
    /// Returns the operating system's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.endpoint.local_addr()
    }

    /// Returns the transport's counters.
    #[must_use]
    pub fn stats(&self) -> TransportStats {
        self.inner.shared.meter.snapshot()
    }

    /// Closes every connection with `reason`, and waits until the close frames are sent or the deadline has
    /// passed. Returns `true` if all were sent. The transport cannot be used afterwards.
    pub async fn close_all(&self, reason: CloseReason) -> bool {
        let Inner { endpoint, shared, .. } = &*self.inner;
        endpoint.close(reason.code(), reason.to_string().as_bytes());
        timeout(shared.limits.close_deadline, endpoint.wait_idle()).await.is_ok()
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport({:?}, {})", self.inner.endpoint.local_addr().ok(), self.identity())
    }
}

/// Opens the endpoint. `reset_key` is stable across restarts, so a restarted process can send stateless
/// resets for its old connections. Its peers then need not wait for the idle timeout.
fn open(
    addr: SocketAddr,
    server: quinn::ServerConfig,
    reset_key: [u8; 32],
    filter: impl FnOnce(Arc<dyn AsyncUdpSocket>, CidGenerator) -> Arc<dyn AsyncUdpSocket>,
) -> io::Result<Endpoint> {
    let cid_generator = CidGenerator::new();
    let mut config = EndpointConfig::new(Arc::new(hmac::Key::new(hmac::HMAC_SHA256, &reset_key)));
    // The socket filter recognises QUIC packets by their fixed bit and version, so neither may vary.
    config.cid_generator(move || Box::new(cid_generator)).grease_quic_bit(false).supported_versions(vec![1]);
    let runtime = Arc::new(TokioRuntime);
    let socket = std::net::UdpSocket::bind(addr)?;
    rustix::net::sockopt::set_socket_recv_buffer_size(&socket, RECEIVE_BUFFER_BYTES)?;
    let socket = runtime.wrap_udp_socket(socket)?;
    let socket = filter(socket, cid_generator);
    Endpoint::new_with_abstract_socket(config, Some(server), socket, runtime)
}

pub(super) fn server_config(
    tls: rustls::ServerConfig,
    limits: &Limits,
    quic: Arc<quinn::TransportConfig>,
) -> Result<quinn::ServerConfig, TlsError> {
    let crypto = QuicServerConfig::try_from(tls).map_err(|e| TlsError { detail: e.to_string() })?;
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    config
        .transport_config(quic)
        .max_incoming(limits.handshakes_max)
        .incoming_buffer_size(32 << 10)
        .incoming_buffer_size_total(4 << 20);
    Ok(config)
}

pub(super) fn client_config(
    tls: rustls::ClientConfig,
    quic: Arc<quinn::TransportConfig>,
) -> Result<quinn::ClientConfig, TlsError> {
    let crypto = QuicClientConfig::try_from(tls).map_err(|e| TlsError { detail: e.to_string() })?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(quic);
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_by_a_peer_older_than_0_3_0_names_the_upgrade_path() {
        let closed = ConnectionError::ApplicationClosed(quinn::ApplicationClose {
            error_code: CloseReason::Refused(RefusalReason::NoCommonProtocol).code(),
            reason: "the peer speaks protocol 9 to 9, we speak 2 to 4".into(),
        });
        let error = ConnectError::classify(SocketAddr::from(([127, 0, 0, 1], 1)), &closed).to_string();
        assert!(error.contains("we speak 2 to 4") && error.contains("upgraded to 0.3.0 first"), "{error}");
    }
}
