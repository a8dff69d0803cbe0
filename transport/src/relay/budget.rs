//! Per-member relay rate limit: two token buckets (Turner 1986), for bytes and for packets.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::units::BootTime;

/// Bytes relayed per member and second. Enough for decisions, gossip and logs, but not for bulk data.
pub(super) const BYTES_PER_SECOND: u64 = 512 << 10;
/// Packets relayed for a member in a second.
pub(super) const PACKETS_PER_SECOND: u64 = 1_000;
/// Bucket depth, in seconds at the full rate.
pub(super) const BURST_SECONDS: u64 = 4;

#[derive(Debug, Clone)]
struct Bucket {
    per_second: u64,
    depth: u64,
    left: u64,
    filled_at: BootTime,
}

impl Bucket {
    fn full(per_second: u64, now: BootTime) -> Self {
        let depth = per_second.saturating_mul(BURST_SECONDS);
        Self { per_second, depth, left: depth, filled_at: now }
    }

    fn fill(&mut self, now: BootTime) {
        let gained = now.since(self.filled_at).0.saturating_mul(self.per_second) / 1_000_000;
        // Keep the old time until a whole unit is gained, so that frequent calls still refill.
        if gained > 0 {
            self.left = self.left.saturating_add(gained).min(self.depth);
            self.filled_at = now;
        }
    }
}

/// The remaining relay allowance of one member, in one direction.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    bytes: Bucket,
    packets: Bucket,
}

impl Budget {
    /// Creates a full budget.
    pub(super) fn new(now: BootTime) -> Self {
        Self { bytes: Bucket::full(BYTES_PER_SECOND, now), packets: Bucket::full(PACKETS_PER_SECOND, now) }
    }

    /// Creates a full budget for trunks, whose small packets count as 256 bytes.
    pub(super) fn for_trunks(bytes_per_second: u64, now: BootTime) -> Self {
        Self {
            bytes: Bucket::full(bytes_per_second, now),
            packets: Bucket::full(bytes_per_second / 256, now),
        }
    }

    /// Returns `true` if a packet of `len` bytes may pass now.
    pub(super) fn allows(&mut self, now: BootTime, len: usize) -> bool {
        self.bytes.fill(now);
        self.packets.fill(now);
        self.packets.left > 0 && self.bytes.left >= len as u64
    }

    /// Charges the budget for an allowed packet.
    pub(super) fn charge(&mut self, len: usize) {
        self.packets.left = self.packets.left.saturating_sub(1);
        self.bytes.left = self.bytes.left.saturating_sub(len as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(budget: &mut Budget, now: BootTime, len: usize) -> bool {
        let allowed = budget.allows(now, len);
        if allowed {
            budget.charge(len);
        }
        allowed
    }

    #[test]
    fn budget_limits_both_packets_and_bytes() {
        let second = |n: u64| BootTime(n * 1_000_000);
        let mut small = Budget::new(second(0));
        // Small packets of 30 bytes hit the packet limit first; those of 1,200 bytes below hit the byte
        // limit.
        let burst = (0..100_000).filter(|_| passes(&mut small, second(0), 30)).count();
        assert_eq!(burst as u64, PACKETS_PER_SECOND * BURST_SECONDS);
        let steady = (0..100_000).filter(|_| passes(&mut small, second(1), 30)).count();
        assert_eq!(steady as u64, PACKETS_PER_SECOND);

        let mut large = Budget::new(second(0));
        let burst = (0..100_000).filter(|_| passes(&mut large, second(0), 1_200)).count();
        assert_eq!(burst as u64, BYTES_PER_SECOND * BURST_SECONDS / 1_200);
        let rested = (0..100_000).filter(|_| passes(&mut large, second(1_000), 1_200)).count();
        assert_eq!(rested, burst, "no more than its depth");
    }
}
