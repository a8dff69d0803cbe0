//! The option `--agent`: a client that asks one site in place of the hub. A private cluster shows its figures only so.

use std::fmt;
use std::str::FromStr;

use codeco_api::EndpointView;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{ClusterView, codes};
use codeco_protocol::ids::ClusterName;
use codeco_transport::identity::ExpectedPeer;

use super::{CALL_MAX, Client, LearnedMembers};
use crate::contexts::Context;
use crate::failure::{ExitClass, Failure};

/// The advice for an agent that cannot be asked.
pub(super) const WAYS_TO_AN_AGENT: &str = "on a node of the site, or through `ssh -L` or `kubectl port-forward` to \
    its port 7402, use `--agent https://127.0.0.1:7402`; other machines reach an agent that has `--api 0.0.0.0:7402`, \
    or the chart's `exposeApi=true`";

/// The value of `--agent`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChosenAgent {
    /// The first agent of this cluster that answers, among those that the context lists or has learned.
    OfCluster(ClusterName),
    /// The agent at this URL.
    At(String),
}

impl FromStr for ChosenAgent {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        if text.starts_with("https://") {
            return Ok(Self::At(text.trim_end_matches('/').to_owned()));
        }
        text.parse().map(Self::OfCluster).map_err(|_| {
            Failure::usage(format!("--agent is {text:?}, expected a cluster's name or https://HOST:PORT"))
        })
    }
}

impl fmt::Display for ChosenAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OfCluster(cluster) => write!(f, "an agent of cluster {cluster}"),
            Self::At(_) => f.write_str("an agent"),
        }
    }
}

impl ChosenAgent {
    pub(super) fn includes(&self, agent: &EndpointView) -> bool {
        match self {
            Self::OfCluster(cluster) => agent.cluster == *cluster,
            Self::At(server) => agent.server == *server,
        }
    }

    /// Returns the servers that get the token itself, each with the member that it must be. A learned agent is not
    /// among them, because a proof is enough for it.
    pub(super) fn listed<'a>(
        &'a self,
        context: &'a Context,
        learned: &[EndpointView],
    ) -> Vec<(&'a String, ExpectedPeer)> {
        match self {
            Self::OfCluster(cluster) => {
                context.members.iter().map(|server| (server, ExpectedPeer::NodeOf(cluster.clone()))).collect()
            }
            Self::At(_) if learned.iter().any(|agent| self.includes(agent)) => Vec::new(),
            Self::At(server) => vec![(server, ExpectedPeer::Any)],
        }
    }

    pub(super) fn unknown_to(&self, context: &Context) -> Failure {
        let message = format!("context {:?} does not know the address of {self}", context.name);
        Failure::new(ExitClass::Unreachable, codes::NODE_UNREACHABLE, message).next(WAYS_TO_AN_AGENT)
    }
}

impl Client {
    /// Creates a client that asks only the chosen agent. The hub is asked once for the address of a cluster's agent,
    /// if the context has none.
    pub(crate) fn at_agent(
        context: &Context,
        learned: &LearnedMembers,
        chosen: &ChosenAgent,
    ) -> Result<Self, Failure> {
        let is_known = learned.endpoints().iter().any(|agent| chosen.includes(agent));
        if is_known || matches!(chosen, ChosenAgent::At(_)) {
            return Self::at_known_agent(context, learned.endpoints(), chosen);
        }
        let hub = Self::new(context)?;
        // The context's own members may do without the hub.
        let agents = hub.agents_of_hub().unwrap_or_default();
        if let Some(agent) = agents.iter().find(|agent| chosen.includes(agent)) {
            learned.store(agents.clone());
            // This request waits until the agent accepts the token's proof. The command reports any other failure.
            let _ = hub.api_authority_of(agent.clone());
        } else if let ChosenAgent::OfCluster(cluster) = chosen
            // A listed member may be in a cluster that the hub has not heard of.
            && context.members.is_empty()
            && !agents.is_empty()
            && hub.lacks_cluster(cluster)
        {
            let message = format!("the hub knows no cluster {cluster}");
            let failure = Failure::new(ExitClass::Unreachable, codes::NODE_UNREACHABLE, message);
            return Err(failure.next("`codeco get clusters` lists the names that --agent accepts"));
        }
        Self::at_known_agent(context, &agents, chosen)
    }

    /// Returns `true` if the whole list of clusters is known, and lacks this one.
    fn lacks_cluster(&self, cluster: &ClusterName) -> bool {
        self.list_in_pages::<ClusterView>("clusters", &Filter::default())
            .is_ok_and(|list| list.warnings.is_empty() && list.items.iter().all(|it| it.name != *cluster))
    }

    /// Like `at_agent`, but looks only among `agents` and the context's members.
    pub(crate) fn at_known_agent(
        context: &Context,
        agents: &[EndpointView],
        chosen: &ChosenAgent,
    ) -> Result<Self, Failure> {
        Ok(Self::build_for(context, CALL_MAX, agents, Some(chosen))?.silent())
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    #[test]
    fn token_goes_to_no_address_that_the_hub_has_named() {
        let text = String::new;
        let context =
            Context { name: text(), server: text(), ca: text(), token: text(), members: Vec::new() };
        let server = "https://192.0.2.7:7402".to_owned();
        let learned = [EndpointView { cluster: "edge-1".parse().unwrap(), id: MemberId(7), server }];
        let listed = |text: &str| text.parse::<ChosenAgent>().unwrap().listed(&context, &learned).len();
        assert_eq!(["edge-1", "https://192.0.2.7:7402/", "https://192.0.2.8:7402"].map(listed), [0, 0, 1]);
    }
}
