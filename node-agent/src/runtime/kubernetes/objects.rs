//! Puts the objects that travel with a replica into the cluster before its pod, and checks that the others which
//! the pod needs are there.
//!
//! A ConfigMap or Secret that the pod names gets its digest into its name, so the copies of two versions each keep
//! their content. All other objects keep their names, and have the content of the newest revision that owns them.
//!
//! An object that holds data has no owner, so only a person can delete it. A deleted claim is not created again while
//! its application is here, because a database would start on an empty volume and look healthy.

use std::collections::BTreeMap;

use codeco_protocol::api::items;
use codeco_protocol::messages::Rejection;
use codeco_protocol::objects::{Carried, Need, ObjectName, holds_data};
use codeco_protocol::services::Direction;
use codeco_protocol::workload::{Workload, WorkloadSpec};
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::discovery::{Scope, pinned_kind};
use serde_json::{Value, json};

use super::create::{NotCreated, UNTYPED};
use super::revisions::{self, CARRIED, RevisionName};
use super::{Shared, pods, references, routing};
use crate::kubernetes::call::{CallError, call};

/// Annotation with the application whose content an object has.
const APPLICATION: &str = "codeco.he-codeco.eu/application";
/// Annotation with the digest of that content.
const DIGEST: &str = "codeco.he-codeco.eu/digest";
/// A resource version that no object has. Server-side apply ignores it when it creates an object, and otherwise
/// answers with a conflict, so this overwrites nothing (`Store.Update` in k8s.io/apiserver, pkg/registry/generic).
const CREATE_ONLY: &str = "1";
/// Maximum number of tries for an object that other nodes write at the same time.
const TRIES_MAX: usize = 4;
/// Longest name that leaves room for a digest within a DNS subdomain.
const STEM_LEN_MAX: usize = 242;

/// The changes of a pod spec that make it use the objects which travel with it.
#[derive(Debug, Default)]
pub(super) struct Provided {
    /// The names of the objects in this cluster.
    names: BTreeMap<ObjectName, String>,
    /// The pull secrets of its service account, if that is ours.
    pull_secrets: Option<Value>,
}

impl Provided {
    pub(super) fn apply_to(&self, pod: &mut Value) {
        // The API server would do the same, but with the original names (`Admit` in
        // plugin/pkg/admission/serviceaccount). The account cannot have the others: two versions share it.
        if let Some(secrets) =
            self.pull_secrets.as_ref().filter(|_| items(pod, "imagePullSecrets").next().is_none())
        {
            pod["imagePullSecrets"] = secrets.clone();
        }
        references::rename(pod, &self.names);
    }
}

/// The object that a cluster has under a name.
#[derive(Debug)]
pub(super) enum Found {
    /// Nothing, in the API server's words.
    Absent(String),
    Foreign,
    Ours(Box<DynamicObject>),
}

/// The object that a pod gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Carried,
    OfTheCluster,
    /// None: it is a claim that somebody has deleted.
    Deleted,
}

/// The result of comparing an object with its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Restored {
    /// It was as written, or it is another's to restore.
    Nothing,
    /// An object without our label has its name.
    Foreign,
    Created,
    Reverted,
}

/// Turns the failure of a request about `object` into its consequence for the replica.
pub(super) fn failure(object: &ObjectName, error: CallError) -> NotCreated {
    let rejected =
        |message: String| NotCreated::Rejected(Rejection::NoObject(format!("{object}: {message}")));
    match error {
        // The namespace was deleted meanwhile (404), or another node was faster (409).
        CallError::Refused(404 | 409, message) => NotCreated::Later(format!("{object}: {message}")),
        CallError::Refused(_, message) => rejected(message),
        CallError::Inconclusive(message) if message.contains(UNTYPED) => rejected(message),
        error @ CallError::Inconclusive(_) => error.into(),
    }
}

fn deleted_claim(claim: &ObjectName) -> NotCreated {
    NotCreated::Rejected(Rejection::NoObject(format!(
        "{claim} was deleted in its cluster. Create it there again, with `volumeName` if its volume was retained. \
         To start with an empty volume, delete and reapply the application"
    )))
}

