//! Loads manifests from the text of a file: YAML or JSON, with any number of documents or lists of documents.

use std::collections::BTreeSet;

use serde::de::IgnoredAny;
use serde_json::Value;

use super::causes::{self, Cause};
use super::documents::{Documents, Located};
use super::error::ManifestError;
use super::locate::{line_of, source_text_at};
use super::manifest::CodecoApp;
use super::read::app::read_app;
use super::read::objects::{is_other_object, read_given};
use super::read::source_class::{is_class, read_class};
use super::read::{Node, Problem, QUOTE_IT, Report};
use super::source_class::ClassDocument;
use super::tree::{Chunk, TreeError, parse, split, split_json, without_marks};

/// Maximum file size in bytes.
pub const FILE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum number of documents in a file, and of items in a list.
pub const FILE_DOCUMENTS_MAX: usize = 4_096;
/// Maximum number of errors reported for one file.
pub const FILE_ERRORS_MAX: usize = 64;

/// Maximum weight of a file: its size after alias expansion, in multiples of the maximum document size.
const FILE_WEIGHT_MAX: f64 = 64.0;
/// Maximum number of bytes re-parsed to find the line numbers of errors. Later errors have no line number.
const SEARCH_BYTES_MAX: usize = 1024 * 1024;
const SECRET_IS_NOT_SHOWN: &str = "the details would show a Secret, so look at that line";

/// The treatment of documents of Kubernetes that are no applications.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OtherKinds {
    Refused,
    Taken,
    /// All documents are kept as they are, and none is read as an application.
    Unread,
}

/// Reads every application of a file that holds nothing else but classes of sources, which are checked and left
/// out. `file_name` appears in messages.
///
/// # Errors
/// Returns all errors found, in file order. If any document is invalid, no application is returned.
pub fn load_manifests(file_name: &str, text: &str) -> Result<Vec<CodecoApp>, Vec<ManifestError>> {
    load(file_name, text, OtherKinds::Refused, None).map(|documents| documents.apps)
}

/// Reads the objects of Kubernetes in a file, whatever their kind.
///
/// # Errors
/// As [`load_manifests`], for the file's syntax and for documents without a kind or a name.
pub fn load_objects(file_name: &str, text: &str) -> Result<Vec<Value>, Vec<ManifestError>> {
    read_file(file_name, text, OtherKinds::Unread, None).map(|file| file.unread)
}

/// Returns `true` if a file has nothing but comments and markers.
#[must_use]
pub fn has_no_document(text: &str) -> bool {
    split(&without_marks(text)).is_empty()
}

pub(super) fn load(
    file_name: &str,
    text: &str,
    other_kinds: OtherKinds,
    namespace: Option<&str>,
) -> Result<Documents, Vec<ManifestError>> {
    read_file(file_name, text, other_kinds, namespace).map(|file| Documents {
        apps: file.apps,
        classes: file.classes,
        given: file.given,
    })
}

fn read_file<'a>(
    file_name: &'a str,
    text: &str,
    other_kinds: OtherKinds,
    namespace: Option<&'a str>,
) -> Result<File<'a>, Vec<ManifestError>> {
    let text = &without_marks(text);
    let file_error = |found: String, expected: String| ManifestError {
        file: file_name.to_owned(),
        document: 0,
        line: None,
        field: String::new(),
        found,
        expected,
        hint: None,
    };
    if text.len() > FILE_BYTES_MAX {
        let max_mib = FILE_BYTES_MAX / 1024 / 1024;
        return Err(vec![file_error(format!("{} bytes", text.len()), format!("at most {max_mib} MiB"))]);
    }
    let json = is_json(file_name, text);
    // A chunk is the text of one document.
    let chunks = if json { split_json(text) } else { split(text) };
    if chunks.len() > FILE_DOCUMENTS_MAX {
        let found = format!("{} documents", chunks.len());
        return Err(vec![file_error(found, format!("at most {FILE_DOCUMENTS_MAX}: split the file"))]);
    }
    let mut file = File {
        name: file_name,
        is_json: json,
        documents: 0,
        weight: 0.0,
        other_kinds,
        namespace,
        apps: Vec::new(),
        classes: Vec::new(),
        given: Vec::new(),
        unread: Vec::new(),
        errors: Vec::new(),
        search_bytes: SEARCH_BYTES_MAX,
        seen: BTreeSet::new(),
    };
    for chunk in &chunks {
        if file.errors.len() >= FILE_ERRORS_MAX {
            break;
        }
        file.read(*chunk);
        if file.weight > FILE_WEIGHT_MAX {
            let found = "too much once aliases are written out".to_owned();
            return Err(vec![file_error(found, "less in one file: split it".to_owned())]);
        }
    }
    if other_kinds != OtherKinds::Unread
        && file.apps.is_empty()
        && file.given.is_empty()
        && (file.classes.is_empty() || other_kinds == OtherKinds::Refused)
        && file.errors.is_empty()
    {
        let found = if file.classes.is_empty() { "no document" } else { "only source classes" };
        file.errors.push(file_error(found.to_owned(), "at least one CodecoApp".to_owned()));
    }
    file.errors.truncate(FILE_ERRORS_MAX);
    if file.errors.is_empty() { Ok(file) } else { Err(file.errors) }
}

