//! Writes the reference from the table of routes: the end of `docs/reference/api.md`, and
//! `docs/openapi.json`. Only tests hold this code and the schemas of this crate's types, so they add nothing
//! to the program's build.

mod content;
mod openapi;
mod page;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value};

use self::content::Content;
use crate::reply::Answer;
use crate::route::Policy;

const RENEW: &str = "CODECO_WRITE_DOCS=1 cargo test --lib _page_";

/// The columns of a row that are not types.
pub(crate) struct Heading {
    pub(crate) section: &'static str,
    pub(crate) name: &'static str,
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    pub(crate) policy: Policy,
    pub(crate) sentence: &'static str,
    pub(crate) commands: &'static [&'static str],
}

/// A body in one or more media types.
struct Body {
    /// Its name in the tables of `docs/reference/api.md`.
    label: String,
    /// OpenAPI's `content`.
    content: Value,
}

impl Body {
    fn of<T: Content>(generator: &mut SchemaGenerator) -> Self {
        Self { label: T::label(), content: T::content(generator) }
    }
}

/// A row with the schemas of its types.
struct Operation {
    heading: Heading,
    /// The schema of each parameter of the path.
    path: Vec<Value>,
    /// The schema of the query: an object.
    query: Option<Value>,
    request: Option<Body>,
    status: u16,
    answer: Body,
    /// OpenAPI's `responses` for failures that are no `ErrorBody`.
    failures: Map<String, Value>,
}

/// All routes. Requests and answers have a generator each, because a field with a default is optional only in a
/// request.
pub(crate) struct Reference {
    operations: Vec<Operation>,
    requests: SchemaGenerator,
    answers: SchemaGenerator,
}

impl Reference {
    fn of_table() -> Self {
        let settings = SchemaSettings::draft2020_12()
            .with(|settings| settings.definitions_path = "/components/schemas".into());
        let mut reference = Self {
            operations: Vec::new(),
            requests: settings.clone().for_deserialize().into_generator(),
            answers: settings.for_serialize().into_generator(),
        };
        crate::routes::describe(&mut reference);
        reference
    }

    pub(crate) fn route(&mut self, heading: Heading) -> Draft<'_> {
        Draft { reference: self, heading, path: Vec::new(), query: None, request: None }
    }
}

/// An operation that lacks its answer. Its methods are named as those of `Input`.
pub(crate) struct Draft<'a> {
    reference: &'a mut Reference,
    heading: Heading,
    path: Vec<Value>,
    query: Option<Value>,
    request: Option<Body>,
}

impl Draft<'_> {
    pub(crate) fn path<T: JsonSchema>(mut self) -> Self {
        let schema = T::json_schema(&mut self.reference.requests).to_value();
        // Several parameters are a tuple.
        self.path = schema["prefixItems"].as_array().cloned().unwrap_or_else(|| vec![schema.clone()]);
        self
    }

    pub(crate) fn query<T: JsonSchema>(mut self) -> Self {
        self.query = Some(T::json_schema(&mut self.reference.requests).to_value());
        self
    }

    pub(crate) fn body<T: Content>(mut self) -> Self {
        self.request = Some(Body::of::<T>(&mut self.reference.requests));
        self
    }

    pub(crate) fn answer<T: Answer + Content>(self) {
        let Self { reference, heading, path, query, request } = self;
        assert_eq!(heading.path.matches('{').count(), path.len(), "parameters of {}", heading.name);
        let answer = Body::of::<T>(&mut reference.answers);
        let status = T::STATUS.as_u16();
        let failures = T::failures();
        reference.operations.push(Operation { heading, path, query, request, status, answer, failures });
    }
}

/// Returns a file of `docs/`, after replacing it by `renewed` of itself if the environment asks for that.
fn read_or_renew(name: &str, renewed: impl Fn(&str) -> String) -> String {
    let path = format!("{}/../../docs/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
        std::fs::write(&path, renewed(&std::fs::read_to_string(&path).unwrap())).unwrap();
    }
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn api_page_lists_the_routes_of_today() {
    let tables = page::tables(&Reference::of_table());
    let renewed =
        |written: &str| format!("{}{}{tables}", written.split_once(page::MARK).unwrap().0, page::MARK);
    let written = read_or_renew("reference/api.md", renewed);
    assert_eq!(written, renewed(&written), "write it anew: {RENEW}");
}

#[test]
fn openapi_page_describes_the_routes_of_today() {
    let document = openapi::document(Reference::of_table());
    let written = read_or_renew("openapi.json", |_| format!("{document:#}\n"));
    assert!(serde_json::from_str::<Value>(&written).unwrap() == document, "write it anew: {RENEW}");
}

#[test]
fn scope_of_each_route_has_a_namespace_to_check() {
    use crate::route::Scope;
    for Operation { heading, query, .. } in Reference::of_table().operations {
        let has_namespace = match heading.policy.scope {
            Scope::NamespaceInPath => heading.path.contains("{namespace}"),
            Scope::NamespaceInQuery => {
                query.is_some_and(|query| query["properties"]["namespace"].is_object())
            }
            Scope::AnyNamespace | Scope::EachObject | Scope::WholeFleet => continue,
        };
        assert!(has_namespace, "{}", heading.name);
    }
}
