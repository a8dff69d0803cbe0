//! Lists of sources, and expressions over lists.

use codeco_protocol::api::{List, SourceView};
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::fleet::{ago, nodes};
use crate::failure::ExitClass;

const PAGE: &str = include_str!("../../../docs/reference/queries.md");

fn sources() -> Vec<SourceView> {
    let source = |class: &str, id: &str, more: Value| {
        let mut source = json!({
            "class": class, "id": id, "cluster": "edge-1", "nodes": ["edge-1-a", "edge-1-b"], "state": "Fresh",
            "since": ago(240), "staleAfterMs": 30_000, "exclusive": false, "residency": ["eu"], "ageMs": 120,
        });
        source
            .as_object_mut()
            .unwrap()
            .extend(serde_json::from_value::<serde_json::Map<_, _>>(more).unwrap());
        serde_json::from_value(source).unwrap()
    };
    let user =
        json!({"namespace": "default", "app": "media", "service": "origin", "index": 0, "node": "edge-1-b"});
    vec![
        source(
            "press",
            "7",
            json!({"state": "Stale", "lastDataAgeMs": 240_000, "attributes": {"line": "a"}}),
        ),
        source(
            "press",
            "8",
            json!({"attributes": {"line": "a"}, "address": "mqtt://b:1883/8", "usedBy": [user]}),
        ),
        source("press", "9", json!({"attributes": {"line": "b\u{1b}[31m"}})),
        source("camera", "A1", json!({"node": "edge-1-a", "nodes": ["edge-1-a"], "device": "/dev/video0"})),
        source(
            "camera",
            "B2",
            json!({"cluster": "edge-2", "node": "edge-2-a", "nodes": ["edge-2-a"], "state": "Unknown",
                   "lastState": "Fresh", "message": "node edge-2-a has been unreachable for 7 min", "ageMs": 420_000}),
        ),
    ]
}

fn fixture() -> Fixture {
    let fixture = Fixture::new();
    *fixture.fleet.sources.lock().unwrap() = sources();
    fixture
}

/// Splits a command line of the manual, which quotes only whole words, and drops the program's name.
fn words(line: &str) -> Vec<&str> {
    let parts = line.split('\'').enumerate();
    let words = parts.flat_map(
        |(number, part)| {
            if number % 2 == 1 { vec![part] } else { part.split_whitespace().collect() }
        },
    );
    words.skip(1).collect()
}

#[test]
fn examples_of_the_manual_match_something_and_print_what_it_shows() {
    let fixture = fixture();
    let mut examples = 0;
    for block in PAGE.split("```").skip(1).step_by(2) {
        if let Some(shown) = block.strip_prefix("console\n$ ") {
            let (command, expected) = shown.split_once('\n').unwrap();
            let output = fixture.run(&words(command));
            assert_eq!(output.stdout + &output.stderr, expected, "{command}");
            examples += 1;
        }
        for command in block.lines().filter(|line| line.starts_with("codeco ")) {
            let mut arguments = words(command);
            if !arguments.contains(&"-o") {
                arguments.extend(["-o", "json"]);
            }
            let output = fixture.run(&arguments);
            assert_eq!(output.class, ExitClass::Done, "{command}: {}", output.stderr);
            let query = serde_json::from_str::<List<Value>>(&output.stdout).unwrap().query.unwrap();
            assert!(query.matched > 0 && !output.stderr.contains("has failed"), "{command}: {query:?}");
            assert!(query.counts.iter().all(|group| !group.values.contains(&Value::Null)), "{command}");
            examples += 1;
        }
    }
    assert_eq!(examples, 11);
}

