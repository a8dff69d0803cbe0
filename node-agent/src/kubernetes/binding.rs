//! Binds claims that wait for their first consumer, once the pod's node is chosen.

use std::collections::BTreeSet;

use codeco_placement::pods::NodeSpec;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::api::{Api, Patch, PatchParams};
use kube::{Client, ResourceExt as _};
use serde_json::json;

use super::call::{CallError, call};
use super::claims::{PendingClaim, SELECTED_NODE, node_terms_of};

/// The reason why claims were not bound.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BindError {
    /// The pod needs another node.
    #[error("{0}")]
    OtherNode(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// One attempt to get a pod's volumes on one node.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeBinding {
    /// Claims whose provisioner was given this node.
    selected: BTreeSet<String>,
}

impl VolumeBinding {
    /// Has the waiting volumes provisioned or bound. Returns `true` once all are bound; until then it must be
    /// called again.
    pub(crate) async fn advance(
        &mut self,
        client: &Client,
        namespace: &str,
        waiting: &[PendingClaim],
        node: &NodeSpec,
    ) -> Result<bool, BindError> {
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
                    return Err(BindError::OtherNode(why));
                }
                continue;
            }
            all_bound = false;
            if pending.is_dynamic {
                self.select_node(&claims, &claim, &node.name).await?;
            } else {
                claim_volume(client, namespace, pending, &claim, node).await?;
            }
        }
        Ok(all_bound)
    }

    /// Names the node to the claim's provisioner. A provisioner that cannot make the volume there removes the
    /// annotation (`checkBindings` in pkg/scheduler/framework/plugins/volumebinding/binder.go).
    async fn select_node(
        &mut self,
        claims: &Api<PersistentVolumeClaim>,
        claim: &PersistentVolumeClaim,
        node: &str,
    ) -> Result<(), BindError> {
        let name = claim.name_any();
        match claim.annotations().get(SELECTED_NODE) {
            Some(selected) if selected == node => {}
            Some(other) => {
                return Err(BindError::OtherNode(format!("claim {name} gets its volume on {other}")));
            }
            None if self.selected.contains(&name) => {
                let why = format!("the provisioner of claim {name} cannot make its volume on {node}");
                return Err(BindError::OtherNode(why));
            }
            None => {
                // The resource version lets only one of two pods that share the claim choose its node.
                let patch = json!({ "metadata": {
                    "resourceVersion": claim.resource_version(), "annotations": { SELECTED_NODE: node },
                } });
                match call(claims.patch(&name, &PatchParams::default(), &Patch::Merge(&patch))).await {
                    Err(CallError::Refused(409, _)) => return Ok(()),
                    answer => drop(answer?),
                }
            }
        }
        self.selected.insert(name);
        Ok(())
    }
}

/// Binds a claim to the first unclaimed volume that the node can reach.
async fn claim_volume(
    client: &Client,
    namespace: &str,
    pending: &PendingClaim,
    claim: &PersistentVolumeClaim,
    node: &NodeSpec,
) -> Result<(), BindError> {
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
        return match call(volumes.patch(name, &PatchParams::default(), &Patch::Merge(&patch))).await {
            Ok(_) | Err(CallError::Refused(409, _)) => Ok(()),
            Err(error) => Err(error.into()),
        };
    }
    Err(BindError::OtherNode("other claims have taken the volumes that its node can reach".to_owned()))
}
