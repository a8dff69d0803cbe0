//! Parses text into JSON trees, with size limits. Documents are split before parsing, so a broken one does
//! not hide errors in the next. Aliases are counted as they expand, so a few lines cannot become gigabytes.

use std::cell::Cell;
use std::fmt;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};

use super::brackets::open_at_once;
use super::causes::{Cause, second_document, swallowed_document};
use super::read::{Path, Report, is_list};

/// Maximum size of one document in bytes. A larger text counts by its keys and values alone, so that the form in
/// which a command sends a document does not decide.
pub const DOCUMENT_BYTES_MAX: usize = 256 * 1024;
/// Deepest nesting of lists and objects.
pub const DOCUMENT_DEPTH_MAX: usize = 48;
/// Maximum number of values in one document, after alias expansion.
pub const DOCUMENT_VALUES_MAX: usize = 50_000;
/// Maximum bytes of strings in one document, after alias expansion.
pub const DOCUMENT_TEXT_MAX: usize = 1024 * 1024;

/// Multiplier of the size limits for a list of applications, and for an object with files.
const LIST_FACTOR: usize = 16;

/// Maximum number of brackets that are open at once. The YAML parser scans them all at each token.
const OPEN_BRACKETS_MAX: usize = 10_000;
/// The characters that end a line for the parser, which follows YAML 1.1 in this (section 5.4).
pub(super) const LINE_BREAKS: [char; 5] = ['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'];

/// Drops the byte-order marks at the starts of lines. Files that were joined have one each.
pub(super) fn without_marks(text: &str) -> String {
    text.split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect()
}

/// One document of a file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Chunk<'a> {
    pub(super) text: &'a str,
    /// Lines of the file before this document.
    pub(super) lines_before: u64,
}

/// Splits YAML into documents at the markers `---` and `...`, which cannot start a line in any other role.
/// Documents without content are left out.
pub(super) fn split(text: &str) -> Vec<Chunk<'_>> {
    let mut chunks = Vec::new();
    let (mut start, mut lines_before) = (0, 0);
    let mut offset = 0;
    for (number, line) in (0_u64..).zip(text.split_inclusive('\n')) {
        let end = offset + line.len();
        // `---` begins the next document and belongs to it; `...` ends a document and is dropped.
        if is_marker(line, "---") && offset > start {
            push_chunk(&mut chunks, &text[start..offset], lines_before);
            (start, lines_before) = (offset, number);
        } else if is_marker(line, "...") && is_blank(&line[3..]) {
            push_chunk(&mut chunks, &text[start..offset], lines_before);
            (start, lines_before) = (end, number + 1);
        }
        offset = end;
    }
    push_chunk(&mut chunks, &text[start..], lines_before);
    chunks
}

/// Splits concatenated JSON values, as `jq` writes them. After a syntax error, the remaining text is the last
/// chunk.
pub(super) fn split_json(text: &str) -> Vec<Chunk<'_>> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    let (mut chunks, mut start, mut lines_before) = (Vec::new(), 0, 0);
    while let Some(value) = values.next() {
        let end = if value.is_ok() { values.byte_offset() } else { text.len() };
        let chunk = Chunk { text: &text[start..end], lines_before };
        chunks.push(chunk);
        (start, lines_before) = (end, lines_before + chunk.text.matches('\n').count() as u64);
        if value.is_err() {
            break;
        }
    }
    chunks
}

fn is_marker(line: &str, marker: &str) -> bool {
    line.strip_prefix(marker).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']))
}

/// Returns `true` if the text has only comments, directives and markers.
fn is_blank(text: &str) -> bool {
    text.split(LINE_BREAKS).map(str::trim).all(|line| {
        let rest = if is_marker(line, "---") { line[3..].trim_start() } else { line };
        // `#` starts a comment, and `%` a YAML directive.
        rest.is_empty() || rest.starts_with(['#', '%'])
    })
}

fn push_chunk<'a>(chunks: &mut Vec<Chunk<'a>>, text: &'a str, lines_before: u64) {
    if !is_blank(text) || swallowed_document(text).is_some() {
        chunks.push(Chunk { text, lines_before });
    }
}

/// The reason why a document could not be parsed.
#[derive(Debug)]
pub(super) enum TreeError {
    /// Invalid YAML or JSON, with the parser's message.
    Syntax { message: String, line: Option<u64> },
    /// A tab where YAML wants spaces.
    Tab { line: u64 },
    /// A mistake with a known cause.
    Caused(Cause),
    /// A size limit was exceeded.
    Limit { found: String, expected: String },
}

