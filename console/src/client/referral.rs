//! Follows an agent's referral. Without a hub, a node takes some requests only through its own API.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use codeco_api::EndpointView;
use codeco_protocol::api::{Referral, codes};

use super::{ApiEndpoint, Client};
use crate::contexts::Context;
use crate::failure::Failure;

/// Maximum number of referrals in a row: to a cluster, and there to a node.
const REFERRALS_MAX: usize = 2;
/// Maximum number of agents that are tried for a referral to a cluster.
const TRIES_MAX: usize = 2;

/// The settings from which a client was built.
pub(super) struct Referrals {
    pub(super) context: Context,
    pub(super) call_max: Duration,
    /// The agents that the hub has named.
    pub(super) agents: Vec<EndpointView>,
}

/// Returns `true` for an address that a context would learn. Another machine's loopback is not this one's.
fn is_remote(server: &str) -> bool {
    let address = server.strip_prefix("https://").and_then(|address| address.parse::<SocketAddr>().ok());
    address
        .map(|address| address.ip().to_canonical())
        .is_some_and(|ip| !ip.is_loopback() && !ip.is_unspecified())
}

impl Client {
    /// Repeats a request where `refusal` says that it can be answered. The refusal stands if it says no such thing,
    /// or if nobody there can be asked.
    pub(super) fn follow_referral<T>(
        &self,
        mut refusal: Failure,
        call: &dyn Fn(&ApiEndpoint) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        for _ in 0..REFERRALS_MAX {
            let Some(referral) = refusal.body.ask_at.as_deref() else { break };
            let known = self.known_endpoints(referral);
            let new = if known.is_empty() { self.new_endpoint(referral) } else { None };
            let ask = |endpoint: &ApiEndpoint| {
                let writes_before = endpoint.writes.load(Ordering::Relaxed);
                match call(endpoint) {
                    Err(_) if endpoint.writes.load(Ordering::Relaxed) == writes_before => None,
                    // The token is good, because the first agent has taken it. This one cannot check its proof.
                    Err(error) if error.body.code == codes::UNAUTHENTICATED.as_str() => None,
                    answer => Some(answer),
                }
            };
            match known.into_iter().chain(&new).find_map(ask) {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(next)) => refusal = next,
                None => break,
            }
        }
        Err(refusal)
    }

    fn known_endpoints(&self, referral: &Referral) -> Vec<&ApiEndpoint> {
        let servers: Vec<&String> = match &referral.agent {
            Some(agent) => vec![&agent.server],
            None => {
                let agents = self.referrals.agents.iter().filter(|agent| agent.cluster == referral.cluster);
                agents.map(|agent| &agent.server).take(TRIES_MAX).collect()
            }
        };
        let endpoint_of = |server: &String| self.endpoints.iter().find(|endpoint| endpoint.server == *server);
        servers.into_iter().filter_map(endpoint_of).collect()
    }

    /// Returns an endpoint for an agent that the context does not know. Like a learned one, it must show the
    /// certificate of its id, and gets a proof in place of the token.
    fn new_endpoint(&self, referral: &Referral) -> Option<ApiEndpoint> {
        let agent = referral.agent.as_ref().filter(|agent| is_remote(&agent.server))?;
        let agent =
            EndpointView { cluster: referral.cluster.clone(), id: agent.id, server: agent.server.clone() };
        let context = Context { members: Vec::new(), ..self.referrals.context.clone() };
        let mut client = Self::build(&context, self.referrals.call_max, &[agent]).ok()?;
        client.endpoints.pop().filter(|endpoint| endpoint.is_learned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_agent_is_asked_only_at_an_address_of_another_machine() {
        assert!(is_remote("https://192.0.2.7:7402") && is_remote("https://[2001:db8::7]:7402"));
        let local = ["https://127.0.0.1:7402", "https://0.0.0.0:7402", "https://[::ffff:127.0.0.1]:7402"];
        for server in local.into_iter().chain(["https://example.org:7402", "http://192.0.2.7:7402"]) {
            assert!(!is_remote(server), "{server}");
        }
    }
}
