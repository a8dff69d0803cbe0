//! The console's server over real sockets, in front of the real API server.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser as _;
use codeco_api::{ApiRole, Bearer, TokenScope};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::provider;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value, json};

use super::fixture::Fixture;
use crate::failure::Failure;
use crate::server::Console;
use crate::session::Session;
use crate::{Cli, Command};

/// Timeout for an event that must happen. Only a failing test waits this long.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);
const TEAM_HOST: &str = "console.example.org";

/// A console, and the names by which a browser knows it.
struct Web {
    console: Console,
    host: String,
    base: &'static str,
}

#[derive(Debug)]
struct Reply {
    status: u16,
    head: String,
    body: Vec<u8>,
}

impl Reply {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }
}

fn start(fixture: &Fixture, options: &[&str]) -> Result<Console, Failure> {
    let listen = if options.contains(&"--listen") { &[][..] } else { &["--listen", "127.0.0.1:0"][..] };
    let cli = Cli::try_parse_from([&["codeco", "console"][..], listen, options].concat()).unwrap();
    let Command::Console(command) = cli.command else { panic!("another command") };
    command.start(&Session {
        contexts: fixture.contexts(),
        context: None,
        agent: None,
        gateway: None,
        stdin: &mut std::io::empty(),
        stdout: &mut std::io::sink(),
        stderr: &mut std::io::sink(),
        paint: false,
        is_terminal: false,
    })
}

fn exchange(mut stream: impl Read + Write, request: &str) -> std::io::Result<Reply> {
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let end = bytes.windows(4).position(|window| window == b"\r\n\r\n").unwrap();
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    Ok(Reply { status: head[9..12].parse().unwrap(), head, body: bytes.split_off(end + 4) })
}

impl Web {
    fn local(fixture: &Fixture) -> Self {
        let console = start(fixture, &[]).unwrap();
        Self { host: console.address().to_string(), console, base: "" }
    }

    fn team(fixture: &Fixture, options: &[&str]) -> Self {
        let team = ["--team", "--public-url", "https://console.example.org/fleet"];
        let console = start(fixture, &[&team[..], options].concat()).unwrap();
        Self { console, host: TEAM_HOST.to_owned(), base: "/fleet" }
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.console.address()).unwrap();
        stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
        stream
    }

    /// Sends a request for `path` below the base path. Each of `headers` ends with a line break.
    fn send(&self, method: &str, path: &str, headers: &str, body: &str) -> Reply {
        let request = format!(
            "{method} {}/{path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}",
            self.base,
            self.host,
            body.len()
        );
        exchange(self.connect(), &request).unwrap()
    }

    fn get(&self, key: &str, path: &str) -> Reply {
        self.send("GET", path, &format!("x-codeco-key: {key}\r\n"), "")
    }

    fn post(&self, key: &str, path: &str, body: &Value) -> Reply {
        self.send("POST", path, &format!("x-codeco-key: {key}\r\n"), &body.to_string())
    }

    fn sign_in(&self, proof: &Value) -> String {
        let reply = self.post("", "console/session", proof);
        assert_eq!(reply.status, 200, "{}", reply.json());
        reply.json()["key"].as_str().unwrap().to_owned()
    }

    fn new_code(&self) -> Value {
        json!({"code": self.console.link().unwrap().split_once("/#code=").unwrap().1})
    }
}

#[test]
fn code_works_once_and_only_its_key_opens_the_api() {
    let fixture = Fixture::new();
    let web = Web::local(&fixture);
    assert_eq!(web.get("", "console/info").json()["signIn"], json!(["code"]));
    let code = web.new_code();
    for wrong in ["", "guess", code["code"].as_str().unwrap()] {
        assert_eq!(web.get(wrong, "api/v1/apps").status, 401);
    }
    assert_eq!(web.send("GET", "api/v1/apps", "", "").status, 401);
    let key = web.sign_in(&code);
    assert_eq!(web.post("", "console/session", &code).status, 401);
    assert_eq!(
        web.post("", "console/session", &json!({"token": fixture.token_of(ApiRole::Admin)})).status,
        403
    );

    let apps = web.get(&key, "api/v1/apps?namespace=default");
    assert_eq!(apps.json()["items"][0]["name"], "media");
    assert_eq!(apps.header("x-codeco-member"), Some("hub"));
    assert_eq!(apps.header("cache-control"), Some("no-store"));
    assert_eq!(apps.header("set-cookie"), None);
    let refused = web.get(&key, "api/v1/apps?unknown=1");
    assert_eq!((refused.status, refused.header("x-codeco-member")), (400, Some("hub")));

    assert_eq!(web.send("DELETE", "console/session", &format!("x-codeco-key: {key}\r\n"), "").status, 200);
    assert_eq!(web.get(&key, "api/v1/apps").status, 401);
}

