//! A member's answers to other members about decisions, and a lead's about its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_api::reasons::{NodeVerdict, NodeVerdicts};
use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::evidence::{filter_texts, standing_after};
use codeco_fabric::peers::{ChoicesRequest, InspectRequest, PlacedCopy, inspect};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::ChildRef;
use codeco_placement::election::elector::Elector;
use codeco_placement::lead::NodeQuestion;
use codeco_protocol::api::{DecisionLevel, DecisionView, Standing};
use codeco_protocol::ids::{AppName, ClusterName, DecisionId, Identity, MemberId, Namespace, NodeName};
use codeco_protocol::messages::FilterReason;
use futures::future::join_all;

use super::KeptReasons;

/// Maximum number of copies in one request. Their decisions then fit into one answer.
pub(super) const COPIES_PER_REQUEST_MAX: usize = 16;
/// Maximum numbers of scored and of rejected candidates in a decision that a node keeps.
const SCORED_MAX: usize = 8;
const REJECTED_MAX: usize = 32;
/// Maximum number of nodes that a lead names in one answer.
const VERDICTS_MAX: usize = 64;
/// Time for which a lead waits for a home. The node that has asked waits twice as long.
const HOME_DEADLINE: Duration = Duration::from_secs(1);

/// Returns the decisions of a member, and for one application also those that it keeps about its copies. These
/// come first, because an answer that is too long loses its end.
///
/// # Errors
/// The thread that reads them has failed.
pub async fn decisions_known_to(
    member: &Arc<Member>,
    app: Option<(Namespace, AppName)>,
) -> Result<Vec<DecisionView>, String> {
    let member = Arc::clone(member);
    aside(move || read_decisions(&member, app.as_ref())).await
}

/// Leaves the network's thread. A large application has megabytes of decisions, and leases would wait for them.
pub(crate) async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())
}

fn read_decisions(member: &Member, app: Option<&(Namespace, AppName)>) -> Vec<DecisionView> {
    let kept = app.map(|(namespace, app)| KeptReasons::of(member).list(namespace, Some(app)));
    let own = member.decisions.list(app).into_iter().map(|decision| signed(member, decision));
    kept.into_iter().flatten().chain(own).collect()
}

/// Returns the decision with this id, if the member has made it or keeps it.
pub(crate) fn find_decision(member: &Member, namespace: &Namespace, id: DecisionId) -> Option<DecisionView> {
    let own = member.decisions.latest(&|it| it.id == id && it.namespace == *namespace);
    let kept = || KeptReasons::of(member).list(namespace, None).into_iter().find(|it| it.id == id);
    own.map(|decision| signed(member, decision)).or_else(kept)
}

/// Answers a request for single decisions.
///
/// # Errors
/// The sender may not ask this.
pub async fn answer_choices(
    member: &Member,
    from: &Identity,
    request: ChoicesRequest,
) -> Result<Vec<u8>, String> {
    let own = &member.shared_state.own;
    let decisions = match request {
        ChoicesRequest::OfLead(copies) | ChoicesRequest::OfHome(copies)
            if copies.len() > COPIES_PER_REQUEST_MAX =>
        {
            return Err(format!("a request names at most {COPIES_PER_REQUEST_MAX} copies"));
        }
        ChoicesRequest::OfLead(copies) if from.cluster() == own.cluster() => {
            choices_of_lead(member, &copies).await
        }
        ChoicesRequest::OfLead(_) => {
            return Err("only the nodes of its cluster may ask a leader this".to_owned());
        }
        // A site learns only of the decisions that have chosen it.
        ChoicesRequest::OfHome(copies) => choices_of_home(member, &copies, from.cluster()),
        ChoicesRequest::ById(..) if own.is_hub() && !from.is_hub() => {
            return Err("a hub answers this request only through its API".to_owned());
        }
        ChoicesRequest::ById(namespace, id) => Vec::from_iter(find_decision(member, &namespace, id)),
        ChoicesRequest::Kept(namespace, app, after) => {
            let kept = KeptReasons::of(member);
            aside(move || kept.page(&namespace, &app, after.as_ref())).await?
        }
    };
    serde_json::to_vec(&decisions).map_err(|error| error.to_string())
}

