//! The hello, a connection's first exchange. It proves that both sides were accepted, negotiates the protocol
//! version, identifies each member's current life, and compares their clocks.

use std::time::Duration;

use bincode::{Decode, Encode};
use codeco_protocol::units::WallTime;
use codeco_protocol::wire;
use codeco_protocol::wire::{WireError, WireMessage, kinds};
use quinn::{Connection, ConnectionError};

use super::endpoint::Shared;
use super::refusal::RefusalReason;
use super::stream::StreamKind;
use crate::frames::{read_frame, write_frame};

/// Oldest supported protocol version: that of release 0.3.0.
pub const PROTOCOL_MIN: u16 = 9;

/// Newest supported protocol version.
pub const PROTOCOL_MAX: u16 = 9;

/// Advice for a version mismatch. Both sides log it, so it must be true for either.
pub(super) const UPGRADE_ADVICE: &str =
    "upgrade one release at a time: a member older than 0.3.0 must be upgraded to 0.3.0 first";

/// First message, from the side that dialled.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct Hello {
    protocol_min: u16,
    protocol_max: u16,
}

impl WireMessage for Hello {
    const KIND: u16 = kinds::HELLO;
    const MAX_LEN: usize = 64;
    codeco_protocol::codec!();
}

/// The answer to `Hello`: confirms acceptance and names the chosen version.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct Welcome {
    protocol: u16,
}

impl WireMessage for Welcome {
    const KIND: u16 = kinds::WELCOME;
    const MAX_LEN: usize = 64;
    codeco_protocol::codec!();
}

/// Follows [`Hello`] and [`Welcome`]: the start time of the sender's life. It distinguishes a member from a
/// process that runs on a clone of its disk.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct LifeAnnouncement {
    began: u64,
}

impl WireMessage for LifeAnnouncement {
    const KIND: u16 = kinds::LIFE;
    const MAX_LEN: usize = 16;
    codeco_protocol::codec!();
}

/// Follows [`LifeAnnouncement`]: the sender's wall clock. Release 0.3.0 neither sends nor reads it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
struct ClockAnnouncement {
    wall: WallTime,
}

impl WireMessage for ClockAnnouncement {
    const KIND: u16 = kinds::CLOCK;
    const MAX_LEN: usize = 16;
    codeco_protocol::codec!();
}

/// The outcome of the hello.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Negotiated {
    /// The negotiated protocol version.
    pub(super) protocol: u16,
    /// Start of the peer's life.
    pub(super) life: u64,
    /// The peer's wall clock.
    pub(super) wall: Option<WallTime>,
}

/// Error from the hello exchange.
#[derive(Debug, thiserror::Error)]
pub(super) enum HelloError {
    #[error("the connection ended during the hello: {0}")]
    Connection(#[from] ConnectionError),
    #[error("bad hello: {0}")]
    Wire(#[from] WireError),
    #[error(
        "the peer speaks protocol {theirs_min} to {theirs_max}, we speak {PROTOCOL_MIN} to {PROTOCOL_MAX}; \
         {UPGRADE_ADVICE}"
    )]
    NoCommonProtocol { theirs_min: u16, theirs_max: u16 },
    #[error("the first stream is not a control stream")]
    NotControl,
}

impl HelloError {
    pub(super) fn reason(&self) -> RefusalReason {
        match self {
            Self::Connection(_) => RefusalReason::EndedByPeer,
            Self::Wire(e) => reason_of_wire(e),
            Self::NoCommonProtocol { .. } => RefusalReason::NoCommonProtocol,
            Self::NotControl => RefusalReason::Malformed,
        }
    }
}

/// Maps a receive error to a refusal reason.
pub(super) fn reason_of_wire(error: &WireError) -> RefusalReason {
    RefusalReason::of_message(error).unwrap_or(match error {
        WireError::Deadline { .. } => RefusalReason::HandshakeTimeout,
        _ => RefusalReason::EndedByPeer,
    })
}

