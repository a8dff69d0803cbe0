//! Requests to the node that runs a replica: reading its log, running a command in it, opening a tunnel to it.

use codeco_api::fleet::{ApiError, Filter, ReplicaName};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{InspectError, InspectRequest};
use codeco_fabric::tunnel::{self, OpenError, Tunnel};
use codeco_membership::View;
use codeco_placement::home::App;
use codeco_protocol::api::{ErrorCode, ExecStep, ExecView, LogPage, LogSelection, codes};
use codeco_protocol::ids::{AppName, AppUid, MemberId, ReplicaId};
use codeco_protocol::messages::RunPhase;
use codeco_protocol::tunnel::{Opening, Target};

use super::copies::{Copies, Copy, Preference};
use super::fleet::{MemberFleet, error, matches};
use super::referrals::TakenFrom;
use super::survey::Survey;

const LIST_THEM: &str = "`codeco get replicas` lists what runs where";
const NAME_ANOTHER: &str = "check the name of the container, and of the node if one is named";

/// Returns a node's words with the name of the replica's application. Its runtime knows only the uid.
fn with_name(words: &str, replica: &ReplicaId, app: &AppName) -> String {
    words.replace(&replica.to_string(), &format!("{app}/{}-{}", replica.service, replica.index))
}

fn cause_of_absence<'a>(app: &'a App, replica: &ReplicaId) -> Option<&'a String> {
    let key = (replica.service.clone(), replica.index);
    let unplaced = || app.replicas.get(&key)?.waiting.as_ref().filter(|it| it.reason.health().is_some());
    app.rejection_of(&key).map(|it| &it.reason).or_else(|| Some(&unplaced()?.message))
}

fn internal(why: &serde_json::Error) -> ApiError {
    error(500, codes::INTERNAL, None, why.to_string(), "report this")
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

    /// Finds a replica and the node to ask about it: the one `named`, or else that of the preferred copy.
    async fn locate(
        &self,
        (namespace, app, service, index): ReplicaName,
        named: Option<String>,
        preference: Preference,
        taken_from: TakenFrom,
    ) -> Result<Located, ApiError> {
        let object = format!("replica/{app}/{service}-{index}");
        let filter = Filter { namespace: Some(namespace), app: Some(app.clone()), ..Filter::default() };
        let (apps, _) = self.all_apps(&filter).await?;
        let not_found =
            |message| error(404, codes::REPLICA_NOT_FOUND, Some(object.clone()), message, LIST_THEM);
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
        // A named node may have none of them.
        let copies = if named.is_some() { Vec::new() } else { copies.in_order(&replica, preference) };
        let Some(node) = named.or_else(|| copies.first()?.place()) else {
            if let Some(mandate) = mandate {
                self.ensure_reported(&mandate.cluster).await?;
            }
            let is_unreachable =
                |cluster: &_| found.is_some_and(|snapshot| snapshot.unreachable.contains(cluster));
            let unreachable_cluster =
                mandate.map(|mandate| &mandate.cluster).filter(|it| is_unreachable(*it));
            let cause = found.and_then(|snapshot| cause_of_absence(&snapshot.app, &replica));
            let mut refusal = not_found(match unreachable_cluster {
                Some(cluster) => {
                    format!("{object} may be running in cluster {cluster}, which is unreachable")
                }
                None => format!("{object} is not running on any node"),
            });
            if let Some(cluster) = unreachable_cluster {
                refusal.body.next =
                    Some(format!("try again when it is back; see `codeco describe cluster/{cluster}`"));
            }
            if let Some(cause) = cause {
                refusal.body.message += &format!(", because it cannot be placed: {cause}");
                refusal.body.next = Some("fix that cause; `codeco status` has the next step".to_owned());
            }
            return Err(refusal);
        };
        let (node, node_name) = self.find_node_for(&node, taken_from).await?;
        Ok(Located { replica, app, object, node, node_name, copies })
    }

    /// Sends a request for a part of a log to the replica's node, and returns the raw answer.
    pub(super) async fn ask_for_log(
        &self,
        replica: ReplicaName,
        request: impl FnOnce(ReplicaId) -> InspectRequest,
    ) -> Result<Vec<u8>, ApiError> {
        let found = self.locate(replica, None, Preference::Newest, TakenFrom::OwnCluster).await?;
        let answer = self.inspect_node(found.node, request(found.replica.clone())).await;
        answer.map_err(|failure| found.failure(failure, (404, codes::REPLICA_NOT_FOUND)))
    }

    pub(super) async fn take_exec_step(
        &self,
        replica: ReplicaName,
        step: ExecStep,
    ) -> Result<ExecView, ApiError> {
        let found = self.locate(replica, None, Preference::Newest, TakenFrom::Itself).await?;
        let answer = self.inspect_node(found.node, InspectRequest::Exec(found.replica.clone(), step)).await;
        let answer = answer.map_err(|failure| found.failure(failure, (409, codes::EXEC_FAILED)))?;
        serde_json::from_slice(&answer).map_err(|why| internal(&why))
    }

    pub(super) async fn read_log_page(
        &self,
        replica: ReplicaName,
        mut selection: LogSelection,
    ) -> Result<LogPage, ApiError> {
        let found =
            self.locate(replica, selection.node.take(), Preference::Newest, TakenFrom::OwnCluster).await?;
        let selection = serde_json::to_string(&selection).map_err(|why| internal(&why))?;
        let answer =
            self.inspect_node(found.node, InspectRequest::LogPage(found.replica.clone(), selection)).await;
        let answer = answer.map_err(|failure| found.failure(failure, (404, codes::REPLICA_NOT_FOUND)))?;
        serde_json::from_slice(&answer).map_err(|why| internal(&why))
    }

    pub(super) async fn open_tunnel(&self, replica: ReplicaName, target: Target) -> Result<Tunnel, ApiError> {
        let found = self.locate(replica, None, Preference::Ready, TakenFrom::Itself).await?;
        let code = match target {
            Target::Command(_) => codes::EXEC_FAILED,
            Target::Port(_) | Target::Check => codes::PORT_FORWARD_FAILED,
        };
        let opening = Opening { replica: found.replica.clone(), target };
        tunnel::open(&self.member.shared_state, found.node, opening).await.map_err(|failure| match failure {
            OpenError::Unreachable(why) => found.failure(InspectError::Unreachable(why), (409, code)),
            OpenError::Refused(why) => found.failure(InspectError::Refused(why), (409, code)),
        })
    }
}