/// Asks another member for single decisions.
pub(super) async fn ask_for_choices(
    member: &Member,
    other: MemberId,
    request: ChoicesRequest,
) -> Result<Vec<DecisionView>, String> {
    let link = member.shared_state.link(other).ok_or("is not connected")?;
    let answer =
        inspect(&link, &InspectRequest::Choices(request)).await.map_err(|error| error.to_string())?;
    serde_json::from_slice(&answer).map_err(|error| error.to_string())
}

/// Returns this member's choices of node for these copies, and their homes' choices of its cluster. A node may have
/// no connection to a home, but its lead has one.
pub(super) async fn choices_of_lead(member: &Member, copies: &[PlacedCopy]) -> Vec<DecisionView> {
    let own = &member.shared_state.own;
    let of_nodes = copies.iter().filter_map(|copy| member.decisions.latest(&|it| placed(it, copy)));
    let mut decisions: Vec<_> = of_nodes.map(|decision| compact(signed(member, decision))).collect();
    let mut by_home: BTreeMap<MemberId, Vec<PlacedCopy>> = BTreeMap::new();
    for copy in copies {
        by_home.entry(copy.token.epoch.owner).or_default().push(copy.clone());
    }
    decisions.extend(choices_of_home(member, &by_home.remove(&own.id).unwrap_or_default(), own.cluster()));
    let requests = by_home.into_iter().map(|(home, copies)| {
        tokio::time::timeout(HOME_DEADLINE, ask_for_choices(member, home, ChoicesRequest::OfHome(copies)))
    });
    // The node asks again for what is missing.
    decisions.extend(join_all(requests).await.into_iter().flatten().flatten().flatten().map(compact));
    decisions
}

fn choices_of_home(
    member: &Member,
    copies: &[PlacedCopy],
    cluster: Option<&ClusterName>,
) -> Vec<DecisionView> {
    let found =
        copies.iter().filter_map(|copy| member.decisions.latest(&|it| chose_cluster(it, copy, cluster)));
    found.map(|decision| compact(signed(member, decision))).collect()
}

fn is_about(decision: &DecisionView, copy: &PlacedCopy) -> bool {
    decision.index == copy.replica.index
        && decision.service == copy.replica.service
        && decision.app == copy.app
        && decision.namespace == copy.namespace
}

/// Returns `true` for the choice of node that led to this copy.
pub(super) fn placed(decision: &DecisionView, copy: &PlacedCopy) -> bool {
    decision.level == DecisionLevel::Node
        && is_about(decision, copy)
        && decision.token == Some(copy.token.to_string())
}

/// Returns `true` for a choice of `cluster` for the copy's replica.
pub(super) fn chose_cluster(
    decision: &DecisionView,
    copy: &PlacedCopy,
    cluster: Option<&ClusterName>,
) -> bool {
    decision.level == DecisionLevel::Cluster
        && is_about(decision, copy)
        && cluster.is_some_and(|cluster| decision.chosen.as_deref() == Some(cluster.as_str()))
}

fn signed(member: &Member, decision: DecisionView) -> DecisionView {
    DecisionView { member: Some(member.full_name()), ..decision }
}

