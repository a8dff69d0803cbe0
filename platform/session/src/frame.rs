//! Requests and answers as bytes.
//!
//! A request is `version (1) | binding (16) | remaining time in ms, big endian (4) | body`, with sizes in
//! bytes. The binding is a secret that ties it to one connection. An answer is `status (1) | body`, where
//! status 0 is the handler's answer and anything else a [`Refusal`] without body.
//!
//! Only the fixed fields are encoded here, by hand; the body is left to the wire module and the handler.

use std::fmt;

const VERSION: u8 = 1;
const BINDING_AT: usize = 1;
const DEADLINE_AT: usize = BINDING_AT + Binding::LEN;

/// Length of a request's header.
pub(super) const REQUEST_HEADER_LEN: usize = DEADLINE_AT + 4;
/// Length of an answer's header.
pub(super) const ANSWER_HEADER_LEN: usize = 1;

const ANSWER_OK: u8 = 0;

/// 16 secret bytes that the two ends of one connection share, from its TLS exporter.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Binding(pub [u8; Self::LEN]);

impl Binding {
    /// Length in bytes.
    pub const LEN: usize = 16;
}

impl fmt::Debug for Binding {
    /// Does not reveal the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Binding(…)")
    }
}

/// The reason why the peer did not handle a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[repr(u8)]
pub enum Refusal {
    /// The peer has no live session with the request's binding.
    #[error("it has no live session with the binding of this request")]
    UnknownBinding = 1,
    /// The request is malformed, or of a version that the peer does not support.
    #[error("it could not read the request")]
    Malformed = 2,
    /// The body is larger than the peer allows.
    #[error("the request is larger than it allows")]
    TooLarge = 3,
    /// The deadline passed before the peer had an answer.
    #[error("the request's deadline passed")]
    TooLate = 4,
    /// The peer is at its limit of concurrent requests from this process.
    #[error("it has too many requests in flight")]
    Busy = 5,
    /// The peer's handler panicked; the request may have had an effect.
    #[error("its handler failed")]
    HandlerFailed = 6,
    /// The answer was larger than allowed; the request has taken effect.
    #[error("its answer was larger than allowed")]
    AnswerTooLarge = 7,
}

impl Refusal {
    const ALL: [Self; 7] = [
        Self::UnknownBinding,
        Self::Malformed,
        Self::TooLarge,
        Self::TooLate,
        Self::Busy,
        Self::HandlerFailed,
        Self::AnswerTooLarge,
    ];
}

/// A request whose header has been parsed and removed from the body.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) binding: Binding,
    pub(super) remaining_ms: u32,
    pub(super) body: Vec<u8>,
}

/// Returns the header of a request.
pub(super) fn request_header(binding: Binding, remaining_ms: u32) -> [u8; REQUEST_HEADER_LEN] {
    let mut header = [0; REQUEST_HEADER_LEN];
    header[0] = VERSION;
    header[BINDING_AT..DEADLINE_AT].copy_from_slice(&binding.0);
    header[DEADLINE_AT..].copy_from_slice(&remaining_ms.to_be_bytes());
    header
}

pub(super) fn decode_request(mut bytes: Vec<u8>, body_len_max: usize) -> Result<Request, Refusal> {
    let header: &[u8; REQUEST_HEADER_LEN] = bytes.first_chunk().ok_or(Refusal::Malformed)?;
    let (version, rest) = (header[0], &header[BINDING_AT..]);
    let (binding, remaining) = rest.split_first_chunk().ok_or(Refusal::Malformed)?;
    let remaining_ms = u32::from_be_bytes(*remaining.first_chunk().ok_or(Refusal::Malformed)?);
    let binding = Binding(*binding);
    if version != VERSION {
        return Err(Refusal::Malformed);
    }
    if bytes.len() - REQUEST_HEADER_LEN > body_len_max {
        return Err(Refusal::TooLarge);
    }
    bytes.drain(..REQUEST_HEADER_LEN);
    Ok(Request { binding, remaining_ms, body: bytes })
}