#[test]
fn sources_are_listed_and_described_also_with_their_node() {
    let fixture = fixture();
    assert_eq!(
        fixture.run(&["get", "sources"]).stdout,
        "CLASS    ID   CLUSTER   NODES               STATE     LAST DATA   USED BY          SEEN\n\
         press    7    edge-1    edge-1-a,edge-1-b   Stale     4m          -                120ms\n\
         press    8    edge-1    edge-1-a,edge-1-b   Fresh     <30s        media/origin-0   120ms\n\
         press    9    edge-1    edge-1-a,edge-1-b   Fresh     -           -                120ms\n\
         camera   A1   edge-1    edge-1-a            Fresh     -           -                120ms\n\
         camera   B2   edge-2    edge-2-a            Unknown   -           -                7m\n"
    );
    let wide = fixture.run(&["get", "sources", "press", "-o", "wide"]).stdout;
    assert!(
        wide.contains("mqtt://b:1883/8") && !wide.contains("camera") && !wide.contains('\u{1b}'),
        "{wide}"
    );
    let column = fixture.run(&["get", "source/press/9", "--columns", "attributes.line"]).stdout;
    assert_eq!(column, "ATTRIBUTES.LINE\nb [31m\n");
    assert_eq!(fixture.run(&["get", "sources", "press/1"]).class, ExitClass::NotFound);
    let silent = fixture.run(&["describe", "source", "camera/B2"]).stdout;
    assert!(silent.contains("has been unreachable for 7 min") && silent.contains("Last state:"), "{silent}");
    let used = fixture.run(&["describe", "source/press/8"]).stdout;
    assert!(used.contains("default/media/origin-0 on edge-1-b"), "{used}");
    let node = fixture.run(&["describe", "node/edge-1-b"]).stdout;
    assert!(node.contains("Sources:\n  CLASS") && !node.contains("A1"), "{node}");
}

#[test]
fn empty_list_of_sources_says_what_to_do() {
    let output = Fixture::new().run(&["get", "sources"]);
    assert_eq!((output.class, output.stdout.as_str()), (ExitClass::Done, ""));
    assert!(output.stderr.starts_with("No sources found.") && output.stderr.contains("codeco apply -f"));
}

#[test]
fn long_list_is_read_to_its_end_or_to_the_limit() {
    let fixture = Fixture::new();
    *fixture.fleet.sources.lock().unwrap() = sources().into_iter().cycle().take(2_000).collect();
    let rows = |options: &[&str]| {
        let output = fixture.run(&[&["get", "sources"], options].concat());
        (output.stdout.lines().count() - 1, output.stderr)
    };
    assert_eq!(rows(&[]).0, 2_000);
    assert_eq!(rows(&["--state", "fresh"]).0, 1_200);
    let (count, footer) = rows(&["--where", "has(attributes.line)", "--columns", "id"]);
    assert!(count == 1_200 && footer.starts_with("1200 matched, 800 not matched, 0 unknown\n"), "{footer}");
    let (count, footer) = rows(&["--where", "class == 'press'", "--limit", "1100"]);
    assert!(count == 1_100 && footer.contains("More objects match"), "{count}: {footer}");
}

#[test]
fn expression_of_a_confined_token_sees_nothing_of_other_namespaces() {
    let fixture = fixture();
    let mut node = nodes().remove(0);
    node.claims = Some(vec!["default/books".to_owned()]);
    fixture.fleet.more_nodes.lock().unwrap().push(node);
    let matched = |arguments: &[&str]| {
        let output = fixture.run(arguments);
        assert_eq!(output.class, ExitClass::Done, "{}", output.stderr);
        output.stdout.lines().skip(1).count()
    };
    let claims = ["get", "nodes", "--where", "'default/books' in claims"];
    let users = ["get", "sources", "--where", "size(usedBy) > 0"];
    assert_eq!((matched(&claims), matched(&users)), (1, 1));
    let token = fixture.run(&["token", "create", "--api", "viewer", "--name", "team", "-n", "own"]).stdout;
    fixture.add_context("team", token.trim());
    assert_eq!((matched(&claims), matched(&users)), (0, 0));
    matched(&["get", "replicas", "-n", "own", "--where", "ready"]);
    assert_eq!(fixture.run(&["get", "replicas", "-A", "--where", "ready"]).class, ExitClass::Refused);
}

#[test]
fn expressions_are_refused_wherever_they_would_not_filter() {
    let fixture = fixture();
    for arguments in [
        &["get", "clusters", "--where", "true"][..],
        &["get", "apps", "media", "--where", "true"],
        &["get", "apps", "-o", "manifest", "--where", "true"],
    ] {
        assert_eq!(fixture.run(arguments).class, ExitClass::Usage, "{arguments:?}");
    }
    // A route without expressions answers as a member of 0.2.0 does on every route.
    let contexts = crate::contexts::Contexts::load(&fixture.contexts()).unwrap();
    let client = crate::client::Client::new(contexts.pick(None, &fixture.contexts()).unwrap()).unwrap();
    let question = codeco_api::Question { condition: Some("true".to_owned()), ..Default::default() };
    for path in ["clusters", "tokens"] {
        let refusal = client.select::<Value>(path, &Default::default(), &question).unwrap_err();
        assert!(refusal.body.message.contains("too old"), "{path}: {refusal:?}");
    }
}
