//! Warnings about names that match nothing. None is refused, because the cluster or application may come later.

use std::collections::BTreeSet;

use codeco_fabric::clock::boot_now;
use codeco_placement::home::AppSpec;
use codeco_protocol::api::{
    ClassDocument, Each, NODE_AFFINITY, PlannedAction, PlannedReplica, ReleasedChannel, ResolvedApp,
    ResolvedService, nearest,
};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::sources::SourceClass;

use super::fleet::MemberFleet;
use super::needs::count_sources;
use crate::acm::clusters::{cluster_facts, nodes};
use crate::acm::source_feed::sources;

/// The labels that any known node or cluster has, as `KEY=VALUE`.
#[derive(Debug, Default)]
struct KnownLabels {
    of_nodes: BTreeSet<String>,
    of_clusters: BTreeSet<String>,
}

impl KnownLabels {
    fn regions(&self) -> Vec<&str> {
        let all = self.of_nodes.union(&self.of_clusters);
        all.filter_map(|label| label.strip_prefix(REGION_LABEL)?.strip_prefix('=')).collect()
    }
}

/// Returns the end of a sentence that suggests the nearest of `known`; empty if none is near.
pub(super) fn suggestion<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.into_iter().collect();
    nearest(word, &known).map_or_default(|meant| format!("; did you mean {meant:?}?"))
}

fn unknown_regions(wanted: &[String], labels: &KnownLabels) -> Vec<String> {
    let known = labels.regions();
    let unknown = wanted.iter().filter(|region| !known.contains(&region.as_str()));
    let sentence = |region: &String| {
        format!("no known cluster is in the region {region:?}{}", suggestion(region, known.iter().copied()))
    };
    unknown.map(sentence).collect()
}

fn class_warnings(class: &SourceClass, labels: &KnownLabels) -> Vec<String> {
    // A fleet usually gets its classes before its first cluster.
    if labels.of_nodes.is_empty() {
        return Vec::new();
    }
    let unknown = unknown_regions(&class.residency, labels);
    unknown.iter().map(|warning| format!("sourceclass/{}: {warning}", class.name)).collect()
}

/// Returns the reason why none of `apps` has this service.
fn absence_of(key: &ServiceKey, apps: &[&AppSpec]) -> Option<String> {
    let ServiceKey { namespace, app, service } = key;
    let neighbours = || apps.iter().filter(|it| it.context.namespace == *namespace);
    if neighbours().next().is_none() {
        let meant = suggestion(namespace.as_str(), apps.iter().map(|it| it.context.namespace.as_str()));
        return Some(format!("namespace {namespace} has no application{meant}"));
    }
    let Some(found) = neighbours().find(|it| it.context.name == *app) else {
        let meant = suggestion(app.as_str(), neighbours().map(|it| it.context.name.as_str()));
        return Some(format!("namespace {namespace} has no app {app}{meant}"));
    };
    let names = || found.services.iter().map(|it| it.name.as_str());
    names()
        .all(|name| name != service.as_str())
        .then(|| format!("app {app} has no service {service}{}", suggestion(service.as_str(), names())))
}

/// Returns a warning for each entry of `releasedChannels` that is about no channel of `apps`.
pub(super) fn release_warnings(released: &[ReleasedChannel], apps: &[&AppSpec]) -> Vec<String> {
    let ends = apps.iter().flat_map(|app| app.context.channels.iter().map(|channel| app.ends_of(channel)));
    let mut channels: BTreeSet<(ServiceKey, ServiceKey)> = ends.collect();
    // The exposed ports of a service count as a channel to itself.
    for app in apps {
        for service in
            app.services.iter().filter(|service| !service.spec.exposed_ports(&service.name).is_empty())
        {
            let (namespace, app) = (app.context.namespace.clone(), app.context.name.clone());
            let key = ServiceKey { namespace, app, service: service.name.clone() };
            channels.insert((key.clone(), key));
        }
    }
    let warning = |(index, entry): (usize, &ReleasedChannel)| {
        let (from, to) = entry.ends().filter(|ends| !channels.contains(ends))?;
        let why = absence_of(&from, apps).or_else(|| absence_of(&to, apps)).unwrap_or_else(|| {
            if channels.contains(&(to.clone(), from.clone())) {
                format!("it is {to} that declares a channel to {from}; did you mean to swap from and to?")
            } else {
                format!("{from} declares no channel to {to}")
            }
        });
        Some(format!("releasedChannels[{index}] releases nothing now: {why}"))
    };
    released.iter().enumerate().filter_map(warning).collect()
}

/// Returns the reason why a service with `each` finds no place.
fn lack_of_places(service: &ResolvedService, labels: &KnownLabels) -> String {
    let selectors = [
        ("node", &service.node_selector, &labels.of_nodes),
        ("cluster", &service.cluster_selector, &labels.of_clusters),
    ];
    for (noun, selector, known) in selectors {
        let plain = selector.iter().filter(|(key, _)| *key != NODE_AFFINITY);
        let mut wanted = plain.map(|(key, value)| format!("{key}={value}"));
        if let Some(label) = wanted.find(|label| !known.contains(label)) {
            let meant = suggestion(&label, known.iter().map(String::as_str));
            return format!("no known {noun} has the label {label}{meant}");
        }
    }
    let unknown = unknown_regions(&service.regions, labels);
    match unknown.first().filter(|_| unknown.len() == service.regions.len()) {
        Some(first) => first.clone(),
        None => "no open place meets all that it asks for".to_owned(),
    }
}

