//! `codeco token`: creates join tokens and API tokens.

use clap::{ArgGroup, Args, Subcommand};
use codeco_hub::api::{ApiRole, ApiTokenRequest, TokenRequest};
use codeco_protocol::api::rfc3339;
use codeco_protocol::ids::{ClusterName, Role};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::MEMBERS_PER_TOKEN_MAX;

use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::{Output, Session};

/// Subcommands of `token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a join token for nodes or a hub, or an API token for a user or program.
    ///
    /// A join token can be used once, unless --nodes allows more nodes to join with it.
    Create(CreateArgs),
}

/// Arguments of `token create`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").required(true).args(["cluster", "hub", "api"])))]
pub(crate) struct CreateArgs {
    /// Create a join token for a node of this cluster.
    #[arg(long)]
    cluster: Option<ClusterName>,
    /// With --cluster: the first node that joins with the token founds the cluster's electorate and becomes
    /// its first lead. Use this only once per cluster: two founders would each follow their own lead.
    #[arg(long, requires = "cluster")]
    founds: bool,
    /// With --cluster: number of nodes that can join with the token.
    #[arg(long, requires = "cluster", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(MEMBERS_PER_TOKEN_MAX)))]
    nodes: u32,
    /// Create a join token for a hub.
    #[arg(long)]
    hub: bool,
    /// Create an API token with this role: viewer, operator or admin.
    #[arg(long, value_name = "ROLE", requires = "name")]
    api: Option<ApiRole>,
    /// Name of the API token's owner. It is shown when a request with the token is denied.
    #[arg(long, requires = "api")]
    name: Option<String>,
    /// Lifetime of a join token, such as 90s, 30m, 1h or 2d.
    #[arg(long, default_value = "1h", value_parser = seconds)]
    ttl: u64,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl TokenCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Create(args) = self;
        if args.name.is_some() && args.api.is_none() {
            return Err(Failure::usage("--name names an API token, and none is asked for")
                .next("with --cluster or --hub leave it out; for the API add --api ROLE"));
        }
        if let (Some(role), Some(name)) = (args.api, args.name) {
            let created = session.client()?.create_api_token(&ApiTokenRequest { name, role })?;
            if let Some(as_yaml) = args.output.yaml() {
                return session.write_value(&created, as_yaml);
            }
            writeln!(session.stdout, "{}", created.token)?;
            writeln!(
                session.stderr,
                "For {}, as {}; shown only now, so keep this output until it is saved",
                created.name, created.role
            )?;
            return Ok(());
        }
        let validity = match (&args.cluster, args.nodes) {
            (None, _) => "once, for a hub".to_owned(),
            (Some(cluster), 1) => format!("once, for a node of cluster {cluster}"),
            (Some(cluster), nodes) => format!("for {nodes} nodes of cluster {cluster}"),
        };
        let scope = args.cluster.map_or(Role::Hub, Role::Node);
        let token = session.client()?.create_token(&TokenRequest {
            scope,
            ttl_seconds: args.ttl,
            founds: args.founds,
            // `None` stands for a token that one member can use.
            members: (args.nodes != 1).then_some(args.nodes),
        })?;
        if let Some(as_yaml) = args.output.yaml() {
            return session.write_value(&token, as_yaml);
        }
        // Print only the token on standard output, for `$(codeco token create …)`.
        writeln!(session.stdout, "{}", token.token)?;
        let until = rfc3339(WallTime(token.expires_at));
        writeln!(session.stderr, "Works {validity}, until {until}; hubs: {}", token.hubs.join(", "))?;
        if args.founds {
            writeln!(session.stderr, "The first node that uses it founds the electorate of that cluster")?;
        }
        Ok(())
    }
}
