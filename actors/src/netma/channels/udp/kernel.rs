//! The kernel's UDP sockets: which one a datagram would reach, and what fits into it.

use std::net::SocketAddr;
use std::os::fd::AsFd;

use codeco_protocol::channels::FlowKind;
use rustix::net::sockopt;

use super::super::diagnosis::{Buffer, diagnose};

/// Bytes that the agent's own sockets may hold. The kernel grants at most `net.core.rmem_max`.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// A UDP socket of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SocketState {
    /// Tells it from an earlier or later socket with the same port.
    pub inode: u32,
    /// Its receive buffer.
    pub buffer: Buffer,
}

/// Returns an upper estimate of the bytes that a datagram takes in a socket. The kernel rounds its buffer up to a
/// power of two.
#[must_use]
pub fn buffer_cost(payload_len: usize) -> usize {
    2 * payload_len + 1_024
}

/// Gives a socket of the agent room for a burst.
pub fn enlarge_buffer(socket: impl AsFd) {
    // The call does not fail: a size above the limit is cut to it (socket(7)).
    let _ = sockopt::set_socket_recv_buffer_size(socket, RECEIVE_BUFFER_BYTES);
}

/// Returns the socket that a datagram `from` one address `to` another would reach. Returns `None` if there is none,
/// or if the kernel does not tell.
#[must_use]
pub fn find_socket(from: SocketAddr, to: SocketAddr) -> Option<SocketState> {
    // That is the socket which would send the answer.
    let found = diagnose(FlowKind::Udp, to, from).ok()??;
    Some(SocketState { inode: found.inode?, buffer: found.buffer? })
}
