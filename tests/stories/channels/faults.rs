//! Open connections while relays, hubs, leads and paths fail.

use std::time::Duration;

use codeco_membership::sites::position;
use codeco_protocol::api::{List, TrafficStatus, TrafficView};
use codeco_tests::netlab::{Fault, Place, Process};
use codeco_tests::{CHANNELS, Story, story};
use serde_json::json;

use super::{Pair, await_channel, figure, isolate, lab, now, number, size, slow};
use crate::second_hub::SecondHub;
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(file_and_websocket_outlive_path_relay_hub_and_leads, members: 8).needs(&CHANNELS),
    story!(channel_returns_after_each_cut_of_a_slow_and_lossy_link, members: 3).needs(&CHANNELS),
    story!(dead_cluster_gets_no_connections, members: 4).needs(&CHANNELS),
    story!(sites_that_all_restart_without_a_hub_find_each_other, members: 5).needs(&CHANNELS),
];

fn file_and_websocket_outlive_path_relay_hub_and_leads() {
    let second_udp = "10.99.0.1:7310";
    let mut lab = lab(2, 3, &["--hub", second_udp]);
    let (folder, first) = (lab.fleet.state().join("hub-2"), lab.fleet.local.hub_state());
    let start_second = || SecondHub::start(&folder, &first, second_udp.parse().unwrap(), "--relay-rate=1G");
    let mut second = Some(start_second());
    let nodes = until("both clusters have a leader", || {
        let nodes = lab.fleet.nodes().unwrap();
        if nodes.iter().filter(|node| node.lead).count() == 2 { Ok(nodes) } else { Err(format!("{nodes:?}")) }
    });
    let agent_in = |cluster: usize, lead| {
        (3 * cluster..3 * cluster + 3).find(|agent| nodes[*agent].lead == lead).unwrap()
    };
    let (ends, leads) = ([0, 1].map(|it| agent_in(it, false)), [0, 1].map(|it| agent_in(it, true)));
    let names = ends.map(|agent| lab.fleet.local.agents()[agent].full_name());
    let await_hubs = |lab: &codeco_tests::netlab::LabFleet| {
        until("both ends are connected to both hubs", || {
            let links: Vec<serde_json::Value> = lab.fleet.get("links").map_err(|error| error.to_string())?;
            let is_to_hub = |link: &&serde_json::Value| {
                names.iter().any(|name| link["from"] == *name)
                    && link["status"] == "Up"
                    && link["to"].as_str().unwrap().starts_with("hub")
            };
            if links.iter().filter(is_to_hub).count() == 4 { Ok(()) } else { Err(format!("{links:?}")) }
        });
    };
    await_hubs(&lab);
    let pair = Pair::new(&lab.fleet, "pair", [&names[0], &names[1]]).apply(&lab.fleet);
    // The file takes longer than the story, until it is told to hurry.
    let blocks = size(600, 4_096);
    let (file, socket) =
        (pair.begin(&json!(["file", blocks, size(0.5, 0.05)])), pair.begin(&json!(["websocket", 0.02])));
    let go_on = |after: &str| {
        let before = number(&file.found()["blocks"]);
        socket.answered_after(now() + 1.5);
        let found = file.until("the file goes on", |found| number(&found["blocks"]) > before);
        assert!(found["done"].is_null(), "the file was still under way after {after}");
        println!("after {after}: longest gaps {} s and {} s", found["gap"], socket.found()["gap"]);
    };
    let via = |view: &TrafficView| view.receivers[0].via.clone();
    go_on("the start");
    await_channel(&lab.fleet, "pair", |view| view.status == TrafficStatus::Up && via(view).is_none());

    let cut = Fault::Cut { of: vec![Place::Agent(ends[0])], with: vec![Place::Agent(ends[1])] };
    let cut = cut.apply(&mut lab).unwrap();
    go_on("the cut of the direct path");
    // Each hub dies once, the one that relays first. The other has to relay then.
    let relay = via(&await_channel(&lab.fleet, "pair", |view| via(view).is_some())).unwrap();
    for is_second in [relay == "hub-2", relay != "hub-2"] {
        if is_second {
            drop(second.take());
            go_on("the death of the second hub");
            second = Some(start_second());
        } else {
            let killed = Fault::Kill(Process::Hub).apply(&mut lab).unwrap();
            go_on("the death of the first hub");
            killed.heal(&mut lab).unwrap();
            lab.wait_ready().unwrap();
        }
        await_hubs(&lab);
        go_on("the hub's return");
    }
    for lead in leads {
        let _killed = Fault::Kill(Process::Agent(lead)).apply(&mut lab).unwrap();
        go_on("the death of a leader");
    }
    cut.heal(&mut lab).unwrap();
    await_channel(&lab.fleet, "pair", |view| view.status == TrafficStatus::Up && via(view).is_none());

    // Without any hub, new connections are made too.
    drop(second);
    let _killed = Fault::Kill(Process::Hub).apply(&mut lab).unwrap();
    go_on("the death of both hubs");
    assert!(pair.begin(&json!(["who"])).result()["who"].is_string());
    let file = file.stop();
    assert_eq!(file["blocks"], blocks);
    figure("longest gap of the file, s", number(&file["gap"]), 1.0);
    figure("longest gap of the WebSocket, s", number(&socket.stop()["gap"]), 1.0);
}

