//! The client commands, one per file.

mod actors;
mod apply;
mod audit;
mod brake;
mod bypass;
mod certs;
mod changes;
mod classes;
mod cluster;
pub(crate) mod context;
mod convert;
mod delete;
mod describe;
mod doctor;
pub(crate) mod drain;
mod edit;
mod electorate;
mod exec;
mod explain;
mod exposed;
pub(crate) mod fates;
mod fault;
mod forbidden;
mod get;
mod get_output;
pub(crate) mod graph;
pub(crate) mod history;
mod login;
mod logs;
mod manifests;
mod measure;
mod models;
mod node;
mod plain;
mod plan;
mod port_forward;
mod privacy;
mod problems;
mod queries;
mod rebalance;
mod receivers;
mod recommend;
mod repin;
mod replacing;
mod replica;
mod report;
mod restart;
mod rollout;
mod rules;
mod run;
pub(crate) mod scale;
mod shared_objects;
mod simulate;
mod site;
mod status;
mod succession;
mod take_over;
mod target;
mod token;
mod version;
mod wait;
mod waiting;
mod watch;

pub(crate) use context::read as read_text;
pub(crate) use manifests::to_yaml;

use clap::{Args, Subcommand};
use codeco_hub::api::MaintenanceMode;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::NAMESPACE_DEFAULT;
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::TrustClock;

use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, name_of, parse_arg};
use crate::render::Row;
use crate::session::Session;

