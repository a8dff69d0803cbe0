//! Evaluates NetworkPolicies between the pods of one namespace
//! (kubernetes.io/docs/concepts/services-networking/network-policies).
//!
//! Pod addresses and namespace labels differ between clusters, so a rule that depends on them allows nothing here.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::api::{LabelCondition, items};
use crate::channels::FlowKind;
use crate::node_ports::DeclaredPort;

/// The one label that a namespace has in every cluster.
const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";

pub(super) type Labels = BTreeMap<String, String>;

/// The destination of a connection.
pub(super) struct Destination<'a> {
    pub(super) labels: &'a Labels,
    pub(super) declared: &'a [DeclaredPort],
    pub(super) kind: FlowKind,
    pub(super) port: u16,
}

/// A direction of traffic, seen from the pods that a policy selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Connections to them.
    Ingress,
    /// Connections from them.
    Egress,
}

impl Direction {
    /// Returns the field of a policy that holds the rules, and the field of a rule that holds the peers.
    #[must_use]
    pub fn fields(self) -> (&'static str, &'static str) {
        match self {
            Self::Ingress => ("ingress", "from"),
            Self::Egress => ("egress", "to"),
        }
    }

    /// Returns `true` if the policy with this spec restricts the direction.
    #[must_use]
    pub fn is_restricted_by(self, policy: &Value) -> bool {
        let lists = |name: &str| items(policy, "policyTypes").any(|(_, listed)| listed == name);
        let has_default_types = is_empty(policy, "policyTypes");
        match self {
            Self::Ingress => lists("Ingress") || has_default_types,
            Self::Egress => lists("Egress") || (has_default_types && !is_empty(policy, "egress")),
        }
    }
}

/// The specs of an application's NetworkPolicies.
pub(super) struct Policies {
    namespace: Labels,
    specs: Vec<Value>,
}

impl Policies {
    pub(super) fn new(namespace: &str, specs: Vec<Value>) -> Self {
        Self { namespace: [(NAMESPACE_NAME.to_owned(), namespace.to_owned())].into(), specs }
    }

    pub(super) fn mention(&self, label: &str) -> bool {
        self.specs.iter().any(|spec| spec.to_string().contains(label))
    }

    pub(super) fn restrict_ingress_of(&self, pod: &Labels) -> bool {
        self.selecting(Direction::Ingress, pod).next().is_some()
    }

    pub(super) fn allow(&self, from: &Labels, to: &Destination<'_>) -> bool {
        self.allow_egress(from, to) && self.have_rule(Direction::Ingress, to.labels, Some(from), to)
    }

    pub(super) fn allow_egress(&self, from: &Labels, to: &Destination<'_>) -> bool {
        self.have_rule(Direction::Egress, from, Some(to.labels), to)
    }

    pub(super) fn allow_any_client(&self, to: &Destination<'_>) -> bool {
        self.have_rule(Direction::Ingress, to.labels, None, to)
    }

    fn selecting(&self, direction: Direction, pod: &Labels) -> impl Iterator<Item = &Value> {
        self.specs
            .iter()
            .filter(move |spec| direction.is_restricted_by(spec) && selects(&spec["podSelector"], pod))
    }

    /// Returns `true` if `pod` is not isolated, or a rule admits the other end. `None` is an unknown client.
    fn have_rule(
        &self,
        direction: Direction,
        pod: &Labels,
        other: Option<&Labels>,
        to: &Destination<'_>,
    ) -> bool {
        let mut policies = self.selecting(direction, pod).peekable();
        if policies.peek().is_none() {
            return true;
        }
        let (rules, peers) = direction.fields();
        policies.flat_map(|policy| items(policy, rules)).any(|(_, rule)| {
            let has_peer =
                is_empty(rule, peers) || items(rule, peers).any(|(_, peer)| self.is_peer(peer, other));
            let has_port = is_empty(rule, "ports") || items(rule, "ports").any(|(_, port)| covers(port, to));
            has_peer && has_port
        })
    }

    fn is_peer(&self, peer: &Value, pod: Option<&Labels>) -> bool {
        let block = &peer["ipBlock"];
        let Some(pod) = pod else { return block["cidr"] == "0.0.0.0/0" && is_empty(block, "except") };
        let (pods, namespaces) = (&peer["podSelector"], &peer["namespaceSelector"]);
        (pods.is_object() || namespaces.is_object())
            && items(namespaces, "matchExpressions").all(|(_, term)| term["key"] == NAMESPACE_NAME)
            && selects(namespaces, &self.namespace)
            && selects(pods, pod)
    }
}

fn is_empty(object: &Value, list: &'static str) -> bool {
    items(object, list).next().is_none()
}

/// Returns `true` if `labels` has every entry of the JSON object `wanted`.
pub(super) fn has_labels(wanted: &Value, labels: &Labels) -> bool {
    let mut entries = wanted.as_object().into_iter().flatten();
    entries.all(|(key, value)| labels.get(key).is_some_and(|label| value == label))
}

/// Evaluates a `LabelSelector`. An empty one selects everything.
fn selects(selector: &Value, labels: &Labels) -> bool {
    let holds = |(_, term): (usize, &Value)| {
        let values =
            items(term, "values").filter_map(|(_, value)| value.as_str().map(str::to_owned)).collect();
        let condition = match term["operator"].as_str() {
            Some("In") => LabelCondition::In(values),
            Some("NotIn") => LabelCondition::NotIn(values),
            Some("Exists") => LabelCondition::Exists,
            Some("DoesNotExist") => LabelCondition::Absent,
            _ => return false,
        };
        condition.holds(term["key"].as_str().and_then(|key| labels.get(key)).map(String::as_str))
    };
    has_labels(&selector["matchLabels"], labels) && items(selector, "matchExpressions").all(holds)
}

/// Evaluates a `NetworkPolicyPort`.
fn covers(entry: &Value, to: &Destination<'_>) -> bool {
    if entry["protocol"].as_str().unwrap_or("TCP") != to.kind.protocol().to_string() {
        return false;
    }
    match &entry["port"] {
        Value::Null => true,
        Value::String(name) => {
            to.declared.iter().any(|it| it.name.as_ref() == Some(name) && it.number == to.port)
        }
        number => number.as_u64().is_some_and(|first| {
            (first..=entry["endPort"].as_u64().unwrap_or(first)).contains(&u64::from(to.port))
        }),
    }
}
