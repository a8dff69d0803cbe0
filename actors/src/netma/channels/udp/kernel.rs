//! Asks the kernel which UDP socket a datagram would reach, and how full that socket is (sock_diag(7)).

use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, sockopt};

/// The message type `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// Bytes of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_LEN: u32 = 16 + 56;
/// Offset of the inode in an answer: the last field of `inet_diag_msg`, which the attributes follow.
const INODE_AT: usize = 16 + 68;
/// The attribute `INET_DIAG_SKMEMINFO`.
const MEMORY: u16 = 7;
/// Bytes that the agent's own sockets may hold. The kernel grants at most `net.core.rmem_max`.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;

/// A UDP socket of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SocketState {
    /// Tells it from an earlier or later socket with the same port.
    pub inode: u32,
    /// Bytes that its unread datagrams take, with the kernel's overhead.
    pub used: usize,
    /// The limit of those.
    pub size: usize,
    /// Number of datagrams that the kernel has dropped at it.
    pub drops: u32,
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
    let address = |end: SocketAddr| match end.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    // The ends are those of the datagram, not of the socket (`udp_dump_one` in Linux's net/ipv4/udp_diag.c).
    let request = [
        &REQUEST_LEN.to_ne_bytes()[..],
        &BY_FAMILY.to_ne_bytes(),
        // The flag `NLM_F_REQUEST`; no sequence number and no port.
        &1_u16.to_ne_bytes(),
        &[0; 8],
        // `AF_INET` or `AF_INET6`; `IPPROTO_UDP`; the one attribute; all states.
        &[if to.is_ipv4() { 2 } else { 10 }, 17, 1 << (MEMORY - 1), 0],
        &[0xff; 4],
        &from.port().to_be_bytes(),
        &to.port().to_be_bytes(),
        &address(from),
        &address(to),
        // Any interface; `INET_DIAG_NOCOOKIE`.
        &[0; 4],
        &[0xff; 8],
    ];
    let diagnosis = Some(netlink::SOCK_DIAG);
    let socket =
        rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, diagnosis)
            .ok()?;
    rustix::net::send(&socket, &request.concat(), SendFlags::empty()).ok()?;
    let mut answer = [0; 512];
    // The kernel has answered by the time that `send` returns.
    let (len, _) = rustix::net::recv(&socket, &mut answer, RecvFlags::DONTWAIT).ok()?;
    read_answer(answer.get(..len)?)
}

fn read_answer(answer: &[u8]) -> Option<SocketState> {
    let half = |offset: usize| answer.get(offset..)?.first_chunk().copied().map(u16::from_ne_bytes);
    let word = |offset: usize| answer.get(offset..)?.first_chunk().copied().map(u32::from_ne_bytes);
    if half(4)? != BY_FAMILY {
        return None;
    }
    // Each attribute begins with its length and its type.
    let mut attribute = INODE_AT + 4;
    while half(attribute + 2)? != MEMORY {
        attribute += usize::from(half(attribute)?).max(4).next_multiple_of(4);
    }
    // The indices are `SK_MEMINFO_RMEM_ALLOC`, `SK_MEMINFO_RCVBUF` and `SK_MEMINFO_DROPS` of linux/sock_diag.h.
    let memory = |index: usize| word(attribute + 4 + 4 * index);
    Some(SocketState {
        inode: word(INODE_AT).filter(|inode| *inode != 0)?,
        used: memory(0)?.try_into().ok()?,
        size: memory(1)?.try_into().ok()?,
        drops: memory(8)?,
    })
}
