//! Tests of failures between the command and the hub, and of their error messages.

use std::io::Read;
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use codeco_hub::api::Limits;
use codeco_protocol::ids::{ClusterName, Role};

use super::fixture::Fixture;
use crate::client::Client;
use crate::contexts::{Context, save_and_use};
use crate::failure::ExitClass;

#[test]
fn unreachable_hub_error_names_the_context_and_address() {
    let fixture = Fixture::new();
    let unused_address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let server = format!("https://{unused_address}");
    save_and_use(&fixture.contexts(), Context { server: server.clone(), ..fixture.context("away", "t") })
        .unwrap();
    let output = fixture.run(&["get", "apps"]);
    assert_eq!(output.class, ExitClass::Unreachable);
    for part in ["\"away\"", server.as_str(), "nobody listens", "codeco context list", "[unreachable]"] {
        assert!(output.stderr.contains(part), "{part}: {}", output.stderr);
    }
}

#[test]
fn untrusted_server_or_fake_hub_receives_no_request() {
    let (ours, theirs) = (Fixture::new(), Fixture::new());
    // Two wrong servers: `theirs` is a hub under another authority, and `posing` has a node's certificate.
    let posing = Fixture::with(Limits::default(), Role::Node(ClusterName::new("edge-1").unwrap()));
    let foreign = Context { ca: ours.ca_pem.clone(), ..theirs.context("foreign", "secret") };
    for (name, context) in [("foreign", foreign), ("posing", posing.context("posing", "secret"))] {
        save_and_use(&ours.contexts(), context).unwrap();
        let output = ours.run(&["get", "apps"]);
        assert_eq!(output.class, ExitClass::Unreachable, "{}", output.stderr);
        assert!(
            output.stderr.contains("[wrong-server]") && output.stderr.contains(name),
            "{}",
            output.stderr
        );
    }
    for fixture in [&theirs, &posing] {
        assert!(fixture.fleet.calls().is_empty());
    }
}

#[test]
fn chosen_agent_is_asked_in_place_of_a_hub_that_is_up() {
    let hub = Fixture::new();
    let agent = Fixture::with(Limits::default(), Role::Node(ClusterName::new("edge-1").unwrap()));
    let at_agent = agent.context("site", &agent.token_of(codeco_hub::api::ApiRole::Admin));
    let address = at_agent.server.clone();
    let ca = format!("{}{}", hub.ca_pem, agent.ca_pem);
    let server = format!("https://{}", hub.address);
    let mut context = Context { ca, server: server.clone(), ..at_agent };
    save_and_use(&hub.contexts(), context.clone()).unwrap();
    let ask = |choice: &str| hub.run(&["get", "nodes", "--selector", "a=b", "--agent", choice]);
    let unknown = ask("edge-1");
    assert!(unknown.stderr.contains("`--agent https://127.0.0.1:7402`"), "{}", unknown.stderr);
    assert_eq!(ask("192.0.2.7:7402").class, ExitClass::Usage);

    context.members = vec![server, address.clone()];
    save_and_use(&hub.contexts(), context).unwrap();
    assert!(ask("edge-2").stderr.contains("[wrong-server]"));
    assert!(agent.fleet.calls().is_empty());
    for choice in ["edge-1", &address] {
        let output = ask(choice);
        assert_eq!(output.class, ExitClass::Done, "{}", output.stderr);
    }
    assert!(hub.fleet.calls().is_empty() && !agent.fleet.calls().is_empty());
}

#[test]
fn file_for_the_other_apply_names_that_command() {
    let fixture = Fixture::new();
    let head = "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind:";
    let rules = format!("{head} FleetRules\nprivate: true\n");
    for command in ["apply", "plan"] {
        let output = fixture.run_with(&[command, "-f", "-"], &rules);
        assert!(output.stderr.contains("`codeco rules apply -f FILE`"), "{}", output.stderr);
    }
    let class = format!("{head} SourceClass\nmetadata: {{name: a}}\nspec: {{folder: {{}}}}\n");
    let output = fixture.run_with(&["rules", "apply", "-f", "-"], class);
    assert!(output.stderr.contains("`codeco apply -f FILE`"), "{}", output.stderr);
}

#[test]
fn timeout_at_the_hub_is_reported_as_a_timeout() {
    let limits = Limits { request: Duration::from_millis(300), ..Limits::default() };
    let fixture = Fixture::with(limits, Role::Hub);
    // The fake fleet never answers for the application `never`.
    let output = fixture.run(&["describe", "app/never"]);
    assert_eq!(output.class, ExitClass::Timeout, "{}", output.stderr);
    assert!(output.stderr.contains("[timeout]"), "{}", output.stderr);
}

