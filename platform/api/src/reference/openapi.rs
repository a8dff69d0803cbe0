//! The OpenAPI 3.1 document.

use codeco_protocol::api::ErrorBody;
use serde_json::{Map, Value, json};

use super::content::Content;
use super::{Operation, Reference};
use crate::route::{Needs, PATH_PREFIX};

pub(super) fn document(mut reference: Reference) -> Value {
    let failure = json!({
        "description": "A failure, with a stable `code`.",
        "content": ErrorBody::content(&mut reference.answers),
    });
    let mut paths = json!({});
    for operation in &reference.operations {
        paths[operation.heading.path][operation.heading.method.to_lowercase()] = describe(operation);
    }
    let mut schemas = reference.answers.take_definitions(true);
    for (name, schema) in reference.requests.take_definitions(true) {
        let in_answers = schemas.entry(&name).or_insert_with(|| schema.clone());
        assert_eq!(*in_answers, schema, "{name} has one name, and differs between requests and answers");
    }
    let mut sections: Vec<_> =
        reference.operations.iter().map(|operation| operation.heading.section).collect();
    sections.dedup();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "CODECO",
            "version": "v1",
            "description": "The HTTP API of hubs and agents. Later versions may add fields to answers.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": PATH_PREFIX }],
        "tags": sections.into_iter().map(|name| json!({ "name": name })).collect::<Value>(),
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "An API token. Operations name the weakest role: viewer, operator or admin.",
                },
            },
            "responses": { "Failure": failure },
            "schemas": schemas,
        },
    })
}

fn describe(operation: &Operation) -> Value {
    let heading = &operation.heading;
    let mut responses = operation.failures.clone();
    let success = json!({ "description": "Success.", "content": operation.answer.content });
    responses.insert(operation.status.to_string(), success);
    responses.insert("default".to_owned(), json!({ "$ref": "#/components/responses/Failure" }));
    let security = match heading.policy.needs {
        Needs::Token(role) => json!([{ "token": [role] }]),
        Needs::SignInOr(role) => json!([{}, { "token": [role] }]),
    };
    let mut described = json!({
        "operationId": camel_case(heading.name),
        "tags": [heading.section],
        "description": heading.sentence,
        "security": security,
        "responses": responses,
    });
    let parameters = parameters(operation);
    if !parameters.is_empty() {
        described["parameters"] = parameters.into();
    }
    if let Some(request) = &operation.request {
        described["requestBody"] = json!({ "required": true, "content": request.content });
    }
    described
}

fn parameters(operation: &Operation) -> Vec<Value> {
    let segments = operation.heading.path.split('/');
    let names = segments.filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    let in_path = names
        .zip(&operation.path)
        .map(|(name, schema)| json!({ "name": name, "in": "path", "required": true, "schema": schema }));
    let fields = operation.query.iter().flat_map(|query| query["properties"].as_object().unwrap());
    in_path.chain(fields.map(|(name, field)| query_parameter(name, field))).collect()
}

/// Describes an optional field of a query. It is absent or has a value: a query has no `null`.
fn query_parameter(name: &str, field: &Value) -> Value {
    let mut schema: Map<String, Value> = field.as_object().unwrap().clone();
    // An optional named type is a choice of its reference and `null`.
    if let Some(choices) = schema.remove("anyOf") {
        assert_eq!(choices[1]["type"], "null", "{name} is optional");
        schema.insert("$ref".to_owned(), choices[0]["$ref"].clone());
    } else if field["type"] == "boolean" {
        assert_eq!(field["default"], false, "{name} is optional");
    } else {
        assert_eq!(field["type"][1], "null", "{name} is optional");
        schema.insert("type".to_owned(), field["type"][0].clone());
    }
    schema.remove("default");
    let description = schema.remove("description");
    json!({ "name": name, "in": "query", "description": description, "schema": schema })
}

/// Turns `LIST_APPS` into `listApps`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let first = words.next().unwrap().to_lowercase();
    words.fold(first, |name, word| name + &word[..1] + &word[1..].to_lowercase())
}
