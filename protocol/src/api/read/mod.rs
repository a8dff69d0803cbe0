//! Reads a manifest from a JSON tree. Readers record each problem with its path and continue, so one run
//! reports all problems. Their results are valid only if no problem was recorded.

pub(super) mod app;
mod autoscale;
mod connectors;
mod exposure;
mod fields;
mod foreign;
mod images;
mod job;
mod needs;
pub(super) mod objects;
mod overrides;
mod path;
pub(super) mod placement;
pub(super) mod pod;
pub(super) mod pod_fields;
pub(super) mod probe;
mod rollout;
pub(super) mod source_class;
mod stateful;

use std::cell::RefCell;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

pub(super) use fields::Fields;
pub(super) use path::{Path, Segment};

use super::classes::Choice;
use super::quantity::Quantity;
use super::suggest::nearest;
use crate::ids::NAME_LEN_MAX;

/// Maximum number of problems recorded per document; the rest are dropped.
pub(super) const PROBLEMS_MAX: usize = 64;
/// Maximum length of a value quoted in a message.
const FOUND_LEN_MAX: usize = 80;

/// Hint for a number where a string is expected. The loader recognises it and adds the value from the source
/// text, because parsing turns `1.10` into `1.1`.
pub(super) const QUOTE_IT: &str = "write it in quotes";

/// A validation error that has no file name or line number yet.
#[derive(Debug, Clone)]
pub(super) struct Problem {
    pub(super) path: Path,
    pub(super) found: String,
    pub(super) expected: String,
    pub(super) hint: Option<String>,
}

/// Collects problems.
#[derive(Debug, Default)]
pub(super) struct Report(RefCell<Vec<Problem>>);

impl Report {
    pub(super) fn add(
        &self,
        path: &Path,
        found: impl Into<String>,
        expected: impl Into<String>,
        hint: Option<String>,
    ) {
        let mut problems = self.0.borrow_mut();
        if problems.len() < PROBLEMS_MAX {
            let (path, found, expected) = (path.clone(), found.into(), expected.into());
            problems.push(Problem { path, found, expected, hint });
        }
    }

    /// Returns `true` if further problems are dropped, so callers can skip building their messages.
    pub(super) fn is_full(&self) -> bool {
        self.0.borrow().len() >= PROBLEMS_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().is_empty()
    }

    pub(super) fn into_problems(self) -> Vec<Problem> {
        self.0.into_inner()
    }
}

/// Quotes and truncates a string for use in a message.
pub(super) fn quoted(text: &str) -> String {
    if text.chars().count() > FOUND_LEN_MAX {
        format!("{:?}…", text.chars().take(FOUND_LEN_MAX).collect::<String>())
    } else {
        format!("{text:?}")
    }
}

/// Formats a value for a message.
pub(super) fn describe(value: &Value) -> String {
    match value {
        Value::Null => "nothing".to_owned(),
        Value::Bool(b) => b.to_string(),
        Value::Number(n) => n.to_string(),
        Value::String(text) => quoted(text),
        Value::Array(_) => "a list".to_owned(),
        Value::Object(_) => "an object".to_owned(),
    }
}

/// A value in the tree, with its path.
#[derive(Clone)]
pub(super) struct Node<'a> {
    pub(super) value: &'a Value,
    pub(super) path: Path,
    report: &'a Report,
}

impl<'a> Node<'a> {
    pub(super) fn root(value: &'a Value, report: &'a Report) -> Self {
        Self { value, path: Path::root(), report }
    }

