//! The times and runs of a log file. Its file of marks begins with the log file's id, which marks of one length
//! follow. Each holds for the bytes up to the next.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use codeco_protocol::units::WallTime;

const HEADER_LEN: u64 = 8;
/// Length of a mark in its file.
pub(super) const MARK_LEN: u64 = 32;

/// The origin of some bytes of a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// The number of bytes before them.
    pub(super) offset: u64,
    /// The time at which the guard has read them.
    pub(super) at: WallTime,
    /// The number of their run. It grows with each start of the container on this node.
    pub(super) run: u64,
    /// The number of the first run of their copy.
    pub(super) first_run: u64,
}

/// Returns a number that tells a file from all others, also after it was renamed. A new file often gets the inode of
/// one that was just removed, so the time of its birth counts too.
pub(super) fn file_id(file: &Metadata) -> u64 {
    let born = file.created().ok().and_then(|born| born.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    file.ino().rotate_left(40) ^ u64::try_from(born.as_nanos()).unwrap_or(0)
}

/// Returns the path of the marks of a log file.
pub(super) fn path_of(log: &Path) -> PathBuf {
    let mut name = log.as_os_str().to_owned();
    name.push(".marks");
    name.into()
}

/// An open file of marks.
#[derive(Debug)]
pub(super) struct Marks {
    file: File,
    count: u64,
}

impl Marks {
    /// Opens the marks at `path` for reading, if they are those of the log file with this id.
    pub(super) fn open(path: &Path, log_id: u64) -> Option<Self> {
        let file = File::open(path).ok()?;
        let count = count_in(&file, log_id)?;
        Some(Self { file, count })
    }

    /// Opens the marks of a log file for writing. Those of another file are discarded.
    pub(super) fn create(path: &Path, log_id: u64) -> io::Result<Self> {
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        if let Some(count) = count_in(&file, log_id) {
            return Ok(Self { file, count });
        }
        file.set_len(0)?;
        file.write_all_at(&log_id.to_le_bytes(), 0)?;
        Ok(Self { file, count: 0 })
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the size of the file in bytes.
    pub(super) fn size(&self) -> u64 {
        HEADER_LEN + self.count * MARK_LEN
    }

    pub(super) fn get(&self, index: u64) -> io::Result<Mark> {
        let mut fields = [[0; 8]; 4];
        self.file.read_exact_at(fields.as_flattened_mut(), HEADER_LEN + index * MARK_LEN)?;
        let [offset, at, run, first_run] = fields.map(u64::from_le_bytes);
        Ok(Mark { offset, at: WallTime(at), run, first_run })
    }

    pub(super) fn last(&self) -> Option<Mark> {
        self.get(self.count.checked_sub(1)?).ok()
    }

    /// Adds a mark. The next one overwrites any part that a failure leaves.
    pub(super) fn push(&mut self, mark: Mark) -> io::Result<()> {
        let fields = [mark.offset, mark.at.0, mark.run, mark.first_run].map(u64::to_le_bytes);
        self.file.write_all_at(fields.as_flattened(), self.size())?;
        self.count += 1;
        Ok(())
    }
}

fn count_in(file: &File, log_id: u64) -> Option<u64> {
    let mut header = [0; 8];
    file.read_exact_at(&mut header, 0).ok()?;
    let count = file.metadata().ok()?.len().checked_sub(HEADER_LEN)? / MARK_LEN;
    (u64::from_le_bytes(header) == log_id).then_some(count)
}
