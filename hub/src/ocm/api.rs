//! OCM's kinds, their watches, and writes with a deadline.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::kubernetes::WatchBackoff;
use codeco_fabric::supervision::TaskGroup;
use codeco_protocol::ocm::ADDON;
use futures::{FutureExt as _, StreamExt as _};
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams};
use kube::core::GroupVersionKind;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::reflector::{Store, store::Writer};
use kube::runtime::watcher::{Config, watcher};
use kube::{Client, ResourceExt as _};
use parking_lot::Mutex;
use serde_json::Value;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Maximum number of writes of one kind in a round, and of those at once.
const WRITES_MAX: usize = 100;
const CONCURRENT_WRITES_MAX: usize = 8;
/// The field manager of server-side apply.
const MANAGER: &str = "codeco-hub";
/// Label of the `ManifestWork`s that hubs make; its value is the hub's id.
pub(super) const HUB_LABEL: &str = "codeco.he-codeco.eu/hub";

/// A kind: its group, version and name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kind(&'static str, &'static str, &'static str);

const CLUSTERS: &str = "cluster.open-cluster-management.io";
const MANAGED_CLUSTER: Kind = Kind(CLUSTERS, "v1", "ManagedCluster");
const PLACEMENT_DECISION: Kind = Kind(CLUSTERS, "v1beta1", "PlacementDecision");
pub(super) const SCORE: Kind = Kind(CLUSTERS, "v1alpha1", "AddOnPlacementScore");
pub(super) const WORK: Kind = Kind("work.open-cluster-management.io", "v1", "ManifestWork");
pub(super) const SECRET: Kind = Kind("", "v1", "Secret");
/// Only metadata are read, which both versions have. The older one is stored, and so needs no webhook.
const ADDONS: [Kind; 2] = [
    Kind("addon.open-cluster-management.io", "v1alpha1", "ManagedClusterAddOn"),
    Kind("addon.open-cluster-management.io", "v1beta1", "ManagedClusterAddOn"),
];

impl Kind {
    fn resource(self) -> ApiResource {
        ApiResource::from_gvk(&GroupVersionKind::gvk(self.0, self.1, self.2))
    }

    /// Returns the object `namespace/name` of this kind.
    pub(super) fn named<'a>(self, client: &Client, namespace: &'a str, name: &'a str) -> Object<'a> {
        Object {
            api: Api::namespaced_with(client.clone(), namespace, &self.resource()),
            kind: self,
            namespace,
            name,
        }
    }
}

/// One object, which may not exist.
pub(super) struct Object<'a> {
    api: Api<DynamicObject>,
    kind: Kind,
    namespace: &'a str,
    name: &'a str,
}

impl Object<'_> {
    async fn request<T>(&self, call: impl Future<Output = kube::Result<T>>) -> Result<T, String> {
        let failed =
            |why: &dyn std::fmt::Display| format!("{} {}/{}: {why}", self.kind.2, self.namespace, self.name);
        match tokio::time::timeout(REQUEST_TIMEOUT, call).await {
            Ok(Err(kube::Error::Api(status))) => Err(failed(&status.message)),
            Ok(answer) => answer.map_err(|error| failed(&error)),
            Err(_) => Err(failed(&"no answer in time")),
        }
    }

    pub(super) async fn get(&self) -> Result<Option<DynamicObject>, String> {
        self.request(self.api.get_opt(self.name)).await
    }

    /// Applies `body`, to which the kind and name are added. A body with a `status` goes to that subresource.
    pub(super) async fn apply(&self, mut body: Value) -> Result<(), String> {
        (body["apiVersion"], body["kind"]) = (self.kind.resource().api_version.into(), self.kind.2.into());
        body["metadata"]["name"] = self.name.into();
        let (parameters, patch) = (PatchParams::apply(MANAGER).force(), Patch::Apply(&body));
        if body.get("status").is_some() {
            self.request(self.api.patch_status(self.name, &parameters, &patch)).await.map(drop)
        } else {
            self.request(self.api.patch(self.name, &parameters, &patch)).await.map(drop)
        }
    }

    pub(super) async fn merge(&self, change: &Value) -> Result<(), String> {
        let parameters = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        self.request(self.api.patch(self.name, &parameters, &Patch::Merge(change))).await.map(drop)
    }

    pub(super) async fn delete(&self) -> Result<(), String> {
        self.request(self.api.delete(self.name, &DeleteParams::default())).await.map(drop)
    }
}

/// Runs some of the writes, and leaves the rest to later rounds. They are drawn at random, so that those which
/// keep failing cannot starve the others.
pub(super) async fn write_some<T>(mut writes: Vec<impl Future<Output = T>>) -> Vec<T> {
    fastrand::shuffle(&mut writes);
    writes.truncate(WRITES_MAX);
    futures::stream::iter(writes).buffer_unordered(CONCURRENT_WRITES_MAX).collect().await
}

