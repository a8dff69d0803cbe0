//! Framing between agent and guard: a four-byte little-endian length, followed by one bincode message.

use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use bincode::{Decode, Encode};

/// Maximum size of a message, in bytes.
pub(crate) const FRAME_LEN_MAX: usize = 1024 * 1024;
/// Size of the length prefix, in bytes.
pub(crate) const HEADER_LEN: usize = 4;

/// An error in encoding or decoding a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    /// The message, or its announced length, exceeds the limit.
    #[error("a message of {found} bytes is beyond the limit of {FRAME_LEN_MAX}")]
    TooLarge {
        /// Size in bytes.
        found: usize,
    },
    /// The bytes are not a valid message.
    #[error("a message cannot be decoded: {0}")]
    Malformed(String),
}

fn config() -> Configuration<LittleEndian, Fixint, Limit<FRAME_LEN_MAX>> {
    bincode::config::standard().with_fixed_int_encoding().with_limit::<FRAME_LEN_MAX>()
}

/// Encodes a message with its length prefix.
pub(crate) fn encode<T: Encode>(message: &T) -> Result<Vec<u8>, CodecError> {
    let mut frame = vec![0; HEADER_LEN];
    bincode::encode_into_std_write(message, &mut frame, config())
        .map_err(|error| CodecError::Malformed(error.to_string()))?;
    let len = frame.len() - HEADER_LEN;
    let header = u32::try_from(len).ok().filter(|_| len <= FRAME_LEN_MAX);
    let header = header.ok_or(CodecError::TooLarge { found: len })?;
    frame[..HEADER_LEN].copy_from_slice(&header.to_le_bytes());
    Ok(frame)
}

/// Removes and decodes the first message in `buffer`. Returns `None` if it is incomplete.
pub(crate) fn decode<T: Decode<()>>(buffer: &mut Vec<u8>) -> Result<Option<T>, CodecError> {
    let Some(header) = buffer.first_chunk::<HEADER_LEN>() else { return Ok(None) };
    let len = usize::try_from(u32::from_le_bytes(*header)).unwrap_or(usize::MAX);
    if len > FRAME_LEN_MAX {
        return Err(CodecError::TooLarge { found: len });
    }
    let Some(body) = buffer.get(HEADER_LEN..HEADER_LEN + len) else { return Ok(None) };
    let (message, used) = bincode::decode_from_slice(body, config())
        .map_err(|error| CodecError::Malformed(error.to_string()))?;
    if used != len {
        return Err(CodecError::Malformed(format!("{} bytes are left over", len - used)));
    }
    buffer.drain(..HEADER_LEN + len);
    Ok(Some(message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::messages::{FromGuard, Request, RequestBody};

    fn lease(id: u64) -> Request {
        Request { id, body: RequestBody::ExtendLease { until: codeco_protocol::units::BootTime(7) } }
    }

    #[test]
    fn frame_is_decoded_only_when_complete() {
        let frame = encode(&lease(1)).unwrap();
        let mut buffer = Vec::new();
        for byte in &frame[..frame.len() - 1] {
            buffer.push(*byte);
            assert_eq!(decode::<Request>(&mut buffer).unwrap(), None);
        }
        buffer.push(frame[frame.len() - 1]);
        assert_eq!(decode::<Request>(&mut buffer).unwrap(), Some(lease(1)));
        assert!(buffer.is_empty());
    }

    #[test]
    fn oversized_frame_is_refused_by_its_header() {
        let mut buffer = u32::MAX.to_le_bytes().to_vec();
        assert!(matches!(decode::<Request>(&mut buffer), Err(CodecError::TooLarge { .. })));
    }

    #[test]
    fn frame_with_garbage_or_left_over_bytes_is_refused() {
        // A length prefix of 8, followed by eight bytes that are no message.
        let mut garbage = vec![8, 0, 0, 0, 255, 255, 255, 255, 255, 255, 255, 255];
        assert!(matches!(decode::<FromGuard>(&mut garbage), Err(CodecError::Malformed(_))));
        // A valid message with one extra byte, which the length prefix includes.
        let mut frame = encode(&lease(1)).unwrap();
        frame.push(0);
        let len = u32::try_from(frame.len() - HEADER_LEN).unwrap();
        frame[..HEADER_LEN].copy_from_slice(&len.to_le_bytes());
        assert!(matches!(decode::<Request>(&mut frame), Err(CodecError::Malformed(_))));
    }
}
