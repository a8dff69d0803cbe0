//! Tables for the traffic of channels, and for measured bandwidth.

use codeco_protocol::api::{BandwidthView, ChannelLossView, ReceiverView, TrafficStatus, TrafficView};
use codeco_protocol::units::WallTime;

use super::numbers::{millis, number};
use super::{Cell, Column, Row, Table, Tone};

/// Formats an amount with a decimal prefix: `1.5 MB`.
pub(super) fn scaled(amount: f64, unit: &str) -> String {
    let prefixes = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    let (size, prefix) = prefixes.into_iter().find(|(size, _)| amount >= *size).unwrap_or((1.0, ""));
    format!("{} {prefix}{unit}", number((amount / size * 10.0).round() / 10.0))
}

fn way(receiver: &ReceiverView) -> String {
    receiver
        .via
        .as_ref()
        .map_or_else(|| receiver.node.clone(), |relay| format!("{} via {relay}", receiver.node))
}

/// Returns the parts of the column FAILED: `stranger=2,overload=40`. A reason with both connections and datagrams
/// shows them apart, because a flow that fails is among the first, and its datagrams are among the second.
fn losses(losses: &[ChannelLossView]) -> Option<String> {
    let part = |it: &ChannelLossView| {
        let reason = it.reason.label();
        match (it.connections, it.datagrams) {
            (count, 0) | (0, count) => format!("{reason}={count}"),
            (connections, datagrams) => format!("{reason}={connections}conn+{datagrams}dgram"),
        }
    };
    (!losses.is_empty()).then(|| losses.iter().map(part).collect::<Vec<_>>().join(","))
}

impl Row for TrafficView {
    const PATH: &'static str = "channels";
    const COLUMNS: &'static [Column] = &[
        Column::namespace(),
        Column::new("NAME"),
        Column::new("FROM"),
        Column::new("TO"),
        Column::new("STATE"),
        Column::new("RTT").volatile(),
        Column::new("OPEN").volatile(),
        Column::new("SENT").volatile(),
        Column::new("RECEIVED").volatile(),
        Column::new("FAILED").volatile(),
        Column::wide("RECEIVER"),
        Column::wide("ASSURED"),
        Column::wide("LOSSES").volatile(),
        Column::wide("PROBLEM"),
    ];

    fn cells(&self, _: WallTime) -> Vec<Cell> {
        let (state, tone) = match self.status {
            _ if self.forbidden.is_some() => ("forbidden", Tone::Bad),
            TrafficStatus::Up => ("up", Tone::Good),
            TrafficStatus::Idle if self.private => ("up or idle", Tone::Plain),
            TrafficStatus::Idle => ("idle", Tone::Plain),
            TrafficStatus::Down => ("down", Tone::Bad),
            TrafficStatus::NoReceiver => ("no receiver", Tone::Bad),
        };
        let best = self.receivers.iter().find(|receiver| receiver.status == self.status);
        let count = |text: String| if self.private { Cell::new("private") } else { Cell::new(text) };
        vec![
            Cell::new(&self.namespace),
            Cell::new(format!("{}/{}", self.app, self.name)),
            Cell::new(&self.node),
            Cell::maybe(best.map(way).as_ref()),
            Cell::toned(state, tone),
            Cell::maybe(best.and_then(|receiver| receiver.rtt_us).map(millis).as_ref()),
            count(self.connections.to_string()),
            count(scaled(self.sent.as_f64(), "B")),
            count(scaled(self.received.as_f64(), "B")),
            count(self.failed.saturating_add(self.dropped).to_string()),
            Cell::new(&self.to),
            Cell::maybe(self.assured.as_ref()),
            Cell::maybe(losses(&self.losses).as_ref()),
            Cell::maybe(self.forbidden.as_ref().or(self.problem.as_ref())),
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        self.name == name || format!("{}/{}", self.app, self.name) == name
    }
}

/// Returns a measurement as a table of one row.
pub(crate) fn bandwidth(view: &BandwidthView) -> Table {
    const COLUMNS: &[Column] = &[
        Column::new("FROM"),
        Column::new("TO"),
        Column::new("RTT"),
        Column::new("FORWARD"),
        Column::new("BACKWARD"),
        Column::new("SPENT"),
    ];
    let [forward, backward] =
        [view.forward, view.backward].map(|rate| rate.map(|it| scaled(it.as_f64(), "bit/s")));
    let row = vec![
        Cell::new(&view.from),
        Cell::new(way(&view.to)),
        Cell::maybe(view.to.rtt_us.map(millis).as_ref()),
        Cell::maybe(forward.as_ref()),
        Cell::maybe(backward.as_ref()),
        Cell::new(scaled(view.spent.as_f64(), "B")),
    ];
    Table { columns: COLUMNS, rows: vec![row] }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::LossReason;

    use super::*;

    #[test]
    fn connections_and_datagrams_of_one_reason_are_shown_apart() {
        let loss = |reason, connections, datagrams| ChannelLossView {
            reason,
            connections,
            datagrams,
            detail: String::new(),
            at: WallTime(0),
            lasting_since: None,
        };
        let all = [
            loss(LossReason::Stranger, 2, 0),
            loss(LossReason::NoReceiver, 6, 5),
            loss(LossReason::Overload, 0, 40),
        ];
        assert_eq!(losses(&all).unwrap(), "stranger=2,no_receiver=6conn+5dgram,overload=40");
    }
}
