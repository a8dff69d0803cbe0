//! Compares the structure of an answer with that of an example. Costs, addresses and tags may differ.

use serde_json::Value;

/// The fields whose texts must be equal.
const NAMES: [&str; 11] = [
    "accepts",
    "code",
    "cost-metric",
    "cost-mode",
    "default-alto-network-map",
    "field",
    "media-type",
    "prop-types",
    "resource-id",
    "uses",
    "value",
];

/// The treatment of fields that an answer has beyond those of its example.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Further {
    /// The example's network may be smaller than ours.
    Allowed,
    /// The request has named all that it wants.
    Refused,
}

/// Returns `true` for a field that a server may leave out: the repetitions of a calendar (RFC 8896 §5.1.2), and the
/// tag of a cost map, whose `meta` RFC 7285 §11.2.3.6 defines without one.
fn is_optional(object: &Value, name: &str) -> bool {
    name == "repeated" || (name == "vtag" && object.get("cost-type").is_some())
}

/// Returns the first difference. `path` is that of both values.
pub(super) fn compare(example: &Value, answer: &Value, path: &str, further: Further) -> Result<(), String> {
    let name = path.rsplit('/').next().unwrap_or_default();
    match (example, answer) {
        (Value::Object(expected), Value::Object(found)) => {
            let unasked =
                found.keys().find(|key| further == Further::Refused && !expected.contains_key(*key));
            if let Some(key) = unasked {
                return Err(format!("{path}/{key} is not in the example"));
            }
            expected.iter().try_for_each(|(key, value)| match found.get(key) {
                Some(found) => compare(value, found, &format!("{path}/{key}"), further),
                None if is_optional(example, key) => Ok(()),
                None => Err(format!("{path}/{key} is missing")),
            })
        }
        (Value::Array(expected), Value::Array(found)) if !found.is_empty() => {
            found.iter().try_for_each(|item| compare(&expected[0], item, path, further))
        }
        (Value::String(expected), Value::String(found)) if expected == found || !NAMES.contains(&name) => {
            Ok(())
        }
        (Value::Number(_), Value::Number(_)) => Ok(()),
        (Value::Bool(expected), Value::Bool(found)) if expected == found => Ok(()),
        // A server without stream control names no URI for it (RFC 8895 §5.3).
        (Value::String(_), Value::Null) if name == "control-uri" => Ok(()),
        _ => Err(format!("{path} is {answer}, and in the example {example}")),
    }
}

/// Compares two directories. Servers choose their ids, so a resource is found by its media types.
pub(super) fn compare_directories(example: &Value, answer: &Value) -> Result<(), String> {
    let entries = |object: &Value| object.as_object().unwrap().values().cloned().collect::<Vec<_>>();
    if let Some(default) = example["meta"].get("default-alto-network-map") {
        compare(
            default,
            &answer["meta"]["default-alto-network-map"],
            "default-alto-network-map",
            Further::Refused,
        )?;
    }
    let offered = entries(&answer["meta"]["cost-types"]);
    for cost_type in
        entries(&example["meta"]["cost-types"]).iter().filter(|it| it["cost-metric"] == "routingcost")
    {
        if !offered
            .iter()
            .any(|it| it["cost-mode"] == cost_type["cost-mode"] && it["cost-metric"] == "routingcost")
        {
            return Err(format!("the cost type {cost_type} is missing"));
        }
    }
    let offered = entries(&answer["resources"]);
    // Our directory delegates to no other.
    let resources = entries(&example["resources"]);
    for resource in resources.iter().filter(|it| it["media-type"] != "application/alto-directory+json") {
        let is_same =
            |it: &&Value| it["media-type"] == resource["media-type"] && it["accepts"] == resource["accepts"];
        let same = offered.iter().find(is_same).ok_or_else(|| format!("no resource is like {resource}"))?;
        compare(resource, same, "resources", Further::Allowed)?;
    }
    Ok(())
}

#[test]
fn structure_differs_by_fields_types_and_names_but_not_by_costs() {
    use serde_json::json;
    let example = json!({ "meta": { "cost-mode": "ordinal" }, "a": { "b": [1] } });
    let differs = |answer: Value| compare(&example, &answer, "", Further::Refused).is_err();
    assert!(!differs(json!({ "meta": { "cost-mode": "ordinal" }, "a": { "b": [7.5, 8] } })));
    assert!(differs(json!({ "meta": { "cost-mode": "numerical" }, "a": { "b": [1] } })));
    for costs in [
        json!({}),
        json!({ "b": 1 }),
        json!({ "b": [] }),
        json!({ "b": ["1"] }),
        json!({ "b": [1], "c": [1] }),
    ] {
        assert!(differs(json!({ "meta": { "cost-mode": "ordinal" }, "a": costs })));
    }
}
