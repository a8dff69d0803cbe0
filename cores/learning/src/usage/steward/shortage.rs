//! The copies that must move or end because their node cannot give them what they use.

use std::cmp::Reverse;

use codeco_placement::ledger::CopyNeed;
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu};
use codeco_protocol::usage::Use;

use super::{Pace, Room, Shortage, StewardNote, StewardOutput, Subject, rounded_up};

/// A resource is nearly all in use above this share of the capacity, in per cent.
const FULL_PERCENT: u64 = 90;
/// Looks in a row after which a busy node gives up a copy, and after which a copy that fits again stays.
const LOOKS_IN_A_ROW: u32 = 3;
/// A copy's move relieves a node only if it exceeds its promise by this share of the node's CPU, in per cent.
const CPU_EXCESS_PERCENT_MIN: u64 = 1;
/// The time after which a copy that was evicted and still runs is evicted again.
const EVICT_AGAIN_AFTER: Micros = Micros::from_secs(30);

/// The state of a copy that should move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Outgrowth {
    shortage: Shortage,
    /// It only grows, so that the lead is told seldom.
    needs: Use,
    /// Looks in a row at which the copy has fitted again.
    calm_looks: u32,
}

fn is_full(used: u64, capacity: u64) -> bool {
    capacity > 0 && used.saturating_mul(100) > capacity.saturating_mul(FULL_PERCENT)
}

impl Subject<'_> {
    /// Returns what counts for a copy whose use is unknown.
    fn assumed(&self) -> Use {
        if self.copy.is_running { self.promise } else { Use::default() }
    }

    fn cpu(&self) -> Option<MilliCpu> {
        self.seen.and_then(|seen| seen.cpu)
    }

    fn cpu_excess(&self) -> MilliCpu {
        let is_trimmed = self.copy.is_running && self.promise.cpu < self.copy.request.cpu;
        self.cpu().filter(|_| is_trimmed).unwrap_or_default().saturating_sub(self.promise.cpu)
    }

    fn has_trimmed_memory(&self) -> bool {
        self.promise.memory < self.copy.request.memory
    }

    fn is_outgrown_for(&self, shortage: Shortage) -> bool {
        self.watched.outgrown.is_some_and(|outgrown| outgrown.shortage == shortage)
    }

    /// Returns the memory that it may use within the next looks.
    fn expected_memory(&self, elapsed: Micros, pace: Pace) -> Bytes {
        let Some(used) = self.watched.working_set else { return self.assumed().memory };
        // A look out of turn must not turn a small step into a steep rise.
        let span = u128::from(elapsed.max(pace.watch()).0);
        // Two looks must be foreseen: one to notice, and one for the copy to end. The second counts only for a rise that
        // has lasted, because a single step, such as loading a data set, is no reason to lose that data.
        let lasting = self.watched.memory_rise.min(self.watched.earlier_memory_rise);
        let rise = u128::from((self.watched.memory_rise + lasting).0) * u128::from(pace.watch().0) / span;
        let expected = used + Bytes(u64::try_from(rise).unwrap_or(u64::MAX));
        // A copy that rises within its promise is mostly starting, and stops there.
        let ceiling =
            if used <= self.promise.memory { Some(self.promise.memory) } else { self.copy.limits.memory };
        ceiling.map_or(expected, |ceiling| expected.min(ceiling)).max(used)
    }
}

