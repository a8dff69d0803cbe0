//! Scratch folders, which hold `emptyDir` volumes and what the containers of an image share. Each run of a replica has its own, which is removed when
//! the run ends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use codeco_protocol::workload::Workload;
use rustix::mount::{UnmountFlags, unmount};
use uuid::Uuid;

use super::image;
use crate::replica::copies::{self, CopyId};

const FOLDER: &str = "scratch";
/// Time for which a guard that exits waits for its removals.
const LAST_REMOVALS_MAX: Duration = Duration::from_secs(1);

/// The scratch folder of each running replica. Names are random, because a run may start while the previous
/// run's folder is still being removed.
#[derive(Debug)]
pub(super) struct Scratch {
    names: BTreeMap<CopyId, Uuid>,
    /// Each thread that removes folders holds a clone. Nothing is ever sent.
    removing: mpsc::Sender<()>,
    removed: mpsc::Receiver<()>,
}

impl Scratch {
    /// Removes the folders that an earlier guard has left.
    pub(super) fn open(state_folder: &Path) -> Self {
        let leftovers = fs::read_dir(state_folder.join(FOLDER)).into_iter().flatten().flatten();
        let (removing, removed) = mpsc::channel();
        let scratch = Self { names: BTreeMap::new(), removing, removed };
        scratch.remove_in_background(leftovers.map(|entry| entry.path()).collect());
        scratch
    }

    /// Returns the folder of a run if its pod spec mentions `emptyDir`, or if it runs images. The folder is created later, when a
    /// container is set up.
    pub(super) fn folder_for(&mut self, state_folder: &Path, workload: &Workload) -> Option<PathBuf> {
        let runs_images =
            workload.spec.containers.iter().any(|container| image::is_marked(&container.command));
        let is_needed = runs_images || workload.spec.pod_spec_json.contains("emptyDir");
        let name = is_needed.then(|| *self.names.entry(copies::id_of(workload)).or_insert_with(Uuid::new_v4));
        name.map(|name| state_folder.join(FOLDER).join(name.to_string()))
    }

    pub(super) fn remove(&mut self, state_folder: &Path, copy: &CopyId) {
        let folder = self.names.remove(copy).map(|name| state_folder.join(FOLDER).join(name.to_string()));
        self.remove_in_background(folder.into_iter().collect());
    }

    /// Removes folders on a new thread. A folder that cannot be removed is left to the next guard.
    fn remove_in_background(&self, folders: Vec<PathBuf>) {
        if folders.is_empty() {
            return;
        }
        let removing = self.removing.clone();
        let _ = thread::Builder::new().spawn(move || {
            for folder in folders {
                remove_run(&folder);
            }
            drop(removing);
        });
    }
}

impl Drop for Scratch {
    /// Lets the removals finish, because a volume in memory would otherwise stay mounted until the next guard.
    fn drop(&mut self) {
        // The wait ends when no thread has a sender left.
        self.removing = mpsc::channel().0;
        let _ = self.removed.recv_timeout(LAST_REMOVALS_MAX);
    }
}

/// Removes the folder of a run. Those of its entries that are not on the disk are mount points.
fn remove_run(folder: &Path) {
    for volume in fs::read_dir(folder).into_iter().flatten().flatten() {
        let _ = unmount(volume.path(), UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
    }
    let _ = fs::remove_dir_all(folder);
}
