//! Three clusters on a line, at 0, 10 and 30 ms. The way from `a` to `b` is measured, and longer.

use std::collections::BTreeMap;
use std::net::IpAddr;

use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::Prefix;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Micros, WallTime};
use serde_json::{Value, json};

use super::network::HOUR_MS;
use super::*;

const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
/// Half past one on the second day of 1970.
const NOW: WallTime = WallTime(25 * HOUR_MS + HOUR_MS / 2);

fn point(millis: i32) -> Coordinate {
    Coordinate { position: [millis * 1_000, 0, 0], height: 0, error_permille: 10 }
}

fn node(id: u128, pid: &str, address: &str, millis: i32) -> Node {
    Node {
        id: MemberId(id),
        pid: pid.into(),
        address: address.parse().ok(),
        prefixes: Vec::new(),
        point: Some(point(millis)),
    }
}

fn network_with(a_to_b: Option<u64>) -> Network {
    let nodes = [
        node(1, "a", "10.0.0.1", 0),
        node(2, "b", "10.0.0.2", 10),
        node(3, "c", "fd00::3", 30),
        node(4, "a", "192.168.0.2", 1),
        node(5, "b", "192.168.0.2", 11),
    ];
    let mut history = History::default();
    history.record(WallTime(3 * HOUR_MS), || [(MemberId(1), point(0)), (MemberId(3), point(90))].into());
    Network::new(
        NOW,
        &nodes,
        BTreeMap::from([((MemberId(1), MemberId(2)), a_to_b.map(Micros::from_millis))]),
        history,
    )
}

fn ask(id: &str, input: &Value) -> Value {
    Resource::named(id)
        .unwrap()
        .answer(&network_with(Some(12)), input, CLIENT)
        .unwrap_or_else(|error| error.0)
}

fn costs(mode: &str, mut rest: Value) -> Value {
    rest["cost-type"] = json!({ "cost-mode": mode, "cost-metric": "routingcost" });
    rest
}

#[test]
fn network_map_is_complete_and_has_no_address_twice() {
    let map = ask("network-map", &Value::Null);
    let expected = json!({
        "_other": { "ipv4": ["0.0.0.0/0"], "ipv6": ["::/0"] },
        "a": { "ipv4": ["10.0.0.1/32"] }, "b": { "ipv4": ["10.0.0.2/32"] }, "c": { "ipv6": ["fd00::3/128"] },
    });
    assert_eq!(map["network-map"], expected);
    let part = ask("filtered-network-map", &json!({ "pids": ["c", "c", "gone"] }));
    assert_eq!((&part["network-map"], &part["meta"]), (&json!({ "c": expected["c"] }), &map["meta"]));
    let input =
        json!({ "properties": ["network-map.pid"], "endpoints": ["ipv6:fd00::3", "ipv4:192.168.0.2"] });
    let pids = json!({ "ipv6:fd00::3": { "network-map.pid": "c" }, "ipv4:192.168.0.2": { "network-map.pid": "_other" } });
    assert_eq!(ask("endpoint-properties", &input)["endpoint-properties"], pids);
    assert_eq!(ask("cost-map", &Value::Null)["meta"]["dependent-vtags"][0], map["meta"]["vtag"]);
}

#[test]
fn costs_are_measured_or_estimated_and_filtered() {
    assert_eq!(ask("cost-map", &Value::Null)["cost-map"]["b"], json!({ "a": 12.0, "b": 0.0, "c": 20.0 }));
    let near = costs("numerical", json!({ "pids": { "srcs": ["a"] }, "constraints": ["gt 0", "le 12"] }));
    assert_eq!(ask("filtered-cost-map", &near)["cost-map"], json!({ "a": { "b": 12.0 } }));
    let ranks = costs(
        "ordinal",
        json!({ "endpoints": { "dsts": ["ipv6:fd00::3", "ipv4:10.0.0.2", "ipv4:10.9.9.9"] } }),
    );
    let expected = json!({ "ipv4:10.0.0.1": { "ipv4:10.0.0.2": 1, "ipv6:fd00::3": 2 } });
    assert_eq!(ask("endpoint-costs", &ranks)["endpoint-cost-map"], expected);
}

#[test]
fn calendar_repeats_the_day_before() {
    let input = costs("numerical", json!({ "calendared": [true], "pids": { "srcs": ["a"], "dsts": ["c"] } }));
    let (answer, mut expected) = (ask("filtered-cost-map", &input), [30.0; 24]);
    expected[2] = 90.0;
    assert_eq!(answer["cost-map"]["a"]["c"], json!(expected));
    let start = &answer["meta"]["calendar-response-attributes"][0]["calendar-start-time"];
    assert_eq!(start, "Fri, 02 Jan 1970 01:00:00 GMT");
}

