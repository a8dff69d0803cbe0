//! `codeco get`: lists objects.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, ValueEnum};
use codeco_api::ActorGroupView;
use codeco_api::feed::ChangesQuery;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    ActorView, AppView, CertView, ClassDocument, ClusterView, DecisionView, EventView, LinkView, List,
    ModelView, NAMESPACE_DEFAULT, NodeUsageView, NodeView, ReplicaUsageView, ReplicaView, RunView,
    ScalerView, Selector, ServiceEndpointView, ServiceUsageView, ServiceView, SourceView, TrafficView,
};

use super::changes::ChangeList;
use super::manifests::to_yaml;
use super::queries::{QueryArgs, print_result};
use super::target::Target;
use super::watch::{RowPrinter, SeenRows};
use super::{NamespaceArg, get_output, now};
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::jsonpath::{Path, Template};
use crate::object::{Kind, parse_arg};
use crate::render::numbers::seconds;
use crate::render::{self, Row, TableOptions, Workload};
use crate::session::{Output, Session};

/// Poll interval of `--watch`.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// The next steps after an empty list of sources.
const NO_SOURCES_ADVICE: &str = "Nodes look only for the classes that `codeco get sourceclasses` lists. An admin adds \
                                 one with `codeco apply -f FILE`; docs/guides/devices.md has examples.";

/// Output formats of `get`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum GetFormat {
    Common(Output),
    Manifest,
    Name,
    JsonPath(Template),
}

fn parse_format(text: &str) -> Result<GetFormat, String> {
    match text.split_once('=') {
        Some(("jsonpath", template)) => Template::parse(template).map(GetFormat::JsonPath),
        Some(("custom-columns" | "go-template", _)) => {
            Err("use `codeco get KIND --columns FIELD,…` or -o jsonpath=TEMPLATE".to_owned())
        }
        _ if text == "manifest" => Ok(GetFormat::Manifest),
        _ if text == "name" => Ok(GetFormat::Name),
        _ => Output::from_str(text, false)
            .map(GetFormat::Common)
            .map_err(|_| "expected table, wide, json, yaml, name, manifest or jsonpath=TEMPLATE".to_owned()),
    }
}

/// The objects whose use is added up in one row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
enum UsageBy {
    /// Each copy of a replica.
    #[default]
    Replica,
    /// All copies of a service.
    Service,
    /// All copies on a node, of all namespaces.
    Node,
}

/// Arguments of `get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// Kind of object, optionally followed by a name: apps, replicas, usage, runs, scalers, nodes, sources, clusters,
    /// changes, events, decisions, actors, links, channels, endpoints, sourceclasses, certs or models. Runs,
    /// scalers and usage take app/NAME, and sources take CLASS or CLASS/ID.
    #[arg(num_args = 1..=2, required = true, value_name = "KIND [NAME]")]
    object: Vec<String>,
    /// Namespace of the applications [default: default]. The events of nodes and clusters are in `default`.
    /// Changes are by default those of the whole fleet.
    #[arg(short = 'n', long)]
    namespace: Option<String>,
    /// List objects in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Show only objects of this cluster.
    #[arg(long)]
    cluster: Option<String>,
    /// Show only objects of this node.
    #[arg(long)]
    node: Option<String>,
    /// Show only objects of this application.
    #[arg(long)]
    app: Option<String>,
    /// Show only decisions about this replica: [APP/]SERVICE-INDEX.
    #[arg(long)]
    replica: Option<String>,
    /// Show only changes, events, decisions and runs newer than this, such as 90s, 30m or 2h.
    #[arg(long, value_parser = seconds, value_name = "TIME")]
    since: Option<u64>,
    /// Filter apps and replicas by labels, or nodes by labels or facts, in kubectl's selector syntax: zone=a,tier!=test,disk in
    /// (ssd,nvme),!old,fact/os.
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Show only apps, replicas, nodes, sources or clusters with this status, health, phase or reason, or events of
    /// this type. `down` is every node that is not ready.
    #[arg(long)]
    state: Option<String>,
    /// Show only apps, replicas, nodes, sources, clusters, changes or events with this text in their name, labels or message.
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    #[command(flatten)]
    query: QueryArgs,
    /// Rows of usage [default: replica].
    #[arg(long, value_enum)]
    by: Option<UsageBy>,
    /// Show one row for each path of actors, over all members or a --cluster, the worst first.
    #[arg(long, conflicts_with_all = ["node", "app"])]
    worst: bool,
    /// Maximum number of objects to show. The newest are kept.
    #[arg(long)]
    limit: Option<u32>,
    /// Output format: table, wide, json, yaml, name, jsonpath=TEMPLATE, or manifest for applications as they were
    /// applied.
    #[arg(short, long, value_parser = parse_format, default_value = "table")]
    output: GetFormat,
    /// Sort by this JSONPath into the fields of -o json, such as .restarts or .metadata.name.
    #[arg(long, value_parser = Path::parse, value_name = "PATH", conflicts_with_all = ["columns", "count_by"])]
    sort_by: Option<Path>,
    /// Leave out the header of the table.
    #[arg(long, num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set, value_name = "BOOL", conflicts_with_all = ["watch", "columns", "count_by"])]
    no_headers: bool,
    /// Keep running and print changes. JSON and YAML have one document per changed object.
    #[arg(short, long)]
    watch: bool,
}