#[test]
fn other_hosts_and_other_pages_are_refused_even_with_a_key() {
    let fixture = Fixture::new();
    let mut web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    let from = |origin: &str| {
        web.send("GET", "api/v1/apps", &format!("x-codeco-key: {key}\r\norigin: {origin}\r\n"), "")
    };
    assert_eq!(from(&format!("http://{}", web.host)).status, 200);
    for origin in ["http://127.0.0.1:1", "https://example.org", "null"] {
        assert_eq!(from(origin).status, 403, "{origin}");
    }
    web.host = format!("rebound.example.org:{}", web.console.address().port());
    for path in ["", "console/info", "api/v1/apps"] {
        assert_eq!(web.get(&key, path).status, 403, "{path}");
    }
}

#[test]
fn only_reads_within_the_api_are_passed_on() {
    let fixture = Fixture::new();
    let web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    for path in ["../v1/apps", "apps/../nodes", "%2e%2e/metrics", "apps%2f", "/apps", "./apps", ""] {
        let reply = web.get(&key, &format!("api/v1/{path}"));
        assert_eq!((reply.status, reply.header("x-codeco-member")), (400, None), "{path}");
    }
    assert_eq!(web.post(&key, "api/v1/ca/rotate", &json!({})).status, 405);
    assert_eq!(fixture.fleet.calls(), [""; 0]);

    let log = web.get(&key, "api/v1/logs/default/media/origin/0");
    assert_eq!(log.body, b"one\ntwo\xff\n");
    assert_eq!(log.header("content-type"), Some("application/octet-stream"));
    assert_eq!(log.header("x-content-type-options"), Some("nosniff"));
}

#[test]
fn files_and_answers_are_compressed_and_files_are_tagged() {
    let fixture = Fixture::new();
    let web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    for path in ["", "console.js", "console.css", "icon.svg", "api/v1/openapi.json"] {
        let plain = web.get(&key, path);
        assert!(plain.header("content-security-policy").unwrap().starts_with("default-src 'none'; "));
        let packed =
            web.send("GET", path, &format!("x-codeco-key: {key}\r\naccept-encoding: br, gzip\r\n"), "");
        assert_eq!(packed.header("content-encoding"), Some("gzip"), "{path}");
        let (deflated, trailer) = packed.body[10..].split_at(packed.body.len() - 18);
        assert!(miniz_oxide::inflate::decompress_to_vec(deflated).unwrap() == plain.body, "{path}");
        assert_eq!(trailer[..4], crc32fast::hash(&plain.body).to_le_bytes());
    }
    let script = web.get("", "console.js");
    let if_not = |tag: &str| web.send("GET", "console.js", &format!("if-none-match: {tag}\r\n"), "").status;
    assert_eq!(if_not(script.header("etag").unwrap()), 304);
    assert_eq!(if_not("W/\"other\""), 200);
}

#[test]
fn console_follows_its_context_and_tells_when_nobody_answers() {
    let mut fixture = Fixture::new();
    let web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    let renewed = fixture.tokens.replace("admin", ApiRole::Admin).unwrap();
    assert_eq!(web.get(&key, "api/v1/apps").status, 401);
    fixture.add_context("admin", &renewed);
    fixture.run(&["context", "use", "viewer"]);
    assert_eq!(web.get(&key, "api/v1/tokens").status, 200, "the new token, and still an admin's");
    let preview =
        web.post(&key, "console/actions/preview", &json!({"kind": "uncordon", "cluster": "edge-1"}));
    assert_eq!(preview.json()["command"], "codeco uncordon cluster/edge-1 --context=admin");

    fixture.stop();
    fixture.wait_stopped();
    for path in ["api/v1/apps", "api/v1/watch"] {
        let reply = web.get(&key, path);
        assert_eq!((reply.status, &reply.json()["code"]), (503, &json!("unreachable")), "{path}");
    }
}

