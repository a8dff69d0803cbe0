//! The hub's process: its supervision tree, startup and shutdown.

mod authority;
mod history;
mod identity;
mod inspector;
mod observer;
mod options;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use codeco_actors::acm::access::{publish_api_address, tokens_child};
use codeco_actors::acm::answers::{CertAuthority, MemberFleet, trust_statuses};
use codeco_actors::acm::clusters::update_home;
use codeco_actors::acm::duplicates::DuplicateReplicas;
use codeco_actors::acm::home::{HomeRef, home_child};
use codeco_actors::acm::metrics::{app_metrics, cluster_metrics};
use codeco_actors::acm::orders::OrderGate;
use codeco_actors::acm::serve::{refusals_metric, serve_api};
use codeco_actors::netma::NetworkMonitor;
use codeco_actors::netma::netma_child;
use codeco_api::{ApiTokens, ApiTokensError, Refusals};
use codeco_fabric::cores::router::Cores;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{LinksConfig, LinksObserver, links_child};
use codeco_fabric::process::{
    Faults, IdentityState, IntervalBounds, Member, MemberConfig, MemberError, Samples, TrustUpdater,
    change_driven_child, periodic_child, serve_health, with_external_labels,
};
use codeco_fabric::supervision::{Policy, Strategy, SupervisorSpec};
use codeco_learning::evaluator::Learning;
use codeco_protocol::api::EventType;
use codeco_transport::identity::{
    CaError, ClockFile, CredentialsError, CredentialsSlot, IssueError, JoinHandler, KeyError, Registrar,
    RenewHandler, TokenBookError, TrustClock,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use crate::learner::{LearnerConfig, LearnerMessage, TrainingConfig, learner_child};
use authority::Authority;
pub use identity::{ADMIN_FILE, AdminAccess, read_access, read_authority};
pub use options::{HubConfig, HubOptions};

/// Failure to start the hub.
#[derive(Debug, thiserror::Error)]
pub enum HubError {
    /// The state folder is not usable.
    #[error("state {path}: {detail}")]
    State {
        /// The file or folder.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// The authority could not be loaded or created.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The hub's certificate could not be issued.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// The hub's key could not be loaded or created.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The hub's credentials could not be loaded or saved.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The store of join tokens is not usable.
    #[error(transparent)]
    Tokens(#[from] TokenBookError),
    /// The store of API tokens is not usable.
    #[error(transparent)]
    ApiTokens(#[from] ApiTokensError),
    /// No client could be created for the Kubernetes cluster that it serves.
    #[error(transparent)]
    Kubernetes(#[from] crate::kubernetes::KubernetesError),
    /// The labels from Open Cluster Management are not available.
    #[error("the clusters of Open Cluster Management cannot be read: {0}")]
    Ocm(String),
    /// The member's endpoint or sessions could not be started.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// A TCP address could not be bound.
    #[error("cannot listen on {address} for {what}: {source}")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// The purpose of the listener.
        what: &'static str,
        /// The system's error.
        source: std::io::Error,
    },
    /// TLS for the API could not be set up.
    #[error("the API's TLS cannot be set up: {0}")]
    Tls(String),
    /// The root supervisor could not be started.
    #[error("the supervision tree was not started: {0}")]
    Tree(String),
}

/// Runs the hub until `shutdown` resolves, then shuts it down cleanly. Both futures are boxed so that the hub
/// is compiled here and not again in every program that runs it.
///
/// # Errors
/// [`HubError`] if it cannot start.
pub fn run(config: HubConfig, shutdown: BoxFuture<'static, ()>) -> BoxFuture<'static, Result<(), HubError>> {
    Box::pin(run_until(config, shutdown))
}

async fn run_until(config: HubConfig, shutdown: BoxFuture<'static, ()>) -> Result<(), HubError> {
    let _lock = lock_state(&config.state)?;
    let kubernetes = match &config.kubeconfig {
        Some(from) => Some(crate::kubernetes::connect(from).await?),
        None => None,
    };
    let clock = TrustClock::system();
    // The clock that checks certificates saves its time in this file.
    let time_path = config.state.join("time");
    let time = ClockFile::open(&time_path, &clock)
        .map_err(|e| HubError::State { path: time_path.clone(), detail: e.to_string() })?;
    let established = identity::establish(&config, &clock)?;
    let (registrar, credentials) = (established.registrar, established.credentials);
    let authority = established.authority;
    // The slot holds the hub's current credentials; each renewal replaces them.
    let slot = CredentialsSlot::new(credentials.clone());
    let member_config = MemberConfig {
        name: config.name.to_string(),
        state: config.state.clone(),
        listen: config.listen,
        dial_out_only: false,
        began: time.began(),
        // Readiness conditions, each with the reason why it is not met yet.
        conditions: vec![("home", "the journal of applications is being read")],
        faults: config.faults,
        trust: authority.trust().clone(),
        renew: Some(Arc::clone(&authority) as Arc<dyn RenewHandler>),
    };
    let join = Arc::clone(&authority) as Arc<dyn JoinHandler>;
    let member = Member::start(member_config, &credentials, clock.clone(), Some(join)).await?;
    config
        .relay_rate
        .into_iter()
        .for_each(|rate| member.shared_state.transport.relaying().set_trunk_rate(rate));
    let has_labels = crate::ocm::restore_labels(&member).map_err(HubError::Ocm)?;
    let addon = kubernetes.clone().filter(|_| config.ocm_addon);
    let addon = addon.map(|client| crate::ocm::Addon::start(client, Arc::clone(&member), has_labels));
    let addon = futures::future::OptionFuture::from(addon).await.transpose().map_err(HubError::Ocm)?;
    let api = listen(config.api, "the API").await?;
    let http = listen(config.http, "/healthz, /readyz and /metrics").await?;
    let tokens = Arc::new(ApiTokens::open(&config.state.join("api-tokens.json"))?);
    let api_address = api.local_addr().unwrap_or(config.api);
    let admin = identity::ensure_admin_access(&config, &tokens, authority.pem(), api_address)?;

    {
        let member = Arc::clone(&member);
        // Only a cluster's lead may get a certificate for certifying nodes. `set` cannot fail: this is its
        // only call.
        let _ = authority
            .issuer_policy
            .set(Arc::new(move |identity| observer::leads_its_cluster(&member.shared_state, identity)));
    }
    let keys = Keys {
        authority: Arc::clone(&authority),
        slot: Arc::clone(&slot),
        clock,
        clock_file: time,
        admin_file_version: AtomicU64::new(0),
    };
    let tree = build_supervision_tree(&config, &member, &registrar, &Arc::new(keys), &tokens);
    let root = member.supervise(tree.root).await.map_err(|e| HubError::Tree(e.to_string()))?;
    publish_api_address(&member, api_address);
    let home = tree.home;
    let fleet = Arc::new(MemberFleet {
        member: Arc::clone(&member),
        home: home.clone(),
        registrar: Some(registrar),
        authority: Some(authority as Arc<dyn CertAuthority>),
        faults: tree.faults,
    });
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let controller = kubernetes.map(|client| {
        let fleet = Arc::clone(&fleet) as Arc<dyn codeco_api::fleet::Fleet>;
        let shared_state = Arc::clone(&member.shared_state);
        let alive_members = Arc::new(move || codeco_actors::acm::clusters::others(&shared_state).alive);
        let (lease, deliveries) = (tokio::sync::watch::Sender::new(None), crate::ocm::Deliveries::default());
        if let Some(addon) = addon {
            tokio::spawn(addon.serve(
                Arc::clone(&fleet),
                home.clone(),
                lease.subscribe(),
                deliveries.clone(),
            ));
        }
        let hub_id = member.shared_state.own.id;
        let server = crate::kubernetes::Server { client, fleet, hub_id, alive_members, deliveries };
        tokio::spawn(server.keep_serving(lease, stopped.clone()))
    });
    let provider = Arc::new(crate::oidc::Verifier::new(Arc::clone(&member)));
    // `refusals` counts the API's refusals, for the metrics.
    let (api_server, refusals) =
        serve_api(&member, api, slot, fleet, tokens, Some(provider), stopped.clone())
            .map_err(|e| HubError::Tls(e.to_string()))?;
    let samples =
        with_external_labels(samples(Arc::clone(&member), home, refusals), config.fleet.clone(), None);
    if let Some(server) = config.prometheus.clone() {
        tokio::spawn(history::keep_reading(server, config.clone(), Arc::clone(&member), tree.learner));
    }
    let health =
        tokio::spawn(serve_health(http, member.readiness.clone(), samples, wait_for_stop(stopped).boxed()));
    tracing::info!(name = %config.name, address = ?member.shared_state.address(), api = %api_address,
        admin = %admin.display(), "hub runs");
    shutdown.await;

    tracing::info!("hub stops");
    // Finish the requests in flight first, then stop the actors that serve them.
    let _ = stop.send(true);
    let _ = tokio::time::timeout(Duration::from_secs(2), api_server).await;
    if let Some(controller) = controller {
        // Let the controller release its Lease, or the next hub would have to wait for it to expire.
        let _ = tokio::time::timeout(Duration::from_secs(1), controller).await;
    }
    root.stop().await;
    member.leave().await;
    let _ = tokio::time::timeout(Duration::from_secs(1), health).await;
    Ok(())
}

async fn wait_for_stop(mut stopped: tokio::sync::watch::Receiver<bool>) {
    // A dropped sender also means stop.
    let _ = stopped.wait_for(|stop| *stop).await;
}

async fn listen(address: std::net::SocketAddr, purpose: &'static str) -> Result<TcpListener, HubError> {
    TcpListener::bind(address).await.map_err(|source| HubError::Listen { address, what: purpose, source })
}

/// Locks the state folder so that only one hub uses it. The lock is released when the process ends.
fn lock_state(path: &Path) -> Result<File, HubError> {
    let state_error = |detail: String| HubError::State { path: path.to_owned(), detail };
    std::fs::create_dir_all(path).map_err(|e| state_error(e.to_string()))?;
    let lock = File::create(path.join("lock")).map_err(|e| state_error(e.to_string()))?;
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(|_| {
        state_error("another hub uses it; stop that one first, or name another folder".into())
    })?;
    Ok(lock)
}

struct Tree {
    root: SupervisorSpec,
    home: HomeRef,
    faults: Faults,
    learner: Option<codeco_fabric::supervision::ChildRef<LearnerMessage>>,
}

/// Builds the supervision tree: links, identity, network measurement (`netma`), the learner (`pdlc`), and
/// application management (`acm`) with the home and its view of clusters.
fn build_supervision_tree(
    config: &HubConfig,
    member: &Arc<Member>,
    registrar: &Registrar,
    keys: &Arc<Keys>,
    tokens: &Arc<ApiTokens>,
) -> Tree {
    let policy = Policy::default();
    let seed = member.seed();
    let supervisor = |name: &str, children| SupervisorSpec::new(name, Strategy::OneForOne, children);
    let links_observer: Arc<dyn LinksObserver> =
        Arc::new(observer::HubObserver { member: Arc::clone(member) });
    // A hub is given no addresses to dial.
    let (hubs, peers, relays) = (codeco_fabric::process::Hubs::default(), Vec::new(), Vec::new());
    let links_config = LinksConfig {
        hubs,
        peers,
        relays,
        observer: links_observer,
        membership: config.membership,
        neighbours: 0,
        seed,
    };
    let (links, links_ref) = links_child(Arc::clone(&member.shared_state), links_config, policy);

    let (home, home_ref) = home_child(&config.state, member, seed, policy);
    member.shared_state.router.set_cores(Cores { ledger: None, elector: None, home: Some(home_ref.clone()) });
    let clusters = {
        let (member, home) = (Arc::clone(member), home_ref.clone());
        let interval = IntervalBounds { min: Duration::from_millis(50), max: Duration::from_secs(1) };
        let triggers = vec![
            member.shared_state.subscribe_fleet_changes(),
            member.shared_state.sessions.subscribe_changes(),
        ];
        change_driven_child("clusters", policy, interval, triggers, move || {
            update_home(&member.shared_state, &home);
            async { Ok(()) }.boxed()
        })
    };
    let netma = netma_child(&NetworkMonitor::of(member), policy, config.membership.period, |_| {});
    let identity = {
        let (config, member, keys) = (config.clone(), Arc::clone(member), Arc::clone(keys));
        let trust = keys.authority.trust();
        let updater = Arc::new(TrustUpdater::new(&keys.authority.trust_path(), trust.version()));
        periodic_child("identity", policy, Duration::from_secs(1), move || {
            let (config, member, keys) = (config.clone(), Arc::clone(&member), Arc::clone(&keys));
            let updater = Arc::clone(&updater);
            async move {
                keys.tick(&config, &member)?;
                updater.tick(&member, IdentityState::default()).await
            }
            .boxed()
        })
    };
    let faults = Faults::new(config.faults, member);
    let learner = (config.learning != Learning::Off).then(|| {
        let training = TrainingConfig { seed, ..TrainingConfig::default() };
        let learner_config = LearnerConfig { step_ms: config.load_step_ms, training };
        learner_child(learner_config, member, config.state.join("model"), policy)
    });
    let inspector = inspector::HubInspector {
        registrar: registrar.clone(),
        clock: keys.clock.clone(),
        certificate_life: config.certificate_life,
        identity: member.shared_state.own.clone(),
        links: links_ref,
    };
    let gate = OrderGate { member: Arc::clone(member), tokens: Arc::clone(tokens), inner: inspector };
    // Cannot fail: this process builds only one tree.
    let _ = member.shared_state.inspector.set(Arc::new(gate));
    let tokens = tokens_child(member, tokens, policy);
    let acm = supervisor("acm", vec![home, clusters, tokens]);
    let mut children = vec![links, identity, netma, acm.into_child(policy)];
    let (learner_spec, learner) = learner.unzip();
    children.extend(learner_spec.map(|spec| supervisor("pdlc", vec![spec]).into_child(policy)));
    let root = supervisor("hub", children);
    Tree { root, home: home_ref, faults, learner }
}

/// The hub's authority and its own certificate, with the state needed to keep them up to date.
struct Keys {
    authority: Arc<Authority>,
    slot: Arc<CredentialsSlot>,
    clock: TrustClock,
    clock_file: ClockFile,
    /// Version of the trust list last written to the administrator's file.
    admin_file_version: AtomicU64,
}

impl Keys {
    /// Updates the administrator's file, advances the replacement of the authority by a successor, and renews
    /// the hub's certificate when it is due.
    fn tick(&self, config: &HubConfig, member: &Member) -> Result<(), String> {
        let version = self.authority.trust().version();
        if self.admin_file_version.load(Ordering::Relaxed) != version {
            identity::refresh_access(config, &self.authority.pem())?;
            self.admin_file_version.store(version, Ordering::Relaxed);
        }
        self.clock_file.persist_if_due().map_err(|e| e.to_string())?;
        if let Some(description) = self.authority.step(|| trust_statuses(&member.shared_state))? {
            member.events.record(NewEvent {
                kind: EventType::Normal,
                reason: "AuthorityHandover",
                object_kind: "Member",
                object: member.name.clone(),
                message: description.to_owned(),
            });
        }
        // A member that joins after a hand-over trusts only the new authority, so that one signs the rules too.
        let ca = self.authority.ca();
        if ca.key_hash() == self.authority.trust().active()
            && let Some(rules) = member.rules().signed().filter(|rules| !rules.is_signed_by(ca.certificate()))
        {
            codeco_fabric::rules::adopt(member, self.authority.sign_rules(rules.version + 1, rules.text)?)?;
        }
        let current = self.slot.get();
        let is_from_active_ca = current.ca_key_hash() == self.authority.trust().active();
        if is_from_active_ca && self.clock.now() < current.renew_at() {
            return Ok(());
        }
        let own = &member.shared_state.own;
        let renewed =
            identity::renew_own(config, &self.authority, own, &self.clock).map_err(|e| e.to_string())?;
        member.update(|fact| fact.certificate_expires = renewed.validity().not_after);
        member.shared_state.transport.renew(renewed.clone());
        self.slot.set(renewed);
        Ok(())
    }
}

/// Returns the function that collects the hub's metrics.
fn samples(member: Arc<Member>, home: HomeRef, refusals: Arc<Refusals>) -> Samples {
    let runtime = tokio::runtime::Handle::current();
    Arc::new(move || {
        let mut metrics = member.metrics();
        metrics.push(refusals_metric(&refusals));
        metrics.extend(cluster_metrics(&member));
        metrics.extend(app_metrics(&runtime, &home));
        metrics.push(member.components.get::<DuplicateReplicas>().metric());
        metrics
    })
}
