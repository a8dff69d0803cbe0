//! The table of sessions, indexed by handshake label and by identity. A session leads to the peer's facade,
//! its only remotely reachable actor.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use codeco_protocol::ids::Identity;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use ractor::ActorRef;
use ractor_cluster::NodeSessionMessage;
use tokio::sync::{Notify, Semaphore, oneshot};

use super::cluster_wire::OWN_TAGS;
use super::frame::Binding;
use super::lane::Lane;

/// The reason why a session ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DownReason {
    /// Closed here, on request.
    #[error("closed by this process")]
    Detached,
    /// A newer connection of the same peer took over.
    #[error("replaced by a newer connection of the same peer")]
    Replaced,
    /// The peer closed it, its process ended, the connection broke, or a frame broke the rules.
    #[error("the connection ended, or the peer broke the protocol")]
    Lost,
    /// The name in the handshake is not the one in the certificate.
    #[error("the peer calls itself {claimed:?}, but its certificate says {certified:?}")]
    WrongName {
        /// The name in the handshake, truncated to 200 characters.
        claimed: String,
        /// The name in the certificate.
        certified: String,
    },
    /// The peer has no facade, or stopped it.
    #[error("the peer offers no facade to call")]
    NoFacade,
    /// The handshake took too long.
    #[error("the handshake timed out")]
    HandshakeTimeout,
}

/// The lifecycle phase of a session.
#[derive(Debug, Default)]
pub(super) enum Phase {
    /// The handshake is in progress; the caller of `attach` waits for the outcome.
    #[default]
    Opening,
    /// The peer's name is verified and its requests are accepted, but its facade is not known yet.
    Named,
    /// Open, with the process number of the peer's facade.
    Up(u64),
    /// Ended or about to.
    Closed,
}

/// The phase that a session was in when it was closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CloseOutcome {
    /// Closed already.
    AlreadyClosed,
    /// Not open yet.
    WhileOpening,
    /// Open.
    WhileUp,
}

/// One session.
#[derive(Debug)]
pub(super) struct Session {
    // The name by which ractor_cluster's events identify this session.
    pub(super) label: String,
    pub(super) identity: Identity,
    // The secret that both ends derive from their TLS connection; every request must carry it.
    pub(super) binding: Binding,
    // Permits for calls in flight to the peer.
    pub(super) calls_out: Arc<Semaphore>,
    // Permits for the peer's calls that are being handled.
    pub(super) calls_in: Arc<Semaphore>,
    // The sending half of the stream, with its backlog.
    pub(super) lane: Arc<Lane>,
    /// Pending calls to the peer by tag, each with the channel for its answer. Cleared when the session ends.
    calls: Mutex<HashMap<u64, oneshot::Sender<Vec<u8>>>>,
    next_tag: AtomicU64,
    // True once ractor_cluster's actors are dismissed; their end then does not end the session.
    is_served_alone: AtomicBool,
    /// Tells the task that serves the stream alone that the session has ended.
    pub(super) closed: Notify,
    phase: Mutex<Phase>,
    /// ractor_cluster's actor for it, once there is one.
    actor: Mutex<Option<ActorRef<NodeSessionMessage>>>,
    // Delivers the outcome of the handshake to `attach`, once.
    opened: Mutex<Option<oneshot::Sender<Result<(), DownReason>>>>,
}

impl Session {
    pub(super) fn new(
        label: String,
        identity: Identity,
        binding: Binding,
        lane: Lane,
        calls_in_flight_max: u32,
        opened: oneshot::Sender<Result<(), DownReason>>,
    ) -> Self {
        Self {
            label,
            identity,
            binding,
            calls_out: Arc::new(Semaphore::new(calls_in_flight_max as usize)),
            calls_in: Arc::new(Semaphore::new(calls_in_flight_max as usize)),
            lane: Arc::new(lane),
            calls: Mutex::default(),
            next_tag: AtomicU64::new(OWN_TAGS),
            is_served_alone: AtomicBool::new(false),
            closed: Notify::new(),
            phase: Mutex::default(),
            actor: Mutex::default(),
            opened: Mutex::new(Some(opened)),
        }
    }

    /// Process number of the peer's facade while the session is up.
    pub(super) fn facade_pid(&self) -> Option<u64> {
        match &*self.phase.lock() {
            Phase::Up(facade) => Some(*facade),
            _ => None,
        }
    }

