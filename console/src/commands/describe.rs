//! `codeco describe`: shows the details of one object.

use clap::Args;
use codeco_api::Question;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    AppView, ClusterEnergy, ClusterView, Condition, DecisionView, EnergyView, EventType, EventView, FactView,
    List, NodeView, RecommendationView, ReplicaUsageView, ReplicaView, RunView, ServiceUsageView, SourceView,
    rfc3339,
};
use codeco_protocol::carbon::Consumption;
use codeco_protocol::units::WallTime;
use std::fmt::Write as _;

use super::explain::awaited_weeks;
use super::exposed::exposed_ports;
use super::forbidden::forbidden_channels;
use super::target::Target;
use super::{NamespaceArg, exactly_one, now};
use crate::client::Client;
use crate::failure::Failure;
use crate::object::Kind;
use crate::render::clusters::voters;
use crate::render::numbers::counted;
use crate::render::numbers::{age, since};
use crate::render::runs::last_runs;
use crate::render::sources::source_fields;
use crate::render::usage::with_usage;
use crate::render::{self, Fields, Row, TableOptions, clean, columns, weeks};
use crate::session::{Output, Session};

/// Maximum number of events shown for one object.
const EVENTS_SHOWN: usize = 20;

/// Arguments of `describe`.
#[derive(Debug, Args)]
pub(crate) struct DescribeArgs {
    /// Object to describe: app/NAME, replica/APP/SERVICE-INDEX, node/NAME, source/CLASS/ID, cluster/NAME, or actor/PATH
    /// with --member.
    #[arg(num_args = 1..=2, required = true, value_name = "KIND/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
    /// Member that runs the actor: CLUSTER/NODE, or the name of a hub.
    #[arg(long)]
    member: Option<String>,
    /// Output format of an actor.
    #[arg(short, long, value_enum)]
    output: Option<Output>,
}

impl DescribeArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Target { kind, name, namespace } = Target::find(session, &self.object, &self.namespace)?;
        let name = name.ok_or_else(|| {
            Failure::usage(format!("which {kind}? write {kind}/NAME"))
                .next(format!("codeco get {}", kind.plural()))
        })?;
        if kind != Kind::Actor && (self.member.is_some() || self.output.is_some()) {
            return Err(Failure::usage("--member and --output are for actors")
                .next(format!("`codeco get {kind}/{name} -o json` has the fields of this object")));
        }
        let describer = Describer { client: session.client()?, now: now(), paint: session.paint };
        let text = match kind {
            Kind::App => describer.app(&namespace, &name)?,
            Kind::Replica => describer.replica(&namespace, &name)?,
            Kind::Node => describer.node(&name)?,
            Kind::Source => describer.source(&name)?,
            Kind::Cluster => describer.cluster(&name)?,
            Kind::Actor => {
                return super::actors::describe(session, &name, self.member, self.output.unwrap_or_default());
            }
            Kind::Run
            | Kind::Scaler
            | Kind::Event
            | Kind::Decision
            | Kind::Link
            | Kind::Channel
            | Kind::Endpoint
            | Kind::Cert
            | Kind::SourceClass
            | Kind::Model
            | Kind::Change
            | Kind::Usage => {
                let kinds = kind.plural();
                return Err(Failure::usage(format!("{kinds} cannot be described"))
                    .next(format!("codeco get {kinds} -o wide shows all their fields")));
            }
        };
        Ok(session.stdout.write_all(text.as_bytes())?)
    }
}

/// Fetches an object and its related objects, and renders them as text.
struct Describer {
    client: Client,
    now: WallTime,
    // Enables coloured output.
    paint: bool,
}

impl Describer {
    fn fetch_one<R: Row>(&self, kind: Kind, name: &str, filter: &Filter) -> Result<R, Failure> {
        let list = self.client.list::<R>(R::PATH, filter)?;
        exactly_one(list.items.into_iter().filter(|item| item.matches_name(name)).collect(), kind, name)
    }

