//! Tests of the conversion. Each result must be an application that `apply` takes, with all its objects used.

use codeco_protocol::api::{Documents, load_objects};

use super::*;

const TEMPLATE: &str = "template: {metadata: {labels: {app: w, app.kubernetes.io/name: w}}, spec: \
                        {containers: [{name: c, image: i, ports: [{containerPort: 80}]}]}}";

fn workload(kind: &str, fields: &str) -> String {
    let (group, template) = match kind {
        "Job" | "CronJob" => ("batch", TEMPLATE.replace("{containers", "{restartPolicy: Never, containers")),
        _ => ("apps", TEMPLATE.to_owned()),
    };
    let spec = if kind == "CronJob" { format!("jobTemplate: {{spec: {{{template}}}}}") } else { template };
    format!("{{apiVersion: {group}/v1, kind: {kind}, metadata: {{name: w}}, spec: {{{spec}, {fields}}}}}")
}

fn object(kind: &str, name: &str, fields: &str) -> String {
    format!("{{apiVersion: v1, kind: {kind}, metadata: {{name: {name}}}, {fields}}}")
}

/// Returns the only application, and the losses apart from that of the reserved label.
fn converted(documents: &[String]) -> (Converted, String) {
    let documents = load_objects("a.yaml", &documents.join("\n---\n")).unwrap();
    let mut losses = Losses::default();
    let mut all = convert(&documents, Names { app: None, namespace: "shop" }, &mut losses);
    assert_eq!(all.len(), 1);
    let result = all.remove(0);
    let text: Vec<String> = result.objects.iter().chain([&result.app]).map(Value::to_string).collect();
    let submission =
        Documents::load("b.json", &text.join("\n")).and_then(Documents::into_submission).unwrap();
    assert_eq!([submission.warnings, submission.apps[0].warnings()].concat(), [""; 0]);
    losses.0.retain(|loss| !loss.ends_with("app.kubernetes.io/name: those keys are CODECO's"));
    (result, losses.0.join("\n"))
}

#[test]
fn each_kind_of_workload_gets_its_rules_and_names_its_losses() {
    let claims = "volumeClaimTemplates: [{metadata: {name: data}}]";
    for (kind, fields, rules, loss) in [
        (
            "Deployment",
            "replicas: 3, minReadySeconds: 5, revisionHistoryLimit: 10",
            json!({"replicas": 3, "minReady": "5s"}),
            "",
        ),
        (
            "Deployment",
            "strategy: {rollingUpdate: {maxUnavailable: 2, maxSurge: 3}}",
            json!({"replicas": 1, "disruptionBudget": {"maxUnavailable": 2}}),
            "rollingUpdate.maxSurge is not",
        ),
        (
            "Deployment",
            "strategy: {type: Recreate}",
            json!({"replicas": 1, "partitionPolicy": "fence"}),
            "Recreate",
        ),
        ("Deployment", "later: 1", json!({"replicas": 1}), "Deployment/w: spec.later is not carried over"),
        ("DaemonSet", "", json!({"each": "node"}), ""),
        ("StatefulSet", "replicas: 2", json!({"replicas": 2, "partitionPolicy": "fence"}), "no names in DNS"),
        (
            "StatefulSet",
            claims,
            json!({"replicas": 1, "partitionPolicy": "fence", "spread": {"maxPerNode": 1}}),
            "create data-w-0",
        ),
        (
            "StatefulSet",
            &format!("replicas: 3, {claims}"),
            json!({"replicas": 1, "partitionPolicy": "fence", "spread": {"maxPerNode": 1}}),
            "1 replica in place of 3",
        ),
        ("Job", "", json!({"replicas": 1, "backoffLimit": 6}), ""),
        (
            "Job",
            "completions: 4, backoffLimit: 0",
            json!({"replicas": 4, "backoffLimit": 0}),
            "not 1 at a time",
        ),
        (
            "CronJob",
            "schedule: '@daily', timeZone: Europe/Rome, concurrencyPolicy: Forbid",
            json!({"replicas": 1, "backoffLimit": 6, "schedule": "@daily", "timeZone": "Europe/Rome"}),
            "",
        ),
        (
            "CronJob",
            "schedule: '@daily', suspend: true",
            json!({"replicas": 0, "backoffLimit": 6, "schedule": "@daily"}),
            "suspended",
        ),
    ] {
        let (result, losses) = converted(&[workload(kind, fields)]);
        assert_eq!(result.app["spec"]["placement"]["services"]["w"], rules, "{kind} {fields}");
        assert!(losses.contains(loss) && losses.is_empty() == loss.is_empty(), "{kind} {fields}: {losses}");
        assert_eq!(result.app["spec"]["codecoapp-msspec"][0]["service"]["type"], "None");
    }
}

#[test]
fn first_plain_service_joins_its_workload_and_others_travel_with_a_selector_that_works() {
    let service = |name, fields| {
        let spec = format!(
            "spec: {{selector: {{app.kubernetes.io/name: w}}, ports: [{{port: 8, targetPort: 80}}], {fields}}}"
        );
        object("Service", name, &spec)
    };
    let (result, losses) = converted(&[
        service("sticky", "sessionAffinity: ClientIP"),
        service("front", "type: NodePort"),
        service("second", "clusterIP: None"),
        workload("Deployment", ""),
    ]);
    let settings = &result.app["spec"]["codecoapp-msspec"][0]["service"];
    assert_eq!([&settings["name"], &settings["type"]], ["front", "NodePort"]);
    assert_eq!(settings["ports"], json!([{"port": 8, "targetPort": 80}]));
    assert_eq!(result.objects.iter().map(name_of).collect::<Vec<_>>(), ["sticky", "second"]);
    assert!(result.objects.iter().all(|service| service["spec"]["selector"]["serviceName"] == "w"));
    assert_eq!(losses, "");
}

#[test]
fn named_objects_travel_others_are_listed_and_the_rest_is_reported() {
    let sources = "envFrom: [{configMapRef: {name: named}}, {secretRef: {name: absent}}], image";
    let (result, losses) = converted(&[
        workload("Deployment", "").replace("image", sources),
        workload("Job", ""),
        object("ConfigMap", "named", "data: {a: b}"),
        object("ConfigMap", "other", "data: {a: b}"),
        object("Secret", "token", "type: kubernetes.io/service-account-token"),
        object("PersistentVolumeClaim", "disk", "spec: {}"),
    ]);
    assert_eq!(result.objects.iter().map(name_of).collect::<Vec<_>>(), ["named", "other"]);
    assert_eq!(
        result.app["spec"]["objects"],
        json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "other"}])
    );
    for loss in [
        "called w-job",
        "Secret/token: left out",
        "PersistentVolumeClaim/disk: left out",
        "Secret/absent: a pod",
    ] {
        assert!(losses.contains(loss), "{losses}");
    }
}

#[test]
fn workloads_that_may_call_each_other_are_warned_of_different_clusters() {
    let front =
        object("Service", "front", "spec: {selector: {app.kubernetes.io/name: w}, ports: [{port: 80}]}");
    let other = workload("Deployment", "").replace("name: w}", "name: v}");
    let (_, losses) = converted(&[workload("Deployment", ""), other, front]);
    assert!(losses.contains("its services may get different clusters"), "{losses}");
}