impl GetArgs {
    /// Returns the arguments equivalent to `get certs`.
    pub(super) fn certs(output: Output) -> Self {
        Self {
            object: vec!["certs".to_owned()],
            namespace: None,
            all_namespaces: false,
            cluster: None,
            node: None,
            app: None,
            replica: None,
            since: None,
            selector: None,
            state: None,
            search: None,
            query: QueryArgs::default(),
            by: None,
            worst: false,
            limit: None,
            output: GetFormat::Common(output),
            sort_by: None,
            no_headers: false,
            watch: false,
        }
    }

    pub(super) fn run(mut self, session: &mut Session<'_>) -> Result<(), Failure> {
        let given =
            NamespaceArg { namespace: self.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT).to_owned() };
        let Target { kind, name, namespace } = Target::find(session, &self.object, &given)?;
        if namespace.namespace != given.namespace {
            self.namespace = Some(namespace.namespace);
        }
        let filter = self.filter(kind)?;
        self.query.check(kind, name.as_deref())?;
        session.warn(&ignored_options(kind, &filter))?;
        // As with kubectl, this is no error, and neither is -A.
        if self.namespace.is_some() && !has_namespace(kind) && kind != Kind::Source {
            session.warn(&[format!("--namespace does not filter {}", kind.plural())])?;
        }
        let is_for_scripts = matches!(self.output, GetFormat::Name | GetFormat::JsonPath(_));
        match kind {
            _ if is_for_scripts && (self.watch || kind == Kind::Change || self.query.shapes_output()) => {
                Err(Failure::usage(
                    "-o name and -o jsonpath are not for changes, --watch, --columns or --count-by",
                )
                .next("use -o json"))
            }
            Kind::App | Kind::Replica
                if self.selector.is_some() && (self.limit.is_some() || self.query.shapes_output()) =>
            {
                Err(Failure::usage("--selector does not combine with --limit, --columns or --count-by")
                    .next("select with --where"))
            }
            _ if self.output == GetFormat::Manifest
                && (self.state.is_some() || self.search.is_some() || self.selector.is_some()) =>
            {
                Err(Failure::usage("-o manifest takes neither --state, --search nor --selector"))
            }
            _ if self.output == GetFormat::Manifest && !self.query.question().is_empty() => {
                Err(Failure::usage("-o manifest takes no expressions"))
            }
            Kind::App if self.output == GetFormat::Manifest && !self.watch => {
                manifests(session, name.as_deref(), filter)
            }
            _ if self.output == GetFormat::Manifest => {
                Err(Failure::usage("-o manifest is for apps, without --watch"))
            }
            Kind::App => self.print::<AppView>(session, kind, name.as_deref(), &filter),
            Kind::Replica => self.print::<ReplicaView>(session, kind, name.as_deref(), &filter),
            Kind::Run => match name.as_deref().and_then(|name| name.strip_prefix("app/")) {
                Some(app) => self.print_runs_of(session, app, filter),
                None => self.print::<RunView>(session, kind, name.as_deref(), &filter),
            },
            Kind::Scaler => match name.as_deref().and_then(|name| name.strip_prefix("app/")) {
                Some(app) => self.print::<ScalerView>(
                    session,
                    kind,
                    None,
                    &Filter { app: Some(parse_arg(app)?), ..filter },
                ),
                None => self.print::<ScalerView>(session, kind, name.as_deref(), &filter),
            },
            Kind::Node => self.print::<NodeView>(session, kind, name.as_deref(), &filter),
            Kind::Source => self.print_sources(session, name, filter),
            Kind::Cluster => self.print::<ClusterView>(session, kind, name.as_deref(), &filter),
            Kind::Change => self.print_changes(session, name.as_deref(), filter),
            Kind::Event => self.print::<EventView>(session, kind, name.as_deref(), &filter),
            Kind::Decision => self.print::<DecisionView>(session, kind, name.as_deref(), &filter),
            Kind::Actor if self.worst => {
                let of_cluster = Filter { cluster: filter.cluster, ..Filter::default() };
                self.print::<ActorGroupView>(session, kind, name.as_deref(), &of_cluster)
            }
            Kind::Actor => self.print::<ActorView>(session, kind, name.as_deref(), &filter),
            Kind::Link => self.print::<LinkView>(session, kind, name.as_deref(), &filter),
            Kind::Channel => self.print::<TrafficView>(session, kind, name.as_deref(), &filter),
            Kind::Endpoint => self.print::<ServiceEndpointView>(session, kind, name.as_deref(), &filter),
            Kind::SourceClass => self.print_classes(session, name.as_deref()),
            Kind::Cert => self.print::<CertView>(session, kind, name.as_deref(), &filter),
            Kind::Model => self.print::<ModelView>(session, kind, name.as_deref(), &filter),
            Kind::Usage => self.print_usage(session, name.as_deref(), filter),
        }
    }

    fn print_classes(&self, session: &mut Session<'_>, name: Option<&str>) -> Result<(), Failure> {
        self.print::<ClassDocument>(session, Kind::SourceClass, name, &Filter::default())
    }

    fn print_usage(
        &self,
        session: &mut Session<'_>,
        name: Option<&str>,
        mut filter: Filter,
    ) -> Result<(), Failure> {
        let app = name.and_then(|name| name.strip_prefix("app/"));
        filter.app = app.map(parse_arg).transpose()?.or(filter.app);
        let name = name.filter(|_| app.is_none());
        match self.by.unwrap_or_default() {
            UsageBy::Replica => self.print::<ReplicaUsageView>(session, Kind::Usage, name, &filter),
            UsageBy::Service => self.print::<ServiceUsageView>(session, Kind::Usage, name, &filter),
            UsageBy::Node if filter.app.is_some() => {
                Err(Failure::usage("--by node adds up all applications of a node")
                    .next("leave out the application, or --by node"))
            }
            UsageBy::Node => {
                self.print::<NodeUsageView>(session, Kind::Usage, name, &Filter { namespace: None, ..filter })
            }
        }
    }

    /// Prints sources. They have no namespace, so one that is named selects the classes that it may use.
    fn print_sources(
        &self,
        session: &mut Session<'_>,
        name: Option<String>,
        filter: Filter,
    ) -> Result<(), Failure> {
        let namespace = self.namespace.as_deref().map(parse_arg).transpose()?;
        // A class without sources is an empty list, and a source that is named must exist.
        let one = name.clone().filter(|name| name.contains('/') && self.query.question().is_empty());
        self.print::<SourceView>(
            session,
            Kind::Source,
            one.as_deref(),
            &Filter { namespace, source: name, ..filter },
        )
    }

    fn print_changes(
        &self,
        session: &mut Session<'_>,
        name: Option<&str>,
        filter: Filter,
    ) -> Result<(), Failure> {
        let (None, &GetFormat::Common(output)) = (name, &self.output) else {
            return Err(
                Failure::usage("changes have no names").next("select them with --app, --cluster or --node")
            );
        };
        let Filter { namespace, app, cluster, node, limit, since, search, .. } = filter;
        // An application is in the default namespace unless one is named, as everywhere.
        let namespace = namespace.filter(|_| self.namespace.is_some() || app.is_some());
        let query = ChangesQuery { since, until: None, namespace, app, cluster, node, search, limit };
        let list = ChangeList { query, output, table: self.table_options(session) };
        if self.watch { list.watch(session) } else { list.print(session) }
    }

    /// Prints the runs of an application, which may have none yet.
    fn print_runs_of(&self, session: &mut Session<'_>, app: &str, filter: Filter) -> Result<(), Failure> {
        self.print::<RunView>(session, Kind::Run, None, &Filter { app: Some(parse_arg(app)?), ..filter })
    }

    fn filter(&self, kind: Kind) -> Result<Filter, Failure> {
        // Rejects an option that was given for a kind that it does not apply to.
        let only_for = |is_given: bool, option: &str, kinds: &[Kind]| {
            if !is_given || kinds.contains(&kind) {
                return Ok(());
            }
            let names: Vec<&str> = kinds.iter().map(|kind| kind.plural()).collect();
            Err(Failure::usage(format!(
                "--{option} is not for {}, but for {}",
                kind.plural(),
                names.join(" and ")
            )))
        };
        only_for(self.selector.is_some(), "selector", &[Kind::App, Kind::Replica, Kind::Node])?;
        only_for(self.replica.is_some(), "replica", &[Kind::Decision])?;
        only_for(self.by.is_some(), "by", &[Kind::Usage])?;
        only_for(self.worst, "worst", &[Kind::Actor])?;
        only_for(self.since.is_some(), "since", &[Kind::Event, Kind::Decision, Kind::Run, Kind::Change])?;
        let with_states = [Kind::App, Kind::Replica, Kind::Node, Kind::Source, Kind::Cluster, Kind::Event];
        only_for(self.state.is_some(), "state", &with_states)?;
        only_for(self.search.is_some(), "search", &[&with_states[..], &[Kind::Change]].concat())?;
        // Report an invalid selector before any request is sent.
        let selector = self.selector.as_deref().map(parse_arg::<Selector>).transpose()?;
        let namespaced = has_namespace(kind) && !self.all_namespaces;
        let namespace = self.namespace.as_deref().unwrap_or(NAMESPACE_DEFAULT);
        Ok(Filter {
            namespace: namespaced.then(|| parse_arg(namespace)).transpose()?,
            app: self.app.as_deref().map(parse_arg).transpose()?,
            cluster: self.cluster.as_deref().map(parse_arg).transpose()?,
            node: self.node.as_deref().map(parse_arg).transpose()?,
            limit: self.limit,
            continue_from: None,
            // Members filter only nodes by labels.
            selector: selector.filter(|_| kind == Kind::Node).map(|selector| selector.to_string()),
            replica: self.replica.clone(),
            source: None,
            state: self.state.clone(),
            search: self.search.clone(),
            since: self.since.map(|seconds| now().0.saturating_sub(seconds.saturating_mul(1_000))),
        })
    }

    fn print<R: Row>(
        &self,
        session: &mut Session<'_>,
        kind: Kind,
        name: Option<&str>,
        filter: &Filter,
    ) -> Result<(), Failure> {
        let client = session.client()?;
        // The hub finds one application by name, which spares reading them all.
        let named = name.filter(|_| kind == Kind::App).and_then(|name| name.parse().ok());
        let mut filter = Filter { app: filter.app.clone().or(named), ..filter.clone() };
        // A confined token that names no namespace gets the events of all its own.
        if kind == Kind::Event && self.namespace.is_none() && !self.all_namespaces && is_confined(&client) {
            filter.namespace = None;
        }
        if self.hides_events::<R>() {
            // The limit counts the visible events, so it is applied after the others are dropped.
            filter.limit = None;
        }
        let filter = &filter;
        if let GetFormat::Common(output) = self.output
            && self.watch
        {
            return self.watch::<R>(session, &client, name, filter, output);
        }
        let mut list = self.narrowed(self.fetch::<R>(&client, filter)?, name);
        session.warn(&list.warnings)?;
        if let Some(path) = &self.sort_by {
            get_output::sort_by(path, kind, &mut list.items)?;
        }
        let is_empty = list.items.is_empty() && list.query.as_ref().is_none_or(|query| query.matched == 0);
        if let Some(source) = filter.source.as_deref().filter(|_| is_empty) {
            let class = source.split_once('/').map_or(source, |(class, _)| class);
            super::classes::ensure_exists(session, &client, class)?;
        }
        if let (Some(name), true) = (name, list.items.is_empty()) {
            let mut failure = Failure::not_found(format!("{kind}/{name}"));
            let namespace = filter.namespace.as_ref().filter(|_| matches!(kind, Kind::App | Kind::Replica));
            failure.body.message.extend(namespace.map(|namespace| format!(" in namespace {namespace}")));
            let everywhere = if namespace.is_some() { " -A" } else { "" };
            return Err(failure.next(format!("codeco get {}{everywhere}", kind.plural())));
        }
        if matches!(kind, Kind::Run | Kind::Scaler | Kind::Usage)
            && list.items.is_empty()
            && list.warnings.is_empty()
        {
            ensure_app_exists(&client, filter)?;
        }
        // A single object that was requested by name is printed without the list around it.
        let is_single = name.is_some()
            && list.items.len() == 1
            && !matches!(kind, Kind::Run | Kind::Scaler | Kind::Usage | Kind::Source);
        match &self.output {
            GetFormat::Name => {
                return Ok(session.stdout.write_all(get_output::names(kind, &list.items)?.as_bytes())?);
            }
            GetFormat::JsonPath(template) => {
                let text = get_output::jsonpath(template, kind, &list.items, is_single)?;
                return Ok(session.stdout.write_all(text.as_bytes())?);
            }
            GetFormat::Common(output @ (Output::Json | Output::Yaml)) => {
                let as_yaml = *output == Output::Yaml;
                return if is_single {
                    session.write_value(&list.items[0], as_yaml)
                } else {
                    session.write_value(&list, as_yaml)
                };
            }
            GetFormat::Common(_) | GetFormat::Manifest => {}
        }
        let lines = render::table(&list.items, now()).lines(self.table_options(session));
        for line in lines.iter().skip(usize::from(self.no_headers)) {
            writeln!(session.stdout, "{line}")?;
        }
        if let Some(query) = &list.query {
            return print_result(session, &list, query);
        }
        if list.items.is_empty() {
            let place = filter.namespace.as_ref().map_or_default(|n| format!(" in namespace {n}"));
            writeln!(session.stderr, "No {} found{place}.", kind.plural())?;
            // A warning gives another reason why the list is empty.
            if kind == Kind::Source && list.warnings.is_empty() {
                writeln!(session.stderr, "{NO_SOURCES_ADVICE}")?;
            }
        }
        Ok(())
    }

    fn fetch<R: Row>(&self, client: &Client, filter: &Filter) -> Result<List<R>, Failure> {
        let question = self.query.question();
        let mut list: List<R> = if question.is_empty() && R::PATH != SourceView::PATH {
            client.list_in_pages(R::PATH, filter)?
        } else {
            client.select(R::PATH, filter, &question)?
        };
        let selector = self.selector.as_deref().filter(|_| R::PATH != NodeView::PATH);
        let selector: Option<Selector> = selector.map(parse_arg).transpose()?;
        let only_jobs =
            self.object.first().and_then(|word| word.split('/').next()).is_some_and(Kind::is_of_jobs);
        if selector.is_some() || only_jobs {
            let selected = selected_names(client, filter, |app, service| {
                let label = |key: &str| service.labels.get(key).or(app.labels.get(key)).map(String::as_str);
                selector.as_ref().is_none_or(|it| it.matches(label)) && (!only_jobs || service.job.is_some())
            })?;
            list.items.retain(|row| row.workload().is_some_and(|key| selected.contains(&key)));
        }
        // The rows of a query belong to the items at their positions.
        if !self.query.shapes_output() {
            R::sort(&mut list.items);
        }
        Ok(list)
    }

    fn hides_events<R: Row>(&self) -> bool {
        R::PATH == EventView::PATH && matches!(self.output, GetFormat::Common(Output::Table))
    }

    /// Keeps the rows with this name. The route of the worst actors takes no limit, so that is applied here too.
    fn narrowed<R: Row>(&self, list: List<R>, name: Option<&str>) -> List<R> {
        let mut list = filter_by_name(list, name);
        if self.hides_events::<R>() {
            list.items.retain(|event| !event.is_hidden_by_default());
            let excess = self.limit.map_or(0, |limit| list.items.len().saturating_sub(limit as usize));
            list.items.drain(..excess);
        }
        if let Some(limit) = self.limit.filter(|_| self.worst) {
            list.items.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
        }
        list
    }

    fn table_options(&self, session: &Session<'_>) -> TableOptions {
        TableOptions {
            wide: self.output == GetFormat::Common(Output::Wide),
            all_namespaces: self.all_namespaces,
            paint: session.paint,
        }
    }

    /// Prints new and changed rows until interrupted. An unreachable hub is reported once per outage.
    fn watch<R: Row>(
        &self,
        session: &mut Session<'_>,
        client: &Client,
        name: Option<&str>,
        filter: &Filter,
        output: Output,
    ) -> Result<(), Failure> {
        let (mut seen, mut printer) =
            (SeenRows::default(), RowPrinter::new(output, self.table_options(session)));
        let (mut is_unreachable, mut warnings_before) = (false, 0);
        loop {
            client.try_hub_again();
            match self.fetch::<R>(client, filter) {
                Ok(list) => {
                    is_unreachable = false;
                    let list = self.narrowed(list, name);
                    // A row that is missing must not pass for one that has not changed.
                    if list.warnings.len() > warnings_before {
                        session.warn(&list.warnings)?;
                    }
                    warnings_before = list.warnings.len();
                    let is_new = seen.update(&list.items);
                    printer.print(session, &list.items, &|index| is_new[index])?;
                }
                Err(failure) if matches!(failure.class, ExitClass::Unreachable | ExitClass::Timeout) => {
                    if !is_unreachable {
                        write!(session.stderr, "{}", failure.to_text())?;
                    }
                    is_unreachable = true;
                }
                Err(failure) => return Err(failure),
            }
            std::thread::sleep(WATCH_PAUSE);
        }
    }
}

