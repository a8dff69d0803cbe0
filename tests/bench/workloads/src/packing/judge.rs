//! Judges a placement by the real use of a day, and sums up many such days.

use std::ops::Range;

use codeco_protocol::usage::{MIB, Use};

use super::Placement;
use super::trace::{Service, amounts};

/// Number of resamplings behind an interval.
const RESAMPLINGS: usize = 2_000;

/// Millicores and mebibytes in each step of some time. The default is no use at all.
#[derive(Debug, Clone, Default)]
pub(super) struct Course {
    cpu: Vec<u32>,
    memory: Vec<u32>,
}

impl Course {
    /// Returns the real use of a service.
    pub(super) fn of(service: &Service, steps: Range<usize>) -> Self {
        Self {
            cpu: service.cpu.filled(steps.clone()).to_vec(),
            memory: service.memory.filled(steps).to_vec(),
        }
    }

    /// Returns a course of one step.
    pub(super) fn flat(amount: Use) -> Self {
        let narrow = |amount: u64| vec![u32::try_from(amount).unwrap_or(u32::MAX)];
        Self { cpu: narrow(amount.cpu.0), memory: narrow(amount.memory.0.div_ceil(MIB)) }
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (sums, values) in [(&mut self.cpu, &other.cpu), (&mut self.memory, &other.memory)] {
            sums.resize(values.len(), 0);
            for (sum, value) in sums.iter_mut().zip(values) {
                *sum = sum.saturating_add(*value);
            }
        }
    }

    /// Returns the highest use of the two together.
    pub(super) fn peak_with(&self, other: &Self) -> Use {
        let mut sum = self.clone();
        sum.add(other);
        let highest = |values: &[u32]| values.iter().copied().max().unwrap_or(0);
        amounts(highest(&sum.cpu), highest(&sum.memory))
    }

    pub(super) fn mean(&self) -> Use {
        let mean = |values: &[u32]| {
            let sum: u64 = values.iter().copied().map(u64::from).sum();
            u32::try_from(sum.div_ceil(values.len().max(1) as u64)).unwrap_or(u32::MAX)
        };
        amounts(mean(&self.cpu), mean(&self.memory))
    }
}

/// Returns the share of replica time, in per cent, on nodes whose replicas use more CPU or memory than `node_size`.
/// `used` has the course of each service.
pub(super) fn overload_percent(placement: &Placement, used: &[Course], node_size: Use) -> f64 {
    let mut overloaded = 0;
    let mut total = 0;
    for services in placement {
        let mut sum = Course::default();
        for service in services {
            sum.add(&used[*service]);
        }
        let steps = sum.cpu.iter().zip(&sum.memory).map(|(cpu, memory)| amounts(*cpu, *memory));
        overloaded += services.len() * steps.filter(|used| used.beyond(node_size) != Use::default()).count();
        total += services.len() * sum.cpu.len();
    }
    100.0 * overloaded as f64 / total.max(1) as f64
}

/// A mean with its 95 % interval.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Interval {
    /// The lower end.
    pub low: f64,
    /// The mean.
    pub mean: f64,
    /// The upper end.
    pub high: f64,
}

impl Interval {
    /// Sums up one figure for each day by a percentile bootstrap. The replays of one day share its peaks, and most
    /// overload falls on few days, so neither single replays nor a normal distribution would do.
    pub(super) fn of_days(days: &[f64]) -> Self {
        let count = days.len() as f64;
        let mut random = fastrand::Rng::with_seed(0);
        let mut resample = || days.iter().map(|_| days[random.usize(..days.len())]).sum::<f64>() / count;
        let mut means: Vec<f64> = (0..RESAMPLINGS).map(|_| resample()).collect();
        means.sort_by(f64::total_cmp);
        let tail = RESAMPLINGS / 40;
        Self { low: means[tail], mean: days.iter().sum::<f64>() / count, high: means[RESAMPLINGS - 1 - tail] }
    }
}
