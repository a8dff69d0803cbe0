//! Requests to the node that runs a replica: reading its log, running a command in it.

use codeco_api::fleet::{ApiError, Filter, ReplicaName};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_protocol::api::{ErrorCode, codes};
use codeco_protocol::ids::ReplicaId;

use super::fleet::{MemberFleet, error, matches};
use super::views::Copies;

impl MemberFleet {
    /// Sends a request to the replica's node, and returns the raw answer. `refused` is the HTTP status and
    /// error code to use if the node refuses.
    pub(super) async fn ask_replica(
        &self,
        (namespace, app, service, index): ReplicaName,
        request: impl FnOnce(ReplicaId) -> InspectRequest,
        refused: (u16, ErrorCode),
    ) -> Result<Vec<u8>, ApiError> {
        let object = format!("replica/{app}/{service}-{index}");
        let filter = Filter { namespace: Some(namespace), app: Some(app), ..Filter::default() };
        let (apps, _) = self.all_apps(&filter).await?;
        let failed = |(status, code), message| {
            error(status, code, Some(object.clone()), message, "`codeco get replicas` lists what runs where")
        };
        let not_found = |message| failed((404, codes::REPLICA_NOT_FOUND), message);
        let found = apps.iter().find(|snapshot| matches(&filter, snapshot));
        let uid = found.ok_or_else(|| not_found(format!("{object}: its application is not known")))?.uid;
        let replica = ReplicaId { app: uid, service, index };
        let copies = Copies::of(&self.member.shared_state, boot_now(), &[uid].into());
        let (cluster, node) =
            copies.node_of(&replica).ok_or_else(|| not_found(format!("{object} is on no node now")))?;
        let (id, name) = self.find_node(&format!("{cluster}/{node}"))?;
        self.inspect_node(id, request(replica)).await.map_err(|failure| match failure {
            InspectError::Refused(why) => failed(refused, why),
            InspectError::Unreachable(_) => {
                let next = "only that node can answer; ask again when `codeco get nodes` shows it Ready and at this version";
                error(503, codes::NODE_UNREACHABLE, Some(object.clone()), format!("node {name}: {failure}"), next)
            }
        })
    }
}
