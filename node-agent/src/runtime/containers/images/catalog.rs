//! The node's record of its images, and the choice of those that may go. A copy starts from the record alone, so it
//! needs neither containerd nor a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use serde::{Deserialize, Serialize};

use crate::guard::sandbox::UnpackedImage;

/// The file in the agent's state folder.
pub(super) const FILE: &str = "images.json";
/// Number of a service's versions whose images stay: the present one and the one before.
const VERSIONS_KEPT: usize = 2;
/// Maximum number of services. The one that has been idle longest makes room, since a node may miss a deletion.
const SERVICES_MAX: usize = 4_096;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The full names that stand for it now, each with the reference that users see.
    pub(super) names: BTreeMap<String, String>,
    /// The names under which this agent has pulled it. Without any, it is someone else's.
    pub(super) pulled_as: BTreeSet<String>,
    /// It has no layers if it cannot run here.
    pub(super) unpacked: UnpackedImage,
    /// The [`stamps`] of its layers.
    pub(super) stamps: Vec<(i64, i64)>,
    /// The wall time of its last use, in milliseconds. It only orders removals.
    pub(super) used_ms: u64,
    /// The last time at which it was needed, in microseconds since boot.
    #[serde(skip)]
    pub(super) needed_us: u64,
}

impl Record {
    pub(super) fn has_its_layers(&self) -> bool {
        !self.stamps.is_empty() && stamps(&self.unpacked.layers).is_ok_and(|found| found == self.stamps)
    }
}

/// Returns the times at which the folders last changed. containerd numbers its layers, so after a loss of its folder
/// the same path may hold another image.
pub(super) fn stamps(layers: &[PathBuf]) -> io::Result<Vec<(i64, i64)>> {
    layers.iter().map(|layer| fs::metadata(layer).map(|it| (it.ctime(), it.ctime_nsec()))).collect()
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Service {
    /// The ids of the images of its last versions on this node, the latest first.
    versions: Vec<BTreeSet<String>>,
    /// The last time at which it had a copy in the cluster, in microseconds since boot.
    #[serde(skip)]
    seen_us: u64,
    /// `None` until a home has told this process of the application. The hub of a large fleet tells few nodes.
    #[serde(skip)]
    listing: Option<Listing>,
}

/// A home's word that an application exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Listing {
    home: MemberId,
    /// The last time at which the home had not withdrawn it, as far as the node could know.
    held_at: BootTime,
}

impl Service {
    /// Returns `true` if it has had no copy for `keep`, as a service at zero. A job that has ended keeps its copy.
    fn is_idle(&self, now: BootTime, keep: Micros) -> bool {
        now.since(BootTime(self.seen_us)) >= keep
    }

    /// A home that has just connected has not listed its applications yet, so its silence must last for `keep`.
    fn is_deleted(&self, now: BootTime, keep: Micros) -> bool {
        self.listing.is_some_and(|listing| now.since(listing.held_at) >= keep)
    }
}

/// The node's present knowledge of services and applications.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    /// The services with a copy in the cluster, by [`service_key`].
    pub(super) with_copy: BTreeSet<String>,
    /// The home of each application that is listed, by [`app_key`].
    pub(super) homes: BTreeMap<String, MemberId>,
    /// The members whose listings are up to date.
    pub(super) connected: BTreeSet<MemberId>,
}

/// The images that a removal may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    /// Those that are in the last versions of no service.
    Unused,
    /// Also those of idle services.
    Idle,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Catalog {
    /// By the id of the image.
    pub(super) records: BTreeMap<String, Record>,
    /// By [`service_key`].
    services: BTreeMap<String, Service>,
    /// True if the file lacks a change.
    #[serde(skip)]
    pub(super) is_unsaved: bool,
}

pub(super) fn app_key(namespace: &str, app: &str) -> String {
    format!("{namespace}/{app}")
}

pub(super) fn service_key(namespace: &str, app: &str, service: &str) -> String {
    format!("{}/{service}", app_key(namespace, app))
}

