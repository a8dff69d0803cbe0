//! The hub's process: its startup and shutdown. `tree` lists its actors.

mod authority;
mod classes;
mod history;
mod identity;
mod inspector;
mod observer;
mod options;
mod tree;

use std::fs::File;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use codeco_actors::acm::access::publish_api_address;
use codeco_actors::acm::answers::trust_statuses;
use codeco_api::{ApiTokens, ApiTokensError};
use codeco_fabric::classes::Classes;
use codeco_fabric::documents::{Document, adopt};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{
    ConditionKind, Conditions, DiskReserve, Member, MemberConfig, MemberError, Port,
};
use codeco_fabric::rules::Rules;
use codeco_protocol::api::EventType;
use codeco_transport::identity::{
    Ca, CaError, ClockFile, CredentialsError, CredentialsSlot, IssueError, JoinHandler, KeyError,
    RenewHandler, SignedDocument, TokenBookError, TrustClock,
};
use futures::future::BoxFuture;
use tokio::net::TcpListener;

use crate::backup::{self, Folders, swap};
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

async fn run_until(mut config: HubConfig, shutdown: BoxFuture<'static, ()>) -> Result<(), HubError> {
    config.warnings.iter().for_each(|warning| tracing::warn!("configuration: {warning}"));
    let _lock = lock_state(&config.state)?;
    swap::complete(&Folders::of(&config)).map_err(|error| HubError::State {
        path: config.state.clone(),
        detail: format!("its restore cannot be completed: {error}"),
    })?;
    let reserve = DiskReserve::open(&config.state);
    let mut replaced_addresses = Vec::new();
    if config.state.join(ADMIN_FILE).exists() {
        let ports =
            [(Port::Hub, &mut config.listen), (Port::Api, &mut config.api), (Port::Health, &mut config.http)];
        replaced_addresses
            .extend(ports.into_iter().filter_map(|(port, address)| port.make_available(address)));
    }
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
        privacy: None,
        name: config.name.to_string(),
        state: config.state.clone(),
        listen: config.listen,
        advertise: None,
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
    Conditions::raise(&member, ConditionKind::AddressUnavailable, &replaced_addresses);
    classes::start(&member, &authority, config.source_classes.as_deref());
    config
        .relay_rate
        .into_iter()
        .for_each(|rate| member.shared_state.transport.relaying().set_trunk_rate(rate));
    let has_labels = crate::ocm::restore_labels(&member).map_err(HubError::Ocm)?;
    if let Some(client) = kubernetes.clone().filter(|_| config.ocm_addon && !has_labels) {
        crate::ocm::fetch_labels(client, Arc::clone(&member)).await.map_err(HubError::Ocm)?;
    }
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
    let keys = Keys { authority, slot, clock, clock_file: time, admin_file_version: AtomicU64::new(0) };
    let parts = tree::HubParts { registrar, keys, tokens, api, http, kubernetes, reserve };
    let (root, health) = tree::build(&config, &member, parts)?;
    let root = member.supervise(root).await.map_err(|e| HubError::Tree(e.to_string()))?;
    publish_api_address(&member, api_address);
    tracing::info!(name = %config.name, address = ?member.shared_state.address(), api = %api_address,
        admin = %admin.display(), "hub runs");
    let is_restore = tokio::select! {
        () = shutdown => false,
        () = restore_requested(&config.state) => true,
    };

    tracing::info!(is_restore, "hub stops");
    root.stop().await;
    health.serve_during(member.leave()).await;
    if is_restore {
        let detail = format!("start the hub again to complete its restore: {}", restart_process());
        return Err(HubError::State { path: config.state, detail });
    }
    Ok(())
}

async fn restore_requested(state: &Path) {
    while !swap::is_pending(state) {
        tokio::time::sleep(backup::POLL_INTERVAL).await;
    }
}

/// Replaces this process with a new hub, so that no task of this one writes to the restored state. Returns only if that
/// fails.
fn restart_process() -> std::io::Error {
    match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program).args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    }
}

async fn listen(address: std::net::SocketAddr, purpose: &'static str) -> Result<TcpListener, HubError> {
    TcpListener::bind(address).await.map_err(|source| HubError::Listen { address, what: purpose, source })
}

/// Locks the state folder so that only one hub uses it. The lock is released when the process ends.
pub(crate) fn lock_state(path: &Path) -> Result<File, HubError> {
    let state_error = |detail: String| HubError::State { path: path.to_owned(), detail };
    codeco_fabric::process::make_private(path).map_err(|e| state_error(e.to_string()))?;
    let lock = File::create(path.join("lock")).map_err(|e| state_error(e.to_string()))?;
    rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive).map_err(|_| {
        state_error("another hub uses it; stop that one first, or name another folder".into())
    })?;
    Ok(lock)
}

/// Signs a document that another authority has signed: a member that joins after a hand-over trusts only the new one.
fn sign_anew<D: Document>(member: &Member, ca: &Ca) -> Result<(), String> {
    let Some(old) = D::store(member).signed().filter(|old| !old.is_signed_by(D::KIND, ca.certificate()))
    else {
        return Ok(());
    };
    let signed = SignedDocument::sign(D::KIND, old.version + 1, old.text, ca).map_err(|e| e.to_string())?;
    adopt::<D>(member, signed)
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
        self.clock_file.persist_if_due();
        if let Some(description) = self.authority.step(|| trust_statuses(&member.shared_state))? {
            member.events.record(NewEvent {
                kind: EventType::Normal,
                reason: "AuthorityHandover",
                object_kind: "Member",
                object: member.name.clone(),
                message: description.to_owned(),
            });
        }
        let ca = self.authority.ca();
        if ca.key_hash() == self.authority.trust().active() {
            sign_anew::<Rules>(member, &ca)?;
            sign_anew::<Classes>(member, &ca)?;
        }
        let current = self.slot.get();
        let is_from_active_ca = current.ca_key_hash() == self.authority.trust().active();
        let now = self.clock.now();
        if is_from_active_ca && now < current.renew_at() && !TrustClock::is_postdated(current.validity(), now)
        {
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
