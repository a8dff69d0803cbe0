//! The agent process: its supervision tree, startup and shutdown.

mod accounts;
mod acm;
mod carbon;
mod channels;
mod credentials;
mod energy;
mod exec;
mod host_size;
mod inspector;
mod load;
mod metrics;
mod ocm;
mod options;
mod presence;
mod rapl;
mod rebalancing;
mod renewal;
mod swm;
mod topology;
mod watch;
mod workloads;

use std::ffi::OsString;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use codeco_actors::acm::orders::OrderGate;
use codeco_actors::mdm::{HostScanner, SCAN_SECONDS};
use codeco_actors::netma::NetworkMonitor;
use codeco_actors::netma::channels::Capacities;
use codeco_actors::netma::{NetworkUpdate, netma_child};
use codeco_fabric::cores::router::Cores;
use codeco_fabric::cores::shell::{CoreMessage, core_child};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{LinksConfig, LinksObserver, links_child};
use codeco_fabric::process::{
    Faults, IntervalBounds, Member, MemberConfig, MemberError, change_driven_child, periodic_child,
    serve_health,
};
use codeco_fabric::supervision::{ChildSpec, Policy, Strategy, SupervisorSpec};
use codeco_placement::ledger::LedgerInput;
use codeco_protocol::api::EventType;
use codeco_protocol::gossip::Fact;
use codeco_protocol::gossip::FactKey;
use codeco_protocol::ids::ClusterName;
use codeco_transport::identity::{ClockFile, RenewHandler, TrustClock};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::replica::RuntimeEvent;
use crate::runtime::{
    ConnectError, GuardSettings, KubernetesError, KubernetesRuntime, ProcessOptions, ProcessRuntime, Runtime,
    SimulatedOptions, SimulatedRuntime,
};
use crate::scheduler::LeadScheduler;
pub use credentials::EnrolError;
pub use options::{AgentConfig, AgentOptions, RuntimeKind};
pub use renewal::RenewalError;
use renewal::Renewals;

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
    /// The root supervisor could not be started.
    #[error("the supervision tree was not started: {0}")]
    Tree(String),
}

/// Command lines of the helper programs that the process runtime needs.
#[derive(Debug, Clone)]
pub struct Helpers {
    /// Command line that runs [`crate::guard::run`].
    pub guard: Vec<OsString>,
    /// Command line that runs [`crate::guard::shim`], the helper that starts a container's program.
    pub shim: Vec<OsString>,
}

/// Interval between rounds of the Meta Data Manager (MDM).
const MDM_PERIOD: Duration = Duration::from_secs(10);

type RuntimeEvents = tokio::sync::mpsc::Receiver<RuntimeEvent>;

/// The concrete runtime, for setup and shutdown steps that the `Runtime` trait does not cover.
enum RuntimeHandle {
    Simulated,
    Kubernetes(Arc<KubernetesRuntime>),
    Process(Arc<ProcessRuntime>),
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
    let _lock = lock_state(&config.state)?;
    let clock = TrustClock::system_off_by(config.wall_clock_off_by);
    let clock_file = ClockFile::open(&config.state.join("time"), &clock).map_err(RenewalError::from)?;
    let began = clock_file.began();
    config.hubs.start_lookups(config.listen);
    let enrolled = credentials::enrol(&config, &clock).await?;
    let (renewals, credentials) = Renewals::open(&config, clock.clone(), clock_file, enrolled)?;
    let Some(cluster) = credentials.identity().cluster().cloned() else {
        return Err(EnrolError::NotANode(config.state.display().to_string()).into());
    };
    let member_config = MemberConfig {
        name: config.name.to_string(),
        state: config.state.clone(),
        listen: config.listen,
        dial_out_only: config.dial_out_only,
        began,
        // The conditions of readiness, each with the reason that is shown until it is met.
        conditions: vec![("lease", "the cluster's lead has not granted one")],
        faults: config.faults,
        trust: renewals.trust().clone(),
        renew: Some(Arc::clone(&renewals) as Arc<dyn RenewHandler>),
    };
    let member = Member::start(member_config, &credentials, clock.clone(), None).await?;
    let (runtime, reports, handle) = start_runtime(&config, helpers).await?;
    let workloads = workloads::Workloads::new(runtime, Arc::clone(&member));
    if let RuntimeHandle::Kubernetes(runtime) = &handle {
        // Configured labels take precedence over the Kubernetes node's labels.
        let node_labels = runtime
            .labels()
            .iter()
            .filter(|(key, _)| !config.labels.iter().any(|(configured, _)| configured == key));
        let node_labels: Vec<(String, String)> = node_labels.cloned().collect();
        config.labels.extend(node_labels);
        // An unfenced node cannot stop copies when its lease expires, so it takes no `fence` replicas.
        if let Some(reason) = runtime.unfenced_reason() {
            config.traits.unfenced = true;
            member.events.record(NewEvent {
                kind: EventType::Warning,
                reason: "Unfenced",
                object_kind: "Node",
                object: config.name.to_string(),
                message: format!("takes no replicas that may run once only: {reason}"),
            });
        }
        workloads.forward_capacity(runtime.watch_capacity());
        // The lead sends the services that need network names through this channel.
        let (names, names_receiver) = tokio::sync::watch::channel(None);
        runtime.maintain_services(names_receiver);
        // Set once: there is one runtime.
        let _ = workloads.names.set(names);
        let _ = workloads.lead_scheduler.set(LeadScheduler::open(runtime.client()));
    }
    if matches!(handle, RuntimeHandle::Process(_))
        && let Err(why) = crate::guard::probe_namespaces()
    {
        member.events.record(NewEvent {
            kind: EventType::Normal,
            reason: "NoPidNamespaces",
            object_kind: "Node",
            object: config.name.to_string(),
            message: format!(
                "cannot make PID namespaces ({why}; that needs CAP_SYS_ADMIN): exits are proven by counting descendants, and \
                 children of a replica outlive it if its init and the guard are killed together"
            ),
        });
    }
    config.power = config.power.or_else(|| energy::power_from_labels(&config.labels));
    let http = tokio::net::TcpListener::bind(config.http)
        .await
        .map_err(|source| AgentError::Http { address: config.http, source })?;

