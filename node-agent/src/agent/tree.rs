//! The agent's tree of actors. Each component builds its own subtree; this file hands it its part of the
//! configuration and of the node.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::Acm;
use codeco_actors::acm::access::publish_api_address;
use codeco_actors::acm::answers::MemberFleet;
use codeco_actors::acm::orders::OrderGate;
use codeco_actors::acm::serve::ApiParts;
use codeco_actors::netma::channels::Capacities;
use codeco_actors::swm::{AgentWatcher, ElectorRef, LocalNode, Swm, SwmConfig, remembered_peers};
use codeco_actors::{mdm, netma, pdlc};
use codeco_api::{ApiTokens, Refusals};
use codeco_fabric::cores::router::Cores;
use codeco_fabric::peers::{LinksConfig, LinksObserver, links_child};
use codeco_fabric::process::{Faults, HealthServer, IntervalBounds, Member, change_driven_child};
use codeco_fabric::supervision::{ChildSpec, Policy, Strategy, SupervisorSpec};
use codeco_fabric::traces;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::ids::ClusterName;
use futures::FutureExt as _;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};

use super::channels::Carrier;
use super::energy::{Energy, energy_child};
use super::inspector::AgentInspector;
use super::metrics::Exporter;
use super::node::Node;
use super::renewal::Renewals;
use super::runtime::RuntimeHandle;
use super::workloads::Workloads;
use super::{AgentConfig, AgentError, RuntimeKind, claims, exec, measured, standing_token, topology};
use crate::replica::RuntimeEvent;

/// Name of the file with the hashes of the API tokens that hubs have issued.
pub const TOKENS_FILE: &str = "hub-tokens.json";

pub(super) struct AgentTree {
    pub(super) root: SupervisorSpec,
    pub(super) health: HealthServer,
    /// Notified when an operator asks this node to stop permanently.
    pub(super) leave_requested: Arc<Notify>,
    pub(super) watcher: Arc<AgentWatcher>,
    pub(super) elector: ElectorRef,
    pub(super) workloads: Arc<Workloads>,
}

