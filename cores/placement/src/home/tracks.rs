//! The *tracks* of a service with overrides: for each cluster, the labels by which overrides select it, and the
//! workloads that the generations have given it.
//!
//! A copy is up to date if its generation gave its cluster the present workload. So a change of one override
//! replaces only the copies that it changes, and so does the rollback of that change. The tracks are a field of the
//! specification, and reach journal, keepers and adopters with it.
//!
//! A service that a class binds to regions has tracks too, from its first change on. The history of manifests does
//! not tell the bounds of earlier generations, so only the hashes show which copies a rollback may leave alone.
//!
//! When the labels of a cluster with a mandate select other overrides, the home makes a new generation by itself. A
//! cluster without a mandate has no copy to confuse, so its track changes within the generation.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::Override;
use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::overrides::{Labels, Span, Track};
use codeco_protocol::splitmix;
use codeco_protocol::workload::ChannelSpec;

use super::constraints::leaders_of;
use super::overrides::Overrides;
use super::{App, AppSpec, Home, HomeNote, HomeOutput, HomeRecord, ServiceSpec};

/// Maximum number of earlier workloads in a track, as many as the history has manifests.
const SPANS_MAX: usize = 10;

/// The relation of a service's specification to the one before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Succession {
    /// A new generation that replaces every copy.
    Fresh,
    /// A new generation that replaces the copies whose workload changes.
    Changed,
    /// The same generation, under other labels.
    Relabelled,
}

/// One specification of a service, with the hashes of the workloads that it gives to clusters.
struct Version<'a> {
    service: &'a ServiceSpec,
    channels: Vec<ChannelSpec>,
    entries: Vec<Override>,
    /// The hashes by the positions of the matching entries.
    hashes: BTreeMap<Vec<usize>, u64>,
}

impl<'a> Version<'a> {
    fn of(spec: &AppSpec, service: &'a ServiceSpec) -> Self {
        let own = spec.context.channels.iter().filter(|it| it.from == service.name || it.to == service.name);
        let entries = service.spec.container_overrides();
        Self { service, channels: own.cloned().collect(), entries, hashes: BTreeMap::new() }
    }

    /// Returns a hash of all that replaces a copy in a cluster when it changes; see `assign_generations`.
    fn hash_in(&mut self, cluster: &str, labels: &Labels) -> u64 {
        let Self { service, channels, entries, hashes } = self;
        let matching = (0..entries.len()).filter(|position| entries[*position].matches(cluster, labels));
        *hashes.entry(matching.collect()).or_insert_with_key(|matching| {
            let mut workload = service
                .spec
                .overridden_by(matching.iter().map(|position| &entries[*position]))
                .without_in_place_parts();
            workload.generation = 0;
            let regions = workload.each().map(|_| &service.regions);
            let all = (&workload, &service.node_selector, &service.cluster_selector, regions, &*channels);
            let bytes = bincode::encode_to_vec(all, bincode::config::standard()).unwrap_or_default();
            bytes.into_iter().fold(0, |hash, byte| splitmix::mix(hash ^ u64::from(byte)))
        })
    }
}

/// Returns those of a cluster's labels by which entries select it.
fn selecting_labels(entries: &[Override], labels: &Labels) -> Labels {
    let selectors = entries.iter().filter(|entry| entry.matches("", labels));
    selectors.filter_map(|entry| entry.cluster_selector.clone()).flatten().collect()
}

impl App {
    /// Returns the clusters that hold a mandate of a service, also a lost one.
    pub(super) fn holders(&self, service: &ServiceName) -> BTreeSet<&ClusterName> {
        let mandates = self.entries(service).flat_map(|(_, entry)| entry.mandate.iter().chain(&entry.lost));
        mandates.map(|held| &held.cluster).collect()
    }

