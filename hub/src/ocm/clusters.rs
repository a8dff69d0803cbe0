//! Labels and taints of clusters, from `ManagedCluster`s and `PlacementDecision`s.
//!
//! A lost label ends the replicas that are pinned by it. OCM takes a cluster out of its decisions when the cluster
//! is merely detached or cut off, and puts it back some time after its return. So a label goes only after it has
//! been missing for a while from a cluster that is in good standing.
//!
//! Only hubs know these labels. An application with `adoptAfter` must select by the agents'
//! `--cluster-label`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use codeco_actors::acm::managed_clusters::ByName;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::ocm::{BY_MANIFEST_WORK, SELECTED, is_placement_label, placement_label};
use codeco_protocol::text;
use codeco_protocol::units::{BootTime, Micros};
use codeco_transport::identity::write_private;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use serde_json::Value;

/// Time for which a label, or an add-on, outlasts its source.
pub(super) const GRACE: Micros = Micros::from_secs(120);
/// Maximum number of clusters. Detached ones are kept up to this number.
const CLUSTERS_MAX: usize = 10_000;
/// Maximum number of labels and claims of a cluster, besides those of placements.
const LABELS_MAX: usize = 128;
const FILE: &str = "managed-clusters.json";
const FILE_BYTES_MAX: usize = 256 << 20;
/// Prefix of OCM's own taints, `unreachable` and `unavailable` (cluster/v1/types.go). The fleet knows for itself
/// which clusters it reaches.
const OWN_TAINTS: &str = "cluster.open-cluster-management.io/";
/// Prefix of the labels with which OCM reports the health of add-ons. Their values change in every outage.
const HEALTH_LABELS: &str = "feature.open-cluster-management.io/";
/// Label of a decision that names its `Placement` (cluster/v1beta1/types_placementdecision.go).
pub(super) const PLACEMENT: &str = "cluster.open-cluster-management.io/placement";

type Objects<'a> = &'a [Arc<DynamicObject>];

pub(super) fn load(state: &Path) -> Result<Option<ByName>, String> {
    let path = state.join(FILE);
    let failed = |why: &dyn std::fmt::Display| {
        format!("{}: {why}; without this file they are read anew", path.display())
    };
    let text = is_saved(state)
        .then(|| text::read_file(&path, FILE_BYTES_MAX))
        .transpose()
        .map_err(|e| failed(&e))?;
    text.map(|text| serde_json::from_str(&text)).transpose().map_err(|e| failed(&e))
}

pub(super) fn is_saved(state: &Path) -> bool {
    state.join(FILE).exists()
}

pub(super) fn save(state: &Path, clusters: &ByName) -> Result<(), String> {
    let bytes = serde_json::to_vec(clusters).map_err(|error| error.to_string())?;
    write_private(&state.join(FILE), &bytes).map_err(|error| error.to_string())
}

/// Returns the items of the list at `pointer`, if there is one.
pub(super) fn list<'a>(
    object: &'a DynamicObject,
    pointer: &str,
) -> impl Iterator<Item = &'a Value> + use<'a> {
    object.data.pointer(pointer).and_then(Value::as_array).into_iter().flatten()
}

/// Returns `true` if OCM's hub accepts the cluster, and is not removing it.
pub(super) fn is_attached(cluster: &DynamicObject) -> bool {
    cluster.metadata.deletion_timestamp.is_none() && cluster.data["spec"]["hubAcceptsClient"] == true
}

/// Returns `true` if OCM's hub does not reach the cluster, or does not accept it.
pub(super) fn is_cut_off(cluster: &DynamicObject) -> bool {
    let mut taints = list(cluster, "/spec/taints").filter_map(|taint| taint["key"].as_str());
    !is_attached(cluster) || taints.any(|key| key.starts_with(OWN_TAINTS))
}

/// Returns `true` for a cluster that gets applications as `ManifestWork`s.
pub(super) fn takes_works(cluster: &DynamicObject) -> bool {
    cluster.labels().get(BY_MANIFEST_WORK.0).is_some_and(|value| value == BY_MANIFEST_WORK.1)
}

fn labels_of(cluster: &DynamicObject) -> BTreeMap<String, String> {
    let claims = list(cluster, "/status/clusterClaims");
    let claims = claims
        .filter_map(|claim| Some((claim["name"].as_str()?.to_owned(), claim["value"].as_str()?.to_owned())));
    // Claims come from the cluster itself, so they give way to labels and cannot stand for a decision.
    let all = cluster.labels().clone().into_iter().chain(claims);
    let mut labels = BTreeMap::new();
    for (key, value) in
        all.filter(|(key, _)| !key.starts_with(HEALTH_LABELS) && !is_placement_label(key)).take(LABELS_MAX)
    {
        labels.entry(key).or_insert(value);
    }
    labels
}

/// Returns the labels of placements by cluster.
fn selections(decisions: Objects<'_>) -> BTreeMap<&str, Vec<String>> {
    let mut by_cluster = BTreeMap::<_, Vec<_>>::new();
    for decision in decisions {
        let Some(placement) = decision.labels().get(PLACEMENT) else { continue };
        let label = placement_label(&decision.namespace().unwrap_or_default(), placement);
        for cluster in list(decision, "/status/decisions").filter_map(|entry| entry["clusterName"].as_str()) {
            by_cluster.entry(cluster).or_default().push(label.clone());
        }
    }
    by_cluster
}

