//! Kubernetes events, as listed by `kubectl describe codecoapp`: the placement of each replica, with the reasons
//! that kube-scheduler uses for pods; the outcomes of a change; and copies of the fleet's warnings about replicas.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::supervision::TaskGroup;
use codeco_protocol::api::{EventView, REPLICAS_PER_APP_MAX, ReplicaPhase, ReplicaView};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DynamicObject, PostParams};
use kube::{Client, ResourceExt as _};
use serde_json::Value;
use tokio::sync::mpsc;

use super::objects::resource;
use super::scale::is_autoscaled;
use super::signs::{is_about_objects, replica_of};
use super::status::{AppStatus, BYPASSED, COMPLETE, FAILED, Placed, ROLLED_BACK, STALLED};

/// Name of the reporting controller.
const REPORTER: &str = "codeco";
/// Maximum number of replicas of one application that get their own event per reconciliation. The status
/// lists them all.
const REPLICA_EVENTS_MAX: usize = 32;
/// Maximum number of nodes that are announced for a replica that does not come to run.
const TRIES_ANNOUNCED_MAX: usize = 3;
/// Maximum number of the fleet's warnings that are copied for one change.
const COPIES_MAX: usize = 64;
/// Capacity of the event queue. Further events are dropped; they are only informational.
const QUEUE_LEN: usize = 1_024;
/// Maximum length of an event's note in Kubernetes, in bytes.
const NOTE_LEN: usize = 1_024;

/// An event to be recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppEvent {
    is_warning: bool,
    reason: String,
    note: String,
}

/// Returns the warnings that `codeco apply` would print, since `kubectl apply` cannot.
pub(super) fn spec_warnings(warnings: &[String]) -> Vec<AppEvent> {
    let event =
        |note: &String| AppEvent { is_warning: true, reason: "SpecWarning".to_owned(), note: note.clone() };
    warnings.iter().take(COPIES_MAX).map(event).collect()
}

/// The events that an object has had, so that a replica that fails again and again does not repeat them.
#[derive(Debug, Default)]
pub(super) struct Announced {
    /// The nodes of each replica since it last ran.
    nodes: BTreeMap<(String, u32), Vec<String>>,
    /// The reasons of the copied warnings, and their messages without digits.
    warnings: BTreeSet<(String, String)>,
    /// The notes of the warnings about objects since the last apply.
    about_objects: BTreeSet<String>,
}

impl Announced {
    /// Returns the state after the events of this status.
    pub(super) fn after(status: Option<&AppStatus>) -> Self {
        let mut announced = Self::default();
        announced.new_placements(status.map_or(&[][..], |status| status.placements.as_slice()));
        announced
    }

    /// Lets the warnings of a new change be copied, even if they repeat earlier ones.
    pub(super) fn begin_change(&mut self) {
        self.warnings.clear();
    }

    /// Lets the warnings about objects be copied again. They outlast readiness, so only an apply does that.
    pub(super) fn begin_version(&mut self) {
        self.about_objects.clear();
    }

    /// Returns the placements that deserve an event, and notes them.
    fn new_placements<'a>(&mut self, placements: &'a [Placed]) -> Vec<&'a Placed> {
        let mut by_replica: BTreeMap<(String, u32), Vec<&Placed>> = BTreeMap::new();
        for placed in placements {
            by_replica.entry((placed.service_name.clone(), placed.index)).or_default().push(placed);
        }
        // A replica is missing from the list while it changes clusters, so only a surplus is forgotten.
        if self.nodes.len() > REPLICAS_PER_APP_MAX as usize {
            self.nodes.retain(|replica, _| by_replica.contains_key(replica));
        }
        let mut new = Vec::new();
        for (replica, copies) in by_replica {
            let nodes = self.nodes.entry(replica).or_default();
            for &placed in &copies {
                let Some(node) =
                    placed.node_name.as_ref().map(|node| format!("{}/{node}", placed.cluster_name))
                else {
                    continue;
                };
                let runs_alone = copies.len() == 1 && placed.phase == "Running";
                if !nodes.contains(&node) && (runs_alone || nodes.len() < TRIES_ANNOUNCED_MAX) {
                    nodes.push(node.clone());
                    new.push(placed);
                }
                if runs_alone {
                    *nodes = vec![node];
                }
            }
        }
        new
    }

    /// Returns copies of those of the fleet's warnings that say something new.
    pub(super) fn copies_of(&mut self, warnings: &[EventView]) -> Vec<AppEvent> {
        let mut copies = Vec::new();
        // `FailedScheduling` stands for `Unplaceable`.
        for warning in warnings.iter().filter(|warning| warning.reason != "Unplaceable") {
            if is_about_objects(warning) {
                // Every node of a cluster may give the same warning.
                let cluster = warning.member.split('/').next().unwrap_or_default();
                let note = format!("{cluster}: {}", warning.message);
                if self.about_objects.len() < COPIES_MAX && self.about_objects.insert(note.clone()) {
                    copies.push(AppEvent { is_warning: true, reason: warning.reason.clone(), note });
                }
                continue;
            }
            let gist = warning.message.replace(|c: char| c.is_ascii_digit(), "");
            if self.warnings.len() < COPIES_MAX && self.warnings.insert((warning.reason.clone(), gist)) {
                let note = format!("{}: {}", replica_of(warning), warning.message);
                copies.push(AppEvent { is_warning: true, reason: warning.reason.clone(), note });
            }
        }
        copies
    }
}

