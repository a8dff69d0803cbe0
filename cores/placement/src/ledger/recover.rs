//! Recovery of a ledger from its journal, and compaction of the journal.

use codeco_protocol::ids::Incarnation;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::Term;
use codeco_protocol::units::BootTime;

use super::jobs::take_failure;
use super::{Entry, Ledger, LedgerConfig, LedgerOutput, LedgerRecord, Maintenance};
use crate::extensions::JournalledExtensions;
use crate::rules::lease::NodeLease;
use crate::rules::slot::Slot;

impl Ledger {
    /// Restores a ledger from its journal. An empty journal starts the incarnation `fresh`. The returned
    /// outputs are journal records: of that start, and of closing the reservations that were open before the
    /// restart.
    #[must_use]
    pub fn recover(
        config: LedgerConfig,
        records: &[LedgerRecord],
        fresh: Incarnation,
    ) -> (Self, Vec<LedgerOutput>) {
        let mut ledger = Self {
            lease: NodeLease::new(config.first_nonce),
            report_sequence: 0,
            granted_duration: config.lease.duration,
            earlier_life_ends: None,
            former_owner: None,
            rest: super::rest::Rest::default(),
            trimming: super::promises::Trimming::default(),
            facts_in_flight: None,
            facts_acked: None,
            config,
            incarnation: fresh,
            admitted: false,
            term: Term::default(),
            entries: super::entries::Entries::default(),
            capacity: Resources::default(),
            foreign: Resources::default(),
            taints: Vec::new(),
            round_trips: Vec::new(),
            coordinate: None,
            // A node that starts has no lease, which needs no event.
            lease_ended_noted: true,
            lead: None,
            next_lease_request: BootTime(0),
            maintenance: Maintenance::Open,
            extensions: JournalledExtensions::default(),
        };
        let mut out = Vec::new();
        if records.is_empty() {
            out.push(LedgerOutput::Journal(LedgerRecord::Opened {
                node: ledger.config.id,
                incarnation: fresh,
            }));
        }
        for record in records {
            ledger.replay(record, fresh);
        }
        ledger.close_uncommitted(&mut out);
        ledger.prune();
        (ledger, out)
    }

    /// Applies one record. `fresh` is the incarnation to start later if the journal turns out to be another
    /// member's.
    pub(super) fn replay(&mut self, record: &LedgerRecord, fresh: Incarnation) {
        match record {
            LedgerRecord::Opened { node, incarnation } => {
                // If another member opened this journal, remember it and the incarnation to start once its
                // copies have ended.
                self.former_owner = (*node != self.config.id).then_some((*node, fresh));
                (self.incarnation, self.admitted, self.term) = (*incarnation, false, Term::default());
                self.entries.all_mut().clear();
                self.entries.end_overlaps();
            }
            LedgerRecord::Admitted => self.admitted = true,
            LedgerRecord::Term(term) => self.term = self.term.max(*term),
            LedgerRecord::Maintenance(maintenance) => self.maintenance = *maintenance,
            LedgerRecord::Reserved { replica, token, resources } => {
                self.entries.make_way_for(replica, *token);
                let entry = self.entries.of_copy_or_default(replica, *token);
                entry.slot.held = Some((*token, HeldPhase::Reserved));
                entry.resources = resources.clone();
                entry.extensions = JournalledExtensions::default();
            }
            LedgerRecord::Committed { replica, token, spec } => {
                self.entries.make_way_for(replica, *token);
                let entry = self.entries.of_copy_or_default(replica, *token);
                entry.slot.held = Some((*token, HeldPhase::Committed));
                entry.resources = spec.resources.clone();
                // The copy may have run before this restart, so the checkpoint it was given may no longer be
                // the latest state.
                let spec = entry.spec.insert(spec.clone());
                spec.mark_checkpoint_stale();
                entry.run = if take_failure(spec) { RunPhase::Failed } else { RunPhase::Waiting };
            }
            LedgerRecord::Stopping { replica, token } => {
                if let Some(entry) = self.entries.of_copy_mut(replica, *token)
                    && entry.slot.held.is_some_and(|(held, _)| held == *token)
                {
                    entry.slot.held = Some((*token, HeldPhase::Stopping));
                    if !entry.has_finished() && !entry.has_failed() {
                        entry.run = RunPhase::Waiting;
                    }
                }
            }
            LedgerRecord::Checkpoint { replica, token, reference } => {
                if let Some(entry) = self.entries.of_copy_mut(replica, *token)
                    && entry.slot.held == Some((*token, HeldPhase::Stopping))
                {
                    entry.checkpoint = Some(reference.clone());
                }
            }
            LedgerRecord::Finished { replica, token } => {
                if let Some(entry) = self.entries.of_copy_mut(replica, *token)
                    && entry.slot.held == Some((*token, HeldPhase::Committed))
                {
                    entry.run = RunPhase::Finished;
                }
            }
            LedgerRecord::Closed { replica, token } => {
                let entry = self.entries.of_copy_or_default(replica, *token);
                if entry.slot.held.is_some_and(|(held, _)| held == *token) {
                    *entry = Entry { slot: Slot { held: None, ..entry.slot }, ..Entry::default() };
                }
                entry.slot.closed = entry.slot.closed.max(Some(*token));
                self.entries.end_overlaps();
            }
            LedgerRecord::Extended { copy: None, change } => self.extensions.apply(change),
            LedgerRecord::Extended { copy: Some((replica, token)), change } => {
                if let Some(entry) = self.entries.of_copy_mut(replica, *token)
                    && entry.slot.held.is_some_and(|(held, _)| held == *token)
                {
                    entry.replay_extension(change);
                }
            }
        }
    }