    let tokens = acm::tokens(&config.state)?;
    let kubernetes =
        if let RuntimeHandle::Kubernetes(runtime) = &handle { Some(Arc::clone(runtime)) } else { None };
    let energy = energy::Energy::open(&config, kubernetes);
    let carrier = start_channels(&config, &handle, &workloads);
    let mut tree =
        build_supervision_tree(&config, &cluster, &carrier, &workloads, &renewals, &tokens, &energy);
    let exporter = metrics::Exporter::open(&config, &member, tree.home.clone(), energy, carrier)?;
    tree.root.children.extend(exporter.children(Policy::default()));
    if let RuntimeHandle::Kubernetes(runtime) = &handle {
        tokio::spawn(topology::maintain(runtime.client(), tree.elector_status, tree.elector));
    }
    let (home, faults, leave_requested) = (tree.home, tree.faults, tree.leave_requested);
    tokio::spawn(Arc::clone(&workloads).forward_events(reports));
    tokio::spawn(Arc::clone(&workloads).maintain_hosts());
    let root = member.supervise(tree.root).await.map_err(|e| AgentError::Tree(e.to_string()))?;
    let (stop_api, api_stopped) = tokio::sync::watch::channel(false);
    let api = acm::serve(&config, &member, home, faults, tokens, api_stopped).await?;
    let (stop_http, http_stopped) = tokio::sync::oneshot::channel::<()>();
    let refusals = api.as_ref().map(|(_, refusals)| Arc::clone(refusals));
    let samples = exporter.samples(refusals);
    let http_stopped = async { drop(http_stopped.await) }.boxed();
    let server = tokio::spawn(serve_health(http, member.readiness.clone(), samples, http_stopped));
    tracing::info!(name = %config.name, %cluster, address = ?member.shared_state.address(), "agent is running");
    tokio::select! {
        () = shutdown => {}
        () = leave_requested.notified() => tracing::info!("an operator is stopping this node permanently"),
    }

    tracing::info!("agent stops");
    member.events.record(NewEvent {
        kind: EventType::Normal,
        reason: "AgentStopping",
        object_kind: "Node",
        object: config.name.to_string(),
        message: "shuts down gracefully".into(),
    });
    // Finish in-flight API requests before stopping the actors that serve them.
    let _ = stop_api.send(true);
    if let Some((server, _)) = api {
        let _ = tokio::time::timeout(Duration::from_secs(2), server).await;
    }
    root.stop().await;
    if let (RuntimeHandle::Process(runtime), true) = (&handle, config.stop_workloads_on_exit)
        && let Err(error) = runtime.shutdown(true).await
    {
        tracing::warn!(%error, "not every replica is proven to be stopped");
    }
    member.leave().await;
    drop(stop_http);
    // The health server exits after its last request. It has no state, so a timeout is harmless.
    let _ = tokio::time::timeout(Duration::from_secs(1), server).await;
    Ok(())
}

