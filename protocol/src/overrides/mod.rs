//! A service's overrides, as fields of the specification that its home keeps. No offer has these fields: the home
//! applies them for the offer's cluster, so leads and nodes of any release run and count the right workload.

use std::collections::BTreeMap;

use crate::api::{
    CPU_REQUEST_DEFAULT, MEMORY_REQUEST_DEFAULT, Override, PodSpec, Quantity as _, ResourceDemands,
    parse_count,
};
use crate::extension::{Content, ExtensionError, numbers};
use crate::resources::Resources;
use crate::units::{Bytes, MilliCpu};
use crate::workload::WorkloadSpec;

/// The labels of a cluster.
pub type Labels = BTreeMap<String, String>;

/// The entries that change containers.
#[derive(Clone, PartialEq, prost::Message)]
struct ContainersField {
    /// A list of [`Override`].
    #[prost(string, tag = "1")]
    json: String,
}

impl Content for ContainersField {
    const NUMBER: u16 = numbers::CONTAINER_OVERRIDES;
}

/// The entries that give a number of replicas. They are apart, because scaling replaces no copy.
#[derive(Clone, PartialEq, prost::Message)]
struct CountsField {
    /// A list of [`Override`].
    #[prost(string, tag = "1")]
    json: String,
}

impl Content for CountsField {
    const NUMBER: u16 = numbers::COUNT_OVERRIDES;
}

#[derive(Clone, PartialEq, prost::Message)]
struct TracksField {
    #[prost(message, repeated, tag = "1")]
    tracks: Vec<Track>,
}

impl Content for TracksField {
    const NUMBER: u16 = numbers::OVERRIDE_TRACKS;
}

/// The workloads that some clusters have been given, by generation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Track {
    /// Names of the clusters. The first track has none, and stands for all that no other names.
    #[prost(string, repeated, tag = "1")]
    pub clusters: Vec<String>,
    /// Those of their labels by which overrides have selected them.
    #[prost(btree_map = "string, string", tag = "2")]
    pub labels: BTreeMap<String, String>,
    /// The generation since which their workload is the present one.
    #[prost(uint64, tag = "3")]
    pub since: u64,
    /// A hash of the present workload.
    #[prost(fixed64, tag = "4")]
    pub hash: u64,
    /// Their earlier workloads, the oldest first.
    #[prost(message, repeated, tag = "5")]
    pub earlier: Vec<Span>,
}

/// Consecutive generations with one workload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Span {
    /// The first generation.
    #[prost(uint64, tag = "1")]
    pub first: u64,
    /// The last generation.
    #[prost(uint64, tag = "2")]
    pub last: u64,
    /// A hash of the workload.
    #[prost(fixed64, tag = "3")]
    pub hash: u64,
}

impl Track {
    /// Returns `true` if `generation` has given these clusters their present workload.
    #[must_use]
    pub fn has_workload_of(&self, generation: u64) -> bool {
        let is_same = |span: &Span| span.hash == self.hash && (span.first..=span.last).contains(&generation);
        generation >= self.since || self.earlier.iter().any(is_same)
    }
}

/// Returns the number of replicas that a service with `each` has in each of its places in a cluster.
#[must_use]
pub fn count_in(entries: &[Override], cluster: &str, labels: &Labels) -> u32 {
    let matching = entries.iter().rev().filter(|entry| entry.matches(cluster, labels));
    matching.filter_map(|entry| entry.replicas).next().unwrap_or(1)
}

/// Returns the requests of a container whose amounts the reader has accepted.
fn requests_of(demands: &ResourceDemands) -> Resources {
    let cpu = MilliCpu::parse_quantity(demands.request("cpu").unwrap_or(CPU_REQUEST_DEFAULT));
    let memory = Bytes::parse_quantity(demands.request("memory").unwrap_or(MEMORY_REQUEST_DEFAULT));
    let mut requests = Resources::new(cpu.unwrap_or_default(), memory.unwrap_or_default());
    // Limits come first, so that a request of the same name wins. A name with a slash is an extended resource.
    for (name, amount) in
        demands.limits.iter().chain(&demands.requests).filter(|(name, _)| name.contains('/'))
    {
        requests.extended.insert(name.clone(), parse_count(amount).unwrap_or_default());
    }
    requests
}

/// Returns `None` for no entries, so that a service without overrides has no field.
fn to_json(entries: impl Iterator<Item = Override>) -> Option<String> {
    let entries: Vec<Override> = entries.collect();
    serde_json::to_string(&entries).ok().filter(|_| !entries.is_empty())
}

