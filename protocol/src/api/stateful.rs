//! Stable replica identities and per-replica claims, as in a Kubernetes `StatefulSet`
//! (`initIdentity` and `updateStorage` in `pkg/controller/statefulset/stateful_set_utils.go`).
//!
//! The home specialises the specification for each replica, so runtimes see an ordinary pod spec. They only have to
//! create the [`WorkloadSpec::own_claims`].

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Partition, PodSpec, ServiceSpec};
use crate::extension::{Content, ExtensionError, numbers};
use crate::workload::WorkloadSpec;

/// Maximum number of claim templates of a service.
pub const CLAIM_TEMPLATES_MAX: usize = 16;
/// Label with a replica's stable name.
pub const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
/// Label with a replica's index.
pub const POD_INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// Gives replica N the host name `<service>-N` and its own claims.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatefulSettings {
    /// Name of the governing headless Service, which is the subdomain of each replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_name: Option<String>,
    /// Up to 16 `PersistentVolumeClaim` templates. Replica N mounts the claim `<template>-<service>-N`.
    /// Missing claims are created, and are never changed or deleted. Without Kubernetes a claim is the folder
    /// `claims/NAMESPACE/NAME` in the agent's state directory, with no size limit. If a node of the cluster
    /// already has it, the replica runs there. If it disappears, the replica does not start until you restore
    /// it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_claim_templates: Vec<Map<String, Value>>,
}

/// A claim that belongs to one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnClaim {
    /// `<template>-<service>-<index>`.
    pub name: String,
    /// The template from which it is created.
    pub template: Value,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StatefulField {
    #[prost(string, tag = "1")]
    settings_json: String,
    #[prost(string, tag = "2")]
    service: String,
    /// Unset until the specification is specialised for a replica.
    #[prost(uint32, optional, tag = "3")]
    index: Option<u32>,
}

impl Content for StatefulField {
    const NUMBER: u16 = numbers::STATEFUL_SET;
}

impl StatefulField {
    fn settings(&self) -> StatefulSettings {
        serde_json::from_str(&self.settings_json).unwrap_or_default()
    }

    /// Messages about a whole service show a literal `N` as the index.
    fn pod_name(&self) -> String {
        match self.index {
            Some(index) => format!("{}-{index}", self.service),
            None => format!("{}-N", self.service),
        }
    }

    fn claims(&self) -> Vec<OwnClaim> {
        let claim = |template: Value| {
            let volume = template["metadata"]["name"].as_str()?;
            Some(OwnClaim { name: format!("{volume}-{}", self.pod_name()), template })
        };
        self.settings().volume_claim_templates.into_iter().map(Value::Object).filter_map(claim).collect()
    }

    /// A template replaces the volume of the same name.
    fn add_volumes_to(&self, pod: &mut PodSpec) {
        for OwnClaim { name, template } in self.claims() {
            let volume = &template["metadata"]["name"];
            pod.volumes.retain(|other| other["name"] != *volume);
            pod.volumes.push(json!({ "name": volume, "persistentVolumeClaim": { "claimName": name } }));
        }
    }
}

impl ServiceSpec {
    /// Returns the default partition policy. Two copies must not share a stable identity.
    pub(super) fn partition_default(&self) -> Partition {
        if self.stateful_set.is_some() { Partition::Fence } else { self.pod_spec.partition_default() }
    }
}

impl WorkloadSpec {
    fn stateful_field(&self) -> Option<StatefulField> {
        self.extensions.get().ok().flatten()
    }

    /// Stores the `statefulSet` of `service`, whose resolved pod spec is `pod`.
    pub(super) fn set_stateful_set(
        &mut self,
        service: &ServiceSpec,
        pod: &PodSpec,
    ) -> Result<(), ExtensionError> {
        let Some(settings) = &service.stateful_set else { return Ok(()) };
        let settings_json = json!(settings).to_string();
        let field = StatefulField { settings_json, service: service.service_name.clone(), index: None };
        let mut pod = pod.clone();
        field.add_volumes_to(&mut pod);
        self.pod_spec_json = json!(pod).to_string();
        self.extensions.set(&field)
    }

    /// Returns the service's `statefulSet`, if it has one.
    #[must_use]
    pub fn stateful_set(&self) -> Option<StatefulSettings> {
        self.stateful_field().map(|field| field.settings())
    }

    /// Returns the claims that come from templates.
    #[must_use]
    pub fn own_claims(&self) -> Vec<OwnClaim> {
        self.stateful_field().map_or_default(|field| field.claims())
    }

