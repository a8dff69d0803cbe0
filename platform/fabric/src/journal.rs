//! Journals: append-only files for state that must survive a crash. Records are synced before any reply is
//! sent.
//!
//! A file begins with a header {magic, format, writer}, where the writer names the program that created it.
//! Then follow batches {length, CRC-32, payload}, one per call of [`Journal::append`], each synced before the
//! call returns.
//!
//! A crash can tear (leave incomplete) only the last batch, which is cut off when the file is opened. Any
//! other fault is damage: opening fails and the file is left untouched, because continuing would break
//! promises made to other members. Both the torn end and the damaged file are copied aside.
//!
//! The payload of a batch is a sequence of frames ([`codeco_protocol::wire`]), so records are parsed with the
//! same size limits and checks as untrusted messages.

mod aside;

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::marker::PhantomData;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use codeco_protocol::journal::{self as format, HEADER_LEN, JournalError, header};
use codeco_protocol::wire::WireMessage;
use rustix::fs::{FallocateFlags, fallocate};

/// Largest journal that is opened, in bytes.
pub const JOURNAL_LEN_MAX: u64 = 1 << 30;
/// A journal is compacted once it is this long and most of its records are obsolete.
const COMPACT_FROM: u64 = 1 << 20;

/// Space that is allocated beyond the end of a journal, so that it can still grow when others have filled the disk.
const HEADROOM: u64 = 256 << 10;

/// File mode of a journal: specifications in it may hold passwords.
const MODE: u32 = 0o600;

/// A journal of records of one type.
#[derive(Debug)]
pub struct Journal<R> {
    path: PathBuf,
    file: File,
    len: u64,
    allocated_len: u64,
    // Length of the file after the last compaction.
    compacted_len: u64,
    // True after a failed append, which may have left part of a batch in the file.
    broken: bool,
    records: PhantomData<fn(R)>,
}

/// The result of opening a journal.
#[derive(Debug)]
pub struct OpenedJournal<R> {
    /// The journal, ready to append.
    pub journal: Journal<R>,
    /// Its records, in order.
    pub records: Vec<R>,
    /// Bytes of a torn last batch that were cut off.
    pub torn: u64,
}

