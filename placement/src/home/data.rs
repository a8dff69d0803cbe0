//! A replica with data in a cluster stays there.
//!
//! Its lead knows the node, and keeps the mandate (`lead/data.rs`). The home must then not recall the mandate for
//! another cluster: neither in a drain, nor for a changed selector, nor for cleaner electricity. Once the cluster is
//! lost or has given the replica back, it may go elsewhere, with an event.
//!
//! Nothing here is journalled. A home that has restarted takes the cluster of the latest mandate.

use codeco_protocol::api::DataPolicy;
use codeco_protocol::claims::{Claims, NeededClaims};
use codeco_protocol::data::LocalData;
use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::FilterReason;

use super::{App, Home, HomeNote, HomeOutput, HomeReplica, PlanAction, PlanEntry, ServiceSpec};
use crate::ranking::score::Ranking;
use crate::rules::Rule;

type Key = (ServiceName, u32);

/// A home's knowledge of the cluster that has a replica's data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) enum DataCluster {
    /// This life of the home has learned nothing yet.
    #[default]
    Unknown,
    /// No copy with data has served.
    Nowhere,
    /// A copy has served there.
    In(ClusterName),
    /// The data may be there, but the replica need not wait for that cluster.
    Left(ClusterName),
}

impl HomeReplica {
    fn data_cluster(&self) -> Option<&ClusterName> {
        match &self.data {
            DataCluster::Unknown => self.last_cluster.as_ref(),
            DataCluster::Nowhere => None,
            DataCluster::In(cluster) | DataCluster::Left(cluster) => Some(cluster),
        }
    }

    /// Lets the replica go elsewhere, after `cluster` has given it back.
    pub(super) fn release_data(&mut self, cluster: &ClusterName) {
        if self.data_cluster() == Some(cluster) {
            self.data = DataCluster::Left(cluster.clone());
        }
    }
}

impl ServiceSpec {
    /// Returns `true` if the service has data, and no permission to leave it behind.
    pub(super) fn stays_with_data(&self) -> bool {
        self.spec.local_data().is_some_and(|data| data.policy == DataPolicy::Stay)
            && Rule::DataHoldsItsCluster.is_enabled()
    }
}

impl App {
    /// Counts the replicas that have no copy, because they cannot start where their data is.
    #[must_use]
    pub fn count_awaiting_data(&self) -> u32 {
        let held = self.replicas.values().filter_map(|entry| entry.mandate.as_ref());
        let waits = held.filter(|held| !held.recalling).filter_map(|held| held.waits_for.as_ref());
        u32::try_from(waits.filter(|wait| wait.awaits_data).count()).unwrap_or(u32::MAX)
    }

    /// Returns the fields of a bid request that name the claims of the services; none if they have no claims.
    pub(super) fn claim_fields(&self) -> Extensions {
        let mut needed = NeededClaims::default();
        for service in &self.spec.services {
            let names = service.spec.needed_claims();
            if !names.is_empty() {
                needed.by_service.insert(service.name.to_string(), Claims { names });
            }
        }
        if needed.by_service.is_empty() { Extensions::NONE } else { Extensions::of(&needed) }
    }

    /// Returns the cluster that may have a replica's data, and the volumes. A pinned replica gets no other cluster,
    /// so its data is of no concern.
    pub(super) fn data_of(&self, key: &Key) -> Option<(&ClusterName, LocalData)> {
        let entry = self.replicas.get(key).filter(|entry| entry.pin.is_none())?;
        let cluster = entry.data_cluster().filter(|_| Rule::DataHoldsItsCluster.is_enabled())?;
        Some((cluster, self.service(&key.0)?.spec.local_data()?))
    }

    /// Rules out all other clusters, if that of the data can take the replica.
    pub(super) fn prefer_data_cluster(&self, key: &Key, ranking: &mut Ranking) {
        // A copy that follows cleaner electricity would otherwise return to the cluster that it has just left.
        let follows_carbon = self.service(&key.0).is_some_and(|service| service.spec.follows_carbon());
        if let Some((cluster, _)) = self.data_of(key).filter(|_| !follows_carbon) {
            let reason = FilterReason::Other(format!("its data is in cluster {cluster}"));
            ranking.prefer(|candidate| candidate.name == cluster.as_str(), &reason);
        }
    }
}

