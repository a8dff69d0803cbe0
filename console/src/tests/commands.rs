//! Tests of each command's successful path. `fixture.fleet` is a fake with fixed data that records its calls.

use std::io::{self, Write};

use codeco_protocol::api::{List, NodeView};

use super::fixture::{CommandOutput, Fixture};
use super::fleet;
use crate::failure::ExitClass;

/// Runs a command and asserts that it succeeds.
fn run_ok(fixture: &Fixture, arguments: &[&str]) -> CommandOutput {
    let output = fixture.run(arguments);
    assert_eq!(output.class, ExitClass::Done, "{arguments:?}: {}", output.stderr);
    output
}

/// A minimal manifest. `NAME` is replaced with the application's name.
const APP: &str = "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {name: NAME}\n\
    spec: {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}\n";

#[test]
fn converted_workload_can_be_applied_and_a_file_without_one_is_refused() {
    let fixture = Fixture::new();
    let deployment = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: w}, spec: {paused: true, template: \
                      {spec: {containers: [{name: c, image: i, env: [{name: A, value: 'on'}]}]}}}}";
    for format in ["json", "yaml"] {
        let output = fixture.run_with(&["convert", "-f", "-", "--name", "shop", "-o", format], deployment);
        assert_eq!(output.stderr, "warning: Deployment/w: spec.paused is not carried over [loss: field]\n");
        assert!(output.stdout.contains("\"on\""), "{}", output.stdout);
        let applied = fixture.run_with(&["apply", "-f", "-"], output.stdout);
        assert!(applied.stdout.starts_with("app/shop "), "{}", applied.stderr);
    }
    let refused = fixture.run_with(&["convert", "-f", "-"], APP.replace("NAME", "a"));
    assert!(refused.stderr.contains("found no Deployment"), "{}", refused.stderr);
}

#[test]
fn delete_takes_several_names_and_deletes_nothing_if_one_is_wrong() {
    let fixture = Fixture::new();
    for wrong in
        [&["app/a", "b"][..], &["app", "a", "app/b"], &["app/a", "node/n"], &["app/a", "app/B!"], &["app"]]
    {
        assert_eq!(fixture.run(&[&["delete"], wrong].concat()).class, ExitClass::Usage, "{wrong:?}");
    }
    assert_eq!(fixture.fleet.calls(), [""; 0]);
    for names in [&["app/a", "app/b", "app/a", "app/c"][..], &["apps", "a", "b", "c"]] {
        let output = run_ok(&fixture, &[&["delete"], names].concat());
        assert_eq!(output.stdout, "app/a deleting\napp/b deleting\napp/c deleting\n");
    }
    let mixed = run_ok(&fixture, &["delete", "sourceclass/press", "app/a"]);
    assert_eq!(mixed.stdout, "app/a deleting\nsourceclass/press deleted\n");
    let partial = fixture.run(&["delete", "app/a", "app/gone", "app/c"]).stderr;
    assert!(partial.contains("only the first 1 of 3 applications were deleted"), "{partial}");
}

#[test]
fn apply_and_delete_process_manifests_in_order() {
    let fixture = Fixture::new();
    let folder = fixture.folder.path().join("manifests");
    std::fs::create_dir(&folder).unwrap();
    for name in ["b", "a"] {
        std::fs::write(folder.join(format!("{name}.yaml")), APP.replace("NAME", name)).unwrap();
    }
    std::fs::write(folder.join("notes.txt"), "not a manifest").unwrap();
    let folder = folder.to_str().unwrap();
    let output = fixture.run_with(&["apply", "-f", folder, "-f", "-"], APP.replace("NAME", "c"));
    assert_eq!(output.class, ExitClass::Done, "{}", output.stderr);
    let lines: Vec<&str> = output.stdout.lines().collect();
    assert_eq!(lines[0], "app/a created (generation 1, on 3 members)");
    assert_eq!(lines.len(), 3);
    run_ok(&fixture, &["delete", "-f", folder]);
    run_ok(&fixture, &["delete", "app", "c", "-n", "shop"]);
    let calls = ["apply default/a", "apply default/b", "apply default/c"];
    assert_eq!(fixture.fleet.calls()[..3], calls);
    assert_eq!(fixture.fleet.calls()[3..], ["delete default/a", "delete default/b", "delete shop/c"]);
}

