//! The columns and counts of a query, and its footer.

use codeco_protocol::api::QueryView;
use serde_json::Value;

use super::numbers::age;
use super::table::plain;
use super::{Cell, clean};

/// Maximum number of silent clusters that a footer names.
const NAMED_MAX: usize = 20;

/// Returns a field's name in capitals, and any other expression as it was written.
fn title(expression: &str) -> String {
    let is_path = expression.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_'));
    if is_path { expression.to_ascii_uppercase() } else { clean(expression) }
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => "<unknown>".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(elements) if !elements.iter().any(Value::is_array) => {
            elements.iter().map(text).collect::<Vec<_>>().join(",")
        }
        other => other.to_string(),
    }
}

/// Renders the rows or the counts. Without any it is empty.
pub(crate) fn table(query: &QueryView) -> String {
    let cells = |values: &[Value]| values.iter().map(|value| Cell::new(text(value))).collect::<Vec<_>>();
    let mut titles: Vec<String> = query.columns.iter().map(|expression| title(expression)).collect();
    let mut rows: Vec<Vec<Cell>> = query.rows.iter().map(|row| cells(row)).collect();
    if !query.counts.is_empty() {
        titles.push("COUNT".to_owned());
    }
    for group in &query.counts {
        rows.push([cells(&group.values), vec![Cell::new(group.count)]].concat());
    }
    plain(&titles, &rows)
}

/// Renders the numbers of items by their result, and the clusters whose items may be out of date.
pub(crate) fn footer(query: &QueryView) -> String {
    let QueryView { matched, not_matched, unknown, silent, .. } = query;
    let mut footer = format!("{matched} matched, {not_matched} not matched, {unknown} unknown\n");
    let mut sites: Vec<String> = silent
        .iter()
        .take(NAMED_MAX)
        .map(|site| format!("{} for {}", site.cluster, age(site.age_ms)))
        .collect();
    if silent.len() > NAMED_MAX {
        sites.push(format!("and {} more", silent.len() - NAMED_MAX));
    }
    if !sites.is_empty() {
        footer += &format!("Unreachable, so matched as last reported: {}\n", sites.join(", "));
    }
    footer
}
