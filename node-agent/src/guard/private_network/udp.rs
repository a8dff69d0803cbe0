//! Forwards the datagrams that leave a private network, and their answers. NAT would lose a datagram's destination,
//! so a raw socket reads a copy of each one, with its headers (raw(7)).

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;

/// Maximum number of flows. Each takes a thread and two descriptors.
const FLOWS_MAX: usize = 128;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
const PACKET_LEN_MAX: usize = 1 << 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Addresses {
    source: SocketAddrV4,
    destination: SocketAddrV4,
}

/// The sockets for one pair of addresses. The thread that returns the answers owns them.
struct Flow {
    /// Bound to the destination, so that answers come from there. All flows to one destination share it.
    inner: Arc<UdpSocket>,
    outer: UdpSocket,
}

struct Flows<F> {
    open: HashMap<Addresses, Weak<Flow>>,
    new_inner_socket: F,
}

pub(super) fn forward_all(
    raw: &OwnedFd,
    new_inner_socket: impl Fn() -> io::Result<OwnedFd>,
) -> io::Result<Infallible> {
    let mut flows = Flows { open: HashMap::new(), new_inner_socket };
    let mut packet = vec![0; PACKET_LEN_MAX];
    loop {
        let len = rustix::io::retry_on_intr(|| rustix::io::read(raw, &mut packet[..]))?;
        if let Some((addresses, payload)) = parse(&packet[..len]) {
            // A datagram may be lost, as on any network.
            let _ = flows.forward(addresses, payload);
        }
    }
}

/// Splits an IPv4 packet with a UDP header (RFC 791, RFC 768).
fn parse(packet: &[u8]) -> Option<(Addresses, &[u8])> {
    let (ip, udp) = packet.split_at_checked(usize::from(packet.first()? & 0xf) * 4)?;
    let address = |ip_offset: usize, port_offset: usize| {
        let ip = Ipv4Addr::from(*ip.get(ip_offset..)?.first_chunk::<4>()?);
        Some(SocketAddrV4::new(ip, u16::from_be_bytes(*udp.get(port_offset..)?.first_chunk()?)))
    };
    Some((Addresses { source: address(12, 0)?, destination: address(16, 2)? }, udp.get(8..)?))
}

impl<F: Fn() -> io::Result<OwnedFd>> Flows<F> {
    fn forward(&mut self, addresses: Addresses, payload: &[u8]) -> io::Result<()> {
        if let Some(flow) = self.open.get(&addresses).and_then(Weak::upgrade) {
            return flow.outer.send(payload).map(drop);
        }
        self.open.retain(|_, flow| flow.strong_count() > 0);
        let is_answer = self.inner_socket_at(addresses.source).is_some();
        if is_answer {
            return Ok(());
        }
        let inner = match self.inner_socket_at(addresses.destination) {
            Some(inner) => inner,
            None => {
                let socket = (self.new_inner_socket)()?;
                match rustix::net::bind(&socket, &addresses.destination) {
                    // The container listens there itself, and has got the datagram.
                    Err(Errno::ADDRINUSE) => return Ok(()),
                    result => result?,
                }
                Arc::new(socket.into())
            }
        };
        let flow = Arc::new(Flow { inner, outer: UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))? });
        flow.outer.connect(addresses.destination)?;
        flow.outer.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        flow.outer.send(payload)?;
        if self.open.len() < FLOWS_MAX {
            self.open.insert(addresses, Arc::downgrade(&flow));
            thread::Builder::new().spawn(move || flow.return_answers(addresses.source))?;
        }
        Ok(())
    }

    fn inner_socket_at(&self, address: SocketAddrV4) -> Option<Arc<UdpSocket>> {
        let mut flows = self.open.iter().filter(|(addresses, _)| addresses.destination == address);
        flows.find_map(|(_, flow)| Some(Arc::clone(&flow.upgrade()?.inner)))
    }
}

impl Flow {
    fn return_answers(&self, to: SocketAddrV4) -> io::Result<Infallible> {
        let mut answer = vec![0; PACKET_LEN_MAX];
        loop {
            let len = self.outer.recv(&mut answer)?;
            self.inner.send_to(&answer[..len], to)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packet_is_parsed_past_its_options_and_refused_if_cut_short() {
        let ip = [&[0x46][..], &[0; 11], &[127, 0, 0, 1], &[10, 0, 0, 2], &[1; 4]].concat();
        let packet = [&ip[..], &[1, 0, 0, 53, 0, 10, 0, 0], b"hi"].concat();
        let addresses = Addresses {
            source: "127.0.0.1:256".parse().unwrap(),
            destination: "10.0.0.2:53".parse().unwrap(),
        };
        assert_eq!(parse(&packet), Some((addresses, &b"hi"[..])));
        assert!((0..packet.len() - 2).all(|len| parse(&packet[..len]).is_none()));
    }
}
