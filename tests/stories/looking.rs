//! Diagnostic commands against a fleet of real processes: measured and estimated links, a dead member, a
//! blocked UDP port, and selecting nodes by host facts.

use crate::stage::{Stage, until};
use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use serde_json::Value;

pub(crate) const STORIES: &[Story] = &[story!(diagnostics_show_links_and_find_network_faults, members: 5)];

fn links(stage: &Stage, arguments: &[&str]) -> Vec<Value> {
    stage.list(&[&["get", "links"], arguments].concat())
}

fn link<'a>(links: &'a [Value], from: &str, to: &str) -> Option<&'a Value> {
    links.iter().find(|link| link["from"] == from && link["to"] == to)
}

fn diagnostics_show_links_and_find_network_faults() {
    // Two clusters of two nodes; every agent declares a data source.
    let stage = Stage::with(
        2,
        2,
        RuntimeKind::Simulated,
        vec!["--data-source".into(), "camera-1=rtsp://10.0.0.9/1".into()],
        |_| {},
    );
    neighbour_links_are_measured_and_others_estimated(&stage);
    nodes_are_selected_by_host_facts(&stage);
    doctor_finds_nothing_wrong(&stage);
    delay_shows_where_it_was_injected(&stage);
    blocked_port_is_found(&stage);
    dead_member_is_down(&stage);
    dead_member_is_forgotten(&stage);
}

fn neighbour_links_are_measured_and_others_estimated(stage: &Stage) {
    until("neighbours to be measured and other links estimated", || {
        let links = links(stage, &[]);
        for (from, to) in
            [("edge-1/node-1", "edge-1/node-2"), ("edge-2/node-2", "edge-2/node-1"), ("edge-1/node-2", "hub")]
        {
            let Some(link) = link(&links, from, to) else {
                return Err(format!("no {from} {to}: {links:#?}"));
            };
            let measured = link["source"] == "Measured" && link["status"] == "Up";
            if !measured || link["rttUs"].as_u64().is_none_or(|us| us == 0) {
                return Err(format!("{link:#}"));
            }
        }
        let Some(distant) = link(&links, "edge-1/node-2", "edge-2/node-2") else {
            return Err(format!("{links:#?}"));
        };
        let estimated = distant["source"] == "Estimated" && distant["status"] == "Unmeasured";
        if estimated && distant["rttUs"].as_u64().is_some() { Ok(()) } else { Err(format!("{distant:#}")) }
    });
    let node_links = links(stage, &["--cluster", "edge-1", "--node", "node-1"]);
    let touches_node = |link: &Value| link["from"] == "edge-1/node-1" || link["to"] == "edge-1/node-1";
    assert!(!node_links.is_empty() && node_links.iter().all(touches_node), "{node_links:#?}");
    let table = stage.run(&["get", "links", "-o", "wide"]).ok();
    assert!(table.contains("estimated") && table.contains("measured") && table.contains('±'), "{table}");
}

fn nodes_are_selected_by_host_facts(stage: &Stage) {
    let arch = std::env::consts::ARCH;
    let count = |selector: &str| stage.list(&["get", "nodes", "-l", selector]).len();
    until("all hosts to be known", || match count("fact/kernel") {
        4 => Ok(()),
        fewer => Err(format!("{fewer} of 4")),
    });
    assert_eq!(count(&format!("kubernetes.io/arch={arch},data-source/camera-1,fact/runtime=simulated")), 4);
    assert_eq!(count("kubernetes.io/arch in (amd64,arm64)"), 4);
    // Each of the two clusters has a `node-1` and a `node-2`.
    assert_eq!(count("kubernetes.io/hostname in (node-1,node-9)"), 2);
    assert_eq!(count("kubernetes.io/hostname!=node-1,!missing"), 2);
    assert_eq!(count("data-source/camera-1!=rtsp://10.0.0.9/1"), 0);
    let text = stage.run(&["describe", "node/edge-1/node-1"]).ok();
    for word in ["Facts:", "kernel", "boot-id", "data-source/camera-1", "(declared, at most", "images"] {
        assert!(text.contains(word), "{word}: {text}");
    }
    stage.run(&["get", "nodes", "-l", "a in b"]).failed_with_exit_code(2);
}

fn doctor_finds_nothing_wrong(stage: &Stage) {
    let view: Value = until("all members to be well", || {
        let result = stage.run(&["doctor", "-o", "json"]);
        if result.code == 0 { Ok(serde_json::from_str(&result.stdout).unwrap()) } else { Err(result.stdout) }
    });
    let checks = view["checks"].as_array().unwrap();
    for member in ["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2"] {
        let check_names: Vec<&str> = checks
            .iter()
            .filter(|check| check["member"] == member)
            .map(|check| check["check"].as_str().unwrap().split(' ').next().unwrap())
            .collect();
        for wanted in ["hub", "port", "links", "mtu", "certificate", "journal", "disk", "clock"] {
            assert!(check_names.contains(&wanted), "{member} without {wanted}: {check_names:?}");
        }
    }
    let checks_of = |member: &str| checks.iter().filter(|check| check["member"] == member).count();
    // `here` stands for the machine on which the command runs.
    assert!(checks_of("hub") >= 4 && checks_of("here") >= 3, "{checks:#?}");
}

