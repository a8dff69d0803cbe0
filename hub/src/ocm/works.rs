//! Delivers services with `each` to the clusters without agents, one `ManifestWork` for each service and cluster.
//!
//! A work orphans its objects, so that detaching a cluster stops nothing. To remove a service, its work first takes
//! them back, and is deleted when the work agent has confirmed that.
//!
//! If an application is deleted while its cluster is detached, those objects must be deleted by hand.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use codeco_actors::acm::home::HomeRef;
use codeco_actors::acm::managed_clusters::ByName;
use codeco_actors::acm::managed_clusters::ManagedClusters;
use codeco_fabric::clock::boot_now;
use codeco_fabric::cores::shell::ask;
use codeco_placement::home::{Home, ServiceSpec};
use codeco_protocol::api::FleetRules;
use codeco_protocol::ids::ClusterName;
use codeco_protocol::messages::AppContext;
use codeco_protocol::ocm::is_placement_label;
use codeco_protocol::overrides::count_in;
use codeco_protocol::units::{BootTime, Micros};
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Addon;
use super::api::{HUB_LABEL, WORK, write_some};
use super::clusters::{is_attached, takes_works};
use super::workload::{work_name, work_spec};

/// Annotation with the checksum of the `spec` that a work was given.
const CHECKSUM: &str = "codeco.he-codeco.eu/checksum";
/// Time for which a work must be unwanted before it is removed. A hub with an older journal gets its applications
/// back within that.
const UNWANTED_MIN: Micros = Micros::from_secs(10);

/// The state of one service in one cluster without agents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Delivery {
    pub(crate) service: String,
    pub(crate) cluster: String,
    pub(crate) ready: u32,
    pub(crate) wanted: u32,
    /// The reason why it is not ready, or empty.
    pub(crate) message: String,
}

/// Deliveries by namespace and application.
#[derive(Debug, Clone, Default)]
pub(crate) struct Deliveries {
    by_app: Arc<Mutex<ByApp>>,
    /// The start of the last round; `None` without the add-on.
    as_of: Arc<Mutex<Option<BootTime>>>,
}

type ByApp = BTreeMap<(String, String), Vec<Delivery>>;

impl Deliveries {
    pub(super) fn note_round(&self, began: BootTime) {
        *self.as_of.lock() = Some(began);
    }

    /// Returns `true` if the add-on has yet to look at what was applied at `time`.
    pub(crate) fn predate(&self, time: BootTime) -> bool {
        self.as_of.lock().is_some_and(|as_of| as_of <= time)
    }

    pub(crate) fn of(&self, namespace: &str, app: &str) -> Vec<Delivery> {
        let all = self.by_app.lock();
        all.get(&(namespace.to_owned(), app.to_owned())).cloned().unwrap_or_default()
    }
}

/// The cluster and the name of a work.
type Key = (String, String);

/// A service that may travel as a work, and the clusters in which agents run it.
type Travelling = (AppContext, ServiceSpec, BTreeSet<ClusterName>);

/// A change to one work.
#[derive(Debug, PartialEq)]
enum Step {
    Apply(Value),
    /// Makes the work own its objects again, except this namespace.
    TakeBack(Value),
    Delete,
}

#[derive(Debug)]
pub(super) struct Works {
    deliveries: Deliveries,
    unwanted_since: BTreeMap<Key, BootTime>,
}

fn travelling(home: &Home) -> Vec<Travelling> {
    let mut all = Vec::new();
    for (_, app) in home.apps().filter(|(_, app)| !app.deleting) {
        let names_placement =
            |service: &&ServiceSpec| service.cluster_selector.iter().any(|(key, _)| is_placement_label(key));
        for service in
            app.spec.services.iter().filter(names_placement).filter(|service| service.spec.each().is_some())
        {
            let replicas = app.replicas.iter().filter(|((name, _), _)| *name == service.name);
            let by_agents =
                replicas.filter_map(|(_, replica)| Some(replica.mandate.as_ref()?.cluster.clone()));
            all.push((app.spec.context.clone(), service.clone(), by_agents.collect()));
        }
    }
    all
}

