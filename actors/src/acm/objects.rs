//! The applications that have a `CodecoApp` object in the Kubernetes cluster that a hub serves.
//!
//! The object is the only writer of such an application. An operator may *bypass* it, as while its cluster is down;
//! that change stands until the object's next one. The list is saved, so both hold after a restart without the API
//! server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_api::feed::{Attention, AttentionCause, Subject, SubjectKind};
use codeco_api::fleet::ApiError;
use codeco_fabric::clock::wall_now;
use codeco_protocol::api::{ObjectView, codes, rfc3339};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::Namespace;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The file in a hub's state folder.
pub const FILE: &str = "kubernetes-objects.json";

/// Maximum number of refused objects that a summary lists.
const REFUSALS_MAX: usize = 20;

/// The namespace and name of an object.
pub type Key = (String, String);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Entry {
    /// A text that differs after each change of the object. It begins with the object's uid and a slash.
    revision: String,
    /// The author, time and reason of the last bypass of this revision.
    bypass: Option<String>,
    /// The reason why the hub has not applied this revision. The controller finds it again after a restart.
    #[serde(skip)]
    refusal: Option<String>,
    /// False for an object that 0.3.0 has served without checking Pod Security, until it first passes that check.
    #[serde(default)]
    is_enforced: bool,
    /// The setting that an administrator should tighten for this object. The controller finds it again after a restart.
    #[serde(skip)]
    weakness: Option<String>,
}

/// Returns the uid with which a revision begins.
fn uid_of(revision: &str) -> &str {
    revision.split('/').next().unwrap_or_default()
}

#[derive(Debug, Default)]
struct Known {
    entries: BTreeMap<Key, Entry>,
    is_unsaved: bool,
}

/// The objects, as the controller has last seen them. The default has no file.
#[derive(Debug, Clone, Default)]
pub struct KubernetesObjects {
    known: Arc<Mutex<Known>>,
    /// Locked while the file is written.
    path: Arc<Mutex<Option<PathBuf>>>,
}

