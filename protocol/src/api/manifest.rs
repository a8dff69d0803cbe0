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
    /// Priority. `Gold` is placed before `Silver` and `BestEffort`, and a higher class may preempt a lower
    /// one. Defaults to `BestEffort`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos_class: Option<QosClass>,
    /// Minimum level that a node must declare with `--security`, in the order `Low`, `Medium`, `Good`,
    /// `High`. `Low` and the default, `None`, accept any node. Declarations are not verified, but the fleet's
    /// rules can cap them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_class: Option<SecurityClass>,
    /// Minimum level that a node must declare with `--compliance`. A compliance rule can lower a node's
    /// level. The default, `Low`, accepts any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compliance_class: Option<ComplianceClass>,
    /// Percentage of the fleet's full-load power that all replicas together may draw, as a string from 0
    /// to 100. Defaults to no limit. A replica counts as its node's full power times its share of the node's
    /// CPU, and nodes of unknown power are excluded. The limit is divided among the replicas by CPU request,
    /// so that a disconnected cluster can check it. It is checked only at placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_energy_limit: Option<String>,
    /// `Medium` spreads replicas over nodes, and `High` also over clusters. Both raise the weight of
    /// spreading to 10, but replicas still share a node if no other fits; `placement.spread` sets hard
    /// limits. Defaults to `Low`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_failure_tolerance: Option<FailureTolerance>,
    /// The goal with the most weight when clusters and nodes are scored: energy and carbon (`Greenness`),
    /// spreading (`Resilience`), channel delay (`Latency`) or price (`Cost`). Defaults to `Balanced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub performance_profile: Option<Profile>,
    /// The services, 1 to [`SERVICES_MAX`].
    #[serde(rename = "codecoapp-msspec")]
    pub services: Vec<ServiceSpec>,
    /// If `true`, all workloads of the application may call all its Services without declaring channels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_services: Option<bool>,
    /// Replica counts, placement constraints and behaviour during a network partition. Durations are written
    /// as `5ms`, `90s`, `5m`, `2min`, `1h30m` or `1d`. A bare number means seconds, and kubectl needs it in
    /// quotes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Additional objects of this namespace to propagate to the application's clusters, such as an Ingress.
    /// The application is refused if one is missing. ConfigMaps, Secrets and service accounts that a pod spec
    /// references need no entry, but ConfigMaps and Secrets keep their labels and annotations only if they
    /// are listed. Status, owners, cluster IPs and the tracking metadata of Helm, Argo CD, Flux and kubectl
    /// are removed. A Service keeps its `nodePort`, and is refused if it has `externalIPs`. The service
    /// account `default`, `kube-root-ca.crt`, service account tokens and cluster-scoped objects are never
    /// propagated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objects: Vec<ListedObject>,
    /// Digests of the propagated objects, written by the home. If this is omitted, an object that is no
    /// longer supplied keeps its content. With an empty list, only the supplied objects are propagated. A
    /// digest is valid only for this application in this fleet, while its revision is in the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contents: Option<Vec<PinnedObject>>,
    /// Digests to which the home has pinned image tags, including those of init containers and overrides. If
    /// this is omitted, each tag keeps its current digest. Otherwise the entries are used as written and all
    /// other tags are looked up, so an empty list follows the tags at every apply that changes more than
    /// replica counts. An image with `imagePullPolicy: Never` is never pinned. For private registries the
    /// home uses propagated `imagePullSecrets` with Basic or Bearer authentication, but no credential
    /// helpers. A lookup times out after 5s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images: Option<Vec<PinnedImage>>,
}

/// One service.
#[derive(Debug, Clone, PartialEq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSpec {
    /// Name, unique in the application (RFC 1123 label). A renamed service is a new service, and is no longer
    /// tied to the node that has its data.
    pub service_name: String,
    /// Pod spec of each replica.
    #[serde(rename = "podspec")]
    pub pod_spec: PodSpec,
    /// Executables that the `process` runtime downloads, verifies and puts first on the `PATH`. Other
    /// runtimes ignore them. Each is a single file of at most 1 GiB; archives are not unpacked. The old
    /// version keeps running during a download, which is retried with a backoff of up to 5m and leaves 128
    /// MiB of the disk free. A node caches the last two versions of each service, so restarts and rollbacks
    /// need no server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<FetchedProgram>,
    /// Labels and annotations of each pod. Only Kubernetes uses them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_metadata: Option<PodMetadata>,
    /// The Service in front of the replicas. Nodes without Kubernetes also open its node ports. Changing it
    /// replaces the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSettings>,
    /// Stable host names and per-replica claims, as in a Kubernetes `StatefulSet`. It makes `fence` the
    /// default partition policy. Replicas start in parallel. Replica 2 of `db` has the host name `db-2` and
    /// the usual pod-name and pod-index labels. The downward API also reports `db-2`, but the Pod object has
    /// a different name. Without root privileges, the `process` runtime sets only `$HOSTNAME`.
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
    /// With `ASSURED`, delay and bandwidth are placement requirements, and the bandwidth is reserved. With
    /// the default, `BESTEFFORT`, delay is a preference and bandwidth is ignored.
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
    /// Application of the receiver. Defaults to this application. A channel to another application does not
    /// affect placement.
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
    /// Bandwidth to reserve for an `ASSURED` channel, in bit/s: `100M`, `100 Mbit/s` or `100Mbps`. Each
    /// replica at either end reserves it once on its node's `--link` if a peer is on another node, and on its
    /// cluster's `--uplink` if a peer is in another cluster. Both directions share that capacity. A link
    /// without a declared capacity carries no reservations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_bandwidth: Option<String>,
    /// Alias of `minBandwidth`, used by newer manifests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<String>,
    /// Maximum one-way delay, such as `20ms` or `10e-3` (seconds). `5m` is refused as ambiguous. Defaults to
    /// no limit. The delay is half the measured round trip, or else an estimate from network coordinates or
    /// from both round trips to the hub. For an `ASSURED` channel an unknown delay counts as too long. A
    /// service without selectors that has such a channel to a service with selectors follows it: it is placed
    /// second, and placed again whenever a new manifest moves the other service. A `fence` follower is down
    /// during that move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_delay: Option<String>,
    /// Size of a frame in bytes. Together with `sendInterval`, it is an alternative to `minBandwidth`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frame_size: Option<String>,
    /// Time between two frames, in seconds if no unit is given. `5m` is refused as ambiguous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_interval: Option<String>,
}
