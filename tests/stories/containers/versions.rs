//! Containers beside a lead and under a guard of 0.3.0, and the change of a node's runtime.

use std::path::Path;

use codeco_tests::bed::{Machines, Stock, request};
use codeco_tests::{CODECO_OF_0_3_0, MACHINES_AND_RELEASE_0_3_0, Story, program, story};
use serde_json::json;

use super::pod_spec::{await_event, exec, waiting};
use super::{PAGE_PORT, await_node, manifest};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_nodes_of_0_3_0_lead_containers_and_change_their_runtime, members: 6)
        .needs(&MACHINES_AND_RELEASE_0_3_0)];

fn change_runtime(machines: &Machines, machine: &str, runtime: &str) {
    let change = format!("sed -i '/^runtime/c runtime = \"{runtime}\"' /etc/codeco/agent.toml");
    machines.run(machine, &format!("{change}; systemctl restart codeco-agent")).unwrap();
}

fn long_nodes_of_0_3_0_lead_containers_and_change_their_runtime() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("new").unwrap();
    machines.bed(&["add", "old"]).unwrap();
    // A package replaces the program at its path, where a guard that runs then finds the new one.
    let installed = machines.folder().join("installed");
    let install = |from: &Path| {
        let _ = std::fs::remove_file(&installed);
        std::fs::hard_link(from, &installed).or_else(|_| std::fs::copy(from, &installed).map(drop)).unwrap();
    };
    install(&CODECO_OF_0_3_0.path());
    machines.bed(&["install", "old", installed.to_str().unwrap()]).unwrap();
    await_node(&machines, "old", "process", &[]);
    await_node(&machines, "new", "containers", &[]);
    let on = |node: &str| json!({"kubernetes.io/hostname": node});
    let web = json!({"name": "main", "image": "team/box:1", "ports": [{"containerPort": 8080}]});
    let services = json!([
        {
            "serviceName": "web", "podspec": {"nodeSelector": on("new"), "containers": [web]},
            "service": {"type": "NodePort", "ports": [{"port": 8080, "nodePort": PAGE_PORT}]},
        },
        {"serviceName": "tool", "podspec": {"nodeSelector": on("old"), "containers": [waiting(json!({}))]}},
    ]);
    machines
        .codeco(&["apply", "-f", &manifest(&machines, "mixed", &services, &json!({})), "--wait"])
        .unwrap();
    let await_page = |machine: &str| {
        let port = machines.address(machine, PAGE_PORT).unwrap();
        assert_eq!(until("the page", || request(port, "/")).lines().last(), Some("box 1"));
    };
    // The port opens only once the old lead has listed it.
    await_page("new");
    machines.codeco(&["exec", "-i", "mixed/tool", "--", "true"]).unwrap();
    machines.codeco(&["logs", "mixed/tool", "--since", "1m"]).unwrap();

    machines.say("the leader is upgraded, and gets the runtime containers without a drain");
    install(Path::new(&program()));
    change_runtime(&machines, "old", "containers");
    await_page("old");
    await_event(&machines, "it still runs as a process");
    machines.codeco(&["restart", "app/mixed"]).unwrap();
    let version = until("the tool to run in its image", || exec(&machines, "mixed/tool", "cat /etc/version"));
    assert_eq!(version, "1.37\n");

    machines.say("an agent leaves no container behind");
    change_runtime(&machines, "old", "process");
    until("the agent's refusal", || {
        let search = "grep 'copies of the runtime containers still run here' /var/log/codeco-agent.log";
        machines.run("old", search).map_err(|error| error.to_string())
    });
    change_runtime(&machines, "old", "containers");
    await_page("old");
}