/// Returns `true` for a ConfigMap or Secret that pods use under a name with its digest.
fn is_versioned(carried: &Carried) -> bool {
    carried.need == Need::NamedByPod && (carried.object.is_secret() || carried.object.is_config_map())
}

/// Returns the name that an object has in this cluster.
pub(super) fn local_name(carried: &Carried) -> String {
    if is_versioned(carried) { name_with_digest(carried) } else { carried.object.name.clone() }
}

/// Removes from a claim what binds it to a volume of the cluster that it was read from
/// (`bindClaimToVolume` in pkg/controller/volume/persistentvolume).
fn unbind(claim: &mut Value) {
    let Some(annotations) = claim["metadata"]["annotations"].as_object_mut() else { return };
    let has_chosen_volume = annotations.contains_key("pv.kubernetes.io/bound-by-controller");
    let marks =
        ["pv.kubernetes.io/", "volume.kubernetes.io/", "volume.beta.kubernetes.io/storage-provisioner"];
    annotations.retain(|key, _| !marks.iter().any(|mark| key.starts_with(mark)));
    if has_chosen_volume && let Some(spec) = claim["spec"].as_object_mut() {
        spec.remove("volumeName");
    }
}

/// Returns what a person would see as the content of an object.
fn visible_part(object: &DynamicObject) -> Value {
    let mut content = object.data.clone();
    content["status"] = Value::Null;
    json!([object.metadata.labels, object.metadata.annotations, content])
}

/// Returns the name under which a pod finds the content of a ConfigMap or Secret.
fn name_with_digest(carried: &Carried) -> String {
    let stem = format!("{:.STEM_LEN_MAX$}", carried.object.name);
    format!("{}-{}", stem.trim_end_matches('.'), carried.digest.short())
}

/// Adds the agents' pods as peers to a NetworkPolicy. A call between clusters passes through them, so the network
/// plugin cannot see its real ends. The agents enforce the policy on it instead.
fn admit_agents(policy: &mut Value, namespace: &str) {
    let agents = json!({
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": namespace } },
        "podSelector": { "matchLabels": { pods::APP: "codeco-node-agent" } },
    });
    for direction in [Direction::Ingress, Direction::Egress] {
        if policy.is_object() && direction.is_restricted_by(policy) {
            let (rules, peers) = direction.fields();
            let own = items(policy, rules).map(|(_, rule)| rule.clone());
            policy[rules] = own.chain([json!({ peers: [agents] })]).collect();
        }
    }
}

fn annotation<'a>(object: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    object.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Returns the uids of the owners whose content goes before that of `spec`: later generations, and the revisions of
/// another application that has written the object.
fn outranking_owners<'a>(object: &'a ObjectMeta, spec: &WorkloadSpec) -> Vec<&'a String> {
    let outranks = |revision: RevisionName<'_>| {
        if revision.app == spec.app.as_str() {
            revision.generation > spec.generation
        } else {
            annotation(object, APPLICATION) == Some(revision.app)
        }
    };
    let owners = object.owner_references.iter().flatten();
    owners
        .filter(|owner| RevisionName::of_owner(owner).is_some_and(outranks))
        .map(|owner| &owner.uid)
        .collect()
}

/// Returns the owners of an object once `owner` has written `content` to it.
fn owners_after_write(object: &ObjectMeta, content: &Value, owner: &OwnerReference) -> Vec<OwnerReference> {
    let mut owners = object.owner_references.clone().unwrap_or_default();
    if !holds_data(content) && owners.iter().all(|known| known.uid != owner.uid) {
        owners.push(owner.clone());
    }
    owners
}

