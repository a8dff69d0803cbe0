//! Undoes edits of a pod's labels and images. Almost all other fields of a pod are immutable.

use std::sync::Arc;

use codeco_protocol::api::items;
use codeco_protocol::workload::Workload;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::drift::CHECK_INTERVAL;
use super::{Shared, pod_status, pods};

/// Returns `true` if another party has set a container's image since the pod was created. A different image alone
/// proves nothing, because an admission webhook may point it to a mirror.
fn is_image_edited(pod: &Pod, list: &str, container: &Value) -> bool {
    let key = format!("k:{}", json!({ "name": container["name"] }));
    let others = pod.managed_fields().iter().filter(|entry| entry.manager.as_deref() != Some(pods::MANAGER));
    others
        .filter_map(|entry| entry.fields_v1.as_ref())
        .any(|fields| fields.0["f:spec"][format!("f:{list}")][&key].get("f:image").is_some())
}

/// Returns the strategic merge patch that restores a pod, if it needs one.
fn repair_of(pod: &Pod, workload: &Workload, node: &str) -> Option<Value> {
    let mut patch = Value::Null;
    for (key, value) in pods::all_labels(workload, node) {
        if pod.labels().get(&key) != Some(&value) {
            patch["metadata"]["labels"][key] = value.into();
        }
    }
    if !pod.annotations().contains_key(pods::WORKLOAD) {
        patch["metadata"]["annotations"][pods::WORKLOAD] = pods::encoded(workload).ok()?.into();
    }
    let (wanted, live): (Value, _) =
        (serde_json::from_str(&workload.spec.pod_spec_json).ok()?, json!(pod.spec));
    for list in ["containers", "initContainers"] {
        let image = |container: &Value| json!({ "name": container["name"], "image": container["image"] });
        let edited = items(&wanted, list).filter(|(_, container)| is_image_edited(pod, list, container));
        let mut images: Vec<Value> = edited.map(|(_, container)| image(container)).collect();
        images.retain(|wanted| items(&live, list).all(|(_, container)| image(container) != *wanted));
        if !images.is_empty() {
            patch["spec"][list] = images.into();
        }
    }
    (!patch.is_null()).then_some(patch)
}

impl Shared {
    /// Restores the pod of a run in the background, if it was edited.
    pub(super) fn restore_pod(self: &Arc<Self>, pod: &Pod) {
        if pod.metadata.deletion_timestamp.is_some() || pod_status::has_ended(pod) {
            return;
        }
        let mut state = self.state();
        let mut runs = state.runs.values_mut();
        let Some(run) = runs.find(|run| run.uid == pod.metadata.uid && run.pod == pod.name_any()) else {
            return;
        };
        let repair = repair_of(pod, &run.replica.workload, &self.node);
        if std::mem::replace(&mut run.repair, repair.clone()) == repair {
            return;
        }
        let Some(repair) = repair else { return };
        let (shared, workload) = (Arc::clone(self), run.replica.workload.clone());
        drop(state);
        self.cleanups.spawn(async move {
            while shared.state().run_mut(&workload).is_some_and(|run| run.repair.as_ref() == Some(&repair)) {
                if shared.patch_pod(&workload, &repair).await {
                    return;
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        });
    }

    /// Returns `false` if the patch is to be sent again.
    async fn patch_pod(&self, workload: &Workload, repair: &Value) -> bool {
        let (api, name, spec) = (self.pods(workload), pods::name_of(workload), &workload.spec);
        let parameters =
            PatchParams { field_manager: Some(pods::MANAGER.to_owned()), ..PatchParams::default() };
        match self.write(api.patch(&name, &parameters, &Patch::Strategic(repair))).await {
            Ok(_) => self.report_restored((&spec.namespace, &spec.app), &format!("Pod/{name}")),
            Err(error) if error.is_missing() => {}
            Err(error) if error.is_refusal() => {
                self.warn_once(
                    workload,
                    "ObjectNotUpdated",
                    format!("Pod/{name} was edited, and stays so: {error}"),
                );
            }
            Err(_) => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::pods::tests::{build_pod, workload};
    use super::*;

    #[test]
    fn edits_are_undone_and_the_changes_of_admission_stay() {
        let workload = workload(1);
        let mut pod = build_pod(&workload);
        let container = &mut pod.spec.as_mut().unwrap().containers[0];
        let (name, image) = (container.name.clone(), container.image.replace("mirror/other".to_owned()));
        pod.labels_mut().insert("added".to_owned(), "by-another".to_owned());
        assert_eq!(repair_of(&pod, &workload, "node-1"), None);

        let fields = json!({ "f:spec": { "f:containers": { format!(r#"k:{{"name":"{name}"}}"#): { "f:image": {} } } } });
        pod.metadata.managed_fields =
            crate::kubernetes::from_json(json!([{ "manager": "kubectl-set", "fieldsV1": fields }])).unwrap();
        pod.labels_mut().remove(pods::MANAGED_BY);
        let expected = json!({
            "metadata": { "labels": { pods::MANAGED_BY: pods::MANAGER } },
            "spec": { "containers": [{ "name": name, "image": image }] },
        });
        assert_eq!(repair_of(&pod, &workload, "node-1"), Some(expected));
    }
}
