//! The way to the fleet of a process that lives long.
//!
//! A [`Client`] is made for one command on one thread. So each request borrows one, and all share what they have
//! found out: the agents, and the member that answers. Requests drive all upkeep, so an unused console is idle.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use codeco_api::EndpointView;
use codeco_protocol::text;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{busy, failed, turn};
use crate::client::{ChosenAgent, Client, LearnedMembers};
use crate::contexts::{Context, Contexts};
use crate::failure::{ExitClass, Failure};

/// Maximum numbers of calls, streams and idle clients. Their sum stays below the 64 connections that a member
/// admits from one address.
pub(super) const CALLS_MAX: usize = 26;
pub(super) const STREAMS_MAX: usize = 28;
const IDLE_CLIENTS_MAX: usize = 6;
/// The share of one token, so that one person's calls to a dead site leave room for others.
const CALLS_PER_TOKEN_MAX: usize = 18;
const STREAMS_PER_TOKEN_MAX: usize = 14;
/// Time for which a client is used again. Members close a connection that has been idle for 15 s.
const CLIENT_AGE_MAX: Duration = Duration::from_secs(10);
/// Interval between requests for the hub's list of agents.
const LEARN_INTERVAL: Duration = Duration::from_secs(60);
/// The same while the hub is away, when an answer also shows its return.
const RETURN_INTERVAL: Duration = Duration::from_secs(2);
/// The same while a call has waited long, which may be for a dead site or for a dead hub.
const DOUBT_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum size of the file of authorities, in bytes.
const CA_BYTES_MAX: usize = 256 << 10;
/// The index of the hub among the endpoints of a client.
pub(super) const HUB: usize = 0;

/// The origin of the hub's address and of the fleet's authority.
#[derive(Debug)]
pub(super) enum Source {
    Fixed(Context),
    Saved { contexts: PathBuf, name: String, agent: Option<ChosenAgent> },
    Address { server: String, ca: PathBuf },
}

impl Source {
    fn read(&self) -> Result<Context, Failure> {
        match self {
            Self::Fixed(context) => Ok(context.clone()),
            Self::Saved { contexts, name, .. } => {
                Contexts::load(contexts)?.pick(Some(name), contexts).cloned()
            }
            Self::Address { server, ca } => Ok(Context {
                name: "console".to_owned(),
                server: server.clone(),
                ca: text::read_file(ca, CA_BYTES_MAX)
                    .map_err(|error| failed(format!("cannot read {}: {error}", ca.display())))?,
                token: String::new(),
                members: Vec::new(),
            }),
        }
    }

    /// Returns the agent that is asked in place of the hub.
    fn agent(&self) -> Option<&ChosenAgent> {
        match self {
            Self::Saved { agent, .. } => agent.as_ref(),
            Self::Fixed(_) | Self::Address { .. } => None,
        }
    }

    /// Returns the list of agents that commands keep for the same context.
    fn learned(&self, context: &Context) -> Option<LearnedMembers> {
        match self {
            Self::Saved { contexts, .. } => Some(LearnedMembers::load(contexts, context)),
            Self::Fixed(_) | Self::Address { .. } => None,
        }
    }
}

/// The fleet, as all sessions reach it.
pub(super) struct Upstream {
    source: Source,
    state: Mutex<State>,
    calls: Arc<Semaphore>,
    streams: Arc<Semaphore>,
    /// The one permit to ask the hub for its agents.
    upkeep: Arc<Semaphore>,
}

struct State {
    members: Arc<Members>,
    /// The index of the endpoint that has answered last.
    endpoint: usize,
    hub_asked_at: Option<Instant>,
    idle: Vec<Lease>,
}

/// All that a client is made from, apart from a person's token.
#[derive(PartialEq)]
struct Members {
    context: Context,
    agents: Vec<EndpointView>,
}

/// A client, and the data that tell whether it may be used again.
struct Lease {
    client: Client,
    gateway: Weak<Gateway>,
    members: Arc<Members>,
    made_at: Instant,
}

impl Upstream {
    pub(super) fn new(source: Source) -> Result<Arc<Self>, Failure> {
        let context = source.read()?;
        // The client is built only to check the context.
        Client::new(&context)?;
        let agents = source.learned(&context).map_or_default(|learned| learned.endpoints().to_vec());
        let members = Arc::new(Members { context, agents });
        Ok(Arc::new(Self {
            source,
            state: Mutex::new(State { members, endpoint: HUB, hub_asked_at: None, idle: Vec::new() }),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            upkeep: Arc::new(Semaphore::new(1)),
        }))
    }

