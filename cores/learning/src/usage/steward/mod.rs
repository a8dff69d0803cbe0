//! The steward of a node's room. It keeps the promises of the copies that are admitted by use in step with that
//! use, so that those who kept their request never suffer for them.
//!
//! A growing copy meets three steps. Its promise grows into the free resources (`promises`). If that is not enough
//! it has outgrown the node, and the lead moves it. If memory runs short before then, it is evicted (`shortage`).
//!
//! Contract for the shell: call [`Steward::look`] with a [`Room`] that shows the effects of the last call, and carry
//! out the outputs in order. A lost `Resize` or `Evict` is repeated. A ledger that has restarted needs
//! [`Steward::outgrown`] again.

mod daily_mean;
mod promises;
mod shortage;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use codeco_placement::ledger::CopyNeed;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Bytes, Micros, MilliCpu};
use codeco_protocol::usage::{MIB, Use, Week};

use super::{HeldCopy, Pace, Room};
use daily_mean::DailyMean;

/// A copy needs this much memory, in per cent of its working set.
const MEMORY_NEED_PERCENT: u64 = 115;

/// The direction in which a steward changes promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trimming {
    /// They follow the use.
    Allowed,
    /// They return to the requests, as room allows: learning is not on, or the node cannot protect neighbours.
    Undone,
}

/// The measurements and the week of one copy at a look.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed {
    /// The CPU that it has lately used.
    pub cpu: Option<MilliCpu>,
    /// The CPU that it has lately wanted, which throttling makes more.
    pub demand: Option<MilliCpu>,
    /// Its working set.
    pub working_set: Option<Bytes>,
    /// The week of its service.
    pub week: Option<Arc<Week>>,
}

impl Observed {
    /// Describes a copy that uses `used` and is not throttled.
    #[must_use]
    pub fn using(used: Use, week: Option<Arc<Week>>) -> Self {
        Self { cpu: Some(used.cpu), demand: Some(used.cpu), working_set: Some(used.memory), week }
    }
}

/// An effect for the shell to carry out, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StewardOutput {
    /// The ledger's input `Resize`.
    Resize(CopyNeed),
    /// The ledger's input `Outgrown`. It comes only when the list changes.
    Outgrown(Vec<CopyNeed>),
    /// End the copy at once.
    Evict {
        /// The replica.
        replica: ReplicaId,
        /// The copy's token.
        token: Token,
        /// The reason.
        note: StewardNote,
    },
    /// An event about a replica.
    Note(ReplicaId, StewardNote),
}

/// The resource that a node cannot give a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// The node's CPU is nearly all in use.
    Cpu,
    /// The node's memory is all promised.
    Memory,
}

/// The reason for a steward's step. `Display` gives it as a sentence about the copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StewardNote {
    /// Its promise has shrunk, because a whole week shows that it needs less.
    Lowered {
        /// The former promise.
        from: Use,
        /// The new one.
        to: Use,
    },
    /// Its promise has grown, because it or its service uses more.
    Raised {
        /// The former promise.
        from: Use,
        /// The new one.
        to: Use,
    },
    /// Its promise returns to its request, because its use is not known or may not count.
    Restored {
        /// The former promise.
        from: Use,
        /// The new one.
        to: Use,
    },
    /// It should move.
    Outgrown {
        /// The resource that is short.
        shortage: Shortage,
        /// Its need.
        needs: Use,
        /// Its promise.
        promise: Use,
    },
    /// It is ended, because the node's memory is about to be short.
    Evicted {
        /// Its working set.
        used: Bytes,
        /// Its promise.
        promise: Bytes,
        /// The memory that the node is expected to need within the next looks.
        expected: Bytes,
        /// The node's memory.
        capacity: Bytes,
    },
}

impl fmt::Display for StewardNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let change = |from: &Use, to: &Use| {
            let cpu = (from.cpu != to.cpu).then(|| format!("{} of CPU in place of {}", to.cpu, from.cpu));
            let memory = (from.memory != to.memory)
                .then(|| format!("{} of memory in place of {}", to.memory, from.memory));
            cpu.into_iter().chain(memory).collect::<Vec<_>>().join(", and ")
        };
        match self {
            Self::Lowered { from, to } => {
                write!(
                    f,
                    "its reservation is {}: a week of usage shows that this is enough",
                    change(from, to)
                )
            }
            Self::Raised { from, to } => {
                write!(f, "its reservation is {}: it is expected to use more than before", change(from, to))
            }
            Self::Restored { from, to } => write!(
                f,
                "its reservation is {}: its request applies, because less than a week of usage is known, or its \
                 node does not measure or learn",
                change(from, to)
            ),
            Self::Outgrown { shortage: Shortage::Cpu, needs, promise } => write!(
                f,
                "it needs {} of CPU and has {} reserved, and its node's CPU is nearly all in use: it moves if \
                 it may run beside a successor, and another node has capacity",
                needs.cpu, promise.cpu
            ),
            Self::Outgrown { shortage: Shortage::Memory, needs, promise } => write!(
                f,
                "it needs {} of memory and has {} reserved, and its node has no more to reserve: it moves if it \
                 may run beside a successor, and another node has capacity",
                needs.memory, promise.memory
            ),
            Self::Evicted { used, promise, expected, capacity } => write!(
                f,
                "it uses {used} of memory and has {promise} reserved, and at this rate its node is about to \
                 need {expected} of its {capacity}: it is evicted, so that its neighbours keep their memory"
            ),
        }
    }
}

