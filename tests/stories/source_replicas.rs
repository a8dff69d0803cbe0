//! A service with `each: source` in two clusters, as its operator sees it. The devices are entries in folders that
//! stand for sysfs.

use codeco_console::local::PlayedNode;
use codeco_protocol::api::{AppView, List, ReplicaView, SOURCES_AVAILABLE};
use codeco_protocol::sources::{Connector, Subsystem, Sysfs};
use codeco_tests::{FENCED, Fleet, FleetShape, Lease, Story, Watch, never, story};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::stage::{scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(each_device_gets_a_replica_that_follows_it_to_another_cluster, members: 3)];

const CLASS: &str = "meter";

fn list<T: DeserializeOwned>(fleet: &Fleet, kind: &str) -> Result<Vec<T>, String> {
    let text = fleet.codeco(&["get", kind, "-o", "json"]).map_err(|error| error.to_string())?;
    Ok(serde_json::from_str::<List<T>>(&text).unwrap().items)
}

/// Writes the manifest of a reader for each source of `class`, and returns its path.
fn manifest(fleet: &Fleet, class: &str) -> String {
    let placement = json!({"partitionPolicy": "fence", "each": "source", "needs": [{"source": class}]});
    let app = scripts("reader", &[(FENCED, "exec sleep 100000", json!({}))], &placement);
    fleet.write_manifest("reader", &app.to_string()).unwrap()
}

/// Waits until the ready replicas are exactly these, each as `INDEX SOURCE CLUSTER`.
fn await_replicas(fleet: &Fleet, expected: &[&str]) {
    until(&format!("the replicas {expected:?}"), || {
        let rows: Vec<ReplicaView> = list(fleet, "replicas")?;
        let line = |row: &ReplicaView| {
            Some(format!("{} {} {}", row.index, row.sources.first()?, row.cluster.as_ref()?))
        };
        let ready: Vec<String> = rows.iter().filter(|row| row.ready).filter_map(line).collect();
        if ready == expected { Ok(()) } else { Err(format!("{rows:#?}")) }
    });
}

/// Waits until the condition on the sources has this reason, and returns its message.
fn await_condition(fleet: &Fleet, reason: &str) -> String {
    until(&format!("the reason {reason}"), || {
        let apps: Vec<AppView> = list(fleet, "apps")?;
        let mut conditions = apps.iter().flat_map(|app| &app.conditions);
        let found = conditions.find(|it| it.kind == SOURCES_AVAILABLE && it.reason == reason);
        found.map(|it| it.message.clone()).ok_or_else(|| format!("{apps:#?}"))
    })
}

fn await_words(fleet: &Fleet, command: &[&str], words: &str) {
    until(&format!("{command:?} to say {words:?}"), || {
        let text = fleet.output_of(command).unwrap();
        if text.contains(words) { Ok(()) } else { Err(text) }
    });
}

fn each_device_gets_a_replica_that_follows_it_to_another_cluster() {
    let shape = FleetShape { clusters: 2, nodes: 1, lease: Lease::Long };
    let fleet = Fleet::start_placed(shape, false, |local| local.play_sources().unwrap()).unwrap();
    let watch = Watch::start(fleet.state());
    let nodes = PlayedNode::all_in(fleet.state());
    let (vendor, product) = (Some("1209".to_owned()), Some("0005".to_owned()));
    let connector = Connector::Sysfs(Sysfs { subsystem: Subsystem::Usb, vendor, product, class: None });
    let class = json!({
        "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": CLASS},
        "spec": {"usb": {"vendor": "1209", "product": "0005"}, "period": "1s", "settle": "1s"},
    });
    fleet.codeco(&["apply", "-f", &fleet.write_manifest("class", &class.to_string()).unwrap()]).unwrap();

    for command in ["plan", "apply"] {
        let refusal = fleet.codeco(&[command, "-f", &manifest(&fleet, "metre")]).unwrap_err().to_string();
        assert!(refusal.contains("did you mean \"meter\"?"), "{refusal}");
    }
    fleet.codeco(&["apply", "-f", &manifest(&fleet, CLASS)]).unwrap();
    await_condition(&fleet, "NoSource");

    nodes[0].plug(CLASS, &connector, "a").unwrap();
    await_replicas(&fleet, &["0 meter/a edge-1"]);
    nodes[1].plug(CLASS, &connector, "b").unwrap();
    await_replicas(&fleet, &["0 meter/a edge-1", "1 meter/b edge-2"]);
    await_condition(&fleet, "NoneMissing");

    nodes[0].unplug(CLASS, "a").unwrap();
    let message = await_condition(&fleet, "SourceMissing");
    assert!(message.contains("meter/a on node-1: gone"), "{message}");
    await_words(&fleet, &["describe", "app/reader"], "no other node has a working one");

    nodes[1].plug(CLASS, &connector, "a").unwrap();
    await_replicas(&fleet, &["0 meter/a edge-2", "1 meter/b edge-2"]);
    await_condition(&fleet, "NoneMissing");
    await_words(&fleet, &["explain", "app/reader"], "where it had lost its source: meter/a on node-1: gone");
    await_words(&fleet, &["get", "events"], "it leaves cluster edge-1, because edge-2 has a fresh source");
    let watched = watch.end();
    assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
    never("two copies of what may run once", &watched.doubles);
}