    /// Returns the same value and path, with its problems going to another report.
    pub(super) fn reporting_to<'b>(&self, report: &'b Report) -> Node<'b>
    where
        'a: 'b,
    {
        Node { value: self.value, path: self.path.clone(), report }
    }

    fn child(&self, segment: Segment, value: &'a Value) -> Self {
        Self { value, path: self.path.join(segment), report: self.report }
    }

    /// Reports that this value differs from the expected one.
    pub(super) fn report_expected(&self, expected: impl Into<String>) {
        self.report.add(&self.path, describe(self.value), expected, None);
    }

    pub(super) fn report_expected_with_hint(&self, expected: impl Into<String>, hint: impl Into<String>) {
        self.report.add(&self.path, describe(self.value), expected, Some(hint.into()));
    }

    /// Returns the fields of an object, or reports a problem.
    pub(super) fn object(&self) -> Option<Fields<'a>> {
        let object = self.value.as_object();
        if object.is_none() {
            self.report_expected("an object");
        }
        object.map(|object| Fields::new(object, self.clone()))
    }

    /// Returns the elements of a list, or reports a problem. Elements beyond `max_len` are reported and not
    /// read.
    pub(super) fn list(&self, max_len: usize) -> Vec<Node<'a>> {
        let Some(list) = self.value.as_array() else {
            self.report_expected("a list");
            return Vec::new();
        };
        if list.len() > max_len {
            self.report.add(
                &self.path,
                format!("{} elements", list.len()),
                format!("at most {max_len}"),
                None,
            );
        }
        list.iter().take(max_len).enumerate().map(|(i, v)| self.child(Segment::Index(i), v)).collect()
    }

    /// Reads a string. As in Kubernetes, a number is not accepted.
    pub(super) fn text(&self) -> Option<String> {
        match self.value {
            Value::String(text) if text.contains('\0') => {
                self.report_expected("text without NUL characters");
                None
            }
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => {
                self.report_expected_with_hint("text", QUOTE_IT);
                None
            }
            _ => {
                self.report_expected("text");
                None
            }
        }
    }

    /// Reads a string or a number as a string: quantities may be written either way.
    pub(super) fn text_or_number(&self, expected: &str) -> Option<String> {
        match self.value {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => {
                self.report_expected(expected);
                None
            }
        }
    }

    /// Validates a quantity and returns it as written.
    pub(super) fn quantity<Q: Quantity>(&self) -> Option<String> {
        let text = self.text_or_number(Q::EXPECTED)?;
        match Q::parse_quantity(&text) {
            Ok(_) => Some(text),
            Err(error) => {
                self.report.add(&self.path, describe(self.value), error.expected, Q::hint(&text));
                None
            }
        }
    }

    /// Reads a name (RFC 1123 label).
    pub(super) fn name(&self) -> Option<String> {
        let text = self.text()?;
        if crate::ids::ServiceName::new(text.as_str()).is_ok() {
            return Some(text);
        }
        let expected = format!(
            "1 to {NAME_LEN_MAX} lower-case letters, digits or '-', starting and ending with a letter or digit \
             (RFC 1123)"
        );
        match nearest_name(&text) {
            Some(name) => self.report_expected_with_hint(expected, format!("for example {name:?}")),
            None => self.report_expected(expected),
        }
        None
    }

    /// Reads an integer from `min` to `max`.
    pub(super) fn integer(&self, min: u64, max: u64) -> Option<u64> {
        let number = self.value.as_u64().filter(|n| (min..=max).contains(n));
        if number.is_none() {
            self.report_expected(format!("a whole number from {min} to {max}"));
        }
        number
    }

    /// Reads a value of the enumeration `C`.
    pub(super) fn choice<C: Choice>(&self) -> Option<C> {
        self.one_of(C::NAMES).and_then(C::from_name)
    }

    /// Reads a string that must be one of `words`.
    pub(super) fn one_of(&self, words: &[&'static str]) -> Option<&'static str> {
        let word = words.iter().copied().find(|word| self.value == word);
        if word.is_none() {
            let near = self.value.as_str().and_then(|text| nearest(text, words));
            let hint = near.map(|word| format!("did you mean {word:?}?"));
            self.report.add(&self.path, describe(self.value), format!("one of {}", words.join(", ")), hint);
        }
        word
    }

    /// Returns the items of a kubectl-style `List`, or else this document itself.
    pub(super) fn documents(&self, max_len: usize) -> Vec<Self> {
        if !is_list(self.value) {
            return vec![self.clone()];
        }
        let items = self.object().and_then(|fields| fields.require("items", "a list of applications"));
        items.map_or_default(|items| items.list(max_len))
    }
}

/// Returns `true` if the document is a list of documents.
pub(super) fn is_list(document: &Value) -> bool {
    match document["kind"].as_str() {
        Some("List" | "CodecoAppList" | "SourceClassList") => true,
        // The output of `codeco get apps` has an error message of its own.
        Some("AppList") | None => false,
        Some(kind) => kind.ends_with("List") && document["items"].is_array(),
    }
}

/// Returns a valid name similar to `text`, for the hint.
fn nearest_name(text: &str) -> Option<String> {
    let folded: String = text
        .to_lowercase()
        .chars()
        .map(|c| if c.is_ascii_lowercase() || c.is_ascii_digit() { c } else { '-' })
        .take(NAME_LEN_MAX)
        .collect();
    let trimmed = folded.trim_matches('-');
    (!trimmed.is_empty()).then(|| trimmed.to_owned())
}

/// Runs a manifest reader from a serde deserializer. The error text lists every problem.
pub(super) fn from_serde<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    read: fn(&Node<'_>) -> T,
) -> Result<T, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let report = Report::default();
    let result = read(&Node::root(&value, &report));
    let problems = report.into_problems();
    if problems.is_empty() {
        return Ok(result);
    }
    let texts: Vec<String> =
        problems.iter().map(|p| format!("{}: found {}, expected {}", p.path, p.found, p.expected)).collect();
    Err(serde::de::Error::custom(texts.join("; ")))
}
