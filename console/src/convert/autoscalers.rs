//! A `HorizontalPodAutoscaler` as the `autoscale` of its workload. Fields and defaults are those of
//! kubernetes.io/docs/reference/kubernetes-api/workload-resources/horizontal-pod-autoscaler-v2, and of v1.

use codeco_protocol::api::{TARGET_PERCENT_DEFAULT, TARGET_PERCENT_MIN};
use serde_json::{Value, json};

use super::workloads::Workload;
use super::{Loss, Losses, entries, kind_of, name_of};

/// Returns `true` if `object` is an autoscaler that one of the workloads has taken over.
pub(super) fn attach(object: &Value, workloads: &mut [Workload<'_>], losses: &mut Losses) -> bool {
    let spec = &object["spec"];
    if kind_of(object) != "HorizontalPodAutoscaler" {
        return false;
    }
    let is_scaled = |workload: &&mut Workload<'_>| {
        kind_of(workload.document) == spec["scaleTargetRef"]["kind"]
            && name_of(workload.document) == spec["scaleTargetRef"]["name"]
    };
    let Some(workload) = workloads.iter_mut().find(is_scaled) else { return false };
    let min = spec["minReplicas"].as_u64().unwrap_or(1);
    let Some((signal, target)) = measure(spec) else {
        workload.rules["replicas"] = min.max(*workload.replicas().start()).into();
        return false;
    };
    if let Some(rules) = workload.rules.as_object_mut() {
        rules.remove("replicas");
    }
    workload.rules["autoscale"] =
        json!({ "min": min, "max": spec["maxReplicas"], "signal": signal, "target": target });
    if entries(&spec["behavior"]).next().is_some() {
        losses.add(Loss::Tuning, object, "spec.behavior is not carried over");
    }
    true
}

/// Returns the signal and the target, if the autoscaler has one metric, and that is the share of a request.
fn measure(spec: &Value) -> Option<(&str, u64)> {
    let (signal, target) = match spec["metrics"].as_array().map_or(&[][..], Vec::as_slice) {
        [] => {
            ("cpu", spec["targetCPUUtilizationPercentage"].as_u64().unwrap_or(TARGET_PERCENT_DEFAULT.into()))
        }
        [only] => {
            (only["resource"]["name"].as_str()?, only["resource"]["target"]["averageUtilization"].as_u64()?)
        }
        _ => return None,
    };
    (["cpu", "memory"].contains(&signal) && (u64::from(TARGET_PERCENT_MIN)..=100).contains(&target))
        .then_some((signal, target))
}

#[cfg(test)]
mod tests {
    use super::super::{Names, convert};
    use super::*;

    fn converted(autoscaler: &Value) -> (Value, Vec<String>) {
        let deployment = json!({
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {"replicas": 3, "template": {"spec": {"containers": [{"name": "web", "image": "web"}]}}},
        });
        let mut spec = autoscaler.clone();
        spec["scaleTargetRef"] = json!({"kind": "Deployment", "name": "web"});
        let object = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}, "spec": spec});
        let mut losses = Losses::default();
        let apps = convert(&[object, deployment], Names { app: None, namespace: "default" }, &mut losses);
        (apps[0].app["spec"]["placement"]["services"]["web"].clone(), losses.warnings(&[Loss::Autoscaler]))
    }

    #[test]
    fn autoscaler_with_one_share_of_a_request_becomes_autoscale_and_any_other_is_reported() {
        let memory =
            json!({"type": "Resource", "resource": {"name": "memory", "target": {"averageUtilization": 60}}});
        let (rules, losses) = converted(&json!({"minReplicas": 2, "maxReplicas": 9, "metrics": [memory]}));
        assert_eq!(rules, json!({"autoscale": {"min": 2, "max": 9, "signal": "memory", "target": 60}}));
        assert_eq!(losses, [""; 0]);
        let (rules, losses) =
            converted(&json!({"maxReplicas": 9, "metrics": [memory, {"type": "External"}]}));
        assert_eq!(rules, json!({"replicas": 3}));
        assert!(losses[0].contains("placement.autoscale"), "{losses:?}");
        let (rules, _) = converted(&json!({"minReplicas": 5, "metrics": [{"type": "External"}]}));
        assert_eq!(rules, json!({"replicas": 5}));
    }
}
