//! Drives a simulated node's ledger.
//!
//! A `host` is the index of a machine, and a step is one call of the ledger. A routine step handles a tick or
//! a lease grant. An oracle is an observer that keeps the history needed to check an invariant.

use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::messages::{ControlMessage, NodeFacts};
use codeco_protocol::units::{BootTime, MilliCpu};

use super::super::disks::SyncOutcome;
use super::super::machine::Machine;
use super::super::planted::PlantedDefect;
use super::super::world::{Core, Event, World};
use super::StepExtent;
use crate::engine::invariant::Violation;
use crate::operations::{Environment, ProcessEvent, processes};
use crate::oracles::{Observation, check_promises, check_reservations};
use crate::places::Scene;

/// Time after a pause, in microseconds, during which a process may still have overdue work.
const PAUSE_GRACE: u64 = 200_000;

impl World {
    pub(crate) fn feed_ledger(&mut self, host: usize, input: LedgerInput) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[host].process else { return Ok(()) };
        // While the journal is being synced, the input is queued instead of passed on.
        let Some(input) = process.syncing.ledger.pass_or_queue(input) else { return Ok(()) };
        let now = self.clock(host);
        let replayed =
            (matches!(input, LedgerInput::Message { .. }) && self.should_replay()).then(|| input.clone());
        // A listing tells the ledger which copies already run. Those need not fit, so they skip the capacity
        // check.
        let is_listing = matches!(input, LedgerInput::Listed(_));
        // Ticks and lease grants are frequent and promise no resources, so they skip the costlier checks.
        let is_routine = matches!(input, LedgerInput::Tick)
            || matches!(&input, LedgerInput::Message { message: ControlMessage::LeaseGrant { .. }, .. });
        let machine = &mut self.machines[host];
        let (Some(process), Some(node)) = (&mut machine.process, &machine.node) else { return Ok(()) };
        let Some(ledger) = &mut process.ledger else { return Ok(()) };
        let allocated_before = (!is_routine).then(|| ledger.allocated());
        let mut out = Vec::new();
        ledger.handle(now, input, &mut out);
        if let Some(before) = allocated_before.filter(|_| !is_listing) {
            check_promises(ledger, &before, &node.capacity, &node.foreign)?;
        }
        // A process that was paused expires its reservations only at its next tick.
        if machine.paused_until + PAUSE_GRACE < self.now {
            check_reservations(ledger, now)?;
        }
        if let Some(input) = replayed {
            self.counts.replays += 1;
            crate::engine::replay::ledger(ledger, now, &input)?;
        }
        self.execute_ledger_outputs(host, out, is_routine)
    }

    pub(crate) fn execute_ledger_outputs(
        &mut self,
        host: usize,
        out: Vec<LedgerOutput>,
        is_routine: bool,
    ) -> Result<(), Violation> {
        let classify = |output, records: &mut Vec<_>, others: &mut Vec<_>| match output {
            LedgerOutput::Journal(record) => records.push(record),
            other => others.push(other),
        };
        let Some((records, others, step)) = self.split_outputs(host, Core::Ledger, out, classify) else {
            return Ok(());
        };
        let wrote = !records.is_empty();
        for record in records {
            self.observe(Observation::LedgerRecord { host, record: &record })?;
            self.oracles.closed.on_ledger_record(self.now, host, &record);
            if let LedgerRecord::Committed { replica, token, .. } = &record {
                let name = &self.machines[host].name;
                self.log.line(self.now, format_args!("{name} promises {replica} {token}"));
            }
            self.machines[host].disk.ledger.records.push(record);
        }
        // This deliberate defect, which tests switch on, skips the sync.
        if self.planted != Some(PlantedDefect::LedgerForgetsToSync) {
            match self.sync(host, Core::Ledger, step, wrote) {
                SyncOutcome::Synced => {}
                SyncOutcome::Pending => {
                    if let Some(process) = &mut self.machines[host].process {
                        process.syncing.ledger.defer_outputs(others);
                    }
                    return Ok(());
                }
                SyncOutcome::Torn => return self.crash(host),
            }
        }
        self.finish_ledger_step(host, others, step, is_routine && !wrote)
    }

    /// Executes the remaining outputs of a ledger once its records are synced.
    pub(crate) fn finish_ledger_step(
        &mut self,
        host: usize,
        mut others: Vec<LedgerOutput>,
        step: StepExtent,
        is_routine: bool,
    ) -> Result<(), Violation> {
        if let StepExtent::CrashWhileSending(count) = step {
            others.truncate(count);
        }
        if step == StepExtent::Whole {
            self.compact_ledger(host);
            self.publish_ledger(host, is_routine);
        }
        let mut messages = Vec::new();
        for output in others {
            match output {
                LedgerOutput::Send { to, message } => {
                    self.oracles.closed.check_answer(self.now, host, &message)?;
                    self.observe(Observation::LedgerMessage { host, message: &message })?;
                    let message = self.inflate_capacity(host, message);
                    messages.extend(self.host_of(to).map(|to| (to, message)));
                }
                LedgerOutput::Start(workload) => {
                    if let Some(id) = self.runtime(host).and_then(|runtime| runtime.start(workload)) {
                        self.schedule(1_000..200_000, host, ProcessEvent::Starts(id));
                    }
                }
                LedgerOutput::Stop { replica, token } => {
                    processes::check_stop(self, host, &replica, token)?;
                    if let Some(runs) = self.runtime(host).and_then(|runtime| runtime.stop(&replica, token)) {
                        let delay = if runs { 1_000..1_000_000 } else { 1_000..20_000 };
                        self.schedule(delay, host, ProcessEvent::Stops(Box::new((replica, token))));
                    }
                }
                LedgerOutput::Resize(workload) => {
                    if let Some(runtime) = self.runtime(host) {
                        runtime.resize(&workload);
                    }
                }
                // No simulated node says that it pulls images.
                LedgerOutput::FetchImages { .. } => {}
                LedgerOutput::LeaseUntil(until) => self.extend_lease(host, until),
                LedgerOutput::Note(note) => self.note(host, format_args!("notes {note:?}")),
                LedgerOutput::Journal(_) => {}
            }
        }
        self.send_control(host, messages);
        if step != StepExtent::Whole {
            return self.crash(host);
        }
        self.schedule_ledger_tick(host);
        Ok(())
    }

    fn schedule_ledger_tick(&mut self, host: usize) {
        let ledger = self.machines[host].process.as_ref().and_then(|process| process.ledger.as_ref());
        if let Some(next) = ledger.map(Ledger::next_tick) {
            self.schedule_tick(host, next, |ticks| &mut ticks.ledger, |life| Event::Ledger { host, life });
        }
    }

    fn compact_ledger(&mut self, host: usize) {
        let Machine { process, disk, .. } = &mut self.machines[host];
        let ledger = process.as_ref().and_then(|process| process.ledger.as_ref());
        self.counts.compactions += u64::from(disk.ledger.compact(ledger.map(|core| || core.snapshot())));
    }

    /// Reports four times the CPU capacity, all of it free, if the node has the `Liar` fault.
    fn inflate_capacity(&self, host: usize, message: ControlMessage) -> ControlMessage {
        if !self.machines[host].node.as_ref().is_some_and(|node| node.inflates_capacity) {
            return message;
        }
        let inflate = |facts: &mut NodeFacts| {
            facts.capacity.cpu = MilliCpu(facts.capacity.cpu.0 * 4);
            facts.free = facts.capacity.clone();
        };
        let (mut message, fields) = message.into_parts();
        match &mut message {
            ControlMessage::LeaseRequest { facts: Some(facts), .. }
            | ControlMessage::Report { facts, .. } => {
                inflate(facts);
            }
            ControlMessage::Extension(_) => return message,
            _ => {}
        }
        message.with_fields(fields)
    }

    /// Publishes the node's facts. After a routine step, does so only if the term or the readiness changed.
    fn publish_ledger(&mut self, host: usize, is_routine: bool) {
        let now = self.clock(host);
        let Some(process) = &mut self.machines[host].process else { return };
        let Some(ledger) = &process.ledger else { return };
        let ready = ledger.is_admitted() && ledger.is_in_touch(now);
        let term = ledger.term();
        let is_unchanged = process.fact.term == term && process.fact.not_ready.is_none() == ready;
        if is_routine && is_unchanged && process.fact.node.is_some() {
            return;
        }
        let was_ready = process.fact.not_ready.is_none();
        process.fact.not_ready = (!ready).then(|| "the cluster's lead has not granted a lease".to_owned());
        process.fact.term = term;
        process.fact.node = Some(NodeFacts { round_trips: Vec::new(), coordinate: None, ..ledger.facts() });
        let copies = process.copies.updates(ledger, Default::default(), |_, _| None);
        let fact = Fact::Member(Box::new(process.fact.clone()));
        process.knowledge.publish_fact(now, &FactKey::Member, fact);
        let copies_changed = process.knowledge.publish(now, |state| process.copies.publish(state, copies));
        let is_urgent = copies_changed || was_ready != ready;
        let flushed = is_urgent && process.knowledge.try_flush_urgently(now);
        if flushed {
            self.wake_gossip(host);
        }
        self.schedule_flush(host);
    }

    /// Extends the guard's lease to `until` on the machine's clock, and schedules the guard's check for that
    /// time.
    pub(crate) fn extend_lease(&mut self, host: usize, until: BootTime) {
        let when = self.true_time_of(host, until);
        let boot = self.machines[host].boot;
        let Some(node) = &mut self.machines[host].node else { return };
        node.runtime.extend_lease(until);
        // Without a `fence` copy there is nothing to guard.
        if node.runtime.has_fenced() {
            self.queue.push(when, Event::Process { host, boot, event: ProcessEvent::GuardFires });
        }
    }
}
