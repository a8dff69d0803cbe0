//! Lifeguard's local health multiplier.
//!
//! An overloaded member sees timeouts that are its own fault. A member therefore lengthens its timeouts if
//! its ticks are late, if it is falsely suspected, or if it has falsely suspected others (Lifeguard: Dadgar,
//! Phillips, Currey, «Lifeguard: Local Health Awareness for More Accurate Failure Detection», DSN 2018).
//! Without this, an overloaded cluster would spend all its time on votes and refutations.

use codeco_protocol::units::{BootTime, Micros};

/// Maximum multiplier. Timeouts are scaled by the multiplier plus one.
const MULTIPLIER_MAX: u64 = 7;
/// Initial multiplier: a process is busy right after it starts.
const MULTIPLIER_INITIAL: u64 = 3;
/// Minimum time between increments of the multiplier.
const GROWS_EVERY: Micros = Micros::from_millis(500);
/// Time without a sign of overload after which the multiplier is decremented.
const FALLS_AFTER: Micros = Micros::from_secs(2);
/// Number of outsiders whose late answers, within `GROWS_EVERY`, show that this member is slow. Fewer may just have
/// bad links.
const LATE_ANSWERS_MANY: u32 = 16;

/// The local health multiplier of this member.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalHealth {
    multiplier: u64,
    last_increase: BootTime,
    next_decrease: BootTime,
    /// Number of suspected outsiders that have answered since `late_answers_since`.
    late_answers: u32,
    late_answers_since: BootTime,
}

impl LocalHealth {
    pub(super) fn new(now: BootTime) -> Self {
        Self {
            multiplier: MULTIPLIER_INITIAL,
            last_increase: now,
            next_decrease: now + FALLS_AFTER,
            late_answers: 0,
            late_answers_since: now,
        }
    }

    /// Records evidence that this member, rather than a peer, is slow.
    pub(super) fn record_slowness(&mut self, now: BootTime) {
        self.next_decrease = now + FALLS_AFTER;
        if now.since(self.last_increase) >= GROWS_EVERY {
            self.last_increase = now;
            self.multiplier = (self.multiplier + 1).min(MULTIPLIER_MAX);
        }
    }

    /// Records that a suspected outsider has answered after all.
    pub(super) fn record_late_answer(&mut self, now: BootTime) {
        if now.since(self.late_answers_since) >= GROWS_EVERY {
            self.late_answers = 0;
            self.late_answers_since = now;
        }
        self.late_answers += 1;
        if self.late_answers >= LATE_ANSWERS_MANY {
            self.record_slowness(now);
        }
    }

    /// Raises the multiplier to its initial value.
    pub(super) fn keep_initial(&mut self, now: BootTime) {
        if self.multiplier <= MULTIPLIER_INITIAL {
            self.multiplier = MULTIPLIER_INITIAL;
            self.next_decrease = now + FALLS_AFTER;
        }
    }

    /// Decrements the multiplier for the time that has passed.
    pub(super) fn decay(&mut self, now: BootTime) {
        while self.multiplier > 0 && now >= self.next_decrease {
            self.multiplier -= 1;
            self.next_decrease = self.next_decrease + FALLS_AFTER;
        }
    }

    /// Returns the time of the next decrement.
    pub(super) fn next_change(&self) -> Option<BootTime> {
        (self.multiplier > 0).then_some(self.next_decrease)
    }

    /// Returns `true` if the multiplier is above its initial value.
    pub(super) fn is_degraded(&self) -> bool {
        self.multiplier > MULTIPLIER_INITIAL
    }

    /// Scales a timeout by the multiplier plus one.
    pub(super) fn scale(&self, span: Micros) -> Micros {
        Micros(span.0.saturating_mul(self.multiplier + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> BootTime {
        BootTime(millis * 1_000)
    }

    #[test]
    fn health_multiplier_grows_within_bounds_and_decays() {
        let second = Micros::from_secs(1);
        let mut health = LocalHealth::new(at(0));
        assert_eq!(health.scale(second), Micros::from_secs(4), "it has just started");
        assert!(!health.is_degraded());
        // The multiplier starts at 3 and falls by one every 2 s.
        health.decay(at(5_999));
        assert_eq!(health.scale(second), Micros::from_secs(2));
        health.decay(at(6_000));
        assert_eq!(health.scale(second), second);
        for millis in (7_000..7_500).step_by(10) {
            health.record_slowness(at(millis));
        }
        assert_eq!(health.scale(second), Micros::from_secs(2), "many signs at once are one");
        for millis in (8_000..60_000).step_by(100) {
            health.record_slowness(at(millis));
            health.decay(at(millis));
        }
        // The multiplier has reached its maximum of 7.
        assert_eq!(health.scale(second), Micros::from_secs(8));
        assert!(health.is_degraded());
        health.decay(at(80_000));
        assert_eq!(health.scale(second), second);
    }
}
