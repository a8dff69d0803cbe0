//! Passes the ledger's changed promises to the runtime. Starts and resizes are retried and may overtake each other,
//! so each of them reads the latest promise when its turn has come.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::api::EventType;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::WorkloadSpec;
use parking_lot::Mutex;

use super::{BACKOFF_FACTOR_MAX, RETRY, Workloads};
use crate::replica::ResizeError;

/// The present promise of each copy that is admitted by use.
#[derive(Debug, Default)]
pub(super) struct Promises(Mutex<BTreeMap<(ReplicaId, Token), Promise>>);

#[derive(Debug)]
struct Promise {
    amount: Use,
    /// True while a task passes the promise on. There is one at most.
    is_being_applied: bool,
    is_refusal_reported: bool,
}

impl Promises {
    /// Records the promise in `spec`, if it is one that may change.
    pub(super) fn set(&self, replica: &ReplicaId, token: Token, spec: &WorkloadSpec) {
        if !spec.admission().allows_trimming() {
            return;
        }
        let amount = Use::of(&spec.resources);
        if self.update(replica, token, |promise| promise.amount = amount).is_none() {
            let promise = Promise { amount, is_being_applied: false, is_refusal_reported: false };
            self.0.lock().insert((replica.clone(), token), promise);
        }
    }

    pub(super) fn get(&self, replica: &ReplicaId, token: Token) -> Option<Use> {
        self.update(replica, token, |promise| promise.amount)
    }

    pub(super) fn remove(&self, replica: &ReplicaId, token: Token) {
        self.0.lock().remove(&(replica.clone(), token));
    }

    /// Returns `true` if the caller is to apply the promise, because no other task does.
    fn begin_applying(&self, replica: &ReplicaId, token: Token) -> bool {
        let begin = |promise: &mut Promise| std::mem::replace(&mut promise.is_being_applied, true);
        self.update(replica, token, begin) == Some(false)
    }

    /// Returns `true` if the task that has applied `amount` is done, because no other promise has come since.
    fn finish_applying(&self, replica: &ReplicaId, token: Token, amount: Use) -> bool {
        let finish = |promise: &mut Promise| {
            promise.is_being_applied = promise.amount != amount;
            promise.is_being_applied
        };
        self.update(replica, token, finish) != Some(true)
    }

    fn is_first_refusal(&self, replica: &ReplicaId, token: Token) -> bool {
        let note = |promise: &mut Promise| std::mem::replace(&mut promise.is_refusal_reported, true);
        self.update(replica, token, note) == Some(false)
    }

    fn update<T>(
        &self,
        replica: &ReplicaId,
        token: Token,
        change: impl FnOnce(&mut Promise) -> T,
    ) -> Option<T> {
        self.0.lock().get_mut(&(replica.clone(), token)).map(change)
    }
}

impl Workloads {
    /// Begins to give a copy the promise in `spec`, unless the copy is forgotten already.
    pub(super) fn resize(self: &Arc<Self>, replica: &ReplicaId, token: Token, spec: &WorkloadSpec) {
        self.promises.update(replica, token, |promise| promise.amount = Use::of(&spec.resources));
        if self.promises.begin_applying(replica, token) {
            self.tasks.spawn(Arc::clone(self).apply_promise(replica.clone(), token));
        }
    }

    async fn apply_promise(self: Arc<Self>, replica: ReplicaId, token: Token) {
        let mut tries = 0;
        loop {
            if let Some(gate) = self.wanted.gate_of(&replica, token) {
                // A start that is under way may have read an earlier promise.
                let _start_lock = gate.lock().await;
            }
            let Some(amount) = self.promises.get(&replica, token) else { return };
            match self.runtime.resize(&replica, token, amount).await {
                Ok(()) => {}
                Err(ResizeError::Refused(reason)) => {
                    if self.promises.is_first_refusal(&replica, token) {
                        self.record_event(&replica, EventType::Warning, "NotResized", reason);
                    }
                }
                Err(ResizeError::Unavailable(error)) => {
                    if tries == 0 {
                        tracing::warn!(%replica, %error, "not resized yet; asking until there is an answer");
                    }
                    tries = BACKOFF_FACTOR_MAX.min(tries + 1);
                    tokio::time::sleep(RETRY * tries).await;
                    continue;
                }
            }
            if self.promises.finish_applying(&replica, token, amount) {
                return;
            }
        }
    }
}
