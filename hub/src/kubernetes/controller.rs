//! The controller that applies a Kubernetes cluster's `CodecoApp`s to the fleet and writes their status back.
//!
//! The fleet does not depend on that cluster: while its API server is down, applied applications keep running
//! and are still healed and moved. Once the server is back, the controller applies the current state of each
//! object.
//!
//! Several hubs may serve one cluster. The holder of a Kubernetes Lease *claims* each new object by writing
//! its id into an annotation; that hub serves the object from then on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::clusters::{cluster_facts, others};
use codeco_actors::acm::doctor::set_api_server_check;
use codeco_actors::acm::objects::{Key, KubernetesObjects};
use codeco_api::fleet::Fleet;
use codeco_fabric::clock::boot_now;
use codeco_fabric::kubernetes::lease::{self, Candidacy, LeaseExpiry};
use codeco_fabric::kubernetes::{WatchBackoff, check_api_server, with_causes};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, TaskGroup, server_child, subtree, task_child};
use codeco_protocol::api::{AppView, ReplicaView, Verdict};
use codeco_protocol::ids::{ClusterName, MemberId, Namespace};
use codeco_protocol::units::BootTime;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use kube::api::{Api, DynamicObject, ListParams};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Client, ResourceExt as _};
use tokio::sync::{Notify, watch};

use super::claim::{ClaimContext, claimed_by};
use super::events::AppEventRecorder;
use super::objects::{resource, revision};
use super::serving::{Listed, Round, withdraw_readiness};
use super::sources::Sources;
use super::tracked::TrackedObject;
use crate::fleet::Filter;

/// Interval between reconciliations.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(500);
/// Time that the watch gets after a reconciliation that has outlasted its interval.
const WATCH_TURN: Duration = Duration::from_millis(100);
/// Maximum back-off between attempts to restart the watch.
const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(3);
/// Time that a stopping hub takes to release the Lease. Otherwise the next hub waits for it to expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of objects that are reconciled at once.
const CONCURRENT_OBJECTS_MAX: usize = 8;
/// Maximum number of objects served.
const OBJECTS_MAX: usize = 16_384;
/// Timeout of the check of the API server.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Failure to create a client for the cluster that holds the applications.
#[derive(Debug, thiserror::Error)]
#[error("kubeconfig {from}: {detail}")]
pub struct KubernetesError {
    from: String,
    detail: String,
}

/// A client for the cluster whose applications are to be served.
pub(crate) async fn connect(from: &str) -> Result<Client, KubernetesError> {
    let failed = |detail| KubernetesError { from: from.to_owned(), detail };
    codeco_fabric::kubernetes::client(from).await.map_err(failed)
}

/// Name of the Lease whose holder claims new objects.
///
/// A machine that is paused while holding it may still act once afterwards. That is harmless: a claim
/// ([`claim`](super::claim)) succeeds only if the object's resource version is unchanged, and stays valid
/// without the Lease.
const LEASE: &str = "codeco-hub";
/// Duration of the Lease in seconds, as for Kubernetes' own controllers.
const LEASE_SECONDS: i32 = 15;

/// The dependencies of the controller.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) client: Client,
    /// The source of the client's credentials.
    pub(crate) kubeconfig: String,
    /// The only namespaces whose objects are served, unless it is empty.
    pub(crate) namespaces: Vec<Namespace>,
    pub(crate) fleet: Arc<dyn Fleet>,
    /// The objects that exist, which own their applications.
    pub(crate) objects: KubernetesObjects,
    /// This hub.
    pub(crate) member: Arc<Member>,
    /// The services that travel as `ManifestWork`s.
    pub(crate) deliveries: crate::ocm::Deliveries,
    /// True if no ConfigMaps, Secrets or listed objects travel from this cluster.
    pub(crate) skips_objects: bool,
}

struct Controller {
    server: Server,
    lease_expiry: LeaseExpiry,
    recorder: AppEventRecorder,
    sources: Option<Sources>,
    objects: BTreeMap<Key, TrackedObject>,
    /// Keys received while the watch lists all objects anew. Objects that are not among them at the end have
    /// been deleted.
    relisted: Option<Vec<Key>>,
    is_saving_failing: bool,
}

impl Server {
    pub(super) fn hub_id(&self) -> MemberId {
        self.member.shared_state.own.id
    }

