//! The highest of the latest values, at a constant cost for each on average.

use std::collections::VecDeque;

/// A sliding maximum. It counts values and not time, so it pauses while a signal is missing.
#[derive(Debug, Clone, Default)]
pub(super) struct Highest {
    pushed: u32,
    /// The values that no later one has reached, oldest and highest first.
    peaks: VecDeque<Peak>,
}

#[derive(Debug, Clone, Copy)]
struct Peak {
    number: u32,
    value: f32,
}

impl Highest {
    /// Adds a value, and returns the highest of the latest `length`.
    #[allow(clippy::cast_possible_truncation)]
    pub(super) fn push(&mut self, value: f64, length: u32) -> f64 {
        let value = value as f32;
        self.pushed = self.pushed.wrapping_add(1);
        while self.peaks.back().is_some_and(|peak| peak.value <= value) {
            self.peaks.pop_back();
        }
        while self.peaks.front().is_some_and(|peak| self.pushed.wrapping_sub(peak.number) >= length) {
            self.peaks.pop_front();
        }
        self.peaks.push_back(Peak { number: self.pushed, value });
        f64::from(self.peaks[0].value)
    }
}
