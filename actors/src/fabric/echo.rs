//! Round trips measured by this process itself: a nonce goes out as a datagram, and the other end sends it back.
//!
//! QUIC reports only a smoothed round-trip time, which on a busy link is the mean of many samples. Single
//! samples reveal the minimum latency of a path, on busy and idle links alike.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::commons::Commons;
use super::link;

/// Maximum number of members with a pending echo.
const ASKED_MAX: usize = 8_192;
/// Timeout of an echo.
const LATE: Micros = Micros::from_secs(3);

/// Pending echoes, and measured round trips that have not been collected yet.
#[derive(Debug, Default)]
pub(super) struct Echoes {
    asked: BTreeMap<MemberId, (u32, BootTime)>,
    heard: BTreeMap<MemberId, Micros>,
}

impl Echoes {
    /// Registers an echo to `member`. Returns `false` if one is still pending or the table is full.
    fn ask(&mut self, member: MemberId, nonce: u32, now: BootTime) -> bool {
        let waits = self.asked.get(&member).is_some_and(|(_, since)| now.since(*since) < LATE);
        let room = self.asked.len() < ASKED_MAX || self.asked.contains_key(&member);
        if waits || !room {
            return false;
        }
        self.asked.insert(member, (nonce, now));
        true
    }

    fn answered(&mut self, member: MemberId, nonce: u32, now: BootTime) {
        let Some((asked, since)) = self.asked.get(&member).copied() else { return };
        // The reply belongs to an earlier echo, or is forged.
        if asked != nonce {
            return;
        }
        self.asked.remove(&member);
        // A round trip below the clock's resolution must not be recorded as zero.
        let round_trip = Micros(now.since(since).0.max(1));
        let least = self.heard.entry(member).or_insert(round_trip);
        *least = (*least).min(round_trip);
    }

    fn take(&mut self, now: BootTime) -> BTreeMap<MemberId, Micros> {
        self.asked.retain(|_, (_, since)| now.since(*since) < LATE);
        std::mem::take(&mut self.heard)
    }
}

impl Commons {
    /// Measures the round trip to a connected member; [`Commons::take_echoes`] returns the result. A lost
    /// echo is not repeated.
    pub fn send_echo(&self, member: MemberId, now: BootTime) {
        let Some(connection) = self.link(member) else { return };
        let nonce = fastrand::u32(..);
        if self.echoes.lock().unwrap_or_else(PoisonError::into_inner).ask(member, nonce, now) {
            self.spoken.probe();
            link::send_on(&connection, Probe::Echo { nonce });
        }
    }

    pub(super) fn note_echo(&self, member: MemberId, nonce: u32, now: BootTime) {
        self.echoes.lock().unwrap_or_else(PoisonError::into_inner).answered(member, nonce, now);
    }

    /// Takes the shortest round trip to each member measured since the last call.
    #[must_use]
    pub fn take_echoes(&self, now: BootTime) -> BTreeMap<MemberId, Micros> {
        self.echoes.lock().unwrap_or_else(PoisonError::into_inner).take(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(1);
    const MILLI: u64 = 1_000;

    #[test]
    fn echo_is_measured_from_its_question_and_asked_one_at_a_time() {
        let mut echoes = Echoes::default();
        assert!(echoes.ask(A, 7, BootTime(0)));
        assert!(!echoes.ask(A, 8, BootTime(MILLI)), "an answer is under way");
        echoes.answered(A, 7, BootTime(2 * MILLI));
        echoes.answered(A, 7, BootTime(9 * MILLI));
        assert!(echoes.ask(A, 9, BootTime(10 * MILLI)));
        echoes.answered(A, 9, BootTime(15 * MILLI));
        let taken = echoes.take(BootTime(20 * MILLI));
        assert_eq!(taken, BTreeMap::from([(A, Micros::from_millis(2))]), "the least of both");
        assert!(echoes.take(BootTime(21 * MILLI)).is_empty(), "each is told once");
    }

    #[test]
    fn echo_that_was_not_asked_for_or_comes_too_late_counts_for_nothing() {
        let mut echoes = Echoes::default();
        echoes.answered(A, 7, BootTime(0));
        assert!(echoes.ask(A, 7, BootTime(0)));
        echoes.answered(A, 8, BootTime(MILLI));
        assert!(echoes.take(BootTime(LATE.0)).is_empty(), "a nonce that was never sent");
        echoes.answered(A, 7, BootTime(LATE.0 + 1));
        assert!(
            echoes.take(BootTime(LATE.0 + 2)).is_empty(),
            "a failed probe is a failure, not a round trip"
        );
        assert!(echoes.ask(A, 9, BootTime(LATE.0 + 3)));
    }
}
