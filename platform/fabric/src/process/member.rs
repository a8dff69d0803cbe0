//! A member of the fleet: its endpoint, sessions, router, shared state, event and decision logs, and
//! readiness.
//!
//! A session is the stream that carries control messages between the actors of two members. The router passes
//! those messages to and from the cores.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use codeco_protocol::api::{ComplianceView, EventType};
use codeco_protocol::extension::Extensions;
use codeco_protocol::gossip::{AdvertisedAddress, Fact, FactKey, MemberFact};
use codeco_protocol::ids::{AppName, AppUid, Identity, Namespace, ReplicaId};
use codeco_protocol::token::Term;
use codeco_protocol::units::WallTime;
use codeco_session::{Sessions, StartError};
use codeco_transport::identity::{Credentials, JoinHandler, RenewHandler, Trust, TrustClock};
use codeco_transport::{BindError, CloseReason, Limits, Transport, TransportConfig};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::app_names::AppNames;
use super::metrics::Metric;
use super::readiness::Readiness;
use super::reports;
use crate::classes::{ClassStore, Classes};
use crate::cores::router::ControlRouter;
use crate::documents::announce;
use crate::evidence::{AuditEntry, AuditTrail, DecisionLog, EventLog, NewEvent};
use crate::mailbox::Introspection;
use crate::parcels::ParcelStore;
use crate::peers::{Components, SharedState};
use crate::privacy::Privacy;
use crate::process::catalog;
use crate::rules::{Rules, RulesStore};
use crate::supervision::{ChildSpec, Supervisor, SupervisorHandle, SupervisorSpec, Tree};

/// Maximum size of a control message; the largest is the report of a full node.
const SESSION_MESSAGE_MAX: usize = 1 << 20;

/// Maximum number of connections, and of sessions. A hub has one for each node, and a lead for each of its own.
const PEERS_MAX: usize = 16_384;

/// Configuration of a member.
#[derive(Debug, Clone)]
pub struct MemberConfig {
    /// Display name.
    pub name: String,
    /// Folder for all persistent state.
    pub state: PathBuf,
    /// UDP address.
    pub listen: SocketAddr,
    /// The UDP address for other clusters, if it differs from `listen`.
    pub advertise: Option<SocketAddr>,
    /// True if members of other clusters cannot dial `listen`.
    pub dial_out_only: bool,
    /// Start of the member's current life. Always later than any earlier life, even if the wall clock went
    /// back.
    pub began: WallTime,
    /// Readiness conditions, each with the reason why it is not met at the start.
    pub conditions: Vec<(&'static str, &'static str)>,
    /// True if faults may be injected.
    pub faults: bool,
    /// The trusted authorities and the revocations.
    pub trust: Trust,
    /// Renews other members' certificates, if this member may do so.
    pub renew: Option<Arc<dyn RenewHandler>>,
    /// An agent's own setting of privacy, if it has one.
    pub privacy: Option<crate::privacy::Setting>,
}

/// Failure to start a member.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The endpoint could not be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The actor sessions could not be started.
    #[error(transparent)]
    Sessions(#[from] StartError),
    /// The state folder is not usable.
    #[error("state folder {path}: {source}")]
    State {
        /// The folder.
        path: PathBuf,
        /// The system's error.
        source: std::io::Error,
    },
}

/// The state and services that every hub and agent process has.
pub struct Member {
    /// Its name.
    pub name: String,
    /// The state that its actors share.
    pub shared_state: Arc<SharedState>,
    /// The log of events.
    pub events: EventLog,
    /// The log of placement decisions.
    pub decisions: DecisionLog,
    /// The exporter of its spans, if traces are on.
    pub traces: OnceLock<Arc<crate::traces::Exporter>>,
    /// The audit trail.
    pub audit: Arc<AuditTrail>,
    /// Its actors.
    pub actors: Introspection,
    /// The process's readiness conditions.
    pub readiness: Readiness,
    /// Folder for all persistent state.
    pub state: PathBuf,
    /// The contents of the objects that travel with applications.
    pub parcels: ParcelStore,
    /// Hubs it dials, if it dials any.
    pub hubs: OnceLock<super::Hubs>,
    /// True if members of other clusters cannot dial this one.
    pub dial_out_only: bool,
    /// The components' state.
    pub components: Components,
    /// The subtree that reports on connections and sessions, for the root of its tree.
    pub reports: ChildSpec,
    classes: ClassStore,
    fact: Mutex<MemberFact>,
    names: Mutex<AppNames>,
}

