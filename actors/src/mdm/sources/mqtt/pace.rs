//! The pace of reading. A wake-up costs more than a message, so messages gather in the socket between two rounds.

use codeco_protocol::units::Micros;

use super::watcher::BUSY_BYTES;

/// Time between two rounds of a busy stream. It is short, so that the socket's buffer suffices.
pub(super) const BUSY_REST: Micros = Micros::from_millis(100);
/// Longest time between two rounds of any other.
const REST_MAX: Micros = Micros::from_secs(2);
/// Limits of one round. With [`BUSY_REST`] they bound the share of a core that a flood gets.
const ROUND_BYTES_MAX: usize = 1 << 20;
const ROUND_PACKETS_MAX: usize = 2_000;

/// The amount that one round has read.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Round {
    pub(super) bytes: usize,
    pub(super) packets: usize,
}

impl Round {
    pub(super) fn is_full(self) -> bool {
        self.bytes >= ROUND_BYTES_MAX || self.packets >= ROUND_PACKETS_MAX
    }

    /// Returns `true` if the next round must follow soon. The rate decides, because a slow stream also gathers many
    /// bytes during a long rest.
    pub(super) fn is_busy(self, gathered_for: Micros) -> bool {
        let short_rests = gathered_for.clamp(BUSY_REST, REST_MAX).0 / BUSY_REST.0;
        self.is_full() || self.bytes as u64 >= BUSY_BYTES as u64 * short_rests
    }
}

/// Returns the time between two rounds of a stream that is not busy.
pub(super) fn quiet_rest(stale_after: Micros) -> Micros {
    Micros(stale_after.0 / 10).clamp(BUSY_REST, REST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_is_busy_by_its_rate() {
        let twenty_messages = Round { bytes: 2_340, packets: 20 };
        assert!(!twenty_messages.is_busy(REST_MAX));
        assert!(twenty_messages.is_busy(BUSY_REST));
        assert!(twenty_messages.is_busy(Micros(0)));
        let burst = Round { bytes: 64 << 10, packets: 500 };
        assert!(burst.is_busy(Micros::from_secs(3_600)));
    }

    #[test]
    fn round_that_leaves_packets_unread_is_busy() {
        assert!(Round { bytes: 10_000, packets: ROUND_PACKETS_MAX }.is_busy(REST_MAX));
    }
}
