//! Drives a simulated node's ledger.

use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord};
use codeco_protocol::gossip::{Fact, FactKey};
use codeco_protocol::messages::{ControlMessage, NodeFacts};
use codeco_protocol::units::{BootTime, MilliCpu};

use super::super::disks::SyncOutcome;
use super::super::invariants::{check_promises, check_reservations};
use super::super::machine::Machine;
use super::super::planted::PlantedDefect;
use super::super::world::{Core, Event, World};
use super::StepExtent;
use crate::engine::invariant::Violation;

/// Grace period after a pause, in which a process may still have overdue work.
const PAUSE_GRACE: u64 = 200_000;

impl World {
    pub(crate) fn feed_ledger(&mut self, at: usize, input: LedgerInput) -> Result<(), Violation> {
        let Some(process) = &mut self.machines[at].process else { return Ok(()) };
        let Some(input) = process.syncing.ledger.pass_or_queue(input) else { return Ok(()) };
        let now = self.read_clock(at);
        let replayed =
            (matches!(input, LedgerInput::Message { .. }) && self.should_replay()).then(|| input.clone());
        let is_listing = matches!(input, LedgerInput::Listed(_));
        let quiet = matches!(input, LedgerInput::Tick)
            || matches!(&input, LedgerInput::Message { message: ControlMessage::LeaseGrant { .. }, .. });
        let machine = &mut self.machines[at];
        let (Some(process), Some(node)) = (&mut machine.process, &machine.node) else { return Ok(()) };
        let Some(ledger) = &mut process.ledger else { return Ok(()) };
        let before = (!quiet).then(|| ledger.allocated());
        let mut out = Vec::new();
        ledger.handle(now, input, &mut out);
        if let Some(before) = before.filter(|_| !is_listing) {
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
        self.execute_ledger_outputs(at, out, quiet)
    }

    pub(crate) fn execute_ledger_outputs(
        &mut self,
        at: usize,
        out: Vec<LedgerOutput>,
        quiet: bool,
    ) -> Result<(), Violation> {
        let sort = |output, records: &mut Vec<_>, others: &mut Vec<_>| match output {
            LedgerOutput::Journal(record) => records.push(record),
            other => others.push(other),
        };
        let Some((records, others, step)) = self.split_outputs(at, Core::Ledger, out, sort) else {
            return Ok(());
        };
        let wrote = !records.is_empty();
        for record in records {
            self.oracles.deleted.on_ledger_record(&self.machines[at].name, &record)?;
            self.oracles.stops.on_ledger_record(&record);
            self.oracles.closed.on_ledger_record(self.now, at, &record);
            self.note_ledger_record(at, &record);
            self.machines[at].disk.ledger.records.push(record);
        }
        if self.planted != Some(PlantedDefect::LedgerForgetsToSync) {
            match self.sync(at, Core::Ledger, step, wrote) {
                SyncOutcome::Synced => {}
                SyncOutcome::Pending => {
                    if let Some(process) = &mut self.machines[at].process {
                        process.syncing.ledger.defer_outputs(others);
                    }
                    return Ok(());
                }
                SyncOutcome::Torn => return self.crash(at),
            }
        }
        self.finish_ledger_step(at, others, step, quiet && !wrote)
    }

    /// Executes the remaining outputs of a ledger once its records are synced.
    pub(crate) fn finish_ledger_step(
        &mut self,
        at: usize,
        mut others: Vec<LedgerOutput>,
        step: StepExtent,
        quiet: bool,
    ) -> Result<(), Violation> {
        if let StepExtent::CrashWhileSending(some) = step {
            others.truncate(some);
        }
        if step == StepExtent::Whole {
            self.compact_ledger(at);
            self.publish_ledger(at, quiet);
        }
        let mut letters = Vec::new();
        for output in others {
            match output {
                LedgerOutput::Send { to, message } => {
                    self.oracles.closed.check_answer(self.now, at, &message)?;
                    if let (ControlMessage::Committed { replica, token }, Some(node)) =
                        (&message, &mut self.machines[at].node)
                    {
                        node.reported_commits.insert((replica.clone(), *token));
                    }
                    let message = self.inflate_capacity(at, message);
                    letters.extend(self.machine(to).map(|to| (to, message)));
                }
                LedgerOutput::Start(workload) => self.start_workload(at, workload),
                LedgerOutput::Stop { replica, token } => self.stop_workload(at, replica, token)?,
                LedgerOutput::LeaseUntil(until) => self.extend_lease(at, until),
                LedgerOutput::Note(note) => self.note(at, format_args!("notes {note:?}")),
                LedgerOutput::Journal(_) => {}
            }
        }
        self.send_control(at, letters);
        if step != StepExtent::Whole {
            return self.crash(at);
        }
        self.schedule_ledger_tick(at);
        Ok(())
    }

    fn schedule_ledger_tick(&mut self, at: usize) {
        let ledger = self.machines[at].process.as_ref().and_then(|process| process.ledger.as_ref());
        if let Some(next) = ledger.map(Ledger::next_tick) {
            self.schedule_tick(at, next, |ticks| &mut ticks.ledger, |life| Event::Ledger { at, life });
        }
    }

    fn note_ledger_record(&mut self, at: usize, record: &LedgerRecord) {
        let Some(node) = &mut self.machines[at].node else { return };
        match record {
            LedgerRecord::Closed { replica, token, .. } => {
                node.reported_commits.remove(&(replica.clone(), *token));
            }
            LedgerRecord::Committed { replica, token, .. } => {
                let name = &self.machines[at].name;
                self.log.line(self.now, format_args!("{name} promises {replica} {token}"));
            }
            _ => {}
        }
    }

    fn compact_ledger(&mut self, at: usize) {
        let Machine { process, disk, .. } = &mut self.machines[at];
        let ledger = process.as_ref().and_then(|process| process.ledger.as_ref());
        self.counts.compactions += u64::from(disk.ledger.compact(ledger.map(|core| || core.snapshot())));
    }

    /// Inflates the capacity in a message if the node has the `Liar` fault.
    fn inflate_capacity(&self, at: usize, mut message: ControlMessage) -> ControlMessage {
        if !self.machines[at].node.as_ref().is_some_and(|node| node.inflates_capacity) {
            return message;
        }
        let more = |facts: &mut NodeFacts| {
            facts.capacity.cpu = MilliCpu(facts.capacity.cpu.0 * 4);
            facts.free = facts.capacity.clone();
        };
        match &mut message {
            ControlMessage::LeaseRequest { facts: Some(facts), .. }
            | ControlMessage::Report { facts, .. } => {
                more(facts);
            }
            _ => {}
        }
        message
    }

    /// Publishes the node's facts.
    fn publish_ledger(&mut self, at: usize, quiet: bool) {
        let now = self.read_clock(at);
        let Some(process) = &mut self.machines[at].process else { return };
        let Some(ledger) = &process.ledger else { return };
        let ready = ledger.is_admitted() && ledger.lease_until() > now;
        let term = ledger.term();
        let same = process.fact.term == term && process.fact.not_ready.is_none() == ready;
        if quiet && same && process.fact.node.is_some() {
            return;
        }
        let was_ready = process.fact.not_ready.is_none();
        process.fact.not_ready = (!ready).then(|| "the cluster's lead has not granted a lease".to_owned());
        process.fact.term = term;
        process.fact.node = Some(NodeFacts { round_trips: Vec::new(), coordinate: None, ..ledger.facts() });
        let copies = process.copies.updates(ledger, |_, _| None);
        let fact = Fact::Member(Box::new(process.fact.clone()));
        process.knowledge.publish_fact(now, &FactKey::Member, fact);
        let news = process.knowledge.publish(now, |state| process.copies.publish(state, copies));
        let hurry = news || was_ready != ready;
        let told = hurry && process.knowledge.try_flush_urgently(now);
        if told {
            self.wake_gossip(at);
        }
        self.schedule_flush(at);
    }

    /// Extends the guard's lease to `until` on the machine's clock, and schedules the guard's check for that
    /// time.
    pub(crate) fn extend_lease(&mut self, at: usize, until: BootTime) {
        let when = self.true_time_of(at, until);
        let boot = self.machines[at].boot;
        let Some(node) = &mut self.machines[at].node else { return };
        node.runtime.lease(until);
        // Without a `fence` copy there is nothing to guard.
        if node.runtime.has_fenced() {
            self.queue.push(when, Event::GuardFires { at, boot });
        }
    }
}
