//! The IPC namespace and the /dev/shm of a container.
//!
//! The containers of a copy share both. The first of their inits mounts them in the run's scratch folder, in the
//! guard's mount namespace, so they outlast restarts and the guard unmounts them with the volumes in memory.
//!
//! A replica with one container gets new ones at each restart. To enlarge /dev/shm, mount an `emptyDir` with
//! `medium: Memory` there.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use codeco_protocol::api::all_containers;
use rustix::mount::{MountFlags, mount, mount_bind};
use rustix::thread::UnshareFlags;
use serde_json::Value;

use crate::guard::namespace;

/// The names in the scratch folder. Kubernetes allows no dot in that of a volume.
const NAMESPACE: &str = ".ipc";
const MEMORY: &str = ".shm";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ipc {
    OfNode,
    /// runc makes both for the only container of a copy, which saves two mounts on the node.
    Own,
    OfCopy {
        namespace: PathBuf,
        memory: PathBuf,
    },
}

impl Ipc {
    pub(super) fn of(pod: &Value, scratch: &Path) -> Self {
        if pod["hostIPC"] == true {
            Self::OfNode
        } else if all_containers(pod).nth(1).is_some() && scratch.is_absolute() {
            Self::OfCopy { namespace: scratch.join(NAMESPACE), memory: scratch.join(MEMORY) }
        } else {
            Self::Own
        }
    }
}

/// Mounts what the containers of a copy share, if it is still missing. This process must not have a mount namespace of
/// its own yet.
pub(in crate::guard::setup) fn mount_shared_ipc(pod: &Value, scratch: &Path) -> io::Result<()> {
    let Ipc::OfCopy { namespace: file, memory } = Ipc::of(pod, scratch) else { return Ok(()) };
    DirBuilder::new().recursive(true).mode(0o700).create(&memory)?;
    // The inits of several containers may be here at once.
    let lock = File::open(scratch)?;
    lock.lock()?;
    let disk = lock.metadata()?.dev();
    let is_mounted = |path: &Path| fs::metadata(path).is_ok_and(|found| found.dev() != disk);
    if !is_mounted(&memory) {
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
        mount("shm", &memory, "tmpfs", flags, c"mode=1777,size=65536k")?;
    }
    if !is_mounted(&file) {
        File::create(&file)?;
        // The init itself uses no IPC, so it may stay in the new namespace.
        namespace::unshare(UnshareFlags::NEWIPC)?;
        mount_bind("/proc/thread-self/ns/ipc", &file)?;
    }
    Ok(())
}
