//! Label selectors in Kubernetes syntax: `zone=a,tier!=test,disk in (ssd,nvme),cores>3,!old`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// Maximum number of requirements in a selector.
pub const REQUIREMENTS_MAX: usize = 64;
/// Maximum number of values in a requirement.
const VALUES_MAX: usize = 64;
/// Longest key or value: a Kubernetes label key has up to 253 characters of prefix, a slash, and 63 of name.
const TEXT_MAX: usize = 317;

/// A condition on one label.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LabelCondition {
    /// The value is in the set. Also represents `=` and `==`.
    In(BTreeSet<String>),
    /// The value is not in the set, or the label is absent. Also represents `!=`.
    NotIn(BTreeSet<String>),
    /// The label exists.
    Exists,
    /// The label does not exist.
    Absent,
    /// The value is an integer greater than this.
    Above(i64),
    /// The value is an integer less than this.
    Below(i64),
}

impl LabelCondition {
    /// Returns `true` if the label's value (`None` if absent) satisfies the condition.
    #[must_use]
    pub fn holds(&self, value: Option<&str>) -> bool {
        let number = || value.and_then(|value| value.parse::<i64>().ok());
        match self {
            Self::In(values) => value.is_some_and(|value| values.contains(value)),
            Self::NotIn(values) => value.is_none_or(|value| !values.contains(value)),
            Self::Exists => value.is_some(),
            Self::Absent => value.is_none(),
            Self::Above(bound) => number().is_some_and(|number| number > *bound),
            Self::Below(bound) => number().is_some_and(|number| number < *bound),
        }
    }
}

/// A label selector. It matches if all of its requirements hold.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Selector(Vec<(String, LabelCondition)>);

impl FromIterator<(String, LabelCondition)> for Selector {
    fn from_iter<I: IntoIterator<Item = (String, LabelCondition)>>(requirements: I) -> Self {
        Self(requirements.into_iter().collect())
    }
}

/// Error from parsing a selector.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("selector: found {found:?}, expected {expected}")]
pub struct SelectorError {
    /// The part that is wrong.
    pub found: String,
    /// Description of valid input.
    pub expected: &'static str,
}

impl Extend<(String, LabelCondition)> for Selector {
    fn extend<I: IntoIterator<Item = (String, LabelCondition)>>(&mut self, requirements: I) {
        self.0.extend(requirements);
    }
}

impl Selector {
    /// Returns the requirements, each with the key of its label.
    #[must_use]
    pub fn requirements(&self) -> &[(String, LabelCondition)] {
        &self.0
    }

    /// Returns `true` if the labels, looked up by key, satisfy all requirements.
    pub fn matches<'a>(&self, label: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|(key, condition)| condition.holds(label(key)))
    }
}

