//! Adapts a QUIC stream to ractor_cluster, with a fast path for calls.
//!
//! ractor_cluster passes a call through four actors and a task at each end, and each step may switch threads.
//! So incoming frames of calls between facades (the one remotely reachable actor of each process) are taken
//! out of the stream before ractor_cluster sees them. Outgoing ones are written alongside its own.
//! ractor_cluster handles everything else (handshake, groups, pings, starts and stops of actors), and the
//! bytes on the wire are the same either way.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use ractor_cluster::{BoxRead, BoxWrite, ClusterBidiStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::cluster_wire::{self, LENGTH_LEN, Message, OWN_TAGS};
use super::facade;
use super::lane::Lane;
use super::sessions::{FRAME_OVERHEAD_MAX, Shared};
use super::table::Session;

/// Maximum number of bytes per read.
const READ_LEN: usize = 4 * 1024;

/// Number of consecutive reads before yielding to other tasks.
const READS_PER_TURN: usize = 16;

/// The two halves of a bidirectional QUIC stream. The sending half is in the session, as its `lane`.
pub(super) struct QuicStream {
    pub(super) shared: Arc<Shared>,
    pub(super) session: Arc<Session>,
    pub(super) recv: quinn::RecvStream,
}

impl ClusterBidiStream for QuicStream {
    fn split(self: Box<Self>) -> (BoxRead, BoxWrite) {
        let lane = Arc::clone(&self.session.lane);
        // Twice the limit for calls, so that calls alone cannot crowd out ractor_cluster's own frames.
        let backlog_max = self.shared.limits.backlog_bytes_max.saturating_mul(2);
        let reader = Reader {
            recv: self.recv,
            shared: self.shared,
            session: self.session,
            input: BytesMut::new(),
            output: BytesMut::new(),
            chunk: Box::new([0; READ_LEN]),
        };
        (Box::new(reader), Box::new(Writer { lane, backlog_max }))
    }

    /// ractor_cluster passes this label back with every event, which identifies the session.
    fn peer_label(&self) -> Option<String> {
        Some(self.session.label.clone())
    }
}

/// The writer given to ractor_cluster.
struct Writer {
    lane: Arc<Lane>,
    backlog_max: u64,
}

impl AsyncWrite for Writer {
    /// Accepts all bytes or fails, so that no other frame is ever written into the middle of one.
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !cluster_wire::are_whole_frames(bytes) {
            return Poll::Ready(Err(io::Error::other("ractor_cluster wrote a part of a frame")));
        }
        let sent = self.lane.send(bytes, self.backlog_max);
        Poll::Ready(sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.lane.close();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.lane.close();
    }
}

/// The reader given to ractor_cluster.
struct Reader {
    recv: quinn::RecvStream,
    shared: Arc<Shared>,
    session: Arc<Session>,
    /// Bytes read but not yet parsed: at most one frame and one read.
    input: BytesMut,
    /// Bytes waiting to be read by ractor_cluster.
    output: BytesMut,
    chunk: Box<[u8; READ_LEN]>,
}

impl AsyncRead for Reader {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        for _ in 0..READS_PER_TURN {
            this.dispatch_frames();
            if !this.output.is_empty() {
                let count = this.output.len().min(out.remaining());
                out.put_slice(&this.output.split_to(count));
                return Poll::Ready(Ok(()));
            }
            let mut chunk = ReadBuf::new(&mut *this.chunk);
            ready!(AsyncRead::poll_read(Pin::new(&mut this.recv), cx, &mut chunk))?;
            // End of stream.
            if chunk.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            this.input.extend_from_slice(chunk.filled());
        }
        // This turn's reads are used up: yield, and ask to be polled again.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl Reader {
    /// Takes complete frames out of the input. Frames of calls are handled here; the others go to
    /// ractor_cluster.
    fn dispatch_frames(&mut self) {
        let frame_max = (self.shared.limits.message_bytes_max + FRAME_OVERHEAD_MAX) as u64;
        while let Some(length) = cluster_wire::announced_len(&self.input) {
            if length > frame_max {
                // ractor_cluster has the same limit, and ends the session before it reads further.
                let rest = self.input.split();
                self.output.extend_from_slice(&rest);
                return;
            }
            let frame_len = LENGTH_LEN + usize::try_from(length).unwrap_or(usize::MAX);
            if self.input.len() < frame_len {
                return;
            }
            let frame = self.input.split_to(frame_len);
            if !self.try_handle(&frame[LENGTH_LEN..]) {
                self.output.extend_from_slice(frame.chunk());
            }
        }
    }

    /// Handles a frame if it belongs to a call between facades. Returns `true` in that case.
    fn try_handle(&self, payload: &[u8]) -> bool {
        let own_facade = self.shared.facade_pid();
        match cluster_wire::decode(payload) {
            // Tags from `OWN_TAGS` up belong to this crate's calls, lower ones to ractor_cluster's.
            Some(Message::Reply { tag, content, .. }) if tag >= OWN_TAGS => {
                self.session.answer_call(tag, content.to_vec());
                true
            }
            Some(Message::Call { to, tag, content }) if own_facade == Some(to) => {
                facade::handle(&self.shared, &self.session, content.to_vec(), Some((to, tag)));
                true
            }
            Some(Message::Cast { to, content }) if own_facade == Some(to) => {
                facade::handle(&self.shared, &self.session, content.to_vec(), None);
                true
            }
            _ => false,
        }
    }
}
