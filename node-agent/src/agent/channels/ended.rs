//! The channels that have lost traffic and have no sender here any more. A job's losses would else show only while
//! it runs.

use std::collections::BTreeMap;

use codeco_actors::netma::channels::Counts;
use codeco_protocol::api::{TrafficStatus, TrafficView};
use codeco_protocol::channels::ServiceKey;
use codeco_protocol::units::{Micros, WallTime};

/// Time after its latest loss for which such a channel is listed.
const LISTED_FOR: Micros = Micros::from_secs(600);
/// Maximum number of channels that are remembered.
const ENDED_MAX: usize = 256;

/// The last view of each channel, by sender and name. A flow may fail after its sender has ended, so the counts
/// are read anew.
#[derive(Default)]
pub(super) struct Ended(BTreeMap<(ServiceKey, String), (TrafficView, Counts)>);

impl Ended {
    /// Remembers a channel whose sender has ended.
    pub(super) fn add(&mut self, sender: ServiceKey, view: TrafficView, counts: Counts, now: WallTime) {
        if self.0.len() >= ENDED_MAX {
            self.0.retain(|_, (view, counts)| has_lost_lately(&counts.put_into(view.clone()), now));
        }
        if self.0.len() >= ENDED_MAX {
            self.0.pop_first();
        }
        let view = TrafficView {
            status: TrafficStatus::Idle,
            receivers: Vec::new(),
            connections: 0,
            forbidden: None,
            ..view
        };
        self.0.insert((sender, view.name.clone()), (view, counts));
    }

    /// Returns those with a recent loss, unless they are among the `present` ones.
    pub(super) fn views(&self, present: &[TrafficView], now: WallTime) -> Vec<TrafficView> {
        let is_present = |view: &TrafficView| {
            present.iter().any(|it| {
                it.name == view.name
                    && it.from == view.from
                    && it.app == view.app
                    && it.namespace == view.namespace
            })
        };
        let absent = self.0.values().filter(|(view, _)| !is_present(view));
        let views = absent.map(|(view, counts)| counts.put_into(view.clone()));
        views.filter(|view| has_lost_lately(view, now)).collect()
    }
}

fn has_lost_lately(view: &TrafficView, now: WallTime) -> bool {
    view.losses.iter().any(|loss| now.0.abs_diff(loss.at.0) < LISTED_FOR.0 / 1_000)
}