    pub(super) fn context_name(&self) -> String {
        self.state.lock().members.context.name.clone()
    }

    /// Returns the index of the endpoint that is asked first.
    pub(super) fn endpoint(&self) -> usize {
        self.state.lock().endpoint
    }

    /// Returns a client that asks the hub alone, because no agent may see an ID token.
    pub(super) fn hub_client(&self, token: String, call_max: Duration) -> Result<Client, Failure> {
        let context = Context { token, members: Vec::new(), ..self.members().context.clone() };
        Client::with_call_max(&context, call_max)
    }

    /// Passes over the endpoint of `client`, which has fallen silent. Idle connections to it would each wait for
    /// the whole timeout of a call.
    pub(super) fn note_silence(&self, client: &Client) {
        let silent = client.endpoint();
        client.prefer(silent + 1);
        self.state.lock().idle.clear();
        self.note_move(silent, client);
    }

    /// Follows a client that has moved on from the endpoint `from`, unless a later finding has come first.
    fn note_move(&self, from: usize, client: &Client) {
        let mut state = self.state.lock();
        if state.endpoint == from && client.endpoint() != from {
            state.endpoint = client.endpoint();
            tracing::info!(server = client.server(), "the console turns to another member");
        }
    }

    /// Returns the members, with the context as it is now. One that cannot be read stays as it was.
    fn members(&self) -> Arc<Members> {
        let context = self.source.read();
        let mut state = self.state.lock();
        if let Some(context) = context.ok().filter(|context| *context != state.members.context) {
            // The agents of another fleet are of no use, and neither is the choice among them.
            let is_same_fleet = context.ca == state.members.context.ca;
            let agents = if is_same_fleet { state.members.agents.clone() } else { Vec::new() };
            state.members = Arc::new(Members { context, agents });
            state.endpoint = HUB;
            state.hub_asked_at = None;
        }
        Arc::clone(&state.members)
    }

    /// Notes that the hub has answered. A restarted one knows no agents at first, so an empty list changes nothing.
    pub(super) fn note_hub(&self, agents: Vec<EndpointView>) {
        let mut state = self.state.lock();
        if !agents.is_empty() && agents != state.members.agents {
            state.members = Arc::new(Members { context: state.members.context.clone(), agents });
        }
        if std::mem::replace(&mut state.endpoint, HUB) != HUB {
            tracing::info!("the console returns to the hub");
        }
    }
}

/// The token with which requests are passed on.
pub(super) enum Credential {
    /// That of the context, as it is at the time of the request.
    Context,
    Token(String),
}

/// The fleet, as the sessions of one token reach it.
pub(crate) struct Gateway {
    upstream: Arc<Upstream>,
    credential: Credential,
    calls: Arc<Semaphore>,
    streams: Arc<Semaphore>,
}

/// The room for one stream.
pub(super) struct StreamPermits {
    /// The token's share, which is free as soon as the browser leaves.
    pub(super) share: OwnedSemaphorePermit,
    /// The thread, which notices that only at the member's next message.
    pub(super) thread: OwnedSemaphorePermit,
}

impl Gateway {
    pub(super) fn new(upstream: &Arc<Upstream>, credential: Credential) -> Arc<Self> {
        Arc::new(Self {
            upstream: Arc::clone(upstream),
            credential,
            calls: Arc::new(Semaphore::new(CALLS_PER_TOKEN_MAX)),
            streams: Arc::new(Semaphore::new(STREAMS_PER_TOKEN_MAX)),
        })
    }

