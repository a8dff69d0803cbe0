//! Handling of journals that may belong to another node: a cloned disk, or the data directory of a node that
//! has rejoined under a new id.
//!
//! An agent that does not find its committed copies cannot distinguish a reboot from running on a cloned disk
//! whose original still runs them. So `fence` copies never restart under their old tokens, and the node
//! reports them closed only after the lease of the earlier life has expired. The lead then places them again.
//! A lease-free copy is the exception: its data is on this disk, so it restarts at once, and stops if the node is refused.

use std::collections::BTreeSet;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::workload::Workload;

use super::{Entry, Ledger, LedgerNote, LedgerOutput, LedgerRecord};
use crate::rules::Rule;
use crate::rules::lease::LeaseConfig;

impl Ledger {
    /// Marks the `fence` copies that have vanished: the journal holds them, but the runtime does not run
    /// them. Other running copies do not rule out a clone: an agent on the cloned disk may have started them.
    pub(super) fn mark_vanished(&mut self, running: &[Workload]) {
        // A `former_owner` means that the journal is another member's; all its copies are stopped anyway. The
        // rule is on, except in simulations.
        if self.former_owner.is_some() || !Rule::EarlierLifeIsWaitedOut.is_enabled() {
            return;
        }
        let running: BTreeSet<_> = running.iter().map(|run| (&run.replica, run.token)).collect();
        for (replica, entry) in self.entries.all_mut() {
            let is_fenced = entry.copy().is_some_and(|(token, _, spec)| spec.needs_lease(token));
            let is_running = entry.slot.held.is_some_and(|(token, _)| running.contains(&(replica, token)));
            // A copy that has finished or left a checkpoint has ended here, so it has not vanished.
            entry.vanished =
                is_fenced && !is_running && entry.run == RunPhase::Waiting && entry.checkpoint.is_none();
        }
    }

    /// Starts waiting out the earlier life at the first grant, which shows that the lead now grants leases to
    /// this life and no longer to an earlier one.
    pub(super) fn begin_to_wait_out(&mut self, now: BootTime, granted: Micros, out: &mut Vec<LedgerOutput>) {
        if self.earlier_life_ends.is_none() && self.entries.values().any(|entry| entry.vanished) {
            let wait = LeaseConfig { duration: granted, ..self.config.lease }.wait_out();
            self.earlier_life_ends = Some(now + wait);
            out.push(LedgerOutput::Note(LedgerNote::WaitsOutEarlierLife(wait)));
        }
    }

    /// Closes the vanished copies once no earlier life can run them.
    pub(super) fn close_vanished(&mut self, now: BootTime, out: &mut Vec<LedgerOutput>) {
        if self.earlier_life_ends.take_if(|end| *end <= now).is_none() {
            return;
        }
        for (replica, entry) in self.entries.all_mut() {
            // A copy that has left a checkpoint meanwhile is closed when the lead acknowledges that.
            if std::mem::take(&mut entry.vanished) && entry.checkpoint.is_none() {
                stop(replica, entry, out);
            }
        }
    }

    /// Stops the `fence` copies that the end of the lease would not stop.
    pub(super) fn stop_lease_free(&mut self, out: &mut Vec<LedgerOutput>) {
        for (replica, entry) in self.entries.all_mut() {
            if entry.copy().is_some_and(|(token, phase, spec)| {
                phase == HeldPhase::Committed && spec.is_lease_free(token)
            }) {
                stop(replica, entry, out);
            }
        }
    }

    /// Stops all copies that another member committed in this journal. The node requests no lease meanwhile,
    /// so at the latest the guard stops them when that member's lease expires.
    pub(super) fn stop_former_copies(&mut self, out: &mut Vec<LedgerOutput>) {
        let Some((former, _)) = self.former_owner else { return };
        out.push(LedgerOutput::Note(LedgerNote::ForeignJournal(former)));
        for copy in self.held_briefs() {
            let entry = self.entries.of_copy_or_default(&copy.replica, copy.token);
            entry.checkpoint = None;
            stop(&copy.replica, entry, out);
        }
        self.reopen_if_empty(out);
    }

    /// Starts this member's own journal once none of the former member's copies runs.
    pub(super) fn reopen_if_empty(&mut self, out: &mut Vec<LedgerOutput>) {
        if let Some((_, incarnation)) = self.former_owner
            && self.entries.values().all(|entry| entry.slot.held.is_none())
        {
            let record = LedgerRecord::Opened { node: self.config.id, incarnation };
            self.replay(&record, incarnation);
            out.push(LedgerOutput::Journal(record));
        }
    }
}

/// Journals that the entry's copy is stopping, unless it already is, and tells the runtime to stop it.
fn stop(replica: &ReplicaId, entry: &mut Entry, out: &mut Vec<LedgerOutput>) {
    let Some((token, phase)) = entry.slot.held else { return };
    if phase != HeldPhase::Stopping {
        entry.slot.held = Some((token, HeldPhase::Stopping));
        out.push(LedgerOutput::Journal(LedgerRecord::Stopping { replica: replica.clone(), token }));
    }
    out.push(LedgerOutput::Stop { replica: replica.clone(), token });
}
