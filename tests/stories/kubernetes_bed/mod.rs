//! Kubernetes as teams run it: hub and agents as pods of their charts, on clusters of several real nodes.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | the bed itself, and the applications of its stories |
//! | `releases` | Helm waits for a good version, and takes a bad one back |
//! | `nodes` | nodes are replaced and die, and the agents are upgraded |
//! | `objects` | a ConfigMap and Secrets travel with their application |
//! | `scaling` | pods follow their load, and a channel wakes them |
//! | `stateful` | PostgreSQL keeps its data, and a `fence` pod restarts single containers |
//! | `shared_cluster` | the confined installation: permissions, Pod Security and drift |
//! | `lifecycle` | the demo, uninstalling, and the upgrade from 0.3.0 |
//! | `daily` | ports, shells and logs of pods |
//! | `faults` | the troubles of daily work, case by case |

pub(crate) mod daily;
pub(crate) mod faults;
pub(crate) mod lifecycle;
pub(crate) mod nodes;
pub(crate) mod objects;
pub(crate) mod releases;
pub(crate) mod scaling;
pub(crate) mod shared_cluster;
pub(crate) mod stateful;

use std::net::SocketAddr;

use codeco_protocol::api::{List, ReplicaUsageView};
use codeco_tests::bed::{Bed, MANAGEMENT, copies};
use codeco_tests::{BED, IMAGE, Story, processes_mentioning, story};
use serde_json::{Value, json};

use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_bed_serves_across_nodes_and_leaves_nothing_behind, members: 16).needs(&BED)];

const EDGE: &str = "edge-1";
const OTHER_EDGE: &str = "edge-2";
const PORT: u16 = 8080;

/// A word in the command line of an application's containers, which no other story has.
fn mark(app: &str) -> String {
    format!("{app}-of-story-{}.", std::process::id())
}

/// An application with one service of the same name.
fn application(name: &str, pod: &Value, placement: &Value) -> Value {
    json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": [{"serviceName": name, "podspec": pod}], "placement": placement},
    })
}

/// A pod that serves the folder `/www`, whose index is `version`, once the command `first` has run.
///
/// The server ignores the signal to stop, and so serves until kube-proxy has taken it out, as a `preStop` hook
/// would have it.
fn server(app: &str, version: &str, port: u16, first: &str) -> Value {
    let serve = format!("exec busybox httpd -f -p {port} -h /www -r {}", mark(app));
    let script = format!("{first}; busybox mkdir -p /www; echo $VERSION >/www/index.html; {serve}");
    let container = json!({
        "name": "main", "image": IMAGE, "command": ["/bin/sh", "-c", script],
        "env": [{"name": "VERSION", "value": version}],
        "ports": [{"name": "http", "containerPort": port}],
        "readinessProbe": {"tcpSocket": {"port": port}, "periodSeconds": 1, "timeoutSeconds": 10},
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    });
    json!({"terminationGracePeriodSeconds": 10, "containers": [container]})
}

/// Waits until the object of an application is ready in its present generation.
fn wait_ready(bed: &Bed, app: &str) {
    until(&format!("{app} to be ready"), || {
        let object = bed.get(MANAGEMENT, &["codecoapp", app]).unwrap();
        let is_current = object["status"]["observedGeneration"] == object["metadata"]["generation"];
        if is_current && condition(&object, "Ready").is_some() {
            Ok(())
        } else {
            Err(object["status"].to_string())
        }
    });
}

/// Returns a condition of an object, if it is true.
fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    let conditions = object["status"]["conditions"].as_array()?;
    conditions.iter().find(|condition| condition["type"] == kind && condition["status"] == "True")
}

/// The pods of an application in a cluster that have not been asked to stop.
fn pods(bed: &Bed, cluster: &str, app: &str) -> Vec<Value> {
    let listed = bed.get(cluster, &["pods", "-l", &format!("app.kubernetes.io/name={app}")]).unwrap();
    let mut pods = listed["items"].as_array().unwrap().clone();
    pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    pods
}

fn node_of(pod: &Value) -> String {
    pod["spec"]["nodeName"].as_str().unwrap().to_owned()
}

