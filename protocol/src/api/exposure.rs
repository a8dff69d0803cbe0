//! The face of a service in a Kubernetes cluster: the labels and annotations of its pods, and its Service.
//!
//! Both are extensions of a [`WorkloadSpec`] that are absent by default, so they change no specification of an
//! earlier release.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::classes::{PortProtocol, ServiceType};
use super::manifest::{CodecoApp, ServiceSpec};
use super::process_support::items;
use crate::extension::{Content, ExtensionError, numbers};
use crate::ids::ServiceName;
use crate::node_ports::DeclaredPort;
use crate::services::Origin;
use crate::workload::WorkloadSpec;

/// Maximum number of labels, and of annotations, of a pod or a Service.
pub const METADATA_ENTRIES_MAX: usize = 64;
/// Maximum size of the annotations of a pod or a Service. They travel with every order for a copy.
pub const ANNOTATIONS_BYTES_MAX: usize = 16 << 10;
/// Maximum number of ports of a Service.
pub const SERVICE_PORTS_MAX: usize = 64;

/// Labels by which Services, budgets and agents find a service's pods.
const OWN_LABELS: [&str; 4] =
    ["app.kubernetes.io/managed-by", "app.kubernetes.io/name", "app.kubernetes.io/component", "serviceName"];
const OWN_PREFIX: &str = "codeco.he-codeco.eu/";
/// Annotations that choose an `AppArmor` profile. The fleet's rules judge only the pod spec
/// (kubernetes.io/docs/concepts/security/pod-security-standards, «`AppArmor`»).
const APP_ARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Labels and annotations of a service's pods.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct PodMetadata {
    /// Labels, besides those that CODECO sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations, besides those that CODECO sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// The Kubernetes Service that selects a service's pods.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSettings {
    /// Name of the Service. Defaults to `serviceName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Type of the Service. Defaults to `ClusterIP`, or to `Headless` if there are no ports.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub service_type: Option<ServiceType>,
    /// Labels, besides those that CODECO sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations, besides those that CODECO sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Ports. Defaults to those of the containers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<ServicePort>,
}

/// One port of a Service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServicePort {
    /// Name, unique in the Service. Defaults to protocol and number, such as `tcp-80`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Number at which the Service answers.
    pub port: u16,
    /// Number or name of the container's port. Defaults to `port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_port: Option<TargetPort>,
    /// Number at which every node answers, for the types `NodePort` and `LoadBalancer`. Kubernetes chooses a
    /// free one by default; other nodes open only one that is given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_port: Option<u16>,
    /// Protocol. Defaults to `TCP`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<PortProtocol>,
}

/// A port of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, bincode::Encode, bincode::Decode)]
#[serde(untagged)]
pub enum TargetPort {
    /// Its number.
    Number(u16),
    /// Its name.
    Name(String),
}

impl ServicePort {
    /// Returns its `targetPort`, or the default. Kubernetes treats zero as unset.
    #[must_use]
    pub fn target(&self) -> TargetPort {
        match &self.target_port {
            None | Some(TargetPort::Number(0)) => TargetPort::Number(self.port),
            Some(target) => target.clone(),
        }
    }
}

impl TargetPort {
    /// Returns its number in a pod with these ports, or `None` if the pod has no port of that name.
    #[must_use]
    pub fn number_among(&self, declared: &[DeclaredPort]) -> Option<u16> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Name(name) => declared.iter().find(|it| it.name.as_ref() == Some(name)).map(|it| it.number),
        }
    }
}

impl JsonSchema for TargetPort {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "TargetPort".into()
    }

    /// A structural schema has no other way to allow two types
    /// (kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definitions, «`IntOrString`»).
    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "x-kubernetes-int-or-string": true })
    }
}

/// Returns the labels that CODECO gives all pods of a service.
#[must_use]
pub fn own_labels<'a>(app: &'a str, service: &'a str) -> BTreeMap<&'static str, &'a str> {
    OWN_LABELS.into_iter().zip(["codeco", app, service, service]).collect()
}

/// Returns `true` for a label that only CODECO sets.
#[must_use]
pub fn is_reserved_label(key: &str) -> bool {
    OWN_LABELS.contains(&key) || key.starts_with(OWN_PREFIX)
}

/// Returns `true` for an annotation that a manifest cannot set.
#[must_use]
pub fn is_reserved_annotation(key: &str) -> bool {
    key.starts_with(OWN_PREFIX) || key.starts_with(APP_ARMOR_PREFIX)
}

#[derive(Clone, PartialEq, prost::Message)]
struct PodMetadataField {
    #[prost(string, tag = "1")]
    json: String,
}

impl Content for PodMetadataField {
    const NUMBER: u16 = numbers::POD_METADATA;
}

