//! The overrides of a manifest for its users: the clusters in which each applies, and warnings about slips.

use std::collections::BTreeMap;

use codeco_fabric::clock::boot_now;
use codeco_placement::home::{AppSpec, ServiceSpec};
use codeco_protocol::api::{CodecoApp, IntentView, Override, first_names};
use codeco_protocol::overrides::Labels;

use super::fleet::MemberFleet;
use crate::acm::clusters::cluster_facts;

/// The labels of the known clusters, by name.
type Clusters = BTreeMap<String, Labels>;

/// Returns each override of a manifest with the path of its field.
fn entries(app: &CodecoApp) -> Vec<(String, &Override)> {
    let Some(placement) = &app.spec.placement else { return Vec::new() };
    let own = placement.services.iter().map(|(name, rules)| (format!("placement.services.{name}"), rules));
    let mut entries = Vec::new();
    for (path, rules) in std::iter::once(("placement".to_owned(), &placement.all)).chain(own) {
        let numbered = rules.overrides.iter().enumerate();
        entries.extend(numbered.map(|(index, entry)| (format!("{path}.overrides[{index}]"), entry)));
    }
    entries
}

fn matching<'a>(entry: &Override, clusters: &'a Clusters) -> Vec<&'a String> {
    clusters.iter().filter(|(name, labels)| entry.matches(name, labels)).map(|(name, _)| name).collect()
}

fn intents(app: &CodecoApp, clusters: &Clusters) -> Vec<IntentView> {
    let view = |(field, entry): (String, &Override)| {
        let places = match matching(entry, clusters).as_slice() {
            [] => "no cluster that is known here".to_owned(),
            names => first_names(names),
        };
        let effect = format!("{}; it matches {places}", entry.describe_effect());
        IntentView { field, value: entry.describe_target(), effect }
    };
    entries(app).into_iter().map(view).collect()
}

fn warnings(app: &CodecoApp, clusters: &Clusters) -> Vec<String> {
    let warning = |(field, entry): (String, &Override)| {
        let unknown: Vec<&String> =
            entry.clusters.iter().filter(|name| !clusters.contains_key(*name)).collect();
        if !unknown.is_empty() {
            return Some(format!("{field}: no cluster is known here by the name {}", first_names(&unknown)));
        }
        let is_idle = matching(entry, clusters).is_empty();
        is_idle.then(|| format!("{field} is for {}, and none is known here", entry.describe_target()))
    };
    entries(app).into_iter().filter_map(warning).collect()
}

impl MemberFleet {
    fn labels_by_cluster(&self) -> Clusters {
        let facts = cluster_facts(&self.member.shared_state, boot_now());
        facts.into_iter().map(|facts| (facts.name.to_string(), facts.labels)).collect()
    }

    /// Returns an intent for each override of an application.
    pub(super) fn override_intents(&self, spec: &AppSpec) -> Vec<IntentView> {
        if !spec.services.iter().any(ServiceSpec::has_overrides) {
            return Vec::new();
        }
        let app = serde_json::from_str::<CodecoApp>(&spec.manifest_json);
        app.map_or_default(|app| intents(&app, &self.labels_by_cluster()))
    }

    /// Returns a warning for each override that names an unknown cluster or matches none.
    pub(super) fn override_warnings(&self, app: &CodecoApp) -> Vec<String> {
        if entries(app).is_empty() { Vec::new() } else { warnings(app, &self.labels_by_cluster()) }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::load_manifests;

    use super::*;

    #[test]
    fn override_is_shown_with_its_clusters_and_warned_of_without_any() {
        let text = "{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {name: a}, spec: {\
                    codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}], \
                    placement: {each: cluster, overrides: [{clusterSelector: {size: big}, replicas: 2}, \
                    {clusterSelector: {size: huge}, replicas: 9}], \
                    services: {s: {overrides: [{clusters: [east, wset], containers: [{name: c, image: j}]}]}}}}}";
        let app = load_manifests("a.yaml", text).unwrap().remove(0);
        let big = Labels::from([("size".to_owned(), "big".to_owned())]);
        let clusters = Clusters::from([("east".to_owned(), Labels::new()), ("west".to_owned(), big)]);
        let line = |it: IntentView| format!("{}: {}: {}", it.field, it.value, it.effect);
        assert_eq!(
            intents(&app, &clusters).into_iter().map(line).collect::<Vec<_>>(),
            [
                "placement.overrides[0]: clusters with size=big: replicas 2; it matches west",
                "placement.overrides[1]: clusters with size=huge: replicas 9; it matches no cluster that is known here",
                "placement.services.s.overrides[0]: east, wset: c has image j; it matches east",
            ]
        );
        assert_eq!(
            warnings(&app, &clusters),
            [
                "placement.overrides[1] is for clusters with size=huge, and none is known here",
                "placement.services.s.overrides[0]: no cluster is known here by the name wset",
            ]
        );
    }
}
