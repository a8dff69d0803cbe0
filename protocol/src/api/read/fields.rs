//! Typed access to the fields of an object during validation. A `Node` is a value in the manifest with its
//! path; invalid values are recorded in its report.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::{Choice, Node, Quantity, Segment, nearest, quoted};

/// The fields of one object. Missing, `null` and (where [`Fields::non_empty`] is used) empty count as unset.
pub(crate) struct Fields<'a> {
    object: &'a Map<String, Value>,
    pub(crate) node: Node<'a>,
}

impl<'a> Fields<'a> {
    pub(super) fn new(object: &'a Map<String, Value>, node: Node<'a>) -> Self {
        Self { object, node }
    }

    /// Reports every field that is neither `known` nor `ignored`. `elsewhere` maps misplaced field names to a
    /// hint about their right place.
    pub(crate) fn reject_unknown(&self, known: &[&str], ignored: &[&str], elsewhere: &[(&str, &str)]) {
        for (key, value) in self.object {
            if self.node.report.is_full() {
                return;
            }
            if known.contains(&key.as_str()) || ignored.contains(&key.as_str()) {
                continue;
            }
            let place = elsewhere.iter().find(|(name, _)| name == key).map(|(_, place)| (*place).to_owned());
            let hint = place.or_else(|| nearest(key, known).map(|word| format!("did you mean {word:?}?")));
            let node = self.node.child(Segment::Key(key.clone()), value);
            node.report.add(&node.path, "an unknown field", format!("one of {}", known.join(", ")), hint);
        }
    }

    /// Returns the fields not in `known`, untouched.
    pub(crate) fn rest(&self, known: &[&str]) -> Map<String, Value> {
        self.object
            .iter()
            .filter(|(key, _)| !known.contains(&key.as_str()))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    pub(crate) fn get(&self, key: &str) -> Option<Node<'a>> {
        let value = self.object.get(key)?;
        (!value.is_null()).then(|| self.node.child(Segment::Key(key.to_owned()), value))
    }

    /// Like [`Fields::get`], but an empty string counts as unset: existing manifests use it for classes.
    pub(crate) fn non_empty(&self, key: &str) -> Option<Node<'a>> {
        self.get(key).filter(|node| node.value.as_str() != Some(""))
    }

    /// Returns the field, or reports it as missing.
    pub(crate) fn require(&self, key: &str, expected: &str) -> Option<Node<'a>> {
        let node = self.get(key);
        if node.is_none() {
            self.node.report.add(&self.node.path.key(key), "nothing", expected, None);
        }
        node
    }

    pub(crate) fn text(&self, key: &str) -> Option<String> {
        self.get(key).and_then(|node| node.text())
    }

    pub(crate) fn choice<C: Choice>(&self, key: &str) -> Option<C> {
        self.non_empty(key).and_then(|node| node.choice())
    }

    pub(crate) fn quantity<Q: Quantity>(&self, key: &str) -> Option<String> {
        self.non_empty(key).and_then(|node| node.quantity::<Q>())
    }

    /// Iterates over all fields, in key order.
    pub(crate) fn each(&self) -> impl Iterator<Item = (&'a String, Node<'a>)> + '_ {
        self.object.iter().map(|(key, value)| (key, self.node.child(Segment::Key(key.clone()), value)))
    }

    /// Reads a map of strings (labels, selectors).
    pub(crate) fn string_map(&self, key: &str) -> Option<BTreeMap<String, String>> {
        let fields = self.get(key)?.object()?;
        Some(fields.each().filter_map(|(key, node)| Some((key.clone(), node.text()?))).collect())
    }
}

/// Reports duplicate names.
#[derive(Default)]
pub(crate) struct UniqueNames(BTreeSet<String>);

impl UniqueNames {
    /// Records `name`, the value of the field `key`, and reports it if it was seen before. `item_kind`
    /// describes its bearer in the message.
    pub(crate) fn check(&mut self, fields: &Fields<'_>, key: &str, name: &str, item_kind: &str) {
        if !self.0.insert(name.to_owned()) {
            let (path, report) = (fields.node.path.key(key), fields.node.report);
            report.add(
                &path,
                format!("{} a second time", quoted(name)),
                format!("a name no other {item_kind} has"),
                None,
            );
        }
    }
}
