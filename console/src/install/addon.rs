//! The objects that make CODECO an add-on of Open Cluster Management (OCM). OCM's add-on manager renders the
//! `AddOnTemplate` for each cluster, applies its `AddOnDeploymentConfig`, registers the agents and probes them
//! (open-cluster-management.io/docs/developer-guides/addon, «Build an addon with addon template»). The hub chooses
//! each cluster's template.

use codeco_hub::ocm::{Allowance, CANARY_LABEL, Plan, TEMPLATE_LABEL};
use codeco_protocol::ocm::{ADDON, BY_MANIFEST_WORK, JOIN_SECRET};
use codeco_protocol::units::Micros;
use serde_json::{Value, json};

use super::objects::is_guard;

pub(super) const GROUP: &str = "addon.open-cluster-management.io";
const CLUSTERS: &str = "cluster.open-cluster-management.io";
const WORKS: &str = "work.open-cluster-management.io";
/// The role that OCM gives each cluster's agents in that cluster's namespace.
const AGENT_ROLE: &str = "codeco-addon-agent";
/// The Secret in which the chart's agents keep a join token.
const STANDING_SECRET: &str = "codeco-standing-token";

/// The choices for the add-on.
#[derive(Debug, Clone)]
pub(super) struct AddonSettings {
    /// Namespace of the hub and of the `Placement`.
    pub(super) namespace: String,
    /// The version of `ClusterManagementAddOn` to write.
    pub(super) version: &'static str,
    /// An existing `Placement`, in place of one for all clusters.
    pub(super) placement: Option<String>,
    /// Clusters that may fail without stopping an update.
    pub(super) max_failures: Allowance,
    /// Time in which the new agents of a cluster must run.
    pub(super) deadline: Micros,
    /// True if a hook holds up the add-on's removal while `fence` replicas run.
    pub(super) has_hook: bool,
}

fn cluster_role(name: &str, rules: &[(&str, &[&str], &[&str])]) -> Value {
    let rule = |(group, resources, verbs): &(&str, &[&str], &[&str])| {
        let mut rule = json!({ "apiGroups": [group], "resources": resources, "verbs": verbs });
        if *resources == ["secrets"] {
            rule["resourceNames"] = json!([JOIN_SECRET]);
        }
        rule
    };
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": name },
        "rules": rules.iter().map(rule).collect::<Vec<_>>(),
    })
}

/// Returns the rights that the hub needs besides those of its chart.
pub(super) fn hub_rights(namespace: &str) -> [Value; 2] {
    let name = "codeco-hub-addon";
    let rules: [(&str, &[&str], &[&str]); 7] = [
        (CLUSTERS, &["managedclusters", "placementdecisions"], &["list", "watch"]),
        (CLUSTERS, &["addonplacementscores"], &["create", "patch"]),
        (CLUSTERS, &["addonplacementscores/status"], &["patch"]),
        (GROUP, &["clustermanagementaddons", "addondeploymentconfigs"], &["list", "watch"]),
        (GROUP, &["managedclusteraddons"], &["list", "watch", "create"]),
        (WORKS, &["manifestworks"], &["list", "watch", "create", "patch", "delete"]),
        ("", &["secrets"], &["get", "create", "patch"]),
    ];
    let mut role = cluster_role(name, &rules);
    // OCM's webhook demands this of the creator of a work (pkg/work/webhook/v1/manifestwork_validating.go).
    let executes = json!({
        "apiGroups": [WORKS], "resources": ["manifestworks"], "verbs": ["execute-as"],
        "resourceNames": ["system:serviceaccount::klusterlet-work-sa"],
    });
    let changes_own = json!({
        "apiGroups": [GROUP], "resources": ["managedclusteraddons"], "verbs": ["patch", "delete"], "resourceNames": [ADDON],
    });
    if let Some(rules) = role["rules"].as_array_mut() {
        rules.extend([executes, changes_own]);
    }
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": name },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": name },
        "subjects": [{ "kind": "ServiceAccount", "name": "codeco-hub", "namespace": namespace }],
    });
    [role, binding]
}

fn mark(object: &mut Value, annotation: &str) {
    object["metadata"]["annotations"][format!("{GROUP}/{annotation}")] = "".into();
}

/// Makes init containers ordinary ones, because OCM applies registries and resources only to those
/// (pkg/addon/templateagent/decorator.go).
fn without_init_containers(pod: &mut Value) {
    let inits = pod.as_object_mut().and_then(|pod| pod.remove("initContainers")).unwrap_or_default();
    let mut containers = inits.as_array().cloned().unwrap_or_default();
    for container in &mut containers {
        container["args"].as_array_mut().into_iter().for_each(|args| args.push("--stay".into()));
        // No requests, so that a node's second guard pushes no pod out during an update.
        container["resources"] = json!({ "requests": { "memory": "0" }, "limits": { "memory": "32Mi" } });
    }
    containers.extend(pod["containers"].as_array().cloned().unwrap_or_default());
    pod["containers"] = containers.into();
}

