//! Keeps the meaning of selectors although CODECO overwrites labels such as `app.kubernetes.io/name`. The original
//! values move to alias keys, and the selectors follow them.
//!
//! A NetworkPolicy may also select pods that were not converted. A peer that uses these labels therefore
//! becomes two peers, and a policy whose `podSelector` uses them gets a twin, `NAME-unconverted`.

use codeco_protocol::api::{is_reserved_label, items};
use serde_json::{Value, json};

use super::{Loss, Losses, entries, kind_of, name_of};

pub(super) const ALIAS_PREFIX: &str = "original.codeco.he-codeco.eu/";
/// Label of every converted pod. It tells a NetworkPolicy which keys hold the pod's original labels.
pub(super) const CONVERTED: &str = "original.codeco.he-codeco.eu/converted";

fn alias(key: &str) -> String {
    if is_reserved_label(key) {
        format!("{ALIAS_PREFIX}{}", key.rsplit('/').next().unwrap_or(key))
    } else {
        key.to_owned()
    }
}

/// Returns a map of labels with aliases in place of the reserved keys.
pub(super) fn aliased(labels: &Value) -> Value {
    entries(labels).map(|(key, value)| (alias(key), value.clone())).collect()
}

/// Returns the keys that a `LabelSelector` reads.
fn keys_of(selector: &Value) -> impl Iterator<Item = &str> {
    let in_expressions = items(selector, "matchExpressions").filter_map(|(_, it)| it["key"].as_str());
    entries(&selector["matchLabels"]).map(|(key, _)| key.as_str()).chain(in_expressions)
}

/// Evaluates a `LabelSelector`. An empty one matches everything, and a missing one nothing.
pub(super) fn matches(selector: &Value, labels: &Value) -> bool {
    let holds = |expression: &Value| {
        let value = &labels[expression["key"].as_str().unwrap_or_default()];
        let is_listed = items(expression, "values").any(|(_, listed)| listed == value);
        match expression["operator"].as_str() {
            Some("In") => is_listed,
            Some("NotIn") => !is_listed,
            Some("Exists") => !value.is_null(),
            Some("DoesNotExist") => value.is_null(),
            _ => false,
        }
    };
    selector.is_object()
        && entries(&selector["matchLabels"]).all(|(key, value)| labels[key] == *value)
        && items(selector, "matchExpressions").all(|(_, expression)| holds(expression))
}

fn list_mut<'a>(object: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}

fn rewrite_key(key: &mut Value) {
    if let Value::String(key) = key {
        *key = alias(key);
    }
}

fn rewrite_selector(selector: &mut Value) {
    if selector["matchLabels"].is_object() {
        selector["matchLabels"] = aliased(&selector["matchLabels"]);
    }
    list_mut(selector, "matchExpressions").filter_map(|it| it.get_mut("key")).for_each(rewrite_key);
}

/// Rewrites the downward API of a pod spec, and its affinity and spread terms that select one of `pods`.
pub(super) fn rewrite_pod(value: &mut Value, pods: &[Value]) {
    let path = value["fieldRef"]["fieldPath"].as_str();
    if let Some(key) = path.and_then(|path| path.strip_prefix("metadata.labels['")?.strip_suffix("']")) {
        value["fieldRef"]["fieldPath"] = format!("metadata.labels['{}']", alias(key)).into();
    } else if pods.iter().any(|labels| matches(&value["labelSelector"], labels)) {
        rewrite_selector(&mut value["labelSelector"]);
    } else if let Value::Array(list) = value {
        list.iter_mut().for_each(|item| rewrite_pod(item, pods));
    } else if let Value::Object(fields) = value {
        fields.values_mut().for_each(|field| rewrite_pod(field, pods));
    }
}

/// Rewrites the NetworkPolicies and monitors among `objects`. `pods` has the labels of every workload.
pub(super) fn rewrite_objects(objects: &mut Vec<Value>, pods: &[Value], losses: &mut Losses) {
    let services = objects.iter().filter(|object| kind_of(object) == "Service");
    let services: Vec<Value> = services.map(|service| service["metadata"]["labels"].clone()).collect();
    let mut added = Vec::new();
    for object in objects.iter_mut() {
        match kind_of(object) {
            "NetworkPolicy" => added.extend(rewrite_policy(object)),
            "PodMonitor" => rewrite_monitor(object, pods),
            "ServiceMonitor" => {
                if keys_of(&object["spec"]["selector"]).any(|key| key.contains("helm.sh/")) {
                    losses.add(Loss::Selector, object, "it selects by a helm.sh label, which Services lose");
                }
                rewrite_monitor(object, &services);
            }
            _ => {}
        }
    }
    objects.extend(added);
}

/// Rewrites a ServiceMonitor or PodMonitor that selects one of `targets`.
fn rewrite_monitor(monitor: &mut Value, targets: &[Value]) {
    if targets.iter().any(|labels| matches(&monitor["spec"]["selector"], labels)) {
        rewrite_selector(&mut monitor["spec"]["selector"]);
        monitor["spec"].get_mut("jobLabel").into_iter().for_each(rewrite_key);
    }
}

/// Rewrites a NetworkPolicy. Selectors have no "or", so a peer that reads reserved labels becomes two peers: one for
/// converted pods and one for all others. If the policy's own selector reads them, the second policy is returned.
fn rewrite_policy(policy: &mut Value) -> Option<Value> {
    let spec = policy.get_mut("spec")?;
    for (direction, field) in [("ingress", "from"), ("egress", "to")] {
        for peers in list_mut(spec, direction).filter_map(|rule| rule.get_mut(field)?.as_array_mut()) {
            let others: Vec<Value> = peers.iter_mut().filter_map(split_off_unconverted).collect();
            peers.extend(others);
        }
    }
    let spec = split_off_unconverted(spec)?;
    let mut second = policy.clone();
    second["metadata"]["name"] = format!("{}-unconverted", name_of(policy)).into();
    second["spec"] = spec;
    Some(second)
}

/// Restricts the `podSelector` of `holder` to converted pods, and returns a copy for all other pods.
fn split_off_unconverted(holder: &mut Value) -> Option<Value> {
    if !keys_of(&holder["podSelector"]).any(is_reserved_label) {
        return None;
    }
    let require_marker = |selector: &mut Value, operator: &str| {
        let expressions = items(selector, "matchExpressions").map(|(_, it)| it.clone());
        selector["matchExpressions"] =
            expressions.chain([json!({ "key": CONVERTED, "operator": operator })]).collect();
    };
    let mut other = holder.clone();
    require_marker(&mut other["podSelector"], "DoesNotExist");
    rewrite_selector(&mut holder["podSelector"]);
    require_marker(&mut holder["podSelector"], "Exists");
    Some(other)
}
