//! Network partitions between the two homes. The second home is cut off together with one cluster, like a standby at a
//! site that has lost its uplink. Users go on working on both sides. Times are in microseconds.

use codeco_placement::home::ClusterFacts;
use codeco_protocol::api::{CodecoApp, Partition};
use codeco_protocol::ids::MemberId;

use crate::generator::{Dice, Order};
use crate::schedules::event::Event;
use crate::schedules::world::World;

/// Share of the schedules whose homes are partitioned, in per cent.
const SCHEDULES_PERCENT: u32 = 12;

/// One partition between the homes.
#[derive(Debug)]
pub(super) struct Split {
    /// The cluster on the side of the second home.
    cluster: usize,
    until: u64,
    /// That cluster's latest summary, which the first home does not get.
    summary: Option<ClusterFacts>,
}

/// Lets a standby adopt an application, unless the reader would refuse that.
pub(super) fn allow_adoption(manifest: &mut CodecoApp) {
    let mut adoptable = manifest.clone();
    let placement = adoptable.spec.placement.get_or_insert_default();
    placement.adopt_after = Some("2s".to_owned());
    for rules in placement.services.values_mut().chain([&mut placement.all]) {
        rules.partition_policy = Some(Partition::Autonomous);
    }
    if adoptable.resolve(0).is_ok() {
        *manifest = adoptable;
    }
}

impl World {
    /// Decides whether this schedule partitions its homes, independently of its other features.
    pub(crate) fn draw_split_homes(&mut self, seed: u64) {
        if !fastrand::Rng::with_seed(!seed).chance(SCHEDULES_PERCENT) {
            return;
        }
        self.setting.splits_homes = true;
        self.shared.setup.orders.push(Order::Delete);
        if self.peer.is_none() {
            self.start_peer();
        }
        self.shared.setup.weather.allow_outages();
        let delay = self.rng.u64(3_000_000..10_000_000);
        self.after(delay, Event::SplitHomes);
    }

    pub(crate) fn split_homes(&mut self) {
        if !self.faults_active {
            return;
        }
        let cluster = self.rng.usize(..self.clusters.len());
        let span = self.rng.u64(3_000_000..14_000_000);
        self.log.line(self.now, format_args!("the second home is cut off with cluster {cluster}"));
        self.cut_off(cluster, span);
        // That cluster still reaches a home, so its copies need not stop.
        self.history.cut_off_at.remove(&cluster);
        self.setting.split = Some(Split { cluster, until: self.now + span, summary: None });
        let pause = self.rng.u64(500_000..10_000_000);
        self.after(span + pause, Event::SplitHomes);
    }

    /// Returns the cluster that is cut off with the second home, during a partition.
    pub(super) fn split_cluster(&self) -> Option<usize> {
        let split = self.setting.split.as_ref()?;
        (self.faults_active && self.now < split.until).then_some(split.cluster)
    }

    /// Returns the machines between which a message travels, or `None` if a partition of the homes drops it.
    pub(crate) fn route(&self, sender: MemberId, from: usize, receiver: MemberId) -> Option<(usize, usize)> {
        let to = *self.machines.get(&receiver)?;
        let (cluster, other_end) = match self.split_cluster().zip(self.peer.as_ref()) {
            Some((cluster, peer)) if peer.id == sender => (cluster, to),
            Some((cluster, peer)) if peer.id == receiver => (cluster, from),
            _ => return Some((from, to)),
        };
        (self.nodes.get(other_end)?.cluster == cluster).then_some((other_end, other_end))
    }

    pub(crate) fn note_summary_in_split(&mut self, cluster: usize, summary: &ClusterFacts) {
        if let Some(split) = self.setting.split.as_mut().filter(|split| split.cluster == cluster) {
            split.summary = Some(summary.clone());
        }
    }

    /// Returns the clusters as the second home sees them, given the view of the first.
    pub(crate) fn clusters_seen_by_peer(&self, mut clusters: Vec<ClusterFacts>) -> Vec<ClusterFacts> {
        if self.split_cluster().is_none() {
            return clusters;
        }
        for facts in &mut clusters {
            facts.reachable = false;
        }
        if let Some(summary) = self.setting.split.as_ref().and_then(|split| split.summary.clone()) {
            clusters.retain(|facts| facts.name != summary.name);
            clusters.push(summary);
            self.describe_clusters(&mut clusters);
        }
        clusters
    }
}
