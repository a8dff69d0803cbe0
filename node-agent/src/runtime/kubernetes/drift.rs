//! Finds and undoes drift: edits and deletions of the objects that agents have written. The leader does this for its
//! cluster, so it needs no hub.
//!
//! It lists the versions of the propagated objects, and writes one only after it has changed. Agents may not list
//! Secrets or claims, so the version of each is read from a dry run. Watches would answer sooner, but a confined agent would need
//! one for each kind and namespace. Services, budgets and slices are compared by their own modules, with [`covers`].

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::messages::Rejection;
use codeco_protocol::objects::{Carried, Need};
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::{Api, DynamicObject, ListParams};
use serde_json::Value;
use tokio::sync::watch;

use super::create::NotCreated;
use super::objects::{Found, Restored, failure, local_name};
use super::reports::{Reporter, Unsynced};
use super::revisions::{self, CARRIED};
use super::{DesiredServices, Shared, listed};
use crate::kubernetes::call::{CallError, call};

/// Interval between two comparisons of an object.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Returns `true` if a live object still has all that was written to it. Further fields and list entries are defaults,
/// or another manager's. A selector must be equal, because a further label takes pods out of it.
pub(super) fn covers(live: &Value, written: &Value) -> bool {
    match written {
        Value::Null => true,
        Value::Object(fields) => fields.iter().all(|(name, value)| {
            if name == "selector" { live[name] == *value } else { covers(&live[name], value) }
        }),
        Value::Array(entries) => entries
            .iter()
            .all(|entry| live.as_array().is_some_and(|all| all.iter().any(|it| covers(it, entry)))),
        _ => live == written,
    }
}

/// Returns the words of a refusal that names its object.
pub(super) fn object_refusal(reason: Rejection) -> String {
    match reason {
        Rejection::NoObject(message) => message,
        other => other.to_string(),
    }
}

/// An object that the cluster should have, because a revision exists for it.
struct Expected<'a> {
    spec: &'a WorkloadSpec,
    carried: Carried,
    owner: OwnerReference,
}

/// Returns the expected objects, those of the newest generations first.
fn expected<'a>(services: &'a DesiredServices, revisions: &[ControllerRevision]) -> Vec<Expected<'a>> {
    let updates = listed::newest_updates(services);
    let mut all = Vec::new();
    let mut add = |spec: &'a WorkloadSpec, revision: &str, objects: Vec<Carried>| {
        if let Some(owner) = revisions::find(revisions, spec, revision) {
            all.extend(objects.into_iter().map(|carried| Expected { spec, carried, owner: owner.clone() }));
        }
    };
    for spec in updates.values() {
        add(spec, &revisions::update_name_of(spec), spec.carried_for(Need::Listed).collect());
    }
    for ((namespace, app, service), desired) in services {
        let is_updated = updates.contains_key(&(namespace.as_str(), app.as_str()));
        for spec in desired.specs.values() {
            let mut objects = spec.carried();
            objects.retain(|carried| carried.need != Need::Listed || !is_updated);
            add(spec, &revisions::name_of(spec, service).unwrap_or_default(), objects);
        }
    }
    all.sort_by_key(|it| Reverse(it.spec.generation));
    all
}

/// The resource version of an object, or `None` if there is none with our label.
type Version = Option<String>;

/// The objects of one kind in one namespace, during one check.
struct Listing {
    api: Api<DynamicObject>,
    /// False if the agent may not list them. `versions` then fills one by one.
    is_complete: bool,
    versions: BTreeMap<String, Version>,
}

impl Listing {
    async fn read(shared: &Shared, it: &Expected<'_>) -> Result<Self, NotCreated> {
        let api = shared.api_of(it.spec, &it.carried.object).await?;
        let mut listing = Self { api, is_complete: false, versions: BTreeMap::new() };
        if it.carried.object.is_secret() || it.carried.object.is_claim() {
            return Ok(listing);
        }
        match call(listing.api.list_metadata(&ListParams::default().labels(CARRIED).match_any())).await {
            Ok(listed) => {
                listing.versions = listed.iter().map(|it| (it.name_any(), it.resource_version())).collect();
                listing.is_complete = true;
            }
            Err(error) if error.is_forbidden() => {}
            Err(error) => return Err(error.into()),
        }
        Ok(listing)
    }

    async fn version_of(&mut self, shared: &Shared, name: &str) -> Result<Version, CallError> {
        if !self.is_complete && !self.versions.contains_key(name) {
            let version = match shared.probe(&self.api, name).await? {
                Found::Ours(object) => object.resource_version(),
                Found::Absent(_) | Found::Foreign => None,
            };
            self.versions.insert(name.to_owned(), version);
        }
        Ok(self.versions.get(name).cloned().flatten())
    }
}

