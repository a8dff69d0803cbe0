//! The subresource `scale` of a `CodecoApp`: its number is `spec.placement.replicas`.
//!
//! That number holds for each service that has none of its own. So `status.replicas` is the count of one such
//! service, not a sum: the autoscaler of Kubernetes divides a metric by it, and writes the result to the spec
//! (`GetExternalPerPodMetricReplicas` in pkg/controller/podautoscaler).

use codeco_protocol::api::{AppView, REPLICAS_DEFAULT};
use serde_json::{Value, json};

use crate::ocm::Delivery;

/// Gives the number a default in the schema of a spec. The API server fails a read of the scale while it is unset
/// (`ScaleREST` in k8s.io/apiextensions-apiserver, pkg/registry/customresource/etcd.go).
pub(super) fn add_default(spec: &mut Value) {
    let placement = &mut spec["properties"]["placement"];
    placement["default"] = json!({ "replicas": REPLICAS_DEFAULT });
    placement["properties"]["replicas"]["default"] = REPLICAS_DEFAULT.into();
}

/// Takes that default out of an object's spec again, so that the fleet gets the manifest that its user wrote.
pub(super) fn without_default(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(fields) = spec.as_object_mut()
        && let Some(Value::Object(placement)) = fields.get_mut("placement")
        && placement.get("replicas").is_some_and(|count| *count == REPLICAS_DEFAULT)
    {
        placement.remove("replicas");
        if placement.is_empty() {
            fields.remove("placement");
        }
    }
    spec
}

/// Returns `true` if the spec of an object has a service follow its load.
pub(super) fn is_autoscaled(spec: &Value, service: &str) -> bool {
    let (general, own) = (&spec["placement"], &spec["placement"]["services"][service]);
    !own["autoscale"].is_null() || (!general["autoscale"].is_null() && own["replicas"].is_null())
}

/// Returns the entry for the definition.
pub(super) fn subresource() -> Value {
    json!({
        "specReplicasPath": ".spec.placement.replicas",
        "statusReplicasPath": ".status.replicas",
        "labelSelectorPath": ".status.selector",
    })
}

/// The services that `spec.placement.replicas` counts.
pub(super) struct Followers<'a>(Vec<&'a str>);

impl<'a> Followers<'a> {
    /// Reads them from an object's spec, which costs less than parsing the manifest in every round.
    pub(super) fn of(spec: &'a Value) -> Self {
        let placement = &spec["placement"];
        let has = |rules: &Value, field: &str| !rules[field].is_null() && rules[field] != "";
        let follows = |name: &&str| {
            let own = &placement["services"][*name];
            !has(own, "replicas")
                && ![own, placement].iter().any(|it| has(it, "each") || has(it, "autoscale"))
        };
        let services = spec["codecoapp-msspec"].as_array().into_iter().flatten();
        Self(services.filter_map(|service| service["serviceName"].as_str()).filter(follows).collect())
    }

    /// Returns the selector of their pods. Without one the autoscaler stays inactive, and says so
    /// (`validateAndParseSelector`).
    pub(super) fn selector(&self, app: &str) -> Option<String> {
        let services = self.0.join(",");
        (!services.is_empty()).then(|| {
            format!(
                "app.kubernetes.io/managed-by=codeco,app.kubernetes.io/name={app},\
                 app.kubernetes.io/component in ({services})"
            )
        })
    }

    /// Returns the most replicas that the fleet has of one of them, ready or not.
    pub(super) fn replicas(&self, app: &AppView, deliveries: &[Delivery]) -> Option<u32> {
        let count = |name: &&str| {
            let placed =
                app.services.iter().filter(|it| it.name.as_str() == *name).map(|it| it.replicas_wanted);
            let delivered = deliveries.iter().filter(|it| it.service == *name).map(|it| it.wanted);
            placed.chain(delivered).sum()
        };
        self.0.iter().map(count).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_counts_the_services_without_one_of_their_own() {
        let followers = |placement: Value| {
            let spec = json!({"codecoapp-msspec": [{"serviceName": "a"}, {"serviceName": "b"}], "placement": placement});
            Followers::of(&spec).0.join(" ")
        };
        assert_eq!(followers(Value::Null), "a b");
        assert_eq!(
            followers(json!({"replicas": 3, "each": "", "services": {"a": {"minReady": "1s"}}})),
            "a b"
        );
        for own in [json!({"replicas": 1}), json!({"each": "node"}), json!({"autoscale": {"max": 2}})] {
            assert_eq!(followers(json!({"replicas": 3, "services": {"a": own}})), "b");
        }
        assert_eq!(followers(json!({"each": "cluster"})), "");
        assert_eq!(Followers(Vec::new()).selector("shop"), None);
    }
}
