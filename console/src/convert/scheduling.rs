//! Disruption budgets and required pod affinities as placement rules.

use codeco_protocol::api::{MAX_UNAVAILABLE_DEFAULT, items};
use codeco_protocol::demands::{HOSTNAME_LABEL, ZONE_LABEL};
use serde_json::{Value, json};

use super::labels::matches;
use super::workloads::Workload;
use super::{Loss, Losses, kind_of};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// Returns `true` if `object` is a PodDisruptionBudget that its only workload now keeps to.
pub(super) fn attach_budget(object: &Value, workloads: &mut [Workload<'_>]) -> bool {
    if kind_of(object) != "PodDisruptionBudget" {
        return false;
    }
    let spec = &object["spec"];
    let mut selected = workloads.iter_mut().filter(|workload| matches(&spec["selector"], &workload.labels));
    let (Some(workload), None) = (selected.next(), selected.next()) else { return false };
    let replicas = *workload.replicas().start();
    // Percentages are rounded up (kubernetes.io/docs/tasks/run-application/configure-pdb).
    let count = |value: &Value| match value.as_str() {
        Some(text) => Some(replicas.saturating_mul(text.strip_suffix('%')?.parse().ok()?).div_ceil(100)),
        None => value.as_u64(),
    };
    let spare = count(&spec["minAvailable"]).map(|available| replicas.saturating_sub(available));
    let Some(allowed) = count(&spec["maxUnavailable"]).or(spare) else { return false };
    if allowed == 0 && workload.stops_before_replacement() {
        return false;
    }
    let of_rollout = workload.rules["disruptionBudget"]["maxUnavailable"].as_u64();
    if allowed < of_rollout.unwrap_or(MAX_UNAVAILABLE_DEFAULT.into()) {
        workload.rules["disruptionBudget"] = json!({ "maxUnavailable": allowed });
    }
    true
}

/// Turns anti-affinity among a workload's own replicas into `spread`, and reports other required terms. `pods` has
/// the labels of every workload.
pub(super) fn convert_affinity(workload: &mut Workload<'_>, pods: &[Value], losses: &mut Losses) {
    let document = workload.document;
    let mut report = |field: &str| losses.add(Loss::Scheduling, document, format!("{field} is not enforced"));
    for (_, term) in items(&workload.pod["affinity"]["podAntiAffinity"], REQUIRED) {
        let selected = pods.iter().filter(|labels| matches(&term["labelSelector"], labels));
        let is_own = selected.eq([&workload.labels]);
        match term["topologyKey"].as_str() {
            Some(HOSTNAME_LABEL) if is_own => workload.rules["spread"]["maxPerNode"] = 1.into(),
            Some(ZONE_LABEL) if is_own => workload.rules["spread"]["maxPerZone"] = 1.into(),
            _ => report("a required podAntiAffinity"),
        }
    }
    if items(&workload.pod["affinity"]["podAffinity"], REQUIRED).next().is_some() {
        report("a required podAffinity");
    }
    if items(&workload.pod, "topologySpreadConstraints")
        .any(|(_, it)| it["whenUnsatisfiable"] != "ScheduleAnyway")
    {
        report("a topology spread constraint with DoNotSchedule");
    }
}