/// Binds the agent's TCP ports and builds its tree. Call it once: it fills the member's references to actors.
pub(super) async fn build(
    config: &AgentConfig,
    cluster: &ClusterName,
    member: &Arc<Member>,
    runtime: &RuntimeHandle,
    events: mpsc::Receiver<RuntimeEvent>,
    renewals: &Arc<Renewals>,
    trainer: Vec<OsString>,
) -> Result<AgentTree, AgentError> {
    let http = TcpListener::bind(config.http)
        .await
        .map_err(|source| AgentError::Http { address: config.http, source })?;
    let tokens = open_tokens(config)?;
    let faults = Faults::new(config.faults, member);
    let kubernetes = runtime.kubernetes();
    let workloads = Workloads::new(runtime.runtime(), Arc::clone(member), config.source_folders.dev.clone());
    if let Some(images) = runtime.images() {
        workloads.images.get_or_init(|| Arc::clone(images));
    }
    let energy = Energy::open(config, kubernetes.cloned());
    let capacities = Capacities { link: config.traits.link, uplink: config.uplink };
    let region = config.cluster_labels.iter().find(|(key, _)| key == REGION_LABEL).map(|(_, it)| it.clone());
    let carrier = Carrier::new(member, runtime.ground(config, &workloads), &workloads, capacities, region);
    // The carrier holds the member, which must not hold it in turn.
    let carried = Arc::downgrade(&carrier);
    codeco_actors::acm::doctor::set_channels(member, move || {
        carried.upgrade().map_or_default(|carrier| carrier.views())
    });

    let (node, mut node_actors) =
        Node::new(&workloads, events, &carrier, config.capacity.clone(), kubernetes);
    if let Some(link) = runtime.guard_link() {
        node_actors.before_ledger.insert(0, link);
    }
    let scheduler = node.scheduler();
    let cluster_watch = kubernetes.zip(node.watch_cluster());
    let swm =
        Swm::new(&swm_config(config, cluster), member, &(Arc::new(node) as Arc<dyn LocalNode>), node_actors);

    let mut connectors = vec![energy_child(config, &energy, &workloads, &swm.ledger)];
    connectors.extend(energy.carbon.child(member, &swm.elector, config.energy.period));
    if matches!(config.runtime, RuntimeKind::Process | RuntimeKind::Containers) {
        connectors.push(claims::child(&config.state, member, &swm.watcher, &swm.elector));
    }
    if let Some((runtime, (lost_nodes, in_touch))) = cluster_watch {
        connectors.push(super::deleted_nodes::child(runtime.client(), member, lost_nodes, &swm.elector));
        connectors.push(crate::scheduler::leaderless_child(runtime.client(), cluster.clone(), in_touch));
    }
    let mdm = mdm::subtree(member, host_config(config, &workloads, runtime), &swm.ledger, connectors);

    let mut network = vec![netma::recall_child(&member.shared_state, &config.state), carrier.subtree()];
    network.extend(carrier.way_in_child(config, member, &swm.watcher));
    network.extend(kubernetes.map(|runtime| topology::child(runtime.client(), &swm)));
    let netma = netma::subtree(member, config.membership.period, Some(swm.ledger.clone()), network);

    let mut acm = Acm::new(member, &tokens);
    let pdlc = pdlc::node_subtree(
        &pdlc_config(config, cluster, trainer),
        member,
        &swm,
        &acm.home,
        (measured::node(&workloads), Arc::clone(&carrier) as _),
    );
    let refusals = add_api(&mut acm, config, member, faults.clone()).await?;

    let run_log = Arc::clone(&workloads.run_log);
    let exporter = Exporter::open(config, member, acm.home.clone(), energy, Arc::clone(&carrier), run_log);
    let health = HealthServer::new(http, member.readiness.clone(), exporter.samples(refusals));
    let links_config = links_config(config, member, &swm);
    let (links, links_ref) = links_child(Arc::clone(&member.shared_state), links_config, Policy::default());

    let lan = kubernetes.is_none().then(|| super::lan::child(config, member, links_ref.clone())).flatten();

    super::tunnels::offer(&workloads, &carrier);
    let leave_requested = Arc::new(Notify::new());
    let inspector = AgentInspector {
        sessions: exec::Sessions::default(),
        carrier,
        member: Arc::clone(member),
        workloads: Arc::clone(&workloads),
        cluster: cluster.clone(),
        faults,
        elector: swm.elector.clone(),
        links: links_ref,
        rebalancer: swm.rebalancer,
        scheduler,
        leave_requested: Arc::clone(&leave_requested),
    };
    let gate = OrderGate { member: Arc::clone(member), tokens, inner: inspector };
    member.shared_state.inspector.get_or_init(|| Arc::new(gate));
    member.hubs.get_or_init(|| config.hubs.clone());
    workloads.ledger.get_or_init(|| swm.ledger.clone());
    let router = &member.shared_state.router;
    if let Some(clusters) = &config.accept_homes {
        router.accept_homes_only_in(clusters.clone());
    }
    router.set_cores(Cores {
        ledger: Some(swm.ledger),
        elector: Some(swm.elector.clone()),
        home: Some(acm.home.clone()),
    });

    // Children stop from the last to the first: the API before what serves it, and health after all.
    let mut children = vec![health.child(), member.reports.clone()];
    children.extend(config.hubs.child(config.listen));
    children.extend([links, identity_child(renewals, member, &swm.watcher)]);
    children.extend(config.traces.as_ref().map(|to| traces::child(member, to, config.fleet.as_deref())));
    children.extend(runtime.subtree());
    children.extend(runtime.images().map(|images| images.subtree(member)));
    children.extend(
        kubernetes.and_then(|runtime| standing_token::child(config, runtime.client(), member, &swm.watcher)),
    );
    children.extend([mdm, netma, swm.child, pdlc]);
    children.extend(exporter.children());
    children.extend(lan);
    children.push(acm.into_child());
    Ok(AgentTree {
        root: SupervisorSpec::new("agent", Strategy::OneForOne, children),
        health,
        workloads,
        leave_requested,
        watcher: swm.watcher,
        elector: swm.elector,
    })
}

fn open_tokens(config: &AgentConfig) -> Result<Arc<ApiTokens>, AgentError> {
    let path = config.state.join(TOKENS_FILE);
    let opened = ApiTokens::open_cache(&path).or_else(|error| {
        tracing::warn!(%error, "the API accepts no token until a hub has sent them again");
        // The second try reports what prevents this.
        let _ = std::fs::remove_file(&path);
        ApiTokens::open_cache(&path)
    });
    opened
        .map(Arc::new)
        .map_err(|e| AgentError::State { path: path.display().to_string(), detail: e.to_string() })
}