/// Returns the condition `kind` of a work, if it describes the present `spec`.
fn condition<'a>(work: &'a DynamicObject, kind: &str) -> Option<&'a Value> {
    let mut all = work.data["status"]["conditions"].as_array().into_iter().flatten();
    all.find(|it| it["type"] == kind && it["observedGeneration"].as_i64() == work.metadata.generation)
}

/// Returns the ready and the wanted pods of a work, and the reason for a difference.
fn progress(work: Option<&DynamicObject>) -> (u32, u32, String) {
    let Some((work, applied)) = work.and_then(|work| Some((work, condition(work, "Applied")?))) else {
        return (0, 1, "its ManifestWork is not applied yet".to_owned());
    };
    let manifests = || work.data["status"]["resourceStatus"]["manifests"].as_array().into_iter().flatten();
    if applied["status"] != "True" {
        let conditions = manifests().filter_map(|manifest| manifest["conditions"].as_array()).flatten();
        let mut failures =
            conditions.filter(|it| it["type"] == "Applied" && it["status"] == "False").chain([applied]);
        return (0, 1, failures.find_map(|it| it["message"].as_str()).unwrap_or_default().to_owned());
    }
    let feedback = |name: &str| {
        let mut values =
            manifests().filter_map(|manifest| manifest["statusFeedback"]["values"].as_array()).flatten();
        u32::try_from(values.find(|value| value["name"] == name)?["fieldValue"]["integer"].as_u64()?).ok()
    };
    let wanted = feedback("wanted").unwrap_or(1);
    let ready = feedback("ready").unwrap_or(0).min(wanted);
    (ready, wanted, if ready < wanted { "its pods are not ready".to_owned() } else { String::new() })
}

fn removal(work: &DynamicObject) -> Option<Step> {
    if work.data["spec"]["deleteOption"]["propagationPolicy"] == "Orphan" {
        return Some(Step::TakeBack(
            work.data["spec"]["workload"]["manifests"][0]["metadata"]["name"].clone(),
        ));
    }
    condition(work, "Applied").map(|_| Step::Delete)
}

/// The inputs of one round.
struct Round<'a> {
    hub: String,
    /// The attached clusters, each with `true` if it takes works.
    attached: BTreeMap<String, bool>,
    labels: &'a ByName,
    rules: Option<&'a FleetRules>,
    existing: BTreeMap<Key, Arc<DynamicObject>>,
}

impl Works {
    pub(super) fn new(deliveries: Deliveries) -> Self {
        Self { deliveries, unwanted_since: BTreeMap::new() }
    }

