//! The lane, the sending half of a session: one QUIC stream that ractor_cluster and this crate's calls share,
//! frame by frame.
//!
//! The sender writes a frame directly to the stream, without a task in between, as long as the stream accepts
//! it. The rest waits in a bounded backlog, which the session's own task flushes. Calls never enter
//! ractor_cluster's queues, because those are unbounded.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::{Mutex, MutexGuard};
use tokio::io::AsyncWrite;
use tokio::sync::Notify;

/// The reason why a frame was not accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NotSent {
    /// The backlog is full.
    Full,
    /// The stream is closed.
    Closed,
}

type Stream = Box<dyn AsyncWrite + Unpin + Send>;

struct LaneState {
    /// `None` once closed.
    stream: Option<Stream>,
    /// The backlog: frames that the stream has not accepted yet. The first may be partly written.
    backlog: VecDeque<u8>,
}

/// The sending half of a session's stream, with its backlog.
pub(super) struct Lane {
    state: Mutex<LaneState>,
    /// Signals that the backlog is not empty, or that the lane was closed.
    changed: Notify,
}

impl std::fmt::Debug for Lane {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lane").field("waiting", &self.lock().backlog.len()).finish_non_exhaustive()
    }
}

impl Lane {
    /// Creates a lane over this stream. [`Lane::run`] must be running to flush the backlog.
    pub(super) fn new(stream: impl AsyncWrite + Unpin + Send + 'static) -> Self {
        let state = LaneState { stream: Some(Box::new(stream)), backlog: VecDeque::new() };
        Self { state: Mutex::new(state), changed: Notify::new() }
    }

    /// Sends whole frames, unless more than `limit` bytes would wait.
    pub(super) fn send(&self, frames: &[u8], limit: u64) -> Result<(), NotSent> {
        let mut state = self.lock();
        let LaneState { stream, backlog: waiting } = &mut *state;
        let Some(open) = stream else { return Err(NotSent::Closed) };
        let mut written = 0;
        if waiting.is_empty() {
            // The sender does not wait: the task in `run` polls again, with its own waker.
            match Pin::new(open).poll_write(&mut Context::from_waker(Waker::noop()), frames) {
                Poll::Ready(Ok(count)) => written = count,
                Poll::Ready(Err(_)) => {
                    *stream = None;
                    return Err(NotSent::Closed);
                }
                Poll::Pending => {}
            }
        }
        let rest = &frames[written..];
        if rest.is_empty() {
            return Ok(());
        }
        // A partly written frame must be completed, even beyond the limit.
        if written == 0 && (waiting.len() + rest.len()) as u64 > limit {
            return Err(NotSent::Full);
        }
        waiting.extend(rest);
        drop(state);
        self.changed.notify_one();
        Ok(())
    }

    /// Closes the stream cleanly; the backlog is discarded.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.stream = None;
        state.backlog = VecDeque::new();
        drop(state);
        self.changed.notify_one();
    }

    /// Flushes the backlog to the stream until the lane is closed.
    pub(super) async fn run(self: Arc<Self>) {
        loop {
            self.changed.notified().await;
            if std::future::poll_fn(|cx| self.poll_flush_backlog(cx)).await.is_err() {
                self.close();
                return;
            }
        }
    }

    fn poll_flush_backlog(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.lock();
        let LaneState { stream, backlog: waiting } = &mut *state;
        let Some(stream) = stream else { return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())) };
        while !waiting.is_empty() {
            let count = ready!(Pin::new(&mut *stream).poll_write(cx, waiting.as_slices().0))?;
            waiting.drain(..count);
        }
        Poll::Ready(Ok(()))
    }

    fn lock(&self) -> MutexGuard<'_, LaneState> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn backlog_keeps_frames_in_order_and_within_the_limit() {
        // The stream takes four bytes, so two of the first frame stay in the backlog. The second argument of
        // `send` is the backlog's limit.
        let (near, mut far) = tokio::io::duplex(4);
        let lane = Arc::new(Lane::new(near));
        let flusher = tokio::spawn(Arc::clone(&lane).run());
        assert_eq!(lane.send(b"abcdef", 0), Ok(()), "begun, so it is ended whatever the limit");
        assert_eq!(lane.send(b"gh", 3), Err(NotSent::Full));
        assert_eq!(lane.send(b"gh", 4), Ok(()));
        let mut read = [0; 8];
        far.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, b"abcdefgh");
        lane.close();
        flusher.await.unwrap();
        assert_eq!(lane.send(b"i", 100), Err(NotSent::Closed));
        assert_eq!(far.read(&mut read).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn lane_reports_a_stream_closed_by_the_peer() {
        let (near, far) = tokio::io::duplex(4);
        let lane = Arc::new(Lane::new(near));
        drop(far);
        assert_eq!(lane.send(b"a", 100), Err(NotSent::Closed));
        assert_eq!(lane.send(b"a", 100), Err(NotSent::Closed));
    }
}
