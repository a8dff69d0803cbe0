//! Reads the objects that travel with a `CodecoApp` from its namespace, and notices when one of them changes.
//!
//! An object is read by its name, and only for an apply. Its kind is watched for as long as an application names an
//! object of it. The watch asks for metadata alone, and keeps nothing of an object that no application names. A hub that
//! is confined to some namespaces watches each of them apart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::kubernetes::{WatchBackoff, with_causes};
use codeco_fabric::supervision::{ScopedTask, TaskGroup};
use codeco_protocol::api::CodecoApp;
use codeco_protocol::objects::{GivenObject, ObjectName, ParcelError, TRAVELS_ANNOTATION};
use codeco_protocol::units::{BootTime, Micros};
use futures::StreamExt as _;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject};
use kube::core::{GroupVersionKind, ObjectMeta, PartialObjectMeta};
use kube::discovery::{Scope, pinned_kind};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{Config, Event, watcher};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::controller::Server;

/// Timeout for reading all objects of one application.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const WATCH_BACKOFF_MAX: Duration = Duration::from_secs(10);
/// Time from the last change of an object to the apply. A chart changes its objects one after the other, and they
/// should make one rollout. Helm writes the `CodecoApp` last, which on a busy API server is more than a second later.
const SETTLE: Micros = Micros::from_secs(3);
/// Maximum number of objects that are looked up for one application.
const NAMES_MAX: usize = 256;
/// Maximum number of kinds that are watched, in each namespace of a confined hub.
const KINDS_MAX: usize = 64;
/// Objects in one page of a list. Their metadata may be as large as they are, for the last applied configuration.
const PAGE_LEN: u32 = 50;
/// HTTP status of a request for which the hub lacks the right.
const FORBIDDEN: u16 = 403;

/// The reason why the objects of an application are not known. None of them counts as absent.
#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    #[error(
        "the hub may not read {0}: grant it get, list and watch for that kind (applications.objects.furtherKinds of \
         its chart), or give it --skip-objects"
    )]
    Forbidden(ObjectName),
    #[error("{0} cannot be read: {1}")]
    Unreadable(ObjectName, String),
    #[error("{0} cannot be propagated: it is in no namespace")]
    ClusterScoped(ObjectName),
    #[error("{0} cannot be propagated: {1}; to leave it out, annotate it {TRAVELS_ANNOTATION}: \"false\"")]
    Unfit(ObjectName, ParcelError),
    #[error("the application names more than {NAMES_MAX} objects")]
    TooManyNames,
    #[error("{0} cannot be watched: the applications name more than {KINDS_MAX} kinds")]
    TooManyKinds(ObjectName),
    #[error("the API server has not given the application's objects in time")]
    Late,
}

/// The resource version of an object; `None` if it does not exist.
type Version = Option<String>;
/// The namespace and name of an object.
type Key = (String, String);

/// The objects that one watch covers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    /// `None` for all namespaces.
    namespace: Option<String>,
    api_version: String,
    kind: String,
}

/// The last word of a watch about one object since an application has begun to read it, and its time.
type Probe = Mutex<Option<(Version, BootTime)>>;

/// The probes for the objects of one kind.
#[derive(Debug, Default)]
struct Probes {
    by_key: BTreeMap<Key, Vec<Weak<Probe>>>,
    /// Those of the objects that the watch has met while it lists them anew.
    relisted: BTreeSet<Key>,
    /// Notified when the watch reports on an object that an application names.
    heard: Arc<Notify>,
}

impl Probes {
    fn add(&mut self, key: Key) -> Arc<Probe> {
        let probe = Arc::new(Probe::default());
        self.by_key.entry(key).or_default().push(Arc::downgrade(&probe));
        probe
    }

    /// Forgets the probes of earlier reads.
    fn prune(&mut self) {
        self.by_key.retain(|_, probes| {
            probes.retain(|probe| probe.strong_count() > 0);
            !probes.is_empty()
        });
    }

    fn note(&self, key: &Key, version: &Version, now: BootTime) {
        for probe in self.by_key.get(key).into_iter().flatten().filter_map(Weak::upgrade) {
            *probe.lock() = Some((version.clone(), now));
            self.heard.notify_one();
        }
    }

    fn handle(&mut self, now: BootTime, event: Event<PartialObjectMeta>) {
        let key = |metadata: &ObjectMeta| {
            (metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default())
        };
        match event {
            Event::Init => self.relisted.clear(),
            Event::InitApply(object) => {
                let key = key(&object.metadata);
                self.note(&key, &object.metadata.resource_version, now);
                if self.by_key.contains_key(&key) {
                    self.relisted.insert(key);
                }
            }
            Event::InitDone => {
                let relisted = std::mem::take(&mut self.relisted);
                for key in self.by_key.keys().filter(|key| !relisted.contains(*key)) {
                    self.note(key, &None, now);
                }
            }
            Event::Apply(object) => self.note(&key(&object.metadata), &object.metadata.resource_version, now),
            Event::Delete(object) => self.note(&key(&object.metadata), &None, now),
        }
    }
}

