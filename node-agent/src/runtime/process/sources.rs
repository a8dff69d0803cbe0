//! The variables of a copy's sources, in a form that a guard of any release passes on.

use codeco_protocol::workload::WorkloadSpec;
use serde_json::{Value, json};

/// Sets the variables in each container. They come first in the pod spec, so that the manifest's variables can
/// refer to them, and they replace those of the same names.
pub(super) fn set_variables(spec: &mut WorkloadSpec) {
    let variables = spec.given_sources().variables();
    if variables.is_empty() {
        return;
    }
    for container in &mut spec.containers {
        container.env.retain(|(name, _)| !variables.contains_key(name));
        container.env.extend(variables.clone());
    }
    let Ok(mut pod) = serde_json::from_str::<Value>(&spec.pod_spec_json) else { return };
    for list in ["containers", "initContainers"] {
        let containers = pod.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
        for container in containers.filter_map(Value::as_object_mut) {
            let mut own = container.get("env").and_then(Value::as_array).cloned().unwrap_or_default();
            own.retain(|variable| variable["name"].as_str().is_none_or(|name| !variables.contains_key(name)));
            let given =
                variables.iter().map(|(name, value)| json!({ "name": name, "value": escaped(value) }));
            container.insert("env".to_owned(), given.chain(own).collect());
        }
    }
    spec.pod_spec_json = pod.to_string();
}

/// Returns the text that an init expands to `value`. It halves only the dollar signs before a parenthesis.
fn escaped(value: &str) -> String {
    let escape = |piece: &str| match piece.strip_suffix('(') {
        Some(before) => {
            let dollars = &before[before.trim_end_matches('$').len()..];
            format!("{before}{dollars}(")
        }
        None => piece.to_owned(),
    };
    value.split_inclusive('(').map(escape).collect()
}
