//! The handle on the sessions of this process. A session joins the facades of two processes; a facade is a
//! process's only remotely reachable actor. The node server is ractor_cluster's actor that runs the
//! handshakes. A cast is a request without an answer.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_protocol::ids::Identity;
use futures::future::BoxFuture;
use ractor::{Actor, ActorRef, SpawnErr};
use ractor_cluster::node::NodeConnectionMode;
use ractor_cluster::{NodeServer, NodeServerMessage};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot, watch};

use super::cluster_wire::{self, Message};
use super::counters::{Counters, SessionCounters};
use super::facade::{ANY_FACADE, CALL, CAST, Facade, FacadeMessage};
use super::frame::{self, Binding, Refusal};
use super::handshake::{Handshakes, facade_group, node_and_host};
use super::lane::{Lane, NotSent};
use super::limits::Limits;
use super::stream::QuicStream;
use super::table::{CloseOutcome, DownReason, Session, Table};

/// ractor_cluster's cookie, the same in every process. It only keeps stray connections to the loopback
/// listener from completing a handshake; the transport does the authentication.
const COOKIE: &str = "codeco/1";

/// Room in a ractor_cluster frame for data other than the message: names, tags, group membership.
pub(super) const FRAME_OVERHEAD_MAX: usize = 4 * 1024;

/// Time to wait for a session to end before another with the same peer begins.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

type Handler = dyn Fn(Identity, Vec<u8>) -> BoxFuture<'static, Vec<u8>> + Send + Sync;
type TimeoutHandler = dyn Fn(&Identity) + Send + Sync;

/// A change in the state of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Calls to and from this peer work.
    Up(Identity),
    /// Calls to and from this peer no longer work.
    Down(Identity, DownReason),
    /// The session of this peer never came up.
    Refused(Identity, DownReason),
}

/// Failure to start the sessions.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// ractor refused to start the facade or the node server, for instance because it could not listen on
    /// loopback. Nothing runs.
    #[error("actor sessions could not be started: {0}; is a loopback TCP port available?")]
    Spawn(#[from] SpawnErr),
    /// The node server ended while it was set up.
    #[error("actor sessions ended during startup; see the log above")]
    Ended,
}

/// Failure to open a session. The streams are closed then.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AttachError {
    /// The limit of sessions is reached, or this connection already has a session.
    #[error("session with {peer} refused: there is one over this connection already, or too many altogether")]
    TooMany {
        /// The peer.
        peer: Identity,
    },
    /// The session ended before it was up.
    #[error("session with {peer} did not come up: {reason}")]
    Ended {
        /// The peer.
        peer: Identity,
        /// The reason why the session ended.
        reason: DownReason,
    },
}

/// Failure of a call or a cast.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There is no session with this peer; nothing was sent.
    #[error("no session with {peer}: nothing was sent")]
    NoSession {
        /// The peer.
        peer: Identity,
    },
    /// Too much is in flight or waiting to be sent; nothing was sent.
    #[error("too much in flight to {peer}: nothing was sent, try later")]
    Busy {
        /// The peer.
        peer: Identity,
    },
    /// The request is larger than allowed; nothing was sent.
    #[error("request of {size} bytes to {peer} is larger than the {limit} allowed: nothing was sent")]
    TooLarge {
        /// The peer.
        peer: Identity,
        /// Size of the request.
        size: usize,
        /// Size allowed.
        limit: usize,
    },
    /// No answer in time; the request may still take effect.
    #[error("{peer} did not answer within {timeout:?}: the request may still take effect")]
    Timeout {
        /// The peer.
        peer: Identity,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The peer refused.
    #[error("{peer} refused the request: {refusal}")]
    Refused {
        /// The peer.
        peer: Identity,
        /// The reason, which shows whether the request may have had an effect.
        refusal: Refusal,
    },
    /// The session ended while the call was in flight; the request may have taken effect.
    #[error("the session with {peer} ended during the call: the request may have taken effect")]
    PeerGone {
        /// The peer.
        peer: Identity,
    },
}

