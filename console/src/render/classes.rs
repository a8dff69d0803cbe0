//! Table rows for classes of sources.

use codeco_placement::sources::span_in_words;
use codeco_protocol::api::ClassDocument;
use codeco_protocol::sources::{Connector, ProbeTarget};
use codeco_protocol::units::WallTime;

use super::{Cell, Column, Row};

impl Row for ClassDocument {
    const PATH: &'static str = "source-classes";
    const COLUMNS: &'static [Column] = &[
        Column::new("NAME"),
        Column::new("CONNECTOR"),
        Column::new("FINDS"),
        Column::new("PERIOD"),
        Column::new("EXCLUSIVE"),
        Column::new("RESIDENCY"),
        Column::wide("STALE-AFTER"),
        Column::wide("SETTLE"),
        Column::wide("NODES"),
        Column::wide("NAMESPACES"),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let class = self.class();
        let (connector, finds) = describe(&class.connector);
        vec![
            Cell::new(&class.name),
            Cell::new(connector),
            Cell::new(finds),
            Cell::new(span_in_words(class.period)),
            Cell::new(if class.exclusive { "yes" } else { "no" }),
            Cell::new(class.residency.join(",")),
            Cell::new(span_in_words(class.stale_after)),
            Cell::new(span_in_words(class.settle)),
            Cell::new(&class.nodes),
            Cell::new(class.namespaces.join(",")),
        ]
    }

    fn full_name(&self) -> Option<String> {
        Some(self.name().to_owned())
    }

    fn matches_name(&self, name: &str) -> bool {
        self.name() == name
    }
}

/// Returns the field that names a connector, and what the connector looks for.
fn describe(connector: &Connector) -> (String, String) {
    let (field, finds) = match connector {
        Connector::Sysfs(sysfs) => {
            let codes = [("vendor", &sysfs.vendor), ("product", &sysfs.product), ("class", &sysfs.class)];
            let codes: Vec<String> =
                codes.iter().filter_map(|(name, code)| Some(format!("{name}={}", code.as_ref()?))).collect();
            return (format!("{:?}", sysfs.subsystem).to_lowercase(), codes.join(","));
        }
        Connector::Folder => ("folder", String::new()),
        Connector::Mqtt(mqtt) => ("mqtt", format!("{}/{}", mqtt.broker, mqtt.topic)),
        Connector::Probe(probe) => match &probe.target {
            ProbeTarget::Tcp(target) | ProbeTarget::Http(target) | ProbeTarget::File(target) => {
                ("probe", target.clone())
            }
            ProbeTarget::Prometheus { url, .. } => ("probe", url.clone()),
        },
        Connector::Resource(name) => ("resource", name.clone()),
        Connector::Labels(selector) => ("labels", selector.to_string()),
    };
    (field.to_owned(), finds)
}