/// Removes the standing token's Secret, right and setting. The hub itself keeps a fresh token for each managed cluster.
fn without_standing_token(objects: &mut Vec<Value>) {
    objects.retain(|object| object["metadata"]["name"] != STANDING_SECRET);
    for object in objects {
        if let Some(Value::Array(rules)) = object.get_mut("rules") {
            rules.retain(|rule| rule["resourceNames"] != json!([STANDING_SECRET]));
        }
        if let Some(Value::Array(variables)) = object.pointer_mut("/spec/template/spec/containers/0/env") {
            variables.retain(|variable| variable["value"] != STANDING_SECRET);
        }
    }
}

/// Returns the job that holds up the add-on's deletion while `fence` replicas run.
fn pre_delete_hook(daemon_set: &Value) -> Value {
    let pod = &daemon_set["spec"]["template"]["spec"];
    let agent = pod["containers"].as_array().and_then(|all| all.last()).cloned().unwrap_or_default();
    let container = json!({
        "name": "hook", "image": agent["image"], "args": ["--pre-delete"],
        "resources": agent["resources"], "securityContext": agent["securityContext"],
    });
    let spec = json!({
        "serviceAccountName": pod["serviceAccountName"], "automountServiceAccountToken": true, "restartPolicy": "OnFailure",
        "securityContext": pod["securityContext"], "tolerations": [{ "operator": "Exists" }], "containers": [container],
    });
    let mut job = json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": { "name": "codeco-pre-delete", "namespace": daemon_set["metadata"]["namespace"] },
        "spec": { "template": { "spec": spec } },
    });
    mark(&mut job, "addon-pre-delete");
    job
}

/// Adapts the objects of the agents' chart to a template.
fn manifests(mut objects: Vec<Value>, has_hook: bool) -> Vec<Value> {
    // The work agent may not make these kinds by default (manifests/klusterlet/managed).
    let verbs: &[&str] = &["get", "list", "watch", "create", "update", "patch", "delete"];
    let policies: &[&str] = &["validatingadmissionpolicies", "validatingadmissionpolicybindings"];
    let mut rights = cluster_role(
        "codeco-work-agent",
        &[
            ("", &["resourcequotas"], verbs),
            ("admissionregistration.k8s.io", policies, verbs),
            ("scheduling.k8s.io", &["priorityclasses"], verbs),
        ],
    );
    rights["metadata"]["labels"] = json!({ "open-cluster-management.io/aggregate-to-work": "true" });
    mark(&mut rights, "deletion-orphan");
    without_standing_token(&mut objects);
    let mut hook = None;
    for object in &mut objects {
        match object["kind"].as_str().unwrap_or_default() {
            // The namespace may be shared with other add-ons, and the definition holds the cluster's settings.
            "Namespace" | "CustomResourceDefinition" => mark(object, "deletion-orphan"),
            // An `AddOnDeploymentConfig` may choose another namespace.
            "ValidatingAdmissionPolicy" => {
                let is_agent =
                    "request.userInfo.username.matches('^system:serviceaccount:[^:]+:codeco-node-agent$')";
                object["spec"]["matchConditions"][0]["expression"] = is_agent.into();
            }
            // The ports of OCM's hub and of a proxy differ from cluster to cluster.
            "NetworkPolicy" => object["spec"]["egress"] = json!([{}]),
            "DaemonSet" => {
                without_init_containers(&mut object["spec"]["template"]["spec"]);
                if has_hook && !is_guard(object) {
                    hook = Some(pre_delete_hook(object));
                }
            }
            _ => {}
        }
    }
    [rights].into_iter().chain(objects).chain(hook).collect()
}

/// Gives the agents a label with their template's name, by which the hub knows that they run.
fn label_agents(spec: &mut Value, template: &str) {
    let manifests = spec["agentSpec"]["workload"]["manifests"].as_array_mut().into_iter().flatten();
    for agents in manifests.filter(|object| object["kind"] == "DaemonSet" && !is_guard(object)) {
        let containers = agents["spec"]["template"]["spec"]["containers"].as_array_mut();
        let Some(variables) = containers.and_then(|all| all.last_mut()?["env"].as_array_mut()) else {
            continue;
        };
        let is_labels = |variable: &Value| variable["name"] == "CODECO_LABELS";
        let given = variables.iter().find(|it| is_labels(it)).and_then(|it| it["value"].as_str());
        let given = given.filter(|text| !text.is_empty()).map_or_default(|text| format!("{text},"));
        variables.retain(|variable| !is_labels(variable));
        variables
            .push(json!({ "name": "CODECO_LABELS", "value": format!("{given}{TEMPLATE_LABEL}={template}") }));
    }
}

