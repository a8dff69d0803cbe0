//! Atomic, durable reads and writes of files that only their owner may access.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability, ReplaceError};

/// Error from reading or writing a file. After a failed write, the old file is intact.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("cannot {action} {path}: {source}", path = path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Other users can read or change a file that holds a secret.
    #[error("{path} holds a secret, but its mode is {mode:04o}: run `chmod 600 {path}`", path = path.display())]
    TooOpen {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// The file exceeds its size limit.
    #[error("{path} is larger than {max} bytes, the limit for such a file", path = path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// The limit.
        max: u64,
    },
}

impl FileError {
    /// Returns `true` if the file does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// Writes `content` so that after a crash the file is either the old one or the new one, and readable only by
/// its owner. Durable when this returns.
///
/// # Errors
/// [`FileError::Io`]; the old file is still there, unless only the folder could not be synced.
pub fn write_private(path: &Path, content: &[u8]) -> Result<(), FileError> {
    atomic_file::replace(path, content, atomic_file::PRIVATE, Durability::Synced)
        .map_err(|ReplaceError { action, path, source }| FileError::Io { action, path, source })
}

/// Reads a file of at most `len_max` bytes that only its owner may access.
///
/// # Errors
/// [`FileError`], also if other users can access the file.
pub fn read_private(path: &Path, len_max: u64) -> Result<Vec<u8>, FileError> {
    let failed = |action| move |source: io::Error| FileError::Io { action, path: path.to_owned(), source };
    let file = File::open(path).map_err(failed("open"))?;
    let mode = file.metadata().map_err(failed("inspect"))?.mode() & 0o7777;
    // 0o077 are the permissions of the group and of others.
    if mode & 0o077 != 0 {
        return Err(FileError::TooOpen { path: path.to_owned(), mode });
    }
    let mut content = Vec::new();
    file.take(len_max + 1).read_to_end(&mut content).map_err(failed("read"))?;
    if content.len() as u64 > len_max {
        return Err(FileError::TooLarge { path: path.to_owned(), max: len_max });
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn private_file_is_replaced_and_readable_only_by_its_owner() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        write_private(&path, b"old").unwrap();
        std::fs::write(folder.path().join(".secret.new"), b"left by a crash").unwrap();
        write_private(&path, b"new").unwrap();
        assert_eq!(read_private(&path, 10).unwrap(), b"new");
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1, "nothing left behind");
    }

    #[test]
    fn private_file_with_open_permissions_is_refused_with_advice() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        write_private(&path, b"x").unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        let error = read_private(&path, 10).unwrap_err();
        assert!(error.to_string().contains("chmod 600"), "{error}");
    }

    #[test]
    fn private_file_larger_than_expected_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        write_private(&path, &[0; 11]).unwrap();
        assert!(matches!(read_private(&path, 10), Err(FileError::TooLarge { max: 10, .. })));
        assert!(read_private(&folder.path().join("none"), 10).unwrap_err().is_not_found());
    }
}
