//! `emptyDir` volumes in memory. All containers of a copy share one, and it outlasts their restarts. So it is mounted
//! in the guard's mount namespace, below the run's scratch folder, and the guard unmounts it when the run ends.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::Path;

use codeco_protocol::api::MemoryVolume;
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_remount, unmount};
use serde_json::Value;

use super::{file_name, items};
use crate::guard::shim;

const FLAGS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// Mounts those volumes of the container that are in memory and still missing. This process must not have a mount
/// namespace of its own yet.
pub(super) fn mount_volumes(pod: &Value, container: &Value, scratch: &Path) -> Result<(), String> {
    if !scratch.is_absolute() {
        return Ok(());
    }
    for (_, used) in items(container, "volumeMounts") {
        let spec = items(pod, "volumes").find(|(_, volume)| volume["name"] == used["name"]);
        let Some(volume) = spec.and_then(|(_, spec)| MemoryVolume::of(&spec["emptyDir"])) else { continue };
        let name = file_name(&used["name"])?;
        mount_once(scratch, name, volume).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => {
                format!("volume {name} needs an agent with CAP_SYS_ADMIN: {error}")
            }
            _ => format!("volume {name} cannot be made in memory: {error}"),
        })?;
    }
    Ok(())
}

fn mount_once(scratch: &Path, name: &str, volume: MemoryVolume) -> io::Result<()> {
    let folder = scratch.join(name);
    DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
    // The inits of several containers may be here at once.
    let lock = File::open(scratch)?;
    lock.lock()?;
    if fs::metadata(&folder)?.dev() != lock.metadata()?.dev() {
        return Ok(());
    }
    mount("tmpfs", &folder, "tmpfs", FLAGS, c"mode=0777")?;
    let Some(limit) = volume.size_limit else { return Ok(()) };
    // The next start would take a volume that stays for one that has its limit.
    shrink(&folder, name, limit.0).inspect_err(|_| {
        let _ = unmount(&folder, UnmountFlags::DETACH);
    })
}

/// Lowers the size of a new volume, which is half of the node's memory (tmpfs(5)). It is never raised, because
/// killing a program does not free its files.
fn shrink(folder: &Path, name: &str, limit_bytes: u64) -> io::Result<()> {
    let found = rustix::fs::statvfs(folder)?;
    let bytes_max = found.f_blocks.saturating_mul(found.f_frsize);
    if limit_bytes > bytes_max {
        shim::log_error(format!(
            "volume {name} gets {bytes_max} bytes, half of the node's memory, and not its sizeLimit"
        ));
        return Ok(());
    }
    Ok(mount_remount(folder, FLAGS, format!("size={limit_bytes}"))?)
}
