//! The confined installation, as a platform team checks it: permissions, Pod Security, and edits at the edge.

use std::time::{Duration, Instant};

use codeco_tests::bed::{Bed, MANAGEMENT};
use codeco_tests::{BED, Story, story};
use serde_json::{Value, json};

use super::nodes::sleeper;
use super::{EDGE, OTHER_EDGE, PORT, kubectl, listed, node_of, pods, server, wait_for_field, wait_ready};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_confined_installation_limits_teams_and_repairs_drift, members: 16).needs(&BED)];

const GUARDED_NODE: &str = "edge-1-2";
const TIME_LAPSE: &str = "settings.CODECO_USAGE_HOUR_MS=500";
/// The time within which drift must be undone.
const REPAIR_TIME: Duration = Duration::from_secs(30);

fn object(api_version: &str, kind: &str, name: &str, mut fields: Value) -> Value {
    (fields["apiVersion"], fields["kind"], fields["metadata"]) =
        (api_version.into(), kind.into(), json!({"name": name}));
    fields
}

fn in_cluster(cluster: &str) -> Value {
    json!({"codeco.he-codeco.eu/cluster": cluster})
}

/// An application that runs in the cluster under test.
fn application(name: &str, pod: &Value, placement: &Value) -> Value {
    let mut app = super::application(name, pod, placement);
    app["spec"]["placement"]["clusterSelector"] = in_cluster(EDGE);
    app
}

fn in_namespace(namespace: &str, mut app: Value) -> Value {
    app["metadata"]["namespace"] = namespace.into();
    app
}

fn wait_for_condition(bed: &Bed, app: &str, kind: &str, status: &str, words: &str) {
    let path = format!(
        "-o=jsonpath={{range .status.conditions[?(@.type==\"{kind}\")]}}{{.status}} {{.message}}{{end}}"
    );
    until(&format!("{app} to have {kind}={status}: {words}"), || {
        let arguments: Vec<&str> = ["get", "codecoapp", &path].into_iter().chain(app.split(' ')).collect();
        let found = bed.kubectl(MANAGEMENT, &arguments).unwrap();
        if found.starts_with(status) && found.contains(words) { Ok(()) } else { Err(found) }
    });
}

fn accounts_reach_only_the_listed_namespaces(bed: &Bed) {
    let may = |cluster: &str, account: &str, namespace: &str, action: &str| {
        let line =
            format!("auth can-i {action} -n {namespace} --as=system:serviceaccount:codeco:codeco-{account}");
        bed.kubectl(cluster, &line.split(' ').collect::<Vec<_>>()).is_ok()
    };
    let logs = "get pods --subresource=log";
    assert!(may(MANAGEMENT, "hub", "team", "get secrets") && may(EDGE, "node-agent", "team", logs));
    for (cluster, account) in [(MANAGEMENT, "hub"), (EDGE, "node-agent"), (EDGE, "node-agent-metrics")] {
        for namespace in ["kube-system", "codeco", "other"] {
            for action in
                ["get secrets", "list secrets", "watch secrets", "patch secrets", "list configmaps", logs]
            {
                assert!(!may(cluster, account, namespace, action), "{account} may {action} in {namespace}");
            }
        }
        assert!(!may(cluster, account, "kube-system", "create pods"));
    }
    let guards = "-n codeco pods -l app.kubernetes.io/name=codeco-guard";
    wait_for_field(bed, EDGE, guards, "{.items[*].spec.nodeName}", GUARDED_NODE);
    bed.apply(MANAGEMENT, &in_namespace("other", application("stray", &sleeper("stray"), &json!({}))))
        .unwrap();
    wait_for_condition(bed, "stray -n other", "Accepted", "False", "does not serve namespace other");
}

fn team_gets_no_more_than_its_namespace_allows(bed: &Bed) {
    let apply = |pod: &Value| {
        let app = application("tool", pod, &json!({"partitionPolicy": "fence"}));
        bed.apply(MANAGEMENT, &in_namespace("team", app)).unwrap();
    };
    let mut pod = sleeper("tool");
    pod["securityContext"] =
        json!({"runAsNonRoot": true, "runAsUser": 1000, "seccompProfile": {"type": "RuntimeDefault"}});
    pod["containers"][0]["securityContext"] =
        json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    for (field, value) in [("hostPID", json!(true)), ("priorityClassName", json!("system-node-critical"))] {
        let mut greedy = pod.clone();
        greedy[field] = value.clone();
        apply(&greedy);
        wait_for_condition(bed, "tool -n team", "Accepted", "False", value.as_str().unwrap_or(field));
    }
    assert_eq!(kubectl(bed, EDGE, "-n team get pods -o=name"), "");
    apply(&pod);
    wait_for_condition(bed, "tool -n team", "Ready", "True", "");
    let placed = "{.items[*].spec.nodeName} {.items[*].spec.restartPolicy}";
    wait_for_field(bed, EDGE, "-n team pods", placed, &format!("{GUARDED_NODE} Always"));
    let checks = bed.codeco(&["doctor"]).unwrap();
    assert!(
        checks.contains("namespace default has no level") && checks.contains("agents are confined"),
        "{checks}"
    );
    assert!(!checks.contains("all namespaces"), "{checks}");
}

