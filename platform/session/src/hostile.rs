//! Fuzzing entry points for this crate's private parsers.

use super::cluster_wire::{LENGTH_LEN, Message, announced_len, are_whole_frames, decode, encode};
use super::frame::{
    ANSWER_HEADER_LEN, Binding, REQUEST_HEADER_LEN, Refusal, decode_answer, decode_request, request_header,
};

/// Body size limit used for fuzzing.
const BODY_MAX: usize = 256;

/// Parses a request, and checks that it re-encodes to the same bytes.
///
/// # Panics
/// If the body exceeds the limit, or the request does not round-trip.
pub fn session_request(bytes: &[u8]) {
    if let Ok(request) = decode_request(bytes.to_vec(), BODY_MAX) {
        assert!(request.body.len() <= BODY_MAX, "a body within its limit");
        let header = request_header(request.binding, request.remaining_ms);
        assert_eq!([&header[..], &request.body].concat(), bytes, "a request is written as it was read");
    }
}

/// Reads an answer.
///
/// # Panics
/// If the body exceeds the limit.
pub fn session_answer(bytes: &[u8]) {
    match decode_answer(bytes.to_vec(), BODY_MAX) {
        Ok(body) => assert!(body.len() <= BODY_MAX && body.len() + ANSWER_HEADER_LEN == bytes.len()),
        Err(Refusal::AnswerTooLarge | Refusal::Malformed) => {}
        Err(refusal) => assert_eq!(bytes.first(), Some(&(refusal as u8)), "a refusal is its byte"),
    }
}

/// Parses frames of ractor_cluster's protocol, complete or not.
///
/// # Panics
/// If a message does not round-trip, or incomplete frames are accepted as complete.
pub fn session_frame(bytes: &[u8]) {
    if are_whole_frames(bytes) && !bytes.is_empty() {
        let len = announced_len(bytes).and_then(|len| usize::try_from(len).ok());
        assert!(len.is_some_and(|len| len + LENGTH_LEN <= bytes.len()), "the first frame is there");
    }
    // Try the input both as a bare payload and as a frame with its length prefix.
    for payload in [Some(bytes), bytes.get(LENGTH_LEN..)].into_iter().flatten() {
        let Some(message) = decode(payload) else { continue };
        let content = match message {
            Message::Call { content: what, .. }
            | Message::Cast { content: what, .. }
            | Message::Reply { content: what, .. } => what,
        };
        let reencoded = encode(message, &[content], "Call");
        assert_eq!(decode(&reencoded[LENGTH_LEN..]), Some(message), "a message is written as it was read");
    }
}

/// Returns seeds for fuzzing: a request, an answer, and a frame with the request in it.
#[must_use]
pub fn samples(body: &[u8]) -> [Vec<u8>; 3] {
    // Binding, remaining milliseconds, process number and tag are arbitrary. The answer's first byte, 0, is
    // the status for success.
    let header = request_header(Binding([7; Binding::LEN]), 1_000);
    assert_eq!(header.len(), REQUEST_HEADER_LEN);
    let request = [&header[..], body].concat();
    let frame = encode(Message::Call { to: 300, tag: 5, content: &[] }, &[&request], "Call");
    [request, [&[0], body].concat(), frame]
}
