//! Warnings about the copies that use sources: a changed class may take those away, and a job may wait for them.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::fleet::Filter;
use codeco_fabric::clock::boot_now;
use codeco_membership::View;
use codeco_placement::home::AppSpec;
use codeco_protocol::api::first_names;
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::sources::{Need, SourceClass, SourceClasses};

use super::fleet::MemberFleet;
use super::needs::sources_meeting;
use crate::acm::clusters::cluster_facts;
use crate::acm::directory::own_node_view;
use crate::acm::source_feed::sources;

/// The use of one source by one copy.
#[derive(Debug, Clone)]
struct SourceUse {
    class: String,
    id: String,
    service: ServiceKey,
    cluster: ClusterName,
    /// The labels of the copy's node, and those of its cluster that the node lacks.
    labels: BTreeMap<String, String>,
}

/// Returns «3 copies (2 of app a/b, 1 of app a/c)».
fn copies_in_words(uses: &[&SourceUse]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for SourceUse { service, .. } in uses.iter().copied() {
        *counts.entry(format!("{}/{}", service.namespace, service.app)).or_default() += 1;
    }
    let apps: Vec<String> = counts.iter().map(|(app, count)| format!("{count} of app {app}")).collect();
    let noun = if uses.len() == 1 { "copy" } else { "copies" };
    format!("{} {noun} ({})", uses.len(), first_names(&apps))
}

/// Returns the warnings for a change of a class by which sources in use may no longer be found.
fn change_warnings(before: &SourceClass, after: &SourceClass, uses: &[SourceUse]) -> Vec<String> {
    let SourceClass { name, settle, .. } = after;
    let mut users: Vec<&SourceUse> = uses.iter().filter(|it| it.class == *name).collect();
    let mut warnings = Vec::new();
    if before.connector != after.connector && !users.is_empty() {
        warnings.push(format!(
            "this changes the way to find the sources of sourceclass/{name}, in use by {}; if one is no longer \
             found, its copy moves to another after {settle}, or runs on without one, and a replica of \
             `each: source` ends after ten minutes; `codeco get sources {name}` shows those that are found",
            copies_in_words(&users)
        ));
    }
    users.retain(|it| !after.nodes.matches(|key| it.labels.get(key).map(String::as_str)));
    if before.nodes != after.nodes && !users.is_empty() {
        warnings.push(format!(
            "`nodes` of sourceclass/{name} leaves out the nodes of {}; their sources are unknown from then on, so \
             the copies run on, but none starts there again",
            copies_in_words(&users)
        ));
    }
    warnings
}

/// Returns the warning for a job if servers hold each of the `fitting` sources of its need.
fn held_warning(
    job: &ServiceKey,
    need: &Need,
    fitting: &[(&ClusterName, &str)],
    servers: &[SourceUse],
) -> Option<String> {
    let holder_of = |(cluster, id): &(&ClusterName, &str)| {
        let holds = |it: &&SourceUse| it.class == need.class && it.id == *id && it.cluster == **cluster;
        let holder = &servers.iter().filter(holds).find(|it| it.service != *job)?.service;
        let is_neighbour = holder.namespace == job.namespace;
        Some(if is_neighbour { holder.to_string() } else { "a service of another namespace".to_owned() })
    };
    let holders: BTreeSet<String> = fitting.iter().map(holder_of).collect::<Option<_>>()?;
    let holders: Vec<String> = holders.into_iter().collect();
    (!holders.is_empty()).then(|| {
        format!(
            "service {}: the class {} is exclusive, and each source that it could use is held by a server ({}), so \
             the job waits until one is free",
            job.service,
            need.class,
            first_names(&holders)
        )
    })
}

fn uses_in(view: &View, clusters: &BTreeMap<ClusterName, BTreeMap<String, String>>) -> Vec<SourceUse> {
    let node = view.member().and_then(|member| member.node.as_ref());
    let Some((cluster, node)) = view.identity.cluster().zip(node) else { return Vec::new() };
    let mut uses = Vec::new();
    for copy in view.replicas() {
        for source in view.bound_sources(&copy.replica) {
            let mut labels = clusters.get(cluster).cloned().unwrap_or_default();
            labels.extend(node.labels.iter().cloned());
            let service = ServiceKey {
                namespace: copy.namespace.clone(),
                app: copy.app.clone(),
                service: copy.replica.service.clone(),
            };
            uses.push(SourceUse {
                class: source.class,
                id: source.id,
                service,
                cluster: cluster.clone(),
                labels,
            });
        }
    }
    uses
}

impl MemberFleet {
    /// Returns the uses that the nodes report.
    fn source_uses(&self) -> Vec<SourceUse> {
        let shared_state = &self.member.shared_state;
        let clusters = cluster_facts(shared_state, boot_now());
        let clusters: BTreeMap<_, _> = clusters.into_iter().map(|facts| (facts.name, facts.labels)).collect();
        let own = own_node_view(shared_state, boot_now());
        shared_state.with_views(|views| {
            views.iter().chain([&own]).flat_map(|view| uses_in(view, &clusters)).collect()
        })
    }