impl Shared {
    /// Succeeds once the cluster has every object that the pod of `workload` needs.
    pub(super) async fn prepare_objects(&self, workload: &Workload) -> Result<Provided, NotCreated> {
        let (spec, carried) = (&workload.spec, workload.spec.carried());
        let required = references::required(serde_json::from_str(&spec.pod_spec_json).unwrap_or_default());
        // This comes first, so that no Secret is brought to a cluster where its pod cannot run.
        for object in required.iter().filter(|object| !carried.iter().any(|it| it.object == **object)) {
            match self.probe(&self.api_of(spec, object).await?, &object.name).await {
                Ok(Found::Absent(words)) => return Err(NotCreated::Rejected(Rejection::NoObject(words))),
                Err(error) if !error.is_refusal() => return Err(error.into()),
                // Without the right to ask, the kubelet reports what it misses.
                Ok(_) | Err(_) => {}
            }
        }
        self.provide_objects(workload).await
    }

    /// Creates the missing claims of `workload`, which must exist before its volumes can be found. They also precede
    /// its revision, so a claim that a revision lists has existed.
    pub(super) async fn provide_claims(&self, workload: &Workload) -> Result<(), NotCreated> {
        let spec = &workload.spec;
        for carried in spec.carried().iter().filter(|it| it.object.is_claim()) {
            let (claim, failed) = (&carried.object, |error| failure(&carried.object, error));
            self.namespace_uid(spec.namespace.as_str()).await.map_err(failed)?;
            let api = self.api_of(spec, claim).await?;
            if !matches!(self.probe(&api, &claim.name).await.map_err(failed)?, Found::Absent(_)) {
                continue;
            }
            let content = self.content_of(spec, carried).await?;
            let origin = self.put(&api, &content, spec, &revisions::absent_owner()).await.map_err(failed)?;
            if origin == Origin::Deleted && pods::claims_of(workload).contains(&claim.name) {
                return Err(deleted_claim(claim));
            }
        }
        Ok(())
    }

    /// Writes the objects that travel with `workload`, as far as they are missing or outdated. Idempotent.
    pub(super) async fn provide_objects(&self, workload: &Workload) -> Result<Provided, NotCreated> {
        let (spec, carried) = (&workload.spec, workload.spec.carried());
        let mut provided = Provided::default();
        let Some(first) = carried.first() else { return Ok(provided) };
        self.namespace_uid(spec.namespace.as_str()).await.map_err(|error| failure(&first.object, error))?;
        let owner = self
            .revision(spec, revisions::name_of(spec, &workload.replica.service).unwrap_or_default())
            .await;
        let owner = owner.map_err(|error| failure(&first.object, error))?;
        let is_list_outdated =
            carried.iter().any(|it| it.need == Need::Listed) && self.has_later_update(spec).await?;
        for carried in &carried {
            if carried.need == Need::Listed && is_list_outdated {
                continue;
            }
            let (object, failed) = (&carried.object, |error| failure(&carried.object, error));
            let api = self.api_of(spec, object).await?;
            let content = self.content_of(spec, carried).await?;
            if is_versioned(carried) {
                if matches!(self.probe(&api, &object.name).await.map_err(failed)?, Found::Foreign) {
                    self.warn_of_shadowed(spec, workload.token.epoch.number, object);
                    continue;
                }
                provided.names.insert(object.clone(), name_with_digest(carried));
            }
            let origin = self.put(&api, &content, spec, &owner).await.map_err(failed)?;
            if origin == Origin::OfTheCluster {
                self.warn_of_shadowed(spec, workload.token.epoch.number, object);
            }
            if carried.need == Need::NamedByPod && object.is_service_account() && origin == Origin::Carried {
                provided.pull_secrets = content.get("imagePullSecrets").cloned();
            }
        }
        Ok(provided)
    }

    /// Writes a listed object of the newest in-place update.
    pub(super) async fn update_listed(
        &self,
        spec: &WorkloadSpec,
        carried: &Carried,
        owner: &OwnerReference,
    ) -> Result<(), NotCreated> {
        let object = &carried.object;
        let api = self.api_of(spec, object).await?;
        let content = self.content_of(spec, carried).await?;
        // No revision of the application has newer content, whatever the generation of its service is.
        let newest = WorkloadSpec { generation: u64::MAX, ..spec.clone() };
        let origin =
            self.put(&api, &content, &newest, owner).await.map_err(|error| failure(object, error))?;
        if origin == Origin::OfTheCluster {
            self.warn_of_shadowed(spec, spec.in_place_version().unwrap_or_default().epoch, object);
        }
        Ok(())
    }

