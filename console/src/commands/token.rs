//! `codeco token`: creates, lists and revokes join tokens and API tokens.

use clap::{ArgGroup, Args, Subcommand};
use codeco_hub::api::{ApiRole, ApiTokenRequest, PodSecurity, TokenRequest, TokenScope, TokenView};
use codeco_hub::fleet::Filter;
use codeco_protocol::api::rfc3339;
use codeco_protocol::ids::{ClusterName, Namespace, Role};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::MEMBERS_PER_TOKEN_MAX;

use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::render::{Cell, Column, Table, TableOptions};
use crate::session::{Output, Session};

/// Lifetime of a join token without `--ttl`, in seconds.
const JOIN_TTL_DEFAULT: u64 = 3_600;
const COLUMNS: &[Column] = &[
    Column::new("NAME"),
    Column::new("KIND"),
    Column::new("ROLE"),
    Column::new("LIMITS"),
    Column::new("ENDS"),
];

/// Subcommands of `token`.
#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a join token for nodes or a hub, or an API token for a user or program.
    ///
    /// A join token can be used once, unless --nodes allows more nodes to join with it.
    Create(CreateArgs),
    /// List the API tokens, and the join tokens that can still be used.
    List {
        /// Output format.
        #[arg(short, long, value_enum, default_value_t)]
        output: Output,
    },
    /// Revoke a token. Agents refuse an API token once the hub has told them.
    Revoke {
        /// Name of an API token, or id of a join token, as `token list` shows it.
        name: String,
    },
}

/// Arguments of `token create`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").required(true).args(["cluster", "hub", "api"])))]
pub(crate) struct CreateArgs {
    /// Create a join token for a node of this cluster.
    #[arg(long)]
    cluster: Option<ClusterName>,
    /// With --cluster: the first node that joins with the token becomes the cluster's first voter and leader. Use
    /// this only once per cluster: two founders would each follow their own leader.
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
    /// Name of the API token's owner. It appears in the audit trail.
    #[arg(long, requires = "api")]
    name: Option<String>,
    /// With --api: confine the token to these namespaces [default: the whole fleet].
    #[arg(short = 'n', long = "namespace", conflicts_with_all = ["cluster", "hub"], value_delimiter = ',', value_name = "NAMESPACE")]
    namespaces: Vec<Namespace>,
    /// With --api: the level that its applications must meet [default: baseline with --namespace, else
    /// privileged].
    #[arg(long, conflicts_with_all = ["cluster", "hub"], value_enum, value_name = "LEVEL")]
    pod_security: Option<PodSecurity>,
    /// Lifetime of the token, such as 90s, 30m, 1h or 2d [default: 1h for a join token; an API token does not expire].
    #[arg(long, value_parser = seconds)]
    ttl: Option<u64>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl TokenCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        match self {
            Self::Create(args) => args.run(session),
            Self::List { output } => list(output, session),
            Self::Revoke { name } => {
                session.client()?.revoke_token(&name)?;
                Ok(writeln!(session.stdout, "token/{name} revoked")?)
            }
        }
    }
}

/// Describes the namespaces and pod security level of a token, if it has any.
fn limits(scope: &TokenScope) -> Option<String> {
    let namespaces: Vec<&str> = scope.namespaces.iter().map(Namespace::as_str).collect();
    let namespaces = (!namespaces.is_empty()).then(|| format!("namespace {}", namespaces.join(",")));
    let all: Vec<String> =
        namespaces.into_iter().chain(scope.baseline.then(|| "baseline pods".to_owned())).collect();
    (!all.is_empty()).then(|| all.join(", "))
}

fn list(output: Output, session: &mut Session<'_>) -> Result<(), Failure> {
    let tokens = session.client()?.list::<TokenView>("tokens", &Filter::default())?;
    if let Some(as_yaml) = output.yaml() {
        return session.write_value(&tokens, as_yaml);
    }
    let row = |TokenView { name, kind, role, scope }: &TokenView| {
        let end = match scope.expires_at {
            None => "never".to_owned(),
            Some(_) if scope.is_expired(super::now()) => "expired".to_owned(),
            Some(end) => rfc3339(end),
        };
        vec![
            Cell::new(name),
            Cell::new(kind),
            Cell::new(role),
            Cell::maybe(limits(scope).as_ref()),
            Cell::new(end),
        ]
    };
    let table = Table { columns: COLUMNS, rows: tokens.items.iter().map(row).collect() };
    Ok(session.stdout.write_all(table.render(TableOptions::default()).as_bytes())?)
}

impl CreateArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.name.is_some() && self.api.is_none() {
            return Err(Failure::usage("--name names an API token, and none is asked for")
                .next("with --cluster or --hub leave it out; for the API add --api ROLE"));
        }
        if let (Some(role), Some(name)) = (self.api, self.name) {
            let (ttl_seconds, namespaces, pod_security) = (self.ttl, self.namespaces, self.pod_security);
            let request = ApiTokenRequest { name, role, ttl_seconds, namespaces, pod_security };
            let created = session.client()?.create_api_token(&request)?;
            session.warn(&created.warnings)?;
            if let Some(as_yaml) = self.output.yaml() {
                return session.write_value(&created, as_yaml);
            }
            writeln!(session.stdout, "{}", created.token)?;
            let end = created.scope.expires_at.map(|end| format!("until {}", rfc3339(end)));
            let limits = limits(&created.scope)
                .into_iter()
                .chain(end)
                .fold(String::new(), |all, limit| all + ", " + &limit);
            writeln!(
                session.stderr,
                "For {}, as {}{limits}; shown only now, so keep this output until it is saved",
                created.name, created.role
            )?;
            return Ok(());
        }
        let validity = match (&self.cluster, self.nodes) {
            (None, _) => "once, for a hub".to_owned(),
            (Some(cluster), 1) => format!("once, for a node of cluster {cluster}"),
            (Some(cluster), nodes) => format!("for {nodes} nodes of cluster {cluster}"),
        };
        let scope = self.cluster.map_or(Role::Hub, Role::Node);
        let token = session.client()?.create_token(&TokenRequest {
            scope,
            ttl_seconds: self.ttl.unwrap_or(JOIN_TTL_DEFAULT),
            founds: self.founds,
            // `None` stands for a token that one member can use.
            members: (self.nodes != 1).then_some(self.nodes),
        })?;
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&token, as_yaml);
        }
        // Print only the token on standard output, for `$(codeco token create …)`.
        writeln!(session.stdout, "{}", token.token)?;
        let until = rfc3339(WallTime(token.expires_at));
        writeln!(session.stderr, "Works {validity}, until {until}; hubs: {}", token.hubs.join(", "))?;
        if self.founds {
            writeln!(session.stderr, "The first node that uses it becomes the first voter of that cluster")?;
        }
        Ok(())
    }
}
