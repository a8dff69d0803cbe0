//! The decisions about one replica, from the few members that may have them, and the leads' present answers.
//!
//! Only the leader and the replica's node store the choice of node, so it is missing while both are
//! unreachable. A new leader does not know where replicas ran before. For a replica that was lost with the
//! old leader, the cause is therefore the leader change, not the lost node.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::{ApiError, Filter, Fleet as _, ReplicaName};
use codeco_api::reasons::{Choices, ClusterFinding, LeadAnswer, Place, Survey};
use codeco_fabric::clock::boot_now;
use codeco_fabric::evidence::{filter_texts, words};
use codeco_fabric::peers::{ChoicesRequest, InspectError, InspectRequest};
use codeco_placement::home::{App, ClusterLimits, Home};
use codeco_placement::lead::NodeQuestion;
use codeco_protocol::api::{DecisionView, NodeView, StatusReason, codes};
use codeco_protocol::compat::sentences::without_score_margin;
use codeco_protocol::ids::{ClusterName, DecisionId, Namespace, ServiceName};
use futures::future::join_all;

use super::fleet::{MemberFleet, error};
use super::listing::ASK_ALL_MAX;
use crate::swm::reasons::find_decision;

/// Maximum number of leads that one survey asks.
const LEADS_ASKED_MAX: usize = 16;
/// Maximum number of clusters that a survey names although it has not asked them.
const BARRED_NAMED_MAX: usize = 32;
/// Maximum number of members that are asked for a decision by its id, `ASK_ALL_MAX` at a time.
const SEARCHED_MEMBERS_MAX: usize = 2 * ASK_ALL_MAX;

impl MemberFleet {
    pub(super) async fn choices_of(&self, name: ReplicaName) -> Result<(Choices, Vec<String>), ApiError> {
        let filter = filter_of(&name);
        let rows = self.replicas(filter.clone()).await?;
        // The main row of a replica comes before those of its further copies.
        let row = rows.items.into_iter().find(|row| row.service == name.2 && row.index == name.3);
        let replica = row.ok_or_else(|| not_found(&name, &rows.warnings))?;
        let app = (name.0.clone(), name.1.clone());
        let mut decisions = self.own_decisions(&Filter::default(), Some(app.clone())).await?;
        let request = InspectRequest::Decisions(Some(app));
        let mut nodes = Vec::new();
        if replica.cluster.is_some() {
            nodes =
                self.other_nodes(&Filter { cluster: replica.cluster.clone(), ..filter }, &request).await.0;
        }
        let (mut holders, others): (Vec<_>, Vec<_>) =
            nodes.into_iter().partition(|node| node.lead || Some(&node.name) == replica.node.as_ref());
        holders.extend(self.home_node(&name).await.filter(|home| holders.iter().all(|it| it.id != home.id)));
        let mut failures = Vec::new();
        self.collect_decisions(&holders, &request, &mut decisions, &mut failures).await;
        let mut choices = Choices::of(replica, &merged(decisions.clone()));
        // An earlier lead may have what a node of an older version has not kept.
        if choices.lacks_a_record() && choices.node.is_none() && others.len() <= ASK_ALL_MAX {
            self.collect_decisions(&others, &request, &mut decisions, &mut failures).await;
            choices = Choices::of(choices.replica, &merged(decisions));
        }
        choices.cluster.iter_mut().chain(&mut choices.node).for_each(put_into_words);
        add_recorded_wait(&mut choices);
        let mut warnings = rows.warnings;
        if choices.lacks_a_record() {
            let level = if choices.cluster.is_none() { "cluster" } else { "node" };
            warnings.push(format!("no member that answers has the choice of {level} on record"));
            warnings.extend(failures);
        }
        Ok((choices, warnings))
    }

    /// Returns the application's home, if that is another agent. A hub gives its decisions only to its own API.
    async fn home_node(&self, name: &ReplicaName) -> Option<NodeView> {
        let shared_state = &self.member.shared_state;
        let home =
            Some(self.app_of(name).await.ok()?.epoch.owner).filter(|home| *home != shared_state.own.id)?;
        // Gossip tells an agent of few nodes in other clusters.
        let Some(cluster) = shared_state.with_views(|views| views.get(home)?.identity.cluster().cloned())
        else {
            let survey = self.survey().await;
            return survey.node(home).map(|node| node.view.clone());
        };
        let nodes = self.nodes_now(&Filter { cluster: Some(cluster), ..Filter::default() });
        nodes.into_iter().find(|node| node.id == home)
    }

    async fn app_of(&self, name: &ReplicaName) -> Result<App, ApiError> {
        let (apps, warnings) = self.all_apps(&filter_of(name)).await?;
        let wanted = apps.into_iter().map(|snapshot| snapshot.app).find(|app| !app.retired);
        wanted.ok_or_else(|| not_found(name, &warnings))
    }