#[derive(Clone, PartialEq, prost::Message)]
struct ServiceField {
    #[prost(string, tag = "1")]
    json: String,
}

impl Content for ServiceField {
    const NUMBER: u16 = numbers::SERVICE;
}

/// Returns the JSON of a value that differs from its default.
fn unless_default<T: Serialize + Default + PartialEq>(value: Option<&T>) -> Option<String> {
    value.filter(|value| **value != T::default()).and_then(|value| serde_json::to_string(value).ok())
}

impl WorkloadSpec {
    /// Returns the labels and annotations that the manifest gives each pod.
    #[must_use]
    pub fn pod_metadata(&self) -> PodMetadata {
        let field = self.extensions.get::<PodMetadataField>().ok().flatten();
        field.and_then(|field| serde_json::from_str(&field.json).ok()).unwrap_or_default()
    }

    /// Sets or removes the labels and annotations of the pods.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_pod_metadata(&mut self, metadata: Option<&PodMetadata>) -> Result<(), ExtensionError> {
        self.extensions.remove(numbers::POD_METADATA);
        unless_default(metadata).map_or(Ok(()), |json| self.extensions.set(&PodMetadataField { json }))
    }

    /// Returns what the manifest says about the Service.
    #[must_use]
    pub fn service_settings(&self) -> ServiceSettings {
        let field = self.extensions.get::<ServiceField>().ok().flatten();
        field.and_then(|field| serde_json::from_str(&field.json).ok()).unwrap_or_default()
    }

    /// Sets or removes the settings of the Service.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_service_settings(&mut self, settings: Option<&ServiceSettings>) -> Result<(), ExtensionError> {
        self.extensions.remove(numbers::SERVICE);
        unless_default(settings).map_or(Ok(()), |json| self.extensions.set(&ServiceField { json }))
    }

    /// Returns the name of the Service that leads to the pods of `service`, if it gets one. A Service of that name
    /// which the application lists takes its place.
    #[must_use]
    pub fn network_name(&self, service: &ServiceName) -> Option<String> {
        let settings = self.service_settings();
        let name = settings.name.unwrap_or_else(|| service.to_string());
        let has_service = settings.service_type != Some(ServiceType::None);
        (has_service && !self.lists_service(&name)).then_some(name)
    }

    fn lists_service(&self, name: &str) -> bool {
        self.listed_services().any(|listed| listed == name)
    }

    fn listed_services(&self) -> impl Iterator<Item = String> {
        let objects = self.carried().into_iter().map(|carried| carried.object);
        objects.filter(crate::objects::ObjectName::is_service).map(|object| object.name)
    }

    /// Returns the names of all Services that a copy of `service` brings to its cluster: its own, those that the
    /// application lists, and those at which it calls the receivers of its channels.
    #[must_use]
    pub fn held_names(&self, service: &ServiceName) -> BTreeSet<String> {
        let outlets = self.settings.channel_ends.outlets.iter().filter(|outlet| outlet.app.is_none());
        let receivers = outlets.map(|outlet| outlet.to.to_string());
        receivers
            .chain(self.listed_services())
            .chain(self.network_name(service))
            .chain(self.open_names())
            .collect()
    }

    /// Returns those of [`Self::held_names`] without which traffic would go astray. Applications may share a
    /// listed Service.
    #[must_use]
    pub fn needed_names(&self, service: &ServiceName) -> BTreeSet<String> {
        let outlets = self.settings.channel_ends.outlets.iter().filter(|outlet| outlet.app.is_none());
        let own = self.network_name(service).filter(|_| self.expects_traffic());
        outlets.map(|outlet| outlet.to.to_string()).chain(own).chain(self.open_names()).collect()
    }

    /// Returns the Services that `openServices` makes leaders create in every cluster of the application.
    fn open_names(&self) -> impl Iterator<Item = String> {
        let catalog = self.catalog();
        let services = if catalog.is_open { catalog.services } else { Vec::new() };
        services.into_iter().filter(|it| it.origin == Origin::Workload).map(|it| it.name.to_string())
    }

    /// Returns the fields of the manifest that are set and have an effect only on Kubernetes.
    #[must_use]
    pub fn fields_for_kubernetes(&self) -> Vec<String> {
        // The catalog is compiled from both, and counts on every runtime.
        if !self.catalog().services.is_empty() {
            return Vec::new();
        }
        let service = self.service_settings();
        // Other nodes open the ports of the types `NodePort` and `LoadBalancer` too.
        let has_service = service != ServiceSettings::default()
            && service.service_type != Some(ServiceType::None)
            && self.own_exposed_ports().is_empty();
        let fields =
            [("podMetadata", self.pod_metadata() != PodMetadata::default()), ("service", has_service)];
        fields.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| field.to_owned()).collect()
    }

    /// Returns `true` if callers are expected at the Service: it has ports, or the manifest describes it.
    #[must_use]
    pub fn expects_traffic(&self) -> bool {
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let has_ports = items(&pod, "containers").any(|(_, it)| items(it, "ports").next().is_some());
        has_ports || self.service_settings() != ServiceSettings::default()
    }
}

