//! Reads a [`ClassDocument`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::app::{SERVER_SET_METADATA, require_value};
use super::connectors::{CONNECTORS, read_connector, without_password};
use super::placement::{read_residency, read_switch};
use super::{Fields, Node, quoted};
use crate::api::manifest::API_VERSION;
use crate::api::quantity::Quantity as _;
use crate::api::selector::Selector;
use crate::api::source_class::{CLASS_BYTES_MAX, CLASS_KIND, ClassDocument, ClassMetadata};
use crate::sources::{ATTRIBUTES_MAX, SOURCE_TEXT_MAX, SourceClass};
use crate::units::Micros;

const SETTINGS: [&str; 8] =
    ["nodes", "period", "staleAfter", "settle", "exclusive", "residency", "namespaces", "attributes"];
const PERIOD_DEFAULT: Micros = Micros::from_secs(10);
const SETTLE_DEFAULT: Micros = Micros::from_secs(10);
/// Number of periods after which a source is stale by default.
const STALE_PERIODS_DEFAULT: u64 = 3;
/// Shortest period. It is also the time between two probes, which must not flood a device.
const PERIOD_MIN: Micros = Micros::from_millis(100);
const DAY: Micros = Micros::from_secs(24 * 3_600);
const STALE_AFTER_MAX: Micros = Micros::from_secs(30 * 24 * 3_600);
/// Maximum number of attributes of a class. The rest is left to its connector.
const CLASS_ATTRIBUTES_MAX: usize = ATTRIBUTES_MAX / 2;
const NAMESPACES_MAX: usize = 64;

/// Returns `true` for a document that is meant as a class of sources.
pub(crate) fn is_class(document: &Value) -> bool {
    document["kind"].as_str().is_some_and(|kind| kind.eq_ignore_ascii_case(CLASS_KIND))
}

pub(crate) fn read_class(node: &Node<'_>) -> Option<ClassDocument> {
    let fields = node.object()?;
    let is_known_version = require_value(&fields, "apiVersion", API_VERSION);
    if !require_value(&fields, "kind", CLASS_KIND) || !is_known_version {
        return None;
    }
    fields.reject_unknown(&["apiVersion", "kind", "metadata", "spec"], &[], &[]);
    let metadata = fields.require("metadata", "an object with a name").and_then(|node| read_metadata(&node));
    let spec = fields.require("spec", "an object with a connector, such as usb or mqtt")?.object()?;
    let name = metadata.as_ref().map_or("", |metadata| metadata.name.as_str());
    let class = read_spec(&spec, name);
    let document = ClassDocument {
        api_version: API_VERSION.to_owned(),
        kind: CLASS_KIND.to_owned(),
        metadata: metadata?,
        spec: spec.rest(&[]),
        class: class?,
    };
    let bytes = serde_json::to_vec(&document).map_or(0, |json| json.len());
    if bytes > CLASS_BYTES_MAX {
        let (found, expected) = (format!("a class of {bytes} bytes"), format!("at most {CLASS_BYTES_MAX}"));
        node.report.add(&node.path, found, expected, Some("shorten its annotations or lists".to_owned()));
    }
    Some(document)
}

fn read_metadata(node: &Node<'_>) -> Option<ClassMetadata> {
    let fields = node.object()?;
    let of_the_fleet =
        ("namespace", "a class belongs to the whole fleet; spec.namespaces says who may need it");
    fields.reject_unknown(&["name", "labels", "annotations"], &SERVER_SET_METADATA, &[of_the_fleet]);
    Some(ClassMetadata {
        labels: fields.string_map("labels").unwrap_or_default(),
        annotations: fields.string_map("annotations").unwrap_or_default(),
        name: fields.require("name", "the name of the class")?.name()?,
    })
}

