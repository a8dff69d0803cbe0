//! Copies of what a journal has lost or may lose, kept beside it for an operator.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::journal::crc32;

use super::{MODE, folder_of};

/// Maximum number of copies of one kind beside one journal.
pub(super) const COPIES_MAX: usize = 3;

/// The content of a copy.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// The whole file, which was refused.
    Damaged,
    /// The bytes that were cut off the end.
    Torn,
}

/// Writes `bytes` to `JOURNAL.KIND-CHECKSUM`, removes the oldest copies beyond the limit, and returns the path.
/// The name follows from the bytes, so a start that fails again and again displaces no other copy.
pub(super) fn keep(journal: &Path, kind: Kind, bytes: &[u8]) -> io::Result<PathBuf> {
    let kind = match kind {
        Kind::Damaged => "damaged",
        Kind::Torn => "torn",
    };
    let prefix = format!("{}.{kind}-", journal.file_name().unwrap_or_default().to_string_lossy());
    let copy = folder_of(journal).join(format!("{prefix}{:08x}", crc32(bytes)));
    if fs::read(&copy).is_ok_and(|kept| kept == bytes) {
        return Ok(copy);
    }
    atomic_file::replace(&copy, bytes, MODE, Durability::Synced)?;
    if let Err(error) = remove_oldest(&copy, &prefix) {
        tracing::warn!(journal = %journal.display(), %error, "old copies of a journal cannot be removed");
    }
    Ok(copy)
}

/// `newest` stays whatever its time, because the clock may have been set back.
fn remove_oldest(newest: &Path, prefix: &str) -> io::Result<()> {
    let mut others = Vec::new();
    for entry in fs::read_dir(folder_of(newest))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(prefix) && entry.path() != newest {
            others.push((entry.metadata()?.modified()?, entry.path()));
        }
    }
    others.sort_unstable();
    others.iter().rev().skip(COPIES_MAX - 1).try_for_each(|(_, path)| fs::remove_file(path))
}
