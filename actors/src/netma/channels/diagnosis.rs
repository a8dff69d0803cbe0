//! Asks the kernel about one socket of this machine (sock_diag(7)).

use std::io;
use std::net::{IpAddr, SocketAddr};

use codeco_protocol::channels::FlowKind;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// The message type `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// Bytes of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_LEN: u32 = 16 + 56;
/// Bytes of `nlmsghdr` and `inet_diag_msg`, which the attributes follow.
const ANSWER_LEN: usize = 16 + 72;
/// The state `TCP_LISTEN`. The kernel answers with a listener where it finds no connection.
const LISTENING: u8 = 10;
/// The attribute `INET_DIAG_SKMEMINFO`, which comes only on request.
const MEMORY: u16 = 7;
/// The attribute `INET_DIAG_CGROUP_ID`, which Linux has since 5.8.
const CGROUP_ID: u16 = 21;

/// The kernel's word on a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Diagnosis {
    /// The number by which /proc names it. `None` once its program has closed it.
    pub inode: Option<u32>,
    /// The id of the control group, of version 2, in which it was made.
    pub group: Option<u64>,
    /// The bytes of a connection that its peer has not acknowledged. An end counts as one.
    pub unacknowledged: u32,
    /// Its receive buffer.
    pub buffer: Option<Buffer>,
}

/// The receive buffer of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Buffer {
    /// Bytes that the unread packets take, with the kernel's overhead.
    pub used: usize,
    /// The limit of those.
    pub size: usize,
    /// Number of packets that the kernel has dropped at it.
    pub drops: u32,
}

/// Finds the socket that sends from `from` to `to`.
///
/// # Errors
/// The kernel has no such interface.
pub fn diagnose(kind: FlowKind, from: SocketAddr, to: SocketAddr) -> io::Result<Option<Diagnosis>> {
    // For UDP the ends are swapped (`udp_dump_one` in Linux's net/ipv4/udp_diag.c).
    let (protocol, source, destination) = if kind == FlowKind::Tcp { (6, from, to) } else { (17, to, from) };
    let address = |end: SocketAddr| match end.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let request = [
        &REQUEST_LEN.to_ne_bytes()[..],
        &BY_FAMILY.to_ne_bytes(),
        // The flag `NLM_F_REQUEST`; no sequence number and no port.
        &1_u16.to_ne_bytes(),
        &[0; 8],
        // `AF_INET` or `AF_INET6`; the extension for its memory; all states.
        &[if from.is_ipv4() { 2 } else { 10 }, protocol, 1 << (MEMORY - 1), 0],
        &[0xff; 4],
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &address(source),
        &address(destination),
        // Any interface; `INET_DIAG_NOCOOKIE`.
        &[0; 4],
        &[0xff; 8],
    ];
    let family = Some(netlink::SOCK_DIAG);
    let socket =
        rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, family)?;
    rustix::net::send(&socket, &request.concat(), SendFlags::empty())?;
    let mut answer = [0; 512];
    // The kernel has answered by the time that `send` returns.
    let (len, _) = rustix::net::recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
    Ok(read_diagnosis(&answer[..len]))
}

fn bytes_at<const LEN: usize>(bytes: &[u8], offset: usize) -> Option<[u8; LEN]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Reads the kernel's answer. Returns `None` if it describes no connected socket.
#[must_use]
pub fn read_diagnosis(answer: &[u8]) -> Option<Diagnosis> {
    if bytes_at(answer, 4)? != BY_FAMILY.to_ne_bytes() || *answer.get(17)? == LISTENING {
        return None;
    }
    let word = |offset| bytes_at(answer, offset).map(u32::from_ne_bytes);
    Some(Diagnosis {
        inode: Some(word(84)?).filter(|inode| *inode != 0),
        group: group_among(answer.get(ANSWER_LEN..)?),
        unacknowledged: word(76)?,
        buffer: buffer_among(answer.get(ANSWER_LEN..)?),
    })
}

/// Returns the bytes from the value of an attribute on.
fn attribute_among(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    while bytes_at(attributes, 2)? != kind.to_ne_bytes() {
        let len = usize::from(u16::from_ne_bytes(bytes_at(attributes, 0)?));
        attributes = attributes.get(len.max(4).next_multiple_of(4)..)?;
    }
    attributes.get(4..)
}

fn group_among(attributes: &[u8]) -> Option<u64> {
    bytes_at(attribute_among(attributes, CGROUP_ID)?, 0).map(u64::from_ne_bytes)
}

fn buffer_among(attributes: &[u8]) -> Option<Buffer> {
    let memory = attribute_among(attributes, MEMORY)?;
    // The indices are `SK_MEMINFO_RMEM_ALLOC`, `SK_MEMINFO_RCVBUF` and `SK_MEMINFO_DROPS` of linux/sock_diag.h.
    let word = |index: usize| bytes_at(memory, 4 * index).map(u32::from_ne_bytes);
    Some(Buffer { used: word(0)?.try_into().ok()?, size: word(1)?.try_into().ok()?, drops: word(8)? })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::os::fd::AsFd;

    use super::*;

    fn inode(socket: impl AsFd) -> Option<u32> {
        rustix::fs::fstat(socket).unwrap().st_ino.try_into().ok()
    }

    #[test]
    fn kernel_names_an_open_socket_and_no_listener() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let caller = TcpStream::connect(to).unwrap();
        let found = diagnose(FlowKind::Tcp, caller.local_addr().unwrap(), to).unwrap().unwrap();
        assert_eq!((found.inode, found.unacknowledged), (inode(&caller), 0));
        assert_eq!(diagnose(FlowKind::Tcp, to, "127.0.0.1:1".parse().unwrap()).unwrap(), None);
        let caller = UdpSocket::bind("127.0.0.1:0").unwrap();
        let found = diagnose(FlowKind::Udp, caller.local_addr().unwrap(), to).unwrap().unwrap();
        assert_eq!(found.inode, inode(&caller));
    }

    #[test]
    fn closed_socket_keeps_its_group_while_it_has_bytes_to_send() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let to = listener.local_addr().unwrap();
        let mut caller = TcpStream::connect(to).unwrap();
        let from = caller.local_addr().unwrap();
        caller.set_nonblocking(true).unwrap();
        while caller.write(&[0; 8_192]).is_ok() {}
        let open = diagnose(FlowKind::Tcp, from, to).unwrap().unwrap();
        drop(caller);
        let closed = diagnose(FlowKind::Tcp, from, to).unwrap().unwrap();
        assert_eq!(closed.group, open.group);
        assert!(closed.unacknowledged > 0);
    }

    #[test]
    fn group_is_found_behind_other_attributes_and_not_in_a_cut_one() {
        let header = |len: u16, kind: u16| [len.to_ne_bytes(), kind.to_ne_bytes()].concat();
        let attributes =
            [header(5, 8), vec![0; 4], header(12, CGROUP_ID), 7_u64.to_ne_bytes().into()].concat();
        assert_eq!(group_among(&attributes), Some(7));
        assert!((0..attributes.len()).all(|len| group_among(&attributes[..len]).is_none()));
    }
}