    /// Returns `true` if requests with this session's binding are accepted.
    pub(super) fn accepts_requests(&self) -> bool {
        matches!(&*self.phase.lock(), Phase::Named | Phase::Up(_))
    }

    /// Registers a call, and returns its tag and the receiver of its answer. `None` if the session is not up.
    pub(super) fn begin_call(&self) -> Option<(u64, oneshot::Receiver<Vec<u8>>)> {
        let (sender, receiver) = oneshot::channel();
        let tag = self.next_tag.fetch_add(1, Relaxed);
        // Hold the lock so that the session cannot be closed between the check and the insert.
        let phase = self.phase.lock();
        if !matches!(*phase, Phase::Up(_)) {
            return None;
        }
        self.calls.lock().insert(tag, sender);
        Some((tag, receiver))
    }

    /// Unregisters a call, answered or not.
    pub(super) fn end_call(&self, tag: u64) {
        self.calls.lock().remove(&tag);
    }

    /// Delivers an answer to the waiting caller. Late answers are dropped.
    pub(super) fn answer_call(&self, tag: u64, answer: Vec<u8>) {
        if let Some(caller) = self.calls.lock().remove(&tag) {
            // The caller may just have given up.
            let _ = caller.send(answer);
        }
    }

    /// Remembers ractor_cluster's actor, and stops it if the session was closed meanwhile.
    pub(super) fn set_actor(&self, actor: ActorRef<NodeSessionMessage>) {
        *self.actor.lock() = Some(actor);
        if matches!(&*self.phase.lock(), Phase::Closed) {
            self.stop_actor();
        }
    }

    pub(super) fn actor(&self) -> Option<ActorRef<NodeSessionMessage>> {
        self.actor.lock().clone()
    }

    /// Records that the peer's name is verified.
    pub(super) fn set_named(&self) {
        let mut phase = self.phase.lock();
        if matches!(*phase, Phase::Opening) {
            *phase = Phase::Named;
        }
    }

    /// Marks the session as up. Returns `false` if it was closed meanwhile.
    pub(super) fn mark_up(&self, facade: u64) -> bool {
        let mut phase = self.phase.lock();
        if !matches!(*phase, Phase::Named) {
            return false;
        }
        *phase = Phase::Up(facade);
        self.send_outcome(Ok(()));
        true
    }

    /// Closes the session for `reason`, unless it is already closed, and stops ractor_cluster's actor.
    pub(super) fn close(&self, reason: DownReason) -> CloseOutcome {
        let mut phase = self.phase.lock();
        let closed = match *phase {
            Phase::Closed => return CloseOutcome::AlreadyClosed,
            Phase::Up(_) => CloseOutcome::WhileUp,
            Phase::Opening | Phase::Named => CloseOutcome::WhileOpening,
        };
        *phase = Phase::Closed;
        drop(phase);
        self.send_outcome(Err(reason));
        self.calls.lock().clear();
        self.lane.close();
        self.closed.notify_one();
        self.stop_actor();
        closed
    }

    /// Stops ractor_cluster's actors for a session that is up, and keeps the session.
    pub(super) fn dismiss_actors(&self) {
        if self.facade_pid().is_some() {
            self.is_served_alone.store(true, Relaxed);
            self.stop_actor();
        }
    }

    pub(super) fn is_served_alone(&self) -> bool {
        self.is_served_alone.load(Relaxed)
    }

    fn send_outcome(&self, outcome: Result<(), DownReason>) {
        if let Some(opened) = self.opened.lock().take() {
            // The caller of `attach` may have stopped waiting.
            let _ = opened.send(outcome);
        }
    }

    fn stop_actor(&self) {
        if let Some(actor) = &*self.actor.lock() {
            actor.stop(Some("session closed".to_owned()));
        }
    }
}

#[derive(Debug, Default)]
struct Indexes {
    by_label: HashMap<String, Arc<Session>>,
    bindings: HashSet<Binding>,
    by_identity: HashMap<Identity, Arc<Session>>,
}

/// All sessions of the process.
#[derive(Debug, Default)]
pub(super) struct Table {
    indexes: RwLock<Indexes>,
}