fn channel_returns_after_each_cut_of_a_slow_and_lossy_link() {
    let mut lab = lab(2, 1, &[]);
    let pair = Pair::new(&lab.fleet, "pair", ["edge-1", "edge-2"]).apply(&lab.fleet);
    // It opens first: on such a link, a few losses in a row take a new trunk past a connection's deadline.
    let socket = pair.begin(&json!(["websocket", 0.1]));
    socket.answered_after(now());
    let _slow =
        [0, 1].map(|agent| slow(agent, Duration::from_secs(1), Duration::ZERO).apply(&mut lab).unwrap());
    let loss = Fault::Loss { of: vec![Place::Agent(0)], with: vec![Place::Agent(1), Place::Hub], percent: 7 };
    let _loss = loss.apply(&mut lab).unwrap();
    socket.answered_after(now());
    let mut waits = Vec::new();
    for round in 0..size(3, 100) {
        let cut = isolate(&lab, 0).apply(&mut lab).unwrap();
        // The cut is the fault, so its length is no wait for anything.
        std::thread::sleep(Duration::from_secs(if round % 25 == 24 { 40 } else { 1 + round % 4 }));
        cut.heal(&mut lab).unwrap();
        let healed = now();
        waits.push(socket.answered_after(healed) - healed);
        println!("cut {round}: back after {:.1} s", waits[waits.len() - 1]);
    }
    assert!(pair.begin(&json!(["who"])).result()["who"].is_string());
    waits.sort_by(f64::total_cmp);
    figure("from the end of a cut to an answer, median, s", waits[waits.len() / 2], 10.0);
    figure("the same at worst, s", waits[waits.len() - 1], 10.0);
}

fn dead_cluster_gets_no_connections() {
    let mut lab = lab(4, 1, &[]);
    let mut pair = Pair::new(&lab.fleet, "pair", ["edge-4", "any"]);
    let server = &mut pair.manifest["spec"]["placement"]["services"]["server"];
    (server["clusterSelector"], server["replicas"], server["spread"]) =
        (json!({ "tier": "edge" }), 2.into(), json!({ "maxPerNode": 1 }));
    let pair = pair.apply(&lab.fleet);
    let calls = pair.begin(&json!(["who_again"]));
    let found =
        calls.until("both servers answer", |found| found["last"].as_object().is_some_and(|it| it.len() == 2));
    let address = found["last"].as_object().unwrap().keys().next().unwrap().clone();
    let agent = (0..3).find(|agent| lab.lab.address(Place::Agent(*agent)).to_string() == address).unwrap();
    let name = lab.fleet.local.agents()[agent].full_name();

    let cut = isolate(&lab, agent).apply(&mut lab).unwrap();
    let died = now();
    // The question goes to the sender's node alone, because the dead one would hold up the answer.
    until("the sender shows the dead cluster as down", || {
        let listed = lab.fleet.codeco(&["get", "channels", "--cluster", "edge-4", "-o", "json"]).unwrap();
        let views = serde_json::from_str::<List<TrafficView>>(&listed).unwrap().items;
        let is_used = views[0].receivers.iter().any(|it| it.node == name && it.status != TrafficStatus::Down);
        if is_used { Err(format!("{views:?}")) } else { Ok(()) }
    });
    figure("until the dead cluster is shown as down, s", now() - died, 3.0);
    let (shown, latest) = (now(), |found: &serde_json::Value| {
        found["last"].as_object().unwrap().values().map(number).fold(0.0, f64::max)
    });
    calls.until("the other server answers", |found| latest(found) > shown);
    cut.heal(&mut lab).unwrap();
    calls.until("the first server answers again", |found| number(&found["last"][&address]) > shown);
    let found = calls.stop();
    figure("longest time without an answer, s", number(&found["gap"]), 3.0);
    figure("connections that failed", number(&found["failed"]), 0.0);
}

fn sites_that_all_restart_without_a_hub_find_each_other() {
    let mut lab = lab(4, 1, &["--neighbours", "2"]);
    let mut ring = ["edge-1", "edge-2", "edge-3", "edge-4"];
    ring.sort_by_key(|cluster| position(&cluster.parse().unwrap()));
    // The neighbour has had no call, so only the leads' connection tells it of the sender. The far site has had
    // one, and its lead has no connection to the sender's.
    let near = Pair::new(&lab.fleet, "near", [ring[0], ring[1]]).apply(&lab.fleet);
    let far = Pair::new(&lab.fleet, "far", [ring[0], ring[2]]).apply(&lab.fleet);
    let call = |pair: &Pair| {
        let calls = pair.begin(&json!(["who_again"]));
        calls.until("the server answers", |found| found["last"].as_object().is_some_and(|it| !it.is_empty()));
        calls.stop();
    };
    call(&far);
    for (cluster, words) in [(ring[0], "\"server\""), (ring[1], ring[0]), (ring[2], "\"client\"")] {
        let agents = lab.fleet.local.agents();
        let agent = agents.iter().find(|agent| agent.cluster == cluster).unwrap();
        until("the agent has saved what the hub has told it", || {
            let saved = std::fs::read_to_string(agent.state.join("sites.json")).unwrap_or_default();
            if saved.contains(words) && saved.contains("\"far\"") == (cluster != ring[1]) {
                Ok(())
            } else {
                Err(saved)
            }
        });
    }

    let _hub = Fault::Kill(Process::Hub).apply(&mut lab).unwrap();
    let killed: Vec<_> =
        (0..4).map(|agent| Fault::Kill(Process::Agent(agent)).apply(&mut lab).unwrap()).collect();
    for agent in killed {
        agent.heal(&mut lab).unwrap();
    }
    call(&near);
    call(&far);
}
