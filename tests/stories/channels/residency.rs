//! Residency with real agents and real bytes: refused, released, and withdrawn while connections are open.

use codeco_console::local::get;
use codeco_protocol::api::{API_VERSION, EventView};
use codeco_protocol::demands::REGION_LABEL;
use codeco_tests::{CHANNELS, Fleet, Story, story};
use serde_json::{Value, json};

use super::{Pair, await_channel, lab, number};
use crate::stage::{codeco, until};

pub(crate) const STORIES: &[Story] =
    &[story!(bytes_of_a_bound_source_leave_their_region_only_on_a_release, members: 3).needs(&CHANNELS)];

/// Gives a document to a command that must succeed, and returns its warnings.
fn submit(fleet: &Fleet, arguments: &[&str], document: &Value) -> String {
    let output = codeco(fleet.contexts(), arguments, &document.to_string());
    assert_eq!(output.code, 0, "{output:?}");
    output.stderr
}

/// Puts `edge-1` in `eu` and `edge-2` in `us`. Returns the warnings once every member has the rules.
fn apply_rules(fleet: &Fleet, released: &Value) -> String {
    let site = |name: &str, region: &str| json!({ "names": [name], "labels": { REGION_LABEL: region } });
    let rules = json!({
        "apiVersion": API_VERSION, "kind": "FleetRules",
        "namespaces": [{ "names": ["default"], "podSecurity": "privileged" }],
        "clusters": [site("edge-1", "eu"), site("edge-2", "us")], "releasedChannels": released,
    });
    let warnings = submit(fleet, &["rules", "apply", "-f", "-"], &rules);
    until("every member has the rules", || {
        let shown = fleet.codeco(&["rules", "show", "-o", "json"]).map_err(|error| error.to_string())?;
        if shown.contains(r#""lagging": []"#) { Ok(()) } else { Err(shown) }
    });
    warnings
}

fn apply_class(fleet: &Fleet, spec: &Value) -> String {
    let class = json!({
        "apiVersion": API_VERSION, "kind": "SourceClass", "metadata": { "name": "press" }, "spec": spec,
    });
    submit(fleet, &["apply", "-f", "-"], &class)
}

fn await_event(fleet: &Fleet, text: &str) {
    until(&format!("an event says «{text}»"), || {
        let events: Vec<EventView> = fleet.get("events").map_err(|error| error.to_string())?;
        let is_wanted = |it: &EventView| it.reason == "ChannelForbidden" && it.message.contains(text);
        if events.iter().any(is_wanted) { Ok(()) } else { Err(format!("{events:?}")) }
    });
}

fn bytes_of_a_bound_source_leave_their_region_only_on_a_release() {
    let mut lab = lab(2, 1, &[]);
    let fleet = &lab.fleet;
    let release =
        json!([{ "namespace": "default", "from": "pair/client", "to": "pair/server", "reason": "sums" }]);
    apply_rules(fleet, &json!([]));
    apply_class(fleet, &json!({ "folder": {}, "residency": ["eu"] }));

    // The client in `us` would pull from the reader in `eu`.
    let mut pair = Pair::new(fleet, "pair", ["edge-2", "edge-1"]);
    pair.manifest["spec"]["placement"]["services"]["server"]["needs"] =
        json!([{ "source": "press", "preferred": true }]);
    let refusal = pair.try_apply(fleet).unwrap_err();
    assert!(refusal.contains("press → server → client, in us"), "{refusal}");
    apply_rules(fleet, &release);
    let pair = pair.apply(fleet);
    for command in ["describe", "explain"] {
        let shown = fleet.codeco(&[command, "app/pair"]).unwrap();
        assert!(shown.contains("stay in these regions: press → server\n"), "{shown}");
    }
    let (stream, datagrams) = (pair.begin(&json!(["file", 100_000, 0.1])), pair.begin(&json!(["echoes"])));
    stream.until("a block arrives", |found| number(&found["blocks"]) > 0.0);
    datagrams.until("a datagram comes back", |found| number(&found["echoed"]) > 0.0);

    // Open connections end with the release.
    let warnings = apply_rules(fleet, &json!([]));
    assert!(warnings.contains("this cuts channel data of app default/pair"), "{warnings}");
    let error = stream.error();
    assert!(error.contains("ConnectionResetError"), "{error}");
    let view = await_channel(fleet, "pair", |view| view.forbidden.is_some() && view.refused > 0);
    assert_eq!(view.forbidden.unwrap(), "residency: pair/client is in us, and the data must stay in eu");
    assert!(fleet.codeco(&["get", "channels"]).unwrap().contains("forbidden"));
    for command in ["status", "graph"] {
        let shown = fleet.codeco(&[command]).unwrap();
        assert!(shown.contains("forbidden") && shown.contains("pair/client is in us"), "{shown}");
    }
    await_event(fleet, "refused pair/client");
    await_event(fleet, "service client: channel data: residency: pair/client is in us");
    for command in ["describe", "explain"] {
        until(&format!("{command} names the channel"), || {
            let shown = fleet.codeco(&[command, "app/pair"]).map_err(|error| error.to_string())?;
            if shown.contains("Forbidden channels:\n  data of client") { Ok(()) } else { Err(shown) }
        });
    }
    let metrics = get(fleet.local.agents()[1].http(), "/metrics").unwrap().1;
    let count =
        metrics.lines().find(|line| line.starts_with("codeco_channel_connections_forbidden_total{")).unwrap();
    assert!(!count.ends_with(" 0"), "{count}");

    // The agents refuse without the hub, which is also the home.
    lab.fleet.local.kill_hub();
    let echoed = || datagrams.found()["echoed"].clone();
    let before = echoed();
    assert!(pair.begin(&json!(["who"])).error().contains("ConnectionResetError"));
    assert_eq!(echoed(), before);
    lab.fleet.local.start_hub().unwrap();
    lab.wait_ready().unwrap();

    // A class without a residency binds nothing, and no copy restarts for that.
    let warnings = apply_class(&lab.fleet, &json!({ "folder": {} }));
    assert!(warnings.contains("pair/server is no longer bound"), "{warnings}");
    datagrams.until("datagrams come back again", |found| number(&found["echoed"]) > number(&before));
    assert!(pair.begin(&json!(["who"])).result()["who"].is_string());
}
