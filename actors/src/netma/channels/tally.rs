//! The counts of the channels that begin on this node. They outlast a change of a channel's definition or of its
//! sender's bound, so that no counter falls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_protocol::api::{ChannelLossView, LossReason, TrafficView};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::units::Bytes;
use parking_lot::Mutex;

use super::line::Volume;
use super::losses::Losses;
use super::{Channels, Loss, Route};

/// Number of tallies from which those of channels that no longer begin here are forgotten.
const TALLIES_MAX: usize = 1_024;

/// The counts of one channel.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) volume: Arc<Volume>,
    losses: Mutex<Losses>,
}

impl Tally {
    /// Counts a loss. Returns `true` if it is due for an event.
    pub(super) fn add(&self, loss: &Loss) -> bool {
        self.losses.lock().add(boot_now(), wall_now(), loss)
    }

    pub(super) fn losses(&self) -> Vec<ChannelLossView> {
        self.losses.lock().views(boot_now())
    }
}

/// The counts of a channel, which may be read after its route has ended.
#[derive(Debug)]
pub struct Counts(Arc<Tally>);

impl Counts {
    /// Returns `view` with these counts.
    #[must_use]
    pub fn put_into(&self, view: TrafficView) -> TrafficView {
        let losses = self.0.losses();
        let forbidden = losses.iter().filter(|it| it.reason == LossReason::Forbidden);
        TrafficView {
            failed: losses.iter().map(|it| it.connections).sum(),
            refused: forbidden.map(|it| it.connections).sum(),
            dropped: losses.iter().map(|it| it.datagrams).sum(),
            losses,
            sent: Bytes(self.0.volume.sent.load(Relaxed)),
            received: Bytes(self.0.volume.received.load(Relaxed)),
            ..view
        }
    }
}

impl Route {
    /// Returns the counts of its channel.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts(Arc::clone(&self.tally))
    }

    /// Counts a loss that has an event of its own.
    pub fn note_loss(&self, loss: &Loss) {
        self.tally.add(loss);
    }

    /// Returns `true` if both are the same channel, in two definitions or with two bounds.
    #[must_use]
    pub fn shares_counts_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.tally, &other.tally)
    }
}

/// The tallies, by sender and channel.
#[derive(Debug, Default)]
pub(super) struct Tallies(Mutex<BTreeMap<(ServiceKey, String), Arc<Tally>>>);

impl Tallies {
    pub(super) fn of(&self, sender: &ServiceKey, channel: &str) -> Arc<Tally> {
        let mut all = self.0.lock();
        if all.len() >= TALLIES_MAX {
            all.retain(|_, tally| Arc::strong_count(tally) > 1);
        }
        Arc::clone(all.entry((sender.clone(), channel.to_owned())).or_default())
    }
}

impl Channels {
    /// Counts a loss of a channel, makes it the channel's latest problem, and records its event.
    pub fn count_loss(&self, route: &Route, loss: Loss) {
        if route.tally.add(&loss) {
            self.report_loss(route, &loss);
        }
        *route.problem.lock() = Some(loss.detail);
    }

    pub(super) fn report_loss(&self, route: &Route, loss: &Loss) {
        let dropped = if loss.datagrams > 0 { "dropped datagrams: " } else { "" };
        let message = format!("channel {}: {dropped}{}", route.outlet.name, loss.detail);
        self.report(loss.event_reason(), &route.from, &message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_outlast_the_route_that_made_them() {
        let sender = ServiceKey {
            namespace: "plant".parse().unwrap(),
            app: "line".parse().unwrap(),
            service: "camera".parse().unwrap(),
        };
        let tallies = Tallies::default();
        tallies.of(&sender, "data").add(&Loss::connection(LossReason::Forbidden, "in us"));
        assert_eq!(tallies.of(&sender, "data").losses()[0].connections, 1);
        assert_eq!(tallies.of(&sender, "control").losses(), []);
    }
}
