//! Both directions of a connection's stream. A reset of QUIC discards what is under way (RFC 9000 §3.2), and cannot
//! follow an end. So the stream carries [records](Record), and ends and resets take their turn among the bytes.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use codeco_protocol::channels::{Record, Records};
use quinn::{ReadError, RecvStream, SendStream, VarInt};

/// The code of `STOP_SENDING` which says that the program is gone. It overtakes the bytes before the reset.
const GONE: VarInt = VarInt::from_u32(1);
/// Maximum number of packets' payloads in one write.
const CHUNKS_MAX: usize = 96;
/// Time that the last bytes of a plain stream get before its reset, besides four round trips.
const PLAIN_RESET_DELAY: Duration = Duration::from_millis(200);

/// The form of a stream, on which its agents have agreed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Form {
    Records,
    /// Bare bytes, which end and are reset with the stream. They follow an `Opening::Flow`.
    Plain,
}

/// The stream of one connection.
#[derive(Debug)]
pub(in super::super) struct Stream {
    pub(in super::super) send: SendStream,
    pub(in super::super) receive: RecvStream,
    pub(in super::super) form: Form,
}

impl Stream {
    pub(super) fn split(self) -> (Outgoing, Incoming) {
        let Self { send, receive, form } = self;
        let outgoing = Outgoing { send, form, has_ended: false };
        (outgoing, Incoming { receive, form, records: Records::default(), ready: VecDeque::new() })
    }
}

/// The direction towards the other agent.
pub(super) struct Outgoing {
    send: SendStream,
    form: Form,
    has_ended: bool,
}

impl Outgoing {
    /// Returns a buffer with room for `len` bytes behind the place of their header.
    pub(super) fn buffer(len: usize) -> Vec<u8> {
        let mut buffer = Vec::with_capacity(Record::HEADER_LEN + len);
        buffer.resize(Record::HEADER_LEN, 0);
        buffer
    }

    /// Sends the bytes of a [buffer](Self::buffer). Returns `false` if the other agent takes no more.
    pub(super) async fn write(&mut self, mut buffer: Vec<u8>) -> bool {
        let header = Record::data_header(buffer.len() - Record::HEADER_LEN);
        buffer[..Record::HEADER_LEN].copy_from_slice(&header);
        // A chunk is kept until it is acknowledged, so a short one must not hold a long buffer.
        let is_short = buffer.len() < buffer.capacity() / 2;
        let chunk = if is_short { Bytes::copy_from_slice(&buffer) } else { Bytes::from(buffer) };
        let start = if self.form == Form::Plain { Record::HEADER_LEN } else { 0 };
        self.send.write_chunk(chunk.slice(start..)).await.is_ok()
    }

    /// Passes a half-close on. Returns `false` if the other agent takes no more.
    pub(super) async fn end(&mut self) -> bool {
        self.has_ended = true;
        match self.form {
            Form::Records => self.send.write_all(&Record::END_HEADER).await.is_ok(),
            Form::Plain => self.send.finish().is_ok(),
        }
    }

    /// Passes a reset on, behind all that was sent.
    pub(super) async fn reset(&mut self, round_trip: Duration) {
        match self.form {
            Form::Records => drop(self.send.write_all(&Record::RESET_HEADER).await),
            Form::Plain if self.has_ended => {}
            Form::Plain => {
                // QUIC tells nobody that the bytes of an unfinished stream have been read.
                tokio::time::sleep(PLAIN_RESET_DELAY + 4 * round_trip).await;
                self.abort();
            }
        }
    }

    /// Resets the stream, with all that is under way.
    pub(super) fn abort(&mut self) {
        let _ = self.send.reset(0_u32.into());
    }

    /// Waits for word that the other program is gone, or its agent.
    pub(super) fn until_gone(&self) -> impl Future<Output = ()> + use<> {
        let stopped = self.send.stopped();
        let form = self.form;
        async move {
            let is_gone = match stopped.await {
                Ok(Some(code)) => code == GONE || form == Form::Plain,
                Ok(None) => false,
                Err(_) => true,
            };
            if !is_gone {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Ends the stream, and waits until its last byte is acknowledged.
    pub(super) async fn finish(mut self) {
        if self.send.finish().is_ok() || self.has_ended {
            let _ = self.send.stopped().await;
        }
    }
}

/// The next thing that the other program has done.
#[derive(Debug)]
pub(super) enum Arrival {
    Data(Vec<Bytes>),
    End,
    Reset,
    /// The stream is over, without a word on the connection.
    Finished,
    /// The line is gone, for this reason.
    Lost(String),
}

/// The direction from the other agent.
pub(super) struct Incoming {
    receive: RecvStream,
    form: Form,
    records: Records,
    ready: VecDeque<Arrival>,
}

impl Incoming {
    pub(super) async fn next(&mut self) -> Arrival {
        loop {
            if let Some(arrival) = self.ready.pop_front() {
                return arrival;
            }
            let mut chunks = vec![Bytes::new(); CHUNKS_MAX];
            match self.receive.read_chunks(&mut chunks).await {
                Ok(Some(count)) => chunks.truncate(count),
                Ok(None) if self.form == Form::Plain => {
                    self.ready.push_back(Arrival::Finished);
                    return Arrival::End;
                }
                Ok(None) => return Arrival::Finished,
                Err(ReadError::ConnectionLost(error)) => return Arrival::Lost(error.to_string()),
                Err(_) => return Arrival::Reset,
            }
            if self.form == Form::Plain {
                return Arrival::Data(chunks);
            }
            for chunk in &chunks {
                self.unpack(chunk);
            }
        }
    }

    fn unpack(&mut self, chunk: &Bytes) {
        let mut rest = &chunk[..];
        while let Some(record) = self.records.take(&mut rest) {
            match (record, self.ready.back_mut()) {
                (Record::Data(data), Some(Arrival::Data(chunks))) => chunks.push(chunk.slice_ref(data)),
                (Record::Data(data), _) => self.ready.push_back(Arrival::Data(vec![chunk.slice_ref(data)])),
                (Record::End, _) => self.ready.push_back(Arrival::End),
                (Record::Reset, _) => self.ready.push_back(Arrival::Reset),
            }
        }
    }

    /// Tells the other agent that the program is gone.
    pub(super) fn refuse(&mut self) {
        let _ = self.receive.stop(GONE);
    }
}
