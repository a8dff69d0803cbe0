//! The owners of the objects that travel with applications. A *revision* is a `ControllerRevision` that stands for
//! one generation of one service in this cluster, or for an in-place update of an application (`listed.rs`).
//!
//! An object must exist before its pod, so the pod cannot be its owner from the start. A node makes the revision
//! first, and each object names it as an owner, so no crash leaves an object without one. The lead deletes a revision
//! once it has neither mandate nor pod, and the garbage collector deletes an object with its last owner
//! (kubernetes.io/docs/concepts/architecture/garbage-collection). So no agent needs to list or delete Secrets.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::clock::boot_now;
use codeco_protocol::api::items;
use codeco_protocol::ids::ServiceName;
use codeco_protocol::in_place::InPlaceVersion;
use codeco_protocol::objects::ObjectName;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, ListParams, PostParams, Preconditions};
use serde_json::json;

use super::desired::Progress;
use super::listed::{self, Updates};
use super::reports::Warnings;
use super::{DesiredServices, Shared, pods};
use crate::kubernetes::call::{CallError, call};

/// Label of revisions and of the objects that they own. The chart confines an agent's writes to objects with it.
pub(super) const CARRIED: &str = "codeco.he-codeco.eu/carried";
const KIND: &str = "ControllerRevision";
/// Time for which a revision must have been unwanted. A node may make one before the lead's list shows its mandate.
const UNWANTED_FOR_MIN: Micros = Micros::from_secs(2);

/// The parts of a revision's name, which is `APP.SERVICE.GENERATION.CHECKSUM`. That of an update is
/// `APP.listed.GENERATION.epoch-EPOCH`, which nodes of 0.3.0 read as a later generation whose content they must keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RevisionName<'a> {
    pub(super) app: &'a str,
    service: &'a str,
    pub(super) generation: u64,
    update: Option<InPlaceVersion>,
}

impl<'a> RevisionName<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let mut parts = name.split('.');
        let (app, service, generation) = (parts.next()?, parts.next()?, parts.next()?.parse().ok()?);
        let epoch = parts.next().and_then(|last| last.strip_prefix("epoch-")?.parse().ok());
        Some(Self {
            app,
            service,
            generation,
            update: epoch.map(|epoch| InPlaceVersion { epoch, generation }),
        })
    }

    pub(super) fn of_owner(owner: &'a OwnerReference) -> Option<Self> {
        Self::parse(&owner.name).filter(|_| owner.kind == KIND)
    }
}

/// Returns the name of a specification's revision, if objects travel with it. The checksum tells it from that of an
/// earlier application of the same name.
pub(super) fn name_of(spec: &WorkloadSpec, service: &ServiceName) -> Option<String> {
    let digests: Vec<u8> = spec.carried().iter().flat_map(|it| *it.digest.as_bytes()).collect();
    let name = || format!("{}.{service}.{}.{:08x}", spec.app, spec.generation, crc32fast::hash(&digests));
    (!digests.is_empty()).then(name)
}

/// Returns the name of the revision for the in-place update that `spec` has.
pub(super) fn update_name_of(spec: &WorkloadSpec) -> String {
    let InPlaceVersion { epoch, generation } = spec.in_place_version().unwrap_or_default();
    format!("{}.listed.{generation}.epoch-{epoch}", spec.app)
}

/// Returns a reference to a revision that does not exist. The garbage collector deletes an object whose owners are all
/// absent, but never one without owners.
pub(super) fn absent_owner() -> OwnerReference {
    owner("released".to_owned(), "00000000-0000-0000-0000-000000000000".to_owned())
}

pub(super) fn is_revision(owner: &OwnerReference) -> bool {
    owner.kind == KIND
}

/// Returns the revision of a specification among those of all namespaces, as an owner. An in-place update changes the
/// checksum in the name of the next pod's revision, so that of a running pod counts too.
pub(super) fn find(all: &[ControllerRevision], spec: &WorkloadSpec, name: &str) -> Option<OwnerReference> {
    let parts = RevisionName::parse(name)?;
    let own =
        all.iter().filter(|it| belongs_to(it, spec) && RevisionName::parse(&it.name_any()) == Some(parts));
    let found = own.max_by_key(|it| it.name_any() == name)?;
    Some(owner(found.name_any(), found.uid()?))
}