impl Catalog {
    /// Reads the file. All counts as needed `now`, because the node does not know its cluster yet.
    pub(super) fn read(state: &Path, now: BootTime) -> io::Result<Self> {
        let mut catalog: Self = match fs::read(state.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
            bytes => serde_json::from_slice(&bytes?)?,
        };
        catalog.records.values_mut().for_each(|record| record.needed_us = now.0);
        catalog.services.values_mut().for_each(|service| service.seen_us = now.0);
        Ok(catalog)
    }

    /// Returns the id and the record of the image with this full name, which counts as a need of it.
    pub(super) fn find(&mut self, now: BootTime, name: &str) -> Option<(String, Record)> {
        let (id, record) = self.records.iter_mut().find(|(_, record)| record.names.contains_key(name))?;
        record.needed_us = now.0;
        Some((id.clone(), record.clone()))
    }

    /// Returns `true` if the image with this full name is usable. That does not count as a need of it.
    pub(super) fn has(&self, name: &str) -> bool {
        self.records.values().any(|record| record.names.contains_key(name) && record.has_its_layers())
    }

    /// Adds a record or replaces that of the same image. Its names are taken from all other images.
    pub(super) fn put(&mut self, id: &str, record: Record) {
        let known = self.records.get(id);
        self.is_unsaved |= known.is_none_or(|known| {
            (&known.names, &known.pulled_as, &known.stamps)
                != (&record.names, &record.pulled_as, &record.stamps)
        });
        for other in self.records.values_mut() {
            other.names.retain(|name, _| !record.names.contains_key(name));
        }
        self.records.insert(id.to_owned(), record);
    }

    /// Notes that a copy of a service starts with the images `ids`.
    pub(super) fn note_start(&mut self, now: BootTime, service: String, ids: BTreeSet<String>) {
        let service = self.services.entry(service).or_default();
        service.seen_us = now.0;
        if service.versions.first() != Some(&ids) {
            service.versions.retain(|version| *version != ids);
            service.versions.insert(0, ids);
            service.versions.truncate(VERSIONS_KEPT);
            self.is_unsaved = true;
        }
        if self.services.len() > SERVICES_MAX {
            let longest_idle = self.services.iter().min_by_key(|(_, service)| service.seen_us);
            if let Some(key) = longest_idle.map(|(key, _)| key.clone()) {
                self.services.remove(&key);
            }
        }
    }

    /// Notes the services that exist, and forgets the idle ones whose application is deleted.
    pub(super) fn note_services(&mut self, now: BootTime, keep: Micros, sightings: &Sightings) {
        for (key, service) in &mut self.services {
            if sightings.with_copy.contains(key) {
                service.seen_us = now.0;
            }
            let listing_home = key.rsplit_once('/').and_then(|(app, _)| sightings.homes.get(app)).copied();
            let silent_home =
                service.listing.map(|it| it.home).filter(|it| !sightings.connected.contains(it));
            if let Some(home) = listing_home.or(silent_home) {
                service.listing = Some(Listing { home, held_at: now });
            }
        }
        let count = self.services.len();
        self.services.retain(|_, service| !(service.is_idle(now, keep) && service.is_deleted(now, keep)));
        self.is_unsaved |= self.services.len() != count;
    }

    /// Notes the images of this node's copies, given by their layers.
    pub(super) fn note_use(&mut self, now: BootTime, wall_ms: u64, in_use: &BTreeSet<Vec<PathBuf>>) {
        for record in self.records.values_mut().filter(|record| in_use.contains(&record.unpacked.layers)) {
            record.needed_us = now.0;
            record.used_ms = wall_ms;
        }
    }

    /// Notes the `names` that jobs are about. An image that cannot run here would otherwise be removed and pulled again
    /// with each try.
    pub(super) fn note_tries(&mut self, now: BootTime, names: &BTreeSet<String>) {
        let unusable = self.records.values_mut().filter(|record| record.stamps.is_empty());
        for record in unusable.filter(|record| !record.pulled_as.is_disjoint(names)) {
            record.needed_us = now.0;
        }
    }

