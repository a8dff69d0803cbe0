//! Conversion of a validated manifest into the specification that a home stores and places.

use std::collections::BTreeMap;

use codeco_protocol::api::{
    self, CodecoApp, ComplianceClass, FailureTolerance, QosClass, ResolvedApp, SecurityClass, Spread,
};
use codeco_protocol::demands::{Demands, Level, Priority, SpreadLimits, SpreadPreference};
use codeco_protocol::ids::AppUid;
use codeco_protocol::messages::{AppContext, Profile};

use crate::home::{AppSpec, ServiceSpec};

/// Converts an application to the form that the home stores. `resolved` is the validated form of the manifest
/// `app`, which is also kept as JSON.
#[must_use]
pub fn app_spec(resolved: ResolvedApp, app: &CodecoApp, uid: AppUid) -> AppSpec {
    let to_pairs = |map: BTreeMap<String, String>| map.into_iter().collect::<Vec<_>>();
    let demands = demands_of(&resolved);
    AppSpec {
        context: AppContext {
            uid,
            namespace: resolved.namespace,
            name: resolved.name,
            profile: profile_on_wire(resolved.profile),
            channels: resolved.channels,
            demands,
        },
        services: resolved
            .services
            .into_iter()
            .map(|service| ServiceSpec {
                name: service.name,
                replicas: service.replicas,
                spec: service.workload,
                node_selector: to_pairs(service.node_selector),
                cluster_selector: to_pairs(service.cluster_selector),
                max_unavailable: service.max_unavailable,
                on_reconnect: service.on_reconnect,
                spread: limits_of(service.spread),
                regions: service.regions,
            })
            .collect(),
        manifest_json: serde_json::to_string(app).unwrap_or_default(),
    }
}

/// Returns the requirements that an application puts on every node and cluster that runs it.
#[must_use]
pub fn demands_of(resolved: &ResolvedApp) -> Demands {
    Demands {
        priority: match resolved.qos {
            QosClass::Gold => Priority::Gold,
            QosClass::Silver => Priority::Silver,
            QosClass::BestEffort => Priority::BestEffort,
        },
        security: match resolved.security {
            SecurityClass::High => Level::High,
            SecurityClass::Good => Level::Good,
            SecurityClass::Medium => Level::Medium,
            SecurityClass::Low => Level::Low,
            SecurityClass::None => Level::None,
        },
        compliance: match resolved.compliance {
            ComplianceClass::High => Level::High,
            ComplianceClass::Medium => Level::Medium,
            ComplianceClass::Low => Level::Low,
        },
        // A higher failure tolerance spreads the copies further apart; with `Low`, the application's profile
        // decides.
        apart: match resolved.failure_tolerance {
            FailureTolerance::High => SpreadPreference::Clusters,
            FailureTolerance::Medium => SpreadPreference::Nodes,
            FailureTolerance::Low => SpreadPreference::Profile,
        },
        energy_limit_percent: resolved.energy_limit_percent,
        copies: resolved.services.iter().map(|s| (s.name.clone(), s.replicas)).collect(),
        adopt_after: resolved.adopt_after,
    }
}

fn limits_of(spread: Spread) -> SpreadLimits {
    SpreadLimits {
        per_node: spread.max_per_node,
        per_cluster: spread.max_per_cluster,
        per_zone: spread.max_per_zone,
    }
}

/// Converts an API profile to its wire form.
pub(crate) fn profile_on_wire(profile: api::Profile) -> Profile {
    match profile {
        api::Profile::Greenness => Profile::Greenness,
        api::Profile::Resilience => Profile::Resilience,
        api::Profile::Latency => Profile::Latency,
        api::Profile::Cost => Profile::Cost,
        api::Profile::Balanced => Profile::Balanced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_and_spread_limits_of_a_manifest_reach_the_home() {
        let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: \
                    {qosClass: Gold, securityClass: Good, complianceClass: Medium, \
                    placement: {spread: {maxPerNode: 1, maxPerZone: 2, maxPerCluster: 3}}, \
                    codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}}";
        let manifest = api::load_manifests("a.yaml", text).unwrap().remove(0);
        let spec = app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1));
        let Demands { priority, security, compliance, .. } = spec.context.demands;
        assert_eq!((priority, security, compliance), (Priority::Gold, Level::Good, Level::Medium));
        let SpreadLimits { per_node, per_zone, per_cluster } = spec.services[0].spread;
        assert_eq!((per_node, per_zone, per_cluster), (Some(1), Some(2), Some(3)));
    }
}