    /// Returns warnings about the copies that could lose their sources if these were the classes.
    pub(super) fn finding_warnings(&self, classes: &SourceClasses) -> Vec<String> {
        let present = self.member.classes().get();
        let pairs = classes.values().filter_map(|after| Some((present.get(&after.name)?, after)));
        let changed: Vec<_> = pairs.filter(|(before, after)| before != after).collect();
        if changed.is_empty() {
            return Vec::new();
        }
        let uses = self.source_uses();
        changed.into_iter().flat_map(|(before, after)| change_warnings(before, after, &uses)).collect()
    }

    /// Returns a warning for each job that needs an exclusive source which only servers have.
    pub(super) async fn held_source_warnings(&self, spec: &AppSpec) -> Vec<String> {
        let classes = self.member.classes().get();
        let is_exclusive = |need: &Need| classes.get(&need.class).is_some_and(|class| class.exclusive);
        let mut needs: Vec<(ServiceKey, Need)> = Vec::new();
        for job in spec.services.iter().filter(|service| service.spec.is_job()) {
            let required = job.spec.needs().into_iter().filter(|need| !need.preferred && is_exclusive(need));
            needs.extend(required.map(|need| (spec.key_of(&job.name), need)));
        }
        if needs.is_empty() {
            return Vec::new();
        }
        let Ok((apps, _)) = self.all_apps(&Filter::default()).await else { return Vec::new() };
        let is_other = |app: &&AppSpec| {
            app.context.namespace != spec.context.namespace || app.context.name != spec.context.name
        };
        let others = apps.iter().filter(|found| !found.app.deleting).map(|found| &found.app.spec);
        let mut servers = BTreeSet::new();
        for app in others.filter(is_other).chain([spec]) {
            servers.extend(app.services.iter().filter(|it| !it.spec.is_job()).map(|it| app.key_of(&it.name)));
        }
        let mut uses = self.source_uses();
        uses.retain(|it| servers.contains(&it.service));
        let known = sources(&self.member.shared_state);
        let warning = |(job, need): &(ServiceKey, Need)| {
            held_warning(job, need, &sources_meeting(&known, need, known.keys()), &uses)
        };
        needs.iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{API_VERSION, ClassDocument};
    use serde_json::{Value, json};

    use super::*;

    fn class(spec: &Value) -> SourceClass {
        let metadata = json!({"name": "scale"});
        let document =
            json!({"apiVersion": API_VERSION, "kind": "SourceClass", "metadata": metadata, "spec": spec});
        serde_json::from_value::<ClassDocument>(document).unwrap().class().clone()
    }

    fn key(namespace: &str, app: &str) -> ServiceKey {
        ServiceKey {
            namespace: namespace.parse().unwrap(),
            app: app.parse().unwrap(),
            service: "main".parse().unwrap(),
        }
    }

    fn use_of(id: &str, app: &str, zone: &str) -> SourceUse {
        SourceUse {
            class: "scale".to_owned(),
            id: id.to_owned(),
            service: key("shop", app),
            cluster: "edge".parse().unwrap(),
            labels: [("zone".to_owned(), zone.to_owned())].into(),
        }
    }

    #[test]
    fn only_a_change_that_may_lose_sources_in_use_warns() {
        let uses = [use_of("1", "weigh", "a"), use_of("2", "weigh", "b"), use_of("3", "pack", "a")];
        let before = class(&json!({"usb": {"product": "6001"}}));
        let warnings = |spec: Value| change_warnings(&before, &class(&spec), &uses).join("\n");
        let typo = json!({"usb": {"product": "6010"}});
        assert_eq!(change_warnings(&before, &class(&typo), &[]), [""; 0]);
        let warning = warnings(typo);
        assert!(warning.contains("3 copies (1 of app shop/pack, 2 of app shop/weigh)"), "{warning}");
        let warning = warnings(json!({"usb": {"product": "6001"}, "nodes": "zone=a"}));
        assert!(warning.contains("leaves out the nodes of 1 copy (1 of app shop/weigh)"), "{warning}");
        assert_eq!(warnings(json!({"usb": {"product": "6001"}, "nodes": "zone", "settle": "1s"})), "");
    }

    #[test]
    fn job_is_warned_only_if_servers_hold_all_its_sources() {
        let need = Need { class: "scale".to_owned(), ..Need::default() };
        let servers = [use_of("1", "weigh", "a")];
        let edge = &servers[0].cluster;
        let warning = |namespace: &str, ids: &[&str]| {
            let fitting: Vec<_> = ids.iter().map(|id| (edge, *id)).collect();
            held_warning(&key(namespace, "tare"), &need, &fitting, &servers)
        };
        assert!(warning("shop", &["1"]).unwrap().contains("held by a server (weigh/main)"));
        assert!(warning("lab", &["1"]).unwrap().contains("(a service of another namespace)"));
        assert_eq!(warning("shop", &["1", "2"]), None);
        assert_eq!(warning("shop", &[]), None);
    }
}
