//! Encoding and decoding of messages. This is the only module that runs bincode.
//!
//! A frame is an envelope of eight bytes, little endian, followed by the message:
//!
//! ```text
//! kind u16 | flags u16 | length u32 | message (bincode 2, standard configuration), `length` bytes
//! ```
//!
//! All input may be hostile, so the envelope is checked before anything is allocated or decoded: the kind
//! must be the expected one, no unknown flag may be set, and the length must be within that kind's limit. The
//! decoder runs under a memory limit, and trailing bytes are an error. Kinds are append-only: a number always
//! means the same message.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use bincode::{Decode, Encode};

/// Length of the envelope, in bytes.
pub const ENVELOPE_LEN: usize = 8;

/// Upper bound in bytes for the size limit of any kind. Larger data is sent in pieces.
pub const MESSAGE_LEN_MAX: usize = 1 << 20;

/// Flags this version understands: none yet.
const KNOWN_FLAGS: u16 = 0;

/// The kinds of this crate's own messages. Append only; never reuse a number.
pub mod kinds {
    /// First message of a connection, from the side that dialled.
    pub const HELLO: u16 = 1;
    /// Answer to [`HELLO`].
    pub const WELCOME: u16 = 2;
    /// Request to become a member.
    pub const JOIN_REQUEST: u16 = 3;
    /// Answer to [`JOIN_REQUEST`].
    pub const JOIN_REPLY: u16 = 4;
    /// Content of a join token (never on the wire, but encoded the same way).
    pub const JOIN_TOKEN: u16 = 5;
    /// Request for a fresh certificate.
    pub const RENEW_REQUEST: u16 = 6;
    /// Answer to [`RENEW_REQUEST`].
    pub const RENEW_REPLY: u16 = 7;
    /// The trust list (inside [`SIGNED_TRUST`]).
    pub const TRUST_LIST: u16 = 8;
    /// The trust list with its signatures.
    pub const SIGNED_TRUST: u16 = 9;
    /// The start time of a member's life; follows [`HELLO`] and [`WELCOME`].
    pub const LIFE: u16 = 10;
    /// The fleet's rules or its classes of sources, with the authority's signature.
    pub const SIGNED_DOCUMENT: u16 = 11;
    /// A list of extensions (inside another value).
    pub const EXTENSIONS: u16 = 12;
    /// A member's wall clock; follows [`LIFE`].
    pub const CLOCK: u16 = 13;
}

/// Bytes that are forwarded without being decoded, such as another member's records. They may contain an
/// application's secrets, so `Debug` prints only their length and a checksum.
#[derive(Clone, PartialEq, Eq, Hash, Default, Encode, Decode)]
pub struct Opaque(pub Vec<u8>);

impl fmt::Debug for Opaque {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // FNV-1a, so that the output is the same on every machine and in every run.
        let sum = self
            .0
            .iter()
            .fold(0x811c_9dc5_u32, |sum, byte| (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193));
        write!(f, "({} bytes, sum {sum:08x})", self.0.len())
    }
}

impl From<Vec<u8>> for Opaque {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl Deref for Opaque {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

/// A message that may cross the wire.
///
/// The type MUST NOT nest without a bound and MUST NOT contain collections of zero-sized elements: the
/// decoder only limits memory, and neither of these counts against that limit.
pub trait WireMessage: Encode + Decode<()> {
    /// Number of this kind of message. Append-only over the life of the project.
    const KIND: u16;
    /// Longest encoded message accepted, in bytes without envelope; at most [`MESSAGE_LEN_MAX`].
    const MAX_LEN: usize;

    /// Encodes the message without its envelope. Implemented by [`codec!`](crate::codec!), like `from_body`.
    ///
    /// # Errors
    /// [`WireError::Unencodable`].
    fn to_body(&self) -> Result<Vec<u8>, WireError>;

