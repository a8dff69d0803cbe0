//! A sampling profiler for the CPU time that each kind of event takes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::world::Event;

/// One event in this many is timed.
const MEASURED_EVERY: u64 = 16;

/// The cost of one kind of event.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct EventCost {
    /// Number of events.
    pub events: u64,
    /// Total time in seconds, estimated from the timed events.
    pub seconds: f64,
}

/// Counts events by kind and times a sample of them.
#[derive(Debug, Default)]
pub(crate) struct Profiler {
    on: bool,
    seen: u64,
    // For each kind: the number of events, the number of timed events, and their total time.
    kinds: BTreeMap<&'static str, (u64, u64, Duration)>,
}

impl Profiler {
    pub(crate) fn turn_on(&mut self) {
        self.on = true;
    }

    /// Counts an event before it is handled. Returns its kind and start time if it is to be timed.
    pub(crate) fn before(&mut self, event: &Event) -> Option<(&'static str, Instant)> {
        if !self.on {
            return None;
        }
        let kind = event.kind();
        self.seen += 1;
        self.kinds.entry(kind).or_default().0 += 1;
        self.seen.is_multiple_of(MEASURED_EVERY).then(|| (kind, Instant::now()))
    }

    pub(crate) fn after(&mut self, begun: Option<(&'static str, Instant)>) {
        let Some((kind, begun)) = begun else { return };
        let totals = self.kinds.entry(kind).or_default();
        totals.1 += 1;
        totals.2 += begun.elapsed();
    }

    /// Returns the cost of each kind, most expensive first.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn costs(&self) -> Vec<(&'static str, EventCost)> {
        let cost = |(kind, (events, measured, took)): (&&'static str, &(u64, u64, Duration))| {
            let each = took.as_secs_f64() / (*measured).max(1) as f64;
            (*kind, EventCost { events: *events, seconds: each * *events as f64 })
        };
        let mut costs: Vec<_> = self.kinds.iter().map(cost).collect();
        costs.sort_by(|a, b| b.1.seconds.total_cmp(&a.1.seconds));
        costs
    }
}
