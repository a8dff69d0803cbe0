//! The differences between runtimes: where an entrance lies, who has come to it, and where a copy listens.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::netma::channels::{PodCheck, diagnose};
use codeco_protocol::api::LossReason;
use codeco_protocol::channels::{FlowKind, Outlet, ServiceKey};
use codeco_protocol::ids::{AppUid, Identity, Namespace, ReplicaId, ServiceName};
use codeco_protocol::token::Token;
use codeco_protocol::workload::Workload;

use super::{Listening, Sender};
use crate::agent::options::ClosedSenders;
use crate::agent::workloads::Workloads;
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
    /// For pods: a port of a Kubernetes Service.
    Service(Namespace, ServiceName, u16),
}

/// The runtime, as channels need it.
pub(in crate::agent) enum Ground {
    /// Copies have no sockets.
    Simulated,
    Processes {
        workloads: Arc<Workloads>,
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

impl super::Carrier {
    /// Tells a copy where its channels begin.
    pub(in crate::agent) fn add_variables(&self, workload: &mut Workload) {
        let app = workload.replica.app;
        match &*self.ground {
            Ground::Simulated => {}
            Ground::Processes { .. } => workload.spec.add_channel_variables(|index, outlet| {
                let address = process_entrance(&self.own, app, index, outlet);
                (address.ip().to_string(), address.port())
            }),
            Ground::Pods { .. } => {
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
        calls.watch(Box::new(move |workload| {
            let outlets = workload.spec.channel_ends().outlets;
            let entrance = |(index, outlet)| process_entrance(&own, workload.replica.app, index, outlet);
            outlets.iter().enumerate().map(entrance).collect()
        }));
        Self::Processes {
            workloads: Arc::clone(workloads),
            calls,
            callers: Callers::default(),
            listening: Listening::new(Arc::clone(runtime)),
            closed_senders,
        }
    }

    pub(super) fn door(
        &self,
        own: &Identity,
        replica: &ReplicaId,
        from: &ServiceKey,
        index: usize,
        outlet: &Outlet,
    ) -> Option<Door> {
        match self {
            Self::Simulated => None,
            Self::Processes { .. } => Some(Door::Address(process_entrance(own, replica.app, index, outlet))),
            Self::Pods { .. } => Some(Door::Service(from.namespace.clone(), outlet.to.clone(), outlet.port)),
        }
    }

    /// Returns the address to listen on.
    pub(super) fn address(&self, door: &Door) -> Result<SocketAddr, String> {
        let ip = match (door, self) {
            (Door::Address(address), _) => return Ok(*address),
            (Door::Service(..), Self::Pods { runtime, own_address, .. }) => {
                own_address.or(runtime.node_address())
            }
            (Door::Service(..), _) => None,
        };
        Ok(SocketAddr::new(ip.ok_or("neither the agent's pod nor its node has an address")?, 0))
    }

    /// Returns the addresses at which these copies may listen, in their order.
    pub(super) fn addresses_of<'a>(
        &self,
        copies: impl Iterator<Item = (&'a ReplicaId, Token)>,
    ) -> Vec<IpAddr> {
        match self {
            Self::Simulated => Vec::new(),
            Self::Processes { workloads, .. } => {
                // Agents that share a machine have addresses of their own, so that one goes first.
                let node = workloads.member.shared_state.address().map(|address| address.ip());
                let all = node.into_iter().chain([Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]);
                let mut seen = BTreeSet::new();
                all.filter(|ip| !ip.is_unspecified() && seen.insert(*ip)).collect()
            }
            Self::Pods { runtime, .. } => {
                let pods = copies.filter_map(|(replica, token)| runtime.pod_of(replica, token));
                // A pod with both families may listen in only one.
                pods.flat_map(|pod| pod.addresses).collect()
            }
        }
    }

    /// Returns the check that the pod of a copy keeps an address, if it has that now.
    pub(super) fn pod_check(&self, replica: &ReplicaId, token: Token, ip: IpAddr) -> Option<PodCheck> {
        let Self::Pods { runtime, .. } = self else { return None };
        let runtime = Arc::clone(runtime);
        let replica = replica.clone();
        let check = move || runtime.pod_of(&replica, token).is_some_and(|pod| pod.addresses.contains(&ip));
        if check() { Some(Box::new(check)) } else { None }
    }

    /// Returns the sender that has come from `peer` to `local`. Only the kernel and the API server are asked,
    /// because a workload can claim any name.
    pub(super) async fn identify(
        &self,
        senders: impl Fn() -> Vec<Sender>,
        kind: FlowKind,
        (peer, local): (SocketAddr, SocketAddr),
    ) -> Result<Sender, (LossReason, String)> {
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
                if let Some(copy) = found.and_then(|found| calls.copy_in(found.group?, local)) {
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
