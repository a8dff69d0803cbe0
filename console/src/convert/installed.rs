//! Selects the documents that an installation would create.

use std::collections::BTreeMap;

use codeco_protocol::api::items;
use serde_json::Value;

use super::workloads::is_workload;
use super::{Loss, Losses, group_of, kind_of, name_of};

/// Drops duplicates, hooks for other events, and the objects that a cluster creates by itself.
pub(super) fn select<'a>(documents: &[&'a Value], losses: &mut Losses) -> Vec<&'a Value> {
    let key = |object: &'a Value| (group_of(object), kind_of(object), name_of(object));
    let mut selected: Vec<&Value> = Vec::new();
    let mut positions = BTreeMap::new();
    let by_name = documents.iter().map(|object| ((kind_of(object), name_of(object)), *object)).collect();
    for &object in documents {
        if let Some(creator) = creator_of(object, &by_name) {
            losses.add(Loss::Skipped, object, format!("skipped, because {creator} creates it"));
        } else if check_hooks(object, losses) {
            let position = *positions.entry(key(object)).or_insert(selected.len());
            if position == selected.len() {
                selected.push(object);
            } else if selected[position] != object {
                losses.add(Loss::Skipped, object, "defined twice; the last definition is used");
                selected[position] = object;
            }
        }
    }
    selected
}

/// Names what creates `object`, if that is another document or the cluster.
fn creator_of(object: &Value, by_name: &BTreeMap<(&str, &str), &Value>) -> Option<String> {
    let given = |kind: &str, name: &str| by_name.get(&(kind, name)).map(|_| format!("{kind}/{name}"));
    let mut owners = items(&object["metadata"], "ownerReferences").map(|(_, owner)| owner);
    if let Some(controller) = owners.find(|owner| owner["controller"] == true) {
        let (kind, name) = (kind_of(controller), controller["name"].as_str()?);
        // An export may lack the intermediate controller, whose name is its parent's with a suffix.
        return given(kind, name).or_else(|| match kind {
            "ReplicaSet" => given("Deployment", name.rsplit_once('-')?.0),
            "Job" => given("CronJob", name.rsplit_once('-')?.0),
            _ => None,
        });
    }
    let is_generated = match (kind_of(object), name_of(object)) {
        ("Event", _) | ("ConfigMap", "kube-root-ca.crt") => true,
        ("Service" | "Endpoints" | "EndpointSlice", "kubernetes") => object["spec"]["selector"].is_null(),
        ("Endpoints", name) => {
            by_name.get(&("Service", name)).is_some_and(|it| it["spec"]["selector"].is_object())
        }
        ("ServiceAccount", "default") => {
            object["imagePullSecrets"].is_null() && object["automountServiceAccountToken"].is_null()
        }
        _ => false,
    };
    is_generated.then(|| "Kubernetes".to_owned())
}

/// Returns `false` for a hook that an installation does not run (helm.sh/docs/topics/charts_hooks).
fn check_hooks(object: &Value, losses: &mut Losses) -> bool {
    let Some(events) = object["metadata"]["annotations"]["helm.sh/hook"].as_str() else { return true };
    let has = |event: &str| events.split(',').any(|named| named.trim().eq_ignore_ascii_case(event));
    if is_workload(object) && has("pre-install") {
        losses.add(
            Loss::Hook,
            object,
            "this pre-install hook starts with the other workloads, not before them",
        );
    }
    if has("pre-install") || has("post-install") || has("crd-install") {
        return true;
    }
    // A later `apply` is an upgrade, which may depend on this hook.
    let loss = if has("pre-upgrade") || has("post-upgrade") { Loss::Hook } else { Loss::Skipped };
    losses.add(loss, object, format!("skipped, because it is a Helm hook for {events:.80}"));
    false
}
