//! Simulated slow disks, and journal batches torn by a crash.
//!
//! As in production, a core is blocked while its records are synced. Outputs that depend on the records are
//! executed afterwards, and inputs are queued until then. The rest of the process keeps running.
//!
//! A batch is torn if the process crashes while writing it. The real journal reader
//! ([`codeco_protocol::journal`]) then decides which records survive. A `host` is the index of a machine.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::path::Path;

use codeco_placement::election::elector::{ElectorInput, ElectorOutput};
use codeco_placement::home::{HomeInput, HomeOutput};
use codeco_placement::ledger::{LedgerInput, LedgerOutput};
use codeco_protocol::journal as format;
use codeco_protocol::wire::WireMessage;

use super::cores::StepExtent;
use super::machine::Journal;
use super::world::{Core, Event, World};
use crate::engine::invariant::{Invariant, Violation, check};

/// Sync duration of a slow disk, in microseconds.
const SLOW_SYNC: std::ops::Range<u64> = 5_000..900_000;
/// Records per batch when a journal is rewritten.
const BATCH: usize = 1_024;

/// The inputs and outputs of one core that wait for its records to be synced.
#[derive(Debug)]
pub(crate) struct SyncQueue<I, O> {
    // End of the sync in progress, if there is one.
    until: Option<u64>,
    inputs: VecDeque<I>,
    outputs: Vec<O>,
}

impl<I, O> Default for SyncQueue<I, O> {
    fn default() -> Self {
        Self { until: None, inputs: VecDeque::new(), outputs: Vec::new() }
    }
}

impl<I, O> SyncQueue<I, O> {
    /// Returns the input if the core can handle it now; otherwise queues it.
    pub(crate) fn pass_or_queue(&mut self, input: I) -> Option<I> {
        if self.until.is_none() {
            return Some(input);
        }
        self.inputs.push_back(input);
        None
    }

    pub(crate) fn defer_outputs(&mut self, outputs: Vec<O>) {
        self.outputs.extend(outputs);
    }

    pub(crate) fn is_syncing(&self) -> bool {
        self.until.is_some()
    }

    /// Returns the deferred outputs if the sync has ended.
    fn finish_sync(&mut self, now: u64) -> Option<Vec<O>> {
        self.until.take_if(|until| *until <= now)?;
        Some(std::mem::take(&mut self.outputs))
    }

    /// Returns the next queued input, unless another sync is in progress.
    fn next(&mut self) -> Option<I> {
        if self.is_syncing() { None } else { self.inputs.pop_front() }
    }

    /// Like `next`, but messages that follow each other share a step whoever has sent them, as in the real shell.
    fn next_step(&mut self, is_message: fn(&I) -> bool) -> Option<Vec<I>> {
        let mut step = vec![self.next()?];
        if is_message(&step[0]) {
            step.extend(std::iter::from_fn(|| self.inputs.pop_front_if(|input| is_message(input))));
        }
        Some(step)
    }
}

/// The sync queues of all cores of a process.
#[derive(Debug, Default)]
pub(crate) struct SyncQueues {
    pub(crate) ledger: SyncQueue<LedgerInput, LedgerOutput>,
    pub(crate) elector: SyncQueue<ElectorInput, ElectorOutput>,
    pub(crate) home: SyncQueue<HomeInput, HomeOutput>,
}

impl SyncQueues {
    fn until(&mut self, core: Core) -> &mut Option<u64> {
        match core {
            Core::Ledger => &mut self.ledger.until,
            Core::Elector => &mut self.elector.until,
            Core::Home => &mut self.home.until,
        }
    }

    /// Drops the queued inputs and outputs of a failed core.
    pub(crate) fn forget(&mut self, core: Core) {
        match core {
            Core::Ledger => self.ledger = SyncQueue::default(),
            Core::Elector => self.elector = SyncQueue::default(),
            Core::Home => self.home = SyncQueue::default(),
        }
    }
}

/// The result of syncing the records of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncOutcome {
    Synced,
    /// The sync is in progress; dependent outputs must wait.
    Pending,
    /// The process crashes while writing the records.
    Torn,
}

impl World {
    /// Syncs the records that a core wrote in a step. `wrote` is true if there are any.
    pub(crate) fn sync(&mut self, host: usize, core: Core, step: StepExtent, wrote: bool) -> SyncOutcome {
        let (now, life) = (self.now, self.machines[host].life);
        if step == StepExtent::Torn {
            self.machines[host].disk.journal_of(core).begin_write();
            return SyncOutcome::Torn;
        }
        let is_slow = wrote && step == StepExtent::Whole && self.machines[host].disk.slow_until > now;
        let Some(process) = &mut self.machines[host].process else { return SyncOutcome::Synced };
        // A sync is already in progress: this step waits for it too.
        let until = process.syncing.until(core);
        if until.is_some() {
            return SyncOutcome::Pending;
        }
        if !is_slow {
            self.machines[host].disk.journal_of(core).sync();
            return SyncOutcome::Synced;
        }
        let when = now + self.rng.u64(SLOW_SYNC);
        *until = Some(when);
        self.machines[host].disk.journal_of(core).begin_write();
        self.counts.slow_syncs += 1;
        self.queue.push(when, Event::Synced { host, life, core });
        SyncOutcome::Pending
    }