/// The status of a session, for display.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SessionInfo {
    /// The peer.
    pub peer: Identity,
    /// True if calls work.
    pub up: bool,
    /// Calls to the peer in flight.
    pub calls_out: usize,
    /// Calls from the peer being handled.
    pub calls_in: usize,
}

/// State shared by the handle, the facade and the handshake observer.
pub(super) struct Shared {
    pub(super) table: Table,
    pub(super) counters: Counters,
    pub(super) limits: Limits,
    pub(super) handler: Box<Handler>,
    facade_pid: OnceLock<u64>,
    on_timeout: OnceLock<Box<TimeoutHandler>>,
    events: mpsc::Sender<Event>,
    /// Counts sessions that come up or end.
    changes: watch::Sender<u64>,
}

impl Shared {
    /// Process number of this process's facade, as peers address it.
    pub(super) fn facade_pid(&self) -> Option<u64> {
        self.facade_pid.get().copied()
    }

    /// Ends a session, removes it from the table and emits an event.
    pub(super) fn end(&self, session: &Session, reason: DownReason) {
        let closed = session.close(reason.clone());
        self.table.remove(session);
        match closed {
            CloseOutcome::WhileUp => self.emit(Event::Down(session.identity.clone(), reason)),
            CloseOutcome::WhileOpening => self.emit(Event::Refused(session.identity.clone(), reason)),
            CloseOutcome::AlreadyClosed => {}
        }
    }

