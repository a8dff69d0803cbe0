//! The choice of a trunk's path. Packets take the one path that answers pings, a direct one if there is any.
//! While none answers they take all, and QUIC drops the duplicates.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

/// Maximum number of paths of each origin: offered by this member, and learnt from the peer's datagrams.
const PATHS_MAX: usize = 4;
/// Number of unanswered pings in a row after which a path is given up.
const UNANSWERED_MAX: u32 = 3;
/// Interval between pings on direct paths while a relay is used.
const UPGRADE_INTERVAL: Micros = Micros::from_secs(2);
/// Number of round trips that are remembered.
const SAMPLES_MAX: usize = 16;

/// A way to the other end of a trunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Path {
    /// To an address.
    Direct {
        /// The peer's address.
        to: SocketAddr,
        /// The local address that the peer sends to, if known.
        source: Option<IpAddr>,
    },
    /// Through a hub or a lead that is connected to both ends.
    Relayed {
        /// The relay.
        relay: MemberId,
        /// The peer.
        to: MemberId,
    },
}

impl Path {
    fn is_direct(self) -> bool {
        matches!(self, Self::Direct { .. })
    }
}

/// The state of a trunk's paths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PathStatus {
    /// The path in use; `None` while none answers.
    pub current: Option<Path>,
    /// Time since the peer last answered; `None` if it never has.
    pub silent_for: Option<Micros>,
    /// The least recent round trip, which has no time in queues.
    pub round_trip: Option<Micros>,
}

#[derive(Debug, Default)]
pub(super) struct Paths {
    offered: Vec<Path>,
    learnt: VecDeque<Path>,
    current: Option<Path>,
    /// The earliest time at which a ping on the current path can be overdue.
    judged_from: BootTime,
    unanswered: u32,
    answered_at: Option<BootTime>,
    next_upgrade: BootTime,
    round_trips: VecDeque<Micros>,
}

impl Paths {
    pub(super) fn offer(&mut self, paths: &[Path]) {
        self.offered = paths.iter().copied().take(PATHS_MAX).collect();
    }

    /// Remembers a path on which the peer has sent.
    pub(super) fn learn(&mut self, path: Path) {
        if !self.learnt.contains(&path) {
            self.learnt.truncate(PATHS_MAX - 1);
            self.learnt.push_front(path);
        }
    }

    pub(super) fn current(&self) -> Option<Path> {
        self.current
    }

    pub(super) fn all(&self) -> Vec<Path> {
        let is_new = |path: &&Path| !self.offered.contains(path);
        self.offered.iter().chain(self.learnt.iter().filter(is_new)).copied().collect()
    }

    /// Returns the paths to ping now.
    pub(super) fn probe(&mut self, now: BootTime) -> Vec<Path> {
        if self.unanswered >= UNANSWERED_MAX {
            self.current = None;
        }
        let Some(current) = self.current else { return self.all() };
        self.unanswered += u32::from(now >= self.judged_from);
        let mut paths = vec![current];
        if !current.is_direct() && now >= self.next_upgrade {
            self.next_upgrade = now + UPGRADE_INTERVAL;
            paths.extend(self.all().into_iter().filter(|path| path.is_direct()));
        }
        paths
    }

    /// Handles the answer to a ping that left at `sent`.
    pub(super) fn on_pong(&mut self, now: BootTime, path: Path, sent: BootTime) {
        let round_trip = now.since(sent);
        self.answered_at = Some(now);
        let is_better = self.current.is_none_or(|current| path.is_direct() && !current.is_direct());
        if is_better {
            // Pings were rare on this path, so the next answer takes a whole round trip.
            (self.current, self.judged_from) = (Some(path), now + round_trip);
            self.round_trips.clear();
        }
        if self.current == Some(path) {
            self.unanswered = 0;
            self.round_trips.truncate(SAMPLES_MAX - 1);
            self.round_trips.push_front(round_trip);
        }
    }

    pub(super) fn status(&self, now: BootTime) -> PathStatus {
        PathStatus {
            current: self.current,
            silent_for: self.answered_at.map(|at| now.since(at)),
            round_trip: self.round_trips.iter().min().copied(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELAYED: Path = Path::Relayed { relay: MemberId(1), to: MemberId(2) };

    fn direct(port: u16) -> Path {
        Path::Direct { to: SocketAddr::from(([192, 0, 2, 1], port)), source: None }
    }

    fn ms(count: u64) -> BootTime {
        BootTime(count * 1_000)
    }

    #[test]
    fn silent_path_gives_way_to_a_relay_and_returns_when_it_answers() {
        let mut paths = Paths::default();
        paths.offer(&[direct(1), RELAYED]);
        assert_eq!(paths.probe(ms(0)), [direct(1), RELAYED]);
        paths.on_pong(ms(1), direct(1), ms(0));
        paths.on_pong(ms(2), RELAYED, ms(0));
        assert_eq!(paths.current(), Some(direct(1)));
        let probed = [100, 200, 300, 400].map(|at| paths.probe(ms(at)).len());
        assert_eq!((probed, paths.current()), ([1, 1, 1, 2], None));
        paths.on_pong(ms(405), RELAYED, ms(400));
        assert_eq!(paths.status(ms(405)).round_trip, Some(Micros::from_millis(5)));
        assert_eq!(paths.probe(ms(500)), [RELAYED, direct(1)]);
        assert_eq!(paths.probe(ms(600)), [RELAYED]);
        paths.on_pong(ms(601), direct(1), ms(500));
        assert_eq!(paths.current(), Some(direct(1)));
    }

    #[test]
    fn slow_path_is_not_given_up_before_it_can_answer() {
        let mut paths = Paths::default();
        paths.on_pong(ms(2_000), direct(1), ms(0));
        for at in (2_100..4_200).step_by(100) {
            assert_eq!(paths.probe(ms(at)), [direct(1)], "at {at} ms");
        }
    }

    #[test]
    fn oldest_learnt_paths_are_forgotten() {
        let mut paths = Paths::default();
        (1..=100).for_each(|port| paths.learn(direct(port)));
        assert_eq!(paths.all(), [100, 99, 98, 97].map(direct));
    }
}
