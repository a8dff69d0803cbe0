//! Tunnels: two-way streams between an operator's command and a replica's node, for `exec` and `port-forward`.
//!
//! A tunnel carries records: a byte for the kind, the length of the body in four bytes (big-endian), and the body.
//! The API sends [`Record::Open`], and passes all bytes on unread once the node has answered [`Record::Opened`]. The
//! node's last record is [`Record::Exit`] or [`Record::Failure`]. The command closes the stream, and if it does so
//! earlier, the node ends the program or resets the connection.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ids::ReplicaId;

/// The name in the `Upgrade` header of HTTP (RFC 9110 §7.8).
pub const UPGRADE_PROTOCOL: &str = "codeco-tunnel/1";
/// Length of a record's kind and length.
pub const HEADER_LEN: usize = 5;
/// Maximum length of a record's body. It holds the longest command in JSON.
pub const BODY_LEN_MAX: usize = 128 << 10;
/// Number of bytes that are read from a program or a socket for one record.
pub const CHUNK_LEN: usize = 32 << 10;
/// Silence after which a node sends [`Record::Alive`].
pub const ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The size of a terminal, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TerminalSize {
    /// Its width.
    pub columns: u16,
    /// Its height.
    pub rows: u16,
}

/// A command to run in a replica.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct StreamedCommand {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Name of the container. Defaults to the first.
    pub container: Option<String>,
    /// True if the command gets the input that the client sends.
    pub stdin: bool,
    /// Gives the command a terminal of this size.
    pub terminal: Option<TerminalSize>,
}

/// Omits the arguments, which may contain a password.
impl fmt::Debug for StreamedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StreamedCommand")
    }
}

/// The far end of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// A new command.
    Command(StreamedCommand),
    /// A TCP port of the copy.
    Port(u16),
    /// Nothing. The tunnel shows that the copy runs and its node can be reached, and ends at once.
    Check,
}

/// The request that begins a tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opening {
    /// The replica.
    pub replica: ReplicaId,
    /// The part of it that is wanted.
    pub target: Target,
}

/// A message in a tunnel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// From the API: the request, in JSON.
    Open(Box<Opening>),
    /// From the node: the target is reached.
    Opened,
    /// Bytes of a connection, or a command's input or output.
    Data(Vec<u8>),
    /// From the node: a command's standard error.
    Errors(Vec<u8>),
    /// No more [`Self::Data`] follows in this direction.
    End,
    /// From the client: its terminal has a new size.
    Resize(TerminalSize),
    /// From the node: the command's exit code, or 0 for a connection that both sides have ended.
    Exit(u8),
    /// From the node: the reason why the tunnel is refused or broken.
    Failure(String),
    /// From the node: a sign of life, by which the API also notices a client that is gone.
    Alive,
}

/// A record that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a record of kind {kind} with {len} bytes is malformed")]
pub struct RecordError {
    kind: u8,
    len: usize,
}

impl Record {
    /// Returns the record with its header.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let with_header = |kind: u8, body: &[u8]| {
            let len = u32::try_from(body.len()).unwrap_or(u32::MAX);
            [&[kind][..], &len.to_be_bytes(), body].concat()
        };
        match self {
            Self::Open(opening) => with_header(0, &serde_json::to_vec(opening).unwrap_or_default()),
            Self::Opened => with_header(1, &[]),
            Self::Data(bytes) => with_header(2, bytes),
            Self::Errors(bytes) => with_header(3, bytes),
            Self::End => with_header(4, &[]),
            Self::Resize(size) => {
                with_header(5, &[size.columns.to_be_bytes(), size.rows.to_be_bytes()].concat())
            }
            Self::Exit(code) => with_header(6, &[*code]),
            Self::Failure(why) => with_header(7, why.as_bytes()),
            Self::Alive => with_header(8, &[]),
        }
    }

    /// Returns the length of the body that follows a header.
    ///
    /// # Errors
    /// It exceeds [`BODY_LEN_MAX`].
    pub fn body_len([kind, len @ ..]: [u8; HEADER_LEN]) -> Result<usize, RecordError> {
        let len = u32::from_be_bytes(len) as usize;
        if len > BODY_LEN_MAX { Err(RecordError { kind, len }) } else { Ok(len) }
    }

    /// Reads the record with this header and body.
    ///
    /// # Errors
    /// The kind is unknown, or the body does not fit it.
    pub fn decode([kind, ..]: [u8; HEADER_LEN], body: Vec<u8>) -> Result<Self, RecordError> {
        let malformed = RecordError { kind, len: body.len() };
        Ok(match (kind, body.as_slice()) {
            (0, json) => Self::Open(serde_json::from_slice(json).map_err(|_| malformed)?),
            (1, []) => Self::Opened,
            (2, _) => Self::Data(body),
            (3, _) => Self::Errors(body),
            (4, []) => Self::End,
            (5, &[a, b, c, d]) => Self::Resize(TerminalSize {
                columns: u16::from_be_bytes([a, b]),
                rows: u16::from_be_bytes([c, d]),
            }),
            (6, &[code]) => Self::Exit(code),
            (7, text) => Self::Failure(String::from_utf8_lossy(text).into_owned()),
            (8, []) => Self::Alive,
            _ => return Err(malformed),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_keep_their_bytes_and_wrong_ones_are_refused() {
        for (record, bytes) in [
            (Record::Opened, &[1, 0, 0, 0, 0][..]),
            (Record::Data(b"ab".to_vec()), &[2, 0, 0, 0, 2, b'a', b'b']),
            (Record::End, &[4, 0, 0, 0, 0]),
            (Record::Resize(TerminalSize { columns: 258, rows: 3 }), &[5, 0, 0, 0, 4, 1, 2, 0, 3]),
            (Record::Exit(130), &[6, 0, 0, 0, 1, 130]),
        ] {
            assert_eq!(record.encode(), bytes);
            let (header, body) = bytes.split_first_chunk().unwrap();
            assert_eq!(Record::body_len(*header), Ok(body.len()));
            assert_eq!(Record::decode(*header, body.to_vec()), Ok(record));
        }
        assert!(Record::body_len([2, 0, 2, 0, 1]).is_err());
        assert!(Record::decode([6, 0, 0, 0, 0], Vec::new()).is_err());
        assert!(Record::decode([99, 0, 0, 0, 0], Vec::new()).is_err());
    }
}