    /// Brings back an object that was deleted, or the fields that were edited. Other managers' fields stay, and so
    /// does the content of another version.
    pub(super) async fn restore(
        &self,
        api: &Api<DynamicObject>,
        spec: &WorkloadSpec,
        carried: &Carried,
        owner: &OwnerReference,
    ) -> Result<Restored, NotCreated> {
        let (object, name) = (&carried.object, local_name(carried));
        let failed = |error| failure(object, error);
        let mut content = self.content_of(spec, carried).await?;
        let live = match self.probe(api, &name).await.map_err(failed)? {
            Found::Ours(live) => live,
            Found::Foreign => return Ok(Restored::Foreign),
            Found::Absent(_) => {
                if is_versioned(carried)
                    && matches!(self.probe(api, &object.name).await.map_err(failed)?, Found::Foreign)
                {
                    return Ok(Restored::Nothing);
                }
                return match self.put(api, &content, spec, owner).await.map_err(failed)? {
                    Origin::Deleted => Err(deleted_claim(object)),
                    Origin::Carried | Origin::OfTheCluster => Ok(Restored::Created),
                };
            }
        };
        if live.metadata.deletion_timestamp.is_some() {
            return Err(failed(CallError::Refused(403, "it is being deleted".to_owned())));
        }
        if annotation(&live.metadata, DIGEST)
            .is_some_and(|it| content["metadata"]["annotations"][DIGEST] != it)
        {
            return Ok(Restored::Nothing);
        }
        if object.is_service() {
            routing::keep_routing(&live, &mut content);
        }
        content["metadata"]["resourceVersion"] = json!(live.metadata.resource_version);
        content["metadata"]["ownerReferences"] = json!(owners_after_write(&live.metadata, &content, owner));
        let parameters = PatchParams::apply(pods::MANAGER).force();
        let written =
            self.write(api.patch(&name, &parameters, &Patch::Apply(content))).await.map_err(failed)?;
        Ok(if visible_part(&written) == visible_part(&live) { Restored::Nothing } else { Restored::Reverted })
    }

    /// Takes all revisions from the owners of a claim. Agents of 0.3.0 make them its owners.
    pub(super) async fn disown_claim(&self, namespace: &str, name: &str) -> Result<(), CallError> {
        let resource = ApiResource::erase::<PersistentVolumeClaim>(&());
        let api = Api::namespaced_with(self.client.clone(), namespace, &resource);
        match self.probe(&api, name).await? {
            Found::Ours(claim) => self.disown(&api, *claim).await.map(drop),
            Found::Absent(_) | Found::Foreign => Ok(()),
        }
    }

    /// Returns the object once no revision owns it.
    async fn disown(
        &self,
        api: &Api<DynamicObject>,
        object: DynamicObject,
    ) -> Result<DynamicObject, CallError> {
        let others: Vec<_> =
            object.owner_references().iter().filter(|it| !revisions::is_revision(it)).collect();
        if others.len() == object.owner_references().len() {
            return Ok(object);
        }
        let change = json!({ "metadata": { "resourceVersion": object.resource_version(), "ownerReferences": others } });
        self.write(api.patch(&object.name_any(), &PatchParams::default(), &Patch::Merge(change))).await
    }