    /// Returns a cluster's track under the present specification, also if the service has had none so far.
    fn present_track(&self, version: &mut Version<'_>, cluster: &str) -> Track {
        let service = version.service;
        let noted = self.overrides.get(&service.name).and_then(|overrides| overrides.track(cluster));
        let labels = noted.map_or_default(|track| track.labels.clone());
        // A channel may have changed within the generation, so the noted hash is not used.
        let hash = version.hash_in(cluster, &labels);
        let restored = self.restored_generations(service).iter();
        let restored = restored.map(|range| Span { first: *range.start(), last: *range.end(), hash });
        let mut earlier = noted.map_or_else(|| restored.collect(), |track| track.earlier.clone());
        // 0.3.0 hashed the listed objects too. The generations that were up to date under its hash must stay so.
        for span in earlier.iter_mut().filter(|span| noted.is_some_and(|track| track.hash == span.hash)) {
            span.hash = hash;
        }
        Track {
            clusters: Vec::new(),
            labels,
            since: noted.map_or(service.spec.generation, |track| track.since),
            hash,
            earlier,
        }
    }
}

impl Home {
    /// Gives tracks to the services of `spec` that get the new `generation`. The services in `renew` replace all
    /// their copies.
    pub(super) fn lay_tracks(
        &self,
        app: Option<&App>,
        spec: &mut AppSpec,
        generation: u64,
        renew: &[ServiceName],
    ) {
        // A journal that is behind its clusters does not know the workloads of the generations in between.
        let knows_past = app.is_some_and(|app| app.generation.saturating_add(1) == generation);
        for position in 0..spec.services.len() {
            let service = &spec.services[position];
            if service.spec.generation != generation {
                continue;
            }
            // A job runs again after any change, and a follower moves with the services that it follows.
            let replaces_all = !knows_past
                || renew.contains(&service.name)
                || service.spec.is_job()
                || leaders_of(&spec.services, &spec.context.channels, service).next().is_some();
            let succession = if replaces_all { Succession::Fresh } else { Succession::Changed };
            let tracks = self.tracks_for(app, spec, service, succession);
            spec.services[position].spec.set_tracks(tracks);
        }
    }

    /// Returns the tracks for `service` of `spec`, which follows the present specification of `app`.
    fn tracks_for(
        &self,
        app: Option<&App>,
        spec: &AppSpec,
        service: &ServiceSpec,
        succession: Succession,
    ) -> Vec<Track> {
        let mut next = Version::of(spec, service);
        let noted = app.and_then(|app| app.overrides.get(&service.name));
        let has_tracks = app.is_some_and(|app| app.has_tracks(service));
        let stored = app.and_then(|app| app.service(&service.name));
        let is_or_was_bound = stored.into_iter().chain([service]).any(|it| it.spec.bound().is_some());
        let remembers_past = succession != Succession::Fresh && (has_tracks || is_or_was_bound);
        if next.entries.is_empty() && !remembers_past {
            return Vec::new();
        }
        let mut present =
            app.and_then(|app| Some((app, Version::of(&app.spec, app.service(&service.name)?))));
        let holders: BTreeSet<&str> =
            app.iter().flat_map(|app| app.holders(&service.name)).map(ClusterName::as_str).collect();
        let known: BTreeMap<&str, &Labels> =
            self.clusters.values().map(|facts| (facts.name.as_str(), &facts.labels)).collect();
        let mut names: BTreeSet<String> = next.entries.iter().flat_map(|it| it.clusters.clone()).collect();
        names.extend(known.keys().chain(&holders).map(|name| (*name).to_owned()));
        if succession == Succession::Relabelled {
            // A home that has just started knows few clusters, and would note each of the others anew.
            names.extend(noted.into_iter().flat_map(Overrides::tracked_clusters).map(str::to_owned));
        }
        let generation = service.spec.generation;
        let mut track_of = |cluster: &str| {
            let before = present
                .as_mut()
                .map(|(app, version)| (app.present_track(version, cluster), version.service.spec.generation));
            // A cluster that is not in sight keeps the labels that it was last seen with.
            let labels = known.get(cluster).copied().or(before.as_ref().map(|(track, _)| &track.labels));
            let labels = labels.map_or_default(|labels| selecting_labels(&next.entries, labels));
            let hash = next.hash_in(cluster, &labels);
            let mut track = Track { labels, since: generation, hash, ..Track::default() };
            let Some((before, last)) = before else { return track };
            match succession {
                Succession::Fresh => {}
                _ if before.hash == hash => track = Track { labels: track.labels, ..before },
                Succession::Relabelled if holders.contains(cluster) => track = before,
                Succession::Relabelled => {}
                Succession::Changed => {
                    track.earlier = before.earlier;
                    track.earlier.push(Span { first: before.since, last, hash: before.hash });
                    track.earlier.drain(..track.earlier.len().saturating_sub(SPANS_MAX));
                }
            }
            track
        };
        // No cluster has the empty name.
        let of_others = track_of("");
        let mut shared: BTreeMap<Track, Vec<String>> = BTreeMap::new();
        for name in names {
            let track = track_of(&name);
            if track != of_others {
                shared.entry(track).or_default().push(name);
            }
        }
        let named = shared.into_iter().map(|(track, clusters)| Track { clusters, ..track });
        std::iter::once(of_others).chain(named).collect()
    }

