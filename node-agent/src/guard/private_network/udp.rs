//! Forwards the datagrams that leave a private network, and their answers. NAT would lose a datagram's destination,
//! so a raw socket reads a copy of each one, with its headers (raw(7)).

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};

/// Maximum number of flows, of up to two descriptors each. The relay cannot see a client close its socket, so a new
/// flow replaces the least recently used one.
const FLOWS_MAX: usize = 128;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const PACKET_LEN_MAX: usize = 1 << 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Addresses {
    source: SocketAddrV4,
    destination: SocketAddrV4,
}

/// The sockets for one pair of addresses.
struct Flow {
    addresses: Addresses,
    /// Bound to the destination, so that answers come from there. All flows to one destination share it.
    inner: Rc<UdpSocket>,
    outer: UdpSocket,
    last_used: Instant,
}

struct Flows<F> {
    open: Vec<Flow>,
    new_inner_socket: F,
}

pub(super) fn forward_all(
    raw: &OwnedFd,
    new_inner_socket: impl Fn() -> io::Result<OwnedFd>,
) -> io::Result<Infallible> {
    rustix::io::ioctl_fionbio(raw, true)?;
    let mut flows = Flows { open: Vec::new(), new_inner_socket };
    let mut packet = vec![0; PACKET_LEN_MAX];
    loop {
        let mut answered = flows.wait(raw)?.into_iter();
        flows.open.retain_mut(|flow| match answered.next() {
            Some(true) => flow.return_answer(&mut packet).is_ok(),
            _ => flow.last_used.elapsed() < IDLE_TIMEOUT,
        });
        // The raw socket also has a copy of each answer. The limit keeps a busy sender from delaying answers.
        for _ in 0..=flows.open.len() {
            let len = match rustix::io::read(raw, &mut packet[..]) {
                Err(Errno::AGAIN) => break,
                result => result?,
            };
            if let Some((addresses, payload)) = parse(&packet[..len]) {
                // A datagram may be lost, as on any network.
                let _ = flows.forward(addresses, payload);
            }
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
    /// Waits for a datagram or for the first idle timeout. Returns for each flow whether it has an answer.
    fn wait(&self, raw: &OwnedFd) -> io::Result<Vec<bool>> {
        let mut sockets = vec![PollFd::new(raw, PollFlags::IN)];
        sockets.extend(self.open.iter().map(|flow| PollFd::new(&flow.outer, PollFlags::IN)));
        let longest_idle = self.open.iter().map(|flow| flow.last_used.elapsed()).max();
        let timeout =
            longest_idle.and_then(|idle| Timespec::try_from(IDLE_TIMEOUT.saturating_sub(idle)).ok());
        retry_on_intr(|| poll(&mut sockets, timeout.as_ref()))?;
        Ok(sockets[1..].iter().map(|socket| !socket.revents().is_empty()).collect())
    }

    fn forward(&mut self, addresses: Addresses, payload: &[u8]) -> io::Result<()> {
        if let Some(flow) = self.open.iter_mut().find(|flow| flow.addresses == addresses) {
            flow.last_used = Instant::now();
            return flow.outer.send(payload).map(drop);
        }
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
                Rc::new(socket.into())
            }
        };
        let outer = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        outer.set_nonblocking(true)?;
        outer.connect(addresses.destination)?;
        outer.send(payload)?;
        if self.open.len() == FLOWS_MAX
            && let Some(oldest) = (0..FLOWS_MAX).min_by_key(|&index| self.open[index].last_used)
        {
            self.open.swap_remove(oldest);
        }
        self.open.push(Flow { addresses, inner, outer, last_used: Instant::now() });
        Ok(())
    }

    fn inner_socket_at(&self, address: SocketAddrV4) -> Option<Rc<UdpSocket>> {
        let flow = self.open.iter().find(|flow| flow.addresses.destination == address)?;
        Some(Rc::clone(&flow.inner))
    }
}

impl Flow {
    fn return_answer(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let len = self.outer.recv(buffer)?;
        self.last_used = Instant::now();
        self.inner.send_to(&buffer[..len], self.addresses.source).map(drop)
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