/// Returns the services that are selected, and the applications that have such a service.
fn selected_names(
    client: &Client,
    filter: &Filter,
    is_selected: impl Fn(&AppView, &ServiceView) -> bool,
) -> Result<BTreeSet<Workload>, Failure> {
    let scope = Filter { namespace: filter.namespace.clone(), app: filter.app.clone(), ..Filter::default() };
    let mut selected = BTreeSet::new();
    for app in client.list_in_pages::<AppView>(AppView::PATH, &scope)?.items {
        for service in &app.services {
            if is_selected(&app, service) {
                selected.insert((app.namespace.clone(), app.name.clone(), Some(service.name.clone())));
                selected.insert((app.namespace.clone(), app.name.clone(), None));
            }
        }
    }
    Ok(selected)
}

/// Returns `true` if `-n` selects among the objects of this kind.
fn has_namespace(kind: Kind) -> bool {
    kind.is_namespaced() || matches!(kind, Kind::Event | Kind::Change)
}

/// Returns `true` if the token is confined to namespaces. A member that cannot tell ignores the namespace of events.
fn is_confined(client: &Client) -> bool {
    client.who_am_i().is_ok_and(|token| !token.namespaces.is_empty())
}

/// Returns a warning for each option that does not narrow `kind`. Releases accept them, so they are not refused.
fn ignored_options(kind: Kind, filter: &Filter) -> Vec<String> {
    let belongs_to_app = has_namespace(kind) || kind == Kind::Source;
    let belongs_to_node = !matches!(kind, Kind::App | Kind::Cluster | Kind::SourceClass | Kind::Model);
    let options = [
        ("app", filter.app.is_some() && !belongs_to_app),
        ("cluster", filter.cluster.is_some() && matches!(kind, Kind::App | Kind::SourceClass)),
        ("node", filter.node.is_some() && !belongs_to_node),
    ];
    let ignored = options.into_iter().filter(|(_, is_ignored)| *is_ignored);
    ignored.map(|(option, _)| format!("--{option} does not filter {}", kind.plural())).collect()
}

