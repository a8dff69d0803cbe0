//! The custom resource definitions, generated from the types that parse the resources so that the two always
//! agree.
//!
//! Group, version and fields are those of CODECO's published API; `spec.placement` and most of the status are
//! optional extensions. The API server itself rejects violations of this schema, naming the field and the
//! expected value. A hub finds all other errors when it reads the object, and reports them in the status.

use codeco_protocol::api::{
    API_VERSION, AppSpec, CHANNELS_PER_SERVICE_MAX, EdgeClusterSpec, EdgeClusterStatus, KIND,
    MAX_UNAVAILABLE_DEFAULT, REPLICAS_DEFAULT, REPLICAS_PER_SERVICE_MAX, SERVICES_MAX,
};
use kube_core::schema::StructuralSchemaRewriter;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::constraints::add_constraints;
use super::status::AppStatus;

/// The plural name of `CodecoApp`, as used in API paths.
pub const PLURAL: &str = "codecoapps";

/// Group and version of [`API_VERSION`].
pub(super) fn group_and_version() -> (&'static str, &'static str) {
    API_VERSION.split_once('/').unwrap_or((API_VERSION, "v1alpha1"))
}

/// The names and description of a resource.
struct Names {
    kind: &'static str,
    plural: &'static str,
    singular: &'static str,
    short: &'static str,
    scope: &'static str,
    description: &'static str,
}

/// A column that `kubectl get` prints.
fn column(name: &str, kind: &str, path: &str, description: &str) -> Value {
    json!({ "name": name, "type": kind, "jsonPath": path, "description": description })
}

fn definition(names: &Names, columns: &Value, spec: &Value, status: &Value) -> Value {
    let (group, version) = group_and_version();
    let Names { kind, plural, singular, short, scope, description } = names;
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}") },
        "spec": {
            "group": group,
            "scope": scope,
            "names": {
                "kind": kind,
                "listKind": format!("{kind}List"),
                "plural": plural,
                "singular": singular,
                "shortNames": [short],
            },
            "versions": [{
                "name": version,
                "served": true,
                "storage": true,
                "subresources": { "status": {} },
                "additionalPrinterColumns": columns,
                "schema": { "openAPIV3Schema": {
                    "type": "object",
                    "description": description,
                    "required": ["spec"],
                    "properties": {
                        "apiVersion": { "type": "string" },
                        "kind": { "type": "string" },
                        "metadata": { "type": "object" },
                        "spec": spec,
                        "status": status,
                    },
                }},
            }],
        },
    })
}

