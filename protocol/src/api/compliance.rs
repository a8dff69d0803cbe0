//! Rules of compliance: named selectors that a node must meet to keep the level that it declares.

use std::fmt::Display;

use schemars::JsonSchema;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{ComplianceView, FailedRule, LabelCondition, Selector};
use crate::demands::{ARCH_LABEL, Level, architecture};
use crate::gossip::VOLATILE_FACTS;
use crate::ids::ServiceName;
use crate::messages::NodeFacts;

/// Maximum number of rules of compliance.
pub const COMPLIANCE_RULES_MAX: usize = 32;
/// Beginning of the labels by which a node publishes the facts of its host.
const FACT_PREFIX: &str = "fact/";

/// A requirement on the labels and facts of every node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ComplianceRule {
    /// The name by which explanations know it.
    pub name: String,
    /// A selector on the node's labels, and on its facts as `fact/NAME`.
    #[serde(serialize_with = "as_text", deserialize_with = "read_requirement")]
    #[schemars(with = "String")]
    pub require: Selector,
    /// The highest level of a node that fails it: None, Low, Medium or Good.
    #[serde(serialize_with = "as_text", deserialize_with = "read_level")]
    #[schemars(with = "String")]
    pub level: Level,
}

fn as_text<S: Serializer>(value: &impl Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

fn read_requirement<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Selector, D::Error> {
    String::deserialize(deserializer)?.parse().map_err(|error| D::Error::custom(format!("require: {error}")))
}

/// Reads a level. A rule of the level `High` could lower none, so it is a mistake.
fn read_level<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse::<Level>().ok().filter(|level| *level < Level::High).ok_or_else(|| {
        D::Error::custom(format!(
            "level: found {text:.80?}, expected None, Low, Medium or Good, for a node that fails the rule"
        ))
    })
}

/// Checks the number of the rules, their names, and the facts that they read.
pub(super) fn check_rules(rules: &[ComplianceRule]) -> Result<(), String> {
    if rules.len() > COMPLIANCE_RULES_MAX {
        return Err(format!(
            "compliance: found {} rules, expected at most {COMPLIANCE_RULES_MAX}",
            rules.len()
        ));
    }
    for (index, ComplianceRule { name, require, .. }) in rules.iter().enumerate() {
        let mut facts = require.requirements().iter().filter_map(|(key, _)| key.strip_prefix(FACT_PREFIX));
        if let Some(fact) = facts.find(|fact| VOLATILE_FACTS.contains(fact)) {
            return Err(format!(
                "compliance[{index}].require: found fact/{fact}, which changes by itself, expected a steady fact or a label"
            ));
        }
        if ServiceName::new(name.as_str()).is_err() || rules[..index].iter().any(|other| other.name == *name)
        {
            return Err(format!(
                "compliance[{index}].name: found {name:.80?}, expected a name in lower case that no other rule has"
            ));
        }
    }
    Ok(())
}

/// Returns `true` if a node's labels prove a condition. Unlike in a selection, a missing value differs from nothing.
fn is_proven(labels: &[(String, String)], key: &str, condition: &LabelCondition) -> bool {
    let value = labels.iter().find(|(own, _)| own == key).map(|(_, value)| value.as_str());
    match (condition, value) {
        // A node that publishes no facts at all has not shown that it lacks one.
        (LabelCondition::Absent, None) => {
            !key.starts_with(FACT_PREFIX) || labels.iter().any(|(own, _)| own.starts_with(FACT_PREFIX))
        }
        (_, None) => false,
        // An architecture has two names, such as `amd64` and `x86_64`.
        (LabelCondition::In(names) | LabelCondition::NotIn(names), Some(own)) if key == ARCH_LABEL => {
            let spelling = names.iter().find(|name| architecture(name) == architecture(own));
            condition.holds(Some(spelling.map_or(own, String::as_str)))
        }
        (_, Some(_)) => condition.holds(value),
    }
}