/// Returns the events for the changes since `before`.
pub(super) fn events_since(
    announced: &mut Announced,
    before: Option<&AppStatus>,
    current: &AppStatus,
    replicas: &[ReplicaView],
) -> Vec<AppEvent> {
    let new_placements = announced.new_placements(&current.placements);
    let scheduled = |note| AppEvent { is_warning: false, reason: "Scheduled".to_owned(), note };
    let mut events: Vec<AppEvent> = new_placements
        .iter()
        .take(REPLICA_EVENTS_MAX)
        .map(|placed| {
            let node = placed.node_name.as_deref().unwrap_or_default();
            let (service, cluster) = (&placed.service_name, &placed.cluster_name);
            scheduled(format!("Successfully assigned {service}-{} to {cluster}/{node}", placed.index))
        })
        .collect();
    if let Some(more) = new_placements.len().checked_sub(REPLICA_EVENTS_MAX).filter(|more| *more > 0) {
        events.push(scheduled(format!("Successfully assigned {more} more replicas: see status.placements")));
    }
    let is_unschedulable = |replica: &&ReplicaView| {
        replica.phase == ReplicaPhase::Pending
            && replica.reason.is_some_and(|reason| reason.health().is_some())
    };
    if let Some(first) = replicas.iter().find(is_unschedulable) {
        let reason = "FailedScheduling".to_owned();
        let gist = first.message.replace(|c: char| c.is_ascii_digit(), "");
        if announced.warnings.len() < COPIES_MAX && announced.warnings.insert((reason.clone(), gist)) {
            let note = format!("{}-{}: {}", first.service, first.index, first.message);
            events.push(AppEvent { is_warning: true, reason, note });
        }
    }
    // The other failures imply `Stalled`, and one event says it all.
    let failure = [ROLLED_BACK, BYPASSED, FAILED, STALLED].into_iter().find_map(|kind| current.holding(kind));
    for outcome in failure.into_iter().chain(current.holding(COMPLETE)) {
        let earlier = before.and_then(|before| before.holding(&outcome.kind));
        if earlier.is_none_or(|earlier| earlier.observed_generation != outcome.observed_generation) {
            let is_warning = outcome.kind != COMPLETE;
            events.push(AppEvent { is_warning, reason: outcome.kind.clone(), note: outcome.message.clone() });
        }
    }
    events
}

/// Returns an event for each cluster in which an autoscaler has changed a service's number of replicas.
pub(super) fn scalings(spec: &Value, before: &AppStatus, current: &AppStatus) -> Vec<AppEvent> {
    // The first replicas and those of a rollout are no decision of an autoscaler.
    if !before.is_ready() || before.observed_generation != current.observed_generation {
        return Vec::new();
    }
    let count = |status: &AppStatus, service: &str, cluster: Option<&str>| {
        let own = status.placements.iter().filter(|it| it.service_name == service);
        let here = own.filter(|it| cluster.is_none_or(|cluster| it.cluster_name == cluster));
        here.map(|it| it.index).collect::<BTreeSet<_>>().len()
    };
    let all = before.placements.iter().chain(&current.placements);
    let places: BTreeSet<_> = all.map(|it| (it.service_name.as_str(), it.cluster_name.as_str())).collect();
    let mut events = Vec::new();
    for (service, cluster) in places.into_iter().filter(|(service, _)| is_autoscaled(spec, service)) {
        let [from, to] = [before, current].map(|status| count(status, service, Some(cluster)));
        let has_only_moved = count(before, service, None) == count(current, service, None);
        if from != to && !has_only_moved {
            let note = format!("service {service}: from {from} to {to} in cluster {cluster}");
            events.push(AppEvent { is_warning: false, reason: "Scaled".to_owned(), note });
        }
    }
    events
}

