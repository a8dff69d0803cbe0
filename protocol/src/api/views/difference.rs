//! Field-by-field comparison of two manifests.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Maximum number of differences listed.
pub const DIFFERENCES_MAX: usize = 1_000;

/// One field that differs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Path of the field. Named list items are identified by name:
    /// `spec.codecoapp-msspec[web].podspec.containers[main].image`.
    pub field: String,
    /// Old value; absent if the field is added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Value>,
    /// New value; absent if the field is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<Value>,
}

impl Difference {
    /// Returns the object, such as `Secret/db`, if this is a change of what travels. The values are then digests.
    #[must_use]
    pub fn travelling_object(&self) -> Option<&str> {
        self.field.strip_prefix("spec.contents[")?.strip_suffix(']')
    }

    /// Returns the image, such as `web:1`, if this is a change of its pin. The values are then digests.
    #[must_use]
    pub fn pinned_image(&self) -> Option<&str> {
        self.field.strip_prefix("spec.images[")?.strip_suffix(']')
    }
}

/// One version of an application.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RevisionView {
    /// Generation of this version.
    pub generation: u64,
    /// The manifest as it was applied.
    pub manifest: Value,
    /// The automatic rollback that has made this version, if one has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<crate::api::RolledBack>,
}

/// Returns the first [`DIFFERENCES_MAX`] fields that differ.
#[must_use]
pub fn differences(from: &Value, to: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    let (from, digests_before) = split_contents(from);
    let (to, digests_after) = split_contents(to);
    let fields: BTreeSet<&String> = digests_before.keys().chain(digests_after.keys()).collect();
    for field in fields {
        compare(field, digests_before.get(field), digests_after.get(field), &mut found);
    }
    compare("", Some(&from), Some(&to), &mut found);
    found
}

/// Returns a manifest without `spec.contents` and `spec.images`, and the digests of these lists by their fields.
fn split_contents(manifest: &Value) -> (Value, BTreeMap<String, Value>) {
    let mut rest = manifest.clone();
    let mut digests = BTreeMap::new();
    for key in ["contents", "images"] {
        let list = rest.get_mut("spec").and_then(Value::as_object_mut).and_then(|spec| spec.remove(key));
        let digest = |entry: &Value| {
            let segment = object_segment(entry).or_else(|| Some(format!("[{}]", entry["name"].as_str()?)))?;
            Some((format!("spec.{key}{segment}"), entry.get("digest")?.clone()))
        };
        digests.extend(list.iter().filter_map(Value::as_array).flatten().filter_map(digest));
    }
    (rest, digests)
}

/// Returns the path segment of an entry that names an object. Objects of two kinds may share a name.
fn object_segment(entry: &Value) -> Option<String> {
    Some(format!("[{}/{}]", entry["kind"].as_str()?, entry["name"].as_str()?))
}

fn compare(field: &str, from: Option<&Value>, to: Option<&Value>, found: &mut Vec<Difference>) {
    if from == to || found.len() == DIFFERENCES_MAX {
        return;
    }
    let count_before = found.len();
    if let (Some(from), Some(to)) = (from.and_then(named_children), to.and_then(named_children)) {
        let segments: BTreeSet<&String> = from.iter().chain(&to).map(|(segment, _)| segment).collect();
        for segment in segments {
            // The child at this segment on each side; the last one wins if a name occurs twice.
            let [from, to] = [&from, &to]
                .map(|all| all.iter().rfind(|(known, _)| known == segment).map(|(_, value)| *value));
            compare(format!("{field}{segment}").trim_start_matches('.'), from, to, found);
        }
    }
    // No difference was found further down, so report the value as a whole. This includes a list whose items
    // were only reordered.
    if found.len() == count_before {
        found.push(Difference { field: field.to_owned(), from: from.cloned(), to: to.cloned() });
    }
}

/// Returns the fields of an object, or the items of a list if all have names, each with its path segment.
fn named_children(value: &Value) -> Option<Vec<(String, &Value)>> {
    let name = |item: &Value| {
        let name = ["serviceName", "name", "channelName"].iter().find_map(|key| item[key].as_str())?;
        // The entries of one program differ in their architectures.
        Some(item["architecture"].as_str().map_or_else(|| format!("[{name}]"), |it| format!("[{name}/{it}]")))
    };
    match value {
        Value::Object(fields) => Some(fields.iter().map(|(key, value)| (format!(".{key}"), value)).collect()),
        Value::Array(items) => {
            items.iter().map(|item| Some((object_segment(item).or_else(|| name(item))?, item))).collect()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn inserted_item_and_reordered_list_are_one_difference_each() {
        let (a, b) = (json!({"name": "A", "value": "1"}), json!({"name": "B"}));
        let fields =
            |from, to| differences(&from, &to).into_iter().map(|found| found.field).collect::<Vec<_>>();
        let changed = json!({"env": [b, {"name": "A", "value": "2"}], "args": ["x", "y"]});
        assert_eq!(
            fields(json!({"env": [a], "args": ["x"], "gone": 1}), changed),
            ["args", "env[A].value", "env[B]", "gone"]
        );
        assert_eq!(fields(json!({"env": [a, b]}), json!({"env": [b, a]})), ["env"]);
        // `[""; 0]` is the empty list.
        assert_eq!(fields(json!({"env": [a]}), json!({"env": [a]})), [""; 0]);
    }
}
