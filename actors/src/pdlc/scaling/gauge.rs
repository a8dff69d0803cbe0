//! Turns the samples of a service's copies into its load. It uses no clock and no socket.
//!
//! A copy that starts burns CPU for no caller, so of an unready one only a served counter counts: it may get requests
//! before it is ready. A sum that lacks a part is a lower bound.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{ScalingFault, ScalingProblem};
use codeco_protocol::ids::NodeId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use serde::{Deserialize, Serialize};

/// Samples that are closer together give no rate, because the kernel counts CPU time in ticks.
const SPAN_MIN: Micros = Micros::from_millis(40);
/// Time for which a sample may be given again. A kubelet measures every 10 to 15 s.
const REPEATED_FOR_MAX: Micros = Micros::from_secs(90);

/// A node's answer to one probe.
pub(super) type Sampled = Result<Sample, ScalingProblem>;

/// One measurement. It travels as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sample {
    /// Its time since the boot of its node.
    pub(super) at: Micros,
    pub(super) amount: Amount,
    /// True if a channel has an open connection to the service.
    pub(super) has_connections: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Amount {
    Level(f64),
    /// Its rise in a second is the load. `denied` counts the CPU time that a limit has held back.
    Counter {
        total: f64,
        denied: f64,
    },
}

impl Sample {
    pub(super) fn of(at: BootTime, amount: Amount) -> Self {
        Self { at: Micros(at.0), amount, has_connections: false }
    }
}

/// The origin of samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Source {
    pub(super) node: NodeId,
    /// The index and the token of a copy; `None` for all copies of the node together.
    pub(super) copy: Option<(u32, Token)>,
}

/// The load of a service, in the unit of its signal.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Load {
    /// `None` if nothing is known.
    pub(super) amount: Option<f64>,
    /// False if the true load may be higher.
    pub(super) is_whole: bool,
    /// The cause of a gap, unless it closes by itself.
    pub(super) problem: Option<ScalingProblem>,
    pub(super) has_connections: bool,
}

impl Load {
    pub(super) fn whole(amount: f64) -> Self {
        Self { amount: Some(amount), is_whole: true, ..Self::default() }
    }

    pub(super) fn unknown(problem: ScalingProblem) -> Self {
        Self { problem: Some(problem), ..Self::default() }
    }
}

#[derive(Debug, Clone, Copy)]
struct Known {
    sample: Sample,
    /// The lead's time at which the sample first came.
    seen_at: BootTime,
    /// The load that ended with the sample.
    load: Option<f64>,
    /// True if the source has begun to serve since the last reading.
    is_new: bool,
}

/// The last samples of one service.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    /// `None` for a source that was asked, and has never answered.
    known: BTreeMap<Source, Option<Known>>,
    read_at: Option<BootTime>,
    /// The sources that are not ready, and need not answer.
    pub(super) unready: BTreeSet<Source>,
}

impl Gauge {
    /// Returns `true` if this source has not been asked for its first sample.
    pub(super) fn lacks(&self, source: &Source) -> bool {
        !self.known.contains_key(source)
    }

    /// Takes the first sample of a source that has just begun to serve.
    pub(super) fn begin(&mut self, now: BootTime, source: Source, sample: Option<Sample>) {
        self.known
            .insert(source, sample.map(|sample| Known { sample, seen_at: now, load: None, is_new: true }));
    }

    /// Takes the answers of all sources. A problem's message names its source.
    pub(super) fn read(&mut self, now: BootTime, answers: Vec<(Source, Sampled)>) -> Load {
        let interval = self.read_at.replace(now).map(|before| now.since(before));
        self.known.retain(|known, _| answers.iter().any(|(source, _)| source == known));
        let (unready, answers): (Vec<_>, Vec<_>) =
            answers.into_iter().partition(|(source, _)| self.unready.contains(source));
        let count = answers.len();
        let mut load = Load { is_whole: count > 0, ..Load::default() };
        let mut problems = Vec::new();
        for (source, answer) in answers {
            load.has_connections |= answer.as_ref().is_ok_and(|sample| sample.has_connections);
            match answer.and_then(|sample| self.load_of(now, interval, source, sample)) {
                Ok(Some(part)) => *load.amount.get_or_insert(0.0) += part,
                Ok(None) => load.is_whole = false,
                Err(problem) => problems.push(problem),
            }
        }
        for (source, answer) in unready {
            let Some(sample) = answer.ok().filter(|sample| sample.amount.is_counter()) else {
                self.known.remove(&source);
                continue;
            };
            let part = self.load_of(now, interval, source, sample).ok().flatten();
            load.amount = load.amount.map(|amount| amount + part.unwrap_or(0.0));
        }
        load.is_whole &= problems.is_empty();
        let failed = problems.len();
        load.problem = problems.into_iter().next().map(|first| match first.reason {
            ScalingFault::SignalMissing if failed < count => {
                ScalingFault::SignalPartial.because(first.message)
            }
            _ => first,
        });
        load
    }

