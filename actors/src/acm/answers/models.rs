//! The versions of the load model at a hub, or at the lead of a cluster.

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::peers::{InspectError, InspectRequest, ModelsRequest};
use codeco_protocol::api::codes;
use codeco_protocol::ids::ClusterName;
use serde::de::DeserializeOwned;

use super::fleet::{MemberFleet, error};
use crate::pdlc::models::answer_models;

impl MemberFleet {
    /// Asks the lead of `cluster`. Without one, a hub answers for itself, and a node asks its own lead.
    pub(super) async fn ask_about_models<T: DeserializeOwned>(
        &self,
        cluster: Option<ClusterName>,
        request: ModelsRequest,
    ) -> Result<T, ApiError> {
        let own = &self.member.shared_state.own;
        let cluster = cluster.or_else(|| own.cluster().cloned());
        let object = cluster.as_ref().map(|cluster| format!("cluster/{cluster}"));
        let place = cluster
            .as_ref()
            .map_or_else(|| "this hub".to_owned(), |it| format!("the leader of cluster {it}"));
        let answer = match &cluster {
            None => answer_models(&self.member, own, request).await.map_err(InspectError::Refused),
            Some(cluster) => {
                self.refer_to_cluster(&Filter { cluster: Some(cluster.clone()), ..Filter::default() })
                    .await?;
                match self.lead_of(cluster) {
                    Some(lead) => self.inspect_node(lead, InspectRequest::Models(request)).await,
                    None => Err(InspectError::Unreachable("it is not known".to_owned())),
                }
            }
        };
        let unreadable =
            |it: serde_json::Error| InspectError::Unreachable(format!("its answer is unreadable: {it}"));
        answer.and_then(|bytes| serde_json::from_slice(&bytes).map_err(unreadable)).map_err(|failure| {
            let message = format!("{place}: {failure}");
            match failure {
                InspectError::Refused(_) => {
                    let next = "nothing was changed; `codeco models show` lists the versions that are kept";
                    error(409, codes::MODEL_REFUSED, object, message, next)
                }
                InspectError::Unreachable(_) => {
                    let next =
                        "ask again when `codeco get clusters` shows a leader; the operation may have been carried out";
                    error(503, codes::NODE_UNREACHABLE, object, message, next)
                }
            }
        })
    }
}
