//! The networks of containers: names and ports, strangers, and what is left behind. All programs are `relay.py`.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES_AND_SERVERS, Story, story};
use serde_json::{Value, json};

use super::{STEADY, manifest, nodes_of};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_containers_call_by_name_and_port_and_pass_for_nobody_else, members: 6)
        .needs(&MACHINES_AND_SERVERS),
    story!(long_broken_plugin_and_last_agent_leave_no_networks_behind, members: 3)
        .needs(&MACHINES_AND_SERVERS),
];

/// Every container listens on this port.
const PORT: u16 = 8_000;
/// The host port of the container `front`.
const FRONT_PORT: u16 = 30_800;
/// The port of the process `legacy`, and of a program beside the containers.
const NODE_PORT: u16 = 9_000;
const SCRIPT: &str = include_str!("relay.py");

fn ask(at: SocketAddr, line: &str) -> Result<String, String> {
    let exchange = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&at, STEADY)?;
        stream.set_read_timeout(Some(STEADY))?;
        stream.write_all(format!("{line}\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    exchange().map_err(|error| error.to_string())
}

fn await_answer(at: SocketAddr, line: &str, expected: &str) {
    until(&format!("{at} answers `{line}` with {expected}"), || {
        ask(at, line).and_then(|answer| if answer == expected { Ok(()) } else { Err(answer) })
    });
}

/// Returns a service on `node`. `port` is the port of its container, and `receivers` are its channels' other ends.
fn relay(name: &str, node: &str, port: &Value, receivers: &[Value]) -> Value {
    let container = json!({
        "name": "main", "image": "python:3.13-slim", "ports": [port],
        "command": ["python3", "-c", SCRIPT, name, port["containerPort"].to_string()],
        "readinessProbe": {"tcpSocket": {"port": port["containerPort"]}, "periodSeconds": 1},
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    });
    let channels: Vec<_> = receivers.iter().map(|other| json!({"otherService": other})).collect();
    let pod = json!({
        "nodeSelector": {"kubernetes.io/hostname": node}, "terminationGracePeriodSeconds": 1, "containers": [container],
    });
    json!({"serviceName": name, "podspec": pod, "serviceChannels": channels})
}

fn apply(machines: &Machines, name: &str, services: &Value) {
    let placement = json!({"partitionPolicy": "autonomous"});
    machines.codeco(&["apply", "-f", &manifest(machines, name, services, &placement), "--wait"]).unwrap();
}

/// Waits until the machine has this many namespaces, links, addresses in use and records.
fn await_networks(machines: &Machines, count: usize) {
    let lines = "grep -c ' /run/codeco-networks/' /proc/self/mounts || true
        ip -o link | grep -c ': veth' || true
        ls /run/codeco-networks/addresses/codeco | grep -c '^10' || true
        ls /var/lib/codeco/agent/networks | wc -l";
    until(&format!("the machine has {count} networks"), || {
        let found = machines.run("box", lines).map_err(|error| error.to_string())?;
        if found == format!("{count}\n").repeat(4) { Ok(()) } else { Err(found) }
    });
}

fn await_listed(machines: &Machines, kind: &str, text: &str) {
    until(&format!("the {kind} say {text:?}"), || {
        let listed = json!(machines.listed(kind).map_err(|error| error.to_string())?).to_string();
        if listed.contains(text) { Ok(()) } else { Err(listed) }
    });
}

fn long_containers_call_by_name_and_port_and_pass_for_nobody_else() {
    let machines = Machines::start(Stock::Servers).unwrap();
    machines.add_hub("box").unwrap();
    machines.start_agent("box", "edge-1", STEADY).unwrap();
    machines.bed(&["add", "plain"]).unwrap();
    let lease = format!("lease-ms = {}", STEADY.as_millis());
    machines.bed(&["agent", "plain", "edge-1", "runtime = \"process\"", &lease]).unwrap();
    let front = machines.address("box", FRONT_PORT).unwrap();
    let legacy = machines.address("plain", NODE_PORT).unwrap();

    // The sender listens on its receiver's port, and resolves a name whose application does not exist yet.
    let to_back = json!({"appName": "later", "serviceName": "back", "port": PORT});
    let to_legacy = json!({"serviceName": "legacy", "port": NODE_PORT});
    let to_front = json!({"serviceName": "front", "port": PORT});
    let mut sender =
        relay("front", "box", &json!({"containerPort": PORT, "hostPort": FRONT_PORT}), &[to_back, to_legacy]);
    sender["podspec"]["containers"][0]["command"].as_array_mut().unwrap().push("back".into());
    let process = relay("legacy", "plain", &json!({"containerPort": NODE_PORT}), &[to_front]);
    until("both nodes are ready", || {
        let nodes = machines.listed("nodes").map_err(|error| error.to_string())?;
        if nodes.iter().filter(|node| node["ready"] == true).count() == 2 {
            Ok(())
        } else {
            Err(format!("{nodes:?}"))
        }
    });
    apply(&machines, "first", &json!([sender, process]));
    apply(&machines, "later", &json!([relay("back", "box", &json!({"containerPort": PORT}), &[])]));
    assert_eq!(["first/front", "later/back"].map(|service| nodes_of(&machines, service)), [["box"], ["box"]]);
    let all_channels_carry = || {
        for kind in ["tcp", "udp"] {
            await_answer(front, &format!("{kind} back {PORT} who"), "back");
            await_answer(front, &format!("{kind} legacy.default.svc {NODE_PORT} who"), "legacy");
            await_answer(legacy, &format!("{kind} front {PORT} who"), "front");
        }
    };
    all_channels_carry();
    await_answer(front, "variable BACK_CHANNEL_HOST", "back");
    await_answer(front, "variable BACK_CHANNEL_PORT", "8000");
    await_answer(legacy, "variable FRONT_CHANNEL_PORT", "7410");
    // A port without a channel does not lead back to the sender, which listens on it.
    await_answer(front, &format!("tcp legacy {PORT} who"), "ConnectionRefusedError");
    await_answer(front, &format!("tcp {} {NODE_PORT} caller", legacy.ip()), &front.ip().to_string());
    machines.say("names and ports work");

    let endpoints = machines.listed("endpoints").unwrap();
    let of = |service: &str| endpoints.iter().find(|it| it["service"] == service).unwrap();
    assert_eq!((&of("front")["address"], &of("front")["port"]), (&json!(front.ip()), &json!(FRONT_PORT)));
    assert_eq!(
        ["front", "back", "legacy"].map(|service| of(service)["nodeLocal"] == true),
        [false, true, false]
    );

    strangers_are_kept_out(&machines, front);
    machines.say("strangers are kept out");

    let own_address = ask(front, "address").unwrap();
    machines.run("box", "systemctl stop codeco-agent").unwrap();
    assert_eq!(ask(front, &format!("call back {PORT}")).unwrap(), "connected");
    machines.run("box", "systemctl start codeco-agent").unwrap();
    assert_eq!(ask(front, "collect").unwrap(), "back");
    // The guard waits only some seconds for an agent.
    machines.run("box", "systemctl stop codeco-agent").unwrap();
    await_answer(front, &format!("tcp back {PORT} who"), "ConnectionRefusedError");
    // A reload of the firewall takes the rules of the host port too.
    machines
        .run(
            "box",
            "for table in raw mangle nat filter; do iptables -t $table -F; iptables -t $table -X; done",
        )
        .unwrap();
    assert!(ask(front, "who").is_err());
    machines.run("box", "systemctl start codeco-agent").unwrap();
    all_channels_carry();
    assert_eq!(ask(front, "address").unwrap(), own_address);
    await_networks(&machines, 2);

    machines.bed(&["off", "box"]).unwrap();
    machines.bed(&["on", "box"]).unwrap();
    all_channels_carry();
    await_networks(&machines, 2);
    machines.say("the networks outlast the agent, and return after a reboot");

    for app in ["app/first", "app/later"] {
        machines.codeco(&["delete", app, "--wait"]).unwrap();
    }
    await_networks(&machines, 0);
    let rules = machines.run("box", "iptables-save -t nat").unwrap();
    assert!(!rules.contains(&FRONT_PORT.to_string()), "{rules}");
}

fn long_broken_plugin_and_last_agent_leave_no_networks_behind() {
    let machines = Machines::start(Stock::Servers).unwrap();
    machines.add_hub("box").unwrap();
    machines
        .bed(&["agent", "box", "edge-1", "runtime = \"containers\"", "stop-workloads-on-exit = true"])
        .unwrap();
    machines.run("box", "mount --bind /bin/false /usr/lib/cni/portmap").unwrap();
    let service = relay("front", "box", &json!({"containerPort": PORT, "hostPort": FRONT_PORT}), &[]);
    let file = manifest(&machines, "first", &json!([service]), &json!({"partitionPolicy": "autonomous"}));
    machines.codeco(&["apply", "-f", &file]).unwrap();
    await_listed(&machines, "replicas", "its last attempt cannot be removed");
    await_networks(&machines, 1);
    // The node's address would lead Prometheus to whatever has that port there.
    let endpoints: Value =
        serde_json::from_str(&machines.codeco(&["get", "endpoints", "-o", "json"]).unwrap()).unwrap();
    let endpoint = &endpoints["items"][0];
    assert!(endpoint["port"] == PORT && endpoint["address"].is_null(), "{endpoints}");

    machines.run("box", "umount /usr/lib/cni/portmap").unwrap();
    await_answer(machines.address("box", FRONT_PORT).unwrap(), "who", "front");
    await_networks(&machines, 1);

    // A host port takes no port of the agent, and a node port that comes later is not called open.
    let on_api = relay("thief", "box", &json!({"containerPort": PORT, "hostPort": 7_402}), &[]);
    let placement = json!({"partitionPolicy": "autonomous"});
    machines.codeco(&["apply", "-f", &manifest(&machines, "second", &json!([on_api]), &placement)]).unwrap();
    await_listed(&machines, "replicas", "listens on its hostPort 7402/TCP");
    let mut late = relay("late", "box", &json!({"containerPort": PORT}), &[]);
    late["service"] = json!({"type": "NodePort", "ports": [{"port": PORT, "nodePort": FRONT_PORT}]});
    apply(&machines, "third", &json!([late]));
    await_listed(&machines, "endpoints", "the hostPort of a copy on this node takes its clients");

    machines.run("box", "systemctl stop codeco-agent").unwrap();
    await_networks(&machines, 0);
}

/// `front` has raw sockets and a host port, which is more than a confined team gets.
fn strangers_are_kept_out(machines: &Machines, front: SocketAddr) {
    let through_back = |line: &str| ask(front, &format!("tcp back {PORT} {line}")).unwrap();
    let (own, neighbour) = (ask(front, "address").unwrap(), through_back("address"));
    assert_ne!(own, neighbour);
    await_answer(front, &format!("tcp {neighbour} {PORT} who"), "TimeoutError");

    let script = machines.folder().join("relay.py");
    std::fs::write(&script, SCRIPT).unwrap();
    let start = format!("setsid -f python3 {} node {NODE_PORT} </dev/null >/dev/null 2>&1", script.display());
    machines.run("box", &start).unwrap();
    let node = machines.address("box", NODE_PORT).unwrap();
    await_answer(node, "who", "node");
    // The entrances of a copy exist in its own network alone.
    await_answer(node, &format!("tcp 127.128.0.1 {PORT} who"), "ConnectionRefusedError");

    let at_node = node.ip().to_string();
    for (source, destination, note) in [
        (neighbour.as_str(), at_node.as_str(), "as-neighbour"),
        ("192.0.2.77", &at_node, "as-other-machine"),
        (&own, "127.0.0.1", "to-loopback"),
        (&own, &at_node, "honest"),
    ] {
        assert_eq!(ask(front, &format!("forge {source} {destination} {NODE_PORT} {note}")).unwrap(), "sent");
    }
    await_answer(node, "notes", "honest");
}
