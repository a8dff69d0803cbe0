//! The channels of one application that residency forbids, for `describe` and `explain`.

use std::collections::BTreeSet;

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, TrafficView};

use crate::client::Client;
use crate::render::{Row as _, clean};

/// Renders the forbidden channels of an application. Only the agents of its copies know them, so those are asked.
pub(super) fn forbidden_channels(client: &Client, of_app: &Filter, app: &AppView) -> String {
    if app.channels.is_empty() {
        return String::new();
    }
    match client.list::<TrafficView>(TrafficView::PATH, of_app) {
        // The warnings name nodes that do not answer, as those of events and decisions do.
        Ok(list) => render(&list.items),
        Err(failure) => format!("\nState of the channels: unknown: {}\n", clean(&failure.body.message)),
    }
}

fn render(channels: &[TrafficView]) -> String {
    // A channel has a row for each node of its sender.
    let mut seen = BTreeSet::new();
    let mut lines = Vec::new();
    for TrafficView { name, from, to, node, forbidden, .. } in channels {
        if let Some(why) = forbidden.as_ref().filter(|_| seen.insert((from, name))) {
            lines.push(format!("  {}\n", clean(&format!("{name} of {from} to {to}, on {node}: {why}"))));
        }
    }
    if lines.is_empty() { String::new() } else { format!("\nForbidden channels:\n{}", lines.concat()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn channel(node: &str, forbidden: Option<&str>) -> TrafficView {
        let view = json!({"namespace": "plant", "app": "office", "name": "c", "from": "report", "node": node,
            "to": "plc/plc:80", "status": "Down", "receivers": [], "connections": 0, "failed": 0, "sent": 0,
            "received": 0, "forbidden": forbidden});
        serde_json::from_value(view).unwrap()
    }

    #[test]
    fn forbidden_channel_is_named_once_and_another_not_at_all() {
        let channels = [channel("a/1", None), channel("a/2", Some("in us")), channel("a/3", Some("in us"))];
        assert_eq!(render(&channels), "\nForbidden channels:\n  c of report to plc/plc:80, on a/2: in us\n");
        assert_eq!(render(&channels[..1]), "");
    }
}
