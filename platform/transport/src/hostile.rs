//! Fuzzing entry points for this crate's private parsers. For `codeco-fuzz` only.

pub use crate::hello::hello;
use crate::identity::TokenBook;
pub use crate::pulse::pulse;
pub use crate::relay::hostile::{relayed, relayed_sample};
pub use crate::trunk::frame::trunk_datagrams;

/// Parses a join token file and returns the number of tokens.
///
/// # Errors
/// Returns a description of the parse error.
pub fn token_book(content: &[u8]) -> Result<usize, String> {
    TokenBook::count_tokens(content)
}