    /// Has `codeco doctor` check that this hub can list the objects, and what it permits.
    pub(crate) fn offer_check(&self) {
        super::admission::offer_checks(self);
        let api: Api<DynamicObject> = Api::all_with(self.client.clone(), &resource());
        set_api_server_check(&self.member, move || {
            let api = api.clone();
            Box::pin(async move {
                let one = ListParams::default().limit(1);
                let did = "listed CodecoApps at the API server";
                check_api_server(did, api.list(&one), CHECK_TIMEOUT, Verdict::Failed).await
            })
        });
    }

    /// Returns the clusters of these replicas that the hub does not reach.
    fn unheard_clusters(&self, replicas: &[ReplicaView]) -> BTreeSet<ClusterName> {
        let doubtful = replicas.iter().filter(|replica| super::signs::rests_on_hearsay(replica));
        let mut clusters: BTreeSet<_> = doubtful.filter_map(|replica| replica.cluster.clone()).collect();
        // A fleet at rest has no such replica, and is spared the look at every cluster.
        if !clusters.is_empty() {
            for facts in cluster_facts(&self.member.shared_state, boot_now()).iter().filter(|it| it.reachable)
            {
                clusters.remove(&facts.name);
            }
        }
        clusters
    }

    /// Returns the subtree `kubernetes`: `lease` competes for the Lease and tells `expiry`, and `controller` serves
    /// the objects. Both may restart at any time, because their state comes from the cluster and the fleet.
    pub(crate) fn subtree(self, expiry: watch::Sender<Option<BootTime>>) -> ChildSpec {
        let lease_expiry = expiry.subscribe();
        let candidacy = Candidacy {
            name: LEASE.to_owned(),
            holder: self.hub_id().to_string(),
            term: None,
            duration_seconds: LEASE_SECONDS,
            impact: "new Kubernetes applications are not claimed",
        };
        let client = self.client.clone();
        let lease = server_child("lease", Policy::default(), move |stop| {
            let (release, released) = watch::channel(false);
            let keeping = lease::keep(client.clone(), candidacy.clone(), expiry.clone(), released);
            let releasing = async move {
                stop.cancelled().await;
                release.send_replace(true);
            };
            futures::future::join(keeping, releasing).map(|_| Ok(()))
        });
        let controller = task_child("controller", Policy::default(), move || {
            let server = self.clone();
            let lease_expiry = lease_expiry.clone();
            async move {
                let tasks = TaskGroup::default();
                tasks.own(serve(server, lease_expiry, &tasks)).await
            }
        });
        subtree("kubernetes", vec![lease.stop_timeout(RELEASE_TIMEOUT), controller])
    }
}

async fn serve(server: Server, lease_expiry: LeaseExpiry, tasks: &TaskGroup) {
    let api: Api<DynamicObject> = Api::all_with(server.client.clone(), &resource());
    let events = watcher(api, watcher::Config::default()).backoff(WatchBackoff::within(WATCH_BACKOFF_MAX));
    let mut events = std::pin::pin!(events);
    let recorder = AppEventRecorder::new(server.client.clone(), tasks);
    let source_changed = Arc::new(Notify::new());
    let sources = (!server.skips_objects).then(|| Sources::new(&server, tasks, Arc::clone(&source_changed)));
    let mut controller = Controller {
        server,
        lease_expiry,
        recorder,
        sources,
        objects: BTreeMap::new(),
        relisted: None,
        is_saving_failing: false,
    };
    let mut ticks = tokio::time::interval(RECONCILE_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut is_watch_failing = false;
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(Ok(event)) => {
                    // The watcher sends `Init` before every try to list, also during an outage.
                    is_watch_failing &= matches!(event, Event::Init);
                    controller.on_watch_event(event);
                }
                Some(Err(error)) => {
                    // Warn only once per outage.
                    if !std::mem::replace(&mut is_watch_failing, true) {
                        let error = with_causes(&error);
                        tracing::warn!(error, "cannot watch Kubernetes applications; retrying, other applications are unaffected");
                    }
                }
                None => return,
            },
            () = source_changed.notified() => {
                let objects = futures::stream::iter(controller.objects.values_mut());
                objects.for_each_concurrent(CONCURRENT_OBJECTS_MAX, |it| withdraw_readiness(&controller.server, it)).await;
                ticks.reset_immediately();
            }
            _ = ticks.tick() => {
                controller.reconcile().await;
                // After a long round the next is due at once, and would work on objects from before it.
                if ticks.tick().now_or_never().is_some() {
                    ticks.reset_after(WATCH_TURN);
                }
            }
        }
    }
}

pub(super) fn key(object: &DynamicObject) -> Key {
    (object.namespace().unwrap_or_default(), object.name_any())
}