/// Drops all but the chosen candidate, the best ones and the first rejected ones.
fn compact(mut decision: DecisionView) -> DecisionView {
    let all = || decision.candidates.iter();
    let scored = all().filter(|it| it.total.is_some()).take(SCORED_MAX);
    let rejected = all().filter(|it| it.total.is_none()).take(REJECTED_MAX);
    let kept: BTreeSet<String> =
        scored.chain(rejected).map(|it| it.name.clone()).chain(decision.chosen.clone()).collect();
    // The inputs are in the order of the candidates.
    let is_kept: Vec<bool> = all().map(|it| kept.contains(&it.name)).collect();
    let mut keeps_input = is_kept.iter();
    decision.inputs.retain(|_| keeps_input.next() == Some(&true));
    decision.candidates.retain(|it| kept.contains(&it.name));
    decision.filters.retain_mut(|filter| {
        filter.candidates.retain(|name| kept.contains(name));
        !filter.candidates.is_empty()
    });
    decision.left_out = decision.left_out.saturating_add(count(is_kept.len() - decision.candidates.len()));
    decision
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Has the lead in this process judge its nodes, and returns [`NodeVerdicts`] in JSON.
///
/// # Errors
/// This member does not lead, or its lead cannot judge now.
pub async fn judge_nodes(
    elector: &ChildRef<CoreMessage<Elector>>,
    question: Box<NodeQuestion>,
) -> Result<Vec<u8>, String> {
    let judged = ask(elector, move |elector, now, _| {
        elector.elected_lead().map(|lead| lead.judge_nodes(now, &question))
    });
    let nodes = judged.await.map_err(|error| error.to_string())?.ok_or("it is no longer the leader")??;
    serde_json::to_vec(&verdicts(nodes)).map_err(|error| error.to_string())
}

fn verdicts(mut nodes: Vec<(NodeName, Vec<FilterReason>)>) -> NodeVerdicts {
    let standing = |failed: &[FilterReason]| failed.first().map_or(Standing::Fits, standing_after);
    nodes.sort_by_cached_key(|(name, failed)| {
        (standing(failed) == Standing::Silent, failed.len(), name.clone())
    });
    // A reinstalled machine has the name of its silent predecessor.
    let mut names = BTreeSet::new();
    nodes.retain(|(name, _)| names.insert(name.clone()));
    let verdict = |(name, failed): &(NodeName, Vec<FilterReason>)| NodeVerdict {
        name: name.to_string(),
        standing: standing(failed),
        reasons: filter_texts(failed.iter()),
    };
    NodeVerdicts {
        known: count(nodes.len()),
        fit: count(nodes.iter().filter(|(_, failed)| failed.is_empty()).count()),
        nodes: nodes.iter().take(VERDICTS_MAX).map(verdict).collect(),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a decision that has chosen the last of `nodes` scored nodes, and has rejected as many.
    pub(in crate::swm::reasons) fn decision(nodes: u32) -> DecisionView {
        let scored = (0..nodes).map(|n| json!({"name": format!("fit-{n}"), "total": n}));
        let rejected = (0..nodes).map(|n| json!({"name": format!("full-{n}"), "filteredBy": "full"}));
        let candidates: Vec<_> = scored.chain(rejected).collect();
        let inputs: Vec<_> = candidates.iter().map(|it| json!({"name": it["name"], "ageMs": 0})).collect();
        let decision = json!({
            "id": DecisionId::random(), "at": 1, "level": "Node", "app": "shop", "namespace": "default",
            "service": "web", "index": 0, "action": "place", "policy": "p", "profile": "Cost", "reason": "new",
            "chosen": format!("fit-{}", nodes - 1), "candidates": candidates, "inputs": inputs,
        });
        serde_json::from_value(decision).unwrap()
    }

    #[test]
    fn compact_decision_is_bounded_keeps_the_winner_and_counts_the_rest() {
        let kept = compact(decision(100));
        assert_eq!((kept.candidates.len(), kept.left_out), (SCORED_MAX + 1 + REJECTED_MAX, 159));
        assert!(kept.candidates.iter().any(|it| it.name == "fit-99"));
        assert!(kept.inputs.iter().map(|it| &it.name).eq(kept.candidates.iter().map(|it| &it.name)));
        assert_eq!(compact(kept.clone()), kept);
    }

    #[test]
    fn verdicts_name_the_nodes_nearest_to_fitting_and_count_all() {
        let node = |name: &str, failed| (NodeName::new(name).unwrap(), failed);
        let mut nodes: Vec<_> =
            (0..100).map(|n| node(&format!("n{n}"), vec![FilterReason::Cordoned])).collect();
        nodes.extend([node("z", vec![FilterReason::Silent(None)]), node("z", Vec::new())]);
        let verdicts = verdicts(nodes);
        assert_eq!((verdicts.known, verdicts.fit, verdicts.nodes.len()), (101, 1, VERDICTS_MAX));
        assert_eq!((verdicts.nodes[0].name.as_str(), verdicts.nodes[0].standing), ("z", Standing::Fits));
    }
}
