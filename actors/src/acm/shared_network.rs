//! Defaults for a fleet whose nodes share one machine's network, as those of `codeco dev` do.
//!
//! A fixed port exists only once there, so a new copy cannot start beside the old one, even in another cluster.
//! `partitionPolicy: fence` rules that out for updates, drains and failovers alike. A replicated server needs more:
//! a network namespace for each replica. A single replica gets none, so that its undeclared ports stay reachable.

use codeco_protocol::api::{
    ADDRESS_FIELDS, CodecoApp, DevDefault, ENV_PRIVATE_NETWORK, EnvVar, Partition, PodSpec,
};

/// The network of the fleet's nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeNetwork {
    /// Each node has its own ports.
    #[default]
    Separate,
    /// The nodes have different addresses on one machine.
    Shared,
    /// The same, and they can give a container a network namespace.
    SharedWithNamespaces,
}

impl NodeNetwork {
    /// Keeps the copies of each service from competing for a port. Returns warnings about the effects.
    pub(super) fn apply_defaults(self, app: &mut CodecoApp) -> Vec<String> {
        let mut warnings = Vec::new();
        if self == Self::Separate {
            return warnings;
        }
        // A private network stays when `scale` leaves one replica, which would otherwise have to restart.
        DevDefault::Fence.remove_from(app);
        for (index, service) in app.spec.services.clone().into_iter().enumerate() {
            let Some(port) = machine_wide_port(&service.pod_spec) else { continue };
            let name = &service.service_name;
            let rules_in =
                |app: &CodecoApp| app.spec.placement.as_ref().map_or_default(|all| all.rules_for(name));
            let rules = rules_in(app);
            let is_replicated = rules.replicas > Some(1) || rules.each.is_some() || rules.autoscale.is_some();
            if self == Self::SharedWithNamespaces {
                let pod = &mut app.spec.services[index].pod_spec;
                if is_replicated && default_to_private_network(pod) {
                    DevDefault::PrivateNetwork.mark_in(app, name);
                    warnings.push(format!(
                        "service {name}: each replica gets its own network, so that all can listen on port {port}. \
                         Only declared ports are reachable from outside \
                         (docs/guides/networking.md#networking-in-codeco-dev)"
                    ));
                }
                if private_network_setting(&app.spec.services[index].pod_spec) == Some("true") {
                    continue;
                }
            }
            default_to_fence(app, name);
            let effect = if is_replicated {
                "only one replica can listen on it, and the others will crash-loop unless they listen on status.podIP"
            } else if rules_in(app).partition_policy == Some(Partition::Fence) {
                "an update or a drain stops the old copy first, by partitionPolicy: fence"
            } else {
                "an update or a drain cannot finish without partitionPolicy: fence"
            };
            warnings.push(format!(
                "service {name}: all nodes share port {port} of this machine, so {effect} \
                 (docs/guides/networking.md#networking-in-codeco-dev)"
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

fn private_network_setting(pod: &PodSpec) -> Option<&str> {
    let mut variables = pod.containers.iter().flat_map(|container| &container.env);
    variables.find(|variable| variable.name == ENV_PRIVATE_NETWORK)?.value.as_deref()
}

/// Asks for a private network, unless the manifest decides that or the pod cannot work in one. Returns `true` if it did.
fn default_to_private_network(pod: &mut PodSpec) -> bool {
    if private_network_setting(pod).is_some() {
        return false;
    }
    // Other containers could not reach this one on 127.0.0.1.
    let [container] = pod.containers.as_mut_slice() else { return false };
    if container.ports.iter().any(|port| port.other.get("protocol").is_some_and(|it| it != "TCP")) {
        return false;
    }
    container.env.push(EnvVar {
        name: ENV_PRIVATE_NETWORK.to_owned(),
        value: Some("true".to_owned()),
        value_from: None,
        other: serde_json::Map::new(),
    });
    true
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
        DevDefault::Fence.mark_in(app, service);
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    fn shop(container: &str, placement: &str) -> CodecoApp {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {{name: shop}}\n\
             spec: {{placement: {{{placement}}}, codecoapp-msspec: [{{serviceName: web, \
             podspec: {{containers: [{{name: main, command: [serve], {container}}}]}}}}]}}"
        );
        load_manifests("shop.yaml", &text).unwrap().remove(0)
    }

    #[test]
    fn scaling_up_drops_the_default_fence_and_is_no_new_version() {
        let mut single = shop("ports: [{containerPort: 80}]", "");
        NodeNetwork::SharedWithNamespaces.apply_defaults(&mut single);
        let mut scaled = single.clone();
        scaled.spec.placement.as_mut().unwrap().all.replicas = Some(3);
        NodeNetwork::SharedWithNamespaces.apply_defaults(&mut scaled);
        assert!(scaled.is_same_but_for_counts(&single));
        assert_eq!(scaled.spec.placement.unwrap().rules_for("web").partition_policy, None);
    }

    #[test]
    fn only_a_replicated_tcp_server_without_a_sidecar_gets_a_private_network() {
        let port = "ports: [{containerPort: 80}]";
        let declined = format!("{port}, env: [{{name: {ENV_PRIVATE_NETWORK}, value: 'false'}}]");
        let with_sidecar = format!("{port}}}, {{name: sidecar, command: [proxy]");
        for (container, placement, setting, warning) in [
            (port, "replicas: 2", Some("true"), "its own network"),
            (port, "each: node", Some("true"), "its own network"),
            (port, "", None, "stops the old copy first"),
            ("ports: [{containerPort: 53, protocol: UDP}]", "replicas: 2", None, "only one replica"),
            (&with_sidecar, "replicas: 2", None, "only one replica"),
            (&declined, "replicas: 2", Some("false"), "only one replica"),
        ] {
            let mut app = shop(container, placement);
            let warnings = NodeNetwork::SharedWithNamespaces.apply_defaults(&mut app).concat();
            assert_eq!(private_network_setting(&app.spec.services[0].pod_spec), setting, "{container}");
            assert!(warnings.contains(warning) && app.check().is_empty(), "{container}: {warnings}");
            let stored = app.clone();
            NodeNetwork::SharedWithNamespaces.apply_defaults(&mut app);
            assert_eq!(app, stored);
        }
    }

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
            let text = format!("{container}; {placement}");
            let original = shop(container, placement);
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
