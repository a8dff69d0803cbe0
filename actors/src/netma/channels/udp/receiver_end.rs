//! The agent's socket towards a receiver, and the search for the address at which the receiver listens. Connecting
//! a UDP socket succeeds anywhere, so the kernel is asked, or else the first datagram tries the addresses in turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codeco_protocol::channels::FlowRequest;
use codeco_protocol::sources::residency::CopyBound;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout};

use super::super::Receivers;
use super::delivery::{Sight, Target, Witness};
use super::kernel::{enlarge_buffer, find_socket};

/// The longest UDP payload.
pub const PAYLOAD_LEN_MAX: usize = 65_535;
/// The longest wait for a refusal. It comes from this machine, as a rule before `send` returns.
const REFUSAL_DEADLINE: Duration = Duration::from_millis(10);
/// Time for which an address that has refused is tried last. A pod sends about one refusal a second
/// (`icmp_ratelimit` in icmp(7)), so not each flow can ask for one.
const REFUSAL_KEPT_FOR: Duration = Duration::from_secs(5);

/// The addresses that have refused a datagram lately.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<SocketAddr, Instant>>);

impl Refusals {
    fn sort(&self, addresses: &mut [SocketAddr]) {
        let mut refusals = self.0.lock();
        refusals.retain(|_, at| at.elapsed() < REFUSAL_KEPT_FOR);
        // A socket that listens on all addresses answers from 127.0.0.1 what came to 127.0.0.2, and a connected
        // socket would not take that answer.
        let is_alias = |ip: IpAddr| ip.is_ipv4() && ip.is_loopback() && ip != Ipv4Addr::LOCALHOST;
        addresses.sort_by_key(|address| (refusals.get(address).copied(), is_alias(address.ip())));
    }
}

/// The copies that a flow may reach.
pub(super) struct Wanted {
    pub(super) receivers: Arc<dyn Receivers>,
    pub(super) request: FlowRequest,
    pub(super) bounds: BTreeSet<CopyBound>,
}

/// A socket that is connected to one address of the receiver.
struct Connected {
    socket: UdpSocket,
    local: SocketAddr,
    peer: SocketAddr,
    witness: Mutex<Witness>,
}

impl Connected {
    fn new(wanted: &Wanted, peer: SocketAddr) -> io::Result<Self> {
        let any = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = std::net::UdpSocket::bind(SocketAddr::new(any, 0))?;
        socket.connect(peer)?;
        socket.set_nonblocking(true)?;
        enlarge_buffer(&socket);
        let local = socket.local_addr()?;
        let witness = match wanted.receivers.pod_check(&wanted.request.to, peer.ip()) {
            Some(check) => Witness::Pod(check),
            None => find_socket(local, peer).map_or(Witness::Blind, |found| Witness::Socket(found.inode)),
        };
        Ok(Self { socket: UdpSocket::from_std(socket)?, local, peer, witness: Mutex::new(witness) })
    }

    fn look(&self) -> Sight {
        self.witness.lock().look(self.local, self.peer)
    }

    /// Sends a datagram, and returns the error that comes back for it.
    async fn try_out(&self, payload: &[u8]) -> io::Result<()> {
        self.socket.send(payload).await?;
        let _ = timeout(REFUSAL_DEADLINE, self.socket.ready(Interest::READABLE | Interest::ERROR)).await;
        self.socket.take_error()?.map_or(Ok(()), Err)
    }
}

/// The receiver's end of a UDP flow.
pub(in super::super) struct ReceiverEnd {
    wanted: Wanted,
    refusals: Arc<Refusals>,
    connected: Connected,
    /// The addresses that are left to try.
    spare: VecDeque<SocketAddr>,
}

impl ReceiverEnd {
    /// Connects to the first of the `addresses` at which the kernel shows a socket, or else to the first.
    pub(super) fn connect(
        wanted: Wanted,
        refusals: Arc<Refusals>,
        mut addresses: Vec<SocketAddr>,
    ) -> io::Result<Self> {
        refusals.sort(&mut addresses);
        let mut first = Err(io::ErrorKind::NotFound.into());
        let mut spare = VecDeque::new();
        for address in addresses {
            let attempt = Connected::new(&wanted, address);
            match attempt {
                Ok(connected) if matches!(*connected.witness.lock(), Witness::Socket(_)) => {
                    return Ok(Self { wanted, refusals, connected, spare: VecDeque::new() });
                }
                _ if first.is_err() => first = attempt,
                _ => spare.push_back(address),
            }
        }
        Ok(Self { wanted, refusals, connected: first?, spare })
    }

    /// Returns `true` if the first datagram must go through [`Self::search`].
    pub(super) fn has_choice(&self) -> bool {
        !self.spare.is_empty()
    }

    /// Sends the first datagram to one address after the other, until one does not refuse it.
    pub(super) async fn search(&mut self, payload: &[u8]) -> io::Result<()> {
        loop {
            let Err(error) = self.connected.try_out(payload).await else { return Ok(()) };
            self.refusals.0.lock().insert(self.connected.peer, Instant::now());
            let mut spare = std::iter::from_fn(|| self.spare.pop_front());
            self.connected =
                spare.find_map(|address| Connected::new(&self.wanted, address).ok()).ok_or(error)?;
        }
    }

    /// Receives one answer. Its buffer is allocated only once it has arrived.
    pub(super) async fn receive(&self) -> io::Result<Bytes> {
        let socket = &self.connected.socket;
        let receive = || {
            if let Some(error) = socket.take_error()? {
                return Err(error);
            }
            let mut buffer = Vec::with_capacity(PAYLOAD_LEN_MAX);
            socket.try_recv_buf(&mut buffer)?;
            Ok(Bytes::copy_from_slice(&buffer))
        };
        socket.async_io(Interest::READABLE | Interest::ERROR, receive).await
    }

    /// Returns the error that has come back for an earlier datagram.
    pub(super) fn take_error(&self) -> Option<io::Error> {
        self.connected.socket.take_error().ok()?
    }

    /// Returns the number of answers that the kernel has dropped because the agent did not take them in time.
    pub(super) fn answers_dropped(&self) -> Option<u32> {
        Some(find_socket(self.connected.peer, self.connected.local)?.buffer.drops)
    }
}

impl Target for ReceiverEnd {
    /// A new socket at the address goes on with the flow if it, too, is the receiver's.
    async fn look(&self) -> Sight {
        let Connected { local, peer, witness, .. } = &self.connected;
        let sight = self.connected.look();
        if sight != Sight::Replaced {
            return sight;
        }
        let Some(successor) = find_socket(*local, *peer) else { return Sight::Closed };
        let Wanted { receivers, request, bounds } = &self.wanted;
        if receivers.own_addresses(request, bounds).await.is_ok_and(|own| own.contains(peer)) {
            *witness.lock() = Witness::Socket(successor.inode);
        }
        self.connected.look()
    }

    async fn send(&self, payload: &[u8]) -> io::Result<()> {
        self.connected.socket.send(payload).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alias_of_loopback_and_an_address_that_has_refused_are_tried_last() {
        let mut addresses = ["127.0.0.1:53", "127.0.0.2:53", "[::1]:53"].map(|text| text.parse().unwrap());
        let refusals = Refusals::default();
        refusals.0.lock().insert(addresses[0], Instant::now() + Duration::from_secs(3_600));
        refusals.sort(&mut addresses);
        assert_eq!(addresses.map(|it| it.to_string()), ["[::1]:53", "127.0.0.2:53", "127.0.0.1:53"]);
    }
}