/// The watch of one kind. It ends with the last application that names an object of that kind.
#[derive(Debug)]
struct KindWatch {
    resource: ApiResource,
    api: Api<PartialObjectMeta>,
    probes: Arc<Mutex<Probes>>,
    /// Started after the first read, so that a kind that the hub may not read costs no requests.
    task: Mutex<Option<ScopedTask>>,
}

/// The objects of one application as they were last read.
#[derive(Debug, Default)]
pub(super) struct Watched {
    versions: Vec<(Version, Arc<Probe>)>,
    /// Keeps the watches alive.
    kinds: BTreeMap<WatchKey, Arc<KindWatch>>,
}

impl Watched {
    /// Returns the last time at which an object has changed, appeared or gone since it was read.
    pub(super) fn changed_at(&self) -> Option<BootTime> {
        let changed_at = |(read, probe): &(Version, Arc<Probe>)| {
            probe.lock().as_ref().filter(|(heard, _)| heard != read).map(|(_, at)| *at)
        };
        self.versions.iter().filter_map(changed_at).max()
    }

    /// Returns `true` if an object has changed, and all have been quiet for a moment.
    pub(super) fn is_outdated(&self, now: BootTime) -> bool {
        self.changed_at().is_some_and(|at| at + SETTLE <= now)
    }
}

/// The management cluster as the source of travelling objects.
pub(super) struct Sources {
    client: Client,
    kubeconfig: String,
    is_confined: bool,
    tasks: TaskGroup,
    heard: Arc<Notify>,
    kinds: Mutex<BTreeMap<WatchKey, Weak<KindWatch>>>,
}

impl Sources {
    /// `heard` is notified when an object that an application names may have changed.
    pub(super) fn new(server: &Server, tasks: &TaskGroup, heard: Arc<Notify>) -> Self {
        Self {
            client: server.client.clone(),
            kubeconfig: server.kubeconfig.clone(),
            is_confined: !server.namespaces.is_empty(),
            tasks: tasks.clone(),
            heard,
            kinds: Mutex::default(),
        }
    }

    /// Returns the objects that `app` names or lists, and that exist. `watched` then follows them all, also those
    /// that do not exist yet. After an error it follows none, so the caller must try again.
    pub(super) async fn read(
        &self,
        app: &CodecoApp,
        watched: &mut Watched,
    ) -> Result<Vec<GivenObject>, SourceError> {
        let mut fresh = Watched::default();
        let read = tokio::time::timeout(READ_TIMEOUT, self.read_all(app, &mut fresh)).await;
        let objects = read.unwrap_or(Err(SourceError::Late));
        if objects.is_err() {
            fresh.versions.clear();
        }
        *watched = fresh;
        for kind in watched.kinds.values() {
            kind.probes.lock().prune();
        }
        objects
    }

    async fn read_all(
        &self,
        app: &CodecoApp,
        watched: &mut Watched,
    ) -> Result<Vec<GivenObject>, SourceError> {
        let mut open = Vec::from_iter(app.wanted_objects());
        let mut seen = BTreeSet::new();
        let mut objects = Vec::new();
        while let Some(name) = open.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }
            if seen.len() > NAMES_MAX {
                return Err(SourceError::TooManyNames);
            }
            if let Some(object) = self.read_one(&app.metadata.namespace, &name, watched).await? {
                open.extend(object.pull_secrets());
                objects.push(object);
            }
        }
        Ok(objects)
    }

    async fn read_one(
        &self,
        namespace: &str,
        name: &ObjectName,
        watched: &mut Watched,
    ) -> Result<Option<GivenObject>, SourceError> {
        let key = WatchKey {
            namespace: if self.is_confined { Some(namespace.to_owned()) } else { None },
            api_version: name.api_version.clone(),
            kind: name.kind.clone(),
        };
        let kind = self.watch_of(&key, name).await?;
        watched.kinds.insert(key, Arc::clone(&kind));
        // The probe comes before the read, so that no change falls between the two.
        let probe = kind.probes.lock().add((namespace.to_owned(), name.name.clone()));
        let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &kind.resource);
        let object = api.get_opt(&name.name).await.map_err(|error| unreadable(name, &error))?;
        self.ensure_watching(&kind);
        watched.versions.push((object.as_ref().and_then(|it| it.metadata.resource_version.clone()), probe));
        let Some(object) = object else { return Ok(None) };
        let document = serde_json::to_value(object).unwrap_or_default();
        GivenObject::new(&document).map(Some).map_err(|error| SourceError::Unfit(name.clone(), error))
    }

    async fn watch_of(&self, key: &WatchKey, name: &ObjectName) -> Result<Arc<KindWatch>, SourceError> {
        let known = self.kinds.lock().get(key).and_then(Weak::upgrade);
        if let Some(known) = known {
            return Ok(known);
        }
        let version = name.api_version.rsplit('/').next().unwrap_or_default();
        let wanted = GroupVersionKind::gvk(name.group(), version, &name.kind);
        let (resource, capabilities) =
            pinned_kind(&self.client, &wanted).await.map_err(|error| unreadable(name, &error))?;
        if capabilities.scope != Scope::Namespaced {
            return Err(SourceError::ClusterScoped(name.clone()));
        }
        let api = match &key.namespace {
            None => Api::all_with(self.client.clone(), &resource),
            // An API server limits the streams of one connection, and a watch occupies one for good.
            Some(namespace) => {
                let client = codeco_fabric::kubernetes::client(&self.kubeconfig).await;
                let client = client.map_err(|error| SourceError::Unreadable(name.clone(), error))?;
                Api::namespaced_with(client, namespace, &resource)
            }
        };
        let mut kinds = self.kinds.lock();
        kinds.retain(|_, kind| kind.strong_count() > 0);
        // Another application may have asked for the same kind meanwhile.
        if let Some(known) = kinds.get(key).and_then(Weak::upgrade) {
            return Ok(known);
        }
        if kinds.keys().filter(|known| known.namespace == key.namespace).count() >= KINDS_MAX {
            return Err(SourceError::TooManyKinds(name.clone()));
        }
        let probes = Arc::new(Mutex::new(Probes { heard: Arc::clone(&self.heard), ..Probes::default() }));
        let kind = Arc::new(KindWatch { resource, api, probes, task: Mutex::default() });
        kinds.insert(key.clone(), Arc::downgrade(&kind));
        Ok(kind)
    }

    fn ensure_watching(&self, kind: &KindWatch) {
        let mut task = kind.task.lock();
        if task.is_none() {
            let watching = watch(kind.api.clone(), kind.resource.kind.clone(), Arc::clone(&kind.probes));
            *task = Some(self.tasks.spawn_scoped(watching));
        }
    }
}