    /// Brings the tracks up to date with the labels of the clusters. This must precede new mandates and offers.
    pub(super) fn follow_labels(&mut self, apps: &[AppUid], out: &mut Vec<HomeOutput>) {
        let revision = Some(self.labels_revision);
        for uid in apps {
            let Some(app) = self.app(*uid) else { continue };
            let is_checked = app.overrides.values().all(|overrides| overrides.checked_at == revision);
            if is_checked || app.deleting || app.is_awaiting_keepers() {
                continue;
            }
            self.retrack(*uid, out);
            let Some(app) = self.app(*uid) else { continue };
            // A job's cluster gets its new track once it has no mandate, which no change of labels announces.
            let is_done = app.spec.services.iter().all(|service| self.relabelled(app, service).is_empty());
            if let Some(app) = self.apps.get_mut(uid).filter(|_| is_done) {
                app.overrides.values_mut().for_each(|overrides| overrides.checked_at = revision);
            }
        }
    }

    /// Returns the reachable clusters whose labels select other entries than those in their tracks.
    fn relabelled(&self, app: &App, service: &ServiceSpec) -> Vec<&ClusterName> {
        let Some(overrides) = app.overrides.get(&service.name) else { return Vec::new() };
        let relabelled = self.clusters.values().filter(|facts| {
            let labels = overrides.track(facts.name.as_str()).map(|track| &track.labels);
            facts.reachable && labels != Some(&selecting_labels(&overrides.containers, &facts.labels))
        });
        relabelled.filter(|_| !overrides.containers.is_empty()).map(|facts| &facts.name).collect()
    }

    /// Journals the specification with new tracks, if the labels ask for any.
    fn retrack(&mut self, uid: AppUid, out: &mut Vec<HomeOutput>) {
        let Some(app) = self.app(uid) else { return };
        let next_generation = app.next_generation();
        let mut spec = app.spec.clone();
        let mut changed: BTreeSet<ClusterName> = BTreeSet::new();
        for (service, next) in app.spec.services.iter().zip(&mut spec.services) {
            let mut relabelled = self.relabelled(app, service);
            if relabelled.is_empty() {
                continue;
            }
            let holders = app.holders(&service.name);
            let mut version = Version::of(&app.spec, service);
            relabelled.retain(|name| {
                let present = app.present_track(&mut version, name.as_str()).hash;
                holders.contains(name)
                    && version.hash_in(name.as_str(), &self.clusters[*name].labels) != present
            });
            // A new generation would have a job without a schedule run again, in every cluster.
            let runs_once = service.spec.is_job() && service.spec.schedule().is_none();
            if relabelled.is_empty() || runs_once {
                next.spec.set_tracks(self.tracks_for(Some(app), &app.spec, service, Succession::Relabelled));
            } else {
                next.spec.generation = next_generation;
                changed.extend(relabelled.into_iter().cloned());
            }
        }
        self.lay_tracks(Some(app), &mut spec, next_generation, &[]);
        if spec == app.spec {
            return;
        }
        let generation = if changed.is_empty() { app.generation } else { next_generation };
        let name = spec.context.name.clone();
        let record =
            HomeRecord::Applied { app: uid, epoch: app.epoch, generation, spec, created: app.created };
        self.record(record, out);
        if !changed.is_empty() {
            out.push(HomeOutput::Note(HomeNote::Relabelled(uid, name, generation, Vec::from_iter(changed))));
        }
    }
}