impl ServiceSpec {
    /// Returns the name of the Service that leads to this service's pods, if it gets one.
    #[must_use]
    pub fn network_name(&self) -> Option<&str> {
        match &self.service {
            Some(ServiceSettings { service_type: Some(ServiceType::None), .. }) => None,
            Some(ServiceSettings { name: Some(name), .. }) => Some(name),
            _ => Some(&self.service_name),
        }
    }
}

impl CodecoApp {
    /// Warns of labels and annotations that are left out.
    pub(super) fn metadata_warnings(&self, service: &ServiceSpec) -> Vec<String> {
        let own = own_labels(&self.metadata.name, &service.service_name);
        let is_set_anyway = |key: &str, value: &str| own.get(key) == Some(&value);
        let of_pods = service.pod_metadata.iter().map(|it| ("podMetadata", &it.labels, &it.annotations));
        let of_service = service.service.iter().map(|it| ("service", &it.labels, &it.annotations));
        let mut warnings = Vec::new();
        for (field, labels, annotations) in of_pods.chain(of_service) {
            for (key, _) in
                labels.iter().filter(|(key, value)| is_reserved_label(key) && !is_set_anyway(key, value))
            {
                warnings.push(format!("{field}.labels: {key} is left out, because only CODECO sets it"));
            }
            for key in annotations.keys().filter(|key| is_reserved_annotation(key)) {
                let reason = if key.starts_with(OWN_PREFIX) {
                    ", because only CODECO sets it"
                } else {
                    "; use securityContext.appArmorProfile"
                };
                warnings.push(format!("{field}.annotations: {key} is left out{reason}"));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load_manifests;

    /// Loads an application whose service `db` has these further fields, or returns its errors.
    fn shop(fields: &str) -> Result<CodecoApp, String> {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec: {{containers: [{{name: c, image: i}}]}}
    - serviceName: db
      podspec: {{containers: [{{name: c, image: i, ports: [{{name: sql, containerPort: 5432}}]}}]}}
      {fields}
"
        );
        load_manifests("shop.yaml", &text)
            .map(|mut apps| apps.remove(0))
            .map_err(|errors| format!("{errors:?}"))
    }

    fn workload(fields: &str) -> WorkloadSpec {
        shop(fields).unwrap().resolve(1).unwrap().services.remove(1).workload
    }

    #[test]
    fn settings_reach_the_workload_and_empty_ones_leave_no_trace() {
        let db = ServiceName::new("db").unwrap();
        assert_eq!(workload("service: {}"), workload(""));
        assert_eq!(workload("podMetadata: {labels: {}}"), workload(""));
        assert_eq!(workload("").network_name(&db).as_deref(), Some("db"));
        assert_eq!(workload("service: {type: None}").network_name(&db), None);
        assert_eq!(workload("podMetadata: {labels: {tier: data}}").pod_metadata().labels["tier"], "data");
        let named = workload("service: {name: shop-db, ports: [{port: 80, targetPort: sql}]}");
        assert_eq!(named.network_name(&db).as_deref(), Some("shop-db"));
        assert_eq!(named.service_settings().ports[0].target_port, Some(TargetPort::Name("sql".into())));
    }

    #[test]
    fn settings_that_kubernetes_would_refuse_are_refused_with_their_field() {
        for (fields, expected) in [
            ("podMetadata: {labels: {'a b': c}}", "podMetadata.labels"),
            ("podMetadata: {labels: {a: 'b c'}}", "podMetadata.labels.a"),
            ("service: {name: web}", "a name no other Service"),
            ("service: {name: 1st}", "service.name"),
            ("service: {type: ExternalName}", "service.type"),
            ("service: {ports: [{port: 80, nodePort: 30080}]}", "nodePort"),
            ("service: {ports: [{port: 80, targetPort: http}]}", "targetPort"),
            ("service: {ports: [{port: 80}, {port: 80}]}", "ports[1].port"),
        ] {
            let errors = shop(fields).unwrap_err();
            assert!(errors.contains(expected), "{fields}: {errors}");
        }
    }

    #[test]
    fn label_of_codeco_with_another_value_is_warned_of() {
        let warnings = |value: &str| {
            shop(&format!("podMetadata: {{labels: {{app.kubernetes.io/name: {value}}}}}")).unwrap().warnings()
        };
        assert_eq!(warnings("shop"), Vec::<String>::new());
        assert!(warnings("other")[0].contains("app.kubernetes.io/name is left out"));
    }
}