    /// Ends the application's ownership of an object, which is then deleted unless it has other owners or holds data.
    pub(super) async fn release(&self, spec: &WorkloadSpec, object: &ObjectName) -> Result<(), NotCreated> {
        let failed = |error| failure(object, error);
        let api = match self.api_of(spec, object).await {
            // The kind was removed from the cluster, and its objects with it.
            Err(NotCreated::Rejected(_)) => return Ok(()),
            api => api?,
        };
        let Found::Ours(found) = self.probe(&api, &object.name).await.map_err(failed)? else { return Ok(()) };
        if holds_data(&json!(found)) {
            return self.disown(&api, *found).await.map(drop).map_err(failed);
        }
        let found = found.metadata;
        let is_own = |owner: &OwnerReference| {
            RevisionName::of_owner(owner).is_some_and(|it| it.app == spec.app.as_str())
        };
        let mut owners = found.owner_references.unwrap_or_default();
        owners.retain(|owner| !is_own(owner));
        if owners.is_empty() {
            owners.push(revisions::absent_owner());
        }
        let change =
            json!({ "metadata": { "resourceVersion": found.resource_version, "ownerReferences": owners } });
        self.write(api.patch(&object.name, &PatchParams::default(), &Patch::Merge(change)))
            .await
            .map_err(failed)?;
        Ok(())
    }

    /// Reports that the cluster's own object takes the place of one that travels.
    fn warn_of_shadowed(&self, spec: &WorkloadSpec, epoch: u64, object: &ObjectName) {
        let (about, version) = ((&spec.namespace, &spec.app), (epoch, spec.generation));
        let message =
            format!("the cluster has its own {object}, which is used in place of the propagated one");
        self.warnings.lock().record_for_version(self, about, version, "ObjectShadowed", message);
    }

    /// Reads an object from this node's store, and marks it as ours.
    async fn content_of(&self, spec: &WorkloadSpec, carried: &Carried) -> Result<Value, NotCreated> {
        let (store, digest, object) = (self.parcels.clone(), carried.digest, &carried.object);
        let read = tokio::task::spawn_blocking(move || store.get(digest)).await;
        let parcel = match read.map_err(std::io::Error::other).and_then(|read| read) {
            Ok(Some(parcel)) => parcel,
            Ok(None) => return Err(NotCreated::Later(format!("{object} has not reached its node yet"))),
            Err(error) => {
                return Err(NotCreated::Later(format!("{object} cannot be read on its node: {error}")));
            }
        };
        let mut content = parcel.object();
        // The fleet's rules have judged the name and the kind that the specification states.
        let is_as_stated = parcel.owner() == (spec.namespace.clone(), spec.app.clone())
            && ObjectName::of(&content).as_ref() == Some(object)
            && ["labels", "annotations"]
                .iter()
                .all(|it| content["metadata"].get(it).is_none_or(Value::is_object));
        if !is_as_stated {
            return Err(NotCreated::Rejected(Rejection::NoObject(format!(
                "{object}: its digest is that of another object"
            ))));
        }
        if object.is_claim() {
            unbind(&mut content);
        }
        if is_versioned(carried) {
            content["immutable"] = true.into();
        }
        let metadata = &mut content["metadata"];
        metadata["name"] = local_name(carried).into();
        metadata["labels"][CARRIED] = "true".into();
        metadata["annotations"][APPLICATION] = spec.app.as_str().into();
        metadata["annotations"][DIGEST] = digest.to_string().into();
        if object.is_network_policy() && spec.catalog().is_open {
            admit_agents(&mut content["spec"], self.client.default_namespace());
            // The object is then written again when `openServices` changes.
            content["metadata"]["annotations"][DIGEST] = format!("{digest}+agents").into();
        }
        Ok(content)
    }

    pub(super) async fn api_of(
        &self,
        spec: &WorkloadSpec,
        object: &ObjectName,
    ) -> Result<Api<DynamicObject>, NotCreated> {
        let resource = match object {
            _ if object.is_secret() => ApiResource::erase::<Secret>(&()),
            _ if object.is_config_map() => ApiResource::erase::<ConfigMap>(&()),
            _ if object.is_service_account() => ApiResource::erase::<ServiceAccount>(&()),
            _ => self.discover(object).await?,
        };
        Ok(Api::namespaced_with(self.client.clone(), spec.namespace.as_str(), &resource))
    }

