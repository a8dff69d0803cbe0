//! YAML that kubectl and Helm read as it is meant.
//!
//! They follow YAML 1.1, in which a bare `on` is a boolean and `1_000` a number (yaml.org/type/bool.html, int.html).
//! Our library follows 1.2, and has no way to ask for quotes.

use serde::Serialize;
use serde_yaml_ng::{Error, Value};

/// The beginning of a text that needs quotes. Its control character makes the library write them.
const MARK: &str = "\u{1}needs-quotes:";
const MARK_AS_WRITTEN: &str = "\"\\x01needs-quotes:";

/// Returns `value` as one document.
pub(crate) fn to_string(value: &impl Serialize) -> Result<String, Error> {
    let marked = marked(serde_yaml_ng::to_value(value)?);
    Ok(serde_yaml_ng::to_string(&marked)?.replace(MARK_AS_WRITTEN, "\""))
}

fn marked(value: Value) -> Value {
    match value {
        Value::String(text) if is_no_text_in_yaml_1_1(&text) => Value::String(format!("{MARK}{text}")),
        Value::Sequence(items) => Value::Sequence(items.into_iter().map(marked).collect()),
        Value::Mapping(entries) => {
            Value::Mapping(entries.into_iter().map(|(key, value)| (marked(key), marked(value))).collect())
        }
        other => other,
    }
}

fn is_no_text_in_yaml_1_1(text: &str) -> bool {
    let is_boolean = ["y", "n", "yes", "no", "on", "off"].iter().any(|word| text.eq_ignore_ascii_case(word));
    is_boolean || (text.contains('_') && text.replace('_', "").parse::<f64>().is_ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn texts_that_kubectl_would_take_for_booleans_or_numbers_are_quoted() {
        let value = json!({ "a": ["Yes", "1_000", "once", "k: on\n"], "on": "off" });
        let text = super::to_string(&value).unwrap();
        assert_eq!(text, "a:\n- \"Yes\"\n- \"1_000\"\n- once\n- |\n  k: on\n\"on\": \"off\"\n");
        assert_eq!(serde_yaml_ng::from_str::<serde_json::Value>(&text).unwrap(), value);
    }
}
