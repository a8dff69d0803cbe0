//! The use that a simulated container pretends to have, as its variable `SIMULATED_USE` describes it.
//!
//! `cpu=100m memory=200Mi; 9-17 cpu=1200m; 22-6 memory=1Gi` has three rules. A rule without hours holds all day, and
//! a later rule overrides an earlier one. Hours count in UTC, and a range excludes its end.
//!
//! With `slice=500m` the CPU is that of the whole service. Replica 0 uses the first 500m of it, replica 1 the next,
//! and so on, so that a scaled service has the same load with more replicas.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use codeco_protocol::api::Quantity as _;
use codeco_protocol::units::{Bytes, Micros, MilliCpu, WallTime};
use codeco_protocol::usage::{DAY_HOURS, Hour, Use};
use codeco_protocol::workload::ContainerSpec;

/// Name of the variable.
pub(super) const VARIABLE: &str = "SIMULATED_USE";

/// The use in each hour of the day.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DailyUse([Use; DAY_HOURS]);

impl DailyUse {
    /// Returns the use of a container in the replica `index`, or `None` if it lacks the variable.
    pub(super) fn of(container: &ContainerSpec, index: u32) -> Option<Result<Self, String>> {
        let (_, text) = container.env.iter().rfind(|(name, _)| name == VARIABLE)?;
        Some(Self::parse(text, index))
    }

    fn parse(text: &str, index: u32) -> Result<Self, String> {
        let mut slice = None;
        let mut day = [Use::default(); DAY_HOURS];
        for rule in text.split(';') {
            let mut words = rule.split([' ', ',', '\t', '\n']).filter(|word| !word.is_empty()).peekable();
            let hours = hours_of(words.next_if(|word| !word.contains('=')).unwrap_or("0-24"))?;
            for word in words {
                let invalid =
                    || format!("found {word:?}, expected an amount such as cpu=250m or memory=64Mi");
                match word.split_once('=') {
                    Some(("cpu", amount)) => {
                        let cpu = MilliCpu::parse_quantity(amount).map_err(|_| invalid())?;
                        hours.iter().for_each(|hour| day[*hour].cpu = cpu);
                    }
                    Some(("memory", amount)) => {
                        let memory = Bytes::parse_quantity(amount).map_err(|_| invalid())?;
                        hours.iter().for_each(|hour| day[*hour].memory = memory);
                    }
                    Some(("slice", amount)) => {
                        slice = Some(MilliCpu::parse_quantity(amount).map_err(|_| invalid())?);
                    }
                    _ => return Err(invalid()),
                }
            }
        }
        if let Some(slice) = slice {
            let below = MilliCpu(slice.0.saturating_mul(index.into()));
            day.iter_mut().for_each(|hour| hour.cpu = hour.cpu.saturating_sub(below).min(slice));
        }
        Ok(Self(day))
    }

    /// Returns the use at `time`, if hours last `hour_ms`.
    pub(super) fn at(&self, time: WallTime, hour_ms: u32) -> Use {
        self.0[hour_of_day(time, hour_ms)]
    }

    /// Returns the CPU time that is used from `from` until `until`.
    pub(super) fn cpu_time(&self, from: WallTime, until: WallTime, hour_ms: u32) -> Micros {
        let used = self.cpu_since_epoch(until, hour_ms).saturating_sub(self.cpu_since_epoch(from, hour_ms));
        Micros(used.try_into().unwrap_or(u64::MAX))
    }

    /// Counts in microseconds: a millicore uses one in each millisecond.
    fn cpu_since_epoch(&self, time: WallTime, hour_ms: u32) -> u128 {
        let sum = |hours: &[Use]| hours.iter().map(|hour| u128::from(hour.cpu.0)).sum::<u128>();
        let days = u128::from(Hour::at(time, hour_ms).0 / DAY_HOURS as u64);
        let whole_hours = days * sum(&self.0) + sum(&self.0[..hour_of_day(time, hour_ms)]);
        let rest_ms = time.0 % u64::from(hour_ms.max(1));
        whole_hours * u128::from(hour_ms) + u128::from(self.at(time, hour_ms).cpu.0) * u128::from(rest_ms)
    }
}

fn hour_of_day(time: WallTime, hour_ms: u32) -> usize {
    Hour::at(time, hour_ms).of_week().0 % DAY_HOURS
}

/// Returns the hours of a range, which may span midnight.
fn hours_of(range: &str) -> Result<Vec<usize>, String> {
    let hour = |text: &str| text.parse::<usize>().ok().filter(|hour| *hour <= DAY_HOURS);
    match range.split_once('-').and_then(|(from, until)| hour(from).zip(hour(until))) {
        Some((from, until)) if from < until => Ok((from..until).collect()),
        Some((from, until)) if from > until => Ok((from..DAY_HOURS).chain(0..until).collect()),
        _ => Err(format!("found {range:?}, expected hours such as 9-17 or 22-6")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u32 = 100;

    #[test]
    fn later_rules_override_their_hours_and_cpu_time_follows_them() {
        let day = DailyUse::parse("cpu=100m memory=200Mi; 9-17 cpu=1200m; 22-6 memory=1Gi", 0).unwrap();
        let at = |hour: u64| {
            let used = day.at(WallTime(hour * 100), HOUR_MS);
            (used.cpu.0, used.memory.0 >> 20)
        };
        assert_eq!(
            [5, 6, 9, 17, 24 + 22].map(at),
            [(100, 1024), (100, 200), (1200, 200), (100, 200), (100, 1024)]
        );
        assert_eq!(day.cpu_time(WallTime(850), WallTime(950), HOUR_MS), Micros(50 * 100 + 50 * 1200));
        assert_eq!(day.cpu_time(WallTime(7), WallTime(2_407), HOUR_MS), Micros(1_600 * 100 + 800 * 1200));
    }

    #[test]
    fn wrong_word_is_named() {
        for (text, word) in
            [("cpu=much", "cpu=much"), ("9-25 cpu=1", "9-25"), ("disk=1", "disk=1"), ("7", "7")]
        {
            assert!(DailyUse::parse(text, 0).unwrap_err().contains(word), "{text}");
        }
    }
}
