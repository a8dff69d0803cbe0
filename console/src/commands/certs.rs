//! `codeco certs`, `codeco cert` and `codeco ca`: certificates, revocation and the certificate authority.

use clap::{Args, Subcommand};
use codeco_api::fleet::Filter;
use codeco_api::{EndpointView, RevokeRequest, routes};
use codeco_protocol::api::{CaView, List, NodeView, codes};

use super::get::GetArgs;
use crate::client::Client;
use crate::failure::{ExitClass, Failure};
use crate::object::parse_arg;
use crate::render::clean;
use crate::session::{Output, Session};

/// Arguments of `certs`.
#[derive(Debug, Args)]
pub(crate) struct CertsArgs {
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl CertsArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        GetArgs::certs(self.output).run(session)
    }
}

/// Subcommands of `cert`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Revoke a single certificate, or a member and all the certificates it has issued.
    ///
    /// Its connections are closed, its certificates are not renewed, and the authority notifies every member.
    /// This cannot be undone: a revoked node needs a new join token to rejoin.
    Revoke(RevokeArgs),
}

/// Arguments of `cert revoke`.
#[derive(Debug, Args)]
pub(crate) struct RevokeArgs {
    /// Node (CLUSTER/NODE), member id, or certificate serial number to revoke.
    #[arg(value_name = "NODE|SERIAL")]
    target: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl CertCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let Self::Revoke(args) = self;
        let target = args.target.strip_prefix("node/").unwrap_or(&args.target).to_owned();
        let revoked = session.client()?.revoke(&RevokeRequest { target })?;
        if let Some(as_yaml) = args.output.yaml() {
            return session.write_value(&revoked, as_yaml);
        }
        // `revoked.what` names the target, and `revoked.before` is `true` if it was already revoked.
        let outcome = if revoked.before { "was revoked before" } else { "revoked" };
        writeln!(session.stdout, "{} {outcome}", revoked.what)?;
        // `revoked.trust` is the version of the revocation list that holds this revocation.
        writeln!(
            session.stderr,
            "Every member has received it once `codeco get certs -o wide` shows TRUST {}",
            revoked.trust
        )?;
        Ok(())
    }
}

/// Subcommands of `ca`.
#[derive(Debug, Subcommand)]
pub(crate) enum CaCommand {
    /// Show the certificate authority and the progress of a rotation.
    Status(CaArgs),
    /// Rotate the certificate authority.
    ///
    /// The new authority is announced to all members, then all members get new certificates, and then the old
    /// authority is dropped. Each step waits for every member. No connection is interrupted.
    Rotate(CaArgs),
    /// Print the CA certificate with which curl and other ordinary clients verify the API of the hub or of one node.
    ///
    /// That member needs --api-name. The CA is its own, and outlasts renewals and rotations.
    Api(ApiCaArgs),
}

/// Arguments of `ca api`.
#[derive(Debug, Args)]
pub(crate) struct ApiCaArgs {
    /// Print the CA of this node's API [default: the hub].
    #[arg(long, value_name = "CLUSTER/NODE")]
    node: Option<String>,
    /// URL of that node's API [default: the one that the hub lists].
    #[arg(long, value_name = "https://HOST:PORT", requires = "node")]
    server: Option<String>,
}

impl ApiCaArgs {
    fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        let authority = match &self.node {
            Some(node) => client.api_authority_of(endpoint_of(&client, node, self.server)?)?,
            None => client.api_authority_of_hub()?,
        };
        writeln!(session.stderr, "This authority has certified {}", clean(&authority.names.join(", ")))?;
        for line in authority.certificate.lines() {
            writeln!(session.stdout, "{}", clean(line))?;
        }
        Ok(())
    }
}

/// Asks the hub for a node's id and API. An agent could name its own id for that node.
fn endpoint_of(client: &Client, node: &str, server: Option<String>) -> Result<EndpointView, Failure> {
    let (cluster, name) =
        node.split_once('/').ok_or_else(|| Failure::usage("--node: expected CLUSTER/NODE"))?;
    let filter =
        Filter { cluster: Some(parse_arg(cluster)?), node: Some(parse_arg(name)?), ..Filter::default() };
    let listed: List<EndpointView> = client.list(&routes::LIST_ENDPOINTS.path(&[]), &Filter::default())?;
    let nodes: List<NodeView> = client.list("nodes", &filter)?;
    if !client.is_at_hub() {
        return Err(Failure::new(
            ExitClass::Unreachable,
            codes::UNREACHABLE,
            "only the hub can vouch for a node's id",
        )
        .next("copy the file api-ca.pem from that node's state folder"));
    }
    let found = nodes.items.into_iter().max_by_key(|view| view.ready);
    let found = found.ok_or_else(|| Failure::not_found(format!("node/{node}")))?;
    let advertised = listed.items.into_iter().find(|endpoint| endpoint.id == found.id);
    let server = server.or(advertised.map(|endpoint| endpoint.server)).ok_or_else(|| {
        Failure::usage(format!("the hub lists no API of {node}")).next("name it with --server")
    })?;
    Ok(EndpointView { cluster: found.cluster, id: found.id, server })
}

/// Arguments of `ca status` and `ca rotate`.
#[derive(Debug, Args)]
pub(crate) struct CaArgs {
    /// Output format.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
}

impl CaCommand {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (args, ca) = match self {
            Self::Api(args) => return args.run(session),
            Self::Status(args) => (args, session.client()?.ca()?),
            Self::Rotate(args) => {
                let client = session.client()?;
                let ca = client.rotate_ca()?;
                // Keep this context trusting the hub once the hub presents a certificate from the new
                // authority. An agent that answers in its place has no say in that.
                if client.is_at_hub() {
                    session.trust(&ca.certificates)?;
                }
                (args, ca)
            }
        };
        if let Some(as_yaml) = args.output.yaml() {
            return session.write_value(&ca, as_yaml);
        }
        Ok(write!(session.stdout, "{}", render_ca_status(&ca))?)
    }
}

/// Renders the authority and the step of its rotation, which the output calls a hand-over.
fn render_ca_status(ca: &CaView) -> String {
    let rotation_step = match ca.handover.as_str() {
        "none" => "no hand-over is under way",
        "madeKnown" => "the new authority is being made known to all members",
        _ => "all members get new certificates",
    };
    let mut text = format!("authority   {}\nhand-over   {rotation_step}\n", ca.authority);
    for other in ca.trusted.iter().filter(|other| **other != ca.authority) {
        text.push_str(&format!("also        {other} is trusted\n"));
    }
    text.push_str(&format!("revoked     {} (list of version {})\n", ca.revocations, ca.trust));
    if !ca.awaited.is_empty() {
        let heading = "waits for members that lag behind; revoke those that will not come back";
        text.push_str(&format!("{heading}:\n"));
        for member in &ca.awaited {
            text.push_str(&format!("  {}\n", clean(member)));
        }
    }
    text
}
