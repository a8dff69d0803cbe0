//! The commands, each in a file.

mod apply;
mod brake;
mod certs;
mod cluster;
mod context;
mod delete;
mod describe;
mod doctor;
mod drain;
mod electorate;
mod exec;
mod explain;
mod fault;
mod get;
mod history;
mod logs;
mod manifests;
mod node;
mod plan;
mod rebalance;
mod replica;
mod report;
mod restart;
mod scale;
mod simulate;
mod take_over;
mod token;
mod version;
mod waiting;

pub(crate) use context::read as read_text;

use clap::{Args, Subcommand};
use codeco_hub::api::UpkeepWish;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::NAMESPACE_DEFAULT;
use codeco_protocol::ids::{AppName, Namespace};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::TrustClock;

use crate::client::Client;
use crate::failure::Failure;
use crate::object::{Kind, checked, name_of};
use crate::render::Row;
use crate::session::Session;

/// Commands that talk to a hub.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Apply the applications of files: create them or change them.
    Apply(apply::ApplyArgs),
    /// Show what applying files would change, and where each replica would go. Nothing is changed.
    Plan(plan::PlanArgs),
    /// Change the number of replicas of a service.
    Scale(scale::ScaleArgs),
    /// Replace the copies of an application one after the other, or run a job again.
    Restart(restart::RestartArgs),
    /// List the last versions of an application, and the fields that each has changed.
    History(history::HistoryArgs),
    /// Apply an earlier version of an application again.
    Rollback(history::RollbackArgs),
    /// Run a command in a replica, and print its output.
    Exec(exec::ExecArgs),
    /// Keep new work away from a node.
    Cordon(drain::PlaceArgs),
    /// Let work come again to a node or a cluster.
    Uncordon(drain::PlaceArgs),
    /// Move all work off a node or a cluster, and wait until that is done.
    Drain(drain::DrainArgs),
    /// Delete applications.
    Delete(delete::DeleteArgs),
    /// Make the hub the home of an application whose home will not return.
    ///
    /// Nothing that runs is touched. If the former home is only cut off, both decide, and replicas may run twice.
    TakeOver(take_over::TakeOverArgs),
    /// List apps, replicas, nodes, clusters, events, decisions, actors, links, certs or models.
    Get(get::GetArgs),
    /// Show everything about one app, replica, node or cluster.
    Describe(describe::DescribeArgs),
    /// Show the state of each replica, and why it is where it is.
    Explain(explain::ExplainArgs),
    /// Remove nodes that are gone.
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// Look for what keeps a fleet from working: UDP, MTU, clocks, disks, ports, certificates.
    Doctor(doctor::DoctorArgs),
    /// Print the log of a replica.
    Logs(logs::LogsArgs),
    /// Make tokens with which nodes and hubs join, and people and programs use the API.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Replace the voters of a cluster whose majority is lost for good.
    #[command(subcommand)]
    Electorate(electorate::ElectorateCommand),
    /// List certificates: whose, until when, from whom, and how they stand.
    Certs(certs::CertsArgs),
    /// Revoke certificates.
    #[command(subcommand)]
    Cert(certs::CertCommand),
    /// Show or rotate the certificate authority.
    #[command(subcommand)]
    Ca(certs::CaCommand),
    /// Print the versions of this command and of the hub.
    Version(version::VersionArgs),
    /// List and choose hubs to talk to.
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Declare a cluster lost, or remove it.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Release brakes: say that what is missing is gone.
    #[command(subcommand)]
    Brake(brake::BrakeCommand),
    /// Find better places for what runs in clusters, all replicas together, and move them there if told to.
    Rebalance(rebalance::RebalanceArgs),
    /// Compare with another scheduler.
    #[command(subcommand)]
    Report(report::ReportCommand),
    /// Play whole fleets and what goes wrong in them, in virtual time, and check every promise at every step.
    Simulate(simulate::SimulateArgs),
    /// Cause faults, to see that they are survived.
    #[command(subcommand)]
    Fault(fault::FaultCommand),
}

impl Command {
    /// Does it.
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Apply(args) => args.run(session),
            Self::Plan(args) => args.run(session),
            Self::Scale(args) => args.run(session),
            Self::Restart(args) => args.run(session),
            Self::History(args) => args.run(session),
            Self::Rollback(args) => args.run(session),
            Self::Exec(args) => args.run(session),
            Self::Cordon(args) => args.run(session, UpkeepWish::Cordoned),
            Self::Uncordon(args) => args.run(session, UpkeepWish::Open),
            Self::Drain(args) => args.run(session),
            Self::TakeOver(args) => args.run(session),
            Self::Delete(args) => args.run(session),
            Self::Get(args) => args.run(session),
            Self::Describe(args) => args.run(session),
            Self::Explain(args) => args.run(session),
            Self::Node(command) => command.run(session),
            Self::Doctor(args) => args.run(session),
            Self::Logs(args) => args.run(session),
            Self::Token(command) => command.run(session),
            Self::Electorate(command) => command.run(session),
            Self::Certs(args) => args.run(session),
            Self::Cert(command) => command.run(session),
            Self::Ca(command) => command.run(session),
            Self::Version(args) => args.run(session),
            Self::Context(command) => command.run(session),
            Self::Cluster(command) => command.run(session),
            Self::Brake(command) => command.run(session),
            Self::Rebalance(args) => args.run(session),
            Self::Report(command) => command.run(session),
            Self::Simulate(args) => args.run(session),
            Self::Fault(command) => command.run(session),
        }
    }
}

/// `-n`.
#[derive(Debug, Clone, Args)]
pub(crate) struct NamespaceArg {
    /// Namespace of the application.
    #[arg(short = 'n', long, default_value = NAMESPACE_DEFAULT)]
    namespace: String,
}

impl NamespaceArg {
    /// A filter for this namespace, and perhaps for one application.
    fn filter(&self, app: Option<&str>) -> Result<Filter, Failure> {
        let app = app.map(checked).transpose()?;
        Ok(Filter { namespace: Some(checked(&self.namespace)?), app, ..Filter::default() })
    }
}

/// One application.
#[derive(Debug, Clone, Args)]
pub(crate) struct AppArg {
    /// app/NAME or app NAME.
    #[arg(num_args = 1..=2, required = true, value_name = "app/NAME")]
    object: Vec<String>,
    #[command(flatten)]
    namespace: NamespaceArg,
}

impl AppArg {
    fn names(&self) -> Result<(Namespace, AppName), Failure> {
        Ok((checked(&self.namespace.namespace)?, checked(&name_of(&self.object, Kind::App)?)?))
    }
}

/// The object of this name, or why there is not exactly one.
fn one_called<R: Row>(client: &Client, kind: Kind, name: &str) -> Result<R, Failure> {
    let list = client.list::<R>(R::PATH, &Filter::default())?;
    only(list.items.into_iter().filter(|item| item.is_called(name)).collect(), kind, name)
}

fn only<R: Row>(mut found: Vec<R>, kind: Kind, name: &str) -> Result<R, Failure> {
    match (found.len(), found.pop()) {
        (1, Some(only)) => Ok(only),
        (0, _) | (_, None) => {
            Err(Failure::not_found(format!("{kind}/{name}")).next(format!("codeco get {}", R::PATH)))
        }
        (count, _) => Err(Failure::usage(format!("{kind}/{name} names {count} {}", R::PATH))
            .next(format!("write its full name: codeco get {}", R::PATH))),
    }
}

fn now() -> WallTime {
    TrustClock::system().now()
}
