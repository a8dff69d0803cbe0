//! Messages over QUIC streams: one frame of [`codeco_protocol::wire`] at a time, each within a deadline.

use std::time::Duration;

use codeco_protocol::wire::{ENVELOPE_LEN, WireError, WireMessage, check_envelope, encode};
use quinn::{ReadError, ReadExactError, RecvStream, SendStream};

/// Sends one frame, waiting at most `deadline` for flow control.
///
/// # Errors
/// [`WireError::TooLong`], [`WireError::Deadline`] or [`WireError::Stream`]; after the last two a part of the
/// frame may have been sent, so the stream must be reset.
pub async fn write_frame<M: WireMessage>(
    stream: &mut SendStream,
    message: &M,
    deadline: Duration,
) -> Result<(), WireError> {
    let frame = encode(message)?;
    match tokio::time::timeout(deadline, stream.write_all(&frame)).await {
        Err(_) => Err(WireError::Deadline { kind: M::KIND, deadline }),
        Ok(Err(e)) => Err(WireError::Stream { kind: M::KIND, detail: e.to_string() }),
        Ok(Ok(())) => Ok(()),
    }
}

/// Receives one frame within `deadline`. Memory for the message is allocated only after the envelope is
/// validated.
///
/// # Errors
/// Every [`WireError`]; [`WireError::Ended`] if the peer finished the stream between two frames.
pub async fn read_frame<M: WireMessage>(stream: &mut RecvStream, deadline: Duration) -> Result<M, WireError> {
    match tokio::time::timeout(deadline, read_frame_inner(stream)).await {
        Err(_) => Err(WireError::Deadline { kind: M::KIND, deadline }),
        Ok(result) => result,
    }
}

async fn read_frame_inner<M: WireMessage>(stream: &mut RecvStream) -> Result<M, WireError> {
    // Builds the error mapping for a read after which the frame should have `expected` bytes.
    let to_wire_error = |expected| {
        move |error: ReadExactError| match error {
            ReadExactError::FinishedEarly(found) => WireError::Truncated { found, expected },
            ReadExactError::ReadError(ReadError::ConnectionLost(e)) => {
                WireError::Stream { kind: M::KIND, detail: e.to_string() }
            }
            ReadExactError::ReadError(e) => WireError::Stream { kind: M::KIND, detail: e.to_string() },
        }
    };
    let mut envelope = [0; ENVELOPE_LEN];
    stream.read_exact(&mut envelope).await.map_err(|error| match error {
        ReadExactError::FinishedEarly(0) => WireError::Ended { kind: M::KIND },
        error => to_wire_error(ENVELOPE_LEN)(error),
    })?;
    let len = check_envelope::<M>(&envelope)?;
    let mut body = vec![0; len];
    stream.read_exact(&mut body).await.map_err(to_wire_error(ENVELOPE_LEN + len))?;
    crate::tap::observe(&[&envelope, &body]);
    M::from_body(&body)
}
