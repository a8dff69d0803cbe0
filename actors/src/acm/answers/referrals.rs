//! Requests that an agent may not pass on. It names the agent whose own API can take them, and the client asks there.
//!
//! That agent checks the token itself, so no cluster has to trust another cluster's authorization.

use std::net::SocketAddr;

use codeco_api::fleet::{ApiError, Filter};
use codeco_protocol::api::{NodeStatus, NodeView, Referral, ReferredAgent, codes};
use codeco_protocol::ids::{ClusterName, MemberId};

use super::fleet::{MemberFleet, error};
use super::known_nodes::pick_node;
use super::survey::Survey;
use crate::acm::access::api_address;

/// The agents from which a node takes a request. It takes every request from a hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TakenFrom {
    /// Those of its own cluster.
    OwnCluster,
    /// None but itself, for a client of its own API.
    Itself,
}

/// Builds the refusal of a request that the client may repeat elsewhere.
fn referral(object: String, message: String, next: &str, to: Referral) -> ApiError {
    let mut refusal = error(503, codes::NODE_UNREACHABLE, Some(object), message, next);
    refusal.body.ask_at = Some(Box::new(to));
    refusal
}

/// Builds the refusal of a request about a cluster of which this agent has no report. The client may know an agent
/// there.
pub(super) fn unreported(cluster: &ClusterName, message: String) -> ApiError {
    let next = "ask again when `codeco get clusters` shows it, or when a hub answers";
    referral(format!("cluster/{cluster}"), message, next, Referral { cluster: cluster.clone(), agent: None })
}

fn refer_if_unknown(survey: &Survey, cluster: &ClusterName) -> Result<(), ApiError> {
    survey.warnings(Some(cluster)).pop().map_or(Ok(()), |message| Err(unreported(cluster, message)))
}

impl MemberFleet {
    /// Finds a node by name, and returns its id and `CLUSTER/NODE`. Among namesakes in a cluster, the one that lives
    /// wins.
    pub(super) async fn find_node(&self, member: &str) -> Result<(MemberId, String), ApiError> {
        let node = self.node_named(member).await?;
        Ok((node.id, format!("{}/{}", node.cluster, node.name)))
    }

    /// Like `find_node`, for a request that the node does not take from every member. Fails with a referral if this
    /// member cannot make it.
    pub(super) async fn find_node_for(
        &self,
        member: &str,
        taken_from: TakenFrom,
    ) -> Result<(MemberId, String), ApiError> {
        let node = self.node_named(member).await?;
        let name = format!("{}/{}", node.cluster, node.name);
        let shared_state = &self.member.shared_state;
        let is_neighbour =
            shared_state.own.cluster() == Some(&node.cluster) && shared_state.link(node.id).is_some();
        if shared_state.own.is_hub()
            || shared_state.own.id == node.id
            || (taken_from == TakenFrom::OwnCluster && is_neighbour)
        {
            return Ok((node.id, name));
        }
        let object = format!("node/{name}");
        let senders = match taken_from {
            TakenFrom::OwnCluster => "from a hub or a connected node of its cluster",
            TakenFrom::Itself => "from a hub",
        };
        let rule = format!("node {name} takes this request only {senders}, or through its own API");
        let agent = self.agent_to_ask(&node).await;
        let (message, next) = match &agent {
            _ if node.status == NodeStatus::Unknown => {
                (format!("node {name} is unreachable"), "ask again when `codeco get nodes` shows it Ready")
            }
            Some(agent) => (
                format!("{rule} at {}", agent.server),
                "repeat the command on a machine that reaches that address, or when a hub answers",
            ),
            None => {
                let next = "repeat the command when a hub answers; an agent serves the API with --api";
                return Err(error(
                    503,
                    codes::NODE_UNREACHABLE,
                    Some(object),
                    format!("{rule}, and it serves none"),
                    next,
                ));
            }
        };
        // A node that this agent does not hear may be cut off, and still be within the client's reach.
        Err(referral(object, message, next, Referral { cluster: node.cluster, agent }))
    }

    /// Finds the member for a request that only a hub may make of another process. `None` stands for this one.
    pub(super) async fn find_other_process(
        &self,
        member: &str,
    ) -> Result<Option<(MemberId, String)>, ApiError> {
        let own = &self.member.shared_state.own;
        if own.is_hub() && member == self.member.name {
            return Ok(None);
        }
        let found = self.find_node_for(member, TakenFrom::Itself).await?;
        Ok(Some(found).filter(|(id, _)| *id != own.id))
    }

