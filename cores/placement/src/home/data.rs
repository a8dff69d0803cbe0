//! A replica with data in a cluster stays there.
//!
//! Its lead knows the node, and keeps the mandate (`lead/data.rs`). The home must then not recall the mandate for
//! another cluster: neither in a drain, nor for a changed selector, nor for cleaner electricity. Once the cluster is
//! lost or has given the replica back, it may go elsewhere, with an event.
//!
//! A home that has restarted takes the cluster of the latest mandate. The data is journalled only when an assignment ends
//! without releasing it, because that would otherwise look like a replica that its cluster has given up.

use std::collections::BTreeSet;

use codeco_protocol::api::{DataPolicy, items};
use codeco_protocol::claims::{Claims, NeededClaims};
use codeco_protocol::data::{LocalData, RecalledWithData};
use codeco_protocol::extension::{Extension, Extensions};
use codeco_protocol::ids::{ClusterName, ReplicaId, ServiceName};
use codeco_protocol::messages::FilterReason;
use codeco_protocol::token::MandateId;
use codeco_protocol::workload::WorkloadSpec;
use serde_json::Value;

use super::data_versions::DataVersions;
use super::{
    App, AppSpec, Home, HomeMandate, HomeNote, HomeOutput, HomeRecord, HomeReplica, PlanAction, PlanEntry,
    ServiceSpec,
};
use crate::extensions::ExtensionChange;
use crate::ranking::score::Ranking;
use crate::rules::Rule;

type Key = (ServiceName, u32);

/// Maximum number of places that a warning names.
const PLACES_NAMED_MAX: usize = 5;

/// The storage behind a volume. The volume's own name may differ between versions.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Claim(String),
    HostPath(std::path::PathBuf),
}

impl Source {
    fn of(volume: &Value) -> Option<Self> {
        let claim =
            volume["persistentVolumeClaim"]["claimName"].as_str().map(|name| Self::Claim(name.into()));
        claim.or_else(|| volume["hostPath"]["path"].as_str().map(|path| Self::HostPath(path.into())))
    }

    /// Returns the sources that the containers of a workload mount, if only for reading.
    fn mounted_by(spec: &WorkloadSpec) -> BTreeSet<Self> {
        let pod: Value = serde_json::from_str(&spec.pod_spec_json).unwrap_or_default();
        let containers = items(&pod, "containers").chain(items(&pod, "initContainers"));
        let mounts =
            containers.flat_map(|(_, it)| items(it, "volumeMounts").chain(items(it, "volumeDevices")));
        let names: BTreeSet<Option<&str>> = mounts.map(|(_, mount)| mount["name"].as_str()).collect();
        let volumes = items(&pod, "volumes").filter(|(_, volume)| names.contains(&volume["name"].as_str()));
        volumes.filter_map(|(_, volume)| Self::of(volume)).collect()
    }
}

/// Returns the part of a workload's data whose sources are meant.
fn data_in(spec: &WorkloadSpec, is_meant: impl Fn(&Source) -> bool) -> Option<LocalData> {
    let mut pod: Value = serde_json::from_str(&spec.pod_spec_json).ok()?;
    pod.get_mut("volumes")?
        .as_array_mut()?
        .retain(|volume| Source::of(volume).is_some_and(|it| is_meant(&it)));
    WorkloadSpec { pod_spec_json: pod.to_string(), ..spec.clone() }.local_data()
}

