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
    random: fastrand::Rng,
    /// Departure time of the last in-order packet.
    last: Duration,
    stats: PacketStats,
}

impl Shaper {
    /// Creates a shaper; the same seed gives the same decisions.
    #[must_use]
    pub fn new(impairment: Impairment, seed: u64) -> Self {
        let random = fastrand::Rng::with_seed(seed);
        Self { impairment, random, last: Duration::ZERO, stats: PacketStats::default() }
    }

    /// Returns the departure times of a packet that arrives `now`: none, one or two.
    pub fn schedule(&mut self, now: Duration) -> Vec<Duration> {
        // Draw the same number of random values for every packet, so that changing one rate does not affect
        // the other decisions.
        let [lost, overtakes, doubled] = [(); 3].map(|()| self.random.u8(0..100));
        let [late, later] = [(); 2].map(|()| self.impairment.jitter.mul_f64(self.random.f64()));
        self.stats.received += 1;
        if lost < self.impairment.lost_percent {
            self.stats.lost += 1;
            return Vec::new();
        }
        let leaves = if overtakes < self.impairment.overtaking_percent {
            self.stats.overtook += 1;
            now
        } else {
            self.last = self.last.max(now + self.impairment.delay + late);
            self.last
        };
        if doubled < self.impairment.doubled_percent {
            self.stats.doubled += 1;
            return vec![leaves, leaves + later];
        }
        vec![leaves]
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
    packets: BinaryHeap<Reverse<(Duration, u64, Vec<u8>)>>,
    taken: u64,
}

impl DelayQueue {
    /// Queues a packet to depart at `leaves`. Returns `false` if the queue is full.
    pub fn put(&mut self, leaves: Duration, packet: Vec<u8>) -> bool {
        if self.packets.len() >= WAITING_MAX {
            return false;
        }
        self.taken += 1;
        self.packets.push(Reverse((leaves, self.taken, packet)));
        true
    }

    /// Departure time of the next packet.
    #[must_use]
    pub fn next(&self) -> Option<Duration> {
        self.packets.peek().map(|Reverse((leaves, ..))| *leaves)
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
    const PLAIN: Impairment = Impairment {
        delay: Duration::from_millis(40),
        jitter: Duration::ZERO,
        overtaking_percent: 0,
        doubled_percent: 0,
        lost_percent: 0,
    };
    const COUNT: u32 = 2_000;

    /// Returns the departure times of packets that arrive once per millisecond.
    fn run(impairment: Impairment, seed: u64) -> (Vec<Vec<Duration>>, PacketStats) {
        let mut shaper = Shaper::new(impairment, seed);
        let fates = (0..COUNT).map(|at| shaper.schedule(MS * at)).collect();
        (fates, shaper.stats())
    }

    /// Returns `true` if `found` is about `percent` per cent of [`COUNT`].
    fn is_about(found: u64, percent: u64) -> bool {
        let expected = u64::from(COUNT) * percent / 100;
        found.abs_diff(expected) < expected / 4
    }

    #[test]
    fn packet_on_a_plain_line_is_late_by_the_delay() {
        let (fates, counted) = run(PLAIN, 1);
        for (at, fate) in (0..).zip(fates) {
            assert_eq!(fate, [MS * at + PLAIN.delay]);
        }
        assert_eq!(counted, PacketStats { received: u64::from(COUNT), ..PacketStats::default() });
    }

    #[test]
    fn packets_with_jitter_spread_and_keep_their_order() {
        let (fates, _) = run(Impairment { jitter: MS * 30, ..PLAIN }, 2);
        let times: Vec<Duration> = fates.into_iter().flatten().collect();
        assert!(times.is_sorted());
        let late: Vec<Duration> = (0..).zip(&times).map(|(at, leaves)| *leaves - MS * at).collect();
        assert!(late.iter().all(|late| (MS * 40..=MS * 70).contains(late)));
        assert!(*late.iter().max().unwrap() > MS * 65 && *late.iter().min().unwrap() < MS * 60, "{late:?}");
    }

    #[test]
    fn packets_that_overtake_leave_before_earlier_ones() {
        let (fates, counted) = run(Impairment { overtaking_percent: 20, ..PLAIN }, 3);
        let times: Vec<Duration> = fates.into_iter().flatten().collect();
        let at_once = (0..).zip(&times).filter(|(at, leaves)| **leaves == MS * *at).count() as u64;
        assert_eq!(at_once, counted.overtook);
        assert!(is_about(at_once, 20), "{at_once}");
        assert!(!times.is_sorted());
    }

    #[test]
    fn packets_are_lost_and_doubled_as_often_as_asked() {
        let (fates, counted) = run(Impairment { lost_percent: 20, doubled_percent: 10, ..PLAIN }, 4);
        let of = |copies: usize| fates.iter().filter(|fate| fate.len() == copies).count() as u64;
        assert_eq!((of(0), of(2)), (counted.lost, counted.doubled));
        assert!(is_about(of(0), 20) && is_about(of(2), 8), "{counted:?}");
    }

    #[test]
    fn same_seed_repeats_every_fate_and_another_does_not() {
        let rough = Impairment {
            jitter: MS * 30,
            overtaking_percent: 10,
            doubled_percent: 10,
            lost_percent: 10,
            ..PLAIN
        };
        assert_eq!(run(rough, 5), run(rough, 5));
        assert_ne!(run(rough, 5), run(rough, 6));
    }

    #[test]
    fn line_gives_packets_by_time_then_as_they_came_and_none_early() {
        let mut line = DelayQueue::default();
        for (leaves, packet) in [(30, 1), (10, 2), (30, 3), (20, 4)] {
            assert!(line.put(MS * leaves, vec![packet]));
        }
        assert_eq!((line.next(), line.take(MS * 9)), (Some(MS * 10), None));
        let taken: Vec<u8> = std::iter::from_fn(|| line.take(MS * 30)).flatten().collect();
        assert_eq!(taken, [2, 4, 1, 3]);
        assert_eq!(line.next(), None);
    }

    #[test]
    fn line_that_is_full_takes_no_more() {
        let mut line = DelayQueue::default();
        let taken = (0..WAITING_MAX + 5).filter(|_| line.put(MS, Vec::new())).count();
        assert_eq!(taken, WAITING_MAX);
        assert!(line.take(MS).is_some() && line.put(MS, Vec::new()));
    }
}
