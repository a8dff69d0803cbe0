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

struct Outcome {
    app: Value,
    objects: Vec<Value>,
    /// The kinds of loss that make `apply` refuse.
    blocking: Vec<Loss>,
}

impl Outcome {
    fn workloads(&self) -> Vec<&Value> {
        items(&self.app["spec"], "codecoapp-msspec").map(|(_, service)| &service["serviceName"]).collect()
    }

    /// Returns the labels that the pods of a workload get.
    fn pod_labels(&self, index: usize) -> Value {
        let mut labels = self.app["spec"]["codecoapp-msspec"][index]["podMetadata"]["labels"].clone();
        labels["app.kubernetes.io/name"] = name_of(&self.app).into();
        labels
    }
}

/// Returns the only application, and the losses apart from that of the reserved label.
fn converted(documents: &[String]) -> (Outcome, String) {
    let documents = load_objects("a.yaml", &documents.join("\n---\n")).unwrap();
    let mut losses = Losses::default();
    let mut all = convert(&documents, Names { app: None, namespace: "shop" }, &mut losses);
    assert_eq!(all.len(), 1);
    let Converted { app, objects } = all.remove(0);
    let objects = objects.iter().map(GivenObject::to_document).collect();
    let result = Outcome { app, objects, blocking: Vec::from_iter(losses.blocking(&[])) };
    let text: Vec<String> = result.objects.iter().chain([&result.app]).map(Value::to_string).collect();
    let submission =
        Documents::load("b.json", &text.join("\n")).and_then(Documents::into_submission).unwrap();
    assert_eq!([submission.warnings, submission.apps[0].warnings()].concat(), [""; 0]);
    let mut messages = losses.warnings(&result.blocking);
    messages.retain(|loss| !loss.contains("move to the prefix"));
    (result, messages.join("\n"))
}

fn selects(service: &Value, pod: &Value) -> bool {
    labels::matches(&json!({"matchLabels": service["spec"]["selector"]}), pod)
}

/// A second Deployment, whose `app.kubernetes.io/name` is `v`.
fn other_workload() -> String {
    workload("Deployment", "").replace("name: w}", "name: v}")
}

#[test]
fn each_kind_of_workload_gets_its_rules_and_names_its_losses() {
    let claims = "volumeClaimTemplates: [{metadata: {name: data}, spec: {}}]";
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
            "replicas: 2, strategy: {type: Recreate}",
            json!({"replicas": 2, "partitionPolicy": "fence"}),
            "Recreate",
        ),
        ("Deployment", "later: 1", json!({"replicas": 1}), "Deployment/w: spec.later is not carried over"),
        ("DaemonSet", "", json!({"each": "node"}), ""),
        ("StatefulSet", "replicas: 2", json!({"replicas": 2, "partitionPolicy": "fence"}), "start together"),
        ("StatefulSet", claims, json!({"replicas": 1, "partitionPolicy": "fence"}), ""),
        (
            "StatefulSet",
            &format!("replicas: 3, podManagementPolicy: Parallel, {claims}"),
            json!({"replicas": 3, "partitionPolicy": "fence"}),
            "",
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
fn first_exposed_service_joins_its_workload_and_others_travel_with_a_selector_that_works() {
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
    assert!(result.objects.iter().all(|service| selects(service, &result.pod_labels(0))));
    assert_eq!(losses, "");
}

#[test]
fn second_backend_changes_neither_the_service_nor_the_first_backend() {
    let service =
        object("Service", "w", "spec: {selector: {app.kubernetes.io/name: w}, ports: [{port: 80}]}");
    let mut documents = vec![service, workload("Deployment", "")];
    let (before, _) = converted(&documents);
    documents.push(workload("DaemonSet", ""));
    let (after, _) = converted(&documents);
    assert_eq!(before.objects, after.objects);
    assert_eq!(before.app["spec"]["codecoapp-msspec"][0], after.app["spec"]["codecoapp-msspec"][0]);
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
fn services_are_open_and_keep_their_backends() {
    let service = |name, selector| {
        object("Service", name, &format!("spec: {{selector: {selector}, sessionAffinity: ClientIP}}"))
    };
    let (result, losses) = converted(&[
        workload("Deployment", ""),
        other_workload(),
        service("both", "{app: w}"),
        service("one", "{app.kubernetes.io/name: w}"),
    ]);
    let backends = |service| [0, 1].map(|index| selects(service, &result.pod_labels(index)));
    assert_eq!(result.objects.iter().map(backends).collect::<Vec<_>>(), [[true, true], [true, false]]);
    assert_eq!(result.app["spec"]["openServices"], true);
    assert_eq!(losses, "");
}

#[test]
fn service_for_one_replica_keeps_its_selector() {
    let spec = "spec: {selector: {app: w, statefulset.kubernetes.io/pod-name: w-0}, ports: [{port: 80}]}";
    let (result, losses) = converted(&[workload("StatefulSet", ""), object("Service", "first", spec)]);
    assert_eq!((result.objects.len(), losses.as_str()), (1, ""));
}

#[test]
fn network_policy_selects_the_same_converted_and_foreign_pods() {
    const KEY: &str = "app.kubernetes.io/name";
    let expression =
        |operator| json!({"matchExpressions": [{"key": KEY, "operator": operator, "values": ["w"]}]});
    let selectors = ["In", "NotIn", "Exists", "DoesNotExist"].map(expression);
    for selector in selectors.into_iter().chain([json!({"matchLabels": {KEY: "w"}}), json!({})]) {
        let peers = json!([{"podSelector": selector}]);
        let policy = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"},
            "spec": {"podSelector": selector, "ingress": [{"from": peers}], "egress": [{"to": peers}]},
        });
        let (result, losses) = converted(&[workload("Deployment", ""), other_workload(), policy.to_string()]);
        assert_eq!(losses, "");
        let own = [(json!({KEY: "w"}), result.pod_labels(0)), (json!({KEY: "v"}), result.pod_labels(1))];
        let foreign =
            [json!({KEY: "w"}), json!({KEY: "v"}), json!({})].map(|labels| (labels.clone(), labels));
        for (before, after) in own.into_iter().chain(foreign) {
            let expected = labels::matches(&selector, &before);
            let selects = |holder: &Value| labels::matches(&holder["podSelector"], &after);
            let specs = || result.objects.iter().map(|policy| &policy["spec"]);
            assert_eq!(specs().any(selects), expected, "{selector} {after}");
            for peers in specs().flat_map(|spec| [&spec["ingress"][0]["from"], &spec["egress"][0]["to"]]) {
                assert_eq!(peers.as_array().unwrap().iter().any(selects), expected, "{selector} {after}");
            }
        }
    }
}

