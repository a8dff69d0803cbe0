//! The warning about devices that a pod cannot open.

use codeco_fabric::clock::boot_now;
use codeco_membership::View;
use codeco_protocol::api::{ResolvedApp, items};
use codeco_protocol::sources::Connector;
use codeco_protocol::workload::WorkloadSpec;
use serde_json::Value;

use super::fleet::MemberFleet;

impl MemberFleet {
    /// Returns a warning for each need of a device that a node of Kubernetes may have, and could not open to the pod.
    pub(super) fn device_warnings(&self, resolved: &ResolvedApp) -> Vec<String> {
        let mut warnings = Vec::new();
        for service in &resolved.services {
            let mut needs = service.workload.needs();
            needs.retain(|need| {
                !may_open_devices(&service.workload) && self.has_devices_on_kubernetes(&need.class)
            });
            warnings.extend(needs.iter().map(|need| {
                format!(
                    "service {}: on Kubernetes its pod gets the path of a {} device, and may not open it; make a \
                     container privileged, or use a device plugin and a class with `resource`",
                    service.name, need.class
                )
            }));
        }
        warnings
    }

    fn has_devices_on_kubernetes(&self, class: &str) -> bool {
        let classes = self.member.classes().get();
        let is_of_sysfs =
            classes.get(class).is_some_and(|class| matches!(class.connector, Connector::Sysfs(_)));
        let has_devices = |view: &View| {
            let mut facts = view.host().into_iter().flat_map(|host| &host.discovered);
            let lists_one = || {
                let report = view.sources().and_then(|mut sources| sources.classes.remove(class));
                report.is_some_and(|report| report.sources.iter().any(|source| !source.device.is_empty()))
            };
            facts.any(|(fact, value)| fact == "runtime" && value == "kubernetes")
                && (is_of_sysfs || lists_one())
        };
        let state = &self.member.shared_state;
        has_devices(&state.own_view(boot_now())) || state.with_views(|views| views.iter().any(has_devices))
    }
}

/// Returns `true` if a container is privileged, or requests a resource for which a device plugin may give it one.
fn may_open_devices(spec: &WorkloadSpec) -> bool {
    let pod: Value = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
    let is_privileged = items(&pod, "containers").any(|(_, it)| it["securityContext"]["privileged"] == true);
    is_privileged || spec.resources.extended.keys().any(|name| name.contains('/'))
}
