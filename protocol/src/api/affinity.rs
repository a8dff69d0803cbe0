//! Placement rules derived from a pod spec's node selection fields, with the semantics of Kubernetes' core/v1
//! `Affinity`.

use serde_json::Value;

use super::placement::Spread;
use super::pod::PodSpec;
use super::process_support::items;
use super::selector::Selector;
use super::warnings::is_filled;
use crate::demands::{HOSTNAME_LABEL, ZONE_LABEL};

/// Pseudo label key that carries a required node affinity among the required node labels. It is not a valid
/// label key, so it cannot collide with one.
pub const NODE_AFFINITY: &str = "(nodeAffinity)";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
/// Separates the alternative selectors in the value of `NODE_AFFINITY`.
const OR: &str = " or ";

/// Returns `true` if the labels match at least one selector in `terms`, the value of [`NODE_AFFINITY`].
pub fn meets_affinity<'a>(terms: &str, label: impl Fn(&str) -> Option<&'a str>) -> bool {
    terms.split(OR).any(|term| term.parse::<Selector>().is_ok_and(|selector| selector.matches(&label)))
}

/// Returns the selectors in `terms`, the value of [`NODE_AFFINITY`].
pub fn affinity_terms(terms: &str) -> impl Iterator<Item = Selector> {
    terms.split(OR).filter_map(|term| term.parse().ok())
}

/// Converts one match expression to selector syntax.
fn requirement(key: &str, expression: &Value) -> String {
    let values: Vec<&str> = items(expression, "values").filter_map(|(_, value)| value.as_str()).collect();
    let values = values.join(",");
    match expression["operator"].as_str().unwrap_or_default() {
        "In" => format!("{key} in ({values})"),
        "NotIn" => format!("{key} notin ({values})"),
        "Exists" => key.to_owned(),
        "DoesNotExist" => format!("!{key}"),
        "Gt" => format!("{key}>{values}"),
        "Lt" => format!("{key}<{values}"),
        // No node matches this, and the filter reason shows the unknown operator.
        unknown => format!("{key} {unknown} ({values})"),
    }
}

impl PodSpec {
    fn affinity(&self) -> &Value {
        self.other.get("affinity").unwrap_or(&Value::Null)
    }

    /// Returns the node labels required by `nodeName` and by a required node affinity.
    pub(super) fn required_node_labels(&self) -> impl Iterator<Item = (String, String)> {
        // Converts one node selector term to selector syntax.
        let term = |(_, term): (usize, &Value)| {
            let labels = items(term, "matchExpressions").map(|(_, expression)| {
                requirement(expression["key"].as_str().unwrap_or_default(), expression)
            });
            // The node name is the only field that Kubernetes supports here.
            let fields =
                items(term, "matchFields").map(|(_, expression)| requirement(HOSTNAME_LABEL, expression));
            labels.chain(fields).collect::<Vec<_>>().join(",")
        };
        let terms: Vec<String> =
            items(&self.affinity()["nodeAffinity"][REQUIRED], "nodeSelectorTerms").map(term).collect();
        let name = self.other.get("nodeName").and_then(Value::as_str).filter(|name| !name.is_empty());
        let name = name.map(|name| (HOSTNAME_LABEL.to_owned(), name.to_owned()));
        // The pair for `nodeName` comes first, then the affinity's terms, if there are any.
        name.into_iter().chain((!terms.is_empty()).then(|| (NODE_AFFINITY.to_owned(), terms.join(OR))))
    }

    /// Tightens `spread` by the required anti-affinities between the service's own copies. `names` holds the
    /// service and application names.
    pub(super) fn spread_with_anti_affinity(&self, names: [&str; 2], mut spread: Spread) -> Spread {
        for (_, term) in items(&self.affinity()["podAntiAffinity"], REQUIRED) {
            match own_topology(term, names) {
                Some(HOSTNAME_LABEL) => spread.max_per_node = Some(1),
                Some(_) => spread.max_per_zone = Some(1),
                None => {}
            }
        }
        spread
    }

    /// Returns the paths of the `affinity` fields that placement ignores. `names` holds the service and
    /// application names.
    pub(super) fn ignored_affinity_paths(&self, names: [&str; 2]) -> Vec<String> {
        let affinity = self.affinity();
        let unsupported = [
            ("nodeAffinity", PREFERRED),
            ("podAffinity", REQUIRED),
            ("podAffinity", PREFERRED),
            ("podAntiAffinity", PREFERRED),
        ];
        let unsupported =
            unsupported.into_iter().filter(|(kind, strength)| is_filled(&affinity[kind][strength]));
        let other_terms = items(&affinity["podAntiAffinity"], REQUIRED)
            .filter(|(_, term)| own_topology(term, names).is_none());
        let other_terms =
            other_terms.map(|(index, _)| format!("affinity.podAntiAffinity.{REQUIRED}[{index}]"));
        unsupported.map(|(kind, strength)| format!("affinity.{kind}.{strength}")).chain(other_terms).collect()
    }
}

/// Returns the topology key of a term that spreads the service's own copies over nodes or zones. A pod spec
/// lacks its template's labels, so a selector with one of `names` as a value is assumed to select the
/// service.
fn own_topology<'a>(term: &'a Value, names: [&str; 2]) -> Option<&'a str> {
    let selector = &term["labelSelector"];
    let listed = items(selector, "matchExpressions").filter(|(_, expression)| expression["operator"] == "In");
    let listed = listed.flat_map(|(_, expression)| items(expression, "values")).map(|(_, value)| value);
    // The label values that the selector asks for, in `matchLabels` or with `In`.
    let mut values =
        selector["matchLabels"].as_object().into_iter().flat_map(|labels| labels.values()).chain(listed);
    let is_own = values.any(|value| value.as_str().is_some_and(|value| names.contains(&value)));
    term["topologyKey"].as_str().filter(|key| is_own && [HOSTNAME_LABEL, ZONE_LABEL].contains(key))
}