    /// Returns the specification with the host name, labels and claims of replica `index`. One without a
    /// `statefulSet` is unchanged.
    #[must_use]
    pub fn for_replica(mut self, index: u32) -> Self {
        let Some(mut field) = self.stateful_field() else { return self };
        let Ok(mut pod) = serde_json::from_str::<PodSpec>(&self.pod_spec_json) else { return self };
        field.index = Some(index);
        let name = field.pod_name();
        field.add_volumes_to(&mut pod);
        let mut pod = json!(pod);
        pod["hostname"] = name.as_str().into();
        if let Some(subdomain) = field.settings().service_name {
            pod["subdomain"] = subdomain.into();
        }
        resolve_downward_api(&mut pod, &name, index);
        self.pod_spec_json = pod.to_string();

        let mut metadata = self.pod_metadata();
        metadata.labels.insert(POD_NAME_LABEL.to_owned(), name);
        metadata.labels.insert(POD_INDEX_LABEL.to_owned(), index.to_string());
        // A specification has far fewer extensions than the limit.
        let _ = self.set_pod_metadata(Some(&metadata));
        let _ = self.extensions.set(&field);
        self
    }
}

/// Makes variables and `downwardAPI` files show the stable name. The pod's real name differs for each copy.
fn resolve_downward_api(value: &mut Value, name: &str, index: u32) {
    let label_path = |label| format!("metadata.labels['{label}']");
    if let Some(path) = value["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
        if path == "metadata.name" || path == label_path(POD_NAME_LABEL) {
            *value = json!({ "name": value["name"], "value": name });
        } else if path == label_path(POD_INDEX_LABEL) {
            *value = json!({ "name": value["name"], "value": index.to_string() });
        }
    } else if value["fieldRef"]["fieldPath"] == "metadata.name" {
        value["fieldRef"]["fieldPath"] = label_path(POD_NAME_LABEL).into();
    } else if let Value::Array(list) = value {
        list.iter_mut().for_each(|item| resolve_downward_api(item, name, index));
    } else if let Value::Object(fields) = value {
        fields.values_mut().for_each(|field| resolve_downward_api(field, name, index));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{API_VERSION, load_manifests};
    use crate::workload::PartitionPolicy;

    fn workload(name: &str, settings: &Value) -> Result<WorkloadSpec, String> {
        let variable = |name, path| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
        let env = [
            variable("NAME", "metadata.name"),
            variable("INDEX", "metadata.labels['apps.kubernetes.io/pod-index']"),
        ];
        let pod = json!({
            "initContainers": [{"name": "init", "image": "i", "env": env}],
            "containers": [{"name": "c", "image": "i", "env": env, "volumeMounts": [{"name": "data"}]}],
            "volumes": [
                {"name": "data", "emptyDir": {}},
                {"name": "info", "downwardAPI": {"items": [{"fieldRef": {"fieldPath": "metadata.name"}}]}},
            ],
        });
        let app = json!({
            "apiVersion": API_VERSION, "kind": "CodecoApp", "metadata": {"name": "shop"},
            "spec": {"codecoapp-msspec": [{"serviceName": name, "podspec": pod, "statefulSet": settings}]},
        });
        let apps = load_manifests("a.json", &app.to_string()).map_err(|errors| errors[0].to_string())?;
        Ok(apps[0].resolve(1).unwrap().services.remove(0).workload)
    }

    #[test]
    fn replica_gets_its_name_labels_and_claims() {
        let templates = json!([{"metadata": {"name": "data"}, "spec": {}}]);
        let service =
            workload("db", &json!({"serviceName": "peers", "volumeClaimTemplates": templates})).unwrap();
        assert_eq!(service.partition, PartitionPolicy::Fence);
        assert_eq!(service.local_data().unwrap().to_string(), "claim data-db-N");
        assert_eq!(service.needed_claims(), [""; 0]);

        let replica = service.for_replica(2);
        let pod: Value = serde_json::from_str(&replica.pod_spec_json).unwrap();
        assert_eq!([&pod["hostname"], &pod["subdomain"]], ["db-2", "peers"]);
        for list in ["containers", "initContainers"] {
            assert_eq!(
                pod[list][0]["env"],
                json!([{"name": "NAME", "value": "db-2"}, {"name": "INDEX", "value": "2"}])
            );
        }
        assert!(pod["volumes"][0].to_string().contains(POD_NAME_LABEL), "{pod}");
        let labels = replica.pod_metadata().labels;
        assert_eq!([&labels[POD_NAME_LABEL], &labels[POD_INDEX_LABEL]], ["db-2", "2"]);
        assert_eq!(replica.local_data().unwrap().to_string(), "claim data-db-2");
        assert_eq!(replica.own_claims()[0].name, "data-db-2");
    }

    #[test]
    fn other_services_are_unchanged() {
        let service = workload("db", &Value::Null).unwrap();
        assert_eq!(service.clone().for_replica(2), service);
    }

    #[test]
    fn invalid_settings_are_refused() {
        let template = |name| json!({"metadata": {"name": name}, "spec": {}});
        for (templates, expected) in [
            (json!([template("../a")]), "RFC 1123"),
            (json!([template("a"), template("a")]), "a second time"),
            (json!([{"metadata": {"name": "a"}}]), "[0].spec"),
        ] {
            let error = workload("db", &json!({"volumeClaimTemplates": templates})).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(workload(&"a".repeat(60), &json!({})).unwrap_err().contains("host name"));
    }
}
