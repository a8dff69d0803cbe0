//! The way in for clients outside the fleet, on nodes without Kubernetes. Each exposed port is the entrance of a
//! channel that any caller may use.
//!
//! That channel leads from the service to itself, so routing, loss counters, scaling signals and residency
//! need no special case. A port closes when its number changes or the cluster's last replica has gone.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | opens and closes the ports of this node |
//! | `table` | the lead's list of ports, and each node's copy of it |
//! | `gate` | the sockets of one port; accepts connections |
//! | `clients` | sorts the datagrams of one port by their senders |
//! | `places` | the limit of clients' connections |
//! | `endpoints` | the addresses of ports and copies, for the API |

mod clients;
mod endpoints;
mod gate;
mod places;
mod table;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use codeco_actors::netma::channels::{Loss, Route};
use codeco_actors::swm::AgentWatcher;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, ScopedTask, TaskGroup, task_child};
use codeco_protocol::api::{LossReason, TrafficStatus, TrafficView};
use codeco_protocol::channels::{FlowKind, Outlet};
use codeco_protocol::node_ports::NodePort;
use codeco_protocol::services::Unreachable;
use codeco_protocol::sources::residency::CopyBound;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Carrier, Ground};
use crate::agent::{AgentConfig, RuntimeKind};
use crate::runtime::entrances::Listeners;
use gate::Gate;
use places::Places;

/// The reason of the event about a port that stays closed.
const NOT_OPENED: &str = "PortNotOpened";
/// Pause before the second attempt to listen. The socket of the port's last holder closes a moment after its task.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Pause between further attempts.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The exposed ports of a node.
#[derive(Default)]
pub(super) struct WayIn {
    /// Unset on a node that opens none, because it has Kubernetes or no real copies.
    settings: OnceLock<Settings>,
    /// The ports of the cluster, as its lead has last listed them.
    table: watch::Sender<Vec<NodePort>>,
    /// The number of ports for which this node, as the lead, had no room in the list.
    unlisted: Mutex<usize>,
    ports: Mutex<BTreeMap<NodePort, Port>>,
    /// The tasks of the sockets, and of their flows.
    tasks: TaskGroup,
}

struct Settings {
    node: String,
    addresses: Vec<IpAddr>,
    range: Option<RangeInclusive<u16>>,
    /// True if copies listen in the node's own network.
    shares_network: bool,
    state: PathBuf,
    listeners: Arc<Listeners>,
    places: Places,
}

/// The state of one port at this node.
enum Port {
    /// This node does not try to open it, for this reason.
    Refused(String),
    /// It could not be opened so far.
    Blocked {
        route: Arc<Route>,
        why: String,
        attempt: Attempt,
    },
    Open {
        route: Arc<Route>,
        _tasks: Vec<ScopedTask>,
    },
}

/// The attempt to listen that has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    /// Its failure is not reported, because the port's last holder may still be closing it.
    First,
    Later,
}

impl Port {
    /// Returns the entry for the application's status, if the port stays closed. A port without a number has none:
    /// `apply` has warned of it, and the manifest may mean it only for Kubernetes.
    fn failure(&self, entry: &NodePort) -> Option<Unreachable> {
        let (Self::Refused(why) | Self::Blocked { why, attempt: Attempt::Later, .. }) = self else {
            return None;
        };
        Some(Unreachable {
            namespace: entry.service.namespace.to_string(),
            app: entry.service.app.to_string(),
            address: format!("{}/{}", entry.port.node_port?, entry.port.protocol),
            cause: why.clone(),
            since: 0,
        })
    }
}

impl Settings {
    /// Returns the socket that a port needs, or the reason why it gets none.
    fn admit(&self, entry: &NodePort, table: &[NodePort]) -> Result<(FlowKind, u16), String> {
        let NodePort { service, port, is_taken } = entry;
        let kind = port.kind().ok_or("only Kubernetes carries this protocol")?;
        let number = port.node_port.ok_or_else(|| {
            format!(
                "port {} has no nodePort, so outside clients cannot reach it; set one in service.ports",
                port.target
            )
        })?;
        let range = self.range.as_ref().ok_or("the agent has --node-ports none")?;
        if !range.contains(&number) {
            return Err(format!("it is outside the agent's --node-ports {}-{}", range.start(), range.end()));
        }
        if *is_taken {
            let holder = table.iter().find(|other| !other.is_taken && other.port.collides_with(port));
            // The names of another namespace are not for a confined token.
            return Err(match holder.filter(|holder| holder.service.namespace == service.namespace) {
                Some(holder) => format!("it belongs to {}", holder.service),
                None => "it belongs to an application of another namespace".to_owned(),
            });
        }
        if self.shares_network && number == port.target {
            return Err("a process needs that port itself; choose another nodePort or targetPort".to_owned());
        }
        Ok((kind, number))
    }
}

