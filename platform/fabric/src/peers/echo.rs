//! Round trips measured by this process itself: a nonce goes out as a datagram, and the other end sends it
//! back.
//!
//! QUIC reports only a smoothed round-trip time, which on a busy link is the mean of many samples. Single
//! samples reveal the minimum latency of a path, on busy and idle links alike.

use std::collections::BTreeMap;

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::probes;
use super::shared_state::SharedState;

/// Maximum number of members with a pending echo.
const PENDING_MAX: usize = 8_192;
/// Timeout of an echo.
const ECHO_TIMEOUT: Micros = Micros::from_secs(3);

/// Pending echoes, and measured round trips that have not been collected yet.
#[derive(Debug, Default)]
pub(super) struct Echoes {
    // The nonce and the send time of each member's pending echo.
    pending: BTreeMap<MemberId, (u32, BootTime)>,
    round_trips: BTreeMap<MemberId, Micros>,
}

impl Echoes {
    /// Registers an echo to `member`. Returns `false` if one is still pending or the table is full.
    fn try_start(&mut self, member: MemberId, nonce: u32, now: BootTime) -> bool {
        let is_pending = self.pending.get(&member).is_some_and(|(_, since)| now.since(*since) < ECHO_TIMEOUT);
        let has_room = self.pending.len() < PENDING_MAX || self.pending.contains_key(&member);
        if is_pending || !has_room {
            return false;
        }
        self.pending.insert(member, (nonce, now));
        true
    }

    fn on_reply(&mut self, member: MemberId, nonce: u32, now: BootTime) {
        let Some((sent_nonce, since)) = self.pending.get(&member).copied() else { return };
        // The reply belongs to an earlier echo, or is forged.
        if sent_nonce != nonce {
            return;
        }
        self.pending.remove(&member);
        // A round trip below the clock's resolution must not be recorded as zero.
        let round_trip = Micros(now.since(since).0.max(1));
        let shortest = self.round_trips.entry(member).or_insert(round_trip);
        *shortest = (*shortest).min(round_trip);
    }

    fn take(&mut self, now: BootTime) -> BTreeMap<MemberId, Micros> {
        self.pending.retain(|_, (_, since)| now.since(*since) < ECHO_TIMEOUT);
        std::mem::take(&mut self.round_trips)
    }
}

impl SharedState {
    /// Measures the round trip to a connected member; [`SharedState::take_echoes`] returns the result. A lost
    /// echo is not repeated.
    pub fn send_echo(&self, member: MemberId, now: BootTime) {
        let Some(connection) = self.link(member) else { return };
        let nonce = fastrand::u32(..);
        if self.echoes.lock().try_start(member, nonce, now) {
            self.sent.count_probe();
            probes::send_on(&connection, Probe::Echo { nonce });
        }
    }

    pub(super) fn on_echo_reply(&self, member: MemberId, nonce: u32, now: BootTime) {
        self.echoes.lock().on_reply(member, nonce, now);
    }

    /// Takes the shortest round trip to each member measured since the last call.
    #[must_use]
    pub fn take_echoes(&self, now: BootTime) -> BTreeMap<MemberId, Micros> {
        self.echoes.lock().take(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(1);
    const MILLI: u64 = 1_000;

    #[test]
    fn echoes_go_one_at_a_time_and_yield_the_shortest_round_trip() {
        let mut echoes = Echoes::default();
        // 7, 8 and 9 are nonces.
        assert!(echoes.try_start(A, 7, BootTime(0)));
        assert!(!echoes.try_start(A, 8, BootTime(MILLI)), "an answer is under way");
        echoes.on_reply(A, 7, BootTime(2 * MILLI));
        // A duplicate of the reply.
        echoes.on_reply(A, 7, BootTime(9 * MILLI));
        assert!(echoes.try_start(A, 9, BootTime(10 * MILLI)));
        echoes.on_reply(A, 9, BootTime(15 * MILLI));
        let taken = echoes.take(BootTime(20 * MILLI));
        assert_eq!(taken, BTreeMap::from([(A, Micros::from_millis(2))]), "the least of both");
        assert!(echoes.take(BootTime(21 * MILLI)).is_empty(), "each is returned once");
    }

    #[test]
    fn unsolicited_or_late_echo_replies_are_ignored() {
        let mut echoes = Echoes::default();
        echoes.on_reply(A, 7, BootTime(0));
        assert!(echoes.try_start(A, 7, BootTime(0)));
        echoes.on_reply(A, 8, BootTime(MILLI));
        assert!(echoes.take(BootTime(ECHO_TIMEOUT.0)).is_empty(), "a nonce that was never sent");
        echoes.on_reply(A, 7, BootTime(ECHO_TIMEOUT.0 + 1));
        assert!(
            echoes.take(BootTime(ECHO_TIMEOUT.0 + 2)).is_empty(),
            "a failed probe is a failure, not a round trip"
        );
        assert!(echoes.try_start(A, 9, BootTime(ECHO_TIMEOUT.0 + 3)));
    }
}