    pub(super) async fn judge_places(
        &self,
        name: ReplicaName,
        only: Option<Place>,
    ) -> Result<Survey, ApiError> {
        let app = self.app_of(&name).await?;
        let key = (name.2, name.3);
        let wants_all = only.is_none();
        let (mut survey, questions) =
            self.read_home(move |home| begin_survey(home, &app, &key, only)).await?;
        let asked = survey.findings.iter().zip(questions).map(|(finding, question)| async move {
            match question {
                Some(question) => self.ask_about_nodes(&finding.cluster, question).await,
                None => LeadAnswer::NotAsked,
            }
        });
        let answers = join_all(asked).await;
        for (finding, answer) in survey.findings.iter_mut().zip(answers) {
            if let LeadAnswer::Nodes(verdicts) = &answer
                && verdicts.nodes.len() < verdicts.known as usize
            {
                let named = verdicts.nodes.len();
                let cluster = &finding.cluster;
                let warning = format!(
                    "of {} nodes of {cluster}, the {named} nearest to fitting are named",
                    verdicts.known
                );
                survey.warnings.push(warning);
            }
            finding.answer = answer;
        }
        if wants_all && !self.member.shared_state.own.is_hub() {
            let (nodes, warnings) = self.nodes_of_fleet(&Filter::default(), None).await;
            let clusters: BTreeSet<_> = nodes.iter().map(|node| &node.cluster).collect();
            let unjudged = clusters.len().saturating_sub(survey.known as usize);
            survey.warnings.extend(warnings);
            survey.warnings.extend((unjudged > 0).then(|| {
                format!(
                    "{unjudged} more clusters are left out: without a hub, only this agent's neighbours are \
                    checked"
                )
            }));
        }
        Ok(survey)
    }

    async fn ask_about_nodes(&self, cluster: &ClusterName, question: NodeQuestion) -> LeadAnswer {
        let Some(lead) = self.find_lead(cluster).await else {
            return LeadAnswer::Silent("its cluster has no reachable leader".to_owned());
        };
        match self.inspect_node(lead, InspectRequest::JudgeNodes(Box::new(question))).await {
            Ok(bytes) => serde_json::from_slice(&bytes).map_or_else(
                |error| LeadAnswer::Unable(format!("the answer of its leader cannot be read: {error}")),
                LeadAnswer::Nodes,
            ),
            Err(InspectError::Refused(why)) => {
                LeadAnswer::Unable(format!("its leader evaluated no node: {why}"))
            }
            Err(InspectError::Unreachable(why)) => {
                LeadAnswer::Silent(format!("its leader does not answer: {why}"))
            }
        }
    }

    pub(super) async fn decision_by_id(
        &self,
        namespace: Namespace,
        id: DecisionId,
    ) -> Result<DecisionView, ApiError> {
        let own = Vec::from_iter(find_decision(&self.member, &namespace, id));
        let mut found = self.local_items(&Filter::default(), own);
        let request = InspectRequest::Choices(ChoicesRequest::ById(namespace.clone(), id));
        let mut nodes = Vec::new();
        if found.is_empty() {
            nodes = self.other_nodes(&Filter::default(), &request).await.0;
        }
        nodes.sort_by_key(|node| !node.lead);
        let unasked = nodes.len().saturating_sub(SEARCHED_MEMBERS_MAX);
        nodes.truncate(SEARCHED_MEMBERS_MAX);
        let mut failures = Vec::new();
        for batch in nodes.chunks(ASK_ALL_MAX) {
            self.collect_decisions(batch, &request, &mut found, &mut failures).await;
            found.retain(|decision| decision.id == id && decision.namespace == namespace);
            if !found.is_empty() {
                break;
            }
        }
        let unheard = unasked + failures.len();
        let mut decision = merged(found).pop().ok_or_else(|| {
            let rest = if unheard > 0 {
                format!("; {unheard} nodes were not asked, or did not answer")
            } else {
                String::new()
            };
            let message = format!("no member has decision {id} of namespace {namespace} on record{rest}");
            error(
                404,
                codes::NOT_FOUND,
                Some(format!("decision/{id}")),
                message,
                "`codeco get decisions --app NAME` lists those of one application",
            )
        })?;
        put_into_words(&mut decision);
        Ok(decision)
    }
}

/// Gives a waiting replica the reason of its failed round of bids. Only the rows of its own home have one.
fn add_recorded_wait(choices: &mut Choices) {
    let replica = &mut choices.replica;
    // An older round was that of a deleted namesake.
    let failed = choices.cluster.as_ref().filter(|it| it.chosen.is_none() && it.at >= replica.since);
    if let Some(decision) = failed
        && replica.reason == Some(StatusReason::Scheduling)
    {
        replica.message.clone_from(&decision.reason);
    }
}