#[test]
fn call_that_waits_holds_up_no_other() {
    let fixture = Fixture::new();
    let web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    let (entered, has_entered) = std::sync::mpsc::channel();
    *fixture.fleet.entered.lock().unwrap() = Some(entered);
    std::thread::scope(|scope| {
        let held = scope.spawn(|| web.get(&key, "api/v1/apps?app=held"));
        has_entered.recv_timeout(TEST_TIMEOUT).unwrap();
        assert_eq!(web.get(&key, "api/v1/nodes").status, 200);
        assert!(!held.is_finished());
        fixture.fleet.release.notify_one();
        assert_eq!(held.join().unwrap().status, 200);
    });
}

#[test]
fn action_runs_with_the_token_of_its_person_and_reaches_the_audit_trail() {
    let fixture = Fixture::new();
    let web = Web::team(&fixture, &[]);
    let [viewer, _, admin] = ApiRole::ALL.map(|role| web.sign_in(&json!({"token": fixture.token_of(role)})));
    let drain = json!({"kind": "drain", "cluster": "edge-1", "node": "edge-1-b"});

    let preview = web.post(&viewer, "console/actions/preview", &drain).json();
    assert_eq!(preview["command"], "codeco drain edge-1/edge-1-b --no-wait");
    assert_eq!((&preview["role"], &preview["allowed"]), (&json!("admin"), &json!(false)));
    assert!(preview["effect"].to_string().contains("media/origin-0"), "{preview}");
    assert_eq!(web.post(&viewer, "console/actions/run", &drain).status, 403);
    assert_eq!(web.post(&admin, "console/actions/preview", &drain).json()["allowed"], true);
    assert_eq!(fixture.fleet.calls(), [""; 0]);

    // The fake fleet never moves a replica, so a drain that waited would not end.
    let output = web.post(&admin, "console/actions/run", &drain).json();
    assert!(output["output"].as_str().unwrap().starts_with("node/edge-1/edge-1-b draining"), "{output}");
    assert_eq!(fixture.fleet.calls(), ["upkeep edge-1/edge-1-b Draining"]);
    let trail = web.get(&admin, "api/v1/audit").json();
    let entries = trail["items"].as_array().unwrap().iter();
    let orders = entries.filter(|entry| entry["request"] == "POST /api/v1/nodes/edge-1/edge-1-b/upkeep");
    let mut orders: Vec<String> =
        orders.map(|entry| format!("{} {}", entry["name"], entry["allowed"])).collect();
    orders.sort();
    assert_eq!(orders, ["\"admin\" true", "\"viewer\" false"]);
}

#[test]
fn certain_refusal_is_previewed_without_an_effect() {
    let fixture = Fixture::new();
    let web = Web::local(&fixture);
    let key = web.sign_in(&web.new_code());
    for (mut action, words) in [
        (json!({"kind": "scale", "service": "origin", "replicas": 999}), "at most"),
        (json!({"kind": "rollback"}), "no earlier version"),
        (json!({"kind": "run"}), "no job"),
        (json!({"kind": "restart", "service": "gone"}), "Reload"),
    ] {
        action["namespace"] = "default".into();
        action["app"] = "media".into();
        let preview = web.post(&key, "console/actions/preview", &action).json();
        assert_eq!((&preview["allowed"], &preview["effect"]), (&json!(false), &json!([])), "{preview}");
        assert!(preview["refusal"].as_str().unwrap().contains(words), "{preview}");
    }
}

#[test]
fn confined_token_stays_in_its_namespace_and_its_session_ends_with_it() {
    let fixture = Fixture::new();
    let web = Web::team(&fixture, &[]);
    let scope = TokenScope { namespaces: vec!["shop".parse().unwrap()], ..TokenScope::default() };
    let bearer = Bearer { name: "shop".into(), role: ApiRole::Operator, scope };
    let token = fixture.tokens.create_for(bearer, WallTime(0)).unwrap();
    for wrong in ["", "two words", "codeco-api.admin.guess"] {
        assert_eq!(web.post("", "console/session", &json!({"token": wrong})).status, 401, "{wrong}");
    }
    let key = web.sign_in(&json!({"token": token}));
    assert_eq!(web.get(&key, "api/v1/apps?namespace=shop").status, 200);
    for path in ["apps?namespace=default", "apps", "logs/default/media/origin/0"] {
        assert_eq!(web.get(&key, &format!("api/v1/{path}")).status, 403, "{path}");
    }
    let restart = json!({"kind": "restart", "namespace": "default", "app": "media"});
    let preview = web.post(&key, "console/actions/preview", &restart).json();
    assert_eq!((&preview["allowed"], &preview["effect"]), (&json!(false), &json!([])));
    assert_eq!(web.post(&key, "console/actions/run", &restart).status, 403);

    fixture.tokens.revoke("shop").unwrap();
    assert_eq!(web.get(&key, "api/v1/apps?namespace=shop").status, 401);
    let ended = web.get(&key, "api/v1/apps?namespace=shop").json();
    assert_eq!(ended["message"], "the request has no key of a session");
}