impl WorkloadSpec {
    /// Stores those parts of a manifest's overrides that concern `pod`, the pod spec of this new workload.
    pub(crate) fn set_overrides(
        &mut self,
        entries: &[Override],
        pod: &PodSpec,
    ) -> Result<(), ExtensionError> {
        let of_containers = entries.iter().filter_map(|entry| {
            let own = entry.containers.iter().filter(|change| pod.has_container(&change.name));
            let containers: Vec<_> = own.cloned().collect();
            (!containers.is_empty()).then(|| Override { replicas: None, containers, ..entry.clone() })
        });
        if let Some(json) = to_json(of_containers) {
            self.extensions.set(&ContainersField { json })?;
        }
        let of_counts = entries.iter().filter(|entry| entry.replicas.is_some());
        match to_json(of_counts.map(|entry| Override { containers: Vec::new(), ..entry.clone() })) {
            Some(json) => self.extensions.set(&CountsField { json }),
            None => Ok(()),
        }
    }

    /// Returns the overrides of containers, in their order.
    #[must_use]
    pub fn container_overrides(&self) -> Vec<Override> {
        let field = self.extensions.get::<ContainersField>().ok().flatten();
        field.and_then(|field| serde_json::from_str(&field.json).ok()).unwrap_or_default()
    }

    /// Returns the overrides of the number of replicas, in their order.
    #[must_use]
    pub fn count_overrides(&self) -> Vec<Override> {
        let field = self.extensions.get::<CountsField>().ok().flatten();
        field.and_then(|field| serde_json::from_str(&field.json).ok()).unwrap_or_default()
    }

    /// Returns the tracks that the home has noted; none for a service that has had no overrides of containers.
    #[must_use]
    pub fn tracks(&self) -> Vec<Track> {
        self.extensions.get::<TracksField>().ok().flatten().map_or_default(|field| field.tracks)
    }

    /// Replaces the tracks.
    pub fn set_tracks(&mut self, tracks: Vec<Track>) {
        self.extensions.remove(numbers::OVERRIDE_TRACKS);
        if !tracks.is_empty() {
            // A resolved manifest has far fewer fields than a list can hold.
            let _ = self.extensions.set(&TracksField { tracks });
        }
    }

    /// Returns `true` if two specifications differ in nothing that replaces a replica: at most in their tracks, their
    /// scaling, overridden numbers of replicas, and the parts that are [updated in place](crate::in_place).
    #[must_use]
    pub fn has_same_template(&self, other: &Self) -> bool {
        let bare = |spec: &Self| {
            let mut spec = spec.clone().without_in_place_parts();
            spec.extensions.remove(numbers::COUNT_OVERRIDES);
            spec.extensions.remove(numbers::SCALING);
            spec.extensions.remove(numbers::OVERRIDE_TRACKS);
            spec
        };
        bare(self) == bare(other)
    }

    /// Returns the workload of a cluster with these labels.
    #[must_use]
    pub fn in_cluster(&self, cluster: &str, labels: &Labels) -> Self {
        self.overridden_by(self.container_overrides().iter().filter(|entry| entry.matches(cluster, labels)))
    }

    /// Returns the workload as `entries` change it, without the fields that only its home reads.
    #[must_use]
    pub fn overridden_by<'a>(&self, entries: impl IntoIterator<Item = &'a Override>) -> Self {
        let mut spec = self.clone();
        for number in [
            numbers::CONTAINER_OVERRIDES,
            numbers::COUNT_OVERRIDES,
            numbers::OVERRIDE_TRACKS,
            numbers::SCALING,
        ] {
            spec.extensions.remove(number);
        }
        let mut changes = entries.into_iter().flat_map(|entry| &entry.containers).peekable();
        if changes.peek().is_none() {
            return spec;
        }
        // The reader that wrote this pod spec has accepted it.
        let Ok(mut pod) = serde_json::from_str::<PodSpec>(&spec.pod_spec_json) else { return spec };
        changes.for_each(|change| pod.apply_override(change));
        let Ok(json) = serde_json::to_string(&pod) else { return spec };
        for (container, written) in spec.containers.iter_mut().zip(&pod.containers) {
            container.image = written.image.clone().unwrap_or_default();
            container.requests = requests_of(&written.resources);
        }
        spec.resources = pod.effective_requests(spec.containers.iter().map(|it| it.requests.clone()));
        spec.pod_spec_json = json;
        spec
    }
}

#[cfg(test)]
mod tests;
