//! The hub of an installation is stopped, and a context that was imported from it runs the commands of the
//! tour. `CODECO_OUTAGE_SECONDS` repeats them for that long.

use std::path::Path;
use std::time::{Duration, Instant};

use codeco_tests::netlab::OwnNetwork;
use codeco_tests::{KUBERNETES_IN_NETWORKS, Story, story, until};

use super::life::{NODES, WEB, install_both, pods, start_agents, wait_ready};
use super::stage::{Addresses, Stage};

pub(crate) const STORIES: &[Story] =
    &[story!(commands_of_the_tour_work_while_the_hub_is_stopped, members: 8).needs(&KUBERNETES_IN_NETWORKS)];

const NODE: &str = "edge/node-3.edge.internal";

/// Runs a command line, split at spaces, and requires `expected` in its output.
fn expect(stage: &Stage, line: &str, expected: &str) {
    let output = stage.codeco(&line.split(' ').collect::<Vec<_>>());
    let output = output.unwrap_or_else(|error| panic!("codeco {line}: {error}"));
    assert!(output.contains(expected), "codeco {line}: {output}");
}

/// The commands that change nothing.
fn look(stage: &Stage, manifest: &str) {
    for (line, expected) in [
        ("get nodes", "node-3.edge.internal"),
        ("get clusters", "edge"),
        ("get apps", "web"),
        ("get replicas", "front"),
        ("get links", "node-1.edge.internal"),
        ("get certs", "node-1.edge.internal"),
        ("explain app/web", "front"),
        (&format!("explain app/web --service front --why-not node/{NODE}"), "node-3.edge.internal"),
        (&format!("plan -f {manifest}"), "front"),
    ] {
        expect(stage, line, expected);
    }
    // Played nodes have no kubelet and so no logs. This error comes from the agent of the replica's node.
    let logs = stage.codeco(&["logs", "app/web", "front"]).unwrap_err();
    assert!(logs.contains("the log of container \"nginx\""), "{logs}");
    // `doctor` fails, and must name the reason.
    let doctor = stage.command(&["doctor"]).output().unwrap();
    let report = String::from_utf8_lossy(&doctor.stdout);
    assert!(report.contains("hub") && report.contains("node-1.edge.internal"), "{doctor:?}");
}

/// The commands that change something, and those that undo it. `changed` is another version's manifest, with
/// the first number of replicas.
fn change(stage: &Stage, changed: &Path) {
    expect(stage, "scale app/web --service front --replicas 5 --wait", "web");
    expect(stage, &format!("apply -f {} --wait", changed.display()), "web");
    expect(stage, "history app/web", "(present)");
    expect(stage, "rollback app/web --wait", "web");
    expect(stage, &format!("drain {NODE}"), "node-3");
    expect(stage, &format!("uncordon {NODE}"), "node-3");
    expect(stage, "rebalance edge", "edge");
}

fn commands_of_the_tour_work_while_the_hub_is_stopped() {
    // A hub names no agent that has a loopback address.
    let _network = OwnNetwork::enter().unwrap();
    let stage = Stage { addresses: Addresses(OwnNetwork::LOCAL), ..Stage::start(NODES) };
    let mut hub = install_both(&stage, "exposeApi=true");
    let _agents = start_agents(&stage, "codeco");
    let manifest = WEB.replace("replicas: 3", "replicas: 3, adoptAfter: 5s");
    stage.cluster.kubectl(&["apply", "-f", "-"], &manifest).unwrap();
    wait_ready(&stage);
    let file = stage.folder.path().join("other.yaml");
    // The name of a Service belongs to one application.
    let other = manifest
        .replace("name: web", "name: other")
        .replace("podspec:", "service: {name: other}\n    podspec:");
    std::fs::write(&file, other).unwrap();
    let file = file.to_str().unwrap();
    let changed = stage.folder.path().join("changed.yaml");
    std::fs::write(&changed, manifest.replace("adoptAfter: 5s", "adoptAfter: 6s")).unwrap();
    expect(&stage, "get nodes", "node-3");
    // That command registered the key of its token, which the hub then sends out.
    for node in 1..=NODES {
        let keys = format!("agent/node-{node}.edge.internal/agent/hub-tokens.scoped.json");
        let stored = until("the agent has the token's key", || {
            std::fs::read(stage.folder.path().join(&keys)).map_err(|error| error.to_string())
        });
        stored.unwrap();
    }

    hub.stop();
    let stopped = Instant::now();
    look(&stage, file);
    let adopted = until("an agent is the application's home", || {
        let listed = stage.codeco(&["get", "events"])?;
        if listed.contains("AppAdopted") { Ok(()) } else { Err(listed) }
    });
    adopted.unwrap();
    let outage = std::env::var("CODECO_OUTAGE_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
    for round in 1.. {
        change(&stage, &changed);
        look(&stage, file);
        println!("round {round} ended {:.0?} after the hub", stopped.elapsed());
        if stopped.elapsed() > Duration::from_secs(outage) {
            break;
        }
    }
    expect(&stage, "scale app/web --service front --replicas 4 --wait", "web");
    expect(&stage, &format!("apply -f {file} --wait"), "created");
    let running = pods(&stage);
    assert_eq!(running.len(), 4);

    hub.start();
    hub.wait();
    let relearned = until("the hub reports the application as it was changed", || {
        let status =
            stage.cluster.kubectl(&["get", "codecoapp", "web"], "").map_err(|error| error.to_string())?;
        let listed = stage.codeco(&["get", "apps"])?;
        let is_whole = status.contains("4/4") && listed.contains(" 4/4 ") && listed.contains(" 3/3 ");
        if is_whole { Ok(()) } else { Err(status + &listed) }
    });
    relearned.unwrap();
    assert_eq!(pods(&stage), running, "no pod is lost or doubled");
}