    fn plan(&mut self, now: BootTime, services: &[Travelling], mut round: Round<'_>) -> Vec<(Key, Step)> {
        let (mut steps, mut deliveries) = (Vec::new(), ByApp::new());
        for (cluster, managed) in
            round.labels.iter().filter(|(name, _)| round.attached.get(name.as_str()) == Some(&true))
        {
            let mut labels = managed.labels.clone();
            round.rules.into_iter().for_each(|rules| rules.correct_labels(cluster, &mut labels));
            let is_wanted = |(_, service, by_agents): &&Travelling| {
                !by_agents.contains(cluster)
                    && service.cluster_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
                    && count_in(&service.spec.count_overrides(), cluster.as_str(), &labels) > 0
            };
            for (context, service, _) in services.iter().filter(is_wanted) {
                let key = (cluster.to_string(), work_name(context, service));
                let work = round.existing.remove(&key);
                let check = |rules: &FleetRules| {
                    rules.check_cluster(&context.namespace, &context.demands, &service.regions, cluster)
                };
                let spec = round
                    .rules
                    .map_or(Ok(()), check)
                    .and_then(|()| work_spec(context, service, (cluster.as_str(), &labels)));
                // A version that cannot travel leaves the one before it running.
                let (ready, wanted, message) = match spec {
                    Err(obstacle) => (0, 1, format!("it cannot be sent as a ManifestWork: {obstacle}")),
                    Ok(spec) => {
                        let checksum =
                            format!("{:08x}", crc32fast::hash(format!("{}{spec}", round.hub).as_bytes()));
                        let current = work.filter(|work| work.annotations().get(CHECKSUM) == Some(&checksum));
                        let metadata = json!({ "labels": { HUB_LABEL: round.hub }, "annotations": { CHECKSUM: checksum } });
                        steps.extend(
                            current
                                .is_none()
                                .then(|| (key, Step::Apply(json!({ "metadata": metadata, "spec": spec })))),
                        );
                        progress(current.as_deref())
                    }
                };
                let delivery = Delivery {
                    service: service.name.to_string(),
                    cluster: cluster.to_string(),
                    ready,
                    wanted,
                    message,
                };
                deliveries
                    .entry((context.namespace.to_string(), context.name.to_string()))
                    .or_default()
                    .push(delivery);
            }
        }
        *self.deliveries.by_app.lock() = deliveries;
        round.existing.retain(|(cluster, _), work| {
            let is_own = work.labels().get(HUB_LABEL) == Some(&round.hub);
            is_own && round.attached.contains_key(cluster) && work.metadata.deletion_timestamp.is_none()
        });
        self.unwanted_since.retain(|key, _| round.existing.contains_key(key));
        for (key, work) in round.existing {
            if now.since(*self.unwanted_since.entry(key.clone()).or_insert(now)) >= UNWANTED_MIN {
                steps.extend(removal(&work).map(|step| (key, step)));
            }
        }
        steps
    }

    /// Writes, updates and removes this hub's works.
    pub(super) async fn deliver(&mut self, addon: &Addon, home: &HomeRef) -> Result<(), String> {
        let clusters = addon.watches.clusters.all().into_iter().filter(|cluster| is_attached(cluster));
        let attached: BTreeMap<String, bool> =
            clusters.map(|cluster| (cluster.name_any(), takes_works(&cluster))).collect();
        let works = addon.watches.works.all().into_iter();
        let existing: BTreeMap<_, _> =
            works.map(|work| ((work.namespace().unwrap_or_default(), work.name_any()), work)).collect();
        let is_in_use = !existing.is_empty() || attached.values().any(|takes_works| *takes_works);
        // A home that is restarting is asked again in the next round.
        let services =
            if is_in_use { ask(home, |home, _, _| travelling(home)).await } else { Ok(Vec::new()) };
        let Ok(services) = services else { return Ok(()) };
        let shared_state = &addon.member.shared_state;
        let (labels, rules) =
            (shared_state.components.get::<ManagedClusters>().get(), shared_state.router.rules.get());
        let round = Round {
            hub: shared_state.own.id.to_string(),
            attached,
            labels: &labels,
            rules: rules.as_deref(),
            existing,
        };
        let mut writes = Vec::new();
        for ((cluster, name), step) in self.plan(boot_now(), &services, round) {
            writes.push(async move {
                let work = WORK.named(&addon.client, &cluster, &name);
                match step {
                    Step::Apply(body) => work.apply(body).await,
                    Step::TakeBack(namespace) => {
                        let kept = json!({ "orphaningRules": [{ "group": "", "resource": "namespaces", "name": namespace }] });
                        let option = json!({ "propagationPolicy": "SelectivelyOrphan", "selectivelyOrphans": kept });
                        let metadata = json!({ "annotations": { CHECKSUM: null } });
                        work.merge(&json!({ "metadata": metadata, "spec": { "deleteOption": option } })).await
                    }
                    Step::Delete => work.delete().await,
                }
            });
        }
        write_some(writes).await.into_iter().filter_map(Result::err).min().map_or(Ok(()), Err)
    }
}
