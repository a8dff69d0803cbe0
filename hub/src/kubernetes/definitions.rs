//! The custom resource definitions, generated from the types that parse the resources so that the two always
//! agree.
//!
//! Group, version and fields are those of CODECO's published API; `spec.placement` and most of the status are
//! optional extensions. The API server itself rejects violations of this schema, naming the field and the
//! expected value. A hub finds all other errors when it reads the object, and reports them in the status.

use codeco_protocol::api::{
    API_VERSION, AppSpec, CHANNELS_PER_SERVICE_MAX, CONTAINERS_MAX, EdgeClusterSpec, EdgeClusterStatus, KIND,
    SERVICES_MAX,
};
use kube_core::schema::StructuralSchemaRewriter;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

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
    // Manifests exported from a cluster may carry the status of another operator.
    let mut status = structural::<AppStatus>();
    status["x-kubernetes-preserve-unknown-fields"] = true.into();
    let names = Names {
        kind: KIND,
        plural: PLURAL,
        singular: "codecoapp",
        short: "capp",
        scope: "Namespaced",
        description: "An application: services and the channels between them, placed on many clusters.",
    };
    let columns = json!([
        column("Ready", "string", ".status.ready", "Replicas ready, of those wanted"),
        column("Status", "string", ".status.status", "Overall status"),
        column("Clusters", "string", ".status.clusters", "Clusters of its replicas"),
        column("Age", "date", ".metadata.creationTimestamp", "Since when it is wanted"),
    ]);
    definition(&names, &columns, &spec, &status)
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
        *description = strip_doc_links(description);
    }
    fields.values_mut().for_each(simplify);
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

/// Adds the constraints that the Rust types do not express.
fn add_constraints(spec: &mut Value) {
    let services = &mut spec["properties"]["codecoapp-msspec"];
    services["minItems"] = 1.into();
    services["maxItems"] = SERVICES_MAX.into();
    services["x-kubernetes-list-type"] = "map".into();
    services["x-kubernetes-list-map-keys"] = json!(["serviceName"]);
    let service = &mut services["items"]["properties"];
    // A DNS label has at most 63 characters.
    service["serviceName"]["maxLength"] = 63.into();
    service["serviceChannels"]["maxItems"] = CHANNELS_PER_SERVICE_MAX.into();
    let legacy_field = json!({ "type": "string", "description": "Of an earlier version. Nothing reads it." });
    service["nwbandwidth"] = legacy_field.clone();
    service["nwlatency"] = legacy_field;
    let channel = &mut service["serviceChannels"]["items"]["properties"];
    channel["chanelName"] =
        json!({ "type": "string", "description": "The same as channelName, as samples write it." });
    // The pod spec is validated by the API servers of the clusters that run the pod.
    service["podspec"] = json!({
        "type": "object",
        "description": "A PodSpec of core/v1 for each replica. Unknown fields reach the cluster unchanged.",
        "x-kubernetes-preserve-unknown-fields": true,
        "required": ["containers"],
        "properties": { "containers": {
            "type": "array",
            "minItems": 1,
            "maxItems": CONTAINERS_MAX,
            "items": {
                "type": "object",
                "required": ["name"],
                "properties": { "name": { "type": "string" } },
                "x-kubernetes-preserve-unknown-fields": true,
            },
        }},
    });
    spec["properties"]["appEnergyLimit"]["maxLength"] = 3.into();
    spec["properties"]["appEnergyLimit"]["x-kubernetes-validations"] = json!([{
        "rule": "self.matches('^([0-9]{1,2}|100)?$')",
        "message": "expected per cent of the most energy of the infrastructure, 0 to 100, such as \"50\"",
    }]);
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

    #[test]
    fn doc_links_are_stripped_from_descriptions() {
        let about = "Unset depends on the volumes, see\n[`PodSpec::has_state`](super::PodSpec::has_state), or [`Other`].";
        assert_eq!(
            strip_doc_links(about),
            "Unset depends on the volumes, see `PodSpec::has_state`, or `Other`."
        );
    }
}
