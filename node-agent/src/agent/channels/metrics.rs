//! The metrics of the channels that begin on this node.

use std::collections::BTreeMap;

use codeco_fabric::process::{Metric, catalog};
use codeco_protocol::api::{TrafficStatus, TrafficView};

impl super::Carrier {
    pub(in crate::agent) fn metrics(&self) -> Vec<Metric> {
        metrics_of(self.views())
    }
}

#[allow(clippy::cast_precision_loss)]
fn metrics_of(views: Vec<TrafficView>) -> Vec<Metric> {
    // During an update one channel may have two definitions or two bounds, but a series must not appear twice.
    let mut channels: BTreeMap<_, Vec<TrafficView>> = BTreeMap::new();
    for view in views {
        let labels = vec![
            ("app_namespace", view.namespace.to_string()),
            ("app", view.app.to_string()),
            ("channel", view.name.clone()),
        ];
        channels.entry(labels).or_default().push(view);
    }
    let samples = |most: u64, read: fn(&TrafficView) -> u64| {
        let sum = |views: &[TrafficView]| views.iter().map(read).sum::<u64>().min(most) as f64;
        channels.iter().map(|(labels, views)| (labels.clone(), sum(views))).collect()
    };
    vec![
        catalog::CHANNEL_UP.with(samples(1, |it| (it.status <= TrafficStatus::Idle).into())),
        catalog::CHANNEL_CONNECTIONS.with(samples(u64::MAX, |it| it.connections)),
        catalog::CHANNEL_CONNECTIONS_FAILED.with(samples(u64::MAX, |it| it.failed)),
        catalog::CHANNEL_CONNECTIONS_FORBIDDEN.with(samples(u64::MAX, |it| it.refused)),
        catalog::CHANNEL_SENT_BYTES.with(samples(u64::MAX, |it| it.sent.0)),
        catalog::CHANNEL_RECEIVED_BYTES.with(samples(u64::MAX, |it| it.received.0)),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_with_two_bounds_has_one_series_of_each_metric() {
        let view = |status: &str| -> TrafficView {
            let view = serde_json::json!({
                "namespace": "plant", "app": "line", "name": "data", "from": "a", "node": "eu/n", "to": "line/b:80",
                "status": status, "receivers": [], "connections": 1, "failed": 2, "refused": 3, "sent": 4, "received": 5,
            });
            serde_json::from_value(view).unwrap()
        };
        let metrics = metrics_of(vec![view("Up"), view("Idle")]);
        let values: Vec<String> =
            metrics.iter().flat_map(Metric::samples).map(|(_, it)| it.to_string()).collect();
        assert_eq!(values, ["1", "2", "4", "6", "8", "10"]);
    }
}