    /// Completes a slow sync: executes the core's deferred outputs, then feeds it the queued inputs.
    pub(crate) fn on_synced(&mut self, host: usize, core: Core) -> Result<(), Violation> {
        let now = self.now;
        let machine = &mut self.machines[host];
        let Some(process) = &mut machine.process else { return Ok(()) };
        // The core was blocked, so it gets the same grace period as a paused process.
        machine.paused_until = machine.paused_until.max(now);
        match core {
            Core::Ledger => {
                let Some(outputs) = process.syncing.ledger.finish_sync(now) else { return Ok(()) };
                machine.disk.ledger.sync();
                // `false`: the step does not count as routine, so no publishing is skipped.
                self.finish_ledger_step(host, outputs, StepExtent::Whole, false)?;
                while let Some(input) = self.next_queued_input(host, |syncing| syncing.ledger.next()) {
                    self.feed_ledger(host, input)?;
                }
            }
            Core::Elector => {
                let Some(outputs) = process.syncing.elector.finish_sync(now) else { return Ok(()) };
                machine.disk.election.sync();
                self.finish_elector_step(host, outputs, StepExtent::Whole, false)?;
                let is_message = |input: &ElectorInput| matches!(input, ElectorInput::Message { .. });
                while let Some(inputs) =
                    self.next_queued_input(host, |syncing| syncing.elector.next_step(is_message))
                {
                    self.feed_elector_all(host, inputs)?;
                }
            }
            Core::Home => {
                let Some(outputs) = process.syncing.home.finish_sync(now) else { return Ok(()) };
                machine.disk.home.sync();
                self.finish_home_step(host, outputs, StepExtent::Whole)?;
                let is_message =
                    |input: &HomeInput| matches!(input, HomeInput::Message { .. } | HomeInput::Backup { .. });
                while let Some(inputs) =
                    self.next_queued_input(host, |syncing| syncing.home.next_step(is_message))
                {
                    self.feed_home_all(host, inputs)?;
                }
            }
        }
        Ok(())
    }

    fn next_queued_input<I>(
        &mut self,
        host: usize,
        next: impl FnOnce(&mut SyncQueues) -> Option<I>,
    ) -> Option<I> {
        let input = next(&mut self.machines[host].process.as_mut()?.syncing);
        self.counts.heard_after_sync += u64::from(input.is_some());
        input
    }
}

/// A journal, independent of its record type.
pub(crate) trait AnyJournal {
    /// Marks the unsynced records as being written.
    fn begin_write(&mut self);
    fn sync(&mut self);
}

impl<R> AnyJournal for Journal<R> {
    fn begin_write(&mut self) {
        self.writing = true;
    }

    fn sync(&mut self) {
        Journal::sync(self);
    }
}

impl super::machine::Disk {
    fn journal_of(&mut self, core: Core) -> &mut dyn AnyJournal {
        match core {
            Core::Ledger => &mut self.ledger,
            Core::Elector => &mut self.election,
            Core::Home => &mut self.home,
        }
    }

    /// Simulates a crash. Unsynced records are lost; of a batch being written, only the part that the journal
    /// reader accepts remains. Returns the number of batches that were being written.
    pub(crate) fn crash(&mut self, rng: &mut fastrand::Rng) -> Result<u64, Violation> {
        let torn = [self.ledger.crash(rng)?, self.election.crash(rng)?, self.home.crash(rng)?];
        Ok(torn.into_iter().map(u64::from).sum())
    }
}

impl<R: WireMessage + Clone + PartialEq + Debug> Journal<R> {
    /// Drops the records that a crash would lose. Returns `true` if a batch was being written.
    fn crash(&mut self, rng: &mut fastrand::Rng) -> Result<bool, Violation> {
        let was_writing = std::mem::take(&mut self.writing) && self.synced < self.records.len();
        if was_writing {
            let (bytes, is_complete) =
                self.torn_file(rng).map_err(|error| Violation::of(Invariant::Journal, error))?;
            let read = format::read::<R>(Path::new("journal"), &bytes);
            let (records, _) = read.map_err(|error| Violation::of(Invariant::Journal, error.to_string()))?;
            let expected = if is_complete { &self.records[..] } else { &self.records[..self.synced] };
            check(records == expected, Invariant::Journal, || {
                format!("a batch torn by a crash leaves {records:?}\n  instead of {expected:?}")
            })?;
            self.synced = records.len();
        }
        self.records.truncate(self.synced);
        Ok(was_writing)
    }

    /// Returns the file's bytes with the last batch cut at a random byte, and `true` if that batch is
    /// complete.
    fn torn_file(&self, rng: &mut fastrand::Rng) -> Result<(Vec<u8>, bool), String> {
        let batch = |records| format::batch::<R>(records).map_err(|error| error.to_string());
        let mut bytes = format::header("simulated").to_vec();
        for records in self.records[..self.synced].chunks(BATCH) {
            bytes.extend(batch(records)?);
        }
        let last = batch(&self.records[self.synced..])?;
        // Half of the time, cut within the batch's first bytes, which hold its length.
        let end = if rng.bool() { rng.usize(0..=last.len()) } else { rng.usize(0..=last.len().min(16)) };
        bytes.extend(&last[..end]);
        // Half of the time the file already has its full length, and the unwritten part reads as zeros.
        if rng.bool() {
            bytes.resize(bytes.len() - end + last.len(), 0);
        }
        let is_complete = bytes.ends_with(&last);
        Ok((bytes, is_complete))
    }
}