#[test]
fn monitors_affinity_and_the_downward_api_follow_the_original_labels() {
    let label = "{app.kubernetes.io/name: v}";
    let fields = format!(
        "{{affinity: {{podAntiAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: \
         [{{topologyKey: kubernetes.io/hostname, labelSelector: {{matchLabels: {label}}}}}]}}}}, containers"
    );
    let env = r#"env: [{name: A, valueFrom: {fieldRef: {fieldPath: "metadata.labels['app.kubernetes.io/name']"}}}], image"#;
    let monitor = |kind| {
        object(kind, "m", &format!("spec: {{selector: {{matchLabels: {label}}}}}"))
            .replace("v1", "monitoring.coreos.com/v1")
    };
    let (result, losses) = converted(&[
        workload("Deployment", ""),
        other_workload().replace("{containers", &fields).replace("image", env),
        object("Service", &format!("v, labels: {label}"), &format!("spec: {{selector: {label}}}")),
        monitor("PodMonitor"),
        monitor("ServiceMonitor"),
    ]);
    let service = &result.app["spec"]["codecoapp-msspec"][1];
    assert!(labels::matches(&result.objects[1]["spec"]["selector"], &result.pod_labels(1)));
    assert!(labels::matches(
        &result.objects[2]["spec"]["selector"],
        &result.objects[0]["metadata"]["labels"]
    ));
    assert_eq!(service["podspec"].to_string().matches(labels::ALIAS_PREFIX).count(), 2);
    assert_eq!(result.app["spec"]["placement"]["services"]["v"]["spread"]["maxPerNode"], 1);
    assert_eq!(losses, "");
}

#[test]
fn only_install_hooks_run() {
    for (events, runs, blocking) in [
        ("pre-delete", false, None),
        ("test-success", false, None),
        ("pre-rollback, post-delete", false, None),
        ("pre-upgrade", false, Some(Loss::Hook)),
        ("post-upgrade, post-install", true, None),
        ("pre-install", true, Some(Loss::Hook)),
    ] {
        let metadata = format!("{{name: hook, annotations: {{helm.sh/hook: '{events}'}}}}");
        let (result, losses) =
            converted(&[workload("Job", "").replace("{name: w}", &metadata), workload("Deployment", "")]);
        assert_eq!(result.workloads().len() == 2, runs, "{events}");
        assert_eq!(result.blocking, Vec::from_iter(blocking), "{events}");
        assert!(runs || losses.contains("Job/hook: skipped"), "{losses}");
    }
}

#[test]
fn export_yields_each_workload_once() {
    let owned = |name, kind, owner| {
        format!("{name}, ownerReferences: [{{kind: {kind}, name: {owner}, controller: true}}]")
    };
    let pod = |name, owner| {
        object("Pod", &owned(name, "ReplicaSet", owner), "spec: {containers: [{name: c, image: i}]}")
    };
    let (result, _) = converted(&[
        pod("w-1-a", "w-1"),
        pod("w-2-a", "w-2"),
        workload("ReplicaSet", "")
            .replace("{name: w}", &format!("{{name: {}}}", owned("w-1", "Deployment", "w"))),
        workload("Deployment", ""),
        workload("Deployment", ""),
        pod("orphan", "gone-1"),
        object("Service", "kubernetes", "spec: {clusterIP: 10.0.0.1}"),
        object("ConfigMap", "kube-root-ca.crt", ""),
    ]);
    assert_eq!(result.workloads(), ["w", "orphan"]);
    assert!(result.objects.is_empty() && result.blocking.is_empty());
}

#[test]
fn typed_list_is_read_like_a_list() {
    let typed = object("ConfigMap", "a", "");
    let list =
        format!("{{apiVersion: v1, kind: ConfigMapList, items: [{typed}, {{metadata: {{name: b}}}}]}}");
    let (result, _) = converted(&[workload("Deployment", ""), list]);
    assert_eq!(result.objects.iter().map(name_of).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn disruption_budget_is_kept_or_reported() {
    for (kind, limit, max_unavailable, blocking) in [
        ("StatefulSet", "maxUnavailable: 1", None, None),
        ("Deployment", "minAvailable: 50%", Some(0), None),
        ("StatefulSet", "minAvailable: 1", None, Some(Loss::Object)),
    ] {
        let budget = object("PodDisruptionBudget", "b", &format!("spec: {{selector: {{}}, {limit}}}"));
        let (result, _) = converted(&[workload(kind, ""), budget]);
        let rules = &result.app["spec"]["placement"]["services"]["w"];
        assert_eq!(rules["disruptionBudget"]["maxUnavailable"].as_u64(), max_unavailable, "{limit}");
        assert_eq!(result.blocking, Vec::from_iter(blocking), "{limit}");
    }
}
