//! The runtime `containers` on machines of their own, with images from a registry.
//!
//! | file | concept |
//! |---|---|
//! | `mod` | an image with a channel; the example that the other stories run |
//! | `guide` | three machines from the package and docs/install/linux.md, and a page that never fails |
//! | `both_kinds` | the same manifest on Kubernetes, and split over both kinds of cluster |
//! | `network` | names, ports and strangers |
//! | `outages` | reboots without registry and hub, and `fence` while containerd hangs |
//! | `accidents` | seeded power cuts, wrong clocks, new addresses, full disks, firewall reloads and lost uplinks |
//! | `fit` | what `setup` gives a node, the trials of `doctor`, and a failover without the registry |
//! | `pod_spec` | users, volumes, rights, hooks, init containers and limits of storage; the walls of `baseline` |
//! | `prompt` | `psql` to a site behind NAT |
//! | `pulls` | images that cannot be pulled, and the removal of unused ones |
//! | `baseline` | each field that the runtime reads, tried by a confined team |
//! | `sources` | device files |
//! | `load` | use, energy and the signals of scalers |
//! | `versions` | a lead and a guard of 0.3.0, and the change of a node's runtime |
//! | `cost` | time and memory beside a kubelet |
//!
//! The machines differ from real ones in three ways. A stand-in for `systemctl` runs the real units. Images
//! have their usual names, but are built from the host's Debian files. A power failure keeps the page cache.

pub(crate) mod accidents;
pub(crate) mod baseline;
pub(crate) mod both_kinds;
pub(crate) mod cost;
pub(crate) mod fit;
pub(crate) mod guide;
pub(crate) mod load;
pub(crate) mod network;
pub(crate) mod outages;
pub(crate) mod pod_spec;
pub(crate) mod prompt;
pub(crate) mod pulls;
pub(crate) mod sources;
pub(crate) mod versions;

use std::net::SocketAddr;
use std::time::Duration;

use codeco_tests::bed::{Machines, Stock, copies, request};
use codeco_tests::{MACHINES, Story, processes_mentioning, story};
use serde_json::{Value, json};

use crate::stage::{until, workspace};

pub(crate) const STORIES: &[Story] =
    &[story!(images_call_each_other_and_outlast_containerd_and_agent, members: 4).needs(&MACHINES)];

const BUSYBOX: &str = "busybox:1.37";
/// A lease that a slow agent does not lose.
const STEADY: Duration = Duration::from_secs(20);
/// The node port of the example.
const PAGE_PORT: u16 = 30080;
const MAKE_CLAIM: &str = "mkdir -p /var/lib/codeco/agent/claims/default/guestbook";

fn example() -> String {
    workspace("deploy/examples/images/guestbook.yaml").display().to_string()
}

/// Waits until a server has the example's page, with its entry from the database, and returns it.
fn await_page(server: SocketAddr) -> String {
    until(&format!("the page at {server}"), || {
        let page = request(server, "/")?;
        if page.contains("\nOpened at ") { Ok(page) } else { Err(page) }
    })
}

/// Starts an agent of the cluster `edge-1` with further lines of settings, and waits until the hub has it ready.
fn await_node(machines: &Machines, machine: &str, runtime: &str, lines: &[&str]) {
    let (runtime, lease) = (format!("runtime = \"{runtime}\""), format!("lease-ms = {}", STEADY.as_millis()));
    machines.bed(&[&["agent", machine, "edge-1", &runtime, &lease], lines].concat()).unwrap();
    until(&format!("the agent of {machine} to be ready"), || {
        let nodes = machines.listed("nodes").map_err(|error| error.to_string())?;
        let is_ready = nodes.iter().any(|node| node["name"] == machine && node["ready"] == true);
        if is_ready { Ok(()) } else { Err(format!("{nodes:?}")) }
    });
}

/// Joins a machine to the cluster `edge-1` at the hub of the machine `hub`, as an operator does.
fn set_up_node(machines: &Machines, machine: &str, token: &str, options: &str) {
    machines.bed(&["install", machine]).unwrap();
    let hub = machines.address("hub", 7300).unwrap();
    machines.run(machine, &format!("CODECO_JOIN={token} codeco setup node --hub {hub} {options}")).unwrap();
}

/// Returns a token with which `count` nodes form the cluster `edge-1`.
fn site_token(machines: &Machines, count: usize) -> String {
    let create = ["token", "create", "--cluster", "edge-1", "--founds", "--nodes", &count.to_string()];
    machines.codeco(&create).unwrap().trim().to_owned()
}

