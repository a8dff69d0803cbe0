//! The differences between runtimes: where an entrance lies, who has come to it, and where a copy listens.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::netma::channels::{PodCheck, SocketState, diagnose, find_socket};
use codeco_protocol::api::LossReason;
use codeco_protocol::channels::{FlowKind, FlowRequest, Outlet};
use codeco_protocol::ids::{AppUid, Identity, Namespace, ReplicaId, ServiceName};
use codeco_protocol::services::Service;
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use super::copies::{LocalCopy, Target};
use super::directory::process_address;
use super::{Listening, Sender};
use crate::agent::options::ClosedSenders;
use crate::agent::workloads::Workloads;
use crate::runtime::containers::network::{Network, entrance_of, is_in_host_network};
use crate::runtime::entrances::{EntranceSockets, Listeners};
use crate::runtime::process::call_log::{CallLog, Caller, CopyId};
use crate::runtime::process::callers::{Callers, Suspect};
use crate::runtime::{KubernetesRuntime, ProcessRuntime};

/// The port of a process's first channel. A receiver's own port would collide with a receiver on this machine.
const FIRST_PORT: u16 = 7_410;
/// Pauses in milliseconds between looks for a caller. The runtime reports a new process a moment after its start.
const PROCESS_PAUSES: [u64; 3] = [0, 20, 200];
/// The same for pods, whose address the kubelet reports seconds later.
const POD_PAUSES: [u64; 8] = [0, 100, 200, 400, 800, 1_500, 2_000, 3_000];

/// The name of an entrance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Door {
    /// For processes: an address on loopback.
    Address(SocketAddr),
    /// For processes too: another address on loopback, with the receiver's own port. It is redirected to a free one.
    OwnPort(SocketAddrV4),
    /// For a container: the same, in the network of its copy.
    Inside(CopyId, SocketAddrV4),
    /// For pods: a port of a Kubernetes Service.
    Service(Namespace, ServiceName, u16),
}

impl Door {
    /// Returns the address that callers dial, if a redirect leads them to another.
    pub(super) fn dialled(&self) -> Option<SocketAddr> {
        match self {
            Self::OwnPort(address) | Self::Inside(_, address) => Some((*address).into()),
            Self::Address(_) | Self::Service(..) => None,
        }
    }

    /// Returns `true` if the callers' sockets are in the agent's network, where the kernel shows them.
    pub(super) fn is_in_node_network(&self) -> bool {
        matches!(self, Self::Address(_) | Self::OwnPort(_))
    }
}

/// The network from which a copy calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Attachment {
    /// That of the node, for a process or a container with `hostNetwork`.
    NodeNetwork,
    /// The namespace of a container.
    OwnNetwork,
    Pod,
}

/// The runtime, as channels need it.
pub(in crate::agent) enum Ground {
    /// Copies have no sockets.
    Simulated,
    /// Processes, and containers. One with `hostNetwork` is treated as a process.
    Processes {
        /// The networks of containers.
        network: Option<Arc<Network>>,
        workloads: Arc<Workloads>,
        listeners: Arc<Listeners>,
        calls: Arc<CallLog>,
        callers: Callers,
        listening: Listening,
        closed_senders: ClosedSenders,
    },
    Pods {
        runtime: Arc<KubernetesRuntime>,
        own_address: Option<IpAddr>,
    },
}

/// Returns the address at which the processes of `app` reach a receiver. It outlasts the agent, and differs
/// among agents that share a machine. Linux takes all of 127.0.0.0/8 for its own.
pub(in crate::agent) fn loopback_address(own: &Identity, app: AppUid, receiver: &str) -> Ipv4Addr {
    let name = [&own.id.0.to_be_bytes()[..], &app.0.to_be_bytes(), receiver.as_bytes()].concat();
    let [_, a, b, c] = crc32fast::hash(&name).to_be_bytes();
    // The lower half has the addresses that people choose, such as 127.0.0.53.
    Ipv4Addr::new(127, a | 128, b, c.clamp(1, 254))
}

fn process_entrance(own: &Identity, app: AppUid, index: usize, outlet: &Outlet) -> SocketAddr {
    let port = FIRST_PORT.saturating_add(u16::try_from(index).unwrap_or(u16::MAX));
    SocketAddr::from((loopback_address(own, app, outlet.to.as_str()), port))
}

