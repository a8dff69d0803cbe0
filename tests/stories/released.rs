//! Promises to users of the released versions: their stored state opens, and their routes and metrics answer. A
//! release is named by its commit, such as `9b392f5`. `tests/released/README.md` describes the files.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::Arc;

use codeco_console::local::{self, LocalFleet};
use codeco_tests::{
    Fleet, FleetJournals, FleetShape, Lease, LedgerJournal, Promise, Story, WAIT_TIMEOUT, lost_fields, never,
    story,
};
use codeco_transport::identity::{ExpectedPeer, KeyHash, TrustClock, pinned_client_config};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::Value;

use crate::stage::workspace;

pub(crate) const STORIES: &[Story] = &[
    story!(fleet_stored_by_9b392f5_opens_whole, members: 7).on_every_change(),
    story!(fleet_stored_by_35b26b3_opens_whole, members: 7).on_every_change(),
    story!(fleet_stored_by_9a2661a_opens_whole, members: 7).on_every_change(),
    story!(routes_and_metrics_of_every_release_answer, members: 2).on_every_change(),
];

const SHAPE: FleetShape = FleetShape { clusters: 2, nodes: 3, lease: Lease::Long };

const RELEASES: [&str; 3] = ["9b392f5", "35b26b3", "9a2661a"];

/// Prefixes of the metrics that only optional features export. The test of the catalog holds them.
const OPTIONAL_METRICS: &[&str] = &[
    "codeco_addon_",
    "codeco_compliance_rule_",
    "codeco_image",
    "codeco_journald_",
    "codeco_remote_write_",
    "codeco_trace_",
];

fn released(release: &str, file: &str) -> String {
    std::fs::read_to_string(workspace("tests/released").join(release).join(file)).unwrap()
}

/// The given fields of each item in the output of `codeco get KIND -o json`.
fn fields(list: &str, names: &[&str]) -> BTreeSet<String> {
    let list: Value = serde_json::from_str(list).unwrap();
    let of_item =
        |item: &Value| names.iter().map(|name| item[name].to_string()).collect::<Vec<_>>().join(" ");
    list["items"].as_array().unwrap().iter().map(of_item).collect()
}

fn unpack_stored_fleet(release: &str, local: &LocalFleet) {
    // Unpack only the state of hub and agents. The story keeps its own ports, because other fleets run beside
    // it.
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "--no-same-owner", "-xzf"]);
    tar.arg(workspace("tests/released").join(release).join("state.tgz")).args(["s/hub", "s/agents"]);
    assert!(tar.current_dir(local.hub_state().parent().unwrap()).status().unwrap().success());
}

/// Starts the fleet that `release` has stored, and waits until it shows what it showed then. Returns it with
/// the promises that its nodes had made before.
fn open_stored_fleet(release: &str, cordoned_node: &str) -> (Fleet, BTreeSet<Promise>) {
    let mut stored_tokens = String::new();
    let mut stored_promises = BTreeSet::new();
    let fleet = Fleet::start_placed(SHAPE, false, |local| {
        unpack_stored_fleet(release, local);
        stored_promises = promises(local);
        stored_tokens = std::fs::read_to_string(local.hub_state().join("api-tokens.json")).unwrap();
    })
    .unwrap();
    let get = |kind: &str| fleet.codeco(&["get", kind, "--all-namespaces", "-o", "json"]).unwrap();
    // Each kind of object, with the fields that must equal the stored ones.
    for (kind, names) in [
        ("apps", &["namespace", "name", "uid", "generation", "replicasWanted", "replicasReady"][..]),
        ("replicas", &["namespace", "app", "service", "index", "cluster", "mandate", "ready"]),
        ("nodes", &["cluster", "name", "id", "incarnation"]),
        ("clusters", &["name", "status"]),
    ] {
        let stored = fields(&released(release, &format!("json/get-{kind}.json")), names);
        let same = fleet.until(&format!("the stored {kind}"), |_| {
            let today = fields(&get(kind), names);
            if today == stored { Ok(()) } else { Err(format!("{today:#?}, stored: {stored:#?}")) }
        });
        same.unwrap();
    }
    let cordoned: Vec<String> = (fleet.nodes().unwrap().iter())
        .filter(|node| node.conditions.iter().any(|condition| condition.kind == "Cordoned"))
        .map(|node| format!("{}/{}", node.cluster, node.name))
        .collect();
    assert_eq!(cordoned, [cordoned_node]);
    for (kind, names) in [("events", &["firstAt", "reason", "message"][..]), ("decisions", &["id"])] {
        let today =
            fleet.codeco(&["get", kind, "--all-namespaces", "--limit", "1000", "-o", "json"]).unwrap();
        let (stored, today) =
            (fields(&released(release, &format!("json/get-{kind}.json")), names), fields(&today, names));
        assert_eq!(stored.difference(&today).count(), 0, "stored {kind} {stored:#?}, today {today:#?}");
    }
    // The commands above have used the stored administrator's token, or this file would have a new one.
    assert_eq!(
        std::fs::read_to_string(fleet.local.hub_state().join("api-tokens.json")).unwrap(),
        stored_tokens
    );
    (fleet, stored_promises)
}

