//! Finds the nodes that can reach the volumes of a pod's claims, or on which they can be made.

use codeco_placement::pods::NodeTerm;
use codeco_protocol::api::{LabelCondition, Quantity as _};
use codeco_protocol::units::Bytes;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::{CSIDriver, CSIStorageCapacity, StorageClass};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::{Api, ListParams};
use kube::{Client, ResourceExt as _};

use super::call::{CallError, call};
use super::read;

/// Annotation that informs a volume provisioner of the pod's node.
pub(crate) const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// The provisioner of storage classes whose volumes are created manually.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// The field of a node that holds its name.
const NODE_NAME: &str = "metadata.name";
/// The zone label of volumes.
const ZONE: &str = "topology.kubernetes.io/zone";

/// The constraints that a pod's volumes put on its node.
#[derive(Debug, Default)]
pub(crate) struct VolumeConstraints {
    /// For each volume, the nodes that can reach it: those that match any of its node selector terms.
    pub(crate) volumes: Vec<Vec<NodeTerm>>,
    /// Claims that only one pod at a time may use.
    pub(crate) exclusive_claims: Vec<String>,
    /// Claims whose volume waits for the pod's node.
    pub(crate) waiting: Vec<PendingClaim>,
}

/// A claim whose volume waits for the pod's node.
#[derive(Debug, Clone)]
pub(crate) struct PendingClaim {
    pub(super) claim: String,
    /// Suitable existing volumes, smallest first, each with its name and the nodes that can reach it. Empty
    /// if the volume is provisioned dynamically.
    pub(super) candidates: Vec<(String, Vec<NodeTerm>)>,
    /// True if a provisioner creates the volume.
    pub(super) is_dynamic: bool,
    /// True if the suitable nodes depend on volumes, capacities or the claim, none of which is watched.
    pub(crate) needs_polling: bool,
}

