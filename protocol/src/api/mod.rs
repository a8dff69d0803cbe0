//! User-facing types: the manifest, the objects of the HTTP API, and command-line output. All use serde and
//! have a JSON schema. Messages between members use other types; see the crate documentation.
//!
//! A manifest goes text → [`load_manifests`] → [`CodecoApp`] → [`CodecoApp::resolve`] → [`ResolvedApp`].

mod affinity;
mod autoscale;
mod brackets;
mod causes;
mod classes;
pub mod codes;
mod compliance;
mod dev_defaults;
mod documents;
mod edge_cluster;
mod error;
mod exposure;
mod fields;
mod fleet_rules;
mod image_support;
mod images;
mod label_slips;
mod lifecycle;
mod load;
mod locate;
mod manifest;
mod needs;
mod objects;
mod overrides;
mod placement;
mod pod;
mod pod_security;
mod probe;
mod process_fields;
mod process_support;
mod programs;
mod quantity;
mod quota;
mod read;
mod released_channel;
mod resolve;
mod resource_field;
mod role;
mod rollback;
mod rollout;
mod selector;
mod sign_in_rule;
mod single;
mod source_class;
mod stateful;
mod suggest;
mod times;
mod token_scope;
mod tree;
mod views;
mod volume_support;
mod warnings;
mod window;

pub use affinity::{NODE_AFFINITY, affinity_terms, meets_affinity};
pub use autoscale::{
    AUTOSCALE_MIN_DEFAULT, Autoscale, METRIC_PATH_DEFAULT, METRIC_TEXT_LEN_MAX, QUERY_LEN_MAX, ServedMetric,
    TARGET_PERCENT_DEFAULT, TARGET_PERCENT_MIN,
};
pub use classes::{
    AdmitBy, Choice, ColdStart, ComplianceClass, DataPolicy, Each, FailureTolerance, OnReconnect, Partition,
    PortProtocol, Profile, QosClass, Restart, ScalingMode, SecurityClass, ServiceClass, ServiceType,
    SignalKind,
};
pub use codes::ErrorCode;
pub use compliance::{COMPLIANCE_RULES_MAX, ComplianceRule, compliance_level, rules_against};
pub use dev_defaults::DevDefault;
pub use documents::{Documents, Submission};
pub use edge_cluster::{EdgeClusterSpec, EdgeClusterStatus, StatusCondition};
pub use error::ManifestError;
pub use exposure::{
    ANNOTATIONS_BYTES_MAX, METADATA_ENTRIES_MAX, PodMetadata, SERVICE_PORTS_MAX, ServicePort,
    ServiceSettings, TargetPort, is_reserved_annotation, is_reserved_label, own_labels,
};
pub use fields::manifest_fields;
pub use fleet_rules::{FleetRules, RULES_BYTES_MAX, RULES_KIND, listed_namespaces};
pub use image_support::{
    DiskVolume, SeccompProfile, post_start, refused_by_containers, safe_sysctl, storage_limit,
};
pub use images::{PinnedImage, Pins};
pub use label_slips::cluster_label_slip;
pub use lifecycle::{Hook, Lifecycle, StopSignal};
pub use load::{
    FILE_BYTES_MAX, FILE_DOCUMENTS_MAX, FILE_ERRORS_MAX, has_no_document, load_manifests, load_objects,
};
pub use manifest::{
    API_VERSION, AppSpec, CHANNELS_PER_SERVICE_MAX, Channel, ChannelSettings, CodecoApp, KIND, Metadata,
    NAMESPACE_DEFAULT, OtherService, SERVICES_MAX, ServiceSpec,
};
pub use needs::{NeedError, SourceNeed};
pub use objects::{ContentComparison, ListedObject, PinnedObject, SharedObject};
pub use overrides::{ContainerOverride, OVERRIDE_CLUSTERS_MAX, OVERRIDES_MAX, Override, first_names};
pub use placement::{
    AdmissionRules, DisruptionBudget, MAX_UNAVAILABLE_DEFAULT, Placement, PlacementRules, REPLICAS_DEFAULT,
    REPLICAS_PER_APP_MAX, REPLICAS_PER_SERVICE_MAX, SELECTOR_LABELS_MAX, Spread,
};
pub use pod::{
    CONTAINER_ITEMS_MAX, CONTAINERS_MAX, CPU_REQUEST_DEFAULT, Container, ContainerPort, EnvVar,
    GRACE_SECONDS_DEFAULT, GRACE_SECONDS_MAX, MEMORY_REQUEST_DEFAULT, PodSpec, ResourceDemands,
    is_stateful_volume,
};
pub use pod_security::{beyond_baseline, beyond_restricted};
pub use probe::{Probe, ProbeAction, ProbeKind};
pub use process_support::{
    ADDRESS_FIELDS, all_containers, ignored_by_containers, ignored_by_processes, items, needs_kubernetes,
};
pub use programs::{FetchedProgram, PROGRAMS_MAX, ProgramFile};
pub use quantity::{
    QUANTITY_LEN_MAX, Quantity, QuantityError, QuantityProblem, milli_bandwidth_warning, parse_count,
};
pub use quota::{Quota, Usage};
pub use released_channel::ReleasedChannel;
pub use resolve::{
    ENV_APP, ENV_FENCING_TOKEN, ENV_INDEX, ENV_NAMESPACE, ENV_PRIVATE_NETWORK, ENV_SERVICE, RESERVED_ENV,
    ResolvedApp, ResolvedService,
};
pub use resource_field::ResourceField;
pub use role::ApiRole;
pub use rollback::{ROLLED_BACK_ANNOTATION, RolledBack};
pub use rollout::{GROUP_LABEL, PROGRESS_DEADLINE_DEFAULT, Rollout, SOAK_DEFAULT, WAVES_MAX, Wave};
pub use selector::{LabelCondition, REQUIREMENTS_MAX, Selector, SelectorError};
pub use sign_in_rule::{Grant, SignInRule, is_private_url};
pub use single::load_single;
pub use source_class::{CLASS_BYTES_MAX, CLASS_KIND, ClassDocument};
pub use stateful::{CLAIM_TEMPLATES_MAX, OwnClaim, POD_INDEX_LABEL, POD_NAME_LABEL, StatefulSettings};
pub use suggest::nearest;
pub use times::{http_date, parse_rfc3339, rfc3339};
pub use token_scope::{TOKEN_NAMESPACES_MAX, TokenScope};
pub use tree::{DOCUMENT_BYTES_MAX, DOCUMENT_DEPTH_MAX, DOCUMENT_TEXT_MAX, DOCUMENT_VALUES_MAX};
pub use views::*;
pub use volume_support::{HostPathType, MemoryVolume};
pub use window::{WINDOW_LABEL, Window};
