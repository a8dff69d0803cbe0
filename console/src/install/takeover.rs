//! Takes over an add-on whose agents OCM has rolled out so far, as under 0.2.0.
//!
//! The change of the strategy deletes nothing. Under `Manual` OCM neither makes nor removes add-ons
//! (pkg/addon/controllers/addonmanagement), and their owner stays the same `ClusterManagementAddOn`
//! (pkg/addon/controllers/addonowner).

use codeco_fabric::clock::wall_now;
use codeco_hub::ocm::adoption;
use codeco_protocol::ocm::ADDON;
use serde_json::Value;

use super::addon::GROUP;
use super::cluster::{Cluster, failed};
use crate::failure::Failure;

const KIND: &str = "ManagedClusterAddOn";
/// Maximum number of passes over the add-ons. A write fails if OCM has changed its add-on meanwhile.
const PASSES_MAX: usize = 5;

/// Returns the part of an install strategy that the hub's rollout would drop.
fn obstacle(strategy: &Value) -> Option<&'static str> {
    match strategy["placements"].as_array().filter(|_| strategy["type"] == "Placements")?.as_slice() {
        [] => None,
        [only] => only["configs"].get(0).map(|_| "has configs for its placement"),
        _ => Some("has several placements"),
    }
}

/// Refuses a takeover by which clusters would lose their agents or their settings.
pub(super) fn check(cluster: &Cluster, version: &str) -> Result<(), Failure> {
    let found = cluster.all_named(&format!("{GROUP}/{version}"), "ClusterManagementAddOn", ADDON)?;
    let Some(obstacle) = found.first().and_then(|it| obstacle(&it.data["spec"]["installStrategy"])) else {
        return Ok(());
    };
    Err(failed(format!("the installStrategy of the ClusterManagementAddOn {ADDON} {obstacle}")).next(
        "select all clusters by one placement, and move its configs to the add-on's defaults or to each \
         ManagedClusterAddOn; nothing was installed",
    ))
}

/// Names in each add-on the template that it has, so that a new default does not reach it. Returns their number.
pub(super) fn adopt(cluster: &Cluster, version: &str, dry_run: bool) -> Result<usize, Failure> {
    let api_version = format!("{GROUP}/{version}");
    let mut adopted = 0;
    let mut failure = None;
    for _ in 0..PASSES_MAX {
        failure = None;
        for addon in cluster.all_named(&api_version, KIND, ADDON)? {
            let Some(change) = adoption(&addon, wall_now()) else { continue };
            let written =
                if dry_run { Ok(()) } else { cluster.merge((&api_version, KIND), &addon.metadata, &change) };
            match written {
                Ok(()) => adopted += 1,
                Err(error) => failure = Some(error),
            }
        }
        if failure.is_none() {
            break;
        }
    }
    failure
        .map_or(Ok(adopted), |failure| Err(failure.next("run the same command again; no agent was changed")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_strategy_with_one_plain_placement_is_taken_over() {
        let of = |placements: Value| obstacle(&json!({ "type": "Placements", "placements": placements }));
        assert_eq!(of(json!([{ "name": "codeco" }])), None);
        assert!(of(json!([{ "name": "codeco" }, { "name": "more" }])).is_some());
        assert!(of(json!([{ "name": "codeco", "configs": [{ "name": "mirror" }] }])).is_some());
        assert_eq!(obstacle(&json!({ "type": "Manual" })), None);
    }
}
