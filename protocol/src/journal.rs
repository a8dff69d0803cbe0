//! The byte format of a journal: encoding, and recovery after a crash.
//!
//! A journal is a header followed by batches. A batch holds the records of one write, and is torn if a crash
//! cut that write short. Only the last batch can be torn; any other fault is damage, and the journal is refused.
//!
//! This module does no I/O, so that simulated disks are read by the same code as real ones.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

mod tail;

use std::io;
use std::path::{Path, PathBuf};

use crate::wire;
use crate::wire::{ENVELOPE_LEN, WireError, WireMessage};

const MAGIC: &[u8; 8] = b"CODECOJ\0";
/// Format that this version writes. It reads all formats from `FORMAT_OLDEST_READ` to this one.
pub const FORMAT: u16 = 1;
const FORMAT_OLDEST_READ: u16 = 1;
/// Bytes of the header for the text that names the program that wrote the file.
const WRITER_LEN: usize = 22;
/// Length of the header, in bytes: `MAGIC`, the format as `u16`, and the writer.
pub const HEADER_LEN: usize = 8 + 2 + WRITER_LEN;
/// Longest batch, in bytes.
const BATCH_LEN_MAX: usize = 16 << 20;
/// Length of a batch's head, in bytes.
const HEAD_LEN: usize = 8;

/// An operator's next steps after a journal was refused.
const WAY_ON: &str = "On a hub, restore the state folder from a backup, or move the journal away and let the \
    standbys return the applications. On an agent, move the journal away and start again; never put an older \
    copy in its place. See docs/operations/restore.md#a-damaged-journal";

/// A fault in a journal that no crash can cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The length in a batch's head is impossible, or is not that of its payload.
    #[error("a batch claims {0} bytes, which is not its length")]
    Length(usize),
    /// A batch was written whole, and has changed since.
    #[error("the checksum of a whole batch does not match")]
    Checksum,
    /// An invalid batch is not the last write.
    #[error("a batch is invalid, and further bytes follow")]
    BytesFollow,
    /// An incomplete batch does not begin as a batch does.
    #[error("an incomplete batch holds bytes that are no records")]
    Frames,
    /// A batch with a matching checksum holds something else than records.
    #[error("{0}")]
    Record(WireError),
}

/// Failure to open, read or write a journal.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// An I/O error. After a failed write the journal accepts no more records, because the file's content is
    /// unknown until it is reopened.
    #[error("journal {path}: cannot {action}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The operation that failed.
        action: &'static str,
        /// The system's error.
        source: io::Error,
    },
    /// Not a journal, or of a version this one cannot read. The file was left untouched.
    #[error(
        "journal {path}: found {found}, expected a CODECO journal of format {FORMAT_OLDEST_READ} to {FORMAT}; \
         it was left untouched{}. If a later version wrote it, run that version. Otherwise it is corrupt. {WAY_ON}",
        mention(copy.as_deref())
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// Description of the header that was found.
        found: String,
        /// A copy of the file, if one was kept aside.
        copy: Option<PathBuf>,
    },
    /// The file is damaged, and was left untouched.
    #[error("journal {path}: corrupt at byte {at}: {damage}; it was left untouched{}. {WAY_ON}", mention(copy.as_deref()))]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Byte offset of the damaged batch.
        at: u64,
        /// The fault.
        damage: Damage,
        /// A copy of the file, if one was kept aside.
        copy: Option<PathBuf>,
    },
    /// A record is too long. Nothing was written.
    #[error("journal {path}: {source}; nothing was written")]
    Record {
        /// The file.
        path: PathBuf,
        /// The encoding error.
        source: WireError,
    },
    /// An earlier write failed. Nothing was written.
    #[error("journal {path}: an earlier write failed; restart the process to read what is on disk")]
    Broken {
        /// The file.
        path: PathBuf,
    },
}

fn mention(copy: Option<&Path>) -> String {
    copy.map_or_default(|copy| format!(", and a copy is kept as {}", copy.display()))
}

/// Returns the file header, which records `writer`.
#[must_use]
pub fn header(writer: &str) -> [u8; HEADER_LEN] {
    let mut bytes = [0_u8; HEADER_LEN];
    bytes[..8].copy_from_slice(MAGIC);
    bytes[8..10].copy_from_slice(&FORMAT.to_le_bytes());
    let writer = writer.as_bytes();
    let len = writer.len().min(WRITER_LEN);
    bytes[10..10 + len].copy_from_slice(&writer[..len]);
    bytes
}

/// Encodes records as one batch: length (`u32`), CRC-32 (`u32`), then one frame per record.
///
/// # Errors
/// [`WireError`] if a record, or all of them together, are too long.
pub fn batch<R: WireMessage>(records: &[R]) -> Result<Vec<u8>, WireError> {
    let mut payload = Vec::new();
    for record in records {
        payload.extend(wire::encode(record)?);
    }
    let len = u32::try_from(payload.len()).ok().filter(|_| payload.len() <= BATCH_LEN_MAX);
    let Some(len) = len else {
        return Err(WireError::TooLong { kind: R::KIND, len: payload.len(), max: BATCH_LEN_MAX });
    };
    let mut batch = Vec::with_capacity(HEAD_LEN + payload.len());
    batch.extend_from_slice(&len.to_le_bytes());
    batch.extend_from_slice(&crc32(&payload).to_le_bytes());
    batch.extend_from_slice(&payload);
    Ok(batch)
}

