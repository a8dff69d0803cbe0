//! The actors that turn what the transport and the sessions report into events.

use codeco_protocol::api::EventType;
use codeco_session::{Event, Sessions};
use codeco_transport::{Refusal, RefusalReason};
use tokio::sync::mpsc;

use crate::evidence::{EventLog, NewEvent};
use crate::supervision::{ChildSpec, Policy, consumer_child, subtree, task_child};

/// Returns the subtree `reports`.
pub(super) fn child(
    events: &EventLog,
    refusals: mpsc::Receiver<Refusal>,
    session_events: mpsc::Receiver<Event>,
    sessions: &Sessions,
) -> ChildSpec {
    let log = events.clone();
    let connections = consumer_child("connections", refusals, move |refusal| report_refusal(&refusal, &log));
    let log = events.clone();
    let changes = consumer_child("sessions", session_events, move |event| report_session(event, &log));
    // The server cannot be started again. Its watcher fails until it is given up, and the member is not ready.
    let sessions = sessions.clone();
    let server = task_child("session-server", Policy::default(), move || {
        let sessions = sessions.clone();
        async move {
            sessions.ended().await;
            Err("the server of sessions has ended; restart the process".to_owned())
        }
    });
    subtree("reports", vec![connections, changes, server])
}

fn report_refusal(refusal: &Refusal, events: &EventLog) {
    if refusal.reason == RefusalReason::EndedByPeer {
        // The peer refused the connection and reports that itself. Usually it was one of two simultaneous
        // connections.
        tracing::debug!(%refusal, "connection ended by its other side");
        return;
    }
    events.record(NewEvent {
        kind: EventType::Warning,
        reason: "ConnectionRefused",
        object_kind: "Peer",
        object: refusal.peer.ip().to_string(),
        message: format!("{}: {}", refusal.reason.as_str(), refusal.detail),
    });
}

fn report_session(event: Event, events: &EventLog) {
    match event {
        Event::Up(peer) => tracing::debug!(%peer, "actor session up"),
        Event::Down(peer, reason) => tracing::debug!(%peer, %reason, "actor session down"),
        Event::Refused(peer, reason) => {
            events.record(NewEvent {
                kind: EventType::Warning,
                reason: "SessionRefused",
                object_kind: "Peer",
                object: peer.to_string().trim_start_matches('/').to_owned(),
                message: format!("its actor session was refused: {reason}"),
            });
        }
    }
}