    /// Lists what members of earlier releases do not offer. A failure becomes a warning of an empty list.
    fn list_if_offered<R: Row>(&self, filter: &Filter) -> List<R> {
        self.client.list(R::PATH, filter).unwrap_or_else(|failure| List {
            warnings: vec![format!("{} cannot be listed: {}", R::PATH, failure.body.message)],
            ..List::new("", Vec::new())
        })
    }

    /// Renders the live use of an application's services, and what is learned about each.
    fn usage(&self, filter: &Filter) -> String {
        let live = self.list_if_offered::<ServiceUsageView>(filter);
        let mut text = self.section("Usage", &live.items) + &warning_lines(&live.warnings);
        let learned = self.list_if_offered::<RecommendationView>(filter);
        text.push_str("\nLearned:\n");
        for view in &learned.items {
            let _ = writeln!(text, "  {}: {}", view.service, learned_summary(view));
            text.extend(view.week.as_ref().and_then(weeks::bars).map(|bars| format!("    {bars}\n")));
        }
        text + &warning_lines(&learned.warnings)
    }

    /// Renders the freshness, compliance and portability of an application's services.
    fn values(&self, app: &AppView) -> String {
        match self.client.values(&app.namespace, &app.name) {
            Ok(list) => render::values::of_services(&list.items) + &warning_lines(&list.warnings),
            Err(failure) => format!("\nValues: unknown: {}\n", clean(&failure.body.message)),
        }
    }

    /// Renders the fields of a replica, with the live use of its copy and what is learned about its service.
    fn replica_with_usage(&self, replica: &ReplicaView, of_app: &Filter) -> String {
        let mut fields = replica_fields(replica, self.now);
        if replica.node.is_some() {
            let of_node =
                Filter { cluster: replica.cluster.clone(), node: replica.node.clone(), ..of_app.clone() };
            let live = self.list_if_offered::<ReplicaUsageView>(&of_node);
            if let Some(copy) =
                live.items.iter().find(|it| it.service == replica.service && it.index == replica.index)
            {
                fields = with_usage(fields, &copy.figures);
            }
            fields = fields.if_known("Not measured", live.warnings.into_iter().next());
        }
        let learned = self.list_if_offered::<RecommendationView>(of_app).items;
        let learned = learned.iter().find(|view| view.service == replica.service);
        fields
            .if_known("Learned", learned.map(learned_summary))
            .if_known("CPU by hour", learned.and_then(|view| weeks::bars(view.week.as_ref()?)))
            .render()
    }

    fn app(&self, namespace: &NamespaceArg, name: &str) -> Result<String, Failure> {
        let filter = namespace.filter(Some(name))?;
        let app: AppView = self.fetch_one(Kind::App, name, &filter)?;
        let replicas = self.client.list::<ReplicaView>("replicas", &filter)?.items;
        let mut text = app_fields(&app, self.now).render();
        text.push_str(&super::problems::section(&self.client, &app, "describe"));
        text.push_str("\nServices:\n");
        for service in &app.services {
            let (ready, wanted) = (service.replicas_ready, service.replicas_wanted);
            let used = app.energy.services.get(service.name.as_str());
            let used = used.map_or_default(|used| format!("; {}", consumption(used)));
            let times =
                replicas.iter().filter(|it| it.service == service.name).filter_map(|it| it.next_run_at);
            let next = times.min().map_or_default(|time| format!("; next run at {}", rfc3339(time)));
            let _ = writeln!(
                text,
                "  {}: {ready}/{wanted} ready, each {}, when cut off {}{used}{next}",
                service.name, service.resources, service.partition_policy
            );
        }
        text.push_str(&super::explain::scaling(&self.client, &filter, std::slice::from_ref(&app), None));
        if !app.channels.is_empty() {
            text.push_str("\nChannels:\n");
        }
        for channel in &app.channels {
            let to_app = channel.to_app.as_ref().map_or_default(|app| format!("{app}/"));
            let kind = if channel.assured { "assured" } else { "best effort" };
            let bandwidth = channel.bandwidth.map_or_default(|b| format!(", at least {b}"));
            let delay = channel.delay_max.map_or_default(|d| format!(", at most {d}"));
            let _ = writeln!(
                text,
                "  {}: {} to {to_app}{}, {kind}{bandwidth}{delay}",
                clean(&channel.name),
                channel.from,
                channel.to
            );
        }
        text.push_str(&forbidden_channels(&self.client, &filter, &app));
        text.push_str(&exposed_ports(&self.client, &filter));
        // An intent is a field of the manifest, shown with its value and its effect.
        if !app.intents.is_empty() {
            text.push_str("\nIntents:\n");
        }
        for intent in &app.intents {
            let _ = writeln!(
                text,
                "  {}: {}: {}",
                clean(&intent.field),
                clean(&intent.value),
                clean(&intent.effect)
            );
        }
        text.push_str(&self.values(&app));
        text.push_str(&conditions(&app.conditions, self.now));
        text.push_str(&self.section("Replicas", &replicas));
        text.push_str(&crate::render::present::sources(&replicas, &[]));
        text.push_str(&awaited_weeks(&self.client, &filter, &replicas));
        text.push_str(&self.usage(&filter));
        if app.services.iter().any(|service| service.job.is_some()) {
            let runs = self.client.list::<RunView>(RunView::PATH, &filter)?;
            text.push_str(&self.section("Last runs", &last_runs(runs.items)));
            text.push_str(&warning_lines(&runs.warnings));
        }
        text.push_str(&self.events(Kind::App, name, &filter)?);
        Ok(text)
    }

