//! Runs the scheduler on a cluster's lead.
//!
//! Its authority comes from the `EdgeCluster` object with the cluster's name, stored in the cluster itself.
//! No hub can therefore raise the authority, and no hub needs to be reachable. The lead writes the cluster's
//! status to the same object. If the CRD is not installed, the scheduler only observes.
//!
//! A `Lease` records the lead and its term. A deposed lead that has not noticed yet finds out from it, and
//! stops placing and preempting pods.

use std::time::Duration;

use codeco_actors::kubernetes::WatchAgain;
use codeco_actors::kubernetes::lease::{self, Candidacy};
use codeco_protocol::api::{EdgeClusterSpec, EdgeClusterStatus, ShadowReport, ShadowView, StatusCondition};
use codeco_protocol::authority::Authority;
use codeco_protocol::gossip::ClusterFact;
use futures::{FutureExt as _, StreamExt as _};
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams, PostParams};
use kube::core::GroupVersionKind;
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, Event, watcher};
use serde_json::json;
use tokio::sync::{mpsc, watch};

use super::call::call;
use super::watches::AWAY_MAX;
use super::{Hold, SCHEDULER_NAMES, SchedulerOptions};

/// Interval between updates of the `EdgeCluster` status.
const TELL_PAUSE: Duration = Duration::from_secs(5);
/// Duration of the lead's Lease in seconds; the same as a node's.
const LEASE_LASTS: i32 = 40;
/// Capacity of the queue of holds.
const HOLDS_MAX: usize = 4_096;

/// A handle to the task that runs the scheduler while this agent is the lead.
#[derive(Debug)]
pub struct Office {
    fact: watch::Sender<Option<ClusterFact>>,
    holds: mpsc::Sender<Hold>,
    shadow: watch::Receiver<Option<ShadowView>>,
}

/// The last observed state of the `EdgeCluster` object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Word {
    generation: i64,
    authority: Authority,
    is_there: bool,
}

impl Office {
    /// Starts the task. It stays idle until this agent becomes the lead.
    #[must_use]
    pub fn open(client: Client) -> Self {
        let (fact, office) = watch::channel(None);
        let (holds, held) = mpsc::channel(HOLDS_MAX);
        let (told, shadow) = watch::channel(None);
        tokio::spawn(keep(client, office, held, told));
        Self { fact, holds, shadow }
    }

    /// Sets the cluster's state while this agent is the lead, or `None` when it is not.
    pub fn set(&self, fact: Option<&ClusterFact>) {
        self.fact.send_if_modified(|known| {
            let changed = known.as_ref() != fact;
            if changed {
                *known = fact.cloned();
            }
            changed
        });
    }

    /// Holds the capacity that was reserved for a replica.
    pub fn hold(&self, hold: Hold) {
        // Dropped if the queue is full. The kubelet then rejects any pod that does not fit, and it is placed
        // elsewhere.
        let _ = self.holds.try_send(hold);
    }

    /// Returns the shadow report on foreign pods, or `None` if this agent is not the lead.
    #[must_use]
    pub fn shadow(&self) -> Option<ShadowView> {
        self.shadow.borrow().clone()
    }
}

async fn keep(
    client: Client,
    mut office: watch::Receiver<Option<ClusterFact>>,
    mut holds: mpsc::Receiver<Hold>,
    told: watch::Sender<Option<ShadowView>>,
) {
    while let Ok(fact) = office.wait_for(Option::is_some).await.map(|fact| fact.clone()) {
        let Some(fact) = fact else { continue };
        let mut left = office.clone();
        tokio::select! {
            () = serve(&client, &fact, &office, &mut holds, &told) => {}
            left = left.wait_for(|now| now.as_ref().map(|now| now.term) != Some(fact.term)) => if left.is_err() { return },
        }
        told.send_replace(None);
    }
}

/// Runs the scheduler for one term until cancelled, restarting it on each change of authority.
async fn serve(
    client: &Client,
    fact: &ClusterFact,
    office: &watch::Receiver<Option<ClusterFact>>,
    holds: &mut mpsc::Receiver<Hold>,
    told: &watch::Sender<Option<ShadowView>>,
) {
    let objects: Api<DynamicObject> = Api::all_with(client.clone(), &resource());
    let name = fact.cluster.as_str();
    let (word, heard) = watch::channel(Word::default());
    let (allow, allowed) = watch::channel(Authority::Observe);
    let (report, reports) = watch::channel(ShadowReport::default());
    let (hold, held) = watch::channel(None);
    // The Lease is never released: the next lead takes it over as soon as it is elected.
    let (_keeps, never) = watch::channel(false);
    let wants = Candidacy {
        name: format!("codeco-lead-{name}"),
        own: fact.lead.to_string(),
        term: Some(fact.term),
        lasts: LEASE_LASTS,
        without: "pods of others are only observed",
    };
    let judge = async {
        let (mut word, mut held) = (heard.clone(), held.clone());
        loop {
            let (is_held, asked) = (held.borrow_and_update().is_some(), word.borrow_and_update().authority);
            let now = if is_held { asked } else { Authority::Observe };
            allow.send_if_modified(|known| std::mem::replace(known, now) != now);
            let changed =
                tokio::select! { changed = word.changed() => changed, changed = held.changed() => changed };
            if changed.is_err() {
                return;
            }
        }
    };
    let schedule = async {
        let mut allowed = allowed.clone();
        loop {
            let authority = *allowed.borrow_and_update();
            tracing::info!(cluster = name, %authority, "looks after pods of others");
            let options = SchedulerOptions { names: SCHEDULER_NAMES.map(str::to_owned).to_vec(), authority };
            let changed = async {
                // The channel stays open while this future runs.
                let _ = allowed.wait_for(|now| *now != authority).await;
            };
            super::run(client.clone(), options, report.clone(), holds, changed.boxed()).await;
        }
    };
    let publish = async {
        let mut reports = reports.clone();
        while reports.changed().await.is_ok() {
            let (report, authority) = (reports.borrow_and_update().clone(), *allowed.borrow());
            told.send_replace(Some(ShadowView { cluster: fact.cluster.clone(), authority, report }));
        }
    };
    tokio::join!(
        lease::keep(client.clone(), wants, hold, never),
        judge,
        schedule,
        publish,
        listen(&objects, name, &word),
        tell(&objects, name, office, &heard, &allowed, &reports)
    );
}

