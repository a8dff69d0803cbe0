//! Parses object names on the command line: `app/NAME`, `app NAME`, `apps`, `rs`, …

use std::fmt;

use crate::failure::Failure;

/// Kind of object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    App,
    Replica,
    Run,
    Scaler,
    Node,
    Cluster,
    Change,
    Event,
    Decision,
    Actor,
    Link,
    Channel,
    Endpoint,
    Cert,
    Model,
    SourceClass,
    Usage,
    Source,
}

/// The spellings of each kind: the singular, then the plural, then aliases.
const WORDS: &[(Kind, &[&str])] = &[
    (Kind::App, &["app", "apps", "codecoapp", "codecoapps"]),
    (Kind::Replica, &["replica", "replicas", "rs"]),
    (Kind::Run, &["run", "runs"]),
    (Kind::Scaler, &["scaler", "scalers"]),
    (Kind::Node, &["node", "nodes", "no"]),
    (Kind::Source, &["source", "sources"]),
    (Kind::Cluster, &["cluster", "clusters", "cl"]),
    (Kind::Change, &["change", "changes"]),
    (Kind::Event, &["event", "events", "ev"]),
    (Kind::Decision, &["decision", "decisions", "de"]),
    (Kind::Actor, &["actor", "actors", "ac"]),
    (Kind::Link, &["link", "links", "ln"]),
    (Kind::Channel, &["channel", "channels", "ch"]),
    (Kind::Endpoint, &["endpoint", "endpoints", "ep"]),
    (Kind::Cert, &["cert", "certs", "certificate", "certificates"]),
    (Kind::SourceClass, &["sourceclass", "sourceclasses"]),
    (Kind::Model, &["model", "models", "mo"]),
    (Kind::Usage, &["usage", "usage", "use"]),
];

const JOB_WORDS: &[&str] = &["job", "jobs", "cronjob", "cronjobs"];

/// The kinds of Kubernetes that stand for one of ours.
const KUBERNETES_WORDS: &[(Kind, &[&str])] = &[
    (Kind::Replica, &["pod", "pods", "po"]),
    (Kind::App, &["deployment", "deployments", "deploy", "statefulset", "statefulsets", "sts"]),
    (Kind::App, &["daemonset", "daemonsets", "ds"]),
    (Kind::App, JOB_WORDS),
    (Kind::Endpoint, &["service", "services", "svc"]),
    (Kind::Scaler, &["horizontalpodautoscaler", "horizontalpodautoscalers", "hpa"]),
];

fn find_in(table: &[(Kind, &[&str])], word: &str) -> Option<Kind> {
    let entry = table.iter().find(|(_, words)| words.iter().any(|known| known.eq_ignore_ascii_case(word)));
    entry.map(|(kind, _)| *kind)
}

impl Kind {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        WORDS.iter().map(|(kind, _)| *kind)
    }

    /// Returns `true` for a kind of Kubernetes, such as `pod`. An application may have such a name.
    pub(crate) fn is_of_kubernetes(word: &str) -> bool {
        find_in(KUBERNETES_WORDS, word).is_some()
    }

    /// Returns `true` for a kind of Kubernetes that stands only for the applications with jobs.
    pub(crate) fn is_of_jobs(word: &str) -> bool {
        find_in(&[(Self::App, JOB_WORDS)], word).is_some()
    }

    pub(crate) fn parse(word: &str) -> Result<Self, Failure> {
        find_in(WORDS, word).or_else(|| find_in(KUBERNETES_WORDS, word)).ok_or_else(|| {
            if let Some(equivalent) = crate::kubectl::equivalent_of_kind(word) {
                return Failure::usage(format!("there is no kind of object {word:?}")).next(equivalent);
            }
            let plurals: Vec<&str> = WORDS.iter().filter_map(|(_, words)| words.get(1).copied()).collect();
            Failure::usage(format!("there is no kind of object {word:?}"))
                .next(format!("kinds: {}; short: no, rs, cl, ev, de, ac, ln, ch, ep, mo", plurals.join(", ")))
        })
    }

    /// Returns `true` if objects of this kind belong to a namespace.
    pub(crate) fn is_namespaced(self) -> bool {
        matches!(
            self,
            Self::App
                | Self::Replica
                | Self::Run
                | Self::Scaler
                | Self::Decision
                | Self::Channel
                | Self::Endpoint
                | Self::Usage
        )
    }

    /// Returns the word for several objects of this kind.
    pub(crate) fn plural(self) -> &'static str {
        let words = WORDS.iter().find(|(kind, _)| *kind == self).and_then(|(_, words)| words.get(1));
        words.copied().unwrap_or_default()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = WORDS.iter().find(|(kind, _)| kind == self).and_then(|(_, words)| words.first());
        f.pad(word.copied().unwrap_or_default())
    }
}

