//! The life of a node pool: all nodes are replaced, the agents are upgraded, and nodes die. The guard is on, and all
//! times are those of the chart.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codeco_tests::bed::{Bed, LeadWatch, MANAGEMENT, OnceWatch, PATIENCE, Requests, copies};
use codeco_tests::{BED, IMAGE, Story, story};
use serde_json::{Value, json};

use super::{
    EDGE, PORT, application, listed, mark, node_of, pods, server, service, wait_for_answer, wait_ready,
};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_nodes_are_replaced_and_agents_upgraded_under_requests, members: 16).needs(&BED)];

/// The chart's lease with a guard. Only `fence` copies may have to wait for it.
pub(super) const LEASE: Duration = Duration::from_secs(30);
/// The chart's failover time.
const FAILOVER: Duration = Duration::from_secs(5);
/// The time for which a vote binds. Without a hand-over, no election begins before its end.
const VOTE: Duration = Duration::from_millis(1_250);
const WEB: &str = "web";
const FENCED: &str = "once";
/// The application with a replica on each node.
const EVERYWHERE: &str = "probe";
/// The application whose failover is measured.
const WORK: &str = "work";
const APPS: [&str; 3] = [WEB, FENCED, EVERYWHERE];

/// A pod that does nothing, and stops when it is asked to.
pub(super) fn sleeper(app: &str) -> Value {
    let command = json!(["/bin/sh", "-c", "trap exit TERM; sleep 1000000 & wait", mark(app)]);
    let resources = json!({"requests": {"cpu": "10m", "memory": "16Mi"}});
    json!({"containers": [{"name": "main", "image": IMAGE, "command": command, "resources": resources}]})
}

fn cluster_view(bed: &Bed) -> Value {
    listed(bed, "clusters").remove(0)
}

/// Waits until the fleet knows exactly the nodes that are on, all of them vote, and all applications are ready.
fn wait_settled(bed: &Bed) {
    let wanted: BTreeSet<String> = bed.nodes_of(EDGE).into_iter().collect();
    until("the nodes that are on to be all nodes and all voters", || {
        let names = |items: &[Value], field: &str| -> BTreeSet<String> {
            items.iter().map(|item| item[field].as_str().unwrap().to_owned()).collect()
        };
        let nodes = names(&listed(bed, "nodes"), "name");
        let voters = names(cluster_view(bed)["electorate"]["voters"].as_array().unwrap(), "node");
        if nodes == wanted && voters == wanted {
            Ok(())
        } else {
            Err(format!("nodes {nodes:?}, voters {voters:?}"))
        }
    });
    until("each application to have its copies", || {
        let found = APPS.map(|app| copies(&mark(app)).len());
        if found == [3, 1, wanted.len()] { Ok(()) } else { Err(format!("{APPS:?} have {found:?}")) }
    });
    APPS.iter().for_each(|app| wait_ready(bed, app));
}

/// Replaces a node as the upgrade of a pool does. It waits for Kubernetes alone, and tells CODECO nothing.
fn replace(bed: &mut Bed, old: &str, requests: &Requests) {
    let new = bed.add_node(EDGE).unwrap();
    until(&format!("the pods of the chart to be ready on {new}"), || {
        let on_node = format!("--field-selector=spec.nodeName={new}");
        let wait = ["-n", "codeco", "wait", "--for=condition=Ready", "pods", &on_node, "--timeout=20s"];
        bed.kubectl(EDGE, &wait).map_err(|error| error.to_string())
    });
    wait_for_answer(bed, &new, service(bed, EDGE, WEB, PORT), "/", "1");
    requests.move_to(bed.node(&new)).unwrap();
    bed.kubectl(EDGE, &["drain", old, "--ignore-daemonsets", PATIENCE]).unwrap();
    bed.say(&format!("node {old} is drained"));
    bed.power_off(old);
    bed.kubectl(EDGE, &["delete", "node", old]).unwrap();
}

/// The containers of all applications. A restart gives another id.
fn containers(bed: &Bed) -> BTreeSet<String> {
    let running = |pod: &Value| {
        let status = &pod["status"]["containerStatuses"][0];
        format!("{} {} {}", pod["metadata"]["name"], status["containerID"], status["state"])
    };
    APPS.iter().flat_map(|app| pods(bed, EDGE, app)).map(|pod| running(&pod)).collect()
}

