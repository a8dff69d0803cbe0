//! The node's record of its images, and the choice of those that may go. A copy starts from the record alone, so it
//! needs neither containerd nor a registry.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::units::{BootTime, Micros};
use serde::{Deserialize, Serialize};

use crate::guard::sandbox::UnpackedImage;

/// The file in the agent's state folder.
pub(super) const FILE: &str = "images.json";
/// Number of a service's versions whose images stay: the present one and the one before.
const VERSIONS_KEPT: usize = 2;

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

pub(super) fn service_key(namespace: &str, app: &str, service: &str) -> String {
    format!("{namespace}/{app}/{service}")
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
    }

    /// Notes the `services` that have a copy in the cluster, and forgets those that have had none for `keep`.
    pub(super) fn note_services(&mut self, now: BootTime, keep: Micros, services: &BTreeSet<String>) {
        let count = self.services.len();
        self.services.retain(|key, service| {
            if services.contains(key) {
                service.seen_us = now.0;
            }
            now.since(BootTime(service.seen_us)) < keep
        });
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

    /// Returns the id of the image that goes next: the longest unused of those that no service's last versions have,
    /// and that nothing has needed for `keep`.
    pub(super) fn next_to_go(&self, now: BootTime, keep: Micros) -> Option<String> {
        let kept: BTreeSet<&String> =
            self.services.values().flat_map(|service| &service.versions).flatten().collect();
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

    fn all_that_go(mut catalog: Catalog, now: BootTime) -> String {
        let next = || catalog.next_to_go(now, KEEP).inspect(|id| drop(catalog.records.remove(id)));
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn images_in_use_and_those_of_the_last_two_versions_stay() {
        let mut catalog = Catalog::default();
        for (id, used_ms) in [("a", 2), ("b", 1), ("c", 3), ("d", 4), ("e", 5)] {
            catalog.put(id, record(id, used_ms));
            catalog.note_start(BootTime(0), "web".to_owned(), [id.to_owned()].into());
        }
        assert_eq!(all_that_go(catalog.clone(), BootTime(9)), "");
        catalog.note_services(BootTime(20), KEEP, &["web".to_owned()].into());
        catalog.note_use(BootTime(20), 6, &[vec!["c".into()]].into());
        assert_eq!(all_that_go(catalog.clone(), BootTime(20)), "ba");
        catalog.note_services(BootTime(30), KEEP, &BTreeSet::new());
        assert_eq!(all_that_go(catalog, BootTime(30)), "badec");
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
