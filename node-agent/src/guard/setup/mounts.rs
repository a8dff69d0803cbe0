//! Bind mounts in the container's own mount namespace. Source and target are descriptors, so both are the
//! files that were checked.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::fstat;
use rustix::mount::{MountFlags, mount_bind_recursive, mount_remount};

use super::user::{RunAs, User};
use super::walk::{self, IfMissing, Place, path_of};
use crate::guard::namespace;

/// Path of the checkpoint file for a container that runs as another user and cannot access the guard's
/// folder.
const CHECKPOINT: &str = "/run/codeco-checkpoint";

/// The paths that the init uses as root while it shares the container's mounts: it finds processes in /proc,
/// enters control groups in /sys, opens /dev/null for its children, and loads libraries to resolve names.
const USED_BY_INIT: [&str; 10] = [
    "/proc",
    "/sys",
    "/dev",
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/etc/ld.so.cache",
    "/etc/nsswitch.conf",
];
/// The one part of those paths that the init never uses, and pod specs often mount.
const SHARED_MEMORY: &str = "/dev/shm";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    ReadOnly,
    ReadWrite,
}

/// Mounts `source` at `target`, for this process and its children. A missing target is created on the machine,
/// where it stays empty. `source` must have been opened after [`namespace::isolate_mounts`].
pub(super) fn bind(source: &OwnedFd, target: &Path, access: Access, run_as: RunAs) -> io::Result<()> {
    let stat = fstat(source)?;
    let if_missing = if walk::is_folder(&stat) { IfMissing::MakeFolder } else { IfMissing::MakeFile };
    let place = run_as.set_up(|| walk::on_machine(target, run_as.user(), if_missing)).map_err(|error| {
        match run_as {
            RunAs::Confined(user) if error.kind() == io::ErrorKind::PermissionDenied => {
                io::Error::other(format!(
                    "user {} may not reach or make this mountPath; make it on the node, or choose another",
                    user.uid
                ))
            }
            _ => error,
        }
    })?;
    if matches!(run_as, RunAs::Confined(_))
        && let Some(path) = used_by_init(&place.path())
    {
        return Err(io::Error::other(format!("pod security baseline allows no volume over or in {path}")));
    }
    bind_at(source, place, access)
}

/// Mounts `source` at a place that has been checked.
pub(super) fn bind_at(source: &OwnedFd, place: Place, access: Access) -> io::Result<()> {
    let stat = fstat(source)?;
    mount_bind_recursive(path_of(source), path_of(place.fd()))?;
    if access == Access::ReadOnly {
        let mounted = place.reopen()?;
        let found = fstat(&mounted)?;
        if (found.st_dev, found.st_ino) != (stat.st_dev, stat.st_ino) {
            return Err(io::Error::other("the mountPath was replaced meanwhile"));
        }
        mount_remount(path_of(&mounted), MountFlags::BIND | MountFlags::RDONLY, "")?;
    }
    Ok(())
}

/// Returns the path of [`USED_BY_INIT`] that a mount at `target` would hide or change.
fn used_by_init(target: &Path) -> Option<&'static str> {
    let overlaps = |used: &Path| used.starts_with(target) || target.starts_with(used);
    let is_affected =
        |used: &&str| overlaps(Path::new(used)) || fs::canonicalize(used).is_ok_and(|real| overlaps(&real));
    USED_BY_INIT.into_iter().find(is_affected).filter(|_| !target.starts_with(SHARED_MEMORY))
}

/// Mounts a file of the agent at a path that no manifest has chosen. Must precede the volumes, which could
/// redirect either path.
pub(super) fn bind_agents_file(file: &Path, target: &Path, access: Access) -> io::Result<()> {
    namespace::isolate_mounts()?;
    bind(&walk::open_trusted(file)?, target, access, RunAs::Agent)
}

/// Creates the checkpoint `file` for `user`, and returns the path at which that user can reach it.
pub(super) fn expose_checkpoint(file: &Path, user: User) -> io::Result<PathBuf> {
    user.take(fs::File::create(file)?)?;
    bind_agents_file(file, Path::new(CHECKPOINT), Access::ReadWrite)?;
    Ok(CHECKPOINT.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_the_init_are_protected_from_above_and_inside() {
        for target in ["/", "/etc", "/usr", "/dev", "/dev/null", "/proc/1", "/sys/fs/cgroup", "/usr/lib/x"] {
            assert!(used_by_init(Path::new(target)).is_some(), "{target}");
        }
        for target in
            ["/etc/nginx", "/etc/hosts", "/dev/shm", "/tmp", "/var/lib/data", "/usr/share/x", "/devices"]
        {
            assert_eq!(used_by_init(Path::new(target)), None, "{target}");
        }
    }
}
