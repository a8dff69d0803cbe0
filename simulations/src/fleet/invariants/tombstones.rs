//! Invariant: deleted applications never return. Once the removal is journalled, no copy is committed or
//! started.

use std::collections::BTreeSet;

use codeco_placement::home::HomeRecord;
use codeco_placement::ledger::LedgerRecord;
use codeco_protocol::ids::{AppUid, ReplicaId};
use codeco_protocol::token::{MandateId, Token};

use crate::engine::invariant::{Invariant, Violation, check};

/// Tracks deleted applications, to check that they never return.
#[derive(Debug, Default)]
pub(crate) struct TombstoneOracle {
    removed: BTreeSet<AppUid>,
    /// Applications being deleted, each with the machine of the deleting home.
    deleting: BTreeSet<(usize, AppUid)>,
    promised: BTreeSet<(ReplicaId, Token)>,
    /// Mandates that a home has written off, because their cluster was declared lost, perhaps wrongly. The
    /// cluster acts on them until it has handed them back.
    written_off: BTreeSet<(ReplicaId, MandateId)>,
}

impl TombstoneOracle {
    /// Observes a home's record. A home that has given an application up to another home (`Retired`) also
    /// removes it, but that is no deletion.
    pub(crate) fn on_home_record(&mut self, host: usize, record: &HomeRecord) {
        match record {
            HomeRecord::Deleting { app } => {
                self.deleting.insert((host, *app));
            }
            HomeRecord::Retired { app, .. } => {
                self.deleting.remove(&(host, *app));
            }
            HomeRecord::Removed { app } if self.deleting.contains(&(host, *app)) => {
                self.removed.insert(*app);
            }
            HomeRecord::WrittenOff { replica, mandate, .. } => {
                self.written_off.insert((replica.clone(), *mandate));
            }
            HomeRecord::HandedBack { replica, mandate } => {
                self.written_off.remove(&(replica.clone(), *mandate));
            }
            _ => {}
        }
    }

    /// Returns `true` if the application was removed, so that the copy must not start. Written-off mandates
    /// are exempt.
    fn is_forbidden(&self, replica: &ReplicaId, token: Token) -> bool {
        self.removed.contains(&replica.app) && !self.written_off.contains(&(replica.clone(), token.mandate))
    }

    pub(crate) fn on_ledger_record(&mut self, node: &str, record: &LedgerRecord) -> Result<(), Violation> {
        let LedgerRecord::Committed { replica, token, .. } = record else { return Ok(()) };
        // A node that lost its journal records its running copies again. Only new commits count.
        let is_new = self.promised.insert((replica.clone(), *token));
        check(!is_new || !self.is_forbidden(replica, *token), Invariant::Deleted, || {
            format!("{node} promises {replica} {token}")
        })
    }

    pub(crate) fn started(&self, node: &str, replica: &ReplicaId, token: Token) -> Result<(), Violation> {
        check(!self.is_forbidden(replica, token), Invariant::Deleted, || {
            format!("{replica} {token} starts on {node}")
        })
    }
}