/// Upgrades the agents' chart to another image, then deletes the agent's pod beside the `fence` pod.
fn upgrade_agents(bed: &Bed) {
    let before = (containers(bed), copies(&mark(FENCED)));
    bed.install(EDGE, "node-agent", "image.tag=next").unwrap();
    let agents = ["-n", "codeco", "pods", "-l", "app.kubernetes.io/name=codeco-node-agent"];
    until("all agents to have the new image", || {
        let images = "-o=jsonpath={.items[*].spec.containers[?(@.name==\"agent\")].image}";
        let images = bed.kubectl(EDGE, &[&["get", images], &agents[..]].concat()).unwrap();
        if images == ["codeco-agent:next"; 3].join(" ") { Ok(()) } else { Err(images) }
    });
    let rolled_out = ["-n", "codeco", "rollout", "status", "daemonset/codeco-node-agent", PATIENCE];
    bed.kubectl(EDGE, &rolled_out).unwrap();
    wait_settled(bed);
    assert_eq!((containers(bed), copies(&mark(FENCED))), before, "the upgrade restarts no pod");

    let beside = format!("--field-selector=spec.nodeName={}", node_of(&pods(bed, EDGE, FENCED)[0]));
    bed.kubectl(EDGE, &[&["delete", &beside], &agents[..]].concat()).unwrap();
    let deleted = Instant::now();
    bed.kubectl(EDGE, &rolled_out).unwrap();
    // A guard that has lost its agent for good acts only when the lease ends.
    until("a lease to pass", || if deleted.elapsed() > LEASE { Ok(()) } else { Err(String::new()) });
    wait_settled(bed);
    assert_eq!((containers(bed), copies(&mark(FENCED))), before, "a new pod of an agent restarts no other");
    bed.say("the agents are upgraded, and no pod has restarted");
}

/// Adds a node, and kills an old one. Returns the time until the copy of [`WORK`] from there runs on the new one.
fn kill_node(bed: &mut Bed, is_lead: bool) -> Duration {
    let old_nodes = bed.nodes_of(EDGE);
    bed.add_node(EDGE).unwrap();
    bed.wait_for_agents(EDGE).unwrap();
    let lead = until("a leader", || Ok(cluster_view(bed)["lead"].as_str().unwrap().to_owned()));
    let victim = old_nodes.iter().find(|node| (**node == lead) == is_lead).unwrap();
    let running = || copies(&mark(WORK)).len();
    assert_eq!(running(), 3);
    let killed = Instant::now();
    bed.power_off(victim);
    assert_eq!(running(), 2, "{victim} had a copy");
    until("the work to run elsewhere", || {
        if running() == 3 { Ok(()) } else { Err(format!("{} run", running())) }
    });
    let failover = killed.elapsed();
    let role = if is_lead { "the leader" } else { "a follower" };
    bed.say(&format!("the work of {role} runs elsewhere {failover:.1?} after the death of its node"));
    bed.kubectl(EDGE, &["delete", "node", victim]).unwrap();
    wait_settled(bed);
    failover
}

fn long_nodes_are_replaced_and_agents_upgraded_under_requests() {
    let mut bed = Bed::start().unwrap();
    bed.add_cluster(EDGE, 3).unwrap();
    bed.install_agents(EDGE, &["guard.enabled=true"]).unwrap();
    // Later nodes must join without the token that a person has made.
    bed.kubectl(EDGE, &["-n", "codeco", "delete", "secret", "codeco-join"]).unwrap();
    let once = OnceWatch::start(&mark(FENCED));
    for app in [
        application(WEB, &server(WEB, "1", PORT, ":"), &json!({"replicas": 3})),
        application(FENCED, &sleeper(FENCED), &json!({"partitionPolicy": "fence"})),
        application(EVERYWHERE, &sleeper(EVERYWHERE), &json!({"each": "node"})),
    ] {
        bed.apply(MANAGEMENT, &app).unwrap();
    }
    wait_settled(&bed);
    let (first_nodes, address) = (bed.nodes_of(EDGE), service(&bed, EDGE, WEB, PORT));
    wait_for_answer(&bed, &first_nodes[0], address, "/", "1");
    let requests = Requests::start(&bed, &first_nodes[0], address).unwrap();

    let leads = LeadWatch::start(&bed, EDGE);
    for old in &first_nodes {
        replace(&mut bed, old, &requests);
    }
    wait_settled(&bed);
    bed.codeco(&["doctor"]).unwrap();
    let replacing = leads.finish();
    bed.say(&format!("all nodes are replaced; the longest time without a leader was {replacing:.1?}"));

    let leads = LeadWatch::start(&bed, EDGE);
    upgrade_agents(&bed);
    let upgrading = leads.finish();
    bed.say(&format!("the longest time without a leader was {upgrading:.1?}"));
    let (answered, failed) = requests.finish();
    bed.say(&format!("{answered} requests were answered, and {} have failed", failed.len()));
    assert!(answered > 0 && failed.is_empty(), "{failed:#?}");
    assert!(replacing.max(upgrading) < VOTE, "a leader that is drained or stopped hands over");

    let placement = json!({"replicas": 3, "spread": {"maxPerNode": 1}});
    bed.apply(MANAGEMENT, &application(WORK, &sleeper(WORK), &placement)).unwrap();
    wait_ready(&bed, WORK);
    let failovers = [false, true].map(|is_lead| kill_node(&mut bed, is_lead));
    assert!(
        failovers.iter().all(|failover| *failover < 2 * FAILOVER),
        "only `fence` copies wait for the lease"
    );
    assert!(once.finish() > 0, "the watch has seen the `fence` copy");
}
