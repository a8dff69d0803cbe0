//! The `codeco` command against a fleet of real processes that run real programs.

use std::collections::BTreeSet;
use std::path::Path;

use codeco_console::local::{RuntimeKind, free_address};
use codeco_protocol::api::{DecisionLevel, DecisionView, List};
use codeco_tests::{Story, story};
use serde_json::{Value, json};

use crate::stage::{Stage, codeco, scripts, until, workspace};

pub(crate) const STORIES: &[Story] = &[
    story!(application_is_applied_inspected_and_deleted_without_a_trace, members: 5).on_every_change(),
    story!(broken_manifests_are_refused_with_precise_errors, members: 2).on_every_change(),
    story!(command_without_a_hub_reports_the_cause_and_a_next_step, members: 1).on_every_change(),
    story!(programs_print_their_configuration_and_name_invalid_options, members: 1).on_every_change(),
];

const APP: &str = "app/media-streaming";

fn application_is_applied_inspected_and_deleted_without_a_trace() {
    // Two clusters of two nodes.
    let stage = Stage::new(2, 2, RuntimeKind::Process);
    let example = workspace("deploy/examples/media-streaming-process.yaml");
    // Wait for both clusters: a hub that knows only one has no runner-up to name.
    stage.clusters_ready();
    let output = stage.run(&["apply", "-f", example.to_str().unwrap()]).ok();
    assert!(output.contains("app/media-streaming created"), "{output}");
    // By replica: its place and its fencing token, separated by a space.
    let tokens = stage.replicas_ready();
    assert_eq!(tokens.len(), 5, "{tokens:?}");
    let again = stage.run(&["apply", "-f", example.to_str().unwrap()]).ok();
    assert!(again.contains("app/media-streaming unchanged"), "{again}");

    lists_are_shown_in_every_form(&stage);
    objects_are_described(&stage);
    decisions_add_up_and_name_the_runner_up(&stage);
    why_not_explains_every_node(&stage);
    logs_accept_every_form_of_replica_name(&stage, &tokens["media-streaming/origin-0"]);
    deletion_leaves_nothing(&stage);
    events_stay_in_their_namespace(&stage);
    healthy_fleet_has_no_warning_and_no_chatter(&stage);
}

/// Applies, scales, changes and deletes an application in one namespace, beside its namesake in another.
fn events_stay_in_their_namespace(stage: &Stage) {
    let shop = |namespace: &str, service: &str, script: &str, replicas: u32| {
        let mut manifest = scripts("shop", &[(service, script, json!({}))], &json!({"replicas": replicas}));
        manifest["metadata"]["namespace"] = namespace.into();
        stage.apply_and_wait(&manifest);
    };
    shop("test", "trial", "exec sleep 1000", 1);
    shop("prod", "web", "exec sleep 1000", 2);
    shop("prod", "web", "exec sleep 2000", 1);
    for arguments in [&["get", "events", "-n", "prod"][..], &["describe", "replica/shop/web-0", "-n", "prod"]]
    {
        let text = stage.run(arguments).ok();
        assert!(text.contains("Placed") && !text.contains("trial") && !text.contains("NodeJoined"), "{text}");
    }
    let described = stage.run(&["describe", "app/shop", "-n", "test"]).ok();
    assert_eq!(described.matches("Applied").count(), 1, "{described}");
    let default = stage.run(&["get", "events"]).ok();
    assert!(default.contains("NodeJoined") && !default.contains("shop"), "{default}");
    let all = stage.run(&["get", "events", "-A"]).ok();
    assert!(all.starts_with("NAMESPACE") && all.contains("\ntest ") && all.contains("\nprod "), "{all}");
    stage.run(&["delete", "app/shop", "-n", "prod", "--wait"]).ok();
}

fn healthy_fleet_has_no_warning_and_no_chatter(stage: &Stage) {
    let of_fleet = ["Elected", "ElectorateChanged", "IssuerGranted", "NodeJoined", "NoPidNamespaces"];
    let of_apps = ["Applied", "Placed", "Replacing", "Revoked", "Stopped", "Removed"];
    let mut events = stage.list(&["get", "events", "-A"]);
    let table = stage.run(&["get", "events", "-A"]).ok();
    for routine in ["TookOffice", "LeadReady", "Accepted"] {
        assert!(events.iter().any(|event| event["reason"] == routine), "scripts get no {routine}");
        assert!(!table.contains(routine), "{table}");
        events.retain(|event| event["reason"] != routine);
    }
    assert_eq!(
        stage.run(&["get", "events", "-A", "--limit", "20"]).ok().lines().count(),
        1 + events.len().min(20)
    );
    for event in events {
        let reason = event["reason"].as_str().unwrap();
        assert_eq!(event["type"], "Normal", "{event:#}");
        assert!(of_fleet.contains(&reason) || of_apps.contains(&reason), "{event:#}");
        assert_eq!(event["object"]["namespace"].is_string(), of_apps.contains(&reason), "{event:#}");
    }
}

