//! All classes of a fleet, as the authority signs them.
//!
//! A member keeps each class as it was written, so one of a later version costs it no other, and a hub passes it on.
//! Each entry has the time of its change, so two hubs that have not heard each other lose no change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::ClassDocument;
use crate::extension::{Content, numbers};

/// Maximum number of classes in a fleet.
pub const CLASSES_MAX: usize = 64;
/// Maximum size of all classes as JSON, in bytes.
pub const CLASSES_BYTES_MAX: usize = 48 << 10;
/// Maximum number of deletions that are remembered.
const DELETIONS_MAX: usize = 128;

/// The fact with the version of the classes that a member has.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ClassesVersion {
    /// A later version has a higher number.
    #[prost(uint64, tag = "1")]
    pub version: u64,
}

impl Content for ClassesVersion {
    const NUMBER: u16 = numbers::CLASSES_VERSION;
}

/// The last change to the class of one name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    /// The version of the set that made the change.
    version: u64,
    /// The class; `None` if it was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    document: Option<Value>,
}

/// The classes of a fleet, and its last deletions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClassSet {
    entries: BTreeMap<String, Entry>,
    /// Version of the latest deletion that is no longer listed.
    #[serde(default)]
    forgotten_until: u64,
}

/// The effect of applying a class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ClassOutcome {
    /// The fleet had no class of its name.
    Created,
    /// It replaces another.
    Configured,
    /// The fleet has it already.
    Unchanged,
}

impl ClassSet {
    /// Returns each class by name, or the reason why this version cannot read it.
    pub fn documents(&self) -> impl Iterator<Item = (&str, Result<ClassDocument, String>)> {
        self.entries.iter().filter_map(|(name, entry)| {
            let read = ClassDocument::deserialize(entry.document.as_ref()?).map_err(|why| why.to_string());
            Some((name.as_str(), read))
        })
    }

    /// Adds or replaces a class, as a change of `version`.
    pub fn put(&mut self, class: &ClassDocument, version: u64) -> ClassOutcome {
        let document = serde_json::to_value(class).ok();
        let outcome = match self.entries.get(class.name()).map(|entry| &entry.document) {
            Some(present) if *present == document => return ClassOutcome::Unchanged,
            Some(Some(_)) => ClassOutcome::Configured,
            Some(None) | None => ClassOutcome::Created,
        };
        self.entries.insert(class.name().to_owned(), Entry { version, document });
        outcome
    }

    /// Deletes a class, as a change of `version`. Returns `false` if there is none of this name.
    pub fn delete(&mut self, name: &str, version: u64) -> bool {
        let Some(entry) = self.entries.get_mut(name).filter(|entry| entry.document.is_some()) else {
            return false;
        };
        *entry = Entry { version, document: None };
        self.forget_old_deletions();
        true
    }

    /// Takes over the changes of `other` that this set has not seen. Returns `true` if there are any.
    pub fn merge(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for (name, entry) in &other.entries {
            // A class that is missing here may have been deleted, if it is older than a forgotten deletion.
            let seen = self.entries.get(name).map_or(self.forgotten_until, |own| own.version);
            if entry.version > seen {
                self.entries.insert(name.clone(), entry.clone());
                has_changed = true;
            }
        }
        self.forget_old_deletions();
        has_changed
    }

    /// Checks the number and the size of the classes.
    ///
    /// # Errors
    /// The limit that they pass.
    pub fn check_limits(&self) -> Result<(), String> {
        let documents = || self.entries.values().filter_map(|entry| entry.document.as_ref());
        let (count, bytes) = (documents().count(), documents().map(|it| it.to_string().len()).sum::<usize>());
        if count > CLASSES_MAX {
            return Err(format!(
                "the fleet would have {count} source classes, expected at most {CLASSES_MAX}"
            ));
        }
        if bytes > CLASSES_BYTES_MAX {
            return Err(format!(
                "the classes would have {bytes} bytes, expected at most {CLASSES_BYTES_MAX}"
            ));
        }
        Ok(())
    }

