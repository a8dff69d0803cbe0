//! Volume scheduling: finds the nodes that can reach a pod's volumes, and binds claims that wait for their
//! first consumer.

use codeco_placement::pods::NodeTerm;
use codeco_protocol::api::{LabelCondition, Quantity as _};
use codeco_protocol::units::Bytes;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::{Api, ListParams, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use super::call::{CallError, call};
use super::read;

/// Annotation that informs a volume provisioner of the pod's node.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The provisioner of storage classes whose volumes are created manually.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The zone label of volumes.
const ZONE: &str = "topology.kubernetes.io/zone";

/// The constraints that a pod's volumes put on its node.
#[derive(Debug, Default)]
pub(super) struct VolumeConstraints {
    /// For each volume, the nodes that can reach it: those that match any of its node selector terms.
    pub(super) volumes: Vec<Vec<NodeTerm>>,
    /// Claims that only one pod at a time may use.
    pub(super) exclusive_claims: Vec<String>,
    /// Claims whose volume waits for the pod's node.
    pub(super) waiting: Vec<PendingClaim>,
}

/// A claim whose volume waits for the pod's node.
#[derive(Debug, Clone)]
pub(super) struct PendingClaim {
    claim: String,
    /// Suitable existing volumes, smallest first, each with its name and the nodes that can reach it. Empty
    /// if the volume is provisioned dynamically.
    candidates: Vec<(String, Vec<NodeTerm>)>,
    // True if a provisioner creates the volume.
    is_dynamic: bool,
}

impl PendingClaim {
    /// Returns `true` if the volume must be created manually and not by a provisioner.
    pub(super) fn is_manual(&self) -> bool {
        !self.is_dynamic
    }
}

/// The reason why a pod's volumes are not available yet.
#[derive(Debug, thiserror::Error)]
pub(super) enum VolumeError {
    /// The pod must wait. The message matches kube-scheduler's.
    #[error("{0}")]
    Waits(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Computes the constraints that a pod's volumes put on its node.
pub(super) async fn volume_constraints(client: &Client, pod: &Pod) -> Result<VolumeConstraints, VolumeError> {
    let mut constraints = VolumeConstraints::default();
    let namespace = pod.namespace().unwrap_or_default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &namespace);
    for name in read::claims(pod) {
        let missing = || VolumeError::Waits(format!("persistentvolumeclaim \"{name}\" not found"));
        let claim = call(claims.get_opt(&name)).await?.ok_or_else(missing)?;
        let spec = claim.spec.clone().unwrap_or_default();
        if spec.access_modes.iter().flatten().any(|mode| mode == "ReadWriteOncePod") {
            constraints.exclusive_claims.push(name.clone());
        }
        if let Some(volume) = spec.volume_name.as_ref().filter(|name| !name.is_empty()) {
            let gone = || VolumeError::Waits(format!("persistentvolume \"{volume}\" not found"));
            let volume = call(Api::<PersistentVolume>::all(client.clone()).get_opt(volume)).await?;
            constraints.volumes.extend(node_terms_of(&volume.ok_or_else(gone)?));
            continue;
        }
        let unbound = || VolumeError::Waits("pod has unbound immediate PersistentVolumeClaims".to_owned());
        let class = spec.storage_class_name.clone().filter(|class| !class.is_empty()).ok_or_else(unbound)?;
        let storage_class =
            call(Api::<StorageClass>::all(client.clone()).get_opt(&class)).await?.ok_or_else(unbound)?;
        if storage_class.volume_binding_mode.as_deref() != Some("WaitForFirstConsumer") {
            return Err(unbound());
        }
        let is_dynamic = storage_class.provisioner != NO_PROVISIONER;
        let candidates =
            if is_dynamic { Vec::new() } else { available_volumes(client, &claim, &class).await? };
        // A provisioned volume can be anywhere in the class's allowed topologies. A manual one is wherever a
        // candidate is.
        if is_dynamic {
            let allowed = storage_class.allowed_topologies.unwrap_or_default();
            let terms = allowed.iter().map(|term| NodeTerm {
                labels: (term.match_label_expressions.iter().flatten())
                    .map(|e| (e.key.clone(), LabelCondition::In(e.values.iter().cloned().collect())))
                    .collect(),
                ..NodeTerm::default()
            });
            let terms: Vec<NodeTerm> = terms.collect();
            // No allowed topologies means no constraint.
            constraints.volumes.extend((!terms.is_empty()).then_some(terms));
        } else {
            constraints.volumes.push(candidates.iter().flat_map(|(_, terms)| terms.clone()).collect());
        }
        constraints.waiting.push(PendingClaim { claim: name, candidates, is_dynamic });
    }
    Ok(constraints)
}

/// Returns the nodes that can reach a volume, or `None` if all can.
fn node_terms_of(volume: &PersistentVolume) -> Option<Vec<NodeTerm>> {
    let affinity = volume.spec.as_ref().and_then(|spec| spec.node_affinity.as_ref());
    if let Some(required) = affinity.and_then(|affinity| affinity.required.as_ref()) {
        return Some(required.node_selector_terms.iter().map(read::node_term).collect());
    }
    // Multiple zones are separated by `__`.
    let zones = volume.labels().get(ZONE)?.split("__").map(ToOwned::to_owned).collect();
    let labels = [(ZONE.to_owned(), LabelCondition::In(zones))].into_iter().collect();
    Some(vec![NodeTerm { labels, ..NodeTerm::default() }])
}

/// Lists the available manually created volumes that satisfy a claim, smallest first.
async fn available_volumes(
    client: &Client,
    claim: &PersistentVolumeClaim,
    class: &str,
) -> Result<Vec<(String, Vec<NodeTerm>)>, CallError> {
    let size = |list: Option<&std::collections::BTreeMap<String, _>>| {
        let amount: Option<&k8s_openapi::apimachinery::pkg::api::resource::Quantity> = list?.get("storage");
        Bytes::parse_quantity(&amount?.0).ok()
    };
    let spec = claim.spec.clone().unwrap_or_default();
    let requested = size(spec.resources.as_ref().and_then(|r| r.requests.as_ref())).unwrap_or_default();
    let modes = spec.access_modes.unwrap_or_default();
    let volumes = call(Api::<PersistentVolume>::all(client.clone()).list(&ListParams::default())).await?;
    let fitting = volumes.items.into_iter().filter_map(|volume| {
        let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
        let volume_spec = volume.spec.as_ref()?;
        let capacity = size(volume_spec.capacity.as_ref())?;
        let offered = volume_spec.access_modes.as_deref().unwrap_or_default();
        let is_free = phase == Some("Available") && volume_spec.claim_ref.is_none();
        let fits = volume_spec.storage_class_name.as_deref() == Some(class)
            && capacity >= requested
            && modes.iter().all(|mode| offered.contains(mode));
        let terms = node_terms_of(&volume).unwrap_or_else(anywhere);
        (is_free && fits).then(|| (capacity, volume.name_any(), terms))
    });
    let mut fitting: Vec<_> = fitting.collect();
    fitting.sort_by_key(|(size, ..)| *size);
    Ok(fitting.into_iter().map(|(_, name, terms)| (name, terms)).collect())
}

/// Returns a term that matches every node, because every node has a name.
fn anywhere() -> Vec<NodeTerm> {
    let fields = [("metadata.name".to_owned(), LabelCondition::Exists)].into_iter().collect();
    vec![NodeTerm { fields, ..NodeTerm::default() }]
}

/// Provisions or binds the volumes that were waiting for the node. Returns `true` once all are bound, so that
/// the pod can be bound.
pub(super) async fn bind_volumes(
    client: &Client,
    namespace: &str,
    waiting: &[PendingClaim],
    node: &codeco_placement::pods::NodeSpec,
) -> Result<bool, CallError> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let mut all_bound = true;
    for pending in waiting {
        let claim = call(claims.get(&pending.claim)).await?;
        if claim.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Bound")) {
            // Another party may have bound the claim in the meantime, to a volume that this node cannot
            // reach.
            let name = claim.spec.and_then(|spec| spec.volume_name).unwrap_or_default();
            let volume = call(Api::<PersistentVolume>::all(client.clone()).get(&name)).await?;
            if node_terms_of(&volume).is_some_and(|terms| !terms.iter().any(|term| term.matches(node))) {
                let why = format!("persistentvolume \"{name}\" cannot be reached from {}", node.name);
                // 409 is the status of a conflict.
                return Err(CallError::Refused(409, why));
            }
            continue;
        }
        all_bound = false;
        if pending.is_dynamic {
            if claim.annotations().get(SELECTED_NODE) != Some(&node.name) {
                let patch = json!({ "metadata": { "annotations": { SELECTED_NODE: node.name } } });
                call(claims.patch(&pending.claim, &PatchParams::default(), &Patch::Merge(&patch))).await?;
            }
            continue;
        }
        claim_volume(client, namespace, pending, &claim, node).await?;
    }
    Ok(all_bound)
}