impl MemberFleet {
    fn known_labels(&self) -> KnownLabels {
        let shared_state = &self.member.shared_state;
        let mut known = KnownLabels::default();
        for node in nodes(shared_state) {
            known.of_nodes.extend(node.facts.labels.iter().map(|(key, value)| format!("{key}={value}")));
        }
        for cluster in cluster_facts(shared_state, boot_now()) {
            known.of_clusters.extend(cluster.labels.iter().map(|(key, value)| format!("{key}={value}")));
        }
        known
    }

    /// Returns warnings about the regions of these classes.
    pub(super) fn unmatched_in_classes(&self, documents: &[ClassDocument]) -> Vec<String> {
        let labels = self.known_labels();
        documents.iter().flat_map(|document| class_warnings(document.class(), &labels)).collect()
    }

    /// Returns a warning for each service with `each` that has no replica in a plan.
    pub(super) fn placeless_warnings(&self, app: &ResolvedApp, planned: &[PlannedReplica]) -> Vec<String> {
        let is_placeless = |service: &&ResolvedService| {
            let mut own = planned.iter().filter(|replica| replica.service == service.name);
            own.all(|replica| replica.action == PlannedAction::Remove)
        };
        let could_have_places = |service: &&ResolvedService| match service.workload.each() {
            None => false,
            // A service without any source has a warning of its own.
            Some(Each::Source) => {
                let known = sources(&self.member.shared_state);
                !count_sources(&known, &service.workload, known.keys()).is_empty()
            }
            Some(Each::Node | Each::Cluster) => true,
        };
        let warning = |service: &ResolvedService| {
            let why = lack_of_places(service, &self.known_labels());
            format!("service {}: it has no replica until a place matches: {why}", service.name)
        };
        app.services.iter().filter(is_placeless).filter(could_have_places).map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use codeco_placement::spec::app_spec;
    use codeco_protocol::api::{API_VERSION, CodecoApp, load_manifests};
    use codeco_protocol::ids::AppUid;
    use serde_json::{Value, json};

    use super::*;

    fn labels() -> KnownLabels {
        KnownLabels {
            of_nodes: ["example.com/cal=yes".to_owned()].into(),
            of_clusters: [format!("{REGION_LABEL}=eu")].into(),
        }
    }

    /// The service `dash` has a channel to `report`.
    fn manifest(placement: &str) -> CodecoApp {
        let pod = "podspec: {containers: [{name: c, image: i}]}";
        let text = format!(
            "apiVersion: {API_VERSION}\nkind: CodecoApp\nmetadata: {{name: plant}}\nspec:\n  codecoapp-msspec:\n  \
             - {{serviceName: dash, {pod}, serviceChannels: [{{otherService: {{serviceName: report, port: 80}}}}]}}\n  \
             - {{serviceName: report, {pod}}}\n  placement: {{{placement}}}\n"
        );
        load_manifests("test.yaml", &text).unwrap().remove(0)
    }

    #[test]
    fn class_is_warned_of_an_unknown_region() {
        let warnings = |spec: Value, labels: &KnownLabels| {
            let metadata = json!({"name": "a"});
            let document =
                json!({"apiVersion": API_VERSION, "kind": "SourceClass", "metadata": metadata, "spec": spec});
            class_warnings(serde_json::from_value::<ClassDocument>(document).unwrap().class(), labels)
        };
        let in_region = |region: &str| json!({"folder": {}, "residency": [region]});
        assert_eq!(
            warnings(in_region("EU"), &labels()),
            [r#"sourceclass/a: no known cluster is in the region "EU"; did you mean "eu"?"#]
        );
        assert_eq!(warnings(in_region("eu"), &labels()), [""; 0]);
        assert_eq!(warnings(in_region("eu"), &KnownLabels::default()), [""; 0]);
    }

    #[test]
    fn release_of_no_channel_names_the_part_that_is_wrong() {
        let manifest = manifest("replicas: 1");
        let app = app_spec(manifest.resolve(1).unwrap(), &manifest, AppUid(1));
        let warning = |namespace: &str, from: &str, to: &str| {
            let entry = ReleasedChannel {
                namespace: namespace.parse().unwrap(),
                from: from.to_owned(),
                to: to.to_owned(),
                reason: "sums".to_owned(),
            };
            release_warnings(&[entry], &[&app]).concat()
        };
        assert_eq!(warning("default", "plant/dash", "plant/report"), "");
        for (namespace, from, to, end) in [
            ("defualt", "plant/dash", "plant/report", r#"has no application; did you mean "default"?"#),
            ("default", "plnat/dash", "plant/report", r#"has no app plnat; did you mean "plant"?"#),
            ("default", "plant/dash", "plant/reprot", r#"has no service reprot; did you mean "report"?"#),
            ("default", "plant/report", "plant/dash", "did you mean to swap from and to?"),
            ("default", "plant/report", "plant/report", "declares no channel to plant/report"),
        ] {
            let warning = warning(namespace, from, to);
            assert!(warning.ends_with(end), "{warning}");
        }
    }

    #[test]
    fn service_without_places_is_told_the_label_that_nothing_has() {
        for (rules, expected) in [
            (
                "nodeSelector: {example.com/cal: yse}",
                r#"no known node has the label example.com/cal=yse; did you mean "example.com/cal=yes"?"#,
            ),
            ("clusterSelector: {tier: gold}", "no known cluster has the label tier=gold"),
            ("residency: [ue]", r#"no known cluster is in the region "ue"; did you mean "eu"?"#),
            ("residency: [eu, us]", "no open place meets all that it asks for"),
        ] {
            let app = manifest(&format!("each: node, {rules}")).resolve(1).unwrap();
            assert_eq!(lack_of_places(&app.services[0], &labels()), expected);
        }
    }
}
