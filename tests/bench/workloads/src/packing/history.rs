//! Each rule's estimate of a service from the days before a replay. All of them skip the gaps of a trace.
// Amounts are positive and far below the limits of their types.
#![allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]

use std::ops::Range;

use codeco_protocol::units::{Bytes, MilliCpu, WallTime};
use codeco_protocol::usage::{HOUR_MS_DEFAULT, MIB, UsageProfile, Use, Version, Week};

use super::trace::{Series, Service, Trace, amounts};

/// The defaults of the Vertical Pod Autoscaler's recommender (kubernetes/autoscaler, `pkg/recommender`:
/// `logic/recommender.go`, `model/aggregations_config.go`, `util/histogram.go`).
const VPA_PERCENTILE: f64 = 0.9;
const VPA_MARGIN_PERCENT: u64 = 115;
const VPA_MIN: Use = Use { cpu: MilliCpu(25), memory: Bytes(250 * MIB) };
const VPA_FIRST_BUCKET_MILLICORES: f64 = 10.0;
const VPA_FIRST_BUCKET_BYTES: f64 = 1e7;
const VPA_BUCKET_GROWTH: f64 = 0.05;
/// The defaults of KRR (robusta-dev/krr: `strategies/simple.py`, and its options for the minimums).
const KRR_PERCENTILE: f64 = 0.95;
const KRR_MEMORY_PERCENT: u64 = 115;
const KRR_MIN: Use = Use { cpu: MilliCpu(10), memory: Bytes(100 * MIB) };

/// Some days of one service.
pub(super) struct History<'a> {
    pub(super) trace: &'a Trace,
    pub(super) service: &'a Service,
    pub(super) days: Range<usize>,
}

/// A sample of VPA's histogram.
struct Weighted {
    value: f64,
    weight: f64,
}

impl Weighted {
    /// The weight halves with each day of age.
    fn new(value: f64, age_days: f64) -> Self {
        Self { value, weight: (-age_days).exp2() }
    }
}

impl History<'_> {
    /// Returns CODECO's week, from a profile that has recorded each step.
    pub(super) fn week(&self, version: Version) -> Option<Week> {
        let time_of = |step: usize| WallTime((step * self.trace.step_minutes) as u64 * 60_000);
        let steps = self.trace.steps(self.days.clone());
        let Service { cpu, memory, .. } = self.service;
        let sample_of = |step: usize| Some((time_of(step), amounts(cpu.at(step)?, memory.at(step)?)));
        let mut samples = steps.clone().filter_map(sample_of);
        let (time, used) = samples.next()?;
        let mut profile = UsageProfile::new(HOUR_MS_DEFAULT, time, version, used);
        for (time, used) in samples {
            profile.record(time, version, used);
        }
        profile.week(time_of(steps.end))
    }

    /// Returns the highest use.
    pub(super) fn peak(&self) -> Option<Use> {
        let highest = |series| self.known(series, self.days.clone()).max();
        Some(amounts(highest(&self.service.cpu)?, highest(&self.service.memory)?))
    }

    /// Returns VPA's target: a percentile of all samples of CPU, and of each day's peak of memory.
    pub(super) fn vpa(&self) -> Option<Use> {
        let steps = self.trace.steps(self.days.clone());
        let day_steps = self.trace.steps(0..1).len() as f64;
        let cpu = steps.clone().filter_map(|step| {
            Some(Weighted::new(self.service.cpu.at(step)?.into(), (steps.end - step) as f64 / day_steps))
        });
        let memory = self.days.clone().filter_map(|day| {
            let peak = self.known(&self.service.memory, day..day + 1).max()?;
            Some(Weighted::new(f64::from(peak) * MIB as f64, (self.days.end - day) as f64))
        });
        let target = Use {
            cpu: MilliCpu(vpa_percentile(cpu.collect(), VPA_FIRST_BUCKET_MILLICORES)?),
            memory: Bytes(vpa_percentile(memory.collect(), VPA_FIRST_BUCKET_BYTES)?),
        };
        Some(target.percent(VPA_MARGIN_PERCENT).max_each(VPA_MIN))
    }

    /// Returns KRR's recommendation. Its percentile is Prometheus', which interpolates between two samples.
    pub(super) fn krr(&self) -> Option<Use> {
        let mut samples: Vec<u32> = self.known(&self.service.cpu, self.days.clone()).collect();
        samples.sort_unstable();
        let rank = KRR_PERCENTILE * samples.len().checked_sub(1)? as f64;
        let below = f64::from(samples[rank.floor() as usize]);
        let above = f64::from(samples[rank.ceil() as usize]);
        let cpu = MilliCpu((below + (above - below) * rank.fract()).ceil() as u64);
        Some(Use { cpu, memory: self.peak()?.percent(KRR_MEMORY_PERCENT).memory }.max_each(KRR_MIN))
    }

    fn known(&self, series: &Series, days: Range<usize>) -> impl Iterator<Item = u32> {
        self.trace.steps(days).filter_map(|step| series.at(step))
    }
}

/// Returns the end of the bucket in which the percentile lies. Each bucket is wider than the one before.
fn vpa_percentile(mut samples: Vec<Weighted>, first_bucket: f64) -> Option<u64> {
    samples.sort_unstable_by(|one, other| one.value.total_cmp(&other.value));
    let threshold = VPA_PERCENTILE * samples.iter().map(|sample| sample.weight).sum::<f64>();
    let mut weight_so_far = 0.0;
    let sample = samples.iter().find(|sample| {
        weight_so_far += sample.weight;
        weight_so_far >= threshold
    })?;
    let ratio = 1.0 + VPA_BUCKET_GROWTH;
    let bucket = (sample.value * VPA_BUCKET_GROWTH / first_bucket + 1.0).log(ratio).floor();
    Some((first_bucket * (ratio.powf(bucket + 1.0) - 1.0) / VPA_BUCKET_GROWTH) as u64)
}