/// Waits until the hub has `count` ready nodes.
fn await_ready_nodes(machines: &Machines, count: usize) {
    until(&format!("{count} ready nodes"), || {
        let nodes = machines.listed("nodes").map_err(|error| error.to_string())?;
        let ready = nodes.iter().filter(|node| node["ready"] == true).count();
        if ready == count { Ok(()) } else { Err(format!("{nodes:?}")) }
    });
}

/// The nodes with a ready copy of a service, which is named as `APP/SERVICE`.
fn nodes_of(machines: &Machines, service: &str) -> Vec<String> {
    let mut replicas = machines.listed("replicas").unwrap();
    let (app, service) = service.split_once('/').unwrap();
    replicas
        .retain(|replica| replica["app"] == app && replica["service"] == service && replica["ready"] == true);
    replicas.iter().map(|replica| replica["node"].as_str().unwrap().to_owned()).collect()
}

/// The command line of [`sleeper`] in this story, and of no other process.
fn sleeping() -> String {
    format!("sleep 9{:08} ", std::process::id())
}

/// A pod that ignores the signal to stop. Its command line is put together inside, so that no init has it.
fn sleeper() -> Value {
    let container = json!({
        "name": "main", "image": BUSYBOX, "command": ["sh", "-c", "trap '' TERM; exec sleep $SPAN"],
        "env": [{"name": "SPAN", "value": sleeping().split(' ').nth(1)}],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    });
    json!({"terminationGracePeriodSeconds": 1, "containers": [container]})
}

/// Writes an application into a file, and returns its path.
fn manifest(machines: &Machines, name: &str, services: &Value, placement: &Value) -> String {
    let application = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": {"name": name},
        "spec": {"codecoapp-msspec": services, "placement": placement},
    });
    let path = machines.folder().join(name).with_extension("json");
    std::fs::write(&path, application.to_string()).unwrap();
    path.display().to_string()
}

fn images_call_each_other_and_outlast_containerd_and_agent() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", STEADY).unwrap();
    let realm = format!("story-{}.", std::process::id());
    let server = json!({
        "name": "main", "image": "team/box:1", "args": ["-p", "8080", "-r", realm],
        "ports": [{"containerPort": 8080}], "readinessProbe": {"httpGet": {"port": 8080}, "timeoutSeconds": 10},
    });
    let channel = json!({"channelName": "server", "otherService": {"serviceName": "server", "port": 8080}});
    let services = json!([
        {"serviceName": "server", "podspec": {"containers": [server]}},
        {"serviceName": "caller", "podspec": sleeper(), "serviceChannels": [channel]},
    ]);
    machines.codeco(&["apply", "-f", &manifest(&machines, "pair", &services, &json!({})), "--wait"]).unwrap();
    let exec = |replica, line| {
        machines.codeco(&["exec", replica, "--", "sh", "-c", line]).map_err(|error| error.to_string())
    };
    assert_eq!(exec("pair/caller", "cat /etc/version").unwrap(), "1.37\n");
    assert_eq!(exec("pair/server", "id -un; pwd").unwrap(), "box\n/srv\n");
    let call = || until("an answer through the channel", || exec("pair/caller", "wget -qO- server:8080"));
    assert_eq!(call(), "box 1\n");

    let marks = [sleeping(), format!("httpd -f -p 8080 -r {realm}")];
    let processes = || marks.each_ref().map(|mark| copies(mark));
    let before = processes();
    assert_eq!(before.each_ref().map(Vec::len), [1, 1]);
    for unit in ["containerd", "codeco-agent"] {
        machines.run("box", &format!("systemctl restart {unit}")).unwrap();
        assert_eq!(call(), "box 1\n");
        until("both copies to be ready", || {
            let nodes = ["pair/server", "pair/caller"].map(|service| nodes_of(&machines, service));
            if nodes == [["box"], ["box"]] { Ok(()) } else { Err(format!("{nodes:?}")) }
        });
        assert_eq!(processes(), before, "after the restart of {unit}");
    }

    let folder = machines.folder().to_owned();
    drop(machines);
    assert!(marks.iter().all(|mark| processes_mentioning(mark).is_empty()));
    assert!(!std::fs::read_to_string("/proc/self/mounts").unwrap().contains(folder.to_str().unwrap()));
    let groups = std::fs::read_to_string(folder.join("groups")).unwrap();
    assert_eq!(groups.lines().find(|group| std::path::Path::new(group).exists()), None);
}
