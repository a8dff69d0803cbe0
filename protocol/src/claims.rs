//! The claims that a node has, and those that a service needs.
//!
//! Without Kubernetes a claim is a folder that an operator makes on some nodes. Each such node lists its claims as
//! a fact, so that a lead need not try one node after the other.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::api::items;
use crate::extension::{Content, numbers};
use crate::workload::WorkloadSpec;

/// Maximum number of claims in a node's fact. A node that has more publishes none, and its claims are unknown.
pub const NODE_CLAIMS_MAX: usize = 256;

/// Claims, each as `NAMESPACE/NAME`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Claims {
    /// The names.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
}

impl Content for Claims {
    const NUMBER: u16 = numbers::NODE_CLAIMS;
}

/// The field of a bid request with the claims that its services need.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NeededClaims {
    /// The claims by the name of the service; services without any are left out.
    #[prost(btree_map = "string, message", tag = "1")]
    pub by_service: BTreeMap<String, Claims>,
}

impl Content for NeededClaims {
    const NUMBER: u16 = numbers::NEEDED_CLAIMS;
}

impl WorkloadSpec {
    /// Returns the claims that a container mounts, if only to read them, each as `NAMESPACE/NAME`. Those from
    /// templates are left out, because nodes create them.
    #[must_use]
    pub fn needed_claims(&self) -> Vec<String> {
        if !self.pod_spec_json.contains("\"claimName\"") {
            return Vec::new();
        }
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let mounts = items(&pod, "containers").flat_map(|(_, container)| items(container, "volumeMounts"));
        let mounted: BTreeSet<&str> = mounts.filter_map(|(_, mount)| mount["name"].as_str()).collect();
        let own = self.own_claims();
        let claim_of = |(_, volume): (usize, &Value)| {
            let name = volume["persistentVolumeClaim"]["claimName"].as_str()?;
            if own.iter().any(|claim| claim.name == name) {
                return None;
            }
            mounted.contains(volume["name"].as_str()?).then(|| format!("{}/{name}", self.namespace))
        };
        items(&pod, "volumes").filter_map(claim_of).collect()
    }
}
