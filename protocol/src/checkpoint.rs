//! Checkpoint hand-over: a copy of a replica leaves its successor a reference to its state, never the state
//! itself.
//!
//! Applies only to `fence` replicas, because «the previous copy» is undefined if two may run at once. The
//! reference reaches the node in the workload's specification, and the copy as environment variables.
//!
//! A reference can be late or lost. An unreachable node delivers it on return, and later copies in that
//! cluster get it marked as not fresh. On Kubernetes it is the pod's termination message, so it is lost if
//! the agent is down when the pod ends, or if a user deletes the pod. If several containers leave one, the
//! first by name wins.

use std::fmt;
use std::sync::Arc;

use bincode::{Decode, Encode};

use crate::workload::WorkloadSpec;

/// Variable with the reference that an earlier copy has left.
pub const ENV_CHECKPOINT: &str = "CODECO_CHECKPOINT";
/// Variable that is `true` if the most recent copy left the reference, and `false` if another copy has run
/// since.
pub const ENV_CHECKPOINT_FRESH: &str = "CODECO_CHECKPOINT_FRESH";
/// Variable with the path of the file to which a copy writes its reference when it exits.
pub const ENV_CHECKPOINT_FILE: &str = "CODECO_CHECKPOINT_FILE";
/// Longest reference, in bytes.
pub const REFERENCE_BYTES_MAX: usize = 1_024;

/// The application-defined location of a checkpoint, such as a URL, version or number. UTF-8 without NUL, 1
/// to [`REFERENCE_BYTES_MAX`] bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode)]
pub struct Reference(Arc<str>);

/// The reason why a reference is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReferenceError {
    /// The reference is empty.
    #[error("it is empty")]
    Empty,
    /// More than [`REFERENCE_BYTES_MAX`].
    #[error(
        "it is longer than {REFERENCE_BYTES_MAX} bytes: leave a reference to the state, not the state itself"
    )]
    TooLong,
    /// Invalid UTF-8 at this offset.
    #[error("byte {0} is not UTF-8")]
    NotUtf8(usize),
    /// A NUL byte at this offset; environment variables cannot contain one.
    #[error("byte {0} is NUL")]
    Nul(usize),
}

impl Reference {
    /// Parses the bytes that a process wrote, ignoring trailing line endings.
    ///
    /// # Errors
    /// [`ReferenceError`].
    pub fn read(bytes: &[u8]) -> Result<Self, ReferenceError> {
        let len = bytes.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r')).map_or(0, |last| last + 1);
        let bytes = &bytes[..len];
        if bytes.is_empty() {
            return Err(ReferenceError::Empty);
        }
        if bytes.len() > REFERENCE_BYTES_MAX {
            return Err(ReferenceError::TooLong);
        }
        if let Some(at) = bytes.iter().position(|byte| *byte == 0) {
            return Err(ReferenceError::Nul(at));
        }
        let text =
            std::str::from_utf8(bytes).map_err(|error| ReferenceError::NotUtf8(error.valid_up_to()))?;
        Ok(Self(text.into()))
    }

    /// Returns the reference as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Prints only the length, because the reference may be a secret such as a signed URL.
impl fmt::Debug for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Reference({} bytes)", self.0.len())
    }
}

impl<C> Decode<C> for Reference {
    fn decode<D: bincode::de::Decoder<Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, bincode::error::DecodeError> {
        let text = String::decode(decoder)?;
        Self::read(text.as_bytes()).map_err(|e| bincode::error::DecodeError::OtherString(e.to_string()))
    }
}

impl<'de, C> bincode::BorrowDecode<'de, C> for Reference {
    fn borrow_decode<D: bincode::de::BorrowDecoder<'de, Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, bincode::error::DecodeError> {
        <Self as Decode<C>>::decode(decoder)
    }
}

/// The checkpoint passed to the next copy.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Checkpoint {
    /// The last reference that is known.
    pub reference: Reference,
    /// True if the most recent copy left the reference. Otherwise, state written since may be missing.
    pub fresh: bool,
}

impl WorkloadSpec {
    /// Marks the checkpoint as not fresh, because a copy has run since it was written.
    pub fn mark_checkpoint_stale(&mut self) {
        if let Some(checkpoint) = &mut self.checkpoint {
            checkpoint.fresh = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_must_be_short_utf8_without_nul() {
        let read = |bytes: &[u8]| Reference::read(bytes).map(|reference| reference.as_str().to_owned());
        assert_eq!(read(b"s3://b/k?v=7\r\n"), Ok("s3://b/k?v=7".into()));
        assert_eq!(read(b"two\nlines\n"), Ok("two\nlines".into()));
        assert_eq!(read(b"\n"), Err(ReferenceError::Empty));
        assert_eq!(read(&[b'x'; REFERENCE_BYTES_MAX]).map(|text| text.len()), Ok(REFERENCE_BYTES_MAX));
        assert_eq!(read(&[b'x'; REFERENCE_BYTES_MAX + 1]), Err(ReferenceError::TooLong));
        assert_eq!(read(b"ab\xff"), Err(ReferenceError::NotUtf8(2)));
        assert_eq!(read(b"a\0b"), Err(ReferenceError::Nul(1)));
        // A reference from the wire is validated like one from a file.
        let config = bincode::config::standard();
        let bytes = bincode::encode_to_vec("x".repeat(2_000), config).unwrap();
        assert!(bincode::decode_from_slice::<Reference, _>(&bytes, config).is_err());
    }
}
