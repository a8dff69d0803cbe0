//! Applies in-place updates to the objects that applications list. The leader does that, because an application may
//! have no pod at the time, and a pod only knows the objects that it was created with.
//!
//! The objects get an *update revision* as a further owner. It also tells nodes to leave them alone when they create
//! or restore a pod of an earlier in-place version.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::objects::{Need, ObjectName};
use codeco_protocol::workload::{Workload, WorkloadSpec};
use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::ResourceExt as _;

use super::create::NotCreated;
use super::desired::Progress;
use super::drift::object_refusal;
use super::reports::Warnings;
use super::revisions::update_name_of;
use super::{DesiredServices, Shared, pods};

/// Returns the specification with the newest in-place update of each application, by namespace and name.
pub(super) fn newest_updates(services: &DesiredServices) -> BTreeMap<(&str, &str), &WorkloadSpec> {
    let mut newest: BTreeMap<_, &WorkloadSpec> = BTreeMap::new();
    for spec in services.values().flat_map(|service| service.specs.values()) {
        let app = (spec.namespace.as_str(), spec.app.as_str());
        if spec.in_place_version() > newest.get(&app).and_then(|known| known.in_place_version()) {
            newest.insert(app, spec);
        }
    }
    newest
}

/// The updates that this leader has applied.
#[derive(Debug, Default)]
pub(super) struct Updates {
    /// The uids of their revisions, which change if the namespace is deleted and comes back.
    applied: BTreeSet<String>,
}

impl Updates {
    pub(super) fn forget_all_but(&mut self, revisions: &[ControllerRevision]) {
        self.applied.retain(|uid| revisions.iter().any(|it| it.metadata.uid.as_ref() == Some(uid)));
    }

    /// Applies the update in `spec`, given the revisions that its application has. A refusal by the API server becomes
    /// an event.
    pub(super) async fn reconcile(
        &mut self,
        shared: &Shared,
        spec: &WorkloadSpec,
        revisions: &[&ControllerRevision],
        warnings: &mut Warnings,
    ) -> Progress {
        let name = update_name_of(spec);
        let uid = revisions.iter().find(|it| it.name_any() == name).and_then(|it| it.uid());
        let has_no_objects = revisions.is_empty() && spec.carried_for(Need::Listed).next().is_none();
        if has_no_objects || uid.is_some_and(|uid| self.applied.contains(&uid)) {
            return Progress::Settled;
        }
        match apply(shared, spec).await {
            Ok(uid) => {
                self.applied.insert(uid);
                return Progress::Settled;
            }
            Err(NotCreated::Later(reason)) => {
                tracing::debug!(app = %spec.app, reason, "an object is not updated yet");
            }
            Err(NotCreated::Rejected(reason)) => {
                let message = object_refusal(reason);
                let version = spec.in_place_version().unwrap_or_default();
                let version = (version.epoch, version.generation);
                let about = (&spec.namespace, &spec.app);
                warnings.note_unsynced(about, &message);
                warnings.record_for_version(shared, about, version, "ObjectNotUpdated", message);
            }
        }
        Progress::Waiting
    }
}

/// Writes the objects that `spec` lists, and then releases those that it no longer lists. Returns the uid of the
/// update revision.
async fn apply(shared: &Shared, spec: &WorkloadSpec) -> Result<String, NotCreated> {
    shared.namespace_uid(spec.namespace.as_str()).await?;
    let owner = shared.revision(spec, update_name_of(spec)).await?;
    // One object that fails must not hold up the others.
    let mut outcome = Ok(());
    for carried in spec.carried_for(Need::Listed) {
        outcome = outcome.and(shared.update_listed(spec, &carried, &owner).await);
    }
    outcome?;
    let running = shared.pods_of_app(spec.namespace.as_str(), spec.app.as_str()).await?;
    for object in unlisted(spec, running.iter().filter_map(pods::workload_of)) {
        shared.release(spec, &object).await?;
    }
    Ok(owner.uid)
}

/// Returns the objects that `newest` no longer lists, and that the revisions of older pods would keep alive.
fn unlisted(newest: &WorkloadSpec, pods: impl Iterator<Item = Workload>) -> Vec<ObjectName> {
    let mut needed: BTreeSet<ObjectName> = newest.carried_for(Need::Listed).map(|it| it.object).collect();
    let mut earlier = BTreeSet::new();
    for Workload { spec, .. } in pods {
        if spec.in_place_version() < newest.in_place_version() {
            earlier.extend(spec.carried_for(Need::Listed).map(|it| it.object));
        }
        // Pods use ConfigMaps and Secrets under other names, which have a digest.
        needed.extend(
            spec.carried_for(Need::NamedByPod).map(|it| it.object).filter(ObjectName::is_service_account),
        );
    }
    // Another version of its API names the same object.
    let is_same =
        |a: &ObjectName, b: &ObjectName| (a.group(), &a.kind, &a.name) == (b.group(), &b.kind, &b.name);
    earlier.into_iter().filter(|object| !needed.iter().any(|it| is_same(it, object))).collect()
}
