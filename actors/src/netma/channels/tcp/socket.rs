//! The agent's connection to a program. Linux reports a reset only once, to whichever call comes first, and a read
//! then looks like an orderly end. So the reset is remembered here.

use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use codeco_protocol::channels::FlowKind;
use rustix::io::Errno;
use rustix::net::sockopt::set_socket_linger;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::sync::SetOnce;

use super::super::diagnose;

/// Time for which a program may take none of the bytes that precede a reset. It may be blocked in a write that only
/// the reset ends. Its buffer is full then, so a direct connection would not have brought it more.
const STALL_MAX: Duration = Duration::from_secs(5);
/// Bounds of the pause between looks at the send queue, for whose end Linux has no event.
const LOOK_PAUSE_MIN: Duration = Duration::from_millis(1);
const LOOK_PAUSE_MAX: Duration = Duration::from_millis(250);

/// The result of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    /// This many bytes were appended to the buffer.
    Data(usize),
    /// The program has closed or half-closed.
    End,
    Reset,
    /// Nothing has arrived after all.
    Nothing,
}

/// A connection that ends with a reset unless it is [closed](Self::close), even if this process is killed
/// (`SO_LINGER` in socket(7)).
#[derive(Debug)]
pub(in super::super) struct Socket {
    stream: TcpStream,
    /// Set once a call has failed.
    failed: SetOnce<()>,
    /// True if the program has reset the connection without an end before.
    is_aborted: AtomicBool,
    written: AtomicU64,
}

impl Socket {
    pub(in super::super) fn new(stream: TcpStream) -> Self {
        // Neither call fails on a TCP socket.
        let _ = stream.set_nodelay(true);
        let _ = set_socket_linger(&stream, Some(Duration::ZERO));
        Self { stream, failed: SetOnce::new(), is_aborted: false.into(), written: 0.into() }
    }

    /// Connects to a program. One that accepts, answers and resets before this task runs again has been reached,
    /// although [`TcpStream::connect`] would fail.
    pub(in super::super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let descriptor = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
        let begun = rustix::net::connect(&descriptor, &address);
        let socket = Self::new(TcpStream::from_std(descriptor.into())?);
        let failure = match begun {
            Ok(()) | Err(Errno::INPROGRESS) => {
                socket.stream.writable().await?;
                socket.stream.take_error()?
            }
            Err(error) => Some(error.into()),
        };
        if let Some(error) = failure {
            if !matches!(error.kind(), ErrorKind::ConnectionReset | ErrorKind::BrokenPipe) {
                return Err(error);
            }
            socket.note(&error);
        }
        Ok(socket)
    }

    fn note(&self, error: &io::Error) {
        // Linux reports a reset that follows an end as `EPIPE` (`tcp_reset` in net/ipv4/tcp_input.c).
        self.is_aborted.fetch_or(error.kind() != ErrorKind::BrokenPipe, Relaxed);
        let _ = self.failed.set(());
    }

    /// Waits for something to read, so that a quiet connection holds no buffer.
    pub(super) async fn until_readable(&self) {
        // A program that writes without a pause must not keep the thread.
        tokio::task::coop::consume_budget().await;
        if let Err(error) = self.stream.readable().await {
            self.note(&error);
        }
    }

    /// Fills the spare capacity of `buffer`. The bytes that came before a reset are read before it.
    pub(super) fn read(&self, buffer: &mut Vec<u8>) -> Read {
        match self.stream.try_read_buf(buffer) {
            Ok(0) if self.is_aborted.load(Relaxed) => Read::Reset,
            Ok(0) => Read::End,
            Ok(len) => Read::Data(len),
            Err(error) if error.kind() == ErrorKind::WouldBlock && !self.failed.initialized() => {
                Read::Nothing
            }
            Err(error) => {
                self.note(&error);
                Read::Reset
            }
        }
    }

    pub(super) async fn write(&self, chunks: &[Bytes]) -> io::Result<()> {
        let mut slices: Vec<IoSlice<'_>> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
        let mut left = &mut slices[..];
        while !left.is_empty() {
            match self.stream.writable().await.and_then(|()| self.stream.try_write_vectored(left)) {
                Ok(len) => {
                    self.written.fetch_add(len as u64, Relaxed);
                    IoSlice::advance_slices(&mut left, len);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => {
                    self.note(&error);
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    pub(super) fn half_close(&self) {
        // A connection that is reset refuses this, and keeps its error for the next read.
        let _ = rustix::net::shutdown(&self.stream, rustix::net::Shutdown::Write);
    }

    /// Closes in order. The kernel sends what is left.
    pub(super) fn close(self) {
        let _ = set_socket_linger(&self.stream, None);
    }

    /// Waits for a reset, even behind unread bytes or an end.
    pub(super) async fn until_reset(&self) {
        tokio::select! {
            _ = self.failed.wait() => {}
            _ = self.stream.ready(Interest::ERROR) => {}
        }
    }

    /// Returns the number of written bytes that the program's socket lacks, or `None` if the kernel does not tell.
    fn undelivered(&self) -> Option<u32> {
        let peer = self.stream.peer_addr().ok().filter(|_| self.written.load(Relaxed) > 0);
        let Some(peer) = peer else { return Some(0) };
        let found = diagnose(FlowKind::Tcp, self.stream.local_addr().ok()?, peer).ok()??;
        Some(found.unacknowledged)
    }

    /// Waits until a reset would discard nothing, or the program stalls.
    pub(super) async fn until_delivered(&self) {
        let delivered = async {
            let mut pause = LOOK_PAUSE_MIN;
            while self.undelivered() != Some(0) {
                tokio::time::sleep(pause).await;
                pause = LOOK_PAUSE_MAX.min(2 * pause);
            }
        };
        tokio::select! {
            () = delivered => {}
            () = self.until_stalled() => {}
        }
    }

    /// Waits until the program has taken none of the bytes that wait for it in [`STALL_MAX`], or can take no more.
    pub(super) async fn until_stalled(&self) {
        let stalled = async {
            let mut before = None;
            let mut since = Instant::now();
            while since.elapsed() < STALL_MAX {
                tokio::time::sleep(LOOK_PAUSE_MAX).await;
                let state = (self.written.load(Relaxed), self.undelivered());
                if before.replace(state) != Some(state) || state.1 == Some(0) {
                    since = Instant::now();
                }
            }
        };
        tokio::select! {
            () = stalled => {}
            () = self.until_reset() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::pin::pin;

    use super::*;

    /// Returns a socket whose program has answered, perhaps ended, and reset before the connection was noticed.
    async fn answered_and_reset(ends: bool) -> Socket {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut connecting = pin!(Socket::connect(listener.local_addr().unwrap()));
        assert!(futures::poll!(&mut connecting).is_pending());
        let (mut program, _) = listener.accept().unwrap();
        program.write_all(b"no").unwrap();
        if ends {
            program.shutdown(std::net::Shutdown::Write).unwrap();
        }
        set_socket_linger(&program, Some(Duration::ZERO)).unwrap();
        drop(program);
        connecting.await.unwrap()
    }

    #[tokio::test]
    async fn reset_that_another_call_has_taken_still_follows_the_answer() {
        for (ends, last) in [(false, Read::Reset), (true, Read::End)] {
            let socket = answered_and_reset(ends).await;
            socket.until_reset().await;
            assert!(socket.write(&[Bytes::from("body")]).await.is_err());
            socket.until_readable().await;
            let mut buffer = Vec::with_capacity(8);
            assert_eq!([(); 2].map(|()| socket.read(&mut buffer)), [Read::Data(2), last]);
        }
    }
}
