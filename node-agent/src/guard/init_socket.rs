//! The non-blocking socket between the guard and a container's init, the helper process that is the parent of
//! the container's program.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::net::UnixStream;

use bincode::{Decode, Encode};

use super::{decode, encode};

/// One end of the socket.
#[derive(Debug)]
pub(super) struct InitSocket {
    socket: UnixStream,
    received: Vec<u8>,
    is_closed: bool,
}

impl InitSocket {
    pub(super) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { socket, received: Vec::new(), is_closed: false })
    }

    /// Returns a descriptor that becomes readable with the next message, or `None` once the socket is closed.
    pub(super) fn fd(&self) -> Option<BorrowedFd<'_>> {
        (!self.is_closed).then(|| self.socket.as_fd())
    }

    /// Sends a message. It is lost only if the peer is gone or has hundreds of unread messages.
    pub(super) fn send(&mut self, message: &impl Encode) {
        if let Ok(frame) = encode(message) {
            let _ = self.socket.write_all(&frame);
        }
    }

    /// Returns the next message, if one has arrived.
    pub(super) fn receive<T: Decode<()>>(&mut self) -> Option<T> {
        let mut chunk = [0; 1_024];
        while !self.is_closed {
            match decode(&mut self.received) {
                Ok(Some(message)) => return Some(message),
                Ok(None) => match self.socket.read(&mut chunk) {
                    Ok(len @ 1..) => self.received.extend_from_slice(&chunk[..len]),
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Ok(0) | Err(_) => self.is_closed = true,
                },
                Err(_) => self.is_closed = true,
            }
        }
        None
    }

    /// Closes the sending side. Messages can still be received.
    pub(super) fn hang_up(&self) {
        // This fails only if the peer is gone.
        let _ = self.socket.shutdown(Shutdown::Write);
    }
}
