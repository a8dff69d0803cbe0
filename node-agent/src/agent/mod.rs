//! The agent process: its startup and shutdown. `tree` lists its actors.

mod accounts;
mod bounded_json;
mod carbon;
mod channels;
mod claims;
mod credentials;
mod deleted_nodes;
mod energy;
mod exec;
mod external_guard;
mod host_size;
mod inspector;
mod lan;
mod log_pages;
mod measured;
mod metrics;
mod needs;
mod node;
mod ocm;
mod options;
mod rapl;
mod renewal;
mod runtime;
mod standing_token;
mod stop_work;
mod topology;
mod tree;
mod tunnels;
mod workloads;

use std::ffi::OsString;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{
    ConditionKind, Conditions, DiskReserve, Member, MemberConfig, MemberError, Port,
};
use codeco_protocol::api::EventType;
use codeco_transport::identity::{ClockFile, RenewHandler, TrustClock};
use futures::future::BoxFuture;

use crate::runtime::{ConnectError, KubernetesError};
pub use credentials::{EnrolError, joined_cluster};
use external_guard::ExternalGuard;
pub use needs::{Missing, fault_of_containers, missing_for_containers, try_out_containers};
pub use options::{AgentConfig, AgentOptions, ClosedSenders, RuntimeKind, STATE_DEFAULT};
pub use renewal::RenewalError;
use renewal::Renewals;
use runtime::RuntimeHandle;
pub use stop_work::stop_work;
pub use tree::TOKENS_FILE;