/// Locks the state folder, so that only one agent uses it. The lock is released when the process exits.
fn lock_state(path: &Path) -> Result<File, AgentError> {
    let state_error = |detail: String| AgentError::State { path: path.display().to_string(), detail };
    std::fs::create_dir_all(path).map_err(|e| state_error(e.to_string()))?;
    let lock = File::create(path.join("lock")).map_err(|e| state_error(e.to_string()))?;
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(|_| {
        state_error("another agent uses it; stop that one first, or name another folder".into())
    })?;
    Ok(lock)
}

async fn start_runtime(
    config: &AgentConfig,
    helpers: Helpers,
) -> Result<(Arc<dyn Runtime>, RuntimeEvents, RuntimeHandle), AgentError> {
    match config.runtime {
        RuntimeKind::Simulated => {
            let (runtime, reports) = SimulatedRuntime::new(SimulatedOptions::default());
            Ok((Arc::new(runtime), reports, RuntimeHandle::Simulated))
        }
        RuntimeKind::Kubernetes => {
            let plan = config.cri_socket.clone().map(|socket| {
                let folder = config.state.join("guard");
                let mut options = ProcessOptions::new(folder, config.name.clone(), helpers.guard, Vec::new());
                options.cri = Some(socket);
                GuardSettings { options, margin: config.lease.margin }
            });
            let (runtime, reports) =
                KubernetesRuntime::connect(&config.kubeconfig, config.name.as_str(), plan).await?;
            let runtime = Arc::new(runtime);
            Ok((Arc::clone(&runtime) as Arc<dyn Runtime>, reports, RuntimeHandle::Kubernetes(runtime)))
        }
        RuntimeKind::Process => {
            let folder = config.state.join("guard");
            std::fs::create_dir_all(&folder).map_err(|e| AgentError::State {
                path: folder.display().to_string(),
                detail: e.to_string(),
            })?;
            let options = ProcessOptions::new(folder, config.name.clone(), helpers.guard, helpers.shim);
            let (runtime, reports) = ProcessRuntime::connect(options).await?;
            let runtime = Arc::new(runtime);
            Ok((Arc::clone(&runtime) as Arc<dyn Runtime>, reports, RuntimeHandle::Process(runtime)))
        }
    }
}

fn start_channels(
    config: &AgentConfig,
    handle: &RuntimeHandle,
    workloads: &Arc<workloads::Workloads>,
) -> Arc<channels::Carrier> {
    let ground = match handle {
        RuntimeHandle::Simulated => channels::Ground::Simulated,
        RuntimeHandle::Process(_) => {
            channels::Ground::Processes { workloads: Arc::clone(workloads), callers: Default::default() }
        }
        RuntimeHandle::Kubernetes(runtime) => channels::Ground::Pods {
            runtime: Arc::clone(runtime),
            own_address: config.pod_ip,
            slices: runtime.maintain_slices(),
        },
    };
    let capacities = Capacities { link: config.traits.link, uplink: config.uplink };
    channels::Carrier::start(&workloads.member, ground, capacities)
}

struct AgentTree {
    root: SupervisorSpec,
    home: codeco_actors::acm::home::HomeRef,
    elector: codeco_fabric::supervision::ChildRef<CoreMessage<codeco_placement::election::elector::Elector>>,
    elector_status: Arc<watch::ElectorStatus>,
    faults: Faults,
    /// Notified when an operator asks this node to stop permanently.
    leave_requested: Arc<tokio::sync::Notify>,
}

