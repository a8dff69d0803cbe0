//! The labels that only agents know. No Node of Kubernetes has them, so neither an autoscaler nor a cluster without
//! agents can judge a selector that names one. Even `NotIn` misleads there, because every Node meets it.
//!
//! Labels of feature files and options look like those of a Node, and may be the same, so they do not count.

use codeco_protocol::api::{NODE_AFFINITY, Selector, affinity_terms};
use codeco_protocol::sources::SOURCES_LABEL;

/// The beginnings of the labels that an agent makes of its host.
const HOST_PREFIXES: [&str; 2] = ["fact/", "data-source/"];

/// Returns `true` for the key of a label that only agents know.
#[must_use]
pub fn is_agent_label(key: &str) -> bool {
    key == SOURCES_LABEL || HOST_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

/// Returns the first label of a term of a node affinity that only agents know.
#[must_use]
pub fn agent_label_in(term: &Selector) -> Option<String> {
    term.requirements().iter().map(|(key, _)| key).find(|key| is_agent_label(key)).cloned()
}

/// Returns a label that only agents know, and without which no node can be found to meet `node_selector`. One term
/// of a node affinity is enough, so an affinity counts only if each of its terms has such a label.
pub fn needed_agent_label<'a>(
    node_selector: impl IntoIterator<Item = &'a (String, String)>,
) -> Option<String> {
    node_selector.into_iter().find_map(|(key, value)| {
        if key != NODE_AFFINITY {
            return is_agent_label(key).then(|| key.clone());
        }
        let labels: Option<Vec<String>> = affinity_terms(value).map(|term| agent_label_in(&term)).collect();
        labels?.into_iter().next()
    })
}

/// Returns `true` for a required label that each new node gets from its agent.
#[must_use]
pub fn comes_with_agent((key, value): &(String, String)) -> bool {
    key == SOURCES_LABEL && value == "true"
}

/// Returns a label that keeps an autoscaler from telling whether a new node would meet `node_selector`.
#[must_use]
pub fn label_against_growth(node_selector: &[(String, String)]) -> Option<String> {
    needed_agent_label(node_selector.iter().filter(|label| !comes_with_agent(label)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_needs_an_agent_unless_one_of_its_terms_does_without() {
        for (key, value, needed) in [
            ("disk", "ssd", None),
            ("feature.node.kubernetes.io/gpu", "true", None),
            ("artifact/kind", "a", None),
            ("fact/cores", "8", Some("fact/cores")),
            ("data-source/scale", "tcp://scale", Some("data-source/scale")),
            (SOURCES_LABEL, "false", Some(SOURCES_LABEL)),
            (NODE_AFFINITY, "zone in (a),fact/os notin (b)", Some("fact/os")),
            (NODE_AFFINITY, "!data-source/scale or fact/cores>3", Some("data-source/scale")),
            (NODE_AFFINITY, "fact/cores>3 or zone in (a)", None),
        ] {
            let selector = [(key.to_owned(), value.to_owned())];
            assert_eq!(needed_agent_label(&selector).as_deref(), needed, "{key}={value}");
            assert_eq!(label_against_growth(&selector).as_deref(), needed, "{key}={value}");
        }
    }

    #[test]
    fn new_node_gets_the_label_of_sources_from_its_agent() {
        let selector = [(SOURCES_LABEL.to_owned(), "true".to_owned())];
        assert_eq!(needed_agent_label(&selector).as_deref(), Some(SOURCES_LABEL));
        assert_eq!(label_against_growth(&selector), None);
    }
}
