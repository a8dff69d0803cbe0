//! Renders the differences between two manifests.

use codeco_protocol::api::{DIFFERENCES_MAX, Difference};
use serde_json::Value;

use super::clean;

/// Maximum number of characters shown of a value. `-o json` shows the full value.
const VALUE_MAX: usize = 200;

/// Renders one line per difference.
pub(crate) fn lines(differences: &[Difference]) -> String {
    let line = |difference: &Difference| {
        if let Some((sign, words)) = change_of_object(difference) {
            return clean(&format!("  {sign} {words}")) + "\n";
        }
        let Difference { field, from, to } = difference;
        let line = match (from.as_ref().map(truncated), to.as_ref().map(truncated)) {
            (Some(from), Some(to)) => format!("  ~ {field}: {from} -> {to}"),
            (Some(from), None) => format!("  - {field}: {from}"),
            (None, to) => format!("  + {field}: {}", to.unwrap_or_default()),
        };
        clean(&line) + "\n"
    };
    // The list is capped at `DIFFERENCES_MAX`, so a full list may be incomplete.
    let truncation_note = (differences.len() >= DIFFERENCES_MAX).then(|| "  and perhaps more\n".to_owned());
    differences.iter().map(line).chain(truncation_note).collect()
}

/// Renders up to `count_max` differences as sentences, and counts the rest.
pub(crate) fn sentences(differences: &[Difference], count_max: usize) -> Vec<String> {
    let sentence = |Difference { field, from, to }: &Difference| match (
        from.as_ref().map(truncated),
        to.as_ref().map(truncated),
    ) {
        (Some(from), Some(to)) => format!("{field} changes from {from} to {to}."),
        (Some(from), None) => format!("{field} is removed; it is {from}."),
        (None, to) => format!("{field} is set to {}.", to.unwrap_or_default()),
    };
    let rest = (differences.len() > count_max).then(|| "Further fields change.".to_owned());
    let in_words = |difference: &Difference| {
        change_of_object(difference).map_or_else(|| sentence(difference), |(_, words)| words + ".")
    };
    differences.iter().take(count_max).map(in_words).chain(rest).collect()
}

/// Returns the sign and the words for a change of a pin or of what travels. An object's digests would tell a person nothing.
fn change_of_object(difference: &Difference) -> Option<(char, String)> {
    if let Some(image) = difference.pinned_image() {
        return Some(change_of_pin(image, difference));
    }
    let object = difference.travelling_object()?;
    Some(match (&difference.from, &difference.to) {
        (Some(_), Some(_)) => ('~', format!("{object}: content changed")),
        (Some(_), None) => ('-', format!("{object}: no longer propagated")),
        (None, _) => ('+', format!("{object}: now propagated")),
    })
}

fn change_of_pin(image: &str, difference: &Difference) -> (char, String) {
    let [from, to] = [&difference.from, &difference.to].map(|digest| digest.as_ref().and_then(Value::as_str));
    match (from, to) {
        (Some(from), Some(to)) => ('~', format!("image {image}: moves from {from} to {to}")),
        (Some(from), None) => ('-', format!("image {image}: was pinned to {from}")),
        (None, to) => ('+', format!("image {image}: pinned to {}", to.unwrap_or_default())),
    }
}

fn truncated(value: &Value) -> String {
    let text = value.to_string();
    text.char_indices().nth(VALUE_MAX).map_or_else(|| text.clone(), |(end, _)| format!("{}…", &text[..end]))
}
