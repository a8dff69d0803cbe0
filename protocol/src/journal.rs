//! The byte format of a journal: encoding, and recovery after a crash.
//!
//! A journal is a header followed by batches. A batch holds the records of one write, and is torn if a crash
//! cut that write short.
//!
//! This module does no I/O, so that simulated disks are read by the same code as real ones.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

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
         it was left untouched"
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// Description of the header that was found.
        found: String,
    },
    /// A record is corrupt. The file was left untouched.
    #[error(
        "journal {path}: corrupt at byte {at}: {detail}; it was left untouched. Restore the file, or move it away \
         to start this member afresh without its promises"
    )]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Byte offset of the corruption.
        at: u64,
        /// Description of the corruption.
        detail: String,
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
    let mut batch = Vec::with_capacity(8 + payload.len());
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
    let format_error = |found| JournalError::Format { path: path.to_owned(), found };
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
    let (mut start, mut next) = (0, HEADER_LEN);
    while let Some(len) = valid.get(next..).and_then(<[u8]>::first_chunk) {
        (start, next) = (next, next + 8 + u32::from_le_bytes(*len) as usize);
    }
    start
}

/// Reads all batches. Returns the records and the length of the valid part.
fn read_batches<R: WireMessage>(path: &Path, bytes: &[u8]) -> Result<(Vec<R>, u64), JournalError> {
    let mut records = Vec::new();
    let mut offset = HEADER_LEN;
    while offset < bytes.len() {
        let corrupt =
            |detail: String| JournalError::Corrupt { path: path.to_owned(), at: offset as u64, detail };
        let rest = &bytes[offset..];
        // A batch's head has 8 bytes: the length of the payload, then its CRC-32.
        let Some((head, body)) = rest.split_at_checked(8) else { break };
        let u32_at =
            |from: usize| u32::from_le_bytes([head[from], head[from + 1], head[from + 2], head[from + 3]]);
        let len = u32_at(0) as usize;
        if len == 0 && rest.iter().all(|byte| *byte == 0) {
            // The file grew, but its content never reached the disk.
            break;
        }
        if len > BATCH_LEN_MAX || len == 0 {
            return Err(corrupt(format!("a batch of {len} bytes")));
        }
        let Some(payload) = body.get(..len) else { break };
        if crc32(payload) != u32_at(4) {
            // A wrong checksum means a torn batch if nothing follows it, or only zeros. The zeros appear when
            // the length itself is torn.
            if body[len..].iter().all(|byte| *byte == 0) {
                break;
            }
            return Err(corrupt("a checksum does not match, and further records follow".into()));
        }
        read_frames(payload, &mut records).map_err(|e| corrupt(e.to_string()))?;
        offset += 8 + len;
    }
    Ok((records, offset as u64))
}

fn read_frames<R: WireMessage>(mut payload: &[u8], records: &mut Vec<R>) -> Result<(), WireError> {
    while !payload.is_empty() {
        let truncated = WireError::Truncated { found: payload.len(), expected: ENVELOPE_LEN };
        let Some(envelope) = payload.get(..ENVELOPE_LEN) else { return Err(truncated) };
        // Bytes 4 to 7 of a frame's envelope are the length of its message.
        let len = u32::from_le_bytes([envelope[4], envelope[5], envelope[6], envelope[7]]) as usize;
        let end = ENVELOPE_LEN.saturating_add(len);
        let Some(frame) = payload.get(..end) else {
            return Err(WireError::Truncated { found: payload.len(), expected: end });
        };
        records.push(wire::decode(frame)?);
        payload = &payload[end..];
    }
    Ok(())
}
