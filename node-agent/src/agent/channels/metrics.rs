//! The metrics of the channels that begin on this node.

use std::collections::BTreeMap;

use codeco_fabric::process::{Metric, catalog};
use codeco_protocol::api::{ChannelLossView, LossReason, TrafficStatus, TrafficView};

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
    let by_reason = |read: fn(&ChannelLossView) -> u64| {
        let mut samples = Vec::new();
        for (labels, views) in &channels {
            let mut sums: BTreeMap<LossReason, u64> = BTreeMap::new();
            for loss in views.iter().flat_map(|view| &view.losses) {
                *sums.entry(loss.reason).or_default() += read(loss);
            }
            for (reason, sum) in sums.into_iter().filter(|(_, sum)| *sum > 0) {
                let mut labels = labels.clone();
                labels.push(("reason", reason.label().to_owned()));
                samples.push((labels, sum as f64));
            }
        }
        samples
    };
    vec![
        catalog::CHANNEL_UP.with(samples(1, |it| (it.status <= TrafficStatus::Idle).into())),
        catalog::CHANNEL_CONNECTIONS.with(samples(u64::MAX, |it| it.connections)),
        catalog::CHANNEL_CONNECTIONS_FAILED.with(samples(u64::MAX, |it| it.failed)),
        catalog::CHANNEL_CONNECTIONS_FORBIDDEN.with(samples(u64::MAX, |it| it.refused)),
        catalog::CHANNEL_SENT_BYTES.with(samples(u64::MAX, |it| it.sent.0)),
        catalog::CHANNEL_RECEIVED_BYTES.with(samples(u64::MAX, |it| it.received.0)),
        catalog::CHANNEL_CONNECTIONS_LOST.with(by_reason(|it| it.connections)),
        catalog::CHANNEL_DATAGRAMS_DROPPED.with(by_reason(|it| it.datagrams)),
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
                "losses": [{ "reason": "Overload", "connections": 0, "datagrams": 6, "detail": "", "at": 0 }],
            });
            serde_json::from_value(view).unwrap()
        };
        let metrics = metrics_of(vec![view("Up"), view("Idle")]);
        let values: Vec<String> =
            metrics.iter().flat_map(Metric::samples).map(|(_, it)| it.to_string()).collect();
        assert_eq!(values, ["1", "2", "4", "6", "8", "10", "12"]);
    }
}