fn unreadable(name: &ObjectName, error: &kube::Error) -> SourceError {
    match error {
        kube::Error::Api(status) if status.code == FORBIDDEN => SourceError::Forbidden(name.clone()),
        kube::Error::Api(status) if status.is_not_found() => {
            SourceError::Unreadable(name.clone(), format!("this cluster does not serve {}", name.api_version))
        }
        other => SourceError::Unreadable(name.clone(), with_causes(other)),
    }
}

async fn watch(api: Api<PartialObjectMeta>, kind: String, probes: Arc<Mutex<Probes>>) {
    let config = Config::default().page_size(PAGE_LEN);
    let mut events = std::pin::pin!(watcher(api, config).backoff(WatchBackoff::within(WATCH_BACKOFF_MAX)));
    let mut is_failing = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(event) => {
                // The watcher sends `Init` before every try to list, also during an outage.
                is_failing &= matches!(event, Event::Init);
                probes.lock().handle(boot_now(), event);
            }
            Err(error) => {
                if !std::mem::replace(&mut is_failing, true) {
                    let error = with_causes(&error);
                    tracing::warn!(
                        kind,
                        error,
                        "cannot watch propagated objects, so their changes wait; retrying"
                    );
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: BootTime = BootTime(1);

    fn object(name: &str, version: &str) -> PartialObjectMeta {
        let metadata = serde_json::json!({"namespace": "shop", "name": name, "resourceVersion": version});
        serde_json::from_value(serde_json::json!({ "metadata": metadata })).unwrap()
    }

    /// Returns the probes of a kind, and an application that has read `db` in `version`.
    fn after_read(version: Option<&str>) -> (Probes, Watched) {
        let mut probes = Probes::default();
        let probe = probes.add(("shop".to_owned(), "db".to_owned()));
        (probes, Watched { versions: vec![(version.map(str::to_owned), probe)], ..Watched::default() })
    }

    #[test]
    fn only_another_version_of_a_named_object_outdates_an_application() {
        let relist = |objects: Vec<PartialObjectMeta>| {
            let listed = objects.into_iter().map(Event::InitApply);
            [Event::Init].into_iter().chain(listed).chain([Event::InitDone]).collect::<Vec<_>>()
        };
        for (read, events, is_outdated) in [
            (Some("1"), vec![Event::Apply(object("db", "2"))], true),
            (Some("1"), vec![Event::Delete(object("db", "1"))], true),
            (None, vec![Event::Apply(object("db", "1"))], true),
            (Some("1"), relist(vec![object("db", "2")]), true),
            (Some("1"), relist(vec![object("other", "1")]), true),
            (Some("1"), relist(vec![object("db", "1"), object("other", "2")]), false),
            (None, relist(Vec::new()), false),
            (Some("1"), vec![Event::Apply(object("other", "2"))], false),
            // The list has failed, which says nothing about the object.
            (Some("1"), vec![Event::Init, Event::Init], false),
        ] {
            let (mut probes, watched) = after_read(read);
            let case = format!("{read:?}, {events:?}");
            for event in events {
                probes.handle(START, event);
            }
            assert!(!watched.is_outdated(START), "{case}");
            assert_eq!(watched.is_outdated(START + SETTLE), is_outdated, "{case}");
        }
    }

    #[test]
    fn nothing_is_kept_of_objects_that_no_application_names() {
        let (mut probes, watched) = after_read(Some("1"));
        probes.handle(START, Event::InitApply(object("other", "1")));
        drop(watched);
        probes.prune();
        assert!(probes.by_key.is_empty() && probes.relisted.is_empty());
    }
}