impl Home {
    /// Returns the only cluster that may run a replica, if its data ties it to one.
    pub(super) fn tied_cluster<'a>(&self, app: &'a App, key: &Key) -> Option<&'a ClusterName> {
        let (cluster, data) = app.data_of(key)?;
        let entry = app.replicas.get(key)?;
        let has_mandate_there = entry.mandate.as_ref().is_some_and(|held| held.cluster == *cluster);
        let has_served_there =
            matches!(entry.data, DataCluster::In(_)) && !self.written_off.clusters.contains(cluster);
        (data.policy == DataPolicy::Stay && (has_mandate_there || has_served_there)).then_some(cluster)
    }

    /// Notes that a copy of `generation` serves in `cluster`.
    pub(super) fn note_serving(&mut self, replica: &ReplicaId, cluster: &ClusterName, generation: u64) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        // The version of an outdated copy may have had other volumes.
        let service = app.service(&replica.service).filter(|service| app.is_up_to_date(service, generation));
        let has_data = service.map(|service| service.spec.local_data().is_some());
        let is_current = |entry: &&mut HomeReplica| {
            entry.mandate.as_ref().is_some_and(|held| held.cluster == *cluster && held.node().is_some())
        };
        let Some(entry) = self.replica_mut(replica).filter(is_current) else { return };
        entry.declined.clear();
        match has_data {
            Some(true) => entry.data = DataCluster::In(cluster.clone()),
            // Known data outlasts a version without volumes, which may be rolled back.
            Some(false) if entry.data == DataCluster::Unknown => entry.data = DataCluster::Nowhere,
            _ => {}
        }
    }

    /// Notes that a recalled copy had a node in `cluster`. It may have written data although it never served.
    pub(super) fn note_recalled_copy(&mut self, replica: &ReplicaId, cluster: &ClusterName) {
        let service = self.apps.get(&replica.app).and_then(|app| app.service(&replica.service));
        let has_data = service.is_some_and(|service| service.spec.local_data().is_some());
        if let Some(entry) =
            self.replica_mut(replica).filter(|it| has_data && it.data == DataCluster::Nowhere)
        {
            entry.data = DataCluster::Left(cluster.clone());
        }
    }

    /// Reports the data that a replica leaves behind, before `to` gets its mandate.
    pub(super) fn before_mandate(
        &mut self,
        replica: &ReplicaId,
        to: &ClusterName,
        out: &mut Vec<HomeOutput>,
    ) {
        let key = (replica.service.clone(), replica.index);
        let data = self.apps.get(&replica.app).and_then(|app| app.data_of(&key));
        let known = data.as_ref().map(|(cluster, _)| (*cluster).clone());
        if let Some((from, volumes)) = data.filter(|(from, _)| *from != to) {
            let note = HomeNote::DataLeft(replica.clone(), volumes, from.clone(), to.clone());
            out.push(HomeOutput::Note(note));
        }
        // The new mandate changes the latest cluster, which has stood in for an unknown one so far.
        if let Some(entry) = self.replica_mut(replica).filter(|entry| entry.data == DataCluster::Unknown) {
            entry.data = known.map_or(DataCluster::Nowhere, DataCluster::Left);
        }
    }
}

impl PlanEntry {
    /// Adds the fate of the data that the present copy has written to `volumes`.
    pub(super) fn name_data(&mut self, volumes: &LocalData) {
        let Some((_, Some(node))) = &self.from else { return };
        let next_node = self.to.as_ref().and_then(|(_, node)| node.as_ref());
        let stays = next_node.map_or(volumes.policy == DataPolicy::Stay, |next| next == node);
        let fate = match self.action {
            PlanAction::Change if stays => format!("it stays with its data ({volumes}) on node {node}"),
            PlanAction::Change | PlanAction::Remove => {
                format!("what it wrote to {volumes} stays on node {node}")
            }
            PlanAction::Create | PlanAction::Keep | PlanAction::Wait => return,
        };
        self.why = format!("{}; {fate}", self.why);
    }
}