    fn replica(&self, namespace: &NamespaceArg, name: &str) -> Result<String, Failure> {
        let filter = namespace.filter(name.split_once('/').map(|(app, _)| app))?;
        let replica: ReplicaView = self.fetch_one(Kind::Replica, name, &filter)?;
        let filter = namespace.filter(Some(replica.app.as_str()))?;
        let mut decisions = self.client.list::<DecisionView>("decisions", &filter)?.items;
        decisions.retain(|d| d.service == replica.service && d.index == replica.index);
        let mut text = self.replica_with_usage(&replica, &filter);
        text.push_str(&awaited_weeks(&self.client, &filter, std::slice::from_ref(&replica)));
        text.push_str(&self.section("Decisions", &decisions));
        // The rest is worth showing also if the runs cannot be listed.
        let mut runs = self.client.list::<RunView>(RunView::PATH, &filter).map_or_default(|it| it.items);
        runs.retain(|run| run.service == replica.service && run.index == replica.index);
        if !runs.is_empty() {
            text.push_str(&self.section("Runs", &runs));
        }
        let full_name = format!("{}/{}-{}", replica.app, replica.service, replica.index);
        text.push_str(&self.events(Kind::Replica, &full_name, &filter)?);
        Ok(text)
    }

    fn node(&self, name: &str) -> Result<String, Failure> {
        let node: NodeView = self.fetch_one(Kind::Node, name, &Filter::default())?;
        let filter = Filter {
            cluster: Some(node.cluster.clone()),
            node: Some(node.name.clone()),
            ..Filter::default()
        };
        let replicas = self.client.list::<ReplicaView>("replicas", &filter)?.items;
        let mut text = node_fields(&node, self.now).render();
        text.push_str(&facts(&node.facts));
        text.extend(node.compliance.as_ref().map(render::values::of_node));
        text.push_str(&conditions(&node.conditions, self.now));
        text.push_str(&self.section("Replicas", &replicas));
        text.push_str(&self.sources_of_node(&filter));
        // The lead records events about the node too.
        let of_cluster = Filter { node: None, ..filter };
        text.push_str(&self.events(Kind::Node, &format!("{}/{}", node.cluster, node.name), &of_cluster)?);
        Ok(text)
    }

    /// Renders the sources that a node can use, if it has any or a problem with them.
    fn sources_of_node(&self, filter: &Filter) -> String {
        match self.client.select::<SourceView>(SourceView::PATH, filter, &Question::default()) {
            Ok(list) if list.items.is_empty() && list.warnings.is_empty() => String::new(),
            Ok(list) => self.section("Sources", &list.items) + &warning_lines(&list.warnings),
            Err(failure) => format!("\nSources: unknown: {}\n", clean(&failure.body.message)),
        }
    }