/// Returns the address for the name of a receiver that the processes of `app` cannot reach straight.
pub(in crate::agent) fn own_port_address(own: &Identity, app: AppUid, receiver: &str) -> Ipv4Addr {
    // No service's name has a dot.
    loopback_address(own, app, &format!("{receiver}."))
}

fn own_port_entrance(own: &Identity, app: AppUid, outlet: &Outlet) -> SocketAddrV4 {
    SocketAddrV4::new(own_port_address(own, app, outlet.to.as_str()), outlet.port)
}

impl super::Carrier {
    /// Tells a copy where its channels begin.
    pub(in crate::agent) fn add_variables(&self, workload: &mut Workload) {
        let app = workload.replica.app;
        match &*self.ground {
            Ground::Simulated => {}
            Ground::Processes { network, .. } if network.is_none() || is_in_host_network(&workload.spec) => {
                workload.spec.add_channel_variables(|index, outlet| {
                    let address = process_entrance(&self.own, app, index, outlet);
                    (address.ip().to_string(), address.port())
                });
                // A guard mounts the hosts file only for a process that has peers.
                if workload.spec.settings.peers.is_empty() && workload.spec.catalog().is_open {
                    workload.spec.settings_mut().peers.push(workload.replica.service.to_string());
                }
            }
            Ground::Processes { .. } | Ground::Pods { .. } => {
                workload.spec.add_channel_variables(|_, outlet| (outlet.to.to_string(), outlet.port));
            }
        }
    }
}

impl Ground {
    pub(in crate::agent) fn of_processes(
        runtime: &Arc<ProcessRuntime>,
        workloads: &Arc<Workloads>,
        closed_senders: ClosedSenders,
    ) -> Self {
        let calls = runtime.calls();
        let own = workloads.member.shared_state.own.clone();
        let network = runtime.containers().map(|containers| Arc::clone(&containers.network));
        if let Some(network) = &network {
            network.offer_check(&workloads.member);
        }
        let has_networks = network.is_some();
        calls.watch(Box::new(move |workload| {
            if has_networks && !is_in_host_network(&workload.spec) {
                return Vec::new();
            }
            let app = workload.replica.app;
            let mut entrances = Vec::new();
            for (index, outlet) in workload.spec.channel_ends().outlets.iter().enumerate() {
                entrances.push(process_entrance(&own, app, index, outlet));
                entrances.push(own_port_entrance(&own, app, outlet).into());
            }
            // A closed TCP socket still names its cgroup, so one entry that makes the cgroup known serves all TCP
            // ports. One for each would grow with the product of workloads and Services.
            let catalog = workload.spec.catalog();
            let addresses = catalog.visible_to(&workload.replica.service).flat_map(Service::addresses);
            for (position, address) in addresses.enumerate() {
                if position == 0 || address.kind == FlowKind::Udp {
                    entrances.push(process_address(&own, app, &address).into());
                }
            }
            entrances
        }));
        Self::Processes {
            network,
            workloads: Arc::clone(workloads),
            listeners: Arc::clone(&runtime.listeners),
            calls,
            callers: Callers::default(),
            listening: Listening::new(Arc::clone(runtime)),
            closed_senders,
        }
    }

    pub(super) fn network(&self) -> Option<&Arc<Network>> {
        match self {
            Self::Processes { network, .. } => network.as_ref(),
            Self::Simulated | Self::Pods { .. } => None,
        }
    }

    /// Returns `None` if copies have no sockets.
    pub(super) fn attachment(&self, copy: &LocalCopy) -> Option<Attachment> {
        match self {
            Self::Simulated => None,
            Self::Processes { network: Some(_), .. } if !copy.is_in_host_network => {
                Some(Attachment::OwnNetwork)
            }
            Self::Processes { .. } => Some(Attachment::NodeNetwork),
            Self::Pods { .. } => Some(Attachment::Pod),
        }
    }

    /// Returns the doors at which a copy enters one of its channels, which has the position `index`.
    pub(super) fn doors(
        &self,
        own: &Identity,
        replica: &ReplicaId,
        copy: &LocalCopy,
        index: usize,
        outlet: &Outlet,
    ) -> Vec<Door> {
        match self.attachment(copy) {
            None => Vec::new(),
            Some(Attachment::OwnNetwork) => {
                vec![Door::Inside((replica.clone(), copy.token), entrance_of(&copy.ends.outlets, outlet))]
            }
            Some(Attachment::NodeNetwork) => vec![
                Door::Address(process_entrance(own, replica.app, index, outlet)),
                Door::OwnPort(own_port_entrance(own, replica.app, outlet)),
            ],
            Some(Attachment::Pod) => {
                vec![Door::Service(copy.service.namespace.clone(), outlet.to.clone(), outlet.port)]
            }
        }
    }

