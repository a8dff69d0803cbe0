//! Finds the line of a field. The YAML parser only reports positions in errors, so this module walks to the
//! field and fails there on purpose.

use std::cell::Cell;
use std::fmt;

use serde::Deserialize as _;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::read::{Path, Segment};

/// Message of the deliberate error. Only the error's position is used.
const HERE: &str = "here";

/// Returns the 1-based line of the field's key in a YAML document, or of its parent if the field is missing.
pub(super) fn line_of(text: &str, path: &Path) -> Option<u64> {
    let segments = path.segments();
    let error = Walk(&segments, None).deserialize(serde_yaml_ng::Deserializer::from_str(text)).err()?;
    u64::try_from(error.location()?.line()).ok()
}

/// Returns the source text of a number or boolean.
pub(super) fn source_text_at(text: &str, path: &Path) -> Option<String> {
    let source_text = Cell::new(None);
    // Every walk ends in an error.
    let _ =
        Walk(&path.segments(), Some(&source_text)).deserialize(serde_yaml_ng::Deserializer::from_str(text));
    source_text.take()
}

/// A walk to a field. `.0` is the remaining path; `.1` is an optional cell that receives the field's source
/// text.
struct Walk<'a>(&'a [Segment], Option<&'a Cell<Option<String>>>);

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if let ([], Some(source_text)) = (self.0, self.1) {
            source_text.set(Some(String::deserialize(deserializer)?));
            return Err(de::Error::custom(HERE));
        }
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HERE)
    }

    // Scalars use the default methods, which all fail at the current position.

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        let Some((Segment::Index(index), rest)) = self.0.split_first() else {
            return Err(de::Error::custom(HERE));
        };
        for _ in 0..*index {
            if seq.next_element::<IgnoredAny>()?.is_none() {
                return Err(de::Error::custom(HERE));
            }
        }
        seq.next_element_seed(Walk(rest, self.1))?;
        Err(de::Error::custom(HERE))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let Some((Segment::Key(key), rest)) = self.0.split_first() else {
            return Err(de::Error::custom(HERE));
        };
        // Fail at the key itself if it ends the path and only its line is wanted.
        while let Some(is_match) =
            map.next_key_seed(IsKey { key, fails_on_match: rest.is_empty() && self.1.is_none() })?
        {
            if is_match {
                map.next_value_seed(Walk(rest, self.1))?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Err(de::Error::custom(HERE))
    }
}

/// Compares a map key with `key`. If `fails_on_match`, a match raises the error that marks the position.
struct IsKey<'a> {
    key: &'a str,
    fails_on_match: bool,
}

impl<'de> DeserializeSeed<'de> for IsKey<'_> {
    type Value = bool;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for IsKey<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<bool, E> {
        let is_match = text == self.key;
        if is_match && self.fails_on_match { Err(E::custom(HERE)) } else { Ok(is_match) }
    }
}