    /// Closes all reservations after a restart, because their timers were lost with the old process.
    fn close_uncommitted(&mut self, out: &mut Vec<LedgerOutput>) {
        let open: Vec<_> = self
            .entries
            .iter()
            .filter_map(|(replica, entry)| match entry.slot.held {
                Some((token, HeldPhase::Reserved)) => Some((replica.clone(), token)),
                _ => None,
            })
            .collect();
        for (replica, token) in open {
            self.close_token(&replica, token, out);
        }
    }

    /// Returns the current state as a compacted journal.
    #[must_use]
    pub fn snapshot(&self) -> Vec<LedgerRecord> {
        let node = self.former_owner.map_or(self.config.id, |(former, _)| former);
        let mut records = vec![LedgerRecord::Opened { node, incarnation: self.incarnation }];
        if self.admitted {
            records.push(LedgerRecord::Admitted);
        }
        records.push(LedgerRecord::Term(self.term));
        if self.maintenance != Maintenance::Open {
            records.push(LedgerRecord::Maintenance(self.maintenance));
        }
        records.extend(self.extensions.changes().map(|change| LedgerRecord::Extended { copy: None, change }));
        for (replica, entry) in self.entries() {
            if let Some(token) = entry.slot.closed {
                records.push(LedgerRecord::Closed { replica: replica.clone(), token });
            }
            let Some((token, phase)) = entry.slot.held else { continue };
            let extended = |change| LedgerRecord::Extended { copy: Some((replica.clone(), token)), change };
            let replica = replica.clone();
            match (phase, entry.committed_record(&replica, token)) {
                (HeldPhase::Committed | HeldPhase::Stopping, Some(committed)) => {
                    records.push(committed);
                    if entry.run == RunPhase::Finished {
                        records.push(LedgerRecord::Finished { replica: replica.clone(), token });
                    }
                    if phase == HeldPhase::Stopping {
                        records.push(LedgerRecord::Stopping { replica: replica.clone(), token });
                    }
                    if let Some(reference) = entry.checkpoint.clone() {
                        records.push(LedgerRecord::Checkpoint { replica, token, reference });
                    }
                }
                _ => records.push(LedgerRecord::Reserved {
                    replica,
                    token,
                    resources: entry.resources.clone(),
                }),
            }
            records.extend(entry.extensions.changes().map(extended));
        }
        records
    }
}
