//! The cores of learning: load forecasts, and the checks that decide whether they are used.
//!
//! Forecasts are only advice. A node keeps its raw measurements private ([`history`]) and publishes a clamped
//! summary. A hub trains a model on these summaries. Leads mix the forecasts of the model ([`forecaster`])
//! with those of several simple baselines, each by its past errors ([`gate`]). The mixture is part of the
//! placement score only once it has a record ([`evaluator`]).
//!
//! The [`scaling`] of a service chooses among simple rules and a small model in the same way, by their record.
//!
//! All of it is pure: no clock, no files, no tensor library. PDLC in `codeco-actors` is the shell.
#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod baseline;
pub mod dataset;
pub mod evaluator;
pub mod forecaster;
pub mod gate;
pub mod history;
pub mod input;
pub mod job;
pub mod loss;
pub mod recommend;
mod record;
pub mod scaling;
pub mod shipped;
#[cfg(test)]
mod testing;
pub mod usage;

pub use codeco_protocol::gossip::{HORIZON, WINDOW};

/// Default length of a step, the time unit of load data, in milliseconds; the same as in most public load
/// series.
pub const LOAD_STEP_MS_DEFAULT: u32 = 300_000;
/// Allowed step lengths, in milliseconds.
pub const LOAD_STEP_MS: std::ops::RangeInclusive<u32> = 120..=3_600_000;

/// Returns `true` if `step_ms` is a valid step length. It must divide into sixty parts (the history's fine
/// buckets) of whole milliseconds; otherwise counting in buckets and counting in steps would give different
/// step numbers.
#[must_use]
pub fn is_load_step(step_ms: u32) -> bool {
    LOAD_STEP_MS.contains(&step_ms) && u64::from(step_ms).is_multiple_of(history::FINE_PER_STEP)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_step_must_be_in_range_and_divide_into_sixty_whole_milliseconds() {
        let are_valid = [60, 120, 1_000, 3_600_000, 3_600_060].map(is_load_step);
        assert_eq!(are_valid, [false, true, false, true, false]);
    }
}