impl KubernetesObjects {
    /// Reads the list in a state folder, which may have none yet.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn open(state: &Path) -> io::Result<Self> {
        let path = state.join(FILE);
        let entries: Vec<(Key, Entry)> = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => serde_json::from_slice(&read?)?,
        };
        let known = Known { entries: entries.into_iter().collect(), is_unsaved: false };
        Ok(Self { known: Arc::new(Mutex::new(known)), path: Arc::new(Mutex::new(Some(path))) })
    }

    /// Notes an object. A new revision ends its bypass.
    pub fn insert(&self, key: Key, revision: String) {
        let mut known = self.known.lock();
        let earlier = known.entries.get(&key);
        if earlier.is_none_or(|entry| entry.revision != revision) {
            let is_enforced =
                earlier.is_none_or(|it| it.is_enforced || uid_of(&it.revision) != uid_of(&revision));
            known
                .entries
                .insert(key, Entry { revision, bypass: None, refusal: None, is_enforced, weakness: None });
            known.is_unsaved = true;
        }
    }

    /// Returns `true` if an object predates the check of Pod Security, and has never passed it.
    #[must_use]
    pub fn is_exempt_from_pod_security(&self, key: &Key) -> bool {
        self.known.lock().entries.get(key).is_some_and(|entry| !entry.is_enforced)
    }

    /// Ends that exemption for good.
    pub fn enforce_pod_security(&self, key: &Key) {
        let mut known = self.known.lock();
        if let Some(entry) = known.entries.get_mut(key).filter(|entry| !entry.is_enforced) {
            entry.is_enforced = true;
            known.is_unsaved = true;
        }
    }

    /// Notes what an administrator should tighten for an object.
    pub fn set_weakness(&self, key: &Key, weakness: Option<String>) {
        if let Some(entry) = self.known.lock().entries.get_mut(key) {
            entry.weakness = weakness;
        }
    }

    /// Returns those notes.
    #[must_use]
    pub fn weaknesses(&self) -> BTreeSet<String> {
        self.known.lock().entries.values().filter_map(|entry| entry.weakness.clone()).collect()
    }

    /// Notes why the hub has not applied an object, or that it has.
    pub fn set_refusal(&self, key: &Key, reason: Option<String>) {
        if let Some(entry) = self.known.lock().entries.get_mut(key) {
            entry.refusal = reason;
        }
    }

    /// Forgets an object.
    pub fn remove(&self, key: &Key) {
        let mut known = self.known.lock();
        let removed = known.entries.remove(key);
        known.is_unsaved |= removed.is_some();
    }

    /// Forgets all objects but these.
    pub fn keep_only(&self, keys: &BTreeSet<Key>) {
        let mut known = self.known.lock();
        let before = known.entries.len();
        known.entries.retain(|key, _| keys.contains(key));
        known.is_unsaved |= known.entries.len() != before;
    }

    /// Returns the object of an application, if it has one.
    #[must_use]
    pub fn of(&self, namespace: &str, name: &str) -> Option<ObjectView> {
        let known = self.known.lock();
        let entry = known.entries.get(&(namespace.to_owned(), name.to_owned()))?;
        Some(ObjectView {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            bypass: entry.bypass.clone(),
        })
    }

    /// Writes the list to disk, if it has changed.
    ///
    /// # Errors
    /// The file is as it was, and the next call tries again.
    pub async fn save(&self) -> io::Result<()> {
        if !self.known.lock().is_unsaved {
            return Ok(());
        }
        self.write_in_background().await
    }

    async fn write_in_background(&self) -> io::Result<()> {
        let objects = self.clone();
        tokio::task::spawn_blocking(move || objects.write()).await?
    }

    fn write(&self) -> io::Result<()> {
        let path = self.path.lock();
        let bytes = {
            let mut known = self.known.lock();
            known.is_unsaved = false;
            serde_json::to_vec(&Vec::from_iter(&known.entries))?
        };
        let Some(path) = path.as_deref() else { return Ok(()) };
        let written = atomic_file::replace(path, &bytes, atomic_file::PRIVATE, Durability::Synced);
        self.known.lock().is_unsaved |= written.is_err();
        Ok(written?)
    }

    /// Fails if an object owns the application.
    pub(super) fn ensure_none(&self, namespace: &str, name: &str) -> Result<(), ApiError> {
        let Some(object) = self.of(namespace, name) else { return Ok(()) };
        let next = format!(
            "{}; while its cluster is down, add `--bypass-object REASON`; nothing was changed",
            object.remedy()
        );
        let message = format!("app/{name} is owned by {object}");
        Err(super::answers::error(409, codes::APP_HAS_OBJECT, Some(format!("app/{name}")), message, &next))
    }

    /// Saves that an application was changed past its object, if it has one.
    pub(super) async fn note_bypass(
        &self,
        namespace: &str,
        name: &str,
        reason: &str,
    ) -> Result<(), ApiError> {
        let author = codeco_api::author().unwrap_or_else(|| "an operator".into());
        let bypass = format!("by {author} at {}: {reason}", rfc3339(wall_now()));
        match self.known.lock().entries.get_mut(&(namespace.to_owned(), name.to_owned())) {
            Some(entry) => entry.bypass = Some(bypass),
            None => return Ok(()),
        }
        self.write_in_background().await.map_err(|error| {
            let message = format!("app/{name} was changed, but a restart of the hub may undo that: {error}");
            let next = "make the hub's state folder writable";
            super::answers::error(500, codes::INTERNAL, Some(format!("app/{name}")), message, next)
        })
    }

    /// Adds the refused objects of `namespaces`, or of all if that is empty. Also replaces the advice for stopped
    /// rollouts of applications that have an object, because it names commands that are refused for them.
    pub(super) fn amend_attention(&self, namespaces: &[Namespace], entries: &mut Vec<Attention>) {
        for entry in entries.iter_mut().filter(|entry| entry.cause == AttentionCause::RolloutStopped) {
            let app =
                entry.subjects.first().and_then(|first| first.namespace.as_ref().zip(first.app.as_ref()));
            let Some(object) = app.and_then(|(namespace, name)| self.of(namespace.as_str(), name.as_str()))
            else {
                continue;
            };
            entry.next = super::changes::revert_in_object(&object);
        }
        let known = self.known.lock();
        let is_seen = |key: &Key| namespaces.is_empty() || namespaces.iter().any(|it| it.as_str() == key.0);
        let refused = known.entries.iter().filter_map(|(key, entry)| Some((key, entry.refusal.as_ref()?)));
        entries.extend(refused.filter(|(key, _)| is_seen(key)).take(REFUSALS_MAX).map(refusal_entry));
    }

    /// Returns the warning of a plan for an application that has an object.
    pub(super) fn warning(&self, namespace: &str, name: &str) -> Option<String> {
        let object = self.of(namespace, name)?;
        Some(format!("app/{name} is owned by {object}, so an apply is refused: {}", object.remedy()))
    }
}

