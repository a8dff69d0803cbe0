//! Access to the device files of a copy's sources, for a container that runs as another user than the agent.
//!
//! The init makes a file of the same device that belongs to that user, and mounts it over the node's, in the
//! container's own mount namespace. The node's file never changes. The kernel ends the mount when it removes that
//! file (mount_namespaces(7), «Restrictions on mount namespaces»), so the access does not pass to the next device
//! with this number.
//!
//! The agent names the files in its state folder. A manifest can write any field of a pod spec, and a guard of an
//! earlier release passes on nothing else.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::api::ENV_FENCING_TOKEN;
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::sources::GivenSources;
use codeco_protocol::token::Token;
use rustix::fs::{CWD, FileType, Mode, fstat, mknodat};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, unmount};

use super::key_files::STAGING_FOLDER;
use super::user::User;
use super::walk::{open_trusted, path_of};
use crate::guard::spawn::{ENV_REPLICA, replica_label};
use crate::guard::{namespace, shim};

/// The folder in the agent's state with a grant for each copy that has devices.
const FOLDER: &str = "devices";
/// The mode bits of a file that all users may read and write.
const OPEN_TO_ALL: u32 = 0o006;

/// The inode of each device file that a copy may open, by path.
pub(super) type Grant = BTreeMap<String, u64>;

fn grant_file(node_folder: &Path, replica_label: &str, token: &str) -> PathBuf {
    node_folder.join(FOLDER).join(format!("{}-{token}", replica_label.replace('/', "-")))
}

/// Lets the containers of a copy open the devices among `sources`, and no others.
pub(crate) fn grant_devices(
    node_folder: &Path,
    replica: &ReplicaId,
    token: Token,
    sources: &GivenSources,
) -> io::Result<()> {
    let grant: Grant =
        sources.list.iter().filter_map(|source| Some((source.device.clone(), source.inode?))).collect();
    if grant.is_empty() {
        return revoke_devices(node_folder, replica, token);
    }
    fs::create_dir_all(node_folder.join(FOLDER))?;
    let file = grant_file(node_folder, &replica_label(replica), &token.to_string());
    // After a loss of power, the copy's next start writes the file again.
    Ok(atomic_file::replace(&file, &serde_json::to_vec(&grant)?, atomic_file::PRIVATE, Durability::Unsynced)?)
}

/// Removes the grant of a copy, if it has one.
pub(crate) fn revoke_devices(node_folder: &Path, replica: &ReplicaId, token: Token) -> io::Result<()> {
    match fs::remove_file(grant_file(node_folder, &replica_label(replica), &token.to_string())) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Returns the grant of the copy that has these variables.
pub(super) fn granted(base_env: &BTreeMap<String, String>, node_folder: &Path) -> Grant {
    let copy = base_env.get(ENV_REPLICA).zip(base_env.get(ENV_FENCING_TOKEN));
    let bytes = copy.and_then(|(label, token)| fs::read(grant_file(node_folder, label, token)).ok());
    bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// Opens the copy's devices to `user`. Must precede the volumes, which could redirect the paths. A failure is not
/// fatal: the node's file may be open to the user's group.
pub(super) fn expose_all(base_env: &BTreeMap<String, String>, node_folder: &Path, user: User) {
    for (path, inode) in granted(base_env, node_folder) {
        if let Err(error) = expose(Path::new(&path), inode, node_folder, user) {
            shim::log_error(format!("the device {path:?} is not opened to user {}: {error}", user.uid));
        }
    }
}

fn expose(path: &Path, inode: u64, node_folder: &Path, user: User) -> io::Result<()> {
    if rustix::fs::stat(path)?.st_mode & OPEN_TO_ALL == OPEN_TO_ALL {
        return Ok(());
    }
    namespace::isolate_mounts()
        .map_err(|error| io::Error::other(format!("that needs an agent with CAP_SYS_ADMIN: {error}")))?;
    let device = open_trusted(path)?;
    let stat = fstat(&device)?;
    let kind = FileType::from_raw_mode(stat.st_mode);
    if stat.st_ino != inode || !matches!(kind, FileType::CharacterDevice | FileType::BlockDevice) {
        return Err(io::Error::other("another file has taken its place"));
    }
    let staging = node_folder.join(STAGING_FOLDER);
    fs::create_dir_all(&staging)?;
    mount("tmpfs", &staging, "tmpfs", MountFlags::NOSUID | MountFlags::NOEXEC, c"mode=0700")?;
    let file = staging.join("device");
    mknodat(CWD, &file, kind, Mode::RUSR | Mode::WUSR, stat.st_rdev)?;
    user.take(open_trusted(&file)?)?;
    mount_bind(&file, path_of(&device))?;
    Ok(unmount(&staging, UnmountFlags::DETACH)?)
}
