//! Copies of a lead's warnings about applications. Two other nodes keep them, so that they outlast the lead.

use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::evidence::EventQuery;
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::spawn_bounded;
use codeco_membership::Liveness;
use codeco_protocol::api::{EventType, EventView};
use codeco_protocol::ids::Identity;
use codeco_protocol::units::WallTime;
use futures::future::join_all;
use parking_lot::Mutex;

/// Number of nodes that get copies.
const KEEPERS: usize = 2;
/// Time for which further warnings are awaited, so that a burst takes one request.
const PAUSE: Duration = Duration::from_millis(500);
/// Maximum time for the pause and the requests.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum size of the copies in one request. Of a larger burst the newest are sent.
const BYTES_MAX: usize = 14 << 10;

/// The time since which warnings wait to be sent, if any do.
#[derive(Debug, Default)]
struct Unsent(Mutex<Option<WallTime>>);

/// Sends the warnings about applications that this lead records from now on, until a short pause has passed.
pub(super) fn copy_next_warnings(member: &Arc<Member>) {
    let unsent = member.components.get::<Unsent>();
    let since = wall_now();
    {
        let mut waiting = unsent.0.lock();
        if waiting.is_some() {
            return;
        }
        *waiting = Some(since);
    }
    let member = Arc::clone(member);
    spawn_bounded(DEADLINE, async move {
        // The mark must also go if the process stalls until the deadline.
        let mark = scopeguard::guard(unsent, |unsent| *unsent.0.lock() = None);
        tokio::time::sleep(PAUSE).await;
        drop(mark);
        send_warnings(&member, since).await;
    });
}

async fn send_warnings(member: &Member, since: WallTime) {
    let mut warnings = member.events.select(&EventQuery { since: Some(since.0), ..EventQuery::default() });
    warnings.retain(|event| {
        event.kind == EventType::Warning && event.object.namespace.is_some() && event.member == member.name
    });
    let mut size = 0;
    let fitting = warnings.iter().rev().take_while(|event| {
        size += serde_json::to_vec(event).map_or(BYTES_MAX, |bytes| bytes.len() + 1);
        size <= BYTES_MAX
    });
    let first = warnings.len() - fitting.count();
    let Ok(text) = serde_json::to_string(&warnings[first..]) else { return };
    let request = InspectRequest::KeepEvents(text);
    let shared_state = &member.shared_state;
    let links = shared_state.links();
    let neighbours = links.iter().filter(|(id, link)| {
        link.connection.identity().cluster() == shared_state.own.cluster()
            && shared_state.liveness(**id) == Some(Liveness::Alive)
    });
    let requests: Vec<_> =
        neighbours.take(KEEPERS).map(|(_, link)| inspect(&link.connection, &request)).collect();
    for error in join_all(requests).await.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "a node keeps no copy of the latest warnings");
    }
}

/// Stores the copies that `from` has sent as JSON, if it is this node's lead.
pub(crate) fn keep_events(member: &Member, from: &Identity, events: &str) -> Result<Vec<u8>, String> {
    let lead = member.shared_state.with_views(|views| Some(views.get(from.id)?.member()?.name.clone()));
    let lead = lead
        .filter(|_| member.fact().lead == Some(from.id))
        .ok_or("a node keeps only its leader's events")?;
    let events: Vec<EventView> = serde_json::from_str(events).map_err(|error| error.to_string())?;
    for event in events {
        member.events.keep(EventView { member: lead.clone(), ..event });
    }
    Ok(Vec::new())
}
