//! Hands the folder of a claim to the user of its confined namespace, so that no operator opens it to all; or
//! a volume to a pod's `fsGroup`.

use std::fs::{self, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Gid, Stat, chownat, fstat};
use rustix::io::Errno;

use super::mounts::Access;
use super::user::User;
use super::walk::{is_folder, open_entry, path_of};

/// Maximum depth of the folders that change their owner.
const DEPTH_MAX: usize = 128;
const OTHERS_WRITE: u32 = 0o002;
/// The mode bits that `fsGroup` adds.
const SHARED_FILE: u32 = 0o660;
const SHARED_FOLDER: u32 = 0o2770;

/// Gives `claim`, the opened `path`, to `user` with all that is in it, and closes it to other users.
///
/// A link or a mount leads to files that other programs may use as well. It changes its owner only while it is
/// new: empty, and writable by root alone.
pub(super) fn hand_over(path: &Path, claim: &OwnedFd, user: User, access: Access) -> io::Result<()> {
    let stat = fstat(claim)?;
    if stat.st_uid == user.uid {
        return Ok(());
    }
    if leads_elsewhere(path)? {
        if access == Access::ReadOnly || stat.st_mode & OTHERS_WRITE != 0 {
            return Ok(());
        }
        if stat.st_uid != 0 || !is_empty(claim)? {
            return Err(io::Error::other(
                "it is a link or a mount that is in use; change its owner with chown -R",
            ));
        }
    } else if is_folder(&stat) {
        change_content(claim, &stat, &|entry| user.take(entry), DEPTH_MAX)?;
    }
    fs::set_permissions(path_of(claim), Permissions::from_mode((stat.st_mode & 0o2770) | 0o700))?;
    // The claim's own folder is last, so that the next start continues after an interruption.
    user.take(claim)
}

/// Lets `group` read and write all that is in `volume`, and gives it the files that are made there (core/v1
/// `PodSecurityContext.fsGroup`). As with `OnRootMismatch`, a volume whose top has these rights is left alone.
pub(super) fn share(volume: &OwnedFd, group: u32) -> io::Result<()> {
    let stat = fstat(volume)?;
    if !is_folder(&stat) || (stat.st_gid == group && stat.st_mode & SHARED_FOLDER == SHARED_FOLDER) {
        return Ok(());
    }
    let share_entry = |entry: &OwnedFd| {
        chownat(entry, "", None, Some(Gid::from_raw(group)), AtFlags::EMPTY_PATH)?;
        let mode = fstat(entry)?.st_mode;
        let added = match FileType::from_raw_mode(mode) {
            FileType::Symlink => return Ok(()),
            FileType::Directory => SHARED_FOLDER,
            _ => SHARED_FILE,
        };
        fs::set_permissions(path_of(entry), Permissions::from_mode((mode & 0o7777) | added))
    };
    change_content(volume, &stat, &share_entry, DEPTH_MAX)?;
    share_entry(volume)
}

fn leads_elsewhere(path: &Path) -> io::Result<bool> {
    let entry = fs::symlink_metadata(path)?;
    let parent = fs::metadata(path.parent().unwrap_or(path))?;
    Ok(entry.is_symlink() || entry.dev() != parent.dev())
}

/// Returns `true` if a folder holds no more than a new file system does.
fn is_empty(folder: &OwnedFd) -> io::Result<bool> {
    Ok(fs::read_dir(path_of(folder))?.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found")))
}

/// Changes the owner of all that is in `folder`. Workloads have written there, so no link is followed, and a
/// file with a second name, which may be outside the claim, keeps its owner.
fn change_content(
    folder: &OwnedFd,
    claim: &Stat,
    change: &dyn Fn(&OwnedFd) -> io::Result<()>,
    depth_left: usize,
) -> io::Result<()> {
    let too_deep = || io::Error::other(format!("its folders are more than {DEPTH_MAX} deep"));
    let depth_left = depth_left.checked_sub(1).ok_or_else(too_deep)?;
    for entry in fs::read_dir(path_of(folder))? {
        let entry = match open_entry(folder, &entry?.file_name()) {
            Err(Errno::NOENT) => continue,
            entry => entry?,
        };
        let stat = fstat(&entry)?;
        match FileType::from_raw_mode(stat.st_mode) {
            _ if stat.st_dev != claim.st_dev => continue,
            FileType::Directory => change_content(&entry, claim, change, depth_left)?,
            FileType::BlockDevice | FileType::CharacterDevice => continue,
            _ if stat.st_nlink > 1 => continue,
            _ => {}
        }
        change(&entry)?;
    }
    Ok(())
}
