//! Asks the kernel which sockets listen on a port (sock_diag(7)).

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use codeco_protocol::channels::FlowKind;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// The message types `SOCK_DIAG_BY_FAMILY`, `NLMSG_ERROR` and `NLMSG_DONE`.
const BY_FAMILY: u16 = 20;
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// The flags `NLM_F_REQUEST` and `NLM_F_DUMP`.
const DUMP_REQUEST: u16 = 0x301;
/// Bytes of `nlmsghdr`.
const HEADER_LEN: usize = 16;
/// Bytes of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_LEN: u32 = 16 + 56;
/// `AF_INET` and `AF_INET6`.
const IPV4: u8 = 2;
const IPV6: u8 = 10;
/// Bytes of one part of the answer, as netlink(7) advises.
const PART_LEN: usize = 8_192;
/// Maximum number of parts of an answer. Each holds dozens of sockets.
const PARTS_MAX: usize = 256;
/// The port with which the kernel lists the sockets of every port.
pub(super) const ANY_PORT: u16 = 0;

/// A socket that takes new connections, or datagrams from anyone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Listener {
    /// The address that it is bound to.
    pub(crate) ip: IpAddr,
    /// The number by which /proc names it.
    pub(super) inode: u32,
    /// A number that the kernel gives to no other socket until the next boot.
    pub(super) cookie: u64,
}

/// Returns the sockets that listen on `port`, at any address.
pub(crate) fn listeners_on(kind: FlowKind, port: u16) -> io::Result<Vec<Listener>> {
    let mut listeners = dump(IPV4, kind, port)?;
    listeners.extend(dump(IPV6, kind, port)?);
    Ok(listeners)
}

/// Returns those of a port's listeners that a flow to `ip` would reach. The kernel prefers the exact address
/// to a wildcard, and then the same family. Several remain if they share the port by `SO_REUSEPORT`.
pub(crate) fn reached_at(ip: IpAddr, listeners: &[Listener]) -> Vec<Listener> {
    let any_ipv6 = IpAddr::from(Ipv6Addr::UNSPECIFIED);
    let preferred = match ip {
        IpAddr::V4(v4) => {
            let any = Ipv4Addr::UNSPECIFIED;
            vec![ip, v4.to_ipv6_mapped().into(), any.into(), any.to_ipv6_mapped().into(), any_ipv6]
        }
        IpAddr::V6(_) => vec![ip, any_ipv6],
    };
    let best = preferred.into_iter().find(|bound| listeners.iter().any(|listener| listener.ip == *bound));
    listeners.iter().filter(|listener| Some(listener.ip) == best).copied().collect()
}

fn dump(family: u8, kind: FlowKind, port: u16) -> io::Result<Vec<Listener>> {
    // TCP's listeners have the state `TCP_LISTEN`, and UDP's sockets without a peer `TCP_CLOSE`.
    let (protocol, state) = if kind == FlowKind::Tcp { (6, 10) } else { (17, 7) };
    let request = [
        &REQUEST_LEN.to_ne_bytes()[..],
        &BY_FAMILY.to_ne_bytes(),
        &DUMP_REQUEST.to_ne_bytes(),
        // No sequence number and no sender.
        &[0; 8],
        &[family, protocol, 0, 0],
        &(1_u32 << state).to_ne_bytes(),
        &port.to_be_bytes(),
        // Any peer, address and interface.
        &[0; 46],
    ];
    let diagnosis = Some(netlink::SOCK_DIAG);
    let socket =
        rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, diagnosis)?;
    rustix::net::send(&socket, &request.concat(), SendFlags::empty())?;
    let mut listeners = Vec::new();
    let mut part = [0; PART_LEN];
    for _ in 0..PARTS_MAX {
        // The kernel writes each part within the call that asks for it.
        let (len, _) = rustix::net::recv(&socket, &mut part, RecvFlags::DONTWAIT)?;
        let mut rest = &part[..len];
        while !rest.is_empty() {
            let (message_type, body) = take_message(&mut rest).ok_or(io::ErrorKind::InvalidData)?;
            if message_type == DONE || message_type == ERROR {
                // Both begin with zero or a negated error number.
                let status = bytes_at(body, 0).map_or(0, i32::from_ne_bytes);
                return if status < 0 { Err(io::Error::from_raw_os_error(-status)) } else { Ok(listeners) };
            }
            listeners.extend(read_listener(body, port));
        }
    }
    Err(io::Error::other("too many sockets listen on the port"))
}

fn bytes_at<const LEN: usize>(bytes: &[u8], offset: usize) -> Option<[u8; LEN]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Removes the first netlink message, and returns its type and its body.
fn take_message<'a>(messages: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let all = *messages;
    let len = usize::try_from(u32::from_ne_bytes(bytes_at(all, 0)?)).ok()?;
    let body = all.get(HEADER_LEN..len)?;
    *messages = all.get(len.next_multiple_of(4)..).unwrap_or_default();
    Some((u16::from_ne_bytes(bytes_at(all, 4)?), body))
}

/// Reads an `inet_diag_msg`, if it is about this port.
fn read_listener(body: &[u8], port: u16) -> Option<Listener> {
    let ip = match *body.first()? {
        IPV4 => IpAddr::from(bytes_at::<4>(body, 8)?),
        _ => IpAddr::from(bytes_at::<16>(body, 8)?),
    };
    let word = |offset| bytes_at(body, offset).map(u32::from_ne_bytes);
    let cookie = u64::from(word(44)?) | (u64::from(word(48)?) << 32);
    (port == ANY_PORT || bytes_at(body, 4)? == port.to_be_bytes()).then_some(Listener {
        ip,
        inode: word(68)?,
        cookie,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::os::fd::AsFd;

    use super::*;

    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn inode(socket: impl AsFd) -> u32 {
        rustix::fs::fstat(socket).unwrap().st_ino.try_into().unwrap()
    }

    fn inodes(ip: IpAddr, listeners: &[Listener]) -> Vec<u32> {
        reached_at(ip, listeners).iter().map(|listener| listener.inode).collect()
    }

    #[test]
    fn kernel_names_the_listeners_of_a_port_and_no_connection() {
        let tcp = TcpListener::bind((LOOPBACK, 0)).unwrap();
        let address = tcp.local_addr().unwrap();
        let _connection = TcpStream::connect(address).unwrap();
        assert_eq!(inodes(LOOPBACK, &listeners_on(FlowKind::Tcp, address.port()).unwrap()), [inode(&tcp)]);
        let udp = UdpSocket::bind((LOOPBACK, 0)).unwrap();
        let port = udp.local_addr().unwrap().port();
        assert_eq!(inodes(LOOPBACK, &listeners_on(FlowKind::Udp, port).unwrap()), [inode(&udp)]);
    }

    #[test]
    fn exact_address_hides_a_wildcard() {
        let bound = [(1, "::"), (2, "0.0.0.0"), (3, "0.0.0.0"), (4, "127.0.0.1")];
        let listeners = bound.map(|(inode, ip)| Listener { ip: ip.parse().unwrap(), inode, cookie: 0 });
        assert_eq!(inodes(LOOPBACK, &listeners), [4]);
        assert_eq!(inodes("127.0.0.2".parse().unwrap(), &listeners), [2, 3]);
        assert_eq!(inodes(LOOPBACK, &listeners[..1]), [1]);
        assert_eq!(inodes("::1".parse().unwrap(), &listeners[1..]), [0; 0]);
    }
}