fn lists_are_shown_in_every_form(stage: &Stage) {
    // Each case: the kind of object, a column of its table, and the number of rows.
    for (kind, column, rows) in
        [("apps", "READY", 1), ("replicas", "NODE", 5), ("nodes", "ROLE", 4), ("clusters", "LEAD", 2)]
    {
        let table = stage.run(&["get", kind]).ok();
        let wide = stage.run(&["get", kind, "-o", "wide"]).ok();
        assert!(table.lines().next().unwrap().contains(column), "{table}");
        assert_eq!(table.lines().count(), rows + 1, "{table}");
        assert!(wide.lines().next().unwrap().len() > table.lines().next().unwrap().len(), "{wide}");
        let json: Value = serde_json::from_str(&stage.run(&["get", kind, "-o", "json"]).ok()).unwrap();
        assert_eq!(json["items"].as_array().unwrap().len(), rows);
        let yaml = stage.run(&["get", kind, "-o", "yaml"]).ok();
        assert!(yaml.contains("\nitems:\n- "), "{yaml}");
    }
    // Nodes report process ids a moment after readiness.
    let processes: BTreeSet<u64> = until("the process of each replica to be known", || {
        let replicas = stage.list(&["get", "replicas"]);
        let pids: Option<BTreeSet<u64>> = replicas.iter().map(|replica| replica["pid"].as_u64()).collect();
        pids.ok_or_else(|| format!("{replicas:#?}"))
    });
    for pid in &processes {
        assert!(Path::new(&format!("/proc/{pid}")).exists(), "{pid}");
    }
    assert_eq!(processes.len(), 5, "each replica is a process of its own");
    // Nodes with the same name in different clusters are distinguished in the output.
    let members: BTreeSet<String> = stage
        .list(&["get", "actors"])
        .iter()
        .map(|actor| actor["member"].as_str().unwrap().to_owned())
        .collect();
    let expected = ["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2", "hub"];
    assert_eq!(members, BTreeSet::from(expected.map(ToOwned::to_owned)));
    let not_found = stage.run(&["get", "app", "nobody"]).failed_with_exit_code(3);
    assert!(not_found.contains("app/nobody was not found") && not_found.contains("next: "), "{not_found}");
}

fn objects_are_described(stage: &Stage) {
    for (object, wanted) in [
        (APP, &["Services:", "origin: 1/1 ready", "Channels:", "Ready=True", "Replicas:"][..]),
        ("replica/media-streaming/origin-0", &["Token:", "Process:", "Decisions:", "Placed"]),
        ("node/edge-1/node-1", &["Cluster:", "edge-1", "lead", "Ready=True", "Events:"]),
        ("cluster/edge-2", &["Nodes:", "2/2 ready", "Elected"]),
    ] {
        let text = stage.run(&["describe", object]).ok();
        for word in wanted {
            assert!(text.contains(word), "{object} without {word}:\n{text}");
        }
    }
    let ambiguous = stage.run(&["describe", "node/node-1"]).failed_with_exit_code(2);
    assert!(ambiguous.contains("node/node-1 matches 2 nodes"), "{ambiguous}");
}

fn decisions_add_up_and_name_the_runner_up(stage: &Stage) {
    let json = stage.run(&["explain", APP, "-o", "json"]).ok();
    let decisions: List<DecisionView> = serde_json::from_str(&json).unwrap();
    assert_eq!(decisions.items.len(), 10, "a cluster and a node for each replica");
    for decision in &decisions.items {
        decision.check_sums().unwrap_or_else(|e| panic!("{e}: {decision:#?}"));
        let chosen = decision.chosen.as_ref().unwrap_or_else(|| panic!("no winner: {decision:#?}"));
        let total = |name: &String| {
            let found = decision.candidates.iter().find(|candidate| candidate.name == *name);
            found.and_then(|candidate| candidate.total).unwrap_or_else(|| panic!("{name}: {decision:#?}"))
        };
        match &decision.runner_up {
            Some(second) => {
                let is_joint_placement = decision.reason.contains("together with other replicas");
                // Lower totals are better. A replica that was placed jointly with others need not get its own
                // best choice.
                assert!(total(chosen) <= total(second) || is_joint_placement, "{decision:#?}");
            }
            // An ASSURED channel keeps its ends in one cluster.
            None => assert!(decision.candidates.iter().all(|c| c.name == *chosen || c.filtered_by.is_some())),
        }
        assert!(!decision.inputs.is_empty() && !decision.reason.is_empty(), "{decision:#?}");
        // Only node names have the form `CLUSTER/NODE`.
        assert_eq!(chosen.contains('/'), decision.level == DecisionLevel::Node, "{chosen}");
    }
    assert!(decisions.items.iter().any(|decision| decision.runner_up.is_some()));
    let text = stage.run(&["explain", APP, "-o", "wide"]).ok();
    for word in ["chosen:", "runner-up:", "why:", "parts add up:   yes", "CONTRIBUTION", "token:", "INPUT"] {
        assert!(text.contains(word), "{word}: {text}");
    }
    assert!(!text.contains("parts add up:   no"), "{text}");
}

