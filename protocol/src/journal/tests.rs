//! Tests of the line between a torn end and damage.

use bincode::{Decode, Encode};

use super::*;

/// Like most real records, this one ends in a zero.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
struct Line(String, Option<u8>);

impl WireMessage for Line {
    const KIND: u16 = 900;
    const MAX_LEN: usize = 1 << 20;
    crate::codec!();
}

fn batch_of(texts: &[&str]) -> Vec<u8> {
    batch(&texts.iter().map(|text| Line((*text).into(), None)).collect::<Vec<_>>()).unwrap()
}

fn file(batches: &[&[u8]]) -> Vec<u8> {
    [&header("test")[..], &batches.concat()].concat()
}

/// Returns the number of records, or the damage.
fn count(bytes: &[u8]) -> Result<usize, Damage> {
    match read::<Line>(Path::new("journal"), bytes) {
        Ok((records, _)) => Ok(records.len()),
        Err(JournalError::Corrupt { damage, .. }) => Err(damage),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn flipped_bit_in_any_batch_is_refused_also_before_a_torn_end_or_zeros() {
    let whole = file(&[&batch_of(&["one", "two"]), &batch_of(&["three"]), &batch_of(&["four", "five"])]);
    for end in [&[][..], &[0; 600], &batch_of(&["six"])[..13]] {
        let mut bytes = [&whole, end].concat();
        assert_eq!(count(&bytes), Ok(5));
        for bit in HEADER_LEN * 8..whole.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(count(&bytes).is_err(), "bit {bit}, before {} more bytes", end.len());
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}

#[test]
fn two_flipped_bits_before_the_last_batch_are_refused() {
    let first = batch_of(&["one", "two"]);
    let whole = file(&[&first, &batch_of(&["three"])]);
    let bits = HEADER_LEN * 8..(HEADER_LEN + first.len()) * 8;
    for (a, b) in bits.clone().flat_map(|a| (a + 1..bits.end).map(move |b| (a, b))) {
        let mut bytes = whole.clone();
        bytes[a / 8] ^= 1 << (a % 8);
        bytes[b / 8] ^= 1 << (b % 8);
        assert!(count(&bytes).is_err(), "bits {a} and {b}");
    }
}

#[test]
fn batch_that_ends_anywhere_is_torn_with_or_without_zeros_after_it() {
    let first = batch_of(&["one"]);
    let last = batch_of(&["two", &"x".repeat(300), "four"]);
    // The last byte is a zero, so the batch is whole without it.
    for written in 0..last.len() - 1 {
        for len in [written, (written + last.len()) / 2, last.len(), last.len() + 4_096] {
            let mut torn = last[..written].to_vec();
            torn.resize(len, 0);
            assert_eq!(count(&file(&[&first, &torn])), Ok(1), "{written} of {len} bytes");
        }
    }
}

#[test]
fn missing_sector_is_torn_in_the_last_batch_and_damage_before_it() {
    let long = batch_of(&[&"x".repeat(2_000)]);
    let mut bytes = file(&[&batch_of(&["one"]), &long]);
    bytes[512..1_024].fill(0);
    assert_eq!(count(&bytes), Ok(1));
    bytes.extend(batch_of(&["two"]));
    assert_eq!(count(&bytes), Err(Damage::BytesFollow));
}

#[test]
fn torn_record_that_quotes_a_batch_is_still_torn() {
    let quoted = (0..).map(|n| batch_of(&[&n.to_string()])).find_map(|batch| String::from_utf8(batch).ok());
    let last = batch_of(&[&format!("{} and more", quoted.unwrap())]);
    assert_eq!(count(&file(&[&last[..last.len() - 4]])), Ok(0));
}

#[test]
fn error_says_how_to_go_on() {
    let mut bytes = file(&[&batch_of(&["one"]), &batch_of(&["two"])]);
    bytes[HEADER_LEN + 2] ^= 1;
    let error = read::<Line>(Path::new("home.journal"), &bytes).unwrap_err().to_string();
    for part in ["home.journal: corrupt at byte 32", "On a hub", "On an agent", "docs/operations/restore.md"]
    {
        assert!(error.contains(part), "{error}");
    }
}
