//! The files of a secret or config map, as a container gets them in a volume.
//!
//! The node's folder is mounted itself where it fits, so that the container sees later changes. Otherwise the
//! container gets a copy in memory that belongs to its user. The node's files are never changed.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, mount};
use serde_json::Value;

use super::SECRETS;
use super::user::User;
use super::walk::{open_trusted, path_of};

/// Maximum number of files and folders in a copy, and of its bytes. Kubernetes allows 1 MiB.
const ENTRIES_MAX: usize = 1_024;
const BYTES_MAX: u64 = 4 << 20;
/// The folder in the agent's state on which copies are mounted. It stays empty outside the containers.
pub(super) const STAGING_FOLDER: &str = "staging";
const PERMISSION_BITS: u32 = 0o777;
const OWNER_READS: u32 = 0o400;

/// The demands of one mount on the files.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demands<'a> {
    /// The user that must be able to read them, unless it is the agent's.
    pub(super) user: Option<User>,
    /// The volume's `defaultMode`.
    pub(super) mode: Option<u32>,
    /// The mount's `subPath`. It follows no link out of the volume, so a key that is a link needs a copy.
    pub(super) sub_path: Option<&'a Path>,
    /// True if another volume needs a mount point in this one, which the node's folder lacks.
    pub(super) lacks_mount_point: bool,
}

/// A file or folder of the volume. The links that the node's operator has made are followed.
struct Entry {
    /// Path inside the volume; empty for the volume itself.
    path: PathBuf,
    metadata: fs::Metadata,
    is_link: bool,
}

impl Entry {
    fn below(&self, base: &Path) -> PathBuf {
        // Collecting the components drops the slash that an empty path would add.
        base.join(&self.path).components().collect()
    }

    fn mode(&self) -> u32 {
        self.metadata.permissions().mode() & PERMISSION_BITS
    }
}

/// Returns a copy of `volume` that meets the demands, or `None` if the volume meets them itself. This process
/// must have its own mount namespace.
pub(super) fn copy_if_needed(
    volume: &OwnedFd,
    demands: Demands<'_>,
    node_folder: &Path,
) -> io::Result<Option<OwnedFd>> {
    if demands.user.is_none()
        && demands.mode.is_none()
        && demands.sub_path.is_none()
        && !demands.lacks_mount_point
    {
        return Ok(None);
    }
    let source = path_of(volume);
    let entries = list(&source)?;
    if !demands.lacks_mount_point && fit(&entries, &source, demands) {
        return Ok(None);
    }
    check_size(entries.len(), bytes_of(&entries))?;
    let copy = stage(node_folder)?;
    for entry in &entries {
        let target = entry.below(&copy);
        let mode = if entry.metadata.is_dir() {
            fs::create_dir(&target)?;
            0o755
        } else {
            fs::copy(entry.below(&source), &target)?;
            demands.mode.unwrap_or(entry.mode() | OWNER_READS)
        };
        fs::set_permissions(&target, Permissions::from_mode(mode & PERMISSION_BITS))?;
        demands.user.map_or(Ok(()), |user| user.take(open_trusted(&target)?))?;
    }
    open_trusted(&copy).map(Some)
}

/// Mounts new memory, and returns the path in it at which the caller makes a volume.
pub(super) fn stage(node_folder: &Path) -> io::Result<PathBuf> {
    let staging = node_folder.join(STAGING_FOLDER);
    fs::create_dir_all(&staging)?;
    mount("tmpfs", &staging, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, c"mode=0700")?;
    Ok(staging.join("volume"))
}

/// Checks that a volume of this size may be held in memory.
pub(super) fn check_size(entries: usize, bytes: u64) -> io::Result<()> {
    if entries > ENTRIES_MAX {
        Err(io::Error::other(format!("it has more than {ENTRIES_MAX} files")))
    } else if bytes > BYTES_MAX {
        Err(io::Error::other(format!("it has more than {BYTES_MAX} bytes")))
    } else {
        Ok(())
    }
}

fn bytes_of(entries: &[Entry]) -> u64 {
    let files = entries.iter().filter(|entry| entry.metadata.is_file());
    files.map(|entry| entry.metadata.len()).fold(0, u64::saturating_add)
}

/// Reads the files of one of the node's folders, by their paths in it.
pub(super) fn read_keys(folder: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let entries = list(folder)?;
    check_size(entries.len(), bytes_of(&entries))?;
    let files = entries.iter().skip(1).filter(|entry| entry.metadata.is_file());
    files
        .map(|entry| Ok((entry.path.to_string_lossy().into_owned(), fs::read(entry.below(folder))?)))
        .collect()
}

/// Lists the files and folders of a volume, each folder before its content.
fn list(volume: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = vec![Entry { path: PathBuf::new(), metadata: fs::metadata(volume)?, is_link: false }];
    let mut next = 0;
    while let Some(entry) = entries.get(next) {
        next += 1;
        if !entry.metadata.is_dir() {
            continue;
        }
        let folder = entry.path.clone();
        for child in fs::read_dir(volume.join(&folder))? {
            let child = child?;
            // A socket, or a link that leads nowhere, is no key.
            let metadata = fs::metadata(child.path()).ok().filter(|found| found.is_file() || found.is_dir());
            let Some(metadata) = metadata else { continue };
            if entries.len() == ENTRIES_MAX {
                return Err(io::Error::other(format!("it has more than {ENTRIES_MAX} files")));
            }
            let is_link = child.file_type()?.is_symlink();
            entries.push(Entry { path: folder.join(child.file_name()), metadata, is_link });
        }
    }
    Ok(entries)
}

/// Returns `true` if the node's files meet the demands as they are.
fn fit(entries: &[Entry], volume: &Path, demands: Demands<'_>) -> bool {
    let has_mode =
        |entry: &Entry| entry.metadata.is_dir() || demands.mode.is_none_or(|mode| mode == entry.mode());
    let is_link_on_sub_path =
        |entry: &Entry| entry.is_link && demands.sub_path.is_some_and(|path| path.starts_with(&entry.path));
    let open_all = || entries.iter().try_for_each(|entry| File::open(entry.below(volume)).map(drop));
    entries.iter().all(|entry| has_mode(entry) && !is_link_on_sub_path(entry))
        && demands.user.is_none_or(|user| user.act(open_all).is_ok())
}

/// Returns the error for a `ConfigMap`, Secret or key that is neither propagated nor at `path`. `kind` is
/// `secrets` or `configmaps`, and `source` is the reference in the pod spec.
pub(super) fn missing(kind: &str, source: &Value, path: &Path) -> String {
    let kind = if kind == SECRETS { "Secret" } else { "ConfigMap" };
    let name = source.get("secretName").unwrap_or(&source["name"]);
    let key = source.get("key").map_or_default(|key| format!(" with the key {key}"));
    format!(
        "{kind} {name}{key} was not found; add it to the app's manifest file and apply that, or create {} on the node",
        path.display()
    )
}
