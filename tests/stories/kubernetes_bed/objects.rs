//! An application whose ConfigMap, Secret and pull secret exist only in the management cluster.

use codeco_tests::bed::{Bed, Capture, Finds, HUB_NODE, MANAGEMENT, PATIENCE, Registry};
use codeco_tests::{BED_AND_REGISTRY, Story, never, story};
use serde_json::{Value, json};

use super::{
    EDGE, OTHER_EDGE, PORT, application, condition, listed, node_of, pods, server, service, wait_for_answer,
    wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_objects_travel_only_to_where_their_application_runs, members: 16).needs(&BED_AND_REGISTRY)];

const APP: &str = "shop";
const PASSWORD_PATH: &str = "/secret/password";
const GREETING: &str = "good-morning";

/// The application serves its ConfigMap and its Secret, and logs the Secret, so that a search can find it.
fn shop() -> Value {
    let mut pod = server(APP, "1", PORT, &format!("busybox cat /www{PASSWORD_PATH}; echo"));
    pod["containers"][0]["image"] = Registry::image().into();
    pod["containers"][0]["volumeMounts"] = json!([{"name": "secret", "mountPath": "/www/secret"}, {"name": "settings", "mountPath": "/www/settings"}]);
    pod["volumes"] = json!([
        {"name": "secret", "secret": {"secretName": "database"}},
        {"name": "settings", "configMap": {"name": "settings"}},
    ]);
    pod["imagePullSecrets"] = json!([{"name": "registry"}]);
    let rollout = json!({"waves": [1, "100%"], "soak": "1s"});
    application(
        APP,
        &pod,
        &json!({"each": "cluster", "clusterSelector": {"tier": "edge"}, "rollout": rollout}),
    )
}

fn set_password(bed: &Bed, password: &str) {
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "database"}, "stringData": {"password": password},
    });
    bed.apply(MANAGEMENT, &secret).unwrap();
}

fn set_soak(bed: &Bed, soak: &str) {
    let patch = json!({"spec": {"placement": {"rollout": {"soak": soak}}}}).to_string();
    bed.kubectl(MANAGEMENT, &["patch", "codecoapp", APP, "--type=merge", "--patch", &patch]).unwrap();
}

/// Waits until a cluster has one ready pod that is not on the node `dead`, and returns its node.
fn running_node(bed: &Bed, cluster: &str, dead: Option<&str>) -> String {
    until(&format!("one ready pod in {cluster}"), || {
        let mut pods = pods(bed, cluster, APP);
        pods.retain(|pod| Some(node_of(pod).as_str()) != dead);
        match &pods[..] {
            [pod] if condition(pod, "Ready").is_some() => Ok(node_of(pod)),
            _ => Err(format!("{:?}", pods.iter().map(|pod| pod["status"].to_string()).collect::<Vec<_>>())),
        }
    })
}

/// Waits until the pod on a node serves the ConfigMap and this password. The request stays on that node.
fn wait_serves(bed: &Bed, cluster: &str, password: &str, dead: Option<&str>) -> String {
    until(&format!("the pod of {cluster} to serve its objects"), || {
        let node = running_node(bed, cluster, dead);
        let pod = pods(bed, cluster, APP).into_iter().find(|pod| node_of(pod) == node).unwrap();
        let address = format!("{}:{PORT}", pod["status"]["podIP"].as_str().unwrap()).parse().unwrap();
        let ask = |path| bed.node(&node).request(address, path);
        let answers = [ask("/settings/greeting")?, ask(PASSWORD_PATH)?];
        if answers == [GREETING, password] { Ok(node) } else { Err(format!("{answers:?}")) }
    })
}

/// The nodes that have ever had a pod of the application, by the events of their kubelets.
fn hosts(bed: &Bed) -> Vec<String> {
    let sources =
        ["get", "events", "--field-selector=involvedObject.kind=Pod", "-o=jsonpath={.items[*].source.host}"];
    let hosts = [EDGE, OTHER_EDGE].map(|cluster| bed.kubectl(cluster, &sources).unwrap()).join(" ");
    hosts.split_whitespace().map(str::to_owned).collect()
}

fn all_nodes(bed: &Bed) -> Vec<String> {
    [MANAGEMENT, EDGE, OTHER_EDGE].iter().flat_map(|cluster| bed.nodes_of(cluster)).collect()
}

fn capture(bed: &Bed) -> Vec<Capture> {
    all_nodes(bed).iter().map(|node| Capture::start(bed.node(node)).unwrap()).collect()
}

