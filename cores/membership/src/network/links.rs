//! Statistics of one link: round trip, jitter and loss from QUIC's path counters, and state from the
//! membership's probes.
//!
//! QUIC reports only a smoothed round trip (RFC 9002 §5.3: `smoothed = 7/8 · smoothed + 1/8 · sample`). The
//! raw value between two readings is recovered from the two smoothed values: it is the sample itself after
//! one acknowledgement, and a weighted mean after several. Jitter is the mean difference of consecutive
//! samples (RFC 3550 §6.4.1). Differences of means are scaled up to those of independent single samples, so
//! smoothing does not hide jitter.

use codeco_protocol::path::PathSample;
use codeco_protocol::units::{BootTime, Micros};

use crate::Liveness;

/// Half of the window over which the minimum round trip is taken.
const WINDOW: Micros = Micros::from_secs(30);
/// Inverse of the weight of a new difference in the moving average of the jitter.
const JITTER_DIVISOR: f64 = 8.0;
/// Weight of the old value in QUIC's smoothed round trip (RFC 9002 §5.3).
const SMOOTHING: f64 = 7.0 / 8.0;
/// Cap on the acknowledgements counted between two readings; more would add no information.
const ACKS_MAX: u64 = 64;
/// Decay factor, per reading, of the packet counts from which loss is computed.
const LOSS_MEMORY: f64 = 0.98;
/// Minimum number of sent packets before loss is reported.
const LOSS_PACKETS_MIN: f64 = 10.0;

/// The state of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkState {
    /// The peer answers.
    Up,
    /// The peer has missed an answer.
    Silent,
    /// The peer is assumed dead.
    Down,
    /// There is no connection, so the measurements are stale.
    Idle,
}

/// The measurements of one link.
#[derive(Debug, Clone, PartialEq)]
pub struct Link {
    state: LinkState,
    measured_at: Option<BootTime>,
    last_path: Option<PathSample>,
    smoothed_ns: u64,
    sample: Option<Sample>,
    jitter_ns: Option<f64>,
    min_round_trip_ns: WindowedMin,
    packets_sent: f64,
    // Packet counts that decay by `LOSS_MEMORY` with each reading.
    packets_lost: f64,
    probes: u32,
    last_probe: Option<BootTime>,
}

/// The mean round trip of the acknowledgements between two readings.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Sample {
    mean_ns: f64,
    /// Effective sample size: the number of equally weighted samples whose mean has the same variance.
    effective_count: f64,
}

impl Sample {
    /// Recovers the mean sample that moved the smoothed round trip from `before` to `after` in `acks`
    /// acknowledgements.
    #[allow(clippy::cast_precision_loss)]
    fn of(before: u64, after: u64, acks: u64) -> Self {
        let acks = i32::try_from(acks.min(ACKS_MAX)).unwrap_or(1);
        // The newest sample has weight 1/8, and each older one 7/8 of the weight of its successor.
        let old_weight = SMOOTHING.powi(acks);
        let mean_ns = ((after as f64 - before as f64 * old_weight) / (1.0 - old_weight)).max(0.0);
        // Kish's effective sample size, (Σw)² / Σw², for these geometric weights.
        let effective_count = (1.0 - old_weight).powi(2) * (1.0 + SMOOTHING)
            / ((1.0 - SMOOTHING) * (1.0 - old_weight * old_weight));
        Self { mean_ns, effective_count }
    }

    /// Returns the difference of two means, scaled to the difference expected of single samples.
    fn scaled_difference(self, other: Self) -> f64 {
        (self.mean_ns - other.mean_ns).abs()
            * (2.0 / (1.0 / self.effective_count + 1.0 / other.effective_count)).sqrt()
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    fn whole_ns(self) -> u64 {
        self.mean_ns as u64
    }
}

/// The minimum over the current half minute and the previous one.
#[derive(Debug, Clone, Copy, PartialEq)]
struct WindowedMin {
    current: Option<u64>,
    previous: Option<u64>,
    since: BootTime,
}

impl WindowedMin {
    fn record(&mut self, now: BootTime, value: u64) {
        if now.since(self.since) >= WINDOW {
            let is_all_stale = now.since(self.since).0 >= 2 * WINDOW.0;
            self.previous = if is_all_stale { None } else { self.current };
            (self.current, self.since) = (None, now);
        }
        self.current = Some(self.current.map_or(value, |least| least.min(value)));
    }

