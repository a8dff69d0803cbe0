//! The guard's connections to agents. The guard obeys the newest connection that has sent a hello.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::workload::Workload;
use uuid::Uuid;

use super::{Engine, Server};
use crate::guard::codec::{FRAME_LEN_MAX, encode};
use crate::guard::connection::{Connection, ConnectionError};
use crate::guard::messages::{
    Answer, FromGuard, HELLO_KNOWS_KILLED, HELLO_KNOWS_UNREADY, Request, RequestBody, VERSION,
};
use crate::guard::socket::peer_is_trusted;
use crate::guard::sources::{Source, Sources};
use crate::replica::supervisor::Supervisor;
use crate::replica::{RuntimeEvent, RuntimeEventKind, StartError, Unavailable};

/// Maximum encoded size of a workload, so that its description fits in one message.
const WORKLOAD_LEN_MAX: usize = FRAME_LEN_MAX / 2;
/// Approximate size of one page of a listing, in bytes. A page may exceed it by one replica.
const PAGE_LEN: usize = FRAME_LEN_MAX;
/// Maximum number of `Killed` events that wait for an agent. The oldest give way.
const UNTOLD_KILLS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Agents {
    // Random id of this guard process.
    instance: u128,
    /// The connection of the current agent.
    agent: Option<Connection>,
    /// The id of the current agent's hello, which tells the events that it understands.
    hello: u64,
    /// True once the current agent has had a whole listing. It ignores earlier events.
    has_listed: bool,
    /// `Killed` events that no agent has had. Unlike other events, they cannot be told from a listing.
    untold_kills: VecDeque<RuntimeEvent>,
    /// A connection that has not sent a hello yet. A newer one replaces it.
    newcomer: Option<Connection>,
    /// The current agent's pending stop requests. Maps each waiter, the number by which the supervisor knows
    /// the request, to the request id.
    waiters: BTreeMap<u64, u64>,
    waiter_count: u64,
    /// Id of the shutdown request, to be answered just before exiting.
    shutdown: Option<u64>,
}

impl Agents {
    pub(super) fn new() -> Self {
        Self {
            instance: Uuid::new_v4().as_u128(),
            agent: None,
            hello: 0,
            has_listed: false,
            untold_kills: VecDeque::new(),
            newcomer: None,
            waiters: BTreeMap::new(),
            waiter_count: 0,
            shutdown: None,
        }
    }

    pub(super) fn are_present(&self) -> bool {
        self.agent.is_some() || self.newcomer.is_some()
    }

    pub(super) fn add_to<'a>(&'a self, sources: &mut Sources<'a>) {
        for (name, connection) in [(Source::Agent, &self.agent), (Source::Newcomer, &self.newcomer)] {
            if let Some(connection) = connection {
                sources.add(name, connection.as_fd(), connection.wants_write());
            }
        }
    }

    pub(super) fn accept(&mut self, stream: UnixStream) {
        if !peer_is_trusted(&stream) {
            guard_log!("a connection of another user was refused");
            return;
        }
        match Connection::new(stream) {
            Ok(connection) => self.newcomer = Some(connection),
            Err(error) => guard_log!("a connection cannot be used: {error}"),
        }
    }

    pub(super) fn on_newcomer_ready(&mut self) {
        let Some(mut newcomer) = self.newcomer.take() else { return };
        match newcomer.fill().and_then(|()| newcomer.next::<Request>()) {
            Ok(None) => self.newcomer = Some(newcomer),
            Ok(Some(Request { id, body: RequestBody::Hello { version: VERSION } })) => {
                let pid = std::process::id();
                let body = Answer::Welcome { version: VERSION, instance: self.instance, pid };
                if newcomer.send(&FromGuard::Answer { id, body }).is_ok() {
                    self.take_over(newcomer);
                    self.hello = id;
                }
            }
            Ok(Some(Request { id, .. })) => {
                let body = Answer::Refused(format!("expected hello of version {VERSION}"));
                let _ = newcomer.send(&FromGuard::Answer { id, body });
                guard_log!("a connection that did not say hello of version {VERSION} was refused");
            }
            Err(error) => guard_log!("a connection ended before its hello: {error}"),
        }
    }

    fn take_over(&mut self, newcomer: Connection) {
        self.waiters.clear();
        self.has_listed = false;
        if let Some(mut former) = self.agent.replace(newcomer) {
            // Best effort: the former agent also sees the connection close.
            let _ = former.send(&FromGuard::TakenOver);
        }
    }

    /// Returns the agent's next request, or `None` if none is complete yet.
    fn next_request(&mut self) -> Option<Request> {
        let agent = self.agent.as_mut()?;
        match agent.next() {
            Ok(request) => request,
            Err(error) => {
                self.drop_agent(&error);
                None
            }
        }
    }

    fn drop_agent(&mut self, why: &ConnectionError) {
        if !matches!(why, ConnectionError::Closed) {
            guard_log!("the agent's connection has ended: {why}");
        }
        self.agent = None;
        self.waiters.clear();
    }

    pub(super) fn send(&mut self, message: &FromGuard) {
        if let Some(agent) = &mut self.agent
            && let Err(error) = agent.send(message)
        {
            self.drop_agent(&error);
        }
    }

    pub(super) fn send_event(&mut self, mut event: RuntimeEvent) {
        if matches!(event.kind, RuntimeEventKind::Killed { .. }) {
            if self.untold_kills.len() == UNTOLD_KILLS_MAX {
                self.untold_kills.pop_front();
            }
            self.untold_kills.push_back(event);
            return self.tell_kills();
        }
        if self.hello < HELLO_KNOWS_UNREADY && matches!(event.kind, RuntimeEventKind::Unready { .. }) {
            // An older agent interprets `Started` as not ready.
            event.kind = RuntimeEventKind::Started { container: String::new(), pid: None };
        }
        self.send(&FromGuard::Event(event));
    }

    fn tell_kills(&mut self) {
        while self.agent.is_some()
            && self.has_listed
            && self.hello >= HELLO_KNOWS_KILLED
            && let Some(event) = self.untold_kills.pop_front()
        {
            self.send(&FromGuard::Event(event));
        }
    }

    fn answer(&mut self, id: u64, body: Answer) {
        self.send(&FromGuard::Answer { id, body });
    }

    /// Registers a pending request and returns the number by which the supervisor refers to it.
    fn register_waiter(&mut self, id: u64) -> u64 {
        self.waiter_count += 1;
        self.waiters.insert(self.waiter_count, id);
        self.waiter_count
    }

    pub(super) fn answer_waiter(&mut self, waiter: u64, body: Answer) {
        if let Some(id) = self.waiters.remove(&waiter) {
            self.answer(id, body);
        }
    }

    /// Answers a pending shutdown request, and returns `true` if there was one. Call only when nothing is
    /// running.
    pub(super) fn finish_shutdown(&mut self) -> bool {
        let Some(id) = self.shutdown else { return false };
        self.answer(id, Answer::ShuttingDown(true));
        true
    }
}

