//! An HTTP service under steady requests goes through a bad version, a good version, a drain, a rebalance and
//! the loss of a node. The requests come from a load balancer that uses the API's list of ready copies.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use codeco_console::kubernetes::{Cluster, KubernetesComponent};
use codeco_console::local::{self, Api};
use codeco_tests::story::Need;
use codeco_tests::{
    CONTAINERS, Fleet, FleetShape, IMAGE, Lease, RealNode, Story, host, kubernetes, never,
    processes_mentioning, story,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

pub(crate) const STORIES: &[Story] = &[
    story!(pod_service_answers_every_request_despite_changes_and_a_lost_node, members: 10).needs(&CONTAINERS),
    story!(process_service_answers_every_request_despite_changes_and_a_lost_node, members: 4).needs(&BUSYBOX),
];

static BUSYBOX: Need = Need::without_preparation(|| {
    Command::new("busybox").output().err().map(|_| "on Debian: apt-get install busybox-static".into())
});

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Short };
static HOST: LazyLock<IpAddr> = LazyLock::new(host);
/// Pause between two requests.
const PAUSE: Duration = Duration::from_millis(20);
/// The time for which a server goes on answering after SIGTERM, until the balancer has noticed. A busy machine
/// may hold a request up for seconds.
const LINGER: Duration = Duration::from_secs(8);

/// Builds the manifest of a version. All nodes share this machine's network, so a copy's port is 18000 + 10 ×
/// node number + replica index.
fn manifest(folder: &Path, version: &str) -> String {
    let (address, pages) = (format!("{}:180${{NODE#node-}}$CODECO_INDEX", *HOST), folder.join(version));
    let pages = pages.display();
    let linger = LINGER.as_secs();
    let server_script = format!(
        "busybox mkdir -p {pages}; echo {version} > {pages}/index.html; trap '' TERM; busybox httpd -f -p {address} -h {pages} & \
         trap 'sleep {linger}; exit 0' TERM; wait"
    );
    let mut container = json!({
        "name": "web", "image": IMAGE, "command": ["/bin/sh", "-c", "sleep 0.4; exit 1"],
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
    });
    if version != "bad" {
        container["command"][2] = server_script.into();
        let probe_command = ["/bin/sh", "-c", &format!("busybox wget -q -Y off -O- http://{address}/")];
        container["readinessProbe"] =
            json!({"exec": {"command": probe_command}, "periodSeconds": 1, "timeoutSeconds": 30});
    }
    let app = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": "shop"},
        "spec": {
            "codecoapp-msspec": [{"serviceName": "web", "podspec": {"hostNetwork": true, "containers": [container]}}],
            "placement": {"replicas": 3},
        },
    });
    app.to_string()
}

/// A load balancer that sends requests to the ready copies from a thread of its own.
#[derive(Default)]
struct Balancer {
    answered: AtomicU64,
    failed: Mutex<Vec<String>>,
    /// The killed node. A request that fails there is retried on the next copy; any other failure counts.
    killed: OnceLock<String>,
    should_stop: AtomicBool,
}

impl Balancer {
    fn start(fleet: &Fleet) -> (Arc<Self>, JoinHandle<()>) {
        let (balancer, api) =
            (Arc::<Self>::default(), Api::new(&fleet.local.access().unwrap(), Vec::new()).unwrap());
        let shared = Arc::clone(&balancer);
        let thread = std::thread::spawn(move || {
            for turn in (0..).take_while(|_| !shared.should_stop.load(Ordering::SeqCst)) {
                let listed_at = Instant::now();
                match api
                    .list("replicas")
                    .map_err(|error| error.to_string())
                    .and_then(|replicas| shared.request(replicas, turn, listed_at))
                {
                    Ok(()) => drop(shared.answered.fetch_add(1, Ordering::SeqCst)),
                    Err(error) => shared.failed.lock().unwrap().push(error),
                }
                std::thread::sleep(PAUSE);
            }
        });
        (balancer, thread)
    }

    /// Sends one request, to the ready copies in round-robin order by `turn`.
    fn request(&self, replicas: Vec<Value>, turn: usize, listed_at: Instant) -> Result<(), String> {
        let ready: Vec<&Value> = replicas.iter().filter(|replica| replica["ready"] == true).collect();
        // Try each ready copy at most once, starting with the one whose turn it is.
        for copy in ready.iter().cycle().skip(turn % ready.len().max(1)).take(ready.len()) {
            let node = copy["node"].as_str().unwrap();
            let port = format!("180{}{}", node.trim_start_matches("node-"), copy["index"]).parse().unwrap();
            match local::get(SocketAddr::new(*HOST, port), "/") {
                Ok((200, _)) => return Ok(()),
                _ if self.killed.get().is_some_and(|killed| killed == node) => {}
                failure => return Err(format!("{failure:?} after {:?} from {copy}", listed_at.elapsed())),
            }
        }
        Err(format!("no copy is ready: {}", Value::from(replicas)))
    }