    /// Decodes a message that must fill `body` exactly.
    ///
    /// # Errors
    /// [`WireError::Undecodable`], [`WireError::Trailing`].
    fn from_body(body: &[u8]) -> Result<Self, WireError>;
}

/// Implements the codec methods inside a [`WireMessage`] `impl`. They are not generic, so they are compiled
/// once with the message instead of in every crate that sends or receives it.
#[macro_export]
macro_rules! codec {
    () => {
        fn to_body(&self) -> Result<Vec<u8>, $crate::wire::WireError> {
            $crate::wire::encode_body(self)
        }

        fn from_body(body: &[u8]) -> Result<Self, $crate::wire::WireError> {
            $crate::wire::decode_body(body)
        }
    };
}

/// Error from encoding, decoding, sending or receiving a message.
///
/// Decoding has no side effect. After an error on a stream, the stream is useless: reset it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// Longer than this kind of message may be. Nothing was decoded or sent.
    #[error("message of kind {kind} has {len} bytes, but at most {max} are allowed")]
    TooLong {
        /// Kind of message.
        kind: u16,
        /// Length claimed or encoded.
        len: usize,
        /// The limit.
        max: usize,
    },
    /// Fewer bytes than the envelope specifies, or an incomplete envelope.
    #[error("frame is cut off: {found} bytes where {expected} were expected")]
    Truncated {
        /// Bytes found.
        found: usize,
        /// Bytes needed.
        expected: usize,
    },
    /// More bytes than the envelope or the message accounts for.
    #[error("{count} bytes are left over after a message of kind {kind}")]
    Trailing {
        /// Kind of message.
        kind: u16,
        /// Bytes left over.
        count: usize,
    },
    /// Another kind of message than expected here.
    #[error("message of kind {found} where kind {expected} was expected")]
    WrongKind {
        /// Kind found.
        found: u16,
        /// Kind expected.
        expected: u16,
    },
    /// A flag is set that this version does not know.
    #[error(
        "message of kind {kind} has unknown flags {flags:#06x}: the sender is newer than this version allows"
    )]
    UnknownFlags {
        /// Kind of message.
        kind: u16,
        /// All flags found.
        flags: u16,
    },
    /// The content does not fit the type.
    #[error("message of kind {kind} cannot be decoded: {detail}")]
    Undecodable {
        /// Kind of message.
        kind: u16,
        /// The decoder's error message.
        detail: String,
    },
    /// A message of ours could not be encoded: a bug.
    #[error("message of kind {kind} cannot be encoded (this is a bug): {detail}")]
    Unencodable {
        /// Kind of message.
        kind: u16,
        /// The encoder's error message.
        detail: String,
    },
    /// The stream ended cleanly before a frame began.
    #[error("the stream ended before a message of kind {kind} began")]
    Ended {
        /// Kind of message that was expected.
        kind: u16,
    },
    /// Not sent or received in time.
    #[error("message of kind {kind} did not get through within {} ms", deadline.as_millis())]
    Deadline {
        /// Kind of message.
        kind: u16,
        /// The time allowed.
        deadline: Duration,
    },
    /// The stream or its connection failed.
    #[error("stream failed while a message of kind {kind} was under way: {detail}")]
    Stream {
        /// Kind of message.
        kind: u16,
        /// The transport's error message.
        detail: String,
    },
}

/// Encodes `message` with its envelope.
///
/// # Errors
/// [`WireError::TooLong`] if the message exceeds its own limit, [`WireError::Unencodable`] on a bug.
pub fn encode<M: WireMessage>(message: &M) -> Result<Vec<u8>, WireError> {
    const { assert!(M::MAX_LEN <= MESSAGE_LEN_MAX, "no message may allow more than MESSAGE_LEN_MAX") };
    let body = message.to_body()?;
    let too_long = WireError::TooLong { kind: M::KIND, len: body.len(), max: M::MAX_LEN };
    let Ok(len) = u32::try_from(body.len()) else { return Err(too_long) };
    if body.len() > M::MAX_LEN {
        return Err(too_long);
    }
    let mut frame = Vec::with_capacity(ENVELOPE_LEN + body.len());
    frame.extend_from_slice(&M::KIND.to_le_bytes());
    frame.extend_from_slice(&0_u16.to_le_bytes());
    frame.extend_from_slice(&len.to_le_bytes());
    frame.extend_from_slice(&body);
    Ok(frame)
}

/// Decodes exactly one frame: the whole of `frame`, nothing less and nothing more.
///
/// # Errors
/// A [`WireError`] that describes the problem with the bytes.
pub fn decode<M: WireMessage>(frame: &[u8]) -> Result<M, WireError> {
    let len = check_envelope::<M>(frame)?;
    let body = &frame[ENVELOPE_LEN..];
    if body.len() < len {
        return Err(WireError::Truncated { found: frame.len(), expected: ENVELOPE_LEN + len });
    }
    if body.len() > len {
        return Err(WireError::Trailing { kind: M::KIND, count: body.len() - len });
    }
    M::from_body(body)
}