    fn get(&self) -> Option<u64> {
        [self.current, self.previous].into_iter().flatten().min()
    }
}

impl Link {
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            state: LinkState::Idle,
            measured_at: None,
            last_path: None,
            smoothed_ns: 0,
            sample: None,
            jitter_ns: None,
            min_round_trip_ns: WindowedMin { current: None, previous: None, since: now },
            packets_sent: 0.0,
            packets_lost: 0.0,
            probes: 0,
            last_probe: None,
        }
    }

    /// Returns the state of the link.
    #[must_use]
    pub fn state(&self) -> LinkState {
        self.state
    }

    /// Returns the time of the last measurement.
    #[must_use]
    pub fn measured(&self) -> Option<BootTime> {
        self.measured_at
    }

    /// Returns the smoothed round trip; `None` if the link is unmeasured or down, since a failed probe is not
    /// a round trip.
    #[must_use]
    pub fn round_trip(&self) -> Option<Micros> {
        self.has_measurement().then_some(Micros(self.smoothed_ns / 1_000))
    }

    /// Returns the minimum round trip of the last 30 to 60 seconds.
    #[must_use]
    pub fn min_round_trip(&self) -> Option<Micros> {
        self.min_round_trip_ns.get().filter(|_| self.has_measurement()).map(|ns| Micros(ns / 1_000))
    }

    /// Mean difference of consecutive round trips.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn jitter(&self) -> Option<Micros> {
        self.jitter_ns.filter(|_| self.has_measurement()).map(|ns| Micros((ns / 1_000.0) as u64))
    }

    /// Returns the share of packets lost in about the last minute; `None` until enough packets have been
    /// sent.
    #[must_use]
    pub fn loss(&self) -> Option<f64> {
        (self.packets_sent >= LOSS_PACKETS_MIN)
            .then(|| (self.packets_lost / self.packets_sent).clamp(0.0, 1.0))
    }

    /// Returns the largest UDP payload that the path carries.
    #[must_use]
    pub fn mtu(&self) -> Option<u16> {
        self.last_path.filter(|_| self.has_measurement()).map(|sample| sample.mtu)
    }

    /// Returns the number of own probes sent over the current connection.
    pub(super) fn probes(&self) -> u32 {
        self.probes
    }

    /// Returns the time of the last own probe.
    pub(super) fn last_probe(&self) -> Option<BootTime> {
        self.last_probe
    }

    /// Records that a probe was sent.
    pub(super) fn record_probe(&mut self, now: BootTime) {
        self.probes = self.probes.saturating_add(1);
        self.last_probe = Some(now);
    }

    /// Raises the number of probes that count as sent.
    pub(super) fn count_probes_as(&mut self, probes: u32) {
        self.probes = self.probes.max(probes);
    }

    fn has_measurement(&self) -> bool {
        self.measured_at.is_some() && self.state != LinkState::Down
    }

    /// Updates the link from one reading. `echo` is the round trip that an own probe measured since the
    /// previous reading. Returns `true` if any reply arrived, so that the round trip is fresh.
    pub(super) fn update(
        &mut self,
        now: BootTime,
        path: Option<PathSample>,
        liveness: Option<Liveness>,
        echo: Option<Micros>,
    ) -> bool {
        self.state = match (liveness, path) {
            (Some(Liveness::Dead | Liveness::Left), _) => LinkState::Down,
            (Some(Liveness::Suspect), _) => LinkState::Silent,
            (_, Some(_)) => LinkState::Up,
            (_, None) => LinkState::Idle,
        };
        match path {
            Some(path) => {
                let answered = self.record_path(now, path);
                // `|` instead of `||`: the echo must be recorded in any case.
                answered | self.record_echo(now, echo)
            }
            None => {
                self.last_path = None;
                false
            }
        }
    }

    /// Records a single round trip. It reveals the path's minimum latency, which QUIC's mean of many samples
    /// hides.
    fn record_echo(&mut self, now: BootTime, echo: Option<Micros>) -> bool {
        let Some(echo) = echo else { return false };
        self.min_round_trip_ns.record(now, echo.0.saturating_mul(1_000));
        self.measured_at = Some(now);
        true
    }

    /// Updates the statistics from QUIC's counters. Returns `true` if they contain a new measurement.
    #[allow(clippy::cast_precision_loss)]
    fn record_path(&mut self, now: BootTime, path: PathSample) -> bool {
        let smoothed = u64::try_from(path.smoothed.as_nanos()).unwrap_or(u64::MAX);
        // The previous reading counts only if it is of the same connection.
        let before = self.last_path.replace(path).filter(|last| last.connection == path.connection);
        let Some(before) = before else {
            // A new connection has only one value, measured during its handshake.
            (self.smoothed_ns, self.sample) = (smoothed, None);
            (self.probes, self.last_probe) = (0, None);
            self.min_round_trip_ns.record(now, smoothed);
            self.measured_at = Some(now);
            return true;
        };
        self.packets_sent = self.packets_sent * LOSS_MEMORY + path.sent.saturating_sub(before.sent) as f64;
        self.packets_lost = self.packets_lost * LOSS_MEMORY + path.lost.saturating_sub(before.lost) as f64;
        let acks = path.acks.saturating_sub(before.acks);
        if acks == 0 {
            return false;
        }
        self.measured_at = Some(now);
        let sample = Sample::of(self.smoothed_ns, smoothed, acks);
        self.min_round_trip_ns.record(now, sample.whole_ns());
        if let Some(last) = self.sample {
            let difference = last.scaled_difference(sample);
            let jitter = self.jitter_ns.unwrap_or(difference);
            self.jitter_ns = Some(jitter + (difference - jitter) / JITTER_DIVISOR);
        }
        self.sample = Some(sample);
        self.smoothed_ns = smoothed;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A path whose round trip is smoothed as in QUIC, with one acknowledgement per reading.
    struct Path {
        sample: PathSample,
        link: Link,
        now: BootTime,
    }

    impl Path {
        fn new(first: Duration) -> Self {
            let sample = PathSample { connection: 1, smoothed: first, acks: 0, sent: 0, lost: 0, mtu: 1_452 };
            Self { sample, link: Link::new(BootTime(0)), now: BootTime(0) }
        }

        /// Takes a reading a second later, with two more packets sent. `measured` is the round trip of a new
        /// acknowledgement. Returns `true` if the link got a fresh measurement.
        fn step(&mut self, measured: Option<Duration>) -> bool {
            self.now = self.now + Micros::from_secs(1);
            self.sample.sent += 2;
            if let Some(measured) = measured {
                self.sample.smoothed = (self.sample.smoothed * 7 + measured) / 8;
                self.sample.acks += 1;
            }
            self.link.update(self.now, Some(self.sample), Some(Liveness::Alive), None)
        }
    }

    #[test]
    fn link_reports_jitter_that_smoothing_would_hide() {
        let mut path = Path::new(Duration::from_millis(20));
        for reading in 0..200 {
            let millis = if reading % 2 == 0 { 15 } else { 25 };
            assert!(path.step(Some(Duration::from_millis(millis))));
        }
        let jitter = path.link.jitter().unwrap();
        assert!((9_900..10_100).contains(&jitter.0), "10 ms from sample to sample: {jitter}");
        let round_trip = path.link.round_trip().unwrap();
        assert!((19_000..21_000).contains(&round_trip.0), "{round_trip}");
        let least = path.link.min_round_trip().unwrap();
        assert!((14_900..15_100).contains(&least.0), "{least}");
    }

    #[test]
    fn jitter_does_not_depend_on_acks_per_reading() {
        let jitter = |acks: u64| {
            let mut rng = fastrand::Rng::with_seed(7);
            let mut path = Path::new(Duration::from_millis(20));
            for _ in 0..2_000 {
                for _ in 1..acks {
                    let sample = Duration::from_micros(rng.u64(15_000..25_000));
                    path.sample.smoothed = (path.sample.smoothed * 7 + sample) / 8;
                    path.sample.acks += 1;
                }
                path.step(Some(Duration::from_micros(rng.u64(15_000..25_000))));
            }
            path.link.jitter().unwrap().0
        };
        // Two values drawn uniformly from a range of 10 ms differ by 3.3 ms on average. The bounds are wide
        // because the jitter is a moving average.
        for acks in [1, 3, 8] {
            assert!((1_800..5_500).contains(&jitter(acks)), "{acks}: {} µs", jitter(acks));
        }
    }

    #[test]
    fn minimum_round_trip_expires() {
        let mut path = Path::new(Duration::from_millis(1));
        for _ in 0..10 {
            path.step(Some(Duration::from_millis(1)));
        }
        for _ in 0..70 {
            path.step(Some(Duration::from_millis(100)));
        }
        assert!(path.link.min_round_trip().unwrap() >= Micros::from_millis(99), "{:?}", path.link);
    }

    #[test]
    fn silent_link_keeps_its_measurement_until_it_is_down() {
        let mut path = Path::new(Duration::from_millis(1));
        path.step(Some(Duration::from_millis(1)));
        let measured = path.link.measured();
        assert!(!path.step(None));
        assert_eq!(path.link.measured(), measured);
        path.link.update(path.now, Some(path.sample), Some(Liveness::Suspect), None);
        assert_eq!(path.link.state(), LinkState::Silent);
        path.link.update(path.now, None, Some(Liveness::Dead), None);
        assert_eq!(
            (path.link.state(), path.link.round_trip(), path.link.min_round_trip()),
            (LinkState::Down, None, None)
        );
        path.link.update(path.now, None, Some(Liveness::Alive), None);
        assert_eq!((path.link.state(), path.link.measured()), (LinkState::Idle, measured));
    }

    #[test]
    fn loss_reflects_recent_packets_only() {
        let mut path = Path::new(Duration::from_millis(1));
        assert_eq!(path.link.loss(), None);
        for reading in 0..50 {
            path.sample.lost += reading % 2;
            path.step(Some(Duration::from_millis(1)));
        }
        let loss = path.link.loss().unwrap();
        assert!((0.2..0.3).contains(&loss), "one of four: {loss}");
        for _ in 0..200 {
            path.step(Some(Duration::from_millis(1)));
        }
        assert!(path.link.loss().unwrap() < 0.01);
    }

    #[test]
    fn probe_reveals_the_minimum_round_trip_of_a_busy_link() {
        let mut path = Path::new(Duration::from_millis(9));
        for _ in 0..5 {
            path.step(Some(Duration::from_millis(9)));
        }
        assert!(
            path.link.min_round_trip().unwrap() >= Micros::from_millis(8),
            "of the mean that is all that is known"
        );
        path.now = path.now + Micros::from_secs(1);
        let echo = Some(Micros::from_millis(2));
        assert!(
            path.link.update(path.now, Some(path.sample), Some(Liveness::Alive), echo),
            "an echo counts as a reply"
        );
        assert_eq!(path.link.min_round_trip(), echo);
        assert_eq!(path.link.measured(), Some(path.now));
        assert!(path.link.round_trip().unwrap() >= Micros::from_millis(8), "what is usual is told as before");
    }

    #[test]
    fn new_connection_resets_the_link_counters() {
        let mut path = Path::new(Duration::from_millis(1));
        path.step(Some(Duration::from_millis(1)));
        path.sample = PathSample { connection: 2, acks: 0, sent: 1, lost: 0, ..path.sample };
        assert!(path.step(None), "its handshake has measured it");
        assert!(!path.step(None));
    }
}