#[test]
fn apply_reads_windows_files_and_refuses_conflicting_duplicates() {
    let fixture = Fixture::new();
    let folder = fixture.folder.path().join("manifests");
    std::fs::create_dir(&folder).unwrap();
    let all: Vec<String> = (0..100).map(|number| APP.replace("NAME", &format!("a{number}"))).collect();
    // A file as Windows tools write it: UTF-16 with a byte order mark and CRLF line endings.
    let text = format!("\u{feff}{}", all.join("---\n").replace('\n', "\r\n"));
    std::fs::write(
        folder.join("ALL.YAML"),
        text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>(),
    )
    .unwrap();
    // An identical duplicate is accepted; a different one is not.
    std::fs::write(folder.join("same.yaml"), &all[0]).unwrap();
    let arguments = ["apply", "-f", folder.to_str().unwrap()];
    assert_eq!(run_ok(&fixture, &arguments).stdout.lines().count(), 100);

    std::fs::write(folder.join("same.yaml"), all[0].replace("image: i", "image: j")).unwrap();
    let refused = fixture.run(&arguments).stderr;
    assert!(refused.contains("\"a0\" a second time") && refused.contains("ALL.YAML"), "{refused}");
    // `\xe9` is `é` in Latin-1, and invalid in UTF-8.
    std::fs::write(folder.join("same.yaml"), b"a:\nb: Entr\xe9e").unwrap();
    assert!(fixture.run(&arguments).stderr.contains("same.yaml: line 2 is not UTF-8"));
    assert!(fixture.run(&["apply", "-f", "https://example.com/a.yaml"]).stderr.contains("curl"));
    // Only the first, valid run has applied anything.
    assert_eq!(fixture.fleet.calls().len(), 100);
}

#[test]
fn context_add_strips_bom_and_crlf_and_refuses_an_empty_token() {
    let fixture = Fixture::new();
    assert!(
        fixture.run_with(&["context", "add", "empty"], "\u{feff}\r\n").stderr.contains("there is no token")
    );
    let token = format!("\u{feff}{}\r\n", fixture.token_of(codeco_hub::api::ApiRole::Viewer));
    assert_eq!(fixture.run_with(&["context", "add", "windows"], token).class, ExitClass::Done);
    run_ok(&fixture, &["get", "nodes"]);
}

#[test]
fn example_manifests_apply_unchanged() {
    let fixture = Fixture::new();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/media-streaming");
    for file in [format!("{folder}.yaml"), format!("{folder}-process.yaml")] {
        assert!(run_ok(&fixture, &["apply", "-f", &file]).stdout.contains("app/media-streaming created"));
    }
}

#[test]
fn objects_of_any_file_go_only_with_the_application_that_uses_them() {
    let fixture = Fixture::new();
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples");
    let files = ["objects", "media-streaming.yaml"].map(|name| format!("{examples}/{name}"));
    let unused = "{apiVersion: v1, kind: Secret, metadata: {name: spare}, stringData: {a: b}}";
    let output = fixture.run_with(&["apply", "-f", "-", "-f", &files[0], "-f", &files[1]], unused);
    assert!(output.stderr.starts_with("warning: Secret/spare is left out"), "{}", output.stderr);
    let expected = [
        "take ConfigMap/board-site",
        "take Secret/board-readers",
        "take Ingress/board",
        "apply default/notice-board",
        "apply default/media-streaming",
    ];
    assert_eq!(fixture.fleet.calls(), expected);
}

