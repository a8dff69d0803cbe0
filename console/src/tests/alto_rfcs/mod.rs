//! Sends the example requests of ALTO's RFCs to the server, and compares its answers with theirs. The texts are not
//! in this repository: CONTRIBUTING.md says how to get them.

mod examples;
mod shape;

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::sync::Arc;

use codeco_api::ApiRole;
use codeco_api::alto::{History, Network, Node};
use codeco_protocol::coordinate::Coordinate;
use codeco_protocol::gossip::Prefix;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;
use serde_json::{Value, json};

use self::examples::{Example, Message, examples};
use self::shape::{Further, compare, compare_directories};
use super::fixture::Fixture;
use super::roles::request;

/// The variable that names the folder with the texts.
const FOLDER_VARIABLE: &str = "CODECO_RFCS";
/// Each RFC, and the number of its examples that are sent.
const RFCS: [(u16, usize); 3] = [(7285, 8), (8895, 4), (8896, 3)];

/// The paths of the examples, and ours.
const PATHS: [(&str, &str); 13] = [
    ("/directory", "directory"),
    ("/maps", "directory"),
    ("/calendars-directory", "directory"),
    ("/networkmap", "network-map"),
    ("/networkmap/filtered", "filtered-network-map"),
    ("/costmap/num/routingcost", "cost-map"),
    ("/costmap/filtered", "filtered-cost-map"),
    ("/calendar/costmap/filtered", "filtered-cost-map"),
    ("/endpointprop/lookup", "endpoint-properties"),
    ("/endpointcost/lookup", "endpoint-costs"),
    ("/calendar/endpointcost/lookup", "endpoint-costs"),
    ("/updates/costs", "updates"),
    ("/updates/properties", "updates"),
];

/// The examples' names of resources, metrics and properties, and ours that stand in for them.
const NAMES: [(&str, &str); 11] = [
    ("my-default-network-map", "network-map"),
    ("my-default-networkmap", "network-map"),
    ("my-network-map", "network-map"),
    ("my-routingcost-map", "cost-map"),
    ("my-hopcount-map", "cost-map"),
    ("my-props", "endpoint-properties"),
    ("throughputrating", "delay-rt"),
    ("priv:ietf-example-prop", "network-map.pid"),
    ("priv:ietf-bandwidth", "network-map.pid"),
    ("priv:ietf-load", "network-map.pid"),
    // RFC 8895 §8.4 misspells the media type of RFC 7285 §11.4.1.1.
    ("alto-endpointprops+json", "alto-endpointprop+json"),
];

/// The examples that are not sent: their RFC, their section, the start of their path, and the reason.
const LEFT_OUT: [(u16, &str, &str, &str); 5] = [
    (8895, "3.4", "/stream", "it shows server-sent events in general, not ALTO"),
    (8895, "8.3", "/updates/streams/", "stream control is optional, and not offered"),
    (8895, "8.4", "/updates/streams/", "stream control is optional, and not offered"),
    (8895, "8.5", "/updates/pv", "path vectors (RFC 9275) are not offered"),
    (8896, "5.2.4", "calendar/", "several costs in one request (RFC 8189) are not offered"),
];

/// Returns a network with the PIDs of the examples, and the ranges for documentation that they use.
fn network() -> Network {
    let node = |number: u8, prefixes: &[&str]| Node {
        id: MemberId(number.into()),
        pid: format!("PID{number}"),
        address: None,
        prefixes: prefixes.iter().map(|text| Prefix::parse(text).unwrap()).collect(),
        point: Some(Coordinate {
            position: [i32::from(number) * 10_000, 0, 0],
            height: 0,
            error_permille: 10,
        }),
    };
    let nodes = [
        node(1, &["192.0.2.0/24"]),
        node(2, &["198.51.100.0/24"]),
        node(3, &["203.0.113.0/24", "2001:db8::/32"]),
    ];
    Network::new(WallTime(1_800_000_000_000), &nodes, [].into(), History::default())
}

