//! Nodes from `codeco setup`: the limits of their containers, the trials of `doctor`, and a failover without the uplink.

use codeco_tests::bed::{Machines, Stock, copies};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::{await_ready_nodes, manifest, nodes_of, set_up_node, site_token, sleeper, sleeping};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(new_node_limits_containers_and_doctor_finds_closed_forwarding_and_lost_pins, members: 4)
        .needs(&MACHINES),
    story!(service_fails_over_without_hub_and_registry, members: 8).needs(&MACHINES),
];

fn start(nodes: &[&str], pod: &Value) -> Machines {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("hub").unwrap();
    let token = site_token(&machines, nodes.len());
    for node in nodes {
        machines.bed(&["add", node]).unwrap();
        set_up_node(&machines, node, &token, "");
    }
    await_ready_nodes(&machines, nodes.len());
    let services = json!([{"serviceName": "main", "podspec": pod}]);
    machines.codeco(&["apply", "-f", &manifest(&machines, "shop", &services, &json!({})), "--wait"]).unwrap();
    machines
}

/// Waits until `doctor` has a check with this verdict, and returns it.
fn await_check(machines: &Machines, name: &str, verdict: &str) -> Value {
    until(&format!("the check {name} to be {verdict}"), || {
        // A failed check is an exit code other than 0.
        let doctor = format!("{} doctor -o json || true", codeco_tests::program());
        let line = format!("export CODECO_CONFIG={}; {doctor}", machines.contexts().display());
        let text = machines.bed(&["outside", "sh", "-c", &line]).unwrap();
        let view: Value = serde_json::from_str(&text).map_err(|_| text.clone())?;
        let mut checks = view["checks"].as_array().unwrap().iter();
        checks.find(|check| check["check"] == name && check["verdict"] == verdict).cloned().ok_or(text)
    })
}

fn new_node_limits_containers_and_doctor_finds_closed_forwarding_and_lost_pins() {
    let mut pod = sleeper();
    pod["containers"][0]["resources"]["limits"] = json!({"memory": "48Mi"});
    let machines = start(&["box"], &pod);
    let inside = |line: &str| machines.codeco(&["exec", "shop/main", "--", "sh", "-c", line]).unwrap();

    let swap = inside(
        "cd /sys/fs/cgroup; cat memory.swap.max memory/memory.memsw.limit_in_bytes 2>/dev/null || true",
    );
    assert!(["0", &(48 << 20).to_string()].contains(&swap.trim()), "{swap}");
    assert!(inside("cat /proc/1/status").contains("Seccomp:\t2"));
    let files = inside("awk '/open files/ { print ($4 == $5 || $4 >= 65536) }' /proc/1/limits");
    assert_eq!(files.trim(), "1");

    await_check(&machines, "container network", "Ok");
    machines.run("box", "iptables -I FORWARD -j REJECT").unwrap();
    let closed = await_check(&machines, "container network", "Failed");
    for command in closed["next"].as_str().unwrap().split('`').skip(1).step_by(2) {
        machines.run("box", command).unwrap();
    }
    await_check(&machines, "container network", "Ok");

    let manifests =
        machines.folder().join("registry/storage/docker/registry/v2/repositories/library/busybox/_manifests");
    std::fs::remove_dir_all(manifests.join("revisions")).unwrap();
    let lost = await_check(&machines, "pinned image", "Warning");
    assert!(lost["next"].as_str().unwrap().contains("codeco repin app/shop"), "{lost}");
}

fn service_fails_over_without_hub_and_registry() {
    let machines = start(&["box-1", "box-2", "box-3"], &sleeper());
    until("three voters", || {
        let cluster = machines.listed("clusters").unwrap().remove(0);
        if cluster["electorate"]["voters"].as_array().unwrap().len() == 3 {
            Ok(())
        } else {
            Err(cluster.to_string())
        }
    });
    await_check(&machines, "offline failover", "Ok");
    let (node, old) = (nodes_of(&machines, "shop/main").remove(0), copies(&sleeping()));

    machines.bed(&["registry", "stop"]).unwrap();
    machines.bed(&["off", "hub"]).unwrap();
    machines.bed(&["off", &node]).unwrap();
    machines.say(&format!("{node} is off"));
    until("another node to run the service", || {
        let running = copies(&sleeping());
        if running.len() == 1 && running != old { Ok(()) } else { Err(format!("{running:?}")) }
    });
    machines.say("the service runs again");

    // The last node has no way to get the image.
    machines.bed(&["on", "hub"]).unwrap();
    let lacking = await_check(&machines, "offline failover", "Warning");
    assert!(lacking["found"].as_str().unwrap().contains("default/shop/main"), "{lacking}");
}
