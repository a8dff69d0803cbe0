//! The subresource `scale` of a `CodecoApp` on a real API server, driven by `kubectl scale` and by the autoscaler of
//! the real controller manager.

use std::collections::BTreeSet;

use codeco_console::kubernetes::{Cluster, KubernetesComponent};
use codeco_tests::{Fleet, FleetShape, KUBERNETES, Lease, Story, cluster, story};
use serde_json::{Value, json};

use crate::kubernetes_status::{app, plain_pod};

pub(crate) const STORIES: &[Story] = &[
    story!(kubectl_scale_changes_the_count_and_replaces_no_copy, members: 5).needs(&KUBERNETES),
    story!(long_autoscaler_of_kubernetes_follows_an_external_metric, members: 5).needs(&KUBERNETES),
];

const SCALE: &str = "/apis/codeco.he-codeco.eu/v1alpha1/namespaces/default/codecoapps/shop/scale";

fn fleet_of(cluster: &Cluster) -> Fleet {
    let kubeconfig = format!("--kubeconfig={}", cluster.kubeconfig().display());
    let shape = FleetShape { clusters: 1, nodes: 1, lease: Lease::Long };
    Fleet::start_placed(shape, false, |local| local.add_hub_arg(kubeconfig.into())).unwrap()
}

fn kubectl(cluster: &Cluster, line: &str) -> Result<String, String> {
    cluster.kubectl(&line.split(' ').collect::<Vec<_>>(), "").map_err(|error| error.to_string())
}

fn apply(cluster: &Cluster, manifest: &Value) {
    cluster.kubectl(&["apply", "-f", "-"], &manifest.to_string()).unwrap();
}

/// Returns the application `shop`, with the services `web`, `api` and `db`.
fn shop(placement: &Value) -> Value {
    let mut manifest: Value = serde_json::from_str(&app("shop", plain_pod(), placement)).unwrap();
    let pod = manifest["spec"]["codecoapp-msspec"][0]["podspec"].clone();
    let services = ["web", "api", "db"].map(|name| json!({"serviceName": name, "podspec": pod}));
    manifest["spec"]["codecoapp-msspec"] = json!(services);
    manifest
}

/// Waits until the scale shows `count`, and as many copies of `web` and `api` run beside one of `db`. Returns each
/// copy's token and process.
fn await_count(fleet: &Fleet, cluster: &Cluster, count: usize) -> BTreeSet<String> {
    let awaited = fleet.until(&format!("{count} replicas"), |fleet| {
        let replicas = fleet.replicas().map_err(|error| error.to_string())?;
        let are_running =
            replicas.len() == 2 * count + 1 && replicas.iter().all(|it| it.ready && it.pid.is_some());
        let shown = kubectl(cluster, "get codecoapp shop -o jsonpath={.status.replicas}")?;
        if !are_running || shown != count.to_string() {
            return Err(format!("status.replicas is {shown}: {replicas:#?}"));
        }
        Ok(replicas
            .iter()
            .map(|it| format!("{}-{} {:?} {:?}", it.service, it.index, it.token, it.pid))
            .collect())
    });
    awaited.unwrap()
}