#[test]
fn team_console_answers_below_its_base_path_and_to_probes() {
    let fixture = Fixture::new();
    let web = Web::team(&fixture, &[]);
    assert_eq!(web.console.link().unwrap(), "https://console.example.org/fleet/");
    let info = web.get("", "console/info").json();
    assert_eq!((&info["mode"], &info["signIn"]), (&json!("team"), &json!(["token"])));
    assert_eq!(web.post("", "console/device", &json!({})).status, 403);
    assert!(fixture.reports.is_empty(), "the hub has no reason to warn");
    assert_eq!(web.post("", "console/session", &json!({"code": "guess"})).status, 401);
    let at = |host: &str, path: &str| {
        exchange(web.connect(), &format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n"))
            .unwrap()
    };
    assert_eq!(at(TEAM_HOST, "/fleet").header("location"), Some("/fleet/"));
    assert_eq!(at(TEAM_HOST, "/fleet/").status, 200);
    for path in ["/", "/console.js", "/fleets/", "/console/info"] {
        assert_eq!(at(TEAM_HOST, path).status, 404, "{path}");
    }
    assert_eq!(at("localhost", "/fleet/").status, 403);
    assert_eq!(at("pod", "/healthz").status, 200);
}

#[test]
fn options_that_would_expose_a_token_are_refused() {
    let fixture = Fixture::new();
    for (options, expected) in [
        ("--listen 0.0.0.0:0", "outside loopback needs --team"),
        ("--behind-proxy", "--behind-proxy needs --team"),
        ("--team", "needs --public-url"),
        ("--team --public-url https://example.org --listen 0.0.0.0:0", "plain HTTP"),
    ] {
        let failure = start(&fixture, &options.split(' ').collect::<Vec<_>>()).err().unwrap();
        assert!(failure.body.message.contains(expected), "{options}: {failure:?}");
    }
}

#[test]
fn certificate_is_served_and_replaced_once_both_files_are_renewed() {
    let fixture = Fixture::new();
    let chain = fixture.folder.path().join("tls.crt");
    let key = fixture.folder.path().join("tls.key");
    let [old, new] = [(); 2].map(|()| rcgen::generate_simple_self_signed([TEAM_HOST.to_owned()]).unwrap());
    std::fs::write(&chain, old.cert.pem()).unwrap();
    std::fs::write(&key, old.signing_key.serialize_pem()).unwrap();
    let files = ["--tls-cert", chain.to_str().unwrap(), "--tls-key", key.to_str().unwrap()];
    let web = Web::team(&fixture, &files);
    let serves = |certificate: &rcgen::Certificate| {
        let mut roots = RootCertStore::empty();
        roots.add(certificate.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(roots).with_no_client_auth();
        let connection = ClientConnection::new(Arc::new(config), TEAM_HOST.try_into().unwrap()).unwrap();
        let request = format!("GET /fleet/ HTTP/1.1\r\nhost: {TEAM_HOST}\r\nconnection: close\r\n\r\n");
        exchange(StreamOwned::new(connection, web.connect()), &request).is_ok_and(|reply| reply.status == 200)
    };
    assert!(serves(&old.cert) && !serves(&new.cert));

    std::fs::write(&chain, new.cert.pem()).unwrap();
    assert!(serves(&old.cert));
    let mismatched =
        start(&fixture, &[&["--team", "--public-url", "https://example.org"][..], &files].concat());
    assert!(mismatched.err().unwrap().body.message.contains("is no key for"));

    std::fs::write(&key, new.signing_key.serialize_pem()).unwrap();
    let began = Instant::now();
    while !serves(&new.cert) {
        assert!(began.elapsed() < TEST_TIMEOUT);
    }
}
