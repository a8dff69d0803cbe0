//! The lock that allows only one guard per state folder, and the folder's mark: a uuid that the guard's
//! descendants carry in their environment, so that they can be found.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use codeco_protocol::atomic_file::{self, Durability};
use uuid::Uuid;

const LOCK_FILE: &str = "guard.lock";
const STANDBY_FILE: &str = "standby.lock";
const MARK_FILE: &str = "guard.id";

/// The reason why a guard cannot use its state folder.
#[derive(Debug, thiserror::Error)]
pub(super) enum LockError {
    #[error("another guard is in charge of {folder}; connect to it instead")]
    Locked { folder: String },
    #[error("the state folder {folder} cannot be used: {source}")]
    Folder { folder: String, source: io::Error },
    #[error(
        "{file} does not hold a uuid; remove it only if no process carries CODECO_GUARD in its environment"
    )]
    Mark { file: String },
}

/// Locks the folder, creating it with owner-only access if needed. The lock is held while the returned file
/// is open. With `blocking`, waits until another guard releases the lock.
pub(super) fn lock(folder: &Path, blocking: bool) -> Result<File, LockError> {
    let failed = |source| LockError::Folder { folder: folder.display().to_string(), source };
    let file = open(folder, LOCK_FILE).map_err(failed)?;
    if blocking {
        return file.lock().map(|()| file).map_err(failed);
    }
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(LockError::Locked { folder: folder.display().to_string() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Creates the folder with owner-only access, unless it exists.
pub(super) fn make_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

fn open(folder: &Path, name: &str) -> io::Result<File> {
    make_folder(folder)?;
    OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(folder.join(name))
}

/// The guards that wait for a folder. Each holds a shared lock on one file, which the kernel releases when it dies.
#[derive(Debug)]
pub(super) struct Standbys(File);

impl Standbys {
    /// Makes this guard one of them.
    pub(super) fn join(folder: &Path) -> io::Result<Self> {
        let file = open(folder, STANDBY_FILE)?;
        file.lock_shared()?;
        Ok(Self(file))
    }

    /// Tells the former guard that this one is in charge.
    pub(super) fn leave(&self) -> io::Result<()> {
        self.0.unlock()
    }

    /// Returns `true` if another guard waits. Does not block.
    pub(super) fn any(&self) -> bool {
        matches!(self.0.try_lock().map(|()| self.0.unlock()), Err(TryLockError::WouldBlock))
    }
}

/// Returns the folder's mark, creating it on first use. It is persisted before any process carries it.
pub(super) fn mark(folder: &Path) -> Result<Uuid, LockError> {
    let failed = |source| LockError::Folder { folder: folder.display().to_string(), source };
    let file = folder.join(MARK_FILE);
    match fs::read_to_string(&file) {
        Ok(text) => text.trim().parse().map_err(|_| LockError::Mark { file: file.display().to_string() }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let mark = Uuid::new_v4();
            atomic_file::replace(
                &file,
                mark.to_string().as_bytes(),
                atomic_file::PRIVATE,
                Durability::Synced,
            )
            .map_err(|error| failed(error.into()))?;
            Ok(mark)
        }
        Err(error) => Err(failed(error)),
    }
}
