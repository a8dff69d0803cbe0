//! Decides the delay, reordering, duplication and loss of packets on an impaired link. It does no I/O and
//! reads no clock, so a seed reproduces every decision.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// Maximum packets in flight; further ones are dropped, as in a router.
const WAITING_MAX: usize = 4_096;

/// The impairments of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Impairment {
    /// Base delay of every packet.
    pub delay: Duration,
    /// Maximum additional random delay. Jitter alone does not reorder: later packets wait for earlier ones.
    pub jitter: Duration,
    /// Percentage of packets that skip the delay and overtake earlier ones.
    pub overtaking_percent: u8,
    /// Percentage of packets that are duplicated.
    pub doubled_percent: u8,
    /// Percentage of packets that are lost.
    pub lost_percent: u8,
}

/// Packet counters by outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PacketStats {
    /// All packets received.
    pub received: u64,
    /// Packets dropped.
    pub lost: u64,
    /// Packets that skipped the delay.
    pub overtook: u64,
    /// Packets duplicated.
    pub doubled: u64,
}

/// Schedules packets one at a time according to the link's impairments.
#[derive(Debug)]
pub struct Shaper {
    impairment: Impairment,
    rng: fastrand::Rng,
    /// Departure time of the last in-order packet.
    last_departure: Duration,
    stats: PacketStats,
}

impl Shaper {
    /// Creates a shaper; the same seed gives the same decisions.
    #[must_use]
    pub fn new(impairment: Impairment, seed: u64) -> Self {
        let rng = fastrand::Rng::with_seed(seed);
        Self { impairment, rng, last_departure: Duration::ZERO, stats: PacketStats::default() }
    }

    /// Returns the departure times of a packet that arrives `now`: none, one or two.
    pub fn schedule(&mut self, now: Duration) -> Vec<Duration> {
        // Draw the same number of random values for every packet, so that changing one rate does not affect
        // the other decisions.
        let [loss_roll, overtake_roll, duplicate_roll] = [(); 3].map(|()| self.rng.u8(0..100));
        let [jitter, duplicate_gap] = [(); 2].map(|()| self.impairment.jitter.mul_f64(self.rng.f64()));
        self.stats.received += 1;
        if loss_roll < self.impairment.lost_percent {
            self.stats.lost += 1;
            return Vec::new();
        }
        let departure = if overtake_roll < self.impairment.overtaking_percent {
            self.stats.overtook += 1;
            now
        } else {
            self.last_departure = self.last_departure.max(now + self.impairment.delay + jitter);
            self.last_departure
        };
        if duplicate_roll < self.impairment.doubled_percent {
            self.stats.doubled += 1;
            return vec![departure, departure + duplicate_gap];
        }
        vec![departure]
    }

    /// Packet counters so far.
    #[must_use]
    pub fn stats(&self) -> PacketStats {
        self.stats
    }
}

/// Packets in flight, ordered by departure time.
#[derive(Debug, Default)]
pub struct DelayQueue {
    // Departure time, sequence number (which breaks ties) and payload.
    packets: BinaryHeap<Reverse<(Duration, u64, Vec<u8>)>>,
    sequence: u64,
}

impl DelayQueue {
    /// Queues a packet with its departure time. Returns `false` if the queue is full.
    pub fn put(&mut self, departure: Duration, packet: Vec<u8>) -> bool {
        if self.packets.len() >= WAITING_MAX {
            return false;
        }
        self.sequence += 1;
        self.packets.push(Reverse((departure, self.sequence, packet)));
        true
    }

    /// Departure time of the next packet.
    #[must_use]
    pub fn next(&self) -> Option<Duration> {
        self.packets.peek().map(|Reverse((departure, ..))| *departure)
    }