fn why_not_explains_every_node(stage: &Stage) {
    let mut winners = 0;
    for node in ["edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2"] {
        let text = stage.run(&["explain", APP, "--why-not", &format!("node/{node}")]).ok();
        assert_eq!(text.lines().filter(|line| line.starts_with("media-streaming/")).count(), 5, "{text}");
        for line in text.lines().filter(|line| line.starts_with("media-streaming/")) {
            let verdicts = ["was chosen", "lost to", "which was not chosen", "filter"];
            assert!(line.contains(node) && verdicts.iter().any(|word| line.contains(word)), "{line}");
            winners += usize::from(line.contains("was chosen:"));
        }
    }
    assert_eq!(winners, 5, "each replica is on one node");
    let ambiguous = stage.run(&["explain", APP, "--why-not", "node/node-2"]).failed_with_exit_code(2);
    assert!(ambiguous.contains("node/node-2 matches 2 nodes"), "{ambiguous}");
    let cluster = stage.run(&["explain", APP, "--why-not", "cluster/edge-1"]).ok();
    assert_eq!(cluster.lines().filter(|line| line.starts_with("media-streaming/")).count(), 5, "{cluster}");
    stage.run(&["explain", APP, "--why-not", "node/edge-1/node-9"]).failed_with_exit_code(3);
}

fn logs_accept_every_form_of_replica_name(stage: &Stage, place_and_token: &str) {
    let token = place_and_token.split(' ').nth(1).unwrap();
    for name in [&["media-streaming/origin-0"][..], &["replica/media-streaming/origin-0"], &[APP, "origin"]] {
        until("the origin to have written", || {
            let text = stage.run(&[&["logs"], name].concat()).ok();
            let wanted = format!("origin: segment 1 under token {token}");
            if text.contains(&wanted) { Ok(()) } else { Err(text) }
        });
    }
    let unknown = stage.run(&["logs", "media-streaming/encoder-0"]).failed_with_exit_code(3);
    assert!(unknown.contains("its services: origin, transcoder, edge-cache"), "{unknown}");
}

fn deletion_leaves_nothing(stage: &Stage) {
    let pids: Vec<u64> =
        stage.list(&["get", "replicas"]).iter().map(|replica| replica["pid"].as_u64().unwrap()).collect();
    stage.run(&["delete", APP]).ok();
    until("the application to be gone", || {
        let left = [stage.list(&["get", "apps", "-A"]), stage.list(&["get", "replicas", "-A"])].concat();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:#?}")) }
    });
    for pid in pids {
        assert!(!Path::new(&format!("/proc/{pid}")).exists(), "process {pid} is still there");
    }
    until("all resources to be free", || {
        let nodes = stage.list(&["get", "nodes"]);
        let busy: Vec<&Value> = nodes.iter().filter(|node| node["capacity"] != node["free"]).collect();
        if busy.is_empty() { Ok(()) } else { Err(format!("{busy:#?}")) }
    });
    // Wait for one `Removed` event at the hub.
    stage.event("hub", "Removed", "it is deleted in every cluster", 1);
    stage.run(&["describe", APP]).failed_with_exit_code(3);
    stage.run(&["delete", APP]).failed_with_exit_code(3);
}

fn broken_manifests_are_refused_with_precise_errors() {
    let stage = Stage::new(1, 1, RuntimeKind::Simulated);
    let mut files: Vec<_> = std::fs::read_dir(workspace("protocol/tests/broken"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "yaml"))
        .collect();
    files.sort();
    assert!(files.len() >= 10, "{files:?}");
    for file in &files {
        let result = stage.run(&["apply", "-f", file.to_str().unwrap()]);
        assert_eq!(result.stdout, "", "{}", file.display());
        let stderr = result.failed_with_exit_code(6);
        let name = file.file_name().unwrap().to_str().unwrap();
        assert!(stderr.lines().next().unwrap().contains(name), "{stderr}");
        assert!(stderr.contains("expected") && stderr.contains("found"), "{name}: {stderr}");
        assert!(stderr.contains("[invalid-manifest]") && stderr.contains("next: "), "{name}: {stderr}");
    }
    assert!(stage.list(&["get", "apps", "-A"]).is_empty());
}

