//! Seeded mutation of inputs: the same seed gives the same mutations on every machine.

use fastrand::Rng;

/// Maximum length of a mutated input.
pub const INPUT_MAX: usize = 16 << 10;

/// Boundary values of integers. In bincode, the first bytes `0xfb`, `0xfc` and `0xfd` announce two, four and
/// eight more.
const BOUNDARY_VALUES: [&[u8]; 12] = [
    &[0],
    &[1],
    &[0x7f],
    &[0x80],
    &[0xfa],
    &[0xff],
    &[0xff, 0xff],
    &[0xfb, 0xff, 0xff],
    &[0xfc, 0xff, 0xff, 0xff, 0xff],
    &[0xfd, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xfd, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0xfd, 0, 0, 0, 0, 0, 0, 0, 0x40],
];

/// Returns a mutation of `data`, which may include pieces of `other`.
#[must_use]
pub fn mutated(random: &mut Rng, data: &[u8], other: &[u8]) -> Vec<u8> {
    let mut bytes = data.to_vec();
    // Prefer few mutations: the first one that the parser rejects hides the others.
    for _ in 0..4 {
        mutate_once(random, &mut bytes, other);
        if random.bool() {
            break;
        }
    }
    bytes.truncate(INPUT_MAX);
    bytes
}

/// Applies one random mutation.
fn mutate_once(random: &mut Rng, bytes: &mut Vec<u8>, other: &[u8]) {
    if bytes.is_empty() {
        bytes.extend(std::iter::repeat_with(|| random.u8(..)).take(8));
        return;
    }
    let offset = random.usize(..bytes.len());
    match random.u8(..9) {
        0 => bytes[offset] ^= 1 << random.u8(..8),
        1 => bytes[offset] = random.u8(..),
        2 => bytes.truncate(offset),
        3 => {
            // Write a boundary value, which may land on a length.
            let boundary = BOUNDARY_VALUES[random.usize(..BOUNDARY_VALUES.len())];
            let end = if random.bool() { offset + 1 } else { offset };
            bytes.splice(offset..end, boundary.iter().copied());
        }
        4 => {
            // Overwrite a two- or four-byte length.
            let value = [u32::MAX, 1 << 20, 1 << 31, random.u32(..)][random.usize(..4)].to_le_bytes();
            for (byte, new) in bytes[offset..].iter_mut().zip(&value[..if random.bool() { 4 } else { 2 }]) {
                *byte = *new;
            }
        }
        5 => {
            let end = (offset + random.usize(1..=32)).min(bytes.len());
            bytes.drain(offset..end);
        }
        6 => {
            // Repeat a segment.
            let end = (offset + random.usize(1..=64)).min(bytes.len());
            let segment = bytes[offset..end].to_vec();
            for _ in 0..random.usize(1..=16) {
                bytes.splice(end..end, segment.iter().copied());
            }
        }
        7 => {
            // Splice in the tail or a piece of the other input.
            if other.is_empty() {
                return;
            }
            let from = random.usize(..other.len());
            if random.bool() {
                bytes.truncate(offset);
                bytes.extend(&other[from..]);
            } else {
                let end = (from + random.usize(1..=64)).min(other.len());
                bytes.splice(offset..offset, other[from..end].iter().copied());
            }
        }
        _ => bytes.splice(offset..offset, [random.u8(..), random.u8(..)]).for_each(drop),
    }
}
