//! Updates as integers modulo 2³², in which masks cancel exactly.

use super::primitives::{Secret, mask};

/// The integer that stands for the length to which updates are clipped. A cohort's sum is far below 2³¹.
const FULL_SCALE: f32 = 1_048_576.0;
/// Allowance for rounding in the length of a mean.
const ROUNDING: f32 = 1.001;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sign {
    Plus,
    Minus,
}

fn length(vector: &[f32]) -> f32 {
    vector.iter().map(|value| value * value).sum::<f32>().sqrt()
}

/// Shortens an update to the length `clip` if it is longer, and rounds it to integers.
#[must_use]
#[allow(clippy::cast_possible_truncation)]
pub fn quantise(update: &[f32], clip: f32) -> Vec<u32> {
    let factor = FULL_SCALE / length(update).max(clip);
    update.iter().map(|value| ((value * factor).round() as i32).cast_unsigned()).collect()
}

/// Returns the mean of `count` updates from their sum; `None` if clipped updates cannot have that sum.
#[allow(clippy::cast_precision_loss)]
pub(super) fn plausible_mean(sum: &[u32], count: usize, clip: f32) -> Option<Vec<f32>> {
    let factor = clip / FULL_SCALE / count as f32;
    let mean: Vec<f32> = sum.iter().map(|value| value.cast_signed() as f32 * factor).collect();
    (length(&mean) <= clip * ROUNDING).then_some(mean)
}

pub(super) fn add(to: &mut [u32], sign: Sign, vector: &[u32]) {
    for (sum, value) in to.iter_mut().zip(vector) {
        *sum = if sign == Sign::Plus { sum.wrapping_add(*value) } else { sum.wrapping_sub(*value) };
    }
}

pub(super) fn add_mask(to: &mut [u32], sign: Sign, seed: &Secret) -> Option<()> {
    add(to, sign, &mask(seed, to.len())?);
    Some(())
}