/// Returns `true` if the file is empty or its header is torn. A file may have grown before its content
/// reached the disk, and then ends in zeros.
fn was_never_written(bytes: &[u8]) -> bool {
    let prefix_len = bytes.len().min(8);
    let nonzero_len = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    // Either the header is cut short, or it has its full length but turns to zeros within the magic.
    (bytes.len() < HEADER_LEN && bytes[..prefix_len] == MAGIC[..prefix_len])
        || (bytes.len() == HEADER_LEN
            && nonzero_len < MAGIC.len()
            && bytes[..nonzero_len] == MAGIC[..nonzero_len])
}

fn check_header(path: &Path, bytes: &[u8]) -> Result<(), JournalError> {
    let format_error = |found| JournalError::Format { path: path.to_owned(), found, copy: None };
    if bytes.len() < HEADER_LEN || &bytes[..8] != MAGIC {
        return Err(format_error("another kind of file".into()));
    }
    let version = u16::from_le_bytes([bytes[8], bytes[9]]);
    if !(FORMAT_OLDEST_READ..=FORMAT).contains(&version) {
        return Err(format_error(format!("format {version}")));
    }
    Ok(())
}

/// The checksum of a batch.
#[must_use]
pub fn crc32(payload: &[u8]) -> u32 {
    crc32fast::hash(payload)
}

/// Reads a whole journal, whose last batch may be torn. Returns the records and the length of the valid part,
/// which is 0 if not even the header is complete. `path` is used in errors.
///
/// # Errors
/// [`JournalError::Format`] or [`JournalError::Corrupt`] for damage that a crash cannot cause.
pub fn read<R: WireMessage>(path: &Path, bytes: &[u8]) -> Result<(Vec<R>, u64), JournalError> {
    if was_never_written(bytes) {
        return Ok((Vec::new(), 0));
    }
    check_header(path, bytes)?;
    read_batches(path, bytes)
}

/// Returns the offset of the last batch in the valid part of a journal, or 0 if it has only its header.
#[must_use]
pub fn start_of_last_write(valid: &[u8]) -> usize {
    let mut start = 0;
    let mut next = HEADER_LEN;
    while let Some((head, _)) = valid.get(next..).and_then(Head::split) {
        start = next;
        next += HEAD_LEN + head.len;
    }
    start
}

/// The bytes before a batch's payload.
#[derive(Debug, Clone, Copy)]
struct Head {
    /// Length of the payload, in bytes.
    len: usize,
    /// CRC-32 of the payload.
    checksum: u32,
}

impl Head {
    /// Returns the head at the start of `bytes`, and all that follows it.
    fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (len, rest) = bytes.split_first_chunk()?;
        let (checksum, rest) = rest.split_first_chunk()?;
        Some((Self { len: u32::from_le_bytes(*len) as usize, checksum: u32::from_le_bytes(*checksum) }, rest))
    }
}

/// Reads all batches. Returns the records and the length of the valid part.
fn read_batches<R: WireMessage>(path: &Path, bytes: &[u8]) -> Result<(Vec<R>, u64), JournalError> {
    let mut records = Vec::new();
    let mut offset = HEADER_LEN;
    while offset < bytes.len() {
        let corrupt =
            |damage| JournalError::Corrupt { path: path.to_owned(), at: offset as u64, damage, copy: None };
        let rest = &bytes[offset..];
        let Some(payload) = valid_payload(rest) else {
            tail::check_torn::<R>(rest, offset).map_err(corrupt)?;
            break;
        };
        read_frames(payload, &mut records).map_err(|error| corrupt(Damage::Record(error)))?;
        offset += HEAD_LEN + payload.len();
    }
    Ok((records, offset as u64))
}

/// Returns the payload of the batch at the start of `bytes`, if it is whole and its checksum matches.
fn valid_payload(bytes: &[u8]) -> Option<&[u8]> {
    let (head, body) = Head::split(bytes).filter(|(head, _)| (1..=BATCH_LEN_MAX).contains(&head.len))?;
    body.get(..head.len).filter(|payload| crc32(payload) == head.checksum)
}

/// Returns the length that the frame at the start of `bytes` claims, with its envelope.
fn frame_len<R: WireMessage>(bytes: &[u8]) -> Result<usize, WireError> {
    Ok(ENVELOPE_LEN + wire::check_envelope::<R>(bytes)?)
}

fn read_frames<R: WireMessage>(mut payload: &[u8], records: &mut Vec<R>) -> Result<(), WireError> {
    while !payload.is_empty() {
        let len = frame_len::<R>(payload)?;
        let Some((frame, rest)) = payload.split_at_checked(len) else {
            return Err(WireError::Truncated { found: payload.len(), expected: len });
        };
        records.push(wire::decode(frame)?);
        payload = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