impl<E: Engine> Server<E> {
    pub(super) fn on_agent_ready(&mut self) {
        let Some(agent) = &mut self.agents.agent else { return };
        if let Err(error) = agent.flush().and_then(|()| agent.fill()) {
            self.agents.drop_agent(&error);
            return;
        }
        while let Some(request) = self.agents.next_request() {
            self.handle_request(request);
        }
    }

    fn handle_request(&mut self, Request { id, body }: Request) {
        match body {
            RequestBody::Hello { .. } => {
                self.agents.answer(id, Answer::Refused("hello was already received".into()));
            }
            RequestBody::Start(workload) => self.start(id, *workload),
            RequestBody::Stop { replica, token } => {
                let waiter = self.agents.register_waiter(id);
                let mut result = Ok(());
                self.feed(|supervisor, now, out| {
                    result = supervisor.handle_stop(now, &replica, token, waiter, out);
                });
                if result.is_err() {
                    self.agents.answer_waiter(waiter, Answer::Stopped(result));
                }
            }
            RequestBody::List { after } => self.list(id, after),
            RequestBody::ExtendLease { until } => {
                if !self.has_ended_lease() {
                    self.feed(|supervisor, now, _| supervisor.handle_lease(now, until));
                }
                self.engine.extend_lease(self.supervisor.lease_until());
                self.agents.answer(id, Answer::LeaseUntil(self.supervisor.lease_until()));
            }
            RequestBody::Shutdown { stop_all } => {
                if stop_all || !self.supervisor.is_active() {
                    self.agents.shutdown = Some(id);
                    self.feed(Supervisor::handle_stop_all);
                } else {
                    self.agents.answer(id, Answer::ShuttingDown(false));
                }
            }
        }
    }

    fn start(&mut self, id: u64, workload: Workload) {
        let replica = workload.replica.clone();
        let refused = |reason| Err(StartError::InvalidSpec { replica, reason });
        let len = encode(&workload).map_or(usize::MAX, |frame| frame.len());
        let mut result: Result<(), StartError> = if self.agents.shutdown.is_some() {
            // A temporary error: shutdown lasts only until the last grace period ends, and the replica is not
            // at fault.
            Err(Unavailable::new("it is shutting down").into())
        } else if len > WORKLOAD_LEN_MAX {
            refused(format!("its specification has {len} bytes, the limit is {WORKLOAD_LEN_MAX}"))
        } else {
            Ok(())
        };
        if result.is_ok() {
            // The actions of the start are held back until the answer is sent, so that the agent sees the
            // answer before the start's events.
            let mut actions = Vec::new();
            self.feed(|supervisor, now, _| result = supervisor.handle_start(now, workload, &mut actions));
            self.agents.answer(id, Answer::Started(result));
            self.feed(|_, _, out| *out = actions);
        } else {
            self.agents.answer(id, Answer::Started(result));
        }
    }

    fn list(&mut self, id: u64, after: Option<ReplicaId>) {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let (mut len, mut more) = (0, false);
        let mut page: Vec<crate::replica::RunningReplica> = Vec::new();
        for replica in self.supervisor.list_from(from) {
            // The next page begins after a replica, so its copies must stay together.
            if len > PAGE_LEN
                && page.last().is_some_and(|last| last.workload.replica != replica.workload.replica)
            {
                more = true;
                break;
            }
            len += encode(&replica).map_or(0, |frame| frame.len());
            page.push(replica);
        }
        for replica in page {
            self.agents.send(&FromGuard::Listed { id, replica: Box::new(replica) });
        }
        self.agents.answer(id, Answer::ListEnd { more });
        if !more {
            self.agents.has_listed = true;
            self.agents.tell_kills();
        }
    }
}
