//! Permanent removal of nodes and clusters.

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_membership::Liveness;
use codeco_placement::facts::leaders;
use codeco_protocol::api::{NodeStatus, codes};
use codeco_protocol::ids::{ClusterName, MemberId, NodeName};

use super::fleet::{MemberFleet, error};
use super::known_nodes::pick_node;
use super::referrals::TakenFrom;

/// The refusal for a node that is silent, and not declared dead. The failure detector declares nobody dead while it
/// hears nobody at all, so that a member that is cut off removes no node.
const NOT_DEAD_YET: &str = "is unreachable, but not yet declared dead";
const NOT_DEAD_YET_HINT: &str = "try again in a minute; a member that reaches no other may itself be cut off, \
    so it declares none dead; nothing was changed";

impl MemberFleet {
    /// Asks a node to leave. The node checks that it has no copies left and announces its departure, so that
    /// no member waits for a timeout.
    pub(super) async fn leave(&self, cluster: &ClusterName, node: &NodeName) -> Result<(), ApiError> {
        let (id, name) = self.find_node_for(&format!("{cluster}/{node}"), TakenFrom::OwnCluster).await?;
        let object = Some(format!("node/{name}"));
        if let Some(why) = majority_loss(&self.voters_of(cluster), id) {
            let next = "`codeco get clusters` shows who votes: let the leader add another voter first, or add a node; \
                        nothing was changed";
            return Err(error(409, codes::NODE_NOT_LEFT, object, format!("node {name}: {why}"), next));
        }
        match self.inspect_node(id, InspectRequest::Leave).await {
            Ok(_) => Ok(()),
            Err(InspectError::Refused(why)) => {
                let next = format!("codeco drain {name}; nothing was changed");
                Err(error(409, codes::NODE_NOT_LEFT, object, format!("node {name}: {why}"), &next))
            }
            Err(InspectError::Unreachable(why)) => {
                let message = format!("node {name} {why}");
                let next = "remove a node that is already gone with `codeco node forget`";
                Err(error(503, codes::NODE_UNREACHABLE, object, message, next))
            }
        }
    }

    /// Removes a node: first from the lead's journal ("unenrolling" it), then from every reachable member.
    /// With `forced`, the operator asserts that none of its copies still runs. Returns a warning for each
    /// member that was not told, and for the copies that no lease stops.
    pub(super) async fn forget(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
        forced: bool,
    ) -> Result<Vec<String>, ApiError> {
        let name = format!("{cluster}/{node}");
        let filter = Filter { cluster: Some(cluster.clone()), ..Filter::default() };
        let mut nodes = self.nodes_now(&filter);
        self.add_lost_nodes(&mut nodes, &filter, None).await;
        // Of several members with this name, choose the one that has been silent longest.
        let found = pick_node(&nodes, &name, |node| std::cmp::Reverse(node.absence()))?;
        let id = found.id;
        let object = Some(format!("node/{name}"));
        let refused = |why: String, next: &str| {
            error(409, codes::NODE_NOT_FORGOTTEN, object.clone(), format!("node {name}: {why}"), next)
        };
        let stop_hint = "stop its agent first, and wait until `codeco get nodes` shows it as Unknown; nothing was changed";
        if matches!(self.member.shared_state.liveness(id), Some(Liveness::Alive | Liveness::Suspect)) {
            return Err(if found.status == NodeStatus::Unknown {
                refused(format!("it {NOT_DEAD_YET}"), NOT_DEAD_YET_HINT)
            } else {
                refused("it still answers, so it cannot be forgotten".into(), stop_hint)
            });
        }
        let lead = self.lead_of(cluster).ok_or_else(|| {
            let why = format!("no leader of cluster {cluster} is known");
            refused(why, "ask again when `codeco get clusters` shows a leader; nothing was changed")
        })?;
        let lease_free = match self.inspect_node(lead, InspectRequest::Unenrol { node: id, forced }).await {
            Ok(replicas) => replicas,
            Err(InspectError::Refused(why)) => {
                let next = if forced {
                    "nothing was changed"
                } else {
                    "wait for its lease to end, or, if you know that none of its copies still runs, use --force; nothing was \
                     changed"
                };
                return Err(refused(why, next));
            }
            Err(InspectError::Unreachable(why)) => {
                let next = "only the leader can remove a node, so try again once `codeco get clusters` shows one; if the node was the \
                            leader and none is elected, let a remaining node lead with `codeco electorate replace CLUSTER --with NODE`";
                let message = format!("the leader of cluster {cluster} {why}");
                return Err(error(503, codes::NODE_UNREACHABLE, object, message, next));
            }
        };
        let mut warnings = Vec::from_iter(self.revoke_forgotten(id, &name));
        if !lease_free.is_empty() {
            warnings.push(format!(
                "keep node {name} switched off: whenever it is on and does not reach the fleet, it runs {} beside any \
                 replacement, which starts without that node's data",
                String::from_utf8_lossy(&lease_free)
            ));
        }
        let others = self.nodes_now(&filter).into_iter().filter(|other| other.id != id);
        for other in others {
            if let Err(why) = self.inspect_node(other.id, InspectRequest::Forget(id)).await {
                let other_name = format!("{}/{}", other.cluster, other.name);
                warnings.push(format!(
                    "node {other_name} {why}: it may gossip about {name} again; if so, repeat this command"
                ));
            }
        }
        warnings.extend(self.forget_at_other_homes(cluster, &[id]).await);
        // This member goes last, because names are resolved here.
        if let Err(why) = self.inspect_node(self.member.shared_state.own.id, InspectRequest::Forget(id)).await
        {
            warnings.push(format!("this member itself {why}"));
        }
        Ok(warnings)
    }

