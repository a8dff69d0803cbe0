//! The loads of the last two weeks and the latest start times: all that a scaler needs to be built again.

use std::collections::VecDeque;
use std::ops::Range;

use super::{STEPS_PER_DAY, replicas};

/// Steps that are kept. At two bytes each they take 40 kB.
#[allow(clippy::cast_possible_truncation)]
pub(super) const STEPS_MAX: usize = 14 * STEPS_PER_DAY as usize;
/// Start times that are kept.
pub(super) const STARTS_MAX: usize = 8;
/// Longest start that is planned for, in steps.
pub(super) const START_STEPS_MAX: f32 = 60.0;
/// The start that is assumed until one is measured, in steps.
const START_STEPS_ASSUMED: f64 = 2.0;

/// A load as the exponent and the first eight binary digits of an `f32`, so to 0.4 %. Codes are in the order of their
/// loads, and whole loads up to 512 are exact.
pub(super) type Code = u16;
pub(super) const MISSING: Code = 0;
const ZERO: Code = 1;
/// The code of 2²⁰, which is above any load that is believed.
pub(super) const CODE_MAX: Code = 40 << 8;
const DROPPED_BITS: u32 = 15;
/// The kept bits of 2⁻²⁰.
const LOWEST_BITS: u32 = (127 - 20) << 8;

#[allow(clippy::cast_possible_truncation)]
fn encode(load: f64) -> Code {
    if load <= 0.0 {
        return ZERO;
    }
    let bits = ((load as f32).to_bits() >> DROPPED_BITS).saturating_sub(LOWEST_BITS);
    bits.clamp(u32::from(ZERO) + 1, u32::from(CODE_MAX)) as Code
}

fn decode(code: Code) -> Option<f64> {
    match code {
        MISSING => None,
        ZERO => Some(0.0),
        _ => Some(f64::from(f32::from_bits((u32::from(code) + LOWEST_BITS) << DROPPED_BITS))),
    }
}

/// The past of one service in one cluster.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct History {
    /// The step of the first code.
    pub(super) first: u64,
    pub(super) codes: VecDeque<Code>,
    /// Measured start times in steps, oldest first.
    pub(super) starts: VecDeque<f32>,
}

impl History {
    /// Returns the latest step that has been recorded.
    #[must_use]
    pub fn last_step(&self) -> Option<u64> {
        self.steps().next_back()
    }

    /// Returns the load of a step, if it is known.
    #[must_use]
    pub fn load_at(&self, step: u64) -> Option<f64> {
        decode(*self.codes.get(usize::try_from(step.checked_sub(self.first)?).ok()?)?)
    }

    /// Returns the number of steps whose load is known.
    #[must_use]
    pub fn steps_known(&self) -> usize {
        self.codes.iter().filter(|code| **code != MISSING).count()
    }

    /// Records the load of a step. Steps that were skipped are unknown, and this step and later ones are replaced.
    pub fn record(&mut self, step: u64, load: f64) {
        let step = step.min(u64::MAX - 1);
        let kept_from = (step + 1).saturating_sub(STEPS_MAX as u64);
        self.codes.truncate(self.index(step));
        self.codes.drain(..self.index(kept_from));
        self.first = if self.codes.is_empty() { step } else { self.first.max(kept_from) };
        let before = usize::try_from(step - self.first).unwrap_or(0);
        if before >= self.codes.capacity() {
            // Doubling would end at 64 kB.
            self.codes.reserve_exact((2 * before + 1).min(STEPS_MAX) - self.codes.len());
        }
        self.codes.resize(before, MISSING);
        self.codes.push_back(encode(load));
    }

    /// Records the time from an order to a ready replica, in steps. Anything but a number from zero up is no time.
    #[allow(clippy::cast_possible_truncation)]
    pub fn note_start(&mut self, steps: f64) {
        if !steps.is_finite() || steps < 0.0 {
            return;
        }
        if self.starts.len() == STARTS_MAX {
            self.starts.pop_front();
        }
        self.starts.push_back((steps as f32).min(START_STEPS_MAX));
    }

    /// Returns the start time to plan with: the longest of the latest. From four on it is the second longest, because a
    /// single one may have pulled an image.
    pub(super) fn start_steps(&self) -> Option<f64> {
        let (mut longest, mut second) = (0.0_f32, 0.0_f32);
        for &start in &self.starts {
            second = second.max(start.min(longest));
            longest = longest.max(start);
        }
        match self.starts.len() {
            0 => None,
            1..4 => Some(longest.into()),
            _ => Some(second.into()),
        }
    }

    /// Returns the number of coming steps that an order must cover: those of a start, and the first that it serves.
    #[must_use]
    pub fn horizon(&self) -> u32 {
        replicas(self.start_steps().unwrap_or(START_STEPS_ASSUMED)) + 1
    }

    pub(super) fn steps(&self) -> Range<u64> {
        self.first..self.first + self.codes.len() as u64
    }

    /// Returns the highest known load of the `length` steps that end with `last`.
    pub(super) fn peak(&self, last: u64, length: u32) -> Option<f64> {
        decode(self.window(last, length).fold(MISSING, Code::max))
    }

    /// Returns the mean of the known loads of the `length` steps that end with `last`.
    pub(super) fn mean(&self, last: u64, length: u32) -> Option<f64> {
        let (mut sum, mut count) = (0.0, 0_u32);
        self.loads(last, length).for_each(|load| {
            sum += load;
            count += 1;
        });
        (count > 0).then(|| sum / f64::from(count))
    }

    /// Returns the known loads of the `length` steps that end with `last`.
    pub(super) fn loads(&self, last: u64, length: u32) -> impl Iterator<Item = f64> {
        self.window(last, length).filter_map(decode)
    }

    fn window(&self, last: u64, length: u32) -> impl Iterator<Item = Code> {
        let end = last.saturating_add(1);
        self.codes.range(self.index(end.saturating_sub(length.into()))..self.index(end)).copied()
    }

    /// Returns the number of codes before `step`.
    fn index(&self, step: u64) -> usize {
        usize::try_from(step.saturating_sub(self.first)).unwrap_or(usize::MAX).min(self.codes.len())
    }
}
