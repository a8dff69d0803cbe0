//! Values of JSON as values of CEL and back, and their sizes.

use std::collections::HashMap;

use cel::common::types::{
    CelBool, CelBytes, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString,
};
use cel::common::value::Val;
use serde_json::Value;

/// Allowance for the memory of any value, beside its content.
const VALUE_BYTES: usize = 32;

/// Converts a value of JSON. Whole numbers become `int`, the type of CEL's plain literals, and never `uint`.
pub(super) fn to_cel<'v>(json: &'v Value) -> Box<dyn Val + 'v> {
    match json {
        Value::Null => Box::new(CelNull),
        Value::Bool(value) => Box::new(CelBool::from(*value)),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => Box::new(CelInt::from(whole)),
            None => Box::new(CelDouble::from(number.as_f64().unwrap_or(f64::NAN))),
        },
        Value::String(text) => Box::new(CelString::from(text.as_str())),
        Value::Array(elements) => Box::new(CelList::from(elements.iter().map(to_cel).collect::<Vec<_>>())),
        Value::Object(fields) => {
            let entries = fields.iter().map(|(name, value)| (CelMapKey::from(name.as_str()), to_cel(value)));
            Box::new(CelMap::from(entries.collect::<HashMap<_, _>>()))
        }
    }
}

/// Converts a result. One that JSON cannot hold, such as an infinite number, becomes `null`.
pub(super) fn to_json(value: &cel::Value) -> Value {
    match value {
        cel::Value::Bool(value) => Value::from(*value),
        cel::Value::Int(number) => Value::from(*number),
        cel::Value::UInt(number) => Value::from(*number),
        cel::Value::Float(number) => Value::from(*number),
        cel::Value::String(text) => Value::from(text.as_str()),
        cel::Value::List(elements) => elements.iter().map(to_json).collect(),
        cel::Value::Map(map) => {
            // The interpreter's maps have no order, and equal values must make one group.
            let mut entries: Vec<_> =
                map.map.iter().map(|(key, value)| (key.to_string(), to_json(value))).collect();
            entries.sort_by(|(one, _), (other, _)| one.cmp(other));
            entries.into_iter().collect()
        }
        _ => Value::Null,
    }
}

/// Estimates the memory of a value of CEL, in bytes.
pub(super) fn size_of_cel<'v>(value: &(dyn Val + 'v)) -> usize {
    let content = if let Some(text) = value.downcast_ref::<CelString<'v>>() {
        text.inner().len()
    } else if let Some(bytes) = value.downcast_ref::<CelBytes<'v>>() {
        bytes.inner().len()
    } else if let Some(list) = value.downcast_ref::<CelList<'v>>() {
        list.inner().iter().map(|element| size_of_cel(&**element)).sum()
    } else if let Some(map) = value.downcast_ref::<CelMap<'v>>() {
        map.inner().iter().map(|(key, value)| size_of_cel(key.inner()) + size_of_cel(&**value)).sum()
    } else {
        0
    };
    VALUE_BYTES + content
}

/// Estimates the memory of a value of JSON, in bytes.
pub(super) fn size_of_json(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::Array(elements) => elements.iter().map(size_of_json).sum(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| VALUE_BYTES + name.len() + size_of_json(value)).sum()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    VALUE_BYTES + content
}
