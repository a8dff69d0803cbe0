//! Write-offs: a deletion does not wait for a cluster that an operator has declared lost.
//!
//! The cluster's mandates are *written off*: dropped from the application and remembered here. If the cluster
//! returns anyway, the home's answer to its lead lists them as void, and copies that need this answer cannot
//! run before it. Its other copies are ended because of the application's tombstone, the record of its
//! deletion.
//!
//! The replicas that have passed to another home are listed here too, under [`MandateId::DISOWNED`].

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::{AppUid, ClusterName, ReplicaId};
use codeco_protocol::token::MandateId;

use super::{Home, HomeOutput, HomeRecord};

/// Maximum number of written-off mandates remembered; beyond that, only the tombstone ends a copy.
const WRITTEN_OFF_MAX: usize = 4_096;

#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct WriteOffs {
    /// Clusters that were declared lost and have not been reachable since.
    pub(super) clusters: BTreeSet<ClusterName>,
    // The written-off mandates, each with the cluster that holds it.
    pub(super) mandates: BTreeMap<(ReplicaId, MandateId), ClusterName>,
}

impl WriteOffs {
    pub(super) fn add(&mut self, replica: &ReplicaId, mandate: MandateId, cluster: &ClusterName) {
        self.mandates.insert((replica.clone(), mandate), cluster.clone());
        if self.mandates.len() > WRITTEN_OFF_MAX {
            self.mandates.pop_first();
        }
    }

    /// Voids the write-offs of a deletion that a later change at another home has overruled.
    pub(super) fn forget_app(&mut self, app: AppUid) {
        self.mandates.retain(|(replica, _), _| replica.app != app);
    }

    pub(super) fn mandates_of(&self, cluster: &ClusterName) -> impl Iterator<Item = (ReplicaId, MandateId)> {
        self.mandates.iter().filter(move |(_, holder)| *holder == cluster).map(|(mandate, _)| mandate.clone())
    }

    /// Returns the journal records that reproduce this state. `founded: false` means declared lost.
    pub(super) fn records(&self) -> impl Iterator<Item = HomeRecord> {
        let clusters =
            self.clusters.iter().cloned().map(|cluster| HomeRecord::Founded { cluster, founded: false });
        let mandates = self.mandates.clone().into_iter();
        clusters.chain(mandates.map(|((replica, mandate), cluster)| HomeRecord::WrittenOff {
            replica,
            mandate,
            cluster,
        }))
    }
}

impl Home {
    /// Writes off the mandates that lost clusters hold for applications being deleted.
    pub(super) fn write_off(&mut self, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let mut records = Vec::new();
        for (uid, app) in self.among(apps).filter(|(_, app)| app.deleting && !app.retired) {
            for ((service, index), entry) in &app.replicas {
                for held in entry.lost.iter().filter(|held| self.written_off.clusters.contains(&held.cluster))
                {
                    let replica = ReplicaId { app: *uid, service: service.clone(), index: *index };
                    records.push(HomeRecord::WrittenOff {
                        replica,
                        mandate: held.id,
                        cluster: held.cluster.clone(),
                    });
                }
            }
        }
        records.into_iter().for_each(|record| self.record(record, out));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_off_assignments_are_limited() {
        let replica = ReplicaId { app: AppUid(1), service: "web".parse().unwrap(), index: 0 };
        let (cluster, mut write_offs) = (ClusterName::new("east").unwrap(), WriteOffs::default());
        for id in (1..).map(MandateId).take(WRITTEN_OFF_MAX + 2) {
            write_offs.add(&replica, id, &cluster);
        }
        assert_eq!(write_offs.mandates_of(&cluster).count(), WRITTEN_OFF_MAX);
    }
}