/// Builds the supervision tree: links, host facts (MDM), network measurements (NetMA), identity, the home of
/// applications (ACM), and scheduling (SWM). SWM holds the ledger, the workloads actor and the elector, which
/// takes part in elections and runs the lead.
fn build_supervision_tree(
    config: &AgentConfig,
    cluster: &ClusterName,
    carrier: &Arc<channels::Carrier>,
    workloads: &Arc<workloads::Workloads>,
    renewals: &Arc<Renewals>,
    tokens: &Arc<codeco_api::ApiTokens>,
    energy: &Arc<energy::Energy>,
) -> AgentTree {
    let member = &workloads.member;
    // Set once: this is the only tree of this process.
    let _ = member.hubs.set(config.hubs.clone());
    let policy = Policy::default();
    let seed = member.seed();
    let supervisor = SupervisorSpec::new;
    let watcher = Arc::new(watch::AgentWatcher::new(config, cluster, member));
    let links_config = LinksConfig {
        hubs: config.hubs.clone(),
        peers: watch::remembered_peers(config),
        relays: config.relays.clone(),
        observer: Arc::clone(&watcher) as Arc<dyn LinksObserver>,
        membership: config.membership,
        neighbours: config.neighbours,
        seed,
    };
    let (links, links_ref) = links_child(Arc::clone(&member.shared_state), links_config, policy);

    let (workloads_spec, workloads_ref) = workloads::workloads_child(workloads, policy);
    let find_lead = {
        let watcher = Arc::clone(&watcher);
        Arc::new(move || watcher.lead())
    };
    let effects = swm::LedgerEffects {
        member: Arc::clone(member),
        workloads: Arc::clone(workloads),
        actor: workloads_ref.clone(),
        carrier: Arc::clone(carrier),
        published: parking_lot::Mutex::default(),
    };
    let restore = swm::restore_ledger(config, member, workloads, find_lead);
    let router = Arc::clone(&member.shared_state.router);
    let (ledger, ledger_ref) = core_child(policy, restore, Arc::clone(&router), Arc::new(effects));
    // Set once: this is the only tree of this process.
    let _ = workloads.ledger.set(ledger_ref.clone());
    // If the workloads actor restarts, the ledger restarts with it.
    let node = supervisor("node", Strategy::RestForOne, vec![workloads_spec, ledger]);

    let faults = Faults::new(config.faults, member);
    let (acm_children, home_ref) = acm::children(config, member, tokens, seed, policy);
    // A change of this value wakes the rebalancer for a drain.
    let (drain_sender, drain_receiver) = tokio::sync::watch::channel(0);
    let effects = swm::ElectorEffects {
        member: Arc::clone(member),
        cluster: cluster.clone(),
        name: config.name.clone(),
        labels: config.cluster_labels.clone(),
        elector_status: watcher.elector_status(),
        braked: parking_lot::Mutex::default(),
        workloads: Arc::clone(workloads),
        drained: drain_sender,
        published: parking_lot::Mutex::default(),
    };
    let restore = swm::restore_elector(config, member, cluster);
    let (elector, elector_ref) = core_child(policy, restore, Arc::clone(&router), Arc::new(effects));
    let rebalancer = Arc::new(rebalancing::Rebalancer::new(
        member,
        cluster.clone(),
        elector_ref.clone(),
        watcher.elector_status(),
        (config.rebalance_every, config.moves_per_hour),
    ));
    let rebalancing = rebalancer.child(policy, drain_receiver);
    let swm_children = vec![elector, node.into_child(policy), rebalancing];
    let cores = Cores {
        ledger: Some(ledger_ref.clone()),
        elector: Some(elector_ref.clone()),
        home: Some(home_ref.clone()),
    };
    if let Some(clusters) = &config.accept_homes {
        router.accept_homes_only_in(clusters.clone());
    }
    router.set_cores(cores);

    let mdm = mdm_child(config, member, workloads, &ledger_ref, policy);
    let netma = netma(member, &ledger_ref, config.membership.period, policy);
    let presence = presence::PresenceFeed::new(config, member);
    let follow = watch::follow_lead(&watcher, member, presence, &ledger_ref, &elector_ref, policy);
    let identity = identity_child(renewals, member, &watcher, policy);
    let learning = load::children(config, cluster, member, &watcher, &elector_ref, policy);
    let carbon = energy.carbon.child(member, &elector_ref, (config.energy.period, policy));
    let energy = energy::energy_child(config, energy, member, workloads, &ledger_ref, policy);
    let leave_requested = Arc::new(tokio::sync::Notify::new());
    let inspector = inspector::AgentInspector {
        sessions: exec::Sessions::default(),
        carrier: Arc::clone(carrier),
        member: Arc::clone(member),
        workloads: Arc::clone(workloads),
        cluster: cluster.clone(),
        faults: faults.clone(),
        elector: elector_ref.clone(),
        links: links_ref,
        rebalancer,
        leave_requested: Arc::clone(&leave_requested),
    };
    let gate = OrderGate { member: Arc::clone(member), tokens: Arc::clone(tokens), inner: inspector };
    // Set once, as above.
    let _ = member.shared_state.inspector.set(Arc::new(gate));

    let swm = supervisor("swm", Strategy::OneForOne, swm_children);
    let acm = supervisor("acm", Strategy::OneForOne, acm_children);
    let mut children =
        vec![links, identity, mdm, energy, netma, swm.into_child(policy), acm.into_child(policy), follow];
    children.extend(carbon);
    children.extend(learning);
    let root = supervisor("agent", Strategy::OneForOne, children);
    let (elector, elector_status) = (elector_ref, watcher.elector_status());
    AgentTree { root, home: home_ref, elector, elector_status, faults, leave_requested }
}

