//! Reads `needs`, and checks `each: source` against them.

use std::collections::{BTreeMap, BTreeSet};

use super::path::Path;
use super::placement::{read_positive_duration, read_switch};
use super::{Fields, Node, Report, quoted};
use crate::api::classes::Each;
use crate::api::needs::SourceNeed;
use crate::api::placement::Placement;
use crate::sources::{ATTRIBUTES_MAX, NEEDS_MAX, SOURCE_TEXT_MAX};

pub(super) fn read_needs(node: &Node<'_>) -> Vec<SourceNeed> {
    let mut classes = BTreeSet::new();
    let mut needs = Vec::new();
    for item in node.list(NEEDS_MAX) {
        let Some(need) = read_need(&item) else { continue };
        // A copy gets its variables by the name of the class.
        if !classes.insert(need.source.clone()) {
            let found = format!("{} a second time", quoted(&need.source));
            node.report.add(&item.path.key("source"), found, "a class that no other need names", None);
        }
        needs.push(need);
    }
    needs
}

fn read_need(node: &Node<'_>) -> Option<SourceNeed> {
    if !node.value.is_object() {
        node.report_expected("a need, such as {source: camera, maxAge: 60s}");
        return None;
    }
    let fields = node.object()?;
    let elsewhere = [("class", "name the class in \"source\"")];
    fields.reject_unknown(&["source", "id", "attributes", "maxAge", "preferred"], &[], &elsewhere);
    let source = fields.require("source", "the name of a SourceClass").and_then(|node| node.name());
    let id = fields.get("id").and_then(|node| read_source_text(&node));
    let attributes = read_attributes(&fields);
    let max_age = fields.non_empty("maxAge").and_then(|node| read_positive_duration(&node));
    let preferred = fields.get("preferred").and_then(|node| read_switch(&node));
    Some(SourceNeed { source: source?, id, attributes, max_age, preferred })
}

/// Reads an id. No source has one that is empty or longer than the limit, so the need could never be met.
fn read_source_text(node: &Node<'_>) -> Option<String> {
    let text = node.text()?;
    let is_valid = (1..=SOURCE_TEXT_MAX).contains(&text.len());
    if !is_valid {
        node.report_expected(format!("1 to {SOURCE_TEXT_MAX} bytes"));
    }
    is_valid.then_some(text)
}

fn read_attributes(fields: &Fields<'_>) -> BTreeMap<String, String> {
    let attributes = fields.string_map("attributes").unwrap_or_default();
    let path = fields.node.path.key("attributes");
    let report = fields.node.report;
    if attributes.len() > ATTRIBUTES_MAX {
        let found = format!("{} attributes", attributes.len());
        report.add(&path, found, format!("at most {ATTRIBUTES_MAX}"), None);
    }
    for (name, value) in &attributes {
        if name.is_empty() || name.len().max(value.len()) > SOURCE_TEXT_MAX {
            let expected = format!("a name and a value of at most {SOURCE_TEXT_MAX} bytes each");
            report.add(&path.key(name), quoted(value), expected, None);
        }
    }
    attributes
}

/// Reports a service with `each: source` that has no need to count its sources by. `path` is that of the placement.
pub(super) fn check_each_source(report: &Report, path: &Path, placement: &Placement, service: &str) {
    let rules = placement.rules_for(service);
    if rules.each != Some(Each::Source) {
        return;
    }
    // The error points to the line that has set the field: among the service's own rules, or those for all.
    let own = placement.services.get(service);
    let path_of = |field: &str, is_own: bool| {
        if is_own { path.key("services").key(service).key(field) } else { path.key(field) }
    };
    match rules.needs.iter().flatten().next() {
        None => {
            let at = path_of("each", own.is_some_and(|own| own.each.is_some()));
            let hint = "add needs: [{source: CLASS}]".to_owned();
            let expected = "a need, whose sources get one replica each";
            report.add(&at, format!("each: source without needs for {service}"), expected, Some(hint));
        }
        Some(first) if first.preferred == Some(true) => {
            let at = path_of("needs", own.is_some_and(|own| own.needs.is_some())).index(0).key("preferred");
            let expected = format!("false: {service} has each: source, so each replica needs its source");
            report.add(&at, "true", expected, None);
        }
        Some(_) => {}
    }
}
