//! The way in which journals grow: fields and kinds of records that a member keeps without knowing them.
//!
//! A member compacts its journal by writing its state anew, so it would drop any record that leaves no trace in
//! that state. Each journal therefore has one record, `Extended`, whose meaning every version knows: it sets or
//! removes an extension under a key. An extension of a copy, a mandate or an application is a new field of it,
//! and ends with it. One of the whole journal is a new kind of record, with a key for each instance.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use codeco_protocol::extension::Extension;

/// Maximum size of the extensions of one subject, in bytes. Every member ignores the same change beyond it.
pub const EXTENSION_BYTES_MAX: usize = 4 << 20;
/// Bytes that each extension counts beside its key and content, so that empty ones are bounded too.
const ENTRY_BYTES: usize = 64;

/// A change of one extension.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub enum ExtensionChange {
    /// Adds an extension, or replaces the one with the same number and key.
    Set {
        /// Tells apart the extensions that have one number; empty if there is only one.
        key: String,
        /// The number and the content.
        extension: Extension,
    },
    /// Removes an extension.
    Remove {
        /// The key that it was set with.
        key: String,
        /// Its number.
        number: u16,
    },
}

/// The extensions of one subject, as its journal's changes have left them.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct JournalledExtensions {
    by_number_and_key: BTreeMap<(u16, String), Extension>,
    bytes: usize,
}

fn bytes_of(key: &str, extension: &Extension) -> usize {
    ENTRY_BYTES + key.len() + extension.bytes.len()
}

impl JournalledExtensions {
    pub(crate) fn apply(&mut self, change: &ExtensionChange) {
        match change {
            ExtensionChange::Set { key, extension } => {
                let id = (extension.number, key.clone());
                let replaced = self.by_number_and_key.get(&id).map_or(0, |earlier| bytes_of(key, earlier));
                let bytes = self.bytes - replaced + bytes_of(key, extension);
                if bytes <= EXTENSION_BYTES_MAX {
                    self.bytes = bytes;
                    self.by_number_and_key.insert(id, extension.clone());
                }
            }
            ExtensionChange::Remove { key, number } => {
                if let Some(removed) = self.by_number_and_key.remove(&(*number, key.clone())) {
                    self.bytes -= bytes_of(key, &removed);
                }
            }
        }
    }

    /// Decodes the extension of type `C` under `key`, if there is a readable one.
    pub(crate) fn get<C: codeco_protocol::extension::Content>(&self, key: &str) -> Option<C> {
        self.by_number_and_key.get(&(C::NUMBER, key.to_owned()))?.get().ok()?
    }

    /// Returns the changes that reproduce these extensions, for a snapshot.
    pub(crate) fn changes(&self) -> impl Iterator<Item = ExtensionChange> {
        let all = self.by_number_and_key.iter();
        all.map(|((_, key), extension)| ExtensionChange::Set {
            key: key.clone(),
            extension: extension.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::extension::numbers::UNASSIGNED;

    use super::*;
    use crate::testing::unknown;

    #[test]
    fn latest_change_of_each_key_counts() {
        let mut kept = JournalledExtensions::default();
        let removal = ExtensionChange::Remove { key: "b".into(), number: UNASSIGNED };
        for change in
            [unknown("a", b"1"), unknown("b", b"2"), unknown("c", b"3"), unknown("a", b"4"), removal]
        {
            kept.apply(&change);
        }
        assert_eq!(kept.changes().collect::<Vec<_>>(), [unknown("a", b"4"), unknown("c", b"3")]);
    }

    #[test]
    fn change_beyond_the_limit_is_ignored_until_there_is_room() {
        let half = vec![0; EXTENSION_BYTES_MAX / 2];
        let mut kept = JournalledExtensions::default();
        kept.apply(&unknown("a", &half));
        kept.apply(&unknown("b", &half));
        assert_eq!(kept.changes().count(), 1);
        kept.apply(&unknown("a", b""));
        kept.apply(&unknown("b", &half));
        assert_eq!(kept.changes().count(), 2);
    }

    #[test]
    fn key_and_content_count_towards_the_limit_until_they_are_removed() {
        let mut kept = JournalledExtensions::default();
        let content = vec![0; EXTENSION_BYTES_MAX - ENTRY_BYTES - 2];
        kept.apply(&unknown("abc", &content));
        assert_eq!(kept.changes().count(), 0);
        for key in ["ab", "cd"] {
            kept.apply(&unknown(key, &content));
            assert_eq!(kept.changes().count(), 1, "{key}");
            kept.apply(&ExtensionChange::Remove { key: key.into(), number: UNASSIGNED });
        }
    }
}
