//! A service as the `ManifestWork` of one cluster (work/v1/types.go).

use std::collections::BTreeMap;

use codeco_placement::home::ServiceSpec;
use codeco_protocol::api::Each;
use codeco_protocol::demands::{Level, REGION_LABEL};
use codeco_protocol::messages::AppContext;
use codeco_protocol::overrides::count_in;
use codeco_protocol::workload::PartitionPolicy;
use serde_json::{Value, json};

/// OCM's webhook refuses manifests above 500 KiB in all (pkg/work/webhook/common/validator.go).
const MANIFESTS_BYTES_MAX: usize = 500 * 1_024;
/// Maximum length of a work's name before its checksum. The work agent puts 65 characters in front of it.
const NAME_MAX: usize = 160;

/// Returns the name of a service's work.
pub(super) fn work_name(context: &AppContext, service: &ServiceSpec) -> String {
    let whole = format!("codeco.{}.{}.{}", context.namespace, context.name, service.name);
    format!(
        "{}-{:08x}",
        format!("{whole:.NAME_MAX$}").trim_end_matches(['.', '-']),
        crc32fast::hash(whole.as_bytes())
    )
}

/// Returns a promise of the service that only agents can keep.
fn needs_agents(
    context: &AppContext,
    service: &ServiceSpec,
    labels: &BTreeMap<String, String>,
) -> Option<&'static str> {
    let is_in_region = labels.get(REGION_LABEL).is_some_and(|region| service.regions.contains(region));
    let demands = &context.demands;
    let obstacles = [
        (service.spec.is_job(), "it is a job"),
        (service.has_needs(), "it needs a source"),
        (service.spec.partition == PartitionPolicy::Fence, "it has the policy fence"),
        (demands.security.max(demands.compliance) > Level::Low, "it demands a level that only nodes declare"),
        (
            !service.regions.is_empty() && !is_in_region,
            "the ManagedCluster has no label with a region of its residency",
        ),
        (
            context.channels.iter().any(|it| it.assured && it.other_end(&service.name).is_some()),
            "it has an ASSURED channel",
        ),
    ];
    obstacles.into_iter().find_map(|(applies, obstacle)| applies.then_some(obstacle))
}

/// Returns the `spec` of the work.
///
/// # Errors
/// The reason why the service cannot travel as a work.
pub(super) fn work_spec(
    context: &AppContext,
    service: &ServiceSpec,
    (cluster, labels): (&str, &BTreeMap<String, String>),
) -> Result<Value, String> {
    if let Some(obstacle) = needs_agents(context, service, labels) {
        return Err(obstacle.to_owned());
    }
    let (namespace, name) = (context.namespace.as_str(), format!("{}-{}", context.name, service.name));
    let mut workload = service.spec.in_cluster(cluster, labels);
    workload.choose_values(cluster, None);
    let mut pod: Value = serde_json::from_str(&workload.pod_spec_json).map_err(|error| error.to_string())?;
    for (key, value) in &service.node_selector {
        pod["nodeSelector"][key] = value.as_str().into();
    }
    // Agents take pods that are `managed-by: codeco` for their own.
    let own = json!({
        "app.kubernetes.io/name": context.name, "app.kubernetes.io/component": service.name,
        "app.kubernetes.io/managed-by": "codeco-work",
    });
    let (kind, resource, ready, wanted) = match workload.each() {
        Some(Each::Node) => {
            ("DaemonSet", "daemonsets", ".status.numberReady", ".status.desiredNumberScheduled")
        }
        _ => ("Deployment", "deployments", ".status.readyReplicas", ".spec.replicas"),
    };
    let mut manifests = vec![
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": namespace } }),
        json!({
            "apiVersion": "apps/v1", "kind": kind, "metadata": { "name": name, "namespace": namespace, "labels": own },
            "spec": { "selector": { "matchLabels": own }, "template": { "metadata": { "labels": own }, "spec": pod } },
        }),
    ];
    // The field is left out where it can be, so that an autoscaler of the cluster may own it.
    let count = count_in(&service.spec.count_overrides(), cluster, labels);
    if count > 1 {
        manifests[1]["spec"]["replicas"] = count.into();
    }
    let containers = pod["containers"].as_array().into_iter().flatten();
    let ports = containers.filter_map(|container| container["ports"].as_array()).flatten().map(|port| {
        let (number, protocol) = (&port["containerPort"], port["protocol"].as_str().unwrap_or("TCP"));
        let name = format!("{}-{number}", protocol.to_lowercase());
        (name.clone(), json!({ "name": name, "port": number, "protocol": protocol }))
    });
    let ports: Vec<Value> = ports.collect::<BTreeMap<_, _>>().into_values().collect();
    let address = if ports.is_empty() { json!({ "clusterIP": "None" }) } else { json!({ "ports": ports }) };
    let mut named = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": service.name, "namespace": namespace, "labels": own },
        "spec": address,
    });
    named["spec"]["selector"] = own;
    manifests.push(named);
    let bytes: usize = manifests.iter().map(|manifest| manifest.to_string().len()).sum();
    if bytes > MANIFESTS_BYTES_MAX {
        return Err(format!(
            "its manifests have {bytes} bytes, and a ManifestWork at most {MANIFESTS_BYTES_MAX}"
        ));
    }
    let identify = |group, resource, name: &str| json!({ "group": group, "resource": resource, "namespace": namespace, "name": name });
    // Server-side apply without force leaves the fields of other managers alone, and reports the conflict.
    let shared = json!({ "type": "ServerSideApply" });
    let paths =
        [("ready", ready), ("wanted", wanted)].map(|(name, path)| json!({ "name": name, "path": path }));
    Ok(json!({
        "workload": { "manifests": manifests },
        // OCM deletes the works of a cluster that is detached, and that must stop nothing.
        "deleteOption": { "propagationPolicy": "Orphan" },
        "manifestConfigs": [
            { "resourceIdentifier": { "resource": "namespaces", "name": namespace }, "updateStrategy": { "type": "CreateOnly" } },
            { "resourceIdentifier": identify("", "services", service.name.as_str()), "updateStrategy": shared },
            {
                "resourceIdentifier": identify("apps", resource, &name),
                "updateStrategy": shared,
                "feedbackRules": [{ "type": "JSONPaths", "jsonPaths": paths }],
            },
        ],
    }))
}
