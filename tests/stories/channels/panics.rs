//! A panic at every actor of a busy fleet, one after the other.

use codeco_console::local::get;
use codeco_protocol::api::{ReplicaPhase, ReplicaView};
use codeco_tests::netlab::{LabFleet, LabPlan};
use codeco_tests::{CHANNELS, Fleet, FleetShape, Lease, Story, app, story};
use serde_json::json;

use super::{Pair, now, number};
use crate::stage::{scripts, until};
use crate::supervision::{hub_api, panic_at_every_actor};

pub(crate) const STORIES: &[Story] =
    &[story!(every_actor_of_a_busy_fleet_comes_back_and_no_replica_stops, members: 4).needs(&CHANNELS)];

/// Returns a cluster of three nodes whose members all take faults.
fn lab_with_faults() -> LabFleet {
    let shape = FleetShape { clusters: 1, nodes: 3, lease: Lease::Long };
    let plan = LabPlan { seed: 1, shape, behind_nat: vec![], own_clock: vec![], small_disk: vec![] };
    let started = LabFleet::start_placed(&plan, |local| {
        local.add_hub_arg("--faults".into());
        for agent in 0..local.agents().len() {
            local.add_agent_args(agent, ["--faults", "--carbon-intensity", "300"]);
        }
    });
    started.unwrap()
}

/// The name, token, process and restarts of each replica that is not a job's, once all are ready.
fn processes(fleet: &Fleet) -> Vec<String> {
    until("all services are ready", || {
        let mut replicas: Vec<ReplicaView> = hub_api(fleet).list("replicas")?;
        replicas.retain(|replica| replica.service.as_str() != "job");
        let is_known = |replica: &ReplicaView| replica.ready && !replica.stale && replica.pid.is_some();
        let describe = |it: &ReplicaView| {
            format!("{}/{}-{} {:?} {:?} {}", it.app, it.service, it.index, it.token, it.pid, it.restarts)
        };
        // Three of each policy, and both ends of the channel.
        if replicas.len() == 8 && replicas.iter().all(is_known) {
            Ok(replicas.iter().map(describe).collect())
        } else {
            Err(format!("{replicas:#?}"))
        }
    })
}

/// Applies a job for `node`, and waits until its end is known at the hub.
fn run_job(fleet: &Fleet, name: &str, node: &str) {
    let pod = json!({ "restartPolicy": "OnFailure", "nodeSelector": { "kubernetes.io/hostname": node } });
    let manifest = scripts(name, &[("job", "true", json!({ "podspec": pod }))], &json!({ "replicas": 1 }));
    let file = fleet.write_manifest(name, &manifest.to_string()).unwrap();
    fleet.codeco(&["apply", "-f", &file]).unwrap();
    until(&format!("{name} is finished"), || {
        let mut replicas: Vec<ReplicaView> = hub_api(fleet).list("replicas")?;
        replicas.retain(|replica| replica.app.as_str() == name);
        let is_finished = replicas.first().is_some_and(|replica| replica.phase == ReplicaPhase::Finished);
        if is_finished { Ok(()) } else { Err(format!("{replicas:#?}")) }
    });
}

fn every_actor_of_a_busy_fleet_comes_back_and_no_replica_stops() {
    let lab = lab_with_faults();
    let fleet = &lab.fleet;
    let nodes = fleet.nodes().unwrap();
    let lead = nodes.iter().find(|node| node.lead).unwrap().name.to_string();
    let other = nodes.iter().find(|node| !node.lead).unwrap().name.to_string();
    let pair = Pair::new(fleet, "pair", [&format!("edge-1/{other}"), &format!("edge-1/{lead}")]).apply(fleet);
    let file = fleet.write_manifest("busy", &app("busy", 3, 3)).unwrap();
    fleet.codeco(&["apply", "--wait", "-f", &file]).unwrap();
    let traffic = pair.begin(&json!(["who_again"]));
    let before = processes(fleet);

    let http_of = |node: &str| fleet.local.agents().iter().find(|it| it.name == node).unwrap().http();
    let members = [
        ("hub".to_owned(), fleet.local.hub_http(), &other, "hub/pdlc/learner"),
        (format!("edge-1/{lead}"), http_of(&lead), &lead, "agent/netma/channels/lines"),
        (format!("edge-1/{other}"), http_of(&other), &other, "agent/swm/node/events"),
    ];
    let mut jobs = 0;
    for (member, http, node, one_of_its_actors) in members {
        let paths = panic_at_every_actor(fleet, &member, |subtree| {
            until(&format!("{member} is ready after {subtree}"), || match get(http, "/readyz") {
                Ok((200, _)) => Ok(()),
                other => Err(format!("{other:?}")),
            });
            jobs += 1;
            run_job(fleet, &format!("job-{jobs}"), node);
            let since = now();
            traffic.until(&format!("the channel carries bytes after {subtree}"), |found| {
                found["last"].as_object().is_some_and(|last| last.values().any(|at| number(at) > since))
            });
            assert_eq!(processes(fleet), before, "after {subtree} of {member}");
        });
        assert!(paths.iter().any(|path| path == one_of_its_actors), "{paths:?}");
    }
    traffic.stop();
}