/// Status and body of an answer.
pub(super) fn answer_parts(answer: &Result<Vec<u8>, Refusal>) -> (u8, &[u8]) {
    match answer {
        Ok(body) => (ANSWER_OK, body),
        Err(refusal) => (*refusal as u8, &[]),
    }
}

/// Decodes an answer. An invalid one, from a peer that violates the protocol, yields [`Refusal::Malformed`].
pub(super) fn decode_answer(mut bytes: Vec<u8>, body_len_max: usize) -> Result<Vec<u8>, Refusal> {
    match bytes.first() {
        Some(&ANSWER_OK) if bytes.len() - ANSWER_HEADER_LEN > body_len_max => Err(Refusal::AnswerTooLarge),
        Some(&ANSWER_OK) => {
            bytes.remove(0);
            Ok(bytes)
        }
        Some(status) => {
            Err(Refusal::ALL.into_iter().find(|r| *r as u8 == *status).unwrap_or(Refusal::Malformed))
        }
        None => Err(Refusal::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::any;
    use proptest::{prop_assert, prop_assert_eq, proptest};

    use super::*;

    fn encode_request(binding: Binding, remaining_ms: u32, body: &[u8]) -> Vec<u8> {
        [&request_header(binding, remaining_ms), body].concat()
    }

    fn encode_answer(answer: &Result<Vec<u8>, Refusal>) -> Vec<u8> {
        let (status, body) = answer_parts(answer);
        [&[status], body].concat()
    }

    const BINDING: Binding = Binding([7; 16]);

    #[test]
    fn request_layout_is_fixed() {
        let bytes = encode_request(BINDING, 0x0102_0304, b"ab");
        let golden = [&[1][..], &[7; 16], &[1, 2, 3, 4], b"ab"].concat();
        assert_eq!(bytes, golden);
        let request = decode_request(bytes, 2).unwrap();
        assert_eq!((request.binding, request.remaining_ms), (BINDING, 0x0102_0304));
        assert_eq!(request.body, b"ab");
    }

    #[test]
    fn oversized_truncated_and_wrong_version_requests_are_refused() {
        let good = encode_request(BINDING, 5, b"abc");
        // The last argument is the limit on the body. Twenty bytes are one short of a header; byte 0 is the
        // version.
        assert_eq!(decode_request(good.clone(), 2), Err(Refusal::TooLarge));
        assert_eq!(decode_request(good[..20].to_vec(), 10), Err(Refusal::Malformed));
        let mut other = good;
        other[0] = 2;
        assert_eq!(decode_request(other, 10), Err(Refusal::Malformed));
    }

    #[test]
    fn answers_round_trip() {
        // The limit on the body is one byte. No refusal has the status 99.
        assert_eq!(decode_answer(encode_answer(&Ok(b"x".to_vec())), 1), Ok(b"x".to_vec()));
        assert_eq!(decode_answer(encode_answer(&Ok(b"xy".to_vec())), 1), Err(Refusal::AnswerTooLarge));
        for refusal in Refusal::ALL {
            assert_eq!(decode_answer(encode_answer(&Err(refusal)), 1), Err(refusal));
        }
        assert_eq!(decode_answer(vec![99], 1), Err(Refusal::Malformed));
        assert_eq!(decode_answer(vec![], 1), Err(Refusal::Malformed));
    }

    #[test]
    fn binding_does_not_show_in_logs() {
        assert!(!format!("{BINDING:?}").contains('7'));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_without_panic(bytes: Vec<u8>, limit in 0_usize..64) {
            let length = bytes.len();
            if let Ok(request) = decode_request(bytes.clone(), limit) {
                prop_assert!(request.body.len() <= limit);
                prop_assert_eq!(request.body.len() + REQUEST_HEADER_LEN, length);
            }
            if let Ok(body) = decode_answer(bytes, limit) {
                prop_assert!(body.len() <= limit);
            }
        }

        #[test]
        fn any_request_round_trips(
            binding in any::<[u8; 16]>(), remaining_ms: u32, body: Vec<u8>,
        ) {
            let bytes = encode_request(Binding(binding), remaining_ms, &body);
            let expected = Request { binding: Binding(binding), remaining_ms, body };
            prop_assert_eq!(decode_request(bytes, 10_000), Ok(expected));
        }
    }
}
