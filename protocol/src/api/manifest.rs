//! The CODECO application model as users write it: the custom resource `CodecoApp`.
//!
//! Strings, including quantities, are kept as written, so a manifest round-trips unchanged;
//! [`super::resolve`] converts them to typed units. Field names and quirks follow the published CRD,
//! `codecoapps.codeco.he-codeco.eu`; `spec.placement` is this project's extension.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use super::classes::{ComplianceClass, FailureTolerance, Profile, QosClass, SecurityClass, ServiceClass};
use super::exposure::{PodMetadata, ServiceSettings};
use super::images::PinnedImage;
use super::objects::{ListedObject, PinnedObject};
use super::placement::Placement;
use super::pod::PodSpec;
use super::programs::FetchedProgram;
use super::read;
use super::stateful::StatefulSettings;

/// The only supported `apiVersion`.
pub const API_VERSION: &str = "codeco.he-codeco.eu/v1alpha1";
/// The only supported `kind`.
pub const KIND: &str = "CodecoApp";
/// Default namespace.
pub const NAMESPACE_DEFAULT: &str = "default";
/// Maximum number of services in an application.
pub const SERVICES_MAX: usize = 64;
/// Maximum number of outgoing channels of a service.
pub const CHANNELS_PER_SERVICE_MAX: usize = 64;

/// An application: services and the channels between them.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CodecoApp {
    /// Always [`API_VERSION`].
    pub api_version: String,
    /// Always [`KIND`].
    pub kind: String,
    /// Name, namespace, labels.
    pub metadata: Metadata,
    /// Desired state.
    pub spec: AppSpec,
}

impl<'de> Deserialize<'de> for CodecoApp {
    /// Validates like [`super::load_manifests`]: input from another program is trusted no more than
    /// hand-written input.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read::from_serde(deserializer, read::app::read_app)
    }
}

/// Name, namespace, labels and annotations.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// Name of the application, unique in its namespace (RFC 1123 label).
    pub name: String,
    /// Namespace; [`NAMESPACE_DEFAULT`] if none is given.
    #[schemars(default, extend("default" = NAMESPACE_DEFAULT))]
    pub namespace: String,
    /// Labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Desired state of an application.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppSpec {
    /// Name by which channels may refer to this application. `metadata.name` is also accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_name: Option<String>,
    /// Quality of service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos_class: Option<QosClass>,
    /// Required security level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_class: Option<SecurityClass>,
    /// Required compliance level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compliance_class: Option<ComplianceClass>,
    /// Energy limit as a percentage of the infrastructure's maximum, 0 to 100, as a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_energy_limit: Option<String>,
    /// Failures that the application should survive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_failure_tolerance: Option<FailureTolerance>,
    /// Main optimisation goal of placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub performance_profile: Option<Profile>,
    /// The services, 1 to [`SERVICES_MAX`].
    #[serde(rename = "codecoapp-msspec")]
    pub services: Vec<ServiceSpec>,
    /// If `true`, all workloads of the application may call all its Services without declaring channels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_services: Option<bool>,
    /// Replica counts, placement constraints and partition behaviour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Further objects of this namespace that travel to the clusters that run the application, such as an Ingress.
    /// The ConfigMaps, Secrets and service accounts that pod specs name need no entry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<ListedObject>,
    /// The contents that travel, as the home has pinned them. If this is left out, an object that is no longer given
    /// keeps its content. An empty list lets only the given objects travel.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contents: Option<Vec<PinnedObject>>,
    /// The digests to which the home has pinned the tags of images. If this is left out, a tag keeps the digest that it
    /// has. If it is given, the home looks up each tag that it does not list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images: Option<Vec<PinnedImage>>,
}

/// One service.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// Name, unique in the application (RFC 1123 label).
    pub service_name: String,
    /// Pod spec of each replica.
    #[serde(rename = "podspec")]
    pub pod_spec: PodSpec,
    /// Programs that a node fetches by URL and checksum. Only the runtime `process` uses them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<FetchedProgram>,
    /// Labels and annotations of each pod. Only Kubernetes uses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<PodMetadata>,
    /// The Service that leads to the pods. Only Kubernetes uses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSettings>,
    /// Stable host names and per-replica claims, as in a Kubernetes `StatefulSet`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stateful_set: Option<StatefulSettings>,
    /// Outgoing channels of this service, at most [`CHANNELS_PER_SERVICE_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_channels: Vec<Channel>,
}

/// One-way traffic requirements to another service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Channel {
    /// Name, unique among the service's channels. Defaults to a name built from the two service names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub channel_name: Option<String>,
    /// Bandwidth reservation class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_class: Option<ServiceClass>,
    /// The receiver.
    pub other_service: OtherService,
    /// Bandwidth and delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advanced_channel_settings: Option<ChannelSettings>,
}

/// The receiver of a channel. It may be listed later in the manifest.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OtherService {
    /// Application of the receiver. Defaults to this application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_name: Option<String>,
    /// Name of the receiving service.
    pub service_name: String,
    /// Port that the receiver listens on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

/// Requirements of a channel. All quantities are strings.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChannelSettings {
    /// Minimum bandwidth in bit/s (`5M`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_bandwidth: Option<String>,
    /// Alias of `minBandwidth`, used by newer manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<String>,
    /// Maximum one-way delay (`10s`, `10e-3`; seconds if no unit is given).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_delay: Option<String>,
    /// Size of a frame in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frame_size: Option<String>,
    /// Time between two frames (seconds if no unit is given).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_interval: Option<String>,
}
