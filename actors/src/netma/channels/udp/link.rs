//! The way between the two halves of a UDP flow. Between agents it is the flow's stream, so that a datagram of any
//! length arrives whole, once and in order.

use std::time::Duration;

use bytes::Bytes;
use codeco_protocol::channels::{Notice, Part, RecordHead};
use quinn::{ReadExactError, RecvStream, SendStream};
use tokio::sync::mpsc;

use super::super::line::{Flow, LocalCount, Volume};
use super::parts::{self, Assembly};

/// Maximum number of records between two halves on one node.
const RECORDS_QUEUED_MAX: usize = 16;
/// Time by which the end of a stream follows its last parts, which it would otherwise overtake.
const PARTS_LINGER: Duration = Duration::from_secs(1);
/// Interval between looks at a line that holds a flow up.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// The form in which the agent at the other end takes datagrams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    /// Records on the stream.
    Records,
    /// QUIC datagrams, after an `Opening::Flow`.
    Parts,
}

#[derive(Debug)]
pub(super) enum Record {
    Datagram(Bytes),
    Notice(Notice),
}

/// The other half is gone, and may not have got everything.
#[derive(Debug)]
pub(super) struct Broken;

/// A stream that is reset when it is dropped, unless its flow has ended in order.
pub(super) struct Outgoing<'a> {
    flow: &'a Flow,
    send: SendStream,
    framing: Framing,
    /// Counts the datagrams, for their parts.
    number: u16,
    is_settled: bool,
}

impl Drop for Outgoing<'_> {
    fn drop(&mut self) {
        if !self.is_settled {
            let _ = self.send.reset(0_u32.into());
        }
    }
}

impl Outgoing<'_> {
    async fn write(&mut self, record: Record) -> Option<()> {
        if let Record::Datagram(payload) = &record {
            self.flow.admit(payload.len()).await;
        }
        match (record, self.framing) {
            (Record::Datagram(payload), Framing::Records) => {
                let head = RecordHead::Datagram { len: payload.len().try_into().ok()? };
                self.send.write_all_chunks(&mut [Bytes::copy_from_slice(&head.write()), payload]).await.ok()
            }
            (Record::Notice(notice), Framing::Records) => {
                self.send.write_all(&RecordHead::Notice(notice).write()).await.ok()
            }
            (Record::Datagram(payload), Framing::Parts) => {
                self.number = self.number.wrapping_add(1);
                let index = parts::index_of(&self.send);
                parts::send(self.flow.line.trunk.quic(), index, self.number, &payload).await
            }
            // Such an agent takes no notice, and learns of a close from the end of the stream.
            (Record::Notice(notice), Framing::Parts) => (notice != Notice::Closing).then_some(()),
        }
    }
}

pub(super) enum Writer<'a> {
    Here { queue: Option<mpsc::Sender<Record>>, bytes: LocalCount<'a> },
    There(Outgoing<'a>),
}

impl Writer<'_> {
    pub(super) async fn write(&mut self, record: Record) -> Result<(), Broken> {
        match self {
            Self::Here { queue, bytes } => {
                if let Record::Datagram(payload) = &record {
                    bytes.add(payload.len());
                }
                queue.as_ref().ok_or(Broken)?.send(record).await.map_err(|_| Broken)
            }
            Self::There(outgoing) => outgoing.write(record).await.ok_or(Broken),
        }
    }

    /// Tells the other half that nothing follows.
    pub(super) async fn finish(&mut self) {
        match self {
            Self::Here { queue, .. } => *queue = None,
            Self::There(outgoing) => {
                if outgoing.framing == Framing::Parts {
                    tokio::time::sleep(PARTS_LINGER).await;
                }
                let _ = outgoing.send.finish();
            }
        }
    }

    /// Lets all that was written arrive after this is dropped.
    pub(super) fn settle(&mut self) {
        if let Self::There(outgoing) = self {
            outgoing.is_settled = true;
        }
    }
}

pub(super) enum Reader<'a> {
    Here(mpsc::Receiver<Record>),
    Records(&'a Flow, RecvStream),
    Parts { flow: &'a Flow, receive: RecvStream, parts: mpsc::Receiver<(Part, Bytes)>, assembly: Assembly },
}

impl Reader<'_> {
    /// Returns `None` once the other half has finished. A call that is cancelled may lose a record.
    pub(super) async fn read(&mut self) -> Result<Option<Record>, Broken> {
        match self {
            Self::Here(queue) => Ok(queue.recv().await),
            Self::Records(flow, receive) => read_record(flow, receive).await,
            Self::Parts { flow, receive, parts, assembly } => loop {
                let next = tokio::select! {
                    biased;
                    part = parts.recv() => part,
                    _ = receive.read_chunk(1, true) => None,
                };
                let Some((part, payload)) = next else { return Ok(None) };
                flow.count_received(payload.len());
                if let Some(payload) = assembly.add(part, payload) {
                    return Ok(Some(Record::Datagram(payload)));
                }
            },
        }
    }
}

async fn read_record(flow: &Flow, receive: &mut RecvStream) -> Result<Option<Record>, Broken> {
    let mut head = [0; RecordHead::LEN];
    match receive.read_exact(&mut head).await {
        Ok(()) => {}
        Err(ReadExactError::FinishedEarly(0)) => return Ok(None),
        Err(_) => return Err(Broken),
    }
    match RecordHead::read(head).ok_or(Broken)? {
        RecordHead::Notice(notice) => Ok(Some(Record::Notice(notice))),
        RecordHead::Datagram { len } => {
            let mut payload = vec![0; len.into()];
            if len > 0 {
                receive.read_exact(&mut payload).await.map_err(|_| Broken)?;
            }
            flow.count_received(payload.len());
            Ok(Some(Record::Datagram(payload.into())))
        }
    }
}

/// One half's end of the way.
pub(super) struct Link<'a> {
    pub(super) writer: Writer<'a>,
    pub(super) reader: Reader<'a>,
    pub(super) flow: Option<&'a Flow>,
}

impl<'a> Link<'a> {
    /// Returns the ends for a sender and a receiver on this node.
    pub(super) fn pair(volumes: [&'a Volume; 2]) -> (Self, Self) {
        let (sent, received) = LocalCount::both_ways(volumes);
        let (to_receiver, from_sender) = mpsc::channel(RECORDS_QUEUED_MAX);
        let (to_sender, from_receiver) = mpsc::channel(RECORDS_QUEUED_MAX);
        let end = |queue, bytes, incoming| Self {
            writer: Writer::Here { queue: Some(queue), bytes },
            reader: Reader::Here(incoming),
            flow: None,
        };
        (end(to_receiver, sent, from_receiver), end(to_sender, received, from_sender))
    }

    pub(super) fn over(flow: &'a mut Flow, send: SendStream, receive: RecvStream) -> Self {
        let parts = flow.parts.take();
        let framing = if parts.is_some() { Framing::Parts } else { Framing::Records };
        let flow = &*flow;
        let reader = match parts {
            Some(parts) => Reader::Parts { flow, receive, parts, assembly: Assembly::default() },
            None => Reader::Records(flow, receive),
        };
        let writer = Writer::There(Outgoing { flow, send, framing, number: 0, is_settled: false });
        Self { writer, reader, flow: Some(flow) }
    }
}

pub(super) fn is_down(flow: Option<&Flow>) -> bool {
    flow.is_some_and(|flow| flow.line.is_down())
}

/// Waits until the line of a flow is down.
pub(super) async fn until_down(flow: Option<&Flow>) {
    while !is_down(flow) {
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}
