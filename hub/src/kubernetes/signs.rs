//! The signs of silence and of failure in the rows of replicas.

use std::collections::BTreeSet;

use codeco_protocol::api::{AppView, EventView, ReplicaPhase, ReplicaView, StatusReason};
use codeco_protocol::ids::ClusterName;

/// Number of restarts from which a copy counts as failing. Fewer are usual while it waits for another service.
pub(super) const RESTARTS_FAILING: u32 = 3;

/// Returns `true` unless the replica's own node says that it is ready, or it has ended.
pub(super) fn rests_on_hearsay(replica: &ReplicaView) -> bool {
    let has_ended = matches!(replica.phase, ReplicaPhase::Finished | ReplicaPhase::Failed);
    !has_ended && (!replica.ready || replica.reason == Some(StatusReason::ReportedByLeader))
}

/// Returns `true` if the replica may well run: its node or its cluster is not heard.
pub(super) fn is_unheard(replica: &ReplicaView, unheard: &BTreeSet<ClusterName>) -> bool {
    match replica.phase {
        ReplicaPhase::Lost => true,
        ReplicaPhase::Unknown if replica.stale => true,
        _ => rests_on_hearsay(replica) && replica.cluster.as_ref().is_some_and(|it| unheard.contains(it)),
    }
}

/// Returns `true` if the copy's node says that it is starting.
pub(super) fn is_starting(replica: &ReplicaView) -> bool {
    replica.phase == ReplicaPhase::Starting && replica.reason != Some(StatusReason::ReportedByLeader)
}

/// Returns `true` for a copy whose start fails, unless it waits for its wave to replace it. `restarts` includes
/// those of the replica's earlier copies.
pub(super) fn is_failing(app: &AppView, replica: &ReplicaView, restarts: u32) -> bool {
    let is_outdated = app
        .rollouts
        .iter()
        .any(|it| it.service == replica.service && replica.generation < Some(it.generation));
    // A job has its own limit on retries.
    let keeps_ending = restarts >= RESTARTS_FAILING && app.job_kind(&replica.service).is_none();
    let cannot_start = replica.reason == Some(StatusReason::CannotStart);
    // An outdated copy that runs on names the failure of its successor's image.
    let lacks_image = replica.reason == Some(StatusReason::ImageUnavailable);
    (is_starting(replica) && !is_outdated && (keeps_ending || cannot_start || lacks_image))
        || (replica.ready && lacks_image)
}

/// Returns `true` for a warning about an application's Service or travelling objects. It holds while all replicas
/// are ready, too.
pub(super) fn is_about_objects(event: &EventView) -> bool {
    matches!(event.reason.as_str(), "ServiceNotMade" | "ObjectShadowed" | "ObjectNotUpdated")
}

/// Returns `SERVICE-INDEX` for an event about `APP/SERVICE-INDEX`.
pub(super) fn replica_of(event: &EventView) -> &str {
    event.object.name.rsplit('/').next().unwrap_or_default()
}
