//! Tests of `apply`, `plan`, `delete` and `convert` with plain Kubernetes manifests.

use codeco_protocol::demands::CLUSTER_LABEL;
use serde_json::Value;

use super::fixture::{CommandOutput, Fixture};
use crate::failure::ExitClass;

fn deployments(names: &[&str]) -> String {
    let document = "---\n{apiVersion: apps/v1, kind: Deployment, metadata: {name: NAME}, \
                    spec: {template: {spec: {containers: [{name: c, image: i}]}}}}\n";
    names.iter().map(|name| document.replace("NAME", name)).collect()
}

/// Runs a command on `input`, and checks its exit class and a part of its standard error.
#[track_caller]
fn check(fixture: &Fixture, command: &str, input: &str, class: ExitClass, message: &str) -> CommandOutput {
    let arguments: Vec<&str> = command.split(' ').chain(["-f", "-"]).collect();
    let output = fixture.run_with(&arguments, input);
    assert!(output.class == class && output.stderr.contains(message), "{command}: {}", output.stderr);
    assert_eq!(output.stdout.is_empty(), class != ExitClass::Done, "{command}: {}", output.stdout);
    output
}

fn converted(fixture: &Fixture, options: &str, input: &str) -> Value {
    let output = check(fixture, &format!("convert -o json {options}"), input, ExitClass::Done, "");
    serde_json::from_str::<Value>(&output.stdout).unwrap()["items"][0].take()
}

#[test]
fn loss_that_changes_behaviour_must_be_accepted_by_its_kind() {
    let fixture = Fixture::new();
    let input = deployments(&["web"]) + "---\n{apiVersion: v1, kind: LimitRange, metadata: {name: a}}";
    for command in ["apply", "apply --accept-loss hook", "convert --strict"] {
        let output = check(&fixture, command, &input, ExitClass::InvalidManifest, "--accept-loss object");
        assert!(output.stderr.contains("LimitRange/a"), "{}", output.stderr);
    }
    for command in ["apply --accept-loss hook,object", "convert", "convert --strict --accept-loss object"] {
        check(&fixture, command, &input, ExitClass::Done, "LimitRange/a");
    }
    check(&fixture, "plan", &input, ExitClass::Done, "apply would refuse");
}

#[test]
fn options_choose_name_namespace_and_clusters() {
    let fixture = Fixture::new();
    let input = deployments(&["web", "db", "cache"]);
    let options = "--name shop -n team --cluster east --cluster db=west --cluster-selector cache:tier=edge";
    let app = converted(&fixture, options, &input);
    assert_eq!([&app["metadata"]["name"], &app["metadata"]["namespace"]], ["shop", "team"]);
    let placement = &app["spec"]["placement"];
    assert_eq!(placement["clusterSelector"][CLUSTER_LABEL], "east");
    assert_eq!(placement["services"]["db"]["clusterSelector"][CLUSTER_LABEL], "west");
    assert_eq!(placement["services"]["cache"]["clusterSelector"]["tier"], "edge");

    for (command, input, message) in [
        ("apply --cluster bd=west", &input, "no workload \"bd\""),
        ("apply --cluster east --cluster west", &input, "both east and west"),
        ("apply -n team", &deployments(&["web, namespace: other"]), "namespace other"),
        ("apply --name other", &app.to_string(), "only for plain"),
    ] {
        check(&fixture, command, input, ExitClass::Usage, message);
    }
}

#[test]
fn partial_input_neither_replaces_nor_duplicates_nor_deletes_an_application() {
    let fixture = Fixture::new();
    let (all, web) = (deployments(&["web", "db"]), deployments(&["web"]));
    *fixture.fleet.manifests.lock().unwrap() = vec![converted(&fixture, "--cluster east", &all)];
    check(&fixture, "apply --cluster east", &web, ExitClass::Error, "workload db");
    check(&fixture, "delete", &web, ExitClass::Error, "workload db");
    check(&fixture, "apply", &all, ExitClass::Error, "clusterSelector of web");
    check(&fixture, "apply", &deployments(&["db", "web"]), ExitClass::Error, "add --name web");
    check(&fixture, "apply --cluster west", &all, ExitClass::Done, "");
    check(&fixture, "apply --prune", &web, ExitClass::Done, "");
    let unrelated = check(&fixture, "apply", &deployments(&["mail"]), ExitClass::Done, "");
    assert!(unrelated.stdout.starts_with("app/mail "), "{}", unrelated.stdout);
}

#[test]
fn document_without_a_name_is_reported() {
    let input = deployments(&["web"]).replace("name: web", "generateName: web");
    check(&Fixture::new(), "apply", &input, ExitClass::InvalidManifest, "metadata.name");
}

#[test]
fn invalid_field_is_reported_with_its_workload() {
    let input = deployments(&["web"]) + &deployments(&["db"]).replace("image", "comand: [a], image");
    check(&Fixture::new(), "apply", &input, ExitClass::InvalidManifest, "workload \"db\"");
}
