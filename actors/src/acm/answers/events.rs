//! The list of events, from the logs of this member and of the nodes.

use std::collections::BTreeMap;

use codeco_api::fleet::Filter;
use codeco_fabric::evidence::EventQuery;
use codeco_fabric::peers::InspectRequest;
use codeco_protocol::api::{EventObject, EventView, List, NodeView};
use codeco_protocol::ids::{ClusterName, Namespace};
use futures::future::join_all;

use super::fan_out::items_of;
use super::fleet::MemberFleet;
use super::survey::clusters_are;

/// Maximum number of events in a list, which keeps it within the size that a client reads.
const EVENTS_MAX: usize = 20_000;
/// Number of events that each node may send, however many are asked.
const SHARE_MIN: usize = 20;

impl MemberFleet {
    /// Lists the matching events, oldest first.
    pub(super) async fn list_events(&self, filter: &Filter, confined_to: Vec<Namespace>) -> List<EventView> {
        let wanted = super::listing::limit_of(filter);
        let query = EventQuery {
            namespace: filter.namespace.clone(),
            confined_to,
            app: filter.app.clone(),
            since: filter.since,
            limit: Some(wanted.min(EVENTS_MAX)),
        };
        let (mut nodes, mut warnings) = self.other_nodes(filter, &InspectRequest::Events).await;
        warnings.extend(self.drop_silent(filter, &mut nodes).await);
        let share = (EVENTS_MAX / nodes.len().max(1)).max(SHARE_MIN).min(wanted);
        let of_node = EventQuery { limit: Some(share), ..query.clone() };
        let answers = join_all(nodes.iter().map(|node| self.events_of(node, &of_node))).await;
        let mut events = Vec::new();
        // The time of the oldest event of each node that may have more.
        let mut shortened = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            match answer {
                Ok(list) => {
                    let oldest = list.first().filter(|_| list.len() == share && share < wanted);
                    shortened.extend(oldest.map(|event| (event.at, node.cluster.as_str())));
                    events.extend(list);
                }
                Err(warning) => warnings.push(warning),
            }
        }
        events.extend(self.own_events(filter, &query));
        // A node also lists the events that it keeps for its lead.
        let is_of_node = |event: &EventView, node: &str| event.member.rsplit('/').next() == Some(node);
        events.retain(|event| filter.node.as_ref().is_none_or(|node| is_of_node(event, node.as_str())));
        drop_copies(&mut events);
        if events.len().min(wanted) > EVENTS_MAX {
            warnings.push(format!(
                "only the newest {EVENTS_MAX} events are included: name a cluster or an application"
            ));
        }
        query.keep_newest(&mut events);
        let full_since = events.first().filter(|_| events.len() == wanted).map(|event| event.at);
        let mut clusters: Vec<&str> = shortened
            .into_iter()
            .filter(|(at, _)| Some(*at) > full_since)
            .map(|(_, cluster)| cluster)
            .collect();
        clusters.dedup();
        if !clusters.is_empty() {
            let subject = clusters_are(&clusters);
            warnings.push(format!(
                "{subject} included only with the newest {share} events of each node: name a cluster"
            ));
        }
        if !self.member.shared_state.own.is_hub() && filter.cluster.is_none() && filter.node.is_none() {
            warnings
                .push("this list comes from an agent, so it lacks the hub's events; `codeco status` shows whether the hub is reachable".to_owned());
        }
        // An event may name a member by its identity; show the display name instead.
        let names = self.member_names();
        for event in events.iter_mut().filter(|event| event.object.kind == "Member") {
            if let Some(name) = names.get(event.object.name.as_str()) {
                event.object.name.clone_from(name);
            }
        }
        List { warnings, ..List::new("Event", events) }
    }

    async fn events_of(&self, node: &NodeView, query: &EventQuery) -> Result<Vec<EventView>, String> {
        let request = InspectRequest::SelectEvents(serde_json::to_string(query).unwrap_or_default());
        let answer = self.inspect_node(node.id, request).await;
        let mut events = items_of(node, answer)?;
        // A confined token's view must not depend on the node's filtering either.
        events.retain(|event| query.matches(event));
        query.keep_newest(&mut events);
        Ok(events)
    }

    /// Returns this member's own events. A hub belongs to no cluster, but has events about each.
    fn own_events(&self, filter: &Filter, query: &EventQuery) -> Vec<EventView> {
        let Some(cluster) = filter.cluster.as_ref().filter(|_| self.member.shared_state.own.is_hub()) else {
            return self.local_items(filter, self.member.events.select(query));
        };
        let mut events = self.member.events.select(&EventQuery { limit: None, ..query.clone() });
        events.retain(|event| filter.node.is_none() && is_about(&event.object, cluster));
        events
    }
}

/// Returns `true` if the object is this cluster or one of its nodes.
fn is_about(object: &EventObject, cluster: &ClusterName) -> bool {
    match object.kind.as_str() {
        "Cluster" => object.name == cluster.as_str(),
        "Member" | "Node" => object.name.split_once('/').is_some_and(|(of, _)| of == cluster.as_str()),
        _ => false,
    }
}

/// Keeps one of the copies of each event: the one with the highest count.
fn drop_copies(events: &mut Vec<EventView>) {
    let mut best = BTreeMap::new();
    for (position, event) in events.iter().enumerate() {
        let key = (event.first_at, &event.member, &event.reason, &event.object, &event.message);
        let candidate = (event.count, position);
        let known = best.entry(key).or_insert(candidate);
        *known = candidate.max(*known);
    }
    let mut is_kept = vec![false; events.len()];
    for (_, position) in best.into_values() {
        is_kept[position] = true;
    }
    let mut is_kept = is_kept.into_iter();
    events.retain(|_| is_kept.next() == Some(true));
}
