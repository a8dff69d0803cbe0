//! `codeco setup invite`: join tokens, and the command that uses one.

use clap::Args;
use codeco_fabric::process::HubAddress;
use codeco_hub::api::{TokenRequest, TokenView};
use codeco_hub::fleet::{Filter, NewToken};
use codeco_protocol::api::{codes, rfc3339};
use codeco_protocol::ids::{ClusterName, Role};
use codeco_protocol::units::WallTime;
use codeco_transport::identity::MEMBERS_PER_TOKEN_MAX;

use super::address::parse_hub;
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::Session;
use crate::shell_word::quoted;

const TTL_SECONDS: u64 = 3_600;

/// Arguments of `setup invite`.
#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Cluster that the machines join. A new name makes a new cluster, one for each site.
    cluster: ClusterName,
    /// Number of machines that can use the command.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(MEMBERS_PER_TOKEN_MAX)))]
    nodes: u32,
    /// The machines are behind NAT: they reach the hub, but cannot be reached from outside their site.
    #[arg(long)]
    behind_nat: bool,
    /// Address at which the machines reach the hub [default: the one on which it listens].
    #[arg(long, value_parser = parse_hub, value_name = "HOST[:PORT]")]
    hub: Option<HubAddress>,
    /// Time for which the command works, such as 30m or 2d [default: 1h].
    #[arg(long, value_parser = seconds)]
    ttl: Option<u64>,
}

impl InviteArgs {
    pub(super) fn for_one(cluster: ClusterName, hub: HubAddress) -> Self {
        Self { cluster, nodes: 1, behind_nat: false, hub: Some(hub), ttl: None }
    }

    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let token = self.token_that_may_found(session)?;
        self.print(&token, session)
    }

    /// Makes a token for a cluster that has had a leader.
    pub(super) fn token(&self, session: &Session<'_>) -> Result<NewToken, Failure> {
        session.client()?.create_token(&self.request())
    }

    /// Makes a token whose first node founds the cluster, if that is new.
    pub(super) fn token_that_may_found(&self, session: &mut Session<'_>) -> Result<NewToken, Failure> {
        let client = session.client()?;
        let earlier = client.list::<TokenView>("tokens", &Filter::default())?.items;
        let token = match client.create_token(&TokenRequest { founds: true, ..self.request() }) {
            Err(refusal) if refusal.body.code == codes::ELECTORATE_EXISTS.as_str() => {
                return self.token(session);
            }
            answer => answer?,
        };
        let role = format!("cluster/{}", self.cluster);
        for TokenView { name, .. } in earlier.iter().filter(|open| open.kind == "join" && open.role == role) {
            // Two founders would each follow their own lead.
            client.revoke_token(name)?;
            writeln!(
                session.stderr,
                "the earlier token {name} is revoked, so that {role} is founded only once"
            )?;
        }
        Ok(token)
    }

    fn request(&self) -> TokenRequest {
        TokenRequest {
            scope: Role::Node(self.cluster.clone()),
            ttl_seconds: self.ttl.unwrap_or(TTL_SECONDS),
            founds: false,
            members: (self.nodes != 1).then_some(self.nodes),
        }
    }

    pub(super) fn print(&self, token: &NewToken, session: &mut Session<'_>) -> Result<(), Failure> {
        let hub = self.hub.as_ref().map(HubAddress::to_string).or_else(|| token.hubs.first().cloned());
        let hub =
            hub.filter(|hub| !hub.parse().is_ok_and(|at: std::net::SocketAddr| at.ip().is_unspecified()));
        if hub.is_none() {
            session.warn(&["the hub names no address of its own: put one in place of HUB".to_owned()])?;
        }
        let hub = quoted(hub.as_deref().unwrap_or("HUB"));
        let machines = match self.nodes {
            1 => "one machine".to_owned(),
            count => format!("up to {count} machines"),
        };
        let (cluster, until) = (&self.cluster, rfc3339(WallTime(token.expires_at)));
        let nat = if self.behind_nat { " --behind-nat" } else { "" };
        writeln!(session.stdout, "To add {machines} to {cluster}, run this there as root, before {until}:")?;
        Ok(writeln!(session.stdout, "  CODECO_JOIN={} codeco setup node --hub {hub}{nat}", token.token)?)
    }
}
