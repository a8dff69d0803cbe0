//! Reads a [`CodecoApp`].

use std::collections::BTreeSet;

use super::exposure::{check_service_names, read_pod_metadata, read_service_settings};
use super::fields::UniqueNames;
use super::images::{read_images, read_programs};
use super::objects::{read_contents, read_listed};
use super::placement::{check_placement, read_placement, read_switch};
use super::pod::read_pod;
use super::stateful::read_stateful_set;
use super::{Fields, Node, foreign, quoted};
use crate::api::manifest::{
    API_VERSION, AppSpec, CHANNELS_PER_SERVICE_MAX, Channel, ChannelSettings, CodecoApp, KIND, Metadata,
    NAMESPACE_DEFAULT, OtherService, SERVICES_MAX, ServiceSpec,
};
use crate::api::quantity::{ChannelTime, Quantity};
use crate::units::{BitsPerSecond, Bytes};

/// Metadata fields set by the Kubernetes API server. They are not part of the desired state.
pub(super) const SERVER_SET_METADATA: [&str; 10] = [
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "finalizers",
    "generation",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];

const REPLICAS_HINT: (&str, &str) =
    ("replicas", "the number of copies belongs in spec.placement.services.NAME.replicas");

pub(crate) fn read_app(node: &Node<'_>) -> CodecoApp {
    let empty = CodecoApp {
        api_version: API_VERSION.to_owned(),
        kind: KIND.to_owned(),
        metadata: Metadata::default(),
        spec: AppSpec::default(),
    };
    if foreign::report_if_foreign(node) {
        return empty;
    }
    let Some(fields) = node.object() else { return empty };
    // For another kind every field would be unknown, so report only the wrong kind or version.
    let known_version = require_value(&fields, "apiVersion", API_VERSION);
    if !require_value(&fields, "kind", KIND) || !known_version {
        return empty;
    }
    // The three lists are the known fields, those accepted but ignored, and misplaced ones with a hint.
    fields.reject_unknown(&["apiVersion", "kind", "metadata", "spec"], &["status"], &[]);
    let metadata = fields.require("metadata", "an object with a name");
    let metadata = metadata.and_then(|node| node.object()).map(|fields| read_metadata(&fields));
    let spec = fields.require("spec", "an object with the services").and_then(|node| node.object());
    let spec = spec.map(|spec| read_spec(&spec, metadata.as_ref().map_or("", |m| m.name.as_str())));
    CodecoApp { metadata: metadata.unwrap_or_default(), spec: spec.unwrap_or_default(), ..empty }
}

/// Returns `true` if the field `key` equals `value`; reports a problem otherwise.
pub(super) fn require_value(fields: &Fields<'_>, key: &str, value: &str) -> bool {
    let Some(node) = fields.require(key, value) else { return false };
    let is_valid = node.value.as_str() == Some(value);
    if !is_valid {
        node.report_expected(value);
    }
    is_valid
}

fn read_metadata(fields: &Fields<'_>) -> Metadata {
    fields.reject_unknown(&["name", "namespace", "labels", "annotations"], &SERVER_SET_METADATA, &[]);
    let name = fields.require("name", "the name of the application").and_then(|node| node.name());
    let namespace = fields.non_empty("namespace").and_then(|node| node.name());
    Metadata {
        name: name.unwrap_or_default(),
        namespace: namespace.unwrap_or_else(|| NAMESPACE_DEFAULT.to_owned()),
        labels: fields.string_map("labels").unwrap_or_default(),
        annotations: fields.string_map("annotations").unwrap_or_default(),
    }
}

fn read_spec(fields: &Fields<'_>, metadata_name: &str) -> AppSpec {
    let known = [
        "appName",
        "qosClass",
        "securityClass",
        "complianceClass",
        "appEnergyLimit",
        "appFailureTolerance",
        "performanceProfile",
        "codecoapp-msspec",
        "openServices",
        "placement",
        "objects",
        "contents",
        "images",
    ];
    fields.reject_unknown(&known, &[], &[REPLICAS_HINT, ("name", "did you mean \"appName\"?")]);
    let spec = AppSpec {
        app_name: fields.non_empty("appName").and_then(|node| node.name()),
        qos_class: fields.choice("qosClass"),
        security_class: fields.choice("securityClass"),
        compliance_class: fields.choice("complianceClass"),
        app_energy_limit: fields.non_empty("appEnergyLimit").and_then(|node| read_percent(&node)),
        app_failure_tolerance: fields.choice("appFailureTolerance"),
        performance_profile: fields.choice("performanceProfile"),
        services: read_services(fields),
        open_services: fields.get("openServices").and_then(|node| read_switch(&node)),
        placement: fields.get("placement").and_then(|node| node.object()).map(|f| read_placement(&f)),
        objects: read_listed(fields),
        contents: read_contents(fields),
        images: read_images(fields),
    };
    check_channels(fields, &spec, metadata_name);
    check_service_names(fields, &spec);
    check_placement(fields, &spec);
    spec
}