    /// Removes all nodes of a cluster. No lead is left to unenrol them, so the other members just forget
    /// them. Returns a warning for each member that was not told.
    pub(super) async fn forget_all_of(&self, cluster: ClusterName) -> Result<Vec<String>, ApiError> {
        let (shared_state, object) = (&self.member.shared_state, Some(format!("cluster/{cluster}")));
        let (gone, others): (Vec<_>, Vec<_>) =
            self.nodes_now(&Filter::default()).into_iter().partition(|node| node.cluster == cluster);
        let is_alive = |id| {
            id == shared_state.own.id
                || matches!(shared_state.liveness(id), Some(Liveness::Alive | Liveness::Suspect))
        };
        if let Some(node) = gone.iter().find(|node| is_alive(node.id) && node.status != NodeStatus::Unknown) {
            let message = format!("node {cluster}/{} still answers", node.name);
            let next = "stop its agents first, and wait until they count as dead; nothing was changed";
            return Err(error(409, codes::NODE_NOT_FORGOTTEN, object, message, next));
        }
        if let Some(node) = gone.iter().find(|node| is_alive(node.id)) {
            let message = format!("node {cluster}/{} {NOT_DEAD_YET}", node.name);
            return Err(error(409, codes::NODE_NOT_FORGOTTEN, object, message, NOT_DEAD_YET_HINT));
        }
        if gone.is_empty() {
            let message = format!("no node of cluster {cluster} is known here");
            return Err(error(
                404,
                codes::MEMBER_NOT_FOUND,
                object,
                message,
                "`codeco get clusters` lists them",
            ));
        }
        let mut unreached = self.declare_cluster_lost(cluster.clone()).await?.warnings;
        let ids: Vec<MemberId> = gone.iter().map(|node| node.id).collect();
        unreached.extend(self.forget_at_other_homes(&cluster, &ids).await);
        unreached.sort();
        unreached.dedup();
        // Leads must forget the nodes too, because they forward their views of other clusters.
        let leads =
            others.iter().filter(|node| node.lead && node.id != shared_state.own.id && is_alive(node.id));
        let leads = leads.map(|node| (node.id, format!("node {}/{}", node.cluster, node.name)));
        let (gone, cluster) = (&gone, &cluster);
        // Tells one member to forget all of `gone`, and yields a warning at the first failure.
        let forget_at = |(member, member_name): (MemberId, String)| async move {
            for node in gone {
                if let Err(why) = self.inspect_node(member, InspectRequest::Forget(node.id)).await {
                    return Some(format!("{member_name} {why}: it may go on listing cluster {cluster}"));
                }
            }
            None
        };
        let all: Vec<_> =
            leads.chain([(shared_state.own.id, "this member".to_owned())]).map(forget_at).collect();
        let revoked =
            gone.iter().map(|node| self.revoke_forgotten(node.id, &format!("{cluster}/{}", node.name)));
        let not_revoked: Vec<_> = revoked.collect();
        Ok(futures::future::join_all(all)
            .await
            .into_iter()
            .chain(not_revoked)
            .flatten()
            .chain(unreached)
            .collect())
    }

