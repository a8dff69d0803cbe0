//! Defaults for a fleet whose nodes share one machine's network, as those of `codeco dev` do.
//!
//! A fixed port exists only once there, so a new copy cannot start beside the old one, even in another cluster.
//! `partitionPolicy: fence` rules that out for updates, drains and failovers alike.

use codeco_protocol::api::{ADDRESS_FIELDS, CodecoApp, Partition, PodSpec};

/// The network of the fleet's nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeNetwork {
    /// Each node has its own ports.
    #[default]
    Separate,
    /// The nodes have different addresses on one machine.
    Shared,
}

impl NodeNetwork {
    /// Makes `fence` the default of services whose copies would compete for a port. Returns warnings about them.
    pub(super) fn apply_defaults(self, app: &mut CodecoApp) -> Vec<String> {
        let mut warnings = Vec::new();
        if self == Self::Separate {
            return warnings;
        }
        for service in app.spec.services.clone() {
            let Some(port) = machine_wide_port(&service.pod_spec) else { continue };
            let name = &service.service_name;
            default_to_fence(app, name);
            let rules = app.spec.placement.as_ref().map(|all| all.rules_for(name)).unwrap_or_default();
            let is_replicated = rules.replicas > Some(1) || rules.each.is_some() || rules.autoscale.is_some();
            let effect = if is_replicated {
                "only one replica can listen on it, and the others will crash-loop"
            } else if rules.partition_policy == Some(Partition::Fence) {
                "an update or a drain stops the old copy first (partitionPolicy: fence)"
            } else {
                "an update or a drain cannot finish without partitionPolicy: fence"
            };
            warnings.push(format!(
                "service {name}: all nodes share port {port} of this machine, so {effect}. To run several at once, \
                 listen on status.podIP (docs/exposing.md#servers-on-codeco-dev)"
            ));
        }
        warnings
    }
}

/// Returns a port of a container that is not told its node's address, and so cannot listen only there.
fn machine_wide_port(pod: &PodSpec) -> Option<u16> {
    pod.containers.iter().find_map(|container| {
        let sources = container.env.iter().filter_map(|variable| variable.value_from.as_ref());
        let mut fields = sources.filter_map(|source| source["fieldRef"]["fieldPath"].as_str());
        if fields.any(|field| ADDRESS_FIELDS.contains(&field)) {
            return None;
        }
        container.ports.first().map(|port| port.container_port)
    })
}

/// Sets `fence`, unless the manifest names a policy or has a setting that excludes this one.
fn default_to_fence(app: &mut CodecoApp, service: &str) {
    let mut fenced = app.clone();
    let placement = fenced.spec.placement.get_or_insert_default();
    if placement.rules_for(service).partition_policy.is_some() {
        return;
    }
    placement.services.entry(service.to_owned()).or_default().partition_policy = Some(Partition::Fence);
    if fenced.check().is_empty() {
        *app = fenced;
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    #[test]
    fn only_a_machine_wide_port_without_a_conflicting_setting_gets_fence() {
        let port = "ports: [{containerPort: 80}]";
        let own_address =
            format!("{port}, env: [{{name: IP, valueFrom: {{fieldRef: {{fieldPath: status.podIP}}}}}}]");
        for (container, placement, is_changed, warning) in [
            (port, "", true, Some("stops the old copy first")),
            (port, "replicas: 2", true, Some("only one replica")),
            (port, "partitionPolicy: autonomous", false, Some("cannot finish")),
            (port, "disruptionBudget: {maxUnavailable: 0}", false, Some("cannot finish")),
            (&own_address, "replicas: 2", false, None),
            ("", "", false, None),
        ] {
            let text = format!(
                "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
                 spec: {{placement: {{{placement}}}, codecoapp-msspec: [{{serviceName: web, \
                 podspec: {{containers: [{{name: main, command: [serve], {container}}}]}}}}]}}"
            );
            let original = load_manifests("shop.yaml", &text).unwrap().remove(0);
            let mut app = original.clone();
            assert!(NodeNetwork::Separate.apply_defaults(&mut app).is_empty() && app == original);
            let warnings = NodeNetwork::Shared.apply_defaults(&mut app).concat();
            assert_eq!(app != original, is_changed, "{text}");
            assert!(
                warning.map_or(warnings.is_empty(), |part| warnings.contains(part)),
                "{text}: {warnings}"
            );
        }
    }
}