/// Fails if the filter names an application that no home has. An incomplete list proves nothing.
fn ensure_app_exists(client: &Client, filter: &Filter) -> Result<(), Failure> {
    let Some(name) = &filter.app else { return Ok(()) };
    let by_name =
        Filter { namespace: filter.namespace.clone(), app: Some(name.clone()), ..Filter::default() };
    let apps = client.list::<AppView>(AppView::PATH, &by_name)?;
    if apps.items.is_empty() && apps.warnings.is_empty() {
        return Err(
            Failure::not_found(format!("app/{name}")).next("check the name and -n with `codeco get apps -A`")
        );
    }
    Ok(())
}

/// Prints applications as YAML documents that `apply` accepts.
fn manifests(session: &mut Session<'_>, name: Option<&str>, filter: Filter) -> Result<(), Failure> {
    let filter = Filter { app: name.map(parse_arg).transpose()?.or(filter.app), ..filter };
    let list = session.client()?.list_in_pages::<serde_json::Value>("manifests", &filter)?;
    session.warn(&list.warnings)?;
    if let (Some(name), true) = (name, list.items.is_empty()) {
        return Err(
            Failure::not_found(format!("app/{name}")).next("check the name and -n with `codeco get apps -A`")
        );
    }
    let texts = list.items.iter().map(to_yaml).collect::<Result<Vec<_>, _>>()?;
    Ok(session.stdout.write_all(texts.join("---\n").as_bytes())?)
}

fn filter_by_name<R: Row>(mut list: List<R>, name: Option<&str>) -> List<R> {
    if let Some(name) = name {
        list.items.retain(|item| item.matches_name(name));
    }
    list
}
