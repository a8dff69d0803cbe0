//! The things that a node finds by itself: labels that change while it runs, and its devices and files.

use std::path::Path;
use std::time::{Duration, Instant};

use codeco_console::local::RuntimeKind;
use codeco_tests::{Story, story};
use rustix::fs::{CWD, FileType, Mode};
use serde_json::json;

use crate::stage::{Stage, scripts, until};

pub(crate) const STORIES: &[Story] =
    &[story!(node_follows_its_files_and_devices_without_a_restart, members: 3)];

/// The node with the folders. The other one leads.
const NODE: &str = "edge-1/node-2";
const GPU_LABEL: &str = "feature.node.kubernetes.io/gpu";
/// Time for which a starting agent keeps the labels of its last run.
const LABELS_KEPT_FOR: Duration = Duration::from_secs(10);

fn write(root: &Path, file: &str, text: &str) {
    let path = root.join(file);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, text).unwrap();
}

fn await_selected(stage: &Stage, selector: &str, count: usize) {
    until(&format!("{count} nodes with {selector}"), || {
        let nodes = stage.list(&["get", "nodes", "-l", selector]);
        if nodes.len() == count { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

/// Waits until the hub lists exactly these sources, each as `CLASS/ID:STATE`.
#[track_caller]
fn await_sources(stage: &Stage, expected: &str) {
    until(expected, || {
        let text = |source: &serde_json::Value| {
            let [class, id, state] = ["class", "id", "state"].map(|field| source[field].as_str().unwrap());
            format!("{class}/{id}:{state}")
        };
        let mut found: Vec<String> = stage.list(&["get", "sources"]).iter().map(text).collect();
        found.sort();
        if found.join(" ") == expected { Ok(()) } else { Err(found.join(" ")) }
    });
}

fn node_follows_its_files_and_devices_without_a_restart() {
    let folder = codeco_tests::folder("features-").unwrap();
    let root = folder.path();
    write(root, "agent.toml", "labels = ['line=a']");
    std::fs::create_dir(root.join("sys")).unwrap();
    let mut stage = Stage::with(1, 2, RuntimeKind::Simulated, Vec::new(), |fleet| {
        fleet.omit_agent_option(1, "--label");
        fleet
            .add_agent_args(1, ["--data-source", "scale=tcp://me:hunter2@scale", "--resource", "a.io/gpu=1"]);
        for (option, name) in
            [("--config", "agent.toml"), ("--features-dir", "features"), ("--sysfs-root", "sys")]
        {
            fleet.add_agent_args(1, [option, root.join(name).to_str().unwrap()]);
        }
    });
    stage.clusters_ready();
    labels_place_a_replica_and_outlast_a_restart(&mut stage, root);
    sources_come_and_go_and_a_hanging_connector_harms_no_other(&stage, root);
}

fn labels_place_a_replica_and_outlast_a_restart(stage: &mut Stage, root: &Path) {
    await_selected(stage, "codeco.he-codeco.eu/sources=true", 2);
    let labels = json!({
        GPU_LABEL: "true", "line": "b", "fact/runtime": "simulated", "data-source/scale": "tcp://***@scale",
    });
    let placement = json!({ "each": "node", "nodeSelector": labels });
    let mut pinned = scripts("pinned", &[("main", "sleep 1000", json!({}))], &placement);
    pinned["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["resources"] =
        json!({ "limits": { "a.io/gpu": 1 } });
    stage.run_with(&["apply", "-f", "-"], &pinned.to_string()).ok();
    write(root, "features/gpu", "gpu\ntopology.kubernetes.io/region=us\n");
    write(root, "agent.toml", "labels = ['line=b']");
    stage.event(NODE, "LabelsRefused", "gpu:2: ", 1);
    // An application without a replica counts as ready, so the replica must exist before its readiness is awaited.
    until(
        "the node to get its replica",
        || {
            if stage.tokens().len() == 1 { Ok(()) } else { Err(String::new()) }
        },
    );
    let tokens = stage.replicas_ready();
    assert_eq!(tokens.len(), 1, "{tokens:?}");
    assert!(tokens.values().all(|place| place.starts_with(NODE)), "{tokens:?}");

    // The file's writer starts later than the agent.
    let mut starts = 0;
    let own = until("a start that is answered while the labels are kept", || {
        starts += 1;
        stage.fleet.kill_agent(1);
        write(root, "features/gpu", "");
        let began = Instant::now();
        stage.fleet.start_agent(1).unwrap();
        stage.fleet.wait_agent(1).unwrap();
        let own = stage.run_at(1, &["get", "nodes", "-l", GPU_LABEL]).ok();
        let took = began.elapsed();
        write(root, "features/gpu", &format!("gpu\nwritten={starts}\n"));
        await_selected(stage, &format!("feature.node.kubernetes.io/written={starts}"), 1);
        if took < LABELS_KEPT_FOR { Ok(own) } else { Err(format!("it took {took:?}")) }
    });
    assert!(own.contains("node-2"), "{own}");

    std::fs::remove_file(root.join("features/gpu")).unwrap();
    until("the replica to end with its label", || {
        let tokens = stage.tokens();
        if tokens.is_empty() { Ok(()) } else { Err(format!("{tokens:?}")) }
    });
}

fn sources_come_and_go_and_a_hanging_connector_harms_no_other(stage: &Stage, root: &Path) {
    let classes = [
        ("camera", "{usb: {vendor: '046d'}, nodes: 'line=b'}"),
        ("gpu", "{resource: a.io/gpu}"),
        ("plc", "{folder: {}, nodes: 'tier=edge'}"),
    ];
    let document = |(name, spec)| {
        format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: SourceClass\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        )
    };
    stage.run_with(&["apply", "-f", "-"], &classes.map(document).join("---\n")).ok();
    let with = |camera: &str, plc: &str| format!("camera/C1:{camera} gpu/{NODE}/0:Fresh plc/7:{plc}");
    write(root, "sys/devices/usb1/1-1/idVendor", "046d\n");
    write(root, "sys/devices/usb1/1-1/serial", "C1\n");
    std::fs::create_dir_all(root.join("sys/bus/usb/devices")).unwrap();
    let link = root.join("sys/bus/usb/devices/1-1");
    std::os::unix::fs::symlink("../../../devices/usb1/1-1", &link).unwrap();
    write(root, "features/plc.json", r#"{"class": "plc", "id": "7"}"#);
    await_sources(stage, &with("Fresh", "Fresh"));

    write(root, "features/plc.json", "[\n{\"class\": \"p");
    stage.event(NODE, "ConnectorProblem", "plc.json:2: ", 1);
    stage.await_output(&["doctor"], "1 of 1 fresh; plc.json:2: ");

    // Opening a pipe blocks, as reading the attribute of a device that is stuck does.
    let stuck = root.join("sys/devices/usb1/1-1/product");
    rustix::fs::mknodat(CWD, &stuck, FileType::Fifo, Mode::RWXU, 0).unwrap();
    write(root, "features/plc.json", r#"{"class": "plc", "id": "7", "state": "stale"}"#);
    await_sources(stage, &with("Unknown", "Stale"));
    assert_eq!(stage.metric(NODE, r#"codeco_source_connector_blind{class="camera"}"#), 1.0);
    stage.event(NODE, "ConnectorFailed", "hangs", 1);
    stage.nodes_ready();
    let writer = std::fs::File::create(&stuck).unwrap();
    std::fs::remove_file(&stuck).unwrap();
    drop(writer);
    await_sources(stage, &with("Fresh", "Stale"));

    std::fs::remove_file(&link).unwrap();
    await_sources(stage, &with("Gone", "Stale"));
    stage.event(NODE, "SourceGone", "camera/C1", 1);
    write(root, "agent.toml", "");
    await_sources(stage, &format!("gpu/{NODE}/0:Fresh plc/7:Stale"));
}
