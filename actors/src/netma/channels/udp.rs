//! Carries the datagrams of one UDP socket over a trunk. Lost ones are not repeated, and long ones travel in parts.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use codeco_fabric::clock::boot_now;
use codeco_protocol::channels::{Datagram, Part};
use codeco_protocol::units::Micros;
use quinn::{RecvStream, SendStream};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::line::{Flow, Volume};

/// Time without a datagram in either direction after which a flow ends.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// The longest wait for a line's rate. A datagram that would wait longer is dropped.
const BACKLOG_MAX: Micros = Micros::from_millis(20);
/// The longest UDP payload.
const PAYLOAD_LEN_MAX: usize = 65_535;

/// A workload's end of a UDP flow.
#[derive(Debug)]
pub enum UdpEnd {
    /// A socket that is connected to the workload.
    Connected(UdpSocket),
    /// A socket that several workloads send to.
    Shared {
        /// The socket.
        socket: Arc<UdpSocket>,
        /// The workload's address.
        peer: SocketAddr,
        /// The datagrams that came from there.
        queue: mpsc::Receiver<Bytes>,
    },
}

/// Receives one datagram. Its buffer is allocated only once it has arrived.
///
/// # Errors
/// The socket's error.
pub async fn receive_datagram(socket: &UdpSocket) -> io::Result<(Bytes, SocketAddr)> {
    let receive = || {
        if let Some(error) = socket.take_error()? {
            return Err(error);
        }
        let mut buffer = Vec::with_capacity(PAYLOAD_LEN_MAX);
        let (_, from) = socket.try_recv_buf_from(&mut buffer)?;
        Ok((Bytes::copy_from_slice(&buffer), from))
    };
    socket.async_io(Interest::READABLE | Interest::ERROR, receive).await
}

impl UdpEnd {
    pub(super) async fn connect(address: SocketAddr) -> io::Result<Self> {
        let any = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
        socket.connect(address).await?;
        Ok(Self::Connected(socket))
    }

    /// Returns `None` once the workload is gone.
    async fn receive(&mut self) -> Option<Bytes> {
        match self {
            Self::Connected(socket) => Some(receive_datagram(socket).await.ok()?.0),
            Self::Shared { queue, .. } => queue.recv().await,
        }
    }

    async fn send(&self, payload: &[u8]) -> Option<()> {
        match self {
            Self::Connected(socket) => socket.send(payload).await.ok().map(drop),
            Self::Shared { socket, peer, .. } => socket.send_to(payload, peer).await.ok().map(drop),
        }
    }
}

/// The parts of the latest datagram that have arrived. A part of another datagram drops them.
#[derive(Debug, Default)]
struct Assembly {
    number: u16,
    parts: Vec<Option<Bytes>>,
}

impl Assembly {
    /// Adds a part, and returns the datagram if that completes it.
    fn add(&mut self, part: Part, payload: Bytes) -> Option<Bytes> {
        if part.count == 1 {
            return Some(payload);
        }
        if (self.number, self.parts.len()) != (part.number, part.count.into()) {
            *self = Self { number: part.number, parts: vec![None; part.count.into()] };
        }
        *self.parts.get_mut(usize::from(part.index))? = Some(payload);
        let is_complete = self.parts.iter().all(Option::is_some);
        is_complete.then(|| self.parts.drain(..).flatten().collect::<Vec<_>>().concat().into())
    }
}

/// Returns the number by which datagrams name the flow of a stream.
pub(super) fn index_of(send: &SendStream) -> u32 {
    u32::try_from(send.id().index() % (1 << 32)).unwrap_or(0)
}

/// Passes datagrams on until an end is gone or idle, or the line is down. The stream ends with the flow.
pub(super) async fn carry(
    mut end: UdpEnd,
    flow: Flow,
    mut parts: mpsc::Receiver<(Part, Bytes)>,
    (send, mut receive): (SendStream, RecvStream),
) {
    let (mut assembly, mut number) = (Assembly::default(), 0_u16);
    let mut step = async || {
        tokio::select! {
            payload = end.receive() => {
                number = number.wrapping_add(1);
                send_parts(&flow, Part { flow: index_of(&send), number, index: 0, count: 0 }, &payload?).await
            }
            part = parts.recv() => {
                let (part, payload) = part?;
                flow.count_received(payload.len());
                match assembly.add(part, payload) {
                    Some(payload) => end.send(&payload).await,
                    None => Some(()),
                }
            }
            _ = receive.read_chunk(1, true) => None,
        }
    };
    while let Ok(Some(())) = timeout(IDLE_MAX, step()).await {}
}

/// Returns `None` if the line is down, so that the next datagram finds another receiver.
async fn send_parts(flow: &Flow, part: Part, payload: &[u8]) -> Option<()> {
    let quic = Some(flow.line.trunk.quic()).filter(|_| !flow.line.is_down())?;
    if flow.line.state().pace.backlog(boot_now()) > BACKLOG_MAX {
        return Some(());
    }
    flow.admit(payload.len()).await;
    let size = quic.max_datagram_size()?.checked_sub(Datagram::PART_HEADER_LEN).filter(|size| *size > 0)?;
    let count = u8::try_from(payload.len().div_ceil(size).max(1)).ok()?;
    // An empty datagram has one empty part.
    for (index, payload) in (0..count).zip(payload.chunks(size).chain([&[][..]])) {
        let _ = quic.send_datagram(Datagram::Part(Part { index, count, ..part }, payload).write().into());
    }
    Some(())
}

/// Joins a sender and a receiver on this node.
pub(super) async fn join(mut sender: UdpEnd, mut receiver: UdpEnd, volume: &Volume) {
    loop {
        let (payload, counter, is_reply) = tokio::select! {
            payload = sender.receive() => (payload, &volume.sent, false),
            payload = receiver.receive() => (payload, &volume.received, true),
            () = tokio::time::sleep(IDLE_MAX) => return,
        };
        let Some(payload) = payload else { return };
        counter.fetch_add(payload.len() as u64, Relaxed);
        if (if is_reply { &sender } else { &receiver }).send(&payload).await.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagram_is_delivered_whole_or_not_at_all() {
        let mut assembly = Assembly::default();
        let mut add = |number, index, text: &'static str| {
            assembly.add(Part { flow: 0, number, index, count: 2 }, text.into())
        };
        assert_eq!((add(1, 1, "b"), add(1, 0, "a")), (None, Some("ab".into())));
        assert_eq!((add(2, 0, "c"), add(3, 1, "f"), add(3, 0, "e")), (None, None, Some("ef".into())));
        assert_eq!(add(3, 1, "f"), None);
    }
}