    pub(super) fn emit(&self, event: Event) {
        self.changes.send_modify(|number| *number += 1);
        if self.events.try_send(event).is_err() {
            self.counters.events_dropped.add_one();
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// The sessions of this process. Clones share them. One per process: ractor's registries are global.
#[derive(Debug, Clone)]
pub struct Sessions {
    shared: Arc<Shared>,
    server: ActorRef<NodeServerMessage>,
    facade: ActorRef<FacadeMessage>,
    next_label: Arc<AtomicU64>,
}

impl Sessions {
    /// Starts the facade and the node server as `own`. `handler` is given each request with the verified
    /// identity of its sender and returns the answer; for casts the answer is dropped. It is first polled
    /// where the request is read, so it must not block; one that answers at once costs no task.
    ///
    /// # Errors
    /// [`StartError`]; nothing runs then.
    pub async fn start<H>(
        own: &Identity,
        limits: Limits,
        handler: H,
    ) -> Result<(Self, mpsc::Receiver<Event>), StartError>
    where
        H: Fn(Identity, Vec<u8>) -> BoxFuture<'static, Vec<u8>> + Send + Sync + 'static,
    {
        Self::start_boxed(own, limits, Box::new(handler)).await
    }

    /// Not generic, and boxed, so that ractor's node server is compiled only in this crate.
    fn start_boxed(
        own: &Identity,
        limits: Limits,
        handler: Box<Handler>,
    ) -> BoxFuture<'_, Result<(Self, mpsc::Receiver<Event>), StartError>> {
        Box::pin(Self::start_with(own, limits, handler))
    }

    async fn start_with(
        own: &Identity,
        limits: Limits,
        handler: Box<Handler>,
    ) -> Result<(Self, mpsc::Receiver<Event>), StartError> {
        let (events, receiver) = mpsc::channel(limits.events_max.max(1));
        let shared = Arc::new(Shared {
            table: Table::default(),
            counters: Counters::default(),
            limits,
            handler,
            facade_pid: OnceLock::new(),
            on_timeout: OnceLock::new(),
            events,
            changes: watch::Sender::new(0),
        });
        let (facade, _) = Actor::spawn(None, Facade, ()).await?;
        // Cannot fail: this is the only facade.
        let _ = shared.facade_pid.set(facade.get_id().pid());
        ractor::pg::join(facade_group(own), vec![facade.get_cell()]);
        let (node, host) = node_and_host(own);
        // `Isolated` keeps ractor_cluster from dialling the peers of a peer.
        let mode = Some(NodeConnectionMode::Isolated);
        // Port 0 is any free port: the listener is required but unused.
        let server = NodeServer::new(0, COOKIE.to_owned(), node, host, None, mode)
            .with_listen_addr(IpAddr::V4(Ipv4Addr::LOCALHOST))
            .with_max_inbound_frame_size((limits.message_bytes_max + FRAME_OVERHEAD_MAX) as u64);
        let (server, _) = match Actor::spawn(None, server, ()).await {
            Ok(started) => started,
            Err(error) => {
                facade.stop(None);
                return Err(error.into());
            }
        };
        let subscription = Box::new(Handshakes(Arc::clone(&shared)));
        let subscribe = NodeServerMessage::SubscribeToEvents { id: "codeco".to_owned(), subscription };
        server.send_message(subscribe).map_err(|_| StartError::Ended)?;
        Ok((Self { shared, server, facade, next_label: Arc::default() }, receiver))
    }

    /// Opens a session with `peer` over a fresh stream and waits until it is up. `peer` comes from the
    /// connection's certificate. `binding` is the secret from its TLS exporter, which every request must
    /// carry. The side that opened the stream passes `is_server: false` and speaks first.
    ///
    /// One session per peer: a newer one replaces an older one, so keep one connection per pair.
    ///
    /// # Errors
    /// [`AttachError`]; the streams are closed then. Dropping the future closes them too.
    pub async fn attach(
        &self,
        peer: Identity,
        binding: Binding,
        send: quinn::SendStream,
        recv: quinn::RecvStream,
        is_server: bool,
    ) -> Result<(), AttachError> {
        let (session, outcome) = self.begin(&peer, binding, send).await?;
        let limits = &self.shared.limits;
        let _closing = CloseUnlessUp { shared: &self.shared, session: &session };
        let shared = Arc::clone(&self.shared);
        let stream = Box::new(QuicStream { shared, session: Arc::clone(&session), recv });
        let ended = |reason| AttachError::Ended { peer: peer.clone(), reason };
        self.server
            .send_message(NodeServerMessage::ConnectionOpenedExternal { stream, is_server })
            .map_err(|_| ended(DownReason::Detached))?;
        // From the outside in: the timeout, the channel, and the result of the handshake.
        match tokio::time::timeout(limits.handshake_timeout, outcome).await {
            Ok(Ok(Ok(()))) => Ok(()),
            Ok(Ok(Err(reason))) => Err(ended(reason)),
            Ok(Err(_)) => Err(ended(DownReason::Lost)),
            Err(_) => Err(ended(DownReason::HandshakeTimeout)),
        }
    }

    /// Like `attach`, but without ractor_cluster's handshake; both ends must agree on that. The session is up
    /// at once.
    ///
    /// Each handshake notifies all other sessions of the process (ractor's `pg::monitor`), so a hub to which
    /// a thousand sites return would do a million steps. The certificate and the binding authenticate as before.
    ///
    /// # Errors
    /// [`AttachError::TooMany`]; the streams are closed then.
    pub async fn attach_without_handshake(
        &self,
        peer: Identity,
        binding: Binding,
        send: quinn::SendStream,
        recv: quinn::RecvStream,
    ) -> Result<(), AttachError> {
        let (session, _) = self.begin(&peer, binding, send).await?;
        session.set_named();
        if session.mark_up(ANY_FACADE) {
            session.dismiss_actors();
            self.shared.emit(Event::Up(peer));
            tokio::spawn(QuicStream { shared: Arc::clone(&self.shared), session, recv }.serve_alone());
        }
        Ok(())
    }

    /// Enters a new session into the table, in place of an older one. Also returns the outcome of its handshake.
    async fn begin(
        &self,
        peer: &Identity,
        binding: Binding,
        send: quinn::SendStream,
    ) -> Result<(Arc<Session>, oneshot::Receiver<Result<(), DownReason>>), AttachError> {
        if let Some(older) = self.shared.table.by_identity(peer) {
            self.end_and_wait(&older, DownReason::Replaced).await;
        }
        let (opened, outcome) = oneshot::channel();
        let label = format!("session-{}", self.next_label.fetch_add(1, Relaxed));
        let limits = &self.shared.limits;
        // The lane is the sending half of the stream, with a backlog.
        let lane = Lane::new(send);
        let session =
            Arc::new(Session::new(label, peer.clone(), binding, lane, limits.calls_in_flight_max, opened));
        if !self.shared.table.insert(&session, limits.sessions_max) {
            return Err(AttachError::TooMany { peer: peer.clone() });
        }
        tokio::spawn(Arc::clone(&session.lane).run());
        Ok((session, outcome))
    }

    /// Closes the session with this peer, if there is one; calls in flight end with [`CallError::PeerGone`].
    pub async fn detach(&self, peer: &Identity) {
        if let Some(session) = self.shared.table.by_identity(peer) {
            self.end_and_wait(&session, DownReason::Detached).await;
        }
    }

    /// Waits until the node server or the facade has ended, after which no session opens.
    pub async fn ended(&self) {
        // Without a timeout, a wait cannot fail.
        tokio::select! {
            _ = self.server.wait(None) => {}
            _ = self.facade.wait(None) => {}
        }
    }

    /// Closes all sessions, then the node server and the facade.
    pub async fn stop(&self) {
        for session in self.shared.table.all() {
            self.end_and_wait(&session, DownReason::Detached).await;
        }
        // A timeout means that the actor hangs. Nothing can be done about that, so it is ignored.
        let _ = self.server.stop_and_wait(None, Some(CLOSE_TIMEOUT)).await;
        let _ = self.facade.stop_and_wait(None, Some(CLOSE_TIMEOUT)).await;
    }

    /// Sends a request to a peer's handler and waits for its answer.
    ///
    /// # Errors
    /// [`CallError`]; each variant states whether the request may have had an effect.
    pub async fn call(&self, peer: &Identity, body: &[u8], timeout: Duration) -> Result<Vec<u8>, CallError> {
        let session = self.session_for(peer, body.len())?;
        let no_session = || CallError::NoSession { peer: peer.clone() };
        let to = session.facade_pid().ok_or_else(no_session)?;
        let Ok(_permit) = session.calls_out.try_acquire() else { return Err(self.busy(peer)) };
        let timeout = timeout.min(self.shared.limits.call_timeout_max);
        let (tag, answer) = session.begin_call().ok_or_else(no_session)?;
        let _call = EndCall { session: &session, tag };
        let header = frame::request_header(session.binding, remaining_ms(timeout));
        let request = cluster_wire::encode(Message::Call { to, tag, content: &[] }, &[&header, body], CALL);
        self.shared.counters.calls_out.add_one();
        self.send(&session, &request)?;
        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(bytes)) => match frame::decode_answer(bytes, self.shared.limits.message_bytes_max) {
                Ok(body) => Ok(body),
                // Both ends enforce the deadline, and either may notice it first.
                Err(Refusal::TooLate) => Err(self.timed_out(peer, timeout)),
                Err(refusal) => Err(CallError::Refused { peer: peer.clone(), refusal }),
            },
            Ok(Err(_)) => Err(CallError::PeerGone { peer: peer.clone() }),
            Err(_) => Err(self.timed_out(peer, timeout)),
        }
    }