/// Applies the home's filters. Returns the survey without the leads' answers, and the question for each finding.
fn begin_survey(
    home: &Home,
    app: &App,
    key: &(ServiceName, u32),
    only: Option<Place>,
) -> (Survey, Vec<Option<NodeQuestion>>) {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let mut limits = home.cluster_limits(boot_now(), app, key);
    let mut survey = Survey {
        known: count(limits.len()),
        allowed: count(limits.iter().filter(|it| it.barred_by.is_empty()).count()),
        has_fallback: app.may_move_in_last_good(key),
        ..Survey::default()
    };
    limits.retain(|it| only.as_ref().is_none_or(|place| place.cluster == it.cluster));
    let (mut asked, mut barred): (Vec<_>, Vec<_>) =
        limits.into_iter().partition(|it| only.is_some() || it.barred_by.is_empty());
    for (list, max, kind) in
        [(&mut asked, LEADS_ASKED_MAX, "allowed"), (&mut barred, BARRED_NAMED_MAX, "ruled out")]
    {
        if list.len() > max {
            survey.warnings.push(format!(
                "{} more clusters are {kind}, and left out here: ask about one of them",
                list.len() - max
            ));
            list.truncate(max);
        }
    }
    let node = only.and_then(|place| place.node);
    let question = |limits: &ClusterLimits| {
        let mut question = home.node_question(app, key, &limits.cluster)?;
        question.node.clone_from(&node);
        Some(question)
    };
    let questions = asked.iter().map(question).chain(barred.iter().map(|_| None)).collect();
    let finding = |limits: ClusterLimits| ClusterFinding {
        reasons: filter_texts(limits.barred_by.iter().chain(&limits.held_off_by)),
        cluster: limits.cluster,
        answer: LeadAnswer::NotAsked,
    };
    survey.findings = asked.into_iter().chain(barred).map(finding).collect();
    (survey, questions)
}

fn filter_of((namespace, app, ..): &ReplicaName) -> Filter {
    Filter { namespace: Some(namespace.clone()), app: Some(app.clone()), ..Filter::default() }
}

fn not_found((_, app, service, index): &ReplicaName, warnings: &[String]) -> ApiError {
    let object = format!("replica/{app}/{service}-{index}");
    let cause = warnings.first().map_or_default(|warning| format!(": {warning}"));
    let message = format!("{object} is not known{cause}");
    error(404, codes::REPLICA_NOT_FOUND, Some(object), message, "`codeco get replicas` lists what runs where")
}

/// Returns each decision once: with the candidates of its fullest record, and the times that its node has added.
pub(super) fn merged(mut decisions: Vec<DecisionView>) -> Vec<DecisionView> {
    let mut times = BTreeMap::new();
    for decision in decisions.iter().filter(|decision| decision.committed_at.is_some()) {
        times.insert(decision.id, (decision.committed_at, decision.ready_at));
    }
    decisions.sort_by_key(|decision| decision.left_out);
    let mut seen = BTreeSet::new();
    decisions.retain(|decision| seen.insert(decision.id));
    for decision in &mut decisions {
        if let Some(&(committed_at, ready_at)) = times.get(&decision.id) {
            decision.committed_at = committed_at;
            decision.ready_at = ready_at;
        }
    }
    decisions
}

/// Adds the words that a record leaves out.
pub(super) fn put_into_words(decision: &mut DecisionView) {
    words::describe_parts(&mut decision.candidates);
    let of_candidates =
        decision.candidates.iter_mut().flat_map(|it| it.filtered_by.iter_mut().chain(&mut it.failed_filters));
    for refusal in of_candidates.chain(decision.filters.iter_mut().map(|filter| &mut filter.reason)) {
        *refusal = words::with_counted_nodes(refusal);
    }
    decision.reason.truncate(without_score_margin(&decision.reason).len());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the sentence about a replica that waits since the time 10, after a round that has failed `at` a time.
    fn sentence(reason: StatusReason, at: u64) -> String {
        let replica = json!({
            "app": "shop", "namespace": "default", "service": "web", "index": 0, "phase": "Pending",
            "ready": false, "since": 10, "restarts": 0, "stale": false, "ageMs": 0, "message": "its own", "reason": reason,
        });
        let decision = json!({
            "id": DecisionId::random(), "at": at, "level": "Cluster", "app": "shop", "namespace": "default",
            "service": "web", "index": 0, "action": "place", "policy": "p", "profile": "Cost", "reason": "no gpu",
        });
        let decision: DecisionView = serde_json::from_value(decision).unwrap();
        let mut choices = Choices::of(serde_json::from_value(replica).unwrap(), &[decision]);
        add_recorded_wait(&mut choices);
        choices.placement(None, Vec::new()).sentence
    }

    #[test]
    fn waiting_replica_of_another_home_gets_the_reason_of_its_failed_round() {
        assert_eq!(sentence(StatusReason::Scheduling, 20), "shop/web-0 waits: no gpu");
        assert_eq!(sentence(StatusReason::Scheduling, 5), "shop/web-0 waits: its own");
        assert_eq!(sentence(StatusReason::InsufficientCapacity, 20), "shop/web-0 waits: its own");
    }
}