fn command_without_a_hub_reports_the_cause_and_a_next_step() {
    let folder = codeco_tests::folder("console-").unwrap();
    let contexts = folder.path().join("contexts.yaml");
    let run = |arguments: &[&str]| codeco(&contexts, arguments, "");

    let no_context = run(&["get", "apps"]).failed_with_exit_code(2);
    assert!(
        no_context.contains("no context is in use")
            && no_context.contains("next: start a fleet with `codeco dev`"),
        "{no_context}"
    );
    let ca = codeco_transport::identity::Ca::create(
        &codeco_transport::identity::TrustDomain::new("fleet.example").unwrap(),
        codeco_transport::identity::TrustClock::system().now(),
    );
    let ca = codeco_transport::identity::certificate_pem(ca.unwrap().certificate());
    let unused_address = free_address().unwrap();
    let access = serde_json::json!({
        "server": format!("https://{unused_address}"), "ca": ca, "token": "codeco-api.viewer.AAAA",
    });
    let file = folder.path().join("admin.json");
    std::fs::write(&file, access.to_string()).unwrap();
    run(&["context", "import", file.to_str().unwrap(), "--name", "gone"]).ok();
    let stderr = run(&["get", "apps"]).failed_with_exit_code(5);
    assert!(stderr.contains("nobody listens there (connection refused)"), "{stderr}");
    assert!(stderr.contains("next: check that the hub runs"), "{stderr}");

    codeco(&contexts, &["context", "add", "other"], "codeco-api.operator.BBBB\n").ok();
    let list = run(&["context", "list"]).ok();
    assert!(
        list.contains("gone") && list.lines().any(|line| line.starts_with("* ") && line.contains("other")),
        "{list}"
    );
    assert!(!list.contains("AAAA"), "tokens are not shown: {list}");
    run(&["context", "use", "gone"]).ok();
    assert!(run(&["context", "show"]).ok().contains("viewer"));
    run(&["context", "use", "nowhere"]).failed_with_exit_code(3);
    run(&["--context", "nowhere", "get", "apps"]).failed_with_exit_code(3);
    std::fs::write(&file, "{\"server\": 1}").unwrap();
    let broken = run(&["context", "import", file.to_str().unwrap()]).failed_with_exit_code(1);
    assert!(broken.contains("admin.json") && broken.contains("next: "), "{broken}");
}

fn programs_print_their_configuration_and_name_invalid_options() {
    let folder = codeco_tests::folder("console-").unwrap();
    let contexts = folder.path().join("contexts.yaml");
    let run = |arguments: &[&str]| codeco(&contexts, arguments, "");
    for shell in ["bash", "zsh", "fish"] {
        let script = run(&["completion", shell]).ok();
        assert!(script.contains("codeco") && script.contains("explain"), "{shell}");
    }
    let version = run(&["version", "--client"]).ok();
    assert!(version.contains(env!("CARGO_PKG_VERSION")), "{version}");
    run(&["get"]).failed_with_exit_code(2);

    let file = folder.path().join("codeco.toml");
    let path = file.to_str().unwrap();
    std::fs::write(&file, "name = \"north\"\nlisten = \"127.0.0.1:7311\"\n").unwrap();
    for (daemon, port) in [("hub", "7311"), ("agent", "7311")] {
        let printed = run(&[daemon, "--config", path, "--http", "127.0.0.1:7312", "--print-config"]).ok();
        assert!(printed.contains("name = \"north\"") && printed.contains(port), "{printed}");
        assert!(printed.contains("7312"), "the flag is merged with the file: {printed}");
    }
    // Each case: the program, its configuration file, and two texts that the error must contain.
    for (daemon, content, field, expected) in [
        ("hub", "name = \"North Pole\"", "name", "North Pole"),
        ("hub", "certificate-hours = 0", "certificate-hours", "1 to 8784"),
        ("hub", "nmae = \"a\"", "nmae", "expected one of"),
        ("hub", "listen = \"here\"", "listen", "invalid socket address"),
        ("agent", "cpu = \"many\"", "cpu", "many"),
        ("agent", "lease-ms = 1", "lease-ms", "expected"),
        ("agent", "power-watts = \"9\"", "power-watts", "expected"),
        ("agent", "colour = 3", "colour", "expected one of"),
    ] {
        std::fs::write(&file, content).unwrap();
        let stderr = run(&[daemon, "--config", path, "--print-config"]).failed_with_exit_code(1);
        assert!(stderr.contains(field) && stderr.contains(expected), "{daemon} {content}: {stderr}");
        assert!(stderr.contains("[invalid-config]") && stderr.contains("next: "), "{stderr}");
    }
    let missing =
        run(&["hub", "--config", "/nowhere/codeco.toml", "--print-config"]).failed_with_exit_code(1);
    assert!(missing.contains("/nowhere/codeco.toml"), "{missing}");
}
