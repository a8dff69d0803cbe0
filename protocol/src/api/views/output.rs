//! Incremental reading of container logs and of the output of exec commands.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Number of trailing log bytes that are hashed to find a position again.
const WINDOW: usize = 1_024;
/// Base of the rolling hash (Karp and Rabin, 1987): any large odd number.
const BASE: u64 = 0x0000_0100_0000_01b3;

/// The position up to which a log has been read: its length then, and a hash of its last `WINDOW` bytes. A
/// length alone is not enough, because logs are truncated at the front. The mark holds no log text, because
/// it is sent in URLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LogMark {
    len: usize,
    hash: u64,
}

impl LogMark {
    /// Returns the mark for the end of `log`.
    #[must_use]
    pub fn end_of(log: &[u8]) -> Self {
        let window = &log[log.len().saturating_sub(WINDOW)..];
        Self { len: log.len(), hash: window.iter().rfold(0, |hash, byte| prepend_to_hash(*byte, hash)) }
    }

    /// Ties the mark to one of several logs that may have the same text. A second call with that id undoes it.
    #[must_use]
    pub fn toggled_for(self, log_id: u64) -> Self {
        Self { hash: self.hash ^ log_id, ..self }
    }

    /// Returns the part of `log` after this mark, or all of it if the marked position is gone.
    #[must_use]
    pub fn after(self, log: &[u8]) -> &[u8] {
        let mut end = self.len.min(log.len());
        let mut hash = Self::end_of(&log[..end]).hash;
        // The weight of a window's last byte in the hash.
        let top_power = (1..WINDOW).fold(1_u64, |power, _| power.wrapping_mul(BASE));
        // Truncation moves the marked position towards the front, so slide the window back byte by byte until
        // the hash matches.
        while hash != self.hash {
            if end <= WINDOW {
                return log;
            }
            end -= 1;
            // Remove the window's last byte from the hash, and add the byte before its start.
            hash = prepend_to_hash(
                log[end - WINDOW],
                hash.wrapping_sub(top_power.wrapping_mul(log[end].into())),
            );
        }
        &log[end..]
    }
}

/// Returns the hash of a window with `byte` put in front of it.
fn prepend_to_hash(byte: u8, hash: u64) -> u64 {
    hash.wrapping_mul(BASE).wrapping_add(byte.into())
}

impl fmt::Display for LogMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.len, self.hash)
    }
}

impl FromStr for LogMark {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (len, hash) = text.split_once('.').unwrap_or((text, ""));
        Ok(Self { len: len.parse()?, hash: hash.parse()? })
    }
}

/// One step of a command in a replica.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub enum ExecStep {
    /// Start this program with its arguments.
    Command(Vec<String>),
    /// Fetch more output of a command that was started.
    Session(u32),
}

/// Omits the arguments, which may contain a password.
impl fmt::Debug for ExecStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExecStep")
    }
}

/// The answer to an [`ExecStep`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExecView {
    /// Session id for fetching more output.
    pub session: u32,
    /// New standard output, in Base64.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    #[schemars(with = "String", extend("contentEncoding" = "base64"))]
    pub stdout: Vec<u8>,
    /// New standard error, in Base64.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    #[schemars(with = "String", extend("contentEncoding" = "base64"))]
    pub stderr: Vec<u8>,
    /// Exit code; set in the last response.
    pub exit_code: Option<u8>,
}

pub(super) fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

pub(super) fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_of_one_log_hides_nothing_of_another_with_the_same_text() {
        let mark = LogMark::end_of(b"done\n").toggled_for(7);
        assert_eq!(mark.toggled_for(7).after(b"done\n"), b"");
        assert_eq!(mark.toggled_for(8).after(b"done\n"), b"done\n");
    }

    #[test]
    fn mark_survives_repeated_lines_and_truncation() {
        assert_eq!(LogMark::end_of(b"").after(b"a\n"), b"a\n");
        assert_eq!(LogMark::end_of(b"a\na\n").after(b"a\na\na\n"), b"a\n");
        let log: Vec<u8> = (0..2_000).flat_map(|line| format!("{line}\n").into_bytes()).collect();
        let mark = LogMark::end_of(&log[..6_000]);
        assert_eq!(mark.to_string().parse(), Ok(mark));
        for truncated in [0, 1, 4_000] {
            assert_eq!(mark.after(&log[truncated..]), &log[6_000..], "{truncated}");
        }
        assert_eq!(mark.after(&log[7_000..]), &log[7_000..]);
    }
}