/// Parses one document. Also returns its weight: its size after alias expansion, as a multiple of the limit
/// for one document. Duplicate fields are recorded in `report`.
pub(super) fn parse(text: &str, json: bool, report: &Report) -> Result<(Value, f64), TreeError> {
    // These kinds get larger limits. The kind is guessed from the text here, and checked after parsing.
    let looks_large = |line: &str| {
        line.contains("kind") && ["List", "ConfigMap", "Secret"].iter().any(|kind| line.contains(*kind))
    };
    let is_large =
        |value: &Value| is_list(value) || matches!(value["kind"].as_str(), Some("ConfigMap" | "Secret"));
    let factor = if text.lines().any(looks_large) { LIST_FACTOR } else { 1 };
    let budget = Budget { factor, ..Budget::default() };
    let too_long = |found: String, factor: usize| TreeError::Limit {
        found,
        expected: format!("at most {} KiB", DOCUMENT_BYTES_MAX * factor / 1024),
    };
    if text.len() > DOCUMENT_TEXT_MAX.max(DOCUMENT_BYTES_MAX * factor) {
        return Err(too_long(format!("{} bytes", text.len()), factor));
    }
    let value = build(text, json, report, &budget)?;
    if is_large(&value) {
        return Ok((value, budget.weight()));
    }
    let content_bytes = budget.text_bytes.get();
    if text.len().min(content_bytes) > DOCUMENT_BYTES_MAX {
        return Err(too_long(format!("{content_bytes} bytes of keys and values"), 1));
    }
    // The document only looked like one of the large kinds.
    if budget.weight() > 1.0 {
        let found = "too much once aliases are written out".to_owned();
        return Err(TreeError::Limit { found, expected: format!("at most {DOCUMENT_VALUES_MAX} values") });
    }
    Ok((value, budget.weight()))
}

/// Checks a YAML document of any kind, whose size its reader has bounded. The limits grow with that size.
pub(super) fn check(text: &str, report: &Report) -> Result<Value, TreeError> {
    let factor = text.len().div_ceil(DOCUMENT_BYTES_MAX).clamp(1, LIST_FACTOR);
    build(text, false, report, &Budget { factor, ..Budget::default() })
}

fn build(text: &str, json: bool, report: &Report, budget: &Budget) -> Result<Value, TreeError> {
    // The count is quick, and enough for all but long lists.
    let brackets = text.bytes().filter(|b| matches!(b, b'[' | b'{')).count();
    if !json && brackets > OPEN_BRACKETS_MAX && open_at_once(text) > OPEN_BRACKETS_MAX {
        let expected = format!("at most {OPEN_BRACKETS_MAX} that are open at once");
        return Err(TreeError::Limit { found: "too many opening brackets".to_owned(), expected });
    }
    let seed = TreeBuilder { budget, report, path: Path::root(), depth: 0 };
    let read = if json { read_json(text, seed) } else { read_yaml(text, seed) };
    if let Some((found, expected)) = budget.exceeded.take() {
        return Err(TreeError::Limit { found, expected });
    }
    if !json {
        let is_faulty = read.is_err() || !report.is_empty();
        let joined = if is_faulty { second_document(text) } else { None };
        if let Some(cause) = joined.or_else(|| swallowed_document(text)) {
            return Err(TreeError::Caused(cause));
        }
    }
    read.map_err(|(message, line)| match tab_near(text, line).filter(|_| !json) {
        Some(line) => TreeError::Tab { line },
        None => TreeError::Syntax { message: without_positions(&message), line },
    })
}

/// The parser's message and line.
type ParserError = (String, Option<u64>);

fn read_json(text: &str, seed: TreeBuilder<'_>) -> Result<Value, ParserError> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let value = seed.deserialize(&mut deserializer).and_then(|value| deserializer.end().map(|()| value));
    value.map_err(|error| (error.to_string(), u64::try_from(error.line()).ok()))
}

fn read_yaml(text: &str, seed: TreeBuilder<'_>) -> Result<Value, ParserError> {
    let to_parser_error = |error: serde_yaml_ng::Error| {
        (error.to_string(), error.location().and_then(|at| u64::try_from(at.line()).ok()))
    };
    let mut documents = serde_yaml_ng::Deserializer::from_str(text);
    let Some(document) = documents.next() else { return Ok(Value::Null) };
    let value = seed.deserialize(document).map_err(to_parser_error)?;
    // The text was already split at document markers, so trailing content is a syntax error.
    match documents.next().map(IgnoredAny::deserialize) {
        None => Ok(value),
        Some(Err(error)) => Err(to_parser_error(error)),
        Some(Ok(_)) => Err(("text after the end of the document".to_owned(), None)),
    }
}

/// Returns the line of a tab in the indentation, if there is one on the error's line or the line before.
fn tab_near(text: &str, line: Option<u64>) -> Option<u64> {
    let line = usize::try_from(line?).ok()?;
    [line, line.saturating_sub(1)].into_iter().find_map(|n| {
        let indented = text.lines().nth(n.checked_sub(1)?)?.trim_start_matches(' ').starts_with('\t');
        if indented { u64::try_from(n).ok() } else { None }
    })
}