fn refusal_entry(((namespace, name), reason): (&Key, &String)) -> Attention {
    let subject = Subject {
        namespace: namespace.parse().ok(),
        app: name.parse().ok(),
        ..Subject::of(SubjectKind::App)
    };
    Attention {
        // Clients of 0.3.0 cannot read a new cause.
        cause: AttentionCause::AppsWaiting,
        reason: None,
        message: format!("CodecoApp {namespace}/{name} was not applied: {reason}"),
        since: None,
        count: 1,
        subjects: vec![subject],
        next: "fix that cause; a version that was applied before keeps running".to_owned(),
        command: Some(format!("kubectl -n {namespace} describe codecoapp {name}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_object_stored_by_0_3_0_is_exempt_from_pod_security_until_it_complies() {
        let state = tempfile::tempdir().unwrap();
        let key = |name: &str| ("shop".to_owned(), name.to_owned());
        let stored = ["old", "recreated"]
            .map(|name| (key(name), serde_json::json!({"revision": "a/1/0", "bypass": null})));
        std::fs::write(state.path().join(FILE), serde_json::to_vec(&stored).unwrap()).unwrap();
        let objects = KubernetesObjects::open(state.path()).unwrap();
        for (name, revision) in [("old", "a/2/0"), ("recreated", "b/1/0"), ("new", "c/1/0")] {
            objects.insert(key(name), revision.to_owned());
            assert_eq!(objects.is_exempt_from_pod_security(&key(name)), name == "old");
        }
        objects.enforce_pod_security(&key("old"));
        objects.insert(key("old"), "a/3/0".to_owned());
        assert!(!objects.is_exempt_from_pod_security(&key("old")));
    }

    #[test]
    fn refused_object_needs_attention_in_its_namespace_until_it_changes() {
        let (objects, key) = (KubernetesObjects::default(), ("shop".to_owned(), "web".to_owned()));
        let messages = |namespace: &str| {
            let mut entries = Vec::new();
            objects.amend_attention(&[namespace.parse().unwrap()], &mut entries);
            Vec::from_iter(entries.into_iter().map(|entry| entry.message))
        };
        objects.insert(key.clone(), "1".to_owned());
        objects.set_refusal(&key, Some("no such service".to_owned()));
        assert_eq!(messages("shop"), ["CodecoApp shop/web was not applied: no such service"]);
        assert_eq!(messages("other").len(), 0);
        objects.insert(key, "2".to_owned());
        assert_eq!(messages("shop").len(), 0);
    }

    #[test]
    fn stopped_rollout_of_an_application_with_an_object_is_mended_in_the_object() {
        let objects = KubernetesObjects::default();
        objects.insert(("shop".to_owned(), "web".to_owned()), "1".to_owned());
        let entries = ["web", "other"].map(|app| Attention {
            cause: AttentionCause::RolloutStopped,
            reason: None,
            message: String::new(),
            since: None,
            count: 1,
            subjects: vec![codeco_api::feed::Subject {
                namespace: Some(codeco_protocol::ids::Namespace::new("shop").unwrap()),
                app: Some(codeco_protocol::ids::AppName::new(app).unwrap()),
                ..codeco_api::feed::Subject::of(codeco_api::feed::SubjectKind::App)
            }],
            next: "codeco rollback".to_owned(),
            command: None,
        });
        let mut entries = entries.to_vec();
        objects.amend_attention(&[], &mut entries);
        assert!(entries[0].next.ends_with("`kubectl -n shop edit codecoapp web`"), "{}", entries[0].next);
        assert_eq!(entries[1].next, "codeco rollback");
    }

    #[tokio::test]
    async fn ownership_and_bypass_outlast_a_restart_and_end_with_the_object() {
        let state = tempfile::tempdir().unwrap();
        let restarted = || KubernetesObjects::open(state.path()).unwrap();
        let key = ("shop".to_owned(), "web".to_owned());
        let bypass = |objects: &KubernetesObjects| objects.of("shop", "web").unwrap().bypass;

        let objects = restarted();
        objects.insert(key.clone(), "1".to_owned());
        objects.save().await.unwrap();
        let refusal = restarted().ensure_none("shop", "web").unwrap_err();
        assert!(refusal.body.next.unwrap().contains("kubectl -n shop edit codecoapp web"));
        restarted().ensure_none("other", "web").unwrap();

        objects.note_bypass("shop", "web", "outage").await.unwrap();
        let objects = restarted();
        objects.insert(key.clone(), "1".to_owned());
        assert!(bypass(&objects).unwrap().ends_with(": outage"));
        objects.insert(key, "2".to_owned());
        assert_eq!(bypass(&objects), None);

        objects.keep_only(&BTreeSet::new());
        objects.save().await.unwrap();
        restarted().ensure_none("shop", "web").unwrap();
    }
}
