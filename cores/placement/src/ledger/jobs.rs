//! The end of a job's copy on its node. The runtime forgets it on reboot, so the ledger journals it: a run that has
//! finished or failed must not begin again.
//!
//! 0.2.0 has no record for a failure. The copy is therefore journalled as committed again, with the failure in its
//! specification. In memory only the entry's phase tells of it.

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::run::Run;
use codeco_protocol::token::Token;
use codeco_protocol::workload::WorkloadSpec;

use super::{Entry, LedgerRecord};
use crate::rules::Rule;

/// Removes the failure of a run from a specification. Returns `true` if there was one.
pub(super) fn take_failure(spec: &mut WorkloadSpec) -> bool {
    let run = spec.run();
    if run.has_failed {
        spec.set_run(Run { has_failed: false, ..run });
    }
    run.has_failed
}

impl Entry {
    /// Returns `true` for a job whose run has failed, and is not started again under its token.
    pub(super) fn has_failed(&self) -> bool {
        self.run == RunPhase::Failed && self.keeps_failure()
    }

    fn keeps_failure(&self) -> bool {
        self.spec.as_ref().is_some_and(WorkloadSpec::ends_run_on_failure)
            && Rule::FailedRunIsKept.is_enabled()
    }

    /// Returns the record that commits the copy, with the failure of its run.
    pub(super) fn committed_record(&self, replica: &ReplicaId, token: Token) -> Option<LedgerRecord> {
        let mut spec = self.spec.clone()?;
        if self.has_failed() {
            spec.set_run(Run { has_failed: true, ..spec.run() });
        }
        Some(LedgerRecord::Committed { replica: replica.clone(), token, spec })
    }

    /// Returns the record that the copy has ended or no longer has, if it needs one after the phase `before`.
    pub(super) fn end_record(&self, replica: &ReplicaId, before: RunPhase) -> Option<LedgerRecord> {
        // A stopping copy never runs again, so it needs no record.
        let Some((token, HeldPhase::Committed)) = self.slot.held else { return None };
        match (self.run, before) {
            _ if self.run == before => None,
            (RunPhase::Finished, _) => Some(LedgerRecord::Finished { replica: replica.clone(), token }),
            // Replaying `Committed` cancels an earlier end.
            (_, RunPhase::Finished) => self.committed_record(replica, token),
            (RunPhase::Failed, _) if self.keeps_failure() => self.committed_record(replica, token),
            _ => None,
        }
    }
}