/// A steward's memory of one copy.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Watched {
    token: Token,
    first_seen: BootTime,
    /// The last change of its promise, or `first_seen`.
    changed: BootTime,
    cpu: Option<DailyMean>,
    working_set: Option<Bytes>,
    /// The growth of its working set since the look before.
    memory_rise: Bytes,
    /// The growth between the two looks before.
    earlier_memory_rise: Bytes,
    outgrown: Option<shortage::Outgrowth>,
    evicted: Option<BootTime>,
}

impl Watched {
    fn new(token: Token, now: BootTime) -> Self {
        Self {
            token,
            first_seen: now,
            changed: now,
            cpu: None,
            working_set: None,
            memory_rise: Bytes::ZERO,
            earlier_memory_rise: Bytes::ZERO,
            outgrown: None,
            evicted: None,
        }
    }

    fn observe(&mut self, seen: Option<&Observed>, elapsed: Micros, pace: Pace) {
        let working_set = seen.and_then(|seen| seen.working_set);
        let rise = working_set.zip(self.working_set).map(|(now, before)| now.saturating_sub(before));
        self.earlier_memory_rise = self.memory_rise;
        self.memory_rise = rise.unwrap_or_default();
        self.working_set = working_set;
        if let Some(Observed { demand: Some(demand), week, .. }) = seen {
            // The burst of a start is no reason to raise a promise, so the mean begins at what is expected.
            let expected = || week.as_ref().map_or_default(|week| week.mean().cpu.min(*demand));
            self.cpu.get_or_insert_with(|| DailyMean::new(expected())).add(*demand, elapsed, pace);
        }
    }

    /// Returns its own recent need; zero where that is unknown.
    fn need(&self) -> Use {
        let working_set = Use { memory: self.working_set.unwrap_or_default(), ..Use::default() };
        Use {
            cpu: self.cpu.map_or_default(DailyMean::now),
            memory: working_set.percent(MEMORY_NEED_PERCENT).memory,
        }
    }
}

/// One copy during a look.
struct Subject<'a> {
    replica: &'a ReplicaId,
    copy: &'a HeldCopy,
    seen: Option<&'a Observed>,
    watched: &'a mut Watched,
    /// Its promise once the ledger has obeyed this look.
    promise: Use,
}

/// The steward of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Steward {
    pace: Pace,
    copies: BTreeMap<ReplicaId, Watched>,
    last_look: Option<BootTime>,
    /// Number of looks in a row at which the node's CPU was nearly all in use.
    busy_looks: u32,
    outgrown: Vec<CopyNeed>,
}

impl Steward {
    /// Creates a steward that has seen no copy.
    #[must_use]
    pub fn new(pace: Pace) -> Self {
        Self { pace, copies: BTreeMap::new(), last_look: None, busy_looks: 0, outgrown: Vec::new() }
    }

    /// Judges the node. The use of a copy that `observed` lacks is unknown. Outputs are appended to `out`.
    pub fn look(
        &mut self,
        now: BootTime,
        room: &Room,
        observed: &BTreeMap<ReplicaId, Observed>,
        trimming: Trimming,
        out: &mut Vec<StewardOutput>,
    ) {
        let elapsed = self.last_look.replace(now).map_or(Micros::ZERO, |last| now.since(last));
        self.copies
            .retain(|replica, watched| room.copies.get(replica).is_some_and(|it| it.token == watched.token));
        for (replica, copy) in &room.copies {
            let watched = self.copies.entry(replica.clone()).or_insert_with(|| Watched::new(copy.token, now));
            watched.observe(observed.get(replica), elapsed, self.pace);
        }
        // Both maps have the same keys now.
        let mut subjects: Vec<Subject<'_>> = (room.copies.iter().zip(self.copies.values_mut()))
            .map(|((replica, copy), watched)| Subject {
                replica,
                copy,
                seen: observed.get(replica),
                watched,
                promise: copy.promise,
            })
            .collect();

        promises::adjust(now, self.pace, room.free, trimming, &mut subjects, out);
        let is_busy = shortage::is_cpu_busy(room, &subjects);
        self.busy_looks = if is_busy { self.busy_looks.saturating_add(1) } else { 0 };
        let outgrown = shortage::find_outgrown(room, self.busy_looks, &mut subjects, out);
        if self.outgrown != outgrown {
            self.outgrown.clone_from(&outgrown);
            out.push(StewardOutput::Outgrown(outgrown));
        }
        shortage::evict(now, self.pace, elapsed, room, &mut subjects, out);
    }

    /// The copies that have outgrown the node.
    #[must_use]
    pub fn outgrown(&self) -> &[CopyNeed] {
        &self.outgrown
    }
}

/// Rounds up by at most an eighth, to amounts that a slowly growing need keeps for a while.
fn rounded_up(amount: Use) -> Use {
    let coarse = |amount: u64, step_min: u64| {
        let step = (1_u64 << amount.max(1).ilog2().saturating_sub(3)).max(step_min);
        amount.div_ceil(step).saturating_mul(step)
    };
    Use { cpu: MilliCpu(coarse(amount.cpu.0, 8)), memory: Bytes(coarse(amount.memory.0, MIB)) }
}
