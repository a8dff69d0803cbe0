//! Work comes back without registry and hub, and a `fence` container ends without containerd.

use std::time::Duration;

use codeco_tests::bed::{Machines, OnceWatch, Stock, copies};
use codeco_tests::{MACHINES, MACHINES_AND_SERVERS, Story, story};
use serde_json::json;

use super::{MAKE_CLAIM, PAGE_PORT, STEADY, await_page, example, manifest, nodes_of, sleeper, sleeping};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_nodes_reboot_without_registry_and_hub, members: 12).needs(&MACHINES_AND_SERVERS),
    story!(long_cut_off_fence_container_ends_also_while_containerd_hangs, members: 8).needs(&MACHINES),
];

/// The ids of the servers of the example on a machine.
fn servers(machines: &Machines, machine: &str) -> String {
    machines.run(machine, "pgrep -f '^(nginx: master|python3 /app/|postgres$)'").unwrap()
}

fn long_nodes_reboot_without_registry_and_hub() {
    let machines = Machines::start(Stock::Servers).unwrap();
    machines.add_hub("hub").unwrap();
    let sites = ["front", "data"];
    for site in sites {
        machines.bed(&["add", site]).unwrap();
        if site == "data" {
            machines.run(site, MAKE_CLAIM).unwrap();
        }
        machines.start_agent(site, site, STEADY).unwrap();
    }
    machines.codeco(&["apply", "-f", &example(), "--wait"]).unwrap();
    assert_eq!(nodes_of(&machines, "guestbook/db"), ["data"]);
    let doors = sites.map(|site| machines.address(site, PAGE_PORT).unwrap());
    let pages = doors.map(await_page);
    let before = sites.map(|site| servers(&machines, site));
    assert_eq!(before.concat().lines().count(), 5, "{before:?}");

    machines.bed(&["registry", "stop"]).unwrap();
    machines.bed(&["off", "hub"]).unwrap();
    for unit in ["containerd", "codeco-agent"] {
        for site in sites {
            machines.run(site, &format!("systemctl restart {unit}")).unwrap();
            assert_eq!(doors.map(await_page), pages);
        }
        assert_eq!(sites.map(|site| servers(&machines, site)), before, "after the restart of {unit}");
        machines.say(&format!("a restart of {unit} has stopped nothing"));
    }
    for rebooted in [&sites[..1], &sites[1..], &sites[..]] {
        for switch in ["off", "on"] {
            for site in rebooted {
                machines.bed(&[switch, site]).unwrap();
            }
        }
        assert_eq!(doors.map(await_page), pages);
        until("all five servers to run", || {
            let running = sites.map(|site| servers(&machines, site)).concat();
            if running.lines().count() == 5 { Ok(()) } else { Err(running) }
        });
        machines.say(&format!("the page is back after a power cut of {rebooted:?}"));
    }
}

fn long_cut_off_fence_container_ends_also_while_containerd_hangs() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("hub").unwrap();
    let nodes = ["box-1", "box-2", "box-3"];
    for node in nodes {
        machines.bed(&["add", node]).unwrap();
        machines.start_agent(node, "edge-1", Duration::from_secs(8)).unwrap();
    }
    let await_all = || {
        until("three ready voters, so that any may be cut off", || {
            let cluster = machines.listed("clusters").unwrap().remove(0);
            let voters = cluster["electorate"]["voters"].as_array().unwrap().len();
            let ready = machines.listed("nodes").unwrap().iter().filter(|node| node["ready"] == true).count();
            if (voters, ready) == (3, 3) { Ok(()) } else { Err(format!("{ready} ready: {cluster}")) }
        });
    };
    await_all();
    let watch = OnceWatch::start(&sleeping());
    let services = json!([{"serviceName": "single", "podspec": sleeper()}]);
    let file = manifest(&machines, "single", &services, &json!({"partitionPolicy": "fence"}));
    machines.codeco(&["apply", "-f", &file, "--wait"]).unwrap();

    for signal in ["CONT", "STOP"] {
        let (node, old) = (nodes_of(&machines, "single/single").remove(0), copies(&sleeping()));
        assert_eq!(old.len(), 1);
        machines.run(&node, &format!("systemctl kill --signal={signal} containerd")).unwrap();
        machines.bed(&["cut", &node]).unwrap();
        until("another node to run it", || {
            let (nodes, running) = (nodes_of(&machines, "single/single"), copies(&sleeping()));
            let has_moved = nodes.len() == 1 && nodes[0] != node && running.len() == 1 && running != old;
            if has_moved { Ok(()) } else { Err(format!("{running:?} on {nodes:?}")) }
        });
        let state = machines.run(&node, "ps -o state= -C containerd").unwrap();
        assert_eq!(state.trim() == "T", signal == "STOP", "{state}");
        machines.say(&format!("it has ended on {node}, whose containerd is in the state {}", state.trim()));
        machines.run(&node, "systemctl kill --signal=CONT containerd").unwrap();
        machines.bed(&["mend", &node]).unwrap();
        await_all();
    }
    assert!(watch.finish() > 0);
}