/// The reason why a pod's volumes are not available yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VolumeError {
    /// A claim or its volume does not exist. This message and the next match kube-scheduler's.
    #[error("{0} \"{1}\" not found")]
    Missing(&'static str, String),
    /// A claim gets its volume regardless of the pod's node, and has none yet.
    #[error("pod has unbound immediate PersistentVolumeClaims")]
    Unbound,
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Computes the constraints that the claims `names` put on a pod's node.
pub(crate) async fn volume_constraints(
    client: &Client,
    namespace: &str,
    names: Vec<String>,
) -> Result<VolumeConstraints, VolumeError> {
    let mut constraints = VolumeConstraints::default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    for name in names {
        let missing = || VolumeError::Missing("persistentvolumeclaim", name.clone());
        let claim = call(claims.get_opt(&name)).await?.ok_or_else(missing)?;
        let spec = claim.spec.clone().unwrap_or_default();
        if spec.access_modes.iter().flatten().any(|mode| mode == "ReadWriteOncePod") {
            constraints.exclusive_claims.push(name.clone());
        }
        if let Some(volume) = spec.volume_name.as_ref().filter(|name| !name.is_empty()) {
            let gone = || VolumeError::Missing("persistentvolume", volume.clone());
            let volume = call(Api::<PersistentVolume>::all(client.clone()).get_opt(volume)).await?;
            constraints.volumes.extend(node_terms_of(&volume.ok_or_else(gone)?));
            continue;
        }
        let class = spec.storage_class_name.filter(|class| !class.is_empty()).ok_or(VolumeError::Unbound)?;
        let class = call(Api::<StorageClass>::all(client.clone()).get_opt(&class)).await?;
        let class = class
            .filter(|class| class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"))
            .ok_or(VolumeError::Unbound)?;
        if class.provisioner == NO_PROVISIONER {
            let candidates = available_volumes(client, &claim, &class.name_any()).await?;
            constraints.volumes.push(candidates.iter().flat_map(|(_, terms)| terms.clone()).collect());
            let pending = PendingClaim { claim: name, candidates, is_dynamic: false, needs_polling: true };
            constraints.waiting.push(pending);
            continue;
        }
        let nodes = match claim.annotations().get(SELECTED_NODE) {
            Some(node) => Some(by_name(LabelCondition::In([node.clone()].into()))),
            None => nodes_with_capacity(client, &claim, &class).await?,
        };
        let needs_polling = nodes.is_some();
        constraints.volumes.extend(nodes.into_iter().chain(allowed_topologies(class)));
        constraints.waiting.push(PendingClaim {
            claim: name,
            candidates: Vec::new(),
            is_dynamic: true,
            needs_polling,
        });
    }
    Ok(constraints)
}

/// Returns the nodes on which a class may provision volumes, or `None` if it may on all.
fn allowed_topologies(class: StorageClass) -> Option<Vec<NodeTerm>> {
    let allowed = class.allowed_topologies.filter(|allowed| !allowed.is_empty())?;
    let terms = allowed.iter().map(|term| NodeTerm {
        labels: (term.match_label_expressions.iter().flatten())
            .map(|e| (e.key.clone(), LabelCondition::In(e.values.iter().cloned().collect())))
            .collect(),
        ..NodeTerm::default()
    });
    Some(terms.collect())
}

/// Returns the nodes on which the class's driver reports room for the claim, or `None` if it reports no
/// capacity. The rules are those of `hasEnoughCapacity` in
/// pkg/scheduler/framework/plugins/volumebinding/binder.go.
async fn nodes_with_capacity(
    client: &Client,
    claim: &PersistentVolumeClaim,
    class: &StorageClass,
) -> Result<Option<Vec<NodeTerm>>, CallError> {
    // The name of a CSI driver has no slash.
    if class.provisioner.contains('/') {
        return Ok(None);
    }
    let driver = match call(Api::<CSIDriver>::all(client.clone()).get_opt(&class.provisioner)).await {
        Err(error) if error.is_forbidden() => None,
        answer => answer?,
    };
    if driver.and_then(|driver| driver.spec.storage_capacity) != Some(true) {
        return Ok(None);
    }
    let pools = call(Api::<CSIStorageCapacity>::all(client.clone()).list(&ListParams::default())).await?;
    let (class, requested) = (class.name_any(), requested_size(claim));
    let has_room = |pool: &&CSIStorageCapacity| {
        let largest = size(pool.maximum_volume_size.as_ref().or(pool.capacity.as_ref()));
        pool.storage_class_name == class && largest.is_some_and(|largest| largest >= requested)
    };
    let nodes = pools.items.iter().filter(has_room).map(|pool| NodeTerm {
        labels: read::selector(pool.node_topology.as_ref()),
        // An empty selector means all nodes, but an empty term would match none.
        fields: [(NODE_NAME.to_owned(), LabelCondition::Exists)].into_iter().collect(),
    });
    Ok(Some(nodes.collect()))
}

fn size(amount: Option<&Quantity>) -> Option<Bytes> {
    Bytes::parse_quantity(&amount?.0).ok()
}

fn requested_size(claim: &PersistentVolumeClaim) -> Bytes {
    let requests = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    size(requests.and_then(|requests| requests.get("storage"))).unwrap_or_default()
}

/// Returns the nodes that can reach a volume, or `None` if all can.
pub(super) fn node_terms_of(volume: &PersistentVolume) -> Option<Vec<NodeTerm>> {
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
    let requested = requested_size(claim);
    let modes = claim.spec.as_ref().and_then(|spec| spec.access_modes.clone()).unwrap_or_default();
    let volumes = call(Api::<PersistentVolume>::all(client.clone()).list(&ListParams::default())).await?;
    let fitting = volumes.items.into_iter().filter_map(|volume| {
        let phase = volume.status.as_ref().and_then(|status| status.phase.as_deref());
        let volume_spec = volume.spec.as_ref()?;
        let capacity = size(volume_spec.capacity.as_ref()?.get("storage"))?;
        let offered = volume_spec.access_modes.as_deref().unwrap_or_default();
        let is_free = phase == Some("Available") && volume_spec.claim_ref.is_none();
        let fits = volume_spec.storage_class_name.as_deref() == Some(class)
            && capacity >= requested
            && modes.iter().all(|mode| offered.contains(mode));
        let terms = node_terms_of(&volume).unwrap_or_else(|| by_name(LabelCondition::Exists));
        (is_free && fits).then(|| (capacity, volume.name_any(), terms))
    });
    let mut fitting: Vec<_> = fitting.collect();
    fitting.sort_by_key(|(size, ..)| *size);
    Ok(fitting.into_iter().map(|(_, name, terms)| (name, terms)).collect())
}

/// Returns the nodes whose name meets `condition`.
pub(crate) fn by_name(condition: LabelCondition) -> Vec<NodeTerm> {
    let fields = [(NODE_NAME.to_owned(), condition)].into_iter().collect();
    vec![NodeTerm { fields, ..NodeTerm::default() }]
}
