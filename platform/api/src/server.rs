//! API connections: TLS, limits, graceful shutdown. Each connection runs in its own task, so none blocks
//! another.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use codeco_fabric::evidence::AuditTrail;
use codeco_fabric::http::{ConnectionPermit, Limits, Peers, Retirement};
use codeco_fabric::process::GiveWay;
use codeco_protocol::ids::MemberId;
use codeco_transport::identity::{CredentialsSlot, TrustClock, provider};
use futures::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use super::guard::Peer;
use super::named_certificate::{ApiAuthorityView, Certificates, NamedCertificate};
use super::refusals::{RefusalReason, RefusalReport, Refusals};
use super::router::router;
use super::tokens::{ApiTokens, Bearer};
use super::tunnel_routes::Sequel;
use crate::fleet::Fleet;

/// Pause after a failed accept. The usual cause is a lack of file descriptors, which take time to be
/// released.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns the API's TLS configuration: TLS 1.3, HTTP/1.1, no client certificates. `slot` holds the member's
/// own current certificate, and `named` the one for ordinary clients.
///
/// # Errors
/// If the provider cannot do TLS 1.3, which is a bug.
pub fn tls_config(
    slot: Arc<CredentialsSlot>,
    named: Option<NamedCertificate>,
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Certificates { member: slot, named }));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    // No session resumption, and so no early data.
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

/// All that decides and records who may use a member's API.
pub struct Access {
    /// The tokens that are admitted.
    pub tokens: Arc<ApiTokens>,
    /// The member, for which proofs of tokens must be made.
    pub own: MemberId,
    /// The clock by which tokens end.
    pub clock: TrustClock,
    /// The audit trail.
    pub audit: Arc<AuditTrail>,
    /// The identity provider, if people can sign in at this member.
    pub provider: Option<Arc<dyn super::IdentityProvider>>,
    /// The authority of the certificate with host names, if there is one.
    pub api_authority: Option<ApiAuthorityView>,
}

impl Access {
    /// Returns the bearer of a token, or of a proof for this member, also if the token has expired.
    pub(super) fn bearer_of(&self, credential: &str) -> Option<Bearer> {
        self.tokens.check(credential).or_else(|| self.tokens.check_proof(credential, self.own))
    }

    /// Returns `true` if a token or proof is neither revoked nor expired.
    pub(super) fn still_admits(&self, credential: &str) -> bool {
        self.bearer_of(credential).is_some_and(|bearer| !bearer.scope.is_expired(self.clock.now()))
    }
}

/// State shared by all request handlers.
pub(super) struct Shared {
    pub(super) fleet: Arc<dyn Fleet>,
    pub(super) access: Access,
    pub(super) refusals: Arc<Refusals>,
    pub(super) limits: Limits,
    pub(super) alto_streams: Arc<tokio::sync::Semaphore>,
    pub(super) tunnels: Arc<tokio::sync::Semaphore>,
    pub(super) query_turns: Arc<tokio::sync::Semaphore>,
    pub(super) give_way: GiveWay,
    /// Name of the member that answers.
    pub(super) member: String,
}

/// The API server.
#[derive(Clone)]
pub struct ApiServer {
    tls: TlsAcceptor,
    shared: Arc<Shared>,
}

impl ApiServer {
    /// Creates a server for `fleet` that admits clients by `access` and records refused clients in
    /// `refusals`. Responses name `member` as their sender.
    #[must_use]
    pub fn new(
        tls: Arc<ServerConfig>,
        fleet: Arc<dyn Fleet>,
        access: Access,
        refusals: Arc<Refusals>,
        limits: Limits,
        member: String,
    ) -> Self {
        let alto_streams = super::alto_routes::stream_permits();
        let query_turns = super::query::turns();
        let tunnels = super::tunnel_routes::permits();
        let give_way = GiveWay::default();
        let shared =
            Shared { fleet, access, refusals, limits, alto_streams, tunnels, query_turns, give_way, member };
        Self { tls: TlsAcceptor::from(tls), shared: Arc::new(shared) }
    }

    /// Serves until `shutdown` completes, then gives requests in flight [`Limits::grace`] to finish. Both
    /// futures are boxed so that the server is compiled only in this crate.
    pub fn serve(
        self,
        listener: impl Into<Arc<TcpListener>>,
        shutdown: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(self.serve_until(listener.into(), shutdown))
    }