    /// Removes the next packet if it is due by `now`. Packets with equal times keep their arrival order.
    pub fn take(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.next()? > now {
            return None;
        }
        self.packets.pop().map(|Reverse((.., packet))| packet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const DELAY_ONLY: Impairment = Impairment {
        delay: Duration::from_millis(40),
        jitter: Duration::ZERO,
        overtaking_percent: 0,
        doubled_percent: 0,
        lost_percent: 0,
    };
    const COUNT: u32 = 2_000;

    /// Returns the departure times of packets that arrive once per millisecond, and the counters. The second
    /// argument is the seed.
    fn run(impairment: Impairment, seed: u64) -> (Vec<Vec<Duration>>, PacketStats) {
        let mut shaper = Shaper::new(impairment, seed);
        let departures = (0..COUNT).map(|index| shaper.schedule(MS * index)).collect();
        (departures, shaper.stats())
    }

    /// Returns `true` if `found` is about `percent` per cent of [`COUNT`].
    fn is_about(found: u64, percent: u64) -> bool {
        let expected = u64::from(COUNT) * percent / 100;
        found.abs_diff(expected) < expected / 4
    }

    #[test]
    fn every_packet_gets_the_base_delay() {
        let (departures, stats) = run(DELAY_ONLY, 1);
        for (index, times) in (0..).zip(departures) {
            assert_eq!(times, [MS * index + DELAY_ONLY.delay]);
        }
        assert_eq!(stats, PacketStats { received: u64::from(COUNT), ..PacketStats::default() });
    }

    #[test]
    fn jitter_varies_delays_without_reordering() {
        let (departures, _) = run(Impairment { jitter: MS * 30, ..DELAY_ONLY }, 2);
        let times: Vec<Duration> = departures.into_iter().flatten().collect();
        assert!(times.is_sorted());
        let delays: Vec<Duration> =
            (0..).zip(&times).map(|(index, departure)| *departure - MS * index).collect();
        assert!(delays.iter().all(|delays| (MS * 40..=MS * 70).contains(delays)));
        assert!(
            *delays.iter().max().unwrap() > MS * 65 && *delays.iter().min().unwrap() < MS * 60,
            "{delays:?}"
        );
    }

    #[test]
    fn packets_that_overtake_leave_before_earlier_ones() {
        let (departures, stats) = run(Impairment { overtaking_percent: 20, ..DELAY_ONLY }, 3);
        let times: Vec<Duration> = departures.into_iter().flatten().collect();
        let undelayed =
            (0..).zip(&times).filter(|(index, departure)| **departure == MS * *index).count() as u64;
        assert_eq!(undelayed, stats.overtook);
        assert!(is_about(undelayed, 20), "{undelayed}");
        assert!(!times.is_sorted());
    }

    #[test]
    fn packets_are_lost_and_duplicated_at_the_configured_rates() {
        let (departures, stats) = run(Impairment { lost_percent: 20, doubled_percent: 10, ..DELAY_ONLY }, 4);
        let count_sent = |times: usize| departures.iter().filter(|sent| sent.len() == times).count() as u64;
        assert_eq!((count_sent(0), count_sent(2)), (stats.lost, stats.doubled));
        // Only the 80 % that are not lost can be duplicated.
        assert!(is_about(count_sent(0), 20) && is_about(count_sent(2), 8), "{stats:?}");
    }

    #[test]
    fn shaper_decisions_depend_on_the_seed() {
        let impairment = Impairment {
            jitter: MS * 30,
            overtaking_percent: 10,
            doubled_percent: 10,
            lost_percent: 10,
            ..DELAY_ONLY
        };
        assert_eq!(run(impairment, 5), run(impairment, 5));
        assert_ne!(run(impairment, 5), run(impairment, 6));
    }

    #[test]
    fn delay_queue_releases_due_packets_by_time_then_by_arrival() {
        let mut queue = DelayQueue::default();
        // Each pair: the departure time in milliseconds, and a byte that identifies the packet.
        for (departure, packet) in [(30, 1), (10, 2), (30, 3), (20, 4)] {
            assert!(queue.put(MS * departure, vec![packet]));
        }
        assert_eq!((queue.next(), queue.take(MS * 9)), (Some(MS * 10), None));
        let taken: Vec<u8> = std::iter::from_fn(|| queue.take(MS * 30)).flatten().collect();
        assert_eq!(taken, [2, 4, 1, 3]);
        assert_eq!(queue.next(), None);
    }

    #[test]
    fn full_delay_queue_rejects_packets() {
        let mut queue = DelayQueue::default();
        let accepted = (0..WAITING_MAX + 5).filter(|_| queue.put(MS, Vec::new())).count();
        assert_eq!(accepted, WAITING_MAX);
        assert!(queue.take(MS).is_some() && queue.put(MS, Vec::new()));
    }
}
