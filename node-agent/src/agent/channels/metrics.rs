//! The metrics of the channels that begin on this node.

use std::collections::BTreeMap;

use codeco_fabric::process::{Metric, catalog};
use codeco_protocol::api::{TrafficStatus, TrafficView};

impl super::Carrier {
    #[allow(clippy::cast_precision_loss)]
    pub(in crate::agent) fn metrics(&self) -> Vec<Metric> {
        // During an update one channel may have two definitions, but a series must not appear twice.
        let mut channels: BTreeMap<_, Vec<TrafficView>> = BTreeMap::new();
        for view in self.views() {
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
}
