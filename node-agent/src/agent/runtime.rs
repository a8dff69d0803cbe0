//! Starts the runtime that the agent is configured with, and returns its actors.

use std::sync::Arc;

use codeco_actors::mdm::Labels;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::parcels::ParcelStore;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child, subtree};
use codeco_protocol::api::EventType;
use codeco_protocol::demands::HOST_NETWORK_LABEL;
use tokio::sync::{mpsc, watch};

use super::channels::Ground;
use super::stop_work::StopRequests;
use super::workloads::Workloads;
use super::{AgentConfig, AgentError, Helpers, RuntimeKind};
use crate::guard::note_address;
use crate::replica::RuntimeEvent;
use crate::runtime::containers::images::Images;
use crate::runtime::containers::{self, Containers};
use crate::runtime::{
    GuardOrigin, GuardSettings, KubernetesRuntime, ProcessOptions, ProcessRuntime, Runtime, SimulatedOptions,
    SimulatedRuntime,
};

/// The concrete runtime, for the steps that the `Runtime` trait does not cover.
pub(super) enum RuntimeHandle {
    Simulated(Arc<SimulatedRuntime>),
    Kubernetes(Arc<KubernetesRuntime>),
    /// The runtimes `process` and `containers`.
    Process(Arc<ProcessRuntime>),
}

impl RuntimeHandle {
    /// Connects to the runtime. Returns it with its events.
    pub(super) async fn connect(
        config: &AgentConfig,
        helpers: Helpers,
        parcels: &ParcelStore,
    ) -> Result<(Self, mpsc::Receiver<RuntimeEvent>), AgentError> {
        let folder = config.guard_folder();
        match config.runtime {
            RuntimeKind::Simulated => {
                let options =
                    SimulatedOptions { hour_ms: config.usage_hour_ms, ..SimulatedOptions::default() };
                let (runtime, events) = SimulatedRuntime::new(options);
                Ok((Self::Simulated(Arc::new(runtime)), events))
            }
            RuntimeKind::Kubernetes => {
                let has_guard = config.cri_socket.is_some() || config.guard_origin == GuardOrigin::External;
                let guard = has_guard.then(|| {
                    let mut options =
                        ProcessOptions::new(folder, config.name.clone(), helpers.guard, Vec::new());
                    options.cri.clone_from(&config.cri_socket);
                    options.origin = config.guard_origin;
                    GuardSettings { options, margin: config.lease.margin }
                });
                let (runtime, events) = KubernetesRuntime::connect(
                    &config.kubeconfig,
                    config.name.as_str(),
                    guard,
                    config.kubelet.clone(),
                    config.placeholders.clone(),
                    parcels.clone(),
                )
                .await?;
                Ok((Self::Kubernetes(Arc::new(runtime)), events))
            }
            RuntimeKind::Process | RuntimeKind::Containers => {
                std::fs::create_dir_all(&folder).map_err(|e| AgentError::State {
                    path: folder.display().to_string(),
                    detail: e.to_string(),
                })?;
                if let Err(error) = note_address(&config.state, config.listen.ip()) {
                    tracing::warn!(%error, "replicas may get an earlier address of this node");
                }
                if let Err(error) = config.logs.write(&folder) {
                    tracing::warn!(%error, "the guard keeps its earlier settings for logs");
                }
                if config.runtime == RuntimeKind::Process {
                    containers::leave(&config.state, &folder).await?;
                }
                let options =
                    ProcessOptions::new(folder.clone(), config.name.clone(), helpers.guard, helpers.shim);
                let (mut runtime, events) = ProcessRuntime::connect(options).await?;
                runtime.listeners.take_over(&folder).await;
                if config.runtime == RuntimeKind::Containers {
                    let containers = Containers::open(config, Arc::clone(&runtime.listeners))?;
                    runtime.run_images(containers);
                }
                Ok((Self::Process(Arc::new(runtime)), events))
            }
        }
    }

    pub(super) fn runtime(&self) -> Arc<dyn Runtime> {
        match self {
            Self::Simulated(runtime) => Arc::clone(runtime) as _,
            Self::Kubernetes(runtime) => Arc::clone(runtime) as _,
            Self::Process(runtime) => Arc::clone(runtime) as _,
        }
    }

    pub(super) fn kubernetes(&self) -> Option<&Arc<KubernetesRuntime>> {
        match self {
            Self::Kubernetes(runtime) => Some(runtime),
            Self::Simulated(_) | Self::Process(_) => None,
        }
    }

    /// Returns the node's images, if its runtime is `containers`.
    pub(super) fn images(&self) -> Option<&Arc<Images>> {
        match self {
            Self::Process(runtime) => runtime.containers().map(|containers| &containers.images),
            Self::Simulated(_) | Self::Kubernetes(_) => None,
        }
    }