    /// Asks the API server for the resource of an object's kind.
    async fn discover(&self, object: &ObjectName) -> Result<ApiResource, NotCreated> {
        let version = object.api_version.rsplit('/').next().unwrap_or_default();
        let kind = GroupVersionKind::gvk(object.group(), version, &object.kind);
        let found = call(async {
            match pinned_kind(&self.client, &kind).await {
                Err(kube::Error::Discovery(_)) => Ok(None),
                answer => answer.map(Some),
            }
        });
        let lacks = format!("the API server has no kind {} in {}", object.kind, object.api_version);
        let reason = match found.await {
            Ok(Some((resource, capabilities))) if capabilities.scope == Scope::Namespaced => {
                return Ok(resource);
            }
            Ok(Some(_)) => "its kind belongs to no namespace".to_owned(),
            Ok(None) => lacks,
            Err(CallError::Refused(_, words)) => format!("{lacks} ({})", words.trim()),
            Err(error) => return Err(error.into()),
        };
        Err(NotCreated::Rejected(Rejection::NoObject(format!("{object}: {reason}"))))
    }

    /// Finds out whose object has a name. The request is the dry run of a patch that only tests for our label
    /// (RFC 6902), so it needs no right to read, and the answer holds nothing of a foreign object.
    pub(super) async fn probe(&self, api: &Api<DynamicObject>, name: &str) -> Result<Found, CallError> {
        let path = format!("/metadata/labels/{}", CARRIED.replace('/', "~1"));
        let test = crate::kubernetes::from_json(json!([{ "op": "test", "path": path, "value": "true" }]));
        let test = Patch::<()>::Json(test.map_err(|error| CallError::Refused(400, error.to_string()))?);
        match self.write(api.patch(name, &PatchParams::default().dry_run(), &test)).await {
            Ok(object) => Ok(Found::Ours(Box::new(object))),
            Err(CallError::Refused(404, words)) => Ok(Found::Absent(words)),
            Err(CallError::Refused(422, _)) => Ok(Found::Foreign),
            Err(error) => Err(error),
        }
    }

    /// Makes `owner` an owner of the object, and writes `content` unless other content goes first.
    async fn put(
        &self,
        api: &Api<DynamicObject>,
        content: &Value,
        spec: &WorkloadSpec,
        owner: &OwnerReference,
    ) -> Result<Origin, CallError> {
        for _ in 1..TRIES_MAX {
            match self.try_put(api, content, spec, owner).await {
                Err(CallError::Refused(409, _)) => {}
                answer => return answer,
            }
        }
        self.try_put(api, content, spec, owner).await
    }

