//! Reads the feature files of Node Feature Discovery (NFD).
//!
//! The format is that of `parseFeatureFile` in NFD's source/local/local.go. The rules for names are those of
//! `Label` in its pkg/apis/nfd/validate/validate.go.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::api::parse_rfc3339;
use codeco_protocol::units::WallTime;

use super::LineError;
use crate::mdm::Labels;

/// The prefix of a name that has none.
const DEFAULT_PREFIX: &str = "feature.node.kubernetes.io";
/// The only domains under `kubernetes.io` that a file may use, with their subdomains.
const OPEN_DOMAINS: [&str; 2] = [DEFAULT_PREFIX, "profile.node.kubernetes.io"];
/// The domains whose labels decide on regions, identity and abilities. A file that any program may write sets none.
const RESERVED_DOMAINS: [&str; 4] = ["kubernetes.io", "he-codeco.eu", "fact", "data-source"];
/// Longest name or value of a label (kubernetes.io/docs/concepts/overview/working-with-objects/labels).
const NAME_LEN_MAX: usize = 63;
/// Longest prefix of a label.
const PREFIX_LEN_MAX: usize = 253;

/// A line that names a feature.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Feature {
    key: String,
    /// `None` after `# +no-label`, which also takes back an earlier line of the file.
    value: Option<String>,
    expires: Option<WallTime>,
}

/// The content of a feature file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FeatureFile {
    features: Vec<Feature>,
    /// The lines that were skipped.
    pub errors: Vec<LineError>,
}

impl FeatureFile {
    /// Reads a file. As in NFD, a wrong line is skipped and the others count.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut file = Self::default();
        let mut directives = Directives::default();
        for (content, line) in text.lines().map(str::trim).zip(1..) {
            let result = match content.strip_prefix("# +") {
                Some(directive) => directives.read(directive),
                None if content.is_empty() || content.starts_with('#') => Ok(()),
                None => directives.feature(content).map(|feature| file.features.push(feature)),
            };
            file.errors.extend(result.err().map(|message| LineError { line, message }));
        }
        file
    }

    /// Returns the labels that have not expired.
    #[must_use]
    pub fn labels(&self, now: WallTime) -> Labels {
        let mut labels = BTreeMap::new();
        for feature in self.features.iter().filter(|it| it.expires.is_none_or(|expires| now < expires)) {
            match &feature.value {
                Some(value) => labels.insert(feature.key.clone(), value.clone()),
                None => labels.remove(&feature.key),
            };
        }
        labels
    }

    pub(super) fn next_expiry(&self, now: WallTime) -> Option<WallTime> {
        self.features.iter().filter_map(|feature| feature.expires).filter(|expires| now < *expires).min()
    }
}

/// The directives in force. An expiry holds until the next one, and `no-label` for one feature.
#[derive(Default)]
struct Directives {
    expires: Option<WallTime>,
    skips_label: bool,
}

impl Directives {
    fn read(&mut self, directive: &str) -> Result<(), String> {
        let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
        match name.trim() {
            "expiry-time" => {
                let expected = "expected a time such as expiry-time=2030-01-31T12:00:00Z";
                self.expires = Some(parse_rfc3339(value.trim()).ok_or(expected)?);
            }
            "no-label" => self.skips_label = true,
            // It keeps a feature from NFD's rules, and leaves the label.
            "no-feature" => {}
            _ => return Err("expected the directive expiry-time, no-label or no-feature".to_owned()),
        }
        Ok(())
    }

    fn feature(&mut self, line: &str) -> Result<Feature, String> {
        let (name, value) = line.split_once('=').unwrap_or((line, "true"));
        let (prefix, name) = name.trim().split_once('/').unwrap_or((DEFAULT_PREFIX, name.trim()));
        let key = format!("{prefix}/{name}");
        if std::mem::take(&mut self.skips_label) {
            return Ok(Feature { key, value: None, expires: self.expires });
        }
        let value = value.trim();
        check_prefix(prefix)?;
        if !is_name(name) || !(value.is_empty() || is_name(value)) {
            return Err(format!(
                "expected NAME or NAME=VALUE, each of at most {NAME_LEN_MAX} letters, digits, '-', '_' or '.', \
                 starting and ending with a letter or digit"
            ));
        }
        Ok(Feature { key, value: Some(value.to_owned()), expires: self.expires })
    }
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    let is_part = |part: &str| is_name(part) && !part.contains(|c: char| c == '_' || c.is_ascii_uppercase());
    if prefix.len() > PREFIX_LEN_MAX || !prefix.split('.').all(is_part) {
        return Err("expected a domain in lower case before the slash".to_owned());
    }
    let is_within =
        |domain: &str| prefix.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if RESERVED_DOMAINS.into_iter().any(is_within) && !OPEN_DOMAINS.into_iter().any(is_within) {
        return Err(format!("a feature file cannot set labels under {prefix}/; use the agent's --label"));
    }
    Ok(())
}

fn is_name(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
    text.len() <= NAME_LEN_MAX
        && text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.chars().all(|c| is_alphanumeric(c) || "-_.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(file: &FeatureFile, now: &str) -> String {
        let labels = file.labels(parse_rfc3339(now).unwrap());
        let pairs: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        pairs.join(" ").replace("feature.node.kubernetes.io/", "~/")
    }

    #[test]
    fn directives_hold_as_long_as_in_nfd() {
        let file = FeatureFile::parse(
            "# A comment\r\nplain\r\n  vendor.io/size = 3 \r\nundone\n\n# +expiry-time=2030-01-01T00:00:00Z\n\
             # +no-label\nundone=any text\nearly=\n# +no-feature\nearly.too\n\
             # +expiry-time=2040-01-01T01:00:00+01:00\nlate\n",
        );
        assert_eq!(file.errors, []);
        assert_eq!(
            shown(&file, "2029-01-01T00:00:00Z"),
            "~/early= ~/early.too=true ~/late=true ~/plain=true vendor.io/size=3"
        );
        assert_eq!(shown(&file, "2040-01-01T00:00:00Z"), "~/plain=true ~/undone=true vendor.io/size=3");
        let at = |text: &str| parse_rfc3339(text).unwrap();
        assert_eq!(file.next_expiry(at("2035-01-01T00:00:00Z")), Some(at("2040-01-01T00:00:00Z")));
    }

    #[test]
    fn wrong_and_reserved_lines_are_named_and_the_others_count() {
        let file = FeatureFile::parse(
            "topology.kubernetes.io/region=eu\ncodeco.he-codeco.eu/sources=false\nfact/os=x\na=b c\n\
             # +expiry-time=tomorrow\n# +no-labels\n/a\nsub.profile.node.kubernetes.io/a\nnotkubernetes.io/a",
        );
        assert_eq!(file.errors.iter().map(|error| error.line).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6, 7]);
        assert_eq!(
            shown(&file, "2029-01-01T00:00:00Z"),
            "notkubernetes.io/a=true sub.profile.node.kubernetes.io/a=true"
        );
    }
}