fn within_bytes(text: &str, len_max: usize) -> &str {
    (0..=len_max.min(text.len())).rev().find_map(|len| text.get(..len)).unwrap_or_default()
}

/// Writes events from a background task, so that they never delay reconciliation.
#[derive(Debug, Clone)]
pub(super) struct AppEventRecorder(mpsc::Sender<(String, Event)>);

impl AppEventRecorder {
    pub(super) fn new(client: Client, tasks: &TaskGroup) -> Self {
        let (queue, mut events) = mpsc::channel::<(String, Event)>(QUEUE_LEN);
        tasks.spawn(async move {
            while let Some((namespace, event)) = events.recv().await {
                let api: Api<Event> = Api::namespaced(client.clone(), &namespace);
                if let Err(error) = api.create(&PostParams::default(), &event).await {
                    tracing::debug!(%error, "could not record an event");
                }
            }
        });
        Self(queue)
    }

    /// Queues events for an object.
    pub(super) fn record(&self, object: &DynamicObject, events: Vec<AppEvent>) {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        let kind = resource();
        let regarding = ObjectReference {
            api_version: Some(kind.api_version),
            kind: Some(kind.kind),
            name: Some(name.clone()),
            namespace: Some(namespace.clone()),
            uid: object.uid(),
            resource_version: object.resource_version(),
            ..ObjectReference::default()
        };
        for (number, app_event) in events.into_iter().enumerate() {
            let now = Timestamp::now();
            let mut event = Event {
                event_time: Some(MicroTime(now)),
                regarding: Some(regarding.clone()),
                reason: Some(app_event.reason),
                action: Some("Scheduling".to_owned()),
                type_: Some(if app_event.is_warning { "Warning" } else { "Normal" }.to_owned()),
                note: Some(within_bytes(&app_event.note, NOTE_LEN).to_owned()),
                reporting_controller: Some(REPORTER.to_owned()),
                reporting_instance: Some(REPORTER.to_owned()),
                ..Event::default()
            };
            event.metadata.namespace = Some(namespace.clone());
            event.metadata.name = Some(format!("{name}.{:x}-{number}", now.as_nanosecond()));
            // The event is dropped if the queue is full.
            let _ = self.0.try_send((namespace.clone(), event));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::AppHealth;
    use crate::kubernetes::judge::{Judgement, Reason, Stage};

    /// Returns a status in which replica `i` of the service `front` runs on `nodes[i]`.
    fn status(nodes: &[&str], message: &str) -> AppStatus {
        let placed = nodes.iter().zip(0..).map(|(node, index)| Placed {
            service_name: "front".into(),
            index,
            cluster_name: "edge-1".into(),
            node_name: Some((*node).to_owned()),
            phase: "Running".into(),
            sources: Vec::new(),
            decision: None,
        });
        AppStatus {
            status: AppHealth::Warning,
            error_msg: message.into(),
            observed_generation: 1,
            ready: String::new(),
            replicas: None,
            selector: None,
            clusters: String::new(),
            conditions: vec![],
            placements: placed.collect(),
            energy: None,
            carbon: None,
        }
    }

    #[test]
    fn status_comparison_ignores_only_numbers_in_messages() {
        let silent = |span: &str| {
            status(&["n1"], &format!("0/1 replicas are ready; front-0: not heard for {span}"))
                .without_numbers()
        };
        assert_eq!(silent("9 s"), silent("10 s"));
        assert_ne!(silent("9 s"), silent("ever"));
        assert_ne!(
            status(&["n1"], "").without_numbers(),
            status(&["n2"], "").without_numbers(),
            "digits in node names are kept"
        );
    }

    #[test]
    fn rolled_back_spec_is_not_ready_and_gets_one_event() {
        let message = "generation 2 was rolled back".to_owned();
        let after = AppStatus::new(2, &Judgement::stalled(Reason::RolledBack, message), "");
        let conditions = after.conditions.iter().map(|it| (it.kind.as_str(), it.status.as_str()));
        assert_eq!(
            Vec::from_iter(conditions),
            [("Accepted", "True"), ("Ready", "False"), ("Stalled", "True"), ("RolledBack", "True")]
        );
        let events = events_since(&mut Announced::default(), Some(&status(&["n1"], "")), &after, &[]);
        assert!(matches!(&events[..], [only] if only.note.starts_with("generation 2 was rolled back")));
        assert_eq!(events_since(&mut Announced::default(), Some(&after), &after, &[]), []);
    }

    #[test]
    fn replica_that_every_node_refuses_gets_few_events() {
        let mut announced = Announced::default();
        let mut count = |node: &str, phase: &str| {
            let mut tried = status(&[node], "");
            tried.placements[0].phase = phase.to_owned();
            events_since(&mut announced, None, &tried, &[]).len()
        };
        let tries = ["a", "b", "a", "c", "d", "b"].map(|node| count(node, "Starting"));
        assert_eq!(tries, [1, 1, 0, 1, 0, 0]);
        assert_eq!([count("d", "Running"), count("a", "Starting")], [1, 1]);
    }

    #[test]
    fn warning_about_a_service_is_copied_once_for_each_cluster_and_apply() {
        let warnings: [EventView; 3] = ["edge-1/a", "edge-1/b", "edge-2/a"].map(|member| {
            serde_json::from_value(serde_json::json!({
                "at": 1, "type": "Warning", "reason": "ServiceNotMade", "object": { "kind": "App", "name": "shop" },
                "member": member, "message": "taken", "count": 1, "firstAt": 1,
            }))
            .unwrap()
        });
        let mut announced = Announced::default();
        let notes: Vec<_> = announced.copies_of(&warnings).into_iter().map(|event| event.note).collect();
        assert_eq!(notes, ["edge-1: taken", "edge-2: taken"]);
        announced.begin_change();
        assert_eq!(announced.copies_of(&warnings), []);
        announced.begin_version();
        assert_eq!(announced.copies_of(&warnings).len(), 2);
    }

    #[test]
    fn autoscaled_service_gets_an_event_that_names_the_cluster() {
        let ready =
            Judgement { stage: Stage::Ready, ..Judgement::stalled(Reason::AllReplicasReady, String::new()) };
        let on =
            |nodes| AppStatus { placements: status(nodes, "").placements, ..AppStatus::new(1, &ready, "") };
        let (one, three) = (on(&["a"]), on(&["a", "b", "c"]));
        let spec = serde_json::json!({ "placement": { "replicas": 1, "autoscale": { "max": 3 } } });
        let notes =
            |spec, before, after| Vec::from_iter(scalings(spec, before, after).into_iter().map(|it| it.note));
        assert_eq!(notes(&spec, &one, &three), ["service front: from 1 to 3 in cluster edge-1"]);
        assert_eq!(notes(&Value::Null, &one, &three), [""; 0]);
        let mut moved = one.clone();
        moved.placements[0].cluster_name = "edge-2".into();
        assert_eq!(notes(&spec, &one, &moved), [""; 0]);
    }

    #[test]
    fn long_note_is_cut_between_characters() {
        assert_eq!([1, 2, 3, 9].map(|len| within_bytes("aä", len)), ["a", "a", "aä", "aä"]);
    }

    #[test]
    fn replica_gets_one_event_per_placement() {
        let notes = |before: Option<&AppStatus>, now: &AppStatus| {
            events_since(&mut Announced::after(before), before, now, &[])
                .into_iter()
                .map(|event| event.note)
                .collect::<Vec<_>>()
        };
        let one = status(&["n1"], "");
        assert_eq!(notes(None, &one), ["Successfully assigned front-0 to edge-1/n1"]);
        assert_eq!(notes(Some(&one), &one), [""; 0]);
        // Replica 0 moves to `n2`, and replica 1 is new.
        let moved = status(&["n2", "n1"], "");
        assert_eq!(notes(Some(&one), &moved).len(), 2);
        // Of 40 replicas, 32 get their own event; one more event counts the other 8.
        let many = notes(None, &status(&["n"; 40], ""));
        assert_eq!(many.len(), REPLICA_EVENTS_MAX + 1);
        assert!(many[REPLICA_EVENTS_MAX].contains("8 more replicas"), "{many:?}");
    }
}