/// Returns the reference that makes Kubernetes delete an object together with `owner`.
pub(super) fn owned_by(owner: &DynamicObject) -> Value {
    let (version, kind) =
        owner.types.clone().map(|types| (types.api_version, types.kind)).unwrap_or_default();
    serde_json::json!([{ "apiVersion": version, "kind": kind, "name": owner.name_any(), "uid": owner.uid() }])
}

/// The last known objects of one kind.
pub(super) struct Watch {
    store: Store<DynamicObject>,
    /// The latest failure.
    problem: Arc<Mutex<String>>,
}

impl Watch {
    /// Watches the first of `versions` that the server has.
    fn start(client: &Client, versions: &'static [Kind], config: Config, tasks: &TaskGroup) -> Self {
        let writer = Writer::<DynamicObject>::new(versions[0].resource());
        let watch = Self { store: writer.as_reader(), problem: Arc::default() };
        let (client, problem) = (client.clone(), Arc::clone(&watch.problem));
        let note = move |error: &dyn std::error::Error| {
            let text = format!("{}: {}", versions[0].2, codeco_fabric::kubernetes::with_causes(error));
            if std::mem::replace(&mut *problem.lock(), text.clone()) != text {
                tracing::warn!(problem = text, "cannot watch Open Cluster Management; retrying");
            }
        };
        tasks.spawn(async move {
            let mut candidates = versions.iter().cycle().map(|kind| kind.resource());
            let resource = loop {
                let Some(resource) = candidates.next() else { return };
                let api = Api::<DynamicObject>::all_with(client.clone(), &resource);
                match tokio::time::timeout(REQUEST_TIMEOUT, api.list(&ListParams::default().limit(1))).await {
                    Ok(Ok(_)) => break resource,
                    Ok(Err(error)) => note(&error),
                    Err(error) => note(&error),
                }
                tokio::time::sleep(WATCH_BACKOFF_MAX / 5).await;
            };
            let events = watcher(Api::all_with(client, &resource), config)
                .backoff(WatchBackoff::within(WATCH_BACKOFF_MAX));
            let slim = move |object: &mut DynamicObject| {
                object.managed_fields_mut().clear();
                object.types = Some(kube::core::TypeMeta {
                    api_version: resource.api_version.clone(),
                    kind: resource.kind.clone(),
                });
            };
            let mut events = std::pin::pin!(events.modify(slim).reflect(writer));
            while let Some(event) = events.next().await {
                event.err().into_iter().for_each(|error| note(&error));
            }
        });
        watch
    }

    pub(super) fn all(&self) -> Vec<Arc<DynamicObject>> {
        self.store.state()
    }

    fn is_listed(&self) -> bool {
        self.store.wait_until_ready().now_or_never().is_some_and(|ready| ready.is_ok())
    }
}

/// All watches of the add-on.
pub(super) struct Watches {
    pub(super) clusters: Watch,
    pub(super) decisions: Watch,
    /// Only this add-on's.
    pub(super) addons: Watch,
    /// Only those that hubs have made.
    pub(super) works: Watch,
}

impl Watches {
    /// Starts the watches, which last as long as `tasks`.
    pub(super) fn start(client: &Client, tasks: &TaskGroup) -> Self {
        Self {
            clusters: Watch::start(client, &[MANAGED_CLUSTER], Config::default(), tasks),
            decisions: Watch::start(client, &[PLACEMENT_DECISION], Config::default(), tasks),
            addons: Watch::start(
                client,
                &ADDONS,
                Config::default().fields(&format!("metadata.name={ADDON}")),
                tasks,
            ),
            works: Watch::start(client, &[WORK], Config::default().labels(HUB_LABEL), tasks),
        }
    }

    fn each(&self) -> [&Watch; 4] {
        [&self.clusters, &self.decisions, &self.addons, &self.works]
    }

    /// Returns `true` once every kind has been listed. Until then an absent object proves nothing.
    pub(super) fn are_listed(&self) -> bool {
        self.each().into_iter().all(Watch::is_listed)
    }

    pub(super) async fn wait_until_listed(&self, limit: Duration) -> Result<(), String> {
        let all = futures::future::join_all(self.each().map(|watch| watch.store.wait_until_ready()));
        // The check below also covers the timeout.
        let _ = tokio::time::timeout(limit, all).await;
        match self.each().into_iter().find(|watch| !watch.is_listed()) {
            Some(watch) => Err(watch.problem.lock().clone()),
            None => Ok(()),
        }
    }
}
