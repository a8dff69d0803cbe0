//! The owners of the objects that travel with applications. A *revision* is a `ControllerRevision` that stands for
//! one generation of one service in this cluster.
//!
//! An object must exist before its pod, so the pod cannot be its owner from the start. A node makes the revision
//! first, and each object names it as an owner, so no crash leaves an object without one. The lead deletes a revision
//! once it has neither mandate nor pod, and the garbage collector deletes an object with its last owner
//! (kubernetes.io/docs/concepts/architecture/garbage-collection). So no agent needs to list or delete Secrets.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::clock::boot_now;
use codeco_protocol::ids::ServiceName;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::WorkloadSpec;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use kube::api::{Api, DeleteParams, ListParams, PostParams, Preconditions};
use serde_json::json;

use super::desired::Progress;
use super::{DesiredServices, Shared, pods};
use crate::kubernetes::call::{CallError, call};

/// Label of revisions and of the objects that they own. The chart confines an agent's writes to objects with it.
pub(super) const CARRIED: &str = "codeco.he-codeco.eu/carried";
const KIND: &str = "ControllerRevision";
/// Time for which a revision must have been unwanted. A node may make one before the lead's list shows its mandate.
const UNWANTED_FOR_MIN: Micros = Micros::from_secs(2);

/// The parts of a revision's name, which is `APP.SERVICE.GENERATION.CHECKSUM`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RevisionName<'a> {
    pub(super) app: &'a str,
    service: &'a str,
    pub(super) generation: u64,
}

impl<'a> RevisionName<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let mut parts = name.split('.');
        Some(Self { app: parts.next()?, service: parts.next()?, generation: parts.next()?.parse().ok()? })
    }

    pub(super) fn of_owner(owner: &'a OwnerReference) -> Option<Self> {
        Self::parse(&owner.name).filter(|_| owner.kind == KIND)
    }
}

/// Returns the name of a specification's revision, if objects travel with it. The checksum tells it from that of an
/// earlier application of the same name.
fn name_of(spec: &WorkloadSpec, service: &ServiceName) -> Option<String> {
    let digests: Vec<u8> = spec.carried().iter().flat_map(|it| *it.digest.as_bytes()).collect();
    let name = || format!("{}.{service}.{}.{:08x}", spec.app, spec.generation, crc32fast::hash(&digests));
    (!digests.is_empty()).then(name)
}

impl Shared {
    fn revisions(&self, namespace: &str) -> Api<ControllerRevision> {
        Api::namespaced(self.client.clone(), namespace)
    }

    /// Returns the revision of a specification as an owner, and creates it if it is missing.
    pub(super) async fn revision_of(
        &self,
        spec: &WorkloadSpec,
        service: &ServiceName,
    ) -> Result<OwnerReference, CallError> {
        let (api, name) =
            (self.revisions(spec.namespace.as_str()), name_of(spec, service).unwrap_or_default());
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
                serde_json::from_value(revision).map_err(|e| CallError::Refused(422, e.to_string()))?;
            found = match self.write(api.create(&PostParams::default(), &revision)).await {
                // Another node has created it.
                Err(CallError::Refused(409, _)) => call(api.list(&by_name)).await?.items.pop(),
                answer => Some(answer?),
            };
        }
        let uid = found
            .and_then(|it| it.uid())
            .ok_or_else(|| CallError::Refused(404, format!("{name} was deleted")))?;
        Ok(OwnerReference {
            api_version: "apps/v1".into(),
            kind: KIND.into(),
            name,
            uid,
            ..OwnerReference::default()
        })
    }

    /// Returns the uids of the revisions in a namespace.
    pub(super) async fn live_revisions(&self, namespace: &str) -> Result<BTreeSet<String>, CallError> {
        let listed = call(self.revisions(namespace).list(&ListParams::default().labels(CARRIED))).await?;
        Ok(listed.items.into_iter().filter_map(|revision| revision.metadata.uid).collect())
    }
}

/// The lead's removal of revisions that are no longer needed.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// True if the last round wanted and found none, so a cluster without such objects is not asked again.
    is_clean: bool,
    /// The time at which each revision was first seen unwanted, by uid.
    unwanted_since: BTreeMap<String, BootTime>,
}

impl Sweep {
    pub(super) async fn run(
        &mut self,
        shared: &Shared,
        services: &DesiredServices,
    ) -> Result<Progress, CallError> {
        let mut wanted = BTreeSet::new();
        for ((namespace, _, service), desired) in services {
            let names = desired.specs.values().filter_map(|spec| name_of(spec, service));
            wanted.extend(names.map(|name| (namespace.to_string(), name)));
        }
        if self.is_clean && wanted.is_empty() {
            return Ok(Progress::Settled);
        }
        let all = Api::<ControllerRevision>::all(shared.client.clone());
        let mut revisions = match call(all.list(&ListParams::default().labels(CARRIED))).await {
            // Without this right no agent has made one.
            Err(error) if error.is_forbidden() => Vec::new(),
            answer => answer?.items,
        };
        self.is_clean = wanted.is_empty() && revisions.is_empty();
        revisions.retain(|it| !wanted.contains(&(it.namespace().unwrap_or_default(), it.name_any())));
        let now = boot_now();
        let uids = revisions.iter().filter_map(|revision| revision.metadata.uid.as_ref());
        self.unwanted_since =
            uids.map(|uid| (uid.clone(), self.unwanted_since.get(uid).copied().unwrap_or(now))).collect();
        let mut progress = Progress::Settled;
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
    let preconditions = Some(Preconditions { uid: revision.uid(), resource_version: None });
    let parameters = DeleteParams { preconditions, ..DeleteParams::background() };
    match call(shared.revisions(&namespace).delete(&name, &parameters)).await {
        Err(error) if !error.is_missing() => Err(error),
        _ => Ok(Progress::Settled),
    }
}
