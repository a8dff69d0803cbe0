//! The home's brake, which engages when most known clusters are silent, and the rate limit for steps that
//! stop or replace copies.
//!
//! While the brake is engaged no cluster is treated as lost, however long it has been silent: the home itself
//! may be the partitioned side. New replicas still go to reachable clusters.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::{BootTime, Micros};

use super::{Home, HomeNote, HomeOutput};
use crate::rules::brake::{BRAKE_WINDOW, Brake, BrakeChange, Missing, StepLimiter};

/// Time for which enough clusters must be reachable again before the brake releases.
const SETTLE: Micros = Micros::from_secs(5);

/// The brake, and the clusters that it leaves out of its count.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct HomeBrake {
    brake: Brake,
    /// The silent clusters, each with the time it fell silent.
    silent: BTreeMap<ClusterName, BootTime>,
    /// Clusters that fell silent long before the latest one. They are not counted as part of the same outage.
    long_gone: BTreeSet<ClusterName>,
    /// Clusters that an operator has excluded from the count until they are reachable again.
    excluded: BTreeSet<ClusterName>,
    /// The number of contacts at the last count, as long as a new count would give the same result.
    pub(super) settled: Option<usize>,
    /// Rate limit for steps caused by a cluster's silence, its return, or scaling down.
    pub(super) rate_limit: StepLimiter,
}

impl Home {
    /// Returns `true` if the home is in contact with the leader of a cluster.
    #[must_use]
    pub fn is_reachable(&self, cluster: &ClusterName) -> bool {
        self.clusters.get(cluster).is_some_and(|facts| facts.reachable)
    }

    /// Updates the brake. Of the clusters in `due`, which have been silent too long, returns those that may
    /// be treated as lost now.
    pub(super) fn update_brake(
        &mut self,
        now: BootTime,
        due: BTreeSet<ClusterName>,
        out: &mut Vec<HomeOutput>,
    ) -> BTreeSet<ClusterName> {
        let settled = (due.is_empty() && !self.is_braked()).then_some(self.contacts.len());
        if std::mem::replace(&mut self.brake.settled, settled) == settled && settled.is_some() {
            return due;
        }
        // A cluster is responsive if it is reachable and not in `due`. Every other known cluster counts as
        // silent.
        let responsive: BTreeSet<ClusterName> = self
            .clusters
            .keys()
            .filter(|name| self.is_reachable(name) && !due.contains(*name))
            .cloned()
            .collect();
        let HomeBrake { brake, silent, long_gone, excluded, .. } = &mut self.brake;
        // A cluster is known from its gossiped summary (`clusters`), or from its contact with this home
        // (`contacts`).
        let known: BTreeSet<&ClusterName> = self.clusters.keys().chain(self.contacts.keys()).collect();
        silent.retain(|name, _| known.contains(name) && !responsive.contains(name));
        long_gone.retain(|name| !responsive.contains(name));
        excluded.retain(|name| !responsive.contains(name));
        for name in known.iter().filter(|name| !responsive.contains(**name)) {
            silent.entry((*name).clone()).or_insert(now);
        }
        // `long_gone` changes only while the brake is released. Otherwise the first clusters of a long outage
        // would drop out of the count.
        if !brake.is_engaged() {
            let latest = silent.values().max().copied().unwrap_or(now);
            let earlier = silent.iter().filter(|(_, since)| latest.since(**since) >= BRAKE_WINDOW);
            *long_gone = earlier.map(|(name, _)| name.clone()).collect();
        }
        let is_counted = |name: &&&ClusterName| !excluded.contains(**name) && !long_gone.contains(**name);
        let counted = || known.iter().filter(is_counted);
        let missing = Missing {
            silent: counted().filter(|name| !responsive.contains(**name)).count(),
            total: counted().count(),
        };
        match brake.update(now, missing, !due.is_empty(), SETTLE) {
            Some(BrakeChange::Engaged) => out.push(HomeOutput::Note(HomeNote::BrakeEngaged(missing))),
            Some(BrakeChange::Released) => out.push(HomeOutput::Note(HomeNote::BrakeReleased)),
            None => {}
        }
        let is_engaged = brake.is_engaged();
        due.into_iter().filter(|name| !is_engaged || excluded.contains(name)).collect()
    }

    /// Operator command: excludes `cluster` from the brake until it is reachable again. Its replicas may then
    /// move as their applications allow. Returns `false` if the brake is not holding back that cluster.
    pub fn release_brake(&mut self, now: BootTime, cluster: &ClusterName, out: &mut Vec<HomeOutput>) -> bool {
        let is_known = self.clusters.contains_key(cluster) || self.contacts.contains_key(cluster);
        if !self.is_braked() || !is_known || self.is_reachable(cluster) {
            return false;
        }
        self.brake.excluded.insert(cluster.clone());
        self.run_full_pass(now, out);
        true
    }

    /// Returns `true` if the brake is engaged.
    #[must_use]
    pub fn is_braked(&self) -> bool {
        self.brake.brake.is_engaged()
    }
}
