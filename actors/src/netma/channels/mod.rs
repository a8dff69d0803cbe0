//! Carries the traffic of channels between agents. A *flow* is one TCP connection, or the datagrams of one UDP
//! socket. A *line* is a trunk ([`codeco_transport::Trunk`]) with its flows.
//!
//! Trunks are separate from the members' control connections, so bulk data never delays a decision. Each
//! ASSURED channel has its own trunk, and so its own congestion window.
//!
//! | file | concept |
//! |---|---|
//! | `finder`, `subscription` | the nodes that run a service |
//! | `route` | the sender's state for a channel or a Service address |
//! | `health` | the addresses whose calls fail |
//! | `sending`, `receiving` | both ends of a flow's opening |
//! | `border` | the flows that residency forbids |
//! | `tcp`, `udp` | the bytes of a flow |
//! | `diagnosis` | the kernel's word on a socket |
//! | `line`, `upkeep` | lines, and the periodic work on them |
//! | `losses`, `tally` | the counts of a channel, and of all that it refuses or drops |
//! | `inflow` | the counts of the flows that end here |
//! | `room` | the limit of flows, and the UDP flows that make room |
//! | `shares` | the division of a link |
//! | `measuring` | bandwidth |

mod border;
mod diagnosis;
mod finder;
mod health;
mod inflow;
mod known_hosts;
mod line;
mod losses;
mod measuring;
mod receiving;
mod room;
mod route;
mod sending;
mod shares;
mod subscription;
mod tally;
mod tcp;
mod udp;
mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::SharedState;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{self, ChildSpec, Policy, TaskGroup, loop_child, task_child};
use codeco_protocol::api::{EventType, ReceiverView, TrafficStatus};
use codeco_protocol::channels::{Agent, Host, ServiceKey, Serving};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::units::BitsPerSecond;
use codeco_transport::{ConnectError, Path, Trunk};
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, watch};

use crate::pdlc::scaling::Scalers;

pub use diagnosis::{Buffer, Diagnosis, diagnose, read_diagnosis};
pub(super) use finder::finder_child;
pub use health::Health;
pub use inflow::Inflow;
pub(super) use known_hosts::{KnownHosts, KnownService};
use line::{Line, Reservation};
pub use losses::Loss;
pub use receiving::Receivers;
pub use route::{Locations, Route};
pub use tally::Counts;
pub use udp::{
    Backlog, Offered, PAYLOAD_LEN_MAX, PodCheck, SenderEnd, SocketState, Witness, buffer_cost,
    enlarge_buffer, find_socket,
};

/// Maximum number of flows of one agent.
const FLOWS_MAX: u64 = 8_192;
/// Number of file descriptors that flows leave to journals and the API.
const DESCRIPTORS_KEPT: u64 = 384;
/// Maximum number of lines of one agent, in each direction.
const LINES_MAX: usize = 4_096;
/// Time for which a failed dial is not repeated.
const REDIAL_PAUSE: Duration = Duration::from_secs(1);

/// The declared capacities that channels share.
#[derive(Debug, Clone, Copy, Default)]
pub struct Capacities {
    /// Of this node's link.
    pub link: Option<BitsPerSecond>,
    /// Of its cluster's uplink.
    pub uplink: Option<BitsPerSecond>,
}

/// The state of a line that this agent dials.
#[derive(Debug, Clone)]
enum Dial {
    Pending,
    Done(Arc<Line>),
    Failed(String),
}

#[derive(Default)]
struct Lines {
    dialled: BTreeMap<(MemberId, Option<Reservation>), Dial>,
    /// All open lines, by the id of their connection.
    open: BTreeMap<usize, Arc<Line>>,
}

/// An agent's lines to other agents. Without flows it has no timer and sends nothing.
pub struct Channels {
    /// The addresses whose calls fail.
    pub health: Arc<Health>,
    member: Arc<Member>,
    receivers: Arc<dyn Receivers>,
    capacities: Capacities,
    border: border::Border,
    lines: Mutex<Lines>,
    /// Marked when a dial has ended.
    dialled: watch::Sender<()>,
    room: room::Room,
    udp: udp::Shared,
    tallies: tally::Tallies,
    inflows: inflow::Inflows,
    scalers: Arc<Scalers>,
    /// The trunks that other agents have dialled. They wait here during a restart.
    trunks: tokio::sync::Mutex<mpsc::Receiver<Trunk>>,
    /// The tasks of lines and of the flows that arrive on them.
    tasks: TaskGroup,
    /// Notified when the first line opens.
    line_opened: Notify,
    measurement: Mutex<Option<measuring::Measurement>>,
}