impl<R: WireMessage> Journal<R> {
    /// Opens or creates the journal at `path`; `writer` is noted in a new file's header.
    ///
    /// # Errors
    /// [`JournalError`]; an existing file is left as it was.
    pub fn open(path: &Path, writer: &str) -> Result<OpenedJournal<R>, JournalError> {
        let io_error = |action| {
            let path = path.to_owned();
            move |source| JournalError::Io { path, action, source }
        };
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(MODE)
            .open(path)
            .map_err(io_error("open"))?;
        let len = file.metadata().map_err(io_error("read the length"))?.len();
        if len > JOURNAL_LEN_MAX {
            let found = format!("{len} bytes, more than {JOURNAL_LEN_MAX}");
            return Err(JournalError::Format { path: path.to_owned(), found, copy: None });
        }
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).map_err(io_error("read"))?;
        let (records, valid_len) = format::read(path, &bytes).map_err(|error| with_copy(error, &bytes))?;
        let temporary = path.with_extension("new");
        if temporary.exists() {
            // A compaction that did not reach its rename: the old file still holds everything.
            std::fs::remove_file(&temporary).map_err(io_error("remove an unfinished compaction"))?;
        }
        // Earlier versions made journals readable by all. A file system without modes may refuse this.
        let _ = file.set_permissions(std::fs::Permissions::from_mode(MODE));
        let (valid, torn_end) = bytes.split_at(usize::try_from(valid_len).unwrap_or(bytes.len()));
        let torn = torn_end.len() as u64;
        if torn > 0 {
            keep_torn_end(path, valid_len, torn_end);
        }
        // The file is new, or even its header is torn: start it afresh.
        if valid_len == 0 {
            file.set_len(0).map_err(io_error("truncate"))?;
            file.seek(SeekFrom::Start(0)).map_err(io_error("seek"))?;
            file.write_all(&header(writer)).map_err(io_error("write"))?;
            file.sync_all().map_err(io_error("sync"))?;
            sync_folder(path).map_err(io_error("sync the folder"))?;
            return Ok(OpenedJournal {
                journal: Self::from_file(path, file, HEADER_LEN as u64),
                records,
                torn,
            });
        }
        if torn > 0 {
            file.set_len(valid_len).map_err(io_error("cut off a torn record"))?;
        }
        // A killed process may have written without syncing. The records just read may exist only in the page
        // cache, and other members are about to rely on them. After a failed sync Linux also marks such pages
        // clean, and the next sync skips them (Rebello et al., «Can Applications Recover from fsync Failures?»,
        // USENIX ATC 2020). Only the last write can be affected, so it is repeated.
        let start = format::start_of_last_write(valid);
        file.write_all_at(&valid[start..], start as u64).map_err(io_error("write"))?;
        file.sync_all().map_err(io_error("sync"))?;
        // The same holds for the rename with which a compaction replaced the old file.
        sync_folder(path).map_err(io_error("sync the folder"))?;
        file.seek(SeekFrom::Start(valid_len)).map_err(io_error("seek"))?;
        Ok(OpenedJournal { journal: Self::from_file(path, file, valid_len), records, torn })
    }

    fn from_file(path: &Path, file: File, len: u64) -> Self {
        let mut journal = Self {
            path: path.to_owned(),
            file,
            len,
            allocated_len: 0,
            compacted_len: HEADER_LEN as u64,
            broken: false,
            records: PhantomData,
        };
        journal.keep_headroom();
        journal
    }

    /// Renews the headroom once half of it is used. A failure is retried with the next record.
    fn keep_headroom(&mut self) {
        if self.allocated_len < self.len + HEADROOM / 2
            && fallocate(&self.file, FallocateFlags::KEEP_SIZE, self.len, HEADROOM).is_ok()
        {
            self.allocated_len = self.len + HEADROOM;
        }
    }

    /// Appends `records` as one batch and syncs it. When this returns, they survive a crash.
    ///
    /// # Errors
    /// [`JournalError`]; after [`JournalError::Io`] the journal accepts no more records.
    pub fn append(&mut self, records: &[R]) -> Result<(), JournalError> {
        if records.is_empty() {
            return Ok(());
        }
        if self.broken {
            return Err(JournalError::Broken { path: self.path.clone() });
        }
        let batch = self.encode(records)?;
        // Stays set if the write or the sync fails.
        self.broken = true;
        self.file.write_all(&batch).map_err(|source| self.io_error("append", source))?;
        self.file.sync_data().map_err(|source| self.io_error("sync", source))?;
        self.broken = false;
        self.len += batch.len() as u64;
        self.keep_headroom();
        Ok(())
    }

    /// Returns `true` if [`Journal::compact`] is worthwhile: the file has grown to over four times its length
    /// after the last compaction, so most of it is probably obsolete.
    #[must_use]
    pub fn wants_compaction(&self) -> bool {
        self.len > COMPACT_FROM && self.len > 4 * self.compacted_len
    }

    /// Replaces the journal's content with `records`, which must represent the same state. The old file stays
    /// until the new one is complete and synced.
    ///
    /// # Errors
    /// [`JournalError`]. The old file is still in use then or, if it was already replaced, the journal accepts
    /// no more records.
    pub fn compact(&mut self, records: &[R], writer: &str) -> Result<(), JournalError> {
        let temporary = self.path.with_extension("new");
        let mut bytes = header(writer).to_vec();
        for batch in records.chunks(1_024) {
            bytes.extend(self.encode(batch)?);
        }
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(MODE)
            .open(&temporary)
            .map_err(|source| self.io_error("create", source))?;
        file.write_all(&bytes).map_err(|source| self.io_error("write", source))?;
        file.sync_all().map_err(|source| self.io_error("sync", source))?;
        std::fs::rename(&temporary, &self.path).map_err(|source| self.io_error("rename", source))?;
        // Stays set if the sync fails: a crash could then bring back either file.
        let was_broken = std::mem::replace(&mut self.broken, true);
        sync_folder(&self.path).map_err(|source| self.io_error("sync the folder", source))?;
        (self.file, self.broken) = (file, was_broken);
        self.len = bytes.len() as u64;
        self.compacted_len = self.len;
        self.allocated_len = 0;
        self.keep_headroom();
        Ok(())
    }

    fn encode(&self, records: &[R]) -> Result<Vec<u8>, JournalError> {
        format::batch(records).map_err(|source| JournalError::Record { path: self.path.clone(), source })
    }

    fn io_error(&self, action: &'static str, source: io::Error) -> JournalError {
        JournalError::Io { path: self.path.clone(), action, source }
    }
}

/// Keeps a copy of the refused file, whose content is `bytes`, and names it in `error`.
fn with_copy(mut error: JournalError, bytes: &[u8]) -> JournalError {
    if let JournalError::Corrupt { path, copy, .. } | JournalError::Format { path, copy, .. } = &mut error {
        match aside::keep(path, aside::Kind::Damaged, bytes) {
            Ok(kept) => *copy = Some(kept),
            Err(error) => {
                tracing::warn!(journal = %path.display(), %error, "no copy of a refused journal is kept");
            }
        }
    }
    error
}

/// Keeps and logs the bytes that are about to be cut off at `at`. A full disk tears writes and has no room for
/// the copy, so a failure does not stop the start: no answer has depended on these bytes.
fn keep_torn_end(path: &Path, at: u64, torn_end: &[u8]) {
    let copy = match aside::keep(path, aside::Kind::Torn, torn_end) {
        Ok(copy) => copy.display().to_string(),
        Err(error) => format!("none: {error}"),
    };
    tracing::warn!(
        journal = %path.display(),
        at,
        bytes = torn_end.len(),
        %copy,
        "the last write to a journal was torn by a crash, and is cut off"
    );
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(folder_of(path))?.sync_all()
}

#[cfg(test)]
mod tests;