/// Applies an application that has an object of each built-in kind that agents write.
fn apply_shop(bed: &Bed) {
    let backend = json!({"defaultBackend": {"service": {"name": "shop", "port": {"number": PORT}}}});
    let listed = [
        object("networking.k8s.io/v1", "Ingress", "door", json!({"spec": backend})),
        object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            "wall",
            json!({"spec": {"podSelector": {"matchLabels": {"a": "b"}}}}),
        ),
        object("v1", "Secret", "tls", json!({"data": {"key": "a2V5"}})),
        object("v1", "ConfigMap", "board", json!({"data": {"colour": "red"}})),
        object("v1", "ServiceAccount", "robot", json!({"automountServiceAccountToken": false})),
        object(
            "v1",
            "Service",
            "extra",
            json!({"spec": {"selector": {"serviceName": "shop"}, "ports": [{"port": 80}]}}),
        ),
    ];
    let mut pod = server("shop", "1", PORT, ":");
    pod["containers"][0]["envFrom"] = json!([{"secretRef": {"name": "password"}}]);
    let mut app = application("shop", &pod, &json!({"replicas": 3}));
    let entry = |it: &Value| json!({"apiVersion": it["apiVersion"], "kind": it["kind"], "name": it["metadata"]["name"]});
    app["spec"]["objects"] = listed.iter().map(entry).collect();
    // A channel to another cluster gives the agents a slice to keep.
    let services = app["spec"]["codecoapp-msspec"].as_array_mut().unwrap();
    services[0]["serviceChannels"] = json!([{"otherService": {"serviceName": "far", "port": PORT}}]);
    services.push(json!({"serviceName": "far", "podspec": server("far", "1", PORT, ":")}));
    app["spec"]["placement"]["services"] =
        json!({"far": {"replicas": 1, "clusterSelector": in_cluster(OTHER_EDGE)}});
    for object in
        listed.into_iter().chain([object("v1", "Secret", "password", json!({"data": {"A": "b25l"}})), app])
    {
        bed.apply(MANAGEMENT, &object).unwrap();
    }
    wait_ready(bed, "shop");
}

/// Returns each object with a field that agents write, and another value for it.
fn edits(bed: &Bed) -> Vec<(String, &'static str, Value)> {
    let first = |what: &str| {
        until(what, || {
            kubectl(bed, EDGE, &format!("get {what} -o=name"))
                .lines()
                .next()
                .map(str::to_owned)
                .ok_or_else(String::new)
        })
    };
    vec![
        ("ingress/door".to_owned(), "/spec/defaultBackend/service/name", json!("other")),
        ("networkpolicy/wall".to_owned(), "/spec/podSelector/matchLabels", json!({"c": "d"})),
        ("secret/tls".to_owned(), "/data/key", json!("b3RoZXI=")),
        ("configmap/board".to_owned(), "/data/colour", json!("blue")),
        ("serviceaccount/robot".to_owned(), "/automountServiceAccountToken", json!(true)),
        ("service/extra".to_owned(), "/spec/selector", json!({"serviceName": "none"})),
        ("service/shop".to_owned(), "/spec/selector", json!({"serviceName": "none"})),
        ("poddisruptionbudget/shop.shop".to_owned(), "/spec/selector/matchLabels", json!({"c": "d"})),
        (
            first("secrets --field-selector=metadata.name!=tls"),
            "/metadata/annotations/codeco.he-codeco.eu~1application",
            json!("x"),
        ),
        (first("endpointslices -l codeco.he-codeco.eu/node"), "/endpoints/0/addresses", json!(["192.0.2.1"])),
        (first("pods -l serviceName=shop"), "/spec/containers/0/image", json!("localhost/none:2")),
    ]
}