impl Controller {
    fn on_watch_event(&mut self, event: Event<DynamicObject>) {
        match event {
            Event::Init => self.relisted = Some(Vec::new()),
            Event::InitApply(object) => {
                self.relisted.get_or_insert_default().push(key(&object));
                self.upsert(object);
            }
            Event::InitDone => {
                let listed = BTreeSet::from_iter(self.relisted.take().unwrap_or_default());
                self.objects.retain(|key, _| listed.contains(key));
                self.server.objects.keep_only(&listed);
            }
            Event::Apply(object) => self.upsert(object),
            Event::Delete(object) => {
                self.objects.remove(&key(&object));
                self.server.objects.remove(&key(&object));
            }
        }
    }

    fn upsert(&mut self, object: DynamicObject) {
        let key = key(&object);
        if self.objects.len() >= OBJECTS_MAX && !self.objects.contains_key(&key) {
            tracing::warn!(
                namespace = key.0,
                name = key.1,
                "not served: the limit of {OBJECTS_MAX} objects is reached"
            );
            return;
        }
        let is_own = claimed_by(&object) == Some(self.server.hub_id().to_string().as_str());
        self.server.objects.insert(key.clone(), revision(&object));
        // The reconciliation state ends if the object was recreated, or another hub serves it now.
        let previous = self.objects.remove(&key).filter(|previous| {
            previous.object.uid() == object.uid() && claimed_by(&previous.object) == claimed_by(&object)
        });
        let tracked = match previous {
            Some(previous) if is_own => TrackedObject { object, ..previous },
            Some(previous) => previous.with_foreign(object),
            None => TrackedObject::new(object),
        };
        self.objects.insert(key, tracked);
    }

    /// Saves the list of objects. That precedes their apply, so no restart leaves an application without its owner.
    async fn save_objects(&mut self) {
        let saved = self.server.objects.save().await;
        let was_failing = std::mem::replace(&mut self.is_saving_failing, saved.is_err());
        if let Some(error) = saved.err().filter(|_| !was_failing) {
            tracing::warn!(%error, "the list of Kubernetes objects is not saved; retrying");
        }
    }

    async fn reconcile(&mut self) {
        self.save_objects().await;
        if self.objects.is_empty() {
            return;
        }
        let server = &self.server;
        // The replicas are read last, because the judgement of readiness needs them no older than the applications.
        let lists = async {
            Ok((server.fleet.apps(Filter::default()).await?, server.fleet.replicas(Filter::default()).await?))
        };
        let (apps, replicas, failure) = match lists.await {
            Ok((apps, replicas)) => (Some(apps), replicas.items, None),
            Err(crate::fleet::ApiError { body, .. }) => (None, Vec::new(), Some(body.message)),
        };
        let unheard = server.unheard_clusters(&replicas);
        let mut by_name: BTreeMap<(&str, &str), (&AppView, Vec<ReplicaView>)> = apps
            .iter()
            .flat_map(|apps| &apps.items)
            .map(|app| ((app.namespace.as_str(), app.name.as_str()), (app, Vec::new())))
            .collect();
        for replica in &replicas {
            if let Some((_, own)) = by_name.get_mut(&(replica.namespace.as_str(), replica.app.as_str())) {
                own.push(replica.clone());
            }
        }
        let round = &Round {
            server,
            recorder: &self.recorder,
            sources: self.sources.as_ref(),
            unheard: &unheard,
            failure: failure.as_deref(),
            // A warning means that a home is unreachable, so an application that is not listed may still exist.
            is_list_complete: apps.as_ref().is_some_and(|apps| apps.warnings.is_empty()),
            event_reads: std::sync::atomic::AtomicUsize::new(0),
        };
        let alive = others(&server.member.shared_state).alive;
        let mut steps = FuturesUnordered::new();
        for ((namespace, name), tracked) in &mut self.objects {
            if steps.len() == CONCURRENT_OBJECTS_MAX {
                steps.next().await;
            }
            // Check the Lease for each object, because reconciling one may take a while.
            let holds_lease = self.lease_expiry.borrow().is_some_and(|until| boot_now() < until);
            let context = ClaimContext { hub_id: server.hub_id(), holds_lease, alive: &alive };
            let listed = by_name.get(&(namespace.as_str(), name.as_str()));
            let listed = listed.map(|(app, replicas)| Listed { app, replicas });
            let action = context.action(&tracked.object, listed.map(|listed| listed.app));
            steps.push(async move {
                if let Err(error) = round.step(tracked, action, listed).await {
                    tracing::debug!(namespace, name, error, "reconciliation failed; will retry");
                }
            });
        }
        while steps.next().await.is_some() {}
    }
}
