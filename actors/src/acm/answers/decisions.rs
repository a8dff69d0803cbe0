//! The list of decisions.

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::peers::InspectRequest;
use codeco_fabric::process::RelayStatus;
use codeco_protocol::api::{DecisionView, List, codes};
use codeco_protocol::ids::Namespace;

use super::fleet::{MemberFleet, error, keep_newest, list_with_warnings};
use crate::swm::reasons::decisions_known_to;

impl MemberFleet {
    pub(super) async fn list_decisions(&self, filter: Filter) -> Result<List<DecisionView>, ApiError> {
        let app = match &filter.app {
            Some(name) => {
                let default = Namespace::new("default")
                    .map_err(|e| error(500, codes::INTERNAL, None, e.to_string(), "report this"))?;
                Some((filter.namespace.clone().unwrap_or(default), name.clone()))
            }
            None => None,
        };
        let request = InspectRequest::Decisions(app.clone());
        let (mut decisions, mut warnings) = self.ask_nodes::<DecisionView>(&filter, request).await;
        warnings.extend(RelayStatus::of(&self.member).isolation_warning());
        decisions.extend(self.local_items(&filter, decisions_known_to(&self.member, app.as_ref())));
        decisions = super::reasons::merged(decisions);
        decisions.retain(|decision| decision_matches(&filter, decision));
        decisions.sort_by_key(|decision| std::cmp::Reverse(decision.at));
        keep_newest(&mut decisions, filter.limit, false);
        decisions.iter_mut().for_each(super::reasons::put_into_words);
        Ok(list_with_warnings("Decision", decisions, warnings))
    }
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