impl ComplianceRule {
    /// Returns `true` if a node with these labels meets the rule.
    #[must_use]
    pub fn is_met_by(&self, labels: &[(String, String)]) -> bool {
        self.require.requirements().iter().all(|(key, condition)| is_proven(labels, key, condition))
    }
}

/// Returns the rules that keep a node from the level `wanted`. The levels up to `Low` demand nothing.
pub fn rules_against<'a>(
    rules: &'a [ComplianceRule],
    wanted: Level,
    node: &'a NodeFacts,
) -> impl Iterator<Item = &'a ComplianceRule> {
    rules.iter().filter(move |rule| rule.level.max(Level::Low) < wanted && !rule.is_met_by(&node.labels))
}

/// Returns the level that placement uses for a node; `None` if it declares none.
#[must_use]
pub fn compliance_level(rules: &[ComplianceRule], node: &NodeFacts) -> Option<Level> {
    let failed = rules.iter().filter(|rule| !rule.is_met_by(&node.labels));
    Some(failed.map(|rule| rule.level).fold(node.traits.compliance?, Level::min))
}

impl ComplianceView {
    /// Judges a node by the rules.
    #[must_use]
    pub fn of(rules: &[ComplianceRule], node: &NodeFacts) -> Self {
        let view = |rule: &ComplianceRule| FailedRule {
            name: rule.name.clone(),
            require: rule.require.to_string(),
            level: rule.level.to_string(),
        };
        let (passed, failed): (Vec<_>, Vec<_>) = rules.iter().partition(|rule| rule.is_met_by(&node.labels));
        Self {
            declared: node.traits.compliance.map(|level| level.to_string()),
            level: compliance_level(rules, node).map(|level| level.to_string()),
            passed: passed.into_iter().map(|rule| rule.name.clone()).collect(),
            failed: failed.into_iter().map(view).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{API_VERSION, FleetRules};

    fn rules(list: &str) -> Result<FleetRules, String> {
        FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\ncompliance:\n{list}"))
    }

    #[test]
    fn missing_fact_is_no_pass() {
        let pairs = |list: &[(&str, &str)]| -> Vec<(String, String)> {
            list.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let known = pairs(&[("fact/os", "Debian 13"), ("fact/cores", "8"), (ARCH_LABEL, "x86_64")]);
        let silent = pairs(&[("zone", "a")]);
        for (require, expected) in [
            ("fact/os=Debian 13,fact/cores>4", [true, false]),
            ("fact/os!=Debian 9", [true, false]),
            ("fact/os notin (Debian 13)", [false, false]),
            ("fact/kernel!=4", [false, false]),
            ("!fact/agent-user", [true, false]),
            ("!zone", [true, false]),
            ("!rack", [true, true]),
            ("kubernetes.io/arch=amd64", [true, false]),
            ("kubernetes.io/arch!=amd64", [false, false]),
        ] {
            let rule = rules(&format!("- {{name: a, require: '{require}', level: low}}")).unwrap();
            assert_eq!([&known, &silent].map(|it| rule.compliance[0].is_met_by(it)), expected, "{require}");
            assert_eq!(FleetRules::parse(&serde_json::to_string(&rule).unwrap()), Ok(rule));
        }
    }

    #[test]
    fn mistake_in_a_rule_is_named() {
        let good = "- {name: a, require: b, level: Low}\n";
        for (list, expected) in [
            ("- {name: a, require: 'b in c', level: Low}".to_owned(), "require: selector: found \"b in c\""),
            ("- {name: a, require: 'b in c', level: Low}".to_owned(), "line 4"),
            ("- {name: a, require: b, level: High}".to_owned(), "level: found \"High\""),
            ("- {name: a, require: b}".to_owned(), "missing field `level`"),
            ("- {name: A, require: b, level: Low}".to_owned(), "compliance[0].name"),
            ("- {name: a, require: fact/memory, level: Low}".to_owned(), "changes by itself"),
            (good.repeat(2), "compliance[1].name"),
            (good.repeat(COMPLIANCE_RULES_MAX + 1), "at most 32"),
        ] {
            let error = rules(&list).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
