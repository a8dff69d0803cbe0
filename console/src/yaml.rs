//! YAML that kubectl and Helm read as it is meant.
//!
//! They follow YAML 1.1, in which a bare `on` is a boolean and `1_000` a number (yaml.org/type/bool.html, int.html).
//! Our library follows 1.2, and has no way to ask for quotes.

use serde::Serialize;
use serde_yaml_ng::{Error, Value};

/// The beginning of a text that needs quotes. Its control character makes the library write them.
const MARK: &str = "\u{1}needs-quotes:";
const MARK_AS_WRITTEN: &str = "\"\\x01needs-quotes:";

/// The two ends of a number that travels as a text, to keep its form.
const NUMBER_START: &str = "\u{1}number:";
const NUMBER_END: &str = ":number\u{1}";
const NUMBER_ENDS_AS_WRITTEN: [&str; 2] = ["\"\\x01number:", ":number\\x01\""];

/// Returns `value` as one document.
pub(crate) fn to_string(value: &impl Serialize) -> Result<String, Error> {
    let marked = marked(serde_yaml_ng::to_value(value)?);
    let text = serde_yaml_ng::to_string(&marked)?.replace(MARK_AS_WRITTEN, "\"");
    Ok(NUMBER_ENDS_AS_WRITTEN.iter().fold(text, |text, end| text.replace(end, "")))
}

fn marked(value: Value) -> Value {
    match value {
        Value::String(text) if is_no_text_in_yaml_1_1(&text) && !is_quoted_anyway(&text) => {
            Value::String(format!("{MARK}{text}"))
        }
        // A number with an exponent needs a point and a sign there; `1e-7` is a text (yaml.org/type/float.html).
        Value::Number(number) if number.to_string().contains('e') => {
            let float = number.as_f64().unwrap_or_default();
            let point = if float.abs() < 1.0 { "" } else { ".0" };
            Value::String(format!("{NUMBER_START}{float}{point}{NUMBER_END}"))
        }
        Value::Sequence(items) => Value::Sequence(items.into_iter().map(marked).collect()),
        Value::Mapping(entries) => {
            Value::Mapping(entries.into_iter().map(|(key, value)| (marked(key), marked(value))).collect())
        }
        // The library writes a variant as a tag, which other tools drop or refuse. JSON has it as a key.
        Value::Tagged(variant) => {
            let name = Value::from(variant.tag.to_string().trim_start_matches('!'));
            marked(Value::Mapping([(name, variant.value)].into_iter().collect()))
        }
        other => other,
    }
}

fn is_quoted_anyway(text: &str) -> bool {
    serde_yaml_ng::to_string(text).is_ok_and(|written| written.starts_with(['\'', '"']))
}

/// Returns `true` for all that go-yaml (resolve.go) or PyYAML (resolver.py) take for another type, and a little more.
fn is_no_text_in_yaml_1_1(text: &str) -> bool {
    let words = ["y", "n", "yes", "no", "on", "off", "=", "<<"];
    words.iter().any(|word| text.eq_ignore_ascii_case(word)) || is_number(text) || is_date(text)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_number(text: &str) -> bool {
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return false;
    }
    let plain = text.replace('_', "").to_ascii_lowercase();
    let unsigned = plain.trim_start_matches(['+', '-']);
    let after_radix = ["0x", "0o", "0b"].into_iter().find_map(|prefix| unsigned.strip_prefix(prefix));
    // Base 60, such as `22:30` or `1:30:15.5`.
    let whole = unsigned.split_once('.').map_or(unsigned, |(whole, _)| whole);
    let is_sexagesimal = whole.contains(':') && whole.split(':').all(is_digits);
    plain.parse::<f64>().is_ok()
        || is_sexagesimal
        || after_radix
            .is_some_and(|digits| digits.chars().all(|c| c.is_ascii_hexdigit() || matches!(c, '+' | '-')))
}

/// Returns `true` for a text that begins with a date.
fn is_date(text: &str) -> bool {
    let mut parts = text.splitn(3, '-');
    parts.next().is_some_and(|year| year.len() == 4 && is_digits(year))
        && parts.next().is_some_and(is_digits)
        && parts.next().is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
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

    #[test]
    fn every_type_of_yaml_1_1_is_quoted_as_a_value_and_as_a_key() {
        let texts = "y N yes No ON off true False null Null ~ = << 0644 0o17 0O17 0x1F 0X_1f -0b101 089 22:30 1:30:15.5 \
                     -1_0:59 2027-01-31 2027-1-3 2027-01-31T08:30:00.000Z 1e3 1E+3 1e999 1. .5 1_000 +_1 .inf -.Inf .NaN";
        for text in texts.split(' ').chain(["", "2027-01-31 08:30:00"]) {
            let value = json!({ text: text });
            let written = super::to_string(&value).unwrap();
            let is_quoted = |quote: &str| written == format!("{quote}{text}{quote}: {quote}{text}{quote}\n");
            assert!(["'", "\""].into_iter().any(is_quoted), "{written}");
            assert_eq!(serde_yaml_ng::from_str::<serde_json::Value>(&written).unwrap(), value);
        }
        for text in ["10.0.0.1", "10.0.0.1:7400", "500m", "1d", "1.2.3", "yesterday", "2027-a"] {
            assert_eq!(super::to_string(&text).unwrap(), format!("{text}\n"));
        }
    }

    #[test]
    fn numbers_have_no_exponent_and_variants_no_tag() {
        let numbers = super::to_string(&[1e-7, -1e17, 0.5]).unwrap();
        assert_eq!(numbers, "- 0.0000001\n- -100000000000000000.0\n- 0.5\n");
        assert_eq!(super::to_string(&Ok::<_, ()>("no")).unwrap(), "Ok: \"no\"\n");
    }
}
