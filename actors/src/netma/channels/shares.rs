//! The shares of one direction of a link: reserved channels get their rates, and all divide the rest max-min fairly.
//!
//! Capacities are declared, not measured, so a bottleneck that several clusters share goes unnoticed.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::units::{BitsPerSecond, BootTime, Micros};

/// Percentage of a link that payload may fill. Headers take six of the rest, and a full link has a queue.
const PAYLOAD_PERCENT: u64 = 88;
/// Bounds of the bytes that one stream sends at a turn.
const TURN_BYTES: (u64, u64) = (1_200, 64 << 10);

/// A trunk that uses the link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) reserved: BitsPerSecond,
    /// Its recent rate.
    pub(super) used: BitsPerSecond,
}

/// Returns the payload that a link has room for beside its reservations. A hundredth is always left.
pub(super) fn unreserved(capacity: BitsPerSecond, reserved: BitsPerSecond) -> BitsPerSecond {
    let hundredth = capacity.0 / 100;
    BitsPerSecond((hundredth * PAYLOAD_PERCENT).saturating_sub(reserved.0).max(hundredth))
}

/// Returns the rate that each claim may use: its reservation, and its part of `unreserved`.
pub(super) fn allot(unreserved: BitsPerSecond, claims: &[Claim]) -> Vec<BitsPerSecond> {
    // A claim may grow by a tenth in each round, and a new one starts with a fiftieth of the rest.
    let wish = |claim: &Claim| {
        (claim.used.0.saturating_add(claim.used.0 / 10)).saturating_sub(claim.reserved.0) + unreserved.0 / 50
    };
    let mut order: Vec<usize> = (0..claims.len()).collect();
    order.sort_by_key(|index| wish(&claims[*index]));
    let (mut left, mut shares) = (unreserved.0, vec![0; claims.len()]);
    for (served, index) in order.into_iter().enumerate() {
        shares[index] = wish(&claims[index]).min(left / (claims.len() - served) as u64);
        left -= shares[index];
    }
    let spare = left.checked_div(claims.len() as u64).unwrap_or(0);
    claims.iter().zip(shares).map(|(claim, share)| claim.reserved + BitsPerSecond(share + spare)).collect()
}

/// Spreads the bytes of a trunk's streams over time, first come first served.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// `None` is no limit.
    pub(super) rate: Option<BitsPerSecond>,
    /// The time for which unused rate is saved up.
    pub(super) credit: Micros,
    /// The time at which all bytes admitted so far will have left.
    free_at: BootTime,
}

impl Pace {
    /// Returns the bytes of one turn: those of a millisecond.
    pub(super) fn turn(&self) -> usize {
        let bytes = self.rate.map_or(u64::MAX, |rate| rate.0 / 8_000).clamp(TURN_BYTES.0, TURN_BYTES.1);
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Admits bytes, and returns the time for which they must wait.
    pub(super) fn admit(&mut self, now: BootTime, bytes: usize) -> Micros {
        let Some(rate) = self.rate else {
            self.free_at = BootTime(0);
            return Micros::ZERO;
        };
        let start = self.free_at.max(BootTime(now.0.saturating_sub(self.credit.0)));
        // The least rate keeps one turn from blocking a trunk for long after its rate has risen.
        self.free_at = start + Micros(bytes as u64 * 8_000_000 / rate.0.max(8_000));
        start.since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mbit(count: u64) -> BitsPerSecond {
        BitsPerSecond(count * 1_000_000)
    }

    /// Lets trunks, each with a reservation and a demand, use what they are allowed. Returns their last rates.
    fn settled(capacity: u64, trunks: &[(u64, u64)]) -> Vec<u64> {
        let mut claims: Vec<_> =
            trunks.iter().map(|it| Claim { reserved: mbit(it.0), used: mbit(0) }).collect();
        let rest = unreserved(mbit(capacity), claims.iter().map(|claim| claim.reserved).sum());
        for _ in 0..40 {
            let allowed = allot(rest, &claims);
            assert!(allowed.iter().copied().sum::<BitsPerSecond>() <= mbit(capacity));
            for ((claim, allowed), (_, demand)) in claims.iter_mut().zip(allowed).zip(trunks) {
                assert!(allowed >= claim.reserved);
                claim.used = allowed.min(mbit(*demand));
            }
        }
        claims.iter().map(|claim| claim.used.0 / 1_000_000).collect()
    }

    #[test]
    fn reservations_hold_and_the_rest_is_divided_by_need() {
        assert_eq!(settled(50, &[(20, 20), (0, 999)]), [20, 21]);
        assert_eq!(settled(50, &[(20, 999), (0, 999)]), [32, 12]);
        assert_eq!(settled(50, &[(20, 5), (0, 999), (0, 999), (0, 2)]), [5, 10, 10, 2]);
        assert_eq!(settled(50, &[(49, 49), (0, 999)]), [49, 0]);
    }

    #[test]
    fn pace_saves_up_no_more_than_its_credit() {
        let mut pace = Pace { rate: Some(mbit(8)), credit: Micros(2_000), ..Pace::default() };
        let waits = [(); 5].map(|()| pace.admit(BootTime(1_000_000), 1_000).0);
        assert_eq!(waits, [0, 0, 0, 1_000, 2_000]);
        pace.rate = None;
        assert_eq!(pace.admit(BootTime(1_000_000), 1 << 20), Micros::ZERO);
    }
}
