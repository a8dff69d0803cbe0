//! Holds a `CodecoApp` to the Pod Security level of its namespace, so that writing one grants no more than writing a
//! Deployment there would.
//!
//! The hub checks the level before anything leaves for the edge. It therefore holds on Linux nodes too, and agents need
//! no permission to label namespaces.

use std::time::Duration;

use codeco_fabric::kubernetes::with_causes;
use codeco_protocol::api::{beyond_baseline, beyond_restricted, items};
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;

/// The label with a namespace's level (kubernetes.io/docs/concepts/security/pod-security-admission).
pub(super) const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
/// Start of the annotations that set a container's AppArmor profile.
const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of fields in one refusal.
const FIELDS_NAMED_MAX: usize = 8;

/// The level of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// The hub may not read the namespace, as under the roles of 0.3.0.
    Unreadable,
    Unlabelled,
    Privileged,
    Baseline,
    Restricted,
}

impl Level {
    fn from_label(label: Option<&str>) -> Self {
        match label {
            None => Self::Unlabelled,
            Some("privileged") => Self::Privileged,
            Some("baseline") => Self::Baseline,
            // Kubernetes also takes an unknown level for the strictest.
            Some(_) => Self::Restricted,
        }
    }

    pub(super) async fn read(client: &Client, namespace: &str) -> Result<Self, String> {
        let api = Api::<Namespace>::all(client.clone());
        let cause = match tokio::time::timeout(READ_TIMEOUT, api.get_metadata(namespace)).await {
            Ok(Ok(found)) => return Ok(Self::from_label(found.labels().get(ENFORCE).map(String::as_str))),
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => return Ok(Self::Unreadable),
            Ok(Err(error)) => with_causes(&error),
            Err(_) => format!("no answer within {} s", READ_TIMEOUT.as_secs()),
        };
        Err(format!("the Pod Security level of namespace {namespace} cannot be read: {cause}"))
    }

    /// Returns what `doctor` says about a namespace whose applications are not limited.
    pub(super) fn weakness(self, namespace: &str) -> Option<String> {
        match self {
            Self::Unreadable => {
                Some(format!("the hub may not get namespace {namespace}, so it enforces no level there"))
            }
            Self::Unlabelled => Some(format!("namespace {namespace} has no level")),
            Self::Privileged | Self::Baseline | Self::Restricted => None,
        }
    }

    /// Returns the first way in which the `spec` of a `CodecoApp` exceeds this level.
    pub(super) fn violation(self, namespace: &str, spec: &Value) -> Option<String> {
        items(spec, "codecoapp-msspec").find_map(|(_, service)| {
            let reason = self.violation_by(namespace, service)?;
            Some(format!("service {}: {reason}", service["serviceName"].as_str().unwrap_or_default()))
        })
    }

    fn violation_by(self, namespace: &str, service: &Value) -> Option<String> {
        let pod = &service["podspec"];
        let (name, mut fields) = match self {
            Self::Privileged | Self::Unreadable => return None,
            Self::Unlabelled => return system_priority(namespace, pod),
            Self::Baseline => ("baseline", beyond_baseline(pod)),
            Self::Restricted => ("restricted", beyond_restricted(pod)),
        };
        for (key, profile) in service["podMetadata"]["annotations"].as_object().into_iter().flatten() {
            let profile = profile.as_str().unwrap_or_default();
            let is_confined = matches!(profile, "" | "runtime/default") || profile.starts_with("localhost/");
            if key.starts_with(APP_ARMOR) && !is_confined {
                fields.push(format!("the annotation {key:.128}"));
            }
        }
        if fields.is_empty() {
            return system_priority(namespace, pod);
        }
        fields.truncate(FIELDS_NAMED_MAX);
        Some(format!(
            "its pod violates the Pod Security level {name} of namespace {namespace}; change {}",
            fields.join(", ")
        ))
    }
}

/// Refuses the priority classes whose pods push out the nodes' own components.
fn system_priority(namespace: &str, pod: &Value) -> Option<String> {
    let class = pod["priorityClassName"].as_str().filter(|class| class.starts_with("system-"))?;
    Some(format!(
        "the priority class {class:.64} needs the label {ENFORCE}=privileged on namespace {namespace}"
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_privileged_namespace_allows_host_access_and_system_priority() {
        let allowed_at = |service: Value| {
            let spec = json!({ "codecoapp-msspec": [service] });
            [Some("privileged"), None, Some("baseline"), Some("restricted"), Some("misspelt")]
                .map(|label| Level::from_label(label).violation("team", &spec).is_none())
        };
        assert_eq!(
            allowed_at(json!({ "podspec": { "containers": [{}] } })),
            [true, true, true, false, false]
        );
        assert_eq!(allowed_at(json!({ "podspec": { "hostPID": true } })), [true, true, false, false, false]);
        let unconfined = json!({ "annotations": { format!("{APP_ARMOR}main"): "unconfined" } });
        assert_eq!(allowed_at(json!({ "podMetadata": unconfined })), [true, true, false, false, false]);
        let critical = json!({ "podspec": { "priorityClassName": "system-node-critical" } });
        assert_eq!(allowed_at(critical), [true, false, false, false, false]);
        assert_eq!(allowed_at(json!({ "podspec": { "priorityClassName": "high" } })), [true; 5]);
    }
}
