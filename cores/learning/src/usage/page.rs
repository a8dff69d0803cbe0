//! A file of profiles is a row of pages, so that neither writing nor reading holds all of it in memory.
//!
//! ```text
//! page = length u32 | CRC-32 u32 | batch of profiles, `length` bytes; little endian
//! ```

use codeco_protocol::usage::ProfileBatch;
use codeco_protocol::wire::MESSAGE_LEN_MAX;

/// Bytes before a page's batch.
pub const PAGE_HEADER_LEN: usize = 8;

/// Returns the page with `batch`.
#[must_use]
pub fn encode_page(batch: &ProfileBatch) -> Vec<u8> {
    let body = batch.to_bytes();
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&length.to_le_bytes()[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat()
}

/// Returns the number of bytes that follow `header`, or `None` if no page has that many.
#[must_use]
pub fn page_len(header: [u8; PAGE_HEADER_LEN]) -> Option<usize> {
    let length = u32::from_le_bytes(*header.first_chunk()?) as usize;
    (length <= MESSAGE_LEN_MAX).then_some(length)
}

/// Returns the batch of a page, or `None` if it is damaged.
#[must_use]
pub fn decode_page(header: [u8; PAGE_HEADER_LEN], body: &[u8]) -> Option<ProfileBatch> {
    if u32::from_le_bytes(*header.last_chunk()?) != crc32fast::hash(body) {
        return None;
    }
    ProfileBatch::from_bytes(body).ok()
}
