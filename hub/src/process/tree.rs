//! The hub's tree of actors. Each component builds its own subtree; this file hands it the parts that only a hub
//! has.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::acm::Acm;
use codeco_actors::acm::answers::{CertAuthority, MemberFleet};
use codeco_actors::acm::duplicates::DuplicateReplicas;
use codeco_actors::acm::home::HomeRef;
use codeco_actors::acm::metrics::{app_metrics, cluster_metrics};
use codeco_actors::acm::objects::KubernetesObjects;
use codeco_actors::acm::orders::OrderGate;
use codeco_actors::acm::serve::{ApiParts, refusals_metric};
use codeco_actors::{netma, pdlc};
use codeco_api::fleet::Fleet;
use codeco_api::{ApiTokens, Refusals};
use codeco_fabric::cores::router::Cores;
use codeco_fabric::peers::{LinksConfig, links_child};
use codeco_fabric::process::{
    Cadence, DiskReserve, Faults, HealthServer, Hubs, IdentityState, Member, Routine, Samples, TrustUpdater,
    routine_child, with_external_labels,
};
use codeco_fabric::supervision::{ChildSpec, Policy, Strategy, SupervisorSpec};
use codeco_fabric::traces;
use codeco_learning::evaluator::Learning;
use codeco_learning::usage::Pace;
use codeco_transport::identity::Registrar;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::inspector::HubInspector;
use super::observer::HubObserver;
use super::{HubConfig, HubError, Keys, history};
use crate::kubernetes::Server;
use crate::learner::{LearnerConfig, TrainingConfig, learner_child};
use crate::oidc::Verifier;

/// The things that the hub opens before its actors start, and that outlast their restarts.
pub(super) struct HubParts {
    pub(super) registrar: Registrar,
    pub(super) keys: Keys,
    pub(super) tokens: Arc<ApiTokens>,
    pub(super) api: TcpListener,
    pub(super) http: TcpListener,
    pub(super) kubernetes: Option<kube::Client>,
    pub(super) reserve: Option<DiskReserve>,
}

/// Builds the tree. Call it once: it fills the member's references to actors.
pub(super) fn build(
    config: &HubConfig,
    member: &Arc<Member>,
    parts: HubParts,
) -> Result<(SupervisorSpec, HealthServer), HubError> {
    let HubParts { registrar, keys, tokens, api, http, kubernetes, reserve } = parts;
    member.components.get_or_insert_with(|| config.registries.clone());
    member.components.get_or_insert_with(|| config.node_network);
    let mut acm = Acm::new(member, &tokens);
    // Without a cluster to serve, no object owns an application.
    let objects = match &kubernetes {
        Some(_) => KubernetesObjects::open(&config.state).map_err(|error| HubError::State {
            path: config.state.join(codeco_actors::acm::objects::FILE),
            detail: format!("{error}; delete the file, and the hub makes it anew from the cluster"),
        })?,
        None => KubernetesObjects::default(),
    };
    let fleet: Arc<dyn Fleet> = Arc::new(MemberFleet {
        member: Arc::clone(member),
        home: acm.home.clone(),
        registrar: Some(registrar.clone()),
        authority: Some(Arc::clone(&keys.authority) as Arc<dyn CertAuthority>),
        faults: Faults::new(config.faults, member),
        objects: objects.clone(),
    });
    if let Some(client) = kubernetes {
        add_kubernetes(&mut acm, config, member, client, Arc::clone(&fleet), objects);
    }
    let provider = Verifier::new(Arc::clone(member), config.sign_in_secret_file.clone());
    let api = ApiParts {
        listener: api,
        slot: Arc::clone(&keys.slot),
        names: config.api_names.clone(),
        fleet,
        provider: Some(provider),
    };
    let refusals = acm.add_api(api).map_err(HubError::Tls)?;

    let samples = samples(Arc::clone(member), acm.home.clone(), refusals);
    let samples = with_external_labels(samples, config.fleet.clone(), None);
    let health = HealthServer::new(http, member.readiness.clone(), samples);
    let (links, links_ref) =
        links_child(Arc::clone(&member.shared_state), links_config(config, member), Policy::default());

    let inspector = HubInspector {
        registrar,
        clock: keys.clock.clone(),
        certificate_life: config.certificate_life,
        identity: member.shared_state.own.clone(),
        links: links_ref,
        member: Arc::clone(member),
        standing_token_life: config.standing_token_life,
    };
    let gate = OrderGate { member: Arc::clone(member), tokens, inner: inspector };
    member.shared_state.inspector.get_or_init(|| Arc::new(gate));
    member.shared_state.router.set_cores(Cores { ledger: None, elector: None, home: Some(acm.home.clone()) });

    // Children stop from the last to the first: the API before what serves it, and health after all.
    let mut children =
        vec![health.child(), member.reports.clone(), links, identity_child(config, member, keys)];
    children.extend(reserve.map(|reserve| reserve.child(member)));
    children.extend(config.traces.as_ref().map(|to| traces::child(member, to, config.fleet.as_deref())));
    children.push(netma::subtree(member, config.membership.period, None, Vec::new()));
    children.extend(pdlc_subtree(config, member, &acm.home));
    children.push(acm.into_child());
    Ok((SupervisorSpec::new("hub", Strategy::OneForOne, children), health))
}