/// The kind a frame claims to be, for receivers that expect one of several. Nothing else is checked.
///
/// # Errors
/// [`WireError::Truncated`] if there is no envelope.
pub fn kind_of(frame: &[u8]) -> Result<u16, WireError> {
    let (envelope, _) = split_envelope(frame)?;
    Ok(u16::from_le_bytes([envelope[0], envelope[1]]))
}

fn split_envelope(frame: &[u8]) -> Result<(&[u8; ENVELOPE_LEN], &[u8]), WireError> {
    frame.split_first_chunk().ok_or(WireError::Truncated { found: frame.len(), expected: ENVELOPE_LEN })
}

/// Validates the envelope and returns the length of the message.
///
/// # Errors
/// The [`WireError`] that names the fault in the envelope.
pub fn check_envelope<M: WireMessage>(frame: &[u8]) -> Result<usize, WireError> {
    let ([k0, k1, f0, f1, l0, l1, l2, l3], _) = split_envelope(frame)?;
    let kind = u16::from_le_bytes([*k0, *k1]);
    let flags = u16::from_le_bytes([*f0, *f1]);
    if kind != M::KIND {
        return Err(WireError::WrongKind { found: kind, expected: M::KIND });
    }
    if flags & !KNOWN_FLAGS != 0 {
        return Err(WireError::UnknownFlags { kind, flags });
    }
    let len = usize::try_from(u32::from_le_bytes([*l0, *l1, *l2, *l3])).unwrap_or(usize::MAX);
    if len > M::MAX_LEN {
        return Err(WireError::TooLong { kind, len, max: M::MAX_LEN });
    }
    Ok(len)
}

/// For [`codec!`](crate::codec!) only.
#[doc(hidden)]
pub fn encode_body<M: WireMessage>(message: &M) -> Result<Vec<u8>, WireError> {
    bincode::encode_to_vec(message, bincode::config::standard())
        .map_err(|e| WireError::Unencodable { kind: M::KIND, detail: e.to_string() })
}