    async fn serve_until(self, listener: Arc<TcpListener>, mut shutdown: BoxFuture<'static, ()>) {
        let router = router(self.shared.clone());
        let peers = Arc::new(Peers::default());
        let (stop, stopping) = watch::channel(false);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                () = &mut shutdown => break,
                // A panic ends only its connection: a client must not be able to have the server given up.
                Some(_) = connections.join_next() => {}
                accepted = listener.accept() => {
                    let Some((stream, permit, peer)) = self.admit(accepted, &peers).await else { continue };
                    let connection = Connection {
                        tls: self.tls.clone(),
                        shared: self.shared.clone(),
                        peer,
                        _permit: permit,
                    };
                    connections.spawn(connection.run(stream, router.clone(), stopping.clone()));
                }
            }
        }
        drop(listener);
        stop.send_replace(true);
        let ended = async { while connections.join_next().await.is_some() {} };
        // Connections that are still open after the grace period are aborted when the set is dropped.
        let _ = timeout(self.shared.limits.grace, ended).await;
    }

    /// Acquires a permit for an accepted connection. Without a permit the connection is closed at once.
    async fn admit(
        &self,
        accepted: io::Result<(TcpStream, SocketAddr)>,
        peers: &Arc<Peers>,
    ) -> Option<(TcpStream, ConnectionPermit, IpAddr)> {
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept API connections for the moment");
                sleep(ACCEPT_PAUSE).await;
                return None;
            }
        };
        let (peer, limits) = (address.ip().to_canonical(), &self.shared.limits);
        let permit = peers.try_acquire(peer, limits.connections_per_peer_max, limits.connections_max);
        if permit.is_none() {
            self.shared.refuse(peer, RefusalReason::TooManyConnections, String::new());
        }
        Some((stream, permit?, peer))
    }
}

impl Shared {
    /// Records a refusal that happened before any token was checked. There is no request yet, so `route`
    /// holds the error's description, if any.
    fn refuse(&self, peer: IpAddr, reason: RefusalReason, route: String) {
        self.refusals.record(RefusalReport { peer, reason, role: None, name: None, route, unreported: 0 });
    }
}

/// The time that a connection has left for a stream; set once for each connection.
#[derive(Debug, Clone)]
pub(super) struct Lifetime {
    ends: Instant,
    stopping: watch::Receiver<bool>,
}

impl Lifetime {
    /// Completes when that time is over, or the server stops.
    pub(super) async fn end(&mut self) {
        let _ = timeout_at(self.ends, self.stopping.wait_for(|stop| *stop)).await;
    }
}

struct Connection {
    tls: TlsAcceptor,
    shared: Arc<Shared>,
    peer: IpAddr,
    _permit: ConnectionPermit,
}

impl Connection {
    async fn run(self, stream: TcpStream, router: Router, mut stopping: watch::Receiver<bool>) {
        let limits = self.shared.limits;
        // Answers are small and complete: waiting to fill a packet only costs time.
        let _ = stream.set_nodelay(true);
        let stream = match timeout(limits.handshake, self.tls.accept(stream)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => {
                return self.shared.refuse(self.peer, RefusalReason::Handshake, error.to_string());
            }
            Err(_) => {
                let detail = format!("no handshake within {:?}", limits.handshake);
                return self.shared.refuse(self.peer, RefusalReason::HandshakeTooSlow, detail);
            }
        };
        // The last tenth of the connection's time is left for the end of a stream to arrive.
        let lifetime =
            Lifetime { ends: Instant::now() + limits.connection * 9 / 10, stopping: stopping.clone() };
        let sequel = Sequel::default();
        let router =
            router.layer((Extension(Peer(self.peer)), Extension(lifetime), Extension(sequel.clone())));
        let router = Retirement::new(&limits).announced_by(router);
        let http = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.headers)
            .max_headers(limits.headers_max)
            .max_buf_size(limits.buffer_bytes)
            .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
            .with_upgrades();
        tokio::pin!(http);
        // Serves until the connection ends. Once the server stops, only the request in flight is finished.
        let served = async {
            tokio::select! {
                result = &mut http => return result,
                _ = stopping.wait_for(|stop| *stop) => {}
            }
            http.as_mut().graceful_shutdown();
            http.await
        };
        match timeout(limits.connection, served).await {
            Ok(Err(error)) if error.is_parse() => {
                self.shared.refuse(self.peer, RefusalReason::BadHttp, error.to_string());
            }
            Ok(Err(error)) => tracing::debug!(peer = %self.peer, %error, "API connection ended"),
            // A tunnel keeps the connection's permit, and has no limit on its time.
            Ok(Ok(())) => {
                if let Some(tunnel) = sequel.take() {
                    tokio::select! {
                        () = tunnel => {}
                        _ = stopping.wait_for(|stop| *stop) => {}
                    }
                }
            }
            Err(_) => tracing::debug!(peer = %self.peer, "API connection was open for too long"),
        }
    }
}
