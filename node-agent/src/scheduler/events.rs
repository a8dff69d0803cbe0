//! Writes the scheduler's events and pod conditions in kube-scheduler's format, with CODECO's reasons.
//!
//! Binding has priority, and events are written afterwards, one at a time. During a burst of pods,
//! `Scheduled` events are dropped. The pod's annotation already holds the reason for its placement, and the
//! API server then handles one request per pod instead of two.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use codeco_fabric::supervision::TaskGroup;
use codeco_placement::pods::{Choice, PodSpec};
use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use kube::Client;
use kube::api::{Api, Patch, PatchParams};
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use serde_json::json;
use tokio::sync::mpsc;

use crate::kubernetes::call::call;

/// Capacity of the queue of unwritten events.
const EVENTS_MAX: usize = 4_096;
/// `Scheduled` events are dropped while more than this many events are queued.
const SCHEDULED_BACKLOG_MAX: usize = 32;
/// Delay of a `Scheduled` event that has none behind it. The API server is still telling its watchers of the
/// binding, and a write would compete with that.
const SCHEDULED_DELAY: Duration = Duration::from_millis(20);
/// Maximum length of an event's text.
const NOTE_MAX: usize = 1_000;

/// A queued event.
struct QueuedEvent {
    pod: ObjectReference,
    event: Event,
    /// For an unschedulable pod: the reason, and the node nominated for preemption.
    unscheduled: Option<(String, Option<String>)>,
}

pub(super) struct PodEventWriter {
    queue: mpsc::Sender<QueuedEvent>,
    /// The last reason reported for each unschedulable pod.
    last_reasons: BTreeMap<String, String>,
}

/// Explains in one line why a node was chosen.
pub(super) fn why(choice: &Choice) -> String {
    let mut text = format!("best of {} that fit, of {} nodes:", choice.fitting, choice.nodes);
    // Each part of the score has a name, a value and a weight. Parts of zero are left out.
    for (name, part, weight) in choice.parts.iter().filter(|(_, part, _)| *part != 0.0) {
        // Writing into a String cannot fail.
        let _ = write!(text, " {name} {part:.2} x {weight},");
    }
    // Drop the trailing comma or colon.
    text.truncate(text.len() - 1);
    text
}

/// Formats the chosen node and the reason.
pub(super) fn assigned(node: &str, why: &str) -> String {
    format!("to {node}: {why}")
}

impl PodEventWriter {
    pub(super) fn new(client: Client, tasks: &TaskGroup) -> Self {
        let (sender, queue) = mpsc::channel(EVENTS_MAX);
        tasks.spawn(write(client, queue));
        Self { queue: sender, last_reasons: BTreeMap::new() }
    }

    pub(super) fn assigned(&mut self, pod: &PodSpec, placement: &str) {
        if self.queue.max_capacity() - self.queue.capacity() > SCHEDULED_BACKLOG_MAX {
            return;
        }
        let text = format!("Successfully assigned {}/{} {placement}", pod.namespace, pod.name);
        self.enqueue(pod, EventType::Normal, "Scheduled", text, None);
    }

    /// Reports an unschedulable pod, once per distinct reason. It is always reported if a node is
    /// `nominated`, which means that pods are preempted there for it.
    pub(super) fn refused(&mut self, pod: &PodSpec, why: String, nominated: Option<String>) {
        if nominated.is_none() && self.last_reasons.get(&pod.uid) == Some(&why) {
            return;
        }
        self.last_reasons.insert(pod.uid.clone(), why.clone());
        self.enqueue(pod, EventType::Warning, "FailedScheduling", why.clone(), Some((why, nominated)));
    }

    pub(super) fn preempted(&mut self, victim: &PodSpec, by: &PodSpec) {
        let text = format!("Preempted by pod {}/{}, which is more important", by.namespace, by.name);
        self.enqueue(victim, EventType::Normal, "Preempted", text, None);
    }

    pub(super) fn forget(&mut self, uid: &str) {
        self.last_reasons.remove(uid);
    }

    fn enqueue(
        &self,
        pod: &PodSpec,
        type_: EventType,
        reason: &str,
        mut text: String,
        unscheduled: Option<(String, Option<String>)>,
    ) {
        while text.len() > NOTE_MAX {
            text.pop();
        }
        let action = if reason == "Preempted" { "Preempting" } else { "Binding" };
        let (reason, action) = (reason.to_owned(), action.to_owned());
        let event = Event { type_, reason, note: Some(text), action, secondary: None };
        let pod = ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some("Pod".to_owned()),
            name: Some(pod.name.clone()),
            namespace: Some(pod.namespace.clone()),
            uid: Some(pod.uid.clone()),
            ..ObjectReference::default()
        };
        if self.queue.try_send(QueuedEvent { pod, event, unscheduled }).is_err() {
            tracing::debug!("an event was left out: the queue is full");
        }
    }
}

async fn write(client: Client, mut queue: mpsc::Receiver<QueuedEvent>) {
    let reporter = Reporter { controller: "codeco".to_owned(), instance: None };
    let recorder = Recorder::new(client.clone(), reporter);
    while let Some(QueuedEvent { pod, event, unscheduled }) = queue.recv().await {
        if event.reason == "Scheduled" && queue.is_empty() {
            tokio::time::sleep(SCHEDULED_DELAY).await;
        }
        let event_error = call(recorder.publish(&event, &pod)).await.err();
        let condition_error = match unscheduled {
            Some((why, node)) => call(mark_unschedulable(&client, &pod, &why, node)).await.err(),
            None => None,
        };
        if let Some(error) = event_error.or(condition_error) {
            tracing::debug!(%error, pod = pod.name, "the decision about a pod was not saved to the API server");
        }
    }
}

/// Sets the pod's `PodScheduled` condition and its nominated node.
async fn mark_unschedulable(
    client: &Client,
    pod: &ObjectReference,
    why: &str,
    nominated: Option<String>,
) -> Result<Pod, kube::Error> {
    let api: Api<Pod> = Api::namespaced(client.clone(), pod.namespace.as_deref().unwrap_or_default());
    let condition =
        json!({ "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": why });
    let mut status = json!({ "conditions": [condition] });
    if let Some(node) = nominated {
        status["nominatedNodeName"] = node.into();
    }
    let patch = json!({ "metadata": { "uid": pod.uid }, "status": status });
    api.patch_status(
        pod.name.as_deref().unwrap_or_default(),
        &PatchParams::default(),
        &Patch::Strategic(patch),
    )
    .await
}