/// Raises the soft limit of open files, often 1,024, towards `wanted`. Returns the limit.
fn raise_descriptor_limit(wanted: u64) -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let (current, raised) = (current.unwrap_or(u64::MAX), wanted.min(maximum.unwrap_or(u64::MAX)));
    let is_raised =
        raised > current && setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum }).is_ok();
    if is_raised { raised } else { current }
}

impl Channels {
    /// Creates the lines of a member, which work while their [`Self::subtree`] runs. `cluster_region` is the region
    /// among the labels that the agent has for its cluster.
    #[must_use]
    pub fn new(
        member: Arc<Member>,
        receivers: Arc<dyn Receivers>,
        capacities: Capacities,
        cluster_region: Option<String>,
    ) -> Arc<Self> {
        // A flow between two copies on this node takes two descriptors.
        let descriptors = raise_descriptor_limit(2 * FLOWS_MAX + DESCRIPTORS_KEPT);
        let flows = (descriptors.saturating_sub(DESCRIPTORS_KEPT) / 2).min(FLOWS_MAX);
        let trunks = member.shared_state.transport.accept_trunks();
        Arc::new(Self {
            health: Health::of(&member),
            scalers: Scalers::of(&member),
            member,
            receivers,
            capacities,
            border: border::Border::new(cluster_region),
            lines: Mutex::default(),
            dialled: watch::Sender::new(()),
            room: room::Room::new(usize::try_from(flows).unwrap_or(0)),
            udp: udp::Shared::default(),
            tallies: tally::Tallies::default(),
            inflows: inflow::Inflows::default(),
            trunks: tokio::sync::Mutex::new(trunks),
            tasks: TaskGroup::default(),
            line_opened: Notify::new(),
            measurement: Mutex::default(),
        })
    }

    /// Returns the subtree `channels`: the actors `lines` and `upkeep`, and the one that takes local senders in.
    #[must_use]
    pub fn subtree(self: &Arc<Self>, entrances: ChildSpec) -> ChildSpec {
        let channels = Arc::clone(self);
        let lines = task_child("lines", Policy::default(), move || {
            let channels = Arc::clone(&channels);
            async move {
                let work = async {
                    tokio::select! {
                        () = channels.accept() => {}
                        () = channels.follow_law() => {}
                        () = channels.health.publish(channels.shared_state()) => {}
                    }
                };
                channels.tasks.own(work).await
            }
        });
        let channels = Arc::clone(self);
        let upkeep = loop_child("upkeep", move || Arc::clone(&channels).keep_up());
        supervision::subtree("channels", vec![lines, upkeep, entrances])
    }

    async fn accept(self: &Arc<Self>) {
        let mut trunks = self.trunks.lock().await;
        while let Some(trunk) = trunks.recv().await {
            // A hub runs no copies, so its trunk carries an operator's tunnel.
            if trunk.peer().is_hub() {
                self.tasks.spawn(codeco_fabric::tunnel::serve_trunk(Arc::clone(self.shared_state()), trunk));
            } else if self.lines().open.len() < 2 * LINES_MAX {
                self.tasks.spawn(Arc::clone(self).run_accepted(trunk));
            }
        }
    }

    /// Returns the number of flows that this agent can carry at once.
    #[must_use]
    pub fn flows_max(&self) -> usize {
        self.room.size
    }

    /// Takes the place of one connection.
    ///
    /// # Errors
    /// All are taken.
    pub fn permit(&self) -> Result<OwnedSemaphorePermit, String> {
        self.room.permit()
    }

    /// Records a warning about a service's channels.
    pub fn report(&self, reason: &'static str, service: &ServiceKey, message: &str) {
        let (object, message) = (service.app.to_string(), format!("service {}: {message}", service.service));
        self.member.events.record_in(
            Some(service.namespace.clone()),
            NewEvent { kind: EventType::Warning, reason, object_kind: "App", object, message },
        );
    }

    fn shared_state(&self) -> &Arc<SharedState> {
        &self.member.shared_state
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock()
    }

    /// Returns the open lines, or `None` if the upkeep must rest for want of any.
    fn lines_or_rest(&self) -> Option<Vec<Arc<Line>>> {
        let lines = self.lines();
        (!lines.open.is_empty()).then(|| lines.open.values().cloned().collect())
    }

    /// Returns the paths that may lead to a peer: its address, and the relays of this member.
    fn paths_to(&self, peer: &Identity, agent: Option<&Agent>) -> Vec<Path> {
        let address = agent.and_then(|agent| self.shared_state().direct_address(agent));
        let relays = self.shared_state().relays().into_iter().filter(|relay| *relay != peer.id);
        let direct = address.map(|to| Path::Direct { to, source: None });
        direct.into_iter().chain(relays.map(|relay| Path::Relayed { relay, to: peer.id })).collect()
    }

