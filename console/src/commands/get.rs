//! `codeco get`: lists objects.

use std::time::Duration;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use codeco_api::ActorGroupView;
use codeco_api::feed::ChangesQuery;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    ActorView, AppView, CertView, ClassDocument, ClusterView, DecisionView, EventView, LinkView, List,
    ModelView, NAMESPACE_DEFAULT, NodeUsageView, NodeView, ReplicaUsageView, ReplicaView, RunView,
    ScalerView, Selector, ServiceEndpointView, ServiceUsageView, SourceView, TrafficView,
};

use super::changes::ChangeList;
use super::manifests::to_yaml;
use super::now;
use super::queries::{QueryArgs, print_result};
use super::watch::{RowPrinter, SeenRows};
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::object::{self, Kind, parse_arg};
use crate::render::numbers::seconds;
use crate::render::{self, Row, TableOptions};
use crate::session::{Output, Session};

/// Poll interval of `--watch`.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// The next steps after an empty list of sources.
const NO_SOURCES_ADVICE: &str = "Nodes look only for the classes that `codeco get sourceclasses` lists. An admin adds \
                                 one with `codeco apply -f FILE`; docs/guides/devices.md has examples.";

/// Output formats of `get`: the common ones, plus manifests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum GetFormat {
    Common(Output),
    Manifest,
}

impl ValueEnum for GetFormat {
    fn value_variants<'a>() -> &'a [Self] {
        use Output::{Json, Table, Wide, Yaml};
        &[Self::Common(Table), Self::Common(Wide), Self::Common(Json), Self::Common(Yaml), Self::Manifest]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        match self {
            Self::Common(output) => output.to_possible_value(),
            Self::Manifest => {
                Some(PossibleValue::new("manifest").help("Applications as they were applied, for `apply`"))
            }
        }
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
    /// Filter nodes by labels or facts, in kubectl's selector syntax: zone=a,tier!=test,disk in
    /// (ssd,nvme),!old,fact/os.
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Show only apps, replicas, nodes, sources or clusters with this phase or status, or events of this type. `down` is every
    /// node that is not ready.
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
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: GetFormat,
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
            watch: false,
        }
    }

    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (kind, name) = object::parse(&self.object)?;
        let filter = self.filter(kind)?;
        self.query.check(kind, name.as_deref())?;
        session.warn(&ignored_options(kind, &filter))?;
        // As with kubectl, this is no error, and neither is -A.
        if self.namespace.is_some() && !has_namespace(kind) && kind != Kind::Source {
            session.warn(&[format!("--namespace does not filter {}", kind.plural())])?;
        }
        match kind {
            _ if self.output == GetFormat::Manifest && (self.state.is_some() || self.search.is_some()) => {
                Err(Failure::usage("-o manifest takes neither --state nor --search"))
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
        let (None, GetFormat::Common(output)) = (name, self.output) else {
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
        only_for(self.selector.is_some(), "selector", &[Kind::Node])?;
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
            selector: selector.map(|selector| selector.to_string()),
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
        let list = self.narrowed(self.fetch::<R>(&client, filter)?, name);
        session.warn(&list.warnings)?;
        let is_empty = list.items.is_empty() && list.query.as_ref().is_none_or(|query| query.matched == 0);
        if let Some(source) = filter.source.as_deref().filter(|_| is_empty) {
            let class = source.split_once('/').map_or(source, |(class, _)| class);
            super::classes::ensure_exists(session, &client, class)?;
        }
        if let (Some(name), true) = (name, list.items.is_empty()) {
            return Err(
                Failure::not_found(format!("{kind}/{name}")).next(format!("codeco get {}", kind.plural()))
            );
        }
        if matches!(kind, Kind::Run | Kind::Scaler | Kind::Usage)
            && list.items.is_empty()
            && list.warnings.is_empty()
        {
            ensure_app_exists(&client, filter)?;
        }
        if let GetFormat::Common(output) = self.output
            && let Some(as_yaml) = output.yaml()
        {
            // A single object that was requested by name is printed without the list around it.
            return match (name, list.items.as_slice()) {
                (Some(_), [only])
                    if !matches!(kind, Kind::Run | Kind::Scaler | Kind::Usage | Kind::Source) =>
                {
                    session.write_value(only, as_yaml)
                }
                _ => session.write_value(&list, as_yaml),
            };
        }
        let table = render::table(&list.items, now()).render(self.table_options(session));
        session.stdout.write_all(table.as_bytes())?;
        if let Some(query) = &list.query {
            return print_result(session, &list, query);
        }
        if list.items.is_empty() {
            let place = filter.namespace.as_ref().map(|n| format!(" in namespace {n}")).unwrap_or_default();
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
        if question.is_empty() && R::PATH != SourceView::PATH {
            client.list_in_pages(R::PATH, filter)
        } else {
            client.select(R::PATH, filter, &question)
        }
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
        return Err(Failure::not_found(format!("app/{name}")).next("codeco get apps -A"));
    }
    Ok(())
}

/// Prints applications as YAML documents that `apply` accepts.
fn manifests(session: &mut Session<'_>, name: Option<&str>, filter: Filter) -> Result<(), Failure> {
    let filter = Filter { app: name.map(parse_arg).transpose()?.or(filter.app), ..filter };
    let list = session.client()?.list_in_pages::<serde_json::Value>("manifests", &filter)?;
    session.warn(&list.warnings)?;
    if let (Some(name), true) = (name, list.items.is_empty()) {
        return Err(Failure::not_found(format!("app/{name}")).next("codeco get apps -A"));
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
