//! Scratch folders, which hold `emptyDir` volumes. Each run of a replica has its own, which is removed when
//! the run ends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, thread};

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::workload::Workload;
use uuid::Uuid;

const FOLDER: &str = "scratch";

/// The scratch folder of each running replica. Names are random, because a run may start while the previous
/// run's folder is still being removed.
#[derive(Debug)]
pub(super) struct Scratch(BTreeMap<ReplicaId, Uuid>);

impl Scratch {
    /// Removes the folders that an earlier guard has left.
    pub(super) fn open(state_folder: &Path) -> Self {
        let leftovers = fs::read_dir(state_folder.join(FOLDER)).into_iter().flatten().flatten();
        remove_in_background(leftovers.map(|entry| entry.path()).collect());
        Self(BTreeMap::new())
    }

    /// Returns the folder of a run if its pod spec mentions `emptyDir`. The folder is created later, when a
    /// container is set up.
    pub(super) fn folder_for(&mut self, state_folder: &Path, workload: &Workload) -> Option<PathBuf> {
        let name = workload
            .spec
            .pod_spec_json
            .contains("emptyDir")
            .then(|| *self.0.entry(workload.replica.clone()).or_insert_with(Uuid::new_v4));
        name.map(|name| state_folder.join(FOLDER).join(name.to_string()))
    }

    pub(super) fn remove(&mut self, state_folder: &Path, replica: &ReplicaId) {
        let folder = self.0.remove(replica).map(|name| state_folder.join(FOLDER).join(name.to_string()));
        remove_in_background(folder.into_iter().collect());
    }
}

/// Removes folders on a new thread. A folder that cannot be removed is left to the next guard.
fn remove_in_background(folders: Vec<PathBuf>) {
    if !folders.is_empty() {
        let _ = thread::Builder::new()
            .spawn(move || folders.iter().for_each(|folder| drop(fs::remove_dir_all(folder))));
    }
}
