//! Feeds inputs to the cores and executes their outputs in order, with a possible crash at any point.
//!
//! A step is one call of a core, and a `host` is the index of a machine. An elector is a voter's core.

mod elector;
mod home;
mod ledger;
mod presence;

use codeco_protocol::units::BootTime;

use super::net::MILLION;
use super::process::Ticks;
use super::world::{Core, Event, World};

/// One step in this many is replayed: its message is delivered again to a clone of the core. Cloning the lead
/// of a large cluster is expensive, so `should_replay` uses a longer interval there.
const REPLAY_INTERVAL: usize = 16;

/// Describes how much of a step's outputs is executed. In every variant but `Whole` the process crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepExtent {
    Whole,
    /// Only this many records are written, and no other output is executed.
    CrashWhileWriting(usize),
    /// The batch of records is torn (only partly written), and no other output is executed.
    Torn,
    /// All records are written, and only this many of the other outputs are executed.
    CrashWhileSending(usize),
}

impl World {
    /// Splits a core's outputs into journal records and the rest, and decides how far the process gets.
    /// `classify` pushes one output onto either list.
    ///
    /// Returns `None` if the disk is full, which fails the core.
    pub(super) fn split_outputs<R, O>(
        &mut self,
        host: usize,
        core: Core,
        out: Vec<O>,
        classify: impl Fn(O, &mut Vec<R>, &mut Vec<O>),
    ) -> Option<(Vec<R>, Vec<O>, StepExtent)> {
        let (mut records, mut others) = (Vec::new(), Vec::new());
        for output in out {
            classify(output, &mut records, &mut others);
        }
        if !records.is_empty() && !self.can_write(host, core) {
            return None;
        }
        let step = self.draw_step(host, records.len(), others.len());
        if let StepExtent::CrashWhileWriting(count) = step {
            records.truncate(count);
            others.clear();
        }
        Some((records, others, step))
    }

    /// Decides at random whether and where the process crashes in a step with that many records and other
    /// outputs.
    fn draw_step(&mut self, host: usize, records: usize, others: usize) -> StepExtent {
        if records > 0 && std::mem::take(&mut self.machines[host].disk.tear_next_write) {
            return StepExtent::Torn;
        }
        let rate = self.scenario.faults.crash_amid_per_million;
        if !self.faults_active || records + others == 0 || rate == 0 || self.rng.u32(0..MILLION) >= rate {
            return StepExtent::Whole;
        }
        self.counts.crashes_amid_outputs += 1;
        if records > 0 && self.rng.bool() {
            StepExtent::CrashWhileWriting(self.rng.usize(0..records))
        } else {
            StepExtent::CrashWhileSending(self.rng.usize(0..=others))
        }
    }

    /// Picks a random element. Draws no random number if there is only one.
    fn pick_random<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        let index = if items.len() > 1 { self.rng.usize(0..items.len()) } else { 0 };
        items.get(index)
    }

    /// Decides at random whether to deliver a message a second time, to check that repeats change nothing.
    pub(crate) fn should_replay(&mut self) -> bool {
        let nodes = self.scenario.fleet.nodes;
        self.rng.usize(0..REPLAY_INTERVAL.max(nodes * nodes / 4)) == 0
    }

    /// Returns `true` if the disk accepts writes. Otherwise fails the core, which is restarted later.
    fn can_write(&mut self, host: usize, core: Core) -> bool {
        if self.machines[host].disk.full_until <= self.now {
            return true;
        }
        self.counts.writes_refused += 1;
        self.fail_core(host, core);
        false
    }

    /// Stops a core until its supervisor restarts it from its journal.
    pub(crate) fn fail_core(&mut self, host: usize, core: Core) {
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        process.syncing.forget(core);
        let was_running = match core {
            Core::Ledger => process.ledger.take().is_some(),
            Core::Elector => process.elector.take().is_some(),
            Core::Home => process.home.take().is_some(),
        };
        if was_running {
            let delay = self.rng.u64(100_000..1_500_000);
            self.after(delay, Event::RestartCore { host, life, core });
            self.note(host, format_args!("{core:?} fails"));
        }
    }

    /// Schedules a core's next tick for the time `next` on its machine's clock, unless an earlier tick is
    /// scheduled. `tick` selects the core's timer, and `event` builds the event from the process's life.
    pub(super) fn schedule_tick(
        &mut self,
        host: usize,
        next: BootTime,
        tick: impl Fn(&mut Ticks) -> &mut Option<u64>,
        event: impl FnOnce(u64) -> Event,
    ) {
        // The tick is at least one millisecond ahead.
        let when = self.true_time_of(host, next).max(self.now + 1_000);
        let life = self.machines[host].life;
        let Some(process) = &mut self.machines[host].process else { return };
        let timer = tick(&mut process.ticks);
        if timer.is_none_or(|scheduled| when < scheduled) {
            *timer = Some(when);
            self.queue.push(when, event(life));
        }
    }
}