/// Reads a percentage. The CRD specifies a string, but a bare number is accepted too.
fn read_percent(node: &Node<'_>) -> Option<String> {
    let expected = "per cent as a whole number from 0 to 100";
    let text = node.text_or_number(expected)?;
    let is_valid = text.len() <= 3 && text.parse::<u8>().is_ok_and(|n| n <= 100);
    if !is_valid {
        node.report_expected(expected);
    }
    is_valid.then_some(text)
}

fn read_services(fields: &Fields<'_>) -> Vec<ServiceSpec> {
    let Some(list) = fields.require("codecoapp-msspec", "a list of at least one service") else {
        return Vec::new();
    };
    if list.value.as_array().is_some_and(Vec::is_empty) {
        list.report.add(&list.path, "an empty list", "at least one service", None);
    }
    let mut names = UniqueNames::default();
    list.list(SERVICES_MAX).iter().map(|node| read_service(node, &mut names)).collect()
}

fn read_service(node: &Node<'_>, names: &mut UniqueNames) -> ServiceSpec {
    let Some(fields) = node.object() else { return ServiceSpec::default() };
    // Fields of an earlier CRD version; accepted and ignored.
    let obsolete = ["nwbandwidth", "nwlatency"];
    let known =
        ["serviceName", "podspec", "programs", "podMetadata", "service", "statefulSet", "serviceChannels"];
    fields.reject_unknown(&known, &obsolete, &[REPLICAS_HINT, ("metadata", "did you mean \"podMetadata\"?")]);
    let service_name = fields.require("serviceName", "the name of the service").and_then(|n| n.name());
    if let Some(name) = &service_name {
        names.check(&fields, "serviceName", name, "service of this application");
    }
    let pod_spec = fields.require("podspec", "a pod spec with at least one container").map(|n| read_pod(&n));
    let pod_spec = pod_spec.unwrap_or_default();
    let channels = fields.get("serviceChannels").map_or_default(|n| n.list(CHANNELS_PER_SERVICE_MAX));
    let mut channel_names = UniqueNames::default();
    ServiceSpec {
        service_name: service_name.unwrap_or_default(),
        pod_metadata: fields.get("podMetadata").and_then(|node| read_pod_metadata(&node)),
        service: fields.get("service").and_then(|node| read_service_settings(&node, &pod_spec)),
        stateful_set: read_stateful_set(&fields),
        pod_spec,
        programs: read_programs(&fields),
        service_channels: channels.iter().map(|n| read_channel(n, &mut channel_names)).collect(),
    }
}

fn read_channel(node: &Node<'_>, names: &mut UniqueNames) -> Channel {
    let Some(fields) = node.object() else { return Channel::default() };
    // The published operator's samples contain this misspelling, which has no effect there.
    let misspelt = ["chanelName"];
    fields.reject_unknown(
        &["channelName", "serviceClass", "otherService", "advancedChannelSettings"],
        &misspelt,
        &[],
    );
    let channel_name = fields.non_empty("channelName").or_else(|| fields.non_empty("chanelName"));
    let channel_name = channel_name.and_then(|node| read_channel_name(&node));
    if let Some(name) = &channel_name {
        names.check(&fields, "channelName", name, "channel of this service");
    }
    let other = fields.require("otherService", "an object with the receiver's serviceName");
    let settings = fields.get("advancedChannelSettings").and_then(|node| node.object());
    Channel {
        channel_name,
        service_class: fields.choice("serviceClass"),
        other_service: other.and_then(|n| n.object()).map_or_default(|f| read_other_service(&f)),
        advanced_channel_settings: settings.map(|f| read_settings(&f)),
    }
}

