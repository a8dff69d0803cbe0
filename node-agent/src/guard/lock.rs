//! The lock that allows only one guard per state folder, and the folder's mark: a uuid that the guard's
//! descendants carry in their environment, so that they can be found.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use codeco_protocol::atomic_file::{self, Durability};
use uuid::Uuid;

const LOCK_FILE: &str = "guard.lock";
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
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed)?;
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(folder.join(LOCK_FILE)).map_err(failed)?;
    if blocking {
        return file.lock().map(|()| file).map_err(failed);
    }
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(LockError::Locked { folder: folder.display().to_string() }),
        Err(TryLockError::Error(source)) => Err(failed(source)),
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