#[test]
fn get_prints_tables_for_people_and_json_and_yaml_for_programs() {
    let fixture = Fixture::new();
    let table = run_ok(&fixture, &["get", "apps"]);
    assert!(table.stdout.starts_with("NAME    STATUS    READY"), "{}", table.stdout);
    assert_eq!(table.stderr, "warning: edge-2-a did not answer in time\n");
    let all = run_ok(&fixture, &["get", "apps", "-A", "-o", "wide"]);
    assert!(all.stdout.starts_with("NAMESPACE   NAME") && all.stdout.contains("UID"), "{}", all.stdout);
    let json = run_ok(&fixture, &["get", "no", "-o", "json"]).stdout;
    let list: List<NodeView> = serde_json::from_str(&json).unwrap();
    assert_eq!((list.kind.as_str(), list.items), ("NodeList", fleet::nodes()));
    let one = run_ok(&fixture, &["get", "node", "edge-1-b", "-o", "yaml"]).stdout;
    assert_eq!(serde_yaml_ng::from_str::<NodeView>(&one).unwrap(), fleet::nodes()[1]);
    for kind in ["replicas", "clusters", "events", "decisions", "actors", "rs/media/origin-0"] {
        assert!(run_ok(&fixture, &["get", kind]).stdout.lines().count() >= 2, "{kind}");
    }
}

/// A writer that fails with a broken pipe after a number of flushes.
struct ClosingPipe {
    text: Vec<u8>,
    flushes_left: u32,
}

impl Write for ClosingPipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.flushes_left = self.flushes_left.checked_sub(1).ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(())
    }
}

#[test]
fn watch_prints_unchanged_rows_once_and_ends_quietly_on_a_closed_pipe() {
    let fixture = Fixture::new();
    let mut output = ClosingPipe { text: Vec::new(), flushes_left: 2 };
    let (class, stderr) = fixture.run_into(&["get", "nodes", "--watch"], "", &mut output);
    assert_eq!((class, stderr.as_str()), (ExitClass::Done, ""));
    let text = String::from_utf8(output.text).unwrap();
    assert_eq!(text.lines().count(), 3, "three polls, each row printed once:\n{text}");
}

#[test]
fn describe_shows_details_and_related_objects() {
    let fixture = Fixture::new();
    let app = run_ok(&fixture, &["describe", "app/media"]).stdout;
    for part in
        ["Durable on:   3 members", "origin: 1/1 ready", "25 Mbit/s", "media/origin-0", "origin-0 runs on"]
    {
        assert!(app.contains(part), "{part} in\n{app}");
    }
    let replica = run_ok(&fixture, &["describe", "replica/media/cache-1"]).stdout;
    assert!(replica.contains("Running (stale: may be out of date)"), "{replica}");
    assert!(run_ok(&fixture, &["describe", "node", "edge-1-a"]).stdout.contains("zone=a"));
    assert!(run_ok(&fixture, &["describe", "cluster/edge-1"]).stdout.contains("edge-1-b"));
}

#[test]
fn explain_shows_the_newest_decisions_by_default_cluster_before_node() {
    let fixture = Fixture::new();
    let short = run_ok(&fixture, &["explain", "app/media"]).stdout;
    assert!(
        short.starts_with("app/media: ") && short.contains("edge-1-b") && !short.contains("CONTRIBUTION"),
        "{short}"
    );
    let text = run_ok(&fixture, &["explain", "app/media", "-o", "wide"]).stdout;
    let (cluster_offset, node_offset) =
        (text.find("which cluster").unwrap(), text.find("which node").unwrap());
    assert!(cluster_offset < node_offset && !text.contains("an older one"), "{text}");
    // Both decisions, of the cluster and of the node, show that the parts of their score add up.
    assert_eq!(text.matches("parts add up:   yes").count(), 2, "{text}");
    assert!(run_ok(&fixture, &["explain", "app", "media", "--all"]).stdout.contains("an older one"));
    let output = fixture.run(&["explain", "app/media", "--service", "none"]);
    assert_eq!(output.class, ExitClass::NotFound, "{}", output.stdout);
}

#[test]
fn explain_why_not_gives_the_reason_a_candidate_lost() {
    let fixture = Fixture::new();
    let node = run_ok(&fixture, &["explain", "--why-not", "node/edge-1-a", "app/media"]).stdout;
    assert!(
        node.contains("edge-1/edge-1-a lost to edge-1/edge-1-b")
            && node.contains("- load: 50 % reserved, versus 20 %"),
        "{node}"
    );
    let cluster = run_ok(&fixture, &["explain", "app/media", "--why-not", "cluster/edge-2"]).stdout;
    assert!(cluster.contains("edge-2 was unreachable"), "{cluster}");
    let chosen = run_ok(&fixture, &["explain", "app/media", "--why-not", "node/edge-1-b"]).stdout;
    assert!(chosen.contains("edge-1-b was chosen"), "{chosen}");
}