    fn forget_old_deletions(&mut self) {
        let deleted = self.entries.iter().filter(|(_, entry)| entry.document.is_none());
        let mut deletions: Vec<(u64, String)> =
            deleted.map(|(name, it)| (it.version, name.clone())).collect();
        deletions.sort();
        for (version, name) in deletions.iter().rev().skip(DELETIONS_MAX) {
            self.entries.remove(name);
            self.forgotten_until = self.forgotten_until.max(*version);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::API_VERSION;

    fn written(name: &str, spec: &Value) -> Value {
        json!({"apiVersion": API_VERSION, "kind": "SourceClass", "metadata": {"name": name}, "spec": spec})
    }

    fn class(name: &str, period: &str) -> ClassDocument {
        serde_json::from_value(written(name, &json!({"folder": {}, "period": period}))).unwrap()
    }

    fn names(set: &ClassSet) -> Vec<&str> {
        set.documents().filter(|(_, read)| read.is_ok()).map(|(name, _)| name).collect()
    }

    #[test]
    fn applying_a_class_again_changes_nothing() {
        let mut set = ClassSet::default();
        assert_eq!(set.put(&class("a", "1s"), 1), ClassOutcome::Created);
        let before = set.clone();
        assert_eq!(set.put(&class("a", "1s"), 2), ClassOutcome::Unchanged);
        assert_eq!(set, before);
        assert_eq!(set.put(&class("a", "2s"), 3), ClassOutcome::Configured);
        assert!(set.delete("a", 4) && !set.delete("a", 5));
        assert_eq!(set.put(&class("a", "2s"), 6), ClassOutcome::Created);
    }

    #[test]
    fn changes_of_two_hubs_are_merged_in_either_order() {
        let mut first = ClassSet::default();
        for name in ["deleted", "changed"] {
            first.put(&class(name, "1s"), 1);
        }
        let mut second = first.clone();
        first.put(&class("of-first", "1s"), 2);
        first.put(&class("changed", "2s"), 3);
        first.delete("deleted", 4);
        second.put(&class("changed", "3s"), 5);
        let mut merged = second.clone();
        assert!(merged.merge(&first) && first.merge(&second));
        assert_eq!(merged, first);
        assert_eq!(names(&merged), ["changed", "of-first"]);
        assert_eq!(merged.put(&class("changed", "3s"), 6), ClassOutcome::Unchanged);
        assert!(!merged.merge(&second), "a merged set is not signed for ever");
    }

    #[test]
    fn old_hub_revives_no_class_whose_deletion_is_forgotten() {
        let mut set = ClassSet::default();
        set.put(&class("early", "1s"), 1);
        let old = set.clone();
        set.delete("early", 2);
        for version in (3..).take(DELETIONS_MAX) {
            let name = format!("c{version}");
            set.put(&class(&name, "1s"), version);
            set.delete(&name, version);
        }
        assert_eq!(set.entries.len(), DELETIONS_MAX);
        assert!(!set.merge(&old));
    }

    #[test]
    fn class_of_a_later_version_costs_no_other_and_is_kept() {
        let later = json!({"version": 1, "document": written("later", &json!({"bluetooth": {}})), "more": 1});
        let mut set: ClassSet =
            serde_json::from_value(json!({"entries": {"later": later}, "more": 1})).unwrap();
        set.put(&class("a", "1s"), 2);
        assert_eq!(names(&set), ["a"]);
        assert!(serde_json::to_string(&set).unwrap().contains("bluetooth"));
    }

    #[test]
    fn class_beyond_the_limit_is_refused() {
        let mut set = ClassSet::default();
        for number in 0..=CLASSES_MAX {
            assert_eq!(set.check_limits(), Ok(()));
            set.put(&class(&format!("c{number}"), "1s"), 1);
        }
        assert!(set.check_limits().unwrap_err().contains("65 source classes"));
    }
}
