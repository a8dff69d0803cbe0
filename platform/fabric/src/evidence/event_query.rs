//! The choice of events. A member sends it to the nodes, so that only wanted events travel.

use codeco_protocol::api::{EventObject, EventView, NAMESPACE_DEFAULT};
use codeco_protocol::ids::{AppName, Namespace};
use serde::{Deserialize, Serialize};

/// Selects events. Absent fields do not filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct EventQuery {
    /// Only of this namespace. As in Kubernetes, `default` includes the events of nodes and the like.
    pub namespace: Option<Namespace>,
    /// The namespaces of a confined token, which sees no event without one. Empty for any other token.
    pub confined_to: Vec<Namespace>,
    /// Only of the applications of this name, and of their replicas.
    pub app: Option<AppName>,
    /// Only from this time on, in milliseconds since 1970.
    pub since: Option<u64>,
    /// Only this many of the newest.
    pub limit: Option<usize>,
}

impl EventQuery {
    /// Returns `true` if the event passes every filter but `limit`.
    #[must_use]
    pub fn matches(&self, event: &EventView) -> bool {
        let object = &event.object;
        let is_allowed = self.confined_to.is_empty()
            || object.namespace.as_ref().is_some_and(|namespace| self.confined_to.contains(namespace));
        is_allowed
            && self.namespace.as_ref().is_none_or(|namespace| is_listed_in(object, namespace))
            && self.app.as_ref().is_none_or(|app| object.app() == Some(app.as_str()))
            && self.since.is_none_or(|since| event.at.0 >= since)
    }

    /// Sorts events by time, and drops the oldest beyond `limit`.
    pub fn keep_newest(&self, events: &mut Vec<EventView>) {
        events.sort_by_key(|event| event.at);
        events.drain(..events.len().saturating_sub(self.limit.unwrap_or(usize::MAX)));
    }
}

fn is_listed_in(object: &EventObject, namespace: &Namespace) -> bool {
    match (&object.namespace, object.app()) {
        (Some(own), _) => own == namespace,
        // An earlier version has recorded it, so it may be of any namespace.
        (None, Some(_)) => true,
        (None, None) => namespace.as_str() == NAMESPACE_DEFAULT,
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::EventType;
    use codeco_protocol::units::WallTime;

    use super::*;

    fn namespace(name: &str) -> Namespace {
        Namespace::new(name).unwrap()
    }

    /// Returns the messages of the events that `query` selects.
    fn selected(query: &EventQuery) -> Vec<&'static str> {
        let objects = [
            ("prod", "Replica", "shop/web-0", Some("prod")),
            ("test", "App", "shop", Some("test")),
            ("earlier", "App", "shop", None),
            ("cluster", "Cluster", "shop", None),
        ];
        let is_selected = |(message, kind, name, of): &(&str, &str, &str, Option<&str>)| {
            query.matches(&EventView {
                at: WallTime(1),
                kind: EventType::Normal,
                reason: "Any".into(),
                object: EventObject {
                    kind: (*kind).into(),
                    name: (*name).into(),
                    namespace: of.map(namespace),
                },
                member: "hub".into(),
                message: (*message).into(),
                count: 1,
                first_at: WallTime(1),
            })
        };
        objects.into_iter().filter(is_selected).map(|(message, ..)| message).collect()
    }

    #[test]
    fn namespace_has_its_own_events_and_default_also_those_of_the_fleet() {
        let of = |name| selected(&EventQuery { namespace: Some(namespace(name)), ..EventQuery::default() });
        assert_eq!(of("prod"), ["prod", "earlier"]);
        assert_eq!(of("default"), ["earlier", "cluster"]);
    }

    #[test]
    fn application_is_not_confused_with_a_cluster_of_its_name() {
        let query = EventQuery { app: AppName::new("shop").ok(), ..EventQuery::default() };
        assert_eq!(selected(&query), ["prod", "test", "earlier"]);
    }

    #[test]
    fn confined_token_sees_no_event_without_a_namespace() {
        let confined_to = vec![namespace("prod"), namespace("default")];
        assert_eq!(selected(&EventQuery { confined_to, ..EventQuery::default() }), ["prod"]);
    }
}