    /// Renders a source once for each place that lists it.
    fn source(&self, name: &str) -> Result<String, Failure> {
        if !name.contains('/') {
            return Err(Failure::usage(format!("which source of the class {name}? write source/{name}/ID"))
                .next(format!("codeco get sources {name}")));
        }
        let filter = Filter { source: Some(name.to_owned()), ..Filter::default() };
        let list = self.client.select::<SourceView>(SourceView::PATH, &filter, &Question::default())?;
        if list.items.is_empty() {
            return Err(Failure::not_found(format!("source/{name}")).next("codeco get sources"));
        }
        let places: Vec<String> =
            list.items.iter().map(|source| source_fields(source, self.now).render()).collect();
        let heading = if list.warnings.is_empty() { "" } else { "\nWarnings:\n" };
        Ok(places.join("\n") + heading + &warning_lines(&list.warnings))
    }

    fn cluster(&self, name: &str) -> Result<String, Failure> {
        let cluster: ClusterView = self.fetch_one(Kind::Cluster, name, &Filter::default())?;
        let filter = Filter { cluster: Some(cluster.name.clone()), ..Filter::default() };
        let nodes = self.client.list::<NodeView>("nodes", &filter)?.items;
        let replicas = self.client.list::<ReplicaView>("replicas", &filter)?.items;
        let mut text = cluster_fields(&cluster).render();
        text.push_str(&conditions(&cluster.conditions, self.now));
        text.push_str(&self.section("Nodes", &nodes));
        text.push_str(&self.section("Replicas", &replicas));
        text.push_str(&self.events(Kind::Cluster, name, &filter)?);
        Ok(text)
    }

    /// Renders `rows` as an indented table under `title`.
    fn section<R: Row>(&self, title: &str, rows: &[R]) -> String {
        if rows.is_empty() {
            return format!("\n{title}: none\n");
        }
        let options = TableOptions { paint: self.paint, ..TableOptions::default() };
        let lines = render::table(rows, self.now).lines(options);
        let body: String = lines.iter().map(|line| format!("  {line}\n")).collect();
        format!("\n{title}:\n{body}")
    }

    /// Renders the latest events of an object. For an application, the warnings of its replicas are included.
    fn events(&self, kind: Kind, name: &str, filter: &Filter) -> Result<String, Failure> {
        let List { items: mut events, warnings, .. } = self.client.list::<EventView>("events", filter)?;
        let object = format!("{kind}/{name}");
        let replica_prefix = format!("replica/{name}/");
        events.retain(|event| {
            let includes_replica_event = kind == Kind::App && event.kind == EventType::Warning;
            event.object.to_string() == object
                || (includes_replica_event && event.object.to_string().starts_with(&replica_prefix))
        });
        events.retain(|event| !event.is_routine());
        let first = events.len().saturating_sub(EVENTS_SHOWN);
        Ok(self.section("Events", &events[first..]) + &warning_lines(&warnings))
    }
}

fn warning_lines(warnings: &[String]) -> String {
    warnings.iter().map(|warning| format!("  {}\n", clean(warning))).collect()
}

fn learned_summary(view: &RecommendationView) -> String {
    let without_week = if view.private_in.is_empty() { "nothing yet" } else { "private" };
    view.week.as_ref().map_or_else(|| without_week.to_owned(), weeks::summary)
}

fn app_fields(app: &AppView, now: WallTime) -> Fields {
    let clusters: Vec<String> = app.clusters.iter().map(ToString::to_string).collect();
    let (ready, wanted) = app.ready_of_wanted();
    Fields::default()
        .with("Name", &app.name)
        .with("Namespace", &app.namespace)
        .with("Uid", app.uid)
        .if_known("Home", app.home.clone())
        .if_known("Owner", app.object.as_ref().map(ToString::to_string))
        .if_known("Bypassed", app.object.as_ref().and_then(|object| object.bypass.clone()))
        .with("Status", app.status())
        .if_known("Health", app.health.map(|health| health.label().to_owned()))
        .with("Ready", format!("{ready}/{wanted}"))
        .with("Profile", app.profile)
        .with("Clusters", clusters.join(", "))
        .with("Generation", format!("{} ({} acted on)", app.generation, app.observed_generation))
        .with("Durable on", format!("{} members", app.durable_on))
        .with("Created", format!("{} ({} ago)", rfc3339(app.created_at), since(app.created_at, now)))
        .with("Energy", energy(&app.energy))
        .with("Carbon", carbon(&app.energy))
        .if_known("Last day", app.energy.last_day.as_ref().map(consumption))
}

