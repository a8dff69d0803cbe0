//! Tells a torn end from damage, in the bytes that follow a journal's last valid batch.
//!
//! A crash leaves the beginning of one batch. The rest of that batch is missing, or reads as zeros because the
//! file grew before its content reached the disk. Only such bytes are a torn end. Anything else may hold
//! records that other members rely on.
//!
//! A batch's checksum does not cover its length, so the length is checked against the frames of the payload.
//! Each check passes over the bytes once.

use super::{BATCH_LEN_MAX, Damage, HEAD_LEN, Head, crc32, frame_len, read_frames};
use crate::wire::{self, ENVELOPE_LEN, WireError, WireMessage};

/// The smallest unit that a disk writes. After a power cut, any sector of the last write may be missing.
const SECTOR_LEN: usize = 512;
/// The generator polynomial of CRC-32, least significant bit first (RFC 1952, section 8).
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Checks that a crash can have left `tail`, which starts at `offset` in the file and is no valid batch.
pub(super) fn check_torn<R: WireMessage>(tail: &[u8], offset: usize) -> Result<(), Damage> {
    if tail.len() > HEAD_LEN + BATCH_LEN_MAX {
        return Err(Damage::BytesFollow);
    }
    let Some((head, body)) = Head::split(tail) else { return Ok(()) };
    let written = without_trailing_zeros(body);
    if written.is_empty() {
        // The head may itself be torn, and no record follows it.
        return Ok(());
    }
    if head.len == 0 || head.len > BATCH_LEN_MAX || has_payload_of_another_length::<R>(head, body) {
        return Err(Damage::Length(head.len));
    }
    if written.len() > head.len {
        return Err(Damage::BytesFollow);
    }
    let written = before_missing_sector(written, offset + HEAD_LEN);
    // Most records end in zeros of their own, so a whole payload often looks as if its end were missing.
    if written.len() == head.len || has_one_flipped_bit::<R>(head, body, written.len()) {
        return Err(Damage::Checksum);
    }
    if !is_beginning_of_frames::<R>(written, head.len) {
        return Err(Damage::Frames);
    }
    Ok(())
}

fn without_trailing_zeros(bytes: &[u8]) -> &[u8] {
    let len = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    &bytes[..len]
}

/// Returns `bytes` up to their first sector of zeros. They start at `offset` in the file.
fn before_missing_sector(bytes: &[u8], offset: usize) -> &[u8] {
    let first_boundary = offset.next_multiple_of(SECTOR_LEN) - offset;
    let (sectors, _) = bytes.get(first_boundary..).unwrap_or_default().as_chunks::<SECTOR_LEN>();
    match sectors.iter().position(|sector| sector.iter().all(|byte| *byte == 0)) {
        Some(index) => &bytes[..first_boundary + index * SECTOR_LEN],
        None => bytes,
    }
}

/// Returns `true` if the checksum matches at the end of some frame. The payload is then whole.
fn has_payload_of_another_length<R: WireMessage>(head: Head, mut body: &[u8]) -> bool {
    let mut hasher = crc32fast::Hasher::new();
    while let Some((frame, rest)) = frame_len::<R>(body).ok().and_then(|len| body.split_at_checked(len)) {
        hasher.update(frame);
        if hasher.clone().finalize() == head.checksum {
            return true;
        }
        body = rest;
    }
    false
}

/// Returns `true` if the batch is valid but for one bit, in its checksum or in the first `written_len` bytes
/// of its payload. A bit behind those is a zero, which a crash explains as well.
fn has_one_flipped_bit<R: WireMessage>(head: Head, body: &[u8], written_len: usize) -> bool {
    let Some(payload) = body.get(..head.len) else { return false };
    let difference = crc32(payload) ^ head.checksum;
    let mut repaired = payload.to_vec();
    if !difference.is_power_of_two() {
        let Some(bit) = flipped_bit(difference, payload.len()).filter(|bit| bit / 8 < written_len) else {
            return false;
        };
        repaired[bit / 8] ^= 1 << (bit % 8);
    }
    // The checksum of a torn payload can point to some bit by chance.
    read_frames::<R>(&repaired, &mut Vec::new()).is_ok()
}

/// Returns the bit that changes the checksum of `len` bytes by `difference`. A CRC is linear, so that change
/// depends only on the bit's distance from the end.
fn flipped_bit(difference: u32, len: usize) -> Option<usize> {
    let mut change = 1_u32;
    (0..len * 8).rev().find(|_| {
        change = if change & 1 == 1 { (change >> 1) ^ POLYNOMIAL } else { change >> 1 };
        change == difference
    })
}

/// Returns `true` if `written` is whole records and then part of one, all within `payload_len` bytes.
fn is_beginning_of_frames<R: WireMessage>(mut written: &[u8], payload_len: usize) -> bool {
    let mut room = payload_len;
    while written.len() >= ENVELOPE_LEN {
        let Some(len) = frame_len::<R>(written).ok().filter(|len| *len <= room) else { return false };
        let Some((frame, rest)) = written.split_at_checked(len) else {
            // Part of a record never decodes. If these bytes do, the frame's length is damaged.
            return !matches!(
                R::from_body(&written[ENVELOPE_LEN..]),
                Ok(_) | Err(WireError::Trailing { .. })
            );
        };
        if wire::decode::<R>(frame).is_err() {
            return false;
        }
        written = rest;
        room -= len;
    }
    true
}
