//! The lost nodes that only their lead still knows, and the lost clusters that only the home does.
//!
//! A member learns of a node from that node's own facts, so after a restart it knows no dead one. The lead has them in
//! its journal, and replicas may wait for them. It is asked only for a request to the API.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Filter;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::peers::InspectRequest;
use codeco_fabric::supervision::ChildRef;
use codeco_membership::Liveness;
use codeco_placement::election::elector::Elector;
use codeco_protocol::api::{ClusterStatus, ClusterView, Condition, ConditionStatus, NodeStatus, NodeView};
use codeco_protocol::ids::{ClusterName, MemberId, NodeName};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::WallTime;
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::fleet::MemberFleet;
use super::node_views::{blank_cluster, liveness};
use crate::acm::changes::NodeKey;
use crate::acm::directory::own_node_view;

/// An item of the answer to [`InspectRequest::LostNodes`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct LostNode {
    id: MemberId,
    name: NodeName,
    /// `None` if this lead has never heard it.
    silent_ms: Option<u64>,
}

/// Returns the nodes that this member's lead has lost, as JSON.
///
/// # Errors
/// This member does not lead.
pub async fn answer_lost_nodes(elector: &ChildRef<CoreMessage<Elector>>) -> Result<Vec<u8>, String> {
    let reply = ask(elector, |elector, now, _| {
        elector.elected_lead().map(|lead| {
            let lost = lead.members().filter(|(_, member)| member.lost).map(|(id, member)| LostNode {
                id,
                name: member.name.clone(),
                silent_ms: member.last_report.map(|at| now.since(at).0 / 1_000),
            });
            lost.collect::<Vec<_>>()
        })
    });
    let nodes = reply.await.map_err(|error| error.to_string())?.ok_or("it is no longer the leader")?;
    serde_json::to_vec(&nodes).map_err(|error| error.to_string())
}

impl MemberFleet {
    /// Returns the clusters that the home remembers and `listed` lacks, because none of their nodes has been reachable
    /// since this member started.
    pub(super) async fn remembered_clusters(
        &self,
        listed: &[ClusterView],
        filter: &Filter,
    ) -> Vec<ClusterView> {
        let founded = self.read_home(|home| home.founded().cloned().collect::<BTreeSet<_>>()).await;
        let mut missing = founded.unwrap_or_default();
        for cluster in listed {
            missing.remove(&cluster.name);
        }
        missing.retain(|name| filter.cluster.as_ref().is_none_or(|wanted| wanted == name));
        let changes = self.change_log();
        let log = changes.log();
        let view = |name: &ClusterName| {
            let state = log.clusters.get(name);
            let since = state.and_then(|state| state.since).unwrap_or(log.begun());
            ClusterView {
                nodes: state.map_or(0, |state| state.nodes),
                replicas: state.map_or(0, |state| state.replicas),
                age_ms: wall_now().0.saturating_sub(since.0),
                ..blank_cluster(name, ClusterStatus::Unknown)
            }
        };
        missing.iter().map(view).collect()
    }

    /// Adds the matching lost nodes of the given clusters, or of all, that `nodes` lacks.
    pub(super) async fn add_lost_nodes(
        &self,
        nodes: &mut Vec<NodeView>,
        filter: &Filter,
        clusters: Option<&BTreeSet<ClusterName>>,
    ) {
        let mut leads = self.leads_with_more_lost(nodes, filter);
        leads.retain(|(cluster, _)| clusters.is_none_or(|clusters| clusters.contains(cluster)));
        if leads.is_empty() {
            return;
        }
        let answers =
            join_all(leads.iter().map(|(_, lead)| self.inspect_node(*lead, InspectRequest::LostNodes))).await;
        let certified = self.authority.as_ref().map_or_default(|authority| authority.members());
        let mut known: BTreeSet<MemberId> = nodes.iter().map(|node| node.id).collect();
        for ((cluster, _), answer) in leads.iter().zip(answers) {
            // The lost nodes of a lead that does not answer stay unlisted.
            let Ok(bytes) = answer else { continue };
            for node in serde_json::from_slice::<Vec<LostNode>>(&bytes).unwrap_or_default() {
                // Forgetting a node revokes it, so a lead is not believed about a member of another cluster, or a hub.
                let is_new = node.id != self.member.shared_state.own.id
                    && certified
                        .iter()
                        .all(|it| it.identity.id != node.id || it.identity.cluster() == Some(cluster))
                    && self.member.shared_state.with_views(|views| {
                        views.get(node.id).is_none_or(|view| {
                            view.identity.cluster() == Some(cluster) && view.member().is_none()
                        })
                    });
                if is_new && is_wanted(filter, &node.name) && known.insert(node.id) {
                    nodes.push(self.lost_node_view(cluster, node));
                }
            }
        }
        nodes.sort_by(|a, b| (&a.cluster, &a.name).cmp(&(&b.cluster, &b.name)));
    }

