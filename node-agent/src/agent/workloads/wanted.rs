//! The copies that the ledger wants to run, and the ordering of their starts and stops.
//!
//! A start may be retried many times, and one copy may have several starts in progress: the ledger orders a
//! new start as soon as it learns that the copy is not running. No start may follow the stop order, or the
//! copy would run after its node has declared that it never will.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use parking_lot::{Mutex, MutexGuard};

use crate::replica::copies::CopyId;

/// The gate of a copy: a lock that is held while the copy is being started. All its starts share it.
pub(super) type StartGate = Arc<tokio::sync::Mutex<()>>;

/// The wanted copies, each with its start gate.
#[derive(Debug, Default)]
pub(super) struct DesiredCopies(Mutex<BTreeMap<CopyId, StartGate>>);

impl DesiredCopies {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<CopyId, StartGate>> {
        self.0.lock()
    }

    /// Marks a copy as wanted. Call before handling any later order for it.
    pub(super) fn add(&self, replica: &ReplicaId, token: Token) {
        self.lock().entry((replica.clone(), token)).or_default();
    }

    /// Returns the gate of a copy that is still wanted. Call again after locking the gate, because a stop may
    /// have come in between.
    pub(super) fn gate_of(&self, replica: &ReplicaId, token: Token) -> Option<StartGate> {
        self.lock().get(&(replica.clone(), token)).cloned()
    }

    /// Lists the wanted copies.
    pub(super) fn copies(&self) -> Vec<(ReplicaId, Token)> {
        self.lock().keys().cloned().collect()
    }

    /// Marks a copy as no longer wanted. The caller must lock the returned gate before stopping it.
    pub(super) fn remove(&self, replica: &ReplicaId, token: Token) -> Option<StartGate> {
        self.lock().remove(&(replica.clone(), token))
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};
    use codeco_protocol::token::Attempt;

    use super::*;

    fn token(attempt: u64) -> Token {
        Token { attempt: Attempt(attempt), ..Token::default() }
    }

    #[tokio::test]
    async fn stop_waits_for_starts_and_prevents_later_ones() {
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 };
        let wanted = DesiredCopies::default();
        wanted.add(&replica, token(1));
        let first = wanted.gate_of(&replica, token(1)).unwrap();
        let start_lock = first.lock().await;
        // The ledger learns that the copy is not running, and orders a second start.
        wanted.add(&replica, token(1));
        let second = wanted.gate_of(&replica, token(1)).unwrap();
        assert!(second.try_lock().is_err(), "one start at a time");
        let stop_gate = wanted.remove(&replica, token(1)).unwrap();
        assert!(stop_gate.try_lock().is_err(), "a start is under way");
        drop(start_lock);
        assert!(stop_gate.try_lock().is_ok());
        // A start that has waited at the gate is cancelled.
        assert!(
            wanted.gate_of(&replica, token(1)).is_none(),
            "whoever has waited at the gate finds that it is too late"
        );
    }

    #[test]
    fn order_to_stop_a_copy_leaves_the_other_one_wanted() {
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("s").unwrap(), index: 0 };
        let wanted = DesiredCopies::default();
        wanted.add(&replica, token(2));
        assert!(wanted.remove(&replica, token(1)).is_none());
        assert!(wanted.gate_of(&replica, token(2)).is_some() && wanted.gate_of(&replica, token(1)).is_none());
        assert!(wanted.remove(&replica, token(3)).is_none());
        assert!(wanted.remove(&replica, token(2)).is_some());
    }
}