/// Commands that talk to a hub.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create or update applications from CodecoApp or plain Kubernetes manifests.
    #[command(
        after_help = "Examples:\n  codeco apply -f shop.yaml --wait\n  codeco apply -R -f manifests/ -n shop"
    )]
    Apply(apply::ApplyArgs),
    /// Preview the changes that `apply` would make, and where each replica would be placed.
    Plan(plan::PlanArgs),
    /// Show the fields that `apply` would change. Exits with code 1 if there are any, and above 1 on errors.
    Diff(plan::DiffArgs),
    /// Edit the manifest of an application in $EDITOR, and apply it.
    Edit(edit::EditArgs),
    /// Wait until an application or a replica is ready, has completed or is deleted.
    #[command(after_help = "Examples:\n  codeco wait --for=condition=Ready app/shop --timeout 5m")]
    Wait(wait::WaitForArgs),
    /// Convert plain Kubernetes manifests into an application.
    ///
    /// It takes Deployments, StatefulSets, DaemonSets, Jobs and CronJobs, with their Services and ConfigMaps, and needs no fleet. The result goes to standard output, and all that could not be carried over to standard error.
    Convert(convert::ConvertArgs),
    /// Change the number of replicas of a service, or its autoscaling limits.
    Scale(scale::ScaleArgs),
    /// Restart the replicas of an application one at a time, or an actor of a member. A job's current run is stopped,
    /// and a new one starts.
    Restart(restart::RestartArgs),
    /// Run the jobs of an application once more, after any run that is under way. Other services are not touched.
    Run(run::RunArgs),
    /// List the recent revisions of an application and the fields changed in each.
    History(history::HistoryArgs),
    /// Roll an application back to an earlier revision. Its services keep their numbers of replicas.
    Rollback(history::RollbackArgs),
    /// Pin the images of an application to the digests that their tags have now. Only services with a moved tag are replaced.
    Repin(repin::RepinArgs),
    /// Follow, undo or restart a rollout, or plan an upgrade of the agents.
    #[command(subcommand)]
    Rollout(rollout::RolloutCommand),
    /// Run a command in a replica. With -it, it gets your input and a terminal.
    #[command(after_help = "Examples:\n  codeco exec -it shop/web-0 -- sh")]
    Exec(exec::ExecArgs),
    /// Forward local ports to a replica.
    PortForward(port_forward::PortForwardArgs),
    /// Mark a node as unschedulable.
    Cordon(drain::CordonArgs),
    /// Mark a node or cluster as schedulable again.
    Uncordon(drain::CordonArgs),
    /// Move all replicas off a node or cluster, and wait until they are gone.
    Drain(drain::DrainArgs),
    /// Delete applications.
    Delete(delete::DeleteArgs),
    /// Make the hub the home of an application whose home is permanently lost.
    ///
    /// Running replicas are not affected. If the former home is only disconnected, both homes make decisions
    /// and replicas can run twice.
    TakeOver(take_over::TakeOverArgs),
    /// Show the health of the fleet, and what needs attention.
    Status(status::StatusArgs),
    /// List apps, replicas (pods), nodes, clusters, events or other objects.
    #[command(
        after_help = "Examples:\n  codeco get apps -A --state degraded\n  codeco get pods -l tier=web -o name"
    )]
    Get(get::GetArgs),
    /// Show the details of an app, replica, node or cluster.
    #[command(after_help = "Examples:\n  codeco describe app/shop\n  codeco describe edge-1/node-2")]
    Describe(describe::DescribeArgs),
    /// Show the state of each replica of an application and the reasons for its placement.
    #[command(
        after_help = "Examples:\n  codeco explain app/shop\n  codeco explain shop/web-0 --why-not node/edge-1/node-2"
    )]
    Explain(explain::ExplainArgs),
    /// Show how sources, services, channels and nodes are connected, as text or for Graphviz.
    Graph(graph::GraphArgs),
    /// Recommend requests for services, from a week of their measured usage.
    Recommend(recommend::RecommendArgs),
    /// Show, promote, roll back and export the versions of the load model.
    #[command(subcommand)]
    Models(models::ModelsCommand),
    /// Remove nodes from the fleet.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Check the fleet for problems with UDP, MTU, clocks, disks, ports and certificates.
    Doctor(doctor::DoctorArgs),
    /// Measure the round trip and the bandwidth between two nodes, without filling their link.
    Measure(measure::MeasureArgs),
    /// Print the log of a replica, or the logs of all.
    #[command(after_help = "Examples:\n  codeco logs shop/web-0 --lines 20\n  codeco logs app/shop --all -f")]
    Logs(logs::LogsArgs),
    /// Manage join tokens for nodes and hubs, and API tokens for users and programs.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Sign in at the fleet's identity provider.
    Login(login::LoginArgs),
    /// Show or set the fleet's rules: who may run what, and where.
    #[command(subcommand)]
    Rules(rules::RulesCommand),
    /// Show which clusters are private, and all that does and does not leave them.
    Privacy(privacy::PrivacyArgs),
    /// Show who changed what and who was refused.
    Audit(audit::AuditArgs),
    /// Revoke a stolen site's access to the fleet.
    #[command(subcommand)]
    Site(site::SiteCommand),
    /// Replace the voters of a cluster that has permanently lost its quorum.
    #[command(subcommand)]
    Electorate(electorate::ElectorateCommand),
    /// List certificates with their subject, expiry, issuer and status.
    Certs(certs::CertsArgs),
    /// Revoke certificates.
    #[command(subcommand)]
    Cert(certs::CertCommand),
    /// Show or rotate the certificate authority.
    #[command(subcommand)]
    Ca(certs::CaCommand),
    /// Print the client and hub versions.
    Version(version::VersionArgs),
    /// Manage contexts, which select the hub and the credentials to use.
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Declare a cluster lost, or remove it.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Release the failover circuit breaker by confirming that missing nodes or clusters are gone.
    #[command(subcommand)]
    Brake(brake::BrakeCommand),
    /// Find a better overall placement for the replicas in each cluster, and optionally move them.
    Rebalance(rebalance::RebalanceArgs),
    /// Compare CODECO's placements with those of another scheduler.
    #[command(subcommand)]
    Report(report::ReportCommand),
    /// Simulate a fleet and its failures in virtual time, checking all invariants at every step.
    Simulate(simulate::SimulateArgs),
    /// Inject faults to test that the fleet survives them.
    #[command(subcommand)]
    Fault(fault::FaultCommand),
}

/// The commands that scripts run again and again. Building the parser of all takes as long as such a request.
#[derive(Debug, Subcommand)]
pub(crate) enum Frequent {
    Apply(apply::ApplyArgs),
    Get(get::GetArgs),
    Delete(delete::DeleteArgs),
}

