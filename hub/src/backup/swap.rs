//! Replaces a hub's state with an unpacked backup. The name of the backup's folder records the progress, so the next
//! start completes a replacement that a crash has interrupted.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use codeco_fabric::clock::wall_now;
use codeco_fabric::process::RESERVE_FILE;

use super::{CA_FOLDER, Folders};

/// A backup that is being unpacked.
pub(super) const UNPACKING: &str = "restore-unpacking";
/// A checked backup. The present state is moved out of its way.
pub(super) const READY: &str = "restore-ready";
/// The same backup while it is moved into place.
const MOVING_IN: &str = "restore-moving-in";
/// The present state while it is moved out.
const MOVING_OUT: &str = "restore-moving-out";
/// Start of the name under which the replaced state stays.
pub(super) const REPLACED: &str = "restore-replaced-";

/// Returns `true` if a path in the state folder is backed up and replaced.
pub(super) fn is_state(name: &Path) -> bool {
    let first = name.iter().next().unwrap_or_default().to_string_lossy();
    !first.starts_with("restore-") && !["lock", "lost+found", RESERVE_FILE].contains(&&*first)
}

/// Returns `true` if a backup is waiting to replace the state.
pub(crate) fn is_pending(state: &Path) -> bool {
    state.join(READY).exists() || state.join(MOVING_IN).exists()
}

/// Carries out a pending replacement, if any. The caller holds the lock of the state folder.
pub(crate) fn complete(folders: &Folders) -> io::Result<()> {
    let Folders { state, ca } = folders;
    let (ready, moving_in, moving_out) = (state.join(READY), state.join(MOVING_IN), state.join(MOVING_OUT));
    let is_ca_apart = *ca != state.join(CA_FOLDER);
    if ready.exists() {
        fs::create_dir_all(&moving_out)?;
        move_entries(state, &moving_out)?;
        if is_ca_apart {
            copy_files(ca, &moving_out.join(CA_FOLDER))?;
        }
        sync(state)?;
        fs::rename(&ready, &moving_in)?;
        sync(state)?;
    }
    if !moving_in.exists() {
        return Ok(());
    }
    let new_ca = moving_in.join(CA_FOLDER);
    if is_ca_apart && new_ca.exists() {
        // The authority's folder may be on another file system.
        for entry in fs::read_dir(ca)? {
            let path = entry?.path();
            if path.is_file() {
                fs::remove_file(path)?;
            }
        }
        copy_files(&new_ca, ca)?;
        fs::rename(&new_ca, moving_out.join("ca-of-backup"))?;
    }
    move_entries(&moving_in, state)?;
    if moving_out.exists() {
        fs::rename(&moving_out, state.join(format!("{REPLACED}{}", wall_now().0)))?;
    }
    fs::remove_dir(&moving_in)?;
    sync(state)
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        if is_state(Path::new(&name)) {
            fs::rename(from.join(&name), to.join(&name))?;
        }
    }
    Ok(())
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(from)?;
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.path().is_file() {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    sync(to)
}

/// Writes all of a folder's file system to its disk.
pub(super) fn sync(folder: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(folder)?)?)
}
