//! `codeco recommend`: the requests that the learned use of services suggests.

use std::collections::BTreeSet;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, CodecoApp, RecommendationView, load_manifests};
use serde_json::Value;

use super::manifests::to_yaml;
use super::{NamespaceArg, now};
use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, name_of};
use crate::render::recommendations::{exact_memory, has_changes, notes, totals};
use crate::render::{self, Row as _, TableOptions};
use crate::session::{Output, Session};

/// The comment above a patch. Kustomize knows no merge key for the lists of a custom resource, so it replaces them
/// whole (<https://github.com/kubernetes-sigs/kustomize/blob/master/examples/customOpenAPIschema.md>). A patch with
/// the requests alone would therefore erase the rest of each service.
const PATCH_HEADING: &str = "\
# The applications as they were applied, with the recommended requests.
# As a patch of kustomize this replaces the whole list of services: write it anew when its base changes.
";

/// Output formats of `recommend`: the common ones, plus a patch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Common(Output),
    Patch,
}

impl ValueEnum for Format {
    fn value_variants<'a>() -> &'a [Self] {
        use Output::{Json, Table, Wide, Yaml};
        &[Self::Common(Table), Self::Common(Wide), Self::Common(Json), Self::Common(Yaml), Self::Patch]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::Common(output) => output.to_possible_value(),
            Self::Patch => Some(
                PossibleValue::new("patch")
                    .help("The changed applications, for `apply` or as a patch of kustomize"),
            ),
        }
    }
}

/// Arguments of `recommend`.
#[derive(Debug, Args)]
pub(crate) struct RecommendArgs {
    /// Application: NAME, app/NAME or app NAME [default: all of the namespace].
    #[arg(num_args = 0..=2, value_name = "app/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
    /// Cover the applications of all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
}

impl RecommendArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let name = self.app_name()?;
        let mut filter = self.namespace.filter(name.as_deref())?;
        filter.namespace = filter.namespace.filter(|_| !self.all_namespaces);
        let client = session.client()?;
        let list = client.list_in_pages::<RecommendationView>(RecommendationView::PATH, &filter)?;
        session.warn(&list.warnings)?;
        if let Some(name) = name.filter(|_| list.items.is_empty()) {
            return Err(Failure::not_found(format!("app/{name}"))
                .next("check the name and -n with `codeco get apps -A`"));
        }
        match self.output {
            Format::Patch => print_patch(session, &client, &list.items),
            Format::Common(output) => match output.yaml() {
                Some(as_yaml) => session.write_value(&list, as_yaml),
                None => self.print_table(session, &client, &list.items, &filter),
            },
        }
    }

    fn app_name(&self) -> Result<Option<String>, Failure> {
        match self.object.as_slice() {
            [] => Ok(None),
            [name] if !name.contains('/') => Ok(Some(name.clone())),
            words => name_of(words, Kind::App).map(Some),
        }
    }

    fn print_table(
        &self,
        session: &mut Session<'_>,
        client: &Client,
        views: &[RecommendationView],
        filter: &Filter,
    ) -> Result<(), Failure> {
        if views.is_empty() {
            let place = filter.namespace.as_ref().map_or_default(|name| format!(" in namespace {name}"));
            return Ok(writeln!(session.stderr, "No apps found{place}.")?);
        }
        let options = TableOptions {
            wide: self.output == Format::Common(Output::Wide),
            all_namespaces: self.all_namespaces,
            paint: session.paint,
        };
        writeln!(session.stdout, "{}", render::table(views, now()).render(options))?;
        for note in notes(views) {
            writeln!(session.stdout, "{note}")?;
        }
        if !views.iter().any(has_changes) {
            return Ok(writeln!(session.stdout, "No request is to be changed now.")?);
        }
        session.stdout.write_all(totals(views).as_bytes())?;
        let app = filter.app.as_ref().map_or_default(|app| format!(" app/{app}"));
        let scope = filter.namespace.as_ref().map_or("-A".to_owned(), |name| format!("-n {name}"));
        // The hub refuses an apply for an application that a Kubernetes object owns.
        let apps = client.list::<AppView>("apps", filter)?.items;
        let patch = format!("codeco recommend{app} {scope} -o patch");
        if apps.iter().any(|app| app.object.is_some()) {
            return Ok(writeln!(
                session.stdout,
                "To roll them out, put the requests from `{patch}` into your manifests."
            )?);
        }
        Ok(writeln!(session.stdout, "To roll them out: {patch} | codeco apply -f -")?)
    }
}

/// Prints the manifest of each application that has advice, with the requests changed. Notes go to standard error.
fn print_patch(
    session: &mut Session<'_>,
    client: &Client,
    views: &[RecommendationView],
) -> Result<(), Failure> {
    session.warn(&notes(views))?;
    let changed: BTreeSet<_> =
        views.iter().filter(|view| has_changes(view)).map(|it| (&it.namespace, &it.app)).collect();
    if changed.is_empty() {
        return Ok(writeln!(session.stderr, "No request is to be changed now, so the patch is empty.")?);
    }
    let mut documents = Vec::new();
    for (namespace, name) in changed {
        let object = format!("app/{name}");
        let filter =
            Filter { namespace: Some(namespace.clone()), app: Some(name.clone()), ..Filter::default() };
        let manifests = client.list::<Value>("manifests", &filter)?.items;
        let manifest = manifests.first().ok_or_else(|| {
            Failure::not_found(&object).next("check the name and -n with `codeco get apps -A`")
        })?;
        for mut app in load_manifests(&object, &manifest.to_string()).map_err(Failure::manifests)? {
            for view in views.iter().filter(|view| view.namespace == *namespace && view.app == *name) {
                set_requests(&mut app, view);
            }
            documents.push(to_yaml(&app)?);
        }
    }
    Ok(write!(session.stdout, "{PATCH_HEADING}{}", documents.join("---\n"))?)
}

/// Writes the requests of a service that change. The others keep their spelling, so their copies keep running.
fn set_requests(app: &mut CodecoApp, view: &RecommendationView) {
    let services =
        app.spec.services.iter_mut().filter(|service| service.service_name == view.service.as_str());
    for container in services.flat_map(|service| &mut service.pod_spec.containers) {
        let Some(advice) = view.containers.iter().find(|advice| advice.name == container.name) else {
            continue;
        };
        let requests = &mut container.resources.requests;
        if advice.recommended.cpu != advice.requested.cpu {
            requests.insert("cpu".to_owned(), advice.recommended.cpu.to_string());
        }
        if advice.recommended.memory != advice.requested.memory {
            requests.insert("memory".to_owned(), exact_memory(advice.recommended.memory));
        }
    }
}