/// Returns a `Placement` of all clusters, also of those that are cut off. It is the same as in 0.2.0: a change would
/// rewrite its decisions while OCM may still delete add-ons by them.
fn all_clusters(namespace: &str) -> [Value; 2] {
    let binding = json!({
        "apiVersion": format!("{CLUSTERS}/v1beta2"), "kind": "ManagedClusterSetBinding",
        "metadata": { "name": "global", "namespace": namespace }, "spec": { "clusterSet": "global" },
    });
    let with_agents =
        json!({ "key": BY_MANIFEST_WORK.0, "operator": "NotIn", "values": [BY_MANIFEST_WORK.1] });
    let canary = json!({ "groupName": "canary", "groupClusterSelector": { "labelSelector": { "matchLabels": { CANARY_LABEL: "true" } } } });
    let placement = json!({
        "apiVersion": format!("{CLUSTERS}/v1beta1"), "kind": "Placement", "metadata": { "name": ADDON, "namespace": namespace },
        "spec": {
            "predicates": [{ "requiredClusterSelector": { "labelSelector": { "matchExpressions": [with_agents] } } }],
            "tolerations": [{ "operator": "Exists" }],
            "decisionStrategy": { "groupStrategy": { "decisionGroups": [canary], "clustersPerDecisionGroup": 50 } },
        },
    });
    [binding, placement]
}

/// Returns the add-on's objects. `agent` are those of the agents' chart.
pub(super) fn objects(agent: Vec<Value>, settings: &AddonSettings) -> Vec<Value> {
    let permission = json!({ "type": "CurrentCluster", "currentCluster": { "clusterRoleName": AGENT_ROLE } });
    let mut spec = json!({
        "addonName": ADDON,
        "agentSpec": { "workload": { "manifests": manifests(agent, settings.has_hook) } },
        "registration": [{ "type": "KubeClient", "kubeClient": { "hubPermissions": [permission] } }],
    });
    // Each version has a name of its own, so that clusters can have different ones.
    let name = format!("{ADDON}-{:08x}", crc32fast::hash(spec.to_string().as_bytes()));
    label_agents(&mut spec, &name);
    let template = json!({ "apiVersion": format!("{GROUP}/v1alpha1"), "kind": "AddOnTemplate", "metadata": { "name": name }, "spec": spec });
    let plan = Plan {
        template: name.clone(),
        placement: format!("{}/{}", settings.namespace, settings.placement.as_deref().unwrap_or(ADDON)),
        max_failures: settings.max_failures,
        deadline: settings.deadline,
    };
    let mut annotations = plan.annotations();
    annotations.insert(format!("{GROUP}/lifecycle"), "addon-manager".to_owned());
    let mut addon = json!({
        "apiVersion": format!("{GROUP}/{}", settings.version), "kind": "ClusterManagementAddOn",
        "metadata": { "name": ADDON, "annotations": annotations },
        "spec": {
            "addOnMeta": { "displayName": "CODECO", "description": "Runs applications on many edge clusters" },
            "installStrategy": { "type": "Manual" },
        },
    });
    if settings.version == "v1alpha1" {
        addon["spec"]["supportedConfigs"] = json!([
            { "group": GROUP, "resource": "addontemplates", "defaultConfig": { "name": name } },
            { "group": GROUP, "resource": "addondeploymentconfigs" },
        ]);
    } else {
        addon["spec"]["defaultConfigs"] =
            json!([{ "group": GROUP, "resource": "addontemplates", "name": name }]);
    }
    let reads_token = cluster_role(AGENT_ROLE, &[("", &["secrets"], &["get"])]);
    let placement = settings.placement.is_none().then(|| all_clusters(&settings.namespace));
    [reads_token, template].into_iter().chain(placement.into_iter().flatten()).chain([addon]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_keep_their_own_labels_beside_that_of_the_template() {
        let labels = |variables: Value| {
            let pod = json!({ "containers": [{ "name": "folder" }, { "name": "agent", "env": variables }] });
            let agents = json!({ "kind": "DaemonSet", "spec": { "template": { "spec": pod } } });
            let mut spec = json!({ "agentSpec": { "workload": { "manifests": [agents] } } });
            label_agents(&mut spec, "codeco-1");
            spec.pointer("/agentSpec/workload/manifests/0/spec/template/spec/containers/1/env")
                .unwrap()
                .clone()
        };
        let variable = |value: &str| json!([{ "name": "CODECO_LABELS", "value": value }]);
        assert_eq!(labels(json!([])), variable(&format!("{TEMPLATE_LABEL}=codeco-1")));
        assert_eq!(labels(variable("a=b")), variable(&format!("a=b,{TEMPLATE_LABEL}=codeco-1")));
    }
}
