//! The fields of a manifest, listed from its JSON schema.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde_json::Value;

use super::manifest::CodecoApp;

/// The part of a path that stands for any key of a map.
const ANY_KEY: &str = "*";

/// Returns the path of every field that a manifest can have, such as `spec.placement.services.*.each`. The
/// items of a list share its path. The parts of a pod spec that are passed on unread are not listed.
#[must_use]
pub fn manifest_fields() -> &'static BTreeSet<String> {
    static FIELDS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let root = schemars::schema_for!(CodecoApp).to_value();
        let mut fields = BTreeSet::new();
        collect(&root, &root, "", &mut fields);
        fields
    });
    &FIELDS
}

fn collect(root: &Value, schema: &Value, prefix: &str, fields: &mut BTreeSet<String>) {
    let referred = schema["$ref"].as_str().and_then(|target| root.pointer(target.strip_prefix('#')?));
    let variants = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
    for part in referred.into_iter().chain(variants).chain(schema.get("items")) {
        collect(root, part, prefix, fields);
    }
    if let Some(entry) = schema.get("additionalProperties") {
        collect(root, entry, &format!("{prefix}{ANY_KEY}."), fields);
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        fields.insert(format!("{prefix}{name}"));
        collect(root, field, &format!("{prefix}{name}."), fields);
    }
}

fn is_set(value: &Value, path: &str) -> bool {
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    match value {
        _ if path.is_empty() => true,
        Value::Array(items) => items.iter().any(|item| is_set(item, path)),
        Value::Object(entries) if key == ANY_KEY => entries.values().any(|entry| is_set(entry, rest)),
        _ => value.get(key).is_some_and(|field| is_set(field, rest)),
    }
}

impl CodecoApp {
    /// Returns those of [`manifest_fields`] that this manifest sets.
    pub fn fields(&self) -> impl Iterator<Item = &'static str> {
        let value = serde_json::to_value(self).unwrap_or_default();
        manifest_fields().iter().map(String::as_str).filter(move |path| is_set(&value, path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::load_manifests;

    #[test]
    fn fields_are_found_through_lists_and_maps() {
        let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                    {placement: {services: {s: {spread: {maxPerNode: 1}}}}, codecoapp-msspec: \
                    [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}}";
        let set: Vec<&str> = load_manifests("a.yaml", text).unwrap()[0].fields().collect();
        assert!(set.contains(&"spec.placement.services.*.spread.maxPerNode"), "{set:?}");
        assert!(set.contains(&"spec.codecoapp-msspec.podspec.containers.image"), "{set:?}");
        assert!(!set.contains(&"spec.placement.spread.maxPerNode"));
        assert!(manifest_fields().contains("spec.placement.spread.maxPerNode"));
    }
}
