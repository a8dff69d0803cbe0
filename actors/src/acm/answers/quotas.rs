//! Holds the applications of a namespace to its quota, when one of them is planned or applied.
//!
//! The sum covers the applications that this member can list. It asks nobody for permission, so it keeps deciding
//! when it is cut off; homes that do not hear each other can exceed a quota together.
//!
//! A service with `each` counts once per matching cluster or live node. With overrides, each cluster counts
//! with its own requests, and replicas that can move count with the largest requests they could get. The
//! extra copy during a rolling update is not counted.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_api::fleet::{ApiError, Filter};
use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::SharedState;
use codeco_placement::home::{AppSpec, ClusterFacts, ReportedNode, ServiceSpec};
use codeco_protocol::api::{Each, FleetRules, Usage};
use codeco_protocol::ids::{AppName, Namespace};
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::fleet::MemberFleet;
use super::needs::count_sources;
use super::rules::refusal;
use super::views::AppSnapshot;
use crate::acm::clusters::{cluster_facts, nodes};
use crate::acm::source_feed::{describe_for, sources};

/// Held from the check of a quota until the home has the application, so that two requests cannot both take the rest.
#[derive(Debug, Default)]
struct Turn(Arc<Mutex<()>>);

/// The applications of one namespace.
type Specs<'a> = BTreeMap<&'a AppName, &'a AppSpec>;

/// The places that a service with `each` may get now.
struct Places<'a> {
    rules: &'a FleetRules,
    clusters: Vec<ClusterFacts>,
    nodes: Vec<ReportedNode>,
    /// Sources are decoded only for a service that needs their number.
    shared_state: &'a SharedState,
}

impl Places<'_> {
    fn add_usage(&self, usage: &mut Usage, app: &AppSpec, service: &ServiceSpec) {
        if service.spec.each().is_none() && !service.has_overrides() {
            return usage.add(&service.spec.resources, service.replicas_max().into());
        }
        let context = &app.context;
        let clusters = self.clusters.iter().filter(|cluster| {
            service.cluster_selector.iter().all(|(key, value)| cluster.labels.get(key) == Some(value))
                && self
                    .rules
                    .check_cluster(&context.namespace, &context.demands, &service.regions, &cluster.name)
                    .is_ok()
        });
        if service.spec.each() == Some(Each::Source) {
            describe_for(self.shared_state, [&service.spec]);
            let counts = count_sources(
                &sources(self.shared_state),
                &service.spec,
                clusters.clone().map(|cluster| &cluster.name),
            );
            return service
                .add_usage(usage, clusters, |cluster| counts.get(&cluster.name).copied().unwrap_or(0));
        }
        let is_selected = |node: &&ReportedNode| {
            service.node_selector.iter().all(|label| node.facts.labels.contains(label))
        };
        let nodes_in = |cluster: &ClusterFacts| {
            self.nodes.iter().filter(|node| node.cluster == cluster.name).filter(is_selected).count() as u64
        };
        service.add_usage(usage, clusters, nodes_in);
    }

    fn usage_of(&self, apps: &Specs<'_>) -> Usage {
        let mut usage = Usage::default();
        for app in apps.values() {
            for service in &app.services {
                self.add_usage(&mut usage, app, service);
            }
        }
        usage
    }
}

/// Groups the applications that are not being deleted.
fn by_namespace(apps: &[AppSnapshot]) -> BTreeMap<&Namespace, Specs<'_>> {
    let mut grouped: BTreeMap<_, Specs<'_>> = BTreeMap::new();
    for spec in apps.iter().filter(|found| !found.app.deleting).map(|found| &found.app.spec) {
        grouped.entry(&spec.context.namespace).or_default().insert(&spec.context.name, spec);
    }
    grouped
}

impl MemberFleet {
    fn places<'a>(&'a self, rules: &'a FleetRules) -> Places<'a> {
        let shared_state = &self.member.shared_state;
        Places {
            rules,
            clusters: cluster_facts(shared_state, boot_now()),
            nodes: nodes(shared_state),
            shared_state,
        }
    }

    /// Waits until no other application with a quota is being applied here, if `namespace` has one.
    pub(super) async fn quota_turn(&self, namespace: &Namespace) -> Option<OwnedMutexGuard<()>> {
        self.member.rules().get()?.quota_of(namespace)?;
        let turn = Arc::clone(&self.member.components.get::<Turn>().0);
        Some(turn.lock_owned().await)
    }

    /// Refuses the first of `specs` with which its namespace would grow beyond its quota.
    pub(super) async fn ensure_within_quotas(
        &self,
        rules: &FleetRules,
        specs: &[AppSpec],
    ) -> Result<(), ApiError> {
        let quotas: BTreeMap<_, _> = specs
            .iter()
            .filter_map(|spec| Some((&spec.context.namespace, rules.quota_of(&spec.context.namespace)?)))
            .collect();
        for (namespace, quota) in quotas {
            let filter = Filter { namespace: Some(namespace.clone()), ..Filter::default() };
            let (present, _) = self.all_apps(&filter).await?;
            let mut apps = by_namespace(&present).remove(namespace).unwrap_or_default();
            let places = self.places(rules);
            for spec in specs.iter().filter(|spec| spec.context.namespace == *namespace) {
                let before = places.usage_of(&apps);
                apps.insert(&spec.context.name, spec);
                quota.check_change(before, places.usage_of(&apps)).map_err(|excess| {
                    refusal(
                        spec,
                        format!(
                            "namespace {namespace} would exceed its quota in the fleet's rules, with {excess}"
                        ),
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Returns a warning for each namespace that is above its quota in `rules`.
    pub(super) fn exceeded_quotas(&self, rules: &FleetRules, apps: &[AppSnapshot]) -> Vec<String> {
        let places = self.places(rules);
        let warning = |(namespace, apps): (&Namespace, Specs<'_>)| {
            let excess =
                rules.quota_of(namespace)?.check_change(Usage::default(), places.usage_of(&apps)).err()?;
            Some(format!(
                "namespace {namespace} runs on, but cannot grow: it exceeds its quota, with {excess}"
            ))
        };
        by_namespace(apps).into_iter().filter_map(warning).collect()
    }
}