/// A replica, and the node that answers for it.
struct Located {
    replica: ReplicaId,
    app: AppName,
    /// The replica, as errors name it.
    object: String,
    node: MemberId,
    node_name: String,
    /// The replica's copies, the one on that node first.
    copies: Vec<Copy>,
}

impl Located {
    /// Returns the error for a request that has failed. The status and the code are those of a refusal.
    fn failure(&self, failure: InspectError, (status, code): (u16, ErrorCode)) -> ApiError {
        let object = Some(self.object.clone());
        match failure {
            InspectError::Refused(why) => {
                let words = with_name(&why, &self.replica, &self.app);
                let is_unready =
                    |copy: &&Copy| !matches!(copy.fact.state.run, RunPhase::Ready | RunPhase::Finished);
                let Some(copy) = self.copies.first().filter(is_unready) else {
                    let mut refusal = error(status, code, object, words, "");
                    refusal.body.next = (code == codes::REPLICA_NOT_FOUND).then(|| NAME_ANOTHER.to_owned());
                    return refusal;
                };
                let cause = copy.fact.state.message.as_ref().map_or_default(|it| format!(": {it}"));
                let message = format!("node {}: {words}; the replica is not ready{cause}", self.node_name);
                error(status, code, object, message, &self.advice_for_unready(code))
            }
            InspectError::Unreachable(_) => {
                let next = "only that node can answer; check its machine and network, and try again when `codeco get nodes` shows it Ready and up to date";
                error(
                    503,
                    codes::NODE_UNREACHABLE,
                    object,
                    format!("node {}: {failure}", self.node_name),
                    next,
                )
            }
        }
    }

    fn advice_for_unready(&self, code: ErrorCode) -> String {
        let explain = format!("`codeco explain app/{}` says what it waits for", self.app);
        if code != codes::REPLICA_NOT_FOUND {
            return explain;
        }
        match self.copies.iter().find(|copy| copy.is_ready()).and_then(Copy::place) {
            Some(node) => format!("an earlier copy still serves, and --node {node} shows its log; {explain}"),
            None => format!("{explain}, and -c NAME shows the log of an init container"),
        }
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