    async fn try_put(
        &self,
        api: &Api<DynamicObject>,
        content: &Value,
        spec: &WorkloadSpec,
        owner: &OwnerReference,
    ) -> Result<Origin, CallError> {
        let name = content["metadata"]["name"].as_str().unwrap_or_default();
        let found = match self.probe(api, name).await? {
            Found::Foreign => return Ok(Origin::OfTheCluster),
            Found::Absent(_) => {
                if let Some(claim) = ObjectName::of(content).filter(ObjectName::is_claim)
                    && self.has_provided(spec, &claim).await?
                {
                    return Ok(Origin::Deleted);
                }
                ObjectMeta { resource_version: Some(CREATE_ONLY.to_owned()), ..ObjectMeta::default() }
            }
            Found::Ours(found) if found.metadata.deletion_timestamp.is_some() => {
                return Err(CallError::Refused(409, "its earlier version is still being deleted".to_owned()));
            }
            Found::Ours(found) if holds_data(content) => self.disown(api, *found).await?.metadata,
            Found::Ours(found) => found.metadata,
        };
        let mut keeps_content =
            annotation(&found, DIGEST) == content["metadata"]["annotations"][DIGEST].as_str();
        let outranking = outranking_owners(&found, spec);
        if !keeps_content && !outranking.is_empty() {
            // An object still names a deleted revision until the garbage collector gets to it.
            let live = self.live_revisions(spec.namespace.as_str()).await?;
            keeps_content = outranking.iter().any(|uid| live.contains(*uid));
        }
        let owners = owners_after_write(&found, content, owner);
        if keeps_content && owners == found.owner_references.clone().unwrap_or_default() {
            return Ok(Origin::Carried);
        }
        // With the resource version, the write fails if anything has changed since the probe.
        let mut change = if keeps_content { json!({}) } else { content.clone() };
        change["metadata"]["resourceVersion"] = json!(found.resource_version);
        change["metadata"]["ownerReferences"] = json!(owners);
        let (parameters, patch) = if keeps_content {
            (PatchParams::default(), Patch::Merge(change))
        } else {
            (PatchParams::apply(pods::MANAGER).force(), Patch::Apply(change))
        };
        self.write(api.patch(name, &parameters, &patch)).await.map(|_| Origin::Carried)
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::objects::Digest;

    use super::super::pods::tests::spec_with;
    use super::*;

    #[test]
    fn later_generations_and_the_application_that_wrote_an_object_go_first() {
        let owner = |name: &str| json!({ "apiVersion": "apps/v1", "kind": "ControllerRevision", "name": name, "uid": name });
        let object: ObjectMeta = crate::kubernetes::from_json(json!({
            "annotations": { APPLICATION: "shop" },
            "ownerReferences": [owner("shop.web.2.0"), owner("shop.db.10.0"), owner("art.web.50.0")],
        }))
        .unwrap();
        let outranking = |app: &str, generation| {
            let spec =
                WorkloadSpec { generation, ..spec_with(app, "podspec: {containers: [{name: c, image: i}]}") };
            outranking_owners(&object, &spec).len()
        };
        assert_eq!([outranking("shop", 1), outranking("shop", 2), outranking("shop", 10)], [2, 1, 0]);
        assert_eq!(outranking("art", 50), 2);
    }

    #[test]
    fn claim_loses_only_the_volume_that_another_cluster_has_chosen() {
        let volume_after = |annotations: Value| {
            let mut claim =
                json!({ "metadata": { "annotations": annotations }, "spec": { "volumeName": "disk" } });
            unbind(&mut claim);
            assert_eq!(claim["metadata"]["annotations"], json!({ "own": "kept" }));
            claim["spec"]["volumeName"].clone()
        };
        assert_eq!(volume_after(json!({ "own": "kept", "pv.kubernetes.io/bind-completed": "yes" })), "disk");
        let chosen = json!({ "own": "kept", "pv.kubernetes.io/bound-by-controller": "yes" });
        assert_eq!(volume_after(chosen), Value::Null);
    }

    #[test]
    fn no_revision_owns_what_may_hold_data() {
        let is_owned = |api_version: &str, kind: &str, spec: Value| {
            let content =
                json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": "a" }, "spec": spec });
            !owners_after_write(&ObjectMeta::default(), &content, &revisions::absent_owner()).is_empty()
        };
        assert!(!is_owned("v1", "PersistentVolumeClaim", json!({})));
        assert!(!is_owned("db.example/v1", "Cluster", json!({ "instances": [{ "walStorage": {} }] })));
        assert!(is_owned("cert-manager.io/v1", "Certificate", json!({ "secretName": "storage" })));
        assert!(is_owned("v1", "Service", json!({ "selector": { "storage": "fast" } })));
    }

    #[test]
    fn pod_without_pull_secrets_gets_those_of_its_account_under_their_digests() {
        let carried =
            Carried { object: ObjectName::secret("key"), digest: Digest::of(b""), need: Need::NamedByPod };
        let names = [(carried.object.clone(), name_with_digest(&carried))].into();
        let provided = Provided { names, pull_secrets: Some(json!([{ "name": "key" }])) };
        for (own, expected) in [(json!([]), "key-e3b0c44298"), (json!([{ "name": "own" }]), "own")] {
            let mut pod = json!({ "imagePullSecrets": own });
            provided.apply_to(&mut pod);
            assert_eq!(pod["imagePullSecrets"], json!([{ "name": expected }]));
        }
        let long = Carried { object: ObjectName::secret(&"a".repeat(253)), ..carried };
        assert_eq!(name_with_digest(&long).len(), 253);
    }
}
