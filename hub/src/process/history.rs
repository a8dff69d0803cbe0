//! The hub's reading of a Prometheus: past load for the learner once, and the last day of applications
//! regularly. Nothing waits for it, and nothing is decided by it.

use std::sync::Arc;
use std::time::Duration;

use codeco_actors::acm::history::{HistoryCheck, LastDay};
use codeco_fabric::clock::wall_now;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::monitoring::Server;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildRef, ChildSpec, loop_child};
use codeco_protocol::api::EventType;

use super::HubConfig;
use crate::learner::{LearnerMessage, read_past_load};

/// Bounds on the time between two readings, which is otherwise a load step.
const READ_EVERY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));

/// Returns the actor `history`, if the hub has a Prometheus.
pub(super) fn child(
    config: &HubConfig,
    member: &Arc<Member>,
    learner: Option<ChildRef<LearnerMessage>>,
) -> Option<ChildSpec> {
    let server = config.prometheus.clone()?;
    let config = config.clone();
    let member = Arc::clone(member);
    Some(loop_child("history", move || {
        keep_reading(server.clone(), config.clone(), Arc::clone(&member), learner.clone())
    }))
}

async fn keep_reading(
    server: Server,
    config: HubConfig,
    member: Arc<Member>,
    mut learner: Option<ChildRef<LearnerMessage>>,
) {
    let selector = config.fleet.map_or_default(|fleet| format!("{{fleet=\"{fleet}\"}}"));
    let record = |kind, reason, message| {
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Member",
            object: member.name.clone(),
            message,
        });
    };
    let mut is_failing = false;
    loop {
        let (asked, selector, reader) = (server.clone(), selector.clone(), Arc::clone(&member));
        let wants_past = learner.is_some();
        let read = tokio::task::spawn_blocking(move || {
            reader.components.get::<LastDay>().read(&asked, &selector, wall_now())?;
            wants_past.then(|| read_past_load(&asked, &selector, config.load_step_ms, wall_now())).transpose()
        });
        let read = read.await.unwrap_or_else(|error| Err(error.to_string()));
        member.components.get::<HistoryCheck>().note(&server, read.as_ref().err().map(String::as_str));
        let was_failing = std::mem::replace(&mut is_failing, read.is_err());
        match read {
            Ok(Some(past)) => {
                let (nodes, steps) = (past.len(), past.iter().map(Vec::len).sum::<usize>());
                // A busy learner gets the next reading.
                if learner.take_if(|learner| learner.try_send(LearnerMessage::Past(past)).is_ok()).is_some() {
                    record(
                        EventType::Normal,
                        "HistoryRead",
                        format!("the learner got {steps} past steps of {nodes} nodes"),
                    );
                }
            }
            Err(problem) if !was_failing => record(EventType::Warning, "HistoryUnread", problem),
            _ => {}
        }
        let step = Duration::from_millis(config.load_step_ms.into());
        tokio::time::sleep(step.clamp(READ_EVERY.0, READ_EVERY.1)).await;
    }
}
