//! Starting copies, and handling the runtime's reports about them.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{ClosedReason, ControlMessage, HeldPhase, RunPhase};
use codeco_protocol::token::Token;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::{Workload, WorkloadSpec};

use super::{Entry, Ledger, LedgerNote, LedgerOutput, LedgerRecord, RuntimeFact, SLOTS_MAX};
use crate::node_sharing::NodeSharing;

/// Maximum delay before the room freed by a copy is reported. Copies that end within it are reported together.
const FREED_ROOM_REPORT_DELAY: Micros = Micros::from_millis(100);

impl Ledger {
    /// Starts a committed copy if it may run and is not running.
    pub(super) fn start(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        out: &mut Vec<LedgerOutput>,
    ) {
        let Some(entry) = self.entries.of_copy(replica, token) else { return };
        let (Some((token, HeldPhase::Committed)), Some(spec)) = (entry.slot.held, &entry.spec) else {
            return;
        };
        // A vanished copy was not found at startup and may still run on another machine with the same
        // journal.
        let lacks_lease = spec.needs_lease(token) && !self.lease.is_valid(now);
        if entry.run != RunPhase::Waiting || entry.vanished || lacks_lease {
            return;
        }
        let workload = Workload { replica: replica.clone(), token, spec: spec.clone() };
        if let Some(entry) = self.entries.of_copy_mut(replica, token) {
            entry.run = RunPhase::Starting;
            // Any later start under this token follows this run, so the checkpoint in the specification is no
            // longer the latest state.
            entry.spec.iter_mut().for_each(WorkloadSpec::mark_checkpoint_stale);
        }
        out.push(LedgerOutput::Start(workload));
    }

    pub(super) fn start_runnable(&mut self, now: BootTime, out: &mut Vec<LedgerOutput>) {
        let waiting = self.entries().filter(|(_, entry)| entry.run == RunPhase::Waiting);
        let waiting: Vec<_> =
            waiting.filter_map(|(replica, entry)| Some((replica.clone(), entry.copy()?.0))).collect();
        for (replica, token) in waiting {
            self.start(now, &replica, token, out);
        }
    }

    /// Reconciles the workloads found running at startup with the journal.
    pub(super) fn handle_listed(&mut self, now: BootTime, running: &[Workload], out: &mut Vec<LedgerOutput>) {
        self.mark_vanished(running);
        let mut running: Vec<&Workload> = running.iter().collect();
        running.sort_by_key(|workload| (&workload.replica, workload.token));
        for workload in running {
            let (replica, token) = (&workload.replica, workload.token);
            if !self.admitted && NodeSharing::of(&workload.spec) != NodeSharing::Never {
                self.entries.make_way_for(replica, token);
            }
            let held = self.entries.of_copy(replica, token).and_then(|entry| entry.slot.held);
            match held {
                Some((held, HeldPhase::Committed)) if held == token => {
                    if let Some(entry) =
                        self.entries.of_copy_mut(replica, token).filter(|e| e.run == RunPhase::Waiting)
                    {
                        entry.run = RunPhase::Starting;
                    }
                    out.extend(self.missed_resize(workload));
                }
                // The copy was being stopped; the stop is repeated below.
                Some((held, HeldPhase::Stopping)) if held == token => {}
                // No lead has admitted this incarnation yet, so the journal is new and the copy is presumably
                // from before its loss.
                None if !self.admitted && self.entries.len() < SLOTS_MAX => self.take_over(workload, out),
                _ => {
                    out.push(LedgerOutput::Note(LedgerNote::UnknownWorkload(replica.clone(), token)));
                    out.push(LedgerOutput::Stop { replica: replica.clone(), token });
                }
            }
        }
        let stopping: Vec<_> = self
            .entries()
            .filter_map(|(replica, entry)| match entry.slot.held {
                Some((token, HeldPhase::Stopping)) if entry.checkpoint.is_none() && !entry.vanished => {
                    Some((replica.clone(), token))
                }
                _ => None,
            })
            .collect();
        for (replica, token) in stopping {
            out.push(LedgerOutput::Stop { replica, token });
        }
        // If the journal is another member's, stop all its copies.
        self.stop_former_copies(out);
        self.start_runnable(now, out);
    }

