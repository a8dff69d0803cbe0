//! Kubernetes events, as listed by `kubectl describe codecoapp`: the placement of each replica, and the cause
//! if one cannot be placed. They use the same reasons as kube-scheduler does for pods.

use std::collections::BTreeSet;

use codeco_actors::acm::answers::ASKING_FOR_BIDS;
use codeco_fabric::supervision::TaskGroup;
use codeco_protocol::api::{ReplicaPhase, ReplicaView};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DynamicObject, PostParams};
use kube::{Client, ResourceExt as _};
use tokio::sync::mpsc;

use super::objects::resource;
use super::status::{AppStatus, Placed, ROLLED_BACK};

/// Name of the reporting controller.
const REPORTER: &str = "codeco";
/// Maximum number of replicas of one application that get their own event per reconciliation. The status
/// lists them all.
const REPLICA_EVENTS_MAX: usize = 32;
/// Capacity of the event queue. Further events are dropped; they are only informational.
const QUEUE_LEN: usize = 1_024;
/// Maximum length of an event's note in Kubernetes.
const NOTE_LEN: usize = 1_024;

/// An event to be recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AppEvent {
    is_warning: bool,
    reason: &'static str,
    note: String,
}

/// Returns the events for the changes since `before`.
pub(super) fn events_since(
    before: Option<&AppStatus>,
    current: &AppStatus,
    replicas: &[ReplicaView],
) -> Vec<AppEvent> {
    let key = |placed: &Placed| (placed.service_name.clone(), placed.index, placed.node_name.clone());
    let old_placements: BTreeSet<_> = before.iter().flat_map(|before| &before.placements).map(key).collect();
    let new_placements: Vec<&Placed> = current
        .placements
        .iter()
        .filter(|placed| placed.node_name.is_some() && !old_placements.contains(&key(placed)))
        .collect();
    let scheduled = |note| AppEvent { is_warning: false, reason: "Scheduled", note };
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
    // A pending replica's message gives the obstacle, unless it only says that bids are being collected.
    let is_unschedulable = |replica: &&ReplicaView| {
        replica.phase == ReplicaPhase::Pending
            && !replica.message.is_empty()
            && replica.message != ASKING_FOR_BIDS
    };
    // Warn only if the status's error message has changed in more than its digits.
    if before.is_none_or(|before| before.without_numbers().error_msg != current.without_numbers().error_msg)
        && let Some(first) = replicas.iter().find(is_unschedulable)
    {
        let note = format!("{}-{}: {}", first.service, first.index, first.message);
        events.push(AppEvent { is_warning: true, reason: "FailedScheduling", note });
    }
    let rollback_in = |status: &AppStatus| {
        status.conditions.iter().find(|it| it.kind == ROLLED_BACK).map(|it| it.message.clone())
    };
    if let Some(note) =
        rollback_in(current).filter(|note| before.and_then(rollback_in).as_ref() != Some(note))
    {
        events.push(AppEvent { is_warning: true, reason: ROLLED_BACK, note });
    }
    events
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
                reason: Some(app_event.reason.to_owned()),
                action: Some("Scheduling".to_owned()),
                type_: Some(if app_event.is_warning { "Warning" } else { "Normal" }.to_owned()),
                // `NOTE_LEN` counts bytes, and a character takes up to four.
                note: Some(app_event.note.chars().take(NOTE_LEN / 4).collect()),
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

    /// Returns a status in which replica `i` of the service `front` runs on `nodes[i]`.
    fn status(nodes: &[&str], message: &str) -> AppStatus {
        let placed = nodes.iter().zip(0..).map(|(node, index)| Placed {
            service_name: "front".into(),
            index,
            cluster_name: "edge-1".into(),
            node_name: Some((*node).to_owned()),
            phase: "Running".into(),
            decision: None,
        });
        AppStatus {
            status: AppHealth::Warning,
            error_msg: message.into(),
            observed_generation: 1,
            ready: String::new(),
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
        let rollback = codeco_protocol::api::RolledBack {
            failed_generation: 2,
            restored_generation: 1,
            reason: "front has failed in edge-1".to_owned(),
            failed_manifest: String::new(),
        };
        let before = status(&["n1"], "");
        let after = before.clone().with_rollback(Some(&rollback), "");
        let conditions = after.conditions.iter().map(|it| (it.kind.as_str(), it.status.as_str()));
        assert_eq!(Vec::from_iter(conditions), [("Ready", "False"), ("RolledBack", "True")]);
        let events = events_since(Some(&before), &after, &[]);
        assert!(matches!(&events[..], [only] if only.note.starts_with("generation 2 was rolled back")));
        assert_eq!(events_since(Some(&after), &after, &[]), []);
    }

    #[test]
    fn replica_gets_one_event_per_placement() {
        let notes = |before: Option<&AppStatus>, now: &AppStatus| {
            events_since(before, now, &[]).into_iter().map(|event| event.note).collect::<Vec<_>>()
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