#[test]
fn explain_repeats_a_choice_without_a_node_and_gives_its_answers_as_json() {
    let fixture = Fixture::new();
    let question = ["explain", "app/media", "--service", "origin", "--without", "node/edge-1-b"];
    let text = run_ok(&fixture, &question).stdout;
    assert!(
        text.starts_with("media/origin-0: without edge-1/edge-1-b, edge-1/edge-1-a would be chosen"),
        "{text}"
    );
    let json = run_ok(&fixture, &[&question[..], &["-o", "json"]].concat()).stdout;
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["whatIf"][0]["chosen"], "edge-1/edge-1-a");
    assert!(json["items"].is_array(), "{json}");
    assert_eq!(fixture.run(&["explain", "app/media", "--if-profile", "Cheap"]).class, ExitClass::Usage);
}

#[test]
fn simple_commands_pass_their_arguments_to_the_hub() {
    let fixture = Fixture::new();
    let logs = run_ok(&fixture, &["logs", "app/media", "origin-0", "-c", "main", "--tail", "9"]);
    // The fake log contains invalid UTF-8, which is shown as U+FFFD.
    assert_eq!(logs.stdout, "one\ntwo\u{fffd}\n");
    let token = run_ok(&fixture, &["token", "create", "--cluster", "edge-1", "--ttl", "2h"]);
    assert_eq!(token.stdout, "codeco1.abc\n", "standard output has only the token");
    assert!(token.stderr.contains("a node of cluster edge-1, until 2027"), "{}", token.stderr);
    run_ok(&fixture, &["fault", "panic", "actor/metrics", "--member", "edge-1-a", "--times", "3"]);
    let calls = fixture.fleet.calls();
    assert!(calls[0].contains("container: Some(\"main\"), tail_bytes: 9"), "{calls:?}");
    assert_eq!(calls[1..], ["token Node(edge-1) 7200", "panic edge-1-a metrics 3"]);
    let version = run_ok(&fixture, &["version"]).stdout;
    // The version appears once for the command and once for the hub.
    assert_eq!(version.matches(env!("CARGO_PKG_VERSION")).count(), 2, "{version}");
}

#[test]
fn refusal_of_a_tunnel_is_shown_with_its_code() {
    let fixture = Fixture::new();
    for command in
        [&["exec", "-i", "media/origin", "--", "true"][..], &["port-forward", "media/origin", ":80"]]
    {
        let refused = fixture.run(command);
        assert!(refused.stderr.contains("earlier version [node-outdated]"), "{}", refused.stderr);
    }
}

#[test]
fn log_is_cut_to_lines_and_the_option_for_bytes_points_there() {
    let fixture = Fixture::new();
    let lines = run_ok(&fixture, &["logs", "app/media", "origin-0", "--lines", "1"]);
    assert_eq!([lines.stdout, lines.stderr], ["two\u{fffd}\n", ""]);
    let bytes = run_ok(&fixture, &["logs", "app/media", "origin-0", "--tail", "10"]);
    assert!(bytes.stderr.contains("--tail counts bytes; --lines 10"), "{}", bytes.stderr);
    assert_eq!(fixture.run(&["logs", "app/media", "--tail", "1", "--lines", "1"]).class, ExitClass::Usage);

    let token = fixture.token_of(codeco_api::ApiRole::Viewer);
    let get = |query: &str| {
        let path = format!("{}/logs/default/media/origin/0?{query}", codeco_api::PATH_PREFIX);
        let request = format!(
            "GET {path} HTTP/1.1\r\nhost: hub\r\nauthorization: Bearer {token}\r\nconnection: close\r\n\r\n"
        );
        fixture.raw(request.as_bytes())
    };
    let answer = get("tailLines=1");
    assert!(answer.ends_with("\r\n\r\ntwo\u{fffd}\n"), "{answer}");
    assert!(get("tailLines=1&tailBytes=1").contains("not both"));
}

