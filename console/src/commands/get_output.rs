//! The output formats of `codeco get` that scripts know from kubectl: names, JSONPath and sorting by a field.

use std::cmp::Ordering;

use codeco_protocol::api::rfc3339;
use codeco_protocol::units::WallTime;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::jsonpath::{Path, Template};
use crate::object::Kind;
use crate::render::{Row, clean, clean_lines};

/// Returns the JSON of a row with the `metadata` that kubectl's paths expect.
fn with_metadata<R: Row>(row: &R) -> Value {
    let mut value = serde_json::to_value(row).unwrap_or_default();
    let created = ["createdAt", "firstAt", "since", "at"].into_iter().find_map(|field| value[field].as_u64());
    let mut metadata = json!({
        "name": row.full_name().map_or_else(|| value["name"].clone(), Value::from),
        "namespace": value["namespace"],
        "labels": value["labels"],
        "creationTimestamp": created.map(|ms| rfc3339(WallTime(ms))),
    });
    if let Some((object, fields)) = value.as_object_mut().zip(metadata.as_object_mut()) {
        fields.retain(|_, field| !field.is_null());
        object.entry("metadata").or_insert(metadata);
    }
    value
}

fn no_such_field(option: &str, kind: Kind) -> Failure {
    let kinds = kind.plural();
    Failure::usage(format!("{option} names no field of these {kinds}")).next(format!(
        "`codeco get {kinds} -o json` shows their fields, which differ from those of Kubernetes"
    ))
}

/// Renders `KIND/NAME` for each object.
pub(super) fn names<R: Row>(kind: Kind, rows: &[R]) -> Result<String, Failure> {
    let mut names = Vec::new();
    for row in rows {
        let name = row.full_name().ok_or_else(|| {
            Failure::usage(format!("{} have no names", kind.plural()))
                .next("use -o json or -o jsonpath=TEMPLATE")
        })?;
        names.push(format!("{kind}/{}\n", clean(&name)));
    }
    // Both copies of a replica have one name.
    names.dedup();
    Ok(names.concat())
}

/// Fills in a template, for the only object if `is_single`, and otherwise for the list.
pub(super) fn jsonpath<R: Row>(
    template: &Template,
    kind: Kind,
    rows: &[R],
    is_single: bool,
) -> Result<String, Failure> {
    let root = match rows {
        [only] if is_single => with_metadata(only),
        _ => json!({ "items": rows.iter().map(with_metadata).collect::<Vec<_>>() }),
    };
    match template.render(&root) {
        Some(text) => Ok(text.split('\t').map(clean_lines).collect::<Vec<_>>().join("\t")),
        None if rows.is_empty() => Ok(String::new()),
        None => Err(no_such_field("the template", kind)),
    }
}

/// Sorts by the value at `path`. Objects without one come first.
pub(super) fn sort_by<R: Row>(path: &Path, kind: Kind, rows: &mut Vec<R>) -> Result<(), Failure> {
    let key = |row: &R| path.find(&with_metadata(row)).first().map(|value| (*value).clone());
    let keys: Vec<Option<Value>> = rows.iter().map(key).collect();
    if !keys.is_empty() && keys.iter().all(Option::is_none) {
        return Err(no_such_field("--sort-by", kind));
    }
    let number = |key: &Option<Value>| key.as_ref().and_then(Value::as_f64).unwrap_or(f64::NEG_INFINITY);
    let text = |key: &Option<Value>| key.as_ref().filter(|value| !value.is_number()).map(Value::to_string);
    let order = |a: &Option<Value>, b: &Option<Value>| -> Ordering {
        number(a).total_cmp(&number(b)).then_with(|| text(a).cmp(&text(b)))
    };
    let mut keyed: Vec<_> = keys.into_iter().zip(rows.drain(..)).collect();
    keyed.sort_by(|(a, _), (b, _)| order(a, b));
    rows.extend(keyed.into_iter().map(|(_, row)| row));
    Ok(())
}
