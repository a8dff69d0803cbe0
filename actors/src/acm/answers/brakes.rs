//! Releases brakes at an operator's request.

use codeco_api::BrakeView;
use codeco_api::fleet::ApiError;
use codeco_fabric::peers::{HomeOrder, InspectError, InspectRequest};
use codeco_protocol::api::codes;
use codeco_protocol::ids::ClusterName;

use super::fleet::{MemberFleet, error};

impl MemberFleet {
    /// Releases both brakes of a cluster: the lead's brake for missing nodes, and the homes' brakes for the
    /// missing cluster. Fails if none is released.
    pub(super) async fn release_brakes(&self, cluster: ClusterName) -> Result<BrakeView, ApiError> {
        let object = Some(format!("cluster/{cluster}"));
        let order = HomeOrder::ReleaseBrake(cluster.clone());
        let is_released_here = self.obey_here(&order, &cluster).await? > 0;
        // The text of `Unreachable` completes the sentence "the lead of cluster X …" below.
        let answer = match self.lead_of(&cluster) {
            Some(lead) => self.inspect_node(lead, InspectRequest::ReleaseBrake).await,
            None => Err(InspectError::Unreachable("is not known".into())),
        };
        match answer {
            Ok(bytes) => {
                // The lead answers with a number of replicas, as a little-endian `u64`.
                let replicas = <[u8; 8]>::try_from(bytes).ok().map(u64::from_le_bytes);
                Ok(BrakeView { cluster, replicas, home: is_released_here, warnings: Vec::new() })
            }
            Err(InspectError::Refused(_)) if is_released_here => {
                Ok(BrakeView { cluster, replicas: None, home: true, warnings: Vec::new() })
            }
            Err(InspectError::Refused(why)) => {
                let message = format!("cluster {cluster}: {why}");
                let next = "`codeco get clusters` shows which circuit breakers are open; nothing was changed";
                Err(error(409, codes::BRAKE_NOT_ENGAGED, object, message, next))
            }
            Err(InspectError::Unreachable(why)) => {
                // Only now can the cluster be gone. While its lead answers, a home that misses it is cut off itself.
                let others = self.tell_other_homes(&order, Some(&cluster)).await;
                if is_released_here || others.released > 0 {
                    return Ok(BrakeView { cluster, replicas: None, home: true, warnings: others.warnings });
                }
                self.ensure_cluster_known(&cluster).await?;
                let unreached: String = others.warnings.iter().flat_map(|warning| ["; ", warning]).collect();
                let message = format!("the leader of cluster {cluster} {why}{unreached}");
                let next = "ask a hub, or a member of that cluster, when `codeco get clusters` shows a leader; \
                    nothing is known to have changed";
                Err(error(503, codes::NODE_UNREACHABLE, object, message, next))
            }
        }
    }
}