    /// Returns the id of the image that goes next: the longest unused within `reach` that nothing has needed for `keep`.
    pub(super) fn next_to_go(&self, now: BootTime, keep: Micros, reach: Reach) -> Option<String> {
        let keeping = self.services.values().filter(|it| reach == Reach::Unused || !it.is_idle(now, keep));
        let kept: BTreeSet<&String> = keeping.flat_map(|service| &service.versions).flatten().collect();
        let unneeded =
            self.records.iter().filter(|(_, record)| now.since(BootTime(record.needed_us)) >= keep);
        let free = unneeded.filter(|(id, _)| !kept.contains(id));
        free.min_by_key(|(_, record)| record.used_ms).map(|(id, _)| id.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP: Micros = Micros(10);

    fn record(name: &str, used_ms: u64) -> Record {
        let unpacked = UnpackedImage { layers: vec![name.into()], ..UnpackedImage::default() };
        Record { names: [(name.to_owned(), name.to_owned())].into(), unpacked, used_ms, ..Record::default() }
    }

    fn all_that_go(catalog: &Catalog, now: u64, reach: Reach) -> String {
        let mut catalog = catalog.clone();
        let next =
            || catalog.next_to_go(BootTime(now), KEEP, reach).inspect(|id| drop(catalog.records.remove(id)));
        std::iter::from_fn(next).collect()
    }

    /// Returns the catalog of a node on which the service `n/shop/web` has had five versions.
    fn five_versions() -> Catalog {
        let mut catalog = Catalog::default();
        for (id, used_ms) in [("a", 2), ("b", 1), ("c", 3), ("d", 4), ("e", 5)] {
            catalog.put(id, record(id, used_ms));
            catalog.note_start(BootTime(0), service_key("n", "shop", "web"), [id.to_owned()].into());
        }
        catalog
    }

    #[test]
    fn images_in_use_and_those_of_the_last_two_versions_stay() {
        let mut catalog = five_versions();
        assert_eq!(all_that_go(&catalog, 9, Reach::Idle), "");
        let running =
            Sightings { with_copy: [service_key("n", "shop", "web")].into(), ..Sightings::default() };
        catalog.note_services(BootTime(20), KEEP, &running);
        catalog.note_use(BootTime(20), 6, &[vec!["c".into()]].into());
        assert_eq!(all_that_go(&catalog, 20, Reach::Idle), "ba");
        catalog.note_services(BootTime(30), KEEP, &Sightings::default());
        assert_eq!(all_that_go(&catalog, 30, Reach::Unused), "bac");
        assert_eq!(all_that_go(&catalog, 30, Reach::Idle), "badec");
    }

    #[test]
    fn idle_service_keeps_its_images_until_its_home_withdraws_the_application() {
        let home = MemberId(1);
        let unlisted = Sightings { connected: [home].into(), ..Sightings::default() };
        let listed = Sightings { homes: [(app_key("n", "shop"), home)].into(), ..Sightings::default() };
        let cut_off = Sightings::default();
        let mut catalog = five_versions();
        for (now, sightings, expected) in [
            (100, &unlisted, "bac"),
            (200, &listed, "bac"),
            (300, &cut_off, "bac"),
            (309, &unlisted, "bac"),
            (310, &unlisted, "bacde"),
        ] {
            catalog.note_services(BootTime(now), KEEP, sightings);
            assert_eq!(all_that_go(&catalog, now, Reach::Unused), expected, "at {now}");
        }
    }

    #[test]
    fn tag_that_has_moved_names_only_its_new_image() {
        let mut catalog = Catalog::default();
        catalog.put("a", record("web:1", 0));
        catalog.put("b", record("web:1", 0));
        assert_eq!(catalog.find(BootTime(0), "web:1").unwrap().0, "b");
    }

    #[test]
    fn layer_that_is_gone_or_is_another_folder_does_not_count() {
        let root = tempfile::tempdir().unwrap();
        let mut record = record(root.path().to_str().unwrap(), 0);
        record.stamps = stamps(&record.unpacked.layers).unwrap();
        assert!(record.has_its_layers());
        assert!(!Record { stamps: vec![(1, 1)], ..record.clone() }.has_its_layers());
        drop(root);
        assert!(!record.has_its_layers());
    }
}
