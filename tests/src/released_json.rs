//! Compares the JSON output of a released version with today's.

use serde_json::Value;

/// Paths of the values in `released` that `today` lacks or has changed. Further fields are allowed.
#[must_use]
pub fn lost_fields(released: &Value, today: &Value, path: &str) -> Vec<String> {
    match released {
        Value::Object(fields) if today.is_object() => fields
            .iter()
            .flat_map(|(key, value)| lost_fields(value, &today[key], &format!("{path}.{key}")))
            .collect(),
        Value::Array(items) if today.is_array() => {
            let items = items.iter().enumerate();
            items
                .flat_map(|(index, item)| lost_fields(item, &today[index], &format!("{path}[{index}]")))
                .collect()
        }
        _ if released == today => Vec::new(),
        _ => vec![format!("{path}: {released} became {today}")],
    }
}