    /// Waits for more requests, so that every step sees traffic, and asserts that none has failed.
    fn assert_no_request_failed(&self, fleet: &Fleet, step: &str) {
        let count = || self.answered.load(Ordering::SeqCst);
        let enough = count() + 30;
        let waited = fleet.until(step, |_| if count() >= enough { Ok(()) } else { Err(count().to_string()) });
        never(&format!("a request has failed: {step}"), self.failed.lock().unwrap().iter().take(3));
        waited.unwrap();
        println!("{step}: {} requests answered so far, none failed", count());
    }
}

/// Waits until exactly three copies are listed, all are ready, and their nodes satisfy `wanted`.
fn settled(fleet: &Fleet, wanted: impl Fn(&[String]) -> bool) {
    let poll = |fleet: &Fleet| {
        let mut copies = fleet.replicas().map_err(|error| error.to_string())?;
        copies.retain(|copy| !copy.stale);
        let nodes: Vec<String> = copies
            .iter()
            .filter(|copy| copy.ready)
            .filter_map(|copy| Some(copy.node.as_ref()?.to_string()))
            .collect();
        if (copies.len(), nodes.len()) == (3, 3) && wanted(&nodes) {
            Ok(())
        } else {
            Err(format!("{copies:#?}"))
        }
    };
    fleet.until("three copies serve", poll).unwrap();
}

/// Runs all steps. `kill` must end everything on the third node except its agent.
fn run_steps(mut fleet: Fleet, kill: impl FnOnce(&Fleet)) {
    let apply = |version: &str, extra_args: &[&str]| {
        let file = fleet.write_manifest(version, &manifest(fleet.state(), version)).unwrap();
        fleet.codeco(&[&["apply", "-f", &file], extra_args].concat()).unwrap();
    };
    let has_third = |nodes: &[String]| nodes.iter().any(|node| node == "node-3");
    apply("first", &["--wait"]);
    let (balancer, thread) = Balancer::start(&fleet);
    let tokens = || {
        fleet
            .replicas()
            .unwrap()
            .into_iter()
            .filter(|copy| copy.ready)
            .map(|copy| copy.token)
            .collect::<Vec<_>>()
    };
    let first = tokens();

    apply("bad", &[]);
    let stalled = |fleet: &Fleet| {
        let described = fleet.codeco(&["describe", "app/shop"]).map_err(|error| error.to_string())?;
        if described.contains("RolloutStalled")
            && described.contains("is crash-looping: container web ended with exit status 1")
        {
            Ok(described)
        } else {
            Err(described)
        }
    };
    println!("{}", fleet.until("the status reports the stalled rollout", stalled).unwrap());
    assert_eq!(tokens(), first, "every healthy copy runs on");
    balancer.assert_no_request_failed(&fleet, "a bad version");

    apply("second", &["--wait"]);
    assert!(tokens().iter().any(|token| !first.contains(token)));
    settled(&fleet, has_third);
    balancer.assert_no_request_failed(&fleet, "a good version");

    fleet.codeco(&["drain", "edge-1/node-3"]).unwrap();
    settled(&fleet, |nodes| !has_third(nodes));
    balancer.assert_no_request_failed(&fleet, "a drain");

    fleet.codeco(&["uncordon", "edge-1/node-3"]).unwrap();
    let moves = |fleet: &Fleet| {
        let plan = fleet
            .codeco(&["rebalance", "edge-1", "--apply", "-o", "json"])
            .map_err(|error| error.to_string())?;
        if plan.contains("node-3") { Ok(()) } else { Err(plan) }
    };
    fleet.until("a copy is moved to the node that is open again", moves).unwrap();
    settled(&fleet, has_third);
    balancer.assert_no_request_failed(&fleet, "a rebalance");

    balancer.killed.set("node-3".to_owned()).unwrap();
    // Agent 2 runs on node-3.
    fleet.local.kill_agent(2);
    kill(&fleet);
    settled(&fleet, |nodes| !has_third(nodes));
    balancer.assert_no_request_failed(&fleet, "the loss of a node");
    balancer.should_stop.store(true, Ordering::SeqCst);
    thread.join().unwrap();
}

fn process_service_answers_every_request_despite_changes_and_a_lost_node() {
    run_steps(Fleet::start(SHAPE).unwrap(), |fleet| {
        for (guard, _) in
            processes_mentioning(&fleet.local.agents()[2].state.join("guard").display().to_string())
        {
            kill_process(Pid::from_raw(guard.try_into().unwrap()).unwrap(), Signal::KILL).unwrap();
        }
    });
}

fn pod_service_answers_every_request_despite_changes_and_a_lost_node() {
    let (tools, folder) = (kubernetes(), codeco_tests::folder("codeco-traffic-").unwrap());
    let mut cluster = Cluster::start(&tools, &folder.path().join("cluster"), "test").unwrap();
    // Stop kwok, the kubelet simulator, which would otherwise take over the real nodes too.
    cluster.kill(KubernetesComponent::Kwok);
    let [_first, _second, third] = ["node-1", "node-2", "node-3"]
        .map(|name| RealNode::start(&tools, &cluster, folder.path(), name).unwrap());
    let fleet =
        Fleet::start_placed(SHAPE, false, |local| local.run_pods("edge-1", &cluster.kubeconfig())).unwrap();
    // Dropping the third node ends its kubelet and containers.
    run_steps(fleet, |_| drop(third));
}
