//! Checks that the event reasons, exit codes, JSON enum values and chart values of every release still exist.

use std::collections::BTreeSet;
use std::fs;

use codeco_protocol::api::codes;
use serde_json::Value;

use crate::layout::root;

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

fn enum_values(schema: &Value) -> Vec<&str> {
    match schema {
        Value::Object(fields) => {
            let own = schema["enum"].as_array().into_iter().flatten().chain([&schema["const"]]);
            own.filter_map(Value::as_str).chain(fields.values().flat_map(enum_values)).collect()
        }
        Value::Array(items) => items.iter().flat_map(enum_values).collect(),
        _ => Vec::new(),
    }
}

fn key_paths(values: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    for (key, value) in values.as_object().into_iter().flatten() {
        paths.push(key.clone());
        paths.extend(key_paths(value).into_iter().map(|rest| format!("{key}.{rest}")));
    }
    paths
}

/// Returns the lines of this version's `contract.txt`. Other tests keep the files that it reads true to the code.
fn contract() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for row in codes::markdown().lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        lines.insert(format!("exit {} {}", cells[1], cells[2]));
    }
    for (reason, _) in read("tests/event-reasons.tsv").lines().filter_map(|line| line.split_once('\t')) {
        lines.insert(format!("event {reason}"));
    }
    let api: Value = serde_json::from_str(&read("docs/openapi.json")).unwrap();
    for (name, schema) in api["components"]["schemas"].as_object().unwrap() {
        lines.extend(enum_values(schema).into_iter().map(|value| format!("enum {name} {value}")));
    }
    for chart in ["hub", "node-agent"] {
        let values = serde_yaml_ng::from_str(&read(&format!("deploy/helm/{chart}/values.yaml"))).unwrap();
        lines.extend(key_paths(&values).into_iter().map(|path| format!("chart {chart} {path}")));
    }
    lines
}

#[test]
fn contract_of_every_release_still_holds() {
    let today = contract();
    if let Some(path) = std::env::var_os("CODECO_WRITE_CONTRACT") {
        fs::write(path, Vec::from_iter(today.clone()).join("\n") + "\n").unwrap();
    }
    for release in ["9b392f5", "35b26b3", "9a2661a"] {
        let released = read(&format!("tests/released/{release}/contract.txt"));
        let missing: Vec<&str> = released.lines().filter(|line| !today.contains(*line)).collect();
        assert_eq!(missing, [""; 0], "{release}");
    }
}