    /// Returns the actor that keeps the link to the guard. The ledger must not run without it: the node would
    /// renew leases that no longer reach its copies, and keep replicas that the guard has ended.
    pub(super) fn guard_link(&self) -> Option<ChildSpec> {
        match self {
            Self::Simulated(_) => None,
            Self::Kubernetes(runtime) => runtime.guard_link(),
            Self::Process(runtime) => {
                let runtime = Arc::clone(runtime);
                Some(loop_child("guard", move || {
                    let runtime = Arc::clone(&runtime);
                    async move {
                        tokio::select! {
                            never = runtime.keep_linked() => match never {},
                            () = runtime.listeners.maintain() => {}
                        }
                    }
                }))
            }
        }
    }

    /// Returns the subtree `runtime`, if the runtime has actors besides the link to its guard.
    pub(super) fn subtree(&self) -> Option<ChildSpec> {
        let children = match self {
            Self::Simulated(runtime) => {
                let runtime = Arc::clone(runtime);
                vec![loop_child("simulation", move || runtime.simulate())]
            }
            Self::Kubernetes(runtime) => runtime.children(),
            Self::Process(runtime) => {
                let network = Arc::clone(&runtime.containers()?.network);
                vec![loop_child("firewall", move || {
                    let network = Arc::clone(&network);
                    async move { network.maintain_rules().await }
                })]
            }
        };
        Some(subtree("runtime", children))
    }

    /// Returns the runtime as channels need it.
    pub(super) fn ground(&self, config: &AgentConfig, workloads: &Arc<Workloads>) -> Ground {
        match self {
            Self::Simulated(_) => Ground::Simulated,
            Self::Process(runtime) => Ground::of_processes(runtime, workloads, config.closed_senders),
            Self::Kubernetes(runtime) => {
                Ground::Pods { runtime: Arc::clone(runtime), own_address: config.pod_ip }
            }
        }
    }

    /// Returns a receiver of the labels that the runtime gives the node.
    pub(super) fn watch_labels(&self) -> watch::Receiver<Labels> {
        match self {
            Self::Simulated(_) => watch::channel(Labels::new()).1,
            Self::Kubernetes(runtime) => runtime.watch_labels(),
            Self::Process(runtime) => {
                let shares_network = runtime.containers().is_none();
                watch::channel([(HOST_NETWORK_LABEL.to_owned(), shares_network.to_string())].into()).1
            }
        }
    }

    /// Completes the configuration with what the runtime knows of the node, and reports what it cannot do here.
    pub(super) fn describe_node(&self, config: &mut AgentConfig, member: &Member) {
        let object = config.name.to_string();
        let record = |kind, reason, message| {
            member.events.record(NewEvent { kind, reason, object_kind: "Node", object, message });
        };
        match self {
            Self::Simulated(_) => {}
            Self::Kubernetes(runtime) => {
                runtime.offer_check(member);
                // Configured labels take precedence over the Kubernetes node's labels.
                let is_new = |key: &String| !config.labels.iter().any(|(configured, _)| configured == key);
                let of_node = runtime.watch_labels().borrow().clone();
                let labels: Vec<_> = of_node.into_iter().filter(|(key, _)| is_new(key)).collect();
                config.labels.extend(labels);
                // An unfenced node cannot stop copies when its lease expires, so it takes no `fence` replicas.
                if let Some(reason) = runtime.unfenced_reason() {
                    config.traits.unfenced = true;
                    record(
                        EventType::Warning,
                        "Unfenced",
                        format!("takes no replicas that may run once only: {reason}"),
                    );
                }
            }
            Self::Process(runtime) if runtime.containers().is_some() => {
                codeco_actors::acm::doctor::set_guard_check(member, crate::guard::image::check_machine);
            }
            Self::Process(_) => {
                if let Err(why) = crate::guard::probe_namespaces() {
                    let message = format!(
                        "cannot make PID namespaces ({why}; that needs CAP_SYS_ADMIN): exits are proven by counting \
                         descendants, and children of a replica outlive it if its init and the guard are killed together"
                    );
                    record(EventType::Normal, "NoPidNamespaces", message);
                }
            }
        }
    }

    /// Listens for `codeco agent --stop-work`, unless a kubelet stops the work.
    pub(super) fn stop_requests(&self, config: &AgentConfig) -> Option<StopRequests> {
        let Self::Process(_) = self else { return None };
        StopRequests::listen(&config.guard_folder())
            .inspect_err(|error| tracing::warn!(%error, "a shutdown will not wait for fence replicas"))
            .ok()
    }

    /// Leaves the listening sockets to the guard, for the next agent. For use before the tree stops.
    pub(super) fn leave_listeners(&self) {
        if let Self::Process(runtime) = self {
            runtime.listeners.leave();
        }
    }

    /// Stops the replicas that are processes, and their guard. For use after the tree has stopped.
    pub(super) async fn stop_processes(&self) {
        if let Self::Process(runtime) = self
            && let Err(error) = runtime.while_linked(runtime.shutdown(true)).await
        {
            tracing::warn!(%error, "not every replica is proven to be stopped");
        }
    }
}