/// Searches all nodes. The one that `runs` the application proves that the search finds a password in each place.
fn search(bed: &Bed, captures: Vec<Capture>, passwords: &[&str], runs: &str) {
    let captured: Vec<usize> = captures.into_iter().map(Capture::finish).collect();
    assert!(captured.iter().all(|bytes| *bytes > 0), "{captured:?}");
    let found = bed.node(runs).search(passwords).unwrap();
    assert!(!found.disk.is_empty() && !found.logs.is_empty() && !found.traffic.is_empty(), "{found:#?}");
    let (mut others, hosts) = (all_nodes(bed), hosts(bed));
    others.retain(|node| !hosts.contains(node));
    assert!(others.iter().any(|node| node == HUB_NODE) && others.len() > 1, "{others:?}");
    let finds = others.iter().map(|node| (node, bed.node(node).search(passwords).unwrap()));
    never(
        "a node that does not run it has the Secret",
        finds.filter(|(_, found)| *found != Finds::default()),
    );
    bed.say(&format!(
        "no byte of the Secret on {others:?}; {} bytes were captured",
        captured.iter().sum::<usize>()
    ));
}

fn scale_hub(bed: &Bed, replicas: u32) {
    let replicas = format!("--replicas={replicas}");
    bed.kubectl(MANAGEMENT, &["-n", "codeco", "scale", "statefulset/codeco-hub", &replicas]).unwrap();
}

fn long_objects_travel_only_to_where_their_application_runs() {
    let mut bed = Bed::start().unwrap();
    let _registry = Registry::start(&bed).unwrap();
    for (cluster, nodes) in [(EDGE, 3), (OTHER_EDGE, 1)] {
        bed.add_cluster(cluster, nodes).unwrap();
        bed.install_agents(cluster, &["settings.CODECO_CLUSTER_LABELS=tier=edge"]).unwrap();
    }
    // The management cluster's second node is a cluster of the fleet that never runs the application.
    let bystander = bed.add_node(MANAGEMENT).unwrap();
    bed.install_agents(MANAGEMENT, &[]).unwrap();
    let refused = bed.node(HUB_NODE).request(Registry::address().parse().unwrap(), "/v2/").unwrap_err();
    assert!(refused.contains("401"), "the registry is private: {refused}");

    let captures = capture(&bed);
    let [first, second] =
        [(); 2].map(|()| std::iter::repeat_with(fastrand::alphanumeric).take(32).collect::<String>());
    set_password(&bed, &first);
    let settings = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"greeting": GREETING}});
    for object in [settings, Registry::pull_secret("registry"), shop()] {
        bed.apply(MANAGEMENT, &object).unwrap();
    }
    wait_ready(&bed, APP);
    for cluster in [EDGE, OTHER_EDGE] {
        wait_serves(&bed, cluster, &first, None);
    }
    bed.say("it runs in two clusters that had never seen its objects");

    // The first wave soaks until the story ends that, so the second cluster cannot have the change by chance.
    set_soak(&bed, "1h");
    wait_ready(&bed, APP);
    let waiting_pod = pods(&bed, OTHER_EDGE, APP)[0]["metadata"]["uid"].clone();
    set_password(&bed, &second);
    let runs = wait_serves(&bed, EDGE, &second, None);
    search(&bed, captures, &[&first, &second], &runs);
    let other_node = bed.nodes_of(OTHER_EDGE).remove(0);
    let other_service = service(&bed, OTHER_EDGE, APP, PORT);
    assert_eq!(bed.node(&other_node).request(other_service, PASSWORD_PATH).unwrap(), first);
    assert_eq!(pods(&bed, OTHER_EDGE, APP)[0]["metadata"]["uid"], waiting_pod);
    assert_eq!(bed.node(&other_node).search(&[&second]).unwrap(), Finds::default(), "its wave has not begun");
    let captures = capture(&bed);
    set_soak(&bed, "1s");
    wait_for_answer(&bed, &other_node, other_service, PASSWORD_PATH, &second);
    wait_ready(&bed, APP);
    bed.say("the changed Secret has gone in waves");

    until("three voters, so that any node may die", || {
        let cluster = listed(&bed, "clusters").into_iter().find(|cluster| cluster["name"] == EDGE).unwrap();
        let voters = cluster["electorate"]["voters"].as_array().unwrap();
        if voters.len() == 3 { Ok(()) } else { Err(cluster.to_string()) }
    });
    scale_hub(&bed, 0);
    bed.kubectl(MANAGEMENT, &["-n", "codeco", "wait", "--for=delete", "pod/codeco-hub-0", PATIENCE]).unwrap();
    let dead = running_node(&bed, EDGE, None);
    bed.power_off(&dead);
    let healed = wait_serves(&bed, EDGE, &second, Some(&dead));
    bed.say(&format!("it has healed on {healed} without the hub"));
    search(&bed, captures, &[&first, &second], &healed);
    let parcels = bed.node(&bystander).folder().join("disk/lib/codeco/agent/parcels");
    assert_eq!(std::fs::read_dir(parcels).into_iter().flatten().count(), 0, "not even a sealed copy");
    scale_hub(&bed, 1);
    bed.wait_for_agents(EDGE).unwrap();
}
