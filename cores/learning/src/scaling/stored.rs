//! The byte form of a [`History`].
//!
//! It has a version byte, the first step (8 bytes), the number of start times (1 byte) and each of them (an `f32`), then
//! the difference of each load's code from the one before as a zigzag varint, and a CRC-32 of all that. Numbers are
//! little-endian. A load within a fifth of the one before takes one byte.

use std::collections::VecDeque;

use super::History;
use super::history::{CODE_MAX, Code, MISSING, START_STEPS_MAX, STARTS_MAX, STEPS_MAX};

const VERSION: u8 = 1;
/// Bytes of the longest difference.
const VARINT_BYTES_MAX: usize = 3;
/// Upper bound on the length of the byte form.
pub const HISTORY_BYTES_MAX: usize = 1 + 8 + 1 + 4 * STARTS_MAX + VARINT_BYTES_MAX * STEPS_MAX + 4;

/// The cause for which bytes are no history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// The checksum does not fit.
    #[error("the history of loads is damaged or cut short")]
    Damaged,
    /// A later release wrote it.
    #[error("the history of loads has version {0}, and this program reads version {VERSION}")]
    Version(u8),
    /// The checksum fits, but no scaler writes such content.
    #[error("the history of loads has a value that is out of range")]
    Malformed,
}

impl History {
    /// Returns the byte form.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.extend(self.first.to_le_bytes());
        bytes.push(self.starts.len() as u8);
        bytes.extend(self.starts.iter().flat_map(|start| start.to_le_bytes()));
        let mut before = MISSING;
        for &code in &self.codes {
            let difference = i32::from(code) - i32::from(before);
            let mut rest = ((difference << 1) ^ (difference >> 31)) as u32;
            while rest >= 0x80 {
                bytes.push(rest as u8 | 0x80);
                rest >>= 7;
            }
            bytes.push(rest as u8);
            before = code;
        }
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// Reads the byte form.
    ///
    /// # Errors
    /// [`HistoryError`] if [`History::to_bytes`] of this version has not written the bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, HistoryError> {
        let (content, checksum) = bytes.split_last_chunk().ok_or(HistoryError::Damaged)?;
        if crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
            return Err(HistoryError::Damaged);
        }
        match content {
            [VERSION, rest @ ..] => read(rest).ok_or(HistoryError::Malformed),
            [version, ..] => Err(HistoryError::Version(*version)),
            [] => Err(HistoryError::Damaged),
        }
    }
}

fn read(bytes: &[u8]) -> Option<History> {
    let (first, rest) = bytes.split_first_chunk()?;
    let first = u64::from_le_bytes(*first);
    let (&count, rest) = rest.split_first().filter(|(count, _)| usize::from(**count) <= STARTS_MAX)?;
    let (starts, mut rest) = rest.split_at_checked(4 * usize::from(count))?;
    let starts: VecDeque<f32> = starts.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect();
    let mut codes = VecDeque::with_capacity(rest.len().min(STEPS_MAX));
    let mut code = MISSING;
    while !rest.is_empty() && codes.len() < STEPS_MAX {
        let next = i32::from(code) + difference(&mut rest)?;
        code = Code::try_from(next).ok().filter(|code| *code <= CODE_MAX)?;
        codes.push_back(code);
    }
    first.checked_add(codes.len() as u64)?;
    let is_sound = rest.is_empty() && starts.iter().all(|start| (0.0..=START_STEPS_MAX).contains(start));
    is_sound.then_some(History { first, codes, starts })
}

/// Takes one zigzag varint from the front.
fn difference(bytes: &mut &[u8]) -> Option<i32> {
    let length = bytes.iter().take(VARINT_BYTES_MAX).position(|byte| *byte < 0x80)? + 1;
    let zigzag = bytes.split_off(..length)?.iter().rfold(0, |sum, byte| sum << 7 | i32::from(byte & 0x7f));
    Some((zigzag >> 1) ^ -(zigzag & 1))
}
