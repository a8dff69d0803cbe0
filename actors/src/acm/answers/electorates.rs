//! Operator requests that change the electorate of a cluster.

use codeco_api::fleet::ApiError;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_protocol::api::{EventType, codes};
use codeco_protocol::ids::{ClusterName, NodeName, Role};
use codeco_protocol::token::Term;

use super::fleet::{MemberFleet, error};

impl MemberFleet {
    /// Fails unless a node with a join token for `scope` may found an electorate, that is, become its first
    /// voter. A cluster that had one needs its old lead revoked and must be declared lost first.
    pub(super) async fn ensure_can_found(&self, scope: &Role) -> Result<(), ApiError> {
        let refused = |object: Option<String>, message: String, next: &str| {
            Err(error(409, codes::ELECTORATE_EXISTS, object, message, next))
        };
        let Role::Node(cluster) = scope else {
            let message = "founds: found true for a hub, expected a node of a cluster".to_owned();
            return refused(None, message, "leave it out; no token was made");
        };
        let has_lead = self.member.shared_state.with_views(|views| {
            // Only a lead publishes the fact that `view.cluster()` returns.
            let mut leads = views
                .iter()
                .filter(|view| view.identity.cluster() == Some(cluster) && view.cluster().is_some());
            leads.any(|view| !self.trust().is_member_revoked(view.identity.id))
        });
        let name = cluster.clone();
        if has_lead || self.read_home(move |home| home.is_founded(&name)).await? {
            let message = format!(
                "cluster {cluster} already exists, and --founds is only for the first node of a new one"
            );
            let next = format!(
                "create the token without --founds. Only to rebuild a cluster whose machines are all gone for good, first \
                 run `codeco cert revoke` for each and `codeco cluster lost {cluster}`"
            );
            return refused(Some(format!("cluster/{cluster}")), message, &next);
        }
        Ok(())
    }

    /// Orders `node` to become the only voter, and passes it the highest electorate version and term that any
    /// node of the cluster has published.
    pub(super) async fn impose_electorate(
        &self,
        cluster: &ClusterName,
        node: &NodeName,
    ) -> Result<(), ApiError> {
        let object = format!("node/{cluster}/{node}");
        let (id, name) = self.find_node(&format!("{cluster}/{node}")).await?;
        let (version, term) = self.member.shared_state.with_views(|views| {
            let cluster_views = views.iter().filter(|view| view.identity.cluster() == Some(cluster));
            cluster_views.fold((0, Term::default()), |(version, term), view| {
                let electorate_version = view.electorate().map_or(0, |fact| fact.version);
                let seen_term = view.cluster().map(|fact| fact.term).max(view.member().map(|fact| fact.term));
                (version.max(electorate_version), term.max(seen_term.unwrap_or_default()))
            })
        });
        let link = self.member.shared_state.link(id);
        let unreachable = |why: String| {
            let next = "nothing is known to have changed: connect the node, and try again";
            Err(error(503, codes::NODE_UNREACHABLE, Some(object.clone()), why, next))
        };
        let Some(link) = link else { return unreachable(format!("node {name} is not connected")) };
        match inspect(&link, &InspectRequest::ReplaceElectorate { version, term }).await {
            Ok(_) => {
                self.member.events.record(NewEvent {
                    kind: EventType::Warning,
                    reason: "ElectorateReplaced",
                    object_kind: "Cluster",
                    object: cluster.to_string(),
                    message: format!(
                        "an operator made {node} the only voter, replacing voter set version {version}"
                    ),
                });
                Ok(())
            }
            Err(e) => unreachable(format!("node {name}: {e}")),
        }
    }
}