fn kubectl_scale_changes_the_count_and_replaces_no_copy() {
    let (_folder, cluster) = cluster();
    let fleet = fleet_of(&cluster);
    apply(&cluster, &shop(&json!({"services": {"db": {"replicas": 1}}})));
    let first = await_count(&fleet, &cluster, 1);
    let unset: Value =
        serde_json::from_str(&kubectl(&cluster, &format!("get --raw {SCALE}")).unwrap()).unwrap();
    assert_eq!(unset["spec"]["replicas"], 1);

    kubectl(&cluster, "scale codecoapp shop --replicas=3").unwrap();
    let more = await_count(&fleet, &cluster, 3);
    assert!(more.is_superset(&first), "{first:#?} {more:#?}");
    let scale: Value =
        serde_json::from_str(&kubectl(&cluster, &format!("get --raw {SCALE}")).unwrap()).unwrap();
    assert_eq!((&scale["spec"]["replicas"], &scale["status"]["replicas"]), (&json!(3), &json!(3)));

    // The selector is that of the pods which agents make for these services.
    for service in ["web", "db"] {
        let labels = format!(
            "app.kubernetes.io/managed-by=codeco,app.kubernetes.io/name=shop,app.kubernetes.io/component={service}"
        );
        kubectl(&cluster, &format!("run {service} --image=none --labels={labels}")).unwrap();
    }
    let selector = scale["status"]["selector"].as_str().unwrap();
    assert_eq!(
        cluster.kubectl(&["get", "pods", "-o", "name", "-l", selector], "").unwrap().trim(),
        "pod/web"
    );

    kubectl(&cluster, "scale codecoapp shop --current-replicas=3 --replicas=2").unwrap();
    let fewer = await_count(&fleet, &cluster, 2);
    assert!(fewer.is_superset(&first) && fewer.is_subset(&more), "{more:#?} {fewer:#?}");
    kubectl(&cluster, "scale codecoapp shop --replicas=0").unwrap();
    assert!(await_count(&fleet, &cluster, 0).is_subset(&first));
    let too_many = kubectl(&cluster, "scale codecoapp shop --replicas=300").unwrap_err();
    assert!(too_many.contains("256"), "{too_many}");

    for (field, value) in [("each", json!("node")), ("autoscale", json!({"max": 2}))] {
        let manifest = app(field, plain_pod(), &json!({field: value}));
        cluster.kubectl(&["apply", "-f", "-"], &manifest).unwrap();
        let refused = kubectl(&cluster, &format!("scale codecoapp {field} --replicas=2")).unwrap_err();
        assert!(refused.contains(&format!("either replicas or {field}")), "{refused}");
    }
    let own = app("own", plain_pod(), &json!({"services": {"own": {"replicas": 1}}}));
    cluster.kubectl(&["apply", "-f", "-"], &own).unwrap();
    kubectl(&cluster, "scale codecoapp own --replicas=2").unwrap();
    let warned = fleet.until("a warning that the number counts nothing", |_| {
        let events =
            kubectl(&cluster, "get events --field-selector involvedObject.name=own,reason=SpecWarning")?;
        if events.contains("placement.replicas has no effect") { Ok(()) } else { Err(events) }
    });
    warned.unwrap();
}

/// A definition whose list has the path and the form of the external metric `queue`, as KEDA's adapter serves it.
fn external_metric() -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": "queue.external.metrics.k8s.io",
            "annotations": {"api-approved.kubernetes.io": "unapproved, a mock"},
        },
        "spec": {
            "group": "external.metrics.k8s.io", "scope": "Namespaced",
            "names": {"plural": "queue", "kind": "ExternalMetricValue"},
            "versions": [{"name": "v1beta1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
        },
    })
}

fn long_autoscaler_of_kubernetes_follows_an_external_metric() {
    let (_folder, mut cluster) = cluster();
    apply(&cluster, &external_metric());
    kubectl(&cluster, "wait --for=condition=Established crd/queue.external.metrics.k8s.io").unwrap();
    let quick = ["--horizontal-pod-autoscaler-sync-period=1s".to_owned()];
    cluster.restart_with(KubernetesComponent::ControllerManager, &quick).unwrap();
    let fleet = fleet_of(&cluster);
    apply(&cluster, &shop(&json!({"replicas": 1, "services": {"db": {"replicas": 1}}})));
    let first = await_count(&fleet, &cluster, 1);
    let metric =
        json!({"metric": {"name": "queue"}, "target": {"type": "AverageValue", "averageValue": "10"}});
    let autoscaler = json!({
        "apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "shop"},
        "spec": {
            "scaleTargetRef": {"apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "name": "shop"},
            "maxReplicas": 5, "metrics": [{"type": "External", "external": metric}],
            "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}},
        },
    });
    apply(&cluster, &autoscaler);
    for (queue, count) in [("38", 4), ("17", 2)] {
        let value = json!({
            "apiVersion": "external.metrics.k8s.io/v1beta1", "kind": "ExternalMetricValue",
            "metadata": {"name": "now"}, "metricName": "queue", "timestamp": "2026-01-01T00:00:00Z", "value": queue,
        });
        apply(&cluster, &value);
        assert!(await_count(&fleet, &cluster, count).is_superset(&first));
    }
}
