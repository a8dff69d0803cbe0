//! The CPU that a copy needs by itself: its mean demand over about a day.
//!
//! A promise of CPU covers the mean of a week, not its busy hours. A quicker mean would raise it every morning and
//! lower it every night. A sudden need is met by the copy's move instead.

use codeco_protocol::units::{Micros, MilliCpu};
use codeco_protocol::usage::DAY_HOURS;

use super::Pace;

/// The mean counts in this part of a millicore, because one look moves it by very little.
const PARTS: u64 = 1_000_000;

/// An exponential mean, and its recent heights.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DailyMean {
    parts: u64,
    /// The time since the present day began.
    today: Micros,
    highest_today: MilliCpu,
    highest_yesterday: MilliCpu,
}

impl DailyMean {
    pub(super) fn new(first: MilliCpu) -> Self {
        let parts = first.0.saturating_mul(PARTS);
        Self { parts, today: Micros::ZERO, highest_today: first, highest_yesterday: MilliCpu::ZERO }
    }

    /// Adds the demand of the last `elapsed`.
    pub(super) fn add(&mut self, demand: MilliCpu, elapsed: Micros, pace: Pace) {
        let day = Micros(pace.hour().0 * DAY_HOURS as u64);
        let inertia = u128::from(day.0);
        let weight = u128::from(elapsed.min(day).0);
        let sum = u128::from(self.parts) * inertia + u128::from(demand.0.saturating_mul(PARTS)) * weight;
        self.parts = u64::try_from(sum / (inertia + weight).max(1)).unwrap_or(u64::MAX);
        self.today += elapsed;
        if self.today >= day {
            self.today = Micros::ZERO;
            self.highest_yesterday = std::mem::take(&mut self.highest_today);
        }
        self.highest_today = self.highest_today.max(self.now());
    }

    pub(super) fn now(self) -> MilliCpu {
        MilliCpu(self.parts / PARTS)
    }

    /// The highest mean of the last day or two.
    pub(super) fn highest(self) -> MilliCpu {
        self.highest_today.max(self.highest_yesterday)
    }
}