/// Returns the API resource of `EdgeCluster`.
fn resource() -> ApiResource {
    let (group, version) =
        codeco_protocol::api::API_VERSION.split_once('/').unwrap_or(("codeco.he-codeco.eu", "v1alpha1"));
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, "EdgeCluster"), "edgeclusters")
}

/// Watches the `EdgeCluster` object, and creates it if it is missing.
async fn listen(objects: &Api<DynamicObject>, name: &str, word: &watch::Sender<Word>) {
    let own = watcher::Config::default().fields(&format!("metadata.name={name}"));
    let mut events = std::pin::pin!(watcher(objects.clone(), own).backoff(WatchAgain::within(AWAY_MAX)));
    let mut found = false;
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => found = false,
            Ok(Event::InitApply(object) | Event::Apply(object)) => {
                found = true;
                let spec = object.data.get("spec").cloned().unwrap_or_default();
                let spec: EdgeClusterSpec = serde_json::from_value(spec).unwrap_or_default();
                let generation = object.metadata.generation.unwrap_or_default();
                let now = Word { generation, authority: spec.authority, is_there: true };
                word.send_if_modified(|known| {
                    *known != now && {
                        *known = now;
                        true
                    }
                });
            }
            Ok(Event::InitDone) if found => {}
            Ok(Event::InitDone | Event::Delete(_)) => {
                word.send_replace(Word::default());
                let mut object = DynamicObject::new(name, &resource());
                object.data = json!({ "spec": {} });
                if let Err(error) = call(objects.create(&PostParams::default(), &object)).await {
                    tracing::debug!(name, %error, "no EdgeCluster was made");
                }
            }
            // The CRD is not installed. Other errors are temporary and leave the state unchanged.
            Err(watcher::Error::InitialListFailed(kube::Error::Api(status))) if status.code == 404 => {
                word.send_if_modified(|known| std::mem::take(known) != Word::default());
            }
            Err(_) => {}
        }
    }
}

/// Writes the cluster's status to the object whenever it changes.
async fn tell(
    objects: &Api<DynamicObject>,
    name: &str,
    office: &watch::Receiver<Option<ClusterFact>>,
    heard: &watch::Receiver<Word>,
    allowed: &watch::Receiver<Authority>,
    reports: &watch::Receiver<ShadowReport>,
) {
    let mut last: Option<EdgeClusterStatus> = None;
    loop {
        tokio::time::sleep(TELL_PAUSE).await;
        let word = Word { authority: *allowed.borrow(), ..*heard.borrow() };
        let (fact, shadow) = (office.borrow().clone(), reports.borrow().clone());
        let Some(fact) = fact.filter(|_| word.is_there) else { continue };
        let since = last.as_ref().and_then(|last| last.conditions.first());
        let status = status(word, &fact, shadow, since);
        if last.as_ref() == Some(&status) {
            continue;
        }
        let change = Patch::Merge(json!({ "status": status }));
        match call(objects.patch_status(name, &PatchParams::default(), &change)).await {
            Ok(_) => last = Some(status),
            Err(error) => tracing::debug!(name, %error, "the status of an EdgeCluster was not written"),
        }
    }
}

fn status(
    word: Word,
    fact: &ClusterFact,
    shadow: ShadowReport,
    before: Option<&StatusCondition>,
) -> EdgeClusterStatus {
    let nodes = format!("{}/{}", fact.nodes_ready, fact.nodes);
    let (status, reason) =
        if fact.nodes_ready == fact.nodes { ("True", "AllNodesReady") } else { ("False", "NodesNotReady") };
    let mut message = format!("{nodes} nodes are ready");
    if let Some(lost) = fact.nodes_lost.first() {
        message += &format!("; {lost} does not answer");
    }
    let now = codeco_protocol::api::rfc3339(codeco_actors::clock::wall_now());
    let since =
        before.filter(|before| before.status == status).map(|before| before.last_transition_time.clone());
    let ready = StatusCondition {
        kind: "Ready".to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message,
        last_transition_time: since.unwrap_or(now),
        observed_generation: word.generation,
    };
    EdgeClusterStatus {
        observed_generation: word.generation,
        authority: word.authority,
        lead: fact.lead.to_string(),
        nodes,
        cpu: format!("{} of {}", fact.free.cpu, fact.capacity.cpu),
        memory: format!("{} of {}", fact.free.memory, fact.capacity.memory),
        replicas: fact.mandates,
        conditions: vec![ready],
        shadow,
    }
}
