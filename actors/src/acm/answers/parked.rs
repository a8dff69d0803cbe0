//! The replicas of scaled services in the views: parked ones have no row, and one that is being added leaves its
//! application ready.

use codeco_membership::Liveness;
use codeco_placement::home::{HomeMandate, HomeReplica};
use codeco_protocol::api::{ReplicaPhase, ReplicaView};
use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::messages::HeldPhase;

use super::copies::{Copies, Copy};
use super::views::AppSnapshot;

/// Returns `true` if the load does not need a replica. A node's word outweighs the home's, whose backups have no
/// reports, and whose last one may be older than the lead's last order.
pub(super) fn is_parked(
    snapshot: &AppSnapshot,
    copies: &Copies,
    key: &(ServiceName, u32),
    replica: &HomeReplica,
) -> bool {
    let Some(scaling) = snapshot.app.scaling(&key.0) else {
        return replica.mandate.as_ref().is_some_and(HomeMandate::is_parked);
    };
    let id = ReplicaId { app: snapshot.uid, service: key.0.clone(), index: key.1 };
    let runs = |copy: &Copy| copy.liveness == Liveness::Alive && copy.fact.state.held != HeldPhase::Stopping;
    let is_unreported = |held: &&HomeMandate| {
        snapshot.home.is_some() && held.phase.is_none() && !copies.unknown_clusters.contains(&held.cluster)
    };
    let may_be_at_zero = scaling.min == 0 && replica.mandate.as_ref().filter(is_unreported).is_some();
    let mut own = copies.by_replica.get(&id).into_iter().flatten().peekable();
    // A node may also tell that a copy stops before its lead tells why.
    let is_winding_down = replica.is_spare() && own.peek().is_some() && !is_changing(snapshot, &key.0);
    let is_stopping = |copy: &Copy| copy.fact.state.held == HeldPhase::Stopping;
    (is_winding_down && own.clone().all(is_stopping))
        || ((replica.is_parked() || may_be_at_zero) && !own.any(runs))
}

fn is_changing(snapshot: &AppSnapshot, service: &ServiceName) -> bool {
    snapshot.app.deleting
        || snapshot.changes.iter().any(|(name, progress)| name == service && progress.is_under_way())
}

/// Returns `true` for the row of a replica that starts for the load, and shows no failure.
pub(super) fn is_scaling_up(snapshot: &AppSnapshot, replica: &HomeReplica, row: &ReplicaView) -> bool {
    replica.starts_for_load()
        && matches!(row.phase, ReplicaPhase::Pending | ReplicaPhase::Reserving | ReplicaPhase::Starting)
        && row.restarts == 0
        && !is_changing(snapshot, &row.service)
}