/// An error that prevents the agent from running.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The state folder is unusable.
    #[error("state folder {path}: {detail}")]
    State {
        /// The folder.
        path: String,
        /// Description of the error.
        detail: String,
    },
    /// The runtime `process` has found containers that the runtime `containers` has started. They keep running.
    #[error(
        "copies of the runtime containers still run here ({count}): start with that runtime, and drain the node first"
    )]
    RunningContainers {
        /// The number of their copies.
        count: usize,
    },
    /// No certificate could be obtained.
    #[error(transparent)]
    Enrol(#[from] EnrolError),
    /// The state for certificate renewal is unusable.
    #[error(transparent)]
    Renewal(#[from] RenewalError),
    /// The agent could not start as a member of the fabric, the network of all members.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The process runtime could not be reached.
    #[error(transparent)]
    Runtime(#[from] ConnectError),
    /// The Kubernetes runtime could not be started.
    #[error(transparent)]
    Kubernetes(#[from] KubernetesError),
    /// The health and metrics address could not be bound.
    #[error("cannot listen on {address} for /healthz, /readyz and /metrics: {source}")]
    Http {
        /// The address.
        address: std::net::SocketAddr,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The API server could not be started.
    #[error("cannot serve the API at {address}: {detail}; choose another address with --api, or --api none")]
    Api {
        /// The address.
        address: std::net::SocketAddr,
        /// Description of the error.
        detail: String,
    },
    /// The pre-delete hook was stopped. That must not count as its success.
    #[error("stopped while fence replicas may still run")]
    HookStopped,
    /// An external guard has started after the agent had given up on it.
    #[error("the node has a guard now; the agent ends, and takes fence replicas from its next start")]
    GuardCame,
    /// An external guard has stayed away.
    #[error("the node's guard is gone; the agent ends, and takes no fence replicas from its next start")]
    GuardGone,
    /// The machine has lost the fixed address that the agent listens on.
    #[error(
        "this machine no longer has the address {0}; the agent ends, and listens on all addresses from its next start"
    )]
    AddressGone(std::net::IpAddr),
    /// The root supervisor could not be started.
    #[error("the supervision tree was not started: {0}")]
    Tree(String),
}

/// Command lines of the helper programs that the process runtime and the learner need.
#[derive(Debug, Clone)]
pub struct Helpers {
    /// Command line that runs [`crate::guard::run`].
    pub guard: Vec<OsString>,
    /// Command line that runs [`crate::guard::shim`], the helper that starts a container's program.
    pub shim: Vec<OsString>,
    /// Command line that runs one training.
    pub trainer: Vec<OsString>,
}

/// Runs the agent until `shutdown` resolves, then stops it gracefully. Both futures are boxed, so that this
/// code is compiled once here and not again in every program that calls it.
///
/// # Errors
/// [`AgentError`] if it cannot start.
pub fn run(
    config: AgentConfig,
    helpers: Helpers,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(run_until(config, helpers, shutdown))
}

async fn run_until(
    mut config: AgentConfig,
    helpers: Helpers,
    shutdown: BoxFuture<'static, ()>,
) -> Result<(), AgentError> {
    if config.is_pre_delete_hook {
        return tokio::select! {
            () = ocm::await_no_fence_pods(&config.kubeconfig) => Ok(()),
            () = shutdown => Err(AgentError::HookStopped),
        };
    }
    config.warnings.iter().for_each(|warning| tracing::warn!("configuration: {warning}"));
    if let Some(file) = &config.proxy_ca {
        codeco_fabric::http::proxy::set_authorities(file);
    }
    let _lock = lock_state(&config.state)?;
    let reserve = DiskReserve::open(&config.state);
    let listens_on_all = config.listen.ip().is_unspecified();
    let replaced_addresses = replace_unavailable_addresses(&mut config);
    let clock = TrustClock::system_off_by(config.wall_clock_off_by);
    let clock_file = ClockFile::open(&config.state.join("time"), &clock).map_err(RenewalError::from)?;
    let began = clock_file.began();
    let enrolled = tokio::select! {
        enrolled = credentials::enrol(&config, &clock) => enrolled?,
        never = config.hubs.clone().look_up(config.listen) => match never {},
    };
    let (renewals, credentials) = Renewals::open(&config, clock.clone(), clock_file, enrolled)?;
    let Some(cluster) = credentials.identity().cluster().cloned() else {
        return Err(EnrolError::NotANode(config.state.display().to_string()).into());
    };
    let member_config = MemberConfig {
        name: config.name.to_string(),
        state: config.state.clone(),
        listen: config.listen,
        advertise: config.advertise,
        dial_out_only: config.dial_out_only,
        began,
        // The conditions of readiness, each with the reason that is shown until it is met.
        conditions: vec![("lease", "it waits for contact with its cluster's leader")],
        faults: config.faults,
        privacy: config.privacy,
        trust: renewals.trust().clone(),
        renew: Some(Arc::clone(&renewals) as Arc<dyn RenewHandler>),
    };
    let member = Member::start(member_config, &credentials, clock.clone(), None).await?;
    Conditions::raise(&member, ConditionKind::AddressUnavailable, &replaced_addresses);
    if listens_on_all && config.runtime != RuntimeKind::Kubernetes {
        Conditions::note_listening_on_all(&member);
    }
    let trainer = helpers.trainer.clone();
    let (runtime, events) = RuntimeHandle::connect(&config, helpers, &member.parcels).await?;
    runtime.describe_node(&mut config, &member);
    let external_guard = ExternalGuard::of(&config, &runtime);
    if let Some(guard) = external_guard.clone() {
        codeco_actors::acm::doctor::set_guard_check(&member, move || guard.check());
    }
    config.power = config.power.or_else(|| energy::power_from_labels(&config.labels));
    let mut tree = tree::build(&config, &cluster, &member, &runtime, events, &renewals, trainer).await?;
    tree.root.children.extend(reserve.map(|reserve| reserve.child(&member)));
    let root = member.supervise(tree.root).await.map_err(|e| AgentError::Tree(e.to_string()))?;
    tracing::info!(name = %config.name, %cluster, address = ?member.shared_state.address(), "agent is running");
    let guard_change = async {
        match external_guard {
            Some(guard) => guard.change().await,
            None => std::future::pending().await,
        }
    };
    let stop_requests = runtime.stop_requests(&config);
    let mut stop_request = None;
    let work_stopped = async {
        let Some(requests) = &stop_requests else { return std::future::pending().await };
        stop_request = Some(requests.next().await);
        tracing::info!("this node stops its work");
        tree.workloads.halt().await;
    };
    // systemd sets this variable, and restarts the agent (systemd.exec(5)).
    let follows_address = !config.listen.ip().is_unspecified() && std::env::var_os("INVOCATION_ID").is_some();
    let mut outcome = Ok(());
    tokio::select! {
        () = shutdown => {}
        () = work_stopped => {}
        () = lan::address_replaced(config.listen.ip()), if follows_address => {
            outcome = Err(AgentError::AddressGone(config.listen.ip()));
        }
        reason = guard_change => outcome = Err(reason),
        () = tree.leave_requested.notified() => tracing::info!("an operator is stopping this node permanently"),
    }

    tracing::info!("agent stops");
    member.events.record(NewEvent {
        kind: EventType::Normal,
        reason: "AgentStopping",
        object_kind: "Node",
        object: config.name.to_string(),
        message: "shuts down gracefully".into(),
    });
    tree.watcher.hand_over_lead(&tree.elector).await;
    let stops_work = config.stop_workloads_on_exit || stop_request.is_some();
    if !stops_work {
        runtime.leave_listeners();
    }
    root.stop().await;
    let last_steps = async {
        if stops_work {
            runtime.stop_processes().await;
        }
        member.leave().await;
    };
    tree.health.serve_during(last_steps).await;
    outcome
}

/// Lets an agent that has joined start wherever it can listen. Returns a message for each address that it replaces.
fn replace_unavailable_addresses(config: &mut AgentConfig) -> Vec<String> {
    if !config.state.join(credentials::CERTIFICATE_FILE).exists() {
        return Vec::new();
    }
    let api = config.api.as_mut().map(|api| (Port::Api, api));
    let ports = [(Port::Agent, &mut config.listen), (Port::Health, &mut config.http)].into_iter().chain(api);
    ports.filter_map(|(port, address)| port.make_available(address)).collect()
}

/// Locks the state folder, so that only one agent uses it. The lock is released when the process exits.
fn lock_state(path: &Path) -> Result<File, AgentError> {
    let state_error = |detail: String| AgentError::State { path: path.display().to_string(), detail };
    codeco_fabric::process::make_private(path).map_err(|e| state_error(e.to_string()))?;
    let lock = File::create(path.join("lock")).map_err(|e| state_error(e.to_string()))?;
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(|_| {
        state_error("another agent uses it; stop that one first, or name another folder".into())
    })?;
    Ok(lock)
}
