//! The pods of replicas among Kubernetes' own tools: drains, evictions and budgets, and pod specs with slips.

use std::sync::atomic::{AtomicBool, Ordering};

use codeco_console::kubernetes::{Cluster, KubernetesComponent, KwokNode};
use codeco_tests::{Fleet, FleetShape, KUBERNETES, Lease, Story, cluster, story};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(drains_and_evictions_empty_nodes_within_the_disruption_budget, members: 8).needs(&KUBERNETES),
    story!(restricted_forbids_the_same_pods_as_the_api_server, members: 3).needs(&KUBERNETES),
    story!(baseline_forbids_the_same_pods_as_the_api_server, members: 3).needs(&KUBERNETES),
    story!(slips_in_a_pod_spec_are_named_and_repeated_entries_run, members: 8).needs(&KUBERNETES),
];

fn start(nodes: u32) -> (Fleet, Cluster, TempDir) {
    let (folder, cluster) = cluster();
    let node = |number| KwokNode {
        name: format!("node-{number}"),
        labels: vec![],
        cpu: "4".into(),
        memory: "8Gi".into(),
    };
    cluster.add_nodes(&(1..=nodes).map(node).collect::<Vec<_>>()).unwrap();
    let shape = FleetShape { clusters: 1, nodes, lease: Lease::Long };
    let fleet = Fleet::start_placed(shape, false, |local| local.run_pods("edge-1", &cluster.kubeconfig()));
    (fleet.unwrap(), cluster, folder)
}

/// Applies an application whose only container has these further fields.
fn apply(fleet: &Fleet, name: &str, replicas: u32, mut container: Value) {
    (container["name"], container["image"]) = ("main".into(), "example.com/none".into());
    let app = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": name },
        "spec": {
            "codecoapp-msspec": [{ "serviceName": name, "podspec": { "containers": [container] } }],
            "placement": { "replicas": replicas },
        },
    });
    fleet.codeco(&["apply", "-f", &fleet.write_manifest(name, &app.to_string()).unwrap()]).unwrap();
}

/// The pods that are ready and not being deleted.
fn serving(cluster: &Cluster) -> Vec<Value> {
    let list: Value =
        serde_json::from_str(&cluster.kubectl(&["get", "pods", "-o", "json"], "").unwrap()).unwrap();
    let is_serving =
        |pod: &&Value| pod["status"]["phase"] == "Running" && pod["metadata"]["deletionTimestamp"].is_null();
    list["items"].as_array().unwrap().iter().filter(is_serving).cloned().collect()
}

fn await_serving(cluster: &Cluster, count: usize) -> Vec<Value> {
    until(&format!("{count} pods serve"), || {
        let pods = serving(cluster);
        if pods.len() == count { Ok(pods) } else { Err(pods.len().to_string()) }
    })
}

fn drains_and_evictions_empty_nodes_within_the_disruption_budget() {
    let (fleet, cluster, _folder) = start(3);
    apply(&fleet, "web", 4, json!({}));
    let pods = await_serving(&cluster, 4);
    for pod in &pods {
        assert_eq!(pod["metadata"]["annotations"]["cluster-autoscaler.kubernetes.io/safe-to-evict"], "true");
    }
    let budget = ["get", "pdb", "web.web", "-o=jsonpath={.spec.minAvailable} {.status.disruptionsAllowed}"];
    until("the budget allows one eviction", || {
        match cluster.kubectl(&budget, "").map_err(|e| e.to_string())? {
            found if found == "3 1" => Ok(()),
            found => Err(found),
        }
    });

    // While no new pod becomes ready, the eviction API lets one pod go and no more.
    let evict = |pod: &Value| {
        let name = pod["metadata"]["name"].as_str().unwrap();
        let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name } });
        let path = format!("/api/v1/namespaces/default/pods/{name}/eviction");
        cluster.kubectl(&["create", "--raw", &path, "-f", "-"], &eviction.to_string())
    };
    cluster.set_suspended(KubernetesComponent::Kwok, true);
    let evicted = [evict(&pods[0]), evict(&pods[1])];
    cluster.set_suspended(KubernetesComponent::Kwok, false);
    assert!(
        matches!(&evicted, [Ok(_), Err(e)] if e.to_string().contains("disruption budget")),
        "{evicted:?}"
    );
    await_serving(&cluster, 4);

    // Two nodes are drained at once, without `--force`.
    let is_done = AtomicBool::new(false);
    let fewest = std::thread::scope(|scope| {
        let counts = scope.spawn(|| {
            let counts = std::iter::repeat_with(|| serving(&cluster).len());
            counts.take_while(|_| !is_done.load(Ordering::Relaxed)).min()
        });
        let drains = ["node-1", "node-2"].map(|node| {
            let cluster = &cluster;
            scope.spawn(move || cluster.kubectl(&["drain", node, "--timeout=150s"], ""))
        });
        let drained = drains.map(|drain| drain.join().unwrap());
        is_done.store(true, Ordering::Relaxed);
        for result in drained {
            result.unwrap();
        }
        counts.join().unwrap()
    });
    assert!(fewest >= Some(3), "only {fewest:?} pods served");
    assert!(await_serving(&cluster, 4).iter().all(|pod| pod["spec"]["nodeName"] == "node-3"));

    fleet.codeco(&["delete", "app/web"]).unwrap();
    cluster.kubectl(&["wait", "--for=delete", "pdb/web.web", "--timeout=60s"], "").unwrap();
}