impl Table {
    /// Adds a session; lookup by identity finds the newest one. Returns `false`, and adds nothing, at the
    /// limit or if the binding is in use.
    pub(super) fn insert(&self, session: &Arc<Session>, sessions_max: usize) -> bool {
        let mut indexes = self.write();
        if indexes.by_label.len() >= sessions_max || indexes.bindings.contains(&session.binding) {
            return false;
        }
        indexes.by_label.insert(session.label.clone(), Arc::clone(session));
        indexes.bindings.insert(session.binding);
        indexes.by_identity.insert(session.identity.clone(), Arc::clone(session));
        true
    }

    /// Drops a session; a newer one of the same identity stays.
    pub(super) fn remove(&self, session: &Session) {
        let mut indexes = self.write();
        indexes.by_label.remove(&session.label);
        indexes.bindings.remove(&session.binding);
        if indexes.by_identity.get(&session.identity).is_some_and(|newest| newest.label == session.label) {
            indexes.by_identity.remove(&session.identity);
        }
    }

    pub(super) fn by_label(&self, label: &str) -> Option<Arc<Session>> {
        self.read().by_label.get(label).cloned()
    }

    pub(super) fn by_identity(&self, identity: &Identity) -> Option<Arc<Session>> {
        self.read().by_identity.get(identity).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<Session>> {
        let mut all: Vec<_> = self.read().by_label.values().cloned().collect();
        all.sort_by(|a, b| a.identity.cmp(&b.identity));
        all
    }

    fn read(&self) -> RwLockReadGuard<'_, Indexes> {
        self.indexes.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, Indexes> {
        self.indexes.write()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{MemberId, Role};

    use super::*;

    /// Returns a session whose binding repeats the byte `binding`, and that allows one call in flight.
    fn session(label: &str, member: u128, binding: u8) -> Arc<Session> {
        let identity = Identity { role: Role::Hub, id: MemberId(member) };
        let (opened, _) = oneshot::channel();
        Arc::new(Session::new(
            label.to_owned(),
            identity,
            Binding([binding; 16]),
            Lane::new(tokio::io::sink()),
            1,
            opened,
        ))
    }

    #[test]
    fn session_accepts_no_requests_before_its_name_check_or_after_closing() {
        let session = session("1", 1, 1);
        assert!(!session.accepts_requests() && session.begin_call().is_none());
        session.set_named();
        assert!(session.accepts_requests() && session.begin_call().is_none());
        assert_eq!(session.close(DownReason::Detached), CloseOutcome::WhileOpening);
        session.set_named();
        assert!(!session.accepts_requests() && session.begin_call().is_none());
    }

    #[test]
    fn table_refuses_duplicate_bindings_and_sessions_beyond_the_limit() {
        let table = Table::default();
        // The limit is two sessions. The second has the binding of the first; the fourth exceeds the limit.
        assert!(table.insert(&session("1", 1, 1), 2));
        assert!(!table.insert(&session("2", 2, 1), 2));
        assert!(table.insert(&session("3", 3, 3), 2));
        assert!(!table.insert(&session("4", 4, 4), 2));
    }

    #[test]
    fn removing_a_replaced_session_leaves_the_newer_one() {
        let (table, old, new) = (Table::default(), session("1", 1, 1), session("2", 1, 2));
        assert!(table.insert(&old, 10) && table.insert(&new, 10));
        table.remove(&old);
        assert_eq!(table.by_identity(&new.identity).map(|s| s.label.clone()).as_deref(), Some("2"));
        assert!(table.by_label("1").is_none());
        table.remove(&new);
        assert!(table.all().is_empty() && table.by_identity(&new.identity).is_none());
    }

    #[test]
    fn close_reports_only_its_first_reason() {
        let identity = Identity { role: Role::Hub, id: MemberId(1) };
        let (opened, mut outcome) = oneshot::channel();
        let session =
            Session::new("1".to_owned(), identity, Binding([1; 16]), Lane::new(tokio::io::sink()), 1, opened);
        assert_eq!(session.close(DownReason::HandshakeTimeout), CloseOutcome::WhileOpening);
        assert_eq!(session.close(DownReason::Lost), CloseOutcome::AlreadyClosed);
        assert_eq!(outcome.try_recv(), Ok(Err(DownReason::HandshakeTimeout)));
    }
}
