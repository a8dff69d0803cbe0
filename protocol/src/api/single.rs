//! Reads a YAML file that holds one document, such as the fleet's rules, by the same rules as manifests.

use std::fmt;

use serde::Deserialize as _;
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::causes::{Cause, find_cause};
use super::read::Report;
use super::tree::{self, Chunk, TreeError};

/// Reads the only document of a file, or `None` if it has none. The caller bounds the size of `text`.
///
/// # Errors
/// The mistake, with its field and line if they are known.
pub fn load_single<T: DeserializeOwned>(text: &str) -> Result<Option<T>, String> {
    let text = tree::without_marks(text);
    let chunk = match tree::split(&text)[..] {
        [] => return Ok(None),
        [only] => only,
        [_, second, ..] => {
            return Err(format!("found a second document (line {}), expected one", second.lines_before + 1));
        }
    };
    let report = Report::default();
    tree::check(chunk.text, &report).map_err(|error| describe(chunk, error))?;
    if let Some(problem) = report.into_problems().first() {
        return Err(format!("{}: found {}, expected {}", problem.path, problem.found, problem.expected));
    }
    if chunk.text.contains("<<") {
        return read_merged(chunk.text).map_err(|error| tree::without_positions(&error.to_string()));
    }
    // The empty lines make the parser count as in the file.
    let lines_before = "\n".repeat(usize::try_from(chunk.lines_before).unwrap_or_default());
    serde_yaml_ng::from_str(&(lines_before + chunk.text)).map_err(|error| error.to_string())
}

fn describe(chunk: Chunk<'_>, error: TreeError) -> String {
    let at = |line: u64| format!(" (line {})", line + chunk.lines_before);
    match error {
        TreeError::Syntax { message, line } => match line.and_then(|line| find_cause(chunk.text, line)) {
            Some(cause) => describe(chunk, TreeError::Caused(cause)),
            None => format!("found text that is not YAML: {message}{}", line.map_or_default(at)),
        },
        TreeError::Caused(Cause { line, found, expected, hint }) => {
            format!("found {found}, expected {expected}{}; {hint}", at(line))
        }
        TreeError::Tab { line } => format!("found a tab in the indentation, expected spaces{}", at(line)),
        TreeError::Limit { found, expected } => format!("found {found}, expected {expected}"),
    }
}

/// Reads a document that may have merge keys. The library applies none while it fills a type.
fn read_merged<T: DeserializeOwned>(text: &str) -> Result<Option<T>, serde_yaml_ng::Error> {
    let shape: Value = serde_yaml_ng::from_str(text)?;
    let merged = Merging(&shape).deserialize(serde_yaml_ng::Deserializer::from_str(text))?;
    serde_yaml_ng::from_str(&serde_yaml_ng::to_string(&merged)?)
}

/// A second reading of a known value, which applies merge keys. It keeps a number such as `1.10` as it was typed,
/// because its field may be a text.
struct Merging<'a>(&'a Value);

impl<'de> DeserializeSeed<'de> for Merging<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.0 {
            Value::Array(_) | Value::Object(_) => deserializer.deserialize_any(self),
            Value::Number(number) => {
                let typed = String::deserialize(deserializer)?;
                let printed = number.to_string();
                Ok(if typed == printed { self.0.clone() } else { Value::String(typed) })
            }
            _ => Value::deserialize(deserializer),
        }
    }
}

impl<'de> Visitor<'de> for Merging<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut list: Vec<Value> = Vec::new();
        while let Some(value) = seq.next_element_seed(Merging(&self.0[list.len()]))? {
            list.push(value);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = map.next_key::<String>()? {
            let value = map.next_value_seed(Merging(&self.0[&key]))?;
            object.insert(key, value);
        }
        tree::merge(&mut object);
        Ok(Value::Object(object))
    }
}
