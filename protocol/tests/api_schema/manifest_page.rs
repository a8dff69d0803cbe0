//! Generates `docs/reference/manifest.md` from the schemas of the manifest types.

use codeco_protocol::api::{self, ClassDocument, CodecoApp, EdgeClusterSpec, FleetRules};
use schemars::schema_for;
use serde_json::Value;

/// The page is written by hand up to this line, and generated after it.
const MARK: &str = "<!-- Generated from the types in protocol/src/api; edit their doc comments. -->\n";

/// Returns the description on one line, with values in place of rustdoc's links to constants.
fn description(schema: &Value) -> String {
    let constants = [
        ("API_VERSION", api::API_VERSION.to_owned()),
        ("KIND", api::KIND.to_owned()),
        ("NAMESPACE_DEFAULT", api::NAMESPACE_DEFAULT.to_owned()),
        ("SERVICES_MAX", api::SERVICES_MAX.to_string()),
        ("CONTAINERS_MAX", api::CONTAINERS_MAX.to_string()),
        ("CHANNELS_PER_SERVICE_MAX", api::CHANNELS_PER_SERVICE_MAX.to_string()),
        ("REPLICAS_PER_SERVICE_MAX", api::REPLICAS_PER_SERVICE_MAX.to_string()),
        ("REPLICAS_DEFAULT", api::REPLICAS_DEFAULT.to_string()),
        ("MAX_UNAVAILABLE_DEFAULT", api::MAX_UNAVAILABLE_DEFAULT.to_string()),
    ];
    let words: Vec<&str> = schema["description"].as_str().unwrap_or_default().split_whitespace().collect();
    let mut text = words.join(" ").replace('|', "\\|");
    for (name, value) in constants {
        text = text.replace(&format!("[`{name}`]"), &format!("`{value}`"));
    }
    assert!(!text.contains("[`"), "users cannot follow the rustdoc link in: {text}");
    text
}

fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or_default(Vec::as_slice)
}

#[derive(Default)]
struct Page {
    /// The types that need a section, in the order of their first mention.
    linked_types: Vec<String>,
}

impl Page {
    /// Renders a kind, followed by those of its types that no earlier kind has used.
    fn kind(&mut self, title: &str, schema: &Value) -> String {
        let mut next = self.linked_types.len();
        let mut text = format!("\n## {title}\n\n{}", self.section(schema));
        while let Some(name) = self.linked_types.get(next).cloned() {
            text += &format!("\n### {name}\n\n{}", self.section(&schema["$defs"][&name]));
            next += 1;
        }
        text
    }

    fn section(&mut self, schema: &Value) -> String {
        let mut text = description(schema);
        if !text.is_empty() {
            text += "\n\n";
        }
        if let Some(fields) = schema["properties"].as_object() {
            text += "|Field|Type|Required|Description|\n|---|---|---|---|\n";
            for (name, field) in fields {
                let is_required = elements(&schema["required"]).contains(&Value::from(name.as_str()));
                let required = if is_required { "yes" } else { "" };
                let mut type_name = self.type_name(field);
                if !field["default"].is_null() {
                    type_name += &format!(", default `{}`", field["default"]);
                }
                text += &format!("|`{name}`|{type_name}|{required}|{}|\n", description(field));
            }
        } else if let Some(variants) = schema["oneOf"].as_array() {
            text += "|Value|Description|\n|---|---|\n";
            for variant in variants {
                text += &format!("|{}|{}|\n", self.type_name(variant), description(variant));
            }
        } else {
            text += &format!("Type: {}.\n", self.type_name(schema));
        }
        text
    }

    fn type_name(&mut self, schema: &Value) -> String {
        if let Some(reference) = schema["$ref"].as_str() {
            let name = reference.trim_start_matches("#/$defs/").to_owned();
            if !self.linked_types.contains(&name) {
                self.linked_types.push(name.clone());
            }
            return format!("[{name}](#{})", name.to_lowercase());
        }
        if let Some(value) = schema["const"].as_str() {
            return format!("`{value}`");
        }
        if let Some(values) = schema["enum"].as_array() {
            let values: Vec<&str> = values.iter().filter_map(Value::as_str).collect();
            return format!("`{}`", values.join("` or `"));
        }
        // An optional field lists its own type first and `null` second, in `anyOf` or in `type`.
        if let Some(inner) = elements(&schema["anyOf"]).first() {
            return self.type_name(inner);
        }
        let json_type = elements(&schema["type"]).first().unwrap_or(&schema["type"]);
        let map_values = &schema["additionalProperties"];
        match json_type.as_str() {
            Some("array") => format!("list of {}", self.type_name(&schema["items"])),
            Some("object") if map_values.is_object() => format!("map of {}", self.type_name(map_values)),
            Some(name) => name.to_owned(),
            None if schema.get("x-kubernetes-int-or-string").is_some() => "integer or string".to_owned(),
            None => "any".to_owned(),
        }
    }
}

#[test]
fn manifest_page_matches_the_schemas() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/manifest.md");
    let written = std::fs::read_to_string(path).unwrap();
    let mut expected = format!("{}{MARK}", written.split_once(MARK).unwrap().0);
    let mut page = Page::default();
    for (title, schema) in [
        ("CodecoApp", schema_for!(CodecoApp)),
        ("SourceClass", schema_for!(ClassDocument)),
        ("FleetRules", schema_for!(FleetRules)),
        ("EdgeCluster spec", schema_for!(EdgeClusterSpec)),
    ] {
        expected += &page.kind(title, &schema.to_value());
    }
    if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
        std::fs::write(path, &expected).unwrap();
    }
    let renew = "CODECO_WRITE_DOCS=1 cargo test --test documents _page_";
    assert!(std::fs::read_to_string(path).unwrap() == expected, "regenerate the page: {renew}");
}