fn slips_in_a_pod_spec_are_named_and_repeated_entries_run() {
    let (fleet, cluster, _folder) = start(1);
    apply(&fleet, "newer", 1, json!({ "fieldOfNextYear": true }));
    apply(&fleet, "mistyped", 1, json!({ "stdinOnce": { "really": true } }));
    let twice = json!({
        "env": [{ "name": "A", "value": "1" }, { "name": "A", "value": "2" }],
        "ports": [{ "containerPort": 80, "name": "http" }, { "containerPort": 80, "name": "web" }],
    });
    apply(&fleet, "twice", 1, twice);
    for (app, field) in [("newer", "spec.containers[0].fieldOfNextYear"), ("mistyped", "stdinOnce")] {
        until(&format!("`describe` names {field}"), || {
            let text = fleet.codeco(&["describe", &format!("app/{app}")]).map_err(|e| e.to_string())?;
            if text.lines().any(|line| line.contains("Rejected") && line.contains(field)) {
                Ok(())
            } else {
                Err(text)
            }
        });
    }
    assert_eq!(await_serving(&cluster, 1)[0]["metadata"]["labels"]["app.kubernetes.io/name"], "twice");

    // The Node's labels count without a restart of its agent.
    for (change, count) in [("line=a", 1), ("line-", 0)] {
        cluster.kubectl(&["label", "node", "node-1", change], "").unwrap();
        until(&format!("the hub to know of {change}"), || {
            let nodes = fleet.nodes().map_err(|e| e.to_string())?;
            let labelled = nodes.iter().filter(|node| node.labels.contains_key("line")).count();
            if labelled == count { Ok(()) } else { Err(format!("{nodes:?}")) }
        });
    }
}