fn owner(name: String, uid: String) -> OwnerReference {
    OwnerReference {
        api_version: "apps/v1".into(),
        kind: KIND.into(),
        name,
        uid,
        ..OwnerReference::default()
    }
}

impl Shared {
    fn revisions(&self, namespace: &str) -> Api<ControllerRevision> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Returns a revision as an owner, and creates it for `spec` if it is missing.
    pub(super) async fn revision(
        &self,
        spec: &WorkloadSpec,
        name: String,
    ) -> Result<OwnerReference, CallError> {
        let api = self.revisions(spec.namespace.as_str());
        let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
        let mut found = call(api.list(&by_name)).await?.items.pop();
        if found.is_none() {
            let objects: BTreeSet<String> = spec.carried().iter().map(|it| it.object.to_string()).collect();
            let revision = json!({
                "metadata": { "name": name, "labels": { CARRIED: "true" } },
                "revision": spec.generation,
                "data": { "objects": objects },
            });
            let revision =
                crate::kubernetes::from_json(revision).map_err(|e| CallError::Refused(422, e.to_string()))?;
            found = match self.write(api.create(&PostParams::default(), &revision)).await {
                // Another node has created it.
                Err(CallError::Refused(409, _)) => call(api.list(&by_name)).await?.items.pop(),
                answer => Some(answer?),
            };
        }
        let uid = found
            .and_then(|it| it.uid())
            .ok_or_else(|| CallError::Refused(404, format!("{name} was deleted")))?;
        Ok(owner(name, uid))
    }

    /// Returns `true` if the leader has begun a later in-place update than the one that `spec` has.
    pub(super) async fn has_later_update(&self, spec: &WorkloadSpec) -> Result<bool, CallError> {
        let all = call(self.revisions(spec.namespace.as_str()).list(&ListParams::default().labels(CARRIED)))
            .await?;
        let mut names = all.iter().filter_map(|it| RevisionName::parse(it.metadata.name.as_ref()?));
        Ok(names.any(|name| name.app == spec.app.as_str() && name.update > spec.in_place_version()))
    }

    /// Returns `true` if a node has prepared `object` for a pod of the application.
    pub(super) async fn has_provided(
        &self,
        spec: &WorkloadSpec,
        object: &ObjectName,
    ) -> Result<bool, CallError> {
        let all = call(self.revisions(spec.namespace.as_str()).list(&ListParams::default().labels(CARRIED)))
            .await?;
        let is_of_pod = |it: &ControllerRevision| {
            RevisionName::parse(&it.name_any()).is_some_and(|name| name.update.is_none())
        };
        let object = object.to_string();
        Ok(all
            .iter()
            .filter(|it| belongs_to(it, spec) && is_of_pod(it))
            .flat_map(objects_of)
            .any(|it| it == object))
    }

    /// Lists the revisions of all namespaces.
    pub(super) async fn all_revisions(&self) -> Result<Vec<ControllerRevision>, CallError> {
        let all = Api::<ControllerRevision>::all(self.client.clone());
        match call(all.list(&ListParams::default().labels(CARRIED))).await {
            // Without this right no agent has made one.
            Err(error) if error.is_forbidden() => Ok(Vec::new()),
            answer => Ok(answer?.items),
        }
    }

    /// Returns the uids of the revisions in a namespace.
    pub(super) async fn live_revisions(&self, namespace: &str) -> Result<BTreeSet<String>, CallError> {
        let listed = call(self.revisions(namespace).list(&ListParams::default().labels(CARRIED))).await?;
        Ok(listed.items.into_iter().filter_map(|revision| revision.metadata.uid).collect())
    }
}

