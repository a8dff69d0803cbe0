//! Warnings of `AddOnDeploymentConfig`s that OCM reads otherwise than their authors would expect
//! (pkg/addon/templateagent/decorator.go).
//!
//! Changes to these configs apply immediately, without waves. Their proxy carries only HTTP, not QUIC.

use std::collections::BTreeSet;
use std::sync::Arc;

use codeco_protocol::api::{CheckView, Verdict};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

use super::clusters::list;

/// The API server's default for `agentInstallNamespace`, which the agents of other add-ons share.
const SHARED_NAMESPACE: &str = "open-cluster-management-agent-addon";
/// Maximum number of warnings. Further ones appear as these are mended.
const WARNINGS_MAX: usize = 8;

/// Returns the namespace and name of each configuration that the add-on has.
fn used_by(addon: &DynamicObject) -> impl Iterator<Item = (&str, &str)> {
    let references = list(addon, "/status/configReferences");
    references.filter(|it| it["resource"] == "addondeploymentconfigs").filter_map(|it| {
        Some((it["desiredConfig"]["namespace"].as_str()?, it["desiredConfig"]["name"].as_str()?))
    })
}

fn warnings(config: &DynamicObject) -> Vec<CheckView> {
    let warning = |found: &str, fix: &str| {
        let name = format!("{}/{}", config.namespace().unwrap_or_default(), config.name_any());
        let found = format!("the AddOnDeploymentConfig {name} {found}");
        CheckView::new("add-on settings", Verdict::Warning, "read those of the clusters", found).with_fix(fix)
    };
    let mut warnings = Vec::new();
    if config.data["spec"]["agentInstallNamespace"] == SHARED_NAMESPACE {
        warnings.push(warning(
            &format!("moves the agents to {SHARED_NAMESPACE}, and so makes that shared namespace privileged"),
            "set agentInstallNamespace: \"\", then check that namespace's label pod-security.kubernetes.io/enforce",
        ));
    }
    let selector = config.data.pointer("/spec/nodePlacement/nodeSelector").and_then(Value::as_object);
    let has_tolerations = list(config, "/spec/nodePlacement/tolerations").next().is_some();
    if has_tolerations && selector.is_none_or(serde_json::Map::is_empty) {
        warnings.push(warning(
            "has tolerations, which OCM ignores without a nodeSelector",
            "add nodeSelector: {kubernetes.io/os: linux} beside them",
        ));
    }
    warnings
}

/// Returns the warnings about those `configs` that any of the `addons` has.
pub(super) fn checks(addons: &[Arc<DynamicObject>], configs: &[Arc<DynamicObject>]) -> Vec<CheckView> {
    let used: BTreeSet<(&str, &str)> = addons.iter().flat_map(|addon| used_by(addon)).collect();
    let mut checks = Vec::new();
    for config in configs {
        let key = config.metadata.namespace.as_deref().zip(config.metadata.name.as_deref());
        if key.is_some_and(|key| used.contains(&key)) {
            checks.extend(warnings(config));
        }
    }
    checks.sort_by(|a, b| a.found.cmp(&b.found));
    checks.truncate(WARNINGS_MAX);
    checks
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(name: &str, spec: &Value) -> Vec<String> {
        let object = |fields: Value| Arc::new(serde_json::from_value::<DynamicObject>(fields).unwrap());
        let reference = json!({ "resource": "addondeploymentconfigs", "desiredConfig": { "namespace": "east", "name": "site" } });
        let addon = object(json!({ "metadata": {}, "status": { "configReferences": [reference] } }));
        let config = object(json!({ "metadata": { "namespace": "east", "name": name }, "spec": spec }));
        checks(&[addon], &[config]).into_iter().map(|check| check.found).collect()
    }

    #[test]
    fn shared_namespace_and_ignored_tolerations_are_warned_of_if_the_addon_has_them() {
        let mut spec = json!({
            "agentInstallNamespace": SHARED_NAMESPACE, "nodePlacement": { "tolerations": [{ "operator": "Exists" }] },
        });
        let both = found("site", &spec);
        assert!(both[0].contains("east/site has tolerations") && both[1].contains("privileged"), "{both:?}");
        assert!(found("of-another-addon", &spec).is_empty());
        spec["agentInstallNamespace"] = "".into();
        spec["nodePlacement"]["nodeSelector"] = json!({ "kubernetes.io/os": "linux" });
        assert!(found("site", &spec).is_empty());
    }
}
