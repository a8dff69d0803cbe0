//! The add-on of Open Cluster Management (OCM), installed by `codeco install ocm` on a real API server with OCM's
//! definitions. In `played` the story takes the part of OCM's controllers; in `real` they run.

mod played;
mod real;

use codeco_console::kubernetes::Cluster;
use codeco_tests::{OCM, OCM_DEFINITIONS, Story, ocm_definitions, story, until};
use played::addon_agrees_with_ocms_definitions_and_the_rules_of_a_work_agent;
use real::ocm_installs_the_fleet_chooses_by_its_scores_and_stops_no_workload;
use serde_json::{Value, json};

use super::documents;
use super::life::start_hub;
use super::pods::{Program, object};
use super::stage::Stage;

pub(crate) const STORIES: &[Story] = &[
    story!(ocm_installs_the_fleet_chooses_by_its_scores_and_stops_no_workload, members: 14).needs(&OCM),
    story!(addon_agrees_with_ocms_definitions_and_the_rules_of_a_work_agent, members: 5)
        .needs(&OCM_DEFINITIONS),
];

const CLUSTERS: &str = "cluster.open-cluster-management.io";
/// The folders of OCM's module with the definitions of a hub, besides those of add-ons.
const OF_A_HUB: [&str; 5] =
    ["cluster/v1", "cluster/v1alpha1", "cluster/v1beta1", "cluster/v1beta2", "work/v1"];

fn kubectl(cluster: &Cluster, line: &str) -> Result<String, String> {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>(), "").map_err(|error| error.to_string())
}

fn get(cluster: &Cluster, line: &str) -> Value {
    object(cluster, &line.split(' ').collect::<Vec<_>>())
}

fn apply(cluster: &Cluster, object: &Value) {
    cluster
        .kubectl(&["apply", "--server-side", "--force-conflicts", "-f", "-"], &object.to_string())
        .unwrap();
}

/// Waits until the output of a kubectl command contains `expected`.
fn await_output(cluster: &Cluster, line: &str, expected: &str) {
    let shows = || {
        kubectl(cluster, line).and_then(|output| if output.contains(expected) { Ok(()) } else { Err(output) })
    };
    until(&format!("`kubectl {line}` shows {expected:?}"), shows).unwrap();
}

/// Waits until a check of `codeco doctor` says `expected`, whatever the verdicts are.
fn await_doctor(stage: &Stage, expected: &str) {
    let says = || {
        let output = stage.command(&["doctor", "-o", "json"]).output().unwrap().stdout;
        let view: Value = serde_json::from_slice(&output).map_err(|error| error.to_string())?;
        let checks = view["checks"].as_array().into_iter().flatten();
        let of_addon =
            checks.filter(|it| it["check"].as_str().is_some_and(|name| name.starts_with("add-on")));
        let found: String = of_addon.map(Value::to_string).collect();
        if found.contains(expected) { Ok(()) } else { Err(found) }
    };
    until(&format!("the doctor says {expected:?}"), says).unwrap();
}

/// Installs the definitions in these folders of OCM's module, each changed by `adapt`.
fn define(cluster: &Cluster, folders: &[&str], adapt: impl Fn(&mut Value)) {
    let mut items: Vec<Value> =
        ocm_definitions(folders).unwrap().iter().flat_map(|text| documents(text)).collect();
    items.iter_mut().for_each(adapt);
    apply(cluster, &json!({ "apiVersion": "v1", "kind": "List", "items": items }));
    kubectl(cluster, "wait --for=condition=Established --timeout=60s crd --all").unwrap();
}

/// Runs `codeco install ocm` with `more` options.
fn install(stage: &Stage, more: &[&str]) -> Result<String, String> {
    let (kubeconfig, hub) = (stage.cluster.kubeconfig(), format!("{}:7300", stage.addresses.for_pod(0)));
    let common = [
        "install",
        "ocm",
        "--kubeconfig",
        kubeconfig.to_str().unwrap(),
        "--expose",
        "node-port",
        "--hub",
        &hub,
    ];
    stage.codeco(&[&common[..], more].concat())
}

fn install_and_start_hub(stage: &Stage, more: &[&str]) -> Program {
    stage.add_disk();
    let output = install(stage, more).unwrap();
    assert!(output.contains("clustermanagementaddon/codeco is new"), "{output}");
    start_hub(stage)
}

/// An application with one service in the namespace `shop`.
fn app(name: &str, profile: &str, placement: &Value) -> Value {
    let requests = json!({ "cpu": "250m", "memory": "256Mi" });
    let container = json!({ "name": "web", "image": "web:1", "ports": [{ "containerPort": 80 }], "resources": { "requests": requests } });
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name, "namespace": "shop" },
        "spec": {
            "performanceProfile": profile, "placement": placement,
            "codecoapp-msspec": [{ "serviceName": name, "podspec": { "containers": [container] } }],
        },
    })
}