pub(super) fn is_cpu_busy(room: &Room, subjects: &[Subject<'_>]) -> bool {
    let used: MilliCpu = subjects.iter().map(|it| it.cpu().unwrap_or(it.assumed().cpu)).sum();
    is_full((used + room.foreign.cpu).0, room.capacity.cpu.0)
}

/// Returns the copies that should move.
pub(super) fn find_outgrown(
    room: &Room,
    busy_looks: u32,
    subjects: &mut [Subject<'_>],
    out: &mut Vec<StewardOutput>,
) -> Vec<CopyNeed> {
    let excess_min = MilliCpu(room.capacity.cpu.0 / 100 * CPU_EXCESS_PERCENT_MIN);
    let above_promise = subjects.iter().filter(|it| it.cpu_excess() > excess_min);
    // The copy that was chosen stays chosen, or two that take turns would both be moved.
    let chosen = above_promise
        .max_by_key(|it| (it.is_outgrown_for(Shortage::Cpu), it.cpu_excess()))
        .filter(|it| busy_looks >= if it.is_outgrown_for(Shortage::Cpu) { 1 } else { LOOKS_IN_A_ROW })
        .map(|it| it.replica);
    let mut outgrown = Vec::new();
    for subject in subjects {
        let mut need = subject.watched.need();
        let lacks_memory =
            subject.copy.is_running && subject.has_trimmed_memory() && need.memory > subject.promise.memory;
        let lacks_cpu = chosen == Some(subject.replica);
        if lacks_cpu {
            need.cpu = need.cpu.max(subject.seen.and_then(|seen| seen.demand).unwrap_or_default());
        }
        let shortage = lacks_memory.then_some(Shortage::Memory).or(lacks_cpu.then_some(Shortage::Cpu));
        let needs = rounded_up(need).max_each(subject.promise);
        subject.watched.outgrown = match (shortage, subject.watched.outgrown) {
            (Some(shortage), Some(known)) => {
                Some(Outgrowth { shortage, needs: needs.max_each(known.needs), calm_looks: 0 })
            }
            (Some(shortage), None) => {
                let note = StewardNote::Outgrown { shortage, needs, promise: subject.promise };
                out.push(StewardOutput::Note(subject.replica.clone(), note));
                Some(Outgrowth { shortage, needs, calm_looks: 0 })
            }
            (None, Some(known)) => Some(Outgrowth { calm_looks: known.calm_looks + 1, ..known })
                .filter(|known| known.calm_looks < LOOKS_IN_A_ROW),
            (None, None) => None,
        };
        if let Some(Outgrowth { needs, .. }) = subject.watched.outgrown {
            outgrown.push(CopyNeed {
                replica: subject.replica.clone(),
                token: subject.copy.token,
                amount: needs,
            });
        }
    }
    outgrown
}

/// Evicts as few copies as keep the node's memory from running short.
pub(super) fn evict(
    now: BootTime,
    pace: Pace,
    elapsed: Micros,
    room: &Room,
    subjects: &mut [Subject<'_>],
    out: &mut Vec<StewardOutput>,
) {
    let is_ending = |it: &Subject<'_>| it.watched.evicted.is_some_and(|at| now.since(at) < EVICT_AGAIN_AFTER);
    let staying = subjects.iter().filter(|it| !is_ending(it));
    let mut expected =
        room.foreign.memory + staying.map(|it| it.expected_memory(elapsed, pace)).sum::<Bytes>();
    let excess =
        |it: &Subject<'_>| it.watched.working_set.unwrap_or_default().saturating_sub(it.promise.memory);
    let mut candidates: Vec<&mut Subject<'_>> = subjects
        .iter_mut()
        .filter(|it| it.has_trimmed_memory() && excess(it) > Bytes::ZERO && !is_ending(it))
        .collect();
    candidates.sort_by_key(|it| Reverse(excess(it)));
    for subject in candidates {
        if !is_full(expected.0, room.capacity.memory.0) {
            return;
        }
        let note = StewardNote::Evicted {
            used: subject.watched.working_set.unwrap_or_default(),
            promise: subject.promise.memory,
            expected,
            capacity: room.capacity.memory,
        };
        out.push(StewardOutput::Evict { replica: subject.replica.clone(), token: subject.copy.token, note });
        subject.watched.evicted = Some(now);
        expected = expected.saturating_sub(subject.expected_memory(elapsed, pace));
    }
}
