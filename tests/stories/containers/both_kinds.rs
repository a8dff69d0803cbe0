//! The example, unchanged, on Kubernetes and on both kinds of cluster at once.

use std::net::SocketAddr;

use codeco_tests::bed::{Bed, Machines, Names, Stock};
use codeco_tests::{MACHINES_AND_BED, Story, story};
use serde_json::json;

use super::{MAKE_CLAIM, PAGE_PORT, STEADY, await_page, example, nodes_of};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_one_manifest_runs_on_kubernetes_and_split_over_both_kinds, members: 16)
        .needs(&MACHINES_AND_BED)];

const CLUSTER: &str = "edge-1";
const NODE: &str = "edge-1-1";
const MACHINE: &str = "box";

/// Gives the cluster the example's claim, on a folder of its node.
fn make_claim(bed: &Bed) {
    bed.node(NODE).run(&["mkdir", "/var/lib/guestbook"]).unwrap();
    let here = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]});
    let volume = json!({
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": "/var/lib/guestbook"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    });
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    for (kind, spec) in [("PersistentVolume", volume), ("PersistentVolumeClaim", claim)] {
        let object =
            json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "guestbook"}, "spec": spec});
        bed.apply(CLUSTER, &object).unwrap();
    }
}

fn long_one_manifest_runs_on_kubernetes_and_split_over_both_kinds() {
    let mut bed = Bed::start().unwrap();
    bed.mirror_tags().unwrap();
    bed.add_cluster(CLUSTER, 1).unwrap();
    let machines = Machines::beside(&bed, Stock::Servers).unwrap();
    bed.mirror_images().unwrap();
    let _names = Names::serve(&bed).unwrap();
    bed.install_agents(CLUSTER, &[&format!("settings.CODECO_LEASE_MS={}", STEADY.as_millis())]).unwrap();
    let apply = || machines.codeco(&["apply", "-f", &example(), "--wait"]).unwrap();
    let delete = || machines.codeco(&["delete", "app/guestbook", "--wait"]).unwrap();
    let node_door = SocketAddr::from((bed.node(NODE).address(), PAGE_PORT));

    make_claim(&bed);
    apply();
    let on_kubernetes = await_page(node_door);
    until("the API to list the node port", || {
        let endpoints = machines.listed("endpoints").unwrap();
        let is_listed = endpoints.iter().any(|row| row["kind"] == "NodePort" && row["port"] == PAGE_PORT);
        if is_listed { Ok(()) } else { Err(format!("{endpoints:?}")) }
    });
    bed.say("it runs on Kubernetes");
    delete();

    machines.bed(&["add", MACHINE]).unwrap();
    machines.start_agent(MACHINE, "edge-2", STEADY).unwrap();
    let doors = [node_door, machines.address(MACHINE, PAGE_PORT).unwrap()];
    let split = |database: &str| {
        apply();
        assert_eq!(nodes_of(&machines, "guestbook/db"), [database]);
        for service in ["guestbook/web", "guestbook/app"] {
            let mut nodes = nodes_of(&machines, service);
            nodes.sort();
            assert_eq!(nodes, [MACHINE, NODE], "{service}");
        }
        let [page, same] = doors.map(await_page);
        assert_eq!(page, same, "both kinds read one database");
        page
    };
    assert_eq!(split(NODE), on_kubernetes);
    bed.say("a container on the machine reads the database in a pod");
    delete();

    bed.kubectl(CLUSTER, &["delete", "persistentvolumeclaim", "guestbook"]).unwrap();
    machines.run(MACHINE, MAKE_CLAIM).unwrap();
    assert_ne!(split(MACHINE), on_kubernetes, "this database is a new one");
    bed.say("a pod reads the database on the machine");
}