type LedgerRef = codeco_fabric::supervision::ChildRef<CoreMessage<codeco_placement::ledger::Ledger>>;

/// Builds the Meta Data Manager (MDM), which reports this node's capacity and facts about its host.
fn mdm_child(
    config: &AgentConfig,
    member: &Arc<Member>,
    workloads: &Arc<workloads::Workloads>,
    ledger: &LedgerRef,
    policy: Policy,
) -> ChildSpec {
    let (capacity, ledger, member) = (config.capacity.clone(), ledger.clone(), Arc::clone(member));
    let workloads = Arc::clone(workloads);
    let scanner = Arc::new(HostScanner {
        state: config.state.clone(),
        runtime: format!("{:?}", config.runtime).to_lowercase(),
        limits: workloads.runtime.sets_limits(),
        data_sources: config.data_sources.clone(),
        ..HostScanner::default()
    });
    let round = Arc::new(AtomicU32::new(0));
    periodic_child("mdm", policy, MDM_PERIOD, move || {
        // A runtime that knows the actual capacity reports each change itself.
        let is_declared = workloads.reported_capacity().is_none();
        let input = LedgerInput::Capacity { capacity: capacity.clone(), foreign: Default::default() };
        let (ledger, member, looker) = (ledger.clone(), Arc::clone(&member), Arc::clone(&scanner));
        // Scan the host in the first round, and then every `SCAN_SECONDS`.
        let rounds_per_scan = SCAN_SECONDS / u32::try_from(MDM_PERIOD.as_secs()).unwrap_or(1).max(1);
        let is_scan_due = round.fetch_add(1, Ordering::Relaxed).is_multiple_of(rounds_per_scan.max(1));
        async move {
            if is_declared {
                // A restarting ledger gets the capacity at startup, so a lost message is harmless.
                let _ = ledger.try_send(CoreMessage::Input(input));
            }
            member.publish_readiness();
            if is_scan_due {
                let host =
                    tokio::task::spawn_blocking(move || looker.scan()).await.map_err(|e| e.to_string())?;
                member.shared_state.publish_fact(&FactKey::Host, Fact::Host(Box::new(host)));
            }
            Ok(())
        }
        .boxed()
    })
}

/// Builds Network Management and Adaptation (NetMA), which sends this node's network measurements to the
/// ledger. The ledger reports them to the lead.
fn netma(
    member: &Arc<Member>,
    ledger: &LedgerRef,
    period: codeco_protocol::units::Micros,
    policy: Policy,
) -> ChildSpec {
    let ledger = ledger.clone();
    netma_child(&NetworkMonitor::of(member), policy, period, move |measurement| {
        let input = match measurement {
            NetworkUpdate::RoundTrips(list) => LedgerInput::RoundTrips(list),
            NetworkUpdate::Coordinate(coordinate) => LedgerInput::Coordinate(coordinate),
        };
        // A lost message is harmless, as for the capacity above.
        let _ = ledger.try_send(CoreMessage::Input(input));
    })
}

/// Builds the actor that renews the certificate and keeps the trust list up to date.
fn identity_child(
    renewals: &Arc<Renewals>,
    member: &Arc<Member>,
    watcher: &Arc<watch::AgentWatcher>,
    policy: Policy,
) -> ChildSpec {
    let (renewals, member, watcher) = (Arc::clone(renewals), Arc::clone(member), Arc::clone(watcher));
    let intervals = IntervalBounds { min: Duration::from_millis(250), max: Duration::from_secs(1) };
    let triggers = vec![
        member.shared_state.subscribe_fleet_changes(),
        member.shared_state.subscribe_certificate_changes(),
    ];
    change_driven_child("identity", policy, intervals, triggers, move || {
        let (renewals, member, watcher) = (Arc::clone(&renewals), Arc::clone(&member), Arc::clone(&watcher));
        async move {
            let lead = watcher.lead();
            // The lead may also certify the nodes of its cluster, because no other member could while the
            // hubs are unreachable.
            let may_issue = lead == Some(member.shared_state.own.id);
            renewals.tick(&member, lead, may_issue).await
        }
        .boxed()
    })
}
