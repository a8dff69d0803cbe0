//! Links with a rate and a delay: reservations, measurements, ALTO, and moves away from a slow link.

use std::process::Command;
use std::time::{Duration, Instant};

use codeco_protocol::api::BandwidthView;
use codeco_tests::netlab::{Fault, LabFleet, Place};
use codeco_tests::{CHANNELS, Story, story};
use serde_json::{Value, json};

use super::{Pair, figure, lab, nodes_of, number, size, slow};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(assured_channel_keeps_its_rate_beside_a_flood_and_one_too_many_is_refused, members: 4)
        .needs(&CHANNELS),
    story!(delays_and_rates_are_measured_and_exposed_by_alto, members: 4).needs(&CHANNELS),
    story!(only_the_replica_behind_a_slow_link_moves_and_only_once, members: 6).needs(&CHANNELS),
];

fn limit(lab: &mut LabFleet, agent: usize, mbit: u32) -> codeco_tests::netlab::ActiveFault {
    Fault::Rate { of: vec![Place::Agent(agent)], kbit: mbit * 1_000 }.apply(lab).unwrap()
}

fn assured_channel_keeps_its_rate_beside_a_flood_and_one_too_many_is_refused() {
    let mut lab = lab(2, 1, &["--uplink", "50M"]);
    let assured = |name: &str, rate: &str| {
        let mut pair = Pair::new(&lab.fleet, name, ["edge-1", "edge-2"]);
        pair.channel()["serviceClass"] = "ASSURED".into();
        pair.channel()["advancedChannelSettings"] = json!({ "minBandwidth": rate });
        pair
    };
    // Only one server declares the port, because two on one node would not fit whatever their bandwidth.
    let mut video = assured("video", "20M");
    video.manifest["spec"]["codecoapp-msspec"][1]["podspec"]["containers"][0]["ports"] =
        json!([{ "containerPort": 9000 }]);
    let (video, too_much) = (video.apply(&lab.fleet), assured("more", "40M"));
    let greedy = Pair::new(&lab.fleet, "greedy", ["edge-1", "edge-2"]).calling("video").apply(&lab.fleet);
    let refusal = too_much.try_apply(&lab.fleet).unwrap_err();
    assert!(
        refusal.contains("uplink of edge-") && refusal.contains("need 40 Mbit/s more, 30 Mbit/s left"),
        "{refusal}"
    );
    assert_eq!(lab.fleet.apps().unwrap().len(), 2);

    let _rate = limit(&mut lab, 0, 50);
    let _delay =
        [0, 1].map(|agent| slow(agent, Duration::from_millis(20), Duration::ZERO).apply(&mut lab).unwrap());
    let stream = || video.begin(&json!(["frames", 20e6, size(4, 20)])).result();
    let alone = stream();
    let floods = [(); 4].map(|()| greedy.begin(&json!(["flood"])));
    let sent = || floods.iter().map(|flood| number(&flood.found()["bytes"])).sum::<f64>();
    until("the flood has filled its buffers", || if sent() > 2e7 { Ok(()) } else { Err(sent().to_string()) });
    let carried = || super::await_channel(&lab.fleet, "greedy", |_| true).sent.as_f64();
    let (began, before) = (Instant::now(), carried());
    let beside = stream();
    let flood_rate = (carried() - before) * 8.0 / began.elapsed().as_secs_f64();
    println!("alone: {alone}; beside {:.1} Mbit/s of flood: {beside}", flood_rate / 1e6);
    let excess = |name: &str| (number(&beside[name]) / number(&alone[name]) - 1.0) * 100.0;
    // Without its reservation the stream would wait behind the link's full queue of 400 ms.
    assert!(flood_rate > 0.0 && excess("p50") < 300.0, "{beside}");
    figure("rate below 20 Mbit/s, %", (1.0 - number(&beside["rate"]) / 20e6) * 100.0, 5.0);
    figure("median delay above that without the flood, %", excess("p50"), 5.0);
    println!("P99 of the delay: {:.1} % above", excess("p99"));
}

/// Asks the ALTO server of `server` with curl. Returns the head and the body.
fn alto(lab: &LabFleet, server: &str, resource: &str, input: &Value) -> String {
    let access = lab.fleet.local.access().unwrap();
    let mut curl = Command::new("curl");
    // A member's certificate names no host. A stream is read for some seconds.
    curl.args([
        "-sik",
        "--noproxy",
        "*",
        "--max-time",
        "6",
        "-H",
        &format!("authorization: Bearer {}", access.token),
    ]);
    curl.args((!input.is_null()).then(|| format!("-d{input}")));
    String::from_utf8(curl.arg(format!("{server}/api/v1/alto/{resource}")).output().unwrap().stdout).unwrap()
}

