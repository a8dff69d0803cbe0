//! The exposed ports of one application, for `describe` and `explain`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{EndpointKind, ServiceEndpointView};

use crate::client::Client;
use crate::render::{Row as _, clean};

/// Maximum number of addresses or nodes in one line.
const NAMED_MAX: usize = 3;

/// Renders the exposed ports of an application. Only the nodes know their state, so those are asked.
pub(super) fn exposed_ports(client: &Client, of_app: &Filter) -> String {
    match client.list::<ServiceEndpointView>(ServiceEndpointView::PATH, of_app) {
        Ok(list) => render(&list.items),
        Err(failure) => format!("\nExposed ports: unknown: {}\n", clean(&failure.body.message)),
    }
}

fn render(endpoints: &[ServiceEndpointView]) -> String {
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for it in endpoints.iter().filter(|it| it.kind != EndpointKind::Replica) {
        let place = it.host_and_port().filter(|_| it.problem.is_none()).unwrap_or_else(|| it.node.clone());
        let state = if it.unknown { "unknown" } else { "closed" };
        groups
            .entry((&it.service, it.kind, it.port, it.protocol, state, &it.problem))
            .or_default()
            .push(place);
    }
    let mut text = String::new();
    for ((service, _, port, protocol, state, problem), places) in groups {
        let mut named = places[..places.len().min(NAMED_MAX)].join(", ");
        if places.len() > NAMED_MAX {
            let _ = write!(named, " and {} more", places.len() - NAMED_MAX);
        }
        let port = port.map_or_else(|| protocol.to_string(), |port| format!("{port}/{protocol}"));
        let line = match problem {
            Some(problem) => format!("{service} {port}: {state} on {named}: {problem}"),
            None => format!("{service} {port}: open at {named}"),
        };
        let _ = writeln!(text, "  {}", clean(&line));
    }
    if text.is_empty() { text } else { format!("\nExposed ports:\n{text}") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn port_that_a_node_could_not_look_up_is_not_called_closed() {
        let endpoint = json!({
            "namespace": "default", "app": "shop", "service": "web", "kind": "NodePort", "node": "edge-1/a",
            "port": 30_080, "protocol": "TCP", "ready": false, "unknown": true, "problem": "no answer",
        });
        let text = render(&[serde_json::from_value(endpoint).unwrap()]);
        assert!(text.contains("web 30080/TCP: unknown on edge-1/a: no answer"), "{text}");
    }
}
