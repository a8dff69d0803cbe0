//! Overrides at the home: the workload and the number of replicas of a service in each cluster.
//!
//! Leads know a workload only by its generation, so one generation must never give a cluster two workloads. The
//! labels that overrides go by are therefore those in the specification's tracks (`tracks.rs`), and not the present
//! ones. Numbers of replicas are no part of a workload, and follow the present labels.

use std::collections::BTreeMap;

use codeco_protocol::api::{Each, Override, Usage};
use codeco_protocol::ids::{ClusterName, ServiceName};
use codeco_protocol::overrides::{Track, count_in};
use codeco_protocol::resources::Resources;
use codeco_protocol::usage::Use;
use codeco_protocol::workload::WorkloadSpec;

use super::{App, ClusterFacts, Home, ServiceSpec};

/// The overrides and tracks of one service, decoded once for each specification.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Overrides {
    pub(super) containers: Vec<Override>,
    counts: Vec<Override>,
    /// Each track with the requests of its workload.
    tracks: Vec<(Track, Resources)>,
    /// The position of each named cluster's track.
    positions: BTreeMap<String, usize>,
    /// The revision of the clusters' labels that the tracks are known to agree with.
    pub(super) checked_at: Option<u64>,
}

impl Overrides {
    pub(super) fn of(spec: &WorkloadSpec) -> Option<Self> {
        let (containers, counts, tracks) =
            (spec.container_overrides(), spec.count_overrides(), spec.tracks());
        if containers.is_empty() && counts.is_empty() && tracks.is_empty() {
            return None;
        }
        let mut positions = BTreeMap::new();
        for (position, track) in tracks.iter().enumerate() {
            positions.extend(track.clusters.iter().map(|cluster| (cluster.clone(), position)));
        }
        let with_requests = |track: Track| {
            let cluster = track.clusters.first().map_or("", String::as_str);
            let matching = containers.iter().filter(|entry| entry.matches(cluster, &track.labels));
            let requests = spec.overridden_by(matching).resources;
            (track, requests)
        };
        let tracks = tracks.into_iter().map(with_requests).collect();
        Some(Self { containers, counts, tracks, positions, checked_at: None })
    }

    fn entry(&self, cluster: &str) -> Option<&(Track, Resources)> {
        self.tracks.get(self.positions.get(cluster).copied().unwrap_or(0))
    }

    pub(super) fn track(&self, cluster: &str) -> Option<&Track> {
        self.entry(cluster).map(|(track, _)| track)
    }

    /// Returns the entries that change a cluster's containers.
    pub(super) fn matching<'a>(&'a self, cluster: &'a str) -> impl Iterator<Item = &'a Override> {
        let labels = self.track(cluster).map(|track| &track.labels);
        self.containers.iter().filter(move |it| labels.is_some_and(|labels| it.matches(cluster, labels)))
    }

    /// Returns the requests of the workload of each track.
    pub(super) fn requests(&self) -> impl Iterator<Item = &Resources> {
        self.tracks.iter().map(|(_, requests)| requests)
    }

    /// Returns the clusters that have a track of their own.
    pub(super) fn tracked_clusters(&self) -> impl Iterator<Item = &str> {
        self.positions.keys().map(String::as_str)
    }
}

impl ServiceSpec {
    /// Returns `true` if the service differs between clusters.
    #[must_use]
    pub fn has_overrides(&self) -> bool {
        !self.spec.container_overrides().is_empty() || !self.spec.count_overrides().is_empty()
    }

    /// Adds what the service counts against a quota, given the clusters where it may run and, for `each: node` or
    /// `source`, the number of those in each. Counted replicas may move, so they count with the largest requests that they
    /// can get, also in a cluster that has yet to join.
    pub fn add_usage<'a>(
        &self,
        usage: &mut Usage,
        clusters: impl Iterator<Item = &'a ClusterFacts>,
        places_in: impl Fn(&ClusterFacts) -> u64,
    ) {
        let (entries, counts) = (self.spec.container_overrides(), self.spec.count_overrides());
        // A site that is cut off may scale up to its maximum, so that is what counts.
        let range = self.spec.scaling().map_or(1, |scaling| u64::from(scaling.max));
        // The number of replicas for each combination of entries, by their positions.
        let mut variants: BTreeMap<Vec<usize>, u64> = BTreeMap::new();
        for facts in clusters {
            let (name, labels) = (facts.name.as_str(), &facts.labels);
            let places = if matches!(self.spec.each(), Some(Each::Node | Each::Source)) {
                places_in(facts)
            } else {
                1
            };
            let matching = (0..entries.len()).filter(|position| entries[*position].matches(name, labels));
            *variants.entry(matching.collect()).or_default() +=
                places * u64::from(count_in(&counts, name, labels)) * range;
        }
        let requests = |positions: &[usize]| {
            self.spec.overridden_by(positions.iter().map(|position| &entries[*position])).resources
        };
        if self.spec.each().is_some() {
            variants.iter().for_each(|(positions, replicas)| usage.add(&requests(positions), *replicas));
            return;
        }
        let mut possible: Vec<Vec<usize>> = variants.into_keys().collect();
        if possible.is_empty() {
            possible.push(Vec::new());
        }
        for position in 0..entries.len() {
            if !possible.iter().any(|positions| positions.contains(&position)) {
                possible.push(vec![position]);
            }
        }
        let amounts = possible.iter().map(|positions| Use::of(&requests(positions)));
        let largest = amounts.fold(Use::default(), Use::max_each);
        usage.add(&largest.within(&self.spec.resources), self.replicas_max().into());
    }
}