/// Every copy that a node of the fleet has ever committed.
fn promises(local: &LocalFleet) -> BTreeSet<Promise> {
    let journals = FleetJournals::read(local.hub_state().parent().unwrap()).unwrap();
    journals.ledgers.values().flat_map(LedgerJournal::committed).collect()
}

fn delete_keeper_and_stop(mut fleet: Fleet) {
    fleet.codeco(&["delete", "app", "keeper", "--namespace", "shop", "--wait"]).unwrap();
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}

/// The fleet of 0.3.0 was upgraded from that of 0.2.0, so their guards have the same ids. Workloads are found by
/// these ids across the whole machine, so only one of the two fleets may run at a time.
fn lock_shared_guard_ids() -> std::fs::File {
    let file = std::fs::File::open(workspace("tests/released/35b26b3/state.tgz")).unwrap();
    file.lock().unwrap();
    file
}

fn fleet_stored_by_9b392f5_opens_whole() {
    let (fleet, _) = open_stored_fleet("9b392f5", "edge-1/node-3");
    delete_keeper_and_stop(fleet);
}

fn fleet_stored_by_35b26b3_opens_whole() {
    let _lock = lock_shared_guard_ids();
    delete_keeper_and_stop(open_without_restarts("35b26b3"));
}

fn fleet_stored_by_9a2661a_opens_whole() {
    let _lock = lock_shared_guard_ids();
    let fleet = open_without_restarts("9a2661a");
    let classes = fleet.codeco(&["get", "sourceclasses", "-o", "json"]).unwrap();
    let stored = released("9a2661a", "json/get-sourceclasses.json");
    assert_eq!(fields(&classes, &["metadata", "spec"]), fields(&stored, &["metadata", "spec"]));
    // The first generation starts only if the content of its ConfigMap was kept too.
    fleet.codeco(&["rollback", "app/reader", "--wait"]).unwrap();
    delete_keeper_and_stop(fleet);
}

/// Opens a fleet of 0.2.0 or later, and also checks its tokens, rules, history and audit log.
fn open_without_restarts(release: &str) -> Fleet {
    let (fleet, stored_promises) = open_stored_fleet(release, "edge-2/node-3");
    let stored = |name: &str| released(release, &format!("json/{name}.json"));
    for (name, command) in [
        ("token-list", &["token", "list"][..]),
        ("rules-show", &["rules", "show"]),
        ("history", &["history", "app/keeper", "--namespace", "shop"]),
        ("rollout-status", &["rollout", "status", "app/sensor"]),
    ] {
        let stored: Value = serde_json::from_str(&stored(name)).unwrap();
        let same = fleet.until(&format!("the stored {name}"), |fleet| {
            let today = fleet.codeco(&[command, &["-o", "json"]].concat()).map_err(|e| e.to_string())?;
            let lost = lost_fields(&stored, &serde_json::from_str(&today).unwrap(), name);
            if lost.is_empty() { Ok(()) } else { Err(lost.join("\n")) }
        });
        same.unwrap();
    }
    let audit = fleet.codeco(&["audit", "--limit", "1000", "-o", "json"]).unwrap();
    let names = ["at", "member", "name", "role", "from", "request", "objects", "allowed", "status"];
    assert!(fields(&stored("audit"), &names).is_subset(&fields(&audit, &names)), "{audit}");

    // No other replica gets a new copy, and the finished job does not run again. `keeper` has `fence`, so it is
    // placed anew after its cluster was off, and `nightly` makes up a run once its stored time has passed.
    let new_promises = &promises(&fleet.local) - &stored_promises;
    for app in fleet.apps().unwrap().iter().filter(|app| !["keeper", "nightly"].contains(&app.name.as_str()))
    {
        let is_of_app = |promise: &&Promise| promise.replica.starts_with(&app.uid.to_string());
        never(&format!("a replica of {} is started anew", app.name), new_promises.iter().filter(is_of_app));
    }
    fleet
}