    /// Revokes a removed node if the fleet has rules, so that its disk cannot return. Returns a warning otherwise.
    fn revoke_forgotten(&self, id: MemberId, name: &str) -> Option<String> {
        self.member.rules().get()?;
        let why = self.revoke_target(&id.to_string()).err()?.body.message;
        Some(format!("node {name} can return, because {why}: run `codeco cert revoke {id}` at a hub"))
    }

    /// Returns the voters of a cluster as its lead reports them, each with `true` if it is alive.
    fn voters_of(&self, cluster: &ClusterName) -> Vec<(MemberId, bool)> {
        let shared_state = &self.member.shared_state;
        // This member may be the lead, and its own view is not among the views of the others.
        let own_view = shared_state.own_view(codeco_fabric::clock::boot_now());
        let voters = shared_state.with_views(|views| {
            let cluster_views =
                views.iter().chain([&own_view]).filter(|view| view.identity.cluster() == Some(cluster));
            let leader = leaders(cluster_views).remove(cluster);
            let voters = leader.and_then(|(view, _)| view.electorate()).map(|fact| fact.voters.clone());
            voters.unwrap_or_default().into_iter().map(|voter| voter.member).collect::<Vec<_>>()
        });
        let alive =
            |member| member == shared_state.own.id || shared_state.liveness(member) == Some(Liveness::Alive);
        voters.into_iter().map(|member| (member, alive(member))).collect()
    }

    /// Returns the lead of a cluster: this member if it leads, or else the publisher of the cluster fact with
    /// the highest term.
    pub(super) fn lead_of(&self, cluster: &ClusterName) -> Option<MemberId> {
        let shared_state = &self.member.shared_state;
        let own = &shared_state.own;
        let newest_lead = shared_state.with_views(|views| {
            let facts = views.iter().filter(|view| view.identity.cluster() == Some(cluster));
            let facts = facts.filter_map(|view| Some((view.cluster()?.term, view.identity.id)));
            facts.max()
        });
        // This member may be the lead, and it stores no view of itself.
        let is_lead = own.cluster() == Some(cluster) && self.member.fact().lead == Some(own.id);
        if is_lead { Some(own.id) } else { newest_lead.map(|(_, lead)| lead) }
    }
}

/// Returns a message if the voters that are alive would no longer be a majority once `member` has left.
fn majority_loss(voters: &[(MemberId, bool)], member: MemberId) -> Option<String> {
    if !voters.iter().any(|(voter, _)| *voter == member) {
        return None;
    }
    let remaining = voters.iter().filter(|(voter, alive)| *alive && *voter != member).count();
    (2 * remaining <= voters.len()).then(|| {
        format!(
            "it votes for the leader of its cluster, and the {remaining} of {} voters that would be left are \
             not a quorum",
            voters.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_may_leave_only_while_the_others_are_a_majority() {
        // Voter `i` has the id `i`, and is alive if `alive[i]`.
        let voters = |alive: &[bool]| -> Vec<(MemberId, bool)> {
            alive.iter().enumerate().map(|(index, alive)| (MemberId(index as u128), *alive)).collect()
        };
        let first = MemberId(0);
        assert_eq!(majority_loss(&voters(&[true, true, true]), first), None);
        let refusal = majority_loss(&voters(&[true, true, false]), first).unwrap();
        assert!(refusal.contains("the 1 of 3 voters"), "{refusal}");
        assert!(majority_loss(&voters(&[true]), first).is_some(), "the only voter");
        assert!(majority_loss(&voters(&[true, true]), first).is_some(), "of two both are needed");
        assert_eq!(majority_loss(&voters(&[true]), MemberId(7)), None, "who does not vote is not needed");
        assert_eq!(majority_loss(&voters(&[true, true, true, true, false]), first), None);
    }
}