/// For [`codec!`](crate::codec!) only.
///
/// The decoder's limit is on the memory of decoded values, not on the bytes read: a one-byte varint counts as
/// the number's full width. A limit of 32 times the message's length admits every honest message, and bounds
/// the allocation that a false inner length can cause.
///
/// The limit must be a const parameter, so messages fall into three size classes. The conditions are `const`,
/// so that each message's decoder is compiled for its own class only.
#[doc(hidden)]
pub fn decode_body<M: WireMessage>(body: &[u8]) -> Result<M, WireError> {
    const MEMORY_PER_BYTE: usize = 32;
    const SMALL: usize = 4 << 10;
    const MEDIUM: usize = 64 << 10;
    let config = bincode::config::standard();
    let decoded = if const { M::MAX_LEN <= SMALL } {
        bincode::decode_from_slice(body, config.with_limit::<{ SMALL * MEMORY_PER_BYTE }>())
    } else if const { M::MAX_LEN <= MEDIUM } {
        bincode::decode_from_slice(body, config.with_limit::<{ MEDIUM * MEMORY_PER_BYTE }>())
    } else {
        bincode::decode_from_slice(body, config.with_limit::<{ MESSAGE_LEN_MAX * MEMORY_PER_BYTE }>())
    };
    let (message, read): (M, usize) =
        decoded.map_err(|e| WireError::Undecodable { kind: M::KIND, detail: e.to_string() })?;
    if read != body.len() {
        return Err(WireError::Trailing { kind: M::KIND, count: body.len() - read });
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ids::{ClusterName, Identity, MemberId, Role};

    #[derive(Debug, Clone, PartialEq, Encode, Decode)]
    struct Greeting {
        number: u64,
        words: Vec<String>,
        from: Option<Identity>,
    }

    impl WireMessage for Greeting {
        const KIND: u16 = 0x0102;
        const MAX_LEN: usize = 64;
        crate::codec!();
    }

    fn greeting() -> Greeting {
        Greeting { number: 300, words: vec!["hi".into(), "ho".into()], from: None }
    }

    fn node() -> Identity {
        Identity { role: Role::Node(ClusterName::new("c1").unwrap()), id: MemberId(7) }
    }

    #[test]
    fn envelope_has_the_golden_bytes_of_version_one() {
        let frame = encode(&greeting()).unwrap();
        let golden = [
            0x02, 0x01, // kind
            0x00, 0x00, // flags
            0x0b, 0x00, 0x00, 0x00, // length
            0xfb, 0x2c, 0x01, // number 300
            0x02, 0x02, b'h', b'i', 0x02, b'h', b'o', // words
            0x00, // from nobody
        ];
        assert_eq!(frame, golden);
        assert_eq!(decode::<Greeting>(&golden).unwrap(), greeting());
        assert_eq!(kind_of(&golden), Ok(0x0102));
    }

    #[test]
    fn identity_round_trips() {
        let message = Greeting { from: Some(node()), ..greeting() };
        assert_eq!(decode::<Greeting>(&encode(&message).unwrap()).unwrap(), message);
    }

    #[test]
    fn oversized_message_is_refused_by_sender_and_receiver() {
        let long = Greeting { words: vec!["x".repeat(100)], ..greeting() };
        assert!(matches!(encode(&long), Err(WireError::TooLong { max: 64, .. })));

        let mut false_length = encode(&greeting()).unwrap();
        false_length[4..8].copy_from_slice(&u32::MAX.to_le_bytes());
        let error = decode::<Greeting>(&false_length).unwrap_err();
        assert_eq!(error, WireError::TooLong { kind: 0x0102, len: u32::MAX as usize, max: 64 });
        assert!(error.to_string().contains("at most 64"), "{error}");
    }

    #[test]
    fn vector_that_claims_a_huge_length_is_refused_without_allocating_it() {
        // The body is `number` = 1, then the length of `words`: the varint marker 0xfd and 2^60. The frame
        // starts with kind, flags and length.
        let body = [&[0x01, 0xfd][..], &(1_u64 << 60).to_le_bytes()].concat();
        let mut frame = vec![0x02, 0x01, 0, 0, u8::try_from(body.len()).unwrap(), 0, 0, 0];
        frame.extend(body);
        assert!(matches!(decode::<Greeting>(&frame), Err(WireError::Undecodable { .. })));
    }

    #[test]
    fn frame_with_another_kind_or_unknown_flags_is_refused() {
        let good = encode(&greeting()).unwrap();
        // In the envelope, bytes 0 and 1 are the kind, 2 and 3 the flags, and 4 to 7 the length.
        let mut other_kind = good.clone();
        other_kind[0] = 3;
        assert_eq!(
            decode::<Greeting>(&other_kind),
            Err(WireError::WrongKind { found: 0x0103, expected: 0x0102 })
        );
        let mut flagged = good;
        flagged[3] = 0x80;
        assert_eq!(
            decode::<Greeting>(&flagged),
            Err(WireError::UnknownFlags { kind: 0x0102, flags: 0x8000 })
        );
    }

    #[test]
    fn frame_with_too_few_or_too_many_bytes_is_refused() {
        let good = encode(&greeting()).unwrap();
        for cut in 0..good.len() {
            assert!(matches!(decode::<Greeting>(&good[..cut]), Err(WireError::Truncated { .. })), "{cut}");
        }
        let mut after_frame = good.clone();
        after_frame.push(0);
        assert_eq!(decode::<Greeting>(&after_frame), Err(WireError::Trailing { kind: 0x0102, count: 1 }));
        let mut within_frame = good;
        within_frame.push(0);
        // Byte 4 is the low byte of the length, which now covers the extra byte.
        within_frame[4] += 1;
        assert_eq!(decode::<Greeting>(&within_frame), Err(WireError::Trailing { kind: 0x0102, count: 1 }));
    }

    proptest! {
        #[test]
        fn garbage_is_refused_or_round_trips(
            bytes in proptest::collection::vec(any::<u8>(), 0..80),
            has_envelope in any::<bool>(),
        ) {
            let frame = if has_envelope {
                let len = u32::try_from(bytes.len()).unwrap();
                [&[0x02, 0x01, 0, 0][..], &len.to_le_bytes(), &bytes].concat()
            } else {
                bytes
            };
            if let Ok(message) = decode::<Greeting>(&frame) {
                let again = encode(&message).unwrap();
                prop_assert_eq!(decode::<Greeting>(&again).unwrap(), message);
            }
        }
    }
}