fn drift_is_undone_without_the_hub(bed: &Bed) {
    let edits = edits(bed);
    let read = || {
        let names: Vec<&str> = edits.iter().map(|(name, ..)| name.as_str()).collect();
        let all = bed.get(EDGE, &names).map_err(|error| error.to_string())?;
        let objects = all["items"].as_array().unwrap().iter().zip(&edits);
        Ok(objects.map(|(object, (_, path, _))| object.pointer(path).cloned()).collect::<Vec<_>>())
    };
    let written = read().unwrap();
    assert!(written.iter().all(Option::is_some), "{written:?}");
    let wait_for_repair = |what: &str| {
        let since = Instant::now();
        until(what, || read().and_then(|now| if now == written { Ok(()) } else { Err(format!("{now:?}")) }));
        bed.say(&format!("{what} after {:.1?}", since.elapsed()));
        assert!(since.elapsed() < REPAIR_TIME);
    };
    kubectl(bed, MANAGEMENT, "-n codeco scale statefulset/codeco-hub --replicas=0");
    kubectl(bed, MANAGEMENT, "-n codeco wait --for=delete pod/codeco-hub-0 --timeout=120s");
    for (name, path, value) in &edits {
        kubectl(bed, EDGE, &format!("label {name} added=by-another"));
        kubectl(
            bed,
            EDGE,
            &format!(
                "patch {name} --type=json -p {}",
                json!([{"op": "replace", "path": path, "value": value}])
            ),
        );
    }
    wait_for_repair("all edits are undone");
    for (name, ..) in &edits {
        assert_eq!(
            kubectl(bed, EDGE, &format!("get {name} -o=jsonpath={{.metadata.labels.added}}")),
            "by-another"
        );
    }
    let names: Vec<&str> = edits.iter().map(|(name, ..)| name.as_str()).collect();
    kubectl(bed, EDGE, &format!("delete {}", names.join(" ")));
    wait_for_repair("all deleted objects are back");
    kubectl(bed, MANAGEMENT, "-n codeco scale statefulset/codeco-hub --replicas=1");
    bed.wait_for_agents(EDGE).unwrap();
    wait_for_condition(bed, "shop", "Healthy", "True", "");
    assert!(listed(bed, "events").iter().any(|event| event["reason"] == "ObjectRestored"));
}

/// The API server's own counters show every request that would store something.
fn idle_agents_write_nothing(bed: &Bed) {
    let count = |resources: &[&str], verbs: &[&str]| -> u64 {
        let metrics = kubectl(bed, EDGE, "get --raw=/metrics");
        let has = |line: &str, label: &str, all: &[&str]| {
            all.iter().any(|it| line.contains(&format!(",{label}=\"{it}\"")))
        };
        let lines = metrics.lines().filter(|line| line.starts_with("apiserver_request_total{"));
        let lines = lines.filter(|line| has(line, "dry_run", &[""]) && has(line, "subresource", &[""]));
        let lines = lines.filter(|line| has(line, "resource", resources) && has(line, "verb", verbs));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };
    let kinds = [
        "ingresses",
        "networkpolicies",
        "secrets",
        "configmaps",
        "serviceaccounts",
        "services",
        "poddisruptionbudgets",
        "endpointslices",
        "pods",
    ];
    let writes = || count(&kinds, &["POST", "PUT", "PATCH", "APPLY", "DELETE"]);
    let pass_checks = |checks| {
        let wanted = count(&["ingresses"], &["LIST"]) + checks;
        until("the leader's checks", || {
            if count(&["ingresses"], &["LIST"]) >= wanted { Ok(()) } else { Err(String::new()) }
        });
    };
    // The check after a repair confirms it with one more write.
    pass_checks(2);
    let before = writes();
    pass_checks(2);
    assert!(before > 0);
    assert_eq!(writes(), before);
}

fn drift_that_cannot_be_undone_is_shown(bed: &Bed) {
    kubectl(bed, EDGE, "label networkpolicy/wall codeco.he-codeco.eu/carried-");
    wait_for_condition(bed, "shop", "ObjectsSynced", "False", "NetworkPolicy/wall");
    wait_for_condition(bed, "shop", "Ready", "False", "in cluster edge-1");
    kubectl(bed, EDGE, "delete networkpolicy/wall");
    wait_for_condition(bed, "shop", "Ready", "True", "");
    kubectl(bed, EDGE, "get networkpolicy/wall");
}

