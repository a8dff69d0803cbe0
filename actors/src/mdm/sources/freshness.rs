//! The state of a source that sends data, and the round trip to it. Neither changes while the source is steady.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::sources::{Source, SourceState};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::moment::Moment;

/// Least difference for which a round trip is renewed. A busy node adds as much by itself.
const ROUND_TRIP_STEP_MIN: Micros = Micros::from_millis(10);
/// Number of samples of which the least counts.
pub(super) const ROUND_TRIP_SAMPLES: usize = 3;

/// The state of one source. Each method that changes it returns whether readers must hear of that.
#[derive(Debug, Clone, Copy)]
pub(super) struct Freshness {
    state: SourceState,
    since: WallTime,
    /// Time of the last data, or at which the watcher began to listen.
    silent_since: Moment,
}

impl Freshness {
    pub(super) fn unknown(now: Moment) -> Self {
        Self { state: SourceState::Unknown, since: now.wall, silent_since: now }
    }

    pub(super) fn state(&self) -> SourceState {
        self.state
    }

    /// Returns a source with this state and nothing else.
    pub(super) fn source(&self) -> Source {
        Source { state: self.state.into(), since_ms: self.since.0, ..Source::default() }
    }

    /// Notes that the source has `state` now.
    pub(super) fn observe(&mut self, now: Moment, state: SourceState) -> bool {
        self.silent_since = now;
        let is_change = self.state != state;
        if is_change {
            self.state = state;
            self.since = now.wall;
        }
        is_change
    }

    /// Notes that data may have been missed up to now.
    pub(super) fn start_anew(&mut self, now: Moment) -> bool {
        self.observe(now, SourceState::Unknown)
    }

    /// Returns the time from which further silence makes the source stale.
    pub(super) fn overdue_at(&self, stale_after: Micros) -> Option<BootTime> {
        matches!(self.state, SourceState::Fresh | SourceState::Unknown)
            .then(|| self.silent_since.boot + stale_after)
    }

    /// Notes that no data have come up to `complete`, other than those observed.
    pub(super) fn judge(&mut self, complete: BootTime, stale_after: Micros) -> bool {
        let is_stale = self.overdue_at(stale_after).is_some_and(|at| at <= complete);
        if is_stale {
            self.state = SourceState::Stale;
            self.since = self.silent_since.wall;
        }
        is_stale
    }
}

/// The published round trip: the least of the last three, renewed when it has doubled or halved.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RoundTrip {
    recent: [Option<Micros>; ROUND_TRIP_SAMPLES],
    published: Option<Micros>,
}

impl RoundTrip {
    pub(super) fn published_us(&self) -> Option<u64> {
        self.published.map(|round_trip| round_trip.0)
    }

    /// Takes a sample, and returns whether the published value has changed.
    pub(super) fn record(&mut self, sample: Micros) -> bool {
        self.recent.rotate_right(1);
        self.recent[0] = Some(sample);
        let least = self.recent.iter().flatten().fold(sample, |least, other| least.min(*other));
        let is_change = self.published.is_none_or(|published| {
            let shorter = published.min(least);
            published.max(least) >= shorter + shorter.max(ROUND_TRIP_STEP_MIN)
        });
        if is_change {
            self.published = Some(least);
        }
        is_change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_follows_only_a_large_change_that_lasts() {
        let mut round_trip = RoundTrip::default();
        let published = [20, 30, 15, 900, 900, 25, 80, 80, 80, 1, 3, 3, 3].map(|millis| {
            round_trip.record(Micros::from_millis(millis));
            round_trip.published_us().unwrap() / 1_000
        });
        assert_eq!(published, [20, 20, 20, 20, 20, 20, 20, 20, 80, 1, 1, 1, 1]);
    }
}