fn baseline_forbids_the_same_pods_as_the_api_server() {
    let (_folder, cluster) = cluster();
    cluster
        .kubectl(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce=baseline"], "")
        .unwrap();
    let contexts = [
        json!({ "seLinuxOptions": { "type": "spc_t" } }),
        json!({ "seLinuxOptions": { "type": "container_t", "level": "s0" } }),
        json!({ "seLinuxOptions": { "user": "root" } }),
        json!({ "seccompProfile": { "type": "Unconfined" } }),
        json!({ "seccompProfile": { "type": "RuntimeDefault" }, "runAsUser": 0 }),
        json!({ "appArmorProfile": { "type": "Unconfined" } }),
    ];
    let of_container = contexts.iter().cloned().chain([
        json!({ "privileged": false }),
        json!({ "procMount": "Unmasked" }),
        json!({ "capabilities": { "add": ["CHOWN", "NET_RAW"] } }),
        json!({ "capabilities": { "add": ["KILL"], "drop": ["ALL"] } }),
    ]);
    let containers = of_container.map(|context| json!({ "securityContext": context })).chain([
        json!({ "ports": [{ "containerPort": 80, "hostPort": 80 }] }),
        json!({ "ports": [{ "containerPort": 80, "hostPort": 0 }] }),
        json!({ "livenessProbe": { "httpGet": { "host": "192.0.2.1", "port": 80 } } }),
        json!({ "lifecycle": { "preStop": { "httpGet": { "host": "192.0.2.1", "port": 80 } } } }),
    ]);
    let sysctl = |name| json!({ "sysctls": [{ "name": name, "value": "1" }] });
    let of_pod = contexts.iter().cloned().chain(["net.ipv4.tcp_syncookies", "kernel.msgmax"].map(sysctl));
    let init =
        json!({ "name": "b", "image": "b", "securityContext": { "capabilities": { "add": ["SYS_ADMIN"] } } });
    let specs = containers
        .map(|container| json!({ "containers": [container] }))
        .chain(of_pod.map(|context| json!({ "securityContext": context })))
        .chain(["hostNetwork", "hostPID", "hostIPC"].map(|field| json!({ field: true })))
        .chain(
            ["hostPath", "nfs"]
                .map(|kind| json!({ "volumes": [{ "name": "a", kind: { "path": "/", "server": "a" } }] })),
        )
        .chain([json!({ "initContainers": [init] }), json!({ "hostPID": false })]);
    let mut verdicts = Vec::new();
    for mut spec in specs {
        if spec["containers"].is_null() {
            spec["containers"] = json!([{}]);
        }
        (spec["containers"][0]["name"], spec["containers"][0]["image"]) = ("a".into(), "a".into());
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a" }, "spec": spec });
        let theirs =
            cluster.kubectl(&["create", "--dry-run=server", "--validate=false", "-f", "-"], &pod.to_string());
        let ours = codeco_protocol::api::beyond_baseline(&spec);
        assert_eq!(theirs.is_ok(), ours.is_empty(), "{spec}: {ours:?}, {theirs:?}");
        verdicts.push(ours.is_empty());
    }
    assert!(verdicts.contains(&true) && verdicts.contains(&false));
}

fn restricted_forbids_the_same_pods_as_the_api_server() {
    let (_folder, cluster) = cluster();
    let label = ["label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted"];
    cluster.kubectl(&label, "").unwrap();
    let (profile, own) = (json!({ "type": "RuntimeDefault" }), "/containers/0/securityContext");
    let context = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let good = json!({
        "securityContext": { "runAsNonRoot": true, "seccompProfile": profile },
        "containers": [{ "name": "a", "image": "a", "securityContext": context }],
    });
    let volume = |kind: &str, source: Value| json!([{ "name": "a", kind: source }]);
    let mut verdicts = Vec::new();
    for changes in [
        vec![],
        vec![(own, "allowPrivilegeEscalation", Value::Null)],
        vec![(own, "capabilities", json!({ "drop": ["KILL"] }))],
        vec![(own, "capabilities", json!({ "drop": ["ALL"], "add": ["NET_BIND_SERVICE"] }))],
        vec![(own, "capabilities", json!({ "drop": ["ALL"], "add": ["CHOWN"] }))],
        vec![(own, "runAsUser", json!(0))],
        vec![(own, "runAsNonRoot", json!(false))],
        vec![(own, "seccompProfile", json!({ "type": "Unconfined" }))],
        vec![("/securityContext", "runAsUser", json!(0))],
        vec![("/securityContext", "runAsNonRoot", Value::Null)],
        vec![("/securityContext", "runAsNonRoot", Value::Null), (own, "runAsNonRoot", json!(true))],
        vec![("/securityContext", "runAsNonRoot", json!(false)), (own, "runAsNonRoot", json!(true))],
        vec![("/securityContext", "seccompProfile", Value::Null)],
        vec![("/securityContext", "seccompProfile", Value::Null), (own, "seccompProfile", profile.clone())],
        vec![("", "initContainers", json!([{ "name": "b", "image": "b" }]))],
        vec![("", "hostPID", json!(true))],
        vec![("", "volumes", volume("nfs", json!({ "path": "/", "server": "a" })))],
        vec![("", "volumes", volume("secret", json!({ "secretName": "a" })))],
    ] {
        let mut spec = good.clone();
        for (parent, field, value) in changes {
            spec.pointer_mut(parent).unwrap()[field] = value;
        }
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a" }, "spec": spec });
        let theirs =
            cluster.kubectl(&["create", "--dry-run=server", "--validate=false", "-f", "-"], &pod.to_string());
        let ours = codeco_protocol::api::beyond_restricted(&spec);
        assert_eq!(theirs.is_ok(), ours.is_empty(), "{spec}: {ours:?}, {theirs:?}");
        verdicts.push(ours.is_empty());
    }
    assert!(verdicts.contains(&true) && verdicts.contains(&false));
}
