//! Recognizes an offer that a newer one has overtaken, even if the leader has not accepted the newer version.

use codeco_protocol::units::{BootTime, Micros};

/// Time for which an offer outranks those of earlier generations. A home repeats its newest one, so an earlier one that
/// keeps coming is from a home with an older journal, and must not be ignored for ever.
const OUTRANKS_FOR: Micros = Micros::from_secs(30);

/// The highest generation that was offered lately.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct OfferOrder {
    generation: u64,
    offered_at: BootTime,
}

impl OfferOrder {
    pub(super) fn is_overtaken(&self, now: BootTime, generation: u64) -> bool {
        generation < self.generation && now.since(self.offered_at) < OUTRANKS_FOR
    }

    pub(super) fn note(&mut self, now: BootTime, generation: u64) {
        if !self.is_overtaken(now, generation) {
            *self = Self { generation, offered_at: now };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_generation_is_overtaken_only_for_a_while() {
        let mut order = OfferOrder::default();
        let start = BootTime(1);
        order.note(start, 4);
        order.note(start + Micros::from_secs(20), 2);
        assert!(order.is_overtaken(start + Micros::from_secs(20), 2));
        assert!(!order.is_overtaken(start, 4));
        assert!(!order.is_overtaken(start + OUTRANKS_FOR, 2));
    }
}