/// Reads a channel name. The rule is more permissive than for services, because existing manifests have names
/// like `cam_to_AI.1`.
fn read_channel_name(node: &Node<'_>) -> Option<String> {
    let text = node.text()?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_valid = text.len() <= 63 && text.chars().all(is_allowed);
    if !is_valid {
        node.report_expected("at most 63 letters, digits, '-', '_' or '.'");
    }
    is_valid.then_some(text)
}

fn read_other_service(fields: &Fields<'_>) -> OtherService {
    fields.reject_unknown(&["appName", "serviceName", "port"], &[], &[]);
    let name = fields.require("serviceName", "the name of the receiving service").and_then(|n| n.name());
    // Go programs write zero for an unset port.
    let port =
        fields.get("port").and_then(|node| node.integer(0, u64::from(u16::MAX))).filter(|port| *port > 0);
    OtherService {
        app_name: fields.non_empty("appName").and_then(|node| node.name()),
        service_name: name.unwrap_or_default(),
        port: port.and_then(|port| u16::try_from(port).ok()),
    }
}

fn read_settings(fields: &Fields<'_>) -> ChannelSettings {
    fields.reject_unknown(&["minBandwidth", "bandwidth", "maxDelay", "frameSize", "sendInterval"], &[], &[]);
    let settings = ChannelSettings {
        min_bandwidth: fields.quantity::<BitsPerSecond>("minBandwidth"),
        bandwidth: fields.quantity::<BitsPerSecond>("bandwidth"),
        max_delay: fields.quantity::<ChannelTime>("maxDelay"),
        frame_size: fields.quantity::<Bytes>("frameSize"),
        send_interval: fields.quantity::<ChannelTime>("sendInterval"),
    };
    let bits = |text: &Option<String>| text.as_deref().map(BitsPerSecond::parse_quantity);
    if let (Some(min_bandwidth), Some(alias)) = (bits(&settings.min_bandwidth), bits(&settings.bandwidth))
        && min_bandwidth != alias
        && let Some(node) = fields.get("bandwidth")
    {
        node.report_expected("the same as minBandwidth, or only one of the two");
    }
    settings
}

/// Returns `true` if the receiver may be in another `CodecoApp` object: several objects can share one
/// `appName`.
fn may_be_in_sibling_object(spec: &AppSpec, metadata_name: &str, other: &OtherService) -> bool {
    other.app_name.as_deref().is_some_and(|app| app != metadata_name && Some(app) == spec.app_name.as_deref())
}

/// Reports channels to an unknown service or to their own sender. A channel may name a service listed later,
/// so this runs after all services are read.
fn check_channels(fields: &Fields<'_>, spec: &AppSpec, metadata_name: &str) {
    let names: BTreeSet<&str> =
        spec.services.iter().map(|s| s.service_name.as_str()).filter(|name| !name.is_empty()).collect();
    // An error message lists at most eight services.
    let listed_names: Vec<&str> = names.iter().copied().take(8).collect();
    for (i, service) in spec.services.iter().enumerate() {
        for (j, channel) in service.service_channels.iter().enumerate() {
            let other = &channel.other_service;
            let is_own_app = other
                .app_name
                .as_deref()
                .is_none_or(|app| app == metadata_name || Some(app) == spec.app_name.as_deref());
            let is_known = names.contains(other.service_name.as_str());
            // Skip receivers that cannot be checked here: in another application, without a valid name
            // (already reported), or possibly in another object with the same `appName`.
            if !is_own_app
                || other.service_name.is_empty()
                || (!is_known && may_be_in_sibling_object(spec, metadata_name, other))
            {
                continue;
            }
            let path = fields.node.path.key("codecoapp-msspec").index(i).key("serviceChannels").index(j);
            let path = path.key("otherService").key("serviceName");
            let found = quoted(&other.service_name);
            let report = fields.node.report;
            if other.service_name == service.service_name {
                report.add(&path, found, "another service than the one the channel leaves", None);
            } else if !is_known {
                let hint = super::nearest(&other.service_name, &listed_names)
                    .map(|n| format!("did you mean {n:?}?"));
                report.add(
                    &path,
                    found,
                    format!("a service of this application: {}", listed_names.join(", ")),
                    hint,
                );
            }
        }
    }
}