fn delays_and_rates_are_measured_and_exposed_by_alto() {
    let mut lab = lab(2, 1, &[]);
    for (mbit, millis) in [(2, 100_u32), (50, 40), (10, 20)] {
        let faults = [
            limit(&mut lab, 0, mbit),
            slow(1, Duration::from_millis(millis.into()), Duration::ZERO).apply(&mut lab).unwrap(),
        ];
        let errors = until("the measurement is near to what was set", || {
            let text = lab
                .fleet
                .codeco(&["measure", "edge-1/node-1", "edge-2/node-1", "-o", "json"])
                .map_err(|e| e.to_string())?;
            let view: BandwidthView = serde_json::from_str(&text).unwrap();
            let [forward, backward] =
                [view.forward, view.backward].map(|rate| rate.unwrap().as_f64() / 1e6 / f64::from(mbit));
            let round_trip = number(&view.to.rtt_us.into()) / 1e3 / f64::from(millis);
            let errors = [forward, backward, round_trip].map(|ratio| (ratio - 1.0).abs() * 100.0);
            println!("{mbit} Mbit/s, {millis} ms: {view:?}");
            assert!(view.spent.0 < 1_300_000);
            if errors.iter().all(|error| *error < 40.0) { Ok(errors) } else { Err(text) }
        });
        for (name, error) in ["forward", "backward", "round trip"].into_iter().zip(errors) {
            figure(&format!("error at {mbit} Mbit/s and {millis} ms, {name}, %"), error, 10.0);
        }
        faults.into_iter().for_each(|fault| fault.heal(&mut lab).unwrap());
    }

    let _slow = slow(1, Duration::from_millis(60), Duration::ZERO).apply(&mut lab).unwrap();
    let (hub, lead) =
        (lab.fleet.local.access().unwrap().server, format!("https://{}", lab.fleet.local.agents()[0].api()));
    let ask = |server: &str, resource: &str, input: &Value| {
        let answer = alto(&lab, server, resource, input);
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), serde_json::from_str::<Value>(body).unwrap())
    };
    let (_, directory) = ask(&hub, "directory", &Value::Null);
    let resource = &directory["resources"]["network-map"];
    let (head, map) = ask(&hub, resource["uri"].as_str().unwrap(), &Value::Null);
    assert!(head.contains(resource["media-type"].as_str().unwrap()), "{head}");
    assert_eq!(map["network-map"]["edge-2"]["ipv4"], json!(["10.99.0.11/32"]));
    let input = json!({
        "cost-type": { "cost-mode": "numerical", "cost-metric": "routingcost" },
        "endpoints": { "srcs": ["ipv4:10.99.0.10"], "dsts": ["ipv4:10.99.0.11"] },
    });
    for server in [&hub, &lead] {
        until("ALTO's cost is within a tenth of the delay", || {
            let (_, costs) = ask(server, "endpoint-costs", &input);
            let cost = number(&costs["endpoint-cost-map"]["ipv4:10.99.0.10"]["ipv4:10.99.0.11"]);
            if (cost / 60.0 - 1.0).abs() < size(0.5, 0.1) { Ok(()) } else { Err(costs.to_string()) }
        });
    }
    let (head, error) = ask(&hub, "endpoint-costs", &json!({}));
    assert!(head.starts_with("HTTP/1.1 400") && error["meta"]["code"] == "E_MISSING_FIELD", "{head} {error}");
    until("a stream has the map", || {
        let events =
            alto(&lab, &hub, "updates", &json!({ "add": { "costs": { "resource-id": "cost-map" } } }));
        let has_map = events.contains("text/event-stream")
            && events.contains("event: application/alto-costmap+json,costs");
        if has_map { Ok(()) } else { Err(events) }
    });
}

fn only_the_replica_behind_a_slow_link_moves_and_only_once() {
    let mut lab = lab(1, 5, &["--rebalance-ms", size("2000", "10000"), "--moves-per-hour", "3600"]);
    let mut pair = Pair::new(&lab.fleet, "pair", ["edge-1", "edge-1/node-1"]);
    pair.channel()["advancedChannelSettings"] = json!({ "maxDelay": "20ms" });
    let client = &mut pair.manifest["spec"]["placement"]["services"]["client"];
    (client["replicas"], client["spread"]) = (3.into(), json!({ "maxPerNode": 1 }));
    let jitter = Duration::from_millis(4);
    let mut noise: Vec<_> =
        (0..5).map(|agent| slow(agent, Duration::ZERO, jitter).apply(&mut lab).ok()).collect();
    let _pair = pair.apply(&lab.fleet);
    let before = nodes_of(&lab.fleet, "client");
    let index = before.iter().position(|node| node != "edge-1/node-1").unwrap();
    let agent = lab.fleet.local.agents().iter().position(|agent| agent.full_name() == before[index]).unwrap();
    let tokens =
        |lab: &LabFleet| lab.fleet.replicas().unwrap().into_iter().map(|it| it.token).collect::<Vec<_>>();
    let mut expected = tokens(&lab);

    noise[agent].take().unwrap().heal(&mut lab).unwrap();
    let _slow = slow(agent, Duration::from_millis(120), jitter).apply(&mut lab).unwrap();
    let began = Instant::now();
    until("the replica behind the slow link has moved", || {
        let nodes = nodes_of(&lab.fleet, "client");
        if nodes.len() == 3 && nodes[index] != before[index] { Ok(()) } else { Err(format!("{nodes:?}")) }
    });
    println!("moved after {:?}", began.elapsed());
    expected[index] = tokens(&lab).remove(index);
    let explanation = lab.fleet.codeco(&["explain", "app/pair"]).unwrap();
    let words = explanation.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("channel data took") && words.contains("above its limit of 20"), "{explanation}");
    // Nothing must happen now, so there is no event to wait for.
    let end = Instant::now() + Duration::from_secs(size(15, 600));
    while Instant::now() < end {
        assert_eq!(tokens(&lab), expected, "no other copy moves, and this one once");
        std::thread::sleep(Duration::from_secs(1));
    }
}
