//! OCM's kinds, their watches, and writes with a deadline.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::kubernetes::WatchBackoff;
use codeco_fabric::supervision::TaskGroup;
use codeco_protocol::ocm::ADDON;
use futures::{FutureExt as _, StreamExt as _};
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams, Preconditions,
};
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
const ADDON_GROUP: &str = "addon.open-cluster-management.io";
/// Both versions have the fields that the hub uses. The older one is stored, and so needs no webhook.
const ADDONS: [Kind; 2] = [
    Kind(ADDON_GROUP, "v1alpha1", "ManagedClusterAddOn"),
    Kind(ADDON_GROUP, "v1beta1", "ManagedClusterAddOn"),
];
const MANAGEMENT: [Kind; 2] = [
    Kind(ADDON_GROUP, "v1alpha1", "ClusterManagementAddOn"),
    Kind(ADDON_GROUP, "v1beta1", "ClusterManagementAddOn"),
];
const SITE_CONFIGS: [Kind; 2] = [
    Kind(ADDON_GROUP, "v1alpha1", "AddOnDeploymentConfig"),
    Kind(ADDON_GROUP, "v1beta1", "AddOnDeploymentConfig"),
];

/// Returns the kind `ManagedClusterAddOn` in the version of a watched object of its group.
pub(super) fn addon_kind(watched: &DynamicObject) -> Kind {
    let version = watched.types.as_ref().map_or_default(|types| types.api_version.as_str());
    ADDONS.into_iter().find(|kind| version.ends_with(kind.1)).unwrap_or(ADDONS[0])
}

/// The result of a write that holds only for the state that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Written {
    Done,
    /// Somebody else was faster. The watch brings the new state.
    Outdated,
}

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

    async fn conditional<T>(&self, call: impl Future<Output = kube::Result<T>>) -> Result<Written, String> {
        let written = call.map(|answer| match answer {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(Written::Outdated),
            answer => answer.map(|_| Written::Done),
        });
        self.request(written).await
    }

    /// Creates the object from `body`, unless it exists.
    pub(super) async fn create(&self, mut body: Value) -> Result<Written, String> {
        body["apiVersion"] = self.kind.resource().api_version.into();
        body["kind"] = self.kind.2.into();
        body["metadata"]["name"] = self.name.into();
        let object: DynamicObject = serde_json::from_value(body).map_err(|error| error.to_string())?;
        let parameters = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        self.conditional(self.api.create(&parameters, &object)).await
    }

    /// Merges a `change` that names the `resourceVersion` for which it holds.
    pub(super) async fn merge_unless_changed(&self, change: &Value) -> Result<Written, String> {
        let parameters = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        self.conditional(self.api.patch(self.name, &parameters, &Patch::Merge(change))).await
    }

    /// Deletes the object if it is still the one that was `seen`.
    pub(super) async fn delete_unless_replaced(&self, seen: &DynamicObject) -> Result<Written, String> {
        let preconditions = Some(Preconditions { uid: seen.uid(), resource_version: None });
        let parameters = DeleteParams { preconditions, ..DeleteParams::default() };
        self.conditional(self.api.delete(self.name, &parameters)).await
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
    let (version, kind) = owner.types.clone().map_or_default(|types| (types.api_version, types.kind));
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

    /// Returns the reason why the kind has not been listed, if an attempt has failed.
    pub(super) fn obstacle(&self) -> Option<String> {
        Some(self.problem.lock().clone()).filter(|problem| !problem.is_empty() && !self.is_listed())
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
    /// This add-on's `ClusterManagementAddOn`.
    pub(super) management: Watch,
    pub(super) site_configs: Watch,
}

impl Watches {
    /// Starts the watches, which last as long as `tasks`.
    pub(super) fn start(client: &Client, tasks: &TaskGroup) -> Self {
        let own = || Config::default().fields(&format!("metadata.name={ADDON}"));
        Self {
            clusters: Watch::start(client, &[MANAGED_CLUSTER], Config::default(), tasks),
            decisions: Watch::start(client, &[PLACEMENT_DECISION], Config::default(), tasks),
            addons: Watch::start(client, &ADDONS, own(), tasks),
            works: Watch::start(client, &[WORK], Config::default().labels(HUB_LABEL), tasks),
            management: Watch::start(client, &MANAGEMENT, own(), tasks),
            site_configs: Watch::start(client, &SITE_CONFIGS, Config::default(), tasks),
        }
    }

    /// Returns the watches that every round needs. A hub with the rights that 0.2.0 gave it has only these.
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
