//! Holds the server's answers against the OpenAPI document that it serves.

use std::io::{BufRead as _, BufReader, Write as _};

use codeco_api::ApiRole;
use serde_json::{Value, json};

use super::fixture::Fixture;
use super::roles::{request, status};

/// Returns the first difference between `value` and its schema. It knows the keywords that give a value its shape,
/// and also refuses a field that the schema does not name.
fn check(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(reference) = schema["$ref"].as_str() {
        return check(document, document.pointer(&reference[1..]).unwrap(), value);
    }
    let choices = schema["oneOf"].as_array().or(schema["anyOf"].as_array());
    let types =
        schema.get("type").map(|types| types.as_array().cloned().unwrap_or_else(|| vec![types.clone()]));
    let fits = choices
        .is_none_or(|choices| choices.iter().any(|choice| check(document, choice, value).is_ok()))
        && types.is_none_or(|types| types.iter().any(|name| has_type(value, name.as_str().unwrap())))
        && schema.get("const").is_none_or(|only| only == value)
        && schema["enum"].as_array().is_none_or(|allowed| allowed.contains(value));
    if !fits {
        return Err(format!("{value} is no {schema}"));
    }
    for item in value.as_array().into_iter().flatten() {
        check(document, &schema["items"], item)?;
    }
    let Some(fields) = value.as_object() else { return Ok(()) };
    let mut required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(name) = required.find(|name| !fields.contains_key(*name)) {
        return Err(format!("{name} is missing"));
    }
    for (name, field) in fields {
        match schema["properties"].get(name).or(schema.get("additionalProperties")) {
            Some(schema) => check(document, schema, field).map_err(|why| format!("{name}: {why}"))?,
            None if schema["properties"].is_object() => return Err(format!("{name} is not described")),
            None => {}
        }
    }
    Ok(())
}

fn has_type(value: &Value, name: &str) -> bool {
    match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && !number.is_f64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    }
}

fn json_of(answer: &str) -> Value {
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[test]
fn answers_have_the_shape_that_the_document_gives_them() {
    let fixture = Fixture::new();
    let admin = fixture.token_of(ApiRole::Admin);
    let send = |method: &str, path: &str, body: &str| {
        fixture.raw(request(method, path, body, Some(&admin)).as_bytes())
    };
    let document = json_of(&send("GET", "openapi.json", ""));
    let bodies = json!({
        "restartApp": {},
        "repinApp": {},
        "runApp": {},
        "exec": { "command": ["true"] },
        "forgetNode": { "force": false },
        "maintainNode": { "upkeep": "open" },
        "createJoinToken": { "scope": { "node": "edge-1" }, "ttlSeconds": 60 },
        "createApiToken": { "name": "team", "role": "viewer", "ttlSeconds": 60, "namespaces": ["shop"] },
        "revokeCert": { "target": "edge-1/a" },
        "measure": { "from": "a", "to": "b" },
        "restartActor": { "member": "hub", "actor": "home" },
        "injectFault": { "member": "hub", "fault": { "kind": "pause", "seconds": 1 } },
    });
    let mut successes = 0;
    for (template, operations) in document["paths"].as_object().unwrap() {
        let segments = template.split('/').skip(1).map(|part| if part.starts_with('{') { "1" } else { part });
        let path = segments.collect::<Vec<_>>().join("/");
        for (method, operation) in operations.as_object().unwrap() {
            let body = bodies.get(operation["operationId"].as_str().unwrap());
            if let Some(body) = body {
                let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
                assert_eq!(check(&document, schema, body), Ok(()), "request of {method} {template}");
            }
            // A route that needs a body and gets none shows the shape of a failure.
            let answer = send(&method.to_uppercase(), &path, &body.map_or_default(Value::to_string));
            let status = status(&answer);
            let failure = &document["components"]["responses"]["Failure"];
            let response = operation["responses"].get(status.to_string()).unwrap_or(failure);
            let media_type = answer.lines().find_map(|line| line.strip_prefix("content-type: ")).unwrap();
            let content =
                response["content"].get(media_type).unwrap_or_else(|| panic!("{template}: {answer}"));
            if let Some(schema) = content.get("schema") {
                assert_eq!(check(&document, schema, &json_of(&answer)), Ok(()), "{method} {template}");
            }
            successes += usize::from(status < 300);
        }
    }
    assert!(successes >= 35, "only {successes} routes gave an answer to check");

    let version = json!({ "$ref": "#/components/schemas/VersionView" });
    for wrong in [
        json!({ "api": "v1" }),
        json!({ "api": 1, "version": "" }),
        json!({ "api": "", "version": "", "a": 1 }),
    ] {
        assert!(check(&document, &version, &wrong).is_err(), "{wrong}");
    }
}

#[test]
fn alto_updates_are_server_sent_events_kept_alive_by_comments() {
    let fixture = Fixture::new();
    let body = r#"{"add":{"map":{"resource-id":"network-map"}}}"#;
    let mut stream = fixture.tls();
    let viewer = fixture.token_of(ApiRole::Viewer);
    stream.write_all(request("POST", "alto/updates", body, Some(&viewer)).as_bytes()).unwrap();
    let lines = BufReader::new(stream).lines().map(Result::unwrap);
    let lines: Vec<String> = lines.take_while(|line| line != ":").collect();
    assert!(lines.iter().any(|line| line == "content-type: text/event-stream"), "{lines:?}");
    let kinds: Vec<_> =
        lines.iter().filter_map(|line| line.strip_prefix("event: application/alto-")).collect();
    assert_eq!(kinds, ["updatestreamcontrol+json", "networkmap+json,map"]);
    let data: String = lines.iter().filter_map(|line| line.strip_prefix("data: ")).collect();
    let documents: Vec<Value> =
        serde_json::Deserializer::from_str(&data).into_iter().map(Result::unwrap).collect();
    assert_eq!(documents[0], json!({ "control-uri": null }));
    assert!(documents[1]["network-map"].is_object(), "{data}");
}

#[test]
fn alto_stream_ends_with_its_token() {
    let fixture = Fixture::new();
    let body = r#"{"add":{"map":{"resource-id":"network-map"}}}"#;
    let mut stream = fixture.tls();
    let viewer = fixture.token_of(ApiRole::Viewer);
    stream.write_all(request("POST", "alto/updates", body, Some(&viewer)).as_bytes()).unwrap();
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("event: ")));
    fixture.tokens.revoke("viewer").unwrap();
    // A stream that stays open sends comments, so this ends either way.
    let mut comments = 0;
    let rest = lines.take_while(|line| {
        comments += usize::from(line == ":");
        comments < 3
    });
    assert!(rest.collect::<String>().contains("the token has expired or was revoked"));
}