impl From<Frequent> for Command {
    fn from(command: Frequent) -> Self {
        match command {
            Frequent::Apply(args) => Self::Apply(args),
            Frequent::Get(args) => Self::Get(args),
            Frequent::Delete(args) => Self::Delete(args),
        }
    }
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Apply(args) => args.run(session),
            Self::Plan(args) => args.run(session),
            Self::Diff(args) => args.run(session),
            Self::Edit(args) => args.run(session),
            Self::Wait(args) => args.run(session),
            Self::Convert(args) => args.run(session),
            Self::Scale(args) => args.run(session),
            Self::Restart(args) => args.run(session),
            Self::Run(args) => args.run(session),
            Self::History(args) => args.run(session),
            Self::Rollback(args) => args.run(session),
            Self::Repin(args) => args.run(session),
            Self::Rollout(command) => command.run(session),
            Self::Exec(args) => args.run(session),
            Self::PortForward(args) => args.run(session),
            Self::Cordon(args) => args.run(session, MaintenanceMode::Cordoned),
            Self::Uncordon(args) => args.run(session, MaintenanceMode::Open),
            Self::Drain(args) => args.run(session),
            Self::TakeOver(args) => args.run(session),
            Self::Delete(args) => args.run(session),
            Self::Status(args) => args.run(session),
            Self::Get(args) => args.run(session),
            Self::Describe(args) => args.run(session),
            Self::Explain(args) => args.run(session),
            Self::Graph(args) => args.run(session),
            Self::Recommend(args) => args.run(session),
            Self::Node(command) => command.run(session),
            Self::Doctor(args) => args.run(session),
            Self::Measure(args) => args.run(session),
            Self::Logs(args) => args.run(session),
            Self::Token(command) => command.run(session),
            Self::Login(args) => args.run(session),
            Self::Rules(command) => command.run(session),
            Self::Privacy(args) => args.run(session),
            Self::Audit(args) => args.run(session),
            Self::Site(command) => command.run(session),
            Self::Electorate(command) => command.run(session),
            Self::Certs(args) => args.run(session),
            Self::Cert(command) => command.run(session),
            Self::Ca(command) => command.run(session),
            Self::Version(args) => args.run(session),
            Self::Context(command) => command.run(session),
            Self::Cluster(command) => command.run(session),
            Self::Models(command) => command.run(session),
            Self::Brake(command) => command.run(session),
            Self::Rebalance(args) => args.run(session),
            Self::Report(command) => command.run(session),
            Self::Simulate(args) => args.run(session),
            Self::Fault(command) => command.run(session),
        }
    }
}

/// The `--namespace` option.
#[derive(Debug, Clone, Args)]
pub(crate) struct NamespaceArg {
    /// Namespace of the application.
    #[arg(short = 'n', long, default_value = NAMESPACE_DEFAULT)]
    namespace: String,
}

impl NamespaceArg {
    /// Builds a filter for this namespace and, optionally, one application.
    fn filter(&self, app: Option<&str>) -> Result<Filter, Failure> {
        let app = app.map(parse_arg).transpose()?;
        Ok(Filter { namespace: Some(parse_arg(&self.namespace)?), app, ..Filter::default() })
    }
}

/// Arguments that name one application.
#[derive(Debug, Clone, Args)]
pub(crate) struct AppArg {
    /// Application: NAME, app/NAME or deployment/NAME.
    #[arg(num_args = 1..=2, required = true, value_name = "app/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
}

impl AppArg {
    fn names(&self) -> Result<(Namespace, AppName), Failure> {
        let name = match &self.object[..] {
            [bare] if Kind::parse(bare.split('/').next().unwrap_or_default()).is_err() => bare.clone(),
            words => name_of(words, Kind::App)?,
        };
        // Messages print `NAMESPACE/NAME` outside the default namespace.
        let (namespace, name) = name.split_once('/').unwrap_or((&self.namespace.namespace, &name));
        Ok((parse_arg(namespace)?, parse_arg(name)?))
    }
}

/// Fetches the object with this name. Fails unless exactly one matches.
fn fetch_by_name<R: Row>(client: &Client, kind: Kind, name: &str) -> Result<R, Failure> {
    let list = client.list::<R>(R::PATH, &Filter::default())?;
    exactly_one(list.items.into_iter().filter(|item| item.matches_name(name)).collect(), kind, name)
}

/// Returns the only element of `found`, or an error for none or several.
fn exactly_one<R: Row>(mut found: Vec<R>, kind: Kind, name: &str) -> Result<R, Failure> {
    R::drop_superseded(&mut found);
    match (found.len(), found.pop()) {
        (1, Some(only)) => Ok(only),
        (0, _) | (_, None) => {
            let next = match kind {
                Kind::App => "check the name and -n with `codeco get apps -A`".to_owned(),
                _ => format!("codeco get {}", R::PATH),
            };
            Err(Failure::not_found(format!("{kind}/{name}")).next(next))
        }
        (count, _) => Err(Failure::usage(format!("{kind}/{name} matches {count} {}", R::PATH))
            .next(format!("write its full name: codeco get {}", R::PATH))),
    }
}

/// Returns this machine's wall-clock time.
fn now() -> WallTime {
    TrustClock::system().now()
}