    /// Takes over a running copy after the node has lost its journal. The copy keeps the token it was started
    /// with.
    fn take_over(&mut self, workload: &Workload, out: &mut Vec<LedgerOutput>) {
        let replica = workload.replica.clone();
        let entry = self.entries.get_or_default(&replica);
        entry.slot.held = Some((workload.token, HeldPhase::Committed));
        entry.resources = workload.spec.resources.clone();
        entry.spec.insert(workload.spec.clone()).mark_checkpoint_stale();
        entry.run = RunPhase::Starting;
        out.push(LedgerOutput::Journal(LedgerRecord::Committed {
            replica: replica.clone(),
            token: workload.token,
            spec: workload.spec.clone(),
        }));
        out.push(LedgerOutput::Note(LedgerNote::TakenOver(replica, workload.token)));
    }

    pub(super) fn handle_runtime(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        token: Token,
        fact: &RuntimeFact,
        out: &mut Vec<LedgerOutput>,
    ) {
        let Some(entry) = self.entries.of_copy_mut(replica, token) else { return };
        let Some((held, phase)) = entry.slot.held else { return };
        // Ignore reports about other copies, and about one that has already ended with a checkpoint.
        if held != token || entry.checkpoint.is_some() {
            return;
        }
        if let RuntimeFact::Checkpointed(reference) = fact {
            self.store_checkpoint(replica, token, reference, out);
            return;
        }
        // `Fenced`: this node's own guard stopped the copy when its lease expired. So the copy ran here and
        // has not vanished to the original of a cloned disk, and a pending stop may go ahead.
        if *fact == RuntimeFact::Fenced && std::mem::take(&mut entry.vanished) && phase == HeldPhase::Stopping
        {
            out.push(LedgerOutput::Stop { replica: replica.clone(), token });
        }
        // A guard of 0.3.0 outlasts the upgrade of its agent, and starts no `fence` copy without a lease.
        if *fact == RuntimeFact::Fenced
            && let Some(spec) = &mut entry.spec
        {
            spec.take_lease_free();
        }
        let close_reason = match (fact, phase) {
            (RuntimeFact::Stopped | RuntimeFact::Rejected(_), HeldPhase::Stopping) => {
                Some(ClosedReason::Stopped)
            }
            (RuntimeFact::Occupied, _) => Some(ClosedReason::Occupied),
            // The runtime will never run it here, so close it and let the lead place it elsewhere.
            (RuntimeFact::Rejected(why), _) => Some(ClosedReason::Rejected(why.clone())),
            _ => None,
        };
        if let Some(reason) = close_reason {
            *entry = Entry { slot: entry.slot, ..Entry::default() };
            entry.slot.on_stopped(token);
            out.push(LedgerOutput::Journal(LedgerRecord::Closed { replica: replica.clone(), token }));
            self.prune();
            self.report_freed_room(now);
            if let Some(lead) = self.lead {
                self.send_closed(lead, replica, token, reason, out);
            }
            return;
        }
        let before = entry.run;
        match (fact, phase) {
            (RuntimeFact::Rejected(_) | RuntimeFact::Occupied | RuntimeFact::Checkpointed(_), _) => return,
            // The end of a run is final, even if its pod is removed. Other copies may have its resources by now.
            _ if entry.has_finished() || entry.has_failed() => return,
            (RuntimeFact::Leaving, _) => entry.run = RunPhase::Leaving,
            (RuntimeFact::Stopped | RuntimeFact::Fenced, _) => entry.run = RunPhase::Waiting,
            (RuntimeFact::Starting, _) => entry.run = RunPhase::Starting,
            (RuntimeFact::Ready, _) => entry.run = RunPhase::Ready,
            (RuntimeFact::Finished, _) => entry.run = RunPhase::Finished,
            (RuntimeFact::Failed, _) => entry.run = RunPhase::Failed,
        }
        let run = entry.run;
        out.extend(entry.end_record(replica, before).map(LedgerOutput::Journal));
        if !entry.is_occupying() {
            self.report_freed_room(now);
        }
        if let Some(lead) = self.lead {
            let order = self.next_report_order();
            let message = ControlMessage::Status { replica: replica.clone(), token, run, order };
            out.push(LedgerOutput::Send { to: lead, message });
        }
        // Restart the copy if it was stopped by a lease expiry and the lease has since been renewed.
        self.start(now, replica, token, out);
    }

    /// Brings the next report forward. Until it has that, the lead takes the room for used and bids with a worse node.
    pub(super) fn report_freed_room(&mut self, now: BootTime) {
        self.next_lease_request = self.next_lease_request.min(now + FREED_ROOM_REPORT_DELAY);
    }
}