/// Binds a claim to the first unclaimed volume that the node can reach.
async fn claim_volume(
    client: &Client,
    namespace: &str,
    pending: &PendingClaim,
    claim: &PersistentVolumeClaim,
    node: &codeco_placement::pods::NodeSpec,
) -> Result<(), CallError> {
    let volumes = Api::<PersistentVolume>::all(client.clone());
    let reachable =
        pending.candidates.iter().filter(|(_, terms)| terms.iter().any(|term| term.matches(node)));
    for (name, _) in reachable {
        let Some(volume) = call(volumes.get_opt(name)).await? else { continue };
        match volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()) {
            Some(reference) if reference.uid == claim.uid() => return Ok(()),
            Some(_) => continue,
            None => {}
        }
        let reference = json!({ "kind": "PersistentVolumeClaim", "apiVersion": "v1", "namespace": namespace,
                                "name": pending.claim, "uid": claim.uid() });
        // The resource version makes the patch fail if the volume has changed since it was read.
        let patch = json!({ "metadata": { "resourceVersion": volume.resource_version() },
                            "spec": { "claimRef": reference } });
        return call(volumes.patch(name, &PatchParams::default(), &Patch::Merge(&patch))).await.map(drop);
    }
    Err(CallError::Refused(409, "other claims have taken the volumes that its node can reach".to_owned()))
}
