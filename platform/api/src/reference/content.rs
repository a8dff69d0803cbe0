//! The media types and schemas of bodies.

use codeco_protocol::api::CodecoApp;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::alto::directory;
use crate::alto_routes::{AltoRequest, DIRECTORY_TYPE, ERROR_TYPE};
use crate::app_routes::Manifests;
use crate::{Accepted, AltoDocument, AltoUpdates, Done, LogBytes, OpenApi};

/// The body of a request or of an answer. Any type with a schema is JSON.
pub(crate) trait Content {
    /// Returns its name in the tables of `docs/reference/api.md`.
    fn label() -> String;

    /// Returns OpenAPI's `content`: the schema for each media type.
    fn content(generator: &mut SchemaGenerator) -> Value;

    /// Returns OpenAPI's `responses` for the failures that are no `ErrorBody`.
    fn failures() -> Map<String, Value> {
        Map::new()
    }
}

impl<T: JsonSchema> Content for T {
    fn label() -> String {
        let name = T::schema_name();
        name.strip_prefix("Array_of_").map_or_else(|| format!("`{name}`"), |item| format!("`[{item}]`"))
    }

    fn content(generator: &mut SchemaGenerator) -> Value {
        json!({ "application/json": { "schema": generator.subschema_for::<T>() } })
    }
}

impl Content for Manifests {
    fn label() -> String {
        "manifests, YAML or JSON".to_owned()
    }

    fn content(generator: &mut SchemaGenerator) -> Value {
        let mut content = CodecoApp::content(generator);
        let documents = json!({ "type": "string", "description": "Up to 64 manifests, and the objects that are propagated with them, separated by `---`." });
        content["application/yaml"] = json!({ "schema": documents });
        content
    }
}

impl Content for Accepted {
    fn label() -> String {
        Done::label()
    }

    fn content(generator: &mut SchemaGenerator) -> Value {
        Done::content(generator)
    }
}

impl Content for LogBytes {
    fn label() -> String {
        "raw bytes".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        json!({ "application/octet-stream": {} })
    }
}

impl Content for crate::Switched {
    fn label() -> String {
        "a tunnel".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        json!({ "application/octet-stream": {} })
    }
}

impl Content for OpenApi {
    fn label() -> String {
        "OpenAPI 3.1".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        objects(["application/json".to_owned()])
    }
}

/// Returns the content of JSON objects whose fields a standard defines.
fn objects(media_types: impl IntoIterator<Item = String>) -> Value {
    media_types
        .into_iter()
        .map(|media_type| (media_type, json!({ "schema": { "type": "object" } })))
        .collect()
}

/// Returns the JSON media types that the resources of ALTO's directory have in `field`.
fn alto_types(field: &str) -> Vec<String> {
    let directory = directory();
    let resources = directory["resources"].as_object().unwrap().values();
    let types = resources.filter_map(|resource| resource[field].as_str());
    types.filter(|media_type| media_type.ends_with("+json")).map(str::to_owned).collect()
}

impl Content for AltoRequest {
    fn label() -> String {
        "as the directory says".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        objects(alto_types("accepts"))
    }
}

impl Content for AltoDocument {
    fn label() -> String {
        "RFC 7285".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        objects(alto_types("media-type").into_iter().chain([DIRECTORY_TYPE.to_owned()]))
    }

    fn failures() -> Map<String, Value> {
        let wrong =
            json!({ "description": "An error of RFC 7285.", "content": objects([ERROR_TYPE.to_owned()]) });
        Map::from_iter([("400".to_owned(), wrong)])
    }
}

impl Content for AltoUpdates {
    fn label() -> String {
        "events of RFC 8895".to_owned()
    }

    fn content(_: &mut SchemaGenerator) -> Value {
        json!({ "text/event-stream": {} })
    }

    fn failures() -> Map<String, Value> {
        let mut failures = AltoDocument::failures();
        let busy = json!({ "description": "Too many streams are open.", "content": { "text/plain": {} } });
        failures.insert("503".to_owned(), busy);
        failures
    }
}

impl Content for crate::Updates {
    fn label() -> String {
        "server-sent events, each an `UpdateView`".to_owned()
    }

    fn content(generator: &mut SchemaGenerator) -> Value {
        // OpenAPI 3.1 has no keyword for the items of a stream.
        json!({ "text/event-stream": { "x-item-schema": generator.subschema_for::<crate::feed::UpdateView>() } })
    }
}
