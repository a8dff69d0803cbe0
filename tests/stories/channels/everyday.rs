//! Channels on a healthy network: what they pass on, who may use them, and the examples.

use std::process::Command;

use codeco_console::local::get;
use codeco_protocol::api::EventView;
use codeco_tests::netlab::Place;
use codeco_tests::{CHANNELS, Fleet, Story, story};
use serde_json::json;

use super::{Pair, await_channel, figure, lab, nodes_of, now};
use crate::stage::{until, workspace};

pub(crate) const STORIES: &[Story] = &[
    story!(only_its_ends_use_a_channel_for_streams_and_datagrams, members: 4).needs(&CHANNELS),
    story!(examples_stream_and_serve_across_clusters_while_a_server_moves, members: 7).needs(&CHANNELS),
];

fn only_its_ends_use_a_channel_for_streams_and_datagrams() {
    let mut lab = lab(2, 1, &[]);
    let fleet = &lab.fleet;
    let pair = Pair::new(fleet, "pair", ["edge-1", "edge-2"]).apply(fleet);
    let found = pair.begin(&json!(["basics"])).result();
    let expected = json!({
        "byName": lab.lab.address(Place::Agent(1)), "afterHalfClose": 1 << 18, "isReset": true, "echoed": [0, 100, 20_000],
        "done": true,
    });
    assert_eq!(found, expected);
    assert!(await_channel(fleet, "pair", |_| true).sent.0 > 1 << 18);
    let table = fleet.codeco(&["get", "channels"]).unwrap();
    assert!(table.contains("pair/data") && table.contains("edge-2/node-1"), "{table}");
    let metrics = get(fleet.local.agents()[0].http(), "/metrics").unwrap().1;
    assert!(
        metrics.contains(r#"codeco_channel_up{app_namespace="default",app="pair",channel="data"} 1"#),
        "{metrics}"
    );

    // A neighbour knows the address, and claims the sender's names and channels in its environment.
    let entrance = pair.begin(&json!(["who"])).result()["entrance"].clone();
    let replicas = fleet.running().unwrap();
    let sender = replicas.iter().find(|replica| replica.service.as_str() == "client").unwrap().pid.unwrap();
    let environ = std::fs::read_to_string(format!("/proc/{sender}/environ")).unwrap();
    let label = environ.split('\0').find_map(|entry| entry.strip_prefix("CODECO_REPLICA=")).unwrap();
    let claims = environ.split('\0').filter(|entry| entry.starts_with("CODECO_")).map(str::to_owned);
    let mut forger = Pair::new(fleet, "forger", ["edge-1", "edge-2"]).calling("pair");
    let service = forger.manifest["spec"]["codecoapp-msspec"][0].as_object_mut().unwrap();
    service.remove("serviceChannels");
    let command = service["podspec"]["containers"][0]["command"].as_array_mut().unwrap();
    let prefix = ["env".to_owned(), format!("CODECO_INIT_FOR={label}")].into_iter().chain(claims);
    command.splice(..0, prefix.map(|word| word.replace('$', "$$").into()));
    let error = forger.apply(fleet).begin(&json!(["who", entrance])).error();
    assert!(error.contains("ConnectionResetError"), "{error}");
    until("an event names the refusal", || {
        let events: Vec<EventView> = fleet.get("events").map_err(|error| error.to_string())?;
        let is_refusal = |it: &EventView| {
            it.reason == "ChannelRefused" && it.message.contains("no copy of the channel's sender")
        };
        if events.iter().any(is_refusal) { Ok(()) } else { Err(format!("{events:?}")) }
    });

    // A second server on that node never listens. Its port is the first one's, which its channel must not reach.
    let mut twin = Pair::new(fleet, "twin", ["edge-1", "edge-2"]);
    twin.manifest["spec"]["codecoapp-msspec"][1]["podspec"]["containers"][0]["command"] =
        json!(["sleep", "1000"]);
    let twins_call = twin.apply(fleet).begin(&json!(["who"]));
    // Another application has a channel there, but the server declares no port.
    let other = Pair::new(fleet, "other", ["edge-1", "edge-2"]).calling("pair").apply(fleet);
    assert!(other.begin(&json!(["who"])).error().contains("ConnectionResetError"));
    let problem = await_channel(fleet, "other", |view| view.failed == 1).problem.unwrap();
    assert!(problem.contains("port 9000 of pair/server is closed to other/client"), "{problem}");
    assert!(twins_call.error().contains("ConnectionResetError"));
    let problem = await_channel(fleet, "twin", |view| view.failed == 1).problem.unwrap();
    assert!(problem.contains("port 9000 of twin/server: another program of the node holds it"), "{problem}");

    // The address outlasts the sender's agent, and a call waits for the next.
    lab.fleet.local.kill_agent(0);
    let waiting = pair.begin(&json!(["who"]));
    waiting.until("the call has begun", |found| found["entrance"].is_array());
    lab.fleet.local.start_agent(0).unwrap();
    assert!(waiting.result()["who"].is_string());
    lab.wait_ready().unwrap();
    assert_eq!(pair.begin(&json!(["who"])).result()["entrance"], entrance);
}

fn apply_example(fleet: &Fleet, name: &str) {
    let file = workspace(&format!("deploy/examples/{name}.yaml"));
    fleet.codeco(&["apply", "--wait", "-f", file.to_str().unwrap()]).unwrap();
}

fn examples_stream_and_serve_across_clusters_while_a_server_moves() {
    let lab = lab(2, 2, &[]);
    let fleet = &lab.fleet;
    apply_example(fleet, "bookshop");
    let agent_of = |service: &str| {
        let node = nodes_of(fleet, service).remove(0);
        fleet.local.agents().iter().position(|agent| agent.full_name() == node).unwrap()
    };
    assert_ne!(agent_of("page") / 2, agent_of("reviews") / 2, "they are in two clusters");
    let url = format!("http://{}:9080/", lab.lab.address(Place::Agent(agent_of("page"))));
    until("the page has the parts of all services", || {
        let output = Command::new("curl").args(["-s", "--noproxy", "*", &url]).output().unwrap();
        let page = String::from_utf8(output.stdout).unwrap();
        let is_whole = ["312 pages", "Hard to put down", "4 of 5"].iter().all(|part| page.contains(part));
        if is_whole { Ok(()) } else { Err(page) }
    });

    apply_example(fleet, "media-channel");
    // Each line is the time of a request, then «segment N from NODE: complete».
    let await_segments = |node: &str| {
        let wanted = format!("from {}: complete", node.split_once('/').unwrap().1);
        until(&format!("three segments have come from {node}"), || {
            let log = fleet.codeco(&["logs", "media-channel/viewer-0"]).map_err(|error| error.to_string())?;
            let times: Vec<f64> = log
                .lines()
                .filter(|line| line.ends_with(&wanted))
                .map(|line| line.split(' ').next().unwrap().parse().unwrap())
                .collect();
            if times.len() >= 3 { Ok((times[0], log)) } else { Err(log) }
        })
    };
    let old = nodes_of(fleet, "origin").remove(0);
    let (first, _) = await_segments(&old);
    let mut drain = fleet.spawn_codeco(&["drain", &old]).unwrap();
    let (new, ready) = until("the origin is ready on another node", || {
        let replicas = fleet.replicas().map_err(|error| error.to_string())?;
        let origin =
            replicas.iter().find(|it| it.service.as_str() == "origin" && it.ready).ok_or("not ready")?;
        let node = format!("edge-1/{}", origin.node.as_ref().unwrap());
        if node == old { Err(node) } else { Ok((node, now())) }
    });
    assert!(drain.wait().unwrap().success());
    let (followed, log) = await_segments(&new);
    let since_first =
        log.lines().filter(|line| line.split(' ').next().unwrap().parse::<f64>().unwrap() >= first);
    assert!(since_first.into_iter().all(|line| line.ends_with("complete")), "{log}");
    figure("from the origin being shown as ready to its first request, s", followed - ready, 1.0);
}