/// Binds and adds the API, if it has an address. Returns its counts of refusals.
async fn add_api(
    acm: &mut Acm,
    config: &AgentConfig,
    member: &Arc<Member>,
    faults: Faults,
) -> Result<Option<Arc<Refusals>>, AgentError> {
    let Some(address) = config.api else { return Ok(None) };
    let failed = |detail| AgentError::Api { address, detail };
    let listener = TcpListener::bind(address).await.map_err(|e| failed(e.to_string()))?;
    publish_api_address(member, config.api_advertise.or(listener.local_addr().ok()).unwrap_or(address));
    // Only a hub has a registrar, which admits members, and a certificate authority.
    let fleet = MemberFleet {
        member: Arc::clone(member),
        home: acm.home.clone(),
        registrar: None,
        faults,
        authority: None,
        objects: Default::default(),
    };
    let slot = member.shared_state.transport.credentials_slot();
    let parts =
        ApiParts { listener, slot, names: config.api_names.clone(), fleet: Arc::new(fleet), provider: None };
    acm.add_api(parts).map(Some).map_err(failed)
}

fn swm_config(config: &AgentConfig, cluster: &ClusterName) -> SwmConfig {
    SwmConfig {
        state: config.state.clone(),
        name: config.name.clone(),
        cluster: cluster.clone(),
        cluster_labels: config.cluster_labels.clone(),
        power: config.power,
        traits: config.traits,
        uplink: config.uplink,
        lease: config.lease,
        failover: config.failover,
        membership: config.membership,
        restart_grace: config.restart_grace,
        shares_service_names: config.runtime == super::RuntimeKind::Kubernetes,
        may_grow: config.runtime == super::RuntimeKind::Kubernetes && config.placeholders.is_some(),
        moves_per_second: config.moves_per_second,
        moves_per_hour: config.moves_per_hour,
        rebalance_every: config.rebalance_every,
    }
}

fn host_config(config: &AgentConfig, workloads: &Workloads, runtime: &RuntimeHandle) -> mdm::HostConfig {
    mdm::HostConfig {
        runtime: format!("{:?}", config.runtime).to_lowercase(),
        sets_limits: workloads.runtime.sets_limits(),
        data_sources: config.data_sources.clone(),
        declared_capacity: (config.runtime != RuntimeKind::Kubernetes).then(|| config.capacity.clone()),
        configured_labels: config.configured_labels.clone(),
        runtime_labels: runtime.watch_labels(),
        folders: config.source_folders.clone(),
    }
}

fn pdlc_config(config: &AgentConfig, cluster: &ClusterName, trainer: Vec<OsString>) -> pdlc::NodeConfig {
    pdlc::NodeConfig {
        cluster: cluster.clone(),
        learning: config.learning,
        load_step_ms: config.load_step_ms,
        usage_hour_ms: config.usage_hour_ms,
        load_replay: config.load_replay.clone(),
        scaling: pdlc::scaling::ScalingConfig {
            prometheus: config.prometheus.clone(),
            has_direct_callers: config.runtime == RuntimeKind::Kubernetes,
        },
        federation: config
            .federation_group
            .clone()
            .map(|group| pdlc::federation::FederationConfig { group, trainer }),
    }
}

fn links_config(config: &AgentConfig, member: &Member, swm: &Swm) -> LinksConfig {
    LinksConfig {
        hubs: config.hubs.clone(),
        peers: remembered_peers(&config.state, &config.peers),
        relays: config.relays.clone(),
        observer: Arc::clone(&swm.watcher) as Arc<dyn LinksObserver>,
        membership: config.membership,
        neighbours: config.neighbours,
        seed: member.seed(),
    }
}

/// Builds the actor that renews the certificate and keeps the trust list up to date.
fn identity_child(renewals: &Arc<Renewals>, member: &Arc<Member>, watcher: &Arc<AgentWatcher>) -> ChildSpec {
    let (renewals, member, watcher) = (Arc::clone(renewals), Arc::clone(member), Arc::clone(watcher));
    let intervals = IntervalBounds { min: Duration::from_millis(250), max: Duration::from_secs(1) };
    let triggers = vec![
        member.shared_state.subscribe_fleet_changes(),
        member.shared_state.subscribe_certificate_changes(),
    ];
    change_driven_child("identity", Policy::default(), intervals, triggers, move || {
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