/// Fuzzing entry point (see [`crate::hostile`]): returns `true` if `frame` decodes as a message of this
/// exchange.
#[must_use]
pub fn hello(frame: &[u8]) -> bool {
    wire::decode::<Hello>(frame).is_ok()
        || wire::decode::<Welcome>(frame).is_ok()
        || wire::decode::<LifeAnnouncement>(frame).is_ok()
        || wire::decode::<ClockAnnouncement>(frame).is_ok()
}

/// Sends the hello and waits for the answer, which proves that the peer accepted us.
pub(super) async fn initiate(connection: &Connection, shared: &Shared) -> Result<Negotiated, HelloError> {
    let deadline = shared.limits.handshake_deadline;
    let (mut send, mut receive) = connection.open_bi().await?;
    write_kind(&mut send, StreamKind::Control).await?;
    let hello = Hello { protocol_min: PROTOCOL_MIN, protocol_max: PROTOCOL_MAX };
    write_frame(&mut send, &hello, deadline).await?;
    announce(send, shared).await;
    let Welcome { protocol } = read_frame(&mut receive, deadline).await?;
    if !(PROTOCOL_MIN..=PROTOCOL_MAX).contains(&protocol) {
        return Err(HelloError::NoCommonProtocol { theirs_min: protocol, theirs_max: protocol });
    }
    read_announcements(receive, protocol, deadline).await
}

/// Waits for a hello and answers it with the newest version both sides speak.
pub(super) async fn answer(connection: &Connection, shared: &Shared) -> Result<Negotiated, HelloError> {
    let deadline = shared.limits.handshake_deadline;
    let (mut send, mut receive) = connection.accept_bi().await?;
    if read_kind(&mut receive).await? != Some(StreamKind::Control) {
        return Err(HelloError::NotControl);
    }
    let hello: Hello = read_frame(&mut receive, deadline).await?;
    // Choose the newest version that both support; there is none if it is below either minimum.
    let protocol = hello.protocol_max.min(PROTOCOL_MAX);
    if protocol < hello.protocol_min.max(PROTOCOL_MIN) {
        let Hello { protocol_min: theirs_min, protocol_max: theirs_max } = hello;
        return Err(HelloError::NoCommonProtocol { theirs_min, theirs_max });
    }
    write_frame(&mut send, &Welcome { protocol }, deadline).await?;
    announce(send, shared).await;
    read_announcements(receive, protocol, deadline).await
}

/// Ends our side of the hello. A peer that refuses us stops reading, and our next read reports its reason.
async fn announce(mut send: quinn::SendStream, shared: &Shared) {
    let deadline = shared.limits.handshake_deadline;
    let _ = write_frame(&mut send, &LifeAnnouncement { began: shared.life }, deadline).await;
    let _ = write_frame(&mut send, &ClockAnnouncement { wall: shared.clock.wall() }, deadline).await;
    let _ = send.finish();
}

async fn read_announcements(
    mut receive: quinn::RecvStream,
    protocol: u16,
    deadline: Duration,
) -> Result<Negotiated, HelloError> {
    let LifeAnnouncement { began } = read_frame(&mut receive, deadline).await?;
    let wall = match read_frame(&mut receive, deadline).await {
        Ok(ClockAnnouncement { wall }) => Some(wall),
        Err(WireError::Ended { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    Ok(Negotiated { protocol, life: began, wall })
}

/// Writes the byte a stream starts with.
pub(super) async fn write_kind(send: &mut quinn::SendStream, kind: StreamKind) -> Result<(), WireError> {
    send.write_all(&[kind.byte()])
        .await
        .map_err(|e| WireError::Stream { kind: u16::from(kind.byte()), detail: e.to_string() })
}

/// Reads a stream's kind byte. Returns `None` if it is unknown or missing.
pub(super) async fn read_kind(receive: &mut quinn::RecvStream) -> Result<Option<StreamKind>, WireError> {
    let mut kind_byte = [0; 1];
    match receive.read(&mut kind_byte).await {
        Ok(Some(1)) => Ok(StreamKind::of_byte(kind_byte[0])),
        Ok(_) => Ok(None),
        // 0 is no stream kind: it has not been read.
        Err(e) => Err(WireError::Stream { kind: 0, detail: e.to_string() }),
    }
}