    /// Returns the line to `agent`, and dials it if there is none.
    fn line_to(self: &Arc<Self>, agent: &Agent, reservation: Option<Reservation>) -> Dial {
        let (key, mut lines) = ((agent.identity.id, reservation), self.lines());
        if let Some(dial) = lines.dialled.get(&key) {
            return match dial {
                // The line is about to be forgotten, and then dialled again.
                Dial::Done(line) if line.trunk.quic().close_reason().is_some() => Dial::Pending,
                other => other.clone(),
            };
        }
        if lines.dialled.len() >= LINES_MAX {
            return Dial::Failed(format!("this agent sends to {LINES_MAX} nodes already"));
        }
        lines.dialled.insert(key.clone(), Dial::Pending);
        drop(lines);
        let agent = agent.clone();
        // The line is forgotten however its task ends, so that the next flow dials again.
        let forgotten = key.clone();
        let channels = scopeguard::guard(Arc::clone(self), move |channels| {
            channels.lines().dialled.remove(&forgotten);
            channels.dialled.send_replace(());
        });
        self.tasks.spawn(async move {
            let set = |dial: Dial| {
                channels.lines().dialled.insert(key.clone(), dial);
                channels.dialled.send_replace(());
            };
            match channels.dial(&agent).await {
                Ok(trunk) => {
                    let line = Line::new(trunk, Some(agent));
                    set(Dial::Done(Arc::clone(&line)));
                    channels.run(&line, std::future::pending()).await;
                    if line.trunk.status().silent_for.is_none() {
                        set(Dial::Failed("it has refused the connection".to_owned()));
                        tokio::time::sleep(REDIAL_PAUSE).await;
                    }
                }
                Err(why) => {
                    set(Dial::Failed(why));
                    tokio::time::sleep(REDIAL_PAUSE).await;
                }
            }
        });
        Dial::Pending
    }

    async fn dial(&self, agent: &Agent) -> Result<Trunk, String> {
        let paths = self.paths_to(&agent.identity, Some(agent));
        if paths.is_empty() {
            return Err("it cannot be dialled, and no relay is connected".to_owned());
        }
        let dialled = self.shared_state().transport.dial_trunk(agent.identity.clone(), &paths).await;
        // The errors' own texts name an address that means nothing outside this process.
        dialled.map_err(|error| match error {
            ConnectError::Timeout { .. } => {
                "it does not answer, or runs a version without channels".to_owned()
            }
            ConnectError::Local { detail, .. }
            | ConnectError::NotTrusted { detail, .. }
            | ConnectError::Refused { detail, .. }
            | ConnectError::Broken { detail, .. } => detail,
        })
    }

    async fn run_accepted(self: Arc<Self>, trunk: Trunk) {
        let line = Line::new(trunk, None);
        self.run(&line, self.serve(&line)).await;
    }

    /// Keeps a line up until it closes, beside `work`.
    async fn run(self: &Arc<Self>, line: &Arc<Line>, work: impl Future<Output = ()>) {
        let id = line.trunk.quic().stable_id();
        line.trunk.probe();
        {
            let mut lines = self.lines();
            if lines.open.is_empty() {
                self.line_opened.notify_one();
            }
            lines.open.insert(id, Arc::clone(line));
        }
        // A restart drops this future, and the flows at both ends must then learn that their line is gone.
        let _close = scopeguard::guard((), |()| {
            self.lines().open.remove(&id);
            if line.trunk.quic().close_reason().is_none() {
                line.trunk.quic().close(0_u32.into(), b"");
            }
        });
        tokio::select! {
            () = line.read_datagrams() => {}
            () = work => {}
        }
    }

    fn receiver_view(&self, host: &Host, reservation: Option<Reservation>) -> ReceiverView {
        let id = host.agent.identity.id;
        let dial = self.lines().dialled.get(&(id, reservation)).cloned();
        let (status, path) = match &dial {
            _ if id == self.shared_state().own.id => (TrafficStatus::Up, None),
            Some(Dial::Done(line)) if !line.is_down() => (TrafficStatus::Up, Some(line.trunk.status())),
            Some(Dial::Done(_) | Dial::Failed(_)) => (TrafficStatus::Down, None),
            _ if host.serving == Serving::Unheard => (TrafficStatus::Down, None),
            _ => (TrafficStatus::Idle, None),
        };
        let current_or_next = match status {
            TrafficStatus::Idle => self.paths_to(&host.agent.identity, Some(&host.agent)).first().copied(),
            _ => path.and_then(|path| path.current),
        };
        let via = match current_or_next {
            Some(Path::Relayed { relay, .. }) => Some(self.shared_state().name_of(relay)),
            _ => None,
        };
        let rtt_us = path.and_then(|path| path.round_trip).map(|span| span.0);
        ReceiverView { node: host.agent.name.clone(), status, via, rtt_us }
    }
}
