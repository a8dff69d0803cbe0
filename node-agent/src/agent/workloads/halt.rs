//! Stops all copies without the ledger's order, so that it still holds them at the next start.

use std::time::Duration;

use codeco_placement::ledger::RuntimeFact;

use super::{STARTS_MAX, Workloads};
use crate::replica::RunningReplica;

/// Time for the starts that are under way. A later one is stopped with the guard.
const STARTS_TIME_MAX: Duration = Duration::from_secs(10);

impl Workloads {
    /// Stops every copy with its grace period, all at once. None starts afterwards.
    pub(in crate::agent) async fn halt(&self) {
        let all = u32::try_from(STARTS_MAX).unwrap_or(u32::MAX);
        let permits = tokio::time::timeout(STARTS_TIME_MAX, self.start_permits.acquire_many(all)).await;
        self.start_permits.close();
        drop(permits);
        let copies = match self.runtime.list().await {
            Ok(copies) => copies,
            Err(error) => return tracing::warn!(%error, "the copies to stop are unknown"),
        };
        let live = copies.iter().filter(|copy| !copy.phase.is_ended());
        futures::future::join_all(live.map(|copy| self.halt_one(copy))).await;
    }

    async fn halt_one(&self, copy: &RunningReplica) {
        let (replica, token) = (&copy.workload.replica, copy.workload.token);
        // A copy that is not ready gets no new connections.
        self.report_to_ledger(replica, token, RuntimeFact::Starting).await;
        match self.runtime.stop(replica, token).await {
            Ok(()) => tracing::info!(%replica, "stopped with its node"),
            Err(error) => tracing::warn!(%replica, %error, "not proven to be stopped"),
        }
    }
}
