//! Reads `spec.placement.rollout`.

use super::Node;
use super::placement::{read_positive_duration, read_switch};
use crate::api::rollout::{Rollout, WAVES_MAX, Wave};
use crate::units::Micros;

/// The fields that have an effect only together with `waves`.
const OF_WAVES: [&str; 4] = ["soak", "progressDeadline", "maxFailures", "autoRollback"];

pub(super) fn read_rollout(node: &Node<'_>) -> Option<Rollout> {
    let fields = node.object()?;
    let known: Vec<&str> = ["waves", "emergency"].into_iter().chain(OF_WAVES).collect();
    fields.reject_unknown(&known, &[], &[]);
    if OF_WAVES.iter().any(|key| fields.get(key).is_some()) {
        fields.require("waves", "a list such as [1, 10%, 100%]");
    }
    let max_failures = fields.get("maxFailures").and_then(|node| node.integer(0, u64::from(u32::MAX)));
    Some(Rollout {
        waves: fields.get("waves").map_or_default(|node| read_waves(&node)),
        soak: fields.quantity::<Micros>("soak"),
        progress_deadline: fields.non_empty("progressDeadline").and_then(|n| read_positive_duration(&n)),
        max_failures: max_failures.and_then(|count| u32::try_from(count).ok()),
        auto_rollback: fields.get("autoRollback").and_then(|node| read_switch(&node)),
        emergency: fields.non_empty("emergency").and_then(|node| read_reason(&node)),
    })
}

/// Reads the reason of an emergency. Quoting is no remedy for a boolean, so its hint is not given.
fn read_reason(node: &Node<'_>) -> Option<String> {
    if node.value.is_boolean() {
        node.report_expected("the reason as text, a new one for each emergency");
        return None;
    }
    node.text()
}

fn read_waves(node: &Node<'_>) -> Vec<Wave> {
    let (items, mut waves) = (node.list(WAVES_MAX), Vec::new());
    if items.is_empty() && node.value.is_array() {
        node.report.add(&node.path, "an empty list", "at least one wave", None);
    }
    for item in items {
        let Some(wave) = read_wave(&item) else { continue };
        // A reader who takes the numbers for increments would get all clusters sooner than meant.
        let covers = |earlier: &Wave| match (earlier, &wave) {
            (Wave::Percent(100), _) => true,
            (Wave::Count(a), Wave::Count(b)) | (Wave::Percent(a), Wave::Percent(b)) => a >= b,
            (a, b) => a == b,
        };
        if let Some(earlier) = waves.iter().find(|earlier| covers(earlier)) {
            item.report_expected(format!("more than the earlier wave {earlier}: each number is a total"));
        }
        waves.push(wave);
    }
    waves
}

fn read_wave(node: &Node<'_>) -> Option<Wave> {
    if node.value.is_object() {
        let fields = node.object()?;
        fields.reject_unknown(&["group"], &[], &[]);
        return fields.require("group", "the name of a group of clusters")?.text().map(Wave::Group);
    }
    let text = node.text_or_number("a number, a percentage or {group: NAME}")?;
    text.parse().map_err(|expected: &str| node.report_expected(expected)).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::read::Report;

    /// Returns the section as it is written back, and the expectation of each problem.
    fn read(section: &Value) -> (Value, Vec<String>) {
        let report = Report::default();
        let rollout = read_rollout(&Node::root(section, &report));
        (json!(rollout), report.into_problems().into_iter().map(|problem| problem.expected).collect())
    }

    #[test]
    fn section_is_written_back_as_it_was_read() {
        let section = json!({
            "waves": [{"group": "canary"}, 5, "10%", "100%"], "soak": "10min", "progressDeadline": "90s",
            "maxFailures": 2, "autoRollback": true, "emergency": "leak",
        });
        assert_eq!(read(&section), (section, Vec::new()));
    }

    #[test]
    fn wrong_section_is_refused_with_its_cause() {
        for (section, cause) in [
            (json!({"waves": []}), "at least one wave"),
            (json!({"waves": [0]}), "from 1"),
            (json!({"waves": ["101%"]}), "to 100%"),
            (json!({"waves": [5, 5]}), "each number is a total"),
            (json!({"waves": ["100%", 1]}), "earlier wave 100%"),
            (json!({"waves": [{}]}), "name of a group"),
            (json!({"soak": "1min"}), "a list such as"),
            (json!({"autoRollback": true}), "a list such as"),
            (json!({"waves": [1], "autoRollback": "yes"}), "true or false"),
            (json!({"emergency": true}), "the reason as text"),
        ] {
            let (_, problems) = read(&section);
            assert!(matches!(&problems[..], [only] if only.contains(cause)), "{section}: {problems:?}");
        }
    }
}
