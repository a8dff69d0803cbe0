//! The ownership of the state folder, which decides whether `--reset` may empty it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::time_lapse;

/// This file marks a folder that held nothing before `codeco dev` used it.
const MARKER: &str = "created-by-codeco-dev";
/// The file that `codeco dev`, a hub and an agent each lock in their folder.
const LOCK: &str = "lock";

#[derive(Debug, thiserror::Error)]
pub(super) enum ResetError {
    #[error("it may hold files that `codeco dev` did not create; delete it yourself")]
    NotOwned,
    #[error("a fleet is running in it and holds {0}; stop that first")]
    InUse(PathBuf),
    /// The folder may be partly deleted. Another reset can finish it.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Creates the folder, and marks it if it is empty. The default folder is ours even if 0.3.0 has left it unmarked.
pub(super) fn claim(state: &Path) -> io::Result<()> {
    fs::create_dir_all(state)?;
    let is_default = state == super::default_state() && !state.is_symlink();
    if is_default || entries(state)?.is_empty() {
        fs::write(state.join(MARKER), "")?;
    }
    Ok(())
}

/// Deletes the content of a marked folder.
pub(super) fn reset(state: &Path) -> Result<(), ResetError> {
    if !state.join(MARKER).is_file() {
        return Err(ResetError::NotOwned);
    }
    File::create(state.join(LOCK))?;
    let _locks = [lock_fleet(state)?, lock_fleet(&state.join(time_lapse::FOLDER))?];
    // The lock file stays, or another fleet could start here meanwhile.
    for path in entries(state)?.iter().filter(|path| !path.ends_with(MARKER) && !path.ends_with(LOCK)) {
        if path.symlink_metadata()?.is_dir() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Takes a fleet's lock, and checks those of its members, which can outlive a killed `codeco dev`.
fn lock_fleet(folder: &Path) -> Result<Option<File>, ResetError> {
    let held = lock(folder.join(LOCK))?;
    lock(folder.join("hub").join(LOCK))?;
    for agent in entries(&folder.join("agents"))? {
        lock(agent.join(LOCK))?;
        lock(agent.join("guard/guard.lock"))?;
    }
    Ok(held)
}

fn lock(path: PathBuf) -> Result<Option<File>, ResetError> {
    if !path.exists() {
        return Ok(None);
    }
    let file = File::open(&path)?;
    file.try_lock().map_err(|_| ResetError::InUse(path))?;
    Ok(Some(file))
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    if !folder.exists() {
        return Ok(Vec::new());
    }
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reset_spares_foreign_folders_running_members_and_the_targets_of_links() {
        let home = tempfile::tempdir().unwrap();
        let (notes, state) = (home.path().join("notes"), home.path().join("state"));
        fs::write(&notes, "").unwrap();
        claim(home.path()).unwrap();
        assert!(matches!(reset(home.path()), Err(ResetError::NotOwned)));

        claim(&state).unwrap();
        std::os::unix::fs::symlink(home.path(), state.join("link")).unwrap();
        for name in ["lock", "hub/lock", "agents/a/guard/guard.lock", "time-lapse/lock"] {
            // A separate folder for each, because a child of a concurrent test may inherit a lock for a moment.
            let busy = tempfile::tempdir().unwrap();
            claim(busy.path()).unwrap();
            let path = busy.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let held = File::create(&path).unwrap();
            held.lock().unwrap();
            assert!(matches!(reset(busy.path()), Err(ResetError::InUse(_))) && path.exists(), "{name}");
        }
        reset(&state).unwrap();
        assert!(notes.exists() && !state.join("link").exists());
    }
}