fn recall_with_data((service, index): &Key, mandate: MandateId) -> ExtensionChange {
    let extension = Extension::of(&RecalledWithData { mandate: mandate.0 });
    ExtensionChange::Set { key: format!("{service}/{index}"), extension }
}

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

    pub(super) fn has_data_in(&self, cluster: &ClusterName) -> bool {
        matches!(&self.data, DataCluster::In(it) if it == cluster)
    }

    /// Forgets the data of a copy that has lost against the present one, which may have data of its own.
    pub(super) fn forget_data_elsewhere(&mut self) {
        if self
            .mandate
            .as_ref()
            .zip(self.data_cluster())
            .is_some_and(|(held, cluster)| held.cluster != *cluster)
        {
            self.data = DataCluster::Unknown;
        }
    }

    /// Follows the word of the lead of a parked replica, whose copies the home may never have seen.
    pub(super) fn note_data_of_parked(&mut self, cluster: ClusterName, has_data: bool) {
        if has_data {
            self.data = DataCluster::In(cluster);
        } else if self.data == DataCluster::Unknown {
            self.data = DataCluster::Nowhere;
        }
    }

    /// Lets the replica go elsewhere, after `cluster` has given it back. A leader that refuses an offer, as for the
    /// fleet's rules or a taken name, has not looked for the data.
    pub(super) fn release_data(&mut self, cluster: &ClusterName, was_accepted: bool) {
        let is_refusal = !was_accepted && matches!(self.data, DataCluster::In(_));
        if self.data_cluster() == Some(cluster) && !is_refusal {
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
    /// Notes the services that have data in the specification that was just applied.
    pub(super) fn track_versions_with_data(&mut self) {
        self.data_versions.retain(|name, _| self.spec.services.iter().any(|service| service.name == *name));
        for service in &self.spec.services {
            let generation = service.spec.generation;
            if service.spec.local_data().is_some() {
                self.data_versions.entry(service.name.clone()).or_default().note_with_data(generation);
            } else if let Some(versions) = self.data_versions.get_mut(&service.name) {
                versions.note_without_data(generation);
            }
        }
    }

    /// Returns `true` if a mandate's lead gives the replica back without regard to its data: the service has no volumes
    /// now, or that lead has reported a version from before it got the present ones.
    pub(super) fn overlooks_data(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let held = self.replica(&replica.service, replica.index).and_then(|entry| entry.mandate.as_ref());
        let running = held.filter(|held| held.id == mandate).and_then(HomeMandate::reported_generation);
        // A home that has restarted knows only that the present version has them.
        let present = self.service(&replica.service).filter(|service| service.spec.local_data().is_some());
        let since = self.data_versions.get(&replica.service).and_then(DataVersions::since);
        let since = since.or(present.map(|service| service.spec.generation));
        since.is_none_or(|since| {
            running.is_some_and(|running| {
                running < since && !self.is_last_good_with_data(&replica.service, running)
            })
        })
    }

    /// Returns `true` if the service has volumes, and a version with them may have reached a mandate's cluster.
    pub(super) fn may_have_volumes(&self, replica: &ReplicaId, mandate: MandateId) -> bool {
        let held = self.replica(&replica.service, replica.index).and_then(|entry| entry.mandate.as_ref());
        self.service(&replica.service).is_some_and(|service| service.spec.local_data().is_some())
            && (held.is_some_and(|held| held.rolling.is_some()) || !self.overlooks_data(replica, mandate))
    }

    /// The last good version still starts copies, also if a version without volumes has come after it.
    fn is_last_good_with_data(&self, service: &ServiceName, generation: u64) -> bool {
        let good = self.last_good.get(service.as_str()).map(|good| &good.service().spec);
        good.is_some_and(|spec| spec.generation == generation && spec.local_data().is_some())
    }

    fn was_recalled_with_data(&self, key @ (service, index): &Key) -> bool {
        let recall = self.extensions.get::<RecalledWithData>(&format!("{service}/{index}"));
        recall
            .zip(self.replicas.get(key))
            .is_some_and(|(recall, entry)| entry.is_last(MandateId(recall.mandate)) && entry.lost.is_empty())
    }

    /// Keeps the recalls with data in force while an adopter skips assignment numbers.
    pub(super) fn renumber_recalls(&mut self, skipped: u64) {
        let recalled = self.replicas.iter().filter(|(key, _)| self.was_recalled_with_data(key));
        let numbers = recalled.map(|(key, entry)| (key, entry.next_mandate.saturating_add(skipped) - 1));
        for change in Vec::from_iter(numbers.map(|(key, last)| recall_with_data(key, MandateId(last)))) {
            self.extensions.apply(&change);
        }
    }

    /// Counts the replicas that have no copy, because they cannot start where their data is.
    #[must_use]
    pub fn count_awaiting_data(&self) -> u32 {
        let held = self.replicas.values().filter_map(|entry| entry.mandate.as_ref());
        let waits = held.filter(|held| !held.recalling).filter_map(|held| held.waits_for.as_ref());
        u32::try_from(waits.filter(|wait| wait.awaits_data).count()).unwrap_or(u32::MAX)
    }

    /// Returns a warning for each service of `next` that takes volumes over from another, as after a renaming. Data
    /// holds only the replica that wrote it, so that service may start anywhere.
    #[must_use]
    pub fn data_warnings(&self, next: &AppSpec) -> Vec<String> {
        let sources = |spec: &AppSpec, name: &ServiceName| {
            let service = spec.services.iter().find(|service| service.name == *name);
            service.map_or_default(|service| Source::mounted_by(&service.spec))
        };
        let mut warnings = Vec::new();
        for owner in self.spec.services.iter().filter(|service| service.spec.local_data().is_some()) {
            let old = &owner.name;
            let kept = sources(next, old);
            if data_in(&owner.spec, |source| !kept.contains(source)).is_none() {
                continue;
            }
            let Some(places) = self.data_places(old) else { continue };
            for new in next.services.iter().map(|service| &service.name) {
                let before = sources(&self.spec, new);
                let after = sources(next, new);
                let is_taken_over =
                    |it: &Source| after.contains(it) && !before.contains(it) && !kept.contains(it);
                let Some(volumes) = data_in(&owner.spec, is_taken_over) else { continue };
                warnings.push(format!(
                    "service {new} does not follow service {old} to its data ({volumes}) on {places}, and starts \
                     without it anywhere else; keep the name {old}, or give {new} a nodeSelector for that place; \
                     once this is applied, `codeco rollback` brings {old} back"
                ));
            }
        }
        warnings
    }

    /// Names the nodes that have a service's data. Of a replica without a copy the home knows only the cluster.
    fn data_places(&self, service: &ServiceName) -> Option<String> {
        let place_of = |entry: &HomeReplica| {
            let copy = entry
                .mandate
                .as_ref()
                .and_then(|held| Some(format!("node {}/{}", held.cluster, held.node()?)));
            copy.or_else(|| entry.data_cluster().map(|cluster| format!("a node of cluster {cluster}")))
        };
        let places: BTreeSet<String> =
            self.entries(service).filter_map(|(_, entry)| place_of(entry)).collect();
        let named = places.iter().take(PLACES_NAMED_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
        match places.len().saturating_sub(PLACES_NAMED_MAX) {
            0 => (!named.is_empty()).then_some(named),
            more => Some(format!("{named} and {more} more")),
        }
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

    /// Returns the event for a copy in `from` that stops because another copy of its replica stays, if it has data.
    pub(super) fn discarded_data(
        &self,
        replica: &ReplicaId,
        from: &ClusterName,
        kept_in: Option<&ClusterName>,
    ) -> Option<HomeOutput> {
        // Within one cluster, the leader places the copy that stays on the node of the data.
        if kept_in == Some(from) {
            return None;
        }
        let volumes = self.service(&replica.service)?.spec.local_data()?;
        Some(HomeOutput::Note(HomeNote::DataLeft(replica.clone(), volumes, from.clone(), kept_in.cloned())))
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
        let has_written_data = match entry.data {
            DataCluster::In(_) => true,
            DataCluster::Unknown => app.was_recalled_with_data(key),
            DataCluster::Nowhere | DataCluster::Left(_) => false,
        };
        let has_served_there = has_written_data && !self.written_off.clusters.contains(cluster);
        (data.policy == DataPolicy::Stay && (has_mandate_there || has_served_there)).then_some(cluster)
    }

    /// Journals that a replica has data in its cluster, before its assignment is recalled or taken back.
    pub(super) fn before_recall(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        out: &mut Vec<HomeOutput>,
    ) {
        let app = self.app(replica.app).filter(|app| !app.deleting);
        let Some(entry) = app.and_then(|app| app.replica(&replica.service, replica.index)) else { return };
        let service = app.and_then(|app| app.service(&replica.service));
        // A replica remembers its place from an earlier version with `each`, but is no longer bound to it.
        let has_place = entry.place().is_some() && service.is_none_or(|it| it.spec.each().is_some());
        let Some(held) = entry.mandate.as_ref().filter(|held| held.id == mandate && !has_place) else {
            return;
        };
        // A home that has restarted cannot tell whether a copy has served, or whether its version had the volumes.
        let may_have_data =
            entry.data == DataCluster::Unknown && service.is_some_and(ServiceSpec::stays_with_data);
        if may_have_data || entry.has_data_in(&held.cluster) {
            // An adopter has skipped numbers since that of an inherited assignment.
            let last = MandateId(entry.next_mandate.saturating_sub(1));
            let change = recall_with_data(&(replica.service.clone(), replica.index), last);
            self.record(HomeRecord::Extended { app: Some(replica.app), change }, out);
        }
    }

    /// Notes that a copy of `generation` serves in `cluster`.
    pub(super) fn note_serving(&mut self, replica: &ReplicaId, cluster: &ClusterName, generation: u64) {
        let Some(app) = self.apps.get(&replica.app) else { return };
        // The version of an outdated copy may have had no volumes.
        let service = app
            .service(&replica.service)
            .filter(|service| app.is_up_to_date_in(service, cluster, generation));
        let had_data = app.data_versions.get(&replica.service).is_some_and(|it| it.contains(generation))
            || app.is_last_good_with_data(&replica.service, generation);
        let has_data =
            service.map(|service| service.spec.local_data().is_some()).or(had_data.then_some(true));
        let is_current = |entry: &&mut HomeReplica| {
            entry.mandate.as_ref().is_some_and(|held| held.cluster == *cluster && held.node().is_some())
        };
        let Some(entry) = self.replica_mut(replica).filter(is_current) else { return };
        entry.declined.clear();
        entry.served = generation;
        match has_data {
            Some(true) => entry.data = DataCluster::In(cluster.clone()),
            // Known data outlasts a version without volumes, which may be rolled back.
            Some(false) if entry.data == DataCluster::Unknown => entry.data = DataCluster::Nowhere,
            _ => {}
        }
    }

    /// Notes that a recalled copy had a node in `cluster`. It may have written data although it never served.
    pub(super) fn note_recalled_copy(
        &mut self,
        replica: &ReplicaId,
        mandate: MandateId,
        cluster: &ClusterName,
    ) {
        let has_data = self.app(replica.app).is_some_and(|app| app.may_have_volumes(replica, mandate));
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
            let note = HomeNote::DataLeft(replica.clone(), volumes, from.clone(), Some(to.clone()));
            out.push(HomeOutput::Note(note));
        }
        // The new mandate changes the latest cluster, which has stood in for an unknown one so far.
        if let Some(entry) = self.replica_mut(replica).filter(|entry| entry.data == DataCluster::Unknown) {
            entry.data = known.map_or(DataCluster::Nowhere, DataCluster::Left);
        }
    }
}

impl PlanEntry {
    /// Adds the fate of the data that the copy of `present` has written. `next` is the version that replaces it.
    pub(super) fn name_data(&mut self, present: &WorkloadSpec, next: Option<&WorkloadSpec>) {
        let Some((_, Some(node))) = &self.from else { return };
        let Some(volumes) = present.local_data() else { return };
        let left = |volumes| format!("; what it wrote to {volumes} stays on node {node}");
        let fate = match (self.action, next) {
            (PlanAction::Create | PlanAction::Keep | PlanAction::Wait, _) => return,
            (PlanAction::Remove, _) | (PlanAction::Change, None) => left(volumes),
            (PlanAction::Change, Some(next)) => {
                let next_node = self.to.as_ref().and_then(|(_, node)| node.as_ref());
                // A version that only reads is not held by the data.
                let stays = next.local_data().is_some_and(|data| {
                    next_node.map_or(data.policy == DataPolicy::Stay, |next| next == node)
                });
                let mounted = Source::mounted_by(next);
                let kept = data_in(present, |source| mounted.contains(source)).map(|kept| {
                    if stays {
                        format!("; it stays with its data ({kept}) on node {node}")
                    } else {
                        left(kept)
                    }
                });
                let dropped = data_in(present, |source| !mounted.contains(source)).map(|dropped| {
                    format!("; what it wrote to {dropped} on node {node} is no longer mounted")
                });
                kept.into_iter().chain(dropped).collect()
            }
        };
        self.why += &fate;
    }
}