impl Home {
    /// Returns `true` if an override gives a cluster no replica of a service.
    pub(super) fn is_left_out_by_override(
        &self,
        app: &App,
        service: &ServiceName,
        cluster: &ClusterName,
    ) -> bool {
        let known = app.service(service).zip(self.clusters.get(cluster));
        known.is_some_and(|(service, facts)| app.count_in(service, facts) == 0)
    }
}

impl App {
    /// Decodes the overrides of a specification that was just set.
    pub(super) fn read_overrides(&mut self) {
        let read = |service: &ServiceSpec| Some((service.name.clone(), Overrides::of(&service.spec)?));
        self.overrides = self.spec.services.iter().filter_map(read).collect();
    }

    pub(super) fn track(&self, service: &ServiceSpec, cluster: &ClusterName) -> Option<&Track> {
        self.overrides.get(&service.name)?.track(cluster.as_str())
    }

    /// Returns `true` if the home tells by cluster which copies of a service are up to date.
    #[must_use]
    pub fn has_tracks(&self, service: &ServiceSpec) -> bool {
        self.overrides.get(&service.name).is_some_and(|overrides| !overrides.tracks.is_empty())
    }

    /// Returns the generation since which a cluster's workload is the newest one.
    pub(super) fn unchanged_since(&self, service: &ServiceSpec, cluster: &ClusterName) -> u64 {
        self.track(service, cluster).map_or(service.spec.generation, |track| track.since)
    }

    /// Returns `true` if an override hides the newest change from a cluster, whose copies then say nothing about it.
    pub(super) fn is_spared(&self, service: &ServiceSpec, cluster: &ClusterName) -> bool {
        self.unchanged_since(service, cluster) < service.spec.generation
    }

    /// Returns the workload of a service in a cluster.
    pub(super) fn workload_in(&self, service: &ServiceSpec, cluster: &ClusterName) -> WorkloadSpec {
        match self.overrides.get(&service.name) {
            Some(overrides) => service.spec.overridden_by(overrides.matching(cluster.as_str())),
            // Limits change within a generation, so a lead gets them beside the workload.
            None if self.scaling(&service.name).is_some() => service.spec.overridden_by([]),
            None => service.spec.clone(),
        }
    }

    /// Returns the requests of a service's replicas in a cluster.
    #[must_use]
    pub fn requests_in<'a>(&'a self, service: &'a ServiceSpec, cluster: &str) -> &'a Resources {
        let entry = self.overrides.get(&service.name).and_then(|overrides| overrides.entry(cluster));
        entry.map_or(&service.spec.resources, |(_, requests)| requests)
    }

    /// Returns the requests of a replica in the cluster that has it or that it is pinned to.
    pub(super) fn requests_of<'a>(&'a self, service: &'a ServiceSpec, index: u32) -> &'a Resources {
        let cluster = self.replica(&service.name, index).and_then(|entry| {
            let pinned = entry.pin.as_ref().map(|pin| &pin.cluster);
            pinned.or(entry.mandate.as_ref().map(|held| &held.cluster))
        });
        cluster.map_or(&service.spec.resources, |cluster| self.requests_in(service, cluster.as_str()))
    }

    /// Returns `true` if overrides or a range give numbers of replicas to a service.
    pub(super) fn has_counts_by_cluster(&self, service: &ServiceSpec) -> bool {
        self.scaling(&service.name).is_some()
            || self.overrides.get(&service.name).is_some_and(|overrides| !overrides.counts.is_empty())
    }

    /// Returns the number of replicas that a service with `each` has in each of its places in a cluster.
    pub(super) fn count_in(&self, service: &ServiceSpec, facts: &ClusterFacts) -> u32 {
        let overrides = self.overrides.get(&service.name);
        let count = overrides.map_or(1, |it| count_in(&it.counts, facts.name.as_str(), &facts.labels));
        // The overrides of a scaled service can only leave a cluster out.
        self.scaling(&service.name).map_or(count, |scaling| count.min(1) * scaling.max)
    }

    /// Returns a sentence for each override that applies to a service in a cluster.
    pub(super) fn describe_overrides(&self, service: &ServiceSpec, facts: &ClusterFacts) -> Vec<String> {
        let Some(overrides) = self.overrides.get(&service.name) else { return Vec::new() };
        let cluster = facts.name.as_str();
        let counts = overrides.counts.iter().filter(|entry| entry.matches(cluster, &facts.labels));
        let describe = |entry: &Override| {
            format!("the override for {} applies: {}", entry.describe_target(), entry.describe_effect())
        };
        overrides.matching(cluster).chain(counts).map(describe).collect()
    }
}
