//! The classes that this node looks for.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::sources::{Connector, Mqtt, SourceClass, SourceClasses};

use crate::mdm::Labels;

/// A class that selects this node, or may.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Choice {
    /// The class, with the broker that a label names here.
    pub(super) class: SourceClass,
    /// True while the choice depends on the labels of a cluster whose lead was not heard yet. The class is blind
    /// then: without an entry, its sources would seem to have left the node.
    pub(super) awaits_cluster: bool,
}

/// Returns `true` if the choice may depend on the labels of the cluster.
pub(super) fn reads_labels(classes: &SourceClasses) -> bool {
    classes.values().any(|class| keys_of(class).next().is_some())
}

/// Chooses by the node's labels and those of its cluster. The node's take precedence.
pub(super) fn choose(classes: &SourceClasses, node: &Labels, cluster: Option<&Labels>) -> Vec<Choice> {
    let label = |key: &str| node.get(key).or_else(|| cluster?.get(key)).map(String::as_str);
    let is_known = |key: &str| cluster.is_some() || node.contains_key(key);
    let may_select = |class: &&SourceClass| {
        class
            .nodes
            .requirements()
            .iter()
            .all(|(key, condition)| !is_known(key) || condition.holds(label(key)))
    };
    let choice = |written: &SourceClass| {
        let mut class = written.clone();
        if let Connector::Mqtt(Mqtt { broker, broker_label: Some(key), .. }) = &mut class.connector
            && let Some(value) = label(key)
        {
            value.clone_into(broker);
        }
        Choice { awaits_cluster: !keys_of(written).all(is_known), class }
    };
    classes.values().filter(may_select).map(choice).collect()
}

fn keys_of(class: &SourceClass) -> impl Iterator<Item = &str> {
    let of_broker = match &class.connector {
        Connector::Mqtt(mqtt) => mqtt.broker_label.as_deref(),
        _ => None,
    };
    class.nodes.requirements().iter().map(|(key, _)| key.as_str()).chain(of_broker)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mdm::sources::samples::class;

    fn labels(key: &str, value: &str) -> Labels {
        Labels::from([(key.to_owned(), value.to_owned())])
    }

    #[test]
    fn class_is_undecided_only_while_it_depends_on_unknown_labels() {
        let chosen = |selector: &str, cluster: Option<&Labels>| {
            let class = SourceClass { nodes: selector.parse().unwrap(), ..class("camera") };
            let choices = choose(&[("camera".to_owned(), class)].into(), &labels("line", "a"), cluster);
            choices.first().map(|choice| choice.awaits_cluster)
        };
        assert_eq!([chosen("line=a", None), chosen("line=b,tier=edge", None)], [Some(false), None]);
        assert_eq!([chosen("tier=edge", None), chosen("!tier", None)], [Some(true); 2]);
        let edge = labels("tier", "edge");
        assert_eq!([chosen("tier=edge", Some(&edge)), chosen("!tier", Some(&edge))], [Some(false), None]);
        assert_eq!(chosen("line=a", Some(&labels("line", "b"))), Some(false));
    }

    #[test]
    fn label_names_the_broker() {
        let mqtt = |broker: &str| {
            Connector::Mqtt(Mqtt {
                broker: broker.to_owned(),
                broker_label: Some("broker".to_owned()),
                topic: "t".to_owned(),
                sparkplug: false,
                tls: false,
                credentials: None,
            })
        };
        let classes =
            [("press".to_owned(), SourceClass { connector: mqtt("far:1"), ..class("press") })].into();
        let chosen = |cluster: Option<&Labels>| choose(&classes, &Labels::new(), cluster).remove(0);
        assert!(reads_labels(&classes) && chosen(None).awaits_cluster);
        assert_eq!(chosen(Some(&Labels::new())).class.connector, mqtt("far:1"));
        assert_eq!(chosen(Some(&labels("broker", "near:1"))).class.connector, mqtt("near:1"));
    }
}