/// Returns `true` if the text should be parsed as JSON. JSON is nearly YAML, but it allows tab indentation
/// and its own parser gives better errors. The file name only decides for text that does not parse.
fn is_json(file_name: &str, text: &str) -> bool {
    let has_json_extension =
        file_name.rsplit_once('.').is_some_and(|(_, extension)| extension.eq_ignore_ascii_case("json"));
    let parses =
        || serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>().all(|value| value.is_ok());
    let has_markers = || text.lines().any(|line| line.trim_end() == "---");
    // JSON starts with a bracket. It also either parses, or is in a `.json` file without YAML's `---`
    // markers.
    text.trim_start().starts_with(['{', '[']) && (parses() || (has_json_extension && !has_markers()))
}

/// Returns `true` if a document that cannot be parsed may be a Secret, or a list with one.
fn may_hold_secret(text: &str) -> bool {
    text.contains("stringData") || text.lines().any(|line| line.contains("kind") && line.contains("Secret"))
}

/// An API server omits `kind` and `apiVersion` from the items of a typed list, such as a `ConfigMapList`.
fn fill_item_types(list: &mut Value) {
    let kind = list["kind"].as_str().and_then(|kind| kind.strip_suffix("List"));
    let Some(kind) = kind.filter(|kind| (1..=63).contains(&kind.len())).map(Value::from) else { return };
    // Both are copied into every item, so their length is bounded.
    let version = Value::from(format!("{:.253}", list["apiVersion"].as_str().unwrap_or_default()));
    let items = list.get_mut("items").and_then(Value::as_array_mut);
    for item in items.into_iter().flatten().filter_map(Value::as_object_mut) {
        item.entry("kind").or_insert_with(|| kind.clone());
        item.entry("apiVersion").or_insert_with(|| version.clone());
    }
}

/// Gives `namespace` to a document, or to the items of a list, that name none. Source classes have no namespace.
fn fill_namespace(document: &mut Value, namespace: &str) {
    let fill = |object: &mut Value| {
        let is_namespaced = !is_class(object);
        if let Some(Value::Object(metadata)) = object.get_mut("metadata")
            && is_namespaced
            && metadata.get("namespace").is_none_or(|named| named.is_null() || named == "")
        {
            metadata.insert("namespace".to_owned(), namespace.into());
        }
    };
    match document {
        Value::Array(items) => items.iter_mut().for_each(fill),
        _ => match document.get_mut("items") {
            Some(Value::Array(items)) => items.iter_mut().for_each(fill),
            _ => fill(document),
        },
    }
}

struct File<'a> {
    name: &'a str,
    is_json: bool,
    /// Number of non-empty documents so far.
    documents: u32,
    /// Total size of the documents, in multiples of the maximum document size.
    weight: f64,
    other_kinds: OtherKinds,
    /// The namespace of the documents that name none, if it is not the default one.
    namespace: Option<&'a str>,
    apps: Vec<CodecoApp>,
    classes: Vec<ClassDocument>,
    given: Vec<Located>,
    unread: Vec<Value>,
    errors: Vec<ManifestError>,
    /// Remaining budget of bytes to re-parse for line numbers.
    search_bytes: usize,
    /// Namespace and name of each application read so far.
    seen: BTreeSet<(String, String)>,
}