    /// Opens the sockets of a door. Those of a container are opened with its network, so that they precede its start.
    pub(super) fn open(&self, door: &Door) -> Result<EntranceSockets, String> {
        let address = match door {
            Door::Address(address) => *address,
            Door::OwnPort(dialled) => SocketAddr::from((*dialled.ip(), 0)),
            Door::Inside(copy, dialled) => {
                let opened = self.network().and_then(|network| network.entrance(copy, *dialled));
                return opened.unwrap_or_else(|| Err("the copy has no network".to_owned()));
            }
            Door::Service(..) => {
                let ip = match self {
                    Self::Pods { runtime, own_address } => own_address.or(runtime.node_address()),
                    Self::Simulated | Self::Processes { .. } => None,
                };
                SocketAddr::new(ip.ok_or("neither the agent's pod nor its node has an address")?, 0)
            }
        };
        let sockets = match (self, door) {
            (Self::Processes { listeners, .. }, Door::Address(_)) => {
                EntranceSockets::lasting(listeners, address.to_string(), address)
            }
            // The way to the others ends with the agent.
            _ => EntranceSockets::bind(address),
        };
        sockets.map_err(|error| format!("cannot listen on {address}: {error}"))
    }

    /// Returns `false` for the sockets in a network that has ended. The same copy may have got a new one.
    pub(super) fn still_has(&self, door: &Door, sockets: &EntranceSockets) -> bool {
        !matches!(door, Door::Inside(..))
            || self.open(door).is_ok_and(|now| Arc::ptr_eq(&now.tcp, &sockets.tcp))
    }

    /// Returns the kernel's word on the UDP socket of a door.
    pub(super) fn find_entrance(&self, door: &Door, bound: SocketAddr) -> Option<SocketState> {
        match door {
            Door::Inside(copy, _) => self.network()?.inside(copy, || Ok(find_socket(bound, bound))).ok()?,
            _ => find_socket(bound, bound),
        }
    }

    /// Returns `true` for an address that a copy has to itself.
    pub(super) fn is_of_one_copy(&self, ip: IpAddr) -> bool {
        matches!(self, Self::Pods { .. }) || self.network().is_some_and(|network| network.has_address(ip))
    }

    /// Returns those of the `addresses` at which the flow ends at one of the copies with the labels `meant`.
    pub(super) async fn keep_own(
        &self,
        request: &FlowRequest,
        addresses: Vec<SocketAddr>,
        meant: &BTreeSet<String>,
    ) -> Result<Vec<SocketAddr>, String> {
        // Only the node's addresses are shared with other programs.
        let Self::Processes { listening, .. } = self else { return Ok(addresses) };
        let (mut own, shared): (Vec<SocketAddr>, Vec<SocketAddr>) =
            addresses.into_iter().partition(|address| self.is_of_one_copy(address.ip()));
        if own.is_empty() {
            return listening.keep_own(request, shared, meant).await;
        }
        if !shared.is_empty() {
            own.extend(listening.keep_own(request, shared, meant).await.unwrap_or_default());
        }
        Ok(own)
    }

