//! Validation of application records received from other members.
//!
//! Any member may send a backup, and an application may later be adopted from it. So records are accepted
//! only if [`Home::records_of`](super::Home::records_of) could have produced them for that one application.
//! They must not refer to another application or contain nested backups.

use codeco_protocol::api::{REPLICAS_PER_APP_MAX, SERVICES_MAX};
use codeco_protocol::ids::AppUid;

use super::{AppSpec, HomeRecord};

/// Upper bound for epochs, generations and mandate ids. Counting never gets this high, and higher values
/// would leave no room to increment.
pub(super) const NUMBER_MAX: u64 = 1 << 62;

/// Returns `true` if a home could have written these records for `app`.
pub(super) fn are_valid_for(app: AppUid, records: &[HomeRecord]) -> bool {
    records.iter().all(|record| record.app() == Some(app) && is_allowed_in_backup(record))
}

fn is_allowed_in_backup(record: &HomeRecord) -> bool {
    match record {
        HomeRecord::Applied { epoch, generation, spec, .. } => {
            epoch.number <= NUMBER_MAX && *generation <= NUMBER_MAX && is_within_limits(spec)
        }
        HomeRecord::Mandated { mandate, .. } => mandate.0 <= NUMBER_MAX,
        HomeRecord::HandedBack { .. }
        | HomeRecord::Bounded { .. }
        | HomeRecord::Offered { .. }
        | HomeRecord::Rolling { .. }
        | HomeRecord::Lost { .. }
        | HomeRecord::Pinned { .. }
        | HomeRecord::Marked { .. }
        | HomeRecord::Finished { .. }
        | HomeRecord::Extended { .. }
        | HomeRecord::Recalling { .. }
        | HomeRecord::KeptBy { .. }
        | HomeRecord::FormerHome { .. }
        | HomeRecord::Retired { .. }
        | HomeRecord::Deleting { .. } => true,
        HomeRecord::Removed { .. }
        | HomeRecord::CheckpointReturned { .. }
        | HomeRecord::GivenTo { .. }
        | HomeRecord::Restored { .. }
        | HomeRecord::TakenOver { .. }
        | HomeRecord::Tombstone { .. }
        | HomeRecord::Founded { .. }
        | HomeRecord::EarlierManifest { .. }
        | HomeRecord::WrittenOff { .. }
        | HomeRecord::ClusterDrained { .. }
        | HomeRecord::Reconciled { .. }
        | HomeRecord::BackupStored { .. }
        | HomeRecord::BackupDropped { .. }
        | HomeRecord::Adopted { .. } => false,
    }
}

/// Applies the same limits as for manifests: every desired replica takes memory, even without a copy.
fn is_within_limits(spec: &AppSpec) -> bool {
    let replicas: u64 =
        spec.services.iter().map(|service| u64::from(service.replicas_max().max(service.replicas))).sum();
    spec.services.len() <= SERVICES_MAX && replicas <= u64::from(REPLICAS_PER_APP_MAX)
}
