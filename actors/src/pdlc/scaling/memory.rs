//! The stored form of a scaler's history: a line of JSON, and then the core's own bytes.

use std::collections::VecDeque;

use codeco_learning::scaling::{History, STEPS_PER_DAY, Scaler, Situation};
use serde::{Deserialize, Serialize};

/// Maximum number of changes of the count that are kept for the plot.
const COUNTS_MAX: usize = 1_024;
/// Number of steps that are carried over to another `perReplica`. No history is longer.
const RESCALED_STEPS_MAX: u64 = 14 * STEPS_PER_DAY;

/// The numbers of replicas, each with the step from which it held, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts(VecDeque<(u64, u32)>);

impl Counts {
    pub(super) fn note(&mut self, step: u64, count: u32) {
        while self.0.back().is_some_and(|(last, _)| *last > step) {
            self.0.pop_back();
        }
        if self.0.back().is_none_or(|(_, last)| *last != count) {
            self.0.push_back((step, count));
        }
        self.0.drain(..self.0.len().saturating_sub(COUNTS_MAX));
    }

    /// Returns the highest count from step `first` until before `end`.
    pub(super) fn highest(&self, first: u64, end: u64) -> Option<u32> {
        let begun = self.0.partition_point(|(step, _)| *step <= first).saturating_sub(1);
        self.0.iter().skip(begun).take_while(|(step, _)| *step < end).map(|(_, count)| *count).max()
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Head {
    /// The bits of the number, which its digits in JSON might not give back exactly.
    per_replica_bits: u64,
    counts: Counts,
}

/// All that a scaler needs to go on.
#[derive(Debug, Clone)]
pub(super) struct Memory {
    /// The load that the history counts as one.
    pub(super) per_replica: f64,
    pub(super) counts: Counts,
    pub(super) history: History,
}

impl Memory {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let head = Head { per_replica_bits: self.per_replica.to_bits(), counts: self.counts.clone() };
        [serde_json::to_vec(&head).unwrap_or_default(), b"\n".to_vec(), self.history.to_bytes()].concat()
    }

    /// Returns `None` for damaged bytes.
    pub(super) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (head, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')?);
        let Head { per_replica_bits, counts } = serde_json::from_slice(head).ok()?;
        let per_replica = f64::from_bits(per_replica_bits);
        let history = History::from_bytes(&rest[1..]).ok()?;
        (per_replica.is_normal() && per_replica > 0.0 && counts.0.len() <= COUNTS_MAX).then_some(Self {
            per_replica,
            counts,
            history,
        })
    }

    /// Rebuilds the core, for replicas that serve `per_replica` each. That takes long enough to need its own thread.
    pub(super) fn restore(&self, per_replica: f64, situation: &Situation) -> Scaler {
        if per_replica == self.per_replica {
            return Scaler::from_history(&self.history, situation);
        }
        let earlier = Scaler::from_history(&self.history, situation);
        let mut scaler = Scaler::new();
        earlier.start_steps().into_iter().for_each(|steps| scaler.note_start(steps));
        let last = self.history.last_step().unwrap_or(0);
        for step in last.saturating_sub(RESCALED_STEPS_MAX)..=last {
            if let Some(load) = self.history.load_at(step) {
                scaler.step(step, Some(load * self.per_replica / per_replica), situation);
            }
        }
        scaler
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::ScalingMode;

    use super::*;

    #[test]
    fn stored_loads_keep_their_meaning_when_a_replica_serves_twice_as_much() {
        let situation =
            Situation { count: 5, ready: 5, floor: 1, ceiling: 9, target: 0.8, mode: ScalingMode::Ahead };
        let mut scaler = Scaler::new();
        for step in 100..110 {
            scaler.step(step, Some(4.0), &situation);
        }
        let bytes = Memory { per_replica: 0.1, counts: Counts::default(), history: scaler.history().clone() }
            .to_bytes();
        let memory = Memory::from_bytes(&bytes).unwrap();
        for (per_replica, load) in [(0.1, 4.0), (0.2, 2.0)] {
            let restored = memory.restore(per_replica, &situation).history().load_at(105).unwrap();
            assert!((restored / load - 1.0).abs() < 0.05, "{restored} for {load}");
        }
        assert!((0..bytes.len()).all(|len| Memory::from_bytes(&bytes[..len]).is_none()));
    }

    #[test]
    fn span_of_the_plot_has_the_highest_count_that_held_in_it() {
        let mut counts = Counts::default();
        [(10, 2), (11, 2), (14, 5), (15, 3)].into_iter().for_each(|(step, count)| counts.note(step, count));
        let spans = [(0, 10), (8, 12), (12, 16), (16, 20)].map(|(first, end)| counts.highest(first, end));
        assert_eq!(spans, [None, Some(2), Some(5), Some(3)]);
    }
}
