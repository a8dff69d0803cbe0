//! Datagrams through a channel: a real DNS server, bursts, closed sockets and reused ports.

use codeco_console::local::get;
use codeco_protocol::api::{EventView, LossReason, TrafficView};
use codeco_tests::{DNS_CHANNELS, Fleet, Story, story};
use serde_json::json;

use super::{Job, Pair, await_channel, lab_with_groups, number};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(datagrams_all_arrive_or_are_counted_and_no_stranger_continues_a_flow, members: 4)
        .needs(&DNS_CHANNELS),
    story!(long_dnsmasq_answers_100_000_queries_each_from_its_own_socket, members: 4).needs(&DNS_CHANNELS),
];

/// Starts a client, and dnsmasq on another node. That has no upstream, and listens only at `address`.
fn resolver(fleet: &Fleet, name: &str, address: &str, port: u16) -> Pair {
    let file = fleet.state().join(format!("{name}.conf"));
    let settings =
        format!("port={port}\nlisten-address={address}\nbind-interfaces\naddress=/test/192.0.2.7\n");
    std::fs::write(&file, settings).unwrap();
    let mut pair = Pair::new(fleet, name, ["edge-1", "edge-2"]);
    pair.channel()["otherService"]["port"] = port.into();
    let own_file = format!("--conf-file={}", file.display());
    pair.manifest["spec"]["codecoapp-msspec"][1]["podspec"]["containers"][0]["command"] =
        json!(["/usr/sbin/dnsmasq", "--no-daemon", "--no-resolv", "--no-hosts", own_file]);
    pair.apply(fleet)
}

/// Waits for the answers in steps, so that only a standstill is too slow.
fn await_answers(job: &Job, queries: u32) {
    for step in (0..queries).step_by(500) {
        job.until("more queries are answered", |found| number(&found["answered"]) >= f64::from(step));
    }
    assert_eq!(job.result()["answered"], queries);
}

fn assert_nothing_lost(fleet: &Fleet, app: &str) {
    let view = await_channel(fleet, app, |view| view.connections == 0);
    assert_eq!((view.failed, view.dropped), (0, 0), "{view:?}");
}

fn dropped(view: &TrafficView, reason: LossReason) -> u64 {
    view.losses.iter().filter(|loss| loss.reason == reason).map(|loss| loss.datagrams).sum()
}

fn datagrams_all_arrive_or_are_counted_and_no_stranger_continues_a_flow() {
    let lab = lab_with_groups();
    let fleet = &lab.fleet;
    // Neither address is the node's own.
    for (name, address, port, queries) in [("six", "::1", 5306, 3_000), ("four", "127.0.0.1", 5304, 20)] {
        await_answers(&resolver(fleet, name, address, port).begin(&json!(["queries", queries])), queries);
        assert_nothing_lost(fleet, name);
    }

    let pair = Pair::new(fleet, "pair", ["edge-1", "edge-2"]).apply(fleet);
    assert_eq!(pair.begin(&json!(["burst"])).result()["echoed"], 300);
    pair.begin(&json!(["send_and_close", 50])).result();
    await_channel(fleet, "pair", |_| pair.begin(&json!(["marks"])).result()["marks"] == 50);
    assert_nothing_lost(fleet, "pair");

    // A program without a channel takes the port of a socket that has a flow.
    let mut stranger = Pair::new(fleet, "stranger", ["edge-1", "edge-2"]).calling("pair");
    stranger.manifest["spec"]["codecoapp-msspec"][0].as_object_mut().unwrap().remove("serviceChannels");
    let stranger = stranger.apply(fleet);
    let owner = pair.begin(&json!(["hold"]));
    let held = owner.until("the socket has a flow", |found| found["port"].is_number());
    let heir = stranger.begin(&json!(["inherit", held["port"], held["entrance"]]));
    owner.stop();
    await_channel(fleet, "pair", |view| dropped(view, LossReason::Stranger) == 2);
    assert_eq!(heir.stop()["answers"], 0);
    assert_eq!(pair.begin(&json!(["marks"])).result()["marks"], 50);
    let table = fleet.codeco(&["get", "channels", "pair/data", "-o", "wide"]).unwrap();
    assert!(table.contains("stranger=2"), "{table}");
    let metrics = get(fleet.local.agents()[0].http(), "/metrics").unwrap().1;
    let labels = r#"{app_namespace="default",app="pair",channel="data",reason="stranger"}"#;
    assert!(metrics.contains(&format!("codeco_channel_datagrams_dropped_total{labels} 2")), "{metrics}");
    until("an event names the refusal", || {
        let events: Vec<EventView> = fleet.get("events").map_err(|error| error.to_string())?;
        let is_refusal =
            |it: &EventView| it.reason == "ChannelRefused" && it.message.contains("dropped datagrams");
        if events.iter().any(is_refusal) { Ok(()) } else { Err(format!("{events:?}")) }
    });
}

fn long_dnsmasq_answers_100_000_queries_each_from_its_own_socket() {
    let lab = lab_with_groups();
    let pair = resolver(&lab.fleet, "dns", "127.0.0.1", 5300);
    await_answers(&pair.begin(&json!(["queries", 100_000])), 100_000);
    assert_nothing_lost(&lab.fleet, "dns");
    // More sockets stay open than an agent has places, so old flows make room at both ends.
    await_answers(&pair.begin(&json!(["queries", 9_000, "keep"])), 9_000);
    assert_nothing_lost(&lab.fleet, "dns");
}