/// One comparison of all expected objects.
#[derive(Default)]
struct Check {
    /// By namespace, API version and kind.
    listings: BTreeMap<[String; 3], Listing>,
    /// The versions from before each object was last restored, by the uid of its owner, its kind and its name. An edit
    /// during that write is thus still noticed.
    compared: BTreeMap<[String; 3], Version>,
}

impl Check {
    async fn compare(
        &mut self,
        shared: &Shared,
        it: &Expected<'_>,
        earlier: &Self,
    ) -> Result<(), NotCreated> {
        let (spec, object, name) = (it.spec, &it.carried.object, local_name(&it.carried));
        let listing = match self.listings.entry([
            spec.namespace.to_string(),
            object.api_version.clone(),
            object.kind.clone(),
        ]) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert(Listing::read(shared, it).await?),
        };
        let mut version = listing.version_of(shared, &name).await.map_err(|error| failure(object, error))?;
        let key = [it.owner.uid.clone(), object.kind.clone(), name];
        let before = earlier.compared.get(&key);
        if before != Some(&version) {
            let restored = shared.restore(&listing.api, spec, &it.carried, &it.owner).await?;
            // A claim without our label may be the replacement of a deleted one.
            if restored == Restored::Foreign && before.is_some_and(Option::is_some) && !object.is_claim() {
                self.compared.insert(key, before.cloned().flatten());
                let cause = format!("it has lost its label {CARRIED}; delete it to have it restored");
                return Err(failure(object, CallError::Refused(403, cause)));
            }
            // An object that was never seen is new, and its node was about to write it.
            if restored == Restored::Reverted || (restored == Restored::Created && before.is_some()) {
                shared.report_restored((&spec.namespace, &spec.app), &object.to_string());
            }
            if restored == Restored::Created {
                // It may be deleted again before the next check, which must not take that for no change.
                version = Some(String::new());
            }
        }
        self.compared.insert(key, version);
        Ok(())
    }
}

/// Compares all objects. Returns what the next check needs, and the objects that cannot be restored.
async fn check(
    shared: &Shared,
    services: &DesiredServices,
    earlier: &Check,
) -> Result<(Check, Unsynced), CallError> {
    let (mut check, mut unsynced) = (Check::default(), Unsynced::new());
    if services.values().flat_map(|it| it.specs.values()).all(|spec| spec.carried().is_empty()) {
        return Ok((check, unsynced));
    }
    let revisions = shared.all_revisions().await?;
    for it in expected(services, &revisions) {
        match check.compare(shared, &it, earlier).await {
            Ok(()) => {}
            Err(NotCreated::Later(reason)) => tracing::debug!(reason, "an object is not compared yet"),
            Err(NotCreated::Rejected(reason)) => {
                let app = (it.spec.namespace.clone(), it.spec.app.clone());
                unsynced.entry(app).or_insert_with(|| object_refusal(reason));
            }
        }
    }
    Ok((check, unsynced))
}

/// Checks the objects of `wanted` until its sender is dropped. `None` means that this agent is not the leader.
pub(super) async fn maintain(shared: Arc<Shared>, mut wanted: watch::Receiver<Option<DesiredServices>>) {
    let mut earlier = Check::default();
    loop {
        if wanted.borrow().as_ref().is_none_or(BTreeMap::is_empty) {
            earlier = Check::default();
            shared.publish_unsynced(Reporter::Drift, Unsynced::new());
        }
        if wanted.wait_for(|services| services.as_ref().is_some_and(|it| !it.is_empty())).await.is_err() {
            return;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        let services = wanted.borrow().clone().unwrap_or_default();
        match check(&shared, &services, &earlier).await {
            Ok((check, unsynced)) => {
                earlier = check;
                shared.publish_unsynced(Reporter::Drift, unsynced);
            }
            Err(error) => tracing::debug!(%error, "objects are not compared; trying again"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_was_written_counts_and_a_selector_counts_whole() {
        let written =
            json!({ "selector": { "app": "a" }, "ports": [{ "port": 80 }], "unset": null, "none": [] });
        for (live, is_covered) in [
            (
                json!({ "selector": { "app": "a" }, "ports": [{ "port": 9 }, { "port": 80, "nodePort": 1 }], "x": 1 }),
                true,
            ),
            (json!({ "selector": { "app": "a", "more": "b" }, "ports": [{ "port": 80 }] }), false),
            (json!({ "selector": { "app": "a" }, "ports": [{ "port": 81 }] }), false),
            (json!({ "selector": { "app": "a" } }), false),
        ] {
            assert_eq!(covers(&live, &written), is_covered, "{live}");
        }
    }
}