fn delay_shows_where_it_was_injected(stage: &Stage) {
    let rtt =
        |links: &[Value], from: &str, to: &str| link(links, from, to).unwrap()["rttUs"].as_u64().unwrap();
    let undelayed_link = ("edge-2/node-1", "edge-2/node-2");
    stage
        .run(&["fault", "delay", "edge-1/node-1", "--by", "80ms", "--from", "edge-1/node-2", "--for", "10m"])
        .ok();
    until("the delay to be seen from both ends", || {
        let links = links(stage, &[]);
        // The round-trip time is in microseconds; 80 ms were injected.
        let is_delayed = |from, to| rtt(&links, from, to) > 60_000;
        let both =
            is_delayed("edge-1/node-1", "edge-1/node-2") && is_delayed("edge-1/node-2", "edge-1/node-1");
        // Other links are not delayed.
        if both && !is_delayed(undelayed_link.0, undelayed_link.1) {
            Ok(())
        } else {
            Err(format!("{links:#?}"))
        }
    });
    stage.run(&["fault", "heal", "edge-1/node-1"]).ok();
    until("the delay to be over", || {
        let links = links(stage, &[]);
        let now = rtt(&links, "edge-1/node-1", "edge-1/node-2");
        if now < 30_000 { Ok(()) } else { Err(format!("{now} µs")) }
    });
}

fn blocked_port_is_found(stage: &Stage) {
    // Block incoming UDP at the hub; its API keeps answering.
    stage.run(&["fault", "partition", "hub", "--only", "inbound", "--for", "10m"]).ok();
    let hub = format!("hub {}", stage.udp("hub"));
    let printed = until("doctor to find the blocked port", || {
        let result = stage.run(&["doctor"]);
        let is_finding = |line: &str| {
            line.starts_with("FAILED")
                && line.contains("here")
                && line.contains(&hub)
                && line.contains("none was answered")
        };
        if result.code == 1 && result.stdout.lines().any(is_finding) {
            Ok(result.stdout)
        } else {
            Err(result.stdout)
        }
    });
    assert!(printed.contains("next: here hub") && printed.contains("allow UDP to"), "{printed}");
    stage.run(&["fault", "heal", "hub"]).ok();
    until("all to be well again", || {
        let result = stage.run(&["doctor"]);
        if result.code == 0 { Ok(()) } else { Err(result.stdout) }
    });
}

fn dead_member_is_down(stage: &Stage) {
    let alive = stage.run(&["node", "forget", "edge-2/node-2", "--force"]).failed_with_exit_code(1);
    assert!(alive.contains("it still answers") && alive.contains("[node-not-forgotten]"), "{alive}");
    stage.run(&["fault", "kill", "edge-2/node-2"]).ok();
    until("the link to the dead node to be down", || {
        let links = links(stage, &[]);
        let Some(down) = link(&links, "edge-2/node-1", "edge-2/node-2") else {
            return Err(format!("{links:#?}"));
        };
        let is_down = down["status"] == "Down" && down["rttUs"].is_null();
        if is_down { Ok(()) } else { Err(format!("{down:#}")) }
    });
    let result = stage.run(&["doctor", "--cluster", "edge-2", "-o", "json"]);
    let printed = result.stdout.clone();
    assert!(
        result.code == 1 && printed.contains("edge-2/node-2"),
        "a member that does not answer is a finding: {printed}"
    );
}

fn dead_member_is_forgotten(stage: &Stage) {
    until("the dead node to be forgotten", || {
        let result = stage.run(&["node", "forget", "edge-2/node-2"]);
        if result.code == 0 { Ok(()) } else { Err(result.stderr) }
    });
    let nodes = || -> Vec<String> {
        let nodes = stage.list(&["get", "nodes", "--cluster", "edge-2"]);
        nodes.iter().map(|node| node["name"].as_str().unwrap().to_owned()).collect()
    };
    until("no view to list the node any more", || {
        let cluster = stage.list(&["get", "clusters", "--cluster", "edge-2"]);
        let links = links(stage, &["--cluster", "edge-2"]);
        let touches_node = |link: &&Value| link["to"] == "edge-2/node-2" || link["from"] == "edge-2/node-2";
        let its_links: Vec<&Value> = links.iter().filter(touches_node).collect();
        let gone = nodes() == ["node-1"]
            && cluster[0]["nodes"] == 1
            && cluster[0]["status"] == "Ready"
            && its_links.is_empty();
        if gone { Ok(()) } else { Err(format!("{:?} {cluster:#?} {its_links:#?}", nodes())) }
    });
    stage.event("edge-2/node-1", "NodeForgotten", "edge-2/node-2", 1);
    stage.run(&["node", "forget", "edge-2/node-2"]).failed_with_exit_code(3);
    until("doctor to ignore the forgotten node", || {
        let result = stage.run(&["doctor", "--cluster", "edge-2"]);
        if result.code == 0 { Ok(()) } else { Err(result.stdout) }
    });
}
