//! The reasons for which nodes have rejected copies. Such a copy is gone at once, so only an event has its reason.

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{EventView, ReplicaPhase, ReplicaView};
use codeco_protocol::units::WallTime;

use crate::client::Client;
use crate::commands::now;
use crate::render::clean;
use crate::render::numbers::since;

/// Age from which a rejection says nothing about the present.
const AGE_MS_MAX: u64 = 300_000;
/// Maximum number of replicas that are named.
const NAMED_MAX: usize = 10;

/// Renders the last rejection of each replica that is not ready.
pub(super) fn recent_rejections(client: &Client, of_app: &Filter, replicas: &[ReplicaView]) -> String {
    let unready = replicas.iter().filter(|it| !it.ready && it.phase != ReplicaPhase::Finished);
    let names: Vec<String> = unready.map(|it| format!("{}/{}-{}", it.app, it.service, it.index)).collect();
    if names.is_empty() {
        return String::new();
    }
    match client.list::<EventView>("events", of_app) {
        Ok(events) => render(&names, &events.items, now()),
        Err(failure) => format!("\nRejections by nodes: unknown: {}\n", clean(&failure.body.message)),
    }
}

fn render(replicas: &[String], events: &[EventView], now: WallTime) -> String {
    let is_recent = |event: &&EventView| now.0.saturating_sub(event.at.0) < AGE_MS_MAX;
    let rejections: Vec<_> =
        events.iter().filter(|event| event.reason == "Rejected").filter(is_recent).collect();
    let line = |name: &String| {
        let last =
            rejections.iter().filter(|event| event.object.name == *name).max_by_key(|event| event.at)?;
        let words = format!("{name} by {}, {} ago: {}", last.member, since(last.at, now), last.message);
        Some(format!("  {}\n", clean(&words)))
    };
    let mut lines: Vec<String> = replicas.iter().filter_map(line).collect();
    if lines.len() > NAMED_MAX {
        let more = lines.split_off(NAMED_MAX).len();
        lines.push(format!("  and {more} more; see `codeco get events`\n"));
    }
    if lines.is_empty() { String::new() } else { format!("\nLast rejected:\n{}", lines.concat()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(at: u64, reason: &str, replica: &str, message: &str) -> EventView {
        let event = json!({"at": at, "type": "Warning", "reason": reason, "member": "east/a", "message": message,
            "object": {"kind": "Replica", "name": replica}, "count": 1, "firstAt": at});
        serde_json::from_value(event).unwrap()
    }

    #[test]
    fn replica_has_its_last_rejection_until_that_is_old() {
        let events = [
            event(1_000, "Rejected", "gpu/web-0", "earlier"),
            event(2_000, "Rejected", "gpu/web-0", "OutOfexample.com/gpu"),
            event(3_000, "Rejected", "gpu/web-1", "of a replica that is ready"),
            event(4_000, "Unplaceable", "gpu/web-0", "no rejection"),
        ];
        let replicas = ["gpu/web-0".to_owned()];
        assert_eq!(
            render(&replicas, &events, WallTime(5_000)),
            "\nLast rejected:\n  gpu/web-0 by east/a, 3s ago: OutOfexample.com/gpu\n"
        );
        assert_eq!(render(&replicas, &events, WallTime(2_000 + AGE_MS_MAX)), "");
    }
}
