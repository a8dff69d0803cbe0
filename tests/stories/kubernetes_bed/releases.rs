//! An application in a chart of its own. Helm reads its status as Flux does, through kstatus.

use std::fs::{self, File};
use std::process::Command;

use codeco_tests::bed::{Bed, MANAGEMENT, PATIENCE, Requests};
use codeco_tests::{BED, Story, story};
use serde_json::{Value, json};

use super::{
    EDGE, OTHER_EDGE, PORT, application, condition, pods, server, service, wait_for_answer, wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_helm_waits_for_a_good_version_and_takes_a_bad_one_back, members: 16).needs(&BED)];

const APP: &str = "web";
pub(super) const NEW_PORT: u16 = 9090;
/// No node has this image, and nothing listens at this port of a node.
pub(super) const BAD_IMAGE: &str = "127.0.0.1:5999/none:1";

/// A version that is slow to start, so that a wait which ends too early shows.
fn version(name: &str, port: u16) -> Value {
    server(APP, name, port, "sleep 2")
}

/// Releases a chart whose application has this pod in each cluster.
fn release(bed: &Bed, pod: &Value) -> Result<(), String> {
    let chart = bed.folder().join("chart");
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: web, version: 1.0.0}").unwrap();
    let app = application(APP, pod, &json!({"each": "cluster"}));
    fs::write(chart.join("templates/app.yaml"), serde_yaml_ng::to_string(&app).unwrap()).unwrap();
    let upgrade =
        ["upgrade", "--install", APP, chart.to_str().unwrap(), "--wait", "--rollback-on-failure", PATIENCE];
    bed.helm(MANAGEMENT, &upgrade).map(drop).map_err(|error| error.to_string())
}

/// Checks, without waiting, that each cluster has one pod, which is ready and has this version.
fn check_everywhere(bed: &Bed, wanted: &str) -> Result<(), String> {
    for cluster in [EDGE, OTHER_EDGE] {
        let describe = |pod: &Value| {
            let variables = pod["spec"]["containers"][0]["env"].as_array().unwrap();
            let version = variables.iter().find(|variable| variable["name"] == "VERSION").unwrap();
            (version["value"].clone(), condition(pod, "Ready").is_some())
        };
        let found: Vec<_> = pods(bed, cluster, APP).iter().map(describe).collect();
        if found != [(json!(wanted), true)] {
            return Err(format!("the versions of {cluster}, and whether they are ready: {found:?}"));
        }
    }
    Ok(())
}

/// Releases a pod that cannot run. Helm must go back to the version `good`, and the object must have shown `reason`.
fn release_fails(bed: &Bed, pod: &Value, reason: &str, good: &str) {
    // The rollback takes the reason off the object, so all its states are recorded.
    let (path, cluster) = (bed.folder().join("states.json"), bed.cluster(MANAGEMENT));
    let mut watch = Command::new(cluster.kubectl_path());
    watch.arg("--kubeconfig").arg(cluster.kubeconfig()).args(["get", "codecoapp", APP, "--watch", "-o=json"]);
    let mut watch = watch.stdout(File::create(&path).unwrap()).spawn().unwrap();
    until("the watch to begin", || fs::read(&path).unwrap().first().copied().ok_or_else(String::new));
    let result = release(bed, pod);
    watch.kill().unwrap();
    watch.wait().unwrap();

    let text = fs::read_to_string(&path).unwrap();
    let states = serde_json::Deserializer::from_str(&text).into_iter::<Value>().map_while(Result::ok);
    let conditions: Vec<Value> = states.filter_map(|state| condition(&state, "Stalled").cloned()).collect();
    let error = result.expect_err(&format!("Helm has taken a version that fails with {reason:?}"));
    bed.say(error.trim().lines().last().unwrap());
    assert!(error.contains("has been rolled back"), "{error}");
    assert!(!error.contains("deadline exceeded"), "Helm need not wait for its time limit: {error}");
    assert!(
        conditions.iter().any(|stalled| stalled["message"].as_str().unwrap().contains(reason)),
        "{reason} is not in {conditions:#?}"
    );
    check_everywhere(bed, good).unwrap();
    wait_ready(bed, APP);
}

fn long_helm_waits_for_a_good_version_and_takes_a_bad_one_back() {
    let mut bed = Bed::start().unwrap();
    for cluster in [EDGE, OTHER_EDGE] {
        // An old copy waits for its successor only if that has another node.
        bed.add_cluster(cluster, 2).unwrap();
        bed.install_agents(cluster, &[]).unwrap();
    }
    for name in ["1", "2"] {
        release(&bed, &version(name, PORT)).unwrap();
        check_everywhere(&bed, name).unwrap();
        bed.say(&format!("version {name} is everywhere"));
    }
    let requests = [EDGE, OTHER_EDGE].map(|cluster| {
        let (node, address) = (bed.nodes_of(cluster).remove(0), service(&bed, cluster, APP, PORT));
        wait_for_answer(&bed, &node, address, "/", "2");
        Requests::start(&bed, &node, address).unwrap()
    });

    // This version also changes the port, which the old pods must keep in their Service.
    let mut bad_image = version("3", NEW_PORT);
    bad_image["containers"][0]["image"] = BAD_IMAGE.into();
    release_fails(&bed, &bad_image, BAD_IMAGE, "2");

    let mut refused = version("4", PORT);
    refused["containers"][0]["comand"] = json!([]);
    release_fails(&bed, &refused, "comand", "2");

    // The quota has room for the pod that runs, and for none that asks for more.
    bed.kubectl(OTHER_EDGE, &["create", "quota", "full", "--hard=requests.memory=40Mi"]).unwrap();
    until("the quota to count", || {
        let quota = bed.get(OTHER_EDGE, &["quota", "full"]).unwrap();
        if quota["status"]["used"].is_object() { Ok(()) } else { Err(quota.to_string()) }
    });
    let mut large = version("5", PORT);
    large["containers"][0]["resources"]["requests"]["memory"] = "64Mi".into();
    release_fails(&bed, &large, "exceeded quota", "2");
    bed.kubectl(OTHER_EDGE, &["delete", "quota", "full"]).unwrap();

    for (answered, failed) in requests.map(Requests::finish) {
        bed.say(&format!("{answered} requests were answered, and {} have failed", failed.len()));
        assert!(answered > 0 && failed.is_empty(), "{:#?}", &failed[..failed.len().min(20)]);
    }

    release(&bed, &version("6", NEW_PORT)).unwrap();
    check_everywhere(&bed, "6").unwrap();
    for cluster in [EDGE, OTHER_EDGE] {
        wait_for_answer(&bed, &bed.nodes_of(cluster)[0], service(&bed, cluster, APP, NEW_PORT), "/", "6");
    }
}