    /// Returns the leads that are heard, and name more lost nodes than `nodes` has silent ones of these names.
    fn leads_with_more_lost(&self, nodes: &[NodeView], filter: &Filter) -> Vec<(ClusterName, MemberId)> {
        let shared_state = &self.member.shared_state;
        let own = own_node_view(shared_state, boot_now());
        let mut silent: BTreeMap<(&ClusterName, &NodeName), usize> = BTreeMap::new();
        for node in nodes.iter().filter(|node| node.status == NodeStatus::Unknown) {
            *silent.entry((&node.cluster, &node.name)).or_default() += 1;
        }
        shared_state.with_views(|views| {
            let leads = views.cluster_publishers().chain([&own]).filter_map(|view| {
                let (cluster, fact) = view.identity.cluster().zip(view.cluster())?;
                let lost = &fact.nodes_lost;
                // A reinstalled machine has the name of its predecessor, so the names are counted.
                let is_lacking = |name: &NodeName| {
                    let named = lost.iter().filter(|other| *other == name).count();
                    is_wanted(filter, name) && named > silent.get(&(cluster, name)).copied().unwrap_or(0)
                };
                let is_asked = filter.cluster.as_ref().is_none_or(|wanted| wanted == cluster)
                    && shared_state.own.cluster().is_none_or(|own| own == cluster)
                    && lost.iter().any(is_lacking)
                    && matches!(liveness(shared_state, view), Some(Liveness::Alive | Liveness::Suspect));
                is_asked.then(|| (cluster.clone(), view.identity.id))
            });
            leads.collect::<Vec<_>>()
        })
    }

    fn lost_node_view(&self, cluster: &ClusterName, node: LostNode) -> NodeView {
        let now = wall_now();
        let key = NodeKey { cluster: cluster.clone(), name: node.name };
        let changes = self.change_log();
        let logged = changes
            .log()
            .nodes
            .get(&key)
            .filter(|it| it.status == NodeStatus::Unknown)
            .and_then(|it| it.since);
        let age_ms = node.silent_ms.or(logged.map(|since| now.0.saturating_sub(since.0))).unwrap_or(0);
        let ready = Condition {
            kind: "Ready".into(),
            status: ConditionStatus::Unknown,
            reason: "Unknown".into(),
            message: "has been unreachable since this member started; only its leader still knows it".into(),
            last_transition_time: WallTime(now.0.saturating_sub(age_ms)),
        };
        NodeView {
            name: key.name,
            cluster: key.cluster,
            id: node.id,
            ready: false,
            status: NodeStatus::Unknown,
            lead: false,
            capacity: Resources::default(),
            used: Resources::default(),
            free: Resources::default(),
            replicas: 0,
            version: String::new(),
            incarnation: None,
            certificate_expires: None,
            address: None,
            age_ms,
            conditions: vec![ready],
            labels: BTreeMap::new(),
            facts: Vec::new(),
            claims: None,
            compliance: None,
        }
    }
}

fn is_wanted(filter: &Filter, name: &NodeName) -> bool {
    filter.node.as_ref().is_none_or(|wanted| wanted == name)
}