impl File<'_> {
    fn read(&mut self, chunk: Chunk<'_>) {
        let report = Report::default();
        let parsed = parse(chunk.text, self.is_json, &report);
        if matches!(parsed, Ok((Value::Null, _))) {
            return;
        }
        self.documents += 1;
        let (mut tree, weight) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => return self.errors.push(self.syntax_error(chunk, error)),
        };
        self.weight += weight;
        fill_item_types(&mut tree);
        if let Some(namespace) = self.namespace {
            fill_namespace(&mut tree, namespace);
        }
        for node in Node::root(&tree, &report).documents(FILE_DOCUMENTS_MAX) {
            if self.other_kinds == OtherKinds::Unread {
                self.keep_unread(&node, &report);
                continue;
            }
            if is_class(node.value) {
                self.read_class(&node, &report);
                continue;
            }
            if self.other_kinds == OtherKinds::Taken && is_other_object(node.value) {
                self.read_object(chunk, &node);
                continue;
            }
            let app = read_app(&node);
            let identity = (app.metadata.namespace.clone(), app.metadata.name.clone());
            // A document without a name is no duplicate.
            if !identity.1.is_empty() && !self.seen.insert(identity) {
                let found = format!("{:?} a second time", app.metadata.name);
                report.add(
                    &node.path.key("metadata").key("name"),
                    found,
                    "one document for each application",
                    None,
                );
            }
            self.apps.push(app);
        }
        let mut errors: Vec<ManifestError> =
            report.into_problems().into_iter().map(|problem| self.locate_problem(chunk, problem)).collect();
        errors.sort_by_key(|error| error.line.unwrap_or(u64::MAX));
        self.errors.append(&mut errors);
    }

    fn read_class(&mut self, node: &Node<'_>, report: &Report) {
        let Some(class) = read_class(node) else { return };
        if self.classes.iter().any(|earlier| earlier.name() == class.name()) {
            let found = format!("{:?} a second time", class.name());
            report.add(&node.path.key("metadata").key("name"), found, "one document for each class", None);
        }
        self.classes.push(class);
    }

    fn keep_unread(&mut self, node: &Node<'_>, report: &Report) {
        let object = node.value;
        if [&object["apiVersion"], &object["kind"], &object["metadata"]["name"]]
            .into_iter()
            .all(Value::is_string)
        {
            self.unread.push(object.clone());
        } else {
            report.add(
                &node.path,
                "another document",
                "an object with apiVersion, kind and metadata.name",
                None,
            );
        }
    }

    /// Reads an object that may travel. Whether an application uses it is known only once all files are read.
    fn read_object(&mut self, chunk: Chunk<'_>, node: &Node<'_>) {
        let Some(object) = read_given(node) else { return };
        let report = Report::default();
        read_app(&node.reporting_to(&report));
        if let Some(problem) = report.into_problems().pop() {
            let no_app = self.locate_problem(chunk, problem);
            self.given.push(Located { object, no_app });
        }
    }

    /// Converts a problem to an error, adding its line number and details that are only in the source text.
    fn locate_problem(&mut self, chunk: Chunk<'_>, problem: Problem) -> ManifestError {
        let Problem { path, mut found, expected, mut hint } = problem;
        // Each search parses the document again, so `text` is `None` once the budget is spent.
        let text = self.search_bytes.checked_sub(chunk.text.len()).map(|left| {
            self.search_bytes = left;
            chunk.text
        });
        let line = text.filter(|_| !self.is_json).and_then(|text| line_of(text, &path));
        // `QUOTE_IT` is the hint for a number or boolean in place of a string. Show the value as it was
        // typed.
        if hint.as_deref() == Some(QUOTE_IT)
            && let Some(as_typed) = text.and_then(|text| source_text_at(text, &path))
        {
            found = format!("{as_typed:.80}");
            hint = Some(format!("{QUOTE_IT}: \"{found}\""));
        }
        // A lookalike is a character that resembles YAML syntax, such as a no-break space.
        let lookalike_in =
            |line: u64| causes::lookalike(line, chunk.text.lines().nth(usize::try_from(line).ok()? - 1)?);
        if let Some(cause) = line.and_then(lookalike_in) {
            hint = Some(format!("this line has {}: {}", cause.found, cause.hint));
        }
        ManifestError { field: path.to_string(), ..self.error(chunk, line, found, expected, hint) }
    }

    fn syntax_error(&self, chunk: Chunk<'_>, error: TreeError) -> ManifestError {
        let language = if self.is_json { "JSON" } else { "YAML" };
        match error {
            TreeError::Syntax { message, line } => {
                // The parser quotes the text at which it fails.
                let message = if may_hold_secret(chunk.text) { SECRET_IS_NOT_SHOWN } else { &message };
                match line.and_then(|line| causes::find_cause(chunk.text, line)) {
                    Some(cause) => self.syntax_error(chunk, TreeError::Caused(cause)),
                    None => self.error(
                        chunk,
                        line,
                        format!("text that is not {language}: {message}"),
                        language.to_owned(),
                        None,
                    ),
                }
            }
            TreeError::Caused(Cause { line, found, expected, hint }) => {
                self.error(chunk, Some(line), found, expected.to_owned(), Some(hint.to_owned()))
            }
            TreeError::Tab { line } => {
                let hint = Some("YAML does not allow tabs there".to_owned());
                self.error(
                    chunk,
                    Some(line),
                    "a tab in the indentation".to_owned(),
                    "spaces".to_owned(),
                    hint,
                )
            }
            TreeError::Limit { found, expected } => self.error(chunk, None, found, expected, None),
        }
    }

    fn error(
        &self,
        chunk: Chunk<'_>,
        line: Option<u64>,
        found: String,
        expected: String,
        hint: Option<String>,
    ) -> ManifestError {
        let (file, line) = (self.name.to_owned(), line.map(|line| line + chunk.lines_before));
        ManifestError { file, document: self.documents, line, field: String::new(), found, expected, hint }
    }
}