/// Parses a kind and an optional name: `KIND`, `KIND/NAME` or `KIND NAME`.
pub(crate) fn parse(words: &[String]) -> Result<(Kind, Option<String>), Failure> {
    match words {
        [word] => match word.split_once('/') {
            Some((kind, name)) if !name.is_empty() => Ok((Kind::parse(kind)?, Some(name.to_owned()))),
            Some(_) => Err(Failure::usage(format!("{word:?} has no name after the /"))),
            None => Ok((Kind::parse(word)?, None)),
        },
        [kind, name] if !kind.contains('/') => Ok((Kind::parse(kind)?, Some(name.clone()))),
        _ => Err(Failure::usage(format!("{:?} is not an object name", words.join(" ")))
            .next("write KIND/NAME or KIND NAME")),
    }
}

/// Parses the names of any number of objects: `KIND/NAME…` or `KIND NAME…`. A repeated one is returned once.
pub(crate) fn parse_several(words: &[String]) -> Result<Vec<(Kind, String)>, Failure> {
    let (common_kind, names) = match words {
        [kind, names @ ..] if !kind.contains('/') && !names.is_empty() => (Some(Kind::parse(kind)?), names),
        _ => (None, words),
    };
    let mut objects = Vec::new();
    for word in names {
        let object = match (common_kind, word.split_once('/')) {
            (Some(kind), None) | (Some(kind @ Kind::Replica), Some(_)) => (kind, word.clone()),
            (None, Some((kind, name))) if !name.is_empty() => (Kind::parse(kind)?, name.to_owned()),
            _ => {
                return Err(Failure::usage(format!("{word:?} is not an object name"))
                    .next("write KIND/NAME for each object, or KIND and then the names"));
            }
        };
        if !objects.contains(&object) {
            objects.push(object);
        }
    }
    Ok(objects)
}

/// Parses the name of an object that must be of `kind`.
pub(crate) fn name_of(words: &[String], kind: Kind) -> Result<String, Failure> {
    match parse(words)? {
        (found, Some(name)) if found == kind => Ok(name),
        (found, _) => Err(Failure::usage(format!("{found} was found where {kind}/NAME was expected"))),
    }
}

/// Parses a command-line argument. Invalid input is a usage error.
pub(crate) fn parse_arg<T: std::str::FromStr>(text: &str) -> Result<T, Failure>
where
    T::Err: fmt::Display,
{
    text.parse().map_err(|error: T::Err| Failure::usage(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(ToOwned::to_owned).collect()
    }

    #[test]
    fn every_spelling_of_an_object_is_parsed() {
        for (text, kind, name) in [
            ("apps", Kind::App, None),
            ("app/web", Kind::App, Some("web")),
            ("Apps web", Kind::App, Some("web")),
            ("rs/web/origin-0", Kind::Replica, Some("web/origin-0")),
            ("no", Kind::Node, None),
            ("pods", Kind::Replica, None),
            ("deploy/web", Kind::App, Some("web")),
            ("cl/edge-1", Kind::Cluster, Some("edge-1")),
        ] {
            assert_eq!(parse(&words(text)).unwrap(), (kind, name.map(ToOwned::to_owned)), "{text}");
        }
        for wrong in ["secrets", "app/", "app/web more", "app web more"] {
            assert!(parse(&words(wrong)).is_err(), "{wrong}");
        }
        assert!(name_of(&words("node/n1"), Kind::App).is_err());
    }
}