/// The definition of `CodecoApp`, as the API server takes it.
#[must_use]
pub fn codeco_app() -> Value {
    let mut spec = structural::<AppSpec>();
    add_constraints(&mut spec);
    super::scale::add_default(&mut spec);
    // Manifests exported from a cluster may carry the status of another operator.
    let mut status = structural::<AppStatus>();
    status["x-kubernetes-preserve-unknown-fields"] = true.into();
    // kstatus takes an object without a status for done, so a new one has a status that is behind its generation.
    status["default"] = json!({ "observedGeneration": -1 });
    status["properties"]["observedGeneration"]["default"] = (-1).into();
    status["required"] = json!(["observedGeneration"]);
    let names = Names {
        kind: KIND,
        plural: PLURAL,
        singular: "codecoapp",
        short: "capp",
        scope: "Namespaced",
        description: "An application: services and the channels between them, placed on many clusters.",
    };
    let mut reason =
        column("Reason", "string", r#".status.conditions[?(@.type=="Ready")].reason"#, "Reason of Ready");
    // Only `kubectl get -o wide` prints it.
    reason["priority"] = 1.into();
    let columns = json!([
        column("Ready", "string", ".status.ready", "Replicas ready, of those wanted"),
        column("Status", "string", ".status.status", "Overall status"),
        column("Clusters", "string", ".status.clusters", "Clusters of its replicas"),
        column("Age", "date", ".metadata.creationTimestamp", "Since when it is wanted"),
        reason,
    ]);
    let mut definition = definition(&names, &columns, &spec, &status);
    definition["spec"]["names"]["categories"] = json!(["all"]);
    definition["spec"]["versions"][0]["subresources"]["scale"] = super::scale::subresource();
    definition
}

/// The JSON schema of a `CodecoApp`, as editors take it.
#[must_use]
pub fn editor_schema() -> Value {
    let mut schema = codeco_app()["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take();
    schema["properties"]["status"] = json!({ "type": "object" });
    schema["properties"]["apiVersion"]["enum"] = json!([API_VERSION]);
    schema["properties"]["kind"]["enum"] = json!([KIND]);
    schema["required"] = json!(["apiVersion", "kind", "metadata", "spec"]);
    to_json_schema(&mut schema);
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = KIND.into();
    schema
}

/// Says in plain JSON Schema what Kubernetes implies or has its own words for.
fn to_json_schema(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else { return };
    if fields.contains_key("properties") && !fields.contains_key("x-kubernetes-preserve-unknown-fields") {
        fields.insert("additionalProperties".into(), false.into());
    }
    if fields.remove("nullable").is_some() {
        if let Some(kind) = fields.get_mut("type") {
            *kind = json!([kind.take(), "null"]);
        }
        if let Some(Value::Array(variants)) = fields.get_mut("enum")
            && !variants.contains(&Value::Null)
        {
            variants.push(Value::Null);
        }
    }
    fields.retain(|key, _| !key.starts_with("x-kubernetes-"));
    for (key, value) in fields {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => properties.values_mut().for_each(to_json_schema),
            ("items" | "additionalProperties", inner) => to_json_schema(inner),
            _ => {}
        }
    }
}

/// The definition of `EdgeCluster`, as the API server takes it.
#[must_use]
pub fn edge_cluster() -> Value {
    let names = Names {
        kind: "EdgeCluster",
        plural: "edgeclusters",
        singular: "edgecluster",
        short: "ec",
        scope: "Cluster",
        description: "This cluster as a part of the fleet: what the fleet may do here, and how the cluster stands.",
    };
    let ready = r#".status.conditions[?(@.type=="Ready")].status"#;
    let columns = json!([
        column("Ready", "string", ready, "True if all nodes are ready"),
        column("Authority", "string", ".status.authority", "Authority over foreign pods"),
        column("Lead", "string", ".status.lead", "Node whose agent decides"),
        column("Nodes", "string", ".status.nodes", "Nodes ready, of those with an agent"),
        column("CPU", "string", ".status.cpu", "Free processor"),
        column("Memory", "string", ".status.memory", "Free memory"),
        column("Age", "date", ".metadata.creationTimestamp", "Since when it is known"),
    ]);
    definition(&names, &columns, &structural::<EdgeClusterSpec>(), &structural::<EdgeClusterStatus>())
}

/// Returns the structural schema of a type, as Kubernetes requires it.
fn structural<T: JsonSchema>() -> Value {
    let inline = |settings: &mut SchemaSettings| {
        settings.inline_subschemas = true;
        settings.meta_schema = None;
    };
    let settings = SchemaSettings::openapi3().with(inline).with_transform(StructuralSchemaRewriter);
    let mut schema = settings.into_generator().into_root_schema_for::<T>().to_value();
    simplify(&mut schema);
    if let Some(schema) = schema.as_object_mut() {
        schema.remove("title");
    }
    schema
}

/// Removes rustdoc links and the schema features that the API server does not support.
fn simplify(schema: &mut Value) {
    let Some(fields) = schema.as_object_mut() else {
        schema.as_array_mut().into_iter().flatten().for_each(simplify);
        return;
    };
    // Rewrite `anyOf: [X, null]` as X with `nullable: true`. X is the first choice that has a `type`; its
    // fields move up into this schema.
    if let Some(Value::Array(choices)) = fields.remove("anyOf") {
        for (key, value) in choices
            .into_iter()
            .find_map(|choice| match choice {
                Value::Object(choice) if choice.contains_key("type") => Some(choice),
                _ => None,
            })
            .into_iter()
            .flatten()
        {
            fields.entry(key).or_insert(value);
        }
        fields.insert("nullable".into(), true.into());
    }
    // Every enum of strings also accepts the empty string, which manifests write for an unset value.
    if fields.get("type") == Some(&json!("string"))
        && let Some(Value::Array(variants)) = fields.get_mut("enum")
    {
        variants.push("".into());
    }
    if fields.get("type") == Some(&json!("integer")) {
        fields.remove("format");
    }
    if let Some(Value::String(description)) = fields.get_mut("description") {
        *description = with_values_of_constants(strip_doc_links(description));
    }
    fields.values_mut().for_each(simplify);
}

/// Returns a description in which numbers stand for the names of constants, which users do not know.
fn with_values_of_constants(description: String) -> String {
    let constants = [
        ("SERVICES_MAX", SERVICES_MAX.to_string()),
        ("CHANNELS_PER_SERVICE_MAX", CHANNELS_PER_SERVICE_MAX.to_string()),
        ("REPLICAS_PER_SERVICE_MAX", REPLICAS_PER_SERVICE_MAX.to_string()),
        ("REPLICAS_DEFAULT", REPLICAS_DEFAULT.to_string()),
        ("MAX_UNAVAILABLE_DEFAULT", MAX_UNAVAILABLE_DEFAULT.to_string()),
    ];
    constants.into_iter().fold(description, |text, (name, value)| text.replace(&format!("`{name}`"), &value))
}

/// Returns a description without its rustdoc links.
fn strip_doc_links(description: &str) -> String {
    let mut text = description.replace('\n', " ").replace("[`", "`").replace("`]", "`");
    // Remove the target in parentheses that follows a link's closing backtick.
    while let Some(backtick) = text.find("`(") {
        let end = text[backtick..].find(')').map_or(text.len(), |end| backtick + end + 1);
        text.replace_range(backtick + 1..end, "");
    }
    text
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Each definition is deployed twice: as a file to apply by hand, and inside the Helm chart that installs
    /// it, because a chart must be self-contained.
    /// `CODECO_RENEW_CRDS=1 cargo test -p codeco-hub --lib definitions` regenerates both.
    #[test]
    fn deployed_definitions_match_the_types() {
        let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy");
        for (name, chart, definition) in
            [("codecoapps", "hub", codeco_app()), ("edgeclusters", "node-agent", edge_cluster())]
        {
            let header = "# Made from the types of protocol::api: CODECO_RENEW_CRDS=1 cargo test -p codeco-hub --lib definitions\n";
            let expected = header.to_owned() + &serde_yaml_ng::to_string(&definition).unwrap();
            for folder in [deploy.join("crds"), deploy.join("helm").join(chart).join("files")] {
                let path = folder.join(name).with_extension("yaml");
                if std::env::var_os("CODECO_RENEW_CRDS").is_some() {
                    std::fs::write(&path, &expected).unwrap();
                }
                let found = std::fs::read_to_string(&path).unwrap_or_default();
                assert!(
                    found == expected,
                    "{} differs: see above this test how it is renewed",
                    path.display()
                );
            }
        }
    }

    /// The same command renews it.
    #[test]
    fn deployed_schema_for_editors_matches_the_types() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/schemas/codecoapp.json");
        let expected = format!("{:#}\n", editor_schema());
        if std::env::var_os("CODECO_RENEW_CRDS").is_some() {
            std::fs::write(&path, &expected).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap_or_default() == expected, "{} differs", path.display());
    }

    #[test]
    fn descriptions_have_no_names_of_rust() {
        let text = format!("{}{}", codeco_app(), edge_cluster());
        let is_rust =
            |word: &&str| word.contains("::") || (word.contains('_') && !word.starts_with("CODECO_"));
        let quoted = text.split('`').skip(1).step_by(2);
        assert_eq!(quoted.filter(is_rust).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn doc_links_are_stripped_from_descriptions() {
        let about = "Unset depends on the volumes, see\n[`PodSpec::has_state`](super::PodSpec::has_state), or [`Other`].";
        assert_eq!(
            strip_doc_links(about),
            "Unset depends on the volumes, see `PodSpec::has_state`, or `Other`."
        );
    }
}
