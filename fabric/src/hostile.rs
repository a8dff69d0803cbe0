//! Entry points that expose this crate's private parsers to `codeco-fuzz`. Not for any other use.

use std::path::Path;

use codeco_protocol::journal as format;
use codeco_protocol::journal::JournalError;
use codeco_protocol::wire::WireMessage;
pub use codeco_session::hostile::{
    samples as session_samples, session_answer, session_frame, session_request,
};

/// Returns the records of a journal with this content, and the length of its valid part.
///
/// # Errors
/// [`JournalError`].
pub fn journal<R: WireMessage>(content: &[u8]) -> Result<(Vec<R>, u64), JournalError> {
    format::read(Path::new("journal"), content)
}