/// Splits at commas outside parentheses.
fn split_requirements(text: &str) -> Vec<&str> {
    let (mut parts, mut start, mut in_parentheses) = (Vec::new(), 0, false);
    for (index, c) in text.char_indices() {
        match c {
            '(' => in_parentheses = true,
            ')' => in_parentheses = false,
            ',' if !in_parentheses => {
                parts.push(&text[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

/// Returns the trimmed key or value, unless it is too long or contains an operator or control character.
fn operand(text: &str) -> Option<&str> {
    let text = text.trim();
    let is_forbidden = |c: char| c.is_control() || "=!(),<>".contains(c);
    (text.len() <= TEXT_MAX && !text.contains(is_forbidden)).then_some(text)
}

impl FromStr for Selector {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        let error =
            |found: &str, expected| SelectorError { found: found.chars().take(100).collect(), expected };
        let parts = split_requirements(text);
        if parts.len() > REQUIREMENTS_MAX {
            return Err(error(text, "at most 64 requirements"));
        }
        parts.into_iter().map(requirement).collect::<Result<_, _>>().map(Self)
    }
}

/// Parses one requirement. The forms are tried in this order: `!KEY`, `in` and `notin`, `>` and `<`, `!=`,
/// `==` and `=`, and a bare key.
fn requirement(part: &str) -> Result<(String, LabelCondition), SelectorError> {
    const EXPECTED: &str =
        "KEY=VALUE, KEY!=VALUE, KEY in (A,B), KEY notin (A,B), KEY>NUMBER, KEY<NUMBER, KEY or !KEY";
    let error = || SelectorError { found: part.trim().chars().take(100).collect(), expected: EXPECTED };
    let key = |text: &str| {
        let key = operand(text).filter(|key| !key.is_empty() && !key.contains(char::is_whitespace));
        key.map(ToOwned::to_owned).ok_or_else(error)
    };
    let single_value =
        |text: &str| operand(text).map(|value| BTreeSet::from([value.to_owned()])).ok_or_else(error);
    let trimmed = part.trim();
    if let Some(absent) = trimmed.strip_prefix('!') {
        return Ok((key(absent)?, LabelCondition::Absent));
    }
    if let Some((name, list)) = trimmed.split_once('(') {
        let list = list.strip_suffix(')').ok_or_else(error)?;
        let values: Option<BTreeSet<String>> =
            list.split(',').map(|value| operand(value).map(ToOwned::to_owned)).collect();
        let values = values.filter(|values| values.len() <= VALUES_MAX).ok_or_else(error)?;
        let (name, operator) = name.trim_end().rsplit_once(char::is_whitespace).ok_or_else(error)?;
        return match operator {
            "in" => Ok((key(name)?, LabelCondition::In(values))),
            "notin" => Ok((key(name)?, LabelCondition::NotIn(values))),
            _ => Err(error()),
        };
    }
    for (sign, condition) in
        [('>', LabelCondition::Above as fn(i64) -> LabelCondition), ('<', LabelCondition::Below)]
    {
        if let Some((name, bound)) = trimmed.split_once(sign) {
            return Ok((key(name)?, condition(bound.trim().parse().map_err(|_| error())?)));
        }
    }
    if let Some((name, value)) = trimmed.split_once("!=") {
        return Ok((key(name)?, LabelCondition::NotIn(single_value(value)?)));
    }
    if let Some((name, value)) = trimmed.split_once("==").or_else(|| trimmed.split_once('=')) {
        return Ok((key(name)?, LabelCondition::In(single_value(value)?)));
    }
    Ok((key(trimmed)?, LabelCondition::Exists))
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |values: &BTreeSet<String>| values.iter().cloned().collect::<Vec<_>>().join(",");
        let parts: Vec<String> = self
            .0
            .iter()
            .map(|(key, condition)| match condition {
                LabelCondition::In(values) if values.len() == 1 => format!("{key}={}", list(values)),
                LabelCondition::In(values) => format!("{key} in ({})", list(values)),
                LabelCondition::NotIn(values) if values.len() == 1 => format!("{key}!={}", list(values)),
                LabelCondition::NotIn(values) => format!("{key} notin ({})", list(values)),
                LabelCondition::Exists => key.clone(),
                LabelCondition::Absent => format!("!{key}"),
                LabelCondition::Above(bound) => format!("{key}>{bound}"),
                LabelCondition::Below(bound) => format!("{key}<{bound}"),
            })
            .collect();
        f.pad(&parts.join(","))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn matches(selector: &str, labels: &[(&'static str, &'static str)]) -> bool {
        let selector: Selector = selector.parse().unwrap();
        selector.matches(|key| labels.iter().find(|(known, _)| *known == key).map(|(_, value)| *value))
    }

    #[test]
    fn selector_follows_kubernetes_semantics() {
        let labels = [("zone", "a"), ("disk", "ssd"), ("cores", "8"), ("example.com/gpu", "")];
        for (selector, expected) in [
            ("zone=a", true),
            ("zone == a , disk=ssd", true),
            ("zone=b", false),
            ("rack=1", false),
            ("zone!=b,rack!=1", true),
            ("zone in (a, b),disk notin (hdd)", true),
            ("zone in (b,c)", false),
            ("rack notin (1,2)", true),
            ("example.com/gpu", true),
            ("example.com/gpu=", true),
            ("!rack,!zone", false),
            ("!rack", true),
            ("rack", false),
            ("cores>7,cores < 9", true),
            ("cores>8", false),
            ("zone<1", false),
            ("rack<1", false),
        ] {
            assert_eq!(matches(selector, &labels), expected, "{selector}");
        }
    }

    #[test]
    fn selector_error_names_the_invalid_part() {
        for (text, found) in [
            ("", ""),
            ("zone=a,", ""),
            ("zone=a,=b", "=b"),
            ("zone in a", "zone in a"),
            ("zone in (a", "zone in (a"),
            ("zone within (a)", "zone within (a)"),
            ("a=b=c", "a=b=c"),
            ("cores>many", "cores>many"),
            ("! =x", "! =x"),
        ] {
            let error = text.parse::<Selector>().unwrap_err();
            assert_eq!(error.found, found, "{text}");
            assert!(error.to_string().contains("expected KEY=VALUE"), "{error}");
        }
        assert!(vec!["a"; REQUIREMENTS_MAX + 1].join(",").parse::<Selector>().is_err());
    }

    proptest! {
        #[test]
        fn selector_round_trips_through_text(text in "[a-c1!=<>, ()in]{0,40}") {
            if let Ok(selector) = text.parse::<Selector>() {
                let again: Selector = selector.to_string().parse().unwrap();
                prop_assert_eq!(again, selector);
            }
        }
    }
}
