//! Topic filters (MQTT 3.1.1, section 4.7), and the ids that they give to sources.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::sources::Mqtt;

use super::sparkplug::NAMESPACE;

/// The rule by which a class's topics become sources.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Filter {
    /// Each topic is a source, and each message is its data.
    Plain(String),
    /// Each edge node and each device is a source. Its topic has `+` in place of the type of message.
    Sparkplug(String),
}

impl Filter {
    /// Returns the filter of a class, or the reason why it cannot be watched.
    pub(super) fn new(mqtt: &Mqtt) -> Result<Self, String> {
        let topic = &mqtt.topic;
        if !rumqttc::valid_filter(topic) {
            return Err(format!("{topic:?} is no topic filter"));
        }
        if topic.starts_with("$share/") {
            return Err(
                "a shared subscription would take messages from its readers: name the topic alone".into()
            );
        }
        if !mqtt.sparkplug {
            return Ok(Self::Plain(topic.clone()));
        }
        // Births and deaths count whichever type of message the class names.
        match *topic.split('/').collect::<Vec<_>>() {
            [NAMESPACE, "#"] => Ok(Self::Sparkplug(format!("{NAMESPACE}/+/+/+/#"))),
            [NAMESPACE, group, "#"] | [NAMESPACE, group, _, "#"] => {
                Ok(Self::Sparkplug(format!("{NAMESPACE}/{group}/+/+/#")))
            }
            [NAMESPACE, group, _, node] => Ok(Self::Sparkplug(format!("{NAMESPACE}/{group}/+/{node}"))),
            [NAMESPACE, group, _, node, device] => {
                Ok(Self::Sparkplug(format!("{NAMESPACE}/{group}/+/{node}/{device}")))
            }
            _ => Err(format!("{topic:?} is no filter of Sparkplug B, such as {NAMESPACE}/GROUP/#")),
        }
    }

    /// Returns the filter to subscribe to. A device ends with its edge node, so that one's messages are needed too.
    pub(super) fn subscription(&self) -> String {
        match self {
            Self::Plain(filter) => filter.clone(),
            Self::Sparkplug(filter) => match filter.rsplit_once('/') {
                Some((node, _)) if filter.split('/').count() == 5 => format!("{node}/#"),
                _ => filter.clone(),
            },
        }
    }

    /// Returns the topic of the only source, if the filter names one.
    pub(super) fn only_topic(&self) -> Option<&str> {
        let (filter, wildcards) = match self {
            Self::Plain(filter) => (filter, 0),
            Self::Sparkplug(filter) => (filter, 1),
        };
        (filter.matches(['+', '#']).count() == wildcards).then_some(filter.as_str())
    }

    /// Returns the id of the source with this topic; `None` if it is none of the class.
    pub(super) fn id(&self, topic: &str) -> Option<String> {
        match self {
            Self::Plain(filter) => {
                let id = wildcard_levels(filter, topic)?.join("/");
                Some(if id.is_empty() { topic.to_owned() } else { id })
            }
            Self::Sparkplug(filter) => {
                wildcard_levels(filter, topic)?;
                match *topic.split('/').collect::<Vec<_>>() {
                    [_, group, "+", node] => Some(format!("{group}/{node}")),
                    [_, group, "+", node, device] => Some(format!("{group}/{node}/{device}")),
                    _ => None,
                }
            }
        }
    }
}

/// Returns the levels of `topic` that the wildcards of `filter` match; `None` if the filter does not match.
fn wildcard_levels<'a>(filter: &str, topic: &'a str) -> Option<Vec<&'a str>> {
    let mut levels = topic.split('/');
    let mut matched = Vec::new();
    for wanted in filter.split('/') {
        match wanted {
            // It also matches its parent level (section 4.7.1.2).
            "#" => matched.extend(levels.by_ref()),
            "+" => matched.push(levels.next()?),
            _ if levels.next() == Some(wanted) => {}
            _ => return None,
        }
    }
    levels.next().is_none().then_some(matched)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filter(topic: &str) -> Result<Filter, String> {
        Filter::new(&Mqtt {
            broker: String::new(),
            broker_label: None,
            topic: topic.to_owned(),
            sparkplug: topic.starts_with("sp"),
            tls: false,
            credentials: None,
        })
    }

    #[test]
    fn id_is_what_the_wildcards_match() {
        for (topics, topic, id) in [
            ("line/+/press", "line/7/press", Some("7")),
            ("+/press/#", "a/press/b/c", Some("a/b/c")),
            ("line/#", "line", Some("line")),
            ("line/7", "line/7", Some("line/7")),
            ("line/+/press", "line/7/oven", None),
            ("line/+", "line/7/press", None),
            ("line/+/press", "line", None),
            ("spBv1.0/#", "spBv1.0/g/+/n", Some("g/n")),
            ("spBv1.0/g/#", "spBv1.0/g/+/n/d", Some("g/n/d")),
            ("spBv1.0/g/DDATA/+/+", "spBv1.0/g/+/n", None),
            ("spBv1.0/g/+/+", "spBv1.0/g/+/n/d", None),
        ] {
            assert_eq!(filter(topics).unwrap().id(topic).as_deref(), id, "{topic} under {topics}");
        }
    }

    #[test]
    fn subscription_to_a_device_includes_the_death_of_its_node() {
        let device = filter("spBv1.0/g/DDATA/n/d").unwrap();
        assert!(rumqttc::matches("spBv1.0/g/NDEATH/n", &device.subscription()));
        assert_eq!(device.only_topic(), Some("spBv1.0/g/+/n/d"));
        assert_eq!(filter("spBv1.0/g/NDATA/+").unwrap().subscription(), "spBv1.0/g/+/+");
    }

    #[test]
    fn filter_that_cannot_be_watched_is_refused() {
        for topic in ["", "a/#/b", "$share/readers/a", "spAv1.0/#", "spBv1.0/g"] {
            assert!(filter(topic).is_err(), "{topic}");
        }
    }
}