impl Member {
    /// Binds the endpoint and starts the sessions; no actor runs yet. `join` admits new members, if this one
    /// may do so. The future is boxed so that this code is compiled here and not in every crate that starts a
    /// member.
    ///
    /// # Errors
    /// [`MemberError`]; nothing runs then.
    pub fn start(
        config: MemberConfig,
        credentials: &Credentials,
        clock: TrustClock,
        join: Option<Arc<dyn JoinHandler>>,
    ) -> BoxFuture<'_, Result<Arc<Self>, MemberError>> {
        Box::pin(Self::start_unboxed(config, credentials, clock, join))
    }

    async fn start_unboxed(
        config: MemberConfig,
        credentials: &Credentials,
        clock: TrustClock,
        join: Option<Arc<dyn JoinHandler>>,
    ) -> Result<Arc<Self>, MemberError> {
        let events = EventLog::open(&config.name, &config.state.join("events.jsonl"));
        let decisions = DecisionLog::open(&config.state.join("decisions.jsonl"));
        let (refusal_sender, refusal_receiver) = mpsc::channel(256);
        let mut transport_config = TransportConfig::new(config.listen);
        transport_config.clock = clock.clone();
        transport_config.trust = Some(config.trust);
        transport_config.renew = config.renew;
        transport_config.join = join;
        transport_config.refusals = Some(refusal_sender);
        transport_config.faults = config.faults;
        // Members exchange small messages, over as many connections as a lead has nodes or a hub members.
        transport_config.limits =
            Limits { connections_max: PEERS_MAX, batches_packets: false, ..Limits::default() };
        transport_config.life = config.began.0;
        let transport = Transport::bind(transport_config, credentials)?;
        let own = transport.identity();
        let damaged = |why: String| MemberError::State {
            path: config.state.clone(),
            source: std::io::Error::other(why),
        };
        let rules = RulesStore::open(&config.state).map_err(damaged)?;
        let classes = ClassStore::open(&config.state).map_err(damaged)?;
        let privacy =
            if own.is_hub() { Privacy::default() } else { Privacy::of_agent(&config.state, config.privacy) };
        let router = ControlRouter::with_settings(own.clone(), rules, privacy);
        let audit = Arc::new(AuditTrail::new(&config.state.join("audit")));
        {
            let (events, audit, clock) = (events.clone(), Arc::clone(&audit), clock.clone());
            let name =
                own.cluster().map_or(config.name.clone(), |cluster| format!("{cluster}/{}", config.name));
            router.on_refusal(move |from, description| {
                events.record(message_refused(from, description));
                audit.record_refusal(&AuditEntry::of_member(clock.now(), name.clone(), from, description));
            });
        }
        let handler = Arc::clone(&router);
        let limits = codeco_session::Limits {
            message_bytes_max: SESSION_MESSAGE_MAX,
            backlog_bytes_max: 4 << 20,
            sessions_max: PEERS_MAX,
            ..codeco_session::Limits::default()
        };
        let (sessions, session_events) = Sessions::start(&own, limits, move |from, batch| {
            let receiver = Arc::clone(&handler);
            Box::pin(async move { receiver.receive(from, batch).await })
        })
        .await?;
        router.set_sessions(sessions.clone());
        let shared_state = SharedState::new(transport, router, sessions, config.began.0);
        let actors = Introspection::default();
        let readiness = Readiness::new(&config.conditions, actors.clone());
        let fact = MemberFact {
            name: config.name.clone(),
            address: shared_state.address(),
            version: env!("CARGO_PKG_VERSION").into(),
            // A life stays in the future after one start with a clock that was ahead.
            started: config.began.min(clock.now()),
            not_ready: Some("starting".into()),
            certificate_expires: credentials.validity().not_after,
            lead: None,
            cut_off: false,
            node: None,
            term: Term::default(),
            pid: std::process::id(),
        };
        let reports = reports::child(&events, refusal_receiver, session_events, &shared_state.sessions);
        let member = Self {
            name: config.name,
            parcels: ParcelStore::open(&config.state),
            state: config.state,
            hubs: OnceLock::new(),
            traces: OnceLock::new(),
            dial_out_only: config.dial_out_only && config.advertise.is_none(),
            shared_state,
            events,
            decisions,
            audit,
            components: Components::default(),
            reports,
            actors,
            readiness,
            classes,
            fact: Mutex::new(fact),
            names: Mutex::default(),
        };
        // Publish the certificate first, so that peers learn this member's key before any other fact.
        super::identity::publish(&member, super::IdentityState::default());
        // Members of 0.3.0 read only the fact, so they keep using a relay.
        if config.dial_out_only || config.advertise.is_some() {
            let advertised =
                config.advertise.map(|address| AdvertisedAddress { address: address.to_string() });
            member.shared_state.publish(|facts| {
                facts.set(&FactKey::Dialable, Fact::Dialable(false));
                facts.set_fields(&FactKey::Dialable, advertised.as_ref().map_or_default(Extensions::of));
            });
        }
        member.shared_state.publish_fact(&FactKey::Frugal, Fact::Frugal);
        member.shared_state.review_privacy();
        announce::<Rules>(&member);
        announce::<Classes>(&member);
        // An empty change publishes the initial fact.
        member.update(|_| {});
        Ok(Arc::new(member))
    }

    /// Returns a seed for jitter that differs between members: the upper half of the random id.
    #[must_use]
    pub fn seed(&self) -> u64 {
        u64::try_from(self.shared_state.own.id.0 >> 64).unwrap_or(0)
    }

    /// Starts this member's tree of actors. Their failures become its events.
    ///
    /// # Errors
    /// If ractor refuses to start the root; nothing runs then.
    pub async fn supervise(
        self: &Arc<Self>,
        root: SupervisorSpec,
    ) -> Result<SupervisorHandle, ractor::SpawnErr> {
        self.recall_actor_failures();
        let member = Arc::clone(self);
        let observer = Arc::new(move |event| member.report_supervision(event));
        Supervisor::start(root, Tree { actors: self.actors.clone(), observer, seed: self.seed() }).await
    }

    /// Returns the fleet's rules, as this member has them.
    #[must_use]
    pub fn rules(&self) -> &RulesStore {
        &self.shared_state.router.rules
    }

    /// Judges this member by the fleet's rules of compliance. Returns `None` for a hub, and without such rules.
    #[must_use]
    pub fn compliance(&self) -> Option<ComplianceView> {
        let rules = self.rules().get().filter(|rules| !rules.compliance.is_empty())?;
        Some(ComplianceView::of(&rules.compliance, self.fact.lock().node.as_ref()?))
    }

    /// Returns the fleet's classes of sources, as this member has them.
    #[must_use]
    pub fn classes(&self) -> &ClassStore {
        &self.classes
    }

    /// Returns the name by which the fleet knows this member: `CLUSTER/NODE`, or that of a hub.
    #[must_use]
    pub fn full_name(&self) -> String {
        self.shared_state
            .own
            .cluster()
            .map_or(self.name.clone(), |cluster| format!("{cluster}/{}", self.name))
    }

    /// Remembers an application's name, so that events about its replicas can name it.
    pub fn learn_app(&self, uid: AppUid, namespace: &Namespace, name: &AppName) {
        self.names.lock().learn(uid, namespace, name);
    }

    /// Returns the namespace of an application whose name this member has learned.
    #[must_use]
    pub fn namespace_of(&self, uid: AppUid) -> Option<Namespace> {
        self.names.lock().get(uid).map(|(namespace, _)| namespace)
    }

    /// Returns the display name of a replica: `app/service-0`.
    #[must_use]
    pub fn replica_name(&self, replica: &ReplicaId) -> String {
        match self.names.lock().get(replica.app) {
            Some((_, app)) => format!("{app}/{}-{}", replica.service, replica.index),
            None => replica.to_string(),
        }
    }

    /// Records an event about a replica, in the namespace of its application.
    pub fn record_about(&self, replica: &ReplicaId, kind: EventType, reason: &'static str, message: String) {
        let object = self.replica_name(replica);
        let event = NewEvent { kind, reason, object_kind: "Replica", object, message };
        self.events.record_in(self.namespace_of(replica.app), event);
    }

    /// Changes this member's own `MemberFact` and publishes it.
    pub fn update(&self, change: impl FnOnce(&mut MemberFact)) {
        // Peers and users wait for changes of readiness or address, so these are flushed early.
        let (fact, is_urgent) = {
            let mut fact = self.fact.lock();
            let before = (fact.not_ready.is_some(), fact.address);
            change(&mut fact);
            (fact.clone(), before != (fact.not_ready.is_some(), fact.address))
        };
        self.shared_state.publish_fact(&FactKey::Member, Fact::Member(Box::new(fact)));
        self.shared_state.review_privacy_if_undecided();
        if is_urgent {
            self.shared_state.flush_facts_soon();
        }
    }

    /// Publishes the readiness of this member.
    pub fn publish_readiness(&self) {
        let reasons = self.readiness.reasons();
        self.update(|fact| fact.not_ready = (!reasons.is_empty()).then(|| reasons.join("; ")));
    }

    /// Emits an event that a later process has this identity, and makes this process permanently unready.
    /// `effect` tells the user what follows from that.
    pub fn report_superseded(&self, object_kind: &'static str, effect: &str) {
        let message = format!(
            "a later process has its identity, as after cloning its disk: {effect}. If this is the one to stay, stop the \
             other and restart this one"
        );
        self.readiness.unmet("identity", &message);
        let (kind, reason, object) = (EventType::Warning, "Superseded", self.name.clone());
        self.events.record(NewEvent { kind, reason, object_kind, object, message });
    }

    /// Returns this member's own `MemberFact`.
    #[must_use]
    pub fn fact(&self) -> MemberFact {
        self.fact.lock().clone()
    }

    /// Closes all connections with a shutdown notice, and waits until that is sent.
    pub async fn leave(&self) {
        self.shared_state.sessions.stop().await;
        self.shared_state.transport.close_all(CloseReason::Shutdown).await;
    }

    /// Returns `true` while this member leads its cluster.
    #[must_use]
    pub fn is_lead(&self) -> bool {
        self.shared_state.own_fact(&FactKey::Cluster).is_some()
    }

    /// Metrics every process has.
    #[must_use]
    #[allow(clippy::cast_precision_loss)]
    pub fn metrics(&self) -> Vec<Metric> {
        let stats = self.shared_state.transport.stats();
        let refusals = stats
            .refusals()
            .map(|(reason, n)| (vec![("reason", reason.as_str().to_owned())], n as f64))
            .collect();
        let relay = self.shared_state.transport.relaying().stats();
        let relayed =
            self.shared_state.links().values().filter(|linked| linked.connection.is_relayed()).count();
        let passed = [("forwarded", relay.forwarded), ("sent", relay.sent), ("delivered", relay.delivered)];
        let packet_samples =
            passed.iter().map(|(what, n)| (vec![("result", (*what).to_owned())], *n as f64)).collect();
        let drops = relay
            .drops()
            .map(|(reason, n)| (vec![("reason", reason.as_str().to_owned())], n as f64))
            .collect();
        let router_counters = &self.shared_state.router.counters;
        let load = |counter: &std::sync::atomic::AtomicU64| {
            counter.load(std::sync::atomic::Ordering::Relaxed) as f64
        };
        let batches = vec![
            (vec![("result", "delivered".to_owned())], load(&router_counters.delivered)),
            (vec![("result", "lost".to_owned())], load(&router_counters.lost)),
            (vec![("result", "refused".to_owned())], load(&router_counters.refused)),
            (vec![("result", "skipped".to_owned())], load(&router_counters.skipped)),
            // Nothing is withheld any more, but the series is released.
            (vec![("result", "withheld".to_owned())], 0.0),
        ];
        let gossip_sent = self.shared_state.sent.counts();
        let gossip_samples =
            gossip_sent.map(|(kind, n)| (vec![("kind", kind.to_owned())], n as f64)).collect();
        let ready = if self.readiness.reasons().is_empty() { 1.0 } else { 0.0 };
        let file_system = rustix::fs::statvfs(&self.state).ok();
        let disk = |blocks: fn(&rustix::fs::StatVfs) -> u64| {
            let bytes = file_system.as_ref().map(|stat| blocks(stat).saturating_mul(stat.f_frsize) as f64);
            bytes.map(|bytes| (vec![], bytes)).into_iter().collect()
        };
        let certificate = self.shared_state.transport.credentials_slot().get();
        let seconds = |time: WallTime| vec![(vec![], time.0 as f64 / 1e3)];
        let (role, cluster) = match self.shared_state.own.cluster() {
            Some(cluster) => ("node", cluster.to_string()),
            None => ("hub", String::new()),
        };
        let info = vec![
            ("member", self.name.clone()),
            ("role", role.to_owned()),
            ("cluster", cluster),
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
        ];
        let mut metrics = vec![
            catalog::MEMBER_INFO.with(vec![(info, 1.0)]),
            catalog::CERTIFICATE_RENEWAL_TIMESTAMP_SECONDS.with(seconds(certificate.renew_at())),
            catalog::CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS.with(seconds(certificate.validity().not_after)),
            catalog::STATE_DISK_SIZE_BYTES.with(disk(|stat| stat.f_blocks)),
            catalog::STATE_DISK_FREE_BYTES.with(disk(|stat| stat.f_bavail)),
            catalog::READY.value(ready),
            catalog::LINKS.value(self.shared_state.links().len() as f64),
            catalog::LINKS_RELAYED.value(relayed as f64),
            catalog::RELAY_PACKETS.with(packet_samples),
            catalog::RELAY_FORWARDED_BYTES.value(relay.forwarded_bytes as f64),
            catalog::RELAY_PACKETS_DROPPED.with(drops),
            catalog::TRANSPORT_REFUSALS.with(refusals),
            catalog::GOSSIP_MESSAGES_SENT.with(gossip_samples),
            catalog::CONTROL_LETTERS.with(batches),
        ];
        metrics.push(catalog::SOURCE_CLASSES.value(self.classes.get().len() as f64));
        if let Some(ComplianceView { passed, failed, .. }) = self.compliance() {
            let results = failed
                .into_iter()
                .map(|rule| (rule.name, 1.0))
                .chain(passed.into_iter().map(|name| (name, 0.0)));
            let samples = results.map(|(name, value)| (vec![("rule", name)], value)).collect();
            metrics.push(catalog::COMPLIANCE_RULE_FAILED.with(samples));
        }
        metrics.extend(self.actor_metrics());
        metrics
    }
}

/// Returns the event for an authenticated member that sent a message it is not allowed to send.
fn message_refused(from: &Identity, description: &str) -> NewEvent {
    NewEvent {
        kind: EventType::Warning,
        reason: "MessageRefused",
        object_kind: "Member",
        object: from.to_string().trim_start_matches('/').to_owned(),
        message: format!("sent {description}"),
    }
}
