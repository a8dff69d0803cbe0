//! Releases brakes at an operator's request.

use codeco_api::BrakeView;
use codeco_api::fleet::ApiError;
use codeco_fabric::cores::shell::ask;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_protocol::api::{EventType, codes};
use codeco_protocol::ids::ClusterName;

use super::fleet::{MemberFleet, error};

impl MemberFleet {
    /// Releases both brakes of a cluster: the lead's brake for missing nodes, and this home's brake for the
    /// missing cluster. Fails if neither is released.
    pub(super) async fn release_brakes(&self, cluster: ClusterName) -> Result<BrakeView, ApiError> {
        let object = Some(format!("cluster/{cluster}"));
        let name = cluster.clone();
        let released = ask(&self.home, move |home, now, out| home.release_brake(now, &name, out)).await;
        let home_released = released.map_err(|e| {
            let message = format!("it is not known whether the brake of this home was released: {e}");
            error(503, codes::HOME_UNAVAILABLE, object.clone(), message, "it is safe to retry")
        })?;
        if home_released {
            self.member.events.record(NewEvent {
                kind: EventType::Normal,
                reason: "BrakeReleased",
                object_kind: "Cluster",
                object: cluster.to_string(),
                message: "by an operator's word it is gone: what it has may go elsewhere by the rules of its applications"
                    .into(),
            });
        }
        // The text of `Unreachable` completes the sentence "the lead of cluster X …" below.
        let answer = match self.lead_of(&cluster) {
            Some(lead) => self.inspect_node(lead, InspectRequest::ReleaseBrake).await,
            None => Err(InspectError::Unreachable("is not known".into())),
        };
        match answer {
            Ok(bytes) => {
                // The lead answers with a number of replicas, as a little-endian `u64`.
                let replicas = <[u8; 8]>::try_from(bytes).ok().map(u64::from_le_bytes);
                Ok(BrakeView { cluster, replicas, home: home_released })
            }
            Err(_) if home_released => Ok(BrakeView { cluster, replicas: None, home: home_released }),
            Err(InspectError::Refused(why)) => {
                let message = format!("cluster {cluster}: {why}");
                let next = "`codeco get clusters` shows which brakes are engaged; nothing was changed";
                Err(error(409, codes::BRAKE_NOT_ENGAGED, object, message, next))
            }
            Err(InspectError::Unreachable(why)) => {
                let message = format!("the lead of cluster {cluster} {why}");
                let next = "ask a hub, or a member of that cluster, when `codeco get clusters` shows a lead; nothing is \
                            known to have changed";
                Err(error(503, codes::NODE_UNREACHABLE, object, message, next))
            }
        }
    }
}