/// Removes «at line 3 column 4» from a parser message: the parser counts lines within the document, not the
/// file.
pub(super) fn without_positions(message: &str) -> String {
    let parts = message.split(", ").map(|part| part.split(" at line ").next().unwrap_or(part));
    let stripped: String = parts.collect::<Vec<_>>().join(", ");
    stripped.chars().take(200).collect()
}

/// Counts the values and string bytes of one document, after alias expansion.
#[derive(Default)]
struct Budget {
    /// Multiplier of the per-document limits.
    factor: usize,
    values: Cell<usize>,
    text_bytes: Cell<usize>,
    // The found and expected texts of the limit that was exceeded.
    exceeded: Cell<Option<(String, String)>>,
}

impl Budget {
    /// Returns the larger of the two counts, as a multiple of its per-document limit.
    #[allow(clippy::cast_precision_loss)] // far below 2^52
    fn weight(&self) -> f64 {
        let values = self.values.get() as f64 / DOCUMENT_VALUES_MAX as f64;
        values.max(self.text_bytes.get() as f64 / DOCUMENT_TEXT_MAX as f64)
    }

    fn fail<E: de::Error>(&self, found: String, expected: String) -> E {
        self.exceeded.set(Some((found, expected)));
        E::custom("over a limit")
    }

    fn count_value<E: de::Error>(&self, depth: usize) -> Result<(), E> {
        self.values.set(self.values.get() + 1);
        if depth > DOCUMENT_DEPTH_MAX {
            let found = format!("nesting deeper than {DOCUMENT_DEPTH_MAX}");
            return Err(self.fail(found, format!("at most {DOCUMENT_DEPTH_MAX} levels")));
        }
        let limit = DOCUMENT_VALUES_MAX * self.factor;
        if self.values.get() > limit {
            let found = format!("more than {limit} values once aliases are written out");
            return Err(self.fail(found, format!("at most {limit}")));
        }
        Ok(())
    }

    fn count_text<E: de::Error>(&self, len: usize) -> Result<(), E> {
        self.text_bytes.set(self.text_bytes.get().saturating_add(len));
        let limit = DOCUMENT_TEXT_MAX * self.factor;
        if self.text_bytes.get() > limit {
            let found = format!("more than {} KiB of text once aliases are written out", limit / 1024);
            return Err(self.fail(found, format!("at most {} KiB", limit / 1024)));
        }
        Ok(())
    }
}

/// A deserializer seed that builds the tree and charges it to the budget.
struct TreeBuilder<'a> {
    budget: &'a Budget,
    report: &'a Report,
    path: Path,
    depth: usize,
}

impl TreeBuilder<'_> {
    fn child(&self, path: Path) -> TreeBuilder<'_> {
        TreeBuilder { budget: self.budget, report: self.report, path, depth: self.depth + 1 }
    }
}

impl<'de> DeserializeSeed<'de> for TreeBuilder<'_> {
    type Value = Value;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.budget.count_value(self.depth)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for TreeBuilder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text, a number, true, false, null, a list or an object with text keys")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    #[allow(clippy::cast_precision_loss)] // out of every range we accept; kept only to be shown
    fn visit_i128<E: de::Error>(self, value: i128) -> Result<Value, E> {
        self.visit_f64(value as f64)
    }

    #[allow(clippy::cast_precision_loss)] // as above
    fn visit_u128<E: de::Error>(self, value: u128) -> Result<Value, E> {
        self.visit_f64(value as f64)
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        // `.nan` and `.inf` are not valid in JSON or in any field.
        if let Some(number) = Number::from_f64(value) {
            return Ok(Value::Number(number));
        }
        self.report.add(&self.path, value.to_string(), "a finite number", None);
        Ok(Value::Null)
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value, E> {
        self.budget.count_text(value.len())?;
        Ok(Value::String(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(value) = seq.next_element_seed(self.child(self.path.index(list.len())))? {
            list.push(value);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = map.next_key::<String>()? {
            self.budget.count_text(key.len())?;
            let path = self.path.key(&key);
            let value = map.next_value_seed(self.child(path.clone()))?;
            if object.insert(key, value).is_some() {
                self.report.add(&path, "a field given twice", "it once", None);
            }
        }
        merge(&mut object);
        Ok(Value::Object(object))
    }
}

/// Applies a YAML merge key (`<<: *defaults`) as kubectl does: the object's own fields take precedence.
pub(super) fn merge(object: &mut Map<String, Value>) {
    let sources = match object.get("<<") {
        Some(Value::Object(_)) => object.remove("<<").map(|source| vec![source]),
        Some(Value::Array(list)) if list.iter().all(Value::is_object) => match object.remove("<<") {
            Some(Value::Array(list)) => Some(list),
            _ => None,
        },
        _ => None,
    };
    for source in sources.unwrap_or_default() {
        let Value::Object(source) = source else { continue };
        for (key, value) in source {
            object.entry(key).or_insert(value);
        }
    }
}
