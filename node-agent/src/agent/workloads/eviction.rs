//! Evictions by this node: a copy is stopped without an order, and reported like a pod that another party has
//! evicted, so that the lead places it anew.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::Micros;
use parking_lot::Mutex;

use super::wanted::StartGate;
use super::{RETRY, Workloads};
use crate::replica::{REPLICA_COUNT_MAX, RuntimeEvent, RuntimeEventKind, StopError};

/// Longest grace period of an evicted copy. Its neighbours are short of memory meanwhile.
const GRACE_MAX: Micros = Micros::from_secs(3);

/// The latest evicted copy of each replica, and the reason.
///
/// An entry outlasts its eviction. The ledger may have ordered another start before it has heard of the end, and
/// then closes the copy, so that start must not happen.
#[derive(Debug, Default)]
pub(super) struct Evictions(Mutex<BTreeMap<(ReplicaId, Token), String>>);

impl Evictions {
    /// Returns the reason for the eviction of a copy, if it was evicted.
    pub(super) fn reason_of(&self, replica: &ReplicaId, token: Token) -> Option<String> {
        self.0.lock().get(&(replica.clone(), token)).cloned()
    }

    fn add(&self, replica: &ReplicaId, token: Token, reason: String) {
        let mut evictions = self.0.lock();
        if evictions.len() >= REPLICA_COUNT_MAX {
            evictions.pop_first();
        }
        evictions.insert((replica.clone(), token), reason);
    }
}

impl Workloads {
    /// Begins to evict a copy, unless it has ended. One that is being stopped only loses the rest of its grace period.
    pub(in crate::agent) async fn evict(self: &Arc<Self>, replica: &ReplicaId, token: Token, reason: String) {
        match self.runtime.phase(replica, token).await {
            Ok(Some(phase)) if !phase.is_ended() => {}
            Ok(_) => return,
            Err(error) => return tracing::warn!(%replica, %error, "not evicted"),
        }
        let gate = self.wanted.gate_of(replica, token);
        // The eviction also answers any order to stop that comes meanwhile.
        if !self.register_stop(replica, token) {
            let runtime = Arc::clone(&self.runtime);
            let replica = replica.clone();
            // The stop that is under way is repeated until it is proven, and reports the end.
            self.tasks.spawn(async move { drop(runtime.stop_within(&replica, token, GRACE_MAX).await) });
            return;
        }
        self.evictions.add(replica, token, reason.clone());
        self.tasks.spawn(Arc::clone(self).carry_out_eviction(replica.clone(), token, gate, reason));
    }

    async fn carry_out_eviction(
        self: Arc<Self>,
        replica: ReplicaId,
        token: Token,
        gate: Option<StartGate>,
        reason: String,
    ) {
        let entry = scopeguard::guard((replica.clone(), token), |stop| {
            self.stops.lock().remove(&stop);
        });
        if let Some(gate) = gate {
            // A start that is under way ends first. Later ones find the eviction.
            let _start_lock = gate.lock().await;
        }
        let kind = RuntimeEventKind::Leaving { message: reason.clone() };
        self.report_event(RuntimeEvent { replica: replica.clone(), token, kind }).await;
        loop {
            match self.runtime.stop_within(&replica, token, GRACE_MAX).await {
                Ok(()) | Err(StopError::Stale { .. }) => break,
                Err(error) => {
                    tracing::warn!(%replica, %error, "eviction not proven yet; trying again");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
        // An order that comes from now on gets its own answer.
        drop(entry);
        self.report_eviction(replica, token, reason).await;
    }

    /// Reports an evicted copy of which nothing runs.
    pub(super) async fn report_eviction(&self, replica: ReplicaId, token: Token, reason: String) {
        let kind = RuntimeEventKind::Rejected { message: reason };
        self.report_event(RuntimeEvent { replica, token, kind }).await;
    }
}