/// Sends a request without a body to the hub's API, and returns the whole response.
fn request(local: &LocalFleet, method: &str, path: &str) -> String {
    let access = local.access().unwrap();
    let pin =
        KeyHash::of_certificate(&CertificateDer::from_pem_slice(access.ca.as_bytes()).unwrap()).unwrap();
    let mut config = pinned_client_config(vec![pin], TrustClock::system(), ExpectedPeer::Hub).unwrap();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let tls = rustls::ClientConnection::new(Arc::new(config), "hub".try_into().unwrap()).unwrap();
    let socket = TcpStream::connect(access.server.trim_start_matches("https://")).unwrap();
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut stream = rustls::StreamOwned::new(tls, socket);
    let headers = format!("host: hub\r\nauthorization: Bearer {}\r\nconnection: close\r\n", access.token);
    write!(stream, "{method} {path} HTTP/1.1\r\n{headers}content-length: 0\r\n\r\n").unwrap();
    let mut response = Vec::new();
    // The server may close the socket without TLS' closing message; the response is complete by then.
    // The body of a watch never ends.
    let limit = if path == "/api/v1/watch" { "HTTP/1.1 200".len() as u64 } else { u64::MAX };
    let _ = stream.take(limit).read_to_end(&mut response);
    String::from_utf8(response).unwrap()
}

fn routes_and_metrics_of_every_release_answer() {
    let mut fleet = Fleet::start(FleetShape { clusters: 1, nodes: 1, ..SHAPE }).unwrap();
    let mut exported = String::new();
    for member in [fleet.local.hub_http(), fleet.local.agents()[0].http()] {
        for path in ["/healthz", "/readyz", "/metrics"] {
            let (status, text) = local::get(member, path).unwrap();
            assert_eq!(status, 200, "{path}: {text}");
            exported += &text;
        }
    }
    for metric in RELEASES.map(|release| released(release, "metrics.txt")).concat().lines() {
        if OPTIONAL_METRICS.iter().any(|prefix| metric.starts_with(prefix)) {
            continue;
        }
        let name_and_type = metric.split(' ').take(2).collect::<Vec<_>>().join(" ");
        assert!(exported.contains(&format!("# TYPE {name_and_type}\n")), "{metric} is not in\n{exported}");
    }

    // A route exists if its handler answers, even with «not found» or «invalid».
    let exists = |method: &str, path: &str| {
        let response = request(&fleet.local, method, path);
        let is_refused = ["no-such-route", "method-not-allowed"].iter().any(|code| response.contains(code));
        assert!(response.starts_with("HTTP/1.1 ") && !response.starts_with("HTTP/1.1 401"), "{response}");
        !is_refused
    };
    assert!(!exists("GET", "/api/v1/nothing") && !exists("DELETE", "/api/v1/nodes"));
    let listed = RELEASES.map(|release| released(release, "routes.txt")).concat();
    let mut routes = Vec::from_iter(listed.lines().collect::<BTreeSet<_>>());
    // This request replaces the authority that `request` trusts, so it comes last.
    routes.sort_by_key(|route| *route == "POST /api/v1/ca/rotate");
    for route in routes {
        let (method, path) = route.split_once(' ').unwrap();
        assert!(
            exists(method, &path.replace("{index}", "0").replace("{port}", "80").replace(['{', '}'], "")),
            "{route}"
        );
    }
    assert_eq!(fleet.stop().unwrap(), Vec::<String>::new());
}
