//! The regular expressions of `matches`.
//!
//! The interpreter's own function compiles its pattern anew for each item, with a limit of 10 MB. Here a pattern is a
//! literal, is compiled once, and is small.

use regex::bytes::{Regex, RegexBuilder};

/// Maximum number of patterns of a query.
pub(super) const PATTERNS_MAX: usize = 8;
/// Longest text that is searched. A search takes up to its length times the size of the pattern, uninterrupted.
pub(super) const SUBJECT_BYTES_MAX: usize = 2_048;
/// Largest compiled pattern, and largest cache of its searches.
const COMPILED_BYTES_MAX: usize = 16 << 10;
const CACHE_BYTES_MAX: usize = 256 << 10;

/// Compiles a pattern over bytes. The error is the problem in words.
pub(super) fn compile(pattern: &str) -> Result<Regex, String> {
    // The classes of Unicode are expanded and folded before any limit on size applies. The flag `x` allows spaces
    // that would hide a `u`. RE2, whose syntax CEL prescribes, has neither flag.
    let has_such_flag = |group: &str| {
        group
            .chars()
            .take_while(|c| c.is_ascii_alphabetic() || *c == '-')
            .any(|flag| matches!(flag, 'u' | 'x'))
    };
    if pattern.split("(?").skip(1).any(has_such_flag) {
        return Err("the flags u and x of patterns are not supported".to_owned());
    }
    let mut builder = RegexBuilder::new(pattern);
    builder.unicode(false).size_limit(COMPILED_BYTES_MAX).dfa_size_limit(CACHE_BYTES_MAX).nest_limit(16);
    builder.build().map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => "the pattern is too large".to_owned(),
        // The last line has the cause; those before it repeat the pattern.
        other => {
            let text = other.to_string();
            format!(
                "the pattern is wrong: {}",
                text.lines().last().unwrap_or_default().trim_start_matches("error: ")
            )
        }
    })
}
