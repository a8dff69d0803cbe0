//! Requests to the node that runs a replica: reading its log, running a command in it.

use codeco_api::fleet::{ApiError, Filter, ReplicaName};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_membership::View;
use codeco_protocol::api::{ErrorCode, codes};
use codeco_protocol::ids::{AppName, AppUid, ReplicaId};

use super::copies::Copies;
use super::fleet::{MemberFleet, error, matches};
use super::referrals::TakenFrom;
use super::survey::Survey;

/// Returns a node's words with the name of the replica's application. Its runtime knows only the uid.
fn with_name(words: &str, replica: &ReplicaId, app: &AppName) -> String {
    words.replace(&replica.to_string(), &format!("{app}/{}-{}", replica.service, replica.index))
}

impl MemberFleet {
    /// Returns the uid of the filter's application, if an agent knows a copy of it.
    fn uid_of_copies(&self, survey: &Survey, filter: &Filter) -> Option<AppUid> {
        let shared_state = &self.member.shared_state;
        if shared_state.own.is_hub() {
            return None;
        }
        let own_view = shared_state.own_view(boot_now());
        shared_state.with_views(|views| {
            let gossiped = views.iter().chain([&own_view]).flat_map(View::replicas);
            let mut copies = gossiped.chain(survey.nodes().flat_map(|node| &node.copies));
            copies.find(|fact| filter.includes_app(&fact.namespace, &fact.app)).map(|fact| fact.replica.app)
        })
    }

    /// Sends a request to the replica's node, and returns the raw answer. `refused` is the HTTP status and
    /// error code to use if the node refuses.
    pub(super) async fn ask_replica(
        &self,
        (namespace, app, service, index): ReplicaName,
        request: impl FnOnce(ReplicaId) -> InspectRequest,
        refused: (u16, ErrorCode),
    ) -> Result<Vec<u8>, ApiError> {
        let object = format!("replica/{app}/{service}-{index}");
        let filter = Filter { namespace: Some(namespace), app: Some(app.clone()), ..Filter::default() };
        let (apps, _) = self.all_apps(&filter).await?;
        let failed = |(status, code), message| {
            error(status, code, Some(object.clone()), message, "`codeco get replicas` lists what runs where")
        };
        let not_found = |message| failed((404, codes::REPLICA_NOT_FOUND), message);
        let survey = self.survey().await;
        let found = apps.iter().find(|snapshot| matches(&filter, snapshot));
        // An agent may know a copy, and not reach the home of its application.
        let uid = found.map(|snapshot| snapshot.uid).or_else(|| self.uid_of_copies(&survey, &filter));
        let uid = uid.ok_or_else(|| not_found(format!("{object}: its application is not known")))?;
        let mandate =
            found.and_then(|snapshot| snapshot.app.replicas.get(&(service.clone(), index))?.mandate.as_ref());
        let replica = ReplicaId { app: uid, service, index };
        let uids = [uid].into();
        let mut copies = Copies::of(&self.member.shared_state, boot_now(), &uids);
        copies.add_survey(&survey, &uids);
        let Some((cluster, node)) = copies.node_of(&replica) else {
            if let Some(mandate) = mandate {
                self.ensure_reported(&mandate.cluster).await?;
            }
            return Err(not_found(format!("{object} is on no node now")));
        };
        let request = request(replica.clone());
        let taken_from = if matches!(request, InspectRequest::Exec(..)) {
            TakenFrom::Itself
        } else {
            TakenFrom::OwnCluster
        };
        let (id, name) = self.find_node_for(&format!("{cluster}/{node}"), taken_from).await?;
        self.inspect_node(id, request).await.map_err(|failure| match failure {
            InspectError::Refused(why) => failed(refused, with_name(&why, &replica, &app)),
            InspectError::Unreachable(_) => {
                let next = "only that node can answer; ask again when `codeco get nodes` shows it Ready and at this version";
                error(503, codes::NODE_UNREACHABLE, Some(object.clone()), format!("node {name}: {failure}"), next)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_of_a_node_names_the_application_and_not_its_uid() {
        let replica = ReplicaId { app: AppUid(7), service: "reader".parse().unwrap(), index: 0 };
        let words = with_name(&format!("no log of {replica}"), &replica, &"line".parse().unwrap());
        assert_eq!(words, "no log of line/reader-0");
    }
}
