//! Gets the volumes of a replica's claims on this node before its pod is created. No scheduler sees the pod,
//! so nothing else would choose the node of a `WaitForFirstConsumer` volume, or notice that a volume is
//! elsewhere (kubernetes.io/docs/concepts/storage/storage-classes, «Volume binding mode»).

use codeco_fabric::clock::boot_now;
use codeco_protocol::api::OwnClaim;
use codeco_protocol::messages::Rejection;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Api, PostParams};
use serde_json::json;

use super::create::NotCreated;
use super::{Shared, pods};
use crate::kubernetes::binding::BindError;
use crate::kubernetes::call::{CallError, call};
use crate::kubernetes::claims::{VolumeError, volume_constraints};

/// Time after which a replica stops waiting for its volumes here; the same as kube-scheduler's
/// `bindTimeoutSeconds`.
const WAIT_MAX: Micros = Micros::from_secs(600);

fn elsewhere(reason: &dyn std::fmt::Display) -> NotCreated {
    NotCreated::Rejected(Rejection::NoVolume(reason.to_string()))
}

impl Shared {
    /// Creates the missing claims of a `statefulSet`. They have no owner, so they outlive the application.
    async fn create_own_claims(&self, workload: &Workload) -> Result<(), CallError> {
        let namespace = workload.spec.namespace.as_str();
        let api: Api<PersistentVolumeClaim> = Api::namespaced(self.client.clone(), namespace);
        for OwnClaim { name, template } in workload.spec.own_claims() {
            if call(api.get_opt(&name)).await?.is_some() {
                continue;
            }
            // This creates the namespace if it is missing.
            self.namespace_uid(namespace).await?;
            let given = &template["metadata"];
            let metadata =
                json!({ "name": name, "labels": given["labels"], "annotations": given["annotations"] });
            let claim =
                crate::kubernetes::from_json(json!({ "metadata": metadata, "spec": template["spec"] }))
                    .map_err(|error| {
                        CallError::Refused(422, format!("invalid template for claim {name}: {error}"))
                    })?;
            match call(api.create(&PostParams::default(), &claim)).await {
                Ok(_) | Err(CallError::Refused(409, _)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Succeeds once all claims of the workload are bound to volumes that this node can reach.
    pub(super) async fn prepare_volumes(&self, workload: &Workload) -> Result<(), NotCreated> {
        let claims = pods::claims_of(workload);
        if claims.is_empty() {
            return Ok(());
        }
        self.create_own_claims(workload).await?;
        let (namespace, names) = (workload.spec.namespace.as_str(), claims.join(", "));
        let (node, mut binding, since) = {
            let mut state = self.state();
            let node = state.node.clone();
            let Some(run) = state.run_mut(workload) else { return Ok(()) };
            (node, run.volumes.clone(), run.replica.started_at)
        };
        let wait = || {
            if boot_now().since(since) < WAIT_MAX {
                NotCreated::Later(format!(
                    "waits for the volume of claim {names}; `kubectl describe pvc` tells more"
                ))
            } else {
                elsewhere(&format_args!("claim {names} got none within {WAIT_MAX}"))
            }
        };
        let constraints = match volume_constraints(&self.client, namespace, claims).await {
            Ok(constraints) => constraints,
            Err(VolumeError::Unbound) => return Err(wait()),
            Err(error @ VolumeError::Missing(..)) => return Err(elsewhere(&error)),
            // The pod still runs if its volume happens to be in reach.
            Err(VolumeError::Call(error)) if error.is_forbidden() => {
                tracing::warn!(%error, "the claims of a pod are not checked; upgrade the agents' permissions");
                return Ok(());
            }
            Err(VolumeError::Call(error)) => return Err(error.into()),
        };
        if !constraints.volumes.iter().all(|terms| terms.iter().any(|term| term.matches(&node))) {
            return Err(elsewhere(&format_args!(
                "that of claim {names} cannot be reached from {}",
                node.name
            )));
        }
        let result = binding.advance(&self.client, namespace, &constraints.waiting, &node).await;
        if let Some(run) = self.state().run_mut(workload) {
            run.volumes = binding;
        }
        match result {
            Ok(true) => Ok(()),
            Ok(false) => Err(wait()),
            Err(BindError::OtherNode(reason)) => Err(elsewhere(&reason)),
            Err(BindError::Call(error)) => Err(error.into()),
        }
    }
}