#[test]
fn errors_name_their_field() {
    let hops = json!({ "cost-type": { "cost-mode": "numerical", "cost-metric": "hopcount" } });
    for (id, input, code, field) in [
        ("filtered-cost-map", json!({}), "E_MISSING_FIELD", "cost-type"),
        ("filtered-cost-map", hops, "E_INVALID_FIELD_VALUE", "cost-type/cost-metric"),
        ("filtered-cost-map", costs("numerical", json!({ "pids": [] })), "E_INVALID_FIELD_TYPE", "pids"),
        (
            "filtered-cost-map",
            costs("ordinal", json!({ "constraints": ["le NaN"] })),
            "E_INVALID_FIELD_VALUE",
            "constraints",
        ),
        (
            "endpoint-costs",
            costs("ordinal", json!({ "endpoints": { "srcs": ["ipv4:::1"] } })),
            "E_INVALID_FIELD_VALUE",
            "endpoints/srcs",
        ),
        (
            "endpoint-costs",
            costs("ordinal", json!({ "endpoints": {} })),
            "E_INVALID_FIELD_VALUE",
            "endpoints",
        ),
    ] {
        let meta = &ask(id, &input)["meta"];
        assert_eq!((meta["code"].as_str(), meta["field"].as_str()), (Some(code), Some(field)), "{input}");
    }
    assert_eq!(parse(b"{").unwrap_err().0["meta"]["code"], "E_SYNTAX");
}

#[test]
fn stream_sends_the_map_first_and_then_only_changes() {
    let request =
        json!({ "add": { "costs": { "resource-id": "cost-map" }, "map": { "resource-id": "network-map" } } });
    let (mut stream, first) = UpdateStream::open(&network_with(Some(12)), &request, CLIENT).unwrap();
    let names: Vec<_> =
        first.into_iter().map(|update| update.kind.replace("application/alto-", "")).collect();
    assert_eq!(names, ["updatestreamcontrol+json", "networkmap+json,map", "costmap+json,costs"]);
    assert_eq!(stream.changes(&network_with(Some(12))).unwrap(), []);
    let down = json!({ "cost-map": { "a": { "b": null }, "b": { "a": null } } });
    assert_eq!(
        stream.changes(&network_with(None)).unwrap(),
        [Update { kind: "application/merge-patch+json,costs".into(), data: down }]
    );
    let injected = json!({ "add": { "a\ndata: b": { "resource-id": "cost-map" } } });
    assert!(UpdateStream::open(&network_with(None), &injected, CLIENT).is_err());
}

#[test]
fn constraints_beside_a_calendar_are_ignored_for_endpoints() {
    let mut input =
        costs("numerical", json!({ "calendared": [true], "endpoints": { "dsts": ["ipv4:10.0.0.2"] } }));
    let without = ask("endpoint-costs", &input);
    assert_eq!(without["endpoint-cost-map"]["ipv4:10.0.0.1"]["ipv4:10.0.0.2"][0], 12.0);
    input["constraints"] = json!(["le 1"]);
    assert_eq!(ask("endpoint-costs", &input), without);
}

#[test]
fn stream_without_a_resource_is_a_missing_field() {
    for request in [json!({}), json!({ "add": {} })] {
        let error = UpdateStream::open(&network_with(None), &request, CLIENT).unwrap_err();
        assert_eq!(error.0, json!({ "meta": { "code": "E_MISSING_FIELD", "field": "add" } }));
    }
}

#[test]
fn tag_of_the_map_holds_back_the_whole_map_and_no_filtered_one() {
    let map = ask("network-map", &Value::Null);
    let tag = &map["meta"]["vtag"]["tag"];
    let request = json!({ "add": {
        "whole": { "resource-id": "network-map", "tag": tag },
        "part": { "resource-id": "filtered-network-map", "tag": tag, "input": { "pids": ["a"] } },
    } });
    let (_, first) = UpdateStream::open(&network_with(None), &request, CLIENT).unwrap();
    let kinds: Vec<&str> = first[1..].iter().map(|update| update.kind.as_str()).collect();
    assert_eq!(kinds, ["application/alto-networkmap+json,part"]);
}

#[test]
fn nodes_and_pods_of_kubernetes_have_the_pid_and_the_costs_of_their_agent() {
    let with = |prefixes: &[&str], node: Node| Node {
        prefixes: prefixes.iter().map(|text| Prefix::parse(text).unwrap()).collect(),
        ..node
    };
    // The last two clusters use one range, which lies within that of the first.
    let nodes = [
        with(&["192.168.0.1/32", "10.42.0.0/16"], node(1, "a", "10.42.0.5", 0)),
        with(&["192.168.0.2/32", "10.42.7.0/24"], node(2, "b", "10.42.7.5", 10)),
        with(&["10.42.7.0/24"], node(3, "c", "10.42.7.6", 30)),
    ];
    let network = Network::new(NOW, &nodes, BTreeMap::new(), History::default());
    let answer = |resource: Resource, input: Value| resource.answer(&network, &input, CLIENT).unwrap();
    let map = answer(Resource::NetworkMap, Value::Null);
    assert_eq!(map["network-map"]["a"]["ipv4"], json!(["10.42.0.0/16", "10.42.0.5/32", "192.168.0.1/32"]));
    assert_eq!(map["network-map"]["_other"]["ipv4"], json!(["0.0.0.0/0", "10.42.7.0/24"]));
    let endpoints = json!({ "srcs": ["ipv4:10.42.3.3"], "dsts": ["ipv4:192.168.0.2", "ipv4:10.42.7.9"] });
    let found = answer(Resource::EndpointCosts, costs("numerical", json!({ "endpoints": endpoints })));
    assert_eq!(found["endpoint-cost-map"], json!({ "ipv4:10.42.3.3": { "ipv4:192.168.0.2": 10.0 } }));
}
