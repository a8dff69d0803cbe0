//! The objects that a pod spec names. The places are those that Kubernetes itself visits
//! (`VisitPodSecretNames` and `VisitPodConfigmapNames` in pkg/api/v1/pod/util.go).

use std::collections::BTreeSet;

use serde_json::Value;

use super::ObjectName;
use crate::api::items;

const CONTAINER_LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];
/// Types of volume that name a Secret under `secretRef`.
const VOLUMES_WITH_SECRET_REF: [&str; 7] =
    ["cephfs", "cinder", "flexVolume", "iscsi", "rbd", "scaleIO", "storageos"];

/// Returns the ConfigMaps, Secrets and the service account that `pod` names, and that may travel.
#[must_use]
pub fn named_by_pod(pod: &Value) -> BTreeSet<ObjectName> {
    let mut secrets: Vec<&Value> = items(pod, "imagePullSecrets").map(|(_, it)| &it["name"]).collect();
    let mut config_maps: Vec<&Value> = Vec::new();
    for (_, container) in CONTAINER_LISTS.into_iter().flat_map(|list| items(pod, list)) {
        for (_, variable) in items(container, "env") {
            secrets.push(&variable["valueFrom"]["secretKeyRef"]["name"]);
            config_maps.push(&variable["valueFrom"]["configMapKeyRef"]["name"]);
        }
        for (_, source) in items(container, "envFrom") {
            secrets.push(&source["secretRef"]["name"]);
            config_maps.push(&source["configMapRef"]["name"]);
        }
    }
    for (_, volume) in items(pod, "volumes") {
        config_maps.push(&volume["configMap"]["name"]);
        secrets.push(&volume["secret"]["secretName"]);
        secrets.push(&volume["azureFile"]["secretName"]);
        secrets.push(&volume["csi"]["nodePublishSecretRef"]["name"]);
        secrets.extend(VOLUMES_WITH_SECRET_REF.map(|kind| &volume[kind]["secretRef"]["name"]));
        for (_, source) in items(&volume["projected"], "sources") {
            secrets.push(&source["secret"]["name"]);
            config_maps.push(&source["configMap"]["name"]);
        }
    }
    // `serviceAccount` is the older name of the field, and counts only without the newer one.
    let mut accounts = ["serviceAccountName", "serviceAccount"].into_iter().filter_map(|it| pod[it].as_str());
    let account = accounts.find(|name| !name.is_empty()).map(ObjectName::service_account);
    let secrets = secrets.into_iter().filter_map(Value::as_str).map(ObjectName::secret);
    let config_maps = config_maps.into_iter().filter_map(Value::as_str).map(ObjectName::config_map);
    let all = secrets.chain(config_maps).chain(account);
    all.filter(|name| name.is_well_formed() && !name.is_made_by_each_cluster()).collect()
}

impl ObjectName {
    /// Returns `true` for the objects that Kubernetes puts into every namespace.
    #[must_use]
    pub fn is_made_by_each_cluster(&self) -> bool {
        (self.is_service_account() && self.name == "default")
            || (self.is_config_map() && self.name == "kube-root-ca.crt")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn names(pod: &Value) -> String {
        named_by_pod(pod).iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_place_of_a_pod_spec_is_searched() {
        let pod = json!({
            "serviceAccountName": "a", "serviceAccount": "older",
            "imagePullSecrets": [{"name": "a"}],
            "initContainers": [{"envFrom": [{"secretRef": {"name": "b"}}, {"configMapRef": {"name": "a"}}]}],
            "containers": [{"env": [
                {"valueFrom": {"secretKeyRef": {"name": "c"}}},
                {"valueFrom": {"configMapKeyRef": {"name": "b"}}},
            ]}],
            "volumes": [
                {"secret": {"secretName": "d"}},
                {"configMap": {"name": "c"}},
                {"projected": {"sources": [{"secret": {"name": "e"}}, {"configMap": {"name": "d"}}]}},
                {"csi": {"nodePublishSecretRef": {"name": "f"}}},
                {"iscsi": {"secretRef": {"name": "g"}}},
            ],
        });
        let expected = "ConfigMap/a ConfigMap/b ConfigMap/c ConfigMap/d Secret/a Secret/b Secret/c Secret/d \
                        Secret/e Secret/f Secret/g ServiceAccount/a";
        assert_eq!(names(&pod), expected);
    }

    #[test]
    fn objects_of_each_cluster_and_names_that_are_paths_are_left_out() {
        let volumes =
            json!([{"configMap": {"name": "kube-root-ca.crt"}}, {"secret": {"secretName": "../x"}}, 7]);
        assert_eq!(names(&json!({"serviceAccountName": "default", "volumes": volumes})), "");
    }
}
