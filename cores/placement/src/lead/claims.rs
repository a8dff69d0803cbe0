//! The filter on the claims that nodes report.
//!
//! A node that reports none, as one of 0.2.0 or of Kubernetes, is not ruled out: it is asked, and refuses a
//! replica whose claim it lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_protocol::api::DataPolicy;
use codeco_protocol::ids::NodeId;
use codeco_protocol::messages::FilterReason;
use codeco_protocol::workload::WorkloadSpec;

use super::Lead;
use super::constraints::NodeRequest;
use crate::rules::Rule;

/// The claims of the nodes that report theirs, each as `NAMESPACE/NAME`.
pub type ClaimsByNode = Arc<BTreeMap<NodeId, BTreeSet<String>>>;

/// Returns the claims from templates that a replica must not leave behind, each as `NAMESPACE/NAME`.
pub(super) fn own_claims_of(spec: &WorkloadSpec) -> Vec<String> {
    let claims = spec.own_claims();
    if claims.is_empty() || spec.local_data().is_none_or(|data| data.policy == DataPolicy::LeaveBehind) {
        return Vec::new();
    }
    claims.iter().map(|claim| format!("{}/{}", spec.namespace, claim.name)).collect()
}

impl Lead {
    pub(crate) fn set_claims(&mut self, claims: ClaimsByNode) {
        self.claims = claims;
    }

    /// Returns a filter reason if the node is known to lack a claim of the replica.
    pub(super) fn claim_filter(&self, request: &NodeRequest<'_>, node: NodeId) -> Option<FilterReason> {
        let is_missing = |claim: &&String| self.claims.get(&node).is_some_and(|has| !has.contains(*claim));
        // A node would create an empty folder for a template's claim, although another node has the data.
        let exists = |claim: &&String| self.claims.values().any(|has| has.contains(*claim));
        let missing =
            request.claims.iter().chain(request.own_claims.iter().filter(exists)).find(is_missing)?;
        let reason = || {
            FilterReason::Other(format!(
                "node lacks the volume claim: create the directory claims/{missing:.320} in its agent's state directory \
                 (by default /var/lib/codeco/agent)"
            ))
        };
        Rule::ClaimsFilterNodes.is_enabled().then(reason)
    }
}
