//! A service as the `ManifestWork` of one cluster (work/v1/types.go).

use std::collections::BTreeMap;

use codeco_placement::agent_labels::{is_agent_label, needed_agent_label};
use codeco_placement::home::ServiceSpec;
use codeco_protocol::api::{Each, NODE_AFFINITY};
use codeco_protocol::demands::{Level, REGION_LABEL};
use codeco_protocol::messages::AppContext;
use codeco_protocol::overrides::count_in;
use codeco_protocol::workload::PartitionPolicy;
use serde_json::{Value, json};

/// OCM's webhook refuses manifests above 500 KiB in all (pkg/work/webhook/common/validator.go).
const MANIFESTS_BYTES_MAX: usize = 500 * 1_024;
/// Maximum length of a work's name before its checksum. The work agent puts 65 characters in front of it.
const NAME_MAX: usize = 160;
/// The place of the terms of a required node affinity in a pod spec.
const REQUIRED_TERMS: &str =
    "/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms";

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
        (service.spec.scaling().is_some(), "only a leader can follow its autoscale"),
        (service.spec.stateful_set().is_some(), "it has a statefulSet"),
        (service.has_needs(), "it needs a source"),
        (service.spec.bound().is_some(), "a source class binds it to regions"),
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

/// Gives a pod the service's node selector, and takes out the terms of its affinity that no Node can be judged by.
fn select_nodes(pod: &mut Value, node_selector: &[(String, String)]) {
    // The pod has its affinity already, and that key is no valid label.
    for (key, value) in node_selector.iter().filter(|(key, _)| key != NODE_AFFINITY) {
        pod["nodeSelector"][key] = value.as_str().into();
    }
    if let Some(terms) = pod.pointer_mut(REQUIRED_TERMS).and_then(Value::as_array_mut) {
        terms.retain(|term| {
            let mut expressions = term["matchExpressions"].as_array().into_iter().flatten();
            !expressions.any(|expression| expression["key"].as_str().is_some_and(is_agent_label))
        });
    }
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
    if let Some(key) = needed_agent_label(&service.node_selector) {
        return Err(format!("it selects nodes by the label {key}, which only agents know"));
    }
    let (namespace, name) = (context.namespace.as_str(), format!("{}-{}", context.name, service.name));
    let mut workload = service.spec.in_cluster(cluster, labels);
    workload.choose_values(cluster, None);
    let mut pod: Value = serde_json::from_str(&workload.pod_spec_json).map_err(|error| error.to_string())?;
    select_nodes(&mut pod, &service.node_selector);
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

#[cfg(test)]
mod tests {
    use codeco_placement::home::AppSpec;
    use codeco_placement::spec::app_spec;
    use codeco_protocol::api::{API_VERSION, load_manifests};
    use codeco_protocol::ids::AppUid;
    use codeco_protocol::sources::residency::Bound;

    use super::*;

    /// Returns an application whose pod spec also has these fields.
    fn app_with(fields: &str) -> AppSpec {
        let text = format!(
            "apiVersion: {API_VERSION}\nkind: CodecoApp\nmetadata: {{name: a}}\nspec:\n  \
             codecoapp-msspec: [{{serviceName: s, podspec: {{containers: [{{name: c, image: i}}], {fields}}}}}]\n  \
             placement: {{each: cluster}}\n"
        );
        let manifest = load_manifests("test.yaml", &text).unwrap().remove(0);
        app_spec(manifest.resolve(0).unwrap(), &manifest, AppUid(1))
    }

    fn pod_in_work(app: &AppSpec) -> Result<Value, String> {
        let work = work_spec(&app.context, &app.services[0], ("store", &BTreeMap::new()))?;
        Ok(work["workload"]["manifests"][1]["spec"]["template"]["spec"].clone())
    }

    /// Returns a required node affinity with a term for each key, which must be absent.
    fn affinity_against(keys: &[&str]) -> String {
        let term = |key: &&str| json!({ "matchExpressions": [{ "key": key, "operator": "DoesNotExist" }] });
        let required = json!({ "nodeSelectorTerms": keys.iter().map(term).collect::<Vec<_>>() });
        format!("affinity: {{nodeAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: {required}}}}}")
    }

    #[test]
    fn service_that_selects_by_a_label_of_agents_or_is_bound_does_not_travel() {
        for (fields, key) in [
            ("nodeSelector: {fact/runtime: kubernetes}".to_owned(), "fact/runtime"),
            (affinity_against(&["data-source/scale"]), "data-source/scale"),
        ] {
            let refusal = format!("it selects nodes by the label {key}, which only agents know");
            assert_eq!(pod_in_work(&app_with(&fields)), Err(refusal));
        }
        let mut app = app_with("nodeSelector: {disk: ssd}");
        let bound = Bound { classes: vec!["press".into()], regions: vec!["eu".into()], declared: Vec::new() };
        app.services[0].spec.set_bound(Some(&bound)).unwrap();
        assert_eq!(pod_in_work(&app), Err("a source class binds it to regions".to_owned()));
    }

    #[test]
    fn work_has_only_the_selectors_and_terms_that_a_node_can_be_judged_by() {
        let fields = format!("nodeSelector: {{disk: ssd}}, {}", affinity_against(&["fact/os", "old"]));
        let pod = pod_in_work(&app_with(&fields)).unwrap();
        assert_eq!(pod["nodeSelector"], json!({ "disk": "ssd" }));
        let terms = json!([{ "matchExpressions": [{ "key": "old", "operator": "DoesNotExist" }] }]);
        assert_eq!(pod.pointer(REQUIRED_TERMS), Some(&terms));
    }
}
