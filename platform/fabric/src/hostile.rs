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

/// Returns the records of a tunnel that are read before its end or its first error.
#[must_use]
pub fn tunnel_records(mut stream: &[u8]) -> Vec<codeco_protocol::tunnel::Record> {
    let next = || futures::executor::block_on(crate::tunnel::read_record(&mut stream)).ok().flatten();
    std::iter::from_fn(next).collect()
}

/// Returns the number of bytes in the messages that are read from a server's WebSocket.
#[cfg(feature = "kubernetes")]
#[must_use]
pub fn websocket_payload_len(mut stream: &[u8]) -> usize {
    use crate::kubernetes::websocket::{Incoming, Messages};
    let mut messages = Messages::default();
    let next = || match futures::executor::block_on(messages.next(&mut stream)) {
        Ok(Incoming::Message(payload) | Incoming::Ping(payload)) => Some(payload.len()),
        Ok(Incoming::Close) | Err(_) => None,
    };
    std::iter::from_fn(next).sum()
}