    /// Returns the addresses at which these copies may listen, in their order.
    pub(super) fn addresses_of(&self, copies: &[Target]) -> Vec<IpAddr> {
        match self {
            Self::Simulated => Vec::new(),
            Self::Processes { workloads, network, .. } => {
                let own =
                    copies.iter().filter_map(|copy| network.as_ref()?.address(&copy.replica, copy.token));
                // Agents that share a machine have addresses of their own, so that one goes first.
                let node = workloads.member.shared_state.address().map(|address| address.ip());
                let shared = node.into_iter().chain([Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
                let needs_shared = network.is_none() || copies.iter().any(|copy| copy.is_in_host_network);
                let all = own.chain(shared.filter(|_| needs_shared));
                let mut seen = BTreeSet::new();
                all.filter(|ip| !ip.is_unspecified() && seen.insert(*ip)).collect()
            }
            Self::Pods { runtime, .. } => {
                let pods = copies.iter().filter_map(|copy| runtime.pod_of(&copy.replica, copy.token));
                // A pod with both families may listen in only one.
                pods.flat_map(|pod| pod.addresses).collect()
            }
        }
    }

    /// Returns the check that a pod or a container keeps an address, if it has that now.
    pub(super) fn pod_check(&self, replica: &ReplicaId, token: Token, ip: IpAddr) -> Option<PodCheck> {
        let replica = replica.clone();
        let check: PodCheck = if let Self::Pods { runtime, .. } = self {
            let runtime = Arc::clone(runtime);
            Box::new(move || runtime.pod_of(&replica, token).is_some_and(|pod| pod.addresses.contains(&ip)))
        } else {
            let network = Arc::clone(self.network()?);
            Box::new(move || network.address(&replica, token) == Some(ip))
        };
        check().then_some(check)
    }

    /// Returns the check that a sender whose socket cannot be seen is still there. It has come from `peer`.
    pub(super) fn sender_check(&self, sender: &Sender, peer: IpAddr) -> Option<PodCheck> {
        // A container calls from its own loopback.
        let own = self.network().and_then(|network| network.address(&sender.replica, sender.token));
        self.pod_check(&sender.replica, sender.token, own.unwrap_or(peer))
    }

    /// Returns the sender that has come from `peer` to `local`. Only the kernel and the API server are asked,
    /// because a workload can claim any name.
    pub(super) async fn identify(
        &self,
        door: &Door,
        senders: impl Fn() -> Vec<Sender>,
        kind: FlowKind,
        (peer, local): (SocketAddr, SocketAddr),
    ) -> Result<Sender, (LossReason, String)> {
        // Only the copy itself reaches the loopback of its network.
        if let Door::Inside(copy, _) = door {
            return sender_among(senders(), copy);
        }
        let pause = |millis: u64| async move {
            if millis > 0 {
                tokio::time::sleep(Duration::from_millis(millis)).await;
            }
        };
        match self {
            Self::Simulated => {}
            Self::Processes { workloads, calls, callers, .. } => {
                let noted = calls.caller(kind, peer, local);
                if let Caller::Copy(copy) = &noted {
                    return sender_among(senders(), copy);
                }
                // A connection that was closed a moment ago still has its group.
                let found = diagnose(kind, peer, local).map_err(|error| {
                    (
                        LossReason::Unchecked,
                        format!("the kernel does not tell who has called (sock_diag: {error})"),
                    )
                })?;
                if let Some(copy) = found.and_then(|found| calls.copy_in(found.group?)) {
                    return sender_among(senders(), &copy);
                }
                let Some(socket) = found.and_then(|found| found.inode) else {
                    let Caller::Unknown(why) = noted else { return Err(stranger()) };
                    return Err(unchecked(&why));
                };
                for millis in PROCESS_PAUSES {
                    pause(millis).await;
                    let mut senders = senders();
                    let suspect = |Sender { replica, token, .. }: &Sender| {
                        Some(Suspect {
                            replica: replica.clone(),
                            program: workloads.run_of(replica, *token)?.pid?,
                        })
                    };
                    let owner = callers.owner(socket, senders.iter().filter_map(suspect).collect()).await;
                    if let Some(index) = senders.iter().position(|it| Some(&it.replica) == owner.as_ref()) {
                        return Ok(senders.swap_remove(index));
                    }
                }
            }
            Self::Pods { runtime, .. } => {
                for millis in POD_PAUSES {
                    pause(millis).await;
                    let mut are_all_known = true;
                    for sender in senders() {
                        let pod = runtime
                            .pod_of(&sender.replica, sender.token)
                            .filter(|pod| !pod.addresses.is_empty());
                        are_all_known &= pod.is_some();
                        // Every process of the node has the address of a pod in the host's network.
                        if pod
                            .is_some_and(|pod| !pod.is_in_host_network && pod.addresses.contains(&peer.ip()))
                        {
                            return Ok(sender);
                        }
                    }
                    if are_all_known {
                        break;
                    }
                }
            }
        }
        Err(stranger())
    }
}

pub(super) fn sender_among(
    senders: Vec<Sender>,
    (replica, token): &CopyId,
) -> Result<Sender, (LossReason, String)> {
    senders.into_iter().find(|it| it.replica == *replica && it.token == *token).ok_or_else(stranger)
}

/// Returns the refusal of a closed socket, of which the kernel has no note for the reason `why`.
pub(super) fn unchecked(why: &str) -> (LossReason, String) {
    (LossReason::Unchecked, format!("its socket was closed before the agent could check it, and {why}"))
}

pub(super) fn stranger() -> (LossReason, String) {
    (LossReason::Stranger, "the caller is no copy of the channel's sender".to_owned())
}
