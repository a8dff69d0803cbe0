//! Callers that have gone before their agent looks, and receivers that are not ready.

use std::fs;

use codeco_protocol::api::{LossReason, TrafficView};
use codeco_tests::netlab::{Fault, LabFleet, Process};
use codeco_tests::{NOTED_CALLS, Story, never, story};
use serde_json::{Value, json};

use super::{Pair, await_channel, lab_with_groups};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(closed_sockets_pass_only_for_the_sender_and_only_to_a_ready_copy, members: 3).needs(&NOTED_CALLS),
    story!(receivers_own_name_and_port_lead_the_sender_alone_to_another_cluster, members: 3)
        .needs(&NOTED_CALLS),
];

/// Has `caller` send and close while its agent cannot look.
fn leave_notes(lab: &mut LabFleet, caller: &Pair, name: &str, entrance: &Value) {
    let paused = Fault::Pause(Process::Agent(0)).apply(lab).unwrap();
    caller.begin(&json!(["leave_notes", name, entrance])).result();
    paused.heal(lab).unwrap();
}

fn await_notes(pair: &Pair, expected: &[&str]) {
    until(&format!("the server has just the notes {expected:?}"), || {
        let found = pair.begin(&json!(["notes"])).result();
        if found["notes"] == json!(expected) { Ok(()) } else { Err(found.to_string()) }
    });
}

fn losses(view: &TrafficView, reason: LossReason) -> u64 {
    let counts = view.losses.iter().filter(|it| it.reason == reason);
    counts.map(|it| it.connections + it.datagrams).sum()
}

fn closed_sockets_pass_only_for_the_sender_and_only_to_a_ready_copy() {
    let mut lab = lab_with_groups();
    let mut pair = Pair::new(&lab.fleet, "pair", ["edge-1", "edge-2"]);
    let loaded = pair.jobs.join("loaded");
    fs::write(&loaded, "").unwrap();
    pair.manifest["spec"]["codecoapp-msspec"][1]["podspec"]["containers"][0]["readinessProbe"] =
        json!({ "exec": { "command": ["test", "-e", loaded] }, "periodSeconds": 1, "failureThreshold": 1 });
    let pair = pair.apply(&lab.fleet);
    let entrance = pair.begin(&json!(["who"])).result()["entrance"].clone();
    // The neighbour is a sender too, of a channel of its own.
    let neighbour =
        Pair::new(&lab.fleet, "neighbour", ["edge-1", "edge-2"]).calling("pair").apply(&lab.fleet);

    let own = ["own-closed", "own-datagram", "own-reset"];
    leave_notes(&mut lab, &pair, "own", &entrance);
    await_notes(&pair, &own);
    leave_notes(&mut lab, &neighbour, "foreign", &entrance);
    await_channel(&lab.fleet, "pair", |view| losses(view, LossReason::Stranger) >= 3);
    await_notes(&pair, &own);

    fs::remove_file(&loaded).unwrap();
    until("the server is not ready", || {
        let replicas = lab.fleet.replicas().map_err(|error| error.to_string())?;
        replicas.into_iter().find(|it| it.service.as_str() == "server" && !it.ready).ok_or_else(String::new)
    });
    let before = await_channel(&lab.fleet, "pair", |_| true).connections;
    let waiting = pair.begin(&json!(["who"]));
    // Each look at the channel takes longer than a call to a server that is there.
    for _ in 0..3 {
        await_channel(&lab.fleet, "pair", |view| {
            never("a copy that is not ready answers", waiting.found()["who"].as_str());
            view.connections > before
        });
    }
    fs::write(&loaded, "").unwrap();
    assert!(waiting.result()["who"].is_string());

    // A new agent knows the copies that run. Its option lets no stranger pass whom the kernel has noted.
    lab.fleet.local.kill_agent(0);
    lab.fleet.local.add_agent_args(0, ["--closed-senders=deliver"]);
    lab.fleet.local.start_agent(0).unwrap();
    lab.wait_ready().unwrap();
    await_notes(&pair, &own);
    leave_notes(&mut lab, &pair, "later", &entrance);
    let all = [["later-closed", "later-datagram", "later-reset"], own].concat();
    await_notes(&pair, &all);
    leave_notes(&mut lab, &neighbour, "foreign", &entrance);
    await_channel(&lab.fleet, "pair", |view| losses(view, LossReason::Stranger) == 3);
    await_notes(&pair, &all);

    // The losses outlast their sender, as those of a job must outlast its run.
    lab.fleet.codeco(&["delete", "app/pair", "--wait"]).unwrap();
    let ended = await_channel(&lab.fleet, "pair", |view| view.receivers.is_empty());
    assert_eq!(losses(&ended, LossReason::Stranger), 3);
}

fn receivers_own_name_and_port_lead_the_sender_alone_to_another_cluster() {
    let mut lab = lab_with_groups();
    let mut pair = Pair::new(&lab.fleet, "pair", ["edge-1", "edge-2"]);
    // Only a declared port is open to other applications.
    pair.manifest["spec"]["codecoapp-msspec"][1]["podspec"]["containers"][0]["ports"] =
        json!([{ "containerPort": 9_000 }]);
    let pair = pair.apply(&lab.fleet);
    let found = pair.begin(&json!(["own_name"])).result();
    assert!(
        found["address"][0].as_str().unwrap().starts_with("127."),
        "the name leads past the channel: {found}"
    );
    assert_eq!(found["who"], pair.begin(&json!(["who"])).result()["who"]);
    assert!(found["isEchoed"] == true && found["isOtherPortRefused"] == true, "{found}");

    let neighbour =
        Pair::new(&lab.fleet, "neighbour", ["edge-1", "edge-2"]).calling("pair").apply(&lab.fleet);
    let own = ["own-closed", "own-datagram", "own-reset"];
    leave_notes(&mut lab, &pair, "own", &found["address"]);
    await_notes(&pair, &own);
    leave_notes(&mut lab, &neighbour, "foreign", &found["address"]);
    await_channel(&lab.fleet, "pair", |view| losses(view, LossReason::Stranger) >= 3);
    await_notes(&pair, &own);
    // The name of another application's receiver works too.
    assert_eq!(neighbour.begin(&json!(["own_name"])).result()["who"], found["who"]);
}