    /// Returns a new client that begins with the member that has answered last.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        let client = self.client_of(&self.upstream.members())?;
        client.prefer(self.upstream.endpoint());
        Ok(client)
    }

    fn client_of(&self, members: &Members) -> Result<Client, Failure> {
        let mut context = members.context.clone();
        if let Credential::Token(token) = &self.credential {
            context.token.clone_from(token);
        }
        match self.upstream.source.agent() {
            Some(agent) => Client::at_known_agent(&context, &members.agents, agent),
            None => Client::with_agents(&context, &members.agents),
        }
    }

    /// Returns the context that a command must name to reach the same fleet, if that is not the current one.
    pub(super) fn context_to_name(&self) -> Option<String> {
        let (Credential::Context, Source::Saved { contexts, name, .. }) =
            (&self.credential, &self.upstream.source)
        else {
            return None;
        };
        let current = Contexts::load(contexts).ok().and_then(|contexts| contexts.current);
        (current.as_ref() != Some(name)).then(|| name.clone())
    }

    /// Waits for the room for one call.
    pub(super) async fn call_permits(&self) -> Result<[OwnedSemaphorePermit; 2], Failure> {
        Ok([turn(&self.calls).await?, turn(&self.upstream.calls).await?])
    }

    pub(super) async fn stream_permits(&self) -> Result<StreamPermits, Failure> {
        let share = Arc::clone(&self.streams).try_acquire_owned();
        let share =
            share.map_err(|_| busy(format!("you have {STREAMS_PER_TOKEN_MAX} live pages already")))?;
        Ok(StreamPermits { share, thread: turn(&self.upstream.streams).await? })
    }

    /// Opens a stream with a client of its own. Blocks.
    pub(super) fn open_stream(
        &self,
        path: &str,
        silence_max: Duration,
    ) -> Result<(Client, crate::client::Stream), Failure> {
        let client = self.client()?;
        let first = client.endpoint();
        let stream = client.open_stream(path, silence_max);
        self.upstream.note_move(first, &client);
        Ok((client, stream?))
    }

    /// Lends a client to `work`. Blocks.
    pub(super) fn with_client<T>(
        self: &Arc<Self>,
        work: impl FnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let lease = self.lease()?;
        let first = lease.client.endpoint();
        let result = work(&lease.client);
        self.give_back(lease, first, result.as_ref().err());
        result
    }

    fn lease(self: &Arc<Self>) -> Result<Lease, Failure> {
        let members = self.upstream.members();
        let gateway = Arc::downgrade(self);
        let mut state = self.upstream.state.lock();
        state
            .idle
            .retain(|idle| idle.made_at.elapsed() < CLIENT_AGE_MAX && Arc::ptr_eq(&idle.members, &members));
        let own = state.idle.iter().position(|idle| idle.gateway.ptr_eq(&gateway));
        let idle = own.map(|index| state.idle.swap_remove(index));
        let endpoint = state.endpoint;
        drop(state);
        let lease = match idle {
            Some(idle) => idle,
            None => Lease { client: self.client_of(&members)?, gateway, members, made_at: Instant::now() },
        };
        lease.client.prefer(endpoint);
        Ok(lease)
    }

    fn give_back(&self, lease: Lease, first: usize, failure: Option<&Failure>) {
        self.upstream.note_move(first, &lease.client);
        if failure.is_some_and(|failure| failure.class == ExitClass::Timeout && failure.status.is_none()) {
            return self.upstream.note_silence(&lease.client);
        }
        let mut state = self.upstream.state.lock();
        if state.idle.len() < IDLE_CLIENTS_MAX {
            state.idle.push(lease);
        }
    }

    /// Asks the hub for its agents in the background, if that is due. Call it within the runtime.
    pub(super) fn tend(self: &Arc<Self>) {
        self.ask_hub_every(LEARN_INTERVAL);
    }

    /// Like `tend`, but soon. A frozen hub keeps its connections open, so only a new one shows its silence.
    pub(super) fn doubt_hub(self: &Arc<Self>) {
        self.ask_hub_every(DOUBT_INTERVAL);
    }

    fn ask_hub_every(self: &Arc<Self>, interval: Duration) {
        if self.upstream.source.agent().is_some() {
            return;
        }
        let mut state = self.upstream.state.lock();
        let interval = if state.endpoint == HUB { interval } else { RETURN_INTERVAL };
        if state.hub_asked_at.is_some_and(|at| at.elapsed() < interval) {
            return;
        }
        let Ok(permit) = Arc::clone(&self.upstream.upkeep).try_acquire_owned() else { return };
        state.hub_asked_at = Some(Instant::now());
        let gateway = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            gateway.ask_hub();
            drop(permit);
        });
    }

    fn ask_hub(&self) {
        let members = self.upstream.members();
        let Ok(client) = self.client_of(&members) else { return };
        match client.agents_of_hub() {
            Ok(agents) => {
                // The file's entry says that the hub has seen the context's own token.
                if matches!(self.credential, Credential::Context)
                    && let Some(learned) = self.upstream.source.learned(&members.context)
                    && !agents.is_empty()
                    && (learned.is_stale() || learned.endpoints() != agents)
                {
                    learned.store(agents.clone());
                }
                self.upstream.note_hub(agents);
            }
            Err(refusal) if refusal.status.is_some() => self.upstream.note_hub(Vec::new()),
            Err(_) if self.upstream.endpoint() == HUB => self.upstream.note_silence(&client),
            Err(_) => {}
        }
    }
}