fn refused_learned_requests_give_way_to_the_manifests(bed: &Bed) {
    let requests = "{.items[*].spec.containers[0].resources.requests.cpu} {.items[*].status.phase}";
    until("the pod to shrink", || {
        let now = kubectl(
            bed,
            EDGE,
            "-n floor get pods -o=jsonpath={.items[*].spec.containers[0].resources.requests.cpu}",
        );
        if now.trim_end_matches('m').parse::<u32>().is_ok_and(|cpu| cpu < 150) { Ok(()) } else { Err(now) }
    });
    let limits = json!({"spec": {"limits": [{"type": "Container", "min": {"cpu": "150m"}}]}});
    bed.apply(EDGE, &in_namespace("floor", object("v1", "LimitRange", "floor", limits))).unwrap();
    kubectl(bed, EDGE, "-n floor delete pods --all");
    wait_for_field(bed, EDGE, "-n floor pods", requests, "200m Running");
    assert!(bed.codeco(&["get", "events", "-n", "floor"]).unwrap().contains("LearnedRequestRefused"));
}

fn fence_pod_runs_where_the_agents_image_is_forbidden(bed: &Bed) {
    let pods =
        json!([{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"]}]);
    let expression = "request.namespace != 'floor' || !has(object.spec.initContainers)";
    let policy =
        json!({"matchConstraints": {"resourceRules": pods}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "images", "validationActions": ["Deny"]});
    for (kind, spec) in [("ValidatingAdmissionPolicy", policy), ("ValidatingAdmissionPolicyBinding", binding)]
    {
        bed.apply(EDGE, &object("admissionregistration.k8s.io/v1", kind, "images", json!({"spec": spec})))
            .unwrap();
    }
    let with_init = r#"--overrides={"spec":{"initContainers":[{"name":"a","image":"a"}]}}"#;
    until("the policy to hold", || {
        let created =
            bed.kubectl(EDGE, &["-n=floor", "run", "x", "--image=x", with_init, "--dry-run=server"]);
        created.err().ok_or_else(String::new)
    });
    let app = application("plain", &sleeper("plain"), &json!({"partitionPolicy": "fence"}));
    bed.apply(MANAGEMENT, &in_namespace("floor", app)).unwrap();
    let state = "{.items[*].spec.restartPolicy} {.items[*].status.phase}";
    wait_for_field(bed, EDGE, "-n floor pods -l serviceName=plain", state, "Never Running");
    assert!(bed.codeco(&["get", "events", "-n", "floor"]).unwrap().contains("RestartsWholePod"));
    kubectl(bed, MANAGEMENT, "-n floor delete codecoapp/plain");
}

fn long_confined_installation_limits_teams_and_repairs_drift() {
    let mut bed = Bed::start().unwrap();
    bed.add_cluster(EDGE, 2).unwrap();
    bed.add_cluster(OTHER_EDGE, 1).unwrap();
    bed.install_agents(OTHER_EDGE, &["namespaces={default}", "guard.enabled=false", TIME_LAPSE]).unwrap();
    for cluster in [MANAGEMENT, EDGE] {
        for namespace in ["team", "floor", "other"] {
            kubectl(&bed, cluster, &format!("create namespace {namespace}"));
        }
        kubectl(&bed, cluster, "label namespace team pod-security.kubernetes.io/enforce=restricted");
    }
    kubectl(&bed, EDGE, &format!("label node {GUARDED_NODE} guarded=yes"));
    bed.install_agents(
        EDGE,
        &["namespaces={default,team,floor}", "guard.nodeSelector.guarded=yes", TIME_LAPSE],
    )
    .unwrap();
    bed.install(MANAGEMENT, "hub", &format!("applications.namespaces={{default,team,floor}},{TIME_LAPSE}"))
        .unwrap();
    let mut idle = sleeper("idle");
    idle["containers"][0]["resources"]["requests"]["cpu"] = "200m".into();
    bed.apply(
        MANAGEMENT,
        &in_namespace("floor", application("idle", &idle, &json!({"admitBy": {"cpu": "use"}}))),
    )
    .unwrap();
    apply_shop(&bed);
    assert!(pods(&bed, EDGE, "shop").iter().any(|pod| node_of(pod) != GUARDED_NODE), "a node needs no guard");

    accounts_reach_only_the_listed_namespaces(&bed);
    team_gets_no_more_than_its_namespace_allows(&bed);
    fence_pod_runs_where_the_agents_image_is_forbidden(&bed);
    drift_is_undone_without_the_hub(&bed);
    idle_agents_write_nothing(&bed);
    drift_that_cannot_be_undone_is_shown(&bed);
    refused_learned_requests_give_way_to_the_manifests(&bed);

    bed.apply(MANAGEMENT, &object("v1", "Secret", "tls", json!({"data": {"key": "bmV3"}}))).unwrap();
    wait_for_field(&bed, EDGE, "secret/tls", "{.data.key}", "bmV3");
}
