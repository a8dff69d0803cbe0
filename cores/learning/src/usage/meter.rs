//! Turns the readings of one copy into its use.
//!
//! A profile's samples always span the same time, however often the node looks. Shorter spans have higher peaks,
//! so otherwise trimming a copy would make it look busier.

use codeco_protocol::units::{Bytes, Micros, MilliCpu};
use codeco_protocol::usage::{Measured, Reading, Use};

/// Readings that are closer together give no sample, because the kernel counts CPU time in ticks.
const SPAN_MIN: Micros = Micros::from_millis(40);
/// A copy that was killed for memory wanted at least this much, in per cent of what it had.
const KILLED_PERCENT: u64 = 125;
/// A span counts as whole from this share on, in per cent, because timers are not exact.
const WHOLE_SPAN_PERCENT: u64 = 90;

/// The use of a copy between two readings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sample {
    /// The time between the readings.
    pub span: Micros,
    /// The CPU that it used.
    pub cpu: MilliCpu,
    /// The CPU that its limit denied it, if the runtime tells.
    pub throttled: Option<MilliCpu>,
}

impl Sample {
    /// Returns `None` if a counter has fallen, or too little time has passed.
    #[must_use]
    pub fn between(earlier: &Reading, later: &Reading) -> Option<Self> {
        let span = later.at.since(earlier.at);
        if span < SPAN_MIN || has_fallen(earlier, later) {
            return None;
        }
        let rate = |from: Micros, to: Micros| {
            MilliCpu(to.saturating_sub(from).0.saturating_mul(1_000).saturating_add(span.0 / 2) / span.0)
        };
        let throttled = earlier.throttled_time.zip(later.throttled_time).map(|(from, to)| rate(from, to));
        Some(Self { span, cpu: rate(earlier.cpu_time, later.cpu_time), throttled })
    }

    /// Returns the CPU that the copy wanted. Throttled use alone would look like low demand.
    ///
    /// The kernel adds the throttled time of all cores, so the result is capped at the node's `capacity`.
    #[must_use]
    pub fn demand(&self, capacity: MilliCpu) -> MilliCpu {
        (self.cpu + self.throttled.unwrap_or_default()).min(capacity).max(self.cpu)
    }
}

fn has_fallen(earlier: &Reading, later: &Reading) -> bool {
    later.at < earlier.at
        || later.cpu_time < earlier.cpu_time
        || earlier.throttled_time.zip(later.throttled_time).is_some_and(|(from, to)| to < from)
}

/// The readings of one copy under one token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meter {
    latest: Reading,
    /// The reading with which `recent` ended.
    recent_end: Reading,
    recent: Option<Sample>,
    /// The reading with which the profile's next sample begins.
    sample_start: Reading,
    /// The most memory that the copy has wanted since `sample_start`.
    sample_memory: Bytes,
    cpu_peak: Option<MilliCpu>,
    memory_peak: Bytes,
}

fn peak_of(reading: &Reading) -> Bytes {
    reading.working_set.max(reading.memory_peak.unwrap_or_default())
}

impl Meter {
    /// Starts with a copy's first reading.
    #[must_use]
    pub fn new(reading: Reading) -> Self {
        Self {
            latest: reading,
            recent_end: reading,
            recent: None,
            sample_start: reading,
            sample_memory: peak_of(&reading),
            cpu_peak: None,
            memory_peak: peak_of(&reading),
        }
    }

    /// Adds a reading. `memory_limit` is the copy's, if it has one.
    pub fn read(&mut self, reading: Reading, memory_limit: Option<Bytes>) {
        self.memory_peak = self.memory_peak.max(peak_of(&reading));
        self.sample_memory = self.sample_memory.max(peak_of(&reading));
        if self.latest.memory_kills.zip(reading.memory_kills).is_some_and(|(from, to)| to > from) {
            // The rise that ended in the kill may lie between two readings.
            let reached = self.memory_peak.max(memory_limit.unwrap_or_default());
            self.sample_memory = Bytes(reached.0.saturating_mul(KILLED_PERCENT) / 100);
        }
        if has_fallen(&self.latest, &reading) {
            self.recent = None;
            self.recent_end = reading;
            self.sample_start = reading;
        } else if let Some(sample) = Sample::between(&self.recent_end, &reading) {
            self.recent = Some(sample);
            self.recent_end = reading;
            self.cpu_peak = self.cpu_peak.max(Some(sample.cpu));
        }
        self.latest = reading;
    }

    /// Returns the demand for the profile and its span, once `span` has passed since the last.
    pub fn take_demand(&mut self, span: Micros, capacity: MilliCpu) -> Option<(Use, Micros)> {
        let sample = Sample::between(&self.sample_start, &self.latest)?;
        if sample.span.0.saturating_mul(100) < span.0.saturating_mul(WHOLE_SPAN_PERCENT) {
            return None;
        }
        self.sample_start = self.latest;
        let memory = std::mem::take(&mut self.sample_memory).max(self.latest.working_set);
        Some((Use { cpu: sample.demand(capacity), memory }, sample.span))
    }

    /// The use between the last two readings.
    #[must_use]
    pub fn recent(&self) -> Option<Sample> {
        self.recent
    }

    /// Returns the true use, as users are shown it.
    #[must_use]
    pub fn measured(&self) -> Measured {
        Measured {
            cpu: self.recent.map(|sample| sample.cpu),
            throttled: self.recent.and_then(|sample| sample.throttled),
            working_set: self.latest.working_set,
            memory_peak: self.memory_peak,
            cpu_peak: self.cpu_peak,
            cpu_time: self.latest.cpu_time,
            throttled_time: self.latest.throttled_time,
            memory_kills: self.latest.memory_kills,
        }
    }
}
