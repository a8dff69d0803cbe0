//! Per-member relay rate limit: two token buckets, for bytes and for packets.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::units::BootTime;

/// Bytes relayed per member and second. Enough for decisions, gossip and logs, but not for bulk data.
pub(super) const BYTES_PER_SECOND: u64 = 512 << 10;
/// Packets relayed for a member in a second.
pub(super) const PACKETS_PER_SECOND: u64 = 1_000;
/// Bucket depth, in seconds at the full rate.
pub(super) const BURST_SECONDS: u64 = 4;

/// The remaining relay allowance of one member, in one direction.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    byte_rate: Rate,
    packet_rate: Rate,
    bytes: TokenBucket,
    packets: TokenBucket,
}

impl Budget {
    /// Creates a full budget.
    pub(super) fn new() -> Self {
        Self::full(BYTES_PER_SECOND, PACKETS_PER_SECOND)
    }

    /// Creates a full budget for trunks, whose small packets count as 256 bytes.
    pub(super) fn for_trunks(bytes_per_second: u64) -> Self {
        Self::full(bytes_per_second, bytes_per_second / 256)
    }

    fn full(bytes_per_second: u64, packets_per_second: u64) -> Self {
        let rate = |per_second: u64| Rate::per_second(per_second, per_second.saturating_mul(BURST_SECONDS));
        Self {
            byte_rate: rate(bytes_per_second),
            packet_rate: rate(packets_per_second),
            bytes: TokenBucket::default(),
            packets: TokenBucket::default(),
        }
    }

    /// Returns `true` if a packet of `len` bytes may pass now.
    pub(super) fn allows(&self, now: BootTime, len: usize) -> bool {
        self.packets.holds(now, self.packet_rate, 1) && self.bytes.holds(now, self.byte_rate, len as u64)
    }

    /// Charges the budget for an allowed packet.
    pub(super) fn charge(&mut self, now: BootTime, len: usize) {
        self.packets.take(now, self.packet_rate, 1);
        self.bytes.take(now, self.byte_rate, len as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(budget: &mut Budget, now: BootTime, len: usize) -> bool {
        let allowed = budget.allows(now, len);
        if allowed {
            budget.charge(now, len);
        }
        allowed
    }

    #[test]
    fn budget_limits_both_packets_and_bytes() {
        let second = |n: u64| BootTime(n * 1_000_000);
        let mut small = Budget::new();
        // Small packets of 30 bytes hit the packet limit first; those of 1,200 bytes below hit the byte
        // limit.
        let burst = (0..100_000).filter(|_| passes(&mut small, second(0), 30)).count();
        assert_eq!(burst as u64, PACKETS_PER_SECOND * BURST_SECONDS);
        let steady = (0..100_000).filter(|_| passes(&mut small, second(1), 30)).count();
        assert_eq!(steady as u64, PACKETS_PER_SECOND);

        let mut large = Budget::new();
        let burst = (0..100_000).filter(|_| passes(&mut large, second(0), 1_200)).count();
        assert_eq!(burst as u64, BYTES_PER_SECOND * BURST_SECONDS / 1_200);
        let rested = (0..100_000).filter(|_| passes(&mut large, second(1_000), 1_200)).count();
        assert_eq!(rested, burst, "no more than its depth");
    }
}