/// Formats an application's carbon, of which private clusters keep their part.
fn carbon(energy: &EnergyView) -> String {
    match (energy.private_in.is_empty(), energy.total().carbon()) {
        (true, _) => energy.total().carbon_text(),
        (false, Some(carbon)) => format!("at least {carbon}"),
        (false, None) => "private".to_owned(),
    }
}

/// Formats energy and carbon: `12.3 kJ, 1.09 g`.
fn consumption(used: &Consumption) -> String {
    let carbon = if used.carbon().is_some() { used.carbon_text() } else { "carbon unknown".to_owned() };
    format!("{}, {carbon}", used.microjoules)
}

/// Formats a cluster's total, with the nodes that make it inexact. The errors are those of the straight line in
/// `codeco-bench power`.
fn cluster_energy(energy: &ClusterEnergy) -> String {
    let mut text = consumption(&energy.total);
    if energy.nodes_estimated > 0 {
        let _ = write!(
            text,
            "; estimated on {}, usually within 5 % and rarely beyond 13 %",
            counted(energy.nodes_estimated, "node")
        );
    }
    if energy.nodes_unknown > 0 {
        let _ = write!(text, "; unknown on {}", counted(energy.nodes_unknown, "node"));
    }
    text
}

/// Formats energy use by source of measurement, followed by the nodes (`CLUSTER/NODE`) that have no data:
/// `at least 12.3 kJ (10.1 kJ kepler, 2.2 kJ curve; unknown on c/n)`.
fn energy(energy: &EnergyView) -> String {
    let used = energy.used.iter().map(|used| format!("{} {}", used.microjoules, used.source));
    let mut parts = vec![used.collect::<Vec<_>>().join(", ")];
    if !energy.unknown_on.is_empty() {
        parts.push(format!("unknown on {}", energy.unknown_on.join(", ")));
    }
    if !energy.private_in.is_empty() && !energy.used.is_empty() {
        let clusters: Vec<String> = energy.private_in.iter().map(ToString::to_string).collect();
        parts.push(format!("private in {}", clusters.join(", ")));
    }
    parts.retain(|part| !part.is_empty());
    if parts.is_empty() { energy.to_string() } else { format!("{energy} ({})", parts.join("; ")) }
}

fn replica_fields(replica: &ReplicaView, now: WallTime) -> Fields {
    let stale = if replica.stale { " (stale: may be out of date)" } else { "" };
    Fields::default()
        .with("Name", format!("{}/{}-{}", replica.app, replica.service, replica.index))
        .with("Namespace", &replica.namespace)
        .with("Status", format!("{}{stale}", replica.status()))
        .with("Ready", if replica.ready { "yes" } else { "no" })
        .maybe("Cluster", replica.cluster.as_ref())
        .maybe("Node", replica.node.as_ref())
        .if_known("Sources", Some(replica.sources.join(", ")).filter(|names| !names.is_empty()))
        .maybe("Token", replica.token.as_ref())
        .maybe("Mandate", replica.mandate.as_ref())
        .maybe("Decision", replica.decision.as_ref())
        .with("Since", format!("{} ({} ago)", rfc3339(replica.since), since(replica.since, now)))
        .with("Restarts", replica.restarts)
        .if_known("Next run", replica.next_run_at.map(rfc3339))
        .maybe("Process", replica.pid.as_ref())
        .with("Message", &replica.message)
        .with("Seen", format!("{} ago", age(replica.age_ms)))
}