/// Adds the controller and, if it is on, the add-on of Open Cluster Management.
fn add_kubernetes(
    acm: &mut Acm,
    config: &HubConfig,
    member: &Arc<Member>,
    client: kube::Client,
    fleet: Arc<dyn Fleet>,
    objects: KubernetesObjects,
) {
    let server = Server {
        client,
        kubeconfig: config.kubeconfig.clone().unwrap_or_default(),
        namespaces: config.namespaces.clone(),
        fleet,
        objects,
        member: Arc::clone(member),
        deliveries: crate::ocm::Deliveries::default(),
        skips_objects: config.skip_objects,
    };
    server.offer_check();
    let (expiry, lease) = watch::channel(None);
    acm.add(server.clone().subtree(expiry));
    if config.ocm_addon {
        acm.add(crate::ocm::child(server, Arc::clone(member), acm.home.clone(), lease));
    }
}

fn pdlc_subtree(config: &HubConfig, member: &Arc<Member>, home: &HomeRef) -> Option<ChildSpec> {
    let pace = Pace { hour_ms: config.usage_hour_ms };
    let usage = (config.learning != Learning::Off)
        .then(|| pdlc::usage::hub_subtree(pace, member, home, config.past_usage.clone()));
    let learner = (config.learning != Learning::Off).then(|| {
        let training = TrainingConfig { seed: member.seed(), ..TrainingConfig::default() };
        let learner_config = LearnerConfig { step_ms: config.load_step_ms, training };
        learner_child(learner_config, member, Policy::default())
    });
    let (learner, learner_ref) = learner.unzip();
    let federation = config.federate.then(|| pdlc::federation::hub_subtree(config.load_step_ms, member));
    pdlc::hub_subtree(usage, federation, learner, history::child(config, member, learner_ref))
}

/// A hub is given no addresses to dial.
fn links_config(config: &HubConfig, member: &Arc<Member>) -> LinksConfig {
    LinksConfig {
        hubs: Hubs::default(),
        peers: Vec::new(),
        relays: Vec::new(),
        observer: Arc::new(HubObserver { member: Arc::clone(member) }),
        membership: config.membership,
        neighbours: 0,
        seed: member.seed(),
    }
}

/// Keeps the authority, the hub's certificate and the trust list up to date.
#[derive(Clone)]
struct Identity {
    config: HubConfig,
    member: Arc<Member>,
    keys: Arc<Keys>,
    /// It knows the version on disk, so it outlasts a restart.
    updater: Arc<TrustUpdater>,
}

#[async_trait]
impl Routine for Identity {
    async fn run(&mut self) -> Result<(), String> {
        self.keys.tick(&self.config, &self.member)?;
        self.updater.tick(&self.member, IdentityState::default()).await
    }
}

fn identity_child(config: &HubConfig, member: &Arc<Member>, keys: Keys) -> ChildSpec {
    let updater = Arc::new(TrustUpdater::new(&keys.authority.trust_path(), keys.authority.trust().version()));
    let identity =
        Identity { config: config.clone(), member: Arc::clone(member), keys: Arc::new(keys), updater };
    routine_child("identity", Policy::default(), Cadence::Every(Duration::from_secs(1)), move || {
        identity.clone()
    })
}

/// Returns the function that collects the hub's metrics.
fn samples(member: Arc<Member>, home: HomeRef, refusals: Arc<Refusals>) -> Samples {
    let runtime = tokio::runtime::Handle::current();
    Arc::new(move || {
        let mut metrics = member.metrics();
        metrics.push(refusals_metric(&refusals));
        metrics.extend(member.traces.get().into_iter().flat_map(|exporter| exporter.metrics()));
        metrics.extend(cluster_metrics(&member));
        metrics.extend(codeco_actors::acm::changes::change_metrics(&member));
        metrics.extend(codeco_actors::acm::parcels::Deliveries::of(&member).metrics());
        metrics.extend(pdlc::usage::usage_metrics(&member));
        metrics.extend(pdlc::federation::federation_metrics(&member));
        metrics.extend(app_metrics(&runtime, &member, &home));
        metrics.extend(crate::ocm::Findings::of(&member).metrics());
        metrics.push(member.components.get::<DuplicateReplicas>().metric());
        metrics
    })
}
