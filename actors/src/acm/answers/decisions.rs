//! The list of decisions.

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::peers::{ChoicesRequest, InspectRequest};
use codeco_fabric::process::RelayStatus;
use codeco_protocol::api::{DecisionView, List, NodeView, codes};
use codeco_protocol::ids::{AppName, Namespace};
use futures::future::join_all;

use super::fan_out::items_of;
use super::fleet::{MemberFleet, error, keep_newest, list_with_warnings};
use crate::swm::reasons::{aside, decisions_known_to};

/// Bytes from which an answer may have been cut. That is far below its limit, because a private cluster reduces it
/// afterwards.
const LONG_ANSWER_LEN: usize = 128 << 10;
/// Maximum number of pages from one node.
const PAGES_MAX: usize = 64;

impl MemberFleet {
    pub(super) async fn list_decisions(&self, filter: Filter) -> Result<List<DecisionView>, ApiError> {
        let app = match &filter.app {
            Some(name) => {
                let default = Namespace::new("default").map_err(|e| internal(e.to_string()))?;
                Some((filter.namespace.clone().unwrap_or(default), name.clone()))
            }
            None => None,
        };
        let request = InspectRequest::Decisions(app.clone());
        let (mut nodes, mut warnings) = self.other_nodes(&filter, &request).await;
        warnings.extend(self.drop_silent(&filter, &mut nodes).await);
        let mut decisions = Vec::new();
        self.collect_decisions(&nodes, &request, &mut decisions, &mut warnings).await;
        warnings.extend(RelayStatus::of(&self.member).isolation_warning());
        decisions.extend(self.own_decisions(&filter, app).await?);
        let finish = move || {
            let mut decisions = super::reasons::merged(decisions);
            decisions.retain(|decision| decision_matches(&filter, decision));
            decisions.sort_by_key(|decision| std::cmp::Reverse(decision.at));
            keep_newest(&mut decisions, filter.limit, false);
            decisions.iter_mut().for_each(super::reasons::put_into_words);
            list_with_warnings("Decision", decisions, warnings)
        };
        aside(finish).await.map_err(internal)
    }

    pub(super) async fn own_decisions(
        &self,
        filter: &Filter,
        app: Option<(Namespace, AppName)>,
    ) -> Result<Vec<DecisionView>, ApiError> {
        Ok(self.local_items(filter, decisions_known_to(&self.member, app).await.map_err(internal)?))
    }

    /// Asks these nodes for decisions. Each that does not answer adds a line to `failures`.
    pub(super) async fn collect_decisions(
        &self,
        nodes: &[NodeView],
        request: &InspectRequest,
        decisions: &mut Vec<DecisionView>,
        failures: &mut Vec<String>,
    ) {
        let ask = |node| async move {
            let mut found = Vec::new();
            let outcome = self.read_decisions_of(node, request, &mut found).await;
            (found, outcome.err())
        };
        for (found, failure) in join_all(nodes.iter().map(ask)).await {
            decisions.extend(found);
            failures.extend(failure);
        }
    }

    /// A long answer about an application may have lost its end, so the reasons of its copies are then read in pages.
    async fn read_decisions_of(
        &self,
        node: &NodeView,
        request: &InspectRequest,
        found: &mut Vec<DecisionView>,
    ) -> Result<(), String> {
        let answer = self.inspect_node(node.id, request.clone()).await;
        let is_long = answer.as_ref().is_ok_and(|bytes| bytes.len() >= LONG_ANSWER_LEN);
        found.extend(items_of::<DecisionView>(node, answer)?);
        let (InspectRequest::Decisions(Some((namespace, app))), true) = (request, is_long) else {
            return Ok(());
        };
        let mut after = None;
        for _ in 0..PAGES_MAX {
            let request =
                InspectRequest::Choices(ChoicesRequest::Kept(namespace.clone(), app.clone(), after));
            let page: Vec<DecisionView> = items_of(node, self.inspect_node(node.id, request).await)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some((last.service.clone(), last.index));
            found.extend(page);
        }
        Err(format!(
            "node {}/{} has more reasons than are read: some are not included",
            node.cluster, node.name
        ))
    }
}

fn internal(message: String) -> ApiError {
    error(500, codes::INTERNAL, None, message, "report this")
}

/// Returns `true` if a decision matches the filter. A decision concerns the cluster that it chose, or every
/// cluster that it considered if it chose none.
fn decision_matches(filter: &Filter, decision: &DecisionView) -> bool {
    let namespace_matches =
        filter.namespace.as_ref().is_none_or(|namespace| decision.namespace == *namespace);
    let matches_replica = filter.replica.as_ref().is_none_or(|replica_matches| {
        let short = format!("{}-{}", decision.service, decision.index);
        *replica_matches == short || *replica_matches == format!("{}/{short}", decision.app)
    });
    let cluster_matches = filter.cluster.as_ref().is_none_or(|cluster| {
        // A candidate is named `CLUSTER` or `CLUSTER/NODE`.
        let is_in_cluster = |name: &str| name.split('/').next() == Some(cluster.as_str());
        decision
            .chosen
            .as_deref()
            .map_or_else(|| decision.candidates.iter().any(|c| is_in_cluster(&c.name)), is_in_cluster)
    });
    namespace_matches
        && matches_replica
        && cluster_matches
        && filter.since.is_none_or(|since| decision.at.0 >= since)
}
