//! The device files that runc makes in a container, besides the usual ones such as /dev/null. The container's control
//! group lets it open no others.

use std::fs::{self, Metadata};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::Variables;
use super::capabilities::is_privileged;
use super::identity::Identity;
use crate::guard::shim;

/// The entries of /dev of which a container has its own.
const OWN: [&str; 6] = ["console", "fd", "mqueue", "ptmx", "pts", "shm"];
/// Maximum number of folders of /dev that are searched.
const FOLDERS_MAX: usize = 1_024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Device {
    pub(super) path: PathBuf,
    /// `c` or `b`, as in mknod(1).
    pub(super) kind: char,
    pub(super) major: u32,
    pub(super) minor: u32,
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Device {
    fn at(path: PathBuf, found: &Metadata) -> Option<Self> {
        let kind = match found.file_type() {
            kind if kind.is_char_device() => 'c',
            kind if kind.is_block_device() => 'b',
            _ => return None,
        };
        let (major, minor) = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
        Some(Self {
            path,
            kind,
            major,
            minor,
            mode: found.mode() & 0o777,
            uid: found.uid(),
            gid: found.gid(),
        })
    }
}

/// Returns the devices of the copy's sources, and all of the machine for a privileged container.
pub(super) fn of(
    container: &Value,
    base_env: &Variables,
    node_folder: &Path,
    user: &Identity,
) -> Vec<Device> {
    let mut devices = Vec::new();
    for (path, inode) in super::super::devices::granted(base_env, node_folder) {
        let found = fs::metadata(&path).ok().filter(|found| found.ino() == inode);
        match found.and_then(|found| Device::at(PathBuf::from(&path), &found)) {
            // The program may become another user, and no other container sees this file.
            Some(device) => devices.push(Device { mode: 0o666, uid: user.uid, gid: user.gid, ..device }),
            None => drop(shim::log_error(format!("the device {path:?} is gone, or has been replaced"))),
        }
    }
    if is_privileged(container) {
        let mut others = of_machine();
        others.retain(|other| devices.iter().all(|device| device.path != other.path));
        devices.append(&mut others);
    }
    devices
}

fn of_machine() -> Vec<Device> {
    let mut devices = Vec::new();
    let mut folders = vec![PathBuf::from("/dev")];
    for _ in 0..FOLDERS_MAX {
        let Some(folder) = folders.pop() else { break };
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let is_own = OWN.iter().any(|name| entry.path() == Path::new("/dev").join(name));
            // A link is neither followed nor copied.
            match entry.metadata() {
                Ok(found) if !is_own && found.is_dir() => folders.push(entry.path()),
                Ok(found) if !is_own => devices.extend(Device::at(entry.path(), &found)),
                _ => {}
            }
        }
    }
    devices
}