impl Carrier {
    /// Returns the actor `node-ports`, on a node that opens any. Its restart resets the connections of clients.
    pub(in crate::agent) fn way_in_child(
        self: &Arc<Self>,
        config: &AgentConfig,
        member: &Arc<Member>,
        watcher: &Arc<AgentWatcher>,
    ) -> Option<ChildSpec> {
        let Ground::Processes { listeners, .. } = &*self.ground else { return None };
        self.way_in.settings.get_or_init(|| Settings {
            node: config.name.to_string(),
            addresses: config.node_port_addresses.clone(),
            range: config.node_ports.clone(),
            shares_network: config.runtime == RuntimeKind::Process,
            state: config.state.clone(),
            listeners: Arc::clone(listeners),
            places: Places::of_node(self.channels.flows_max()),
        });
        self.way_in.table.send_replace(table::load(&config.state));
        let (carrier, member, watcher) = (Arc::clone(self), Arc::clone(member), Arc::clone(watcher));
        Some(task_child("node-ports", Policy::default(), move || {
            let (carrier, member, watcher) =
                (Arc::clone(&carrier), Arc::clone(&member), Arc::clone(&watcher));
            async move {
                let work = async {
                    tokio::select! {
                        () = carrier.keep_ports_open() => {}
                        () = carrier.way_in.follow_lead(&member, &watcher) => {}
                        () = carrier.way_in.keep_stored() => {}
                    }
                };
                carrier.way_in.tasks.own(work).await
            }
        }))
    }

    /// Makes the sockets follow the table. Never returns.
    async fn keep_ports_open(self: &Arc<Self>) {
        let Some(settings) = self.way_in.settings.get() else { return };
        self.way_in.ports.lock().clear();
        let mut changes = self.way_in.table.subscribe();
        loop {
            let table = changes.borrow_and_update().clone();
            let pause = self.open_ports(settings, &table);
            tokio::select! {
                _ = changes.changed() => {}
                () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
            }
        }
    }

    /// Returns the pause before the next attempt, if a port is blocked.
    fn open_ports(self: &Arc<Self>, settings: &Settings, table: &[NodePort]) -> Option<Duration> {
        let mut ports = self.way_in.ports.lock();
        let mut before = std::mem::take(&mut *ports);
        for entry in table {
            // A new name or target of a port must not close its socket.
            let is_same = |known: &&NodePort| {
                (&known.service, known.is_taken) == (&entry.service, entry.is_taken)
                    && (known.port.collides_with(&entry.port) || known.port == entry.port)
            };
            let known = before.keys().find(is_same).cloned().and_then(|key| before.remove(&key));
            ports.insert(entry.clone(), self.advance(settings, entry, table, known));
        }
        // A node without a range is closed on purpose.
        if settings.range.is_some() {
            let closed = ports.iter().filter_map(|(entry, port)| port.failure(entry));
            self.channels.health.set_closed_ports(closed.collect());
        }
        let pause = |port: &Port| match port {
            Port::Blocked { attempt: Attempt::First, .. } => Some(FIRST_RETRY_PAUSE),
            Port::Blocked { .. } => Some(RETRY_PAUSE),
            Port::Refused(_) | Port::Open { .. } => None,
        };
        ports.values().filter_map(pause).min()
    }

    /// Returns the next state of a port, and reports a new reason why it is closed.
    fn advance(
        self: &Arc<Self>,
        settings: &Settings,
        entry: &NodePort,
        table: &[NodePort],
        known: Option<Port>,
    ) -> Port {
        let report = |why: &str| {
            let number = entry.port.node_port.map(|number| format!(" {number}/{}", entry.port.protocol));
            let message =
                format!("node {} cannot open its port{}: {why}", settings.node, number.unwrap_or_default());
            self.channels.report(NOT_OPENED, &entry.service, &message);
        };
        let (kind, number) = match settings.admit(entry, table) {
            Ok(socket) => socket,
            Err(why) => {
                // A node without a range is closed on purpose.
                if settings.range.is_some() && !matches!(&known, Some(Port::Refused(told)) if *told == why) {
                    report(&why);
                }
                return Port::Refused(why);
            }
        };
        let (route, failed_before) = match known {
            Some(open @ Port::Open { .. }) => return open,
            Some(Port::Blocked { route, attempt, .. }) => (route, Some(attempt)),
            Some(Port::Refused(_)) | None => (Arc::new(self.route_of(entry, number)), None),
        };
        let gate = Gate {
            channels: Arc::clone(&self.channels),
            route: Arc::clone(&route),
            tasks: self.way_in.tasks.clone(),
            listeners: Arc::clone(&settings.listeners),
            places: settings.places.for_another_port(),
        };
        let why = match gate.open(kind, &settings.addresses, number) {
            Ok(tasks) => return Port::Open { route, _tasks: tasks },
            Err(why) => why,
        };
        let Some(failed_before) = failed_before else {
            return Port::Blocked { route, why, attempt: Attempt::First };
        };
        if failed_before == Attempt::First {
            report(&why);
        }
        route.note_loss(&Loss::uncounted(LossReason::NoEntrance, why.as_str()));
        Port::Blocked { route, why, attempt: Attempt::Later }
    }

    /// Clients are bound to no region, so residency keeps them from a bound service.
    fn route_of(&self, entry: &NodePort, number: u16) -> Route {
        let name = format!("node-port-{}-{number}", entry.port.protocol.to_string().to_lowercase());
        let outlet = Outlet { name, app: None, to: entry.service.service.clone(), port: number, rate: None };
        self.channels.route(entry.service.clone(), outlet, CopyBound::default())
    }

    /// Returns the traffic of the ports, each as that of a channel.
    pub(super) fn way_in_views(&self) -> Vec<TrafficView> {
        let view = |port: &Port| match port {
            Port::Refused(_) => None,
            Port::Open { route, .. } => Some(self.channels.view(route)),
            Port::Blocked { route, why, .. } => Some(TrafficView {
                status: TrafficStatus::Down,
                problem: Some(why.clone()),
                ..self.channels.view(route)
            }),
        };
        self.way_in.ports.lock().values().filter_map(view).collect()
    }
}