/// The address of an application's Service, with `port`.
fn service(bed: &Bed, cluster: &str, app: &str, port: u16) -> SocketAddr {
    until(&format!("the Service {app} of {cluster}"), || {
        let address =
            bed.kubectl(cluster, &["get", "service", app, "-o=jsonpath={.spec.clusterIP}"]).unwrap();
        Ok(SocketAddr::new(address.parse().unwrap(), port))
    })
}

/// Waits until a request from a node gets the answer `wanted`.
fn wait_for_answer(bed: &Bed, node: &str, server: SocketAddr, path: &str, wanted: &str) {
    until(&format!("{server}{path} to answer {wanted} on {node}"), || {
        let answer = bed.node(node).request(server, path)?;
        if answer == wanted { Ok(()) } else { Err(answer) }
    });
}

/// Waits until `kubectl get` of `what` prints `expected` for a JSONPath.
fn wait_for_field(bed: &Bed, cluster: &str, what: &str, path: &str, expected: &str) {
    let output = format!("-o=jsonpath={path}");
    let arguments: Vec<&str> = ["get", &output].into_iter().chain(what.split(' ')).collect();
    until(&format!("{what} to have {path} {expected:?}"), || {
        let found = bed.kubectl(cluster, &arguments).map_err(|error| error.to_string())?;
        if found == expected { Ok(()) } else { Err(found) }
    });
}

/// Runs kubectl with the words of a line.
fn kubectl(bed: &Bed, cluster: &str, line: &str) -> String {
    bed.kubectl(cluster, &line.split(' ').collect::<Vec<_>>()).unwrap()
}

/// The items that `codeco get` lists.
fn listed(bed: &Bed, kind: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&bed.codeco(&["get", kind, "-o", "json"]).unwrap()).unwrap();
    list["items"].as_array().unwrap().clone()
}

/// With `CODECO_HOLD_BED=1`, this story gives the usual bed for trials by hand.
fn long_bed_serves_across_nodes_and_leaves_nothing_behind() {
    let mut bed = Bed::start().unwrap();
    for (cluster, nodes) in [(EDGE, 3), (OTHER_EDGE, 1)] {
        bed.add_cluster(cluster, nodes).unwrap();
        let values = ["guard.enabled=true", "exposeApi=true", "settings.CODECO_CLUSTER_LABELS=tier=edge"];
        bed.install_agents(cluster, &values).unwrap();
    }
    let web = application("web", &server("web", "1", PORT, ":"), &json!({"each": "cluster"}));
    bed.apply(MANAGEMENT, &web).unwrap();
    wait_ready(&bed, "web");
    for cluster in [EDGE, OTHER_EDGE] {
        let address = service(&bed, cluster, "web", PORT);
        bed.nodes_of(cluster).iter().for_each(|node| wait_for_answer(&bed, node, address, "/", "1"));
    }
    // An image holds no authorities of the system, and the agents must read their kubelets without.
    until("the use of both copies to be measured", || {
        let text = bed.codeco(&["get", "usage", "--app", "web", "-o", "json"]).unwrap();
        let usage: List<ReplicaUsageView> = serde_json::from_str(&text).unwrap();
        let measured = usage.items.iter().filter(|copy| copy.figures.used.is_some()).count();
        if measured == 2 { Ok(()) } else { Err(text) }
    });

    let node = bed.nodes_of(OTHER_EDGE).remove(0);
    assert_eq!(copies(&mark("web")).len(), 2);
    bed.power_off(&node);
    assert_eq!(copies(&mark("web")).len(), 1);
    bed.power_on(&node).unwrap();
    wait_for_answer(&bed, &node, service(&bed, OTHER_EDGE, "web", PORT), "/", "1");

    let folder = bed.folder().display().to_string();
    drop(bed);
    assert_eq!(processes_mentioning(&folder), []);
    assert_eq!(processes_mentioning(&mark("web")), []);
    assert!(!std::fs::read_to_string("/proc/self/mounts").unwrap().contains(&folder));
    let groups = format!("codeco-story-{}-*", std::process::id());
    let mut find = std::process::Command::new("find");
    let found = find.args(["/sys/fs/cgroup", "-maxdepth", "2", "-name", &groups]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&found.stdout), "");
}
