//! Adapts a QUIC stream to ractor_cluster, with a fast path for calls.
//!
//! ractor_cluster passes a call through four actors and a task at each end, and each step may switch threads.
//! So incoming frames of calls between facades (the one remotely reachable actor of each process) are taken
//! out of the stream before ractor_cluster sees them. Outgoing ones are written alongside its own.
//! ractor_cluster does the handshake, and the bytes on the wire are the same either way.
//!
//! ractor_cluster then pings each session every one to five seconds, which cannot be configured
//! (`MIN_PING_LATENCY_MS` in its `node_session.rs`) and would be most of an idle member's cost. So its actors
//! are stopped once the handshake is over, and a task here serves the stream alone. A peer that goes on
//! pinging needs no answer: it only logs slow ones.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, BytesMut};
use ractor_cluster::{BoxRead, BoxWrite, ClusterBidiStream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::cluster_wire::{self, LENGTH_LEN, Message, OWN_TAGS};
use super::facade;
use super::sessions::{FRAME_OVERHEAD_MAX, Shared};
use super::table::{DownReason, Session};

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

impl QuicStream {
    fn into_reader(self) -> Reader {
        let Self { shared, session, recv } = self;
        let (input, output) = (BytesMut::new(), BytesMut::new());
        Reader { recv, shared, session, input, output, has_overflowed: false }
    }

    /// Serves a session that has no handshake.
    pub(super) async fn serve_alone(self) {
        self.into_reader().serve_alone().await;
    }
}

impl ClusterBidiStream for QuicStream {
    fn split(self: Box<Self>) -> (BoxRead, BoxWrite) {
        // Twice the limit for calls, so that calls alone cannot crowd out ractor_cluster's own frames.
        let backlog_max = self.shared.limits.backlog_bytes_max.saturating_mul(2);
        let writer = Writer { session: Arc::clone(&self.session), backlog_max };
        (Box::new(LentReader(Some(self.into_reader()))), Box::new(writer))
    }

    /// ractor_cluster passes this label back with every event, which identifies the session.
    fn peer_label(&self) -> Option<String> {
        Some(self.session.label.clone())
    }
}

/// The writer given to ractor_cluster.
struct Writer {
    session: Arc<Session>,
    backlog_max: u64,
}

impl Writer {
    fn close(&self) {
        if !self.session.is_served_alone() {
            self.session.lane.close();
        }
    }
}

impl AsyncWrite for Writer {
    /// Accepts all bytes or fails, so that no other frame is ever written into the middle of one.
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !cluster_wire::are_whole_frames(bytes) {
            return Poll::Ready(Err(io::Error::other("ractor_cluster wrote a part of a frame")));
        }
        let sent = self.session.lane.send(bytes, self.backlog_max);
        Poll::Ready(sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

/// The reader given to ractor_cluster. It continues in a task of its own when ractor_cluster drops it.
struct LentReader(Option<Reader>);

impl AsyncRead for LentReader {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.get_mut().0.as_mut().map_or(Poll::Ready(Ok(())), |reader| Pin::new(reader).poll_read(cx, out))
    }
}

impl Drop for LentReader {
    fn drop(&mut self) {
        if let Some(reader) = self.0.take().filter(|reader| reader.session.is_served_alone())
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(reader.serve_alone());
        }
    }
}

/// The receiving half of a session's stream.
struct Reader {
    recv: quinn::RecvStream,
    shared: Arc<Shared>,
    session: Arc<Session>,
    /// Bytes read but not yet parsed: at most one frame and one read.
    input: BytesMut,
    /// Bytes waiting to be read by ractor_cluster.
    output: BytesMut,
    /// True once the peer has announced a frame above the limit.
    has_overflowed: bool,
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
            // The buffer is on the stack, because a hub has thousands of idle sessions.
            let mut buffer = [std::mem::MaybeUninit::uninit(); READ_LEN];
            let mut chunk = ReadBuf::uninit(&mut buffer);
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
    /// Serves calls until the stream or the session ends. Frames for ractor_cluster are discarded.
    async fn serve_alone(mut self) {
        let (shared, session) = (Arc::clone(&self.shared), Arc::clone(&self.session));
        shared.counters.sessions_served_alone.add_one();
        let mut discarded = [0; 256];
        let serving = async {
            while !self.has_overflowed && self.read(&mut discarded).await.is_ok_and(|count| count > 0) {}
        };
        tokio::select! {
            () = serving => shared.end(&session, DownReason::Lost),
            () = session.closed.notified() => {}
        }
    }

    /// Takes complete frames out of the input. Frames of calls are handled here; the others go to
    /// ractor_cluster.
    fn dispatch_frames(&mut self) {
        let frame_max = (self.shared.limits.message_bytes_max + FRAME_OVERHEAD_MAX) as u64;
        while let Some(length) = cluster_wire::announced_len(&self.input) {
            if length > frame_max {
                // ractor_cluster has the same limit, and ends the session before it reads further.
                self.has_overflowed = true;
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
        let is_own_facade = |to| {
            self.shared.facade_pid() == Some(to)
                || (to == facade::ANY_FACADE && self.session.is_served_alone())
        };
        match cluster_wire::decode(payload) {
            // Tags from `OWN_TAGS` up belong to this crate's calls, lower ones to ractor_cluster's.
            Some(Message::Reply { tag, content, .. }) if tag >= OWN_TAGS => {
                self.session.answer_call(tag, content.to_vec());
                true
            }
            Some(Message::Call { to, tag, content }) if is_own_facade(to) => {
                facade::handle(&self.shared, &self.session, content.to_vec(), Some((to, tag)));
                true
            }
            Some(Message::Cast { to, content }) if is_own_facade(to) => {
                facade::handle(&self.shared, &self.session, content.to_vec(), None);
                true
            }
            _ => false,
        }
    }
}