#[test]
fn silent_hub_makes_the_client_time_out() {
    let fixture = Fixture::new();
    let context = fixture.context("admin", "codeco-api.x.y");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let context = Context { server: format!("https://{}", silent.local_addr().unwrap()), ..context };
    let client = Client::with_call_max(&context, Duration::from_millis(200)).unwrap();
    assert_eq!(client.version().unwrap_err().class, ExitClass::Timeout);
}

#[test]
fn request_in_flight_is_answered_when_the_hub_stops() {
    let mut fixture = Fixture::new();
    // The fake fleet signals on this channel once the request has reached it.
    let (entered, has_entered) = mpsc::channel();
    *fixture.fleet.entered.lock().unwrap() = Some(entered);
    let token = fixture.token_of(codeco_hub::api::ApiRole::Viewer);
    let context = fixture.context("viewer", &token);
    let request_thread = std::thread::spawn(move || {
        // The fake fleet blocks a request for the application `held` until `release` is notified.
        let path = "apps?app=held";
        Client::new(&context).unwrap().call(&ureq::http::Method::GET, path, &[], None)
    });
    has_entered.recv_timeout(Duration::from_secs(30)).unwrap();
    let mut idle = fixture.tls();
    while idle.conn.is_handshaking() {
        idle.conn.complete_io(&mut idle.sock).unwrap();
    }
    fixture.stop();
    // The server closes idle connections only after it has signalled shutdown to every connection.
    let _ = idle.read_to_end(&mut Vec::new());
    fixture.fleet.release.notify_one();
    assert!(request_thread.join().unwrap().is_ok());
    fixture.wait_stopped();
    assert_eq!(fixture.run(&["get", "nodes"]).class, ExitClass::Unreachable);
}

#[test]
fn invalid_manifests_are_reported_in_detail_and_not_applied() {
    let fixture = Fixture::new();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/tests/broken");
    let prefix = format!("{}/", folder.display());
    let mut seen = 0;
    for entry in std::fs::read_dir(&folder).unwrap() {
        let path = entry.unwrap().path();
        // Each broken manifest has an `.expected` file beside it, with its error message.
        if path.extension().is_some_and(|extension| extension == "expected") {
            continue;
        }
        let output = fixture.run(&["apply", "-f", path.to_str().unwrap()]);
        assert_eq!(output.class, ExitClass::InvalidManifest, "{}", output.stderr);
        let expected = std::fs::read_to_string(path.with_extension("expected")).unwrap();
        assert!(
            output.stderr.replace(&prefix, "").starts_with(&expected),
            "{}\nexpected\n{expected}",
            output.stderr
        );
        assert!(output.stderr.contains("nothing was applied [invalid-manifest]"), "{}", output.stderr);
        seen += 1;
    }
    assert!(seen >= 10, "{seen} broken manifests");
    assert!(fixture.fleet.calls().is_empty());
}

#[test]
fn hub_reports_an_invalid_manifest_with_file_and_field() {
    let fixture = Fixture::new();
    let token = fixture.token_of(codeco_hub::api::ApiRole::Operator);
    let client = Client::new(&fixture.context("operator", &token)).unwrap();
    let text = "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {name: Web}\nspec: {}\n";
    let failure = client.apply("größe.yaml", text).unwrap_err();
    assert_eq!(failure.class, ExitClass::InvalidManifest);
    let first = &failure.body.details[0];
    assert_eq!((first.file.as_str(), first.field.as_str()), ("größe.yaml", "metadata.name"), "{failure:?}");
    assert!(failure.to_text().contains("\"Web\""), "{}", failure.to_text());
    assert!(fixture.fleet.calls().is_empty());
}

#[test]
fn usage_errors_and_missing_objects_have_their_own_exit_classes() {
    let fixture = Fixture::new();
    for wrong in [
        &["get", "secrets"][..],
        &["apply"],
        &["token", "create"],
        &["describe", "node"],
        &["explain", "node/a"],
    ] {
        let output = fixture.run(wrong);
        assert_eq!(output.class, ExitClass::Usage, "{wrong:?}: {}", output.stderr);
        assert!(!output.stderr.is_empty() && output.stdout.is_empty());
    }
    for missing in [
        &["get", "app", "gone"][..],
        &["describe", "node/gone"],
        &["explain", "app/gone"],
        &["logs", "app/gone", "origin"],
        &["logs", "app/media", "gone"],
        &["delete", "app/gone"],
        &["apply", "-f", "/gone.yaml"],
        &["--context", "gone", "get", "apps"],
    ] {
        let output = fixture.run(missing);
        assert_eq!(output.class, ExitClass::NotFound, "{missing:?}: {}", output.stderr);
        assert!(output.stderr.contains("gone"), "{}", output.stderr);
    }
}