fn node_fields(node: &NodeView, now: WallTime) -> Fields {
    // The facts that are labels too are listed once, with their ages.
    let is_fact = |key: &str, value: &str| {
        let name = key.strip_prefix("fact/").or_else(|| key.starts_with("data-source/").then_some(key));
        node.facts.iter().any(|fact| Some(fact.name.as_str()) == name && fact.value == value)
    };
    let labels = node.labels.iter().filter(|(key, value)| !is_fact(key, value));
    let labels: Vec<String> = labels.map(|(name, value)| format!("{name}={value}")).collect();
    let expires = node.certificate_expires.map(|expiry| match expiry.0.checked_sub(now.0) {
        Some(left) => format!("{} ({} left)", rfc3339(expiry), age(left)),
        None => format!("{} (expired)", rfc3339(expiry)),
    });
    Fields::default()
        .with("Name", &node.name)
        .with("Cluster", &node.cluster)
        .with("Id", node.id)
        .with("Status", crate::render::nodes::status_labels(node).join(","))
        .with("Role", if node.lead { "lead" } else { "node" })
        .with("Capacity", &node.capacity)
        .with("Used", &node.used)
        .with("Free", &node.free)
        .with("Replicas", node.replicas)
        .with("Version", &node.version)
        .maybe("Address", node.address.as_ref())
        .maybe("Incarnation", node.incarnation.as_ref())
        .maybe("Certificate", expires.as_ref())
        .with("Labels", labels.join(", "))
        .if_known("Claims", node.claims.as_ref().map(|claims| claims.join(", ")))
        .with("Seen", format!("{} ago", age(node.age_ms)))
}

fn cluster_fields(cluster: &ClusterView) -> Fields {
    let reading = cluster.carbon_reading.clone().unwrap_or_default();
    let without_energy = if cluster.is_private() { "private" } else { "unknown" };
    Fields::default()
        .with("Name", &cluster.name)
        .with("Status", format!("{:?}", cluster.status))
        .maybe("Lead", cluster.lead.as_ref())
        .with("Term", cluster.term)
        .maybe(
            "Voters",
            cluster.electorate.as_ref().map(|e| format!("{}, version {}", voters(e), e.version)).as_ref(),
        )
        .with("Nodes", format!("{}/{} ready", cluster.nodes_ready, cluster.nodes))
        .with("Capacity", &cluster.capacity)
        .with("Free", &cluster.free)
        .with("Replicas", cluster.replicas)
        .with("Energy", cluster.energy.as_ref().map_or(without_energy.to_owned(), cluster_energy))
        .if_known("Applications", cluster.energy.as_ref().map(|energy| consumption(&energy.applications)))
        .if_known("Idle", cluster.energy.as_ref().map(|energy| consumption(&energy.idle)))
        .with(
            "Intensity",
            cluster.carbon_intensity.map_or("unknown".to_owned(), |grams| format!("{grams} g/kWh")),
        )
        .if_known("Carbon table", reading.table.map(|table| table.to_string()))
        .if_known("Carbon doubts", Some(reading.doubts.join("; ")).filter(|doubts| !doubts.is_empty()))
        .if_known("Carbon problem", reading.problem)
        .with("Seen", format!("{} ago", age(cluster.age_ms)))
}

/// Renders each fact with its source and maximum age.
fn facts(facts: &[FactView]) -> String {
    if facts.is_empty() {
        return "\nFacts: none received yet\n".to_owned();
    }
    let width = facts.iter().map(|fact| columns::width(&fact.name)).max().unwrap_or(0);
    let mut text = "\nFacts:\n".to_owned();
    for fact in facts {
        let source = format!("{:?}", fact.source).to_lowercase();
        let name = columns::fitted(&fact.name, width);
        let line = format!("{name}   {} ({source}, at most {} old)", fact.value, age(fact.age_ms));
        let _ = writeln!(text, "  {}", clean(&line));
    }
    text
}

fn conditions(conditions: &[Condition], now: WallTime) -> String {
    if conditions.is_empty() {
        return String::new();
    }
    let mut text = "\nConditions:\n".to_owned();
    for condition in conditions {
        let line = format!(
            "{}={:?} since {}: {}: {}",
            condition.kind,
            condition.status,
            since(condition.last_transition_time, now),
            condition.reason,
            condition.message
        );
        let _ = writeln!(text, "  {}", clean(&line));
    }
    text
}
