//! Rebalancing: asks the lead of a cluster to find better nodes for running copies, and optionally to move
//! them.

use codeco_api::RebalanceView;
use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_protocol::api::codes;
use codeco_protocol::ids::ClusterName;

use super::fleet::{MemberFleet, error};

impl MemberFleet {
    /// Asks the lead for a plan of at most `moves` moves. With `apply`, the lead also begins them.
    pub(super) async fn rebalance_cluster(
        &self,
        cluster: ClusterName,
        moves: u32,
        apply: bool,
    ) -> Result<RebalanceView, ApiError> {
        let object = Some(format!("cluster/{cluster}"));
        // `why` completes the sentence "the lead of cluster X …".
        let unreachable = |why: String| {
            let message = format!("the leader of cluster {cluster} {why}");
            let next =
                "ask again when `codeco get clusters` shows a leader; moves that have begun will continue";
            error(503, codes::NODE_UNREACHABLE, object.clone(), message, next)
        };
        self.refer_to_cluster(&Filter { cluster: Some(cluster.clone()), ..Filter::default() }).await?;
        let shared_state = &self.member.shared_state;
        let has_members = shared_state
            .with_views(|views| views.iter().any(|view| view.identity.cluster() == Some(&cluster)));
        if shared_state.own.cluster() != Some(&cluster) && !has_members {
            let message = format!("cluster {cluster} is not known here");
            return Err(error(
                404,
                codes::MEMBER_NOT_FOUND,
                object,
                message,
                "`codeco get clusters` lists them",
            ));
        }
        let lead = self
            .lead_of(&cluster)
            .ok_or_else(|| unreachable("has not been elected, or is unreachable".into()))?;
        match self.inspect_node(lead, InspectRequest::Rebalance { apply, moves }).await {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|e| unreachable(format!("sent an unreadable answer: {e}"))),
            Err(InspectError::Refused(why)) => {
                let message = format!("cluster {cluster}: {why}");
                Err(error(
                    409,
                    codes::REBALANCE_REFUSED,
                    object,
                    message,
                    "ask again in a moment; `codeco get replicas` shows what runs where",
                ))
            }
            Err(InspectError::Unreachable(why)) => Err(unreachable(why)),
        }
    }
}