#[test]
fn contexts_are_listed_and_chosen_and_never_show_their_token() {
    let fixture = Fixture::new();
    let list = run_ok(&fixture, &["context", "list"]).stdout;
    assert!(list.lines().any(|line| line.starts_with("*         admin")), "{list}");
    run_ok(&fixture, &["context", "use", "viewer"]);
    let show = run_ok(&fixture, &["context", "show"]).stdout;
    assert!(show.contains("viewer"), "{show}");
    let secret = fixture.token_of(codeco_hub::api::ApiRole::Viewer);
    assert!(!(list + &show).contains(secret.rsplit('.').next().unwrap()));
    assert_eq!(fixture.run(&["delete", "app/a"]).class, ExitClass::Refused, "viewer is in use now");
}

#[test]
fn help_and_completion_succeed_without_a_hub() {
    let fixture = Fixture::new();
    assert!(run_ok(&fixture, &["--help"]).stdout.contains("Exit codes"));
    assert!(run_ok(&fixture, &["completion", "bash"]).stdout.contains("codeco"));
    assert_eq!(run_ok(&fixture, &["version", "--client", "-o", "json"]).stderr, "");
}

#[test]
fn certificates_are_listed_and_revoked_and_the_authority_is_handed_over() {
    let fixture = Fixture::new();
    for arguments in [&["certs"][..], &["get", "certs"]] {
        let table = run_ok(&fixture, arguments).stdout;
        let row = table.lines().nth(1).unwrap_or_default().to_owned();
        for word in ["edge-1/edge-1-a", "00000000000000000000000000000051", "edge-1/edge-1-b", "ClockUnknown"]
        {
            assert!(row.contains(word), "{table}");
        }
    }
    let revoked = run_ok(&fixture, &["cert", "revoke", "node/edge-1/edge-1-a"]);
    assert_eq!(revoked.stdout, "member edge-1/edge-1-a revoked\n");
    // `TRUST` is a column of `get certs -o wide`. It shows 3 once a member has heard of this revocation.
    assert!(revoked.stderr.contains("TRUST 3"), "{}", revoked.stderr);
    let rotated = run_ok(&fixture, &["ca", "rotate"]);
    for word in ["being made known", "sha256:01 is trusted", "waits for members", "  edge-1/edge-1-a\n"] {
        assert!(rotated.stdout.contains(word), "{}", rotated.stdout);
    }
    assert!(run_ok(&fixture, &["ca", "status", "-o", "json"]).stdout.contains("\"handover\": \"madeKnown\""));
    assert_eq!(fixture.fleet.calls(), ["revoke edge-1/edge-1-a", "rotate"]);
}

#[test]
fn closed_output_does_not_leave_a_file_half_applied() {
    let fixture = Fixture::new();
    let file = ["a", "b"].map(|name| APP.replace("NAME", name)).join("---\n");
    let (reader, mut writer) = io::pipe().unwrap();
    drop(reader);
    fixture.run_into(&["apply", "-f", "-"], &file, &mut writer);
    fixture.run_into(&["delete", "-f", "-"], &file, &mut writer);
    assert_eq!(
        fixture.fleet.calls(),
        ["apply default/a", "apply default/b", "delete default/a", "delete default/b"]
    );
}

#[test]
fn timeouts_take_units_and_bare_seconds() {
    let fixture = Fixture::new();
    for timeout in ["8s", "2m", "8", "0"] {
        run_ok(&fixture, &["drain", "edge-1/edge-1-a", "--timeout", timeout]);
        run_ok(&fixture, &["node", "leave", "edge-1/edge-1-a", "--timeout", timeout]);
    }
}

#[test]
fn runs_of_an_unknown_application_are_not_found_unless_nodes_keep_some() {
    let fixture = Fixture::new();
    assert!(fixture.run(&["get", "runs", "app/absent"]).stderr.contains("app/absent was not found"));
    assert!(fixture.run(&["get", "runs", "app/media"]).stderr.contains("No runs found"));
    assert!(fixture.run(&["get", "runs", "app/backup"]).stdout.contains("backup/dump-0"));
}