    /// Fails with a referral if the filter names another cluster with an agent that serves the API, or one that this
    /// agent does not reach. For views that nodes give only to hubs and to their own cluster.
    pub(super) async fn refer_to_cluster(&self, filter: &Filter) -> Result<(), ApiError> {
        let Some(cluster) = &filter.cluster else { return Ok(()) };
        let survey = self.survey_of(Some(cluster)).await;
        refer_if_unknown(&survey, cluster)?;
        let nodes = survey.sites.get(cluster).into_iter().flat_map(|site| &site.report.nodes);
        let serving = nodes.filter(|node| node.view.status != NodeStatus::Unknown && node.api.is_some());
        let Some(node) = serving.min_by_key(|node| !node.view.lead) else { return Ok(()) };
        let message = format!("the nodes of cluster {cluster} show this only to a hub and to each other");
        let next =
            "repeat the command on a machine that reaches the API of one of them, or when a hub answers";
        let agent = node.api.map(|api| referred(node.view.id, api));
        Err(referral(
            format!("cluster/{cluster}"),
            message,
            next,
            Referral { cluster: cluster.clone(), agent },
        ))
    }

    /// Fails if this member is an agent without a report on `cluster`. The client may know an agent there.
    pub(super) async fn ensure_reported(&self, cluster: &ClusterName) -> Result<(), ApiError> {
        refer_if_unknown(&*self.survey_of(Some(cluster)).await, cluster)
    }

    /// Adds the node's own API to the refusal of a request that has not reached it.
    pub(super) async fn refer_to_node(&self, member: &str, mut refusal: ApiError) -> ApiError {
        if let Ok(node) = self.node_named(member).await
            && let Some(agent) = self.agent_to_ask(&node).await
        {
            refusal.body.ask_at = Some(Box::new(Referral { cluster: node.cluster, agent: Some(agent) }));
        }
        refusal
    }

    async fn node_named(&self, member: &str) -> Result<NodeView, ApiError> {
        let cluster = member.split_once('/').and_then(|(cluster, _)| ClusterName::new(cluster).ok());
        let filter = Filter { cluster, ..Filter::default() };
        let (mut nodes, _) = self.nodes_of_fleet(&filter, None).await;
        if pick_node(&nodes, member, NodeView::absence).is_err() {
            self.add_lost_nodes(&mut nodes, &filter, None).await;
        }
        let mut missing = match pick_node(&nodes, member, NodeView::absence) {
            Ok(node) => return Ok(node.clone()),
            Err(missing) => missing,
        };
        if let Some(cluster) = filter.cluster {
            self.ensure_reported(&cluster).await?;
            if self.is_unreported(&*self.survey_of(Some(&cluster)).await, &cluster) {
                missing.body.ask_at = Some(Box::new(Referral { cluster, agent: None }));
            }
        }
        Err(missing)
    }

    async fn agent_to_ask(&self, node: &NodeView) -> Option<ReferredAgent> {
        let reported = self.survey_of(Some(&node.cluster)).await.node(node.id).and_then(|node| node.api);
        let gossiped = || self.member.shared_state.with_views(|views| api_address(views.get(node.id)?));
        reported.or_else(gossiped).map(|api| referred(node.id, api))
    }
}

fn referred(id: MemberId, api: SocketAddr) -> ReferredAgent {
    ReferredAgent { id, server: format!("https://{api}") }
}

#[cfg(test)]
mod tests {
    use super::super::survey::NoReport;
    use super::*;

    #[test]
    fn client_is_sent_to_a_cluster_that_the_agent_does_not_reach() {
        let cluster: ClusterName = "edge-1".parse().unwrap();
        let survey = Survey { unknown: [(cluster.clone(), NoReport::NoRoute)].into(), ..Survey::default() };
        let body = refer_if_unknown(&survey, &cluster).unwrap_err().body;
        assert!(body.message.ends_with("no other cluster has a connection there"), "{body:?}");
        assert!(body.ask_at.is_some_and(|to| to.cluster == cluster && to.agent.is_none()));
        assert!(refer_if_unknown(&survey, &"edge-2".parse().unwrap()).is_ok());
    }
}