fn read_spec(spec: &Fields<'_>, name: &str) -> Option<SourceClass> {
    let known: Vec<&str> = CONNECTORS.into_iter().chain(SETTINGS).collect();
    let misplaced = [
        ("maxAge", "an application states it, in spec.placement.needs"),
        ("nodeSelector", "did you mean \"nodes\"?"),
    ];
    spec.reject_unknown(&known, &[], &misplaced);
    let span = |key, range, expected: &str| spec.get(key).and_then(|node| read_span(&node, &range, expected));
    let period = span("period", PERIOD_MIN..=DAY, "a time from 100ms to 24h").unwrap_or(PERIOD_DEFAULT);
    let longer_than_period = format!("a time longer than the period of {period}, and at most 720h");
    let stale_after = span("staleAfter", Micros(period.0 + 1)..=STALE_AFTER_MAX, &longer_than_period);
    Some(SourceClass {
        name: name.to_owned(),
        nodes: spec.get("nodes").and_then(|node| read_selector_text(&node)).unwrap_or_default(),
        period,
        stale_after: stale_after.unwrap_or(Micros(period.0 * STALE_PERIODS_DEFAULT)),
        settle: span("settle", Micros(0)..=DAY, "a time of at most 24h").unwrap_or(SETTLE_DEFAULT),
        exclusive: spec.get("exclusive").and_then(|node| read_switch(&node)).unwrap_or(false),
        residency: spec.get("residency").map_or_default(|node| read_residency(&node)),
        namespaces: read_namespaces(spec),
        attributes: spec.get("attributes").and_then(|node| read_attributes(&node)).unwrap_or_default(),
        connector: read_connector(spec)?,
    })
}

fn read_span(node: &Node<'_>, range: &RangeInclusive<Micros>, expected: &str) -> Option<Micros> {
    let span = Micros::parse_quantity(&node.quantity::<Micros>()?).ok().filter(|span| range.contains(span));
    if span.is_none() {
        node.report_expected(expected);
    }
    span
}

pub(super) fn read_selector_text(node: &Node<'_>) -> Option<Selector> {
    let Some(text) = node.value.as_str() else {
        node.report_expected("a selector as text, such as \"zone=a,tier!=test\"");
        return None;
    };
    let parsed = text.parse::<Selector>();
    parsed.map_err(|error| node.report.add(&node.path, quoted(&error.found), error.expected, None)).ok()
}

/// Reads `namespaces`. Whoever removes its last entry does not mean all, so a list without entries is refused.
fn read_namespaces(spec: &Fields<'_>) -> Vec<String> {
    let Some((_, node)) = spec.each().find(|(key, _)| *key == "namespaces") else { return Vec::new() };
    if node.value.is_null() || node.value.as_array().is_some_and(Vec::is_empty) {
        let hint = "leave the field out to mean all".to_owned();
        node.report.add(&node.path, "no entry", "at least one namespace", Some(hint));
        return Vec::new();
    }
    let read = |item: &Node<'_>| {
        let pattern = item.text()?;
        let fixed = pattern.strip_suffix('*').unwrap_or(&pattern);
        if pattern.is_empty() || !fixed.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-')) {
            item.report_expected("a name in lower case, which may end in *");
        }
        Some(pattern)
    };
    node.list(NAMESPACES_MAX).iter().filter_map(read).collect()
}

fn read_attributes(node: &Node<'_>) -> Option<BTreeMap<String, String>> {
    let fields = node.object()?;
    let count = fields.each().count();
    if count > CLASS_ATTRIBUTES_MAX {
        let found = format!("{count} attributes");
        node.report.add(&node.path, found, format!("at most {CLASS_ATTRIBUTES_MAX}"), None);
    }
    let is_plain = |text: &str| text.len() <= SOURCE_TEXT_MAX && !text.contains(char::is_control);
    let mut attributes = BTreeMap::new();
    for (name, item) in fields.each() {
        let Some(value) = item.text() else { continue };
        if value.contains("://") && without_password(&item).is_none() {
            continue;
        }
        if name.is_empty() || !is_plain(name) || !is_plain(&value) {
            item.report_expected(format!(
                "a name and a value of at most {SOURCE_TEXT_MAX} bytes, on one line"
            ));
        }
        attributes.insert(name.clone(), value);
    }
    Some(attributes)
}

#[cfg(test)]
mod tests;