/// The labels that have lost their source, with the time since then.
#[derive(Debug, Default)]
pub(super) struct Labels(BTreeMap<(ClusterName, String), BootTime>);

impl Labels {
    /// Returns the clusters after a look at OCM's objects. `reachable` are the clusters that the fleet reaches.
    pub(super) fn next(
        &mut self,
        now: BootTime,
        before: &ByName,
        (clusters, decisions): (Objects<'_>, Objects<'_>),
        reachable: &BTreeSet<ClusterName>,
    ) -> ByName {
        let (mut after, selections, missing_since) =
            (before.clone(), selections(decisions), std::mem::take(&mut self.0));
        for cluster in clusters.iter().filter(|cluster| is_attached(cluster)) {
            let Ok(name) = ClusterName::new(cluster.name_any()) else { continue };
            let mut labels = labels_of(cluster);
            let selected = selections.get(name.as_str()).into_iter().flatten();
            labels.extend(selected.map(|label| (label.clone(), SELECTED.to_owned())));
            let taints = list(cluster, "/spec/taints").filter(|taint| taint["effect"] != "PreferNoSelect");
            let (own, others): (Vec<&str>, Vec<&str>) =
                taints.filter_map(|taint| taint["key"].as_str()).partition(|key| key.starts_with(OWN_TAINTS));
            let is_in_good_standing = own.is_empty() && (takes_works(cluster) || reachable.contains(&name));
            let entry = after.entry(name.clone()).or_default();
            entry.labels.retain(|label, _| {
                if labels.contains_key(label) || !is_in_good_standing {
                    return true;
                }
                let key = (name.clone(), label.clone());
                let since = missing_since.get(&key).copied().unwrap_or(now);
                self.0.insert(key, since);
                now.since(since) < GRACE
            });
            entry.labels.extend(labels);
            entry.taint = others.first().map(|key| (*key).to_owned());
        }
        if after.len() > CLUSTERS_MAX {
            let listed: BTreeSet<String> = clusters.iter().map(|cluster| cluster.name_any()).collect();
            after.retain(|name, _| listed.contains(name.as_str()) || reachable.contains(name));
        }
        after
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cluster(taints: &Value) -> Arc<DynamicObject> {
        let claims =
            [("region", "claimed"), ("product", "k3s"), (&placement_label("shop", "other"), SELECTED)];
        let object = json!({
            "metadata": { "name": "edge", "labels": { "region": "north", format!("{HEALTH_LABELS}addon-x"): "available" } },
            "spec": { "hubAcceptsClient": true, "taints": taints },
            "status": { "clusterClaims": claims.map(|(name, value)| json!({ "name": name, "value": value })) },
        });
        Arc::new(serde_json::from_value(object).unwrap())
    }

    fn selected() -> ByName {
        let decision = json!({
            "metadata": { "name": "d", "namespace": "shop", "labels": { PLACEMENT: "stores" } },
            "status": { "decisions": [{ "clusterName": "edge" }] },
        });
        let taints =
            json!([{ "key": "soft", "effect": "PreferNoSelect" }, { "key": "repair", "effect": "NoSelect" }]);
        let objects = ([cluster(&taints)], [Arc::new(serde_json::from_value(decision).unwrap())]);
        Labels::default().next(BootTime(0), &ByName::new(), (&objects.0, &objects.1), &BTreeSet::new())
    }

    #[test]
    fn cluster_gets_its_labels_claims_placements_and_taint() {
        let edge = selected().into_values().next().unwrap();
        let labels: Vec<String> = edge.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(
            labels,
            ["product=k3s", "region=north", "shop.placement.codeco.he-codeco.eu/stores=selected"]
        );
        assert_eq!(edge.taint.as_deref(), Some("repair"));
    }

    #[test]
    fn label_goes_only_after_a_while_of_good_standing() {
        let (edge, well) = (ClusterName::new("edge").unwrap(), [cluster(&json!([]))]);
        let cut_off =
            [cluster(&json!([{ "key": format!("{OWN_TAINTS}unreachable"), "effect": "NoSelect" }]))];
        let (mut labels, mut known, mut now) = (Labels::default(), selected(), BootTime(0));
        // Lets `seconds` pass without a decision, and returns `true` if the cluster is still selected.
        let mut is_selected_after = |seconds, clusters: Objects<'_>, is_reachable: bool| {
            for _ in 0..seconds {
                now = now + Micros::from_secs(1);
                known = labels.next(
                    now,
                    &known,
                    (clusters, &[]),
                    &is_reachable.then(|| edge.clone()).into_iter().collect(),
                );
            }
            assert_eq!(known[&edge].taint, None);
            known[&edge].labels.keys().any(|label| is_placement_label(label))
        };
        assert!(is_selected_after(100, &well, true));
        assert!(is_selected_after(999, &[], true), "detached");
        assert!(is_selected_after(999, &cut_off, true));
        assert!(is_selected_after(999, &well, false), "without agents");
        assert!(is_selected_after(100, &well, true));
        assert!(!is_selected_after(30, &well, true));
    }
}