/// The leader's upkeep of revisions: it applies in-place updates, and then removes what is no longer needed.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// True if the last round wanted and found none, so a cluster without such objects is not asked again.
    is_clean: bool,
    /// The time at which each revision was first seen unwanted, by uid.
    unwanted_since: BTreeMap<String, BootTime>,
    updates: Updates,
}

impl Sweep {
    pub(super) async fn run(
        &mut self,
        shared: &Shared,
        services: &DesiredServices,
        warnings: &mut Warnings,
    ) -> Result<Progress, CallError> {
        let mut wanted = BTreeSet::new();
        for ((namespace, _, service), desired) in services {
            let names = desired.specs.values().filter_map(|spec| name_of(spec, service));
            wanted.extend(names.map(|name| (namespace.to_string(), name)));
        }
        let updates = listed::newest_updates(services);
        wanted.extend(updates.values().map(|spec| (spec.namespace.to_string(), update_name_of(spec))));
        if self.is_clean && wanted.is_empty() {
            return Ok(Progress::Settled);
        }
        let mut revisions = shared.all_revisions().await?;
        self.is_clean = wanted.is_empty() && revisions.is_empty();
        self.updates.forget_all_but(&revisions);
        let mut progress = Progress::Settled;
        for spec in updates.into_values() {
            let own: Vec<_> = revisions.iter().filter(|it| belongs_to(it, spec)).collect();
            if self.updates.reconcile(shared, spec, &own, warnings).await == Progress::Waiting {
                // An earlier revision may still be the only owner of an object that is listed.
                revisions.retain(|it| !belongs_to(it, spec));
                progress = Progress::Waiting;
            }
        }
        revisions.retain(|it| !wanted.contains(&(it.namespace().unwrap_or_default(), it.name_any())));
        let now = boot_now();
        let uids = revisions.iter().filter_map(|revision| revision.metadata.uid.as_ref());
        self.unwanted_since =
            uids.map(|uid| (uid.clone(), self.unwanted_since.get(uid).copied().unwrap_or(now))).collect();
        for revision in &revisions {
            let since = revision.metadata.uid.as_ref().and_then(|uid| self.unwanted_since.get(uid));
            let is_due = since.is_some_and(|since| now.since(*since) >= UNWANTED_FOR_MIN);
            if !is_due || remove_unless_used(shared, revision).await? == Progress::Waiting {
                progress = Progress::Waiting;
            }
        }
        Ok(progress)
    }
}

/// Returns the objects that a revision was created for, as `KIND/NAME`.
fn objects_of(revision: &ControllerRevision) -> impl Iterator<Item = &str> {
    revision.data.iter().flat_map(|data| items(&data.0, "objects")).filter_map(|(_, name)| name.as_str())
}

fn belongs_to(revision: &ControllerRevision, spec: &WorkloadSpec) -> bool {
    revision.metadata.namespace.as_deref() == Some(spec.namespace.as_str())
        && RevisionName::parse(&revision.name_any()).is_some_and(|name| name.app == spec.app.as_str())
}

/// Deletes a revision, unless one of its pods is left. A pod may outlast its mandate, as on a node that is cut off.
async fn remove_unless_used(shared: &Shared, revision: &ControllerRevision) -> Result<Progress, CallError> {
    let (namespace, name) = (revision.namespace().unwrap_or_default(), revision.name_any());
    let Some(parts) = RevisionName::parse(&name) else { return Ok(Progress::Settled) };
    let pods = shared.pods_of(&namespace, parts.app, parts.service).await?;
    if pods
        .iter()
        .filter_map(pods::workload_of)
        .any(|it| name_of(&it.spec, &it.replica.service).as_ref() == Some(&name))
    {
        return Ok(Progress::Waiting);
    }
    for claim in objects_of(revision).filter_map(|name| name.strip_prefix("PersistentVolumeClaim/")) {
        shared.disown_claim(&namespace, claim).await?;
    }
    let preconditions = Some(Preconditions { uid: revision.uid(), resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::background() };
    match call(shared.revisions(&namespace).delete(&name, &parameters)).await {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(Progress::Settled),
    }
}
