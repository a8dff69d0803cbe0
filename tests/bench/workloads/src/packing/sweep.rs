//! Gives a rule its best margin in hindsight: the one that needs the fewest nodes at the allowed overload.

use std::fmt;

use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::Use;

use super::{Interval, ReplayError, Row, Rule};

/// The overload that counts as acceptable, in per cent of replica time.
pub const OVERLOAD_PERCENT_MAX: f64 = 0.1;
/// The range of factors, which a sweep halves this often: down to steps of one per cent.
const FACTOR_MIN: f64 = 1.0 / 32.0;
const FACTOR_MAX: f64 = 4.0;
const BISECTIONS: usize = 9;

/// The factors on the amounts of a rule.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Factors {
    /// For CPU.
    pub cpu: f64,
    /// For memory.
    pub memory: f64,
}

impl Factors {
    pub(super) const NONE: Self = Self { cpu: 1.0, memory: 1.0 };

    // The factors are positive, and the casts saturate.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub(super) fn scale(self, amount: Use) -> Use {
        Use {
            cpu: MilliCpu((amount.cpu.as_f64() * self.cpu).round() as u64),
            memory: Bytes((amount.memory.as_f64() * self.memory).round() as u64),
        }
    }
}

impl fmt::Display for Factors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2}, {:.2}", self.cpu, self.memory)
    }
}

/// The figures of a rule on each day.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Outcome {
    pub(super) factors: Factors,
    pub(super) nodes: Vec<f64>,
    /// In per cent of replica time.
    pub(super) overloads: Vec<f64>,
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

impl Outcome {
    pub(super) fn row(&self, rule: Rule) -> Row {
        let nodes = Interval::of_days(&self.nodes);
        Row { rule, factors: None, nodes, overload_percent: Interval::of_days(&self.overloads) }
    }

    fn is_acceptable(&self) -> bool {
        mean(&self.overloads) <= OVERLOAD_PERCENT_MAX
    }

    /// Returns the outcome of a fleet in which just so many clusters take the `risky` factors that the overload is the
    /// allowed one.
    fn mixed_with(&self, risky: &Self) -> Self {
        let overload = mean(&self.overloads);
        let share = (OVERLOAD_PERCENT_MAX - overload) / (mean(&risky.overloads) - overload);
        let mix = |safe: f64, risky: f64| safe + (risky - safe) * share;
        let mix_days = |safe: &[f64], risky: &[f64]| {
            safe.iter().zip(risky).map(|(safe, risky)| mix(*safe, *risky)).collect()
        };
        Self {
            factors: Factors {
                cpu: mix(self.factors.cpu, risky.factors.cpu),
                memory: mix(self.factors.memory, risky.factors.memory),
            },
            nodes: mix_days(&self.nodes, &risky.nodes),
            overloads: mix_days(&self.overloads, &risky.overloads),
        }
    }
}

/// Searches for the factor at which the overload becomes unacceptable. Returns all outcomes on the way.
pub(super) fn bisect(
    replay: impl Fn(f64) -> Result<Outcome, ReplayError>,
) -> Result<Vec<Outcome>, ReplayError> {
    let mut factors = FACTOR_MIN..FACTOR_MAX;
    let mut tried = Vec::new();
    for _ in 0..BISECTIONS {
        let factor = (factors.start * factors.end).sqrt();
        let outcome = replay(factor)?;
        if outcome.is_acceptable() {
            factors.end = factor;
        } else {
            factors.start = factor;
        }
        tried.push(outcome);
    }
    Ok(tried)
}

/// Returns the acceptable outcome with the fewest nodes, or else the one with the least overload. Mixes of two count
/// too, because nodes are whole: otherwise a rule that just misses the overload would be charged a whole step.
pub(super) fn best_of(tried: &[Outcome]) -> Option<Outcome> {
    let (safe, risky): (Vec<_>, Vec<_>) = tried.iter().partition(|outcome| outcome.is_acceptable());
    let mixes = safe.iter().flat_map(|safe| risky.iter().map(|risky| safe.mixed_with(risky)));
    let acceptable = safe.iter().copied().cloned().chain(mixes);
    let best = acceptable.min_by(|one, other| mean(&one.nodes).total_cmp(&mean(&other.nodes)));
    best.or_else(|| {
        tried.iter().min_by(|one, other| mean(&one.overloads).total_cmp(&mean(&other.overloads))).cloned()
    })
}
