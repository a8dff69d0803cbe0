//! Plays one series to one rule at one target.
//!
//! The decision of a minute sees the loads up to that minute. A new replica costs at once, and serves from the minute
//! after its start. A minute is short if its load is above the ready replicas.

use std::collections::VecDeque;
use std::fmt;

use codeco_learning::scaling::{Hpa, Offer, Scaler, Situation};
use codeco_protocol::api::ScalingMode;

/// No rule meets this limit.
const CEILING: u32 = 100_000;

/// A way to set the count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// Kubernetes' autoscaler with its defaults.
    Hpa,
    /// The highest load of this many minutes, over the target. A hold of 5 is the HPA without its tolerance.
    Hold(usize),
    /// The product's scaler.
    Scaler(Offer),
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hpa => f.write_str("HPA"),
            Self::Hold(5) => f.write_str("HPA without tolerance"),
            Self::Hold(minutes) => write!(f, "hold of {minutes} min"),
            Self::Scaler(Offer::Holds) => f.write_str("CODECO with holds only"),
            Self::Scaler(Offer::WithoutModel) => f.write_str("CODECO without its model"),
            Self::Scaler(Offer::All) => f.write_str("CODECO"),
        }
    }
}

/// Returns the situation before the first minute.
pub(super) fn beginning(target: f64) -> Situation {
    Situation { count: 1, ready: 1, floor: 1, ceiling: CEILING, target, mode: ScalingMode::Ahead }
}

/// One series at one size, with one start time.
#[derive(Debug, Clone)]
pub(super) struct Case {
    pub(super) first: u64,
    /// The load of each minute, in replicas.
    pub(super) loads: Vec<f64>,
    pub(super) start_minutes: u8,
}

/// The result on the second half of a series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Outcome {
    /// Mean count.
    pub(super) replicas: f64,
    /// Share of short minutes.
    pub(super) short: f64,
    /// Changes of the count in an hour.
    pub(super) changes: f64,
}

impl Case {
    /// Returns the loads that judge.
    pub(super) fn second_half(&self) -> &[f64] {
        &self.loads[self.loads.len() / 2..]
    }

    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub(super) fn play(&self, rule: Rule, target: f64) -> Outcome {
        match rule {
            Rule::Hpa => {
                let mut hpa = Hpa::default();
                self.judge(target, |minute, now| hpa.step(self.loads[minute], now.count, target).max(1))
            }
            Rule::Hold(minutes) => self.judge(target, |minute, _| {
                let recent = &self.loads[(minute + 1).saturating_sub(minutes)..=minute];
                (recent.iter().copied().fold(0.0, f64::max) / target).ceil().max(1.0) as u32
            }),
            Rule::Scaler(offer) => {
                let mut scaler = Scaler::offering(offer);
                self.judge(target, |minute, now| {
                    // The scaler learns the start time as in the product: from the first replica that it has ordered.
                    if now.ready > 1 && scaler.start_steps().is_none() {
                        scaler.note_start(self.start_minutes.into());
                    }
                    scaler.step(self.first + minute as u64, Some(self.loads[minute]), now).count
                })
            }
        }
    }

    fn judge(&self, target: f64, mut decide: impl FnMut(usize, &Situation) -> u32) -> Outcome {
        let mut now = beginning(target);
        let mut orders = VecDeque::from(vec![1; usize::from(self.start_minutes) + 1]);
        let (mut replicas, mut short, mut changes) = (0.0, 0.0, 0.0);
        for (minute, &load) in self.loads.iter().enumerate() {
            let count = decide(minute, &now);
            if minute >= self.loads.len() / 2 {
                replicas += f64::from(count);
                short += f64::from(load > f64::from(now.ready));
                changes += f64::from(count != now.count);
            }
            orders.pop_front();
            orders.push_back(count);
            now.count = count;
            now.ready = orders.iter().copied().min().unwrap_or(count);
        }
        let minutes = self.second_half().len() as f64;
        Outcome { replicas: replicas / minutes, short: short / minutes, changes: changes * 60.0 / minutes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_up_is_short_for_its_own_minute_and_those_of_the_start() {
        let loads = [[0.8; 150].as_slice(), &[8.0; 50]].concat();
        let case = Case { first: 0, loads, start_minutes: 5 };
        for rule in [Rule::Hpa, Rule::Hold(5), Rule::Scaler(Offer::All)] {
            assert_eq!(
                case.play(rule, 0.8),
                Outcome { replicas: 5.5, short: 0.06, changes: 0.6 },
                "{rule:?}"
            );
        }
    }
}