    /// Sends a request without waiting for an answer; it arrives at most once, or not at all. The peer drops
    /// it if its handler takes longer than `timeout`.
    ///
    /// # Errors
    /// [`CallError`] if it was not sent.
    pub fn cast(&self, peer: &Identity, body: &[u8], timeout: Duration) -> Result<(), CallError> {
        let session = self.session_for(peer, body.len())?;
        let to = session.facade_pid().ok_or_else(|| CallError::NoSession { peer: peer.clone() })?;
        let header = frame::request_header(session.binding, remaining_ms(timeout));
        let request = cluster_wire::encode(Message::Cast { to, content: &[] }, &[&header, body], CAST);
        self.shared.counters.casts_out.add_one();
        self.send(&session, &request)
    }

    /// Sets the function that is given the peer of each call that times out. Only the first one is kept.
    pub fn on_timeout(&self, handler: impl Fn(&Identity) + Send + Sync + 'static) {
        self.shared.on_timeout.get_or_init(|| Box::new(handler));
    }

    /// Subscribes to sessions coming up or ending.
    #[must_use]
    pub fn subscribe_changes(&self) -> watch::Receiver<u64> {
        self.shared.changes.subscribe()
    }

    /// Returns `true` if calls to this peer work.
    #[must_use]
    pub fn is_up(&self, peer: &Identity) -> bool {
        self.shared.table.by_identity(peer).is_some_and(|session| session.facade_pid().is_some())
    }