    /// Returns `None` until a counter has two samples.
    fn load_of(
        &mut self,
        now: BootTime,
        interval: Option<Micros>,
        source: Source,
        sample: Sample,
    ) -> Result<Option<f64>, ScalingProblem> {
        let earlier = self.known.get(&source).copied().flatten().filter(|known| known.sample.at <= sample.at);
        let span = earlier.map_or(Micros::ZERO, |known| sample.at.saturating_sub(known.sample.at));
        let is_repeat =
            |known: &Known| span < SPAN_MIN && (span == Micros::ZERO || known.sample.amount.is_counter());
        if let Some(known) = earlier.filter(is_repeat) {
            if now.since(known.seen_at) > REPEATED_FOR_MAX {
                return Err(
                    ScalingFault::SignalStale.because("a node repeats a sample that is over 90 s old")
                );
            }
            return Ok(match sample.amount {
                Amount::Level(level) => Some(level),
                // A copy that became ready a moment ago has had next to none of the load.
                Amount::Counter { .. } => {
                    known.load.or((known.is_new && span > Micros::ZERO && interval.is_some()).then_some(0.0))
                }
            });
        }
        let load = match (sample.amount, earlier.map(|known| known.sample.amount)) {
            (Amount::Level(level), _) => Some(level),
            // A counter that has fallen has started anew or has lost a series. Its rise is unknown in both cases.
            (
                Amount::Counter { total, denied },
                Some(Amount::Counter { total: before, denied: denied_before }),
            ) if total >= before => {
                let used = total - before;
                // The kernel adds up the throttled time of all cores, so it may be many times the true lack.
                let wanted = used + (denied - denied_before).clamp(0.0, used);
                // The others had the whole load before a newcomer served, so its part is spread over the interval too.
                let is_new = earlier.is_some_and(|known| known.is_new);
                let span = span.max(interval.filter(|_| is_new).unwrap_or_default());
                Some(wanted / (span.as_f64() / 1e6))
            }
            (Amount::Counter { .. }, _) => None,
        };
        self.known.insert(source, Some(Known { sample, seen_at: now, load, is_new: false }));
        Ok(load)
    }
}

impl Amount {
    fn is_counter(self) -> bool {
        matches!(self, Self::Counter { .. })
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime(0) + Micros::from_secs(seconds)
    }

    fn source(index: u32) -> Source {
        Source { node: MemberId(1), copy: Some((index, Token::default())) }
    }

    fn counter(seconds: u64, total: f64) -> Sample {
        Sample::of(at(seconds), Amount::Counter { total, denied: 0.0 })
    }

    /// Reads one counter of each copy.
    fn read(gauge: &mut Gauge, seconds: u64, totals: &[f64]) -> Load {
        let answers = (0..).zip(totals).map(|(index, total)| (source(index), Ok(counter(seconds, *total))));
        gauge.read(at(seconds), answers.collect())
    }

    #[test]
    fn counters_give_rates_and_a_reset_gives_a_lower_bound_for_one_reading() {
        let mut gauge = Gauge::default();
        assert_eq!(read(&mut gauge, 0, &[9_000.0, 9_000.0]), Load::default());
        assert_eq!(read(&mut gauge, 60, &[9_600.0, 9_060.0]), Load::whole(11.0));
        assert_eq!(
            read(&mut gauge, 120, &[10_200.0, 8_000.0]),
            Load { amount: Some(10.0), ..Load::default() }
        );
        assert_eq!(read(&mut gauge, 180, &[10_800.0, 8_060.0]), Load::whole(11.0));
    }

    #[test]
    fn steady_load_looks_steady_while_a_new_copy_takes_half_of_it() {
        let mut gauge = Gauge::default();
        read(&mut gauge, 0, &[0.0]);
        // Its start has burnt much, and from second 30 on each copy has 5 of the 10 a second.
        gauge.begin(at(30), source(1), Some(counter(30, 5_000.0)));
        assert_eq!(read(&mut gauge, 60, &[450.0, 5_150.0]), Load::whole(10.0));
        assert_eq!(read(&mut gauge, 120, &[750.0, 5_450.0]), Load::whole(10.0));
    }

    #[test]
    fn requests_that_an_unready_copy_serves_count_and_its_silence_does_not() {
        let mut gauge = Gauge { unready: [source(1)].into(), ..Gauge::default() };
        read(&mut gauge, 0, &[0.0, 0.0]);
        assert_eq!(read(&mut gauge, 60, &[300.0, 300.0]), Load::whole(10.0));
        let silent = Err(ScalingFault::SignalMissing.because("no answer"));
        let answers = vec![(source(0), Ok(counter(120, 900.0))), (source(1), silent)];
        assert_eq!(gauge.read(at(120), answers), Load::whole(10.0));
    }

    #[test]
    fn silent_copy_makes_the_load_partial_and_silence_of_all_makes_it_missing() {
        let silent = || Err(ScalingFault::SignalMissing.because("web-1: no answer"));
        let level = Ok(Sample::of(at(0), Amount::Level(3.0)));
        let partial = Gauge::default().read(at(0), vec![(source(0), level), (source(1), silent())]);
        assert_eq!((partial.amount, partial.is_whole), (Some(3.0), false));
        assert_eq!(partial.problem.unwrap().reason, ScalingFault::SignalPartial);
        let missing = Gauge::default().read(at(0), vec![(source(1), silent())]);
        assert_eq!((missing.amount, missing.problem.unwrap().reason), (None, ScalingFault::SignalMissing));
        assert_eq!(Gauge::default().read(at(0), Vec::new()), Load::default(), "no ready copy is not no load");
    }

    #[test]
    fn repeated_sample_stands_for_a_while_and_is_then_stale() {
        let mut gauge = Gauge::default();
        read(&mut gauge, 0, &[0.0]);
        read(&mut gauge, 60, &[60.0]);
        let mut repeat = |now| gauge.read(at(now), vec![(source(0), Ok(counter(60, 60.0)))]);
        assert_eq!(repeat(120), Load::whole(1.0));
        assert_eq!(repeat(180).problem.unwrap().reason, ScalingFault::SignalStale);
    }

    #[test]
    fn throttled_time_counts_as_load_up_to_the_used_time() {
        let mut gauge = Gauge::default();
        read(&mut gauge, 0, &[0.0]);
        let throttled = Sample::of(at(60), Amount::Counter { total: 30.0, denied: 400.0 });
        assert_eq!(gauge.read(at(60), vec![(source(0), Ok(throttled))]), Load::whole(1.0));
    }
}
