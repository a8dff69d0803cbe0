//! The labels and rules of the clusters and nodes that drawn manifests refer to.

use std::collections::BTreeMap;

use codeco_protocol::api::{API_VERSION, FleetRules, GROUP_LABEL, WINDOW_LABEL};
use codeco_protocol::demands::{REGION_LABEL, ZONE_LABEL};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::ocm;
use codeco_protocol::units::WallTime;

use super::{Dice, NAMESPACE};

/// 22:00 UTC on 1 March 2027. At this time a drawn schedule is due, and drawn windows open or close.
pub(crate) const EVENING: WallTime = WallTime(1_803_938_400_000);
/// The index of the only cluster of the group `canary`.
pub(crate) const CANARY: usize = 1;
/// The name of the only volume claim.
pub(crate) const CLAIM: &str = "store";
/// Windows that open at [`EVENING`], close then, or never open.
const WINDOWS: [&str; 4] = ["22:00-04:00", "00:00-06:00 Europe/Athens", "20:00-22:00", "never"];
/// The label by which manifests select clusters.
pub(crate) const TIER_LABEL: &str = "tier";
/// The zone whose nodes meet the only rule of compliance.
pub(crate) const COMPLIANT_ZONE: &str = "zone-0";
/// The name of the only `Placement` of Open Cluster Management.
pub(super) const OCM_PLACEMENT: &str = "chosen";

/// Draws the labels of a cluster.
pub(crate) fn cluster_labels(index: usize, rng: &mut fastrand::Rng) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    labels.insert(TIER_LABEL.to_owned(), rng.pick(&["edge", "edge", "core"]).to_owned());
    labels.insert(REGION_LABEL.to_owned(), rng.pick(&["eu", "eu", "us"]).to_owned());
    if index == CANARY {
        labels.insert(GROUP_LABEL.to_owned(), "canary".to_owned());
    }
    if rng.chance(15) {
        labels.insert(WINDOW_LABEL.to_owned(), rng.pick(&WINDOWS).to_owned());
    }
    if rng.chance(70) {
        labels.insert(ocm::placement_label(NAMESPACE, OCM_PLACEMENT), ocm::SELECTED.to_owned());
    }
    labels
}

/// Draws rules for the fleet that single out `cluster`.
pub(crate) fn fleet_rules(cluster: &ClusterName, rng: &mut fastrand::Rng) -> FleetRules {
    let privileged = format!("names: [{NAMESPACE}], podSecurity: privileged");
    let body = match rng.u8(..3) {
        0 => format!("namespaces: [{{{privileged}, clusters: [{cluster}]}}]"),
        1 => format!(
            "namespaces: [{{{privileged}}}]\nclusters: [{{names: [{cluster}], labels: {{{TIER_LABEL}: edge}}}}]"
        ),
        _ => format!(
            "clusters: [{{names: [{cluster}], security: High, compliance: High}}]\n\
             compliance: [{{name: zoned, require: '{ZONE_LABEL}={COMPLIANT_ZONE}', level: Low}}]"
        ),
    };
    FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}\n"))
        .unwrap_or_else(|error| unreachable!("drawn rules are valid: {error}"))
}