/// Sends a request. A stream is read up to its first keep-alive.
fn send(fixture: &Fixture, method: &str, path: &str, headers: &str, body: &str) -> Message {
    let request = request(method, &format!("alto/{path}"), body, Some(&fixture.token_of(ApiRole::Viewer)));
    let mut stream = fixture.tls();
    stream.write_all(request.replacen("\r\n", &format!("\r\n{headers}"), 1).as_bytes()).unwrap();
    let lines: Vec<String> =
        BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| line != ":").collect();
    Message::read(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Sends the request of an example.
fn ask(fixture: &Fixture, example: &Example) -> Message {
    let Some(request) = &example.request else {
        // An error of an update stream is shown without its request, but names the wrong field and its value.
        let error = example.response.json().unwrap();
        let names = error["meta"]["field"].as_str().unwrap().rsplit('/');
        let body = names.fold(error["meta"]["value"].clone(), |inner, name| json!({ name: inner }));
        return send(fixture, "POST", "updates", "", &body.to_string());
    };
    let path = PATHS.iter().find(|(theirs, _)| *theirs == request.start[1]);
    let (_, path) = path.unwrap_or_else(|| panic!("{:?} is neither sent nor left out", request.start));
    let header = |name: &str| Some(format!("{name}: {}\r\n", request.header(name)?));
    let headers: String = ["accept", "content-type"].into_iter().filter_map(header).collect();
    let mut body = request.json();
    // The client of an example knows the present tag.
    let added = body.as_mut().and_then(|body| body.get_mut("add")?.as_object_mut());
    for tag in added.into_iter().flat_map(|added| added.values_mut()).filter_map(|it| it.get_mut("tag")) {
        *tag = send(fixture, "GET", "network-map", "", "").json().unwrap()["meta"]["vtag"]["tag"].take();
    }
    send(fixture, &request.start[0], path, &headers, &body.as_ref().map_or_default(Value::to_string))
}

/// Compares the events with which two streams begin. Those from the first patch on follow changes of the example's
/// network, which ours does not have.
fn compare_streams(example: &Message, answer: &Message) -> Result<(), String> {
    let mut expected = example.events();
    expected.truncate(expected.iter().take_while(|event| !event.kind.contains("-patch+json")).count());
    let found = answer.events();
    // Resources of one type may come in any order.
    let types = |events: &[examples::Event]| -> Vec<String> {
        events.iter().map(|event| event.kind.split(',').next().unwrap().to_owned()).collect()
    };
    if expected.is_empty() || types(&expected) != types(&found) {
        return Err(format!("the events are {:?}, and in the example {:?}", types(&found), types(&expected)));
    }
    for event in &expected {
        let same =
            found.iter().find(|it| it.kind == event.kind).ok_or_else(|| format!("no {}", event.kind))?;
        let document = same.json().ok_or_else(|| format!("{} is no JSON", event.kind))?;
        if let Some(shown) = event.json() {
            compare(&shown, &document, &event.kind, Further::Allowed)?;
        }
    }
    Ok(())
}

fn check(fixture: &Fixture, example: &Example) -> Result<(), String> {
    let answer = ask(fixture, example);
    let head =
        |message: &Message| (message.start[1].clone(), message.header("content-type").unwrap_or_default());
    let (status, media_type) = head(&example.response);
    if head(&answer) != (status.clone(), media_type.clone()) {
        return Err(format!("expected {status} and {media_type}: {answer:?}"));
    }
    if media_type == "text/event-stream" {
        return compare_streams(&example.response, &answer);
    }
    let shown = example.response.json().ok_or("the example is no JSON")?;
    let found = answer.json().ok_or("the answer is no JSON")?;
    match &example.request {
        _ if media_type.contains("directory") => compare_directories(&shown, &found),
        Some(request) if request.start[0] == "GET" => compare(&shown, &found, "", Further::Allowed),
        _ => compare(&shown, &found, "", Further::Refused),
    }
}

#[test]
#[ignore = "needs the texts of RFC 7285, 8895 and 8896 in the folder CODECO_RFCS"]
fn examples_of_the_rfcs_of_alto_are_answered_as_they_show() {
    let folder = std::env::var_os(FOLDER_VARIABLE).expect(FOLDER_VARIABLE);
    let fixture = Fixture::new();
    fixture.fleet.network.set(Arc::new(network())).unwrap();
    let mut differences = Vec::new();
    for (number, count) in RFCS {
        let path = Path::new(&folder).join(format!("rfc{number}.txt"));
        let text =
            std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let text = NAMES.iter().fold(text, |text, (theirs, ours)| text.replace(theirs, ours));
        let mut sent = 0;
        for example in examples(&text) {
            let path = example.request.as_ref().map_or("", |request| request.start[1].as_str());
            let name = format!("RFC {number} §{} {path}", example.section);
            let left_out = LEFT_OUT.iter().find(|(rfc, section, start, _)| {
                *rfc == number && *section == example.section && path.starts_with(start)
            });
            if let Some((.., reason)) = left_out {
                println!("left out: {name}: {reason}");
                continue;
            }
            println!("sent: {name}");
            sent += 1;
            differences
                .extend(check(&fixture, &example).err().map(|difference| format!("{name}: {difference}")));
        }
        assert_eq!(sent, count, "the examples of RFC {number}");
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