    /// Returns `true` if either end is opening a session with this peer.
    #[must_use]
    pub fn is_opening(&self, peer: &Identity) -> bool {
        self.shared.table.by_identity(peer).is_some_and(|session| session.facade_pid().is_none())
    }

    /// All sessions, by peer.
    #[must_use]
    pub fn list(&self) -> Vec<SessionInfo> {
        let max = self.shared.limits.calls_in_flight_max as usize;
        let info = |session: Arc<Session>| SessionInfo {
            peer: session.identity.clone(),
            up: session.facade_pid().is_some(),
            calls_out: max - session.calls_out.available_permits(),
            calls_in: max - session.calls_in.available_permits(),
        };
        self.shared.table.all().into_iter().map(info).collect()
    }

    /// Counters since the start.
    #[must_use]
    pub fn counters(&self) -> SessionCounters {
        self.shared.counters.snapshot()
    }

    /// Returns the session with `peer`, after checking that a request of `size` bytes is allowed.
    fn session_for(&self, peer: &Identity, size: usize) -> Result<Arc<Session>, CallError> {
        let limit = self.shared.limits.message_bytes_max;
        if size > limit {
            return Err(CallError::TooLarge { peer: peer.clone(), size, limit });
        }
        self.shared.table.by_identity(peer).ok_or_else(|| CallError::NoSession { peer: peer.clone() })
    }

    fn send(&self, session: &Session, request: &[u8]) -> Result<(), CallError> {
        session.lane.send(request, self.shared.limits.backlog_bytes_max).map_err(|not_sent| match not_sent {
            NotSent::Full => self.busy(&session.identity),
            NotSent::Closed => CallError::PeerGone { peer: session.identity.clone() },
        })
    }

    fn timed_out(&self, peer: &Identity, timeout: Duration) -> CallError {
        self.shared.counters.timeouts.add_one();
        if let Some(handler) = self.shared.on_timeout.get() {
            handler(peer);
        }
        CallError::Timeout { peer: peer.clone(), timeout }
    }

    fn busy(&self, peer: &Identity) -> CallError {
        self.shared.counters.busy_out.add_one();
        CallError::Busy { peer: peer.clone() }
    }

    /// Ends a session and waits until the node server has noticed, so that it does not treat the peer's next
    /// session as a duplicate.
    async fn end_and_wait(&self, session: &Arc<Session>, reason: DownReason) {
        self.shared.end(session, reason);
        if let Some(actor) = session.actor() {
            let _ = actor.wait(Some(CLOSE_TIMEOUT)).await;
        }
    }
}

/// Converts a timeout to at least one millisecond, because zero means that the deadline has passed.
fn remaining_ms(timeout: Duration) -> u32 {
    u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).max(1)
}

/// A guard that unregisters a call, however the call ends.
struct EndCall<'a> {
    session: &'a Session,
    tag: u64,
}

impl Drop for EndCall<'_> {
    fn drop(&mut self) {
        self.session.end_call(self.tag);
    }
}

/// A guard that ends a session if `attach` returns or is cancelled before the session is up.
struct CloseUnlessUp<'a> {
    shared: &'a Shared,
    session: &'a Session,
}

impl Drop for CloseUnlessUp<'_> {
    fn drop(&mut self) {
        if self.session.facade_pid().is_none() {
            self.shared.end(self.session, DownReason::HandshakeTimeout);
        }
    }
}
